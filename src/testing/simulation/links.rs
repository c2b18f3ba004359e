//! The way of a client through a cluster, which it finds as real ones do: any server tells the leaders of partitions
//! (Metadata) and the coordinators of groups and transactions (FindCoordinator). With a single server, that is all of them,
//! and nobody asks.

use crate::admin::text;
use crate::client::{Connection, Lost};
use crate::producer::REQUEST_TIMEOUT;
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, TopicName};
use std::collections::BTreeMap;
use std::rc::Rc;
use uuid::Uuid;

/// What a coordinator coordinates, with its number in FindCoordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coordinates {
    Group = 0,
    Transaction = 1,
}

/// Where a partition is, as a server has told it.
struct Place {
    leader: ServerNumber,
    leader_epoch: i32,
    /// All servers with a replica.
    replicas: Vec<ServerNumber>,
}

/// The connections of a client, and what it knows of the cluster.
pub(crate) struct Links {
    world: Rc<World>,
    name: String,
    open: BTreeMap<ServerNumber, Rc<Connection>>,
    /// The server that gets the requests that any one can answer.
    home: Option<ServerNumber>,
    places: BTreeMap<(String, i32), Place>,
    /// By topic id and index: the newest leader epoch that any server has told. Clients do not go back to an older one.
    newest_epochs: BTreeMap<(Uuid, i32), i32>,
    coordinators: BTreeMap<(Coordinates, String), ServerNumber>,
}

impl Links {
    pub(crate) fn new(world: &Rc<World>, name: &str) -> Self {
        Self {
            world: world.clone(),
            name: name.to_owned(),
            open: BTreeMap::new(),
            home: None,
            places: BTreeMap::new(),
            newest_epochs: BTreeMap::new(),
            coordinators: BTreeMap::new(),
        }
    }

    /// Returns a connection to a server. Connects if there is none. A connection that was lost stays lost until
    /// [`Links::drop_lost`].
    pub(crate) async fn to(&mut self, server: ServerNumber) -> Result<Rc<Connection>, Lost> {
        if let Some(open) = self.open.get(&server) {
            return Ok(open.clone());
        }
        let opened = Connection::open_to(&self.world, &self.name, server).await;
        if opened.is_err() {
            self.lost();
        }
        let opened = Rc::new(opened?);
        self.open.insert(server, opened.clone());
        Ok(opened)
    }

    /// Returns a connection to any server: to the same as before, if there still is one.
    pub(crate) async fn any(&mut self) -> Result<Rc<Connection>, Lost> {
        let is_open = |server: &ServerNumber| self.open.contains_key(server);
        let server = self.home.filter(is_open).unwrap_or_else(|| self.world.any_broker());
        self.home = Some(server);
        self.to(server).await
    }

    /// Returns the leader of a partition.
    pub(crate) async fn leader(&mut self, topic: &str, index: i32) -> Result<ServerNumber, Lost> {
        if !self.world.is_cluster() {
            return Ok(0);
        }
        if self.known_leader(topic, index).is_none() {
            self.ask_for_leaders(topic).await?;
        }
        self.known_leader(topic, index).ok_or(Lost)
    }

    /// Returns the leader of a partition if this client has asked for it before.
    pub(crate) fn known_leader(&self, topic: &str, index: i32) -> Option<ServerNumber> {
        self.place(topic, index).map(|place| place.leader)
    }

    /// Returns the servers that have a replica of a partition, if this client has asked for its leader before.
    pub(crate) fn known_replicas(&self, topic: &str, index: i32) -> &[ServerNumber] {
        self.place(topic, index).map_or(&[][..], |place| &place.replicas[..])
    }

    /// Returns the leader epoch that requests about a partition name: so no server answers them that has become a
    /// follower, or does not know yet that it leads. It is -1 where a partition has one replica, and cannot be
    /// elsewhere.
    pub(crate) fn known_epoch(&self, topic: &str, index: i32) -> i32 {
        let place = self.place(topic, index).filter(|_| self.world.is_replicated());
        place.map_or(-1, |place| place.leader_epoch)
    }

    fn place(&self, topic: &str, index: i32) -> Option<&Place> {
        self.places.get(&(topic.to_owned(), index))
    }

    async fn ask_for_leaders(&mut self, topic: &str) -> Result<(), Lost> {
        self.drop_lost();
        let wanted = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
        let request = MetadataRequest::default().with_topics(Some(vec![wanted])).with_allow_auto_topic_creation(false);
        let answer = self.any().await?.call(12, &request, REQUEST_TIMEOUT).await?;
        for broker in &answer.brokers {
            self.world.server_with_id(broker.node_id.0, Some((broker.host.as_str(), broker.port)));
        }
        self.places.retain(|(known, _), _| known != topic);
        let partitions =
            answer.topics.iter().flat_map(|found| found.partitions.iter().map(move |p| (found.topic_id, p)));
        for (id, partition) in partitions.filter(|(_, partition)| partition.error_code == 0) {
            let (index, leader_epoch) = (partition.partition_index, partition.leader_epoch);
            let newest = self.newest_epochs.entry((id, index)).or_insert(leader_epoch);
            if leader_epoch < *newest && self.world.is_replicated() {
                // This server lags behind. Another one may know more.
                self.home = None;
                continue;
            }
            *newest = leader_epoch;
            let leader = self.world.server_with_id(partition.leader_id.0, None);
            let replicas = partition.replica_nodes.iter().map(|id| self.world.server_with_id(id.0, None)).collect();
            self.places.insert((topic.to_owned(), index), Place { leader, leader_epoch, replicas });
        }
        Ok(())
    }

    /// Returns the coordinator of a group or of a transactional id.
    pub(crate) async fn coordinator(&mut self, of: Coordinates, key: &str) -> Result<ServerNumber, Lost> {
        if !self.world.is_cluster() {
            return Ok(0);
        }
        if let Some(known) = self.coordinators.get(&(of, key.to_owned())) {
            return Ok(*known);
        }
        self.drop_lost();
        let asked = self.any().await?;
        let found = find_coordinator(&self.world, &asked, of, key).await?.map_err(|_| Lost)?;
        self.coordinators.insert((of, key.to_owned()), found);
        Ok(found)
    }

    /// Asks again who is responsible for what, if an error says that it was another server.
    pub(crate) fn heed(&mut self, code: i16) {
        use ErrorCode as E;
        let moved = [
            E::NotLeaderOrFollower,
            E::LeaderNotAvailable,
            E::UnknownTopicOrPartition,
            E::UnknownTopicId,
            E::NotCoordinator,
            E::CoordinatorNotAvailable,
            E::FencedLeaderEpoch,
            E::UnknownLeaderEpoch,
        ];
        if moved.iter().any(|error| error.code() == code) {
            self.forget();
        }
    }

    /// Asks again who is responsible for what, after a server has not answered: others may have its partitions by now.
    /// Where these have one replica, nobody else has them.
    pub(crate) fn lost(&mut self) {
        if self.world.is_replicated() {
            self.forget();
        }
    }

    /// Forgets who is responsible for what.
    pub(crate) fn forget(&mut self) {
        self.places.clear();
        self.coordinators.clear();
    }

    /// Drops connections that were lost, so that the next request connects again.
    pub(crate) fn drop_lost(&mut self) {
        self.open.retain(|_, open| !open.is_closed());
    }

    /// Closes all connections.
    pub(crate) fn close(&mut self) {
        self.open.clear();
    }
}

/// Asks a server for a coordinator. Returns the error code if there is none now.
pub(crate) async fn find_coordinator(
    world: &World,
    connection: &Connection,
    of: Coordinates,
    key: &str,
) -> Result<Result<ServerNumber, i16>, Lost> {
    let request = FindCoordinatorRequest::default().with_key(text(key)).with_key_type(of as i8);
    let answer = connection.call(2, &request, REQUEST_TIMEOUT).await?;
    if answer.error_code != 0 {
        return Ok(Err(answer.error_code));
    }
    Ok(Ok(world.server_with_id(answer.node_id.0, Some((answer.host.as_str(), answer.port)))))
}
