//! The range assignor. It splits each topic into consecutive ranges, one for each subscriber. The order of the members
//! is the same for all topics, so a member gets the same partition numbers of co-partitioned topics. Static members
//! come first, ordered by instance id: they keep their ranges when they rejoin with another member id.

use super::classes::{Class, classes};
use super::{Assignment, Member};
use crate::groups::Topic;
use coreline_formats::cold::Order;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::consumer_protocol::range_of;
use std::collections::BTreeMap;

pub(super) fn assign(members: &[Member<'_>], topics: &BTreeMap<TopicId, Topic>) -> Vec<Assignment> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.order_by_key(|i| {
        let member = &members[*i];
        (member.instance.is_none(), member.instance.unwrap_or(member.id), member.id)
    });
    let mut ranks = vec![0; members.len()];
    for (rank, member) in order.into_iter().enumerate() {
        ranks[member] = rank;
    }
    let mut ranges = vec![Vec::new(); members.len()];
    for Class { topics, mut subscribers } in classes(members, topics) {
        subscribers.order_by_key(|member| ranks[*member]);
        let count = i32::try_from(subscribers.len()).expect("group.consumer.max.size has 31 bits");
        for topic in topics {
            // Subscribers beyond the number of partitions get nothing, and cost nothing.
            for (place, member) in (0..topic.partitions).zip(&subscribers) {
                ranges[*member].push((topic.id, range_of(topic.partitions, count, place).collect()));
            }
        }
    }
    ranges.into_iter().map(Assignment::from_parts).collect()
}
