//! MovePartition, an API of Coreline's own: `coreline partition` lists which core owns each partition, and moves one.
//!
//! ```text
//! request  v0:  topic nullable string (null: all), partition int32 (-1: all), to core int32 (-1: only list)
//! response v0:  error int16, message nullable string, cores int32, partitions [topic string, index int32, core int32]
//! ```
//! Cores are counted from 0 among those that the broker runs on.

use super::own_api_codec::{encoded_as_fields, own_api};

/// Asks where partitions are, or moves one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovePartitionRequest {
    /// The topic's name; `None` for all topics.
    pub topic: Option<String>,
    /// The partition; -1 for all.
    pub partition: i32,
    /// The core to move it to; -1 to only list.
    pub to_core: i32,
}

/// The partitions and their cores, after the move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovePartitionResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The error in words.
    pub error_message: Option<String>,
    /// Number of cores that the broker runs on.
    pub cores: i32,
    /// The partitions that were asked for.
    pub partitions: Vec<PlacedPartition>,
}

/// A partition and its core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacedPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub index: i32,
    /// The core that owns the partition.
    pub core: i32,
}

encoded_as_fields!(MovePartitionRequest { topic, partition, to_core });
encoded_as_fields!(MovePartitionResponse { error_code, error_message, cores, partitions });
encoded_as_fields!(PlacedPartition { topic, index, core });
own_api!(MovePartition: MovePartitionRequest => MovePartitionResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let request = MovePartitionRequest { topic: None, partition: -1, to_core: 2 };
        assert_eq!(encoded(&request)[..], *b"\xff\xff\xff\xff\xff\xff\0\0\0\x02");
        let response = MovePartitionResponse {
            error_code: 3,
            error_message: Some("no".into()),
            cores: 4,
            partitions: vec![PlacedPartition { topic: "t".into(), index: 5, core: 6 }],
        };
        let expected = b"\0\x03\0\x02no\0\0\0\x04\0\0\0\x01\0\x01t\0\0\0\x05\0\0\0\x06";
        assert_eq!(encoded(&response)[..], expected[..]);
    }

    proptest! {
        #[test]
        fn messages_survive_a_round_trip(
            topic in prop::option::of(".{0,20}"), numbers: [i32; 4], code: i16, message in prop::option::of(".{0,9}"),
        ) {
            let [partition, to_core, index, core] = numbers;
            let request = MovePartitionRequest { topic: topic.clone(), partition, to_core };
            prop_assert_eq!(round_trip(&request), request);
            let placed = PlacedPartition { topic: topic.unwrap_or_default(), index, core };
            let response = MovePartitionResponse {
                error_code: code, error_message: message, cores: partition, partitions: vec![placed; 2],
            };
            prop_assert_eq!(round_trip(&response), response);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let _ = MovePartitionRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = MovePartitionResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
