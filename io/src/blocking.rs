//! Helper threads for work that would block a core: compression, handshakes, blocking system calls.

use std::any::Any;
use std::io;
use std::time::{Duration, Instant};

type Job = Box<dyn FnOnce() + Send>;

/// The most jobs that are queued per thread. When the queue is full, [`Blocking::run`] waits.
const QUEUED_JOBS_PER_THREAD_MAX: usize = 64;

/// Adds to the error of a thread that could not be started what to do if there are too many.
pub fn with_thread_advice(cause: io::Error) -> io::Error {
    if cause.kind() != io::ErrorKind::WouldBlock {
        return cause;
    }
    let fix = "Increase the thread limit of this process. In this shell: `ulimit -u unlimited`; in a systemd unit: \
               `TasksMax=infinity`; in a container: `--pids-limit -1`";
    io::Error::new(cause.kind(), format!("{cause}. {fix}"))
}

/// A pool of helper threads. The threads end when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Blocking(Option<flume::Sender<Job>>);

/// The work panicked. (In a program whose panics end the process, nobody sees this.)
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the work panicked on its helper thread")]
pub struct BlockingFailed;

impl Blocking {
    /// Creates a pool of `threads` helper threads, named `coreline-blocking-N`.
    ///
    /// # Panics
    /// If `threads` is 0.
    pub fn new(threads: usize) -> io::Result<Self> {
        Self::named("coreline-blocking", threads)
    }

    /// Creates a pool of `threads` helper threads, named `name-N`. They inherit the core of the calling thread.
    ///
    /// # Panics
    /// If `threads` is 0.
    pub fn named(name: &str, threads: usize) -> io::Result<Self> {
        assert!(threads > 0, "a pool needs at least one thread");
        let (sender, jobs) = flume::bounded::<Job>(threads * QUEUED_JOBS_PER_THREAD_MAX);
        for number in 0..threads {
            let jobs = jobs.clone();
            let thread = std::thread::Builder::new().name(format!("{name}-{number}"));
            let started = thread.spawn(move || {
                while let Ok(job) = jobs.recv() {
                    // A panic drops the job's sender, which tells the caller. The thread continues.
                    let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(job));
                }
            });
            started.map_err(with_thread_advice)?;
        }
        Ok(Self(Some(sender)))
    }

    /// Creates a pool without threads that runs all work in the caller: for simulations, which threads would make
    /// random.
    pub fn inline() -> Self {
        Self(None)
    }

    /// Starts `work` on a helper thread, and waits for nothing. If the queue is full, the caller does the work.
    pub fn start(&self, work: impl FnOnce() + Send + 'static) {
        let job: Job = Box::new(work);
        let refused = match &self.0 {
            Some(jobs) => jobs.try_send(job).err().map(flume::TrySendError::into_inner),
            None => Some(job),
        };
        if let Some(job) = refused {
            job();
        }
    }

    /// Runs `work` on a helper thread and waits for its result; other tasks of the shard run meanwhile. Waits first if
    /// the queue is full. Dropping the future does not stop work that has started.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, BlockingFailed> {
        let Some(jobs) = &self.0 else { return Ok(work()) };
        // With one type for all results, the channel is compiled once instead of once for each of them.
        let (sender, result) = flume::bounded::<Box<dyn Any + Send>>(1);
        let job: Job = Box::new(move || {
            // An error means that the caller no longer waits.
            let _ = sender.send(Box::new(work()));
        });
        jobs.send_async(job).await.expect("the threads run while a sender exists");
        let result = result.recv_async().await.map_err(|_| BlockingFailed)?;
        Ok(*result.downcast::<T>().expect("the job sends the result of the work"))
    }

    /// As [`Self::run`], and also returns how long the work took, without its wait for a thread. In a pool without threads it
    /// takes no time.
    pub async fn run_timed<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<(T, Duration), BlockingFailed> {
        let has_threads = self.0.is_some();
        self.run(move || {
            let began = has_threads.then(Instant::now);
            (work(), began.map_or(Duration::ZERO, |began| began.elapsed()))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use std::pin::pin;
    use std::sync::mpsc::TryRecvError;

    /// Runs a future to its end on this thread. The waker unparks the thread.
    fn block_on<T>(future: impl Future<Output = T>) -> T {
        struct Unpark(std::thread::Thread);
        impl std::task::Wake for Unpark {
            fn wake(self: std::sync::Arc<Self>) {
                self.0.unpark();
            }
        }
        let waker = std::sync::Arc::new(Unpark(std::thread::current())).into();
        let mut context = std::task::Context::from_waker(&waker);
        let mut future = std::pin::pin!(future);
        loop {
            if let std::task::Poll::Ready(value) = future.as_mut().poll(&mut context) {
                return value;
            }
            std::thread::park();
        }
    }

    #[test]
    fn run_returns_the_result_of_a_helper_thread() {
        let pool = Blocking::new(2).unwrap();
        let here = std::thread::current().id();
        // Many more than fit in the queue, so that `run` has to wait.
        let all = block_on(join_all((0..1000).map(|i| {
            let pool = pool.clone();
            async move { pool.run(move || (i * 2, std::thread::current().id())).await.unwrap() }
        })));
        for (i, (value, thread)) in all.into_iter().enumerate() {
            assert_eq!(value, i * 2);
            assert_ne!(thread, here);
        }
    }

    #[test]
    fn a_panic_is_an_error_and_the_pool_continues() {
        let pool = Blocking::new(1).unwrap();
        assert_eq!(block_on(pool.run(|| -> u8 { std::panic::panic_any("on purpose") })), Err(BlockingFailed));
        assert_eq!(block_on(pool.run(|| 7)), Ok(7));
    }

    /// The result may be an open file.
    #[test]
    fn a_result_is_dropped_if_its_caller_gives_up() {
        let pool = Blocking::new(1).unwrap();
        let (go, wait) = std::sync::mpsc::channel::<()>();
        let (result, dropped) = std::sync::mpsc::channel::<()>();
        {
            let mut work = pin!(pool.run(move || {
                let _ = wait.recv();
                result
            }));
            assert!(work.as_mut().now_or_never().is_none());
            drop(go);
            // The only thread does this after the work.
            assert_eq!(block_on(pool.run(|| ())), Ok(()));
        }
        assert_eq!(dropped.try_recv(), Err(TryRecvError::Disconnected));
    }

    #[test]
    fn started_work_is_done_even_if_the_queue_is_full() {
        let pool = Blocking::named("test", 1).unwrap();
        let (sender, done) = std::sync::mpsc::channel();
        let (go, wait) = std::sync::mpsc::channel::<()>();
        pool.start(move || {
            let _ = wait.recv();
        });
        for number in 0..2 * QUEUED_JOBS_PER_THREAD_MAX {
            let sender = sender.clone();
            pool.start(move || sender.send(number).unwrap());
        }
        drop((sender, go));
        let mut numbers: Vec<usize> = done.iter().collect();
        numbers.sort_unstable();
        assert_eq!(numbers, (0..2 * QUEUED_JOBS_PER_THREAD_MAX).collect::<Vec<_>>());
    }

    #[test]
    fn where_threads_run_out_the_error_says_how_to_allow_more() {
        let [too_many, other] =
            [libc::EAGAIN, libc::ENOMEM].map(|code| with_thread_advice(io::Error::from_raw_os_error(code)));
        assert!(["ulimit -u", "TasksMax", "--pids-limit"].iter().all(|fix| too_many.to_string().contains(fix)));
        assert_eq!(other.raw_os_error(), Some(libc::ENOMEM));
    }

    #[test]
    fn an_inline_pool_runs_work_in_the_caller() {
        let here = std::thread::current().id();
        assert_eq!(block_on(Blocking::inline().run(|| std::thread::current().id())), Ok(here));
        let (sender, done) = std::sync::mpsc::channel();
        Blocking::inline().start(move || sender.send(std::thread::current().id()).unwrap());
        assert_eq!(done.recv(), Ok(here));
    }
}
