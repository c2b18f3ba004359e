//! Tests of a recovery whose journal is much longer than the memory for unflushed records.

use super::harness::*;
use crate::*;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::sim::{SimNode, SimWorld};
use std::path::Path;

const BATCHES: u64 = 400;
const UNFLUSHED_BYTES: usize = 32 << 10;

async fn open_with_long_journal(node: &SimNode) -> Store {
    let options = StoreOptions {
        journal_file_bytes: 8 << 20,
        unflushed_bytes_max: UNFLUSHED_BYTES,
        ..dying_options(0, &Fatals::default())
    };
    LogStore::open(node.runtime(), options).await.expect("the store opens")
}

fn assign(store: &Store) {
    (0..2).for_each(|n| store.assign(spec(n, 0, LogConfig { segment_bytes: 8 << 20, ..small_config() })));
    store.assignments_complete();
}

/// Writes 800 KB to each of 2 partitions, all through one file of the journal, and kills the process.
fn crashed() -> (SimWorld, SimNode) {
    let (world, node) = world(21);
    world.block_on(async {
        let store = open_with_long_journal(&node).await;
        assign(&store);
        for (number, n) in (0..BATCHES).flat_map(|number| [(number, 0), (number, 1)]) {
            store.append(id(n), batch_of(&[number], 2_000), LOCAL).await.expect("acked");
        }
        assert!(store.storage.journal.held_bytes() > 2 * BATCHES * 2_000);
    });
    restart(&node);
    (world, node)
}

/// Opens the store again, checks the memory of its recovery, and reads all records.
fn recovers(world: &SimWorld, node: &SimNode) {
    world.block_on(async {
        let store = open_with_long_journal(node).await;
        let bytes = store.contents.batch_bytes();
        assert!(bytes <= 2 * UNFLUSHED_BYTES, "{bytes} bytes of batches are in memory");
        assign(&store);
        for n in 0..2 {
            let expected: Vec<_> = (0..BATCHES).map(|number| (number as i64, number)).collect();
            assert_eq!(read_all(&store, id(n), 0, 100_000).await, expected, "partition {n}");
            flush(&store, id(n)).await;
        }
        assert_eq!(store.storage.journal.all_live().next(), None, "the journal's files are free again");
    });
}

#[test]
fn flushed_batches_take_no_memory() {
    for has_states in [true, false] {
        let (world, node) = crashed();
        if !has_states {
            remove_states(&node);
        }
        recovers(&world, &node);
    }
}

#[test]
fn the_journal_still_mends_files_that_lack_flushed_batches() {
    let directory = Path::new(SimNode::DATA_DIR).join("topic0-0");
    let segment = directory.join("00000000000000000000.log");
    for is_lost in [false, true] {
        let (world, node) = crashed();
        remove_states(&node);
        if is_lost {
            assert!(node.remove_path(&directory));
        } else {
            let bytes = node.file_contents(&segment).expect("a segment");
            node.put_file(&segment, &bytes[..bytes.len() / 2]);
        }
        recovers(&world, &node);
    }
}

#[test]
fn a_refused_partition_moves_its_records_to_a_file_without_holding_them() {
    let (world, node) = crashed();
    remove_states(&node);
    let directory = Path::new(SimNode::DATA_DIR).join("topic0-0");
    let log_start = directory.join("log-start-offset-checkpoint");
    node.put_file(&log_start, b"corrupt");
    for _ in 0..2 {
        world.block_on(async {
            let store = open_with_long_journal(&node).await;
            assign(&store);
            let most = std::cell::Cell::new(0);
            let watch = async {
                loop {
                    most.set(most.get().max(store.contents.batch_bytes()));
                    node.runtime().sleep(std::time::Duration::from_micros(10)).await;
                }
            };
            let load = async { store.log(id(0)).load_local_offsets().await.expect_err("refused") };
            futures_util::future::select(std::pin::pin!(load), std::pin::pin!(watch)).await;
            assert!(most.get() <= 4 * UNFLUSHED_BYTES, "{} bytes of batches were in memory", most.get());
            store.shutdown().await.expect("closes");
        });
        restart(&node);
    }
    // The file has all records, so it mends even a lost directory.
    assert!(node.remove_path(&directory) && node.remove_path(Path::new(SimNode::DATA_DIR).join("segment-lists")));
    world.block_on(async {
        let store = open_with_long_journal(&node).await;
        assign(&store);
        assert_eq!(read_all(&store, id(0), 0, 100_000).await.len() as u64, BATCHES);
    });
}
