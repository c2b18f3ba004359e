//! Runs tiered storage on a shard: connects [`coreline_tiering`] to the shard's logs and to the cluster metadata.

use crate::shard::Shard;
use coreline_io::objects::{ObjectError, SharedObjectStore};
use coreline_io::{Runtime, TaskGroup};
use coreline_pure::config::tiering::{CACHE_BYTES, COPY_RATE, FETCH_RATE, INTERVAL, URL, generation, is_enabled};
use coreline_pure::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use coreline_pure::log::retention::{LocalFacts, Policy};
use coreline_shards::ShardId;
use coreline_store::{Isolation, ReadError, ReadRequest, Role};
use coreline_tiering::{Batches, Leadership, LocalLogs, Options, TierError, Tiers};
use futures_util::future::{Either, LocalBoxFuture, select};
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// How long startup waits for the object store. A node must be able to start during an outage of the store.
const CHECK_WITHIN: Duration = Duration::from_secs(10);

/// Starts tiered storage on a shard, if the node has an object store.
///
/// # Errors
/// Why the node must not start.
pub(crate) async fn start<R: Runtime>(shard: &Rc<Shard<R>>, store: Option<SharedObjectStore>) -> Result<(), String> {
    let (runtime, image) = (&shard.runtime, shard.image());
    let tiered = image.topics().find(|topic| is_enabled(&topic.configs));
    let Some(store) = store else {
        shard.store.use_tiers(None, runtime);
        return tiered
            .map_or(Ok(()), |topic| Err(format!("topic {} is tiered: set {URL} as on the other brokers", topic.name)));
    };
    let setting = |key| shard.config.integer(key).unsigned_abs();
    let options = Options {
        has_tiered_topics: tiered.is_some(),
        interval: Duration::from_millis(setting(INTERVAL)),
        cache_bytes: usize::try_from(setting(CACHE_BYTES)).unwrap_or(usize::MAX),
        copy_bytes_per_second: setting(COPY_RATE) / shard.shards as u64,
        fetch_bytes_per_second: setting(FETCH_RATE) / shard.shards as u64,
        ..Options::default()
    };
    let logs = Rc::new(ShardLogs(Rc::downgrade(shard)));
    let tiers = Tiers::new(runtime.clone(), Rc::new(store), &image.cluster_id, logs, options);
    shard.store.use_tiers(Some(Rc::clone(&tiers)), runtime);
    if shard.id == ShardId(0) {
        let checked = match select(pin!(tiers.check()), pin!(runtime.sleep(CHECK_WITHIN))).await {
            Either::Left((checked, _)) => checked,
            Either::Right(_) => Err(ObjectError::Unavailable("no response".to_owned()).into()),
        };
        match checked {
            Ok(()) => tracing::info!("tiered storage is available"),
            Err(TierError::Store(ObjectError::Refused(why))) => {
                return Err(format!("{URL}: the object store cannot be used: {why}"));
            }
            Err(error) => tracing::warn!("tiered storage is not available yet; will retry: {error}"),
        }
    }
    let shutdown = shard.shutdown.clone();
    drop(runtime.spawn(TaskGroup::Background, "tiered storage", async move {
        select(Box::pin(tiers.run()), pin!(shutdown.requested())).await;
    }));
    Ok(())
}

/// Weak, because the shard's stores hold the [`Tiers`].
struct ShardLogs<R: Runtime>(Weak<Shard<R>>);

impl<R: Runtime> ShardLogs<R> {
    fn shard(&self) -> Result<Rc<Shard<R>>, TierError> {
        self.0.upgrade().ok_or(TierError::NotLeader)
    }
}

fn local_error(error: ReadError) -> TierError {
    use coreline_pure::error_code::ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownTopicOrPartition};
    match error.code {
        NotLeaderOrFollower | FencedLeaderEpoch | UnknownTopicOrPartition => TierError::NotLeader,
        _ => TierError::Local(error.to_string()),
    }
}

impl<R: Runtime> LocalLogs for ShardLogs<R> {
    fn led(&self) -> Vec<PartitionId> {
        let Ok(shard) = self.shard() else { return Vec::new() };
        let (image, me) = (shard.image(), shard.node_id());
        let tiered = image.topics().filter(|topic| is_enabled(&topic.configs));
        let here = tiered.flat_map(|topic| topic.partitions_on(me, shard.id.0, shard.shards as u16));
        here.filter(|(_, partition)| partition.leader == me).map(|(id, _)| id).collect()
    }

    fn leadership(&self, id: PartitionId) -> Option<Leadership> {
        let shard = self.0.upgrade()?;
        // The store gets a new image a little later than the shard, so both must agree.
        let (spec, image) = (shard.store.tiered_spec(id)?, shard.image());
        let topic = image.topic_by_id(id.topic).filter(|topic| is_enabled(&topic.configs))?;
        spec.config.tiering.filter(|tiering| tiering.generation == generation(&topic.configs))?;
        let partition = topic.partition(id.index.0)?;
        let leads = spec.role != Role::Follower && partition.leader_epoch == spec.leader_epoch && shard.owns(partition);
        leads.then_some(Leadership {
            epoch: spec.leader_epoch,
            metadata_index: image.index,
            topic: spec.topic,
            config: spec.config,
        })
    }

    fn untiered_at(&self, id: PartitionId) -> Option<u64> {
        let image = self.0.upgrade()?.image();
        image.topic_by_id(id.topic).is_none_or(|topic| !is_enabled(&topic.configs)).then_some(image.index)
    }

    fn exists(&self, topic: TopicId) -> bool {
        self.0.upgrade().is_none_or(|shard| shard.image().topic_by_id(topic).is_some())
    }

    fn cleans_up(&self) -> bool {
        self.0.upgrade().filter(|shard| shard.id == ShardId(0)).is_some_and(|shard| {
            let image = shard.image();
            image.brokers.keys().find(|broker| image.is_active(**broker)) == Some(&shard.node_id())
        })
    }

    fn facts(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        policy: Policy,
    ) -> LocalBoxFuture<'_, Result<LocalFacts, TierError>> {
        Box::pin(async move { self.shard()?.store.local_facts(id, epoch, policy).await.map_err(local_error) })
    }

    fn read(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        offset: i64,
        max_bytes: usize,
    ) -> LocalBoxFuture<'_, Result<Batches, TierError>> {
        let (offset, isolation, current_leader_epoch) = (Offset(offset), Isolation::ReadCommitted, Some(epoch));
        let request = ReadRequest { offset, max_bytes, at_least_one: true, isolation, current_leader_epoch };
        Box::pin(async move {
            let read = self.shard()?.store.read_local(id, request).await.map_err(local_error)?;
            let aborted = read.aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset)).collect();
            Ok(Batches { records: read.records.concat().into(), end: read.end.0, aborted })
        })
    }

    fn advance_start(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: i64,
    ) -> LocalBoxFuture<'_, Result<(), TierError>> {
        Box::pin(
            async move { self.shard()?.store.advance_local_start(id, epoch, Offset(start)).await.map_err(local_error) },
        )
    }
}
