//! Estimates how fast a disk fills up, from samples of its free space.

use std::collections::VecDeque;
use std::time::Duration;

/// Long enough for several checks of retention.
const WINDOW: Duration = Duration::from_secs(3600);
const WINDOW_MIN: Duration = Duration::from_secs(40);

#[derive(Debug)]
struct Sample {
    at: Duration,
    free_bytes: u64,
}

/// The recent samples of a disk's free space.
#[derive(Debug, Default)]
pub struct Growth(VecDeque<Sample>);

impl Growth {
    /// Adds a sample, and forgets those that have left the window.
    pub fn add(&mut self, now: Duration, free_bytes: u64) {
        while self.0.pop_front_if(|oldest| now.saturating_sub(oldest.at) > WINDOW).is_some() {}
        self.0.push_back(Sample { at: now, free_bytes });
    }

    /// Returns the time until only `reserve` is free. A single burst is no trend, so the slower half of the window counts.
    pub fn full_in(&self, reserve: u64) -> Option<Duration> {
        let first = self.0.front()?;
        let middle = self.0.get(self.0.len() / 2)?;
        let last = self.0.back()?;
        let rate = |from: &Sample, to: &Sample| {
            from.free_bytes.saturating_sub(to.free_bytes) as f64 / to.at.saturating_sub(from.at).as_secs_f64()
        };
        let seconds = last.free_bytes.saturating_sub(reserve) as f64 / rate(first, middle).min(rate(middle, last));
        Duration::try_from_secs_f64(seconds).ok().filter(|_| last.at.saturating_sub(first.at) >= WINDOW_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_growth_has_an_end() {
        for (free, expected) in [
            (&[900, 840, 780][..], Some(680)),
            (&[900, 300, 300], None),
            (&[900, 840, 900], None),
            (&[900, 900, 900], None),
            (&[900], None),
        ] {
            let mut growth = Growth::default();
            (0..).zip(free).for_each(|(minute, free)| growth.add(Duration::from_secs(60 * minute), *free));
            assert_eq!(growth.full_in(100), expected.map(Duration::from_secs), "{free:?}");
        }
    }
}
