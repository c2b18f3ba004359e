//! Drives a [`Member`] of a classic group over blocking connections. It sends its heartbeats between fetches.

use super::error_reason;
use super::groups::{Groups, TopicPartition};
use coreline_connection::{Assignment, Commit, Member, Membership, classic_assignment, commit_errors, subscription};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::OffsetCommitResponse;
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const REBALANCE_MS: i32 = 45_000;
/// The shortest time limit for responses that a member can use, because JoinGroup blocks during a rebalance.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT: Duration = Duration::from_secs(3);

pub struct GroupMember {
    groups: Groups,
    member: Member,
    session_timeout_ms: i32,
    next_heartbeat: Instant,
}

impl GroupMember {
    /// Creates a member that has not joined yet: see [`GroupMember::join`].
    pub fn new(mut groups: Groups, group: &str, session_timeout_ms: i32) -> Self {
        // The caller repeats what failed, so that it can react to signals meanwhile.
        groups.do_not_repeat();
        Self { groups, member: Member::new(group, String::new()), session_timeout_ms, next_heartbeat: Instant::now() }
    }

    fn call<Q: Request>(&mut self, request: &Q, code: impl Fn(&Q::Response) -> i16) -> Result<Q::Response, Error> {
        self.groups.call_coordinator(self.member.group(), |client| client.call(request), code)
    }

    fn refused(&self, code: i16) -> Error {
        Error::refused(code, format!("group {}: {}", self.member.group(), error_reason(code, None)))
    }

    fn answered(&mut self, code: i16) -> Result<Membership, Error> {
        self.member.answered(code).map_err(|code| self.refused(code))
    }

    /// Joins the group with a subscription to `topics`, for the first time or again. Returns the assigned partitions.
    pub fn join(&mut self, topics: &[String]) -> Result<Assignment, Error> {
        loop {
            let request = self.member.join(subscription(topics, None), self.session_timeout_ms, REBALANCE_MS);
            let joined = self.call(&request, |response| response.error_code)?;
            if self.member.joined(&joined).map_err(|code| self.refused(code))? == Membership::Rejoin {
                continue;
            }
            let request =
                self.member.sync(&joined, |topic| self.groups.partitions(topic).map(Option::unwrap_or_default))?;
            let synced = self.call(&request, |response| response.error_code)?;
            if self.answered(synced.error_code)? == Membership::Member {
                self.next_heartbeat = Instant::now() + HEARTBEAT;
                return Ok(classic_assignment(&synced.assignment));
            }
        }
    }

    /// Sends a heartbeat if one is due.
    pub fn heartbeat(&mut self) -> Result<Membership, Error> {
        if Instant::now() < self.next_heartbeat {
            return Ok(Membership::Member);
        }
        let code = self.call(&self.member.heartbeat(), |response| response.error_code)?.error_code;
        self.next_heartbeat = Instant::now() + HEARTBEAT;
        self.answered(code)
    }

    /// Returns the committed offsets of the group.
    pub fn committed(&mut self) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let all = self.groups.offsets(self.member.group())?;
        Ok(all.into_iter().map(|(partition, committed)| (partition, committed.offset)).gather())
    }

    /// Commits the positions of partitions.
    pub fn commit(&mut self, positions: &BTreeMap<TopicPartition, Commit<'_>>) -> Result<Membership, Error> {
        if positions.is_empty() {
            return Ok(Membership::Member);
        }
        let request = self.member.commit(positions.iter().map(|((topic, index), commit)| (&**topic, *index, *commit)));
        // Nobody needs the offsets of a topic that was deleted meanwhile.
        let code = |response: &OffsetCommitResponse| {
            let mut codes = commit_errors(response).map(|(_, _, code)| code);
            codes.find(|code| *code != ErrorCode::UnknownTopicOrPartition.code()).unwrap_or(0)
        };
        let response = self.call(&request, code)?;
        self.answered(code(&response))
    }

    /// Leaves the group.
    pub fn leave(&mut self) -> Result<(), Error> {
        self.call(&self.member.leave(), |response| response.error_code).map(drop)
    }
}
