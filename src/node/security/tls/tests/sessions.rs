//! What a session makes of bytes, however they come.

use crate::security::tls::TlsSession;
use crate::security::tls::established_session::PIECE;
use crate::security::tls::fuzz::{CONFIGS, Configs, HOST, configs, connected, pass};
use crate::security::tls::records::{ADDED_MAX, ADDED_MIN, HEADER, RECORD_TEXT};
use crate::security::tls::session::RECEIVED_ROOM;
use bytes::{Bytes, BytesMut};
use proptest::collection::vec;
use proptest::prelude::*;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Error, PeerMisbehaved, ServerConfig};
use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

/// The configurations of a connection with TLS 1.2.
pub(super) static TLS_1_2: LazyLock<Configs> = LazyLock::new(|| configs(&[("ssl.enabled.protocols", "TLSv1.2")]));

/// Somebody in between makes the client's hello say that it has nothing newer than TLS 1.2. This watches the versions
/// in `security/tls_config.rs`: only who has TLS 1.3 can tell.
#[test]
fn nobody_in_between_lowers_the_version() {
    let (server, client) = &*CONFIGS;
    let mut server = TlsSession::server(Arc::clone(server)).expect("a server");
    let name = ServerName::try_from(HOST).expect("a name");
    let mut client = TlsSession::client(Arc::clone(client), name).expect("a client");
    assert_eq!(client.handshake(), Ok(false));
    let mut hello = wire_of(&mut client);
    // The extension with the versions: its type and length, and the list of TLS 1.3 and TLS 1.2.
    let versions = [0_u8, 43, 0, 5, 4, 3, 4, 3, 3];
    let at = hello.windows(versions.len()).position(|part| *part == versions).expect("the client has both");
    hello[at + 6] = 3;
    let mut room = server.room(hello.len());
    room.extend_from_slice(&hello);
    server.add(room);
    assert_eq!(server.handshake(), Ok(false), "it may be an old client");
    pass(&mut server, &mut client);
    let lowered = PeerMisbehaved::AttemptedDowngradeToTls12WhenTls13IsSupported;
    assert_eq!(client.handshake(), Err(Error::PeerMisbehaved(lowered)));
}

/// Both sides cut their messages into records of 50 bytes. The tickets come after the handshake.
#[test]
fn messages_of_the_handshake_may_span_records() {
    for (server, client) in [&*CONFIGS, &*TLS_1_2] {
        let (mut server, mut client) = (ServerConfig::clone(server), ClientConfig::clone(client));
        (server.max_fragment_size, client.max_fragment_size) = (Some(50), Some(50));
        let (mut server, mut client) = connected(&(Arc::new(server), Arc::new(client)));
        let question = encrypted(&mut client, b"question");
        assert_eq!(decrypted(&mut server, &question), Ok(b"question".to_vec()));
        let answer = encrypted(&mut server, b"answer");
        assert_eq!(decrypted(&mut client, &answer), Ok(b"answer".to_vec()));
    }
}

/// In TLS 1.3, a client need not wait for an answer before it sends text.
#[test]
fn text_may_come_together_with_the_end_of_the_handshake() {
    let (server, client) = &*CONFIGS;
    let mut server = TlsSession::server(Arc::clone(server)).expect("a server");
    let name = ServerName::try_from(HOST).expect("a name");
    let mut client = TlsSession::client(Arc::clone(client), name).expect("a client");
    assert_eq!(client.handshake(), Ok(false));
    pass(&mut client, &mut server);
    assert_eq!(server.handshake(), Ok(false));
    pass(&mut server, &mut client);
    assert_eq!(client.handshake(), Ok(true));
    let mut wire = encrypted(&mut client, &[7; RECORD_TEXT + 100]);
    // The last record is not complete yet.
    let rest = wire.split_off(wire.len() - 110);
    let mut room = server.room(wire.len());
    room.extend_from_slice(&wire);
    server.add(room);
    assert_eq!(server.handshake(), Ok(true));
    let mut text = BytesMut::with_capacity(RECORD_TEXT);
    server.take_text(&mut text);
    assert!(text == [7; RECORD_TEXT][..] && server.text_len() == 0);
    assert_eq!(decrypted(&mut server, &rest), Ok(vec![7; 100]));
}

/// Watches `RECORDS_MAX` in `negotiation.rs`: a client could make the server look at the same records again and again.
#[test]
fn a_handshake_has_a_limited_number_of_records() {
    let mut server = TlsSession::server(Arc::clone(&CONFIGS.0)).expect("a server");
    let mut receive = |byte: u8| {
        let mut room = server.room(6);
        room.extend_from_slice(&[22, 3, 1, 0, 1, byte]);
        server.add(room);
        server.handshake()
    };
    // The beginning of a long message, a byte at a time.
    for byte in [1, 0, 0xff, 0xff].into_iter().chain([0; 996]) {
        assert_eq!(receive(byte), Ok(false));
    }
    assert!(receive(0).is_err_and(|error| error.to_string().contains("more than 1000 records")));
}

/// Returns the bytes that a side has for the network.
pub(super) fn wire_of(side: &mut TlsSession) -> Vec<u8> {
    side.take_unsent().make_contiguous().concat()
}

/// Encrypts all of a text on one side. Returns the bytes for the network.
pub(super) fn encrypted(side: &mut TlsSession, text: &[u8]) -> Vec<u8> {
    let mut parts = VecDeque::from([Bytes::copy_from_slice(text)]);
    while !parts.is_empty() {
        side.encrypt(&mut parts).expect("the connection is open");
    }
    wire_of(side)
}

/// Gives bytes to a side. Returns the plain text in them.
pub(super) fn decrypted(side: &mut TlsSession, bytes: &[u8]) -> Result<Vec<u8>, Error> {
    let (mut room, mut text) = (side.room(bytes.len()), BytesMut::with_capacity(bytes.len()));
    room.extend_from_slice(bytes);
    side.receive(room, &mut text)?;
    Ok(text.to_vec())
}

#[test]
fn a_piece_is_encrypted_at_a_time() {
    let (mut server, mut client) = connected(&CONFIGS);
    let mut parts = VecDeque::from([Bytes::from(vec![7; PIECE + 10])]);
    server.encrypt(&mut parts).expect("open");
    assert_eq!(parts.iter().map(Bytes::len).sum::<usize>(), 10);
    pass(&mut server, &mut client);
    client.receive(BytesMut::new(), &mut BytesMut::new()).expect("good");
    assert_eq!(client.text_len(), PIECE);
}

#[test]
fn one_read_takes_a_request_with_a_full_batch() {
    let (mut server, mut client) = connected(&CONFIGS);
    let request = encrypted(&mut client, &[7; RECORD_TEXT + 200]);
    assert!(server.room(1).capacity() >= request.len());
    // What has arrived counts, so that a peer cannot make the session hold more and more.
    assert_eq!(decrypted(&mut server, &request[..1000]), Ok(Vec::new()));
    let room = server.room(1).capacity();
    assert!(room >= request.len() - 1000 && room < RECEIVED_ROOM, "{room}");
}

#[test]
fn all_bytes_are_received_in_the_same_memory() {
    let (mut server, mut client) = connected(&CONFIGS);
    let mut memory = BytesMut::with_capacity(100_000);
    let addresses = memory.as_ptr().addr()..memory.as_ptr().addr() + memory.capacity();
    let mut text = BytesMut::with_capacity(200_000);
    for _ in 0..4 {
        let bytes = encrypted(&mut client, &[7; 50_000]);
        // In the middle of a record.
        for piece in [&bytes[..30_000], &bytes[30_000..]] {
            let mut room = server.room_in(memory, piece.len());
            assert!(addresses.contains(&room.as_ptr().addr()));
            room.extend_from_slice(piece);
            server.receive(room, &mut text).expect("good");
            memory = server.take_memory();
        }
    }
    assert!(text.len() == 200_000 && text.iter().all(|byte| *byte == 7));
}

#[test]
fn new_keys_are_answered_before_the_next_text() {
    let (mut server, mut client) = connected(&CONFIGS);
    let (traffic, unsent) = client.traffic().expect("the handshake is complete");
    traffic.change_key(unsent).expect("TLS 1.3");
    let update = encrypted(&mut client, b"with new keys");
    assert_eq!(decrypted(&mut server, &update), Ok(b"with new keys".to_vec()));
    for text in [&b"answer"[..], b"again"] {
        let answer = encrypted(&mut server, text);
        assert_eq!(decrypted(&mut client, &answer), Ok(text.to_vec()));
        let more = encrypted(&mut client, text);
        assert_eq!(decrypted(&mut server, &more), Ok(text.to_vec()));
    }
}

#[test]
fn an_error_ends_the_session_and_the_peer_is_told() {
    let (mut server, mut client) = connected(&CONFIGS);
    let mut damaged = encrypted(&mut client, b"text");
    *damaged.last_mut().expect("a checksum") ^= 1;
    assert_eq!(decrypted(&mut server, &damaged), Err(Error::DecryptError));
    let good = encrypted(&mut client, b"more");
    assert_eq!(decrypted(&mut server, &good), Err(Error::DecryptError), "nothing after the error counts");
    assert!(server.encrypt(&mut VecDeque::from([Bytes::from_static(b"a")])).is_err());
    assert!(!server.has_record(), "what cannot be decrypted is not kept");
    let alert = wire_of(&mut server);
    assert!(matches!(decrypted(&mut client, &alert), Err(Error::AlertReceived(_))));
}

#[test]
fn the_end_is_told_once() {
    let (mut server, mut client) = connected(&CONFIGS);
    client.close();
    client.close();
    let end = wire_of(&mut client);
    assert_eq!(server.has_ended(), Ok(false));
    assert_eq!(decrypted(&mut server, &end), Ok(Vec::new()));
    assert_eq!(server.has_ended(), Ok(true));
    let answer = encrypted(&mut server, b"late answer");
    assert_eq!(decrypted(&mut client, &answer), Ok(b"late answer".to_vec()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn any_split_of_the_bytes_gives_the_same_text(
        sizes in vec(0..40_000_usize, 1..6),
        cuts in vec(1..20_000_usize, 1..20),
        rooms in vec(1..40_000_usize, 1..10),
        is_old in any::<bool>(),
    ) {
        let (mut server, mut client) = connected(if is_old { &TLS_1_2 } else { &CONFIGS });
        let text: Vec<u8> = (0..sizes.iter().sum::<usize>()).map(|at| (at % 251) as u8).collect();
        let mut rest = Bytes::from(text.clone());
        let mut parts: VecDeque<Bytes> = sizes.iter().map(|size| rest.split_to(*size)).collect();
        client.encrypt(&mut parts).expect("open");
        prop_assert!(parts.is_empty());
        let wire = wire_of(&mut client);
        let added = wire.len() - text.len();
        let records = text.len().div_ceil(RECORD_TEXT);
        prop_assert!((records * ADDED_MIN..=records * ADDED_MAX).contains(&added), "{records} records add {added}");

        let (mut got, mut at) = (Vec::new(), 0);
        for (cut, room) in cuts.iter().cycle().zip(rooms.iter().cycle()) {
            if at == wire.len() {
                break;
            }
            // A reader that waits for the whole rest must not wait for more than comes.
            prop_assert!(server.missing(text.len() - got.len()) <= wire.len() - at);
            let piece = &wire[at..wire.len().min(at + cut)];
            at += piece.len();
            let (mut bytes, mut target) = (server.room(piece.len()), BytesMut::with_capacity(*room));
            bytes.extend_from_slice(piece);
            server.receive(bytes, &mut target).expect("good");
            while !target.is_empty() {
                got.extend_from_slice(&target);
                target.clear();
                server.take_text(&mut target);
            }
        }
        prop_assert_eq!(got, text);
    }

    /// All connections of a core encrypt in the same memory.
    #[test]
    fn what_was_not_sent_stays_while_others_send(
        turns in vec((0..2_usize, 1..30_000_usize, 0..40_000_usize), 1..9),
    ) {
        let mut connections = [connected(&CONFIGS), connected(&CONFIGS)];
        let (mut texts, mut wires) = ([0; 2], [Vec::<u8>::new(), Vec::new()]);
        // At the end, both send the rest.
        for (of, len, mut sent) in turns.into_iter().chain([(0, 1, usize::MAX), (1, 1, usize::MAX)]) {
            let server = &mut connections[of].0;
            server.encrypt(&mut VecDeque::from([Bytes::from(vec![7; len])])).expect("open");
            texts[of] += len;
            let mut unsent = server.take_unsent();
            while let Some(first) = unsent.front_mut()
                && sent > 0
            {
                let piece = first.split_to(first.len().min(sent));
                sent -= piece.len();
                wires[of].extend_from_slice(&piece);
                if first.is_empty() {
                    unsent.pop_front();
                }
            }
            server.put_back(unsent);
        }
        for (((_, client), wire), len) in connections.iter_mut().zip(&wires).zip(texts) {
            prop_assert!(decrypted(client, wire) == Ok(vec![7; len]));
        }
    }

    #[test]
    fn the_text_before_a_damaged_record_counts_and_nothing_behind_it(
        len in 1..100_000_usize,
        place in any::<usize>(),
        cuts in vec(1..40_000_usize, 1..10),
        room in 1..40_000_usize,
        is_old in any::<bool>(),
    ) {
        let (mut server, mut client) = connected(if is_old { &TLS_1_2 } else { &CONFIGS });
        let text: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
        let mut wire = encrypted(&mut client, &text);
        let record_len = RECORD_TEXT + (wire.len() - len) / len.div_ceil(RECORD_TEXT);
        let place = place % wire.len();
        let good = place / record_len;
        // Not in the header: with another length, the server might only wait for the rest of the record.
        wire[place.max(good * record_len + HEADER)] ^= 1;

        let (mut got, mut result, mut rest) = (Vec::new(), Ok(()), &wire[..]);
        for cut in cuts.iter().cycle() {
            if rest.is_empty() {
                break;
            }
            let (piece, later) = rest.split_at(rest.len().min(*cut));
            rest = later;
            let (mut bytes, mut target) = (server.room(piece.len()), BytesMut::with_capacity(room));
            bytes.extend_from_slice(piece);
            result = server.receive(bytes, &mut target);
            while !target.is_empty() {
                got.extend_from_slice(&target);
                target.clear();
                server.take_text(&mut target);
            }
        }
        prop_assert_eq!(result, Err(Error::DecryptError));
        prop_assert!(got == text[..good * RECORD_TEXT], "{} bytes before record {good}", got.len());
        let alert = wire_of(&mut server);
        prop_assert!(matches!(decrypted(&mut client, &alert), Err(Error::AlertReceived(_))));
    }
}
