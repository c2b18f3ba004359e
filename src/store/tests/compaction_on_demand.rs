//! Tests compaction on demand: the answer to the request, and when the compaction is reported as done.

use super::harness::*;
use super::replicas::bytes_of;
use crate::*;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_io::sim::{DiskOp, SimNode, SimWorld};
use std::sync::Arc;
use std::time::Duration;

fn config() -> LogConfig {
    // With this ratio the cleaner compacts only on demand.
    LogConfig { compacted: true, min_cleanable_dirty_ratio: Ratio::new(1.0), ..small_config() }
}

async fn open_compacted(node: &SimNode) -> Store {
    let store = open(node, &Fatals::default(), 0, 0).await;
    store.assign(spec(0, 0, config()));
    store
}

/// Appends five records of one key.
async fn produce(store: &Store) {
    for n in 0..5 {
        store.append(id(0), one_record(NOW + n, Some(b"key"), b"value"), LOCAL).await.expect("acked");
    }
}

async fn done(world: &SimWorld, store: &Store) -> CompactionState {
    for _ in 0..1000 {
        let state = store.log(id(0)).compaction_state().await.expect("a state");
        if !state.pending {
            return state;
        }
        world.handle().sleep(Duration::from_millis(100)).await;
    }
    panic!("not done after a hundred seconds");
}

/// The first request reads the cleaner's checkpoint, which takes a while. Records that are appended in the meantime are
/// compacted, too, if the high watermark in the answer includes them.
#[test]
fn the_end_that_is_named_is_reached() {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open_compacted(&node).await;
        store.log(id(0)).load_local_offsets().await.expect("loaded");
        node.disk_faults(|f| f.slow(DiskOp::Read, "cleaner-offset", Duration::from_secs(5)));
        let (begun, ()) = futures_util::join!(store.log(id(0)).compact_now(), produce(&store));
        let begun = begun.expect("begun");
        assert!(begun.pending && begun.high_watermark == Offset(5), "{begun:?}");
        let ended = done(&world, &store).await;
        assert!(ended.compacted_end >= begun.high_watermark, "asked at {begun:?}, done at {ended:?}");
    });
}

/// A second request arrives just before the first one is done. The end of the first compaction must not be reported as
/// the end of the second.
#[test]
fn a_later_wish_is_not_forgotten_with_an_earlier_one() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_compacted(&node).await;
        produce(&store).await;
        store.log(id(0)).compact_now().await.expect("begun");
        let ended = done(&world, &store).await;
        assert_eq!(ended.compacted_end, Offset(5));
        // Request the same end again. There is nothing to compact, but the cleaner needs at least 5 s to find that out:
        // it reads a time index because of the compaction lag.
        node.disk_faults(|f| f.slow(DiskOp::Read, ".timeindex", Duration::from_secs(5)));
        store.reconfigure(id(0), Arc::new(LogConfig { min_compaction_lag_ms: 1, ..config() }));
        store.log(id(0)).compact_now().await.expect("begun");
        until_hit(&node).await;
        produce(&store).await;
        let begun = store.log(id(0)).compact_now().await.expect("begun");
        assert_eq!(begun.high_watermark, Offset(10));
        let ended = done(&world, &store).await;
        assert!(ended.compacted_end >= begun.high_watermark, "asked at {begun:?}, done at {ended:?}");
    });
}

#[test]
fn a_request_removes_an_expired_tombstone_without_a_new_record() {
    let (world, node) = world(7);
    world.block_on(async {
        let store = open_compacted(&node).await;
        let tombstone = BatchBuilder::default().push(NOW, Some(b"customer"), None).build(Offset(0), LeaderEpoch(-1));
        store.append(id(0), tombstone[..].into(), LOCAL).await.expect("acked");
        for has_expired in [false, true] {
            store.log(id(0)).compact_now().await.expect("begun");
            done(&world, &store).await;
            let has_key = |path: &String| {
                node.file_contents(path).is_some_and(|file| file.windows(8).any(|at| at == b"customer"))
            };
            assert_eq!(paths(&node).iter().filter(|path| path.ends_with(".log")).any(has_key), !has_expired);
            node.jump_clock_ms(config().delete_retention_ms + 1);
        }
    });
}

#[test]
fn nobody_waits_for_a_topic_that_is_no_longer_compacted() {
    let (world, node) = world(3);
    world.block_on(async {
        let store = open_compacted(&node).await;
        produce(&store).await;
        assert!(store.log(id(0)).compact_now().await.expect("begun").pending);
        store.reconfigure(id(0), Arc::new(small_config()));
        assert_eq!(done(&world, &store).await.compacted_end, Offset(0));
    });
}

/// Otherwise the request would count as done, although the old values are still there.
#[test]
fn a_request_outlasts_a_move_whether_it_fails_or_not() {
    for end in ["put back", "taken back", "moved"] {
        let (world, node) = world(3);
        world.block_on(async {
            let mut store = open_compacted(&node).await;
            produce(&store).await;
            assert!(store.log(id(0)).compact_now().await.expect("begun").pending);
            let withdrawn = store.withdraw(id(0)).expect("it is here");
            world.handle().sleep(Duration::from_secs(60)).await;
            if end == "put back" {
                store.put_back(withdrawn);
            } else {
                let handed = store.hand_over(withdrawn).await.expect("handed over");
                if end == "taken back" {
                    assert!(store.log(id(0)).take_back());
                } else {
                    store = LogStore::open(node.runtime(), dying_options(1, &Fatals::default())).await.expect("opens");
                    store.assignments_complete();
                    store.expect(id(0), handed);
                    store.assign(spec(0, 0, config()));
                }
            }
            assert_eq!(done(&world, &store).await.compacted_end, Offset(5), "{end}");
        });
    }
}

/// The next leader may have others in their place. The compaction goes on when the other replicas have them, too.
#[test]
fn records_above_the_high_watermark_stay() {
    let (world, node) = world(4);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        store.assign(PartitionSpec { role: Role::Leader, ..spec(0, 0, config()) });
        produce(&store).await;
        let produced = bytes_of(&store, 0).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(0), Offset(2));
        store.log(id(0)).compact_now().await.expect("begun");
        world.handle().sleep(Duration::from_secs(60)).await;
        let state = store.log(id(0)).compaction_state().await.expect("a state");
        assert!(state.pending && state.compacted_end == Offset(0), "{state:?}");
        assert!(bytes_of(&store, 0).await == produced);
        store.log(id(0)).set_high_watermark(LeaderEpoch(0), Offset(5));
        assert_eq!(done(&world, &store).await.compacted_end, Offset(5));
        assert!(bytes_of(&store, 0).await != produced);
    });
}

/// The second compaction joins two segments of one record. A search during its swap reads the time index of the first
/// one, and has checked it when that name already belongs to the new index. If the old one stayed in memory, searches
/// would skip what came from the second segment.
#[test]
fn a_search_during_a_swap_leaves_no_old_index_behind() {
    let (world, node) = world(5);
    world.block_on(async {
        let store = open_compacted(&node).await;
        for n in 0..2_i64 {
            let record = one_record(NOW + 10 * n, Some(&n.to_be_bytes()), b"value");
            store.append(id(0), record, LOCAL).await.expect("acked");
            if n == 0 {
                store.log(id(0)).compact_now().await.expect("begun");
                done(&world, &store).await;
            }
        }
        // The time index is renamed after one second, and checked after two: the other index is read for that.
        node.disk_faults(|f| {
            f.slow(DiskOp::Meta, ".timeindex.cleaned", Duration::from_secs(1));
            f.slow(DiskOp::Read, ".index", Duration::from_secs(2));
            f.slow(DiskOp::Meta, ".log.cleaned", Duration::from_secs(10));
        });
        store.log(id(0)).compact_now().await.expect("begun");
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        until(&node, || partition.with(|log| log.is_renaming()) == Some(true)).await;
        for when in ["during", "after"] {
            let found = store
                .log(id(0))
                .list_local_offset(OffsetQuery::Timestamp(NOW + 10), None, Offset(0))
                .await
                .expect("an answer");
            assert_eq!(found.map(|found| found.offset), Some(Offset(1)), "{when} the swap");
            done(&world, &store).await;
        }
        assert_eq!(partition.with(|log| log.segments.len()), Some(2), "two were joined, and one is active");
    });
}

/// With the longest `log.cleaner.backoff.ms`, only compactions on demand begin. Fails if the next attempt is in the past
/// then: the cleaner would try it again and again.
#[test]
fn a_full_disk_is_not_asked_all_the_time_with_the_longest_backoff() {
    let (world, node) = world(6);
    world.block_on(async {
        let cleaner = CleanerOptions { backoff: Duration::from_millis(i64::MAX as u64), ..CleanerOptions::default() };
        let options = StoreOptions { cleaner, ..dying_options(0, &Fatals::default()) };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        store.assign(spec(0, 0, config()));
        produce(&store).await;
        node.disk_faults(|f| f.no_room(DiskOp::Write, ".cleaned"));
        store.log(id(0)).compact_now().await.expect("begun");
        until_hit(&node).await;
        world.handle().sleep(Duration::from_secs(10)).await;
        assert!(node.disk_faults(|f| f.hits()) < 10);
    });
}
