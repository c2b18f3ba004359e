//! Estimates what a restart would have to recover if the process died now. The journal may only be as long as a restart
//! has time to read.

use crate::journal::Journal;
use crate::partition::Log;
use coreline_formats::log::recovery_time::Remains;

/// An estimate looks at so many partitions at most: a group commit waits for it.
const SAMPLE_MAX: usize = 2048;

impl Journal {
    /// Returns what a restart would have to recover if the process died now.
    pub(crate) fn remains(&self) -> Remains {
        let unknown = self.common.partitions.estimate_count(SAMPLE_MAX, |partition| {
            // A group commit waits for this, so a packed log counts like one that is not loaded.
            !partition.has_checkpoint.get() && partition.with_unless_packed(|log| is_empty(log)) != Some(true)
        });
        let known = self.common.partitions.len() - unknown;
        Remains { journal_bytes: self.held_bytes(), known: known as u64, unknown: unknown as u64 }
    }

    /// Calculates again how long the journal may be.
    pub(crate) fn plan_recovery(&self) {
        let target = self.common.options.recovery_max;
        // A group commit waits for this. If there are too many partitions even where all have a state, it looks at none.
        let at_best = Remains { known: self.common.partitions.len() as u64, ..Remains::default() };
        let remains = if self.size_limit.leaves_time(target, at_best) { self.remains() } else { at_best };
        self.size_limit.plan(target, remains, self.file_bytes());
    }

    /// Returns true if the journal is longer than its limit.
    pub(crate) fn is_long(&self) -> bool {
        self.size_limit.is_long(self.held_bytes())
    }

    /// Returns true if the journal is so far above its limit that flushes must not pause.
    pub(crate) fn is_too_long(&self) -> bool {
        self.size_limit.is_too_long(self.held_bytes())
    }
}

/// Returns true if nothing of the log is on disk: a load would find no directory.
fn is_empty(log: &Log) -> bool {
    log.segments.iter().all(|s| !s.is_on_disk())
}
