//! CompactTopic, an API of Coreline's own: `coreline log compact` starts a compaction and follows its progress.
//!
//! ```text
//! request  v0:  topic string, partitions [int32] (empty: all), begin bool
//! response v0:  error int16, message nullable string, partitions [index int32, error int16, message nullable string,
//!               pending bool, start int64, compacted end int64, end int64], journals int8
//! ```

use super::own_api_codec::{Field, Result, encoded_as_fields, own_api};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};

/// How the line about backups begins, among the copies that a compaction does not reach.
pub const COPY_IN_BACKUPS: &str = "the backups";
/// The same for backups that the cluster no longer takes, and therefore cannot renew.
pub const COPY_IN_DISABLED_BACKUPS: &str = "disabled backups";

/// Starts a compaction, or asks for its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactTopicRequest {
    /// The topic's name.
    pub topic: String,
    /// The partitions; empty for all.
    pub partitions: Vec<i32>,
    /// True to start a compaction, false to only ask for the progress.
    pub begin: bool,
}

/// The progress of each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactTopicResponse {
    /// Kafka's error code for the whole request.
    pub error_code: i16,
    /// The error in words. Without one: the copies that the compaction does not reach, one on each line.
    pub error_message: Option<String>,
    /// The partitions that were asked for.
    pub partitions: Vec<CompactedPartition>,
    /// The broker overwrites all its journals whenever a compaction begins.
    pub journals: JournalErasure,
}

/// How far the overwriting of a journal is. The greatest value stands for several journals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum JournalErasure {
    /// The response lacks the field: release 0.5.0 does not overwrite its journals.
    #[default]
    Unsupported,
    /// Nothing is left of what it held at the request.
    Done,
    /// It is under way.
    Pending,
    /// The disk is full or has failed, or the broker is shutting down.
    Failing,
}

impl Field for JournalErasure {
    fn size(&self) -> usize {
        1
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        (*self as i8).put(buf)
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        Ok(match if buf.has_remaining() { i8::get(buf)? } else { 0 } {
            0 => Self::Unsupported,
            1 => Self::Done,
            2 => Self::Pending,
            _ => Self::Failing,
        })
    }
}

/// Progress of the compaction of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactedPartition {
    /// The partition's index.
    pub index: i32,
    /// Kafka's error code for this partition.
    pub error_code: i16,
    /// The error in words.
    pub error_message: Option<String>,
    /// True from the request for a compaction until its end.
    pub pending: bool,
    /// The log start offset.
    pub start: i64,
    /// All records before this offset are compacted.
    pub compacted_end: i64,
    /// The high watermark.
    pub end: i64,
}

encoded_as_fields!(CompactTopicRequest { topic, partitions, begin });
encoded_as_fields!(CompactTopicResponse { error_code, error_message, partitions, journals });
encoded_as_fields!(CompactedPartition { index, error_code, error_message, pending, start, compacted_end, end });
own_api!(CompactTopic: CompactTopicRequest => CompactTopicResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let request = CompactTopicRequest { topic: "t".into(), partitions: vec![7], begin: true };
        assert_eq!(encoded(&request)[..], *b"\0\x01t\0\0\0\x01\0\0\0\x07\x01");
        let partition = CompactedPartition {
            index: 5,
            error_code: 6,
            error_message: None,
            pending: true,
            start: 7,
            compacted_end: 8,
            end: 9,
        };
        let response = CompactTopicResponse {
            error_code: 3,
            error_message: Some("no".into()),
            partitions: vec![partition],
            journals: JournalErasure::Pending,
        };
        let head = b"\0\x03\0\x02no\0\0\0\x01\0\0\0\x05\0\x06\xff\xff\x01";
        let offsets = [7_i64, 8, 9].map(i64::to_be_bytes).concat();
        assert_eq!(encoded(&response)[..], [&head[..], &offsets, &[2]].concat());
        let of_0_5 = CompactTopicResponse::decode(&mut Bytes::from([&head[..], &offsets].concat()), 0);
        assert_eq!(of_0_5.expect("valid").journals, JournalErasure::Unsupported);
    }

    proptest! {
        #[test]
        fn messages_survive_a_round_trip(
            topic in ".{0,20}", partitions in prop::collection::vec(any::<i32>(), 0..9), begin: bool,
            code: i16, message in prop::option::of(".{0,9}"), numbers: [i64; 3],
        ) {
            let request = CompactTopicRequest { topic, partitions, begin };
            prop_assert_eq!(round_trip(&request), request);
            let [start, compacted_end, end] = numbers;
            let partition = CompactedPartition {
                index: 5, error_code: code, error_message: message.clone(), pending: begin, start, compacted_end, end,
            };
            let response =
                CompactTopicResponse { error_code: code, error_message: message, partitions: vec![partition; 2], journals: JournalErasure::Failing };
            prop_assert_eq!(round_trip(&response), response);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let _ = CompactTopicRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = CompactTopicResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
