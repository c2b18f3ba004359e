//! Reads of batches and offsets.

mod cache_limit;
mod disk_priority;
pub(super) mod disk_read_cache;
pub(super) mod flushed_batches;
mod freed_memory;
pub(super) mod offsets;
pub(super) mod read;
pub(super) mod shared_reads;
