//! Reads the topics, ACLs and quotas in the responses of a source.

use coreline_config::Endpoint;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind};
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::{Acl, Principal, acl_matching};
use kafka_protocol::messages::{DescribeAclsResponse, DescribeClientQuotasResponse, MetadataResponse};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The most brokers of a source. Each may cost a connection on every core.
const BROKERS_MAX: usize = 1000;
/// What stands before the address of a source in place of the cluster id that it does not have.
const WITHOUT_ID: &str = "without-id@";

/// The leader of a partition at the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leader {
    /// Its node id; -1 if there is none.
    pub broker: i32,
    /// Its leader epoch; -1 if the source does not tell it.
    pub epoch: i32,
}

impl Leader {
    /// Returns true if this leader has replaced a known one. Without epochs, any other broker may have.
    pub const fn succeeds(self, known: Self) -> bool {
        self.epoch > known.epoch || self.epoch < 0 && self.broker != known.broker
    }
}

/// A topic in the metadata of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// Its id; nil if the source has none.
    pub id: Uuid,
    /// Kafka's error code.
    pub error_code: i16,
    /// True for a topic of the brokers themselves.
    pub is_internal: bool,
    /// Its leaders, by partition.
    pub leaders: Vec<Leader>,
    /// Its replication factor.
    pub replicas: i16,
    /// The operations that the mirror may perform, if they were requested. See [`allows`].
    pub operations: i32,
}

impl Topic {
    /// Returns true if this is another topic than the one that had `id`. A source without ids cannot tell.
    pub fn replaces(&self, id: Uuid) -> bool {
        self.id != id && !self.id.is_nil() && !id.is_nil()
    }
}

/// The metadata of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// Its id.
    pub id: String,
    /// Its brokers that are online.
    pub brokers: BTreeMap<i32, Endpoint>,
    /// Its topics by name.
    pub topics: BTreeMap<String, Topic>,
    /// The operations on the cluster that the mirror may perform, if they were requested.
    pub operations: i32,
}

impl Cluster {
    /// Reads a response.
    pub fn of(response: &MetadataResponse) -> Self {
        let brokers = response.brokers.iter().take(BROKERS_MAX).filter_map(|broker| {
            Some((broker.node_id.0, Endpoint { host: broker.host.to_string(), port: u16::try_from(broker.port).ok()? }))
        });
        let topics = response.topics.iter().filter_map(|topic| {
            let mut leaders = vec![Leader { broker: -1, epoch: -1 }; topic.partitions.len()];
            for partition in &topic.partitions {
                if let Some(leader) = usize::try_from(partition.partition_index).ok().and_then(|at| leaders.get_mut(at))
                {
                    *leader = Leader { broker: partition.leader_id.0, epoch: partition.leader_epoch };
                }
            }
            // During a reassignment, some partitions have more replicas.
            let replicas = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(1);
            let (id, error_code, operations) = (topic.topic_id, topic.error_code, topic.topic_authorized_operations);
            let replicas = i16::try_from(replicas).unwrap_or(i16::MAX);
            let found = Topic { id, error_code, is_internal: topic.is_internal, leaders, replicas, operations };
            Some((topic.name.as_ref()?.to_string(), found))
        });
        Self {
            id: response.cluster_id.as_deref().unwrap_or_default().to_owned(),
            brokers: brokers.gather(),
            topics: topics.gather(),
            operations: response.cluster_authorized_operations,
        }
    }

    /// Returns the leader of a partition, if it is online.
    pub fn leader(&self, topic: &str, index: i32) -> Option<Leader> {
        let leader = self.topics.get(topic)?.leaders.get(usize::try_from(index).ok()?)?;
        self.brokers.contains_key(&leader.broker).then_some(*leader)
    }
}

/// Returns the id under which a source is known. `reported` is the one in its metadata, which may be empty, and `known` that of
/// the link, which is empty for a new one. A source without an id is named after its first address, so that the copied ACLs of
/// two such sources stay apart.
pub fn cluster_id_of(reported: &str, known: &str, bootstrap: &str) -> String {
    match reported {
        "" if known.starts_with(WITHOUT_ID) => known.to_owned(),
        "" => format!("{WITHOUT_ID}{bootstrap}"),
        _ => reported.to_owned(),
    }
}

/// Returns true if Kafka's bit field of authorized operations has this one, or if the source has not told.
pub const fn allows(operations: i32, operation: Operation) -> bool {
    operations == i32::MIN || operations & (1 << operation as i32) != 0
}

/// Reads ACLs.
///
/// # Errors
/// One cannot be expressed here. None may be copied then, because it could be the one that denies what others allow.
pub(crate) fn read_acls(response: &DescribeAclsResponse) -> Result<BTreeSet<Acl>, Error> {
    let all = response.resources.iter().flat_map(|resource| resource.acls.iter().map(move |entry| (resource, entry)));
    all.map(|(resource, entry)| {
        let acl = || {
            Some(Acl {
                resource: ResourceKind::from_code(resource.resource_type)?,
                pattern: PatternKind::from_code(resource.pattern_type)?,
                name: resource.resource_name.to_string(),
                principal: Principal::parse(&entry.principal)?,
                host: entry.host.to_string(),
                operation: Operation::from_code(entry.operation)?,
                permission: Permission::from_code(entry.permission_type)?,
            })
        };
        acl().ok_or_else(|| failure!("an ACL of {} on {} is not supported", entry.principal, resource.resource_name))
    })
    .try_gather()
}

/// Reads the quotas of the kinds that Coreline has.
pub(crate) fn read_quotas(response: &DescribeClientQuotasResponse) -> Vec<(QuotaEntity, QuotaKey, QuotaLimit)> {
    let entries = response.entries.iter().flatten().filter_map(|entry| {
        let mut entity = QuotaEntity::default();
        for part in &entry.entity {
            let (place, name) = match (part.entity_type.as_str(), part.entity_name.as_deref()) {
                ("user", name) => (&mut entity.user, name.map(str::to_owned)),
                ("client-id", name) => (&mut entity.client_id, name.map(str::to_owned)),
                ("ip", None) => (&mut entity.ip, None),
                ("ip", Some(name)) => (&mut entity.ip, Some(acl_matching::address(name)?.to_string())),
                _ => return None,
            };
            *place = Some(name.map_or(EntityPart::Default, EntityPart::Named));
        }
        (entity != QuotaEntity::default()).then_some((entity, &entry.values))
    });
    let limits = entries.flat_map(|(entity, values)| {
        values.iter().filter_map(move |value| {
            Some((entity.clone(), QuotaKey::parse(&value.key)?, QuotaLimit::new(value.value)?))
        })
    });
    limits.collect()
}
