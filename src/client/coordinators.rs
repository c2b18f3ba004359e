//! Requests to the coordinators of groups or transactions.

use super::each_node::{NodeClient, on_each};
use super::leaders::Leaders;
use super::{RETRY, check_code, check_with_reason, error_reason};
use coreline_connection::{Cause, Client, ClientResult, Cluster, ConnectOptions, CoordinatorKind, host_port, retry};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a list that may be incomplete waits for each broker.
const PARTIAL_WITHIN: Duration = Duration::from_secs(3);

/// Why each broker has not answered, by node id.
pub type Silent = BTreeMap<i32, String>;
/// The responses of brokers, each with its node id and `host:port`.
type Responses<Q> = Vec<(i32, String, <Q as Request>::Response)>;

/// Connections to brokers, and the coordinators found so far.
pub(crate) struct CoordinatorClients {
    kind: CoordinatorKind,
    pub(crate) connections: Leaders,
    /// How long requests to a coordinator are repeated that does not answer, is loading or has moved.
    patience: Duration,
    /// `host:port` and node id of the coordinator, by group id or transactional id.
    found: BTreeMap<String, (String, i32)>,
}

fn is_outage<T>(result: &Result<T, Error>) -> bool {
    result.as_ref().is_err_and(Error::is_transient)
}

fn is_retriable(code: i16) -> bool {
    Cause::of(code) == Cause::Coordinator
}

impl CoordinatorClients {
    /// Connects to the cluster. Requests to coordinators are repeated for as long as one response may take.
    pub(crate) fn connect(
        servers: &str,
        kind: CoordinatorKind,
        options: impl Into<ConnectOptions>,
    ) -> Result<Self, Error> {
        let options = options.into();
        let patience = options.response_timeout;
        Ok(Self { kind, connections: Leaders::connect(servers, options)?, patience, found: BTreeMap::new() })
    }

    /// Makes requests return a transient error at once, instead of repeating them.
    pub(crate) fn do_not_repeat(&mut self) {
        self.patience = Duration::ZERO;
    }

    /// Requests the metadata of some topics, or of all if `topics` is `None`.
    pub(crate) fn metadata(&mut self, topics: Option<&[&str]>) -> Result<Cluster, Error> {
        Ok(self.connections.call_any_again(|client| client.metadata(topics))?)
    }

    /// Returns the `host:port` of each broker, by node id.
    pub(crate) fn brokers(&mut self) -> Result<BTreeMap<i32, String>, Error> {
        Ok(self.metadata(Some(&[]))?.nodes.into_iter().map(|n| (n.id, n.address)).gather())
    }

    /// Finds the coordinator of a group id or transactional id. Returns its `host:port` and node id.
    pub(crate) fn coordinator(&mut self, key: &str) -> Result<(String, i32), Error> {
        retry(Instant::now() + self.patience, RETRY, || self.find(key), is_outage)
    }

    /// Notes the coordinator of a key, `host:port` and node id, so that nobody has to look for it.
    pub(crate) fn remember(&mut self, key: &str, coordinator: (String, i32)) {
        self.found.insert(key.to_owned(), coordinator);
    }

    fn find(&mut self, key: &str) -> Result<(String, i32), Error> {
        if let Some(found) = self.found.get(key) {
            return Ok(found.clone());
        }
        let kind = self.kind;
        let found = self.connections.call_any_again(|client| client.find_coordinator(kind, key))?;
        if found.error_code != 0 {
            let (code, why) = (found.error_code, error_reason(found.error_code, found.error_message.as_deref()));
            return Err(if is_retriable(code) { Error::transient(why) } else { Error::refused(code, why) });
        }
        let place = (host_port(&found.host, found.port), found.node_id.0);
        self.found.insert(key.to_owned(), place.clone());
        Ok(place)
    }

    /// Sends a request to all brokers, and fails at the first that does. With `silent`, it asks all at the same time, waits
    /// only briefly, and notes those that fail there. `code` reads the error code of a response.
    pub(crate) fn call_all<Q: Request + Sync>(
        &mut self,
        request: &Q,
        code: impl Fn(&Q::Response) -> i16 + Sync,
        silent: Option<&mut Silent>,
    ) -> Result<Responses<Q>, Error>
    where
        Q::Response: Send,
    {
        let (brokers, mut responses) = (self.brokers()?, Vec::new());
        let Some(silent) = silent else {
            for (node, address) in brokers {
                let response = self.call_broker(&address, |client| client.call(request), &code)?;
                check_code(code(&response), None)?;
                responses.push((node, address, response));
            }
            return Ok(responses);
        };
        let (connect_timeout, response_timeout) = (PARTIAL_WITHIN, PARTIAL_WITHIN);
        let options = ConnectOptions { connect_timeout, response_timeout, ..self.connections.options.clone() };
        let mut nodes = Vec::from_iter(brokers.into_iter().map(|(id, at)| NodeClient::new(id, at, options.clone())));
        let deadline = Instant::now() + PARTIAL_WITHIN;
        let results = on_each(&mut nodes, |node| {
            let attempt = || -> Result<Q::Response, Error> { Ok(node.client()?.call(request)?) };
            let response = retry(deadline, RETRY, attempt, |it| it.as_ref().is_ok_and(|it| is_retriable(code(it))))?;
            check_with_reason(code(&response), None).map(|()| response)
        });
        for (node, result) in nodes.into_iter().zip(results) {
            match result {
                Ok(response) => responses.push((node.id, node.address, response)),
                Err(why) => drop(silent.insert(node.id, why.into_message())),
            }
        }
        Ok(responses)
    }

    /// Sends a request to the broker at `address`. Repeats it while the response's error code, read by `code`, says that
    /// one of its coordinators is loading.
    pub(crate) fn call_broker<T>(
        &mut self,
        address: &str,
        mut call: impl FnMut(&mut Client) -> ClientResult<T>,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.patience;
        let attempt = || self.connections.call_at(address, &mut call);
        retry(deadline, RETRY, attempt, |response| response.as_ref().is_ok_and(|response| is_retriable(code(response))))
    }

    /// Sends a request to the coordinator of `key`. Repeats it while the coordinator does not answer, or while the
    /// response's error code, read by `code`, says that it is loading or has moved.
    pub(crate) fn call_coordinator<T>(
        &mut self,
        key: &str,
        mut call: impl FnMut(&mut Client) -> ClientResult<T>,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.patience;
        let attempt = || {
            let (address, _) = self.coordinator(key)?;
            let error = match self.connections.call_at(&address, &mut call) {
                Ok(response) if is_retriable(code(&response)) => {
                    Error::transient(format!("{key}: {}", error_reason(code(&response), None)))
                }
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            self.found.remove(key);
            Err(error)
        };
        retry(deadline, RETRY, attempt, is_outage)
    }
}
