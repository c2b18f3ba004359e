//! Transactions end in the topics that they have written to, even if these were moved to the trash meanwhile.
//!
//! A transaction knows its partitions by name, and that name may be free by now, or belong to a new topic. So its markers also go
//! to each topic that was deleted under the name after the transaction began. A marker does no harm in a log without records of
//! the transaction.

use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_coordinators::transactions::TopicPartition;
use coreline_formats::protocol::topic_name;

/// A transaction may seem to have begun this long after a deletion, and still have written to the topic: clocks differ, and
/// brokers learn of the deletion at different times.
const SLACK_MS: i64 = 30_000;

/// Returns the topics with this partition that may have had this name at `since_ms` or later, and were deleted under it.
pub fn deleted_since<'a>(
    image: &'a ClusterImage,
    name: &'a str,
    index: i32,
    since_ms: i64,
) -> impl Iterator<Item = &'a TopicImage> {
    let recent = image.formerly_named(name).filter(move |(_, at_ms)| at_ms.saturating_add(SLACK_MS) >= since_ms);
    recent.map(|(topic, _)| topic).filter(move |topic| topic.partition(index).is_some())
}

/// Returns the further partitions that need the markers of a transaction. They have hidden names, which find the same topic
/// whatever happens to it next.
pub(super) fn further_partitions(
    image: &ClusterImage,
    start_ms: i64,
    partitions: &[TopicPartition],
) -> Vec<TopicPartition> {
    let further = partitions.iter().flat_map(|(name, index)| {
        deleted_since(image, name, *index, start_ms).map(|topic| (topic_name::hidden(name, topic.id).into(), *index))
    });
    further.collect()
}
