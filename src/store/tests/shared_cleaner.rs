//! Stores that share the memory and the rate for compaction.

use super::harness::*;
use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::sim::SimNode;
use std::time::Duration;

const KEYS: u16 = 100;
const RATE: f64 = 100_000.0;

/// Opens stores with one partition each, which has every key twice. The map for one of them takes most of a buffer.
async fn open_dirty(node: &SimNode, stores: u16, dedupe_buffers: usize) -> Vec<Store> {
    let cleaner = CleanerOptions {
        dedupe_buffer_bytes: 6000,
        dedupe_buffers,
        io_buffer_bytes: 4096,
        bytes_per_second: RATE,
        ..CleanerOptions::default()
    };
    let (shared, mut opened) = (SharedCleaner::default(), Vec::new());
    for shard in 0..stores {
        let (cleaner, shared_cleaner) = (cleaner.clone(), shared.clone());
        let options = StoreOptions { cleaner, shared_cleaner, ..dying_options(shard, &Fatals::default()) };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        store.assign(spec(shard.into(), 0, LogConfig { compacted: true, ..small_config() }));
        store.assignments_complete();
        for key in (0..KEYS).chain(0..KEYS) {
            let mut batch = BatchBuilder::default();
            batch.push(NOW, Some(&key.to_be_bytes()), Some(&[0; 200]));
            let batch = BytesMut::from(&batch.build(Offset(0), LeaderEpoch(-1))[..]);
            let origin = AppendOrigin { acks: Acks::Local, now_ms: NOW };
            store.append(id(shard.into()), batch, origin).await.expect("acked");
        }
        opened.push(store);
    }
    opened
}

/// Compacts the partitions of these stores. Returns the bytes per second, and the most stores that were under way at a time.
async fn compact(node: &SimNode, stores: &[Store]) -> (f64, usize) {
    let (begun, mut most) = (node.runtime().now(), 0);
    for (store, n) in stores.iter().zip(0..) {
        store.log(id(n)).compact_now().await.expect("requested");
    }
    let stats = || stores.iter().map(|store| store.stats());
    while stats().any(|stats| stats.compactions == 0) {
        most = most.max(stats().filter(|stats| stats.compaction_read_bytes > 0 && stats.compactions == 0).count());
        node.runtime().sleep(Duration::from_millis(5)).await;
    }
    assert!(stats().all(|stats| stats.compacted_records == u64::from(KEYS)), "one pass is enough");
    let bytes: u64 = stats().map(|stats| stats.compaction_read_bytes + stats.compaction_written_bytes).sum();
    (bytes as f64 / node.runtime().now().since(begun).as_secs_f64(), most)
}

#[test]
fn cleanings_take_turns_with_the_whole_buffer_and_share_the_whole_rate() {
    for (dirty, buffers) in [(1, 1), (6, 1), (6, 2)] {
        let (world, node) = world(1);
        world.block_on(async {
            let stores = open_dirty(&node, 6, buffers).await;
            let (rate, most) = compact(&node, &stores[..dirty]).await;
            assert_eq!(most, buffers, "{dirty} with {buffers} buffers");
            assert!((0.7 * RATE..1.1 * RATE).contains(&rate), "{dirty} with {buffers} buffers: {rate} bytes/s");
        });
    }
}

#[test]
fn a_cleaner_that_waits_for_memory_delays_no_shutdown() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_dirty(&node, 1, 1).await.remove(0);
        let _all = store.common.options.shared_cleaner.request(6000, 6000);
        store.log(id(0)).compact_now().await.expect("requested");
        until(&node, || store.storage.cleaner_queue.is_cleaning(id(0))).await;
        store.shutdown().await.expect("closes");
        store.storage.cleaner_queue.has_left(id(0)).await;
        assert_eq!(store.stats().compaction_read_bytes, 0);
    });
}
