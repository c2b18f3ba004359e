//! The assignor `simple` of share groups. Every member gets work, and every partition gets the same number of members.
//!
//! With `m` members and `p` partitions, each partition gets `⌈m / p⌉` members. Example: 4 members and 3 partitions make 6
//! pairs, so two members get one partition and two members get two. Members keep what they have where these numbers allow.
//!
//! If all members have the same subscription, the partitions of all topics are divided together; otherwise topic by topic.

use super::super::assignor::Assignment;
use coreline_formats::ids::TopicId;
use std::collections::{BTreeMap, VecDeque};

/// The name in ShareGroupDescribe.
pub(super) const NAME: &str = "simple";

/// A member, as the assignor needs it.
#[derive(Clone, Debug)]
pub(super) struct Subscriber<'a> {
    /// Ids of the subscribed topics that exist, ascending.
    pub(super) topics: Vec<TopicId>,
    /// The previous target assignment.
    pub(super) target: &'a Assignment,
}

/// Returns one assignment for each member, in order. `topics` has the numbers of partitions of all subscribed topics.
pub(super) fn assign(members: &[Subscriber<'_>], topics: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
    let mut pairs = vec![Vec::new(); members.len()];
    let topics: Vec<(TopicId, i32)> = topics.iter().map(|(id, partitions)| (*id, *partitions)).collect();
    if members.windows(2).all(|two| two[0].topics == two[1].topics) {
        spread(members, &(0..members.len()).collect::<Vec<_>>(), &topics, &mut pairs);
    } else {
        for topic in &topics {
            let subscribed = (0..members.len()).filter(|at| members[*at].topics.binary_search(&topic.0).is_ok());
            spread(members, &subscribed.collect::<Vec<_>>(), &[*topic], &mut pairs);
        }
    }
    pairs.into_iter().map(Assignment::from_pairs).collect()
}

/// Divides the partitions of `topics` among the members at the positions `among`, and adds them to `pairs`.
fn spread(members: &[Subscriber<'_>], among: &[usize], topics: &[(TopicId, i32)], pairs: &mut [Vec<(TopicId, i32)>]) {
    let partitions: Vec<(TopicId, i32)> =
        topics.iter().flat_map(|(topic, count)| (0..*count).map(|partition| (*topic, partition))).collect();
    if among.is_empty() || partitions.is_empty() {
        return;
    }
    let sharing = among.len().div_ceil(partitions.len());
    let total = sharing * partitions.len();
    let (quota, mut extras) = (total / among.len(), total % among.len());
    let mut wanted = vec![sharing; partitions.len()];
    let mut owned: Vec<Vec<usize>> = vec![Vec::new(); among.len()];
    for (own, member) in owned.iter_mut().zip(among) {
        let target = members[*member].target;
        let before =
            topics.iter().flat_map(|(topic, _)| target.of(*topic).iter().map(|partition| (*topic, *partition)));
        for at in before.filter_map(|pair| partitions.binary_search(&pair).ok()) {
            let takes_extra = own.len() == quota && extras > 0;
            if wanted[at] > 0 && (own.len() < quota || takes_extra) {
                extras -= usize::from(takes_extra);
                wanted[at] -= 1;
                own.push(at);
            }
        }
    }
    // The members that take more partitions, and how many. They take turns, so that each gets several topics.
    let mut open = VecDeque::new();
    for (member, own) in owned.iter().enumerate().filter(|(_, own)| own.len() <= quota) {
        let extra = extras.min(1);
        extras -= extra;
        open.extend(Some((member, quota + extra - own.len())).filter(|(_, room)| *room > 0));
    }
    for (at, wanted) in wanted.into_iter().enumerate() {
        for _ in 0..wanted {
            // If all members with room have this partition already, it gets one member less.
            let next = open.iter().position(|(member, _)| sharing == 1 || !owned[*member].contains(&at));
            let Some((member, room)) = next.and_then(|next| open.remove(next)) else { break };
            owned[member].push(at);
            open.extend((room > 1).then(|| (member, room - 1)));
        }
    }
    for (own, member) in owned.into_iter().zip(among) {
        pairs[*member].extend(own.into_iter().map(|at| partitions[at]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    fn topic(number: usize) -> TopicId {
        TopicId(Uuid::from_u128(number as u128 + 1))
    }

    fn run(subscriptions: &[Vec<TopicId>], before: &[Assignment], partitions: &[i32]) -> Vec<Assignment> {
        let empty = Assignment::EMPTY;
        let member = |(at, topics): (usize, &Vec<TopicId>)| Subscriber {
            topics: topics.clone(),
            target: before.get(at).unwrap_or(&empty),
        };
        let members: Vec<_> = subscriptions.iter().enumerate().map(member).collect();
        let topics = partitions.iter().enumerate().map(|(at, count)| (topic(at), *count));
        assign(&members, &topics.filter(|(id, _)| subscriptions.iter().any(|own| own.contains(id))).collect())
    }

    #[test]
    fn four_members_share_three_partitions_in_pairs() {
        let targets = run(&vec![vec![topic(0)]; 4], &[], &[3]);
        let members = |partition| targets.iter().filter(|target| target.contains(topic(0), partition)).count();
        assert_eq!([0, 1, 2].map(members), [2, 2, 2]);
        assert_eq!(targets.iter().map(Assignment::len).collect::<Vec<_>>(), [2, 2, 1, 1]);
    }

    #[test]
    fn a_new_member_takes_partitions_and_moves_no_others() {
        let before = run(&vec![vec![topic(0)]; 3], &[], &[12]);
        let after = run(&vec![vec![topic(0)]; 4], &before, &[12]);
        assert!(after.iter().all(|target| target.len() == 3));
        assert!(after.iter().zip(&before).all(|(after, before)| after.is_subset(before)));
    }

    proptest! {
        #[test]
        fn every_member_has_work_and_every_partition_a_member(
            partitions in prop::collection::vec(1..9, 3),
            rounds in prop::collection::vec((prop::collection::vec(1..8_usize, 1..30), any::<bool>()), 1..5),
        ) {
            let mut targets = Vec::new();
            for (masks, alike) in rounds {
                let of = |mask: usize| (0..3).filter(|at| mask >> at & 1 == 1).map(topic).collect::<Vec<_>>();
                let subscriptions: Vec<_> = masks.iter().map(|mask| of(if alike { masks[0] } else { *mask })).collect();
                targets = run(&subscriptions, &targets, &partitions);
                for (target, subscribed) in targets.iter().zip(&subscriptions) {
                    prop_assert!(!target.is_empty() && target.topics().all(|(id, _)| subscribed.contains(&id)));
                }
                for (at, count) in partitions.iter().enumerate() {
                    let is_subscribed = subscriptions.iter().any(|own| own.contains(&topic(at)));
                    for partition in 0..*count {
                        let is_assigned = targets.iter().any(|target| target.contains(topic(at), partition));
                        prop_assert_eq!(is_assigned, is_subscribed);
                    }
                }
                let sizes = || targets.iter().map(Assignment::len);
                prop_assert!(!alike || sizes().max() <= sizes().min().map(|min| min + 1));
            }
        }
    }
}
