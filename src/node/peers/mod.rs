//! Requests to other nodes. Each shard has its own connections: one for each address, opened when it is first used.

mod as_node;
mod connection;
mod name_lookups;
#[cfg(test)]
mod tests;

use crate::security::outgoing::Outgoing;
pub use as_node::check_error;
pub use connection::Connection;
use coreline_config::Endpoint;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_formats::protocol::source_versions::SourceVersions;
use coreline_io::sync::{Notify, Permit, Semaphore};
use coreline_io::{IoError, Monotonic, Runtime, TaskGroup};
use coreline_security::settings::ClientSecurity;
use coreline_shards::Blocking;
use futures_util::future::{Either, select};
use kafka_protocol::protocol::Request;
pub use name_lookups::NameLookups;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Why a node has not answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The machine refuses connections, or cannot be reached. The request was not sent, so the node has not done anything.
    #[error("{0}")]
    Unreachable(String),
    /// No connection was open in time, this node had no means to open one, or the name of the other could not be looked
    /// up: it may run all the same. The request was not sent.
    #[error("{0}")]
    NoConnection(String),
    /// The node runs, and the connection did not become secure: one of the two nodes does not trust the other, or the
    /// login took too long. The request was not sent, or not read.
    #[error("{0}")]
    Distrust(String),
    /// The request was sent, and there is no answer: the node may have done what it asks for.
    #[error("{0}")]
    Lost(String),
}

/// Host and port.
type Address = (String, u16);

/// How long a connection may take to open. A machine without power does not refuse it.
const OPEN_WITHIN: Duration = Duration::from_secs(2);
/// How many calls may have a connection of their own at the same time, besides one for each node. Others wait.
const ALONE_MAX: usize = 63;
/// The least time between two warnings that a shard may open no more connections.
const WARNED_EVERY: Duration = Duration::from_secs(60);

/// Returns true if `connect` has failed because the machine refuses connections, or because there is no way to it.
/// Other errors may be about this node, which may have no file descriptors or memory left.
fn is_out_of_reach(error: &IoError) -> bool {
    use ErrorKind as K;
    matches!(
        error.cause.kind(),
        // The last one: this node has no IPv6 address.
        K::ConnectionRefused | K::ConnectionReset | K::HostUnreachable | K::NetworkUnreachable | K::AddrNotAvailable
    )
}

fn no_connection_within(to: &Endpoint, timeout: Duration) -> PeerError {
    PeerError::NoConnection(format!("{to}: no connection within {} ms", timeout.as_millis()))
}

/// The attempts to open the connection that the calls to one node share.
struct Opening {
    /// Held during an attempt.
    turn: Rc<Semaphore>,
    failures: Cell<u64>,
    last_error: RefCell<Option<PeerError>>,
}

impl Opening {
    fn new() -> Rc<Self> {
        Rc::new(Self { turn: Semaphore::new(1), failures: Cell::new(0), last_error: RefCell::default() })
    }
}

/// Connections to one node that serve one call at a time.
struct Pool {
    idle: RefCell<Vec<Connection>>,
    /// The node's own turn, which calls to a silent node cannot take away.
    turn: Rc<Semaphore>,
    /// Notified when a call has got no answer.
    failed: Notify,
}

impl Pool {
    fn take(&self) -> Option<Connection> {
        let mut idle = self.idle.borrow_mut();
        idle.retain(|connection| !connection.is_used_up());
        idle.pop()
    }
}

/// How many connections a shard may open.
struct Limits {
    /// One permit for each connection.
    places: Rc<Semaphore>,
    /// The turns that the pools of all nodes share.
    shared_turns: Rc<Semaphore>,
}

impl Limits {
    fn new(connections: usize) -> Self {
        // Most connections are left for replication.
        Self { places: Semaphore::new(connections), shared_turns: Semaphore::new(ALONE_MAX.min(connections / 4)) }
    }
}

/// The connections of a shard to other nodes.
pub struct Peers {
    runtime: Runtime,
    names: NameLookups,
    /// Makes connections secure.
    security: Rc<Outgoing>,
    client_id: String,
    /// The group of the tasks that read and write.
    group: TaskGroup,
    /// Bytes of answers to ReplicaFetch.
    fetched_bytes: Rc<Cell<u64>>,
    open: RefCell<BTreeMap<Address, Rc<Connection>>>,
    opening: RefCell<BTreeMap<Address, Rc<Opening>>>,
    pools: RefCell<BTreeMap<Address, Rc<Pool>>>,
    limits: RefCell<Limits>,
    warned: Cell<Option<Monotonic>>,
    /// True if the nodes belong to another cluster.
    is_foreign: Cell<bool>,
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers").field("open", &self.open.borrow().len()).finish_non_exhaustive()
    }
}

impl Peers {
    /// Creates an empty set of connections to listeners with PLAINTEXT. Other nodes see `client_id` as the client of the
    /// requests.
    pub fn new(runtime: Runtime, helpers: Blocking, client_id: impl Into<String>) -> Rc<Self> {
        let security = Outgoing::new(ClientSecurity::default(), helpers.clone());
        Self::secure(runtime, NameLookups::new(helpers), security, client_id, TaskGroup::Replication)
    }

    /// Creates an empty set of connections that `security` makes secure. Their tasks are in `group`.
    pub fn secure(
        runtime: Runtime,
        names: NameLookups,
        security: Rc<Outgoing>,
        client_id: impl Into<String>,
        group: TaskGroup,
    ) -> Rc<Self> {
        Rc::new(Self {
            runtime,
            names,
            security,
            client_id: client_id.into(),
            group,
            fetched_bytes: Rc::default(),
            open: RefCell::default(),
            opening: RefCell::default(),
            pools: RefCell::default(),
            limits: RefCell::new(Limits::new(usize::MAX)),
            warned: Cell::default(),
            is_foreign: Cell::new(false),
        })
    }

    /// Creates an empty set of connections to the brokers of another cluster. Their responses are checked before they are
    /// decoded, so only the versions that [`Self::source_versions`] chooses can be sent.
    pub fn foreign(runtime: Runtime, helpers: Blocking, security: ClientSecurity, client_id: String) -> Rc<Self> {
        let security = Outgoing::foreign(security, helpers.clone());
        let names = NameLookups::new(helpers);
        let peers = Self::secure(runtime, names, security, client_id, TaskGroup::Replication);
        peers.is_foreign.set(true);
        peers
    }

    /// Limits the number of connections, so that they cannot take the descriptors that are planned for segments. Call this
    /// before the first one is opened.
    pub fn limit_connections(&self, connections: usize) {
        self.limits.replace(Limits::new(connections));
    }

    /// Returns how many bytes the leaders of partitions have sent to this shard, which follows them.
    pub fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes.get()
    }

    /// Sends a request to the node at an address and waits for the answer, `timeout` at most. Several requests may be
    /// under way at a time; the node answers them in order.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn call<Q: Request>(
        &self,
        to: &Endpoint,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, PeerError> {
        let connection = self.connection(to, timeout).await?;
        let answer = connection.call(version, request, timeout).await;
        if connection.is_closed() {
            self.forget(to, &connection);
        }
        answer
    }

    /// Returns the versions of a broker of another cluster, as it has told them on the connection that [`call`](Self::call) uses.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn source_versions(&self, to: &Endpoint, timeout: Duration) -> Result<Rc<SourceVersions>, PeerError> {
        Ok(self.connection(to, timeout).await?.source_versions())
    }

    /// Resets the connection that [`call`](Self::call) uses for an address, as a timeout does. A caller that stops waiting and
    /// sends its request elsewhere calls this first, so that the request is not delivered later.
    pub fn give_up(&self, to: &Endpoint) {
        let open = self.open.borrow_mut().remove(&(to.host.clone(), to.port));
        if let Some(open) = open {
            open.give_up();
        }
    }

    /// Waits until the connection to an address is closed. Returns at once if none is open.
    pub async fn closed(&self, to: &Endpoint) {
        let open = self.open.borrow().get(&(to.host.clone(), to.port)).cloned();
        if let Some(open) = open {
            open.closed().await;
        }
    }

    /// Sends a request as [`call`](Self::call) does, but on a connection on which no other call waits. For requests
    /// whose answers may take long: a node answers the requests of one connection in order.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn call_alone<Q: Request>(
        &self,
        to: &Endpoint,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, PeerError> {
        let pool = self.pool(to);
        // While a node is silent, thousands of calls may wait here, and another node may have taken over by their turn.
        let failed = pool.failed.notified();
        let shared_turn = self.limits.borrow().shared_turns.acquire(1);
        let turn = async { select(pin!(pool.turn.acquire(1)), pin!(shared_turn)).await.factor_first().0 };
        let _turn = match select(pin!(turn), failed).await {
            Either::Left((turn, _)) => turn,
            Either::Right(_) => {
                return Err(PeerError::NoConnection(format!("{to}: it did not respond to an earlier request")));
            }
        };
        let connection = match pool.take() {
            Some(connection) => connection,
            None => {
                self.close_surplus();
                self.open(to, timeout).await.inspect_err(|_| pool.failed.notify_all())?
            }
        };
        let answer = connection.call(version, request, timeout).await;
        if answer.is_err() {
            pool.failed.notify_all();
        }
        if !connection.is_closed() {
            pool.idle.borrow_mut().push(connection);
        }
        answer
    }

    /// Closes an idle connection if there are more of them than free turns. So the pools together never have more
    /// connections than turns.
    fn close_surplus(&self) {
        let pools = self.pools.borrow();
        let limits = self.limits.borrow();
        let idle = |pool: &&Rc<Pool>| pool.idle.borrow().len();
        let free = limits.shared_turns.available() + pools.values().map(|pool| pool.turn.available()).sum::<usize>();
        if pools.values().map(|pool| idle(&pool)).sum::<usize>() > free
            && let Some(largest) = pools.values().max_by_key(idle)
        {
            largest.idle.borrow_mut().remove(0);
        }
    }

    /// Takes the place for one more connection.
    fn place(&self, to: &Endpoint) -> Result<Permit, PeerError> {
        self.limits.borrow().places.try_acquire(1).ok_or_else(|| {
            let why = "this shard has as many connections to other brokers as the file descriptor limit allows";
            let now = self.runtime.now();
            if self.warned.get().is_none_or(|warned| now.since(warned) >= WARNED_EVERY) {
                self.warned.set(Some(now));
                tracing::warn!(
                    "cannot connect to {to}: {why}; raise it (`ulimit -Hn` in a shell, LimitNOFILE= in a systemd unit)"
                );
            }
            PeerError::NoConnection(format!("{to}: {why}"))
        })
    }

    fn pool(&self, to: &Endpoint) -> Rc<Pool> {
        let new = || Rc::new(Pool { idle: RefCell::default(), turn: Semaphore::new(1), failed: Notify::default() });
        Rc::clone(self.pools.borrow_mut().entry((to.host.clone(), to.port)).or_insert_with(new))
    }

    async fn connection(&self, to: &Endpoint, timeout: Duration) -> Result<Rc<Connection>, PeerError> {
        let key = (to.host.clone(), to.port);
        let known = || self.open.borrow().get(&key).cloned().filter(|connection| !connection.is_used_up());
        if let Some(open) = known() {
            return Ok(open);
        }
        // Calls that come together share one attempt. With one each, they could take all places of the shard.
        let opening = Rc::clone(self.opening.borrow_mut().entry(key.clone()).or_insert_with(Opening::new));
        let failures = opening.failures.get();
        let _turn = match select(pin!(opening.turn.acquire(1)), pin!(self.runtime.sleep(timeout))).await {
            Either::Left((turn, _)) => turn,
            Either::Right(_) => return Err(no_connection_within(to, timeout)),
        };
        if let Some(open) = known() {
            return Ok(open);
        }
        if let Some(error) = opening.last_error.borrow().clone().filter(|_| opening.failures.get() != failures) {
            return Err(error);
        }
        // The one that is used up ends with its calls.
        self.open.borrow_mut().remove(&key);
        let opened = Rc::new(self.open(to, timeout).await.inspect_err(|error| {
            opening.failures.set(opening.failures.get() + 1);
            opening.last_error.replace(Some(error.clone()));
        })?);
        self.open.borrow_mut().insert(key, Rc::clone(&opened));
        Ok(opened)
    }

    /// Opens a connection for the caller alone.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn open(&self, to: &Endpoint, timeout: Duration) -> Result<Connection, PeerError> {
        let mut connection = self.connect(to, timeout).await?;
        if self.is_foreign.get() {
            Box::pin(connection.begin_foreign(timeout)).await?;
        }
        Ok(connection)
    }

    async fn connect(&self, to: &Endpoint, timeout: Duration) -> Result<Connection, PeerError> {
        // Another cluster may be far away, and TLS and SASL take six more round trips.
        let rest = if self.is_foreign.get() { timeout.saturating_sub(OPEN_WITHIN) } else { Duration::ZERO };
        let timeout = timeout.min(OPEN_WITHIN);
        let accepted = Cell::new(None);
        let too_long = async {
            self.runtime.sleep(timeout).await;
            if !rest.is_zero() && accepted.get().is_some() {
                self.runtime.sleep(rest).await;
            }
        };
        let place = self.place(to)?;
        let opening = async {
            let mut connection = self.open_first(to, self.resolve(to).await?, &accepted).await?;
            connection.place = Some(place);
            Ok(connection)
        };
        match select(pin!(opening), pin!(too_long)).await {
            Either::Left((opened, _)) => opened,
            Either::Right(_) => Err(match accepted.get() {
                None => no_connection_within(to, timeout),
                Some(address) => {
                    let why = format!("authentication did not complete within {} ms", (timeout + rest).as_millis());
                    self.security.note_distrust(address, self.runtime.now(), &why);
                    PeerError::Distrust(format!("{to}: {why}"))
                }
            }),
        }
    }

    /// Connects to the first of a node's addresses that accepts it, and notes which one that is: the node may listen on
    /// some of them only.
    async fn open_first(
        &self,
        to: &Endpoint,
        addresses: Vec<SocketAddr>,
        accepted: &Cell<Option<SocketAddr>>,
    ) -> Result<Connection, PeerError> {
        let mut failed = None;
        for address in addresses {
            let distrust = |why: Error| PeerError::Distrust(format!("{address}: {why}"));
            self.security.check(address, self.runtime.now()).map_err(distrust)?;
            match self.runtime.connect(address).await {
                Ok(stream) => {
                    accepted.set(Some(address));
                    let secured = self.security.secure(&self.runtime, stream, &to.host).await.map_err(distrust)?;
                    let fetched_bytes = Rc::clone(&self.fetched_bytes);
                    let runtime = &self.runtime;
                    let security = &self.security;
                    return Ok(Connection::new(runtime, security, secured, &self.client_id, self.group, fetched_bytes));
                }
                Err(error) => {
                    let why = format!("{address}: {error}");
                    // The node may listen at one of its addresses only: all of them must be out of reach.
                    let is_in_doubt = matches!(failed, Some(PeerError::NoConnection(_))) || !is_out_of_reach(&error);
                    failed = Some(if is_in_doubt { PeerError::NoConnection(why) } else { PeerError::Unreachable(why) });
                }
            }
        }
        Err(failed
            .unwrap_or_else(|| PeerError::NoConnection(format!("{to}: the host name does not resolve to an address"))))
    }

    fn forget(&self, to: &Endpoint, connection: &Rc<Connection>) {
        let key = (to.host.clone(), to.port);
        let mut open = self.open.borrow_mut();
        if open.get(&key).is_some_and(|known| Rc::ptr_eq(known, connection)) {
            open.remove(&key);
        }
    }

    /// Returns the addresses of a node, IPv4 first, as in Java: a listener for all interfaces has no others.
    ///
    /// # Errors
    /// The name is unknown, or no name server has answered.
    pub async fn resolve(&self, to: &Endpoint) -> Result<Vec<SocketAddr>, PeerError> {
        // An address needs no helper thread.
        if let Ok(ip) = to.host.parse() {
            return Ok(vec![SocketAddr::new(ip, to.port)]);
        }
        let found = self.names.find(&to.host).await;
        let mut all = found.map_err(|why| PeerError::NoConnection(format!("{to}: {why}")))?;
        all.order_by_key(SocketAddr::is_ipv6);
        all.iter_mut().for_each(|address| address.set_port(to.port));
        Ok(all)
    }
}

/// Why another node has not responded. It may have carried out the request all the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoResponse(pub String);

impl From<PeerError> for NoResponse {
    fn from(error: PeerError) -> Self {
        Self(error.to_string())
    }
}
