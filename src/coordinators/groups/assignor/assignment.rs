//! The set of partitions that is assigned to a member.

use coreline_formats::cold::Order;
use coreline_formats::ids::TopicId;

/// A set of partitions, grouped by topic. Topics are ordered by id, partitions ascend, and every topic has at least one
/// partition. Sorted lists take less memory than trees: the coordinator keeps several of these sets for each member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    topics: Vec<(TopicId, Vec<i32>)>,
}

impl Assignment {
    /// The empty set.
    pub(crate) const EMPTY: Self = Self { topics: Vec::new() };

    /// Creates a set from topics and partitions in any order, with or without duplicates.
    pub(crate) fn from_parts(parts: impl IntoIterator<Item = (TopicId, Vec<i32>)>) -> Self {
        let mut topics: Vec<(TopicId, Vec<i32>)> = parts.into_iter().collect();
        topics.order_by_key(|(topic, _)| *topic);
        topics.dedup_by(|(later, more), (earlier, partitions)| {
            let same = later == earlier;
            if same {
                partitions.append(more);
            }
            same
        });
        for (_, partitions) in &mut topics {
            partitions.sort_unstable();
            partitions.dedup();
        }
        topics.retain(|(_, partitions)| !partitions.is_empty());
        let made = Self { topics };
        made.assert_invariants();
        made
    }

    /// Creates a set from single partitions in any order, with or without duplicates.
    pub(crate) fn from_pairs(pairs: impl IntoIterator<Item = (TopicId, i32)>) -> Self {
        let mut pairs: Vec<(TopicId, i32)> = pairs.into_iter().collect();
        pairs.sort_unstable();
        pairs.dedup();
        let mut topics: Vec<(TopicId, Vec<i32>)> = Vec::new();
        for (topic, partition) in pairs {
            match topics.last_mut() {
                Some((last, partitions)) if *last == topic => partitions.push(partition),
                _ => topics.push((topic, vec![partition])),
            }
        }
        Self { topics }
    }

    fn assert_invariants(&self) {
        debug_assert!(self.topics.windows(2).all(|w| w[0].0 < w[1].0), "topic ids must ascend");
        debug_assert!(
            self.topics.iter().all(|(_, p)| !p.is_empty() && p.windows(2).all(|w| w[0] < w[1])),
            "partitions must ascend"
        );
    }

    /// True if the set has no partitions.
    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// Number of partitions.
    pub(crate) fn len(&self) -> usize {
        self.topics.iter().map(|(_, partitions)| partitions.len()).sum()
    }

    /// The topics and their partitions, ascending.
    pub(crate) fn topics(&self) -> impl Iterator<Item = (TopicId, &[i32])> {
        self.topics.iter().map(|(topic, partitions)| (*topic, partitions.as_slice()))
    }

    /// The single partitions, ascending.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (TopicId, i32)> + '_ {
        self.topics.iter().flat_map(|(topic, partitions)| partitions.iter().map(|p| (*topic, *p)))
    }

    /// The partitions of a topic.
    pub(crate) fn of(&self, topic: TopicId) -> &[i32] {
        self.topics.binary_search_by_key(&topic, |(t, _)| *t).map_or(&[], |at| &self.topics[at].1)
    }

    /// True if the set contains the partition.
    pub(crate) fn contains(&self, topic: TopicId, partition: i32) -> bool {
        self.of(topic).binary_search(&partition).is_ok()
    }

    /// True if `other` contains all partitions of this set.
    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        self.pairs().all(|(topic, partition)| other.contains(topic, partition))
    }

    /// True if both sets have a partition in common.
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        self.pairs().any(|(topic, partition)| other.contains(topic, partition))
    }

    /// The partitions for which `keep` returns true.
    #[must_use]
    pub(crate) fn filter(&self, mut keep: impl FnMut(TopicId, i32) -> bool) -> Self {
        let mut topics = Vec::with_capacity(self.topics.len());
        for (topic, partitions) in &self.topics {
            let kept: Vec<i32> = partitions.iter().copied().filter(|p| keep(*topic, *p)).collect();
            if !kept.is_empty() {
                topics.push((*topic, kept));
            }
        }
        Self { topics }
    }

    /// The partitions of both sets.
    #[must_use]
    pub(crate) fn union(&self, other: &Self) -> Self {
        match (self.is_empty(), other.is_empty()) {
            (_, true) => self.clone(),
            (true, _) => other.clone(),
            _ => Self::from_parts(self.topics.iter().chain(&other.topics).cloned()),
        }
    }
}
