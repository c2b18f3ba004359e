//! Simulates random appends, reads, erasures of the journal, crashes and restarts. A model knows every record that was
//! acknowledged or read: after every restart each of them must be in the log once, at its offset.

use super::harness::*;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimRng, SimWorld, run_seeds};
use coreline_io::{Runtime, TaskGroup};
use futures_util::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

const SEEDS: u64 = 12;

/// The model of one partition: its expected records and the state of its producer.
#[derive(Default)]
struct PartitionModel {
    /// Records that were acknowledged or read, by offset. They must stay in the log.
    fixed: BTreeMap<i64, u64>,
    /// All records that were passed to `append`.
    attempted: BTreeSet<u64>,
    /// Records whose append was refused. They must never be in the log.
    refused: BTreeSet<u64>,
    /// The acknowledged log start, and the largest one that was requested.
    log_start: (i64, i64),
    /// The partition has `durability=written`: a power loss may take acknowledged records.
    written_only: bool,
    /// Retention by size also moves the log start.
    retained: bool,
    /// Batches of the idempotent producer that have no answer yet, oldest first.
    unanswered: VecDeque<(Vec<u64>, usize, i32)>,
    next_sequence: i32,
}

#[derive(Default)]
struct Model {
    partitions: Vec<PartitionModel>,
    next_number: u64,
    acked: u64,
    reads: u64,
    rounds: u64,
}

type Shared = Rc<RefCell<Model>>;

impl Model {
    fn numbers(&mut self, partition: u32, count: u64) -> Vec<u64> {
        let numbers: Vec<u64> = (self.next_number..self.next_number + count).collect();
        self.next_number += count;
        self.partitions[partition as usize].attempted.extend(&numbers);
        numbers
    }

    fn fix(&mut self, partition: u32, offset: i64, number: u64, why: &str) {
        let p = &mut self.partitions[partition as usize];
        assert!(p.attempted.contains(&number), "partition {partition}: record {number} was never written");
        assert!(!p.refused.contains(&number), "partition {partition}: record {number} was refused and is {why}");
        let old = p.fixed.insert(offset, number);
        assert!(
            old.is_none_or(|old| old == number),
            "partition {partition} offset {offset}: {number} {why}, but {old:?} was there"
        );
    }

    fn acked(&mut self, partition: u32, base: i64, numbers: &[u64]) {
        for (i, number) in numbers.iter().enumerate() {
            self.fix(partition, base + i as i64, *number, "acknowledged");
        }
        self.acked += 1;
    }
}

/// One run of one seed.
struct Run {
    world: SimWorld,
    node: SimNode,
    rng: Rc<SimRng>,
    model: Shared,
    fatals: Fatals,
    shards: u16,
    /// The number of shards at the last start.
    shards_before: Cell<u16>,
    partitions: u32,
}

/// The partition with retention by size.
const RETAINED: u32 = 2;
const RETAINED_BYTES: i64 = 150 << 10;

fn config_of(n: u32) -> LogConfig {
    if n == RETAINED {
        let file_delete_delay_ms = 4;
        return LogConfig { retention_bytes: RETAINED_BYTES, file_delete_delay_ms, ..small_config() };
    }
    let durability = if n == 3 { Durability::Written } else { Durability::Durable };
    let flush_messages = if n == 3 { 50 } else { i64::MAX };
    LogConfig { durability, flush_messages, flush_ms: if n == 3 { 20 } else { i64::MAX }, ..small_config() }
}

impl Run {
    fn new(seed: u64) -> Self {
        let (world, node) = world(seed);
        let rng = Rc::new(world.rng());
        let partitions = 4;
        let model = Model {
            partitions: (0..partitions)
                .map(|n| PartitionModel { written_only: n == 3, retained: n == RETAINED, ..PartitionModel::default() })
                .collect(),
            ..Model::default()
        };
        let shards = 1 + rng.below(2) as u16;
        let model = Rc::new(RefCell::new(model));
        Self {
            world,
            node,
            rng,
            model,
            fatals: Fatals::default(),
            shards,
            shards_before: Cell::new(shards),
            partitions,
        }
    }

    /// Opens the stores of all shards. With `retains` they look for old segments every few milliseconds.
    async fn open(&self, retains: bool) -> Vec<Store> {
        let rt = self.node.runtime();
        let options = dying_options(0, &self.fatals);
        let by_id =
            |wanted: PartitionId| (0..self.partitions).find(|n| id(*n) == wanted).map(|n| spec(n, 0, config_of(n)));
        if self.shards != self.shards_before.get() {
            LogStore::drain_journals(&rt, &options, &by_id).await.expect("journals are drained");
        }
        let mut stores = Vec::new();
        for shard in 0..self.shards {
            let mut options = dying_options(shard, &self.fatals);
            // The zeros of a journal file are written in several pieces, so that frames are written in between.
            options.journal_fill_bytes = 8 << 10;
            if self.rng.one_in(2) {
                // Flushes often wait for a group commit.
                options.flush_pace_bytes = 4 << 10;
            }
            if retains {
                options.retention_check_interval = Duration::from_millis(1 + self.rng.below(8));
            }
            let store = LogStore::open(rt.clone(), options).await.expect("the store opens");
            for n in (0..self.partitions).filter(|n| *n as u16 % self.shards == shard) {
                store.assign(spec(n, self.model.borrow().rounds as i32, config_of(n)));
            }
            store.assignments_complete();
            stores.push(store);
        }
        stores
    }

    fn store_of<'a>(&self, stores: &'a [Store], n: u32) -> &'a Store {
        &stores[n as usize % stores.len()]
    }

    /// Compares all readable records with the model. Afterwards the model holds exactly these records.
    async fn verify(&self, stores: &[Store], power_lost: bool) {
        for n in 0..self.partitions {
            let store = self.store_of(stores, n);
            let ends = store.log(id(n)).load_local_offsets().await.expect("loads");
            let max_bytes = 1 + self.rng.below(60_000) as usize;
            let found = read_all(store, id(n), ends.log_start.0, max_bytes).await;
            let mut model = self.model.borrow_mut();
            let p = &mut model.partitions[n as usize];
            let start = ends.log_start.0;
            if p.written_only && power_lost {
                p.fixed.clear();
            }
            let latest = if p.retained { i64::MAX } else { p.log_start.1 };
            assert!(
                (p.log_start.0..=latest).contains(&start),
                "partition {n} begins at {start}, expected {:?}",
                p.log_start
            );
            p.log_start = (start, start);
            assert_eq!(found.len() as i64, ends.high_watermark.0 - start);
            let fixed = p.fixed.split_off(&start);
            p.fixed.clear();
            let mut seen = BTreeSet::new();
            for (offset, number) in &found {
                assert!(seen.insert(*number), "partition {n}: record {number} is there twice, again at {offset}");
            }
            let found: BTreeMap<i64, u64> = found.into_iter().collect();
            for (offset, number) in fixed {
                assert_eq!(
                    found.get(&offset),
                    Some(&number),
                    "partition {n}: record {number} at {offset} is lost; the log is {start}..{}",
                    ends.high_watermark
                );
            }
            for (offset, number) in found {
                model.fix(n, offset, number, "found");
            }
        }
    }

    fn spawn_clients(&self, stores: &[Store]) {
        let rt = self.node.runtime();
        let uniform = self.rng.one_in(3);
        for n in 0..self.partitions {
            let store = self.store_of(stores, n);
            let client = || Client {
                rt: rt.clone(),
                store: store.clone(),
                model: self.model.clone(),
                rng: self.rng.fork(),
                n,
                uniform,
            };
            drop(rt.spawn(TaskGroup::Requests, "client", client().run(n == 1)));
            drop(rt.spawn(TaskGroup::Requests, "reader", client().read()));
        }
        for store in stores.iter().filter(|_| self.rng.one_in(2)) {
            let (store, clock, rng) = (Rc::clone(store), rt.clone(), self.rng.fork());
            store.erase_journal_after_deletions();
            drop(rt.spawn(TaskGroup::Requests, "eraser", async move {
                loop {
                    store.erase_journal();
                    clock.sleep(Duration::from_micros(rng.below(50_000))).await;
                }
            }));
        }
    }

    /// Waits for `duration`, while clients append and read. In the meantime the disk may fill up, or a write or sync
    /// may fail.
    async fn trouble(&self, duration: Duration) {
        let rt = self.world.handle();
        let used: u64 = self.node.files().iter().map(|f| f.1).sum();
        match self.rng.below(10) {
            0 | 1 => {
                rt.sleep(duration / 4).await;
                self.node.set_disk_capacity(Some(used + self.rng.below(200_000)));
                rt.sleep(duration / 2).await;
                self.node.set_disk_capacity(None);
                rt.sleep(duration / 4).await;
            }
            2 => {
                let op = if self.rng.one_in(2) { DiskOp::Write } else { DiskOp::Sync };
                let path = ["journal", ".log", "index", ""][self.rng.index(4)];
                self.node.disk_faults(|f| f.fail_after(op, path, self.rng.below(30)));
                rt.sleep(duration).await;
                self.node.disk_faults(|f| f.clear());
            }
            _ => rt.sleep(duration).await,
        }
    }

    fn round(&mut self) {
        let stores = self.world.block_on(self.open(true));
        self.spawn_clients(&stores);
        let duration = Duration::from_micros(1 + self.rng.below([500, 20_000, 150_000][self.rng.index(3)]));
        self.world.block_on(self.trouble(duration));
        // A failed write or sync may have ended the process in the middle of its work.
        let died = self.node.exited().is_some();
        assert_eq!(died, !self.fatals.take().is_empty());
        let end = if died { 1 } else { self.rng.below(4) };
        let clean = end == 0 && self.shut_down(&stores);
        drop(stores);
        // A process that ended itself does not take the machine down. So it may be restarted on the files that it left,
        // without a power loss.
        let power = if died { self.rng.one_in(2) } else { end != 2 || !self.node.is_up() };
        if !self.node.is_up() {
            self.node.restart();
        }
        self.node.crash_by(if power { CrashKind::PowerLoss } else { CrashKind::Kill });
        self.node.restart();
        self.model.borrow_mut().rounds += 1;
        if self.rng.one_in(4) {
            self.shards = 1 + self.rng.below(3) as u16;
        }
        if self.rng.one_in(4) {
            remove_some_indexes(&self.node, &self.rng);
        }
        self.fatals.take();
        let stores = self.world.block_on(async {
            let stores = self.open(false).await;
            self.shards_before.set(self.shards);
            self.verify(&stores, power && !clean).await;
            stores
        });
        assert!(self.fatals.borrow().is_empty(), "{:?}", self.fatals);
        drop(stores);
        // Crash again. Sometimes nothing was flushed since the restart.
        self.node.crash_by(if self.rng.one_in(2) { CrashKind::PowerLoss } else { CrashKind::Kill });
        self.node.restart();
    }

    /// Closes the stores, which may take 2 s. Returns false if the process ended before that.
    fn shut_down(&self, stores: &[Store]) -> bool {
        let (rt, stores) = (self.node.runtime(), stores.to_vec());
        let world = self.world.handle();
        let started = world.now();
        let closing = rt.spawn(TaskGroup::Requests, "shutdown", async move {
            for store in &stores {
                store.shutdown().await.expect("a store that closes cleanly");
            }
        });
        self.world.block_on(async {
            // An earlier disk operation, which began when faults were active, may still fail and end the process.
            let late = pin!(world.sleep(Duration::from_secs(2)));
            let closed = matches!(select(pin!(closing), late).await, Either::Left(_));
            if !closed && self.node.is_up() {
                panic!("the stores do not close, {:?} after the request", world.now().since(started));
            }
            closed
        })
    }
}

/// A task of the node that works on one partition.
struct Client {
    rt: Runtime,
    store: Store,
    model: Shared,
    rng: SimRng,
    n: u32,
    uniform: bool,
}

impl Client {
    async fn run(self, idempotent: bool) {
        loop {
            if idempotent {
                self.produce_idempotent().await;
            } else {
                self.produce().await;
            }
            if self.rng.one_in(40) {
                self.delete_records().await;
            }
            self.rt.sleep(Duration::from_micros(self.rng.below(2000))).await;
        }
    }

    fn shape(&self) -> (u64, usize) {
        if self.uniform {
            // With batches of one size, old batches that a crash left after the log end line up with new ones.
            return (1, 9_000);
        }
        match self.rng.below(20) {
            0 => (1, 30_000 + self.rng.below(20_000) as usize),
            1..=3 => (1 + self.rng.below(2), 4_000 + self.rng.below(6_000) as usize),
            _ => (1 + self.rng.below(4), 8 + self.rng.below(300) as usize),
        }
    }

    /// Sends several appends at once, then waits for the answers.
    async fn produce(&self) {
        let mut waiting = Vec::new();
        for _ in 0..1 + self.rng.below(6) {
            let (count, size) = self.shape();
            let numbers = self.model.borrow_mut().numbers(self.n, count);
            if self.n == 0 && size < 100 {
                self.store.log(id(self.n)).favour(self.rt.now());
            }
            let answer = self.store.append(id(self.n), batch_of(&numbers, size), LOCAL);
            waiting.push((numbers, answer));
        }
        for (numbers, answer) in waiting {
            match answer.await {
                Ok(appended) => self.model.borrow_mut().acked(self.n, appended.base_offset.0, &numbers),
                Err(error) => self.refused(&error, &numbers),
            }
        }
    }

    fn refused(&self, error: &AppendError, numbers: &[u64]) {
        assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}");
        self.model.borrow_mut().partitions[self.n as usize].refused.extend(numbers);
    }

    /// Keeps up to four batches in flight. Sends batches without an answer again, in order, until they have one.
    async fn produce_idempotent(&self) {
        let fresh = self.rng.below(4);
        for _ in 0..fresh {
            let (count, size) = self.shape();
            let mut model = self.model.borrow_mut();
            let numbers = model.numbers(self.n, count);
            let p = &mut model.partitions[self.n as usize];
            if p.unanswered.len() >= 4 {
                break;
            }
            p.unanswered.push_back((numbers, size, p.next_sequence));
            p.next_sequence += count as i32;
        }
        let unanswered: Vec<_> = self.model.borrow().partitions[self.n as usize].unanswered.iter().cloned().collect();
        let mut waiting = Vec::new();
        for (numbers, size, sequence) in unanswered {
            let batch = with_producer(&numbers, size, Some((77, 0, sequence)));
            waiting.push((numbers, self.store.append(id(self.n), batch, LOCAL)));
        }
        let mut failed = false;
        for (numbers, answer) in waiting {
            match answer.await {
                Ok(appended) => {
                    assert!(!failed, "a later batch went in after an earlier one was refused");
                    let mut model = self.model.borrow_mut();
                    model.acked(self.n, appended.base_offset.0, &numbers);
                    model.partitions[self.n as usize].unanswered.pop_front();
                }
                Err(error) => {
                    let expected = [ErrorCode::KafkaStorageError, ErrorCode::OutOfOrderSequenceNumber];
                    let known = expected[..1 + usize::from(failed)].contains(&error.code);
                    assert!(known, "partition {}: {error}", self.n);
                    failed = true;
                }
            }
        }
    }

    async fn delete_records(&self) {
        let Some(ends) = self.store.log(id(self.n)).local_end_offsets() else { return };
        let room = ends.high_watermark.0 - ends.log_start.0;
        let to = ends.log_start.0 + self.rng.below(room as u64 / 2 + 1) as i64;
        {
            let start = &mut self.model.borrow_mut().partitions[self.n as usize].log_start;
            start.1 = start.1.max(to);
        }
        let Ok(start) = self.store.log(id(self.n)).delete_local_records(Offset(to)).await else { return };
        let model = &mut self.model.borrow_mut().partitions[self.n as usize];
        model.log_start.0 = model.log_start.0.max(start.0);
    }

    /// Reads from random offsets. Records that were read once must stay in the log.
    async fn read(self) {
        loop {
            self.rt.sleep(Duration::from_micros(self.rng.below(3000))).await;
            let Ok(ends) = self.store.log(id(self.n)).load_local_offsets().await else { continue };
            let span = (ends.high_watermark.0 - ends.log_start.0) as u64;
            let offset = ends.log_start.0 + self.rng.below(span + 1) as i64;
            let asked = request(offset, 1 + self.rng.below(80_000) as usize);
            let result = match self.store.log(id(self.n)).read_local(asked).await {
                Ok(result) => result,
                // The log start moved past the offset, or the simulated disk failed.
                Err(error) => {
                    let known = [ErrorCode::OffsetOutOfRange, ErrorCode::KafkaStorageError].contains(&error.code);
                    assert!(known, "{error}");
                    continue;
                }
            };
            let records = decode(&result);
            assert!(records.first().is_none_or(|r| r.0 <= offset));
            assert!(offset >= ends.high_watermark.0 || records.last().is_some_and(|r| r.0 >= offset));
            let mut model = self.model.borrow_mut();
            model.reads += 1;
            for (offset, number) in records {
                assert!(offset < result.high_watermark.0);
                model.fix(self.n, offset, number, "read");
            }
        }
    }
}

/// Runs one seed. Returns a hash of the run, and the numbers of acknowledged appends and of reads.
fn run(seed: u64) -> (u64, u64, u64) {
    let mut run = Run::new(seed);
    for _ in 0..1 + run.rng.below(4) {
        run.round();
    }
    let model = run.model.borrow();
    (run.world.trace_hash(), model.acked, model.reads)
}

#[test]
fn every_acknowledged_record_survives() {
    let done = run_seeds(SEEDS, run);
    let (acked, reads) = done.iter().fold((0, 0), |sum, one| (sum.0 + one.1, sum.1 + one.2));
    assert!(done.len() < 50 || (acked > 1000 && reads > 1000), "only {acked} appends and {reads} reads");
}

#[test]
fn a_seed_is_a_run() {
    assert_eq!(run(11), run(11));
}
