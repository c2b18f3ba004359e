//! Classic groups: the members elect a leader, the leader assigns partitions, and the coordinator manages the
//! generations.
//!
//! `mod.rs` has the state of a group, `sessions` heartbeats and expired sessions, `rebalance` the join and sync phases;
//! `join`, `sync`, `leave` and `describe` handle the requests of these names. `subscribed_topics` decides which
//! offsets the members still need, and `restored_positions` which ones they must not commit.

mod describe;
mod join;
mod leave;
mod member;
mod rebalance;
mod restored_positions;
mod sessions;
mod subscribed_topics;
mod sync;

pub(crate) use member::Member;
pub(crate) use rebalance::join_error;

use super::coordinator::Context;
use super::records::{GroupMetadataValue, Key, MemberMetadata};
use super::timers::Deadline;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Protocol type of groups of consumers.
pub(crate) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// State of a group. Kafka has a fifth one, `Dead`, for groups that do not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The group has no members. It may have offsets.
    #[default]
    Empty,
    /// The group waits for its members to join.
    PreparingRebalance,
    /// The members have joined; the group waits for the leader's assignment.
    CompletingRebalance,
    /// The members may fetch their assignments.
    Stable,
}

impl State {
    /// Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// The initial delay of a group's first rebalance. It is extended while new members join.
#[derive(Clone, Copy, Debug)]
struct InitialDelay {
    delay_ms: i32,
    remaining_ms: i32,
}

/// A classic group. Invariants: if there are members, `leader` is one of them; `static_members` refers to members; a
/// member awaits the response to a join or a sync, not both; a group without members is `Empty` or waits for joins;
/// every member has a session or awaits a response.
#[derive(Debug)]
pub struct ClassicGroup {
    id: Arc<str>,
    state: State,
    previous: State,
    /// Time of the last change of state, in wall-clock milliseconds; `None` if the log does not have it.
    state_since_ms: Option<i64>,
    generation: i32,
    protocol_type: Option<Arc<str>>,
    protocol: Option<Arc<str>>,
    leader: Option<Arc<str>>,
    members: BTreeMap<Arc<str>, Member>,
    /// Member ids by instance id (KIP-345).
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Member ids that were assigned and not used yet (KIP-394), and their deadlines.
    pending_members: BTreeMap<Arc<str>, Deadline>,
    /// Members of this generation that have not sent a SyncGroup request yet.
    pending_sync: BTreeSet<Arc<str>>,
    /// Number of members that support each protocol.
    supporters: BTreeMap<Arc<str>, usize>,
    /// Number of members that await the response to a join.
    awaiting_join: usize,
    /// True if a member joined during the initial delay: then the delay is extended.
    new_member_added: bool,
    initial_delay: Option<InitialDelay>,
    /// Topics with a subscribed member; `None` if unknown.
    subscribed: Option<BTreeSet<Arc<str>>>,
    /// The topics in which a restore has set the positions during this generation.
    restored: BTreeSet<Arc<str>>,
    join_deadline: Deadline,
    sync_deadline: Deadline,
}

impl ClassicGroup {
    /// An empty group. Without members and protocol type, it is what Kafka calls a simple group: it only has offsets.
    pub fn new(id: Arc<str>, wall_ms: i64) -> Self {
        Self {
            id,
            state: State::Empty,
            previous: State::Empty,
            state_since_ms: Some(wall_ms),
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_members: BTreeMap::new(),
            pending_sync: BTreeSet::new(),
            supporters: BTreeMap::new(),
            awaiting_join: 0,
            new_member_added: false,
            initial_delay: None,
            subscribed: None,
            restored: BTreeSet::new(),
            join_deadline: Deadline::default(),
            sync_deadline: Deadline::default(),
        }
    }

    /// The group of a record.
    pub(crate) fn from_record(id: Arc<str>, value: GroupMetadataValue) -> Self {
        let mut group = Self::new(id, 0);
        group.state = if value.members.is_empty() { State::Empty } else { State::Stable };
        group.state_since_ms = (value.current_state_timestamp_ms != -1).then_some(value.current_state_timestamp_ms);
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type).filter(|protocol_type| !protocol_type.is_empty());
        group.protocol = value.protocol;
        let protocol = group.protocol.clone().unwrap_or_default();
        for member in value.members {
            group.remove(&member.member_id);
            group.add(Member::from_record(member, protocol.clone()));
        }
        group.leader = value.leader.filter(|leader| group.members.contains_key(leader)).or(group.leader);
        group.subscribed = group.compute_subscribed();
        group
    }

    /// The record of the group's current state.
    pub(crate) fn to_record(&self) -> GroupMetadataValue {
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp_ms: self.state_since_ms.unwrap_or(-1),
            members: self.members.values().map(|member| self.member_record(member)).collect(),
        }
    }

    fn member_record(&self, member: &Member) -> MemberMetadata {
        MemberMetadata {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            subscription: member.metadata(self.protocol.as_deref().unwrap_or_default()),
            assignment: member.assignment.clone(),
        }
    }

    pub(super) fn write(&self, cx: &mut Context<'_>) {
        cx.effects.records.push(self.key().with(self.to_record().encode()));
    }

    fn key(&self) -> Key {
        Key::GroupMetadata { group: self.id.clone() }
    }

    /// Writes the tombstone that deletes the group.
    pub fn tombstone(&self, cx: &mut Context<'_>) {
        cx.effects.records.push(self.key().tombstone());
    }

    /// Called after the log was replayed: starts the sessions of all members.
    pub fn loaded(&mut self, cx: &mut Context<'_>) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.restart_session(cx, &id);
        }
        if self.members.len() > cx.max_size() {
            self.prepare_rebalance(cx);
        }
    }

    /// State of the group.
    pub fn state(&self) -> State {
        self.state
    }

    /// True if the group has no members.
    pub fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    /// Members of the group.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.values()
    }

    /// The current generation.
    pub fn generation(&self) -> i32 {
        self.generation
    }

    /// The protocol type: `consumer`, `connect`, …; `None` if no member has ever joined.
    pub fn protocol_type(&self) -> Option<&str> {
        self.protocol_type.as_deref()
    }

    /// The protocol that was selected for this generation.
    pub fn protocol(&self) -> Option<&Arc<str>> {
        self.protocol.as_ref()
    }

    /// Checks the invariants of the group.
    #[cfg(test)]
    pub(in crate::groups) fn assert_invariants(&self) {
        let id = &self.id;
        assert!(!self.is_empty() || self.members.is_empty(), "{id}: an empty group has members");
        let awaits_joins = !self.all_joined() || self.previous == State::Empty;
        assert!(!self.members.is_empty() || self.is_empty() || awaits_joins, "{id}: {:?}", self.state);
        assert!(
            self.members.is_empty() || self.leader.as_ref().is_some_and(|leader| self.members.contains_key(leader))
        );
        let awaiting = self.members.values().filter(|member| member.awaiting_join.is_some()).count();
        assert_eq!(awaiting, self.awaiting_join, "{id}");
        assert!(awaiting == 0 || self.state == State::PreparingRebalance, "{id}: {:?}", self.state);
        for member in self.members.values() {
            assert!(member.awaiting_sync.is_none() || self.state == State::CompletingRebalance, "{id}: {member:?}");
            assert!(member.awaiting_join.is_none() || member.awaiting_sync.is_none(), "{id}: {member:?}");
            assert!(member.session.is_set() || member.awaits_response(), "{id}: {member:?} has no session");
            let is_registered =
                member.instance_id.as_ref().is_none_or(|i| self.static_members.get(i) == Some(&member.id));
            assert!(is_registered, "{id}: {member:?}");
            for (protocol, _) in &member.protocols {
                let supporters = self.members.values().filter(|m| m.protocols.iter().any(|(name, _)| name == protocol));
                assert_eq!(self.supporters.get(protocol), Some(&supporters.count()), "{id}");
            }
        }
        assert!(self.static_members.values().all(|member| self.members.contains_key(member)), "{id}");
        assert!(self.pending_sync.iter().all(|member| self.members.contains_key(member)), "{id}");
        assert_eq!(self.join_deadline.is_set(), self.state == State::PreparingRebalance, "{id}");
    }

    fn has_consumers(&self) -> bool {
        self.protocol_type() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    fn change_state(&mut self, cx: &Context<'_>, state: State) {
        let allowed = match state {
            State::Empty | State::CompletingRebalance => self.state == State::PreparingRebalance,
            State::PreparingRebalance => self.state != State::PreparingRebalance,
            State::Stable => self.state == State::CompletingRebalance,
        };
        assert!(allowed, "group {}: from {} to {}", self.id, self.state.name(), state.name());
        self.previous = self.state;
        self.state = state;
        self.state_since_ms = Some(cx.now.wall_ms);
    }

    /// Adds a member. The first member becomes the leader.
    fn add(&mut self, member: Member) {
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        self.pending_members.remove(&member.id);
        self.count_supporters(&member, true);
        self.awaiting_join += usize::from(member.awaiting_join.is_some());
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member or an unused member id.
    fn remove(&mut self, id: &str) {
        if let Some(member) = self.members.remove(id) {
            self.count_supporters(&member, false);
            self.awaiting_join -= usize::from(member.awaiting_join.is_some());
            if let Some(instance) = &member.instance_id {
                self.static_members.remove(instance);
            }
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_members.remove(id);
        self.pending_sync.remove(id);
    }

    fn count_supporters(&mut self, member: &Member, add: bool) {
        // A member may name a protocol twice.
        for protocol in member.protocols.iter().map(|(name, _)| name).gather::<BTreeSet<&Arc<str>>>() {
            if add {
                *self.supporters.entry(protocol.clone()).or_default() += 1;
            } else if let Some(count) = self.supporters.get_mut(protocol) {
                *count -= 1;
                if *count == 0 {
                    self.supporters.remove(protocol);
                }
            }
        }
    }

    /// True if a member with these protocols may join the group.
    fn supports(&self, protocol_type: &str, mut protocols: impl ExactSizeIterator<Item = impl AsRef<str>>) -> bool {
        if self.is_empty() {
            return !protocol_type.is_empty() && protocols.len() > 0;
        }
        self.protocol_type() == Some(protocol_type)
            && protocols.any(|name| self.supporters.get(name.as_ref()).copied().unwrap_or(0) == self.members.len())
    }

    /// The longest rebalance timeout of any member.
    fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0).max(0)
    }

    /// Checks the ids of a request (KIP-345). A newer member with the same instance id fences the older one.
    fn validate(&self, member: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.static_members.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if **current != *member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    /// True if a member knows the current generation, or has not been told of it yet.
    fn is_current(&self, member: &str, generation: i32) -> bool {
        let had_epoch = || self.members.get(member).and_then(|member| member.had_epoch);
        generation == self.generation || had_epoch() == Some(generation)
    }

    /// Checks whether a commit is allowed. A negative generation comes from a consumer without group management or from
    /// an admin client. These may commit only while the group has no members.
    pub(crate) fn validate_offset_commit(
        &self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
        transactional: bool,
    ) -> Result<(), ErrorCode> {
        if generation < 0 && self.is_empty() {
            return Ok(());
        }
        if generation >= 0 || !member.is_empty() || instance.is_some() {
            self.validate(member, instance)?;
            if !self.is_current(member, generation) {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else if !transactional && !self.is_empty() {
            // A consumer without group management uses the id of a group that has members.
            return Err(ErrorCode::UnknownMemberId);
        }
        if !transactional && self.state == State::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }
}
