//! Measures the writes that clients wait for. A write that hangs never reports its duration, so the age of the oldest
//! unfinished one counts, too.

use std::cell::{Cell, RefCell};
use std::time::Duration;

/// The writes of one core, or of the metadata log. Times are those of the node's monotonic clock.
#[derive(Debug, Default)]
pub struct WriteTimes {
    /// When the unfinished writes began, the oldest first.
    begun: RefCell<Vec<Duration>>,
    /// The slowest write that has finished since the last sample.
    slowest: Cell<Duration>,
}

/// The state of some writes at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteSample {
    /// The age of the oldest unfinished write; zero if there is none.
    pub unfinished: Duration,
    /// The duration of the slowest write that has finished since the last sample.
    pub finished: Duration,
}

impl WriteSample {
    /// Returns the worse value of each field.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self { unfinished: self.unfinished.max(other.unfinished), finished: self.finished.max(other.finished) }
    }

    /// Returns the duration of the slowest write, finished or not.
    pub fn slowest(self) -> Duration {
        self.unfinished.max(self.finished)
    }
}

/// A write that is in progress. Dropping it finishes the measurement, so a cancelled write does not count as hung.
#[derive(Debug)]
pub struct TimedWrite<'a, C: Fn() -> Duration> {
    times: &'a WriteTimes,
    begun: Duration,
    clock: C,
}

impl WriteTimes {
    /// Begins to measure a write.
    pub fn begin<C: Fn() -> Duration>(&self, clock: C) -> TimedWrite<'_, C> {
        let begun = clock();
        self.begun.borrow_mut().push(begun);
        TimedWrite { times: self, begun, clock }
    }

    /// Returns the age of the oldest unfinished write; zero if there is none.
    pub fn unfinished(&self, now: Duration) -> Duration {
        self.begun.borrow().first().map_or(Duration::ZERO, |begun| now.saturating_sub(*begun))
    }

    /// Returns a sample, and forgets the finished writes.
    pub fn sample(&self, now: Duration) -> WriteSample {
        WriteSample { unfinished: self.unfinished(now), finished: self.slowest.take() }
    }
}

impl<C: Fn() -> Duration> Drop for TimedWrite<'_, C> {
    fn drop(&mut self) {
        let mut unfinished = self.times.begun.borrow_mut();
        let at = unfinished.iter().position(|begun| *begun == self.begun).expect("added when the write began");
        unfinished.remove(at);
        self.times.slowest.set(self.times.slowest.get().max((self.clock)().saturating_sub(self.begun)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stalls::ms;

    #[test]
    fn a_hung_write_is_not_hidden_by_later_ones_that_finish() {
        let (times, now) = (WriteTimes::default(), Cell::new(ms(100)));
        let hung = times.begin(|| now.get());
        now.set(ms(500));
        let quick = times.begin(|| now.get());
        now.set(ms(503));
        drop(quick);
        assert_eq!(times.sample(ms(600)), WriteSample { unfinished: ms(500), finished: ms(3) });
        now.set(ms(900));
        drop(hung);
        assert_eq!(times.sample(ms(1000)), WriteSample { unfinished: ms(0), finished: ms(800) });
        assert_eq!(times.sample(ms(1100)), WriteSample::default());
    }
}
