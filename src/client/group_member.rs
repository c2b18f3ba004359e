//! A member of a classic group. It sends its heartbeats between fetches, and uses the range assignor if it is the
//! leader.

use super::groups::{Groups, Position, TopicPartition, classic_assignment, commit_request, group_id};
use super::{Trouble, error_reason, str_bytes};
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::wire::{DecodeError, Reader, put_length, put_string};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitResponse, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const REBALANCE_MS: i32 = 45_000;
/// The shortest time limit for responses that a member can use, because JoinGroup blocks during a rebalance.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT: Duration = Duration::from_secs(3);
const PROTOCOL: &str = "range";
const PROTOCOL_TYPE: &str = "consumer";

/// Partitions by topic.
pub type Assignment = BTreeMap<String, Vec<i32>>;

pub struct GroupMember {
    groups: Groups,
    group: String,
    session_timeout_ms: i32,
    id: StrBytes,
    generation: i32,
    next_heartbeat: Instant,
}

/// The state of a member after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The member still belongs to the group.
    Member,
    /// The member must join the group again.
    Rejoin,
}

impl GroupMember {
    /// Creates a member that has not joined yet: see [`GroupMember::join`].
    pub fn new(mut groups: Groups, group: &str, session_timeout_ms: i32) -> Self {
        // The caller repeats what failed, so that it can react to signals meanwhile.
        groups.do_not_repeat();
        let (group, id) = (group.to_owned(), StrBytes::default());
        Self { groups, group, session_timeout_ms, id, generation: -1, next_heartbeat: Instant::now() }
    }

    /// Joins the group with a subscription to `topics`, for the first time or again. Returns the assigned partitions.
    pub fn join(&mut self, topics: &[String]) -> Result<Assignment, Trouble> {
        loop {
            let joined = self.send_join(topics)?;
            if self.interpret(joined.error_code)? != Membership::Member {
                continue;
            }
            self.id = joined.member_id.clone();
            self.generation = joined.generation_id;
            let assignments = if joined.leader == joined.member_id { self.assign(&joined)? } else { Vec::new() };
            let request = SyncGroupRequest::default()
                .with_group_id(group_id(&self.group))
                .with_generation_id(self.generation)
                .with_member_id(self.id.clone())
                .with_protocol_type(Some(str_bytes(PROTOCOL_TYPE)))
                .with_protocol_name(Some(str_bytes(PROTOCOL)))
                .with_assignments(assignments);
            let synced = self.groups.call_coordinator(&self.group, |c| c.call(&request), |a| a.error_code)?;
            if self.interpret(synced.error_code)? == Membership::Member {
                self.next_heartbeat = Instant::now() + HEARTBEAT;
                return Ok(classic_assignment(&synced.assignment));
            }
        }
    }

    fn send_join(&mut self, topics: &[String]) -> Result<JoinGroupResponse, Trouble> {
        let protocol = JoinGroupRequestProtocol::default().with_name(str_bytes(PROTOCOL));
        let mut request = JoinGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_session_timeout_ms(self.session_timeout_ms)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_protocol_type(str_bytes(PROTOCOL_TYPE))
            .with_protocols(vec![protocol.with_metadata(subscription(topics))]);
        loop {
            request.member_id = self.id.clone();
            let joined = self.groups.call_coordinator(&self.group, |c| c.call(&request), |a| a.error_code)?;
            if joined.error_code != ErrorCode::MemberIdRequired.code() {
                return Ok(joined);
            }
            self.id = joined.member_id;
        }
    }

    /// Reads the error code of a response. Forgets the member id if the coordinator does not know it.
    fn interpret(&mut self, code: i16) -> Result<Membership, Trouble> {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => Ok(Membership::Member),
            Some(ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress) => Ok(Membership::Rejoin),
            Some(ErrorCode::UnknownMemberId) => {
                self.id = StrBytes::default();
                Ok(Membership::Rejoin)
            }
            _ => Err(Trouble::Lasting(format!("group {}: {}", self.group, error_reason(code, None)))),
        }
    }

    /// Assigns the partitions of all subscribed topics to the members, as the leader of the group.
    fn assign(&mut self, joined: &JoinGroupResponse) -> Result<Vec<SyncGroupRequestAssignment>, Trouble> {
        let members: BTreeMap<String, Vec<String>> =
            joined.members.iter().map(|m| (m.member_id.to_string(), subscribed(&m.metadata))).collect();
        let mut counts = BTreeMap::new();
        for topic in members.values().flatten() {
            if !counts.contains_key(topic) {
                counts.insert(topic.clone(), self.groups.partitions(topic)?.unwrap_or(0));
            }
        }
        let one = |(id, assignment): (String, Assignment)| {
            SyncGroupRequestAssignment::default().with_member_id(str_bytes(&id)).with_assignment(encoded(&assignment))
        };
        Ok(range(&members, &counts).into_iter().map(one).collect())
    }

    /// Sends a heartbeat if one is due.
    pub fn heartbeat(&mut self) -> Result<Membership, Trouble> {
        if Instant::now() < self.next_heartbeat {
            return Ok(Membership::Member);
        }
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        let code = self.groups.call_coordinator(&self.group, |c| c.call(&request), |a| a.error_code)?.error_code;
        self.next_heartbeat = Instant::now() + HEARTBEAT;
        self.interpret(code)
    }

    /// Returns the committed offsets of the group.
    pub fn committed(&mut self) -> Result<BTreeMap<TopicPartition, i64>, Trouble> {
        let all = self.groups.offsets(&self.group)?;
        Ok(all.into_iter().map(|(partition, committed)| (partition, committed.offset)).collect())
    }

    /// Commits the positions of partitions.
    pub fn commit(&mut self, positions: &BTreeMap<TopicPartition, Position>) -> Result<Membership, Trouble> {
        if positions.is_empty() {
            return Ok(Membership::Member);
        }
        let request = commit_request(&self.group, positions.iter().map(|(at, position)| (at, *position)))
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone());
        // Nobody needs the offsets of a topic that was deleted meanwhile.
        let fine = [ErrorCode::None.code(), ErrorCode::UnknownTopicOrPartition.code()];
        let code = |a: &OffsetCommitResponse| {
            let mut codes = a.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
            codes.find(|code| !fine.contains(code)).unwrap_or(0)
        };
        let response = self.groups.call_coordinator(&self.group, |c| c.call(&request), code)?;
        self.interpret(code(&response))
    }

    /// Leaves the group, so that the other members need not wait for the session timeout.
    pub fn leave(&mut self) -> Result<(), Trouble> {
        let member = MemberIdentity::default().with_member_id(self.id.clone()).with_reason(None);
        let request = LeaveGroupRequest::default().with_group_id(group_id(&self.group)).with_members(vec![member]);
        self.groups.call_coordinator(&self.group, |c| c.call(&request), |a| a.error_code).map(drop)
    }
}

/// Encodes a ConsumerProtocolSubscription, version 0.
fn subscription(topics: &[String]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    put_length(&mut bytes, false, topics.len());
    topics.iter().for_each(|topic| put_string(&mut bytes, false, topic));
    bytes.put_i32(-1);
    bytes.freeze()
}

/// Decodes the topics of a ConsumerProtocolSubscription of any version: later versions only add fields at the end.
/// Returns no topics if the bytes are something else.
fn subscribed(bytes: &[u8]) -> Vec<String> {
    let read = || -> Result<_, DecodeError> {
        let mut r = Reader::new(bytes);
        r.i16("version")?;
        let count = r.array(false, "topics")?;
        (0..count).map(|_| r.string(false, "topic").map(str::to_owned)).collect()
    };
    read().unwrap_or_default()
}

/// Encodes a ConsumerProtocolAssignment, version 0.
fn encoded(assignment: &Assignment) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    put_length(&mut bytes, false, assignment.len());
    for (topic, partitions) in assignment {
        put_string(&mut bytes, false, topic);
        put_length(&mut bytes, false, partitions.len());
        partitions.iter().for_each(|p| bytes.put_i32(*p));
    }
    bytes.put_i32(-1);
    bytes.freeze()
}

/// Assigns partitions like Kafka's range assignor: each subscribed member gets a range of a topic's partitions. If they
/// do not divide evenly, the first members get one more.
fn range(members: &BTreeMap<String, Vec<String>>, counts: &BTreeMap<String, i32>) -> BTreeMap<String, Assignment> {
    let mut all: BTreeMap<String, Assignment> = members.keys().map(|id| (id.clone(), Assignment::new())).collect();
    for (topic, count) in counts {
        let wanting: Vec<&String> =
            members.iter().filter(|(_, topics)| topics.contains(topic)).map(|(id, _)| id).collect();
        let of = i32::try_from(wanting.len()).unwrap_or(i32::MAX);
        let mut next = 0;
        for (number, id) in (0..).zip(wanting) {
            let share = count / of + i32::from(number < count % of);
            if share > 0 {
                let assignment = all.get_mut(id).expect("every member is there");
                assignment.insert(topic.clone(), (next..next + share).collect());
            }
            next += share;
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_assigns_like_kafka() {
        let of = |list: &[(&str, &[&str])]| -> BTreeMap<String, Vec<String>> {
            list.iter().map(|(id, t)| ((*id).to_owned(), t.iter().map(|t| (*t).to_owned()).collect())).collect()
        };
        let counts = BTreeMap::from([("t".to_owned(), 5), ("u".to_owned(), 1), ("gone".to_owned(), 0)]);
        let members = of(&[("a", &["t", "u"]), ("b", &["t", "gone"]), ("c", &["u"]), ("d", &[])]);
        let found = range(&members, &counts);
        let show = |id: &str| found[id].iter().map(|(t, p)| format!("{t}{p:?}")).collect::<Vec<_>>().join(" ");
        assert_eq!([show("a"), show("b"), show("c"), show("d")], ["t[0, 1, 2] u[0]", "t[3, 4]", "", ""]);
    }

    #[test]
    fn subscriptions_and_assignments_survive_encoding() {
        for topics in [vec![], vec!["topic".to_owned()], vec!["a".to_owned(), "b".to_owned()]] {
            assert_eq!(subscribed(&subscription(&topics)), topics);
        }
        for other in [&b""[..], b"\0", b"\0\x01\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\0\x09abc"] {
            assert!(subscribed(other).is_empty());
        }
        let assignment = Assignment::from([("t".to_owned(), vec![0, 4]), ("u".to_owned(), vec![7])]);
        assert_eq!(classic_assignment(&encoded(&assignment)), assignment);
    }
}
