//! The commands as people use them: files with odd encodings, wrong lines, pipes that close, brokers that restart.

use super::{Node, coreline, directory, expected, lines, text};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

/// Starts a coreline command against a node, with pipes for all three streams.
pub(super) fn spawn(node: &Node, arguments: &[&str]) -> Child {
    let mut command = coreline();
    command.args(arguments).args(["--bootstrap-server", &node.address]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs")
}

/// Runs a command with input that need not be text.
fn feed(node: &Node, arguments: &[&str], input: &[u8]) -> Output {
    let mut child = spawn(node, arguments);
    child.stdin.take().expect("piped").write_all(input).expect("the command reads everything");
    child.wait_with_output().expect("the command ends")
}

/// Runs one of Kafka's tools through a link in `dir`.
pub(super) fn tool(dir: &Path, name: &str) -> Command {
    let link = dir.join(name);
    if !link.exists() {
        symlink(env!("CARGO_BIN_EXE_coreline"), &link).expect("a link");
    }
    Command::new(link)
}

#[test]
fn a_wrong_line_is_named_and_the_lines_before_it_are_stored() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    let json = ["produce", "t", "--format", "json"];
    let said = node.fails(&json, "{\"value\":\"a\"}\n\n{\"value\":\"b\"}\nnot json\n{\"value\":\"c\"}\n");
    assert!(said.contains("line 4 of standard input") && said.contains("2 records in total"), "{said}");
    assert_eq!(node.values("t"), ["a", "b"]);
    // The broker refuses one record of a batch, and says which.
    node.ok(&["topic", "create", "compacted", "--config", "cleanup.policy=compact"], "");
    let input = "{\"key\":\"k\",\"value\":\"a\"}\n{\"value\":\"b\"}\n{\"key\":\"l\",\"value\":\"c\"}\n";
    let said = node.fails(&["produce", "compacted", "--format", "json"], input);
    assert!(said.contains("line 2 of standard input") && said.contains("INVALID_RECORD: "), "{said}");
    assert!(said.contains("1 record in total"), "{said}");
    assert_eq!(node.values("compacted"), ["a"]);
    // Another partition has the line before the refused one.
    node.ok(&["topic", "create", "two", "--partitions", "2", "--config", "cleanup.policy=compact"], "");
    let input = "{\"key\":\"k\",\"value\":\"a\",\"partition\":1}\n{\"value\":\"b\",\"partition\":0}\nnot json\n";
    let said = node.fails(&["produce", "two", "--format", "json"], input);
    assert!(said.contains("line 2 of standard input") && said.contains("1 record in total"), "{said}");
    assert_eq!(node.values("two"), ["a"]);
    node.stop();
}

#[test]
fn text_is_read_as_people_save_it() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    let utf16: Vec<u8> = "\u{feff}one\r\n\u{e4}\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (topic, input) in [("utf16", &utf16[..]), ("utf8", &b"\xef\xbb\xbfone\n\xc3\xa4"[..])] {
        let output = feed(&node, &["produce", topic], input);
        assert!(output.status.success(), "{}", text(&output.stderr));
        assert_eq!(node.values(topic), ["one", "\u{e4}"], "{topic}");
    }
    node.stop();
}

#[test]
fn producers_and_consumers_go_on_when_the_broker_is_back() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    node.ok(&["topic", "create", "t", "--partitions", "2"], "");
    let mut producer = spawn(&node, &["produce", "t"]);
    let mut input = producer.stdin.take().expect("piped");
    let consumer = spawn(&node, &["consume", "t", "-n", "100"]);
    input.write_all(lines(0..50).as_bytes()).expect("the producer reads");
    assert_eq!(node.ok(&["consume", "t", "-n", "50"], "").lines().count(), 50, "all are stored");
    let listener = format!("listeners=PLAINTEXT://{}", node.address);
    node.kill();
    input.write_all(lines(50..100).as_bytes()).expect("the producer reads");
    drop(input);
    let node = Node::start(dir.path(), &["coreline.cores=1", &listener]);
    let produced = producer.wait_with_output().expect("the producer ends");
    assert!(produced.status.success(), "{}", text(&produced.stderr));
    assert_eq!(text(&produced.stdout), "100 records sent to t\n");
    assert_eq!(node.values("t"), expected(0..100), "nothing is lost or there twice");
    let consumed = consumer.wait_with_output().expect("the consumer ends");
    let mut values: Vec<String> = text(&consumed.stdout).lines().map(str::to_owned).collect();
    values.sort();
    assert_eq!(values, expected(0..100), "{}", text(&consumed.stderr));
    node.stop();
}

#[test]
fn a_signal_ends_a_producer_after_the_lines_that_it_has_read() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    node.ok(&["topic", "create", "t", "--partitions", "2"], "");
    let mut command = tool(dir.path(), "kafka-console-producer");
    command.args(["--bootstrap-server", &node.address, "--topic", "t", "--timeout", "3600000", "--batch-size", "100"]);
    command.args(["--reader-property", "parse.key=true", "--reader-property", "key.separator=:"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut producer = command.spawn().expect("the link runs");
    let mut input = producer.stdin.take().expect("piped");
    // The first line waits for others of its partition. The second one fills the batch of another partition.
    let long = "x".repeat(100);
    input.write_all(format!("a:short\nd:{long}\n").as_bytes()).expect("the producer reads");
    assert_eq!(node.ok(&["consume", "t", "-n", "1"], ""), format!("{long}\n"));
    let sent = Command::new("kill").args(["-s", "INT", &producer.id().to_string()]).status().expect("kill runs");
    assert!(sent.success());
    let output = producer.wait_with_output().expect("the producer ends");
    let said = text(&output.stderr);
    assert!(said.contains("line 3 of standard input: interrupted by a signal"), "{said}");
    assert_eq!(output.status.signal(), Some(2), "as without a handler: a script ends with it");
    assert_eq!(node.values("t"), ["short", long.as_str()]);
    node.stop();
}

#[test]
fn a_group_goes_on_where_it_was() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1", "group.initial.rebalance.delay.ms=0"]);
    node.ok(&["produce", "t"], &lines(0..20));
    let read = |count: &str| node.ok(&["consume", "t", "--group", "g", "-n", count], "");
    assert_eq!(read("5"), lines(0..5));
    assert_eq!(read("7"), lines(5..12));
    assert_eq!(node.ok(&["consume", "t", "--group", "g", "--exit"], ""), lines(12..20));
    let offsets = node.json(&["group", "describe", "g", "--json"]);
    assert_eq!((&offsets[0]["offset"], &offsets[0]["lag"]), (&20.into(), &0.into()), "{offsets}");
    let refused = |topics: &[&str]| node.fails(&[&["group", "reset", "g", "--to-earliest"][..], topics].concat(), "");
    assert!(refused(&[]).contains("--all-topics, --topic"));
    assert!(
        refused(&["--topic", "t", "--topic", "misspelt"])
            .contains("\"misspelt\" does not exist (UNKNOWN_TOPIC_OR_PARTITION)")
    );
    let mut describe = tool(dir.path(), "kafka-consumer-groups");
    let described = describe.args(["--bootstrap-server", &node.address, "--describe", "--group", "g"]).output();
    let described = described.expect("the link runs");
    let (table, notice) = (text(&described.stdout), text(&described.stderr));
    assert!(table.starts_with("\nGROUP ") && table.lines().count() == 3, "scripts skip two lines: {table}");
    assert!(notice.contains("Consumer group 'g' has no active members."), "{notice}");
    node.stop();
}

#[test]
fn a_group_that_begins_at_the_end_skips_nothing_later() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1", "group.initial.rebalance.delay.ms=0"]);
    let read = || node.ok(&["consume", "t", "--group", "g", "--offset", "end", "--exit"], "");
    node.ok(&["produce", "t"], &lines(0..3));
    assert_eq!(read(), "");
    node.ok(&["produce", "t"], &lines(3..6));
    assert_eq!(read(), lines(3..6));
    node.ok(&["produce", "t"], &lines(6..12));
    node.ok(&["topic", "delete-records", "t", "--before", "8"], "");
    assert_eq!(read(), lines(8..12));
    node.stop();
}

#[test]
fn resets_and_deletions_say_what_they_do() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    node.ok(&["topic", "create", "t", "--partitions", "2"], "");
    node.ok(&["produce", "t", "--partition", "0"], &lines(0..3));
    let reset = |more: &[&str]| node.json(&[&["group", "reset", "g", "--json"][..], more].concat());
    assert_eq!(reset(&["--topic", "t", "--by-duration", "1h"]).as_array().map(Vec::len), Some(2));
    let file = dir.path().join("offsets.csv");
    std::fs::write(&file, "t,0,1\nt,1,0\n").expect("written");
    let planned = reset(&["--topic", "t:0", "--from-file", file.to_str().expect("text")]);
    assert_eq!(planned.as_array().map(Vec::len), Some(1), "{planned}");
    let said = node.fails(&["topic", "delete-records", "t", "--before", "2"], "");
    assert!(said.contains("records were deleted in at least 1 of 2 partitions, but one has failed: t-1"), "{said}");
    node.stop();
}

#[test]
fn a_command_ends_when_nobody_reads_its_output() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    node.ok(&["produce", "t"], &lines(0..3));
    // Without --exit, the command waits for more records, of which none comes.
    let mut consumer = spawn(&node, &["consume", "t"]);
    let mut first = String::new();
    BufReader::new(consumer.stdout.take().expect("piped")).read_line(&mut first).expect("a line");
    assert_eq!(first, lines(0..1));
    let output = consumer.wait_with_output().expect("the consumer ends");
    assert!(output.status.success() && output.stderr.is_empty(), "{}", text(&output.stderr));
    node.stop();
}

#[test]
fn tools_know_outputs_that_nobody_reads_from_those_that_are_full() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    node.ok(&["produce", "t"], &lines(0..3));
    let start = |name: &str, arguments: &[&str], out: Stdio| {
        let mut command = tool(dir.path(), name);
        command.args(["--bootstrap-server", &node.address]).args(arguments);
        command.stdout(out).stderr(Stdio::piped()).spawn().expect("the link runs")
    };
    // As with `2>&1 | true`.
    let all = ["--topic", "t", "--from-beginning", "--max-messages", "3"];
    let mut consumer = start("kafka-console-consumer", &all, Stdio::piped());
    drop((consumer.stdout.take(), consumer.stderr.take()));
    assert_eq!(consumer.wait().expect("the consumer ends").code(), Some(0));
    let full = || std::fs::File::options().write(true).open("/dev/full").expect("a device that is always full");
    let output = start("kafka-topics", &["--list"], full().into()).wait_with_output().expect("the tool ends");
    let said = text(&output.stderr);
    assert!(output.status.code() == Some(1) && said.starts_with("failed to write to standard output: "), "{said}");
    node.stop();
    let output = coreline().args(["log", "verify"]).arg(dir.path().join("data")).stdout(full()).output();
    let output = output.expect("the binary runs");
    let said = text(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains("failed to write to standard output: "), "{said}");
}

#[test]
fn the_status_command_says_whether_the_cluster_works() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1", "group.initial.rebalance.delay.ms=0"]);
    node.ok(&["topic", "create", "t", "--partitions", "3"], "");
    node.ok(&["produce", "t", "-p", "1"], &lines(0..9));
    node.ok(&["consume", "t", "--group", "g", "-n", "4"], "");
    let status = |address: &str| {
        // The environment names the broker.
        let mut command = coreline();
        let output = command.args(["status", "--json"]).env("CORELINE_BOOTSTRAP_SERVER", address).output();
        let output = output.expect("the binary runs");
        let found: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        (output.status.code(), found)
    };
    let (code, found) = status(&node.address);
    assert_eq!((code, &found["healthy"]), (Some(0), &true.into()), "{found}");
    assert_eq!(found["brokers"][0]["version"], env!("CARGO_PKG_VERSION"));
    assert!(found["brokers"][0]["directories"][0]["total_bytes"].as_u64() > Some(0), "{found}");
    assert_eq!((&found["lagging_groups"][0]["group"], &found["lagging_groups"][0]["lag"]), (&"g".into(), &5.into()));
    let text = node.ok(&["status"], "");
    assert!(text.contains("all are available") && text.contains("g: 5 records behind"), "{text}");
    let address = node.address.clone();
    node.stop();
    let (code, found) = status(&address);
    assert_eq!((code, &found["reachable"]), (Some(1), &false.into()), "{found}");
}

#[test]
fn links_have_the_names_of_kafkas_tools() {
    let dir = directory();
    let settings = dir.path().join("server.properties");
    std::fs::write(&settings, "listeners=PLAINTEXT://127.0.0.1:0\nnum.partitions=3\n").expect("written");
    let data = format!("log.dirs={}", dir.path().join("data").display());
    let mut start = tool(dir.path(), "kafka-server-start.sh");
    start.arg(&settings).args(["--override", &data, "--override", super::SMALL_JOURNAL]);
    let node = Node::spawn(dir.path(), start);
    let run = |name: &str, arguments: &[&str]| {
        let output = tool(dir.path(), name).args(arguments).args(["--bootstrap-server", &node.address]).output();
        let output = output.expect("the link runs");
        (output.status.code(), text(&output.stdout) + &text(&output.stderr))
    };
    assert_eq!(run("kafka-topics.sh", &["--create", "--topic", "t"]), (Some(0), "Created topic t.\n".to_owned()));
    assert_eq!(run("kafka-topics", &["--list"]), (Some(0), "t\n".to_owned()));
    let (code, said) = run("kafka-cluster.sh", &["cluster-id"]);
    assert!(code == Some(0) && said.starts_with("Cluster ID: "), "{said}");
    let mut quorum = tool(dir.path(), "kafka-metadata-quorum.sh");
    let quorum = quorum.args(["describe", "--status"]).env("CORELINE_BOOTSTRAP_SERVER", &node.address).output();
    let said = text(&quorum.expect("the link runs").stdout);
    assert!(said.starts_with("ClusterId: "), "the environment names the broker: {said}");
    let load = ["--topic", "t", "--num-records", "1000", "--record-size", "100", "--throughput", "-1"];
    let (code, said) = run("kafka-producer-perf-test", &load);
    assert!(code == Some(0) && said.starts_with("1000 records sent, ") && said.ends_with(" 99.9th.\n"), "{said}");
    let (code, said) = run("kafka-get-offsets", &["--topic", "t"]);
    let count = |line: &str| line.rsplit(':').next().and_then(|offset| offset.parse::<u32>().ok()).unwrap_or_default();
    assert_eq!((code, said.lines().map(count).sum::<u32>()), (Some(0), 1000), "{said}");
    let (code, said) = run("kafka-consumer-perf-test", &["--topic", "t", "--num-records", "1000", "--hide-header"]);
    assert!(code == Some(0) && said.contains(", 0.0954, ") && said.contains(", 1000, "), "{said}");
    node.stop();
}
