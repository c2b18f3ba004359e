//! Counts requests, objects and bytes at N and 10 N, for partitions and for age. The model has 3 shards, and one backup a minute.
//! With `--nocapture`, the tests print their figures.

use super::failures::simulate;
use super::kept_backups::MINUTE;
use super::model::World;
use crate::{Chunk, Name};
use coreline_config::tiering::OBJECT_BYTES;
use coreline_formats::ids::PartitionId;
use coreline_io::sim::ObjectFaults;
use futures_util::StreamExt;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

const VALUE: [u8; 2500] = [7; 2500];

#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    /// The averages of one backup.
    requests: u64,
    index_bytes: u64,
    /// The uploaded bytes of chunks, in percent of the new ones.
    uploaded_percent: u64,
    /// At the end.
    objects: usize,
    largest_folder: usize,
    restore_reads: u64,
    /// With 20 ms for each request.
    restore_time: Duration,
}

/// Writes a record to each partition before each backup, and then calls `clean` with it.
fn measure(partitions: i32, minutes: u32, clean: impl Fn(&World, PartitionId)) -> Cost {
    let mut cost = Cost::default();
    simulate(async |world| {
        world.keep.set(60 * MINUTE);
        for worker in world.workers.borrow_mut().iter_mut() {
            Rc::get_mut(worker).expect("not in use").chunk_bytes = OBJECT_BYTES as u64;
        }
        let (mut driver, ids) = (world.driver(0), world.create(partitions));
        driver.schedule.interval = MINUTE;
        let (mut last_write, mut of_chunks, mut of_indexes, mut new) = (0, 0, 0, 0);
        for _ in 0..minutes {
            for id in &ids {
                world.write(*id, &VALUE);
                new += world.log(*id, |log| log.batches[log.batches.len() - 1].1.len() as u64);
                clean(world, *id);
            }
            world.back_up_for(&driver, 1).await;
            let (bucket, seen) = (world.bucket.borrow(), last_write);
            for (key, (bytes, write)) in bucket.objects.iter().filter(|(_, (_, write))| *write > seen) {
                let sum = if key.contains("-ffff") || key.ends_with("head") { &mut of_indexes } else { &mut of_chunks };
                (*sum, last_write) = (*sum + bytes.len() as u64, last_write.max(*write));
            }
        }
        let mut folders = BTreeMap::<String, usize>::new();
        for key in world.bucket.borrow().objects.keys() {
            *folders.entry(key.rsplit_once('/').expect("a folder").0.to_owned()).or_default() += 1;
        }
        (cost.objects, cost.largest_folder) = (folders.values().sum(), folders.into_values().max().unwrap_or(0));
        (cost.requests, cost.index_bytes) =
            (world.bucket.borrow().requests / u64::from(minutes), of_indexes / u64::from(minutes));
        cost.uploaded_percent = 100 * of_chunks / new;

        let chunks: Vec<Chunk> = world.last_backup().await.chunks().map(|(_, chunk)| *chunk).collect();
        world.store.faults.set(ObjectFaults { delay: Duration::from_millis(20), ..ObjectFaults::default() });
        let (before, began) = (world.bucket.borrow().requests, world.rt.now());
        assert!(world.archive().problems_of(&chunks).await.expect("no faults").iter().all(Option::is_none));
        (cost.restore_reads, cost.restore_time) =
            (world.bucket.borrow().requests - before, world.rt.now().since(began));
        if !world.log(ids[0], |log| log.is_compacted) {
            world.check_chunks(ids[0], 0).await;
        }
    });
    println!("{partitions} partitions, {minutes} minutes: {cost:?}");
    cost
}

#[test]
fn requests_objects_and_listings_hardly_grow_with_the_partitions() {
    let [few, many] = [12, 120].map(|partitions| measure(partitions, 100, |_, _| {}));
    assert!(many.requests <= few.requests + 1 && many.requests <= 14, "{few:?}, {many:?}");
    // Each partition gets an object of its own once in 720 backups, and larger merges take more packs.
    assert!(many.objects <= few.objects + 40 && many.largest_folder <= few.largest_folder + 40, "{few:?}, {many:?}");
    assert!(many.restore_reads <= few.restore_reads + 40, "{few:?}, {many:?}");
    assert!(many.uploaded_percent <= 300 && many.index_bytes <= 120 * 1000, "{many:?}");
}

#[test]
fn a_backup_after_12_hours_costs_about_as_much_as_one_after_the_first() {
    let [young, old] = [75, 750].map(|minutes| measure(3, minutes, |_, _| {}));
    assert!(old.requests <= young.requests + 4 && old.objects <= young.objects + 100, "{young:?}, {old:?}");
    assert!(old.uploaded_percent <= 300 && old.index_bytes <= 2 * young.index_bytes, "{young:?}, {old:?}");
    assert!(old.restore_reads <= 3 * (32 + 23 + 3) && old.restore_time < Duration::from_secs(1), "{old:?}");
}

#[test]
fn records_that_are_compacted_before_their_upload_do_not_make_the_whole_log_go_again() {
    // Each minute has 2 records of one key, and the keys repeat after 50 minutes. Compaction runs before each backup.
    let compact = |world: &World, id| {
        world.log(id, |log| {
            log.is_compacted = true;
            log.batches.pop();
        });
        world.write(id, &VALUE);
        world.log(id, |log| drop(log.batches.drain(..log.batches.len().saturating_sub(50))));
    };
    let cost = measure(3, 240, compact);
    assert!(cost.uploaded_percent <= 300 && cost.requests <= 17, "{cost:?}");
}

#[test]
fn a_restore_downloads_while_it_writes() {
    simulate(async |world| {
        let delay = Duration::from_secs(1);
        world.store.faults.set(ObjectFaults { delay, ..ObjectFaults::default() });
        // Each fills a window. That they are missing takes as long to find out.
        let chunk = |number| Chunk { name: Name::of_chunk(1, number), bytes: 64 << 20, ..Chunk::default() };
        let (archive, chunks) = (world.archive(), Vec::from_iter((0..12).map(chunk)));
        let (mut reads, began) = (pin!(archive.chunks(&chunks)), world.rt.now());
        while reads.next().await.is_some() {
            world.rt.sleep(delay).await;
        }
        let taken = world.rt.now().since(began);
        assert!(taken < 14 * delay, "12 writes and the first download took {taken:?}");
    });
}
