//! The monotonic clock of a real machine.
//!
//! A request reads it about 10 times. `Instant` keeps seconds and nanoseconds apart, and its checked arithmetic takes as
//! many instructions as the read itself. A [`Monotonic`] is one integer.

use crate::runtime::Monotonic;
use std::sync::LazyLock;

/// The first reading. All shards count from it, so that their times can be compared.
static START_NANOS: LazyLock<u64> = LazyLock::new(nanos_since_boot);

/// Returns the current time.
#[inline]
pub(crate) fn now() -> Monotonic {
    let start = *START_NANOS;
    Monotonic { nanos: nanos_since_boot().saturating_sub(start) }
}

/// Reads the clock that `Instant` and the kernel's timeouts use, too.
#[inline]
fn nanos_since_boot() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes one `timespec`, which is live.
    #[allow(unsafe_code)]
    let result = unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) };
    assert!(result == 0, "Linux has a monotonic clock");
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    #[test]
    fn the_clock_runs_like_that_of_the_standard_library() {
        let pause = Duration::from_millis(5);
        let outer = Instant::now();
        let began = now();
        std::thread::sleep(pause);
        let took = now().since(began);
        assert!(pause <= took && took <= outer.elapsed(), "{took:?}");
    }
}
