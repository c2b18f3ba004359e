//! Changes of key stores and trust stores by AlterConfigs and IncrementalAlterConfigs.

use super::config_resources::own_values;
use super::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::{ConfigChange, ResourceRef};
use coreline_config::dynamic_key_stores::listener_of;
use coreline_config::{AlterOperation, Scope, alter};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_node::security::tls::check_stores;
use std::collections::BTreeSet;

fn named_listeners(change: &ConfigChange) -> impl Iterator<Item = &str> {
    change.operations.iter().filter_map(|(key, ..)| listener_of(key))
}

/// Checks that this node can use the stores that it would have after a change.
pub(in crate::handlers) async fn check(node: &MetadataAccess<'_>, change: &ConfigChange) -> Result<(), CommandError> {
    let ResourceRef::Broker(Some(id)) = change.resource else { return Ok(()) };
    let refuse = |message: String| CommandError::new(ErrorCode::InvalidRequest, message);
    let mut own = own_values(&node.image(), &change.resource);
    let mut listeners: BTreeSet<String> = named_listeners(change).map(str::to_owned).gather();
    if change.replace {
        listeners.extend(std::mem::take(&mut own).keys().filter_map(|key| listener_of(key)).map(str::to_owned));
    }
    if listeners.is_empty() {
        return Ok(());
    }
    if node.by_controller {
        // Removing a setting is the way out for a broker that no client can reach.
        let mut operations = change.operations.iter();
        return match operations.find(|(key, how, _)| *how != AlterOperation::Delete && listener_of(key).is_some()) {
            Some((key, ..)) => Err(refuse(format!("Only broker {id} itself can check {key}: use --bootstrap-server."))),
            None => Ok(()),
        };
    }
    for (key, value) in alter(Scope::Broker, &own, &change.operations)? {
        match value {
            Some(value) => drop(own.insert(key, value)),
            None => drop(own.remove(&key)),
        }
    }
    let config = node.config.clone();
    let check_all = move || {
        listeners.iter().try_for_each(|listener| {
            check_stores(&config, listener, &own)
                .map_err(|why| format!("Invalid stores for listener {listener:?}: {why}."))
        })
    };
    node.run_long(check_all).await.map_err(refuse)
}

/// Has the files of the changed stores read again. As in Kafka, that also happens if a location is set to what it was.
pub(in crate::handlers) fn reload(node: &MetadataAccess<'_>, change: &ConfigChange) {
    for listener in named_listeners(change) {
        let uses = node.config.store_uses();
        uses.iter().filter(|one| one.listener == listener).for_each(|one| one.settings.dynamic.reload());
    }
}
