//! The voters of the metadata quorum.
//!
//! A voter is a data directory, not a node: a node that comes back with an empty disk has forgotten its vote, and must
//! not vote again in the same election. So Raft knows a voter by a number that follows from the random id of its directory.
//! `--initial-controllers` gives the same id to each new disk, so such a directory draws a number at its first start.
//!
//! The directory of a node that was a cluster of its own has an older number, which follows from its node id. It keeps
//! it when other voters are added: see [`first_voter_id`].

use coreline_formats::ids::{BrokerId, mix};
use coreline_formats::log::partition_metadata;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// A voter, and where to reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    /// Its number in Raft, not 0.
    pub id: u64,
    /// The node that uses the directory.
    pub node: BrokerId,
    /// The id of the directory.
    pub directory: Uuid,
    /// The host of the node's controller listener.
    pub host: String,
    /// The port of the node's controller listener.
    pub port: u16,
}

/// All voters, by their number in Raft.
pub type Voters = BTreeMap<u64, Voter>;

/// Returns true if a majority of the voters is on nodes that are not absent. An empty set of voters has none.
pub fn is_quorum_without(voters: &Voters, is_absent: impl Fn(BrokerId) -> bool) -> bool {
    2 * voters.values().filter(|voter| is_absent(voter.node)).count() < voters.len()
}

/// Numbers of directories begin here. Numbers that follow from node ids are below 2^32.
const DIRECTORIES_FROM: u64 = 1 << 63;

/// Returns the number in Raft of a data directory.
pub fn voter_id(directory: Uuid) -> u64 {
    let (high, low) = directory.as_u64_pair();
    mix(high ^ mix(low)) | DIRECTORIES_FROM
}

/// Returns the number in Raft of the directory with which a cluster began as a single node. Node ids begin at 0, the
/// numbers at 1.
///
/// # Panics
/// If the node id is negative.
pub fn first_voter_id(node: BrokerId) -> u64 {
    u64::try_from(node.0).expect("a node id is not negative") + 1
}

/// Parses the id of a directory as `meta.properties` has it: 22 characters of base64.
pub fn parse_directory_id(text: &str) -> Option<Uuid> {
    partition_metadata::decode_id(text).map(|id| id.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_directory_has_a_number_of_its_own() {
        let directories: BTreeSet<u64> = (0..1000).map(|n| voter_id(Uuid::from_u128(n))).collect();
        let swapped = voter_id(Uuid::from_u64_pair(1, 2)) != voter_id(Uuid::from_u64_pair(2, 1));
        assert!(directories.len() == 1000 && swapped);
        assert!(directories.iter().all(|id| *id > first_voter_id(BrokerId(i32::MAX))));
        assert_eq!(first_voter_id(BrokerId(0)), 1);
    }
}
