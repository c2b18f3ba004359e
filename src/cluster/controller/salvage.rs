//! Recovery of a damaged metadata log: keeps every intact group, and determines which entries are lost.
//!
//! ```text
//! groups   [ 1: entries 1, 2 ][ 2: damaged ][ 3: entry 5 ]
//! lost     entries 3 and 4
//! new log  [ entries 1, 2, two empty entries, 5, one that makes the loss harmless ]
//! ```
//! Only the sole voter of a quorum may do so. Any other node gets the metadata from the others, and would contradict
//! them with a log of its own making. Where brokers have followed it, [`quorum_recovery`](super::quorum_recovery) takes
//! its place.

use super::core_placement::CORES_UNKNOWN;
use super::encoding::DecodeError;
use super::image::ClusterImage;
use super::meta_properties::MetaProperties;
use super::raft_log::{Replayed, SnapshotFile, append_entry, decode_snapshot, encode_group, next_group, read_groups};
use super::raft_wire::entry_records;
use super::records::{MetadataRecord, decode_records, encode_records};
use super::voters::first_voter_id;
use bytes::Bytes;
use coreline_formats::ids::BrokerId;
use raft::eraftpb::Entry;

/// Producer ids that one entry can have allocated at most: a batch of 1024 commands, each with a block of 1000 ids.
const PRODUCER_IDS_MAX: i64 = 1024 * 1000;

/// Why a log is not recovered: this is not the only copy of the metadata. The text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "other controllers have the metadata{where_else}, so nothing was changed here. Move meta.properties and \
     __cluster_metadata-0 out of the data directory, run `coreline storage format --cluster-id {cluster_id} --config \
     FILE` (and --no-initial-controllers, unless the configuration sets controller.quorum.voters), and start the \
     node: it fetches the metadata from them. The records of its partitions are kept"
)]
pub struct KeptElsewhere {
    cluster_id: String,
    /// The nodes of the other controllers, if they are known.
    where_else: String,
}

/// The readable part of a damaged metadata log.
#[derive(Clone, Debug)]
pub struct Salvage {
    log: Replayed,
    /// Indexes of the lost entries, ascending.
    pub lost: Vec<u64>,
    /// Number of lost groups after the last readable entry. How many entries they had is unknown.
    pub lost_at_end: u64,
    /// There is no log, or an empty one beside a snapshot.
    is_missing: bool,
}

impl Salvage {
    /// Reads the log that follows `snapshot`, or the whole log if there is none. `file` is `None` if it is missing.
    ///
    /// # Errors
    /// This version cannot decode a group, although its checksum is correct. Such a group is not damaged.
    pub fn read(snapshot: Option<&SnapshotFile>, file: Option<&Bytes>) -> Result<Self, DecodeError> {
        let first = snapshot.map_or(0, |s| s.index) + 1;
        let mut log = Replayed { next_sequence: 1, ..Replayed::default() };
        let (mut lost, mut lost_at_end, mut entries) = (Vec::new(), 0, 0);
        let mut fill = |entries: &mut Vec<Entry>, entry: Entry| {
            let next = entries.last().map_or(first, |last| last.index + 1);
            for index in next..entry.index {
                lost.push(index);
                let mut empty = Entry::default();
                (empty.index, empty.term) = (index, entry.term);
                entries.push(empty);
            }
            append_entry(entries, entry);
        };
        let bytes = file.cloned().unwrap_or_default();
        loop {
            read_groups(&bytes, &mut log, &mut fill)?;
            if log.entries.len() > entries {
                (entries, lost_at_end) = (log.entries.len(), 0);
            }
            let Some((at, sequence)) = next_group(&bytes, &log) else { break };
            lost_at_end += sequence - log.next_sequence;
            (log.end, log.next_sequence) = (at, sequence);
        }
        // Before a snapshot is written, its log has a group.
        let is_missing = file.is_none() || snapshot.is_some() && log.next_sequence == 1;
        Ok(Self { log, lost, lost_at_end, is_missing })
    }

    /// Returns the log with its readable entries. Empty ones replace those that are lost between them.
    pub(super) const fn log(&self) -> &Replayed {
        &self.log
    }

    /// Returns the error of the first readable entry that this version cannot decode. Its checksum is correct, so a
    /// newer version has written it.
    pub fn undecodable(&self) -> Option<DecodeError> {
        self.log.entries.iter().find_map(|entry| entry_records(entry).and_then(decode_records).err())
    }

    /// Returns true if changes are lost, and not only a vote or the mark of an orderly stop.
    pub fn has_lost_changes(&self) -> bool {
        self.is_missing || !self.lost.is_empty() || self.lost_at_end > 0
    }

    /// Describes the lost entries, for messages.
    pub fn lost_in_words(&self) -> String {
        if self.is_missing {
            return "all changes since the snapshot".to_owned();
        }
        let mut numbers: Vec<String> = self.lost.iter().map(u64::to_string).collect();
        if self.lost_at_end > 0 {
            let last = self.log.entries.last().map_or(0, |entry| entry.index);
            numbers.push(format!("{} and the changes written with it", last + 1));
        }
        match numbers.is_empty() {
            true => "only a vote, which is not needed".to_owned(),
            false => format!("the metadata changes numbered {}", numbers.join(", ")),
        }
    }

    /// Returns the image that the readable entries build.
    pub fn image(&self, snapshot: Option<&SnapshotFile>) -> ClusterImage {
        let records = |bytes: &Bytes| decode_records(bytes.clone()).unwrap_or_default();
        let mut image =
            snapshot.map_or_else(ClusterImage::default, |s| ClusterImage::from_records(s.index, &records(&s.records)));
        let first = image.index;
        for entry in self.log.entries.iter().filter(|entry| entry.index > first) {
            records(&entry_records(entry).unwrap_or_default()).iter().for_each(|record| image.apply(record));
        }
        image
    }

    /// Checks that the directory of this log is the only voter. `owner` is its `meta.properties`, if that is readable.
    fn check_sole_voter(&self, image: &ClusterImage, owner: Option<&MetaProperties>) -> Result<(), KeptElsewhere> {
        let born_alone = |owner: &MetaProperties| (owner.node_id >= 0).then(|| first_voter_id(BrokerId(owner.node_id)));
        let own = owner.and_then(|owner| owner.voter_id.or_else(|| born_alone(owner)));
        let others: Vec<String> =
            image.voters.values().filter(|voter| Some(voter.id) != own).map(|voter| voter.node.to_string()).collect();
        // The records of the voters may be among those that are lost.
        let vote = self.log.hard_state.as_ref().map_or(0, |state| state.vote);
        let voted_for_another = vote != 0 && own.is_some_and(|own| own != vote);
        let has_joined = image.voters.is_empty() && owner.is_some_and(|owner| owner.voter_id.is_some());
        if others.len() <= usize::from(own.is_none()) && !voted_for_another && !has_joined {
            return Ok(());
        }
        let cluster_id = match owner {
            Some(owner) if image.cluster_id.is_empty() => owner.cluster_id.clone(),
            _ => image.cluster_id.clone(),
        };
        let where_else = if others.is_empty() { String::new() } else { format!(" (node.id {})", others.join(", ")) };
        Err(KeptElsewhere { cluster_id, where_else })
    }

    /// Encodes a new log with all readable entries and one more. The extra entry keeps the cluster's id and skips all
    /// producer ids that the lost entries may have allocated. It also makes the next start empty all journals before it
    /// places the partitions again, because a move to another shard may be among the lost entries.
    ///
    /// # Errors
    /// Other controllers have the metadata.
    pub fn encode(
        &self,
        snapshot: Option<&SnapshotFile>,
        owner: Option<&MetaProperties>,
    ) -> Result<Bytes, KeptElsewhere> {
        let image = self.image(snapshot);
        self.check_sole_voter(&image, owner)?;
        let ids = PRODUCER_IDS_MAX * (1 + self.lost_at_end as i64 + self.lost.len() as i64);
        let mut records = vec![
            MetadataRecord::ProducerIdsAllocated { next: image.next_producer_id.saturating_add(ids) },
            MetadataRecord::ShardsChanged { broker: None, shards: CORES_UNKNOWN },
        ];
        let member = owner.map(|owner| BrokerId(owner.node_id)).filter(|id| image.broker_shards.contains_key(id));
        records.extend(member.map(|id| MetadataRecord::ShardsChanged { broker: Some(id), shards: CORES_UNKNOWN }));
        if let Some(owner) = owner.filter(|_| image.cluster_id.is_empty()) {
            records.push(MetadataRecord::ClusterFormatted { cluster_id: owner.cluster_id.clone() });
        }
        let mut entries = self.log.entries.clone();
        let (index, term) = snapshot.map_or((0, 0), |s| (s.index, s.term));
        let mut hard_state = self.log.hard_state.clone().unwrap_or_default();
        let mut last = Entry::default();
        last.index = entries.last().map_or(index, |entry| entry.index) + 1;
        last.term = entries.last().map_or(term, |entry| entry.term).max(hard_state.term).max(1);
        last.data = encode_records(&records);
        // The last vote may be lost: without this, the next election could use a term twice.
        hard_state.term = last.term;
        hard_state.commit = hard_state.commit.min(last.index);
        entries.push(last);
        Ok(encode_group(1, &entries, Some(&hard_state)))
    }
}

/// Returns the node ids of other brokers that have followed this metadata. They may know what is lost here, and would take
/// a salvaged log for a continuation of what they have. `own` is the id of the node itself, if it is known.
pub fn followers(image: &ClusterImage, own: Option<BrokerId>) -> Vec<BrokerId> {
    let members = image.brokers.iter().filter(|(_, broker)| broker.member.is_some()).map(|(id, _)| *id);
    let others: Vec<BrokerId> = members.filter(|id| Some(*id) != own).collect();
    // If it is not known, one of them may be the node itself.
    if others.len() <= usize::from(own.is_none()) { Vec::new() } else { others }
}

/// Returns the image of a snapshot and its log, as far as they are readable. The image is good for names in messages,
/// not for running a node.
pub fn readable_image(snapshot: Option<Bytes>, log: &Bytes) -> ClusterImage {
    let snapshot = snapshot.and_then(|bytes| decode_snapshot(bytes).ok());
    let salvage = Salvage::read(snapshot.as_ref(), Some(log));
    salvage.map_or_else(|_| ClusterImage::default(), |salvage| salvage.image(snapshot.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Member;
    use crate::controller::raft_log::replay;
    use crate::controller::raft_node::{Durable, Effect, Input, RaftNode, RaftOptions};
    use crate::controller::voters::Voter;
    use coreline_formats::ids::TopicId;
    use raft::eraftpb::HardState;
    use uuid::Uuid;

    fn topic(n: u64) -> MetadataRecord {
        MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(n.into())), name: format!("t{n}") }
    }

    /// The `meta.properties` of voter 1, or of a directory that has joined others.
    fn owner(voter_id: Option<u64>) -> MetaProperties {
        let (directory_id, broker_epoch) = (None, None);
        MetaProperties {
            node_id: 0,
            cluster_id: "the cluster".into(),
            directory_id,
            broker_epoch,
            is_one_of_several: false,
            voter_id,
        }
    }

    /// Creates one group for each entry.
    fn log(indexes: std::ops::RangeInclusive<u64>) -> Vec<Bytes> {
        let group = |(sequence, index): (u64, u64)| {
            let mut entry = Entry::default();
            (entry.index, entry.term, entry.data) = (index, 2, encode_records(&[topic(index)]));
            let mut state = HardState::default();
            (state.term, state.commit) = (2, index - 1);
            encode_group(sequence, &[entry], Some(&state))
        };
        (1..).zip(indexes).map(group).collect()
    }

    /// Starts a node with this log, and returns its image.
    fn open_log(snapshot: Option<SnapshotFile>, log: &Bytes) -> ClusterImage {
        let mut image = ClusterImage::default();
        let durable = Durable { snapshot, log: replay(log).expect("whole") };
        let mut node =
            RaftNode::new(RaftOptions { id: 1, first_voters: vec![1], seed: 5 }, durable).expect("consistent");
        let mut effects = Vec::new();
        node.step(Input::Campaign, &mut effects);
        while !effects.is_empty() {
            for effect in std::mem::take(&mut effects) {
                match effect {
                    Effect::Persist(persist) => node.step(Input::Persisted(persist.number), &mut effects),
                    Effect::Apply { data, .. } => {
                        decode_records(data).expect("records").iter().for_each(|record| image.apply(record));
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
        assert!(node.leads());
        image
    }

    #[test]
    fn only_damaged_groups_are_lost() {
        let snapshot = SnapshotFile { index: 4, term: 1, voters: vec![1], records: Bytes::new() };
        for (snapshot, first) in [(None, 1), (Some(snapshot), 5)] {
            for damaged in 0..3_u64 {
                let mut groups = log(first..=first + 3);
                let mut bytes = groups[damaged as usize].to_vec();
                bytes[30] ^= 1;
                groups[damaged as usize] = bytes.into();
                let salvage = Salvage::read(snapshot.as_ref(), Some(&groups.concat().into())).expect("reads");
                assert_eq!((&salvage.lost[..], salvage.lost_at_end), (&[first + damaged][..], 0));
                let log = salvage.encode(snapshot.as_ref(), Some(&owner(None))).expect("no other voter");
                let image = open_log(snapshot.clone(), &log);
                let found: Vec<u64> = (first..first + 4).filter(|n| image.topic(&format!("t{n}")).is_some()).collect();
                assert_eq!(found, (first..first + 4).filter(|n| *n != first + damaged).collect::<Vec<_>>());
                assert_eq!((image.cluster_id.as_str(), image.shards), ("the cluster", u16::MAX));
                assert!(image.next_producer_id >= PRODUCER_IDS_MAX);
            }
        }
    }

    #[test]
    fn a_damaged_group_before_a_clean_end_is_reported() {
        let mut groups = log(1..=3);
        groups[2] = vec![7; 4096].into();
        groups.push(encode_group(4, &[], None));
        let salvage = Salvage::read(None, Some(&groups.concat().into())).expect("reads");
        assert_eq!((salvage.lost.len(), salvage.lost_at_end), (0, 1));
        assert_eq!(salvage.lost_in_words(), "the metadata changes numbered 3 and the changes written with it");
        assert!(open_log(None, &salvage.encode(None, None).expect("no other voter")).topic("t2").is_some());
    }

    #[test]
    fn records_of_a_newer_version_are_not_taken_for_damage() {
        let mut groups = log(1..=4);
        let salvage = |groups: &[Bytes]| Salvage::read(None, Some(&groups.concat().into())).expect("reads");
        assert_eq!(salvage(&groups).undecodable(), None);
        let mut entry = Entry::default();
        (entry.index, entry.term, entry.data) = (3, 2, Bytes::from_static(&[200, 0, 1]));
        groups[2] = encode_group(3, &[entry], None);
        assert!(salvage(&groups).undecodable().expect("a kind of tomorrow").newer);
    }

    #[test]
    fn an_empty_log_is_recovered() {
        let salvage = Salvage::read(None, Some(&Bytes::new())).expect("reads");
        assert_eq!((salvage.lost.len(), salvage.image(None)), (0, ClusterImage::default()));
        let log = salvage.encode(None, Some(&owner(None))).expect("no other voter");
        assert_eq!(open_log(None, &log).cluster_id, "the cluster");
    }

    #[test]
    fn brokers_that_have_followed_are_found() {
        let register = |id: i32, member| {
            let (id, host) = (BrokerId(id), "h".to_owned());
            MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 0, member }
        };
        let found = |records: &[MetadataRecord], own: Option<i32>| {
            let found = followers(&ClusterImage::from_records(1, records), own.map(BrokerId));
            found.iter().map(|id| id.0).collect::<Vec<_>>()
        };
        let member = || Some(Member::default());
        assert!(found(&[register(0, None)], Some(0)).is_empty());
        assert!([Some(0), None].into_iter().all(|own| found(&[register(0, member())], own).is_empty()));
        assert_eq!(found(&[register(0, member()), register(2, member())], Some(0)), [2]);
        assert_eq!(found(&[register(0, member()), register(2, member())], None), [0, 2]);
    }

    #[test]
    fn a_log_that_others_have_is_left_alone() {
        let voters = |ids: &[u64]| {
            let voter = |id: &u64| {
                let (node, directory) = (BrokerId(*id as i32), Uuid::nil());
                Voter { id: *id, node, directory, host: "h".into(), port: 1 }
            };
            let records = [MetadataRecord::VotersChanged { voters: ids.iter().map(voter).collect() }];
            let mut entry = Entry::default();
            (entry.index, entry.term, entry.data) = (1, 1, encode_records(&records));
            entry
        };
        let salvaged = |entries: &[Entry], vote, owner: Option<&MetaProperties>| {
            let mut state = HardState::default();
            (state.term, state.vote, state.commit) = (1, vote, entries.len() as u64);
            let salvage = Salvage::read(None, Some(&encode_group(1, entries, Some(&state)))).expect("reads");
            salvage.encode(None, owner).map(drop).map_err(|error| error.to_string())
        };
        let (first, joined) = (owner(None), owner(Some(7)));
        for (ids, vote, owner) in [(vec![1], 1, Some(&first)), (vec![7], 7, Some(&joined)), (vec![7], 7, None)] {
            assert_eq!(salvaged(&[voters(&ids)], vote, owner), Ok(()), "{ids:?}");
        }
        let refused = salvaged(&[voters(&[1, 2, 3])], 1, Some(&first)).expect_err("two others have it");
        assert!(refused.contains("(node.id 2, 3)") && refused.contains("format --cluster-id the cluster"), "{refused}");
        assert!(salvaged(&[voters(&[1, 2, 3])], 1, None).is_err());
        assert!(salvaged(&[voters(&[1])], 1, Some(&joined)).is_err(), "a broker that has no vote");
        // The record of the voters is lost.
        assert!(salvaged(&[], 2, Some(&first)).is_err() && salvaged(&[], 0, Some(&joined)).is_err());
    }
}
