//! What AddRaftVoter and RemoveRaftVoter have in common: who may become a voter of the metadata quorum, and who can be
//! removed (KIP-853).

use super::metadata_access::MetadataAccess;
use coreline_cluster::controller::automatic_voters::VOTERS_MAX;
use coreline_cluster::controller::node_messages::QuorumState;
use coreline_cluster::controller::voters::{Voter, voter_id};
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::partition_metadata::encode_id;
use kafka_protocol::messages::AddRaftVoterRequest;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use std::time::Duration;
use uuid::Uuid;

/// A node that last had all of the metadata this long before it was last heard of has not caught up.
const CAUGHT_UP_WITHIN_MS: i64 = 5_000;
/// The shortest time for a change, for clients that do not say how long they wait.
const CHANGED_WITHIN_MIN: Duration = Duration::from_secs(1);

/// A voter as requests name it.
#[derive(Clone, Copy, Debug)]
pub(in crate::handlers) struct NamedVoter<'a> {
    /// The cluster that the client means; `None` for any.
    pub(in crate::handlers) cluster_id: Option<&'a str>,
    /// The node id of the voter.
    pub(in crate::handlers) id: i32,
    /// The id of the voter's directory.
    pub(in crate::handlers) directory_id: Uuid,
}

impl NamedVoter<'_> {
    /// Checks that the request is for this cluster and names a voter. `change` is `Add` or `Remove`, for the message.
    pub(in crate::handlers) fn check(self, image: &ClusterImage, change: &str) -> Result<(), CommandError> {
        if let Some(id) = self.cluster_id.filter(|id| *id != image.cluster_id) {
            let message = format!("The given id \"{id}\" doesn't match the cluster id \"{}\"", image.cluster_id);
            return Err(CommandError::new(ErrorCode::InconsistentClusterId, message));
        }
        if self.id < 0 || self.directory_id.is_nil() {
            let message = format!("{change} voter request didn't include a valid voter");
            return Err(CommandError::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }

    fn names(self, voter: &Voter) -> bool {
        (voter.node.0, voter.directory) == (self.id, self.directory_id)
    }

    /// Returns the number in Raft of the voter to remove.
    ///
    /// # Errors
    /// `VOTER_NOT_FOUND`, also for the last voter, as in Kafka.
    pub(in crate::handlers) fn find(self, state: &QuorumState) -> Result<u64, CommandError> {
        let voters = &state.controllers;
        let found = voters.iter().find(|voter| self.names(voter)).filter(|_| voters.len() > 1);
        found.map(|voter| voter.id).ok_or_else(|| {
            let (voter, voters) = (replica_key(self.id, self.directory_id), in_words(voters));
            let message = format!("Cannot remove voter {voter} from the set of voters {voters}");
            CommandError::new(ErrorCode::VoterNotFound, message)
        })
    }
}

/// Checks that the quorum can change.
///
/// # Errors
/// `UNSUPPORTED_VERSION` on a node that is a cluster of its own, as with `kraft.version` 0 in Kafka.
pub(in crate::handlers) fn check_quorum(node: &MetadataAccess<'_>) -> Result<(), CommandError> {
    if !node.config.quorum.is_alone() {
        return Ok(());
    }
    let message = "The voters of the metadata quorum cannot be changed: this is a single-node cluster";
    Err(CommandError::new(ErrorCode::UnsupportedVersion, message))
}

/// Returns the address of a new voter for the other voters. `listener` is the name of the controller listener, if this
/// node knows it.
///
/// # Errors
/// `INVALID_REQUEST`.
pub(in crate::handlers) fn address<'a>(
    voter: &'a AddRaftVoterRequest,
    listener: Option<&str>,
) -> Result<&'a Listener, CommandError> {
    let invalid = |message: String| CommandError::new(ErrorCode::InvalidRequest, message);
    let first = voter
        .listeners
        .first()
        .ok_or_else(|| invalid("The request contains no listener for the new voter".to_owned()))?;
    let Some(listener) = listener else { return Ok(first) };
    voter.listeners.iter().find(|address| address.name.eq_ignore_ascii_case(listener)).ok_or_else(|| {
        invalid(format!("The request contains no address of the new voter for the controller listener {listener}"))
    })
}

/// Returns the voter to add.
///
/// # Errors
/// `DUPLICATE_VOTER`; `REQUEST_TIMED_OUT` if the node does not run or has not caught up with the metadata: the quorum
/// would wait for it; `INVALID_REQUEST` if there are as many voters as there may be.
pub(in crate::handlers) fn new_voter(
    state: &QuorumState,
    new: &AddRaftVoterRequest,
    address: &Listener,
) -> Result<Voter, CommandError> {
    let (node, directory) = (BrokerId(new.voter_id), new.voter_directory_id);
    let key = replica_key(new.voter_id, directory);
    let refuse = |code, message| Err(CommandError::new(code, message));
    let voters = &state.controllers;
    if voters.iter().any(|voter| voter.node == node) {
        let message = format!("The voter id for {key} is already part of the set of voters {}.", in_words(voters));
        return refuse(ErrorCode::DuplicateVoter, message);
    }
    if state.voters.len() >= VOTERS_MAX {
        let message = format!("The quorum has {} voters, and at most {VOTERS_MAX} are allowed", state.voters.len());
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let seen = state.observers.iter().find(|seen| (seen.node, seen.directory) == (node, directory));
    if !seen.is_some_and(|seen| seen.caught_up_ms >= 0 && seen.heard_ms - seen.caught_up_ms < CAUGHT_UP_WITHIN_MS) {
        let message = format!(
            "New voter {key} is not running, or has not caught up with the metadata yet: start it with \
             process.roles=controller, and try again"
        );
        return refuse(ErrorCode::RequestTimedOut, message);
    }
    let (host, port) = (address.host.to_string(), address.port);
    Ok(Voter { id: voter_id(directory), node, directory, host, port })
}

/// Names a directory of a node as Kafka's messages do.
fn replica_key(node: i32, directory: Uuid) -> String {
    format!("ReplicaKey(id={node}, directoryId={})", encode_id(TopicId(directory)))
}

fn in_words(voters: &[Voter]) -> String {
    let all: Vec<String> = voters.iter().map(|voter| replica_key(voter.node.0, voter.directory)).collect();
    format!("[{}]", all.join(", "))
}

/// Returns what the operator should know after a change that leaves this number of voters.
pub(in crate::handlers) fn warning(voters: usize) -> Option<String> {
    (voters == 2).then(|| {
        "The metadata quorum has two voters, so it becomes unavailable if either fails. Add a third voter to tolerate \
         the loss of one"
            .to_owned()
    })
}

/// Returns how long a change may take for a client that waits this long.
pub(in crate::handlers) fn change_within(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)).max(CHANGED_WITHIN_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::node_messages::Follower;

    fn directory(node: i32) -> Uuid {
        Uuid::from_u128(node as u128)
    }

    /// Voters 1 to `voters`, and observers: 11 has caught up, 12 is behind.
    fn state(voters: i32) -> QuorumState {
        let follower = |node, caught_up_ms| Follower {
            node: BrokerId(node),
            directory: directory(node),
            last: 7,
            heard_ms: 100_000,
            caught_up_ms,
        };
        let voter = |node| Voter {
            id: node as u64,
            node: BrokerId(node),
            directory: directory(node),
            host: "h".into(),
            port: 9093,
        };
        QuorumState {
            voters: (1..=voters).map(|node| follower(node, 100_000)).collect(),
            observers: vec![follower(11, 99_000), follower(12, 90_000)],
            controllers: (1..=voters).map(voter).collect(),
            ..QuorumState::default()
        }
    }

    fn new(id: i32, listeners: &[&str]) -> AddRaftVoterRequest {
        let listener = |(port, name): (u16, &&str)| {
            Listener::default().with_name((*name).to_owned().into()).with_host("new".into()).with_port(port)
        };
        let request = AddRaftVoterRequest::default().with_voter_id(id).with_voter_directory_id(directory(id));
        request.with_listeners((1..).zip(listeners).map(listener).collect())
    }

    #[test]
    fn only_a_node_that_has_caught_up_becomes_a_voter() {
        use ErrorCode as E;
        let add = |voters, id| {
            let new = new(id, &["C"]);
            new_voter(&state(voters), &new, &new.listeners[0]).map_err(|error| error.code)
        };
        let added = add(1, 11).expect("it has caught up");
        assert_eq!((added.id, added.node, added.port), (voter_id(directory(11)), BrokerId(11), 1));
        let refused = [(1, 1), (1, 12), (1, 13), (5, 11)].map(|(voters, id)| add(voters, id).expect_err("refused"));
        assert_eq!(refused, [E::DuplicateVoter, E::RequestTimedOut, E::RequestTimedOut, E::InvalidRequest]);
        let mut another_directory = new(11, &["C"]);
        another_directory.voter_directory_id = directory(99);
        let address = another_directory.listeners[0].clone();
        let refused = new_voter(&state(1), &another_directory, &address).expect_err("another machine with its id");
        assert_eq!(refused.code, E::RequestTimedOut);
    }

    #[test]
    fn the_address_is_that_of_the_controller_listener() {
        let port = |listeners: &[&str], name| address(&new(2, listeners), name).map(|a| a.port).map_err(|e| e.code);
        assert_eq!(port(&["A", "CONTROLLER"], Some("controller")), Ok(2));
        assert_eq!(port(&["A", "CONTROLLER"], None), Ok(1));
        assert_eq!(port(&["A"], Some("C")), Err(ErrorCode::InvalidRequest));
        assert_eq!(port(&[], None), Err(ErrorCode::InvalidRequest));
    }

    #[test]
    fn a_voter_is_removed_by_node_and_directory() {
        let find = |voters, id, other: i32| {
            let named = NamedVoter { cluster_id: None, id, directory_id: directory(other) };
            named.find(&state(voters)).map_err(|error| error.code)
        };
        assert_eq!(find(3, 2, 2), Ok(2));
        assert_eq!([find(3, 2, 3), find(3, 11, 11), find(1, 1, 1)], [Err(ErrorCode::VoterNotFound); 3]);
    }

    #[test]
    fn refusals_have_kafkas_messages() {
        let (one, two) = ("AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAg");
        let voters = format!("[ReplicaKey(id=1, directoryId={one}), ReplicaKey(id=2, directoryId={two})]");
        let named = NamedVoter { cluster_id: None, id: 1, directory_id: directory(2) };
        let refused = named.find(&state(2)).expect_err("another directory");
        let key = format!("ReplicaKey(id=1, directoryId={two})");
        assert_eq!(refused.message, format!("Cannot remove voter {key} from the set of voters {voters}"));
        let new = new(2, &["C"]);
        let refused = new_voter(&state(2), &new, &new.listeners[0]).expect_err("it votes already");
        let key = format!("ReplicaKey(id=2, directoryId={two})");
        assert_eq!(refused.message, format!("The voter id for {key} is already part of the set of voters {voters}."));
        let nobody = NamedVoter { cluster_id: None, id: 1, directory_id: Uuid::nil() };
        let refused = nobody.check(&ClusterImage::default(), "Remove").expect_err("no directory");
        assert_eq!(refused.message, "Remove voter request didn't include a valid voter");
    }

    #[test]
    fn two_voters_are_worth_a_warning() {
        assert_eq!([1, 2, 3].map(|voters| warning(voters).is_some()), [false, true, false]);
    }
}
