//! The cluster as the clients of a listener see it: the brokers that they can reach, and which of them leads a
//! partition.

use crate::Shard;
use crate::advertised_brokers::AdvertisedBroker;
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_config::ListenerId;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use kafka_protocol::messages::BrokerId as CodecId;

/// What the clients of one listener are told about one image.
pub struct ClientView<'a> {
    shard: &'a Shard,
    image: &'a ClusterImage,
    listener: ListenerId,
    /// The brokers that clients can reach, without those that are fenced.
    pub brokers: Vec<AdvertisedBroker>,
}

impl<'a> ClientView<'a> {
    /// Returns the cluster as the clients of `listener` see it.
    pub fn new(shard: &'a Shard, image: &'a ClusterImage, listener: ListenerId) -> Self {
        Self { shard, image, listener, brokers: shard.advertised_brokers(image, listener, false) }
    }

    /// Returns the fenced brokers, with the addresses at which clients reached them.
    pub fn fenced(&self) -> Vec<AdvertisedBroker> {
        self.shard.advertised_brokers(self.image, self.listener, true)
    }

    /// Returns the broker that leads a partition.
    ///
    /// # Errors
    /// `LEADER_NOT_AVAILABLE` if no broker leads it now, `LISTENER_NOT_FOUND` if its leader has no such listener.
    pub fn leader(&self, partition: &PartitionImage) -> Result<&AdvertisedBroker, ErrorCode> {
        let leader = self.image.leader_of(partition).ok_or(ErrorCode::LeaderNotAvailable)?;
        self.find(partition, leader).ok_or(ErrorCode::ListenerNotFound)
    }

    /// Returns true for a partition of a single node whose disk is offline. As in Kafka, it is listed without a leader. The
    /// metadata of a cluster do not know the disks, and all its brokers must name the same leader.
    pub fn is_on_offline_disk(&self, id: PartitionId) -> bool {
        let disks = self.shard.store.several().filter(|_| self.shard.config.quorum.is_alone()).map(|own| &own.disks);
        // The disks first: to find that of a replica takes a lock.
        let disks = disks.filter(|disks| disks.dirs.iter().any(|dir| !dir.is_online() && dir.replicas() > 0));
        disks.is_some_and(|disks| disks.disk_of(id).is_some_and(|disk| !disks.dir(disk).is_online()))
    }

    /// Returns the ids under which clients know the replicas of a partition.
    pub fn ids(&self, partition: &PartitionImage, replicas: &[BrokerId]) -> Vec<CodecId> {
        replicas.iter().map(|id| CodecId(self.shard.advertised_id(partition, *id, self.listener).0)).collect()
    }

    /// As [`Self::ids`], without replicas on brokers that clients cannot reach.
    pub fn reachable_ids(&self, partition: &PartitionImage, replicas: &[BrokerId]) -> Vec<CodecId> {
        let found = replicas.iter().filter_map(|id| self.find(partition, *id));
        found.map(|broker| CodecId(broker.id.0)).collect()
    }

    /// Returns the ids of the replicas that are on brokers which clients cannot reach.
    pub fn offline(&self, partition: &PartitionImage) -> Vec<CodecId> {
        let away = partition.replicas.iter().filter(|id| self.find(partition, **id).is_none());
        away.map(|id| CodecId(id.0)).collect()
    }

    /// Returns the id of the broker that clients take for the controller; -1 if they can reach none. As in Kafka it is
    /// any active broker, because all of them pass changes on to the active controller.
    pub fn controller(&self) -> CodecId {
        let here = self.shard.node_id();
        let found = self.brokers.iter().find(|broker| broker.id == here).or(self.brokers.first());
        found.map_or(CodecId(-1), |broker| CodecId(broker.id.0))
    }

    fn find(&self, partition: &PartitionImage, id: BrokerId) -> Option<&AdvertisedBroker> {
        let id = self.shard.advertised_id(partition, id, self.listener);
        self.brokers.iter().find(|broker| broker.id == id)
    }
}
