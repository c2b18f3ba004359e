//! Tests what compaction may remove. Producers write to one partition over many compactions, and the test compares the
//! log with a simple model.
//!
//! Producers append values and tombstones, with and without transactions. Transactions are committed, aborted or stay
//! open over several compactions; producer epochs are raised; the process restarts. After each compaction:
//!
//! | reader | expected |
//! | --- | --- |
//! | of committed records | gets the last committed value of each key, and no deleted or aborted values |
//! | of all records | finds each record at its original offset, and no removed record again |
//! | of all records, in the compacted part | finds at most one record of each key |
//! | slow, began before the compaction | gets the same result, if it takes less than `delete.retention.ms` |
//! | of transaction markers | finds each marker for at least `delete.retention.ms` after the data of its transaction |

use super::harness::*;
use super::txn::{marker, produce_v};
use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_formats::log::txn_marker::read_marker;
use coreline_io::Runtime;
use coreline_io::sim::{CrashKind, SimNode, SimRng, SimWorld, run_seeds};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SEEDS: u64 = 20;
/// The idempotent producer, which writes no transactions. All producers after it do.
const IDEMPOTENT: usize = 0;
const PRODUCERS: usize = 4;

/// Key and number; a tombstone has no number.
type Entry = (u8, Option<u64>);
/// Key → offset and number of its last record.
type View = BTreeMap<u8, (i64, Option<u64>)>;

#[derive(Debug)]
struct Written {
    entry: Entry,
    at_ms: i64,
    /// The index of its transaction in [`Model::txns`], if it has one.
    txn: Option<usize>,
}

#[derive(Debug)]
struct Txn {
    first: i64,
    /// The offset of its marker, and true if that is a commit.
    end: Option<(i64, bool)>,
    /// When its data was last seen in the log.
    seen_ms: i64,
}

#[derive(Clone, Debug, Default)]
struct Producer {
    epoch: i16,
    sequence: i32,
    open: Option<usize>,
    /// The last batch and its base offset. The test may send it again, as a duplicate.
    last: Option<(BytesMut, Offset)>,
}

/// Everything that was written, whether or not it is still in the log.
#[derive(Debug, Default)]
struct Model {
    written: BTreeMap<i64, Written>,
    txns: Vec<Txn>,
    /// Offsets of the records that compaction has removed.
    gone: BTreeSet<i64>,
    /// The end of the compacted part of the log.
    cleaned_end: i64,
    number: u64,
}

impl Model {
    fn is_committed(&self, written: &Written) -> bool {
        written.txn.is_none_or(|txn| self.txns[txn].end.is_some_and(|(_, commit)| commit))
    }

    /// Returns the last committed record of each key below `end`.
    fn view(&self, end: i64) -> View {
        let committed = self.written.range(..end).filter(|(_, w)| self.is_committed(w));
        committed.map(|(offset, w)| (w.entry.0, (*offset, w.entry.1))).collect()
    }

    fn first_unstable(&self) -> Option<i64> {
        self.txns.iter().filter(|txn| txn.end.is_none()).map(|txn| txn.first).min()
    }
}

/// One answer to a fetch.
struct Fetched {
    /// Records that this reader may see.
    records: Vec<(i64, Entry)>,
    /// Offsets of markers.
    markers: Vec<i64>,
    next: i64,
}

/// Reads from `from` on and drops aborted records, as Kafka's clients do. Returns `None` at the end of the log.
async fn fetch(store: &Store, from: i64, isolation: Isolation, max_bytes: usize) -> Option<Fetched> {
    let result =
        store.log(id(0)).read_local(ReadRequest { isolation, ..request(from, max_bytes) }).await.expect("a read");
    let bytes = result.records.concat();
    let mut waiting: Vec<_> = result.aborted.iter().map(|a| (a.first_offset, a.producer_id)).collect();
    waiting.sort_unstable();
    let mut waiting = waiting.into_iter().peekable();
    let mut aborted = BTreeSet::new();
    let mut fetched = Fetched { records: Vec::new(), markers: Vec::new(), next: from };
    for item in batch::batches(&bytes) {
        let (header, range) = item.expect("whole batches");
        let bytes = &bytes[range];
        batch::check_crc(&header, bytes).expect("a good batch");
        while let Some((_, producer)) = waiting.next_if(|(first, _)| *first <= header.last_offset()) {
            aborted.insert(producer);
        }
        fetched.next = header.next_offset().0;
        if header.is_control() {
            if let Some(marker) = read_marker(&header, bytes) {
                fetched.markers.push(header.base_offset.0);
                if !marker.commit {
                    aborted.remove(&header.producer_id);
                }
            }
            continue;
        }
        if header.is_transactional() && aborted.contains(&header.producer_id) {
            continue;
        }
        for record in batch::records(&header, bytes).map(|r| r.expect("a record")).filter(|r| r.offset.0 >= from) {
            let number = record.value.map(|v| u64::from_be_bytes(v[..8].try_into().expect("8 bytes")));
            fetched.records.push((record.offset.0, (record.key.expect("a key")[0], number)));
        }
    }
    (fetched.next > from).then_some(fetched)
}

/// A slow consumer of committed records.
struct Reader {
    started_ms: i64,
    next: i64,
    view: View,
}

impl Reader {
    /// Reads the next batches. Returns false at the end of the log.
    async fn poll(&mut self, store: &Store, max_bytes: usize) -> bool {
        let Some(fetched) = fetch(store, self.next, Isolation::ReadCommitted, max_bytes).await else { return false };
        self.next = fetched.next;
        self.view.extend(fetched.records.into_iter().map(|(offset, (key, number))| (key, (offset, number))));
        true
    }
}

/// Asserts that a reader of the whole log has the last value of each key, and none of a deleted key.
fn assert_same_end(found: &View, expected: &View, who: &str) {
    let values = |view: &View| -> View {
        view.iter().filter(|(_, (_, number))| number.is_some()).map(|(key, last)| (*key, *last)).collect()
    };
    assert_eq!(values(found), values(expected), "{who}");
}

struct Run {
    node: SimNode,
    rt: Runtime,
    rng: SimRng,
    config: LogConfig,
    options: CleanerOptions,
    fatals: Fatals,
    model: Model,
    producers: Vec<Producer>,
    readers: Vec<Reader>,
    keys: u64,
    /// The duration of the longest compaction. `delete.retention.ms` counts from the start of a compaction, but the
    /// records that it removes can be read until its end. Slow readers therefore have that much less time.
    cleaning_ms: i64,
    starts: i32,
    done: Done,
}

/// Counts what one run or all runs did. The test checks the totals, because a run that does nothing proves nothing.
#[derive(Clone, Copy, Debug, Default)]
struct Done {
    cleanings: u64,
    aborted: u64,
    tombstones: u64,
    markers: u64,
    slow_readers: u64,
}

impl Run {
    fn new(world: &SimWorld, node: SimNode) -> Self {
        let rng = world.rng();
        let config = LogConfig {
            compacted: true,
            segment_bytes: 1_000 + rng.below(4_000),
            max_message_bytes: 1_000,
            // The cleaner compacts only on demand.
            min_cleanable_dirty_ratio: Ratio::new(1.0),
            delete_retention_ms: [0, 20, 2_000, 1_000_000][rng.index(4)],
            ..small_config()
        };
        let options = CleanerOptions {
            backoff: Duration::from_millis(1),
            // This map of keys is often too small for one pass.
            dedupe_buffer_bytes: 24 * [4, 12, 1000][rng.index(3)],
            ..CleanerOptions::default()
        };
        Self {
            rt: node.runtime(),
            node,
            config,
            options,
            fatals: Fatals::default(),
            model: Model::default(),
            producers: vec![Producer::default(); PRODUCERS],
            readers: Vec::new(),
            keys: [2, 6, 20][rng.index(3)],
            rng,
            cleaning_ms: 0,
            starts: 0,
            done: Done::default(),
        }
    }

    async fn open(&mut self) -> Store {
        self.rt = self.node.runtime();
        let options = StoreOptions { cleaner: self.options.clone(), ..dying_options(0, &self.fatals) };
        let store = LogStore::open(self.rt.clone(), options).await.expect("the store opens");
        store.assign(spec(0, self.starts, self.config.clone()));
        store.assignments_complete();
        self.starts += 1;
        store
    }

    async fn round(&mut self, store: &Store) {
        for _ in 0..self.rng.below(40) {
            self.step(store).await;
        }
        self.rt.sleep(Duration::from_millis([0, 3, 50, 3_000][self.rng.index(4)])).await;
        if self.rng.one_in(2) {
            let mut reader = Reader { started_ms: self.rt.wall_ms(), next: 0, view: View::new() };
            reader.poll(store, 1 + self.rng.below(3_000) as usize).await;
            self.readers.push(reader);
        }
        self.compact(store).await;
        self.check(store).await;
        self.finish_readers(store).await;
    }

    async fn step(&mut self, store: &Store) {
        let which = self.rng.index(PRODUCERS + 1);
        let Some(producer) = self.producers.get(which).cloned() else { return self.write(store, None).await };
        match (producer.open, producer.last) {
            (Some(txn), _) if self.rng.one_in(3) => self.end(store, which, txn).await,
            (_, Some((batch, offset))) if which == IDEMPOTENT && self.rng.one_in(8) => {
                let again = store.append(id(0), batch, LOCAL).await.expect("a duplicate");
                assert_eq!(again.base_offset, offset, "a batch that is sent again is known");
            }
            _ => self.write(store, Some(which)).await,
        }
    }

    async fn write(&mut self, store: &Store, which: Option<usize>) {
        let mut builder = BatchBuilder::default();
        let transactional = which.is_some_and(|which| which != IDEMPOTENT);
        if let Some(which) = which {
            let Producer { epoch, sequence, .. } = self.producers[which];
            let attributes = if transactional { 0x10 } else { 0 };
            builder = builder.attributes(attributes).producer(ProducerId(which as i64), ProducerEpoch(epoch), sequence);
        }
        let mut entries: Vec<Entry> = Vec::new();
        for _ in 0..1 + self.rng.below(3) {
            self.model.number += 1;
            let entry = (self.rng.below(self.keys) as u8, (!self.rng.one_in(4)).then_some(self.model.number));
            let value = entry.1.map(|number| [&number.to_be_bytes()[..], &[entry.0; 60]].concat());
            builder.push(NOW, Some(&[entry.0]), value.as_deref());
            entries.push(entry);
        }
        let batch = BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..]);
        let appended = match transactional {
            true => produce_v(store, id(0), batch.clone(), false).await,
            false => store.append(id(0), batch.clone(), LOCAL).await,
        };
        let base = appended.expect("appended").base_offset;
        let at_ms = self.rt.wall_ms();
        let mut txn = None;
        if let Some(which) = which {
            let producer = &mut self.producers[which];
            producer.sequence += entries.len() as i32;
            producer.last = Some((batch, base));
            if transactional {
                txn = Some(*producer.open.get_or_insert(self.model.txns.len()));
                if txn == Some(self.model.txns.len()) {
                    self.model.txns.push(Txn { first: base.0, end: None, seen_ms: at_ms });
                }
            }
        }
        for (offset, entry) in (base.0..).zip(entries) {
            self.model.written.insert(offset, Written { entry, at_ms, txn });
        }
    }

    async fn end(&mut self, store: &Store, which: usize, txn: usize) {
        let producer = &mut self.producers[which];
        // With version 2 of transactions the producer epoch rises with each transaction. It also rises when a new
        // producer fences a zombie.
        let raised = self.rng.one_in(3);
        if raised {
            (producer.epoch, producer.sequence) = (producer.epoch + 1, 0);
        }
        let commit = self.rng.one_in(2);
        let marker = TxnMarker { v2: raised, ..marker(0, (which as i64, producer.epoch), 1, commit) };
        let written = store.write_txn_markers(vec![marker], NOW).await.remove(0).expect("a marker");
        self.model.txns[txn].end = Some((written.0, commit));
        producer.open = None;
    }

    async fn compact(&mut self, store: &Store) {
        let began_ms = self.rt.wall_ms();
        let mut state = store.log(id(0)).compact_now().await.expect("begins");
        while state.pending {
            self.rt.sleep(Duration::from_millis(1)).await;
            state = store.log(id(0)).compaction_state().await.expect("a state");
        }
        assert_eq!(state.failure, None);
        self.cleaning_ms = self.cleaning_ms.max(self.rt.wall_ms() - began_ms + 1);
        self.model.cleaned_end = state.compacted_end.0;
    }

    async fn check(&mut self, store: &Store) {
        let before_ms = self.rt.wall_ms();
        let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(ends.last_stable.0, self.model.first_unstable().unwrap_or(ends.high_watermark.0));
        let (mut found, mut markers, mut next) = (BTreeMap::new(), BTreeSet::new(), 0);
        let max_bytes = 1 + self.rng.below(5_000) as usize;
        while let Some(fetched) = fetch(store, next, Isolation::ReadUncommitted, max_bytes).await {
            found.extend(fetched.records);
            markers.extend(fetched.markers);
            next = fetched.next;
        }
        assert_eq!(next, ends.high_watermark.0, "the log's end can be reached");
        self.check_records(&found);
        self.check_markers(&found, &markers, before_ms);

        let mut reader = Reader { started_ms: before_ms, next: 0, view: View::new() };
        while reader.poll(store, max_bytes).await {}
        assert_same_end(&reader.view, &self.model.view(ends.last_stable.0), "a reader of committed records");
    }

    /// Checks that compaction removed only what it may, and that the compacted part has no aborted or superseded
    /// records.
    fn check_records(&mut self, found: &BTreeMap<i64, Entry>) {
        let (now_ms, model) = (self.rt.wall_ms(), &self.model);
        for (offset, entry) in found {
            assert_eq!(model.written.get(offset).map(|w| w.entry), Some(*entry), "at offset {offset}");
            assert!(!model.gone.contains(offset), "{entry:?} at offset {offset} was gone, and is there again");
        }
        let clean = model.view(model.cleaned_end);
        let mut gone = BTreeSet::new();
        for (offset, written) in &model.written {
            let is_clean = *offset < model.cleaned_end;
            let goes = is_clean
                && (!model.is_committed(written) || clean.get(&written.entry.0).is_some_and(|last| last.0 > *offset));
            if found.contains_key(offset) {
                assert!(!goes, "{written:?} at offset {offset} stays, of what is clean up to {}", model.cleaned_end);
                continue;
            }
            let expired = written.entry.1.is_none() && now_ms >= written.at_ms + self.config.delete_retention_ms;
            assert!(goes || is_clean && expired, "{written:?} at offset {offset} is gone at {now_ms}");
            gone.insert(*offset);
            self.done.aborted += u64::from(!model.is_committed(written));
            self.done.tombstones += u64::from(!goes);
        }
        self.model.gone = gone;
    }

    fn check_markers(&mut self, found: &BTreeMap<i64, Entry>, markers: &BTreeSet<i64>, before_ms: i64) {
        let now_ms = self.rt.wall_ms();
        let with_data: BTreeSet<usize> = found.keys().filter_map(|offset| self.model.written[offset].txn).collect();
        for (number, txn) in self.model.txns.iter_mut().enumerate() {
            let has_data = with_data.contains(&number);
            if has_data {
                txn.seen_ms = before_ms;
            }
            if txn.end.is_some_and(|(offset, _)| !markers.contains(&offset)) {
                let due = now_ms >= txn.seen_ms + self.config.delete_retention_ms;
                assert!(!has_data && due, "the marker of {txn:?} is gone at {now_ms}, data is there: {has_data}");
                self.done.markers += 1;
            }
        }
    }

    /// Lets half of the slow readers finish, and checks what they got. The others read a little further.
    async fn finish_readers(&mut self, store: &Store) {
        for mut reader in std::mem::take(&mut self.readers) {
            let max_bytes = 1 + self.rng.below(3_000) as usize;
            if self.rng.one_in(2) {
                reader.poll(store, max_bytes).await;
                self.readers.push(reader);
                continue;
            }
            while reader.poll(store, max_bytes).await {}
            let took_ms = self.rt.wall_ms() - reader.started_ms;
            if took_ms + self.cleaning_ms < self.config.delete_retention_ms {
                let end = store.log(id(0)).local_end_offsets().expect("loaded").last_stable.0;
                assert_same_end(&reader.view, &self.model.view(end), "a slow reader");
                self.done.slow_readers += 1;
            }
        }
    }
}

fn run(seed: u64) -> Done {
    let (world, node) = world(seed);
    let mut run = Run::new(&world, node);
    let mut store = world.block_on(run.open());
    for _ in 0..2 + run.rng.below(7) {
        world.block_on(run.round(&store));
        if run.rng.one_in(4) {
            run.done.cleanings += store.stats().compactions;
            if run.rng.one_in(2) {
                world.block_on(store.shutdown()).expect("closes");
            }
            drop(store);
            run.node.crash_by(if run.rng.one_in(2) { CrashKind::PowerLoss } else { CrashKind::Kill });
            run.node.restart();
            store = world.block_on(run.open());
            world.block_on(run.check(&store));
        }
    }
    assert!(run.fatals.borrow().is_empty(), "{:?}", run.fatals);
    run.done.cleanings += store.stats().compactions;
    run.done
}

#[test]
fn a_cleaning_takes_what_it_may_and_nothing_else() {
    let mut all = Done::default();
    let runs = run_seeds(SEEDS, run);
    for done in &runs {
        all.cleanings += done.cleanings;
        all.aborted += done.aborted;
        all.tombstones += done.tombstones;
        all.markers += done.markers;
        all.slow_readers += done.slow_readers;
    }
    let least = all.aborted.min(all.tombstones).min(all.markers).min(all.slow_readers);
    assert!(runs.len() < 40 || (all.cleanings > 100 && least > 10), "the runs do too little: {all:?}");
}
