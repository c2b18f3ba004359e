//! Applies a new metadata image to the log of one shard: partitions are added, deleted, and get new settings.
//! Partitions of other brokers do not concern it.

use crate::disks::Stores;
use coreline_cluster::controller::departed_replicas::may_delete_at_once;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_cluster::settings::{dynamic_values, topic_config};
use coreline_config::{BrokerConfig, resolve_cleaner};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, PartitionIndex};
use coreline_formats::log::log_config::LogConfig;
use coreline_io::{BLOCK, Runtime};
use coreline_shards::ShardId;
use coreline_store::{CleanerOptions, PartitionSpec, Role};
use futures_util::stream::{self, StreamExt};
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of partitions that are deleted at the same time.
const DELETIONS_AT_ONCE: usize = 256;

/// Applies `new` to the log of a shard that has applied `old`.
pub async fn apply_image(
    runtime: &Runtime,
    store: &Stores,
    config: &BrokerConfig,
    shard: ShardId,
    old: &ClusterImage,
    new: &ClusterImage,
) {
    let node = BrokerId(config.node_id);
    let here = Here { node, shard, shards: new.shards_of(node) };
    let cleaner = cleaner_options(config, new);
    if old.index == 0 || cleaner != cleaner_options(config, old) {
        store.configure_cleaner(cleaner);
    }
    if old.index == 0 {
        announce_partitions(store, here, new);
    }
    let difference = difference(config, old, new);
    if old.index == 0 || difference.broker_changed {
        store.configure_disks(config, dynamic_values(new, node));
    }
    store.topics_deleted(&difference.deleted.iter().map(|topic| topic.id).collect::<Vec<_>>());
    // A new topic may have the name, and so the directory, of a deleted one: delete first.
    let gone = difference.deleted.iter();
    let deleted = gone.flat_map(|topic| here.partitions_of(topic).map(|(id, _)| (&*topic.name, id)));
    delete(store, deleted).await;
    let mut left = Vec::new();
    for (topic, id, before) in difference.changed.iter().flat_map(|(before, topic)| here.left(before.as_deref(), topic))
    {
        let is_between_cores = new.partition(id).is_some_and(PartitionImage::is_between_cores);
        if is_between_cores && store.is_handed_over(id).await {
            // The files belong to the other core.
            continue;
        }
        if !is_between_cores && !may_delete_at_once(new, node, id, before) {
            store.keep_directory(id);
        }
        store.log(id).moves_away();
        left.push((topic, id));
    }
    delete(store, left.into_iter()).await;
    store.remove_kept_aside(|id| new.partition(id).is_some_and(|partition| partition.is_on(node))).await;
    let broker_changed = difference.broker_changed;
    for (before, topic) in difference.changed {
        // Each start of a broker changes all topics that it leads partitions of. Most have nothing new for this shard,
        // and to find out the settings of a topic takes some microseconds.
        let has_same_settings = !broker_changed
            && before.is_some_and(|before| before.configs == topic.configs && before.name == topic.name);
        let has_returned = before.is_some_and(|before| before.is_trashed()) && !topic.is_trashed();
        let mut settings: Option<Arc<LogConfig>> = None;
        for (id, partition) in here.partitions_of(topic) {
            let known = before.and_then(|b| b.partition(id.index.0)).filter(|known| here.owns(known));
            let leader_epoch = partition.leader_epoch;
            let role = role_of(partition, node);
            let is_known =
                known.is_some_and(|known| known.leader_epoch == leader_epoch && role_of(known, node) == role);
            if is_known && known.is_some_and(|known| known.all_in_sync() != partition.all_in_sync()) {
                store.set_all_in_sync(id, partition.all_in_sync());
            }
            if let Some(known) = known.filter(|_| has_returned) {
                store.returns_from_trash(id, LeaderEpoch(known.leader_epoch.0.saturating_add(1)));
            }
            if !is_known || !has_same_settings {
                let log = settings.get_or_insert_with(|| Arc::new(topic_config(config, new, topic).0)).clone();
                if is_known {
                    store.reconfigure(id, log);
                } else {
                    if before.and_then(|b| b.partition(id.index.0)).is_some_and(|earlier| !earlier.is_on(node)) {
                        store.begins_anew(id).await;
                    }
                    store.assign(partition_spec(node, topic, id, partition, log));
                    if old.index == 0 && partition.adding.contains(&node) && !partition.is_candidate(node) {
                        store.continues_first_copy(id);
                    }
                }
            }
            // A topic may have ten thousand partitions: let this core's connections run in between.
            runtime.yield_if_due().await;
        }
        runtime.yield_if_due().await;
    }
    // At startup, the journals must first be rid of what they have of earlier replicas.
    if old.index > 0 {
        store.place().await;
    }
}

/// Returns false if `new` does not know the process of this node that `old` knows: another one has the node id, or the
/// metadata went back to an older state (`coreline quorum recover`). What such an image lacks must not be deleted here.
/// The next heartbeat is refused, which ends this process.
pub fn is_for_same_process(old: &ClusterImage, new: &ClusterImage, node: BrokerId) -> bool {
    let process = |image: &ClusterImage| Some(image.brokers.get(&node)?.member.as_ref()?.incarnation);
    // A decommissioned broker has no replicas. It goes on telling clients where the others are.
    process(old) == process(new) || new.balancing.has_left(node)
}

/// Gives the log of a shard new settings from the node's file, which topics inherit.
pub async fn apply_settings(
    runtime: &Runtime,
    store: &Stores,
    config: &BrokerConfig,
    shard: ShardId,
    image: &ClusterImage,
) {
    let node = BrokerId(config.node_id);
    let here = Here { node, shard, shards: image.shards_of(node) };
    store.configure_cleaner(cleaner_options(config, image));
    store.configure_disks(config, dynamic_values(image, node));
    for topic in image.topics() {
        let mut settings: Option<Arc<LogConfig>> = None;
        for (id, _) in here.partitions_of(topic) {
            let log = settings.get_or_insert_with(|| Arc::new(topic_config(config, image, topic).0));
            store.reconfigure(id, Arc::clone(log));
            runtime.yield_if_due().await;
        }
    }
}

/// A shard of this node, and how many there are.
#[derive(Clone, Copy, Debug)]
struct Here {
    node: BrokerId,
    shard: ShardId,
    shards: u16,
}

impl Here {
    /// Returns true if the shard owns a replica of the partition.
    fn owns(self, partition: &PartitionImage) -> bool {
        ShardId(partition.core_on(self.node, self.shards)) == self.shard && partition.is_on(self.node)
    }

    /// Returns the partitions of a topic whose replica was on the shard and is not on this node any more, each as it was.
    fn left<'a>(
        self,
        before: Option<&'a TopicImage>,
        after: &'a TopicImage,
    ) -> impl Iterator<Item = (&'a str, PartitionId, &'a PartitionImage)> {
        let had = before.into_iter().flat_map(move |before| self.partitions_of(before));
        let is_gone = move |id: PartitionId| after.partition(id.index.0).is_some_and(|p| !p.is_on(self.node));
        had.filter(move |(id, _)| is_gone(*id)).map(|(id, before)| (&*after.name, id, before))
    }

    /// Returns the partitions of a topic that the shard owns.
    fn partitions_of(self, topic: &TopicImage) -> impl Iterator<Item = (PartitionId, &PartitionImage)> {
        topic.partitions_on(self.node, self.shard.0, self.shards)
    }
}

/// Returns what the log of a node must know of a partition.
pub fn partition_spec(
    node: BrokerId,
    topic: &TopicImage,
    id: PartitionId,
    partition: &PartitionImage,
    config: Arc<LogConfig>,
) -> PartitionSpec {
    let leader_epoch = partition.leader_epoch;
    let role = role_of(partition, node);
    let all_in_sync = partition.all_in_sync();
    PartitionSpec { id, topic: topic.directory.clone(), leader_epoch, config, role, all_in_sync }
}

/// Returns the part of a node's log among the replicas of a partition.
pub fn role_of(partition: &PartitionImage, node: BrokerId) -> Role {
    match &partition.replicas[..] {
        _ if partition.leader != node => Role::Follower,
        [_] => Role::Alone,
        _ => Role::Leader,
    }
}

/// Tells the store at the start which partitions this node has according to the metadata. The disk may hold others:
/// also those that the metadata give to another broker are kept until somebody decides.
fn announce_partitions(store: &Stores, here: Here, image: &ClusterImage) {
    let is_here = move |partition: &PartitionImage| partition.is_on(here.node);
    // The partitions of a topic come one after the other, and to find a topic takes longer than all the rest.
    let last: Cell<Option<&TopicImage>> = Cell::new(None);
    let has_id = |id: PartitionId| {
        last.set(last.get().filter(|topic| topic.id == id.topic).or_else(|| image.topic_by_id(id.topic).map(|t| &**t)));
        last.get().and_then(|topic| topic.partition(id.index.0)).is_some_and(is_here)
    };
    let image = image.clone();
    store.announce(has_id, move |topic, index| {
        let topic = image.topic_in_directory(topic).filter(|topic| topic.partition(index).is_some_and(is_here))?;
        Some(PartitionId { topic: topic.id, index: PartitionIndex(index) })
    });
}

/// Returns the compaction settings of the node. Its shards share the memory and the bandwidth.
fn cleaner_options(config: &BrokerConfig, image: &ClusterImage) -> CleanerOptions {
    let id = BrokerId(config.node_id);
    let node = resolve_cleaner(config, dynamic_values(image, id));
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    CleanerOptions {
        backoff: Duration::from_millis(node.backoff_ms),
        dedupe_buffer_bytes: size(node.dedupe_buffer_bytes),
        dedupe_buffers: node.dedupe_buffers,
        io_buffer_bytes: size(node.io_buffer_bytes / 2).max(BLOCK),
        load_factor: node.load_factor,
        bytes_per_second: node.bytes_per_second,
    }
}

struct Difference<'a> {
    /// True if settings of the broker have changed, which all topics inherit.
    broker_changed: bool,
    deleted: Vec<&'a TopicImage>,
    /// Created and changed topics: the old state, if there is one, and the new state.
    changed: Vec<(Option<&'a TopicImage>, &'a TopicImage)>,
}

fn difference<'a>(config: &BrokerConfig, old: &'a ClusterImage, new: &'a ClusterImage) -> Difference<'a> {
    let node = BrokerId(config.node_id);
    let broker_changed = [None, Some(node)].iter().any(|k| old.broker_configs.get(k) != new.broker_configs.get(k));
    let mut difference = Difference { broker_changed, deleted: Vec::new(), changed: Vec::new() };
    for (before, after) in new.changed_topics(old) {
        match (before, after) {
            (Some(b), Some(a)) if b.id == a.id => difference.changed.push((Some(b), a)),
            (before, after) => {
                difference.deleted.extend(before);
                difference.changed.extend(after.map(|a| (None, a)));
            }
        }
    }
    if broker_changed {
        // Topics inherit settings from the broker.
        let before = |topic: &TopicImage| old.topic_by_id(topic.id).map(|b| &**b);
        difference.changed = new.topics().map(|topic| (before(topic), &**topic)).collect();
    }
    difference
}

/// Deletes partitions concurrently: each deletion is a journal record, and concurrent ones share a group commit.
async fn delete(store: &Stores, partitions: impl Iterator<Item = (&str, PartitionId)>) {
    let one = async |(topic, id): (&str, PartitionId)| {
        if let Err(error) = store.delete(id).await {
            tracing::error!(topic, index = id.index.0, "failed to delete the partition's files: {error}");
        }
    };
    stream::iter(partitions).map(one).buffer_unordered(DELETIONS_AT_ONCE).collect::<()>().await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use coreline_cluster::controller::{Member, MetadataRecord};
    use coreline_formats::ids::{LeaderEpoch, Offset, TopicId};
    use coreline_formats::log::batch::BatchBuilder;
    use coreline_formats::log::partition_state::segment_list::{self, SegmentList};
    use coreline_io::sim::{CrashKind, SimNode, SimOptions, SimWorld};
    use coreline_store::{Acks, Append, AppendOrigin, LogStore, StoreOptions, TxnAppend};
    use std::path::Path;
    use std::rc::Rc;
    use uuid::Uuid;

    fn create(image: &mut ClusterImage, id: u128, name: &str) {
        image.apply(&MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(id)), name: name.into() });
    }

    #[test]
    fn a_shard_owns_only_partitions_of_its_node() {
        let placed = |broker, shard| {
            let replicas = vec![BrokerId(broker)];
            PartitionImage { leader: BrokerId(broker), replicas: replicas.into(), shard, ..PartitionImage::default() }
        };
        let mut image = ClusterImage::default();
        create(&mut image, 1, "t");
        image.apply(&MetadataRecord::PartitionsCreated {
            topic: TopicId(Uuid::from_u128(1)),
            first: PartitionIndex(0),
            partitions: vec![placed(1, 0), placed(2, 0), placed(1, 1), placed(1, 2)],
        });
        let topic = image.topic("t").expect("made");
        let owned = |shard| {
            let here = Here { node: BrokerId(1), shard: ShardId(shard), shards: 2 };
            here.partitions_of(topic).map(|(id, _)| id.index.0).collect::<Vec<_>>()
        };
        assert_eq!([owned(0), owned(1)], [vec![0, 3], vec![2]], "the third core is the first of two");
    }

    #[test]
    fn images_for_another_process_of_the_node_are_told_apart() {
        let node = BrokerId(1);
        let registered = |incarnation: u128| {
            let member = Some(Member { incarnation: Uuid::from_u128(incarnation), ..Member::default() });
            let (id, host) = (node, "h".to_owned());
            let mut image = ClusterImage::default();
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 0, member });
            image
        };
        let known = registered(7);
        let mut later = known.clone();
        create(&mut later, 1, "t");
        assert!(is_for_same_process(&known, &later, node));
        assert!(!is_for_same_process(&known, &registered(8), node), "another machine has the node id");
        assert!(!is_for_same_process(&known, &ClusterImage::default(), node), "the metadata come from a backup");
    }

    #[test]
    fn replicas_come_and_go() {
        let (node, topic) = (BrokerId(1), TopicId(Uuid::from_u128(1)));
        let on = |brokers: &[i32]| {
            let replicas: Vec<BrokerId> = brokers.iter().copied().map(BrokerId).collect();
            PartitionImage { leader: replicas[0], replicas: replicas.into(), ..PartitionImage::default() }
        };
        let mut before = ClusterImage::default();
        create(&mut before, 1, "t");
        let partitions = vec![on(&[1, 2]), on(&[2, 3]), on(&[3]), on(&[1])];
        before.apply(&MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions });
        let mut after = before.clone();
        let partitions = [on(&[2]), on(&[2, 3, 1]), on(&[3, 2]), on(&[2, 1])];
        let partitions = (0..).map(PartitionIndex).zip(partitions).collect();
        after.apply(&MetadataRecord::PartitionsChanged { topic, partitions });
        let partitions = vec![on(&[1])];
        after.apply(&MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(4), partitions });
        let (old, new) = (before.topic("t").expect("made"), after.topic("t").expect("made"));
        let here = Here { node, shard: ShardId(0), shards: 1 };
        assert_eq!(Vec::from_iter(here.left(Some(old), new).map(|(_, id, _)| id.index.0)), [0]);
    }

    /// This node has had a replica on another core, whose file still lists the segments.
    #[test]
    fn a_replica_that_comes_from_other_brokers_does_not_miss_old_segments() {
        let config = BrokerConfig::default();
        let (here, there) = (BrokerId(config.node_id), BrokerId(config.node_id + 1));
        let id = PartitionId { topic: TopicId(Uuid::from_u128(1)), index: PartitionIndex(0) };
        let on = |replicas: Vec<BrokerId>| PartitionImage {
            leader: there,
            replicas: replicas.into(),
            ..PartitionImage::default()
        };
        let records = [
            MetadataRecord::TopicCreated { id: id.topic, name: "t".into() },
            MetadataRecord::PartitionsCreated { topic: id.topic, first: id.index, partitions: vec![on(vec![there])] },
        ];
        let before = ClusterImage::from_records(5, &records);
        let mut after = before.clone();
        let partitions = vec![(id.index, on(vec![there, here]))];
        after.apply(&MetadataRecord::PartitionsChanged { topic: id.topic, partitions });

        let world = SimWorld::new(1, SimOptions::default());
        let node = world.node("broker");
        let runtime = node.runtime();
        let old = SegmentList { end: 9, bases: vec![0], ..SegmentList::default() };
        let file = segment_list::encode([(id, &old)].into_iter());
        node.put_file(Path::new(SimNode::DATA_DIR).join("segment-lists/shard-0001"), &file);
        world.block_on(async {
            let fatal = Rc::new(|reason, message| panic!("{reason:?}: {message}"));
            let mut options = StoreOptions::new(SimNode::DATA_DIR, 0, fatal);
            options.journal_file_bytes = 4 << 20;
            let store = Stores::one(LogStore::open(runtime.clone(), options).await.expect("the store opens"));
            apply_image(&runtime, &store, &config, ShardId(0), &ClusterImage::default(), &before).await;
            store.complete_assignments(|_| false).await.expect("nothing to write");
            apply_image(&runtime, &store, &config, ShardId(0), &before, &after).await;
            assert_eq!(store.log(id).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        });
    }

    /// The journal of shard 0 has a record of a partition that the node lost while it was down. Shard 1 gets it back.
    #[test]
    fn what_is_kept_of_a_partition_goes_when_another_shard_gets_it() {
        let config = BrokerConfig::default();
        let (here, there) = (BrokerId(config.node_id), BrokerId(config.node_id + 1));
        let id = PartitionId { topic: TopicId(Uuid::from_u128(1)), index: PartitionIndex(0) };
        let image = |index, leader, shard| {
            let partition = PartitionImage { leader, replicas: [leader].into(), shard, ..PartitionImage::default() };
            let records = [
                MetadataRecord::ShardsChanged { broker: Some(here), shards: 2 },
                MetadataRecord::TopicCreated { id: id.topic, name: "t".into() },
                MetadataRecord::PartitionsCreated { topic: id.topic, first: id.index, partitions: vec![partition] },
            ];
            ClusterImage::from_records(index, &records)
        };
        let world = SimWorld::new(1, SimOptions::default());
        let node = world.node("broker");
        let open = async |image: &ClusterImage| {
            let fatal = Rc::new(|reason, message| panic!("{reason:?}: {message}"));
            let mut options = StoreOptions::new(SimNode::DATA_DIR, 0, fatal);
            options.journal_file_bytes = 4 << 20;
            let store = Stores::one(LogStore::open(node.runtime(), options).await.expect("the store opens"));
            apply_image(&node.runtime(), &store, &config, ShardId(0), &ClusterImage::default(), image).await;
            store.complete_assignments(|_| false).await.expect("nothing to write");
            store
        };
        world.block_on(async {
            let store = open(&image(5, here, 0)).await;
            let mut batch = BatchBuilder::default();
            batch.push(0, None, Some(b"v"));
            let batch = BytesMut::from(&batch.build(Offset(0), LeaderEpoch(-1))[..]);
            let origin = AppendOrigin { acks: Acks::Local, now_ms: 0 };
            store.log(id).append(Append::batch(batch, origin, TxnAppend::default())).await.expect("acked");
        });
        node.crash_by(CrashKind::Kill);
        node.restart();
        world.block_on(async {
            let (lost, back) = (image(6, there, 0), image(7, here, 1));
            let store = open(&lost).await;
            assert!(store.log(id).is_here(), "its record is kept");
            apply_image(&node.runtime(), &store, &config, ShardId(0), &lost, &back).await;
            assert!(!store.log(id).is_here());
        });
    }

    #[test]
    fn the_difference_holds_created_deleted_and_changed_topics() {
        let mut old = ClusterImage::default();
        for (id, name) in [(1, "b"), (2, "d"), (3, "f"), (4, "h")] {
            create(&mut old, id, name);
        }
        let mut new = old.clone();
        new.apply(&MetadataRecord::TopicDeleted { id: TopicId(Uuid::from_u128(2)) });
        new.apply(&MetadataRecord::TopicDeleted { id: TopicId(Uuid::from_u128(4)) });
        new.apply(&MetadataRecord::TopicDeleted { id: TopicId(Uuid::from_u128(3)) });
        for (id, name) in [(5, "a"), (6, "f"), (7, "z")] {
            create(&mut new, id, name);
        }
        let config = BrokerConfig::default();
        let found = difference(&config, &old, &new);
        assert_eq!(found.deleted.iter().map(|t| &*t.name).collect::<Vec<_>>(), ["d", "f", "h"]);
        let changed: Vec<_> = found.changed.iter().map(|(b, a)| (b.is_some(), &*a.name)).collect();
        assert_eq!(changed, [(false, "a"), (false, "f"), (false, "z")]);
        let same = new.clone();
        let nothing = difference(&config, &new, &same);
        assert!(nothing.deleted.is_empty() && nothing.changed.is_empty());
        let setting = MetadataRecord::ConfigChanged {
            resource: coreline_cluster::controller::ConfigResource::Broker(None),
            name: "message.max.bytes".into(),
            value: Some("5".into()),
        };
        let mut reset = new.clone();
        reset.apply(&setting);
        assert_eq!(difference(&config, &new, &reset).changed.len(), new.topic_count());
    }
}
