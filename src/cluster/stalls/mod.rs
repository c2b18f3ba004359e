//! Detects nodes that are stalled but not dead: a hung or slow disk, a stopped core, a paused process. Pure: the drivers
//! are `node/replication/leading/stalled_followers.rs` and `controller/stall_watch.rs`.
//!
//! ```text
//! leader      a follower owes an acknowledgement for too long ──▶ it leaves the ISR          `slow_follower_detection`
//! each node   a write or a core takes too long, a leader is silent ──▶ a report              `self_check`
//! controller  one node is much slower than its peers ──▶ other replicas lead, it leaves ISRs  `slow_broker_verdicts`
//! ```
//!
//! Each judgement is relative to the other nodes, so no node is removed when all are slow alike. None of this affects
//! safety: the outcome is an ordinary election or ISR change.
//!
//! | file | job |
//! | --- | --- |
//! | `write_times` | measures the writes that clients wait for |
//! | `slow_follower_detection` | a leader compares its followers |
//! | `self_check` | a node turns the measurements of its cores into a report |
//! | `missed_checks` | a core notices that the one which checks it has stopped |
//! | `slow_broker_verdicts` | the active controller compares the reports |
//! | `isr_rejoin_probation` | how long a follower stays out of the ISR after a stall |
//! | `leadership_probation` | how long a demoted broker gets no leadership back |
//! | `recurring_delays` | the delays that a node suffers again and again |
//! | `slowest` | the longest duration of the last seconds |
//! | `thresholds` | the durations from which a delay counts as a stall |

mod isr_rejoin_probation;
mod leadership_probation;
pub mod missed_checks;
mod recurring_delays;
pub mod self_check;
pub mod slow_broker_verdicts;
pub mod slow_follower_detection;
mod slowest;
mod thresholds;
pub mod write_times;

pub use thresholds::Thresholds;

use std::time::Duration;

/// What a leader or the active controller holds against a broker, from the mildest to the most severe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Nothing.
    #[default]
    Healthy,
    /// It was slow or stalled a short time ago. A leader adds it only to an ISR that needs it, and the active controller
    /// prefers other leaders.
    OnProbation,
    /// Other replicas should lead its partitions.
    Slow,
    /// It should also leave each ISR that is large enough without it.
    Stalled,
}

/// Returns the median, or the lower of the two middle values; zero if there is no value. With it, a second stalled node
/// does not hide the first one.
fn lower_median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len().saturating_sub(1) / 2).copied().unwrap_or_default()
}

#[cfg(test)]
const DEFAULT: Thresholds = Thresholds::from_millis(250);

#[cfg(test)]
const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}
