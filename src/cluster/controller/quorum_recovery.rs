//! The way back when most voters are gone for good: one directory becomes the only voter of the cluster, with all the
//! metadata that it has.
//!
//! Changes that only others had are lost. But some of them may still be known: to a broker that followed the others, or
//! to a voter that comes back after all. So the metadata goes on far behind everything that anybody can know:
//!
//! ```text
//! this directory    … 118 119 120                          term 7
//! a broker          … 118 119 120 121 122                  term 8
//! the only voter                          1048696 …        term 1048583
//! ```
//! Whoever has entries that are not in the new log is then before its beginning, and takes the snapshot instead of a
//! mixture. For the same reason no id of a producer, epoch of a broker or leader epoch is used again.

use super::core_placement::CORES_UNKNOWN;
use super::departed_replicas::{DepartedReplicas, ROLLBACK_EPOCHS_MIN};
use super::encoding::DecodeError;
use super::format::FIRST_INDEX;
use super::image::ClusterImage;
use super::node_messages::QuorumView;
use super::raft_log::SnapshotFile;
use super::records::{MetadataRecord, decode_records, encode_records};
use super::salvage::Salvage;
use super::voters::{Voter, voter_id};
use bytes::Bytes;
use coreline_formats::ids::BrokerId;
use raft::eraftpb::HardState;
use uuid::Uuid;

/// How many numbers of entries, and of terms, are left out.
const SKIPPED: u64 = 1 << 20;
/// How many producer ids are left out: a million lost entries cannot have allocated more.
const PRODUCER_IDS_SKIPPED: i64 = 1 << 40;
/// How many epochs of each broker are left out. Leader epochs follow from them, and have 31 bits.
const BROKER_EPOCHS_SKIPPED: i64 = 1 << 16;
const _: () = assert!(BROKER_EPOCHS_SKIPPED >= 2 * ROLLBACK_EPOCHS_MIN as i64);

/// Returns what to do about a node that has committed changes which the active controller lacks. `data_dir` is its data
/// directory. Nodes of both histories may give this advice, so it says how to choose.
pub fn advice_for_two_histories(data_dir: &str) -> String {
    format!(
        "This node has committed metadata changes that the active controller lacks, and may hold the only copy of them \
         and of acknowledged records. Do not format it. The usual cause is a controller that was restored from an older \
         copy, and has formed a majority with one that was outdated. If this node was down meanwhile and was not \
         restored, keep its metadata: stop all nodes, and run `coreline quorum recover {data_dir} --yes` here. Then move \
         meta.properties and __cluster_metadata-0 out of the data directories of the other controllers, run `coreline \
         storage format` for them (`storage add-disk` with several disks), and start all nodes. Otherwise do the same with the node that was down. Metadata \
         changes that only the other history has are lost"
    )
}

/// Returns true if the quorum of which `own` is a voter has been replaced by that of `other`, which has the same cluster ID. Only a
/// recovery or a restore skips so many entries and keeps no voter.
pub fn is_superseded(own: &QuorumView, other: &QuorumView) -> bool {
    let is_own = |voter: &Voter| own.voters.iter().any(|known| known.id == voter.id);
    let is_far_ahead =
        own.committed.zip(other.committed).is_some_and(|(own, other)| other.saturating_sub(own) >= SKIPPED / 2);
    // A directory that was just formatted has only the first voters of the cluster, and nothing to serve.
    let has_served = own.committed > Some(FIRST_INDEX);
    has_served
        && is_far_ahead
        && own.me.as_ref().is_some_and(is_own)
        && !other.voters.is_empty()
        && !other.voters.iter().any(is_own)
}

/// The metadata that a directory has.
#[derive(Clone, Debug)]
pub struct Remains {
    /// The state after the last entry. Entries that are not known to be committed count, too: a leader has made them,
    /// and most voters may have had them.
    pub image: ClusterImage,
    /// Index of the last entry.
    pub last: u64,
    /// The highest known term.
    pub term: u64,
    /// Describes changes that are lost by damage; `None` if there are none.
    pub damage: Option<String>,
}

impl Remains {
    /// Reads the snapshot and the log after it, which may be missing.
    ///
    /// # Errors
    /// A newer version has written some of it, or the snapshot is damaged.
    pub fn read(snapshot: Option<&SnapshotFile>, log: Option<&Bytes>) -> Result<Self, DecodeError> {
        if let Some(snapshot) = snapshot {
            decode_records(snapshot.records.clone())?;
        }
        let salvage = Salvage::read(snapshot, log)?;
        if let Some(newer) = salvage.undecodable() {
            return Err(newer);
        }
        let (index, term) = snapshot.map_or((0, 0), |snapshot| (snapshot.index, snapshot.term));
        let last = salvage.log().entries.last();
        let voted = salvage.log().hard_state.as_ref().map_or(0, |state| state.term);
        Ok(Self {
            image: salvage.image(snapshot),
            last: last.map_or(0, |entry| entry.index).max(index),
            term: last.map_or(0, |entry| entry.term).max(term).max(voted),
            damage: salvage.has_lost_changes().then(|| salvage.lost_in_words()),
        })
    }

    /// Returns the snapshot and the vote with which the directory goes on as the only voter. It is a new voter with a
    /// new directory id, so that messages of the old ones do not reach it.
    ///
    /// Every broker has to register again: the metadata may have forgotten to which of its cores a partition has moved.
    /// So its number of shards changes, too, and its next start empties all journals.
    pub fn with_one_voter(&self, node: BrokerId, directory: Uuid) -> (SnapshotFile, HardState) {
        let id = voter_id(directory);
        let mut image = self.image.clone();
        // The lost changes may have given these replicas back, or have been unclean elections.
        image.departed = DepartedReplicas::default();
        // A node that had no vote tells its address when it leads.
        let known = image.voters.values().find(|voter| voter.node == node);
        let voters = known.map(|known| Voter { id, directory, ..known.clone() }).into_iter().collect();
        let next = image.next_producer_id.saturating_add(PRODUCER_IDS_SKIPPED);
        let mut changes = vec![MetadataRecord::VotersChanged { voters }, MetadataRecord::ProducerIdsAllocated { next }];
        for (broker, known) in &image.brokers {
            let mut member = known.member.clone();
            if let Some(member) = &mut member {
                // No process has this registration: those that still run must not obey.
                member.incarnation = Uuid::nil();
                if *broker == node {
                    member.directory = directory;
                }
            }
            let in_cluster = member.is_some().then_some(*broker);
            changes.push(MetadataRecord::BrokerRegistered {
                id: *broker,
                host: known.host.clone(),
                port: known.port,
                rack: known.rack.clone(),
                epoch: known.epoch.saturating_add(BROKER_EPOCHS_SKIPPED),
                member,
            });
            changes.push(MetadataRecord::ShardsChanged { broker: in_cluster, shards: CORES_UNKNOWN });
        }
        // They may have come back in entries that are lost.
        for id in image.removed_brokers() {
            let epoch = image.last_epoch_of(id).unwrap_or_default().saturating_add(BROKER_EPOCHS_SKIPPED);
            changes.push(MetadataRecord::BrokerUnregistered { id, epoch });
            changes.push(MetadataRecord::ShardsChanged { broker: Some(id), shards: CORES_UNKNOWN });
        }
        changes.iter().for_each(|change| image.apply(change));
        let (index, term) = (self.last + SKIPPED, self.term + SKIPPED);
        let snapshot = SnapshotFile { index, term, voters: vec![id], records: encode_records(&image.to_records()) };
        (snapshot, HardState { term, commit: index, ..HardState::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Member;
    use crate::controller::raft_log::{Replayed, encode_group, replay};
    use crate::controller::raft_node::{Durable, Effect, Input, RaftNode, RaftOptions};
    use coreline_formats::ids::TopicId;
    use proptest::prelude::*;
    use raft::eraftpb::Entry;

    const NEW: Uuid = Uuid::from_u128(77);

    fn topic(n: u64) -> MetadataRecord {
        MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(n.into())), name: format!("t{n}") }
    }

    fn voter(node: i32) -> Voter {
        let directory = Uuid::from_u128(node as u128);
        Voter { id: node as u64, node: BrokerId(node), directory, host: format!("c{node}"), port: 9093 }
    }

    /// Returns a log whose entries each create the topic with their number.
    fn log(entries: std::ops::RangeInclusive<u64>, commit: u64) -> Bytes {
        let entry = |index: u64| {
            let mut entry = Entry::default();
            (entry.index, entry.term, entry.data) = (index, 2, encode_records(&[topic(index)]));
            entry
        };
        let state = HardState { term: 3, vote: 2, commit, ..HardState::default() };
        encode_group(1, &entries.map(entry).collect::<Vec<_>>(), Some(&state))
    }

    fn snapshot() -> SnapshotFile {
        let (directory, incarnation) = (Uuid::from_u128(1), Uuid::from_u128(9));
        let member = Some(Member { directory, incarnation, ..Member::default() });
        let (host, rack) = ("b1".to_owned(), None);
        let records = [
            MetadataRecord::ClusterFormatted { cluster_id: "c".into() },
            MetadataRecord::VotersChanged { voters: (1..=3).map(voter).collect() },
            MetadataRecord::BrokerRegistered { id: BrokerId(1), host, port: 9092, rack, epoch: 5, member },
            topic(1),
            topic(2),
        ];
        SnapshotFile { index: 2, term: 1, voters: vec![1, 2, 3], records: encode_records(&records) }
    }

    /// Lets a node handle an event, with a disk that writes at once. Returns the other effects.
    fn step(node: &mut RaftNode, input: Input) -> Vec<Effect> {
        let (mut open, mut others) = (Vec::new(), Vec::new());
        node.step(input, &mut open);
        while !open.is_empty() {
            for effect in std::mem::take(&mut open) {
                match effect {
                    Effect::Persist(persist) => node.step(Input::Persisted(persist.number), &mut open),
                    other => others.push(other),
                }
            }
        }
        others
    }

    /// Starts the only voter of the recovered metadata.
    fn start(remains: &Remains) -> (RaftNode, ClusterImage) {
        let (snapshot, vote) = remains.with_one_voter(BrokerId(1), NEW);
        let records = decode_records(snapshot.records.clone()).expect("ours");
        let image = ClusterImage::from_records(snapshot.index, &records);
        let log = Replayed { hard_state: Some(vote), ..Replayed::default() };
        let options = RaftOptions { id: voter_id(NEW), first_voters: Vec::new(), seed: 5 };
        let mut node = RaftNode::new(options, Durable { snapshot: Some(snapshot), log }).expect("consistent");
        step(&mut node, Input::Campaign);
        (node, image)
    }

    #[test]
    fn nothing_that_the_directory_has_is_lost() {
        // Nobody may know any more which of the entries after the sixth were committed.
        for (snapshot, first) in [(None, 1), (Some(snapshot()), 3)] {
            let remains = Remains::read(snapshot.as_ref(), Some(&log(first..=9, 6))).expect("reads");
            assert_eq!((remains.last, remains.term, remains.damage.as_deref()), (9, 3, None));
            let (node, image) = start(&remains);
            assert!(node.may_decide() && node.voters() == [voter_id(NEW)]);
            assert!((1..=9).all(|n| image.topic(&format!("t{n}")).is_some()), "{image:?}");
        }
        let remains = Remains::read(Some(&snapshot()), Some(&log(3..=3, 3))).expect("reads");
        let (_, image) = start(&remains);
        assert_eq!(image.cluster_id, "c");
        let only = Voter { id: voter_id(NEW), directory: NEW, ..voter(1) };
        assert_eq!(image.voters.into_values().collect::<Vec<_>>(), [only]);
        let broker = &image.brokers[&BrokerId(1)];
        let member = broker.member.as_ref().expect("it is in a cluster");
        assert_eq!((member.directory, member.incarnation), (NEW, Uuid::nil()));
        assert!(broker.fenced && broker.epoch > 5 && image.next_producer_id >= PRODUCER_IDS_SKIPPED);
        assert_eq!(image.broker_shards[&BrokerId(1)], CORES_UNKNOWN, "the next start empties the journals");
    }

    #[test]
    fn a_removed_broker_that_may_have_come_back_begins_like_the_others() {
        let mut remains = Remains::read(Some(&snapshot()), Some(&log(3..=3, 3))).expect("reads");
        let id = BrokerId(1);
        remains.image.apply(&MetadataRecord::BrokerUnregistered { id, epoch: 5 });
        let (_, image) = start(&remains);
        assert_eq!((image.brokers.len(), image.last_epoch_of(id)), (0, Some(5 + BROKER_EPOCHS_SKIPPED)));
        assert_eq!(image.shards_of(id), CORES_UNKNOWN, "the next start empties the journals");
    }

    /// A voter that was thought to be lost comes back alone, with changes that nobody else has.
    #[test]
    fn a_node_that_knows_more_takes_the_recovered_metadata() {
        let durable = Durable { snapshot: Some(snapshot()), log: replay(&log(3..=12, 12)).expect("whole") };
        let options = RaftOptions { id: 2, first_voters: Vec::new(), seed: 6 };
        let mut old = RaftNode::new(options, durable).expect("consistent");
        step(&mut old, Input::Persisted(0));
        assert_eq!((old.committed(), old.applied()), (12, 12));
        let remains = Remains::read(Some(&snapshot()), Some(&log(3..=9, 9))).expect("reads");
        let (node, _) = start(&remains);
        let message = node.message_for_observer(2, old.committed() + 1).expect("it lacks the snapshot");
        let effects = step(&mut old, Input::Receive(message));
        let restored = effects.iter().find_map(|effect| match effect {
            Effect::Restore(snapshot) => Some(snapshot),
            _ => None,
        });
        assert_eq!(restored.map(|snapshot| snapshot.index), Some(remains.last + SKIPPED), "{effects:?}");
        assert!(!old.is_voter(), "it asks for a vote like a new node");
    }

    #[test]
    fn damage_is_named_and_newer_metadata_is_refused() {
        // The second group is missing.
        let groups = [log(3..=4, 4), encode_group(3, &[], None)];
        let remains = Remains::read(Some(&snapshot()), Some(&groups.concat().into())).expect("reads");
        assert!(remains.damage.as_deref().is_some_and(|lost| lost.contains("numbered 5")), "{remains:?}");
        let mut entry = Entry::default();
        (entry.index, entry.term, entry.data) = (1, 1, Bytes::from_static(&[200, 0, 1]));
        assert!(Remains::read(None, Some(&encode_group(1, &[entry], None))).expect_err("a kind of tomorrow").newer);
        let unreadable = SnapshotFile { records: Bytes::from_static(&[200, 0, 1]), ..snapshot() };
        assert!(Remains::read(Some(&unreadable), Some(&Bytes::new())).expect_err("a kind of tomorrow").newer);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = Remains::read(None, Some(&bytes.clone().into()));
            let snapshot = SnapshotFile { records: bytes.into(), ..snapshot() };
            let _ = Remains::read(Some(&snapshot), Some(&Bytes::new()));
        }
    }
}
