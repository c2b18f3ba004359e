//! The pauses between the attempts of something that keeps failing.

use std::time::Duration;

/// Exponential backoff: each pause is twice as long as the one before, up to a limit.
///
/// ```text
/// first 10 ms, longest 50 ms:   10, 20, 40, 50, 50, … and after a reset 10 again
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    /// `first ≤ next ≤ longest`
    next: Duration,
}

impl Backoff {
    /// Creates the backoff for a first attempt. No pause exceeds `longest`, not even the first one.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        let first = if first.as_nanos() < longest.as_nanos() { first } else { longest };
        Self { first, longest, next: first }
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        let doubled = self.next.saturating_mul(2).min(self.longest);
        std::mem::replace(&mut self.next, doubled)
    }

    /// Begins again with the first pause, after a success.
    pub const fn reset(&mut self) {
        self.next = self.first;
    }

    /// Takes back one failure, after a success of one of several tasks that share the backoff.
    pub fn relax(&mut self) {
        self.next = (self.next / 2).max(self.first);
    }

    /// Returns true if the failures have lasted so long that the pauses no longer grow.
    pub fn is_at_longest(&self) -> bool {
        self.next == self.longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(50));
        let steps = [(); 5].map(|()| (backoff.is_at_longest(), backoff.next_pause().as_millis()));
        assert_eq!(steps, [(false, 10), (false, 20), (false, 40), (true, 50), (true, 50)]);
        backoff.relax();
        assert_eq!(backoff.next_pause().as_millis(), 25);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_millis(), 10);
        assert_eq!(Backoff::new(Duration::MAX, Duration::from_secs(1)).next_pause().as_secs(), 1);
    }
}
