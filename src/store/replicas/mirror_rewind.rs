//! Sets aside and removes the end of a leader's log, when a mirror is reversed. The log
//! takes no appends in this leader epoch, and its followers learn of the truncation in the next one.

use crate::partition::Partition;
use crate::replicas::{Diverged, Replicas};
use crate::types::{ReadError, Role, not_leader};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_io::TaskGroup;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

fn check_leads_mirrored(partition: &Partition, leader_epoch: LeaderEpoch) -> Result<(), ReadError> {
    let spec = partition.spec.borrow();
    let is_right = spec.role != Role::Follower && spec.leader_epoch == leader_epoch && spec.config.is_mirrored;
    if is_right { Ok(()) } else { Err(not_leader().into()) }
}

impl Replicas {
    /// Returns the offsets that a rewind to `to` removes. The caller has the turn.
    async fn surplus(&self, partition: &Rc<Partition>, to: Offset) -> Result<Range<Offset>, ReadError> {
        self.loader.load(partition).await?;
        let ends = self.common.partitions.with_log(partition, |log, _| log.ends())?;
        if ends.log_start > to && partition.spec.borrow().config.tiering.is_some() {
            let message = format!(
                "offsets {to} to {} were never mirrored and are only in tiered storage, where they cannot be set aside; \
                 read what you need of them, and delete the topic here to copy it again",
                ends.log_start.0 - 1
            );
            return Err(ReadError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(to.max(ends.log_start)..ends.log_end)
    }

    /// See [`crate::PartitionLog::set_aside`].
    pub(crate) async fn set_aside(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        from: Offset,
    ) -> Result<(PathBuf, Range<Offset>), ReadError> {
        let partition = self.loader.loaded(id).await?;
        let _turn = self.common.turns.turn(id).await;
        let surplus = self.surplus(&partition, from).await?;
        let aside = self.copy_aside(&partition, leader_epoch, surplus.start, check_leads_mirrored).await?;
        if aside.end < surplus.end {
            let message =
                format!("the records from offset {} on cannot be read, and so cannot be set aside", aside.end);
            return Err(ReadError::new(ErrorCode::KafkaStorageError, message));
        }
        self.common.counters.count(|stats| stats.set_aside_records += aside.records);
        Ok((aside.directory, surplus))
    }

    /// See [`crate::PartitionLog::rewind`].
    pub(crate) async fn rewind(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        to: Offset,
    ) -> Result<(), ReadError> {
        let partition = self.loader.loaded(id).await?;
        let this = Rc::clone(self);
        // It must not end halfway, as in `truncate_to`.
        let truncating = async move {
            let _turn = this.common.turns.turn(id).await;
            this.surplus(&partition, to).await?;
            let diverged = Diverged { epoch: leader_epoch, end: to };
            this.truncate_diverged(&partition, leader_epoch, diverged, check_leads_mirrored).await?;
            // A crash would bring back the rejected batches that a full disk has left behind the end of the log.
            let has_rejected = || partition.with(|log| log.files.has_surplus()) == Some(true);
            let flushed = if has_rejected() { this.loader.flush_partition(&partition).await } else { Ok(()) };
            if has_rejected() {
                let cause = flushed.err().map(|error| format!(": {error}")).unwrap_or_default();
                let message =
                    format!("rejected batches cannot be removed from the newest segment{cause}; free some space");
                return Err(ReadError::new(ErrorCode::KafkaStorageError, message));
            }
            Ok(())
        };
        self.common.rt.spawn(TaskGroup::Replication, "rewind a log", truncating).await
    }
}
