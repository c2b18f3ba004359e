//! Leaders that have lost records, and manifests that are missing or too old.

use super::*;
use crate::manifest::Name;
use crate::object_format::ObjectBuilder;
use crate::verify;

fn manifest_key(single: &Single) -> String {
    single.tiers.bucket.key(partition(0), "manifest")
}

/// Returns the offsets and the batches that are set aside.
fn set_aside(single: &Single) -> (Vec<i64>, Vec<u8>) {
    single.world.block_on(async {
        let (bucket, id) = (&single.tiers.bucket, partition(0));
        let (manifest, _) = bucket.manifest(id).await.expect("readable").expect("a manifest");
        let (mut offsets, mut records) = (Vec::new(), Vec::new());
        for object in bucket.set_aside(id, &manifest).await.expect("readable") {
            offsets.extend(object.offsets.clone());
            bucket.read_set_aside(id, &object).await.expect("intact").iter().for_each(|b| records.extend(&b.records));
        }
        (offsets, records)
    })
}

/// Returns a leader that was elected with only the records before `end`.
fn elect_uncleanly(single: &Single, end: i64) -> Single {
    let lost = single.broker.batches.borrow_mut().split_off((end / RECORDS) as usize);
    single.broker.lost.replace(lost);
    single.broker.starts.replace(vec![0]);
    single.restart()
}

#[test]
fn a_leader_that_has_lost_uploaded_records_continues_after_them() {
    for end in [0, 10] {
        let first = Single::new(1, 0..16, small_options());
        let (expected, elected) = (first.broker.between(0, 32), elect_uncleanly(&first, end));
        elected.clean_up_for(5);
        assert_eq!((elected.broker.start(), elected.read_all()), (32, Ok((0, expected))));
        assert_eq!(set_aside(&elected).0, [0_i64; 0]);
    }
}

#[test]
fn records_whose_offsets_were_used_again_are_set_aside_and_can_be_read() {
    let first = Single::new(1, 0..32, small_options());
    let (diverged, elected) = (first.broker.between(10, 64), elect_uncleanly(&first, 10));
    (0..27).for_each(|time| elected.broker.append(time));
    elected.clean_up_for(5);
    assert_eq!(elected.read_all(), Ok((0, elected.broker.between(0, 64))));
    assert_eq!(set_aside(&elected), ((10..64).collect(), diverged));
}

#[test]
fn an_uploaded_record_that_has_lost_its_marker_stays_on_the_disk_until_it_is_aborted() {
    let elected = elect_uncleanly(&Single::new(1, 0..32, small_options()), 40);
    elected.broker.open_transaction.set(Some(10));
    (0..27).for_each(|time| elected.broker.append(time));
    elected.clean_up_for(5);
    assert!((1..=10).contains(&elected.broker.start()), "{}", elected.broker.start());
    elected.broker.open_transaction.set(None);
    elected.broker.append(27);
    elected.clean_up_for(5);
    assert!(elected.broker.start() > 40, "{}", elected.broker.start());
}

#[test]
fn a_missing_or_older_manifest_is_rebuilt_from_the_objects() {
    for (is_missing, is_restarted) in [(true, true), (true, false), (false, true), (false, false)] {
        let first = Single::new(1, 0..16, small_options());
        let (key, old) = (manifest_key(&first), first.bucket.borrow().objects[&manifest_key(&first)].clone());
        (0..16).for_each(|time| first.broker.append(time));
        first.clean_up_for(5);
        // The objects now have two histories.
        let (diverged, second) = (first.broker.between(42, 64), elect_uncleanly(&first, 42));
        (0..43).for_each(|time| second.broker.append(time));
        second.clean_up_for(5);
        first.bucket.borrow_mut().objects.remove(&key);
        first.bucket.borrow_mut().objects.extend((!is_missing).then_some((key, old)));
        let (objects, leader) = (first.data_keys(), if is_restarted { second.restart() } else { second });
        (0..4).for_each(|time| leader.broker.append(time));
        leader.clean_up_for(10);
        assert_eq!(leader.restart().read_all(), Ok((0, leader.broker.between(0, 136))));
        assert!(objects.iter().all(|key| leader.keys().contains(key)));
        assert_eq!(set_aside(&leader), ((42..64).collect(), diverged));
        leader.world.block_on(async {
            let (manifest, _) = leader.tiers.bucket.manifest(partition(0)).await.expect("readable").expect("rebuilt");
            let verified = verify(&leader.tiers.bucket, partition(0), &manifest).await.expect("readable");
            assert_eq!((verified.problems, verified.orphans), (Vec::new(), 0));
            assert!(manifest.entries.len() <= 8, "{} entries are not in pages", manifest.entries.len());
        });
    }
}

#[test]
fn a_rebuilt_manifest_does_not_bring_deleted_records_back() {
    for uploads_more in [false, true] {
        let first = Single::new(1, 0..16, small_options());
        first.world.block_on(first.tiers.delete_records(partition(0), 12)).expect("deleted");
        (0..8).filter(|_| uploads_more).for_each(|time| first.broker.append(time));
        first.world.block_on(async { while first.tiers.pass().await {} });
        first.bucket.borrow_mut().objects.remove(&manifest_key(&first));
        let leader = first.restart();
        leader.clean_up_for(10);
        assert_eq!(leader.read_all(), Ok((12, leader.broker.between(12, leader.broker.end()))));
    }
}

#[test]
fn deleted_records_stay_deleted_in_a_rebuild_after_the_metadata_have_lost_a_generation() {
    let (store, broker) = (Single::new(0, [], small_options()), Broker::new(1, 4, -1));
    broker.view.set(View { generation: 1, ..broker.view.get() });
    (0..16).for_each(|time| broker.append(time));
    let first = store.join(&broker);
    first.clean_up_for(5);
    first.world.block_on(first.tiers.delete_records(partition(0), 12)).expect("deleted");
    first.bucket.borrow_mut().objects.remove(&manifest_key(&first));
    broker.view.set(View { index: 1 << 20, epoch: 1 << 16, generation: 0, ..broker.view.get() });
    let leader = first.restart();
    leader.clean_up_for(10);
    assert_eq!(leader.read_all(), Ok((12, broker.between(12, 32))));
}

/// Removes the manifest and the objects that begin within `offsets`. Returns a new leader, and those objects.
fn lose_objects(single: &Single, offsets: &Range<i64>) -> (Single, Vec<(String, Bytes)>) {
    let is_lost = |key: &String| offsets.clone().any(|base| key.contains(&format!("/{base:020}-")));
    let (keys, mut lost) = (single.data_keys(), Vec::new());
    for key in keys.into_iter().filter(is_lost) {
        let (bytes, _) = single.bucket.borrow_mut().objects.remove(&key).expect("listed");
        lost.push((key, bytes));
    }
    single.bucket.borrow_mut().objects.remove(&manifest_key(single));
    let leader = single.restart();
    leader.clean_up_for(5);
    (leader, lost)
}

#[test]
fn offsets_without_an_object_are_an_error_after_a_rebuild_until_their_loss_is_accepted() {
    for (start, lost) in [(0, 0..8), (0, 8..24), (0, 24..32), (8, 8..16), (8, 8..32)] {
        let first = Single::new(1, 0..16, small_options());
        first.world.block_on(first.tiers.delete_records(partition(0), start)).expect("deleted");
        first.clean_up_for(5);
        let (leader, _) = lose_objects(&first, &lost);
        let (tiers, id) = (&leader.tiers, partition(0));
        leader.world.block_on(async {
            let manifest = tiers.manifest(id, 32).await.expect("claimed");
            assert_eq!(tiers.bucket.missing_offsets(id, &manifest).await, Ok(vec![lost.clone()]));
            assert!(tiers.first_at_or_after(id, &manifest, 1000, 32).await.is_err(), "a search has passed {lost:?}");
        });
        leader.accept_loss(lost.clone());
        let left = [leader.broker.between(start, lost.start), leader.broker.between(lost.end, 32)].concat();
        assert_eq!(leader.read_all(), Ok((start, left.clone())));
        // A manifest with such a hole is also what earlier releases have left.
        let next = leader.restart();
        next.clean_up_for(5);
        assert_eq!((next.read_all(), next.problems()), (Ok((start, left)), String::new()));
    }
}

#[test]
fn lost_objects_that_are_put_back_are_served_after_another_rebuild() {
    let (leader, lost) = lose_objects(&Single::new(1, 0..16, small_options()), &(8..16));
    leader.bucket.borrow_mut().objects.extend(lost.into_iter().map(|(key, bytes)| (key, (bytes, 0))));
    // The next leader searches all subfolders for orphans.
    let leader = leader.restart();
    leader.clean_up_for(5);
    leader.bucket.borrow_mut().objects.remove(&manifest_key(&leader));
    leader.clean_up_for(5);
    assert_eq!((leader.read_all(), leader.problems()), (Ok((0, leader.broker.between(0, 32))), String::new()));
}

#[test]
fn lost_objects_whose_records_the_leader_still_has_are_uploaded_again() {
    let first = Single::new(1, 0..16, small_options());
    first.broker.starts.replace(vec![8]);
    let (leader, _) = lose_objects(&first, &(16..24));
    assert_eq!((leader.broker.start(), leader.problems()), (32, String::new()));
    assert_eq!(leader.read_all(), Ok((0, leader.broker.between(0, 32))));
}

#[test]
fn a_rebuild_takes_no_hole_from_compaction_for_a_loss() {
    let single = Single::new(1, 0..16, small_options());
    // The second object begins at offset 8, but its batches do so at 12.
    let (bucket, id) = (&single.tiers.bucket, partition(0));
    let key = single.data_keys().remove(1);
    let name = Name::parse(&key[bucket.folder_of(id).len() + 1..]).expect("a name");
    let (mut object, batches) = (ObjectBuilder::default(), single.broker.between(12, 16).into());
    let batches = Batches { records: batches, end: 16, aborted: Vec::new() };
    single.world.block_on(object.add(&batches, 16, &async || {})).expect("valid batches");
    let (_, parts) = object.finish(name, 0).expect("not empty");
    single.bucket.borrow_mut().objects.insert(key, (parts.concat().into(), 0));
    let (leader, _) = lose_objects(&single, &(0..0));
    let left = [leader.broker.between(0, 8), leader.broker.between(12, 32)].concat();
    assert_eq!((leader.read_all(), leader.problems()), (Ok((0, left)), String::new()));
}

#[test]
fn a_rebuild_keeps_an_object_that_it_cannot_read() {
    let first = Single::new(1, 0..16, small_options());
    let corrupt = first.data_keys().remove(1);
    first.bucket.borrow_mut().objects.remove(&manifest_key(&first));
    first.bucket.borrow_mut().objects.get_mut(&corrupt).expect("listed").0.truncate(100);
    let leader = first.restart();
    leader.clean_up_for(10);
    leader.accept_loss(8..16);
    assert_eq!(leader.read_all(), Ok((0, [leader.broker.between(0, 8), leader.broker.between(16, 32)].concat())));
    assert!(leader.keys().contains(&corrupt));
}

#[test]
fn a_store_that_has_gone_back_loses_only_what_it_lacks() {
    let single = Single::new(1, 0..16, small_options());
    let old = single.bucket.borrow().objects.clone();
    (0..4).for_each(|time| single.broker.append(time));
    single.clean_up_for(1);
    single.bucket.borrow_mut().objects = old;
    (0..4).for_each(|time| single.broker.append(time));
    single.clean_up_for(10);
    single.accept_loss(32..40);
    let expected = [single.broker.between(0, 32), single.broker.between(40, 48)].concat();
    assert_eq!(single.restart().read_all(), Ok((0, expected)));
    assert_eq!(set_aside(&single).0, [0_i64; 0]);
}

#[test]
fn objects_that_return_to_a_gap_are_kept() {
    let single = Single::new(1, 0..16, small_options());
    let old = single.bucket.borrow().objects.clone();
    (0..4).for_each(|time| single.broker.append(time));
    single.clean_up_for(1);
    let mut lost = std::mem::replace(&mut single.bucket.borrow_mut().objects, old.clone());
    lost.retain(|key, _| key.ends_with(".data") && !old.contains_key(key));
    (0..8).for_each(|time| single.broker.append(time));
    single.clean_up_for(10);
    single.bucket.borrow_mut().objects.extend(lost.clone());
    single.restart().clean_up_for(10);
    assert!(!lost.is_empty() && lost.keys().all(|key| single.keys().contains(key)));
}

#[test]
fn a_planned_sweep_spares_what_a_rebuilt_manifest_names() {
    let single = Single::new(1, 0..16, small_options());
    single.clean_up_for(10);
    single.world.block_on(async {
        single.tiers.delete_records(partition(0), 16).await.expect("deleted");
        single.tiers.clean_up().await;
    });
    single.bucket.borrow_mut().objects.remove(&manifest_key(&single));
    (0..4).for_each(|time| single.broker.append(time));
    single.world.block_on(async {
        for _ in 0..3 {
            single.tiers.pass().await;
        }
    });
    single.clean_up_for(10);
    let (start, records) = single.restart().read_all().expect("each object of the manifest exists");
    assert_eq!(records, single.broker.between(start, 40));
}

#[test]
fn an_empty_cleanup_policy_frees_the_local_disk_and_keeps_all_records() {
    let (single, mut broker) = (Single::new(0, [], small_options()), Broker::new(1, 4, 1));
    Rc::get_mut(&mut broker).expect("not shared").config.deletes = false;
    (0..16).for_each(|time| broker.append(time));
    let leader = single.join(&broker);
    leader.clean_up_for(5);
    assert_eq!((broker.start(), leader.read_all()), (32, Ok((0, broker.between(0, 32)))));
}

#[test]
fn a_folder_that_outlives_its_objects_is_removed() {
    let single = Single::new(1, 0..16, small_options());
    // As in a hierarchical namespace, it is listed and can be deleted by its name.
    let folder = single.tiers.bucket.key(partition(0), 99);
    single.bucket.borrow_mut().objects.insert(folder.clone(), Default::default());
    single.restart().clean_up_for(10);
    assert!(!single.keys().contains(&folder));
}
