//! Names of the files in a partition's directory other than segments (`00000000000000000042.log` and its indexes).

/// The log's leader epochs. The file name is Kafka's.
pub(crate) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";
/// The next content of that file, until it is renamed.
pub(crate) const NEXT_EPOCHS_FILE: &str = "leader-epoch-checkpoint.tmp";
/// The topic's id. The file name is Kafka's.
pub(crate) const METADATA_FILE: &str = "partition.metadata";
/// The log start offset, once it has moved.
pub(crate) const LOG_START_FILE: &str = "log-start-offset-checkpoint";
/// The end offset of the last compaction, in Kafka's format.
pub(crate) const CHECKPOINT_FILE: &str = "cleaner-offset-checkpoint";
/// The segments that have a transaction index, with the entry count and checksum of each index. May be missing if there
/// are none.
pub(crate) const TXN_INDEXES_FILE: &str = "transaction-index-checkpoint";
/// A number that changes before the partition's segments are compacted or truncated.
pub(crate) const REWRITTEN_FILE: &str = "segments-rewritten";
/// The suffix that Kafka adds to the name of a file that is to be deleted.
pub const DELETED_FILE_SUFFIX: &str = ".deleted";
