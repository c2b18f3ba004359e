//! Frees the directories that [replicas have left behind](coreline_cluster::controller::departed_replicas), and has the
//! controller forget the departures of which nothing is left. The first shard decides.
//!
//! The metadata do not show that a last in-sync replica has returned with fewer records, or that its disk is dead. So the
//! leader must first confirm that it has all records of the directory.
//!
//! The broker may get the partition back at any moment, on any shard. So the steps have this order:
//!
//! 1. Keep all shards from loading the partition.
//! 2. Catch up with the active controller, and judge again. A replica that was assigned before step 1 shows now.
//! 3. Delete the records that journals still have, and then the directories.

use coreline_cluster::controller::departed_replicas::{Departure, Kept, has_enough_copies, judge};
use coreline_cluster::controller::partition_names::in_words;
use coreline_cluster::controller::{ClusterImage, Command};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_formats::{Error, failure};
use coreline_jobs::{Kind, Obstacle, Rounds};
use coreline_node::Shard;
use coreline_node::cores::messages::{FeatureMessage, ShardCall};
use coreline_node::disks::Leftovers;
use coreline_node::feature::Feature;
use coreline_node::net::request_memory::RequestMemory;
use coreline_shards::ShardId;
use coreline_store::LoadHold;
use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, TopicName};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The time between two rounds.
const INTERVAL: Duration = Duration::from_secs(5);
/// The most partitions in one step. If the broker gets one of them back, it waits until the step ends.
const BATCH_MAX: usize = 64;
const TIMEOUT_MS: i32 = 5_000;
const EPOCH_END_VERSION: i16 = 4;
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
const STOPPING: &str = "the node is stopping";

/// A request to each shard.
#[derive(Clone)]
enum Step {
    /// Find the leftovers of these partitions, each with the name in its directories. The image with this index has taken
    /// them from the node.
    Find(u64, Vec<(PartitionId, Arc<str>)>),
    /// See [`Stores::remove_leftovers`](coreline_node::disks::Stores::remove_leftovers).
    Remove(Hold, Option<Arc<str>>),
}

impl ShardCall for Step {
    type Reply = Result<Vec<(PartitionId, Result<Leftovers, Error>)>, Error>;

    fn is_long(&self) -> bool {
        true
    }
}

/// Departures whose replicas have left something behind.
type Found = Vec<(Departure, Leftovers)>;
/// The leftovers of partitions, and the errors of the others.
type Search = (BTreeMap<PartitionId, Leftovers>, BTreeMap<PartitionId, Error>);
/// A partition that no shard may load from a disk.
type Hold = (PartitionId, u16, Arc<LoadHold>);

struct Departures {
    shard: Rc<Shard>,
    /// The departures about which this process can do no more.
    finished: RefCell<BTreeSet<Departure>>,
}

pub(crate) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Departures { shard: Rc::clone(shard), finished: RefCell::default() })
}

impl Feature for Departures {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.shard.id.0 == 0 {
            Rc::clone(&self.shard).spawn_until_shutdown("free moved replicas", async move { self.run().await });
        }
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<Step>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        call.answer(async move |step: Step| self.take(step).await)
    }
}

impl Departures {
    async fn take(&self, step: Step) -> <Step as ShardCall>::Reply {
        let (store, mut found) = (&self.shard.store, Vec::new());
        match step {
            Step::Find(index, partitions) => {
                // Until a shard has applied the image, it may still be closing these replicas.
                if self.shard.image().index < index {
                    return Err("a core lags behind the metadata".into());
                }
                for (id, topic) in partitions {
                    found.push((id, store.find_leftovers(id, &topic).await));
                }
            }
            Step::Remove((id, disk, hold), topic) => {
                store.remove_leftovers(&self.shard.runtime, id, disk, hold, topic).await?
            }
        }
        Ok(found)
    }

    async fn take_on_all(&self, step: Step) -> <Step as ShardCall>::Reply {
        let mut found = Vec::new();
        for to in ShardId::all(self.shard.shards) {
            found.extend(match to == self.shard.id {
                true => self.take(step.clone()).await?,
                false => self.shard.call_feature(to, step.clone()).await.ok_or(STOPPING)??,
            });
        }
        Ok(found)
    }

    async fn run(&self) {
        let job = self.shard.jobs.track(Kind::Retention, "replicas that have moved away");
        let mut rounds = Rounds::every(&self.shard.runtime, INTERVAL);
        let has_none = |image: &ClusterImage| image.departed.of(self.shard.node_id()).next().is_none();
        let mut before = self.shard.image();
        loop {
            if has_none(&before) {
                job.idle();
                drop(before);
                while self.shard.controller.look(has_none) {
                    self.shard.controller.changed().await;
                }
                before = self.shard.image();
            }
            // Long enough for the other shards to apply this image, too.
            rounds.pause().await;
            let image = self.shard.image();
            let mut failure = Box::pin(self.free_deleted(&before, &image)).await.err();
            for batch in self.due(&before, &image).await.chunks(BATCH_MAX) {
                job.working();
                match Box::pin(self.settle(before.index, batch)).await {
                    Ok(()) if failure.is_none() => job.advanced(),
                    settled => failure = failure.or(settled.err()),
                }
            }
            rounds.report(&job, failure.map(obstacle));
            before = image;
        }
    }

    /// Returns the departures that can be settled now. Those that wait for other replicas cost no I/O.
    async fn due(&self, before: &ClusterImage, image: &ClusterImage) -> Vec<Departure> {
        let mut due = Vec::new();
        for departure in before.departed.of(self.shard.node_id()) {
            let is_in_sync = || image.partition(departure.0).is_some_and(|found| has_enough_copies(image, found));
            // No leader answers for a topic in the trash.
            let is_visible = || image.visible_topic_by_id(departure.0.topic).is_some();
            if !self.finished.borrow().contains(&departure) && is_in_sync() && is_visible() {
                due.push(departure);
            }
            self.shard.runtime.yield_if_due().await;
        }
        due
    }

    /// Returns what these partitions have left on all shards, and why the others cannot be looked at.
    async fn find(&self, index: u64, named: Vec<(PartitionId, Arc<str>)>) -> Result<Search, Error> {
        let (mut all, mut failed) = Search::default();
        for (id, part) in self.take_on_all(Step::Find(index, named)).await? {
            match part {
                Ok(Leftovers { epochs, end, disks }) => {
                    let known = all.entry(id).or_default();
                    known.end = known.end.max(end);
                    known.epochs.extend(epochs);
                    known.disks.extend(disks);
                }
                Err(why) => drop(failed.insert(id, why)),
            }
        }
        all.retain(|id, _| !failed.contains_key(id));
        Ok((all, failed))
    }

    /// Frees the leftovers of the topics whose deletion this node has seen between two images, also those that it has kept.
    async fn free_deleted(&self, before: &ClusterImage, image: &ClusterImage) -> Result<(), Error> {
        for (id, _) in before.departed.of(self.shard.node_id()).filter(|(id, _)| image.topic_by_id(id.topic).is_none())
        {
            let Some(topic) = before.topic_by_id(id.topic) else { continue };
            let (found, _) = self.find(before.index, vec![(id, topic.directory.clone())]).await?;
            if let Some(holds) = found.get(&id).and_then(|leftovers| self.hold(id, leftovers)) {
                self.remove(holds, &topic.directory).await?;
            }
        }
        Ok(())
    }

    /// Frees or keeps what these replicas have left. A partition that fails does not hold up the others.
    async fn settle(&self, index: u64, batch: &[Departure]) -> Result<(), Error> {
        let image = self.shard.image();
        let named = batch.iter().filter_map(|(id, _)| Some((*id, image.topic_by_id(id.topic)?.directory.clone())));
        let (mut all, mut failed) = self.find(index, named.collect()).await?;
        let found = batch.iter().filter_map(|departure| Some((*departure, all.remove(&departure.0)?)));
        let (gone, left): (Found, Found) = found.partition(|(_, leftovers)| leftovers.disks.is_empty());
        // A directory that is freed now is missing in the next round, which then forgets its departure.
        let freed = self.free(left).await;
        self.forget(gone.into_iter().map(|(departure, _)| departure).collect()).await?;
        failed.pop_first().map_or(freed, |(id, why)| Err(why.about(image.partition_name(id))))
    }

    /// Keeps all shards from loading the leftovers of a partition; `None` while another deletion of it waits.
    fn hold(&self, id: PartitionId, leftovers: &Leftovers) -> Option<Vec<Hold>> {
        leftovers
            .disks
            .iter()
            .map(|disk| Some((id, *disk, Arc::new(self.shard.store.hold_loads(id, *disk)?))))
            .collect()
    }

    fn verdict(&self, image: &ClusterImage, (id, last): Departure, leftovers: &Leftovers) -> Result<(), Kept> {
        let broker = self.shard.node_id();
        if image.departed.last_epoch(broker, id) != Some(last) {
            return Err(Kept::NotRecorded);
        }
        // Without a directory, the records are only in a journal, and their epoch is unknown.
        let unknown = leftovers.epochs.is_empty().then_some(LeaderEpoch(0));
        leftovers.epochs.iter().copied().chain(unknown).try_for_each(|newest| judge(image, broker, id, newest))
    }

    /// Asks the leader whether its log has the records up to `end`, or has deleted them.
    async fn is_on_leader(&self, image: &ClusterImage, id: PartitionId, end: Option<LogEnd>) -> Result<bool, Error> {
        let Some(LogEnd { epoch, offset }) = end else { return Ok(true) };
        let (topic, partition) = image.topic_by_id(id.topic).zip(image.partition(id)).ok_or("it was deleted")?;
        let leader = self.shard.address_of(partition.leader).ok_or("it has no leader")?;
        let asked = OffsetForLeaderPartition::default().with_partition(id.index.0).with_leader_epoch(epoch.0);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(topic.name.to_string().into()))
            .with_partitions(vec![asked.with_current_leader_epoch(partition.leader_epoch.0)]);
        let request = OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let response = self.shard.peers.call_alone(&leader, EPOCH_END_VERSION, &request, RESPONSE_WITHIN).await;
        let response = response.map_err(|error| failure!("its leader does not respond: {error}"))?;
        let found =
            response.topics.first().and_then(|topic| topic.partitions.first()).ok_or("its leader has not named it")?;
        match ErrorCode::from(found.error_code) {
            ErrorCode::None => Ok(found.leader_epoch == epoch.0 && found.end_offset >= offset.0),
            code => Err(failure!("its leader cannot confirm the records: {}", code.text())),
        }
    }

    async fn free(&self, left: Found) -> Result<(), Error> {
        let mut outcome = Ok(());
        let (image, mut held, mut kept) = (self.shard.image(), Vec::new(), BTreeMap::<String, Vec<String>>::new());
        for (departure @ (id, _), leftovers) in left {
            let verdict = match self.verdict(&image, departure, &leftovers) {
                Ok(()) => match self.is_on_leader(&image, id, leftovers.end).await {
                    Ok(is_there) => is_there.then_some(()).ok_or(Kept::NotOnLeader),
                    Err(why) => {
                        outcome = Err(why.about(image.partition_name(id)));
                        continue;
                    }
                },
                Err(why) => Err(why),
            };
            match verdict {
                Ok(()) => held.extend(self.hold(id, &leftovers).map(|holds| (departure, leftovers, holds))),
                // The metadata have changed since the round began.
                Err(Kept::NotInSync | Kept::NotRecorded) => {}
                Err(why @ (Kept::Rollback | Kept::UncleanElection | Kept::NotOnLeader)) => {
                    self.finished.borrow_mut().insert(departure);
                    kept.entry(why.to_string()).or_default().push(image.partition_name(id));
                }
            }
        }
        for (why, names) in kept {
            tracing::warn!(
                "keeping the directory of each of these replicas that have moved away, because {why}: {}. See `coreline log \
                 stray list`",
                in_words(&names)
            );
        }
        if held.is_empty() {
            return outcome;
        }
        self.shard.controller.catch_up(&self.shard.runtime, TIMEOUT_MS).await.map_err(|error| error.message)?;
        let mut freed = Vec::new();
        for (departure @ (id, _), leftovers, holds) in held {
            let image = self.shard.image();
            let topic = image.topic_by_id(id.topic).filter(|_| self.verdict(&image, departure, &leftovers).is_ok());
            let Some(topic) = topic else { continue };
            match self.remove(holds, &topic.directory).await {
                Ok(()) => freed.push(image.partition_name(id)),
                Err(why) => outcome = Err(why.about(image.partition_name(id))),
            }
        }
        if !freed.is_empty() {
            tracing::info!(
                "removed the directories of replicas that have moved to other brokers: {}",
                in_words(&freed)
            );
        }
        outcome
    }

    async fn remove(&self, holds: Vec<Hold>, topic: &Arc<str>) -> Result<(), Error> {
        for held in holds {
            self.take_on_all(Step::Remove(held.clone(), None)).await?;
            self.take_on_all(Step::Remove(held, Some(Arc::clone(topic)))).await?;
        }
        Ok(())
    }

    async fn forget(&self, gone: Vec<Departure>) -> Result<(), Error> {
        let disks = self.shard.store.several().map(|own| &own.disks);
        if disks.is_some_and(|disks| disks.configured().any(|(_, dir)| !dir.is_online())) {
            // The offline disk may have these replicas, and the next process needs their departures.
            self.finished.borrow_mut().extend(gone);
        } else if !gone.is_empty() {
            let command = Command::ForgetDepartures(self.shard.node_id(), gone);
            let submitted = self.shard.controller.submit_within(&self.shard.runtime, command, TIMEOUT_MS).await;
            submitted.map_err(|error| error.message)?;
        }
        Ok(())
    }
}

fn obstacle(why: Error) -> Obstacle {
    let cause = format!("their directories cannot be freed: {}", why.message().trim_end_matches('.'));
    Obstacle::passing(cause, "check the disks of this broker and of that leader, and the controller quorum")
}
