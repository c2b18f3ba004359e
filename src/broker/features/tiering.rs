//! Runs tiered storage on a shard: connects [`coreline_tiering`] to the shard's logs and to the cluster metadata.

use bytes::Bytes;
use coreline_backup::{Archive, BackupError};
use coreline_cluster::controller::object_store::may_have_objects;
use coreline_cluster::controller::{Command, TopicImage};
use coreline_cluster::singleton_tasks::runner;
use coreline_cluster::startup_refusals::{check_without_store, topic_settings};
use coreline_config::tiering::{URL, generation, is_enabled};
use coreline_config::{Key, keys};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use coreline_formats::log::retention::{LocalFacts, Policy};
use coreline_formats::{Error, failure};
use coreline_io::objects::{ObjectError, SharedObjectStore};
use coreline_io::{Monotonic, TaskGroup, within};
use coreline_node::Shard;
use coreline_node::feature::Feature;
use coreline_shards::ShardId;
use coreline_store::{Isolation, ReadError, ReadRequest, Role};
use coreline_tiering::turns::{PIECE_BYTES, end_turn_if_due};
use coreline_tiering::{
    BackupFacts, Batches, Fate, Identity, Incarnation, Leadership, LocalLogs, Options, TierError, Tiers, rehearsal,
};
use futures_util::future::{LocalBoxFuture, join};
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// How long startup waits for the object store. A node must be able to start during an outage of the store.
const CHECK_WITHIN: Duration = Duration::from_secs(10);
const CHECK_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// How long the voters of a new cluster may take to register as brokers. Until then, nothing tells them from dedicated controllers.
const REGISTER_WITHIN: Duration = Duration::from_secs(30);
/// A new cluster with dedicated controllers is expected to get as many brokers as it has voters, up to this number.
const BROKERS_EXPECTED_MAX: usize = 3;
const IDENTIFY_WITHIN_MS: i32 = 10_000;
/// How long the store may take to apply an election that the shard knows of.
const ELECTION_POLLS: u32 = 200;
const ELECTION_POLL: Duration = Duration::from_millis(5);

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Tiering(shard.store.tiers()))
}

struct Tiering(Option<Rc<Tiers>>);

impl Feature for Tiering {
    fn partition_left(&self, id: PartitionId) {
        self.0.iter().for_each(|tiers| tiers.forget(id));
    }
}

/// Starts tiered storage on a shard, if the node has an object store. It starts before other features, which read through it.
///
/// # Errors
/// Why the node must not start.
pub(crate) fn start(shard: &Rc<Shard>, store: Option<SharedObjectStore>) -> Result<(), Error> {
    let (runtime, image) = (&shard.runtime, shard.image());
    let Some(store) = store else {
        shard.store.use_tiers(None, runtime);
        return check_without_store(topic_settings(&image));
    };
    let setting = |key: Key<i64>| shard.config.get(key).unsigned_abs();
    // A share of 0 would stop all transfers.
    let share_of = |rate| (setting(rate) / shard.shards as u64).max(1);
    let options = Options {
        has_tiered_topics: image.topics().any(|topic| is_enabled(&topic.configs)),
        watches_store: shard.id == ShardId(0),
        keeps_backups: true,
        interval: Duration::from_millis(setting(keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS)),
        cache_bytes: usize::try_from(setting(keys::REMOTE_STORAGE_CACHE_BYTES)).unwrap_or(usize::MAX),
        copy_bytes_per_second: share_of(keys::REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND),
        fetch_bytes_per_second: share_of(keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND),
        ..Options::default()
    };
    let logs = Rc::new(ShardLogs { shard: Rc::downgrade(shard), began: runtime.now() });
    let tiers =
        Tiers::new(runtime.clone(), Rc::new(store), &image.cluster_id, logs.clone(), shard.jobs.clone(), options);
    shard.store.use_tiers(Some(Rc::clone(&tiers)), runtime);
    shard.spawn_until_shutdown("tiered storage", async move {
        join(Box::pin(Rc::clone(&tiers).run()), Box::pin(logs.watch_metadata(&tiers))).await;
    });
    Ok(())
}

/// Checks the object store before the node serves clients. Call this on shard 0, once it gets new metadata.
///
/// # Errors
/// Why the node must not start.
pub(crate) async fn check_at_startup(shard: &Shard) -> Result<(), Error> {
    let (runtime, Some(tiers)) = (&shard.runtime, shard.store.tiers()) else { return Ok(()) };
    let obstacle = async || {
        let checking = Box::pin(tiers.obstacle_to_start(shard.image().topic_count() > 0));
        let late = || Err(ObjectError::Unavailable("no response".to_owned()).into());
        within(runtime, CHECK_WITHIN, checking).await.unwrap_or_else(late)
    };
    let mut checked = obstacle().await;
    // Other brokers of a new cluster may have begun to use the store since this one got its metadata. Only a second check with
    // newer metadata can tell, so an outage must not end the wait: the others may have refused to start.
    if matches!(checked, Ok(Some(_))) {
        checked = loop {
            let why = match shard.controller.catch_up(runtime, IDENTIFY_WITHIN_MS).await {
                Err(error) => error.message,
                Ok(()) => match obstacle().await {
                    Err(TierError::Store(ObjectError::Unavailable(why))) => why,
                    checked => break checked,
                },
            };
            tracing::warn!(
                "startup waits, because the object store may not be this cluster's; will check again: {why}"
            );
            runtime.sleep(CHECK_AGAIN_AFTER).await;
        };
    }
    match checked {
        Ok(None) if tiers.is_rehearsal() => {
            tracing::info!("this cluster is a rehearsal: it reads the object store, and never changes it");
        }
        Ok(None) => tracing::info!("tiered storage is available"),
        Ok(Some(why)) => return Err(failure!("{URL}: the object store cannot be used: {why}")),
        Err(error) => tracing::warn!("tiered storage is not available yet; will retry: {error}"),
    }
    Ok(())
}

/// With less free space than this, tiered storage goes before backups.
const SHORT_BELOW_PERCENT: u64 = 10;

struct ShardLogs {
    /// Weak, because the shard's stores hold the [`Tiers`].
    shard: Weak<Shard>,
    began: Monotonic,
}

impl ShardLogs {
    fn shard(&self) -> Result<Rc<Shard>, TierError> {
        self.shard.upgrade().ok_or(TierError::NotLeader)
    }

    fn archive(&self) -> Result<Archive, TierError> {
        Ok(Archive::new(self.shard()?.store.tiers().ok_or(TierError::NotLeader)?.store()))
    }

    /// Notes unclean elections, until the future is dropped.
    async fn watch_metadata(&self, tiers: &Rc<Tiers>) {
        let Ok(controller) = self.shard().map(|shard| shard.controller.clone()) else { return };
        let mut old = controller.image();
        loop {
            controller.changed().await;
            let new = controller.image();
            for (before, after) in new.changed_topics(&old) {
                let Some(before) = before.filter(|before| may_have_objects(before)) else { continue };
                if let Some(after) = after.filter(|after| after.id == before.id) {
                    self.load_after_unclean_elections(tiers, before, after);
                }
            }
            old = new;
        }
    }

    /// A leader that has lost uploaded records can continue after them only until it takes an append. Producers do not wait for
    /// the store, so the manifest is read at once.
    fn load_after_unclean_elections(&self, tiers: &Rc<Tiers>, before: &TopicImage, after: &TopicImage) {
        let Ok(shard) = self.shard() else { return };
        for (index, (old, new)) in before.partitions.iter().zip(&after.partitions).enumerate() {
            let may_lack_records = new.unclean_epoch > old.unclean_epoch || !old.is_candidate(new.leader);
            let is_elected = new.leader == shard.node_id() && new.leader_epoch > old.leader_epoch;
            if !(is_elected && may_lack_records && is_enabled(&after.configs) && shard.owns(new)) {
                continue;
            }
            let (tiers, runtime, id) = (Rc::clone(tiers), shard.runtime.clone(), after.partition_id(index));
            drop(shard.runtime.spawn(TaskGroup::Replication, "read a manifest after an election", async move {
                for _ in 0..ELECTION_POLLS {
                    if tiers.manifest(id, 0).await.err() != Some(TierError::NotLeader) {
                        break;
                    }
                    runtime.sleep(ELECTION_POLL).await;
                }
            }));
        }
    }
}

fn backup_error(error: BackupError) -> TierError {
    match error {
        BackupError::Store(error) => TierError::Store(error),
        BackupError::Other(why) => TierError::Store(ObjectError::Unavailable(why)),
    }
}

fn local_error(error: ReadError) -> TierError {
    use coreline_formats::error_code::ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownTopicOrPartition};
    match error.code {
        NotLeaderOrFollower | FencedLeaderEpoch | UnknownTopicOrPartition => TierError::NotLeader,
        _ => TierError::Local(error.to_string()),
    }
}

impl LocalLogs for ShardLogs {
    fn led(&self) -> Vec<PartitionId> {
        let Ok(shard) = self.shard() else { return Vec::new() };
        let (image, me) = (shard.image(), shard.node_id());
        let tiered = image.topics().filter(|topic| is_enabled(&topic.configs));
        let here = tiered.flat_map(|topic| topic.partitions_on(me, shard.id.0, shard.shards as u16));
        here.filter(|(_, partition)| partition.leader == me).map(|(id, _)| id).collect()
    }

    fn leadership(&self, id: PartitionId) -> Option<Leadership> {
        let shard = self.shard.upgrade()?;
        // The store gets a new image a little later than the shard, so both must agree.
        let (spec, image) = (shard.store.log(id).tiered_spec()?, shard.image());
        let topic = image.topic_by_id(id.topic).filter(|topic| is_enabled(&topic.configs))?;
        spec.config.tiering.filter(|tiering| tiering.generation == generation(&topic.configs))?;
        let partition = topic.partition(id.index.0)?;
        let leads = spec.role != Role::Follower && partition.leader_epoch == spec.leader_epoch && shard.owns(partition);
        leads.then_some(Leadership {
            epoch: spec.leader_epoch,
            metadata_index: image.index,
            topic: spec.topic_name().clone(),
            config: spec.config,
        })
    }

    fn is_in_doubt(&self, id: PartitionId) -> bool {
        self.shard.upgrade().is_some_and(|shard| shard.is_in_doubt(id))
    }

    fn metadata_index(&self) -> u64 {
        self.shard.upgrade().map_or(0, |shard| shard.image().index)
    }

    fn identity(&self) -> Identity {
        let Some(image) = self.shard.upgrade().map(|shard| shard.image()) else { return Identity::default() };
        Identity { incarnation: Incarnation::of(&image), location: image.object_store.location }
    }

    fn identify(&self, location: Option<u64>) -> LocalBoxFuture<'_, Result<(), TierError>> {
        Box::pin(async move {
            let (shard, command) = (self.shard()?, Command::IdentifyObjectStore { location });
            let submitted = shard.controller.submit_within(&shard.runtime, command, IDENTIFY_WITHIN_MS).await;
            let failed = |why| TierError::Local(format!("the metadata cannot record the object store: {why}"));
            submitted.map(drop).map_err(|error| failed(error.message))
        })
    }

    fn electorate(&self) -> Option<(BrokerId, usize)> {
        let shard = self.shard.upgrade()?;
        let image = shard.image();
        let is_early = shard.config.quorum.is_controller && shard.runtime.now().since(self.began) < REGISTER_WITHIN;
        let voters = image.voters.values().map(|voter| voter.node).filter(|_| is_early);
        let brokers: BTreeSet<BrokerId> = image.brokers.keys().copied().chain(voters).gather();
        // Dedicated controllers do not tell how many brokers will follow. Until there is a topic, nothing is lost by waiting.
        let is_forming = !shard.config.quorum.is_controller && image.topic_count() == 0;
        let expected = if is_forming { image.voters.len().min(BROKERS_EXPECTED_MAX) } else { 0 };
        Some((shard.node_id(), brokers.len().max(expected)))
    }

    fn backup(&self) -> LocalBoxFuture<'_, Result<BackupFacts, TierError>> {
        Box::pin(async move {
            let archive = self.archive()?;
            let Some((head, _)) = archive.head().await.map_err(backup_error)? else {
                return Ok(BackupFacts::default());
            };
            let mut topics = BTreeSet::new();
            // A backup without a readable index proves nothing, and cannot be restored either.
            if let Some(latest) = head.latest
                && let Ok(backup) = archive.backup(latest.index).await.map_err(backup_error)?
            {
                topics.extend(backup.chains.keys().map(|id| id.topic));
            }
            head.deleted.iter().for_each(|topic| _ = topics.remove(topic));
            Ok(BackupFacts { metadata_index: head.metadata_index, topics })
        })
    }

    fn kept_backups(&self) -> LocalBoxFuture<'_, Result<usize, TierError>> {
        Box::pin(async move {
            let head = self.archive()?.head().await.map_err(backup_error)?;
            Ok(head.map_or(0, |(head, _)| head.additions.kept.count_tiered()))
        })
    }

    fn fate(&self, topic: TopicId) -> Fate {
        let Some(image) = self.shard.upgrade().map(|shard| shard.image()) else { return Fate::Unknown };
        match image.topic_by_id(topic) {
            Some(found) if is_enabled(&found.configs) => Fate::Tiered,
            Some(found) => Fate::Untiered(generation(&found.configs)),
            None if image.object_store.is_discarded(topic) => Fate::Deleted,
            None => Fate::Unknown,
        }
    }

    fn exists(&self, topic: TopicId) -> bool {
        self.shard.upgrade().is_none_or(|shard| shard.image().topic_by_id(topic).is_some())
    }

    fn has_partition(&self, id: PartitionId) -> bool {
        self.shard.upgrade().is_none_or(|shard| shard.image().partition(id).is_some())
    }

    fn start_in_backup(&self, id: PartitionId) -> Option<i64> {
        rehearsal::start_in_backup(&self.shard.upgrade()?.image(), id)
    }

    fn cleans_up(&self) -> bool {
        let Some(shard) = self.shard.upgrade().filter(|shard| shard.id == ShardId(0)) else { return false };
        // With outdated metadata, it would take new topics for unknown ones, and advise discarding them.
        shard.lease.holds(shard.runtime.now()) && runner(&shard.image()) == Some(shard.node_id())
    }

    fn facts(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        policy: Policy,
    ) -> LocalBoxFuture<'_, Result<LocalFacts, TierError>> {
        Box::pin(async move { self.shard()?.store.log(id).local_facts(epoch, policy).await.map_err(local_error) })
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
            let shard = self.shard()?;
            let read = shard.store.log(id).read_local(request).await.map_err(local_error)?;
            let mut records = Vec::with_capacity(read.records.iter().map(Bytes::len).sum());
            for piece in read.records.iter().flat_map(|part| part.chunks(PIECE_BYTES)) {
                records.extend_from_slice(piece);
                end_turn_if_due(&shard.runtime, self, id).await;
            }
            let aborted = read.aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset)).collect();
            Ok(Batches { records: records.into(), end: read.end.0, aborted })
        })
    }

    fn yield_to_producers(&self, id: PartitionId) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            if let Ok(shard) = self.shard() {
                shard.store.log(id).yield_to_light_clients().await;
            }
        })
    }

    fn is_short_of_space(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            let Ok(shard) = self.shard() else { return false };
            let disks = crate::disks::usage::disks(&shard).await;
            disks.iter().any(|(.., space)| space.free_bytes < space.size_bytes / 100 * SHORT_BELOW_PERCENT)
        })
    }

    fn advance_start(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: i64,
    ) -> LocalBoxFuture<'_, Result<(), TierError>> {
        Box::pin(async move {
            self.shard()?.store.log(id).advance_local_start(epoch, Offset(start)).await.map_err(local_error)
        })
    }

    fn skip(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        offsets: Range<i64>,
    ) -> LocalBoxFuture<'_, Result<bool, TierError>> {
        let offsets = Offset(offsets.start)..Offset(offsets.end);
        Box::pin(async move { self.shard()?.store.log(id).skip_uploaded(epoch, offsets).await.map_err(local_error) })
    }
}
