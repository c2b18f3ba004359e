//! Members of one consumer group. They join, share partitions, commit and fetch offsets, leave, crash and come back, while
//! the broker may crash at any time.
//!
//! | rule | checked by |
//! | --- | --- |
//! | a committed offset is never lost and never decreases | [`GroupOracle::fetched`] |
//! | only committed offsets are fetched | `fetched` |
//! | a partition has only one owner in a generation | [`GroupOracle::assigned`] |
//! | a partition that a member works on is not reassigned, unless the member was silent for too long | [`GroupOracle::take`] |
//!
//! A member uses the classic protocol or that of KIP-848 (`consumer_member`). It may come back with the other one, so that
//! the group has members of both kinds. In some runs it is a Streams group instead (`streams_member`).
//!
//! If the offsets have several replicas, a coordinator that is cut off from the others may answer its members until it
//! learns that there is another one. What it says does not count.

use crate::admin;
use crate::client::{Connection, Lost};
use crate::group_oracle::{GroupOracle, SILENT_MAX};
use crate::links::{Coordinates, find_coordinator};
use crate::nemesis::CLOCK_SPEED_MAX;
use crate::producer::REQUEST_TIMEOUT;
use crate::world::{World, fail};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use coreline_formats::error_code::ErrorCode;
use coreline_io::Monotonic;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    CreateTopicsRequest, GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

/// The topic whose partitions the group shares. It has no records.
pub(crate) const TOPIC: &str = "shared-by-group";
const PARTITIONS: i32 = 5;
const GROUP: &str = "group";
pub(crate) const SESSION_MS: i32 = 6000;
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// After the last fault, each member commits this many times and leaves.
const LAST_COMMITS: u32 = 3;

pub(crate) fn text(s: &str) -> StrBytes {
    StrBytes::from_string(s.to_owned())
}

pub(crate) fn group_id() -> GroupId {
    GroupId(text(GROUP))
}

pub(crate) fn topic_name() -> TopicName {
    TopicName(text(TOPIC))
}

/// Why a member cannot continue, and what it does next.
pub(crate) enum Setback {
    /// The connection was lost: connect again.
    Lost,
    /// Join again; with `true` as a new member.
    Rejoin(bool),
}

impl From<Lost> for Setback {
    fn from(Lost: Lost) -> Self {
        Self::Lost
    }
}

/// Returns `rebalance.timeout.ms`: the longest time that a JoinGroup waits for other members. It is over early if the
/// coordinator's clock is too fast.
pub(crate) fn rebalance_ms(world: &World) -> i32 {
    let ms = SILENT_MAX.as_millis() as i32;
    if world.is_cluster() { ms * CLOCK_SPEED_MAX as i32 / 1000 } else { ms }
}

/// A member of the group.
pub(crate) struct Member {
    pub(crate) world: Rc<World>,
    pub(crate) oracle: Rc<RefCell<GroupOracle>>,
    pub(crate) name: String,
    pub(crate) rng: SimRng,
    pub(crate) plan: GroupPlan,
    /// The member uses the protocol of KIP-848, or that of Kafka Streams.
    consumer: bool,
    /// The member id: from the coordinator, or with KIP-848 from the member.
    pub(crate) id: StrBytes,
    /// KIP-848: the member epoch.
    pub(crate) epoch: i32,
    /// KIP-848: the topic's id, once it is known.
    pub(crate) topic: Uuid,
    /// KIP-848: the assigned partitions and their positions.
    pub(crate) positions: BTreeMap<i32, i64>,
    commits_left: u32,
}

/// The protocols that the members use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupPlan {
    Classic,
    Consumer,
    /// Each new member chooses one at random.
    Mixed,
    /// The protocol of Kafka Streams, with one task for each partition.
    Streams,
}

/// Starts `count` members; `spawn` runs their tasks.
pub(crate) fn start(
    world: &Rc<World>,
    oracle: &Rc<RefCell<GroupOracle>>,
    count: usize,
    mut spawn: impl FnMut(futures_util::future::LocalBoxFuture<'static, ()>),
) {
    for number in 0..count {
        let name = format!("member-{number}");
        world.doing(&name, "starting");
        spawn(Box::pin(Member::new(world, oracle, name).run()));
    }
}

/// Checks the committed offsets once more, after all members have left.
pub(crate) async fn last_fetch(world: Rc<World>, oracle: Rc<RefCell<GroupOracle>>) {
    let member = Member::new(&world, &oracle, "last-fetch".to_owned());
    let partitions: Vec<i32> = (0..PARTITIONS).collect();
    loop {
        if let Ok(connection) = Connection::open(&world, &member.name).await
            && let Ok(Ok(coordinator)) = find_coordinator(&world, &connection, Coordinates::Group, GROUP).await
            && let Ok(connection) = Connection::open_to(&world, &member.name, coordinator).await
            && member.fetch(&connection, &partitions).await.is_ok()
        {
            return world.done(&member.name);
        }
        world.client.sleep(Duration::from_millis(5)).await;
    }
}

impl Member {
    fn new(world: &Rc<World>, oracle: &Rc<RefCell<GroupOracle>>, name: String) -> Self {
        Self {
            world: world.clone(),
            oracle: oracle.clone(),
            name,
            rng: world.rng(),
            plan: world.scenario.group_plan,
            consumer: false,
            id: StrBytes::default(),
            epoch: 0,
            topic: Uuid::nil(),
            positions: BTreeMap::new(),
            commits_left: LAST_COMMITS,
        }
    }

    async fn run(mut self) {
        self.reset();
        loop {
            if let Ok(connection) = Connection::open(&self.world, &self.name).await {
                match self.live(&connection).await {
                    Ok(()) => break,
                    Err(Setback::Rejoin(true)) => self.reset(),
                    Err(Setback::Lost | Setback::Rejoin(false)) => {}
                }
            }
            self.world.client.sleep(Duration::from_micros(1000 + self.rng.below(30_000))).await;
        }
        self.world.done(&self.name);
    }

    /// Becomes a new member without partitions.
    fn reset(&mut self) {
        self.oracle.borrow_mut().keep(&self.name, &[]);
        self.consumer = match self.plan {
            GroupPlan::Classic => false,
            GroupPlan::Consumer | GroupPlan::Streams => true,
            GroupPlan::Mixed => self.rng.one_in(2),
        };
        let id = format!("{}-{}", self.name, self.rng.below(1 << 40));
        self.id = if self.consumer { StrBytes::from_string(id) } else { StrBytes::default() };
        (self.epoch, self.positions) = (0, BTreeMap::new());
    }

    /// Works as a member on one connection. Returns `Ok` when the member has left the group for good.
    async fn live(&mut self, connection: &Connection) -> Result<(), Setback> {
        self.world.doing(&self.name, "creating the topic, looking for the coordinator");
        let topic = CreatableTopic::default().with_name(topic_name()).with_num_partitions(PARTITIONS);
        let topic = topic.with_replication_factor(self.world.replicas());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
        let created = connection.call(5, &request, REQUEST_TIMEOUT).await?;
        match ErrorCode::from_code(created.topics[0].error_code) {
            Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => {}
            _ => return Err(Setback::Lost),
        }
        let Ok(coordinator) = find_coordinator(&self.world, connection, Coordinates::Group, GROUP).await? else {
            return Err(Setback::Lost);
        };
        let other;
        let connection = if coordinator == connection.server {
            connection
        } else {
            other = Connection::open_to(&self.world, &self.name, coordinator).await?;
            &other
        };
        if self.plan == GroupPlan::Streams {
            admin::raise_levels(&self.world).await.map_err(|_| Lost)?;
        }
        if self.consumer {
            return self.live_with_epochs(connection).await;
        }
        loop {
            let joined = self.join(connection).await?;
            let partitions = self.sync(connection, &joined).await?;
            match self.work(connection, joined.generation_id, &partitions).await {
                Ok(()) => break,
                Err(Setback::Rejoin(false)) => {}
                Err(setback) => return Err(setback),
            }
        }
        self.world.doing(&self.name, "leaving");
        self.oracle.borrow_mut().keep(&self.name, &[]);
        let identity = MemberIdentity::default().with_member_id(self.id.clone());
        let request = LeaveGroupRequest::default().with_group_id(group_id()).with_members(vec![identity]);
        connection.call(4, &request, REQUEST_TIMEOUT).await?;
        Ok(())
    }

    /// Decides by an error code whether and how the member continues.
    pub(crate) fn judge(&self, what: &str, code: i16) -> Result<(), Setback> {
        use ErrorCode as E;
        let code = E::from_code(code);
        self.world.trace(|| format!("{}: {what}: {code:?}", self.name));
        match code {
            Some(E::None) => Ok(()),
            Some(E::RebalanceInProgress | E::MemberIdRequired | E::StaleMemberEpoch) => Err(Setback::Rejoin(false)),
            // GroupIdNotFound: the group has no members any more, because all were silent for too long, and no offsets.
            Some(E::UnknownMemberId | E::IllegalGeneration | E::FencedMemberEpoch | E::GroupIdNotFound) => {
                Err(Setback::Rejoin(true))
            }
            Some(
                E::CoordinatorLoadInProgress | E::CoordinatorNotAvailable | E::NotCoordinator | E::KafkaStorageError,
            ) => Err(Setback::Lost),
            // The coordinator may not know the topic yet, or the feature level.
            Some(E::UnknownTopicOrPartition) if self.world.is_cluster() => Err(Setback::Lost),
            Some(E::UnsupportedVersion) if self.world.is_cluster() && self.plan == GroupPlan::Streams => {
                Err(Setback::Lost)
            }
            _ => fail(format!("{}: {what}: {code:?}", self.name)),
        }
    }

    async fn join(&mut self, connection: &Connection) -> Result<JoinGroupResponse, Setback> {
        loop {
            self.world.doing(&self.name, format!("joining as {:?}", self.id));
            // A member that joins gives up its partitions.
            self.oracle.borrow_mut().keep(&self.name, &[]);
            let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
            let request = JoinGroupRequest::default()
                .with_group_id(group_id())
                .with_session_timeout_ms(SESSION_MS)
                .with_rebalance_timeout_ms(rebalance_ms(&self.world))
                .with_member_id(self.id.clone())
                .with_protocol_type(text("consumer"))
                .with_protocols(vec![protocol.with_metadata(subscription())]);
            let answer = connection.call(7, &request, JOIN_TIMEOUT).await?;
            if answer.error_code == ErrorCode::MemberIdRequired.code() {
                self.id = answer.member_id;
                continue;
            }
            self.judge("join", answer.error_code)?;
            self.id = answer.member_id.clone();
            return Ok(answer);
        }
    }

    /// Sends SyncGroup and returns the partitions of this member. The leader also sends the assignment of all members.
    async fn sync(&mut self, connection: &Connection, joined: &JoinGroupResponse) -> Result<Vec<i32>, Setback> {
        self.world.doing(&self.name, format!("syncing generation {}", joined.generation_id));
        let count = joined.members.len();
        let assignments = joined.members.iter().enumerate().map(|(place, member)| {
            let partitions: Vec<i32> = (0..PARTITIONS).filter(|p| *p as usize % count == place).collect();
            let assignment = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
            assignment.with_assignment(assignment_bytes(&partitions))
        });
        let request = SyncGroupRequest::default()
            .with_group_id(group_id())
            .with_generation_id(joined.generation_id)
            .with_member_id(self.id.clone())
            .with_assignments(assignments.collect());
        let sent_at = self.world.handle.now();
        let answer = connection.call(3, &request, JOIN_TIMEOUT).await?;
        self.judge("sync", answer.error_code)?;
        let Some(partitions) = assigned(answer.assignment.clone()) else {
            fail(format!("{}: cannot decode the assignment {:?}", self.name, answer.assignment))
        };
        self.world.trace(|| format!("{} owns {partitions:?} in generation {}", self.name, joined.generation_id));
        let mut oracle = self.oracle.borrow_mut();
        // With both protocols, the group may start again at its first generation.
        if self.plan == GroupPlan::Classic {
            self.world.check(oracle.assigned(joined.generation_id, &self.id, &partitions));
        }
        let taken = oracle.take(&self.name, &partitions, sent_at, self.world.handle.now());
        drop(oracle);
        self.check_taken(taken, sent_at)?;
        Ok(partitions)
    }

    /// Checks that nobody else works on partitions that this member has got.
    pub(crate) fn check_taken(&self, taken: Result<(), String>, sent_at: Monotonic) -> Result<(), Setback> {
        // The other member may have got them from the replaced coordinator.
        if taken.is_err() && self.world.may_be_stale(self.world.handle.now().since(sent_at) + SILENT_MAX) {
            return Err(Setback::Lost);
        }
        self.world.check(taken);
        Ok(())
    }

    /// Notes that the coordinator has accepted a request that was sent at this time.
    pub(crate) fn confirm(&self, sent_at: Monotonic) {
        if !self.world.may_be_stale(self.world.handle.now().since(sent_at)) {
            self.oracle.borrow_mut().confirm(&self.name, sent_at);
        }
    }

    /// Commits increasing offsets until the member stops or the group rebalances.
    async fn work(&mut self, connection: &Connection, generation: i32, partitions: &[i32]) -> Result<(), Setback> {
        let mut positions = self.fetch(connection, partitions).await?;
        loop {
            self.world.doing(&self.name, format!("working in generation {generation} at {positions:?}"));
            self.world.client.sleep(Duration::from_micros(self.rng.below(20_000))).await;
            let request = HeartbeatRequest::default().with_group_id(group_id()).with_generation_id(generation);
            let request = request.with_member_id(self.id.clone());
            let sent_at = self.world.handle.now();
            let answer = connection.call(3, &request, REQUEST_TIMEOUT).await?;
            let rebalance = answer.error_code == ErrorCode::RebalanceInProgress.code();
            if !rebalance {
                self.judge("heartbeat", answer.error_code)?;
                self.confirm(sent_at);
            }
            for position in positions.values_mut() {
                *position += 1 + self.rng.below(3) as i64;
            }
            if !positions.is_empty() {
                self.commit(connection, generation, &positions).await?;
            }
            if rebalance {
                return Err(Setback::Rejoin(false));
            }
            if self.rng.one_in(4) && !positions.is_empty() {
                positions = self.fetch(connection, partitions).await?;
            }
            if self.should_leave()? {
                return Ok(());
            }
        }
    }

    /// Returns true some time after the last fault: the member then leaves. Sometimes returns an error: the member then
    /// disappears without leaving, and others get its partitions after its session timeout.
    pub(crate) fn should_leave(&mut self) -> Result<bool, Setback> {
        if self.world.finishing.get() {
            self.commits_left = self.commits_left.saturating_sub(1);
            return Ok(self.commits_left == 0);
        }
        if self.rng.one_in(40) { Err(Setback::Rejoin(true)) } else { Ok(false) }
    }

    pub(crate) async fn commit(
        &self,
        connection: &Connection,
        generation: i32,
        positions: &BTreeMap<i32, i64>,
    ) -> Result<(), Setback> {
        let partitions = positions.iter().map(|(partition, offset)| {
            self.oracle.borrow_mut().trying(*partition, *offset);
            let partition = OffsetCommitRequestPartition::default().with_partition_index(*partition);
            partition.with_committed_offset(*offset).with_committed_metadata(Some(text("")))
        });
        let topic = OffsetCommitRequestTopic::default().with_name(topic_name()).with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id())
            .with_generation_id_or_member_epoch(generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        let answer = connection.call(9, &request, REQUEST_TIMEOUT).await?;
        for partition in &answer.topics[0].partitions {
            self.judge("commit", partition.error_code)?;
            let index = partition.partition_index;
            self.oracle.borrow_mut().known(index, positions[&index]);
        }
        Ok(())
    }

    pub(crate) async fn fetch(
        &self,
        connection: &Connection,
        partitions: &[i32],
    ) -> Result<BTreeMap<i32, i64>, Setback> {
        self.world.doing(&self.name, "fetching offsets");
        let floors: BTreeMap<i32, i64> = partitions.iter().map(|p| (*p, self.oracle.borrow().floor(*p))).collect();
        let topic = OffsetFetchRequestTopics::default().with_name(topic_name());
        let topic = topic.with_partition_indexes(partitions.to_vec());
        let group = OffsetFetchRequestGroup::default().with_group_id(group_id()).with_topics(Some(vec![topic]));
        let request = OffsetFetchRequest::default().with_groups(vec![group]).with_topics(Some(Vec::new()));
        let sent_at = self.world.handle.now();
        let answer = connection.call(8, &request, REQUEST_TIMEOUT).await?;
        let Some(group) = answer.groups.first() else { fail("an answer to OffsetFetch without its group") };
        self.judge("offset fetch", group.error_code)?;
        let mut found = BTreeMap::new();
        for partition in group.topics.iter().flat_map(|t| &t.partitions) {
            self.judge("offset fetch", partition.error_code)?;
            let (index, offset) = (partition.partition_index, partition.committed_offset);
            if offset < floors[&index] && self.world.may_be_stale(self.world.handle.now().since(sent_at)) {
                return Err(Setback::Lost);
            }
            let fetched = self.oracle.borrow_mut().fetched(index, floors[&index], offset);
            self.world.check(fetched);
            found.insert(index, offset);
        }
        Ok(found)
    }
}

/// Returns the subscription of a classic member, in the format of Kafka's clients.
fn subscription() -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(1);
    put_topic(&mut bytes);
    bytes.put_i32(-1);
    bytes.freeze()
}

/// Returns the assignment of a classic member, in the format of Kafka's clients.
fn assignment_bytes(partitions: &[i32]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(1);
    put_topic(&mut bytes);
    bytes.put_i32(partitions.len() as i32);
    partitions.iter().for_each(|p| bytes.put_i32(*p));
    bytes.put_i32(-1);
    bytes.freeze()
}

fn put_topic(bytes: &mut BytesMut) {
    bytes.put_i16(TOPIC.len() as i16);
    bytes.put_slice(TOPIC.as_bytes());
}

/// Returns the partitions of an assignment; `None` if it cannot be decoded.
fn assigned(mut bytes: Bytes) -> Option<Vec<i32>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    let _version = bytes.try_get_i16().ok()?;
    let mut all = Vec::new();
    for _ in 0..bytes.try_get_i32().ok()? {
        let name = usize::try_from(bytes.try_get_i16().ok()?).ok().filter(|len| *len <= bytes.remaining())?;
        if bytes.split_to(name) != TOPIC.as_bytes() {
            return None;
        }
        for _ in 0..bytes.try_get_i32().ok()? {
            all.push(bytes.try_get_i32().ok()?);
        }
    }
    Some(all)
}
