//! Brings images to the shards of this node, and knows which they have.

use coreline_cluster::controller::elections::NO_LEADER;
use coreline_cluster::controller::{ClusterImage, MetadataRecord, PartitionImage, TopicImage};
use coreline_formats::ids::{BrokerId, PartitionIndex};
use coreline_io::sync::Notify;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::messages::{BrokerMesh, Request};
use coreline_shards::{Mesh, ShardId};
use futures_util::future::LocalBoxFuture;
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// Applies an image on the controller's own shard.
pub(super) type Apply = Rc<dyn Fn(Arc<ClusterImage>) -> LocalBoxFuture<'static, ()>>;

/// The shards of a node that runs: this one, and the others through the mesh.
struct Shards {
    mesh: Mesh<BrokerMesh>,
    local: Apply,
}

/// See the [module](self).
#[derive(Default)]
pub(super) struct Publisher {
    /// The handle of the controller's own shard, once the metadata are there.
    handle: OnceCell<ControllerHandle>,
    /// Present once all shards run.
    shards: RefCell<Option<Rc<Shards>>>,
    /// True while the shards open their logs.
    is_held: Cell<bool>,
    has_ended: Cell<bool>,
    /// Index of the image that all shards have applied.
    index: Cell<u64>,
    /// True if settings of this node have changed, which the shards combine with the image.
    has_new_settings: Cell<bool>,
    /// Notified when one of the above has changed.
    changed: Notify,
}

impl Publisher {
    /// Begins with the image of a handle, which gets later ones.
    pub(super) fn begin(&self, handle: ControllerHandle) {
        self.index.set(handle.image().index);
        assert!(self.handle.set(handle).is_ok(), "there is one handle");
        self.changed.notify_all();
    }

    /// Returns the handle of the controller's own shard, once the metadata are there.
    pub(super) fn handle(&self) -> Option<ControllerHandle> {
        self.handle.get().cloned()
    }

    /// Keeps later images back until the shards run, and returns the one with which they open their logs. They apply
    /// the difference to the next one; what changed in an image that they never saw would be missing.
    pub(super) fn hold(&self) -> Arc<ClusterImage> {
        self.is_held.set(true);
        self.handle.get().map(ControllerHandle::image).unwrap_or_default()
    }

    /// Publishes to all shards from now on.
    pub(super) fn publish_to(&self, mesh: Mesh<BrokerMesh>, local: Apply) {
        *self.shards.borrow_mut() = Some(Rc::new(Shards { mesh, local }));
        self.is_held.set(false);
        self.changed.notify_all();
    }

    /// Returns the queues to the shards, while all of them run.
    pub(super) fn mesh(&self) -> Option<Mesh<BrokerMesh>> {
        self.shards.borrow().as_ref().filter(|_| self.is_active()).map(|shards| shards.mesh.clone())
    }

    /// Publishes nothing more: the shards close their logs. Nobody waits for images any more.
    pub(super) fn end(&self) {
        self.has_ended.set(true);
        self.changed.notify_all();
    }

    /// Returns true while the shards can get images.
    pub(super) fn is_active(&self) -> bool {
        self.handle.get().is_some() && !self.is_held.get() && !self.has_ended.get()
    }

    /// Has the shards apply the newest image again, with the new settings of this node.
    pub(super) fn settings_changed(&self) {
        self.has_new_settings.set(true);
        self.changed.notify_all();
    }

    /// Returns the newest image if the shards must apply it again.
    pub(super) fn take_again(&self) -> Option<Arc<ClusterImage>> {
        self.handle.get().filter(|_| self.has_new_settings.take()).map(ControllerHandle::image)
    }

    /// Waits until the shards may get images, or have applied one.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns the index of the image that all shards have applied.
    pub(super) fn index(&self) -> u64 {
        self.index.get()
    }

    /// Waits until all shards have applied the image with this index, or a later one. Returns at once while they get
    /// none: at a start, and when the node stops.
    pub(super) async fn published(&self, index: u64) {
        while self.index.get() < index && self.is_active() {
            self.changed().await;
        }
    }

    /// Sends an image to every shard of this node and waits until all have applied it.
    pub(super) async fn publish(&self, image: Arc<ClusterImage>, node: BrokerId) {
        let (Some(handle), shards) = (self.handle.get(), self.shards.borrow().clone()) else { return };
        let index = image.index;
        match shards {
            None => handle.publish(image),
            Some(shards) => {
                if let Some(first) = image_between(&handle.image(), &image, node) {
                    shards.publish(Arc::new(first)).await;
                }
                shards.publish(image).await;
            }
        }
        self.index.set(index);
        self.changed.notify_all();
    }
}

impl Shards {
    /// A shard that does not answer is stopping, as the whole node is.
    async fn publish(&self, image: Arc<ClusterImage>) {
        let mut answers = Vec::new();
        for shard in ShardId::all(self.mesh.count()).filter(|shard| *shard != self.mesh.me()) {
            if let Ok(permit) = self.mesh.reserve(shard).await {
                answers.push(permit.call(Request::Publish(image.clone())));
            }
        }
        (self.local)(image).await;
        for answer in answers {
            let _ = answer.await;
        }
    }
}

/// Returns an image for the shards to apply before `new`, if one of them would remove files that another one has just
/// created:
///
/// - A topic was deleted since `old`, and another one created with its directory.
/// - This node has missed images, and with them that it lost its replica of a partition, and got it again on another core.
///   In between, the partition has [no replicas at all](PartitionImage::is_between_cores).
///
/// Each of these changes is an entry of its own, so there is an index between them:
///
/// ```text
/// log        5: …   6: delete t   7: create t
/// images     5      6, without any t      7
/// ```
///
/// No leader counts on the records of a replica that is deleted so: one that leaves ends the leader epoch, leaders take
/// positions only of their own epoch, and this node learns of the new one only with `new`.
fn image_between(old: &ClusterImage, new: &ClusterImage, node: BrokerId) -> Option<ClusterImage> {
    let cores = new.shards_of(node);
    let mut records = Vec::new();
    for (before, after) in new.changed_topics(old) {
        let Some(after) = after else { continue };
        let Some(before) = before.filter(|before| before.id == after.id) else {
            if old.topic_in_directory(&after.directory).is_some() {
                records.push(MetadataRecord::TopicDeleted { id: after.id });
            }
            continue;
        };
        if before.is_placed_as(after) {
            continue;
        }
        let partitions = returned(before, after, node, cores);
        if !partitions.is_empty() {
            records.push(MetadataRecord::PartitionsChanged { topic: after.id, partitions });
        }
    }
    if records.is_empty() {
        return None;
    }
    let mut between = new.clone();
    records.iter().for_each(|record| between.apply(record));
    between.index = new.index - 1;
    Some(between)
}

/// Returns the partitions of a topic whose replica was gone from a node and is there again, on another core. Each is as it
/// is in between.
fn returned(
    before: &TopicImage,
    after: &TopicImage,
    node: BrokerId,
    cores: u16,
) -> Vec<(PartitionIndex, PartitionImage)> {
    let is_returned = |before: &PartitionImage, after: &PartitionImage| {
        // A partition with one replica may have moved to the other core, and has taken its records along.
        let has_moved = || {
            let (PartitionImage { shard, partition_epoch, .. }, moved) = (after, Default::default());
            let placed = PartitionImage { shard: *shard, partition_epoch: *partition_epoch, moved, ..before.clone() };
            before.replicas.len() == 1 && *after == placed
        };
        // So has one of several replicas. Only this node names a core for it, and only after the old core has closed it.
        let has_replica_moved = || after.moved.of(node).is_some_and(|core| before.moved.of(node) != Some(core));
        let is_on_other_core = before.core_on(node, cores) != after.core_on(node, cores);
        is_on_other_core && before.is_on(node) && after.is_on(node) && !has_moved() && !has_replica_moved()
    };
    let both = before.partitions.iter().zip(after.partitions.iter());
    let numbered = (0..).map(PartitionIndex).zip(both);
    numbered
        .filter(|(_, (before, after))| is_returned(before, after))
        .map(|(index, (_, after))| {
            let PartitionImage { shard, leader_epoch, partition_epoch, .. } = *after;
            let between = PartitionImage { shard, leader_epoch, partition_epoch, ..PartitionImage::default() };
            (index, PartitionImage { leader: NO_LEADER, ..between })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::TopicId;
    use uuid::Uuid;

    #[test]
    fn a_topic_is_gone_before_another_one_has_its_name() {
        let topic =
            |id: u128, name: &str| MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(id)), name: name.into() };
        let image = |index: u64, topics: &[(u128, &str)]| {
            let records: Vec<_> = topics.iter().map(|(id, name)| topic(*id, name)).collect();
            ClusterImage::from_records(index, &records)
        };
        let old = image(5, &[(1, "a"), (2, "b")]);
        assert!(image_between(&old, &image(7, &[(1, "a"), (3, "c")]), BrokerId(1)).is_none());
        let new = image(7, &[(1, "a"), (3, "b"), (4, "c")]);
        let between = image_between(&old, &new, BrokerId(1)).expect("b was created again");
        let names: Vec<&str> = between.topics().map(|topic| &*topic.name).collect();
        assert_eq!((names, between.index), (vec!["a", "c"], 6));
    }

    /// Otherwise two cores have the files of a partition open, and the earlier one cuts off what the other has added.
    #[test]
    fn a_core_loses_a_partition_before_another_one_gets_it_back() {
        let topic = TopicId(Uuid::from_u128(1));
        let on = |replicas: &[i32], shard| {
            let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
            PartitionImage { leader: replicas[0], replicas: replicas.into(), shard, ..PartitionImage::default() }
        };
        let image = |index, partitions| {
            let records = [
                MetadataRecord::ShardsChanged { broker: Some(BrokerId(1)), shards: 2 },
                MetadataRecord::TopicCreated { id: topic, name: "t".into() },
                MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions },
            ];
            ClusterImage::from_records(index, &records)
        };
        let old =
            image(5, vec![on(&[1, 2], 4), on(&[2, 1], 4), on(&[1, 2], 4), on(&[2, 3], 4), on(&[1], 0), on(&[1], 0)]);
        let new =
            image(9, vec![on(&[2, 1], 7), on(&[2, 1], 6), on(&[2], 7), on(&[2, 1], 7), on(&[1], 1), on(&[1, 2], 7)]);
        let between = image_between(&old, &new, BrokerId(1)).expect("some have come back");
        let partitions = &between.topic("t").expect("there").partitions;
        let gone: Vec<usize> =
            (0..).zip(partitions.iter()).filter(|(_, p)| p.is_between_cores()).map(|(at, _)| at).collect();
        assert_eq!((gone, between.index), (vec![0, 5], 8));
        let moved = PartitionImage { moved: [(BrokerId(1), 1)].into_iter().collect(), ..on(&[1, 2], 4) };
        assert!(image_between(&old, &image(6, vec![moved]), BrokerId(1)).is_none(), "this node has moved its replica");
        assert!(image_between(&old, &new, BrokerId(3)).is_none(), "it has no replica on another core");
    }
}
