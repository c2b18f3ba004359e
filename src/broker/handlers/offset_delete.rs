//! OffsetDelete: deletes committed offsets of a group (KIP-496). This handler refuses topics that the client may not
//! read, and partitions that do not exist.

use super::support::group_client::{check, client};
use super::support::response_of::response_of;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestPartition;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};
use std::collections::HashMap;
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    image: &ClusterImage,
    mut request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let group = request.group_id.clone();
    if let Err(code) = check(context, Operation::Delete, &group) {
        return OffsetDeleteResponse::default().with_error_code(code.code());
    }
    let mut unknown = Vec::new();
    for topic in &mut request.topics {
        groups.shard().runtime.yield_if_due().await;
        if let Err(code) = context.rights.check(Operation::Read, Resource::Topic(&topic.name)) {
            unknown.push(refused(topic.name.clone(), &std::mem::take(&mut topic.partitions), code));
            continue;
        }
        let known = image.topic(&topic.name);
        let (existing, missing) = std::mem::take(&mut topic.partitions)
            .into_iter()
            .partition(|p| known.is_some_and(|known| known.partition(p.partition_index).is_some()));
        topic.partitions = existing;
        if !missing.is_empty() {
            unknown.push(refused(topic.name.clone(), &missing, ErrorCode::UnknownTopicOrPartition));
        }
    }
    let result = groups.call(&group, &client(context), Request::OffsetDelete(request)).await;
    match response_of!(result, groups::OffsetDelete) {
        // With an error of the whole group, the response has no partitions.
        Ok(response) if response.error_code != ErrorCode::None.code() => response,
        Ok(mut response) => {
            let mut places: HashMap<_, _> = response.topics.iter().map(|topic| topic.name.clone()).zip(0..).collect();
            for refused in unknown {
                let at = *places.entry(refused.name.clone()).or_insert(response.topics.len());
                match response.topics.get_mut(at) {
                    Some(topic) => topic.partitions.extend(refused.partitions),
                    None => response.topics.push(refused),
                }
                groups.shard().runtime.yield_if_due().await;
            }
            response
        }
        Err(code) => OffsetDeleteResponse::default().with_error_code(code.code()),
    }
}

fn refused(name: TopicName, partitions: &[OffsetDeleteRequestPartition], code: ErrorCode) -> OffsetDeleteResponseTopic {
    let refused = partitions.iter().map(|p| {
        let partition = OffsetDeleteResponsePartition::default().with_partition_index(p.partition_index);
        partition.with_error_code(code.code())
    });
    OffsetDeleteResponseTopic::default().with_name(name).with_partitions(refused.collect())
}
