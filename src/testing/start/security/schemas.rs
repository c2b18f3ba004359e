//! Who may write to a topic may register schemas for its records, and who may read it may see them:
//! `src/registry/required_rights.rs` and `src/web/registry`.

use super::{Client, password, start, with_users};
use crate::http::{ANY_PORT, address};
use crate::registry::rest;
use crate::{Node, coreline, directory, text};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use std::os::unix::process::CommandExt;

fn ask(node: &Node, user: &str, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let login = BASE64_STANDARD.encode(format!("{user}:{}", password(user)));
    rest(address(node), method, path, &format!("Authorization: Basic {login}\r\n"), body)
}

#[test]
fn rights_on_a_topic_are_those_on_its_schemas() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[ANY_PORT]);
    let admin = Client::of(dir.path(), "admin");
    admin.ok(&node, &["topic", "create", "orders"]);
    let mut allow = coreline();
    allow.arg0("kafka-acls").args(["--add", "--allow-principal", "User:alice", "--topic", "orders"]);
    allow.args(["--operation", "Read", "--operation", "Write", "--operation", "AlterConfigs"]);
    allow.args(["--bootstrap-server", &node.address, "--command-config"]).arg(&admin.0);
    let allowed = allow.output().expect("the binary runs");
    assert!(allowed.status.success(), "{}", text(&allowed.stderr));

    let (schema, nothing) = (json!({ "schema": "\"string\"" }), Value::Null);
    for (user, subject, expected) in [
        ("alice", "orders-value", 200),
        ("alice", "secrets-value", 403),
        ("alice", "com.example.Order", 403),
        ("bob", "orders-value", 403),
        ("admin", "audits-value", 200),
        ("admin", "secrets-value", 200),
    ] {
        let (status, answer) = ask(&node, user, "POST", &format!("/subjects/{subject}/versions"), &schema);
        assert_eq!(status, expected, "{user} {subject}: {answer}");
    }
    // The answer would tell what is in the other schema.
    let reference = json!({ "name": "Secret", "subject": "secrets-value", "version": 1 });
    let refers = json!({ "schema": "\"string\"", "references": [reference] });
    for (user, expected) in [("alice", 403), ("admin", 200)] {
        let (status, answer) =
            ask(&node, user, "POST", "/compatibility/subjects/orders-value/versions?verbose=true", &refers);
        assert_eq!(status, expected, "{user}: {answer}");
    }
    let refused = ask(&node, "bob", "GET", "/subjects/orders-value/versions", &nothing).1;
    assert_eq!(refused["message"], "bob needs an ACL that allows READ on TOPIC orders", "{refused}");
    let seen = |user: &str| ask(&node, user, "GET", "/subjects", &nothing).1;
    assert_eq!(seen("alice"), json!(["orders-value"]));
    assert_eq!((seen("bob"), seen("admin")), (json!([]), json!(["audits-value", "orders-value", "secrets-value"])));
    // Neither the place of a subject in a list nor its schema tells of subjects that the user may not see.
    let page = |user: &str| ask(&node, user, "GET", "/subjects?limit=1", &nothing).1;
    assert_eq!((page("alice"), page("admin")), (json!(["orders-value"]), json!(["audits-value"])));
    let found = |user: &str, subject: &str| {
        let (status, schema) = ask(&node, user, "GET", &format!("/schemas/ids/1?subject={subject}"), &nothing);
        (status, schema["subject"].clone())
    };
    assert_eq!(found("alice", "orders-value"), (200, json!("orders-value")));
    assert_eq!(found("alice", "secrets-value"), (200, Value::Null));
    assert_eq!(found("admin", "secrets-value"), (200, json!("secrets-value")));
    assert_eq!(ask(&node, "alice", "PUT", "/config", &json!({ "compatibility": "NONE" })).0, 403);
    // Ids are for all subjects: this one would take that of a deleted schema, or leave none for others.
    let import = json!({ "mode": "IMPORT" });
    assert_eq!(ask(&node, "alice", "PUT", "/mode/orders-value?force=true", &import).0, 200);
    let with_id = json!({ "schema": "\"long\"", "id": 7 });
    for (user, expected) in [("alice", 403), ("admin", 200)] {
        let (status, answer) = ask(&node, user, "POST", "/subjects/orders-value/versions", &with_id);
        assert_eq!(status, expected, "{user}: {answer}");
    }
    node.stop();
}
