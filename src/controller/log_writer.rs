//! Writes the metadata log in a task of its own, in the order of the jobs: Raft goes on while the disk works.

use super::log::{Compacted, MetadataLog};
use coreline_cluster::controller::raft_node::Persist;
use coreline_cluster::stalls::write_times::WriteTimes;
use coreline_io::sync::{Notify, OneshotSender, oneshot};
use coreline_io::{IoErrorKind, IoResult, Runtime};
use coreline_node::exit_codes::{ExitReason, FatalHandler};
use futures_util::future::select;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

/// How long to wait for room on a full disk before the next attempt.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);
/// The size of entries and snapshots that may wait before this node takes no more.
const BACKLOG_MAX: usize = 64 << 20;

enum Job {
    Append(Persist),
    Reserve { bytes: usize, vital: bool, done: OneshotSender<IoResult<()>> },
    Replace { with: Box<Compacted>, done: OneshotSender<()> },
    End { done: OneshotSender<()> },
}

/// The jobs for the writer.
#[derive(Default)]
pub(super) struct LogWriter {
    jobs: RefCell<VecDeque<Job>>,
    more: Notify,
    /// The number of bytes that the groups in the log take.
    bytes: Cell<u64>,
    /// The size of the entries and snapshots that wait to be written.
    backlog: Cell<usize>,
    /// True while an append waits for room on a full disk.
    is_blocked: Cell<bool>,
    /// Notified when one of the two above has changed.
    progress: Notify,
    /// See [`MetadataLog::is_full`].
    is_full: Cell<bool>,
    /// See [`MetadataLog::is_short`].
    is_short: Cell<bool>,
    /// The node stops: nothing waits for room any more.
    ending: Cell<bool>,
    /// The writer has ended.
    ended: Cell<bool>,
    /// The times of all operations on the disk. A wait for free space is none.
    pub(super) times: WriteTimes,
}

impl LogWriter {
    /// Returns the number of bytes that the groups in the log take.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    /// Returns true while the disk is full, so that this node cannot store what is committed.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.get()
    }

    /// Returns true if the disk has room for ordinary changes, as far as this node knows.
    pub(super) fn has_room(&self) -> bool {
        !self.is_full.get() && !self.is_blocked.get()
    }

    /// Returns true if a snapshot should replace the log, because the disk is full.
    pub(super) fn is_short(&self) -> bool {
        self.is_short.get()
    }

    /// Waits until the disk is full.
    pub(super) async fn blocked(&self) {
        while !self.is_blocked.get() {
            self.progress.notified().await;
        }
    }

    /// Returns true if so much waits that this node should take no more.
    pub(super) fn is_behind(&self) -> bool {
        self.backlog.get() > BACKLOG_MAX
    }

    /// Waits until this node may take more.
    pub(super) async fn catches_up(&self) {
        while self.is_behind() {
            self.progress.notified().await;
        }
    }

    /// Makes entries and a vote durable. The function given to [`run`](Self::run) is called when they are.
    pub(super) fn append(&self, persist: Persist) {
        self.backlog.set(self.backlog.get() + size_of(&persist));
        self.push(Job::Append(persist));
    }

    /// Makes room for a group, see [`MetadataLog::reserve`].
    pub(super) async fn reserve(&self, bytes: usize, vital: bool) -> IoResult<()> {
        let (done, reserved) = oneshot();
        self.push(Job::Reserve { bytes, vital, done });
        // Without an answer the node has stopped.
        reserved.await.unwrap_or(Ok(()))
    }

    /// Replaces the log by a snapshot. Returns once that is done, or put off because the disk is full.
    pub(super) async fn replace(&self, with: Compacted) {
        let (done, replaced) = oneshot();
        self.push(Job::Replace { with: Box::new(with), done });
        replaced.await;
    }

    /// Ends the log with an empty group, and the writer. What waits for room on a full disk is given up: nobody was
    /// told that it is stored.
    pub(super) async fn end(&self) {
        self.ending.set(true);
        let (done, ended) = oneshot();
        self.push(Job::End { done });
        ended.await;
    }

    fn push(&self, job: Job) {
        if !self.ended.get() {
            self.jobs.borrow_mut().push_back(job);
            self.more.notify_all();
        }
    }

    /// Carries out the jobs until [`end`](Self::end). A failed write ends the process: whether the metadata on the disk
    /// is durable is in doubt.
    pub(super) async fn run(
        &self,
        runtime: &Runtime,
        mut log: MetadataLog,
        fatal: &FatalHandler,
        on_persisted: impl Fn(u64),
    ) {
        let fail = |what: &str, error: &dyn std::fmt::Display| {
            fatal(ExitReason::MetadataFailed, &format!("{what} cannot be written: {error}"));
        };
        loop {
            self.bytes.set(log.bytes());
            self.is_full.set(log.is_full());
            self.is_short.set(log.is_short());
            let job = self.jobs.borrow_mut().pop_front();
            match job {
                // Before somebody has to wait for it.
                None if log.may_grow() => match self.timed(runtime, log.grow()).await {
                    Err(error) if error.kind != IoErrorKind::StorageFull => return fail("the metadata log", &error),
                    _ => {}
                },
                None => self.more.notified().await,
                Some(Job::Append(persist)) => {
                    match self.write(runtime, &mut log, &persist).await {
                        Err(error) => return fail("the metadata log", &error),
                        Ok(false) => return self.close(),
                        Ok(true) => {}
                    }
                    self.backlog.set(self.backlog.get() - size_of(&persist));
                    self.progress.notify_all();
                    on_persisted(persist.number);
                }
                Some(Job::Reserve { bytes, vital, done }) => {
                    let reserved = self.timed(runtime, log.reserve(bytes, vital)).await;
                    done.send(reserved);
                }
                Some(Job::Replace { with, done }) => {
                    match self.timed(runtime, log.replace(&with)).await {
                        Err(error) if error.kind == IoErrorKind::StorageFull => {
                            tracing::warn!(
                                "failed to write a metadata snapshot; the metadata log keeps growing: {error}"
                            );
                        }
                        Err(error) => return fail("the metadata snapshot", &error),
                        Ok(()) => {}
                    }
                    done.send(());
                }
                Some(Job::End { done }) => {
                    // An error here does no harm: all commands are answered.
                    if let Err(error) = log.write_end().await {
                        tracing::warn!("failed to write the end marker of the metadata log: {error}");
                    }
                    self.close();
                    return done.send(());
                }
            }
        }
    }

    /// Writes and flushes a group. On a full disk it waits for room: until then this node does not confirm the entries
    /// to the leader, and others go on without it. Returns false if the node stops meanwhile.
    async fn write(&self, runtime: &Runtime, log: &mut MetadataLog, persist: &Persist) -> IoResult<bool> {
        loop {
            match self.timed(runtime, log.append(persist)).await {
                Err(error) if error.kind == IoErrorKind::StorageFull => {
                    if self.ending.get() {
                        return Ok(false);
                    }
                    if !self.is_blocked.replace(true) {
                        tracing::warn!("failed to write the metadata log; waiting for free disk space: {error}");
                        self.progress.notify_all();
                    }
                    // A stop adds a job, too.
                    select(pin!(runtime.sleep(FULL_DISK_RETRY)), pin!(self.more.notified())).await;
                }
                written => {
                    self.is_blocked.set(false);
                    return written.map(|()| true);
                }
            }
        }
    }

    async fn timed<T>(&self, runtime: &Runtime, operation: impl Future<Output = T>) -> T {
        let _timed = self.times.begin(|| runtime.now().since_start());
        operation.await
    }

    /// Ends the queue. Those who wait for a job are woken.
    fn close(&self) {
        self.ended.set(true);
        drop(self.jobs.take());
    }
}

/// Returns the size of what is large in a job.
fn size_of(persist: &Persist) -> usize {
    let entries = persist.entries.iter().map(|entry| entry.data.len() + entry.context.len());
    entries.sum::<usize>() + persist.snapshot.as_ref().map_or(0, |snapshot| snapshot.records.len())
}
