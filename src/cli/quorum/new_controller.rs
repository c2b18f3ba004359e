//! Reads who a controller is: its node id and address from its configuration file, the id of its directory from there.
//! The messages are those of `kafka-metadata-quorum`.
//!
//! The controller may be one of Apache Kafka, because the tool works with its clusters, too. Nothing is changed.

use crate::config::load::{Loaded, config_of, load};
use crate::log::data_dir::{METADATA, names, properties_of_any};
use crate::table::joined;
use coreline_client::quorum::NewVoter;
use coreline_cluster::controller::NamedAddress;
use coreline_cluster::controller::raft_log::has_log;
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_config::{BrokerConfig, ConfigError, Endpoint, Setting, keys};
use coreline_formats::{Error, failure};
use std::path::Path;

/// The settings, or the beginnings of their names, that say who a controller is and how to connect to others. The rest
/// may be for Kafka only, and a node would not start with it.
const USED: [&str; 13] = [
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "listener.",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
    "controller.",
    "log.dir",
    "ssl.",
    "sasl.",
    "config.providers",
];

/// Reads the configuration file of a controller, and the data directory that it names.
pub(crate) fn read(file: &Path) -> Result<NewVoter, Error> {
    new_voter(&read_config(file)?)
}

/// Reads the configuration file of a controller. Its data directory is the one with the metadata.
pub(crate) fn read_config(file: &Path) -> Result<BrokerConfig, Error> {
    let Loaded { settings, config, .. } = load(Some(file), &[], &[])?;
    let is_used = |key: &str| USED.iter().any(|beginning| key.starts_with(beginning));
    // Otherwise the texts of these variables would count as the values.
    let is_missing = |error: &ConfigError| matches!(error, ConfigError::Variable { key, .. } if is_used(key));
    let missing: Vec<ConfigError> = config.err().into_iter().flatten().filter(is_missing).collect();
    if !missing.is_empty() {
        return Err(joined(missing, "\n").into());
    }
    let directory = metadata_directory(&settings).map(|directory| ("log.dirs".to_owned(), directory));
    let used = settings.into_iter().filter(|setting| is_used(&setting.key));
    let used = used.map(|setting| (setting.key, setting.value));
    config_of(used.chain(directory)).map_err(|errors| joined(errors, "\n").into())
}

/// Returns the directory with the metadata, if the settings name one. A node that an older version has started
/// has it in its log directory, whatever `metadata.log.dir` says.
fn metadata_directory(settings: &[Setting]) -> Option<String> {
    let value = |key: &str| {
        let text = settings.iter().rfind(|setting| setting.key == key)?.value.trim();
        (!text.is_empty()).then_some(text)
    };
    let first = value(keys::LOG_DIRS.name)
        .or_else(|| value(keys::LOG_DIR.name))
        .and_then(|all| all.split(',').next())
        .map(str::trim);
    let is_ours = |directory: &str| names(&Path::new(directory).join(METADATA)).is_ok_and(|files| has_log(&files));
    let own = value(keys::METADATA_LOG_DIR.name).filter(|_| !first.is_some_and(is_ours));
    own.or(first).map(str::to_owned)
}

fn new_voter(config: &BrokerConfig) -> Result<NewVoter, Error> {
    let not_valid = |what: &str| failure!("{what}. Is this a valid controller configuration file?");
    if config.explicit(keys::NODE_ID.name).or(config.explicit(keys::BROKER_ID.name)).is_none() {
        return Err(not_valid("node.id not found in configuration file"));
    }
    if !config.quorum.is_controller {
        return Err(not_valid("process.roles did not contain 'controller' in configuration file"));
    }
    let listener = config.quorum.listener.as_ref();
    let listener = listener.ok_or_else(|| not_valid("controller.listener.names was not found"))?;
    let Endpoint { host, port } = config.advertised_at(listener, listener.address.port);
    let directory = config.data_dir.display();
    let found = properties_of_any(&config.data_dir)?;
    let found = found.ok_or_else(|| failure!("Unable to read meta.properties from {directory}"))?;
    if found.node_id != config.node_id {
        return Err(failure!("{directory} belongs to node {}, expected node {}", found.node_id, config.node_id));
    }
    let id = found.directory_id.as_deref().and_then(parse_directory_id);
    Ok(NewVoter {
        id: config.node_id,
        directory: id.ok_or_else(|| failure!("No directory id found in {directory}"))?,
        listeners: vec![NamedAddress { name: listener.name.clone(), host, port }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::raft_log::log_name;
    use coreline_config::{Listener, QuorumConfig};

    #[test]
    fn a_controller_is_what_its_file_and_directory_say() {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = |more: &[(&str, &str)]| {
            let own = [("log.dirs", dir.path().to_str().expect("text"))];
            BrokerConfig::of(&[&own[..], more].concat())
        };
        let refused = |config: &BrokerConfig, expected: &str| {
            let why = new_voter(config).expect_err(expected);
            assert!(why.message().starts_with(expected), "{why}");
        };
        refused(&settings(&[]), "node.id not found in configuration file. Is this a valid controller");
        let mut config = settings(&[("node.id", "4")]);
        config.quorum = QuorumConfig { is_controller: false, ..QuorumConfig::default() };
        refused(&config, "process.roles did not contain 'controller'");
        config.quorum = QuorumConfig::default();
        refused(&config, "controller.listener.names was not found");
        let address = |host: &str, port| Endpoint { host: host.to_owned(), port };
        let advertised = Some(address("c4", 19093));
        let listener = Listener {
            name: "CONTROLLER".to_owned(),
            address: address("", 9093),
            advertised,
            security: Default::default(),
        };
        config.quorum.listener = Some(listener);
        refused(&config, "Unable to read meta.properties from ");
        let write = |text: &str| std::fs::write(dir.path().join("meta.properties"), text).expect("written");
        write("version=1\nnode.id=5\ncluster.id=a\n");
        refused(&config, &format!("{} belongs to node 5, expected node 4", dir.path().display()));
        write("version=1\nnode.id=4\ncluster.id=a\n");
        refused(&config, "No directory id found in ");
        write("version=1\nnode.id=4\ncluster.id=a\ndirectory.id=JEXY6aqzQY-32P5TStzaFg\n");
        let found = new_voter(&config).expect("whole");
        assert_eq!((found.id, Some(found.directory)), (4, parse_directory_id("JEXY6aqzQY-32P5TStzaFg")));
        let NamedAddress { name, host, port } = &found.listeners[0];
        assert_eq!((name.as_str(), host.as_str(), *port), ("CONTROLLER", "c4", 19093));
    }

    #[test]
    fn a_controller_may_be_one_of_kafka() {
        let dir = tempfile::tempdir().expect("a directory");
        let ids = [("a", "JEXY6aqzQY-32P5TStzaFg"), ("b", "MvDxzVmcRsaTz33bUuRU6A")];
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().expect("it is in one")).expect("a directory");
            std::fs::write(path, text).expect("written");
        };
        for (name, id) in ids {
            let text =
                format!("#\n#Mon Jan 05 10:00:00 UTC 2026\ncluster.id=c\ndirectory.id={id}\nnode.id=4\nversion=1\n");
            write(&format!("{name}/meta.properties"), &text);
            write(&format!("{name}/bootstrap.checkpoint"), "x");
        }
        let [a, b] = ids.map(|(name, _)| dir.path().join(name).display().to_string());
        let found = |directories: &str| {
            let lines = [
                "process.roles=controller",
                "node.id=4",
                "listeners=CONTROLLER://:9093",
                "controller.listener.names=CONTROLLER",
                "controller.quorum.bootstrap.servers=c1:9093",
                // A node of ours would not start with it.
                "create.topic.policy.class.name=com.acme.Policy",
                directories,
            ];
            write("server.properties", &lines.join("\n"));
            let voter = read(&dir.path().join("server.properties")).expect("a controller");
            ids.into_iter().find(|(_, id)| parse_directory_id(id) == Some(voter.directory)).map(|(name, _)| name)
        };
        assert_eq!(found(&format!("log.dirs={a}")), Some("a"));
        assert_eq!(found(&format!("log.dirs={b},{a}")), Some("b"), "the metadata are in the first one");
        let apart = format!("log.dirs={a}\nmetadata.log.dir={b}");
        assert_eq!(found(&apart), Some("b"));
        write(&format!("a/{METADATA}/{}", log_name(0)), "");
        assert_eq!(found(&apart), Some("a"), "the node has moved from Kafka to Coreline");
    }

    #[test]
    fn a_variable_without_a_value_is_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("server.properties");
        let refused = |line: &str| {
            let lines = [
                "config.providers=env",
                "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
                "process.roles=controller",
                "node.id=4",
                "listeners=CONTROLLER://:9093",
                "controller.listener.names=CONTROLLER",
                "controller.quorum.bootstrap.servers=c1:9093",
                line,
            ];
            std::fs::write(&file, lines.join("\n")).expect("written");
            read_config(&file).err()
        };
        let why = refused("log.dirs=/data/${env:CORELINE_NOT_SET}").expect("nobody knows the directory");
        let expected = "log.dirs: ${env:CORELINE_NOT_SET}: the environment variable CORELINE_NOT_SET is not set";
        assert_eq!(why.message(), expected);
        assert_eq!(refused("log.dirs=/data\nbroker.rack=${env:CORELINE_NOT_SET}"), None, "it does not matter here");
    }
}
