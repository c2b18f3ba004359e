//! The cleaner of a shard: one task that compacts this shard's partitions, one at a time, in the background.
//!
//! | file | content |
//! | --- | --- |
//! | `mod` | chooses the next partition and when to check it |
//! | `uncleanable_partitions` | retries failed cleanings, and sets aside partitions that cannot be cleaned |
//! | `clean` | cleans one partition: fills the offset map, copies the segments |
//! | `files` | reads the batches of a segment, writes a cleaned segment |
//! | `memory_and_rate_limits` | waits for the memory and the rate that all cleaners of the node share |
//! | `max_compaction_lag` | rolls the active segment for `max.compaction.lag.ms` |
//! | `on_demand` | compaction on request |
//! | `segment_replacement` | replaces old segments with the cleaned one |
//!
//! [`coreline_formats::log::compaction`] makes the decisions: dirty ratio, ranges, which records stay.

mod clean;
mod files;
mod max_compaction_lag;
mod memory_and_rate_limits;
mod on_demand;
mod segment_replacement;
mod uncleanable_partitions;

use crate::common::Common;
use crate::partition::{Log, Partition, Segment};
use crate::recovery::Loader;
use crate::retention::Retention;
use crate::shared::shared_cleaner::SharedCleaner;
use crate::storage::Storage;
use crate::types::{CleanerOptions, StoreError};
use coreline_formats::log::compaction::{
    Assessment, CleanerCheckpoint, CleaningRules, LogView, SegmentView, assess, choose,
};
use coreline_formats::log::index::{OFFSET_ENTRY_LEN, TIME_ENTRY_LEN};
use coreline_formats::log::log_config::LogConfig;
use coreline_io::{IoErrorKind, Monotonic};
use futures_util::future::select;
use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The longest sleep before the cleaner compares due times with the wall clock again: the clock may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(3600);

/// Why a cleaning was given up.
#[derive(Debug)]
enum CleanError {
    /// The partition changed during the cleaning, or the store is stopping.
    Changed,
    /// A temporary obstacle: the partition cannot be loaded, or its indexes are being rebuilt.
    Later(String),
    /// The disk has no room for the copy of a segment. This is retried, too, but nobody should wait for it.
    NoSpace(String),
    /// An error that a retry does not fix, for example a corrupt segment.
    Uncleanable(String),
}

impl From<StoreError> for CleanError {
    fn from(error: StoreError) -> Self {
        Self::Uncleanable(error.to_string())
    }
}

/// The cleaner of a shard: compacts the partitions in its [queue](crate::cleaner_queue).
pub(crate) struct Compactor {
    common: Rc<Common>,
    storage: Rc<Storage>,
    loader: Rc<Loader>,
    retention: Rc<Retention>,
    settings: RefCell<CleanerOptions>,
    shared: SharedCleaner,
}

impl Compactor {
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        loader: &Rc<Loader>,
        retention: &Rc<Retention>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            loader: Rc::clone(loader),
            retention: Rc::clone(retention),
            settings: RefCell::new(common.options.cleaner.clone()),
            shared: common.options.shared_cleaner.clone(),
        })
    }

    /// Runs the cleaner's task until the store closes.
    pub(crate) async fn run(self: Rc<Self>) {
        let mut last_round = self.common.rt.now();
        while self.common.lifecycle.is_open() {
            let woken = self.storage.cleaner_queue.wakeup().notified();
            let Some(due) = self.storage.cleaner_queue.next_due() else {
                woken.await;
                continue;
            };
            let wait = self.until_next_round(last_round, due);
            if !wait.is_zero() {
                select(pin!(self.common.rt.sleep(wait)), pin!(woken)).await;
                continue;
            }
            while self.common.lifecycle.is_open() && self.clean_dirtiest().await {}
            last_round = self.common.rt.now();
        }
    }

    fn until_next_round(&self, last_round: Monotonic, due_ms: i64) -> Duration {
        let backoff = self.settings.borrow().backoff;
        let pause = last_round.plus(backoff).since(self.common.rt.now());
        let due = u64::try_from(due_ms.saturating_sub(self.common.rt.wall_ms())).unwrap_or(0);
        let wait = Duration::from_millis(due).min(SLEEP_MAX).max(pause);
        self.until_next_request().map_or(wait, |asked| asked.min(wait))
    }

    /// Cleans the partition with the highest dirty ratio among those that are due. Returns false if none needs a
    /// cleaning.
    async fn clean_dirtiest(self: &Rc<Self>) -> bool {
        let mut candidates = Vec::new();
        for id in self.storage.cleaner_queue.take_due(self.common.rt.wall_ms()) {
            let Some(partition) = self.common.partitions.get_active(id).filter(|p| p.spec.borrow().config.compacted)
            else {
                // A request to compact it moves along with it, and ends if it is deleted or not compacted any more.
                if !self.common.partitions.get(id).is_some_and(|partition| partition.leaving.get()) {
                    self.storage.cleaner_queue.cancel_request(id);
                }
                continue;
            };
            // The cleaning must compare the newest settings with those that its assessment was made with.
            let config = Arc::clone(&partition.spec.borrow().config);
            match self.assess_with_request(&partition, &config).await {
                Ok((found, _)) if found.wanted && self.storage.cleaner_queue.is_deferred(id) => {
                    self.give_up(&partition, CleanError::Changed);
                }
                Ok((found, generation)) if found.wanted => candidates.push(((partition, generation, config), found)),
                Ok((found, _)) => {
                    self.storage.cleaner_queue.failing.forget(id);
                    found.look_again_ms.into_iter().for_each(|at| self.storage.cleaner_queue.mark_at(id, at));
                }
                Err(error) => self.give_up(&partition, error),
            }
            // After a restart or a change of settings, thousands may be due. Most need no I/O.
            self.common.rt.yield_if_due().await;
        }
        for ((partition, ..), _) in &candidates {
            self.storage.cleaner_queue.mark(partition.id);
        }
        let Some(((partition, generation, config), found)) = choose(candidates) else { return false };
        self.storage.cleaner_queue.begin_cleaning(partition.id);
        let cleaned = self.clean(&partition, &found, generation, config).await;
        let stays = self.common.lifecycle.is_open() && !partition.leaving.get();
        if stays && partition.with(|log| log.has_dead_segments()) == Some(true) {
            // What moved the log start has left them. If this fails, the next check of retention deletes them.
            let _ = self.retention.delete_dead_segments(&partition).await;
        }
        self.storage.cleaner_queue.end_cleaning();
        match cleaned {
            Ok(()) => self.storage.cleaner_queue.has_cleaned(partition.id),
            Err(error) => self.give_up(&partition, error),
        }
        self.common.lifecycle.is_open()
    }

    /// Determines what can be cleaned in a partition. Loads the partition and seals its full segments first. Also
    /// returns the log's generation: once the log has another one, the assessment is outdated.
    async fn assess_partition(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        config: &LogConfig,
    ) -> Result<(Assessment, u64), CleanError> {
        if !partition.is_ready() {
            self.loader.load(partition).await.map_err(|e| CleanError::Later(e.message))?;
        }
        let unsealed = |log: &mut Log| log.segments.iter().filter(|s| !s.is_sealed()).count();
        if partition.with(unsealed).is_some_and(|count| count > 1) {
            let flushed = self.storage.segments.complete_segments(partition).await;
            flushed.map_err(|e| self.clean_failed(&e))?;
        }
        check_not_rebuilding(partition)?;
        let generation = partition.with(|log| log.segments.generation()).ok_or(CleanError::Changed)?;
        let found = self.assess_loaded(partition, config).await;
        check_unchanged(partition, generation)?;
        Ok((found?, generation))
    }

    async fn assess_loaded(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        config: &LogConfig,
    ) -> Result<Assessment, CleanError> {
        // A segment that is sealed during the reads below waits for the next assessment: nobody has checked its age.
        let (mut sealed, active_base) = sealed_segments(partition, config)?;
        self.read_ages(partition, &mut sealed, config).await?;
        let checkpoint = self.checkpoint(partition).await?.compacted_end;
        let (log_start, ends) = partition.with(|log| (log.start(), log.ends())).ok_or(CleanError::Changed)?;
        let stable_end = ends.last_stable.min(ends.high_watermark).0;
        let view = LogView { log_start, checkpoint, stable_end, sealed: &sealed, active_base };
        Ok(assess(&view, &rules(config), self.common.rt.wall_ms()))
    }

    /// Adds the timestamps on which the compaction lags depend. Reads those that are not in memory.
    async fn read_ages(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        sealed: &mut [SegmentView],
        config: &LogConfig,
    ) -> Result<(), CleanError> {
        for segment in sealed {
            if config.min_compaction_lag_ms > 0 {
                let last = self.storage.indexes.largest_timestamp(partition, segment.base).await;
                let last = last.map_err(|e| CleanError::Uncleanable(e.message))?.ok_or_else(indexes_are_rebuilding)?;
                segment.largest_timestamp = self.time_or_file_time(partition, segment, last).await?;
            }
            if config.max_compaction_lag_ms < i64::MAX && segment.size > 0 {
                let first = self.first_timestamp_of_sealed(partition, segment.base).await?;
                segment.first_timestamp = Some(self.time_or_file_time(partition, segment, first).await?);
            }
        }
        Ok(())
    }

    /// Returns the timestamp of a sealed segment's first batch, -1 if there is none. Reads it only once.
    async fn first_timestamp_of_sealed(&self, partition: &Rc<Partition>, base: i64) -> Result<i64, CleanError> {
        let known = |log: &mut Log| (log.segments.generation(), log.segments.at(base).and_then(|s| s.first_timestamp));
        let (generation, known) = partition.with(known).ok_or(CleanError::Changed)?;
        if let Some(known) = known {
            return Ok(known);
        }
        let first = self.storage.files.first_timestamp(partition, base).await?.unwrap_or(-1);
        partition.with(|log| {
            let same = log.segments.generation() == generation;
            let segment = log.segments.at_mut(base).filter(|_| same);
            segment.into_iter().for_each(|s| s.first_timestamp = Some(first));
        });
        Ok(first)
    }

    /// Returns `timestamp` if the records have one, else the modification time of the segment's file, as Kafka does.
    async fn time_or_file_time(
        &self,
        partition: &Partition,
        segment: &SegmentView,
        timestamp: i64,
    ) -> Result<i64, CleanError> {
        if timestamp >= 0 {
            return Ok(timestamp);
        }
        self.storage.files.file_time(partition, segment.base).await?.ok_or(CleanError::Changed)
    }

    async fn checkpoint(&self, partition: &Partition) -> Result<CleanerCheckpoint, CleanError> {
        self.storage
            .files
            .cleaner_checkpoint(partition)
            .await
            .map_err(|error| CleanError::Uncleanable(error.to_string()))
    }

    /// Records the end of a cleaning. If the disk is full, only in memory: the cleaning is then repeated after the next
    /// startup. The caller holds the segments lock. Otherwise the log could be truncated just before, and what is
    /// appended next would count as compacted.
    async fn note_compacted(&self, partition: &Partition, end: i64) -> Result<(), CleanError> {
        let new = CleanerCheckpoint { compacted_end: end, ..self.checkpoint(partition).await? };
        partition.with(|log| log.cleaner_checkpoint = Some(Box::new(new)));
        match self.write_checkpoint(partition, new).await {
            Err(CleanError::Later(_) | CleanError::NoSpace(_)) => Ok(()),
            written => written,
        }
    }

    /// Durably records that tombstones or markers before `end` are about to be removed. Writes the file also if it has nothing
    /// to say yet, so that a load can tell that it is lost. The caller holds the segments lock.
    async fn note_removed(&self, partition: &Partition, end: i64) -> Result<(), CleanError> {
        let known = self.checkpoint(partition).await?;
        if end <= known.removed_end && known != CleanerCheckpoint::default() {
            return Ok(());
        }
        self.write_checkpoint(partition, CleanerCheckpoint { removed_end: end, ..known }).await
    }

    async fn write_checkpoint(&self, partition: &Partition, new: CleanerCheckpoint) -> Result<(), CleanError> {
        self.storage.files.write_cleaner_checkpoint(partition, new).await.map_err(|error| match error.kind {
            IoErrorKind::NotFound if !partition.is_ready() => CleanError::Changed,
            IoErrorKind::StorageFull => self.clean_failed(&error),
            _ => self.clean_failed(&self.common.lifecycle.directory_failed(error)),
        })
    }

    /// Changes the cleaner's options. Rate and backoff apply at once, buffer sizes from the next cleaning on.
    pub(crate) fn configure(&self, options: CleanerOptions) {
        self.settings.replace(options);
        self.storage.cleaner_queue.wake();
    }
}

/// Fails if the segments of a log are not those of `generation` any more, or are about to change. A file that could not be read is
/// then no reason to give up the partition.
fn check_unchanged(partition: &Partition, generation: u64) -> Result<(), CleanError> {
    // A log that is held may lose its directory before it is taken out of memory.
    let same = partition.with(|log| !log.is_held() && log.segments.generation() == generation);
    if same == Some(true) { Ok(()) } else { Err(CleanError::Changed) }
}

/// Fails while indexes of the partition are being rebuilt: until then, the age of such a segment is not known.
fn check_not_rebuilding(partition: &Partition) -> Result<(), CleanError> {
    let rebuilding = partition.with(|log| log.segments.iter().any(Segment::is_rebuilding));
    if rebuilding == Some(true) { Err(indexes_are_rebuilding()) } else { Ok(()) }
}

fn indexes_are_rebuilding() -> CleanError {
    CleanError::Later("indexes are being rebuilt".into())
}

/// Returns the sealed segments, without their timestamps, and the base offset of the first one after them.
fn sealed_segments(partition: &Partition, config: &LogConfig) -> Result<(Vec<SegmentView>, i64), CleanError> {
    let interval = config.index_interval_bytes.max(1);
    let view = |s: &Segment| SegmentView {
        base: s.base,
        size: s.size,
        // An estimate of the indexes' size after the cleaning, which builds new ones.
        index_bytes: s.size / interval * OFFSET_ENTRY_LEN as u64,
        time_index_bytes: (s.size / interval + 1) * TIME_ENTRY_LEN as u64,
        largest_timestamp: i64::MIN,
        first_timestamp: None,
    };
    let found = partition.with(|log| {
        let sealed: Vec<_> = log.segments.iter().take_while(|s| s.is_sealed()).map(view).collect();
        let active_base = log.segments.get(sealed.len())?.base;
        Some((sealed, active_base))
    });
    found.flatten().ok_or(CleanError::Changed)
}

fn rules(config: &LogConfig) -> CleaningRules {
    CleaningRules {
        min_dirty_ratio: config.min_cleanable_dirty_ratio.get(),
        min_lag_ms: config.min_compaction_lag_ms,
        max_lag_ms: config.max_compaction_lag_ms,
        segment_bytes: config.segment_bytes,
        segment_index_bytes: config.segment_index_bytes,
    }
}
