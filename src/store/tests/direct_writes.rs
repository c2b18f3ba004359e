//! Tests of which appends are written to their segment directly, although they are below `direct_bytes_min`.

use super::harness::*;
use crate::*;
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_io::sim::{DiskOp, SimNode};
use futures_util::future::join;

/// More than half of the harness's `direct_bytes_min`.
const MEDIUM: usize = 13 << 10;

/// Opens a store whose two partitions have a small record in their segments, and are flushed only on request.
async fn open_with(node: &SimNode, config: LogConfig) -> Store {
    let options = StoreOptions { flush_bytes: 1 << 20, ..dying_options(0, &Fatals::default()) };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    (0..2).for_each(|n| store.assign(spec(n, 0, config.clone())));
    store.assignments_complete();
    for n in 0..2 {
        store.append(id(n), batch_of(&[0], 10), LOCAL).await.expect("acked");
        flush(&store, id(n)).await;
    }
    store
}

/// Appends records of these sizes to a partition, each after the answer for the one before. Returns for each whether it
/// was written directly.
async fn are_direct<const N: usize>(store: &Store, n: u32, sizes: [usize; N]) -> [bool; N] {
    let mut found = [false; N];
    for (is_direct, size) in found.iter_mut().zip(sizes) {
        let (before, next) =
            (store.stats().direct_writes, store.log(id(n)).local_end_offsets().expect("loaded").log_end);
        store.append(id(n), batch_of(&[next.0 as u64], size), LOCAL).await.expect("acked");
        *is_direct = store.stats().direct_writes > before;
    }
    found
}

#[test]
fn medium_batches_are_written_once_if_more_come() {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open_with(&node, small_config()).await;
        let sizes = [MEDIUM, MEDIUM, MEDIUM, 11 << 10, MEDIUM];
        assert_eq!(are_direct(&store, 0, sizes).await, [false, true, true, false, true]);
    });
    node.crash();
    node.restart();
    let found = with_store(&world, &node, async |store| read_all(&store, id(0), 0, 100_000).await);
    assert_eq!(found, (0..6).map(|n| (n, n as u64)).collect::<Vec<_>>());
}

#[test]
fn medium_batches_that_come_together_share_a_commit() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_with(&node, small_config()).await;
        assert_eq!(are_direct(&store, 0, [MEDIUM; 2]).await, [false, true]);
        let append = |n, size| store.append(id(n), batch_of(&[0], size), LOCAL);
        for [first, second] in [[(0, MEDIUM), (1, 10)], [(1, 10), (0, MEDIUM)]] {
            let answers = join(append(first.0, first.1), append(second.0, second.1)).await;
            assert!(answers.0.is_ok() && answers.1.is_ok());
        }
        assert_eq!(store.stats().direct_writes, 1);
    });
}

#[test]
fn a_medium_batch_does_not_wait_for_other_files() {
    let (world, node) = world(3);
    world.block_on(async {
        let store = open_with(&node, LogConfig { segment_bytes: 60 << 10, ..small_config() }).await;
        assert_eq!(are_direct(&store, 0, [MEDIUM; 6]).await, [false, true, true, true, false, false], "a new segment");
        assert_eq!(are_direct(&store, 1, [MEDIUM; 2]).await, [false, true]);
        store.assign(spec(1, 1, small_config()));
        assert_eq!(are_direct(&store, 1, [MEDIUM]).await, [false], "a new leader epoch");
    });
}

#[test]
fn a_medium_batch_does_not_wait_for_other_writes() {
    for is_flush in [true, false] {
        let (world, node) = world(4);
        world.block_on(async {
            let store = open_with(&node, small_config()).await;
            assert_eq!(are_direct(&store, 0, [MEDIUM, MEDIUM, 10]).await, [false, true, false]);
            node.disk_faults(|f| f.stuck(DiskOp::Write, ".log"));
            let other = async {
                if is_flush {
                    flush(&store, id(0)).await;
                } else {
                    assert_eq!(are_direct(&store, 1, [2 * MEDIUM]).await, [true]);
                }
            };
            let medium = async {
                until_hit(&node).await;
                assert_eq!(are_direct(&store, 0, [MEDIUM]).await, [false]);
                node.disk_faults(|f| f.clear());
            };
            join(other, medium).await;
        });
    }
}

/// After a direct write without a sync, small batches would have to go the same way.
#[test]
fn medium_batches_without_a_sync_go_through_the_journal() {
    let (world, node) = world(5);
    world.block_on(async {
        let store = open_with(&node, LogConfig { durability: Durability::Written, ..small_config() }).await;
        assert_eq!(are_direct(&store, 0, [MEDIUM; 3]).await, [false; 3]);
    });
}
