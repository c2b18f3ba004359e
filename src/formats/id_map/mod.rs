//! Maps by partition and by topic.
//!
//! The order in which they iterate depends only on earlier operations, so that simulations are reproducible.

mod by_partition;
mod by_topic;

pub use by_partition::{IdMap, walk};
pub use by_topic::{IdHasher, TopicMap};
