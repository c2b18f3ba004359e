//! What the members of a classic group tell each other through their coordinator, and the range assignor of its leader.

use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::protocol::wire::{DecodeError, Reader, put_length, put_string};
use std::collections::BTreeMap;

/// Partitions by topic.
pub type Assignment = BTreeMap<String, Vec<i32>>;

/// Encodes a ConsumerProtocolSubscription, version 0.
#[must_use]
pub fn subscription(topics: &[String], user_data: Option<&[u8]>) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    put_length(&mut bytes, false, topics.len());
    topics.iter().for_each(|topic| put_string(&mut bytes, false, topic));
    bytes.put_i32(user_data.map_or(-1, |data| data.len() as i32));
    bytes.put_slice(user_data.unwrap_or_default());
    bytes.freeze()
}

/// Decodes the topics of a ConsumerProtocolSubscription of any version: later versions only add fields at the end.
/// Returns no topics if the bytes are something else.
pub(super) fn subscribed(bytes: &[u8]) -> Vec<String> {
    let read = || -> Result<_, DecodeError> {
        let mut r = Reader::new(bytes);
        r.i16("version")?;
        let count = r.array(false, "topics")?;
        (0..count).map(|_| r.string(false, "topic").map(str::to_owned)).collect()
    };
    read().unwrap_or_default()
}

/// Encodes a ConsumerProtocolAssignment, version 0.
pub(super) fn encoded(assignment: &Assignment) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    put_length(&mut bytes, false, assignment.len());
    for (topic, partitions) in assignment {
        put_string(&mut bytes, false, topic);
        put_length(&mut bytes, false, partitions.len());
        partitions.iter().for_each(|p| bytes.put_i32(*p));
    }
    bytes.put_i32(-1);
    bytes.freeze()
}

/// Decodes the assignment of a member of a classic group; empty if the bytes, which any client may have written, are not a
/// ConsumerProtocolAssignment.
#[must_use]
pub fn classic_assignment(bytes: &[u8]) -> Assignment {
    let read = || -> Result<_, DecodeError> {
        let mut r = Reader::new(bytes);
        r.i16("version")?;
        let count = r.array(false, "topics")?;
        (0..count).map(|_| Ok((r.string(false, "topic")?.to_owned(), r.i32s(false, "partitions")?))).collect()
    };
    read().unwrap_or_default()
}

/// Assigns partitions like Kafka's range assignor: each subscribed member gets a range of a topic's partitions. If they
/// do not divide evenly, the first members get one more.
pub(super) fn range(
    members: &BTreeMap<String, Vec<String>>,
    counts: &BTreeMap<String, i32>,
) -> BTreeMap<String, Assignment> {
    let mut all: BTreeMap<String, Assignment> = members.keys().map(|id| (id.clone(), Assignment::new())).collect();
    for (topic, count) in counts {
        let wanting: Vec<&String> =
            members.iter().filter(|(_, topics)| topics.contains(topic)).map(|(id, _)| id).collect();
        let of = i32::try_from(wanting.len()).unwrap_or(i32::MAX);
        let mut next = 0;
        for (number, id) in (0..).zip(wanting) {
            let share = count / of + i32::from(number < count % of);
            if share > 0 {
                let assignment = all.get_mut(id).expect("every member is there");
                assignment.insert(topic.clone(), (next..next + share).collect());
            }
            next += share;
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic_name;
    use kafka_protocol::messages::ConsumerProtocolAssignment;
    use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition as Assigned;
    use kafka_protocol::protocol::Encodable;

    #[test]
    fn range_assigns_like_kafka() {
        let of = |list: &[(&str, &[&str])]| -> BTreeMap<String, Vec<String>> {
            list.iter().map(|(id, t)| ((*id).to_owned(), t.iter().map(|t| (*t).to_owned()).collect())).collect()
        };
        let counts = BTreeMap::from([("t".to_owned(), 5), ("u".to_owned(), 1), ("gone".to_owned(), 0)]);
        let members = of(&[("a", &["t", "u"]), ("b", &["t", "gone"]), ("c", &["u"]), ("d", &[])]);
        let found = range(&members, &counts);
        let show = |id: &str| found[id].iter().map(|(t, p)| format!("{t}{p:?}")).collect::<Vec<_>>().join(" ");
        assert_eq!([show("a"), show("b"), show("c"), show("d")], ["t[0, 1, 2] u[0]", "t[3, 4]", "", ""]);
    }

    #[test]
    fn subscriptions_and_assignments_survive_encoding() {
        for topics in [vec![], vec!["topic".to_owned()], vec!["a".to_owned(), "b".to_owned()]] {
            assert_eq!(subscribed(&subscription(&topics, None)), topics);
        }
        for other in [&b""[..], b"\0", b"\0\x01\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\0\x09abc"] {
            assert!(subscribed(other).is_empty());
        }
        let assignment = Assignment::from([("t".to_owned(), vec![0, 4]), ("u".to_owned(), vec![7])]);
        assert_eq!(classic_assignment(&encoded(&assignment)), assignment);
    }

    #[test]
    fn a_consumer_protocol_assignment_is_decoded() {
        let topic = Assigned::default().with_topic(topic_name("a")).with_partitions(vec![0, 2]);
        let mut bytes = BytesMut::new();
        bytes.put_i16(1);
        ConsumerProtocolAssignment::default()
            .with_assigned_partitions(vec![topic])
            .encode(&mut bytes, 1)
            .expect("encodes");
        assert_eq!(classic_assignment(&bytes), BTreeMap::from([("a".to_owned(), vec![0, 2])]));
        for other in [&b""[..], b"\0", b"\0\x01\x7f\xff\xff\xff", b"connect"] {
            assert_eq!(classic_assignment(other), BTreeMap::new());
        }
    }
}
