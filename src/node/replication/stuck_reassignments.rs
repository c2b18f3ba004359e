//! Tells the [jobs](coreline_jobs) of a shard whether the reassignments of the partitions that it leads advance, whoever has
//! started them.
//!
//! All reassignments that wait for the same broker are one job, because that broker copies only a few partitions at a time.
//! The job advances when one of them ends, or when the broker lacks fewer records of one than at the last look.

use super::leading::Leader;
use crate::Shard;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::reassignment_completion::Wait;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::replication::leading::Leading;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_jobs::{Job, Jobs, Kind};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two looks.
const LOOK: Duration = Duration::from_secs(5);

/// The records that one broker lacks of each partition; 0 until it has told its position.
type Lacking = BTreeMap<PartitionId, u64>;
/// The reassignments that wait, by their kind and the broker that they wait for.
type Waiting = BTreeMap<(Kind, BrokerId), Lacking>;

/// The jobs, each with what the last look has found.
#[derive(Debug, Default)]
struct Watch(BTreeMap<(Kind, BrokerId), (Job, Lacking)>);

impl Watch {
    fn update(&mut self, jobs: &Jobs, image: &ClusterImage, settings: ElectionSettings, waiting: Waiting) {
        self.0.retain(|key, _| waiting.contains_key(key));
        for ((kind, broker), now) in waiting {
            let track = || (jobs.track(kind, format!("reassignments to broker {broker}")), Lacking::new());
            let (job, before) = self.0.entry((kind, broker)).or_insert_with(track);
            if before.iter().any(|(id, was)| now.get(id).is_none_or(|lacks| (1..*was).contains(lacks))) {
                job.advanced();
            }
            let (cause, next_step) = explain(image, settings, broker, &now);
            job.waits_for(cause, next_step);
            *before = now;
        }
    }
}

/// Returns what the reassignment of a partition waits for. `settings` are those of this node.
fn wait_of(image: &ClusterImage, settings: ElectionSettings, id: PartitionId) -> Option<Wait> {
    let topic = image.topic_by_id(id.topic)?;
    Wait::of(image, settings.of_topic(image, topic), topic.partition(id.index.0)?, |broker| image.is_active(broker))
}

/// Returns what reassignments wait for, and the next step.
fn explain(image: &ClusterImage, settings: ElectionSettings, broker: BrokerId, lacking: &Lacking) -> (String, String) {
    let first = *lacking.keys().next().expect("a job has a partition");
    let more = if lacking.len() > 1 { format!(" and {} more", lacking.len() - 1) } else { String::new() };
    let own_move = image.balancing.moves.get(&first);
    let reason = own_move.map(|own| format!(", moved because {}", own.reason)).unwrap_or_default();
    let check = "check its log, its disks and the network";
    let (state, step) = match lacking.values().sum::<u64>() {
        _ if !image.is_active(broker) => ("is fenced or unregistered".to_owned(), "start it".to_owned()),
        0 => ("does not fetch, or is not admitted to the ISR".to_owned(), check.to_owned()),
        records => (
            format!("lacks {records} records and does not catch up"),
            format!("raise the replication throttles if they are set, {check}"),
        ),
    };
    let name = format!("{}{more}{reason}", image.partition_name(first));
    let (cause, step) = match wait_of(image, settings, first) {
        None | Some(Wait::Copy(_)) => (format!("broker {broker} {state}; it is needed for {name}"), step),
        Some(wait) => {
            let step =
                if wait.broker().is_some() { step } else { "reassign the partition to other brokers".to_owned() };
            (format!("the move of {name} waits for {}", wait.describe(image)), step)
        }
    };
    (cause, format!("{step}, or cancel the move with `kafka-reassign-partitions --cancel`"))
}

/// Watches the reassignments that a shard leads.
pub(super) struct Reassignments {
    shard: Rc<Shard>,
    leader: Rc<Leader>,
}

impl Reassignments {
    pub(super) fn new(shard: &Rc<Shard>, leader: &Rc<Leader>) -> Self {
        Self { shard: Rc::clone(shard), leader: Rc::clone(leader) }
    }

    /// Watches reassignments until the node stops. While there is none, it looks only at topics that have changed.
    pub(super) async fn watch_reassignments(self) {
        let shard = &self.shard;
        let me = self.shard.node_id();
        let mut watch = Watch::default();
        let mut led = BTreeSet::new();
        let mut seen = Arc::<ClusterImage>::default();
        loop {
            shard.runtime.sleep(LOOK).await;
            let image = shard.image();
            for topic in image.changed_topics(&seen).into_iter().filter_map(|(_, after)| after) {
                for (id, partition) in topic.partitions_on(me, shard.id.0, image.shards_of(me)) {
                    led.extend((partition.is_reassigning() && partition.leader == me).then_some(id));
                    shard.runtime.yield_if_due().await;
                }
                shard.runtime.yield_if_due().await;
            }
            let mut waiting = Waiting::new();
            let settings = ElectionSettings::of_node(&shard.config);
            for id in std::mem::take(&mut led) {
                led.extend(self.note_waiting(&image, settings, id, &mut waiting).then_some(id));
                shard.runtime.yield_if_due().await;
            }
            watch.update(&shard.jobs, &image, settings, waiting);
            seen = image;
            if led.is_empty() && seen.index == shard.image().index {
                shard.controller.changed().await;
            }
        }
    }

    /// Adds the brokers that a partition waits for. Returns false if this shard does not lead a reassignment of it any more.
    fn note_waiting(
        &self,
        image: &ClusterImage,
        settings: ElectionSettings,
        id: PartitionId,
        waiting: &mut Waiting,
    ) -> bool {
        let me = self.shard.node_id();
        let Some(partition) = image.partition(id).filter(|partition| {
            let is_here = partition.leader == me && partition.core_on(me, image.shards_of(me)) == self.shard.id.0;
            is_here && partition.is_reassigning()
        }) else {
            return false;
        };
        let is_repair = image.balancing.moves.get(&id).is_some_and(|own| own.reason.is_repair());
        let ends = self.shard.store.log(id).end_offsets();
        let brokers: Vec<BrokerId> = match wait_of(image, settings, id) {
            Some(Wait::Copy(_)) => {
                partition.target().filter(|id| partition.adding.contains(id) && !partition.isr.contains(id)).collect()
            }
            wait => wait.and_then(Wait::broker).or_else(|| partition.target().next()).into_iter().collect(),
        };
        for broker in brokers {
            let lag = ends.and_then(|ends| {
                let of_broker = |leading: &Leading| {
                    leading
                        .lags(ends.committed.0, self.shard.runtime.now().since_start())
                        .find(|(follower, _)| *follower == broker)
                };
                self.leader.look_at(id, of_broker)?
            });
            let kind = if is_repair { Kind::Repair } else { Kind::Move };
            waiting.entry((kind, broker)).or_default().insert(id, lag.map_or(0, |(_, lag)| lag.records));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::PartitionIndex;
    use coreline_io::Monotonic;
    use std::cell::Cell;

    /// Looks 60 times, and returns the cause if the job is stuck after any look. `lacking` returns the lag of each partition.
    fn cause(broker: i32, lacking: fn(u64) -> Vec<u64>) -> Option<String> {
        let mut image = ClusterImage::default();
        let (id, host) = (BrokerId(4), "h".to_owned());
        image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 0, member: None });
        let now = Rc::new(Cell::new(Monotonic::default()));
        let clock = Rc::clone(&now);
        let (jobs, mut watch) = (Jobs::with_time(move || clock.get()), Watch::default());
        let cause = (0..60).find_map(|look| {
            let ids = (0..).map(|index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() });
            let waiting = Waiting::from([((Kind::Move, BrokerId(broker)), ids.zip(lacking(look)).collect())]);
            watch.update(&jobs, &image, ElectionSettings::default(), waiting);
            now.set(now.get().plus(LOOK));
            jobs.stuck().pop().map(|stuck| stuck.cause)
        });
        watch.update(&jobs, &image, ElectionSettings::default(), Waiting::new());
        assert_eq!(jobs.stuck(), []);
        cause
    }

    #[test]
    fn reassignments_advance_while_one_of_them_catches_up_or_ends() {
        assert_eq!(cause(4, |look| vec![1000 - look, 0, 500 + look]), None);
        assert_eq!(cause(4, |look| vec![0; 100 - look as usize]), None);
    }

    #[test]
    fn a_reassignment_that_hangs_names_what_it_waits_for() {
        for (found, expected) in [
            (cause(4, |_| vec![70, 30]), "broker 4 lacks 100 records and does not catch up"),
            (cause(4, |look| vec![70 + look]), "does not catch up"),
            (cause(4, |_| vec![0]), "broker 4 does not fetch"),
            (cause(5, |_| vec![70]), "broker 5 is fenced"),
        ] {
            assert!(found.as_ref().is_some_and(|cause| cause.contains(expected)), "{found:?}");
        }
    }
}
