//! The messages of Kafka 4.3 and 4.4 that the codec crate lacks. The functions also accept the older versions of their API.
//!
//! | message | new |
//! | --- | --- |
//! | ApiVersions 5 | the cluster and the node that the client expects (KIP-1242) |
//! | TxnOffsetCommit 6 | topic ids instead of names (KIP-1319) |
//! | DescribeLogDirs 5 | whether a directory is cordoned (KIP-1066) |
//! | DeleteGroups 3 | an error message for each group |
//! | UnregisterController 0 | the whole API |

use super::codec::{self, LastArray, text};
use super::frame::{Request, ResponseFrame};
use super::schema;
use super::wire::{DecodeError, Reader, put_length, put_no_tags};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, DeleteGroupsResponse, DescribeLogDirsResponse, GroupId, TransactionalId,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::Encodable;
use kafka_protocol::protocol::buf::ByteBufMut;
use uuid::Uuid;

/// The first version of TxnOffsetCommit that names topics by id.
pub const TXN_OFFSETS_BY_TOPIC_ID: i16 = 6;

/// The node to which a client believes that it has connected. A client sends both fields or neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedNode {
    /// The id of the cluster.
    pub cluster_id: Option<String>,
    /// The id of the node.
    pub node_id: Option<i32>,
}

fn checked<'a>(request: &Request, body: &'a [u8]) -> Result<Reader<'a>, DecodeError> {
    schema::check(request.api.schema, request.header.api_version, true, body)?;
    Ok(Reader::new(body))
}

/// Decodes an ApiVersions request.
///
/// # Errors
/// A body that does not match the version's schema.
pub fn parse_api_versions(request: &Request, body: &[u8]) -> Result<(ApiVersionsRequest, ExpectedNode), DecodeError> {
    if request.header.api_version < 5 {
        return Ok((codec::decode(request, Bytes::copy_from_slice(body))?, ExpectedNode::default()));
    }
    let mut r = checked(request, body)?;
    let asked = ApiVersionsRequest::default()
        .with_client_software_name(text(r.string(true, "client_software_name")?))
        .with_client_software_version(text(r.string(true, "client_software_version")?));
    let cluster_id = r.nullable_string(true, "cluster_id")?.map(str::to_owned);
    Ok((asked, ExpectedNode { cluster_id, node_id: Some(r.i32("node_id")?).filter(|id| *id != -1) }))
}

/// Decodes a TxnOffsetCommit request. From version 6 on, its topics have no names, and their ids are returned in the same order.
///
/// # Errors
/// A body that does not match the version's schema.
pub fn parse_txn_offset_commit(
    request: &Request,
    body: &[u8],
) -> Result<(TxnOffsetCommitRequest, Vec<Uuid>), DecodeError> {
    if request.header.api_version < TXN_OFFSETS_BY_TOPIC_ID {
        return Ok((codec::decode(request, Bytes::copy_from_slice(body))?, Vec::new()));
    }
    let mut r = checked(request, body)?;
    let asked = TxnOffsetCommitRequest::default()
        .with_transactional_id(TransactionalId(text(r.string(true, "transactional_id")?)))
        .with_group_id(GroupId(text(r.string(true, "group_id")?)))
        .with_producer_id(r.i64("producer_id")?.into())
        .with_producer_epoch(r.i16("producer_epoch")?)
        .with_generation_id_or_member_epoch(r.i32("generation_id")?)
        .with_member_id(text(r.string(true, "member_id")?))
        .with_group_instance_id(r.nullable_string(true, "group_instance_id")?.map(text));
    let topics = r.structs("topics", |r| {
        let id = r.uuid("topic_id")?;
        let partitions = r.structs("partitions", |r| {
            Ok(TxnOffsetCommitRequestPartition::default()
                .with_partition_index(r.i32("partition_index")?)
                .with_committed_offset(r.i64("committed_offset")?)
                .with_committed_leader_epoch(r.i32("committed_leader_epoch")?)
                .with_committed_metadata(r.nullable_string(true, "committed_metadata")?.map(text)))
        })?;
        Ok((TxnOffsetCommitRequestTopic::default().with_partitions(partitions), id))
    })?;
    let (topics, ids) = topics.into_iter().unzip();
    Ok((asked.with_topics(topics), ids))
}

/// Decodes an UnregisterController request: the id of the controller. Its response has the layout of UnregisterBroker's.
///
/// # Errors
/// A body that does not match the schema.
pub fn parse_unregister_controller(request: &Request, body: &[u8]) -> Result<i32, DecodeError> {
    checked(request, body)?.i32("controller_id")
}

/// Encodes a TxnOffsetCommit response. `ids` are those of its topics, as [`parse_txn_offset_commit`] has returned them.
pub fn encode_txn_offset_commit(
    request: &Request,
    mut response: TxnOffsetCommitResponse,
    ids: &[Uuid],
) -> ResponseFrame {
    if request.header.api_version < TXN_OFFSETS_BY_TOPIC_ID {
        return codec::encode(request, &response);
    }
    let topics = std::mem::take(&mut response.topics).into_iter().zip(ids).map(|(topic, id)| {
        let mut buf = BytesMut::from(&id.as_bytes()[..]);
        put_length(&mut buf, true, topic.partitions.len());
        for partition in topic.partitions {
            buf.put_i32(partition.partition_index);
            buf.put_i16(partition.error_code);
            put_no_tags(&mut buf, true);
        }
        Element(buf)
    });
    with_last_array(request, &response, topics)
}

/// Encodes a DescribeLogDirs response.
pub fn encode_log_dirs(
    request: &Request,
    mut response: DescribeLogDirsResponse,
    is_cordoned: impl Fn(&str) -> bool,
) -> ResponseFrame {
    if request.header.api_version < 5 {
        return codec::encode(request, &response);
    }
    let results = std::mem::take(&mut response.results);
    with_last_array(
        request,
        &response,
        results.iter().map(|dir| Element::extending(dir, 4, is_cordoned(&dir.log_dir).into())),
    )
}

/// Encodes a DeleteGroups response. As in Kafka, the error codes that Coreline returns have no message.
pub fn encode_deleted_groups(request: &Request, mut response: DeleteGroupsResponse) -> ResponseFrame {
    const NULL: u8 = 0;
    if request.header.api_version < 3 {
        return codec::encode(request, &response);
    }
    let results = std::mem::take(&mut response.results);
    with_last_array(request, &response, results.iter().map(|group| Element::extending(group, 2, NULL)))
}

fn with_last_array(
    request: &Request,
    response: &impl Encodable,
    elements: impl Iterator<Item = Element>,
) -> ResponseFrame {
    let mut array = LastArray::default();
    elements.for_each(|element| array.extend(request, &[element]));
    array.end(request, response)
}

/// The encoded fields of a structure, without its tagged fields.
struct Element(BytesMut);

impl Element {
    /// Returns the fields that a structure has in an older version, followed by a field of 1 byte.
    fn extending(older: &impl Encodable, version: i16, field: u8) -> Self {
        let mut buf = BytesMut::new();
        older.encode(&mut buf, version).expect("the structure has only fields of its version");
        // The last byte is the number of tagged fields, 0.
        *buf.last_mut().expect("a flexible version") = field;
        Self(buf)
    }
}

impl Encodable for Element {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, _version: i16) -> Result<(), anyhow::Error> {
        buf.put_slice(&self.0);
        buf.put_u8(0);
        Ok(())
    }

    fn compute_size(&self, _version: i16) -> Result<usize, anyhow::Error> {
        Ok(self.0.len() + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::ApiKey;
    use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
    use proptest::prelude::*;

    fn request(key: ApiKey, version: i16) -> Request {
        let mut frame = BytesMut::new();
        frame.put_i16(key as i16);
        frame.put_i16(version);
        frame.put_slice(&[0, 0, 0, 1, 255, 255, 0]);
        Request::parse(&mut frame).expect("a header")
    }

    #[test]
    fn a_cordoned_directory_is_marked_from_version_5_on() {
        let dir = |name| DescribeLogDirsResult::default().with_log_dir(text(name));
        let encoded = |version| {
            let response = DescribeLogDirsResponse::default().with_results(vec![dir("a"), dir("b")]);
            encode_log_dirs(&request(ApiKey::DescribeLogDirs, version), response, |name| name == "b").into_bytes()
        };
        let fields = |name: u8| [&[0, 0, 2, name, 1][..], &[255; 16]].concat();
        assert!(encoded(4).ends_with(&[&fields(b'a')[..], &[0], &fields(b'b'), &[0, 0]].concat()));
        assert!(encoded(5).ends_with(&[&fields(b'a')[..], &[0, 0], &fields(b'b'), &[1, 0, 0]].concat()));
    }

    proptest! {
        /// Version 6 differs from version 5 only in how it names a topic.
        #[test]
        fn offsets_by_topic_id_are_read_like_those_by_name(member in "[a-z]{0,9}", id: u128, offsets: Vec<(i32, i64)>) {
            let partition = |(index, offset): &(i32, i64)| {
                TxnOffsetCommitRequestPartition::default().with_partition_index(*index).with_committed_offset(*offset)
            };
            let topic = TxnOffsetCommitRequestTopic::default().with_partitions(offsets.iter().map(partition).collect());
            let asked = TxnOffsetCommitRequest::default().with_member_id(text(&member)).with_producer_epoch(3).with_generation_id_or_member_epoch(4);
            let mut named = asked.clone().with_topics(vec![topic.clone()]);
            named.topics[0].name = text("FIFTEEN-LETTERS").into();
            let mut body = BytesMut::new();
            named.encode(&mut body, 5).expect("valid");
            let at = body.windows(15).position(|bytes| bytes == b"FIFTEEN-LETTERS").expect("the name") - 1;
            body[at..at + 16].copy_from_slice(&id.to_be_bytes());
            let parsed = parse_txn_offset_commit(&request(ApiKey::TxnOffsetCommit, 6), &body).expect("valid");
            prop_assert_eq!(parsed, (asked.with_topics(vec![topic]), vec![Uuid::from_u128(id)]));
        }
    }
}
