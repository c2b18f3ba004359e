//! Records of the metadata log: each is one change. They have a fixed encoding of our own; a kind and a version precede
//! each.
//!
//! ```text
//! record   kind u8 | version u8 | fields; strings and lists follow their length
//! ```
//!
//! Partition records have version 2 if they hold the epoch of an unclean election (`coreline.replication.version` 1),
//! and version 3 if they hold the core of a moved replica (level 2). These kinds need `coreline.format.version` 1: the
//! identity of the object store (40), deleted tiered topics (41), the Raft terms of a snapshot (48), the trash (50),
//! departed replicas (56), members of roles (57), tokens with groups (58) and encryption keys (64).

use super::balancing::BalancingChange;
use super::credential_encryption::EncryptionChange;
use super::departed_replicas::DepartureChange;
use super::encoding::{DecodeError, Decoder, put_ints, put_option, put_string};
use super::features::SupportedLevels;
use super::image::{ClusterImage, Member, NamedAddress, PartitionImage, settings};
use super::mirrors::MirrorChange;
use super::object_store::ObjectStoreChange;
use super::raft_node::TermHistory;
use super::security::SecurityChange;
use super::trash::Naming;
use super::voters::Voter;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};

/// The resource that a setting belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigResource {
    /// A topic.
    Topic(TopicId),
    /// A broker by id, or all brokers (`None`).
    Broker(Option<BrokerId>),
    /// A group by id.
    Group(String),
    /// A subscription to client metrics by name, from [`RELEASE_4_4`](super::features::RELEASE_4_4) on.
    ClientMetrics(String),
}

/// One change of the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRecord {
    /// The cluster got its id. The first record of every log.
    ClusterFormatted {
        /// 22 characters of base64, as in Kafka.
        cluster_id: String,
    },
    /// A broker registered: its process has started. Every partition that it leads gets a new leader epoch.
    BrokerRegistered {
        /// Node id of the broker.
        id: BrokerId,
        /// Host name that other brokers connect to.
        host: String,
        /// Port that other brokers connect to.
        port: u16,
        /// Rack of the broker.
        rack: Option<String>,
        /// Increases with every registration.
        epoch: i64,
        /// What a broker of a cluster tells the others; `None` for a node that is a cluster of its own.
        member: Option<Member>,
    },
    /// A broker is fenced: clients are not sent to it. Or it is not fenced any more.
    BrokerFenced {
        /// Node id of the broker.
        id: BrokerId,
        /// Whether it is fenced.
        fenced: bool,
    },
    /// A broker was removed from the cluster. Its partitions have no leader.
    BrokerUnregistered {
        /// Node id of the broker.
        id: BrokerId,
        /// Epoch of its last registration. The next one gets a higher epoch.
        epoch: i64,
    },
    /// These are the voters of the metadata quorum. The record belongs to Raft's own change of the voters, or tells a new
    /// address.
    VotersChanged {
        /// All voters.
        voters: Vec<Voter>,
    },
    /// A voter told which levels of features its program supports.
    ControllerRegistered {
        /// Its number in Raft.
        id: u64,
        /// The supported levels.
        levels: SupportedLevels,
    },
    /// The number of shards of a broker changed; the new placements follow in the same batch.
    ShardsChanged {
        /// The broker; `None` for a node that is a cluster of its own.
        broker: Option<BrokerId>,
        /// The new number of shards.
        shards: u16,
    },
    /// A topic was created; its partitions follow in the same batch.
    TopicCreated {
        /// Id of the topic; it never changes.
        id: TopicId,
        /// Name of the topic.
        name: String,
    },
    /// Partitions were added to a topic.
    PartitionsCreated {
        /// Id of the topic.
        topic: TopicId,
        /// Index of the first new partition: the previous number of partitions.
        first: PartitionIndex,
        /// The new partitions.
        partitions: Vec<PartitionImage>,
    },
    /// The leaders or replicas of partitions changed.
    PartitionsChanged {
        /// Id of the topic.
        topic: TopicId,
        /// The partitions as they are now, by index.
        partitions: Vec<(PartitionIndex, PartitionImage)>,
    },
    /// A partition moved to another shard.
    PartitionPlaced {
        /// Id of the topic.
        topic: TopicId,
        /// Index of the partition.
        index: PartitionIndex,
        /// The new shard.
        shard: u16,
    },
    /// A topic went into the [trash](super::trash) or came back, or a new one needs other directories than those with its name.
    TopicRenamed(Box<Naming>),
    /// A topic was deleted, with its partitions and settings.
    TopicDeleted {
        /// Id of the topic.
        id: TopicId,
    },
    /// A setting was changed or removed.
    ConfigChanged {
        /// The resource that the setting belongs to.
        resource: ConfigResource,
        /// Name of the setting.
        name: String,
        /// The new value; `None` removes the setting.
        value: Option<String>,
    },
    /// Producer ids up to `next` were allocated.
    ProducerIdsAllocated {
        /// The lowest free producer id.
        next: i64,
    },
    /// The level of a feature changed.
    FeatureLevelChanged {
        /// Name of the feature.
        name: String,
        /// The new level.
        level: i16,
    },
    /// The terms of the entries that a snapshot has replaced. Only Raft reads it.
    Terms(TermHistory),
    /// ACLs, credentials, quotas or delegation tokens changed.
    Security(SecurityChange),
    /// The state of the balancer changed.
    Balancing(BalancingChange),
    /// A mirror or one of its topics changed.
    Mirror(MirrorChange),
    /// The cluster has identified its object store, or given up objects in it.
    ObjectStore(ObjectStoreChange),
    /// Replicas have left a broker, or it has no files of them any more.
    Departures(DepartureChange),
    /// A node has other encryption keys, or the cluster uses another one.
    Encryption(EncryptionChange),
}

/// The highest version of a kind's layout. Records with a higher one are refused with an error that says so.
///
/// Version 1 has what only clusters need. A node that is a cluster of its own writes version 0, which older programs
/// read. Version 2 has partitions with an unclean epoch, which only clusters at level 1 of
/// [`REPLICATION_VERSION`](super::features::REPLICATION_VERSION) have. Version 3 has replicas that were moved to another
/// core, from level 2 on.
const VERSION_MAX: u8 = 3;

/// The number of the kind [`MetadataRecord::PartitionsCreated`].
const PARTITIONS_CREATED: u8 = 5;

impl MetadataRecord {
    /// Returns the record without the value of a setting that is a password. Other secrets never show in its `Debug` form.
    #[must_use]
    pub fn without_password(mut self) -> Self {
        if let Self::ConfigChanged { name, value: Some(value), .. } = &mut self
            && coreline_config::dynamic_key_stores::is_credential(name)
        {
            "(hidden)".clone_into(value);
        }
        self
    }

    fn kind(&self) -> u8 {
        match self {
            Self::ClusterFormatted { .. } => 1,
            Self::BrokerRegistered { .. } => 2,
            Self::ShardsChanged { .. } => 3,
            Self::TopicCreated { .. } => 4,
            Self::PartitionsCreated { .. } => PARTITIONS_CREATED,
            Self::PartitionPlaced { .. } => 6,
            Self::TopicDeleted { .. } => 7,
            Self::ConfigChanged { .. } => 8,
            Self::ProducerIdsAllocated { .. } => 9,
            Self::FeatureLevelChanged { .. } => 10,
            Self::BrokerFenced { .. } => 11,
            Self::BrokerUnregistered { .. } => 12,
            Self::VotersChanged { .. } => 13,
            Self::ControllerRegistered { .. } => 14,
            Self::PartitionsChanged { .. } => 15,
            Self::TopicRenamed(_) => Naming::KIND,
            Self::Terms(_) => TermHistory::KIND,
            Self::Security(change) => change.kind(),
            Self::Balancing(change) => change.kind(),
            Self::Mirror(_) => MirrorChange::KIND,
            Self::ObjectStore(change) => change.kind(),
            Self::Departures(_) => DepartureChange::KIND,
            Self::Encryption(_) => EncryptionChange::KIND,
        }
    }

    fn version(&self) -> u8 {
        match self {
            Self::BrokerRegistered { member, .. } => u8::from(member.is_some()),
            Self::ShardsChanged { broker, .. } => u8::from(broker.is_some()),
            Self::PartitionsCreated { partitions, .. } => version_of_new(partitions),
            Self::PartitionsChanged { partitions, .. } => {
                // Version 0 of this kind has what is version 1 of a partition.
                partitions.iter().map(|(_, p)| version_of(p)).max().filter(|version| *version >= 2).unwrap_or(0)
            }
            _ => 0,
        }
    }

    fn encode(&self, b: &mut BytesMut) {
        b.put_u8(self.kind());
        let version = self.version();
        b.put_u8(version);
        match self {
            Self::ClusterFormatted { cluster_id } => put_string(b, cluster_id),
            Self::BrokerRegistered { id, host, port, rack, epoch, member } => {
                b.put_i32(id.0);
                put_string(b, host);
                b.put_u16(*port);
                put_option(b, rack.as_deref());
                b.put_i64(*epoch);
                if let Some(member) = member {
                    encode_member(b, member);
                }
            }
            Self::BrokerFenced { id, fenced } => {
                b.put_i32(id.0);
                b.put_u8(u8::from(*fenced));
            }
            Self::BrokerUnregistered { id, epoch } => {
                b.put_i32(id.0);
                b.put_i64(*epoch);
            }
            Self::VotersChanged { voters } => {
                b.put_u32(u32::try_from(voters.len()).expect("voters are few"));
                voters.iter().for_each(|voter| encode_voter(b, voter));
            }
            Self::ControllerRegistered { id, levels } => {
                b.put_u64(*id);
                encode_levels(b, levels);
            }
            Self::ShardsChanged { broker, shards } => {
                if let Some(broker) = broker {
                    b.put_i32(broker.0);
                }
                b.put_u16(*shards);
            }
            Self::TopicCreated { id, name } => {
                b.put_slice(id.0.as_bytes());
                put_string(b, name);
            }
            Self::PartitionsCreated { topic, first, partitions } => encode_new(b, *topic, *first, partitions),
            Self::PartitionsChanged { topic, partitions } => {
                b.put_slice(topic.0.as_bytes());
                b.put_u32(u32::try_from(partitions.len()).expect("partitions are counted in 31 bits"));
                for (index, partition) in partitions {
                    b.put_i32(index.0);
                    encode_partition(b, partition, version.max(1));
                }
            }
            Self::PartitionPlaced { topic, index, shard } => {
                b.put_slice(topic.0.as_bytes());
                b.put_i32(index.0);
                b.put_u16(*shard);
            }
            Self::TopicDeleted { id } => b.put_slice(id.0.as_bytes()),
            Self::ConfigChanged { resource, name, value } => {
                match resource {
                    ConfigResource::Topic(id) => {
                        b.put_u8(0);
                        b.put_slice(id.0.as_bytes());
                    }
                    ConfigResource::Broker(Some(id)) => {
                        b.put_u8(1);
                        b.put_i32(id.0);
                    }
                    ConfigResource::Broker(None) => b.put_u8(2),
                    ConfigResource::ClientMetrics(name) => {
                        b.put_u8(4);
                        put_string(b, name);
                    }
                    ConfigResource::Group(id) => {
                        b.put_u8(3);
                        put_string(b, id);
                    }
                }
                put_string(b, name);
                put_option(b, value.as_deref());
            }
            Self::ProducerIdsAllocated { next } => b.put_i64(*next),
            Self::FeatureLevelChanged { name, level } => {
                put_string(b, name);
                b.put_i16(*level);
            }
            Self::TopicRenamed(naming) => naming.encode(b),
            Self::Terms(terms) => terms.encode(b),
            Self::Security(change) => change.encode(b),
            Self::Balancing(change) => change.encode(b),
            Self::Mirror(change) => change.encode(b),
            Self::ObjectStore(change) => change.encode(b),
            Self::Departures(change) => change.encode(b),
            Self::Encryption(change) => change.encode(b),
        }
    }

    fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        let (kind, version) = (d.u8()?, d.u8()?);
        let is_known = match version {
            0 => true,
            1 => HAS_VERSION_1.contains(&kind),
            2..=VERSION_MAX => HAS_VERSION_2.contains(&kind),
            _ => false,
        };
        if !is_known {
            return d.fail_newer("a known version of a metadata record; the log was written by a newer Coreline");
        }
        Ok(match kind {
            1 => Self::ClusterFormatted { cluster_id: d.string()? },
            2 => Self::BrokerRegistered {
                id: BrokerId(d.i32()?),
                host: d.string()?,
                port: d.u16()?,
                rack: d.option()?,
                epoch: d.i64()?,
                member: if version == 1 { Some(decode_member(d)?) } else { None },
            },
            3 => Self::ShardsChanged {
                broker: if version == 1 { Some(BrokerId(d.i32()?)) } else { None },
                shards: d.u16()?,
            },
            4 => Self::TopicCreated { id: TopicId(d.uuid()?), name: d.string()? },
            PARTITIONS_CREATED => {
                let (topic, first) = (TopicId(d.uuid()?), PartitionIndex(d.i32()?));
                let count = d.count(22)?;
                let partitions = (0..count).map(|_| decode_partition(d, version)).collect::<Result<_, _>>()?;
                Self::PartitionsCreated { topic, first, partitions }
            }
            6 => Self::PartitionPlaced { topic: TopicId(d.uuid()?), index: PartitionIndex(d.i32()?), shard: d.u16()? },
            7 => Self::TopicDeleted { id: TopicId(d.uuid()?) },
            8 => {
                let resource = match d.u8()? {
                    0 => ConfigResource::Topic(TopicId(d.uuid()?)),
                    1 => ConfigResource::Broker(Some(BrokerId(d.i32()?))),
                    2 => ConfigResource::Broker(None),
                    3 => ConfigResource::Group(d.string()?),
                    4 => ConfigResource::ClientMetrics(d.string()?),
                    _ => return d.fail_newer("a known kind of resource; the log was written by a newer Coreline"),
                };
                Self::ConfigChanged { resource, name: d.string()?, value: d.option()? }
            }
            9 => Self::ProducerIdsAllocated { next: d.i64()? },
            10 => Self::FeatureLevelChanged { name: d.string()?, level: d.i16()? },
            11 => Self::BrokerFenced { id: BrokerId(d.i32()?), fenced: d.boolean()? },
            12 => Self::BrokerUnregistered { id: BrokerId(d.i32()?), epoch: d.i64()? },
            13 => {
                let count = d.count(34)?;
                Self::VotersChanged { voters: (0..count).map(|_| decode_voter(d)).collect::<Result<_, _>>()? }
            }
            14 => Self::ControllerRegistered { id: d.u64()?, levels: decode_levels(d)? },
            15 => {
                let topic = TopicId(d.uuid()?);
                let count = d.count(38)?;
                let one = |d: &mut Decoder| Ok((PartitionIndex(d.i32()?), decode_partition(d, version.max(1))?));
                Self::PartitionsChanged { topic, partitions: (0..count).map(|_| one(d)).collect::<Result<_, _>>()? }
            }
            Naming::KIND => Self::TopicRenamed(Box::new(Naming::decode(d)?)),
            TermHistory::KIND => Self::Terms(TermHistory::decode(d)?),
            kind if SecurityChange::KINDS.contains(&kind) => Self::Security(SecurityChange::decode(kind, d)?),
            kind if BalancingChange::KINDS.contains(&kind) => Self::Balancing(BalancingChange::decode(kind, d)?),
            kind if ObjectStoreChange::KINDS.contains(&kind) => Self::ObjectStore(ObjectStoreChange::decode(kind, d)?),
            DepartureChange::KIND => Self::Departures(DepartureChange::decode(d)?),
            EncryptionChange::KIND => Self::Encryption(EncryptionChange::decode(d)?),
            MirrorChange::KIND => Self::Mirror(MirrorChange::decode(d)?),
            _ => return d.fail_newer("a known kind of metadata record; the log was written by a newer Coreline"),
        })
    }
}

/// Numbers of the kinds that have a version 1.
const HAS_VERSION_1: [u8; 3] = [2, 3, PARTITIONS_CREATED];
/// Numbers of the kinds that have the versions 2 and 3.
const HAS_VERSION_2: [u8; 2] = [PARTITIONS_CREATED, 15];

fn encode_member(b: &mut BytesMut, member: &Member) {
    b.put_slice(member.directory.as_bytes());
    b.put_slice(member.incarnation.as_bytes());
    b.put_u32(u32::try_from(member.listeners.len()).expect("listeners are few"));
    for NamedAddress { name, host, port } in &member.listeners {
        put_string(b, name);
        put_string(b, host);
        b.put_u16(*port);
    }
    encode_levels(b, &member.levels);
}

fn decode_member(d: &mut Decoder) -> Result<Member, DecodeError> {
    let (directory, incarnation) = (d.uuid()?, d.uuid()?);
    let count = d.count(10)?;
    let listener = |d: &mut Decoder| Ok(NamedAddress { name: d.string()?, host: d.string()?, port: d.u16()? });
    let listeners = (0..count).map(|_| listener(d)).collect::<Result<_, _>>()?;
    Ok(Member { directory, incarnation, listeners, levels: decode_levels(d)? })
}

fn encode_levels(b: &mut BytesMut, levels: &SupportedLevels) {
    b.put_u32(u32::try_from(levels.all().len()).expect("features are few"));
    for (feature, (min, max)) in levels.all() {
        put_string(b, feature);
        b.put_i16(min);
        b.put_i16(max);
    }
}

fn decode_levels(d: &mut Decoder) -> Result<SupportedLevels, DecodeError> {
    let count = d.count(8)?;
    (0..count).map(|_| Ok((d.string()?, (d.i16()?, d.i16()?)))).collect()
}

fn encode_voter(b: &mut BytesMut, voter: &Voter) {
    b.put_u64(voter.id);
    b.put_i32(voter.node.0);
    b.put_slice(voter.directory.as_bytes());
    put_string(b, &voter.host);
    b.put_u16(voter.port);
}

fn decode_voter(d: &mut Decoder) -> Result<Voter, DecodeError> {
    let (id, node, directory) = (d.u64()?, BrokerId(d.i32()?), d.uuid()?);
    Ok(Voter { id, node, directory, host: d.string()?, port: d.u16()? })
}

/// Returns the lowest version that holds everything of a partition.
fn version_of(p: &PartitionImage) -> u8 {
    if !p.moved.is_empty() {
        return 3;
    }
    if p.unclean_epoch != LeaderEpoch(0) {
        return 2;
    }
    u8::from(!(p.eligible.is_empty() && p.adding.is_empty() && p.removing.is_empty()))
}

/// Returns the version of a record of these new partitions.
fn version_of_new(partitions: &[PartitionImage]) -> u8 {
    partitions.iter().map(version_of).max().unwrap_or(0)
}

/// Encodes new partitions of a topic: what follows the kind and the version of their record.
fn encode_new(b: &mut BytesMut, topic: TopicId, first: PartitionIndex, partitions: &[PartitionImage]) {
    b.put_slice(topic.0.as_bytes());
    b.put_i32(first.0);
    b.put_u32(u32::try_from(partitions.len()).expect("partitions are counted in 31 bits"));
    let version = version_of_new(partitions);
    partitions.iter().for_each(|partition| encode_partition(b, partition, version));
}

fn put_brokers(b: &mut BytesMut, brokers: &[BrokerId]) {
    put_ints(b, brokers.iter().map(|broker| broker.0));
}

/// Encodes a partition. Version 1 adds what only partitions with several replicas have, version 2 the unclean epoch, and
/// version 3 the cores of moved replicas.
fn encode_partition(b: &mut BytesMut, p: &PartitionImage, version: u8) {
    b.put_i32(p.leader.0);
    b.put_i32(p.leader_epoch.0);
    b.put_i32(p.partition_epoch);
    b.put_u16(p.shard);
    put_brokers(b, &p.replicas);
    put_brokers(b, &p.isr);
    if version >= 1 {
        [&p.eligible, &p.adding, &p.removing].into_iter().for_each(|brokers| put_brokers(b, brokers));
    }
    if version >= 2 {
        b.put_i32(p.unclean_epoch.0);
    }
    if version >= 3 {
        b.put_u32(u32::try_from(p.moved.iter().count()).expect("brokers are counted in 31 bits"));
        for (broker, core) in p.moved.iter() {
            b.put_i32(broker.0);
            b.put_u16(core);
        }
    }
}

fn decode_partition(d: &mut Decoder, version: u8) -> Result<PartitionImage, DecodeError> {
    let brokers = |d: &mut Decoder| (0..d.count(4)?).map(|_| d.i32().map(BrokerId)).collect::<Result<_, _>>();
    let mut partition = PartitionImage {
        leader: BrokerId(d.i32()?),
        leader_epoch: LeaderEpoch(d.i32()?),
        partition_epoch: d.i32()?,
        shard: d.u16()?,
        replicas: brokers(d)?,
        isr: brokers(d)?,
        ..PartitionImage::default()
    };
    if version >= 1 {
        (partition.eligible, partition.adding, partition.removing) = (brokers(d)?, brokers(d)?, brokers(d)?);
    }
    if version >= 2 {
        partition.unclean_epoch = LeaderEpoch(d.i32()?);
    }
    if version >= 3 {
        partition.moved = (0..d.count(6)?).map(|_| Ok((BrokerId(d.i32()?), d.u16()?))).collect::<Result<_, _>>()?;
    }
    Ok(partition)
}

/// Encodes records one after the other: the contents of a Raft entry or a snapshot.
pub fn encode_records<'a>(records: impl IntoIterator<Item = &'a MetadataRecord>) -> Bytes {
    let mut b = BytesMut::new();
    for record in records {
        record.encode(&mut b);
    }
    b.freeze()
}

/// Encodes the records that build an image: the same bytes as those of [`ClusterImage::to_records`], but without a copy
/// of all partitions. There may be a million.
pub fn encode_image(image: &ClusterImage) -> Bytes {
    // Enough for three replicas. New memory is slow, and a buffer that grows would use twice as much of it.
    const PARTITION_BYTES: usize = 64;
    let mut b = BytesMut::with_capacity(image.topics().map(|topic| topic.partitions.len() * PARTITION_BYTES).sum());
    image.records_before_topics().iter().for_each(|record| record.encode(&mut b));
    for topic in image.topics() {
        MetadataRecord::TopicCreated { id: topic.id, name: topic.name.to_string() }.encode(&mut b);
        topic.naming_record().iter().for_each(|record| record.encode(&mut b));
        b.put_u8(PARTITIONS_CREATED);
        b.put_u8(version_of_new(&topic.partitions));
        encode_new(&mut b, topic.id, PartitionIndex(0), &topic.partitions);
        let settings = settings(&ConfigResource::Topic(topic.id), &topic.configs);
        settings.iter().for_each(|record| record.encode(&mut b));
    }
    b.freeze()
}

/// Decodes the records of a Raft entry or a snapshot.
///
/// # Errors
/// The offset of the first byte that this version cannot decode.
pub fn decode_records(bytes: Bytes) -> Result<Vec<MetadataRecord>, DecodeError> {
    let mut d = Decoder::new(bytes);
    let mut records = Vec::new();
    while !d.is_done() {
        records.push(MetadataRecord::decode(&mut d)?);
    }
    Ok(records)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    pub(in super::super) fn partition() -> impl Strategy<Value = PartitionImage> {
        let ids = || prop::collection::vec(any::<i32>().prop_map(BrokerId), 0..4);
        let moved = prop_oneof![3 => Just(Vec::new()), 1 => prop::collection::vec(any::<(i32, u16)>(), 1..4)];
        let more = (ids(), ids(), ids(), prop_oneof![3 => Just(0), 1 => any::<i32>()], moved);
        (any::<i32>(), any::<i32>(), any::<i32>(), any::<u16>(), ids(), ids(), more).prop_map(
            |(leader, leader_epoch, partition_epoch, shard, replicas, isr, more)| PartitionImage {
                leader: BrokerId(leader),
                leader_epoch: LeaderEpoch(leader_epoch),
                partition_epoch,
                shard,
                replicas: replicas.into(),
                isr: isr.into(),
                eligible: more.0.into(),
                adding: more.1.into(),
                removing: more.2.into(),
                unclean_epoch: LeaderEpoch(more.3),
                moved: more.4.into_iter().map(|(broker, core)| (BrokerId(broker), core)).collect(),
            },
        )
    }

    fn levels() -> impl Strategy<Value = SupportedLevels> {
        let one = ("[a-z.]{0,9}", (any::<i16>(), any::<i16>()));
        prop::collection::vec(one, 0..4).prop_map(SupportedLevels::from_iter)
    }

    fn member() -> impl Strategy<Value = Member> {
        let address = ("[A-Z]{1,9}", "[a-z.]{0,9}", any::<u16>());
        let address = address.prop_map(|(name, host, port)| NamedAddress { name, host, port });
        (any::<u128>(), any::<u128>(), prop::collection::vec(address, 0..4), levels()).prop_map(
            |(directory, incarnation, listeners, levels)| Member {
                directory: Uuid::from_u128(directory),
                incarnation: Uuid::from_u128(incarnation),
                listeners,
                levels,
            },
        )
    }

    fn voter() -> impl Strategy<Value = Voter> {
        (any::<u64>(), any::<i32>(), any::<u128>(), "[a-z.]{0,9}", any::<u16>()).prop_map(
            |(id, node, directory, host, port)| Voter {
                id,
                node: BrokerId(node),
                directory: Uuid::from_u128(directory),
                host,
                port,
            },
        )
    }

    fn record() -> impl Strategy<Value = MetadataRecord> {
        let id = || any::<u128>().prop_map(|n| TopicId(Uuid::from_u128(n)));
        let text = || "[a-zé]{0,12}";
        prop_oneof![
            text().prop_map(|cluster_id| MetadataRecord::ClusterFormatted { cluster_id }),
            (any::<i32>(), text(), any::<u16>(), prop::option::of(text()), any::<i64>(), prop::option::of(member()))
                .prop_map(|(id, host, port, rack, epoch, member)| MetadataRecord::BrokerRegistered {
                    id: BrokerId(id),
                    host,
                    port,
                    rack,
                    epoch,
                    member
                }),
            (prop::option::of(any::<i32>()), any::<u16>())
                .prop_map(|(id, shards)| MetadataRecord::ShardsChanged { broker: id.map(BrokerId), shards }),
            (any::<i32>(), any::<bool>())
                .prop_map(|(id, fenced)| MetadataRecord::BrokerFenced { id: BrokerId(id), fenced }),
            (any::<i32>(), any::<i64>())
                .prop_map(|(id, epoch)| MetadataRecord::BrokerUnregistered { id: BrokerId(id), epoch }),
            prop::collection::vec(voter(), 0..4).prop_map(|voters| MetadataRecord::VotersChanged { voters }),
            (any::<u64>(), levels()).prop_map(|(id, levels)| MetadataRecord::ControllerRegistered { id, levels }),
            (id(), text()).prop_map(|(id, name)| MetadataRecord::TopicCreated { id, name }),
            (id(), any::<i32>(), prop::collection::vec(partition(), 0..5)).prop_map(|(topic, first, partitions)| {
                MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(first), partitions }
            }),
            (id(), prop::collection::vec((any::<i32>().prop_map(PartitionIndex), partition()), 0..5))
                .prop_map(|(topic, partitions)| MetadataRecord::PartitionsChanged { topic, partitions }),
            (id(), any::<i32>(), any::<u16>()).prop_map(|(topic, index, shard)| MetadataRecord::PartitionPlaced {
                topic,
                index: PartitionIndex(index),
                shard
            }),
            id().prop_map(|id| MetadataRecord::TopicDeleted { id }),
            (id(), text(), prop::option::of(text())).prop_map(|(id, name, value)| MetadataRecord::ConfigChanged {
                resource: ConfigResource::Topic(id),
                name,
                value
            }),
            (prop::option::of(any::<i32>()), text()).prop_map(|(id, name)| MetadataRecord::ConfigChanged {
                resource: ConfigResource::Broker(id.map(BrokerId)),
                name,
                value: None
            }),
            (text(), text(), prop::option::of(text())).prop_map(|(group, name, value)| MetadataRecord::ConfigChanged {
                resource: if group.len() % 2 == 0 {
                    ConfigResource::Group(group)
                } else {
                    ConfigResource::ClientMetrics(group)
                },
                name,
                value
            }),
            any::<i64>().prop_map(|next| MetadataRecord::ProducerIdsAllocated { next }),
            (text(), any::<i16>()).prop_map(|(name, level)| MetadataRecord::FeatureLevelChanged { name, level }),
            crate::controller::trash::tests::naming().prop_map(|naming| MetadataRecord::TopicRenamed(naming.into())),
            crate::controller::security::tests::change().prop_map(MetadataRecord::Security),
            crate::controller::balancing::tests::change().prop_map(MetadataRecord::Balancing),
            crate::controller::object_store::tests::change().prop_map(MetadataRecord::ObjectStore),
            crate::controller::departed_replicas::tests::change().prop_map(MetadataRecord::Departures),
            any::<Option<u64>>().prop_map(|key| {
                MetadataRecord::Encryption(EncryptionChange::Active(key.map(coreline_security::keyring::KeyId)))
            }),
        ]
    }

    proptest! {
        #[test]
        fn records_survive_encoding(records in prop::collection::vec(record(), 0..12)) {
            prop_assert_eq!(decode_records(encode_records(&records)).expect("ours"), records);
        }

        #[test]
        fn arbitrary_bytes_are_an_error_or_records(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode_records(bytes.into());
        }
    }

    /// Older versions refuse version 2.
    #[test]
    fn only_partitions_with_an_unclean_epoch_need_version_2() {
        for (unclean_epoch, expected) in [(0, [(5, 0), (15, 0)]), (7, [(5, 2), (15, 2)])] {
            let partition = PartitionImage { unclean_epoch: LeaderEpoch(unclean_epoch), ..PartitionImage::default() };
            let (topic, first) = (TopicId::default(), PartitionIndex(0));
            let created = MetadataRecord::PartitionsCreated { topic, first, partitions: vec![partition.clone()] };
            let changed = MetadataRecord::PartitionsChanged { topic, partitions: vec![(first, partition)] };
            let heads = [created, changed].map(|record| encode_records([&record])).map(|bytes| (bytes[0], bytes[1]));
            assert_eq!(heads, expected);
        }
    }

    #[test]
    fn the_error_for_a_newer_record_says_so() {
        let error = decode_records(Bytes::from_static(&[200, 0])).expect_err("unknown kind");
        assert!(error.newer && error.to_string().contains("newer"), "{error}");
        assert!(decode_records(Bytes::from_static(&[7, 1])).expect_err("unknown version").newer);
        assert!(decode_records(Bytes::from_static(&[8, 0, 5])).expect_err("settings of something unknown").newer);
        assert!(!decode_records(Bytes::from_static(&[7, 0])).expect_err("too short").newer);
    }
}
