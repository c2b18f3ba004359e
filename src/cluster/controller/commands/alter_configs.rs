//! Commands about settings.

use super::delete_topics::unknown_topic;
use super::policy_checks::{PolicyCheck, check_policies, shape_of};
use super::protected_topic_retention::Protection;
use super::{CommandError, ConfigChange, Evaluated, Outcome, ResourceRef, rack_checks};
use crate::controller::RackSettings;
use crate::controller::image::ClusterImage;
use crate::controller::records::{ConfigResource, MetadataRecord};
use crate::controller::topic_cores::{self, MAX_CORES, SPREADING};
use coreline_config::client_metrics::{SUBSCRIPTIONS, SUBSCRIPTIONS_MAX};
use coreline_config::racks::{MIN_RACKS, MIN_RACKS_CAP};
use coreline_config::{
    AlterOperation, alter, dynamic_key_stores, is_only_for_all_brokers, tiering, topic_policies,
    topic_protection_and_trash,
};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::internal_topics::InternalKind;
use std::collections::BTreeMap;

/// Changes settings, resource by resource. `racks` are the controller's own settings.
pub(super) fn alter_configs(
    image: &ClusterImage,
    changes: &[ConfigChange],
    validate_only: bool,
    racks: RackSettings,
    policies: &PolicyCheck,
) -> Evaluated {
    let mut records = Vec::new();
    let mut results = Vec::new();
    let mut protection = Protection::new(image, policies.defaults());
    for change in changes {
        let checked = alter_resource(image, change).and_then(|changed| {
            rack_checks::check_raise(image, &changed, racks)?;
            if let ResourceRef::Topic(name) = &change.resource
                && let Some(topic) = image.topic(name)
            {
                policies.check_settings(image, shape_of(topic), name, &changed)?;
            }
            protection.admit(&changed)?;
            Ok(changed)
        });
        results.push(checked.map(|changed| {
            if !validate_only {
                records.extend(changed);
            }
        }));
    }
    (records, Outcome::Configs(results))
}

/// Sets a default of the cluster if it has none. Only the controller can tell that: the metadata of the sender may be old.
pub(super) fn add_default(image: &ClusterImage, name: &str, value: &str, racks: RackSettings) -> Evaluated {
    if image.broker_configs.get(&None).is_some_and(|defaults| defaults.contains_key(name)) {
        return (Vec::new(), Outcome::Done);
    }
    let operations = vec![(name.to_owned(), AlterOperation::Set, Some(value.to_owned()))];
    let change = ConfigChange { resource: ResourceRef::Broker(None), operations, replace: false };
    // The controller's own file may have the value already. That has bound no other leader, so it is a raise all the same.
    alter_configs(image, &[change], false, RackSettings { min: 1, ..racks }, &PolicyCheck::default())
}

/// Returns the records that change the settings of one resource.
pub(super) fn alter_resource(image: &ClusterImage, change: &ConfigChange) -> Result<Vec<MetadataRecord>, CommandError> {
    let found = match &change.resource {
        ResourceRef::Topic(name) => image.topic(name).ok_or_else(|| unknown_topic(name)).and_then(|t| {
            super::audit_log::check_settings(t, change).map(|()| (ConfigResource::Topic(t.id), Some(&t.configs)))
        }),
        ResourceRef::Broker(id) => Ok((ConfigResource::Broker(*id), image.broker_configs.get(id))),
        ResourceRef::Group(id) => Ok((ConfigResource::Group(id.clone()), image.group_configs.get(id.as_str()))),
        ResourceRef::ClientMetrics(name) => {
            check_subscription(image, name)?;
            Ok((ConfigResource::ClientMetrics(name.clone()), image.client_metrics_configs.get(name.as_str())))
        }
    };
    let none = BTreeMap::new();
    let own = found.as_ref().ok().and_then(|(_, own)| *own).unwrap_or(&none);
    // An invalid value is reported even if the topic does not exist.
    let mut values = alter(change.resource.scope(), own, &change.operations)?;
    let (resource, _) = found?;
    let is_guard = |key: &str| {
        topic_protection_and_trash::GUARDS.contains(&key)
            || is_only_for_all_brokers(key)
            || topic_policies::is_key(key)
            || coreline_security::roles::SETTINGS.contains(&key)
            || [coreline_config::backup::RESTORING_FROM, MIN_RACKS, MIN_RACKS_CAP, SPREADING].contains(&key)
    };
    let is_kept = |key: &String| !change.replace || is_guard(key);
    let kept = own.iter().filter(|(key, _)| is_kept(key) && !values.iter().any(|(changed, _)| changed == *key));
    let set = values.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
    let after = kept.chain(set).map(|(key, value)| (key.clone(), value.clone())).gather();
    check_policies(&change.resource, own, &after)?;
    check_stores(&change.resource, &values)?;
    rack_checks::check_settings(&change.resource, own, &after)?;
    if let ResourceRef::Topic(name) = &change.resource {
        let is_disabled = tiering::is_enabled(own) && !tiering::is_enabled(&after);
        if is_disabled && topic_protection_and_trash::is_protected(own) {
            let message = format!(
                "Disabling tiered storage deletes records. {}",
                topic_protection_and_trash::protected_message(name)
            );
            return Err(CommandError::new(ErrorCode::PolicyViolation, message));
        }
        check_tiering(image, name, own, &after)?;
        check_max_cores(image, name, own, &after)?;
        // A broker may miss that tiering was off for a moment, but not that this number has grown.
        let generation = tiering::generation(own).saturating_add(is_disabled.into());
        values.extend((generation > 0).then(|| (tiering::GENERATION.to_owned(), Some(generation.to_string()))));
    }
    let set = |(name, value)| MetadataRecord::ConfigChanged { resource: resource.clone(), name, value };
    let mut records = Vec::new();
    if change.replace {
        let gone = own.keys().filter(|name| !is_kept(name) && !values.iter().any(|(changed, _)| changed == *name));
        records.extend(gone.map(|name| set((name.clone(), None))));
    }
    // Tools that copy the settings of topics send all of them every few minutes.
    let changed = values.into_iter().filter(|(name, value)| own.get(name) != value.as_ref());
    records.extend(changed.map(set));
    if let ConfigResource::Topic(id) = resource {
        records.extend(image.topic_by_id(id).and_then(|topic| topic_cores::after_change(image, topic, &after)));
    }
    Ok(records)
}

/// Checks that a limit on the cores of a topic can be honoured: the topic's partitions can move.
pub(super) fn check_max_cores(
    image: &ClusterImage,
    topic: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), CommandError> {
    if !after.contains_key(MAX_CORES) || before.get(MAX_CORES) == after.get(MAX_CORES) {
        return Ok(());
    }
    let is_internal = InternalKind::of(topic) == Some(InternalKind::Coordinator)
        || image.topic(topic).is_some_and(|topic| topic.internal);
    if is_internal && topic_cores::limit(after).is_some() {
        let message = format!("{MAX_CORES} cannot be set on {topic}: partitions of internal topics cannot be moved.");
        return Err(CommandError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// Checks that key stores and trust stores are set only for one broker, which has checked them.
fn check_stores(resource: &ResourceRef, values: &[(String, Option<String>)]) -> Result<(), CommandError> {
    let mut set = values.iter().filter(|(_, value)| value.is_some());
    let Some((key, _)) = set.find(|(key, _)| dynamic_key_stores::listener_of(key).is_some()) else { return Ok(()) };
    if *resource == ResourceRef::Broker(None) {
        let message =
            format!("Cannot update these configs at default cluster level, broker id must be specified: Set({key})");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// Checks that tiered storage may be enabled or disabled by a change of a topic's settings.
pub(super) fn check_tiering(
    image: &ClusterImage,
    topic: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), CommandError> {
    let invalid = |message| CommandError::new(ErrorCode::InvalidConfig, message);
    if tiering::is_enabled(after) {
        // An older leader would delete records that are not uploaded.
        image.features.require_release_4_4("Tiered topics")?;
        if topic.starts_with("__") {
            return Err(invalid(format!(
                "{topic} cannot be tiered: names that begin with __ are for internal topics."
            )));
        }
    }
    tiering::validate_change(before, after).map_err(|error| invalid(error.to_string()))
}

/// Checks that the metadata can hold a subscription to client metrics with this name.
fn check_subscription(image: &ClusterImage, name: &str) -> Result<(), CommandError> {
    image.features.require_release_4_4(SUBSCRIPTIONS)?;
    if image.client_metrics_configs.len() >= SUBSCRIPTIONS_MAX && !image.client_metrics_configs.contains_key(name) {
        let message =
            format!("A cluster can have {SUBSCRIPTIONS_MAX} subscriptions to client metrics. Delete one first.");
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}
