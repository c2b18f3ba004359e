//! Moves this broker's replicas between its cores until each topic is as its
//! [`coreline.max.cores`](coreline_cluster::controller::topic_cores) says: one topic after the other, one replica at a time.
//!
//! The brokers of a replicated topic take turns, the lowest id first. Two moves of one partition would cancel each other, after
//! both have held its clients.

use coreline_cluster::controller::commands::obstacle_to_move;
use coreline_cluster::controller::topic_cores::{MAX_CORES, Step, TopicCores, has_rules, limit, next_step};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_formats::cold::Order;
use coreline_formats::ids::TopicId;
use coreline_io::Monotonic;
use coreline_jobs::{Job, Kind};
use coreline_node::Shard;
use coreline_node::cores::partition_moves::run_move;
use coreline_node::feature::Feature;
use coreline_node::long_work::ENTRIES_ON_CORE_MAX;
use coreline_node::net::request_memory::RequestMemory;
use coreline_pacing::backoff::Backoff;
use coreline_security::time_quota::TimeQuota;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A move holds every request that includes its partition. The pause after it is this many times as long, within these limits.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The limits of the time until a topic is tried again. A move that fails may have held clients for seconds.
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// A broker loses its turn if it moves nothing for this long.
const TURN_PATIENCE: Duration = Duration::from_secs(5);

/// Only the first shard of a broker does anything.
struct Mover(Rc<Shard>);

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Mover(Rc::clone(shard)))
}

impl Feature for Mover {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.0.id.0 == 0 && self.0.shards > 1 {
            self.0.spawn_until_shutdown("keep topics on their cores", run(Rc::clone(&self.0)));
        }
    }
}

/// A topic of which replicas have to move.
struct Unsettled {
    /// Topics are settled in this order.
    number: u64,
    /// Idle until it is the topic's turn.
    job: Job,
    /// The number of failed moves, by the index of the partition. Others go first.
    failures: BTreeMap<usize, u32>,
    backoff: Backoff,
    retry_at: Monotonic,
    /// The layouts on the brokers that go first, and when they last changed.
    ahead: (Vec<TopicCores>, Monotonic),
}

async fn run(shard: Rc<Shard>) {
    let (mut seen, mut number) = (Arc::new(ClusterImage::default()), 0);
    let mut topics: BTreeMap<TopicId, Unsettled> = BTreeMap::new();
    loop {
        let image = shard.image();
        for topic in image.changed_topics(&seen).into_iter().filter_map(|(_, topic)| topic) {
            if is_unsettled(&shard, &image, topic).await {
                number += 1;
                topics.entry(topic.id).or_insert_with(|| Unsettled::new(&shard, topic, number));
            } else {
                topics.remove(&topic.id);
            }
            shard.runtime.yield_if_due().await;
        }
        topics.retain(|id, _| image.topic_by_id(*id).is_some());
        seen = image;
        if !topics.is_empty() {
            let pause = advance_one(&shard, &mut topics).await;
            shard.runtime.sleep(pause).await;
        } else if shard.image().index == seen.index {
            shard.controller.changed().await;
        }
    }
}

/// Runs work that walks all partitions of a topic, on a helper thread if it has many. Returns `None` for an unknown topic.
async fn examine<T: Send + 'static>(
    shard: &Shard,
    image: &Arc<ClusterImage>,
    id: TopicId,
    work: impl FnOnce(&ClusterImage, &TopicImage) -> T + Send + 'static,
) -> Option<T> {
    let (image, topic) = (Arc::clone(image), Arc::clone(image.topic_by_id(id)?));
    if topic.partitions.len() < ENTRIES_ON_CORE_MAX {
        return Some(work(&image, &topic));
    }
    Some(shard.long_work.run(&shard.runtime, TimeQuota::default(), move || work(&image, &topic)).await)
}

async fn is_unsettled(shard: &Shard, image: &Arc<ClusterImage>, topic: &TopicImage) -> bool {
    if !has_rules(&topic.configs) || topic.trashed.is_some() {
        return false;
    }
    let node = shard.node_id();
    let is_settled = move |image: &ClusterImage, topic: &TopicImage| TopicCores::of(image, topic, node).is_settled();
    examine(shard, image, topic.id, is_settled).await == Some(false)
}

/// The next move of a topic on this broker.
pub(crate) struct Plan {
    step: Step,
    /// The number of cores that the topic uses now.
    used: usize,
    /// The layouts on the brokers with a lower id that have yet to move replicas.
    ahead: Vec<TopicCores>,
}

/// Returns `None` if no replica has to move. For `failures`, see [`Unsettled`].
pub(crate) async fn plan(
    shard: &Shard,
    image: &Arc<ClusterImage>,
    id: TopicId,
    failures: BTreeMap<usize, u32>,
) -> Option<Plan> {
    let node = shard.node_id();
    let work = move |image: &ClusterImage, topic: &TopicImage| {
        let hindrance = |index: usize| {
            let partition = &topic.partitions[index];
            let has_obstacle = obstacle_to_move(image, partition, node).is_some();
            (has_obstacle, partition.is_reassigning(), failures.get(&index).copied())
        };
        let step = next_step(image, topic, node, hindrance)?;
        let mut all = TopicCores::of_all(image, topic);
        let used = all.get(&node)?.in_use().count();
        all.retain(|broker, cores| *broker < node && image.is_active(*broker) && !cores.is_settled());
        Some(Plan { step, used, ahead: all.into_values().collect() })
    };
    examine(shard, image, id, work).await.flatten()
}

/// Advances the first topic that can. Returns the pause after that.
async fn advance_one(shard: &Rc<Shard>, topics: &mut BTreeMap<TopicId, Unsettled>) -> Duration {
    let now = shard.runtime.now();
    let mut due: Vec<_> = topics.iter_mut().filter(|(_, topic)| topic.retry_at <= now).collect();
    due.order_by_key(|(_, topic)| topic.number);
    let mut due = due.into_iter();
    while let Some((id, topic)) = due.next() {
        if let Some(pause) = topic.advance(shard, *id).await {
            // Those that had begun are not stuck: they wait for this topic, and their last obstacles may be gone.
            due.for_each(|(_, later)| later.job.idle());
            return pause;
        }
        shard.runtime.yield_if_due().await;
    }
    RETRY_MIN
}

impl Unsettled {
    fn new(shard: &Shard, topic: &TopicImage, number: u64) -> Self {
        let now = shard.runtime.now();
        Self {
            number,
            job: shard.jobs.track(Kind::Move, format!("{MAX_CORES} of topic {}", topic.name)),
            failures: BTreeMap::new(),
            backoff: Backoff::new(RETRY_MIN, RETRY_MAX),
            retry_at: now,
            ahead: (Vec::new(), now),
        }
    }

    /// Moves a replica, or waits for another broker's turn. Returns the pause after that; `None` if no replica can move.
    async fn advance(&mut self, shard: &Rc<Shard>, id: TopicId) -> Option<Duration> {
        let (image, node) = (shard.image(), shard.node_id());
        let topic = image.visible_topic_by_id(id)?;
        let Plan { step: Step { index, to }, used, ahead } = plan(shard, &image, id, self.failures.clone()).await?;
        // The plan may have waited for a helper thread.
        if shard.image().visible_topic_by_id(id)?.configs != topic.configs {
            return Some(PAUSE_MIN);
        }
        let (partition, found, began) = (topic.partition_id(index), &topic.partitions[index], shard.runtime.now());
        let name = image.partition_name(partition);
        let remedy = match limit(&topic.configs).filter(|limit| used > *limit) {
            Some(limit) => format!("resolve that, or raise the setting from {limit} to {used}"),
            None => "resolve that, so that the topic can use more cores".to_owned(),
        };
        if let Some(obstacle) = obstacle_to_move(&image, found, node) {
            if found.is_reassigning() {
                // That may take hours, and has a job of its own.
                self.job.idle();
            } else {
                self.job.waits_for(format_args!("{name} cannot be moved to another core: {obstacle}"), remedy);
            }
            self.retry_at = began.plus(PAUSE_MAX);
            return None;
        }
        if found.replicas.len() > 1 && self.is_turn_of_another(ahead, began) {
            return Some(PAUSE_MIN);
        }
        self.job.working();
        match run_move(shard, partition, to).await {
            Ok(()) => {
                self.job.advanced();
                self.backoff.reset();
            }
            Err(error) => {
                self.job.waits_for(format_args!("{name} failed to move to core {to}: {}", error.message), remedy);
                *self.failures.entry(index).or_default() += 1;
                self.retry_at = shard.runtime.now().plus(self.backoff.next_pause());
            }
        }
        Some(shard.runtime.now().since(began).saturating_mul(PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX))
    }

    /// Returns true while a broker with a lower id is moving replicas of the topic.
    fn is_turn_of_another(&mut self, ahead: Vec<TopicCores>, now: Monotonic) -> bool {
        if ahead != self.ahead.0 {
            self.job.advanced();
            self.ahead = (ahead, now);
        }
        !self.ahead.0.is_empty() && now.since(self.ahead.1) < TURN_PATIENCE
    }
}
