//! Logs and counts the violations of policies. The log is the only place that tells of those which policies allow, and of the
//! reason why a topic was not created automatically.

use coreline_cluster::controller::commands::Violations;
use coreline_node::logging_rate_limit::LineLimit;
use std::time::Duration;

/// The most lines in a minute, for refused changes and for allowed ones each.
const LINES_MAX: u32 = 60;

/// The violations that this node has found as the active controller.
#[derive(Debug)]
pub(super) struct ViolationLog {
    /// The numbers of refused and of allowed changes.
    pub(super) counts: [u64; 2],
    /// A client that retries a refused change must not displace the others.
    limits: [LineLimit; 2],
}

impl ViolationLog {
    pub(super) fn new() -> Self {
        Self { counts: [0; 2], limits: [(); 2].map(|()| LineLimit::new(LINES_MAX, Duration::from_secs(60))) }
    }

    pub(super) fn note(&mut self, now: Duration, Violations { refused, warned, lines }: Violations) {
        self.counts = [self.counts[0] + refused, self.counts[1] + warned];
        let mut unnamed = refused + warned - lines.len() as u64;
        for line in lines {
            let (has_line, left_out) =
                self.limits[usize::from(warned > 0)].count(now, 1 + std::mem::take(&mut unnamed));
            if left_out > 0 {
                tracing::warn!("{left_out} more violations of policies were not logged");
            }
            if has_line {
                tracing::warn!("{line}");
            }
        }
    }
}
