//! Decides what follows from a failed cleaning: a retry, or a partition that is marked uncleanable.

use super::{CleanError, Compactor};
use crate::partition::Partition;
use coreline_io::IoErrorKind;
use std::rc::Rc;
use std::time::Duration;

/// The shortest wait after a failed attempt, even if `log.cleaner.backoff.ms` is less.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);

impl Compactor {
    pub(super) fn clean_failed(&self, error: &coreline_io::IoError) -> CleanError {
        match error.kind {
            IoErrorKind::StorageFull => CleanError::NoSpace(error.to_string()),
            _ => CleanError::Uncleanable(error.to_string()),
        }
    }

    pub(super) fn give_up(&self, partition: &Rc<Partition>, error: CleanError) {
        if matches!(error, CleanError::Uncleanable(_)) {
            self.storage.cleaner_queue.cancel_request(partition.id);
        }
        if let CleanError::NoSpace(why) = &error {
            self.storage.cleaner_queue.obstruct_request(partition.id, why);
        }
        // Without a minimum wait, a backoff of 0 would make the cleaner retry in a tight loop. Other tasks, such as the
        // index rebuild that it waits for, would not run.
        let backoff = self.settings.borrow().backoff.max(RETRY_AFTER_MIN);
        let later = self.common.rt.wall_ms().saturating_add(backoff.as_millis() as i64);
        match error {
            CleanError::Changed => self.storage.cleaner_queue.postpone(partition.id, later),
            CleanError::Later(why) | CleanError::NoSpace(why) => {
                tracing::warn!(partition = %partition.dir_name(), why, "failed to compact the partition; will retry");
                if self.common.partitions.get_active(partition.id).is_some() {
                    self.storage.cleaner_queue.failing.failed(partition, why);
                }
                self.storage.cleaner_queue.postpone(partition.id, later);
            }
            CleanError::Uncleanable(why) => {
                let known =
                    self.common.partitions.get_active(partition.id).filter(|p| p.spec.borrow().config.compacted);
                if !self.common.lifecycle.is_open() || known.is_none() {
                    return;
                }
                tracing::error!(partition = %partition.dir_name(),
                    why,
                    "failed to compact the partition; will not retry until a restart or a change of its configuration"
                );
                let next_step = "repair the cause, then run coreline log compact or restart the broker";
                self.storage.cleaner_queue.failing.given_up(partition, &why, next_step);
                self.storage.cleaner_queue.mark_uncleanable(partition.id, why);
            }
        }
    }
}
