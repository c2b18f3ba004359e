//! Keeps a cleaning within the memory and the rate that [all cleaners of the node share](crate::SharedCleaner).
//!
//! Both waits may be long. They end as soon as the cleaning is outdated, because deletions and moves wait for it.

use crate::compaction::clean::Job;
use crate::compaction::{CleanError, Compactor};
use crate::shared::shared_cleaner::Loan;
use coreline_formats::log::compaction::OffsetMap;
use std::time::Duration;

/// How often a waiting cleaner checks whether it may go on, or must give up.
const CHECKED_EVERY: Duration = Duration::from_millis(20);
/// The longest time for which one read or write uses the rate, however low that is.
const COST_SECONDS_MAX: u64 = 60;

impl Compactor {
    /// Waits for the memory of a map for `records` records. The loan must outlive the map.
    pub(super) async fn borrow_map(&self, job: &Job, records: u64) -> Result<(Loan, OffsetMap), CleanError> {
        let options = self.settings.borrow().clone();
        let (buffer, load_factor) = (options.dedupe_buffer_bytes, options.load_factor);
        let bytes = OffsetMap::bytes_needed(buffer, load_factor, records);
        let loan = self.shared.request(bytes, buffer.saturating_mul(options.dedupe_buffers));
        while !loan.is_granted() {
            self.common.rt.sleep(CHECKED_EVERY).await;
            self.check_still_valid(job)?;
        }
        let seed = (self.common.rt.next_u64(), self.common.rt.next_u64());
        Ok((loan, OffsetMap::new(buffer, load_factor, records, seed)))
    }

    /// Counts `bytes` that were read or written, and waits until the rate allows more
    /// (`log.cleaner.io.max.bytes.per.second`).
    pub(super) async fn throttle(&self, job: &Job, bytes: usize) -> Result<(), CleanError> {
        // The default, the largest floating-point number, becomes the rate without a limit.
        let (rate, now) = ((self.settings.borrow().bytes_per_second as u64).max(1), self.common.rt.now());
        self.shared.rate().set_rate(now.since_start(), rate);
        let bytes = (bytes as u64).min(rate.saturating_mul(COST_SECONDS_MAX));
        let until = now.plus(self.shared.rate().book(now.since_start(), bytes).begins_in);
        while self.common.rt.now() < until {
            self.common.rt.sleep(until.since(self.common.rt.now()).min(CHECKED_EVERY)).await;
            self.check_still_valid(job)?;
        }
        Ok(())
    }
}
