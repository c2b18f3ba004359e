//! Names the partitions whose records are lost or in danger after a change of the metadata, and says what to do.

use coreline_cluster::controller::elections::NO_LEADER;
use coreline_cluster::controller::partition_names::in_words;
use coreline_cluster::controller::{ClusterImage, MetadataRecord, PartitionImage};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId};
use std::collections::BTreeSet;

/// Partitions by their names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LostRecords {
    /// No replica has the records: the disks of their brokers were replaced.
    without_replica: Vec<String>,
    /// The new leader may lack records that were acknowledged.
    unclean: Vec<String>,
    /// The leader stays although a follower has refused to truncate.
    overruled: Vec<String>,
    /// The candidates have to report their logs before one of them leads.
    compared: Vec<String>,
}

impl LostRecords {
    /// Adds the partitions that the records of a command change for the worse. `before` is the image that they change.
    pub(super) fn add(&mut self, before: &ClusterImage, records: &[MetadataRecord]) {
        let ended = |record: &MetadataRecord| match record {
            MetadataRecord::BrokerFenced { id, fenced: true } | MetadataRecord::BrokerRegistered { id, .. } => {
                Some(*id)
            }
            _ => None,
        };
        let ended: BTreeSet<BrokerId> = records.iter().filter_map(ended).gather();
        let serves = |id: BrokerId| before.is_active(id) && !ended.contains(&id);
        // A new feature level and the reversal of a mirror mark partitions without any election.
        let only_marks = records
            .iter()
            .any(|record| matches!(record, MetadataRecord::FeatureLevelChanged { .. } | MetadataRecord::Mirror(_)));
        for record in records.iter().filter(|_| !only_marks) {
            let MetadataRecord::PartitionsChanged { topic, partitions } = record else { continue };
            let Some(known) = before.topic_by_id(*topic) else { continue };
            for (index, after) in partitions {
                let Some(partition) = known.partition(index.0) else { continue };
                let name = || before.partition_name(PartitionId { topic: *topic, index: *index });
                let is_orphan =
                    |of: &PartitionImage| of.leader == NO_LEADER && of.isr.is_empty() && of.eligible.is_empty();
                if is_orphan(after) && !is_orphan(partition) {
                    self.without_replica.push(name());
                } else if after.leader == partition.leader {
                    self.overruled.extend((after.unclean_epoch != partition.unclean_epoch).then(name));
                } else if after.leader == NO_LEADER {
                    self.compared.extend((!after.eligible.is_empty()).then(name));
                } else if is_unclean(partition, after, serves(partition.leader)) {
                    self.unclean.push(name());
                }
            }
        }
    }

    /// Returns the number of leaders that may lack records.
    pub(super) fn unclean_elections(&self) -> u64 {
        (self.unclean.len() + self.overruled.len()) as u64
    }

    /// Logs the partitions.
    pub(super) fn log(&self) {
        self.messages().iter().for_each(|message| tracing::warn!("{message}"));
        if !self.compared.is_empty() {
            tracing::info!(
                "{}: all in-sync replicas have restarted; comparing the logs of the eligible replicas before electing \
                 a leader",
                in_words(&self.compared)
            );
        }
    }

    fn messages(&self) -> Vec<String> {
        let mut messages = Vec::new();
        if !self.without_replica.is_empty() {
            messages.push(format!(
                "{}: no broker is known to have the records, because a disk was replaced or its data directory was \
                 reformatted. If the old disk still exists, start the broker with it. After that, or to continue with \
                 the remaining records, run `kafka-leader-election --election-type unclean --all-topic-partitions \
                 --bootstrap-server HOST:PORT`, or specify one --topic and --partition",
                in_words(&self.without_replica)
            ));
        }
        if !self.unclean.is_empty() {
            messages.push(format!(
                "{}: the new leader was not in sync (unclean leader election), and may lack acknowledged records",
                in_words(&self.unclean)
            ));
        }
        if !self.overruled.is_empty() {
            messages.push(format!(
                "{}: a follower has committed records that the leader lacks, but the leader has committed at least as \
                 many other records. The election is recorded as unclean, and the follower truncates its log after \
                 saving a copy of its records",
                in_words(&self.overruled)
            ));
        }
        messages
    }
}

/// Returns true if the new leader may lack records. One that was not in sync before has them only if the old leader
/// `still_serves`: that one has said so, and has left because a reassignment was complete.
///
/// If a second reassignment leads back to the original replicas, its cancellation leaves the same replicas as its completion.
/// Only the unclean epoch tells them apart.
fn is_unclean(before: &PartitionImage, after: &PartitionImage, still_serves: bool) -> bool {
    let had_all = before.isr.contains(&after.leader) || before.eligible.contains(&after.leader);
    let target = before.replicas.iter().filter(|id| !before.removing.contains(id));
    let may_be_cancelled = after.unclean_epoch > before.unclean_epoch;
    let is_complete = still_serves && !may_be_cancelled && after.replicas.iter().eq(target);
    !(had_all || is_complete)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, PartitionIndex, TopicId};
    use uuid::Uuid;

    fn lost_by(image: &ClusterImage, records: &[MetadataRecord]) -> LostRecords {
        let mut lost = LostRecords::default();
        lost.add(image, records);
        lost
    }

    #[test]
    fn partitions_that_lose_records_are_named() {
        let topic = TopicId(Uuid::from_u128(7));
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let partition = |leader, replicas: &[i32], isr: &[i32], eligible: &[i32]| PartitionImage {
            leader: BrokerId(leader),
            replicas: ids(replicas).into(),
            isr: ids(isr).into(),
            eligible: ids(eligible).into(),
            ..PartitionImage::default()
        };
        let count = 26;
        let created = [
            MetadataRecord::TopicCreated { id: topic, name: "t".into() },
            MetadataRecord::PartitionsCreated {
                topic,
                first: PartitionIndex(0),
                partitions: (0..count).map(|_| partition(1, &[1, 2, 3], &[1, 2], &[3])).collect(),
            },
        ];
        let image = ClusterImage::from_records(1, &created);
        let found = |partitions: Vec<PartitionImage>| {
            let partitions = (0..).map(PartitionIndex).zip(partitions).collect();
            lost_by(&image, &[MetadataRecord::PartitionsChanged { topic, partitions }])
        };
        let harmless = vec![
            partition(2, &[1, 2, 3], &[2], &[]),
            partition(3, &[1, 2, 3], &[3], &[]),
            partition(1, &[1, 2, 3], &[1], &[]),
        ];
        assert_eq!(found(harmless), LostRecords::default());
        let lost = found((0..count).map(|_| partition(-1, &[1, 2, 3], &[], &[])).collect());
        let messages = lost.messages();
        assert!(messages[0].starts_with("t-0, t-1, ") && messages[0].contains("t-19 and 6 more partitions: no broker"));
        assert_eq!((messages.len(), lost.unclean_elections()), (1, 0));

        let mut image = image.clone();
        let alone = vec![(PartitionIndex(0), partition(1, &[1, 2], &[1], &[]))];
        image.apply(&MetadataRecord::PartitionsChanged { topic, partitions: alone });
        let partitions = vec![(PartitionIndex(0), partition(2, &[1, 2], &[2], &[]))];
        let unclean = lost_by(&image, &[MetadataRecord::PartitionsChanged { topic, partitions }]);
        assert_eq!(unclean.unclean_elections(), 1);
        assert!(unclean.messages()[0].starts_with("t-0: the new leader was not in sync"));

        let changed = |after| MetadataRecord::PartitionsChanged { topic, partitions: vec![(PartitionIndex(1), after)] };
        let compared = lost_by(&image, &[changed(partition(-1, &[1, 2, 3], &[], &[1, 2, 3]))]);
        assert_eq!(compared, LostRecords { compared: vec!["t-1".to_owned()], ..LostRecords::default() });
        let marked =
            changed(PartitionImage { unclean_epoch: LeaderEpoch(1), ..partition(1, &[1, 2, 3], &[1, 2], &[3]) });
        assert_eq!(lost_by(&image, std::slice::from_ref(&marked)).unclean_elections(), 1);
        let raised = MetadataRecord::FeatureLevelChanged { name: "any".to_owned(), level: 1 };
        assert_eq!(lost_by(&image, &[raised, marked]), LostRecords::default());
    }

    /// The partition looks the same afterwards, whether the old leader has said that the new one is in sync, or was gone.
    #[test]
    fn a_reassignment_loses_records_if_the_old_leader_was_gone() {
        let (topic, old, new) = (TopicId(Uuid::from_u128(7)), BrokerId(1), BrokerId(3));
        let led_by = |leader| PartitionImage {
            leader,
            replicas: [leader].into(),
            isr: [leader].into(),
            ..PartitionImage::default()
        };
        let moving = |leader| {
            let (replicas, adding, removing) = (vec![new, old], vec![new], vec![old]);
            PartitionImage {
                replicas: replicas.into(),
                adding: adding.into(),
                removing: removing.into(),
                ..led_by(leader)
            }
        };
        let fences = |id| MetadataRecord::BrokerFenced { id, fenced: true };
        let registers = |id| {
            let (host, rack, member) = ("h".to_owned(), None, None);
            MetadataRecord::BrokerRegistered { id, host, port: 1, rack, epoch: 1, member }
        };
        for (what, before, after, earlier, same, expected) in [
            ("it was complete", old, new, None, None, 0),
            ("the old leader was gone", old, new, Some(fences(old)), None, 1),
            ("it is gone now", old, new, None, Some(fences(old)), 1),
            ("it has started again", old, new, None, Some(registers(old)), 1),
            ("it was cancelled", new, old, None, None, 1),
        ] {
            let (first, partitions) = (PartitionIndex(0), vec![moving(before)]);
            let mut records = vec![
                registers(old),
                registers(new),
                MetadataRecord::TopicCreated { id: topic, name: "t".into() },
                MetadataRecord::PartitionsCreated { topic, first, partitions },
            ];
            records.extend(earlier);
            let image = ClusterImage::from_records(1, &records);
            let mut records =
                vec![MetadataRecord::PartitionsChanged { topic, partitions: vec![(first, led_by(after))] }];
            records.extend(same);
            assert_eq!(lost_by(&image, &records).unclean_elections(), expected, "{what}");
        }
    }

    /// The partition was reassigned from broker 1 to broker 3, which has become its leader, and then back to broker 1.
    #[test]
    fn an_unclean_cancellation_after_a_move_away_and_back_loses_records() {
        let (topic, first) = (TopicId(Uuid::from_u128(7)), PartitionIndex(0));
        let (old, new) = (BrokerId(1), BrokerId(3));
        let led_by = |leader| PartitionImage {
            leader,
            replicas: [leader].into(),
            isr: [leader].into(),
            ..PartitionImage::default()
        };
        for (what, unclean_epoch, expected) in [("it was cancelled", 1, 1), ("it was complete", 0, 0)] {
            let (replicas, adding, removing) = (vec![old, new].into(), [new].into(), [new].into());
            let partitions = vec![PartitionImage { replicas, adding, removing, ..led_by(new) }];
            let (host, rack, member) = ("h".to_owned(), None, None);
            let records = [
                MetadataRecord::BrokerRegistered { id: new, host, port: 1, rack, epoch: 1, member },
                MetadataRecord::TopicCreated { id: topic, name: "t".into() },
                MetadataRecord::PartitionsCreated { topic, first, partitions },
            ];
            let image = ClusterImage::from_records(1, &records);
            let after = PartitionImage { unclean_epoch: LeaderEpoch(unclean_epoch), ..led_by(old) };
            let changed = MetadataRecord::PartitionsChanged { topic, partitions: vec![(first, after)] };
            assert_eq!(lost_by(&image, &[changed]).unclean_elections(), expected, "{what}");
        }
    }
}
