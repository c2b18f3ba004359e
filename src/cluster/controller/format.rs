//! The files of a new data directory of a node that belongs to a cluster of several: `kafka-storage format` writes them.
//! A node that is a cluster of its own writes its files when it first starts.

use super::encoding::DecodeError;
use super::features::FeatureLevels;
use super::image::ClusterImage;
use super::meta_properties::MetaProperties;
use super::raft_log::{SnapshotFile, decode_snapshot, encode_group, encode_snapshot, log_name};
use super::raft_node::Durable;
use super::records::{MetadataRecord, decode_records, encode_records};
use super::voters::{Voters, parse_directory_id, voter_id};
use bytes::Bytes;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::partition_metadata;
use raft::eraftpb::HardState;
use uuid::Uuid;

/// The directory of the metadata log in a data directory.
pub const METADATA_DIRECTORY: &str = "__cluster_metadata-0";

/// The file in [`METADATA_DIRECTORY`] with the newest snapshot of the metadata.
pub const SNAPSHOT: &str = "snapshot";

/// The file beside the metadata log that tells who may log in by SCRAM in a new cluster. Its first active controller
/// brings them into the metadata, and another one may have other users here. Until then, they are how its nodes log in
/// to each other.
pub const FIRST_USERS: &str = "first-users";

/// Index of the snapshot with which a cluster of several controllers begins.
pub(crate) const FIRST_INDEX: u64 = 1;

/// A file of a data directory: its path there, and its contents.
pub type NewFile = (String, Bytes);

/// Returns the file with the records that a new cluster begins with, such as its users and settings.
pub fn first_records_file(records: &[MetadataRecord]) -> NewFile {
    let file = encode_snapshot(&SnapshotFile { records: encode_records(records), ..SnapshotFile::default() });
    (format!("{METADATA_DIRECTORY}/{FIRST_USERS}"), file)
}

/// Reads the file with the users of a new cluster.
///
/// # Errors
/// The file is damaged, or of a newer version.
pub fn read_first_users(file: Bytes) -> Result<Vec<MetadataRecord>, DecodeError> {
    decode_records(decode_snapshot(file)?.records)
}

/// A data directory that is being formatted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewDirectory {
    /// The node that will use it.
    pub node: BrokerId,
    /// The id of the cluster.
    pub cluster_id: String,
    /// The id of the directory.
    pub directory: Uuid,
}

impl NewDirectory {
    /// Returns the files of a node that gets the metadata from others. `meta.properties` comes last: without it, the
    /// directory is not formatted.
    pub fn joining(&self) -> Vec<NewFile> {
        let log = (format!("{METADATA_DIRECTORY}/{}", log_name(0)), encode_group(1, &[], None));
        vec![log, self.properties()]
    }

    /// Returns the files of one of the first voters of a new cluster. `meta.properties` comes last.
    pub fn first_voter(&self, voters: &Voters, levels: &FeatureLevels) -> Vec<NewFile> {
        let (snapshot, hard_state) = first_snapshot(&self.cluster_id, voters, levels);
        let log = encode_group(1, &[], Some(&hard_state));
        vec![
            (format!("{METADATA_DIRECTORY}/{}", log_name(snapshot.index)), log),
            (format!("{METADATA_DIRECTORY}/snapshot"), encode_snapshot(&snapshot)),
            self.properties(),
        ]
    }

    fn properties(&self) -> NewFile {
        let properties = MetaProperties {
            node_id: self.node.0,
            cluster_id: self.cluster_id.clone(),
            directory_id: Some(partition_metadata::encode_id(TopicId(self.directory))),
            broker_epoch: None,
            voter_id: Some(voter_id(self.directory)),
            is_one_of_several: false,
        };
        ("meta.properties".to_owned(), properties.encode().into())
    }
}

/// The voters that `--initial-controllers` or `--standalone` has listed for a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedVoters {
    /// The voters, among them the directory itself. Their numbers in Raft are placeholders.
    pub voters: Voters,
    /// The feature levels with which the cluster is to begin.
    pub levels: FeatureLevels,
}

impl ListedVoters {
    /// Returns the list of a directory that is as [`NewDirectory::first_voter`] has left it: it has neither voted nor stored
    /// an entry, because the first election has term 2. `None` for any other directory.
    pub fn of_unused(Durable { snapshot, log }: &Durable, properties: &MetaProperties) -> Option<Self> {
        let has_taken_part = !log.entries.is_empty() || log.hard_state.as_ref().is_some_and(|state| state.term > 1);
        let first = snapshot.as_ref().filter(|snapshot| snapshot.index == FIRST_INDEX && !has_taken_part)?;
        let image = ClusterImage::from_records(FIRST_INDEX, &decode_records(first.records.clone()).ok()?);
        let directory = parse_directory_id(properties.directory_id.as_deref()?)?;
        let is_listed =
            image.voters.values().any(|voter| (voter.node.0, voter.directory) == (properties.node_id, directory));
        (is_listed && image.cluster_id == properties.cluster_id)
            .then(|| Self { voters: image.voters.clone(), levels: image.features.clone() })
    }
}

/// Returns the snapshot with which a cluster begins, and the vote that goes with it. Both are the same on all first voters.
pub fn first_snapshot(cluster_id: &str, voters: &Voters, levels: &FeatureLevels) -> (SnapshotFile, HardState) {
    let mut records = vec![
        MetadataRecord::ClusterFormatted { cluster_id: cluster_id.to_owned() },
        MetadataRecord::VotersChanged { voters: voters.values().cloned().collect() },
    ];
    records.extend(levels.to_records());
    let ids = voters.keys().copied().collect();
    let snapshot = SnapshotFile { index: FIRST_INDEX, term: 1, voters: ids, records: encode_records(&records) };
    (snapshot, HardState { term: 1, commit: FIRST_INDEX, ..HardState::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::raft_log::replay;
    use crate::controller::security::SecurityChange;
    use crate::controller::voters::Voter;
    use coreline_security::protocol::ScramHash;

    #[test]
    fn first_voters_begin_with_the_same_metadata() {
        let voter = |node: i32| {
            let directory = Uuid::from_u128(node as u128);
            let (host, port) = ("h".to_owned(), 9093);
            Voter { id: voter_id(directory), node: BrokerId(node), directory, host, port }
        };
        let voters: Voters = (1..=3).map(|node| (voter(node).id, voter(node))).collect();
        let files = |node: i32| {
            let directory = Uuid::from_u128(node as u128);
            let new = NewDirectory { node: BrokerId(node), cluster_id: "c".into(), directory };
            new.first_voter(&voters, &FeatureLevels::default())
        };
        let (one, two) = (files(1), files(2));
        assert_eq!(one[..2], two[..2]);
        let snapshot = decode_snapshot(one[1].1.clone()).expect("whole");
        assert_eq!(snapshot.voters, voters.keys().copied().collect::<Vec<_>>());
        assert_eq!(replay(&one[0].1).expect("whole").hard_state.expect("a vote").commit, 1);
        let properties = MetaProperties::parse(&one[2].1).expect("known keys");
        assert_eq!((properties.node_id, properties.voter_id), (1, Some(voter(1).id)));

        let mut durable = Durable { snapshot: Some(snapshot), log: replay(&one[0].1).expect("whole") };
        let listed = ListedVoters { voters: voters.clone(), levels: FeatureLevels::default() };
        assert_eq!(ListedVoters::of_unused(&durable, &properties), Some(listed));
        let unlisted = MetaProperties { node_id: 4, ..properties.clone() };
        assert_eq!(ListedVoters::of_unused(&durable, &unlisted), None);
        durable.log.hard_state.as_mut().expect("a vote").term = 2;
        assert_eq!(ListedVoters::of_unused(&durable, &properties), None, "it has taken part in an election");
    }

    #[test]
    fn the_first_users_are_read_again() {
        let user = SecurityChange::Scram { user: "alice".to_owned(), hash: ScramHash::Sha256, credential: None };
        let (path, file) = first_records_file(&[MetadataRecord::Security(user.clone())]);
        assert_eq!(path, "__cluster_metadata-0/first-users");
        assert_eq!(read_first_users(file.clone()), Ok(vec![MetadataRecord::Security(user)]));
        let mut damaged = file.to_vec();
        *damaged.last_mut().expect("not empty") ^= 1;
        assert!(read_first_users(damaged.into()).is_err());
    }
}
