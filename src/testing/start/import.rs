//! `coreline import`: a node goes on where Kafka was.

use crate::{Node, coreline, directory, lines, text};
use serde_json::Value;
use std::fs;
use std::path::Path;

/// Imports a directory of Kafka that has no metadata log.
fn import(kafka: &Path, to: &Path) {
    let mut command = coreline();
    command.arg("import").arg(kafka).arg("--to").arg(to).args(["--topic-config", "retention.ms=-1", "--json"]);
    let output = command.output().expect("the binary runs");
    assert!(output.status.success(), "{}", text(&output.stderr));
    let said: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(said["lost"], Value::Array(Vec::new()), "{said}");
}

/// Returns the offsets of all records that a consumer gets.
fn offsets(node: &Node, topic: &str, isolation: &str) -> Vec<i64> {
    let out = node.ok(&["consume", topic, "--exit", "--json", "--isolation-level", isolation], "");
    let offset = |line: &str| serde_json::from_str::<Value>(line).expect("JSON")["offset"].as_i64();
    out.lines().map(|line| offset(line).expect("a number")).collect()
}

/// The partitions are of Kafka 4.2. One was deleted from, the other has an open transaction, and aborted ones.
#[test]
fn a_node_serves_the_records_of_kafka_with_their_offsets() {
    let dir = directory();
    let (kafka, data) = (dir.path().join("kafka"), dir.path().join("data"));
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/formats/log/testdata");
    for (from, name) in [("kafka-4.2", "orders-0"), ("kafka-4.2-txn", "payments-0")] {
        fs::create_dir_all(kafka.join(name)).expect("a directory");
        for file in fs::read_dir(written.join(from)).expect("the files").flatten() {
            fs::copy(file.path(), kafka.join(name).join(file.file_name())).expect("a copy");
        }
    }
    fs::write(kafka.join("meta.properties"), "version=1\nnode.id=3\ncluster.id=some-cluster\n").expect("written");
    fs::write(kafka.join("log-start-offset-checkpoint"), "0\n1\norders 0 5\n").expect("written");
    import(&kafka, &data);

    let start = || Node::start(dir.path(), &["coreline.cores=2", "node.id=3"]);
    let node = start();
    assert!(node.ready.contains(" cluster=some-cluster"), "{}", node.ready);
    assert_eq!(offsets(&node, "orders", "read_uncommitted"), (5..30).collect::<Vec<_>>());
    assert_eq!(offsets(&node, "payments", "read_committed"), [0, 1, 3, 4, 5, 10, 12, 14]);
    node.ok(&["produce", "orders"], "new\n");
    node.kill();
    let node = start();
    assert_eq!(offsets(&node, "orders", "read_committed"), (5..31).collect::<Vec<_>>());
    node.stop();
}

/// The files of a stopped node are those of Kafka, apart from the metadata.
#[test]
fn groups_go_on_where_they_were() {
    let dir = directory();
    let (data, kafka) = (dir.path().join("data"), dir.path().join("kafka"));
    let start = || {
        let few = ["coreline.cores=1", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"];
        Node::start(dir.path(), &few)
    };
    let read = |node: &Node, limit: &[&str]| node.ok(&[&["consume", "t", "--group", "g"][..], limit].concat(), "");
    let node = start();
    node.ok(&["produce", "t"], &lines(0..20));
    assert_eq!(read(&node, &["-n", "5"]), lines(0..5));
    node.stop();
    fs::rename(&data, &kafka).expect("renamed");
    fs::remove_dir_all(kafka.join("__cluster_metadata-0")).expect("removed");
    import(&kafka, &data);
    let node = start();
    assert_eq!(read(&node, &["--exit"]), lines(5..20));
    node.stop();
}
