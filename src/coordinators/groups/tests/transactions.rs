//! Pending offsets of transactions, together with everything that removes offsets: deletions, expiration, deleted
//! topics, and groups that change their type. The coordinator is reloaded from its log, with and without compaction.
//!
//! There is one rule, the same as for compaction: the last record for a partition counts. Tombstones count, too;
//! records of aborted transactions do not.

use super::harness::{SomeTopics, commit, group_id, join, text};
use crate::groups::config::GroupsConfig;
use crate::groups::records::{Key, OffsetCommitValue};
use crate::groups::*;
use bytes::Bytes;
use coreline_formats::ids::{ProducerEpoch, ProducerId, TopicId};
use kafka_protocol::messages as codec;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

const RETENTION_MS: i64 = 10_000;
const CHECK_MS: i64 = 1_000;

#[derive(Clone, Debug)]
enum Entry {
    Record { key: Bytes, value: Option<Bytes>, producer: Option<i64> },
    Marker { producer: i64, commit: bool },
}

/// Group, topic, partition.
type Place = (String, String, i32);

fn place(key: &[u8]) -> Option<Place> {
    match Key::decode(key).expect("our own record") {
        Some(Key::OffsetCommit { group, topic, partition }) => Some((group.to_string(), topic.to_string(), partition)),
        _ => None,
    }
}

/// For each record, whether its transaction was committed; `None` if it is still ongoing. Records without transaction
/// count as committed.
fn outcomes(log: &[Entry]) -> Vec<Option<bool>> {
    let mut outcomes = Vec::new();
    for (at, entry) in log.iter().enumerate() {
        let ends = |marker: &&Entry| match (entry, marker) {
            (Entry::Record { producer: Some(of), .. }, Entry::Marker { producer, .. }) => of == producer,
            _ => false,
        };
        outcomes.push(match (entry, log[at..].iter().find(ends)) {
            (Entry::Record { producer: Some(_), .. }, None) => None,
            (_, Some(Entry::Marker { commit, .. })) => Some(*commit),
            _ => Some(true),
        });
    }
    outcomes
}

/// The log after compaction. Compaction stops at the first ongoing transaction, and removes tombstones.
fn compacted(log: &[Entry]) -> Vec<Entry> {
    let outcomes = outcomes(log);
    let end = outcomes.iter().position(Option::is_none).unwrap_or(log.len());
    let mut last: BTreeMap<&Bytes, usize> = BTreeMap::new();
    for (at, entry) in log[..end].iter().enumerate() {
        if let Entry::Record { key, .. } = entry
            && outcomes[at] == Some(true)
        {
            last.insert(key, at);
        }
    }
    let stays = |(at, entry): &(usize, &Entry)| match entry {
        Entry::Record { key, value, .. } if *at < end => value.is_some() && last.get(key) == Some(at),
        _ => true,
    };
    log.iter().enumerate().filter(stays).map(|(_, entry)| entry.clone()).collect()
}

/// The committed offsets according to the log.
fn offsets_of(log: &[Entry]) -> BTreeMap<Place, i64> {
    let mut offsets = BTreeMap::new();
    for (entry, outcome) in log.iter().zip(outcomes(log)) {
        let Entry::Record { key, value, .. } = entry else { continue };
        let Some(place) = place(key).filter(|_| outcome == Some(true)) else { continue };
        match value {
            Some(value) => offsets.insert(place, OffsetCommitValue::decode(value).expect("our own record").offset),
            None => offsets.remove(&place),
        };
    }
    offsets
}

/// The partitions with pending offsets according to the log.
fn pending_in(log: &[Entry]) -> BTreeSet<Place> {
    let mut pending = BTreeSet::new();
    for (entry, outcome) in log.iter().zip(outcomes(log)) {
        let Entry::Record { key, value, .. } = entry else { continue };
        match place(key) {
            Some(place) if value.is_none() => pending.remove(&place),
            Some(place) if outcome.is_none() => pending.insert(place),
            _ => continue,
        };
    }
    pending
}

struct TestBed {
    coordinator: Coordinator,
    now: Now,
    log: Vec<Entry>,
    /// Epochs by producer.
    epochs: [i16; 2],
    tokens: u64,
}

impl TestBed {
    fn new() -> Self {
        let now = Now { monotonic_ms: 1_000, wall_ms: 1_700_000_000_000 };
        let coordinator = Coordinator::new(GroupsConfig::default(), 1);
        let mut bed = Self { coordinator, now, log: Vec::new(), epochs: [0; 2], tokens: 0 };
        bed.load();
        bed
    }

    fn replayed(&self, log: &[Entry]) -> Coordinator {
        let config = GroupsConfig {
            offsets_retention_ms: RETENTION_MS,
            offsets_retention_check_interval_ms: CHECK_MS,
            ..GroupsConfig::default()
        };
        let mut coordinator = Coordinator::new(config, 1_000_000 + self.tokens);
        for entry in log {
            match entry {
                Entry::Record { key, value, producer: None } => coordinator.replay(key, value.as_deref(), 0),
                Entry::Record { key, value, producer: Some(id) } => {
                    coordinator.replay_in_transaction(ProducerId(*id), key, value.as_deref())
                }
                Entry::Marker { producer, commit } => {
                    coordinator.end_transaction(ProducerId(*producer), Ended::in_order(*commit));
                    Ok(())
                }
            }
            .expect("our own record");
        }
        coordinator
    }

    /// Crashes the coordinator, and replays the log into a new one.
    fn load(&mut self) {
        self.coordinator = self.replayed(&self.log);
        let mut effects = Effects::default();
        self.coordinator.loaded(self.now, &SomeTopics, &mut effects);
        self.write(effects);
    }

    fn write(&mut self, effects: Effects) -> Vec<(Token, Response)> {
        let producer = effects.transaction.map(|of| of.producer_id.0);
        let records = effects.records.into_iter().map(|Record { key, value }| Entry::Record { key, value, producer });
        self.log.extend(records);
        effects.answers
    }

    fn event(&mut self, event: Event) -> Vec<(Token, Response)> {
        let mut effects = Effects::default();
        self.coordinator.step(self.now, &SomeTopics, event, &mut effects);
        self.write(effects)
    }

    fn ask(&mut self, request: Request) -> Option<Response> {
        self.tokens += 1;
        let client = Client { api_version: 1, ..Client::default() };
        self.event(Event::Request { token: Token(self.tokens), client, request }).pop().map(|(_, response)| response)
    }

    fn commit(&mut self, (group, topic, partition): &Place, offset: i64) {
        let request = commit("", -1, &[(topic, *partition, offset)]).with_group_id(group_id(group));
        self.ask(Request::OffsetCommit(request));
    }

    /// Commits an offset in a transaction of the producer.
    fn commit_in_transaction(&mut self, producer: usize, place: &Place, offset: i64) {
        self.commit_for(producer, place, offset, SomeTopics.id_of(&place.1).expect("a topic"));
    }

    /// As [`Self::commit_in_transaction`], for the topic with this id.
    fn commit_for(&mut self, producer: usize, (group, topic, partition): &Place, offset: i64, id: TopicId) {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(*partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("")));
        let topic = TxnOffsetCommitRequestTopic::default().with_name(codec::TopicName(text(topic)));
        let request = codec::TxnOffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_producer_id(codec::ProducerId(producer as i64))
            .with_producer_epoch(self.epochs[producer])
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        self.ask(Request::TxnOffsetCommit { request, topic_ids: vec![id], guard: None });
    }

    /// Writes the marker of the producer's transaction.
    fn end(&mut self, producer: usize, commit: bool) {
        self.log.push(Entry::Marker { producer: producer as i64, commit });
        self.epochs[producer] += 1;
        let ended = Ended::by_marker(ProducerEpoch(self.epochs[producer]), true, commit);
        self.event(Event::TransactionEnded { producer: ProducerId(producer as i64), ended });
    }

    fn delete_group(&mut self, group: &str) {
        self.ask(Request::DeleteGroup(group_id(group)));
    }

    fn delete_offset(&mut self, (group, topic, partition): &Place) {
        let partition = OffsetDeleteRequestPartition::default().with_partition_index(*partition);
        let topic = OffsetDeleteRequestTopic::default().with_name(codec::TopicName(text(topic)));
        let request = codec::OffsetDeleteRequest::default()
            .with_group_id(group_id(group))
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        self.ask(Request::OffsetDelete(request));
    }

    fn delete_topic(&mut self, topic: &str) {
        let id = SomeTopics.id_of(topic).expect("a topic");
        self.event(Event::TopicsDeleted(vec![(Arc::from(topic), id)].into()));
    }

    /// Advances the clock. Partitions with pending offsets must not expire.
    fn pass(&mut self, ms: i64) {
        let end = self.now.monotonic_ms + ms;
        while let Some(at) = self.coordinator.next_deadline().filter(|at| *at <= end) {
            self.now.move_to(at);
            let (pending, before) = (pending_in(&self.log), self.log.len());
            self.event(Event::Tick);
            for entry in &self.log[before..] {
                if let Entry::Record { key, value: None, .. } = entry {
                    assert!(place(key).is_none_or(|place| !pending.contains(&place)), "expired: {entry:?}");
                }
            }
        }
        self.now.move_to(end);
    }

    /// A member of the consumer protocol joins and leaves, which makes the group a consumer group.
    fn join_and_leave(&mut self, group: &str) {
        let request = codec::ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(group))
            .with_member_id(text("m"))
            .with_rebalance_timeout_ms(30_000)
            .with_subscribed_topic_names(Some(Vec::new()))
            .with_topic_partitions(Some(Vec::new()));
        self.ask(Request::ConsumerGroupHeartbeat(request.clone()));
        self.ask(Request::ConsumerGroupHeartbeat(request.with_member_epoch(-1)));
    }

    /// A client asks for a member id of the classic protocol, which makes the group a classic group.
    fn request_member_id(&mut self, group: &str) {
        self.tokens += 1;
        let client = Client { api_version: 9, ..Client::default() };
        let request = Request::JoinGroup(join("").request().with_group_id(group_id(group)));
        self.event(Event::Request { token: Token(self.tokens), client, request });
    }

    /// Checks that the state in memory, the log, and the compacted log match.
    fn check(&self) {
        let offsets = seen(&self.coordinator);
        assert_eq!(offsets, (offsets_of(&self.log), pending_in(&self.log)), "memory and the log differ");
        let loaded = self.replayed(&self.log);
        assert_eq!(offsets, seen(&loaded), "memory and the state after a restart differ");
        let groups = |coordinator: &Coordinator| coordinator.groups.keys().cloned().collect::<BTreeSet<_>>();
        assert_eq!(groups(&self.coordinator), groups(&loaded), "groups differ after a restart");
        assert_eq!(
            offsets,
            seen(&self.replayed(&compacted(&self.log))),
            "memory and the state after compaction and a restart differ"
        );
    }
}

/// The committed offsets, and the partitions with pending offsets.
fn seen(coordinator: &Coordinator) -> (BTreeMap<Place, i64>, BTreeSet<Place>) {
    let (mut offsets, mut pending) = (BTreeMap::new(), BTreeSet::new());
    for (group, slot) in &coordinator.groups {
        for (topic, partitions) in slot.offsets.iter() {
            offsets
                .extend(partitions.iter().map(|(p, value)| ((group.to_string(), topic.to_string(), *p), value.offset)));
        }
        let partitions = slot.offsets.pending.partitions().into_iter();
        pending.extend(partitions.map(|(topic, partition)| (group.to_string(), topic.to_string(), partition)));
    }
    (offsets, pending)
}

fn at(group: &str, topic: &str, partition: i32) -> Place {
    (group.to_owned(), topic.to_owned(), partition)
}

#[test]
fn deleted_pending_offsets_do_not_come_back() {
    type Delete = fn(&mut TestBed, &Place);
    let ways: [(&str, Delete); 3] = [
        ("DeleteGroups", |bed, place| bed.delete_group(&place.0)),
        ("OffsetDelete", |bed, place| bed.delete_offset(place)),
        ("its topic is deleted", |bed, place| bed.delete_topic(&place.1)),
    ];
    for (way, delete) in ways {
        for (committed, crash) in [(false, false), (false, true), (true, false), (true, true)] {
            let (mut bed, place) = (TestBed::new(), at("g", "t", 0));
            if committed {
                bed.commit(&place, 1);
            }
            bed.commit_in_transaction(0, &place, 2);
            delete(&mut bed, &place);
            bed.check();
            if crash {
                bed.load();
            }
            bed.end(0, true);
            let what = format!("{way}, committed before: {committed}, crash: {crash}");
            assert_eq!(seen(&bed.coordinator).0, BTreeMap::new(), "{what}");
            bed.check();
            // A commit after the deletion counts.
            bed.commit_in_transaction(0, &place, 3);
            bed.end(0, true);
            assert_eq!(seen(&bed.coordinator).0, BTreeMap::from([(place, 3)]), "{what}");
            bed.check();
        }
    }
}

/// While the coordinator of the transaction is asked, the topic may be deleted, and another one created with its name.
#[test]
fn an_offset_belongs_to_the_topic_of_its_request() {
    for id in [TopicId(Uuid::from_u128(7)), SomeTopics.id_of("t").expect("a topic")] {
        let mut bed = TestBed::new();
        bed.commit_for(0, &at("g", "t", 0), 2, id);
        bed.end(0, true);
        let committed = bed.coordinator.groups["g"].offsets.get("t", 0);
        assert_eq!(committed.map(|value| value.topic_id), Some(id));
    }
}

#[test]
fn an_offset_does_not_expire_while_another_is_pending() {
    for (commit, expected) in [(true, Some(2)), (false, None)] {
        let (mut bed, place) = (TestBed::new(), at("g", "t", 0));
        bed.commit(&place, 1);
        bed.pass(RETENTION_MS - 1);
        bed.commit_in_transaction(0, &place, 2);
        bed.pass(2 * CHECK_MS);
        assert_eq!(seen(&bed.coordinator).0.get(&place), Some(&1), "a transaction is ongoing");
        bed.end(0, commit);
        bed.pass(2 * CHECK_MS);
        assert_eq!(seen(&bed.coordinator).0.get(&place), expected.as_ref());
        bed.check();
    }
}

#[derive(Clone, Debug)]
enum Op {
    Commit(Place),
    CommitInTransaction(usize, Place),
    End(usize, bool),
    DeleteGroup(String),
    DeleteOffset(Place),
    DeleteTopic(String),
    Pass(i64),
    JoinAndLeave(String),
    RequestMemberId(String),
    Load,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let group = || prop_oneof![Just("g".to_owned()), Just("h".to_owned())];
    let topic = || prop_oneof![Just("t".to_owned()), Just("tt".to_owned())];
    let place = move || (group(), topic(), 0..2i32);
    let op = prop_oneof![
        4 => place().prop_map(Op::Commit),
        8 => (0..2usize, place()).prop_map(|(who, place)| Op::CommitInTransaction(who, place)),
        5 => (0..2usize, any::<bool>()).prop_map(|(who, commit)| Op::End(who, commit)),
        1 => group().prop_map(Op::DeleteGroup),
        1 => place().prop_map(Op::DeleteOffset),
        1 => topic().prop_map(Op::DeleteTopic),
        2 => (0..2 * RETENTION_MS).prop_map(Op::Pass),
        1 => group().prop_map(Op::JoinAndLeave),
        1 => group().prop_map(Op::RequestMemberId),
        1 => Just(Op::Load),
    ];
    prop::collection::vec(op, 1..40)
}

/// The number of test cases: `PROPTEST_CASES`, or 300.
fn cases() -> u32 {
    let asked = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    asked.unwrap_or(300)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), ..ProptestConfig::default() })]

    #[test]
    fn offsets_always_match_the_log(ops in ops()) {
        let mut bed = TestBed::new();
        for (op, offset) in ops.iter().zip(1..) {
            match op {
                Op::Commit(place) => bed.commit(place, offset),
                Op::CommitInTransaction(who, place) => bed.commit_in_transaction(*who, place, offset),
                Op::End(who, commit) => bed.end(*who, *commit),
                Op::DeleteGroup(group) => bed.delete_group(group),
                Op::DeleteOffset(place) => bed.delete_offset(place),
                Op::DeleteTopic(topic) => bed.delete_topic(topic),
                Op::Pass(ms) => bed.pass(*ms),
                Op::JoinAndLeave(group) => bed.join_and_leave(group),
                Op::RequestMemberId(group) => bed.request_member_id(group),
                Op::Load => bed.load(),
            }
            bed.check();
        }
    }
}
