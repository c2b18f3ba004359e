//! Detects nodes that are stalled but not dead: a hung or slow disk, a stopped core, a paused process. Pure: the drivers
//! are `broker/replication/leading/stalled_followers.rs` and `broker/controller/stall_watch.rs`.
//!
//! ```text
//! leader      a follower owes an acknowledgement for too long ──▶ it leaves the ISR          `followers`
//! each node   a write or a core takes too long, a leader is silent ──▶ a report              `self_check`
//! controller  one node is much slower than its peers ──▶ other replicas lead, it leaves ISRs  `verdicts`
//! ```
//!
//! Each judgement is relative to the other nodes, so no node is removed when all are slow alike. None of this affects
//! safety: the outcome is an ordinary election or ISR change.
//!
//! | file | job |
//! | --- | --- |
//! | `write_times` | measures the writes that clients wait for |
//! | `followers` | a leader compares its followers |
//! | `self_check` | a node turns the measurements of its cores into a report |
//! | `verdicts` | the active controller compares the reports |
//! | `probation` | how long a node stays out after a stall |
//! | `slowest` | the longest duration of the last seconds |

pub mod followers;
mod probation;
pub mod self_check;
mod slowest;
pub mod verdicts;
pub mod write_times;

use std::time::Duration;

/// The setting from which all [`Thresholds`] follow.
pub const THRESHOLD_KEY: &str = "coreline.stall.threshold.ms";

/// The durations at which a delay counts as a stall. The examples are for the default of 250 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds(Duration);

impl Thresholds {
    /// Creates the thresholds for a value of [`THRESHOLD_KEY`].
    #[must_use]
    pub const fn from_millis(threshold_ms: i64) -> Self {
        Self(Duration::from_millis(threshold_ms.unsigned_abs()))
    }

    /// A write or an acknowledgement that takes this long is slow: 250 ms.
    #[must_use]
    pub const fn slow(self) -> Duration {
        self.0
    }

    /// A single write that takes this long costs its broker the leadership of its partitions: 750 ms.
    #[must_use]
    pub fn very_slow(self) -> Duration {
        self.0 * 3
    }

    /// A write that takes this long hangs: 1.25 s. The elections at [`Self::very_slow`] make every node write metadata,
    /// so by now the other nodes have reported whether their disks are just as slow.
    #[must_use]
    pub fn hung(self) -> Duration {
        self.0 * 5
    }

    /// A leader is silent if it takes this much longer than `replica.fetch.wait.max.ms` to respond: 500 ms.
    #[must_use]
    pub fn silent(self) -> Duration {
        self.0 * 2
    }

    /// A core that does not respond for this long has stopped: 1 s.
    #[must_use]
    pub fn stopped(self) -> Duration {
        self.0 * 4
    }

    /// A node of a cluster exits when one of its cores has been stopped for this long: 10 s.
    #[must_use]
    pub fn dead(self) -> Duration {
        self.0 * 40
    }

    /// The same for a core that is busy: 5 minutes. Then it is probably in an endless loop. Before that, an exit would not
    /// help: the client would send the same request to the next node.
    #[must_use]
    pub fn endless(self) -> Duration {
        self.0 * 1200
    }

    /// The interval between two checks of a node's cores: 200 ms, and never more, because checks also renew leases.
    #[must_use]
    pub fn check_interval(self) -> Duration {
        (self.0 * 4 / 5).min(Duration::from_millis(200))
    }
}

/// What a leader or the active controller holds against a broker, from the mildest to the most severe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Nothing.
    #[default]
    Healthy,
    /// It was slow or stalled a short time ago. It joins an ISR only where too few replicas are in sync without it.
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
