//! Elects the leaders that a [comparison of logs](crate::controller::longest_log_and_unclean_elections) has chosen.

use super::elect_leaders::ChangedPartitions;
use super::{Context, Evaluated, Outcome};
use crate::controller::elections::ElectionRules;
use crate::controller::image::{ClusterImage, PartitionImage};
use coreline_formats::ids::PartitionId;

/// Elects leaders of those partitions whose comparison is complete. The others stay as they are.
pub(super) fn elect(
    image: &ClusterImage,
    partitions: impl Iterator<Item = PartitionId>,
    context: &Context<'_>,
) -> Evaluated {
    let elected: Vec<_> = partitions.filter_map(|id| Some((id, elect_one(image, id, context)?))).collect();
    let (records, _) = ChangedPartitions::one_by_one(&elected, |_, (id, after)| (*id, Ok(after.clone())));
    (records, Outcome::Done)
}

fn elect_one(image: &ClusterImage, id: PartitionId, context: &Context<'_>) -> Option<PartitionImage> {
    let (comparison, topic) = (context.comparison?, image.topic_by_id(id.topic)?);
    let mut before = topic.partition(id.index.0)?.clone();
    let is_active = |broker| image.is_active(broker);
    let rules = context.election_rules(image, topic, &is_active);
    let may_start = |broker| (context.may_have_ended)(broker) || (context.is_alive)(broker);
    if rules.settings.unclean
        && let Some(leader) = comparison.choose_automatically(image, id, &may_start)
    {
        return ElectionRules { preferred: Some(leader), ..rules }.settle(&before, &before.isr);
    }
    if !rules.settings.unclean && comparison.awaits_last_leader(image, id) {
        return None;
    }
    let choice = comparison.choose(image, id, context.is_alive)?;
    before.eligible.retain(|broker| !choice.short.contains(broker));
    rules.settle(&before, &[choice.leader])
}
