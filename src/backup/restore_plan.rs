//! The plan of a restore. The first node stores it in the head, and each node derives the same metadata and logs from it.

use crate::format::Head;
use bytes::Bytes;
use coreline_cluster::controller::credential_encryption::EncryptionChange;
use coreline_cluster::controller::features::REPLICATION_VERSION;
use coreline_cluster::controller::format::{METADATA_DIRECTORY, NewFile, SNAPSHOT};
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::raft_log::{SnapshotFile, encode_snapshot, log_after, log_name};
use coreline_cluster::controller::records::encode_image;
use coreline_cluster::controller::replica_placement::{Candidate, place_replicas};
use coreline_cluster::controller::required_levels::REQUIRED;
use coreline_cluster::controller::voters::{Voter, first_voter_id, voter_id};
use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord, PartitionImage, topic_cores};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, LeaderEpoch, TopicId};
use coreline_formats::log::partition_metadata::encode_id;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The old cluster has gone on after its last backup, and may still run. These steps are beyond its reach.
const EPOCH_STEP: i32 = coreline_formats::ids::LEADER_EPOCHS_OF_RESTORE;
const _: () = assert!(EPOCH_STEP >= coreline_cluster::controller::departed_replicas::ROLLBACK_EPOCHS_MIN);
pub(crate) const INDEX_STEP: u64 = 1 << 32;
const PRODUCER_ID_STEP: i64 = 1 << 32;

/// The nodes of a restored cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nodes {
    /// The brokers, each with its rack.
    pub brokers: BTreeMap<BrokerId, Option<String>>,
    /// The hosts and ports of the controllers. Empty for a single node.
    pub controllers: BTreeMap<BrokerId, (String, u16)>,
}

impl Nodes {
    /// Returns the ids of all nodes.
    pub fn ids(&self) -> BTreeSet<BrokerId> {
        self.brokers.keys().chain(self.controllers.keys()).copied().gather()
    }
}

/// See the comment at the top of this file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The nodes.
    pub nodes: Nodes,
    /// The first leader epoch of all partitions. Clients ignore metadata with a lower epoch than they have seen.
    pub epoch: LeaderEpoch,
    /// The first index of the metadata log.
    pub metadata_index: u64,
    /// The timestamp of the records that the restore adds.
    pub time_ms: i64,
    /// Topics that were deleted after the backup.
    pub deleted: Vec<TopicId>,
    /// The nodes whose directories are complete.
    pub finished: BTreeSet<BrokerId>,
    /// True once the restored cluster has run.
    pub has_started: bool,
    random: u64,
}

/// Returns the highest leader epoch in the metadata.
fn last_epoch(image: &ClusterImage) -> Option<LeaderEpoch> {
    let of_partitions = image.topics().flat_map(|topic| &topic.partitions).map(|partition| partition.leader_epoch);
    of_partitions.chain(image.brokers.values().map(|broker| broker.leader_epoch())).max()
}

/// Returns the lowest metadata index of the incarnation that wrote the metadata of a backup. A backup of release 0.5.0 lacks
/// the index. Its leader epochs tell it, unless something else than restores has raised them by as much.
pub fn incarnation_index(image: &ClusterImage) -> u64 {
    if image.index > 0 {
        return image.index - image.index % INDEX_STEP;
    }
    u64::try_from(last_epoch(image).unwrap_or_default().0 / EPOCH_STEP).unwrap_or(0) * INDEX_STEP
}

impl Head {
    /// Begins a new restore of the backup with these metadata. Once this head is stored, no earlier cluster can change it.
    pub fn begin_restore(&mut self, old: &ClusterImage, nodes: Nodes, now_ms: i64, random: u64) -> &Plan {
        let last = last_epoch(old).max(self.restore.as_ref().map(|plan| plan.epoch));
        self.metadata_index = self.metadata_index.saturating_add(INDEX_STEP);
        let trashed = std::mem::take(&mut self.additions.trashed);
        self.additions.reset();
        (self.additions.trashed_before_restore, self.additions.trashed) = (trashed.clone(), trashed);
        // The backup may be older than the last restore.
        let restores = i32::try_from(self.metadata_index / INDEX_STEP).unwrap_or(i32::MAX);
        self.restore.insert(Plan {
            nodes,
            epoch: LeaderEpoch(
                last.unwrap_or_default().0.saturating_add(EPOCH_STEP).max(restores.saturating_mul(EPOCH_STEP)),
            ),
            metadata_index: self.metadata_index,
            time_ms: now_ms,
            deleted: self.deleted.clone(),
            random,
            ..Plan::default()
        })
    }
}

impl Plan {
    /// Returns an id for a node's metadata directory that differs for each restore.
    pub fn directory(&self, node: BrokerId) -> Uuid {
        Uuid::from_u64_pair(self.random, u64::from(node.0.unsigned_abs()) | self.metadata_index & !(INDEX_STEP - 1))
    }

    /// Returns true if this restore has written the directory of `node` that has these properties.
    pub fn has_written(&self, node: BrokerId, found: &MetaProperties) -> bool {
        let directory = self.directory(node);
        found.voter_id == Some(voter_id(directory)) || found.directory_id == Some(encode_id(TopicId(directory)))
    }

    /// A node that was a voter keeps the id of its directory: by that id, a disk that is later formatted with the original
    /// `--initial-controllers` is recognized as its replacement. Its number in Raft is new, so its old disk cannot vote.
    fn voters(&self, old: &ClusterImage) -> Vec<Voter> {
        let voter = |(node, (host, port)): (&BrokerId, &(String, u16))| {
            let new = self.directory(*node);
            let before = old.voters.values().find(|voter| voter.node == *node && !voter.directory.is_nil());
            let directory = before.map_or(new, |voter| voter.directory);
            Voter { id: voter_id(new), node: *node, directory, host: host.clone(), port: *port }
        };
        self.nodes.controllers.iter().map(voter).collect()
    }

    /// Returns the metadata of the restored cluster. What describes the old nodes is left out.
    ///
    /// # Errors
    /// There is no broker.
    pub fn image(&self, old: &ClusterImage) -> Result<ClusterImage, Error> {
        use MetadataRecord as M;
        let (mut records, mut placed) = (Vec::new(), 0);
        for record in old.to_records() {
            records.push(match record {
                M::BrokerRegistered { .. }
                | M::BrokerFenced { .. }
                | M::BrokerUnregistered { .. }
                | M::VotersChanged { .. }
                | M::ControllerRegistered { .. }
                | M::ShardsChanged { .. }
                | M::Balancing(_)
                | M::Departures(_)
                | M::Encryption(EncryptionChange::Node(..))
                | M::ConfigChanged { resource: ConfigResource::Broker(Some(_)), .. } => continue,
                M::PartitionsCreated { topic, first, partitions } => {
                    let known = old.topic_by_id(topic);
                    let name = known.map_or("", |topic| &topic.name);
                    let cores = known.and_then(|topic| topic_cores::limit(&topic.configs));
                    M::PartitionsCreated {
                        topic,
                        first,
                        partitions: self.place(old, (name, cores), &partitions, &mut placed)?,
                    }
                }
                M::ProducerIdsAllocated { next } => {
                    let restores = i64::from(self.epoch.0 / EPOCH_STEP);
                    M::ProducerIdsAllocated { next: next.saturating_add(PRODUCER_ID_STEP * restores) }
                }
                other => other,
            });
        }
        records.extend(self.deleted.iter().map(|id| M::TopicDeleted { id: *id }));
        let is_single = self.nodes.controllers.is_empty();
        // The new nodes all run this version, so they need not wait for each other to get its levels.
        for (name, required) in REQUIRED {
            let level =
                if name == REPLICATION_VERSION && is_single { 0 } else { required.max(old.features.level(name)) };
            records.push(M::FeatureLevelChanged { name: name.to_owned(), level });
        }
        records.push(M::VotersChanged { voters: self.voters(old) });
        Ok(ClusterImage::from_snapshot(self.metadata_index, records))
    }

    /// Places the partitions of a topic. The same brokers keep their replicas. `placed` counts the partitions of all topics.
    fn place(
        &self,
        old: &ClusterImage,
        (topic, cores_max): (&str, Option<usize>),
        partitions: &[PartitionImage],
        placed: &mut usize,
    ) -> Result<Vec<PartitionImage>, Error> {
        let brokers = self.nodes.brokers.iter();
        let brokers: Vec<_> =
            brokers.map(|(id, rack)| Candidate { id: *id, rack: rack.as_deref(), fenced: false }).collect();
        let mut all: Vec<Vec<BrokerId>> = partitions.iter().map(|partition| partition.target().collect()).collect();
        let is_known = |replicas: &Vec<BrokerId>| {
            !replicas.is_empty() && replicas.iter().all(|id| self.nodes.brokers.contains_key(id))
        };
        if !old.brokers.keys().eq(self.nodes.brokers.keys()) || !all.iter().all(is_known) {
            let factor = all.iter().map(Vec::len).max().unwrap_or(1).min(brokers.len()).max(1);
            all = place_replicas(&brokers, topic, &[], partitions.len(), factor)?;
        }
        let (first, count, cores_max) = (*placed, brokers.len().max(1), cores_max.unwrap_or(usize::MAX));
        *placed += all.len().min(cores_max.saturating_mul(count));
        let partition = |(index, replicas): (usize, Vec<BrokerId>)| {
            let slot = first / count + (first % count + index + 1) / count % cores_max;
            PartitionImage {
                leader: replicas[0],
                leader_epoch: self.epoch,
                isr: replicas.iter().copied().collect(),
                replicas: replicas.into_iter().collect(),
                // Each broker maps this number to one of its cores. Its leaders get consecutive numbers.
                shard: (slot % usize::from(i16::MAX.unsigned_abs())) as u16,
                ..PartitionImage::default()
            }
        };
        Ok(all.into_iter().enumerate().map(partition).collect())
    }

    /// Returns the files of a node's metadata log, and its `meta.properties`.
    pub fn node_files(&self, image: &ClusterImage, node: BrokerId) -> (Vec<NewFile>, MetaProperties) {
        let (is_single, directory) = (self.nodes.controllers.is_empty(), self.directory(node));
        let voters = if is_single { vec![first_voter_id(node)] } else { image.voters.keys().copied().collect() };
        let snapshot = SnapshotFile { index: self.metadata_index, term: 1, voters, records: encode_image(image) };
        let file = |name: &str, bytes: Bytes| (format!("{METADATA_DIRECTORY}/{name}"), bytes);
        let files =
            vec![file(&log_name(snapshot.index), log_after(&snapshot)), file(SNAPSHOT, encode_snapshot(&snapshot))];
        let as_voter = image.voters.get(&voter_id(directory));
        let properties = MetaProperties {
            node_id: node.0,
            cluster_id: image.cluster_id.clone(),
            directory_id: Some(encode_id(TopicId(as_voter.map_or(directory, |voter| voter.directory)))),
            // Partitions that are created later begin at the epoch of their broker.
            broker_epoch: Some(self.epoch.0.into()),
            voter_id: (!is_single).then(|| voter_id(directory)),
            is_one_of_several: false,
        };
        (files, properties)
    }
}
