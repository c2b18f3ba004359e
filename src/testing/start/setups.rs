//! Ordinary set-ups and ordinary mistakes: the node works, or says what is wrong and what to do.

use super::features::tool;
use super::harness::{Cluster, NODES, eventually, free_port};
use super::http::send;
use super::metrics::ask;
use super::{Node, SMALL_JOURNAL, coreline, directory, lines, refused, text};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;

const CLUSTER_ID: &str = "q1Sh-9_ISia_zwGINzRvyQ";

/// Returns a command that runs in `dir`, which is the user's home directory, too.
fn at_home(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = coreline();
    command.args(arguments).current_dir(dir).env("HOME", dir);
    command
}

#[test]
fn a_mistyped_data_directory_does_not_silently_begin_a_new_cluster() {
    let dir = directory();
    let check = |value: &str| {
        let settings =
            format!("listeners=PLAINTEXT://127.0.0.1:0\ncoreline.cores=1\n{SMALL_JOURNAL}\nlog.dirs={value}\n");
        fs::write(dir.path().join("server.properties"), settings).expect("written");
        let output = at_home(dir.path(), &["config", "check", "--config", "server.properties"])
            .output()
            .expect("the binary runs");
        (output.status.code(), text(&output.stdout))
    };
    let start = || at_home(dir.path(), &["start", "--config", "server.properties"]);
    let (code, said) = check("'data'");
    assert!(code == Some(0) && said.contains("note: log.dirs='data' is taken literally"), "{said}");
    let node = Node::spawn(dir.path(), start());
    node.ok(&["topic", "create", "in-quotes"], "");
    node.stop();

    check("data");
    Node::spawn(dir.path(), start()).stop();
    for value in ["\"data\"", "data # the fast disk", "~/data"] {
        let (code, said) = check(value);
        assert!(code == Some(2) && said.contains("would start with an empty data directory"), "{value}: {said}");
        let (code, said) = refused(start());
        assert!(code == Some(2) && said.contains("did you mean log.dirs="), "{value}: {said}");
    }

    // A directory with such a name that has data stays in use.
    check("'data'");
    let node = Node::spawn(dir.path(), start());
    assert_eq!(node.ok(&["topic", "list"], ""), "in-quotes\n");
    assert!(node.log().contains("log.dirs='data' is taken literally"), "{}", node.log());
    node.stop();
}

#[test]
fn produce_reads_hex_and_any_line_ending() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    let input = "\u{feff}{\"key\":{\"hex\":\"000000000000002a\"}}\r{\"key\":{\"hex\":\"00000000000000ff\"}}\r";
    node.ok(&["produce", "t", "--format", "json"], input);
    let printed = node.ok(&["consume", "t", "--exit", "--json"], "");
    let keys: Vec<Value> =
        printed.lines().map(|l| serde_json::from_str::<Value>(l).expect("JSON")["key"].take()).collect();
    assert_eq!(keys, ["\0\0\0\0\0\0\0*".into(), serde_json::json!({ "hex": "00000000000000ff" })]);
    node.stop();
}

#[test]
fn a_browser_cannot_use_a_foreign_name_on_any_address() {
    // The node does not count this address as loopback, although only this machine reaches it.
    const HOST: &str = "[::ffff:127.0.0.1]";
    if std::net::TcpListener::bind(format!("{HOST}:0")).is_err() {
        return coreline_test_features::skip("this machine has no IPv6");
    }
    let (dir, beside) = (directory(), directory());
    let node = Node::start(dir.path(), &["coreline.cores=1", &format!("coreline.http.listener={HOST}:0")]);
    let mut command = coreline();
    command.args(["registry", "--bootstrap-server", &node.address, "--listener", &format!("http://{HOST}:0")]);
    let registry = Node::spawn(beside.path(), command);
    let of_node = super::http::address(&node);
    for (address, path) in [(of_node, "/schemas"), (of_node, "/metrics"), (&registry.address, "/schemas")] {
        for (host, agent, status) in [
            ("stranger.example", "Mozilla/5.0", 421),
            ("127.0.0.1", "Mozilla/5.0", 200),
            ("lb.example", "Java/21", 200),
        ] {
            let request =
                format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: {agent}\r\nConnection: close\r\n\r\n");
            let answer = ask(address, request.as_bytes());
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{address}: {request}{answer}");
        }
    }
    registry.stop();
    node.stop();
}

/// Formats a cluster of three, each with a console and with these further settings.
fn formatted(more: &str) -> Cluster {
    let cluster = Cluster::configure();
    for id in NODES {
        cluster.edit(id, |settings| format!("{settings}{}\n{more}\n", super::http::ANY_PORT));
        cluster.format(id, CLUSTER_ID);
    }
    cluster
}

/// Returns the console's overview once it has the state of the cluster. Later calls may return older findings.
fn overview(node: &Node) -> String {
    let page = || Some(send(node, "GET", "/console/", "").1);
    eventually("the console has no status", || page().filter(|page| !page.contains("Querying the brokers")))
}

fn healthy_status(node: &Node, expected: &str) -> String {
    eventually(&format!("the status is not healthy with {expected:?}"), || {
        let output = node.run(&["status"], "");
        Some(text(&output.stdout)).filter(|status| output.status.success() && status.contains(expected))
    })
}

#[test]
fn a_new_cluster_begins_by_the_voters_whatever_controllers_advertise() {
    let cluster = formatted(&format!("advertised.listeners=CONTROLLER://127.0.0.1:{}", free_port()));
    let nodes = cluster.start_all();
    nodes[1].ok(&["topic", "create", "t", "--replication-factor", "3"], "");
    healthy_status(&nodes[2], "in 1 topic;");
}

/// One cluster for several cases, because it takes seconds to start.
#[test]
fn status_and_console_fit_the_state_of_the_cluster() {
    let cluster = formatted("default.replication.factor=1");
    let [first, second, third] = cluster.start_all();
    let run = |name: &str, arguments: &[&str]| {
        let (code, said) = tool(&cluster.home(1), name, &[arguments, &["--bootstrap-server", &first.address]].concat());
        assert_eq!(code, Some(0), "{name} {arguments:?}: {said}");
    };

    let file = cluster.home(1).join("server.properties");
    let checked =
        text(&coreline().args(["config", "check", "--config"]).arg(&file).output().expect("the binary runs").stdout);
    assert!(!checked.contains("storage format"), "{checked}");
    let created = first.run(&["topic", "create", "orders", "--partitions", "3"], "");
    assert!(text(&created.stderr).contains("orders has a single replica"), "{created:?}");
    assert_eq!(text(&first.run(&["topic", "create", "wanted", "--replication-factor", "1"], "").stderr), "");
    first.ok(&["topic", "delete", "wanted"], "");
    first.ok(&["produce", "orders"], &lines(0..30));
    healthy_status(&first, "topics with a single replica: orders\n");

    // A reassignment that cannot complete, because of its throttle.
    run("kafka-topics", &["--create", "--topic", "moving", "--replica-assignment", "1"]);
    first.ok(&["produce", "moving"], &format!("{}\n", "x".repeat(500_000)).repeat(8));
    let plan = cluster.home(1).join("plan.json");
    fs::write(&plan, r#"{"version":1,"partitions":[{"topic":"moving","partition":0,"replicas":[3]}]}"#)
        .expect("written");
    let plan = ["--reassignment-json-file", plan.to_str().expect("text")];
    run("kafka-reassign-partitions", &[&plan[..], &["--execute", "--throttle", "1000"]].concat());
    healthy_status(&first, "reassigning 1 partition");
    let page = overview(&first);
    assert!(page.contains("Reassigning 1 partition; new replicas are catching up"), "{page}");
    let (_, metrics) = send(&first, "GET", "/metrics", "");
    for alerted in ["underreplicatedpartitions", "underminisrpartitioncount", "offlinepartitionscount"] {
        assert!(metrics.contains(&format!("_{alerted} 0\n")), "{alerted}: {metrics}");
    }

    // The restore of the manual.
    second.stop();
    let data = cluster.home(2).join("data");
    fs::remove_dir_all(data.join("__cluster_metadata-0")).expect("removed");
    fs::remove_file(data.join("meta.properties")).expect("removed");
    cluster.format(2, CLUSTER_ID);
    let second = cluster.start(2);
    let advised = |node: &Node| {
        eventually("the status does not advise an election", || {
            Some(text(&node.run(&["status"], "").stdout)).filter(|status| status.contains("waiting does not help"))
        })
    };
    let status = advised(&third);
    let page = overview(&third);
    assert!(page.contains("To elect broker 2") && !page.contains("It waits for"), "{page}");
    let (_, command) = status.split_once("kafka-leader-election ").expect("the command");
    run(
        "kafka-leader-election",
        &command.split(' ').take_while(|word| *word != "--bootstrap-server").collect::<Vec<_>>(),
    );
    eventually("the advice does not bring the records back", || {
        Some(()).filter(|()| text(&second.run(&["status"], "").stdout).contains("all are available"))
    });
    assert_eq!(second.values("orders").len(), 30);

    // The console reaches other brokers through its own, and must not take that one's response for theirs.
    third.stop();
    let is_fenced = || text(&second.run(&["status"], "").stdout).contains("fenced: it is stopped").then_some(());
    eventually("the status does not name the stopped broker", is_fenced);
    let page = overview(&second);
    assert!(page.contains("Broker 3: fenced: it is stopped"), "{page}");
}
