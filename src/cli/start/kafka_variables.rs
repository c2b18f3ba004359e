//! What Kafka's container images do with environment variables besides making settings of them. Without
//! `--kafka-variables` they have no effect here, and who replaces such an image should know.

use super::join::may_join;
use crate::config::load::environment;
use crate::log::data_dir::properties;
use crate::storage::format_new;
use coreline_config::{BROKER_KEYS, BrokerConfig, key_of_variable, keys};
use coreline_formats::{Error, failure};

/// The id of the cluster to which a new data directory will belong.
const CLUSTER_ID: &str = "CLUSTER_ID";
/// Further flags with which it is formatted, such as `--standalone`.
const FORMAT_FLAGS: &str = "STORAGE_FORMAT_ARGS";

/// How the nodes of a new cluster get their directories formatted.
pub(super) const FORMAT_ADVICE: &str = "For a new cluster, set the variable CLUSTER_ID to the same id on all nodes (`coreline storage random-uuid` prints one)";

/// Logs a warning if there are variables that would be settings.
pub(super) fn warn_of(config: &BrokerConfig) {
    // With a provider, the file may have them as `${env:KAFKA_…}`.
    if config.explicit(keys::CONFIG_PROVIDERS.name).is_some() {
        return;
    }
    let names = of_settings(environment().into_iter().map(|(name, _)| name));
    if !names.is_empty() {
        tracing::warn!(
            "ignoring environment variables that Kafka's container image would use as settings: {}. Start with \
             --kafka-variables to apply them, or put these settings into the --config file",
            names.join(", ")
        );
    }
}

/// Returns the names that stand for a setting, such as `KAFKA_NODE_ID` for `node.id`, in order.
fn of_settings(names: impl Iterator<Item = String>) -> Vec<String> {
    let is_setting =
        |name: &String| key_of_variable(name).is_some_and(|key| BROKER_KEYS.iter().any(|known| known.name == key));
    let mut found: Vec<String> = names.filter(is_setting).collect();
    found.sort();
    found
}

/// Formats a new data directory for the cluster that the variable `CLUSTER_ID` names.
pub(super) fn format_directory(config: &BrokerConfig) -> Result<(), Error> {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    format_for(config, variable(CLUSTER_ID).trim(), &variable(FORMAT_FLAGS))
}

/// Formats a new data directory for a cluster. Without an id, the node must be a cluster of its own, or join one.
fn format_for(config: &BrokerConfig, cluster_id: &str, flags: &str) -> Result<(), Error> {
    let directory = config.data_dir.display();
    match properties(&config.data_dir) {
        Ok(None) => {}
        Ok(Some(found)) if !cluster_id.is_empty() && found.cluster_id != cluster_id => {
            return Err(failure!(
                "{CLUSTER_ID} is {cluster_id}, but the data directory {directory} belongs to the cluster {}: correct the \
                 variable, or choose another directory",
                found.cluster_id
            ));
        }
        // If anything else is wrong with the directory, the node says so when it opens it.
        Ok(Some(_)) | Err(_) => return Ok(()),
    }
    if !cluster_id.is_empty() {
        let failed = |problem: Error| problem.about(format_args!("{CLUSTER_ID}={cluster_id}, {FORMAT_FLAGS}={flags}"));
        return format_new(config, cluster_id, flags).map_err(failed);
    }
    if !flags.trim().is_empty() {
        tracing::warn!("ignoring {FORMAT_FLAGS}, because {CLUSTER_ID} is not set");
    }
    if config.quorum.needs_others() && !may_join(config) {
        return Err(failure!(
            "the data directory {directory} is not formatted, and the node belongs to a multi-node cluster. {FORMAT_ADVICE}"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_that_stand_for_settings_are_named() {
        let names = ["PATH", "KAFKA_NODE_ID", "KAFKA_HEAP_OPTS", "KAFKA_", "node.id", "KAFKA_ADVERTISED_LISTENERS"];
        let found = of_settings(names.into_iter().map(str::to_owned));
        assert_eq!(found, ["KAFKA_ADVERTISED_LISTENERS", "KAFKA_NODE_ID"]);
    }

    #[test]
    fn a_new_directory_belongs_to_the_cluster_that_the_variable_names() {
        let root = tempfile::tempdir().expect("a directory");
        let config = |name: &str, more: &[(&str, &str)]| {
            let directory = root.path().join(name);
            let own = [("log.dirs", directory.to_str().expect("text"))];
            let all = own.iter().chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            BrokerConfig::from_settings(all.collect::<Vec<_>>()).expect("valid")
        };
        let cluster = |config: &BrokerConfig| {
            properties(&config.data_dir).expect("readable").map(|properties| properties.cluster_id)
        };
        let alone = config("alone", &[]);
        assert_eq!((format_for(&alone, "", ""), cluster(&alone)), (Ok(()), None), "the node formats it itself");
        assert_eq!(format_for(&alone, "one", ""), Ok(()));
        assert_eq!((format_for(&alone, "one", ""), format_for(&alone, "", "")), (Ok(()), Ok(())), "it stays");
        assert_eq!(cluster(&alone).as_deref(), Some("one"));
        let refused = format_for(&alone, "two", "").expect_err("another cluster");
        assert!(
            refused.message().starts_with("CLUSTER_ID is two") && refused.message().contains("the cluster one: "),
            "{refused}"
        );

        let settings = [
            ("listeners", "A://h:9092,C://h:9093"),
            ("listener.security.protocol.map", "A:PLAINTEXT,C:PLAINTEXT"),
            ("controller.listener.names", "C"),
        ];
        let voters = ("controller.quorum.voters", "1@h:9093,2@i:9093");
        let member = config("member", &[&settings[..], &[voters]].concat());
        let refused = format_for(&member, " ".trim(), "").expect_err("nobody knows the cluster");
        assert!(refused.message().contains("set the variable CLUSTER_ID"), "{refused}");
        assert_eq!((format_for(&member, "one", ""), cluster(&member).as_deref()), (Ok(()), Some("one")));

        let servers = ("controller.quorum.bootstrap.servers", "h:9093,i:9093");
        let dynamic = config("dynamic", &[&settings[..], &[servers]].concat());
        let refused = format_for(&dynamic, "one", "").expect_err("nobody knows the first controllers");
        assert!(
            refused.message().starts_with("CLUSTER_ID=one, STORAGE_FORMAT_ARGS=: ")
                && refused.message().contains("--standalone"),
            "{refused}"
        );
        assert_eq!(format_for(&dynamic, "one", " --standalone "), Ok(()));
    }
}
