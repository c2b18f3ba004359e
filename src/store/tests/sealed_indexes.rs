//! Tests of wrong indexes of sealed segments: too short, damaged, or of another segment. Whatever they contain, readers
//! must get the right records, searches by timestamp the right offsets, and the store must rebuild the files.

use super::harness::*;
use crate::*;
use coreline_formats::ids::Offset;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::segment::FileKind;
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimRng, run_seeds};
use std::path::PathBuf;
use std::time::Duration;

/// Each kind of damage with both kinds of indexes, several times.
const SEEDS: u64 = 64;
const RECORDS: u64 = 120;

/// A function that damages an index. Its arguments: the bytes of the index, the bytes of another index of the same
/// kind, the length of an entry, and a source of random numbers.
type Damage = fn(&mut Vec<u8>, &[u8], usize, &SimRng);

/// Returns the length of an index entry in bytes.
fn entry_len(path: &std::path::Path) -> usize {
    if path.extension().is_some_and(|e| e == "index") { 8 } else { 12 }
}

const DAMAGES: [(&str, Damage); 8] = [
    ("empty", |bytes, _, _, _| bytes.clear()),
    ("short by entries", |bytes, _, len, rng| bytes.truncate(rng.below((bytes.len() / len) as u64) as usize * len)),
    ("torn", |bytes, _, _, rng| bytes.truncate(rng.index(bytes.len()))),
    ("a flipped bit", |bytes, _, _, rng| {
        let at = rng.index(bytes.len());
        bytes[at] ^= 1 << rng.below(8);
    }),
    // Changes one number of an entry: offset or position in an offset index, timestamp or offset in a time index.
    ("a low bit of an entry", |bytes, _, len, rng| {
        let entry = rng.index(bytes.len() / len);
        let number = if rng.one_in(2) { len - 1 } else { len - 5 };
        bytes[entry * len + number] ^= 1 << rng.below(4);
    }),
    ("zeros behind it", |bytes, _, _, _| bytes.resize(bytes.len() + 4096, 0)),
    ("noise", |bytes, _, _, rng| bytes.iter_mut().for_each(|b| *b = rng.below(256) as u8)),
    ("of another segment", |bytes, other, _, _| *bytes = other.to_vec()),
];

fn sealed_indexes(node: &SimNode) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = node.files().into_iter().map(|f| f.0);
    let mut found: Vec<_> = paths
        .filter(|p| p.extension().is_some_and(|e| e == "index" || e == "timeindex"))
        .map(|p| (p.clone(), node.file_contents(&p).expect("it is there")))
        .collect();
    found.sort();
    let active = found.iter().map(|(p, _)| p.file_stem().expect("named").to_owned()).max().expect("some");
    found.retain(|(p, bytes)| p.file_stem() != Some(&active) && !bytes.is_empty());
    found
}

/// Opens a store with one partition. Half of the seeds use indexes with few entries, so that one wrong entry affects
/// many batches.
async fn open_one(node: &SimNode, fatals: &Fatals, seed: u64) -> Store {
    let store = open(node, fatals, 0, 0).await;
    let index_interval_bytes = if (seed / 8).is_multiple_of(2) { 512 } else { 12 << 10 };
    store.assign(spec(0, 0, LogConfig { index_interval_bytes, ..small_config() }));
    store
}

async fn fill(node: &SimNode, fatals: &Fatals, seed: u64, rng: &SimRng) {
    let store = open_one(node, fatals, seed).await;
    let mut next = 0;
    while next < RECORDS {
        let numbers: Vec<u64> = (next..RECORDS.min(next + 1 + rng.below(4))).collect();
        next += numbers.len() as u64;
        store.append(id(0), batch_of(&numbers, 600 + rng.index(2000)), LOCAL).await.expect("acked");
    }
    store.shutdown().await.expect("closes");
}

/// Sends random queries that use the indexes: reads from an offset, searches by timestamp, and the latest record.
async fn ask(store: &Store, rng: &SimRng) {
    for _ in 0..6 {
        match rng.below(3) {
            0 => {
                let from = rng.below(RECORDS);
                let expected: Vec<_> = (from..RECORDS).map(|n| (n as i64, n)).collect();
                assert_eq!(read_all(store, id(0), from as i64, 3000).await, expected, "from {from}");
            }
            1 => {
                let n = rng.below(RECORDS) as i64;
                let found = store
                    .log(id(0))
                    .list_local_offset(OffsetQuery::Timestamp(NOW + n), None, Offset(0))
                    .await
                    .expect("an answer");
                assert_eq!(found.map(|f| f.offset.0), Some(n), "the record of that time");
            }
            _ => {
                let found = store
                    .log(id(0))
                    .list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0))
                    .await
                    .expect("an answer");
                assert_eq!(found.map(|f| f.offset.0), Some(RECORDS as i64 - 1), "the latest record");
            }
        }
    }
}

/// Damages indexes, and returns how many files the store has made anew.
fn damage_indexes(seed: u64) -> usize {
    let mut made = 0;
    let (world, node) = world_with(seed, CrashKind::Kill);
    let fatals = Fatals::default();
    let rng = world.rng();
    world.block_on(fill(&node, &fatals, seed, &rng));
    let before = sealed_indexes(&node);
    assert!(before.len() >= 2, "a segment is complete: {before:?}");
    let (what, damage) = DAMAGES[seed as usize % DAMAGES.len()];
    let mut damaged = Vec::new();
    for (at, (path, bytes)) in before.iter().enumerate() {
        if rng.one_in(3) {
            continue;
        }
        let other =
            before.iter().skip(at + 1).chain(&before).find(|(p, b)| entry_len(p) == entry_len(path) && b != bytes);
        let mut bytes = bytes.clone();
        damage(&mut bytes, other.map_or(&[], |(_, b)| b), entry_len(path), &rng);
        node.put_file(path, &bytes);
        damaged.push((path.clone(), bytes));
    }
    restart(&node);
    world.block_on(async {
        let store = open_one(&node, &fatals, seed).await;
        ask(&store, &rng).await;
        // Use every index entry. Afterwards the store must have rebuilt the files.
        let all: Vec<_> = (0..RECORDS).map(|n| (n as i64, n)).collect();
        assert_eq!(read_all(&store, id(0), 0, 5000).await, all, "{what}");
        for n in 0..RECORDS as i64 {
            let found = store
                .log(id(0))
                .list_local_offset(OffsetQuery::Timestamp(NOW + n), None, Offset(0))
                .await
                .expect("an answer");
            assert_eq!(found.map(|f| f.offset.0), Some(n), "{what}: the record of that time");
            let read = store.log(id(0)).read_local(request(n, 1)).await.expect("readable");
            assert!(decode(&read).iter().any(|r| r.0 == n), "{what}: the batch with {n}");
        }
        until_rebuilt(&node, &store).await;
        ask(&store, &rng).await;
    });
    assert!(fatals.borrow().is_empty());
    for (path, bytes) in &damaged {
        let was = before.iter().find(|(p, _)| p == path).map(|(_, was)| was).expect("damaged");
        let now = node.file_contents(path).expect("it is there");
        made += usize::from(now == *was && bytes != was);
        // Damage that affects no answer may stay: a bit that misleads no search, or a few missing entries of an
        // offset index.
        let bit =
            bytes.len() == was.len() && bytes.iter().zip(was).map(|(a, b)| (a ^ b).count_ones()).sum::<u32>() == 1;
        let few = entry_len(path) == 8 && bytes.len().is_multiple_of(8) && was.starts_with(bytes);
        assert!(now == *was || bit || few, "{what}, seed {seed}: {} is made anew", path.display());
    }
    made
}

#[test]
fn damaged_indexes_of_sealed_segments_are_seen_and_made_anew() {
    let made = run_seeds(SEEDS, damage_indexes);
    let (runs, made) = (made.len(), made.iter().sum::<usize>());
    assert!(runs < SEEDS as usize || made > runs * 15 / 16, "{made} files were made anew in {runs} runs");
}

/// The store also rebuilds an offset index that is so short that it would make searches slow.
#[test]
fn an_offset_index_that_is_much_too_short_is_made_anew() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    let config = LogConfig { segment_bytes: 4 << 20, ..small_config() };
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.assign(spec(0, 0, config.clone()));
        for n in 0..100 {
            store.append(id(0), batch_of(&[n], 50_000), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    let before = sealed_indexes(&node);
    let (path, bytes) = before.iter().find(|(p, _)| entry_len(p) == 8).expect("of a complete segment");
    node.put_file(path, &bytes[..80]);
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.assign(spec(0, 0, config.clone()));
        let read = store.log(id(0)).read_local(request(70, 1)).await.expect("readable");
        assert_eq!(decode(&read)[0], (70, 70));
        until_rebuilt(&node, &store).await;
    });
    assert_eq!(node.file_contents(path).as_ref(), Some(bytes));
}

/// The last batch of a segment may have no entry of its own, and be larger than the topic allows since. If the index
/// passed for a short one, it would be made anew after each start, always with the same entries.
#[test]
fn an_index_is_whole_although_the_topic_allows_only_smaller_batches_now() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    let config = |max_message_bytes| LogConfig { segment_bytes: 2 << 20, max_message_bytes, ..small_config() };
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.assign(spec(0, 0, config(2 << 20)));
        // The third batch begins the next segment.
        for (n, size) in [(0, 100), (1, 1_500_000), (2, 1_500_000)] {
            store.append(id(0), batch_of(&[n], size), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.assign(spec(0, 0, config(64 << 10)));
        store.log(id(0)).load_local_offsets().await.expect("loads");
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.storage.indexes.sealed_index(&partition, 0, FileKind::OffsetIndex).await.expect("readable");
        let is_whole = partition.with(|log| log.segments.at(0).is_some_and(|segment| segment.offsets_are_checked()));
        assert_eq!(is_whole, Some(true));
    });
    assert!(fatals.borrow().is_empty());
}

/// If an index cannot be read, the store must not refuse a query: it can still read the records.
#[test]
fn an_index_that_cannot_be_read_is_made_anew() {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    let rng = world.rng();
    world.block_on(fill(&node, &fatals, 0, &rng));
    restart(&node);
    let (path, _) = sealed_indexes(&node).swap_remove(0);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        let name = path.file_name().expect("named").to_string_lossy().into_owned();
        node.disk_faults(|f| f.fail_after(DiskOp::Read, &name, 0));
        ask(&store, &rng).await;
        let read = store.log(id(0)).read_local(request(10, 1)).await.expect("readable");
        assert!(decode(&read).iter().any(|r| r.0 == 10));
        let began = node.runtime().now();
        let found =
            store.log(id(0)).list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0)).await.expect("an answer");
        assert_eq!(found.map(|f| f.offset.0), Some(RECORDS as i64 - 1));
        assert!(node.runtime().now().since(began) < Duration::from_secs(9), "it was made at the first attempt");
    });
    assert!(fatals.borrow().is_empty());
}

/// The time index of such a segment is one entry of zeros. If that passed for damage, the index would be rebuilt for
/// ever: the result is the same each time, and the search for the largest timestamp waits for another one.
#[test]
fn an_index_of_records_at_time_zero_is_whole() {
    let (world, node) = world(3);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.assign(spec(0, 0, LogConfig { retention_ms: -1, ..small_config() }));
        for _ in 0..3 {
            // A segment holds one of these batches.
            store.append(id(0), one_record(0, None, &[7; 50_000]), LOCAL).await.expect("acked");
        }
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        let index = store.storage.indexes.sealed_index(&partition, 0, FileKind::TimeIndex).await.expect("readable");
        assert_eq!(index.len(), 12, "its only entry");
        let found =
            store.log(id(0)).list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0)).await.expect("an answer");
        assert_eq!(found.map(|f| (f.offset, f.timestamp)), Some((Offset(0), 0)));
    });
    assert!(fatals.borrow().is_empty());
}
