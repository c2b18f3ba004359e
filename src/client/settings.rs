//! The values in effect, and changes, of the settings of topics, brokers and other resources.

use super::str_bytes;
use super::topic_changes::Mode;
use coreline_config::{Source, in_effect};
use coreline_connection::{Client, ClientResult};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Setting;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;

pub use coreline_config::resource_type::{BROKER, TOPIC};

const SET: i8 = 0;
const DELETE: i8 = 1;

/// Gives the described settings of a broker the values in effect. As in Kafka, DescribeConfigs tells only what is set under each
/// name, so `log.retention.ms` has no value although `log.retention.hours` has one, and that has one although it is overridden.
pub fn show_in_effect(settings: &mut [Setting]) {
    let find = |source: Source, name: &str| {
        let found = settings.iter().find(|one| one.name.as_str() == name && one.config_source == source.wire());
        found?.value.as_deref()
    };
    let effects: Vec<_> = settings.iter().map(|one| in_effect(&one.name, find)).collect();
    for (setting, effect) in settings.iter_mut().zip(effects) {
        if let Some(effect) = effect {
            (setting.value, setting.config_source) = (Some(str_bytes(&effect.value)), effect.source.wire());
        }
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_unit_shows_the_value_in_effect() {
        let shown = |ms: Option<&str>, source: Source| {
            let setting = |name: &str, value: Option<&str>, source: Source| {
                let named = Setting::default().with_name(str_bytes(name));
                named.with_value(value.map(str_bytes)).with_config_source(source.wire())
            };
            let mut all = [
                setting("log.retention.ms", ms, source),
                setting("log.retention.hours", Some("48"), Source::StaticBroker),
                setting("log.roll.ms", None, Source::Default),
            ];
            show_in_effect(&mut all);
            all.map(|one| format!("{} from {}", one.value.as_deref().unwrap_or("none"), one.config_source))
        };
        assert_eq!(shown(None, Source::Default), ["172800000 from 4", "48 from 4", "604800000 from 5"]);
        assert_eq!(shown(Some("1800000"), Source::DynamicDefaultBroker)[..2], ["1800000 from 3", "0.5 from 3"]);
        assert_eq!(shown(Some("-1"), Source::DynamicBroker)[..2], ["-1 from 2", "-1 from 2"]);
    }
}
