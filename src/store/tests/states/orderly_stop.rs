//! Tests of partition states around an orderly stop: its time may be over before all partitions are closed, and a crash
//! may end it.

use super::{append, die, numbers, segment};
use crate::tests::harness::*;
use crate::tests::replicas::{open_as, replica, stored};
use crate::*;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::log_config::LogConfig;
use coreline_io::TaskGroup;
use coreline_io::sim::{CrashKind, DiskOp};
use futures_util::future::{Either, join, select};
use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

const PARTITIONS: u32 = 128;
const BATCHES: u64 = 10;
const VALUE_BYTES: usize = 4_000;

/// The time of a stop is over while it closes the first partitions. The next start reads the directories of these, and
/// has states of all others. To see it fail, let `close` always remove the states.
#[test]
fn a_stop_without_time_leaves_the_states_of_other_partitions() {
    let (world, node) = world(51);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), PARTITIONS, 0).await;
        for n in 0..PARTITIONS {
            for number in 0..BATCHES {
                // With a producer there is no mark: without a state, a load reads the whole segment.
                let batch = with_producer(&[number], VALUE_BYTES, Some((7, 0, number as i32)));
                store.append(id(n), batch, LOCAL).await.expect("acked");
            }
            flush(&store, id(n)).await;
        }
        node.disk_faults(|f| f.stuck(DiskOp::Sync, ".log"));
        store.shutdown_within(Duration::from_millis(100)).await.expect("stops");
        assert!(node.disk_faults(|f| f.hits()) > 0, "some partitions are being closed");
    });
    node.disk_faults(|f| f.clear());
    die(&node, CrashKind::Kill);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), PARTITIONS, 0).await;
        let known = (0..PARTITIONS)
            .filter(|n| store.common.partitions.get_active(id(*n)).expect("assigned").has_checkpoint.get())
            .count() as u32;
        let before = node.read_bytes();
        for n in 0..PARTITIONS {
            assert_eq!(store.log(id(n)).load_local_offsets().await.expect("loads").log_end, Offset(BATCHES as i64));
        }
        let (read, records) = (node.read_bytes() - before, u64::from(PARTITIONS) * BATCHES * VALUE_BYTES as u64);
        assert!((PARTITIONS / 2..PARTITIONS).contains(&known), "{known} states");
        assert!(read < records / 2, "{read} bytes are read, of {records}");
    });
}

/// Number of batches before the crash. They fill more than one segment.
const COUNT: u64 = 30;

/// ```text
/// state           000.log [ 0 ][ 1 ]
/// orderly stop    000.log [ 0 ][ 1 ][ 2 ] …   0nn.log [ n ] …    a crash ends it
/// next start      000.log [ 0 ][ 1 ][ 2 ] … [ n ] …              larger segments: no load may find the old 0nn.log
/// ```
/// Stops a node that has to flush most batches, and lets it crash `after` this time. Then checks two starts. Returns
/// true if the stop had ended before the crash.
fn crash_during_stop(after: Duration, how: CrashKind) -> bool {
    let (world, node) = world(52);
    let has_stopped = with_store(&world, &node, async |store| {
        store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        flush(&store, id(1)).await;
        append(&store, (0..2).map(|n| batch_of(&[n], 4_000))).await;
        flush(&store, id(0)).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        assert!(store.storage.locks.lock(&partition).await, "no flush comes before the stop");
        append(&store, (2..COUNT).map(|n| batch_of(&[n], 4_000))).await;
        assert!(partition.has_checkpoint.get());
        partition.with(|log| log.free_segments());
        let stop = store.shutdown_within(Duration::from_secs(1));
        match select(pin!(stop), pin!(world.handle().sleep(after))).await {
            Either::Left((stopped, _)) => {
                stopped.expect("stops");
                true
            }
            Either::Right(_) => false,
        }
    });
    die(&node, how);
    let expected: Vec<u64> = (0..=COUNT).collect();
    world.block_on(async {
        let options = dying_options(0, &Fatals::default());
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        store.assign(spec(0, 0, LogConfig { segment_bytes: 1 << 20, ..small_config() }));
        store.assign(spec(1, 0, small_config()));
        store.assignments_complete();
        append(&store, [batch_of(&[COUNT], 4_000)].into_iter()).await;
        assert_eq!(numbers(&store, 0).await, expected, "{how:?} after {after:?}");
        // The next start gets nothing from the journal.
        store.shutdown().await.expect("closes");
    });
    die(&node, how);
    with_store(&world, &node, async |store| {
        assert_eq!(numbers(&store, 0).await, expected, "second start, {how:?} after {after:?}");
        store.log(id(1)).load_local_offsets().await.expect("loads");
        assert_eq!(read_all(&store, id(1), 0, 10_000).await, [(0, 0)]);
    });
    has_stopped
}

/// To see it fail, let `StateCheckpoints::invalidate` return at once while the store closes.
#[test]
fn a_crash_at_any_moment_of_a_stop_loses_nothing() {
    for how in [CrashKind::Kill, CrashKind::PowerLoss] {
        let mut after = Duration::ZERO;
        while !crash_during_stop(after, how) {
            after += Duration::from_micros(100);
        }
        assert!(after > Duration::from_millis(1), "the stop took no longer than {after:?}");
    }
}

/// A flush may ask for a note at the same moment, and there is no room for it. To see it fail, let
/// `StateCheckpoints::serve` write the notes before it removes the file.
#[test]
fn a_full_disk_does_not_keep_the_states() {
    let (world, node) = world(53);
    with_store(&world, &node, async |store| {
        append(&store, [batch_of(&[0], 100)].into_iter()).await;
        flush(&store, id(0)).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        assert!(partition.has_checkpoint.get());
        node.disk_faults(|f| f.no_room(DiskOp::Write, checkpoints::states::file::STATES_FILE));
        let (ended, removed) =
            join(store.storage.files.invalidate(&partition), store.storage.states.remove_all()).await;
        let ended = ended.map(drop);
        assert!(ended.is_ok() && removed.is_ok(), "{ended:?} {removed:?}");
        assert!(!paths(&node).iter().any(|path| path.ends_with(checkpoints::states::file::STATES_FILE)));
    });
}

#[test]
fn a_truncation_needs_no_room_in_the_file_of_states() {
    let (world, node) = world(57);
    with_store(&world, &node, async |store| {
        append(&store, (0..3).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        assert!(store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
        node.disk_faults(|f| f.no_room(DiskOp::Write, checkpoints::states::file::STATES_FILE));
        assert_eq!(store.log(id(0)).truncate(Offset(1)).await.expect("cut").log_end, Offset(1));
        node.disk_faults(|f| f.clear());
    });
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0]));
}

/// The process ends right after a stop. To see it fail, let `close` pass over partitions with a turn.
#[test]
fn a_stop_waits_until_a_log_is_cut() {
    let (world, node) = world(54);
    with_store(&world, &node, async |store| {
        append(&store, (0..5).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        // The file with the leader epochs is the last one.
        node.disk_faults(|f| f.slow(DiskOp::Write, "leader-epoch", Duration::from_secs(1)));
        let is_cut = Cell::new(false);
        let cutting = async {
            store.log(id(0)).truncate(Offset(3)).await.expect("cut");
            is_cut.set(true);
        };
        let stopping = async {
            until_hit(&node).await;
            store.shutdown().await.expect("closes");
            assert!(is_cut.get(), "its files changed after the stop");
        };
        join(cutting, stopping).await;
    });
}

/// The stop begins while the truncation is journaled, and may come to the log before its files are cut. To see it fail, let
/// `close_partition` end if it cannot take the segments.
#[test]
fn a_stop_waits_for_a_log_that_is_cut_after_it_has_begun() {
    for seed in 0..20 {
        let (world, node) = world(seed);
        with_store(&world, &node, async |store| {
            append(&store, (0..5).map(|n| batch_of(&[n], 100))).await;
            flush(&store, id(0)).await;
            node.disk_faults(|f| f.slow(DiskOp::Write, ".journal", Duration::from_millis(5)));
            let (partition, cutting) = (store.common.partitions.get_active(id(0)).expect("assigned"), store.clone());
            let cut = async move { cutting.log(id(0)).truncate(Offset(3)).await };
            drop(node.runtime().spawn(TaskGroup::Requests, "cut", cut));
            until(&node, || store.commits.is_busy()).await;
            store.shutdown_within(Duration::from_secs(10)).await.expect("closes");
            assert!(partition.is_ready(), "seed {seed}: its files change after the stop");
        });
    }
}

/// ```text
/// follower     [ 0 ‥ 5 ] ── truncated ──▶ [ 0 ‥ 2 ]    the node stops before that is durable
/// next start   [ 0 ‥ 2 ][ 7 ]                          a power loss must not bring 3 to 5 back in the place of 7
/// ```
/// A node that stops drops the task that asked for the truncation. To see it fail, let that task truncate the log itself.
#[test]
fn a_truncation_that_a_stop_interrupts_is_durable() {
    for seed in 0..10 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Leader, 1).await;
            append(&store, (0..6).map(|n| batch_of(&[n], 4_000))).await;
            flush(&store, id(0)).await;
            store.assign(replica(Role::Follower, 2, small_config()));
            let len = || node.file_contents(segment(0)).expect("a segment").len();
            let before = len();
            node.disk_faults(|f| f.slow(DiskOp::Sync, "0.log", Duration::from_secs(1)));
            let truncating =
                store.log(id(0)).truncate_to(LeaderEpoch(2), Diverged { epoch: LeaderEpoch(1), end: Offset(3) });
            let is_cut = until(&node, || len() < before);
            if let Either::Left((truncated, _)) = select(pin!(truncating), pin!(is_cut)).await {
                panic!("it is done before it is durable: {truncated:?}");
            }
            store.shutdown().await.expect("closes");
        });
        die(&node, CrashKind::Kill);
        node.disk_faults(|f| f.clear());
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Follower, 3).await;
            assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(3), LeaderEpoch(1))), "seed {seed}");
            let fetched = store.append_fetched(id(0), LeaderEpoch(3), stored(3, &[7], 3).into()).await;
            assert_eq!(fetched, Ok((Offset(4), LeaderEpoch(3))), "seed {seed}");
        });
        die(&node, CrashKind::PowerLoss);
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Alone, 4).await;
            assert_eq!(numbers(&store, 0).await, [0, 1, 2, 7], "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}
