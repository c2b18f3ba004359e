//! The loads of a core's replicas, from two samples.
//!
//! Counting the bytes of each partition would cost every request something. Brokers count by topic, so the traffic of a topic
//! is divided among the partitions that the core leads, in proportion to their new records.

use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::replica_loads::ReplicaRow;
use std::collections::BTreeMap;
use std::time::Duration;

/// One replica at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaSample {
    /// The size of the log.
    pub bytes: i64,
    /// The log end offset.
    pub end: i64,
    /// True if this broker leads the partition.
    pub is_leader: bool,
    /// The position of its directory in `log.dirs`.
    pub disk: i16,
    /// The directory to which it is being copied; -1 if there is none.
    pub future_disk: i16,
}

/// The replicas of one topic on one core, at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicSample {
    /// The replicas by partition.
    pub replicas: BTreeMap<PartitionId, ReplicaSample>,
    /// The bytes from producers since startup, and those to consumers.
    pub traffic: (i64, i64),
}

/// Returns the rows of one topic's replicas, from samples that are `time` apart. Without an earlier sample, all rates are 0.
pub(crate) fn rows<'a>(
    topic: TopicId,
    before: Option<&'a TopicSample>,
    after: &'a TopicSample,
    time: Duration,
) -> impl Iterator<Item = ReplicaRow> {
    let before = before.unwrap_or(after);
    let per_second = move |bytes: f64| (bytes.max(0.0) / time.as_secs_f64().max(1e-3)) as i64;
    let earlier = |id: &PartitionId, now: &ReplicaSample| *before.replicas.get(id).unwrap_or(now);
    // The 1 gives equal parts to the partitions of a topic that is only read.
    let weight =
        move |id, now: &ReplicaSample| i64::from(now.is_leader) * ((now.end - earlier(id, now).end).max(0) + 1);
    let total = after.replicas.iter().map(|(id, now)| weight(id, now)).sum::<i64>().max(1) as f64;
    after.replicas.iter().map(move |(id, now)| {
        let part = weight(id, now) as f64 / total;
        ReplicaRow {
            topic: topic.0,
            index: id.index.0,
            disk: now.disk,
            future_disk: now.future_disk,
            bytes: now.bytes,
            growth: per_second((now.bytes - earlier(id, now).bytes) as f64),
            bytes_in: per_second((after.traffic.0 - before.traffic.0) as f64 * part),
            bytes_out: per_second((after.traffic.1 - before.traffic.1) as f64 * part),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::PartitionIndex;

    #[test]
    fn leaders_share_the_traffic_by_their_new_records() {
        let sample = |ends: [i64; 3], traffic| {
            let replica = |(index, end)| {
                let id = PartitionId { index: PartitionIndex(index), ..PartitionId::default() };
                (id, ReplicaSample { bytes: end * 10, end, is_leader: index < 2, ..ReplicaSample::default() })
            };
            TopicSample { replicas: (0..).zip(ends).map(replica).collect(), traffic }
        };
        let (before, after) = (sample([10, 10, 10], (100, 0)), sample([309, 109, 510], (4100, 800)));
        let rates = |before| {
            let rows = rows(TopicId::default(), before, &after, Duration::from_secs(2));
            rows.map(|row| (row.bytes_in, row.bytes_out, row.growth)).collect::<Vec<_>>()
        };
        assert_eq!(rates(Some(&before)), [(1500, 300, 1495), (500, 100, 495), (0, 0, 2500)]);
        assert_eq!(rates(None), [(0, 0, 0); 3]);
    }
}
