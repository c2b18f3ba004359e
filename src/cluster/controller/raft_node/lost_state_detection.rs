//! Finds out from a leader's messages that Raft's assumptions are broken, because some disk has lost what it had stored.
//!
//! A voter that is restored from an older copy can form a majority with one that was down. They commit other entries in the
//! place of those that they have forgotten, and the third voter holds the only copy of these:
//!
//! ```text
//! intact voter            … 7 | 8 9 10      term 2
//! restored, outdated      … 7 | 8 9         term 3, or term 2 again: the vote is forgotten, too
//! ```
//! Raft would have the intact voter confirm entries that it does not have. It takes entries with the same index and term for
//! the same, so a leader adds a checksum of the entry that its message follows. Older versions neither send nor read it.

use super::{Effect, Inconsistent, RaftNode, TermHistory};
use bytes::Bytes;
use crc32c::crc32c;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::storage::Storage;

/// So much of an entry's records counts for its checksum. An entry may have megabytes, and each message needs one.
const CHECKED_BYTES_MAX: usize = 16 << 10;

fn checksum(entry: &Entry) -> Bytes {
    let of = |bytes: &Bytes| crc32c(&bytes[..bytes.len().min(CHECKED_BYTES_MAX)]).to_be_bytes();
    [of(&entry.context), of(&entry.data)].concat().into()
}

impl RaftNode {
    /// Returns an entry that no snapshot has replaced.
    fn entry(&self, index: u64) -> Option<&Entry> {
        let log = self.raw.store();
        (index > log.snapshot.index).then(|| log.entries.get(log.at(index))).flatten()
    }

    /// Adds to a message with entries the checksum of the entry before them.
    pub(super) fn with_checksum(&self, mut message: Message) -> Message {
        if message.msg_type == MessageType::MsgAppend
            && let Some(before) = self.entry(message.index).filter(|entry| entry.term == message.log_term)
        {
            message.context = checksum(before);
        }
        message
    }

    /// Checks that this node has what the leader knows it to have stored, and that both have the same committed entries.
    pub(super) fn contradiction(&self, message: &Message) -> Option<Effect> {
        let last = self.raw.raft.raft_log.last_index();
        let differing = match message.msg_type {
            _ if message.term < self.term() => None,
            MessageType::MsgHeartbeat if message.commit > last => {
                return Some(Effect::Contradiction(Inconsistent(format!(
                    "the last entry is {last}, but this node has acknowledged entry {} to the other controllers: the \
                     disk has lost data, or the directory was restored from a backup",
                    message.commit
                ))));
            }
            MessageType::MsgAppend => {
                let has_other_checksum = |own: &Entry| !message.context.is_empty() && checksum(own) != message.context;
                let before = self.differs(message.index, message.log_term, has_other_checksum).then_some(message.index);
                let differs = |entry: &&Entry| {
                    self.differs(entry.index, entry.term, |own| own.data != entry.data || own.context != entry.context)
                };
                before.or_else(|| message.entries.iter().find(differs).map(|entry| entry.index))
            }
            MessageType::MsgSnapshot => {
                let (snapshot, committed) = (message.get_snapshot(), self.committed());
                let (index, term) = (snapshot.get_metadata().index, snapshot.get_metadata().term);
                let replaced =
                    TermHistory::of_snapshot(&snapshot.data).term_at(committed).filter(|_| committed < index);
                let mut known = replaced.map(|term| (committed, term)).into_iter().chain([(index, term)]);
                known.find(|(index, term)| self.differs(*index, *term, |_| false)).map(|(index, _)| index)
            }
            _ => None,
        };
        differing
            .map(|index| Effect::Diverged(Inconsistent(format!("entry {index} of this node differs in the cluster"))))
    }

    /// Returns true if no leader with this node's committed entries can have an entry of `term` at `index`.
    fn differs(&self, index: u64, term: u64, has_other_contents: impl FnOnce(&Entry) -> bool) -> bool {
        let (log, committed) = (self.raw.store(), self.committed());
        if let Some(own) = self.entry(index).filter(|own| own.term == term) {
            return has_other_contents(own);
        }
        // Where the entry is not known, terms still never decrease along a log.
        if index < log.snapshot.index {
            term > log.snapshot.term
        } else if index <= committed {
            log.term(index).is_ok_and(|own| own != term)
        } else {
            log.term(committed).is_ok_and(|own| own > term)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Durable, Input, RaftOptions};
    use super::*;
    use crate::controller::raft_log::{Replayed, SnapshotFile};
    use crate::controller::{MetadataRecord, records::encode_records};
    use raft::eraftpb::HardState;

    fn entry(index: u64, term: u64, data: &'static str) -> Entry {
        Entry { index, term, data: data.into(), ..Entry::default() }
    }

    /// Has a snapshot of the entries up to 5, in term 2. Entries 6 and 7 are committed in term 3, and 8 is not.
    fn voter() -> RaftNode {
        let snapshot = Some(SnapshotFile { index: 5, term: 2, voters: vec![1, 2, 3], records: Bytes::new() });
        let hard_state = Some(HardState { term: 3, commit: 7, ..HardState::default() });
        let log =
            Replayed { entries: (6..=8).map(|n| entry(n, 3, "ours")).collect(), hard_state, ..Replayed::default() };
        RaftNode::new(RaftOptions { id: 1, first_voters: Vec::new(), seed: 1 }, Durable { snapshot, log })
            .expect("whole")
    }

    #[test]
    fn another_history_is_told_from_a_new_leader() {
        for (what, before, entries, expected) in [
            ("the same entries", entry(6, 3, "ours"), vec![entry(7, 3, "ours")], false),
            ("an uncommitted entry is replaced", entry(7, 3, "ours"), vec![entry(8, 4, "theirs")], false),
            ("the leader is far ahead", entry(20, 4, "theirs"), vec![], false),
            ("the leader begins in the snapshot", entry(3, 1, ""), vec![entry(4, 2, "")], false),
            ("a committed entry is replaced", entry(6, 3, "ours"), vec![entry(7, 4, "theirs")], true),
            ("by one of the same term", entry(6, 3, "ours"), vec![entry(7, 3, "theirs")], true),
            ("before the message", entry(7, 3, "theirs"), vec![entry(8, 4, "theirs")], true),
            ("in the snapshot", entry(3, 1, ""), vec![entry(4, 4, "theirs")], true),
            ("the leader has missed a term", entry(20, 2, "theirs"), vec![], true),
        ] {
            let message = Message {
                msg_type: MessageType::MsgAppend,
                to: 1,
                from: 2,
                term: 4,
                index: before.index,
                log_term: before.term,
                context: checksum(&before),
                entries: entries.into(),
                ..Message::default()
            };
            let mut effects = Vec::new();
            voter().step(Input::Receive(message), &mut effects);
            let has_diverged = effects.iter().any(|effect| matches!(effect, Effect::Diverged(_)));
            assert_eq!(has_diverged, expected, "{what}: {effects:?}");
            assert!(
                !has_diverged || !effects.iter().any(|e| matches!(e, Effect::Send(_) | Effect::Persist(_))),
                "{what}"
            );
        }
    }

    #[test]
    fn a_later_snapshot_must_continue_the_committed_entries() {
        // The leader has the same snapshot, and then entries up to 12. Those from `first` on are of term 4.
        for (first, has_history, expected) in [(8, true, false), (7, true, true), (6, true, true), (6, false, false)] {
            let mut snapshot = voter().raw.store().snapshot.clone();
            // The history must outlast several snapshots.
            for last in [9, 12] {
                let entries =
                    (snapshot.index + 1..=last).map(|n| entry(n, if n < first { 3 } else { 4 }, "")).collect();
                let hard_state = Some(HardState { term: 4, commit: last, ..HardState::default() });
                let durable =
                    Durable { snapshot: Some(snapshot), log: Replayed { entries, hard_state, ..Replayed::default() } };
                let mut leader =
                    RaftNode::new(RaftOptions { id: 2, first_voters: Vec::new(), seed: 1 }, durable).expect("whole");
                leader.step(Input::Persisted(0), &mut Vec::new());
                let records =
                    encode_records(has_history.then(|| MetadataRecord::Terms(leader.term_history())).as_slice());
                snapshot = SnapshotFile { records, ..leader.begin_snapshot().expect("the voters do not change") };
            }
            let mut message =
                Message { msg_type: MessageType::MsgSnapshot, to: 1, from: 2, term: 4, ..Message::default() };
            message.mut_snapshot().data = snapshot.records;
            let metadata = message.mut_snapshot().mut_metadata();
            (metadata.index, metadata.term) = (snapshot.index, snapshot.term);
            assert_eq!(snapshot.index, 12);
            assert_eq!(voter().contradiction(&message).is_some(), expected, "term 4 from {first} on, {has_history}");
        }
    }

    #[test]
    fn the_commit_of_the_last_entry_is_stored_once() {
        let (mut voter, mut effects) = (voter(), Vec::new());
        let heartbeat =
            Message { msg_type: MessageType::MsgHeartbeat, to: 1, from: 2, term: 3, commit: 8, ..Message::default() };
        for input in [Input::StoreCommit, Input::Receive(heartbeat), Input::StoreCommit, Input::StoreCommit] {
            voter.step(input, &mut effects);
        }
        let stored = effects.iter().filter_map(|effect| match effect {
            Effect::Persist(persist) => Some((persist.hard_state.commit, persist.entries.len())),
            _ => None,
        });
        assert_eq!(Vec::from_iter(stored), [(8, 0)]);
    }

    #[test]
    fn a_leader_of_an_older_version_sends_no_checksum() {
        let message = Message {
            msg_type: MessageType::MsgAppend,
            to: 1,
            from: 2,
            term: 4,
            index: 7,
            log_term: 3,
            ..Message::default()
        };
        assert!(voter().contradiction(&message).is_none());
        assert_eq!(voter().with_checksum(message).context, checksum(&entry(7, 3, "ours")));
    }
}
