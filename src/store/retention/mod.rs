//! Retention: carries out what [`coreline_pure::log::retention`] plans. Each shard makes a pass over its partitions every
//! `log.retention.check.interval.ms`, in the background, one partition at a time.
//!
//! For a loaded partition, a pass uses the data in memory, and reads one time index if the age of the oldest segment is
//! not known yet. For a partition that is not loaded, the first pass reads the directory, the log start and a timestamp
//! of the oldest segment, unless the [state](crate::recovery::partition_states) of the partition tells
//! them. From these it computes the time before which nothing can be deleted. Until then, a pass only compares this time
//! with the clock. After that, it loads the partition.
//!
//! ```text
//! roll the active segment, if it is to be deleted, too ─▶ journal the new log start offset, durably
//!   ─▶ remove the segments from the log in memory ─▶ rename their files to `….deleted`
//!   ─▶ after `file.delete.delay.ms`: remove the files
//! ```
//! A follower does not decide by itself: it moves its log start when its leader does.
//!
//! The same task packs idle logs, expires idle producers, see [`expiration`], and forgets partitions that moved away. For
//! records without timestamps, see [`untimed_segments`].
//!
//! If a segment is deleted while a client reads from it, the read is repeated and fails with `OFFSET_OUT_OF_RANGE`.
//! After a crash during a deletion, the log start offset has its old or its new value. The next pass deletes segments
//! before it, and the next load removes renamed files.

mod untimed_segments;
pub(super) mod waiting;

use crate::LogStore;
use crate::deletion::shrink;
use crate::partition::{Log, Partition, Phase, Segment};
use crate::producers::expiration;
use crate::segments::file_names::DELETED_FILE_SUFFIX;
use crate::segments::flush::Limit;
use crate::types::{EndOffsets, PartitionSpec, Role, StoreError};
use coreline_io::{DirContents, File, IoError, IoErrorKind, IoResult, Runtime, TaskGroup};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::Offset;
use coreline_pure::log::batch;
use coreline_pure::log::index::{TIME_ENTRY_LEN, TimeEntry};
use coreline_pure::log::journal::Entry;
use coreline_pure::log::retention::{LogFacts, Plan, Policy, SegmentFacts, plan};
use coreline_pure::log::segment::{FileKind, parse_file_name};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use untimed_segments::{FileTimes, has_no_times};

/// The first pass comes this long after the start, unless the interval is shorter.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(30);

impl<R: Runtime> LogStore<R> {
    /// Runs the retention task of this shard until the store has stopped.
    pub(super) async fn run_retention(self: Rc<Self>) {
        let interval = self.options.retention_check_interval;
        let began = self.rt.now();
        let mut segments_at = began.plus(interval.min(FIRST_PASS_AFTER));
        let mut producers_at = began.plus(expiration::CHECK_INTERVAL);
        loop {
            self.rt.sleep(segments_at.min(producers_at).since(self.rt.now())).await;
            if !self.lifecycle.is_running() {
                return;
            }
            if self.rt.now() >= segments_at {
                self.retain_all().await;
                segments_at = self.rt.now().plus(interval);
            }
            if self.rt.now() >= producers_at {
                self.expire_producers().await;
                self.replicas.forget_moved(self.rt.now());
                producers_at = self.rt.now().plus(expiration::CHECK_INTERVAL);
            }
        }
    }

    /// Makes one pass over all partitions.
    pub(super) async fn retain_all(self: &Rc<Self>) {
        for id in self.partitions.ids() {
            if !self.lifecycle.is_running() {
                return;
            }
            let Some(partition) = self.partition(id) else { continue };
            if let Err(error) = self.retain(&partition).await {
                tracing::warn!(partition = %partition.dir_name(), %error, "retention is tried again at the next check");
            }
            if self.partitions.len() > self.options.pack_above_partitions {
                partition.pack();
            }
            self.rt.yield_if_due().await;
        }
        self.untimed.forget_all_but(|id| self.resident(id).is_some());
    }

    /// Deletes the segments of one partition that are due.
    async fn retain(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<(), StoreError> {
        if !partition.is_ready() {
            let idle = partition.with_phase(|phase| matches!(phase, Phase::Unloaded));
            if !idle || self.rt.wall_ms() < partition.retention_due_ms.get() {
                return Ok(());
            }
            // If somebody sets another time while the files are read, for new settings, for example, that one counts.
            partition.retention_due_ms.set(0);
            let due_ms = self.look(partition).await?;
            if partition.retention_due_ms.get() != 0 {
                return Ok(());
            }
            partition.retention_due_ms.set(due_ms);
            if self.rt.wall_ms() < due_ms {
                return Ok(());
            }
            if self.load(partition).await.is_err() {
                // The load has logged the reason. The next check tries again: perhaps nobody else uses the log.
                return Ok(());
            }
        }
        self.close_untimed(partition);
        let mut file_times = FileTimes::default();
        loop {
            let spec = partition.spec.borrow().clone();
            let now_ms = self.rt.wall_ms();
            let decide = |log: &mut Log| plan(now_ms, policy(&spec), facts(log, &file_times.segments(log, now_ms)));
            let Some(plan) = partition.with(decide) else { return Ok(()) };
            match plan {
                Plan::Keep { .. } => return Ok(()),
                // The partition is leaving: the shard that it moves to continues.
                _ if partition.leaving.get() => return Ok(()),
                // The age of this segment is in its time index, which is being rebuilt.
                Plan::Read { base } if is_rebuilding(partition, base) => return Ok(()),
                Plan::Read { base } if has_no_times(partition, base) => {
                    if !self.read_file_time(partition, base, &mut file_times).await? {
                        return Ok(());
                    }
                }
                Plan::Read { base } => {
                    let read = self.largest_timestamp(partition, base).await;
                    if read.map_err(|e| StoreError::Corrupt(e.message))?.is_none() {
                        return Ok(());
                    }
                }
                Plan::Delete { start, segments, roll } => {
                    if roll {
                        self.roll_if_possible(partition, start).await.map_err(io("close the active segment"))?;
                        // That may have taken long. Somebody may want to keep the records since.
                        if policy(&partition.spec.borrow()) != policy(&spec) {
                            continue;
                        }
                    }
                    tracing::info!(partition = %partition.dir_name(), start, segments, "retention moves the log's start");
                    return self.begin_at(partition, start).await;
                }
            }
        }
    }

    /// Rolls the active segment if the log ends at `end` and is synced up to there. Returns false if not.
    pub(super) async fn roll_at(self: &Rc<Self>, partition: &Rc<Partition>, end: i64) -> IoResult<bool> {
        self.write_out(partition, Limit::Committed, true).await?;
        if !self.take_segments(partition).await {
            return Ok(false);
        }
        let rolled = partition.with(|log| log.roll_at(end));
        let sealed = self.seal_closed(partition).await;
        self.leave_segments(partition);
        sealed.map(|()| rolled == Some(true))
    }

    /// As [`Self::roll_at`], before all segments are deleted. The active one stays if a full disk has no room to close it,
    /// or if the log has grown. The others can be deleted all the same.
    pub(super) async fn roll_if_possible(self: &Rc<Self>, partition: &Rc<Partition>, end: i64) -> IoResult<()> {
        match self.roll_at(partition, end).await {
            Err(error) if error.kind != IoErrorKind::StorageFull => Err(error),
            _ => Ok(()),
        }
    }

    /// Seals the segments that are rolled and flushed. The caller holds the segments lock.
    async fn seal_closed(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        while let Some(base) = partition.with(|log| log.to_seal()).flatten() {
            self.seal(partition, base).await?;
        }
        Ok(())
    }

    /// Seals segments that a full disk left unsealed, even if nothing more is appended.
    pub(super) async fn complete_segments(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        self.write_out(partition, Limit::Committed, true).await?;
        if !self.take_segments(partition).await {
            return Ok(());
        }
        let sealed = self.seal_closed(partition).await;
        self.leave_segments(partition);
        sealed
    }

    /// Moves the log start offset, durably, and deletes the segments before it, unless the cleaner is at work on them.
    pub(super) async fn begin_at(self: &Rc<Self>, partition: &Rc<Partition>, start: i64) -> Result<(), StoreError> {
        if partition.with(|log| log.start() < start) == Some(true) {
            // The log may have been truncated since the caller chose the start.
            if partition.leaving.get() || partition.with(|log| log.ends().high_watermark.0 < start) == Some(true) {
                return Err(StoreError::Refused(ErrorCode::NotLeaderOrFollower));
            }
            let entry = Entry::LogStart { partition: partition.id, start: Offset(start) };
            self.journal_entry(entry).await.map_err(StoreError::Refused)?;
        }
        if self.cleaner.is_cleaning(partition.id) && !self.disk_is_full() {
            // Without these segments, the compaction would begin anew: with frequent deletions, it would never end. The
            // cleaner deletes them when it is done.
            return Ok(());
        }
        self.delete_dead_segments(partition).await
    }

    /// Deletes the segments before the log start offset.
    pub(super) async fn delete_dead_segments(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<(), StoreError> {
        // If the segments are stuck, they are deleted at the next check. Other partitions may have some to delete now.
        if !self.take_segments_unless_stuck(partition).await.unwrap_or(false) {
            return Ok(());
        }
        if partition.with(|log| log.has_dead_segments()) == Some(true)
            && let Err(error) = self.touch(partition).await
            && let Err(code) = self.states_end_without_room(&error).await
        {
            self.leave_segments(partition);
            return Err(StoreError::Refused(code));
        }
        if let Err(error) = self.sweep(partition).await {
            tracing::warn!(partition = %partition.dir_name(), %error, "segments before the log start are deleted at the next check");
            self.leave_segments(partition);
            return Ok(());
        }
        let dead = partition.with(|log| log.take_dead_segments(self.partitions.next_generation())).unwrap_or_default();
        let delay = partition.spec.borrow().config.file_delete_delay_ms;
        self.counters.count(|s| {
            s.retention_segments += dead.len() as u64;
            s.retention_bytes += dead.iter().map(|(_, size)| size).sum::<u64>();
        });
        if !dead.is_empty() && partition.spec.borrow().config.compacted {
            // The dirty share of what is left may be large enough now.
            self.cleaner.mark(partition.id);
        }
        let mut renamed = Vec::new();
        for (base, _) in dead {
            for kind in FileKind::SEGMENT {
                renamed.extend(self.rename_deleted(&self.segment_path(partition, base, kind)).await);
            }
        }
        self.remove_old_snapshots(partition).await;
        self.leave_segments(partition);
        self.remove_files_after(renamed, Duration::from_millis(u64::try_from(delay).unwrap_or(0)));
        Ok(())
    }

    /// Renames a file of a deleted segment; it keeps the new name until its removal. Returns `None` if the file does
    /// not exist, or cannot be renamed: then it is removed at once.
    pub(super) async fn rename_deleted(&self, path: &Path) -> Option<PathBuf> {
        self.files.forget(path);
        let target = deleted_name(path);
        match self.rt.rename(path, &target).await {
            Ok(()) => return Some(target),
            Err(error) if error.kind == IoErrorKind::NotFound => {}
            // A full disk may have no room for the longer name. Nobody would look for the file again, and once all later
            // segments are deleted, too, a load would take it for the rest of the log.
            Err(_) => {
                if let Err(error) = self.rt.remove_file(path).await {
                    tracing::warn!(%error, "a file of a deleted segment stays");
                }
            }
        }
        None
    }

    /// Removes producer snapshots from before the log's first segment. The newest snapshot always stays.
    async fn remove_old_snapshots(&self, partition: &Rc<Partition>) {
        let old = partition.with(|log| log.snapshots.remove_before(log.segments[0].base));
        for offset in old.unwrap_or_default() {
            // A snapshot that cannot be removed does no harm.
            let _ = self.rt.remove_file(&self.segment_path(partition, offset, FileKind::Snapshot)).await;
        }
    }

    /// Removes files in the background after `delay`.
    pub(super) fn remove_files_after(self: &Rc<Self>, files: Vec<PathBuf>, delay: Duration) {
        if files.is_empty() {
            return;
        }
        let due = self.rt.now().plus(delay);
        self.removals.due.borrow_mut().entry(due).or_default().extend(files);
        if self.removals.armed.replace(true) {
            return;
        }
        let store = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "remove deleted segments", async move {
            store.remove_due_files().await;
            store.removals.armed.set(false);
        }));
    }

    async fn remove_due_files(&self) {
        loop {
            let Some(due) = self.removals.due.borrow().keys().next().copied() else { return };
            let now = self.rt.now();
            if now < due {
                // Sleep in short steps: files that are added later may be due earlier, and do not wake this task.
                self.rt.sleep(due.since(now).min(Duration::from_secs(1))).await;
                continue;
            }
            let files = self.removals.due.borrow_mut().remove(&due).unwrap_or_default();
            for file in files {
                shrink(&self.rt, &file).await;
                match self.rt.remove_file(&file).await {
                    Err(error) if error.kind != IoErrorKind::NotFound => {
                        tracing::warn!(%error, "a deleted segment stays until its partition is loaded again");
                    }
                    _ => {}
                }
                self.rt.yield_now().await;
            }
        }
    }

    /// Returns the time (wall clock, milliseconds) before which nothing of a partition that is not loaded can be
    /// deleted.
    async fn look(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<i64, StoreError> {
        let (config, deletes) = {
            let spec = partition.spec.borrow();
            (spec.config.clone(), policy(&spec).deletes)
        };
        let due_ms = |newest_ms: i64| newest_ms.saturating_add(config.retention_ms).saturating_add(1);
        if config.retention_bytes != 0
            && let Some(first_ms) = self.known_first_timestamp(partition.id)
        {
            let may_expire = deletes && config.retention_ms >= 0;
            return Ok(if may_expire { due_ms(first_ms) } else { i64::MAX });
        }
        let dir = self.dir(partition);
        let entries = match self.rt.list_dir(&dir).await {
            Ok(entries) => entries,
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(i64::MAX),
            Err(error) => return Err(io("list the partition")(error)),
        };
        let left = entries.iter().filter(|e| e.name.ends_with(DELETED_FILE_SUFFIX)).map(|e| dir.join(&e.name));
        self.remove_files_after(left.collect(), Duration::ZERO);
        let mut logs = BTreeMap::new();
        for entry in &entries {
            if let Some((base, FileKind::Log)) = parse_file_name(&entry.name) {
                logs.insert(base, entry.len);
            }
        }
        if let Some(second) = logs.keys().nth(1)
            && self.read_log_start(&dir, &DirContents::default()).await?.is_some_and(|start| *second <= start)
        {
            // The node stopped before it deleted these segments.
            return Ok(i64::MIN);
        }
        let Some((first, size)) = logs.first_key_value().filter(|_| deletes) else { return Ok(i64::MAX) };
        let others: u64 = logs.values().sum::<u64>() - size;
        if u64::try_from(config.retention_bytes).is_ok_and(|limit| others >= limit) {
            return Ok(i64::MIN);
        }
        if config.retention_ms < 0 {
            return Ok(i64::MAX);
        }
        // Only a sealed segment has a complete time index. For the active one, use the timestamp of its first batch.
        let last = if logs.len() > 1 { self.last_timestamp(partition, *first).await } else { Ok(-1) };
        let timestamp = match last.map_err(io("read the age of a segment"))? {
            // Do the same if the time index is missing or empty.
            none if none < 0 => self.first_timestamp_of(partition, *first).await,
            last => Ok(last),
        };
        let newest_ms = match timestamp.map_err(io("read the age of a segment"))? {
            none if none < 0 => self.file_time(partition, *first).await?.unwrap_or(i64::MAX),
            timestamp => timestamp,
        };
        Ok(due_ms(newest_ms))
    }

    /// Returns the largest timestamp of a sealed segment: the last entry of its time index, which is not checked.
    /// Negative if there is none.
    async fn last_timestamp(&self, partition: &Partition, base: i64) -> IoResult<i64> {
        let path = self.segment_path(partition, base, FileKind::TimeIndex);
        let file = match self.files.get(&self.rt, &path, false).await {
            Ok(file) => file,
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(-1),
            Err(error) => return Err(error),
        };
        let entries = file.size().await? / TIME_ENTRY_LEN as u64;
        let Some(last) = entries.checked_sub(1) else { return Ok(-1) };
        let bytes = file.read_at(last * TIME_ENTRY_LEN as u64, TIME_ENTRY_LEN).await?;
        Ok(TimeEntry::get(&bytes, base, 0).map_or(-1, |entry| entry.timestamp))
    }

    /// Returns the largest timestamp of a segment's first batch, negative if it has none.
    async fn first_timestamp_of(&self, partition: &Partition, base: i64) -> IoResult<i64> {
        let file = self.segment_file(partition, base).await?;
        let bytes = file.read_at(0, batch::HEADER_LEN).await?;
        Ok(batch::parse_header(&bytes).map_or(-1, |header| header.max_timestamp))
    }
}

fn is_rebuilding(partition: &Partition, base: i64) -> bool {
    partition.with(|log| log.segments.at(base).is_some_and(Segment::is_rebuilding)).unwrap_or(false)
}

fn io(context: &'static str) -> impl FnOnce(IoError) -> StoreError {
    StoreError::io(context)
}

/// `00000000000000000042.log.deleted`
fn deleted_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(DELETED_FILE_SUFFIX);
    PathBuf::from(name)
}

/// A follower deletes only what is before the log start of its leader.
fn policy(spec: &PartitionSpec) -> Policy {
    let config = &spec.config;
    let deletes = config.deletes && spec.role != Role::Follower;
    Policy { deletes, retention_ms: config.retention_ms, retention_bytes: config.retention_bytes }
}

fn facts<'a>(log: &Log, segments: &'a [SegmentFacts]) -> LogFacts<'a> {
    let waiting_bytes = log.bytes_above_high_watermark();
    let EndOffsets { log_start, high_watermark, log_end, .. } = log.ends();
    LogFacts { segments, start: log_start.0, high_watermark: high_watermark.0, end: log_end.0, waiting_bytes }
}
