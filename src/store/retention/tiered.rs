//! Local retention of tiered logs. Retention passes delete nothing of them by age or size: the uploader asks what is due,
//! and moves the start once the object store has those records.

use crate::partition::{Log, Partition};
use crate::retention::untimed_segments::{FileTimes, has_no_times};
use crate::retention::{Retention, facts, is_rebuilding, plan_for};
use crate::types::{ReadError, Role, not_leader, read_failed, store_failed};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::retention::{LocalFacts, Plan, Policy};
use std::rc::Rc;

impl Retention {
    /// See [`crate::PartitionLog::local_facts`].
    pub(crate) async fn local_facts(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        policy: Policy,
    ) -> Result<LocalFacts, ReadError> {
        let partition = self.loader.loaded(id).await?;
        check_leads(&partition, epoch)?;
        self.close_overdue(&partition, policy);
        let due = self.due_start(&partition, policy).await?;
        check_leads(&partition, epoch)?;
        self.common.partitions.with_log(&partition, |log, _| {
            let ends = log.ends();
            LocalFacts {
                start: ends.log_start.0,
                due: due.unwrap_or(0).max(ends.log_start.0),
                last_stable: ends.last_stable.0,
                high_watermark: ends.high_watermark.0,
                end: ends.log_end.0,
                waiting_bytes: log.bytes_above_high_watermark(),
                segments: log.segments.iter().map(|segment| (segment.base, segment.size)).collect(),
                epochs: log.epochs().clone(),
            }
        })
    }

    /// See [`crate::PartitionLog::local_expired_before`].
    pub(crate) async fn expired_before(self: &Rc<Self>, id: PartitionId, policy: Policy) -> Result<Offset, ReadError> {
        let partition = self.loader.loaded(id).await?;
        self.close_overdue(&partition, policy);
        Ok(Offset(self.due_start(&partition, policy).await?.unwrap_or(0)))
    }

    /// Returns where the log would begin after `policy` was applied; `None` if nothing is known to be due.
    async fn due_start(self: &Rc<Self>, partition: &Rc<Partition>, policy: Policy) -> Result<Option<i64>, ReadError> {
        let mut times = FileTimes::default();
        loop {
            let (now_ms, spec) = (self.common.rt.wall_ms(), partition.spec.borrow().clone());
            let decide = |log: &mut Log| plan_for(now_ms, &spec, policy, facts(log, &times.segments(log, now_ms)));
            let is_read = match partition.with(decide) {
                Some(Plan::Delete { start, .. }) => return Ok(Some(start)),
                None | Some(Plan::Keep { .. }) => false,
                Some(Plan::Read { base }) if is_rebuilding(partition, base) => false,
                Some(Plan::Read { base }) if has_no_times(partition, base) => {
                    self.read_file_time(partition, base, &mut times).await.map_err(store_failed)?
                }
                Some(Plan::Read { base }) => self.storage.indexes.largest_timestamp(partition, base).await?.is_some(),
            };
            if !is_read {
                return Ok(None);
            }
        }
    }

    /// See [`crate::PartitionLog::advance_local_start`].
    pub(crate) async fn advance_local_start(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: i64,
    ) -> Result<(), ReadError> {
        let partition = self.loader.loaded(id).await?;
        check_leads(&partition, epoch)?;
        if partition.with(|log| log.end() == start && log.segments.active().size > 0) == Some(true) {
            self.storage.segments.roll_if_possible(&partition, start).await.map_err(read_failed)?;
            check_leads(&partition, epoch)?;
        }
        self.begin_at(&partition, start).await.map_err(store_failed)
    }
}

/// Fails unless the log is tiered, leads in this epoch, and stays on this shard.
pub(crate) fn check_leads(partition: &Partition, epoch: LeaderEpoch) -> Result<(), ReadError> {
    let spec = partition.spec.borrow();
    let leads = spec.role != Role::Follower && spec.leader_epoch == epoch && !partition.leaving.get();
    if leads && spec.config.tiering.is_some() { Ok(()) } else { Err(not_leader().into()) }
}
