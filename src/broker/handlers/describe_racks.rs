//! DescribeRacks, an API of Coreline: what the loss of each rack would mean, and where settings about racks are not met.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::rack_survey::survey;
use coreline_formats::protocol::describe_racks::{DescribeRacksRequest, DescribeRacksResponse};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;

pub(super) async fn handle(node: &MetadataAccess<'_>, request: DescribeRacksRequest) -> DescribeRacksResponse {
    if let Err(error) = node.rights.check(Operation::Describe, Resource::Cluster) {
        return DescribeRacksResponse { error_code: error.code(), ..DescribeRacksResponse::default() };
    }
    let (settings, rights) = (ElectionSettings::of_node(node.config), node.rights.of_client());
    let replicas = |image: &ClusterImage| image.brokers.keys().map(|id| image.replica_count(*id)).sum();
    let may_describe = move |topic: &str| {
        rights.as_ref().is_none_or(|rights| rights.allow(Operation::Describe, Resource::Topic(topic)))
    };
    node.list(replicas, move |image| survey(image, settings, request.named_max, may_describe)).await
}
