//! The part of one shard in a backup.

use crate::archive::Archive;
use crate::format::PACKS_FROM;
use crate::host::Local;
use crate::merge_rules::Rules;
use crate::messages::{Call, Ends, Phase, Report, Step};
use crate::transaction_hold::HOLD_MAX;
use coreline_cluster::controller::ClusterImage;
use coreline_config::tiering::OBJECT_BYTES;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::{Error, failure};
use coreline_io::sync::Notify;
use coreline_io::{Monotonic, Runtime};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The longest time that a call to upload may take.
pub(crate) const COPY_WITHIN: Duration = Duration::from_secs(300);

/// The attempt that a shard takes part in.
#[derive(Debug, Default)]
pub(crate) struct Session {
    pub(crate) attempt: u64,
    last_call: Monotonic,
    /// The partitions that were measured here, each with the token that pauses its compaction.
    pub(crate) measured: BTreeMap<PartitionId, Option<Rc<()>>>,
}

/// Serves the calls of the driver on one shard. It lives as long as the shard.
pub struct Worker {
    pub(crate) rt: Runtime,
    pub(crate) archive: Archive,
    pub(crate) local: Rc<dyn Local>,
    /// The size at which a chunk is complete.
    pub(crate) chunk_bytes: u64,
    pub(crate) session: RefCell<Session>,
    pub(crate) held_until: Cell<Option<Monotonic>>,
    pub(crate) released: Notify,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").field("held_until", &self.held_until).finish_non_exhaustive()
    }
}

impl Worker {
    /// Creates the worker of a shard.
    pub fn new(rt: Runtime, archive: Archive, local: Rc<dyn Local>) -> Self {
        let (session, held_until, released) = Default::default();
        Self { rt, archive, local, chunk_bytes: OBJECT_BYTES as u64, session, held_until, released }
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

    /// Checks the object store if a call uploads. One shard does this for its broker, before the shards get a call of another one.
    ///
    /// # Errors
    /// Why the broker must not upload.
    pub async fn check_store_for(&self, call: &Call) -> Result<(), Error> {
        if matches!(call.step, Step::Pack(..)) { self.local.check_store().await } else { Ok(()) }
    }

    const fn rules(&self, attempt: u64, pack_attempts: u64) -> Rules {
        Rules { attempt, chunk_bytes: self.chunk_bytes, pack_attempts }
    }

    /// Handles a call.
    pub async fn serve(&self, call: &Call) -> Report {
        let mut report = Report::default();
        report.failure = self.step(call, &mut report).await.err().map(Error::into_message).or(report.failure.take());
        Report { metadata_index: self.local.image().index, ..report }
    }

    pub(crate) fn check_session(&self, attempt: u64) -> Result<(), Error> {
        let is_current = self.session.borrow().attempt == attempt;
        if is_current { Ok(()) } else { Err("a broker has restarted, or another one has begun a backup".into()) }
    }

    async fn step(&self, Call { attempt, step }: &Call, report: &mut Report) -> Result<(), Error> {
        if *step == Step::Begin {
            self.session.replace(Session { attempt: *attempt, ..Session::default() });
            self.release();
        }
        if !matches!(step, Step::Keep(_)) {
            self.check_session(*attempt)?;
            self.session.borrow_mut().last_call = self.rt.now();
        }
        match step {
            Step::Keep(holds) => self.local.hold_tiered(holds.clone()),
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
            Step::Copy(_) => return Err("the feature levels were raised during this attempt".into()),
            Step::Pack(_, _) if *attempt < PACKS_FROM => return Err(failure!("attempt {attempt} cannot have packs")),
            Step::Pack(tasks, attempts) => self.copy_all(self.rules(*attempt, *attempts), tasks, report).await,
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

    async fn measure(&self, attempt: u64, phase: Phase, report: &mut Report) -> Result<(), Error> {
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
