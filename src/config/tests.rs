//! Configuration files of Kafka and of its distributions, read as they are.

use super::*;
use coreline_formats::Error;
use std::collections::BTreeMap;

/// Returns settings as they are stored.
pub(super) fn map(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

struct Nothing;

impl VariableSource for Nothing {
    fn environment(&self, _name: &str) -> Option<String> {
        None
    }

    fn file(&self, _path: &std::path::Path) -> Result<Option<Vec<u8>>, Error> {
        Ok(None)
    }
}

/// Reads a file of `testdata/server-properties` as a node does.
fn read(name: &str) -> Result<BrokerConfig, Vec<ConfigError>> {
    let path = format!("{}/testdata/server-properties/{name}.properties", env!("CARGO_MANIFEST_DIR"));
    let bytes = std::fs::read(&path).expect(&path);
    let mut settings: BTreeMap<String, String> =
        read_properties(&bytes).expect("properties").into_iter().map(|p| (p.key, p.value)).collect();
    replace_variables(&mut settings, &Nothing, is_value_used)?;
    BrokerConfig::from_settings(settings)
}

#[test]
fn files_of_single_nodes_are_accepted() {
    // The file, the listeners with the addresses that clients are told, that for other nodes, and those not opened.
    let table = [
        ("kafka-server", "PLAINTEXT localhost:9092", "CONTROLLER localhost:9093", ""),
        ("apache-image", "PLAINTEXT_HOST localhost:9092, PLAINTEXT broker:19092", "CONTROLLER localhost:29093", ""),
        ("confluent-image", "PLAINTEXT broker:29092, PLAINTEXT_HOST localhost:9092", "CONTROLLER broker:29093", ""),
        ("bitnami-image", "PLAINTEXT localhost:9092", "CONTROLLER localhost:9093", ""),
        (
            "strimzi-node",
            "PLAIN-9092 my-cluster-dual-role-0.my-cluster-kafka-brokers.kafka.svc:9092",
            "",
            "CONTROLPLANE-9090, REPLICATION-9091",
        ),
        ("zookeeper-era", "PLAINTEXT 127.0.0.1:9092", "", ""),
    ];
    for (name, clients, nodes, closed) in table {
        let config = read(name).unwrap_or_else(|errors| panic!("{name}: {errors:#?}"));
        let told = |l: &Listener| format!("{} {}", l.name, config.advertised_at(l, l.address.port));
        let listeners: Vec<String> = config.listeners.iter().map(told).collect();
        let for_nodes = config.quorum.listener.as_ref().map(told).unwrap_or_default();
        let not_opened: Vec<&str> = config.closed_listeners.iter().map(|l| l.key.as_str()).collect();
        assert_eq!((listeners.join(", ").as_str(), for_nodes.as_str()), (clients, nodes), "{name}");
        assert_eq!(not_opened.join(", "), closed, "{name}");
        assert!(!config.quorum.needs_others(), "{name} starts without a format");
        let notice = config.unused_notice().expect("every file has keys without effect");
        assert!(notice.contains("settings without effect: "), "{name}: {notice}");
    }
}

#[test]
fn files_of_nodes_with_one_role_are_accepted() {
    let broker = read("kafka-broker").expect("valid");
    assert_eq!((broker.quorum.is_broker, broker.quorum.is_controller, broker.listeners.len()), (true, false, 1));
    assert_eq!(broker.quorum.listener, None);
    let controller = read("kafka-controller").expect("valid");
    assert_eq!((controller.quorum.is_broker, controller.quorum.is_controller), (false, true));
    assert_eq!((controller.listeners.len(), controller.cores), (0, CoreChoice::Count(1)));
    let address = Endpoint { host: "localhost".to_owned(), port: 9093 };
    assert_eq!(controller.quorum.listener.and_then(|listener| listener.advertised), Some(address.clone()));
    assert_eq!((controller.quorum.servers, broker.quorum.servers), (vec![address.clone()], vec![address]));
}
