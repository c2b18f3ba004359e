//! Tests of the pace of flushes: they write little between two group commits, but keep up with appends, and hold up nobody
//! who needs the partition.

use super::harness::*;
use crate::partition::Partition;
use crate::*;
use coreline_formats::ids::Offset;
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_io::sim::{DiskOp, SimNode};
use coreline_io::{BLOCK, TaskGroup};
use futures_util::future::join_all;
use std::rc::Rc;
use std::time::Duration;

/// Batches that wait for a flush of partition 0. Each has 4,000 bytes and a header.
const BACKLOG: i64 = 400;
/// A partition whose group commits are synced.
const SYNCED: u32 = 1;
/// A partition with `durability=written`: its group commits are not synced.
const WRITTEN: u32 = 2;

/// Opens a store in which partition 0 has a backlog, and no flush begins by itself. From then on, the sync of a group
/// commit takes longer than any write to a segment.
async fn open_with_backlog(node: &SimNode, flush_pace_bytes: usize) -> (Store, Rc<Partition>) {
    let options = StoreOptions {
        flush_pace_bytes,
        flush_bytes: 16 << 20,
        // Half of this goes directly to the segment whenever no flush is under way.
        direct_bytes_min: 48 << 10,
        unflushed_bytes_max: 16 << 20,
        cache_bytes_max: 16 << 20,
        journal_file_bytes: 8 << 20,
        journal_fill_bytes: 64 << 10,
        open_files_max: 16,
        ..dying_options(0, &Fatals::default())
    };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    for n in 0..3 {
        let durability = if n == WRITTEN { Durability::Written } else { Durability::Durable };
        store.assign(spec(n, 0, LogConfig { durability, segment_bytes: 16 << 20, ..small_config() }));
    }
    store.assignments_complete();
    for n in [SYNCED, WRITTEN] {
        commit(&store, n).await;
    }
    let partition = store.common.partitions.get_active(id(0)).expect("assigned");
    // The first flush creates the segment.
    store.append(id(0), batch_of(&[0], 4_000), LOCAL).await.expect("acked");
    store.loader.flush_partition(&partition).await.expect("flushed");
    for number in 1..=BACKLOG as u64 {
        store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
    }
    assert_eq!(unflushed(&partition), BACKLOG);
    node.disk_faults(|f| f.slow(DiskOp::Sync, ".journal", Duration::from_millis(5)));
    (store, partition)
}

/// Makes one group commit.
async fn commit(store: &Store, n: u32) {
    store.append(id(n), batch_of(&[0], 8), LOCAL).await.expect("acked");
}

/// Returns the number of records that are in no segment.
fn unflushed(partition: &Partition) -> i64 {
    partition.with(|log| log.end() - log.flushed_end()).expect("loaded")
}

/// Returns the size of the only segment of partition 0.
fn segment_bytes(node: &SimNode) -> u64 {
    let files = node.files();
    let segment = files.iter().find(|(path, _)| path.ends_with("topic0-0/00000000000000000000.log"));
    segment.expect("it was flushed before").1
}

/// The sync of a group commit also waits for what was written before it. Commits without one do not count.
#[test]
fn flushes_write_little_between_two_syncs_of_the_journal() {
    const PACE: u64 = 128 << 10;
    for (seed, without_sync) in [(1, 0), (2, 3)] {
        let (world, node) = world(seed);
        world.block_on(async {
            let (store, partition) = open_with_backlog(&node, PACE as usize).await;
            commit(&store, SYNCED).await;
            store.storage.flush_queue.push(&partition);
            let (mut before, mut syncs) = (segment_bytes(&node), 0);
            while unflushed(&partition) > 0 {
                for _ in 0..without_sync {
                    commit(&store, WRITTEN).await;
                }
                commit(&store, SYNCED).await;
                let now = segment_bytes(&node);
                // The last block may have padding.
                assert!(now - before <= PACE + BLOCK as u64, "{} bytes, {without_sync} without a sync", now - before);
                (before, syncs) = (now, syncs + 1);
                assert!(syncs < 100, "{} records are never flushed", unflushed(&partition));
            }
        });
    }
}

#[test]
fn flushes_do_not_wait_for_syncs_that_never_come() {
    let (world, node) = world(3);
    world.block_on(async {
        let (store, partition) = open_with_backlog(&node, 16 << 10).await;
        store.storage.flush_queue.push(&partition);
        let mut commits = 0;
        while unflushed(&partition) > 0 {
            commit(&store, WRITTEN).await;
            commits += 1;
            assert!(commits < 800, "{} records are never flushed", unflushed(&partition));
        }
    });
}

/// Otherwise the flush of a busy partition would never end, and the journal would fill up.
#[test]
fn flushes_write_more_than_large_group_commits() {
    let (world, node) = world(4);
    world.block_on(async {
        let (store, partition) = open_with_backlog(&node, 8 << 10).await;
        store.storage.flush_queue.push(&partition);
        let mut commits = 0;
        while unflushed(&partition) > BACKLOG / 2 {
            let appends = (0..5).map(|n| store.append(id(0), batch_of(&[n], 4_000), LOCAL));
            for appended in join_all(appends).await {
                appended.expect("acked");
            }
            commits += 1;
            assert!(commits < 400, "{} records wait after {commits} group commits", unflushed(&partition));
        }
        assert_eq!(store.stats().direct_writes, 0, "all went through the journal");
    });
}

/// Each sync of the segment takes longer than some group commits. To see it fail, let `write_pieces` go on after the last
/// piece.
#[test]
fn a_flush_ends_while_records_keep_coming() {
    let (world, node) = world(6);
    world.block_on(async {
        let (store, partition) = open_with_backlog(&node, 16 << 20).await;
        node.disk_faults(|f| f.slow(DiskOp::Sync, "0.log", Duration::from_millis(20)));
        store.storage.flush_queue.push(&partition);
        let mut commits = 0;
        while !store.storage.flush_queue.is_idle() {
            store.append(id(0), batch_of(&[0], 8), LOCAL).await.expect("acked");
            commits += 1;
            assert!(commits < 100, "the flush goes on and on");
        }
        assert!(unflushed(&partition) <= commits, "the backlog is flushed");
    });
}

/// A paced flush of the backlog takes a hundred group commits.
#[test]
fn whoever_needs_the_partition_does_not_wait_for_the_pace() {
    let ways = ["direct write", "truncation", "deletion", "move"];
    for (way, under_way) in ways.into_iter().flat_map(|way| [(way, false), (way, true)]) {
        let (world, node) = world(5);
        world.block_on(async {
            let (store, partition) = open_with_backlog(&node, 16 << 10).await;
            let others = store.clone();
            drop(node.runtime().spawn(TaskGroup::Requests, "client", async move {
                while others.append(id(SYNCED), batch_of(&[0], 8), LOCAL).await.is_ok() {}
            }));
            if under_way {
                store.storage.flush_queue.push(&partition);
                until(&node, || unflushed(&partition) < BACKLOG).await;
                assert!(unflushed(&partition) > BACKLOG / 2, "the flush holds the segments");
            }
            let before = store.stats().groups;
            let done = match way {
                "direct write" => store.append(id(0), batch_of(&[0], 30_000), LOCAL).await.is_ok(),
                "truncation" => store.log(id(0)).truncate(Offset(20)).await.is_ok(),
                "deletion" => store.delete(id(0)).await.is_ok(),
                _ => store.hand_over(store.withdraw(id(0)).expect("it is here")).await.is_ok(),
            };
            let commits = store.stats().groups - before;
            assert!(done && commits < 20, "{way}, flush under way: {under_way}: {commits} group commits");
        });
    }
}
