//! Lines in the log that anybody can cause who can connect, such as those about failed logins: a few a minute, and the
//! number of the others.

use crate::logging_rate_limit::LineLimit;
use coreline_io::{Monotonic, Runtime, TaskGroup};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The most lines within [`SPAN`].
const LINES_MAX: u32 = 10;
/// The time after which all lines are available again.
const SPAN: Duration = Duration::from_secs(60);

/// See the [module](self). Clones count together.
#[derive(Clone, Debug)]
pub struct LimitedLog {
    /// How each line begins.
    what: &'static str,
    limit: Arc<Mutex<LineLimit>>,
}

impl LimitedLog {
    /// Creates a log whose lines begin with `what`, such as `login failed`.
    pub fn of(what: &'static str) -> Self {
        Self { what, limit: Arc::new(Mutex::new(LineLimit::new(LINES_MAX, SPAN))) }
    }

    fn limit(&self) -> MutexGuard<'_, LineLimit> {
        self.limit.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs why a client was refused, or counts it.
    pub(super) fn log(&self, runtime: &Runtime, peer: SocketAddr, why: &str) {
        if let Some(rest) = self.note(runtime.now(), peer, why) {
            let this = self.clone();
            let clock = runtime.clone();
            drop(runtime.spawn(TaskGroup::Background, "limited log", async move {
                clock.sleep(rest).await;
                this.log_others(clock.now());
            }));
        }
    }

    /// Logs why a client was refused, or counts it. If this returns a time, [`LimitedLog::log_others`] must be called
    /// after it.
    pub fn note(&self, now: Monotonic, peer: SocketAddr, why: &str) -> Option<Duration> {
        let now = now.since_start();
        let mut limit = self.limit();
        let (has_line, others) = limit.count(now, 1);
        let is_first_without = !has_line && limit.left_out == 1;
        let rest = is_first_without.then(|| limit.rest(now));
        drop(limit);
        // Nobody has called `log_others` yet.
        self.log_number(others);
        if has_line {
            tracing::warn!(%peer, "{}: {why}", self.what);
        }
        rest
    }

    /// Logs how many clients had no line of their own. Does nothing if a new minute has begun: its first line came with
    /// the number.
    pub fn log_others(&self, now: Monotonic) {
        let mut limit = self.limit();
        let is_over = limit.rest(now.since_start()).is_zero();
        let others = if is_over { std::mem::take(&mut limit.left_out) } else { 0 };
        drop(limit);
        self.log_number(others);
    }

    fn log_number(&self, others: u64) {
        if others > 0 {
            tracing::warn!("{}: {others} more times within a minute", self.what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_the_others_is_due_at_the_end_of_the_minute() {
        let (log, peer) = (LimitedLog::of("authentication failed"), SocketAddr::from(([10, 0, 0, 1], 9092)));
        let at = |second: u64| Monotonic { nanos: second * 1_000_000_000 };
        let note = |second: u64| log.note(at(second), peer, "wrong");
        assert!((5..15).all(|second| note(second).is_none()), "ten have a line");
        assert_eq!(note(15), Some(Duration::from_secs(50)));
        assert!((16..25).all(|second| note(second).is_none()));
        assert_eq!(log.limit().left_out, 10);
        log.log_others(at(65));
        assert_eq!(log.limit().left_out, 0);
        assert!((65..75).all(|second| note(second).is_none()), "a new minute");
        assert_eq!(note(75), Some(Duration::from_secs(50)));
        log.log_others(at(76));
        assert_eq!(note(77), None, "a late end of the minute before adds no line to this one");
        assert_eq!(log.limit().left_out, 2);
    }
}
