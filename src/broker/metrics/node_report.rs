//! What a page is made of: the reports of all shards, and what is known of the whole node.

use super::isr_change_counts::IsrChanges;
use super::node_health_checks::Problem;
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_config::BrokerConfig;
use coreline_controller::QuorumStatus;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_node::disks::space::DiskSpace;
use coreline_node::disks::{Disks, Trouble};
use coreline_node::metrics::ShardReport;
use coreline_store::LogFacts;
use std::sync::Arc;

/// Resources that the process uses.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessUsage {
    /// Resident memory.
    pub resident_bytes: u64,
    /// Processor time, user and system.
    pub cpu_seconds: f64,
    /// Open file descriptors.
    pub open_fds: u64,
    /// Bytes read from and written to disks; `None` if the system does not report them.
    pub disk_bytes: Option<(u64, u64)>,
}

/// The input of a page.
#[derive(Debug)]
pub(super) struct NodeReport {
    /// The reports of the shards, in the order of their numbers.
    pub(super) shards: Vec<ShardReport>,
    /// The metadata.
    pub(super) image: Arc<ClusterImage>,
    /// The controllers, as this node sees them.
    pub(super) quorum: QuorumStatus,
    /// Changes of the in-sync replicas of partitions that this node leads.
    pub(super) isr_changes: IsrChanges,
    /// The node's configuration.
    pub(super) config: Arc<BrokerConfig>,
    /// The resource usage of the process; `None` in a simulation.
    pub(super) process: Option<ProcessUsage>,
    /// The disk of the data directory; `None` if the system does not report it.
    pub(super) disk: Option<DiskSpace>,
    /// The log directories of a node that has several, with the trouble of each.
    pub(super) log_dirs: Option<(Arc<Disks>, Vec<Option<Trouble>>)>,
    /// True if records or changes of the metadata are refused because the disk is full.
    pub(super) disk_is_full: bool,
    /// What is wrong with the node.
    pub(super) problems: Vec<Problem>,
    /// True if the node was asked to stop.
    pub(super) is_stopping: bool,
}

impl NodeReport {
    /// Returns this node's id.
    pub(super) fn id(&self) -> BrokerId {
        BrokerId(self.config.node_id)
    }

    /// Returns the report of the shard that has this node's replica of a partition.
    fn report_of(&self, partition: &PartitionImage) -> Option<&ShardReport> {
        let core = partition.core_on(self.id(), self.image.shards_of(self.id()));
        let at = self.shards.binary_search_by_key(&core, |report| report.shard).ok()?;
        Some(&self.shards[at])
    }

    /// Returns what is known of the log of a partition; `None` if it is not loaded, or on another node.
    pub(super) fn log_of(&self, partition: &PartitionImage, id: PartitionId) -> Option<LogFacts> {
        self.report_of(partition)?.logs.get(&id).copied()
    }

    /// Returns the number of records that the slowest follower of a partition lacks; `None` if this node does not lead
    /// it, or it has no followers.
    pub(super) fn replica_lag_of(&self, partition: &PartitionImage, id: PartitionId) -> Option<u64> {
        let has_followers = partition.leader == self.id() && partition.replicas.len() > 1;
        let report = self.report_of(partition).filter(|_| has_followers)?;
        Some(report.lags.partitions.get(&id).copied().unwrap_or(0))
    }
}
