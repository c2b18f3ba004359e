//! Connections to the brokers of a cluster, and requests to the coordinators of groups or transactions.

use super::{RETRY, Trouble, error_reason};
use coreline_connection::{Cause, Client, ClientResult, Cluster, ConnectOptions, CoordinatorKind, host_port};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Connections to brokers, and the coordinators found so far.
pub struct CoordinatorClients {
    kind: CoordinatorKind,
    servers: String,
    options: ConnectOptions,
    bootstrap: Client,
    /// How long requests to a coordinator are repeated that does not answer, is loading or has moved.
    patience: Duration,
    clients: BTreeMap<String, Client>,
    /// The `host:port` of all brokers that were asked, because those of the command line may be gone for good.
    asked: BTreeSet<String>,
    /// `host:port` and node id of the coordinator, by group id or transactional id.
    found: BTreeMap<String, (String, i32)>,
}

fn is_retriable(code: i16) -> bool {
    Cause::of(code) == Cause::Coordinator
}

impl CoordinatorClients {
    /// Connects to the cluster. Requests to coordinators are repeated for as long as one response may take.
    pub fn connect(servers: &str, kind: CoordinatorKind, options: impl Into<ConnectOptions>) -> Result<Self, String> {
        let options = options.into();
        let bootstrap = Client::connect(servers, &options)?;
        let (servers, patience) = (servers.to_owned(), options.response_timeout);
        let (clients, asked, found) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        Ok(Self { kind, servers, options, bootstrap, patience, clients, asked, found })
    }

    /// Makes requests return [`Trouble::Passing`] at once, instead of repeating them.
    pub fn do_not_repeat(&mut self) {
        self.patience = Duration::ZERO;
    }

    /// Returns the connection to the broker at `address`. Opens it on first use.
    pub fn client(&mut self, address: &str) -> ClientResult<&mut Client> {
        if !self.clients.contains_key(address) {
            let client = Client::connect(address, &self.options)?;
            self.clients.insert(address.to_owned(), client);
            self.asked.insert(address.to_owned());
        }
        Ok(self.clients.get_mut(address).expect("inserted above"))
    }

    /// Requests the metadata of some topics, or of all if `topics` is `None`.
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> Result<Cluster, Trouble> {
        self.with_bootstrap(|client| client.metadata(topics))
    }

    /// Returns the `host:port` of each broker, by node id.
    pub fn brokers(&mut self) -> Result<BTreeMap<i32, String>, Trouble> {
        Ok(self.metadata(Some(&[]))?.nodes.into_iter().map(|n| (n.id, n.address)).collect())
    }

    /// Sends a request to the bootstrap server. If the connection is broken, opens a new one, if need be to another
    /// broker, and tries once more.
    fn with_bootstrap<T>(&mut self, mut call: impl FnMut(&mut Client) -> ClientResult<T>) -> Result<T, Trouble> {
        match call(&mut self.bootstrap) {
            Err(error) if error.is_disconnect() => {
                let servers = std::iter::once(&self.servers).chain(&self.asked).map(String::as_str);
                self.bootstrap = Client::connect(&servers.collect::<Vec<_>>().join(","), &self.options)?;
                Ok(call(&mut self.bootstrap)?)
            }
            other => Ok(other?),
        }
    }

    /// Finds the coordinator of a group id or transactional id. Returns its `host:port` and node id.
    pub fn coordinator(&mut self, key: &str) -> Result<(String, i32), Trouble> {
        let deadline = Instant::now() + self.patience;
        loop {
            match self.find(key) {
                Err(Trouble::Passing(_)) if Instant::now() < deadline => std::thread::sleep(RETRY),
                other => return other,
            }
        }
    }

    /// Notes the coordinator of a key, `host:port` and node id, so that nobody has to look for it.
    pub fn remember(&mut self, key: &str, coordinator: (String, i32)) {
        self.found.insert(key.to_owned(), coordinator);
    }

    fn find(&mut self, key: &str) -> Result<(String, i32), Trouble> {
        if let Some(found) = self.found.get(key) {
            return Ok(found.clone());
        }
        let kind = self.kind;
        let found = self.with_bootstrap(|client| client.find_coordinator(kind, key))?;
        if found.error_code != 0 {
            let (code, why) = (found.error_code, error_reason(found.error_code, found.error_message.as_deref()));
            return Err(if is_retriable(code) { Trouble::Passing(why) } else { Trouble::Refused(code, why) });
        }
        let place = (host_port(&found.host, found.port), found.node_id.0);
        self.found.insert(key.to_owned(), place.clone());
        Ok(place)
    }

    /// Sends a request to the broker at `address`. Repeats it while the response's error code, read by `code`, says that
    /// one of its coordinators is loading.
    pub fn call_broker<T>(
        &mut self,
        address: &str,
        mut call: impl FnMut(&mut Client) -> ClientResult<T>,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, Trouble> {
        let deadline = Instant::now() + self.patience;
        loop {
            let response = self.client(address).and_then(&mut call)?;
            if !is_retriable(code(&response)) || Instant::now() >= deadline {
                return Ok(response);
            }
            std::thread::sleep(RETRY);
        }
    }

    /// Sends a request to the coordinator of `key`. Repeats it while the coordinator does not answer, or while the
    /// response's error code, read by `code`, says that it is loading or has moved.
    pub fn call_coordinator<T>(
        &mut self,
        key: &str,
        mut call: impl FnMut(&mut Client) -> ClientResult<T>,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, Trouble> {
        let deadline = Instant::now() + self.patience;
        loop {
            let (address, _) = self.coordinator(key)?;
            let trouble = match self.client(&address).and_then(&mut call) {
                Ok(response) if is_retriable(code(&response)) => {
                    Trouble::Passing(format!("{key}: {}", error_reason(code(&response), None)))
                }
                Ok(response) => return Ok(response),
                Err(error) => {
                    self.clients.remove(&address);
                    error.into()
                }
            };
            self.found.remove(key);
            if !matches!(trouble, Trouble::Passing(_)) || Instant::now() >= deadline {
                return Err(trouble);
            }
            std::thread::sleep(RETRY);
        }
    }
}
