//! What one core counts ([`Meters`], [`Latencies`]), what it reports for a scrape ([`ShardReport`]), and the
//! [`endpoint`] that makes a page of all reports and answers health checks.
//!
//! A scrape must not delay requests, although its work grows with the number of partitions, groups and APIs. So
//! everything is done in short [`Steps`], and other tasks may run after each. A shard builds no text: only the
//! endpoint's shard does.
//!
//! | file | job |
//! | --- | --- |
//! | `meters`, `latencies` | what connections and handlers count |
//! | `gather`, `shard_report` | the report of one shard |
//! | `core_load`, `core_traffic` | a few counters of one core; its load by client, topic and disk |
//! | `core_connections` | the open connections of one core |
//! | `node_report`, `write_page` | the page: samples of all shards, and those of the node |
//! | `request_times`, `top_clients`, `topic_metrics`, `replica_lag` | parts of the page about several shards |
//! | `fair_share` | the part of the page about the disk's model and the latency objective |
//! | `feature_report` | the parts of the page that features write |
//! | `isr_change_counts` | how often replicas fell out of sync and came back |
//! | `absent_brokers` | which brokers count as gone |
//! | `endpoint`, `rolling_restart_check` | responses to scrapes and health checks; whether the node is ready |
//! | `node_health_checks` | what is wrong with this node: a stopped core, a hung or full disk, fencing |
//! | `busy_cores` | whether a core that does not respond is only busy |
//! | `http_queries` | what the HTTP side of the node asks the endpoint |
//! | `page_source` | the page, for request handlers |

mod absent_brokers;
pub mod busy_cores;
mod core_connections;
mod core_load;
mod core_traffic;
pub(crate) mod endpoint;
mod fair_share;
mod feature_report;
mod gather;
mod http_queries;
mod isr_change_counts;
mod latencies;
mod meters;
mod node_health_checks;
mod node_report;
mod page_source;
#[cfg(test)]
mod page_tests;
mod replica_lag;
mod request_times;
mod rolling_restart_check;
mod shard_report;
mod steps;
mod stuck_jobs;
mod top_clients;
mod topic_metrics;
mod write_page;

pub(crate) use core_connections::core_connections;
pub(crate) use core_connections::{disconnect_among, disconnect_on_core};
pub(crate) use core_load::core_load;
pub(crate) use core_load::signed;
pub(crate) use core_traffic::{LISTED_CLIENTS_MAX, core_traffic};
pub use feature_report::FeatureReport;
pub use gather::gather;
pub use http_queries::{EndpointPage, Question};
pub use latencies::{Latencies, RequestInfo};
pub(crate) use meters::OpenConnections;
pub use meters::{Meters, RoutingCounts, TopicFetches};
pub use node_health_checks::Problem;
pub(crate) use node_health_checks::{has_full_disk, problems_of_broker};
pub use node_report::ProcessUsage;
pub(crate) use page_source::PageSource;
pub use shard_report::{CoreLoad, CoreTraffic, HandlerStats, ShardReport};
pub use steps::Steps;
pub use stuck_jobs::stuck_jobs;
