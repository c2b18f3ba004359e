//! How many replicas of a partition must be in sync for a write with `acks=all`. With fewer, the write is refused with
//! `NOT_ENOUGH_REPLICAS`.

use super::image::PartitionImage;

/// The fewest in-sync replicas after an early eviction, whatever `min.insync.replicas` says: the leader may fail next.
pub const AFTER_EVICTION_MIN: usize = 2;

impl PartitionImage {
    /// Returns how many replicas must remain in sync if one leaves before `replica.lag.time.max.ms` has passed, because it
    /// is stalled or its disk is full. `wanted` is `min.insync.replicas`.
    #[must_use]
    pub fn min_after_eviction(&self, wanted: usize) -> usize {
        self.min_in_sync(wanted).max(AFTER_EVICTION_MIN)
    }

    /// Returns how many replicas must be in sync for `acks=all`: `wanted`, which is `min.insync.replicas`, or all if
    /// there are fewer. Replicas that are being added do not count: otherwise nobody could write until the first of them
    /// has all records.
    #[must_use]
    pub fn min_in_sync(&self, wanted: usize) -> usize {
        wanted.min(self.replicas.len().saturating_sub(self.adding.len())).max(1)
    }

    /// Returns how many replicas must be in sync before the leader accepts a write with `acks=all`. `wanted` is the
    /// leader's `min.insync.replicas`. The controllers may know a higher one: while there are eligible replicas, the
    /// high watermark stands still, and nobody would be answered.
    #[must_use]
    pub fn min_to_write(&self, wanted: usize) -> usize {
        let known = self.min_in_sync(wanted);
        if self.eligible.is_empty() { known } else { known.max(self.isr.len() + 1) }
    }

    /// Returns how many replicas must be in sync for a write with `acks=all`, if fewer are: then it is refused. `wanted` is
    /// the leader's `min.insync.replicas`.
    #[must_use]
    pub fn lacks_in_sync(&self, wanted: usize) -> Option<usize> {
        Some(self.min_to_write(wanted)).filter(|min| self.isr.len() < *min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::BrokerId;

    #[test]
    fn writes_need_more_replicas_in_sync_while_others_are_eligible() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let cases: [(&[i32], &[i32], [usize; 3]); 3] =
            [(&[1], &[], [1, 2, 3]), (&[1], &[2], [2, 2, 3]), (&[1, 2], &[3], [3, 3, 3])];
        for (isr, eligible, expected) in cases {
            let (isr, eligible) = (ids(isr), ids(eligible));
            let partition = PartitionImage {
                replicas: ids(&[1, 2, 3]).into(),
                isr: isr.into(),
                eligible: eligible.into(),
                ..PartitionImage::default()
            };
            assert_eq!([1, 2, 3].map(|wanted| partition.min_to_write(wanted)), expected, "{partition:?}");
        }
        let partition =
            PartitionImage { replicas: ids(&[1, 2, 3]).into(), isr: ids(&[1, 2]).into(), ..PartitionImage::default() };
        assert_eq!([1, 2, 3].map(|wanted| partition.lacks_in_sync(wanted)), [None, None, Some(3)]);
    }
}
