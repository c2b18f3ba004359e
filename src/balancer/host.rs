//! What the balancer needs of the broker that runs it, beyond what every feature gets.

use crate::broker_move_throttle::MovePace;
use crate::rates::TopicSample;
use coreline_cluster::controller::CommandError;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::replica_loads::{DiskMoveRow, DiskRow};
use coreline_host::Host;
use std::collections::BTreeMap;

/// A shard of a broker that takes part in balancing.
pub trait BalancerHost: Host {
    /// Returns the present state of the replicas of this shard. It loads their logs.
    fn sample(&self) -> impl Future<Output = BTreeMap<TopicId, TopicSample>>;

    /// Returns the disks of this broker.
    fn disks(&self) -> impl Future<Output = Vec<DiskRow>>;

    /// Asks for moves between the disks of this broker. Those that have become impossible since they were planned are left out.
    fn move_between_disks(&self, moves: &[DiskMoveRow]);

    /// Returns how fast this broker may copy the replicas that the balancer moves.
    fn move_pace(&self) -> &MovePace;

    /// Removes voters from the controller quorum.
    fn remove_voters(&self, voters: Vec<u64>) -> impl Future<Output = Result<(), CommandError>>;
}
