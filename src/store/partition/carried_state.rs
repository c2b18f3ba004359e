//! State in memory that a partition takes along when it moves to another shard or disk. Its files do not hold all of it.

use super::Log;
use crate::types::{PartitionSpec, Role};
use coreline_formats::ids::LeaderEpoch;
use coreline_formats::log::partition_state::segment_list::SegmentList;
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::transaction_verification::Verifications;

/// State of a log at the time of the move. The other shard applies it right after the load, before the first append.
#[derive(Clone, Debug)]
pub struct Handed {
    /// The log end. The state is applied only if the loaded log ends here, too.
    end: i64,
    high_watermark: i64,
    leadership: (Role, LeaderEpoch),
    producers: ProducerStates,
    verifications: Verifications,
    /// The log's segments, for the other shard's file of segment lists: it may never load the log.
    segments: Option<SegmentList>,
    /// The highest generation that a list of the partition has in the file of the shard that it has left.
    pub(crate) list_generation: i64,
    /// The offset that a requested compaction must reach.
    pub(crate) compaction_target: Option<i64>,
}

impl Handed {
    pub(crate) fn of(
        log: Log,
        spec: &PartitionSpec,
        segments: Option<SegmentList>,
        compaction_target: Option<i64>,
    ) -> Self {
        let high_watermark = log.high_watermark;
        let leadership = (spec.role, spec.leader_epoch);
        let (producers, verifications) = log.producers.into_carried();
        Self {
            end: log.log_end,
            high_watermark,
            leadership,
            producers,
            verifications,
            segments,
            list_generation: 0,
            compaction_target,
        }
    }

    /// Returns the role and the leader epoch that the log had.
    pub fn leadership(&self) -> (Role, LeaderEpoch) {
        self.leadership
    }

    /// Returns the high watermark of a log that has other replicas.
    pub(crate) fn high_watermark(&self) -> Option<i64> {
        (self.leadership.0 != Role::Alone).then_some(self.high_watermark)
    }

    pub(crate) fn segments(&self) -> Option<SegmentList> {
        self.segments.clone()
    }

    /// Applies the state to a log that was just loaded.
    pub(crate) fn put_into(self, log: &mut Log) {
        // Batches above the high watermark may be truncated. The load has found how to take them back, as after a restart.
        if log.log_end == self.end && self.high_watermark().is_none_or(|committed| committed == self.end) {
            log.producers.take_over(self.producers, self.verifications);
        }
    }
}
