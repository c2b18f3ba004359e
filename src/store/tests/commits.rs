//! Tests of what counts as committed in a log that has other replicas, and of what must wait for that.

use super::harness::*;
use super::replicas::{append, bytes_of, catch_up, crash_all, ends, open_as, replica, stored, two_nodes};
use super::txn::{marker, produce_v, txn_batch};
use crate::*;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_formats::log::txn_marker::{EndTxnMarker, build_marker};
use coreline_io::sim::DiskOp;
use futures_util::FutureExt;
use futures_util::future::join;
use std::time::Duration;

/// By telling its new end to the leader, a follower acknowledges the records.
#[test]
fn a_follower_learns_its_new_end_once_it_is_committed() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 1).await;
        store.log(id(0)).committed_end().await.expect("loads");
        let mut appended = Box::pin(store.append_fetched(id(0), LeaderEpoch(1), stored(0, &[0], 1).into()));
        assert!(appended.as_mut().now_or_never().is_none());
        assert_eq!(appended.await, Ok((Offset(1), LeaderEpoch(1))));
        assert_eq!(ends(&store), (0, 0, 1));
    });
}

/// Other records are removed again if the disk is full.
#[test]
fn a_leader_sends_only_records_that_it_has_committed() {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, [0]).await;
        let read = async || {
            let asked = ReadRequest { isolation: Isolation::Replica, ..request(1, 10_000) };
            decode(&store.log(id(0)).read_local(asked).await.expect("it is in the log"))
        };
        let waiting = store.append(id(0), batch_of(&[1], 100), LOCAL);
        assert!(read().await.is_empty());
        waiting.await.expect("committed here");
        assert_eq!(read().await, [(1, 1)]);
    });
}

/// Until then, it does not know which of its old records stay. A follower that has them could drop them.
#[test]
fn a_new_leader_compares_logs_once_its_old_records_are_committed() {
    let (world, node) = world(3);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, [0]).await;
        let waiting = store.append(id(0), batch_of(&[1], 100), LOCAL);
        store.assign(replica(Role::Leader, 2, small_config()));
        let mut compared =
            Box::pin(store.log(id(0)).find_divergence(LeaderEpoch(2), (Offset(2), LeaderEpoch(1)), false));
        assert!(compared.as_mut().now_or_never().is_none());
        assert_eq!(compared.await, Ok(None), "the follower has the same records");
        waiting.await.expect("committed here");
    });
}

/// The journal still has the removed records. A large batch goes to the segment at once, and not through the journal.
#[test]
fn removed_records_do_not_come_back_behind_a_large_batch() {
    let (world, one, two) = two_nodes(4);
    let fatals = Fatals::default();
    let expected = world.block_on(async {
        let first = open_as(&one, &fatals, Role::Leader, 1).await;
        let second = open_as(&two, &fatals, Role::Follower, 1).await;
        append(&first, 0..5).await;
        catch_up(&first, &second, 1).await;
        second.assign(replica(Role::Leader, 2, small_config()));
        append(&second, 5..9).await;
        first.assign(replica(Role::Leader, 3, small_config()));
        second.assign(replica(Role::Follower, 3, small_config()));
        first.append(id(0), batch_of(&[5], 30 << 10), LOCAL).await.expect("committed here");
        catch_up(&first, &second, 3).await;
        assert_eq!(second.stats().direct_writes, 1);
        bytes_of(&first, 0).await
    });
    crash_all(&[&two]);
    world.block_on(async {
        let second = open_as(&two, &fatals, Role::Follower, 3).await;
        assert_eq!(second.log(id(0)).committed_end().await, Ok((Offset(6), LeaderEpoch(3))));
        assert_eq!(bytes_of(&second, 0).await, expected);
    });
    assert!(fatals.borrow().is_empty());
}

/// A follower removes what its leader lacks, and the leader dies before all files are cut. A producer sends one of the
/// removed batches again.
#[test]
fn a_log_that_leads_while_it_is_cut_does_not_acknowledge_what_goes() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        flush(&store, id(0)).await;
        store.assign(replica(Role::Follower, 2, small_config()));
        // The file with the leader epochs is the last one.
        node.disk_faults(|f| f.stuck(DiskOp::Write, "leader-epoch"));
        let elected = async {
            until_hit(&node).await;
            store.assign(replica(Role::Leader, 3, small_config()));
            assert!(store.log(id(0)).local_end_offsets().is_none(), "others would compare their logs with what goes");
            let again = store.append(id(0), with_producer(&[3], 100, Some((7, 0, 3))), LOCAL);
            node.disk_faults(|f| f.clear());
            again.await.expect("committed here")
        };
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(3) };
        let (_, appended) = join(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged), elected).await;
        assert_eq!(appended.base_offset, Offset(3));
        assert_eq!(ends(&store), (0, 0, 4), "the batch is there once more");
    });
    assert!(fatals.borrow().is_empty());
}

/// A reader waits for the disk when the log is cut.
#[test]
fn a_reader_does_not_notice_that_a_log_is_cut() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Alone, 1).await;
        append(&store, 0..5).await;
        store.shutdown().await.expect("closes");
    });
    crash_all(&[&node]);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Alone, 2).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        node.disk_faults(|f| f.stuck(DiskOp::Write, "segments-rewritten"));
        let reading = async {
            until_hit(&node).await;
            node.disk_faults(|f| f.clear());
            node.disk_faults(|f| {
                f.slow(DiskOp::Read, ".log", Duration::from_secs(1));
                // The file with the leader epochs is the last one.
                f.slow(DiskOp::Write, "leader-epoch", Duration::from_secs(5));
            });
            decode(&store.log(id(0)).read_local(request(0, 10_000)).await.expect("readable"))
        };
        let (cut, read) = join(store.log(id(0)).truncate(Offset(3)), reading).await;
        assert_eq!(cut.expect("cut").log_end, Offset(3));
        assert_eq!(read, [(0, 0), (1, 1), (2, 2)]);
    });
    assert!(fatals.borrow().is_empty());
}

/// The coordinator forgets a transaction once its markers are written.
#[test]
fn markers_wait_for_the_other_replicas() {
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        store.log(id(0)).committed_end().await.expect("loads");
        let mut written = Box::pin(store.write_txn_markers(vec![marker(0, (1, 0), 1, true)], NOW));
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(1), LeaderEpoch(1))));
        assert!(written.as_mut().now_or_never().is_none(), "the others may lack it");
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(1));
        assert!(matches!(written.await[..], [Ok(Offset(0))]));
    });
}

/// While the others are slow, the coordinator gets its answer too late, and sends the marker again. Each new one would
/// be as late.
#[test]
fn a_marker_that_comes_again_waits_for_the_first_one() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        store.log(id(0)).committed_end().await.expect("loads");
        let write = |coordinator_epoch: i32| {
            Box::pin(store.write_txn_markers(vec![marker(0, (1, 0), coordinator_epoch, true)], NOW))
        };
        drop(write(1));
        let mut again = write(1);
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(1), LeaderEpoch(1))));
        assert!(again.as_mut().now_or_never().is_none(), "the others may lack it");
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(1));
        assert!(matches!(again.await[..], [Ok(Offset(0))]));
        assert!(matches!(write(1).await[..], [Ok(_)]), "the first answer came a moment too late");
        assert_eq!(ends(&store), (0, 1, 1));

        let by_next_coordinator = write(2);
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(2), LeaderEpoch(1))));
        store.assign(replica(Role::Follower, 2, small_config()));
        assert!(matches!(by_next_coordinator.await[..], [Err(_)]));
        store.assign(replica(Role::Leader, 3, small_config()));
        let mut again = write(2);
        assert!(again.as_mut().now_or_never().is_none(), "the others may lack that of the last leader");
        store.log(id(0)).set_high_watermark(LeaderEpoch(3), Offset(2));
        assert!(matches!(again.await[..], [Ok(_)]));
        assert_eq!(ends(&store), (0, 2, 2));
    });
}

/// A coordinator writes markers of several partitions together, and waits for none of them longer than for those with other
/// replicas. The disk may be slower than that.
#[test]
fn a_marker_that_comes_again_waits_for_the_disk() {
    let (world, node) = world(9);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Alone, 1).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        let write = || store.write_txn_markers(vec![marker(0, (1, 0), 1, true)], NOW);
        drop(write());
        assert!(matches!(write().await[..], [Ok(Offset(0))]), "another one would be as late");
        assert!(matches!(write().await[..], [Ok(Offset(1))]), "the first one is committed: it is as in Kafka");
    });
}

/// Older producers have the same epoch in all transactions, so their markers are equal.
#[test]
fn a_marker_is_written_whenever_it_ends_a_transaction() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        let write = || store.write_txn_markers(vec![marker(0, (1, 0), 1, true)], NOW);
        for sequence in 0..2 {
            let records = txn_batch(&[0], 10, (1, 0, sequence));
            produce_v(&store, id(0), records, false).await.expect("committed here");
            drop(write());
        }
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(4), LeaderEpoch(1))));

        // The next leader lacks the second marker.
        store.assign(replica(Role::Follower, 2, small_config()));
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(3) };
        assert_eq!(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await, Ok((Offset(3), LeaderEpoch(1))));
        store.assign(replica(Role::Leader, 3, small_config()));
        let written = write();
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(4), LeaderEpoch(3))));
        store.log(id(0)).set_high_watermark(LeaderEpoch(3), Offset(4));
        assert!(matches!(written.await[..], [Ok(Offset(3))]));
        assert_eq!(store.log(id(0)).local_end_offsets().expect("loaded").last_stable, Offset(4));
    });
}

#[test]
fn a_follower_syncs_markers_whatever_the_durability() {
    let (world, node) = world(6);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 1).await;
        let config = LogConfig { durability: Durability::Written, ..small_config() };
        store.assign(replica(Role::Follower, 1, config));
        store.log(id(0)).committed_end().await.expect("loads");
        let not_durable = async |records: Vec<u8>| {
            store.append_fetched(id(0), LeaderEpoch(1), records.into()).await.expect("committed here");
            store.stats().not_durable_bytes
        };
        assert!(not_durable(stored(0, &[0], 1)).await > 0);
        let end = EndTxnMarker { commit: true, coordinator_epoch: 1 };
        let committed = build_marker((ProducerId(7), ProducerEpoch(0)), end, Offset(1), LeaderEpoch(1), NOW);
        assert_eq!(not_durable(committed).await, 0);
    });
}
