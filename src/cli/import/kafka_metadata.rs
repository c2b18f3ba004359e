//! What Kafka's metadata log (KRaft) says, as far as an import needs it: topics, settings, and who may do what.
//!
//! ```text
//! record   frame version 1 | number of its type | version of its type | fields, in the protocol's flexible encoding
//! ```

use coreline_cluster::controller::security::{SecurityChange, SecurityImage};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::wire::{DecodeError, Reader};
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::{Acl, Operation, PatternKind, Permission, ResourceKind};
use coreline_security::protocol::ScramHash;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::scram::ScramCredential;
use coreline_security::{Principal, Secret};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

const FRAME_VERSION: u32 = 1;
const TOPIC: u32 = 2;
const PARTITION: u32 = 3;
const CONFIG: u32 = 4;
const PARTITION_CHANGE: u32 = 5;
const REMOVE_TOPIC: u32 = 9;
const DELEGATION_TOKEN: u32 = 10;
const SCRAM_CREDENTIAL: u32 = 11;
const CLIENT_QUOTA: u32 = 14;
const PRODUCER_IDS: u32 = 15;
const ACL: u32 = 18;
const REMOVE_ACL: u32 = 19;
const REMOVE_SCRAM_CREDENTIAL: u32 = 22;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;
const REMOVE_DELEGATION_TOKEN: u32 = 26;
const CLEAR_ELIGIBLE: u32 = 28;

/// The numbers of the kinds of resources that have settings.
pub(super) const OF_TOPIC: i8 = 2;
pub(super) const OF_BROKER: i8 = 4;
pub(super) const OF_CLIENT_METRICS: i8 = 16;
pub(super) const OF_GROUP: i8 = 32;

/// Returns the highest version of a type whose fields are known; `None` for types that are not needed.
const fn version_max(kind: u32) -> Option<u32> {
    match kind {
        PARTITION | PARTITION_CHANGE => Some(2),
        TOPIC
        | CONFIG
        | REMOVE_TOPIC
        | DELEGATION_TOKEN
        | SCRAM_CREDENTIAL
        | CLIENT_QUOTA
        | PRODUCER_IDS
        | ACL
        | REMOVE_ACL
        | REMOVE_SCRAM_CREDENTIAL
        | REMOVE_DELEGATION_TOKEN
        | CLEAR_ELIGIBLE => Some(0),
        _ => None,
    }
}

/// A partition, according to the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KafkaPartition {
    /// Node ids of the brokers that have it.
    pub(super) replicas: Vec<i32>,
    /// Node ids of those in sync.
    isr: Vec<i32>,
    /// Node ids of those that are not in sync, but have everything that was acknowledged (KIP-966).
    eligible: Vec<i32>,
    pub(super) leader_epoch: i32,
}

impl KafkaPartition {
    /// Returns the brokers that have everything that was acknowledged.
    pub(super) fn complete(&self) -> Vec<i32> {
        self.isr.iter().chain(&self.eligible).copied().collect()
    }
}

/// A topic, according to the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KafkaTopic {
    pub(super) name: String,
    pub(super) partitions: BTreeMap<i32, KafkaPartition>,
}

/// Settings by key.
pub(super) type Settings = BTreeMap<String, String>;

/// The state after the last record that was applied.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct KafkaMetadata {
    pub(super) topics: BTreeMap<TopicId, KafkaTopic>,
    /// By kind and name of the resource. The empty name stands for all brokers.
    pub(super) settings: BTreeMap<(i8, String), Settings>,
    /// The lowest producer id that was never handed out.
    pub(super) next_producer_id: i64,
    /// ACLs, users and quotas.
    pub(super) security: SecurityImage,
    /// The same ACLs by id: the records that remove one do not repeat it.
    acls: BTreeMap<Uuid, Acl>,
    /// The ids of delegation tokens, which an import leaves out.
    pub(super) tokens: BTreeSet<String>,
    /// What is wrong with the end of the log, whose last records are then missing.
    pub(super) damage: Option<String>,
    /// Records of a change that takes several batches. They count once its end is in the log.
    waiting: Option<Vec<Vec<u8>>>,
}

impl KafkaMetadata {
    /// Returns the settings of a resource.
    pub(super) fn settings_of(&self, kind: i8, name: &str) -> Settings {
        self.settings.get(&(kind, name.to_owned())).cloned().unwrap_or_default()
    }

    /// Applies a record of the log or of a snapshot. Types that an import does not need change nothing.
    ///
    /// # Errors
    /// A newer Kafka has written the record, or it is damaged.
    pub(super) fn apply(&mut self, record: &[u8]) -> Result<(), Error> {
        let wrong = |error: DecodeError| error.to_string();
        let mut reader = Reader::new(record);
        let frame = reader.varint("frame version").map_err(wrong)?;
        let kind = reader.varint("type").map_err(wrong)?;
        let version = reader.varint("version").map_err(wrong)?;
        if frame != FRAME_VERSION {
            return Err(failure!("a metadata record has frame version {frame}, expected {FRAME_VERSION}"));
        }
        match kind {
            BEGIN_TRANSACTION => self.waiting = Some(Vec::new()),
            ABORT_TRANSACTION => self.waiting = None,
            END_TRANSACTION => {
                let records = self.waiting.take().unwrap_or_default();
                records.iter().try_for_each(|record| self.apply(record))?;
            }
            _ if self.waiting.is_some() => self.waiting.iter_mut().for_each(|all| all.push(record.to_vec())),
            _ => match version_max(kind) {
                Some(max) if version > max => {
                    return Err(failure!(
                        "a metadata record of type {kind} has version {version}, but the highest supported version \
                         is {max}: it was written by a newer Kafka release"
                    ));
                }
                Some(_) => self.change(kind, version, &mut reader, record).map_err(wrong)?,
                None => {}
            },
        }
        Ok(())
    }

    /// Reads the fields of a record, and applies them. `record` is what `r` reads.
    fn change(&mut self, kind: u32, version: u32, r: &mut Reader<'_>, record: &[u8]) -> Result<(), DecodeError> {
        match kind {
            TOPIC => {
                let name = text(r, "topic")?;
                let id = TopicId(r.uuid("topic id")?);
                self.topics.insert(id, KafkaTopic { name, partitions: BTreeMap::new() });
            }
            REMOVE_TOPIC => {
                // No records remove its settings, and the next topic with its name must not get them.
                if let Some(topic) = self.topics.remove(&TopicId(r.uuid("topic id")?)) {
                    self.settings.remove(&(OF_TOPIC, topic.name));
                }
            }
            PARTITION => {
                let (topic, index, partition) = read_partition(r, version)?;
                if let Some(topic) = self.topics.get_mut(&topic) {
                    topic.partitions.insert(index, partition);
                }
            }
            PARTITION_CHANGE => self.change_partition(r)?,
            CLEAR_ELIGIBLE => {
                // Without a name, those of all topics.
                let name = r.string(true, "topic")?;
                for topic in self.topics.values_mut().filter(|topic| name.is_empty() || topic.name == name) {
                    topic.partitions.values_mut().for_each(|partition| partition.eligible.clear());
                }
            }
            CONFIG => {
                let resource = (r.i8("kind of resource")?, text(r, "resource")?);
                let (key, value) = (text(r, "key")?, r.nullable_string(true, "value")?);
                let settings = self.settings.entry(resource).or_default();
                match value {
                    Some(value) => drop(settings.insert(key, value.to_owned())),
                    None => drop(settings.remove(&key)),
                }
            }
            PRODUCER_IDS => {
                r.i32("broker")?;
                r.i64("broker epoch")?;
                self.next_producer_id = r.i64("next producer id")?;
            }
            _ => self.change_security(kind, r, record)?,
        }
        Ok(())
    }

    /// Applies what has changed of a partition: each field is a tagged one.
    fn change_partition(&mut self, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        /// Stands for no change of the leader.
        const SAME: i32 = -2;
        let index = r.i32("partition")?;
        let topic = TopicId(r.uuid("topic id")?);
        let mut unknown = KafkaPartition::default();
        let known = self.topics.get_mut(&topic).and_then(|topic| topic.partitions.get_mut(&index));
        let partition = known.unwrap_or(&mut unknown);
        r.tags(|tag, field| {
            let r = &mut Reader::new(field);
            match tag {
                0 => partition.isr = brokers(r)?,
                1 => {
                    let has_changed = r.i32("leader")? != SAME;
                    partition.leader_epoch = partition.leader_epoch.saturating_add(i32::from(has_changed));
                }
                2 => partition.replicas = brokers(r)?,
                6 => partition.eligible = brokers(r)?,
                _ => {}
            }
            Ok(())
        })
    }

    fn change_security(&mut self, kind: u32, r: &mut Reader<'_>, record: &[u8]) -> Result<(), DecodeError> {
        let change = match kind {
            ACL => {
                let (id, acl) = read_acl(r)?;
                self.acls.insert(id, acl.clone());
                SecurityChange::Acl { acl, exists: true }
            }
            REMOVE_ACL => match self.acls.remove(&r.uuid("ACL")?) {
                Some(acl) => SecurityChange::Acl { acl, exists: false },
                None => return Ok(()),
            },
            SCRAM_CREDENTIAL => {
                let (user, hash) = (text(r, "user")?, known(ScramHash::from_code, r, "mechanism")?);
                let mut bytes = |what: &'static str| -> Result<Vec<u8>, DecodeError> {
                    Ok(record[r.nullable_bytes(true, what)?.unwrap_or(0..0)].to_vec())
                };
                let (salt, stored_key, server_key) = (bytes("salt")?, bytes("stored key")?, bytes("server key")?);
                let (stored_key, server_key) = (Secret::new(stored_key), Secret::new(server_key));
                let iterations = r.i32("iterations")?.unsigned_abs();
                let credential = Some(ScramCredential { salt, stored_key, server_key, iterations });
                SecurityChange::Scram { user, hash, credential }
            }
            REMOVE_SCRAM_CREDENTIAL => {
                let (user, hash) = (text(r, "user")?, known(ScramHash::from_code, r, "mechanism")?);
                SecurityChange::Scram { user, hash, credential: None }
            }
            CLIENT_QUOTA => {
                let (entity, key, limit) = read_quota(r)?;
                SecurityChange::Quota { entity, key, limit }
            }
            _ => return self.change_token(kind, r),
        };
        self.security.apply(&change);
        Ok(())
    }

    fn change_token(&mut self, kind: u32, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        match kind {
            DELEGATION_TOKEN => {
                text(r, "owner")?;
                text(r, "requester")?;
                for _ in 0..r.array(true, "renewers")? {
                    text(r, "renewer")?;
                }
                for what in ["issued", "largest end", "end"] {
                    r.i64(what)?;
                }
                self.tokens.insert(text(r, "token")?);
            }
            REMOVE_DELEGATION_TOKEN => {
                self.tokens.remove(r.string(true, "token")?);
            }
            _ => {}
        }
        Ok(())
    }
}

fn text(r: &mut Reader<'_>, what: &'static str) -> Result<String, DecodeError> {
    r.string(true, what).map(str::to_owned)
}

/// Reads node ids.
fn brokers(r: &mut Reader<'_>) -> Result<Vec<i32>, DecodeError> {
    let count = r.nullable_array(true, "brokers")?.unwrap_or(0);
    (0..count).map(|_| r.i32("broker")).collect()
}

fn read_partition(r: &mut Reader<'_>, version: u32) -> Result<(TopicId, i32, KafkaPartition), DecodeError> {
    let index = r.i32("partition")?;
    let topic = TopicId(r.uuid("topic id")?);
    let (replicas, isr) = (brokers(r)?, brokers(r)?);
    // Those that a reassignment removes, and those that it adds.
    brokers(r)?;
    brokers(r)?;
    r.i32("leader")?;
    let leader_epoch = r.i32("leader epoch")?;
    r.i32("partition epoch")?;
    if version >= 1 {
        for _ in 0..r.array(true, "directories")? {
            r.uuid("directory")?;
        }
    }
    let mut eligible = Vec::new();
    r.tags(|tag, field| {
        if tag == 1 {
            eligible = brokers(&mut Reader::new(field))?;
        }
        Ok(())
    })?;
    Ok((topic, index, KafkaPartition { replicas, isr, eligible, leader_epoch }))
}

/// Reads a value by its number. An unknown one is an error: without it, somebody might get more rights.
fn known<T>(from_code: fn(i8) -> Option<T>, r: &mut Reader<'_>, what: &'static str) -> Result<T, DecodeError> {
    let code = r.i8(what)?;
    from_code(code).ok_or_else(|| DecodeError::Codec(format!("{what} {code} is not known to this version")))
}

fn read_acl(r: &mut Reader<'_>) -> Result<(Uuid, Acl), DecodeError> {
    let id = r.uuid("ACL")?;
    let resource = known(ResourceKind::from_code, r, "kind of resource")?;
    let name = text(r, "resource")?;
    let pattern = known(PatternKind::from_code, r, "kind of pattern")?;
    let principal = r.string(true, "principal")?;
    let principal = Principal::parse(principal)
        .ok_or_else(|| DecodeError::Codec(format!("principal {principal:?}: expected a type and a name")))?;
    let host = text(r, "host")?;
    let operation = known(Operation::from_code, r, "operation")?;
    let permission = known(Permission::from_code, r, "permission")?;
    Ok((id, Acl { resource, pattern, name, principal, host, operation, permission }))
}

fn read_quota(r: &mut Reader<'_>) -> Result<(QuotaEntity, QuotaKey, Option<QuotaLimit>), DecodeError> {
    let mut entity = QuotaEntity::default();
    r.structs("parts of an entity", |r| {
        let kind = r.string(true, "kind of entity")?;
        let name = r.nullable_string(true, "entity")?;
        let part = match kind {
            "user" => &mut entity.user,
            "client-id" => &mut entity.client_id,
            "ip" => &mut entity.ip,
            _ => return Err(DecodeError::Codec(format!("kind {kind:?} of a quota's entity is not known"))),
        };
        *part = Some(name.map_or(EntityPart::Default, |name| EntityPart::Named(name.to_owned())));
        Ok(())
    })?;
    let key = r.string(true, "quota")?;
    let key = QuotaKey::parse(key).ok_or_else(|| DecodeError::Codec(format!("quota {key:?} is not known")))?;
    let (limit, is_removed) = (f64::from_bits(r.i64("value")? as u64), r.u8("removed")? != 0);
    Ok((entity, key, QuotaLimit::new(limit).filter(|_| !is_removed)))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use bytes::{BufMut, BytesMut};
    use coreline_formats::protocol::wire::{put_length, put_nullable_string, put_string, put_varint};
    use proptest::prelude::*;

    /// Encodes a record. `fields` writes all fields, and the number of tagged ones at the end.
    fn record(kind: u32, version: u32, fields: impl FnOnce(&mut BytesMut)) -> Vec<u8> {
        let mut b = BytesMut::new();
        [FRAME_VERSION, kind, version].into_iter().for_each(|number| put_varint(&mut b, number));
        fields(&mut b);
        b.to_vec()
    }

    fn ints(b: &mut BytesMut, numbers: &[i32]) {
        put_length(b, true, numbers.len());
        numbers.iter().for_each(|number| b.put_i32(*number));
    }

    pub(in super::super) fn topic(id: TopicId, name: &str) -> Vec<u8> {
        record(TOPIC, 0, |b| {
            put_string(b, true, name);
            b.put_slice(id.0.as_bytes());
            b.put_u8(0);
        })
    }

    pub(in super::super) fn partition(topic: TopicId, index: i32, replicas: &[i32], isr: &[i32]) -> Vec<u8> {
        record(PARTITION, 2, |b| {
            b.put_i32(index);
            b.put_slice(topic.0.as_bytes());
            let lists: [&[i32]; 4] = [replicas, isr, &[], &[]];
            lists.into_iter().for_each(|brokers| ints(b, brokers));
            // The leader, its epoch, and the epoch of the partition.
            [isr[0], 4, 9].into_iter().for_each(|number| b.put_i32(number));
            // A directory.
            put_length(b, true, 1);
            b.put_slice(&[7; 16]);
            b.put_u8(0);
        })
    }

    pub(in super::super) fn setting(kind: i8, resource: &str, key: &str, value: Option<&str>) -> Vec<u8> {
        record(CONFIG, 0, |b| {
            b.put_i8(kind);
            put_string(b, true, resource);
            put_string(b, true, key);
            put_nullable_string(b, true, value);
            b.put_u8(0);
        })
    }

    /// Encodes a change of a partition: tags, and what is in each field.
    fn change(topic: TopicId, index: i32, fields: &[(u8, &[i32])]) -> Vec<u8> {
        record(PARTITION_CHANGE, 2, |b| {
            b.put_i32(index);
            b.put_slice(topic.0.as_bytes());
            put_varint(b, fields.len() as u32);
            for (tag, numbers) in fields {
                let mut field = BytesMut::new();
                // The leader is a number, the others are lists.
                if *tag == 1 {
                    field.put_i32(numbers[0])
                } else {
                    ints(&mut field, numbers)
                }
                b.put_u8(*tag);
                put_varint(b, field.len() as u32);
                b.put_slice(&field);
            }
        })
    }

    /// Returns the state after these records.
    pub(in super::super) fn applied(records: &[Vec<u8>]) -> KafkaMetadata {
        let mut metadata = KafkaMetadata::default();
        records.iter().for_each(|record| metadata.apply(record).expect("a known record"));
        metadata
    }

    const T: TopicId = TopicId(Uuid::from_u128(7));

    #[test]
    fn topics_partitions_and_settings_follow_the_records() {
        let gone = TopicId(Uuid::from_u128(8));
        let found = applied(&[
            topic(T, "t"),
            partition(T, 0, &[1, 2], &[1, 2]),
            partition(T, 1, &[1, 2], &[1, 2]),
            // The leader has changed to 2, and 1 is only eligible.
            change(T, 1, &[(0, &[2]), (1, &[2]), (6, &[1])]),
            change(T, 1, &[(1, &[-2])]),
            topic(gone, "gone"),
            setting(OF_TOPIC, "gone", "retention.ms", Some("1")),
            record(REMOVE_TOPIC, 0, |b| b.put_slice(gone.0.as_bytes())),
            setting(OF_TOPIC, "t", "retention.ms", Some("5")),
            setting(OF_TOPIC, "t", "segment.ms", Some("6")),
            setting(OF_TOPIC, "t", "segment.ms", None),
            record(PRODUCER_IDS, 0, |b| {
                b.put_i32(1);
                b.put_i64(2);
                b.put_i64(3000);
            }),
        ]);
        assert_eq!(found.topics.keys().collect::<Vec<_>>(), [&T]);
        let partitions = &found.topics[&T].partitions;
        assert_eq!(
            [&partitions[&0], &partitions[&1]].map(|p| (p.complete(), p.leader_epoch)),
            [(vec![1, 2], 4), (vec![2, 1], 5)]
        );
        assert_eq!(found.settings_of(OF_TOPIC, "t"), Settings::from([("retention.ms".to_owned(), "5".to_owned())]));
        assert_eq!((found.settings_of(OF_TOPIC, "u"), found.next_producer_id), (Settings::new(), 3000));
        assert_eq!(found.settings_of(OF_TOPIC, "gone"), Settings::new(), "a new topic may get the name");
    }

    #[test]
    fn replicas_are_eligible_until_kafka_clears_them() {
        let clear = |name: &str| {
            record(CLEAR_ELIGIBLE, 0, |b| {
                put_string(b, true, name);
                b.put_u8(0);
            })
        };
        for (name, complete) in [("u", vec![2, 1]), ("t", vec![2]), ("", vec![2])] {
            let known = [topic(T, "t"), partition(T, 0, &[1, 2], &[2]), change(T, 0, &[(6, &[1])]), clear(name)];
            assert_eq!(applied(&known).topics[&T].partitions[&0].complete(), complete, "{name:?}");
        }
    }

    #[test]
    fn users_acls_and_quotas_follow_the_records() {
        let acl = |id: u8, topic: &str| {
            record(ACL, 0, |b| {
                b.put_slice(&[id; 16]);
                b.put_i8(2);
                put_string(b, true, topic);
                b.put_i8(4);
                put_string(b, true, "User:alice");
                put_string(b, true, "*");
                b.put_slice(&[3, 3, 0]);
            })
        };
        let user = |name: &str| {
            record(SCRAM_CREDENTIAL, 0, |b| {
                put_string(b, true, name);
                b.put_i8(1);
                for bytes in [b"salt", b"skey", b"vkey"] {
                    put_length(b, true, bytes.len());
                    b.put_slice(bytes);
                }
                b.put_i32(4096);
                b.put_u8(0);
            })
        };
        let quota = |limit: f64, is_removed: bool| {
            record(CLIENT_QUOTA, 0, |b| {
                put_length(b, true, 1);
                put_string(b, true, "user");
                put_nullable_string(b, true, None);
                b.put_u8(0);
                put_string(b, true, "producer_byte_rate");
                b.put_f64(limit);
                b.put_slice(&[u8::from(is_removed), 0]);
            })
        };
        let removed_user = record(REMOVE_SCRAM_CREDENTIAL, 0, |b| {
            put_string(b, true, "bob");
            b.put_slice(&[1, 0]);
        });
        let removed_acl = record(REMOVE_ACL, 0, |b| b.put_slice(&[1; 16]));
        let found = applied(&[
            acl(1, "payments"),
            acl(2, "orders"),
            removed_acl,
            user("alice"),
            user("bob"),
            removed_user,
            quota(1024.0, false),
        ]);
        let acls: Vec<_> = found.security.acls.iter().collect();
        let [acl] = acls[..] else { panic!("one ACL is left: {acls:?}") };
        assert_eq!((acl.name.as_str(), acl.pattern), ("orders", PatternKind::Prefixed));
        assert_eq!((&acl.principal, acl.operation), (&Principal::user("alice"), Operation::Read));
        let users: Vec<_> = found.security.scram.iter().collect();
        assert_eq!((users.len(), users[0].0), (1, &("alice".to_owned(), ScramHash::Sha256)));
        let ScramCredential { salt, stored_key, server_key, iterations } = users[0].1;
        assert_eq!((&salt[..], stored_key.expose(), *iterations), (&b"salt"[..], &b"skey"[..], 4096));
        assert_eq!(server_key.expose(), b"vkey");
        let everybody = QuotaEntity { user: Some(EntityPart::Default), ..QuotaEntity::default() };
        let limits = found.security.quotas.of(&everybody).expect("a quota");
        assert_eq!(limits[&QuotaKey::ProducerByteRate], QuotaLimit::new(1024.0).expect("a limit"));
        let found = applied(&[quota(1024.0, false), quota(0.0, true)]);
        assert!(found.security.quotas.is_empty());
    }

    #[test]
    fn a_change_of_several_batches_counts_once_it_has_ended() {
        let mark = |kind| record(kind, 0, |b| b.put_u8(0));
        let names = |records: &[Vec<u8>]| applied(records).topics.len();
        assert_eq!(names(&[mark(BEGIN_TRANSACTION), topic(T, "t")]), 0);
        assert_eq!(names(&[mark(BEGIN_TRANSACTION), topic(T, "t"), mark(ABORT_TRANSACTION)]), 0);
        assert_eq!(names(&[mark(BEGIN_TRANSACTION), topic(T, "t"), mark(END_TRANSACTION)]), 1);
    }

    #[test]
    fn what_is_needed_and_unknown_is_refused() {
        let apply = |record: &[u8]| KafkaMetadata::default().apply(record);
        assert!(apply(&record(PARTITION, 3, |_| {})).is_err_and(|e| e.message().contains("a newer Kafka")));
        assert!(apply(&[2, 2, 0]).is_err_and(|e| e.message().contains("frame version 2")));
        assert!(apply(&record(TOPIC, 0, |_| {})).is_err(), "cut short");
        assert_eq!(apply(&record(99, 7, |b| b.put_u8(1))), Ok(()), "no import needs it");
        let acl = record(ACL, 0, |b| b.put_slice(&[99; 17]));
        assert!(apply(&acl).is_err_and(|e| e.message().contains("kind of resource 99 is not known")));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(
            kind in 0_u32..30,
            version in 0_u32..4,
            fields in prop::collection::vec(any::<u8>(), 0..80),
        ) {
            let mut metadata = applied(&[topic(TopicId::default(), "t")]);
            let _ = metadata.apply(&record(kind, version, |b| b.put_slice(&fields)));
            let _ = metadata.apply(&fields);
        }
    }
}
