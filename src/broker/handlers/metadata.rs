//! Metadata: brokers, topics and partitions. Creates missing topics that a client names, if `auto.create.topics.enable`
//! and the client's rights allow that. Clients do not learn whether topics exist that they may not describe. There may be a
//! million partitions, so other requests are served in between.

use super::support::auto_topic_creation::MissingTopics;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_cluster::settings::cluster_values;
use coreline_config::keys;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::local_schema_logs::is_local_log;
use coreline_formats::protocol::codec::{LastArray, text};
use coreline_formats::protocol::{ResponseFrame, topic_name};
use coreline_io::Runtime;
use coreline_node::Shard;
use coreline_node::cores::pauses::Pauses;
use coreline_node::net::{Close, RequestContext};
use coreline_node::requests::client_view::ClientView;
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The value if the client did not ask for authorized operations.
pub(crate) const NO_OPERATIONS: i32 = i32::MIN;

/// The first version whose clients know `LISTENER_NOT_FOUND`.
const LISTENER_NOT_FOUND: i16 = 6;
/// The first version that names replicas on brokers which clients cannot reach.
const ALL_REPLICAS: i16 = 1;

/// The topics that a request asks for.
enum Wanted {
    All,
    Some { names: BTreeSet<String>, ids: BTreeSet<TopicId> },
}

fn wanted(version: i16, topics: Option<Vec<MetadataRequestTopic>>) -> Result<Wanted, &'static str> {
    let topics = match topics {
        None if version == 0 => return Err("null topics in version 0"),
        None => return Ok(Wanted::All),
        // Version 0 has no null. There an empty list means all topics.
        Some(topics) if version == 0 && topics.is_empty() => return Ok(Wanted::All),
        Some(topics) => topics,
    };
    let (mut names, mut ids) = (BTreeSet::new(), BTreeSet::new());
    for topic in topics {
        match &topic.name {
            // An id takes precedence over a name: the Java client sends an id with an empty name.
            Some(name) if topic.topic_id.is_nil() => drop(names.insert(name.to_string())),
            Some(_) => drop(ids.insert(TopicId(topic.topic_id))),
            None if version < 10 => return Err("a topic's name is null"),
            None => drop(ids.insert(TopicId(topic.topic_id))),
        }
    }
    Ok(Wanted::Some { names, ids })
}

pub(super) async fn handle(
    shard: &Rc<Shard>,
    missing_topics: &Rc<MissingTopics>,
    context: &RequestContext,
    mut request: MetadataRequest,
) -> Result<ResponseFrame, Close> {
    let (version, rights) = (context.request.header.api_version, &context.rights);
    let (count, named) = (request.topics.as_ref().map_or(0, Vec::len), request.topics.take());
    let mut wanted = shard.off_core_if_many(count, move || wanted(version, named)).await.map_err(Close::because)?;
    let mut refused = BTreeMap::new();
    if let Wanted::Some { names, .. } = &mut wanted {
        let creates = request.allow_auto_topic_creation
            && shard
                .controller
                .look(|image| shard.config.effective(cluster_values(image), keys::AUTO_CREATE_TOPICS_ENABLE));
        refused = take_refused(&shard.runtime, names, rights, &shard.image(), creates).await;
        if creates {
            refused.extend(missing_topics.create(shard, &context.usage, names).await);
        }
        names.extend(refused.keys().cloned());
    }
    let image = shard.image();
    let view = ClientView::new(shard, &image, context.listener());
    let asked = request.include_topic_authorized_operations;
    let operations = |name: &str| if asked { rights.operations(Resource::Topic(name)) } else { NO_OPERATIONS };
    let found =
        |topic: &TopicImage| describe(&view, version, topic).with_topic_authorized_operations(operations(&topic.name));
    let mut topics = LastArray::default();
    match &wanted {
        Wanted::All => {
            for topic in image.visible_topics() {
                if rights.sees(Operation::Describe, Resource::Topic(&topic.name)) {
                    topics.extend(&context.request, &[found(topic)]);
                }
                shard.runtime.yield_if_due().await;
            }
        }
        Wanted::Some { names, ids } => {
            let by_name = names.iter().map(|name| match (refused.get(name), image.topic(name)) {
                (Some(ErrorCode::TopicAuthorizationFailed), _) => missing_name(name, &refused),
                // As in Kafka, the client learns what it may do with a topic that does not exist, too.
                (_, None) => missing_name(name, &refused).with_topic_authorized_operations(operations(name)),
                (_, Some(topic)) => found(topic),
            });
            let by_id = ids.iter().map(|id| match image.visible_topic_by_id(*id) {
                Some(topic) => match rights.check(Operation::Describe, Resource::Topic(&topic.name)) {
                    Ok(()) => found(topic),
                    Err(code) => refused_id(version, *id, code),
                },
                // An entry with neither an id nor a name is invalid.
                None if id.0.is_nil() => refused_id(version, *id, ErrorCode::InvalidRequest),
                None => refused_id(version, *id, ErrorCode::UnknownTopicId),
            });
            for topic in by_name.chain(by_id) {
                topics.extend(&context.request, &[topic]);
                shard.runtime.yield_if_due().await;
            }
        }
    }
    shard.off_core_if_many(count, move || drop((wanted, refused))).await;
    let operations = cluster_operations(rights, request.include_cluster_authorized_operations);
    let response = cluster(&view, &image).with_cluster_authorized_operations(operations);
    Ok(topics.end(&context.request, &response))
}

/// Removes the names of topics that the client may not describe, and of those that are missing and that the client may
/// not create. Returns them with their error.
async fn take_refused(
    tasks: &Runtime,
    names: &mut BTreeSet<String>,
    rights: &Rights,
    image: &ClusterImage,
    creates: bool,
) -> BTreeMap<String, ErrorCode> {
    let may_create_all = !creates || rights.sees(Operation::Create, Resource::Cluster);
    let check = |name: &str| {
        rights.check(Operation::Describe, Resource::Topic(name))?;
        let exists = may_create_all || image.topic(name).is_some();
        if exists { Ok(()) } else { rights.check(Operation::Create, Resource::Topic(name)) }
    };
    let (pauses, mut refused) = (Pauses::new(tasks), BTreeMap::new());
    for name in names.iter() {
        refused.extend(check(name).err().map(|code| (name.clone(), code)));
        pauses.step().await;
    }
    for name in refused.keys() {
        names.remove(name);
        pauses.step().await;
    }
    refused
}

/// Returns the bit field of what the client may do with the cluster, if the client has asked for it. Who may not
/// describe the cluster gets none.
pub(super) fn cluster_operations(rights: &Rights, asked: bool) -> i32 {
    match asked {
        false => NO_OPERATIONS,
        true if rights.may(Operation::Describe, Resource::Cluster) => rights.operations(Resource::Cluster),
        true => 0,
    }
}

fn missing_name(name: &str, refused: &BTreeMap<String, ErrorCode>) -> MetadataResponseTopic {
    let is_hidden = refused.get(name) == Some(&ErrorCode::TopicAuthorizationFailed);
    let error = if !is_hidden && topic_name::check(name).is_err() {
        ErrorCode::InvalidTopicException
    } else {
        // Another client may have created the topic meanwhile, and deleted it again.
        match refused.get(name) {
            Some(ErrorCode::TopicAlreadyExists) | None => ErrorCode::UnknownTopicOrPartition,
            Some(code) => *code,
        }
    };
    let topic = MetadataResponseTopic::default().with_error_code(error.code()).with_name(Some(text(name).into()));
    topic.with_topic_authorized_operations(NO_OPERATIONS)
}

/// Returns the answer for a topic by id. It has no name.
fn refused_id(version: i16, id: TopicId, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error.code())
        .with_name((version < 12).then(|| text("").into()))
        .with_topic_id(id.0)
        .with_topic_authorized_operations(NO_OPERATIONS)
}

fn describe(view: &ClientView<'_>, version: i16, topic: &TopicImage) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter().enumerate().map(|(index, partition)| {
        let is_offline = view.is_on_offline_disk(topic.partition_id(index));
        let (error, leader) = match view.leader(partition) {
            _ if is_offline => (ErrorCode::LeaderNotAvailable, -1),
            Ok(leader) => (ErrorCode::None, leader.id.0),
            Err(ErrorCode::ListenerNotFound) if version < LISTENER_NOT_FOUND => (ErrorCode::LeaderNotAvailable, -1),
            Err(code) => (code, -1),
        };
        let ids = |of: &[BrokerId]| {
            if version < ALL_REPLICAS { view.reachable_ids(partition, of) } else { view.ids(partition, of) }
        };
        let (replicas, in_sync) = (ids(&partition.replicas), ids(&partition.isr));
        let is_complete = replicas.len() == partition.replicas.len() && in_sync.len() == partition.isr.len();
        let error = if is_complete || error.is_error() { error } else { ErrorCode::ReplicaNotAvailable };
        MetadataResponsePartition::default()
            .with_error_code(error.code())
            .with_partition_index(index as i32)
            .with_leader_id(leader.into())
            .with_leader_epoch(partition.leader_epoch.0)
            .with_replica_nodes(replicas)
            .with_isr_nodes(in_sync)
            .with_offline_replicas(if is_offline {
                view.ids(partition, &partition.replicas)
            } else {
                view.offline(partition)
            })
    });
    MetadataResponseTopic::default()
        .with_name(Some(text(&topic.name).into()))
        .with_topic_id(topic.id.0)
        .with_is_internal(topic.internal || is_local_log(&topic.name))
        .with_partitions(partitions.collect())
}

/// Returns a response with the brokers, the cluster id and the controller.
///
/// While no broker serves clients, as when all of them stop, it names the fenced ones: librdkafka forgets every broker
/// that a response leaves out, and would never connect again if that were all.
fn cluster(view: &ClientView<'_>, image: &ClusterImage) -> MetadataResponse {
    let fenced = if view.brokers.is_empty() { view.fenced() } else { Vec::new() };
    let brokers = view.brokers.iter().chain(&fenced).map(|broker| {
        MetadataResponseBroker::default()
            .with_node_id(broker.id.0.into())
            .with_host(text(&broker.host))
            .with_port(i32::from(broker.port))
            .with_rack(broker.rack.as_deref().map(text))
    });
    MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(text(&image.cluster_id)))
        .with_controller_id(view.controller())
}
