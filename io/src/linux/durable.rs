//! Writes that are durable when they return: helper threads of the shard write, flush, and answer once.
//!
//! Through io_uring, a write and a flush are two operations, and kernel workers complete both. On file systems that use
//! the kernel's generic code, a direct write that changes a file completes on a worker of ordinary priority, on the
//! core that handled the device's interrupt; a worker of the ring starts the flush. Each of them waits for its turn
//! behind everything else on those cores, for up to some scheduler ticks. A thread that makes both calls itself is
//! woken directly by the interrupt, and the executor sleeps once instead of twice: in `epoll_wait`, which costs it less
//! than to sleep in the rings.
//!
//! Writes that are under way at the same time have a thread each, up to [`THREADS_MAX`], so that a small one does not
//! wait for a large one. Most shards need one thread, which starts before the shard's executor: if the host allows no more
//! threads, the process ends before it serves anybody. Meant for files with one write at a time, such as a log.

use super::copy_memory::CopyMemory;
use super::turns::write_begins;
use crate::BLOCK;
use crate::blocking::with_thread_advice;
use crate::error::{IoError, WriteSyncError};
use crate::give_way::be_punctual;
use bytes::{Bytes, BytesMut};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::{self, Thread};

/// The most threads of a shard. Further writes wait.
const THREADS_MAX: usize = 5;

/// The step of a durable write that failed.
#[derive(Debug)]
pub(crate) enum Failure {
    Write(io::Error),
    Sync(io::Error),
}

impl Failure {
    /// Returns the error of a write at `offset` of the file `path`.
    pub(crate) fn at(self, path: &Path, offset: u64) -> WriteSyncError {
        let failed = |operation, cause| IoError::new(operation, cause).on(path).at(offset);
        match self {
            Self::Write(cause) => WriteSyncError::Write(failed("write", cause)),
            Self::Sync(cause) => WriteSyncError::Sync(failed("fdatasync", cause)),
        }
    }
}

/// The bytes to write: in the caller's memory, or copied into [`CopyMemory`].
#[derive(Debug)]
enum Blocks {
    Lent(Bytes),
    Copied(BytesMut),
}

impl Blocks {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Lent(bytes) => bytes,
            Self::Copied(bytes) => bytes,
        }
    }
}

#[derive(Debug)]
struct Job {
    file: Arc<File>,
    offset: u64,
    blocks: Blocks,
    answer: Arc<Answer>,
    /// Shows that the thread is busy, until it is dropped.
    under_way: Arc<()>,
    /// Makes bulk work pause for this write, until it is dropped.
    awaited: Option<Arc<()>>,
}

impl Job {
    fn run(&self) -> Result<(), Failure> {
        self.file.write_all_at(self.blocks.bytes(), self.offset).map_err(Failure::Write)?;
        self.file.sync_data().map_err(Failure::Sync)
    }
}

/// The place where a thread puts the result of a job.
#[derive(Debug, Default)]
struct Answer(Mutex<(Option<Done>, Option<Waker>)>);

#[derive(Debug)]
struct Done {
    result: Result<(), Failure>,
    blocks: Blocks,
}

impl Answer {
    fn lock(&self) -> MutexGuard<'_, (Option<Done>, Option<Waker>)> {
        // Nothing panics while the lock is held.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn give(&self, done: Done) {
        let waker = {
            let mut answer = self.lock();
            answer.0 = Some(done);
            answer.1.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

struct Waiting(Arc<Answer>);

impl Future for Waiting {
    type Output = Done;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Done> {
        let mut answer = self.0.lock();
        match answer.0.take() {
            Some(done) => Poll::Ready(done),
            None => {
                answer.1 = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// The durable writes of a shard. Its threads end when this is dropped.
#[derive(Debug)]
pub struct DurableWrites {
    /// At least one. The others start when they are needed.
    threads: RefCell<Vec<WriteThread>>,
    memory: CopyMemory,
}

/// The jobs that wait for one thread: usually one at most. `None` comes after the last one.
///
/// A channel would do the same with much more code, none of which is in the caches of a core that has slept.
#[derive(Debug, Default)]
struct Jobs(Mutex<VecDeque<Option<Job>>>);

impl Jobs {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Option<Job>>> {
        // Nothing panics while the lock is held.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the next job. [`WriteThread::give`] unparks the thread that calls this.
    fn next(&self) -> Option<Job> {
        loop {
            let next = self.lock().pop_front();
            if let Some(job) = next {
                return job;
            }
            thread::park();
        }
    }
}

#[derive(Debug)]
struct WriteThread {
    jobs: Arc<Jobs>,
    thread: Thread,
    /// Each job of the thread has a clone until it is done.
    under_way: Arc<()>,
}

impl Drop for WriteThread {
    fn drop(&mut self) {
        self.give(None);
    }
}

impl WriteThread {
    fn start() -> io::Result<Self> {
        let jobs = Arc::<Jobs>::default();
        let queue = Arc::clone(&jobs);
        // The thread inherits the shard's core and signal mask.
        let started = thread::Builder::new().name("coreline-writer".to_owned()).spawn(move || {
            raise_priority();
            be_punctual();
            while let Some(job) = queue.next() {
                let result = job.run();
                let Job { file, blocks, answer, under_way, awaited, .. } = job;
                // First, so that the caller can close the file, and finds this thread free.
                drop((file, under_way, awaited));
                answer.give(Done { result, blocks });
            }
        })?;
        Ok(Self { jobs, thread: started.thread().clone(), under_way: Arc::default() })
    }

    fn give(&self, job: Option<Job>) {
        self.jobs.lock().push_back(job);
        self.thread.unpark();
    }

    /// Returns the number of jobs that are not done.
    fn jobs_under_way(&self) -> usize {
        Arc::strong_count(&self.under_way) - 1
    }
}

/// Gives this thread a higher priority than its shard's executor, which runs on the same core: this thread makes only
/// two calls before it sleeps again, and the executor waits for them. This works only with the permission
/// (`CAP_SYS_NICE`, `RLIMIT_NICE`, `RLIMIT_RTPRIO`); without it the thread keeps its priority.
fn raise_priority() {
    const STEPS: i32 = 5;
    // SAFETY: the calls concern the calling thread (0). `param` is the only memory they use, and it outlives them.
    #[allow(unsafe_code)]
    unsafe {
        let policy = libc::sched_getscheduler(0);
        if policy == libc::SCHED_RR || policy == libc::SCHED_FIFO {
            let mut param: libc::sched_param = std::mem::zeroed();
            if libc::sched_getparam(0, &raw mut param) == 0 {
                param.sched_priority = (param.sched_priority + 1).min(libc::sched_get_priority_max(policy));
                libc::sched_setscheduler(0, policy, &raw const param);
            }
        } else {
            let nice = libc::getpriority(libc::PRIO_PROCESS, 0);
            libc::setpriority(libc::PRIO_PROCESS, 0, nice - STEPS);
        }
    }
}

impl DurableWrites {
    /// Starts the first thread, on the core of the calling thread.
    ///
    /// # Errors
    /// The process can have no more threads.
    pub fn start() -> io::Result<Self> {
        let first = WriteThread::start().map_err(with_thread_advice)?;
        Ok(Self { threads: RefCell::new(vec![first]), memory: CopyMemory::default() })
    }

    /// Writes `parts`, which have `len` bytes, at `offset`. When this returns, they and all earlier writes to the file
    /// are durable.
    pub(crate) async fn write(&self, file: Arc<File>, offset: u64, parts: &[Bytes], len: usize) -> Result<(), Failure> {
        let Done { result, blocks } = self.submit(file, offset, parts, len).await;
        if let Blocks::Copied(copy) = blocks {
            self.memory.keep(copy);
        }
        result
    }

    fn submit(&self, file: Arc<File>, offset: u64, parts: &[Bytes], len: usize) -> Waiting {
        let mut threads = self.threads.borrow_mut();
        if threads.len() < THREADS_MAX && threads.iter().all(|thread| thread.jobs_under_way() > 0) {
            // Without another thread, the write waits for an earlier one.
            threads.extend(WriteThread::start().ok());
        }
        let thread = threads.iter().min_by_key(|thread| thread.jobs_under_way()).expect("at least one");
        let blocks = match parts {
            [whole] if whole.as_ptr().addr().is_multiple_of(BLOCK) => Blocks::Lent(whole.clone()),
            parts => Blocks::Copied(self.memory.copy(parts, len)),
        };
        let answer = Arc::new(Answer::default());
        let (under_way, awaited) = (thread.under_way.clone(), write_begins(len));
        let job = Job { file, offset, blocks, answer: answer.clone(), under_way, awaited };
        thread.give(Some(job));
        Waiting(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    /// Writes a block, and waits until it is durable.
    fn write(writes: &DurableWrites, file: &Arc<File>) {
        let parts = [Bytes::from(vec![7; BLOCK])];
        let mut writing = pin!(writes.write(Arc::clone(file), 0, &parts, BLOCK));
        loop {
            if let Some(result) = writing.as_mut().now_or_never() {
                return result.expect("written");
            }
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_write_gets_a_thread_that_is_free() {
        let writes = DurableWrites::start().expect("a thread");
        let file = Arc::new(tempfile::tempfile().expect("a file"));
        let threads = || writes.threads.borrow().len();
        assert_eq!(threads(), 1, "no write may lack a thread");
        write(&writes, &file);
        write(&writes, &file);
        assert_eq!(threads(), 1, "the first write was done");
        let mut long = Vec::new();
        for expected in [2, 3, 4, 5, THREADS_MAX] {
            // As if the newest thread had a write that takes long.
            long.extend(writes.threads.borrow().last().map(|thread| Arc::clone(&thread.under_way)));
            write(&writes, &file);
            assert_eq!(threads(), expected);
        }
    }
}
