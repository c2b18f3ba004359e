//! Several nodes change one topic, which refuses old epochs as brokers do. Requests and answers are late or lost, nodes read late,
//! and the epochs of the producer id run out. The schemas are only numbers here: each change takes the next one.

use super::*;
use futures_util::pending;
use futures_util::task::noop_waker_ref;
use proptest::prelude::*;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

/// The last epoch that a coordinator gives.
const LAST: i16 = i16::MAX - 1;
/// How late a request may arrive whose sender waits no more.
const LATE_MAX_MS: u64 = 3_000;

/// A generator of random numbers (SplitMix64).
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit
    }
}

type Batch = (Vec<TopicRecord>, Epoch, i32);

/// The newest epoch of a producer id, the next sequence in it, and sequence and offset of its batches.
type Producer = (i16, i32, Vec<(i32, i64)>);

/// The brokers.
struct World {
    random: Random,
    has_faults: bool,
    now: Duration,
    log: Vec<(TopicRecord, Epoch)>,
    given: Epoch,
    /// By producer id.
    producers: BTreeMap<i64, Producer>,
    /// Requests on their way, and when they arrive.
    late: Vec<(Duration, Batch)>,
    /// The records of each change before the one with its number.
    parts: usize,
    /// Earlier requests for an epoch get no response.
    coordinator_from: Duration,
}

impl World {
    /// Begins with a record of the epoch `given`.
    fn new(seed: u64, has_faults: bool, given: i16) -> Rc<RefCell<Self>> {
        let given = Epoch { producer: 1, number: given };
        let (random, now) = (Random(seed), Duration::from_secs(1));
        let (log, producers, late) = (Vec::new(), BTreeMap::new(), Vec::new());
        let mut world = Self { random, has_faults, now, log, given, producers, late, parts: 0, coordinator_from: now };
        world.store(&(vec![noop()], given, 0));
        Rc::new(RefCell::new(world))
    }

    fn give_epoch(&mut self) -> Epoch {
        let Epoch { producer, number } = self.given;
        self.given = match number {
            LAST.. => Epoch { producer: producer + 1, number: 0 },
            _ => Epoch { producer, number: number + 1 },
        };
        self.given
    }

    fn store(&mut self, (records, epoch, sequence): &Batch) -> Appended {
        let offset = self.log.len() as i64;
        let producer = self.producers.entry(epoch.producer).or_insert((epoch.number, 0, Vec::new()));
        let (newest, next, batches) = producer;
        if epoch.number < *newest {
            return Appended::ShutOut;
        }
        if epoch.number > *newest {
            (*newest, *next, *batches) = (epoch.number, 0, Vec::new());
        }
        if let Some((_, offset)) = batches.iter().find(|(known, _)| known == sequence) {
            return Appended::At(*offset);
        }
        if *sequence != *next {
            return Appended::ShutOut;
        }
        *next += records.len() as i32;
        batches.push((*sequence, offset));
        self.log.extend(records.iter().map(|record| (record.clone(), *epoch)));
        Appended::At(offset)
    }

    /// Lets time pass. Late requests arrive.
    fn advance(&mut self) {
        self.now += Duration::from_millis(self.random.below(80));
        let now = self.now;
        let arrived: Vec<_> = self.late.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, batch) in arrived {
            self.store(&batch);
        }
    }

    /// Returns true in one of `count` cases, if there are faults.
    fn fails(&mut self, count: u64) -> bool {
        self.has_faults && self.random.below(count) == 0
    }
}

struct Node {
    world: Rc<RefCell<World>>,
    /// The records that are applied here.
    applied: Cell<usize>,
    /// What the next change is called.
    name: Cell<u64>,
}

impl Node {
    fn below(&self, limit: u64) -> u64 {
        self.world.borrow_mut().random.below(limit)
    }

    fn fails(&self, count: u64) -> bool {
        self.world.borrow_mut().fails(count)
    }
}

/// Returns the name and the number of a change; `None` for other records.
fn number_of(record: &TopicRecord) -> Option<(String, u64)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let value = record.value.as_deref()?;
    Some((text(&record.key), text(value).parse().expect("a number")))
}

impl Topic for Node {
    /// Two or three records.
    const BATCH_BYTES: usize = 120;

    fn now(&self) -> Duration {
        self.world.borrow().now
    }

    async fn sleep(&self, time: Duration) {
        let until = self.now() + time;
        while self.now() < until {
            pending!();
        }
    }

    async fn pause(&self, longest: Duration) {
        let part = self.below(longest.as_millis() as u64 + 1);
        self.sleep(Duration::from_millis(part)).await;
    }

    async fn begin(&self) -> Result<Epoch, Error> {
        pending!();
        if self.now() < self.world.borrow().coordinator_from {
            self.sleep(Duration::from_secs(10)).await;
            return Err(Error::transient("no response"));
        }
        let epoch = self.world.borrow_mut().give_epoch();
        let late = if self.fails(12) { self.below(12_000) } else { 0 };
        self.sleep(Duration::from_millis(late)).await;
        Ok(epoch)
    }

    async fn append(&self, records: &[TopicRecord], epoch: Epoch, sequence: i32) -> Appended {
        let batch = (records.to_vec(), epoch, sequence);
        pending!();
        if self.fails(8) {
            let arrives = self.now() + Duration::from_millis(self.below(LATE_MAX_MS));
            self.world.borrow_mut().late.push((arrives, batch));
            return Appended::Unknown("late".to_owned());
        }
        let stored = self.world.borrow_mut().store(&batch);
        pending!();
        if self.fails(8) { Appended::Unknown("the answer is lost".to_owned()) } else { stored }
    }

    async fn is_applied(&self, next: i64, longest: Duration) -> bool {
        let (next, until) = (usize::try_from(next).expect("an offset"), self.now() + longest);
        loop {
            let end = self.world.borrow().log.len();
            if end >= next && !self.fails(3) {
                let further = self.below((end - next) as u64 + 1) as usize;
                self.applied.set(self.applied.get().max(next + further));
                return true;
            }
            if self.now() >= until {
                return false;
            }
            pending!();
        }
    }

    fn writers(&self) -> Writers {
        let mut writers = Writers::default();
        for (record, epoch) in &self.world.borrow().log[..self.applied.get()] {
            writers.note(*epoch, is_change(Some(&record.key)));
        }
        writers
    }

    async fn decide(&self) -> Result<Decision, RestError> {
        let known = |world: &World| world.log[..self.applied.get()].iter().filter(|(r, _)| r.value.is_some()).count();
        let number = known(&self.world.borrow()) + 1;
        pending!();
        let value = Some(number.to_string().into_bytes());
        let name = format!("change {}", self.name.get());
        let part = |part: usize| TopicRecord { key: format!("part {part} of {name}").into_bytes(), value: None };
        let mut records: Vec<_> = (0..self.world.borrow().parts).map(part).collect();
        records.push(TopicRecord { key: name.into_bytes(), value });
        Ok(Decision::Write { records, answer: RestAnswer::ok(number.into()) })
    }
}

type Results = Vec<(String, Result<RestAnswer, RestError>)>;

/// Makes changes on several nodes at a time. Returns what each one was told.
fn run(world: &Rc<RefCell<World>>, nodes: u64, changes: u64) -> Results {
    let on_node = |node: u64| {
        let node = Node { world: Rc::clone(world), applied: Cell::new(1), name: Cell::new(node * 100) };
        Box::pin(async move {
            let mut results = Results::new();
            for _ in 0..changes {
                node.name.set(node.name.get() + 1);
                results.push((format!("change {}", node.name.get()), change(&node).await));
            }
            results
        })
    };
    let mut tasks: Vec<Pin<Box<dyn Future<Output = Results>>>> = Vec::new();
    (0..nodes).for_each(|node| tasks.push(on_node(node)));
    let (mut context, mut results) = (Context::from_waker(noop_waker_ref()), Results::new());
    while !tasks.is_empty() {
        world.borrow_mut().advance();
        let next = world.borrow_mut().random.below(tasks.len() as u64) as usize;
        if let Poll::Ready(done) = tasks[next].as_mut().poll(&mut context) {
            results.extend(done);
            drop(tasks.swap_remove(next));
        }
    }
    results
}

proptest! {
    #[test]
    fn no_number_is_given_twice(
        seed in any::<u64>(),
        (nodes, changes) in (1..4_u64, 1..4_u64),
        parts in 0..5_usize,
        given in LAST - 12..=LAST,
    ) {
        let world = World::new(seed, true, given);
        world.borrow_mut().parts = parts;
        let results = run(&world, nodes, changes);
        let stored: Vec<_> = world.borrow().log.iter().filter_map(|(record, _)| number_of(record)).collect();
        let numbers: Vec<u64> = stored.iter().map(|(_, number)| *number).collect();
        prop_assert_eq!(&numbers, &(1..=numbers.len() as u64).collect::<Vec<_>>(), "each was decided with all before it");
        let by_name: BTreeMap<_, _> = stored.iter().cloned().collect();
        prop_assert_eq!(by_name.len(), stored.len(), "each change is stored once");
        for (name, result) in results {
            if let Ok(answer) = result {
                prop_assert_eq!(answer.body.as_u64(), by_name.get(&name).copied(), "{} was told something else", name);
            }
        }
    }
}

#[test]
fn a_change_on_its_own_takes_two_batches() {
    let world = World::new(1, false, 5);
    let results = run(&world, 1, 2);
    let answers: Vec<_> =
        results.iter().map(|(_, result)| result.as_ref().map(|answer| answer.body.as_u64())).collect();
    assert_eq!(answers, [Ok(Some(1)), Ok(Some(2))]);
    let world = world.borrow();
    let epochs: Vec<_> = world.log.iter().map(|(record, epoch)| (epoch.number, record.value.is_some())).collect();
    assert_eq!(epochs, [(5, false), (6, false), (6, true), (7, false), (7, true)]);
    assert!(world.now < HAND_OVER, "there was nobody to wait for");
}

#[test]
fn a_change_waits_for_another_coordinator_but_not_for_ever() {
    for (from_s, expected) in [(5, None), (3600, Some(50002))] {
        let world = World::new(1, false, 5);
        world.borrow_mut().coordinator_from = Duration::from_secs(from_s);
        assert_eq!(run(&world, 1, 1)[0].1.as_ref().err().map(|error| error.code), expected);
    }
}

#[test]
fn a_long_change_takes_more_batches() {
    let world = World::new(1, false, 5);
    world.borrow_mut().parts = 4;
    let results = run(&world, 1, 1);
    assert!(results.iter().all(|(_, result)| result.is_ok()), "{results:?}");
    let batches: Vec<i32> = world.borrow().producers[&1].2.iter().map(|(sequence, _)| *sequence).collect();
    assert_eq!(batches, [0, 1, 3, 5]);
}

#[test]
fn the_first_with_a_new_producer_id_wait_for_those_with_the_old_one() {
    let world = World::new(1, false, LAST);
    let results = run(&world, 1, 2);
    assert!(results.iter().all(|(_, result)| result.is_ok()), "{results:?}");
    let world = world.borrow();
    assert!(world.now > HAND_OVER && world.now < 2 * HAND_OVER, "once: {:?}", world.now);
    assert_eq!(world.log.last().map(|(_, epoch)| epoch.producer), Some(2));
}
