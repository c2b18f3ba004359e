//! Files outside of the partitions' directories that describe the partitions for the next startup.
//!
//! | module | what it records | what for |
//! | --- | --- | --- |
//! | `high_watermarks` | the high watermark of each replicated partition | which records consumers may read; proves a loss of records |
//! | `segment_lists` | the segments of each partition | proves a loss of segments |
//! | `states` | what a load would find in a partition's directory | recovery without reading the directories |

pub(crate) mod high_watermarks;
pub(crate) mod segment_lists;
pub(crate) mod states;
