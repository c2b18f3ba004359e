//! Describes and changes the settings of a topic.

use super::caller::{Caller, incomplete};
use coreline_client::str_bytes;
use coreline_config::resource_type::TOPIC;
use coreline_rest_messages::ApiError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use serde::Deserialize;

const DESCRIBE_VERSION: i16 = 4;
const ALTER_VERSION: i16 = 1;

/// The change of one setting.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Change {
    pub(super) name: String,
    pub(super) value: Option<String>,
    pub(super) operation: Option<ChangeKind>,
}

/// The numbers are those of IncrementalAlterConfigs.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum ChangeKind {
    Set = 0,
    Delete = 1,
}

/// Returns all settings of a topic.
pub(super) async fn describe(caller: &Caller, topic: &str) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let resource = DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(str_bytes(topic));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)]);
    let response = caller.call_here(DESCRIBE_VERSION, request.with_include_synonyms(true)).await?;
    let result = response.results.into_iter().next().ok_or_else(incomplete)?;
    ApiError::check(result.error_code, result.error_message.as_deref()).map(|()| result.configs)
}

/// Applies all changes or none.
pub(super) async fn alter(
    caller: &Caller,
    topic: &str,
    changes: &[Change],
    validate_only: bool,
) -> Result<(), ApiError> {
    let change = |Change { name, value, operation }: &Change| {
        let config = AlterableConfig::default().with_name(str_bytes(name)).with_value(value.as_deref().map(str_bytes));
        config.with_config_operation(operation.unwrap_or(ChangeKind::Set) as i8)
    };
    let resource = AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(str_bytes(topic));
    let resources = vec![resource.with_configs(changes.iter().map(change).collect())];
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources).with_validate_only(validate_only);
    let response = caller.call_here(ALTER_VERSION, request).await?;
    let result = response.responses.first().ok_or_else(incomplete)?;
    ApiError::check(result.error_code, result.error_message.as_deref())
}

/// Returns Kafka's name of the source of a value.
pub(super) const fn source_name(source: i8) -> &'static str {
    match source {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        _ => "UNKNOWN",
    }
}
