//! Tests of requests between nodes on a simulated network.

mod logins;

use super::*;
use bytes::{Buf, Bytes, BytesMut};
use coreline_formats::protocol::node_call::{NodeCallRequest, NodeCallResponse};
use coreline_formats::protocol::replica_fetch::ReplicaFetchRequest;
use coreline_io::sim::{SimNode, SimOptions, SimWorld};
use coreline_io::{ListenOptions, Socket, Stream};
use futures_util::future::join_all;
use rustix::io::Errno;
use std::collections::VecDeque;

const PORT: u16 = 9093;

/// Answers each request with its own message, reversed. Closes the connection instead when the message is `close`, and
/// answers nothing more after `silence`.
fn serve(node: &SimNode) {
    serve_at(node, PORT);
}

fn serve_at(node: &SimNode, port: u16) {
    let runtime = node.runtime();
    drop(node.runtime().spawn(TaskGroup::Requests, "server", async move {
        let address = SocketAddr::new("10.0.0.1".parse().expect("an address"), port);
        let listener = runtime.listen(address, ListenOptions::default()).await.expect("the port is free");
        while let Ok(stream) = listener.accept().await {
            drop(runtime.spawn(TaskGroup::Requests, "connection", answer(stream)));
        }
    }));
}

async fn answer(stream: Socket) {
    let mut buffer = BytesMut::new();
    loop {
        buffer.reserve(1 << 10);
        if !matches!(stream.read(&mut buffer).await, Ok(read) if read > 0) {
            return;
        }
        while buffer.len() >= 4 && buffer.len() >= 4 + (&buffer[..4]).get_i32() as usize {
            let size = buffer.get_i32() as usize;
            let frame = buffer.split_to(size).freeze();
            let client = 10 + (&frame[8..10]).get_i16() as usize;
            let mut message = frame[client + 4..].to_vec();
            if message == b"close" {
                return stream.shutdown();
            }
            if message == b"silence" {
                return std::future::pending().await;
            }
            message.reverse();
            let mut out = BytesMut::new();
            out.extend_from_slice(&(8 + message.len() as i32).to_be_bytes());
            out.extend_from_slice(&frame[4..8]);
            out.extend_from_slice(&(message.len() as i32).to_be_bytes());
            out.extend_from_slice(&message);
            if stream.write_all(&mut VecDeque::from([out.freeze()])).await.is_err() {
                return;
            }
        }
    }
}

#[test]
fn requests_are_answered_and_lost_connections_opened_again() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    serve(&server);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    let to = Endpoint { host: server.ip().to_string(), port: PORT };
    let nobody = Endpoint { host: server.ip().to_string(), port: PORT + 1 };
    let second = Duration::from_secs(1);
    let call = async |to: &Endpoint, message: &'static str| {
        let request = NodeCallRequest { message: Bytes::from_static(message.as_bytes()) };
        let NodeCallResponse { message } = peers.call(to, 0, &request, second).await?;
        Ok::<_, PeerError>(String::from_utf8(message.to_vec()).expect("text"))
    };
    world.block_on(async {
        let both = futures_util::future::join(call(&to, "abc"), call(&to, "de")).await;
        assert_eq!(both, (Ok("cba".to_owned()), Ok("ed".to_owned())));
        assert!(matches!(call(&to, "close").await, Err(PeerError::Lost(_))));
        assert_eq!(call(&to, "again").await, Ok("niaga".to_owned()));
        assert!(matches!(call(&nobody, "x").await, Err(PeerError::Unreachable(_))));
        // The caller has no time, and must not leave a connection behind on which nobody gets an answer.
        let patience = client.runtime().sleep(Duration::from_millis(10));
        assert!(matches!(select(pin!(call(&to, "silence")), pin!(patience)).await, Either::Right(_)));
        client.runtime().sleep(Duration::from_millis(1100)).await;
        assert_eq!(call(&to, "again").await, Ok("niaga".to_owned()));
    });
    world.partition(&server, &client);
    world.block_on(async {
        assert!(matches!(call(&to, "x").await, Err(PeerError::Lost(_))), "it was sent on the open connection");
        assert!(matches!(call(&to, "x").await, Err(PeerError::NoConnection(_))), "the server may run");
    });
}

#[test]
fn bytes_from_the_leaders_of_partitions_are_counted() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    serve(&server);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    let (to, second) = (Endpoint { host: server.ip().to_string(), port: PORT }, Duration::from_secs(1));
    world.block_on(async {
        let other = NodeCallRequest { message: Bytes::from_static(b"ab") };
        assert!(peers.call(&to, 0, &other, second).await.is_ok());
        assert_eq!(peers.fetched_bytes(), 0);
        // The server turns the request around, which makes no sense as an answer, but has its size.
        assert!(peers.call(&to, 0, &ReplicaFetchRequest::default(), second).await.is_err());
        assert!(peers.fetched_bytes() > 36, "{} bytes", peers.fetched_bytes());
    });
}

/// A name may have an IPv6 address, and the node listen on IPv4 only.
#[test]
fn all_addresses_of_a_name_are_tried() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    serve(&server);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    let to = Endpoint { host: "server".to_owned(), port: PORT };
    let [nobody, open] = [PORT + 1, PORT].map(|port| SocketAddr::new(server.ip(), port));
    world.block_on(async {
        let accepted = Cell::new(None);
        assert!(matches!(peers.open_first(&to, vec![nobody], &accepted).await, Err(PeerError::Unreachable(_))));
        assert_eq!(accepted.get(), None);
        assert!(peers.open_first(&to, vec![nobody, open], &accepted).await.is_ok());
        assert_eq!(accepted.get(), Some(open));
    });
}

/// Voters take a leader that is out of reach for one that has ended, and elect another.
#[test]
fn a_node_is_out_of_reach_only_at_all_of_its_addresses() {
    let connect_timeout = Duration::from_millis(100);
    let world = SimWorld::new(1, SimOptions { connect_timeout, ..SimOptions::default() });
    let (server, cut_off, client) = (world.node("server"), world.node("cut off"), world.node("client"));
    world.partition(&cut_off, &client);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    let to = Endpoint { host: "server".to_owned(), port: PORT };
    let [refuses, is_silent] = [&server, &cut_off].map(|node| SocketAddr::new(node.ip(), PORT));
    world.block_on(async {
        for (addresses, expected) in [
            (vec![refuses, refuses], true),
            (vec![is_silent], false),
            (vec![is_silent, refuses], false),
            (vec![refuses, is_silent], false),
        ] {
            let opened = peers.open_first(&to, addresses.clone(), &Cell::new(None)).await;
            let error = opened.expect_err("nobody accepts it");
            assert_eq!(matches!(error, PeerError::Unreachable(_)), expected, "{addresses:?}: {error:?}");
        }
    });
}

#[test]
fn a_node_without_descriptors_or_memory_says_nothing_of_others() {
    let is_out_of_reach = |cause: Errno| is_out_of_reach(&IoError::new("connect", cause.into()));
    for cause in [Errno::CONNREFUSED, Errno::CONNRESET, Errno::HOSTUNREACH, Errno::NETUNREACH, Errno::ADDRNOTAVAIL] {
        assert!(is_out_of_reach(cause), "{cause:?}");
    }
    for cause in [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::NOBUFS, Errno::TIMEDOUT] {
        assert!(!is_out_of_reach(cause), "{cause:?}");
    }
}

#[test]
fn a_call_with_a_connection_of_its_own_waits_for_no_other() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    serve(&server);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    let to = Endpoint { host: server.ip().to_string(), port: PORT };
    let call = async |message: &'static str| {
        let request = NodeCallRequest { message: Bytes::from_static(message.as_bytes()) };
        let answer = peers.call_alone(&to, 0, &request, Duration::from_secs(1)).await;
        answer.map(|NodeCallResponse { message }| message)
    };
    world.block_on(async {
        let begun = client.runtime().now();
        let passing = async {
            for _ in 0..3 {
                assert_eq!(call("ab").await, Ok(Bytes::from_static(b"ba")));
            }
            client.runtime().now().since(begun)
        };
        let (lost, took) = futures_util::future::join(call("silence"), passing).await;
        assert!(matches!(lost, Err(PeerError::Lost(_))), "{lost:?}");
        assert!(took < Duration::from_millis(500), "they waited for the first call: {took:?}");
        let pool = peers.pool(&to);
        assert_eq!(call("cd").await, Ok(Bytes::from_static(b"dc")));
        assert_eq!(pool.idle.borrow().len(), 1, "the connection of the first call is closed, the other is used again");
    });
}

/// Most producers would go on waiting for a coordinator that has lost its power, although another one has taken over.
#[test]
fn calls_do_not_wait_for_all_that_came_before() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    serve(&server);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    let to = Endpoint { host: server.ip().to_string(), port: PORT };
    let request = NodeCallRequest { message: Bytes::from_static(b"silence") };
    world.block_on(async {
        let begun = client.runtime().now();
        let calls = (0..10 * ALONE_MAX).map(|_| peers.call_alone(&to, 0, &request, Duration::from_secs(1)));
        let answers = futures_util::future::join_all(calls).await;
        let may_run = |error: &PeerError| matches!(error, PeerError::Lost(_) | PeerError::NoConnection(_));
        assert!(answers.iter().all(|answer| answer.as_ref().is_err_and(may_run)));
        let took = client.runtime().now().since(begun);
        assert!(took < Duration::from_secs(3), "they waited for each other: {took:?}");
    });
}

#[test]
fn a_shard_opens_no_more_connections_than_planned() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    serve(&server);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    peers.limit_connections(2);
    let to = Endpoint { host: server.ip().to_string(), port: PORT };
    let open = async || peers.open(&to, Duration::from_secs(1)).await;
    world.block_on(async {
        let (first, _second) = (open().await.expect("a place"), open().await.expect("a place"));
        assert!(matches!(open().await, Err(PeerError::NoConnection(why)) if why.contains("descriptor limit")));
        drop(first);
        assert!(open().await.is_ok());
    });
}

#[test]
fn calls_with_connections_of_their_own_share_them_among_all_nodes() {
    const NODES: u16 = 10;
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    (0..NODES).for_each(|n| serve_at(&server, PORT + n));
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    let to = |n| Endpoint { host: server.ip().to_string(), port: PORT + n };
    let call = async |n, message: &'static [u8]| {
        let request = NodeCallRequest { message: Bytes::from_static(message) };
        peers.call_alone(&to(n), 0, &request, Duration::from_secs(5)).await.is_ok()
    };
    world.block_on(async {
        for n in 0..NODES {
            assert_eq!(join_all((0..100).map(|_| call(n, b"ab"))).await, [true; 100]);
        }
        let open = usize::MAX - peers.limits.borrow().places.available();
        assert!((ALONE_MAX..=ALONE_MAX + usize::from(NODES)).contains(&open), "{open} connections");
        let silent = join_all((0..100).map(|_| call(0, b"silence")));
        let is_first = matches!(select(pin!(silent), pin!(call(1, b"ab"))).await, Either::Right((true, _)));
        assert!(is_first, "a silent node does not take the turn of another one");
    });
}

/// A coordinator sends the markers of many transactions at once.
#[test]
fn calls_that_come_together_open_one_connection() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    serve(&server);
    let peers = Peers::new(client.runtime(), Blocking::inline(), "test");
    peers.limit_connections(1);
    let request = NodeCallRequest { message: Bytes::from_static(b"ab") };
    let calls = async |port| {
        let to = Endpoint { host: server.ip().to_string(), port };
        join_all((0..100).map(|_| peers.call(&to, 0, &request, Duration::from_secs(1)))).await
    };
    world.block_on(async {
        assert!(calls(PORT + 1).await.iter().all(|answer| matches!(answer, Err(PeerError::Unreachable(_)))));
        assert!(calls(PORT).await.iter().all(Result::is_ok));
    });
}
