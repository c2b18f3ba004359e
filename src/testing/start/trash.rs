//! Deletion protection and the trash of real nodes, by the command line.

use super::console_groups::post;
use super::harness::eventually;
use super::metrics::{endpoint, scrape, sum};
use super::{Node, coreline, directory, expected, http, lines, metrics, text};
use serde_json::json;

const NEVER_FULL: &str = "coreline.topic.trash.min.free.percent=0";
const A_DAY: &str = "coreline.topic.trash.ms=86400000";

/// Returns the metrics of the trash: its topics, and the purges because of expiry and for disk space.
fn measured(node: &Node) -> [u64; 3] {
    let page = scrape(endpoint(node));
    let purged = |reason| sum(&page, "coreline_trash_purged_topics_total", &[("reason", reason)]);
    [sum(&page, "coreline_trash_topics", &[]), purged("expired"), purged("disk_space")].map(|value| value as u64)
}

#[test]
fn a_deleted_topic_comes_back_after_a_crash_beside_its_successor() {
    let dir = directory();
    let start = || Node::start(dir.path(), &[A_DAY, NEVER_FULL, "coreline.cores=2", metrics::ANY_PORT]);
    let node = start();
    node.ok(&["topic", "create", "orders", "--partitions", "2", "--config", "retention.ms=123456789"], "");
    node.ok(&["produce", "orders"], &lines(0..10));
    node.ok(&["consume", "orders", "--group", "g", "--exit"], "");
    let deleted = node.run(&["topic", "delete", "orders"], "");
    assert!(text(&deleted.stderr).contains("Moved 1 topic to the trash for 24.0 h"), "{}", text(&deleted.stderr));
    assert!(!node.ok(&["topic", "list"], "").contains("orders"));
    node.ok(&["topic", "create", "orders", "--partitions", "2"], "");
    node.ok(&["produce", "orders"], &lines(10..13));
    node.kill();

    let node = start();
    assert!(node.ok(&["topic", "trash"], "").contains("orders"));
    assert_eq!(measured(&node), [1, 0, 0]);
    assert!(node.fails(&["topic", "undelete", "orders"], "").contains("--as"));
    assert_eq!(
        node.ok(&["topic", "undelete", "orders", "--as", "old", "--dry-run"], ""),
        "would undelete orders as old\n"
    );
    assert_eq!(node.ok(&["topic", "undelete", "orders", "--as", "old"], ""), "undeleted orders as old\n");
    node.ok(&["produce", "old"], &lines(20..21));
    assert_eq!(node.ok(&["consume", "old", "--group", "g", "--exit"], ""), lines(20..21));
    assert_eq!(
        node.json(&["topic", "describe", "old", "--json"])[0]["configs"],
        json!({ "retention.ms": "123456789" })
    );
    node.stop();

    let node = start();
    assert_eq!((node.values("old").len(), node.values("orders")), (11, expected(10..13)));
    node.ok(&["topic", "delete", "old"], "");
    assert!(node.ok(&["topic", "purge", "--all"], "").starts_with("purged old with id "));
    assert_eq!((node.json(&["topic", "trash", "--json"]), node.values("orders")), (json!([]), expected(10..13)));
    assert!(!node.log().contains("stray"), "{}", node.log());
    node.stop();
    let verified = coreline().args(["log", "verify"]).arg(dir.path().join("data")).output().expect("the binary runs");
    assert!(verified.status.success(), "{}{}", text(&verified.stdout), text(&verified.stderr));
}

#[test]
fn a_topic_with_other_partitions_is_replaced_only_by_force() {
    let dir = directory();
    let node = Node::start(dir.path(), &[A_DAY, NEVER_FULL]);
    node.ok(&["topic", "create", "t", "--partitions", "2"], "");
    node.ok(&["topic", "delete", "t"], "");
    node.ok(&["topic", "create", "t", "--partitions", "3"], "");
    assert!(node.fails(&["topic", "undelete", "t", "--replace"], "").contains("2 partitions instead of 3"));
    node.ok(&["topic", "undelete", "t", "--replace", "--force"], "");
}

#[test]
fn expiry_and_a_nearly_full_disk_empty_the_trash_and_say_so() {
    let (console, actions) = (http::ANY_PORT, "coreline.http.console.actions=on");
    let expired = ["coreline.topic.trash.ms=1", NEVER_FULL, metrics::ANY_PORT, console, actions];
    let full = [A_DAY, "coreline.topic.trash.min.free.percent=100", metrics::ANY_PORT, console, actions];
    for (settings, reason, counts) in
        [(expired, "because it has expired", [0, 1, 0]), (full, "is nearly full", [0, 0, 1])]
    {
        let dir = directory();
        let node = Node::start(dir.path(), &settings);
        node.ok(&["topic", "create", "t"], "");
        node.ok(&["produce", "t"], &format!("{}\n", "x".repeat(200_000)));
        if settings == full {
            assert!(node.fails(&["topic", "delete", "t"], "").contains("add --accept-loss"));
            let (status, page) = post(&node, "/console/actions/delete-topic", "", "topic=t&confirm=t&step=apply");
            assert!(status == 409 && page.contains("would be purged from the trash"), "{page}");
        }
        node.ok(&["topic", "delete", "t", "--accept-loss"], "");
        eventually("the topic stays", || node.log().contains(reason).then_some(()));
        assert!(node.fails(&["topic", "undelete", "t"], "").contains("The trash has no topic 't'"));
        eventually("the purge is not counted", || (measured(&node) == counts).then_some(()));
    }
}

#[test]
fn commands_and_the_console_say_how_to_lift_the_protection() {
    let dir = directory();
    let node = Node::start(dir.path(), &[http::ANY_PORT, "coreline.http.console.actions=on"]);
    node.ok(&["topic", "create", "t", "--config", "coreline.deletion.protection=true"], "");
    for command in [&["topic", "delete", "t"][..], &["topic", "delete-records", "t", "--before", "end"]] {
        for flags in [&[][..], &["--dry-run"]] {
            let refused = node.fails(&[command, flags].concat(), "");
            assert!(refused.contains("--delete-config coreline.deletion.protection"), "{refused}");
        }
    }
    node.ok(&["produce", "t"], &lines(0..3));
    let act = |action, step| {
        post(&node, &format!("/console/actions/{action}"), "", &format!("topic=t&confirm=t&step={step}"))
    };
    for action in ["delete-topic", "empty-topic"] {
        for (status, page) in ["preview", "apply"].map(|step| act(action, step)) {
            assert!(status == 409 && page.contains("--delete-config coreline.deletion.protection"), "{page}");
        }
    }
    assert_eq!(node.values("t"), expected(0..3));
    node.ok(&["topic", "alter", "t", "--delete-config", "coreline.deletion.protection"], "");
    assert_eq!(act("delete-topic", "apply").0, 303);
}

/// Protection is a setting of each cluster. A DeleteRecords at the source does not reach a protected copy.
#[test]
fn a_mirror_neither_copies_nor_lifts_protection_and_follows_the_log_start_only_without_it() {
    let dirs = [directory(), directory()];
    let [source, copy] = dirs.each_ref().map(|dir| Node::start(dir.path(), &["coreline.cores=1"]));
    let protect =
        |node: &Node, topic| node.ok(&["topic", "alter", topic, "--config", "coreline.deletion.protection=true"], "");
    for topic in ["here", "there", "open"] {
        source.ok(&["produce", topic], &lines(0..5));
    }
    protect(&source, "there");
    copy.ok(&["mirror", "create", "m", "--from", &source.address], "");
    copy.ok(&["mirror", "verify", "m"], "");
    protect(&copy, "here");
    for topic in ["here", "open"] {
        source.ok(&["topic", "delete-records", topic, "--before", "2"], "");
        source.ok(&["produce", topic], &lines(5..6));
    }
    eventually("the log start is not followed", || (copy.values("open") == expected(2..6)).then_some(()));

    let refused = copy.fails(&["mirror", "delete", "m", "--delete-topics"], "");
    assert!(refused.contains("'here' is protected"), "{refused}");
    // A promotion waits for these records, and copies the settings once more.
    source.ok(&["produce", "here"], &lines(6..7));
    copy.ok(&["mirror", "promote", "m"], "");
    assert_eq!(copy.values("here"), expected(0..7));
    assert!(copy.fails(&["topic", "delete", "here"], "").contains("is protected"));
    copy.ok(&["topic", "delete", "there"], "");
}
