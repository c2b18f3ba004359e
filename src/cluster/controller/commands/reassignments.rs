//! Reassignments: partitions get other replicas while clients use them (KIP-455).
//!
//! ```text
//!                         replicas   adding   removing
//! before                  1 2 3
//! asked for 4 2           4 2 1 3    4        1 3        until 4 and 2 are in sync (see `reassignment_completion`)
//!   then it is complete   4 2
//!   or it was cancelled   2 1 3
//! ```
//!
//! The replicas before a reassignment are those that are not in `adding`. If another one takes its place, replicas that
//! only the first one wanted are in both lists: they leave whether the other one is completed or cancelled.

use super::new_replica_assignment::check_replicas;
use super::policy_checks::shape_of;
use super::{CommandError, Context, Evaluated, Outcome, Reassignment};
use crate::controller::BrokerList;
use crate::controller::balancing::reassignment_completion::{Wait, loses_racks, without};
use crate::controller::core_placement::slot_of_shared;
use crate::controller::elections::{ElectionSettings, NO_LEADER};
use crate::controller::image::{ClusterImage, PartitionImage, Registration, TopicImage};
use crate::controller::leader_racks::LeaderRacks;
use crate::controller::records::MetadataRecord;
use coreline_config::topic_policies::Shape;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::topic_name;
use std::collections::BTreeMap;

const UNCLEAN: &str = "unclean.leader.election.enable";

/// What the client allows, and what the settings do.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReassignmentRules {
    /// Partitions may get another number of replicas (KIP-860).
    pub(super) factor_may_change: bool,
    /// `unclean.leader.election.enable` for topics without a setting of their own.
    pub(super) unclean: bool,
}

/// Returns true if a partition is getting other replicas.
pub fn is_reassigning(partition: &PartitionImage) -> bool {
    partition.is_reassigning()
}

/// Returns the number of replicas that a partition has, or will have after its reassignment.
pub(super) fn target_factor(partition: &PartitionImage) -> usize {
    partition.replicas.len().saturating_sub(partition.removing.len())
}

/// Changes the replicas of partitions, one by one: a refused change does not fail the others.
pub(super) fn alter(
    image: &ClusterImage,
    asked: &[Reassignment],
    rules: ReassignmentRules,
    context: &Context<'_>,
) -> Evaluated {
    let mut changed: BTreeMap<TopicId, BTreeMap<PartitionIndex, PartitionImage>> = BTreeMap::new();
    let mut results = Vec::with_capacity(asked.len());
    for reassignment in asked {
        results.push(find(image, reassignment).and_then(|(topic, known)| {
            let index = PartitionIndex(reassignment.partition);
            // A request may name a partition twice.
            let before = changed.get(&topic.id).and_then(|partitions| partitions.get(&index)).unwrap_or(known);
            let mut after = match &reassignment.replicas {
                Some(replicas) => change(image, before, replicas, rules, context.elections.of_topic(image, topic))?,
                None => cancel(image, (topic, index), before, rules, context)?,
            };
            // A cancellation only brings back what the partition has had.
            if reassignment.replicas.is_some() && target_factor(&after) != target_factor(before) {
                let shape = |partition| Shape { replicas: target_factor(partition), ..shape_of(topic) };
                context.policies.check(image, Some(shape(before)), shape(&after))?;
            }
            if after != *before {
                after.partition_epoch = before.partition_epoch.wrapping_add(1);
                if after.replicas.len() > 1 {
                    // Not the slot that follows from `before`: a replica may leave and come back in one request. Its
                    // broker sees only the result, and would have the files open on two cores.
                    after.shard = slot_of_shared(image, PartitionId { topic: topic.id, index }, known);
                }
                changed.entry(topic.id).or_default().insert(index, after);
            }
            Ok(())
        }));
    }
    let record = |(topic, partitions): (TopicId, BTreeMap<PartitionIndex, PartitionImage>)| {
        MetadataRecord::PartitionsChanged { topic, partitions: partitions.into_iter().collect() }
    };
    (changed.into_iter().map(record).collect(), Outcome::Partitions(results))
}

fn find<'a>(
    image: &'a ClusterImage,
    Reassignment { topic: name, partition: index, .. }: &Reassignment,
) -> Result<(&'a TopicImage, &'a PartitionImage), CommandError> {
    let unknown = |message: String| CommandError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic = image
        .topic_or_trashed(name)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {}.", topic_name::beginning(name))))?;
    let partition =
        topic.partition(*index).ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    Ok((&**topic, partition))
}

/// Begins to give a partition these replicas.
fn change(
    image: &ClusterImage,
    partition: &PartitionImage,
    replicas: &[i32],
    rules: ReassignmentRules,
    settings: ElectionSettings,
) -> Result<PartitionImage, CommandError> {
    check_replicas(image, replicas, |id| partition.target().any(|kept| kept == id))?;
    let factor = target_factor(partition);
    if factor != replicas.len() && !rules.factor_may_change {
        let message = format!("The replication factor is changed from {factor} to {}", replicas.len());
        return Err(CommandError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    let target: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
    settings
        .racks
        .check_move(image, partition, &target)
        .map_err(|why| CommandError::new(ErrorCode::InvalidReplicaAssignment, why.into_message()))?;
    Ok(reassigned(partition, &target))
}

/// Returns a partition that is getting `target` as its replicas. Nobody leaves before they are in sync.
pub(super) fn reassigned(partition: &PartitionImage, target: &[BrokerId]) -> PartitionImage {
    let mut removing: BrokerList = partition.replicas.iter().copied().filter(|id| !target.contains(id)).collect();
    removing.sort_unstable();
    let replicas: BrokerList = target.iter().chain(&removing).copied().collect();
    let is_new = |id: &BrokerId| !partition.is_on(*id) || partition.adding.contains(id);
    let mut adding: BrokerList = replicas.iter().copied().filter(is_new).collect();
    adding.sort_unstable();
    PartitionImage { replicas, adding, removing, ..partition.clone() }
}

/// Gives a partition the replicas that it had before its reassignment.
fn cancel(
    image: &ClusterImage,
    (topic, index): (&TopicImage, PartitionIndex),
    partition: &PartitionImage,
    rules: ReassignmentRules,
    context: &Context<'_>,
) -> Result<PartitionImage, CommandError> {
    if !is_reassigning(partition) {
        let code = ErrorCode::NoReassignmentInProgress;
        return Err(CommandError::new(code, format!("{}.", code.text())));
    }
    let own = topic.configs.get(UNCLEAN).map(|value| value.trim().eq_ignore_ascii_case("true"));
    let serves = |id| image.is_active(id) && !(context.may_have_ended)(id);
    let order = LeaderRacks::of_topic(image, topic).in_order(image, partition);
    let settings = context.elections.of_topic(image, topic);
    // The broker that asks may have a value of its own, which must not allow more than any other election.
    let after = cancelled(partition, &order, settings.unclean && own.unwrap_or(rules.unclean), serves);
    if after.as_ref().is_some_and(|after| loses_racks(image, settings, partition, after)) {
        let message = format!(
            "Unable to revert partition assignment for {}:{index} because its in-sync replicas would be in fewer racks \
             than min.insync.racks.",
            topic.name
        );
        return Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    after.map(|after| at_least_registered(image, after)).ok_or_else(|| {
        let message = format!(
            "Unable to revert partition assignment for {}:{index} because it would require an unclean leader election.",
            topic.name
        );
        CommandError::new(ErrorCode::InvalidReplicaAssignment, message)
    })
}

/// Returns a partition without the replicas that its reassignment adds. `None` if some of these have everything that was
/// acknowledged, none of the others that have it `serves`, and an unclean election is not allowed. Brokers that are away
/// may never come back. `order` has the replicas in the order in which they lead.
fn cancelled(
    partition: &PartitionImage,
    order: &[BrokerId],
    unclean: bool,
    serves: impl Fn(BrokerId) -> bool,
) -> Option<PartitionImage> {
    let mut after = without(partition, &partition.adding);
    let with_everything = |of: &PartitionImage| of.isr.len() + of.eligible.len();
    let mut left = after.isr.iter().chain(&after.eligible);
    if !unclean && with_everything(&after) < with_everything(partition) && !left.any(|id| serves(*id)) {
        return None;
    }
    // Without any in-sync replica nobody leads, whatever the replicas are. Nor does anybody while logs are compared.
    if !partition.isr.is_empty() && partition.leader != NO_LEADER && !after.isr.contains(&after.leader) {
        let first = |among: &[BrokerId]| {
            let found = || order.iter().copied().filter(move |id| among.contains(id));
            found().find(|id| serves(*id)).or_else(|| found().next())
        };
        let leader = first(&after.isr).or_else(|| first(&after.eligible)).or_else(|| first(&after.replicas))?;
        if after.isr.is_empty() {
            after.isr.push(leader);
            after.eligible.retain(|id| *id != leader);
        }
        after.leader = leader;
    }
    Some(with_epoch(partition, after))
}

/// Ends the reassignment of a partition if it has nothing to [wait](Wait) for: the old replicas leave. Returns the partition
/// afterwards, with another leader if the present one has left; `None` if the reassignment goes on, or there is none.
fn complete_reassignment(
    image: &ClusterImage,
    (settings, leader_racks): (ElectionSettings, LeaderRacks<'_>),
    partition: &PartitionImage,
    serves: impl Fn(BrokerId) -> bool,
) -> Option<PartitionImage> {
    if !is_reassigning(partition) || Wait::of(image, settings, partition, &serves).is_some() {
        return None;
    }
    let mut after = without(partition, &partition.removing);
    if !after.is_on(after.leader) {
        let order = leader_racks.in_order(image, &after);
        after.leader = order.iter().copied().find(|id| after.isr.contains(id) && serves(*id))?;
    }
    Some(with_epoch(partition, after))
}

/// Ends the reassignment of a partition that does not change otherwise, if it has only waited for a broker that `serves`
/// now, or for other settings.
pub(super) fn complete_waiting(
    image: &ClusterImage,
    (settings, leader_racks): (ElectionSettings, LeaderRacks<'_>),
    partition: &PartitionImage,
    serves: impl Fn(BrokerId) -> bool,
) -> Option<PartitionImage> {
    let complete = complete_reassignment(image, (settings, leader_racks), partition, serves)?;
    let partition_epoch = partition.partition_epoch.wrapping_add(1);
    Some(at_least_registered(image, PartitionImage { partition_epoch, ..complete }))
}

/// Ends the reassignments that these records complete. Every command goes through here: whoever changes in-sync
/// replicas may be the one who completes a reassignment.
pub(super) fn complete_all(image: &ClusterImage, records: &mut [MetadataRecord], context: &Context<'_>) {
    let fenced = |record: &MetadataRecord| match record {
        MetadataRecord::BrokerFenced { id, fenced } => Some((*id, *fenced)),
        _ => None,
    };
    let fenced: BTreeMap<BrokerId, bool> = records.iter().filter_map(fenced).gather();
    let serves = |id: BrokerId| {
        let is_active = fenced.get(&id).map_or_else(|| image.is_active(id), |fenced| !fenced);
        is_active && !(context.may_have_ended)(id)
    };
    for record in records {
        let MetadataRecord::PartitionsChanged { topic, partitions } = record else { continue };
        let mut moving = partitions.iter_mut().filter(|(_, partition)| partition.is_reassigning()).peekable();
        let Some(topic) = moving.peek().and_then(|_| image.topic_by_id(*topic)) else { continue };
        let settings = (context.elections.of_topic(image, topic), LeaderRacks::of_topic(image, topic));
        for (_, partition) in moving {
            if let Some(complete) = complete_reassignment(image, settings, partition, serves) {
                *partition = at_least_registered(image, complete);
            }
        }
    }
}

/// Raises the leader epoch of a partition to the lowest one that its leader may have, see
/// [`Registration::leader_epoch`].
fn at_least_registered(image: &ClusterImage, mut partition: PartitionImage) -> PartitionImage {
    let lowest = image.brokers.get(&partition.leader).map(Registration::leader_epoch);
    partition.leader_epoch = lowest.map_or(partition.leader_epoch, |lowest| lowest.max(partition.leader_epoch));
    partition
}

/// Begins a new leader epoch if there is another leader, or a replica has left. As in Kafka: if that replica comes
/// back, without its records, a late message from before must not count as its position.
fn with_epoch(before: &PartitionImage, mut after: PartitionImage) -> PartitionImage {
    if after.leader != before.leader || after.replicas.len() < before.replicas.len() {
        after.leader_epoch = LeaderEpoch(before.leader_epoch.0.saturating_add(1));
    }
    after
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn ids(numbers: &[i32]) -> Vec<BrokerId> {
        numbers.iter().copied().map(BrokerId).collect()
    }

    fn numbers(ids: &[BrokerId]) -> Vec<i32> {
        ids.iter().map(|id| id.0).collect()
    }

    /// Returns a partition that its first in-sync replica leads, in leader epoch 5.
    fn partition(replicas: &[i32], isr: &[i32]) -> PartitionImage {
        let (leader, leader_epoch) = (BrokerId(isr.first().copied().unwrap_or(-1)), LeaderEpoch(5));
        PartitionImage {
            leader,
            leader_epoch,
            replicas: ids(replicas).into(),
            isr: ids(isr).into(),
            ..PartitionImage::default()
        }
    }

    fn completed(partition: &PartitionImage, min_in_sync: usize) -> Option<PartitionImage> {
        let settings = ElectionSettings { min_in_sync, ..ElectionSettings::default() };
        complete_reassignment(&ClusterImage::default(), (settings, LeaderRacks::default()), partition, |_| true)
    }

    fn cancelled(
        partition: &PartitionImage,
        unclean: bool,
        serves: impl Fn(BrokerId) -> bool,
    ) -> Option<PartitionImage> {
        super::cancelled(partition, &partition.replicas, unclean, serves)
    }

    /// Returns the replicas, those that are added, and those that are removed.
    fn shape(partition: &PartitionImage) -> [Vec<i32>; 3] {
        [&partition.replicas, &partition.adding, &partition.removing].map(|ids| numbers(ids))
    }

    #[test]
    fn old_replicas_stay_until_the_new_ones_are_in_sync() {
        let first = partition(&[1, 2, 3], &[1, 2, 3]);
        let moving = reassigned(&first, &ids(&[4, 2]));
        assert_eq!(shape(&moving), [vec![4, 2, 1, 3], vec![4], vec![1, 3]]);
        assert_eq!((moving.leader, &moving.isr, target_factor(&moving)), (first.leader, &first.isr, 2));
        // Another target takes the place of the first one. Broker 4 was never one of the old replicas.
        for (target, expected) in [
            (vec![4, 2], [vec![4, 2, 1, 3], vec![4], vec![1, 3]]),
            (vec![2, 5], [vec![2, 5, 1, 3, 4], vec![4, 5], vec![1, 3, 4]]),
            (vec![1, 2, 3], [vec![1, 2, 3, 4], vec![4], vec![4]]),
            (vec![1, 2, 3, 4], [vec![1, 2, 3, 4], vec![4], vec![]]),
        ] {
            let other = reassigned(&moving, &ids(&target));
            assert_eq!(shape(&other), expected, "{target:?}");
            let back = cancelled(&other, false, |_| true).expect("the old replicas are in sync");
            let [replicas, adding, removing] = shape(&back);
            assert_eq!(BTreeSet::from_iter(replicas), BTreeSet::from([1, 2, 3]), "{target:?}");
            assert_eq!((adding.len(), removing.len()), (0, 0), "{target:?}");
        }
        assert_eq!(shape(&reassigned(&first, &ids(&[3, 1, 2]))), [vec![3, 1, 2], vec![], vec![]], "only the order");
    }

    /// A row: replicas, in-sync replicas, target; then the replicas afterwards, the leader and its epoch, or `None`.
    type Completed = (&'static [i32], &'static [i32], &'static [i32], Option<(&'static [i32], i32, i32)>);

    #[test]
    fn a_reassignment_is_complete_when_all_new_replicas_are_in_sync() {
        let table: [Completed; 9] = [
            (&[1, 2], &[1, 3], &[1, 2, 3], Some((&[1, 2, 3], 1, 5))),
            (&[1], &[1], &[2], None),
            (&[1], &[1, 2], &[2], Some((&[2], 2, 6))),
            (&[1], &[1, 2], &[1, 2, 3], None),
            (&[1], &[1, 3, 2], &[1, 2, 3], Some((&[1, 2, 3], 1, 5))),
            (&[1, 2, 3], &[1, 2, 3], &[3, 2], Some((&[3, 2], 3, 6))),
            // A late message of broker 3 must not count if it comes back.
            (&[1, 2, 3], &[1, 2, 3], &[1, 2], Some((&[1, 2], 1, 6))),
            (&[1, 2, 3], &[1, 3], &[1, 2], None),
            (&[1, 2], &[], &[1], None),
        ];
        for (replicas, isr, target, expected) in table {
            let moving = reassigned(&partition(replicas, isr), &ids(target));
            let done = completed(&moving, 2);
            let found = done.as_ref().map(|done| (numbers(&done.replicas), done.leader.0, done.leader_epoch.0));
            let expected = expected.map(|(replicas, leader, epoch)| (replicas.to_vec(), leader, epoch));
            assert_eq!(found, expected, "{replicas:?} in sync {isr:?} to {target:?}");
            if let Some(done) = done {
                assert!(!is_reassigning(&done) && completed(&done, 2).is_none());
                assert!(done.isr.iter().all(|id| done.is_on(*id)), "{done:?}");
            }
        }
        assert_eq!(completed(&partition(&[1], &[1]), 2), None, "there is none");
    }

    #[test]
    fn a_replica_that_stays_is_waited_for_only_while_writes_need_it() {
        let moving = |isr: &[i32], eligible: &[i32]| PartitionImage {
            eligible: ids(eligible).into(),
            isr: ids(isr).into(),
            ..reassigned(&partition(&[2, 3, 1], &[2]), &ids(&[3, 4, 1]))
        };
        let done = completed(&moving(&[2, 4, 1], &[]), 2).expect("4 and 1 are enough");
        assert_eq!((numbers(&done.replicas), numbers(&done.isr), done.leader.0), (vec![3, 4, 1], vec![4, 1], 4));
        assert_eq!(completed(&moving(&[2, 4, 1], &[]), 3), None, "writes would stop");
        assert_eq!(completed(&moving(&[2, 4], &[]), 2), None, "only 4 would be left");
        assert_eq!(completed(&moving(&[1, 4], &[2]), 3), None, "2 is an eligible replica");
    }

    #[test]
    fn a_cancelled_reassignment_needs_a_leader_among_the_old_replicas() {
        // Replicas 1, 2 and 3 are replaced by 4, which leads.
        let moving = |isr: &[i32], eligible: &[i32]| {
            let moving = reassigned(&partition(&[1, 2, 3], &[1]), &ids(&[4]));
            let leader = BrokerId(isr.first().copied().unwrap_or(-1));
            PartitionImage { leader, isr: ids(isr).into(), eligible: ids(eligible).into(), ..moving }
        };
        let cancel = |partition: &PartitionImage, unclean| {
            let after = cancelled(partition, unclean, |id| id != BrokerId(1))?;
            assert_eq!(shape(&after), [vec![1, 2, 3], vec![], vec![]]);
            Some((after.leader.0, numbers(&after.isr), numbers(&after.eligible), after.leader_epoch.0))
        };
        for unclean in [false, true] {
            assert_eq!(cancel(&moving(&[2, 4], &[]), unclean), Some((2, vec![2], vec![], 6)), "the leader stays");
            assert_eq!(cancel(&moving(&[4, 1, 3], &[]), unclean), Some((3, vec![1, 3], vec![], 6)), "1 is away");
            assert_eq!(cancel(&moving(&[4], &[1, 3]), unclean), Some((3, vec![3], vec![1], 6)), "3 has everything");
            assert_eq!(cancel(&moving(&[], &[]), unclean), Some((-1, vec![], vec![], 6)), "nobody led before");
        }
        assert_eq!(cancel(&moving(&[4], &[]), false), None, "only 4 has everything");
        assert_eq!(cancel(&moving(&[4], &[1]), false), None, "1 has, too, but is away, and may never come back");
        assert_eq!(cancelled(&moving(&[1, 4], &[]), false, |_| false), None, "only 4 may come back");
        assert!(cancelled(&moving(&[1], &[]), false, |_| false).is_some(), "4 has nothing that 1 lacks");
        assert_eq!(cancel(&moving(&[4], &[]), true), Some((2, vec![2], vec![], 6)), "somebody has accepted the loss");
    }

    #[derive(Clone, Debug)]
    enum Step {
        Ask(Vec<i32>),
        Cancel,
        /// The leader has these followers in sync, as far as they are replicas.
        InSync(BTreeSet<i32>),
    }

    fn step() -> impl Strategy<Value = Step> {
        let all: Vec<i32> = (1..=6).collect();
        prop_oneof![
            2 => prop::sample::subsequence(all, 1..=4).prop_shuffle().prop_map(Step::Ask),
            1 => Just(Step::Cancel),
            4 => prop::collection::btree_set(1..=6_i32, 0..=6).prop_map(Step::InSync),
        ]
    }

    /// Changes the in-sync replicas as the controller does with a minimum of two (KIP-966).
    fn in_sync(partition: &PartitionImage, followers: &BTreeSet<i32>) -> PartitionImage {
        let is_in_sync = |id: &BrokerId| *id == partition.leader || followers.contains(&id.0);
        let isr: Vec<BrokerId> = partition.replicas.iter().copied().filter(is_in_sync).collect();
        let had = partition.isr.iter().chain(&partition.eligible).copied();
        let eligible = if isr.len() < 2 { had.filter(|id| !isr.contains(id)).collect() } else { Vec::new() };
        PartitionImage { isr: isr.into(), eligible: eligible.into(), ..partition.clone() }
    }

    proptest! {
        #[test]
        fn no_step_loses_what_the_leader_has(steps in prop::collection::vec(step(), 1..40)) {
            let mut now = partition(&[1, 2, 3], &[1, 2, 3]);
            // The replicas before the reassignment that is going on, and what was asked for last.
            let (mut original, mut target) = (now.replicas.clone(), now.replicas.clone());
            for step in steps {
                let before = now.clone();
                now = match &step {
                    Step::Ask(asked) => {
                        target = ids(asked).into();
                        reassigned(&now, &target)
                    }
                    Step::Cancel => match cancelled(&now, false, |_| true) {
                        Some(after) => after,
                        None => {
                            prop_assert!(now.isr.iter().chain(&now.eligible).all(|id| now.adding.contains(id)));
                            continue;
                        }
                    },
                    Step::InSync(followers) => in_sync(&now, followers),
                };
                if matches!(step, Step::Cancel) {
                    let sets = [&now.replicas, &original].map(|ids| ids.iter().collect::<BTreeSet<_>>());
                    prop_assert_eq!(&sets[0], &sets[1]);
                }
                if let Some(complete) = completed(&now, 2) {
                    prop_assert_eq!(&complete.replicas, &target);
                    now = complete;
                }
                if !is_reassigning(&now) {
                    original.clone_from(&now.replicas);
                }
                check(&before, &now, &step)?;
            }
        }
    }

    fn check(before: &PartitionImage, now: &PartitionImage, step: &Step) -> Result<(), TestCaseError> {
        let distinct: BTreeSet<&BrokerId> = now.replicas.iter().collect();
        prop_assert!(!now.replicas.is_empty() && distinct.len() == now.replicas.len(), "{:?}", now);
        for ids in [&now.isr, &now.eligible, &now.adding, &now.removing] {
            prop_assert!(ids.iter().all(|id| now.is_on(*id)), "{:?}", now);
        }
        prop_assert!(now.isr.contains(&now.leader) && !now.eligible.iter().any(|id| now.isr.contains(id)), "{:?}", now);
        // Only the leader may say that somebody is in sync. Others lead only if they were, or had everything.
        let had_everything = |id: &BrokerId| before.isr.contains(id) || before.eligible.contains(id);
        let is_told = matches!(step, Step::InSync(_));
        prop_assert!(is_told || now.isr.iter().all(had_everything), "{:?} after {:?}", now, before);
        let has_left = before.replicas.iter().any(|id| !now.is_on(*id));
        let is_new_epoch = now.leader_epoch > before.leader_epoch;
        prop_assert_eq!(is_new_epoch, has_left || now.leader != before.leader, "{:?} after {:?}", now, before);
        Ok(())
    }
}
