//! Limits the size of the journal, so that a restart after a crash takes no longer than `coreline.recovery.max.ms`.
//!
//! The limit is calculated when all partitions are assigned and whenever a lap begins, from what such a restart would
//! have to recover ([`coreline_formats::log::recovery_time`]). Above the limit, the batches of the oldest lap are flushed
//! to segments, with pauses, like other flushes that nobody waits for. A quarter above the limit, they are flushed as
//! fast as possible. Laps are only freed as a whole, so the limit is at least one file.
//!
//! If the partitions alone take longer than a restart may, no journal is short enough. Its flushes then keep their
//! pauses: they would only hold up the clients.

use coreline_formats::log::recovery_time::{RecoveryCosts, Remains};
use std::cell::Cell;
use std::time::Duration;

/// The maximum size of the journal, and the measured costs of a recovery.
#[derive(Debug)]
pub(super) struct SizeLimit {
    costs: RecoveryCosts,
    journal_bytes: Cell<u64>,
    /// A restart can be fast enough, if only the journal is short.
    can_be_met: Cell<bool>,
}

impl SizeLimit {
    pub(super) fn new(costs: RecoveryCosts) -> Self {
        Self { costs, journal_bytes: Cell::new(u64::MAX), can_be_met: Cell::new(true) }
    }

    /// Returns true if a restart that takes at most `target` has time to read a journal.
    pub(super) fn leaves_time(&self, target: Duration, remains: Remains) -> bool {
        self.costs.journal_bytes_max(target, remains) > 0
    }

    /// Calculates the limit again for a restart that takes at most `target`. The limit is at least `least` bytes.
    pub(super) fn plan(&self, target: Duration, remains: Remains, least: u64) {
        let bytes = self.costs.journal_bytes_max(target, remains).max(least);
        self.journal_bytes.set(bytes);
        self.can_be_met.set(self.leaves_time(target, remains));
        let estimate = self.costs.estimate(remains);
        tracing::debug!(?remains, ?estimate, journal_bytes_max = bytes, "recovery is planned");
    }

    /// Returns true if a journal of this size is above the limit.
    pub(super) fn is_long(&self, bytes: u64) -> bool {
        bytes > self.journal_bytes.get()
    }

    /// Returns true if a journal of this size is more than a quarter above the limit: flushes must not pause.
    pub(super) fn is_too_long(&self, bytes: u64) -> bool {
        let share = self.journal_bytes.get();
        self.can_be_met.get() && bytes > share.saturating_add(share / 4)
    }
}

/// Returns the size of a journal file: `asked`, reduced if a restart could not read a ring of such files within
/// `target`, but not below `least`.
pub(super) fn file_bytes(costs: &RecoveryCosts, target: Duration, files: usize, asked: u64, least: u64) -> u64 {
    let share = costs.journal_bytes_max(target, Remains::default()) / files as u64;
    let block = coreline_io::BLOCK as u64;
    asked.min(share.max(least).next_multiple_of(block))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushes_hurry_only_if_that_makes_a_start_fast_enough() {
        let (limit, journal_bytes) = (SizeLimit::new(RecoveryCosts::default()), 1 << 40);
        for (partitions, hurry) in [(1_000, true), (100_000, false)] {
            limit.plan(Duration::from_secs(1), Remains { known: partitions, ..Remains::default() }, 1 << 20);
            let found = (limit.is_long(journal_bytes), limit.is_too_long(journal_bytes));
            assert_eq!(found, (true, hurry), "{partitions} partitions");
        }
    }
}
