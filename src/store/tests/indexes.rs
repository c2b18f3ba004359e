//! Tests of missing, damaged and stale files: indexes, which the store rebuilds, and the clean mark of the journal.

use super::harness::*;
use super::txn::{marker, produce_v, txn_batch};
use crate::*;
use coreline_formats::ids::Offset;
use coreline_formats::log::index::{OffsetEntry, TimeEntry};
use coreline_io::sim::{DiskOp, SimNode};
use std::path::{Path, PathBuf};
use std::time::Duration;

async fn open_large(node: &SimNode, fatals: &Fatals) -> Store {
    let options = StoreOptions { rebuild_at_once_bytes_max: 1000, ..dying_options(0, fatals) };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    store.assign(spec(0, 0, small_config()));
    store.assignments_complete();
    store
}

fn files(node: &SimNode, suffix: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = node.files().into_iter().map(|f| f.0).filter(|p| p.to_string_lossy().ends_with(suffix));
    paths.map(|p| (p.clone(), node.file_contents(&p).expect("it is there"))).collect()
}

#[test]
fn indexes_of_large_segments_are_made_while_the_partition_is_read() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_large(&node, &fatals).await;
        for n in 0..60 {
            store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    let mut before: Vec<_> = [files(&node, ".index"), files(&node, ".timeindex")].concat();
    let active = before.iter().map(|(path, _)| path.file_stem().expect("named").to_owned()).max().expect("some");
    before.retain(|(path, _)| path.file_stem() != Some(&active));
    assert!(before.len() >= 4, "two segments are complete");
    before.iter().for_each(|(path, _)| assert!(node.remove_path(path)));
    restart(&node);
    world.block_on(async {
        let rt = node.runtime();
        let store = open_large(&node, &fatals).await;
        node.disk_faults(|f| f.slow(DiskOp::Write, "index", Duration::from_secs(10)));
        let began = rt.now();
        let expected: Vec<_> = (0..60).map(|n| (n as i64, n)).collect();
        assert_eq!(read_all(&store, id(0), 0, 9000).await, expected, "reads do not wait for it");
        let found =
            store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(NOW + 7), None, Offset(0)).await.expect("found");
        assert_eq!(found.map(|f| f.offset.0), Some(7), "nor does a search by time");
        assert!(rt.now().since(began) < Duration::from_secs(10), "it was not made yet");
        // A query for the largest timestamp waits until the index is rebuilt.
        let largest =
            store.log(id(0)).list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0)).await.expect("found");
        assert_eq!(largest.map(|f| f.offset.0), Some(59));
        assert!(rt.now().since(began) >= Duration::from_secs(10));
        node.disk_faults(|f| f.clear());
        until_rebuilt(&node, &store).await;
        store.shutdown().await.expect("closes");
    });
    for (path, bytes) in before {
        assert_eq!(node.file_contents(&path), Some(bytes), "{}", path.display());
    }
    assert!(fatals.borrow().is_empty());
}

/// Appends an aborted transaction, then enough batches to complete its segment.
async fn one_aborted(store: &Store) {
    produce_v(store, id(0), txn_batch(&[0], 100, (7, 0, 0)), false).await.expect("acked");
    store.write_txn_markers(vec![marker(0, (7, 0), 0, false)], NOW).await.pop().expect("one").expect("written");
    for n in 0..40 {
        store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
    }
}

#[test]
fn a_transaction_index_that_was_removed_alone_is_missed_and_made_again() {
    a_lost_transaction_index(&|node, path, _| assert!(node.remove_path(path)));
}

/// The file itself does not show that entries are missing, or that a number was changed.
#[test]
fn a_transaction_index_that_lost_entries_or_has_other_numbers_is_made_again() {
    a_lost_transaction_index(&|node, path, _| node.put_file(path, &[]));
    a_lost_transaction_index(&|node, path, before| {
        let mut other = before.to_vec();
        other[9] ^= 1;
        node.put_file(path, &other);
    });
}

fn a_lost_transaction_index(lose: &dyn Fn(&SimNode, &Path, &[u8])) {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    let aborted = |store: &Store| {
        let store = store.clone();
        async move {
            let read = ReadRequest { isolation: Isolation::ReadCommitted, ..request(0, 50_000) };
            store.log(id(0)).read_local(read).await.expect("readable").aborted.len()
        }
    };
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        one_aborted(&store).await;
        assert_eq!(aborted(&store).await, 1);
        store.shutdown().await.expect("closes");
    });
    let before = files(&node, ".txnindex");
    assert_eq!(before.len(), 1, "of the first segment, which is complete");
    lose(&node, before[0].0.as_ref(), &before[0].1);
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        assert_eq!(aborted(&store).await, 1);
    });
    assert_eq!(files(&node, ".txnindex"), before);
    assert!(fatals.borrow().is_empty());
}

/// The index is lost or damaged while the store runs. Reads must still succeed, and the index must be rebuilt.
#[test]
fn a_transaction_index_that_cannot_be_read_or_is_damaged_is_made_again() {
    for damage in 0..4 {
        let (world, node) = world(4);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            one_aborted(&store).await;
            store
                .loader
                .flush_partition(&store.common.partitions.get_active(id(0)).expect("assigned"))
                .await
                .expect("flushed");
            let (path, before) = files(&node, ".txnindex").pop().expect("of the first segment, which is complete");
            match damage {
                0 => assert!(node.remove_path(&path)),
                1 => node.put_file(&path, &before[..20]),
                2 => node.put_file(&path, &[]),
                _ => node.disk_faults(|f| f.fail_next(DiskOp::Read, ".txnindex")),
            }
            let read = ReadRequest { isolation: Isolation::ReadCommitted, ..request(0, 50_000) };
            assert_eq!(store.log(id(0)).read_local(read).await.expect("readable").aborted.len(), 1);
            assert_eq!(files(&node, ".txnindex"), [(path, before)]);
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// Otherwise searches by time would skip the records after it, and consumers would get those that were aborted.
#[test]
fn indexes_are_made_of_what_follows_a_damaged_batch_too() {
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for n in 0..5 {
            store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
        }
        one_aborted(&store).await;
        store.shutdown().await.expect("closes");
    });
    let value_of_the_third = 10_000..11_000;
    let first = format!("{}/topic0-0/00000000000000000000.log", SimNode::DATA_DIR);
    assert!(node.flip_bit(first, value_of_the_third));
    files(&node, "index").iter().for_each(|(path, _)| assert!(node.remove_path(path)));
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        let read = ReadRequest { isolation: Isolation::ReadCommitted, ..request(5, 50_000) };
        assert_eq!(store.log(id(0)).read_local(read).await.expect("readable").aborted.len(), 1);
        // The second search uses what a wrong index is replaced with.
        for _ in 0..2 {
            let found = store
                .log(id(0))
                .list_local_offset(OffsetQuery::Timestamp(NOW + 8), None, Offset(0))
                .await
                .expect("an answer");
            assert_eq!(found.map(|found| found.offset), Some(Offset(15)));
            until_rebuilt(&node, &store).await;
        }
    });
    assert!(fatals.borrow().is_empty());
}

/// The device may never read that segment again. Fetches would wait for ever, and each client that comes back begins another.
#[test]
fn nobody_waits_for_an_index_that_cannot_be_made() {
    for lost in [".txnindex", "index"] {
        let (world, node) = world(6);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            one_aborted(&store).await;
            for n in 40..60 {
                store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
            }
            flush(&store, id(0)).await;
            let read = ReadRequest { isolation: Isolation::ReadCommitted, ..request(0, 50_000) };
            assert_eq!(store.log(id(0)).read_local(read).await.expect("readable").aborted.len(), 1);
            // The records are still in memory after that, and the indexes are not.
            let partition = store.common.partitions.get_active(id(0)).expect("assigned");
            store.storage.files.forget_dir(&store.storage.files.dir(&partition));
            let first = "00000000000000000000.";
            let indexes = files(&node, lost).into_iter().filter(|(path, _)| path.to_string_lossy().contains(first));
            indexes.for_each(|(path, _)| assert!(node.remove_path(path)));
            node.disk_faults(|f| f.fail_every(DiskOp::Read, &format!("{first}log")));
            let error = store.log(id(0)).read_local(read).await.expect_err("nobody knows what was aborted");
            assert!(error.message.contains("cannot be rebuilt now"), "{error}");

            // Nor does the index of another segment.
            let next = partition.with(|log| (log.segments[1].base, log.segments.generation())).expect("loaded");
            store.storage.indexes.suspect_index(&partition, next.0, next.1, "a test");
            let is_rebuilding = || partition.with(|log| log.segments[1].is_rebuilding()).expect("loaded");
            assert!(is_rebuilding());
            until(&node, || !is_rebuilding()).await;

            node.disk_faults(|f| f.clear());
            until_rebuilt(&node, &store).await;
            assert_eq!(store.log(id(0)).read_local(read).await.expect("readable").aborted.len(), 1);
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The query neither waits for the next attempt to rebuild the indexes, nor fails until then.
#[test]
fn the_largest_timestamp_is_found_as_soon_as_its_segment_is_readable_again() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for n in 0..60 {
            store.append(id(0), batch_of(&[if n == 5 { 99 } else { n }], 4000), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        let has_failed = || partition.with(|log| log.segments[0].failed_rebuilds() > 0).expect("loaded");
        node.disk_faults(|f| f.fail_every(DiskOp::Read, "topic0-0/00000000000000000000."));
        let error = store
            .log(id(0))
            .list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0))
            .await
            .expect_err("unreadable");
        assert!(error.message.contains("00000000000000000000.log"), "{error}");
        until(&node, has_failed).await;

        node.disk_faults(|f| f.clear());
        let found =
            store.log(id(0)).list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0)).await.expect("readable");
        assert_eq!(found.map(|found| found.offset), Some(Offset(5)));
        assert!(has_failed(), "the indexes are not rebuilt yet");
    });
    assert!(fatals.borrow().is_empty());
}

/// A clean mark of an earlier shutdown, for example from a backup, does not cover what was written to the journal
/// since.
#[test]
fn a_stale_clean_mark_is_not_believed() {
    for damaged in [false, true] {
        let (world, node) = world(3);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            store.append(id(0), batch_of(&[0], 10), LOCAL).await.expect("acked");
            store.shutdown().await.expect("closes");
        });
        let (path, mut mark) = files(&node, "clean").pop().expect("a clean mark");
        restart(&node);
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            store.append(id(0), batch_of(&[1], 10), LOCAL).await.expect("acked");
        });
        assert!(files(&node, "clean").is_empty(), "gone as soon as it was read");
        if damaged {
            mark = b"all is well".to_vec();
        }
        node.put_file(&path, &mark);
        restart(&node);
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 0), (1, 1)]);
        });
    }
}

/// Otherwise the load after a truncation would read the whole segment.
#[test]
fn a_truncation_keeps_the_indexes_of_what_stays() {
    let (world, node) = world(20);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for n in 0..20 {
            store.append(id(0), batch_of(&[n], 1000), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        assert_eq!(store.log(id(0)).truncate(Offset(10)).await.expect("cut").log_end, Offset(10));
        let found =
            store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(NOW + 7), None, Offset(0)).await.expect("found");
        assert_eq!(found.map(|found| found.offset), Some(Offset(7)));
        assert_eq!(read_all(&store, id(0), 8, 10_000).await, [(8, 8), (9, 9)]);
    });
    let [offsets, times] = [".index", ".timeindex"].map(|suffix| files(&node, suffix).remove(0).1);
    assert_eq!(OffsetEntry::last(&offsets, 0).map(|entry| entry.offset), Some(9));
    assert_eq!(TimeEntry::last(&times, 0).map(|entry| entry.offset), Some(9));
}

/// A load reads only the last batches of the last segment. The largest timestamp is in none of them, so only the time
/// index tells it.
#[test]
fn a_damaged_time_index_of_the_last_segment_is_made_again() {
    /// A function that damages the two entries of the index.
    type Damage = fn(&mut Vec<u8>);
    let damages: [(u64, Damage); 3] = [
        (2, |index| index.clear()),
        (2, |index| index.truncate(12)),
        // The offset of the second entry becomes that of the first, whose timestamp is larger than the last ones.
        (7, |index| index[23] = 1),
    ];
    for (second, damage) in damages {
        let (world, node) = world(21);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            for n in [1, second, 90, 3, 4, 5] {
                store.append(id(0), batch_of(&[n], 1000), LOCAL).await.expect("acked");
            }
            store.shutdown().await.expect("closes");
        });
        let (path, mut index) = files(&node, ".timeindex").remove(0);
        assert_eq!(index.len(), 24, "the first batch has no entry, the last ones are older");
        damage(&mut index);
        node.put_file(&path, &index);
        restart(&node);
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            for query in [OffsetQuery::MaxTimestamp, OffsetQuery::Timestamp(NOW + 50)] {
                let found = store.log(id(0)).list_local_offset(query, None, Offset(0)).await.expect("an answer");
                assert_eq!(found.map(|found| found.offset), Some(Offset(2)), "{query:?}");
            }
        });
        assert!(fatals.borrow().is_empty());
    }
}
