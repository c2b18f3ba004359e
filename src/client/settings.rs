//! Changes of the settings of topics, brokers and other resources.

use super::str_bytes;
use super::topic_changes::Mode;
use coreline_connection::{Client, ClientResult};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;

pub use coreline_config::resource_type::{BROKER, TOPIC};

const SET: i8 = 0;
const DELETE: i8 = 1;

/// Gives settings of a resource other values; `None` resets a setting to its default. Returns the broker's answer if it
/// refuses that.
pub fn change_settings<'a>(
    client: &mut Client,
    kind: i8,
    name: &str,
    changes: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    mode: Mode,
) -> ClientResult<Option<AlterConfigsResourceResponse>> {
    let change = |(key, value): (&str, Option<&str>)| {
        let operation = if value.is_some() { SET } else { DELETE };
        let config = AlterableConfig::default().with_name(str_bytes(key)).with_config_operation(operation);
        config.with_value(value.map(str_bytes))
    };
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(str_bytes(name));
    let resource = resource.with_configs(changes.map(change).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = client.call(&request.with_validate_only(mode == Mode::ValidateOnly))?;
    Ok(response.responses.into_iter().find(|result| result.error_code != 0))
}
