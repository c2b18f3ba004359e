//! Coreline's addition to DescribeShareGroupOffsets: the tagged field [`BACKLOG_TAG`], which Kafka and earlier releases skip.
//!
//! At the end of a request, it is empty and asks for the backlog: the leaders look for the oldest unfinished records, and count only
//! what their logs still have. In a partition of the response, it has the age of the oldest unfinished record in milliseconds, as an
//! int64.

use crate::protocol::codec::text;
use bytes::Bytes;
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition as Partition;

/// The first version with the lag (KIP-1226).
pub const WITH_LAG: i16 = 1;

/// The tag of the backlog. Kafka counts its own tags from 0.
pub(crate) const BACKLOG_TAG: i32 = 10_000;

/// Asks for all share-partitions of a group.
pub fn offsets_of(group: &str) -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(group).into());
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group.with_topics(None)])
}

/// As [`offsets_of`], and asks for the backlog.
pub fn backlog_of(group: &str) -> DescribeShareGroupOffsetsRequest {
    offsets_of(group).with_unknown_tagged_field(BACKLOG_TAG, Bytes::new())
}

/// Returns true if a request asks for the backlog.
pub fn wants_backlog(request: &DescribeShareGroupOffsetsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&BACKLOG_TAG)
}

/// Adds the age of the oldest unfinished record, if it is known.
pub fn with_age_ms(partition: Partition, age_ms: Option<i64>) -> Partition {
    match age_ms {
        Some(age_ms) => partition.with_unknown_tagged_field(BACKLOG_TAG, Bytes::copy_from_slice(&age_ms.to_be_bytes())),
        None => partition,
    }
}

/// Returns the age of the oldest unfinished record; 0 without one, and `None` if it is unknown or was not asked for.
pub fn age_ms(partition: &Partition) -> Option<i64> {
    partition.unknown_tagged_fields.get(&BACKLOG_TAG)?.first_chunk().copied().map(i64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use kafka_protocol::protocol::Encodable;

    fn encoded(message: &impl Encodable) -> BytesMut {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes, WITH_LAG).expect("it encodes");
        bytes
    }

    #[test]
    fn bytes_on_the_wire() {
        assert_eq!(encoded(&offsets_of("g"))[..], *b"\x02\x02g\0\0\0");
        assert_eq!(encoded(&backlog_of("g"))[..], *b"\x02\x02g\0\0\x01\x90\x4e\0");
        assert_eq!([offsets_of("g"), backlog_of("g")].each_ref().map(wants_backlog), [false, true]);
        let partition = with_age_ms(Partition::default(), Some(7));
        assert!(encoded(&partition).ends_with(b"\x01\x90\x4e\x08\0\0\0\0\0\0\0\x07"));
        assert_eq!([partition, with_age_ms(Partition::default(), None)].each_ref().map(age_ms), [Some(7), None]);
    }
}
