//! A seeded simulation of consumer groups. Members join, leave, delay, lose responses and crash. The coordinator
//! crashes between any two of its effects, and is restored from the committed records.
//!
//! The simulation keeps the driver's rules: a step is one batch, or several where it divides its records, and a response is
//! sent when all earlier records are committed. `World::check` has the invariants.

use super::super::assignor::Assignment;
use super::super::config::GroupsConfig;
use super::super::coordinator::{Coordinator, Group};
use super::super::{Client, Effects, Event, Now, Record, Request, Response, Token};
use super::state::ConsumerGroup;
use super::test_bed::{GROUP, TestTopics, assigned, code, heartbeat, owned, topic_names};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::mix;
use coreline_io::sim::run_seeds;
use kafka_protocol::messages as codec;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const SEEDS: u64 = 30;
const STEPS: usize = 400;
const HEARTBEAT_MS: i64 = 5_000;

/// SplitMix64 (Steele, Lea, Flood 2014).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        let next = mix(self.0);
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        next
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.next() % limit as u64).unwrap()
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

/// The subscription of a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Subscription {
    Names(Vec<&'static str>),
    Regex(&'static str),
}

/// A consumer that behaves like Kafka's client.
#[derive(Clone, Debug)]
struct Consumer {
    id: String,
    instance: Option<String>,
    subscription: Subscription,
    epoch: i32,
    /// The partitions it is consuming.
    owned: Assignment,
    /// The assignment it has received and not applied yet.
    received: Option<Assignment>,
    /// The partitions it has last reported to the coordinator.
    reported: Option<Assignment>,
    /// True if the next heartbeat must have all fields: the consumer joins, or the last response was lost.
    full: bool,
    /// The request that awaits a response.
    pending_request: Option<Token>,
    /// True if the pending request reports owned partitions. Until its response arrives, the consumer must not start
    /// with new partitions: the coordinator treats assigned partitions that are missing in the report as revoked. (The
    /// protocol leaves this race to the clients.)
    reporting: bool,
    leaves: bool,
    /// True if the consumer has stopped without leaving the group.
    crashed: bool,
}

/// The effects of a step that are not committed yet.
struct Uncommitted {
    /// The records of each batch.
    batches: Vec<Vec<Record>>,
    answers: Vec<(Token, Response)>,
}

struct World {
    seed: u64,
    random: Random,
    now: Now,
    topics: TestTopics,
    coordinator: Coordinator,
    /// The state according to the committed records.
    committed: Coordinator,
    log: Vec<Record>,
    pending: VecDeque<Uncommitted>,
    consumers: Vec<Consumer>,
    /// Pending requests, and whether the current coordinator has answered them.
    requests: BTreeMap<Token, bool>,
    tokens: u64,
    joined: u64,
    group_epoch: i32,
}

const NAMES: &[&str] = &["t-1", "t-2", "t-3", "u"];
const REGEXES: &[&str] = &["t-.*", ".*", "none"];

fn group_of(coordinator: &Coordinator) -> Option<&ConsumerGroup> {
    match &coordinator.groups.get(GROUP)?.group {
        Group::Consumer(group) => Some(group),
        _ => None,
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut topics = TestTopics::default();
        topics.set("t-1", 4);
        topics.set("u", 3);
        Self {
            seed,
            random: Random(seed),
            now: Now { monotonic_ms: 0, wall_ms: 1_000_000 },
            topics,
            coordinator: Coordinator::new(GroupsConfig::default(), seed),
            committed: Coordinator::new(GroupsConfig::default(), 0),
            log: Vec::new(),
            pending: VecDeque::new(),
            consumers: Vec::new(),
            requests: BTreeMap::new(),
            tokens: 0,
            joined: 0,
            group_epoch: 0,
        }
    }

    fn step(&mut self, event: Event) {
        let mut effects = Effects::default();
        self.coordinator.step(self.now, &self.topics, event, &mut effects);
        for (token, _) in &effects.answers {
            let answered = self.requests.get_mut(token).expect("a response to a pending request");
            assert!(!std::mem::replace(answered, true), "seed {}: answered twice", self.seed);
        }
        let batches = effects.parts().map(<[Record]>::to_vec).collect();
        self.pending.push_back(Uncommitted { batches, answers: effects.answers });
        if let Some(group) = group_of(&self.coordinator) {
            group.assert_invariants();
        }
    }

    /// Commits the oldest step, and delivers or loses its responses.
    fn commit(&mut self, lossy: bool) {
        let Some(step) = self.pending.pop_front() else { return };
        step.batches.into_iter().for_each(|batch| self.write(batch));
        let epoch = group_of(&self.committed).map_or(0, |g| g.epoch);
        assert!(epoch >= self.group_epoch, "seed {}: the group's epoch went backwards", self.seed);
        self.group_epoch = epoch;
        for (token, response) in step.answers {
            self.requests.remove(&token);
            let lost = lossy && self.random.one_in(8);
            let Response::ConsumerGroupHeartbeat(response) = response else { panic!("another answer") };
            let Some(at) = self.consumers.iter().position(|c| c.pending_request == Some(token)) else { continue };
            if lost {
                self.consumers[at].on_lost_response();
            } else {
                self.consumers[at].on_response(&response, self.seed);
            }
        }
        self.consumers.retain(|c| !(c.leaves && c.pending_request.is_none() && c.epoch < 0));
        self.check();
    }

    fn write(&mut self, batch: Vec<Record>) {
        for record in batch {
            self.committed.replay(&record.key, record.value.as_deref(), 0).expect("our own records");
            self.log.push(record);
        }
    }

    /// Crashes the process between two effects: all uncommitted records and all connections are lost. Some batches of the
    /// oldest step may be in the log.
    fn crash(&mut self) {
        if let Some(step) = self.pending.pop_front() {
            let kept = self.random.below(step.batches.len() + 1);
            step.batches.into_iter().take(kept).for_each(|batch| self.write(batch));
        }
        self.pending.clear();
        self.requests.clear();
        let mut fresh = Coordinator::new(GroupsConfig::default(), self.random.next());
        // In half of the cases, the log was compacted before.
        if self.random.one_in(2) {
            let last: BTreeMap<_, usize> = self.log.iter().enumerate().map(|(at, r)| (r.key.clone(), at)).collect();
            let mut at = 0;
            self.log.retain(|record| {
                at += 1;
                last[&record.key] == at - 1
            });
        }
        for record in &self.log {
            fresh.replay(&record.key, record.value.as_deref(), 0).expect("our own records");
        }
        let state = |c: &Coordinator| group_of(c).map(ConsumerGroup::recorded_state);
        assert_eq!(state(&fresh), state(&self.committed), "seed {}: the replayed state differs", self.seed);
        let mut effects = Effects::default();
        fresh.loaded(self.now, &self.topics, &mut effects);
        assert!(effects.records.is_empty() && effects.answers.is_empty());
        self.coordinator = fresh;
        for consumer in self.consumers.iter_mut().filter(|c| c.pending_request.is_some()) {
            consumer.on_lost_response();
        }
    }

    fn send(&mut self, at: usize) {
        let consumer = &mut self.consumers[at];
        if consumer.pending_request.is_some() || consumer.crashed {
            return;
        }
        let request = consumer.request();
        self.tokens += 1;
        let token = Token(self.tokens);
        consumer.pending_request = Some(token);
        self.requests.insert(token, false);
        let client = Client { id: Arc::from("c"), host: Arc::from("/127.0.0.1"), api_version: 1, rights: None };
        let request = Request::ConsumerGroupHeartbeat(request);
        self.step(Event::Request { token, client, request });
    }

    fn join(&mut self) {
        self.joined += 1;
        let subscription = self.subscription();
        let instance = self.random.one_in(3).then(|| format!("i{}", self.random.below(3)));
        self.consumers.push(Consumer {
            id: format!("m{}", self.joined),
            instance,
            subscription,
            epoch: 0,
            owned: Assignment::EMPTY,
            received: None,
            reported: None,
            full: true,
            pending_request: None,
            reporting: false,
            leaves: false,
            crashed: false,
        });
    }

    fn subscription(&mut self) -> Subscription {
        if self.random.one_in(4) {
            return Subscription::Regex(REGEXES[self.random.below(REGEXES.len())]);
        }
        if self.random.one_in(2) {
            return Subscription::Names(vec!["t-1", "u"]);
        }
        Subscription::Names(NAMES.iter().copied().filter(|_| self.random.one_in(2)).collect())
    }

    fn change_topics(&mut self) {
        let name = NAMES[self.random.below(NAMES.len())];
        if self.random.one_in(4) {
            self.topics.delete(name);
        } else {
            let partitions = self.topics.by_name.get(name).map_or(0, |t| t.partitions);
            self.topics.set(name, (partitions + 1 + self.random.below(2) as i32).min(8));
        }
        self.step(Event::TopicsChanged);
    }

    fn advance(&mut self, ms: i64) {
        self.now.move_to(self.now.monotonic_ms + ms);
        if self.coordinator.next_deadline().is_some_and(|at| at <= self.now.monotonic_ms) {
            self.step(Event::Tick);
        }
    }

    /// Takes a random action.
    fn take_step(&mut self) {
        match self.random.below(100) {
            0..=44 if !self.consumers.is_empty() => {
                let at = self.random.below(self.consumers.len());
                if self.random.one_in(2) {
                    self.consumers[at].apply_assignment();
                }
                self.send(at);
            }
            0..=69 => self.commit(true),
            70..=76 if self.consumers.len() < 8 => self.join(),
            77..=79 => {
                if let Some(consumer) = self.random_consumer() {
                    consumer.leaves = true;
                }
            }
            80..=81 => {
                if let Some(consumer) = self.random_consumer() {
                    consumer.crashed = true;
                }
            }
            82..=84 => {
                let subscription = self.subscription();
                if let Some(consumer) = self.random_consumer() {
                    consumer.subscription = subscription.clone();
                    consumer.full = true;
                }
            }
            85..=87 => self.change_topics(),
            88..=89 => self.crash(),
            90..=96 => {
                let ms = self.random.below(4_000) as i64;
                self.advance(ms);
            }
            97 => {
                let ms = self.random.below(50_000) as i64;
                self.advance(ms);
            }
            _ => {
                if let Some(consumer) = self.random_consumer() {
                    consumer.apply_assignment();
                }
            }
        }
    }

    fn random_consumer(&mut self) -> Option<&mut Consumer> {
        if self.consumers.is_empty() {
            return None;
        }
        let at = self.random.below(self.consumers.len());
        self.consumers.get_mut(at)
    }

    /// Checks that no two members consume the same partition. Skips consumers that were removed from the group: they
    /// may not know it yet.
    fn check(&self) {
        let Some(group) = group_of(&self.committed) else { return };
        let mut owners: BTreeMap<_, &str> = BTreeMap::new();
        for consumer in self.consumers.iter().filter(|c| group.members.contains_key(c.id.as_str())) {
            for partition in consumer.owned.pairs() {
                if let Some(other) = owners.insert(partition, &consumer.id) {
                    panic!("seed {}: {partition:?} at {other} and {}", self.seed, consumer.id);
                }
            }
        }
    }

    /// Runs without faults, and checks that the group becomes stable and that every partition has a live consumer.
    fn settle(&mut self) {
        // Keep one consumer for each instance id.
        let mut instances = BTreeSet::new();
        self.consumers.retain(|c| !c.crashed && c.instance.as_ref().is_none_or(|i| instances.insert(i.clone())));
        for _ in 0..30 {
            // Remove consumers that were fenced by requests that were still in transit.
            self.consumers.retain(|c| !c.crashed);
            for at in 0..self.consumers.len() {
                self.consumers[at].apply_assignment();
                self.send(at);
            }
            while !self.pending.is_empty() {
                self.commit(false);
            }
            self.advance(HEARTBEAT_MS);
            while !self.pending.is_empty() {
                self.commit(false);
            }
        }
        let seed = self.seed;
        assert!(self.requests.is_empty(), "seed {seed}: unanswered {:?}", self.requests);
        let Some(group) = group_of(&self.committed) else {
            return assert!(self.consumers.is_empty(), "seed {seed}: no group");
        };
        let state = if self.consumers.is_empty() { "Empty" } else { "Stable" };
        assert_eq!(group.state_name(), state, "seed {seed}");
        let mut count = 0;
        for consumer in &self.consumers {
            let member = group.members.get(consumer.id.as_str());
            let member = member.unwrap_or_else(|| panic!("seed {seed}: {} is not in the group", consumer.id));
            assert_eq!(consumer.epoch, group.epoch, "seed {seed}: {}", consumer.id);
            assert_eq!((&consumer.owned, &consumer.owned), (&member.target, &member.current.assigned), "seed {seed}");
            count += consumer.owned.len();
        }
        assert_eq!(group.members.len(), self.consumers.len(), "seed {seed}");
        let subscribed = self.topics.by_name.values().filter(|t| group.is_subscribed(&t.name));
        assert_eq!(count, subscribed.map(|t| t.partitions as usize).sum::<usize>(), "seed {seed}");
    }
}

impl Consumer {
    fn request(&mut self) -> codec::ConsumerGroupHeartbeatRequest {
        let mut request = heartbeat(&self.id, self.epoch);
        request.instance_id = self.instance.clone().map(StrBytes::from_string);
        if self.leaves {
            // Static members leave temporarily.
            request.member_epoch = if self.instance.is_some() { -2 } else { -1 };
            self.owned = Assignment::EMPTY;
            self.received = None;
            return request;
        }
        if self.full {
            request.rebalance_timeout_ms = 20_000;
            match &self.subscription {
                Subscription::Names(names) => {
                    request.subscribed_topic_names = Some(topic_names(names));
                    request.subscribed_topic_regex = Some(StrBytes::from_static_str(""));
                }
                Subscription::Regex(regex) => {
                    request.subscribed_topic_names = Some(Vec::new());
                    request.subscribed_topic_regex = Some(StrBytes::from_static_str(regex));
                }
            }
        }
        if self.full || self.reported.as_ref() != Some(&self.owned) {
            request.topic_partitions = owned(&self.owned);
            self.reported = Some(self.owned.clone());
            self.reporting = true;
        }
        self.full = false;
        request
    }

    /// Applies the received assignment.
    fn apply_assignment(&mut self) {
        if self.reporting {
            return;
        }
        if let Some(received) = self.received.take() {
            self.owned = received;
        }
    }

    /// Handles the loss of a response.
    fn on_lost_response(&mut self) {
        self.pending_request = None;
        if std::mem::take(&mut self.reporting) {
            self.received = None;
        }
        self.full = true;
        self.reported = None;
    }

    fn on_response(&mut self, response: &codec::ConsumerGroupHeartbeatResponse, seed: u64) {
        self.pending_request = None;
        self.reporting = false;
        match code(response) {
            ErrorCode::None if response.member_epoch < 0 => self.epoch = response.member_epoch,
            ErrorCode::None => {
                assert!(response.member_epoch >= self.epoch, "seed {seed}: {} went backwards", self.id);
                self.epoch = response.member_epoch;
                if let Some(received) = assigned(response) {
                    self.received = Some(received);
                }
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                if self.leaves {
                    self.epoch = -1;
                    return;
                }
                self.rejoin();
            }
            // Kafka's client stops with this error.
            ErrorCode::FencedInstanceId if self.leaves => self.epoch = -1,
            ErrorCode::FencedInstanceId => {
                self.rejoin();
                self.crashed = true;
            }
            // The old member has not left yet: try again.
            ErrorCode::UnreleasedInstanceId => self.rejoin(),
            other => panic!("seed {seed}: {other:?} {:?}", response.error_message),
        }
    }

    fn rejoin(&mut self) {
        self.owned = Assignment::EMPTY;
        self.received = None;
        self.reported = None;
        self.full = true;
        self.epoch = 0;
    }
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        world.take_step();
    }
    world.settle();
}

#[test]
fn simulated_groups_keep_their_invariants() {
    run_seeds(SEEDS, run);
}
