//! Tests of a node that starts on a full disk: it serves reads, and deletions make room for appends.

use super::harness::*;
use crate::flush_queue::queue::Limit;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::sim::{CrashKind, DiskOp, SimNode};
use futures_util::future::join;
use std::time::Duration;

const RESERVE: u64 = 16 << 10;
/// Seeds with which the disk was full at rare moments: when a new journal file had to grow, or a snapshot or a state was due.
const RARE: [u64; 7] = [172, 241, 343, 353, 430, 845, 1297];

async fn open_with_reserve(node: &SimNode, fatals: &Fatals) -> Store {
    let options = StoreOptions { reserve_bytes: RESERVE, ..dying_options(0, fatals) };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    for n in 0..2 {
        store.assign(spec(n, 0, LogConfig { deletes: true, file_delete_delay_ms: 0, ..small_config() }));
    }
    store.assignments_complete();
    store.keep_reserve();
    store
}

/// Fills two partitions with some segments each. Then the node crashes, and its disk has no free block left.
async fn fill(node: &SimNode, fatals: &Fatals) {
    let store = open_with_reserve(node, fatals).await;
    until(node, || node.files().iter().any(|(path, len)| path.ends_with("reserve") && *len > 0)).await;
    for n in 0..30 {
        for partition in 0..2 {
            store.append(id(partition), batch_of(&[n], 9_000), LOCAL).await.expect("acked");
        }
    }
    drop(store);
    node.crash_by(CrashKind::Kill);
    let used: u64 = node.files().iter().map(|(_, len)| len.next_multiple_of(4096)).sum();
    node.set_disk_capacity(Some(used));
    node.restart();
}

#[test]
fn a_deletion_frees_a_disk_that_was_full_at_the_start() {
    for seed in 0..10 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            fill(&node, &fatals).await;
            let store = open_with_reserve(&node, &fatals).await;
            assert_eq!(read_all(&store, id(0), 0, 100_000).await.len(), 30, "reads go on");
            let refused = loop {
                if let Err(error) = store.append(id(0), batch_of(&[30], 20_000), LOCAL).await {
                    break error;
                }
            };
            assert_eq!(refused.code, ErrorCode::KafkaStorageError, "{refused}");
            store.delete(id(1)).await.expect("there is a reserve for it");
            // Batches that wait in the journal take some of the room first.
            until_taken(&node, &store, id(0), &batch_of(&[31], 20_000)).await;
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// To see it wait forever, let `piece_refused` do nothing if no batch is new to the file.
#[test]
fn a_move_of_the_start_frees_it_too() {
    for seed in (0..10).chain(RARE) {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            fill(&node, &fatals).await;
            let store = open_with_reserve(&node, &fatals).await;
            let mut count = 30;
            while store.append(id(0), batch_of(&[30], 20_000), LOCAL).await.is_ok() {
                count += 1;
            }
            let start = store.log(id(1)).delete_local_records(Offset(25)).await.expect("there is a reserve for it");
            assert_eq!(start, Offset(25));
            // Batches that wait in the journal take some of the room first.
            until_taken(&node, &store, id(0), &batch_of(&[31], 20_000)).await;
            assert_eq!(read_all(&store, id(1), 25, 100_000).await.len(), 5);
            node.set_disk_capacity(None);
            node.crash();
            node.restart();
            let store = open_with_reserve(&node, &fatals).await;
            assert_eq!(read_all(&store, id(0), 0, 100_000).await.len(), count + 1, "seed {seed}");
            assert_eq!(read_all(&store, id(1), 25, 100_000).await.len(), 5, "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

fn idle_options(fatals: &Fatals) -> StoreOptions {
    StoreOptions { journal_files: 4, flush_bytes: 1 << 20, unflushed_bytes_max: 1 << 20, ..dying_options(0, fatals) }
}

/// Opens a store with one partition, which flushes nothing by itself.
async fn open_idle(node: &SimNode, fatals: &Fatals) -> Store {
    open_assigned(node, idle_options(fatals), [spec(0, 0, small_config())]).await
}

/// ```text
/// file 2   [ 20 ][ 21 ][ no room ]     this lap ends early
/// file 0   [ 22 ]                      free before: the next lap. It stays the newest while the disk has no room for its
/// file 1                               first frame, although this file is free, too: a start would miss it
/// ```
/// To see it fail, let `ends_early` return false, or not look at the number of frames.
#[test]
fn a_journal_file_that_cannot_grow_makes_way_for_a_free_one() {
    for (seed, is_next_full) in (0..10).flat_map(|seed| [(seed, false), (seed, true)]) {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open_idle(&node, &fatals).await;
            let append = |number| store.append(id(0), batch_of(&[number], 9_000), LOCAL);
            let mut next = 0;
            while store.storage.journal.last_lap().number() < 3 {
                append(next).await.expect("acked");
                next += 1;
            }
            flush(&store, id(0)).await;
            // As long as only the journal has this one, its lap is needed.
            append(next).await.expect("acked");
            node.disk_faults(|f| {
                f.no_room_for_metadata("000002.journal");
                if is_next_full {
                    f.no_room_for_metadata("000000.journal");
                }
            });
            append(777).await.expect_err("its file cannot grow");
            if is_next_full {
                for _ in 0..2 {
                    append(777).await.expect_err("there is no room for the first frame");
                }
                node.disk_faults(|f| f.clear());
            }
            append(next + 1).await.expect("acked");
            assert_eq!(store.storage.journal.last_lap().number(), 4);
            node.disk_faults(|f| f.clear());
            node.crash_by(if seed % 2 == 0 { CrashKind::Kill } else { CrashKind::PowerLoss });
            node.restart();
            let store = open_idle(&node, &fatals).await;
            let expected: Vec<_> = (0..next + 2).map(|number| (number as i64, number)).collect();
            assert_eq!(read_all(&store, id(0), 0, 100_000).await, expected, "seed {seed}, {is_next_full}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// A flush ends with the first segment, because there is no room for the snapshot of the producers at its end. The
/// journal need not keep what this segment has, and the next load finds the producers there. To see it fail, let
/// `Journal::may_release` return false after any error.
#[test]
fn what_is_flushed_leaves_the_journal_although_there_is_no_room_for_a_snapshot() {
    let (world, node) = world(13);
    let fatals = Fatals::default();
    let batch = |number: u64| with_producer(&[number], 9_000, Some((number as i64, 0, 0)));
    world.block_on(async {
        let store = open_idle(&node, &fatals).await;
        for number in 0..15 {
            store.append(id(0), batch(number), LOCAL).await.expect("acked");
        }
        let held = store.storage.journal.held_bytes();
        node.disk_faults(|f| f.no_room(DiskOp::Write, ".snapshot"));
        let failed =
            store.flusher.flush_round(vec![store.common.partitions.get_active(id(0)).expect("assigned")]).await;
        assert_eq!(failed.len(), 1, "there is no room for the snapshot");
        assert!(store.storage.journal.held_bytes() < held / 2, "{} of {held}", store.storage.journal.held_bytes());
    });
    node.crash();
    node.disk_faults(|f| f.clear());
    remove_states(&node);
    node.restart();
    world.block_on(async {
        let store = open_idle(&node, &fatals).await;
        let again = store.append(id(0), batch(3), LOCAL).await.expect("a duplicate");
        assert_eq!(again.base_offset, Offset(3));
        assert_eq!(read_all(&store, id(0), 0, 100_000).await.len(), 15);
    });
    assert!(fatals.borrow().is_empty());
}

/// To see it fail, let `needs_free_file` return false.
#[test]
fn states_without_room_end_once_the_journal_needs_a_file() {
    let (world, node) = world(14);
    let fatals = Fatals::default();
    let has_states = || paths(&node).iter().any(|path| path.ends_with("/states"));
    world.block_on(async {
        let store = open_idle(&node, &fatals).await;
        let append = |number| store.append(id(0), batch_of(&[number], 100), LOCAL);
        append(0).await.expect("acked");
        flush(&store, id(0)).await;
        append(1).await.expect("acked");
        node.disk_faults(|f| f.no_room(DiskOp::Write, "journal/shard-0000"));
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.loader.flush_partition(&partition).await.expect_err("there is no room for the state");
        assert!(has_states() && store.storage.journal.all_live().count() > 0);
        append(2).await.expect_err("there is no room in the journal");
        flush(&store, id(0)).await;
        assert!(!has_states() && store.storage.journal.all_live().count() == 0);
        node.disk_faults(|f| f.clear());
        node.crash();
        node.restart();
        let store = open_idle(&node, &fatals).await;
        assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 0), (1, 1)]);
    });
    assert!(fatals.borrow().is_empty());
}

/// While the node was down, both partitions got another core. The reserve has room for the notes about them, but only
/// one of these can spend it. To see it fail, let `journal_entry` try again only after that.
#[test]
fn a_full_disk_takes_the_notes_of_a_start_about_several_partitions() {
    let (world, node) = world(11);
    let fatals = Fatals::default();
    let has_reserve = || node.files().iter().any(|(path, len)| path.ends_with("reserve") && *len > 0);
    world.block_on(async {
        let store = open_with_reserve(&node, &fatals).await;
        until(&node, has_reserve).await;
        for n in 0..2 {
            store.append(id(n), batch_of(&[7], 100), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    world.block_on(async {
        let options = StoreOptions { reserve_bytes: RESERVE, ..dying_options(0, &fatals) };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        let others = store.assignments_complete();
        assert_eq!(others.len(), 2);
        node.disk_faults(|f| {
            f.no_room(DiskOp::Write, "journal/shard-0000");
            // There is room again before the removal of the reserve is durable.
            f.slow(DiskOp::Sync, "journal/shard-0000", Duration::from_millis(10));
        });
        let frees_space = async {
            until(&node, || !has_reserve()).await;
            node.disk_faults(|f| f.clear());
        };
        let (disowned, ()) = join(store.disown(others), frees_space).await;
        disowned.expect("there is a reserve for it");
    });
    assert!(fatals.borrow().is_empty());
}

/// The directories of deleted partitions get longer names, for which the data directory may need another block. One deletion
/// spends the reserve, and some of it is left for the other. To see it fail, let `remove_dir_of` try again only if it has spent
/// the reserve itself.
#[test]
fn a_full_disk_has_room_for_the_new_names_of_what_is_deleted() {
    let (world, node) = world(12);
    let fatals = Fatals::default();
    let has_reserve = || node.files().iter().any(|(path, len)| path.ends_with("reserve") && *len > 0);
    world.block_on(async {
        let store = open_with_reserve(&node, &fatals).await;
        until(&node, has_reserve).await;
        for n in 0..2 {
            store.append(id(n), batch_of(&[7], 100), LOCAL).await.expect("acked");
            flush(&store, id(n)).await;
        }
        node.disk_faults(|f| f.no_room(DiskOp::Meta, "/topic"));
        let alone = store.storage.reserve.use_alone().await;
        let frees_space = async {
            until(&node, || node.disk_faults(|f| f.hits()) >= 2).await;
            node.disk_faults(|f| {
                f.clear();
                // There is not enough for a new reserve.
                f.no_room(DiskOp::Open, "reserve");
            });
            drop(alone);
        };
        let (one, other, ()) = futures_util::join!(store.delete(id(0)), store.delete(id(1)), frees_space);
        one.and(other).expect("there is a reserve for both");
        assert!(!has_reserve(), "it was not spent");
        until(&node, || !paths(&node).iter().any(|path| path.contains("/topic"))).await;
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn a_truncation_takes_half_of_the_reserve() {
    let (world, node) = world(15);
    let fatals = Fatals::default();
    let reserve = || node.files().iter().find(|(path, _)| path.ends_with("reserve")).map_or(0, |(_, len)| *len);
    world.block_on(async {
        let store = open_with_reserve(&node, &fatals).await;
        until(&node, || reserve() == RESERVE).await;
        node.disk_faults(|f| {
            f.no_room(DiskOp::Write, ".journal");
            // There is room again before the shorter reserve is durable.
            f.slow(DiskOp::Sync, "reserve", Duration::from_millis(10));
        });
        let frees_space = async {
            until(&node, || reserve() == RESERVE / 2).await;
            node.disk_faults(|f| f.clear());
        };
        let entry = coreline_formats::log::journal::Entry::Truncate { partition: id(0), to: Offset(0) };
        let (journaled, ()) = join(store.commits.journal_entry(entry), frees_space).await;
        journaled.expect("there is a reserve for it");
        until(&node, || reserve() == RESERVE).await;
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn a_truncation_takes_the_reserve_for_its_rewrite_number() {
    let (world, node) = world(16);
    let fatals = Fatals::default();
    let reserve = || node.files().iter().find(|(path, _)| path.ends_with("reserve")).map_or(0, |(_, len)| *len);
    world.block_on(async {
        let store = open_with_reserve(&node, &fatals).await;
        until(&node, || reserve() == RESERVE).await;
        for number in 0..2 {
            store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("acked");
        }
        node.disk_faults(|f| {
            f.no_room(DiskOp::Write, "segments-rewritten");
            f.slow(DiskOp::Sync, "reserve", Duration::from_millis(10));
        });
        let frees_space = async {
            until(&node, || reserve() == RESERVE / 2).await;
            node.disk_faults(|f| f.clear());
        };
        let (truncated, ()) = join(store.log(id(0)).truncate(Offset(1)), frees_space).await;
        assert_eq!(truncated.expect("there is a reserve for it").log_end, Offset(1));
    });
    assert!(fatals.borrow().is_empty());
}

/// To see it fail, let `is_about_to_change` return false.
#[test]
fn states_without_room_end_before_a_truncation() {
    let (world, node) = world(17);
    let fatals = Fatals::default();
    let has_states = || paths(&node).iter().any(|path| path.ends_with("/states"));
    world.block_on(async {
        let store = open_idle(&node, &fatals).await;
        let append = |number| store.append(id(0), batch_of(&[number], 100), LOCAL);
        append(0).await.expect("acked");
        flush(&store, id(0)).await;
        append(1).await.expect("acked");
        assert!(has_states());
        node.disk_faults(|f| f.no_room(DiskOp::Write, "/states"));
        let truncated = store.log(id(0)).truncate(Offset(1)).await;
        assert_eq!(truncated.expect("it needs no state").log_end, Offset(1));
        assert!(!has_states());
    });
    assert!(fatals.borrow().is_empty());
}

/// With several disks, the process outlives the store. To see it fail, remove `check_alive` from `sync_segments`.
#[test]
fn a_sync_that_finds_no_room_before_a_truncation_is_not_repeated() {
    let (world, node) = world(18);
    let fatals = Fatals::default();
    let reserve = || node.files().iter().find(|(path, _)| path.ends_with("reserve")).map_or(0, |(_, len)| *len);
    world.block_on(async {
        let options = StoreOptions { reserve_bytes: RESERVE, ..small_options(0, &fatals) };
        let store = open_assigned(&node, options, [spec(0, 0, small_config())]).await;
        store.keep_reserve();
        until(&node, || reserve() == RESERVE).await;
        for number in 0..2 {
            store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("acked");
        }
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        node.disk_faults(|f| f.no_room_at_sync("0.log", 0));
        store.log(id(0)).truncate(Offset(1)).await.expect_err("the sync fails");
        assert_eq!(fatals.take(), [FatalReason::SegmentSync]);
        store.storage.segments.write_out(&partition, Limit::Committed, true).await.expect_err("the store is dead");
        assert!(store.storage.journal.all_live().count() > 0, "only the journal has the records");
        assert_eq!(reserve(), RESERVE);
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 0), (1, 1)]);
    });
    assert!(fatals.borrow().is_empty());
}

/// The flush before the truncation must seal the first of 2 segments. To see it fail, let `has_side_files_next` return
/// false: nobody spends the reserve.
#[test]
fn a_truncation_takes_the_reserve_for_a_snapshot_or_an_index() {
    for file in [".snapshot", ".timeindex"] {
        let (world, node) = world(19);
        let fatals = Fatals::default();
        let reserve = || node.files().iter().find(|(path, _)| path.ends_with("reserve")).map_or(0, |(_, len)| *len);
        let batch = |number: u64| with_producer(&[number], 9_000, Some((number as i64, 0, 0)));
        world.block_on(async {
            let options = StoreOptions { reserve_bytes: RESERVE, ..idle_options(&fatals) };
            let store = open_assigned(&node, options, [spec(0, 0, small_config())]).await;
            store.keep_reserve();
            until(&node, || reserve() == RESERVE).await;
            for number in 0..15 {
                store.append(id(0), batch(number), LOCAL).await.expect("acked");
            }
            node.disk_faults(|f| {
                f.no_room(DiskOp::Write, file);
                f.slow(DiskOp::Sync, "reserve", Duration::from_millis(10));
            });
            let frees_space = async {
                until(&node, || reserve() == RESERVE / 2).await;
                node.disk_faults(|f| f.clear());
            };
            let truncates = async { store.log(id(0)).truncate(Offset(1)).await.expect("there is a reserve for it") };
            let (truncated, ()) = join(truncates, frees_space).await;
            assert_eq!(truncated.log_end, Offset(1), "{file}");
            assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 0)], "{file}");
        });
        assert!(fatals.borrow().is_empty());
    }
}
