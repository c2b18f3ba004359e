//! When to fetch the keys of an identity provider again.
//!
//! ```text
//! fetched ───── every ─────▶ fetched   failed ─ retry_after ─▶ failed ─ twice that ─▶ … ─ retry_after_max ─▶
//!      └─ a token has an unknown key: at once, but not within hurry_after of the last time
//! ```

use coreline_pacing::backoff::Backoff;
use std::time::Duration;

/// No settings make the pauses shorter than this.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// No settings make them longer.
const PAUSE_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// The settings `sasl.oauthbearer.jwks.endpoint.…` about time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefreshTimes {
    /// `refresh.ms`.
    pub every: Duration,
    /// `retry.backoff.ms`.
    pub retry_after: Duration,
    /// `retry.backoff.max.ms`.
    pub retry_after_max: Duration,
    /// How often tokens with unknown keys can cause a fetch: anybody can make such tokens.
    pub hurry_after: Duration,
}

impl RefreshTimes {
    /// For keys in a file, which costs little to read.
    pub(crate) const OF_FILES: Self = Self {
        every: Duration::from_secs(10),
        retry_after: Duration::from_secs(1),
        retry_after_max: Duration::from_secs(10),
        hurry_after: PAUSE_MIN,
    };
}

/// See the [module](self). Times are those since the plan was made.
#[derive(Debug)]
pub struct RefreshPlan {
    times: RefreshTimes,
    /// When the keys were last fetched, or not; `None` before the first time.
    last: Option<Duration>,
    /// When to fetch them next.
    next: Duration,
    backoff: Backoff,
}

impl RefreshPlan {
    /// Begins with a fetch that is due.
    pub fn new(times: RefreshTimes) -> Self {
        Self {
            times,
            last: None,
            next: Duration::ZERO,
            backoff: Backoff::new(times.retry_after, times.retry_after_max),
        }
    }

    /// Returns how long to wait for the next fetch.
    pub fn wait(&self, now: Duration) -> Duration {
        self.next.saturating_sub(now)
    }

    /// Returns true if a token with an unknown key is a reason to fetch the keys now.
    pub fn may_hurry(&self, now: Duration) -> bool {
        self.last.is_none_or(|last| now.saturating_sub(last) >= self.times.hurry_after)
    }

    /// Notes that the keys were fetched, or that this has failed.
    pub fn fetched(&mut self, now: Duration, is_good: bool) {
        let pause = if is_good {
            self.backoff.reset();
            self.times.every
        } else {
            self.backoff.next_pause()
        };
        (self.last, self.next) = (Some(now), now + pause.clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// The defaults.
    const TIMES: RefreshTimes = RefreshTimes {
        every: ms(3_600_000),
        retry_after: ms(100),
        retry_after_max: ms(10_000),
        hurry_after: ms(10_000),
    };

    #[test]
    fn failures_are_tried_again_and_again_with_longer_pauses() {
        let mut plan = RefreshPlan::new(TIMES);
        let mut now = Duration::ZERO;
        assert_eq!(plan.wait(now), Duration::ZERO, "the first time is at once");
        plan.fetched(now, false);
        let pauses: Vec<u128> = (0..10)
            .map(|_| {
                let pause = plan.wait(now);
                now += pause;
                plan.fetched(now, false);
                pause.as_millis()
            })
            .collect();
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000, 10_000]);
        plan.fetched(now, true);
        assert_eq!(plan.wait(now + ms(600_000)), ms(3_000_000));
        plan.fetched(now, false);
        assert_eq!(plan.wait(now), ms(100), "a success ends the series");
    }

    #[test]
    fn unknown_keys_cause_a_fetch_now_and_then() {
        let mut plan = RefreshPlan::new(TIMES);
        assert!(plan.may_hurry(Duration::ZERO));
        plan.fetched(Duration::ZERO, true);
        assert_eq!([0, 9_999, 10_000].map(|now| plan.may_hurry(ms(now))), [false, false, true]);
        plan.fetched(ms(10_000), false);
        assert_eq!([10_000, 19_999, 20_000].map(|now| plan.may_hurry(ms(now))), [false, false, true]);
    }

    proptest! {
        #[test]
        fn no_settings_cause_a_flood(
            (every, after, max) in any::<(u64, u64, u64)>(), results in prop::collection::vec(any::<bool>(), 1..40),
        ) {
            let [every, retry_after, retry_after_max] = [every, after, max].map(ms);
            let mut plan = RefreshPlan::new(RefreshTimes { every, retry_after, retry_after_max, ..TIMES });
            let mut now = Duration::ZERO;
            for is_good in results {
                plan.fetched(now, is_good);
                prop_assert!((PAUSE_MIN..=PAUSE_MAX).contains(&plan.wait(now)));
                now += plan.wait(now);
            }
        }
    }
}
