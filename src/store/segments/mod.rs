//! Segment files: how flushes fill them, their indexes, and the caches of open files and indexes.

pub(super) mod file_names;
pub(super) mod flush;
pub(super) mod flush_pace;
pub(super) mod flush_queue;
pub(super) mod flush_round;
pub(super) mod index_cache;
pub(super) mod index_check;
pub(super) mod index_rebuild;
pub(super) mod open_files;
pub(super) mod segment_files;
