//! Whoever asks for descriptions gets one of each thing, however often the request names it. A few megabytes can name
//! something a million times, and what is known of it may be long: all answers together would fill the memory.

use kafka_protocol::messages::TopicName;
use std::collections::{HashMap, HashSet};
use std::hash::Hash;

/// Removes the items whose name an earlier one has.
pub(in crate::handlers) fn remove_repeated<T, K: Eq + Hash>(items: &mut Vec<T>, name: impl Fn(&T) -> K) {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(name(item)));
}

/// The partitions that a request has named so far.
#[derive(Default)]
pub(in crate::handlers) struct NamedPartitions(HashMap<TopicName, HashSet<i32>>);

impl NamedPartitions {
    /// Removes the partitions of a topic that were named before. Returns false if no other ones are left.
    pub(in crate::handlers) fn keep_new(&mut self, topic: &TopicName, partitions: &mut Vec<i32>) -> bool {
        let (asked, seen) = (partitions.len(), self.0.entry(topic.clone()).or_default());
        partitions.retain(|index| seen.insert(*index));
        asked == 0 || !partitions.is_empty()
    }
}
