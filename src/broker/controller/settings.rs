//! The settings that hold for this node and its topics, under the path that they were released with.

pub use coreline_cluster::settings::{dynamic_values, topic_config};
