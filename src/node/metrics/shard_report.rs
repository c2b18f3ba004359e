//! What one shard reports for a scrape, and for DescribeLoad and DescribeTraffic: plain data.

use super::meters::TopicFetches;
use coreline_cluster::replication::leading::lag_metrics::Lags;
use coreline_coordinators::groups::GroupSurvey;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::describe_load::CoreRow;
use coreline_formats::protocol::describe_objective::DescribeObjectiveResponse;
use coreline_formats::protocol::describe_traffic::{DiskTotals, TopicPeak};
use coreline_monitoring::latency::{Row, Totals};
use coreline_monitoring::metrics::Samples;
use coreline_monitoring::traffic::Summary;
use coreline_store::{LogsById, TopicIntake};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the handlers of a shard contribute to its report.
#[derive(Debug, Default)]
pub struct HandlerStats {
    /// Open incremental fetch sessions.
    pub sessions: usize,
    /// Fetch sessions that were evicted.
    pub session_evictions: u64,
    /// Groups of this shard's coordinators.
    pub groups: GroupSurvey,
    /// Transactional ids of this shard's coordinators, by state.
    pub transactional_ids: BTreeMap<&'static str, u64>,
    /// How far the followers of the partitions that this shard leads are behind.
    pub lags: Lags,
}

/// What one shard reports for a scrape.
#[derive(Debug, Default)]
pub struct ShardReport {
    /// The latency objective and the disk, which are the same for all shards.
    pub objective: DescribeObjectiveResponse,
    /// The shard's number.
    pub shard: u16,
    /// Samples that get the shard's label.
    pub samples: Samples,
    /// Recent latencies, by API and part of the request.
    pub recent: Vec<Row>,
    /// Latencies since the start, by API.
    pub totals: Vec<(i16, Totals)>,
    /// Appended bytes and records, by topic.
    pub intake: Vec<(TopicId, TopicIntake)>,
    /// Reads of Fetch requests, by topic.
    pub fetches: Vec<(TopicId, TopicFetches)>,
    /// Tiered storage, by topic.
    pub remote: Vec<(TopicId, coreline_tiering::Stats)>,
    /// The heaviest clients and users.
    pub clients: Summary,
    /// The loaded logs.
    pub logs: LogsById,
    /// Partitions led here that could not be loaded.
    pub offline: u64,
    /// How far the followers of the partitions that this shard leads are behind.
    pub lags: Lags,
    /// The share of time that the core was idle; `None` if that is not known.
    pub idle: Option<f64>,
    /// Groups, with their committed offsets.
    pub groups: GroupSurvey,
    /// The metrics of features.
    pub features: Vec<super::feature_report::FeatureReport>,
    /// The background work that does not advance.
    pub stuck: coreline_jobs::Report,
    /// Partitions that cannot be compacted.
    pub uncleanable: Vec<(Arc<str>, i32)>,
}

/// What one core has done since its start.
#[derive(Debug, Default)]
pub struct CoreLoad {
    /// The counters of the core.
    pub row: CoreRow,
    /// What was appended to each topic on this core; empty if nobody has asked for it.
    pub topics: Vec<(TopicId, TopicIntake)>,
}

/// The load of one core by client, topic and disk.
#[derive(Debug, Default)]
pub struct CoreTraffic {
    /// The counters of the core, and what was appended to each topic.
    pub load: CoreLoad,
    /// The heaviest clients and users.
    pub clients: Summary,
    /// Reads of Fetch requests, by topic; empty if nobody has asked for topics.
    pub fetches: Vec<(TopicId, TopicFetches)>,
    /// The I/O of this core in each log directory.
    pub disks: Vec<DiskTotals>,
    /// The highest loads of the node's topics, from one core only.
    pub peaks: Vec<TopicPeak>,
}
