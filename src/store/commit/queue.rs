//! Work for the next group commit, and acknowledged records that wait for a sync.

use crate::partition::Partition;
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::group_commit_delay::CommitPace;
use coreline_formats::log::journal::{EncodedFrame, Entry};
use coreline_io::Monotonic;
use coreline_io::sync::{Notify, OneshotSender};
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
pub(super) struct CommitQueue {
    /// Partitions with batches of light clients.
    pub(super) light: RefCell<VecDeque<Rc<Partition>>>,
    /// The other partitions with waiting batches.
    pub(super) heavy: RefCell<VecDeque<Rc<Partition>>>,
    /// Partitions that wait for room in the disk's window.
    pub(super) direct: RefCell<VecDeque<Rc<Partition>>>,
    /// The bytes of direct writes in that window.
    pub(super) direct_bytes: Cell<usize>,
    pub(super) control: RefCell<VecDeque<Control>>,
    /// Partitions whose log start is being moved: the entry waits or is in the current group.
    pub(super) starts: RefCell<Vec<PartitionId>>,
    /// Partitions that must go into the next group together.
    pub(super) joined: Joined,
    pub(super) wake: Rc<Notify>,
    pub(super) pace: RefCell<CommitPace>,
    /// Notified when the next group is full, or must not wait.
    pub(super) pause_ends: Notify,
    /// When the oldest acknowledged but unsynced record in the journal must be synced (`flush.ms`).
    pub(super) sync_due: Cell<Option<Monotonic>>,
    /// Partitions with a task that syncs their segments in time (`flush.ms`).
    pub(super) timed: RefCell<BTreeSet<PartitionId>>,
    /// Partitions with acknowledged, unsynced records, in the journal or in segments. Also those whose records a flush
    /// has synced since: only a sync of the journal removes them.
    pub(super) unsynced: RefCell<IdMap<Rc<Partition>>>,
    /// An erasure waits for the next lap. The next group begins it, also without any entry.
    pub(super) wants_new_lap: Cell<bool>,
    /// A timer runs, after which the journal records the ends of direct writes.
    pub(super) notes_are_timed: Cell<bool>,
    /// That timer has expired. The next group is written, also without batches.
    pub(super) notes_are_due: Cell<bool>,
    /// A group commit is in progress.
    pub(super) busy: Cell<bool>,
    /// Memory of the last frame, for the next one.
    pub(super) frame_memory: RefCell<BytesMut>,
}

impl CommitQueue {
    /// Creates a queue whose commits wait for more appends for `pause_max` at most.
    pub(super) fn new(pause_max: Duration) -> Self {
        Self { pace: RefCell::new(CommitPace::new(pause_max)), ..Self::default() }
    }

    /// Keeps the memory of a frame for the next one.
    pub(super) fn recycle(&self, frame: EncodedFrame) {
        if let Some(memory) = frame.into_memory().filter(|memory| memory.capacity() <= FRAME_MEMORY_MAX) {
            self.frame_memory.replace(memory);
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
pub(super) struct Joined {
    pub(super) partitions: RefCell<Vec<Rc<Partition>>>,
    /// Approximate size of their waiting batches.
    pub(super) bytes: Cell<usize>,
}

impl Joined {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.borrow().is_empty()
    }

    pub(super) fn take(&self) -> (Vec<Rc<Partition>>, usize) {
        (self.partitions.take(), self.bytes.take())
    }
}
