//! The part of one shard in a backup.

use crate::archive::Archive;
use crate::messages::{Call, Ends, Phase, Quiet, Report, Step};
use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_config::tiering::OBJECT_BYTES;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_io::sync::Notify;
use coreline_io::{Monotonic, Runtime};
use futures_util::future::{LocalBoxFuture, select};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The longest time that an EndTxn request waits for a backup.
pub(crate) const HOLD_MAX: Duration = Duration::from_secs(2);
/// The longest time that a call to upload may take.
pub(crate) const COPY_WITHIN: Duration = Duration::from_secs(300);
const DRAIN_POLL: Duration = Duration::from_millis(1);

/// What a backup must know about a log besides its [`Ends`].
#[derive(Clone, Debug, Default)]
pub struct LogFacts {
    /// The log start offset.
    pub start: i64,
    /// The offset after its last record.
    pub end: i64,
    /// Its size.
    pub bytes: u64,
    /// The leader epochs of its records.
    pub epochs: LeaderEpochs,
}

/// The logs and transaction coordinators of a shard. Methods with an epoch fail unless the shard leads in that epoch.
pub trait Local {
    /// Returns the newest metadata.
    fn image(&self) -> Arc<ClusterImage>;
    /// Checks that this broker sees the object store of the cluster.
    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), String>>;
    /// Returns the partitions that this shard leads according to `image`.
    fn led(&self, image: &ClusterImage) -> Vec<(PartitionId, LeaderEpoch)>;
    /// Describes the transaction coordinators. Returns `None` while a commit is under way, or one of them is being loaded.
    fn coordinators(&self) -> LocalBoxFuture<'_, Result<Option<Vec<Quiet>>, String>>;
    /// Returns the offsets of a log. Fails unless they cover all that any consumer has seen.
    fn ends(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<Ends, String>>;
    /// Returns a token during whose life no compaction of the log begins; the same one while it lives. `None` if the log is not
    /// compacted.
    fn pause_compaction(&self, id: PartitionId) -> Option<Rc<()>>;
    /// Describes the local part of a log.
    fn facts(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<LogFacts, String>>;
    /// Reads some batches below the high watermark, from `offset` on.
    fn read(&self, id: PartitionId, epoch: LeaderEpoch, offset: i64) -> LocalBoxFuture<'_, Result<Bytes, String>>;
    /// Lets tiered storage upload some of the records before `offset`, and describes what it has.
    fn upload_tiered(&self, id: PartitionId, offset: i64) -> LocalBoxFuture<'_, Result<LogFacts, String>>;
    /// Waits until the quota for uploads allows for these bytes.
    fn admit_upload(&self, bytes: u64) -> LocalBoxFuture<'_, ()>;
}

/// The attempt that a shard takes part in.
#[derive(Debug, Default)]
pub(crate) struct Session {
    pub(crate) attempt: u64,
    last_call: Monotonic,
    has_checked_store: bool,
    /// The partitions that were measured here, each with the token that pauses its compaction.
    pub(crate) measured: BTreeMap<PartitionId, Option<Rc<()>>>,
}

/// Serves the calls of the driver on one shard. It lives as long as the shard.
pub struct Worker<R: Runtime> {
    pub(crate) rt: R,
    pub(crate) archive: Archive,
    pub(crate) local: Rc<dyn Local>,
    /// The size at which a chunk is complete.
    pub(crate) chunk_bytes: u64,
    pub(crate) session: RefCell<Session>,
    held_until: Cell<Option<Monotonic>>,
    released: Notify,
}

impl<R: Runtime> std::fmt::Debug for Worker<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").field("held_until", &self.held_until).finish_non_exhaustive()
    }
}

impl<R: Runtime> Worker<R> {
    /// Creates the worker of a shard.
    pub fn new(rt: R, archive: Archive, local: Rc<dyn Local>) -> Self {
        let (session, held_until, released) = Default::default();
        Self { rt, archive, local, chunk_bytes: OBJECT_BYTES as u64, session, held_until, released }
    }

    /// Waits until an EndTxn request may continue.
    pub async fn admit_commit(&self) {
        if let Some(until) = self.held_until.get() {
            select(pin!(self.released.notified()), pin!(self.rt.sleep(until.since(self.rt.now())))).await;
        }
    }

    fn release(&self) {
        self.held_until.set(None);
        self.released.notify_all();
    }

    /// Ends attempts whose driver has disappeared, so that compaction continues. Runs until the future is dropped.
    pub async fn expire_sessions(&self) {
        loop {
            self.rt.sleep(COPY_WITHIN).await;
            if self.rt.now().since(self.session.borrow().last_call) > COPY_WITHIN {
                self.session.take();
                self.release();
            }
        }
    }

    /// Handles a call.
    pub async fn serve(&self, call: &Call) -> Report {
        let mut report = Report::default();
        report.failure = self.step(call, &mut report).await.err().or(report.failure.take());
        Report { metadata_index: self.local.image().index, ..report }
    }

    pub(crate) fn check_session(&self, attempt: u64) -> Result<(), String> {
        let is_current = self.session.borrow().attempt == attempt;
        if is_current { Ok(()) } else { Err("a broker has restarted, or another one has begun a backup".to_owned()) }
    }

    async fn step(&self, Call { attempt, step }: &Call, report: &mut Report) -> Result<(), String> {
        if *step == Step::Begin {
            self.session.replace(Session { attempt: *attempt, ..Session::default() });
            self.release();
        }
        self.check_session(*attempt)?;
        self.session.borrow_mut().last_call = self.rt.now();
        match step {
            Step::Begin => {
                let image = self.local.image();
                for (id, epoch) in self.local.led(&image) {
                    self.ends(&image, id, epoch, report).await;
                }
            }
            Step::Hold => self.held_until.set(Some(self.rt.now().plus(HOLD_MAX))),
            Step::Drain => report.coordinators = self.drain().await?,
            Step::Measure(phase) => self.measure(*attempt, *phase, report).await?,
            Step::Confirm => report.coordinators = self.local.coordinators().await?.unwrap_or_default(),
            Step::Release => self.release(),
            Step::Copy(tasks) => {
                if !self.session.borrow().has_checked_store {
                    self.local.check_store().await?;
                    self.session.borrow_mut().has_checked_store = true;
                }
                self.copy_all(*attempt, tasks, report).await;
            }
            Step::End => {
                self.session.take();
                self.release();
            }
        }
        Ok(())
    }

    /// Returns the offsets of a log, or notes in the report why they are not known.
    async fn ends(
        &self,
        image: &ClusterImage,
        id: PartitionId,
        epoch: LeaderEpoch,
        report: &mut Report,
    ) -> Option<Ends> {
        self.rt.yield_if_due().await;
        self.local.ends(id, epoch).await.map_err(|why| report.add_gap(id, &image.partition_name(id), why)).ok()
    }

    async fn drain(&self) -> Result<Vec<Quiet>, String> {
        let deadline = self.rt.now().plus(HOLD_MAX / 2);
        loop {
            if let Some(coordinators) = self.local.coordinators().await? {
                return Ok(coordinators);
            }
            if self.rt.now() >= deadline {
                return Err("a transaction is slow to commit, or its coordinator is being loaded".to_owned());
            }
            self.rt.sleep(DRAIN_POLL).await;
        }
    }

    async fn measure(&self, attempt: u64, phase: Phase, report: &mut Report) -> Result<(), String> {
        let image = self.local.image();
        for (id, epoch) in self.local.led(&image) {
            if image.topic_by_id(id.topic).and_then(|topic| Phase::of(&topic.name)) == Some(phase) {
                // First, because compaction must not remove a record below the cut for one above it.
                let token = self.local.pause_compaction(id);
                let Some(ends) = self.ends(&image, id, epoch, report).await else { continue };
                self.check_session(attempt)?;
                self.session.borrow_mut().measured.insert(id, token);
                report.ends.push((id, ends));
            }
        }
        Ok(())
    }
}
