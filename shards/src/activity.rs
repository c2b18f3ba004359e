//! What a core is doing, for a core that does not respond: another thread reads which request it runs, and whether it
//! uses its processor at all. A core that does is *busy*, and one that does not is *stopped*.

use std::fmt::{self, Display};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A step that holds its core for this long is logged at the level `debug`, in nanoseconds.
const LONG_NANOS: u64 = 10_000_000;
/// The same for a warning.
const VERY_LONG_NANOS: u64 = 1_000_000_000;

thread_local! {
    static OWN: Activity = Activity::default();
}

/// Names a request and its client. It is formatted only if a step takes long.
pub type Work = Arc<dyn Display + Send + Sync>;

/// Reads the processor time of one thread, from any thread.
pub type CpuClock = Arc<dyn Fn() -> Option<Duration> + Send + Sync>;

#[derive(Default)]
struct State {
    work: Option<Work>,
    cpu_clock: Option<CpuClock>,
}

/// The activity of one thread. Clones share it.
#[derive(Clone, Default)]
pub struct Activity(Arc<Mutex<State>>);

impl fmt::Debug for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Activity")
    }
}

impl Activity {
    /// Returns that of the calling thread.
    pub fn own() -> Self {
        OWN.with(Self::clone)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the clock of the thread. Without one, as in a simulation, a core never counts as busy.
    pub fn set_cpu_clock(&self, clock: Option<CpuClock>) {
        self.state().cpu_clock = clock;
    }

    /// Returns the processor time that the thread has used, and the request that it runs. Returns neither if the thread
    /// has stopped while it held the lock: the caller must not stop, too.
    pub fn look(&self) -> (Option<Duration>, Option<Work>) {
        let copied = self.0.try_lock().map(|state| (state.cpu_clock.clone(), state.work.clone()));
        let (clock, work) = copied.unwrap_or_default();
        (clock.and_then(|read| read()), work)
    }
}

/// Runs one step of a request on the calling thread, and logs it if it took long. `now` reads a clock in nanoseconds.
pub fn step<T>(work: &Work, now: impl Fn() -> u64, run: impl FnOnce() -> T) -> T {
    let swap = |work: Option<Work>| OWN.with(|own| std::mem::replace(&mut own.state().work, work));
    let (outer, began) = (swap(Some(Arc::clone(work))), now());
    let output = run();
    let nanos = now().saturating_sub(began);
    swap(outer);
    if nanos >= VERY_LONG_NANOS {
        tracing::warn!("{work} held its core for {} ms; other clients of the core had to wait", nanos / 1_000_000);
    } else if nanos >= LONG_NANOS {
        tracing::debug!("{work} held its core for {} ms", nanos / 1_000_000);
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_visible_only_during_its_step() {
        let activity = Activity::own();
        let seen = || activity.look().1.map(|work| work.to_string()).unwrap_or_default();
        let (outer, inner): (Work, Work) = (Arc::new("outer"), Arc::new("inner"));
        assert_eq!(step(&outer, || 0, || [seen(), step(&inner, || 0, seen), seen()]), ["outer", "inner", "outer"]);
        assert_eq!(seen(), "");
    }
}
