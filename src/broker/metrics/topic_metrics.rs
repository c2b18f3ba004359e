//! Topics and partitions on a page.

use super::node_report::NodeReport;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::leader_racks::LeaderRacks;
use coreline_cluster::controller::{InSyncRule, PartitionImage, RackSettings};
use coreline_config::{Key, keys};
use coreline_formats::ids::TopicId;
use coreline_monitoring::metrics::{Family, Kind, Page};
use coreline_node::metrics::{ShardReport, TopicFetches};
use coreline_store::{LogFacts, TopicIntake};
use coreline_tiering::Stats;
use std::cell::RefCell;
use std::collections::HashMap;

/// The label of the topics that are not shown one by one. No topic can have this name.
const OTHERS: &str = "(others)";
/// Number of partitions, or of entries of reports, in one step.
const STEP: usize = 32;

/// Returns the metrics of tiered storage.
const fn remote_values(stats: &Stats) -> RemoteValues {
    let Stats { reads, writes, deletions, .. } = stats;
    [
        (Family::RemoteCopyBytes, writes.bytes),
        (Family::RemoteCopyRequests, writes.count),
        (Family::RemoteCopyErrors, writes.errors),
        (Family::RemoteFetchBytes, reads.bytes),
        (Family::RemoteFetchRequests, reads.count),
        (Family::RemoteFetchErrors, reads.errors),
        (Family::RemoteDeleteRequests, deletions.count),
        (Family::RemoteDeleteErrors, deletions.errors),
        (Family::RemoteCopyLagBytes, stats.lag_bytes),
        (Family::RemoteCopyLagSegments, stats.lag_segments),
        (Family::RemoteLogBytes, stats.remote_bytes),
    ]
}

type RemoteValues = [(Family, u64); 11];

/// What all shards did for one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TopicSums {
    intake: TopicIntake,
    fetches: TopicFetches,
    /// Bytes in segments of loaded partitions.
    log_bytes: u64,
    /// `None` unless the topic uses tiered storage.
    remote: Option<Box<RemoteValues>>,
}

impl TopicSums {
    fn add(&mut self, other: &Self) {
        let Self { intake, fetches, log_bytes, remote } = self;
        intake.bytes += other.intake.bytes;
        intake.records += other.intake.records;
        intake.batches += other.intake.batches;
        intake.refused += other.intake.refused;
        fetches.reads += other.fetches.reads;
        fetches.failed += other.fetches.failed;
        fetches.bytes += other.fetches.bytes;
        *log_bytes += other.log_bytes;
        if let Some(more) = &other.remote {
            let sums = remote.get_or_insert_with(|| remote_values(&Stats::default()).into());
            sums.iter_mut().zip(**more).for_each(|((_, sum), (_, more))| *sum += more);
        }
    }

    /// Returns the same with only what was counted after `earlier`.
    fn since(&self, earlier: &Self) -> Self {
        let intake = TopicIntake {
            bytes: self.intake.bytes.saturating_sub(earlier.intake.bytes),
            records: self.intake.records.saturating_sub(earlier.intake.records),
            batches: self.intake.batches.saturating_sub(earlier.intake.batches),
            refused: self.intake.refused.saturating_sub(earlier.intake.refused),
        };
        let fetches = TopicFetches {
            reads: self.fetches.reads.saturating_sub(earlier.fetches.reads),
            failed: self.fetches.failed.saturating_sub(earlier.fetches.failed),
            bytes: self.fetches.bytes.saturating_sub(earlier.fetches.bytes),
        };
        let mut remote = self.remote.clone();
        if let Some((now, earlier)) = remote.as_mut().zip(earlier.remote.as_ref()) {
            let counters = now.iter_mut().zip(**earlier).filter(|((family, _), _)| family.kind() == Kind::Counter);
            counters.for_each(|((_, now), (_, earlier))| *now = now.saturating_sub(earlier));
        }
        Self { intake, fetches, log_bytes: self.log_bytes, remote }
    }

    fn put(&self, page: &mut Page, topic: &str) {
        let all = [
            (Family::TopicBytesIn, self.intake.bytes),
            (Family::TopicMessagesIn, self.intake.records),
            (Family::TopicBytesOut, self.fetches.bytes),
            (Family::TopicLogBytes, self.log_bytes),
            (Family::ProduceRequests, self.intake.batches + self.intake.refused),
            (Family::FailedProduceRequests, self.intake.refused),
            (Family::FetchRequests, self.fetches.reads),
            (Family::FailedFetchRequests, self.fetches.failed),
        ];
        let all = all.into_iter().chain(self.remote.iter().flat_map(|remote| **remote));
        all.for_each(|(family, value)| page.whole(family, &[("topic", topic)], value));
    }
}

/// What was counted for topics while they were not shown one by one. A sum of their counters would go back when one of them is
/// deleted, and jump when one is not shown any more: Prometheus would tell of traffic that never was.
#[derive(Debug, Default)]
pub(super) struct OtherTopics {
    counted: TopicSums,
    /// The counters of all topics on the last page.
    earlier: HashMap<TopicId, TopicSums>,
}

impl OtherTopics {
    /// Adds what is new since the last page, and returns all. `sums` are the counters of all topics.
    fn count(&mut self, new: &TopicSums, sums: HashMap<TopicId, TopicSums>) -> TopicSums {
        self.earlier = sums;
        // Sizes are no counters.
        self.counted.log_bytes = 0;
        let remote = self.counted.remote.iter_mut().flat_map(|remote| remote.iter_mut());
        remote.filter(|(family, _)| family.kind() == Kind::Gauge).for_each(|(_, value)| *value = 0);
        self.counted.add(new);
        self.counted.clone()
    }
}

/// What Kafka tells of a partition, or the sums of several partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PartitionFacts {
    replicas: u64,
    in_sync: u64,
    under_replicated: u64,
    under_min_isr: u64,
    at_min_isr: u64,
    /// The number of records that the slowest follower lacks; `None` without followers of this node.
    replica_lag: Option<u64>,
    /// `None` for partitions that are not loaded.
    log: Option<LogFacts>,
}

impl PartitionFacts {
    /// Returns the facts of a partition. Like Kafka, only the leader counts replicas: `rule` is `None` on the others.
    fn of(partition: &PartitionImage, rule: Option<InSyncRule>, log: Option<LogFacts>) -> Self {
        let Some(rule) = rule else { return Self { log, ..Self::default() } };
        let in_sync = partition.isr.len();
        let is_refused = rule.refusal(partition).is_some();
        // As in Kafka, those that a reassignment is adding do not count yet.
        let replicas = partition.replicas.len().saturating_sub(partition.adding.len());
        Self {
            replicas: replicas as u64,
            in_sync: in_sync as u64,
            under_replicated: u64::from(in_sync < replicas),
            under_min_isr: u64::from(is_refused),
            at_min_isr: u64::from(!is_refused && rule.is_at_minimum(&partition.isr)),
            replica_lag: None,
            log,
        }
    }

    fn add(&mut self, other: &Self) {
        self.replicas += other.replicas;
        self.in_sync += other.in_sync;
        self.under_replicated += other.under_replicated;
        self.under_min_isr += other.under_min_isr;
        self.at_min_isr += other.at_min_isr;
        if let Some(more) = other.replica_lag {
            *self.replica_lag.get_or_insert_default() += more;
        }
        if let Some(more) = other.log {
            let log = self.log.get_or_insert_default();
            log.size += more.size;
            log.segments += more.segments;
            log.log_start += more.log_start;
            log.high_watermark += more.high_watermark;
            log.log_end += more.log_end;
        }
    }

    fn put(&self, page: &mut Page, labels: &[(&str, &str)]) {
        let replicas = [
            (Family::Replicas, self.replicas),
            (Family::InSyncReplicas, self.in_sync),
            (Family::PartitionUnderReplicated, self.under_replicated),
            (Family::PartitionUnderMinIsr, self.under_min_isr),
            (Family::PartitionAtMinIsr, self.at_min_isr),
        ];
        let lag = self.replica_lag.map(|lag| (Family::PartitionLag, lag));
        let log = self.log.map(|log| {
            [
                (Family::LogSize, log.size),
                (Family::LogSegments, log.segments),
                (Family::LogStartOffset, log.log_start),
                (Family::LogEndOffset, log.log_end),
            ]
        });
        let all = replicas.into_iter().chain(lag).chain(log.into_iter().flatten());
        all.for_each(|(family, value)| page.whole(family, labels, value));
    }
}

/// Numbers of partitions of the whole cluster.
#[derive(Debug, Default)]
struct Counts {
    partitions: u64,
    led_here: u64,
    without_leader: u64,
    not_preferred: u64,
}

/// Adds topics, partitions and their numbers to the page. Topics and partitions are shown in the order of the topics'
/// names up to the limits of the configuration, so the choice changes only when topics are created or deleted. The
/// others are summed up.
pub(super) async fn put_topics(
    page: &mut Page,
    node: &mut NodeReport,
    others: &RefCell<OtherTopics>,
    pause: &impl AsyncFn(),
) {
    let sums = topic_sums(&mut node.shards, pause).await;
    let node = &*node;
    let limit = |key: Key<i64>| usize::try_from(node.config.get(key)).unwrap_or(0);
    let mut topics = Shown::<TopicSums>::first(limit(keys::METRICS_TOPICS_MAX));
    let mut partitions = Shown::<PartitionFacts>::first(limit(keys::METRICS_PARTITIONS_MAX));
    let (mut counts, mut all) = (Counts::default(), PartitionFacts::default());
    let of_node = ElectionSettings::of_node(&node.config);
    for topic in node.image.topics() {
        let (settings, mut of_topic) = (of_node.of_topic_on(node.id(), &node.image, topic), PartitionFacts::default());
        let leader_racks = LeaderRacks::of_topic(&node.image, topic);
        for (index, partition) in topic.partitions.iter().enumerate() {
            let is_led = counts.add(partition, leader_racks, node);
            // As in Kafka, a node tells only of its own replicas.
            if partition.is_on(node.id()) {
                let id = topic.partition_id(index);
                let rule = is_led.then(|| settings.rule_for_writes(&node.image, partition));
                let facts = PartitionFacts::of(partition, rule, node.log_of(partition, id));
                let facts = PartitionFacts { replica_lag: node.replica_lag_of(partition, id), ..facts };
                of_topic.add(&facts);
                if partitions.takes_one() {
                    facts.put(page, &[("topic", &topic.name), ("partition", &index.to_string())]);
                } else {
                    partitions.others.add(&facts);
                }
            }
            if index % STEP == STEP - 1 {
                pause().await;
            }
        }
        all.add(&of_topic);
        let used = sums.get(&topic.id);
        if used.is_some() || of_topic.log.is_some() {
            let log_bytes = of_topic.log.map_or(0, |log| log.size);
            let sums = TopicSums { log_bytes, ..used.cloned().unwrap_or_default() };
            if topics.takes_one() {
                sums.put(page, &topic.name);
            } else {
                let earlier = others.borrow().earlier.get(&topic.id).cloned().unwrap_or_default();
                topics.others.add(&sums.since(&earlier));
            }
        }
        pause().await;
    }
    let counted = others.borrow_mut().count(&topics.others, sums);
    if topics.left_out > 0 {
        counted.put(page, OTHERS);
    }
    if partitions.left_out > 0 {
        partitions.others.put(page, &[("topic", OTHERS)]);
    }
    page.whole(Family::TopicsLeftOut, &[], topics.left_out);
    put_counts(page, node, &counts, &all);
}

/// How many items are still shown one by one, and the sum of those that are not.
#[derive(Debug)]
struct Shown<T> {
    left: usize,
    left_out: u64,
    others: T,
}

impl<T: Default> Shown<T> {
    /// Shows the first `left` items.
    fn first(left: usize) -> Self {
        Self { left, left_out: 0, others: T::default() }
    }

    /// Returns true if the next item is shown; otherwise it belongs to the others.
    fn takes_one(&mut self) -> bool {
        let is_shown = self.left > 0;
        self.left = self.left.saturating_sub(1);
        self.left_out += u64::from(!is_shown);
        is_shown
    }
}

impl Counts {
    /// Counts a partition. Returns true if this node leads it.
    fn add(&mut self, partition: &PartitionImage, racks: LeaderRacks<'_>, node: &NodeReport) -> bool {
        let (leader, is_led) = (node.image.leader_of(partition), partition.leader == node.id());
        self.partitions += 1;
        self.led_here += u64::from(is_led);
        self.without_leader += u64::from(leader.is_none());
        self.not_preferred += u64::from(leader != racks.preferred_leader(&node.image, partition));
        is_led
    }
}

fn put_counts(page: &mut Page, node: &NodeReport, counts: &Counts, all: &PartitionFacts) {
    let mut put = |values: &[(Family, u64)]| {
        values.iter().for_each(|(family, value)| page.whole(*family, &[], *value));
    };
    if node.config.quorum.is_broker {
        put(&[
            (Family::UnderMinIsr, all.under_min_isr),
            (Family::AtMinIsr, all.at_min_isr),
            (Family::UnderReplicated, all.under_replicated),
            (Family::MinRacksCap, RackSettings::cap_of(&node.image).unwrap_or(0) as u64),
            (Family::LeaderCount, counts.led_here),
        ]);
    }
    if node.config.quorum.is_controller {
        // Nobody takes over for a leader that could not load the partition.
        let offline: u64 = node.shards.iter().map(|shard| shard.offline).sum();
        put(&[
            (Family::Topics, (node.image.topic_count() - node.image.trash_len()) as u64),
            (Family::GlobalPartitions, counts.partitions),
            (Family::WithoutLeader, counts.without_leader + offline),
            (Family::NotPreferred, counts.not_preferred),
        ]);
    }
}

/// Adds up what the shards did for each topic, and removes it from their reports.
async fn topic_sums(shards: &mut [ShardReport], pause: &impl AsyncFn()) -> HashMap<TopicId, TopicSums> {
    // With room for all: a map that grows would move its entries in one long step.
    let most = shards.iter().map(|shard| shard.intake.len() + shard.fetches.len() + shard.remote.len()).sum();
    let mut sums: HashMap<TopicId, TopicSums> = HashMap::with_capacity(most);
    for shard in shards {
        for step in std::mem::take(&mut shard.intake).chunks(STEP) {
            for (id, intake) in step {
                sums.entry(*id).or_default().add(&TopicSums { intake: *intake, ..TopicSums::default() });
            }
            pause().await;
        }
        for step in std::mem::take(&mut shard.fetches).chunks(STEP) {
            for (id, fetches) in step {
                sums.entry(*id).or_default().add(&TopicSums { fetches: *fetches, ..TopicSums::default() });
            }
            pause().await;
        }
        for step in std::mem::take(&mut shard.remote).chunks(STEP) {
            for (id, stats) in step {
                let remote = Some(remote_values(stats).into());
                sums.entry(*id).or_default().add(&TopicSums { remote, ..TopicSums::default() });
            }
            pause().await;
        }
    }
    sums
}
