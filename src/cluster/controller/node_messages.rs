//! What the nodes of a cluster say to each other: Raft's messages, the metadata for nodes that are no voters, and
//! commands for the active controller.
//!
//! ```text
//! message   length of the head u32 | head, as JSON | attachments: length u32, bytes
//! ```
//!
//! The head is JSON, so that nodes of two versions understand each other: a node ignores fields that it does not know,
//! and refuses unknown messages and commands with `UNSUPPORTED_VERSION`. So a later version may add all of them. Its
//! new fields need a `serde(default)` for the messages of older nodes, which lack them. What is large or frequent is
//! attached as it is.

use super::commands::{Command, CommandError, Outcome};
use super::encoding::{DecodeError, Decoder, put_bytes};
use super::features::SupportedLevels;
use super::format::FIRST_INDEX;
use super::hand_overs::{Late, List, Version};
use super::image::NamedAddress;
use super::raft_wire::encode_without_snapshot;
use super::voters::Voter;
use crate::stalls::self_check::Report;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::ids::BrokerId;
use raft::eraftpb::Message;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use uuid::Uuid;

/// A message to a node. All but `Join` name the cluster of the sender: see [`NodeRequest::cluster_id`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeRequest {
    /// Who are the voters, and who leads?
    Find {
        /// The sender's cluster.
        cluster_id: String,
    },
    /// Raft's messages, one in each attachment.
    Raft {
        /// The sender's cluster.
        cluster_id: String,
        /// The sender, with the address for answers: the receiver may be new, and know nobody yet.
        sender: Option<Voter>,
        /// Index of the last committed entry, if the sender leads.
        committed: Option<u64>,
    },
    /// The newest metadata, for a node that is no voter. Answered as soon as there is something new.
    Fetch {
        /// The sender's cluster.
        cluster_id: String,
        /// The sender.
        observer: Observer,
        /// Index of the first entry that the sender lacks.
        next: u64,
        /// Index of the last entry that is on the sender's disk.
        stored: u64,
        /// How long the leader may wait for something new, in milliseconds.
        wait_ms: u64,
    },
    /// Change the metadata.
    Submit {
        /// The sender's cluster.
        cluster_id: String,
        /// The change.
        command: Command,
        /// Lets the sender find out what became of the command if the answer gets lost.
        ticket: Ticket,
        /// The sender's defaults of the topic settings that policies limit or protection guards, which a controller that is no broker may not have.
        /// A cluster with older versions has no policies.
        #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
        defaults: coreline_config::topic_policies::Settings,
    },
    /// Add voters to the quorum and remove others, in one step.
    ChangeVoters {
        /// The sender's cluster.
        cluster_id: String,
        /// The new voters.
        add: Vec<Voter>,
        /// Numbers in Raft of the voters to remove.
        remove: Vec<u64>,
    },
    /// The state of the quorum, as its leader sees it.
    Describe {
        /// The sender's cluster.
        cluster_id: String,
    },
    /// What a node has found in its last check for stalls, for the active controller.
    Stalls {
        /// The sender's cluster.
        cluster_id: String,
        /// The sender's node id.
        node: BrokerId,
        /// Its findings.
        report: Report,
    },
    /// The partitions that a broker is to hand over. Answered as soon as their list is another than `ready`.
    HandOvers {
        /// The sender's cluster.
        cluster_id: String,
        /// The sender's node id.
        node: BrokerId,
        /// The newest list for which the sender was ready.
        ready: Version,
        /// Why it is not ready for a later one.
        late: Late,
    },
    /// The stuck jobs of a controller that is no broker.
    StuckJobs {
        /// The sender's cluster.
        cluster_id: String,
    },
    /// The cluster's id, for a node whose data directory is not formatted.
    Join {
        /// The sender's node id.
        node: BrokerId,
    },
}

/// Comes with a command of another node. The entry that has the command's records names the ticket, too. So a node that
/// gets no answer finds out from the log whether the change was made, and may send the command again if it was not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// A random number.
    pub id: u64,
    /// The term of the newest entry that the sender has. A node carries out the command only while it leads in this
    /// term: once the log has an entry of a later one, the command has no chance any more.
    pub term: u64,
}

/// The outcomes of the commands of one entry that came with a ticket, by the ticket's id. `None` stands for an outcome
/// that only newer versions know.
pub type TicketOutcomes = Vec<(u64, Option<Outcome>)>;

/// Encodes outcomes for the context of the entry; empty if there are none.
///
/// # Panics
/// If an outcome cannot be written as JSON, which all can.
pub fn encode_outcomes(outcomes: &[(u64, Outcome)]) -> Bytes {
    if outcomes.is_empty() {
        return Bytes::new();
    }
    serde_json::to_vec(outcomes).expect("numbers and outcomes").into()
}

/// Decodes the context of an entry.
pub fn decode_outcomes(context: &[u8]) -> TicketOutcomes {
    let outcomes: Vec<(u64, serde_json::Value)> = serde_json::from_slice(context).unwrap_or_default();
    outcomes.into_iter().map(|(id, outcome)| (id, serde_json::from_value(outcome).ok())).collect()
}

/// A node that follows the metadata without a vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observer {
    /// Its number in Raft if it becomes a voter.
    pub id: u64,
    /// The node's id.
    pub node: BrokerId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// The address of its controller listener; `None` if it cannot become a voter.
    pub controller: Option<NamedAddress>,
    /// Whether it asks to become a voter as soon as it has caught up.
    pub joins: bool,
    /// The levels of features that its program supports.
    pub levels: SupportedLevels,
}

impl Observer {
    /// Returns the node as a voter with this address.
    pub fn as_voter(&self, address: &NamedAddress) -> Voter {
        let NamedAddress { host, port, .. } = address.clone();
        Voter { id: self.id, node: self.node, directory: self.directory, host, port }
    }
}

/// The answer to a [`NodeRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeResponse {
    /// To `Find`.
    Found(QuorumView),
    /// To `Raft`; to `Stalls` if the receiver has nothing to compare.
    Done,
    /// To `Stalls`. Older versions do not read that response.
    Compared {
        /// How long a slow write takes on the sender's peers.
        usual_write: Duration,
    },
    /// To `Fetch`: one of Raft's messages is attached, or nothing if there was nothing new.
    Fetched,
    /// To `Submit`.
    Submitted {
        /// The outcome.
        outcome: Outcome,
        /// Index of the metadata that has the change.
        index: u64,
    },
    /// To `Describe`, and to `ChangeVoters` once that is complete.
    Described(QuorumState),
    /// To `HandOvers`.
    HandOvers(List),
    /// To `StuckJobs`.
    Stuck(Vec<StuckJob>),
    /// To `Join`.
    Cluster {
        /// The cluster's id.
        cluster_id: String,
        /// Whether the sender's node id belongs to a voter, or has ever been registered by a broker.
        knows_node: bool,
    },
    /// To messages for the leader: the receiver does not lead. Nothing was done.
    NotLeader(QuorumView),
    /// The receiver refuses the message. Nothing was done, unless the code is `REQUEST_TIMED_OUT`: then the change may have
    /// been made.
    Refused(CommandError),
}

/// Background work of a controller that does not advance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StuckJob {
    /// As the label `kind` of the metric `coreline_stuck_jobs`.
    pub kind: String,
    /// What it waits for.
    pub cause: String,
    /// What an operator can do.
    pub next_step: String,
}

/// What a node knows of the quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumView {
    /// The node that answers, as a voter; `None` if it has no controller listener, or has not read its metadata yet.
    pub me: Option<Voter>,
    /// The voters; empty if the node is new and knows of none.
    pub voters: Vec<Voter>,
    /// The number in Raft of the leader, if one is known.
    pub leader: Option<u64>,
    /// Whether the disk of the node that answers has room for changes of the metadata.
    pub has_room: bool,
    /// Index of the last entry that the node knows to be committed; `None` if it has not read its metadata yet, or if its
    /// version does not tell.
    pub committed: Option<u64>,
}

impl QuorumView {
    /// Returns the leader, if one is known.
    pub fn leading(&self) -> Option<&Voter> {
        self.voters.iter().find(|voter| Some(voter.id) == self.leader)
    }

    /// Returns true if the node certainly knows of changes after entry `last` of its cluster. An older version only tells
    /// that it has metadata: then there are more than those with which a cluster begins.
    pub fn has_more_than(&self, last: u64) -> bool {
        let is_beyond_first = || last <= FIRST_INDEX && !self.voters.is_empty();
        self.committed.map_or_else(is_beyond_first, |committed| committed > last)
    }
}

/// The state of the quorum, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumState {
    /// The leader's node id.
    pub leader: BrokerId,
    /// The leader's term in Raft.
    pub term: u64,
    /// Index of the last committed entry.
    pub committed: u64,
    /// The voters.
    pub voters: Vec<Follower>,
    /// Nodes that follow without a vote.
    pub observers: Vec<Follower>,
    /// The controllers of the quorum and their addresses.
    pub controllers: Vec<Voter>,
}

/// How far a node has followed the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follower {
    /// The node's id.
    pub node: BrokerId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// Index of the last entry that it has.
    pub last: u64,
    /// When the leader last heard of it, in milliseconds since the Unix epoch; -1 if never.
    pub heard_ms: i64,
    /// When it last had everything that was committed; -1 if never.
    pub caught_up_ms: i64,
}

/// A question or a command about the metadata quorum, which its leader answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumCall {
    /// What is the state of the quorum?
    Describe,
    /// Add voters and remove others, in one step.
    ChangeVoters {
        /// The new voters.
        add: Vec<Voter>,
        /// Numbers in Raft of the voters to remove.
        remove: Vec<u64>,
    },
}

/// The state of the quorum after a [`QuorumCall`].
pub type QuorumAnswer = Result<QuorumState, CommandError>;

impl NodeRequest {
    /// Returns the cluster that the sender belongs to; empty if it belongs to none yet.
    pub fn cluster_id(&self) -> &str {
        match self {
            Self::Find { cluster_id }
            | Self::Raft { cluster_id, .. }
            | Self::Fetch { cluster_id, .. }
            | Self::Submit { cluster_id, .. }
            | Self::ChangeVoters { cluster_id, .. }
            | Self::Stalls { cluster_id, .. }
            | Self::HandOvers { cluster_id, .. }
            | Self::StuckJobs { cluster_id }
            | Self::Describe { cluster_id } => cluster_id,
            Self::Join { .. } => "",
        }
    }
}

/// Encodes a message.
///
/// # Panics
/// If the head cannot be written as JSON, which all types of this module can.
pub fn encode(head: &impl Serialize, attachments: &[Bytes]) -> Bytes {
    let head = serde_json::to_vec(head).expect("strings, numbers and lists");
    let mut b = BytesMut::with_capacity(head.len() + 8 + attachments.iter().map(|a| a.len() + 4).sum::<usize>());
    put_bytes(&mut b, &head);
    attachments.iter().for_each(|attachment| put_bytes(&mut b, attachment));
    b.freeze()
}

/// Encodes a message with at most one Raft message attached, as two parts that are sent one after the other. The second
/// is the snapshot, if there is one: all brokers may need it at the same time, and share the leader's copy.
pub fn encode_in_parts(head: &impl Serialize, attached: Option<&Message>) -> [Bytes; 2] {
    let first = encode(head, &[]);
    let Some((start, snapshot)) = attached.map(encode_without_snapshot) else { return [first, Bytes::new()] };
    let mut first = BytesMut::from(first);
    first.put_u32(u32::try_from(start.len() + snapshot.len()).expect("a message is far below 4 GiB"));
    first.put_slice(&start);
    [first.freeze(), snapshot]
}

/// Decodes a message: its head and its attachments.
///
/// # Errors
/// The offset of the first byte that this version cannot decode. The error tells messages of newer versions from
/// damaged ones.
pub fn decode<T: DeserializeOwned>(message: Bytes) -> Result<(T, Vec<Bytes>), DecodeError> {
    let mut d = Decoder::new(message);
    let head = d.bytes()?;
    let head = match serde_json::from_slice(&head) {
        Ok(head) => head,
        Err(error) if error.is_data() => return d.fail_newer("a message between nodes that this version knows"),
        Err(_) => return d.fail("a message between nodes"),
    };
    let mut attachments = Vec::new();
    while !d.is_done() {
        attachments.push(d.bytes()?);
    }
    Ok((head, attachments))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::NewTopic;
    use crate::controller::broker_sessions::DiskState;
    use coreline_formats::error_code::ErrorCode;
    use coreline_formats::ids::PartitionId;
    use coreline_formats::log::journal::salvage::LogEnd;
    use proptest::prelude::*;

    fn round_trip<T: Serialize + DeserializeOwned>(head: &T, attachments: &[Bytes]) -> (T, Vec<Bytes>) {
        decode(encode(head, attachments)).expect("ours")
    }

    #[test]
    fn a_snapshot_is_sent_without_a_copy() {
        let (mut message, snapshot) = (Message::default(), Bytes::from(vec![7; 1000]));
        message.mut_snapshot().data = snapshot.clone();
        let parts = encode_in_parts(&NodeResponse::Fetched, Some(&message));
        assert_eq!(parts[1].as_ptr(), snapshot.as_ptr());
        let whole = crate::controller::raft_wire::encode_message(&message);
        assert_eq!(parts.concat(), encode(&NodeResponse::Fetched, &[whole]));
    }

    #[test]
    fn messages_survive_encoding() {
        let topics = vec![NewTopic { name: "é".into(), assignments: vec![(0, vec![1, 2])], ..NewTopic::default() }];
        let command = Command::CreateTopics { topics, validate_only: true };
        let ticket = Ticket { id: u64::MAX, term: 3 };
        let submit = NodeRequest::Submit { cluster_id: "c".into(), command, ticket, defaults: Default::default() };
        assert_eq!(round_trip(&submit, &[]), (submit, Vec::new()));
        let done = NodeResponse::Submitted { outcome: Outcome::ProducerIds(1000), index: u64::MAX };
        assert_eq!(round_trip(&done, &[]), (done, Vec::new()));
        let refused = NodeResponse::Refused(CommandError::new(ErrorCode::NotController, "no"));
        assert_eq!(round_trip(&refused, &[]), (refused, Vec::new()));
        let attachments = [Bytes::from_static(b"a"), Bytes::new(), Bytes::from_static(b"bc")];
        let raft = NodeRequest::Raft { cluster_id: "c".into(), sender: None, committed: Some(7) };
        assert_eq!(round_trip(&raft, &attachments), (raft, attachments.to_vec()));
    }

    #[test]
    fn outcomes_survive_encoding() {
        let refused = Err(CommandError::new(ErrorCode::TopicAlreadyExists, "there"));
        let outcomes = vec![(u64::MAX, Outcome::Configs(vec![Ok(()), refused])), (0, Outcome::ProducerIds(1000))];
        let expected: TicketOutcomes = outcomes.iter().cloned().map(|(id, outcome)| (id, Some(outcome))).collect();
        assert_eq!(decode_outcomes(&encode_outcomes(&outcomes)), expected);
        assert!(encode_outcomes(&[]).is_empty(), "other entries stay as they are");
        assert!(decode_outcomes(b"").is_empty());
        let with_later = decode_outcomes(br#"[[1,{"Later":{}}],[2,"Done"]]"#);
        assert_eq!(with_later, [(1, None), (2, Some(Outcome::Done))], "the others are known");
    }

    fn decoded(head: &[u8]) -> Result<NodeRequest, DecodeError> {
        let mut message = BytesMut::new();
        put_bytes(&mut message, head);
        decode(message.freeze()).map(|(request, _)| request)
    }

    #[test]
    fn fields_of_newer_versions_are_ignored_and_messages_refused_as_such() {
        let known = decoded(br#"{"Describe":{"cluster_id":"c","more":[1]}}"#);
        assert_eq!(known, Ok(NodeRequest::Describe { cluster_id: "c".into() }));
        let command = br#"{"Submit":{"cluster_id":"c","command":{"Later":{}},"ticket":{"id":1,"term":2}}}"#;
        for (head, is_newer) in [(&br#"{"Later":{}}"#[..], true), (command, true), (br#"{"Desc"#, false)] {
            let error = decoded(head).expect_err("unknown");
            assert_eq!(error.newer, is_newer, "{}: {error}", String::from_utf8_lossy(head));
        }
    }

    /// Commands as older nodes know them, without later fields.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Older {
        MovePartition { partition: PartitionId, to: u16 },
        ChangeShards { broker: Option<BrokerId>, shards: u16 },
        LoseRecords { broker: BrokerId, epoch: i64, partitions: Vec<PartitionId> },
        Heartbeat { id: BrokerId, epoch: i64, serves: bool },
    }

    #[test]
    fn older_nodes_send_and_take_commands_without_later_fields() {
        let (partition, broker) = (PartitionId::default(), Some(BrokerId(1)));
        let moves = |partition_epoch| Command::MovePartition { partition, partition_epoch, to: 2 };
        let changes = |epoch| Command::ChangeShards { broker, epoch, shards: 2 };
        let (lost, epoch, partitions) = (BrokerId(1), 5, vec![partition]);
        let loses = |log_ends| Command::LoseRecords { broker: lost, epoch, partitions: partitions.clone(), log_ends };
        let (id, serves) = (BrokerId(1), true);
        let beats = |disk| Command::Heartbeat { id, epoch, serves, disk };
        for (older, without, with) in [
            (Older::MovePartition { partition, to: 2 }, moves(None), moves(Some(7))),
            (Older::ChangeShards { broker, shards: 2 }, changes(None), changes(Some(7))),
            (
                Older::LoseRecords { broker: lost, epoch, partitions: partitions.clone() },
                loses(Vec::new()),
                loses(vec![(partition, LogEnd::default())]),
            ),
            (Older::Heartbeat { id, epoch, serves }, beats(DiskState::HasRoom), beats(DiskState::Full)),
        ] {
            assert_eq!(decode::<Command>(encode(&older, &[])), Ok((without, Vec::new())));
            assert_eq!(decode::<Older>(encode(&with, &[])), Ok((older, Vec::new())));
        }
    }

    #[test]
    fn an_older_node_has_more_metadata_than_a_new_cluster() {
        let found = |view: &QuorumView| [1, 2, 9].map(|last| view.has_more_than(last));
        let voter = r#"{"id":7,"node":2,"directory":"00000000-0000-0000-0000-000000000007","host":"h","port":9093}"#;
        let older = |voters: &str| {
            let view = format!(r#"{{"me":null,"voters":[{voters}],"leader":7,"has_room":true}}"#);
            serde_json::from_str::<QuorumView>(&view).expect("only a later field is missing")
        };
        assert_eq!(found(&older("")), [false; 3], "it is new, too");
        assert_eq!(found(&older(voter)), [true, false, false]);
        assert_eq!(found(&QuorumView { committed: Some(2), ..older(voter) }), [true, false, false]);
        assert_eq!(found(&QuorumView { committed: Some(9), ..older(voter) }), [true, true, false]);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let _ = decode_outcomes(&bytes);
            let _ = decode::<NodeRequest>(bytes.clone().into());
            let _ = decode::<NodeResponse>(bytes.into());
        }
    }
}
