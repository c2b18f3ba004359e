//! Compares the positions of groups with the logs that this broker leads. It changes nothing, except that it loads the logs.

use crate::{Task, Usage};
use coreline_formats::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::share::call;
use coreline_formats::protocol::usage::{Measurement, Position};
use coreline_io::{Monotonic, within};
use coreline_shards::ShardId;
use coreline_share_groups::oldest::{Search, outlook};
use coreline_store::Outlook;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a request waits for the offsets of its logs, and then for their oldest records.
const STEP_WITHIN: Duration = Duration::from_secs(2);
/// How long a request waits for the object store. A download continues, and a later request finds its records.
const DOWNLOADS_WITHIN: Duration = Duration::from_secs(1);

pub(crate) fn id_of(position: &Position) -> PartitionId {
    PartitionId { topic: TopicId(position.topic), index: PartitionIndex(position.partition) }
}

impl Usage {
    /// Returns one measurement for each position, on any shard.
    pub(crate) async fn measure(&self, positions: Vec<Position>, downloads: bool) -> Vec<Measurement> {
        let (image, mut found) = (self.shard.image(), vec![Measurement::default(); positions.len()]);
        let mut by_shard = BTreeMap::<ShardId, (Vec<usize>, Vec<Position>)>::new();
        for (place, position) in positions.into_iter().enumerate() {
            let Ok((shard, _)) = self.shares.locate(&image, id_of(&position)) else { continue };
            let (places, positions) = by_shard.entry(shard).or_default();
            places.push(place);
            positions.push(position);
        }
        let ask = async |(shard, (places, positions)): (_, (Vec<usize>, _))| {
            places.into_iter().zip(self.ask(shard, Task::Measure(positions, downloads)).await.measurements)
        };
        for (place, measurement) in join_all(by_shard.into_iter().map(ask)).await.into_iter().flatten() {
            found[place] = measurement;
        }
        found
    }

    /// Does the same for partitions of this shard.
    pub(crate) async fn measure_here(&self, positions: &[Position], downloads: bool) -> Vec<Measurement> {
        let runtime = &self.shard.runtime;
        // All at once, so that a log that hangs does not hide the others.
        let counts =
            join_all(positions.iter().map(|position| within(runtime, STEP_WITHIN, self.count(position)))).await;
        let (deadline, mut found) = (runtime.now().plus(STEP_WITHIN), Vec::with_capacity(positions.len()));
        let downloads_until = downloads.then(|| runtime.now().plus(DOWNLOADS_WITHIN));
        // One after the other, because a batch can be large.
        for (position, counted) in positions.iter().zip(counts) {
            found.push(match counted.flatten() {
                Some((epoch, counted)) => self.date(position, epoch, counted, (deadline, downloads_until)).await,
                None => Measurement::default(),
            });
            runtime.yield_if_due().await;
        }
        found
    }

    /// Returns the leader epoch, and what the offsets alone tell; `None` if this shard does not lead the log, or cannot read it.
    async fn count(&self, position: &Position) -> Option<(LeaderEpoch, Measurement)> {
        let (shard, id) = (&*self.shard, id_of(position));
        shard.runtime.yield_if_due().await;
        let located = shard.controller.look(|image| self.shares.locate(image, id));
        let (_, epoch) = located.ok().filter(|(owner, _)| *owner == shard.id)?;
        let ends = shard.store.log(id).load_end_offsets().await.ok()?;
        let (log_start, end) = (ends.log_start.0, ends.high_watermark.0);
        outlook(shard, id, end).filter(|outlook| outlook.is_end_known)?;
        let (first, records) = if position.is_shared {
            let shared = call::Position { group: position.group.clone(), snapshot: position.snapshot.clone() };
            self.shares.unfinished_at(id, &shared).await.map(|((_, first), records)| (first, records))?
        } else {
            let first = position.offset.max(log_start).min(end);
            (first, end - first)
        };
        let (skipped, skipped_until) = shard.meters.skips.of(id, position);
        let unknown = Measurement { is_known: true, oldest_ms: -1, expires_in_ms: -1, ..Measurement::default() };
        Some((LeaderEpoch(epoch), Measurement { log_start, end, first, records, skipped, skipped_until, ..unknown }))
    }

    /// Adds what the first unread record tells.
    async fn date(
        &self,
        position: &Position,
        epoch: LeaderEpoch,
        counted: Measurement,
        (deadline, downloads_until): (Monotonic, Option<Monotonic>),
    ) -> Measurement {
        let (shard, id, group) = (&*self.shard, id_of(position), position.group.as_str());
        // A consumer's isolation level is unknown. One that gets aborted records also commits them.
        let skips_aborted = !position.is_shared || self.shares.reads_committed(group);
        let search = Search { id, epoch, group, from: counted.first, skips_aborted, downloads_until };
        let left = deadline.since(shard.runtime.now());
        if left.is_zero() {
            return counted;
        }
        let find = self.shares.oldest.find(shard, search, counted.records);
        let Some((backlog, first)) = within(&shard.runtime, left, find).await else { return counted };
        let (retention_used, expires_in_ms) = match (backlog.lag > 0).then(|| outlook(shard, id, first)).flatten() {
            Some(outlook) => expiry(&outlook, backlog.age_ms(shard.runtime.wall_ms())),
            None => (0.0, None),
        };
        let (oldest_ms, expires_in_ms) = (backlog.oldest_ms.unwrap_or(-1), expires_in_ms.unwrap_or(-1));
        Measurement { first, records: backlog.lag, oldest_ms, retention_used, expires_in_ms, ..counted }
    }
}

/// Returns the part of its retention that a record has used up, and the time until it may be deleted. The log is expected to grow
/// as fast as it has since the record was written.
fn expiry(outlook: &Outlook, age_ms: Option<i64>) -> (f64, Option<i64>) {
    let part = |used: f64, limit: u64| used / limit.max(1) as f64;
    let by_time = outlook.retention_ms.zip(age_ms).map(|(limit, age_ms)| part(age_ms as f64, limit));
    let (written, own) = (outlook.own_bytes + outlook.later_bytes, outlook.own_bytes + outlook.room_bytes);
    let by_size = outlook.retention_bytes.map(|limit| part(written as f64, limit.saturating_add(own)));
    let used: f64 = by_time.into_iter().chain(by_size).fold(0.0, f64::max);
    let left_ms = |age_ms: i64| (age_ms as f64 * (1.0 / used - 1.0).max(0.0)).round() as i64;
    (used, age_ms.filter(|_| used > 0.0).map(left_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearer_limit_counts() {
        // retention.ms, retention.bytes, the age, and the result. 500 bytes are in later segments.
        let table = [
            (Some(1000), None, Some(750), (0.75, Some(250))),
            (Some(1000), Some(625), Some(400), (0.8, Some(100))),
            (Some(1000), Some(5000), Some(3000), (3.0, Some(0))),
            (Some(1000), Some(1000), None, (0.5, None)),
            (Some(0), Some(0), Some(0), (500.0, Some(0))),
            (None, None, Some(750), (0.0, None)),
        ];
        for (retention_ms, retention_bytes, age_ms, expected) in table {
            let mut outlook = Outlook::default();
            (outlook.retention_ms, outlook.retention_bytes, outlook.later_bytes) = (retention_ms, retention_bytes, 500);
            assert_eq!(expiry(&outlook, age_ms), expected, "{outlook:?}");
        }
        // The limit is a tenth of a segment: the record goes when 1,000 + 100 bytes have followed.
        let mut small = Outlook::default();
        (small.retention_bytes, small.own_bytes, small.room_bytes) = (Some(100), 550, 450);
        assert_eq!(expiry(&small, Some(400)), (0.5, Some(400)));
    }
}
