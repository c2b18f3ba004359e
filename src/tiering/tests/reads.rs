//! Cold reads, searches, and what happens when objects are corrupt or missing.

use super::*;
use crate::{Bucket, verify};
use coreline_io::sim::ObjectFaults;
use futures_util::FutureExt;
use futures_util::future::join_all;

#[test]
fn consumers_of_one_range_share_its_download() {
    let single = Single::new(
        1,
        0..400,
        Options { cache_bytes: 64 << 20, block_bytes: 2000, object_bytes: 8000, ..small_options() },
    );
    single.store.faults.set(ObjectFaults { delay: SECOND / 20, ..ObjectFaults::default() });
    single.bucket.borrow_mut().read_bytes = 0;
    let expected = single.broker.between(0, 800);
    for read in single.world.block_on(join_all((0..10).map(|_| consume(&single.tiers, partition(0), 800)))) {
        assert_eq!(read, Ok((0, expected.clone())));
    }
    let downloaded = single.bucket.borrow().read_bytes as usize;
    assert!(downloaded * 10 <= expected.len() * 12, "{downloaded} bytes for {}", expected.len());
}

#[test]
fn a_read_ends_at_its_limit_within_a_block() {
    let single = Single::new(1, 0..16, Options { block_bytes: 2000, object_bytes: 8000, ..small_options() });
    let read = single.world.block_on(async {
        let manifest = single.tiers.manifest(partition(0), 32).await.expect("claimed");
        single.tiers.read_within(partition(0), &manifest, (0, 2), (usize::MAX, true)).await
    });
    let read = read.expect("downloaded").expect("records");
    assert_eq!((read.end, read.records.to_vec()), (2, single.broker.between(0, 2)));
}

#[test]
fn many_partitions_advance_in_little_memory_with_a_slow_store() {
    let single = Single::new(100, 0..16, Options { cache_bytes: 128 << 10, ..small_options() });
    single.store.faults.set(ObjectFaults { delay: 2 * SECOND, ..ObjectFaults::default() });
    let (tiers, expected) = (&single.tiers, single.broker.between(0, 32));
    let reading = join_all((0..100).map(|index| consume(tiers, partition(index), 32)));
    let watching = async {
        for _ in 0..600 {
            assert!(tiers.blocks.bytes.get() + tiers.indexes.bytes.get() <= tiers.options.cache_bytes);
            tiers.rt.sleep(SECOND).await;
        }
    };
    let (read, ()) =
        single.world.block_on(futures_util::future::join(within(&tiers.rt, 600 * SECOND, reading), watching));
    assert!(read.expect("done in time").into_iter().all(|read| read == Ok((0, expected.clone()))));
}

/// The fetches name the partitions in the same order each time, and the cache holds a block of only half of them.
#[test]
fn the_last_partitions_of_a_fetch_do_not_starve() {
    let single = Single::new(100, 0..24, Options { cache_bytes: 128 << 10, page_entries: 256, ..small_options() });
    single.store.faults.set(ObjectFaults { delay: SECOND / 20, ..ObjectFaults::default() });
    let (tiers, mut positions) = (&single.tiers, [0; 100]);
    single.world.block_on(async {
        while !positions.contains(&48) {
            for (id, position) in (0..).map(partition).zip(&mut positions) {
                let manifest = tiers.manifest(id, 48).await.expect("claimed");
                if let Some(read) = tiers.read(id, &manifest, *position, (usize::MAX, true)).now_or_never() {
                    *position = read.expect("downloaded").expect("records").end;
                }
            }
            tiers.rt.sleep(SECOND / 10).await;
        }
    });
    assert!(positions.iter().all(|position| *position >= 32), "{positions:?}");
}

#[test]
fn searches_by_time_find_what_a_scan_finds() {
    let times: Vec<i64> = (0..64).map(|n| if n == 1 { 900 } else { n * 37 % 64 * 10 }).collect();
    let single = Single::new(1, times.clone(), small_options());
    single.world.block_on(async {
        for start in [0, 3, 4, 41, 127] {
            assert_eq!(single.tiers.delete_records(partition(0), start).await, Ok(start));
            let manifest = single.tiers.manifest(partition(0), 128).await.expect("claimed");
            let records = || (start..128).map(|offset| (offset, times[offset as usize / 2] + offset % 2));
            for time in (0..920).step_by(7) {
                let found = single.tiers.first_at_or_after(partition(0), &manifest, time, 128).await.expect("read");
                assert_eq!(found.map(|(offset, time, _)| (offset.0, time)), records().find(|record| record.1 >= time));
            }
            let largest = single.tiers.max_timestamp(partition(0), &manifest).await;
            assert_eq!(largest.ok(), records().map(|(_, time)| time).max(), "from {start}");
            // A leader that was replaced has an empty local part, which ends before the uploaded records do.
            let first = single.tiers.first_with_max_timestamp(partition(0), &manifest, None, start).await;
            assert_eq!(first.expect("read").map(|(_, time, _)| time), records().map(|(_, time)| time).max());
        }
    });
}

#[test]
fn a_changed_byte_in_any_object_is_reported_and_never_served() {
    for (suffix, from_end) in [(".data", 1), (".data", 150), (".page", 9)] {
        let single = Single::new(1, 0..16, small_options());
        let key = single.keys().into_iter().find(|key| key.ends_with(suffix)).expect("an object");
        let mut bytes = single.bucket.borrow().objects[&key].0.to_vec();
        let at = bytes.len() - from_end;
        bytes[at] ^= 1;
        single.bucket.borrow_mut().objects.insert(key.clone(), (bytes.into(), 0));
        single.world.block_on(async {
            let read = consume(&single.tiers, partition(0), 32).await;
            assert!(matches!(&read, Err(TierError::Corrupt(why)) if why.contains(&key)), "{read:?}");
            let manifest = single.tiers.manifest(partition(0), 32).await.expect("claimed");
            assert_eq!(verify(&single.tiers.bucket, partition(0), &manifest).await.expect("read").problems.len(), 1);
        });
    }
}

#[test]
fn nothing_is_deleted_while_the_manifest_is_corrupt() {
    let single = Single::new(1, 0..16, small_options());
    let key = single.keys().into_iter().find(|key| key.ends_with("manifest")).expect("a manifest");
    single.bucket.borrow_mut().objects.insert(key, (Bytes::from_static(b"not a manifest"), 0));
    let before = single.keys();
    (0..16).for_each(|time| single.broker.append(time));
    single.clean_up_for(70);
    assert_eq!((single.broker.start(), single.stats().failing), (32, 1));
    assert!(single.problems().contains("is rebuilt from the objects"), "{}", single.problems());
    for view in [View { is_unknown: true, ..View::default() }, View { generation: 1, ..View::default() }] {
        single.broker.view.set(View { index: 2, ..view });
        single.clean_up_for(30);
        assert!(before.iter().all(|key| single.keys().contains(key)));
    }
    single.broker.view.set(View { index: 3, is_deleted: true, ..View::default() });
    single.clean_up_for(1);
    assert_eq!(single.keys(), ["cluster", "owner"]);
}

#[test]
fn a_deleted_topic_leaves_only_foreign_objects() {
    let single = Single::new(2, 0..16, small_options());
    let foreign = single.tiers.bucket.key(partition(0), "notes.txt");
    single.bucket.borrow_mut().objects.insert(foreign.clone(), (Bytes::new(), 0));
    // A broker that does not know of the topic yet must leave it alone.
    let before = single.keys();
    single.broker.view.set(View { index: 0, is_unknown: true, ..View::default() });
    single.clean_up_for(30);
    assert_eq!(single.keys(), before);
    single.broker.view.set(View { index: 2, is_deleted: true, ..View::default() });
    single.clean_up_for(30);
    assert_eq!(single.keys(), ["cluster".to_owned(), foreign, "owner".to_owned()]);
}

#[test]
fn a_second_cluster_is_refused_and_writes_nothing() {
    let single = Single::new(1, 0..16, small_options());
    let (before, other) = (single.keys(), Broker::new(1, 4, -1));
    (0..16).for_each(|time| other.append(time));
    let checked = single.world.block_on(Bucket::new(Rc::new(single.store.clone()), "two").check());
    assert!(matches!(checked, Err(TierError::OtherCluster(why)) if why.contains("belongs to cluster one")));
    let (rt, store) = (single.tiers.rt.clone(), Rc::new(single.store.clone()));
    let tiers = Tiers::new(rt, store, "two", other.clone(), single.jobs.clone(), small_options());
    assert!(matches!(single.world.block_on(tiers.obstacle_to_start(true)), Ok(Some(_))));
    single.world.block_on(tiers.pass());
    assert_eq!((single.keys(), other.start()), (before, 0));
}

#[test]
fn an_outage_gets_few_requests_and_deletes_nothing() {
    let single = Single::new(50, 0..8, small_options());
    single.store.faults.set(ObjectFaults { refused: 100, ..ObjectFaults::default() });
    (0..8).for_each(|time| single.broker.append(time));
    single.bucket.borrow_mut().requests = 0;
    single.world.block_on(within(&single.tiers.rt, 3600 * SECOND, async {
        loop {
            single.tiers.pass().await;
        }
    }));
    assert!(single.bucket.borrow().requests < 1000, "{} requests", single.bucket.borrow().requests);
    assert_eq!(single.broker.start(), 16);
    single.store.faults.take();
    single.clean_up_for(1);
    assert_eq!(*single.broker.starts.borrow(), [32; 50]);
}

#[test]
fn the_quota_spaces_uploads() {
    let single = Single::new(1, 0..40, Options { copy_bytes_per_second: 100, ..small_options() });
    let (bytes, seconds) = (single.broker.between(0, 72).len() as u64, single.world.now().since_start().as_secs());
    assert!(seconds + 1 >= bytes / 100, "{bytes} bytes in {seconds} s");
}

/// The leader does not see that tiering is off in between, and nobody has cleaned up.
#[test]
fn records_do_not_come_back_if_tiering_is_disabled_and_enabled_at_once() {
    let single = Single::new(1, 0..18, small_options());
    let old: Vec<_> = single.keys().into_iter().filter(|key| key.ends_with(".data")).collect();
    single.broker.view.set(View { index: 3, generation: 1, ..single.broker.view.get() });
    let config = single.broker.leadership(partition(0)).expect("leads").config;
    assert_eq!(single.tiers.known_manifest(partition(0), (LeaderEpoch(0), &config), 32), None);
    assert_eq!(single.world.block_on(consume(&single.tiers, partition(0), 32)), Ok((32, Vec::new())));
    single.clean_up_for(5);
    assert!(!old.is_empty() && old.iter().all(|key| !single.keys().contains(key)));
}

#[test]
fn records_stay_if_the_metadata_go_back_to_an_earlier_generation() {
    let single = Single::new(1, [], small_options());
    single.broker.view.set(View { generation: 1, ..single.broker.view.get() });
    (0..8).for_each(|time| single.broker.append(time));
    single.clean_up_for(5);
    single.broker.view.set(View { index: 9, epoch: 1, generation: 0, ..single.broker.view.get() });
    single.clean_up_for(5);
    assert_eq!(single.world.block_on(consume(&single.tiers, partition(0), 16)), Ok((0, single.broker.between(0, 16))));
}

#[test]
fn the_manifest_stays_small_and_expiry_looks_only_at_the_oldest_objects() {
    let single = Single::new(1, 0..2000, small_options());
    single.clean_up_for(5);
    let manifest = single.tiers.led(partition(0)).expect("led").manifest.borrow().clone().expect("claimed");
    // 500 objects, and up to 2 entries on each of 6 levels.
    assert!(manifest.entries.len() <= 12, "{} entries", manifest.entries.len());
    let objects = || single.keys().iter().filter(|key| key.ends_with(".data")).count();
    assert_eq!(objects(), 500);
    single.bucket.borrow_mut().requests = 0;
    assert_eq!(single.world.block_on(single.tiers.delete_records(partition(0), 160)), Ok(160));
    single.clean_up_for(5);
    assert_eq!((objects(), single.stats().remote_bytes), (480, single.broker.between(160, 4000).len() as u64));
    assert!(single.bucket.borrow().requests < 100, "{} requests", single.bucket.borrow().requests);
}

#[test]
fn reading_ahead_hides_the_delay_and_wastes_little_wherever_a_consumer_stops() {
    let options = Options { cache_bytes: 64 << 20, block_bytes: 2000, object_bytes: 15_000, ..Options::default() };
    for (end, requests_in_turn_max) in [(200, 10), (1000, 24), (4000, 40), (16_000, 50)] {
        let single = Single::new(1, (0..10_000).map(|_| 0), options);
        let (delay, began) = (SECOND / 20, single.world.now());
        single.store.faults.set(ObjectFaults { delay, ..ObjectFaults::default() });
        single.bucket.borrow_mut().read_bytes = 0;
        let (_, served) = single.world.block_on(consume(&single.tiers, partition(0), end)).expect("read");
        let took = single.world.now().since(began);
        assert!(took <= delay * requests_in_turn_max, "{took:?} for {end} records");
        single.world.block_on(single.tiers.rt.sleep(SECOND));
        // The last block is served in part.
        let downloaded = single.bucket.borrow().read_bytes as usize - options.block_bytes;
        assert!(downloaded * 10 <= served.len() * 12, "{downloaded} bytes for {}", served.len());
    }
}

#[test]
fn objects_that_are_missing_are_listed_and_can_be_skipped() {
    let (single, id) = (Single::new(1, 0..40, small_options()), partition(0));
    let is_lost =
        |key: &String| key.ends_with(".data") && [8, 16, 72].iter().any(|base| key.contains(&format!("/{base:020}-")));
    single.bucket.borrow_mut().objects.retain(|key, _| !is_lost(key));
    single.world.block_on(async {
        let bucket = Bucket::new(Rc::new(single.store.clone()), "one");
        let (manifest, _) = bucket.manifest(id).await.expect("intact").expect("a manifest");
        assert_eq!(bucket.missing_offsets(id, &manifest).await, Ok(vec![8..24, 72..80]));
        bucket.skip_missing(id).await.expect("no faults");
        let restarted = single.join(&single.broker).tiers;
        let left = [single.broker.between(0, 8), single.broker.between(24, 72)].concat();
        assert_eq!(consume(&restarted, id, 80).await, Ok((0, left)));
    });
}

/// A broker that has seen only that tiering was switched off gives up the objects, after the leader has switched it on again.
#[test]
fn local_records_stay_if_their_objects_were_given_up_meanwhile() {
    let single = Single::new(1, [], small_options());
    (0..8).for_each(|time| single.broker.append(time));
    let late = Broker::new(1, 4, -1);
    late.view.set(View { index: 2, generation: 1, ..View::default() });
    late.identity.set(single.broker.identity.get());
    let cleaner = single.join(&late).tiers;
    single.world.block_on(async {
        let led = single.tiers.led(partition(0)).expect("led");
        while single.tiers.upload_next(&led, 0).await == Ok(true) {}
        single.broker.view.set(View { index: 3, ..single.broker.view.get() });
        cleaner.clean_up().await;
        cleaner.clean_up().await;
        assert_eq!(single.data_keys(), [""; 0]);
    });
    single.clean_up_for(2);
    assert_eq!(single.world.block_on(consume(&single.tiers, partition(0), 16)), Ok((0, single.broker.between(0, 16))));
}

/// Returns a day of a quiet partition with one object a minute, in a store that takes 20 ms for a request.
fn day_of_small_objects() -> Single {
    let batch = new_batch(0, 0, 0).len();
    let options = Options { cache_bytes: 64 << 20, block_bytes: batch, object_bytes: batch, ..Options::default() };
    let single = Single::new(1, 0..1440, options);
    single.clean_up_for(5);
    assert_eq!(single.data_keys().len(), 1440);
    single.store.faults.set(ObjectFaults { delay: SECOND / 50, ..ObjectFaults::default() });
    single
}

#[test]
fn a_day_of_small_objects_is_replayed_within_seconds() {
    let single = day_of_small_objects();
    let began = single.world.now();
    let read = single.world.block_on(consume(&single.tiers, partition(0), 2880));
    assert_eq!(read, Ok((0, single.broker.between(0, 2880))));
    let took = single.world.now().since(began);
    assert!(took <= 5 * SECOND, "{took:?} of simulated time");
}

#[test]
fn a_tool_reads_small_objects_at_once_with_one_request_each() {
    use futures_util::TryStreamExt;
    let (single, id) = (day_of_small_objects(), partition(0));
    let bucket = &single.tiers.bucket;
    single.world.block_on(async {
        let (manifest, _) = bucket.manifest(id).await.expect("readable").expect("a manifest");
        let began = single.world.now();
        single.bucket.borrow_mut().requests = 0;
        let downloads = bucket.unread_objects(id, &manifest, 0).map_ok(|(_, _, download)| download);
        let objects: Vec<_> = downloads.try_buffered(64).try_collect().await.expect("readable");
        let records: Vec<u8> = objects.into_iter().flat_map(|parts| parts.expect("intact").concat()).collect();
        assert_eq!(records, single.broker.between(0, 2880));
        let (requests, took) = (single.bucket.borrow().requests, single.world.now().since(began));
        assert!(requests <= 1450 && took <= SECOND, "{requests} requests in {took:?} of simulated time");
        // The object with the offsets 2n and 2n + 1 has the times n and n + 1.
        for (from, expected) in [((0, 0), Some(0)), ((7, 0), Some(7)), ((0, 700), Some(1398)), ((0, 1441), None)] {
            assert_eq!(bucket.first_object_since(id, &manifest, from).await, Ok(expected), "{from:?}");
        }
    });
}
