//! The values in effect, and changes, of the settings of topics, brokers and other resources.

use super::topic_changes::{Mode, check};
use super::{Admin, check_code, str_bytes};
use coreline_config::shared_defaults::BrokerDefaults;
use coreline_config::{Source, in_effect, keys, resource_type};
use coreline_connection::ClientResult;
use coreline_formats::Error;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult as Setting, DescribeConfigsResult,
};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest};
use std::collections::BTreeSet;

const SET: i8 = 0;
const DELETE: i8 = 1;
/// The topics in one request of [`Admin::settings_of_topics`]. Each takes about 3 KiB in the response.
const TOPICS_MAX: usize = 500;

/// A type of resource that has settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Topic,
    /// A broker or, with the empty name, the defaults of all brokers.
    Broker,
    BrokerLogger,
    ClientMetrics,
    Group,
}

impl Kind {
    const fn wire(self) -> i8 {
        match self {
            Self::Topic => resource_type::TOPIC,
            Self::Broker => resource_type::BROKER,
            Self::BrokerLogger => resource_type::BROKER_LOGGER,
            Self::ClientMetrics => resource_type::CLIENT_METRICS,
            Self::Group => resource_type::GROUP,
        }
    }
}

/// What a broker adds to the value of each setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extra {
    Nothing,
    Synonyms,
    Documentation,
}

/// The changes of one resource.
#[derive(Clone, Debug)]
pub struct Alteration<'a> {
    pub name: &'a str,
    /// Keys with their new values; `None` resets a setting to its default.
    pub changes: Vec<(&'a str, Option<&'a str>)>,
}

impl Admin<'_> {
    /// Describes the settings of resources: these `keys`, or all if the list is missing or empty.
    pub fn describe_configs(
        &mut self,
        kind: Kind,
        names: &[impl AsRef<str>],
        keys: Option<&[&str]>,
        extra: Extra,
    ) -> ClientResult<Vec<DescribeConfigsResult>> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind.wire())
            .with_configuration_keys(keys.map(|keys| keys.iter().copied().map(str_bytes).collect()));
        let resources = names.iter().map(|name| resource.clone().with_resource_name(str_bytes(name.as_ref())));
        let request = DescribeConfigsRequest::default()
            .with_resources(resources.collect())
            .with_include_synonyms(extra == Extra::Synonyms)
            .with_include_documentation(extra == Extra::Documentation);
        Ok(self.client.call(&request)?.results)
    }

    /// Asks for the settings that all brokers should share. A broker with another id refuses.
    pub fn broker_defaults(&mut self, id: i32) -> Result<BrokerDefaults, Error> {
        BrokerDefaults::from_response(&self.client.call(&BrokerDefaults::request(id))?)
    }

    /// Describes all settings of one resource, with their synonyms. The caller checks the error code.
    pub fn describe_resource(&mut self, kind: Kind, name: &str) -> Result<DescribeConfigsResult, Error> {
        let mut results = self.describe_configs(kind, &[name], Some(&[]), Extra::Synonyms)?;
        Ok(results.pop().ok_or("the DescribeConfigs response is empty")?)
    }

    /// Returns the settings of a resource, ordered by key.
    pub fn settings(&mut self, kind: Kind, name: &str) -> Result<Vec<Setting>, Error> {
        let mut found = self.describe_resource(kind, name)?;
        check_code(found.error_code, found.error_message.as_ref())?;
        found.configs.order_by(|a, b| a.name.cmp(&b.name));
        Ok(found.configs)
    }

    /// Returns the `cleanup.policy` of a topic.
    pub fn cleanup_policy(&mut self, topic: &str) -> Result<String, Error> {
        let policy = self
            .settings(Kind::Topic, topic)?
            .into_iter()
            .find(|one| one.name.as_str() == keys::topic::CLEANUP_POLICY.name);
        Ok(policy.map(|policy| key_and_value(&policy).1).unwrap_or_default())
    }

    /// Passes the settings of each topic that exists to `take`: all, or these `keys` with their synonyms.
    pub fn settings_of_topics(
        &mut self,
        names: &[&str],
        keys: Option<&[&str]>,
        mut take: impl FnMut(&str, &[Setting]),
    ) -> Result<(), Error> {
        let extra = if keys.is_some() { Extra::Synonyms } else { Extra::Nothing };
        for some in names.chunks(TOPICS_MAX) {
            for found in self.describe_configs(Kind::Topic, some, keys, extra)? {
                if found.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                    check(&found.resource_name, found.error_code, found.error_message.as_ref())?;
                    take(&found.resource_name, &found.configs);
                }
            }
        }
        Ok(())
    }

    /// Returns the names of all resources of a type that have settings.
    pub fn configured(&mut self, kind: Kind) -> Result<BTreeSet<String>, Error> {
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![kind.wire()]);
        Ok(self.client.call(&request)?.config_resources.iter().map(|r| r.resource_name.to_string()).gather())
    }

    /// Changes the settings of several resources. Returns the result of each.
    pub fn alter_configs(
        &mut self,
        kind: Kind,
        alterations: &[Alteration<'_>],
        mode: Mode,
    ) -> ClientResult<Vec<AlterConfigsResourceResponse>> {
        let change = |&(key, value): &(&str, Option<&str>)| {
            let operation = if value.is_some() { SET } else { DELETE };
            let config = AlterableConfig::default().with_name(str_bytes(key)).with_config_operation(operation);
            config.with_value(value.map(str_bytes))
        };
        let resource = |alteration: &Alteration<'_>| {
            AlterConfigsResource::default()
                .with_resource_type(kind.wire())
                .with_resource_name(str_bytes(alteration.name))
                .with_configs(alteration.changes.iter().map(change).collect())
        };
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(alterations.iter().map(resource).collect())
            .with_validate_only(mode == Mode::ValidateOnly);
        Ok(self.client.call(&request)?.responses)
    }

    /// Gives settings of a resource other values; `None` resets a setting to its default. Returns the broker's response if it
    /// refuses that.
    pub fn change_settings<'a>(
        &mut self,
        kind: Kind,
        name: &str,
        changes: impl Iterator<Item = (&'a str, Option<&'a str>)>,
        mode: Mode,
    ) -> ClientResult<Option<AlterConfigsResourceResponse>> {
        let changes: Vec<_> = changes.collect();
        let results = self.alter_configs(kind, &[Alteration { name, changes }], mode)?;
        Ok(results.into_iter().find(|result| result.error_code != 0))
    }
}

/// Returns the key and the value of a setting; an empty value if it has none.
pub fn key_and_value(setting: &Setting) -> (String, String) {
    (setting.name.to_string(), setting.value.as_deref().unwrap_or_default().to_owned())
}

/// True if the source of a value says that it was set on this entity, and is not inherited.
pub fn is_set_on_entity(kind: Kind, name: &str, source: i8) -> bool {
    match kind {
        Kind::Topic => source == 1,
        Kind::Broker if name.is_empty() => source == 3,
        Kind::Broker => source == 2,
        Kind::BrokerLogger => source == 6,
        Kind::ClientMetrics => source == 7,
        Kind::Group => source == 8,
    }
}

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
