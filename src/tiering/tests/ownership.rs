//! Other incarnations of the cluster, other stores, and stores that take no writes.

use super::*;
use crate::Origin;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Response, Version};
use coreline_io::sim::ObjectFaults;

const RESTORED: u64 = (1 << 32) + 1;

fn has_all(single: &Single, keys: &[String]) -> bool {
    keys.iter().all(|key| single.keys().contains(key))
}

/// A broker of a cluster that was formatted again, and has no topic.
fn empty_broker() -> Rc<Broker> {
    let broker = Broker::new(0, 4, -1);
    broker.view.set(View { index: 1000, is_unknown: true, ..View::default() });
    broker
}

#[test]
fn an_empty_cluster_with_the_same_id_is_refused_and_changes_nothing() {
    for is_released in [false, true] {
        let single = Single::new(1, 0..16, small_options());
        if is_released {
            single.bucket.borrow_mut().objects.remove("owner");
        }
        let (before, empty) = (single.bucket.borrow().objects.clone(), single.join(&empty_broker()));
        let obstacle = single.world.block_on(empty.tiers.obstacle_to_start(false));
        assert!(matches!(&obstacle, Ok(Some(why)) if why.contains("coreline restore")), "{obstacle:?}");
        // It starts all the same if the store is down at that time.
        single.world.block_on(within(&empty.tiers.rt, 60 * SECOND, Rc::clone(&empty.tiers).run()));
        assert!(matches!(single.world.block_on(empty.tiers.check()), Err(TierError::Blocked { .. })));
        assert_eq!(single.bucket.borrow().objects, before);
        assert!(empty.problems().contains("coreline restore"), "{}", empty.problems());
    }
}

#[test]
fn an_empty_cluster_recognises_a_backup_without_tiered_topics() {
    let single = Single::new(0, [], small_options());
    let broker = empty_broker();
    broker.backup.replace(BackupFacts { metadata_index: 5, topics: [partition(0).topic].into() });
    let obstacle = single.world.block_on(single.join(&broker).tiers.obstacle_to_start(false));
    assert!(matches!(obstacle, Ok(Some(_))), "{obstacle:?}");
}

/// Release b1b18319 has written these objects: offsets 0 to 15, in two objects.
#[test]
fn a_store_without_an_owner_opens_and_gets_one() {
    let single = Single::new(1, [], small_options());
    single.bucket.borrow_mut().objects = include_str!("b1b18319.txt")
        .lines()
        .map(|line| {
            let (key, hex) = line.split_once(' ').expect("a key and its bytes");
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
            (key.to_owned(), ((0..hex.len()).step_by(2).map(byte).collect(), 0))
        })
        .collect();
    let (broker, released) = (Broker::new(1, 4, -1), single.keys());
    (0..8).for_each(|time| broker.append(time));
    broker.starts.replace(vec![16]);
    broker.view.set(View { epoch: 1, ..broker.view.get() });
    (0..4).for_each(|time| broker.append(time));
    let upgraded = single.join(&broker);
    assert_eq!(single.world.block_on(upgraded.tiers.obstacle_to_start(true)), Ok(None));
    upgraded.clean_up_for(5);
    assert_eq!(upgraded.read_all(), Ok((0, broker.between(0, broker.end()))));
    assert!(single.keys().contains(&"owner".to_owned()));
    assert!(has_all(&single, &released));
}

#[test]
fn records_that_the_cluster_does_not_know_are_kept_and_reported_until_they_are_discarded() {
    for unknown in [View { is_unknown: true, ..View::default() }, View::default()] {
        let single = Single::new(1, 0..16, small_options());
        let before = single.keys();
        single.broker.view.set(View { index: 1000, ..unknown });
        single.clean_up_for(30);
        assert_eq!(single.keys(), before);
        assert!(single.problems().contains("coreline tier discard"), "{}", single.problems());
        single.world.block_on(single.tiers.bucket.discard(partition(0))).expect("written");
        single.clean_up_for(30);
        assert_eq!((single.data_keys().len(), single.problems()), (0, String::new()));
    }
}

#[test]
fn a_tiered_topic_cannot_be_discarded() {
    let single = Single::new(1, 0..16, small_options());
    single.world.block_on(single.tiers.bucket.discard(partition(0))).expect("written");
    single.clean_up_for(30);
    assert_eq!(single.read_all(), Ok((0, single.broker.between(0, 32))));
}

/// Restores a backup that ends at offset 16, and returns the restored cluster.
fn restore(single: &Single) -> Single {
    restore_until(single, 1, 16)
}

/// Makes the restore with this `number` from a backup of `single` that ends at offset `end`.
fn restore_until(single: &Single, number: u32, end: i64) -> Single {
    let (old, broker) = (single.broker.identity.get(), Broker::new(1, 4, -1));
    let origin = Origin { restore: single.broker.identity().incarnation.restore, generation: 0 };
    let (index, epoch) = (u64::from(number) * RESTORED, number.cast_signed() * 100_000);
    broker.identity.set(old);
    broker.view.set(View { index, epoch, ..broker.view.get() });
    broker.batches.replace(single.broker.batches.borrow()[..(end / RECORDS) as usize].to_vec());
    broker.starts.replace(vec![end]);
    single.world.block_on(async {
        let bucket = &single.tiers.bucket;
        bucket.take_for_restore(broker.identity().incarnation, 1).await.expect("taken");
        bucket.rewind(partition(0), (origin, end), None, LeaderEpoch(epoch), index).await.expect("rewound");
    });
    single.join(&broker)
}

#[test]
fn the_restore_of_an_earlier_backup_can_be_corrected() {
    let single = Single::new(1, 0..16, small_options());
    restore(&single);
    single.world.block_on(async {
        let (bucket, id) = (&single.tiers.bucket, partition(0));
        bucket.rewind(id, (Origin::default(), 32), None, LeaderEpoch(200_000), 2 * RESTORED).await.expect("rewound");
        let (manifest, _) = bucket.manifest(id).await.expect("readable").expect("a manifest");
        assert_eq!((manifest.start, manifest.end, manifest.set_aside.len()), (0, 32, 0));
        assert_eq!(bucket.missing_offsets(id, &manifest).await, Ok(Vec::new()));
    });
}

fn take_over(single: &Single) {
    let taking = single.tiers.bucket.take_over(single.broker.identity().incarnation, 0, 2);
    single.world.block_on(taking).expect("taken");
}

#[test]
fn a_cluster_reads_all_its_records_after_a_rehearsal_and_one_command_gives_the_store_back() {
    for uploads_of_rehearsal in [0, 4, 40] {
        let first = Single::new(1, 0..16, small_options());
        let rehearsal = restore(&first);
        (0..uploads_of_rehearsal).for_each(|time| rehearsal.broker.append(time));
        rehearsal.clean_up_for(5);
        let production = first.restart();
        (0..8).for_each(|time| production.broker.append(time));
        let before = first.bucket.borrow().objects.clone();
        production.clean_up_for(5);
        assert_eq!(production.read_all(), Ok((0, production.broker.between(0, 32))));
        assert_eq!(first.bucket.borrow().objects, before);
        let advice =
            format!("take-over --config server.properties --incarnation {}", production.broker.identity().incarnation);
        assert!(production.problems().contains(&advice), "{}", production.problems());

        for (owner, other) in [(&production, &rehearsal), (&rehearsal, &production), (&production, &rehearsal)] {
            take_over(owner);
            (0..4).for_each(|time| owner.broker.append(time));
            // The other one still runs.
            for cluster in [other, owner, other, owner] {
                cluster.clean_up_for(3);
            }
            assert_eq!((owner.broker.start(), owner.problems()), (owner.broker.end(), String::new()));
            assert!(owner.tiers.supersedes(other.broker.view.get().index));
            assert!(!owner.tiers.supersedes(owner.broker.view.get().index));
            for cluster in [owner, other] {
                assert_eq!(cluster.read_all(), Ok((0, cluster.broker.between(0, cluster.broker.start()))));
            }
        }
        let late_node =
            first.world.block_on(first.tiers.bucket.take_for_restore(rehearsal.broker.identity().incarnation, 3));
        assert!(matches!(late_node, Err(TierError::Blocked { .. })), "{late_node:?}");
        assert_eq!(first.world.block_on(first.tiers.bucket.last_restore_index()), Ok(1 << 32));
    }
}

#[test]
fn a_rebuild_takes_no_record_of_an_incarnation_that_had_the_store_in_between() {
    let production = Single::new(1, 0..16, small_options());
    let restored = restore(&production);
    for owner in [&restored, &production, &restored] {
        take_over(owner);
        (0..8).for_each(|time| owner.broker.append(time));
        owner.restart().clean_up_for(5);
    }
    production.bucket.borrow_mut().objects.retain(|key, _| !key.ends_with("/manifest"));
    let leader = restored.restart();
    leader.clean_up_for(5);
    assert_eq!(leader.read_all(), Ok((0, leader.broker.between(0, 48))));
}

/// Raises the leader epoch as two recoveries of the quorum do, and removes the manifest. Returns the next leader.
fn recover_twice_and_lose_the_manifest(single: &Single) -> Single {
    let view = single.broker.view.get();
    single.broker.view.set(View { index: view.index + (2 << 20), epoch: view.epoch + (2 << 16), ..view });
    lose_the_manifest(single)
}

/// Returns the next leader.
fn lose_the_manifest(single: &Single) -> Single {
    single.bucket.borrow_mut().objects.retain(|key, _| !key.ends_with("/manifest"));
    let leader = single.restart();
    leader.clean_up_for(5);
    leader
}

#[test]
fn a_rebuild_is_refused_if_recoveries_of_the_quorum_hide_which_incarnation_has_uploaded_what() {
    for has_copy in [true, false] {
        let production = Single::new(1, 0..16, small_options());
        let restored = restore(&production);
        for owner in [&restored, &production] {
            take_over(owner);
            (0..8).for_each(|time| owner.broker.append(time));
            owner.restart().clean_up_for(5);
        }
        let (key, objects) = (production.tiers.bucket.key(partition(0), "manifest"), production.data_keys());
        let copy = production.bucket.borrow().objects[&key].clone();
        let leader = recover_twice_and_lose_the_manifest(&production);
        assert!(matches!(leader.read_all(), Err(TierError::Blocked { .. })), "{:?}", leader.read_all());
        assert!(leader.problems().contains(&key) && has_all(&leader, &objects), "{}", leader.problems());
        if has_copy {
            leader.bucket.borrow_mut().objects.insert(key, copy);
        } else {
            let folder = leader.tiers.bucket.folder_of(partition(0));
            leader.bucket.borrow_mut().objects.retain(|key, _| !key.starts_with(&folder));
        }
        leader.clean_up_for(5);
        let start = if has_copy { 0 } else { 48 };
        assert_eq!(leader.read_all(), Ok((start, leader.broker.between(start, 48))));
        assert_eq!(leader.problems(), "");
    }
}

#[test]
fn recoveries_of_the_quorum_do_not_prevent_a_rebuild_if_the_store_was_never_given_back() {
    for is_restored in [false, true] {
        let first = Single::new(1, 0..16, small_options());
        let cluster = if is_restored { restore(&first) } else { first };
        (0..8).for_each(|time| cluster.broker.append(time));
        cluster.clean_up_for(5);
        let leader = recover_twice_and_lose_the_manifest(&cluster);
        assert_eq!(leader.read_all(), Ok((0, leader.broker.between(0, leader.broker.end()))));
    }
}

/// Returns restore 2, from a backup of incarnation 0 that ends at offset `end`. Restore 1 has uploaded other records at 16..32.
fn restore_past_another(end: i64, new_batches: i64) -> Single {
    let production = Single::new(1, 0..16, small_options());
    let first = restore(&production);
    (0..8).for_each(|time| first.broker.append(time));
    first.clean_up_for(5);
    let second = restore_until(&production, 2, end);
    (0..new_batches).for_each(|time| second.broker.append(time));
    second.clean_up_for(5);
    second
}

#[test]
fn a_rebuild_is_refused_if_it_would_serve_records_of_an_earlier_restore() {
    for (new_batches, is_recovered) in [(0, false), (8, false), (8, true)] {
        let second = restore_past_another(32, new_batches);
        let (key, objects) = (second.tiers.bucket.key(partition(0), "manifest"), second.data_keys());
        let copy = second.bucket.borrow().objects[&key].clone();
        let leader =
            if is_recovered { recover_twice_and_lose_the_manifest(&second) } else { lose_the_manifest(&second) };
        assert!(matches!(leader.read_all(), Err(TierError::Blocked { .. })), "{:?}", leader.read_all());
        assert!(leader.problems().contains(&key) && has_all(&leader, &objects), "{}", leader.problems());
        leader.bucket.borrow_mut().objects.insert(key, copy);
        leader.clean_up_for(5);
        assert_eq!(leader.read_all(), Ok((0, leader.broker.between(0, leader.broker.end()))));
    }
}

#[test]
fn an_earlier_restore_of_the_same_backup_does_not_prevent_a_rebuild() {
    for new_batches in [0, 8] {
        let leader = lose_the_manifest(&restore_past_another(16, new_batches));
        assert_eq!(leader.read_all(), Ok((0, leader.broker.between(0, leader.broker.end()))));
    }
}

/// One version of the manifest, as a versioned bucket keeps it.
struct ManifestCopy {
    key: String,
    object: (Bytes, u64),
}

impl ManifestCopy {
    fn of(single: &Single) -> Self {
        let key = single.tiers.bucket.key(partition(0), "manifest");
        let object = single.bucket.borrow().objects[&key].clone();
        Self { key, object }
    }

    fn put_back(&self, single: &Single) {
        single.bucket.borrow_mut().objects.insert(self.key.clone(), self.object.clone());
    }

    /// Puts it back, and checks that the next leader refuses it and changes nothing. Returns that leader.
    fn check_refused(&self, single: &Single) -> Single {
        self.put_back(single);
        let (before, leader) = (single.bucket.borrow().objects.clone(), single.restart());
        (0..8).for_each(|time| leader.broker.append(time));
        leader.clean_up_for(10);
        assert!(matches!(leader.read_all(), Err(TierError::Blocked { .. })), "{:?}", leader.read_all());
        assert!(leader.problems().contains(&self.key), "{}", leader.problems());
        assert_eq!(leader.bucket.borrow().objects, before);
        leader
    }
}

/// Lets the next leader upload new batches.
fn upload(single: &Single, batches: i64) {
    let leader = single.restart();
    (0..batches).for_each(|time| leader.broker.append(time));
    leader.clean_up_for(5);
}

#[test]
fn no_manifest_from_before_the_second_restore_is_served() {
    for (version, new_batches) in (0..3).flat_map(|version| [(version, 0), (version, 8)]) {
        let production = Single::new(1, 0..16, small_options());
        let mut copies = vec![ManifestCopy::of(&production)];
        let first = restore(&production);
        copies.push(ManifestCopy::of(&first));
        upload(&first, 8);
        copies.push(ManifestCopy::of(&first));
        // It has production's records at 16..32, where the last copy has those of the first restore.
        let second = restore_until(&production, 2, 32);
        upload(&second, new_batches);
        let newest = ManifestCopy::of(&second);
        let leader = copies[version].check_refused(&second);
        newest.put_back(&leader);
        leader.clean_up_for(5);
        assert_eq!(leader.read_all(), Ok((0, leader.broker.between(0, leader.broker.end()))));
        assert_eq!(leader.problems(), "");
    }
}

#[test]
fn an_own_manifest_from_before_the_store_was_given_back_is_refused_until_it_is_deleted() {
    let production = Single::new(1, 0..16, small_options());
    let restored = restore(&production);
    upload(&restored, 16);
    let copy = ManifestCopy::of(&restored);
    // Production uploads 32..48, which a rebuild from the copy would put in the place of the restored cluster's records.
    for owner in [&production, &restored] {
        take_over(owner);
        upload(owner, 8);
    }
    let leader = lose_the_manifest(&copy.check_refused(&restored));
    assert_eq!((leader.read_all(), leader.problems()), (Ok((0, leader.broker.between(0, 80))), String::new()));
}

#[test]
fn a_restore_refuses_a_manifest_from_before_the_last_one() {
    let production = Single::new(1, 0..16, small_options());
    let copy = ManifestCopy::of(&production);
    upload(&restore(&production), 8);
    copy.put_back(&production);
    let before = production.bucket.borrow().objects.clone();
    for restore in [0, 1] {
        let backup = (Origin { restore, generation: 0 }, 32);
        let rewind = production.tiers.bucket.rewind(partition(0), backup, None, LeaderEpoch(200_000), 2 * RESTORED);
        assert!(matches!(production.world.block_on(rewind), Err(TierError::Blocked { .. })));
    }
    assert_eq!(production.bucket.borrow().objects, before);
}

#[test]
fn a_manifest_of_an_earlier_generation_is_refused_once_the_next_has_uploaded() {
    for is_closed in [false, true] {
        let single = Single::new(1, 0..16, small_options());
        let view = single.broker.view.get();
        if is_closed {
            single.broker.view.set(View { index: 2, generation: 1, is_tiered: false, ..view });
            single.clean_up_for(5);
        }
        let copy = ManifestCopy::of(&single);
        single.broker.view.set(View { index: 3, generation: 1, ..view });
        upload(&single, 8);
        let leader = lose_the_manifest(&copy.check_refused(&single));
        assert_eq!((leader.read_all(), leader.problems()), (Ok((32, leader.broker.between(32, 64))), String::new()));
    }
}

#[test]
fn a_restore_sets_aside_the_uploads_that_an_outdated_manifest_does_not_know() {
    let production = Single::new(1, 0..16, small_options());
    let copy = ManifestCopy::of(&production);
    upload(&production, 8);
    copy.put_back(&production);
    let (objects, restored) = (production.data_keys(), restore(&production));
    upload(&restored, 32);
    upload(&restored, 0);
    assert!(has_all(&restored, &objects));
    assert_eq!((restored.read_all(), restored.problems()), (Ok((0, restored.broker.between(0, 80))), String::new()));
}

#[test]
fn a_takeover_refuses_an_outdated_manifest_of_the_other_incarnation() {
    let production = Single::new(1, 0..16, small_options());
    let restored = restore(&production);
    let copy = ManifestCopy::of(&restored);
    upload(&restored, 8);
    take_over(&production);
    production.world.block_on(production.tiers.check()).expect("taken over");
    copy.check_refused(&production);
}

#[test]
fn an_outdated_manifest_does_not_bring_deleted_records_back() {
    for is_restored in [false, true] {
        let single = Single::new(1, 0..16, small_options());
        let copy = ManifestCopy::of(&single);
        single.world.block_on(single.tiers.delete_records(partition(0), 12)).expect("deleted");
        copy.put_back(&single);
        let leader = if is_restored { restore(&single) } else { single.restart() };
        leader.clean_up_for(5);
        let expected = Ok((12, leader.broker.between(12, leader.broker.end())));
        assert_eq!((leader.read_all(), leader.problems()), (expected, String::new()));
    }
}

/// The store is the same as if the restore had failed between its two writes.
#[test]
fn a_manifest_that_was_saved_and_not_replaced_is_used() {
    for is_given_back in [false, true] {
        let production = Single::new(1, 0..16, small_options());
        let copy = ManifestCopy::of(&production);
        let restored = restore(&production);
        copy.put_back(&production);
        let owner = if is_given_back { &production } else { &restored };
        take_over(owner);
        let leader = owner.restart();
        leader.clean_up_for(5);
        assert_eq!(leader.read_all(), Ok((0, leader.broker.between(0, leader.broker.end()))));
        assert_eq!(leader.problems(), "");
    }
}

fn corrupt_saved_manifest(single: &Single, name: &str) {
    let key = single.tiers.bucket.key(partition(0), name);
    single.bucket.borrow_mut().objects.insert(key, (Bytes::from_static(b"no manifest"), 0));
    let read = single.world.block_on(single.tiers.bucket.read_manifest(partition(0), name));
    assert!(matches!(read, Err(TierError::Corrupt(_))), "{name}");
}

#[test]
fn a_corrupt_saved_manifest_does_not_stop_a_healthy_partition() {
    for name in ["manifest-1", "start"] {
        let restored = restore(&Single::new(1, 0..16, small_options()));
        upload(&restored, 8);
        corrupt_saved_manifest(&restored, name);
        let leader = restored.restart();
        (0..8).for_each(|time| leader.broker.append(time));
        leader.clean_up_for(5);
        let expected = Ok((0, leader.broker.between(0, 48)));
        assert_eq!((leader.read_all(), leader.problems()), (expected, String::new()), "{name}");
    }
}

#[test]
fn a_corrupt_saved_manifest_does_not_hide_that_the_manifest_is_outdated() {
    let production = Single::new(1, 0..16, small_options());
    let (copy, restored) = (ManifestCopy::of(&production), restore(&production));
    upload(&restored, 8);
    corrupt_saved_manifest(&restored, "manifest-0");
    copy.check_refused(&restored);
}

#[test]
fn records_that_a_restore_brings_back_from_chunks_are_not_listed_as_set_aside() {
    // The chunks have the offsets 16 to 21. With an earlier epoch, an unclean election has replaced them since.
    for (epoch, first) in [(100, 22), (-1, 16)] {
        let single = Single::new(1, 0..16, small_options());
        let (bucket, id) = (&single.tiers.bucket, partition(0));
        let noting = bucket.note_restored(id, Origin::default(), (16..22, LeaderEpoch(epoch)), RESTORED);
        single.world.block_on(noting).expect("written");
        restore(&single);
        let listed = single.world.block_on(async {
            let (manifest, _) = bucket.manifest(id).await.expect("readable").expect("a manifest");
            bucket.set_aside(id, &manifest).await.expect("readable")
        });
        assert_eq!(Vec::from_iter(listed.into_iter().flat_map(|object| object.offsets)), Vec::from_iter(first..32));
    }
}

#[test]
fn an_idle_partition_claims_its_manifest_in_another_store_although_no_check_has_failed() {
    let single = Single::new(1, 0..16, small_options());
    single.bucket.borrow_mut().objects.retain(|key, _| !key.contains('/') && key != "owner");
    take_over(&single);
    single.world.block_on(single.tiers.check()).expect("it is the cluster's store now");
    single.world.block_on(single.tiers.pass());
    assert!(single.keys().iter().any(|key| key.ends_with("/manifest")), "{:?}", single.keys());
}

/// That release neither writes an owner, nor saves the manifest.
#[test]
fn a_restore_by_the_last_release_fences_the_old_cluster_until_it_takes_the_store_back() {
    let first = Single::new(1, 0..16, small_options());
    let owner = first.bucket.borrow().objects["owner"].clone();
    restore(&first);
    first.bucket.borrow_mut().objects.retain(|key, _| !key.ends_with("manifest-0"));
    first.bucket.borrow_mut().objects.insert("owner".to_owned(), owner);
    let (before, production) = (first.bucket.borrow().objects.clone(), first.restart());
    production.clean_up_for(5);
    assert_eq!(production.read_all(), Ok((0, production.broker.between(0, 32))));
    assert_eq!(first.bucket.borrow().objects, before);
    let taking = first.tiers.bucket.take_over(production.broker.identity().incarnation, RESTORED, 2);
    first.world.block_on(taking).expect("taken");
    production.clean_up_for(5);
    assert_eq!(production.problems(), "");
    assert_eq!(production.restart().read_all(), Ok((0, production.broker.between(0, 32))));
}

#[test]
fn a_broker_without_the_mount_neither_writes_nor_hides_anything() {
    let single = Single::new(1, 0..16, small_options());
    (0..8).for_each(|time| single.broker.append(time));
    // Another broker may have marked the empty directory before the cluster had recorded its store.
    let other = Broker::new(0, 4, -1);
    other.identity.set(Identity { location: None, ..single.broker.identity.get() });
    let marked = Single { bucket: Rc::default(), ..single.join(&other) }.join(&other);
    single.world.block_on(marked.tiers.check()).expect("it is empty");
    for bucket in [Rc::default(), marked.bucket] {
        let unmounted = Single { bucket, ..single.join(&single.broker) }.restart();
        let before = unmounted.keys();
        unmounted.clean_up_for(5);
        assert!(matches!(unmounted.read_all(), Err(TierError::Blocked { .. })));
        assert_eq!((unmounted.keys(), single.broker.start()), (before, 32));
        assert!(unmounted.problems().contains("mount the store"), "{}", unmounted.problems());
        assert!(matches!(single.world.block_on(unmounted.tiers.check_as_follower()), Err(TierError::Blocked { .. })));
    }
    let mounted = single.restart();
    assert_eq!(single.world.block_on(mounted.tiers.check_as_follower()), Ok(()));
    mounted.clean_up_for(5);
    assert_eq!(mounted.read_all(), Ok((0, single.broker.between(0, 48))));
}

#[test]
fn the_followers_of_a_shard_ask_the_store_once_in_an_interval_and_an_outage_proves_nothing() {
    let follower = Single::new(1, 0..16, small_options()).restart();
    let (tiers, requests) = (&follower.tiers, || follower.bucket.borrow().requests);
    for refused in [100, 0, 100] {
        follower.store.faults.set(ObjectFaults { refused, delay: SECOND / 10, ..ObjectFaults::default() });
        let before = requests();
        follower.world.block_on(async {
            let results = futures_util::future::join_all((0..10).map(|_| tiers.check_as_follower())).await;
            assert!(results.iter().all(|result| result.is_ok() == (refused == 0)), "{results:?}");
            tiers.rt.sleep(2 * SECOND).await;
        });
        assert!((1..=2).contains(&(requests() - before)), "{} requests", requests() - before);
    }
}

#[test]
fn an_operator_can_move_a_cluster_to_another_store_and_the_first_then_counts_no_more() {
    let single = Single::new(0, [], small_options());
    single.world.block_on(single.tiers.check()).expect("it is empty");
    let moved = Single { bucket: Rc::default(), ..single.join(&single.broker) }.restart();
    let owned = || [&single, &moved].map(|cluster| single.world.block_on(cluster.tiers.check()).is_ok());
    assert_eq!(owned(), [true, false]);
    take_over(&moved);
    single.world.block_on(moved.tiers.check()).expect("taken over");
    assert_eq!(owned(), [false, true]);
}

/// A store that fails all writes with this error while it has more than 6 objects.
struct Full(SimObjects, Rc<RefCell<SimBucket>>, ObjectError);

impl ObjectStore for Full {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.0.get(key, range)
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        if self.1.borrow().objects.len() > 6 && key != "cluster" || matches!(self.2, ObjectError::Refused(_)) {
            return Box::pin(std::future::ready(Err(self.2.clone())));
        }
        self.0.put(key, parts, condition)
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        self.0.list(folder)
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.0.delete(key)
    }
}

fn with_failing_writes(single: &Single, broker: &Rc<Broker>, error: ObjectError) -> Single {
    let (joined, store) = (single.join(broker), Rc::new(Full(single.store.clone(), single.bucket.clone(), error)));
    let tiers = Tiers::new(single.tiers.rt.clone(), store, "one", broker.clone(), joined.jobs.clone(), small_options());
    Single { tiers, ..joined }
}

#[test]
fn a_full_store_is_read_and_reported_and_freed() {
    let first = Single::new(1, 0..16, small_options());
    let full = with_failing_writes(&first, &first.restart().broker, ObjectError::Unavailable("no space".to_owned()));
    assert_eq!(full.read_all(), Ok((0, full.broker.between(0, 32))));
    full.clean_up_for(10);
    assert!(full.problems().contains("t-0: object store: no space"), "{}", full.problems());
    full.broker.view.set(View { index: 2, is_deleted: true, ..View::default() });
    full.clean_up_for(30);
    assert_eq!((full.keys(), full.problems()), (vec!["cluster".to_owned(), "owner".to_owned()], String::new()));
}

#[test]
fn a_store_that_refuses_writes_stops_only_a_cluster_that_has_never_used_it() {
    let (used, refusal) = (Single::new(1, 0..16, small_options()), ObjectError::Refused("403".to_owned()));
    let node = with_failing_writes(&used, &used.restart().broker, refusal.clone());
    assert_eq!(used.world.block_on(node.tiers.obstacle_to_start(true)), Err(refusal.clone().into()));
    assert_eq!(node.read_all(), Ok((0, node.broker.between(0, 32))));
    node.clean_up_for(1);
    assert!(node.problems().contains("check the credentials"), "{}", node.problems());

    let unused = Single::new(0, [], small_options());
    let node = with_failing_writes(&unused, &unused.broker, refusal);
    assert_eq!(unused.world.block_on(node.tiers.obstacle_to_start(false)), Ok(Some("403".to_owned())));
}

#[test]
fn incarnations_are_parsed_as_they_are_printed() {
    for incarnation in [Incarnation::default(), Incarnation { lineage: Some(u64::MAX), restore: 3 }] {
        assert_eq!(incarnation.to_string().parse(), Ok(incarnation));
    }
    assert!(
        ["", "12-0", "000000000000000g-0", "0000000000000001"].iter().all(|text| text.parse::<Incarnation>().is_err())
    );
}

#[test]
fn a_broker_that_lacks_the_lineage_of_its_new_cluster_advises_no_take_over() {
    let first = Single::new(0, [], small_options());
    first.world.block_on(first.tiers.check()).expect("it claims the store");
    let late = first.join(&empty_broker());
    let obstacle = first.world.block_on(late.tiers.obstacle_to_start(false));
    assert!(matches!(obstacle, Err(TierError::Store(ObjectError::Unavailable(_)))), "{obstacle:?}");
    let standing = first.world.block_on(late.tiers.standing()).expect("readable");
    late.broker.identity.set(first.broker.identity.get());
    assert_eq!(first.world.block_on(late.tiers.prove(standing)).map(drop), Ok(()));
}
