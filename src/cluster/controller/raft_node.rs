//! One node of the metadata quorum: Raft without I/O, clock or randomness of its own.
//!
//! ```text
//! step(input) → effects     Receive(message), Tick, Persisted(number), … → Send, Persist, Apply, Restore
//! ```
//! The caller carries out the effects in order. It writes and flushes a [`Persist`], then returns its number in
//! `Persisted`. Until then, the node holds back messages that depend on it (votes, acknowledgements). A quorum of one
//! works the same way: a proposal is applied once it is on the node's own disk.
//!
//! Nodes that are no voters follow, too. No leader sends them anything: they ask for the message that brings them up to
//! date ([`RaftNode::message_for_observer`]), and take it with [`Input::Follow`].
//!
//! The only randomness of the `raft` crate is the election timeout. After every step it is replaced by one that follows
//! from the seed, the term, and the voter's turn: each voter has another one, so that two rarely ask for votes at a
//! time.

mod lost_state_detection;
mod term_history;

use super::raft_log::{Replayed, SnapshotFile};
use super::raft_wire::{decode_voter_change, encode_voter_change};
use bytes::Bytes;
use coreline_formats::cold::Order;
use coreline_formats::ids::mix;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType, HardState, Message, MessageType,
    Snapshot,
};
use raft::storage::{GetEntriesContext, RaftState, Storage};
use raft::{Config, RawNode, ReadState, SnapshotStatus, StateRole, StorageError};
use std::collections::VecDeque;
pub use term_history::TermHistory;

/// A voter without a leader starts an election after one to two times this number of ticks.
pub const ELECTION_TICKS: usize = 10;
/// Ticks between two heartbeats of a leader.
pub(crate) const HEARTBEAT_TICKS: usize = 2;
/// Maximum size of the entries in one message, in bytes.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// When more answers than this wait for the disk, this node answers neither heartbeats nor those who want to lead.
const HELD_MAX: usize = 1000;
/// The number of different turns in an election. With more voters, some share one.
const TURNS: usize = 5;
/// Ticks between the election timeouts of two voters.
const TICKS_BETWEEN_TURNS: usize = 2;

const _: () = assert!(TURNS * TICKS_BETWEEN_TURNS <= ELECTION_TICKS, "the raft crate allows twice the timeout");

/// Identity of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftOptions {
    /// Id of this node, not 0. See [`voters`](super::voters).
    pub id: u64,
    /// Ids of the voters before the first entry of the log. A snapshot has its own.
    pub first_voters: Vec<u64>,
    /// Determines the election timeouts, together with the term and the voter's turn.
    pub seed: u64,
}

/// A change of the voters. Several changes take effect together: at no time can the old voters or the new ones decide
/// anything alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterChange {
    /// Ids of new voters.
    pub add: Vec<u64>,
    /// Ids of voters to remove.
    pub remove: Vec<u64>,
}

/// What a leader knows of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterProgress {
    /// Id of the voter.
    pub id: u64,
    /// Index of the last entry that is known to be on the voter's disk.
    pub durable: u64,
}

/// The data that a node has read from its disk.
#[derive(Clone, Debug, Default)]
pub struct Durable {
    /// The newest snapshot, if there is one.
    pub snapshot: Option<SnapshotFile>,
    /// The log after the snapshot.
    pub log: Replayed,
}

/// An event for a voter.
#[derive(Clone, Debug)]
pub enum Input {
    /// A fixed period of time has passed.
    Tick,
    /// The disk has time and space to store which entries are committed, if no later entry has done so. Raft does not need that.
    /// After a restart, it is the only proof that a quorum has forgotten the last change.
    StoreCommit,
    /// A message from another voter.
    Receive(Message),
    /// A message that this node has asked the leader for. See [`RaftNode::message_for_observer`].
    Follow(Message),
    /// The [`Persist`] with this number is on disk, and all before it.
    Persisted(u64),
    /// A message to this voter could not be delivered.
    Unreachable(u64),
    /// Sending a snapshot to a voter has ended.
    SnapshotSent {
        /// Id of the voter.
        to: u64,
        /// Whether the voter received it.
        arrived: bool,
    },
    /// Start an election without waiting for the timeout. A quorum of one has a leader immediately.
    Campaign,
    /// Let this voter lead instead, once it has all entries. Does nothing unless this node leads.
    HandOver(u64),
    /// Nobody listens at the address of this leader any more. If this node follows it, the next election begins without
    /// waiting for the timeout. If that is a mistake, the other voters ignore the election.
    LeaderGone(u64),
    /// The node with this number leads, as it has just said itself. Otherwise a node to which no leader sends anything
    /// learns that only with a new entry, which may take long. A voter counts it as a heartbeat.
    LeaderFound(u64),
    /// Ask the other voters whether this node still leads. [`Effect::StillLeads`] returns the number once most of them
    /// have said so. There is no answer if this node stops leading meanwhile.
    Confirm(u64),
}

/// An action for the caller. Actions must be carried out in order.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send this message to another voter. It may get lost.
    Send(Message),
    /// Make this durable, then report [`Input::Persisted`].
    Persist(Persist),
    /// Replace the state by this snapshot from another voter. It is already on disk.
    Restore(SnapshotFile),
    /// Apply a committed entry.
    Apply {
        /// Index in the log.
        index: u64,
        /// Term in which the entry was proposed.
        term: u64,
        /// What was proposed beside the data; empty for a change of the voters.
        context: Bytes,
        /// The proposal, or the records that belong to a change of the voters; empty for Raft's own entries.
        data: Bytes,
    },
    /// This node led when it got the [`Input::Confirm`] with this number.
    StillLeads(u64),
    /// This node lacks entries that it had stored. It must not go on: its vote could lose what is committed.
    Contradiction(Inconsistent),
    /// This node has committed entries that the leader lacks. It must not go on, and may hold their only copy.
    Diverged(Inconsistent),
}

/// Data that must be on disk before Raft continues.
#[derive(Clone, Debug, Default)]
pub struct Persist {
    /// Returned in [`Input::Persisted`].
    pub number: u64,
    /// If present, replaces the current snapshot and the whole log.
    pub snapshot: Option<SnapshotFile>,
    /// Entries to append. If the log already has the first index, it is truncated there first.
    pub entries: Vec<Entry>,
    /// The term, the vote and the known commit index.
    pub hard_state: HardState,
}

/// Position of a proposal. It is committed when an [`Effect::Apply`] has this index and term, and lost when one has
/// this index and another term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// Index in the log.
    pub index: u64,
    /// Term of the leader.
    pub term: u64,
}

/// Error of a proposal to a voter that is not the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node does not lead the metadata quorum; the leader is {leader:?}")]
pub struct NotLeader {
    /// The leader, if known.
    pub leader: Option<u64>,
}

/// Why a change of the voters was not proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterChangeError {
    /// This node is not the leader.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// An earlier change is not complete yet.
    #[error("another voter change is in progress")]
    InProgress,
    /// Nobody would be left.
    #[error("the last voter cannot be removed")]
    LastVoter,
}

/// Error for data on disk that one voter cannot have written, or that contradicts what the other voters know.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("metadata log: {0}")]
pub struct Inconsistent(pub String);

/// Messages and a snapshot that are held back until a [`Persist`] is on disk.
#[derive(Debug, Default)]
struct Held {
    number: u64,
    /// False if nothing had to be written.
    on_disk: bool,
    messages: Vec<Message>,
    snapshot: Option<SnapshotFile>,
}

/// A node of the metadata quorum.
pub struct RaftNode {
    raw: RawNode<MemoryLog>,
    options: RaftOptions,
    /// The voters after the last applied entry.
    members: ConfState,
    /// Messages and snapshots that are held back, ordered by number.
    held: VecDeque<Held>,
    /// Index of the last entry passed to the caller in an effect.
    applied: u64,
    /// The commit index that was last given to the disk.
    stored_commit: u64,
    /// True if this node knows its leader only because it has asked. It has got none of the leader's own messages.
    has_asked: bool,
}

impl std::fmt::Debug for RaftNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftNode")
            .field("options", &self.options)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

impl RaftNode {
    /// Starts a voter with the data on its disk. Entries in the snapshot count as applied; later ones are applied
    /// again.
    ///
    /// # Errors
    /// The log does not follow the snapshot, or committed entries are missing.
    pub fn new(options: RaftOptions, durable: Durable) -> Result<Self, Inconsistent> {
        assert!(options.id != 0, "0 stands for nobody");
        let log = MemoryLog::new(&options, durable)?;
        let applied = log.snapshot.index;
        let members = log.members();
        let config = Config {
            id: options.id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, log, &logger).map_err(|e| Inconsistent(e.to_string()))?;
        let stored_commit = raw.raft.raft_log.committed;
        let mut node = Self { raw, options, members, held: VecDeque::new(), applied, stored_commit, has_asked: false };
        node.set_election_timeout();
        Ok(node)
    }

    /// Returns true if this voter is the leader.
    pub fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns true if this node is the leader and has applied all that earlier leaders have committed.
    pub fn may_decide(&self) -> bool {
        self.leads() && self.raw.raft.apply_to_current_term()
    }

    /// Returns the voters after the last applied entry.
    pub fn voters(&self) -> &[u64] {
        &self.members.voters
    }

    /// Returns true if this node is a voter after the last applied entry. One that is being removed still is.
    pub fn is_voter(&self) -> bool {
        self.members.voters.iter().chain(&self.members.voters_outgoing).any(|id| *id == self.options.id)
    }

    /// Returns true if this node decides alone.
    pub fn is_sole_voter(&self) -> bool {
        self.members.voters == [self.options.id] && self.members.voters_outgoing.is_empty()
    }

    /// Returns true if this node has a snapshot. Without one it cannot tell others who the first voters were.
    pub fn has_snapshot(&self) -> bool {
        self.raw.store().snapshot.index > 0
    }

    /// Returns true while a change of the voters is not complete.
    pub fn is_changing_voters(&self) -> bool {
        !self.members.voters_outgoing.is_empty() || self.raw.raft.has_pending_conf()
    }

    /// Returns what this leader knows of the voters; nothing if it is not the leader.
    pub fn progress(&self) -> Vec<VoterProgress> {
        if !self.leads() {
            return Vec::new();
        }
        let all = self.raw.raft.prs().iter();
        let voter = |(id, progress): (&u64, &raft::Progress)| VoterProgress { id: *id, durable: progress.matched };
        let mut found: Vec<VoterProgress> = all.map(voter).collect();
        found.order_by_key(|voter| voter.id);
        found
    }

    /// Returns the index of the last entry that is known to be committed.
    pub fn committed(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    /// Returns the id of this node.
    pub fn id(&self) -> u64 {
        self.options.id
    }

    /// Returns the leader, if known.
    pub fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|id| *id != 0)
    }

    /// Returns true if this node leads, or gets the messages of the one that does. A node without a vote gets none, nor
    /// does a voter that the leader cannot reach.
    pub fn is_led(&self) -> bool {
        self.leads() || self.leader().is_some() && !self.has_asked
    }

    /// Returns the current term of this voter.
    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// Returns the index of the last entry passed to the caller in an effect.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns the index, the term and the records of each committed entry after `index`, whether it is on this node's
    /// disk or not. Returns nothing if a snapshot has replaced some of them.
    pub fn committed_after(&self, index: u64) -> Vec<(u64, u64, Bytes)> {
        let log = self.raw.store();
        let with_records = |entry: &Entry| match entry.entry_type {
            EntryType::EntryNormal => entry.data.clone(),
            _ => decode_voter_change(entry.context.clone()).expect("checked when the entry came").1,
        };
        let Some(skipped) = index.checked_sub(log.snapshot.index) else { return Vec::new() };
        let committed = log.entries.iter().skip(skipped as usize).take_while(|entry| entry.index <= self.committed());
        committed.map(|entry| (entry.index, entry.term, with_records(entry))).collect()
    }

    /// Processes an event.
    pub fn step(&mut self, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Tick | Input::Campaign if self.waits_for_disk() => {}
            Input::Tick => {
                self.raw.tick();
            }
            Input::StoreCommit if self.held.is_empty() && self.stored_commit < self.committed() => {
                self.stored_commit = self.committed();
                // Nothing waits for it, so it needs no number.
                effects.push(Effect::Persist(Persist { hard_state: self.raw.raft.hard_state(), ..Persist::default() }));
            }
            Input::StoreCommit => {}
            Input::Receive(message) => self.receive(message, effects),
            Input::Follow(message) => self.follow(message, effects),
            Input::Persisted(number) => self.persisted(number, effects),
            Input::Unreachable(voter) => self.raw.report_unreachable(voter),
            Input::SnapshotSent { to, arrived } => {
                let status = if arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                self.raw.report_snapshot(to, status);
            }
            // Raft checks this only before the elections that it begins itself, and panics if such a node wins.
            Input::Campaign if !self.raw.raft.promotable() => {}
            Input::Campaign => drop(self.raw.campaign()),
            Input::HandOver(to) => self.raw.transfer_leader(to),
            Input::LeaderGone(leader) => self.leader_gone(leader),
            Input::LeaderFound(leader) => self.leader_found(leader),
            Input::Confirm(number) if self.may_decide() => self.raw.read_index(number.to_be_bytes().to_vec()),
            Input::Confirm(_) => {}
        }
        self.collect_effects(effects);
    }

    /// Proposes `data`, which must not be empty: empty entries are Raft's own. `context` may be; it is applied with the
    /// data.
    ///
    /// # Errors
    /// This voter is not the leader, or another one is about to take over.
    pub fn propose(&mut self, data: Bytes, context: &Bytes, effects: &mut Vec<Effect>) -> Result<Proposed, NotLeader> {
        assert!(!data.is_empty(), "an empty proposal could not be told from Raft's own entries");
        let not_leader = NotLeader { leader: self.leader() };
        if !self.leads() {
            return Err(not_leader);
        }
        self.raw.propose(context.to_vec(), data.into()).map_err(|_| not_leader)?;
        let proposed = Proposed { index: self.raw.raft.raft_log.last_index(), term: self.term() };
        self.collect_effects(effects);
        Ok(proposed)
    }

    /// Proposes a change of the voters. `records` are applied together with it.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub fn propose_voters(
        &mut self,
        change: &VoterChange,
        records: &Bytes,
        effects: &mut Vec<Effect>,
    ) -> Result<Proposed, VoterChangeError> {
        let not_leader = NotLeader { leader: self.leader() };
        if !self.leads() {
            return Err(not_leader.into());
        }
        if self.is_changing_voters() {
            return Err(VoterChangeError::InProgress);
        }
        let stays = |id: &&u64| !change.remove.contains(id);
        if self.members.voters.iter().chain(&change.add).filter(stays).count() == 0 {
            return Err(VoterChangeError::LastVoter);
        }
        let context = encode_voter_change(change, records);
        self.raw.propose_conf_change(context.to_vec(), to_raft(change)).map_err(|_| not_leader)?;
        let proposed = Proposed { index: self.raw.raft.raft_log.last_index(), term: self.term() };
        self.collect_effects(effects);
        Ok(proposed)
    }

    /// Returns the message that brings a node which is no voter up to date: the committed entries from index `next` on,
    /// or a snapshot. `None` if there is nothing new, if this node is not the leader, or if the observer has nothing
    /// and this node no snapshot: [compact](Self::compact) the log first, because it does not tell who the first voters
    /// were.
    pub fn message_for_observer(&self, observer: u64, next: u64) -> Option<Message> {
        let commit = self.committed();
        if !self.leads() || next > commit {
            return None;
        }
        let (log, before) = (self.raw.store(), next.saturating_sub(1));
        if before == 0 && log.snapshot.index == 0 {
            return None;
        }
        let mut message = Message { to: observer, from: self.options.id, ..Message::default() };
        (message.term, message.commit) = (self.term(), commit);
        if before < log.snapshot.index {
            message.msg_type = MessageType::MsgSnapshot;
            message.set_snapshot(log.snapshot(0, observer).expect("the newest snapshot"));
            return Some(message);
        }
        message.msg_type = MessageType::MsgAppend;
        message.index = before;
        message.log_term = log.term(before).expect("an entry of the log");
        let entries = log.entries(next, commit + 1, Some(MESSAGE_BYTES_MAX), GetEntriesContext::empty(false));
        message.entries = entries.expect("entries of the log").into();
        Some(self.with_checksum(message))
    }

    /// Returns a snapshot at the last applied entry, without records: the caller adds the state of this moment. `None`
    /// while a change of the voters is not complete, which a snapshot cannot say, or the leader's snapshot is not applied.
    pub fn begin_snapshot(&self) -> Option<SnapshotFile> {
        let (index, voters) = (self.applied, self.members.voters.clone());
        let term = self.raw.store().term(index).ok()?;
        self.members.voters_outgoing.is_empty().then(|| SnapshotFile { index, term, voters, records: Bytes::new() })
    }

    /// Replaces the start of the log by a snapshot from [`Self::begin_snapshot`]. This node may have gone on since.
    /// Returns the entries and the vote that follow the snapshot; `None` if there is a newer one by now.
    pub fn compact(&mut self, snapshot: SnapshotFile) -> Option<(Vec<Entry>, HardState)> {
        if snapshot.index < self.raw.store().snapshot.index {
            return None;
        }
        self.raw.mut_store().compact(snapshot);
        Some((self.raw.store().entries.clone(), self.raw.raft.hard_state()))
    }

    fn receive(&mut self, mut message: Message, effects: &mut Vec<Effect>) {
        if !acceptable(&message) || self.comes_too_early(&message) {
            return;
        }
        if let Some(contradiction) = self.contradiction(&message) {
            return effects.push(contradiction);
        }
        if !self.trim_rejection(&mut message) {
            return;
        }
        let is_of_leader =
            matches!(message.msg_type, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot);
        if is_of_leader && message.term >= self.term() {
            self.has_asked = false;
        }
        let is_led = message.term == self.term() && self.leader() == Some(message.from);
        if self.held.len() > HELD_MAX {
            // A disk may be full for days, and the answers that wait for it would fill the memory.
            match message.msg_type {
                MessageType::MsgHeartbeat if is_led => {
                    self.raw.raft.election_elapsed = 0;
                    return;
                }
                MessageType::MsgRequestPreVote => return,
                _ => {}
            }
        }
        let asks_for_vote = matches!(message.msg_type, MessageType::MsgRequestPreVote | MessageType::MsgRequestVote);
        if asks_for_vote && !self.is_voter() {
            // The sender knows of a change that gives this node a vote. Who has none gets no heartbeats and counts no
            // ticks: Raft would believe for ever that the last leader is there, and ignore the message.
            self.raw.raft.election_elapsed = ELECTION_TICKS;
        }
        if message.msg_type == MessageType::MsgRequestPreVoteResponse && message.reject {
            // A rejection tells what is committed, which holds in every term. It may be the only way to learn that its sender
            // was removed, and that its vote is not needed: a node without a vote never reaches a later term by itself.
            message.term = message.term.max(self.term());
        }
        if message.has_snapshot() {
            // Raft takes only snapshots that name this node. One from before it became a voter does not, nor does one
            // for an observer. A learner follows without a vote.
            let members = message.mut_snapshot().mut_metadata().mut_conf_state();
            if !members.voters.contains(&self.options.id) {
                members.learners = vec![self.options.id];
            }
        }
        // Raft refuses messages that it cannot use: from unknown voters or of an old term. They need no reaction.
        drop(self.raw.step(message));
    }

    /// Keeps a rejection of entries that a later acknowledgement has overtaken from moving the next index of its sender to
    /// or below the matched one. raft 0.7.0 allows that while it probes (tikv/raft-rs#557), and then sends entries or a
    /// whole snapshot that the voter has. Returns false if nothing of the message counts.
    fn trim_rejection(&self, message: &mut Message) -> bool {
        let raft = &self.raw.raft;
        let is_rejection = message.msg_type == MessageType::MsgAppendResponse && message.reject;
        let progress =
            raft.prs().get(message.from).filter(|_| is_rejection && self.leads() && message.term == raft.term);
        let Some(matched) = progress.map(|progress| progress.matched) else { return true };
        let hint = match message.log_term {
            0 => message.reject_hint,
            term => raft.raft_log.find_conflict_by_term(message.reject_hint, term).0,
        };
        if hint < matched {
            (message.reject_hint, message.log_term) = (matched, 0);
        }
        message.index > matched
    }

    /// Takes a message with committed entries. They stay committed in every term, so it does not matter if this node
    /// knows a later one than the leader. A voter that was removed after an election that it lost does, and could
    /// otherwise never follow again.
    fn follow(&mut self, mut message: Message, effects: &mut Vec<Effect>) {
        let is_led = self.is_led();
        message.term = message.term.max(self.term());
        self.receive(message, effects);
        self.has_asked = !is_led;
        // The leader does not wait for an answer.
        self.raw.raft.msgs.clear();
    }

    /// Returns true for a message that this node cannot use yet. The sender repeats it.
    fn comes_too_early(&self, message: &Message) -> bool {
        match message.msg_type {
            MessageType::MsgTimeoutNow => self.waits_for_disk(),
            // The log does not tell who the first voters were: a new node begins with a snapshot.
            MessageType::MsgAppend => message.index == 0 && self.members.voters.is_empty(),
            _ => false,
        }
    }

    /// Returns true while this node must not ask for votes:
    ///
    /// - Raft requires the whole log of a new leader on its disk, and a sole voter leads as soon as it asks.
    /// - Raft first looks for changes of the voters after the last applied entry, and panics if a snapshot that is not
    ///   on the disk yet has replaced them.
    fn waits_for_disk(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        let lacks_log = self.is_sole_voter() && log.persisted < log.last_index();
        !self.leads() && (lacks_log || self.held.iter().any(|held| held.snapshot.is_some()))
    }

    fn leader_gone(&mut self, leader: u64) {
        if self.leads() || self.leader() != Some(leader) {
            return;
        }
        self.raw.raft.become_follower(self.raw.raft.term, raft::INVALID_ID);
        // One after the other, so that two do not take each other's votes.
        let earlier = self.members.voters.iter().filter(|id| **id < self.options.id && **id != leader).count();
        let patience = 1 + earlier * TICKS_BETWEEN_TURNS;
        self.raw.raft.election_elapsed = self.election_timeout().saturating_sub(patience);
    }

    fn leader_found(&mut self, leader: u64) {
        if !self.is_led() {
            self.raw.raft.become_follower(self.raw.raft.term, leader);
            self.has_asked = true;
        }
    }

    fn set_election_timeout(&mut self) {
        let ticks = self.election_timeout();
        self.raw.raft.set_randomized_election_timeout(ticks);
    }

    /// Returns how many ticks this voter waits for a leader in the current term. The turns change with the term, so
    /// that a voter that cannot win is not always the first.
    fn election_timeout(&self) -> usize {
        let (voters, term) = (&self.members.voters, self.raw.raft.term);
        let earlier = voters.iter().filter(|id| **id < self.options.id).count() as u64;
        let turn = earlier.wrapping_add(term) % voters.len().clamp(1, TURNS) as u64;
        let spread = mix(self.options.seed ^ mix(self.options.id) ^ mix(term).rotate_left(17)) % 2;
        ELECTION_TICKS + TICKS_BETWEEN_TURNS * turn as usize + spread as usize
    }

    /// Turns everything that Raft has ready into effects.
    fn collect_effects(&mut self, effects: &mut Vec<Effect>) {
        self.set_election_timeout();
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            effects.extend(ready.take_messages().into_iter().map(|message| Effect::Send(self.with_checksum(message))));
            let confirmed = ready.take_read_states().into_iter();
            let number = |state: ReadState| <[u8; 8]>::try_from(state.request_ctx).ok().map(u64::from_be_bytes);
            effects.extend(confirmed.filter_map(number).map(Effect::StillLeads));
            let snapshot = (!ready.snapshot().is_empty()).then(|| from_raft(ready.snapshot()));
            let entries = ready.take_entries();
            let on_disk = snapshot.is_some() || !entries.is_empty() || ready.must_sync();
            if let Some(snapshot) = &snapshot {
                self.raw.mut_store().restore(snapshot.clone());
                self.members = self.raw.store().members();
            }
            self.raw.mut_store().append(&entries);
            let held = Held {
                number: ready.number(),
                on_disk,
                messages: ready.take_persisted_messages(),
                snapshot: snapshot.clone(),
            };
            let number = held.number;
            self.held.push_back(held);
            let committed = ready.take_committed_entries();
            self.raw.advance_append_async(ready);
            if on_disk {
                let hard_state = self.raw.raft.hard_state();
                self.stored_commit = hard_state.commit;
                effects.push(Effect::Persist(Persist { number, snapshot, entries, hard_state }));
            }
            self.apply(committed, effects);
            self.release(number, false, effects);
            self.set_election_timeout();
        }
    }

    fn apply(&mut self, committed: Vec<Entry>, effects: &mut Vec<Effect>) {
        let Some(last) = committed.last().map(|e| e.index) else { return };
        for entry in committed {
            assert_eq!(entry.index, self.applied + 1, "entries are applied in order");
            self.applied = entry.index;
            let (index, term) = (entry.index, entry.term);
            let (context, data) = match entry.entry_type {
                EntryType::EntryNormal => (entry.context, entry.data),
                _ => (Bytes::new(), self.change_voters(entry, effects)),
            };
            effects.push(Effect::Apply { index, term, context, data });
        }
        self.raw.advance_apply_to(last);
    }

    /// Applies a change of the voters. Returns the records that belong to it.
    fn change_voters(&mut self, entry: Entry, effects: &mut Vec<Effect>) -> Bytes {
        let (change, records) = decode_voter_change(entry.context).expect("checked when the entry came");
        match self.raw.apply_conf_change(&to_raft(&change)) {
            Ok(members) => self.members = members,
            // A leader checks it before it proposes it.
            Err(error) => {
                let problem =
                    format!("entry {} cannot change the voters {:?}: {error}", entry.index, self.members.voters);
                effects.push(Effect::Contradiction(Inconsistent(problem)));
            }
        }
        if self.leads() && !self.is_voter() {
            self.resign();
        } else if self.leads() && self.members.voters_outgoing.is_empty() {
            self.confirm_voters();
        }
        records
    }

    /// Adds an entry after a change of the voters. Whoever stores it also stores that the change is committed, which a
    /// start must know: otherwise it would ask the old voters, and those that were removed may be gone. So the change is
    /// complete once most of the new voters have this entry.
    fn confirm_voters(&mut self) {
        let raft = &mut self.raw.raft;
        assert!(raft.append_entry(&mut [Entry::default()]), "Raft never refuses an empty entry");
        raft.pending_conf_index = raft.raft_log.last_index();
        raft.bcast_append();
    }

    /// Makes a leader that was removed step down. The voter with most entries need not wait for the timeout.
    fn resign(&mut self) {
        let voters = self.progress().into_iter().filter(|voter| self.members.voters.contains(&voter.id));
        if let Some(successor) = voters.max_by_key(|voter| voter.durable) {
            self.raw.raft.send_timeout_now(successor.id);
        }
        self.raw.raft.become_follower(self.raw.raft.term, raft::INVALID_ID);
    }

    fn persisted(&mut self, number: u64, effects: &mut Vec<Effect>) {
        self.release(number, true, effects);
    }

    /// Releases held items in order, up to the first that still waits for the disk. With `disk`, every [`Persist`] up
    /// to `number` is on disk.
    fn release(&mut self, number: u64, disk: bool, effects: &mut Vec<Effect>) {
        let mut last = None;
        while let Some(first) = self.held.front() {
            if first.on_disk && !(disk && first.number <= number) {
                break;
            }
            let held = self.held.pop_front().expect("front returned an entry");
            last = Some(held.number);
            effects.extend(held.messages.into_iter().map(Effect::Send));
            if let Some(snapshot) = held.snapshot {
                self.raw.on_persist_ready(held.number);
                self.applied = snapshot.index;
                self.raw.advance_apply_to(snapshot.index);
                effects.push(Effect::Restore(snapshot));
            }
        }
        if let Some(last) = last {
            self.raw.on_persist_ready(last);
        }
    }
}

/// Returns false for a message that no voter of this version sends.
fn acceptable(message: &Message) -> bool {
    let is_of_voters = matches!(
        message.msg_type,
        MessageType::MsgAppend
            | MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgSnapshot
            | MessageType::MsgTimeoutNow
    );
    // Raft takes a message without a term for one of its own.
    is_of_voters && message.term > 0 && message.from != raft::INVALID_ID && has_valid_log(message)
}

/// Checks the entries and the snapshot of a message.
fn has_valid_log(message: &Message) -> bool {
    let follows = |(before, entry): (u64, &Entry)| {
        message.index.checked_add(before + 1) == Some(entry.index) && (1..=message.term).contains(&entry.term)
    };
    let is_known = |entry: &Entry| match entry.entry_type {
        EntryType::EntryNormal => true,
        EntryType::EntryConfChange => false,
        EntryType::EntryConfChangeV2 => decode_voter_change(entry.context.clone()).is_ok(),
    };
    let voters = &message.get_snapshot().get_metadata().get_conf_state().voters;
    let is_twice = |(n, id): (usize, &u64)| voters[..n].contains(id);
    let has_voters = !voters.is_empty() && !voters.contains(&raft::INVALID_ID);
    (0..).zip(message.entries.iter()).all(follows)
        && message.entries.iter().all(is_known)
        && message.has_snapshot() == (message.msg_type == MessageType::MsgSnapshot)
        && (!message.has_snapshot() || has_voters && !voters.iter().enumerate().any(is_twice))
}

/// Converts a change of the voters. An empty one completes the change before it.
fn to_raft(change: &VoterChange) -> ConfChangeV2 {
    let single = |kind: ConfChangeType, id: &u64| {
        let mut single = ConfChangeSingle::default();
        single.set_change_type(kind);
        single.node_id = *id;
        single
    };
    let added = change.add.iter().map(|id| single(ConfChangeType::AddNode, id));
    let removed = change.remove.iter().map(|id| single(ConfChangeType::RemoveNode, id));
    let mut all = ConfChangeV2::default();
    all.set_changes(added.chain(removed).collect());
    all
}

fn from_raft(snapshot: &Snapshot) -> SnapshotFile {
    let metadata = snapshot.get_metadata();
    SnapshotFile {
        index: metadata.index,
        term: metadata.term,
        voters: metadata.get_conf_state().voters.clone(),
        records: snapshot.data.clone(),
    }
}

/// Raft's view of the log: the snapshot and the entries after it, in memory. The disk may lag behind.
///
/// Invariant: `entries` start at `snapshot.index + 1` and have no gaps.
struct MemoryLog {
    snapshot: SnapshotFile,
    entries: Vec<Entry>,
    /// The vote as found at the start.
    hard_state: HardState,
}

impl MemoryLog {
    fn new(options: &RaftOptions, durable: Durable) -> Result<Self, Inconsistent> {
        let Durable { snapshot, log } = durable;
        let start = SnapshotFile { voters: options.first_voters.clone(), ..SnapshotFile::default() };
        let snapshot = snapshot.unwrap_or(start);
        let mut hard_state = log.hard_state.unwrap_or_default();
        hard_state.commit = hard_state.commit.max(snapshot.index);
        hard_state.term = hard_state.term.max(snapshot.term);
        // Skip entries that are in the snapshot: the node may have stopped before it truncated the log.
        let entries: Vec<Entry> = log.entries.into_iter().filter(|e| e.index > snapshot.index).collect();
        if let Some(first) = entries.first().filter(|e| e.index != snapshot.index + 1) {
            let message = format!("the log begins at index {}, expected {}", first.index, snapshot.index + 1);
            return Err(Inconsistent(message));
        }
        if let Some(gap) = entries.windows(2).find(|w| w[1].index != w[0].index + 1) {
            return Err(Inconsistent(format!("index {} is followed by index {}", gap[0].index, gap[1].index)));
        }
        let found = Self { snapshot, entries, hard_state };
        if found.hard_state.commit > found.last() {
            let message = format!("index {} is committed, the last is {}", found.hard_state.commit, found.last());
            return Err(Inconsistent(message));
        }
        Ok(found)
    }

    fn last(&self) -> u64 {
        self.snapshot.index + self.entries.len() as u64
    }

    fn at(&self, index: u64) -> usize {
        usize::try_from(index - self.snapshot.index - 1).expect("a log in memory")
    }

    fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        assert!(first.index > self.snapshot.index && first.index <= self.last() + 1, "entries follow the log");
        self.entries.truncate(self.at(first.index));
        self.entries.extend_from_slice(entries);
    }

    fn restore(&mut self, snapshot: SnapshotFile) {
        self.snapshot = snapshot;
        self.entries.clear();
    }

    /// Returns the voters at the snapshot.
    fn members(&self) -> ConfState {
        ConfState { voters: self.snapshot.voters.clone(), ..ConfState::default() }
    }

    fn compact(&mut self, snapshot: SnapshotFile) {
        if snapshot.index > self.snapshot.index {
            self.entries.drain(..=self.at(snapshot.index));
            self.snapshot = snapshot;
        }
    }
}

impl Storage for MemoryLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.members()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.snapshot.index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        assert!(high <= self.last() + 1, "asked for entries up to {high}, the last is {}", self.last());
        let mut found = self.entries[self.at(low)..self.at(high)].to_vec();
        raft::util::limit_size(&mut found, max_size.into());
        Ok(found)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.snapshot.index {
            return Ok(self.snapshot.term);
        }
        if index < self.snapshot.index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let entry = self.entries.get(self.at(index));
        entry.map(|e| e.term).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.snapshot.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if request_index > self.snapshot.index {
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        let mut snapshot = Snapshot { data: self.snapshot.records.clone(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (self.snapshot.index, self.snapshot.term);
        metadata.mut_conf_state().voters.clone_from(&self.snapshot.voters);
        Ok(snapshot)
    }
}

#[cfg(test)]
#[path = "raft_node_tests.rs"]
mod tests;
