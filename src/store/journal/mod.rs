//! The journal of one core: a ring of files that every partition of the core shares, written in group commits.

mod commit_pause;
pub(super) mod commit_queue;
mod direct_write;
pub(super) mod disk_reserve;
pub(super) mod files;
pub(super) mod group_commit;
pub(super) mod joint_commit;
pub(super) mod last_lap;
pub(super) mod pending_bytes;
pub(super) mod size_limit;
mod unsynced_records;
