//! The cluster's metadata as of one record of the metadata log. Immutable and shared: every shard holds the newest
//! image.

mod renamed_topics;

use super::balancing::{BalancingChange, BalancingImage, Mode};
use super::broker_list::BrokerList;
use super::core_loads::CoreLoads;
use super::credential_encryption::EncryptionImage;
use super::departed_replicas::DepartedReplicas;
use super::features::{FeatureLevels, KRAFT_VERSION, SupportedLevels};
use super::mirrors::{MirrorChange, MirrorsImage};
use super::moved_replicas::MovedReplicas;
use super::object_store::ObjectStoreImage;
use super::records::{ConfigResource, MetadataRecord};
use super::replicas_by_core::ReplicasByCore;
use super::security::SecurityImage;
use super::trash::{FormerName, Trashed};
use super::voters::Voters;
use coreline_formats::cold::Gather;
use coreline_formats::cow_map::CowMap;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use coreline_formats::internal_topics::InternalKind;
use coreline_formats::log::partition_metadata;
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;
use renamed_topics::RenamedTopics;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// A partition: its leader, its replicas, and the core that owns it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionImage {
    /// Node id of the leader; -1 if there is none.
    pub leader: BrokerId,
    /// Increases with every new leader, and whenever the leader's process starts.
    pub leader_epoch: LeaderEpoch,
    /// Increases with every change of this partition's metadata.
    pub partition_epoch: i32,
    /// Committed records of earlier leader epochs may have been given up by an
    /// [unclean election](super::unclean_election_history). 0 if none is recorded.
    pub unclean_epoch: LeaderEpoch,
    /// Node ids of the replicas, the preferred leader first.
    pub replicas: BrokerList,
    /// Node ids of the in-sync replicas.
    pub isr: BrokerList,
    /// Node ids of replicas that are not in sync, but have all that was acknowledged with `acks=all`: they may lead,
    /// too (eligible leader replicas, KIP-966).
    pub eligible: BrokerList,
    /// Node ids of the replicas that a reassignment adds. They are in `replicas`, too.
    pub adding: BrokerList,
    /// Node ids of the replicas that a reassignment removes once the new ones are in sync. They are in `replicas`, too.
    pub removing: BrokerList,
    /// The core that owns it on the brokers that have a replica, or a number that each of them maps to one of its cores;
    /// see [`core`](Self::core).
    pub shard: u16,
    /// The replicas that are on another core than `shard` says; see [`core_on`](Self::core_on).
    pub moved: MovedReplicas,
}

impl PartitionImage {
    /// Returns true if a broker has a replica of the partition.
    pub fn is_on(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker)
    }

    /// Returns true if a broker may lead without an unclean election: it is in sync, or eligible.
    pub fn is_candidate(&self, broker: BrokerId) -> bool {
        self.isr.contains(&broker) || self.eligible.contains(&broker)
    }

    /// Returns true if the partition is getting other replicas.
    pub fn is_reassigning(&self) -> bool {
        !(self.adding.is_empty() && self.removing.is_empty())
    }

    /// Returns the replicas that the partition has once its reassignment, if any, is complete.
    pub fn target(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id))
    }

    /// Returns true if every replica is in sync, also those that a reassignment adds.
    pub fn all_in_sync(&self) -> bool {
        self.isr.len() >= self.replicas.len()
    }

    /// Returns true while a partition that has come back to this node waits for the core that had it before. Only images
    /// for the shards of one node contain such a partition. It has no replicas, because nobody may use it yet.
    pub fn is_between_cores(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Returns the core that owns the partition on a broker with this number of cores, unless the broker has moved it.
    pub fn core(&self, cores: u16) -> u16 {
        core_of_slot(self.shard, cores)
    }

    /// Returns the core that owns the partition on a broker, which has this number of cores.
    pub fn core_on(&self, broker: BrokerId, cores: u16) -> u16 {
        core_of_slot(self.slot_on(broker), cores)
    }

    /// Returns the number that a broker maps to one of its cores.
    pub(super) fn slot_on(&self, broker: BrokerId) -> u16 {
        self.moved.of(broker).unwrap_or(self.shard)
    }
}

fn core_of_slot(slot: u16, cores: u16) -> u16 {
    // Every request asks, and a division takes longer than the rest.
    if slot < cores { slot } else { slot.checked_rem(cores).unwrap_or(slot) }
}

/// A topic with its partitions and settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    /// The topic's id. It never changes.
    pub id: TopicId,
    /// The topic's name; in the trash, a [hidden](coreline_formats::protocol::topic_name::hidden) one.
    pub name: Arc<str>,
    /// How the names of its directories begin. It is usually the topic's name, never changes, and no other topic has it.
    pub directory: Arc<str>,
    /// Present while the topic is in the [trash](super::trash).
    pub trashed: Option<Trashed>,
    /// The names under which it went into the trash, oldest first.
    pub former_names: Vec<FormerName>,
    /// True for Kafka's internal topics (`__consumer_offsets`, …).
    pub internal: bool,
    /// Partitions by index.
    pub partitions: Vec<PartitionImage>,
    /// Settings made on this topic, by key.
    pub configs: BTreeMap<String, String>,
    /// True if `configs` mark it as [being restored](crate::settings::is_restoring). Every Produce and Fetch asks.
    pub has_restore_mark: bool,
    /// The index of [`partitions_on`](Self::partitions_on). Whoever changes `partitions` by hand must reset it to its default.
    pub by_core: ReplicasByCore,
}

impl TopicImage {
    /// Returns true for the topic of the audit log, which only the cluster can change.
    pub fn is_audit_log(&self) -> bool {
        self.internal && &*self.name == AUDIT_TOPIC
    }

    /// Returns the partition with this index.
    pub fn partition(&self, index: i32) -> Option<&PartitionImage> {
        usize::try_from(index).ok().and_then(|i| self.partitions.get(i))
    }

    /// Returns the id of the partition with this index.
    pub fn partition_id(&self, index: usize) -> PartitionId {
        PartitionId { topic: self.id, index: PartitionIndex(i32::try_from(index).expect("indexes are 31 bits")) }
    }
}

/// The name of a listener, and where clients reach it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedAddress {
    /// The name, in capital letters.
    pub name: String,
    /// The host that clients are told.
    pub host: String,
    /// The port that clients are told.
    pub port: u16,
}

/// What a broker of a cluster tells the others at its registration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The id of its data directory.
    pub directory: Uuid,
    /// Stands for the life of one process: a new one for each start.
    pub incarnation: Uuid,
    /// The addresses of its listeners for clients.
    pub listeners: Vec<NamedAddress>,
    /// The levels of features that its program supports.
    pub levels: SupportedLevels,
}

/// A broker that registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// Host name that other brokers connect to.
    pub host: String,
    /// Port that other brokers connect to.
    pub port: u16,
    /// The broker's rack.
    pub rack: Option<String>,
    /// Increases with every registration.
    pub epoch: i64,
    /// What it tells the other nodes of a cluster; `None` for a node that is a cluster of its own.
    pub member: Option<Member>,
    /// Clients are not sent to a fenced broker: it has not finished its start, or has not been heard of for a while.
    pub fenced: bool,
}

impl Registration {
    /// Returns the lowest leader epoch that a partition led by this broker may have.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(i32::try_from(self.epoch).unwrap_or(i32::MAX))
    }

    /// Returns the address for the clients of a listener, by the listener's name; `None` if the broker has no such
    /// listener. A node that is a cluster of its own has told only one address.
    pub fn address_for(&self, listener: &str) -> Option<(&str, u16)> {
        let Some(member) = &self.member else { return Some((self.host.as_str(), self.port)) };
        let found = member.listeners.iter().find(|address| address.name == listener)?;
        Some((found.host.as_str(), found.port))
    }

    /// Returns the address for another broker whose own listener for brokers has this name. As in Kafka, it uses the
    /// listener with the same name here, which may be another one while the brokers change to it one after the other.
    pub fn address_for_broker(&self, listener: &str) -> (&str, u16) {
        self.address_for(listener).unwrap_or((self.host.as_str(), self.port))
    }
}

/// A topic before and after a change; `None` where the topic does not exist.
pub type TopicChange<'a> = (Option<&'a TopicImage>, Option<&'a TopicImage>);

/// The cluster's metadata at one index of the log.
///
/// Invariants: `topics` and `names` hold the same topics; `collisions` holds the topics with a `.` or `_` in their
/// name; `core_loads` counts each replica of each partition; only members of a cluster are in `broker_shards`, and no
/// broker is both in `brokers` and in `removed_brokers`; only voters are in `controllers`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterImage {
    /// Index of the last applied entry of the metadata log.
    pub index: u64,
    /// Raft term of that entry. Every leader begins with an entry of its own, so this is the term of the leader.
    pub term: u64,
    /// 22 characters of base64; empty before the cluster is formatted.
    pub cluster_id: String,
    /// Registered brokers by node id.
    pub brokers: BTreeMap<BrokerId, Registration>,
    topics: CowMap<Arc<str>, Arc<TopicImage>>,
    names: CowMap<TopicId, Arc<str>>,
    /// Topic names by [`collision_key`].
    collisions: CowMap<Arc<str>, Arc<str>>,
    renamed: RenamedTopics,
    core_loads: CoreLoads,
    /// The last epochs of brokers that were removed. A process that is still running must not be taken for its
    /// successor.
    removed_brokers: BTreeMap<BrokerId, i64>,
    /// Dynamic broker settings; the key `None` applies to all brokers.
    pub broker_configs: BTreeMap<Option<BrokerId>, BTreeMap<String, String>>,
    /// Dynamic group settings. Groups without settings have no entry.
    pub group_configs: Arc<BTreeMap<Arc<str>, BTreeMap<String, String>>>,
    /// The settings of the subscriptions to client metrics (KIP-714), by name.
    pub client_metrics_configs: Arc<BTreeMap<Arc<str>, BTreeMap<String, String>>>,
    /// The levels of the cluster's features.
    pub features: FeatureLevels,
    /// The lowest producer id that was never handed out.
    pub next_producer_id: i64,
    /// Number of shards of a node that is a cluster of its own.
    pub shards: u16,
    /// Number of shards by broker. That of a removed broker stays: its directory may come back, with one journal for
    /// each.
    pub broker_shards: BTreeMap<BrokerId, u16>,
    /// The voters of the metadata quorum; empty on a node that has always been a cluster of its own.
    pub voters: Voters,
    /// The levels of features that the programs of voters support, by the voter's number in Raft. A new voter may not
    /// have told them yet.
    pub controllers: BTreeMap<u64, SupportedLevels>,
    /// ACLs, credentials, quotas and delegation tokens.
    pub security: SecurityImage,
    /// Modes of brokers, and the moves and decisions of the balancer.
    pub balancing: Arc<BalancingImage>,
    /// Links to other clusters, and the topics that they have created.
    pub mirrors: MirrorsImage,
    /// Which object store is the cluster's, and whose objects may be deleted.
    pub object_store: ObjectStoreImage,
    /// The replicas that have left brokers which may still have their files.
    pub departed: DepartedReplicas,
    /// Which key encrypts the credentials.
    pub encryption: Arc<EncryptionImage>,
}

/// Returns the name with `_` for each `.`, because metric names cannot tell the two apart; `None` for a name with
/// neither. Two topics must not share this key.
fn collision_key(name: &str) -> Option<Arc<str>> {
    name.contains(['.', '_']).then(|| name.replace('.', "_").into())
}

impl ClusterImage {
    /// Returns the topic with this name. It is never one in the trash.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(name).filter(|topic| !topic.is_trashed())
    }

    /// Returns the topic of the audit log.
    pub fn audit_log(&self) -> Option<&Arc<TopicImage>> {
        self.topic(AUDIT_TOPIC).filter(|topic| topic.is_audit_log())
    }

    /// Returns the topic with this id, also from the trash.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.names.get(&id)?)
    }

    /// Returns the partition with this id.
    pub fn partition(&self, id: PartitionId) -> Option<&PartitionImage> {
        self.topic_by_id(id.topic)?.partition(id.index.0)
    }

    /// Returns the name of the partition's directory, for messages. If the topic is unknown, the text names the topic's
    /// id.
    pub fn partition_name(&self, id: PartitionId) -> String {
        match self.topic_by_id(id.topic) {
            Some(topic) => format!("{}-{}", topic.directory, id.index),
            None => format!("partition {} of the topic with id {}", id.index, partition_metadata::encode_id(id.topic)),
        }
    }

    /// Returns all topics, also those in the trash, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.iter().map(|(_, topic)| topic)
    }

    /// Returns the topics that differ from `before`, ordered by name. Parts that both images share are skipped, so the
    /// cost depends on the number of changes.
    pub fn changed_topics<'a>(&'a self, before: &'a Self) -> Vec<TopicChange<'a>> {
        let changes = CowMap::changes(&before.topics, &self.topics, Arc::ptr_eq);
        let topic = |topic: Option<&'a Arc<TopicImage>>| topic.map(|t| &**t);
        self.paired_by_id(before, changes.into_iter().map(|c| (topic(c.before), topic(c.after))).collect())
    }

    /// Returns the level of a feature, as clients are told. That of `kraft.version` follows from the cluster: where other
    /// nodes can reach the controllers, the voters can change.
    pub fn feature_level(&self, name: &str) -> i16 {
        if name == KRAFT_VERSION { i16::from(!self.voters.is_empty()) } else { self.features.level(name) }
    }

    /// Returns the number of topics.
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Returns the number of partitions on each core of a broker. Cores after the end of the list have none.
    pub(crate) fn core_loads(&self, broker: BrokerId) -> &[u32] {
        self.core_loads.of(broker)
    }

    /// Returns the number of partitions that list a broker as a replica.
    pub fn replica_count(&self, broker: BrokerId) -> usize {
        self.core_loads(broker).iter().map(|count| *count as usize).sum()
    }

    /// Returns true if a node is a voter of the metadata quorum.
    pub fn is_voter(&self, node: BrokerId) -> bool {
        self.voters.values().any(|voter| voter.node == node)
    }

    /// Returns true if clients may be sent to a broker: it is registered, and not fenced.
    pub fn is_active(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| !broker.fenced)
    }

    /// Returns the broker that leads a partition. `None` if clients cannot reach it: it was removed, or it is fenced.
    pub fn leader_of(&self, partition: &PartitionImage) -> Option<BrokerId> {
        Some(partition.leader).filter(|leader| self.is_active(*leader))
    }

    /// Returns the epoch of a broker's last registration, also if the broker was removed since.
    pub fn last_epoch_of(&self, broker: BrokerId) -> Option<i64> {
        let registered = self.brokers.get(&broker).map(|broker| broker.epoch);
        registered.or_else(|| self.removed_brokers.get(&broker).copied())
    }

    /// Returns the brokers that were removed, and have not registered again.
    pub fn removed_brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.removed_brokers.keys().copied()
    }

    /// Returns the number of shards of a broker; 0 if it has never told it.
    pub fn shards_of(&self, broker: BrokerId) -> u16 {
        let is_member = self.brokers.get(&broker).is_some_and(|broker| broker.member.is_some());
        let told = self.broker_shards.get(&broker).copied();
        told.unwrap_or(if is_member { 0 } else { self.shards })
    }

    /// Returns the existing topic whose name differs from `name` only in `.` and `_`.
    pub(crate) fn colliding_topic(&self, name: &str) -> Option<&Arc<str>> {
        self.collisions.get(&collision_key(name)?).filter(|other| &***other != name)
    }

    /// Applies one committed record. A record about an unknown topic changes nothing. That never happens with a log of
    /// this version, because records are made against the image that they are applied to.
    pub fn apply(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::ClusterFormatted { cluster_id } => self.cluster_id.clone_from(cluster_id),
            MetadataRecord::BrokerRegistered { id, host, port, rack, epoch, member } => {
                self.keep_shard_count(*id, member.is_some());
                self.removed_brokers.remove(id);
                self.end_mode(*id, Mode::Decommissioned);
                let (host, rack, member) = (host.clone(), rack.clone(), member.clone());
                // A broker of a cluster is sent clients once it says that it serves them.
                let fenced = member.is_some();
                let registration = Registration { host, port: *port, rack, epoch: *epoch, member, fenced };
                self.raise_leader_epochs(*id, registration.leader_epoch());
                self.brokers.insert(*id, registration);
            }
            MetadataRecord::BrokerFenced { id, fenced } => {
                if let Some(broker) = self.brokers.get_mut(id) {
                    broker.fenced = *fenced;
                }
            }
            MetadataRecord::BrokerUnregistered { id, epoch } => {
                self.brokers.remove(id);
                self.end_mode(*id, Mode::Maintenance);
                self.removed_brokers.insert(*id, *epoch);
            }
            MetadataRecord::VotersChanged { voters } => {
                self.voters = voters.iter().map(|voter| (voter.id, voter.clone())).gather();
                self.controllers.retain(|id, _| self.voters.contains_key(id));
            }
            MetadataRecord::ControllerRegistered { id, levels } => {
                if self.voters.contains_key(id) {
                    self.controllers.insert(*id, levels.clone());
                }
            }
            MetadataRecord::ShardsChanged { broker, shards } => {
                if let Some(member) = broker.filter(|id| !self.is_alone(*id)) {
                    self.broker_shards.insert(member, *shards);
                } else {
                    self.shards = *shards;
                }
            }
            MetadataRecord::TopicCreated { id, name } => self.create_topic(*id, name),
            MetadataRecord::PartitionsCreated { topic, first, partitions } => {
                self.add_partitions(*topic, *first, partitions.clone());
            }
            MetadataRecord::PartitionsChanged { topic, partitions } => self.change_partitions(*topic, partitions),
            MetadataRecord::PartitionPlaced { topic, index, shard } => self.place_partition(*topic, *index, *shard),
            MetadataRecord::TopicRenamed(naming) => self.rename_topic(naming),
            MetadataRecord::TopicDeleted { id } => {
                if let Some(topic) = self.take_topic(*id) {
                    self.core_loads.remove(&topic.partitions);
                    self.mirrors.forget_topic(*id);
                    self.departed.forget_topic(&topic);
                    if !self.balancing.moves.is_empty() {
                        Arc::make_mut(&mut self.balancing).moves.retain(|partition, _| partition.topic != *id);
                    }
                }
            }
            MetadataRecord::ConfigChanged { resource, name, value } => {
                self.apply_config(resource, name, value.as_deref())
            }
            MetadataRecord::ProducerIdsAllocated { next } => self.next_producer_id = *next,
            MetadataRecord::FeatureLevelChanged { name, level } => self.features.set(name, *level),
            MetadataRecord::Terms(_) => {}
            MetadataRecord::Security(change) => self.security.apply(change),
            MetadataRecord::Balancing(change) => Arc::make_mut(&mut self.balancing).apply(change),
            // The trash has no mirrored topics. Only a salvaged log, which has lost an undeletion, names one.
            MetadataRecord::Mirror(MirrorChange::Topic(id, _))
                if self.topic_by_id(*id).is_some_and(|topic| topic.is_trashed()) => {}
            MetadataRecord::Mirror(change) => self.mirrors.apply(change),
            MetadataRecord::ObjectStore(change) => self.object_store.apply(change),
            MetadataRecord::Departures(change) => self.departed.apply(change),
            MetadataRecord::Encryption(change) => Arc::make_mut(&mut self.encryption).apply(change),
        }
    }

    fn end_mode(&mut self, broker: BrokerId, mode: Mode) {
        if self.balancing.mode(broker) == Some(mode) {
            Arc::make_mut(&mut self.balancing).apply(&BalancingChange::Mode(broker, None));
        }
    }

    /// Returns true if a broker is registered as a cluster of its own.
    fn is_alone(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.member.is_none())
    }

    /// Takes the number of a broker's shards along when the broker joins a cluster, or becomes a cluster of its own
    /// again: its journals are still those of these shards.
    fn keep_shard_count(&mut self, id: BrokerId, is_member: bool) {
        if is_member && self.is_alone(id) {
            self.broker_shards.entry(id).or_insert(self.shards);
        } else if !is_member && let Some(shards) = self.broker_shards.remove(&id) {
            self.shards = shards;
        }
    }

    /// Begins a new leader epoch in every partition that `leader` leads, because its process is a new one. Records that
    /// the last process had not made durable may be gone, and their offsets are used again: an offset and a leader
    /// epoch together must never stand for two different records.
    ///
    /// The new epoch is at least the epoch of the broker's registration. So registrations alone keep epochs growing,
    /// even where the partitions themselves come from an older state:
    ///
    /// ```text
    /// leader epoch before the registration with epoch 7    6  0  9
    /// and after it                                         7  7  10
    /// ```
    fn raise_leader_epochs(&mut self, leader: BrokerId, registration: LeaderEpoch) {
        self.topics.for_each_mut(|topic| {
            if !topic.partitions.iter().any(|partition| partition.leader == leader) {
                return;
            }
            for partition in Arc::make_mut(topic).partitions.iter_mut().filter(|p| p.leader == leader) {
                let next = LeaderEpoch(partition.leader_epoch.0.saturating_add(1));
                partition.leader_epoch = next.max(registration);
                partition.partition_epoch = partition.partition_epoch.wrapping_add(1);
            }
        });
    }

    fn create_topic(&mut self, id: TopicId, name: &str) {
        if self.topics.contains_key(name) || self.names.contains_key(&id) {
            return;
        }
        let name: Arc<str> = name.into();
        let internal = match InternalKind::of(&name) {
            Some(InternalKind::Coordinator) => true,
            // A user's topic may have the name of the audit log, but not such an id.
            Some(InternalKind::AuditLog) => id.0.get_version_num() == 8,
            Some(InternalKind::Registry | InternalKind::KafkaTiering) | None => false,
        };
        let topic = TopicImage {
            id,
            internal,
            name: name.clone(),
            directory: name,
            trashed: None,
            former_names: Vec::new(),
            partitions: Vec::new(),
            configs: BTreeMap::new(),
            has_restore_mark: false,
            by_core: ReplicasByCore::default(),
        };
        self.put_topic(Arc::new(topic));
    }

    fn add_partitions(&mut self, topic: TopicId, first: PartitionIndex, mut partitions: Vec<PartitionImage>) {
        let follows = |known: &Arc<TopicImage>| i32::try_from(known.partitions.len()) == Ok(first.0);
        if self.topic_by_id(topic).is_some_and(follows) {
            self.core_loads.add(&partitions);
            self.update_topic(topic, |known| {
                known.partitions.append(&mut partitions);
                known.placement_changed();
            });
        }
    }

    fn change_partitions(&mut self, topic: TopicId, changed: &[(PartitionIndex, PartitionImage)]) {
        self.note_losses(topic, changed);
        self.note_departures(topic, changed);
        for (index, after) in changed {
            let id = PartitionId { topic, index: *index };
            if self.balancing.has_ended(id, after) {
                Arc::make_mut(&mut self.balancing).moves.remove(&id);
            }
        }
        let changed = changed.iter().map(|(index, after)| (*index, after));
        self.update_partitions(topic, changed, |partition, after| partition.clone_from(after));
    }

    fn place_partition(&mut self, topic: TopicId, index: PartitionIndex, shard: u16) {
        self.update_partitions(topic, [(index, shard)], |partition, shard| {
            (partition.shard, partition.moved) = (shard, MovedReplicas::default());
            partition.partition_epoch = partition.partition_epoch.wrapping_add(1);
        });
    }

    /// Changes partitions, each with its own value. Those that do not exist are left out.
    fn update_partitions<T>(
        &mut self,
        topic: TopicId,
        changed: impl IntoIterator<Item = (PartitionIndex, T)>,
        change: impl Fn(&mut PartitionImage, T),
    ) {
        let mut loads = std::mem::take(&mut self.core_loads);
        self.update_topic(topic, |t| {
            let mut has_moved = false;
            for (index, value) in changed {
                if let Some(partition) = usize::try_from(index.0).ok().and_then(|i| t.partitions.get_mut(i)) {
                    let before = partition.clone();
                    change(partition, value);
                    if !partition.is_placed_as(&before) {
                        loads.remove(&[before]);
                        loads.add(std::slice::from_ref(partition));
                        has_moved = true;
                    }
                }
            }
            if has_moved {
                t.placement_changed();
            }
        });
        self.core_loads = loads;
    }

    fn update_topic(&mut self, id: TopicId, change: impl FnOnce(&mut TopicImage)) {
        let name = self.names.get(&id);
        if let Some(topic) = name.and_then(|n| self.topics.get_mut(n)) {
            change(Arc::make_mut(topic));
        }
    }

    fn apply_config(&mut self, resource: &ConfigResource, name: &str, value: Option<&str>) {
        let set = |settings: &mut BTreeMap<String, String>| match value {
            Some(value) => drop(settings.insert(name.to_owned(), value.to_owned())),
            None => drop(settings.remove(name)),
        };
        match resource {
            ConfigResource::Topic(id) => self.update_topic(*id, |topic| {
                set(&mut topic.configs);
                topic.has_restore_mark = coreline_config::backup::is_restoring(&topic.configs);
            }),
            ConfigResource::Broker(id) => {
                let settings = self.broker_configs.entry(*id).or_default();
                set(settings);
                if settings.is_empty() {
                    self.broker_configs.remove(id);
                }
                if id.is_none() {
                    self.security.apply_default(name, value);
                }
            }
            ConfigResource::Group(name) | ConfigResource::ClientMetrics(name) => {
                let is_group = matches!(resource, ConfigResource::Group(_));
                let all =
                    Arc::make_mut(if is_group { &mut self.group_configs } else { &mut self.client_metrics_configs });
                let settings = all.entry(Arc::from(name.as_str())).or_default();
                set(settings);
                if settings.is_empty() {
                    all.remove(name.as_str());
                }
            }
        }
    }

    /// Returns the records that build this image from an empty one: a snapshot. They do not contain the index, which is
    /// stored with the snapshot. Brokers come before topics, because a registration raises the leader epochs of the
    /// partitions that exist.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = self.records_before_topics();
        for topic in self.topics() {
            records.push(MetadataRecord::TopicCreated { id: topic.id, name: topic.name.to_string() });
            records.extend(topic.naming_record());
            records.push(MetadataRecord::PartitionsCreated {
                topic: topic.id,
                first: PartitionIndex(0),
                partitions: topic.partitions.clone(),
            });
            records.extend(settings(&ConfigResource::Topic(topic.id), &topic.configs));
        }
        records
    }

    /// Returns the first of the records that [`Self::to_records`] returns: those that are not about topics.
    pub(super) fn records_before_topics(&self) -> Vec<MetadataRecord> {
        let mut records = vec![MetadataRecord::ClusterFormatted { cluster_id: self.cluster_id.clone() }];
        records.push(MetadataRecord::ShardsChanged { broker: None, shards: self.shards });
        let of_broker =
            |(id, shards): (&BrokerId, &u16)| MetadataRecord::ShardsChanged { broker: Some(*id), shards: *shards };
        records.extend(self.broker_shards.iter().map(of_broker));
        if !self.voters.is_empty() {
            records.push(MetadataRecord::VotersChanged { voters: self.voters.values().cloned().collect() });
        }
        let controller = |(id, levels): (&u64, &SupportedLevels)| MetadataRecord::ControllerRegistered {
            id: *id,
            levels: levels.clone(),
        };
        records.extend(self.controllers.iter().map(controller));
        records.push(MetadataRecord::ProducerIdsAllocated { next: self.next_producer_id });
        let feature = |(name, level): (&str, i16)| MetadataRecord::FeatureLevelChanged { name: name.to_owned(), level };
        records.extend(self.features.changed().map(feature));
        let removed = |(id, epoch): (&BrokerId, &i64)| MetadataRecord::BrokerUnregistered { id: *id, epoch: *epoch };
        records.extend(self.removed_brokers.iter().map(removed));
        for (id, r) in &self.brokers {
            let (host, port, rack, epoch, member) = (r.host.clone(), r.port, r.rack.clone(), r.epoch, r.member.clone());
            records.push(MetadataRecord::BrokerRegistered { id: *id, host, port, rack, epoch, member });
            if r.fenced != r.member.is_some() {
                records.push(MetadataRecord::BrokerFenced { id: *id, fenced: r.fenced });
            }
        }
        for (id, configs) in &self.broker_configs {
            records.extend(settings(&ConfigResource::Broker(*id), configs));
        }
        for (id, configs) in &*self.group_configs {
            records.extend(settings(&ConfigResource::Group(id.to_string()), configs));
        }
        for (name, configs) in &*self.client_metrics_configs {
            records.extend(settings(&ConfigResource::ClientMetrics(name.to_string()), configs));
        }
        records.extend(self.security.to_changes().into_iter().map(MetadataRecord::Security));
        records.extend(self.balancing.to_changes().map(MetadataRecord::Balancing));
        records.extend(self.mirrors.to_changes().map(MetadataRecord::Mirror));
        records.extend(self.object_store.to_changes().map(MetadataRecord::ObjectStore));
        records.extend(self.departed.to_changes().map(MetadataRecord::Departures));
        records.extend(self.encryption.to_changes().map(MetadataRecord::Encryption));
        records
    }

    /// Builds an image from records.
    pub fn from_records(index: u64, records: &[MetadataRecord]) -> Self {
        let mut image = Self { index, ..Self::default() };
        for record in records {
            image.apply(record);
        }
        image
    }

    /// Builds an image from the records of a snapshot. Takes their partitions, of which there may be a million, instead
    /// of copying them.
    pub fn from_snapshot(index: u64, records: Vec<MetadataRecord>) -> Self {
        let mut image = Self { index, ..Self::default() };
        for record in records {
            match record {
                MetadataRecord::PartitionsCreated { topic, first, partitions } => {
                    image.add_partitions(topic, first, partitions);
                }
                record => image.apply(&record),
            }
        }
        image
    }
}

/// Returns the records of the settings of a resource.
pub(super) fn settings(resource: &ConfigResource, configs: &BTreeMap<String, String>) -> Vec<MetadataRecord> {
    let one = |(name, value): (&String, &String)| MetadataRecord::ConfigChanged {
        resource: resource.clone(),
        name: name.clone(),
        value: Some(value.clone()),
    };
    configs.iter().map(one).collect()
}

#[cfg(test)]
mod tests;
