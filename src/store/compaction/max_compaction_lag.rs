//! Rolls the active segment when its first record reaches `max.compaction.lag.ms`, also if no further record comes.

use crate::compaction::{CleanError, Compactor};
use crate::partition::Partition;
use coreline_formats::log::compaction::Assessment;
use coreline_formats::log::log_config::LogConfig;
use std::rc::Rc;

/// The least time between 2 such rolls of a partition.
const PAUSE_MS_MIN: i64 = 1000;

impl Compactor {
    /// Determines what can be cleaned in a partition, after a roll if that is due.
    pub(super) async fn assess_with_deadline(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        config: &LogConfig,
    ) -> Result<(Assessment, u64), CleanError> {
        let lag_ms = config.max_compaction_lag_ms;
        if lag_ms == i64::MAX {
            return self.assess_partition(partition, config).await;
        }
        self.loader.load(partition).await.map_err(|e| CleanError::Later(e.message))?;
        let active = partition.with(|log| (log.segments.active().first_timestamp, log.end()));
        let ((first_ms, end), now_ms) = (active.ok_or(CleanError::Changed)?, self.common.rt.wall_ms());
        let after = |time_ms: i64| time_ms.saturating_add(lag_ms.max(PAUSE_MS_MIN));
        // Whatever their timestamps say, the records have arrived since the last roll. A backfill must not cause one in each round.
        let rolled_ms = self.storage.cleaner_queue.rolled_ms.borrow().get(&partition.id).copied();
        let mut due_ms = after(first_ms.map_or(now_ms, |first_ms| first_ms.max(rolled_ms.unwrap_or(i64::MIN))));
        if due_ms <= now_ms {
            // If appends are in progress, they roll the segment themselves, or the next check finds the partition quiet.
            if self.storage.segments.roll_at(partition, end).await.map_err(|e| self.clean_failed(&e))? {
                self.storage.cleaner_queue.rolled_ms.borrow_mut().insert(partition.id, now_ms);
            }
            due_ms = now_ms + PAUSE_MS_MIN;
        }
        let (mut found, generation) = self.assess_partition(partition, config).await?;
        found.look_again_ms = Some(found.look_again_ms.map_or(due_ms, |at| at.min(due_ms)));
        Ok((found, generation))
    }
}
