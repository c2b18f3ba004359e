//! Settings of a real node: configuration files of Kafka, several listeners, and `coreline config`.

use crate::features::tool;
use crate::harness::eventually;
use crate::{Node, SMALL_JOURNAL, coreline, directory, expected, lines, refused, start_command, start_from, text};
use coreline_connection::Client;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn file_of_kafka(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/config/testdata/server-properties");
    folder.join(name).with_extension("properties")
}

/// Starts a node with a configuration file. Only its data directory and the addresses differ from the file.
fn start_with(dir: &Path, file: &Path, listeners: &str, advertised: &str) -> Node {
    let (listeners, advertised) = (format!("listeners={listeners}"), format!("advertised.listeners={advertised}"));
    let mut command = start_command(dir, &[&listeners, &advertised, "coreline.cores=2"]);
    command.arg("--config").arg(file);
    Node::spawn(dir, command)
}

/// Returns the addresses that the clients of a listener are told.
fn told(address: &str) -> Vec<String> {
    let mut client = Client::connect(address, Duration::from_secs(60)).expect("connects");
    client.metadata(None).expect("metadata").nodes.into_iter().map(|node| node.address).collect()
}

#[test]
fn the_file_that_comes_with_kafka_starts_a_node() {
    let dir = directory();
    let listeners = "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0";
    let node = start_with(dir.path(), &file_of_kafka("kafka-server"), listeners, "PLAINTEXT://127.0.0.1:0");
    node.ok(&["topic", "create", "t"], "");
    node.ok(&["produce", "t"], &lines(0..5));
    assert_eq!(node.values("t"), expected(0..5));
    assert!(!node.ready.contains("listeners="), "{}", node.ready);
    let log = node.log();
    let warnings: Vec<&str> = log.lines().filter(|line| line.contains("num.io.threads")).collect();
    assert_eq!(warnings.len(), 1, "{log}");
    for part in ["socket.send.buffer.bytes", "num.recovery.threads.per.data.dir"] {
        assert!(warnings[0].contains(part), "{part} in {}", warnings[0]);
    }
    assert!(log.contains("node 1 is broker and controller; other nodes can join it at 127.0.0.1:"), "{log}");
    node.stop();
}

#[test]
fn a_controller_alone_gets_ready_without_clients() {
    let dir = directory();
    let file = dir.path().join("controller.properties");
    let settings = format!(
        "process.roles=controller\nlisteners=CONTROLLER://127.0.0.1:0\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.bootstrap.servers=127.0.0.1:9093\nlog.dirs={}\n",
        dir.path().join("data").display()
    );
    std::fs::write(&file, settings).expect("written");
    let start = || start_from(&file);
    let (code, said) = refused(start());
    assert!(code == Some(10) && said.contains("coreline storage format"), "{code:?} {said}");
    let name = file.to_str().expect("text");
    let (code, said) = tool(dir.path(), "kafka-storage", &["format", "-t", "some-cluster", "-c", name, "--standalone"]);
    assert_eq!(code, Some(0), "{said}");
    let node = Node::spawn(dir.path(), start());
    assert!(node.address.starts_with("127.0.0.1:"), "{}", node.ready);
    assert!(node.ready.ends_with(" cluster=some-cluster roles=controller"), "{}", node.ready);
    assert!(node.ready.contains(" cores=1 ") && !node.ready.contains("durability="), "{}", node.ready);
    node.stop();
}

#[test]
fn clients_are_told_the_address_of_their_listener() {
    let dir = directory();
    let listeners = "CONTROLLER://127.0.0.1:0,PLAINTEXT_HOST://127.0.0.1:0,PLAINTEXT://127.0.0.1:0";
    let advertised = "PLAINTEXT_HOST://localhost:0,PLAINTEXT://kafka.example.org:19092";
    let node = start_with(dir.path(), &file_of_kafka("apache-image"), listeners, advertised);
    let (_, all) = node.ready.split_once(" listeners=").expect("the ready line lists all listeners");
    let all = all.split(' ').next().unwrap_or_default();
    let address = |name: &str| {
        let found = all.split(',').find_map(|one| one.strip_prefix(name)?.strip_prefix("://"));
        found.unwrap_or_else(|| panic!("{name} in {all}")).to_owned()
    };
    let (outer, inner) = (address("PLAINTEXT_HOST"), address("PLAINTEXT"));
    assert_eq!(node.address, outer, "the line begins with the first listener");
    let port = outer.rsplit_once(':').expect("host:port").1;
    assert_eq!(told(&outer), [format!("localhost:{port}")]);
    assert_eq!(told(&inner), ["kafka.example.org:19092"]);
    // Both lead to the same node.
    node.ok(&["topic", "create", "t"], "");
    let mut client = Client::connect(&inner, Duration::from_secs(60)).expect("connects");
    assert!(client.metadata(None).expect("metadata").topics.contains_key("t"));
    drop(client);
    node.stop();
}

#[test]
fn variables_of_kafkas_image_are_settings_if_the_command_line_says_so() {
    let dir = directory();
    let start = |cluster: &str| {
        let mut command = coreline();
        command.args(["start", "--kafka-variables", "--override", SMALL_JOURNAL, "--override", "coreline.cores=1"]);
        command.env("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0").env("KAFKA_LOG_DIRS", dir.path().join("data"));
        command.env("KAFKA_NUM_PARTITIONS", "4").env("KAFKA_HEAP_OPTS", "-Xmx1g").env("CLUSTER_ID", cluster);
        command
    };
    let node = Node::spawn(dir.path(), start("some-cluster"));
    assert!(node.ready.contains(&format!(" data={} ", dir.path().join("data").display())), "{}", node.ready);
    assert!(node.ready.ends_with(" cluster=some-cluster"), "{}", node.ready);
    node.ok(&["topic", "create", "t"], "");
    let described = &node.json(&["topic", "describe", "t", "--json"])[0];
    assert_eq!(described["partitions"].as_array().map(Vec::len), Some(4), "{described}");
    let log = node.log();
    assert_eq!(log.matches("KAFKA_HEAP_OPTS").count(), 1, "{log}");
    assert!(!log.contains("KAFKA_NUM_PARTITIONS"), "{log}");
    node.stop();

    let (code, said) = refused(start("another-cluster"));
    assert!(code == Some(10) && said.contains("belongs to the cluster some-cluster"), "{code:?} {said}");

    let mut command = start_command(dir.path(), &["coreline.cores=1"]);
    command.env("KAFKA_NUM_PARTITIONS", "4");
    let node = Node::spawn(dir.path(), command);
    node.ok(&["topic", "create", "u"], "");
    let described = &node.json(&["topic", "describe", "u", "--json"])[0];
    assert_eq!(described["partitions"].as_array().map(Vec::len), Some(1), "{described}");
    let log = node.log();
    assert!(log.contains("would use as settings: KAFKA_NUM_PARTITIONS. Start with --kafka-variables"), "{log}");
    node.stop();
}

#[test]
fn an_address_of_this_machine_stands_for_all_interfaces() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1", "listeners=PLAINTEXT://0.0.0.0:0"]);
    let port = node.address.rsplit_once(':').expect("host:port").1.to_owned();
    let addresses = told(&format!("127.0.0.1:{port}"));
    assert!(addresses.len() == 1 && addresses[0].ends_with(&format!(":{port}")), "{addresses:?}");
    assert!(!addresses[0].starts_with("0.0.0.0"), "{addresses:?}");
    assert_eq!(told(&addresses[0]), addresses, "clients can connect there");
    assert!(node.log().contains("set advertised.listeners=PLAINTEXT://HOST:PORT"), "{}", node.log());
    node.stop();
}

#[test]
fn sighup_applies_a_changed_file() {
    let dir = directory();
    let file = dir.path().join("server.properties");
    let write = |settings: &str| std::fs::write(&file, settings).expect("written");
    write("num.partitions=2\n");
    let mut command = start_command(dir.path(), &["coreline.cores=2", "log.retention.ms=-1"]);
    command.arg("--config").arg(&file);
    let node = Node::spawn(dir.path(), command);
    let read_again = |last_line: &str| {
        node.signal("HUP");
        eventually("the log does not say what became of the file", || node.log().contains(last_line).then_some(()));
    };
    node.ok(&["topic", "create", "t"], "");
    // Each partition is on a core of its own.
    let takes_large =
        |partition: &str| node.run(&["produce", "t", "-p", partition], &"x".repeat(5000)).status.success();
    assert!(takes_large("0") && takes_large("1"));

    write("num.partitions=3\nmessage.max.bytes=1000\nlog.retention.ms=5\n");
    read_again("restart to apply the new values of num.partitions");
    assert!(node.log().contains("; changed: message.max.bytes=1000"), "{}", node.log());
    assert!(!node.log().contains("log.retention.ms"), "the command line takes precedence: {}", node.log());
    for partition in ["0", "1"] {
        eventually("a large record is taken", || (!takes_large(partition)).then_some(()));
    }

    write("message.max.bytes=many\n");
    read_again("; no setting has changed: ");
    assert!(!takes_large("0") && !takes_large("1"));
    node.stop();
}

#[test]
fn settings_are_checked_and_shown_without_a_start() {
    let run = |arguments: &[&str], file: &Path| {
        let output =
            coreline().arg("config").args(arguments).arg("--config").arg(file).output().expect("the binary runs");
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let kafkas = file_of_kafka("kafka-server");
    let (code, said, _) = run(&["check"], &kafkas);
    assert_eq!(code, Some(0), "{said}");
    assert!(
        said.contains("no effect: num.network.threads, num.io.threads") && said.ends_with("are valid.\n"),
        "{said}"
    );
    assert!(said.contains("\nnote: the data in /tmp/kraft-combined-logs may be lost, "), "{said}");
    let (code, said, _) = run(&["check", "--override", "num.partition=1"], &kafkas);
    assert_eq!(code, Some(2), "{said}");
    assert!(said.starts_with("error: unknown configuration key \"num.partition\""), "{said}");
    let (code, said, _) = run(&["check"], &file_of_kafka("kafka-broker"));
    let part = "cluster: node 2 is a broker of a cluster with the controllers localhost:9093\n";
    assert!(code == Some(0) && said.starts_with(part), "{said}");
    let (code, said, _) = run(&["check", "--override", "controller.quorum.voters=2@b:9093"], &kafkas);
    assert!(code == Some(2) && said.contains("node.id=1 must be one of the voters"), "{said}");

    let (code, said, _) = run(&["show", "--json", "--override", "num.partitions=5"], &kafkas);
    let all: serde_json::Value = serde_json::from_str(&said).expect("JSON");
    let entry = |key: &str| all.as_array().expect("a list").iter().find(|e| e["key"] == key).expect(key);
    assert_eq!((code, &entry("num.partitions")["source"]), (Some(0), &"override".into()));
    assert_eq!(entry("node.id")["line"], 3);
    let (code, said, error) = run(&["show"], Path::new("/nonexistent/server.properties"));
    assert_eq!((code, said.as_str()), (Some(2), ""));
    assert!(error.contains("/nonexistent/server.properties"), "{error}");
}
