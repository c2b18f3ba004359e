//! What one core counts ([`Meters`], [`Latencies`]), and what it reports for a scrape ([`ShardReport`]).
//!
//! A scrape must not delay requests, although its work grows with the number of partitions, groups and APIs. So
//! everything is done in short [`Steps`], and other tasks may run after each. A shard builds no text: `coreline_broker` makes the
//! page of all reports.

mod core_load;
pub mod feature_report;
mod latencies;
mod meters;
pub mod records_missed_by_readers;
mod shard_report;
mod steps;

pub use core_load::{core_load, signed};
pub use feature_report::{FeatureReport, Metrics};
pub use latencies::{Latencies, RequestInfo};
pub use meters::{Meters, OpenConnections, RoutingCounts, TopicFetches};
pub use records_missed_by_readers::Skips;
pub use shard_report::{CoreLoad, CoreTraffic, HandlerStats, ShardReport};
pub use steps::Steps;
