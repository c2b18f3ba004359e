//! Tiered storage on one shard: the partitions that it leads, and the task that works on them.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::cache::Cache;
use crate::host::{LocalLogs, Term};
use crate::manifest::{Manifest, Name};
use crate::manifest_rebuild::Summary;
use crate::ownership_check::Proof;
use crate::rehearsal::read_only;
use crate::remote_reads::Readers;
use crate::request_timeouts_and_quotas::{Metered, Requests, admit};
use bytes::Bytes;
use coreline_cluster::backup_holds::Holds;
use coreline_cluster::controller::object_store::production_of;
use coreline_config::tiering::{OBJECT_BYTES, UPLOADS_MAX};
use coreline_formats::ids::{LeaderEpoch, PartitionId, TopicId};
use coreline_formats::log::log_config::LogConfig;
use coreline_io::objects::{ObjectError, ObjectStore, Version};
use coreline_io::sync::{Notify, Semaphore};
use coreline_io::{Monotonic, Runtime, TaskGroup};
use coreline_jobs::{Job, Jobs, Kind, Rounds};
use coreline_pacing::backoff::Backoff;
use coreline_pacing::rate_limiter::RateLimiter;
use futures_util::{StreamExt, stream};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long a failed request is remembered, so that readers do not repeat it at once.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// How soon a failed check of the store is repeated.
pub(crate) const CHECK_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// How many manifests a shard loads for readers at the same time.
const LOADS_MAX: usize = 32;
/// How many partitions are added to the metrics without a pause.
const STATS_STEP: usize = 32;

/// The settings of one shard.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// True if the cluster had tiered topics when the node started.
    pub has_tiered_topics: bool,
    /// True if this shard checks the store even while it leads nothing, and reports the result for its broker.
    pub watches_store: bool,
    /// True if the store may have kept backups. The shard then [holds](Holds) all records until it knows which they need.
    pub keeps_backups: bool,
    /// The interval between passes.
    pub interval: Duration,
    /// The timeout of a request. The backends have shorter ones, but a hung network file system has none.
    pub timeout: Duration,
    /// The memory for downloads.
    pub cache_bytes: usize,
    /// The quota for uploads.
    pub copy_bytes_per_second: u64,
    /// The quota for downloads.
    pub fetch_bytes_per_second: u64,
    /// The largest block, unless a batch is larger.
    pub block_bytes: usize,
    /// The size at which an object is complete.
    pub object_bytes: usize,
    /// The number of entries in a page.
    pub page_entries: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            has_tiered_topics: false,
            watches_store: true,
            keeps_backups: false,
            interval: Duration::from_secs(30),
            timeout: Duration::from_secs(120),
            cache_bytes: 128 << 20,
            copy_bytes_per_second: u64::MAX,
            fetch_bytes_per_second: u64::MAX,
            block_bytes: 1 << 20,
            object_bytes: OBJECT_BYTES,
            page_entries: 256,
        }
    }
}

/// The metrics of one topic on one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Reads and listings.
    pub reads: Requests,
    /// Writes.
    pub writes: Requests,
    /// Deletions.
    pub deletions: Requests,
    /// The size of the closed segments that are not completely uploaded.
    pub lag_bytes: u64,
    /// Their number.
    pub lag_segments: u64,
    /// The size of the uploaded batches.
    pub remote_bytes: u64,
    /// The partitions whose last pass failed.
    pub failing: u64,
}

/// Where the store may have objects that no manifest names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Orphans {
    None,
    /// Before the log start.
    Expired,
    Anywhere,
}

/// A search for orphans that is planned.
#[derive(Debug)]
pub(crate) struct Sweep {
    pub(crate) due: Monotonic,
    pub(crate) scope: Orphans,
    /// What this manifest does not name is deleted. Readers may use older ones until `due`.
    pub(crate) manifest: Rc<Manifest>,
}

/// One term of a partition.
#[derive(Debug)]
pub(crate) struct Led {
    pub(crate) id: PartitionId,
    pub(crate) term: Term,
    /// Held while the manifest or the local log start changes.
    pub(crate) lock: Rc<Semaphore>,
    /// The last manifest that this leader has written, or read for its readers.
    pub(crate) manifest: RefCell<Option<Rc<Manifest>>>,
    /// The version of `manifest`; `None` if the store may have another one, or this leader has not claimed it.
    pub(crate) version: RefCell<Option<Version>>,
    /// Those that `sweep` would not delete.
    pub(crate) orphans: Cell<Orphans>,
    /// The last log start offset that this leader has [saved](crate::saved_start).
    pub(crate) saved_start: Cell<i64>,
    pub(crate) sweep: RefCell<Option<Sweep>>,
    /// The objects that a rebuild of the manifest has downloaded so far.
    pub(crate) summaries: RefCell<BTreeMap<Name, Summary>>,
    /// The last index or page that was used on each level. With them, a reader advances however small the cache is.
    pub(crate) last_indexes: RefCell<[Option<(Part, Bytes)>; 4]>,
    pub(crate) readers: RefCell<Readers>,
    /// The number and size of the closed segments that are not completely uploaded.
    pub(crate) lag: Cell<(u64, u64)>,
    /// Why the last pass has failed.
    failure: RefCell<Option<TierError>>,
    pub(crate) job: Job,
    /// Present while the partition has [lost offsets](crate::lost_offsets).
    pub(crate) loss_job: RefCell<Option<Job>>,
    /// Why the last load for readers has failed.
    load_failure: RefCell<Option<TierError>>,
    is_loading: Cell<bool>,
    loaded: Notify,
}

impl Led {
    pub(crate) fn manifest_for(&self, local_start: i64) -> Option<Rc<Manifest>> {
        self.manifest.borrow().clone().filter(|manifest| manifest.covers(local_start))
    }

    /// Lets readers use a manifest. It has a `version` if this leader has written it.
    pub(crate) fn publish(&self, manifest: Manifest, version: Option<Version>) {
        self.manifest.replace(Some(manifest.into()));
        self.version.replace(version);
        self.loaded.notify_all();
    }

    pub(crate) fn may_have(&self, orphans: Orphans) {
        self.orphans.set(self.orphans.get().max(orphans));
    }
}

/// Tells a job how its last attempt has ended.
pub(crate) fn report(job: &Job, error: Option<&TierError>) {
    let Some(error) = error else { return job.idle() };
    match error {
        TierError::Blocked { cause, next_step } => job.blocked(cause, next_step),
        TierError::OtherCluster(_) => job.blocked(error, "correct coreline.remote.storage.url"),
        TierError::Store(ObjectError::Refused(_)) => {
            job.blocked(error, "check the credentials of this broker, and the permissions of the bucket");
        }
        TierError::Store(_) => job.waits_for(error, "check that the object store is reachable and has free space"),
        TierError::Corrupt(_) => {
            job.waits_for(error, "run `coreline tier verify`; a manifest that you delete is rebuilt from the objects");
        }
        TierError::Local(_) => job.waits_for(error, "check the disk and the log of this broker, and the controllers"),
        TierError::Rebuilding => job.advanced(),
        TierError::NotLeader => job.waits_for(
            "the manifest in the object store is newer than the metadata of this broker",
            "check that it reaches the controllers; if its data directory is an old copy, use `coreline restore`",
        ),
    }
}

/// Tiered storage on one shard. It lives as long as the shard.
pub struct Tiers {
    pub(crate) rt: Runtime,
    pub(crate) options: Options,
    pub(crate) bucket: Bucket,
    pub(crate) logs: Rc<dyn LocalLogs>,
    pub(crate) blocks: Rc<Cache>,
    /// Indexes and pages have memory of their own, so that blocks cannot displace them.
    pub(crate) indexes: Rc<Cache>,
    pub(crate) copy_pace: RateLimiter,
    /// The same quota, but it counts only the uploads of backups.
    backup_pace: RateLimiter,
    /// Partitions that are not tiered, and of which only a closed manifest is left.
    pub(crate) cleaned: RefCell<BTreeSet<PartitionId>>,
    /// Partitions of which the last cleanup has found records that the cluster knows nothing about.
    pub(crate) unknown: RefCell<BTreeSet<PartitionId>>,
    pub(crate) holds: RefCell<Holds>,
    pub(crate) cleanup_job: Job,
    pub(crate) proof: Proof,
    /// Held during [`Self::check_as_follower`], so that only one partition asks the store.
    pub(crate) follower_check: Rc<Semaphore>,
    is_rehearsal: bool,
    pub(crate) jobs: Jobs,
    metered: Rc<Metered>,
    led: RefCell<BTreeMap<PartitionId, Rc<Led>>>,
    loads: Rc<Semaphore>,
    backoff: RefCell<Backoff>,
}

impl std::fmt::Debug for Tiers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tiers").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Tiers {
    /// Creates the state of a shard, without a request. All requests of a broker go through it, so a rehearsal can make no write.
    pub fn new(
        rt: Runtime,
        store: Rc<dyn ObjectStore>,
        cluster_id: &str,
        logs: Rc<dyn LocalLogs>,
        jobs: Jobs,
        options: Options,
    ) -> Rc<Self> {
        let production = production_of(cluster_id);
        let store = if production.is_some() { read_only(store) } else { store };
        let metered = Rc::new(Metered::new(rt.clone(), store, options.timeout));
        let bucket = Bucket::new(metered.clone(), production.unwrap_or(cluster_id));
        let for_indexes = options.cache_bytes / 8;
        let for_blocks = options.cache_bytes - for_indexes;
        Rc::new(Self {
            blocks: Cache::new(
                rt.clone(),
                bucket.clone(),
                Rc::clone(&logs),
                for_blocks,
                options.fetch_bytes_per_second,
            ),
            indexes: Cache::new(rt.clone(), bucket.clone(), Rc::clone(&logs), for_indexes, u64::MAX),
            copy_pace: RateLimiter::new(options.copy_bytes_per_second),
            backup_pace: RateLimiter::new(options.copy_bytes_per_second),
            cleaned: RefCell::default(),
            unknown: RefCell::default(),
            holds: RefCell::new(if options.keeps_backups { Holds::ALL } else { Holds::default() }),
            cleanup_job: jobs.track(Kind::Tiering, "cleanup").with_patience(options.timeout),
            proof: Proof::default(),
            follower_check: Semaphore::new(1),
            is_rehearsal: production.is_some(),
            led: RefCell::default(),
            loads: Semaphore::new(LOADS_MAX),
            backoff: RefCell::new(Backoff::new(RETRY_AFTER, BACKOFF_MAX)),
            rt,
            options,
            bucket,
            logs,
            jobs,
            metered,
        })
    }

    /// Uploads, applies retention and cleans up, until the future is dropped.
    pub async fn run(self: Rc<Self>) {
        let uploading = async {
            let rounds = Rounds::every(&self.rt, self.options.interval);
            loop {
                while self.pass().await {}
                rounds.pause().await;
            }
        };
        // Deleting a large topic takes long, and must not delay uploads.
        let cleaning = async {
            let mut rounds = Rounds::every(&self.rt, self.options.interval);
            loop {
                rounds.pause().await;
                self.forget_deleted_topics();
                let failure = if self.is_rehearsal { None } else { self.clean_up().await };
                if let (true, Some(error)) = (rounds.note(failure.is_some()), failure) {
                    tracing::warn!(
                        "failed to look for or delete objects that are no longer needed; will retry: {error}"
                    );
                }
            }
        };
        futures_util::future::join3(uploading, cleaning, self.watch_store()).await;
    }

    /// Repeats the check of the store, so that uploads stop soon after a takeover, and an idle broker reports it, too.
    async fn watch_store(&self) {
        let (job, interval) = (self.jobs.track(Kind::Tiering, "object store"), self.options.interval);
        let mut rounds = Rounds::every(&self.rt, interval).with_retry(interval.min(CHECK_AGAIN_AFTER));
        loop {
            if self.options.watches_store {
                job.working();
                let failure = self.check().await.err();
                report(&job, failure.as_ref());
                match (rounds.note(failure.is_some()), failure) {
                    (true, Some(error)) => tracing::warn!("the object store cannot be used; will retry: {error}"),
                    (true, None) => tracing::info!("the object store can be used again"),
                    (false, _) => {}
                }
            } else if !self.led.borrow().is_empty() {
                // The jobs of the partitions report a refusal.
                let _ = self.check().await;
            }
            rounds.pause().await;
        }
    }

    /// Works on each partition once. Returns true if some have more to upload.
    pub(crate) async fn pass(&self) -> bool {
        self.led.borrow_mut().retain(|id, led| self.logs.leadership(*id).is_some_and(|now| now.term() == led.term));
        let work = async |id| {
            self.rt.yield_if_due().await;
            let Ok(led) = self.led(id) else { return false };
            led.job.working();
            let result = if self.is_rehearsal {
                self.watch_rehearsed(&led).await.map(|()| false)
            } else {
                self.work_on(&led).await
            };
            self.note(&led, result.as_ref().err());
            if let Err(TierError::Store(ObjectError::Unavailable(_))) = result {
                let pause = self.backoff.borrow_mut().next_pause();
                self.rt.sleep(pause * (50 + self.rt.next_u64() % 50) as u32 / 100).await;
            } else {
                self.backoff.borrow_mut().relax();
            }
            matches!(result, Ok(true) | Err(TierError::Rebuilding))
        };
        let results = stream::iter(self.logs.led()).map(work).buffer_unordered(UPLOADS_MAX);
        results.fold(false, async |any, has_more| any | has_more).await
    }

    /// Records how work on a partition has ended, and logs the first of a series of failures.
    fn note(&self, led: &Led, error: Option<&TierError>) {
        let Ok(leadership) = self.leadership(led) else { return led.job.idle() };
        report(&led.job, error);
        if matches!(error, Some(TierError::NotLeader | TierError::Rebuilding)) {
            return;
        }
        let partition = || leadership.partition_name(led.id);
        match (led.failure.replace(error.cloned()), error) {
            (None, Some(error)) => {
                tracing::warn!(
                    partition = partition(),
                    "tiered storage failed; local records are kept, will retry: {error}"
                );
            }
            (Some(_), None) => tracing::info!(partition = partition(), "tiered storage works again"),
            _ => {}
        }
    }

    /// Returns the state of a partition in its current term.
    pub(crate) fn led(&self, id: PartitionId) -> Result<Rc<Led>, TierError> {
        let leadership = self.logs.leadership(id).ok_or(TierError::NotLeader)?;
        let (term, mut all) = (leadership.term(), self.led.borrow_mut());
        if let Some(known) = all.get(&id).filter(|known| known.term == term) {
            return Ok(Rc::clone(known));
        }
        let led = Rc::new(Led {
            id,
            term,
            lock: Semaphore::new(1),
            manifest: RefCell::default(),
            version: RefCell::default(),
            orphans: Cell::new(Orphans::None),
            sweep: RefCell::default(),
            summaries: RefCell::default(),
            last_indexes: RefCell::default(),
            readers: RefCell::default(),
            saved_start: Cell::default(),
            lag: Cell::default(),
            failure: RefCell::default(),
            job: self.jobs.track(Kind::Tiering, leadership.partition_name(id)),
            loss_job: RefCell::default(),
            load_failure: RefCell::default(),
            is_loading: Cell::new(false),
            loaded: Notify::default(),
        });
        all.insert(id, Rc::clone(&led));
        Ok(led)
    }

    /// Forgets the manifest of a partition that has moved to another shard. It may return in the same term, with a newer one.
    pub fn forget(&self, id: PartitionId) {
        self.led.borrow_mut().remove(&id);
    }

    pub(crate) fn all_led(&self) -> Vec<Rc<Led>> {
        self.led.borrow().values().cloned().collect()
    }

    /// Returns the manifest of a partition that leads in `epoch` with these settings, and whose local log begins at
    /// `local_start`, if it is in memory.
    pub fn known_manifest(
        &self,
        id: PartitionId,
        (epoch, config): (LeaderEpoch, &LogConfig),
        local_start: i64,
    ) -> Option<Rc<Manifest>> {
        self.led.borrow().get(&id).filter(|led| led.term == Term::new(epoch, config))?.manifest_for(local_start)
    }

    /// As [`Self::known_manifest`], but reads it if necessary. That continues if the future is dropped, and writes nothing.
    ///
    /// # Errors
    /// This shard does not lead the partition, or the manifest cannot be read.
    pub async fn manifest(self: &Rc<Self>, id: PartitionId, local_start: i64) -> Result<Rc<Manifest>, TierError> {
        loop {
            let led = self.led(id)?;
            if let Some(manifest) = led.manifest_for(local_start) {
                return Ok(manifest);
            }
            let loaded = led.loaded.notified();
            self.load_soon(&led);
            loaded.await;
            if let Some(error) = led.load_failure.borrow().clone().filter(|_| led.manifest_for(local_start).is_none()) {
                return Err(error);
            }
        }
    }

    /// Reads the manifest again in a task of its own, unless that is under way or has just been done.
    pub(crate) fn load_soon(self: &Rc<Self>, led: &Rc<Led>) {
        if led.is_loading.replace(true) {
            return;
        }
        let (this, led) = (Rc::clone(self), Rc::clone(led));
        drop(self.rt.spawn(TaskGroup::Background, "load a manifest", async move {
            let turn = this.loads.acquire(1).await;
            led.load_failure.replace(this.reload(&led).await.err());
            drop(turn);
            led.loaded.notify_all();
            this.rt.sleep(RETRY_AFTER).await;
            led.is_loading.set(false);
            led.loaded.notify_all();
        }));
    }

    /// Returns true if the cluster is a [rehearsal](crate::rehearsal).
    pub const fn is_rehearsal(&self) -> bool {
        self.is_rehearsal
    }

    /// Returns the object store, with timeouts.
    pub fn store(&self) -> Rc<dyn ObjectStore> {
        Rc::clone(&self.bucket.store)
    }

    /// Waits until the quota for uploads allows another `bytes` of a backup. Backups go first: they wait only for each other,
    /// and tiered storage gets what they leave. On a disk that is nearly full it is the other way round, because only tiered
    /// storage frees space.
    pub async fn admit_upload(&self, bytes: u64) {
        while let wait = self.copy_pace.wait(self.rt.now().since_start())
            && !wait.is_zero()
            && self.logs.is_short_of_space().await
        {
            self.rt.sleep(wait.min(CHECK_AGAIN_AFTER)).await;
        }
        let _ = self.copy_pace.book(self.rt.now().since_start(), bytes);
        admit(&self.backup_pace, &self.rt, bytes).await;
    }

    fn forget_deleted_topics(&self) {
        self.metered.topics.borrow_mut().retain(|topic, _| self.logs.exists(*topic));
    }

    /// Returns the metrics of each topic.
    pub async fn stats(&self, pause: &impl AsyncFn()) -> BTreeMap<TopicId, Stats> {
        let mut topics = self.metered.topics.borrow().clone();
        for step in self.all_led().chunks(STATS_STEP) {
            for led in step {
                let (stats, (segments, bytes)) = (topics.entry(led.id.topic).or_default(), led.lag.get());
                stats.lag_segments += segments;
                stats.lag_bytes += bytes;
                stats.remote_bytes += led.manifest.borrow().as_ref().map_or(0, |manifest| manifest.bytes());
                stats.failing += u64::from(led.failure.borrow().is_some());
            }
            pause().await;
        }
        topics
    }
}
