//! What the log tells of rights: who was refused, and who has changed them.

use super::wire::{Wire, new_topic};
use super::{Client, password, with_users};
use crate::http::{ANY_PORT, send};
use crate::{Node, coreline, directory, start_command, text};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use coreline_formats::error_code::ErrorCode;
use serde_json::Value;
use std::os::unix::process::CommandExt;

/// Watches the call of `audit::log_refused` in `Connection::serve_request` (`node/net/connection.rs`), and
/// `Change::log` (`node/controller_handle/change_log.rs`).
#[test]
fn refusals_and_changes_of_rights_are_logged_with_the_user() {
    let dir = directory();
    let settings = with_users();
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let mut command = start_command(dir.path(), &settings);
    command.env("CORELINE_LOG_FORMAT", "json");
    let node = Node::spawn(dir.path(), command);

    let mut alice = Wire::of(&node.address, "alice", &password("alice"));
    let refused = alice.ask(7, &new_topic("hers")).expect("she has logged in");
    assert_eq!(refused.topics[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
    let admin = Client::of(dir.path(), "admin");
    let change = |tool: &str, arguments: &[&str]| {
        let mut command = coreline();
        command.arg0(tool).args(arguments);
        command.args(["--bootstrap-server", &node.address, "--command-config"]).arg(&admin.0);
        let done = command.output().expect("the binary runs");
        assert!(done.status.success(), "{tool} {arguments:?}: {}{}", text(&done.stdout), text(&done.stderr));
    };
    let acl = ["--allow-principal", "User:alice", "--operation", "Read", "--topic", "orders"];
    change("kafka-acls", &[&["--add"][..], &acl].concat());
    change("kafka-acls", &[&["--remove", "--force"][..], &acl].concat());
    for setting in ["SCRAM-SHA-256=[password=hers]", "producer_byte_rate=1000"] {
        let user = ["--alter", "--entity-type", "users", "--entity-name", "alice", "--add-config", setting];
        change("kafka-configs", &user);
    }

    let log = node.log();
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    for (message, principal, field, value) in [
        ("not authorized", "User:alice", "name", "hers"),
        ("ACL created", "User:admin", "resource", "TOPIC LITERAL orders"),
        ("ACL deleted", "User:admin", "resource", "TOPIC LITERAL orders"),
        ("credential changed", "User:admin", "resource", "user alice"),
        ("quota changed", "User:admin", "resource", "user alice"),
    ] {
        let about: Vec<&Value> = lines.iter().filter(|line| line["message"] == message).collect();
        let [line] = about[..] else { panic!("one line expected: {message}\n{log}") };
        assert_eq!((&line["principal"], &line[field]), (&principal.into(), &value.into()), "{line}");
    }
    node.stop();
}

/// Watches `User::log_refused` (`src/web/login.rs`), which the pages and the schema registry call.
#[test]
fn what_the_console_and_the_registry_refuse_is_logged() {
    let dir = directory();
    let settings = with_users();
    let settings: Vec<&str> = settings.iter().map(String::as_str).chain([ANY_PORT]).collect();
    let mut command = start_command(dir.path(), &settings);
    command.env("CORELINE_LOG_FORMAT", "json");
    let node = Node::spawn(dir.path(), command);

    let login = BASE64_STANDARD.encode(format!("alice:{}", password("alice")));
    let get = |path: &str| send(&node, "GET", path, &format!("Authorization: Basic {login}\r\n")).0;
    for (path, status) in [
        ("/console/", 200),
        ("/console/topics", 200),
        ("/subjects", 200),
        ("/metrics", 403),
        ("/console/topics/hers", 404),
        ("/subjects/hers-value/versions", 403),
        ("/schemas/ids/1", 403),
    ] {
        assert_eq!(get(path), status, "{path}");
    }
    let log = node.log();
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).expect(line));
    let refused: Vec<Value> = lines.filter(|line| line["message"] == "not authorized").collect();
    let found = refused.iter().map(|line| ["principal", "api", "operation", "resource", "name"].map(|key| &line[key]));
    let expected = [
        ("DESCRIBE", "CLUSTER", "kafka-cluster"),
        ("DESCRIBE", "TOPIC", "hers"),
        ("READ", "TOPIC", "hers"),
        ("READ", "TOPIC", "_schemas"),
    ];
    let expected = expected.map(|(operation, kind, name)| ["User:alice", "HTTP", operation, kind, name]);
    assert_eq!(found.collect::<Vec<_>>(), expected, "one line for each refusal\n{log}");
    node.stop();
}
