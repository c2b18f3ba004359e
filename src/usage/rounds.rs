//! Schedules background work that runs at an interval, and sooner when somebody waits for its result. A pause after each round
//! bounds its cost, however many wait.

use coreline_io::sync::Notify;
use coreline_io::{Monotonic, Runtime, within};
use std::cell::Cell;
use std::time::Duration;

/// The rounds of one task.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    /// The numbers of the last round that somebody waits for, that has begun, and that has ended.
    wanted: Cell<u64>,
    begun: Cell<u64>,
    ended: Cell<u64>,
    not_before: Cell<Monotonic>,
    changed: Notify,
}

impl Rounds {
    /// Waits for a round that begins after this call, unless that takes longer than `patience`.
    pub(crate) async fn refresh(&self, runtime: &Runtime, patience: Duration) {
        let round = self.begun.get() + 1;
        self.wanted.set(round);
        self.changed.notify_all();
        if self.not_before.get().since(runtime.now()) < patience {
            within(runtime, patience, self.until(|| self.ended.get() >= round)).await;
        }
    }

    /// Waits until the next round should begin, which is `due` unless somebody waits for it.
    pub(crate) async fn begin(&self, runtime: &Runtime, due: Monotonic) {
        within(runtime, due.since(runtime.now()), self.until(|| self.wanted.get() > self.begun.get())).await;
        let pause = self.not_before.get().since(runtime.now());
        if !pause.is_zero() {
            runtime.sleep(pause).await;
        }
        self.begun.set(self.begun.get() + 1);
    }

    pub(crate) fn end(&self, next_not_before: Monotonic) {
        self.ended.set(self.begun.get());
        self.not_before.set(next_not_before);
        self.changed.notify_all();
    }

    async fn until(&self, is_done: impl Fn() -> bool) {
        while !is_done() {
            self.changed.notified().await;
        }
    }
}
