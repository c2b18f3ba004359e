//! ConsumerProtocolSubscription and ConsumerProtocolAssignment, the messages that members of the classic protocol exchange
//! through the coordinator, and the ranges of the range assignor. Later versions of the messages only append fields.

use super::wire::{DecodeError, Reader, put_length, put_string};
use bytes::{BufMut, Bytes, BytesMut};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The highest known version of both messages, and the highest that is written.
const VERSION_MAX: i16 = 3;

/// Partitions by topic name.
pub type PartitionsByName = Vec<(Arc<str>, Vec<i32>)>;

/// The subscription of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// The version of the message.
    pub version: i16,
    /// The subscribed topics.
    pub topics: Vec<Arc<str>>,
    /// Partitions that the member owns. Members without cooperative rebalancing revoke all partitions before they join.
    pub owned: PartitionsByName,
    /// The rack of the member.
    pub rack: Option<Arc<str>>,
}

impl Subscription {
    /// Decodes a subscription of any version.
    ///
    /// # Errors
    /// The bytes are something else.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let r = &mut Reader::new(bytes);
        let version = version(r)?;
        let count = r.array(false, "topics")?;
        let topics = (0..count).map(|_| r.string(false, "topic").map(Arc::from)).collect::<Result<_, _>>()?;
        r.nullable_bytes(false, "user data")?;
        let owned = if version >= 1 { partitions(r)? } else { Vec::new() };
        if version >= 2 {
            r.i32("generation")?;
        }
        let rack = if version >= 3 { r.nullable_string(false, "rack")?.map(Arc::from) } else { None };
        Ok(Self { version, topics, owned, rack })
    }
}

/// Decodes an assignment by a leader. Returns its partitions, and whether it has user data, which only the assignor
/// understands.
///
/// # Errors
/// The bytes are something else.
pub fn decode_assignment(bytes: &[u8]) -> Result<(PartitionsByName, bool), DecodeError> {
    let r = &mut Reader::new(bytes);
    version(r)?;
    let partitions = partitions(r)?;
    let user_data = r.nullable_bytes(false, "user data")?;
    Ok((partitions, user_data.is_some_and(|range| !range.is_empty())))
}

/// Reads only the partitions of an assignment; `None` if the bytes do not begin like one.
pub fn assigned_partitions(bytes: &[u8]) -> Option<PartitionsByName> {
    let r = &mut Reader::new(bytes);
    version(r).and_then(|_| partitions(r)).ok()
}

/// Encodes an assignment for a member that uses this version.
pub fn encode_assignment(named: &[(Arc<str>, impl AsRef<[i32]>)], version: i16) -> Bytes {
    let mut buf = BytesMut::new();
    buf.put_i16(version.min(VERSION_MAX));
    put_length(&mut buf, false, named.len());
    for (name, partitions) in named {
        put_string(&mut buf, false, name);
        put_length(&mut buf, false, partitions.as_ref().len());
        partitions.as_ref().iter().for_each(|partition| buf.put_i32(*partition));
    }
    // No user data.
    buf.put_i32(-1);
    buf.freeze()
}

/// Encodes a ConsumerProtocolSubscription, version 0.
pub fn subscription(topics: &[String], user_data: Option<&[u8]>) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    put_length(&mut bytes, false, topics.len());
    topics.iter().for_each(|topic| put_string(&mut bytes, false, topic));
    bytes.put_i32(user_data.map_or(-1, |data| data.len() as i32));
    bytes.put_slice(user_data.unwrap_or_default());
    bytes.freeze()
}

/// Adds the topics of a subscription to `topics`. Returns `None` if the bytes do not begin like one.
pub fn subscription_topics(metadata: &[u8], topics: &mut BTreeSet<Arc<str>>) -> Option<()> {
    let mut reader = Reader::new(metadata);
    reader.i16("version").ok().filter(|version| *version >= 0)?;
    for _ in 0..reader.array(false, "topics").ok()? {
        topics.insert(Arc::from(reader.string(false, "topic").ok()?));
    }
    Some(())
}

/// The range of the subscriber number `place`. The first `partitions % subscribers` subscribers get one partition more.
pub fn range_of(partitions: i32, subscribers: i32, place: i32) -> std::ops::Range<i32> {
    let (quota, extra) = (partitions / subscribers, partitions % subscribers);
    let start = place * quota + place.min(extra);
    start..start + quota + i32::from(place < extra)
}

fn version(r: &mut Reader<'_>) -> Result<i16, DecodeError> {
    r.i16("version").map(|version| version.max(0))
}

fn partitions(r: &mut Reader<'_>) -> Result<PartitionsByName, DecodeError> {
    let count = r.array(false, "topics")?;
    let mut all = Vec::new();
    for _ in 0..count {
        let topic = Arc::from(r.string(false, "topic")?);
        all.push((topic, r.i32s(false, "partitions")?));
    }
    Ok(all)
}
