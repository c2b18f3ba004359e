//! Simulates compacted partitions over many seeds. While clients append and read and the cleaner compacts, power fails,
//! processes are killed, and disks fill up or fail. The last acknowledged record of each key must survive all of this,
//! at its offset.

use super::harness::*;
use super::replicas::bytes_of;
use crate::*;
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder, Compression};
use coreline_formats::log::compaction::Swap;
use coreline_formats::log::compression::decompress;
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimRng, SimWorld, run_seeds};
use coreline_io::{Runtime, TaskGroup};
use futures_util::future::{Either, select};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

const SEEDS: u64 = 5;
const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

/// Key and number; a tombstone has no number.
type Entry = (u8, Option<u64>);

/// The model of one partition: its expected records and the state of its producer.
#[derive(Default)]
struct Model {
    /// Records that were acknowledged or read, by offset. Each stays at its offset until a later record of its key
    /// replaces it.
    fixed: BTreeMap<i64, Entry>,
    next_number: u64,
    next_sequence: i32,
    /// The last batch without an answer, and its first sequence number. The idempotent producer sends it again.
    unanswered: Option<(Vec<Entry>, i32)>,
    /// Records of appends without an answer. They may be in the log or not.
    attempted: Vec<Entry>,
}

/// Counts what one run or all runs did. The test checks the totals, because a run that does nothing proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Done {
    compactions: u64,
    removed: u64,
    /// Restarts that found `.cleaned` files of a compaction that a crash interrupted.
    found_cleaned: u64,
    /// Restarts that found an unfinished swap of segments.
    found_swaps: u64,
    trace: u64,
}

struct Run {
    world: SimWorld,
    node: SimNode,
    rng: Rc<SimRng>,
    models: Rc<RefCell<Vec<Model>>>,
    fatals: Fatals,
    config: LogConfig,
    options: CleanerOptions,
    rounds: i32,
    done: Done,
}

const PARTITIONS: u32 = 2;

impl Run {
    fn new(seed: u64) -> Self {
        let (world, node) = world(seed);
        let rng = Rc::new(world.rng());
        let config = LogConfig {
            compacted: true,
            segment_bytes: 6_000 + rng.below(20_000),
            max_message_bytes: 6_000,
            min_cleanable_dirty_ratio: Ratio::new([0.0, 0.2, 0.5][rng.index(3)]),
            delete_retention_ms: [0, 3, 1_000_000][rng.index(3)],
            ..small_config()
        };
        let options = CleanerOptions {
            backoff: Duration::from_millis(1 + rng.below(3)),
            dedupe_buffer_bytes: 24 * rng.below(60) as usize,
            io_buffer_bytes: 512 + rng.below(8_000) as usize,
            ..CleanerOptions::default()
        };
        let models = Rc::new(RefCell::new((0..PARTITIONS).map(|_| Model::default()).collect()));
        let (fatals, rounds, done) = (Fatals::default(), 0, Done::default());
        Self { world, node, rng, models, fatals, config, options, rounds, done }
    }

    async fn open(&self) -> Store {
        let options = StoreOptions { cleaner: self.options.clone(), ..dying_options(0, &self.fatals) };
        let store = LogStore::open(self.node.runtime(), options).await.expect("the store opens");
        for n in 0..PARTITIONS {
            store.assign(spec(n, self.rounds, self.config.clone()));
        }
        store.assignments_complete();
        store
    }

    fn spawn_clients(&self, store: &Store) {
        let rt = self.node.runtime();
        for n in 0..PARTITIONS {
            let client = || Client {
                rt: rt.clone(),
                store: store.clone(),
                models: self.models.clone(),
                rng: self.rng.fork(),
                n,
            };
            drop(rt.spawn(TaskGroup::Requests, "client", client().produce(n == 1)));
            drop(rt.spawn(TaskGroup::Requests, "reader", client().read()));
            drop(rt.spawn(TaskGroup::Requests, "impatient", client().ask_for_compactions()));
        }
    }

    /// Waits for `duration`, while clients append and read. In the meantime the disk may fill up, or a write or sync
    /// may fail.
    async fn trouble(&self, duration: Duration) {
        let rt = self.world.handle();
        let used: u64 = self.node.files().iter().map(|f| f.1).sum();
        match self.rng.below(8) {
            0 | 1 => {
                rt.sleep(duration / 4).await;
                self.node.set_disk_capacity(Some(used + self.rng.below(100_000)));
                rt.sleep(duration / 2).await;
                self.node.set_disk_capacity(None);
                rt.sleep(duration / 4).await;
            }
            2 => {
                let op = if self.rng.one_in(2) { DiskOp::Write } else { DiskOp::Sync };
                let path = [Swap::SUFFIX, Swap::FILE, "cleaner-offset", ""][self.rng.index(4)];
                self.node.disk_faults(|f| f.fail_after(op, path, self.rng.below(20)));
                rt.sleep(duration).await;
                self.node.disk_faults(|f| f.clear());
            }
            _ => rt.sleep(duration).await,
        }
    }

    fn round(&mut self) {
        let store = self.world.block_on(self.open());
        self.spawn_clients(&store);
        let duration = Duration::from_micros(1 + self.rng.below([10_000, 60_000, 300_000][self.rng.index(3)]));
        self.world.block_on(self.trouble(duration));
        assert!(self.node.exited().is_some() || self.fatals.borrow().is_empty());
        self.note(&store);
        if self.node.is_up() && self.rng.one_in(5) {
            let (rt, store) = (self.node.runtime(), store.clone());
            drop(rt.spawn(TaskGroup::Requests, "shutdown", async move { drop(store.shutdown().await) }));
            self.world.block_on(self.world.handle().sleep(Duration::from_micros(self.rng.below(50_000))));
        }
        drop(store);
        self.crash();
        if self.rng.one_in(3) {
            remove_some_indexes(&self.node, &self.rng);
        }
        self.fatals.take();
        let store = self.world.block_on(async {
            let store = self.open().await;
            self.verify(&store).await;
            store
        });
        assert!(self.fatals.borrow().is_empty(), "{:?}", self.fatals);
        self.note(&store);
        drop(store);
        self.crash();
        self.rounds += 1;
    }

    fn note(&mut self, store: &Store) {
        let stats = store.stats();
        assert_eq!(stats.uncleanable_partitions, 0, "nothing was damaged");
        self.done.compactions += stats.compactions;
        self.done.removed += stats.compacted_records;
    }

    fn crash(&mut self) {
        if !self.node.is_up() {
            self.node.restart();
        }
        self.node.crash_by(if self.rng.one_in(2) { CrashKind::PowerLoss } else { CrashKind::Kill });
        self.node.restart();
        let names: Vec<String> =
            self.node.files().iter().filter_map(|(p, _)| p.file_name()?.to_str().map(str::to_owned)).collect();
        self.done.found_cleaned += u64::from(names.iter().any(|n| n.ends_with(Swap::SUFFIX)));
        self.done.found_swaps += u64::from(names.iter().any(|n| n == Swap::FILE));
    }

    /// Checks the contents of all partitions against the model, and adds the records that it finds to the model.
    async fn verify(&self, store: &Store) {
        for n in 0..PARTITIONS {
            let ends = store.log(id(n)).load_local_offsets().await.expect("loads");
            assert_eq!(ends.log_start, Offset(0));
            let found = survivors(store, n, 0, 1 + self.rng.below(30_000) as usize).await;
            self.compare(n, &found);
            self.ask_at_random(store, n, &found).await;
        }
    }

    fn compare(&self, n: u32, found: &[(i64, Entry)]) {
        let model = &mut self.models.borrow_mut()[n as usize];
        for (offset, entry) in found {
            let known = model.fixed.get(offset).map_or_else(|| model.attempted.contains(entry), |e| e == entry);
            assert!(known, "partition {n}: {entry:?} at {offset}, expected {:?}", model.fixed.get(offset));
            model.fixed.insert(*offset, *entry);
        }
        assert_last_of_each_key(n, &model.fixed, found);
    }

    /// Checks that reads from random offsets return the next records that are left, and that a search by timestamp
    /// returns the first record with that timestamp.
    async fn ask_at_random(&self, store: &Store, n: u32, found: &[(i64, Entry)]) {
        let end = store.log(id(n)).load_local_offsets().await.expect("loaded").high_watermark.0;
        for _ in 0..5 {
            let offset = self.rng.below(end as u64 + 1) as i64;
            let next = survivors(store, n, offset, 1 + self.rng.below(9_000) as usize).await;
            // The cleaner runs at the same time, so some of these records may be gone.
            let later: Vec<_> = found.iter().filter(|f| f.0 >= offset).collect();
            assert!(next.iter().all(|s| later.contains(&s)), "from {offset}: {next:?}, expected some of {later:?}");
        }
        // The cleaner may remove a tombstone in the meantime, but it keeps the last value of a key.
        let last = found.iter().rev().find(|f| f.1.1.is_some() && found.iter().all(|l| l.1.0 != f.1.0 || l.0 <= f.0));
        let Some((offset, _)) = last else { return };
        let query = OffsetQuery::Timestamp(NOW + *offset);
        let answer = store.log(id(n)).list_local_offset(query, None, Offset(0)).await.expect("an answer");
        assert_eq!(answer.map(|a| (a.offset.0, a.timestamp)), Some((*offset, NOW + *offset)));
    }
}

/// Asserts that the last record of each key in `fixed` was found. A tombstone may be gone, but then all earlier records
/// of its key must be gone, too.
fn assert_last_of_each_key(n: u32, fixed: &BTreeMap<i64, Entry>, found: &[(i64, Entry)]) {
    let mut last: BTreeMap<u8, (i64, Option<u64>)> = BTreeMap::new();
    for (offset, (key, number)) in fixed {
        last.insert(*key, (*offset, *number));
    }
    for (key, (offset, number)) in last {
        let there = found.iter().rev().find(|f| f.1.0 == key).map(|f| f.0);
        if number.is_some() {
            assert_eq!(there, Some(offset), "partition {n}: the last record of key {key}");
        } else {
            assert!(
                there.is_none() || there == Some(offset),
                "partition {n}: key {key} was deleted at {offset}, {there:?}"
            );
        }
    }
}

/// Returns offset, key and number of all records from offset `from` on. Checks that offsets grow and that batches and
/// values are undamaged. Skips empty batches.
pub(super) async fn survivors(store: &Store, n: u32, from: i64, max_bytes: usize) -> Vec<(i64, Entry)> {
    let mut found: Vec<(i64, Entry)> = Vec::new();
    let mut next = from;
    loop {
        let result = store.log(id(n)).read_local(request(next, max_bytes)).await.expect("a read inside the log");
        if next >= result.high_watermark.0 {
            return found;
        }
        let bytes = result.records.concat();
        assert!(!bytes.is_empty(), "nothing from {next} on, the high watermark is {}", result.high_watermark);
        let before = next;
        for item in batch::batches(&bytes) {
            let (header, range) = item.expect("whole batches");
            let bytes = &bytes[range];
            batch::check_crc(&header, bytes).expect("a good batch");
            found.extend(entries(bytes).into_iter().filter(|e| e.0 >= next));
            next = header.next_offset().0;
        }
        assert!(next > before, "a read that ends at {next} when asked for {before}");
        assert!(found.is_sorted_by_key(|f| f.0));
    }
}

fn entries(bytes: &[u8]) -> Vec<(i64, Entry)> {
    let mut header = batch::parse_header(bytes).expect("a header");
    let mut plain = bytes[..batch::HEADER_LEN].to_vec();
    if header.record_count > 0 {
        let codec = header.compression().expect("a codec");
        plain.extend(decompress(codec, &bytes[batch::HEADER_LEN..], 1 << 20).expect("decompresses"));
    }
    header.batch_length = (plain.len() - batch::LENGTH_END) as i32;
    let entry = |record: batch::Record<'_>| {
        let key = record.key.expect("a key")[0];
        let number = record.value.map(|v| u64::from_be_bytes(v[..8].try_into().expect("8 bytes")));
        assert!(record.value.is_none_or(|v| is_filled(v, key)));
        assert_eq!(record.timestamp, NOW + record.offset.0);
        (record.offset.0, (key, number))
    };
    batch::records(&header, &plain).map(|r| entry(r.expect("a good record"))).collect()
}

/// A task of the node that works on one partition.
struct Client {
    rt: Runtime,
    store: Store,
    models: Rc<RefCell<Vec<Model>>>,
    rng: SimRng,
    n: u32,
}

impl Client {
    /// Requests compactions and waits until the state reports that they are done. Then the compacted part must reach at
    /// least to the high watermark at the time of the request.
    async fn ask_for_compactions(self) {
        loop {
            self.rt.sleep(Duration::from_micros(self.rng.below(30_000))).await;
            let Ok(begun) = self.store.log(id(self.n)).compact_now().await else { continue };
            let mut state = begun.clone();
            while state.pending {
                self.rt.sleep(Duration::from_millis(1)).await;
                let Ok(now) = self.store.log(id(self.n)).compaction_state().await else { break };
                state = now;
            }
            assert!(
                state.pending || state.compacted_end >= begun.high_watermark,
                "asked at {begun:?}, done at {state:?}"
            );
        }
    }

    /// Appends one batch at a time, so that the offsets are known beforehand: each record's timestamp is NOW plus its
    /// offset.
    async fn produce(self, idempotent: bool) {
        loop {
            self.rt.sleep(Duration::from_micros(self.rng.below(600))).await;
            let Ok(ends) = self.store.log(id(self.n)).load_local_offsets().await else { continue };
            let (entries, sequence) = self.next_batch(idempotent);
            let bytes = self.build(&entries, ends.log_end.0, idempotent.then_some(sequence));
            let answer = self.store.append(id(self.n), bytes, LOCAL).await;
            let mut models = self.models.borrow_mut();
            let model = &mut models[self.n as usize];
            match answer {
                Ok(appended) => {
                    for (i, entry) in entries.iter().enumerate() {
                        let old = model.fixed.insert(appended.base_offset.0 + i as i64, *entry);
                        assert!(old.is_none_or(|o| o == *entry), "{old:?} was there, {entry:?} is acknowledged");
                    }
                    model.unanswered = None;
                    model.attempted.clear();
                }
                Err(error) => assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}"),
            }
        }
    }

    fn next_batch(&self, idempotent: bool) -> (Vec<Entry>, i32) {
        let mut models = self.models.borrow_mut();
        let model = &mut models[self.n as usize];
        if let Some(again) = model.unanswered.clone().filter(|_| idempotent) {
            return again;
        }
        let keys = [3, 20, 200][self.rng.index(3)];
        let mut entries = Vec::new();
        for _ in 0..1 + self.rng.below(8) {
            model.next_number += 1;
            let number = (!self.rng.one_in(5)).then_some(model.next_number);
            entries.push((self.rng.below(keys) as u8, number));
        }
        let sequence = model.next_sequence;
        model.next_sequence += entries.len() as i32;
        model.attempted.extend(&entries);
        model.unanswered = Some((entries.clone(), sequence));
        (entries, sequence)
    }

    fn build(&self, entries: &[Entry], base: i64, sequence: Option<i32>) -> BytesMut {
        let mut builder = BatchBuilder::default().compression(CODECS[self.rng.index(5)]);
        if let Some(sequence) = sequence {
            builder = builder.producer(ProducerId(77), ProducerEpoch(0), sequence);
        }
        let size = 8 + self.rng.below(500) as usize;
        for (i, (key, number)) in entries.iter().enumerate() {
            let value = number.map(|n| {
                let mut value = vec![*key; size];
                value[..8].copy_from_slice(&n.to_be_bytes());
                value
            });
            builder.push(NOW + base + i as i64, Some(&[*key]), value.as_deref());
        }
        BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
    }

    /// Reads from random offsets, also while a compaction swaps segment files.
    async fn read(self) {
        loop {
            self.rt.sleep(Duration::from_micros(self.rng.below(1500))).await;
            let Ok(ends) = self.store.log(id(self.n)).load_local_offsets().await else { continue };
            let offset = self.rng.below(ends.high_watermark.0 as u64 + 1) as i64;
            let asked = request(offset, 1 + self.rng.below(20_000) as usize);
            let Ok(result) = self.store.log(id(self.n)).read_local(asked).await else { continue };
            let bytes = result.records.concat();
            assert!(offset >= ends.high_watermark.0 || !bytes.is_empty(), "nothing from {offset} on");
            let mut first = true;
            for item in batch::batches(&bytes) {
                let (header, range) = item.expect("whole batches");
                batch::check_crc(&header, &bytes[range.clone()]).expect("a good batch");
                assert!(!first || header.last_offset().0 >= offset, "a batch before the offset asked for");
                first = false;
                let model = &mut self.models.borrow_mut()[self.n as usize];
                for (offset, entry) in entries(&bytes[range]) {
                    let old = *model.fixed.entry(offset).or_insert(entry);
                    assert_eq!(old, entry, "read at {offset}");
                }
            }
        }
    }
}

fn run(seed: u64) -> Done {
    let mut run = Run::new(seed);
    for _ in 0..1 + run.rng.below(4) {
        run.round();
    }
    Done { trace: run.world.trace_hash(), ..run.done }
}

#[test]
fn the_last_record_of_each_key_survives() {
    let mut all = Done::default();
    let runs = run_seeds(SEEDS, run);
    for done in &runs {
        all.compactions += done.compactions;
        all.removed += done.removed;
        all.found_cleaned += done.found_cleaned;
        all.found_swaps += done.found_swaps;
    }
    let enough = all.compactions > 100 && all.removed > 1000 && all.found_cleaned > 5 && all.found_swaps > 2;
    assert!(runs.len() < 50 || enough, "the runs do too little: {all:?}");
}

#[test]
fn a_seed_is_a_run() {
    assert_eq!(run(11), run(11));
}

#[test]
fn records_without_a_key_are_refused_by_number() {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        store.assign(spec(0, 0, LogConfig { compacted: true, ..small_config() }));
        for codec in CODECS {
            let mut builder = BatchBuilder::default().compression(codec);
            for n in 0..5 {
                builder.push(NOW, (n % 2 == 0).then_some(&[n][..]), Some(b"value"));
            }
            let bytes = BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..]);
            let error = store.append(id(0), bytes.clone(), LOCAL).await.expect_err("no key");
            assert_eq!(error.code, ErrorCode::InvalidRecord);
            assert_eq!(error.message, "One or more records have been rejected due to 2 record errors in total");
            let refused: Vec<_> = error.record_errors.iter().map(|e| (e.batch_index, e.message.as_str())).collect();
            let message = "Compacted topic cannot accept message without key in topic partition topic0-0.";
            assert_eq!(refused, [(1, message), (3, message)], "{codec:?}");
            store.assign(spec(0, 0, small_config()));
            store.append(id(0), bytes, LOCAL).await.expect("any topic but a compacted one takes it");
            store.assign(spec(0, 0, LogConfig { compacted: true, ..small_config() }));
        }
        let mut more = BatchBuilder::default();
        let mut bytes = more.push(NOW, Some(b"key"), Some(b"value")).build(Offset(0), LeaderEpoch(-1));
        bytes[23..27].copy_from_slice(&1_i32.to_be_bytes());
        bytes[57..61].copy_from_slice(&2_i32.to_be_bytes());
        batch::set_max_timestamp(&mut bytes, NOW);
        let error = store.append(id(0), BytesMut::from(&bytes[..]), LOCAL).await.expect_err("one record, not two");
        assert_eq!(error.code, ErrorCode::InvalidRecord);
    });
}

/// Returns the settings of a topic that is compacted whenever there is anything to compact. A segment holds ten batches
/// from [`of_one_key`].
pub(super) fn ten_batches_a_segment() -> LogConfig {
    LogConfig {
        compacted: true,
        segment_bytes: 8_000,
        max_message_bytes: 4_000,
        min_cleanable_dirty_ratio: Ratio::new(0.0),
        ..small_config()
    }
}

/// Returns a batch of one record. All these records have the same key.
pub(super) fn of_one_key(later_ms: i64) -> BytesMut {
    one_record(NOW + later_ms, Some(&[7]), &[7; 700])
}

#[test]
fn what_cannot_be_cleaned_is_set_aside_and_the_rest_goes_on() {
    let (world, node) = world(2);
    world.block_on(async {
        let options = StoreOptions {
            cleaner: CleanerOptions { backoff: Duration::from_millis(200), ..CleanerOptions::default() },
            ..dying_options(0, &Fatals::default())
        };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        for n in 0..2 {
            store.assign(spec(n, 0, ten_batches_a_segment()));
            for i in 0..40 {
                store.append(id(n), of_one_key(i), LOCAL).await.expect("acked");
            }
        }
        store
            .loader
            .flush_partition(&store.common.partitions.get_active(id(0)).expect("assigned"))
            .await
            .expect("flushed");
        let first = format!("{}/topic0-0/00000000000000000000.log", SimNode::DATA_DIR);
        assert!(node.flip_bit(&first, 200..300), "the first segment is there");
        let is_set_aside = || store.stats().uncleanable_partitions == 1;
        until(&node, || is_set_aside() && store.log(id(1)).compacted_end().is_some_and(|end| end.0 > 20)).await;
        assert_eq!(store.uncleanable(10), [("topic0".into(), 0)], "it is named");
        assert_eq!(store.uncleanable(0), []);
        let stuck =
            || Vec::from_iter(store.common.options.jobs.stuck().into_iter().map(|stuck| (stuck.kind, stuck.subject)));
        assert_eq!(stuck(), [(coreline_jobs::Kind::Compaction, "topic0-0".to_owned())]);
        assert_eq!(store.log(id(0)).compacted_end(), Some(Offset(0)));
        let left = survivors(&store, 1, 0, 100_000).await.len();
        assert!(left < 20, "{left} records are left of 40 with one key");
        // After new settings the cleaner tries the partition again. It is still damaged.
        store.reconfigure(id(0), std::sync::Arc::new(ten_batches_a_segment()));
        assert!(!is_set_aside());
        until(&node, is_set_aside).await;
        store.reconfigure(id(0), std::sync::Arc::new(small_config()));
        assert!(!is_set_aside(), "it is not to be compacted any more");
        assert_eq!(stuck(), []);
        store.reconfigure(id(0), std::sync::Arc::new(ten_batches_a_segment()));
        until(&node, is_set_aside).await;
        store.delete(id(0)).await.expect("deleted");
        assert!(!is_set_aside());
    });
}

#[test]
fn a_full_segment_is_cleaned_without_waiting_for_a_flush() {
    let (world, node) = world(3);
    world.block_on(async {
        let options = StoreOptions {
            flush_bytes: 1 << 20,
            cleaner: CleanerOptions { backoff: Duration::from_millis(5), ..CleanerOptions::default() },
            ..dying_options(0, &Fatals::default())
        };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        store.assign(spec(0, 0, ten_batches_a_segment()));
        let mut cleaned = Offset(0);
        // One segment after the other fills up, with time for the cleaner between any two batches.
        for i in 0..60 {
            store.append(id(0), of_one_key(i), LOCAL).await.expect("acked");
            world.handle().sleep(Duration::from_millis(200)).await;
            let end = store.log(id(0)).compacted_end().unwrap_or(Offset(0));
            assert!(end.0 >= i - 11, "at offset {i}, segments of 10 batches, it is cleaned to {end} only");
            cleaned = end;
        }
        assert!(cleaned.0 > 40, "cleaned to {cleaned}");
    });
}

/// The log is truncated while the end of its first compaction is being noted: as after an election of a leader that
/// lacks records. What follows then must be compacted, too.
#[test]
fn the_end_of_a_compaction_does_not_outlive_a_truncation() {
    let (world, node) = world(6);
    world.block_on(async {
        let store = open_cleaning(&node, &Fatals::default(), [spec(0, 0, ten_batches_a_segment())]).await;
        node.disk_faults(|f| f.slow(DiskOp::Sync, "cleaner-offset", Duration::from_secs(1)));
        store.append(id(0), one_record(NOW, Some(&[8]), &[8; 700]), LOCAL).await.expect("acked");
        for n in 1..12 {
            store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
        }
        let is_compacted = || store.log(id(0)).compacted_end() == Some(Offset(10));
        until(&node, is_compacted).await;
        assert_eq!(store.log(id(0)).truncate(Offset(5)).await.expect("cut").log_end, Offset(1));
        until(&node, || store.stats().compactions > 0).await;
        for n in 1..12 {
            store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
        }
        until(&node, is_compacted).await;
        let left: Vec<i64> = survivors(&store, 0, 0, 100_000).await.into_iter().map(|(offset, _)| offset).collect();
        assert_eq!(left, [0, 9, 10, 11], "of the key, the last record in the first segment and what follows it");
    });
}

/// As above, but the process is killed when the truncation has removed only the newest segments.
#[test]
fn the_end_of_a_compaction_does_not_outlive_half_a_truncation() {
    let (world, node) = world(7);
    // The cleaner compacts only on demand.
    let config = || LogConfig { min_cleanable_dirty_ratio: Ratio::new(1.0), ..ten_batches_a_segment() };
    world.block_on(async {
        let store = open_cleaning(&node, &Fatals::default(), [spec(0, 0, config())]).await;
        for key in 0..25 {
            store.append(id(0), one_record(NOW, Some(&[key]), &[key; 700]), LOCAL).await.expect("acked");
        }
        let mut state = store.log(id(0)).compact_now().await.expect("begins");
        while state.pending {
            node.runtime().sleep(Duration::from_millis(1)).await;
            state = store.log(id(0)).compaction_state().await.expect("a state");
        }
        assert_eq!(state.compacted_end, Offset(25));
        node.disk_faults(|f| f.stuck(DiskOp::Meta, "00000000000000000010.log"));
        drop(node.runtime().spawn(TaskGroup::Requests, "truncate", async move {
            drop(store.log(id(0)).truncate(Offset(5)).await);
        }));
        until_hit(&node).await;
    });
    node.disk_faults(|f| f.clear());
    restart(&node);
    world.block_on(async {
        let store = open_cleaning(&node, &Fatals::default(), [spec(0, 1, config())]).await;
        let state = store.log(id(0)).compaction_state().await.expect("a state");
        assert!(state.compacted_end <= state.high_watermark, "{state:?}");
    });
}

/// Returns a store of two partitions. The first one is compacted, but the disk has no room to finish a swap of its
/// segments until the faults are cleared.
pub(super) async fn without_room_for_swaps(node: &SimNode, fatals: &Fatals) -> Store {
    let partitions = [spec(0, 0, ten_batches_a_segment()), spec(1, 0, small_config())];
    let store = open_cleaning(node, fatals, partitions).await;
    // The list of replaced segments can still be renamed to its final name, but there is no room to remove it.
    node.disk_faults(|f| f.no_room_after(DiskOp::Meta, "compaction.swap", 1));
    // Otherwise the swap might wait already when this returns.
    store.pause_compaction(Some(id(0)));
    for n in 0..40 {
        store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
    }
    store.pause_compaction(None);
    store
}

/// As [`without_room_for_swaps`], while a swap waits for room.
async fn with_a_stuck_swap(node: &SimNode, fatals: &Fatals) -> Store {
    let store = without_room_for_swaps(node, fatals).await;
    until_hit(node).await;
    store
}

/// A load removes the segments that the file names, and the file has no checksum.
#[test]
fn a_corrupt_list_of_a_swap_removes_no_segment() {
    let (world, node) = world(4);
    world.block_on(async { drop(with_a_stuck_swap(&node, &Fatals::default()).await) });
    node.disk_faults(|f| f.clear());
    restart(&node);
    let file = format!("{}/topic0-0/{}", SimNode::DATA_DIR, Swap::FILE);
    let right = String::from_utf8(node.file_contents(&file).expect("the swap has begun")).expect("text");
    let open = async || open_cleaning(&node, &Fatals::default(), [spec(0, 1, ten_batches_a_segment())]).await;
    let segments = || Vec::from_iter(paths(&node).into_iter().filter(|path| path.ends_with(".log")));
    let before = segments();
    let listing = |replaced: &[i64]| Swap { replaced: replaced.to_vec() }.encode();
    for wrong in [String::new(), right[..right.len() - 2].to_owned(), listing(&[0, 20]), listing(&[30])] {
        node.put_file(&file, wrong.as_bytes());
        let loaded = world.block_on(async { open().await.log(id(0)).load_local_offsets().await });
        let message = loaded.expect_err("it is refused").message;
        assert!(message.contains(Swap::FILE), "{wrong:?}: {message}");
        assert_eq!(segments(), before, "{wrong:?}");
        restart(&node);
    }
    node.put_file(&file, right.as_bytes());
    let left = world.block_on(async { survivors(&open().await, 0, 30, 100_000).await });
    assert_eq!(Vec::from_iter(left.into_iter().map(|(offset, _)| offset)), Vec::from_iter(30..40_i64));
}

/// The partition keeps the oldest file of the journal in use, because it cannot be flushed. Once no other file is free,
/// appends must be refused, as always on a full disk. If they waited, so would the deletions that make room.
#[test]
fn a_swap_that_waits_for_room_leaves_no_append_without_an_answer() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let (store, rt) = (with_a_stuck_swap(&node, &fatals).await, node.runtime());
        let appends = async {
            let mut refused = 0;
            for n in 0..200 {
                if let Err(error) = store.append(id(n % 2), of_one_key(n.into()), LOCAL).await {
                    assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}");
                    refused += 1;
                }
            }
            refused
        };
        match select(pin!(appends), pin!(rt.sleep(Duration::from_secs(3600)))).await {
            Either::Left((refused, _)) => assert!(refused > 0, "the journal never filled up"),
            Either::Right(_) => panic!("an append waits for room"),
        }
        node.disk_faults(|f| f.clear());
        for n in 0..2 {
            until_taken(&node, &store, id(n), &of_one_key(0)).await;
        }
        store.shutdown().await.expect("closes");
    });
    assert!(fatals.borrow().is_empty());
}

/// Nothing else can be deleted meanwhile: a core applies the metadata of one change after the other.
#[test]
fn a_partition_whose_swap_waits_for_room_can_be_deleted() {
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let (store, rt) = (with_a_stuck_swap(&node, &fatals).await, node.runtime());
        match select(pin!(store.delete(id(0))), pin!(rt.sleep(Duration::from_secs(60)))).await {
            Either::Left((deleted, _)) => deleted.expect("deleted"),
            Either::Right(_) => panic!("the deletion waits for room"),
        }
        until(&node, || !node.files().iter().any(|(path, _)| path.to_string_lossy().contains("topic0-0"))).await;
        store.append(id(1), of_one_key(0), LOCAL).await.expect("acked");
    });
    assert!(fatals.borrow().is_empty());
}

/// The cleaner notices the deletion late, because it is slowed down. A new topic of the same name may be on another core,
/// which compacts it, too.
#[test]
fn a_compaction_of_a_deleted_partition_leaves_the_next_one_alone() {
    let cleaner = CleanerOptions {
        backoff: Duration::from_millis(2),
        // The cleaner pauses after each batch, and the map is full after two keys.
        dedupe_buffer_bytes: 0,
        io_buffer_bytes: 1,
        bytes_per_second: 1_000.0,
        ..CleanerOptions::default()
    };
    // At any time of the first compaction, and at the start of the second one.
    for after_ms in (0..20_000).step_by(500) {
        let (world, node) = world(8);
        world.block_on(async {
            let options = StoreOptions { cleaner: cleaner.clone(), ..dying_options(0, &Fatals::default()) };
            let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
            store.assign(spec(0, 0, ten_batches_a_segment()));
            for key in 0..12 {
                store.append(id(0), one_record(NOW, Some(&[key]), &[key; 700]), LOCAL).await.expect("acked");
            }
            node.runtime().sleep(Duration::from_millis(after_ms)).await;
            store.delete(id(0)).await.expect("deleted");
            let cleaned = format!("{}/topic0-0/00000000000000000000.log{}", SimNode::DATA_DIR, Swap::SUFFIX);
            node.put_file(&cleaned, b"of another core");
            store.storage.cleaner_queue.has_left(id(0)).await;
            let left = node.file_contents(&cleaned);
            assert_eq!(left.as_deref(), Some(&b"of another core"[..]), "deleted after {after_ms} ms");
        });
    }
}

/// Segments are completed while the cleaner reads the age of an older one. They must not be compacted on its account.
#[test]
fn what_is_completed_during_an_assessment_is_not_taken_for_old() {
    const HOUR_MS: i64 = 3_600_000;
    let (world, node) = world(9);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.assign(spec(0, 0, LogConfig { compacted: false, ..ten_batches_a_segment() }));
        for n in 0..12 {
            store.append(id(0), of_one_key(n - 2 * HOUR_MS), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async {
        node.disk_faults(|f| f.slow(DiskOp::Read, "00000000000000000000.timeindex", Duration::from_secs(5)));
        let config = LogConfig { min_compaction_lag_ms: HOUR_MS, ..ten_batches_a_segment() };
        let store = open_cleaning(&node, &fatals, [spec(0, 1, config)]).await;
        until_hit(&node).await;
        for n in 12..37 {
            store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
        }
        flush(&store, id(0)).await;
        until(&node, || store.stats().compactions > 0).await;
        assert_eq!(store.log(id(0)).compacted_end(), Some(Offset(10)));
        let bytes = bytes_of(&store, 0).await;
        let left = batch::batches(&bytes).map(|found| found.expect("whole batches").0).filter(|h| h.record_count > 0);
        let left: Vec<i64> = left.map(|header| header.base_offset.0).collect();
        assert!(left.iter().copied().eq(9..37), "{left:?}");
    });
}

/// Returns a store in the middle of a compaction.
async fn in_a_compaction(node: &SimNode, fatals: &Fatals) -> Store {
    let store = open_cleaning(node, fatals, [spec(0, 0, ten_batches_a_segment())]).await;
    node.disk_faults(|f| f.slow(DiskOp::Write, ".log.cleaned", Duration::from_secs(1)));
    for n in 0..12 {
        store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
    }
    until_hit(node).await;
    store
}

/// With its segments, a compaction would lose what it has done. If deletions came often enough, it would never end.
#[test]
fn segments_before_the_log_start_go_after_the_compaction() {
    let (world, node) = world(10);
    let fatals = Fatals::default();
    let first = format!("{}/topic0-0/{:020}.log", SimNode::DATA_DIR, 0);
    world.block_on(async {
        let store = in_a_compaction(&node, &fatals).await;
        store.log(id(0)).delete_local_records(Offset(10)).await.expect("deleted");
        assert!(node.file_contents(&first).is_some(), "the cleaner needs it");
        until(&node, || store.stats().compactions > 0).await;
        until(&node, || node.file_contents(&first).is_none()).await;
        assert_eq!(store.log(id(0)).local_end_offsets().expect("loaded").log_start, Offset(10));
    });
    assert!(fatals.borrow().is_empty());
}

/// With a throttle, a compaction may take hours.
#[test]
fn a_compaction_that_has_begun_removes_nothing_that_new_settings_keep() {
    let longer_lag = LogConfig { min_compaction_lag_ms: i64::MAX, ..ten_batches_a_segment() };
    // Tombstones would get the time that they stay from the old settings.
    let longer_retention = LogConfig { delete_retention_ms: i64::MAX, ..ten_batches_a_segment() };
    for config in [small_config(), longer_lag, longer_retention] {
        let (world, node) = world(11);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = in_a_compaction(&node, &fatals).await;
            store.reconfigure(id(0), std::sync::Arc::new(config));
            store.storage.cleaner_queue.has_left(id(0)).await;
            assert_eq!(survivors(&store, 0, 0, 100_000).await.len(), 12);
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The cleaner assesses all partitions that are due before it cleans one, and each may need reads.
#[test]
fn a_lag_that_is_raised_during_an_assessment_applies() {
    const HOUR_MS: i64 = 3_600_000;
    let (world, node) = world(12);
    let fatals = Fatals::default();
    let with_lag = |min_compaction_lag_ms| LogConfig { min_compaction_lag_ms, ..ten_batches_a_segment() };
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.assign(spec(0, 0, LogConfig { compacted: false, ..ten_batches_a_segment() }));
        for n in 0..12 {
            store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    node.jump_clock_ms(2 * HOUR_MS);
    world.block_on(async {
        node.disk_faults(|f| f.slow(DiskOp::Read, "00000000000000000000.timeindex", Duration::from_secs(5)));
        let store = open_cleaning(&node, &fatals, [spec(0, 1, with_lag(HOUR_MS))]).await;
        until_hit(&node).await;
        store.reconfigure(id(0), std::sync::Arc::new(with_lag(3 * HOUR_MS)));
        // Only the next assessment completes the request, so the cleaning that follows this one is over by then.
        store.log(id(0)).compact_now().await.expect("requested");
        until(&node, || store.storage.cleaner_queue.request_of(id(0)).is_none()).await;
        assert_eq!(survivors(&store, 0, 0, 100_000).await.len(), 12);
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn settings_that_change_while_a_swap_is_written_apply() {
    let longer_lag = LogConfig { min_compaction_lag_ms: i64::MAX, ..ten_batches_a_segment() };
    for config in [small_config(), longer_lag] {
        let (world, node) = world(13);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 0, 0).await;
            store.configure_cleaner(CleanerOptions { backoff: Duration::from_millis(2), ..CleanerOptions::default() });
            store.assign(spec(0, 0, LogConfig { compacted: false, ..ten_batches_a_segment() }));
            for n in 0..12 {
                store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
            }
            node.disk_faults(|f| f.slow(DiskOp::Write, Swap::FILE, Duration::from_secs(1)));
            store.reconfigure(id(0), std::sync::Arc::new(ten_batches_a_segment()));
            until_hit(&node).await;
            store.reconfigure(id(0), std::sync::Arc::new(config));
            store.storage.cleaner_queue.has_left(id(0)).await;
            assert_eq!(survivors(&store, 0, 0, 100_000).await.len(), 12);
        });
        let is_left = |path: &String| path.contains(Swap::FILE) || path.ends_with(Swap::SUFFIX);
        assert!(!paths(&node).iter().any(is_left), "{:?}", paths(&node));
        assert!(fatals.borrow().is_empty());
    }
}
