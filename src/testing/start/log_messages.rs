//! The log of a real node: changes of topics and settings, and JSON.

use super::{Node, directory, start_command};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;

#[test]
fn changes_are_logged_with_their_client_also_as_json() {
    let dir = directory();
    let mut command = start_command(dir.path(), &["coreline.cores=2"]);
    command.env("CORELINE_LOG_FORMAT", "json");
    let node = Node::spawn(dir.path(), command);
    node.ok(&["topic", "create", "orders", "--partitions", "3"], "");
    node.ok(&["topic", "alter", "orders", "--partitions", "4", "--config", "flush.ms=5000"], "");
    node.ok(&["topic", "delete", "orders"], "");
    node.fails(&["topic", "delete", "orders"], "");

    let text = node.log();
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let about = |message: &str| -> Vec<&Value> { lines.iter().filter(|line| line["message"] == message).collect() };
    let table = [
        ("topic created", "topic", "orders"),
        ("partitions added", "topic", "orders"),
        ("settings changed", "settings", "flush.ms=5000"),
        ("topic deleted", "topic", "orders"),
    ];
    for (message, field, value) in table {
        let [line] = about(message)[..] else { panic!("one line expected: {message}\n{text}") };
        assert_eq!((&line[field], &line["level"]), (&value.into(), &"INFO".into()), "{line}");
        let client = line["client"].as_str().expect("the client's address");
        assert!(client.starts_with("127.0.0.1:") && line["client_id"].is_string(), "{line}");
    }
    node.stop();
}

/// Watches the call of `ServerSecurity::log_closed` in `Connection::serve` (`node/net/connection.rs`).
#[test]
fn clients_that_send_nonsense_do_not_fill_the_log() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    for _ in 0..15 {
        let mut client = TcpStream::connect(&node.address).expect("connects");
        client.write_all(&(-1_i32).to_be_bytes()).expect("the size of a request");
        assert_eq!(client.read(&mut [0]).expect("closed in order"), 0);
    }
    assert_eq!(node.log().matches("connection closed: ").count(), 10, "{}", node.log());
    node.stop();
}

#[test]
fn a_rebalance_is_logged_with_its_client() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1", "group.initial.rebalance.delay.ms=0"]);
    node.ok(&["produce", "t"], "x\n");
    node.ok(&["consume", "t", "--group", "billing", "-n", "1"], "");
    let line = "group rebalanced group=\"billing\" generation=1 members=1 client=\"127.0.0.1\" client_id=\"";
    assert!(node.log().contains(line), "{}", node.log());
    node.stop();
}
