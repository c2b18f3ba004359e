//! The leaders of partitions, and the connections to them and to all other brokers of a cluster. All connections are opened
//! again after a broker has restarted.

use super::groups::TopicPartition;
use super::in_words::not_hosted;
use super::{Admin, RETRY, error_reason};
use coreline_connection::{Cause, Client, ClientError, ClientResult, Cluster, ConnectOptions, retry};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::ApiVersionsResponse;
use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};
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
pub fn regex_of_names(pattern: &str) -> Result<Regex, Error> {
    Regex::new(&format!("^(?:{pattern})$")).map_err(|e| failure!("{pattern} is not a regular expression: {e}"))
}

impl Topics {
    /// Creates a choice of topics by a regular expression for whole names.
    pub fn matching(pattern: &str) -> Result<Self, Error> {
        regex_of_names(pattern).map(Self::Matching)
    }
}

pub struct Leaders {
    servers: String,
    pub(crate) options: ConnectOptions,
    /// The connection for metadata; `None` after it broke.
    bootstrap: Option<Client>,
    /// Connections by `host:port`.
    clients: BTreeMap<String, Client>,
    /// The `host:port` of all brokers that had a connection.
    asked: BTreeSet<String>,
    /// The metadata of the last refresh.
    pub(crate) cluster: Cluster,
}

/// Returns the error that an error code in a response of a leader stands for. `what` is the partition.
pub fn trouble(what: &str, code: i16) -> Error {
    let why = format!("{what}: {}", error_reason(code, None));
    if may_find_leader(code) { Error::transient(why) } else { Error::refused(code, why) }
}

/// Returns true if newer metadata may name a leader that does not return this error code.
pub(crate) fn may_find_leader(code: i16) -> bool {
    matches!(Cause::of(code), Cause::Leader | Cause::UnknownTopic)
}

impl Leaders {
    /// Connects to the first of `servers` that answers.
    pub fn connect(servers: &str, options: impl Into<ConnectOptions>) -> Result<Self, Error> {
        let options = options.into();
        let bootstrap = Some(Client::connect(servers, &options)?);
        Ok(Self {
            servers: servers.to_owned(),
            options,
            bootstrap,
            clients: BTreeMap::new(),
            asked: BTreeSet::new(),
            cluster: Cluster::default(),
        })
    }

    /// Sends a request that any broker answers. After an error, the next call connects again.
    pub(crate) fn call_any<T>(&mut self, request: impl FnOnce(&mut Client) -> ClientResult<T>) -> ClientResult<T> {
        let mut client = match self.bootstrap.take() {
            Some(client) => client,
            None => {
                // The brokers of the command line may be gone for good while others have joined.
                let known: BTreeSet<&String> =
                    self.cluster.nodes.iter().map(|node| &node.address).chain(&self.asked).gather();
                let servers: Vec<&str> = std::iter::once(&self.servers).chain(known).map(String::as_str).collect();
                Client::connect(&servers.join(","), &self.options)?
            }
        };
        request(&mut client).inspect(|_| self.bootstrap = Some(client))
    }

    /// Does the same, and tries once more on a new connection if the open one turns out to be broken.
    pub(crate) fn call_any_again<T>(
        &mut self,
        mut request: impl FnMut(&mut Client) -> ClientResult<T>,
    ) -> ClientResult<T> {
        let was_open = self.bootstrap.is_some();
        match self.call_any(&mut request) {
            Err(error) if was_open && error.is_disconnect() => self.call_any(request),
            other => other,
        }
    }

    /// Requests the metadata of topics, or of all if `topics` is `None`. Never creates a topic.
    pub fn refresh(&mut self, topics: Option<&[&str]>) -> ClientResult<&Cluster> {
        self.cluster = self.call_any(|client| client.metadata(topics))?;
        Ok(&self.cluster)
    }

    /// Requests the versions and the feature levels that the cluster has now.
    pub fn features(&mut self) -> ClientResult<ApiVersionsResponse> {
        self.call_any(|client| Admin::new(client).api_versions())
    }

    /// Makes the broker create a missing topic if `auto.create.topics.enable` is set.
    pub fn create_if_missing(&mut self, topic: &str) -> ClientResult<()> {
        self.cluster = self.call_any(|client| client.metadata_or_create(topic))?;
        Ok(())
    }

    /// Requests the metadata of `topics`, and returns their partitions.
    pub fn partitions(&mut self, topics: &Topics) -> Result<Vec<TopicPartition>, Error> {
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
                    return Err(Error::transient(not_hosted("topic", name)));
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
    pub fn wait_for(&mut self, topic: &str) -> Result<i32, Error> {
        let attempt = || {
            self.create_if_missing(topic)?;
            ClientResult::Ok(match self.cluster.topics.get(topic) {
                Some(t) if t.error_code != 0 => Err(t.error_code),
                Some(t) if t.leaders.iter().any(|leader| *leader >= 0) => Ok(t.leaders.len()),
                Some(_) => Err(ErrorCode::LeaderNotAvailable.code()),
                None => Err(ErrorCode::UnknownTopicOrPartition.code()),
            })
        };
        match retry(
            Instant::now() + LEADER_WAIT,
            RETRY,
            attempt,
            |found| matches!(found, Ok(Err(code)) if may_find_leader(*code)),
        )? {
            Ok(count) => Ok(i32::try_from(count).unwrap_or(i32::MAX)),
            Err(code) if code == ErrorCode::UnknownTopicOrPartition.code() => Err(not_hosted("topic", topic).into()),
            Err(code) => Err(trouble(topic, code)),
        }
    }

    /// Returns the node id of a partition's leader, by the metadata of the last refresh.
    pub fn of(&self, topic: &str, partition: i32) -> Result<i32, Error> {
        match self.cluster.leader_of(topic, partition) {
            Some(node) if self.cluster.address_of(node).is_some() => Ok(node),
            Some(_) => Err(trouble(&format!("{topic}-{partition}"), ErrorCode::LeaderNotAvailable.code())),
            None => Err(Error::transient(not_hosted("partition", format_args!("{topic}-{partition}")))),
        }
    }

    /// Returns the metadata of the last refresh.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the connection to a broker. Opens it on first use.
    pub fn client(&mut self, node: i32) -> ClientResult<&mut Client> {
        let unknown = || ClientError::Connect {
            address: format!("node {node}"),
            cause: io::Error::new(io::ErrorKind::NotFound, "the cluster metadata has no address for it"),
        };
        let address = self.cluster.address_of(node).ok_or_else(unknown)?.to_owned();
        self.client_at(&address)
    }

    /// Returns the connection to the broker at `address`. Opens it on first use.
    pub(crate) fn client_at(&mut self, address: &str) -> ClientResult<&mut Client> {
        if !self.clients.contains_key(address) {
            self.clients.insert(address.to_owned(), Client::connect(address, &self.options)?);
            self.asked.insert(address.to_owned());
        }
        Ok(self.clients.get_mut(address).expect("inserted above"))
    }

    /// Sends a request to the broker at `address`. Closes the connection if there is no proper response.
    pub(crate) fn call_at<T>(
        &mut self,
        address: &str,
        request: impl FnOnce(&mut Client) -> ClientResult<T>,
    ) -> Result<T, Error> {
        let response = self.client_at(address).and_then(request);
        Ok(response.inspect_err(|_| drop(self.clients.remove(address)))?)
    }

    /// Sends a request to a broker. Closes the connection if there is no proper response.
    pub fn call<T>(&mut self, node: i32, request: impl FnOnce(&mut Client) -> ClientResult<T>) -> Result<T, Error> {
        let response = self.client(node).and_then(request);
        Ok(response.inspect_err(|_| self.close(node))?)
    }

    /// Closes the connection to a broker: a request on it failed, so its state is unknown.
    pub fn close(&mut self, node: i32) {
        if let Some(address) = self.cluster.address_of(node) {
            self.clients.remove(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_with_leaders_passes() {
        let passes = |code: ErrorCode| trouble("t-0", code.code()).is_transient();
        assert!(passes(ErrorCode::NotLeaderOrFollower) && passes(ErrorCode::UnknownTopicOrPartition));
        assert!(!passes(ErrorCode::TopicAuthorizationFailed) && !passes(ErrorCode::CorruptMessage));
        let why = "t-0: LEADER_NOT_AVAILABLE: There is no leader for this topic-partition now";
        assert_eq!(trouble("t-0", ErrorCode::LeaderNotAvailable.code()), Error::transient(why));
    }
}
