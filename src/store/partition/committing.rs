//! How the newest batches of a log become committed: through the journal, or directly in their segment.
//!
//! ```text
//! waiting ─▶ submit_to_journal ─▶ journal_done    small amounts, together with those of other logs
//!         ─▶ submit_directly   ─▶ direct_done     large ones
//! ```

use super::pending_appends::AnswerSender;
use super::{Commit, Log, Progress, Waiter};
use crate::types::{Appended, CommitTimes, PartitionSpec};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::log_config::Durability;
use coreline_io::Monotonic;
use std::num::NonZeroI64;
use std::ops::Range;

/// The batches of one log that go into a group commit.
#[derive(Debug)]
pub(crate) struct Submitted {
    /// Offset of the first record.
    pub(crate) base: i64,
    /// The offset after the last record.
    pub(crate) end: i64,
    /// Indexes of the batches in the tail.
    pub(crate) range: Range<usize>,
    /// Size of the batches in bytes.
    pub(crate) bytes: usize,
}

impl Log {
    /// Answers an append once all offsets below `end` are committed: at once if they already are. `for_all`: other
    /// replicas must have committed them, too.
    pub(crate) fn wait_for(
        &mut self,
        end: i64,
        appended: Appended,
        entered: Monotonic,
        for_all: bool,
        sender: AnswerSender,
    ) {
        if !for_all && let Some(replica) = &mut self.replica {
            replica.unreplicated_end = replica.unreplicated_end.max(end);
        }
        if end <= self.committed_end {
            let times = CommitTimes { entered, ..CommitTimes::default() };
            match &mut self.replica {
                Some(replica) if for_all && end > self.high_watermark => replica.wait_for(end, appended, times, sender),
                _ => sender.send(Ok((appended, times))),
            }
            return;
        }
        // Waiters are sorted by `end`. Nearly all go to the back; only a duplicate of an older batch goes before newer
        // ones.
        let waiter = Waiter { end, appended, entered, for_all, sender };
        if self.waiters.back().is_none_or(|last| last.end <= end) {
            self.waiters.push_back(waiter);
        } else {
            self.waiters.insert(self.waiters.partition_point(|w| w.end <= end), waiter);
        }
    }

    /// See [`crate::PartitionLog::acknowledged_end`].
    pub(crate) fn acknowledged_end(&self) -> i64 {
        // Nothing tells which records of earlier epochs were acknowledged.
        let leading = self.replica.as_ref().filter(|replica| replica.is_leader);
        leading
            .map_or(self.log_end, |replica| self.high_watermark.max(replica.epoch_start).max(replica.unreplicated_end))
    }

    /// Returns the bytes that the next commit can take: none while one is in progress, or the log is held.
    pub(crate) fn bytes_to_submit(&self) -> usize {
        let is_free = matches!(self.commit, Commit::Journal { in_group: false, .. }) && !self.is_held;
        if is_free { self.waiting_bytes } else { 0 }
    }

    /// Returns true if the next batches must be written directly to the segment: it has unsynced batches, or a refused
    /// write may have left some in it that could not be removed yet. After a crash, a load would take these, and not
    /// what the journal has.
    pub(crate) fn needs_direct_write(&self) -> bool {
        self.unsynced.segment_bytes() > 0 || self.files.has_surplus()
    }

    /// Hands the waiting batches below `limit` to a group commit.
    pub(crate) fn submit_to_journal(&mut self, limit: i64) -> Submitted {
        assert_eq!(self.commit, Commit::IDLE);
        let base = self.submitted_end;
        let end = limit.min(self.log_end);
        let (range, bytes) = self.tail.between(base, end).expect("what is not committed is resident");
        self.submitted_end = end;
        self.commit = Commit::Journal { in_group: true, joined_end: None };
        Submitted { base, end, range, bytes }
    }

    /// Passes the bytes of [submitted](Submitted::range) batches to `put`, in pieces.
    pub(crate) fn bytes_of(&self, batches: Range<usize>, put: impl FnMut(&[u8])) {
        self.tail.pieces(batches, put);
    }

    /// Records that the group commit is done: everything submitted is committed. `is_synced`: it is durable, too.
    pub(crate) fn journal_done(&mut self, bytes: usize, is_synced: bool, times: CommitTimes) -> Progress {
        let Commit::Journal { in_group: in_group @ true, .. } = &mut self.commit else {
            panic!("the batches were submitted to the journal")
        };
        *in_group = false;
        if !is_synced {
            self.unsynced.add(self.submitted_end - self.committed_end, 0);
        }
        self.journaled_bytes += bytes;
        let end = self.submitted_end;
        self.commit_to(end, bytes, times)
    }

    /// Returns the bytes that were committed through the journal and are not flushed yet.
    pub(crate) fn journaled_bytes(&self) -> usize {
        self.journaled_bytes
    }

    /// Hands the first waiting batches to a direct write: at most `bytes_max`, or 1 batch. Returns the offset after them, and
    /// their bytes.
    pub(crate) fn submit_directly(&mut self, bytes_max: usize) -> (i64, usize) {
        assert_eq!(self.commit, Commit::IDLE, "a log has one commit at a time, and joined batches go to the journal");
        let (end, bytes) = if self.waiting_bytes <= bytes_max {
            (self.log_end, self.waiting_bytes)
        } else {
            self.tail.first_from(self.committed_end, bytes_max).expect("what is not committed is resident")
        };
        self.commit = Commit::Direct;
        self.submitted_end = end;
        (end, bytes)
    }

    /// Counts a direct write up to `end` that was not synced. Returns the unsynced bytes in segments; 0 if another sync
    /// has covered the write.
    pub(crate) fn direct_not_synced(&mut self, end: i64, bytes: usize) -> u64 {
        if self.synced_end >= end {
            return 0;
        }
        self.unsynced.add(end - self.committed_end, bytes as u64);
        self.unsynced.segment_bytes()
    }

    /// Records that a direct write up to `end` is done.
    pub(crate) fn direct_done(&mut self, end: i64, bytes: usize, times: CommitTimes) -> Progress {
        self.commit = Commit::IDLE;
        self.commit_to(end, bytes, times)
    }

    /// Records that a direct write up to `end` has failed. Whole pieces that were written and synced are committed, the
    /// rest is removed.
    pub(crate) fn direct_failed(&mut self, end: i64, times: CommitTimes, code: ErrorCode, message: &str) -> Progress {
        let kept = self.synced_end.clamp(self.committed_end, end);
        let bytes = self.tail.between(self.committed_end, kept).map_or(0, |(_, bytes)| bytes);
        let progress = self.commit_to(kept, bytes, times);
        self.undo_uncommitted(code, message);
        progress
    }

    /// Returns true if a commit up to `end` must be synced before it is acknowledged.
    pub(crate) fn needs_sync(&self, spec: &PartitionSpec, end: i64) -> bool {
        // A coordinator forgets a transaction once its markers are written, so they must not be lost.
        let own_marker = self.producers.end_of_markers();
        let fetched_marker = self.replica.as_ref().map_or(0, |replica| replica.synced_below);
        spec.config.durability == Durability::Durable
            || own_marker.max(fetched_marker) > self.committed_end
            || self.unsynced.records().saturating_add(end - self.committed_end) >= spec.config.flush_messages
    }

    /// Lets no further commit begin: batches will be removed, or the log moves to another shard.
    pub(crate) fn hold(&mut self) {
        self.is_held = true;
    }

    /// Allows commits again after [`Self::hold`].
    pub(crate) fn let_commit(&mut self) {
        self.is_held = false;
    }

    pub(crate) fn is_held(&self) -> bool {
        self.is_held
    }

    /// Returns true if no commit is in progress, and the next group need not take batches of this log.
    pub(crate) fn is_idle(&self) -> bool {
        self.commit == Commit::IDLE
    }

    /// Returns true if batches are in the present group commit, or must be in the next one.
    pub(crate) fn is_in_group(&self) -> bool {
        !matches!(self.commit, Commit::IDLE | Commit::Direct)
    }

    /// Returns the bytes that the next group takes in addition if new batches of this log are joined. `None` if they
    /// cannot be joined.
    pub(crate) fn bytes_to_join(&self) -> Option<usize> {
        // Large amounts are written directly to segments. After such a write, the partition may have to go on without
        // the journal.
        let Commit::Journal { joined_end, .. } = self.commit else { return None };
        let may_join = !self.needs_direct_write() && !self.is_held;
        may_join.then_some(if joined_end.is_some() { 0 } else { self.waiting_bytes })
    }

    /// Puts the waiting batches into the next group, together with those of other logs. Returns their bytes, unless
    /// some of them are joined already.
    pub(crate) fn join(&mut self) -> Option<usize> {
        let Commit::Journal { joined_end, .. } = &mut self.commit else {
            panic!("what is joined goes through the journal")
        };
        let is_first = joined_end.is_none();
        *joined_end = NonZeroI64::new(self.log_end);
        // An empty log, whose batch was refused, has nothing to join.
        (is_first && joined_end.is_some()).then_some(self.waiting_bytes)
    }

    /// Returns the offset up to which the group that begins now takes batches, because some are joined. Also takes the
    /// log's other waiting batches if there is `room` for them.
    pub(crate) fn take_joined(&mut self, room: &mut usize) -> Option<i64> {
        let Commit::Journal { in_group: false, joined_end } = &mut self.commit else {
            panic!("what is joined waits for the next group")
        };
        let end = joined_end.take().map(NonZeroI64::get).filter(|end| *end > self.submitted_end)?;
        if self.waiting_bytes > *room {
            return Some(end);
        }
        *room -= self.waiting_bytes;
        Some(self.log_end)
    }

    /// Notes that the new records are acknowledged at `now` without a sync. Returns true if there were none before.
    pub(crate) fn not_synced_since(&mut self, now: Monotonic) -> bool {
        self.unsynced.acknowledged_at(now)
    }

    /// Returns true if acknowledged records are not synced.
    pub(crate) fn has_unsynced(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// Returns the acknowledged bytes that were written directly to segments and are not synced.
    pub(crate) fn unsynced_in_segments(&self) -> u64 {
        self.unsynced.segment_bytes()
    }

    /// Returns when the first record was acknowledged that is not synced, if some were written directly to the segment.
    pub(crate) fn segment_unsynced_since(&self) -> Option<Monotonic> {
        self.unsynced.since().filter(|_| self.unsynced.segment_bytes() > 0)
    }

    /// Records that the journal was synced.
    pub(crate) fn journal_synced(&mut self) {
        self.unsynced.journal_synced();
    }
}
