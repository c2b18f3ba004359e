//! Health checks of a real node, as load balancers and Kubernetes make them.

use super::metrics::{ANY_PORT, ask, endpoint};
use super::{Node, PATIENCE, SmallDisk, directory, http, refused, start_command};
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::time::Instant;

/// Returns the status code and the body of a response.
fn check(address: &str, method: &str, path: &str) -> (String, String) {
    let answer =
        ask(address, format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes());
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    (head.split(' ').nth(1).expect("a status").to_owned(), body.to_owned())
}

#[test]
fn a_node_that_serves_is_alive_and_ready() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    let address = endpoint(&node);
    let table = [
        ("GET", "/health/live", "200", "alive\n"),
        ("GET", "/health/ready", "200", "ready\n"),
        ("HEAD", "/health/live", "200", ""),
        ("HEAD", "/health/ready", "200", ""),
        ("HEAD", "/metrics", "200", ""),
        ("POST", "/health/ready", "405", "405 Method Not Allowed\n"),
        ("GET", "/health", "404", "404 Not Found\n"),
    ];
    for (method, path, status, body) in table {
        assert_eq!(check(address, method, path), (status.to_owned(), body.to_owned()), "{method} {path}");
    }
    node.stop();
}

#[test]
fn idle_connections_do_not_delay_a_health_check() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, http::ANY_PORT, "coreline.cores=1"]);
    for (address, count) in [(endpoint(&node), 100), (http::address(&node), 300)] {
        let mut idle: Vec<TcpStream> = (0..count).map(|_| TcpStream::connect(address).expect("connects")).collect();
        idle.iter_mut().step_by(2).for_each(|stream| drop(stream.write_all(b"GET /hea")));
        assert_eq!(check(address, "GET", "/health/live"), ("200".to_owned(), "alive\n".to_owned()));
        // Had the check waited for idle connections to time out, none of the first 50 would be left.
        let is_open = |stream: &&TcpStream| {
            stream.set_nonblocking(true).expect("a socket");
            stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        let open = idle[..50].iter().filter(is_open).count();
        assert!((1..50).contains(&open), "{address}: {open} of the oldest connections are open");
    }
    node.stop();
}

#[test]
fn a_second_process_with_the_same_metrics_listener_reports_the_lock() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1"]);
    let same = format!("coreline.metrics.listener={}", endpoint(&node));
    let (code, error) = refused(start_command(dir.path(), &[&same, "coreline.cores=1"]));
    assert_eq!(code, Some(11), "{error}");
    node.stop();
}

#[test]
fn a_node_with_a_full_disk_is_alive_but_not_ready() {
    let Some(disk) = SmallDisk::mount(120) else { return };
    let (dir, data) = (directory(), disk.data());
    let settings = [ANY_PORT, "coreline.cores=1", "log.segment.delete.delay.ms=0", &data];
    let node = Node::start(dir.path(), &settings);
    let address = endpoint(&node);
    node.ok(&["topic", "create", "t", "--config", "segment.bytes=2097152"], "");
    let some: String = (0..20).map(|n| format!("{n:03}-{}\n", "x".repeat(200_000))).collect();
    let filled = (0..100).find(|_| !node.run(&["produce", "t"], &some).status.success());
    assert!(filled.is_some(), "the disk never fills up");
    let (status, reason) = check(address, "GET", "/health/ready");
    assert!(status == "503" && reason.contains("because the disk of "), "{status} {reason}");
    assert_eq!(check(address, "GET", "/health/live").0, "200");
    node.ok(&["topic", "delete", "t"], "");
    // No write has to succeed first: the node is ready as soon as the files are removed.
    let deleted = Instant::now();
    while check(address, "GET", "/health/ready").0 != "200" {
        assert!(deleted.elapsed() < PATIENCE, "the node does not get ready\n{}", node.log());
    }
    node.stop();
}
