//! What the group coordinator stores for share groups. `coreline_share_groups` delivers their records.
//!
//! | file | job |
//! | --- | --- |
//! | `snapshot` | the durable form of a share-partition |
//! | `offset_reuse_detection` | the leader epochs of a share-partition, which reveal reused offsets |
//! | `redriven` | the dead letters whose records were delivered again |
//! | `progress` | the snapshots of one group, and how earlier leaders are fenced |

pub mod offset_reuse_detection;
pub mod progress;
pub mod redriven;
pub mod snapshot;
