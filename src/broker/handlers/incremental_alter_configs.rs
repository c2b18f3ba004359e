//! IncrementalAlterConfigs: sets, deletes, appends to and subtracts from single settings (KIP-339), and changes log
//! levels (KIP-412).

use super::support::config_resources::{
    BROKER_LOGGER, changed_resource, check_change, own_values, repeated, validate_change,
};
use super::support::metadata_access::MetadataAccess;
use super::support::{broker_loggers, key_store_changes};
use coreline_cluster::controller::commands::{ConfigChange, ResourceRef};
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_config::share_keys::DEAD_LETTER_TOPIC;
use coreline_config::{AlterOperation, Unused, alter, unused_settings};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use std::collections::BTreeSet;

/// Changes each resource independently.
pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let resources = &request.resources;
    let repeated = repeated(resources.iter().map(|r| (r.resource_type, r.resource_name.as_str())));
    let mut changes = Vec::with_capacity(resources.len());
    for resource in resources.iter().filter(|resource| resource.resource_type != BROKER_LOGGER) {
        changes.push(check(node, resource, &repeated));
        // MirrorMaker sends all settings of all topics in one request.
        node.runtime.yield_if_due().await;
    }
    let mut outcomes = commit(node, changes, request.validate_only).await.into_iter();
    let answer = |r: &AlterConfigsResource| {
        let outcome = match r.resource_type {
            // Log levels need no controller, so they can be changed while there is none.
            BROKER_LOGGER => check_change(node, BROKER_LOGGER, &r.resource_name, &repeated)
                .and_then(|()| broker_loggers::alter(node, &r.resource_name, &r.configs, request.validate_only)),
            _ => outcomes.next().expect("one outcome for each change"),
        };
        let answer = AlterConfigsResourceResponse::default()
            .with_resource_type(r.resource_type)
            .with_resource_name(r.resource_name.clone());
        match outcome {
            Ok(()) => answer.with_error_message(None),
            Err(error) => answer.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
        }
    };
    IncrementalAlterConfigsResponse::default().with_responses(resources.iter().map(answer).collect())
}

fn check(
    node: &MetadataAccess<'_>,
    asked: &AlterConfigsResource,
    repeated: &BTreeSet<(i8, &str)>,
) -> Result<ConfigChange, CommandError> {
    let resource = changed_resource(node, asked.resource_type, asked.resource_name.as_str(), repeated)?;
    let image = node.image();
    let own = own_values(&image, &resource);
    let operation = |c: &AlterableConfig| match AlterOperation::from_wire(c.config_operation) {
        Some(operation) => Ok((c.name.to_string(), operation, c.value.as_ref().map(ToString::to_string))),
        None => {
            let message = format!("Unknown operation type {} for {}", c.config_operation, c.name.as_str());
            Err(CommandError::new(ErrorCode::InvalidRequest, message))
        }
    };
    let operations = asked.configs.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    // The newest value of a list may be unknown here: the active controller checks what it becomes.
    let others: Vec<_> = operations.iter().filter(|(_, operation, _)| !operation.changes_list()).cloned().collect();
    let values = alter(resource.scope(), &own, &others)?;
    validate_change(node, &image, &resource, own, values)?;
    Ok(ConfigChange { resource, operations, replace: false })
}

/// Submits the valid changes. The outcomes are in the order of `checked`; a refused change keeps its place.
pub(super) async fn commit(
    node: &MetadataAccess<'_>,
    mut checked: Vec<Result<ConfigChange, CommandError>>,
    validate_only: bool,
) -> Vec<Result<(), CommandError>> {
    for one in &mut checked {
        if let Ok(change @ ConfigChange { resource: ResourceRef::Broker(Some(_)), .. }) = &*one
            && let Err(error) = Box::pin(key_store_changes::check(node, change)).await
        {
            *one = Err(error);
        }
    }
    let changes: Vec<ConfigChange> = checked.iter().filter_map(|change| change.as_ref().ok().cloned()).collect();
    if changes.is_empty() {
        return checked.into_iter().map(|refused| refused.map(drop)).collect();
    }
    let must_reach_all = !validate_only && changes.iter().any(sets_dead_letter_topic);
    let submitted = match node.controller.submit(Command::AlterConfigs { changes, validate_only }).await {
        Ok(Outcome::Configs(results)) => Ok(results),
        Ok(other) => unreachable!("expected an outcome for each change, got {other:?}"),
        Err(error) => Err(error),
    };
    // A broker that has just been cut off goes on dropping the group's records until its lease ends.
    if must_reach_all && submitted.is_ok() && node.image().brokers.keys().any(|id| *id != node.node_id()) {
        node.runtime.sleep(coreline_node::leader_lease::duration(node.config)).await;
    }
    let mut results = submitted.map(Vec::into_iter);
    let outcome = |change: Result<ConfigChange, CommandError>| {
        let change = change?;
        results.as_mut().map_err(|error| error.clone())?.next().expect("one outcome for each change")?;
        if !validate_only && matches!(change.resource, ResourceRef::Broker(_)) {
            key_store_changes::reload(node, &change);
            warn_of_unused(change);
        }
        Ok(())
    };
    checked.into_iter().map(outcome).collect()
}

/// Returns true if a change names a dead-letter topic, even the present one: it may repeat a request that has timed out.
fn sets_dead_letter_topic(change: &ConfigChange) -> bool {
    change.operations.iter().any(|(key, operation, value)| {
        key == DEAD_LETTER_TOPIC
            && *operation == AlterOperation::Set
            && value.as_ref().is_some_and(|name| !name.is_empty())
    })
}

/// Names the settings of a change that have no effect, as the startup does for those of the configuration file.
fn warn_of_unused(change: ConfigChange) {
    let set = change.operations.into_iter().filter(|(_, operation, _)| *operation == AlterOperation::Set);
    let settings: Vec<(String, String)> = set.filter_map(|(key, _, value)| Some((key, value?))).collect();
    for Unused { key, why } in unused_settings(&settings) {
        tracing::warn!("a client has set {key:?}, which has no effect: {why}");
    }
}
