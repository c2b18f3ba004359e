//! Accepts the connections of one shard, has TLS handshakes completed, takes over connections from other shards, and
//! closes idle ones and those of deleted users. How many may open is decided in `max_connections.rs`.

use super::connection::{Connection, ConnectionLimits, Movable};
use super::max_connections::{ConnectionSlot, ConnectionSlots, Refused};
use super::service::Service;
use super::session::Session;
use crate::cores::connection_hand_over::{ConnectionMover, MovingConnection};
use crate::cores::connection_steering::Steering;
use crate::logging_rate_limit::LineLimit;
use crate::metrics::{Meters, OpenConnections};
use crate::security::tls::TlsSession;
use crate::security::transport::Transport;
use bytes::BytesMut;
use coreline_audit::Login;
use coreline_config::{BrokerConfig, ListenerId};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::describe_connections::ConnectionRow;
use coreline_io::sync::Notify;
use coreline_io::{IoErrorKind, Listener, Monotonic, Runtime, Socket, Stream};
use coreline_security::{Principal, SecurityProtocol};
use coreline_shards::ShardId;
use futures_util::future::{Either, join_all, select};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long to wait before the next accept when the node has no free connection slot, or after an error.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// How long current requests may take when the node stops.
const STOP_WAIT: Duration = Duration::from_millis(500);
/// How long a client may take to authenticate while others wait because too many have not.
const LOGIN_TIME: Duration = Duration::from_secs(10);
/// An address that opens connections too fast gets no answer for at most this long, so that it does not try again at
/// once.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// The most connections that a shard holds like this. Further ones are closed at once. Few, because `max.connections`
/// does not count them, and the process needs its descriptors for segments, too.
const HELD_MAX: usize = 20;
/// The pause between two lines in the log about refused connections: clients may try again and again.
const LINE_EVERY: Duration = Duration::from_secs(1);
/// The same for a listener that accepts nothing. It may be full again as soon as a place becomes free.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// The pause between two searches for connections to close.
const SEARCH_AGAIN: Duration = Duration::from_secs(1);
/// The shortest pause between two searches for idle connections. With `connections.max.idle.ms=0` there would be none,
/// and no other task of the core would ever run.
const IDLE_SEARCH_MIN: Duration = Duration::from_millis(100);

/// A socket on which one shard accepts connections.
#[derive(Debug)]
pub struct OpenListener {
    /// The socket.
    pub socket: Listener,
    /// The listener in the configuration.
    pub id: ListenerId,
    /// The core whose own port this is (`coreline.core.port`); `None` if all cores share the port.
    pub core: Option<ShardId>,
}

/// The settings of all listeners.
#[derive(Clone, Debug)]
pub struct ListenerOptions {
    /// The limits of each connection.
    pub limits: ConnectionLimits,
    /// `connections.max.idle.ms`. With `None`, idle connections stay open.
    pub idle: Option<Duration>,
    /// The connection limit, shared by the shards of the node.
    pub slots: ConnectionSlots,
    /// Moves connections between shards; `None` if connections do not move.
    pub mover: Option<Rc<ConnectionMover>>,
}

/// A connection that a listener has accepted, with or without TLS.
type Accepted = Connection<Transport<Socket>>;

/// The open connections of one shard.
struct Connections {
    open: RefCell<BTreeMap<u64, Rc<Accepted>>>,
    next_id: Cell<u64>,
    all_closed: Notify,
}

impl Connections {
    fn for_each(&self, mut f: impl FnMut(&Accepted)) {
        // Iterates over a copy: closing a connection may remove it from the map.
        let open: Vec<_> = self.open.borrow().values().cloned().collect();
        open.iter().for_each(|c| f(c));
    }

    /// Returns the connection among some that was not used for longest.
    fn least_recent(&self, is_meant: impl Fn(&Accepted) -> bool) -> Option<Rc<Accepted>> {
        let open = self.open.borrow();
        open.values().filter(|c| is_meant(c)).min_by_key(|c| c.last_active()).cloned()
    }

    async fn all_closed(&self) {
        while !self.open.borrow().is_empty() {
            self.all_closed.notified().await;
        }
    }

    fn insert(&self, connection: &Rc<Accepted>) -> u64 {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        self.open.borrow_mut().insert(id, Rc::clone(connection));
        id
    }

    fn remove(&self, id: u64) {
        let removed = self.open.borrow_mut().remove(&id);
        drop(removed);
        if self.open.borrow().is_empty() {
            self.all_closed.notify_all();
        }
    }
}

/// One shard's listener and its connections.
struct Server<V> {
    runtime: Runtime,
    service: Rc<V>,
    options: ListenerOptions,
    connections: Connections,
    /// True once no connection may open any more.
    has_stopped: Cell<bool>,
    /// Connections that get no answer before they are closed.
    held: Cell<usize>,
    refusal_lines: RefCell<LineLimit>,
    /// When connections may be closed again to make room.
    search_at: Cell<Monotonic>,
}

impl<V> OpenConnections for Server<V> {
    fn describe_from(&self, first: u64, config: &BrokerConfig, now: Monotonic) -> Option<(u64, ConnectionRow)> {
        let open = self.connections.open.borrow();
        open.range(first..).next().map(|(id, connection)| (*id, connection.describe(config, now)))
    }

    fn uses_from(&self, first: u64, wanted: &BTreeSet<(TopicId, bool)>) -> Option<(u64, Vec<(TopicId, bool)>)> {
        self.connections.open.borrow().range(first..).next().map(|(id, connection)| (*id, connection.uses(wanted)))
    }

    fn close_from(&self, first: u64, closes: &mut dyn FnMut(&Principal, SocketAddr) -> bool) -> Option<u64> {
        let next = self.connections.open.borrow().range(first..).next().map(|(id, open)| (*id, Rc::clone(open)));
        let (id, connection) = next?;
        if !connection.is_closing() && closes(&connection.principal(), connection.peer()) {
            connection.close_now();
        }
        Some(id)
    }
}

/// What moves with a connection to another shard, besides its stream and its steering.
struct MovingState<T> {
    session: Session,
    /// Present if the connection is encrypted.
    tls: Option<Box<TlsSession>>,
    slot: ConnectionSlot,
    /// See [`Service::SessionState`].
    service_state: T,
}

/// Accepts and serves connections on all listeners until `stop`. Then closes idle connections at once, others after their
/// current requests, and all that are left after half a second.
///
/// # Panics
/// If there is no listener.
pub async fn serve<V: Service>(
    runtime: Runtime,
    listeners: Vec<OpenListener>,
    service: Rc<V>,
    options: ListenerOptions,
    stop: impl Future<Output = ()>,
) {
    let connections = Connections { open: RefCell::default(), next_id: Cell::new(0), all_closed: Notify::default() };
    let server = Rc::new(Server {
        runtime,
        service,
        options,
        connections,
        has_stopped: Cell::new(false),
        held: Cell::default(),
        refusal_lines: RefCell::new(LineLimit::new(1, LINE_EVERY)),
        search_at: Cell::default(),
    });
    server.options.limits.meters.share_connections(&server);
    let mut stop = pin!(stop);
    assert!(!listeners.is_empty(), "a node has a listener");
    let accepting = pin!(join_all(listeners.iter().map(|listener| server.accept(listener))));
    let receiving = pin!(server.receive());
    let closing_idle = pin!(server.close_idle());
    let publishing = pin!(server.publish_load());
    let closing_deleted = pin!(server.close_deleted());
    let closing = select(closing_idle, closing_deleted);
    select(select(select(accepting, publishing), select(receiving, closing)), &mut stop).await;
    if let Some(mover) = &server.options.mover {
        mover.arrivals.close();
    }
    server.has_stopped.set(true);
    server.connections.for_each(Connection::close_soon);
    server.service.end_waits();
    let all_closed = pin!(server.connections.all_closed());
    let too_long = pin!(server.runtime.sleep(STOP_WAIT));
    if matches!(select(all_closed, too_long).await, Either::Right(_)) {
        server.connections.for_each(Connection::close_now);
    }
}

impl<V: Service> Server<V> {
    async fn accept(self: &Rc<Self>, listener: &OpenListener) {
        let OpenListener { socket, id, core } = listener;
        let runtime = &self.runtime;
        let slots = &self.options.slots;
        let security = &self.options.limits.security;
        let mut full_lines = LineLimit::new(1, WARN_EVERY);
        let mut error_lines = LineLimit::new(1, WARN_EVERY);
        let has_line = |lines: &mut LineLimit| lines.count(runtime.now().since_start(), 1).0;
        loop {
            if let Some(full) = slots.full(*id) {
                // New connections wait in the kernel's backlog, as with Kafka.
                if has_line(&mut full_lines) {
                    tracing::warn!("{full}: new connections must wait");
                }
                self.close_excess();
                self.close_strangers();
                runtime.sleep(ACCEPT_RETRY).await;
                continue;
            }
            if security.has_no_place(*id) {
                runtime.sleep(ACCEPT_RETRY).await;
                continue;
            }
            let stream = match socket.accept().await {
                Ok(stream) => stream,
                Err(error) => {
                    if has_line(&mut error_lines) {
                        tracing::warn!("failed to accept a connection: {error}");
                    }
                    runtime.sleep(ACCEPT_RETRY).await;
                    continue;
                }
            };
            let slot = match self.admit(*id, stream.peer_addr().ip().to_canonical()).await {
                Ok(slot) => slot,
                Err(hold) => {
                    self.dismiss(stream, hold);
                    continue;
                }
            };
            let session = Session::new(stream.peer_addr(), security.stranger(*id), *id, *core);
            // A client that connects to a core's own port stays on that core.
            let mover = self.options.mover.as_ref().filter(|_| core.is_none());
            let steering = mover.map(|mover| mover.new_steering(runtime.now()));
            if security.uses_tls(*id) {
                self.spawn_handshake(stream, session, slot, steering);
            } else {
                self.spawn_connection(Transport::Plain(stream), session, slot, BytesMut::new(), steering);
            }
        }
    }

    /// Gives a connection from `address` a slot. Waits until there is one, and while connections open too fast. As in
    /// Kafka, further connections of the listener wait, too.
    ///
    /// # Errors
    /// The address has too many connections, or opens them too fast: the connection must be closed after this time.
    async fn admit(&self, listener: ListenerId, address: IpAddr) -> Result<ConnectionSlot, Duration> {
        let runtime = &self.runtime;
        let slots = &self.options.slots;
        let security = &self.options.limits.security;
        let counted =
            self.service.look(|image| security.count_connection(&image.security.quotas, address, runtime.now()));
        if let Err(wait) = counted {
            self.log_refused(address, "the address exceeded its connection_creation_rate quota");
            return Err(wait.min(HOLD_MAX));
        }
        let pause = slots.pace(listener, runtime.now());
        if !pause.is_zero() {
            runtime.sleep(pause).await;
        }
        loop {
            match slots.take(listener, address, runtime.now()) {
                Ok(slot) => {
                    self.close_excess();
                    return Ok(slot);
                }
                Err(Refused::Full) => {
                    self.close_excess();
                    self.close_strangers();
                    runtime.sleep(ACCEPT_RETRY).await;
                }
                Err(Refused::Address(max)) => {
                    self.log_refused(
                        address,
                        &format!("the address has {max} connections, the limit set by max.connections.per.ip"),
                    );
                    return Err(Duration::ZERO);
                }
            }
        }
    }

    /// Logs why a connection is refused, unless another one was just logged.
    fn log_refused(&self, address: IpAddr, why: &str) {
        let now = self.runtime.now().since_start();
        let (has_line, _) = self.refusal_lines.borrow_mut().count(now, 1);
        if has_line {
            tracing::info!(client = %address, "connection refused: {why}");
        }
    }

    /// Closes a connection that is refused, after some time.
    fn dismiss(self: &Rc<Self>, stream: Socket, hold: Duration) {
        if hold.is_zero() || self.held.get() >= HELD_MAX {
            return;
        }
        self.held.set(self.held.get() + 1);
        let server = Rc::clone(self);
        drop(self.runtime.spawn(V::GROUP, "refused connection", async move {
            server.runtime.sleep(hold).await;
            drop(stream);
            server.held.set(server.held.get() - 1);
        }));
    }

    /// Closes the connection of a client that was not used for longest, if other brokers have taken the place of
    /// clients.
    fn close_excess(&self) {
        let slots = &self.options.slots;
        let of_clients =
            |connection: &Connection<_>| !connection.is_closing() && !slots.is_for_brokers(connection.listener());
        if slots.has_excess()
            && let Some(connection) = self.connections.least_recent(of_clients)
            && slots.claim_excess()
        {
            tracing::info!(
                peer = %connection.peer(),
                "closed a client connection to admit an inter-broker connection within max.connections"
            );
            connection.close_now();
        }
    }

    /// Closes the connections of clients that take too long to authenticate: others wait for their place.
    fn close_strangers(&self) {
        let now = self.runtime.now();
        if now < self.search_at.get() {
            return;
        }
        self.search_at.set(now.plus(SEARCH_AGAIN));
        self.connections.for_each(|connection| {
            let since = connection.slot().stranger_since();
            if since.is_some_and(|since| now.since(since) >= LOGIN_TIME) {
                tracing::debug!(peer = %connection.peer(), "connection closed: the client has not authenticated");
                connection.close_now();
            }
        });
    }

    /// Has the TLS handshake of a connection completed, and then serves it.
    fn spawn_handshake(
        self: &Rc<Self>,
        stream: Socket,
        mut session: Session,
        slot: ConnectionSlot,
        steering: Option<Steering>,
    ) {
        let server = Rc::clone(self);
        drop(self.runtime.spawn(V::GROUP, "TLS handshake", async move {
            let ConnectionLimits { security, meters, .. } = &server.options.limits;
            let address = session.peer;
            let audit = |result: Result<&Principal, (Option<&str>, &str)>| {
                let login = Login { address, mechanism: "TLS", is_http: false, result };
                server.service.audit().into_iter().for_each(|audit| audit.login(login));
            };
            match security.accept(&server.runtime, stream, session.listener).await {
                Ok((stream, identity)) => {
                    // With SASL, the client still has to authenticate.
                    if identity.protocol == SecurityProtocol::Ssl {
                        Meters::increment(&meters.authenticated[0]);
                        if *identity.principal != Principal::anonymous() {
                            audit(Ok(&identity.principal));
                        }
                    }
                    if !server.has_stopped.get() {
                        session.identity = identity;
                        server.spawn_connection(stream, session, slot, BytesMut::new(), steering);
                    }
                }
                // The reason is in the log already.
                Err(error) if error.kind == IoErrorKind::PermissionDenied => {
                    Meters::increment(&meters.unauthenticated[0]);
                    audit(Err((None, &error.to_string())));
                }
                // The client has hung up.
                Err(_) => {}
            }
        }));
    }

    /// Tells the other shards that this one runs, and how much load it has.
    async fn publish_load(&self) {
        let Some(mover) = &self.options.mover else { return std::future::pending().await };
        mover.publish_load(&self.runtime).await;
    }

    /// Takes over the connections that other shards send.
    async fn receive(self: &Rc<Self>) {
        let Some(mover) = &self.options.mover else { return std::future::pending().await };
        loop {
            let packed = mover.arrivals.next().await;
            match mover.receive::<MovingState<V::SessionState>>(&self.runtime, packed) {
                Ok(MovingConnection { stream, unread, steering, state }) => {
                    let MovingState { session, tls, slot, service_state } = state;
                    self.service.insert_session_state(service_state);
                    let stream = Transport::from_parts(stream, tls);
                    self.spawn_connection(stream, session, slot, unread, Some(steering));
                }
                Err(error) => tracing::warn!("failed to move a connection to another shard; it was closed: {error}"),
            }
        }
    }

    fn spawn_connection(
        self: &Rc<Self>,
        stream: Transport<Socket>,
        session: Session,
        slot: ConnectionSlot,
        unread: BytesMut,
        steering: Option<Steering>,
    ) {
        let gate = self.options.limits.security.gate(session.listener, session.login);
        let connection = Connection::new(stream, session, gate, slot, self.runtime.now());
        let id = self.connections.insert(&connection);
        let meters = Rc::clone(&self.options.limits.meters);
        meters.connections.set(meters.connections.get() + 1);
        let movable = self.options.mover.clone().zip(steering).map(|(mover, steering)| Movable { mover, steering });
        let limits = self.options.limits.clone();
        let serving =
            Rc::clone(&connection).serve(self.runtime.clone(), Rc::clone(&self.service), limits, unread, movable);
        let server = Rc::clone(self);
        // Detached: the task ends with its connection, which `connections` can close.
        let _connection = self.runtime.spawn(V::GROUP, "connection", async move {
            let leaving = serving.await;
            server.connections.remove(id);
            meters.connections.set(meters.connections.get() - 1);
            if let (Some(leaving), Some(mover)) = (leaving, &server.options.mover) {
                let (stream, session, slot) = connection.into_parts();
                tracing::debug!(peer = %session.peer, to = %leaving.to, unread = leaving.unread.len(), "connection moves");
                let service_state = server.service.remove_session_state(&session);
                let (stream, tls) = stream.into_parts();
                let state = MovingState { session, tls, slot, service_state };
                let moving = MovingConnection { stream, unread: leaving.unread, steering: leaving.steering, state };
                mover.send(&server.runtime, leaving.to, moving).await;
            }
        });
    }

    /// Closes the connections of deleted users that send no request: they are idle, or wait for records.
    async fn close_deleted(&self) {
        if !self.options.limits.security.accepts_scram() {
            return std::future::pending().await;
        }
        let mut searched = Weak::new();
        loop {
            self.runtime.sleep(SEARCH_AGAIN).await;
            let users = self.service.look(|image| Arc::downgrade(&image.security.scram));
            if !users.ptr_eq(&searched) {
                searched = users;
                self.connections.for_each(|connection| {
                    connection.close_if_deleted(&*self.service);
                });
            }
        }
    }

    /// Closes connections that were not used for `connections.max.idle.ms`.
    async fn close_idle(&self) {
        let Some(idle) = self.options.idle else { return std::future::pending().await };
        loop {
            // A connection may stay open a quarter longer than configured; in exchange the check costs nearly nothing.
            self.runtime.sleep((idle / 4).max(IDLE_SEARCH_MIN)).await;
            let now = self.runtime.now();
            self.connections.for_each(|connection| connection.close_if_idle(now, idle));
        }
    }
}
