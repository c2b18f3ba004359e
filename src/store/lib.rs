//! The storage engine of one shard: appends with group commit, reads, recovery. There is one [`LogStore`] per shard and disk.
//!
//! [`LogStore`] is a facade over parts that own their data. A part holds handles only to parts that come earlier in this table, so
//! calls go one way. Where a lower part needs work from a higher one, it adds to a queue (`flush_queue`, `cleaner_queue`,
//! `corrupt_replicas`) or sends a notification (`lifecycle`). The parts share layer 1 through `Common`, and
//! those from layer 5 on share layers 2 to 4 through `Storage`. `api/open.rs` builds the parts.
//!
//! | layer | module | main types | purpose |
//! | --- | --- | --- | --- |
//! | 1 | `shared`, `types`, `file_names` | | options, requests, results, errors; state that all shards share |
//! | 1 | `frame_reader`, `request_queue` | | helpers for files of frames and for grouped requests |
//! | 1 | `counters`, `partition_load` | `Counters`, `Activity` | metrics; recent load of each partition |
//! | 1 | `partition` | `Partitions`, `Log`, `Turns` | the state of each log in memory; no I/O |
//! | 1 | `producer_lifetime` | | when producers expire whose batches are replayed or copied |
//! | 1 | `read_budget` | `ReadBudget` | shares the disk between commits and bulk reads |
//! | 1 | `lifecycle` | `Lifecycle` | open, closing or stopped; failed writes and a full disk |
//! | 1 | `common` | `Common` | one handle to this layer |
//! | 2 | `disk_reserve` | `Reserve` | disk space for deletions on a full disk |
//! | 2 | `failing_partitions` | `FailingPartitions` | partitions on which compaction, retention or readers are stuck |
//! | 2 | `corrupt_replicas` | `Damage` | reports of corrupt replicas and failed reads |
//! | 2 | `cleaner_queue` | `CleanerQueue` | partitions that wait for compaction |
//! | 2 | `cache` | `BatchCache` | flushed batches in memory |
//! | 2 | `journal` | `Journal` | the write-ahead log: its ring of files and its size limit |
//! | 2 | `checkpoints` | `HighWatermarks`, `SegmentLists`, `StateCheckpoints` | what the next startup is told about partitions |
//! | 3 | `files` | `PartitionFiles`, `WriteGuard`, `Directories` | all access to the files of partitions |
//! | 3 | `flush_queue` | `FlushScheduler` | partitions that wait for a flush; the pace of flushes |
//! | 3 | `full_disk_write_refusals` | `FreeSpace` | refuses records before the disk is full |
//! | 3 | `segment_locks` | `SegmentLocks` | one writer of a partition's segments at a time |
//! | 4 | `indexes` | `Indexes` | reads, verifies and rebuilds indexes |
//! | 4 | `delayed_file_deletion` | `Removals` | removes the files of deleted segments |
//! | 4 | `segments` | `SegmentWriter` | writes batches to segments; seals segments |
//! | 4 | `storage` | `Storage` | one handle to layers 2 to 4 |
//! | 5 | `commit` | `Committer` | group commits and direct writes |
//! | 6 | `recovery` | `Loader`, `RefusedRecords` | reads the journal at startup; loads partitions |
//! | 7 | `flusher` | `Flusher` | the tasks that flush |
//! | 7 | `append` | `Appender` | validation and order of appends; transaction markers |
//! | 7 | `reads` | `Reader` | reads of batches and offsets |
//! | 7 | `verification` | `Verifier` | verifies stored batches for the scrubber |
//! | 7 | `retention` | `Retention` | deletes old segments; expires producers |
//! | 7 | `truncation`, `deletion` | `Truncation`, `Deletion` | truncates logs; deletes partitions |
//! | 8 | `compaction` | `Compactor` | compaction by key |
//! | 8 | `replicas` | `Replicas` | what leaders and followers do with their logs |
//! | 8 | `hand_over`, `shutdown` | `HandOver`, `Shutdown` | moves a partition to another shard or disk; closes the store |
//! | 9 | `api` | [`LogStore`], [`PartitionLog`] | the public methods: of the whole store, and of one partition |
//!
//! `src/docs/durability.md` describes what an acknowledgement promises, and `segments/flush.rs` the order of writes
//! that this relies on.

mod api;
mod append;
mod cache;
mod checkpoints;
mod cleaner_queue;
mod commit;
mod common;
mod compaction;
mod corrupt_replicas;
mod counters;
mod delayed_file_deletion;
mod deletion;
mod disk_reserve;
mod failing_partitions;
mod file_names;
mod files;
mod flush_queue;
mod flusher;
mod frame_reader;
mod full_disk_write_refusals;
mod hand_over;
mod indexes;
mod journal;
mod lifecycle;
mod partition;
mod partition_load;
mod producer_lifetime;
mod read_budget;
mod reads;
mod recovery;
mod replicas;
mod request_queue;
mod retention;
mod segment_locks;
mod segments;
mod shared;
mod shutdown;
mod storage;
mod truncation;
mod types;
mod verification;

#[cfg(test)]
mod tests;

use crate::append::Appender;
use crate::commit::Committer;
use crate::common::Common;
use crate::compaction::Compactor;
use crate::deletion::Deletion;
#[cfg(test)]
use crate::flusher::Flusher;
use crate::hand_over::HandOver;
use crate::reads::Reader;
use crate::recovery::Loader;
use crate::recovery::journal_contents::JournalContents;
use crate::recovery::refused_partitions::RefusedRecords;
use crate::replicas::Replicas;
use crate::retention::Retention;
use crate::shutdown::Shutdown;
use crate::storage::Storage;
use crate::truncation::Truncation;
use crate::verification::Verifier;

pub use api::append::{Append, Committed};
pub use api::disk_failure_alarm::{Alarm, Patience, Trouble};
pub use api::log::{PartitionLog, Routed, Routes};
pub use api::metrics::{LogFacts, LogsById, Survey};
pub use api::outlook::Outlook;
pub use api::relocation::{FlushedSegment, FlushedSegments};
pub use file_names::DELETED_FILE_SUFFIX;
pub use hand_over::{Departed, Withdrawn};
pub use partition::carried_state::Handed;
pub use partition::tail::OWNED_BYTES_MIN;
pub use reads::shared_reads::DiskWaits;
pub use recovery::older_version::remove_outdated_notes;
pub use recovery::power_loss::{may_lack_unsynced, note_start_of_machine};
pub use replicas::Diverged;
pub use shared::checkpoint_numbers::CheckpointNumbers;
pub use shared::late_deletions::{LateDeletions, LoadHold};
pub use shared::shared_cleaner::SharedCleaner;
pub use shared::shared_disk::SharedDisk;
pub use shared::startup_reads::StartupReads;
use std::rc::Rc;
pub use types::*;
pub use verification::{Verified, VerifyFrom};

/// The partitions of one shard and their journal. Owned by the shard, and lives as long as the shard.
pub struct LogStore {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    contents: Rc<JournalContents>,
    refused: Rc<RefusedRecords>,
    loader: Rc<Loader>,
    appender: Rc<Appender>,
    reader: Rc<Reader>,
    verifier: Verifier,
    retention: Rc<Retention>,
    compactor: Rc<Compactor>,
    truncation: Rc<Truncation>,
    deletion: Rc<Deletion>,
    replicas: Rc<Replicas>,
    moves: Rc<HandOver>,
    closer: Rc<Shutdown>,
    // Only its own tasks call it in the product.
    #[cfg(test)]
    flusher: Rc<Flusher>,
}

impl std::fmt::Debug for LogStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogStore").field("options", &self.common.options).finish_non_exhaustive()
    }
}
