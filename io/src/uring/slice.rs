//! Limits how long tasks run before glommio checks its rings again.
//!
//! glommio checks its rings when all queues are empty, or when an operation in its latency ring completes. Its
//! preemption timer is such an operation, and must be long: if the timer ends before the first task of a round has run
//! (because the thread lost its core in between), the executor takes the round for an empty one and *sleeps while tasks
//! are ready*, until something else wakes it. With a timer of 1 ms this happened within seconds on a busy machine. So
//! the queues request no latency, and the timer stays long: glommio's default is 100 ms, and `coreline-shards` sets 10
//! s.
//!
//! Instead, each poll of a task is timed, and once tasks have run for [`SLICE`] without a check of the rings, this file
//! requests one: it writes a byte into a socketpair (a *preemption channel*) whose other end is read through the
//! latency ring. Only running tasks make such requests, so none comes before the first task of a round. After a
//! request, the channel can be used again once the rings were checked, and one round later if the busy queue runs first
//! again; hence [`CHANNELS`]. One case is left: a wake-up from another thread also completes an operation in the
//! latency ring. If this happens before the first task of a round has run, the ready tasks wait for the next
//! [`HEARTBEAT`].
//!
//! Such a check takes about 10 system calls. While the rings have no work, a slice therefore ends with a check of the sockets,
//! helper threads and timers alone, which takes 1. The rings are then checked only after [`IDLE_RINGS_CHECKED_AFTER`].
//!
//! A single poll has only one [`Turn`]. After a longer one, the sockets and helper threads are checked. Shorter slices for
//! all tasks would cost 15 % of the throughput of small requests.

use super::UringRuntime;
use super::file::cause_of;
use crate::linux::{Turn, clock};
use crate::runtime::{Monotonic, TaskGroup};
use futures_util::future::select;
use std::cell::{Cell, RefCell};
use std::io::{self, Read, Write};
use std::os::fd::{FromRawFd, IntoRawFd};
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

/// The time for which tasks run before the rings are checked.
const SLICE: Duration = Duration::from_millis(1);
/// The same while nothing is in progress there. Dropped files are closed only in such a check.
const IDLE_RINGS_CHECKED_AFTER: Duration = Duration::from_millis(20);
/// If the pause between two polls is longer than this, glommio has checked its rings (at least three system calls) or
/// slept in between. [`CLOCK_READS`] covers slow clocks.
const GAP: Duration = Duration::from_micros(3);
/// A pause counts only if it is also longer than this many reads of the clock. Two reads measure the pause, and if the
/// kernel does not trust the processor's counter (`hpet`, `acpi_pm`), one read takes microseconds. A check of the rings
/// reads the clock more often than this.
const CLOCK_READS: u32 = 4;
/// About the longest time that a ready task can wait because glommio sleeps.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// One channel carries a request, one waits for its read, and one waits for its next read to be submitted.
const CHANNELS: usize = 3;

/// The time slice of the running tasks.
pub(super) struct Slice {
    started: Cell<Monotonic>,
    /// The start of the current poll, or the end of its last idle wait.
    turn_began: Cell<Monotonic>,
    turn: Cell<Turn>,
    /// The end of the last poll of a task.
    last: Cell<Monotonic>,
    /// When a check of the rings was last requested.
    requested: Cell<Monotonic>,
    round: Cell<Round>,
    channels: [PreemptChannel; CHANNELS],
}

#[derive(Default)]
struct PreemptChannel {
    /// The end that requests are written to. `None` if no descriptors were left: then only glommio's timer limits
    /// slices.
    sender: RefCell<Option<UnixStream>>,
    state: Cell<ChannelState>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ChannelState {
    /// A request was sent and not yet received, or the channel is not set up yet.
    #[default]
    Unavailable,
    /// The read was queued in this round; it is submitted to the ring at the end of the round.
    ReadQueued(Round),
}

/// The number of checks of the rings so far.
type Round = u64;

impl Default for Slice {
    fn default() -> Self {
        let now = clock::now();
        let [started, turn_began, last, requested] = [now; 4].map(Cell::new);
        let (turn, round, channels) = Default::default();
        Self { started, turn_began, turn, last, requested, round, channels }
    }
}

impl Slice {
    /// Records that a poll begins.
    pub(super) fn poll_begins(&self, now: Monotonic, turn: Turn) {
        self.turn.set(turn);
        self.turn_began.set(now);
        self.poll_begins_by(now, clock::now);
    }

    /// Begins a new slice if there was a long pause before this poll. Reads the clock a second time only then. If in
    /// doubt, keeps the old slice: a slice that is too short does less harm than one that is too long.
    fn poll_begins_by(&self, now: Monotonic, clock: impl FnOnce() -> Monotonic) {
        let pause = now.since(self.last.get());
        if pause > GAP && pause > clock().since(now) * CLOCK_READS {
            self.started.set(now);
        }
    }

    /// Records that the core slept until `now`, during the current poll.
    pub(super) fn slept(&self, now: Monotonic) {
        self.started.set(now);
        self.turn_began.set(now);
    }

    /// Records that a poll ended. Returns for how long it has held the core.
    pub(super) fn poll_ended(&self, now: Monotonic) -> Duration {
        self.last.set(now);
        now.since(self.turn_began.get())
    }

    /// Records work of the runtime itself after a poll, which must not be mistaken for a check of the rings.
    pub(super) fn worked_until(&self, now: Monotonic) {
        self.last.set(now);
    }

    /// Returns true if the current poll has used up its turn.
    pub(super) fn turn_is_over(&self, now: Monotonic) -> bool {
        now.since(self.turn_began.get()) > self.turn.get().time()
    }

    /// Begins the next slice if this one is over, and returns true then.
    fn renew(&self, now: Monotonic) -> bool {
        let over = now.since(self.started.get()) > SLICE;
        if over {
            self.started.set(now);
        }
        over
    }

    /// Returns the current round. glommio adds to its total runtime once per round, and resets the total when it is
    /// read, so nothing else may read it.
    fn round(&self) -> Round {
        if !glommio::executor().executor_stats().total_runtime().is_zero() {
            self.round.set(self.round.get() + 1);
        }
        self.round.get()
    }

    #[cold]
    fn request_preemption(&self, now: Monotonic) {
        let round = self.round();
        let ready = |channel: &&PreemptChannel| matches!(channel.state.get(), ChannelState::ReadQueued(queued) if queued != round);
        let Some(channel) = self.channels.iter().find(ready) else { return };
        if let Some(sender) = &mut *channel.sender.borrow_mut() {
            // The socket's buffer is empty, so one byte always fits.
            let _ = sender.write(&[1]);
            channel.state.set(ChannelState::Unavailable);
            self.requested.set(now);
        }
    }
}

impl UringRuntime {
    /// Ends the slice if it is over, and returns true then: a caller that is being polled must yield.
    #[inline]
    pub(super) fn end_slice_if_over(&self, now: Monotonic) -> bool {
        let is_over = self.0.slice.renew(now);
        if is_over {
            self.end_slice(now);
        }
        is_over
    }

    #[cold]
    fn end_slice(&self, now: Monotonic) {
        let (slice, idle) = (&self.0.slice, &self.0.idle);
        if idle.is_ring_busy() || now.since(slice.requested.get()) > IDLE_RINGS_CHECKED_AFTER {
            slice.request_preemption(now);
        }
        self.wake_waiting();
        idle.timers.fire(now);
        // The first poll of a yield makes glommio choose a queue anew after the current task, as a preemption does.
        let _ = pin!(self.yield_now()).poll(&mut Context::from_waker(Waker::noop()));
        slice.worked_until(clock::now());
    }
}

/// Starts the tasks that limit slices.
pub(super) fn start(runtime: &UringRuntime) {
    runtime.spawn_own(TaskGroup::Background, "heartbeat", heartbeat(runtime.clone()));
    for (index, channel) in runtime.0.slice.channels.iter().enumerate() {
        match pair() {
            Ok((sender, receiver)) => {
                *channel.sender.borrow_mut() = Some(sender);
                let task = serve(runtime.clone(), index, receiver);
                runtime.spawn_own_into(runtime.0.queues.preemption(), "preemption", task);
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "failed to create the file descriptors for preemption; long tasks may delay others by 100 ms"
                )
            }
        }
    }
}

fn pair() -> io::Result<(UnixStream, UnixStream)> {
    let (sender, receiver) = UnixStream::pair()?;
    // The receiver stays blocking: for a non-blocking descriptor, the ring returns EAGAIN instead of waiting.
    sender.set_nonblocking(true)?;
    Ok((sender, receiver))
}

/// Receives preemption requests. When a request completes in the latency ring, the executor checks its rings, and a new
/// slice begins.
async fn serve(runtime: UringRuntime, index: usize, mut receiver: UnixStream) {
    let slice = &runtime.0.slice;
    let channel = &slice.channels[index];
    let error = match receiver.try_clone() {
        Ok(watched) => {
            // SAFETY: the descriptor was just created, and its only owner gives it away here.
            #[allow(unsafe_code)]
            let watched = unsafe { glommio::net::UnixStream::from_raw_fd(watched.into_raw_fd()) };
            receive(slice, channel, &watched, &mut receiver).await
        }
        Err(error) => error,
    };
    *channel.sender.borrow_mut() = None;
    tracing::error!(%error, "task preemption failed; long tasks may now delay others by 100 ms");
}

async fn receive(
    slice: &Slice,
    channel: &PreemptChannel,
    watched: &glommio::net::UnixStream,
    receiver: &mut UnixStream,
) -> io::Error {
    loop {
        channel.state.set(ChannelState::ReadQueued(slice.round()));
        match watched.peek(&mut [0; 1]).await {
            Ok(1) => {}
            Ok(_) => return io::Error::from(io::ErrorKind::UnexpectedEof),
            Err(error) => return cause_of(error),
        }
        // The peeked byte is there, so this does not block.
        if let Err(error) = receiver.read_exact(&mut [0; 1]) {
            return error;
        }
        slice.started.set(clock::now());
    }
}

async fn heartbeat(runtime: UringRuntime) {
    loop {
        // If glommio falls asleep just after the alarm has rung, no other timer of its own is left to wake it.
        let own = glommio::timer::Timer::new(HEARTBEAT + HEARTBEAT / 10);
        select(pin!(runtime.sleep(HEARTBEAT)), own).await;
        runtime.0.lender.free_returned();
        runtime.0.idle.forget_ended();
        // The idle task may have missed the last socket event, or given up since. A core without traffic gets no other one.
        runtime.0.idle.may_wait.set_ready();
        runtime.0.abandoned.forget_ended();
        runtime.0.stalls.heartbeat(clock::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linux::{DurableWrites, LinuxOptions, LinuxRuntime};
    use glommio::{LocalExecutorBuilder, Placement};
    use std::cell::OnceCell;
    use std::future::poll_fn;
    use std::rc::Rc;
    use std::task::Poll;

    /// A clock that advances with each read.
    struct SlowClock {
        now: Cell<Monotonic>,
        read: Duration,
    }

    impl SlowClock {
        fn read(&self) -> Monotonic {
            self.pass(self.read);
            self.now.get()
        }

        fn pass(&self, time: Duration) {
            self.now.set(self.now.get().plus(time));
        }
    }

    /// Returns after how many polls in a row a slice is over; `None` if it is not over after 1,000. `check_time` is the
    /// duration of the check of the rings after each poll.
    fn polls_until_over(read: Duration, check_time: Duration) -> Option<usize> {
        let slice = Slice::default();
        let clock = SlowClock { now: Cell::new(slice.last.get()), read };
        (1..=1000).find(|_| {
            slice.poll_begins_by(clock.read(), || clock.read());
            clock.pass(Duration::from_micros(10));
            let now = clock.read();
            slice.last.set(now);
            let over = slice.renew(now);
            clock.pass(check_time);
            over
        })
    }

    #[test]
    fn a_slice_ends_however_slow_the_clock_is() {
        LocalExecutorBuilder::new(Placement::Unbound).make().expect("io_uring").run(async {
            let none = Duration::ZERO;
            for read in [Duration::from_nanos(25), Duration::from_micros(2), Duration::from_micros(40)] {
                let polls = polls_until_over(read, none).expect("a slice that ends");
                assert!(polls <= 101, "{polls} polls with {read:?} per read of the clock");
                let check_time = Duration::from_micros(10) + read * 10;
                assert_eq!(
                    polls_until_over(read, check_time),
                    None,
                    "{read:?}: a check of the rings begins a new slice"
                );
            }
        });
    }

    #[test]
    fn a_heartbeat_forgets_ended_tasks_that_another_thread_had_woken() {
        LocalExecutorBuilder::new(Placement::Unbound).make().expect("io_uring").run(async {
            let durable = DurableWrites::start().expect("a thread");
            let runtime = UringRuntime::new(LinuxOptions::default(), durable);
            let waker = Rc::new(OnceCell::new());
            let given = Rc::clone(&waker);
            let task = poll_fn(move |cx| given.set(cx.waker().clone()).map_or(Poll::Ready(()), |()| Poll::Pending));
            let task = LinuxRuntime::Uring(runtime.clone()).spawn(TaskGroup::Requests, "woken", task);
            while waker.get().is_none() {
                runtime.yield_now().await;
            }
            // Not in a task: the end of a long poll empties the list, too, and starting a thread can take that long.
            let waker = waker.get().cloned().expect("the task was polled");
            std::thread::spawn(move || waker.wake()).join().expect("no panic");
            assert_eq!(runtime.0.idle.listed(), 1);
            task.await;
            for _ in 0..100 {
                if runtime.0.idle.listed() > 0 {
                    runtime.sleep(HEARTBEAT).await;
                }
            }
            assert_eq!(runtime.0.idle.listed(), 0);
            runtime.finish().await;
        });
    }
}
