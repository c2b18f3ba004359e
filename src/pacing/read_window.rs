//! Decides how many bytes a shard may be reading from a disk on which producers commit.
//!
//! Reads may double the latency of a commit, or add `DELAY_MIN` if that is more. Readers and heavy producers thus get about
//! half of the device each. The window shrinks after each commit that took longer, and grows slowly after each other one.
//!
//! The latency to compare with is that of commits without reads. It changes with the producers' load, so where readers never
//! pause, it is probed: up to `PROBES` of every `PERIOD` commits run beside the smallest window.

use std::time::Duration;

/// Readers keep this much, however slow the commits are.
const BYTES_MIN: usize = 256 << 10;
const BYTES_AT_FIRST: usize = 1 << 20;
/// At a latency of 1 ms, this is more than a core can send.
const BYTES_MAX: usize = 8 << 20;
const DELAY_MIN: Duration = Duration::from_millis(1);
/// The window applies for this long after a commit.
const APPLIES_FOR: Duration = Duration::from_secs(1);
/// The fractions by which the window changes. With these, about 80 % of the commits are in time.
const SHRINKS_BY: usize = 8;
const GROWS_BY: usize = 32;
/// The number of commits over which the latency is averaged.
const AVERAGED: u32 = 4;
const PERIOD: u32 = 32;
/// Only the last of them counts: the others wait for earlier reads.
const PROBES: u32 = 3;

/// See the [module](self).
#[derive(Clone, Copy, Debug)]
pub struct ReadWindow {
    bytes: usize,
    undisturbed: Duration,
    /// The number of commits since `undisturbed` was last measured.
    disturbed: u32,
    applies_until: Duration,
}

impl Default for ReadWindow {
    fn default() -> Self {
        Self { bytes: BYTES_AT_FIRST, undisturbed: Duration::ZERO, disturbed: 0, applies_until: Duration::ZERO }
    }
}

impl ReadWindow {
    /// Returns the bytes that may be in flight.
    pub fn bytes(&self, now: Duration) -> usize {
        match now < self.applies_until {
            true if self.disturbed >= PERIOD - PROBES => BYTES_MIN,
            true => self.bytes,
            false => BYTES_MAX,
        }
    }

    /// Notes a commit that has just ended. `read_bytes` is the most that was in flight meanwhile.
    pub fn committed(&mut self, now: Duration, took: Duration, read_bytes: usize) {
        self.applies_until = now + APPLIES_FOR.max(took);
        let allowed = self.undisturbed + self.undisturbed.max(DELAY_MIN);
        self.disturbed += 1;
        if read_bytes <= BYTES_MIN || self.disturbed == PERIOD {
            self.disturbed = 0;
            // One stall of the device must not pass for its usual latency.
            self.undisturbed = (self.undisturbed * (AVERAGED - 1) + took.min(2 * allowed)) / AVERAGED;
        }
        if read_bytes > 0 && took > allowed {
            self.bytes = (self.bytes - self.bytes / SHRINKS_BY).max(BYTES_MIN);
        } else if read_bytes >= self.bytes / 2 {
            self.bytes = (self.bytes + self.bytes / GROWS_BY).min(BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commits on a device that serves a full window of reads first. Returns the mean delay by reads in µs, once that is steady.
    fn delay(window: &mut ReadWindow, commit_us: u64, bytes_per_us: u64) -> u64 {
        let commit = |_| {
            let bytes = window.bytes(Duration::ZERO);
            let delay = bytes as u64 / bytes_per_us;
            window.committed(Duration::ZERO, Duration::from_micros(commit_us + delay), bytes);
            delay
        };
        (0..1000).map(commit).collect::<Vec<_>>()[500..].iter().sum::<u64>() / 500
    }

    #[test]
    fn reads_get_the_allowed_delay_on_any_device() {
        for (commit_us, bytes_per_us, expected) in [(100, 3000, 1000), (5000, 1000, 5000), (20_000, 150, 20_000)] {
            let mut window = ReadWindow::default();
            (0..100).for_each(|_| window.committed(Duration::ZERO, Duration::from_micros(commit_us), 0));
            let found = delay(&mut window, commit_us, bytes_per_us);
            assert!(
                (expected * 8 / 10..expected * 12 / 10).contains(&found),
                "{found} µs beside commits of {commit_us}"
            );
        }
    }

    #[test]
    fn the_window_follows_a_load_that_changes_while_readers_never_pause() {
        let mut window = ReadWindow::default();
        for (commit_us, expected) in [(200, 500..1500), (5000, 3000..6500), (200, 500..1500)] {
            let found = delay(&mut window, commit_us, 1000);
            assert!(expected.contains(&found), "{found} µs beside commits of {commit_us}");
        }
    }

    #[test]
    fn an_unused_window_does_not_grow_and_an_idle_disk_has_none() {
        let mut window = ReadWindow::default();
        (0..1000).for_each(|_| window.committed(Duration::ZERO, Duration::from_micros(100), 4096));
        assert_eq!((window.bytes(Duration::ZERO), window.bytes(APPLIES_FOR)), (BYTES_AT_FIRST, BYTES_MAX));
    }
}
