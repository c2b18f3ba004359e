//! The console asks for the passwords of the broker's users, and shows each of them what that one may see:
//! `src/web/login.rs` and `src/web/site.rs`.

use super::{Client, password, start, with_users};
use crate::console_groups::post;
use crate::http::{ANY_PORT, send};
use crate::{Node, coreline, directory, text};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::os::unix::process::CommandExt;

pub(super) fn authorization(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

fn get(node: &Node, path: &str, user: &str, password: &str) -> (u16, String) {
    send(node, "GET", path, &authorization(user, password))
}

fn let_alice_describe(node: &Node, admin: &Client, resource: &[&str]) {
    let mut allow = coreline();
    allow.arg0("kafka-acls").args(["--add", "--allow-principal", "User:alice", "--operation", "Describe"]);
    allow.args(resource).args(["--bootstrap-server", &node.address, "--command-config"]).arg(&admin.0);
    let allowed = allow.output().expect("the binary runs");
    assert!(allowed.status.success(), "{}", text(&allowed.stderr));
}

#[test]
fn users_of_the_console_have_the_rights_of_clients() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[ANY_PORT]);
    let admin = Client::of(dir.path(), "admin");
    for topic in ["orders", "secrets"] {
        admin.ok(&node, &["topic", "create", topic]);
    }
    let_alice_describe(&node, &admin, &["--topic", "orders"]);

    assert_eq!(send(&node, "GET", "/health/live", "").0, 200, "probes have no password");
    for path in ["/console/topics", "/metrics", "/subjects"] {
        let (status, answer) = send(&node, "GET", path, "");
        assert!(status == 401 && answer.contains("\r\nwww-authenticate: Basic "), "{path}: {answer}");
    }
    assert_eq!(get(&node, "/console/topics", "alice", &password("bob")).0, 401);

    let (status, seen) = get(&node, "/console/topics", "alice", &password("alice"));
    assert!(status == 200 && seen.contains("orders") && !seen.contains("secrets"), "{seen}");
    assert_eq!(get(&node, "/console/topics/secrets", "alice", &password("alice")).0, 404);
    assert_eq!(get(&node, "/console/topics/orders", "alice", &password("alice")).0, 200);
    let (status, refused) = get(&node, "/console/topics/orders/records", "alice", &password("alice"));
    assert!(status == 403 && refused.contains("User:alice needs an ACL that allows READ on TOPIC orders"), "{refused}");
    let (status, overview) = get(&node, "/console/", "alice", &password("alice"));
    assert!(status == 200 && !overview.contains("secrets") && !overview.contains("/console/nodes/"), "{overview}");
    for path in ["/console/nodes", "/metrics", "/config"] {
        assert_eq!(get(&node, path, "alice", &password("alice")).0, 403, "{path}");
    }
    // Open pages ask again and again, and the log has a line for each refusal.
    let log = node.log();
    assert!(log.contains("api=\"HTTP\"") && !log.contains("api=\"Describe"), "{log}");
    let (status, seen) = get(&node, "/console/topics", "admin", &password("admin"));
    assert!(status == 200 && seen.contains("secrets"), "{seen}");
    assert_eq!(get(&node, "/metrics", "admin", &password("admin")).0, 200);
    node.stop();
}

#[test]
fn only_who_may_read_with_a_group_can_reset_it() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[ANY_PORT]);
    let admin = Client::of(dir.path(), "admin");
    admin.ok(&node, &["topic", "create", "orders"]);
    let reset = |user: &str| {
        let login = authorization(user, &password(user));
        post(&node, "/console/groups/reset", &login, "group=g&offsets=orders:0:0")
    };
    let (status, refused) = reset("alice");
    assert!(status == 403 && refused.contains("needs an ACL"), "{refused}");
    // A form with this many fields gets status 413 once it is read.
    for path in ["/console/groups/reset", "/console/transactions/end"] {
        let status = |user: &str| post(&node, path, &authorization(user, &password(user)), &"a&".repeat(2000)).0;
        assert_eq!([status("alice"), status("admin")], [403, 413], "{path}");
    }
    assert!(!admin.ok(&node, &["group", "list"]).contains('g'), "nothing was committed");
    let (status, done) = reset("admin");
    assert!(status == 303, "{done}");
    assert!(admin.ok(&node, &["group", "list"]).contains('g'));
    node.stop();
}

#[test]
fn who_may_know_only_the_names_of_groups_is_refused_nothing() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[ANY_PORT]);
    let admin = Client::of(dir.path(), "admin");
    admin.ok(&node, &["topic", "create", "orders"]);
    let login = authorization("admin", &password("admin"));
    assert_eq!(post(&node, "/console/groups/reset", &login, "group=g&offsets=orders:0:0").0, 303);
    let_alice_describe(&node, &admin, &["--cluster"]);
    let (status, groups) = get(&node, "/console/groups", "alice", &password("alice"));
    assert!(status == 200 && groups.contains("?group=g\""), "{groups}");
    let (status, overview) = get(&node, "/console/", "alice", &password("alice"));
    assert!(status == 200 && !overview.contains("Failed to determine consumer lag"), "{overview}");
    let log = node.log();
    assert!(!log.contains("api=\"OffsetFetch") && !log.contains("api=\"DescribeGroups"), "{log}");
    node.stop();
}
