//! The [`endpoint`] that makes a page of the reports of all shards, and answers health checks. What a core counts is in
//! `coreline_node::metrics`.
//!
//! | file | job |
//! | --- | --- |
//! | `gather` | the report of one shard |
//! | `core_traffic` | the load of one core by client, topic and disk |
//! | `core_connections` | the open connections of one core |
//! | `node_report`, `write_page` | the page: samples of all shards, and those of the node |
//! | `request_times`, `top_clients`, `topic_metrics`, `replica_lag` | parts of the page about several shards |
//! | `fair_share` | the part of the page about the disk's model and the latency objective |
//! | `isr_change_counts` | how often replicas fell out of sync and came back |
//! | `absent_brokers` | which brokers count as gone |
//! | `endpoint`, `rolling_restart_check` | responses to scrapes and health checks; whether the node is ready |
//! | `node_health_checks` | what is wrong with this node: a stopped core, a hung or full disk, fencing |
//! | `liveness_of_busy_cores` | whether a core that does not respond is only busy |
//! | `stuck_jobs` | collects the stuck jobs of all shards |
//! | `http_queries` | what the HTTP side of the node asks the endpoint |
//! | `page_source` | the page, for request handlers |

mod absent_brokers;
mod core_connections;
mod core_traffic;
pub(crate) mod endpoint;
mod fair_share;
mod gather;
mod http_queries;
mod isr_change_counts;
pub mod liveness_of_busy_cores;
mod node_health_checks;
mod node_report;
mod page_source;
#[cfg(test)]
mod page_tests;
mod replica_lag;
mod request_times;
mod rolling_restart_check;
mod stuck_jobs;
mod top_clients;
mod topic_metrics;
mod write_page;

pub(crate) use core_connections::{core_connections, disconnect_among, disconnect_on_core};
pub(crate) use core_traffic::{LISTED_CLIENTS_MAX, core_traffic};
pub use gather::gather;
pub use http_queries::{EndpointPage, Question};
pub use node_health_checks::Problem;
pub(crate) use node_health_checks::{has_full_disk, problems_of_broker};
pub use node_report::ProcessUsage;
pub(crate) use page_source::PageSource;
pub use stuck_jobs::stuck_jobs;
