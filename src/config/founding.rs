//! The settings of clusters that `coreline cluster init` has made.

use super::alter::{AlterOperation, Scope, alter};
use super::find_key::broker_key;
use super::key_definition::Kind;
use super::unsupported_kafka_keys::RETIRED;
use super::{BrokerConfig, keys};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::path::Path;

/// The id of the cluster that an initial voter may found.
pub const CLUSTER_ID: &str = keys::FOUNDING_CLUSTER_ID.name;
/// The SCRAM credentials with which the cluster begins.
pub const USERS: &str = keys::FOUNDING_USERS.name;
/// The dynamic defaults with which the cluster begins.
pub const SETTINGS: &str = keys::FOUNDING_SETTINGS.name;
/// The file beside the configuration file that allows that, until the node removes it.
pub const MARKER: &str = "new-cluster";
/// Stands for the directory of a node's file in its values, so that the file and its certificates can be copied anywhere.
pub const FOLDER: &str = "${config.dir}";

/// Replaces [`FOLDER`] in a value of the node's `file`.
pub fn with_folder(value: String, file: &Path) -> String {
    if !value.contains(FOLDER) {
        return value;
    }
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    value.replace(FOLDER, &file.parent().unwrap_or(&file).to_string_lossy())
}

/// Returns true if the metadata can hold a value of this key for all brokers.
pub fn can_be_stored(name: &str) -> bool {
    broker_key(name).is_ok_and(|key| key.dynamic && key.kind != Kind::Password)
}

impl BrokerConfig {
    /// Returns the id of the cluster that this node may found together with the other initial voters.
    pub fn founded_cluster(&self) -> Option<&str> {
        let is_voter = self.quorum.is_controller && self.quorum.names_others && !self.quorum.voters.is_empty();
        self.explicit(CLUSTER_ID).map(str::trim).filter(|id| is_voter && !id.is_empty())
    }

    /// Returns the dynamic defaults with which that cluster begins.
    ///
    /// # Errors
    /// An item of [`SETTINGS`] is no valid value of a dynamic key.
    pub fn founding_settings(&self) -> Result<Vec<(String, String)>, Error> {
        let read = |item: &String| {
            let pair = item.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
            let (name, value) = pair.filter(|(name, _)| can_be_stored(name)).ok_or_else(|| {
                let name = pair.map_or(item.as_str(), |(name, _)| name);
                failure!(
                    "{SETTINGS}: expected KEY=VALUE with a key that `coreline setting set` accepts, got {name:?}. Give \
                     other settings a line of their own"
                )
            })?;
            let change = [(name.to_owned(), AlterOperation::Set, Some(value.to_owned()))];
            alter(Scope::Broker, &BTreeMap::new(), &change)
                .map_err(|error| failure!("{SETTINGS}: {}", error.message))?;
            Ok((name.to_owned(), value.to_owned()))
        };
        let is_retired = |item: &&String| item.split_once('=').is_some_and(|(name, _)| RETIRED.contains(&name.trim()));
        self.get(keys::FOUNDING_SETTINGS).iter().filter(|item| !is_retired(item)).map(read).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn stored(list: &str) -> Result<Vec<(String, String)>, Error> {
        BrokerConfig::of(&[(SETTINGS, list)]).founding_settings()
    }

    #[test]
    fn only_valid_values_of_dynamic_keys_are_stored() {
        assert_eq!(stored(" min.insync.replicas = 2 "), Ok(vec![("min.insync.replicas".to_owned(), "2".to_owned())]));
        for wrong in ["min.insync.replicas", "min.insync.replicas=0", "node.id=3", "no.such.key=1"] {
            assert!(stored(wrong).is_err_and(|why| why.message().starts_with(SETTINGS)), "{wrong}");
        }
    }

    #[test]
    fn a_file_with_a_retired_key_loads() {
        let config = BrokerConfig::of(&[
            ("coreline.strict.enable", "true"),
            (SETTINGS, "coreline.strict.enable=true,min.insync.replicas=2"),
        ]);
        assert_eq!(config.founding_settings(), stored("min.insync.replicas=2"));
    }

    #[test]
    fn the_folder_is_that_of_the_file() {
        let value = with_folder("${file:${config.dir}/secrets:key}".to_owned(), Path::new("/etc/a/server.properties"));
        assert_eq!(value, "${file:/etc/a/secrets:key}");
        assert!(with_folder(FOLDER.to_owned(), Path::new("server.properties")).starts_with('/'));
    }

    proptest! {
        #[test]
        fn any_value_is_stored_or_refused(value in "[ -+.-~]{0,12}") {
            let valid = value.trim().parse::<i32>().is_ok_and(|count| count >= 1);
            prop_assert_eq!(stored(&format!("min.insync.replicas={value}")).is_ok(), valid);
        }
    }
}
