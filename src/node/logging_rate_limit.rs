//! Limits how many lines the log of a node gets about something that may happen thousands of times a second.

use std::time::Duration;

/// At most so many lines within a period, which begins with its first line. Times are those of any clock that never goes
/// back.
#[derive(Debug)]
pub struct LineLimit {
    lines_max: u32,
    period: Duration,
    begun: Duration,
    /// Lines in this period; 0 before the first one begins.
    lines: u32,
    /// How often there was no line in this period.
    pub(crate) left_out: u64,
}

impl LineLimit {
    /// Allows `lines_max` lines in each `period`.
    pub const fn new(lines_max: u32, period: Duration) -> Self {
        Self { lines_max, period, begun: Duration::ZERO, lines: 0, left_out: 0 }
    }

    /// Counts something that has happened some times, of which one may get a line. Returns whether it does, and how often
    /// there was none in the last period if a new one begins.
    pub fn count(&mut self, now: Duration, times: u64) -> (bool, u64) {
        let mut left_out_before = 0;
        if self.lines == 0 || self.rest(now).is_zero() {
            left_out_before = self.left_out;
            *self = Self { begun: now, ..Self::new(self.lines_max, self.period) };
        }
        let has_line = self.lines < self.lines_max;
        self.lines += u32::from(has_line);
        self.left_out += times - u64::from(has_line);
        (has_line, left_out_before)
    }

    /// Returns how long the period still lasts.
    pub(crate) fn rest(&self, now: Duration) -> Duration {
        self.period.saturating_sub(now.saturating_sub(self.begun))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_has_a_limited_number_of_lines_and_the_next_one_tells_the_rest() {
        let at = Duration::from_secs;
        let mut limit = LineLimit::new(10, at(60));
        let lines = (0..15).filter(|second| limit.count(at(5 + second), 1).0).count();
        assert_eq!((lines, limit.left_out), (10, 5));
        assert_eq!(limit.rest(at(20)), at(45));
        assert_eq!(limit.count(at(64), 3), (false, 0));
        assert_eq!(limit.count(at(65), 3), (true, 8), "one of three has a line");
        assert_eq!(limit.count(at(66), 1), (true, 0), "the number is told once");
        assert_eq!(limit.count(at(500), 1), (true, 2));
        assert_eq!(limit.count(at(600), 1), (true, 0));
    }
}
