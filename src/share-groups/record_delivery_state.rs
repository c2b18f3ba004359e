//! The state machine of a share-partition: which records of one partition a share group has yet to finish, and who holds them.
//!
//! ```text
//!                    acquire              accept, gap
//! Available ──────────────────▶ Held ──────────────────────────────▶ finished
//!     ▲  ▲                       │ │ reject, delivery limit              ▲
//!     │  └── release, expiry ────┘ └───────────────────────▶ Dead ───────┘
//!  Delayed ◀── the same, with a backoff              only with a dead-letter topic
//! ```
//!
//! A [redrive](SharePartition::redrive) takes a finished record back to `Available`.
//!
//! A delivery counts only once its response was [sent](SharePartition::sent). Until then, a record that loses its holder
//! returns to `Available` as if it had not been acquired, so no record reaches the delivery limit unseen.
//!
//! Only unfinished records are kept, as ranges, and only they count against the lock limit. So one slow record does not
//! stop the others, however far they get ahead of it:
//!
//! ```text
//! offset   0      1 ……………… 9,000   9,001 … 9,500   9,501 …
//!          Held   finished         Held            never delivered       501 unfinished records in 2 ranges
//!          ▲ start                                 ▲ end
//! ```

use super::offset_reuse_detection::Lineage;
use super::redriven::Redriven;
use super::snapshot::{Cause, Snapshot, UNFINISHED_MAX, Unfinished};
use coreline_config::share_keys::ShareSettings;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::protocol::share::redrive::{Letter, Verdict};
use coreline_formats::protocol::share::{AcknowledgeType, Acknowledgement, Acquired};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A fetch may take as many records as a consumer finishes in this time, even if other fetches wait for locks.
const PORTION_MS: f64 = 100.0;
/// How much longer than a lock records are held before their response is sent. The response may wait for the write of the
/// acknowledgements in the same request. The limit frees the records of a client that does not read.
pub(crate) const SENT_WITHIN_MS: i64 = 10_000;
/// How much of its weight in [`Pace`] an acknowledgement keeps when another one arrives.
const PACE_DECAY: f64 = 0.875;

/// How fast one consumer finishes records: decaying sums of accepted records, and of the times for which they were held.
#[derive(Clone, Copy, Debug, Default)]
struct Pace {
    records: f64,
    held_ms: f64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Available,
    Delayed { until_ms: i64 },
    Held { member: Arc<str>, until_ms: i64, is_sent: bool },
    Dead(Cause),
}

impl State {
    fn is_held_by(&self, member: &str) -> bool {
        matches!(self, Self::Held { member: holder, .. } if **holder == *member)
    }

    const fn is_unsent(&self) -> bool {
        matches!(self, Self::Held { is_sent: false, .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    last: i64,
    /// Includes the current delivery of records that are held.
    deliveries: i16,
    state: State,
}

/// How much one fetch may still acquire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Allowance {
    /// The number of records that the consumer wants. It becomes 0 or less when the fetch has enough.
    pub records: i64,
    /// True for `record_limit` (KIP-1206). Otherwise the rest of a batch is acquired, too.
    pub is_exact: bool,
    /// False once the fetch has records, of any partition.
    pub is_empty: bool,
}

/// What has happened to records, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "numbers of records")]
pub struct Outcomes {
    pub acquired: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    pub expired: u64,
    pub over_limit: u64,
    /// Finished without a dead letter, although no consumer has accepted them or asked for that.
    pub dropped: u64,
}

impl std::ops::AddAssign for Outcomes {
    fn add_assign(&mut self, other: Self) {
        self.acquired += other.acquired;
        self.accepted += other.accepted;
        self.released += other.released;
        self.rejected += other.rejected;
        self.renewed += other.renewed;
        self.expired += other.expired;
        self.over_limit += other.over_limit;
        self.dropped += other.dropped;
    }
}

/// The delivery state of one partition for one share group. It lives on the core that owns the partition, on its leader.
/// Times are monotonic milliseconds.
#[derive(Clone, Debug)]
pub(crate) struct SharePartition {
    /// The group's settings. Changes apply to later acquisitions and acknowledgements.
    pub settings: Arc<ShareSettings>,
    /// True while the group may have a dead-letter topic that `settings` lack. Records that are given up become dead then.
    pub may_be_outdated: bool,
    /// What has happened since the driver last took the counts.
    pub outcomes: Outcomes,
    /// The first and last offsets of the records that were dropped at the delivery limit since the driver last took them.
    pub dropped: Vec<(i64, i64)>,
    /// The dead letters whose records were made available again.
    pub redriven: Redriven,
    /// New records are acquired only up to this number of unfinished ones, even within a batch. At most [`UNFINISHED_MAX`].
    pub unfinished_max: i64,
    /// No record from this offset on was delivered.
    end: i64,
    lineage: Lineage,
    /// The unfinished records, by first offset. The ranges are disjoint and before `end`.
    ranges: BTreeMap<i64, Range>,
    /// The number of offsets in `ranges`, at most [`UNFINISHED_MAX`]; and of those that are available and dead.
    unfinished: i64,
    available: i64,
    dead: i64,
    pace: Pace,
}

impl SharePartition {
    /// Continues from a stored state. Offsets from `common_end` on are forgotten: the log was truncated, or the start offset
    /// was set beyond its end, and other records have these offsets or will get them.
    pub(crate) fn restore(snapshot: &Snapshot, common_end: i64, settings: Arc<ShareSettings>) -> Self {
        let end = snapshot.end.min(common_end);
        let mut partition = Self {
            settings,
            may_be_outdated: false,
            outcomes: Outcomes::default(),
            dropped: Vec::new(),
            redriven: snapshot.redriven.clone(),
            unfinished_max: UNFINISHED_MAX,
            end,
            lineage: snapshot.lineage.clone(),
            ranges: BTreeMap::new(),
            unfinished: 0,
            available: 0,
            dead: 0,
            pace: Pace::default(),
        };
        for range in snapshot.unfinished.iter().filter(|range| range.first < end) {
            let state = range.dead.map_or(State::Available, State::Dead);
            partition.put(range.first, Range { last: range.last.min(end - 1), deliveries: range.deliveries, state });
        }
        partition.assert_invariants();
        partition
    }

    /// Checks all ranges and their counts. This runs for each snapshot, so that a broken state is never stored.
    fn assert_invariants(&self) {
        let (mut next, mut unfinished, mut available, mut dead) = (0, 0, 0, 0);
        for (&first, range) in &self.ranges {
            assert!(next <= first && first <= range.last, "ranges are disjoint and not empty");
            let is_held = matches!(range.state, State::Held { .. });
            assert!(range.deliveries >= i16::from(is_held), "the count includes the current delivery");
            let records = range.last - first + 1;
            unfinished += records;
            available += if range.state == State::Available { records } else { 0 };
            dead += if matches!(range.state, State::Dead(_)) { records } else { 0 };
            next = range.last + 1;
        }
        assert!(next <= self.end, "only delivered records are unfinished");
        assert_eq!((unfinished, available, dead), (self.unfinished, self.available, self.dead), "the counts are right");
    }

    /// Returns the state to store. As in Kafka, a delivery that a failover interrupts is not counted.
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.assert_invariants();
        let mut unfinished: Vec<Unfinished> = Vec::new();
        for (&first, range) in &self.ranges {
            let deliveries = range.deliveries - i16::from(matches!(range.state, State::Held { .. }));
            let dead = if let State::Dead(cause) = range.state { Some(cause) } else { None };
            match unfinished.last_mut() {
                Some(before) if (before.last + 1, before.deliveries, before.dead) == (first, deliveries, dead) => {
                    before.last = range.last;
                }
                _ => unfinished.push(Unfinished { first, last: range.last, deliveries, dead }),
            }
        }
        let is_new = |range: &mut Unfinished| range.last + 1 == self.end && range.deliveries == 0;
        let end = unfinished.pop_if(is_new).map_or(self.end, |range| range.first);
        Snapshot { end, unfinished, lineage: self.lineage.clone(), redriven: self.redriven.clone() }
    }

    /// Returns the share-partition start offset: all records before it are finished.
    pub(crate) fn start(&self) -> i64 {
        self.ranges.first_key_value().map_or(self.end, |(first, _)| *first)
    }

    /// Returns the offset from which no record was delivered.
    pub(crate) const fn end(&self) -> i64 {
        self.end
    }

    /// Returns the leader epochs of the records that were delivered.
    pub(crate) const fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Returns the number of ranges in memory, which is at most that of the unfinished records.
    #[cfg(test)]
    pub(crate) fn ranges(&self) -> usize {
        self.ranges.len()
    }

    /// Returns the number of records that were delivered and are not finished.
    pub(crate) const fn unfinished(&self) -> i64 {
        self.unfinished
    }

    /// Returns the number of records that wait for the dead-letter topic.
    pub(crate) const fn dead(&self) -> i64 {
        self.dead
    }

    /// Returns the number of offsets before `log_end` that are not finished.
    pub(crate) fn lag(&self, log_end: i64) -> i64 {
        self.unfinished + (log_end - self.end).max(0)
    }

    /// Returns how many records could be acquired now, if the log can be read up to `readable_end`.
    pub(crate) fn acquirable(&self, readable_end: i64) -> i64 {
        let room = self.settings.record_locks.min(UNFINISHED_MAX) - self.unfinished;
        let again = self.next_available(0).filter(|first| *first < readable_end).map_or(0, |_| self.available);
        again + room.min(readable_end - self.end).max(0)
    }

    /// Returns how many records one fetch should take while `rivals` other fetches wait.
    ///
    /// A short backlog is divided equally, and so are the free locks among slow consumers. Fast consumers return their
    /// locks at once, so dividing them would only multiply the requests: 200 consumers would get 10 records each.
    pub(crate) fn fair_share(&self, readable_end: i64, rivals: usize) -> i64 {
        let part = |records: i64| (records as u64).div_ceil(rivals as u64 + 1).max(1) as i64;
        let portion = (self.pace.records * PORTION_MS / self.pace.held_ms.max(1.0)) as i64;
        let backlog = self.available + (readable_end - self.end).max(0);
        part(self.acquirable(readable_end)).max(portion.min(part(backlog)))
    }

    /// Returns the first offset from `from` on that could be acquired now.
    pub(crate) fn next_offset(&self, from: i64, readable_end: i64) -> Option<i64> {
        let has_room = self.unfinished < self.settings.record_locks.min(UNFINISHED_MAX);
        let new = Some(self.end).filter(|end| has_room && *end >= from);
        self.next_available(from).or(new).filter(|offset| *offset < readable_end)
    }

    fn next_available(&self, from: i64) -> Option<i64> {
        if self.available == 0 {
            return None;
        }
        let mut ranges = self.overlapping(from, i64::MAX);
        ranges.find(|(_, range)| range.state == State::Available).map(|(first, _)| first.max(from))
    }

    /// Notes the leader epoch of the batch with the offsets `first..=last`, before its records are acquired or skipped.
    pub(crate) fn note_batch(&mut self, epoch: LeaderEpoch, (first, last): (i64, i64)) {
        if last >= self.end {
            self.lineage.note(epoch, Offset(first.min(self.end)));
        }
    }

    /// Finishes the offsets `first..=last`, which have no record to deliver: control batches, aborted transactions, and
    /// what compaction or retention has removed. Records that are held or dead stay. Returns true if the state has changed.
    pub(crate) fn skip(&mut self, first: i64, last: i64) -> bool {
        let before = (self.end, self.unfinished);
        if first > last {
            return false;
        }
        let is_waiting = |state: &State| matches!(state, State::Available | State::Delayed { .. });
        self.change(first, last, |_, _, range| Some(range).filter(|range| !is_waiting(&range.state)));
        if first <= self.end {
            self.end = self.end.max(last + 1);
        }
        before != (self.end, self.unfinished)
    }

    /// [Skips](Self::skip) the offsets that the log no longer has, and counts them as dropped. Returns their number, which may include
    /// transaction markers: what the offsets held is not known any more.
    pub(crate) fn drop_before(&mut self, log_start: i64) -> u64 {
        let before = self.lag(log_start);
        self.skip(0, log_start - 1);
        let count = before.abs_diff(self.lag(log_start));
        self.outcomes.dropped += count;
        count
    }

    /// Acquires available records of the batch with the offsets `first..=last`, and adds them to `acquired`. Returns true
    /// if it has acquired any. Their locks begin with [`Self::sent`].
    pub(crate) fn acquire(
        &mut self,
        now_ms: i64,
        member: &Arc<str>,
        (first, last): (i64, i64),
        allowance: &mut Allowance,
        acquired: &mut Vec<Acquired>,
    ) -> bool {
        let before = self.outcomes.acquired;
        let until_ms = now_ms + self.settings.lock_duration_ms + SENT_WITHIN_MS;
        let state = State::Held { member: Arc::clone(member), until_ms, is_sent: false };
        let mut from = first;
        while let Some(offset) =
            self.next_offset(from, last + 1).filter(|_| allowance.records > 0 || !allowance.is_exact)
        {
            let (mut count, deliveries) = match self.overlapping(offset, offset).next() {
                Some((_, range)) => (range.last.min(last) - offset + 1, range.deliveries),
                None if self.unfinished >= self.unfinished_max => break,
                None => ((last - offset + 1).min(self.unfinished_max - self.unfinished), 0),
            };
            // A record that crashes its consumers must not take its neighbours to the delivery limit. So records that have
            // failed often are delivered apart from others, fewer each time, and alone at their last attempt.
            let limit = self.settings.delivery_limit;
            let is_suspect = deliveries >= ((limit + 1) / 2).max(2);
            if is_suspect {
                count = if deliveries + 1 >= limit { 1 } else { (count / 2).max(1) };
                if !allowance.is_empty {
                    allowance.records = 0;
                    break;
                }
            }
            if allowance.is_exact {
                count = count.min(allowance.records);
            }
            let range =
                Range { last: offset + count - 1, deliveries: deliveries.saturating_add(1), state: state.clone() };
            match acquired.last_mut() {
                Some(before) if (before.last + 1, before.deliveries) == (offset, range.deliveries) => {
                    before.last = range.last
                }
                _ => acquired.push(Acquired { first: offset, last: range.last, deliveries: range.deliveries }),
            }
            from = range.last + 1;
            self.change(offset, range.last, |_, _, _| None);
            self.end = self.end.max(from);
            self.put(offset, range);
            self.outcomes.acquired += count as u64;
            (allowance.records, allowance.is_empty) = (allowance.records - count, false);
            if is_suspect {
                allowance.records = 0;
                break;
            }
        }
        self.outcomes.acquired > before
    }

    /// Notes that a response with these records was sent to the member: their deliveries count, and their locks begin.
    pub(crate) fn sent(&mut self, now_ms: i64, member: &str, records: &[Acquired]) {
        self.change_unsent(member, records, |this, range| this.locked(now_ms, range));
    }

    /// Takes back records that were acquired for the member, and that it will not get.
    pub(crate) fn recall(&mut self, member: &str, records: &[Acquired]) {
        self.change_unsent(member, records, |_, range| undelivered(range));
    }

    fn change_unsent(&mut self, member: &str, records: &[Acquired], to: impl Fn(&Self, Range) -> Range) {
        for each in records {
            self.change(each.first, each.last, |this, _, range| {
                Some(if range.state.is_unsent() && range.state.is_held_by(member) { to(this, range) } else { range })
            });
        }
    }

    /// Begins the lock of held records, which their holder has.
    fn locked(&self, now_ms: i64, mut range: Range) -> Range {
        let State::Held { until_ms, is_sent, .. } = &mut range.state else {
            unreachable!("only held records have locks")
        };
        (*until_ms, *is_sent) = (now_ms + self.settings.lock_duration_ms, true);
        range
    }

    /// Extends the locks of a member by the time for which the broker will not read its acknowledgements.
    pub(crate) fn postpone(&mut self, member: &str, by_ms: i64) {
        for range in self.ranges.values_mut().filter(|range| range.state.is_held_by(member)) {
            if let State::Held { until_ms, is_sent: true, .. } = &mut range.state {
                *until_ms = until_ms.saturating_add(by_ms);
            }
        }
    }

    /// Applies all acknowledgements, or none. They must be in ascending order. As in Kafka, those before the start offset
    /// are ignored.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` if the member does not hold one of the records.
    pub(crate) fn acknowledge(
        &mut self,
        now_ms: i64,
        member: &str,
        all: &[Acknowledgement],
    ) -> Result<(), CommandError> {
        let start = self.start();
        let current = || all.iter().filter(|each| each.last >= start).map(|each| (each.first.max(start), each));
        for (first, each) in current() {
            self.check_holder(member, first, each.last)?;
            if each.kind == AcknowledgeType::Renew && !self.settings.may_renew {
                let message = "Renewing acquisition locks is not enabled for the group.";
                return Err(CommandError::new(ErrorCode::InvalidRecordState, message));
            }
        }
        let (accepted, mut held_ms) = (self.outcomes.accepted, 0);
        for (first, each) in current() {
            self.change(first, each.last, |this, count, range| match each.kind {
                AcknowledgeType::Gap => None,
                AcknowledgeType::Accept => {
                    let since_ms = deadline(&range.state).unwrap_or(now_ms) - this.settings.lock_duration_ms;
                    held_ms = held_ms.max(now_ms - since_ms).max(1);
                    this.outcomes.accepted += count;
                    None
                }
                AcknowledgeType::Release => {
                    this.outcomes.released += count;
                    // An acknowledgement proves that the member has the records.
                    let range = this.locked(now_ms, range);
                    this.end_delivery(Some(now_ms), count, range)
                }
                AcknowledgeType::Reject => {
                    this.outcomes.rejected += count;
                    this.give_up(range, Cause::Rejected)
                }
                AcknowledgeType::Renew => {
                    this.outcomes.renewed += count;
                    Some(this.locked(now_ms, range))
                }
            });
        }
        if held_ms > 0 {
            self.pace.records = self.pace.records * PACE_DECAY + (self.outcomes.accepted - accepted) as f64;
            self.pace.held_ms = self.pace.held_ms * PACE_DECAY + held_ms as f64;
        }
        Ok(())
    }

    fn check_holder(&self, member: &str, first: i64, last: i64) -> Result<(), CommandError> {
        let mut next = first;
        for (begin, range) in self.overlapping(first, last) {
            if begin > next || !range.state.is_held_by(member) {
                break;
            }
            next = range.last + 1;
        }
        if next > last {
            return Ok(());
        }
        let message =
            format!("The member does not hold offset {next}: its lock has expired, or it was never acquired.");
        Err(CommandError::new(ErrorCode::InvalidRecordState, message))
    }

    /// Releases all records of a member whose session has ended, without a backoff. Returns true if it held any.
    pub(crate) fn release(&mut self, member: &str) -> bool {
        let is_held = |state: &State| state.is_held_by(member);
        self.change_where(is_held, |this, count, range| {
            if range.state.is_unsent() {
                return Some(undelivered(range));
            }
            this.outcomes.released += count;
            this.end_delivery(None, count, range)
        })
    }

    /// Ends the locks and backoffs whose time is over. Returns true if there were any.
    pub(crate) fn expire(&mut self, now_ms: i64) -> bool {
        let is_over = |state: &State| deadline(state).is_some_and(|until_ms| until_ms <= now_ms);
        self.change_where(is_over, |this, count, range| match range.state {
            State::Held { is_sent: false, .. } => Some(undelivered(range)),
            State::Held { .. } => {
                this.outcomes.expired += count;
                this.end_delivery(Some(now_ms), count, range)
            }
            _ => Some(Range { state: State::Available, ..range }),
        })
    }

    /// Returns when [`Self::expire`] is due next.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.ranges.values().filter_map(|range| deadline(&range.state)).min()
    }

    /// Returns the ranges that wait for the dead-letter topic, in ascending order.
    pub(crate) fn dead_ranges(&self) -> impl Iterator<Item = Unfinished> {
        self.ranges.iter().filter_map(|(&first, range)| match range.state {
            State::Dead(cause) => {
                Some(Unfinished { first, last: range.last, deliveries: range.deliveries, dead: Some(cause) })
            }
            _ => None,
        })
    }

    /// Finishes the dead records among `first..=last`: their dead letters are durable.
    pub(crate) fn archive(&mut self, first: i64, last: i64) {
        self.change(first, last, |_, _, range| Some(range).filter(|range| !matches!(range.state, State::Dead(_))));
    }

    /// Makes the record of a dead letter available as if it had never been delivered, and remembers the letter. The log must
    /// have the record.
    pub(crate) fn redrive(&mut self, letters_in: PartitionId, letter: &Letter) -> Verdict {
        assert!(!self.redriven.contains(letters_in, letter.position), "a letter is redriven once");
        let offset = letter.offset;
        let is_finished = match self.overlapping(offset, offset).next() {
            // The write of its letter is about to archive it. If it were dead again by then, it would get no new letter.
            Some((_, Range { state: State::Dead(_), .. })) => return Verdict::Later,
            found => found.is_none() && offset < self.end,
        };
        if is_finished && self.unfinished >= self.settings.record_locks.min(UNFINISHED_MAX) {
            return Verdict::Full;
        }
        if !self.redriven.add(letters_in, letter.from..letter.position.next()) {
            return Verdict::TooScattered;
        }
        if !is_finished {
            return Verdict::Unfinished;
        }
        self.put(offset, Range { last: offset, deliveries: 0, state: State::Available });
        Verdict::Redriven
    }

    /// Returns what becomes of records whose delivery has failed. A backoff counts from `failed_ms`.
    fn end_delivery(&mut self, failed_ms: Option<i64>, count: u64, range: Range) -> Option<Range> {
        assert!(matches!(range.state, State::Held { is_sent: true, .. }), "only a delivery that was sent can fail");
        if range.deliveries >= self.settings.delivery_limit {
            self.outcomes.over_limit += count;
            if !self.keeps_dead_records() {
                self.outcomes.dropped += count;
                self.dropped.push((range.last + 1 - count as i64, range.last));
            }
            return self.give_up(range, Cause::DeliveryLimit);
        }
        let state = match (failed_ms, self.settings.backoff_ms(range.deliveries)) {
            (Some(failed_ms), backoff_ms @ 1..) => State::Delayed { until_ms: failed_ms + backoff_ms },
            _ => State::Available,
        };
        Some(Range { state, ..range })
    }

    fn give_up(&self, range: Range, cause: Cause) -> Option<Range> {
        self.keeps_dead_records().then_some(Range { state: State::Dead(cause), ..range })
    }

    fn keeps_dead_records(&self) -> bool {
        self.settings.dead_letter_topic.is_some() || self.may_be_outdated
    }

    fn overlapping(&self, first: i64, last: i64) -> impl Iterator<Item = (i64, &Range)> {
        let before = self.ranges.range(..first).next_back().filter(|(_, range)| range.last >= first);
        before.into_iter().chain(self.ranges.range(first..=last)).map(|(first, range)| (*first, range))
    }

    /// Replaces the parts of ranges within `first..=last` by what `to` returns for them; it also gets their lengths.
    fn change(&mut self, first: i64, last: i64, mut to: impl FnMut(&mut Self, u64, Range) -> Option<Range>) {
        let mut from = first;
        while from <= last {
            let Some(begin) = self.overlapping(from, last).next().map(|(begin, _)| begin) else { return };
            let range = self.ranges.remove(&begin).expect("it was just found");
            self.count(&range, -(range.last - begin + 1));
            let (part_first, part_last) = (begin.max(from), range.last.min(last));
            if begin < part_first {
                self.put(begin, Range { last: part_first - 1, ..range.clone() });
            }
            if part_last < range.last {
                self.put(part_last + 1, range.clone());
            }
            if let Some(changed) = to(self, (part_last - part_first + 1) as u64, Range { last: part_last, ..range }) {
                self.put(part_first, changed);
            }
            from = part_last + 1;
        }
    }

    fn change_where(
        &mut self,
        select: impl Fn(&State) -> bool,
        mut to: impl FnMut(&mut Self, u64, Range) -> Option<Range>,
    ) -> bool {
        let selected = self.ranges.iter().filter(|(_, range)| select(&range.state));
        let selected: Vec<(i64, i64)> = selected.map(|(first, range)| (*first, range.last)).collect();
        selected.iter().for_each(|(first, last)| self.change(*first, *last, &mut to));
        !selected.is_empty()
    }

    /// Adds a range, and merges it with equal neighbours.
    fn put(&mut self, mut first: i64, mut range: Range) {
        assert!(first <= range.last && range.last < self.end, "only delivered records are unfinished");
        self.count(&range, range.last - first + 1);
        let is_equal = |a: &Range, b: &Range| a.deliveries == b.deliveries && a.state == b.state;
        if let Some((&begin, before)) = self.ranges.range(..first).next_back()
            && before.last + 1 == first
            && is_equal(before, &range)
        {
            first = begin;
        }
        if self.ranges.get(&(range.last + 1)).is_some_and(|behind| is_equal(behind, &range)) {
            range.last = self.ranges.remove(&(range.last + 1)).expect("it was just found").last;
        }
        self.ranges.insert(first, range);
    }

    fn count(&mut self, range: &Range, records: i64) {
        self.unfinished += records;
        match range.state {
            State::Available => self.available += records,
            State::Dead(_) => self.dead += records,
            State::Delayed { .. } | State::Held { .. } => {}
        }
        assert!((0..=UNFINISHED_MAX).contains(&self.unfinished), "the state is bounded");
    }
}

/// Returns held records as they were before they were acquired.
fn undelivered(range: Range) -> Range {
    assert!(range.state.is_unsent(), "a delivery that was sent counts");
    Range { last: range.last, deliveries: range.deliveries - 1, state: State::Available }
}

const fn deadline(state: &State) -> Option<i64> {
    match state {
        State::Delayed { until_ms } | State::Held { until_ms, .. } => Some(*until_ms),
        State::Available | State::Dead(_) => None,
    }
}
