//! Repeats a blocking call during an outage.

use std::time::{Duration, Instant};

/// Repeats `attempt`, with a pause each time, while its result `may_change` and the deadline has not passed. Returns the last
/// result.
pub fn retry<T>(
    deadline: Instant,
    pause: Duration,
    mut attempt: impl FnMut() -> T,
    may_change: impl Fn(&T) -> bool,
) -> T {
    loop {
        let result = attempt();
        if !may_change(&result) || Instant::now() >= deadline {
            return result;
        }
        std::thread::sleep(pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_end_with_a_final_result_or_at_the_deadline() {
        for (seconds, expected) in [(3600, 3), (0, 1)] {
            let (deadline, mut attempts) = (Instant::now() + Duration::from_secs(seconds), 1..);
            assert_eq!(retry(deadline, Duration::ZERO, || attempts.next(), |n| *n < Some(3)), Some(expected));
        }
    }
}
