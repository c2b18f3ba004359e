//! Which offsets of a log may be read: from the log start to the high watermark, the last stable offset, or the committed
//! end, whoever reads.

use super::Log;
use super::replica::Replica;
use crate::types::{AppendError, CommitTimes, EndBounds, EndOffsets, Isolation, ReadError, Role, TxnMarker};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_io::Monotonic;
use std::collections::VecDeque;

/// Changes that follow from a commit or from the other replicas. The caller reports them to listeners and to the
/// cleaner.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The new committed end of a leader, if it moved.
    pub(crate) committed: Option<i64>,
    /// The new high watermark, if it moved.
    pub(crate) high_watermark: Option<i64>,
    /// Transaction markers that became committed.
    pub(crate) markers: Vec<TxnMarker>,
    /// True if more of the log may be compacted: the first batch of a new segment became committed, so the previous one
    /// is full and completely committed, or the oldest open transaction ended.
    pub(crate) is_compactable: bool,
}

impl EndOffsets {
    /// Returns the offset up to which a consumer with this isolation level may read.
    pub const fn readable(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
            Isolation::Replica => self.committed,
        }
    }
}

impl Log {
    /// Refuses to read from an offset that the log does not have, or no longer has.
    pub(super) fn check_range(&self, offset: i64) -> Result<(), ReadError> {
        if (self.log_start..=self.log_end).contains(&offset) {
            return Ok(());
        }
        let message = format!("offset {offset} is not in {}..={}", self.log_start, self.log_end);
        Err(ReadError { offsets: Some(self.ends()), ..ReadError::new(ErrorCode::OffsetOutOfRange, message) })
    }

    /// Returns the offset up to which followers may fetch: the committed end, or the end of the batches that a leader
    /// [offers](crate::commit::replicate_before_fsync) while it commits them.
    pub(crate) fn fetchable_end(&self) -> i64 {
        self.replica.as_ref().map_or(0, |replica| replica.offered_end).max(self.committed_end)
    }

    /// Returns the last stable offset: everything below it is committed and belongs to no open transaction.
    pub(super) fn last_stable(&self) -> i64 {
        let unstable = self.producers.states().first_unstable().map_or(i64::MAX, |first| first.0);
        unstable.min(self.high_watermark).max(self.log_start)
    }

    /// Advances the committed end and answers the appends that waited for it. If the log is the only one, the high
    /// watermark follows.
    pub(super) fn commit_to(&mut self, end: i64, bytes: usize, times: CommitTimes) -> Progress {
        assert!(self.committed_end <= end && end <= self.submitted_end);
        self.waiting_bytes -= bytes;
        let has_moved = self.committed_end < end;
        self.committed_end = end;
        while let Some(waiter) = self.waiters.pop_front_if(|w| w.end <= end) {
            let times = CommitTimes { entered: waiter.entered, ..times };
            match &mut self.replica {
                Some(replica) if waiter.for_all => replica.wait_for(waiter.end, waiter.appended, times, waiter.sender),
                _ => waiter.sender.send(Ok((waiter.appended, times))),
            }
        }
        let Some(replica) = &self.replica else { return self.advance_high_watermark(end) };
        let committed = (has_moved && replica.is_leader).then_some(end);
        self.limit_undo(end);
        Progress { committed, ..Progress::default() }
    }

    /// Advances the high watermark of a log with other replicas, which have told at `now` how far they are, and answers
    /// the appends that waited for it.
    pub(crate) fn replicated_to(&mut self, to: i64, now: Monotonic) -> Progress {
        let progress = self.advance_high_watermark(to);
        if let (Some(high_watermark), Some(replica)) = (progress.high_watermark, &mut self.replica) {
            replica.answer(high_watermark, now);
        }
        progress
    }

    /// Advances the high watermark to `to`, but not beyond the committed end. Never moves it back.
    pub(super) fn advance_high_watermark(&mut self, to: i64) -> Progress {
        let to = to.min(self.committed_end);
        if to <= self.high_watermark {
            return Progress::default();
        }
        let passed = self.high_watermark..to;
        let mut newest = self.segments.iter().skip(1).rev().take_while(|s| passed.start <= s.base);
        let rolled = newest.any(|s| passed.contains(&s.base));
        let unstable = self.producers.states().first_unstable();
        self.settle_below(to);
        let is_compactable = rolled || self.producers.states().first_unstable() != unstable;
        self.assert_invariants();
        Progress { committed: None, high_watermark: Some(to), markers: self.producers.take_markers(to), is_compactable }
    }

    /// Sets the high watermark, and forgets what is needed only for batches above it.
    fn settle_below(&mut self, to: i64) {
        self.high_watermark = to;
        self.producers.settled(to);
        if let Some(replica) = &mut self.replica {
            replica.undo_from = replica.undo_from.max(to);
        }
    }

    /// Begins a leader epoch, in which the log has this part among the replicas.
    ///
    /// | from | to | |
    /// | --- | --- | --- |
    /// | any | `Alone` | what is committed here is committed |
    /// | `Alone` | `Leader` | the high watermark stays, and comes from outside from then on |
    /// | `Leader` | `Leader` | appends go on waiting: their batches keep the old epoch |
    /// | any | `Follower` | appends that wait are refused; their batches stay until the new leader says otherwise |
    pub(crate) fn begin_epoch(&mut self, role: Role, now: Monotonic) -> Progress {
        let committed = self.committed_end;
        let end = self.log_end;
        if role == Role::Alone {
            let Some(mut replica) = self.replica.take() else { return Progress::default() };
            let progress = self.advance_high_watermark(committed);
            replica.answer(self.high_watermark, now);
            return progress;
        }
        let replica = self.replica.get_or_insert_with(|| Replica::new(committed));
        replica.begin_epoch(role == Role::Leader, end);
        if role == Role::Leader {
            return Progress { committed: Some(committed), ..Progress::default() };
        }
        // Coordinators that wait for these markers hear from the new leader.
        replica.synced_below = replica.synced_below.max(self.producers.end_of_markers());
        self.producers.leadership_ended();
        self.refuse_waiting("another broker leads the partition");
        Progress::default()
    }

    /// Refuses all appends that wait, because another broker leads. Their batches stay in the log. That includes appends
    /// with `acks=1`: the new leader lacks their records, and this disk may hang.
    pub(crate) fn refuse_waiting(&mut self, message: &str) {
        let Some(replica) = &mut self.replica else { return };
        replica.refuse(ErrorCode::NotLeaderOrFollower, message);
        for waiter in std::mem::take(&mut self.waiters) {
            waiter.sender.send(Err(AppendError::new(ErrorCode::NotLeaderOrFollower, message)));
        }
    }

    /// Refuses the appends that wait for other replicas. Their batches stay in the log.
    pub(crate) fn refuse_acks_all(&mut self, code: ErrorCode, message: &str) {
        let Some(replica) = &mut self.replica else { return };
        replica.refuse(code, message);
        let (refused, kept): (VecDeque<_>, _) = std::mem::take(&mut self.waiters).into_iter().partition(|w| w.for_all);
        self.waiters = kept;
        for waiter in refused {
            waiter.sender.send(Err(AppendError::new(code, message)));
        }
    }

    /// Sets the high watermark of a log that was just loaded: `known` is what was noted of it, if anything. The other
    /// replicas may not have more than that.
    pub(crate) fn recall_high_watermark(&mut self, known: Option<i64>) {
        self.settle_below(known.unwrap_or(self.log_start).clamp(self.log_start, self.committed_end));
    }

    /// Returns the size of the batches above the high watermark; if they are not all in memory, that of their segments.
    pub(crate) fn bytes_above_high_watermark(&self) -> u64 {
        if self.high_watermark == self.log_end {
            return 0;
        }
        match self.tail.between(self.high_watermark, self.log_end) {
            Some((_, bytes)) => bytes as u64,
            None => self.segments[self.segments.index_of(self.high_watermark)..].iter().map(|s| s.size).sum(),
        }
    }

    /// True if the log leads, and its high watermark has not reached the start of the leader epoch yet.
    pub(crate) fn is_behind_its_epoch(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| replica.is_leader && self.high_watermark < replica.epoch_start)
    }

    /// Returns how far consumers can have read at an earlier leader, while the log is [behind its epoch](Self::is_behind_its_epoch).
    pub(crate) fn end_bounds(&self) -> Option<EndBounds> {
        let end = self.replica.as_ref().filter(|_| self.is_behind_its_epoch())?.epoch_start;
        let open = self.producers.states().open_transactions().next().map_or(end, |(first, _)| first.0);
        Some(EndBounds { high_watermark: Offset(end), last_stable: Offset(open.min(end).max(self.log_start)) })
    }

    /// Returns the offset from which on all in-sync followers have the records, as far as that is known.
    pub(crate) fn followers_begin(&self) -> i64 {
        self.replica.as_ref().map_or(i64::MAX, |replica| replica.followers_begin)
    }

    pub(crate) fn set_followers_begin(&mut self, begin: i64) {
        if let Some(replica) = &mut self.replica {
            replica.followers_begin = begin;
        }
    }

    /// True if batches from before the leader epoch may still be taken back, because they are not committed here.
    pub(crate) fn is_settling(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| self.committed_end < replica.epoch_start)
    }

    /// Notes that the task that fetches from the leader learns the log end.
    pub(crate) fn tell_end(&mut self) {
        if let Some(replica) = &mut self.replica {
            replica.end_is_told = true;
        }
    }

    /// False after a truncation, until the log end is asked for: what was fetched before would leave a gap.
    pub(crate) fn end_is_told(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| replica.end_is_told)
    }

    /// Has all batches up to the log end synced before they count as committed, whatever the topic's durability.
    pub(crate) fn sync_to_end(&mut self) {
        if let Some(replica) = &mut self.replica {
            replica.synced_below = self.log_end;
        }
    }

    /// Prepares a log that has other replicas for batches from the journal: it may be truncated right after its load. A
    /// truncation to before `undo_from` needs I/O.
    pub(crate) fn expect_truncation(&mut self, undo_from: i64) {
        self.replica = Some(Replica::new(undo_from));
    }

    /// Forgets how to revert the oldest batches below `end`, if there are too many.
    pub(super) fn limit_undo(&mut self, end: i64) {
        let Some(replica) = &mut self.replica else { return };
        replica.undo_from = replica.undo_from.max(self.producers.limit_undo(end));
    }
}
