//! Tests of a disk that fails, fills up, or loses files.

mod damaged_end;
mod journal_damage;

use super::harness::*;
use crate::*;
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::log::log_config::{Durability, LogConfig, Ratio};
use coreline_io::sim::{CrashKind, DiskFaults, DiskOp, SimNode, run_seeds};
use coreline_io::{Runtime, TaskGroup};
use futures_util::future::join_all;
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

async fn append(store: &Store, numbers: &[u64], size: usize) -> Result<Appended, AppendError> {
    store.append(id(0), batch_of(numbers, size), LOCAL).await
}

/// Appends a batch after `fault` was injected. Returns whether it was acknowledged, and the reasons why the process
/// ended itself.
fn after_fault(seed: u64, size: usize, fault: impl FnOnce(&mut DiskFaults)) -> (bool, Vec<FatalReason>) {
    let (world, node) = world(seed);
    let fatals = Fatals::default();
    let acked = world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        append(&store, &[0], 10).await.expect("acked");
        // The store fills the journal file with zeros ahead of the writer. Wait for that, so that the fault hits the
        // append.
        node.runtime().sleep(Duration::from_secs(1)).await;
        node.disk_faults(fault);
        run_task(&node, async move { append(&store, &[1], size).await.is_ok() }).await
    });
    assert_eq!(node.exited().is_some(), !fatals.borrow().is_empty());
    (acked == Some(true), fatals.take())
}

#[test]
fn a_failed_write_or_sync_ends_the_process_before_an_answer() {
    for seed in 0..20 {
        // Small batches go to the journal, large ones directly to their segment.
        let journal = after_fault(seed, 10, |f| f.fail_next(DiskOp::Write, "journal"));
        assert_eq!(journal, (false, vec![FatalReason::JournalWrite]));
        let write = after_fault(seed, 30_000, |f| f.fail_next(DiskOp::Write, ".log"));
        assert_eq!(write, (false, vec![FatalReason::SegmentWrite]));
        let sync = after_fault(seed, 30_000, |f| f.fail_next(DiskOp::Sync, ".log"));
        assert_eq!(sync, (false, vec![FatalReason::SegmentSync]));
        let names = after_fault(seed, 30_000, |f| f.fail_next(DiskOp::Sync, "topic0-0/partition.metadata"));
        assert_eq!(names, (false, vec![FatalReason::Directory]));
        assert_eq!(after_fault(seed, 10, |_| {}), (true, vec![]));
    }
}

/// Lets the next sync of the journal take 1 s, and returns once it has begun. Later syncs are fast and succeed.
async fn until_slow_journal_sync(node: &SimNode, fails: bool) {
    let before = node.disk_faults(|f| {
        f.slow(DiskOp::Sync, ".journal", Duration::from_secs(1));
        if fails {
            f.fail_next(DiskOp::Sync, ".journal");
        }
        f.hits()
    });
    while node.disk_faults(|f| f.hits()) == before {
        node.runtime().sleep(Duration::from_micros(1)).await;
    }
    node.disk_faults(|f| f.clear());
}

/// An error is reported once, so the sync of the zeros may have got the one that concerns the frame.
#[test]
fn a_record_is_not_acknowledged_beside_a_failed_sync_of_zeros() {
    for (seed, fails) in (0..10).flat_map(|seed| [(seed, false), (seed, true)]) {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        let acked = world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            append(&store, &[0], 10).await.expect("acked");
            // The next frame goes to the first slice of zeros, so it need not wait for the second.
            until_slow_journal_sync(&node, false).await;
            until_slow_journal_sync(&node, fails).await;
            run_task(&node, async move { append(&store, &[1], 10).await.is_ok() }).await
        });
        let expected = if fails { (None, vec![FatalReason::JournalSync]) } else { (Some(true), vec![]) };
        assert_eq!((acked, fatals.take()), expected, "seed {seed}");
    }
}

#[test]
fn a_shutdown_does_not_succeed_beside_a_failed_sync() {
    for (seed, fails) in (0..10).flat_map(|seed| [(seed, false), (seed, true)]) {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        let config = LogConfig { durability: Durability::Written, flush_ms: 2000, ..small_config() };
        let is_clean = world.block_on(async {
            let store = open_cleaning(&node, &fatals, [spec(0, 0, config)]).await;
            append(&store, &[0], 10).await.expect("acked");
            // By then the whole file has zeros, and the next sync is that for `flush.ms`.
            node.runtime().sleep(Duration::from_secs(1)).await;
            until_slow_journal_sync(&node, fails).await;
            run_task(&node, async move { store.shutdown().await.is_ok() }).await
        });
        assert_eq!(is_clean, (!fails).then_some(true), "seed {seed}");
    }
}

/// Some file systems find out only at a sync that the disk is full. Acknowledged records may be lost then, and the next
/// sync would not tell. In one case the sync follows zeros ahead of the writer, in the other the last frame of a file. To
/// see it fail, take both errors for those of writes.
#[test]
fn a_sync_that_finds_no_room_ends_the_process() {
    for follows_zeros in [true, false] {
        let (world, node) = world(16);
        let fatals = Fatals::default();
        let config = LogConfig { durability: Durability::Written, ..small_config() };
        world.block_on(async {
            let store = open_cleaning(&node, &fatals, [spec(0, 0, config)]).await;
            if follows_zeros {
                // The first sync is that of the new file.
                node.disk_faults(|f| f.no_room_at_sync(".journal", 1));
            } else {
                append(&store, &[0], 10).await.expect("acked");
                // By then the whole file has zeros.
                node.runtime().sleep(Duration::from_secs(1)).await;
                node.disk_faults(|f| f.no_room_at_sync(".journal", 0));
            }
            let client = async move {
                for number in 1..100 {
                    append(&store, &[number], 10).await.expect("acked");
                }
            };
            assert_eq!(run_task(&node, client).await, None, "follows zeros: {follows_zeros}");
        });
        assert_eq!(fatals.take(), [FatalReason::JournalSync], "follows zeros: {follows_zeros}");
    }
}

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_resumes() {
    for seed in 0..20 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            let mut next = 0;
            let mut expected = Vec::new();
            let used: u64 = node.files().iter().map(|f| f.1).sum();
            node.set_disk_capacity(Some(used + 200_000));
            let error = loop {
                let size = if next % 3 == 0 { 28_000 } else { 1000 };
                match append(&store, &[next], size).await {
                    Ok(appended) => expected.push((appended.base_offset.0, next)),
                    Err(error) => break error,
                }
                next += 1;
                assert!(next < 1000, "the disk never filled up");
            };
            assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}");
            assert_eq!(read_all(&store, id(0), 0, 20_000).await, expected, "reads go on");
            node.set_disk_capacity(None);
            let appended = append(&store, &[next + 1], 100).await.expect("it resumes by itself");
            expected.push((appended.base_offset.0, next + 1));
            assert_eq!(read_all(&store, id(0), 0, 20_000).await, expected, "the refused record left no trace");
            node.crash_by(if seed % 2 == 0 { CrashKind::Kill } else { CrashKind::PowerLoss });
            node.restart();
            let store = open(&node, &fatals, 1, 0).await;
            assert_eq!(read_all(&store, id(0), 0, 20_000).await, expected, "after a crash");
        });
        assert!(fatals.borrow().is_empty());
    }
}

// Parts of the paths of files that the store writes. In each run the disk has no room for one of them.
/// The test allows refused appends while one of these cannot be written.
const OF_APPENDS: [&str; 3] = ["journal", "/states", ".log"];
/// A flush writes these, so the journal fills up while one of them cannot be written.
const OF_FLUSHES: [&str; 6] = [
    ".index",
    ".timeindex",
    ".snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
    "log-start-offset-checkpoint",
];
const OF_CLEANER: [&str; 3] = [".cleaned", "compaction.swap", "cleaner-offset-checkpoint"];

/// The journal during the time in which the disk is full.
#[derive(Clone, Copy, PartialEq)]
enum Journal {
    /// It has 3 files of 128 KiB.
    Small,
    /// It has 16 files. The clients write at most 3 blocks in a millisecond, so these last 170 ms without any flush.
    Ample,
    /// It is small, and the disk stays full until an append is refused.
    UsedUp,
}

/// Clients of three partitions. Partition 1 is compacted, and partition 2 gets its first batch when the disk is already
/// full.
struct FullDisk {
    store: Store,
    /// Offset and number of the acknowledged records of each partition.
    acked: RefCell<[Vec<(i64, u64)>; 3]>,
    /// At the first refusal: whether the journal lacked a free file, and how many bytes it held.
    refused_at: Cell<Option<(bool, u64)>>,
    stop: Cell<bool>,
}

impl FullDisk {
    async fn begin(node: &SimNode, fatals: &Fatals, epoch: i32, journal: Journal) -> Store {
        let config = |n: u32| LogConfig {
            compacted: n == 1,
            min_cleanable_dirty_ratio: Ratio::new(0.0),
            segment_bytes: 20_000,
            max_message_bytes: 20_000,
            ..small_config()
        };
        let mut options = cleaning_options(fatals);
        if journal == Journal::Ample {
            options.journal_files = 16;
        }
        open_assigned(node, options, (0..3).map(|n| spec(n, epoch, config(n)))).await
    }

    async fn client(self: Rc<Self>, rt: Runtime, n: u32) {
        let mut number = 0_u64;
        while !self.stop.get() {
            let mut builder = BatchBuilder::default().producer(ProducerId(7), ProducerEpoch(number as i16), 0);
            let value = [&number.to_be_bytes()[..], &[1; 3000]].concat();
            builder.push(NOW, Some(&[number as u8 % 3]), Some(&value));
            let batch = BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..]);
            match self.store.append(id(n), batch, LOCAL).await {
                Ok(appended) => self.acked.borrow_mut()[n as usize].push((appended.base_offset.0, number)),
                Err(error) => {
                    assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}");
                    let journal = &self.store.storage.journal;
                    self.refused_at
                        .set(self.refused_at.get().or(Some((journal.needs_free_file(), journal.held_bytes()))));
                }
            }
            number += 1;
            rt.sleep(Duration::from_millis(1)).await;
        }
    }
}

/// Returns offset and number of all records from the log start on.
async fn numbers(store: &Store, n: u32) -> Vec<(i64, u64)> {
    let ends = store.log(id(n)).load_local_offsets().await.expect("loads");
    let (mut next, mut found) = (ends.log_start.0, Vec::new());
    while next < ends.high_watermark.0 {
        let bytes = store.log(id(n)).read_local(request(next, 50_000)).await.expect("readable").records.concat();
        for item in batch::batches(&bytes) {
            let (header, range) = item.expect("whole");
            batch::for_each_as_stored(&header, &bytes[range], 1 << 20, |r| {
                let value = r.value.expect("a value");
                found.push((r.offset.0, u64::from_be_bytes(value[..8].try_into().expect("8 bytes"))));
            })
            .expect("good records");
            next = header.next_offset().0;
        }
    }
    found
}

/// Lets clients write while the disk has no room for one kind of file, and checks what they were told.
fn fill_up(seed: u64, path: &str, journal: Journal) {
    let (world, node) = world(seed);
    let fatals = Fatals::default();
    let acked = world.block_on(async {
        let rt = node.runtime();
        let store = FullDisk::begin(&node, &fatals, 0, journal).await;
        let run =
            Rc::new(FullDisk { store, acked: RefCell::default(), refused_at: Cell::new(None), stop: Cell::new(false) });
        let spawn = |n| rt.spawn(TaskGroup::Requests, "client", run.clone().client(rt.clone(), n));
        let mut clients = vec![spawn(0), spawn(1)];
        rt.sleep(Duration::from_millis(60)).await;
        node.disk_faults(|f| f.no_room(DiskOp::Write, path));
        clients.push(spawn(2));
        let _ = run.store.log(id(0)).delete_local_records(Offset(3)).await;
        until_hit(&node).await;
        // The clients go on while the disk is full.
        rt.sleep(Duration::from_millis(120)).await;
        if journal == Journal::UsedUp {
            let deadline = rt.now().since_start() + Duration::from_secs(30);
            while run.refused_at.get().is_none() {
                assert!(rt.now().since_start() < deadline, "seed {seed}, {path}: no append was refused");
                rt.sleep(Duration::from_millis(20)).await;
            }
            // A file ends when the next group does not fit into it.
            let is_used_up = |(lacks_file, held)| lacks_file && held >= 3 * ((128 - 20) << 10);
            let at = run.refused_at.get();
            assert!(at.is_some_and(is_used_up), "seed {seed}, {path}: refused although the journal had room: {at:?}");
        }
        let readable = numbers(&run.store, 0).await;
        assert!(!readable.is_empty(), "seed {seed}, {path}");
        // A refused append leaves out its number.
        let may_refuse = OF_APPENDS.contains(&path) || journal == Journal::UsedUp;
        assert!(readable.iter().all(|r| r.1 == r.0 as u64 || may_refuse), "seed {seed}, {path}");
        node.disk_faults(|f| f.clear());
        let count = || run.acked.borrow().each_ref().map(Vec::len);
        let before = count();
        for wait in 0.. {
            rt.sleep(Duration::from_millis(20)).await;
            if before.iter().zip(count()).all(|(b, a)| b + 10 < a) {
                break;
            }
            assert!(wait < 100, "seed {seed}, {path}: {before:?}, then {:?}", count());
        }
        run.stop.set(true);
        assert_eq!(run.store.stats().uncleanable_partitions, 0, "seed {seed}, {path}");
        join_all(clients).await;
        assert!(may_refuse || run.refused_at.get().is_none(), "seed {seed}, {path}: an append was refused");
        let acked = run.acked.take();
        let expected = acked[0].iter().skip_while(|r| Some(*r) != readable.first()).take(readable.len());
        assert!(expected.eq(&readable), "seed {seed}, {path}: {readable:?} were not acknowledged like this");
        acked
    });
    assert_eq!((fatals.take(), node.exited().is_some()), (vec![], false), "seed {seed}, {path}");
    node.crash();
    node.restart();
    world.block_on(async {
        let store = FullDisk::begin(&node, &fatals, 1, journal).await;
        for n in 0..3_u32 {
            let found = numbers(&store, n).await;
            let start = store.log(id(n)).load_local_offsets().await.expect("loaded").log_start.0;
            let acked = &acked[n as usize];
            // In the compacted partition only the last record of each key must survive.
            let last =
                |r: &&(i64, u64)| n != 1 || acked.iter().rev().find(|l| l.1 % 256 % 3 == r.1 % 256 % 3) == Some(*r);
            let missing = acked.iter().filter(|r| r.0 >= start).filter(last).find(|r| !found.contains(r));
            assert_eq!(missing, None, "seed {seed}, {path}, partition {n}: {found:?}");
            let refused = found.iter().find(|r| !acked.contains(r));
            assert_eq!(refused, None, "seed {seed}, {path}, partition {n}: this record was not acknowledged");
        }
    });
}

#[test]
fn the_disk_fills_up_in_the_middle_of_each_write_and_nothing_is_lost() {
    run_seeds(1, |seed| {
        OF_APPENDS.iter().chain(&OF_CLEANER).for_each(|path| fill_up(seed, path, Journal::Small));
        OF_FLUSHES.iter().for_each(|path| fill_up(seed, path, Journal::Ample));
    });
}

#[test]
fn the_disk_fills_up_until_the_journal_is_used_up_and_appends_are_refused() {
    run_seeds(1, |seed| OF_FLUSHES.iter().for_each(|path| fill_up(seed, path, Journal::UsedUp)));
}

#[test]
fn a_failed_write_or_sync_of_the_note_before_a_compaction_ends_the_process() {
    for op in [DiskOp::Write, DiskOp::Sync] {
        let (world, node) = world(4);
        let fatals = Fatals::default();
        node.disk_faults(|f| f.fail_every(op, "segments-rewritten"));
        world.block_on(async {
            let rt = node.runtime();
            let store = FullDisk::begin(&node, &fatals, 0, Journal::Small).await;
            let run = FullDisk {
                store: store.clone(),
                acked: RefCell::default(),
                refused_at: Cell::new(None),
                stop: Cell::new(false),
            };
            drop(rt.spawn(TaskGroup::Requests, "client", Rc::new(run).client(rt.clone(), 1)));
            while node.exited().is_none() {
                assert_eq!(store.stats().uncleanable_partitions, 0, "{op:?}");
                world.handle().sleep(Duration::from_millis(1)).await;
            }
        });
        assert_eq!(fatals.take(), [FatalReason::Directory], "{op:?}");
    }
}

#[test]
fn a_failed_write_during_a_truncation_ends_the_process() {
    for path in ["segments-rewritten", ".index", "leader-epoch-checkpoint"] {
        let (world, node) = world(4);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            for n in 0..40 {
                append(&store, &[n], 4000).await.expect("acked");
            }
            flush(&store, id(0)).await;
            node.disk_faults(|f| f.fail_every(DiskOp::Write, path));
            run_task(&node, async move { store.truncation.truncate(id(0), Offset(3)).await }).await;
        });
        assert_eq!(fatals.take(), [FatalReason::Directory], "{path}");
    }
}

#[test]
fn a_failed_sync_of_the_data_directory_ends_the_process() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        node.disk_faults(|f| f.fail_every(DiskOp::Sync, ""));
        run_task(&node, async move { store.storage.files.sync_names().await }).await;
    });
    assert_eq!(fatals.take(), [FatalReason::SegmentSync]);
}

/// Only a sync of the whole file system covers the first files of partitions that are flushed together.
#[test]
fn a_failed_shared_sync_of_metadata_files_ends_the_process() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        let mut partitions = Vec::new();
        for n in 0..2 {
            store.append(id(n), batch_of(&[0], 10), LOCAL).await.expect("acked");
            partitions.push(store.common.partitions.get_active(id(n)).expect("assigned"));
        }
        for partition in &partitions {
            assert!(store.storage.locks.lock(partition).await);
        }
        node.disk_faults(|f| f.fail_next(DiskOp::Sync, "partition.metadata"));
        run_task(&node, async move { store.storage.segments.flush_locked(&partitions).await }).await;
    });
    assert_eq!(fatals.take(), [FatalReason::Directory]);
}

#[test]
fn an_unreadable_segment_is_an_error_of_its_partition_only() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        for n in 0..40 {
            append(&store, &[n], 4000).await.expect("acked");
            store.append(id(1), batch_of(&[100 + n], 4000), LOCAL).await.expect("acked");
        }
        // Then the first records are no longer in memory, and a read needs the disk.
        until(&node, || store.storage.journal.all_live().count() == 0).await;
        node.disk_faults(|f| f.fail_every(DiskOp::Read, "topic0-0"));
        let error = store.log(id(0)).read_local(request(0, 1000)).await.expect_err("EIO");
        assert_eq!(error.code, ErrorCode::KafkaStorageError);
        assert_eq!(read_all(&store, id(1), 0, 10_000).await.len(), 40);
        node.disk_faults(|f| f.clear());
        assert_eq!(read_all(&store, id(0), 0, 10_000).await.len(), 40);
        assert!(store.stats().cold_bytes > 0);
    });
    assert!(fatals.borrow().is_empty());
}

/// The first flush after a start reads the last block of the segment, which it writes again with the next batches.
#[test]
fn an_unreadable_block_ends_the_process_only_once() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        append(&store, &[0], 10).await.expect("acked");
        flush(&store, id(0)).await;
        append(&store, &[1], 10).await.expect("acked");
    });
    restart(&node);
    node.disk_faults(|f| f.fail_every(DiskOp::Read, "topic0-0"));
    for _ in 0..3 {
        world.block_on(async {
            let store = open(&node, &fatals, 2, 0).await;
            let partition = store.common.partitions.get_active(id(0)).expect("assigned");
            // Its flush ends the process, or the load before that refuses it.
            until(&node, || node.exited().is_some() || partition.load_error.is_some()).await;
        });
        restart(&node);
    }
    assert_eq!(fatals.take(), [FatalReason::SegmentWrite]);
    node.disk_faults(|f| f.clear());
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(read_all(&store, id(0), 0, 1000).await, [(0, 0), (1, 1)]);
    });
}

#[test]
fn missing_and_damaged_indexes_are_rebuilt() {
    let (world, node) = world(5);
    let fatals = Fatals::default();
    let names = |suffix: &str| -> Vec<_> {
        let files = node.files().into_iter().map(|f| f.0);
        files.filter(|p| p.to_string_lossy().ends_with(suffix)).collect()
    };
    let write = async {
        let store = open(&node, &fatals, 1, 0).await;
        for n in 0..100 {
            append(&store, &[n], 4000).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    };
    world.block_on(write);
    let before: Vec<_> = names("index").iter().map(|p| (p.clone(), node.file_contents(p))).collect();
    assert!(before.len() > 4, "several segments have indexes: {before:?}");
    assert!(before.iter().any(|(_, bytes)| bytes.as_ref().is_some_and(|b| b.len() > 8)));
    for (path, _) in &before {
        assert!(node.remove_path(path));
    }
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        assert_eq!(read_all(&store, id(0), 0, 9000).await.len(), 100);
        append(&store, &[100], 10).await.expect("acked");
        store.shutdown().await.expect("closes");
    });
    for (path, bytes) in &before {
        if path.to_string_lossy().ends_with(".index") {
            // The index of the active segment has grown.
            let (now, before) = (node.file_contents(path).expect("made"), bytes.as_ref().expect("read"));
            assert!(now.starts_with(before), "{} is as it was", path.display());
        }
    }
    // Replace the index of the active segment by foreign bytes. The load must notice that and ignore them.
    let active = names(".index").into_iter().max().expect("an index");
    node.put_file(&active, &[7; 64]);
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        assert_eq!(read_all(&store, id(0), 0, 9000).await.len(), 101);
        assert_eq!(append(&store, &[101], 10).await.expect("acked").base_offset, Offset(101));
    });
}

#[test]
fn a_late_deletion_leaves_the_directory_of_a_newer_topic_of_the_same_name_alone() {
    for seed in 0..10 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        let again = PartitionSpec { id: id(50), ..spec(0, 0, small_config()) };
        world.block_on(async {
            let rt = node.runtime();
            let store = LogStore::open(node.runtime(), small_options(0, &fatals)).await.expect("opens");
            store.assign(spec(0, 0, small_config()));
            append(&store, &[0], 30_000).await.expect("acked");
            node.disk_faults(|f| f.slow(DiskOp::Write, "journal", Duration::from_secs(5)));
            let deleting = store.clone();
            let deletion =
                rt.spawn(TaskGroup::Requests, "delete", async move { deleting.delete(id(0)).await.expect("deleted") });
            until_hit(&node).await;
            store.assign(again.clone());
            // A batch of this size goes directly to its segment, while the deletion is still under way.
            store.append(id(50), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
            deletion.await;
        });
        node.crash();
        node.restart();
        world.block_on(async {
            let store = LogStore::open(node.runtime(), small_options(0, &fatals)).await.expect("opens");
            store.assign(again);
            store.assignments_complete();
            assert_eq!(read_all(&store, id(50), 0, 1000).await, [(0, 1)]);
        });
        assert!(fatals.borrow().is_empty());
    }
}

#[test]
fn a_deletion_that_comes_after_the_newer_topic_has_its_files_finds_nothing_to_do() {
    let (world, node) = world(10);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        append(&store, &[0], 30_000).await.expect("acked");
        let old = store.common.partitions.get_active(id(0)).expect("assigned");
        store.delete(id(0)).await.expect("deleted");
        store.assign(PartitionSpec { id: id(50), ..spec(0, 0, small_config()) });
        store.append(id(50), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
        let invalidated = store.storage.states.invalidate_removed(old.id).await.expect("no error");
        store.storage.directories.remove_dir_of(&old, &invalidated).await.expect("no error");
        assert!(paths(&node).iter().any(|p| p.ends_with("topic0-0/00000000000000000000.log")), "{:?}", paths(&node));
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn deletions_at_the_same_time_share_their_syncs_and_are_durable() {
    let (world, node) = world(11);
    let fatals = Fatals::default();
    let count = 40;
    let of_topics = |node: &SimNode| paths(node).iter().filter(|p| p.contains("-0/")).count();
    world.block_on(async {
        let store = open(&node, &fatals, count, 0).await;
        for n in 0..count {
            // Files of this size are removed in one step. Larger ones are shortened step by step, which needs syncs of
            // its own.
            store.append(id(n), batch_of(&[0], 14_000), LOCAL).await.expect("acked");
        }
        // A flush that is under way would sync, too.
        until(&node, || store.storage.journal.all_live().count() == 0).await;
        assert!(of_topics(&node) >= count as usize, "{:?}", paths(&node));
        node.disk_faults(|f| f.slow(DiskOp::Sync, "", Duration::from_millis(5)));
        let before = node.disk_faults(|f| f.hits());
        join_all((0..count).map(|n| store.delete(id(n))))
            .await
            .into_iter()
            .for_each(|deleted| deleted.expect("deleted"));
        let syncs = node.disk_faults(|f| f.hits()) - before;
        assert!(syncs < u64::from(count) / 2, "{syncs} syncs for {count} deletions");
    });
    node.crash_by(CrashKind::PowerLoss);
    node.restart();
    let left = paths(&node).iter().filter(|p| p.contains("-0/")).count();
    assert_eq!(left, 0, "{:?}", paths(&node));
    assert!(fatals.borrow().is_empty());
}

#[test]
fn a_deletion_that_finds_no_room_in_the_journal_is_finished_once_there_is() {
    let (world, node) = world(9);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        append(&store, &[0], 30_000).await.expect("acked");
        node.disk_faults(|f| f.no_room(DiskOp::Write, "journal"));
        store.delete(id(0)).await.expect_err("refused");
        let is_there = || paths(&node).iter().any(|p| p.contains("topic0-0"));
        // It is tried again, in vain.
        let refused = node.disk_faults(|f| f.hits());
        until(&node, || node.disk_faults(|f| f.hits()) >= 3 * refused).await;
        assert!(is_there(), "it may be needed: nothing says that it is deleted");
        node.disk_faults(|f| f.clear());
        until(&node, || !is_there()).await;
        store.append(id(1), batch_of(&[1], 10), LOCAL).await.expect("acked");
    });
    assert!(fatals.borrow().is_empty());
}

/// ```text
/// before   0 in the segment, 1 to 3 in the journal   the journal has no room for the deletion
/// after    7 in the segment, past the journal         after a crash, 1 to 3 must not follow
/// ```
#[test]
fn a_replica_that_comes_back_waits_until_the_one_before_is_deleted() {
    let (world, node) = world(13);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        append(&store, &[0], 30_000).await.expect("acked");
        for number in 1..4 {
            append(&store, &[number], 10).await.expect("acked");
        }
        node.disk_faults(|f| f.no_room(DiskOp::Write, "journal"));
        store.delete(id(0)).await.expect_err("refused");
        store.assign(spec(0, 1, small_config()));
        store.log(id(0)).load_local_offsets().await.expect_err("the old records are still there");
        store.delete(id(0)).await.expect_err("refused again");
        store.assign(spec(0, 2, small_config()));
        node.disk_faults(|f| f.clear());
        while store.log(id(0)).load_local_offsets().await.is_err() {
            node.runtime().sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(append(&store, &[7], 30_000).await.expect("acked").base_offset, Offset(0));
        // In this time a second deletion would come, and remove the new records.
        node.runtime().sleep(Duration::from_secs(5)).await;
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 3).await;
        assert_eq!(read_all(&store, id(0), 0, 1000).await, [(0, 7)]);
    });
    assert!(fatals.borrow().is_empty());
}

/// The other core has a journal of its own, but the same directory, which the first core still has to remove.
#[test]
fn a_replica_that_comes_back_to_another_core_waits_until_the_one_before_is_deleted() {
    let (world, node) = world(14);
    let fatals = Fatals::default();
    let options = dying_options(0, &fatals);
    let open = async |shard| {
        let options = StoreOptions { shard, ..options.clone() };
        LogStore::open(node.runtime(), options).await.expect("the store opens")
    };
    world.block_on(async {
        let (first, second) = (open(0).await, open(1).await);
        first.assign(spec(0, 0, small_config()));
        first.assignments_complete();
        second.assignments_complete();
        append(&first, &[0], 30_000).await.expect("acked");
        node.disk_faults(|f| f.no_room(DiskOp::Write, "journal/shard-0000"));
        first.delete(id(0)).await.expect_err("refused");
        second.assign(spec(0, 1, small_config()));
        second.log(id(0)).load_local_offsets().await.expect_err("the old directory is still there");
        // It leaves the node and comes back once more.
        second.delete(id(0)).await.expect("its own journal has room");
        let is_there = || paths(&node).iter().any(|path| path.contains("topic0-0/"));
        assert!(is_there(), "the first journal still needs it");
        second.assign(spec(0, 2, small_config()));
        node.disk_faults(|f| f.clear());
        while second.log(id(0)).load_local_offsets().await.is_err() {
            node.runtime().sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(append(&second, &[7], 30_000).await.expect("acked").base_offset, Offset(0));
        // In this time the first core would remove the directory once more.
        node.runtime().sleep(Duration::from_secs(5)).await;
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(1).await;
        store.assign(spec(0, 3, small_config()));
        store.assignments_complete();
        assert_eq!(read_all(&store, id(0), 0, 1000).await, [(0, 7)]);
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn a_directory_of_a_deleted_topic_of_the_same_name_is_set_aside() {
    let (world, node) = world(6);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        append(&store, &[0], 30_000).await.expect("acked");
        store.shutdown().await.expect("closes");
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = LogStore::open(node.runtime(), small_options(0, &fatals)).await.expect("opens");
        let mut again = spec(0, 0, small_config());
        again.id = id(50);
        store.assign(again);
        store.assignments_complete();
        assert_eq!(store.append(id(50), batch_of(&[1], 30_000), LOCAL).await.expect("acked").base_offset, Offset(0));
        assert_eq!(read_all(&store, id(50), 0, 1000).await, [(0, 1)]);
    });
    let kept = |path: &String| path.contains("topic0-0.") && path.ends_with("-stray/00000000000000000000.log");
    assert!(paths(&node).iter().any(kept), "{:?}", paths(&node));
}

#[test]
fn a_refused_deletion_leaves_no_file_open_for_a_topic_of_the_same_name() {
    let (world, node) = world_with(7, CrashKind::PowerLoss);
    let fatals = Fatals::default();
    let same_name = |n: u32| PartitionSpec { id: id(n), ..spec(0, 0, small_config()) };
    world.block_on(async {
        let first = open(&node, &fatals, 1, 0).await;
        append(&first, &[0], 30_000).await.expect("acked, in its segment");
        // The disk is full: the journal takes no more entries, not even the deletion of the partition.
        let used: u64 = node.files().iter().map(|f| f.1).sum();
        node.set_disk_capacity(Some(used));
        let mut n = 1;
        while append(&first, &[n], 1000).await.is_ok() {
            n += 1;
            assert!(n < 10_000, "the disk never filled up");
        }
        node.disk_faults(|f| f.no_room(DiskOp::Write, "journal"));
        first.delete(id(0)).await.expect_err("refused");
        node.disk_faults(|f| f.clear());
        node.set_disk_capacity(None);
        // A topic of the same name is created and deleted on another shard, then created again on this one.
        let second = LogStore::open(node.runtime(), small_options(1, &fatals)).await.expect("opens");
        second.assign(same_name(50));
        second.assignments_complete();
        second.append(id(50), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
        second.delete(id(50)).await.expect("deleted");
        first.assign(same_name(51));
        first.append(id(51), batch_of(&[2], 30_000), LOCAL).await.expect("acked");
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = LogStore::open(node.runtime(), small_options(0, &fatals)).await.expect("opens");
        store.assign(same_name(51));
        store.assignments_complete();
        assert_eq!(read_all(&store, id(51), 0, 1000).await, [(0, 2)], "what was acknowledged");
    });
}

/// The load fails, and the journal's part goes to a file. Once the log start is right again, the same process loads it.
#[test]
fn a_failed_load_keeps_what_the_journal_has() {
    let (world, node) = world(9);
    let path = PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join("log-start-offset-checkpoint");
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        for number in 0..10 {
            append(&store, &[number], 10).await.expect("acked");
        }
        store.log(id(0)).delete_local_records(Offset(5)).await.expect("deleted");
        flush(&store, id(0)).await;
        for number in 10..13 {
            append(&store, &[number], 10).await.expect("acked");
        }
    });
    node.crash_by(CrashKind::PowerLoss);
    remove_states(&node);
    node.restart();
    let right = node.file_contents(&path).expect("the log start is in its file");
    node.put_file(&path, b"0\n1\ntopic0 0 50\n");
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 1).await;
        let error = store.log(id(0)).load_local_offsets().await.expect_err("the log ends before its start");
        assert!(error.message.contains("log-start-offset-checkpoint is 50"), "{error}");
        assert_eq!(store.survey(0, |_| true, &async || {}).await.failed, 1);
        node.put_file(&path, &right);
        let ends = store.log(id(0)).load_local_offsets().await.expect("the file is right again");
        assert_eq!((ends.log_start, ends.log_end), (Offset(5), Offset(13)));
        assert_eq!(read_all(&store, id(0), 5, 10_000).await, (5..13).map(|n| (n, n as u64)).collect::<Vec<_>>());
        assert_eq!(store.survey(0, |_| true, &async || {}).await.failed, 0);
    });
}
