//! A consumer without a group: long polls, with and without fetch sessions, at the end of logs and far behind it. In a
//! cluster it reads from one server after another, also from followers.

use crate::auditor::EARLIEST;
use crate::client::{Connection, Lost};
use crate::cluster::node_id;
use crate::links::Links;
use crate::oracle::PartitionNumber;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, ReadBatch};
use crate::replicas::{CONSUMER, TOOL, has_exact_ends, list_offset};
use crate::topics::ServerNumber;
use crate::world::{Teller, World, fail, server_name};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

/// The first version of Fetch that followers answer (KIP-392).
const FROM_FOLLOWERS: u64 = 11;

/// The consumer's position in a partition.
#[derive(Debug)]
struct Position {
    topic: String,
    id: Uuid,
    index: i32,
    partition: PartitionNumber,
    /// The topic was deleted.
    dead: bool,
    /// The server to which the consumer is connected answers for the partition.
    here: bool,
    /// The leader epoch that the consumer knows.
    leader_epoch: i32,
    next: i64,
    /// The fetch offset in the broker's fetch session, if the session has the partition.
    told: Option<i64>,
    /// The high watermark of the last answer.
    end: Option<i64>,
    /// When the current request was sent: the least high watermark and log start offset of its answer.
    floor: (i64, i64),
    /// When the current request was sent: the end of the committed records if the server was the leader, or else 0.
    leader_floor: i64,
    /// When the current request was sent: the number of checks of the oracle.
    asked_at: u64,
    /// When the current request was sent: the partition epoch, if the server was in the ISR.
    in_sync_at: Option<i32>,
    /// The position is before the log start offset, which must be looked up.
    lost: bool,
    /// A replica has refused the position as out of range, which has yet to be checked.
    is_doubted: bool,
    /// The partition is part of the current request, directly or by the session.
    asked: bool,
}

/// When a consumer stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// At the end of the logs, after the last fault.
    Finished,
    /// At the end of the logs. Only for use after all producers have stopped.
    End,
}

pub(crate) struct Consumer {
    world: Rc<World>,
    name: String,
    rng: SimRng,
    positions: Vec<Position>,
    until: Until,
    /// The consumer has decided for all partitions below this number whether to read them.
    considered: PartitionNumber,
    by_id: bool,
    sessions: bool,
    session: (i32, i32),
    links: Links,
    server: ServerNumber,
    teller: Teller,
    /// It also reads partitions of which the server is a follower.
    from_followers: bool,
    /// In a cluster: the number of answers after which it is another server's turn.
    answers_left: u64,
}

impl Consumer {
    /// Creates a consumer of some of the partitions that the oracle knows, or with [`Until::End`] of all.
    pub(crate) fn new(world: &Rc<World>, name: &str, until: Until) -> Self {
        let rng = world.rng();
        world.doing(name, "starting");
        Self {
            world: world.clone(),
            name: name.to_owned(),
            rng,
            positions: Vec::new(),
            until,
            considered: 0,
            by_id: false,
            sessions: false,
            session: (0, 0),
            links: Links::new(world, name),
            server: 0,
            teller: (0, 0),
            from_followers: false,
            answers_left: 0,
        }
    }

    /// Adds new partitions and marks those of deleted topics.
    fn update_partitions(&mut self) {
        let oracle = self.world.oracle.borrow();
        for partition in self.considered..oracle.partitions() {
            let life = oracle.life_of(partition);
            let wanted = self.until == Until::End || self.positions.is_empty() || self.rng.one_in(2);
            if !wanted || life.is_gone() {
                continue;
            }
            self.positions.push(Position {
                topic: life.name.clone(),
                id: life.id,
                index: oracle.index_of(partition),
                partition,
                dead: false,
                here: !self.world.is_cluster(),
                leader_epoch: -1,
                next: oracle.start(partition).0,
                told: None,
                end: None,
                floor: (0, 0),
                leader_floor: 0,
                asked_at: 0,
                in_sync_at: None,
                lost: false,
                is_doubted: false,
                asked: false,
            });
        }
        self.considered = oracle.partitions();
        for position in &mut self.positions {
            position.dead |= oracle.life_of(position.partition).is_gone();
        }
    }

    /// Reads until the consumer stops. Returns its positions.
    pub(crate) async fn run(mut self) -> Vec<(PartitionNumber, i64)> {
        loop {
            if let Ok(connection) = self.connect().await {
                (self.server, self.teller) = (connection.server, self.world.teller(connection.server));
                self.update_partitions();
                self.new_session();
                if self.read(&connection).await == Ok(()) {
                    break;
                }
            }
            self.links.lost();
            self.world.doing(&self.name, "connecting again");
            self.world.client.sleep(Duration::from_micros(self.rng.below(20_000))).await;
        }
        self.world.done(&self.name);
        self.positions.iter().filter(|p| !p.dead).map(|p| (p.partition, p.next)).collect()
    }

    /// Connects: in a cluster, to the leader of a partition that is not read to its end, if there is one, or sometimes
    /// to one of its followers.
    async fn connect(&mut self) -> Result<Connection, Lost> {
        if !self.world.is_cluster() {
            return Connection::open(&self.world, &self.name).await;
        }
        self.update_partitions();
        let alive = |at: &usize| !self.positions[*at].dead;
        let mut wanted: Vec<usize> = (0..self.positions.len()).filter(alive).collect();
        if wanted.iter().any(|at| self.is_behind(&self.positions[*at])) {
            wanted.retain(|at| self.is_behind(&self.positions[*at]));
        }
        if wanted.is_empty() {
            return Connection::open(&self.world, &self.name).await;
        }
        let next = &self.positions[wanted[self.rng.index(wanted.len())]];
        let mut server = self.links.leader(&next.topic, next.index).await?;
        self.from_followers = self.world.is_replicated() && self.rng.one_in(4);
        if self.from_followers {
            let replicas = self.links.known_replicas(&next.topic, next.index);
            server = replicas[self.rng.index(replicas.len())];
        }
        for position in self.positions.iter_mut().filter(|position| !position.dead) {
            let (topic, index) = (&position.topic, position.index);
            let is_follower = self.from_followers && self.links.known_replicas(topic, index).contains(&server);
            position.here = is_follower || self.links.known_leader(topic, index) == Some(server);
            position.leader_epoch = self.links.known_epoch(topic, index);
        }
        self.answers_left = 1 + self.rng.below(20);
        Connection::open_to(&self.world, &self.name, server).await
    }

    fn is_behind(&self, position: &Position) -> bool {
        let committed = self.world.oracle.borrow().committed_end(position.partition);
        !position.dead && (position.end != Some(position.next) || position.next < committed)
    }

    /// Returns true if the consumer should read from another server of the cluster.
    fn should_move_on(&mut self) -> bool {
        self.answers_left = self.answers_left.saturating_sub(1);
        let is_behind = |here: bool| self.positions.iter().any(|p| p.here == here && self.is_behind(p));
        self.world.is_cluster() && (self.answers_left == 0 || (is_behind(false) && !is_behind(true)))
    }

    fn new_session(&mut self) {
        self.session = (0, 0);
        self.positions.iter_mut().for_each(|p| p.told = None);
        let oracle = self.world.oracle.borrow();
        // Use topic ids if a name may come to mean another topic.
        let needs_id = |p: &Position| !p.dead && self.world.needs_id(oracle.life_of(p.partition));
        let by_id = self.positions.iter().any(needs_id);
        (self.by_id, self.sessions) = (by_id || self.rng.one_in(2), self.rng.one_in(2));
    }

    fn at_the_end(&self) -> bool {
        let finished = self.until == Until::End || self.world.finishing.get();
        finished
            && self
                .positions
                .iter()
                .filter(|p| !p.dead)
                .all(|p| p.end == Some(p.next) && p.next >= self.world.oracle.borrow().committed_end(p.partition))
    }

    /// Reads from one server. Returns `Ok` at the end of all logs.
    async fn read(&mut self, connection: &Connection) -> Result<(), Lost> {
        loop {
            if self.considered < self.world.oracle.borrow().partitions() {
                self.update_partitions();
                self.new_session();
            }
            if self.at_the_end() {
                return Ok(());
            }
            let behind: Vec<_> = self.positions.iter().filter(|p| !p.dead && p.end != Some(p.next)).collect();
            let from = server_name(self.server);
            self.world.doing(&self.name, format!("fetching from {from}; not at the end: {behind:?}"));
            let request = self.request();
            let least = if self.from_followers { FROM_FOLLOWERS } else { 7 };
            let version = if self.by_id { 13 + self.rng.below(5) } else { least + self.rng.below(13 - least) };
            let answer = connection.call(version as i16, &request, REQUEST_TIMEOUT).await?;
            let answered = self.answered(&answer);
            self.check_refusals(connection).await?;
            answered?;
            for at in 0..self.positions.len() {
                if self.positions[at].lost && !self.positions[at].dead {
                    self.find_start(connection, at).await?;
                }
            }
            if self.should_move_on() {
                return Err(Lost);
            }
            if self.rng.one_in(4) {
                self.world.client.sleep(Duration::from_micros(self.rng.below(5000))).await;
            }
            if self.until == Until::Finished && !self.world.finishing.get() && self.rng.one_in(20) {
                self.seek_back();
            }
        }
    }

    /// Fails if a replica that is in sync has refused a position although it has the record.
    async fn check_refusals(&mut self, connection: &Connection) -> Result<(), Lost> {
        let take = |position: &mut Position| std::mem::take(&mut position.is_doubted);
        let doubted = Vec::from_iter(self.positions.iter_mut().map(take));
        for (position, _) in self.positions.iter().zip(doubted).filter(|(_, is_doubted)| *is_doubted) {
            let has_record =
                |found: &ListOffsetsPartitionResponse| found.error_code == 0 && found.offset <= position.next;
            // Only the leader of a tiered partition knows where its whole log starts.
            let (local, whole) =
                (earliest(connection, position, TOOL).await?, earliest(connection, position, CONSUMER).await?);
            let is_follower = whole.error_code == ErrorCode::NotLeaderOrFollower.code();
            if has_record(if is_follower { &local } else { &whole })
                && has_stayed_in_sync(&self.world, self.server, position)
                && self.world.oracle.borrow().life_of(position.partition).is_there()
            {
                let (name, Position { topic, index, next, .. }) = (&self.name, position);
                fail(format!(
                    "{name}: {topic}-{index}: {next} was out of range, but the replica has {local:?} of {whole:?}"
                ));
            }
        }
        Ok(())
    }

    /// Moves a position that was out of range to the log start offset.
    async fn find_start(&mut self, connection: &Connection, at: usize) -> Result<(), Lost> {
        let position = &self.positions[at];
        let floor = self.world.oracle.borrow().floor(position.partition, self.teller).1;
        let found = earliest(connection, position, CONSUMER).await?;
        let mut oracle = self.world.oracle.borrow_mut();
        let position = &mut self.positions[at];
        if found.error_code != 0 || !oracle.life_of(position.partition).is_there() {
            self.links.heed(found.error_code);
            return Err(Lost);
        }
        let seen = oracle.start_seen(position.partition, floor, found.offset, self.world.broker_ms_max());
        self.world.check(seen);
        if found.offset <= position.next && !self.world.is_replicated() {
            let (topic, index, next) = (&position.topic, position.index, position.next);
            fail(format!(
                "{}: {topic}-{index}: {next} was out of range, but the log begins at {}",
                self.name, found.offset
            ));
        }
        // Another replica may still have the records.
        (position.next, position.lost) = (found.offset.max(position.next), false);
        Ok(())
    }

    /// Moves a random position back: the records must still be there.
    fn seek_back(&mut self) {
        if self.positions.is_empty() {
            return;
        }
        let at = self.rng.index(self.positions.len());
        let position = &mut self.positions[at];
        let start = self.world.oracle.borrow().start(position.partition).0;
        position.next = start + self.rng.below((position.next - start).max(0) as u64 + 1) as i64;
    }

    fn request(&mut self) -> FetchRequest {
        let mut topics: Vec<FetchTopic> = Vec::new();
        let mut forgotten: Vec<ForgottenTopic> = Vec::new();
        let oracle = self.world.oracle.borrow();
        let incremental = self.session.0 != 0;
        for position in &mut self.positions {
            position.dead |= oracle.life_of(position.partition).is_gone();
            // Leave out partitions of deleted topics and of other servers. Sometimes leave out more, as a client that pauses
            // them.
            let left_out = position.dead || !position.here || (incremental && self.rng.one_in(30));
            let name = TopicName(StrBytes::from_string(position.topic.clone()));
            position.asked = !left_out;
            if left_out {
                if position.told.take().is_some() && incremental {
                    let topic = ForgottenTopic::default().with_partitions(vec![position.index]);
                    forgotten.push(if self.by_id { topic.with_topic_id(position.id) } else { topic.with_topic(name) });
                }
                continue;
            }
            position.asked_at = oracle.checks();
            position.in_sync_at = in_sync_at(&self.world, self.server, position);
            position.floor = oracle.floor(position.partition, self.teller);
            let leads = leads_in_known_epoch(&self.world, self.server, position);
            position.leader_floor = if leads { oracle.committed_end(position.partition) } else { 0 };
            if incremental && position.told == Some(position.next) {
                continue;
            }
            position.told = Some(position.next);
            let wanted = FetchPartition::default()
                .with_partition(position.index)
                .with_fetch_offset(position.next)
                .with_current_leader_epoch(position.leader_epoch)
                .with_partition_max_bytes(1 + self.rng.below(40_000) as i32);
            let topic = if self.by_id {
                FetchTopic::default().with_topic_id(position.id)
            } else {
                FetchTopic::default().with_topic(name)
            };
            match topics.iter_mut().find(|t| (t.topic_id, &t.topic) == (topic.topic_id, &topic.topic)) {
                Some(topic) => topic.partitions.push(wanted),
                None => topics.push(topic.with_partitions(vec![wanted])),
            }
        }
        let (id, epoch) = if self.sessions { self.session } else { (0, -1) };
        FetchRequest::default()
            .with_max_wait_ms(self.rng.below(100) as i32)
            .with_min_bytes(self.rng.below(3) as i32)
            .with_max_bytes(1 + self.rng.below(100_000) as i32)
            .with_session_id(id)
            .with_session_epoch(epoch)
            .with_isolation_level(self.rng.below(2) as i8)
            .with_topics(topics)
            .with_forgotten_topics_data(forgotten)
    }

    fn answered(&mut self, answer: &FetchResponse) -> Result<(), Lost> {
        match ErrorCode::from_code(answer.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) if self.session.0 != 0 => {
                self.new_session();
                return Ok(());
            }
            code => fail(format!("{} at {}: Fetch: {code:?}", self.name, server_name(self.server))),
        }
        if self.sessions {
            self.session = if answer.session_id == 0 { (0, 0) } else { (answer.session_id, self.session.1 + 1) };
            if answer.session_id == 0 {
                self.positions.iter_mut().for_each(|p| p.told = None);
            }
        } else {
            self.positions.iter_mut().for_each(|p| p.told = None);
        }
        let incremental = self.session.1 > 1;
        let is_exact = has_exact_ends(&self.world, answer);
        for topic in &answer.responses {
            for found in &topic.partitions {
                self.partition_answered(topic, found, is_exact)?;
            }
        }
        match self.positions.iter().find(|p| p.asked && !incremental) {
            Some(p) => fail(format!("{}: no answer for {}-{}", self.name, p.topic, p.index)),
            None => Ok(()),
        }
    }

    fn partition_answered(
        &mut self,
        topic: &FetchableTopicResponse,
        found: &PartitionData,
        is_exact: bool,
    ) -> Result<(), Lost> {
        let place = self.positions.iter_mut().find(|p| {
            let same = p.id == topic.topic_id || (topic.topic_id.is_nil() && p.topic == topic.topic.0.as_str());
            p.asked && same && p.index == found.partition_index
        });
        let Some(position) = place else {
            fail(format!("{}: an unexpected answer for {topic:?} {}", self.name, found.partition_index))
        };
        let topic = position.topic.clone();
        position.asked = false;
        let code = ErrorCode::from_code(found.error_code);
        self.links.heed(found.error_code);
        let (knows, is_there) = {
            let oracle = self.world.oracle.borrow();
            let life = oracle.life_of(position.partition);
            (life.has(self.server, position.index, position.asked_at), life.is_there())
        };
        match code {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower) => {
                self.world.trace(|| format!("{}: {topic}-{}: {code:?}", self.name, found.partition_index));
                if code == Some(ErrorCode::KafkaStorageError) {
                    self.world.storage_error(position.partition, position.asked_at);
                }
                return Err(Lost);
            }
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) if !knows => {
                // If the topic exists, some cores may not know it yet: try again.
                position.dead = !is_there;
                return if position.dead { Ok(()) } else { Err(Lost) };
            }
            // Another server leads by now, or this one lags behind.
            Some(ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch | ErrorCode::OffsetNotAvailable)
                if self.world.is_replicated() =>
            {
                return Err(Lost);
            }
            Some(ErrorCode::OffsetOutOfRange)
                if self.from_followers && follower_may_lack(&self.world, self.server, position) =>
            {
                position.is_doubted = true;
                return Err(Lost);
            }
            // The log start offset has moved past the position.
            Some(ErrorCode::OffsetOutOfRange) if may_be_before_start(&self.world, position) => {
                (position.lost, position.is_doubted) = (true, self.world.is_replicated());
                return Ok(());
            }
            _ => {
                let (name, from, Position { index, next, .. }) = (&self.name, server_name(self.server), &*position);
                fail(format!("{name} at {from}: Fetch of {topic}-{index} from {next}: {code:?}"))
            }
        }
        let (partition, asked, end) = (position.partition, position.next, found.high_watermark);
        let bytes = found.records.clone().unwrap_or_default();
        let batches = match records::decode(partition, &bytes) {
            Ok(batches) => batches,
            Err(e) => fail(format!("{}: {topic}-{}: {e}", self.name, position.index)),
        };
        let mut oracle = self.world.oracle.borrow_mut();
        // The server may have got another replica since the request was sent.
        let now = oracle.floor(partition, self.teller);
        let (committed, start) = (position.floor.0.min(now.0), position.floor.1.min(now.1));
        let (committed, what) = (committed.max(position.leader_floor), "the high watermark");
        let (ends, proven_end) = if is_exact {
            (oracle.end_seen(partition, committed, end, what), end)
        } else {
            (oracle.end_bound_seen(partition, committed, end, what), batches.last().map_or(0, ReadBatch::end))
        };
        // Only a leader that has read the manifest knows where a tiered log begins.
        let is_unknown = found.log_start_offset == -1 && oracle.life_of(partition).cleanup.tiered;
        let begins = ends.and_then(|()| match is_unknown {
            true => Ok(()),
            false => oracle.start_seen(partition, start, found.log_start_offset, self.world.broker_ms_max()),
        });
        let read = begins.and_then(|()| oracle.read(partition, asked, position.asked_at, end, &batches));
        oracle.told(partition, self.teller, (proven_end, found.log_start_offset));
        drop(oracle);
        match read {
            Ok(next) => (position.next, position.end) = (next, Some(end)),
            Err(what) => fail(format!("{}: {what}", self.name)),
        }
        // Such a leader may still have local records that retention has removed from the manifest.
        position.lost &= !is_unknown;
        let next = position.next;
        self.world.trace(|| format!("{} reads {topic}-{} {asked}..{next} of {end}", self.name, found.partition_index));
        Ok(())
    }
}

/// Asks for the log start offset. A [`TOOL`] gets the first offset that the replica has itself.
async fn earliest(
    connection: &Connection,
    position: &Position,
    asker: BrokerId,
) -> Result<ListOffsetsPartitionResponse, Lost> {
    let topic = TopicName(StrBytes::from_string(position.topic.clone()));
    list_offset(asker, connection, (topic, position.index), EARLIEST).await
}

fn may_be_before_start(world: &World, position: &Position) -> bool {
    let oracle = world.oracle.borrow();
    let moves = oracle.life_of(position.partition).cleanup.moves_start();
    moves || position.next < oracle.start(position.partition).1
}

/// Returns true if the server leads, and in the epoch of the consumer's requests. With that one it cannot respond as a follower.
fn leads_in_known_epoch(world: &World, server: ServerNumber, position: &Position) -> bool {
    let image = world.metadata.image();
    let now = image.topic_by_id(TopicId(position.id)).and_then(|topic| topic.partition(position.index));
    now.is_some_and(|now| (now.leader.0, now.leader_epoch.0) == (node_id(server), position.leader_epoch))
}

fn in_sync_at(world: &World, server: ServerNumber, position: &Position) -> Option<i32> {
    let now = world.newest(&position.topic, position.index)?;
    now.isr.iter().any(|broker| broker.0 == node_id(server)).then_some(now.partition_epoch)
}

fn has_stayed_in_sync(world: &World, server: ServerNumber, position: &Position) -> bool {
    position.in_sync_at.is_some() && position.in_sync_at == in_sync_at(world, server, position)
}

/// A follower has no tiered records, and may not know yet that it has left the ISR.
fn follower_may_lack(world: &World, server: ServerNumber, position: &Position) -> bool {
    !has_stayed_in_sync(world, server, position)
        || may_be_before_start(world, position)
        || world.oracle.borrow().life_of(position.partition).cleanup.tiered
}
