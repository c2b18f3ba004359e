//! The topics of the cluster as the state machine of groups sees them.

use coreline_cluster::controller::image::TopicChange;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_coordinators::groups::{Topic, Topics};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The topics of one metadata image. Creating and cloning a view is cheap.
#[derive(Clone, Debug)]
pub(super) struct TopicsView {
    image: Arc<ClusterImage>,
    /// Grows only when groups would see other topics or racks; images change for other reasons, too.
    epoch: u64,
    /// The number of partitions in the image.
    partition_count: usize,
    /// The brokers that have a rack. All partitions share these names.
    racks: Arc<BTreeMap<BrokerId, Arc<str>>>,
}

fn racks_of(image: &ClusterImage) -> BTreeMap<BrokerId, Arc<str>> {
    image.brokers.iter().filter_map(|(id, broker)| Some((*id, Arc::from(broker.rack.as_deref()?)))).gather()
}

impl TopicsView {
    /// Creates a view of the first image.
    pub(super) fn new(image: Arc<ClusterImage>) -> Self {
        let partition_count = image.topics().map(|topic| topic.partitions.len()).sum();
        Self { racks: Arc::new(racks_of(&image)), partition_count, image, epoch: 0 }
    }

    /// Returns the metadata image.
    pub(super) fn image(&self) -> &Arc<ClusterImage> {
        &self.image
    }

    /// Takes a newer image. Returns the deleted topics with their ids, or `None` if no topic or rack has changed.
    pub(super) fn follow(&mut self, image: Arc<ClusterImage>) -> Option<Vec<(Arc<str>, TopicId)>> {
        let racks =
            |image: &ClusterImage| -> Vec<_> { image.brokers.iter().map(|(b, r)| (*b, r.rack.clone())).collect() };
        let changed = image.changed_topics(&self.image);
        let has_new_racks = racks(&image) != racks(&self.image);
        let has_changed = !changed.is_empty() || has_new_racks;
        let is_seen = changed.iter().any(is_seen_by_groups);
        let count = |topic: Option<&TopicImage>| topic.map_or(0, |topic| topic.partitions.len());
        for (before, after) in &changed {
            self.partition_count = self.partition_count + count(*after) - count(*before);
        }
        let deleted = changed.into_iter().filter_map(|(before, after)| {
            // A new topic may have the same name: then the ids differ.
            let before = before.filter(|b| after.is_none_or(|a| a.id != b.id))?;
            Some((Arc::clone(&before.name), before.id))
        });
        let deleted: Vec<_> = deleted.collect();
        if has_new_racks {
            self.racks = Arc::new(racks_of(&image));
        }
        self.image = image;
        self.epoch += u64::from(has_new_racks || is_seen);
        has_changed.then_some(deleted)
    }

    /// Returns the topics that have another name in a newer image, with their present names and their ids.
    pub(super) fn renamed_in(&self, image: &ClusterImage) -> Vec<(Arc<str>, TopicId)> {
        let changed = if image.has_former_names() { image.changed_topics(&self.image) } else { Vec::new() };
        let both = changed.into_iter().filter_map(|(before, after)| before.zip(after));
        let renamed = both.filter(|(before, after)| before.id == after.id && before.name != after.name);
        renamed.map(|(before, _)| (Arc::clone(&before.name), before.id)).collect()
    }

    fn describe(&self, topic: &TopicImage) -> Topic {
        let rack = |broker: &BrokerId| self.racks.get(broker).cloned();
        let racks = topic.partitions.iter().map(|p| p.replicas.iter().filter_map(rack).collect());
        Topic {
            id: topic.id,
            name: Arc::clone(&topic.name),
            partitions: i32::try_from(topic.partitions.len()).expect("indexes are 31 bits"),
            racks: if self.racks.is_empty() { Vec::new() } else { racks.collect() },
        }
    }
}

/// Returns true if groups see the change of a topic. They do not see new leader epochs: otherwise all groups would
/// compare their topics whenever a broker starts.
fn is_seen_by_groups(change: &TopicChange<'_>) -> bool {
    let (Some(before), Some(after)) = change else { return true };
    if before.name != after.name {
        return true;
    }
    if before.is_placed_as(after) {
        return false;
    }
    let are_same = |(before, after): (&PartitionImage, &PartitionImage)| before.replicas == after.replicas;
    before.id != after.id
        || before.partitions.len() != after.partitions.len()
        || !before.partitions.iter().zip(&after.partitions).all(are_same)
}

impl Topics for TopicsView {
    fn by_name(&self, name: &str) -> Option<Topic> {
        self.image.topic(name).map(|topic| self.describe(topic))
    }

    fn id_of(&self, name: &str) -> Option<TopicId> {
        self.image.topic(name).map(|topic| topic.id)
    }

    fn shape_of(&self, name: &str) -> Option<(TopicId, i32)> {
        self.image
            .topic(name)
            .map(|topic| (topic.id, i32::try_from(topic.partitions.len()).expect("indexes are 31 bits")))
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.image.visible_topic_by_id(id).map(|topic| self.describe(topic))
    }

    fn renamed(&self, id: TopicId) -> Option<Arc<str>> {
        let topic = self.has_renamed().then(|| self.image.topic_by_id(id)).flatten()?;
        (!topic.former_names.is_empty()).then(|| Arc::clone(&topic.name))
    }

    fn has_renamed(&self) -> bool {
        self.image.has_former_names()
    }

    fn has_mirror(&self, id: TopicId) -> bool {
        self.image.mirrors.topic(id).is_some()
    }

    fn awaits_positions(&self, id: TopicId) -> bool {
        self.image.topic_by_id(id).is_some_and(|topic| coreline_cluster::settings::awaits_positions(topic))
    }

    fn names(&self) -> Vec<Arc<str>> {
        self.image.visible_topics().map(|topic| Arc::clone(&topic.name)).collect()
    }

    fn partition_count(&self) -> usize {
        self.partition_count
    }

    fn epoch(&self) -> u64 {
        self.epoch
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::PartitionIndex;
    use uuid::Uuid;

    fn with(image: &Arc<ClusterImage>, records: &[MetadataRecord]) -> Arc<ClusterImage> {
        let mut image = (**image).clone();
        records.iter().for_each(|record| image.apply(record));
        Arc::new(image)
    }

    #[test]
    fn the_epoch_grows_only_with_topics_and_racks() {
        let id = TopicId(Uuid::from_u128(5));
        let mut view = TopicsView::new(Arc::default());
        let created = MetadataRecord::TopicCreated { id, name: "t".into() };
        let replicas = vec![BrokerId(1)];
        let partitions = vec![PartitionImage { replicas: replicas.into(), ..PartitionImage::default() }; 3];
        let more = MetadataRecord::PartitionsCreated { topic: id, first: PartitionIndex(0), partitions };
        assert_eq!(view.follow(with(view.image(), &[created, more])), Some(vec![]));
        assert_eq!(view.follow(with(view.image(), &[MetadataRecord::ProducerIdsAllocated { next: 5 }])), None);
        assert_eq!((view.epoch(), view.partition_count()), (1, 3));
        let topic = view.by_name("t").expect("the topic exists");
        assert_eq!((topic.partitions, topic.racks.len()), (3, 0));
        assert_eq!(view.by_id(id), Some(topic));
        assert_eq!((view.id_of("t"), view.id_of("u")), (Some(id), None));
        let registered = MetadataRecord::BrokerRegistered {
            member: None,
            id: BrokerId(1),
            host: "h".into(),
            port: 1,
            rack: Some("r".into()),
            epoch: 0,
        };
        assert_eq!(view.follow(with(view.image(), &[registered])), Some(vec![]));
        assert_eq!(view.by_id(id).expect("the topic exists").racks, vec![vec![Arc::from("r")]; 3]);
        let deleted = MetadataRecord::TopicDeleted { id };
        let again = MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(6)), name: "t".into() };
        assert_eq!(view.follow(with(view.image(), &[deleted, again])), Some(vec![("t".into(), id)]));
        let deleted = MetadataRecord::TopicDeleted { id: TopicId(Uuid::from_u128(6)) };
        assert_eq!(view.follow(with(view.image(), &[deleted])).map(|gone| gone.len()), Some(1));
        assert_eq!((view.by_name("t"), view.names().len(), view.epoch(), view.partition_count()), (None, 0, 4, 0));
    }

    #[test]
    fn groups_do_not_see_that_a_broker_starts_again() {
        let (id, leader) = (TopicId(Uuid::from_u128(5)), BrokerId(1));
        let (host, rack, member) = ("h".to_owned(), None, None);
        let registered = MetadataRecord::BrokerRegistered { id: leader, host, port: 1, rack, epoch: 0, member };
        let partitions = vec![PartitionImage { leader, replicas: [leader].into(), ..PartitionImage::default() }];
        let first = [
            registered.clone(),
            MetadataRecord::TopicCreated { id, name: "t".into() },
            MetadataRecord::PartitionsCreated { topic: id, first: PartitionIndex(0), partitions },
        ];
        let mut view = TopicsView::new(Arc::default());
        assert_eq!(view.follow(with(view.image(), &first)), Some(vec![]));
        // Coordinators learn of the new leader epoch, though: they may be on that broker.
        assert_eq!(view.follow(with(view.image(), &[registered])), Some(vec![]));
        assert_eq!(view.epoch(), 1);
    }
}
