//! Describes the metadata quorum and changes its voters, for `coreline quorum`, `coreline status` and
//! `kafka-metadata-quorum`.

use super::each_node::NodeClient;
use super::nodes::Listing;
use super::{Admin, RETRY, check_code, str_bytes, topic_name};
use coreline_cluster::controller::NamedAddress;
use coreline_config::Endpoint;
use coreline_connection::{Client, ConnectOptions, host_port};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::{Node, ReplicaState};
use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
};
use std::collections::BTreeMap;
use uuid::Uuid;

/// A voter that its leader has not heard of for so long does not answer. Others are heard at least twice a second.
const SILENT_AFTER_MS: i64 = 3000;
/// How often to ask again about a voter that seems not to answer.
const ASKED_AGAIN: usize = 3;
/// How long the leader may wait until a change of the voters is complete.
const CHANGE_TIMEOUT_MS: i32 = 60_000;

/// A node that follows the metadata, as the leader of the quorum sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    /// The node id.
    pub id: i32,
    /// The id of its data directory; nil if it is unknown.
    pub directory: Uuid,
    /// The end of its metadata log.
    pub end: i64,
    /// When the leader last heard of it, in milliseconds since the epoch.
    pub heard_ms: Option<i64>,
    /// When it last had everything.
    pub caught_up_ms: Option<i64>,
}

/// The state of the metadata quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// The node id of the leader, the active controller.
    pub leader: i32,
    /// Increases with each election.
    pub epoch: i32,
    /// The end of the committed metadata.
    pub high_watermark: i64,
    /// The controllers that vote.
    pub voters: Vec<Replica>,
    /// The nodes that follow without a vote.
    pub observers: Vec<Replica>,
    /// The controller listeners of nodes, where they are known.
    pub listeners: BTreeMap<i32, Vec<NamedAddress>>,
}

impl Quorum {
    /// Asks any node for the state of the quorum.
    pub fn describe(client: &mut Client) -> Result<Self, Error> {
        let partitions = vec![PartitionData::default().with_partition_index(0)];
        let log = TopicData::default().with_topic_name(topic_name("__cluster_metadata")).with_partitions(partitions);
        Self::read(client.call(&DescribeQuorumRequest::default().with_topics(vec![log]))?)
    }

    /// Asks like [`describe`](Self::describe), and again if a voter seems not to answer: a leader forgets several times
    /// a second who has answered.
    pub fn describe_patiently(client: &mut Client) -> Result<Self, Error> {
        let mut quorum = Self::describe(client)?;
        for _ in 0..ASKED_AGAIN {
            if !quorum.voters.iter().any(|voter| quorum.is_silent(voter)) {
                break;
            }
            std::thread::sleep(RETRY);
            quorum = Self::describe(client)?;
        }
        Ok(quorum)
    }

    fn read(response: DescribeQuorumResponse) -> Result<Self, Error> {
        check_code(response.error_code, response.error_message.as_ref())?;
        let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or("The DescribeQuorum response has no metadata log")?;
        check_code(partition.error_code, partition.error_message.as_ref())?;
        Ok(Self {
            leader: partition.leader_id.0,
            epoch: partition.leader_epoch,
            high_watermark: partition.high_watermark,
            voters: partition.current_voters.iter().map(replica).collect(),
            observers: partition.observers.iter().map(replica).collect(),
            listeners: response.nodes.iter().map(|node| (node.node_id.0, listeners(node))).gather(),
        })
    }

    /// Returns the leader; `None` while an election is under way.
    pub fn leading(&self) -> Option<&Replica> {
        self.voters.iter().find(|voter| voter.id == self.leader)
    }

    /// Returns how many entries of the leader's log a node lacks.
    pub fn lag(&self, replica: &Replica) -> i64 {
        self.leading().map_or(self.high_watermark, |leader| leader.end) - replica.end
    }

    /// Returns for how long a node has not had everything, in milliseconds; `None` if that is unknown.
    pub fn lag_ms(&self, replica: &Replica) -> Option<i64> {
        if self.lag(replica) <= 0 {
            return Some(0);
        }
        Some((self.leading()?.heard_ms? - replica.caught_up_ms?).max(0))
    }

    /// Returns true if the leader has not heard of a node for a while, or has heard of it with another data directory since.
    /// Clocks of other machines do not matter.
    pub fn is_silent(&self, replica: &Replica) -> bool {
        let Some(now) = self.leading().and_then(|leader| leader.heard_ms) else { return false };
        let is_late = replica.heard_ms.is_none_or(|heard| now - heard > SILENT_AFTER_MS);
        // A vote belongs to a directory: the new one has none yet.
        let is_replaced = |new: &Replica| {
            new.id == replica.id && new.directory != replica.directory && new.heard_ms > replica.heard_ms
        };
        replica.id != self.leader && (is_late || self.observers.iter().any(is_replaced))
    }

    /// Returns the first controller listener of a node as `host:port`.
    pub fn address_of(&self, node: i32) -> Option<String> {
        let first = self.listeners.get(&node)?.first()?;
        Some(Endpoint { host: first.host.clone(), port: first.port }.to_string())
    }

    /// Returns the controllers that are not among the `brokers`.
    pub fn dedicated_controllers(&self, brokers: &[NodeClient], options: &ConnectOptions) -> Vec<NodeClient> {
        let ids = self.listeners.keys().filter(|id| brokers.iter().all(|broker| broker.id != **id));
        ids.filter_map(|id| Some(NodeClient::new(*id, self.address_of(*id)?, options.clone()))).collect()
    }
}

fn replica(state: &ReplicaState) -> Replica {
    let time = |ms: i64| Some(ms).filter(|ms| *ms >= 0);
    Replica {
        id: state.replica_id.0,
        directory: state.replica_directory_id,
        end: state.log_end_offset,
        heard_ms: time(state.last_fetch_timestamp),
        caught_up_ms: time(state.last_caught_up_timestamp),
    }
}

fn listeners(node: &Node) -> Vec<NamedAddress> {
    let one = |l: &kafka_protocol::messages::describe_quorum_response::Listener| NamedAddress {
        name: l.name.to_string(),
        host: l.host.to_string(),
        port: l.port,
    };
    node.listeners.iter().map(one).collect()
}

/// Formats a listener as Kafka's tools print it: `CONTROLLER://host:9093`.
pub fn listener_in_words(listener: &NamedAddress) -> String {
    format!("{}://{}", listener.name, Endpoint { host: listener.host.clone(), port: listener.port })
}

/// Describes how far a node has followed the metadata.
pub fn progress_in_words(quorum: &Quorum, replica: &Replica) -> String {
    let time = quorum.lag_ms(replica).map(|ms| format!(" and {:.1} s", ms as f64 / 1000.0)).unwrap_or_default();
    match quorum.lag(replica) {
        _ if quorum.is_silent(replica) => "unreachable".to_owned(),
        ..=0 => "up to date".to_owned(),
        1 => format!("1 change{time} behind"),
        lag => format!("{lag} changes{time} behind"),
    }
}

/// A controller that is to get a vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewVoter {
    /// The node id.
    pub id: i32,
    /// The id of its data directory.
    pub directory: Uuid,
    /// Where the other controllers reach it.
    pub listeners: Vec<NamedAddress>,
}

/// Objects to a change after which the quorum has 2 voters.
pub fn objection_to_voters(count_after: usize) -> Option<&'static str> {
    (count_after == 2).then_some(
        "the controller quorum would have 2 voters, and stop whenever either of them is down. That suits only the way to 1 \
         or 3. To keep 3, add another voter with `coreline quorum add` before you remove one",
    )
}

impl Admin<'_> {
    /// Gives a controller a vote, and waits until the change is complete. Returns what the controllers say about it, if
    /// they say anything.
    pub fn add_voter(&mut self, voter: &NewVoter) -> Result<Option<String>, Error> {
        let listener = |l: &NamedAddress| {
            Listener::default().with_name(str_bytes(&l.name)).with_host(str_bytes(&l.host)).with_port(l.port)
        };
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(CHANGE_TIMEOUT_MS)
            .with_voter_id(voter.id)
            .with_voter_directory_id(voter.directory)
            .with_listeners(voter.listeners.iter().map(listener).collect());
        let response = self.client.call(&request)?;
        check_code(response.error_code, response.error_message.as_ref())?;
        Ok(response.error_message.map(|message| message.to_string()).filter(|message| !message.is_empty()))
    }

    /// Takes the vote from a controller, and waits until the change is complete. Returns what [`Self::add_voter`] does.
    pub fn remove_voter(&mut self, id: i32, directory: Uuid) -> Result<Option<String>, Error> {
        let request = RemoveRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_voter_id(id)
            .with_voter_directory_id(directory);
        let response = self.client.call(&request)?;
        check_code(response.error_code, response.error_message.as_ref())?;
        Ok(response.error_message.map(|message| message.to_string()).filter(|message| !message.is_empty()))
    }
}

/// Connects a tool to the first of `brokers` that answers. If there are `controllers`, it connects to the active one
/// instead: they are the controller listeners of some controllers.
pub fn connect_to_any(
    brokers: Option<&str>,
    controllers: Option<&str>,
    options: &ConnectOptions,
) -> Result<Client, Error> {
    match (brokers, controllers) {
        (_, Some(controllers)) => connect_to_controller(controllers, options),
        (Some(brokers), None) => Ok(Client::connect(brokers, options)?),
        (None, None) => Err("one of the arguments --bootstrap-server --bootstrap-controller is required".into()),
    }
}

fn connect_to_controller(controllers: &str, options: &ConnectOptions) -> Result<Client, Error> {
    let mut client = Client::connect(controllers, options)?;
    let described = Admin::new(&mut client).describe_nodes(Listing::Controllers)?;
    let active = described.brokers.iter().find(|node| node.broker_id == described.controller_id);
    // Without one, the controller waits for the end of the election.
    let Some(active) = active else { return Ok(client) };
    let address = host_port(&active.host, active.port);
    if client.address() == address { Ok(client) } else { Ok(Client::connect(&address, options)?) }
}

/// Sample values for tests.
#[doc(hidden)] // For the tests of other crates.
pub mod samples {
    use super::*;
    use kafka_protocol::messages::describe_quorum_response as response;

    /// Returns a quorum of three: node 1 leads, node 2 lacks 3 entries, and node 3 is silent. Node 4 is a broker.
    pub fn three() -> Quorum {
        let replica = |id: i32, end: i64, heard: i64, caught_up: i64| {
            ReplicaState::default()
                .with_replica_id(id.into())
                .with_replica_directory_id(Uuid::from_u128(id as u128))
                .with_log_end_offset(end)
                .with_last_fetch_timestamp(heard)
                .with_last_caught_up_timestamp(caught_up)
        };
        let listener =
            response::Listener::default().with_name(str_bytes("C")).with_host(str_bytes("::1")).with_port(9093);
        let partition = response::PartitionData::default()
            .with_leader_id(1.into())
            .with_leader_epoch(7)
            .with_high_watermark(97)
            .with_current_voters(vec![
                replica(1, 100, 50_000, 50_000),
                replica(2, 97, 49_900, 49_500),
                replica(3, 90, 30_000, -1),
            ])
            .with_observers(vec![replica(4, 100, 49_000, 49_000)]);
        let log = response::TopicData::default().with_partitions(vec![partition]);
        let node = Node::default().with_node_id(1.into()).with_listeners(vec![listener]);
        let answer = DescribeQuorumResponse::default().with_topics(vec![log]).with_nodes(vec![node]);
        Quorum::read(answer).expect("no error")
    }
}

#[cfg(test)]
mod tests {
    use super::samples::*;
    use super::*;
    use kafka_protocol::messages::describe_quorum_response as response;
    use std::time::Duration;

    #[test]
    fn the_leader_measures_the_others() {
        let mut quorum = three();
        let lags: Vec<i64> = quorum.voters.iter().map(|voter| quorum.lag(voter)).collect();
        let silent: Vec<i32> = quorum.voters.iter().filter(|v| quorum.is_silent(v)).map(|v| v.id).collect();
        assert_eq!((lags, silent), (vec![0, 3, 10], vec![3]));
        let times: Vec<Option<i64>> = quorum.voters.iter().map(|voter| quorum.lag_ms(voter)).collect();
        assert_eq!(times, [Some(0), Some(500), None]);
        assert_eq!((quorum.address_of(1).as_deref(), quorum.address_of(2)), (Some("[::1]:9093"), None));
        assert_eq!(listener_in_words(&quorum.listeners[&1][0]), "C://[::1]:9093");
        // Node 2 comes back with an empty disk, or has been there with another one before.
        for (heard, expected) in [(49_950, true), (49_850, false)] {
            let new = Replica { directory: Uuid::from_u128(20), heard_ms: Some(heard), ..quorum.voters[1].clone() };
            let after = Quorum { observers: vec![new], ..quorum.clone() };
            assert_eq!(after.is_silent(&after.voters[1]), expected, "heard at {heard} ms");
        }
        // Older versions of the API have no times.
        quorum.voters.iter_mut().for_each(|voter| voter.heard_ms = None);
        assert!(!quorum.voters.iter().any(|voter| quorum.is_silent(voter)));
    }

    /// The environment may name brokers.
    #[test]
    fn controllers_take_precedence_over_brokers() {
        let options = ConnectOptions::from(Duration::from_secs(1));
        // Nothing is sent to an address without a port.
        for (brokers, controllers, expected) in [
            (Some("b"), Some("c"), "cannot connect to c:"),
            (Some("b"), None, "cannot connect to b:"),
            (None, None, "one of the arguments --bootstrap-server --bootstrap-controller is required"),
        ] {
            let why = connect_to_any(brokers, controllers, &options).expect_err(expected);
            assert!(why.message().starts_with(expected), "{why}");
        }
    }

    #[test]
    fn errors_are_those_of_the_broker() {
        let answer = |partition| {
            let log = response::TopicData::default().with_partitions(vec![partition]);
            Quorum::read(DescribeQuorumResponse::default().with_topics(vec![log])).expect_err("an error")
        };
        let partition = response::PartitionData::default().with_error_code(6);
        assert_eq!(answer(partition.clone()), Error::refused(6, "NOT_LEADER_OR_FOLLOWER"));
        assert_eq!(answer(partition.with_error_message(Some(str_bytes("No.")))), Error::refused(6, "No."));
        let failed = DescribeQuorumResponse::default().with_error_code(31);
        assert_eq!(Quorum::read(failed), Err(Error::refused(31, "CLUSTER_AUTHORIZATION_FAILED")));
        assert!(Quorum::read(DescribeQuorumResponse::default()).is_err());
    }
}
