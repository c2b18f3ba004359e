//! The HTTP side of a real node: the console, and what it shares its address with.

use super::metrics::ask;
use super::{Node, directory};
use std::collections::BTreeMap;
use std::fs;

pub(super) const ANY_PORT: &str = "coreline.http.listener=127.0.0.1:0";

pub(super) fn address(node: &Node) -> &str {
    let (_, address) = node.ready.rsplit_once(" http=").expect("the ready line names the address");
    address
}

/// Sends a request without a body. `headers` end with line breaks. Returns the status and the answer.
pub(super) fn send(node: &Node, method: &str, path: &str, headers: &str) -> (u16, String) {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n{headers}\r\n");
    let answer = ask(address(node), request.as_bytes());
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.unwrap_or_else(|| panic!("{path}: no status in {answer:?}\n{}", node.log())), answer)
}

#[test]
fn a_browser_sees_the_cluster() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    node.ok(&["topic", "create", "orders", "--partitions", "3"], "");
    node.ok(&["topic", "create", "quiet"], "");
    let (status, answer) = send(&node, "GET", "/", "Accept: text/html\r\n");
    assert!(status == 303 && answer.contains("\r\nlocation: /console/\r\n"), "{answer}");
    let pages = [
        ("/console/", "<h1>Overview</h1>"),
        ("/console/nodes", ">active</span>"),
        ("/console/nodes/1", "<h1>Node 1</h1>"),
        ("/console/topics", ">quiet</a>"),
        ("/console/topics/orders", "<h1>orders</h1>"),
        ("/console/topics/orders", ">retention.ms</td>"),
        ("/console/topics/orders/records", "No record found."),
        ("/console/groups", "<h1>Groups</h1>"),
        ("/console/transactions", "<h1>Transactions</h1>"),
        ("/console/latency", "p99.9"),
        ("/console/schemas", "<h1>Schemas</h1>"),
    ];
    for (path, expected) in pages {
        let (status, page) = send(&node, "GET", path, "");
        assert!(status == 200 && page.contains(expected), "{path}: {page}");
    }
    let (_, found) = send(&node, "GET", "/console/topics?q=rde", "");
    assert!(found.contains("/console/topics/orders\"") && !found.contains("quiet"), "{found}");
    let (status, missing) = send(&node, "GET", "/console/topics/%3Cb%3E", "");
    assert!(status == 404 && missing.contains("&lt;b&gt;: not found"), "{missing}");
    node.stop();
}

/// Returns a page that must be there.
fn page(node: &Node, path: &str) -> String {
    let (status, page) = send(node, "GET", path, "");
    assert_eq!(status, 200, "{path}: {page}");
    page
}

/// Returns the addresses on a page that begin like this.
fn links<'a>(page: &'a str, beginning: &str) -> Vec<&'a str> {
    let addresses = page.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next());
    addresses.filter(|address| address.starts_with(beginning)).collect()
}

#[test]
fn records_are_found_and_are_text() {
    const RECORDS: &str = "/console/topics/t/records";
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    node.ok(&["topic", "create", "t", "--partitions", "3"], "");
    let lines: String = (0..200).map(|n| format!("key-{n}:value {n}\n")).collect();
    node.ok(&["produce", "t", "--key-separator", ":", "--compression", "zstd"], &lines);
    node.ok(&["produce", "t", "-p", "1"], "<script>alert('x')</script>\n");

    let newest = page(&node, RECORDS);
    assert!(newest.contains("&lt;script&gt;alert('x')&lt;/script&gt;") && !newest.contains("<script>"), "{newest}");
    let one = page(&node, links(&newest, "/console/topics/t/records/1/")[0]);
    assert!(
        one.contains("<h2>Value</h2>") && one.contains("&lt;script&gt;alert(") && !one.contains("<script>"),
        "{one}"
    );

    // Each page leads to the next, until each record was shown once.
    let (mut path, mut found) = (RECORDS.to_owned(), Vec::new());
    loop {
        let page = page(&node, &path);
        found.extend(links(&page, "/console/topics/t/records/").into_iter().map(str::to_owned));
        let Some(next) = links(&page, "?rest=").first().map(|next| format!("{RECORDS}{next}")) else { break };
        path = next;
    }
    found.sort();
    found.dedup();
    assert_eq!(found.len(), 201);

    for (query, expected) in
        [("?q=VALUE+17&from=earliest", 11), ("?key=key-42", 1), ("?partition=1&from=offset:0&q=script", 1)]
    {
        let page = page(&node, &format!("{RECORDS}{query}"));
        assert_eq!(links(&page, "/console/topics/t/records/").len(), expected, "{query}: {page}");
    }
    assert_eq!(send(&node, "GET", &format!("{RECORDS}?from=time:soon"), "").0, 400);
    let (status, none) = send(&node, "GET", &format!("{RECORDS}/0/99999"), "");
    assert!(status == 404 && none.contains("has no record at offset 99999"), "{none}");

    node.ok(&["consume", "t", "--group", "readers", "--exit"], "");
    let groups = page(&node, "/console/topics/t/groups");
    assert!(groups.contains(">readers</a>"), "{groups}");
    node.stop();
}

#[test]
fn metrics_and_health_are_served_there_too() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1"]);
    let (status, ready) = send(&node, "GET", "/health/ready", "");
    assert!(status == 200 && ready.ends_with("\r\n\r\nready\n"), "{ready}");
    let (status, metrics) = send(&node, "GET", "/metrics", "Accept: text/plain\r\n");
    assert!(status == 200 && metrics.contains("\nkafka_server_replicamanager_partitioncount"), "{metrics}");
    node.stop();
}

/// Cores and pages would delay each other on one thread, and compete for a processor with equal priorities.
#[test]
fn pages_are_made_on_a_thread_that_gives_way_to_the_cores() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1"]);
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid)).expect("the threads of the node");
    // Number, name in parentheses, and more numbers, of which the seventeenth is the priority.
    let facts = threads.flatten().filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    let priorities = facts.filter_map(|facts| {
        let (name, rest) = facts.split_once('(')?.1.rsplit_once(") ")?;
        Some((name.to_owned(), rest.split(' ').nth(16)?.parse().ok()?))
    });
    let priorities: BTreeMap<String, i32> = priorities.collect();
    // A thread that does not give way has the priority of the cores: 0, unless the whole test was started with another one.
    assert!(priorities.get("coreline-http").is_some_and(|priority| *priority >= 10), "{priorities:?}");
    assert!(priorities.keys().any(|name| name.starts_with("coreline-shard")), "{priorities:?}");
    node.stop();
}

#[test]
fn pages_of_others_can_do_nothing() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1"]);
    let foreign = "Origin: http://example.org\r\nContent-Length: 0\r\n";
    assert_eq!(send(&node, "POST", "/console/groups/reset", foreign).0, 403);
    let named = "GET /console/ HTTP/1.1\r\nHost: example.org\r\nConnection: close\r\n\r\n";
    assert!(ask(address(&node), named.as_bytes()).starts_with("HTTP/1.1 421 "), "a name that leads here");
    node.stop();
}
