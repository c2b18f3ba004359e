//! Decides when a planned change of leaders may be committed without the loss of records that were written with `acks=1`.
//!
//! ```text
//! active controller                          old leader
//! holds the command back, and claims
//! its hand-overs        ── list ──▶          treats acks=1 as acks=all from now on,
//!                                            and waits until the successor has the earlier records
//! commits the command   ◀── ready ──
//! releases the claim    ── list, index ──▶   applies the metadata up to that index, and only then the list
//! ```
//!
//! The old leader thus acknowledges nothing that its successor lacks, however late it learns of the change. Writes go on
//! meanwhile, so a hand-over that is never committed costs only latency. Nothing is stored: the next active controller begins
//! with empty lists, and with metadata that has all that its predecessor has committed.
//!
//! A shutdown cannot be refused. So while a leader is not ready, it names the replicas that lack records, and in the end these
//! lose their right to lead. Another replica takes over, or the partition waits for its leader.

use super::commands::{Command, Election};
use super::features::HAND_OVERS;
use super::image::{ClusterImage, PartitionImage};
use super::records::MetadataRecord;
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A partition whose working leader is to be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HandOver {
    /// The old leader.
    pub leader: BrokerId,
    /// The partition.
    pub partition: PartitionId,
    /// After any change of the partition, such as a move to another core, the leader must confirm again.
    pub partition_epoch: i32,
    /// The new leader.
    pub successor: BrokerId,
}

/// Returns true if the changes of leaders that a command makes can wait. Those after a failure cannot.
fn is_planned(image: &ClusterImage, command: &Command) -> bool {
    match command {
        Command::ElectLeaders { election: Election::InPlaceOf(broker), .. } => {
            image.balancing.is_in_maintenance(*broker)
        }
        // A reassignment completes with a change of the ISR, or with the heartbeat of a broker that it has waited for.
        Command::ElectLeaders { election: Election::Preferred | Election::WithRoom, .. }
        | Command::AlterReassignments { .. }
        | Command::Balance { .. }
        | Command::AlterIsr { .. }
        | Command::Heartbeat { .. } => true,
        _ => false,
    }
}

/// Returns the hand-overs that must be ready before the records of a command are applied to `image`. `works` tells whether a
/// broker can be expected to respond.
pub fn needed(
    image: &ClusterImage,
    command: &Command,
    records: &[MetadataRecord],
    works: impl Fn(BrokerId) -> bool,
) -> BTreeSet<HandOver> {
    let mut needed = BTreeSet::new();
    if !is_planned(image, command) {
        return needed;
    }
    let hands_over = |id: BrokerId| {
        let member = image.brokers.get(&id).and_then(|broker| broker.member.as_ref());
        image.is_active(id) && member.is_some_and(|member| member.levels.check(HAND_OVERS, 1).is_ok()) && works(id)
    };
    for record in records {
        let MetadataRecord::PartitionsChanged { topic, partitions } = record else { continue };
        for (index, after) in partitions {
            let partition = PartitionId { topic: *topic, index: *index };
            let Some(before) = image.partition(partition) else { continue };
            let (leader, successor) = (before.leader, after.leader);
            // Any other replica may never catch up.
            let is_in_sync = before.isr.contains(&successor) || matches!(command, Command::AlterIsr { .. });
            if successor != leader && is_in_sync && hands_over(leader) {
                needed.insert(HandOver { leader, partition, partition_epoch: before.partition_epoch, successor });
            }
        }
    }
    // Without another replica in sync, an eligible one leads next. That may be one that is down now, and returns first.
    if let Command::Heartbeat { id: leader, serves: false, .. } = *command
        && hands_over(leader)
    {
        let is_alone = |led: &PartitionImage| led.isr.iter().all(|id| *id == leader || !image.is_active(*id));
        for topic in image.topics() {
            for (at, led) in topic.partitions.iter().enumerate().filter(|(_, it)| it.leader == leader && is_alone(it)) {
                let partition = topic.partition_id(at);
                let hand_over =
                    |&successor| HandOver { leader, partition, partition_epoch: led.partition_epoch, successor };
                needed.extend(led.eligible.iter().map(hand_over));
            }
        }
    }
    needed
}

/// Returns the records after which the replicas that `leader` has found `late` are neither in sync nor eligible.
pub fn disqualify(image: &ClusterImage, leader: BrokerId, late: &Late) -> Vec<MetadataRecord> {
    let mut changed = BTreeMap::<TopicId, BTreeMap<PartitionIndex, PartitionImage>>::new();
    for &(id, replica) in late.replicas.iter().filter(|(_, replica)| *replica != leader) {
        let Some(before) = image.partition(id).filter(|found| found.leader == leader && found.is_candidate(replica))
        else {
            continue;
        };
        let next = || PartitionImage { partition_epoch: before.partition_epoch.wrapping_add(1), ..before.clone() };
        let after = changed.entry(id.topic).or_default().entry(id.index).or_insert_with(next);
        after.isr.retain(|id| *id != replica);
        after.eligible.retain(|id| *id != replica);
    }
    let record = |(topic, partitions): (TopicId, BTreeMap<_, _>)| MetadataRecord::PartitionsChanged {
        topic,
        partitions: partitions.into_iter().collect(),
    };
    changed.into_iter().map(record).collect()
}

/// Identifies the list of one broker. Later lists have higher versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// The term of the active controller.
    pub term: u64,
    /// The number of its last change of the list.
    pub number: u64,
}

/// All partitions that a broker is to hand over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct List {
    /// Its version.
    pub version: Version,
    /// Index of the metadata that has the outcome of each earlier hand-over that is no longer listed.
    pub index: u64,
    /// The partitions, each with its successor.
    pub partitions: Vec<(PartitionId, BrokerId)>,
}

/// Why a broker is not ready for a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Late {
    /// The version of the list.
    pub version: Version,
    /// Of each partition whose successor is late, all replicas that lack acknowledged records. Empty if the broker is ready.
    pub replicas: Vec<(PartitionId, BrokerId)>,
}

/// The hand-overs that the commands on the active controller wait for.
#[derive(Debug, Default)]
pub struct Claims {
    /// Counts claims and releases.
    changes: u64,
    /// By the number of the change that has made the claim.
    claims: BTreeMap<u64, BTreeSet<HandOver>>,
    /// The number of the last change of each broker's list.
    changed: BTreeMap<BrokerId, u64>,
    /// The newest list for which each broker was ready.
    ready: BTreeMap<BrokerId, Version>,
    /// What each broker has said last.
    late: BTreeMap<BrokerId, Late>,
}

impl Claims {
    /// Adds hand-overs to the lists of their leaders. Returns the number of the claim.
    pub fn claim(&mut self, needed: BTreeSet<HandOver>) -> u64 {
        self.note_change(&needed);
        self.claims.insert(self.changes, needed);
        self.changes
    }

    /// Ends a claim, whose command is committed or never will be.
    pub fn release(&mut self, claim: u64) {
        let released = self.claims.remove(&claim).unwrap_or_default();
        self.note_change(&released);
    }

    fn note_change(&mut self, hand_overs: &BTreeSet<HandOver>) {
        self.changes += 1;
        for hand_over in hand_overs {
            self.changed.insert(hand_over.leader, self.changes);
        }
    }

    /// Returns true if a claim includes these hand-overs.
    pub fn covers(&self, claim: u64, needed: &BTreeSet<HandOver>) -> bool {
        self.claims.get(&claim).is_some_and(|claimed| needed.is_subset(claimed))
    }

    /// Returns a hand-over of a claim for which its leader is not ready, if there is one.
    pub fn awaited(&self, claim: u64, term: u64) -> Option<HandOver> {
        let is_ready =
            |leader: BrokerId| self.ready.get(&leader).is_some_and(|ready| ready.term == term && ready.number >= claim);
        self.claims.get(&claim)?.iter().copied().find(|hand_over| !is_ready(hand_over.leader))
    }

    /// Notes that a broker is ready for all hand-overs of a list.
    pub fn confirm(&mut self, broker: BrokerId, version: Version) {
        let ready = self.ready.entry(broker).or_default();
        *ready = version.max(*ready);
    }

    /// Notes why a broker is not ready, or that it is.
    pub fn note_late(&mut self, broker: BrokerId, late: Late) {
        self.late.insert(broker, late);
    }

    /// Returns why a broker is not ready in this term, if it has said so.
    pub fn late(&self, broker: BrokerId, term: u64) -> Option<&Late> {
        self.late.get(&broker).filter(|late| late.version.term == term && !late.replicas.is_empty())
    }

    /// Returns the version of a broker's list.
    pub fn version(&self, broker: BrokerId, term: u64) -> Version {
        Version { term, number: self.changed.get(&broker).copied().unwrap_or(0) }
    }

    /// Returns the list of a broker. `index` is that of the committed metadata.
    pub fn list(&self, broker: BrokerId, term: u64, index: u64) -> List {
        let own = self.claims.values().flatten().filter(|hand_over| hand_over.leader == broker);
        let partitions = own.map(|hand_over| (hand_over.partition, hand_over.successor)).collect();
        List { version: self.version(broker, term), index, partitions }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Member;
    use crate::controller::features::SupportedLevels;

    const OLD: BrokerId = BrokerId(1);
    const NEW: BrokerId = BrokerId(2);

    fn hand_over(partition_epoch: i32) -> BTreeSet<HandOver> {
        [HandOver { leader: OLD, partition: PartitionId::default(), partition_epoch, successor: NEW }].into()
    }

    #[test]
    fn only_planned_changes_wait_and_only_for_leaders_that_can_respond() {
        let PartitionId { topic, index } = PartitionId::default();
        let led_by = |leader| {
            let (replicas, isr) = ([OLD, NEW, BrokerId(3)].into(), [OLD, NEW].into());
            PartitionImage { leader, replicas, isr, ..PartitionImage::default() }
        };
        let waits = |election, levels, successor, works: bool| {
            let (member, host) = (Some(Member { levels, ..Member::default() }), "h".to_owned());
            let records = [
                MetadataRecord::BrokerRegistered { id: OLD, host, port: 1, rack: None, epoch: 0, member },
                MetadataRecord::BrokerFenced { id: OLD, fenced: false },
                MetadataRecord::TopicCreated { id: topic, name: "t".into() },
                MetadataRecord::PartitionsCreated { topic, first: index, partitions: vec![led_by(OLD)] },
            ];
            let changed = [MetadataRecord::PartitionsChanged { topic, partitions: vec![(index, led_by(successor))] }];
            let command = Command::ElectLeaders { election, partitions: Vec::new() };
            needed(&ClusterImage::from_records(1, &records), &command, &changed, |_| works) == hand_over(0)
        };
        let (current, older) = (SupportedLevels::of_broker, SupportedLevels::default);
        assert!(waits(Election::Preferred, current(), NEW, true));
        assert!(waits(Election::WithRoom, current(), NEW, true));
        assert!(!waits(Election::Preferred, older(), NEW, true));
        assert!(!waits(Election::Preferred, current(), NEW, false));
        assert!(!waits(Election::Preferred, current(), OLD, true));
        assert!(!waits(Election::InPlaceOf(OLD), current(), NEW, true), "its replica is corrupt");
    }

    #[test]
    fn a_claim_waits_for_a_list_that_has_it_in_the_current_term() {
        let mut claims = Claims::default();
        let before = claims.version(OLD, 5);
        let claim = claims.claim(hand_over(0));
        assert!(claims.covers(claim, &hand_over(0)) && !claims.covers(claim, &hand_over(1)));
        let list = claims.list(OLD, 5, 9);
        assert_eq!(list.partitions, [(PartitionId::default(), NEW)]);
        assert!(claims.list(NEW, 5, 9).partitions.is_empty());
        claims.confirm(OLD, before);
        claims.confirm(NEW, list.version);
        assert!(claims.awaited(claim, 5).is_some());
        claims.confirm(OLD, list.version);
        assert!(claims.awaited(claim, 5).is_none());
        assert!(claims.awaited(claim, 7).is_some(), "the controller of term 6 has ended the hand-over");
        claims.release(claim);
        let after = claims.list(OLD, 5, 10);
        assert!(after.version > list.version && after.partitions.is_empty());
    }
}
