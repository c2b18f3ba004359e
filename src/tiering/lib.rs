//! Tiered storage: the leader of a partition uploads old records to an object store, and serves them from there.
//!
//! ```text
//!                manifest.start        local start     manifest.end          log end
//! object store        [────────────────────────────────────)
//! local disk                                [─────────────────────────────────────)
//! ```
//!
//! One manifest for each partition says which objects hold its records. It changes only by conditional writes, and three
//! rules keep records safe without a clock:
//!
//! 1. A leader writes its epoch to the manifest before it does anything else. The writes of earlier leaders then fail.
//! 2. Local records are deleted only after a write of the manifest that names their objects and announces that deletion.
//! 3. The name of an object has the sequence number of the manifest that it is to be added to. Once there is a later manifest
//!    that does not name the object, none ever will, so it can be deleted.
//!
//! | module | purpose |
//! | --- | --- |
//! | `manifest`, `object`, `encoding` | the formats, and the decisions that need no I/O |
//! | `bucket` | the layout of keys; reads and writes of those formats |
//! | `metered` | timeouts and counters of requests; quotas |
//! | `shard` | [`Tiers`], the state of one shard, and its interface to the local logs |
//! | `writer` | fencing, uploads and retention |
//! | `cache`, `reader` | downloads in bounded memory; reads and searches |
//! | `cleanup` | deletes orphans, and the objects of deleted topics |
//! | `rewind` | takes a manifest back to the state of a backup |
//! | `missing` | finds the objects that a manifest names and the store lacks, and lets readers skip them |
//! | `verify` | checks all objects of a partition |

mod bucket;
mod cache;
mod cleanup;
mod encoding;
mod fuzz;
mod manifest;
mod metered;
mod missing;
mod object;
mod reader;
mod rewind;
mod shard;
mod verify;
mod writer;

#[cfg(test)]
mod tests;

pub use bucket::Bucket;
pub use fuzz::{fuzz, fuzz_seeds};
pub use manifest::Manifest;
pub use metered::Requests;
pub use object::Batches;
pub use shard::{Leadership, LocalLogs, Options, Stats, Tiers};
pub use verify::{Verified, verify};

use coreline_io::objects::ObjectError;

/// Why an operation of tiered storage failed. None of these loses records, and each may be retried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// A request to the object store failed.
    #[error("object store: {0}")]
    Store(#[from] ObjectError),
    /// An object is missing, or does not hold what was written.
    #[error("{0}")]
    Corrupt(String),
    /// The local log cannot be read or changed.
    #[error("local log: {0}")]
    Local(String),
    /// This shard does not lead the partition, or the manifest has a later leader.
    #[error("this broker no longer leads the partition")]
    NotLeader,
}
