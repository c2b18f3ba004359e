//! Appends to a log that mirrors a partition of another cluster.

use super::Log;
use super::appending::LogAppendInfo;
use crate::types::{AppendError, Appended, MirroredBatches, PartitionSpec};
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch::RecordBatchHeader;

impl Log {
    /// Adds batches of another cluster, with their offsets. Their producers were checked there.
    pub(crate) fn append_mirrored(
        &mut self,
        spec: &PartitionSpec,
        mirrored: MirroredBatches,
        now_ms: i64,
    ) -> Result<LogAppendInfo, AppendError> {
        let MirroredBatches { after, batches } = mirrored;
        let is_current = |(header, _): &(RecordBatchHeader, Bytes)| header.partition_leader_epoch == spec.leader_epoch;
        if !spec.config.is_mirrored || !batches.iter().all(is_current) {
            return Err(AppendError::new(
                ErrorCode::FencedLeaderEpoch,
                "the batches were fetched in another leader epoch",
            ));
        }
        if after.0 != self.log_end {
            let message = format!("the batches follow offset {after}, but the log ends at {}", self.log_end);
            return Err(AppendError::new(ErrorCode::OffsetOutOfRange, message));
        }
        let mut bytes = 0;
        for (header, batch) in batches {
            bytes += batch.len();
            self.add_batch(&spec.config, &header, batch, now_ms);
        }
        let appended =
            Appended { base_offset: after, log_append_time_ms: -1, log_start_offset: Offset(self.log_start) };
        Ok(LogAppendInfo { appended, end: self.log_end, added: Some(bytes) })
    }

    /// Acknowledges a marker without appending it, because it would take an offset that belongs to the source of a mirror.
    pub(crate) fn skip_marker(&self) -> LogAppendInfo {
        let base_offset = Offset(self.high_watermark);
        let log_start_offset = Offset(self.log_start);
        let appended = Appended { base_offset, log_append_time_ms: -1, log_start_offset };
        LogAppendInfo { appended, end: self.high_watermark, added: None }
    }
}
