//! StreamsGroupHeartbeat: with this API a thread of a Kafka Streams application joins its group, stays in it, and leaves it
//! (KIP-1071). Missing internal topics are created here, with the rights and the quota of the client.

use super::create_topics;
use super::support::group_client::{client, record_shard};
use super::support::metadata_access::MetadataAccess;
use super::support::response_of::response_of;
use bytes::Bytes;
use coreline_cluster::controller::features::STREAMS_VERSION;
use coreline_coordinators::groups::Request;
use coreline_coordinators::groups::streams::HeartbeatResult;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::internal_topics::InternalKind;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::streams_group::{self, HeartbeatRequest, HeartbeatResponse, StatusCode, TopicInfo};
use coreline_formats::protocol::{ResponseFrame, topic_name};
use coreline_node::Shard;
use coreline_node::coordinator::groups::{Groups, require_feature};
use coreline_node::net::{Close, RequestContext};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use std::collections::BTreeSet;
use std::rc::Rc;

/// How long a heartbeat waits for new topics, so that its response can tell why they were refused.
const CREATED_WITHIN_MS: i32 = 1000;

pub(super) async fn handle(
    shard: &Rc<Shard>,
    groups: &Rc<Groups>,
    context: &RequestContext,
    body: Bytes,
) -> Result<ResponseFrame, Close> {
    let request = streams_group::parse_heartbeat(&context.request, &body).map_err(Close::because)?;
    let mut list = None;
    let response = match call(groups, context, request).await {
        Ok(HeartbeatResult { mut response, endpoints, topics_to_create }) => {
            if let Some(endpoints) = endpoints {
                list = Some(
                    streams_group::encode_list(endpoints.each(), async || shard.runtime.yield_if_due().await).await,
                );
            }
            if let Some(problem) = create(&MetadataAccess::of(shard, context), &topics_to_create).await {
                let code = StatusCode::MissingInternalTopics as i8;
                for status in response.status.iter_mut().filter(|status| status.status_code == code) {
                    status.status_detail = format!("{}; {problem}.", status.status_detail).into();
                }
            }
            response
        }
        Err(refused) => HeartbeatResponse::from(refused),
    };
    Ok(streams_group::respond(&context.request, |buf, version| response.put_with(buf, version, list.as_deref())))
}

async fn call(
    groups: &Rc<Groups>,
    context: &RequestContext,
    request: HeartbeatRequest,
) -> Result<HeartbeatResult, CommandError> {
    let failed = |code: ErrorCode| CommandError::new(code, code.text());
    let group = request.group_id.clone();
    record_shard(groups, context, &group);
    require_feature(groups, STREAMS_VERSION)?;
    context.rights.check(Operation::Read, Resource::Group(&group)).map_err(failed)?;
    let topics: BTreeSet<&str> = request.topology.iter().flat_map(|each| each.topics()).map(|name| &**name).gather();
    check_names(&topics)?;
    topics
        .iter()
        .try_for_each(|name| context.rights.check(Operation::Describe, Resource::Topic(name)))
        .map_err(failed)?;
    if group.is_empty() {
        // Another node may coordinate the group of this name, but none can use it.
        return Err(CommandError::new(ErrorCode::InvalidRequest, "GroupId can't be empty."));
    }
    let result = groups.call(&group, &client(context), Request::StreamsGroupHeartbeat(Box::new(request))).await;
    response_of!(result, groups::StreamsGroupHeartbeat).map_err(failed)
}

fn check_names(topics: &BTreeSet<&str>) -> Result<(), CommandError> {
    let those = |select: fn(&str) -> bool| topics.iter().copied().filter(|name| select(name)).collect::<Vec<_>>();
    let internal = those(|name| InternalKind::of(name) == Some(InternalKind::Coordinator));
    let invalid = those(|name| topic_name::check(name).is_err());
    let message = if !internal.is_empty() {
        format!("Use of Kafka internal topics {} in a Kafka Streams topology is prohibited.", internal.join(","))
    } else if !invalid.is_empty() {
        format!("Topic names {} are not valid topic names.", invalid.join(","))
    } else {
        return Ok(());
    };
    Err(CommandError::new(ErrorCode::StreamsInvalidTopology, message))
}

/// Creates internal topics, and returns what kept them from being created. As in Kafka, none is created unless the client
/// may create all of them.
async fn create(node: &MetadataAccess<'_>, topics: &[TopicInfo]) -> Option<String> {
    if topics.is_empty() {
        return None;
    }
    if !node.rights.sees(Operation::Create, Resource::Cluster) {
        let names = topics.iter().map(|topic| &*topic.name);
        let denied: Vec<&str> =
            names.filter(|name| !node.rights.may(Operation::Create, Resource::Topic(name))).collect();
        if !denied.is_empty() {
            return Some(format!("Unauthorized to CREATE on topics {}", denied.join(", ")));
        }
    }
    let request = CreateTopicsRequest::default().with_topics(topics.iter().map(creatable).collect());
    let results = create_topics::handle(node, request.with_timeout_ms(CREATED_WITHIN_MS)).await.topics;
    // Another member may have been faster.
    let harmless = [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(ErrorCode::code);
    let failed: Vec<_> = results.iter().filter(|topic| !harmless.contains(&topic.error_code)).collect();
    let first = failed.iter().take(3);
    let first = first.map(|topic| format!("{} ({})", *topic.name, topic.error_message.as_deref().unwrap_or_default()));
    let more = if failed.len() > 3 { format!(" and {} more", failed.len() - 3) } else { String::new() };
    (!failed.is_empty()).then(|| format!("Creation failed: {}{more}", first.collect::<Vec<_>>().join(", ")))
}

fn creatable(topic: &TopicInfo) -> CreatableTopic {
    let configs = topic.topic_configs.iter();
    let configs =
        configs.map(|c| CreatableTopicConfig::default().with_name(text(&c.key)).with_value(Some(text(&c.value))));
    CreatableTopic::default()
        .with_name(TopicName(text(&topic.name)))
        .with_num_partitions(topic.partitions)
        .with_replication_factor(if topic.replication_factor == 0 { -1 } else { topic.replication_factor })
        .with_configs(configs.collect())
}
