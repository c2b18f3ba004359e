//! Keeps heavy clients from delaying light ones, while the node has both.
//!
//! | heavy clients | light clients |
//! | --- | --- |
//! | Their direct writes take turns in the [window](coreline_pacing::fair_share::disk_window). | |
//! | A group commit has half a window of their batches. | Their batches go first. |
//! | They wait as soon as the journal is getting full. | They use the space that is left. |

use crate::commit::Committer;
use crate::partition::{Lane, PIECE_BYTES_MAX, Partition};
use crate::shared::shared_disk::SharedDisk;
use coreline_formats::ids::PartitionId;
use coreline_io::Monotonic;
use coreline_pacing::fair_share::disk_window::{Phase, Write};
use std::rc::Rc;

/// The share of the disk that heavy clients of this shard have at the moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    phase: Phase,
    window: usize,
}

impl Share {
    /// Returns the limit on one direct write. One large write is better than several small ones: each needs an fsync, and a
    /// group commit may have to wait for all of them.
    pub(super) fn write_bytes(self) -> usize {
        self.window.min(PIECE_BYTES_MAX)
    }

    /// Returns the limit on the batches of heavy clients in a group commit. Their flush needs as much again.
    pub(super) fn group_bytes(self) -> usize {
        self.window / 2
    }
}

/// The turn of a direct write in the window of heavy clients.
#[derive(Clone, Copy)]
pub(super) struct WindowTurn {
    pub(super) share: Share,
    /// The batches have waited for room in the window.
    pub(super) has_waited: bool,
}

/// A write of heavy clients. It counts as being at the device until this is dropped.
#[derive(Debug)]
pub(super) struct HeavyWrite {
    disk: SharedDisk,
    phase: Phase,
    bytes: usize,
    /// The bytes at the device when it began. `None` if the window has not limited it, so that it says nothing about the window.
    bytes_at_start: Option<usize>,
}

impl HeavyWrite {
    /// Tells the model that the write was made durable between 2 times.
    pub(super) fn synced(mut self, began: Monotonic, done: Monotonic) {
        let bytes = std::mem::take(&mut self.bytes);
        let at_end = self.disk.write_ends(bytes);
        if let Some(at_start) = self.bytes_at_start {
            let bytes_at_device = usize::midpoint(at_start, at_end);
            self.disk.observe(Write { phase: self.phase, bytes, bytes_at_device, took: done.since(began) });
        }
    }
}

impl Drop for HeavyWrite {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.disk.write_ends(self.bytes);
        }
    }
}

impl Committer {
    /// See [`crate::PartitionLog::favour`].
    pub(crate) fn favour(&self, id: PartitionId, now: Monotonic) {
        if let Some(partition) = self.common.partitions.get_active(id) {
            partition.has_light_batches.set(true);
            self.common.options.disk.note_light_client(now);
        }
    }

    pub(crate) fn has_light_clients(&self) -> bool {
        self.common.options.disk.window(self.common.rt.now()).is_some()
    }

    /// Returns `None` if heavy clients may use the disk as they like.
    pub(super) fn share(&self) -> Option<Share> {
        let now = self.common.rt.now();
        let window = self.common.options.disk.window(now).filter(|_| self.common.lifecycle.is_open())?;
        let phase = Phase::at(now.since_start());
        Some(Share { phase, window: phase.of(window.min(self.common.options.window_bytes_max)) })
    }

    /// Counts a write of heavy clients. `is_limited`: it would have been larger or earlier without the window.
    pub(super) fn begin_heavy_write(&self, share: Share, bytes: usize, is_limited: bool) -> HeavyWrite {
        let disk = self.common.options.disk.clone();
        let bytes_at_start = disk.write_begins(bytes);
        HeavyWrite { disk, phase: share.phase, bytes, bytes_at_start: is_limited.then_some(bytes_at_start) }
    }

    /// Returns true if heavy clients must wait for flushes. Otherwise they would fill the journal, and all clients would wait.
    pub(super) fn holds_back_heavy(&self) -> bool {
        // On a full disk no flush frees anything, and a ring that may grow needs none.
        self.storage.flush_queue.is_short_of_space()
            && !self.common.lifecycle.disk_is_full()
            && !self.storage.journal.has_earned_file()
            && self.share().is_some()
    }

    /// Writes the waiting batches of a partition directly to its segment, when it is their turn.
    pub(super) fn queue_direct(self: &Rc<Self>, partition: Rc<Partition>) {
        partition.lane.set(Some(Lane::Direct));
        self.queue.direct.borrow_mut().push_back(partition);
        self.start_queued_direct(false);
    }

    /// Starts the direct writes that fit into the window. If some do not, another write is in progress, and calls this again
    /// with `have_waited`.
    pub(super) fn start_queued_direct(self: &Rc<Self>, have_waited: bool) {
        while self.common.lifecycle.is_running() {
            let share = self.share();
            let busy = self.queue.direct_bytes.get();
            let fits = |partition: &mut Rc<Partition>| {
                let Some(share) = share else { return true };
                busy + partition.with(|log| log.bytes_to_submit()).unwrap_or(0).min(share.write_bytes()) <= share.window
            };
            let Some(partition) = self.queue.direct.borrow_mut().pop_front_if(fits) else { return };
            partition.lane.set(None);
            // Meanwhile the log may have been truncated, held, or joined with others.
            match partition.with(|log| if log.is_idle() { log.bytes_to_submit() } else { 0 }) {
                None | Some(0) => self.queue_commit(&partition),
                Some(_) => {
                    self.start_direct(partition, share.map(|share| WindowTurn { share, has_waited: have_waited }))
                }
            }
        }
    }
}
