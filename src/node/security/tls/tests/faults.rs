//! What a peer may not do after a handshake, and what it is told then; and how long a key is used.

use super::sessions::{TLS_1_2, decrypted, encrypted, wire_of};
use crate::security::tls::TlsSession;
use crate::security::tls::fuzz::{CONFIGS, Configs, connected, pass};
use crate::security::tls::records::{RECORD_TEXT, record_len};
use bytes::{Bytes, BytesMut};
use rustls::{AlertDescription, ContentType, Error, HandshakeType, InvalidMessage, PeerMisbehaved};
use std::collections::VecDeque;

/// The types of records.
const CHANGE_CIPHER: u8 = 20;
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const TEXT: u8 = 23;
/// In TLS 1.3, the type follows the text. With this one, the text can bring another type, and padding.
const NO_TYPE: u8 = 0;

const UNEXPECTED: Option<AlertDescription> = Some(AlertDescription::UnexpectedMessage);

/// Records, each with its type and its text.
type Records<'a> = &'a [(u8, &'a [u8])];

const EMPTY: (u8, &[u8]) = (TEXT, &[]);
/// The one that Java sends before it closes.
const WARNING: (u8, &[u8]) = (ALERT, &[1, 90]);
/// The beginning of another handshake.
const HELLO: (u8, &[u8]) = (HANDSHAKE, &[1, 0, 0, 0]);

/// The text that a server finds in records, or its error; and the alert that the client gets.
type Outcome = (Result<Vec<u8>, Error>, Option<AlertDescription>);

/// Returns the alert that a side has for its peer, if there is one.
fn alert(from: &mut TlsSession, to: &mut TlsSession) -> Option<AlertDescription> {
    pass(from, to);
    match to.receive(BytesMut::new(), &mut BytesMut::new()) {
        Ok(()) => None,
        Err(Error::AlertReceived(alert)) => Some(alert),
        Err(error) => panic!("no alert: {error}"),
    }
}

/// Lets a client send records.
fn after(configs: &Configs, records: Records<'_>) -> Outcome {
    let (mut server, mut client) = connected(configs);
    let (traffic, unsent) = client.traffic().expect("the handshake is complete");
    for (kind, text) in records {
        traffic.send(ContentType::from(*kind), text, unsent);
    }
    let wire = wire_of(&mut client);
    let result = decrypted(&mut server, &wire);
    (result, alert(&mut server, &mut client))
}

fn good(text: &[u8]) -> Outcome {
    (Ok(text.to_vec()), None)
}

fn unexpected(kind: u8) -> Error {
    Error::InappropriateMessage { expect_types: vec![ContentType::ApplicationData], got_type: ContentType::from(kind) }
}

#[test]
fn a_peer_of_tls_1_3_is_told_its_fault() {
    let message = |kind: u8| Error::InappropriateHandshakeMessage {
        expect_types: vec![HandshakeType::KeyUpdate],
        got_type: HandshakeType::from(kind),
    };
    let long = vec![b'a'; RECORD_TEXT + 1];
    let padded = [&long[1..], &[TEXT]].concat();
    let refusal = Error::AlertReceived(AlertDescription::HandshakeFailure);
    let table: [(Records<'_>, Error, Option<AlertDescription>); 18] = [
        (&[(NO_TYPE, &[0, 0])], PeerMisbehaved::IllegalTlsInnerPlaintext.into(), UNEXPECTED),
        (&[(CHANGE_CIPHER, &[1])], unexpected(CHANGE_CIPHER), UNEXPECTED),
        (&[(99, &[1])], unexpected(99), UNEXPECTED),
        (&[(TEXT, &long)], Error::PeerSentOversizedRecord, Some(AlertDescription::RecordOverflow)),
        (&[(NO_TYPE, &padded)], Error::PeerSentOversizedRecord, Some(AlertDescription::RecordOverflow)),
        (&[EMPTY; 33], PeerMisbehaved::TooManyEmptyFragments.into(), UNEXPECTED),
        (&[(ALERT, &[])], InvalidMessage::InvalidEmptyPayload.into(), UNEXPECTED),
        (&[(HANDSHAKE, &[])], InvalidMessage::InvalidEmptyPayload.into(), UNEXPECTED),
        // Two alerts in one record, and too many warnings.
        (&[(ALERT, &[1, 90, 1, 0])], InvalidMessage::TrailingData("Alert").into(), Some(AlertDescription::DecodeError)),
        (&[WARNING; 5], PeerMisbehaved::TooManyWarningAlertsReceived.into(), UNEXPECTED),
        // An error has no answer. It is one even if it calls itself a warning.
        (&[(ALERT, &[2, 40])], refusal.clone(), None),
        (&[(ALERT, &[1, 40])], refusal, None),
        // A new key: not a valid one; with a further message after it; with text in the middle.
        (
            &[(HANDSHAKE, &[24, 0, 0, 1, 2])],
            InvalidMessage::InvalidKeyUpdate.into(),
            Some(AlertDescription::IllegalParameter),
        ),
        (&[(HANDSHAKE, &[24, 0, 0, 1, 0, 24])], PeerMisbehaved::KeyEpochWithPendingFragment.into(), UNEXPECTED),
        (
            &[(HANDSHAKE, &[24, 0, 0]), (TEXT, b"a")],
            PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into(),
            UNEXPECTED,
        ),
        // Another handshake; a ticket, which only servers send; and more than any message has.
        (&[HELLO], message(1), UNEXPECTED),
        (&[(HANDSHAKE, &[4, 0, 0, 0])], message(4), UNEXPECTED),
        (
            &[(HANDSHAKE, &[4, 1, 0, 0])],
            InvalidMessage::HandshakePayloadTooLarge.into(),
            Some(AlertDescription::DecodeError),
        ),
    ];
    for (records, error, alert) in table {
        assert_eq!(after(&CONFIGS, records), (Err(error), alert));
    }
}

#[test]
fn a_peer_of_tls_1_2_is_told_its_fault() {
    let long = vec![b'a'; RECORD_TEXT + 1];
    let table: [(Records<'_>, Error, Option<AlertDescription>); 7] = [
        (&[(CHANGE_CIPHER, &[1])], unexpected(CHANGE_CIPHER), UNEXPECTED),
        (&[(99, &[1])], unexpected(99), UNEXPECTED),
        (&[(TEXT, &long)], Error::PeerSentOversizedRecord, Some(AlertDescription::RecordOverflow)),
        (&[(HANDSHAKE, &[24, 0, 0, 1, 0])], unexpected(HANDSHAKE), UNEXPECTED),
        // Requests for another handshake: the first one is refused by a warning.
        (&[HELLO; 2], PeerMisbehaved::TooManyRenegotiationRequests.into(), UNEXPECTED),
        (&[WARNING; 5], PeerMisbehaved::TooManyWarningAlertsReceived.into(), UNEXPECTED),
        (&[(ALERT, &[2, 40])], Error::AlertReceived(AlertDescription::HandshakeFailure), None),
    ];
    for (records, error, alert) in table {
        assert_eq!(after(&TLS_1_2, records), (Err(error), alert));
    }
}

#[test]
fn what_is_odd_but_allowed_does_no_harm() {
    // Padding; some records without text; a warning that Java sends; and a new key in two parts.
    assert_eq!(after(&CONFIGS, &[(NO_TYPE, b"text\x17\0\0")]), good(b"text"));
    let late = [vec![EMPTY; 32], vec![WARNING, (TEXT, &b"text"[..])]].concat();
    assert_eq!(after(&CONFIGS, &late), good(b"text"));
    assert_eq!(after(&CONFIGS, &[(TEXT, b"text"), (HANDSHAKE, &[24, 0]), (HANDSHAKE, &[0, 1, 1])]), good(b"text"));
    // Nothing counts after the end.
    assert_eq!(after(&CONFIGS, &[(TEXT, b"text"), (ALERT, &[1, 0]), (99, b"more")]), good(b"text"));
    assert_eq!(after(&TLS_1_2, &[HELLO, (TEXT, b"text")]), good(b"text"));
}

/// Five bytes are enough to see it: nobody waits for the rest of such a record.
#[test]
fn a_wrong_header_is_noticed_before_the_record_is_there() {
    let version: Error = InvalidMessage::UnknownProtocolVersion.into();
    let table = [
        (&CONFIGS, [TEXT, 2, 0, 0, 100], version.clone()),
        (&TLS_1_2, [TEXT, 2, 0, 0, 100], version),
        (&CONFIGS, [TEXT, 3, 3, 0xff, 0xff], Error::PeerSentOversizedRecord),
        (&TLS_1_2, [TEXT, 3, 3, 0xff, 0xff], Error::PeerSentOversizedRecord),
        // In TLS 1.3, this is an alert that nobody has encrypted.
        (&CONFIGS, [ALERT, 3, 3, 0, 2], unexpected(ALERT)),
        // The peer may change ciphers only before the end of the handshake.
        (&CONFIGS, [CHANGE_CIPHER, 3, 3, 0, 1], unexpected(CHANGE_CIPHER)),
        (&TLS_1_2, [99, 3, 3, 0, 2], unexpected(99)),
        (&CONFIGS, [TEXT, 3, 3, 0, 0], Error::DecryptError),
        (&TLS_1_2, [TEXT, 3, 3, 0, 0], Error::DecryptError),
    ];
    for (configs, header, error) in table {
        let (mut server, mut client) = connected(configs);
        assert_eq!(decrypted(&mut server, &header[..4]), Ok(Vec::new()));
        assert_eq!(decrypted(&mut server, &header[4..]), Err(error), "{header:?}");
        assert!(alert(&mut server, &mut client).is_some());
    }
}

#[test]
fn new_keys_without_text_between_them_have_a_limit() {
    for (count, is_good) in [(32, true), (33, false)] {
        let (mut server, mut client) = connected(&CONFIGS);
        for _ in 0..count {
            let (traffic, unsent) = client.traffic().expect("the handshake is complete");
            traffic.change_key(unsent).expect("TLS 1.3");
        }
        // The server answers all of them at once.
        let received = decrypted(&mut server, &encrypted(&mut client, b"text"));
        assert_eq!(received.is_ok(), is_good, "{received:?}");
        if is_good {
            assert_eq!(records(&encrypted(&mut server, b"answer")), 2);
        }
    }
}

/// Returns the number of records in these bytes.
fn records(mut wire: &[u8]) -> usize {
    let mut count = 0;
    while let Some(len) = record_len(wire) {
        wire = &wire[len..];
        count += 1;
    }
    count
}

#[test]
fn a_key_is_changed_before_it_is_used_up() {
    let (mut server, mut client) = connected(&CONFIGS);
    client.traffic().expect("the handshake is complete").0.records_max = 5;
    let mut sent = Vec::new();
    for _ in 0..10 {
        let wire = encrypted(&mut client, b"text");
        assert_eq!(decrypted(&mut server, &wire), Ok(b"text".to_vec()));
        sent.push(records(&wire));
    }
    // Each key encrypts four texts, and the message about the next key.
    assert_eq!(sent, [1, 1, 1, 1, 2, 1, 1, 1, 2, 1]);
}

#[test]
fn tls_1_2_ends_when_its_key_is_used_up() {
    let (mut server, mut client) = connected(&TLS_1_2);
    client.traffic().expect("the handshake is complete").0.records_max = 5;
    // The end of the handshake was the first of five.
    let sent = (0..10).take_while(|_| client.encrypt(&mut VecDeque::from([Bytes::from_static(b"a")])).is_ok()).count();
    assert_eq!((sent, client.has_ended()), (4, Err(Error::EncryptError)));
    let wire = wire_of(&mut client);
    assert_eq!(decrypted(&mut server, &wire), Ok(b"aaaa".to_vec()));
    assert_eq!(server.has_ended(), Ok(true));
}
