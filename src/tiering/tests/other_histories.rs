//! Partitions that a restored cluster does not have as tiered, although the store has records of them.

use super::{Broker, Single, View, partition, small_options};
use crate::Origin;
use coreline_formats::ids::LeaderEpoch;

const RESTORED: u64 = 1 << 32;

/// Returns a cluster that is restored to the first 8 offsets of `first`, which are on its disk. Its manifests are not rewound.
fn restored(first: &Single, partitions: usize) -> Single {
    let broker = Broker::new(partitions, 4, -1);
    broker.identity.set(first.broker.identity.get());
    broker.view.set(View { index: RESTORED, epoch: 100_000, ..broker.view.get() });
    broker.batches.replace(first.broker.batches.borrow()[..4].to_vec());
    first
        .world
        .block_on(first.tiers.bucket.take_for_restore(crate::LocalLogs::identity(&*broker).incarnation, 1))
        .expect("taken");
    first.join(&broker)
}

#[test]
fn an_inherited_manifest_does_not_delete_local_records() {
    let first = Single::new(1, 0..16, small_options());
    first.world.block_on(first.tiers.delete_records(partition(0), 24)).expect("no faults");
    let second = restored(&first, 1);
    second.clean_up_for(5);
    assert_eq!(second.read_all(), Ok((0, second.broker.between(0, 8))));
}

#[test]
fn deleted_records_do_not_return_from_a_partition_that_release_0_4_has_tiered_first() {
    let (store, broker) = (Single::new(0, [], small_options()), Broker::new(1, 4, -1));
    store.world.block_on(store.tiers.check()).expect("it claims the store");
    broker.identity.set(store.broker.identity.get());
    (0..16).for_each(|time| broker.append(time));
    // It makes no pass until the store is given back, as if its topic were not tiered before.
    let first = store.join(&broker);
    restored(&first, 1).clean_up_for(5);
    first.bucket.borrow_mut().objects.retain(|key, _| !key.ends_with("manifest-0"));
    let incarnation = crate::LocalLogs::identity(&*broker).incarnation;
    first.world.block_on(first.tiers.bucket.take_over(incarnation, 0, 2)).expect("taken");
    broker.starts.replace(vec![4]);
    first.clean_up_for(5);
    first.accept_loss(0..4);
    assert_eq!(first.read_all(), Ok((0, broker.between(4, 32))));
}

#[test]
fn records_that_a_restore_has_undone_are_kept_and_not_served_once_the_partition_is_tiered_again() {
    let first = Single::new(1, 0..16, small_options());
    let (second, bucket, id) = (restored(&first, 1), &first.tiers.bucket, partition(0));
    first.world.block_on(bucket.set_all_aside(id, LeaderEpoch(100_000), RESTORED)).expect("no faults");
    (0..8).for_each(|time| second.broker.append(time));
    second.broker.starts.replace(vec![16]);
    second.clean_up_for(5);
    assert_eq!(second.read_all(), Ok((16, second.broker.between(16, 24))));
    first.world.block_on(async {
        let (stored, _) = bucket.manifest(id).await.expect("no faults").expect("a manifest");
        let old = bucket.manifest_of_backup(id, stored, Origin::default()).await.expect("no faults");
        assert_eq!((old.start, old.end, bucket.missing_offsets(id, &old).await), (0, 32, Ok(Vec::new())));
    });
}

#[test]
fn a_rebuild_keeps_and_does_not_serve_the_objects_of_a_partition_that_the_backup_had_untiered() {
    for is_missing_at_restore in [false, true] {
        let first = Single::new(1, 0..16, small_options());
        let lose_manifest = || first.bucket.borrow_mut().objects.retain(|key, _| !key.ends_with("/manifest"));
        let (second, objects) = (restored(&first, 1), first.data_keys());
        if is_missing_at_restore {
            lose_manifest();
        }
        let restoring = first.tiers.bucket.set_all_aside(partition(0), LeaderEpoch(100_000), RESTORED);
        first.world.block_on(restoring).expect("no faults");
        lose_manifest();
        (0..8).for_each(|time| second.broker.append(time));
        second.broker.starts.replace(vec![16]);
        second.clean_up_for(10);
        assert_eq!((second.read_all(), second.problems()), (Ok((16, second.broker.between(16, 24))), String::new()));
        assert!(objects.iter().all(|key| second.keys().contains(key)));
    }
}

#[test]
fn a_partition_that_its_topic_lacks_is_kept_and_reported_until_it_is_discarded() {
    let first = Single::new(2, 0..16, small_options());
    let second = restored(&first, 1);
    let objects = || second.data_keys().iter().filter(|key| key.contains("_1/")).count();
    second.clean_up_for(30);
    assert!(objects() == 4 && second.problems().contains("tier discard"), "{}", second.problems());
    second.world.block_on(second.tiers.bucket.discard(partition(1))).expect("no faults");
    second.clean_up_for(5);
    assert_eq!((objects(), second.problems()), (0, String::new()));
}
