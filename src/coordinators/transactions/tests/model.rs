//! A model of producers that start, end and abandon transactions, crash and restart. The coordinator crashes at any
//! point: between a record and its effects, or before a record reaches the log.
//!
//! The model checks that every transaction ends in the same way in all partitions, and that a producer without a newer
//! instance is never refused.

use super::test_bed::{TIMEOUT_MS, TestBed, tp};
use crate::transactions::transaction::State;
use crate::transactions::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::ProducerId;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
enum Op {
    /// A producer is initialized, for the first time or again.
    Init(usize),
    /// A producer asks to continue with its id and epoch.
    Recover(usize),
    Add(usize, i32),
    End(usize, bool),
    /// The markers of one order are written. The flag tells whether the coordinator learns of it.
    Markers(bool),
    /// The process crashes.
    Crash,
    /// The process crashes before the records of a step reach the log.
    Lose(usize, bool),
    Pass(i64),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        2 => (0usize..3).prop_map(Op::Init),
        2 => (0usize..3).prop_map(Op::Recover),
        8 => (0usize..3, 0i32..3).prop_map(|(who, index)| Op::Add(who, index)),
        8 => (0usize..3, any::<bool>()).prop_map(|(who, commit)| Op::End(who, commit)),
        6 => any::<bool>().prop_map(Op::Markers),
        1 => Just(Op::Crash),
        1 => (0usize..3, any::<bool>()).prop_map(|(who, commit)| Op::Lose(who, commit)),
        1 => (0i64..2 * i64::from(TIMEOUT_MS)).prop_map(Op::Pass),
    ];
    prop::collection::vec(op, 1..80)
}

/// The state of the partitions: their open transactions, and how earlier ones ended.
#[derive(Default)]
struct Partitions {
    /// Transaction number and epoch, by producer id and partition.
    open: BTreeMap<(i64, i32), (u64, i16)>,
    /// How each transaction ended, by partition.
    ended: BTreeMap<u64, BTreeMap<i32, bool>>,
}

/// Which responses a producer may get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It must never be refused.
    Current,
    /// The broker has aborted its transaction. It may continue: by InitProducerId with its epoch, or, if epochs
    /// increase with every transaction, by an abort.
    Aborted,
    /// There is a newer instance, or it is unknown whether the producer's own InitProducerId was carried out.
    Followed,
}

#[derive(Clone, Copy, Debug)]
enum Asked {
    Init,
    Recover,
    Add(i32),
    End(bool),
}

#[derive(Debug)]
struct Client {
    producer: Option<Producer>,
    standing: Standing,
    /// The request that awaits a response.
    asked: Option<(Token, Asked)>,
    /// The EndTxn that was not answered yet: true for a commit.
    end: Option<bool>,
}

struct World {
    bed: TestBed,
    clients: [Client; 3],
    partitions: Partitions,
    /// Transaction numbers by producer id and epoch.
    numbers: BTreeMap<(i64, i16), u64>,
    /// The result that clients got, by transaction: true for a commit.
    told: BTreeMap<u64, bool>,
    step: u64,
    v2: bool,
}

/// The transactional id of each client. The first two clients share one, and fence each other.
const IDS: [&str; 3] = ["a", "a", "b"];

impl World {
    fn new(v2: bool) -> Self {
        let client = || Client { producer: None, standing: Standing::Followed, asked: None, end: None };
        Self {
            bed: TestBed::new(),
            clients: [client(), client(), client()],
            partitions: Partitions::default(),
            numbers: BTreeMap::new(),
            told: BTreeMap::new(),
            step: 0,
            v2,
        }
    }

    fn write_markers(&mut self, order: &Order) {
        for (_, index) in &order.partitions {
            let key = (order.producer.id.0, *index);
            let open = self.partitions.open.get(&key).copied();
            let Some((number, epoch)) = open.filter(|(_, epoch)| *epoch <= order.producer.epoch.0) else { continue };
            assert!(epoch <= order.producer.epoch.0);
            self.partitions.open.remove(&key);
            let before = self.partitions.ended.entry(number).or_default().insert(*index, order.commit);
            assert_eq!(before, None, "a transaction ends once in a partition");
        }
    }

    fn op(&mut self, op: &Op) {
        self.step += 1;
        match op {
            Op::Init(who) => self.ask(*who, Asked::Init),
            Op::Recover(who) => self.ask(*who, Asked::Recover),
            Op::Add(who, index) => self.ask(*who, Asked::Add(*index)),
            Op::End(who, commit) => self.ask(*who, Asked::End(*commit)),
            Op::Markers(heard) => {
                if let Some(order) = self.bed.orders.first().cloned() {
                    self.write_markers(&order);
                    if *heard {
                        self.bed.write_markers();
                    }
                }
            }
            Op::Crash => self.crash(),
            Op::Lose(who, commit) => {
                self.lose_a_step(*who, *commit);
                self.crash();
            }
            Op::Pass(ms) => self.pass(*ms),
        }
        // Deliver the responses in order.
        for (token, response) in std::mem::take(&mut self.bed.answers) {
            let waits = |client: &Client| client.asked.is_some_and(|(of, _)| of == token);
            if let Some(who) = self.clients.iter().position(waits)
                && let Some((_, asked)) = self.clients[who].asked.take()
            {
                self.answered(who, asked, response);
            }
        }
    }

    /// Sends a request, unless the client awaits a response. A client without a response to its EndTxn repeats that
    /// first.
    fn ask(&mut self, who: usize, wanted: Asked) {
        let client = &mut self.clients[who];
        let asked = match (wanted, client.end) {
            (Asked::Add(_) | Asked::End(_), Some(commit)) => Asked::End(commit),
            (wanted, _) => wanted,
        };
        let begins = matches!(asked, Asked::Init);
        if client.asked.is_some() || client.producer.is_none() && !begins {
            return;
        }
        let (id, fresh) = (Arc::from(IDS[who]), Some(ProducerId(1000 + self.step as i64)));
        let request = match (asked, client.producer) {
            (Asked::Add(index), Some(producer)) => Request::AddPartitions {
                id,
                producer,
                partitions: vec![tp("t", index)],
                verify_only: false,
                v2: self.v2,
            },
            (Asked::End(commit), Some(producer)) => {
                client.end = Some(commit);
                Request::EndTxn { id, producer, commit, v2: self.v2, fresh }
            }
            (_, producer) => {
                let expected = producer.filter(|_| !begins);
                Request::InitProducerId { id, timeout_ms: TIMEOUT_MS, expected, fresh }
            }
        };
        if begins {
            self.follow(who, Standing::Followed);
        }
        let token = self.bed.send(request);
        self.clients[who].asked = Some((token, asked));
    }

    /// Makes all other clients with the same id outdated.
    fn follow(&mut self, who: usize, standing: Standing) {
        for (other, client) in self.clients.iter_mut().enumerate().filter(|(other, _)| IDS[*other] == IDS[who]) {
            client.standing = if other == who { standing } else { Standing::Followed };
        }
    }

    fn answered(&mut self, who: usize, asked: Asked, response: Response) {
        let standing = self.clients[who].standing;
        let producer = self.clients[who].producer;
        let key = producer.map_or((-1, -1), |producer| (producer.id.0, producer.epoch.0));
        let code = match response {
            Response::InitProducerId(Ok(producer)) => {
                self.clients[who].producer = Some(producer);
                self.clients[who].end = None;
                return self.follow(who, Standing::Current);
            }
            Response::EndTxn(Ok(next)) => {
                let Asked::End(commit) = asked else { panic!("{asked:?} is answered with an end") };
                if let Some(number) = self.numbers.remove(&key) {
                    assert_eq!(self.told.insert(number, commit).unwrap_or(commit), commit);
                }
                self.clients[who].producer = Some(next);
                self.clients[who].end = None;
                if standing == Standing::Aborted {
                    self.clients[who].standing = Standing::Current;
                }
                return;
            }
            Response::AddPartitions(Ok(_)) => {
                let Asked::Add(index) = asked else { panic!("{asked:?} is answered with partitions") };
                let number = *self.numbers.entry(key).or_insert(self.step);
                let open = self.partitions.open.entry((key.0, index)).or_insert((number, key.1));
                assert_eq!(*open, (number, key.1), "the previous transaction is still open in this partition");
                return;
            }
            Response::InitProducerId(Err(code)) | Response::EndTxn(Err(code)) | Response::AddPartitions(Err(code)) => {
                code
            }
            other => panic!("{asked:?}: {other:?}"),
        };
        let has_begun = self.numbers.contains_key(&key);
        let may_be = match (asked, code) {
            // The markers are not written yet. A client that asked to continue has lost its transaction.
            (Asked::Recover, ErrorCode::ConcurrentTransactions) => {
                if standing == Standing::Current {
                    self.clients[who].standing = Standing::Aborted;
                }
                true
            }
            (_, ErrorCode::ConcurrentTransactions) => true,
            // The client learns by its commit that the broker has aborted the transaction.
            (Asked::End(true), ErrorCode::ProducerFenced) if standing == Standing::Aborted => {
                self.clients[who].end = None;
                true
            }
            (Asked::End(_), ErrorCode::InvalidTxnState) => {
                self.clients[who].end = None;
                standing != Standing::Current || !has_begun
            }
            (Asked::Init, _) => false,
            (Asked::Recover, _) => standing == Standing::Followed,
            (Asked::End(_), _) if self.v2 => standing == Standing::Followed,
            _ => standing != Standing::Current,
        };
        assert!(may_be, "{asked:?} by a producer that is {standing:?}, as {producer:?}: {code}");
    }

    fn pass(&mut self, ms: i64) {
        let ongoing = |bed: &mut TestBed, id| matches!(bed.state(id), Some((State::Ongoing, _)));
        let before = IDS.map(|id| ongoing(&mut self.bed, id));
        self.bed.pass(ms);
        for (who, was_ongoing) in before.into_iter().enumerate() {
            let client = &mut self.clients[who];
            if self.bed.state(IDS[who]).is_none() {
                // The transactional id has expired.
                client.standing = Standing::Followed;
            } else if client.standing == Standing::Current && was_ongoing && !ongoing(&mut self.bed, IDS[who]) {
                client.standing = Standing::Aborted;
            }
        }
    }

    fn crash(&mut self) {
        self.bed.crash();
        for client in &mut self.clients {
            if let Some((_, Asked::Init | Asked::Recover)) = client.asked.take() {
                client.standing = Standing::Followed;
            }
        }
    }

    /// Runs a step whose records never reach the log, and whose effects are lost.
    fn lose_a_step(&mut self, who: usize, commit: bool) {
        let batches = self.bed.log.len();
        if let Some(producer) = self.clients[who].producer {
            let _ = self.bed.end(IDS[who], producer, commit, self.v2);
            let _ = self.bed.init(IDS[who], None);
        }
        self.bed.log.truncate(batches);
    }

    /// Checks that the state in memory matches the log.
    fn check_log(&mut self) {
        let loaded = format!("{:?}", states(&mut self.bed.loaded(), self.bed.now));
        assert_eq!(loaded, format!("{:?}", states(&mut self.bed.coordinator, self.bed.now)));
    }

    /// Completes all transactions. Every transaction must have ended in the same way in all partitions, and as its
    /// client was told.
    fn settle(&mut self) {
        self.bed.crash();
        self.bed.pass(2 * i64::from(TIMEOUT_MS));
        while let Some(order) = self.bed.orders.first().cloned() {
            self.write_markers(&order);
            self.bed.write_markers();
        }
        assert_eq!(self.partitions.open, BTreeMap::new(), "no transaction hangs");
        for (number, partitions) in &self.partitions.ended {
            let ways: BTreeSet<bool> = partitions.values().copied().collect();
            assert_eq!(ways.len(), 1, "transaction {number} is torn: {partitions:?}");
            if let Some(told) = self.told.get(number) {
                assert!(ways.contains(told), "transaction {number} ended {ways:?}, its client was told {told}");
            }
        }
    }
}

fn states(coordinator: &mut Coordinator, now: Now) -> Vec<Response> {
    let mut effects = Effects::default();
    for id in ["a", "b"] {
        let request = Request::Describe(Arc::from(id));
        coordinator.step(now, Event::Request { token: Token(0), request }, &mut effects);
    }
    effects.answers.into_iter().map(|(_, answer)| answer).collect()
}

/// The number of test cases: `PROPTEST_CASES`, or 400.
fn cases() -> u32 {
    let asked = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    asked.unwrap_or(400)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), ..ProptestConfig::default() })]

    #[test]
    fn every_transaction_ends_in_the_same_way_everywhere(ops in ops(), v2 in any::<bool>()) {
        let mut world = World::new(v2);
        for op in &ops {
            world.op(op);
            world.check_log();
        }
        world.settle();
    }
}
