//! The line with which restores show their progress.

use coreline_client::balance::time_in_words;
use coreline_client::in_words::bytes;
use std::time::Duration;

/// Each pair is a number of partitions and of bytes.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) total: (usize, u64),
    /// What an earlier run has restored.
    pub(super) skipped: (usize, u64),
    pub(super) done: (usize, u64),
}

impl Progress {
    /// The time left is that of the bytes, at the rate of this run. Without bytes left, it is that of the partitions.
    pub(super) fn line(self, elapsed: Duration) -> String {
        let Self { total, skipped, done } = self;
        let (past, left) = match total.1 - done.1 {
            0 => ((done.0 - skipped.0) as f64, (total.0 - done.0) as f64),
            left => ((done.1 - skipped.1) as f64, left as f64),
        };
        let time =
            Duration::try_from_secs_f64((elapsed.as_secs_f64() * left / past).ceil()).ok().filter(|_| left > 0.0);
        let time = time.map(|time| format!(", about {} left", time_in_words(time))).unwrap_or_default();
        format!("Restored {} of {} partitions, {} of {}{time}", done.0, total.0, bytes(done.1), bytes(total.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_does_not_count_what_an_earlier_run_has_restored() {
        let line =
            |done, seconds| Progress { total: (9, 900), skipped: (5, 500), done }.line(Duration::from_secs(seconds));
        assert_eq!(line((5, 500), 0), "Restored 5 of 9 partitions, 500 B of 900 B");
        assert_eq!(line((6, 600), 10), "Restored 6 of 9 partitions, 600 B of 900 B, about 30 s left");
        assert_eq!(line((7, 900), 10), "Restored 7 of 9 partitions, 900 B of 900 B, about 10 s left");
        assert_eq!(line((9, 900), 10), "Restored 9 of 9 partitions, 900 B of 900 B");
    }
}
