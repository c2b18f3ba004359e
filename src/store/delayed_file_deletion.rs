//! Removes the files of deleted segments in the background, also those that a crash has left behind.

use crate::common::Common;
use crate::file_names::DELETED_FILE_SUFFIX;
use crate::files::{PartitionFiles, PartitionPath};
use crate::partition::Partition;
use crate::segment_locks::SegmentLocks;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_io::{IoErrorKind, IoResult, Monotonic, TaskGroup};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// Time from a load that did not read the directory to the removal of files that retention had renamed before a crash.
const SWEEP_AFTER: Duration = Duration::from_secs(10);

/// For how long files go without their delay after the disk has needed space. The first few only bring it back above its reserve.
const URGENT_FOR: Duration = Duration::from_secs(300);

/// Renamed files that wait for their removal, and partitions that may have some from before a crash.
pub(crate) struct Removals {
    common: Rc<Common>,
    files: Rc<PartitionFiles>,
    locks: Rc<SegmentLocks>,
    due: RefCell<BTreeMap<Monotonic, Vec<PartitionPath>>>,
    /// A task that removes the `due` files is running.
    armed: Cell<bool>,
    /// Until this time, files are removed at once.
    urgent_until: Cell<Monotonic>,
    /// Partitions that were loaded from a state checkpoint. Their directories may contain files of segments that were
    /// deleted before a crash.
    unswept: RefCell<BTreeSet<PartitionId>>,
    /// A task that looks for such files is running.
    is_sweeping: Cell<bool>,
}

impl Removals {
    pub(crate) fn new(common: &Rc<Common>, files: &Rc<PartitionFiles>, locks: &Rc<SegmentLocks>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            files: Rc::clone(files),
            locks: Rc::clone(locks),
            due: RefCell::default(),
            armed: Cell::default(),
            urgent_until: Cell::default(),
            unswept: RefCell::default(),
            is_sweeping: Cell::default(),
        })
    }

    /// Schedules the removal of deleted segments' files. A load that reads the directory removes them itself; a load
    /// from a state does not.
    pub(crate) fn sweep_later(self: &Rc<Self>, id: PartitionId) {
        self.unswept.borrow_mut().insert(id);
        if self.is_sweeping.replace(true) {
            return;
        }
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "sweep", async move {
            while !this.unswept.borrow().is_empty() {
                this.common.rt.sleep(SWEEP_AFTER).await;
                // Once the store has stopped, the directories may belong to new topics.
                if !this.common.lifecycle.is_running() {
                    return;
                }
                this.sweep_all().await;
            }
            this.is_sweeping.set(false);
        }));
    }

    /// Sweeps the scheduled partitions. Those that are loading or leaving, or whose directories cannot be read, stay
    /// for the next round.
    async fn sweep_all(self: &Rc<Self>) {
        let ids: Vec<PartitionId> = self.unswept.borrow().iter().copied().collect();
        for id in ids {
            match self.common.partitions.get(id) {
                None => drop(self.unswept.borrow_mut().remove(&id)),
                Some(partition) if !partition.leaving.get() && self.locks.lock(&partition).await => {
                    if let Err(error) = self.sweep(&partition).await {
                        tracing::warn!(%error, "failed to remove the files of deleted segments; will retry at the next retention check");
                    }
                    self.locks.unlock(&partition);
                }
                Some(_) => {}
            }
            self.common.rt.sleep(Duration::from_millis(1)).await;
        }
    }

    /// Removes files of segments that were deleted before a crash, or were about to be, unless a load has read the
    /// directory since. The caller must hold the segments lock. Must be called before other segments are deleted: if
    /// the log had no segments left, such a file would look like its only one.
    pub(crate) async fn sweep(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if !self.unswept.borrow().contains(&partition.id) {
            return Ok(());
        }
        let Some(first) = partition.with(|log| log.segments[0].base) else { return Ok(()) };
        let dir = self.files.dir(partition);
        let entries = self.files.list(&dir).await?;
        let mut deleted = Vec::new();
        for name in entries.into_iter().map(|entry| entry.name) {
            if !self.common.lifecycle.is_running() {
                return Ok(());
            }
            if name.ends_with(DELETED_FILE_SUFFIX) {
                deleted.push(dir.join(name));
            } else if parse_file_name(&name)
                .is_some_and(|(base, kind)| base < first && FileKind::SEGMENT.contains(&kind))
            {
                deleted.extend(self.files.side_files(partition).rename_deleted(&dir.join(name)).await);
            }
        }
        self.unswept.borrow_mut().remove(&partition.id);
        self.schedule(deleted, Duration::ZERO);
        Ok(())
    }

    /// Removes files in the background after `delay`, or as soon as the disk needs the space.
    pub(crate) fn schedule(self: &Rc<Self>, files: Vec<PartitionPath>, delay: Duration) {
        if files.is_empty() {
            return;
        }
        let due = self.common.rt.now().plus(delay);
        self.due.borrow_mut().entry(due).or_default().extend(files);
        if self.armed.replace(true) {
            return;
        }
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "remove deleted segments", async move {
            this.remove_due_files().await;
            this.armed.set(false);
        }));
    }

    async fn remove_due_files(&self) {
        loop {
            let Some(due) = self.due.borrow().keys().next().copied() else { return };
            let now = self.common.rt.now();
            if self.common.lifecycle.needs_space() {
                self.urgent_until.set(now.plus(URGENT_FOR));
            }
            if now < due && now >= self.urgent_until.get() {
                // Sleep in short steps: files that are added later may be due earlier, and do not wake this task.
                self.common.rt.sleep(due.since(now).min(Duration::from_secs(1))).await;
                continue;
            }
            let files = self.due.borrow_mut().remove(&due).unwrap_or_default();
            for file in files {
                match self.files.remove_deleted(&file).await {
                    Err(error) if error.kind != IoErrorKind::NotFound => {
                        tracing::warn!(%error, "failed to remove a deleted segment; will retry when the partition is next loaded");
                    }
                    _ => {}
                }
                self.common.rt.yield_now().await;
            }
        }
    }
}
