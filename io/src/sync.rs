//! Synchronisation between tasks of one executor, for every backend: no atomics, no locks.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// A notification for waiting tasks. [`Notify::notify_all`] wakes all current waiters and has no effect on later ones.
/// So check the condition, then wait: no other task runs in between.
#[derive(Debug, Default)]
pub struct Notify {
    /// Number of notifications so far.
    epoch: Cell<u64>,
    /// Wakers by the number of their wait. A dropped wait removes its waker.
    waiters: RefCell<Vec<(u64, Waker)>>,
    next_wait: Cell<u64>,
}

impl Notify {
    /// Wakes every waiting task.
    #[inline]
    pub fn notify_all(&self) {
        self.epoch.set(self.epoch.get().wrapping_add(1));
        if self.waiting() > 0 {
            self.wake_waiters();
        }
    }

    fn wake_waiters(&self) {
        for (_, waker) in self.waiters.take() {
            waker.wake();
        }
    }

    /// Waits for the first [`Notify::notify_all`] after this call (not after the first poll).
    pub fn notified(&self) -> Notified<'_> {
        let wait = self.next_wait.get();
        self.next_wait.set(wait + 1);
        Notified { notify: self, seen: self.epoch.get(), wait }
    }

    /// Returns the number of waits that were polled and have not ended.
    #[inline]
    pub fn waiting(&self) -> usize {
        self.waiters.borrow().len()
    }
}

/// A wait for a [`Notify`].
#[derive(Debug)]
#[must_use = "nothing waits unless it is awaited"]
pub struct Notified<'a> {
    notify: &'a Notify,
    seen: u64,
    wait: u64,
}

impl Future for Notified<'_> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.notify.epoch.get() != self.seen {
            return Poll::Ready(());
        }
        let mut waiters = self.notify.waiters.borrow_mut();
        match waiters.iter_mut().find(|(wait, _)| *wait == self.wait) {
            Some((_, waker)) => waker.clone_from(cx.waker()),
            None => waiters.push((self.wait, cx.waker().clone())),
        }
        Poll::Pending
    }
}

impl Drop for Notified<'_> {
    fn drop(&mut self) {
        if self.notify.epoch.get() != self.seen {
            return;
        }
        let mut waiters = self.notify.waiters.borrow_mut();
        let at = waiters.iter().position(|(wait, _)| *wait == self.wait);
        let waker = at.map(|at| waiters.swap_remove(at));
        drop(waiters);
        drop(waker);
    }
}

/// Creates a channel for one value.
pub fn oneshot<T>() -> (OneshotSender<T>, OneshotReceiver<T>) {
    let slot = Rc::new(Slot { value: RefCell::new(State::Empty), waker: RefCell::new(None) });
    (OneshotSender(Target::Single(slot.clone())), OneshotReceiver(slot))
}

#[derive(Debug)]
enum State<T> {
    Empty,
    Full(T),
    Closed,
}

#[derive(Debug)]
struct Slot<T> {
    value: RefCell<State<T>>,
    waker: RefCell<Option<Waker>>,
}

/// The sending end of a [`oneshot`] channel or of a [`Gathering`]. If it is dropped without sending, the receiver gets
/// `None`.
#[derive(Debug)]
pub struct OneshotSender<T>(Target<T>);

#[derive(Debug)]
enum Target<T> {
    Single(Rc<Slot<T>>),
    /// One value of a [`Gathering`], by its index.
    Gathered(Rc<GatheredValues<T>>, usize),
}

/// The receiving end of a [`oneshot`] channel: a future that resolves to the value, or to `None` if the sender was
/// dropped without sending.
#[derive(Debug)]
pub struct OneshotReceiver<T>(Rc<Slot<T>>);

impl<T> OneshotSender<T> {
    /// Sends the value. If the receiver was dropped, the value is dropped too.
    pub fn send(self, value: T) {
        match &self.0 {
            Target::Single(slot) => *slot.value.borrow_mut() = State::Full(value),
            Target::Gathered(gathered, index) => gathered.values.borrow_mut()[*index] = Some(value),
        }
    }

    /// Returns true if the receiver was dropped: nobody will get the value.
    pub fn is_closed(&self) -> bool {
        match &self.0 {
            Target::Single(slot) => Rc::strong_count(slot) == 1,
            Target::Gathered(gathered, _) => gathered.abandoned.get(),
        }
    }
}

impl<T> Drop for OneshotSender<T> {
    fn drop(&mut self) {
        let waker = match &self.0 {
            Target::Single(slot) => {
                let mut value = slot.value.borrow_mut();
                if matches!(*value, State::Empty) {
                    *value = State::Closed;
                }
                slot.waker.take()
            }
            Target::Gathered(gathered, _) => {
                let missing = gathered.missing.get() - 1;
                gathered.missing.set(missing);
                if missing > 0 {
                    return;
                }
                gathered.waker.take()
            }
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A future that waits for several values, each from its own sender, with one wake-up and one allocation for all.
#[derive(Debug)]
#[must_use = "nothing waits unless it is awaited"]
pub struct Gathering<T>(Rc<GatheredValues<T>>);

#[derive(Debug)]
struct GatheredValues<T> {
    values: RefCell<Vec<Option<T>>>,
    /// Senders that still exist.
    missing: Cell<usize>,
    abandoned: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl<T> Gathering<T> {
    /// Creates a gathering without senders, with memory for `count` of them.
    pub fn with_capacity(count: usize) -> Self {
        let values = RefCell::new(Vec::with_capacity(count));
        Self(Rc::new(GatheredValues {
            values,
            missing: Cell::default(),
            abandoned: Cell::default(),
            waker: RefCell::default(),
        }))
    }

    /// Adds a sender. Its value comes after those of earlier senders.
    pub fn sender(&mut self) -> OneshotSender<T> {
        let mut values = self.0.values.borrow_mut();
        values.push(None);
        self.0.missing.set(self.0.missing.get() + 1);
        OneshotSender(Target::Gathered(Rc::clone(&self.0), values.len() - 1))
    }
}

impl<T> Future for Gathering<T> {
    /// The values in the order of their senders; `None` for a sender that was dropped without sending.
    type Output = Vec<Option<T>>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if self.0.missing.get() == 0 {
            return Poll::Ready(self.0.values.take());
        }
        self.0.waker.replace(Some(cx.waker().clone()));
        Poll::Pending
    }
}

impl<T> Drop for Gathering<T> {
    fn drop(&mut self) {
        self.0.abandoned.set(true);
    }
}

impl<T> Future for OneshotReceiver<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let mut value = self.0.value.borrow_mut();
        match std::mem::replace(&mut *value, State::Empty) {
            State::Full(v) => {
                *value = State::Closed;
                Poll::Ready(Some(v))
            }
            State::Closed => {
                *value = State::Closed;
                Poll::Ready(None)
            }
            State::Empty => {
                *self.0.waker.borrow_mut() = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// A counting semaphore that serves tasks in the order of their arrival. It limits memory and concurrency.
///
/// Invariants: the first waiter never waits while enough permits are available. Each permit is either available,
/// granted to a waiter that has not seen it yet, or held.
#[derive(Debug)]
pub struct Semaphore {
    total: usize,
    available: Cell<usize>,
    /// The waiters in the order of arrival. A waiter leaves the queue when its permits are granted or its wait is
    /// dropped.
    waiters: RefCell<VecDeque<Rc<Waiter>>>,
}

#[derive(Debug)]
struct Waiter {
    count: usize,
    granted: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

/// Permits of a [`Semaphore`]. Dropping this value returns the permits to the semaphore.
#[derive(Debug)]
pub struct Permit {
    semaphore: Rc<Semaphore>,
    count: usize,
}

impl Semaphore {
    /// Creates a semaphore with `permits` permits.
    pub fn new(permits: usize) -> Rc<Self> {
        Rc::new(Self { total: permits, available: Cell::new(permits), waiters: RefCell::default() })
    }

    /// Takes `count` permits if they are available and no task waits.
    pub fn try_acquire(self: &Rc<Self>, count: usize) -> Option<Permit> {
        if !self.waiters.borrow().is_empty() || self.available.get() < count {
            return None;
        }
        self.available.set(self.available.get() - count);
        Some(Permit { semaphore: self.clone(), count })
    }

    /// Waits for `count` permits. The task joins the queue at the first poll. `count` must not exceed the semaphore's
    /// total (asserted): the wait would never end and would block all later ones.
    pub fn acquire(self: &Rc<Self>, count: usize) -> Acquire {
        assert!(count <= self.total, "{count} permits requested from a semaphore of {}", self.total);
        Acquire { semaphore: self.clone(), count, waiter: None }
    }

    /// Returns the number of permits that are available now.
    pub fn available(&self) -> usize {
        self.available.get()
    }

    /// Returns the number of tasks in the queue.
    pub fn waiting(&self) -> usize {
        self.waiters.borrow().len()
    }

    fn return_permits(&self, count: usize) {
        self.available.set(self.available.get() + count);
        assert!(self.available.get() <= self.total, "more permits were returned than acquired");
        loop {
            let next = {
                let mut waiters = self.waiters.borrow_mut();
                match waiters.front() {
                    Some(first) if first.count <= self.available.get() => waiters.pop_front(),
                    _ => None,
                }
            };
            let Some(next) = next else { return };
            self.available.set(self.available.get() - next.count);
            next.granted.set(true);
            let waker = next.waker.borrow_mut().take();
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }
}

/// A wait for permits. Dropping it removes the task from the queue and returns permits that were granted but not seen
/// yet.
#[derive(Debug)]
#[must_use = "nothing waits unless it is awaited"]
pub struct Acquire {
    semaphore: Rc<Semaphore>,
    count: usize,
    waiter: Option<Rc<Waiter>>,
}

impl Future for Acquire {
    type Output = Permit;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Permit> {
        if let Some(waiter) = self.waiter.take() {
            if waiter.granted.get() {
                return Poll::Ready(Permit { semaphore: self.semaphore.clone(), count: self.count });
            }
            *waiter.waker.borrow_mut() = Some(cx.waker().clone());
            self.waiter = Some(waiter);
            return Poll::Pending;
        }
        if let Some(permit) = self.semaphore.try_acquire(self.count) {
            return Poll::Ready(permit);
        }
        let waker = RefCell::new(Some(cx.waker().clone()));
        let waiter = Rc::new(Waiter { count: self.count, granted: Cell::new(false), waker });
        self.semaphore.waiters.borrow_mut().push_back(waiter.clone());
        self.waiter = Some(waiter);
        Poll::Pending
    }
}

impl Drop for Acquire {
    fn drop(&mut self) {
        let Some(waiter) = self.waiter.take() else { return };
        if waiter.granted.get() {
            self.semaphore.return_permits(self.count);
            return;
        }
        self.semaphore.waiters.borrow_mut().retain(|w| !Rc::ptr_eq(w, &waiter));
        // If this was the first waiter, the next one may need fewer permits.
        self.semaphore.return_permits(0);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.semaphore.return_permits(self.count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use futures_util::task::noop_waker;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn poll<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
        future.poll_unpin(&mut Context::from_waker(&noop_waker()))
    }

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl std::task::Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn gathered_values_come_in_the_order_of_their_senders_with_one_wake_up() {
        let mut gathering = Gathering::with_capacity(3);
        let (first, second, third) = (gathering.sender(), gathering.sender(), gathering.sender());
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        assert!(gathering.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
        third.send("c");
        drop(second);
        assert_eq!(count.0.load(Ordering::Relaxed), 0, "one is missing");
        assert!(!first.is_closed());
        first.send("a");
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        assert_eq!(poll(&mut gathering), Poll::Ready(vec![Some("a"), None, Some("c")]));
    }

    #[test]
    fn senders_are_closed_once_the_gathering_is_dropped() {
        let mut gathering = Gathering::with_capacity(1);
        let sender = gathering.sender();
        drop(gathering);
        assert!(sender.is_closed());
        sender.send(1);
        assert_eq!(poll(&mut Gathering::<u8>::with_capacity(0)), Poll::Ready(Vec::new()), "nothing to wait for");
    }

    #[test]
    fn a_dropped_wait_returns_permits_it_was_granted() {
        let semaphore = Semaphore::new(1);
        let held = semaphore.try_acquire(1).unwrap();
        let (mut first, mut second) = (semaphore.acquire(1), semaphore.acquire(1));
        assert!(poll(&mut first).is_pending());
        assert!(poll(&mut second).is_pending());
        drop(held);
        assert_eq!((semaphore.available(), semaphore.waiting()), (0, 1), "granted to the first");
        drop(first);
        assert_eq!((semaphore.available(), semaphore.waiting()), (0, 0), "passed on to the second");
        let Poll::Ready(permit) = poll(&mut second) else { panic!("granted") };
        drop(permit);
        drop(second);
        assert_eq!(semaphore.available(), 1);
    }

    #[test]
    fn a_dropped_wait_lets_the_next_one_acquire() {
        let semaphore = Semaphore::new(3);
        let _held = semaphore.try_acquire(2).unwrap();
        let (mut large, mut small) = (semaphore.acquire(3), semaphore.acquire(1));
        assert!(poll(&mut large).is_pending());
        assert!(poll(&mut small).is_pending(), "first come first served");
        drop(large);
        assert!(poll(&mut small).is_ready());
    }

    #[test]
    #[should_panic(expected = "2 permits requested from a semaphore of 1")]
    fn acquiring_more_than_the_total_panics() {
        drop(Semaphore::new(1).acquire(2));
    }

    #[test]
    fn a_notification_between_the_call_and_the_first_poll_wakes() {
        let notify = Notify::default();
        let mut wait = notify.notified();
        notify.notify_all();
        assert!(poll(&mut wait).is_ready());
        assert!(poll(&mut notify.notified()).is_pending(), "nothing is remembered");
    }

    #[test]
    fn two_waits_of_one_task_count_separately_and_a_dropped_wait_leaves_no_waker() {
        let (notify, count) = (Notify::default(), Arc::new(Count::default()));
        let waker = Waker::from(count.clone());
        let mut context = Context::from_waker(&waker);
        let (mut a, mut b) = (notify.notified(), notify.notified());
        for _ in 0..3 {
            assert!(a.poll_unpin(&mut context).is_pending());
            assert!(b.poll_unpin(&mut context).is_pending());
        }
        assert_eq!(notify.waiting(), 2);
        drop(a);
        assert_eq!(notify.waiting(), 1);
        notify.notify_all();
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        drop(b);
        assert_eq!(Arc::strong_count(&count), 2, "no waker is left behind");
    }

    #[test]
    fn a_wait_wakes_the_task_that_polled_last() {
        let (notify, old, new) = (Notify::default(), Arc::new(Count::default()), Arc::new(Count::default()));
        let mut wait = notify.notified();
        assert!(wait.poll_unpin(&mut Context::from_waker(&Waker::from(old.clone()))).is_pending());
        assert!(wait.poll_unpin(&mut Context::from_waker(&Waker::from(new.clone()))).is_pending());
        notify.notify_all();
        assert_eq!([&old, &new].map(|c| c.0.load(Ordering::Relaxed)), [0, 1]);
    }

    #[test]
    fn a_oneshot_ends_with_a_value_or_with_a_dropped_end() {
        let (sender, mut receiver) = oneshot();
        assert!(poll(&mut receiver).is_pending());
        sender.send(1);
        assert_eq!(poll(&mut receiver), Poll::Ready(Some(1)));
        assert_eq!(poll(&mut receiver), Poll::Ready(None), "only once");

        let (sender, mut receiver) = oneshot::<u8>();
        drop(sender);
        assert_eq!(poll(&mut receiver), Poll::Ready(None));

        let (sender, receiver) = oneshot::<u8>();
        assert!(!sender.is_closed());
        drop(receiver);
        assert!(sender.is_closed());
    }
}
