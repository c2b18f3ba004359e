//! Elections: of partitions that somebody names, and of all partitions that a change of the brokers or of settings
//! concerns. The rules are those of [`elections`](crate::controller::elections).

use super::partition_sweep::{BrokerChange, Sweep};
use super::reassignments::complete_waiting;
use super::{CommandError, Context, Election, Evaluated, Outcome};
use crate::controller::broker_sessions::DiskState;
use crate::controller::elections::{ElectionRules, ElectionSettings, successor_with_room};
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::leader_racks::LeaderRacks;
use crate::controller::leaders_to_replace::is_ready;
use crate::controller::records::MetadataRecord;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use std::collections::BTreeMap;

/// The partitions that a command changes one by one. All of a topic are in one record.
#[derive(Debug, Default)]
pub(super) struct ChangedPartitions(BTreeMap<TopicId, BTreeMap<PartitionIndex, PartitionImage>>);

impl ChangedPartitions {
    /// Changes a partition for each item: a refused change does not fail the others. `change` returns which one it is,
    /// and how it is afterwards.
    pub(super) fn one_by_one<T>(
        items: &[T],
        change: impl Fn(&Self, &T) -> (PartitionId, Result<PartitionImage, CommandError>),
    ) -> Evaluated {
        let mut changed = Self::default();
        let mut results = Vec::with_capacity(items.len());
        for item in items {
            let (PartitionId { topic, index }, after) = change(&changed, item);
            results.push(after.map(|after| drop(changed.0.entry(topic).or_default().insert(index, after))));
        }
        let record = |(topic, partitions): (TopicId, BTreeMap<PartitionIndex, PartitionImage>)| {
            MetadataRecord::PartitionsChanged { topic, partitions: partitions.into_iter().collect() }
        };
        (changed.0.into_iter().map(record).collect(), Outcome::Partitions(results))
    }

    /// Returns a partition as it is after the changes so far, and its topic.
    pub(super) fn find<'a>(
        &'a self,
        image: &'a ClusterImage,
        id: PartitionId,
    ) -> Option<(&'a TopicImage, &'a PartitionImage)> {
        let topic: &TopicImage = image.topic_by_id(id.topic)?;
        let changed = self.0.get(&id.topic).and_then(|partitions| partitions.get(&id.index));
        Some((topic, changed.or_else(|| topic.partition(id.index.0))?))
    }
}

/// Returns the partitions of a topic that get new leaders or in-sync replicas after a change of the brokers or of settings,
/// and those whose reassignments have only waited for a broker which serves now.
pub(super) fn settle_topic(
    image: &ClusterImage,
    topic: &TopicImage,
    change: &BrokerChange,
    context: &Context<'_>,
) -> Vec<(PartitionIndex, PartitionImage)> {
    let is_active = |id| change.is_active(image, id);
    let serves = |id: BrokerId| is_active(id) && !(context.may_have_ended)(id);
    let rules = ElectionRules { emptied: change.emptied, ..context.election_rules(image, topic, &is_active) };
    let settle = |(index, partition): (PartitionIndex, &PartitionImage)| {
        let settle = || rules.settle(partition, &rules.isr_after(partition, change.restarted));
        let settled = if rules.is_settled(partition) { None } else { settle() };
        Some((
            index,
            settled.or_else(|| complete_waiting(image, (rules.settings, rules.leader_racks), partition, serves))?,
        ))
    };
    (0..).map(PartitionIndex).zip(&topic.partitions).filter_map(settle).collect()
}

/// Adds to a change of settings what follows for leaders. Replicas are not eligible any more where enough are in sync
/// for a lower `min.insync.replicas`: the high watermark goes on without them.
pub(super) fn follow_settings(
    image: &ClusterImage,
    (mut records, outcome): Evaluated,
    context: &Context<'_>,
) -> Evaluated {
    if records.iter().any(ElectionSettings::is_changed_by) {
        let mut after = image.clone();
        records.iter().for_each(|record| after.apply(record));
        if let Some(sweep) = Sweep::settle(&after, BrokerChange::default()) {
            records.extend(after.topics().filter_map(|topic| sweep.visit(&after, topic, context)));
        }
    }
    (records, outcome)
}

/// Returns the refusal of an election, in Kafka's words.
fn not_elected(code: ErrorCode) -> CommandError {
    let message = match code {
        ErrorCode::ElectionNotNeeded => "Leader election not needed for topic partition.",
        ErrorCode::PreferredLeaderNotAvailable => "The preferred leader was not available.",
        ErrorCode::EligibleLeadersNotAvailable => "Eligible topic partition leaders are not available.",
        other => other.text(),
    };
    CommandError::new(code, message)
}

fn awaits_log(broker: BrokerId) -> CommandError {
    let message = format!(
        "Broker {broker} may have the most complete log, but has not loaded it. Check its log directories and try again, \
         or stop it to elect another replica."
    );
    CommandError::new(ErrorCode::LeaderNotAvailable, message)
}

/// Checks whether a partition needs an election of this kind.
///
/// # Errors
/// `ELECTION_NOT_NEEDED`.
pub fn check_election(
    image: &ClusterImage,
    election: Election,
    topic: &TopicImage,
    partition: &PartitionImage,
) -> Result<(), CommandError> {
    let leader = image.leader_of(partition);
    let is_needed = match election {
        Election::Preferred => leader != LeaderRacks::of_topic(image, topic).preferred_leader(image, partition),
        Election::Unclean => leader.is_none(),
        Election::WithRoom => leader.is_some(),
        Election::InPlaceOf(broker) => leader == Some(broker),
    };
    if is_needed { Ok(()) } else { Err(not_elected(ErrorCode::ElectionNotNeeded)) }
}

/// Elects leaders of single partitions (KIP-460), with the error codes of Kafka.
pub(super) fn elect(
    image: &ClusterImage,
    election: Election,
    partitions: &[PartitionId],
    context: &Context<'_>,
) -> Evaluated {
    ChangedPartitions::one_by_one(partitions, |changed, id| {
        let elected = match changed.find(image, *id) {
            Some((topic, partition)) => elect_one(image, topic, (*id, partition), election, context),
            None => Err(not_elected(ErrorCode::UnknownTopicOrPartition)),
        };
        (*id, elected)
    })
}

fn elect_one(
    image: &ClusterImage,
    topic: &TopicImage,
    (id, partition): (PartitionId, &PartitionImage),
    election: Election,
    context: &Context<'_>,
) -> Result<PartitionImage, CommandError> {
    check_election(image, election, topic, partition)?;
    let leader_racks = LeaderRacks::of_topic(image, topic);
    let is_active = |id| image.is_active(id);
    let unclean = election == Election::Unclean;
    let settings = ElectionSettings { unclean, ..context.elections.of_topic(image, topic) };
    let (may_have_ended, disk_of) = (context.may_have_ended, context.disk_of);
    let preferred = match election {
        Election::Preferred => {
            let with = |suits: fn(DiskState) -> bool| {
                leader_racks.better_leader(image, partition, |id| is_ready(image, partition, id) && suits(disk_of(id)))
            };
            // The automatic return means a healthy replica. Only an operator asks where there is none.
            with(|disk| disk == DiskState::HasRoom).or_else(|| with(|disk| disk != DiskState::Full))
        }
        Election::Unclean => {
            let is_compared = context.election_rules(image, topic, &is_active).must_compare_incomplete(partition);
            let comparison = context.comparison.filter(|_| is_compared);
            comparison.map_or(Ok(None), |comparison| comparison.choose_unclean(image, id)).map_err(awaits_log)?
        }
        Election::WithRoom => successor_with_room(image, partition, leader_racks, disk_of),
        Election::InPlaceOf(broker) => {
            let can_lead = |id: &BrokerId| {
                *id != broker && partition.isr.contains(id) && is_active(*id) && disk_of(*id) != DiskState::Full
            };
            let rank = |id: &BrokerId| (disk_of(*id) != DiskState::HasRoom, image.balancing.is_in_maintenance(*id));
            leader_racks.in_order(image, partition).iter().copied().filter(can_lead).min_by_key(rank)
        }
    };
    // An operator who asks for an unclean election does not want to wait for absent candidates.
    let compares_logs = context.comparison.is_some() && !unclean;
    let rules = ElectionRules {
        image,
        is_active: &is_active,
        emptied: None,
        may_have_ended,
        standing_of: context.standing_of,
        settings,
        leader_racks,
        preferred,
        compares_logs,
    };
    let elected = rules.settle(partition, &partition.isr).filter(|after| {
        let leader = image.leader_of(after);
        leader.is_some() && leader != image.leader_of(partition)
    });
    elected.ok_or_else(|| {
        not_elected(match election {
            Election::Preferred => ErrorCode::PreferredLeaderNotAvailable,
            Election::Unclean | Election::WithRoom | Election::InPlaceOf(_) => ErrorCode::EligibleLeadersNotAvailable,
        })
    })
}

#[cfg(test)]
#[path = "elect_leaders_tests.rs"]
mod tests;
