//! DeleteRecords: checks the offset, and moves the log start to it.

use super::Retention;
use crate::reads::list_offsets::check_end_is_known;
use crate::reads::read::with_ends;
use crate::types::{EndOffsets, PartitionSpec, ReadError, Role, not_leader, read_failed, store_failed};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use std::rc::Rc;

/// An active segment of this size is rolled if all its records are deleted, so that it can go. Kafka Streams deletes a few at a time.
pub(super) const ROLL_BYTES_MIN: u64 = 1 << 20;

impl Retention {
    /// Moves the log start offset for DeleteRecords. As in Kafka, an offset before the log start offset is not an
    /// error.
    pub(crate) async fn delete_records(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
        let partition = self.loader.loaded(id).await?;
        let PartitionSpec { config, role, .. } = partition.spec.borrow().clone();
        if role == Role::Follower {
            return Err(not_leader().into());
        }
        if config.compacted && !config.deletes {
            let message = "records cannot be deleted from a topic whose cleanup.policy is only compact";
            return Err(ReadError::new(ErrorCode::PolicyViolation, message));
        }
        let start = self.common.partitions.with_log(&partition, |log, _| {
            let EndOffsets { log_start, high_watermark, .. } = log.ends();
            if to.0 == -1 || to > high_watermark {
                check_end_is_known(log)?;
            }
            let to = if to.0 == -1 { high_watermark.0 } else { to.0 };
            if to < 0 || to > high_watermark.0 {
                let message = format!("offset {to} is not in {log_start}..={high_watermark}");
                return Err(with_ends(ReadError::new(ErrorCode::OffsetOutOfRange, message), log));
            }
            Ok(to)
        })??;
        if partition.with(|log| log.end() == start && log.segments.active().size >= ROLL_BYTES_MIN) == Some(true) {
            self.storage.segments.roll_if_possible(&partition, start).await.map_err(read_failed)?;
        }
        self.begin_at(&partition, start).await.map_err(store_failed)?;
        self.common.partitions.with_log(&partition, |log, _| log.ends().log_start)
    }
}
