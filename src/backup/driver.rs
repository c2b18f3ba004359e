//! Takes backups at an interval, and reports what keeps them from completing.
//!
//! Most failures are brief, so a failed attempt is repeated soon. If they last, one attempt in each interval is lenient, and
//! takes a partial backup of what can be copied. The last complete backup is kept beside it.
//!
//! ```text
//! attempt   strict   strict strict strict lenient   strict      strict   lenient   strict
//! result    complete failed failed failed partial   failed      failed   partial   complete
//! job       idle     waits ─────────────  blocked ───────────────────────────────  idle
//! ```

use crate::archive::Archive;
use crate::attempt::{Known, Outcome};
use crate::consistent_cut::Mode;
use crate::error::BackupError;
use crate::inquiries::Renewal;
use crate::messages::{Call, Report};
use crate::tiered_holds::Scans;
use crate::unused_objects::Findings;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::Error;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_io::Runtime;
use coreline_io::objects::{ObjectError, Version};
use coreline_jobs::Job;
use coreline_pacing::backoff::Backoff;
use futures_util::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often the driver looks for deleted topics, and the first pause after a failure.
const POLL: Duration = Duration::from_millis(200);
/// Fewer failures in a row are normal, for example while leaders change.
const BRIEF_FAILURES: u32 = 3;
const NO_BACKUP: &str = "no complete backup is known";
const REMOVE_CAUSE: &str = "check the named partitions and brokers, and that all brokers reach the same object store";
const CHECK_ACCESS: &str = "check the credentials of this broker, and the permissions of the bucket";

/// The cluster, as the driver sees it.
pub trait Cluster {
    /// Returns the newest metadata.
    fn image(&self) -> Arc<ClusterImage>;
    /// Returns true if this shard should take the backups.
    fn drives(&self) -> bool;
    /// Returns the effective [defaults](crate::backed_up_broker_settings) of this broker.
    fn defaults(&self, image: &ClusterImage) -> BTreeMap<String, String>;
    /// Checks that the object store belongs to this cluster.
    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), Error>>;
    /// Returns true if an incarnation that has lost the object store wrote the backup with this metadata index.
    fn supersedes(&self, metadata_index: u64) -> bool;
    /// Passes a call to all shards of a broker.
    fn call<'a>(&'a self, broker: BrokerId, call: &'a Call, timeout: Duration) -> LocalBoxFuture<'a, Report>;
}

/// When backups are taken and deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The interval between backups.
    pub interval: Duration,
    /// How long an object stays after the last backup that needs it was replaced.
    pub delete_delay: Duration,
    /// How long earlier backups are kept.
    pub keep: Duration,
}

/// Takes the backups while [`Cluster::drives`]. It lives as long as its shard.
pub struct Driver {
    pub(crate) rt: Runtime,
    pub(crate) archive: Archive,
    pub(crate) cluster: Rc<dyn Cluster>,
    pub(crate) schedule: Schedule,
    pub(crate) known: RefCell<Known>,
    pub(crate) findings: RefCell<Findings>,
    pub(crate) scans: RefCell<Scans>,
    /// The version of the head after the last claim, unless a refresh may have changed it.
    pub(crate) claimed_version: Cell<Option<Version>>,
    /// An operator waits for a backup of this time or later. The flag is true until the driver has seen that.
    pub(crate) wanted: Cell<(i64, bool)>,
    pub(crate) renewals: RefCell<BTreeMap<TopicId, Renewal>>,
    /// Why the last attempt has failed, if it has.
    pub(crate) failure: RefCell<Option<BackupError>>,
    /// The time of the last complete backup, unless it has lost an object.
    pub(crate) latest_ms: Cell<Option<i64>>,
    /// The attempts since the last complete backup.
    failures: Cell<u32>,
    /// The first few attempts since then that had much to copy.
    long_attempts: RefCell<BTreeSet<u64>>,
    job: Job,
}

impl std::fmt::Debug for Driver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Driver").field("latest_ms", &self.latest_ms).finish_non_exhaustive()
    }
}

impl Driver {
    /// Creates a driver, without a request.
    pub fn new(rt: Runtime, archive: Archive, cluster: Rc<dyn Cluster>, schedule: Schedule, job: Job) -> Self {
        let (known, findings, scans, claimed_version, wanted, renewals, failure, latest_ms, failures, long_attempts) =
            Default::default();
        Self {
            rt,
            archive,
            cluster,
            schedule,
            known,
            findings,
            scans,
            claimed_version,
            wanted,
            renewals,
            failure,
            latest_ms,
            failures,
            long_attempts,
            job,
        }
    }

    /// Returns the age of the last complete backup, if this shard takes the backups. Without one, it counts from 1970.
    pub fn age(&self) -> Option<Duration> {
        let age_ms = self.rt.wall_ms().saturating_sub(self.latest_ms.get().unwrap_or(0)).max(0);
        self.cluster.drives().then(|| Duration::from_millis(age_ms.unsigned_abs()))
    }

    /// Takes backups until the future is dropped.
    pub async fn run(&self) {
        let interval = self.schedule.interval;
        let (mut due, mut partial_due, mut seen) = (self.rt.now(), self.rt.now(), 0);
        let mut logged = None;
        let mut backoff = Backoff::new(POLL, interval);
        loop {
            self.rt.sleep(POLL.min(interval)).await;
            if !self.cluster.drives() {
                self.known.take();
                self.findings.take();
                self.scans.take();
                // Another driver may continue the old chains meanwhile.
                self.renewals.take();
                self.rest();
                continue;
            }
            let (image, began) = (self.cluster.image(), self.rt.now());
            let (wanted_ms, is_unseen) = self.wanted.replace((self.wanted.get().0, false));
            if is_unseen && self.latest_ms.get() < Some(wanted_ms) || self.failures.get() == 0 && self.awaits_renewal()
            {
                backoff.reset();
                due = began;
            }
            // The head must list a deleted topic soon, so that a restore does not bring it back.
            let is_new = std::mem::replace(&mut seen, image.index) != image.index;
            if began < due && !(is_new && self.known.borrow().has_deletions(&image)) {
                continue;
            }
            self.note_progress();
            let is_lasting = self.failures.get() >= BRIEF_FAILURES;
            let is_lenient = is_lasting && began >= partial_due;
            let error = match self.back_up(if is_lenient { Mode::Lenient } else { Mode::Strict }).await {
                Ok(Outcome::Complete) => {
                    due = began.plus(interval);
                    self.rest();
                    if logged.take().is_some() {
                        tracing::info!("backups work again");
                    }
                    continue;
                }
                Ok(Outcome::Partial(why)) => {
                    partial_due = began.plus(interval);
                    BackupError::Other(why)
                }
                Err(error) => error,
            };
            self.note_failure(&error);
            // Strict and lenient attempts describe the same cause in different words.
            if is_lasting && logged.as_ref() != Some(&error) && (is_lenient || began >= partial_due) {
                tracing::warn!("failed to take a backup; will retry: {error}");
                logged = Some(error);
            }
            if self.failures.get() == 0 {
                backoff.reset();
            }
            self.failures.update(|failures| failures.saturating_add(1));
            due = self.rt.now().plus(backoff.next_pause());
            if partial_due > began {
                due = due.min(partial_due);
            }
        }
    }

    /// Notes that an attempt advances. After a failure only a complete backup counts, or failing attempts would hide it.
    pub(crate) fn note_progress(&self) {
        if self.failures.get() == 0 {
            self.job.advanced();
        }
    }

    /// Notes that an attempt has copied records, lacks none so far, and has more to copy. The first backup can take hours, and
    /// often follows failures while the cluster starts, so there this counts after a failure, too. It does so for a few
    /// attempts only, because each may copy everything again and then fail.
    pub(crate) fn note_long_copy(&self, attempt: u64) {
        let mut attempts = self.long_attempts.borrow_mut();
        if attempts.len() < BRIEF_FAILURES as usize {
            attempts.insert(attempt);
        }
        if self.latest_ms.get().is_none() && attempts.contains(&attempt) {
            self.job.advanced();
        }
    }

    /// Notes that no backup is overdue here.
    fn rest(&self) {
        self.failures.set(0);
        self.failure.take();
        self.long_attempts.take();
        self.job.idle();
    }

    fn note_failure(&self, why: &BackupError) {
        self.failure.replace(Some(why.clone()));
        let is_refused = matches!(why, BackupError::Store(ObjectError::Refused(_)));
        let next_step = if is_refused { CHECK_ACCESS } else { REMOVE_CAUSE };
        let is_brief = !is_refused && self.failures.get() < BRIEF_FAILURES;
        match (self.latest_ms.get(), self.known.borrow().partial) {
            (None, None) if is_brief => self.job.waits_for(format!("{NO_BACKUP}: {why}"), next_step),
            (None, _) => self.job.blocked(format!("{NO_BACKUP}: {why}"), next_step),
            (_, Some(_)) => self.job.blocked(format!("the newest backup is partial: {why}"), next_step),
            (_, None) if is_refused => self.job.blocked(why, next_step),
            (_, None) => self.job.waits_for(why, next_step),
        }
    }
}
