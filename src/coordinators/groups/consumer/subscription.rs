//! Subscriptions of a consumer group: the subscribed topics, and the hash that detects changed topics.

use super::super::Topic;
use super::super::coordinator::Topics;
use super::member::MemberInfo;
use super::state::ConsumerGroup;
use coreline_formats::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// Version of the topic hash (KIP-1101).
const TOPIC_HASH_MAGIC: u8 = 0;

/// Kafka's `computeTopicHash`: XXH3 over id, name, partitions and racks.
pub(in crate::groups) fn topic_hash(topic: &Topic) -> i64 {
    let (high, low) = topic.id.0.as_u64_pair();
    let mut bytes = Vec::with_capacity(64 + 4 * topic.partitions.max(0) as usize);
    bytes.push(TOPIC_HASH_MAGIC);
    bytes.extend_from_slice(&high.to_le_bytes());
    bytes.extend_from_slice(&low.to_le_bytes());
    hash_text(&mut bytes, &topic.name);
    bytes.extend_from_slice(&topic.partitions.to_le_bytes());
    for partition in 0..topic.partitions {
        bytes.extend_from_slice(&partition.to_le_bytes());
        let mut racks: Vec<&Arc<str>> = topic.racks.get(partition as usize).into_iter().flatten().collect();
        racks.sort_unstable();
        for rack in racks {
            let length = rack.encode_utf16().count() as i32;
            bytes.extend_from_slice(&length.to_le_bytes());
            hash_text(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes) as i64
}

/// Appends UTF-16 code units and their number, little-endian, like Kafka's hash library.
fn hash_text(bytes: &mut Vec<u8>, text: &str) {
    let mut units = 0_i32;
    for unit in text.encode_utf16() {
        bytes.extend_from_slice(&unit.to_le_bytes());
        units += 1;
    }
    bytes.extend_from_slice(&units.to_le_bytes());
}

/// Kafka's `computeGroupHash`: XXH3 over the topic hashes, in the order of the topic names; 0 without topics.
pub(in crate::groups) fn group_hash(topic_hashes: impl IntoIterator<Item = i64>) -> i64 {
    let bytes: Vec<u8> = topic_hashes.into_iter().flat_map(i64::to_le_bytes).collect();
    if bytes.is_empty() { 0 } else { XxHash3_64::oneshot(&bytes) as i64 }
}

/// Identifies a subscription within a group. Lists are compared by address: most equal lists are shared, and a
/// duplicate only costs some time.
type SubscriptionKey<'a> = (*const Arc<str>, Option<&'a Arc<str>>);

impl ConsumerGroup {
    /// The names in a list, and those that match an expression.
    fn names<'a>(&'a self, topics: &'a [Arc<str>], regex: Option<&Arc<str>>) -> impl Iterator<Item = &'a Arc<str>> {
        topics.iter().chain(regex.and_then(|regex| self.regexes.get(regex)).into_iter().flat_map(|t| t.iter()))
    }

    /// All subscribed names, including those of topics that do not exist.
    pub(in crate::groups) fn subscribed_names(&self) -> BTreeSet<&Arc<str>> {
        let mut names = BTreeSet::new();
        let mut seen: BTreeSet<SubscriptionKey<'_>> = BTreeSet::new();
        for member in self.members.values() {
            let MemberInfo { topics, .. } = &member.info;
            let regex = member.info.regex();
            if seen.insert((topics.as_ptr(), regex)) {
                names.extend(self.names(topics, regex));
            }
        }
        names
    }

    /// True if a member is subscribed to the topic.
    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        self.members.values().any(|m| m.info.topics.binary_search_by(|name| (**name).cmp(topic)).is_ok())
            || self.regexes.values().any(|topics| topics.binary_search_by(|name| (**name).cmp(topic)).is_ok())
    }

    /// The hash of the subscribed topics' current metadata.
    pub(super) fn compute_hash(&self, topics: &dyn Topics) -> i64 {
        group_hash(self.subscribed_names().into_iter().filter_map(|name| topics.by_name(name)).map(|t| topic_hash(&t)))
    }

    /// Ids of the topics that a member is subscribed to, ascending.
    pub(super) fn subscribed_ids(&self, member: &str, topics: &dyn Topics) -> Vec<TopicId> {
        let Some(member) = self.members.get(member) else { return Vec::new() };
        let names = self.names(&member.info.topics, member.info.regex());
        let mut ids: Vec<TopicId> = names.filter_map(|name| topics.id_of(name)).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// The subscribed topics that exist, and for each member, in order, the ids of its subscribed topics.
    pub(super) fn resolve_subscriptions(&self, topics: &dyn Topics) -> (BTreeMap<TopicId, Topic>, Vec<Arc<[TopicId]>>) {
        let mut known: BTreeMap<&Arc<str>, Option<TopicId>> = BTreeMap::new();
        let mut found = BTreeMap::new();
        let mut lists: BTreeMap<SubscriptionKey<'_>, Arc<[TopicId]>> = BTreeMap::new();
        let mut of_members = Vec::with_capacity(self.members.len());
        for member in self.members.values() {
            let subscribed = &member.info.topics;
            let regex = member.info.regex();
            let list = lists.entry((subscribed.as_ptr(), regex)).or_insert_with(|| {
                let mut ids = Vec::new();
                for name in self.names(subscribed, regex) {
                    let id = known.entry(name).or_insert_with(|| {
                        let topic = topics.by_name(name)?;
                        let id = topic.id;
                        found.insert(id, topic);
                        Some(id)
                    });
                    ids.extend(*id);
                }
                ids.sort_unstable();
                ids.dedup();
                Arc::from(ids)
            });
            of_members.push(list.clone());
        }
        (found, of_members)
    }
}
