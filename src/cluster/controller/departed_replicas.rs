//! Records that a replica has left a broker, until that broker confirms that it has no files of it.
//!
//! A broker deletes a replica at once only if it [was in sync until it left](may_delete_at_once). Any other replica leaves its
//! directory behind, as do those of a broker or a disk that was down. That the metadata do not assign it to the broker proves
//! nothing, because they may have been rolled back. The *departure* is the recorded decision, and [`judge`] compares it with
//! the newest record in the directory:
//!
//! ```text
//! leader epoch              3     4     5 (unclean)     6     7 (the replica has left)
//! newest record of epoch    kept  kept  freed           freed kept: it is from another history
//! ```
//!
//! Departures follow from the changes of partitions, so only snapshots have records of their own for them. There are none
//! below level 1 of [`FORMAT_VERSION`], or while unclean elections are not recorded. A
//! recovery of the quorum and a restore drop them.

use super::encoding::{DecodeError, Decoder};
use super::features::FORMAT_VERSION;
use super::image::{ClusterImage, PartitionImage, TopicImage};
use super::records::MetadataRecord;
use super::unclean_election_history::are_recorded;
use bytes::{BufMut, BytesMut};
use coreline_formats::cow_map::CowMap;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use std::collections::BTreeMap;
use std::fmt;

/// A recovery of the quorum and a restore each skip more leader epochs than this. So the epochs show a rollback that came
/// before the departure, whichever version has made it.
pub const ROLLBACK_EPOCHS_MIN: i32 = 1 << 15;

/// A partition, and the last leader epoch in which a broker had a replica of it.
pub type Departure = (PartitionId, LeaderEpoch);

/// See the [module](self). Invariant: each broker in it has a departure, and has no replica of that partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DepartedReplicas(BTreeMap<BrokerId, CowMap<PartitionId, LeaderEpoch>>);

/// A change of the [`DepartedReplicas`] of one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DepartureChange {
    broker: BrokerId,
    /// False if the departures are forgotten.
    are_added: bool,
    departures: Vec<Departure>,
}

impl DepartedReplicas {
    /// Returns the departures from a broker.
    pub fn of(&self, broker: BrokerId) -> impl Iterator<Item = Departure> {
        self.0.get(&broker).into_iter().flat_map(|all| all.iter().map(|(id, epoch)| (*id, *epoch)))
    }

    /// Returns the last leader epoch in which a broker had a replica that has departed.
    pub fn last_epoch(&self, broker: BrokerId, id: PartitionId) -> Option<LeaderEpoch> {
        self.0.get(&broker)?.get(&id).copied()
    }

    fn add(&mut self, broker: BrokerId, (id, epoch): Departure) {
        self.0.entry(broker).or_default().insert(id, epoch);
    }

    fn remove(&mut self, broker: BrokerId, id: PartitionId) {
        let Some(all) = self.0.get_mut(&broker).filter(|all| all.contains_key(&id)) else { return };
        all.remove(&id);
        if all.is_empty() {
            self.0.remove(&broker);
        }
    }

    pub(super) fn forget_topic(&mut self, topic: &TopicImage) {
        for broker in Vec::from_iter(self.0.keys().copied()) {
            (0..topic.partitions.len()).for_each(|index| self.remove(broker, topic.partition_id(index)));
        }
    }

    pub(super) fn apply(&mut self, DepartureChange { broker, are_added, departures }: &DepartureChange) {
        for departure in departures {
            if *are_added { self.add(*broker, *departure) } else { self.remove(*broker, departure.0) }
        }
    }

    pub(super) fn to_changes(&self) -> impl Iterator<Item = DepartureChange> {
        self.0.keys().map(|&broker| DepartureChange { broker, are_added: true, departures: self.of(broker).collect() })
    }
}

/// The metadata log may still have changes from below these levels, which must be applied as they were.
fn is_recording(image: &ClusterImage) -> bool {
    image.features.level(FORMAT_VERSION) >= 1 && are_recorded(image)
}

impl ClusterImage {
    /// Notes the replicas that leave or return with a change of partitions, before that is applied.
    pub(super) fn note_departures(&mut self, topic: TopicId, changed: &[(PartitionIndex, PartitionImage)]) {
        let Some(known) = self.topic_by_id(topic).filter(|_| is_recording(self)).cloned() else { return };
        for (index, after) in changed {
            let Some(before) = known.partition(index.0).filter(|before| before.replicas != after.replicas) else {
                continue;
            };
            let id = PartitionId { topic, index: *index };
            for broker in before.replicas.iter().filter(|broker| !after.is_on(**broker)) {
                self.departed.add(*broker, (id, before.leader_epoch));
            }
            after.replicas.iter().for_each(|broker| self.departed.remove(*broker, id));
        }
    }
}

impl DepartureChange {
    pub(super) const KIND: u8 = 56;
    /// The encoded size of a departure.
    const BYTES_EACH: usize = 24;

    pub(super) fn encode(&self, b: &mut BytesMut) {
        b.put_i32(self.broker.0);
        b.put_u8(self.are_added.into());
        b.put_u32(u32::try_from(self.departures.len()).expect("partitions are counted in 31 bits"));
        for (id, epoch) in &self.departures {
            b.put_slice(id.topic.0.as_bytes());
            b.put_i32(id.index.0);
            b.put_i32(epoch.0);
        }
    }

    pub(super) fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        let (broker, are_added, count) = (BrokerId(d.i32()?), d.boolean()?, d.count(Self::BYTES_EACH)?);
        let one = |d: &mut Decoder| {
            Ok((PartitionId { topic: TopicId(d.uuid()?), index: PartitionIndex(d.i32()?) }, LeaderEpoch(d.i32()?)))
        };
        Ok(Self { broker, are_added, departures: (0..count).map(|_| one(d)).collect::<Result<_, _>>()? })
    }
}

/// Returns the record that forgets these departures. One that has been replaced by a later one stays.
pub(super) fn forget(image: &ClusterImage, broker: BrokerId, departures: &[Departure]) -> Option<MetadataRecord> {
    let is_current = |(id, epoch): &Departure| image.departed.last_epoch(broker, *id) == Some(*epoch);
    let departures: Vec<Departure> = departures.iter().copied().filter(is_current).collect();
    (!departures.is_empty()).then_some(MetadataRecord::Departures(DepartureChange {
        broker,
        are_added: false,
        departures,
    }))
}

/// Why the directory of a replica that has moved away is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// The metadata have no departure of this replica.
    NotRecorded,
    /// The metadata may have been rolled back since its newest record.
    Rollback,
    /// The partition may have given up records that the directory has.
    UncleanElection,
    /// The leader lacks records that the directory has. Only a running broker can find that out.
    NotOnLeader,
    /// Only for now: the partition is being reassigned, or at least half of its replicas are out of sync.
    NotInSync,
}

impl Kept {
    /// Returns the name in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NotRecorded => "move_not_recorded",
            Self::Rollback => "metadata_rollback",
            Self::UncleanElection => "unclean_election",
            Self::NotOnLeader => "not_on_leader",
            Self::NotInSync => "not_in_sync",
        }
    }
}

/// A clause that follows "because".
impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotRecorded => {
                "the metadata has no record of the move, as after a rollback, a replaced disk, or a move at the feature \
                 levels of an earlier release"
            }
            Self::Rollback => "the metadata may have been rolled back since its newest record",
            Self::UncleanElection => "the partition may have had an unclean leader election since its newest record",
            Self::NotOnLeader => "the partition's leader lacks some of its records",
            Self::NotInSync => "the partition is not in sync on most of its new brokers yet",
        })
    }
}

/// Returns true if all replicas of a partition serve and are in sync, and none is about to leave.
pub(crate) fn is_fully_in_sync(image: &ClusterImage, partition: &PartitionImage) -> bool {
    let is_in_sync = |broker: &BrokerId| partition.isr.contains(broker) && image.is_active(*broker);
    image.leader_of(partition).is_some() && !partition.is_reassigning() && partition.replicas.iter().all(is_in_sync)
}

/// Returns true if most replicas of a partition serve and are in sync, and none is about to leave. A disk that fills up cannot wait
/// for every broker.
pub fn has_enough_copies(image: &ClusterImage, partition: &PartitionImage) -> bool {
    let copies = partition.isr.iter().filter(|broker| image.is_active(**broker)).count();
    image.leader_of(partition).is_some() && !partition.is_reassigning() && 2 * copies > partition.replicas.len()
}

/// Returns true if a broker may delete a replica that `image` has taken from it, without a look at its records. `before` is the
/// partition as the broker last knew it, which is long ago if it was paused or cut off.
///
/// A replica that was in sync until it left has no committed record that the leader lacks, and one that was being added has
/// only what it copied, unless it led before an unclean election. Both hold only if the broker has missed no change of the
/// partition. Without departures, nothing would ever free the directory, so it is deleted as in Kafka.
pub fn may_delete_at_once(image: &ClusterImage, broker: BrokerId, id: PartitionId, before: &PartitionImage) -> bool {
    let is_covered = |after: &PartitionImage| {
        let is_next = before.partition_epoch.checked_add(1) == Some(after.partition_epoch);
        is_next && after.unclean_epoch <= before.leader_epoch && is_fully_in_sync(image, after)
    };
    let has_followed = before.isr.contains(&broker) || before.adding.contains(&broker) && before.unclean_epoch.0 <= 0;
    !is_recording(image) || has_followed && image.partition(id).is_some_and(is_covered)
}

/// Decides whether a broker may free a directory of a partition that it has no replica of. `newest` is the leader epoch of
/// the newest record in it; 0 if that is unknown.
///
/// # Errors
/// Why the directory is kept.
pub fn judge(image: &ClusterImage, broker: BrokerId, id: PartitionId, newest: LeaderEpoch) -> Result<(), Kept> {
    let (partition, last) = image.partition(id).zip(image.departed.last_epoch(broker, id)).ok_or(Kept::NotRecorded)?;
    if partition.is_on(broker) {
        // Only a corrupt snapshot can say both.
        Err(Kept::NotRecorded)
    } else if newest > last || partition.leader_epoch.0.saturating_sub(newest.0) >= ROLLBACK_EPOCHS_MIN {
        Err(Kept::Rollback)
    } else if newest < partition.unclean_epoch {
        Err(Kept::UncleanElection)
    } else if !has_enough_copies(image, partition) {
        Err(Kept::NotInSync)
    } else {
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::controller::features::REPLICATION_VERSION;
    use crate::controller::quorum_recovery::Remains;
    use crate::controller::records::decode_records;
    use proptest::prelude::*;
    use uuid::Uuid;

    const ID: PartitionId = PartitionId { topic: TopicId(Uuid::from_u128(7)), index: PartitionIndex(0) };
    const GONE: BrokerId = BrokerId(1);

    pub(in super::super) fn change() -> impl Strategy<Value = DepartureChange> {
        let departure = any::<(u128, i32, i32)>().prop_map(|(topic, index, epoch)| {
            (PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(index) }, LeaderEpoch(epoch))
        });
        (any::<i32>(), any::<bool>(), prop::collection::vec(departure, 0..4)).prop_map(
            |(broker, are_added, departures)| DepartureChange { broker: BrokerId(broker), are_added, departures },
        )
    }

    fn on(brokers: &[i32], epoch: i32) -> PartitionImage {
        let all = || brokers.iter().copied().map(BrokerId).collect();
        let (leader, leader_epoch) = (BrokerId(brokers[0]), LeaderEpoch(epoch));
        PartitionImage { leader, leader_epoch, replicas: all(), isr: all(), ..PartitionImage::default() }
    }

    fn set(image: &mut ClusterImage, partition: PartitionImage) {
        image.apply(&MetadataRecord::PartitionsChanged { topic: ID.topic, partitions: vec![(ID.index, partition)] });
    }

    /// The replica of broker 1 leaves after epoch 6, in a cluster with these features at level 1.
    fn after_move(features: &[&str]) -> ClusterImage {
        let mut image = ClusterImage::default();
        for name in features {
            image.apply(&MetadataRecord::FeatureLevelChanged { name: (*name).to_owned(), level: 1 });
        }
        for id in (1..=3).map(BrokerId) {
            let (host, rack, member) = ("h".to_owned(), None, None);
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack, epoch: 0, member });
        }
        image.apply(&MetadataRecord::TopicCreated { id: ID.topic, name: "t".into() });
        let partitions = vec![on(&[2, 3, 1], 6)];
        image.apply(&MetadataRecord::PartitionsCreated { topic: ID.topic, first: ID.index, partitions });
        set(&mut image, on(&[2, 3], 7));
        image
    }

    fn recorded() -> ClusterImage {
        after_move(&[FORMAT_VERSION, REPLICATION_VERSION])
    }

    #[test]
    fn a_directory_is_freed_only_if_the_partition_has_all_that_it_has_committed() {
        let settled = || on(&[2, 3], 7);
        let unclean = |epoch| PartitionImage { unclean_epoch: LeaderEpoch(epoch), ..settled() };
        for (partition, newest, expected) in [
            (settled(), 0, Ok(())),
            (settled(), 6, Ok(())),
            (settled(), 7, Err(Kept::Rollback)),
            (on(&[2, 3], 1 << 16), 6, Err(Kept::Rollback)),
            (unclean(5), 5, Ok(())),
            (unclean(5), 4, Err(Kept::UncleanElection)),
            (unclean(7), 6, Err(Kept::UncleanElection)),
            (PartitionImage { isr: [BrokerId(2)].into(), ..settled() }, 6, Err(Kept::NotInSync)),
            (PartitionImage { leader: BrokerId(-1), ..settled() }, 6, Err(Kept::NotInSync)),
            (PartitionImage { removing: [BrokerId(3)].into(), ..settled() }, 6, Err(Kept::NotInSync)),
            (on(&[2, 3, 4], 7), 6, Ok(())),
            (on(&[2, 3, 4, 5], 7), 6, Err(Kept::NotInSync)),
            (on(&[2, 3, 1], 7), 6, Err(Kept::NotRecorded)),
        ] {
            let mut image = recorded();
            set(&mut image, partition.clone());
            assert_eq!(judge(&image, GONE, ID, LeaderEpoch(newest)), expected, "{partition:?}, epoch {newest}");
        }
    }

    #[test]
    fn only_a_replica_that_was_in_sync_until_it_left_is_deleted_at_once() {
        let (known, after) = (on(&[2, 3, 1], 6), PartitionImage { partition_epoch: 1, ..on(&[2, 3], 7) });
        let only_leader = || [BrokerId(2)].into();
        let lagging = PartitionImage { isr: only_leader(), ..known.clone() };
        let deposed = PartitionImage { adding: [GONE].into(), unclean_epoch: LeaderEpoch(6), ..lagging.clone() };
        for (before, after, expected, case) in [
            (&deposed, PartitionImage { unclean_epoch: LeaderEpoch(6), ..after.clone() }, false, "it may have led"),
            (&known, after.clone(), true, "it was in sync"),
            (&lagging, after.clone(), false, "it lagged"),
            (&PartitionImage { adding: [GONE].into(), ..lagging.clone() }, after.clone(), true, "a cancelled move"),
            (&known, PartitionImage { partition_epoch: 2, ..after.clone() }, false, "it has missed a change"),
            (&known, PartitionImage { unclean_epoch: LeaderEpoch(7), ..after.clone() }, false, "records were given up"),
            (&known, PartitionImage { isr: only_leader(), ..after.clone() }, false, "another replica lags"),
        ] {
            let mut image = recorded();
            set(&mut image, after);
            assert_eq!(may_delete_at_once(&image, GONE, ID, before), expected, "{case}");
        }
        assert!(may_delete_at_once(&after_move(&[]), GONE, ID, &lagging), "nothing else would free it");
    }

    #[test]
    fn nothing_is_recorded_below_either_feature_level() {
        for feature in [FORMAT_VERSION, REPLICATION_VERSION] {
            assert_eq!(judge(&after_move(&[feature]), GONE, ID, LeaderEpoch(6)), Err(Kept::NotRecorded));
        }
    }

    #[test]
    fn a_departure_survives_snapshots_but_no_recovery_and_no_deletion() {
        let mut image = recorded();
        assert_eq!(Vec::from_iter(image.departed.of(GONE)), [(ID, LeaderEpoch(6))]);
        assert_eq!(ClusterImage::from_records(0, &image.to_records()), image);
        let remains = Remains { image: image.clone(), last: 9, term: 1, damage: None };
        let snapshot = remains.with_one_voter(BrokerId(2), Uuid::from_u128(1)).0;
        let recovered = ClusterImage::from_records(0, &decode_records(snapshot.records).expect("ours"));
        image.apply(&MetadataRecord::TopicDeleted { id: ID.topic });
        assert_eq!((recovered.departed, image.departed), Default::default());
    }

    #[test]
    fn a_late_confirmation_does_not_forget_a_later_departure() {
        let mut image = recorded();
        set(&mut image, on(&[2, 3, 1], 7));
        set(&mut image, on(&[2, 3], 8));
        assert_eq!(forget(&image, GONE, &[(ID, LeaderEpoch(6))]), None);
        let record = forget(&image, GONE, &[(ID, LeaderEpoch(7))]).expect("it is the current one");
        image.apply(&record);
        assert_eq!(image.departed, DepartedReplicas::default());
    }
}
