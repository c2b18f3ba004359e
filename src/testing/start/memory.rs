//! The limit of memory for requests: a flood of unfinished requests must not exceed it, and other clients still get answers.

use super::{Node, PATIENCE, directory};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

const MIB: usize = 1 << 20;
/// `queued.max.request.bytes`, for both cores together.
const REQUESTS: usize = 32 * MIB;
/// Further memory for the allocator, the connections and the requests of other clients.
const SLACK: usize = 24 * MIB;

/// A Produce request that is never finished.
struct Upload {
    stream: TcpStream,
    left: usize,
}

impl Upload {
    fn announce(address: &str, size: i32, sent: usize) -> Self {
        let mut stream = TcpStream::connect(address).expect("the node listens");
        let mut begin = size.to_be_bytes().to_vec();
        begin.extend([0, 0, 0, 7, 0, 0, 0, 1, 0xff, 0xff]);
        stream.write_all(&begin).expect("a few bytes");
        stream.set_nonblocking(true).expect("a socket");
        Self { stream, left: sent }
    }

    /// Sends as much as possible without waiting.
    fn push(&mut self) {
        const ZEROS: &[u8] = &[0; 64 << 10];
        while self.left > 0 {
            match self.stream.write(&ZEROS[..self.left.min(ZEROS.len())]) {
                Ok(sent) => self.left -= sent,
                Err(e) if e.kind() == ErrorKind::WouldBlock => return,
                // The broker closes the connection after a while, because other requests wait for its memory.
                Err(_) => self.left = 0,
            }
        }
    }
}

/// Sends ApiVersions on a new connection, as every client does first.
fn ask(address: &str) {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff]).expect("a few bytes");
    stream.read_exact(&mut [0; 8]).expect("an answer during the flood");
}

/// Returns the highest memory usage of the process so far.
fn peak(node: &Node) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid)).expect("the process runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("Linux reports VmHWM");
    line.trim().trim_end_matches(" kB").parse::<usize>().expect("a number") << 10
}

#[test]
fn a_flood_of_unfinished_requests_stays_within_the_limit_and_delays_nobody() {
    let dir = directory();
    // New connections cost further memory while the journal is being preallocated.
    let limit = format!("queued.max.request.bytes={REQUESTS}");
    let node = Node::start(dir.path(), &["coreline.cores=2", "coreline.journal.preallocate=off", &limit]);
    node.ok(&["topic", "create", "t"], "");
    let before = peak(&node);
    let mut flood: Vec<_> = (0..60).map(|_| Upload::announce(&node.address, 99 << 20, 0)).collect();
    flood.extend((0..60).map(|_| Upload::announce(&node.address, 40 << 20, 4 * MIB)));
    for _ in 0..100 {
        flood.iter_mut().for_each(Upload::push);
        ask(&node.address);
    }
    let large = "x".repeat(900_000);
    node.ok(&["produce", "t"], &large);
    assert_eq!(node.values("t"), [large]);
    let taken = peak(&node) - before;
    assert!(taken <= REQUESTS + SLACK, "{} MiB were used, the limit is {}", taken / MIB, REQUESTS / MIB);
    drop(flood);
    node.stop();
}

#[test]
fn a_test_can_run_more_shards_than_cores() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1", "coreline.test.shards=5"]);
    node.ok(&["topic", "create", "t", "--partitions", "5"], "");
    node.ok(&["produce", "t", "--partition", "4"], "a\n");
    assert!(node.ready.contains(" cores=5 "), "{}", node.ready);
    node.kill();
    let node = Node::start(dir.path(), &["coreline.cores=1", "coreline.test.shards=3"]);
    assert_eq!(node.values("t"), ["a"]);
    node.stop();
}
