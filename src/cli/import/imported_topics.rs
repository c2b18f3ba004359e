//! Decides which topics an import takes over, and from which directory each of their partitions comes. No I/O.
//!
//! A partition may be in several directories, because several brokers have a replica. The best one is taken: one that
//! has everything that was acknowledged, then the one with the newest records.

use super::kafka_directory::{Gap, KafkaDirectory, PartitionFiles};
use super::kafka_metadata::{KafkaMetadata, KafkaPartition, OF_TOPIC};
use crate::table::joined;
use coreline_config::keys;
use coreline_formats::cold::Order;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Kafka's topics that are not copied: the state of share groups, and that of remote storage.
const LEFT_OUT: [&str; 2] = ["__share_group_state", "__remote_log_metadata"];
/// How many leader epochs are left out where the metadata are missing: elections without records leave no trace, and
/// clients do not accept an epoch that is lower than one they have seen.
const EPOCHS_SKIPPED: i32 = 1 << 16;
/// Without metadata, a directory whose name ends with a higher number is none of a partition, but `backup-20260101`.
const PARTITIONS_MAX: i32 = 1_000_000;
/// The largest number of directories that a note names.
const NAMED_MAX: usize = 5;

/// What an import does.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Ordered by name.
    pub(super) topics: Vec<PlannedTopic>,
    /// The directories of the partitions of `__share_group_state`.
    pub(super) share_state: Vec<PathBuf>,
    /// What the new node would lack. The user has to accept it.
    pub(super) losses: Vec<String>,
    /// What else is left out.
    pub(super) notes: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct PlannedTopic {
    pub(super) name: String,
    pub(super) id: TopicId,
    pub(super) partitions: Vec<PlannedPartition>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct PlannedPartition {
    pub(super) leader_epoch: LeaderEpoch,
    /// `None` for a partition that no directory has: it begins without records.
    pub(super) files: Option<PartitionFiles>,
}

/// A topic that should be there.
struct Expected<'a> {
    name: &'a str,
    id: TopicId,
    /// What the metadata say of each partition; `None` without metadata.
    partitions: Vec<Option<&'a KafkaPartition>>,
}

/// A directory of a partition, and the node that it comes from.
type Replica<'a> = (Option<i32>, &'a PartitionFiles);
type Replicas<'a> = BTreeMap<(&'a str, i32), Vec<Replica<'a>>>;

impl Plan {
    /// Plans the import of these directories. `is_compacted` tells whether the topic with a name is, as far as anybody
    /// knows. `new_id` makes ids for topics that have none.
    pub(super) fn new(
        directories: &[KafkaDirectory],
        metadata: Option<&KafkaMetadata>,
        is_compacted: impl Fn(&str) -> bool,
        new_id: impl FnMut() -> TopicId,
    ) -> Self {
        let mut replicas = Replicas::new();
        for directory in directories {
            for ((topic, index), files) in &directory.partitions {
                replicas.entry((topic.as_str(), *index)).or_default().push((directory.node, files));
            }
        }
        let expected = match metadata {
            Some(metadata) => expected_by_metadata(metadata),
            None => expected_by_directories(&replicas, new_id),
        };
        let mut plan = Self::default();
        if let Some(damage) = metadata.and_then(|metadata| metadata.damage.as_ref()) {
            plan.losses.push(format!("{damage}: later changes of topics, settings and users are missing"));
        }
        let mut taken = BTreeSet::new();
        for topic in expected.iter().filter(|topic| topic.name != LEFT_OUT[1]) {
            let settings = metadata.map(|metadata| metadata.settings_of(OF_TOPIC, topic.name)).unwrap_or_default();
            if settings.get(keys::topic::REMOTE_STORAGE_ENABLE.name).is_some_and(|value| value == "true") {
                plan.losses.push(format!("{}: records that are only in remote storage are not copied", topic.name));
            }
            let is_compacted = is_compacted(topic.name);
            let partitions = (0..).zip(&topic.partitions).map(|(index, known)| {
                taken.insert((topic.name, index));
                plan_partition((topic, is_compacted), (index, *known), &replicas, &mut plan.losses)
            });
            let partitions: Vec<PlannedPartition> = partitions.collect();
            if topic.name == LEFT_OUT[0] {
                plan.share_state = partitions.into_iter().filter_map(|each| Some(each.files?.path)).collect();
                continue;
            }
            plan.topics.push(PlannedTopic { name: topic.name.to_owned(), id: topic.id, partitions });
        }
        plan.note_others(&replicas, &taken);
        plan
    }

    /// Notes which directories are not taken over.
    fn note_others(&mut self, replicas: &Replicas<'_>, taken: &BTreeSet<(&str, i32)>) {
        if replicas.keys().any(|(topic, _)| *topic == LEFT_OUT[1]) {
            self.notes
                .push(format!("{}, which belongs to a Kafka feature that Coreline does not support", LEFT_OUT[1]));
        }
        let is_gone = |(topic, _): &&(&str, i32)| !LEFT_OUT.contains(topic);
        let gone: Vec<String> = replicas
            .keys()
            .filter(|partition| !taken.contains(*partition))
            .filter(is_gone)
            .map(|(topic, index)| format!("{topic}-{index}"))
            .collect();
        if !gone.is_empty() {
            let more =
                if gone.len() > NAMED_MAX { format!(" and {} more", gone.len() - NAMED_MAX) } else { String::new() };
            let named = gone.iter().take(NAMED_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
            self.notes.push(format!("{named}{more}: these partitions no longer belong to any topic"));
        }
    }
}

fn expected_by_metadata(metadata: &KafkaMetadata) -> Vec<Expected<'_>> {
    let topics = metadata.topics.iter().map(|(id, topic)| {
        let partitions = (0..).take(topic.partitions.len()).map(|index| topic.partitions.get(&index)).collect();
        Expected { name: &topic.name, id: *id, partitions }
    });
    let mut topics: Vec<Expected<'_>> = topics.collect();
    topics.order_by_key(|topic| topic.name);
    topics
}

/// Takes every directory for one of a topic that exists. Of several topics with one name, that of the first partition
/// counts.
fn expected_by_directories<'a>(replicas: &Replicas<'a>, mut new_id: impl FnMut() -> TopicId) -> Vec<Expected<'a>> {
    let mut topics: Vec<Expected<'a>> = Vec::new();
    for &(name, index) in replicas.keys().filter(|(_, index)| *index < PARTITIONS_MAX) {
        let count = usize::try_from(index).unwrap_or_default() + 1;
        if topics.last().is_none_or(|last| last.name != name) {
            // A crash may have emptied the file with the id in some of them.
            let of_name = replicas.range((name, 0)..).take_while(|((other, _), _)| *other == name);
            let id = of_name.flat_map(|(_, found)| found).find_map(|(_, files)| files.topic);
            topics.push(Expected { name, id: id.unwrap_or_else(&mut new_id), partitions: Vec::new() });
        }
        topics.last_mut().expect("it was added").partitions.resize(count, None);
    }
    topics
}

/// Chooses the directory of a partition, and adds to `losses` what would be missing.
fn plan_partition(
    (topic, is_compacted): (&Expected<'_>, bool),
    (index, known): (i32, Option<&KafkaPartition>),
    replicas: &Replicas<'_>,
    losses: &mut Vec<String>,
) -> PlannedPartition {
    let complete = known.map(KafkaPartition::complete);
    let has_everything = |(node, _): &Replica<'_>| match (&complete, node) {
        (Some(complete), Some(node)) => complete.contains(node),
        _ => true,
    };
    let all = replicas.get(&(topic.name, index)).into_iter().flatten();
    let of_topic = all.filter(|(_, files)| files.topic.is_none_or(|id| id == topic.id));
    let best = of_topic.max_by_key(|&replica| {
        let (_, files) = replica;
        // Segments of replicas begin at different offsets: the newest one may begin later, and end earlier.
        let end = files.noted_end.max(files.newest_segment.0);
        // An older replica without gaps may lack more than one with a gap.
        let is_whole = missing(files, is_compacted).next().is_none();
        (has_everything(replica), files.latest_epoch, end, is_whole, files.newest_segment)
    });
    let partition = format!("{}-{index}", topic.name);
    match best {
        None => losses.push(format!(
            "{partition}: its directory is missing{}",
            other_directories(known.map(|known| known.replicas.clone()))
        )),
        Some(best) if !has_everything(best) => losses.push(format!(
            "{partition}: the replica in {} may lack records{}",
            best.1.path.display(),
            other_directories(complete.clone())
        )),
        Some(_) => {}
    }
    if let Some((node, files)) = best {
        let others = complete.map(|brokers| brokers.into_iter().filter(|id| Some(*id) != *node).collect());
        let others = other_directories(others);
        losses.extend(missing(files, is_compacted).map(|Gap { first, last, .. }| {
            let path = files.path.display();
            format!("{partition}: the files with offsets {first} to {last} are missing in {path}: restore them{others}")
        }));
    }
    let latest = best.and_then(|(_, files)| files.latest_epoch).unwrap_or_default();
    let leader_epoch = match known {
        Some(known) => latest.max(LeaderEpoch(known.leader_epoch)),
        None => LeaderEpoch(latest.0.saturating_add(EPOCHS_SKIPPED)),
    };
    PlannedPartition { leader_epoch, files: best.map(|(_, files)| (*files).clone()) }
}

/// Returns the gaps in a partition where files are missing. Compaction leaves gaps, too. So in a topic that is compacted, or
/// was before, only an index without its segment tells that there was one. What is before the log start is deleted.
fn missing(files: &PartitionFiles, is_compacted: bool) -> impl Iterator<Item = &Gap> {
    let has_gaps = is_compacted || files.cleaned_to.is_some();
    let log_start = files.log_start.unwrap_or_default();
    files.gaps.iter().filter(move |gap| gap.last >= log_start && (gap.has_index || !has_gaps))
}

/// Says which directories would help.
fn other_directories(brokers: Option<Vec<i32>>) -> String {
    let brokers = brokers.filter(|brokers| !brokers.is_empty()).map(|brokers| joined(brokers, ", "));
    brokers.map(|ids| format!("; also specify the log.dirs of a broker that has a replica: {ids}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::kafka_metadata::tests::{applied, partition, setting, topic};
    use std::path::PathBuf;
    use uuid::Uuid;

    const ORDERS: TopicId = TopicId(Uuid::from_u128(1));

    /// Returns the directory of a broker. Each partition has a topic id, its newest leader epoch, and the size of its
    /// only segment.
    fn directory(node: i32, partitions: &[(&str, i32, TopicId, i32, u64)]) -> KafkaDirectory {
        let path = PathBuf::from(format!("/kafka-{node}"));
        let found = partitions.iter().map(|(topic, index, id, epoch, bytes)| {
            let files = PartitionFiles {
                path: path.join(format!("{topic}-{index}")),
                topic: Some(*id),
                latest_epoch: Some(LeaderEpoch(*epoch)),
                newest_segment: (0, *bytes),
                noted_end: 0,
                log_start: None,
                cleaned_to: None,
                gaps: Vec::new(),
            };
            (((*topic).to_owned(), *index), files)
        });
        let partitions = found.collect();
        KafkaDirectory { path, node: Some(node), cluster_id: None, is_clean: true, partitions }
    }

    /// Plans an import, and returns from where each partition comes, with its leader epoch.
    fn planned(directories: &[KafkaDirectory], metadata: Option<&KafkaMetadata>) -> (Plan, Vec<(String, i32)>) {
        let plan = Plan::new(directories, metadata, |_| false, || unreachable!("all topics have ids"));
        let from = |partition: &PlannedPartition| {
            let path = partition.files.as_ref().map_or("nowhere".to_owned(), |files| files.path.display().to_string());
            (path, partition.leader_epoch.0)
        };
        let found = plan.topics.iter().flat_map(|topic| topic.partitions.iter().map(from)).collect();
        (plan, found)
    }

    #[test]
    fn the_replica_that_has_everything_is_taken() {
        let known = applied(&[
            topic(ORDERS, "orders"),
            partition(ORDERS, 0, &[1, 2], &[2]),
            partition(ORDERS, 1, &[1, 2], &[1, 2]),
        ]);
        // Broker 1 has more of both partitions, but only one of its replicas is in sync.
        let one = directory(1, &[("orders", 0, ORDERS, 9, 90), ("orders", 1, ORDERS, 9, 90)]);
        let two = directory(2, &[("orders", 0, ORDERS, 3, 10), ("orders", 1, ORDERS, 9, 80)]);
        let (plan, found) = planned(&[two, one], Some(&known));
        assert_eq!(found, [("/kafka-2/orders-0".to_owned(), 4), ("/kafka-1/orders-1".to_owned(), 9)]);
        assert_eq!((plan.losses, plan.notes), (Vec::new(), Vec::new()));
    }

    #[test]
    fn the_replica_with_the_newest_records_is_taken() {
        // Their newest segments begin at different offsets.
        let with_end = |node: i32, begin: i64, end: i64| {
            let mut found = directory(node, &[("orders", 0, ORDERS, 3, 1)]);
            let files = found.partitions.get_mut(&("orders".to_owned(), 0)).expect("there");
            (files.newest_segment, files.noted_end) = ((begin, 1), end);
            found
        };
        let (_, found) = planned(&[with_end(1, 1003, 1005), with_end(2, 1000, 500_000)], None);
        assert_eq!(found[0].0, "/kafka-2/orders-0");
    }

    #[test]
    fn segments_are_missing_unless_compaction_may_have_left_the_gap() {
        let plan = |gap: Gap, (is_compacted, cleaned_to, log_start), epoch_of_other: i32| {
            let mut one = directory(1, &[("orders", 0, ORDERS, 3, 90)]);
            let files = one.partitions.get_mut(&("orders".to_owned(), 0)).expect("there");
            (files.gaps, files.cleaned_to, files.log_start) = (vec![gap], cleaned_to, Some(log_start));
            let two = directory(2, &[("orders", 0, ORDERS, epoch_of_other, 80)]);
            let plan = Plan::new(&[one, two], None, |_| is_compacted, || unreachable!("all topics have ids"));
            let files = plan.topics[0].partitions[0].files.clone().expect("there are two");
            (files.path.display().to_string(), plan.losses.len())
        };
        let (first, second) = ("/kafka-1/orders-0".to_owned(), "/kafka-2/orders-0".to_owned());
        for (is_compacted, cleaned_to, has_index, log_start, is_lost) in [
            (false, None, false, 39, true),
            (false, None, false, 40, false),
            (true, None, false, 0, false),
            (false, Some(50), false, 0, false),
            (true, Some(50), true, 0, true),
        ] {
            let (gap, of_topic) = (Gap { first: 30, last: 39, has_index }, (is_compacted, cleaned_to, log_start));
            let case = format!("{of_topic:?} {has_index}");
            let whole = if is_lost { &second } else { &first };
            assert_eq!(plan(gap, of_topic, 3), (whole.clone(), 0), "{case}");
            assert_eq!(plan(gap, of_topic, 2), (first.clone(), usize::from(is_lost)), "{case}: the other is older");
        }
    }

    #[test]
    fn what_would_be_lost_is_named() {
        let known = applied(&[
            topic(ORDERS, "orders"),
            partition(ORDERS, 0, &[1, 2], &[2]),
            partition(ORDERS, 1, &[2, 3], &[2]),
            setting(OF_TOPIC, "orders", "remote.storage.enable", Some("true")),
        ]);
        let one = directory(1, &[("orders", 0, ORDERS, 0, 1)]);
        let (plan, found) = planned(&[one], Some(&known));
        assert_eq!(found, [("/kafka-1/orders-0".to_owned(), 4), ("nowhere".to_owned(), 4)]);
        let also = "also specify the log.dirs of a broker that has a replica";
        assert_eq!(
            plan.losses,
            [
                "orders: records that are only in remote storage are not copied".to_owned(),
                format!("orders-0: the replica in /kafka-1/orders-0 may lack records; {also}: 2"),
                format!("orders-1: its directory is missing; {also}: 2, 3"),
            ]
        );
    }

    #[test]
    fn directories_of_deleted_topics_stay_behind() {
        let (old, state) = (TopicId(Uuid::from_u128(2)), TopicId(Uuid::from_u128(3)));
        let known = applied(&[
            topic(ORDERS, "orders"),
            partition(ORDERS, 0, &[1], &[1]),
            topic(state, LEFT_OUT[0]),
            partition(state, 0, &[1], &[1]),
        ]);
        let one = directory(
            1,
            &[
                ("gone", 0, old, 0, 1),
                ("orders", 0, ORDERS, 0, 1),
                ("orders", 7, old, 0, 1),
                (LEFT_OUT[0], 0, state, 0, 1),
            ],
        );
        let (plan, found) = planned(&[one], Some(&known));
        assert_eq!(found, [("/kafka-1/orders-0".to_owned(), 4)]);
        assert_eq!(plan.losses, [""; 0]);
        assert_eq!(plan.share_state, [PathBuf::from("/kafka-1/__share_group_state-0")]);
        assert_eq!(plan.notes, ["gone-0, orders-7: these partitions no longer belong to any topic"]);
    }

    #[test]
    fn without_metadata_the_directories_tell_which_topics_there_are() {
        let other = TopicId(Uuid::from_u128(2));
        let mut one = directory(
            1,
            &[("orders", 0, ORDERS, 2, 1), ("orders", 2, ORDERS, 0, 1), ("backup", 20_260_101, other, 0, 1)],
        );
        // The file with its topic's id is damaged: the other partition has it, too.
        one.partitions.get_mut(&("orders".to_owned(), 0)).expect("there").topic = None;
        let (plan, found) = planned(&[one], None);
        let skipped = EPOCHS_SKIPPED;
        let expected = [("/kafka-1/orders-0", skipped + 2), ("nowhere", skipped), ("/kafka-1/orders-2", skipped)];
        assert_eq!(found, expected.map(|(path, epoch)| (path.to_owned(), epoch)));
        assert_eq!(plan.losses, ["orders-1: its directory is missing"]);
        assert_eq!(plan.notes, ["backup-20260101: these partitions no longer belong to any topic"]);
    }
}
