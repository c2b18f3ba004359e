//! Server-side assignors (KIP-848). They take the members with their subscriptions and previous target assignments, and
//! return a new target assignment. They are stateless: the same input gives the same output.

mod assignment;
mod classes;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

pub(crate) use assignment::Assignment;

use super::Topic;
use coreline_formats::ids::TopicId;
use std::collections::BTreeMap;

/// Strategy for assigning partitions to members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Assignor {
    /// Balances over all topics together, and moves as few partitions as possible.
    Uniform,
    /// Assigns consecutive partitions of each topic. A member gets the same partitions of all topics: for joins over
    /// co-partitioned topics.
    Range,
}

impl Assignor {
    /// All assignors, in the order of Kafka's default for `group.consumer.assignors`. The first is the default of a
    /// group.
    pub(crate) const ALL: &'static [Self] = &[Self::Uniform, Self::Range];

    /// The name in requests and in `group.consumer.assignors`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The assignor of this name.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|a| a.name() == name)
    }

    /// Assigns the partitions of `topics` to `members`. Returns one assignment for each member, in the order of
    /// `members`.
    ///
    /// Every partition of a topic with at least one subscriber is assigned to exactly one of the subscribers.
    /// Subscribed topics that are missing from `topics` do not exist.
    ///
    /// The work grows as n log n in the number of partitions plus the size of the subscriptions. Members that share one
    /// list of topics count it once.
    pub(crate) fn assign(self, members: &[Member<'_>], topics: &BTreeMap<TopicId, Topic>) -> Vec<Assignment> {
        match self {
            Self::Uniform => uniform::assign(members, topics),
            Self::Range => range::assign(members, topics),
        }
    }
}

/// A member, as an assignor needs it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member<'a> {
    /// Member id, unique.
    pub id: &'a str,
    /// `group.instance.id` of a static member, unique.
    pub instance: Option<&'a str>,
    /// `client.rack` of the member.
    pub rack: Option<&'a str>,
    /// Ids of the subscribed topics, ascending, without duplicates.
    pub topics: &'a [TopicId],
    /// Previous target assignment of the member.
    pub target: &'a Assignment,
}
