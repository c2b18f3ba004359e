//! DescribeShareGroupOffsets, versions 0 and 1. Version 1 adds the lag (KIP-1226).
//!
//! Coreline adds the tagged field [`BACKLOG_TAG`], which Kafka and earlier releases skip. At the end of a request, it is empty and asks
//! for the backlog. In a partition of the response, it has the age of the oldest unfinished record in milliseconds, as an int64.

use super::fetch::put_error;
use crate::error_code::CommandError;
use crate::ids::TopicId;
use crate::protocol::frame::{Request, ResponseFrame, begin_response, finish_response};
use crate::protocol::schema;
use crate::protocol::wire::{DecodeError, Reader, put_length, put_no_tags, put_string, put_varint};
use bytes::BufMut;

/// The tag of the backlog. Kafka counts its own tags from 0.
pub const BACKLOG_TAG: u32 = 10_000;

/// A group that a request names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedGroup {
    /// The group's id.
    pub id: String,
    /// Topic names with partitions; `None` for all of the group.
    pub topics: Option<Vec<(String, Vec<i32>)>>,
    /// True if the leaders are to look for the oldest unfinished records, and to count only what their logs still have.
    pub with_backlog: bool,
}

/// The state of one share-partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOffset {
    /// The partition's index.
    pub index: i32,
    /// The share-partition start offset; -1 if there is none.
    pub start_offset: i64,
    /// The leader epoch in which the state was written.
    pub leader_epoch: i32,
    /// The number of unfinished records; -1 if unknown.
    pub lag: i64,
    /// The age of the oldest unfinished record; 0 without one, and `None` if it is unknown or was not asked for.
    pub age_ms: Option<i64>,
    /// The error of this partition.
    pub error: Option<CommandError>,
}

/// The share-partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOffsets {
    /// The topic's name.
    pub name: String,
    /// The topic's id; zero if the client must not know it or the topic does not exist.
    pub id: TopicId,
    /// The partitions.
    pub partitions: Vec<PartitionOffset>,
}

/// The id of a group, and its topics or its error.
pub type GroupOffsets = (String, Result<Vec<TopicOffsets>, CommandError>);

/// Reads a request.
///
/// # Errors
/// A body that does not match the schema.
pub fn parse(request: &Request, body: &[u8]) -> Result<Vec<WantedGroup>, DecodeError> {
    schema::check(request.api.schema, request.header.api_version, true, body)?;
    let r = &mut Reader::new(body);
    let mut groups = r.structs("groups", |r| {
        let id = r.string(true, "group id")?.to_owned();
        let topic = |r: &mut Reader<'_>| Ok((r.string(true, "topic name")?.to_owned(), r.i32s(true, "partitions")?));
        Ok(WantedGroup { id, topics: r.nullable_structs("topics", topic)?, with_backlog: false })
    })?;
    let mut with_backlog = false;
    r.tags(|tag, _| {
        with_backlog |= tag == BACKLOG_TAG;
        Ok(())
    })?;
    groups.iter_mut().for_each(|group| group.with_backlog = with_backlog);
    Ok(groups)
}

/// Encodes the response to `request`.
pub fn encode(request: &Request, groups: &[GroupOffsets]) -> ResponseFrame {
    let version = request.response_version();
    let mut response = begin_response(request.api, version, request.header.correlation_id, 128);
    let buf = &mut response;
    buf.put_i32(0); // throttle time
    put_length(buf, true, groups.len());
    for (id, topics) in groups {
        put_string(buf, true, id);
        put_length(buf, true, topics.as_ref().map_or(0, Vec::len));
        for topic in topics.iter().flatten() {
            put_string(buf, true, &topic.name);
            buf.put_slice(topic.id.0.as_bytes());
            put_length(buf, true, topic.partitions.len());
            for partition in &topic.partitions {
                buf.put_i32(partition.index);
                buf.put_i64(partition.start_offset);
                buf.put_i32(partition.leader_epoch);
                if version >= 1 {
                    buf.put_i64(partition.lag);
                }
                put_error(buf, partition.error.as_ref());
                put_varint(buf, u32::from(partition.age_ms.is_some()));
                if let Some(age_ms) = partition.age_ms {
                    put_varint(buf, BACKLOG_TAG);
                    put_varint(buf, 8);
                    buf.put_i64(age_ms);
                }
            }
            put_no_tags(buf, true);
        }
        put_error(buf, topics.as_ref().err());
        put_no_tags(buf, true);
    }
    put_no_tags(buf, true);
    finish_response(buf, 0);
    ResponseFrame::single(response.freeze())
}
