//! The leaders of partitions: who they are, and connections to them. All connections are opened again after a broker
//! has restarted.

use super::groups::TopicPartition;
use super::in_words::not_hosted;
use super::{RETRY, Trouble, error_reason};
use coreline_connection::{Cause, Client, ClientError, ClientResult, Cluster, ConnectOptions};
use coreline_formats::error_code::ErrorCode;
use regex::Regex;
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

/// The longest time to wait for the leaders of a new topic.
const LEADER_WAIT: Duration = Duration::from_secs(10);

/// The topics to read.
#[derive(Clone, Debug)]
pub enum Topics {
    Named(Vec<String>),
    /// All topics whose whole name matches, except the internal ones.
    Matching(Regex),
}

/// Compiles a regular expression that must match whole names.
pub fn regex_of_names(pattern: &str) -> Result<Regex, String> {
    Regex::new(&format!("^(?:{pattern})$")).map_err(|e| format!("{pattern} is not a regular expression: {e}"))
}

impl Topics {
    /// Creates a choice of topics by a regular expression for whole names.
    pub fn matching(pattern: &str) -> Result<Self, String> {
        regex_of_names(pattern).map(Self::Matching)
    }
}

pub struct Leaders {
    servers: String,
    options: ConnectOptions,
    /// The connection for metadata; `None` after it broke.
    bootstrap: Option<Client>,
    /// Connections by node id.
    clients: BTreeMap<i32, Client>,
    /// The metadata of the last refresh.
    cluster: Cluster,
}

/// Returns the trouble that an error code in a response of a leader stands for. `what` is the partition.
pub fn trouble(what: &str, code: i16) -> Trouble {
    let why = format!("{what}: {}", error_reason(code, None));
    match Cause::of(code) {
        Cause::Leader | Cause::UnknownTopic => Trouble::Passing(why),
        _ => Trouble::Refused(code, why),
    }
}

impl Leaders {
    /// Connects to the first of `servers` that answers.
    pub fn connect(servers: &str, options: impl Into<ConnectOptions>) -> Result<Self, String> {
        let options = options.into();
        let bootstrap = Some(Client::connect(servers, &options)?);
        Ok(Self {
            servers: servers.to_owned(),
            options,
            bootstrap,
            clients: BTreeMap::new(),
            cluster: Cluster::default(),
        })
    }

    /// Returns the connection for metadata. Opens a new one if it broke.
    fn bootstrap(&mut self) -> ClientResult<&mut Client> {
        if self.bootstrap.is_none() {
            // The brokers of the command line may be gone for good while others have joined.
            let known = self.cluster.nodes.iter().map(|node| node.address.as_str());
            let servers: Vec<&str> = std::iter::once(self.servers.as_str()).chain(known).collect();
            self.bootstrap = Some(Client::connect(&servers.join(","), &self.options)?);
        }
        Ok(self.bootstrap.as_mut().expect("connected above"))
    }

    fn update(&mut self, request: impl FnOnce(&mut Client) -> ClientResult<Cluster>) -> ClientResult<()> {
        match self.bootstrap().and_then(request) {
            Ok(cluster) => {
                self.cluster = cluster;
                Ok(())
            }
            Err(error) => {
                self.bootstrap = None;
                Err(error)
            }
        }
    }

    /// Requests the metadata of topics, or of all if `topics` is `None`. Never creates a topic.
    pub fn refresh(&mut self, topics: Option<&[&str]>) -> ClientResult<&Cluster> {
        self.update(|client| client.metadata(topics))?;
        Ok(&self.cluster)
    }

    /// Makes the broker create a missing topic if `auto.create.topics.enable` is set.
    pub fn create_if_missing(&mut self, topic: &str) -> ClientResult<()> {
        self.update(|client| client.metadata_or_create(topic))
    }

    /// Requests the metadata of `topics`, and returns their partitions.
    pub fn partitions(&mut self, topics: &Topics) -> Result<Vec<TopicPartition>, Trouble> {
        let names: Option<Vec<&str>> = match topics {
            Topics::Named(names) => Some(names.iter().map(String::as_str).collect()),
            Topics::Matching(_) => None,
        };
        let cluster = self.refresh(names.as_deref())?;
        let mut found = Vec::new();
        for (name, topic) in &cluster.topics {
            match topics {
                Topics::Matching(regex) if topic.internal || !regex.is_match(name) => continue,
                Topics::Named(_) if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() => {
                    return Err(Trouble::Passing(not_hosted("topic", name)));
                }
                Topics::Named(_) if topic.error_code != 0 => return Err(trouble(name, topic.error_code)),
                _ => {}
            }
            found.extend((0..).zip(&topic.leaders).map(|(partition, _)| (name.clone(), partition)));
        }
        Ok(found)
    }

    /// Waits until a partition of a topic has a leader: the others may be on brokers that are down. Returns the number
    /// of partitions. The broker creates a missing topic if `auto.create.topics.enable` is set.
    pub fn wait_for(&mut self, topic: &str) -> Result<i32, String> {
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            self.create_if_missing(topic)?;
            let code = match self.cluster.topics.get(topic) {
                Some(t) if t.error_code == 0 && t.leaders.iter().any(|leader| *leader >= 0) => {
                    return Ok(i32::try_from(t.leaders.len()).unwrap_or(i32::MAX));
                }
                Some(t) if t.error_code == 0 => ErrorCode::LeaderNotAvailable.code(),
                Some(t) => t.error_code,
                None => ErrorCode::UnknownTopicOrPartition.code(),
            };
            match trouble(topic, code) {
                Trouble::Passing(_) if Instant::now() < deadline => std::thread::sleep(RETRY),
                _ if code == ErrorCode::UnknownTopicOrPartition.code() => return Err(not_hosted("topic", topic)),
                trouble => return Err(trouble.into()),
            }
        }
    }

    /// Returns the node id of a partition's leader, by the metadata of the last refresh.
    pub fn of(&self, topic: &str, partition: i32) -> Result<i32, Trouble> {
        match self.cluster.leader_of(topic, partition) {
            Some(node) if node >= 0 => Ok(node),
            Some(_) => Err(trouble(&format!("{topic}-{partition}"), ErrorCode::LeaderNotAvailable.code())),
            None => Err(Trouble::Passing(not_hosted("partition", format_args!("{topic}-{partition}")))),
        }
    }

    /// Returns the metadata of the last refresh.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Gets the id and the epoch of a new idempotent producer from any broker, or Kafka's error code.
    pub fn init_producer(&mut self) -> ClientResult<Result<(i64, i16), i16>> {
        let answer = self.bootstrap().and_then(Client::init_producer);
        if answer.is_err() {
            self.bootstrap = None;
        }
        answer
    }

    /// Returns the connection to a broker. Opens it on first use.
    pub fn client(&mut self, node: i32) -> ClientResult<&mut Client> {
        if !self.clients.contains_key(&node) {
            let unknown = || ClientError::Connect {
                address: format!("node {node}"),
                cause: io::Error::new(io::ErrorKind::NotFound, "the cluster metadata has no address for it"),
            };
            let address = self.cluster.address_of(node).ok_or_else(unknown)?;
            let client = Client::connect(address, &self.options)?;
            self.clients.insert(node, client);
        }
        Ok(self.clients.get_mut(&node).expect("inserted above"))
    }

    /// Sends a request to a broker. Closes the connection if there is no proper response.
    pub fn call<T>(&mut self, node: i32, request: impl FnOnce(&mut Client) -> ClientResult<T>) -> Result<T, Trouble> {
        let response = self.client(node).and_then(request);
        Ok(response.inspect_err(|_| self.close(node))?)
    }

    /// Closes the connection to a broker: a request on it failed, so its state is unknown.
    pub fn close(&mut self, node: i32) {
        self.clients.remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_with_leaders_passes() {
        let passes = |code: ErrorCode| matches!(trouble("t-0", code.code()), Trouble::Passing(_));
        assert!(passes(ErrorCode::NotLeaderOrFollower) && passes(ErrorCode::UnknownTopicOrPartition));
        assert!(!passes(ErrorCode::TopicAuthorizationFailed) && !passes(ErrorCode::CorruptMessage));
        let why = "t-0: LEADER_NOT_AVAILABLE: There is no leader for this topic-partition now";
        assert_eq!(trouble("t-0", ErrorCode::LeaderNotAvailable.code()), Trouble::Passing(why.to_owned()));
    }
}
