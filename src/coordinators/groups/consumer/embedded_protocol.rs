//! Converts the assignments that members of the classic protocol exchange through the coordinator, which have topic names,
//! from and to those of the group, which have topic ids.

use super::super::assignor::Assignment;
use super::super::coordinator::Topics;
use bytes::Bytes;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::consumer_protocol;
use std::sync::Arc;

pub(super) use consumer_protocol::{Subscription, decode_assignment};

/// Encodes an assignment for a member that uses this version.
pub(super) fn encode_assignment(assignment: &Assignment, version: i16, topics: &dyn Topics) -> Bytes {
    let named: Vec<(Arc<str>, &[i32])> =
        assignment.topics().filter_map(|(id, partitions)| Some((topics.by_id(id)?.name, partitions))).collect();
    consumer_protocol::encode_assignment(&named, version)
}

/// Converts topic names to ids. Deleted topics are left out.
pub(super) fn to_assignment(partitions: &[(Arc<str>, Vec<i32>)], topics: &dyn Topics) -> Assignment {
    let known = |(name, partitions): &(Arc<str>, Vec<i32>)| Some((topics.by_name(name)?.id, partitions.clone()));
    Assignment::from_parts(partitions.iter().filter_map(known).collect::<Vec<(TopicId, Vec<i32>)>>())
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::test_bed::TestTopics;
    use super::*;
    use bytes::{BufMut, BytesMut};
    use coreline_formats::protocol::codec::text;
    use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition as Assigned;
    use kafka_protocol::messages::consumer_protocol_subscription::TopicPartition as Owned;
    use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicName};
    use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
    use proptest::prelude::*;

    pub(in super::super) fn subscription_bytes(version: i16, topics: &[&str], owned: &[(&str, &[i32])]) -> Bytes {
        let owned = owned.iter().map(|(topic, partitions)| {
            Owned::default().with_topic(TopicName(text(topic))).with_partitions(partitions.to_vec())
        });
        let message = ConsumerProtocolSubscription::default()
            .with_topics(topics.iter().map(|t| text(t)).collect())
            .with_owned_partitions(if version >= 1 { owned.collect() } else { Vec::new() });
        let mut buf = BytesMut::new();
        buf.put_i16(version);
        message.encode(&mut buf, version).unwrap();
        buf.freeze()
    }

    #[test]
    fn subscriptions_of_every_version() {
        for version in 0..=3 {
            let bytes = subscription_bytes(version, &["t", "u"], &[("t", &[0, 2])]);
            let read = Subscription::decode(&bytes).unwrap();
            let owned = if version >= 1 { vec![(Arc::from("t"), vec![0, 2])] } else { Vec::new() };
            assert_eq!((read.version, read.owned), (version, owned));
            assert_eq!(read.topics, [Arc::from("t"), Arc::from("u")]);
            for end in 0..bytes.len() {
                assert!(Subscription::decode(&bytes[..end]).is_err(), "cut at {end}");
            }
        }
    }

    #[test]
    fn assignments_match_the_codec() {
        let mut topics = TestTopics::default();
        let t = topics.set("t", 3);
        let assignment = Assignment::from_parts([(t, vec![0, 2]), (TopicId::default(), vec![1])]);
        for version in 0..=4 {
            let mut bytes = encode_assignment(&assignment, version, &topics);
            let (named, has_data) = decode_assignment(&bytes).unwrap();
            assert_eq!(
                to_assignment(&named, &topics),
                Assignment::from_parts([(t, vec![0, 2])]),
                "deleted topics are left out"
            );
            assert!(!has_data);
            let written = bytes.split_to(2);
            assert_eq!(written[..], version.min(3).to_be_bytes());
            let read = ConsumerProtocolAssignment::decode(&mut bytes, version.min(3)).unwrap();
            let topic = TopicName(StrBytes::from_static_str("t"));
            assert_eq!(read.assigned_partitions, [Assigned::default().with_topic(topic).with_partitions(vec![0, 2])]);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = Subscription::decode(&bytes);
            let _ = decode_assignment(&bytes);
        }
    }
}
