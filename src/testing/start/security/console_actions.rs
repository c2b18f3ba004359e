//! The guards of the console's actions, and their equivalent commands: `src/web/console/actions`. The browser test performs
//! each action.

use super::console::authorization;
use super::{Client, password, start, with_users};
use crate::console_groups::post;
use crate::http::{ANY_PORT, send};
use crate::{Node, coreline, directory, text};
use coreline_connection::{Client as Connection, ConnectOptions};
use std::process::Command;
use std::time::Duration;

fn act(node: &Node, headers: &str, action: &str, form: &str) -> (u16, String) {
    post(node, &format!("/console/actions/{action}"), headers, form)
}

fn login(user: &str) -> String {
    authorization(user, &password(user))
}

#[test]
fn without_authentication_actions_need_the_setting() {
    let dir = directory();
    for (setting, created, reset) in [("auto", 403, 400), ("off", 403, 403), ("on", 303, 400)] {
        let setting = format!("coreline.http.console.actions={setting}");
        let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1", &setting]);
        let (status, page) = act(&node, "", "create-topic", "topic=t&step=apply");
        assert_eq!(status, created, "{setting}: {page}");
        assert_eq!(
            node.ok(&["topic", "list"], "").lines().any(|line| line.starts_with("t")),
            created == 303,
            "{setting}"
        );
        assert_eq!(
            send(&node, "GET", "/console/topics", "").1.contains("/console/actions/"),
            created == 303,
            "{setting}"
        );
        assert_eq!(post(&node, "/console/groups/reset", "", "").0, reset, "{setting}");
        node.stop();
    }
}

#[test]
fn a_deletion_needs_a_post_from_the_console_the_permission_and_the_confirmation() {
    const CONFIRMED: &str = "topic=orders&step=apply&confirm=orders";
    let dir = directory();
    let (node, admin) = (start(dir.path(), &with_users(), &[ANY_PORT]), Client::of(dir.path(), "admin"));
    admin.ok(&node, &["topic", "create", "orders"]);
    let (status, session) = post(&node, "/console/login", "", "user=admin&password=admin-secret");
    let cookie = session.split_once("set-cookie: ").and_then(|(_, rest)| rest.split_once(';')).expect("a cookie").0;
    let cookie = format!("Cookie: {cookie}\r\n");
    assert_eq!(status, 303);
    assert_eq!(send(&node, "GET", &format!("/console/actions/delete-topic?{CONFIRMED}"), &cookie).0, 200, "a preview");
    for (headers, form, expected) in [
        (String::new(), CONFIRMED, 401),
        ("Accept: text/html\r\n".to_owned(), CONFIRMED, 303),
        (login("alice"), CONFIRMED, 403),
        (format!("{cookie}Origin: http://example.org\r\n"), CONFIRMED, 403),
        (format!("{cookie}Sec-Fetch-Site: same-site\r\n"), CONFIRMED, 403),
        (cookie.clone(), "topic=orders&step=apply", 400),
        (cookie.clone(), "topic=orders&step=apply&confirm=order", 400),
        (cookie.clone(), "topic=orders&step=preview&confirm=orders", 200),
    ] {
        let (status, page) = act(&node, &headers, "delete-topic", form);
        assert_eq!(status, expected, "{headers} {form}: {page}");
    }
    assert!(admin.ok(&node, &["topic", "list"]).contains("orders") && !node.log().contains("console action"));
    assert_eq!(act(&node, &cookie, "delete-topic", CONFIRMED).0, 303);
    assert!(!admin.ok(&node, &["topic", "list"]).contains("orders"));
    let log = node.log();
    assert!(log.contains("console action action=\"delete-topic\" user=\"admin\" client=127.0.0.1:"), "{log}");
    assert!(log.contains("command=\"coreline topic delete orders\"") && !log.contains("admin-secret"), "{log}");
    assert_eq!(post(&node, "/console/logout", &cookie, "").0, 303);
    assert_eq!(send(&node, "GET", "/console/topics", &cookie).0, 401, "the session has ended on the node, too");
    node.stop();
}

/// One node gets each action, and another one its command. Then both must be in the same state.
#[test]
fn each_command_does_what_its_action_does() {
    const ACL: &str = "principal=User:a+b&permission=DENY&operation=DESCRIBE_CONFIGS&resource=GROUP&pattern=PREFIXED\
                       &name=-it%27s&host=10.0.0.0/8";
    const QUOTA: &str = "user=%3Cdefault%3E&client-id=%24HOME&quota=producer_byte_rate";
    let (topic, acls, quotas) = (&["topic", "describe", "t"][..], &["acl", "list"][..], &["quota", "list"][..]);
    let records = &["consume", "t", "--exit", "--format", "key-value", "--headers"][..];
    let steps = [
        ("create-topic", "topic=t&partitions=2&settings=retention.ms%3D77000%0D%0Asegment.ms%3D88000", topic, "77000"),
        ("configure-topic", "topic=t&settings=retention.ms%3D99000&reset=segment.ms&confirm=t", topic, "99000"),
        (
            "configure-topic",
            "topic=t&set.flush.ms=1.5&unit.flush.ms=hours&reset=retention.ms&confirm=t",
            topic,
            "5400000",
        ),
        ("add-partitions", "topic=t&partitions=5", topic, "partitions 5"),
        (
            "produce",
            "topic=t&key=6b&key_format=hex&value=it%27s%0D%0A%22%E2%80%AE%25s&headers=h%3D1%0Ah%3D2",
            records,
            "it's",
        ),
        ("empty-topic", "topic=t&confirm=t", records, ""),
        ("delete-topic", "topic=t&confirm=t", &["topic", "list"], ""),
        ("register-schema", "subject=s&type=AVRO&schema=%22int%22", &["schema", "show", "s"], "int"),
        ("set-compatibility", "subject=s&level=FULL", &["schema", "level", "s"], "FULL"),
        ("set-compatibility", "level=NONE", &["schema", "level"], "NONE"),
        ("delete-schema", "subject=s&previewed=1&confirm=s", &["schema", "list"], ""),
        ("create-user", "user=eve&password=pw&repeated=pw", &["user", "list"], "eve"),
        ("delete-user", "user=eve&confirm=eve", &["user", "list"], ""),
        ("add-acl", &format!("{ACL}&confirm=deny"), acls, "-it's"),
        ("remove-acl", &format!("{ACL}&confirm=remove"), acls, ""),
        ("set-quota", &format!("{QUOTA}&value=1KiB"), quotas, "$HOME"),
        ("delete-quota", &format!("{QUOTA}&confirm=delete"), quotas, ""),
    ];
    let dirs = [directory(), directory()];
    let nodes = dirs.each_ref().map(|dir| start(dir.path(), &with_users(), &[ANY_PORT]));
    let admin = Client::of(dirs[0].path(), "admin");
    // Topic ids, the padding of tables, and the times of a topic's use differ.
    let state = |node, shows: &[&str]| {
        let shown = admin.ok(node, shows);
        let words = Vec::from_iter(shown.split("last write").next().unwrap_or_default().split_whitespace());
        let kept = (0..words.len()).filter(|at| !words[..*at].ends_with(&["t", "id"]));
        kept.map(|at| words[at]).collect::<Vec<_>>().join(" ")
    };
    for (action, form, shows, expected) in steps {
        let before = if expected.is_empty() { state(&nodes[0], shows) } else { String::new() };
        let (_, preview) = act(&nodes[1], &login("admin"), action, &format!("{form}&step=preview"));
        let command =
            preview.split_once("id=\"command\"").and_then(|(_, rest)| rest.split_once('>')?.1.split_once("</pre>"));
        let command = command.unwrap_or_else(|| panic!("{action}: {preview}")).0.replace("&quot;", "\"");
        let script = format!("coreline() {{ \"$0\" \"$@\"; }}; echo pw | {{ {command}; }}");
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).arg(coreline().get_program()).env("CORELINE_BOOTSTRAP_SERVER", &nodes[1].address);
        let output = bash.env("CORELINE_COMMAND_CONFIG", &admin.0).output().expect("bash runs");
        assert!(output.status.success(), "{command}: {}", text(&output.stderr));
        let (status, page) = act(&nodes[0], &login("admin"), action, &format!("{form}&step=apply"));
        assert_eq!(status, 303, "{action}: {page}");
        let [by_action, by_command] = nodes.each_ref().map(|node| state(node, shows));
        assert!(by_action.contains(expected) && by_action != before, "{action}: {by_action}");
        assert_eq!(by_action, by_command, "{command}");
    }
    let (status, page) = act(&nodes[0], &login("admin"), "delete-topic", "topic=_schemas&step=apply&confirm=_schemas");
    assert!(status == 409 && page.contains("holds the schemas of the registry"), "{page}");
    let refused = admin.fails(&nodes[0], &["topic", "delete", "_schemas"]);
    assert!(refused.contains("deletes all schemas") && refused.contains("add --force"), "{refused}");
    for (mistake, expected, advice) in [
        ("principal=User:bob&name=pii-*", 400, "the prefix pii-"),
        ("principal=user:bob&name=t", 400, "write User:bob"),
        ("principal=Group:interns&name=t", 409, "would deny nothing"),
    ] {
        let form =
            format!("{mistake}&permission=DENY&operation=READ&resource=TOPIC&pattern=LITERAL&confirm=deny&step=apply");
        let (status, page) = act(&nodes[0], &login("admin"), "add-acl", &form);
        assert!(status == expected && page.contains(advice), "{mistake}: {page}");
    }
    assert!(!nodes[0].log().contains("%s"), "the log has no record");
    nodes.into_iter().for_each(Node::stop);
}

#[test]
fn an_export_is_complete_or_fails() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1", "coreline.http.console.actions=on"]);
    let export = |form: &str| {
        let (status, answer) = act(&node, "", "export", &format!("step=apply&{form}"));
        (status, answer.split_once("\r\n\r\n").expect("a body").1.to_owned())
    };
    let lines =
        "{\"key\":{\"hex\":\"ff\"},\"value\":\"=1\",\"headers\":{\"h\":null}}\n{\"key\":\"a\"}\n{\"value\":\"=2\"}\n";
    node.ok(&["produce", "t", "--format", "json"], lines);
    let printed = node.ok(&["consume", "t", "--exit", "--json"], "");
    let printed: Vec<&str> = printed.split_inclusive('\n').collect();
    assert_eq!(export("topic=t"), (200, printed.concat()));
    assert_eq!(export("topic=t&offset=-2&limit=1"), (200, printed[1].to_owned()));
    assert_eq!(export("topic=t&offset=%400&q=%3D2"), (200, printed[2].to_owned()));
    assert!(export("topic=t&format=csv").1.ends_with("Z,,\"'=2\",\r\n"));
    assert_eq!(act(&node, "", "register-schema", "step=apply&subject=s-value&schema=%22int%22").0, 303);
    let in_header = r#"{"value":{"hex":"54"},"headers":{"__value_schema_id":{"hex":"0000000001"}}}"#;
    node.ok(&["produce", "s", "--format", "json"], in_header);
    assert!(export("topic=s").1.ends_with(",\"value\":42}\n"), "a header names the schema");
    node.ok(&["produce", "large", "--compression", "lz4"], &format!("{}\n", "x".repeat(900 << 10)).repeat(19));
    let (status, page) = export("topic=large&format=csv");
    assert!(status == 422 && page.contains("the export exceeds 16 MiB"), "{status}: {page:.4000}");
    node.stop();
}

/// Watches `handlers/describe_connections.rs`.
#[test]
fn the_connections_of_all_cores_are_listed() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    let options = ConnectOptions { client_id: "<listed>".to_owned(), ..Duration::from_secs(60).into() };
    // More than a core describes in one step.
    let mut clients: Vec<_> =
        (0..40).map(|_| Connection::connect(&node.address, &options).expect("connected")).collect();
    clients.iter_mut().for_each(|client| drop(client.metadata(Some(&[])).expect("a response")));
    let listed = |filter: &str| {
        send(&node, "GET", &format!("/console/clients?q={filter}"), "").1.matches("<td>&lt;listed&gt;</td>").count()
    };
    assert_eq!([listed("listed"), listed("other")], [40, 0]);
    drop(clients);
    node.stop();
}

#[test]
fn a_confirmation_spares_a_recreated_topic() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1", "coreline.http.console.actions=on"]);
    node.ok(&["topic", "create", "t"], "");
    let (_, page) = act(&node, "", "delete-topic", "topic=t&step=preview");
    let scope = page.split_once(r#"name="previewed" value=""#).and_then(|(_, rest)| rest.split_once('"'));
    let form = format!("topic=t&confirm=t&step=apply&previewed={}", scope.expect(&page).0);
    assert_eq!(act(&node, "", "delete-topic", &form).0, 303);
    node.ok(&["topic", "create", "t"], "");
    node.ok(&["produce", "t"], "kept\n");
    assert_eq!(["empty-topic", "delete-topic"].map(|action| act(&node, "", action, &form).0), [409; 2]);
    assert_eq!(node.values("t").len(), 1);
    node.stop();
}
