//! Decides how light and heavy clients share a node. `src/docs/fair-share.md` describes the result.
//!
//! | module | purpose |
//! | --- | --- |
//! | `load_meter` | tells light clients from heavy ones |
//! | `disk_window` | how many bytes of heavy clients may be at the disk, by a running model of the device |
//! | `objective` | how fast heavy clients may produce, so that light clients meet a latency objective |

pub mod disk_window;
pub mod load_meter;
pub mod objective;
