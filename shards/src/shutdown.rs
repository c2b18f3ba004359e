//! The request to stop, which all shards see, and the latch that it is built on.

use coreline_io::{Runtime, TaskGroup};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

/// A latch that opens once, for all threads. It is a channel that never carries a value; its disconnection is the
/// signal.
#[derive(Clone, Debug)]
pub(crate) struct Latch(flume::Receiver<Infallible>);

/// A guard that keeps a [`Latch`] closed: the latch opens when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct LatchHolder(#[allow(dead_code, reason = "held, not used")] flume::Sender<Infallible>);

impl Latch {
    pub(crate) fn new() -> (LatchHolder, Self) {
        let (sender, receiver) = flume::bounded(1);
        (LatchHolder(sender), Self(receiver))
    }

    pub(crate) async fn opened(&self) {
        match self.0.recv_async().await {
            Ok(never) => match never {},
            Err(flume::RecvError::Disconnected) => {}
        }
    }
}

/// A handle that asks all shards of a process to stop, from any thread.
#[derive(Clone, Debug)]
pub struct ShutdownHandle(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    requested: AtomicBool,
    holder: Mutex<Option<LatchHolder>>,
    latch: Latch,
}

impl Default for ShutdownHandle {
    fn default() -> Self {
        Self::new()
    }
}

impl ShutdownHandle {
    /// Creates a handle without a request.
    pub fn new() -> Self {
        let (holder, latch) = Latch::new();
        Self(Arc::new(Shared { requested: AtomicBool::new(false), holder: Mutex::new(Some(holder)), latch }))
    }

    /// Asks all shards to stop. Further calls change nothing.
    pub fn request(&self) {
        self.0.requested.store(true, Ordering::Release);
        let holder = self.0.holder.lock().unwrap_or_else(PoisonError::into_inner).take();
        // Dropping the holder wakes the shards. Do it without the lock.
        drop(holder);
    }

    /// Returns true after a request.
    pub fn is_requested(&self) -> bool {
        self.0.requested.load(Ordering::Acquire)
    }

    async fn wait(&self) {
        self.0.latch.opened().await;
    }
}

/// The request to stop, as seen by one shard. Any number of tasks can wait for it cheaply.
#[derive(Clone, Debug)]
pub struct Shutdown {
    handle: ShutdownHandle,
    local: Rc<Local>,
}

#[derive(Debug, Default)]
struct Local {
    fired: Cell<bool>,
    next_ticket: Cell<u64>,
    waiting: RefCell<BTreeMap<u64, Waker>>,
}

impl Shutdown {
    /// Starts a task on the shard of `runtime` that waits for `handle` and then wakes all waiting tasks of the shard.
    pub(crate) fn start(runtime: &Runtime, handle: ShutdownHandle) -> Self {
        let local = Rc::new(Local::default());
        let (watched, waiting) = (handle.clone(), Rc::clone(&local));
        let _detached = runtime.spawn(TaskGroup::Requests, "shutdown-watch", async move {
            watched.wait().await;
            waiting.fire();
        });
        Self { handle, local }
    }

    /// Asks all shards to stop.
    pub fn request(&self) {
        self.handle.request();
    }

    /// Returns true after a request on any shard or thread.
    pub fn is_requested(&self) -> bool {
        self.handle.is_requested()
    }

    /// Waits for a request. Dropping the future is cheap.
    pub fn requested(&self) -> ShutdownRequested {
        ShutdownRequested { local: Rc::clone(&self.local), ticket: None }
    }

    /// Returns a handle that can ask for the stop from another thread.
    pub fn handle(&self) -> ShutdownHandle {
        self.handle.clone()
    }
}

impl Local {
    fn fire(&self) {
        self.fired.set(true);
        let waiting = std::mem::take(&mut *self.waiting.borrow_mut());
        for waker in waiting.into_values() {
            waker.wake();
        }
    }
}

/// The future of [`Shutdown::requested`].
#[derive(Debug)]
pub struct ShutdownRequested {
    local: Rc<Local>,
    ticket: Option<u64>,
}

impl Future for ShutdownRequested {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let local = Rc::clone(&self.local);
        if local.fired.get() {
            self.ticket = None;
            return Poll::Ready(());
        }
        let ticket = self.ticket.unwrap_or_else(|| {
            let ticket = local.next_ticket.get();
            local.next_ticket.set(ticket + 1);
            ticket
        });
        self.ticket = Some(ticket);
        local.waiting.borrow_mut().insert(ticket, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for ShutdownRequested {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.local.waiting.borrow_mut().remove(&ticket);
        }
    }
}
