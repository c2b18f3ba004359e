//! Tests of leaders that skip or delete the records which the object store has.

use super::harness::*;
use super::replicas::{append, crash_all, ends, open_as, replica};
use super::txn::{marker, produce_v, txn_batch};
use crate::*;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::log_config::{LogConfig, Tiering};
use coreline_io::sim::{DiskOp, SimNode};
use coreline_io::within;
use futures_util::future::join;
use std::time::Duration;

async fn open_tiered(node: &SimNode, fatals: &Fatals, epoch: i32) -> Store {
    let store = open_as(node, fatals, Role::Alone, epoch).await;
    store.assign(replica(Role::Alone, epoch, LogConfig { tiering: Some(Tiering::default()), ..small_config() }));
    store
}

#[test]
fn a_leader_continues_after_the_uploaded_records_also_after_a_crash() {
    for kept in [0, 3] {
        let ((world, node), fatals) = (world(kept), Fatals::default());
        world.block_on(async {
            let store = open_tiered(&node, &fatals, 1).await;
            append(&store, 0..kept).await;
            let skip = |end: u64| store.log(id(0)).skip_uploaded(LeaderEpoch(1), Offset(end as i64)..Offset(300));
            assert_eq!(skip(kept + 1).await, Ok(false), "the log does not end there");
            assert_eq!(skip(kept).await, Ok(true));
            assert_eq!(ends(&store), (300, 300, 300));
            append(&store, kept..kept + 2).await;
        });
        crash_all(&[&node]);
        world.block_on(async {
            let store = open_tiered(&node, &fatals, 2).await;
            let read = store.log(id(0)).read_local(request(300, usize::MAX)).await.expect("readable");
            assert_eq!(decode(&read), [(300, kept), (301, kept + 1)]);
            assert_eq!(ends(&store), (300, 302, 302));
        });
        assert!(fatals.borrow().is_empty());
    }
}

#[test]
fn the_last_segment_stays_on_a_full_disk_until_its_producers_are_saved() {
    for has_space_in_time in [false, true] {
        let ((world, node), fatals) = (world(2), Fatals::default());
        let batch = |number: u64| with_producer(&[number], 30_000, Some((7, 0, number as i32)));
        let has_segment = || paths(&node).iter().any(|path| path.ends_with("00000000000000000000.log"));
        world.block_on(async {
            let store = open_tiered(&node, &fatals, 1).await;
            for number in 0..3 {
                store.append(id(0), batch(number), LOCAL).await.expect("acked");
            }
            flush(&store, id(0)).await;
            node.disk_faults(|f| {
                f.no_room(DiskOp::Write, ".timeindex");
                f.no_room(DiskOp::Write, ".snapshot");
            });
            store.log(id(0)).advance_local_start(LeaderEpoch(1), Offset(3)).await.expect_err("there is no space");
            assert!(has_segment());
            if has_space_in_time {
                node.disk_faults(|f| f.clear());
                store.retention.retain_all().await;
                assert!(!has_segment());
            }
        });
        node.crash();
        node.disk_faults(|f| f.clear());
        node.restart();
        world.block_on(async {
            let store = open_tiered(&node, &fatals, 2).await;
            let again = store.append(id(0), batch(2), LOCAL).await.expect("a duplicate");
            assert_eq!((again.base_offset, ends(&store)), (Offset(2), (3, 3, 3)));
        });
        assert!(fatals.borrow().is_empty());
    }
}

#[test]
fn a_transaction_that_has_ended_before_a_skip_stays_so_after_a_crash() {
    let ((world, node), fatals) = (world(1), Fatals::default());
    world.block_on(async {
        let store = open_tiered(&node, &fatals, 1).await;
        // A segment ends within the transaction.
        for number in 0..4 {
            produce_v(&store, id(0), txn_batch(&[number], 40_000, (8, 0, number as i32)), false).await.expect("acked");
        }
        assert!(store.write_txn_markers(vec![marker(0, (8, 0), 1, true)], NOW).await[0].is_ok());
        assert_eq!(store.log(id(0)).skip_uploaded(LeaderEpoch(1), Offset(5)..Offset(300)).await, Ok(true));
        append(&store, 0..1).await;
    });
    crash_all(&[&node]);
    world.block_on(async {
        let store = open_tiered(&node, &fatals, 2).await;
        assert_eq!(store.log(id(0)).load_local_offsets().await.expect("loads").last_stable, Offset(301));
    });
}

#[test]
fn an_append_during_the_skip_prevents_it_or_follows_it() {
    let mut outcomes = std::collections::BTreeSet::new();
    for delay in 0..40 {
        let ((world, node), fatals) = (world(delay), Fatals::default());
        world.block_on(async {
            let store = open_tiered(&node, &fatals, 1).await;
            append(&store, 0..1).await;
            let late = async {
                node.runtime().sleep(Duration::from_micros(delay.pow(3))).await;
                append(&store, 1..2).await;
            };
            let (skipped, ()) =
                join(store.log(id(0)).skip_uploaded(LeaderEpoch(1), Offset(1)..Offset(300)), late).await;
            let offset = if skipped.expect("it leads") { 300 } else { 1 };
            assert_eq!(
                decode(&store.log(id(0)).read_local(request(offset, usize::MAX)).await.expect("readable")),
                [(offset, 1)]
            );
            outcomes.insert(offset);
        });
        assert!(fatals.borrow().is_empty());
    }
    assert_eq!(outcomes.len(), 2);
}

/// A round of flushes may wait for the log that is emptied, so the skip must not wait for any. Here, the round hangs at a disk.
#[test]
fn a_skip_gets_into_a_journal_that_waits_for_flushes() {
    // The journal's writer waits for memory, or for space in the ring.
    for unflushed_bytes_max in [64 << 10, 16 << 20] {
        let (world, node) = world(13);
        world.block_on(async {
            let (rt, options) = (node.runtime(), dying_options(0, &Fatals::default()));
            let opening = LogStore::open(rt.clone(), StoreOptions { unflushed_bytes_max, ..options });
            let store = opening.await.expect("the store opens");
            store.assign(replica(Role::Alone, 1, LogConfig { tiering: Some(Tiering::default()), ..small_config() }));
            store.assign(spec(1, 1, small_config()));
            store.assignments_complete();
            store.log(id(0)).committed_end().await.expect("loads");
            node.disk_faults(|f| f.stuck(DiskOp::Write, "topic1-0"));
            let append = || store.append(id(1), batch_of(&[0], 4_000), LOCAL);
            while within(&rt, Duration::from_secs(1), append()).await.is_some() {}
            let skipping = store.log(id(0)).skip_uploaded(LeaderEpoch(1), Offset(0)..Offset(300));
            assert_eq!(within(&rt, Duration::from_secs(10), skipping).await, Some(Ok(true)), "{unflushed_bytes_max}");
        });
    }
}

/// The timeout for the object store ends such a call, and so does a mirror that gets new settings.
#[test]
fn a_deletion_that_is_given_up_does_not_hold_up_flushes() {
    for is_local_retention in [false, true] {
        let mut outcomes = std::collections::BTreeSet::new();
        for patience in 0..100 {
            let ((world, node), fatals) = (world(patience), Fatals::default());
            world.block_on(async {
                let (store, rt) = (open_tiered(&node, &fatals, 1).await, node.runtime());
                for number in 0..8 {
                    store.append(id(0), batch_of(&[number], 30_000), LOCAL).await.expect("acked");
                }
                node.disk_faults(|f| f.slow(DiskOp::Meta, "topic0-0", Duration::from_millis(1)));
                let deleting = async {
                    match is_local_retention {
                        true => store.log(id(0)).advance_local_start(LeaderEpoch(1), Offset(8)).await,
                        false => store.log(id(0)).delete_local_records(Offset(8)).await.map(drop),
                    }
                };
                let deleted = within(&rt, Duration::from_micros(10 * patience.pow(2)), deleting).await;
                outcomes.insert(deleted.transpose().expect("it leads").is_some());
                append(&store, 0..1).await;
                let flushed = within(&rt, Duration::from_secs(60), flush(&store, id(0))).await;
                assert!(flushed.is_some(), "local retention: {is_local_retention}, patience: {patience}");
            });
            assert!(fatals.borrow().is_empty());
        }
        assert_eq!(outcomes.len(), 2, "some calls must be given up, and some must finish");
    }
}
