//! The commands of the balancer, on three real nodes. `scripts/test --long test_balance` runs them under load.

use super::console_groups::post;
use super::features::tool;
use super::harness::{Cluster, NODES, eventually};
use super::{Node, directory, expected, http, lines};
use serde_json::{Value, json};

/// Returns one field of each broker.
fn column(state: &Value, field: &str) -> Value {
    state["brokers"].as_array().expect("a list of brokers").iter().map(|broker| broker[field].clone()).collect()
}

#[test]
fn brokers_are_balanced_rebooted_and_decommissioned() {
    let cluster = Cluster::configure();
    cluster.edit(1, |settings| format!("{settings}{}\ncoreline.http.console.actions=on\n", http::ANY_PORT));
    cluster.format_new(&NODES);
    let [first, second, third] = cluster.start_all();
    let run = |name: &str, arguments: &[&str]| {
        tool(&cluster.home(1), name, &[arguments, &["--bootstrap-server", &first.address]].concat())
    };
    let on_two = ["--create", "--topic", "t", "--replica-assignment", "1:2,1:2,1:2,1:2,1:2,1:2"];
    assert_eq!(run("kafka-topics", &on_two).0, Some(0));
    first.ok(&["produce", "t"], &lines(0..60));
    // A new cluster gets its feature level when the last voter has started.
    eventually("status does not propose moves", || {
        let status = String::from_utf8(first.run(&["status"], "").stdout).expect("text");
        let is_ready = first.run(&["cluster", "balance", "--cancel"], "").status.success();
        (is_ready && status.contains("balance     coreline.cluster.balance=on would make")).then_some(())
    });

    let planned = second.json(&["cluster", "balance", "--dry-run", "--json"]);
    assert_eq!((&planned["status"], column(&planned, "replicas")), (&json!("dry-run"), json!([6, 6, 0])));
    let balanced = second.json(&["cluster", "balance", "--json"]);
    assert_eq!((column(&balanced, "replicas"), column(&balanced, "leaders")), (json!([4, 4, 4]), json!([2, 2, 2])));
    assert!(first.log().contains("balancer: reassigning t-"), "{}", first.log());

    assert!(
        first.ok(&["broker", "maintenance", "2", "on"], "").ends_with("is in maintenance, and leads no partitions\n")
    );
    assert!(first.fails(&["broker", "maintenance", "1", "on"], "").contains("would be left with 0 in-sync replicas"));
    assert!(first.fails(&["cluster", "balance"], "").contains("because broker 2 is in maintenance"));
    assert!(
        first
            .ok(&["broker", "maintenance", "2", "off"], "")
            .ends_with("has left maintenance, and leads 2 partitions\n")
    );

    let with_trash = ["topic", "alter", "t", "--config", "coreline.topic.trash.ms=86400000"];
    eventually("the cluster cannot have a trash", || first.run(&with_trash, "").status.success().then_some(()));

    let (status, page) = post(&first, "/console/actions/decommission", "", "broker=3&step=preview");
    assert!(status == 409 && page.contains("would have 2 voters"), "{page}");

    // As an operator does who does not know of decommissioning.
    third.stop();
    let said = eventually("the broker is not unregistered", || {
        let (code, said) = run("kafka-cluster", &["unregister", "--id", "3"]);
        (code == Some(0)).then_some(said)
    });
    assert!(said.contains("WARNING: broker 3 was unregistered, but is still assigned 4 replicas"), "{said}");
    // A topic in the trash is moved like any other.
    first.ok(&["topic", "delete", "t"], "");
    for more in ["--dry-run", "--no-wait"] {
        let refused = first.fails(&["broker", "decommission", "3", more], "");
        assert!(refused.contains(more) && refused.contains("add --allow-two-voters"), "{refused}");
    }
    let left = first.json(&["broker", "decommission", "3", "--allow-two-voters", "--json"]);
    assert_eq!((column(&left, "id"), column(&left, "replicas")), (json!([1, 2]), json!([6, 6])));
    assert_eq!(first.json(&["quorum", "describe", "--json"])["voters"].as_array().map(Vec::len), Some(2));
    assert!(
        first.ok(&["broker", "decommission", "3"], "").contains("broker 3 is decommissioned"),
        "it may be repeated"
    );
    assert!(first.fails(&["broker", "decommission", "7"], "").contains("the cluster has 1, 2"));
    for id in ["3", "3", "7"] {
        assert!(first.ok(&["broker", "recommission", id], "").contains(&format!("broker {id} may join the cluster")));
    }
    assert!(first.fails(&["broker", "decommission", "2"], "").contains("but only 1 brokers would remain"));
    second.ok(&["topic", "undelete", "t"], "");
    assert_eq!(second.values("t"), expected(0..60));
}

#[test]
fn a_single_node_lists_itself_and_refuses_tasks() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2", "coreline.cluster.balance=on"]);
    node.ok(&["topic", "create", "t", "--partitions", "3"], "");
    node.ok(&["produce", "t"], &lines(0..30));
    let listed = node.json(&["broker", "list", "--json"]);
    assert_eq!(column(&listed, "leaders"), json!([3]));
    assert!(listed["brokers"][0]["bytes"].as_i64() > Some(300), "{listed}");
    assert!(node.fails(&["cluster", "balance"], "").contains("not part of a multi-node cluster"));
    assert!(node.log().contains("coreline.cluster.balance=on has no effect"), "{}", node.log());
    node.stop();
}
