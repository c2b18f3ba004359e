//! Tests of a flush after a crash that writes batches again, because the partition's state is older than the segment.

use super::{append, die, numbers};
use crate::tests::harness::*;
use crate::*;
use bytes::BytesMut;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::BLOCK;
use coreline_io::sim::{CrashKind, DiskOp, SimNode};
use futures_util::FutureExt;
use std::ops::Range;

/// Limit on what a flush writes between two group commits: two batches.
const PACE_BYTES: usize = 8 << 10;

/// Returns batches that do not end where a block ends.
fn batches(numbers: Range<u64>) -> impl Iterator<Item = BytesMut> {
    numbers.map(|number| batch_of(&[number], 3_100))
}

/// Opens a store without partitions. It flushes by itself only what it finds in the journal.
async fn open_paced(node: &SimNode) -> Store {
    let options =
        StoreOptions { flush_bytes: 1 << 20, flush_pace_bytes: PACE_BYTES, ..dying_options(0, &Fatals::default()) };
    LogStore::open(node.runtime(), options).await.expect("the store opens")
}

/// Flushes the batches 0 to 7. The journal and the segment list note it, but the state ends after batch 1. The batches from
/// 8 to `end` are only in the journal.
async fn flush_beyond_the_state(node: &SimNode, end: u64) {
    let store = open_paced(node).await;
    store.assign(spec(0, 0, small_config()));
    store.assignments_complete();
    append(&store, batches(0..2)).await;
    flush(&store, id(0)).await;
    append(&store, batches(2..8)).await;
    node.disk_faults(|f| f.no_room(DiskOp::Write, checkpoints::states::file::STATES_FILE));
    let partition = store.common.partitions.get_active(id(0)).expect("assigned");
    store.loader.flush_partition(&partition).await.expect_err("there is no room for the state");
    store.storage.lists.write().await;
    // The first of these group commits notes the flush.
    append(&store, batches(8..end)).await;
    node.disk_faults(|f| f.clear());
}

/// ```text
/// first process    [ 0 ][ 1 ][ 2 ][ 3 ][ 4 ][ 5 ][ 6 ][ 7 ]   flushed; the journal notes it, but the state ends after 1
/// second process             [ 2 ][ 3 ]                       flushed again; it dies before it writes 4 and 5
/// third process    has no state, and goes by the journal's note: 4 must still be whole
/// ```
/// To see it fail, let `rest_of_block` return nothing.
#[test]
fn a_repeated_flush_leaves_the_next_batches_whole() {
    for how in [CrashKind::Kill, CrashKind::PowerLoss] {
        let (world, node) = world(59);
        world.block_on(flush_beyond_the_state(&node, 9));
        die(&node, how);
        world.block_on(async {
            let store = open_paced(&node).await;
            store.assign(spec(1, 0, small_config()));
            store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
            // The flush waits for this group commit before it writes more than the pace allows.
            node.disk_faults(|f| f.stuck(DiskOp::Sync, ".journal"));
            let hanging = store.append(id(1), batch_of(&[1], 100), LOCAL);
            store.assign(spec(0, 0, small_config()));
            store.assignments_complete();
            let partition = store.common.partitions.get_active(id(0)).expect("assigned");
            let flushed_end = || partition.with(|log| log.flushed_end());
            until(&node, || flushed_end().is_some_and(|end| end > 2)).await;
            // A deletion on a full disk does this.
            store.storage.states.remove_all().await.expect("removed");
            assert_eq!(flushed_end(), Some(4), "the flush has written one piece");
            assert!(hanging.now_or_never().is_none(), "its sync is not done");
        });
        node.disk_faults(|f| f.clear());
        die(&node, how);
        with_store(&world, &node, async |store| {
            assert_eq!(numbers(&store, 0).await, (0..9).collect::<Vec<_>>(), "{how:?}");
        });
    }
}

/// ```text
/// first process    [ 0 ][ 1 ][ 2 ][ 3 ][ 4 ][ 5 ][ 6 ][ 7 ]                       as above; 8 to 11 are only in the journal
/// second process             [ 2 ][ 3 ][ 4 ][ 5 ][ 6 ][ 7 ][ 8 ][ 9 ][ 10 ][ 11 ]   one write, without room for the end
/// third process    has no state, and expects a segment up to 7, as the segment list says
/// ```
/// To see it fail, let `piece_refused` take all batches for new ones.
#[test]
fn a_repeated_flush_without_room_leaves_what_was_flushed() {
    let (world, node) = world(60);
    world.block_on(flush_beyond_the_state(&node, 12));
    die(&node, CrashKind::Kill);
    world.block_on(async {
        let store = open_paced(&node).await;
        let used: u64 = node.files().iter().map(|(_, len)| len.next_multiple_of(BLOCK as u64)).sum();
        node.set_disk_capacity(Some(used));
        store.assign(spec(0, 0, small_config()));
        store.assignments_complete();
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.loader.flush_partition(&partition).await.expect_err("the segment cannot grow");
        assert_eq!(partition.with(|log| log.flushed_end()), Some(2));
        store.storage.states.remove_all().await.expect("removed");
    });
    node.set_disk_capacity(None);
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| {
        assert_eq!(numbers(&store, 0).await, (0..12).collect::<Vec<_>>());
    });
}

/// Otherwise a repeated flush would cut off what the file has after the end of a segment.
#[test]
fn segments_begin_where_they_did_before_a_crash() {
    let (world, node) = world(61);
    let open = async || {
        let store = open_paced(&node).await;
        store.assign(spec(0, 0, LogConfig { segment_ms: 100, segment_jitter_ms: 100, ..small_config() }));
        store.assignments_complete();
        store
    };
    let bases = |store: &Store| {
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        partition.with(|log| log.segments.iter().map(|segment| segment.base).collect::<Vec<_>>()).expect("loaded")
    };
    let before = world.block_on(async {
        let store = open().await;
        // Their timestamps are 10 ms apart.
        append(&store, (0..60).map(|n| batch_of(&[n * 10], 8))).await;
        bases(&store)
    });
    assert!(before.len() > 5, "{before:?}");
    die(&node, CrashKind::Kill);
    world.block_on(async {
        let store = open().await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(bases(&store), before);
    });
}
