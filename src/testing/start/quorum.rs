//! The metadata quorum by the command line: of a single node, and after the loss of most controllers.

use crate::{Node, coreline, directory, text};
use std::fs;

/// Runs a command without a node. Returns the exit code and all output.
fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let output = coreline().args(arguments).output().expect("the binary runs");
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

#[test]
fn a_single_node_is_its_own_quorum() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    let said = node.ok(&["quorum", "describe"], "");
    assert!(said.starts_with("node 1 is the active controller in epoch ") && said.contains("\nvoter 1 "), "{said}");
    assert!(said.ends_with("tolerated voter failures: 0\n"), "{said}");
    let found = node.json(&["quorum", "describe", "--json"]);
    assert_eq!((&found["leader"], &found["voters"][0]["answers"]), (&1.into(), &true.into()), "{found}");
    let refused = node.fails(&["quorum", "remove", "7"], "");
    assert!(refused.contains("voter \"7\" does not exist: the voters are 1"), "{refused}");
    let refused = node.fails(&["quorum", "remove", "1"], "");
    assert!(refused.contains("node 1 is the only voter"), "{refused}");
    let data = dir.path().join("data");
    let recover = ["quorum", "recover", data.to_str().expect("text"), "--yes"];
    let (code, said) = run(&recover);
    assert!(code == Some(1) && said.contains("a node is running on this directory"), "{said}");
    node.stop();
    let (code, said) = run(&recover);
    assert!(code == Some(1) && said.contains("node 1 is already the only voter"), "{said}");
}

/// Three controllers begin a cluster, and two of them are lost before anything else happens.
#[test]
fn one_of_three_controllers_goes_on_alone() {
    let dir = directory();
    let (config, data) = (dir.path().join("server.properties"), dir.path().join("data"));
    let settings = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n\
         controller.quorum.bootstrap.servers=127.0.0.1:9093,127.0.0.1:9094,127.0.0.1:9095\nlog.dirs={}\n",
        data.display()
    );
    fs::write(&config, settings).expect("written");
    let (config, data) = (config.to_str().expect("text"), data.to_str().expect("text"));
    let ids = ["JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A", "07R5amHmR32VDA6jHkGbTA"];
    let voter = |(node, id): (usize, &str)| format!("{node}@127.0.0.1:{}:{id}", 9092 + node);
    let voters = (1..).zip(ids).map(voter).collect::<Vec<_>>().join(",");
    let (code, cluster) = run(&["storage", "random-uuid"]);
    assert_eq!(code, Some(0), "{cluster}");
    let cluster = cluster.trim();
    let format = ["storage", "format", "-t", cluster, "-c", config];
    let (code, said) = run(&format);
    assert!(code == Some(1) && said.contains("you must specify one of the following: --standalone"), "{said}");
    let (code, said) = run(&[&format[..], &["--initial-controllers", &voters]].concat());
    assert!(code == Some(0) && said.starts_with("Formatting dynamic metadata voter directory "), "{said}");

    let (code, said) = run(&["quorum", "recover", data]);
    assert!(code == Some(1) && said.contains("include node 2 and node 3") && said.contains("--yes"), "{said}");
    let (code, said) = run(&["quorum", "recover", data, "--yes"]);
    assert!(code == Some(0) && said.starts_with("node 1 is the only voter of cluster "), "{said}");
    for _ in 0..2 {
        let node = Node::start(dir.path(), &["coreline.cores=1"]);
        assert!(node.ready.contains(&format!(" cluster={cluster}")), "{}", node.ready);
        node.ok(&["topic", "create", "t", "--if-not-exists"], "");
        node.stop();
    }
}
