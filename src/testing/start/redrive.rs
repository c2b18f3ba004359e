//! `coreline group redrive` on a real node.

use super::Member;
use crate::commands::tool;
use crate::console_groups::post;
use crate::harness::eventually;
use crate::http::ANY_PORT;
use crate::{Node, directory, lines, text};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::share::AcknowledgeType::{Accept, Reject};
use coreline_formats::protocol::share::redrive::{Letter, Position, RedriveRequest};
use kafka_protocol::messages::MetadataRequest;
use serde_json::Value;
use std::path::Path;

const SETTINGS: [&str; 6] = [
    "coreline.topic.trash.ms=3600000",
    "coreline.cores=2",
    "offsets.topic.num.partitions=1",
    "group.share.partition.max.record.locks=100",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

/// Starts a node with jobs in `t`, whose groups share a dead-letter topic.
fn start(dir: &Path, jobs: u32, groups: &[&str]) -> Node {
    start_with(dir, &SETTINGS, jobs, groups)
}

fn start_with(dir: &Path, settings: &[&str], jobs: u32, groups: &[&str]) -> Node {
    let node = Node::start(dir, settings);
    node.ok(&["topic", "create", "dlq.t", "--config", "errors.deadletterqueue.group.enable=true"], "");
    node.ok(&["produce", "t"], &lines(0..jobs));
    for group in groups {
        let mut command = tool(dir, "kafka-configs");
        command.args([
            "--bootstrap-server",
            &node.address,
            "--alter",
            "--entity-type",
            "groups",
            "--entity-name",
            group,
        ]);
        let output = command.args(["--add-config", "errors.deadletterqueue.topic.name=dlq.t"]).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    }
    node
}

/// Takes records, rejects them, and waits until their letters are written.
fn reject(node: &Node, member: &mut Member, group: &str, records: usize) -> Vec<i64> {
    let offsets = member.take(records);
    assert_eq!(member.acknowledge(offsets.iter().map(|at| (*at, Reject))), 0);
    let start = || node.json(&["group", "describe", group, "--json"])[0]["startOffset"].as_i64();
    eventually("the letters are not written", || (start() > offsets.last().copied()).then_some(()));
    offsets
}

/// Runs the command for the group `q`. Returns the offset of each letter, followed by the reason if it is not redriven.
fn redrive(node: &Node, flags: &str) -> Vec<String> {
    let words: Vec<&str> = "group redrive q --json".split(' ').chain(flags.split_whitespace()).collect();
    let letter = |row: &Value| format!("{} {}", row["offset"], row["reason"].as_str().unwrap_or("")).trim().to_owned();
    node.json(&words)["letters"].as_array().expect("letters").iter().map(letter).collect()
}

#[test]
fn each_letter_is_redriven_once_and_only_to_its_group() {
    let dir = directory();
    let node = start(dir.path(), 6, &["q", "other"]);
    let (mut member, mut other) = (Member::new(&node, "q"), Member::new(&node, "other"));
    reject(&node, &mut member, "q", 3);
    reject(&node, &mut other, "other", 6);
    reject(&node, &mut member, "q", 3);
    let preview = node.ok(&["group", "redrive", "q", "--dry-run"], "");
    assert!(preview.contains(" rejected ") && preview.ends_with("would redrive 6 letters from dlq.t\n"), "{preview}");
    for nothing in ["--topic t:1", "--topic u", "--until 1h", "--since 2999-01-01", "-n 0"] {
        assert_eq!(redrive(&node, nothing), [""; 0], "{nothing}");
    }
    assert_eq!(redrive(&node, "--topic t:0 --offset 1,4-5 --since 1h -n 2"), ["1", "4"]);
    node.kill();

    let node = Node::start(dir.path(), &SETTINGS);
    assert_eq!(redrive(&node, "--dry-run"), ["0", "2", "3", "5"]);
    let lags = ["q", "other"].map(|group| node.json(&["group", "describe", group, "--json"])[0]["lag"].as_i64());
    assert_eq!(lags, [Some(2), Some(0)]);
    let mut member = Member::new(&node, "q");
    let fetched = member.send([], 9, 20_000).responses.remove(0).partitions.remove(0).acquired_records;
    let fetched: Vec<_> =
        fetched.iter().map(|each| (each.first_offset, each.last_offset, each.delivery_count)).collect();
    assert_eq!(fetched, [(1, 1, 1), (4, 4, 1)]);
    assert_eq!(member.acknowledge([(1, Accept), (4, Accept)]), 0);
    assert_eq!(redrive(&node, ""), ["0", "2", "3", "5"]);
    assert_eq!(member.take(3), [0, 2, 3]);
    assert_eq!(member.acknowledge([0, 2, 3].map(|at| (at, Accept))), 0);
    assert_eq!(reject(&node, &mut member, "q", 1), [5]);
    node.ok(&["group", "reset", "q", "--all-topics", "--to-latest", "--execute"], "");
    assert_eq!(redrive(&node, ""), ["5"], "a job that fails again has a new letter, and a reset forgets none");
    assert_eq!(node.ok(&["group", "redrive", "q"], ""), "redrove 0 letters from dlq.t; redriven before: 7\n");
    assert_eq!(node.ok(&["consume", "t", "--share", "q", "--exit"], ""), lines(5..6));
    assert_eq!(node.ok(&["consume", "t", "--exit"], ""), lines(0..6));
    node.kill();
}

#[test]
fn letters_of_unknown_partitions_and_future_positions_are_refused() {
    let dir = directory();
    let node = start(dir.path(), 1, &["q"]);
    let mut member = Member::new(&node, "q");
    reject(&node, &mut member, "q", 1);
    let topics = member.client.call(&MetadataRequest::default().with_topics(None)).expect("metadata").topics;
    let topic = topics.iter().find(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == "dlq.t"));
    let dead_letters = topic.expect("the topic").topic_id;
    let (first, future) = (Position::default(), Position { epoch: i32::MAX, offset: 0 });
    let at = |offset| Position { epoch: 0, offset };
    for (index, oldest, position, expected) in [
        (9999, first, first, ErrorCode::UnknownTopicOrPartition),
        (0, future, first, ErrorCode::UnknownLeaderEpoch),
        (0, first, future, ErrorCode::UnknownLeaderEpoch),
        (0, at(i64::MAX - 1), first, ErrorCode::OffsetNotAvailable),
        (0, first, at(i64::MAX - 1), ErrorCode::OffsetNotAvailable),
        (0, first, at(1), ErrorCode::OffsetNotAvailable),
    ] {
        let request = RedriveRequest {
            group: "q".to_owned(),
            topic: "t".to_owned(),
            topic_id: member.topic.0,
            letters_in: (dead_letters, index),
            oldest,
            letters: vec![Letter { position, ..Letter::default() }],
            ..RedriveRequest::default()
        };
        assert_eq!(member.client.call_version(&request, 0).expect("a response").error_code, expected.code());
    }
    assert_eq!(redrive(&node, ""), ["0"]);
    node.kill();
}

#[test]
fn the_console_redrives_only_the_letters_of_its_preview() {
    let dir = directory();
    let settings = [ANY_PORT, "coreline.http.console.actions=on", "coreline.cores=1", "offsets.topic.num.partitions=1"];
    let node = start_with(dir.path(), &settings, 6, &["q"]);
    let mut member = Member::new(&node, "q");
    let send = |form: &str| post(&node, "/console/actions/redrive", "", &format!("group=q&{form}"));
    let confirmation = || {
        let (_, page) = send("step=preview");
        let scope = page.split_once(r#"name="previewed" value=""#).and_then(|(_, rest)| rest.split_once('"'));
        format!("step=apply&previewed={}", scope.expect(&page).0)
    };
    reject(&node, &mut member, "q", 2);
    let of_two = confirmation();
    reject(&node, &mut member, "q", 4);
    assert_eq!(
        ["step=apply", "step=apply&previewed=1,x", &of_two, &of_two].map(|form| send(form).0),
        [409, 400, 303, 409]
    );
    assert_eq!(redrive(&node, "--dry-run"), ["2", "3", "4", "5"]);
    let outdated = confirmation();
    assert_eq!(redrive(&node, "--offset 3"), ["3"]);
    let (status, page) = send(&outdated);
    assert!(status == 409 && page.contains("Nothing was changed") && page.contains("3 letters"), "{page}");
    assert_eq!(redrive(&node, "--dry-run"), ["2", "4", "5"]);
    node.kill();
}

#[test]
fn letters_without_their_records_are_named() {
    let dir = directory();
    let node = start(dir.path(), 3, &["q"]);
    reject(&node, &mut Member::new(&node, "q"), "q", 3);
    let letter = node.ok(&["consume", "dlq.t", "--headers", "-n", "1"], "");
    let identity = letter.split_once("coreline.identity=").and_then(|(_, rest)| rest.split_whitespace().next());
    let of_epoch_9 = format!("{}:9", identity.and_then(|all| all.strip_suffix(":0")).expect(&letter));
    node.ok(&["produce", "u"], "not for this group\n");
    for (topic, offset, identity) in [("t", "2", &*of_epoch_9), ("t", "99", ""), ("u", "0", ""), ("t", "x", "")] {
        let headers =
            [("group", "q"), ("topic", topic), ("partition", "0"), ("offset", offset), ("coreline.identity", identity)];
        let headers = headers.map(|(name, value)| format!("--header=__dlq.errors.{name}={value}"));
        node.ok(
            &["produce", "dlq.t"].into_iter().chain(headers.iter().map(String::as_str)).collect::<Vec<_>>(),
            "forged\n",
        );
    }
    node.ok(&["topic", "delete-records", "t", "--before", "1"], "");
    let truncated = "the record was truncated from the log, as by an unclean election";
    let expected = [
        "0 retention or DeleteRecords has removed the record",
        "1",
        &format!("2 {truncated}"),
        &format!("99 {truncated}"),
        "0 the group does not read its partition",
    ];
    assert_eq!(redrive(&node, "--offset 0,1,99 --offset 2 -n 1"), expected);
    for (resource, name, code) in [("--topic", "t", "TOPIC_AUTHORIZATION"), ("--group", "q", "GROUP_AUTHORIZATION")] {
        // With any ACL, a resource is closed to all other operations.
        let acl = ["--allow-principal", "User:*", "--operation", "Describe", resource, name];
        node.ok(&[&["acl", "add"][..], &acl].concat(), "");
        let refused = node.run(&["group", "redrive", "q", "--dead-letter-topic", "dlq.t"], "");
        assert!(!refused.status.success() && text(&refused.stderr).contains(code), "{refused:?}");
        node.ok(&[&["acl", "remove"][..], &acl].concat(), "");
    }
    node.ok(&["topic", "delete", "t"], "");
    assert_eq!(redrive(&node, "--offset 99"), ["99 its topic was deleted"]);
    node.ok(&["produce", "t"], &lines(0..3));
    assert_eq!(redrive(&node, "--topic t --offset 0"), ["0 its topic was deleted and created again"]);
    node.ok(&["topic", "undelete", "t", "--as", "old"], "");
    assert_eq!(redrive(&node, "--topic old --offset 1,2"), ["2", &format!("2 {truncated}")]);
    assert!(node.ok(&["group", "redrive", "q"], "").ends_with("; invalid: 1\n"));
    assert!(node.fails(&["group", "redrive", "none"], "").contains("group \"none\" does not exist"));
    assert!(node.fails(&["group", "redrive", "q", "--dead-letter-topic", "none"], "").contains("does not exist"));
    node.kill();
}

#[test]
fn letters_beyond_the_lock_limit_are_left_for_the_next_run() {
    let dir = directory();
    let node = start(dir.path(), 150, &["q"]);
    let mut member = Member::new(&node, "q");
    [100, 50].into_iter().for_each(|records| drop(reject(&node, &mut member, "q", records)));
    let first = node.run(&["group", "redrive", "q"], "");
    assert!(first.status.code() == Some(1) && text(&first.stderr).contains("50 letters left"), "{first:?}");
    assert_eq!(node.ok(&["consume", "t", "--share", "q", "--exit"], ""), lines(0..100));
    assert_eq!(redrive(&node, "").len(), 50);
    assert_eq!(node.ok(&["consume", "t", "--share", "q", "--exit"], ""), lines(100..150));
    node.kill();
}
