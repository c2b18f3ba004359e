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
//! 1. A leader writes its epoch to the manifest before it changes anything else. The writes of earlier leaders then fail.
//! 2. Local records are deleted only after a write of the manifest that names their objects and announces that deletion.
//! 3. The name of an object has the sequence number of the manifest that it is to be added to. Once there is a later manifest
//!    that does not name the object, none ever will, so it can be deleted. An old version of the manifest would break that, so
//!    whoever continues one first looks for objects with higher numbers.
//!
//! They hold within one incarnation of a cluster. A broker proves that its incarnation owns the store before it claims a
//! manifest or deletes an object.
//!
//! | module | purpose |
//! | --- | --- |
//! | `manifest`, `object_format`, `encoding` | the formats, and the decisions that need no I/O |
//! | `bucket` | the layout of keys; reads and writes of those formats |
//! | `request_timeouts_and_quotas` | timeouts and counters of requests; quotas |
//! | `owner`, `ownership_check`, `same_bucket_check` | which incarnation of the cluster owns the store, and how a broker makes sure of that |
//! | `shard`, `host` | [`Tiers`], the state of one shard; its interface to the local logs and the metadata |
//! | `manifest_loading`, `manifest_rebuild` | adapt the stored manifest to the leader's log; rebuild it from the objects |
//! | `outdated_manifests` | recognises an old version of a manifest, so that nothing newer is deleted for it |
//! | `lost_offsets` | makes reads fail at offsets without a known object, and reports them |
//! | `saved_start` | keeps the log start offset for a rebuild |
//! | `manifest_writer` | the work of one pass; fencing, and writes of the manifest |
//! | `retention` | which remote and local records are deleted |
//! | `records_held_for_backups`, `export` | hold deleted records for kept backups; copy those of one backup to another store |
//! | `upload` | which records are uploaded, and when |
//! | `cache`, `remote_reads` | downloads in bounded memory; reads and searches |
//! | `turns` | divides the work of uploads and downloads on the shard, so that producers go first |
//! | `cleanup_round` | runs the next two, and takes requests to discard records |
//! | `deleted_topics` | removes the objects of deleted and untiered topics |
//! | `orphaned_objects` | deletes objects that no manifest names |
//! | `missing_objects` | finds the objects that a manifest names and the store lacks, and lets readers skip them |
//! | `manifest_rewind` | takes a manifest back to the state of a backup, and forward again |
//! | `set_aside` | lists and reads the records that are set aside |
//! | `verify`, `whole_object_reads` | checks all objects of a partition; reads them for a tool |
//! | `rehearsal` | a restored cluster that only reads the store of production |

mod bucket;
mod cache;
mod cleanup_round;
mod deleted_topics;
mod encoding;
mod export;
mod fuzz;
mod host;
mod lost_offsets;
mod manifest;
mod manifest_loading;
mod manifest_rebuild;
mod manifest_rewind;
mod manifest_writer;
mod missing_objects;
mod object_format;
mod orphaned_objects;
mod outdated_manifests;
mod owner;
mod ownership_check;
mod records_held_for_backups;
pub mod rehearsal;
mod remote_reads;
mod request_timeouts_and_quotas;
mod retention;
mod same_bucket_check;
mod saved_start;
mod set_aside;
mod shard;
pub mod turns;
mod upload;
mod verify;
mod whole_object_reads;

#[cfg(test)]
mod tests;

pub use bucket::Bucket;
pub use export::Object;
pub use fuzz::{fuzz, fuzz_seeds};
pub use host::{BackupFacts, Fate, Identity, Leadership, LocalLogs};
pub use manifest::Manifest;
pub use manifest_rewind::Origin;
pub use object_format::Batches;
pub use owner::{Incarnation, Owner};
pub use request_timeouts_and_quotas::Requests;
pub use set_aside::SetAside;
pub use shard::{Options, Stats, Tiers};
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
    /// The manifest is being rebuilt. The next attempt continues.
    #[error("the manifest is being rebuilt from the objects")]
    Rebuilding,
    /// The store has the id of another cluster.
    #[error("object store: {0}")]
    OtherCluster(String),
    /// The store is not the cluster's, or belongs to another incarnation of it.
    #[error("{cause}; {next_step}")]
    Blocked {
        /// What was found.
        cause: String,
        /// What an operator can do.
        next_step: String,
    },
}
