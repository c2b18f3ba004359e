//! The group members of `bench groups`, of the classic or the consumer protocol. Several members share a connection.

use super::LoadError;
use super::connection::Connection;
use super::groups::GroupsWorkload;
use coreline_connection::{Member, Membership, subscription};
use coreline_formats::error_code::ErrorCode;
use hdrhistogram::Histogram;
use kafka_protocol::messages::consumer_group_heartbeat_response::TopicPartitions;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatResponse, JoinGroupResponse, SyncGroupResponse,
};
use std::time::{Duration, Instant};

const JOIN: i16 = 9;
const SYNC: i16 = 5;
const HEARTBEAT: i16 = 4;
const CONSUMER_HEARTBEAT: i16 = 1;
const SESSION_MS: i32 = 300_000;
const REBALANCE_MS: i32 = 60_000;
/// Rounds of heartbeats within which a group of the consumer protocol must finish its rebalance.
const ROUNDS_MAX: usize = 50;

/// A group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Protocol {
    /// The classic protocol: JoinGroup, SyncGroup, Heartbeat.
    Classic,
    /// The consumer protocol of KIP-848.
    Consumer,
}

/// A member, and where it sends its requests.
#[derive(Debug)]
struct Seat {
    member: Member,
    connection: usize,
    /// The assigned partitions; consumer protocol only.
    owned: Vec<TopicPartitions>,
}

/// The members of all groups.
#[derive(Debug)]
pub(super) struct Members {
    protocol: Protocol,
    topics: [String; 1],
    partitions: i32,
    connections: Vec<Connection>,
    members: Vec<Seat>,
    next: usize,
    rebalanced: u64,
    /// The time at which the last member of the latest rebalance had sent its request to join.
    last_join: Instant,
    /// The time at which the last member of that rebalance had received its assignment.
    last_assigned: Instant,
}

/// Fails unless a response has no error or the `expected` one: with any other, the figures would not be comparable.
fn check(what: &str, code: i16, expected: ErrorCode) -> Result<(), LoadError> {
    if code == 0 || code == expected.code() { Ok(()) } else { Err(LoadError::Refused { what: what.to_owned(), code }) }
}

/// Returns the id of a group. The two protocols use different groups, because groups of an earlier run with the other
/// protocol may still have members.
fn group_id(protocol: Protocol, number: usize) -> String {
    let protocol = if protocol == Protocol::Classic { "classic" } else { "consumer" };
    format!("bench-{protocol}-{number}")
}

impl Members {
    /// Creates the groups of the workload, `lanes` at a time.
    pub(super) fn create(workload: &GroupsWorkload) -> Result<Self, LoadError> {
        let lanes = workload.lanes.min(workload.groups);
        let options = workload.connection();
        let open = |_| Connection::open(&workload.bootstrap_server, &options);
        let connections = (0..lanes * workload.members).map(open).collect::<Result<Vec<_>, _>>()?;
        let mut members = Self {
            protocol: workload.protocol,
            topics: [workload.topic.clone()],
            partitions: workload.partitions,
            connections,
            members: Vec::with_capacity(workload.groups * workload.members),
            next: 0,
            rebalanced: 0,
            last_join: Instant::now(),
            last_assigned: Instant::now(),
        };
        let groups: Vec<usize> = (0..workload.groups).collect();
        for some in groups.chunks(lanes) {
            let first = members.members.len();
            for (lane, group) in some.iter().enumerate() {
                for k in 0..workload.members {
                    let id = match workload.protocol {
                        Protocol::Classic => String::new(),
                        Protocol::Consumer => format!("{group:010}-{k:010}-"),
                    };
                    let connection = lane * workload.members + k;
                    let member = Member::new(&group_id(workload.protocol, *group), id);
                    members.members.push(Seat { member, connection, owned: Vec::new() });
                }
            }
            match workload.protocol {
                Protocol::Classic => {
                    members.join(first, None)?;
                    let joined = members.join(first, None)?;
                    members.sync(first, &joined)?;
                }
                Protocol::Consumer => members.heartbeat_until_assigned(first, some.len())?,
            }
        }
        Ok(members)
    }

    pub(super) fn count(&self) -> usize {
        self.members.len()
    }

    /// Returns the number of heartbeats whose response demanded a rebalance, or contained another epoch or assignment.
    pub(super) fn rebalanced(&self) -> u64 {
        self.rebalanced
    }

    /// Sends JoinGroup for all members from index `first` on, and returns the responses. Members without an id get one. Other
    /// `user_data` than before changes the subscriptions, which makes the coordinator rebalance.
    fn join(&mut self, first: usize, user_data: Option<&[u8]>) -> Result<Vec<JoinGroupResponse>, LoadError> {
        let subscription = subscription(&self.topics, user_data);
        for Seat { member, connection, .. } in &self.members[first..] {
            self.connections[*connection].send(&member.join(subscription.clone(), SESSION_MS, REBALANCE_MS), JOIN)?;
        }
        self.last_join = Instant::now();
        let receive = |Seat { member, connection, .. }: &mut Seat| {
            let response: JoinGroupResponse = self.connections[*connection].receive(JOIN)?;
            if member.joined(&response) != Ok(Membership::Member) {
                check("JoinGroup", response.error_code, ErrorCode::MemberIdRequired)?;
            }
            Ok(response)
        };
        self.members[first..].iter_mut().map(receive).collect()
    }

    /// Sends SyncGroup for all members from index `first` on, and waits for the responses.
    fn sync(&mut self, first: usize, joined: &[JoinGroupResponse]) -> Result<(), LoadError> {
        for (Seat { member, connection, .. }, joined) in self.members[first..].iter().zip(joined) {
            self.connections[*connection].send(&member.sync(joined, |_| Ok::<_, LoadError>(self.partitions))?, SYNC)?;
        }
        for seat in &self.members[first..] {
            let response: SyncGroupResponse = self.connections[seat.connection].receive(SYNC)?;
            check("SyncGroup", response.error_code, ErrorCode::None)?;
        }
        self.last_assigned = Instant::now();
        Ok(())
    }

    fn send_heartbeat(&self, i: usize, full: bool) -> Result<(), LoadError> {
        let Seat { member, connection, owned } = &self.members[i];
        let connection = &self.connections[*connection];
        match self.protocol {
            Protocol::Classic => connection.send(&member.heartbeat(), HEARTBEAT),
            Protocol::Consumer if full => {
                let owned = owned.iter().map(|topic| (topic.topic_id, topic.partitions.clone()));
                connection.send(&member.full_consumer_heartbeat(&self.topics, owned, REBALANCE_MS), CONSUMER_HEARTBEAT)
            }
            Protocol::Consumer => connection.send(&member.consumer_heartbeat(), CONSUMER_HEARTBEAT),
        }
    }

    /// Receives the response to a heartbeat. Returns true if it demands a rebalance, or contains another epoch or assignment.
    fn receive_heartbeat(&mut self, i: usize) -> Result<bool, LoadError> {
        let Seat { member, connection, owned } = &mut self.members[i];
        let connection = &self.connections[*connection];
        if self.protocol == Protocol::Classic {
            let HeartbeatResponse { error_code, .. } = connection.receive(HEARTBEAT)?;
            return check("Heartbeat", error_code, ErrorCode::RebalanceInProgress).map(|()| error_code != 0);
        }
        let response: ConsumerGroupHeartbeatResponse = connection.receive(CONSUMER_HEARTBEAT)?;
        let mut moved = response.member_epoch != member.epoch();
        if member.advanced(response.error_code, response.member_epoch) != Ok(Membership::Member) {
            check("ConsumerGroupHeartbeat", response.error_code, ErrorCode::None)?;
        }
        if let Some(assignment) = response.assignment {
            moved |= assignment.topic_partitions != *owned;
            *owned = assignment.topic_partitions;
        }
        Ok(moved)
    }

    /// Sends a heartbeat of each of the next `burst` members, and records their latencies.
    pub(super) fn heartbeats(&mut self, burst: usize, histogram: &mut Histogram<u64>) -> Result<(), LoadError> {
        let turn: Vec<usize> = (0..burst).map(|k| (self.next + k) % self.members.len()).collect();
        self.next = (self.next + burst) % self.members.len();
        let mut sent = Vec::with_capacity(burst);
        for i in turn {
            self.send_heartbeat(i, false)?;
            sent.push((i, Instant::now()));
        }
        for (i, at) in sent {
            self.rebalanced += u64::from(self.receive_heartbeat(i)?);
            histogram.saturating_record(u64::try_from(at.elapsed().as_nanos()).unwrap_or(u64::MAX));
        }
        Ok(())
    }

    /// Sends heartbeats of the consumer protocol for all members from index `first` on, until all partitions are
    /// assigned and no assignment changes.
    fn heartbeat_until_assigned(&mut self, first: usize, groups: usize) -> Result<(), LoadError> {
        for round in 0..ROUNDS_MAX {
            (first..self.members.len()).try_for_each(|i| self.send_heartbeat(i, true))?;
            if round == 0 {
                self.last_join = Instant::now();
            }
            let mut moved = false;
            for i in first..self.members.len() {
                moved |= self.receive_heartbeat(i)?;
            }
            let had: usize = self.members[first..].iter().flat_map(|m| &m.owned).map(|t| t.partitions.len()).sum();
            if !moved && had == groups * self.partitions as usize {
                self.last_assigned = Instant::now();
                return Ok(());
            }
        }
        Err(LoadError::Workload(format!(
            "groups did not finish their rebalance within {ROUNDS_MAX} rounds of heartbeats"
        )))
    }

    /// Returns the time from the last join to the last assignment of a rebalance. With the classic protocol, this is a
    /// new rebalance, which the function starts; with the consumer protocol, it is the rebalance that created the
    /// group.
    pub(super) fn rebalance(&mut self) -> Result<Duration, LoadError> {
        if self.protocol == Protocol::Classic {
            let joined = self.join(0, Some(&[7]))?;
            self.sync(0, &joined)?;
        }
        Ok(self.last_assigned - self.last_join)
    }
}
