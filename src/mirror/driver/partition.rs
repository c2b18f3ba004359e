//! The state of one mirrored partition on its leader, for one leader epoch.

use crate::fetch_session::Key;
use crate::lag::Lag;
use crate::next_offset_and_batches::Cursor;
use crate::source_response_parsing::Leader;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::protocol::mirror::{PartitionRow, PartitionStatus};
use coreline_io::Monotonic;
use coreline_store::EndOffsets;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// An idle partition is confirmed with each empty response, twice a second. Up to this age, that counts as no lag.
const CONFIRMED_FOR: Duration = Duration::from_secs(2);

/// What the metadata asks of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    Rewind,
    Copy,
    Pause,
    Stop,
    Seal,
    /// This shard no longer leads it, or the topic was promoted.
    None,
}

/// How far a partition has got with its duty. After any error it begins again.
#[derive(Debug)]
pub(super) enum Step {
    Begin,
    /// The source's leader is known.
    Routed(Leader),
    Fetching(Leader, Cursor),
    Sealed,
}

/// The offsets of a partition at the source, as last seen.
#[derive(Clone, Copy, Debug)]
pub(super) struct SourceOffsets {
    pub(super) start: i64,
    pub(super) last_stable: i64,
    pub(super) end: i64,
}

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) key: Key,
    pub(super) epoch: LeaderEpoch,
    pub(super) duty: Cell<Duty>,
    pub(super) step: RefCell<Step>,
    /// Counts how often it has begun again, so that late responses can be told from current ones.
    attempt: Cell<u64>,
    pub(super) source: Cell<SourceOffsets>,
    /// The log start that was last taken over from the source.
    pub(super) followed_start: Cell<i64>,
    /// The earliest time at which a protected copy asks again what its own retention would delete.
    pub(super) next_retention_check: Cell<Monotonic>,
    /// It counts from the beginning of this leadership.
    pub(super) lag: Cell<Lag>,
    /// When it last got records, had all of the source, or got another duty.
    advanced: Cell<Monotonic>,
    /// The last error since it advanced.
    failure: RefCell<Option<String>>,
    /// A wall-clock time, in milliseconds, before which the source cannot have compacted what is still to be copied.
    pub(super) uncompacted_ms: Cell<i64>,
    /// Since when the source has been ending before this log.
    pub(super) short_since: Cell<Option<Monotonic>>,
    /// The last batch before a pause between two fetches, until it has been compared with the source again.
    pub(super) witness: Cell<Option<RecordBatchHeader>>,
}

impl Partition {
    pub(super) fn new(id: PartitionId, key: Key, epoch: LeaderEpoch, now: Monotonic, since_ms: i64) -> Self {
        Self {
            id,
            key,
            epoch,
            duty: Cell::new(Duty::None),
            step: RefCell::new(Step::Begin),
            attempt: Cell::new(0),
            source: Cell::new(SourceOffsets { start: -1, last_stable: i64::MAX, end: -1 }),
            followed_start: Cell::new(0),
            next_retention_check: Cell::new(now),
            lag: Cell::new(Lag::new(now.since_start())),
            advanced: Cell::new(now),
            failure: RefCell::default(),
            uncompacted_ms: Cell::new(since_ms),
            short_since: Cell::new(None),
            witness: Cell::new(None),
        }
    }

    pub(super) fn attempt(&self) -> u64 {
        self.attempt.get()
    }

    pub(super) fn begin_again(&self) {
        self.attempt.set(self.attempt.get() + 1);
        self.step.replace(Step::Begin);
    }

    pub(super) fn advanced(&self) -> Monotonic {
        self.advanced.get()
    }

    pub(super) fn advance(&self, now: Monotonic) {
        self.advanced.set(now);
        self.failure.take();
    }

    /// Remembers an error, which is reported if the partition does not advance for a while.
    pub(super) fn note_failure(&self, why: String) {
        self.failure.replace(Some(why));
    }

    /// Takes the result of a fetch that was sent at this time, and had no error for this partition. With `others_served`, the
    /// response may have had no space for it.
    pub(super) fn note_response(&self, sent: Monotonic, others_served: bool) {
        let (source, end) = (self.source.get(), self.confirmed_end());
        if let Some(end) = end {
            self.lag.set(self.lag.get().observe(end, source.end, sent.since_start()));
        }
        if end.is_some_and(|end| end >= source.last_stable) {
            self.failure.take();
        }
        if end.is_some_and(|end| end >= source.end) || others_served && self.obstacle().is_none() {
            self.advance(sent.max(self.advanced.get()));
        }
    }

    /// Returns true if the source has stable records that are still to be fetched.
    pub(super) fn has_backlog(&self) -> bool {
        matches!(&*self.step.borrow(), Step::Fetching(_, cursor) if cursor.end() < self.source.get().last_stable)
    }

    /// Returns why it cannot advance, as far as that is known.
    pub(super) fn obstacle(&self) -> Option<String> {
        let SourceOffsets { last_stable, end, .. } = self.source.get();
        let is_held_up = last_stable < end && self.confirmed_end().is_some_and(|end| end >= last_stable);
        let held_up = || format!("a transaction is open at the source from offset {last_stable} on");
        self.failure.borrow().clone().or_else(|| is_held_up.then(held_up))
    }

    /// Returns true if the duty has changed.
    pub(super) fn set_duty(&self, duty: Duty, now: Monotonic) -> bool {
        let has_changed = self.duty.replace(duty) != duty;
        if has_changed {
            self.advance(now);
            // A reversal may remove it from the log here.
            self.witness.set(self.witness.get().filter(|_| duty != Duty::Rewind));
            self.begin_again();
        }
        has_changed
    }

    /// Returns true if it has this duty and has not begun with it.
    pub(super) fn awaits(&self, duty: Duty) -> bool {
        self.duty.get() == duty && matches!(*self.step.borrow(), Step::Begin)
    }

    /// Returns the source's leader, once that is known.
    pub(super) fn leader(&self) -> Option<Leader> {
        match *self.step.borrow() {
            Step::Routed(leader) | Step::Fetching(leader, _) => Some(leader),
            Step::Begin | Step::Sealed => None,
        }
    }

    /// Returns the end of the log, if that is known to be a prefix of the source's.
    pub(super) fn confirmed_end(&self) -> Option<i64> {
        match &*self.step.borrow() {
            Step::Fetching(_, cursor) if cursor.is_confirmed() => Some(cursor.end()),
            _ => None,
        }
    }

    fn state(&self, ends: Option<EndOffsets>) -> PartitionStatus {
        let is_replicated = ends.is_some_and(|ends| ends.high_watermark == ends.log_end);
        match self.duty.get() {
            Duty::Copy if self.confirmed_end().is_some() => PartitionStatus::Fetching,
            Duty::Copy => PartitionStatus::Connecting,
            Duty::Rewind => PartitionStatus::Rewinding,
            Duty::Pause => PartitionStatus::Paused,
            Duty::Stop => PartitionStatus::Stopped,
            Duty::Seal if is_replicated && matches!(*self.step.borrow(), Step::Sealed) => PartitionStatus::Sealed,
            Duty::Seal => PartitionStatus::Sealing,
            Duty::None => PartitionStatus::Offline,
        }
    }

    /// `ends` is `None` if the log is not loaded, or its high watermark is not known yet.
    pub(super) fn row(&self, ends: Option<EndOffsets>, now: Monotonic) -> PartitionRow {
        let (source, age) = (self.source.get(), now.since_start().saturating_sub(self.lag.get().complete_at()));
        let is_current = age < CONFIRMED_FOR && self.confirmed_end().is_some_and(|end| end >= source.end);
        PartitionRow {
            index: self.key.1,
            state: self.state(ends),
            end: ends.map_or(-1, |ends| ends.high_watermark.0),
            last_stable: ends.map_or(-1, |ends| ends.last_stable.0),
            source_end: source.end,
            lag_ms: if is_current { 0 } else { i64::try_from(age.as_millis()).unwrap_or(i64::MAX) },
        }
    }
}
