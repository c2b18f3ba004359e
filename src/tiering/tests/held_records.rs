//! Deleted records that kept backups need.

use super::{Single, View, partition, small_options};
use crate::{Bucket, Manifest, Options, Origin, verify};
use coreline_cluster::backup_holds::Holds;
use coreline_formats::ids::LeaderEpoch;
use coreline_io::sim::SimObjects;
use coreline_jobs::Kind;
use std::rc::Rc;

/// Has uploaded the offsets 0..80, in 10 objects.
fn keeping() -> Single {
    Single::new(1, 0..40, Options { keeps_backups: true, ..small_options() })
}

impl Single {
    fn hold_from(&self, start: Option<i64>) {
        let (starts, all_after) = (Vec::from_iter(start.map(|start| (partition(0), start))), Some(1));
        self.tiers.hold(Holds { starts, all_after, ..Holds::default() });
    }

    fn delete_before(&self, offset: i64) {
        assert_eq!(self.world.block_on(self.tiers.delete_records(partition(0), offset)), Ok(offset));
    }

    fn stored(&self) -> Manifest {
        self.world.block_on(self.tiers.bucket.manifest(partition(0))).expect("no faults").expect("a manifest").0
    }
}

#[test]
fn deleted_records_are_hidden_and_held_until_they_are_released() {
    let single = keeping();
    let size = single.stored().bytes();
    single.delete_before(40);
    single.clean_up_for(5);
    assert_eq!(single.data_keys().len(), 10, "a shard that has not been told holds everything");
    assert_eq!((single.read_all(), single.stored().bytes()), (Ok((40, single.broker.between(40, 80))), size / 2));
    single.hold_from(Some(20));
    single.clean_up_for(5);
    let mut manifest = single.stored();
    manifest.revive(0);
    assert_eq!((manifest.start, single.data_keys().len()), (20, 8));
    assert!(manifest.has(&(20..30), Some(LeaderEpoch(0))) && !manifest.has(&(20..30), Some(LeaderEpoch(1))));
    single.hold_from(Some(40));
    single.clean_up_for(5);
    assert_eq!((single.stored().held, single.data_keys().len()), (None, 5));
}

#[test]
fn a_restore_brings_back_a_deleted_topic_and_its_deleted_records() {
    let single = keeping();
    single.hold_from(Some(8));
    single.delete_before(80);
    let view = single.broker.view.get();
    single.broker.view.set(View { is_deleted: true, is_tiered: false, index: 2, ..view });
    single.clean_up_for(30);
    let (bucket, index) = (&single.tiers.bucket, 1 << 32);
    let rewound = bucket.rewind(partition(0), (Origin::default(), 48), Some(8), LeaderEpoch(100_000), index);
    single.world.block_on(rewound).expect("no faults");
    single.broker.batches.borrow_mut().truncate(24);
    single.broker.starts.replace(vec![48]);
    single.broker.view.set(View { index, epoch: 100_000, ..view });
    assert_eq!(single.join(&single.broker).read_all(), Ok((8, single.broker.between(8, 48))));
}

#[test]
fn a_deleted_topic_is_removed_once_a_backup_after_its_last_write_lacks_it() {
    for (written_at, objects) in [(1, 0), (2, 10)] {
        let single = keeping();
        let view = View { index: written_at, ..single.broker.view.get() };
        single.broker.view.set(view);
        single.delete_before(2);
        single.broker.view.set(View { is_deleted: true, is_tiered: false, index: 3, ..view });
        single.hold_from(None);
        single.clean_up_for(3);
        assert_eq!(single.data_keys().len(), objects);
    }
}

#[test]
fn an_export_has_just_the_objects_of_its_offsets_and_resumes() {
    let (single, id) = (keeping(), partition(0));
    single.delete_before(60);
    let mut manifest = single.stored();
    manifest.reduce_to(&(10..44));
    let store = SimObjects::new(single.tiers.rt.clone(), &Rc::default());
    let (from, to) = (&single.tiers.bucket, Bucket::new(Rc::new(store), "one"));
    single.world.block_on(async {
        let mut rounds = 0;
        while let Some(object) = from.lacking_in(&to, id, &manifest).await.expect("no faults").pop() {
            from.copy_to(&to, object).await.expect("no faults");
            rounds += 1;
            assert!(rounds < 10, "an object that was copied is still lacking");
        }
        to.put_exported(id, &manifest).await.expect("no faults");
        let (copy, _) = to.manifest(id).await.expect("no faults").expect("a manifest");
        let verified = verify(&to, id, &copy).await.expect("no faults");
        assert_eq!((copy.start, copy.end, verified.objects, verified.orphans), (10, 44, 5, 0));
        assert_eq!(verified.problems, [""; 0]);
    });
}

#[test]
fn a_broker_without_backups_holds_all_records_and_says_so_until_its_store_has_no_kept_backups() {
    let single = keeping();
    let job = single.jobs.track(Kind::Tiering, "kept backups");
    let unmounted = Single { bucket: Rc::default(), ..single.join(&single.broker) }.join(&single.broker);
    assert!(!single.world.block_on(unmounted.tiers.try_release(&job)));
    single.delete_before(40);
    for (kept_backups, objects) in [(3, 10), (0, 5)] {
        single.broker.kept_backups.set(kept_backups);
        assert_eq!(single.world.block_on(single.tiers.try_release(&job)), kept_backups == 0);
        single.clean_up_for(5);
        assert_eq!((single.data_keys().len(), single.problems().contains("--all")), (objects, kept_backups > 0));
    }
}

/// Disables and enables tiered storage after a backup at the metadata index 1, and uploads the offsets 80..88.
fn in_second_generation() -> Single {
    let single = keeping();
    single.tiers.hold(Holds { oldest_index: Some(1), ..Holds::default() });
    single.broker.view.set(View { index: 3, generation: 1, ..single.broker.view.get() });
    (0..4).for_each(|time| single.broker.append(time));
    single.clean_up_for(5);
    assert_eq!((single.read_all(), single.data_keys().len()), (Ok((80, single.broker.between(80, 88))), 11));
    single
}

#[test]
fn a_restore_brings_back_the_records_of_an_earlier_generation() {
    let single = in_second_generation();
    let index = 1 << 32;
    let rewound = single.tiers.bucket.rewind(partition(0), (Origin::default(), 48), None, LeaderEpoch(100_000), index);
    single.world.block_on(rewound).expect("no faults");
    single.broker.batches.borrow_mut().truncate(24);
    single.broker.starts.replace(vec![48]);
    single.broker.view.set(View { index, epoch: 100_000, generation: 0, ..single.broker.view.get() });
    assert_eq!(single.join(&single.broker).read_all(), Ok((0, single.broker.between(0, 48))));
}

#[test]
fn an_earlier_generation_is_deleted_with_the_last_backup_that_has_it() {
    let single = in_second_generation();
    single.tiers.hold(Holds { oldest_index: Some(3), ..Holds::default() });
    single.clean_up_for(5);
    assert_eq!((single.stored().given_up, single.data_keys().len()), (None, 1));
    single.broker.view.set(View { index: 4, is_deleted: true, ..View::default() });
    single.clean_up_for(30);
    assert_eq!(single.keys(), ["cluster", "owner"]);
}
