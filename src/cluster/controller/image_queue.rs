//! The images that wait until the shards of a node have applied earlier ones.
//!
//! The shards should get each image: a partition that moves to another core, and is deleted at once, must be deleted there.
//! But an image has its own copy of each topic that changed, and when all brokers of a cluster start, each of them changes
//! nearly all topics. So images that change only leaders and in-sync replicas replace each other if they take much memory.

use super::image::{ClusterImage, TopicImage};
use std::collections::VecDeque;
use std::sync::Arc;

/// When more images wait, the last ones are skipped, whatever they change.
const IMAGES_MAX: usize = 100;
/// The partitions that waiting images may have copied before they replace each other: about 10 MB.
const COPIED_MAX: usize = 64 << 10;

#[derive(Debug)]
struct Waiting {
    image: Arc<ClusterImage>,
    /// The partitions of the topics that it does not share with the image before it.
    copied: usize,
    /// True if it has the same partitions as that image, on the same brokers and cores.
    keeps_placement: bool,
}

/// See the [module](self).
#[derive(Debug)]
pub struct ImageQueue {
    /// The image that precedes the first waiting one.
    taken: Arc<ClusterImage>,
    waiting: VecDeque<Waiting>,
}

impl ImageQueue {
    /// Creates the queue for the images that follow this one.
    pub const fn after(image: Arc<ClusterImage>) -> Self {
        Self { taken: image, waiting: VecDeque::new() }
    }

    /// Adds the newest image.
    pub fn push(&mut self, image: Arc<ClusterImage>) {
        self.waiting.truncate(IMAGES_MAX - 1);
        let mut next = self.compared_with_last(image);
        let copied: usize = self.waiting.iter().map(|waiting| waiting.copied).sum();
        let may_replace = next.keeps_placement && self.waiting.back().is_some_and(|last| last.keeps_placement);
        if may_replace && copied + next.copied > COPIED_MAX {
            self.waiting.pop_back();
            next = self.compared_with_last(next.image);
        }
        self.waiting.push_back(next);
    }

    /// Takes the oldest image.
    pub fn pop(&mut self) -> Option<Arc<ClusterImage>> {
        self.taken = self.waiting.pop_front()?.image;
        Some(Arc::clone(&self.taken))
    }

    fn compared_with_last(&self, image: Arc<ClusterImage>) -> Waiting {
        let changes = image.changed_topics(self.waiting.back().map_or(&self.taken, |last| &last.image));
        let copied = changes.iter().filter_map(|(_, after)| *after).map(|topic| topic.partitions.len()).sum();
        let is_same = |(before, after): (&TopicImage, &TopicImage)| before.is_placed_as(after);
        let keeps_placement = changes.iter().all(|(before, after)| before.zip(*after).is_some_and(is_same));
        Waiting { image, copied, keeps_placement }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{MetadataRecord, PartitionImage};
    use coreline_formats::ids::{LeaderEpoch, PartitionIndex, TopicId};
    use uuid::Uuid;

    const TOPIC: TopicId = TopicId(Uuid::from_u128(7));

    /// Queues an image for each step, and returns the numbers of those that come out. In step `moved`, partition 0 moves
    /// to another core; in each other one, it gets a new leader epoch.
    fn kept(partitions: usize, steps: u64, moved: u64) -> Vec<u64> {
        let mut image = ClusterImage::default();
        let (first, partitions) = (PartitionIndex(0), vec![PartitionImage::default(); partitions]);
        image.apply(&MetadataRecord::TopicCreated { id: TOPIC, name: "t".into() });
        image.apply(&MetadataRecord::PartitionsCreated { topic: TOPIC, first, partitions });
        let mut queue = ImageQueue::after(Arc::new(image.clone()));
        for step in 1..=steps {
            let (leader_epoch, shard) = (LeaderEpoch(step as i32), u16::from(step >= moved));
            let partitions = vec![(first, PartitionImage { leader_epoch, shard, ..PartitionImage::default() })];
            image.apply(&MetadataRecord::PartitionsChanged { topic: TOPIC, partitions });
            image.index = step;
            queue.push(Arc::new(image.clone()));
        }
        std::iter::from_fn(|| queue.pop()).map(|image| image.index).collect()
    }

    #[test]
    fn small_images_are_kept_up_to_a_limit() {
        assert_eq!(kept(10, 150, u64::MAX), (1..100).chain([150]).collect::<Vec<_>>());
    }

    #[test]
    fn large_images_replace_each_other_unless_they_move_a_partition() {
        assert_eq!(kept(COPIED_MAX / 2, 9, u64::MAX), [1, 9]);
        assert_eq!(kept(COPIED_MAX / 2, 9, 5), [1, 4, 5, 9]);
    }
}
