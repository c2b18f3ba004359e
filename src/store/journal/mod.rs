//! The journal of one shard: a write-ahead log in a ring of files that all its partitions share. It knows which records
//! each file still holds, and how long it may get. [`crate::commit`] decides what is written to it.
//!
//! | module | purpose |
//! | --- | --- |
//! | `ring` | laps, writing frames, reusing files |
//! | `preallocation` | writes the files of a new journal in advance |
//! | `old_bytes` | overwrites what the files still hold of erased records |
//! | `last_lap` | a record of the newest lap, which reveals missing files |
//! | `size_limit`, `recovery_estimate` | how long the journal may be, so that recovery stays fast |
//! | `pending_bytes` | acknowledged bytes that are not durable in segments yet |

pub(crate) mod last_lap;
pub(crate) mod old_bytes;
mod pending_bytes;
mod preallocation;
mod recovery_estimate;
pub(crate) mod ring;
mod size_limit;

use crate::common::Common;
use crate::journal::old_bytes::OldBytes;
use crate::journal::pending_bytes::PendingBytes;
use crate::journal::ring::{Ring, journal_dir};
use crate::journal::size_limit::SizeLimit;
use crate::partition::Partition;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::journal::{ENTRY_HEADER_LEN, Entry, FrameBuilder};
use coreline_formats::log::recovery_time::RecoveryCosts;
use coreline_formats::log::segment_mark::{MARK_LEN_MAX, SegmentMark};
use coreline_io::IoErrorKind;
use coreline_io::sync::Notify;
use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The journal of one shard.
pub(crate) struct Journal {
    common: Rc<Common>,
    dir: PathBuf,
    file_bytes: u64,
    state: RefCell<ring::State>,
    /// Notified when a lap is freed, when a slice is filled, and when a write finds the disk full.
    changed: Rc<Notify>,
    /// The disk has space to fill a file with zeros at once, instead of just ahead of the writer.
    fills_whole_files: Cell<bool>,
    old: OldBytes,
    size_limit: SizeLimit,
    pending: PendingBytes,
    /// Offsets up to which partitions were flushed and synced since the journal last recorded this. The next group
    /// records them. A recovery then reads less, and notices segments that have lost records.
    flushed: RefCell<IdMap<i64>>,
}

impl Journal {
    /// Takes over the ring that recovery found. `costs` is what reading it took.
    pub(crate) fn new(common: &Rc<Common>, ring: Ring, costs: RecoveryCosts) -> Rc<Self> {
        let options = &common.options;
        let wanted = options.journal_file_bytes;
        let least = options.frame_bytes_max();
        let journal = Rc::new(Self {
            common: Rc::clone(common),
            dir: journal_dir(options),
            file_bytes: size_limit::file_bytes(&costs, options.recovery_max, options.journal_files, wanted, least),
            state: RefCell::new(ring::State::new(ring)),
            changed: Rc::default(),
            fills_whole_files: Cell::new(false),
            old: OldBytes::default(),
            size_limit: SizeLimit::new(costs),
            pending: PendingBytes::default(),
            flushed: RefCell::default(),
        });
        journal.free_front();
        common.lifecycle.notify_on_disk_full(Rc::clone(&journal.changed));
        journal
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn pending(&self) -> &PendingBytes {
        &self.pending
    }

    /// Returns the notification that a writer waits for while the ring is full.
    pub(crate) fn changed(&self) -> &Notify {
        &self.changed
    }

    /// Drops the flush of a partition that is not recorded yet.
    pub(crate) fn forget_flushed(&self, id: PartitionId) {
        self.flushed.borrow_mut().remove(&id);
    }

    /// Records that all records of `id` below `end` are durable in segments.
    pub(crate) fn note_flushed(&self, id: PartitionId, end: i64) {
        self.flushed.borrow_mut().insert(id, end);
    }

    /// Returns true if a flush is not recorded yet.
    pub(crate) fn has_flushed(&self) -> bool {
        !self.flushed.borrow().is_empty()
    }

    /// Adds entries about flushes to a frame, at most `bytes_max` bytes. For a loaded partition, `now` returns the
    /// current end of its synced records and the mark of its active segment.
    pub(crate) fn encode_flushed(
        &self,
        frame: &mut FrameBuilder,
        bytes_max: usize,
        now: impl Fn(PartitionId) -> Option<(i64, Option<SegmentMark>)>,
    ) {
        let mut flushed = self.flushed.borrow_mut();
        let ids: Vec<PartitionId> = flushed.keys().take(bytes_max / ENTRY_HEADER_LEN).collect();
        let end = frame.bytes() + bytes_max;
        for partition in ids {
            if frame.bytes() + ENTRY_HEADER_LEN + MARK_LEN_MAX > end {
                break;
            }
            let to = flushed.remove(&partition).expect("just found");
            let (to, mark) = now(partition).unwrap_or((to, None));
            frame.push(&Entry::Flushed { partition, to: Offset(to), mark });
        }
    }

    /// Returns true if the journal may release a partition's synced records after a flush, which perhaps has `failed`.
    ///
    /// If the disk was full, these records are durable all the same. A load can do without a snapshot of the producers
    /// or index entries that found no space: it goes by older ones, and reads more batches. But the state that is noted
    /// first takes space, too. So this is only worth it if a lap does not need the partition any more then.
    pub(crate) fn may_release(&self, partition: &Partition, failed: Option<IoErrorKind>) -> bool {
        let Some(kind) = failed else { return true };
        let synced = partition.with(|log| (log.synced_end(), log.files.has_start()));
        let is_worth_it = synced.is_some_and(|(end, start)| self.can_release(partition.id, end, start));
        kind == IoErrorKind::StorageFull && is_worth_it
    }

    /// Lets the journal free the synced records of a partition. Its state must cover them, or have ended.
    pub(crate) fn free_synced(&self, partition: &Partition) {
        if let Some((end, start)) = partition.with(|log| (log.synced_end(), log.files.has_start())) {
            self.release(partition.id, end, start);
        }
    }
}
