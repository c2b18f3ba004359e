//! The partitions in which a follower is in sync, but far behind one core of a leader, because producers have much in flight.
//!
//! Among the other partitions, their records would delay those of light clients. Among those that catch up, they would get one
//! round of requests at a time, and producers would wait for the link. So they stream on a connection of their own:
//!
//! ```text
//!             far behind, in sync               in sync, or at the end of a busy log
//! keeping up ─────────────────────▶  backlog  ◀────────────────────────────────────── catching up
//!            ◀─────────────────────
//!             calm for 2 s, or out of sync
//! ```
//!
//! A replica that has caught up with a busy log over a long link is far behind again one round trip later. It gets 2 s on this
//! connection, in which it can join the ISR.

use super::catching_up::{is_behind, lag_bytes_max};
use coreline_formats::ids::PartitionId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The `lag_bytes_max` of the requests on this connection: the leader waits for new records, and no partition is too far behind.
pub const ANY_LAG: i64 = i64::MAX;
/// A partition stays for this long after it was last behind. Each change of connection costs it a few round trips.
const STAYS: Duration = Duration::from_secs(2);
/// The least time between two searches for partitions that leave.
const CHECKED_EVERY: Duration = Duration::from_millis(250);

/// Returns true if a replica that has just caught up with `taken` bytes may soon be far behind again.
pub fn is_busy(taken: u64, part: u64) -> bool {
    taken > lag_bytes_max(part) / 4
}

#[derive(Clone, Copy, Debug)]
struct Stay {
    since: Duration,
    /// When the partition was last behind.
    behind_at: Duration,
}

/// See the [module](self). Times are since any fixed start.
#[derive(Debug, Default)]
pub struct Backlog {
    partitions: BTreeMap<PartitionId, Stay>,
    next_check: Duration,
}

impl Backlog {
    /// Adds a partition that is far behind.
    pub fn put(&mut self, id: PartitionId, now: Duration) {
        self.partitions.insert(id, Stay { since: now, behind_at: now });
    }

    /// Removes a partition.
    pub fn remove(&mut self, id: PartitionId) {
        self.partitions.remove(&id);
    }

    /// Notes that the leader had `waiting` bytes of a partition when it responded. `part` is `replica.fetch.max.bytes`.
    pub fn answered(&mut self, id: PartitionId, waiting: u64, part: u64, now: Duration) {
        if let Some(stay) = self.partitions.get_mut(&id).filter(|_| is_behind(waiting, part, false)) {
            stay.behind_at = now;
        }
    }

    /// Removes and returns the partitions that have calmed down, and those for which no producer waits any more.
    pub fn take_leaving(&mut self, now: Duration, is_in_sync: impl Fn(PartitionId) -> bool) -> Vec<PartitionId> {
        if now < self.next_check {
            return Vec::new();
        }
        self.next_check = now + CHECKED_EVERY;
        let leaves = |id: &PartitionId, stay: &mut Stay| {
            now >= stay.behind_at + STAYS || now >= stay.since + STAYS && !is_in_sync(*id)
        };
        self.partitions.extract_if(.., leaves).map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::PartitionIndex;

    const PART: u64 = 1 << 20;

    #[test]
    fn a_partition_stays_while_it_is_behind_and_in_sync() {
        let [busy, calm, evicted, gone] =
            [0, 1, 2, 3].map(|index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() });
        let (mut backlog, at) = (Backlog::default(), Duration::from_secs);
        [busy, calm, evicted, gone].into_iter().for_each(|id| backlog.put(id, at(10)));
        backlog.remove(gone);
        for (id, waiting) in [(busy, PART + 1), (calm, PART), (evicted, 9 * PART), (gone, 9 * PART)] {
            backlog.answered(id, waiting, PART, at(11));
        }
        let leaving = [11, 12, 13, 14].map(|now| backlog.take_leaving(at(now), |id| id != evicted));
        assert_eq!(leaving, [vec![], vec![calm, evicted], vec![busy], vec![]]);
    }
}
