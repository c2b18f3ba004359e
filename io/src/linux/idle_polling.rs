//! Decides whether an idle core polls for a while before it sleeps. Pure: times are arguments.
//!
//! Waking a core takes tens of microseconds, which add to the latency of a request. Polling avoids them if the next
//! event comes soon, and wastes the core otherwise. So *adaptive* polling looks at the last waits: it polls only if
//! most of them were short, for at most [`SPIN_MAX`], and pauses after another program needed the core.

use crate::runtime::Monotonic;
use std::time::Duration;

/// The behaviour of a core while no task is ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Polling {
    /// Sleep at once.
    #[default]
    Never,
    /// Poll for some microseconds if the last waits were short, then sleep.
    Adaptive,
    /// Poll until there is an event. The core is never idle, so nothing else should run on it.
    Dedicated,
}

/// The longest time that adaptive polling takes in one wait.
const SPIN_MAX: Duration = Duration::from_micros(50);
/// A wait with sleep up to this long counts as short: it includes the time to wake up.
const SHORT_SLEEP_MAX: Duration = Duration::from_micros(100);
/// At least this many of the last eight waits must have been short.
const SHORT_WAITS_MIN: u32 = 5;
/// A polling core checks for events about every microsecond. After a gap this long, another program had the core.
const PREEMPTED_MIN: Duration = Duration::from_micros(100);
/// The pause of adaptive polling after another program had the core.
const PAUSE: Duration = Duration::from_secs(1);

/// The last waits of a core.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spin {
    polling: Polling,
    /// One bit for each of the last eight waits: 1 if the wait was short. The lowest bit is the newest wait.
    short: u8,
    paused_until: Option<Monotonic>,
}

impl Spin {
    pub(crate) fn new(polling: Polling) -> Self {
        Self { polling, short: 0, paused_until: None }
    }

    /// Returns the longest time to poll now; zero means to sleep at once. `helped` means that a helper thread of this
    /// shard is busy and needs this core to finish.
    pub(crate) fn budget(&mut self, now: Monotonic, helped: bool) -> Duration {
        match self.polling {
            Polling::Never => Duration::ZERO,
            Polling::Dedicated => Duration::MAX,
            Polling::Adaptive => {
                self.paused_until = self.paused_until.filter(|until| now < *until);
                let worth = self.short.count_ones() >= SHORT_WAITS_MIN && self.paused_until.is_none() && !helped;
                if worth { SPIN_MAX } else { Duration::ZERO }
            }
        }
    }

    /// Records a wait, which the core `polled` through or slept through.
    pub(crate) fn waited(&mut self, took: Duration, polled: bool) {
        let short = took <= if polled { SPIN_MAX } else { SHORT_SLEEP_MAX };
        self.short = self.short << 1 | u8::from(short);
    }

    /// Records the time between two checks for events. Returns true if another program had the core: the caller must
    /// then stop polling.
    pub(crate) fn checked(&mut self, apart: Duration, now: Monotonic) -> bool {
        let preempted = self.polling == Polling::Adaptive && apart >= PREEMPTED_MIN;
        if preempted {
            self.paused_until = Some(now.plus(PAUSE));
        }
        preempted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_micros(20);
    const LONG: Duration = Duration::from_millis(5);

    fn after(waits: &[Duration]) -> Spin {
        let mut spin = Spin::new(Polling::Adaptive);
        waits.iter().for_each(|took| spin.waited(*took, false));
        spin
    }

    #[test]
    fn a_core_polls_only_if_most_of_its_last_waits_were_short() {
        let now = Monotonic::default();
        let budget = |waits: &[Duration]| after(waits).budget(now, false);
        assert_eq!(budget(&[]), Duration::ZERO, "a new core sleeps");
        assert_eq!(budget(&[SHORT; 4]), Duration::ZERO);
        assert_eq!(budget(&[SHORT; 5]), SPIN_MAX);
        assert_eq!(budget(&[SHORT, LONG, SHORT, SHORT, LONG, SHORT, LONG, SHORT]), SPIN_MAX);
        let mut waits = vec![SHORT; 100];
        waits.extend([LONG; 4]);
        assert_eq!(budget(&waits), Duration::ZERO, "four long waits end polling");
        assert_eq!(after(&[SHORT; 8]).budget(now, true), Duration::ZERO, "a helper thread needs the core");
    }

    #[test]
    fn a_wait_with_sleep_may_be_longer_and_still_count_as_short() {
        let between = (SPIN_MAX + SHORT_SLEEP_MAX) / 2;
        let now = Monotonic::default();
        for (polled, expected) in [(true, Duration::ZERO), (false, SPIN_MAX)] {
            let mut spin = Spin::new(Polling::Adaptive);
            (0..8).for_each(|_| spin.waited(between, polled));
            assert_eq!(spin.budget(now, false), expected, "polled: {polled}");
        }
    }

    #[test]
    fn polling_pauses_after_another_program_had_the_core() {
        let mut now = Monotonic::default();
        let mut spin = after(&[SHORT; 8]);
        assert!(!spin.checked(Duration::from_micros(3), now));
        assert_eq!(spin.budget(now, false), SPIN_MAX);
        assert!(spin.checked(PREEMPTED_MIN, now));
        now = now.plus(PAUSE - Duration::from_nanos(1));
        assert_eq!(spin.budget(now, false), Duration::ZERO);
        now = now.plus(Duration::from_nanos(1));
        assert_eq!(spin.budget(now, false), SPIN_MAX);
    }

    #[test]
    fn never_and_dedicated_do_not_depend_on_the_last_waits() {
        let now = Monotonic::default();
        for (polling, budget) in [(Polling::Never, Duration::ZERO), (Polling::Dedicated, Duration::MAX)] {
            let mut spin = Spin::new(polling);
            for took in [SHORT, SHORT, SHORT, SHORT, SHORT, SHORT, LONG, LONG, LONG, LONG, LONG, LONG] {
                spin.waited(took, true);
                assert!(!spin.checked(LONG, now));
                assert_eq!([spin.budget(now, false), spin.budget(now, true)], [budget; 2]);
            }
        }
    }
}
