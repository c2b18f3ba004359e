//! Decides how light and heavy clients share a node. `src/docs/fair-share.md` describes the result.
//!
//! | module | purpose |
//! | --- | --- |
//! | `load_meter` | tells light clients from heavy ones |
//! | `disk_window` | how many bytes of heavy clients may be at the disk, by a running model of the device |
//! | `objective` | how fast heavy clients may produce, so that light clients meet a latency objective |
//!
//! While light clients are active, heavy ones get one window for direct writes and urgent flushes, and half a window in
//! a group commit. Deleted files shrink by half a window at a time, so that no fsync waits for a large discard. When
//! the journal is nearly full, only light writes may use the rest.
//!
//! A response to a follower then has at most 1 MiB, and begins with up to 128 KiB of light records, which the follower
//! acknowledges while it still commits heavy ones. On the core, socket transfers take turns of 256 KiB, and long tasks
//! turns of 0.25 ms. Between two turns, a transfer of tiered storage waits up to 0.5 ms for the current group commit.

pub mod disk_window;
pub mod load_meter;
pub mod objective;
