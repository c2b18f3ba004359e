//! State in memory that a partition takes along when it moves to another shard or disk. Its files do not hold all of it.

use super::Log;
use coreline_pure::log::partition_state::segment_list::SegmentList;
use coreline_pure::log::producer_state::ProducerStates;
use coreline_pure::log::transaction_verification::Verifications;

/// State of a log at the time of the move. The other shard applies it right after the load, before the first append.
#[derive(Clone, Debug)]
pub struct Handed {
    /// The log end. The state is applied only if the loaded log ends here, too. `None` for a follower with
    /// records above its high watermark: only a load knows how to take these back.
    end: Option<i64>,
    producers: ProducerStates,
    verifications: Verifications,
    /// The log's segments, for the other shard's file of segment lists: it may never load the log.
    segments: Option<SegmentList>,
}

impl Handed {
    pub(crate) fn of(log: Log, segments: Option<SegmentList>) -> Self {
        let end = (log.high_watermark == log.log_end).then_some(log.log_end);
        let (producers, verifications) = log.producers.into_carried();
        Self { end, producers, verifications, segments }
    }

    pub(crate) fn segments(&self) -> Option<SegmentList> {
        self.segments.clone()
    }

    /// Applies the state to a log that was just loaded.
    pub(crate) fn put_into(self, log: &mut Log) {
        if Some(log.log_end) == self.end {
            log.producers.take_over(self.producers, self.verifications);
        }
    }
}

/// Returns true if the leader epoch of a log must end before the log accepts appends. A load would forget that.
pub(crate) fn has_retracted(log: &mut Log) -> bool {
    log.replica.as_ref().is_some_and(|replica| replica.has_retracted())
}
