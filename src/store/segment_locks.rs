//! Waits for the [lock](crate::partition::segments_lock) on the segments of a partition.

use crate::cleaner_queue::CleanerQueue;
use crate::files::PartitionFiles;
use crate::flush_queue::FlushScheduler;
use crate::partition::Partition;
use coreline_io::{IoError, IoResult};
use std::rc::Rc;

/// Takes and releases the segments locks. While a task waits for one, flushes are not paced.
pub(crate) struct SegmentLocks {
    cleaner_queue: Rc<CleanerQueue>,
    files: Rc<PartitionFiles>,
    flush_queue: Rc<FlushScheduler>,
}

impl SegmentLocks {
    pub(crate) fn new(
        cleaner_queue: &Rc<CleanerQueue>,
        files: &Rc<PartitionFiles>,
        flush_queue: &Rc<FlushScheduler>,
    ) -> Rc<Self> {
        Rc::new(Self {
            cleaner_queue: Rc::clone(cleaner_queue),
            files: Rc::clone(files),
            flush_queue: Rc::clone(flush_queue),
        })
    }

    /// Waits until no other task holds the partition's segments, then takes them. Returns false if the partition is not
    /// loaded, for example because it was deleted.
    pub(crate) async fn lock(&self, partition: &Rc<Partition>) -> bool {
        loop {
            if let Some(taken) = self.try_lock(partition).await {
                return taken;
            }
        }
    }

    /// As [`Self::lock`], but returns `None` if another task holds the segments and the partition has changed
    /// since.
    async fn try_lock(&self, partition: &Rc<Partition>) -> Option<bool> {
        let changed = partition.changed.notified();
        let taken = partition.with(|log| log.take_segments());
        if taken == Some(false) {
            let _waiting = self.flush_queue.suspend_pacing();
            changed.await;
            return None;
        }
        Some(taken.is_some())
    }

    /// Lets other tasks take the partition's segments.
    pub(crate) fn unlock(&self, partition: &Partition) {
        partition.with(|log| log.free_segments());
        partition.changed.notify_all();
    }

    /// As [`Self::lock`], but does not wait for a swap that waits for free space, which may never come.
    ///
    /// # Errors
    /// The disk is full, and such a swap holds the segments.
    pub(crate) async fn lock_unless_stuck(&self, partition: &Rc<Partition>) -> IoResult<bool> {
        loop {
            self.wait_for_swap(partition).await?;
            // A swap that finds no space changes the partition, too.
            if let Some(taken) = self.try_lock(partition).await {
                return Ok(taken);
            }
        }
    }

    /// Waits until the swap of a partition has ended. One that is leaving begins no other swap after that.
    ///
    /// # Errors
    /// The disk is full, and the swap waits for free space.
    pub(crate) async fn wait_for_swap(&self, partition: &Partition) -> IoResult<()> {
        loop {
            let changed = partition.changed.notified();
            if partition.with(|log| log.is_swapping()) != Some(true) {
                return Ok(());
            }
            if self.cleaner_queue.is_stuck() {
                let cause = std::io::Error::from(std::io::ErrorKind::StorageFull);
                let error = IoError::new("put a compacted segment in its place", cause);
                return Err(self.files.dir(partition).annotate(error));
            }
            changed.await;
        }
    }
}
