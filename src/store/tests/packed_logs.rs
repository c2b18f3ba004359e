//! Tests that idle logs are packed, and lose nothing by it. The simulations pack every log that they can, too.

use super::harness::*;
use super::txn::{produce_v, txn_batch};
use crate::*;
use coreline_formats::ids::{Offset, ProducerEpoch, ProducerId};
use coreline_io::sim::SimNode;

/// Opens a store of two partitions, which keeps no flushed batches in memory.
async fn open_packing_above(node: &SimNode, pack_above_partitions: usize) -> Store {
    let options = StoreOptions { cache_bytes_max: 0, pack_above_partitions, ..dying_options(0, &Fatals::default()) };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    (0..2).for_each(|n| store.assign(spec(n, 0, small_config())));
    store.assignments_complete();
    store
}

fn packed_bytes(store: &Store) -> Option<usize> {
    store.common.partitions.get_active(id(0)).expect("assigned").packed_bytes()
}

fn described(store: &Store) -> String {
    store.common.partitions.get_active(id(0)).expect("assigned").with(|log| format!("{log:?}")).expect("loaded")
}

/// Appends the record `number` of an idempotent producer, and returns its offset.
async fn append(store: &Store, number: u64) -> Offset {
    let batch = with_producer(&[number], 100, Some((7, 0, number as i32)));
    store.append(id(0), batch, LOCAL).await.expect("acked").base_offset
}

#[test]
fn a_log_is_packed_once_its_batches_have_left_the_memory() {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open_packing_above(&node, 1).await;
        append(&store, 0).await;
        store.retention.retain_all().await;
        assert_eq!(packed_bytes(&store), None, "only the journal has its batch");
        flush(&store, id(0)).await;
        store.retention.retain_all().await;
        assert!(packed_bytes(&store).is_some_and(|bytes| bytes <= 128), "{:?}", packed_bytes(&store));

        let survey = store.survey(0, |_| true, &async || {}).await;
        assert_eq!(survey.logs.get(&id(0)).map(|log| log.log_end), Some(1));
        assert!(packed_bytes(&store).is_some(), "metrics leave it packed");
        assert_eq!(read_all(&store, id(0), 0, 1 << 20).await, [(0, 0)]);
        assert_eq!(packed_bytes(&store), None, "a reader will come again");
    });
}

#[test]
fn a_shard_with_few_partitions_packs_none() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_packing_above(&node, 2).await;
        append(&store, 0).await;
        flush(&store, id(0)).await;
        store.retention.retain_all().await;
        assert_eq!(packed_bytes(&store), None);
    });
}

#[test]
fn a_packed_log_knows_all_that_it_knew() {
    let (world, node) = world(3);
    world.block_on(async {
        let store = open_packing_above(&node, 0).await;
        for number in 0..8 {
            append(&store, number).await;
        }
        produce_v(&store, id(0), txn_batch(&[8], 8, (8, 0, 0)), false).await.expect("acked");
        let asked =
            TxnProducer { producer_id: ProducerId(9), producer_epoch: ProducerEpoch(0), base_sequence: 0, v2: false };
        store.log(id(0)).txn_state(asked, NOW).await.expect("a state");
        flush(&store, id(0)).await;
        let before = described(&store);
        store.retention.retain_all().await;
        assert!(packed_bytes(&store).is_some());
        assert_eq!(described(&store), before);
        // A snapshot of the producers would have only the last batch.
        assert_eq!(append(&store, 4).await, Offset(4), "it is sent again");
        assert_eq!(append(&store, 8).await, Offset(9));
        assert_eq!(
            store.log(id(0)).local_end_offsets().expect("loaded").last_stable,
            Offset(8),
            "the transaction is open"
        );
    });
}

#[test]
fn a_log_with_many_producers_is_not_packed() {
    let (world, node) = world(4);
    world.block_on(async {
        let store = open_packing_above(&node, 0).await;
        for producer in 0..100 {
            store.append(id(0), with_producer(&[1], 8, Some((producer, 0, 0))), LOCAL).await.expect("acked");
        }
        flush(&store, id(0)).await;
        store.retention.retain_all().await;
        assert_eq!(packed_bytes(&store), None);
        assert_eq!(store.log(id(0)).producers().await.expect("loaded").len(), 100);
    });
}

#[test]
fn an_append_that_waits_for_other_replicas_keeps_its_log_unpacked() {
    let (world, node) = world(5);
    world.block_on(async {
        let store = open_packing_above(&node, 0).await;
        store.assign(PartitionSpec { role: Role::Leader, ..spec(0, 1, small_config()) });
        let waiting = store.append(id(0), batch_of(&[0], 100), AppendOrigin { acks: Acks::All, now_ms: NOW });
        until(&node, || store.log(id(0)).local_end_offsets().is_some_and(|ends| ends.committed == Offset(1))).await;
        flush(&store, id(0)).await;
        store.retention.retain_all().await;
        assert_eq!(packed_bytes(&store), None);
        store.assign(spec(0, 2, small_config()));
        assert_eq!(waiting.await.expect("acked").base_offset, Offset(0));
    });
}
