//! Timers: the tasks that sleep, by the time at which they are due.

use super::clock;
use crate::runtime::Monotonic;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The sleeping tasks of a thread.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// Wakers by time, and by the number of their timer.
    wakers: RefCell<BTreeMap<(Monotonic, u64), Waker>>,
    next_number: Cell<u64>,
}

impl Timers {
    /// Returns a future that is ready `duration` from now.
    pub(crate) fn sleep(self: &Rc<Self>, duration: Duration) -> Sleep {
        let number = self.next_number.get();
        self.next_number.set(number + 1);
        Sleep { timers: Rc::clone(self), at: clock::now().plus(duration), number, is_listed: false }
    }

    /// Returns when the next timer is due for which a task waits.
    pub(crate) fn next(&self) -> Option<Monotonic> {
        self.wakers.borrow().first_key_value().map(|((at, _), _)| *at)
    }

    /// Returns the time until the next timer is due, at most `most`.
    pub(crate) fn until_next(&self, now: Monotonic, most: Duration) -> Duration {
        self.next().map_or(most, |at| at.since(now).min(most))
    }

    /// Wakes the tasks whose timers are due, in the order of their times. Returns false if there are none.
    pub(crate) fn fire(&self, now: Monotonic) -> bool {
        let mut wakers = self.wakers.borrow_mut();
        let before = wakers.len();
        while let Some(next) = wakers.first_entry()
            && next.key().0 <= now
        {
            next.remove().wake();
        }
        wakers.len() < before
    }
}

/// The future of a timer. Dropping it cancels the timer.
#[derive(Debug)]
pub(crate) struct Sleep {
    timers: Rc<Timers>,
    at: Monotonic,
    number: u64,
    /// It has been added to the timers. Many are never polled, because what they limit is ready at once.
    is_listed: bool,
}

impl Sleep {
    /// Returns when it is due.
    pub(crate) const fn at(&self) -> Monotonic {
        self.at
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if clock::now() >= self.at {
            return Poll::Ready(());
        }
        self.is_listed = true;
        let mut wakers = self.timers.wakers.borrow_mut();
        let entry = wakers.entry((self.at, self.number));
        entry.and_modify(|waker| waker.clone_from(cx.waker())).or_insert_with(|| cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if self.is_listed {
            self.timers.wakers.borrow_mut().remove(&(self.at, self.number));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;

    #[test]
    fn a_timer_is_due_at_its_time_and_gone_when_it_is_dropped() {
        let timers = Rc::new(Timers::default());
        let (now, hour) = (clock::now(), Duration::from_secs(3600));
        assert_eq!(timers.until_next(now, hour), hour);
        let mut cx = Context::from_waker(Waker::noop());
        {
            let (mut long, mut short) = (pin!(timers.sleep(2 * hour)), pin!(timers.sleep(hour)));
            assert!(long.as_mut().poll(&mut cx).is_pending() && short.as_mut().poll(&mut cx).is_pending());
            let left = timers.until_next(now, 3 * hour);
            assert!(left >= hour && left < 2 * hour, "{left:?}");
            assert!(!timers.fire(now) && timers.fire(now.plus(hour + hour / 2)));
            let left = timers.until_next(now, 3 * hour);
            assert!(left >= 2 * hour && left < 3 * hour, "the short one has fired: {left:?}");
        }
        assert_eq!(timers.until_next(now, hour), hour);
        assert!(pin!(timers.sleep(Duration::ZERO)).poll(&mut cx).is_ready());
    }
}
