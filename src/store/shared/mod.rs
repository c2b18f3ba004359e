//! State that the stores of all shards of a node share.

pub(crate) mod checkpoint_numbers;
pub(crate) mod late_deletions;
pub(crate) mod shared_cleaner;
pub(crate) mod shared_disk;
pub(crate) mod startup_reads;
