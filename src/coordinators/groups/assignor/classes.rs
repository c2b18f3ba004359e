//! Groups topics by their subscribers, so that an assignor's work does not grow with the product of members and topics.

use super::Member;
use crate::groups::Topic;
use coreline_formats::cold::Order;
use coreline_formats::ids::TopicId;
use std::collections::BTreeMap;

/// Topics with the same subscribers. If all members subscribe to the same topics, there is one class.
pub(super) struct Class<'a> {
    /// Ascending by id.
    pub(super) topics: Vec<&'a Topic>,
    /// Indexes of the members, ascending. There is at least one.
    pub(super) subscribers: Vec<usize>,
}

/// The classes of all subscribed topics that exist, ordered by the number of subscribers.
pub(super) fn classes<'a>(members: &[Member<'_>], topics: &'a BTreeMap<TopicId, Topic>) -> Vec<Class<'a>> {
    let subscriptions = subscriptions(members);
    let mut subscriptions_of: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (index, (subscribed, _)) in subscriptions.iter().enumerate() {
        for topic in *subscribed {
            subscriptions_of.entry(*topic).or_default().push(index);
        }
    }
    let mut by_subscriptions: BTreeMap<Vec<usize>, Vec<&Topic>> = BTreeMap::new();
    for (id, subscriptions) in subscriptions_of {
        if let Some(topic) = topics.get(&id) {
            by_subscriptions.entry(subscriptions).or_default().push(topic);
        }
    }
    let class = |(indexes, topics): (Vec<usize>, Vec<&'a Topic>)| {
        let mut subscribers: Vec<usize> = indexes.iter().flat_map(|index| &subscriptions[*index].1).copied().collect();
        subscribers.sort_unstable();
        Class { topics, subscribers }
    };
    let mut classes: Vec<Class<'a>> = by_subscriptions.into_iter().map(class).collect();
    classes.order_by_key(|class| (class.subscribers.len(), class.topics[0].id));
    classes
}

/// The subscriptions, each with the indexes of its members. Lists are compared by address, which is much faster than by
/// content: most equal lists are shared, and those that are not still end up in the same classes.
fn subscriptions<'a>(members: &[Member<'a>]) -> Vec<(&'a [TopicId], Vec<usize>)> {
    let mut indexes: BTreeMap<(*const TopicId, usize), usize> = BTreeMap::new();
    let mut subscriptions: Vec<(&[TopicId], Vec<usize>)> = Vec::new();
    for (member, Member { topics, .. }) in members.iter().enumerate() {
        let index = *indexes.entry((topics.as_ptr(), topics.len())).or_insert_with(|| {
            subscriptions.push((topics, Vec::new()));
            subscriptions.len() - 1
        });
        subscriptions[index].1.push(member);
    }
    subscriptions
}
