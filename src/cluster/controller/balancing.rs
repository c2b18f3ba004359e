//! What the metadata holds for the balancer: what operators have asked for, which reassignments are the
//! balancer's own, and its last decisions. A plan is not stored, because any broker can compute it again from these.

pub mod reassignment_completion;

use super::broker_list::BrokerList;
use super::encoding::{DecodeError, Decoder, put_ints, put_string};
use super::image::PartitionImage;
use bytes::{BufMut, BytesMut};
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

/// The number of decisions that are kept.
pub const DECISIONS_MAX: usize = 100;

/// What an operator or the balancer has decided about a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// It keeps its replicas, and leads only partitions that no other broker can lead.
    Maintenance,
    /// It gets no new replicas, and its replicas are being moved to other brokers.
    Decommissioning,
    /// It has no replicas and is unregistered. This lasts until the node id registers again.
    Decommissioned,
    /// It is decommissioned, and may not register. An operator who lets it join again makes it [`Self::Decommissioned`].
    Retired,
    /// It keeps restarting. It gets no replicas from the balancer, and those that it has are re-created elsewhere.
    Unstable,
}

/// The modes by their numbers in a record.
const MODES: [Option<Mode>; 6] = [
    None,
    Some(Mode::Maintenance),
    Some(Mode::Decommissioning),
    Some(Mode::Decommissioned),
    Some(Mode::Retired),
    Some(Mode::Unstable),
];

/// Why the balancer moves a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// This broker is being decommissioned.
    Decommission(BrokerId),
    /// This broker has been away for too long.
    Repair(BrokerId),
    /// A disk of this broker is filling up.
    DiskUsage(BrokerId),
    /// The partition can be spread over more racks.
    Racks,
    /// Brokers write different numbers of bytes per second.
    Writes,
    /// Brokers, or the disks of one, store different numbers of bytes.
    Bytes,
    /// Brokers have different numbers of replicas.
    Replicas,
    /// Brokers lead different numbers of partitions, or partitions with different traffic.
    Leaders,
    /// The replica of this broker is on a disk that has been offline for too long. Needs recorded decisions.
    OfflineDisk(BrokerId),
    /// This broker is [unstable](Mode::Unstable).
    Restarts(BrokerId),
}

impl Reason {
    /// Returns true if the move only improves the balance. Such moves wait while the cluster is unhealthy.
    pub const fn is_optional(self) -> bool {
        self.is_paced() && !matches!(self, Self::Decommission(_))
    }

    /// Returns true if the move replaces a replica that has failed.
    pub const fn is_repair(self) -> bool {
        matches!(self, Self::Repair(_) | Self::OfflineDisk(_) | Self::Restarts(_))
    }

    /// Returns true if the move is slowed down for producers. One that protects records is not.
    pub const fn is_paced(self) -> bool {
        !self.is_repair() && !matches!(self, Self::DiskUsage(_))
    }

    fn encode(self, b: &mut BytesMut) {
        let (number, broker) = match self {
            Self::Decommission(broker) => (0, broker.0),
            Self::Repair(broker) => (1, broker.0),
            Self::DiskUsage(broker) => (2, broker.0),
            Self::Racks => (3, -1),
            Self::Writes => (4, -1),
            Self::Bytes => (5, -1),
            Self::Replicas => (6, -1),
            Self::Leaders => (7, -1),
            Self::OfflineDisk(broker) => (8, broker.0),
            Self::Restarts(broker) => (9, broker.0),
        };
        b.put_u8(number);
        b.put_i32(broker);
    }

    fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match (d.u8()?, BrokerId(d.i32()?)) {
            (0, broker) => Self::Decommission(broker),
            (1, broker) => Self::Repair(broker),
            (2, broker) => Self::DiskUsage(broker),
            (3, _) => Self::Racks,
            (4, _) => Self::Writes,
            (5, _) => Self::Bytes,
            (6, _) => Self::Replicas,
            (7, _) => Self::Leaders,
            (8, broker) => Self::OfflineDisk(broker),
            (9, broker) => Self::Restarts(broker),
            _ => return d.fail_newer("a known reason for a move; the log was written by a newer Coreline"),
        })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decommission(broker) => write!(f, "broker {broker} is being decommissioned"),
            Self::Repair(broker) => write!(f, "broker {broker} is gone"),
            Self::DiskUsage(broker) => write!(f, "a disk of broker {broker} is filling up"),
            Self::Racks => f.write_str("replicas share a rack"),
            Self::Writes => f.write_str("the write load is uneven"),
            Self::Bytes => f.write_str("the stored bytes are uneven"),
            Self::Replicas => f.write_str("the replica counts are uneven"),
            Self::Leaders => f.write_str("leadership is uneven"),
            Self::OfflineDisk(broker) => write!(f, "a disk of broker {broker} is offline"),
            Self::Restarts(broker) => write!(f, "broker {broker} keeps restarting"),
        }
    }
}

/// A reassignment that the balancer has started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnMove {
    /// The replicas afterwards. If an operator asks for others, the reassignment is the operator's.
    pub target: BrokerList,
    /// Why it was started.
    pub reason: Reason,
    /// The size of one replica when it was started.
    pub bytes: i64,
}

/// Something that the balancer or an operator has decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// When, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// What, and why.
    pub text: String,
}

/// One change of a [`BalancingImage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalancingChange {
    /// A broker has another mode, or none.
    Mode(BrokerId, Option<Mode>),
    /// A balancing run has begun or ended.
    Running(bool),
    /// The balancer reassigns a partition. The record of the reassignment follows in the same batch.
    Moving(PartitionId, OwnMove),
    /// Something was decided.
    Decided(Decision),
}

impl BalancingChange {
    /// The numbers of its kinds of records.
    pub(super) const KINDS: std::ops::RangeInclusive<u8> = 22..=25;

    pub(super) const fn kind(&self) -> u8 {
        match self {
            Self::Mode(..) => 22,
            Self::Running(_) => 23,
            Self::Moving(..) => 24,
            Self::Decided(_) => 25,
        }
    }

    pub(super) fn encode(&self, b: &mut BytesMut) {
        match self {
            Self::Mode(broker, mode) => {
                b.put_i32(broker.0);
                b.put_u8(MODES.iter().position(|known| known == mode).expect("every mode has a number") as u8);
            }
            Self::Running(is_running) => b.put_u8(u8::from(*is_running)),
            Self::Moving(partition, OwnMove { target, reason, bytes }) => {
                b.put_slice(partition.topic.0.as_bytes());
                b.put_i32(partition.index.0);
                put_ints(b, target.iter().map(|broker| broker.0));
                reason.encode(b);
                b.put_i64(*bytes);
            }
            Self::Decided(Decision { at_ms, text }) => {
                b.put_i64(*at_ms);
                put_string(b, text);
            }
        }
    }

    /// Decodes a change of one of the [`KINDS`](Self::KINDS).
    pub(super) fn decode(kind: u8, d: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match kind {
            22 => {
                let broker = BrokerId(d.i32()?);
                match MODES.get(usize::from(d.u8()?)) {
                    Some(mode) => Self::Mode(broker, *mode),
                    None => return d.fail_newer("a known mode of a broker; the log was written by a newer Coreline"),
                }
            }
            23 => Self::Running(d.boolean()?),
            24 => {
                let partition = PartitionId { topic: TopicId(d.uuid()?), index: PartitionIndex(d.i32()?) };
                let target = (0..d.count(4)?).map(|_| d.i32().map(BrokerId)).collect::<Result<_, _>>()?;
                Self::Moving(partition, OwnMove { target, reason: Reason::decode(d)?, bytes: d.i64()? })
            }
            _ => Self::Decided(Decision { at_ms: d.i64()?, text: d.string()? }),
        })
    }
}

/// See the [module](self).
///
/// Invariant: after each batch of records, every partition in `moves` is being reassigned to the target that it has there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancingImage {
    /// The brokers that have a mode.
    pub modes: BTreeMap<BrokerId, Mode>,
    /// True from the start of a balancing run until nothing is left to improve.
    pub is_running: bool,
    /// The balancer's own reassignments.
    pub moves: BTreeMap<PartitionId, OwnMove>,
    /// The last [`DECISIONS_MAX`] decisions, the oldest first.
    pub decisions: VecDeque<Decision>,
}

impl BalancingImage {
    /// Returns true if there are [paced](Reason::is_paced) moves, or a task that will have them.
    pub fn has_paced_task(&self) -> bool {
        self.is_running
            || self.modes.values().any(|mode| *mode == Mode::Decommissioning)
            || self.moves.values().any(|own| own.reason.is_paced())
    }

    /// Returns the mode of a broker.
    pub fn mode(&self, broker: BrokerId) -> Option<Mode> {
        self.modes.get(&broker).copied()
    }

    /// Returns true if a broker is in maintenance.
    pub fn is_in_maintenance(&self, broker: BrokerId) -> bool {
        self.mode(broker) == Some(Mode::Maintenance)
    }

    /// Returns true if a broker is being decommissioned, or was.
    pub fn is_leaving(&self, broker: BrokerId) -> bool {
        self.mode(broker) == Some(Mode::Decommissioning) || self.has_left(broker)
    }

    /// Returns true if a broker was decommissioned, and has not registered since.
    pub fn has_left(&self, broker: BrokerId) -> bool {
        matches!(self.mode(broker), Some(Mode::Decommissioned | Mode::Retired))
    }

    /// Returns true if a broker keeps restarting.
    pub fn is_unstable(&self, broker: BrokerId) -> bool {
        self.mode(broker) == Some(Mode::Unstable)
    }

    pub(super) fn apply(&mut self, change: &BalancingChange) {
        match change {
            BalancingChange::Mode(broker, Some(mode)) => drop(self.modes.insert(*broker, *mode)),
            BalancingChange::Mode(broker, None) => drop(self.modes.remove(broker)),
            BalancingChange::Running(is_running) => self.is_running = *is_running,
            BalancingChange::Moving(partition, own) => drop(self.moves.insert(*partition, own.clone())),
            BalancingChange::Decided(decision) => {
                if self.decisions.len() >= DECISIONS_MAX {
                    self.decisions.pop_front();
                }
                self.decisions.push_back(decision.clone());
            }
        }
    }

    /// Returns true if a partition had a move of the balancer that is complete, cancelled or replaced `now`.
    pub(super) fn has_ended(&self, id: PartitionId, now: &PartitionImage) -> bool {
        let goes_on = |own: &OwnMove| now.is_reassigning() && now.target().eq(own.target.iter().copied());
        self.moves.get(&id).is_some_and(|own| !goes_on(own))
    }

    /// Returns the changes that build this image from an empty one.
    pub(super) fn to_changes(&self) -> impl Iterator<Item = BalancingChange> {
        let modes = self.modes.iter().map(|(broker, mode)| BalancingChange::Mode(*broker, Some(*mode)));
        modes
            .chain(self.is_running.then_some(BalancingChange::Running(true)))
            .chain(self.moves.iter().map(|(partition, own)| BalancingChange::Moving(*partition, own.clone())))
            .chain(self.decisions.iter().cloned().map(BalancingChange::Decided))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;

    pub(in super::super) fn change() -> impl Strategy<Value = BalancingChange> {
        let modes = MODES.to_vec();
        let reason = any::<i32>().prop_map(BrokerId).prop_flat_map(|id| {
            use Reason::*;
            let of_broker = [Decommission(id), Repair(id), DiskUsage(id), OfflineDisk(id), Restarts(id)];
            select([of_broker, [Racks, Writes, Bytes, Replicas, Leaders]].concat())
        });
        let target = prop::collection::vec(any::<i32>().prop_map(BrokerId), 0..5);
        prop_oneof![
            (any::<i32>(), select(modes)).prop_map(|(id, mode)| BalancingChange::Mode(BrokerId(id), mode)),
            any::<bool>().prop_map(BalancingChange::Running),
            (any::<(u128, i32, i64)>(), target, reason).prop_map(|((topic, index, bytes), target, reason)| {
                let (topic, index) = (TopicId(uuid::Uuid::from_u128(topic)), PartitionIndex(index));
                BalancingChange::Moving(PartitionId { topic, index }, OwnMove { target: target.into(), reason, bytes })
            }),
            (any::<i64>(), "[a-zé ]{0,12}")
                .prop_map(|(at_ms, text)| BalancingChange::Decided(Decision { at_ms, text })),
        ]
    }

    proptest! {
        #[test]
        fn a_snapshot_holds_everything(changes in prop::collection::vec(change(), 0..600)) {
            let (mut image, mut again) = (BalancingImage::default(), BalancingImage::default());
            changes.iter().for_each(|change| image.apply(change));
            image.to_changes().for_each(|change| again.apply(&change));
            prop_assert!(image.decisions.len() <= DECISIONS_MAX);
            prop_assert_eq!(image, again);
        }
    }
}
