//! A member of a group, without I/O: the requests that it sends to its coordinator, and what their responses mean for it.
//! Its driver has the connection, and decides when a request is due.
//!
//! ```text
//! classic:           join ─▶ joined ─▶ sync ─▶ answered,  then heartbeat ─▶ answered;  after Rejoin, join again
//! consumer, share:   consumer_heartbeat or share_heartbeat ─▶ advanced;  after Rejoin, the next heartbeat joins again
//! ```

use super::{Commit, commit_request, group_id, topic_name};
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::consumer_protocol::{
    assigned_partitions, encode_assignment, range_of, subscription_topics,
};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, ShareGroupHeartbeatRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

const PROTOCOL: &str = "range";
const PROTOCOL_TYPE: &str = "consumer";
/// The member epochs with which a member joins and leaves (KIP-848).
const JOINING: i32 = 0;
const LEAVING: i32 = -1;

/// Partitions by topic.
pub type Assignment = BTreeMap<String, Vec<i32>>;

/// Decodes the assignment of a member of a classic group; empty if the bytes, which any client may have written, are not a
/// ConsumerProtocolAssignment.
pub fn classic_assignment(bytes: &[u8]) -> Assignment {
    assigned_partitions(bytes).into_iter().flatten().map(|(topic, partitions)| (topic.to_string(), partitions)).gather()
}

/// The state of a member after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The member belongs to the group.
    Member,
    /// The member must join the group again.
    Rejoin,
}

/// What the coordinator knows of a member, as far as the member has been told. Its errors are Kafka's error codes.
#[derive(Clone, Debug)]
pub struct Member {
    group: GroupId,
    id: StrBytes,
    /// The generation of a classic group, or else the member epoch.
    epoch: i32,
}

impl Member {
    /// Creates a member that has not joined. In a classic group, `id` is empty, because the coordinator chooses it.
    pub fn new(group: &str, id: String) -> Self {
        Self { group: group_id(group), id: id.into(), epoch: JOINING }
    }

    /// Returns the group id.
    pub fn group(&self) -> &str {
        &self.group
    }

    /// Returns the member id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the generation or the member epoch; 0 before the member has joined.
    pub const fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Creates the request that commits offsets as this member: see [`commit_request`].
    pub fn commit<'a>(&self, commits: impl IntoIterator<Item = (&'a str, i32, Commit<'a>)>) -> OffsetCommitRequest {
        commit_request(&self.group, commits)
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch)
    }
}

/// The classic protocol.
impl Member {
    /// Creates the request that joins the group with a [`subscription`](super::subscription). Its response comes only after
    /// the other members have joined.
    pub fn join(&self, subscription: Bytes, session_timeout_ms: i32, rebalance_timeout_ms: i32) -> JoinGroupRequest {
        let protocol = JoinGroupRequestProtocol::default().with_name(PROTOCOL.into()).with_metadata(subscription);
        JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(session_timeout_ms)
            .with_rebalance_timeout_ms(rebalance_timeout_ms)
            .with_protocol_type(PROTOCOL_TYPE.into())
            .with_protocols(vec![protocol])
    }

    /// Takes the response to [`Member::join`]. The first one only tells the member its id.
    pub fn joined(&mut self, response: &JoinGroupResponse) -> Result<Membership, i16> {
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = response.member_id.clone();
            return Ok(Membership::Rejoin);
        }
        if response.error_code == 0 {
            (self.id, self.epoch) = (response.member_id.clone(), response.generation_id);
        }
        self.answered(response.error_code)
    }

    /// Creates the request for the member's assignment. The leader of the group assigns the partitions of all members in it,
    /// as Kafka's range assignor does, and asks `partitions_of` once for each subscribed topic.
    pub fn sync<E>(
        &self,
        joined: &JoinGroupResponse,
        mut partitions_of: impl FnMut(&str) -> Result<i32, E>,
    ) -> Result<SyncGroupRequest, E> {
        let (mut assigned, mut subscribers) = (BTreeMap::new(), BTreeMap::<Arc<str>, BTreeSet<&str>>::new());
        for member in joined.members.iter().filter(|_| joined.leader == self.id) {
            let (id, mut topics) = (member.member_id.as_str(), BTreeSet::new());
            assigned.insert(id, Vec::new());
            // A member whose subscription cannot be read gets no partitions.
            if subscription_topics(&member.metadata, &mut topics).is_some() {
                for topic in topics {
                    subscribers.entry(topic).or_default().insert(id);
                }
            }
        }
        for (topic, ids) in subscribers {
            let (partitions, count) = (partitions_of(&topic)?, i32::try_from(ids.len()).unwrap_or(i32::MAX));
            for (place, id) in (0..partitions).zip(ids) {
                assigned
                    .entry(id)
                    .or_default()
                    .push((topic.clone(), Vec::from_iter(range_of(partitions, count, place))));
            }
        }
        let assignments = assigned.into_iter().map(|(id, ranges)| {
            let assignment = SyncGroupRequestAssignment::default().with_member_id(id.to_owned().into());
            assignment.with_assignment(encode_assignment(&ranges, 0))
        });
        Ok(SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.epoch)
            .with_member_id(self.id.clone())
            .with_protocol_type(Some(PROTOCOL_TYPE.into()))
            .with_protocol_name(Some(PROTOCOL.into()))
            .with_assignments(assignments.collect()))
    }

    /// Creates a heartbeat.
    pub fn heartbeat(&self) -> HeartbeatRequest {
        let request = HeartbeatRequest::default().with_group_id(self.group.clone());
        request.with_generation_id(self.epoch).with_member_id(self.id.clone())
    }

    /// Takes the error code of the response to a sync, a heartbeat or a commit.
    pub fn answered(&mut self, code: i16) -> Result<Membership, i16> {
        match ErrorCode::from(code) {
            ErrorCode::None => Ok(Membership::Member),
            ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress => Ok(Membership::Rejoin),
            ErrorCode::UnknownMemberId => {
                self.id = StrBytes::default();
                Ok(Membership::Rejoin)
            }
            _ => Err(code),
        }
    }

    /// Creates the request that leaves the group, so that the other members need not wait for the session timeout.
    pub fn leave(&self) -> LeaveGroupRequest {
        let member = MemberIdentity::default().with_member_id(self.id.clone()).with_reason(None);
        LeaveGroupRequest::default().with_group_id(self.group.clone()).with_members(vec![member])
    }
}

/// The protocols in which the coordinator assigns the partitions: KIP-848 for consumers, KIP-932 for share groups.
impl Member {
    /// Creates a heartbeat which says that nothing has changed.
    pub fn consumer_heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(-1)
            .with_topic_partitions(None)
    }

    /// Creates a heartbeat with the member's subscription and partitions, as it is needed to join. It does not matter whether
    /// the previous heartbeat has arrived.
    pub fn full_consumer_heartbeat(
        &self,
        topics: &[String],
        owned: impl IntoIterator<Item = (Uuid, Vec<i32>)>,
        rebalance_timeout_ms: i32,
    ) -> ConsumerGroupHeartbeatRequest {
        let of_topic = |(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions);
        self.consumer_heartbeat()
            .with_rebalance_timeout_ms(rebalance_timeout_ms)
            .with_subscribed_topic_names(Some(topics.iter().map(|name| topic_name(name)).collect()))
            .with_topic_partitions(Some(owned.into_iter().map(of_topic).collect()))
    }

    /// Creates a heartbeat of a member of a share group that reads `topic`.
    pub fn share_heartbeat(&self, topic: &str) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
    }

    /// Takes the error code and the member epoch of the response to a heartbeat. After [`Membership::Rejoin`], the member has
    /// lost its partitions.
    pub fn advanced(&mut self, code: i16, member_epoch: i32) -> Result<Membership, i16> {
        let membership;
        (self.epoch, membership) = match ErrorCode::from(code) {
            ErrorCode::None => (member_epoch, Membership::Member),
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => (JOINING, Membership::Rejoin),
            _ => return Err(code),
        };
        Ok(membership)
    }

    /// Returns a copy whose heartbeat leaves the group. The next heartbeat of this member joins it again.
    pub fn leaving(&mut self) -> Self {
        self.epoch = JOINING;
        Self { epoch: LEAVING, ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscription;
    use bytes::{BufMut, BytesMut};
    use kafka_protocol::messages::ConsumerProtocolAssignment;
    use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition as Assigned;
    use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
    use kafka_protocol::protocol::Encodable;

    #[test]
    fn a_classic_member_gets_its_id_assigns_as_the_leader_and_forgets_an_unknown_id() {
        let (mut member, topics) = (Member::new("g", String::new()), subscription(&["t".to_owned()], Some(&[7])));
        let response = JoinGroupResponse::default().with_member_id("a".into()).with_generation_id(4);
        let first = response.clone().with_error_code(ErrorCode::MemberIdRequired.code());
        assert_eq!((member.joined(&first), member.id()), (Ok(Membership::Rejoin), "a"));
        let other = |id: &'static str| {
            JoinGroupResponseMember::default().with_member_id(id.into()).with_metadata(topics.clone())
        };
        let response = response.with_members(["a", "b"].map(other).into());
        assert_eq!(member.joined(&response), Ok(Membership::Member));
        let assigned = |leader: &'static str| {
            let request = member.sync(&response.clone().with_leader(leader.into()), |_| Ok::<_, ()>(3)).expect("known");
            assert_eq!(request.generation_id, 4);
            request.assignments.iter().map(|one| classic_assignment(&one.assignment)["t"].clone()).collect::<Vec<_>>()
        };
        assert_eq!((assigned("a"), assigned("b")), (vec![vec![0, 1], vec![2]], vec![]));
        assert_eq!(
            (member.answered(ErrorCode::RebalanceInProgress.code()), member.id()),
            (Ok(Membership::Rejoin), "a")
        );
        assert_eq!((member.answered(ErrorCode::UnknownMemberId.code()), member.id()), (Ok(Membership::Rejoin), ""));
        assert_eq!(member.answered(999), Err(999));
    }

    #[test]
    fn the_leader_assigns_ranges_like_kafka() {
        let of = |topics: &[&str]| subscription(&topics.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>(), None);
        let invalid = [&b""[..], b"\0", b"\0\x01\x7f\xff\xff\xff", b"\0\0\0\0\0\x02\0\x01t\0\x09abc"].map(Bytes::from);
        let all = [of(&["t", "u"]), of(&["t", "gone"]), of(&["u"]), of(&[])].into_iter().chain(invalid);
        let members = ('a'..).zip(all).map(|(id, metadata)| {
            JoinGroupResponseMember::default().with_member_id(id.to_string().into()).with_metadata(metadata)
        });
        let joined = JoinGroupResponse::default().with_leader("a".into()).with_members(members.collect());
        let counts = BTreeMap::from([("t", 5), ("u", 1), ("gone", 0)]);
        let request =
            Member::new("g", "a".to_owned()).sync(&joined, |topic| Ok::<_, ()>(counts[topic])).expect("known");
        let show = |one: &SyncGroupRequestAssignment| format!("{:?}", classic_assignment(&one.assignment));
        let found: Vec<String> = request.assignments.iter().map(show).collect();
        assert_eq!(found[..2], [r#"{"t": [0, 1, 2], "u": [0]}"#, r#"{"t": [3, 4]}"#]);
        assert_eq!(found[2..], ["{}"; 6]);
    }

    #[test]
    fn a_consumer_protocol_assignment_is_decoded() {
        let topic = Assigned::default().with_topic(topic_name("a")).with_partitions(vec![0, 2]);
        let mut bytes = BytesMut::new();
        bytes.put_i16(1);
        ConsumerProtocolAssignment::default()
            .with_assigned_partitions(vec![topic])
            .encode(&mut bytes, 1)
            .expect("encodes");
        assert_eq!(classic_assignment(&bytes), BTreeMap::from([("a".to_owned(), vec![0, 2])]));
        for other in [&b""[..], b"\0", b"\0\x01\x7f\xff\xff\xff", b"connect"] {
            assert_eq!(classic_assignment(other), BTreeMap::new());
        }
    }

    #[test]
    fn a_consumer_joins_again_with_its_id_after_it_was_fenced_or_has_left() {
        let mut member = Member::new("g", "a".to_owned());
        assert_eq!(member.advanced(0, 5), Ok(Membership::Member));
        let commit = member.commit([("t", 0, Commit::at(1)), ("t", 1, Commit::at(2)), ("u", 0, Commit::at(3))]);
        let partitions: Vec<usize> = commit.topics.iter().map(|topic| topic.partitions.len()).collect();
        assert_eq!((commit.generation_id_or_member_epoch, partitions), (5, vec![2, 1]));
        let denied = ErrorCode::GroupAuthorizationFailed.code();
        assert_eq!((member.advanced(denied, 0), member.epoch()), (Err(denied), 5));
        let mut left = member.clone();
        assert_eq!((left.leaving().consumer_heartbeat().member_epoch, left.epoch()), (LEAVING, JOINING));
        assert_eq!(member.advanced(ErrorCode::FencedMemberEpoch.code(), 9), Ok(Membership::Rejoin));
        assert_eq!((member.id(), member.epoch()), ("a", JOINING));
    }
}
