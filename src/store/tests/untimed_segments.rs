//! Tests of records without timestamps. Retention and compaction go by the age of the segment's file, `segment.ms` by
//! the time since the segment was begun.

use super::compaction::ten_batches_a_segment;
use super::harness::*;
use bytes::BytesMut;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::sim::SimNode;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);
const HOUR_MS: i64 = 3_600_000;

fn untimed(size: usize) -> BytesMut {
    one_record(-1, Some(b"key"), &vec![7; size])
}

async fn append(store: &Store, batches: usize, size: usize) {
    for _ in 0..batches {
        store.append(id(0), untimed(size), LOCAL).await.expect("acked");
    }
}

/// Returns the log start offset, if the log is loaded.
fn start(store: &Store) -> Option<i64> {
    store.log(id(0)).local_end_offsets().map(|ends| ends.log_start.0)
}

#[test]
fn they_go_by_the_age_of_their_files() {
    let (world, node) = world(81);
    let fatals = Fatals::default();
    let config = || Arc::new(LogConfig { retention_ms: 24 * HOUR_MS, ..small_config() });
    world.block_on(async {
        let rt = node.runtime();
        let store = open(&node, &fatals, 1, 0).await;
        store.reconfigure(id(0), config());
        // A segment holds two of these batches.
        append(&store, 5, 40 << 10).await;
        rt.sleep(23 * HOUR).await;
        assert_eq!(start(&store), Some(0));
        append(&store, 1, 40 << 10).await;
        rt.sleep(2 * HOUR).await;
        assert_eq!(start(&store), Some(4), "something new is in the last segment");
        store.shutdown().await.expect("closes");
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let rt = node.runtime();
        let store = open(&node, &fatals, 1, 1).await;
        store.reconfigure(id(0), config());
        rt.sleep(23 * HOUR).await;
        assert_eq!(start(&store), None, "it is not loaded before its time");
        rt.sleep(2 * HOUR).await;
        assert_eq!(start(&store), Some(6));
    });
}

#[test]
fn their_segment_is_closed_in_time() {
    let (world, node) = world(82);
    world.block_on(async {
        let rt = node.runtime();
        let store = open(&node, &Fatals::default(), 1, 0).await;
        store.reconfigure(id(0), Arc::new(LogConfig { segment_ms: HOUR_MS, ..small_config() }));
        let segments = || store.common.partitions.get_active(id(0)).expect("assigned").with(|log| log.segments.len());
        append(&store, 1, 100).await;
        rt.sleep(HOUR / 2).await;
        append(&store, 1, 100).await;
        assert_eq!(segments(), Some(1));
        rt.sleep(HOUR).await;
        assert_eq!(segments(), Some(1), "nothing is written");
        append(&store, 2, 100).await;
        assert_eq!(segments(), Some(2));
    });
}

#[test]
fn they_are_compacted_when_their_files_are_old_enough() {
    let (world, node) = world(83);
    world.block_on(async {
        let rt = node.runtime();
        let store = open(&node, &Fatals::default(), 0, 0).await;
        store.assign(spec(0, 0, LogConfig { min_compaction_lag_ms: HOUR_MS, ..ten_batches_a_segment() }));
        append(&store, 40, 700).await;
        let appended_ms = rt.wall_ms();
        let compacted = async || {
            store.log(id(0)).compact_now().await.expect("begins");
            rt.sleep(Duration::from_secs(60)).await;
            store.log(id(0)).compacted_end().expect("it was looked at").0
        };
        assert_eq!(compacted().await, 0, "all of it is too young");
        rt.sleep(2 * HOUR).await;
        assert!(compacted().await > 20);
        let first = PathBuf::from(format!("{}/topic0-0/{:020}.log", SimNode::DATA_DIR, 0));
        let written_ms = rt.modified_ms(&first).await.expect("the first segment is there");
        assert!(written_ms < appended_ms + HOUR_MS / 2, "what is left is as old as it was");
    });
}
