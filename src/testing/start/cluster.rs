//! Clusters of three real nodes: what is written through one node is read through the others, and a lost node stops only its
//! own partitions.

use super::commands::spawn;
use super::features::tool;
use super::harness::{Cluster, NODES, eventually};
use super::metrics::{ANY_PORT, endpoint, scrape, sum};
use super::released::{KEEP, facts, releases, unpack};
use super::{Node, PATIENCE, expected, lines, refused, start_command, text};
use coreline_connection::Client;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command};

fn client(node: &Node) -> Option<Client> {
    Client::connect(&node.address, PATIENCE).ok()
}

/// Returns the leader of each partition of a topic, once this node knows the topic and all have one.
fn leaders(node: &Node, topic: &str) -> Vec<i32> {
    eventually("a partition has no leader", || {
        let found = client(node)?.metadata(Some(&[topic])).ok()?;
        let leaders = &found.topics.get(topic).filter(|topic| topic.error_code == 0)?.leaders;
        (!leaders.is_empty() && !leaders.contains(&-1)).then(|| leaders.clone())
    })
}

/// Returns the node that leads the metadata quorum, once the quorum has three voters.
fn leader_of_three(node: &Node) -> i32 {
    let log = TopicName(StrBytes::from_static_str("__cluster_metadata"));
    let topic = TopicData::default().with_topic_name(log).with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    eventually("there are not three voters", || {
        let found = client(node)?.call(&request).ok()?;
        let quorum = found.topics.first()?.partitions.first()?;
        (quorum.error_code == 0 && quorum.current_voters.len() == NODES.len()).then_some(quorum.leader_id.0)
    })
}

/// Returns the values of one partition.
fn values_of(node: &Node, partition: usize) -> String {
    node.ok(&["consume", "t", "--exit", "-p", &partition.to_string()], "")
}

/// Waits until a node knows a topic.
fn knows(node: &Node, topic: &str) {
    eventually("a topic is not known", || {
        let found = client(node)?.metadata(Some(&[topic])).ok()?;
        (found.topics.get(topic)?.error_code == 0).then_some(())
    });
}

/// Does through the first node what only the others can: change their settings, and delete records of their partitions.
fn administer_others(cluster: &Cluster, nodes: &[Node]) {
    let first = &nodes[0];
    first.ok(&["topic", "create", "old", "--partitions", "3", "--replication-factor", "1"], "");
    nodes.iter().for_each(|node| knows(node, "old"));
    first.ok(&["produce", "old"], &lines(0..30));
    let deleted = first.ok(&["topic", "delete-records", "old", "--before", "end"], "");
    assert_eq!((deleted.lines().count(), first.values("old")), (3, Vec::new()), "{deleted}");

    let configs = |server: [&str; 2], arguments: &[&str]| {
        let (code, said) = tool(cluster.dir.path(), "kafka-configs", &[&server[..], arguments].concat());
        assert_eq!(code, Some(0), "{server:?} {arguments:?}: {said}");
        said
    };
    let controller = cluster.controller(1);
    let servers = [["--bootstrap-server", &first.address], ["--bootstrap-controller", &controller]];
    for (server, bytes) in servers.into_iter().zip([2_000_000, 3_000_000]) {
        let setting = |id: i32| format!("message.max.bytes={}", bytes + id);
        for id in NODES {
            configs(server, &["--alter", "--broker", &id.to_string(), "--add-config", &setting(id)]);
        }
        let all = configs(server, &["--describe", "--entity-type", "brokers"]);
        assert!(NODES.iter().all(|id| all.contains(&setting(*id))), "{server:?}: {all}");
    }
}

/// Begins to send a record to each partition of the empty topic `old`, first to the one that is down. Returns the
/// command, which waits for that one, once the others have their records.
fn send_to_all(node: &Node, down: usize) -> Child {
    let mut producer = spawn(node, &["produce", "old", "--format", "json"]);
    let mut input = producer.stdin.take().expect("piped");
    let others = [(down + 1) % 3, (down + 2) % 3];
    // The first record is large enough for a batch of its own.
    let values = [(down, "x".repeat(100_000)), (others[0], "a".to_owned()), (others[1], "a".to_owned())];
    for (partition, value) in values {
        writeln!(input, "{{\"partition\":{partition},\"value\":\"{value}\"}}").expect("the producer reads");
    }
    for partition in others.map(|partition| partition.to_string()) {
        eventually("a partition that is there gets no record", || {
            (node.ok(&["consume", "old", "--exit", "-p", &partition], "") == "a\n").then_some(())
        });
    }
    producer
}

/// Removes a broker that has stopped. Its partition of the topic `t` must be named with the reason.
fn remove_broker(cluster: &Cluster, through: &Node, id: i32, partition: usize) {
    let server = ["--bootstrap-server", through.address.as_str()];
    let run = |name: &str, arguments: &[&str]| tool(cluster.dir.path(), name, &[arguments, &server[..]].concat());
    let (broker, why) = (id.to_string(), format!("its only broker, {id}, was removed from the cluster"));
    eventually("the broker is not removed", || {
        (run("kafka-cluster", &["unregister", "--id", &broker]).0 == Some(0)).then_some(())
    });
    let (code, described) = run("kafka-topics", &["--describe", "--topic", "t"]);
    assert!(code == Some(0) && described.contains(&format!("t-{partition}: {why}")), "{described}");
    let status = text(&through.run(&["status", "--json"], "").stdout);
    assert!(status.contains(&why), "{status}");
}

/// Waits until the node that coordinates the group `late` reports its lag in all partitions of `t`.
fn lag_becomes(nodes: &[Node], expected: f64) {
    let of_node = |node| sum(&scrape(endpoint(node)), "coreline_group_lag", &[("group", "late"), ("topic", "t")]);
    eventually("the lag is wrong", || (nodes.iter().map(of_node).sum::<f64>() == expected).then_some(()));
}

#[test]
fn the_lag_of_a_group_includes_the_partitions_of_other_nodes() {
    let cluster = Cluster::configure();
    NODES.iter().for_each(|id| cluster.edit(*id, |settings| format!("{settings}{ANY_PORT}\n")));
    cluster.format_new(&NODES);
    let mut nodes = Vec::from(cluster.start_all());
    nodes[0].ok(&["topic", "create", "t", "--partitions", "3", "--replication-factor", "1"], "");
    nodes.iter().for_each(|node| drop(leaders(node, "t")));
    nodes[0].ok(&["group", "reset", "late", "--topic", "t", "--to-earliest", "--execute"], "");
    for partition in ["0", "1", "2"] {
        nodes[0].ok(&["produce", "t", "-p", partition], &lines(0..10));
    }
    lag_becomes(&nodes, 30.0);

    let reports_lag = |node: &Node| sum(&scrape(endpoint(node)), "coreline_group_lag", &[]) > 0.0;
    let other = nodes.iter().position(|node| !reports_lag(node)).expect("only the coordinator reports");
    nodes.remove(other).kill();
    lag_becomes(&nodes, 30.0);
    nodes.into_iter().for_each(Node::kill);
}

#[test]
fn three_nodes_are_one_cluster_that_survives_the_loss_of_its_leader() {
    let cluster = Cluster::configure();
    cluster.format_new(&NODES);
    let mut nodes = Vec::from(cluster.start_all());
    nodes[0].ok(&["topic", "create", "t", "--partitions", "3", "--replication-factor", "1"], "");
    let placed = leaders(&nodes[0], "t");
    assert_eq!(BTreeSet::from_iter(placed.clone()), BTreeSet::from(NODES), "each node leads a partition");
    assert!(nodes.iter().all(|node| leaders(node, "t") == placed), "all nodes tell the same leaders");
    nodes[1].ok(&["produce", "t"], &lines(0..30));
    for node in &nodes {
        assert_eq!(node.values("t"), expected(0..30), "{}", node.ready);
    }
    let held = [0, 1, 2].map(|partition| values_of(&nodes[0], partition));
    administer_others(&cluster, &nodes);
    let placed_old = leaders(&nodes[0], "old");

    let lost = leader_of_three(&nodes[2]);
    let place = NODES.iter().position(|id| *id == lost).expect("a node of this cluster");
    nodes.remove(place).kill();
    let server = nodes[0].address.as_str();
    let asked = ["--bootstrap-server", server, "--topic", "t"];
    let (code, said) = tool(cluster.dir.path(), "kafka-get-offsets", &asked);
    let offsets = said.lines().filter(|line| line.starts_with("t:")).count();
    assert_eq!((code, offsets), (Some(0), 2), "the others tell theirs: {said}");
    nodes[0].ok(&["topic", "create", "after"], "");
    knows(&nodes[1], "after");
    for (partition, leader) in placed.iter().enumerate().filter(|(_, leader)| **leader != lost) {
        assert_eq!(values_of(&nodes[1], partition), held[partition], "node {leader} serves while node {lost} is away");
    }
    let gone = placed.iter().position(|leader| *leader == lost).expect("it leads a partition");
    eventually("the lost node is not missed", || {
        let found = client(&nodes[0])?.metadata(Some(&["t"])).ok()?;
        (found.topics.get("t")?.leaders.get(gone) == Some(&-1)).then_some(())
    });
    nodes[0].ok(&["produce", "t"], &lines(30..31));
    let down = placed_old.iter().position(|leader| *leader == lost).expect("it leads a partition");
    let producer = send_to_all(&nodes[0], down);
    let left: usize = (0..3).filter(|partition| *partition != gone).map(|p| held[p].lines().count()).sum();
    let read = nodes[1].ok(&["consume", "t", "-n", &(left + 1).to_string()], "");
    assert!(read.contains("record-0030"), "what was there and the new record can be read: {read}");

    let back = cluster.start(lost);
    assert_eq!(back.values("t"), expected(0..31), "{}", back.log());
    let produced = producer.wait_with_output().expect("the producer ends");
    assert_eq!(text(&produced.stdout), "3 records sent to old\n", "{}", text(&produced.stderr));
    assert_eq!(leaders(&nodes[0], "t"), placed, "the node leads its partition again");
    back.stop();
    remove_broker(&cluster, &nodes[0], lost, gone);
    // The last one stops without a majority.
    nodes.into_iter().for_each(Node::stop);
}

#[test]
fn a_single_node_with_records_becomes_the_first_of_three() {
    let cluster = Cluster::configure();
    let alone = Node::start(&cluster.home(1), &["coreline.cores=1"]);
    alone.ok(&["topic", "create", "t", "--partitions", "2"], "");
    alone.ok(&["produce", "t"], &lines(0..20));
    let (_, id) = alone.ready.split_once(" cluster=").expect("the ready line has the id of the cluster");
    let id = id.split(' ').next().unwrap_or_default().to_owned();
    alone.stop();

    cluster.format(2, &id);
    // The third node formats its directory itself.
    let [first, second, third] = NODES.map(|node| cluster.start(node));
    leader_of_three(&third);
    assert_eq!(third.values("t"), expected(0..20), "{}", first.log());
    third.stop();
    let refused = first.fails(&["quorum", "remove", "3"], "");
    assert!(refused.contains(&first.address) && refused.trim_end().ends_with(" --allow-two-voters"), "{refused}");
    let said = first.ok(&["quorum", "remove", "3", "--allow-two-voters"], "");
    assert!(said.contains("would rejoin") && said.contains("has two voters"), "{said}");
    let said = first.ok(&["quorum", "describe"], "");
    assert!(!said.contains("\nvoter 3 "), "{said}");
    let third = cluster.start(3);
    leader_of_three(&third);
    third.ok(&["topic", "alter", "t", "--replication-factor", "3"], "");
    eventually("the topic does not get three in-sync replicas", || {
        let found = client(&second)?.metadata(Some(&["t"])).ok()?;
        let in_sync: Vec<usize> = found.topics.get("t")?.in_sync.iter().map(Vec::len).collect();
        (in_sync == [3, 3]).then_some(())
    });
    // The others vote, and have its records: they need the first node no more.
    first.kill();
    second.ok(&["topic", "create", "after"], "");
    knows(&third, "after");
    assert_eq!(second.values("t"), expected(0..20));
}

/// The files do not say who votes: only the metadata know it (KIP-853).
#[test]
fn controllers_get_votes_by_command() {
    let cluster = Cluster::configure();
    let id = cluster.storage(&["random-uuid"]);
    let file = |node: i32| cluster.file(node).to_str().expect("text").to_owned();
    for node in NODES {
        cluster.edit(node, |settings| {
            let settings = settings.replace("controller.quorum.voters=", "controller.quorum.bootstrap.servers=");
            NODES.iter().fold(settings, |settings, voter| settings.replace(&format!("{voter}@"), ""))
        });
        let flag = if node == 1 { "--standalone" } else { "--no-initial-controllers" };
        cluster.storage(&["format", "-t", id.trim(), "-c", &file(node), flag]);
    }
    let [first, second, third] = cluster.start_all();
    assert!(first.fails(&["quorum", "add", "--config", &file(2)], "").contains("would have 2 voters"));
    let said = first.ok(&["quorum", "add", "--config", &file(2), "--allow-two-voters"], "");
    assert!(said.starts_with("node 2 is now a voter\n") && said.contains("has two voters"), "{said}");
    let (server, third_file) = (second.address.as_str(), file(3));
    let add = ["--bootstrap-server", server, "--command-config", third_file.as_str(), "add-controller"];
    let (code, said) = tool(cluster.dir.path(), "kafka-metadata-quorum", &add);
    assert!(code == Some(0) && said.contains("Added controller 3 with directory id "), "{said}");
    leader_of_three(&third);
    // The others vote: they need the first node no more.
    first.kill();
    second.ok(&["topic", "create", "after"], "");
    knows(&third, "after");
}

#[test]
fn what_a_release_stored_becomes_the_first_of_three_nodes() {
    for release in releases() {
        let cluster = Cluster::configure();
        for id in NODES {
            cluster.edit(id, |settings| format!("{settings}{}\n", KEEP[1..].join("\n")));
        }
        unpack(&release, &cluster.home(1));
        let properties = fs::read_to_string(cluster.home(1).join("data/meta.properties")).expect("readable");
        let id = properties.lines().find_map(|line| line.strip_prefix("cluster.id=")).expect("the id of its cluster");
        [2, 3].iter().for_each(|node| cluster.format(*node, id));
        let nodes = cluster.start_all();
        leader_of_three(&nodes[2]);
        let expected = fs::read_to_string(release.join("expected.txt")).expect("readable");
        assert_eq!(facts(&nodes[2], cluster.dir.path()), expected, "{}", release.display());
        // Its logs and its groups go on, through any node.
        nodes[1].ok(&["produce", "again", "-k", ":"], "k:after\n");
        assert_eq!(nodes[2].ok(&["consume", "again", "--exit", "--offset", "-1"], ""), "after\n");
    }
}

#[test]
fn a_node_of_a_new_cluster_does_not_format_its_directory_itself() {
    let cluster = Cluster::configure();
    for node in [1, 2] {
        let (code, said) = refused(cluster.command(node));
        assert_eq!(code, Some(10), "{said}");
        assert!(said.contains("is not formatted") && said.contains("coreline storage format"), "{said}");
    }
}

/// Runs a start that must fail because of its data directory, and must leave that empty. Returns the error message.
fn not_formatted(command: Command, home: &Path) -> String {
    let (code, said) = refused(command);
    assert_eq!(code, Some(10), "{said}");
    assert!(!home.join("data/meta.properties").exists(), "{said}");
    said
}

#[test]
fn a_new_node_joins_by_one_address_unless_its_id_has_been_in_use() {
    let cluster = Cluster::configure();
    let joining = |node: i32, address: &str| {
        fs::create_dir_all(cluster.home(node).join("data/lost+found")).expect("a new file system");
        let mut command = start_command(&cluster.home(node), &[&format!("node.id={node}"), "coreline.cores=1"]);
        command.args(["--join", address]);
        command
    };
    // Without a cluster, a broker waits until it is stopped.
    Node::stuck(&cluster.home(4), joining(4, &cluster.controller(1)), "waiting to join the cluster").stop();
    assert!(!cluster.home(4).join("data/meta.properties").exists());

    let id = cluster.format_new(&NODES);
    let [first, _second, third] = cluster.start_all();
    let said = not_formatted(joining(4, &first.address), &cluster.home(4));
    assert!(said.contains("is a client listener"), "{said}");
    let follower = cluster.controller(leader_of_three(&first) % 3 + 1);
    let fourth = Node::spawn(&cluster.home(4), joining(4, &follower));
    assert!(fourth.ready.contains(&format!(" cluster={id}")), "{}", fourth.ready);
    fourth.stop();
    Node::spawn(&cluster.home(4), joining(4, &follower)).stop();

    // As if its disk were not mounted: while it is registered, and after it was unregistered.
    fs::remove_dir_all(cluster.home(4).join("data")).expect("removed");
    let is_refused = |command, node| {
        let said = not_formatted(command, &cluster.home(node));
        assert!(said.contains("has been registered") && said.contains(&format!("--cluster-id={id}")), "{said}");
    };
    is_refused(joining(4, &follower), 4);
    let unregister = ["unregister", "--id", "4", "--bootstrap-server", &first.address];
    eventually("the broker is not removed", || {
        (tool(cluster.dir.path(), "kafka-cluster", &unregister).0 == Some(0)).then_some(())
    });
    is_refused(joining(4, &follower), 4);
    third.stop();
    fs::remove_dir_all(cluster.home(3).join("data")).expect("removed");
    is_refused(cluster.command(3), 3);
}
