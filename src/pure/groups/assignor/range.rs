//! The range assignor. It splits each topic into consecutive ranges, one for each subscriber. The order of the members
//! is the same for all topics, so a member gets the same partition numbers of co-partitioned topics. Static members
//! come first, ordered by instance id: they keep their ranges when they rejoin with another member id.

use super::{Assignment, Member};
use crate::groups::Topic;
use crate::ids::TopicId;
use std::collections::BTreeMap;

/// A topic whose partitions are being assigned.
struct TopicSplit {
    id: TopicId,
    partitions: i32,
    subscribers: i32,
    /// Number of subscribers that have got their range.
    assigned_ranges: i32,
}

pub(super) fn assign(members: &[Member<'_>], topics: &BTreeMap<TopicId, Topic>) -> Vec<Assignment> {
    let mut splits: Vec<TopicSplit> = topics
        .values()
        .map(|t| TopicSplit { id: t.id, partitions: t.partitions.max(0), subscribers: 0, assigned_ranges: 0 })
        .collect();
    // Look up topics once for each distinct subscription, not for each member.
    let mut places: BTreeMap<&[TopicId], Vec<usize>> = BTreeMap::new();
    for member in members {
        let of_member = places.entry(member.topics).or_insert_with(|| {
            let known = |topic: &TopicId| splits.binary_search_by_key(topic, |d| d.id).ok();
            member.topics.iter().filter_map(known).collect()
        });
        for place in of_member {
            splits[*place].subscribers += 1;
        }
    }
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|i| {
        let member = &members[*i];
        (member.instance.is_none(), member.instance.unwrap_or(member.id), member.id)
    });
    let mut assigned = vec![Assignment::EMPTY; members.len()];
    for i in order {
        let mut ranges = Vec::new();
        for place in &places[members[i].topics] {
            let topic = &mut splits[*place];
            let range = range_of(topic.partitions, topic.subscribers, topic.assigned_ranges);
            topic.assigned_ranges += 1;
            if !range.is_empty() {
                ranges.push((topic.id, range.collect()));
            }
        }
        assigned[i] = Assignment::from_parts(ranges);
    }
    assigned
}

/// The range of the subscriber number `place`. The first `partitions % subscribers` subscribers get one partition more.
fn range_of(partitions: i32, subscribers: i32, place: i32) -> std::ops::Range<i32> {
    let (quota, extra) = (partitions / subscribers, partitions % subscribers);
    let start = place * quota + place.min(extra);
    start..start + quota + i32::from(place < extra)
}
