//! AlterConfigs, the older API: replaces all settings of a resource.

use super::incremental_alter_configs::commit;
use super::support::config_resources::{changed_resource, repeated, validate_change};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::ConfigChange;
use coreline_config::{AlterOperation, alter};
use coreline_formats::error_code::CommandError;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use std::collections::{BTreeMap, BTreeSet};

/// Changes each resource independently.
pub(super) async fn handle(node: &MetadataAccess<'_>, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let repeated = repeated(request.resources.iter().map(|r| (r.resource_type, r.resource_name.as_str())));
    let mut changes = Vec::with_capacity(request.resources.len());
    for resource in &request.resources {
        changes.push(check(node, resource, &repeated));
        // There may be thousands, each with dozens of settings.
        node.runtime.yield_if_due().await;
    }
    let outcomes = commit(node, changes, request.validate_only).await;
    let answer = |(r, outcome): (&AlterConfigsResource, Result<(), CommandError>)| {
        let answer = AlterConfigsResourceResponse::default()
            .with_resource_type(r.resource_type)
            .with_resource_name(r.resource_name.clone());
        match outcome {
            Ok(()) => answer.with_error_message(None),
            Err(error) => answer.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
        }
    };
    AlterConfigsResponse::default().with_responses(request.resources.iter().zip(outcomes).map(answer).collect())
}

fn check(
    node: &MetadataAccess<'_>,
    asked: &AlterConfigsResource,
    repeated: &BTreeSet<(i8, &str)>,
) -> Result<ConfigChange, CommandError> {
    let resource = changed_resource(node, asked.resource_type, asked.resource_name.as_str(), repeated)?;
    let set =
        |c: &AlterableConfig| (c.name.to_string(), AlterOperation::Set, c.value.as_ref().map(ToString::to_string));
    let operations: Vec<_> = asked.configs.iter().map(set).collect();
    let values = alter(resource.scope(), &BTreeMap::new(), &operations)?;
    validate_change(node, &node.image(), &resource, BTreeMap::new(), values)?;
    Ok(ConfigChange { resource, operations, replace: true })
}
