//! Tests of records that are deleted by size, by age and on request, in memory and on disk.

use super::compaction::ten_batches_a_segment;
use super::harness::*;
use crate::{LogStore, StoreOptions};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_io::sim::{DiskOp, SimNode, SimWorld};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Opens a store and appends `records` batches of one record, 40 KiB each. A segment holds two of them.
async fn filled(node: &SimNode, fatals: &Fatals, records: u64, config: LogConfig) -> Store {
    let store = open(node, fatals, 1, 0).await;
    store.reconfigure(id(0), Arc::new(config));
    for n in 0..records {
        store.append(id(0), batch_of(&[n], 40 << 10), LOCAL).await.expect("acked");
    }
    store
}

fn files(node: &SimNode, suffix: &str) -> Vec<i64> {
    let names = node.files().into_iter().filter_map(|(p, _)| p.file_name().map(|n| n.to_string_lossy().into_owned()));
    names.filter_map(|n| n.strip_suffix(suffix)?.parse().ok()).collect()
}

fn start(store: &Store) -> i64 {
    store.log(id(0)).local_end_offsets().expect("loaded").log_start.0
}

fn in_world(seed: u64, test: impl AsyncFnOnce(&SimWorld, &SimNode)) {
    let (world, node) = world(seed);
    world.block_on(test(&world, &node));
}

#[test]
fn by_size_the_oldest_go_and_their_files_later() {
    in_world(70, async |_, node| {
        let fatals = Fatals::default();
        let config = LogConfig { retention_bytes: 200 << 10, file_delete_delay_ms: 1000, ..small_config() };
        let store = filled(node, &fatals, 11, config).await;
        store.retention.retain_all().await;
        // There are 11 batches of 40 KiB, two in each segment. Without the first three segments, 5 × 40 KiB are left.
        assert_eq!(start(&store), 6);
        assert_eq!((files(node, ".log"), files(node, ".log.deleted")), (vec![6, 8, 10], vec![0, 2, 4]));
        assert_eq!(files(node, ".index.deleted"), [0, 2, 4]);
        let error = store.log(id(0)).read_local(request(5, 100)).await.expect_err("it is gone");
        assert_eq!(error.code, ErrorCode::OffsetOutOfRange);
        assert_eq!(read_all(&store, id(0), 6, 100_000).await.len(), 5);
        until(node, || [".log.deleted", ".timeindex.deleted"].iter().all(|suffix| files(node, suffix).is_empty()))
            .await;
        store.retention.retain_all().await;
        assert_eq!(start(&store), 6, "nothing more is due");
    });
}

#[test]
fn the_size_limit_applies_to_a_log_that_is_not_loaded() {
    let (world, node) = world(89);
    let fatals = Fatals::default();
    world.block_on(async { filled(&node, &fatals, 11, small_config()).await.shutdown().await.expect("closes") });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        for (retention_bytes, expected) in [(400 << 10, None), (200 << 10, Some(Offset(6)))] {
            store.reconfigure(id(0), Arc::new(LogConfig { retention_bytes, retention_ms: -1, ..small_config() }));
            store.retention.retain_all().await;
            assert_eq!(store.log(id(0)).local_end_offsets().map(|ends| ends.log_start), expected);
        }
    });
}

#[test]
fn by_age_all_goes_and_offsets_go_on() {
    in_world(71, async |_, node| {
        let fatals = Fatals::default();
        let age = node.runtime().wall_ms() - NOW;
        let config = LogConfig { retention_ms: age + 1_000_000_000, ..small_config() };
        let store = filled(node, &fatals, 5, config).await;
        store.retention.retain_all().await;
        assert_eq!(start(&store), 0, "nothing is old enough");
        // The records with timestamps NOW to NOW + 3 are older than that. The one at NOW + 4 is not, so its segment
        // stays.
        let elapsed = node.runtime().wall_ms() - NOW;
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: elapsed - 4, ..small_config() }));
        store.retention.retain_all().await;
        assert_eq!(start(&store), 4);
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
        node.set_clock_offset_ms(1_000_000);
        store.retention.retain_all().await;
        assert_eq!(start(&store), 5, "the active segment goes, too");
        assert!(files(node, ".log").is_empty());
        let appended = store.append(id(0), batch_of(&[50], 10), LOCAL).await.expect("acked");
        assert_eq!(appended.base_offset, Offset(5));
        assert_eq!(read_all(&store, id(0), 5, 1000).await, [(5, 50)]);
    });
}

/// A start finds most logs by their states. To look at the directories of half a million would take a minute.
#[test]
fn the_age_of_a_log_that_is_not_loaded_is_known() {
    let (world, node) = world(72);
    let left = PathBuf::from(SimNode::DATA_DIR).join("topic0-0/00000000000000000000.log.deleted");
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        store.append(id(0), batch_of(&[7], 100), LOCAL).await.expect("acked");
        flush(&store, id(0)).await;
    });
    node.crash();
    node.restart();
    node.put_file(&left, b"left by a deletion");
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 1).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        assert!(!partition.is_ready());
        let retention_ms = node.runtime().wall_ms() - NOW + 1_000_000_000;
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms, ..small_config() }));
        store.retention.retain_all().await;
        assert_eq!(partition.retention_due_ms.get(), NOW + 7 + retention_ms + 1);
        node.runtime().sleep(Duration::from_secs(1)).await;
        assert!(node.file_contents(&left).is_some(), "the directory was not looked at");
    });
}

/// The node was stopped when the log start had moved, but the segments before it were still there: during a compaction, for
/// example. Nobody uses the partition after the restart, and what is left does not expire soon.
#[test]
fn segments_before_the_log_start_go_after_a_restart() {
    let (world, node) = world(88);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = filled(&node, &fatals, 5, small_config()).await;
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    let log_start = PathBuf::from(SimNode::DATA_DIR).join("topic0-0/log-start-offset-checkpoint");
    node.put_file(log_start, b"0\n1\ntopic0 0 3\n");
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        store.retention.retain_all().await;
        assert_eq!((start(&store), files(&node, ".log")), (3, vec![2, 4]));
    });
}

#[test]
fn producers_are_known_when_all_they_sent_is_gone() {
    let (world, node) = world(73);
    let fatals = Fatals::default();
    let batch = |sequence| with_producer(&[9], 10, Some((7, 0, sequence)));
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.append(id(0), batch(0), LOCAL).await.expect("acked");
        store.append(id(0), batch(1), LOCAL).await.expect("acked");
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
        node.set_clock_offset_ms(1_000_000);
        store.retention.retain_all().await;
        assert_eq!((start(&store), files(&node, ".snapshot")), (2, vec![2]));
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        let again = store.append(id(0), batch(1), LOCAL).await.expect("a duplicate");
        assert_eq!(again.base_offset, Offset(1));
        assert_eq!(store.append(id(0), batch(2), LOCAL).await.expect("acked").base_offset, Offset(2));
    });
}

#[test]
fn producers_do_not_go_back_to_what_the_journal_has() {
    let (world, node) = world(75);
    let fatals = Fatals::default();
    // The second batch is large, so it goes directly to its segment.
    let batch = |sequence| with_producer(&[9], [10, 30_000, 10][sequence as usize], Some((7, 0, sequence)));
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.append(id(0), batch(0), LOCAL).await.expect("acked");
        store.append(id(0), batch(1), LOCAL).await.expect("acked");
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
        node.set_clock_offset_ms(1_000_000);
        store.retention.retain_all().await;
        assert_eq!((start(&store), files(&node, ".snapshot")), (2, vec![2]));
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        assert_eq!(store.append(id(0), batch(2), LOCAL).await.expect("acked").base_offset, Offset(2));
        assert_eq!(start(&store), 2);
    });
}

#[test]
fn a_deleted_segment_that_a_power_loss_brings_back_is_before_the_start() {
    let (world, node) = world(74);
    let fatals = Fatals::default();
    let batch = |sequence| with_producer(&[9], 10, Some((7, 0, sequence)));
    let at = |base: i64| format!("{}/topic0-0/{base:020}.log", SimNode::DATA_DIR);
    let old = world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for sequence in 0..3 {
            store.append(id(0), batch(sequence), LOCAL).await.expect("acked");
        }
        let partition = store.common.partitions.get(id(0)).expect("a partition");
        store.loader.flush_partition(&partition).await.expect("written");
        let old = node.file_contents(at(0)).expect("the first segment");
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
        node.set_clock_offset_ms(1_000_000);
        store.retention.retain_all().await;
        assert_eq!((start(&store), files(&node, ".snapshot")), (3, vec![3]));
        old
    });
    node.crash();
    node.restart();
    // Simulate what the power loss took: the rename of the deleted segment, all but its first batch, and the name of
    // the next segment.
    node.put_file(at(0), &old[..batch(0).len()]);
    node.remove_path(at(3));
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        assert_eq!(store.append(id(0), batch(2), LOCAL).await.expect("a duplicate").base_offset, Offset(2));
        assert_eq!(store.append(id(0), batch(3), LOCAL).await.expect("acked").base_offset, Offset(3));
        assert_eq!(start(&store), 3);
    });
}

#[test]
fn what_is_not_loaded_is_looked_at_and_an_empty_log_keeps_its_place() {
    let (world, node) = world(72);
    let fatals = Fatals::default();
    let config = || LogConfig { retention_ms: 1 << 50, ..small_config() };
    world.block_on(async {
        let store = filled(&node, &fatals, 5, config()).await;
        store.shutdown().await.expect("closes");
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        store.reconfigure(id(0), Arc::new(config()));
        store.retention.retain_all().await;
        assert_eq!(store.log(id(0)).local_end_offsets(), None, "it was not loaded to see that nothing is due");
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
        node.set_clock_offset_ms(1_000_000);
        store.retention.retain_all().await;
        assert_eq!(start(&store), 5);
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 2).await;
        let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!((ends.log_start, ends.log_end), (Offset(5), Offset(5)));
        // The load removes what the crash has left.
        until(&node, || !node.files().iter().any(|(path, _)| path.extension().is_some_and(|end| end == "deleted")))
            .await;
    });
}

/// The settings change while a pass reads the directory of a log that is not loaded.
#[test]
fn new_settings_count_for_a_log_that_is_being_looked_at() {
    let (world, node) = world(84);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = filled(&node, &fatals, 5, small_config()).await;
        store.shutdown().await.expect("closes");
    });
    node.crash();
    node.restart();
    node.set_clock_offset_ms(1_000_000);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        node.disk_faults(|f| f.slow(DiskOp::Meta, "topic0-0", Duration::from_secs(2)));
        let change = async {
            until_hit(&node).await;
            store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
        };
        futures_util::join!(store.retention.retain_all(), change);
        node.disk_faults(|f| f.clear());
        store.retention.retain_all().await;
        assert_eq!(store.log(id(0)).local_end_offsets().map(|ends| ends.log_start), Some(Offset(5)));
    });
}

/// All records have expired, and the disk has no room to close the last segment. The ones before it must go: nothing else
/// may make room.
#[test]
fn a_full_disk_does_not_keep_what_has_expired() {
    in_world(85, async |_, node| {
        let fatals = Fatals::default();
        let store = open(node, &fatals, 1, 0).await;
        let config = LogConfig { segment_bytes: 10_000, ..small_config() };
        store.reconfigure(id(0), Arc::new(config.clone()));
        let append = async |number| store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
        for number in 0..8 {
            append(number).await;
        }
        flush(&store, id(0)).await;
        let before = files(node, ".log");
        node.disk_faults(|f| f.no_room(DiskOp::Write, ".log"));
        // It is in the journal only, whatever the flushers do.
        append(8).await;
        node.set_clock_offset_ms(1_000_000);
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..config }));
        store.retention.retain_all().await;
        assert_eq!(start(&store), 9);
        assert!(files(node, ".log").len() < before.len(), "{before:?}");
        assert!(fatals.borrow().is_empty());
    });
}

/// Returns a store with nine records, which have all expired.
async fn with_expired_records(node: &SimNode) -> Store {
    let store = open(node, &Fatals::default(), 1, 0).await;
    let config = LogConfig { segment_bytes: 10_000, retention_ms: 0, ..small_config() };
    store.reconfigure(id(0), Arc::new(config));
    for number in 0..8 {
        store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
    }
    flush(&store, id(0)).await;
    // It is flushed before the segment is closed, which takes a while.
    store.append(id(0), batch_of(&[8], 100), LOCAL).await.expect("acked");
    node.disk_faults(|f| f.slow(DiskOp::Write, ".log", Duration::from_secs(1)));
    node.set_clock_offset_ms(1_000_000);
    store
}

/// All records have expired, and a client appends the next one while the last segment is being closed. The ones before it
/// must go: in a busy topic, this may happen at every check.
#[test]
fn new_records_do_not_keep_what_has_expired() {
    in_world(88, async |_, node| {
        let store = with_expired_records(node).await;
        let next = async {
            until_hit(node).await;
            store.append(id(0), batch_of(&[9], 100), LOCAL).await.expect("acked");
        };
        futures_util::join!(store.retention.retain_all(), next);
        assert_eq!((start(&store), files(node, ".log")), (9, vec![6]));
        assert_eq!(read_all(&store, id(0), 9, 1000).await, [(9, 9)]);
    });
}

/// All records have expired, and somebody sets a longer `retention.ms` while the last segment is being closed.
#[test]
fn records_stay_that_new_settings_keep() {
    in_world(89, async |_, node| {
        let store = with_expired_records(node).await;
        let change = async {
            until_hit(node).await;
            let longer = LogConfig { segment_bytes: 10_000, retention_ms: -1, ..small_config() };
            store.reconfigure(id(0), Arc::new(longer));
        };
        futures_util::join!(store.retention.retain_all(), change);
        assert_eq!((start(&store), read_all(&store, id(0), 0, 100_000).await.len()), (0, 9));
    });
}

/// A full disk may have no room for the longer name of a deleted file. To see it fail, let `rename_deleted` leave the file:
/// the next load takes it for the rest of the log.
#[test]
fn a_deleted_segment_that_cannot_be_renamed_goes_at_once() {
    let (world, node) = world(87);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = filled(&node, &fatals, 5, LogConfig { retention_ms: 0, ..small_config() }).await;
        node.set_clock_offset_ms(1_000_000);
        node.disk_faults(|f| f.fail_next(DiskOp::Meta, "00000000000000000000.log"));
        store.retention.retain_all().await;
        assert_eq!((start(&store), node.disk_faults(|f| f.hits())), (5, 1));
        assert!(files(&node, ".log").is_empty(), "{:?}", node.files());
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!((ends.log_start, ends.log_end), (Offset(5), Offset(5)));
    });
    assert!(fatals.borrow().is_empty());
}

/// A log has to be loaded before anything is deleted, which needs some room. If nobody else uses the log, retention alone
/// can make it. A client may have found a log unreadable before, for a moment.
#[test]
fn retention_loads_a_log_again_that_could_not_be_loaded() {
    for is_full in [true, false] {
        let (world, node) = world(86);
        let fatals = Fatals::default();
        world.block_on(filled(&node, &fatals, 5, small_config()));
        node.crash();
        node.restart();
        node.set_clock_offset_ms(1_000_000);
        remove_states(&node);
        world.block_on(async {
            let store = open(&node, &fatals, 1, 1).await;
            store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
            node.disk_faults(|f| match is_full {
                true => f.no_room(DiskOp::Write, ".log"),
                false => f.fail_every(DiskOp::Read, "topic0-0"),
            });
            store.retention.retain_all().await;
            store.log(id(0)).load_local_offsets().await.expect_err("it cannot be loaded");
            node.runtime().sleep(coreline_jobs::PATIENCE).await;
            let stuck =
                || Vec::from_iter(store.common.options.jobs.stuck().into_iter().map(|job| (job.kind, job.subject)));
            assert_eq!(stuck(), [(coreline_jobs::Kind::Retention, "topic0-0".to_owned())], "full: {is_full}");
            node.disk_faults(|f| f.clear());
            store.retention.retain_all().await;
            assert_eq!((start(&store), stuck()), (5, vec![]));
        });
    }
}

#[test]
fn records_are_deleted_on_request() {
    in_world(73, async |_, node| {
        let fatals = Fatals::default();
        let store = filled(node, &fatals, 9, small_config()).await;
        let delete =
            async |to| store.log(id(0)).delete_local_records(Offset(to)).await.map(|o| o.0).map_err(|e| e.code);
        assert_eq!(delete(5).await, Ok(5));
        assert_eq!(delete(2).await, Ok(5), "an earlier offset is no error, and changes nothing");
        assert_eq!(files(node, ".log"), [4, 6, 8]);
        assert_eq!(delete(10).await, Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(delete(-2).await, Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(delete(-1).await, Ok(9));
        assert_eq!(files(node, ".log"), [8], "the active segment stays");
        assert_eq!(read_all(&store, id(0), 9, 1000).await, []);
        let compacted = LogConfig { compacted: true, deletes: false, ..small_config() };
        store.reconfigure(id(0), Arc::new(compacted));
        assert_eq!(delete(-1).await, Err(ErrorCode::PolicyViolation));
    });
}

#[test]
fn a_large_file_that_is_deleted_goes_in_steps() {
    assert_eq!([false, true].map(largest_step_of_a_deletion), [16 << 10, 4 << 10]);
}

fn largest_step_of_a_deletion(has_light_client: bool) -> u64 {
    let (world, node) = world(73);
    let fatals = Fatals::default();
    world.block_on(async {
        let rt = node.runtime();
        let options = StoreOptions { window_bytes_max: 8 << 10, ..small_options(0, &fatals) };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        store.assign(spec(0, 1, LogConfig { segment_bytes: 1 << 20, ..small_config() }));
        store.assignments_complete();
        for n in 0..20 {
            store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
        }
        flush(&store, id(0)).await;
        if has_light_client {
            store.log(id(0)).favour(rt.now());
        }
        let sizes = || -> Vec<u64> {
            let files = node.files().into_iter();
            files.filter(|f| f.0.to_string_lossy().ends_with(".log")).map(|f| f.1).collect()
        };
        let whole = sizes()[0];
        assert!(whole > 80_000, "{whole}");
        store.delete(id(0)).await.expect("deleted");
        let mut seen = vec![whole];
        while let Some(size) = sizes().pop() {
            if seen.last() != Some(&size) {
                seen.push(size);
            }
            rt.sleep(Duration::from_millis(1)).await;
        }
        seen.push(0);
        seen.windows(2).map(|pair| pair[0] - pair[1]).max().expect("two sizes")
    })
}

/// Retention closes a segment and completes its files. Meanwhile a full disk refuses the next batch. The new, empty
/// segment must stay in the log, so that later batches do not go to the closed one.
#[test]
fn a_batch_that_is_refused_does_not_open_what_is_closed() {
    in_world(79, async |_, node| {
        let fatals = Fatals::default();
        let store = open(node, &fatals, 1, 0).await;
        store.append(id(0), batch_of(&[1], 1000), LOCAL).await.expect("acked");
        let partition = store.common.partitions.get_active(id(0)).expect("it is here");
        node.disk_faults(|f| f.slow(DiskOp::Sync, ".index", Duration::from_millis(500)));
        let refused = async {
            until(node, || partition.with(|log| log.segments.len()) != Some(1)).await;
            node.disk_faults(|f| f.no_room(DiskOp::Write, "journal"));
            store.append(id(0), batch_of(&[2], 1000), LOCAL).await.expect_err("there is no room");
            assert_eq!(partition.with(|log| !log.segments[0].is_sealed()), Some(true), "it is being completed");
            node.disk_faults(|f| f.clear());
        };
        let (rolled, ()) = futures_util::join!(store.storage.segments.roll_at(&partition, 1), refused);
        assert!(rolled.expect("is closed"));
        store.append(id(0), batch_of(&[3], 1000), LOCAL).await.expect("acked");
        store.loader.flush_partition(&partition).await.expect("is flushed");
        assert_eq!(files(node, ".log"), [0, 1]);
        assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 1), (1, 3)]);
        store.shutdown().await.expect("closes");
    });
}

/// Retention reads the age of the first segment, all of which has expired. Meanwhile compaction joins it with two others,
/// whose records have not.
#[test]
fn a_segment_is_not_as_old_as_the_one_in_whose_place_it_is() {
    let (world, node) = world(80);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for (key, later_ms) in [(1, 0), (2, 3_000_000), (3, 3_000_000)] {
            // A segment holds one of these batches.
            let record = one_record(NOW + later_ms, Some(&[key]), &vec![key; 60_000]);
            store.append(id(0), record, LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    node.crash();
    node.restart();
    node.set_clock_offset_ms(2_000_000);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 1).await;
        let config = LogConfig {
            compacted: true,
            // The cleaner compacts only on demand.
            min_cleanable_dirty_ratio: Ratio::new(1.0),
            retention_ms: 1_000_000,
            segment_bytes: 1 << 20,
            ..small_config()
        };
        store.reconfigure(id(0), Arc::new(config));
        store.log(id(0)).load_local_offsets().await.expect("loads");
        // The time index is compared with the batches, for which the other index is read.
        node.disk_faults(|f| f.slow(DiskOp::Read, ".index", Duration::from_secs(5)));
        let began = node.runtime().now();
        let compaction = async {
            store.log(id(0)).compact_now().await.expect("begins");
            while store.log(id(0)).compaction_state().await.expect("a state").pending {
                node.runtime().sleep(Duration::from_millis(1)).await;
            }
            assert_eq!(files(&node, ".log"), [0], "all segments are one");
            assert!(node.runtime().now().since(began) < Duration::from_secs(5), "retention still waits");
        };
        futures_util::join!(store.retention.retain_all(), compaction);
        assert_eq!(start(&store), 0);
    });
    assert!(fatals.borrow().is_empty());
}

/// As after a crash: the journal has the new log start, but an empty segment has no file yet.
#[test]
fn a_pass_frees_an_active_segment_whose_records_are_all_deleted() {
    in_world(88, async |_, node| {
        let fatals = Fatals::default();
        let store = filled(node, &fatals, 30, LogConfig { segment_bytes: 8 << 20, ..small_config() }).await;
        flush(&store, id(0)).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.retention.begin_at(&partition, 30).await.expect("journaled");
        assert_eq!(files(node, ".log"), [0]);
        store.retention.retain_all().await;
        assert!(!files(node, ".log").contains(&0));
        store.append(id(0), batch_of(&[30], 100), LOCAL).await.expect("acked");
        assert_eq!(read_all(&store, id(0), 30, 100_000).await, [(30, 30)]);
    });
}

/// Nothing is appended afterwards, so only the deletion can tell the cleaner.
#[test]
fn a_log_is_compacted_once_deletions_have_made_its_dirty_share_large_enough() {
    in_world(87, async |_, node| {
        let fatals = Fatals::default();
        let config = LogConfig { min_cleanable_dirty_ratio: Ratio::new(0.5), ..ten_batches_a_segment() };
        let store = open_cleaning(node, &fatals, [spec(0, 0, config)]).await;
        let compacted_end = || store.log(id(0)).compacted_end();
        for key in 0..21 {
            if key == 11 {
                until(node, || compacted_end() == Some(Offset(10))).await;
            }
            store.append(id(0), one_record(NOW, Some(&[key]), &[key; 700]), LOCAL).await.expect("acked");
        }
        node.runtime().sleep(Duration::from_secs(5)).await;
        assert_eq!(compacted_end(), Some(Offset(10)), "only half of it is dirty");
        store.log(id(0)).delete_local_records(Offset(10)).await.expect("deleted");
        until(node, || compacted_end() == Some(Offset(20))).await;
    });
}

#[test]
fn a_lower_retention_applies_at_once_if_a_replica_leaves_the_isr_afterwards() {
    in_world(90, async |_, node| {
        let store = filled(node, &Fatals::default(), 11, small_config()).await;
        // The first pass is over.
        node.runtime().sleep(Duration::from_secs(40)).await;
        store.reconfigure(id(0), Arc::new(LogConfig { retention_bytes: 200 << 10, ..small_config() }));
        store.set_all_in_sync(id(0), false);
        node.runtime().sleep(Duration::from_secs(10)).await;
        assert_eq!(start(&store), 6);
    });
}

#[test]
fn deleted_files_go_without_their_delay_for_a_while_after_the_disk_was_full() {
    in_world(91, async |_, node| {
        let config = LogConfig { deletes: true, file_delete_delay_ms: 3_600_000, ..small_config() };
        let store = filled(node, &Fatals::default(), 11, config).await;
        flush(&store, id(0)).await;
        store.common.lifecycle.space_ran_out("segment", &crate::lifecycle::storage_full());
        store.common.lifecycle.disk_has_space();
        for start in [2, 4] {
            store.log(id(0)).delete_local_records(Offset(start)).await.expect("deleted");
            node.runtime().sleep(Duration::from_secs(20)).await;
            assert!(!store.common.lifecycle.needs_space());
            assert_eq!((files(node, ".log")[0], files(node, ".log.deleted")), (start, vec![]));
        }
    });
}

#[test]
fn segments_roll_no_faster_than_they_are_sealed_and_retention_gets_its_turn() {
    in_world(92, async |_, node| {
        let config = LogConfig { segment_bytes: 100, retention_bytes: 0, deletes: true, ..small_config() };
        let store = filled(node, &Fatals::default(), 0, config).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        let unsealed = || partition.with(|log| log.segments.iter().filter(|segment| !segment.is_sealed()).count());
        node.disk_faults(|f| f.slow(DiskOp::Sync, "topic0-0", Duration::from_millis(20)));
        let is_done = std::cell::Cell::new(false);
        let producing = async {
            for number in 0..2000 {
                store.append(id(0), batch_of(&[number], 8), LOCAL).await.expect("acked");
                assert!(unsealed() < Some(40), "{:?} segments wait", unsealed());
                node.runtime().sleep(Duration::from_millis(20)).await;
                if is_done.get() {
                    return;
                }
            }
            panic!("the deletion has not got the segments");
        };
        let deleting = async {
            node.runtime().sleep(Duration::from_secs(3)).await;
            store.log(id(0)).delete_local_records(Offset(5)).await.expect("deleted");
            is_done.set(true);
        };
        futures_util::future::join(producing, deleting).await;
        assert!(!files(node, ".log").contains(&0));
    });
}

#[test]
fn retention_that_pauses_for_a_leader_in_doubt_is_a_stuck_job() {
    in_world(93, async |_, node| {
        let config = LogConfig { retention_bytes: 200 << 10, ..small_config() };
        let store = filled(node, &Fatals::default(), 11, config).await;
        let is_in_doubt = std::rc::Rc::new(std::cell::Cell::new(true));
        let asked = is_in_doubt.clone();
        store.pause_retention_in_doubt(std::rc::Rc::new(move |_| asked.get()));
        store.retention.retain_all().await;
        node.runtime().sleep(coreline_jobs::PATIENCE).await;
        assert_eq!((start(&store), store.common.options.jobs.stuck().len()), (0, 1));
        is_in_doubt.set(false);
        node.runtime().sleep(Duration::from_secs(10)).await;
        assert_eq!((start(&store), store.common.options.jobs.stuck().len()), (6, 0));
    });
}
