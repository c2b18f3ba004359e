//! The lag of one group in one topic, from one survey to the next.
//!
//! An outage must not resolve an alert, so a partition that cannot be measured keeps its last figures, and its oldest record
//! grows older. The trend compares the lag in records with that of about a minute ago. The lag in time would not do: it grows
//! while a group works off a burst.

use coreline_formats::protocol::usage::{Lag, Measurement, PartitionLag, Trend};
use std::collections::VecDeque;

/// The samples for the trend: their number, and the time between them.
const SAMPLES_MAX: usize = 3;
const SAMPLE_EVERY_MS: i64 = 15_000;
/// A shorter time shows no trend.
const TREND_AFTER_MS: i64 = 10_000;
/// Consumers commit at this interval by default, so the lag swings by what they read in it.
const COMMIT_INTERVAL_MS: i64 = 5000;
/// A group that is later than this in a partition with a commit works off a backlog.
const BACKLOG_MS: i64 = 60_000;

/// The clocks at a survey.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Now {
    pub(crate) monotonic_ms: i64,
    pub(crate) wall_ms: i64,
}

/// What a survey has found in a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observed {
    /// The committed offset before the measurement; -1 if there is none.
    pub(crate) offset: i64,
    pub(crate) measurement: Measurement,
    /// The committed offset after it, if that is certain. Only then is it proof of a loss: Kafka Streams deletes the records of its
    /// repartition topics as soon as it has committed them.
    pub(crate) offset_after: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionState {
    /// The committed offset at the last measurement; -1 if there was none.
    pub(crate) offset: i64,
    /// The offsets before this one were read, or are counted as expired; -1 before the first measurement.
    pub(crate) counted_until: i64,
    last: Measurement,
    /// Present while the group runs without a commit here.
    start: Option<Start>,
}

/// Where the log ended when a running group was first seen without a commit. Its consumers may have begun there.
#[derive(Clone, Copy, Debug)]
struct Start {
    end: i64,
    /// When a later record was first seen, in wall-clock milliseconds.
    grown_ms: Option<i64>,
}

impl PartitionState {
    pub(crate) fn new() -> Self {
        Self { offset: -1, counted_until: -1, last: Measurement::default(), start: None }
    }

    /// Returns the measurement of a partition without a commit, for only the records since the group was first seen running.
    fn since_start(&mut self, whole: Measurement, wall_ms: i64) -> Measurement {
        let start = self.start.get_or_insert(Start { end: whole.end, grown_ms: None });
        let records = (whole.end - start.end).clamp(0, whole.records.max(0));
        if records == whole.records {
            return whole;
        }
        let oldest_ms = if records > 0 { *start.grown_ms.get_or_insert(wall_ms) } else { -1 };
        Measurement { records, oldest_ms, ..whole }
    }

    /// Returns the number of offsets that have expired since the last call, or ever at the first one.
    fn update(&mut self, Observed { offset, mut measurement, offset_after }: Observed, is_shared: bool) -> i64 {
        if !measurement.is_known {
            return 0;
        }
        let mut expired = 0;
        if offset < self.offset {
            // The group was reset, and wants the records that are left again.
            self.counted_until = measurement.log_start;
        } else {
            (expired, self.counted_until) = (measurement.skipped, self.counted_until.max(measurement.skipped_until));
        }
        // A share group counts its losses itself, perhaps later.
        let mut is_counted = measurement.first > measurement.log_start;
        if !is_shared {
            let unread_from = offset_after.map(|after| after.max(self.counted_until));
            let gap = unread_from.map_or(0, |from| (measurement.log_start - from).max(0));
            // A consumer that has read everything may stand before a transaction marker. No earlier survey has seen that.
            expired += if self.counted_until < 0 && gap == 1 { 0 } else { gap };
            is_counted = unread_from.is_some() || offset.max(self.counted_until) >= measurement.log_start;
        }
        if is_counted {
            self.counted_until = self.counted_until.max(measurement.first);
        }
        if measurement.records > 0 && measurement.oldest_ms < 0 && self.last.records > 0 && offset >= self.offset {
            measurement.oldest_ms = self.last.oldest_ms;
            measurement.retention_used = measurement.retention_used.max(self.last.retention_used);
        }
        (self.offset, self.last) = (offset, measurement);
        expired
    }

    fn age_ms(&self, wall_ms: i64) -> Option<i64> {
        let Measurement { records, oldest_ms, .. } = self.last;
        if records == 0 { Some(0) } else { (oldest_ms >= 0).then(|| wall_ms.saturating_sub(oldest_ms).max(0)) }
    }
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    monotonic_ms: i64,
    records: i64,
    /// A sum that grows with each record that the group finishes.
    done: i64,
}

/// The figures of the whole topic at the last survey. See [`Lag`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Totals {
    pub(crate) records: i64,
    pub(crate) age_ms: Option<i64>,
    pub(crate) unmeasured: i32,
    uncommitted: i32,
    trend: Trend,
    pub(crate) catch_up_ms: Option<i64>,
    pub(crate) retention_used: f64,
    expires_in_ms: Option<i64>,
    pub(crate) expired: i64,
}

/// One group in one topic. It belongs to the shard of the group's coordinator.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopicLag {
    pub(crate) is_shared: bool,
    pub(crate) is_running: bool,
    /// The offsets that the last survey was the first to find deleted after the group's commits. They may have been transaction
    /// markers, or the group may have read them before, so they are not counted as expired.
    pub(crate) deleted_unseen: i64,
    /// By index.
    pub(crate) partitions: Vec<PartitionState>,
    samples: VecDeque<Sample>,
    totals: Totals,
    measured: Now,
    expired_at_ms: i64,
}

impl TopicLag {
    /// Takes the result of a survey, which has each partition of the topic. Returns the number of records that have expired since
    /// the last one. Nothing expires for a copy of a position in another cluster.
    pub(crate) fn update(&mut self, now: Now, observed: &[Observed], is_copy: bool) -> i64 {
        if observed.len() != self.partitions.len() {
            self.partitions.resize(observed.len(), PartitionState::new());
            self.samples.clear();
        }
        let (mut totals, mut expired, mut done) = (Totals::default(), 0_i64, 0_i64);
        // Without a commit, only the consumers know whether they began at the end. Those with a backlog elsewhere hardly have.
        let is_late = |Observed { offset, measurement, .. }: &Observed| {
            *offset >= 0 && measurement.records > 0 && (0..now.wall_ms - BACKLOG_MS).contains(&measurement.oldest_ms)
        };
        let (has_backlog, mut deleted_unseen) = (observed.iter().any(is_late), 0_i64);
        for (state, each) in self.partitions.iter_mut().zip(observed) {
            let (mut counted, is_uncommitted) = (*each, !self.is_shared && each.offset < 0);
            if !(is_uncommitted && self.is_running) {
                state.start = None;
            } else if each.measurement.is_known {
                let since_start = state.since_start(each.measurement, now.wall_ms);
                counted.measurement = if has_backlog { each.measurement } else { since_start };
            }
            let is_first = !self.is_shared && state.counted_until < 0;
            let lost = state.update(counted, self.is_shared);
            let Measurement { end, records, retention_used, expires_in_ms, .. } = state.last;
            totals.records = totals.records.saturating_add(records);
            totals.age_ms = totals.age_ms.max(state.age_ms(now.wall_ms).filter(|_| records > 0));
            totals.unmeasured += i32::from(!each.measurement.is_known);
            totals.uncommitted += i32::from(is_uncommitted && each.measurement.records > 0);
            done = done.wrapping_add(if self.is_shared { end - records } else { each.offset });
            // Without a commit, a consumer may have read everything nevertheless, or begun at the end.
            if !is_copy && (self.is_shared || each.offset >= 0) {
                let sum = if is_first { &mut deleted_unseen } else { &mut expired };
                *sum = sum.saturating_add(lost);
                totals.retention_used = totals.retention_used.max(retention_used);
                let own = Some(expires_in_ms).filter(|ms| *ms >= 0 && records > 0);
                totals.expires_in_ms = totals.expires_in_ms.into_iter().chain(own).min();
            }
        }
        if totals.unmeasured == 0 {
            totals.age_ms = totals.age_ms.or((totals.records == 0).then_some(0));
            let sample = Sample { monotonic_ms: now.monotonic_ms, records: totals.records, done };
            (totals.trend, totals.catch_up_ms) = trend(self.samples.front(), sample);
            // On a quiet topic, 1 new record is more than the swing.
            if totals.trend == Trend::Losing && totals.age_ms.is_some_and(|age_ms| age_ms < 2 * COMMIT_INTERVAL_MS) {
                totals.trend = Trend::Steady;
            }
            self.add(sample);
        }
        self.deleted_unseen = deleted_unseen;
        if expired > 0 {
            self.expired_at_ms = now.monotonic_ms;
        }
        (self.totals, self.measured) = (Totals { expired: self.totals.expired.saturating_add(expired), ..totals }, now);
        expired
    }

    fn add(&mut self, sample: Sample) {
        // The time without a lag says nothing about the speed at which the next one is worked off.
        if sample.records == 0 {
            self.samples.clear();
        }
        if self.samples.back().is_none_or(|last| sample.monotonic_ms - last.monotonic_ms >= SAMPLE_EVERY_MS) {
            self.samples.push_back(sample);
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
        }
    }

    /// Returns the figures at a later time. Only a group that does not advance is known to have become later since.
    pub(crate) fn totals(&self, monotonic_ms: i64) -> Totals {
        let stands = self.totals.trend == Trend::Stalled;
        let passed_ms = if stands { monotonic_ms - self.measured.monotonic_ms } else { 0 };
        Totals { age_ms: self.totals.age_ms.map(|age_ms| age_ms.saturating_add(passed_ms)), ..self.totals }
    }

    pub(crate) fn describe(&self, group: &str, topic: &str, monotonic_ms: i64) -> Lag {
        let totals = self.totals(monotonic_ms);
        Lag {
            group: group.to_owned(),
            topic: topic.to_owned(),
            records: totals.records,
            age_ms: totals.age_ms.unwrap_or(-1),
            unmeasured: totals.unmeasured,
            uncommitted: totals.uncommitted,
            trend: totals.trend as i8,
            catch_up_ms: totals.catch_up_ms.unwrap_or(-1),
            retention_used: totals.retention_used,
            expires_in_ms: totals.expires_in_ms.unwrap_or(-1),
            expired: totals.expired,
            expired_ago_ms: monotonic_ms - self.expired_at_ms,
            partitions: Vec::new(),
        }
    }

    /// Describes the partitions that the last survey has measured.
    pub(crate) fn describe_partitions(&self, observed: &[Observed]) -> Vec<PartitionLag> {
        let measured =
            (0..).zip(self.partitions.iter().zip(observed)).filter(|(_, (_, each))| each.measurement.is_known);
        let describe = |(partition, (state, _)): (i32, (&PartitionState, _))| {
            let age_ms = state.age_ms(self.measured.wall_ms).unwrap_or(-1);
            PartitionLag { partition, offset: state.offset, end: state.last.end, records: state.last.records, age_ms }
        };
        measured.map(describe).collect()
    }
}

/// Returns the trend between two samples, and the time until the lag is 0 if it shrinks.
fn trend(before: Option<&Sample>, now: Sample) -> (Trend, Option<i64>) {
    if now.records == 0 {
        return (Trend::CaughtUp, None);
    }
    let Some(before) = before.filter(|before| now.monotonic_ms - before.monotonic_ms >= TREND_AFTER_MS) else {
        return (Trend::Unknown, None);
    };
    let (passed_ms, done) =
        ((now.monotonic_ms - before.monotonic_ms) as f64, now.done.wrapping_sub(before.done) as f64);
    let (gained, swing) = (before.records as f64 - now.records as f64, done * COMMIT_INTERVAL_MS as f64 / passed_ms);
    if done == 0.0 {
        // The first records after a pause have had no time to be committed.
        (if before.records == 0 { Trend::Unknown } else { Trend::Stalled }, None)
    } else if gained.abs() <= swing {
        (Trend::Steady, None)
    } else if gained > 0.0 {
        (Trend::Gaining, Some((now.records as f64 / gained * passed_ms) as i64))
    } else {
        (Trend::Losing, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group at `offset` in the log `log_start..end`, whose record n was written at n seconds.
    fn at(offset: i64, log_start: i64, end: i64) -> Observed {
        let first = offset.max(log_start);
        let (records, oldest_ms) = (end - first, if first < end { first * 1000 } else { -1 });
        let measurement =
            Measurement { is_known: true, log_start, end, first, records, oldest_ms, ..Measurement::default() };
        Observed { offset, measurement: Measurement { skipped_until: -1, ..measurement }, offset_after: Some(offset) }
    }

    fn silent(offset: i64) -> Observed {
        Observed { measurement: Measurement::default(), ..at(offset, 0, 0) }
    }

    fn second(second: i64) -> Now {
        Now { monotonic_ms: second * 1000, wall_ms: second * 1000 }
    }

    #[test]
    fn the_trend_follows_the_lag_in_records() {
        // The offset and the end after 20 s, from 1,000 and 2,000.
        let table = [
            (2000, 2000, Trend::CaughtUp, None),
            (1500, 2000, Trend::Gaining, Some(20_000)),
            (1400, 2200, Trend::Gaining, Some(80_000)),
            (1400, 2450, Trend::Steady, None),
            (1400, 2600, Trend::Losing, None),
            (500, 2000, Trend::Losing, None),
            (1000, 2000, Trend::Stalled, None),
        ];
        for (offset, end, trend, catch_up_ms) in table {
            let mut lag = TopicLag::default();
            lag.update(second(3000), &[at(1000, 0, 2000)], false);
            lag.update(second(3009), &[at(1000, 0, 2000)], false);
            assert_eq!(lag.totals.trend, Trend::Unknown);
            lag.update(second(3020), &[at(offset, 0, end)], false);
            assert_eq!((lag.totals.trend, lag.totals.catch_up_ms), (trend, catch_up_ms), "{offset} {end}");
        }
        let mut quiet = TopicLag::default();
        quiet.update(second(1), &[at(20, 0, 20)], false);
        quiet.update(second(21), &[at(21, 0, 22)], false);
        assert_eq!(quiet.totals.trend, Trend::Steady);
    }

    #[test]
    fn a_silent_leader_lowers_nothing_and_proves_no_0() {
        let mut lag = TopicLag::default();
        let table = [
            (100, [at(9, 0, 9), silent(5)], (0, None, 1)),
            (100, [at(9, 0, 10), at(5, 0, 8)], (4, Some(95_000), 0)),
            (130, [at(10, 0, 10), silent(5)], (3, Some(125_000), 1)),
            (160, [at(10, 0, 10), at(8, 0, 8)], (0, Some(0), 0)),
            (190, [at(10, 0, 10), silent(8)], (0, None, 1)),
        ];
        for (time, observed, expected) in table {
            lag.update(second(time), &observed, false);
            assert_eq!((lag.totals.records, lag.totals.age_ms, lag.totals.unmeasured), expected, "at {time}");
        }
    }

    #[test]
    fn a_running_group_without_a_commit_is_late_only_for_newer_records_unless_it_has_a_backlog() {
        let mut lag = TopicLag::default();
        // Whether it runs, the time, its partitions, and the lag in records and in time.
        let table = [
            (true, 5000, [at(-1, 0, 10), at(8, 0, 8)], (0, Some(0))),
            (true, 5020, [at(-1, 0, 12), at(8, 0, 8)], (2, Some(0))),
            (true, 5040, [at(-1, 0, 13), at(8, 0, 8)], (3, Some(20_000))),
            (true, 5060, [at(-1, 0, 13), at(7, 0, 8)], (14, Some(5_060_000))),
            (false, 5080, [at(-1, 0, 13), at(8, 0, 8)], (13, Some(5_080_000))),
        ];
        for (is_running, time, observed, expected) in table {
            lag.is_running = is_running;
            lag.update(second(time), &observed, false);
            assert_eq!(((lag.totals.records, lag.totals.age_ms), lag.totals.uncommitted), (expected, 1), "at {time}");
        }
    }

    #[test]
    fn what_was_deleted_before_the_first_survey_is_not_counted_as_lost() {
        let mut lag = TopicLag::default();
        for deleted_unseen in [25, 0] {
            assert_eq!((lag.update(second(0), &[at(0, 25, 40)], false), lag.deleted_unseen), (0, deleted_unseen));
        }
    }

    #[test]
    fn records_expire_once_and_only_with_proof() {
        let behind_marker = Observed { measurement: at(11, 0, 11).measurement, ..at(10, 0, 11) };
        let purged = |offset_after| Observed { offset_after, ..at(10, 30, 40) };
        let table = [
            (vec![at(10, 0, 40), at(10, 25, 40), at(10, 25, 40), at(10, 40, 40)], vec![0, 15, 0, 15]),
            (vec![at(10, 25, 40), at(10, 27, 40)], vec![0, 2]),
            (vec![behind_marker, at(10, 11, 11)], vec![0, 0]),
            (vec![purged(Some(30)), at(30, 30, 40)], vec![0, 0]),
            (vec![at(10, 0, 40), purged(None), purged(Some(10))], vec![0, 0, 20]),
            (vec![at(40, 0, 40), at(0, 0, 40), at(0, 25, 40)], vec![0, 0, 25]),
            (vec![at(40, 30, 40), at(0, 30, 40), at(0, 32, 40)], vec![0, 0, 2]),
            (vec![at(10, 11, 11), at(10, 12, 12)], vec![0, 1]),
            (vec![at(-1, 20, 40), at(-1, 25, 40), at(26, 28, 40)], vec![0, 0, 2]),
        ];
        for (surveys, expected) in table {
            let (mut lag, mut copy) = (TopicLag::default(), TopicLag::default());
            let update = |each: &Observed| {
                assert_eq!(copy.update(second(0), &[*each, at(0, 0, 0)], true), 0);
                lag.update(second(0), &[*each, at(0, 0, 0)], false)
            };
            assert_eq!(surveys.iter().map(update).collect::<Vec<_>>(), expected, "{surveys:?}");
        }
        let mut shared = TopicLag { is_shared: true, ..TopicLag::default() };
        for (observed, counted_until) in [(at(-1, 5, 11), -1), (behind_marker, 11)] {
            shared.update(second(0), &[observed], false);
            assert_eq!(shared.partitions[0].counted_until, counted_until);
        }
    }
}
