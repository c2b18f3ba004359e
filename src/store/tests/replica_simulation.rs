//! Simulates two replicas of a partition over many seeds. They take turns as its leader while clients append, power
//! fails and disks are replaced. What both had committed must stay, and in the end both must have the same log: byte by
//! byte, or for a compacted topic, the same last record of each key.

use super::harness::*;
use super::replicas::{ALL, bytes_of, catch_up, fetch, replica};
use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_io::sim::{CrashKind, SimNode, SimRng, SimWorld, run_seeds};
use coreline_io::{Runtime, TaskGroup};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

const SEEDS: u64 = 5;
const KEYS: u64 = 5;

/// What the tasks of both nodes share.
#[derive(Default)]
struct Shared {
    /// The current leader epoch. Tasks of older ones end.
    epoch: Cell<i32>,
    next_number: Cell<u64>,
    /// Records that both replicas had committed, by offset.
    acked: RefCell<BTreeMap<i64, u64>>,
}

struct Run {
    world: SimWorld,
    rng: SimRng,
    nodes: [SimNode; 2],
    /// The stores of the nodes that have not crashed since.
    stores: [Option<Store>; 2],
    fatals: Fatals,
    config: LogConfig,
    shared: Rc<Shared>,
}

/// Returns one batch. The key of each record is its number modulo [`KEYS`].
fn keyed(numbers: &[u64], size: usize) -> BytesMut {
    let mut builder = BatchBuilder::default();
    for number in numbers {
        let mut value = vec![0; size];
        value[..8].copy_from_slice(&number.to_be_bytes());
        builder.push(NOW + *number as i64, Some(&[(number % KEYS) as u8]), Some(&value));
    }
    BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
}

/// A client that appends until the leader epoch ends.
async fn produce(store: Store, epoch: i32, rt: Runtime, rng: SimRng, shared: Rc<Shared>) {
    while shared.epoch.get() == epoch {
        let first = shared.next_number.get();
        let numbers: Vec<u64> = (first..=first + rng.below(3)).collect();
        shared.next_number.set(first + numbers.len() as u64);
        let records = keyed(&numbers, 8 + rng.below([50, 800, 8_000][rng.index(3)]) as usize);
        let is_for_all = rng.one_in(2);
        let appended = store.append(id(0), records, if is_for_all { ALL } else { LOCAL }).await;
        if let Some(appended) = appended.ok().filter(|_| is_for_all) {
            shared.acked.borrow_mut().extend((appended.base_offset.0..).zip(numbers));
        }
        rt.sleep(Duration::from_micros(rng.below(2_000))).await;
    }
}

/// Follows a leader until the leader epoch ends.
async fn follow(leader: Store, follower: Store, epoch: i32, rt: Runtime, shared: Rc<Shared>) {
    while shared.epoch.get() == epoch {
        let Ok(mut end) = follower.log(id(0)).committed_end().await else { return };
        while let Ok((next, has_changed)) = fetch(&leader, &follower, epoch, end).await {
            end = next;
            if !has_changed {
                rt.sleep(Duration::from_micros(300)).await;
            }
        }
        rt.sleep(Duration::from_millis(1)).await;
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let (world, first) = world(seed);
        let (rng, nodes) = (world.rng(), [first, world.node("b")]);
        let compacted = rng.one_in(2);
        let config = LogConfig {
            compacted,
            min_cleanable_dirty_ratio: Ratio::new(0.0),
            segment_bytes: 10_000 + rng.below(60_000),
            ..small_config()
        };
        let (stores, fatals, shared) = ([None, None], Fatals::default(), Rc::default());
        Self { world, rng, nodes, stores, fatals, config, shared }
    }

    /// Begins a leader epoch. Returns the stores of the leader and of the follower.
    fn elect(&mut self, leader: usize) -> [Store; 2] {
        let epoch = self.shared.epoch.get() + 1;
        self.shared.epoch.set(epoch);
        for (at, node) in self.nodes.iter().enumerate() {
            let role = if at == leader { Role::Leader } else { Role::Follower };
            let spec = replica(role, epoch, self.config.clone());
            match &mut self.stores[at] {
                Some(store) => store.assign(spec),
                closed => *closed = Some(self.world.block_on(open_cleaning(node, &self.fatals, [spec]))),
            }
        }
        [leader, 1 - leader].map(|at| self.stores[at].clone().expect("it is open"))
    }

    /// Lets one of the replicas lead for a while.
    fn lead(&mut self, leader: usize) {
        let [leading, following] = self.elect(leader);
        let (rt, shared, epoch) = (self.nodes[1 - leader].runtime(), &self.shared, self.shared.epoch.get());
        let followed = follow(leading.clone(), following, epoch, rt.clone(), shared.clone());
        drop(rt.spawn(TaskGroup::Replication, "follow", followed));
        let rt = self.nodes[leader].runtime();
        for _ in 0..2 {
            let client = produce(leading.clone(), epoch, rt.clone(), self.rng.fork(), shared.clone());
            drop(rt.spawn(TaskGroup::Requests, "client", client));
        }
        self.world.run_for(Duration::from_micros(self.rng.below(60_000)));
    }

    fn crash(&mut self, at: usize) {
        self.nodes[at].crash_by(if self.rng.one_in(2) { CrashKind::PowerLoss } else { CrashKind::Kill });
        self.stores[at] = None;
        self.nodes[at].restart();
    }

    /// Replaces the disk of a replica. The other one leads until everything is there again.
    fn replace_disk(&mut self, at: usize) {
        self.crash(at);
        for name in ["journal", "journal-laps", "segment-lists", "topic0-0"] {
            self.nodes[at].remove_path(Path::new(SimNode::DATA_DIR).join(name));
        }
        self.compare(1 - at);
    }

    /// Lets the follower catch up, and compares both logs with each other and with what was acknowledged.
    fn compare(&mut self, leader: usize) {
        let [leading, following] = self.elect(leader);
        let epoch = self.shared.epoch.get();
        let logs = self.world.block_on(async {
            // Some appends may still be on their way to the disk.
            leading.log(id(0)).committed_end().await.expect("loads");
            catch_up(&leading, &following, epoch).await;
            [bytes_of(&leading, 0).await, bytes_of(&following, 0).await]
        });
        assert!(self.fatals.borrow().is_empty(), "{:?}", self.fatals);
        let [records, copy] = [records_of(&logs[0]), records_of(&logs[1])];
        let acked = self.shared.acked.borrow();
        if !self.config.compacted {
            assert!(logs[0] == logs[1], "both logs are the same: {} and {} records", records.len(), copy.len());
            assert!(
                acked.iter().all(|(offset, number)| records.get(offset) == Some(number)),
                "acknowledged records stay"
            );
            return;
        }
        let [last, last_copy] = [last_of_keys(&records), last_of_keys(&copy)];
        assert_eq!(last, last_copy, "the last record of each key");
        for (key, (offset, number)) in last_of_keys(&acked) {
            let (found, newest) = last[&key];
            assert!(found > offset || (found, newest) == (offset, number), "key {key}: {newest} at {found}");
        }
    }

    fn round(&mut self) {
        for _ in 0..=self.rng.below(4) {
            self.lead(self.rng.index(2));
            for at in 0..2 {
                if self.rng.one_in(4) {
                    self.crash(at);
                }
            }
        }
        self.compare(self.rng.index(2));
        if self.rng.one_in(3) {
            self.replace_disk(self.rng.index(2));
        }
    }
}

/// Returns the number of each record, by offset.
fn records_of(log: &[u8]) -> BTreeMap<i64, u64> {
    let mut found = BTreeMap::new();
    for item in batch::batches(log) {
        let (header, range) = item.expect("whole batches");
        batch::for_each_as_stored(&header, &log[range], 1 << 20, |record| {
            let value = record.value.expect("a value");
            found.insert(record.offset.0, u64::from_be_bytes(value[..8].try_into().expect("8 bytes")));
        })
        .expect("good records");
    }
    found
}

/// Returns offset and number of the last record of each key.
fn last_of_keys(records: &BTreeMap<i64, u64>) -> BTreeMap<u64, (i64, u64)> {
    records.iter().map(|(offset, number)| (number % KEYS, (*offset, *number))).collect()
}

#[test]
fn what_both_replicas_had_stays_and_both_agree() {
    let acked = run_seeds(SEEDS, |seed| {
        let mut run = Run::new(seed);
        for _ in 0..1 + run.rng.below(4) {
            run.round();
        }
        run.shared.acked.borrow().len()
    });
    let (seeds, acked) = (acked.len(), acked.iter().sum::<usize>());
    assert!(seeds < 40 || acked > 1_000, "the runs do too little: {acked} records");
}
