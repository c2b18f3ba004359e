//! The coordinator of one partition of `__consumer_offsets`: finds the group that an event is about, and passes the
//! event on.
//!
//! Like Kafka, it checks ids, timeouts and the type of the group before the group sees a request.

use super::classic::ClassicGroup;
use super::config::{GroupConfig, GroupConfigs, GroupsConfig, SessionSettings, StreamsSettings};
use super::consumer::ConsumerGroup;
use super::offset_expiration::Expiration;
use super::offsets::GroupOffsets;
use super::requests::maybe_downgrade;
use super::seen_topics::SeenTopics;
use super::share::ShareGroup;
use super::streams::StreamsGroup;
use super::timers::{Timer, TimerKind, Timers};
use super::transactional_offsets::OpenTransactions;
pub use super::{Client, Effects, Event, Now, Rebalance, Request, Response, Token, Topics};
use crate::unreadable::Unreadable;
use coreline_formats::ids::mix;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Generates member ids. They are unique as long as no two coordinators get the same seed.
#[derive(Debug)]
pub struct MemberIds {
    state: u64,
}

impl MemberIds {
    fn next(&mut self) -> u64 {
        // SplitMix64 (Steele, Lea, Flood 2014).
        let next = mix(self.state);
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        next
    }

    /// Returns a random UUID (version 4).
    pub fn uuid(&mut self) -> uuid::Uuid {
        let bytes = (u128::from(self.next()) << 64 | u128::from(self.next())).to_be_bytes();
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }

    /// Returns `prefix-uuid`, Kafka's format for member ids of classic groups.
    pub fn member_id(&mut self, prefix: &str) -> Arc<str> {
        Arc::from(format!("{prefix}-{}", self.uuid()))
    }
}

/// The context in which a group handles an event: time, settings, topics, and the place for the effects.
pub struct Context<'a> {
    /// The current time.
    pub now: Now,
    /// The broker's settings.
    pub config: &'a GroupsConfig,
    /// Settings of single groups.
    pub group_configs: &'a GroupConfigs,
    /// The cluster's topics.
    pub topics: &'a dyn Topics,
    /// The queue of deadlines.
    pub timers: &'a mut Timers,
    /// Generator of member ids.
    pub ids: &'a mut MemberIds,
    /// Collects records and responses.
    pub effects: &'a mut Effects,
}

impl<'a> Context<'a> {
    /// Sends the response to a request.
    pub fn answer(&mut self, token: Token, response: Response) {
        self.effects.answers.push((token, response));
    }

    /// Reports that a group has begun a new generation. `client` counts only if no request has caused this step.
    pub fn rebalanced(
        &mut self,
        group: &Arc<str>,
        generation: i32,
        members: usize,
        client: Option<(Arc<str>, Arc<str>)>,
    ) {
        self.effects.orders.push(Rebalance { group: group.clone(), generation, members, client });
    }

    /// Returns true if the log would refuse the records of this step, and removes those after the first `count` then: the
    /// request is refused, and must change nothing.
    pub(crate) fn remove_if_too_large(&mut self, group: &str, count: usize) -> bool {
        if self.effects.fit() {
            return false;
        }
        warn_too_large(group);
        self.effects.truncate(count);
        true
    }

    /// The settings of one group.
    pub(crate) fn group_config(&self, group: &str) -> GroupConfig {
        self.group_configs.get(group).cloned().unwrap_or_default()
    }

    /// The session timeout and the heartbeat interval of a share group.
    pub(crate) fn share_settings(&self, group: &str) -> SessionSettings {
        self.group_configs.get(group).and_then(|own| own.share).unwrap_or(self.config.share_sessions)
    }

    /// The effective settings of a Streams group.
    pub(crate) fn streams_settings(&self, group: &str) -> &'a StreamsSettings {
        self.group_configs.get(group).and_then(|own| own.streams.as_ref()).unwrap_or(&self.config.streams)
    }

    /// `group.max.size`.
    pub fn max_size(&self) -> usize {
        usize::try_from(self.config.max_size).unwrap_or(0)
    }
}

pub(super) fn warn_too_large(group: &str) {
    tracing::warn!(group, "failed to write group records: they exceed max.message.bytes of __consumer_offsets");
}

/// A group of any type.
#[derive(Debug)]
pub enum Group {
    /// A group of the classic protocol (JoinGroup, SyncGroup, …).
    Classic(ClassicGroup),
    /// A group of the consumer protocol (KIP-848).
    Consumer(ConsumerGroup),
    /// A share group (KIP-932).
    Share(ShareGroup),
    /// A Streams group (KIP-1071).
    Streams(StreamsGroup),
}

impl Group {
    /// True if the group has no members.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
            _ => self.members_len() == 0,
        }
    }

    /// Number of members.
    pub(crate) fn members_len(&self) -> usize {
        match self {
            Self::Classic(group) => group.members().len(),
            Self::Consumer(group) => group.members_len(),
            Self::Share(group) => group.members_len(),
            Self::Streams(group) => group.members_len(),
        }
    }

    /// True if the group is deleted once it has no committed offsets. A share group never has any, and stays.
    pub(super) fn expires(&self) -> bool {
        self.is_empty() && !matches!(self, Self::Share(_))
    }

    /// Kafka's name of the group's state.
    pub(crate) fn state_name(&self) -> &'static str {
        match self {
            Self::Classic(group) => group.state().name(),
            Self::Consumer(group) => group.state_name(),
            Self::Share(group) => group.state_name(),
            Self::Streams(group) => group.state_name(),
        }
    }

    /// Kafka's name of the group's type, as sent to clients.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Classic(_) => "classic",
            Self::Consumer(_) => "consumer",
            Self::Streams(_) => "streams",
            Self::Share(_) => "share",
        }
    }

    /// The protocol type (`consumer`, `connect`, …); empty for a group that only has offsets.
    pub fn protocol_type(&self) -> &str {
        match self {
            Self::Classic(group) => group.protocol_type().unwrap_or_default(),
            Self::Consumer(_) => super::classic::CONSUMER_PROTOCOL_TYPE,
            Self::Streams(_) => "streams",
            Self::Share(_) => "share",
        }
    }

    /// True if a member is subscribed to the topic, and so needs its committed offsets.
    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed(topic),
            Self::Consumer(group) => group.is_subscribed(topic),
            Self::Share(_) => false,
            Self::Streams(group) => group.is_subscribed(topic),
        }
    }

    /// Starts the sessions of the members that were replayed.
    pub(super) fn loaded(&mut self, cx: &mut Context<'_>) {
        match self {
            Self::Classic(group) => group.loaded(cx),
            Self::Consumer(group) => group.loaded(cx),
            Self::Share(group) => group.loaded(cx),
            Self::Streams(group) => group.loaded(cx),
        }
    }

    /// Writes the tombstones that delete the group.
    pub(super) fn tombstones(&self, cx: &mut Context<'_>) {
        match self {
            Self::Classic(group) => group.tombstone(cx),
            Self::Consumer(group) => group.tombstones(cx),
            Self::Share(group) => group.tombstones(cx),
            Self::Streams(group) => group.tombstones(cx),
        }
    }
}

/// A group and its offsets. The offsets stay when the group changes its type.
#[derive(Debug)]
pub struct Slot {
    pub(super) group: Group,
    pub(super) offsets: GroupOffsets,
}

/// Groups by id.
pub(super) type Groups = BTreeMap<Arc<str>, Slot>;

/// The coordinator of one partition; see the [module](self).
#[derive(Debug)]
pub struct Coordinator {
    pub(super) config: GroupsConfig,
    pub(super) group_configs: Arc<GroupConfigs>,
    pub(super) groups: Groups,
    pub(super) open: OpenTransactions,
    pub(super) timers: Timers,
    pub(super) ids: MemberIds,
    pub(super) expiration: Expiration,
    /// The groups with offsets of renamed topics that move when a transaction ends.
    pub(super) unmoved: BTreeSet<Arc<str>>,
    pub(super) unreadable: Unreadable,
    /// The groups with unreadable records. Invariant: none is in `groups`.
    pub(super) failed: Groups,
}

impl Coordinator {
    /// A coordinator without groups. The seed must be unique: member ids are derived from it.
    pub fn new(config: GroupsConfig, seed: u64) -> Self {
        Self {
            config,
            group_configs: Arc::default(),
            groups: BTreeMap::new(),
            open: OpenTransactions::new(),
            timers: Timers::default(),
            ids: MemberIds { state: seed },
            expiration: Expiration::default(),
            unmoved: BTreeSet::new(),
            unreadable: Unreadable::default(),
            failed: BTreeMap::new(),
        }
    }

    /// Changes the broker's settings, for later events.
    #[cfg(test)]
    pub(super) fn set_config(&mut self, config: GroupsConfig) {
        self.config = config;
    }

    /// Changes the settings of single groups. The groups need not exist, and may belong to other partitions.
    pub fn set_group_configs(&mut self, configs: Arc<GroupConfigs>) {
        self.group_configs = configs;
    }

    /// When the next [`Event::Tick`] is due, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<i64> {
        self.timers.next_deadline()
    }

    /// Handles an event.
    pub fn step(&mut self, now: Now, topics: &dyn Topics, event: Event, effects: &mut Effects) {
        match event {
            Event::Request { token, client, request } => {
                let seen = client.rights.as_ref().map(|rights| SeenTopics { topics, rights });
                let topics = seen.as_ref().map_or(topics, |seen| seen as &dyn Topics);
                self.request(now, topics, effects, token, &client, request);
                let asked = (client.id, client.host);
                effects.orders.iter_mut().for_each(|rebalance| rebalance.client = Some(asked.clone()));
            }
            // The group still makes the response, and the driver drops it. No state depends on the client.
            Event::Gone(_) => {}
            Event::Tick => self.tick(now, topics, effects),
            // Consumer groups check the topics at the next heartbeat of any member.
            Event::TopicsChanged => {}
            Event::Configured(configs) => self.set_group_configs(configs),
            Event::TransactionEnded { producer, ended } => {
                self.end_transaction(producer, ended);
                self.move_remaining_offsets(now.wall_ms, topics, effects);
            }
            Event::TopicsRenamed(former) => self.follow_renamed_topics(now.wall_ms, topics, effects, Some(&former)),
            Event::TopicsDeleted(deleted) => self.topics_deleted(now, topics, effects, deleted),
        }
    }

    /// Splits the coordinator into the context of an event and the groups.
    pub(super) fn split<'a>(
        &'a mut self,
        now: Now,
        topics: &'a dyn Topics,
        effects: &'a mut Effects,
    ) -> (Context<'a>, &'a mut Groups) {
        let cx = Context {
            now,
            config: &self.config,
            group_configs: &self.group_configs,
            topics,
            timers: &mut self.timers,
            ids: &mut self.ids,
            effects,
        };
        (cx, &mut self.groups)
    }
}

impl Coordinator {
    fn tick(&mut self, now: Now, topics: &dyn Topics, effects: &mut Effects) {
        let is_long = self.is_long_step(now, topics, &Event::Tick);
        while let Some((timer, number)) = self.timers.pop(now.monotonic_ms) {
            // After a load, the sessions of all members that are gone expire together: one batch may be too small.
            effects.divide();
            if matches!(timer.kind, TimerKind::OffsetExpiration | TimerKind::Sweep) {
                self.on_expiration_timer(now, topics, effects, &timer, number);
            } else {
                self.on_group_timer(now, topics, effects, &timer, number);
            }
            if timer.kind == TimerKind::Resolution {
                // The slices of many groups must not add up in one step. The other deadlines stay due.
                return;
            }
            let next = self.timers.peek(now.monotonic_ms).filter(|next| !is_long && next.group != timer.group);
            if next.is_some_and(|next| self.is_long_timer(topics, next)) {
                // The driver expects this step to be short.
                return;
            }
        }
    }

    fn on_group_timer(&mut self, now: Now, topics: &dyn Topics, effects: &mut Effects, timer: &Timer, number: u64) {
        let (mut cx, groups) = self.split(now, topics, effects);
        match groups.get_mut(&timer.group).map(|slot| &mut slot.group) {
            Some(Group::Classic(group)) => group.on_timer(&mut cx, timer, number),
            Some(Group::Consumer(group)) => {
                group.on_timer(&mut cx, timer, number);
                maybe_downgrade(&mut cx, groups, &timer.group);
            }
            Some(Group::Share(group)) => group.on_timer(&mut cx, timer, number),
            Some(Group::Streams(group)) => group.on_timer(&mut cx, timer, number),
            None => {}
        }
    }
}

/// The group with this id, or a new one without members and offsets.
pub(super) fn slot_or_new<'a>(groups: &'a mut Groups, id: &Arc<str>, wall_ms: i64) -> &'a mut Slot {
    groups.entry(id.clone()).or_insert_with(|| Slot {
        group: Group::Classic(ClassicGroup::new(id.clone(), wall_ms)),
        offsets: GroupOffsets::default(),
    })
}

/// Removes a group. If it has offsets, they stay in an empty classic group.
pub(super) fn remove_group(groups: &mut Groups, id: &Arc<str>) {
    if let Some(slot) = groups.get_mut(id) {
        if slot.offsets.is_empty() {
            groups.remove(id);
        } else {
            slot.group = Group::Classic(ClassicGroup::new(id.clone(), 0));
        }
    }
}
