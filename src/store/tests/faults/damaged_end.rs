//! Tests of damage near the end of a log. After a crash, a load must not take it for the end if acknowledged records
//! follow.

use super::super::harness::*;
use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::Offset;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::BLOCK;
use coreline_io::sim::SimNode;
use futures_util::future::join_all;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

/// Returns a batch of an idempotent producer: a load reads the whole segment for those, without a mark.
fn batch(number: u64, size: usize) -> BytesMut {
    with_producer(&[number], size, Some((7, 0, number as i32)))
}

async fn append(store: &Store, numbers: Range<u64>) {
    for number in numbers {
        store.append(id(0), batch(number, 1_000), LOCAL).await.expect("acked");
    }
}

/// Returns the path of a file of the first segment.
fn file(ending: &str) -> PathBuf {
    PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join(format!("00000000000000000000.{ending}"))
}

/// Kills the process, and damages a record of the segment, which has batches of this size. Returns what the file had
/// before, and what it has now.
fn damage(node: &SimNode, number: usize, size: usize) -> [Vec<u8>; 2] {
    restart(node);
    remove_states(node);
    let good = node.file_contents(file("log")).expect("a segment");
    let (mut damaged, length) = (good.clone(), batch(0, size).len());
    // A byte of its value.
    damaged[(number + 1) * length - 4] ^= 1;
    node.put_file(file("log"), &damaged);
    [good, damaged]
}

/// The device may only have sent a wrong bit. In the last case, the journal still has the log start, too. To see it
/// fail, check the records after the files are settled, or let `has_rest` return false.
#[test]
fn nothing_is_cut_off_while_records_are_missing() {
    const START: &str = "log start offset in log-start-offset-checkpoint is 5:";
    for (case, sign) in ["the journal continues at offset 10", START, START].into_iter().enumerate() {
        let (world, node) = world(12);
        with_store(&world, &node, async |store| {
            let delete = async || {
                store.log(id(0)).delete_local_records(Offset(5)).await.expect("deleted");
                flush(&store, id(0)).await;
            };
            append(&store, 0..10).await;
            flush(&store, id(0)).await;
            if case == 1 {
                delete().await;
            }
            // The journal uses all of its files again.
            for number in 0..100 {
                store.append(id(1), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
            }
            match case {
                0 => append(&store, 10..13).await,
                2 => delete().await,
                _ => {}
            }
        });
        let [good, damaged] = damage(&node, 3, 1_000);
        with_store(&world, &node, async |store| {
            for _ in 0..2 {
                let error = store.log(id(0)).load_local_offsets().await.expect_err(sign);
                assert!(error.message.contains(sign), "{error}");
            }
            assert!(node.file_contents(file("log")).is_some_and(|now| now == damaged), "{sign}: the file has changed");
            node.put_file(file("log"), &good);
            // The flusher may have begun another load before.
            while store.log(id(0)).load_local_offsets().await.is_err() {}
            let expected = if case == 0 { 0..13 } else { 5..10 };
            let found = read_all(&store, id(0), expected.start, 10_000).await;
            assert_eq!(found, expected.map(|n| (n, n as u64)).collect::<Vec<_>>(), "{sign}");
        });
    }
}

/// Opens a store in which each batch but the first has an entry in the index, of which whole blocks are written.
async fn open_indexed(node: &SimNode) -> Store {
    let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("the store opens");
    store.assign(spec(0, 0, LogConfig { index_interval_bytes: 1, ..small_config() }));
    store.assignments_complete();
    store
}

/// Many batches at once go past the journal. Otherwise it has all of them, and nothing is missing.
#[test]
fn what_the_index_names_is_missed() {
    let batches = 600;
    for (at_once, accepts_loss) in [(batches, false), (batches, true), (batches / 4, false)] {
        let (world, node) = world(13);
        world.block_on(async {
            let store = open_indexed(&node).await;
            for first in (0..batches).step_by(at_once as usize) {
                let appends = (first..first + at_once).map(|number| store.append(id(0), batch(number, 8), LOCAL));
                assert!(join_all(appends).await.iter().all(Result::is_ok));
            }
            flush(&store, id(0)).await;
        });
        assert_eq!(node.file_contents(file("index")).map(|index| index.len()), Some(BLOCK));
        let [good, _] = damage(&node, 100, 8);
        world.block_on(async {
            let store = open_indexed(&node).await;
            if at_once == batches {
                let error = store.log(id(0)).load_local_offsets().await.expect_err("records are missing");
                assert!(error.message.contains("the index contains offset 512"), "{error}");
                if accepts_loss {
                    assert!(node.remove_path(file("index")));
                } else {
                    node.put_file(file("log"), &good);
                }
            }
            let found = read_all(&store, id(0), 0, 10_000).await;
            assert_eq!(found.len() as u64, if accepts_loss { 100 } else { batches }, "{at_once} at once");
        });
    }
}

#[test]
fn corruption_of_direct_writes_is_noticed_although_no_group_commit_has_followed() {
    const SIZE: usize = 25_000;
    let (world, node) = world(14);
    with_store(&world, &node, async |store| {
        for number in 0..3 {
            store.append(id(0), batch(number, SIZE), LOCAL).await.expect("acked");
        }
        assert_eq!(store.stats().direct_writes, 3);
        node.runtime().sleep(Duration::from_secs(2)).await;
    });
    node.crash();
    node.restart();
    damage(&node, 1, SIZE);
    with_store(&world, &node, async |store| {
        let error = store.log(id(0)).load_local_offsets().await.expect_err("records are missing");
        assert!(error.message.contains("flushed up to offset 3"), "{error}");
    });
}
