//! Connections with a peer that leaves everything to rustls. It must understand the records of a [`TlsSession`], which
//! must understand its own, with every cipher suite.

use super::sessions::encrypted;
use crate::security::tls::TlsSession;
use crate::security::tls::fuzz::{self, Configs, HOST};
use bytes::BytesMut;
use coreline_io::sim::{SimRng, run_seeds};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ProtocolVersion, ServerConnection};
use std::io::{Read, Write};
use std::sync::{Arc, LazyLock};

const SEEDS: u64 = 8;

/// Configurations with one cipher suite each. Those for RSA are missing: their records are the same as those for ECDSA.
static CONFIGS: LazyLock<Vec<Configs>> = LazyLock::new(|| {
    let suites = fuzz::CONFIGS.0.crypto_provider().cipher_suites.iter();
    let names = suites.map(|suite| suite.suite().as_str().expect("a known one").replace("TLS13_", "TLS_"));
    let of_ecdsa = names.filter(|name| !name.contains("_RSA_"));
    of_ecdsa.map(|name| fuzz::configs(&[("ssl.cipher.suites", name.as_str())])).collect()
});

/// Takes what rustls has for the network.
fn sent(peer: &mut Connection) -> Vec<u8> {
    let mut wire = Vec::new();
    while peer.wants_write() {
        peer.write_tls(&mut wire).expect("memory takes everything");
    }
    wire
}

/// Gives rustls bytes off the network. Returns the plain text in them.
fn read(peer: &mut Connection, mut wire: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    while !wire.is_empty() {
        peer.read_tls(&mut wire).expect("it reads on");
        let state = peer.process_new_packets().expect("good records");
        let mut new = vec![0; state.plaintext_bytes_to_read()];
        peer.reader().read_exact(&mut new).expect("it has told how much there is");
        text.extend(new);
    }
    text
}

/// Returns both sides after their handshake.
fn connected((server, client): &Configs, is_server: bool) -> (TlsSession, Connection) {
    let (server, client) = (Arc::clone(server), Arc::clone(client));
    let name = ServerName::try_from(HOST).expect("a name");
    let (mut session, mut peer) = if is_server {
        let peer = ClientConnection::new(client, name).expect("a client");
        (TlsSession::server(server).expect("a server"), Connection::from(peer))
    } else {
        let peer = ServerConnection::new(server).expect("a server");
        (TlsSession::client(client, name).expect("a client"), Connection::from(peer))
    };
    peer.set_buffer_limit(None);
    let mut is_done = false;
    while !is_done || peer.is_handshaking() {
        is_done = session.handshake().expect("this side agrees");
        for bytes in session.take_unsent() {
            assert!(read(&mut peer, &bytes).is_empty());
        }
        let wire = sent(&mut peer);
        let mut room = session.room(wire.len());
        room.extend_from_slice(&wire);
        session.add(room);
    }
    (session, peer)
}

/// Cuts bytes into pieces of these sizes.
fn pieces<'a>(mut wire: &'a [u8], sizes: &[usize]) -> Vec<&'a [u8]> {
    let mut pieces = Vec::new();
    for size in sizes.iter().cycle() {
        if wire.is_empty() {
            break;
        }
        let (piece, rest) = wire.split_at(wire.len().min(*size));
        pieces.push(piece);
        wire = rest;
    }
    pieces
}

/// Lets both sides send texts, in rounds. Each may change its keys before its text.
fn exchange(configs: &Configs, is_server: bool, longest: &[u8], rng: &SimRng) {
    let (mut session, mut peer) = connected(configs, is_server);
    let has_new_keys = peer.protocol_version() == Some(ProtocolVersion::TLSv1_3);
    let cuts: Vec<usize> = (0..3 + rng.below(5)).map(|_| 1 + rng.index(20_000)).collect();
    for _ in 0..1 + rng.below(3) {
        let text = &longest[..1 + rng.index(longest.len())];
        if has_new_keys && rng.one_in(2) {
            let (traffic, unsent) = session.traffic().expect("the handshake is complete");
            traffic.change_key(unsent).expect("TLS 1.3");
        }
        let mut got: Vec<u8> = Vec::new();
        for piece in pieces(&encrypted(&mut session, text), &cuts) {
            got.extend(read(&mut peer, piece));
        }
        assert!(got == text, "{:?} reads", peer.negotiated_cipher_suite());

        if has_new_keys && rng.one_in(2) {
            peer.refresh_traffic_keys().expect("TLS 1.3");
        }
        peer.writer().write_all(text).expect("it has no limit");
        let mut got = BytesMut::with_capacity(text.len());
        for piece in pieces(&sent(&mut peer), &cuts) {
            let mut room = session.room(piece.len());
            room.extend_from_slice(piece);
            session.receive(room, &mut got).expect("good records");
        }
        assert!(got == text, "{:?} is read", peer.negotiated_cipher_suite());
    }
}

#[test]
fn both_understand_each_other() {
    let longest: Vec<u8> = (0..40_000).map(|at| (at % 251) as u8).collect();
    run_seeds(SEEDS, |seed| {
        let rng = SimRng::new(seed);
        for (configs, is_server) in CONFIGS.iter().flat_map(|configs| [(configs, false), (configs, true)]) {
            exchange(configs, is_server, &longest, &rng);
        }
    });
}
