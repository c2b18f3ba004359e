//! Copies the settings of the groups whose offsets follow the source.

use super::Mirrors;
use super::commands::SUBMIT_TIMEOUT_MS;
use super::offsets_state::Group;
use super::source_client::Source;
use super::topic_and_settings_sync::TOPICS_AT_ONCE;
use crate::host::MirrorHost;
use coreline_cluster::controller::commands::{ConfigChange, ResourceRef};
use coreline_cluster::controller::{Command, Outcome};
use coreline_config::resource_type::GROUP;
use coreline_config::{AlterOperation, Scope, alter};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use std::collections::BTreeMap;

/// The `config_source` of a setting that a group has of its own.
const GROUP_CONFIG: i8 = 8;

impl<H: MirrorHost> Mirrors<H> {
    /// Returns the groups whose settings the source does not tell, or this cluster does not all support.
    pub(super) async fn copy_group_settings<'g>(
        &self,
        source: &Source<H>,
        groups: &[&'g Group],
    ) -> Result<Vec<&'g Group>, String> {
        let mut incomplete = Vec::new();
        // Older brokers log an error for this kind of resource.
        if source.lacks(ApiKey::ShareGroupDescribe).or(source.lacks(ApiKey::DescribeConfigs)).is_some() {
            return Ok(incomplete);
        }
        for some in groups.chunks(TOPICS_AT_ONCE) {
            let resource = DescribeConfigsResource::default().with_resource_type(GROUP).with_configuration_keys(None);
            let resources = some.iter().map(|group| resource.clone().with_resource_name(text(&group.id))).collect();
            let results = source.call_any(&DescribeConfigsRequest::default().with_resources(resources)).await?.results;
            let (image, none, mut changes) = (self.host.image(), BTreeMap::new(), Vec::new());
            for group in some.iter().copied() {
                let Some(result) =
                    results.iter().find(|result| result.error_code == 0 && *result.resource_name == *group.id)
                else {
                    incomplete.push(group);
                    continue;
                };
                let own = result.configs.iter().filter(|config| config.config_source == GROUP_CONFIG);
                let (operations, unsupported): (Vec<_>, Vec<_>) = own
                    .map(|config| {
                        (config.name.to_string(), AlterOperation::Set, config.value.as_deref().map(str::to_owned))
                    })
                    .partition(|operation| alter(Scope::Group, &none, std::slice::from_ref(operation)).is_ok());
                incomplete.extend((!unsupported.is_empty()).then_some(group));
                let here = image.group_configs.get(&group.id).unwrap_or(&none);
                if here.len() != operations.len()
                    || operations.iter().any(|(key, _, value)| here.get(key) != value.as_ref())
                {
                    changes.push(ConfigChange {
                        resource: ResourceRef::Group(group.id.to_string()),
                        operations,
                        replace: true,
                    });
                }
            }
            if !changes.is_empty() {
                let outcome = self
                    .host
                    .submit(Command::AlterConfigs { changes, validate_only: false }, Some(SUBMIT_TIMEOUT_MS))
                    .await;
                match outcome.map_err(|error| error.message)? {
                    Outcome::Configs(results) => {
                        results.into_iter().try_for_each(|result| result.map_err(|error| error.message))?
                    }
                    other => unreachable!("expected an outcome for each group, got {other:?}"),
                }
            }
        }
        Ok(incomplete)
    }
}
