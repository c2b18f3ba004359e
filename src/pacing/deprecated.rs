//! What earlier releases exported, on top of what has replaced it. Nothing in the product calls it.

#![allow(missing_docs, reason = "each deprecation names the item that has the documentation")]

use crate::rate_limiter::RateLimiter;
use std::time::Duration;

impl RateLimiter {
    #[deprecated(note = "use `book`")]
    pub fn passed(&mut self, now: Duration, bytes: u64) {
        self.book(now, bytes);
    }
}

#[cfg(test)]
mod tests {
    #![allow(deprecated)]

    use super::*;

    #[test]
    fn bytes_that_have_passed_delay_the_next() {
        let mut throttle = RateLimiter::new(1000);
        throttle.passed(Duration::ZERO, 500);
        assert_eq!(throttle.wait(Duration::from_millis(100)), Duration::from_millis(400));
    }
}
