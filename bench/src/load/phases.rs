//! The time of a run, in nanoseconds since its start.

use super::Workload;
use std::time::{Duration, Instant};

/// The phases of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phases {
    start: Instant,
    /// The end of the warm-up.
    pub(super) measure_from: u64,
    /// `u64::MAX` if the time does not end the run.
    pub(super) end: u64,
}

impl Phases {
    /// Starts a run whose end is not known in advance.
    pub(super) fn open_ended(warmup_seconds: f64) -> Self {
        Self { start: Instant::now(), measure_from: (warmup_seconds * 1e9) as u64, end: u64::MAX }
    }

    /// Starts the run of a workload. One that ends after a number of bytes has no warm-up and no time limit.
    pub(super) fn new(workload: &Workload) -> Self {
        match workload.bytes {
            0 => Self { end: ((workload.warmup + workload.seconds) * 1e9) as u64, ..Self::open_ended(workload.warmup) },
            _ => Self::open_ended(0.0),
        }
    }

    pub(super) fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    pub(super) fn sleep_until(&self, nanos: u64) {
        let now = self.now();
        if nanos > now {
            std::thread::sleep(Duration::from_nanos(nanos - now));
        }
    }
}
