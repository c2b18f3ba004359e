//! How old the records are that a partition would lose if its source failed now.
//!
//! A busy source is always a little ahead, so the time since both logs last had the same end says nothing. Instead, an end of
//! the source is remembered until the mirror has reached it. The result is never too low.
//!
//! ```text
//! time         0 s   1 s   2 s   3 s   4 s
//! source end   10    20    30    40    50     a transaction opens at offset 25
//! end here     10    15    25    25    25
//! complete at  0 s   0 s   1 s   1 s   1 s
//! ```

use std::time::Duration;

/// See the [module](self). Times count from any fixed point. Invariant: `awaited` is not older than `complete_at`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lag {
    complete_at: Duration,
    /// A high watermark of the source that the mirror has not reached, and when it was requested.
    awaited: Option<(i64, Duration)>,
}

impl Lag {
    /// Begins to measure.
    pub(crate) const fn new(now: Duration) -> Self {
        Self { complete_at: now, awaited: None }
    }

    /// Returns the time up to which the mirror is known to have all that the source had acknowledged.
    pub(crate) const fn complete_at(self) -> Duration {
        self.complete_at
    }

    /// Takes the end here, and the source's high watermark in the response to a request of the time `sent`.
    #[must_use]
    pub(crate) fn observe(self, end: i64, source_end: i64, sent: Duration) -> Self {
        let sent = sent.max(self.awaited.map_or(self.complete_at, |(_, at)| at));
        let next = match self.awaited {
            _ if end >= source_end => Self::new(sent),
            Some((awaited, _)) if end < awaited => self,
            reached => {
                Self { complete_at: reached.map_or(self.complete_at, |(_, at)| at), awaited: Some((source_end, sent)) }
            }
        };
        assert!(next.complete_at >= self.complete_at, "{self:?} is followed by {next:?}");
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_grows_behind_an_open_transaction_but_not_behind_a_busy_source() {
        let mut lag = Lag::new(Duration::ZERO);
        let steps = [(10, 10), (15, 20), (25, 30), (25, 40), (25, 50), (55, 60), (65, 70), (70, 70)];
        let found = (0..).zip(steps).map(|(second, (end, source_end))| {
            lag = lag.observe(end, source_end, Duration::from_secs(second));
            lag.complete_at().as_secs()
        });
        assert_eq!(found.collect::<Vec<_>>(), [0, 0, 1, 1, 1, 2, 5, 7]);
    }
}
