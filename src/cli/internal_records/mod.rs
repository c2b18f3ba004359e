//! Records of the internal topics `__consumer_offsets` and `__transaction_state` as JSON, in the format of Kafka's
//! tools.
//!
//! `schemas` has the fields of each record, and `decoder` makes JSON of bytes by such a schema.

mod decoder;
mod schemas;

use coreline_formats::protocol::wire::DecodeError;
use decoder::{Reader, decode, object, text};
use schemas::{ASSIGNMENT, RecordType, SUBSCRIPTION};

/// The internal topic that records come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InternalTopic {
    /// `__consumer_offsets`.
    Offsets,
    /// `__transaction_state`.
    Transactions,
}

/// Key and value of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Decoded {
    /// The type of the record.
    pub kind: i16,
    /// The key as JSON.
    pub key: String,
    /// The value's version, and the value as JSON; `None` for a tombstone.
    pub value: Option<(i16, String)>,
}

/// The reason why a record has no JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Undecoded {
    /// The type of the record is unknown.
    Type(i16),
    /// The version of the value is unknown, or the bytes do not follow the schema.
    Bytes(String),
}

impl From<DecodeError> for Undecoded {
    fn from(error: DecodeError) -> Self {
        Self::Bytes(error.to_string())
    }
}

fn type_of(topic: InternalTopic, kind: i16) -> Result<&'static RecordType, Undecoded> {
    let types = match topic {
        InternalTopic::Offsets => schemas::OFFSETS,
        InternalTopic::Transactions => schemas::TRANSACTIONS,
    };
    types.iter().find(|t| t.kind == kind).ok_or(Undecoded::Type(kind))
}

/// Decodes a record. With `embedded`, subscriptions and assignments of consumers are JSON, too, instead of base64.
pub(super) fn record(
    topic: InternalTopic,
    key: &[u8],
    value: Option<&[u8]>,
    embedded: bool,
) -> Result<Decoded, Undecoded> {
    let mut reader = Reader::new(key);
    let kind = reader.i16("type")?;
    let record_type = type_of(topic, kind)?;
    let key = decode(&mut reader, record_type.key, 0, i16::MAX)?.json();
    let Some(value) = value else { return Ok(Decoded { kind, key, value: None }) };
    let mut reader = Reader::new(value);
    let version = reader.i16("version")?;
    if !(0..=record_type.version_max).contains(&version) {
        let why = format!("Unknown version {version} of the value, {} is the highest", record_type.version_max);
        return Err(Undecoded::Bytes(why));
    }
    let mut found = decode(&mut reader, record_type.value, version, record_type.flexible_from)?;
    if embedded && found.get("protocolType").as_deref() == Some("\"consumer\"") {
        found.replace_bytes("subscription", |bytes| embedded_json(bytes, SUBSCRIPTION));
        found.replace_bytes("assignment", |bytes| embedded_json(bytes, ASSIGNMENT));
    }
    Ok(Decoded { kind, key, value: Some((version, found.json())) })
}

/// Decodes a message of the consumer protocol. Later versions only add fields at the end.
fn embedded_json(bytes: &[u8], schema: schemas::Schema) -> Option<String> {
    const VERSION_MAX: i16 = 3;
    let mut reader = Reader::new(bytes);
    let version = reader.i16("version").ok().filter(|version| *version >= 0)?;
    decode(&mut reader, schema, version.min(VERSION_MAX), i16::MAX).ok().map(|found| found.json())
}

impl Decoded {
    /// Formats the record as `kafka-console-consumer` prints it.
    pub(super) fn line(&self) -> String {
        let value = self.value.as_ref().map_or_else(
            || "null".to_owned(),
            |(version, data)| object(&[("version", version.to_string()), ("data", data.clone())]),
        );
        let key = object(&[("type", self.kind.to_string()), ("data", self.key.clone())]);
        object(&[("key", key), ("value", value)])
    }

    /// Formats key and value as `kafka-dump-log` prints them.
    pub(super) fn key_and_payload(&self) -> (String, String) {
        let key = object(&[("type", text(&self.kind.to_string())), ("data", self.key.clone())]);
        let payload = self.value.as_ref().map_or_else(
            || "<DELETE>".to_owned(),
            |(version, data)| object(&[("version", text(&version.to_string())), ("data", data.clone())]),
        );
        (key, payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_coordinators::groups::records::{GroupMetadataValue, Key, MemberMetadata, OffsetCommitValue};
    use coreline_coordinators::transactions::records as transactions;
    use coreline_coordinators::transactions::transaction::{State, Transaction};
    use coreline_formats::ids::{ProducerId, TopicId};
    use proptest::prelude::*;
    use std::collections::BTreeSet;
    use uuid::Uuid;

    fn offsets(key: &Key, value: &[u8]) -> Decoded {
        record(InternalTopic::Offsets, &key.encode(), Some(value), true).expect("our own record")
    }

    #[test]
    fn committed_offsets_have_kafkas_json() {
        let key = Key::OffsetCommit { group: "g".into(), topic: "t".into(), partition: 2 };
        let mut value = OffsetCommitValue {
            offset: 7,
            leader_epoch: 3,
            metadata: "m\"".into(),
            commit_timestamp_ms: 5,
            expire_timestamp_ms: -1,
            topic_id: TopicId(Uuid::from_u128(1)),
            is_copy: false,
        };
        let (key_text, payload) = offsets(&key, &value.encode()).key_and_payload();
        assert_eq!(key_text, r#"{"type":"1","data":{"group":"g","topic":"t","partition":2}}"#);
        let expected = r#"{"version":"4","data":{"offset":7,"leaderEpoch":3,"metadata":"m\"","commitTimestamp":5,"topicId":"AAAAAAAAAAAAAAAAAAAAAQ"}}"#;
        assert_eq!(payload, expected);
        value.expire_timestamp_ms = 9;
        let line = offsets(&key, &value.encode()).line();
        let expected = r#"{"key":{"type":1,"data":{"group":"g","topic":"t","partition":2}},"value":{"version":1,"data":{"offset":7,"metadata":"m\"","commitTimestamp":5,"expireTimestamp":9}}}"#;
        assert_eq!(line, expected);
        let tombstone = record(InternalTopic::Offsets, &key.encode(), None, true).expect("our own record");
        assert_eq!(tombstone.key_and_payload().1, "<DELETE>");
        assert!(tombstone.line().ends_with(r#","value":null}"#));
    }

    #[test]
    fn members_of_groups_show_their_subscription() {
        let member = MemberMetadata {
            member_id: "m".into(),
            client_id: "c".into(),
            client_host: "/h".into(),
            rebalance_timeout_ms: 1,
            session_timeout_ms: 2,
            // Version 0, topics [t], no user data.
            subscription: (&b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"[..]).into(),
            assignment: (&b"?"[..]).into(),
            ..MemberMetadata::default()
        };
        let value = GroupMetadataValue {
            protocol_type: "consumer".into(),
            generation: 1,
            current_state_timestamp_ms: 8,
            members: vec![member],
            ..GroupMetadataValue::default()
        };
        let (_, payload) = offsets(&Key::GroupMetadata { group: "g".into() }, &value.encode()).key_and_payload();
        let expected = r#"{"version":"3","data":{"protocolType":"consumer","generation":1,"protocol":null,"leader":null,"currentStateTimestamp":8,"members":[{"memberId":"m","groupInstanceId":null,"clientId":"c","clientHost":"/h","rebalanceTimeout":1,"sessionTimeout":2,"subscription":{"topics":["t"],"userData":null},"assignment":"Pw=="}]}}"#;
        assert_eq!(payload, expected);
    }

    #[test]
    fn transactions_have_kafkas_json() {
        let mut txn = Transaction::new(ProducerId(4), 60_000, 5);
        let json = |txn: &Transaction| {
            let bytes = transactions::encode(txn);
            record(InternalTopic::Transactions, &transactions::key("x"), Some(&bytes), true).expect("our own").line()
        };
        let empty = json(&txn);
        assert!(
            empty.starts_with(
                r#"{"key":{"type":0,"data":{"transactionalId":"x"}},"value":{"version":1,"data":{"producerId":4,"#
            ),
            "{empty}"
        );
        assert!(empty.contains(r#""transactionStatus":0,"transactionPartitions":null,"#), "{empty}");
        txn.state = State::Ongoing;
        txn.previous_id = ProducerId(3);
        txn.client_version = 2;
        txn.partitions.insert("t".into(), BTreeSet::from([0, 2]));
        let ongoing = json(&txn);
        assert!(ongoing.contains(r#""producerId":4,"previousProducerId":3,"producerEpoch":"#), "{ongoing}");
        assert!(ongoing.contains(r#""transactionPartitions":[{"topic":"t","partitionIds":[0,2]}],"#), "{ongoing}");
        assert!(ongoing.ends_with(r#","clientTransactionVersion":2}}}"#), "{ongoing}");
    }

    #[test]
    fn unknown_records_say_why() {
        let of =
            |key: &[u8], value: &[u8]| record(InternalTopic::Offsets, key, Some(value), false).expect_err("unknown");
        assert_eq!(of(&[0, 77], &[]), Undecoded::Type(77));
        let key = Key::GroupMetadata { group: "g".into() }.encode();
        assert!(matches!(of(&key, &[0, 9]), Undecoded::Bytes(why) if why.contains("version 9")));
        assert!(matches!(of(&key, &[0, 3, 0]), Undecoded::Bytes(_)));
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_or_refused(
            kind in 0_u8..18,
            key in prop::collection::vec(any::<u8>(), 0..20),
            version in 0_u8..6,
            value in prop::collection::vec(any::<u8>(), 0..60),
        ) {
            let key = [&[0, kind], &key[..]].concat();
            let value = [&[0, version], &value[..]].concat();
            for topic in [InternalTopic::Offsets, InternalTopic::Transactions] {
                if let Ok(found) = record(topic, &key, Some(&value), true) {
                    serde_json::from_str::<serde_json::Value>(&found.line()).expect("JSON");
                }
            }
        }
    }
}
