//! Deletion protection and the trash of real nodes, by the command line.

use super::harness::eventually;
use super::{Node, coreline, directory, expected, lines, text};
use serde_json::json;

const NEVER_FULL: &str = "coreline.topic.trash.min.free.percent=0";
const A_DAY: &str = "coreline.topic.trash.ms=86400000";

#[test]
fn a_deleted_topic_comes_back_after_a_crash_beside_its_successor() {
    let dir = directory();
    let start = || Node::start(dir.path(), &[A_DAY, NEVER_FULL, "coreline.cores=2"]);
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
fn expiry_and_a_nearly_full_disk_empty_the_trash_and_say_so() {
    let expired = ["coreline.topic.trash.ms=1", NEVER_FULL];
    let full = [A_DAY, "coreline.topic.trash.min.free.percent=100"];
    for (settings, reason) in [(expired, "because it has expired"), (full, "is nearly full")] {
        let dir = directory();
        let node = Node::start(dir.path(), &settings);
        node.ok(&["topic", "create", "t"], "");
        node.ok(&["produce", "t"], &format!("{}\n", "x".repeat(200_000)));
        node.ok(&["topic", "delete", "t"], "");
        eventually("the topic stays", || node.log().contains(reason).then_some(()));
        assert!(node.fails(&["topic", "undelete", "t"], "").contains("The trash has no topic 't'"));
    }
}

#[test]
fn commands_say_how_to_lift_the_protection() {
    let dir = directory();
    let node = Node::start(dir.path(), &[]);
    node.ok(&["topic", "create", "t", "--config", "coreline.deletion.protection=true"], "");
    for command in [&["topic", "delete", "t"][..], &["topic", "delete-records", "t", "--before", "end"]] {
        for flags in [&[][..], &["--dry-run"]] {
            let refused = node.fails(&[command, flags].concat(), "");
            assert!(refused.contains("--delete-config coreline.deletion.protection"), "{refused}");
        }
    }
    node.ok(&["topic", "alter", "t", "--delete-config", "coreline.deletion.protection"], "");
    node.ok(&["topic", "delete", "t"], "");
}
