//! One partition: its phases (unloaded, loading, ready, deleted) and, when ready, the state of its log.
//!
//! This module does no I/O. The group commit, flushes, loads and reads ask it what to do, do the I/O, and report back.
//!
//! | file | purpose |
//! | --- | --- |
//! | `appending`, `committing`, `readable_range` | the way of a batch: into memory, to its commit, to consumers |
//! | `flushing`, `files`, `summaries` | what goes to the log's files next, and what the next load is told of them |
//! | `mirrored` | appends of batches from another cluster |
//! | `sequence_gaps` | batches that skip sequence numbers |
//! | `reading` | where a reader finds batches |
//! | `truncating`, `cleanup` | removal of batches from the end, removal and replacement of old segments |
//! | `segments`, `tail`, `producers`, `producer_snapshots`, `unsynced`, `replica` | parts of a log that keep their state to themselves |
//! | `packed`, `only_if_empty`, `boxed_option` | an idle partition in a few bytes |
//! | `truncation_lock` | one truncation of a log at a time |
//! | `prefetch` | many logs into the processor's cache at once |
//! | `map`, `pending_appends`, `carried_state` | the partitions of a shard; appends that wait for a load; moves between shards |

mod appending;
mod boxed_option;
pub(crate) mod carried_state;
mod cleanup;
mod committing;
mod files;
mod flushing;
pub(super) mod index_builder;
pub(super) mod map;
mod mirrored;
mod only_if_empty;
mod packed;
pub(super) mod pending_appends;
pub(super) mod prefetch;
mod producer_snapshots;
mod producers;
mod readable_range;
mod reading;
mod replica;
mod segment;
mod segments;
pub(super) mod segments_lock;
pub(super) mod sequence_gaps;
mod summaries;
pub(super) mod tail;
mod truncating;
pub(super) mod truncation_lock;
mod unsynced;

use crate::types::{Appended, EndOffsets, PartitionSpec};
use boxed_option::BoxedOption;
pub(crate) use committing::Submitted;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::compaction::CleanerCheckpoint;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::partition_metadata;
use coreline_io::Monotonic;
use coreline_io::sync::Notify;
pub(crate) use files::Directory;
use files::Files;
pub(crate) use flushing::{Flushed, PIECE_BYTES_MAX, Piece};
use index_builder::IndexBuilder;
pub(crate) use packed::LoadedLog;
use pending_appends::{AnswerSender, PendingAppends, QueuedAppend};
use producer_snapshots::ProducerSnapshots;
use producers::Producers;
pub(crate) use readable_range::Progress;
pub(crate) use reading::{ColdRead, GrowingIndex, ReadPlan};
use replica::Replica;
pub(crate) use segment::{Segment, TxnFile};
use segments::Segments;
use segments_lock::SegmentsLock;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::num::NonZeroI64;
use tail::{RemovedRuns, Tail};
use unsynced::Unsynced;

/// A partition of this shard. The store's map and the queues share it until it is deleted or has moved to another
/// shard.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) spec: RefCell<PartitionSpec>,
    phase: RefCell<Phase>,
    /// Appends that are not ready for the log yet, because they are being validated or wait for earlier ones.
    pub(super) pending_appends: PendingAppends,
    /// Notified when the phase changes, a commit or flush ends, or the segments become free.
    pub(super) changed: Notify,
    /// Why the last load failed.
    pub(super) load_error: BoxedOption<String>,
    /// Set while a producer has a gap, and once this process has seen the topic return from the trash.
    pub(super) sequence_gaps: BoxedOption<sequence_gaps::SequenceGaps>,
    /// While the partition is not loaded, none of its records expire before this time (wall clock, milliseconds).
    pub(super) retention_due_ms: Cell<i64>,
    /// True while the partition is in the flusher's queue.
    pub(super) flush_queued: Cell<bool>,
    /// The queue in which the partition waits for a commit. Entries in other queues are obsolete.
    pub(super) lane: Cell<Option<Lane>>,
    /// True if a light client has appended since the last commit began.
    pub(super) has_light_batches: Cell<bool>,
    /// True once a load on this shard has succeeded.
    pub(super) was_loaded: Cell<bool>,
    /// True if the file of [partition states](crate::checkpoints::states) may have a state of
    /// this partition.
    pub(super) has_checkpoint: Cell<bool>,
    /// True while the partition moves to another shard. Requests no longer find it, but flushes do until it has left.
    pub(super) leaving: Cell<bool>,
    /// True if the directory stays when the partition is removed from the store.
    pub(super) keeps_directory: Cell<bool>,
    /// True once this shard has had something to say about the partition in its [segment lists](crate::checkpoints::segment_lists).
    pub(super) is_listed: Cell<bool>,
}

/// A broker may have tens of thousands of partitions, most of them idle, so their state must be small. The test
/// `an_idle_partition_is_small` reports the sizes.
const _: () =
    assert!(size_of::<Partition>() + size_of::<Log>() + size_of::<Segment>() + size_of::<IndexBuilder>() < 1200);

/// A queue of partitions that wait for a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// For the next group commit.
    Light,
    /// For a group commit that has room.
    Heavy,
    /// For a direct write.
    Direct,
}

#[derive(Debug)]
pub(super) enum Phase {
    Unloaded,
    /// The appends that arrived during the load, in order.
    Loading(Vec<QueuedAppend>),
    Ready(LoadedLog),
    Deleted,
}

impl Partition {
    pub(super) fn new(spec: PartitionSpec) -> Self {
        Self {
            id: spec.id,
            spec: RefCell::new(spec),
            phase: RefCell::new(Phase::Unloaded),
            pending_appends: PendingAppends::default(),
            changed: Notify::default(),
            load_error: BoxedOption::default(),
            sequence_gaps: BoxedOption::default(),
            retention_due_ms: Cell::new(i64::MIN),
            flush_queued: Cell::new(false),
            lane: Cell::new(None),
            has_light_batches: Cell::new(false),
            was_loaded: Cell::new(false),
            has_checkpoint: Cell::new(false),
            leaving: Cell::new(false),
            keeps_directory: Cell::new(false),
            is_listed: Cell::new(false),
        }
    }

    /// Returns this partition's flush threshold: between 0.5 and 1.5 times `bytes`, so that partitions that grow at the
    /// same rate are not all flushed at once.
    pub(super) fn flush_share(&self, bytes: usize) -> usize {
        let salt = (self.id.topic.0.as_u128() as u64).wrapping_add(self.id.index.0 as u64);
        // Fibonacci hashing: the upper bits of the product with 2^64 / golden ratio. Neighbouring partitions get
        // distant values.
        let part = salt.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56;
        bytes / 2 + bytes / 256 * part as usize
    }

    /// Returns a number that is the same in each process, and differs between partitions. See `segment.jitter.ms`.
    pub(super) fn jitter_salt(&self) -> u32 {
        self.id.topic.0.as_u128() as u32 ^ self.id.index.0 as u32
    }

    /// Returns the directory's name: `<topic>-<index>`.
    pub(super) fn dir_name(&self) -> String {
        format!("{}-{}", self.spec.borrow().topic, self.id.index)
    }

    /// True if these are the records of a topic that was unknown at the start. They are kept in a directory of their
    /// own, named after the topic's ID.
    pub(super) fn is_kept_aside(&self) -> bool {
        *self.spec.borrow().topic == *partition_metadata::encode_id(self.id.topic)
    }

    /// Runs `f` on the log if it is loaded. `f` must not call back into the store.
    pub(super) fn with<T>(&self, f: impl FnOnce(&mut Log) -> T) -> Option<T> {
        match &mut *self.phase.borrow_mut() {
            Phase::Ready(log) => Some(log.with(f)),
            _ => None,
        }
    }

    /// As [`Self::with`], but leaves out a packed log: it has no batches in memory, and no append waits for it.
    pub(super) fn with_unless_packed<T>(&self, f: impl FnOnce(&mut Log) -> T) -> Option<T> {
        if self.packed_bytes().is_some() { None } else { self.with(f) }
    }

    /// [Packs](packed) the log if it is idle.
    pub(super) fn pack(&self) {
        if let Phase::Ready(log) = &mut *self.phase.borrow_mut() {
            log.pack();
        }
    }

    /// Unpacks the log for somebody who will look at it often. Returns false if it is not loaded.
    pub(super) fn unpack(&self) -> bool {
        let Phase::Ready(log) = &mut *self.phase.borrow_mut() else { return false };
        log.unpack();
        true
    }

    /// Returns the size of the log if it is packed.
    pub(super) fn packed_bytes(&self) -> Option<usize> {
        let Phase::Ready(log) = &*self.phase.borrow() else { return None };
        log.packed_bytes()
    }

    pub(super) fn with_phase<T>(&self, f: impl FnOnce(&mut Phase) -> T) -> T {
        f(&mut self.phase.borrow_mut())
    }

    /// True if the partition was deleted or has moved to another shard.
    pub(super) fn is_gone(&self) -> bool {
        matches!(&*self.phase.borrow(), Phase::Deleted)
    }

    pub(super) fn is_ready(&self) -> bool {
        matches!(&*self.phase.borrow(), Phase::Ready(_))
    }
}

/// How the newest batches of a log are being committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Commit {
    /// By group commits.
    Journal {
        /// Batches are in the present group.
        in_group: bool,
        /// The next group takes the waiting batches below this offset, together with those of the logs that are
        /// [joined](crate::commit::joint_commit) with this one.
        joined_end: Option<NonZeroI64>,
    },
    /// The batches are being written directly to the segment, without the journal.
    Direct,
}

impl Commit {
    /// No commit is in progress or promised.
    const IDLE: Self = Self::Journal { in_group: false, joined_end: None };
}

/// An append that is answered once all offsets below `end` are committed.
#[derive(Debug)]
struct Waiter {
    end: i64,
    appended: Appended,
    entered: Monotonic,
    /// `acks=all`: if there are other replicas, it goes on waiting for them.
    for_all: bool,
    sender: AnswerSender,
}

/// A loaded log. What is open to the rest of the store are parts with calls of their own.
///
/// ```text
/// log_start ≤ high_watermark ≤ committed_end ≤ submitted_end ≤ log_end
/// synced_end ≤ flushed_end ≤ log_end        batches from flushed_end on are in the tail
/// ```
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Log {
    log_start: i64,
    /// End of the batches that this replica acknowledges. They are durable or, with `coreline.durability=written`, at
    /// least written.
    committed_end: i64,
    /// End of the batches that were handed to a group commit or a direct write.
    submitted_end: i64,
    log_end: i64,
    high_watermark: i64,
    /// End of the batches that are written to segments.
    flushed_end: i64,
    /// End of the batches that are written to segments and synced.
    synced_end: i64,
    commit: Commit,
    /// True if no commit may begin, because a truncation, deletion or handover of the log waits or is in progress.
    is_held: bool,
    /// Bytes from `committed_end` to `log_end`.
    waiting_bytes: usize,
    /// Bytes that were committed through the journal and are not flushed yet.
    journaled_bytes: usize,
    unsynced: Unsynced,
    #[serde(with = "only_if_empty")]
    waiters: VecDeque<Waiter>,
    /// `None` if the partition has no other replica. The high watermark is the committed end then.
    pub(super) replica: Option<Box<Replica>>,
    tail: Tail,
    epochs: LeaderEpochs,
    pub(super) producers: Producers,
    pub(super) snapshots: ProducerSnapshots,
    pub(super) segments: Segments,
    segments_lock: SegmentsLock,
    pub(super) files: Files,
    /// `None` until it is read.
    pub(super) cleaner_checkpoint: Option<Box<CleanerCheckpoint>>,
    /// True if batches were appended since the load, or replayed from the journal by it.
    touched: bool,
}

impl Log {
    /// Creates a log that ends at `end` and is completely flushed and synced.
    pub(super) fn new(log_start: i64, end: i64, segments: Vec<Segment>) -> Self {
        Self {
            log_start,
            committed_end: end,
            submitted_end: end,
            log_end: end,
            high_watermark: end,
            flushed_end: end,
            synced_end: end,
            commit: Commit::IDLE,
            is_held: false,
            waiting_bytes: 0,
            journaled_bytes: 0,
            unsynced: Unsynced::default(),
            waiters: VecDeque::new(),
            replica: None,
            tail: Tail::default(),
            epochs: LeaderEpochs::default(),
            producers: Producers::default(),
            snapshots: ProducerSnapshots::default(),
            segments: Segments::new(segments),
            segments_lock: SegmentsLock::Free,
            files: Files::default(),
            cleaner_checkpoint: None,
            touched: false,
        }
    }

    /// Takes over the leader epochs that a load has found. Their file may have some whose records are gone. The next
    /// flush writes it again then, because the next leader may go on with an older epoch.
    pub(super) fn epochs_found(&mut self, epochs: LeaderEpochs) {
        self.epochs = epochs;
        if self.epochs.truncate_from_end(Offset(self.log_end)) {
            self.files.epochs_outdated();
        }
    }

    pub(super) fn assert_invariants(&self) {
        assert!(
            self.log_start <= self.high_watermark
                && self.high_watermark <= self.committed_end
                && self.committed_end <= self.submitted_end
                && self.submitted_end <= self.log_end
                && self.synced_end <= self.flushed_end
                && self.flushed_end <= self.log_end,
            "start {} hw {} committed {} submitted {} end {} synced {} flushed {}",
            self.log_start,
            self.high_watermark,
            self.committed_end,
            self.submitted_end,
            self.log_end,
            self.synced_end,
            self.flushed_end
        );
        assert!(self.tail.last().is_none_or(|b| b.last + 1 == self.log_end), "the tail reaches the log end");
        assert!(self.flushed_end == self.log_end || self.tail.start().is_some_and(|s| s <= self.flushed_end));
    }

    pub(super) fn ends(&self) -> EndOffsets {
        EndOffsets {
            log_start: Offset(self.log_start),
            last_stable: Offset(self.last_stable()),
            high_watermark: Offset(self.high_watermark),
            committed: Offset(self.committed_end),
            log_end: Offset(self.log_end),
        }
    }

    /// Returns the log start offset.
    pub(super) fn start(&self) -> i64 {
        self.log_start
    }

    /// Returns the log end offset.
    pub(super) fn end(&self) -> i64 {
        self.log_end
    }

    pub(super) fn has_uncommitted(&self) -> bool {
        self.committed_end < self.log_end
    }

    pub(super) fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Returns the offset after the last record of a segment, which has this index.
    pub(super) fn end_of_segment(&self, at: usize) -> i64 {
        self.segments.get(at + 1).map_or(self.log_end, |next| next.base)
    }

    /// Advances the log's start to `start`, but not beyond the committed end. Never moves it back.
    pub(super) fn move_start(&mut self, start: i64) {
        let start = start.min(self.committed_end);
        if start <= self.log_start {
            return;
        }
        // A leader deletes only below its high watermark, which a follower may not know yet.
        self.advance_high_watermark(start);
        self.log_start = start;
        self.files.start_outdated();
        if self.epochs.truncate_from_start(Offset(start)) {
            self.files.epochs_outdated();
        }
        self.assert_invariants();
    }

    /// Moves the start of a log that is being loaded. `is_saved`: the checkpoint file has this start.
    pub(super) fn load_start(&mut self, start: i64, is_saved: bool) {
        self.move_start(start);
        if is_saved {
            self.files.take_start();
        } else {
            self.files.start_outdated();
        }
    }

    /// Takes the batches in memory out of a log that is not used any more.
    pub(super) fn take_runs(&mut self) -> RemovedRuns {
        std::mem::take(&mut self.tail).into_runs()
    }
}
