//! Work for the next group commit, and acknowledged records that wait for a sync.

use crate::partition::Partition;
use bytes::BytesMut;
use coreline_io::Monotonic;
use coreline_io::sync::{Notify, OneshotSender};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::id_map::IdMap;
use coreline_pure::ids::{Offset, PartitionId};
use coreline_pure::log::commit_pace::CommitPace;
use coreline_pure::log::journal::{ENTRY_HEADER_LEN, EncodedFrame, Entry, FrameBuilder};
use coreline_pure::log::segment_mark::{MARK_LEN_MAX, SegmentMark};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// The memory of a frame is kept for the next one if it is not larger than this.
const FRAME_MEMORY_MAX: usize = 4 << 20;

/// Entries about flushes take at most this fraction (an eighth) of a group.
pub(super) const FLUSHED_PART: usize = 8;

/// Work for the journal's writer.
#[derive(Debug, Default)]
pub(crate) struct CommitQueue {
    pub(super) partitions: RefCell<VecDeque<Rc<Partition>>>,
    pub(super) control: RefCell<VecDeque<Control>>,
    /// Partitions whose log start is being moved: the entry waits or is in the current group.
    pub(crate) starts: RefCell<Vec<PartitionId>>,
    /// Partitions that must go into the next group together.
    pub(crate) joined: Joined,
    pub(crate) wake: Notify,
    pub(super) pace: RefCell<CommitPace>,
    /// Notified when the next group is full, or must not wait.
    pub(super) pause_ends: Notify,
    /// When the oldest acknowledged but unsynced record in the journal must be synced (`flush.ms`).
    pub(super) sync_due: Cell<Option<Monotonic>>,
    /// Partitions with a task that syncs their segments in time (`flush.ms`).
    pub(super) timed: RefCell<BTreeSet<PartitionId>>,
    /// Partitions with acknowledged, unsynced records, in the journal or in segments. Also those whose records a flush
    /// has synced since: only a sync of the journal removes them.
    pub(crate) unsynced: RefCell<IdMap<Rc<Partition>>>,
    /// A group commit is in progress.
    pub(crate) busy: Cell<bool>,
    /// Offsets up to which partitions were flushed and synced since the journal last recorded this. The next group
    /// records them. A recovery then reads less, and notices segments that have lost records.
    pub(super) flushed: RefCell<IdMap<i64>>,
    /// Memory of the last frame, for the next one.
    pub(super) frame_memory: RefCell<BytesMut>,
}

impl CommitQueue {
    /// Creates a queue whose commits wait for more appends for `pause_max` at most.
    pub(crate) fn new(pause_max: Duration) -> Self {
        Self { pace: RefCell::new(CommitPace::new(pause_max)), ..Self::default() }
    }

    /// Keeps the memory of a frame for the next one.
    pub(super) fn keep(&self, frame: EncodedFrame) {
        if let Some(memory) = frame.into_memory().filter(|memory| memory.capacity() <= FRAME_MEMORY_MAX) {
            self.frame_memory.replace(memory);
        }
    }

    /// Notes that all records of `id` below `end` are durable in segments.
    pub(crate) fn note_flushed(&self, id: PartitionId, end: i64) {
        self.flushed.borrow_mut().insert(id, end);
    }

    /// Adds entries about flushes to a frame, at most `bytes_max` bytes. For a loaded partition, `now` returns the
    /// current end of its synced records and the mark of its active segment.
    pub(super) fn tell_flushed(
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
}

/// An entry that is not a batch. It must be durable before it is answered.
#[derive(Debug)]
pub(super) struct Control {
    pub(super) entry: Entry,
    pub(super) done: OneshotSender<Result<(), ErrorCode>>,
}

/// Partitions that must go into the next group together.
#[derive(Debug, Default)]
pub(crate) struct Joined {
    pub(super) partitions: RefCell<Vec<Rc<Partition>>>,
    /// Approximate size of their waiting batches.
    pub(super) bytes: Cell<usize>,
}

impl Joined {
    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.borrow().is_empty()
    }

    pub(super) fn take(&self) -> (Vec<Rc<Partition>>, usize) {
        (self.partitions.take(), self.bytes.take())
    }
}
