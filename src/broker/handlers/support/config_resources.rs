//! The resources that have configurations. The handlers that read and change configurations share this module.

use super::metadata_access::MetadataAccess;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::commands::ResourceRef;
use coreline_cluster::controller::default_replicas::{describe_for_broker, describe_for_topic};
use coreline_cluster::settings::dynamic_values;
use coreline_config::{
    CORDONED_KEY, ConfigError, Described, Source, backup, client_metrics, describe_broker, describe_group,
    describe_topic, is_only_for_all_brokers, tiering, validate_effective, validate_group,
};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::topic_name;
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, roles};
use std::collections::{BTreeMap, BTreeSet};

pub(in crate::handlers) use coreline_config::resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};

fn refuse<T>(code: ErrorCode, message: String) -> Result<T, CommandError> {
    Err(CommandError { code, message })
}

/// Checks that the client may do something with the settings of a resource. Those of brokers belong to the cluster.
pub(in crate::handlers) fn check_rights(
    node: &MetadataAccess<'_>,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), CommandError> {
    let resource = match kind {
        TOPIC => Resource::Topic(name),
        GROUP => Resource::Group(name),
        _ => Resource::Cluster,
    };
    let refused = |code| CommandError::new(code, resource.message());
    node.rights.check(operation, resource).map_err(refused)
}

/// Returns the resource that a request names. Refuses invalid names, other brokers, and types of resources without a
/// configuration.
pub(in crate::handlers) fn resource(
    node: &MetadataAccess<'_>,
    kind: i8,
    name: &str,
) -> Result<ResourceRef, CommandError> {
    match kind {
        TOPIC => match topic_name::check(name) {
            Ok(()) => Ok(ResourceRef::Topic(name.to_owned())),
            Err(error) => refuse(ErrorCode::InvalidTopicException, error.to_string()),
        },
        BROKER if name.is_empty() => Ok(ResourceRef::Broker(None)),
        BROKER => match name.parse::<i32>() {
            Ok(id) if node.node_of(BrokerId(id)) == node.node_id() => Ok(ResourceRef::Broker(Some(node.node_id()))),
            Ok(id) => {
                let here = node.config.node_id;
                let message = format!("Unexpected broker id, expected {here} or empty string, but received {id}");
                refuse(ErrorCode::InvalidRequest, message)
            }
            Err(_) => refuse(ErrorCode::InvalidRequest, format!("Broker id must be an integer, but it is: {name}")),
        },
        GROUP if name.is_empty() => {
            refuse(ErrorCode::InvalidRequest, "Default group resources are not allowed.".to_owned())
        }
        GROUP => Ok(ResourceRef::Group(name.to_owned())),
        // The other APIs have handled them before.
        BROKER_LOGGER => {
            refuse(ErrorCode::InvalidRequest, "Log levels can be changed only by IncrementalAlterConfigs.".to_owned())
        }
        CLIENT_METRICS if name.is_empty() => {
            refuse(ErrorCode::InvalidRequest, "Subscription name can't be empty".to_owned())
        }
        CLIENT_METRICS => Ok(ResourceRef::ClientMetrics(name.to_owned())),
        other => refuse(ErrorCode::InvalidRequest, format!("Unsupported resource type: {other}")),
    }
}

/// Refuses a change of the resources in `repeated`, which the request names more than once, and of those whose settings
/// the client may not change.
pub(in crate::handlers) fn check_change(
    node: &MetadataAccess<'_>,
    kind: i8,
    name: &str,
    repeated: &BTreeSet<(i8, &str)>,
) -> Result<(), CommandError> {
    if repeated.contains(&(kind, name)) {
        return refuse(ErrorCode::InvalidRequest, "Each resource must appear at most once.".to_owned());
    }
    check_rights(node, Operation::AlterConfigs, kind, name)
}

/// As [`resource`], for a change that passes [`check_change`].
pub(in crate::handlers) fn changed_resource(
    node: &MetadataAccess<'_>,
    kind: i8,
    name: &str,
    repeated: &BTreeSet<(i8, &str)>,
) -> Result<ResourceRef, CommandError> {
    check_change(node, kind, name, repeated)?;
    if kind == TOPIC && name.is_empty() {
        return refuse(ErrorCode::InvalidRequest, "Default topic resources are not allowed.".to_owned());
    }
    // A controller changes settings of every broker, also of one that does not start because of them.
    if let Some(id) = name.parse::<i32>().ok().map(BrokerId)
        && kind == BROKER
        && node.by_controller
    {
        if !node.image().brokers.contains_key(&id) {
            return refuse(ErrorCode::BrokerIdNotRegistered, format!("No broker with id {id} found."));
        }
        return Ok(ResourceRef::Broker(Some(id)));
    }
    resource(node, kind, name)
}

/// Returns the resources that a request names more than once.
pub(in crate::handlers) fn repeated<'a>(resources: impl Iterator<Item = (i8, &'a str)>) -> BTreeSet<(i8, &'a str)> {
    let mut seen = BTreeSet::new();
    resources.filter(|resource| !seen.insert(*resource)).gather()
}

/// Returns the settings made on the resource itself.
pub(in crate::handlers) fn own_values(image: &ClusterImage, resource: &ResourceRef) -> BTreeMap<String, String> {
    let own = match resource {
        ResourceRef::Topic(name) => image.topic(name).map(|topic| &topic.configs),
        ResourceRef::Group(id) => image.group_configs.get(id.as_str()),
        ResourceRef::ClientMetrics(name) => image.client_metrics_configs.get(name.as_str()),
        ResourceRef::Broker(id) => image.broker_configs.get(id),
    };
    own.cloned().unwrap_or_default()
}

/// Returns all keys of a resource with their values.
pub(in crate::handlers) fn describe(
    node: &MetadataAccess<'_>,
    image: &ClusterImage,
    resource: &ResourceRef,
) -> Result<Vec<Described>, CommandError> {
    let dynamic = dynamic_values(image, node.node_id());
    match resource {
        ResourceRef::Topic(name) => match image.topic(name) {
            Some(topic) => {
                let mut all = describe_topic(node.config, dynamic, &topic.configs);
                describe_for_topic(&mut all, topic.id, topic.partitions.first().map_or(0, |first| first.factor()));
                Ok(all)
            }
            None => refuse(ErrorCode::UnknownTopicOrPartition, no_topic(name)),
        },
        ResourceRef::Group(id) => {
            let own = image.group_configs.get(id.as_str());
            Ok(describe_group(node.config, own.unwrap_or(&BTreeMap::new())))
        }
        ResourceRef::ClientMetrics(_) => Ok(client_metrics::describe(&own_values(image, resource))),
        ResourceRef::Broker(Some(_)) => {
            let mut all = describe_broker(node.config, dynamic);
            describe_for_broker(&mut all, image);
            Ok(all)
        }
        // The resource that stands for all brokers lists only the settings that were made for all brokers.
        ResourceRef::Broker(None) => {
            let set = dynamic.default;
            let mut all = describe_broker(node.config, coreline_config::DynamicValues { broker: None, default: set });
            all.retain(|d| set.is_some_and(|s| s.contains_key(&*d.name)));
            all.iter_mut().for_each(|d| d.synonyms.retain(|s| s.source == Source::DynamicDefaultBroker));
            Ok(all)
        }
    }
}

fn no_topic(name: &str) -> String {
    format!("The topic '{name}' does not exist.")
}

/// Checks a change of the settings about the groups of users. They decide whom ACLs are for, so they need the permission that
/// ACLs need, and all nodes must follow them alike.
fn check_group_settings(
    node: &MetadataAccess<'_>,
    resource: &ResourceRef,
    values: &[(String, Option<String>)],
) -> Result<(), CommandError> {
    for (key, value) in values.iter().filter(|(key, _)| roles::SETTINGS.contains(&key.as_str())) {
        match resource {
            ResourceRef::Broker(None) => node.rights.check_cluster(Operation::Alter)?,
            _ if value.is_none() => {}
            _ => return refuse(ErrorCode::InvalidConfig, format!("{key} can be set only for all brokers.")),
        }
    }
    Ok(())
}

/// Checks that a setting of the whole cluster is not set for one broker, and that backups have a store.
fn check_cluster_settings(
    node: &MetadataAccess<'_>,
    resource: &ResourceRef,
    values: &[(String, Option<String>)],
) -> Result<(), CommandError> {
    let set = values.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_ref()?)));
    for (key, value) in set.filter(|(key, _)| is_only_for_all_brokers(key)) {
        if *resource != ResourceRef::Broker(None) {
            return refuse(ErrorCode::InvalidRequest, format!("{key} can be set only for all brokers."));
        }
        // A dedicated controller needs no store.
        let lacks_store = node.config.quorum.is_broker && !node.config.has_object_store();
        if key == backup::INTERVAL && value.trim().parse() != Ok(0_i64) && lacks_store {
            let (url, me) = (tiering::URL, node.node_id());
            let message = format!("{key} requires {url}, which broker {me} lacks. Add it to the file of each broker.");
            return refuse(ErrorCode::InvalidConfig, message);
        }
    }
    Ok(())
}

/// Checks that the settings after a change are consistent with each other and with the broker's. `own` are the settings of the
/// resource that stay unless they are in `values`.
pub(in crate::handlers) fn validate_change(
    node: &MetadataAccess<'_>,
    image: &ClusterImage,
    resource: &ResourceRef,
    mut own: BTreeMap<String, String>,
    values: Vec<(String, Option<String>)>,
) -> Result<(), CommandError> {
    check_group_settings(node, resource, &values)?;
    check_cluster_settings(node, resource, &values)?;
    for (key, value) in values {
        match value {
            Some(value) => drop(own.insert(key, value)),
            None => drop(own.remove(&key)),
        }
    }
    let invalid = |error: ConfigError| CommandError::new(ErrorCode::InvalidConfig, error.to_string());
    match resource {
        ResourceRef::Group(_) => validate_group(node.config, &own).map_err(invalid),
        ResourceRef::ClientMetrics(_) => image.features.require_release_4_4(client_metrics::SUBSCRIPTIONS),
        // Whether the topic exists, only the active controller knows: another node may have just created it.
        ResourceRef::Topic(_) => {
            validate_effective(node.config, dynamic_values(image, node.node_id()), &own).map_err(invalid)
        }
        // A controller does not know the directories of other brokers.
        ResourceRef::Broker(id) => match (own.get(CORDONED_KEY), id) {
            (Some(_), None) => refuse(
                ErrorCode::InvalidRequest,
                format!(
                    "Cannot update these configs at default cluster level, broker id must be specified: Set({CORDONED_KEY})"
                ),
            ),
            (Some(value), Some(id)) if *id == node.node_id() => node
                .config
                .check_cordoned(value)
                .map_err(|error| CommandError::new(ErrorCode::InvalidRequest, error.to_string())),
            _ => Ok(()),
        },
    }
}
