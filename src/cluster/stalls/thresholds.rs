//! The durations from which a write, an acknowledgement or a core counts as slow, hung or dead.

use std::time::Duration;

/// The durations at which a delay counts as a stall. The examples are for the default of 250 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds(Duration);

impl Thresholds {
    /// Creates the thresholds for a value of `coreline.stall.threshold.ms`.
    pub const fn from_millis(threshold_ms: i64) -> Self {
        Self(Duration::from_millis(threshold_ms.unsigned_abs()))
    }

    /// A write or an acknowledgement that takes this long is slow: 250 ms.
    pub const fn slow(self) -> Duration {
        self.0
    }

    /// A single write that takes this long costs its broker the leadership of its partitions: 750 ms.
    pub(crate) fn very_slow(self) -> Duration {
        self.0 * 3
    }

    /// A write that takes this long hangs: 1.25 s. The elections at [`Self::very_slow`] make every node write metadata,
    /// so by now the other nodes have reported whether their disks are just as slow.
    pub fn hung(self) -> Duration {
        self.0 * 5
    }

    /// A leader is silent if it takes this much longer than `replica.fetch.wait.max.ms` to respond: 500 ms.
    pub fn silent(self) -> Duration {
        self.0 * 2
    }

    /// A core that does not respond for this long has stopped: 1 s.
    pub fn stopped(self) -> Duration {
        self.0 * 4
    }

    /// A node of a cluster exits when one of its cores has been stopped for this long: 10 s.
    pub fn dead(self) -> Duration {
        self.0 * 40
    }

    /// The same for a core that is busy: 5 minutes. Then it is probably in an endless loop. Before that, an exit would not
    /// help: the client would send the same request to the next node.
    pub fn endless(self) -> Duration {
        self.0 * 1200
    }

    /// The interval between two checks of a node's cores: 200 ms, and never more, because checks also renew leases.
    pub fn check_interval(self) -> Duration {
        (self.0 * 4 / 5).min(Duration::from_millis(200))
    }
}
