//! Retention: carries out what [`coreline_formats::log::retention`] plans. Each shard makes a pass over its partitions every
//! `log.retention.check.interval.ms`, in the background, one partition at a time.
//!
//! For a loaded partition, a pass uses the data in memory, and reads one time index if the age of the oldest segment is
//! not known yet. For a partition that is not loaded, the first pass reads the directory, the log start and a timestamp
//! of the oldest segment, unless the [state](crate::checkpoints::states) of the partition tells them. From these it
//! computes the time before which nothing can be deleted. Until then, a pass only compares this time with the clock.
//! After that, it loads the partition.
//!
//! ```text
//! roll the active segment, if it is to be deleted, too ─▶ journal the new log start offset, durably
//!   ─▶ remove the segments from the log in memory ─▶ rename their files to `….deleted`
//!   ─▶ after `file.delete.delay.ms`: remove the files
//! ```
//! A follower does not decide by itself: it moves its log start when its leader does.
//!
//! The same task packs idle logs, expires idle producers, see [`producer_expiration`], and forgets partitions that moved away. For
//! records without timestamps, see [`untimed_segments`].
//!
//! If a segment is deleted while a client reads from it, the read is repeated and fails with `OFFSET_OUT_OF_RANGE`.
//! After a crash during a deletion, the log start offset has its old or its new value. The next pass deletes segments
//! before it, and the next load removes renamed files.

mod delete_records;
mod next_check;
mod producer_expiration;
pub(crate) mod tiered;
mod unflushable_segments;
mod untimed_segments;

use crate::checkpoints::states::Invalidated;
use crate::commit::Committer;
use crate::common::Common;
use crate::failing_partitions::FailingPartitions;
use crate::files::PartitionPath;
use crate::files::guard::WriteGuard;
use crate::partition::{Log, Partition, Phase, Segment};
use crate::recovery::Loader;
use crate::retention::delete_records::ROLL_BYTES_MIN;
use crate::retention::untimed_segments::{FileTimes, UntimedSegments, has_no_times};
use crate::storage::Storage;
use crate::types::{DoubtHook, EndOffsets, PartitionSpec, Role, StoreError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch;
use coreline_formats::log::index::{TIME_ENTRY_LEN, TimeEntry};
use coreline_formats::log::journal::Entry;
use coreline_formats::log::retention::{LogFacts, Plan, Policy, SegmentFacts, plan};
use coreline_formats::log::segment::FileKind;
use coreline_io::{IoError, IoErrorKind, IoResult, Monotonic, TaskGroup};
use coreline_jobs::Kind;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::time::Duration;

/// The first pass comes this long after startup, unless the interval is shorter.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(30);
/// The longest time between 2 passes while the disk needs space.
const INTERVAL_WITHOUT_SPACE: Duration = Duration::from_secs(5);
/// One pass is too few: it may only close the active segment, which a later one deletes.
const URGENT_FOR: Duration = Duration::from_secs(30);

/// Deletes the old segments of a shard, and moves log start offsets.
pub(crate) struct Retention {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    loader: Rc<Loader>,
    untimed: UntimedSegments,
    failing: FailingPartitions,
    is_in_doubt: OnceCell<DoubtHook>,
    /// Until this time, passes follow each other as on a disk that needs space.
    urgent_until: Cell<Monotonic>,
    /// Until this time, changed limits may still wait for their regular pass.
    has_new_limits_until: Cell<Monotonic>,
    /// `producer.id.expiration.check.interval.ms`
    pub(crate) producer_check_interval: Cell<Duration>,
}

impl Retention {
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            loader: Rc::clone(loader),
            untimed: UntimedSegments::default(),
            failing: FailingPartitions::new(&common.options.jobs, Kind::Retention),
            is_in_doubt: OnceCell::new(),
            urgent_until: Cell::default(),
            has_new_limits_until: Cell::default(),
            producer_check_interval: Cell::new(producer_expiration::CHECK_INTERVAL),
        })
    }

    /// See [`crate::LogStore::pause_retention_in_doubt`].
    pub(crate) fn pause_in_doubt(&self, hook: DoubtHook) {
        self.is_in_doubt.get_or_init(|| hook);
    }

    /// Notes that the retention of a partition has changed.
    pub(crate) fn limits_changed(&self) {
        self.has_new_limits_until.set(self.common.rt.now().plus(self.common.options.retention_check_interval));
    }

    /// Applies changed limits without delay. A follower with a full disk is out of sync, and waits for the deletions of its leader,
    /// which may have space.
    pub(crate) fn replica_is_missing(&self) {
        if self.common.rt.now() < self.has_new_limits_until.get() {
            self.hurry();
        }
    }

    /// Makes the next passes without waiting for the check interval.
    fn hurry(&self) {
        self.urgent_until.set(self.common.rt.now().plus(URGENT_FOR));
    }

    /// Runs the retention task of this shard until the store has stopped.
    pub(crate) async fn run(self: Rc<Self>) {
        let interval = self.common.options.retention_check_interval;
        let began = self.common.rt.now();
        let mut segments_at = began.plus(interval.min(FIRST_PASS_AFTER));
        let mut producers_checked = began;
        loop {
            let producers_at = producers_checked.plus(self.producer_check_interval.get());
            self.common
                .rt
                .sleep(segments_at.min(producers_at).since(self.common.rt.now()).min(INTERVAL_WITHOUT_SPACE))
                .await;
            if !self.common.lifecycle.is_running() {
                return;
            }
            let is_urgent = self.common.rt.now() < self.urgent_until.get() || self.common.lifecycle.needs_space();
            if is_urgent || self.common.rt.now() >= segments_at {
                self.retain_all().await;
                segments_at = self.common.rt.now().plus(interval);
            }
            if self.common.rt.now() >= producers_at {
                self.expire_producers().await;
                self.common.partitions.forget_moved(self.common.rt.now());
                producers_checked = self.common.rt.now();
            }
        }
    }

    /// Makes one pass over all partitions.
    pub(crate) async fn retain_all(self: &Rc<Self>) {
        for id in self.common.partitions.ids() {
            if !self.common.lifecycle.is_running() {
                return;
            }
            let Some(partition) = self.common.partitions.get_active(id) else { continue };
            if let Err(error) = self.retain(&partition).await {
                tracing::warn!(partition = %partition.dir_name(), %error, "failed to apply retention; will retry at the next retention check");
                self.failing.failed(&partition, error);
            }
            if self.common.partitions.len() > self.common.options.pack_above_partitions {
                partition.pack();
            }
            self.common.rt.yield_if_due().await;
        }
        self.failing.end_pass();
        self.untimed.forget_all_but(|id| self.common.partitions.get(id).is_some());
    }

    /// Deletes the segments of one partition that are due.
    async fn retain(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<(), StoreError> {
        if !partition.is_ready() {
            let idle = partition.with_phase(|phase| matches!(phase, Phase::Unloaded));
            if !idle || self.common.rt.wall_ms() < partition.retention_due_ms.get() {
                return Ok(());
            }
            // If somebody sets another time while the files are read, for new settings, for example, that one counts.
            partition.retention_due_ms.set(0);
            let due_ms = self.next_due_ms(partition).await?;
            if partition.retention_due_ms.get() != 0 {
                return Ok(());
            }
            partition.retention_due_ms.set(due_ms);
            if self.common.rt.wall_ms() < due_ms {
                return Ok(());
            }
            if let Err(error) = self.loader.load(partition).await {
                // The load has logged the reason. The next check tries again: perhaps nobody else uses the log.
                self.failing.failed(partition, error);
                return Ok(());
            }
        }
        self.close_untimed(partition);
        self.close_overdue(partition, policy(&partition.spec.borrow()));
        let mut file_times = FileTimes::default();
        let is_in_doubt = || self.is_in_doubt.get().is_some_and(|hook| hook(partition.id));
        loop {
            let spec = partition.spec.borrow().clone();
            let now_ms = self.common.rt.wall_ms();
            let decide =
                |log: &mut Log| plan_for(now_ms, &spec, policy(&spec), facts(log, &file_times.segments(log, now_ms)));
            let Some(plan) = partition.with(decide) else { return Ok(()) };
            match plan {
                Plan::Keep { .. } if self.must_discard(partition) => return self.delete_dead_segments(partition).await,
                Plan::Keep { .. } => return Ok(()),
                // The partition is leaving: the shard that it moves to continues.
                _ if partition.leaving.get() => return Ok(()),
                _ if is_in_doubt() => {
                    let cause = "this leader has lost contact with the controller and with a follower";
                    self.failing.waits(
                        partition,
                        cause,
                        "check the network between the nodes, and the free disk space",
                    );
                    // The job ends with a pass.
                    self.hurry();
                    return Ok(());
                }
                // The age of this segment is in its time index, which is being rebuilt.
                Plan::Read { base } if is_rebuilding(partition, base) => return Ok(()),
                Plan::Read { base } if has_no_times(partition, base) => {
                    if !self.read_file_time(partition, base, &mut file_times).await? {
                        return Ok(());
                    }
                }
                Plan::Read { base } => {
                    let read = self.storage.indexes.largest_timestamp(partition, base).await;
                    if read.map_err(|e| StoreError::Corrupt(e.message))?.is_none() {
                        return Ok(());
                    }
                }
                Plan::Delete { start, segments, roll } => {
                    if roll {
                        self.storage
                            .segments
                            .roll_if_possible(partition, start)
                            .await
                            .map_err(io("close the active segment"))?;
                        // That may have taken long. Somebody may want to keep the records since.
                        if policy(&partition.spec.borrow()) != policy(&spec) || is_in_doubt() {
                            continue;
                        }
                    }
                    // Segments before the log start stay until they are sealed, and are planned again.
                    if partition.with(|log| log.start() < start) == Some(true) {
                        tracing::info!(partition = %partition.dir_name(), start, segments, "advancing the log start offset due to retention");
                    }
                    return self.begin_at(partition, start).await;
                }
            }
        }
    }

    /// Moves the log start offset, durably, and deletes the segments before it, unless the cleaner is at work on them.
    pub(crate) async fn begin_at(self: &Rc<Self>, partition: &Rc<Partition>, start: i64) -> Result<(), StoreError> {
        let (this, partition) = (Rc::clone(self), Rc::clone(partition));
        // A caller may give up. If this ended halfway, the segments would stay locked, or the disk's reserve would be lost.
        let moving = async move { this.move_start(&partition, start).await };
        self.common.rt.spawn(TaskGroup::Replication, "advance a log start", moving).await
    }

    async fn move_start(self: &Rc<Self>, partition: &Rc<Partition>, start: i64) -> Result<(), StoreError> {
        if partition.with(|log| log.start() < start) == Some(true) {
            // The log may have been truncated since the caller chose the start.
            if partition.leaving.get() || partition.with(|log| log.ends().high_watermark.0 < start) == Some(true) {
                return Err(StoreError::Refused(ErrorCode::NotLeaderOrFollower));
            }
            let entry = Entry::LogStart { partition: partition.id, start: Offset(start) };
            self.commits.journal_entry(entry).await.map_err(StoreError::Refused)?;
        }
        if self.storage.cleaner_queue.is_cleaning(partition.id) && !self.common.lifecycle.needs_space() {
            // Without these segments, the compaction would start over: with frequent deletions, it would never end. The
            // cleaner deletes them when it is done.
            return Ok(());
        }
        self.delete_dead_segments(partition).await
    }

    /// Deletes the segments before the log start offset. The future must not be dropped.
    pub(crate) async fn delete_dead_segments(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<(), StoreError> {
        // If the segments are stuck, they are deleted at the next check. Other partitions may have some to delete now.
        if !self.storage.locks.lock_unless_stuck(partition).await.unwrap_or(false) {
            return Ok(());
        }
        let guard = match partition.with(|log| log.has_dead_segments()) {
            Some(true) => {
                let guard = self.storage.files.invalidate_to_free_space(partition).await;
                Some(guard.inspect_err(|_| self.storage.locks.unlock(partition)).map_err(StoreError::Refused)?)
            }
            _ => None,
        };
        if let Err(error) = self.storage.removals.sweep(partition).await {
            tracing::warn!(partition = %partition.dir_name(), %error, "failed to delete expired segments; will retry at the next retention check");
            self.failing.failed(partition, error);
            self.storage.locks.unlock(partition);
            return Ok(());
        }
        let delay = partition.spec.borrow().config.file_delete_delay_ms;
        // Without a guard, the log start offset may have moved during the sweep. The task that moved it calls this again.
        let renamed = match &guard {
            Some(guard) => self.rename_dead_segments(guard, partition).await,
            None => Vec::new(),
        };
        self.remove_old_snapshots(partition).await;
        self.storage.removals.schedule(renamed, Duration::from_millis(u64::try_from(delay).unwrap_or(0)));
        let discarded = if self.must_discard(partition) { self.discard(partition).await } else { Ok(()) };
        self.storage.locks.unlock(partition);
        discarded
    }

    fn count_deleted(&self, dead: &[(i64, u64)]) {
        self.common.counters.count(|stats| {
            stats.retention_segments += dead.len() as u64;
            stats.retention_bytes += dead.iter().map(|(_, size)| size).sum::<u64>();
        });
    }

    /// Takes the segments before the log start offset out of the log, and renames their files. Returns the new names.
    async fn rename_dead_segments(
        &self,
        guard: &WriteGuard<'_, Invalidated>,
        partition: &Partition,
    ) -> Vec<PartitionPath> {
        let dead =
            partition.with(|log| log.take_dead_segments(self.common.partitions.next_generation())).unwrap_or_default();
        self.count_deleted(&dead);
        if !dead.is_empty() && partition.spec.borrow().config.compacted {
            // The dirty share of what is left may be large enough now.
            self.storage.cleaner_queue.mark(partition.id);
        }
        let mut renamed = Vec::new();
        for (base, _) in dead {
            for kind in FileKind::SEGMENT {
                renamed.extend(guard.rename_deleted(&self.storage.files.segment_path(partition, base, kind)).await);
            }
        }
        renamed
    }

    /// Removes producer snapshots from before the log's first segment. The newest snapshot always stays.
    async fn remove_old_snapshots(&self, partition: &Rc<Partition>) {
        let old = partition.with(|log| log.snapshots.remove_before(log.segments[0].base));
        let guard = self.storage.files.side_files(partition);
        for offset in old.unwrap_or_default() {
            // A snapshot that cannot be removed does no harm.
            let _ = guard.remove(&self.storage.files.segment_path(partition, offset, FileKind::Snapshot)).await;
        }
    }

    /// Returns the largest timestamp of a sealed segment: the last entry of its time index, which is not checked.
    /// Negative if there is none.
    async fn last_timestamp(&self, partition: &Partition, base: i64) -> IoResult<i64> {
        let path = self.storage.files.segment_path(partition, base, FileKind::TimeIndex);
        let file = match self.storage.files.open(&path).await {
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
        let file = self.storage.files.open_segment(partition, base).await?;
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

/// A follower deletes only what is before the log start of its leader. For tiered logs, see [`tiered`].
fn policy(spec: &PartitionSpec) -> Policy {
    let config = &spec.config;
    let deletes = config.deletes && spec.role != Role::Follower && config.tiering.is_none();
    Policy { deletes, retention_ms: config.retention_ms, retention_bytes: config.retention_bytes }
}

/// Followers with full disks keep the high watermark inside a segment, and free nothing until the log start moves. So once that whole
/// segment has expired, the start moves up to the high watermark.
fn plan_for(now_ms: i64, spec: &PartitionSpec, policy: Policy, log: LogFacts<'_>) -> Plan {
    let planned = plan(now_ms, policy, log);
    let is_dead = log.start == log.end && log.segments.last().is_some_and(|active| active.size >= ROLL_BYTES_MIN);
    if is_dead && matches!(planned, Plan::Keep { .. }) {
        // A crash or a full disk has undone the roll that goes with the deletion of all records.
        return Plan::Delete { start: log.start, segments: 1, roll: true };
    }
    let is_held_back = !spec.all_in_sync && log.start < log.high_watermark && log.high_watermark < log.end;
    if !is_held_back || !matches!(planned, Plan::Keep { .. }) {
        return planned;
    }
    // Records above the high watermark may yet be truncated, so they count for no size limit but 0.
    let retention_bytes = if policy.retention_bytes == 0 { 0 } else { -1 };
    match plan(now_ms, Policy { retention_bytes, ..policy }, LogFacts { high_watermark: log.end, ..log }) {
        Plan::Delete { start, .. } => Plan::Delete { start: start.min(log.high_watermark), segments: 0, roll: false },
        other => other,
    }
}

fn facts<'a>(log: &Log, segments: &'a [SegmentFacts]) -> LogFacts<'a> {
    let waiting_bytes = log.bytes_above_high_watermark();
    let EndOffsets { log_start, high_watermark, log_end, .. } = log.ends();
    LogFacts { segments, start: log_start.0, high_watermark: high_watermark.0, end: log_end.0, waiting_bytes }
}
