//! Tests that the store forgets idle producers, whether or not others write to the partition.

use super::harness::*;
use super::txn::{produce_v, txn_batch};
use crate::*;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_formats::log::log_config::LogConfig;
use std::time::Duration;

const EXPIRATION: Duration = Duration::from_secs(86_400);

async fn known(store: &Store, n: u32) -> Vec<i64> {
    store.log(id(n)).producers().await.expect("loaded").iter().map(|p| p.producer_id.0).collect()
}

#[test]
fn an_idle_producer_is_forgotten_without_another_append() {
    let (world, node) = world(5);
    world.block_on(async {
        let rt = node.runtime();
        let store = open(&node, &Fatals::default(), 3, 0).await;
        let now = || AppendOrigin { acks: Acks::Local, now_ms: rt.wall_ms() };
        // All records have timestamps near NOW. The expiration counts from the time of the append, not from these
        // timestamps.
        for producer in 0..1_200 {
            store.append(id(0), with_producer(&[1], 8, Some((producer, 0, 0))), now()).await.expect("acked");
        }
        store.append(id(1), with_producer(&[1], 8, Some((7, 0, 0))), now()).await.expect("acked");
        produce_v(&store, id(1), txn_batch(&[2], 8, (8, 0, 0)), false).await.expect("acked");
        let asked =
            TxnProducer { producer_id: ProducerId(9), producer_epoch: ProducerEpoch(0), base_sequence: 0, v2: false };
        store.log(id(1)).txn_state(asked, rt.wall_ms()).await.expect("a state");
        rt.sleep(EXPIRATION / 2).await;
        assert_eq!((known(&store, 0).await.len(), known(&store, 1).await), (1_200, vec![7, 8]));
        store.append(id(0), with_producer(&[2], 8, Some((5, 0, 1))), now()).await.expect("acked");
        rt.sleep(EXPIRATION / 2 + Duration::from_secs(1_200)).await;
        assert_eq!(known(&store, 0).await, [5], "it wrote half a day ago");
        assert_eq!(known(&store, 1).await, [8], "its transaction is open");
        assert!(known(&store, 2).await.is_empty());
        let again = store.append(id(0), with_producer(&[3], 8, Some((5, 0, 2))), now()).await.expect("acked");
        assert_eq!(again.base_offset.0, 1_201);
    });
}

/// This process has not seen the topic return from the trash.
#[test]
fn a_producer_that_wrote_to_a_newer_namesake_continues_after_a_restart() {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        let send = async |number, sequence| {
            let append = async || store.append(id(0), with_producer(&[number], 8, Some((7, 0, sequence))), LOCAL).await;
            // A gap counts as real when it is repeated.
            append().await.is_ok() || append().await.is_ok()
        };
        assert!(send(0, 0).await);
        store.reconfigure(id(0), LogConfig { trashed_ms: Some(NOW + 1), ..small_config() }.into());
        assert_eq!([send(2, 50).await, send(3, 99).await], [true, false]);
        // A backfill has old timestamps, too, and must be told of a gap.
        let late = AppendOrigin { now_ms: NOW + 2 * EXPIRATION.as_millis() as i64, ..LOCAL };
        store.reconfigure(id(0), LogConfig { trashed_ms: Some(NOW + 10), ..small_config() }.into());
        for _ in 0..2 {
            assert!(store.append(id(0), with_producer(&[4], 8, Some((7, 0, 200))), late).await.is_err());
        }
    });
}
