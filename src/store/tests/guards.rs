//! Tests of guards that random seeds hardly ever exercise. Each test fails without its guard.

use super::harness::*;
use super::replicas::{append, ends, open_as, replica, stored};
use crate::flush_queue::queue::Limit;
use crate::partition::Partition;
use crate::{Diverged, Role};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_io::BLOCK;
use coreline_io::sim::{CrashKind, DiskOp, SimNode};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// Returns a batch of one record that fills exactly one block.
pub(super) fn block(number: u64) -> bytes::BytesMut {
    let size = (1..=BLOCK).rev().find(|size| batch_of(&[number], *size).len() == BLOCK);
    batch_of(&[number], size.expect("some size fills a block"))
}

fn file(name: &str) -> PathBuf {
    PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join(name)
}

/// ```text
/// segment after a power loss   [ torn ][ 1 ]    batch 1, at offset 1, is whole but was never acknowledged
/// after two more appends       [ 2    ][ 1 ]    batch 3, also at offset 1, is acknowledged and in the journal
/// ```
#[test]
fn what_lies_behind_a_torn_batch_never_follows_a_new_one() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for number in [0, 1] {
            store.append(id(0), block(number), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    let segment = file(&file_name(0, FileKind::Log));
    let mut bytes = node.file_contents(&segment).expect("a segment");
    assert_eq!(bytes.len(), 2 * BLOCK);
    bytes[BLOCK / 2] ^= 1;
    for (path, _) in node.files() {
        let text = path.to_string_lossy();
        // Remove all files that tell of synced batches, also the segment lists: a synced batch is never torn.
        let known = ["journal", "segment-lists"].iter().any(|dir| text.contains(dir));
        if known || text.ends_with("index") || text.ends_with("snapshot") {
            node.remove_path(&path);
        }
    }
    node.put_file(&segment, &bytes);
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        assert_eq!(store.append(id(0), block(2), LOCAL).await.expect("acked").base_offset, Offset(0));
        flush(&store, id(0)).await;
        assert_eq!(store.append(id(0), block(3), LOCAL).await.expect("acked").base_offset, Offset(1));
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 2), (1, 3)]);
    });
}

/// ```text
/// segment         [ 0 ]
/// refused write        [ 10 ][ 11 ] …   all of it is on disk; to cut it off also fails for lack of room
/// next write      [ 0 ][ 20 ]           batch 11 must not follow: its offset would fit
/// ```
/// The process may die before the next flush. If the journal had batch 20, a load would find batch 10 in its place. In
/// between, a batch that does not fit into the segment may be refused, too: that must not hide what is left to cut off.
#[test]
fn what_a_full_disk_left_is_cut_off_even_if_that_fails_at_first() {
    let cases = [(false, false), (false, true), (true, false), (true, true)];
    for (seed, (is_flushed, rolls)) in (0..20).flat_map(|seed| cases.map(|case| (seed, case))) {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        let segment = file(&file_name(0, FileKind::Log));
        let config = LogConfig { segment_bytes: 12 * BLOCK as u64, ..small_config() };
        world.block_on(async {
            let store = open_cleaning(&node, &fatals, [spec(0, 0, config)]).await;
            store.append(id(0), block(0), LOCAL).await.expect("acked");
            let partition = store.common.partitions.get_active(id(0)).expect("assigned");
            store.loader.flush_partition(&partition).await.expect("flushed");
            node.disk_faults(|f| f.no_room_for_metadata(".log"));
            // Together they are enough for a write to the segment without the journal.
            let refused: Vec<_> = (10..18).map(|n| store.append(id(0), block(n), LOCAL)).collect();
            for append in refused {
                append.await.expect_err("the disk is full");
            }
            assert_eq!(node.file_contents(&segment).expect("a segment").len(), 9 * BLOCK, "the refused write is there");
            if rolls {
                let next_segment = batch_of(&[19], 11 * BLOCK + BLOCK / 2);
                store.append(id(0), next_segment, LOCAL).await.expect_err("the disk is full");
            }
            node.disk_faults(|f| f.clear());
            store.append(id(0), block(20), LOCAL).await.expect("acked");
            if is_flushed {
                store.loader.flush_partition(&partition).await.expect("flushed");
            }
        });
        restart(&node);
        // Without states, the load finds everything that is in the segment.
        remove_states(&node);
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 0), (1, 20)], "{seed} {is_flushed} {rolls}");
        });
    }
}

/// The device may hold all bytes of a write that it refused.
#[test]
fn a_refused_frame_does_not_come_back() {
    let mut whole = 0;
    for seed in 0..40 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            let used: u64 = node.files().iter().map(|f| f.1).sum();
            node.set_disk_capacity(Some(used));
            store.append(id(0), batch_of(&[0], 10), LOCAL).await.expect_err("the disk is full");
        });
        node.set_disk_capacity(None);
        whole +=
            u32::from(node.files().iter().any(|(path, len)| path.to_string_lossy().contains("journal") && *len > 0));
        restart(&node);
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            assert_eq!(store.log(id(0)).load_local_offsets().await.expect("loads").log_end, Offset(0), "seed {seed}");
        });
    }
    assert!(whole > 0, "no refused write was there all the same");
}

/// ```text
/// refused frame   one batch, offsets 0 and 1   both the frame and the zeros over its header are in the file, not synced
/// next append     offset 0                     in the segment, past the journal
/// ```
/// To see it fail, let `void` sync only what was not refused.
#[test]
fn a_power_loss_does_not_bring_a_refused_frame_back() {
    for seed in 0..40 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            node.disk_faults(|f| f.no_room_for_metadata(".journal"));
            store.append(id(0), batch_of(&[1, 2], 10), LOCAL).await.expect_err("the disk is full");
            node.disk_faults(|f| f.clear());
            store.append(id(0), batch_of(&[3], 30_000), LOCAL).await.expect("acked");
        });
        node.crash_by(CrashKind::PowerLoss);
        node.restart();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 3)], "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// Opens the store and loads partition 0. Returns the number of writes to the partition's files until the load was
/// done.
fn writes_of_a_load(world: &coreline_io::sim::SimWorld, node: &SimNode, end: i64) -> u64 {
    let fatals = Fatals::default();
    let before = node.disk_faults(|f| {
        f.slow(DiskOp::Write, "topic0-0", Duration::ZERO);
        f.hits()
    });
    world.block_on(async {
        let store = open(node, &fatals, 2, 0).await;
        let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(ends.log_end, Offset(end));
        node.disk_faults(|f| f.hits()) - before
    })
}

/// Opens a store with two partitions. Appends three batches to partition 0 and flushes them.
async fn three_flushed(node: &SimNode, fatals: &Fatals) -> (Store, Rc<Partition>) {
    let store = open(node, fatals, 2, 0).await;
    for number in 0..3 {
        store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("acked");
    }
    let partition = store.common.partitions.get_active(id(0)).expect("assigned");
    store.loader.flush_partition(&partition).await.expect("flushed");
    (store, partition)
}

/// Recovery writes batches again that may not be durable. The group commit after a flush records in the journal which
/// batches are durable: those are not written again.
#[test]
fn what_the_journal_was_told_is_flushed_is_not_written_again() {
    for told in [false, true] {
        let (world, node) = world(11);
        let fatals = Fatals::default();
        world.block_on(async {
            let (store, _) = three_flushed(&node, &fatals).await;
            if told {
                store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
            }
        });
        restart(&node);
        remove_states(&node);
        let writes = writes_of_a_load(&world, &node, 3);
        assert_eq!(writes == 0, told, "{writes} writes");
    }
}

/// ```text
/// flushed, recorded in the journal   [ 0 ][ 1 ][ 2 ]
/// truncated to 1, then appended      [ 0 ][ 3 ][ 4 ]     written to the segment, never synced
/// ```
#[test]
fn what_was_flushed_before_a_cut_says_nothing_of_what_came_after() {
    let (world, node) = world(12);
    let fatals = Fatals::default();
    world.block_on(async {
        let (store, partition) = three_flushed(&node, &fatals).await;
        store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        store.log(id(0)).truncate(Offset(1)).await.expect("cut");
        for number in 3..5 {
            store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("acked");
        }
        store.storage.segments.write_out(&partition, Limit::Committed, false).await.expect("written");
    });
    restart(&node);
    assert!(writes_of_a_load(&world, &node, 3) > 0, "batches that no sync covers are taken for durable");
}

/// A start may read a log start checkpoint whose file name was never synced. If the journal then drops its own entry of
/// the log start, a power loss loses both. So the load must make the file name durable first.
#[test]
fn the_start_of_a_log_that_was_read_is_durable() {
    for (passing, emptied) in (0..6).flat_map(|passing| [(passing, false), (passing, true)]) {
        let (world, node) = world(13 + passing);
        let fatals = Fatals::default();
        world.block_on(async {
            let (store, partition) = three_flushed(&node, &fatals).await;
            store.log(id(0)).delete_local_records(Offset(3)).await.expect("in the journal");
            node.disk_faults(|f| f.fail_after(DiskOp::Sync, "topic0-0", passing));
            // The failed sync may end the process.
            run_task(&node, async move { store.loader.flush_partition(&partition).await }).await;
        });
        node.disk_faults(|f| f.clear());
        restart(&node);
        world.block_on(async {
            if emptied {
                // Retention does the same once the log start is in its file: the partition's state ends, then the files go.
                remove_states(&node);
                let dir = PathBuf::from(SimNode::DATA_DIR).join("topic0-0");
                node.runtime().remove_file(&dir.join(file_name(0, FileKind::Log))).await.expect("a segment");
                node.runtime().sync_dir(&dir).await.expect("synced");
            }
            let store = open(&node, &fatals, 2, 0).await;
            assert_eq!(store.log(id(0)).load_local_offsets().await.expect("loads").log_start, Offset(3));
            store.shutdown().await.expect("closes");
        });
        node.crash_by(CrashKind::PowerLoss);
        node.restart();
        world.block_on(async {
            let store = open(&node, &fatals, 2, 0).await;
            let start = store.log(id(0)).load_local_offsets().await.expect("loads").log_start;
            assert_eq!(start, Offset(3), "with sync {passing} failed, emptied: {emptied}");
        });
    }
}

/// A follower lacks what its leader has deleted. Its log goes on behind that, without any producers: their transactions may
/// have ended there. The machine loses its power while the disk has no room for the log start.
#[test]
fn producers_of_a_log_that_goes_on_elsewhere_do_not_come_back() {
    for seed in 0..40 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Leader, 1).await;
            append(&store, 0..3).await;
            store.shutdown().await.expect("closes");
        });
        restart(&node);
        world.block_on(async {
            node.disk_faults(|f| f.stuck(DiskOp::Write, "log-start-offset"));
            let store = open_as(&node, &fatals, Role::Follower, 2).await;
            store.log(id(0)).follow_log_start(LeaderEpoch(2), Offset(50)).await.expect("it goes on there");
            assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(50), LeaderEpoch(-1))));
            store.append_fetched(id(0), LeaderEpoch(2), stored(50, &[50], 1).into()).await.expect("committed here");
        });
        node.crash_by(CrashKind::PowerLoss);
        node.disk_faults(|f| f.clear());
        node.restart();
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Leader, 3).await;
            assert!(store.log(id(0)).producers().await.expect("loads").is_empty(), "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// A log loses records that were committed, because its leader lacks them, and the disk has no room to note the lower high
/// watermark. The next start must not take for committed what the log has in their place. To see it fail, let a checkpoint
/// that could not be written set only `has_changed`.
#[test]
fn a_lower_high_watermark_is_noted_once_there_is_room() {
    let (world, node) = world(14);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(5));
        store.assign(replica(Role::Follower, 2, small_config()));
        // Checkpoints are written some seconds after a change.
        node.runtime().sleep(Duration::from_secs(10)).await;
        node.disk_faults(|f| f.no_room(DiskOp::Write, "high-watermarks"));
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(2) };
        assert_eq!(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await, Ok((Offset(2), LeaderEpoch(1))));
        assert_ne!(node.disk_faults(|f| f.hits()), 0, "there was something to note");
        node.disk_faults(|f| f.clear());
        store.append_fetched(id(0), LeaderEpoch(2), stored(2, &[7, 8, 9], 2).into()).await.expect("committed here");
        node.runtime().sleep(Duration::from_secs(10)).await;
    });
    restart(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 3).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(ends(&store), (0, 2, 5));
    });
    assert!(fatals.borrow().is_empty());
}

/// When a log cannot be loaded, its records from the journal go to a file. The sync of the file's name fails, which ends
/// the process, so they stay in the journal, too. The next process loads the log, and truncates it. Neither copy may add the removed
/// records again, in the place of the new one.
#[test]
fn what_was_kept_of_a_refused_log_in_spite_of_an_error_does_not_come_back() {
    let (world, node) = world(15);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..1).await;
        flush(&store, id(0)).await;
        append(&store, 1..3).await;
    });
    restart(&node);
    remove_states(&node);
    node.disk_faults(|f| {
        f.fail_every(DiskOp::Read, "topic0-0");
        // The sync of the directory, after that of the file.
        f.fail_after(DiskOp::Sync, "journal/refused", 1);
    });
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 2).await;
        run_task(&node, async move { store.log(id(0)).committed_end().await }).await;
    });
    assert_eq!(fatals.take(), [crate::FatalReason::Directory]);
    restart(&node);
    node.disk_faults(|f| f.clear());
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 2).await;
        store.log(id(0)).committed_end().await.expect("loads");
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(1) };
        assert_eq!(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await, Ok((Offset(1), LeaderEpoch(1))));
        store.append_fetched(id(0), LeaderEpoch(2), stored(1, &[9], 2).into()).await.expect("committed here");
    });
    restart(&node);
    remove_states(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 3).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(2), LeaderEpoch(2))));
    });
    assert!(fatals.borrow().is_empty());
}

/// A leader would take the refused batches for its own records of epoch 2, and this replica would keep them.
#[test]
fn what_a_full_disk_left_does_not_get_a_later_epoch() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Alone, 1).await;
        store.append(id(0), block(0), LOCAL).await.expect("acked");
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.loader.flush_partition(&partition).await.expect("flushed");
        node.disk_faults(|f| f.no_room_for_metadata(".log"));
        for epoch in [1, 2] {
            store.assign(replica(Role::Alone, epoch, small_config()));
            let refused: Vec<_> = (10..18).map(|n| store.append(id(0), block(n), LOCAL)).collect();
            for append in refused {
                append.await.expect_err("the disk is full");
            }
        }
    });
    restart(&node);
    node.disk_faults(|f| f.clear());
    remove_states(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 3).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(9), LeaderEpoch(1))));
    });
}

/// The mirror would continue after the refused batches, which its source never had.
#[test]
fn a_rewind_waits_until_what_a_full_disk_left_is_removed() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Alone, 1).await;
        store.append(id(0), block(0), LOCAL).await.expect("acked");
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.loader.flush_partition(&partition).await.expect("flushed");
        node.disk_faults(|f| f.no_room_for_metadata(".log"));
        let refused: Vec<_> = (10..18).map(|n| store.append(id(0), block(n), LOCAL)).collect();
        for append in refused {
            append.await.expect_err("the disk is full");
        }
        store.assign(replica(Role::Alone, 2, LogConfig { is_mirrored: true, ..small_config() }));
        store.log(id(0)).rewind(LeaderEpoch(2), Offset(1)).await.expect_err("the disk is still full");
        node.disk_faults(|f| f.clear());
        store.log(id(0)).rewind(LeaderEpoch(2), Offset(1)).await.expect("rewound");
    });
    restart(&node);
    remove_states(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 3).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(1), LeaderEpoch(1))));
    });
}
