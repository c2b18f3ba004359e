//! Elects the leaders that a [comparison of logs](crate::controller::log_comparison) has chosen.

use super::elect_leaders::ChangedPartitions;
use super::{Context, Evaluated, Outcome};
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
    let choice = context.comparison?.choose(image, id, context.is_alive)?;
    let topic = image.topic_by_id(id.topic)?;
    let mut before = topic.partition(id.index.0)?.clone();
    before.eligible.retain(|broker| !choice.short.contains(broker));
    let is_active = |broker| image.is_active(broker);
    context.election_rules(image, topic, &is_active).settle(&before, &[choice.leader])
}
