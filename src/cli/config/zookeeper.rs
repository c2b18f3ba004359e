//! Catches the settings of a cluster whose brokers find each other through ZooKeeper.
//!
//! They name no controllers, so each broker would form a cluster of its own and look healthy. A consumer would then miss the
//! records that a producer has written through another bootstrap server.

use crate::config::load::is_formatted;
use coreline_config::{BrokerConfig, keys};
use coreline_formats::{Error, failure};

/// A value above 1 in any of these shows that there are other brokers.
const COUNTS: [&str; 5] = [
    "offsets.topic.replication.factor",
    "default.replication.factor",
    "transaction.state.log.replication.factor",
    "broker.id",
    "node.id",
];

const ADVICE: &str = "For a single broker, remove zookeeper.connect (KAFKA_ZOOKEEPER_CONNECT). For several, replace it with \
                      process.roles, controller.listener.names and controller.quorum.voters, as cluster.md in the manual shows";

/// Returns a warning if the node relies on ZooKeeper to find other brokers.
///
/// # Errors
/// The node is new, and its settings were written for several brokers. One that has records must go on serving them.
pub(crate) fn check(config: &BrokerConfig) -> Result<Option<String>, Error> {
    let names_zookeeper = config.unused.iter().any(|unused| unused.key == "zookeeper.connect");
    if !names_zookeeper || config.explicit(keys::PROCESS_ROLES.name).is_some() || !config.quorum.is_alone() {
        return Ok(None);
    }
    if let Some(sign) = sign_of_other_brokers(config).filter(|_| !is_formatted(&config.data_dir)) {
        return Err(failure!(
            "these settings are for several brokers ({sign}), but Coreline does not use ZooKeeper, so each one would form a \
             cluster of its own. {ADVICE}"
        ));
    }
    Ok(Some(format!("Coreline does not use ZooKeeper, so this node is a cluster of its own. {ADVICE}")))
}

/// Returns a setting that a single Kafka broker would not have.
fn sign_of_other_brokers(config: &BrokerConfig) -> Option<String> {
    let above_1 = |key: &&str| {
        let number = config.explicit(key)?.trim().parse::<i32>().ok()?;
        (number > 1).then(|| format!("{key}={number}"))
    };
    COUNTS.iter().find_map(above_1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_broker_of_several_is_refused() {
        let home = tempfile::tempdir().expect("a directory");
        let directory = home.path().to_str().expect("text");
        let check_with = |settings: &str| {
            let pairs = settings.split(' ').map(|pair| pair.split_once('=').expect("key=value"));
            let all = pairs.chain([("log.dirs", directory)]).map(|(key, value)| (key.to_owned(), value.to_owned()));
            check(&BrokerConfig::from_settings(all.collect::<Vec<_>>()).expect("valid"))
        };
        for (settings, sign) in [
            ("zookeeper.connect=z:2181 broker.id=1", None),
            ("zookeeper.connect=z:2181 broker.id=101 offsets.topic.replication.factor=1", Some("(broker.id=101)")),
            ("zookeeper.connect=z:2181 broker.id=2 process.roles=broker,controller", None),
            ("broker.id=2 offsets.topic.replication.factor=3", None),
            ("zookeeper.connect=z:2181 broker.id=2", Some("(broker.id=2)")),
            (
                "zookeeper.connect=z:2181 offsets.topic.replication.factor=3",
                Some("(offsets.topic.replication.factor=3)"),
            ),
            ("zookeeper.connect=z:2181 default.replication.factor=2", Some("(default.replication.factor=2)")),
        ] {
            match (check_with(settings), sign) {
                (Ok(_), None) => {}
                (Err(why), Some(sign)) if why.message().contains(sign) => {}
                (result, _) => panic!("{settings}: expected {sign:?}, got {result:?}"),
            }
        }
        std::fs::write(home.path().join("meta.properties"), "").expect("written");
        assert!(check_with("zookeeper.connect=z:2181 broker.id=2").is_ok(), "it has records");
    }
}
