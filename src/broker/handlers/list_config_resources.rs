//! ListConfigResources: the names of all resources that have a configuration (KIP-1142).

use super::support::config_resources::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_node::Shard;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Lists the resources. Version 0 is ListClientMetricsResources and asks for client metrics only.
pub(super) async fn handle(
    shard: &Rc<Shard>,
    context: &RequestContext,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    if let Err(code) = context.rights.check(Operation::DescribeConfigs, Resource::Cluster) {
        return ListConfigResourcesResponse::default().with_error_code(code.code());
    }
    let kinds = if context.request.header.api_version == 0 {
        vec![CLIENT_METRICS]
    } else if request.resource_types.is_empty() {
        vec![TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP]
    } else {
        request.resource_types
    };
    let image = shard.image();
    let mut found = Vec::new();
    for kind in kinds.into_iter().gather::<BTreeSet<i8>>() {
        let names: Vec<String> = match kind {
            TOPIC => image.visible_topics().map(|t| t.name.to_string()).collect(),
            BROKER | BROKER_LOGGER => shard
                .advertised_brokers(&image, context.listener(), false)
                .iter()
                .map(|broker| broker.id.0.to_string())
                .collect(),
            GROUP => image.group_configs.keys().map(ToString::to_string).collect(),
            CLIENT_METRICS => image.client_metrics_configs.keys().map(ToString::to_string).collect(),
            _ => return ListConfigResourcesResponse::default().with_error_code(ErrorCode::UnsupportedVersion.code()),
        };
        let one = |name: String| ConfigResource::default().with_resource_name(text(&name)).with_resource_type(kind);
        found.extend(names.into_iter().map(one));
    }
    ListConfigResourcesResponse::default().with_config_resources(found)
}
