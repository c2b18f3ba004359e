//! A client's quota for the time for which its requests hold cores (`request_percentage`). What a request asks of other
//! cores takes the quota along, and they count their part.

use std::cell::{Cell, RefCell};
use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

thread_local! {
    /// The quota of the request whose future this core polls.
    static CURRENT: RefCell<TimeQuota> = const { RefCell::new(TimeQuota(None)) };
}

/// The account of a client's time. All cores count in it.
pub trait TimeAccount: Debug + Send + Sync {
    /// Counts for how long work for the client has held a core. Both times are in nanoseconds.
    fn spend(&self, now: u64, held: u64);
}

/// A client's quota, or none. Without one, nobody reads a clock for it.
#[derive(Clone, Debug, Default)]
pub struct TimeQuota(Option<Arc<dyn TimeAccount>>);

impl TimeQuota {
    /// Creates the quota of a client with this account.
    pub fn new(account: impl TimeAccount + 'static) -> Self {
        Self(Some(Arc::new(account)))
    }

    /// Returns the quota of the request that is being handled. A task that its handler has started gets none.
    pub fn of_request() -> Self {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns true if the client has such a quota.
    pub fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    /// Runs a part of the client's request, which may ask for the quota.
    pub async fn pass_on<F: Future>(&self, mut work: Pin<&mut F>) -> F::Output {
        poll_fn(|cx| {
            let outer = CURRENT.replace(self.clone());
            let polled = work.as_mut().poll(cx);
            CURRENT.set(outer);
            polled
        })
        .await
    }

    /// Runs work for another core, and counts how long it holds this one. `now` reads the clock, in nanoseconds.
    pub async fn measure<F: Future>(&self, now: impl Fn() -> u64, work: Pin<&mut F>) -> F::Output {
        let Some(account) = &self.0 else { return work.await };
        let held = Cell::new(0);
        let output = on_core(&now, &held, work).await;
        account.spend(now(), held.get());
        output
    }

    /// Counts work for another core that has held this one since `begun`. `now` reads the clock, in nanoseconds.
    pub fn count_since(&self, begun: u64, now: impl FnOnce() -> u64) {
        if let Some(account) = &self.0 {
            let now = now();
            account.spend(now, now.saturating_sub(begun));
        }
    }
}

/// Runs a future, and adds the nanoseconds for which it holds the core. `now` reads the clock.
pub async fn on_core<F: Future>(now: impl Fn() -> u64, held: &Cell<u64>, mut work: Pin<&mut F>) -> F::Output {
    poll_fn(|cx| {
        let begun = now();
        let polled = work.as_mut().poll(cx);
        held.set(held.get() + now().saturating_sub(begun));
        polled
    })
    .await
}
