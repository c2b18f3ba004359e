//! Light and heavy clients, sends without a copy, and `coreline bench suite`, on real nodes. Nothing here asserts a speed.

use super::commands::spawn;
use super::metrics::{ANY_PORT, endpoint, scrape, sum};
use super::{Node, directory, text};
use serde_json::Value;

const WORKLOAD: &str = "name: <small>\ntopics: 3\npartitionsPerTopic: 2\nmessageSize: 2000\nproducersPerTopic: 2\n\
    subscriptionsPerTopic: 2\nconsumerPerSubscription: 2\nproducerRate: 600\ntestDurationMinutes: 5\npayloadFile: x\n";

#[test]
fn a_suite_compares_two_clusters_and_leaves_no_topics() {
    let dirs = [directory(), directory()];
    let [first, second] = dirs.each_ref().map(|dir| Node::start(dir.path(), &["coreline.cores=1", "num.partitions=7"]));
    let [workload, page] = ["w.yaml", "page.html"].map(|name| dirs[0].path().join(name).display().to_string());
    std::fs::write(&workload, WORKLOAD).expect("written");
    let arguments =
        ["bench", "suite", &workload, "--seconds", "1", "--warmup", "0", "--threads", "2", "--output", &page];
    let report =
        first.json(&[&arguments[..], &["--json", "--compare", &second.address, "--compare-name", "other"]].concat());
    let steps = report["workloads"][0]["steps"].as_array().expect("steps");
    assert_eq!(steps.iter().map(|step| &step["cluster"]).collect::<Vec<_>>(), [&first.address, "other"]);
    for step in steps {
        let count = |kind: &str| step[kind]["count"].as_u64().expect("a count");
        assert!(count("produce") > 0 && count("end_to_end") > 0 && step["unread_records"] == 0, "{step}");
    }
    let html = std::fs::read_to_string(&page).expect("a page");
    for expected in
        ["&lt;small&gt;", "payloadFile has no effect", "End-to-end latency by percentile", "num.partitions: 7"]
    {
        assert!(html.contains(expected), "{expected}: {html}");
    }
    let said = first.fails(&[&arguments[..], &["--replication-factor", "2"]].concat(), "");
    assert!(said.contains("failed: create topic") && said.contains("1 of the steps failed"), "{said}");
    for node in [first, second] {
        assert_eq!(node.json(&["topic", "list", "--json"]), Value::Array(Vec::new()));
        node.stop();
    }
}

#[test]
fn a_heavy_producer_is_throttled_and_named_when_a_light_one_misses_the_objective() {
    let dir = directory();
    // No light request is this fast while it waits for the large batches before it in the same partition.
    let settings = [ANY_PORT, "coreline.cores=1", "coreline.latency.objective.ms=1"];
    let node = Node::start(dir.path(), &settings);
    node.ok(&["topic", "create", "bench"], "");
    let load = |more: &[&str]| spawn(&node, &[&["bench", "produce", "--warmup", "0", "--seconds", "3"], more].concat());
    for load in [load(&["--batch-bytes", "1000000"]), load(&["--rate", "200"])] {
        let output = load.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{}", text(&output.stderr));
    }
    let found = scrape(endpoint(&node));
    let heavy = [("client_id", "coreline"), ("host", "127.0.0.1"), ("principal", "User:ANONYMOUS")];
    assert!(sum(&found, "coreline_objective_throttled_bytes_per_second", &heavy) > 0.0, "{found:?}");
    assert!(sum(&found, "coreline_objective_late_requests_total", &[]) > 0.0);
    node.stop();
}

#[test]
fn consumers_get_the_right_records_from_lent_buffers_while_the_cache_turns_over() {
    let dir = directory();
    let node = Node::start(
        dir.path(),
        &[ANY_PORT, "coreline.cores=2", "coreline.socket.zerocopy=always", "coreline.cache.bytes=1048576"],
    );
    let lines = |letter: &str| (0..300).map(|n| format!("{n:05}{}\n", letter.repeat(40_000))).collect::<String>();
    node.ok(&["produce", "first"], &lines("a"));
    // Nobody reads its output for now, so it stalls.
    let stalled = spawn(&node, &["consume", "first", "--exit"]);
    node.ok(&["produce", "second"], &lines("b"));
    assert!(node.values("second").join("\n") + "\n" == lines("b"));
    assert!(text(&stalled.wait_with_output().expect("it ends").stdout) == lines("a"));
    let lent = sum(&scrape(endpoint(&node)), "coreline_zero_copy_sent_bytes_total", &[("result", "copied")]);
    assert!(lent > 12e6 || !coreline_test_features::may_lock_memory(), "{lent} bytes");
    node.stop();
}
