//! Simulates partitions that move between shards while clients append. The process or the machine may crash at any
//! moment. Afterwards each partition must be on the shard that the metadata name, with every acknowledged record.

use super::compaction::{of_one_key, survivors, without_room_for_swaps};
use super::harness::*;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::log::journal::{Entry, FrameBuilder, Lap};
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimRng, SimWorld, run_seeds};
use coreline_io::{IoErrorKind, Runtime, TaskGroup};
use futures_util::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

const SEEDS: u64 = 20;
const PARTITIONS: u32 = 3;
/// The partition of an idempotent producer with several batches in flight.
const IDEMPOTENT: u32 = 1;
/// The partition with `durability=written`: appends are acknowledged before the sync.
const WRITTEN: u32 = 2;

/// The model of one partition: its expected records, its owner, which the broker has in its metadata, and the state of
/// its gate, which holds back requests during a move.
#[derive(Default)]
struct Model {
    owner: Cell<u16>,
    closed: Cell<bool>,
    under_way: Cell<u32>,
    /// Offset and number of records that were acknowledged, or read after a restart.
    fixed: RefCell<BTreeMap<i64, u64>>,
    next: Cell<u64>,
    start: Cell<i64>,
    unanswered: RefCell<VecDeque<(Vec<u64>, usize, i32)>>,
    next_sequence: Cell<i32>,
}

#[derive(Default)]
struct Counts {
    moves: Cell<u64>,
    acked: Cell<u64>,
}

struct Run {
    world: SimWorld,
    node: SimNode,
    rng: SimRng,
    shards: u16,
    models: Rc<Vec<Model>>,
    counts: Rc<Counts>,
    fatals: Fatals,
}

fn config_of(n: u32) -> LogConfig {
    let durability = if n == WRITTEN { Durability::Written } else { Durability::Durable };
    LogConfig { durability, ..small_config() }
}

impl Run {
    fn new(seed: u64) -> Self {
        let (world, node) = world(seed);
        let rng = world.rng();
        let shards = 2 + rng.below(2) as u16;
        let models =
            (0..PARTITIONS).map(|_| Model { owner: Cell::new(rng.below(shards.into()) as u16), ..Model::default() });
        let models = Rc::new(models.collect());
        Self { world, node, rng, shards, models, counts: Rc::default(), fatals: Fatals::default() }
    }

    async fn open(&self) -> Rc<Vec<Store>> {
        let mut stores = Vec::new();
        for shard in 0..self.shards {
            let store = LogStore::open(self.node.runtime(), dying_options(shard, &self.fatals)).await.expect("opens");
            for n in (0..PARTITIONS).filter(|n| self.models[*n as usize].owner.get() == shard) {
                store.assign(spec(n, 0, config_of(n)));
            }
            store.assignments_complete();
            stores.push(store);
        }
        Rc::new(stores)
    }

    async fn verify(&self, stores: &[Store], power_lost: bool) {
        for n in 0..PARTITIONS {
            let model = &self.models[n as usize];
            let store = &stores[usize::from(model.owner.get())];
            let ends = store.log(id(n)).load_local_offsets().await.expect("loads");
            assert!(ends.log_start.0 >= model.start.get(), "partition {n} begins at {}", ends.log_start);
            model.start.set(ends.log_start.0);
            let found = read_all(store, id(n), ends.log_start.0, 50_000).await;
            let mut once = BTreeSet::new();
            assert!(found.iter().all(|(_, number)| once.insert(*number)), "partition {n}: a record is there twice");
            assert!(found.is_sorted_by_key(|(_, number)| *number), "partition {n}: records are in another order");
            let found: BTreeMap<i64, u64> = found.into_iter().collect();
            let fixed = model.fixed.replace(found.clone()).split_off(&ends.log_start.0);
            if n == WRITTEN && power_lost {
                continue;
            }
            for (offset, number) in fixed {
                let there = found.get(&offset);
                assert_eq!(there, Some(&number), "partition {n}, offset {offset}: record {number} is lost, {ends:?}");
            }
        }
    }

    fn spawn(&self, stores: &Rc<Vec<Store>>) {
        let rt = self.node.runtime();
        let task = |n| Client {
            rt: rt.clone(),
            stores: Rc::clone(stores),
            models: Rc::clone(&self.models),
            counts: Rc::clone(&self.counts),
            rng: self.rng.fork(),
            n,
        };
        for n in 0..PARTITIONS {
            drop(rt.spawn(TaskGroup::Requests, "client", task(n).run()));
        }
        drop(rt.spawn(TaskGroup::Requests, "mover", task(0).moves()));
    }

    fn round(&mut self) {
        let stores = self.world.block_on(self.open());
        self.spawn(&stores);
        let duration = Duration::from_micros(1 + self.rng.below([2_000, 20_000, 100_000][self.rng.index(3)]));
        self.world.block_on(self.world.handle().sleep(duration));
        let kind = if self.rng.one_in(2) { CrashKind::PowerLoss } else { CrashKind::Kill };
        drop(stores);
        self.node.crash_by(kind);
        self.node.restart();
        for model in self.models.iter() {
            model.closed.set(false);
            model.under_way.set(0);
        }
        let stores = self.world.block_on(async {
            let stores = self.open().await;
            self.verify(&stores, kind == CrashKind::PowerLoss).await;
            stores
        });
        assert!(self.fatals.borrow().is_empty(), "{:?}", self.fatals);
        if self.rng.one_in(2) {
            self.world.block_on(async {
                for store in stores.iter() {
                    store.shutdown().await.expect("closes");
                }
            });
        }
        drop(stores);
        restart(&self.node);
    }
}

struct Client {
    rt: Runtime,
    stores: Rc<Vec<Store>>,
    models: Rc<Vec<Model>>,
    counts: Rc<Counts>,
    rng: SimRng,
    n: u32,
}

impl Client {
    fn model(&self) -> &Model {
        &self.models[self.n as usize]
    }

    fn numbers(&self) -> Vec<u64> {
        let (first, count) = (self.model().next.get(), 1 + self.rng.below(4));
        self.model().next.set(first + count);
        (first..first + count).collect()
    }

    fn size(&self) -> usize {
        if self.rng.one_in(15) { 14_000 } else { 8 + self.rng.below(400) as usize }
    }

    async fn run(self) {
        loop {
            self.rt.sleep(Duration::from_micros(self.rng.below(1500))).await;
            if self.model().closed.get() {
                continue;
            }
            self.model().under_way.set(self.model().under_way.get() + 1);
            let store = &self.stores[usize::from(self.model().owner.get())];
            let sent: Vec<_> = if self.n == IDEMPOTENT { self.again(store) } else { self.fresh(store) };
            for (numbers, answer) in sent {
                let appended = answer.await.unwrap_or_else(|error| panic!("partition {}: {error}", self.n));
                let offsets = appended.base_offset.0..;
                for (offset, number) in offsets.zip(numbers) {
                    let old = self.model().fixed.borrow_mut().insert(offset, number);
                    assert!(old.is_none_or(|old| old == number), "offset {offset} was {old:?} and is {number}");
                }
                self.counts.acked.set(self.counts.acked.get() + 1);
                if self.n == IDEMPOTENT {
                    self.model().unanswered.borrow_mut().pop_front();
                }
            }
            if self.rng.one_in(30) {
                self.cut(store).await;
            }
            self.model().under_way.set(self.model().under_way.get() - 1);
        }
    }

    fn fresh(&self, store: &Store) -> Vec<(Vec<u64>, Answer)> {
        let one = |_| {
            let numbers = self.numbers();
            let answer: Answer = Box::pin(store.append(id(self.n), batch_of(&numbers, self.size()), LOCAL));
            (numbers, answer)
        };
        (0..1 + self.rng.below(5)).map(one).collect()
    }

    /// Sends all batches without an answer again, in order, followed by new ones.
    fn again(&self, store: &Store) -> Vec<(Vec<u64>, Answer)> {
        let mut unanswered = self.model().unanswered.borrow_mut();
        while unanswered.len() < 1 + self.rng.below(4) as usize {
            let (numbers, sequence) = (self.numbers(), self.model().next_sequence.get());
            self.model().next_sequence.set(sequence + numbers.len() as i32);
            unanswered.push_back((numbers, self.size(), sequence));
        }
        let send = |(numbers, size, sequence): &(Vec<u64>, usize, i32)| {
            let batch = with_producer(numbers, *size, Some((77, 0, *sequence)));
            let answer: Answer = Box::pin(store.append(id(self.n), batch, LOCAL));
            (numbers.clone(), answer)
        };
        unanswered.iter().map(send).collect()
    }

    async fn cut(&self, store: &Store) {
        let Some(ends) = store.log(id(self.n)).local_end_offsets() else { return };
        let to = ends.log_start.0 + self.rng.below((ends.high_watermark.0 - ends.log_start.0) as u64 / 2 + 1) as i64;
        match store.log(id(self.n)).delete_local_records(Offset(to)).await {
            Ok(start) => self.model().start.set(start.0),
            // The partition is leaving this shard, or has left it.
            Err(error) if matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::NotLeaderOrFollower) => {
            }
            Err(error) => assert_eq!(error.code, ErrorCode::KafkaStorageError, "is not cut: {error}"),
        }
    }

    /// Moves partitions like the broker's driver of moves.
    async fn moves(self) {
        loop {
            self.rt.sleep(Duration::from_micros(self.rng.below(3000))).await;
            let n = self.rng.below(PARTITIONS.into()) as u32;
            let model = &self.models[n as usize];
            let (from, to) = (model.owner.get(), self.rng.below(self.stores.len() as u64) as u16);
            model.closed.set(true);
            // Half of the moves wait for earlier requests. The others do not, so that some batches are not committed
            // yet when the partition leaves.
            let waits = self.rng.one_in(2);
            while waits && model.under_way.get() > 0 {
                self.rt.sleep(Duration::from_micros(50)).await;
            }
            let (old, new) = (&self.stores[usize::from(from)], &self.stores[usize::from(to)]);
            let withdrawn = old.withdraw(id(n)).expect("it is here");
            let late = old.append(id(n), batch_of(&[0], 8), LOCAL);
            let handed = old.hand_over(withdrawn).await.expect("is handed over");
            assert_eq!(late.await.map(drop).expect_err("nobody finds it").code, ErrorCode::UnknownTopicOrPartition);
            let later = old.append(id(n), batch_of(&[0], 8), LOCAL).await;
            assert_eq!(later.map(drop).expect_err("it has left").code, ErrorCode::NotLeaderOrFollower);
            if from == to || self.rng.one_in(4) {
                assert!(old.log(id(n)).take_back());
            } else {
                new.expect(id(n), handed);
                // The metadata record with the new owner is committed.
                model.owner.set(to);
                new.assign(spec(n, 0, config_of(n)));
                old.move_is_over(id(n));
                new.log(id(n)).load_local_offsets().await.expect("loads");
                new.move_is_over(id(n));
            }
            self.counts.moves.set(self.counts.moves.get() + 1);
            model.closed.set(false);
        }
    }
}

type Answer = std::pin::Pin<Box<dyn Future<Output = Result<Appended, AppendError>>>>;

fn run(seed: u64) -> (u64, u64) {
    let mut run = Run::new(seed);
    for _ in 0..1 + run.rng.below(4) {
        run.round();
    }
    (run.counts.moves.get(), run.counts.acked.get())
}

#[test]
fn a_partition_is_whole_wherever_it_is() {
    let done = run_seeds(SEEDS, run);
    let (moves, acked) = done.iter().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    assert!(done.len() < 100 || moves > 100 && acked > 1000, "{moves} moves, {acked} acknowledgements");
}

/// A deletion during the hand-over waits for its end, then deletes the files that were handed over.
#[test]
fn what_was_handed_over_can_be_deleted() {
    let (world, node) = world(3);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.append(id(0), batch_of(&[1], 100), LOCAL).await.expect("appends");
        let withdrawn = store.withdraw(id(0)).expect("it is here");
        let (deleted, handed) = futures_util::join!(store.delete(id(0)), store.hand_over(withdrawn));
        deleted.expect("is deleted");
        handed.expect("is handed over");
        assert!(!store.log(id(0)).take_back() && !store.log(id(0)).is_here());
        let dir = |path: &std::path::Path| path.to_string_lossy().contains("/topic0-0/");
        assert!(!node.files().iter().any(|(path, _)| dir(path)), "{:?}", node.files());
        store.shutdown().await.expect("closes");
    });
}

/// Moves a partition like the broker's driver of moves.
async fn moved(n: u32, old: &Store, new: &Store) {
    let handed = old.hand_over(old.withdraw(id(n)).expect("it is here")).await.expect("is handed over");
    new.expect(id(n), handed);
    new.assign(spec(n, 0, small_config()));
    old.move_is_over(id(n));
    new.log(id(n)).load_local_offsets().await.expect("loads");
    new.move_is_over(id(n));
}

/// The journal waits for room that only a flush of the leaving partition can free, and that partition waits for the
/// journal. This must not become a deadlock.
#[test]
fn a_leaving_partition_makes_room_in_the_journal() {
    const OTHERS: u32 = 40;
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, OTHERS + 1, 0).await;
        for n in 0..=OTHERS {
            store.log(id(n)).load_local_offsets().await.expect("loads");
        }
        store.append(id(0), batch_of(&[1], 100), LOCAL).await.expect("appends");
        // More bytes than the ring holds are queued before the second batch.
        let others = (1..=OTHERS).map(|n| store.append(id(n), batch_of(&[n.into()], 20_000), LOCAL));
        let others: Vec<_> = others.collect();
        let second = store.append(id(0), batch_of(&[2], 100), LOCAL);
        let withdrawn = store.withdraw(id(0)).expect("it is here");
        let all = async {
            let (others, second, handed) =
                futures_util::join!(futures_util::future::join_all(others), second, store.hand_over(withdrawn));
            assert!(others.iter().all(Result::is_ok) && second.is_ok(), "{others:?}, {second:?}");
            handed.expect("is handed over");
        };
        let too_long = node.runtime().sleep(Duration::from_secs(3600));
        let (all, too_long) = (std::pin::pin!(all), std::pin::pin!(too_long));
        let in_time =
            matches!(futures_util::future::select(all, too_long).await, futures_util::future::Either::Left(_));
        assert!(in_time, "the journal and the partition wait for each other");
        assert!(store.log(id(0)).take_back());
        assert_eq!(read_all(&store, id(0), 0, 50_000).await, [(0, 1), (1, 2)]);
        store.shutdown().await.expect("closes");
    });
}

/// Other brokers get replicas while the partition is on its way to another core, so it stays. It must wait for them.
#[test]
fn a_partition_that_is_taken_back_has_its_newest_role() {
    let (world, node) = world(9);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        store.append(id(0), batch_of(&[1], 100), LOCAL).await.expect("acked");
        store.hand_over(store.withdraw(id(0)).expect("it is here")).await.expect("is handed over");
        store.assign(PartitionSpec { role: Role::Leader, ..spec(0, 0, small_config()) });
        assert!(store.log(id(0)).take_back());
        store.append(id(0), batch_of(&[2], 100), LOCAL).await.expect("acked");
        let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(ends.log_end, Offset(2));
        assert!(ends.high_watermark < ends.log_end, "nobody else has the second record");
    });
}

#[test]
fn a_partition_that_stays_has_its_newest_settings() {
    let (world, node) = world(9);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        let keep_for = |retention_ms| store.reconfigure(id(0), LogConfig { retention_ms, ..small_config() }.into());
        let kept_for = || store.spec(id(0)).map(|spec| spec.config.retention_ms);
        let withdrawn = store.withdraw(id(0)).expect("it is here");
        keep_for(1_000_000);
        store.put_back(withdrawn);
        assert_eq!(kept_for(), Some(1_000_000));
        store.hand_over(store.withdraw(id(0)).expect("it is here")).await.expect("is handed over");
        keep_for(2_000_000);
        assert!(store.log(id(0)).take_back());
        assert_eq!(kept_for(), Some(2_000_000));
    });
}

/// Moves a compacted partition while the disk has no room to finish a swap of its segments. The move begins `after` the
/// last batch or, for `None`, once a swap waits for room. Returns the time from the last batch to the move, and whether
/// the partition stayed on its shard.
fn moved_beside_a_swap(after: Option<Duration>) -> (Duration, bool) {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    let found = world.block_on(async {
        let rt = node.runtime();
        let store = without_room_for_swaps(&node, &fatals).await;
        let begun = rt.now();
        match after {
            Some(after) => rt.sleep(after).await,
            None => until_hit(&node).await,
        }
        let waited = rt.now().since(begun);
        let handed = {
            let handing = pin!(store.hand_over(store.withdraw(id(0)).expect("it is here")));
            match select(handing, pin!(rt.sleep(Duration::from_secs(3600)))).await {
                Either::Left((handed, _)) => handed,
                Either::Right(_) => panic!("{waited:?}: clients wait for room"),
            }
        };
        node.disk_faults(|f| f.clear());
        let stayed = handed.is_err();
        if let Err(error) = handed {
            let StoreError::Io { source, .. } = &error else { panic!("{waited:?}: {error}") };
            assert_eq!(source.kind, IoErrorKind::StorageFull, "{waited:?}: {error}");
            let partition = store.common.partitions.get_active(id(0)).expect("it has stayed");
            until(&node, || partition.with(|log| log.is_swapping()) == Some(false)).await;
            let again = store.hand_over(store.withdraw(id(0)).expect("it is here")).await;
            again.expect("there is room");
        }
        assert!(store.log(id(0)).take_back());
        let found = survivors(&store, 0, 0, 100_000).await;
        assert_eq!(found.last().map(|(offset, _)| *offset), Some(39), "{waited:?}: {found:?}");
        store.append(id(0), of_one_key(40), LOCAL).await.expect("acked");
        store.shutdown().await.expect("closes");
        (waited, stayed)
    });
    assert!(fatals.borrow().is_empty());
    found
}

/// A compaction that waits for room in the middle of a swap must not make clients wait, whenever the move begins. The
/// partition stays on its shard then, and can move once there is room.
#[test]
fn a_swap_that_waits_for_room_keeps_the_partition_where_it_is() {
    let (waits, stayed) = moved_beside_a_swap(None);
    assert!(stayed);
    // Moves that begin before the compaction, at any time during it, and while its swap waits.
    let all = (0..50).map(|n| moved_beside_a_swap(Some(waits * n / 40)).1);
    let stayed = all.filter(|stayed| *stayed).count();
    assert!((5..45).contains(&stayed), "{stayed} of 50 stayed");
}

/// A partition comes back to its first shard with a shorter log, as a follower's log may be, and the process dies. The
/// load must ignore frames that the journal has from the first stay.
#[test]
fn what_the_journal_has_of_a_first_stay_counts_no_more() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    world.block_on(async {
        let here = open(&node, &fatals, 1, 0).await;
        let there = LogStore::open(node.runtime(), dying_options(1, &fatals)).await.expect("opens");
        there.assignments_complete();
        for n in 0..10 {
            here.append(id(0), batch_of(&[n], 100), LOCAL).await.expect("appends");
        }
        moved(0, &here, &there).await;
        there.log(id(0)).truncate(Offset(4)).await.expect("is cut");
        there.append(id(0), batch_of(&[100], 100), LOCAL).await.expect("appends");
        moved(0, &there, &here).await;
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        let found = read_all(&store, id(0), 0, 50_000).await;
        assert_eq!(found, [(0, 0), (1, 1), (2, 2), (3, 3), (4, 100)]);
    });
}

/// The partition gets another shard while the node is down, and begins anew there. At the next start it is on its first
/// shard again, or the number of shards has changed. To see it fail, let `disown` write nothing.
#[test]
fn what_the_journal_has_of_a_shard_from_before_a_start_counts_no_more() {
    for other_count in [false, true] {
        let (world, node) = world(10);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 2, 0).await;
            for n in 0..10 {
                store.append(id(0), batch_of(&[n], 100), LOCAL).await.expect("appends");
            }
            store.append(id(1), batch_of(&[7], 100), LOCAL).await.expect("appends");
        });
        restart(&node);
        // The other partition cannot be flushed, so the next start reads the same frames again.
        node.disk_faults(|f| f.stuck(DiskOp::Write, "topic1-0"));
        world.block_on(async {
            let here = LogStore::open(node.runtime(), dying_options(0, &fatals)).await.expect("opens");
            here.assign(spec(1, 1, small_config()));
            let others = here.assignments_complete();
            assert!(others.iter().eq([&id(0)]), "{others:?}");
            here.disown(others).await.expect("journaled");
            let there = LogStore::open(node.runtime(), dying_options(1, &fatals)).await.expect("opens");
            there.assign(spec(0, 1, small_config()));
            there.assignments_complete();
            there.append(id(0), batch_of(&[100], 100), LOCAL).await.expect("appends");
            flush(&there, id(0)).await;
        });
        node.disk_faults(|f| f.clear());
        restart(&node);
        world.block_on(async {
            if other_count {
                let names = |partition: coreline_formats::ids::PartitionId| {
                    let known = (0..2).find(|n| id(*n) == partition);
                    known.map(|n| spec(n, 2, small_config()))
                };
                let options = dying_options(0, &fatals);
                LogStore::drain_journals(&node.runtime(), &options, &names).await.expect("drained");
            }
            let store = open(&node, &fatals, 2, 2).await;
            assert_eq!(read_all(&store, id(0), 0, 50_000).await, [(0, 100)], "{other_count}");
            assert_eq!(read_all(&store, id(1), 0, 50_000).await, [(0, 7)]);
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The same after an orderly stop. The first shard has nothing to write at its next start, and is killed then: its journal
/// has the old frames, and no clean mark any more. To see it fail, let `Begun::over` leave out the newest lap.
#[test]
fn what_the_journal_has_from_before_an_orderly_stop_counts_no_more() {
    for other_count in [false, true] {
        let (world, node) = world(11);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            for n in 0..10 {
                store.append(id(0), batch_of(&[n], 100), LOCAL).await.expect("appends");
            }
            store.shutdown().await.expect("closes");
        });
        restart(&node);
        world.block_on(go_on_elsewhere(&node, &fatals));
        restart(&node);
        world.block_on(async {
            if other_count {
                drain(&node, &fatals).await.expect("drained");
            }
            let store = open(&node, &fatals, 1, 2).await;
            let found = read_all(&store, id(0), 0, 50_000).await;
            assert_eq!(found, [(0, 0), (1, 1), (2, 2), (3, 3), (4, 100)], "{other_count}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The same after an orderly stop of an earlier version, whose note does not name the newest lap, or that has none. To see it
/// fail, let `take_clean_mark` write no note.
#[test]
fn what_an_earlier_version_has_left_in_the_journal_counts_no_more() {
    let mut note = FrameBuilder::default();
    note.push(&Entry::LiveFrom { lap: Lap::default(), frames_before: None });
    let note = note.finish(Lap::default(), 0).bytes;
    for has_note in [false, true] {
        let (world, node) = world(13);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            for n in 0..10 {
                store.append(id(0), batch_of(&[n], 100), LOCAL).await.expect("appends");
            }
            store.shutdown().await.expect("closes");
        });
        restart(&node);
        assert!(node.remove_path("/data/journal-laps"));
        if has_note {
            node.put_file("/data/journal-laps/shard-0000", &note);
        }
        world.block_on(go_on_elsewhere(&node, &fatals));
        restart(&node);
        world.block_on(async {
            let store = open(&node, &fatals, 1, 2).await;
            let found = read_all(&store, id(0), 0, 50_000).await;
            assert_eq!(found, [(0, 0), (1, 1), (2, 2), (3, 3), (4, 100)], "{has_note}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// Starts both shards. The second one has partition 0 now: cuts its log to offset 4, and appends another record.
async fn go_on_elsewhere(node: &SimNode, fatals: &Fatals) {
    drop(open(node, fatals, 0, 1).await);
    let there = LogStore::open(node.runtime(), dying_options(1, fatals)).await.expect("opens");
    there.assign(spec(0, 1, small_config()));
    there.assignments_complete();
    there.log(id(0)).truncate(Offset(4)).await.expect("is cut");
    there.append(id(0), batch_of(&[100], 100), LOCAL).await.expect("appends");
    flush(&there, id(0)).await;
}

/// The same, but the process is killed before the note of its orderly stop is durable. The next start believes the note,
/// and the machine loses its power after that. To see it fail, let `check_ring` not write the note again.
#[test]
fn what_did_not_count_at_one_start_does_not_count_later() {
    for seed in 0..20 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            for n in 0..10 {
                store.append(id(0), batch_of(&[n], 100), LOCAL).await.expect("appends");
            }
            node.disk_faults(|f| f.stuck(DiskOp::Sync, "/journal-laps/"));
            drop(node.runtime().spawn(TaskGroup::Requests, "stop", async move { store.shutdown().await }));
            until_hit(&node).await;
        });
        node.crash_by(CrashKind::Kill);
        node.disk_faults(|f| f.clear());
        node.restart();
        world.block_on(go_on_elsewhere(&node, &fatals));
        node.crash_by(CrashKind::PowerLoss);
        node.restart();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 2).await;
            let found = read_all(&store, id(0), 0, 50_000).await;
            assert_eq!(found, [(0, 0), (1, 1), (2, 2), (3, 3), (4, 100)], "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// Empties the journals, which have records of partition 0 only.
async fn drain(node: &SimNode, fatals: &Fatals) -> Result<(), StoreError> {
    let names =
        |partition: coreline_formats::ids::PartitionId| (partition == id(0)).then(|| spec(0, 2, small_config()));
    LogStore::drain_journals(&node.runtime(), &dying_options(0, fatals), &names).await
}

/// The files of an emptied journal are removed one by one, and the machine loses its power meanwhile. To see it fail,
/// remove the directory under its own name.
#[test]
fn no_part_of_an_emptied_journal_is_left() {
    for seed in 0..20 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        for n in 0..3 {
            // Each process begins another file.
            world.block_on(async {
                let store = open(&node, &fatals, 1, n).await;
                store.append(id(0), batch_of(&[n as u64], 100), LOCAL).await.expect("appends");
            });
            restart(&node);
        }
        let journal = || {
            let files = paths(&node).into_iter().filter(|path| path.contains("/journal/shard-0000/"));
            files.collect::<Vec<_>>()
        };
        let whole = RefCell::new(Vec::new());
        world.block_on(async {
            // Long enough to see what a sync has not made durable yet.
            node.disk_faults(|f| f.slow(DiskOp::Sync, "/journal", Duration::from_millis(50)));
            let (draining, fatals) = (node.clone(), fatals.clone());
            drop(node.runtime().spawn(TaskGroup::Requests, "drain", async move { drain(&draining, &fatals).await }));
            until(&node, || {
                let left = journal();
                let is_gone = left.is_empty();
                if !is_gone {
                    whole.replace(left);
                }
                is_gone
            })
            .await;
        });
        node.crash_by(CrashKind::PowerLoss);
        node.disk_faults(|f| f.clear());
        node.restart();
        let left = journal();
        assert!(left.is_empty() || left == whole.take(), "seed {seed}: {left:?}");
        world.block_on(async {
            drain(&node, &fatals).await.expect("drained");
            assert!(!paths(&node).iter().any(|path| path.contains("/journal/")), "seed {seed}");
            let store = open(&node, &fatals, 1, 3).await;
            assert_eq!(read_all(&store, id(0), 0, 50_000).await, [(0, 0), (1, 1), (2, 2)], "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The journal was emptied, but the disk has no room for the clean mark, or for the rest of an index. To see it fail, let
/// `remove_drained` write no note.
#[test]
fn an_emptied_journal_is_not_missed_after_a_full_disk() {
    for file in ["/clean", ".timeindex"] {
        let (world, node) = world(12);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            store.append(id(0), batch_of(&[7], 100), LOCAL).await.expect("appends");
        });
        restart(&node);
        world.block_on(async {
            node.disk_faults(|f| f.no_room(DiskOp::Write, file));
            drain(&node, &fatals).await.expect("drained");
            assert_ne!(node.disk_faults(|f| f.hits()), 0, "{file}");
            node.disk_faults(|f| f.clear());
            let store = open(&node, &fatals, 1, 2).await;
            assert_eq!(read_all(&store, id(0), 0, 50_000).await, [(0, 7)], "{file}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The records that a log had in the journal when it could not be loaded are in a file. Both shards know of it, and the
/// first one removes it.
#[test]
fn a_log_moves_that_could_not_be_loaded_before() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    let die = || {
        node.crash_by(CrashKind::Kill);
        remove_states(&node);
        node.restart();
    };
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.append(id(0), batch_of(&[0], 100), LOCAL).await.expect("appends");
        flush(&store, id(0)).await;
        store.append(id(0), batch_of(&[1], 100), LOCAL).await.expect("appends");
    });
    die();
    node.disk_faults(|f| f.fail_every(DiskOp::Read, "topic0-0"));
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        store.log(id(0)).load_local_offsets().await.expect_err("its files cannot be read");
    });
    die();
    node.disk_faults(|f| f.clear());
    world.block_on(async {
        let here = open(&node, &fatals, 1, 0).await;
        let there = LogStore::open(node.runtime(), dying_options(1, &fatals)).await.expect("opens");
        there.assignments_complete();
        moved(0, &here, &there).await;
        assert_eq!(read_all(&there, id(0), 0, 50_000).await, [(0, 0), (1, 1)]);
    });
    assert!(fatals.borrow().is_empty());
}

/// The new shard trusts the files as after a clean shutdown. So files must end where their contents end, and a power
/// loss must not change them.
#[test]
fn what_is_handed_over_is_as_a_clean_end_leaves_it() {
    for seed in 0..20 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 1, 0).await;
            for n in 0..30 {
                store.append(id(0), batch_of(&[n], 700), LOCAL).await.expect("appends");
            }
            store.hand_over(store.withdraw(id(0)).expect("it is here")).await.expect("is handed over");
        });
        let of_partition = || {
            let files = node.files().into_iter().filter(|(path, _)| path.to_string_lossy().contains("/topic0-0/"));
            let with_contents = files.map(|(path, _)| (node.file_contents(&path), path));
            with_contents.collect::<Vec<_>>()
        };
        let before = of_partition();
        let len = |name: &str| {
            let file = before.iter().find(|(_, path)| path.ends_with(name));
            file.and_then(|(bytes, _)| bytes.as_ref()).map_or(0, Vec::len)
        };
        // One entry for each batch except the first.
        assert_eq!(len("00000000000000000000.index"), 29 * 8, "{:?}", node.files());
        let batch = batch_of(&[1], 700).len();
        assert_eq!(len("00000000000000000000.log"), 30 * batch, "nothing is behind the last batch");
        node.crash_by(CrashKind::PowerLoss);
        node.restart();
        assert_eq!(of_partition(), before, "seed {seed}: a power loss changed what was handed over");
    }
}
