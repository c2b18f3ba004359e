//! Clients that connect and never log in.

use super::wire::{Wire, connect, handshake};
use super::{Client, password, start, with_users};
use crate::directory;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::TcpStream;

/// Allows this process, and those that it starts, as many open files as possible. Returns their number.
fn open_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).expect("a process may use its own limit");
    limit.maximum.unwrap_or(u64::MAX)
}

/// Watches `STRANGERS_ONE_IN` (`node/net/max_connections.rs`) and `Server::close_strangers` (`node/net/listener.rs`):
/// without the first they would take all connections, without the second they would keep theirs. The test takes as long
/// as they may.
#[test]
fn thousands_that_never_log_in_keep_nobody_out() {
    let count = open_files().min(12_000) / 6;
    let dir = directory();
    // They may have three quarters of these places. The others wait in the kernel.
    let limit = format!("max.connections={}", 3 * count);
    let node = start(dir.path(), &with_users(), &[&limit, "socket.listen.backlog.size=4096"]);
    let mut early = Wire::of(&node.address, "alice", &password("alice"));
    // They come faster than the node closes them, and some have begun a login.
    let idle: Vec<TcpStream> = (0..count).map(|_| connect(&node.address)).collect();
    let mut begun: Vec<Wire> = (0..10).map(|_| Wire::open(&node.address)).collect();
    let hello = super::wire::request(1, &handshake("PLAIN"));
    begun.iter_mut().for_each(|client| client.send(&hello));
    // Who has logged in before is not disturbed, and others get in.
    let again = early.ask(1, &kafka_protocol::messages::MetadataRequest::default());
    assert!(again.is_some(), "{}", node.log());
    drop(Wire::of(&node.address, "bob", &password("bob")));
    drop((idle, begun));
    assert_eq!(Client::of(dir.path(), "admin").ok(&node, &["topic", "list"]), "");
    node.stop();
}
