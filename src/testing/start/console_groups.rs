//! Groups in the console of a real node: what a reset would do, and that it does exactly that.

use super::http::{ANY_PORT, address, send};
use super::metrics::ask;
use super::{Node, directory, lines};

/// Sends a form as a browser does. `headers` end with line breaks. Returns the status and the answer.
pub(super) fn post(node: &Node, path: &str, headers: &str, form: &str) -> (u16, String) {
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nContent-Length: {}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\n{headers}\r\n{form}",
        form.len()
    );
    let answer = ask(address(node), request.as_bytes());
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.unwrap_or_else(|| panic!("{path}: no status in {answer:?}\n{}", node.log())), answer)
}

fn offset_of(node: &Node, group: &str) -> i64 {
    let offsets = node.json(&["group", "describe", group, "--json"]);
    offsets[0]["offset"].as_i64().unwrap_or_else(|| panic!("no offset in {offsets}"))
}

#[test]
fn a_reset_does_what_the_console_has_shown() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2", "group.initial.rebalance.delay.ms=0"]);
    node.ok(&["produce", "t"], &lines(0..20));
    node.ok(&["consume", "t", "--group", "g", "-n", "12"], "");
    let (status, list) = send(&node, "GET", "/console/groups", "");
    assert!(status == 200 && list.contains("?group=g\"") && list.contains("<td class=\"number\">8</td>"), "{list}");
    let (status, one) = send(&node, "GET", "/console/groups/one?group=g", "");
    assert!(status == 200 && one.contains("<td class=\"number\">12</td>") && one.contains("not assigned"), "{one}");

    let (status, preview) = send(&node, "GET", "/console/groups/reset?group=g&to=shift&value=-5", "");
    assert!(status == 200 && preview.contains("<td>5 reprocessed</td>"), "{preview}");
    assert_eq!(offset_of(&node, "g"), 12, "a preview changes nothing");
    let (_, rest) = preview.split_once("name=\"offsets\" value=\"").expect("the form");
    let (offsets, _) = rest.split_once('"').expect("the end of the value");
    let (status, done) = post(&node, "/console/groups/reset", "", &format!("group=g&offsets={offsets}"));
    assert!(status == 303 && done.contains("\r\nlocation: /console/groups/one?group=g\r\n"), "{done}");
    assert_eq!(offset_of(&node, "g"), 7);

    assert_eq!(send(&node, "GET", "/console/groups/one?group=none", "").0, 404);
    assert_eq!(send(&node, "GET", "/console/groups/reset?group=g&to=nowhere", "").0, 400);
    assert_eq!(post(&node, "/console/groups/reset", "", "group=g&offsets=t").0, 400);
    assert_eq!(offset_of(&node, "g"), 7);
    node.stop();
}

#[test]
fn a_reset_spares_a_recreated_topic() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1", "group.initial.rebalance.delay.ms=0"]);
    node.ok(&["produce", "t"], &lines(0..20));
    node.ok(&["consume", "t", "--group", "g", "-n", "12"], "");
    let (_, preview) = send(&node, "GET", "/console/groups/reset?group=g&to=latest", "");
    let ids = preview.split_once(r#"name="previewed" value=""#).and_then(|(_, rest)| rest.split_once('"'));
    let form = format!("group=g&offsets=t:0:20&previewed={}", ids.expect(&preview).0);
    assert_eq!(post(&node, "/console/groups/reset", "", &form).0, 303);
    node.ok(&["topic", "delete", "t"], "");
    node.ok(&["topic", "create", "t"], "");
    let (status, refused) = post(&node, "/console/groups/reset", "", &form);
    assert!(status == 409 && refused.contains("recreated since the preview"), "{refused}");
    node.stop();
}

#[test]
fn pages_of_transactions_and_latencies_can_be_opened() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1"]);
    node.ok(&["produce", "t"], &lines(0..3));
    for (path, expected) in [
        ("/console/transactions/hanging", "<h1>Hanging transactions</h1>"),
        ("/console/transactions/hanging?minutes=0", "No hanging transactions found."),
        ("/console/latency?node=1", "Requests to broker 1 "),
        ("/console/latency?node=1&core=0&at=0", "No request from this minute was retained"),
    ] {
        let (status, page) = send(&node, "GET", path, "");
        assert!(status == 200 && page.contains(expected), "{path}: {page}");
    }
    assert_eq!(send(&node, "GET", "/console/transactions/one?id=none", "").0, 404);
    assert_eq!(post(&node, "/console/transactions/end", "", "id=none&producer=1&epoch=0").0, 409);
    node.stop();
}
