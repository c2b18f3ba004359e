//! Copies the settings of the groups whose offsets follow the source, and finds those that would not work here.

use super::Mirrors;
use super::commands::SUBMIT_TIMEOUT_MS;
use super::offsets_state::Group;
use super::source_client::{Listing, Source};
use super::topic_and_settings_sync::TOPICS_AT_ONCE;
use crate::states::{Finding, Item, State, States};
use coreline_cluster::controller::commands::{ConfigChange, ResourceRef};
use coreline_cluster::controller::mirrors::Link;
use coreline_cluster::controller::{Command, Outcome};
use coreline_cluster::settings::dynamic_values;
use coreline_config::keys::{self, ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX};
use coreline_config::resource_type::GROUP;
use coreline_config::share_keys::{DEAD_LETTER_ENABLE, DEAD_LETTER_TOPIC};
use coreline_config::{AlterOperation, Scope, alter, validate_group};
use coreline_formats::Error;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use std::collections::BTreeMap;

/// The `config_source` of a setting that a group has of its own.
const GROUP_CONFIG: i8 = 8;

/// The settings of a group at the source.
pub(super) struct GroupSettings<'g> {
    pub(super) group: &'g Group,
    /// Those that this cluster supports; `None` if the source does not tell them.
    pub(super) supported: Option<BTreeMap<String, String>>,
    /// Why the group would not work here as it does there.
    pub(super) flaw: Option<String>,
}

fn setting((key, value): (&String, &String)) -> (String, AlterOperation, Option<String>) {
    (key.clone(), AlterOperation::Set, Some(value.clone()))
}

impl Mirrors {
    pub(super) async fn read_group_settings<'g>(
        &self,
        (link, source): (&Link, &Source),
        groups: &[&'g Group],
    ) -> Result<Vec<GroupSettings<'g>>, Error> {
        let mut all = Vec::new();
        if !source.has_group_settings() {
            return Ok(all);
        }
        for some in groups.chunks(TOPICS_AT_ONCE) {
            let resource = DescribeConfigsResource::default().with_resource_type(GROUP).with_configuration_keys(None);
            let resources = some.iter().map(|group| resource.clone().with_resource_name(text(&group.id))).collect();
            let results = source.call_any(&DescribeConfigsRequest::default().with_resources(resources)).await?.results;
            let image = self.shard.image();
            for group in some.iter().copied() {
                let Some(result) = results.iter().find(|it| it.error_code == 0 && *it.resource_name == *group.id)
                else {
                    // The settings of other groups only tune their timeouts.
                    let flaw = group.is_share.then(|| "the mirror lacks DescribeConfigs on it".to_owned());
                    all.push(GroupSettings { group, supported: None, flaw });
                    continue;
                };
                let own = result.configs.iter().filter(|config| config.config_source == GROUP_CONFIG);
                let (mut supported, others): (BTreeMap<_, _>, _) = own
                    .filter_map(|config| Some((config.name.to_string(), config.value.as_deref()?.to_owned())))
                    .partition(|(key, value)| alter(Scope::Group, &BTreeMap::new(), &[setting((key, value))]).is_ok());
                // Kafka cannot have these, so they are this cluster's own.
                let is_kafka = !result.configs.iter().any(|config| config.name.starts_with("coreline."));
                let here = image.group_configs.get(&group.id).cloned().unwrap_or_default();
                supported.extend(here.into_iter().filter(|(key, _)| is_kafka && key.starts_with("coreline.")));
                // It only chooses the thread on which Kafka assigns partitions.
                let flaw = match others.iter().find(|(key, _)| !key.ends_with(".assignor.offload.enable")) {
                    Some((key, value)) => Some(format!("{key}={value} is not supported")),
                    None => self.flaw_of_group((link, source), &supported).await?,
                };
                all.push(GroupSettings { group, supported: Some(supported), flaw });
            }
        }
        Ok(all)
    }

    /// Returns why a group with these settings would not work here as it does at the source.
    async fn flaw_of_group(
        &self,
        (link, source): (&Link, &Source),
        own: &BTreeMap<String, String>,
    ) -> Result<Option<String>, Error> {
        let (image, config) = (self.shard.image(), &self.shard.config);
        if let Err(error) = validate_group(config, own) {
            return Ok(Some(error.to_string()));
        }
        let Some(name) = own.get(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty()) else { return Ok(None) };
        let (prefix, is_true) = (config.get(ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX), |it: &String| {
            it.trim().eq_ignore_ascii_case("true")
        });
        let create = format!("and does not exist here: create it with {DEAD_LETTER_ENABLE}=true");
        let why = match image.topic(name) {
            _ if !name.starts_with(&prefix) => {
                Some(format!("must begin with \"{prefix}\", see {ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX}"))
            }
            Some(topic) if topic.configs.get(DEAD_LETTER_ENABLE).is_some_and(is_true) => None,
            Some(_) => Some(format!("must have {DEAD_LETTER_ENABLE}=true")),
            None if config.effective(
                dynamic_values(&image, self.shard.node_id()),
                keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE,
            ) =>
            {
                None
            }
            None if States::new(&image, link)?.of(&Item::Topic(name.clone()), Finding::Nothing) == State::Excluded => {
                Some(format!("is in no mirror, {create}"))
            }
            None => {
                let there = source.metadata(Listing::Named(&[name.as_str().into()])).await?.topics;
                there
                    .get(name)
                    .is_none_or(|it| it.leaders.is_empty())
                    .then(|| format!("is not at the source, {create}"))
            }
        };
        Ok(why.map(|why| format!("its dead-letter topic {name} {why}")))
    }

    pub(super) async fn copy_group_settings(&self, all: &[GroupSettings<'_>]) -> Result<(), Error> {
        let (image, none) = (self.shard.image(), BTreeMap::new());
        let changes = Vec::from_iter(all.iter().filter_map(|GroupSettings { group, supported, .. }| {
            let wanted = supported.as_ref().filter(|it| *it != image.group_configs.get(&group.id).unwrap_or(&none))?;
            let (resource, operations) =
                (ResourceRef::Group(group.id.to_string()), wanted.iter().map(setting).collect());
            Some(ConfigChange { resource, operations, replace: true })
        }));
        for changes in changes.chunks(TOPICS_AT_ONCE).map(<[_]>::to_vec) {
            let command = Command::AlterConfigs { changes, validate_only: false };
            match self.shard.submit(command, Some(SUBMIT_TIMEOUT_MS)).await.map_err(|error| error.message)? {
                Outcome::Configs(results) => {
                    results.into_iter().try_for_each(|it| it.map_err(|error| error.message))?
                }
                other => unreachable!("expected an outcome for each group, got {other:?}"),
            }
        }
        Ok(())
    }
}
