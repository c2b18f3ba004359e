//! Keeps a reserve of free space, so that offset commits, transaction markers, compaction and deletions find room.
//!
//! | free space, less what is yet to be flushed | refused |
//! | --- | --- |
//! | below the reserve | the records of producers and mirrors |
//! | below half of it | also those of leaders, and large copies of the cleaner. Disks often fill together, and followers must still get what their leaders accepted |
//!
//! Appends never wait for a measurement. The less room is left, the fewer appended bytes cause the next one.

use crate::common::Common;
use crate::journal::Journal;
use crate::lifecycle::DISK_FULL_CODE;
use crate::shared::shared_disk::Space;
use crate::types::{AppendError, StoreOptions};
use coreline_formats::protocol::topic_name::{AUDIT_TOPIC, OFFSETS_TOPIC, STATE_TOPIC};
use coreline_io::sync::Notify;
use coreline_io::{TaskGroup, within};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// The longest time between 2 measurements: other programs use the disk, too.
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_BELOW_RESERVE: Duration = Duration::from_millis(500);
const BYTES_BETWEEN_MIN: u64 = 64 << 10;
/// A compacted segment of up to this size may use the whole reserve.
const SMALL_COPY_BYTES: u64 = 1 << 20;

/// Measures the free space for one store.
pub(crate) struct FreeSpace {
    common: Rc<Common>,
    journal: Rc<Journal>,
    bytes_until_due: Cell<u64>,
    due: Notify,
}

impl FreeSpace {
    pub(crate) fn new(common: &Rc<Common>, journal: &Rc<Journal>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            journal: Rc::clone(journal),
            bytes_until_due: Cell::new(u64::MAX),
            due: Notify::default(),
        })
    }

    /// Fails if the disk has reached `limit`, unless the topic is internal.
    #[inline]
    pub(crate) fn admit(&self, topic: &str, limit: Space) -> Result<(), AppendError> {
        if self.common.options.disk.space() < limit || [OFFSETS_TOPIC, STATE_TOPIC, AUDIT_TOPIC].contains(&topic) {
            return Ok(());
        }
        Err(AppendError::new(
            DISK_FULL_CODE,
            "the disk is full: it has less free space than coreline.disk.reserve.bytes",
        ))
    }

    #[inline]
    pub(crate) fn appended(&self, bytes: usize) {
        self.bytes_until_due.set(self.bytes_until_due.get().saturating_sub(bytes as u64));
        if self.bytes_until_due.get() == 0 {
            self.due.notify_all();
        }
    }

    /// Counts bytes that the cleaner has `written` to a segment of this `size`. Fails if that must not grow further.
    pub(crate) fn admit_copy(&self, written: usize, size: u64) -> Result<(), &'static str> {
        self.appended(written);
        let fits = size <= SMALL_COPY_BYTES || self.common.options.disk.space() < Space::BelowHalf;
        fits.then_some(()).ok_or("the disk has too little free space for the compacted copy of a segment")
    }

    /// Starts the task that measures the free space.
    pub(crate) fn start(self: &Rc<Self>, reserve_of: Box<dyn Fn(u64) -> u64>) {
        drop(self.common.rt.spawn(TaskGroup::Replication, "free space", Rc::clone(self).run(reserve_of)));
    }

    /// Measures until the store stops. `reserve_of` returns the reserve of a disk of that size.
    async fn run(self: Rc<Self>, reserve_of: Box<dyn Fn(u64) -> u64>) {
        let (StoreOptions { disk, data_dir, .. }, mut own) = (&*self.common.options, 0);
        disk.add_store();
        while self.common.lifecycle.is_running() {
            let unflushed = self.journal.pending().unflushed() as u64;
            let owed = disk.update_unflushed(std::mem::replace(&mut own, unflushed), unflushed);
            // A file system that does not tell its space has no reserve.
            let reserve =
                self.common.rt.total_bytes(data_dir).await.ok().filter(|size| *size > 0).map_or(0, &reserve_of);
            let free = self.common.rt.free_bytes(data_dir).await.unwrap_or(u64::MAX).saturating_sub(owed);
            let (before, directory) = (disk.space(), data_dir.display());
            let space = judge(free, reserve, before);
            disk.set_space(space);
            match (before == Space::Enough, space == Space::Enough) {
                (true, false) => {
                    tracing::warn!(%directory, free, reserve, "the disk is full up to its reserve: rejecting the records of producers")
                }
                (false, true) => {
                    tracing::info!(%directory, free, "the disk has free space again: accepting the records of producers")
                }
                _ => {}
            }
            // A record may take space in the journal and in its segment, and all stores may be as busy as this one.
            self.bytes_until_due.set((free.saturating_sub(reserve) / (4 * disk.stores())).max(BYTES_BETWEEN_MIN));
            let interval = if space == Space::Enough { INTERVAL } else { INTERVAL_BELOW_RESERVE };
            within(&self.common.rt, interval, self.due.notified()).await;
        }
    }
}

/// Producers resume only with 25 % more than the reserve, so that they do not stop again with their first records.
fn judge(free: u64, reserve: u64, before: Space) -> Space {
    let margin = if before == Space::Enough { 0 } else { reserve / 4 };
    match free {
        _ if free < reserve / 2 => Space::BelowHalf,
        _ if free < reserve + margin => Space::BelowReserve,
        _ => Space::Enough,
    }
}

#[cfg(test)]
mod tests {
    use super::Space::{BelowHalf, BelowReserve, Enough};
    use super::judge;

    #[test]
    fn producers_stop_first_and_resume_last() {
        let mut space = Enough;
        for (free, expected) in [(100, Enough), (99, BelowReserve), (49, BelowHalf), (124, BelowReserve), (125, Enough)]
        {
            space = judge(free, 100, space);
            assert_eq!(space, expected, "{free}");
        }
        assert_eq!(judge(0, 0, BelowHalf), Enough);
    }
}
