//! Logs rebalances of groups: one line each, but only so many a minute, because thousands of groups may rebalance
//! together.

use crate::logging_rate_limit::LineLimit;
use coreline_coordinators::groups::Rebalance;
use coreline_io::Monotonic;
use std::cell::RefCell;
use std::time::Duration;

/// The period for which lines are counted.
const PERIOD: Duration = Duration::from_secs(60);
/// The most lines in a period.
const LINES_MAX: u32 = 60;

/// The lines of the current period. One for each shard.
#[derive(Debug)]
pub(super) struct RebalanceLog(RefCell<LineLimit>);

impl Default for RebalanceLog {
    fn default() -> Self {
        Self(RefCell::new(LineLimit::new(LINES_MAX, PERIOD)))
    }
}

impl RebalanceLog {
    /// Logs a rebalance that was completed at `now`, unless the period has too many lines.
    pub(super) fn add(&self, now: Monotonic, rebalance: &Rebalance) {
        let (has_line, left_out) = self.0.borrow_mut().count(now.since_start(), 1);
        if left_out > 0 {
            tracing::info!("{left_out} more group rebalances were not logged");
        }
        if has_line {
            let Rebalance { group, generation, members, client } = rebalance;
            let (client_id, client) = client.as_ref().map(|(id, host)| (&**id, host.trim_start_matches('/'))).unzip();
            tracing::info!(group = &**group, generation, members, client, client_id, "group rebalanced");
        }
    }
}
