//! Log compaction: decides which partition and which segments to clean, and which records stay. Pure.
//!
//! A cleaning reads the keys of the dirty part of a log (everything after the last cleaning, without the active
//! segment) into an [`OffsetMap`]. It then copies all segments up to the end of that part, without records that have a
//! later record with the same key:
//!
//! ```text
//!  clean (one record a key)      dirty: read into the map     uncleanable: active, too young, not stable
//! ├──────────────────────────┼──────────────────────────────┼──────────────────────────────
//! log start              first dirty                  first uncleanable               log end
//! └──────────── copied, in groups of segments ──────────────┘
//! ```
//!
//! If the map is full before the dirty part ends, it covers only the beginning of that part; records after it are
//! copied unchanged and left to the next cleaning. Offsets never change. A batch with records, and the last one of each
//! producer, keeps its base offset, last offset, producer, epoch and sequence, so producer state rebuilt from batches is
//! the same after a cleaning.
//!
//! | file | content |
//! | --- | --- |
//! | `dirtiest_log` | when a log is dirty enough, which part of it can be cleaned, which log is first |
//! | `segment_groups` | which segments are joined into one |
//! | `offset_map` | key → last offset, in fixed memory |
//! | `kept_records_and_tombstone_expiry` | which records stay, and how long tombstones do |
//! | `batch_cleaner` | reads a batch and writes it with the records that stay |
//! | `transactions` | which batches are aborted, which markers can be removed |
//! | `checkpoint` | the file that records how far a log is compacted, and how far tombstones have expired |
//! | `follower_missed_tombstones` | whether a follower has missed tombstones or markers that have expired on its leader |
//! | `swap` | the file that records which segments a cleaned segment replaces |

mod batch_cleaner;
mod checkpoint;
mod dirtiest_log;
mod follower_missed_tombstones;
mod kept_records_and_tombstone_expiry;
mod offset_map;
mod segment_groups;
mod swap;
mod transactions;

pub use batch_cleaner::{BatchCleaner, Cleaned, Counts, KeyReader, KeyStep, Step};
pub use checkpoint::CleanerCheckpoint;
pub use dirtiest_log::{Assessment, CleaningRules, LogView, SegmentView, assess, choose};
pub use follower_missed_tombstones::FollowerLog;
pub use kept_records_and_tombstone_expiry::Retention;
pub use offset_map::{ENTRY_BYTES, OffsetMap};
pub use segment_groups::group;
pub use swap::Swap;
pub use transactions::Transactions;

#[cfg(test)]
mod tests;
