//! One connection: reads requests, has them handled, and sends the responses in order.
//!
//! The requests of a connection are handled one after another, as in Kafka. Produce and OffsetCommit are exceptions: their
//! records are queued in order, and their responses may follow while the next request of the same API is read. A request
//! of any other API waits until these responses are written, so that it sees their effects.
//!
//! After a request the connection may move to another shard: `cores/connection_hand_over.rs` tells whether, and does it.
//! The connection moves once all responses are written, and takes the bytes of later requests along that were already read.
//!
//! A listener with SASL has a gate in front of the service: it answers the requests with which a client authenticates, and
//! closes the connection at any other one before that. The connection ends when the SCRAM credential of its login is deleted
//! (`connection/deleted_users.rs`).
//!
//! A handler may ask to be told when the client has gone (`disconnect_detection.rs`). Only then is the socket read during a request.
//!
//! While the memory for requests is used up, each connection handles one request at a time (`request_memory.rs`).
//!
//! A client that has used up a quota is muted: once all its responses are written, none of its requests is served for
//! as long as its response says (KIP-219). Meanwhile the connection counts as idle: it is closed after
//! `connections.max.idle.ms`, as in Kafka, and at once when the client is gone or the node stops. It moves to another
//! shard only afterwards.

mod deleted_users;

use super::disconnect_detection::Presence;
use super::frames::{Frame, FrameError, FrameReader, Peer};
use super::max_connections::ConnectionSlot;
use super::request_memory::RequestMemory;
use super::response_order::{Pipeline, Sent};
use super::service::{Close, Handled, Responded, Service, TimedResponse};
use super::session::{RequestContext, Session};
use crate::cores::connection_hand_over::{ConnectionMover, Served};
use crate::cores::connection_steering::Steering;
use crate::metrics::{Latencies, Meters, RequestInfo};
use crate::security::quota_usage::{KnownQuotas, Received, Usage};
use crate::security::sasl_gate::{Answer, FIRST_LOGIN_WITHIN, Gate, Message};
use crate::security::{ServerSecurity, audit};
use bytes::{Bytes, BytesMut};
use coreline_audit::{Actor, Login};
use coreline_cluster::controller::security::ScramUsers;
use coreline_config::{BrokerConfig, ListenerId};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::describe_connections::ConnectionRow;
use coreline_formats::protocol::frame::SIZE_LEN;
use coreline_formats::protocol::{ApiKey, Request};
use coreline_io::{JoinHandle, Monotonic, Runtime, Stream};
use coreline_monitoring::latency::{Stage, Timeline};
use coreline_monitoring::traffic::{Client, Slot, Transferred};
use coreline_security::quota::QuotaKey;
use coreline_security::server_login::{Expected, Turn};
use coreline_security::time_quota::on_core;
use coreline_security::{Principal, Rights};
use coreline_shards::ShardId;
use futures_util::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

/// A response without records of its own is counted from this size on. That of Forward may have records, too.
const COUNTED_BYTES: usize = 64 << 10;

/// The most bytes that are written before the connection counts as used: a client may read a large response for longer
/// than a connection may be idle.
const PIECE_BYTES: usize = 4 << 20;

/// How long a client that sends nothing more may wait for its last responses. One that is gone looks the same, and must
/// not keep its place for as long as a replica is silent.
const LAST_RESPONSES_WITHIN: Duration = Duration::from_secs(10);

/// The limits of each connection, and where it records its requests.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    /// `socket.request.max.bytes`.
    pub request_bytes_max: usize,
    /// The memory for the requests of this shard.
    pub memory: RequestMemory,
    /// The latencies of this shard.
    pub latencies: Rc<Latencies>,
    /// The counters of this shard.
    pub meters: Rc<Meters>,
    /// Who may connect, and what they may do.
    pub security: Arc<ServerSecurity>,
}

/// A connection, shared between its own tasks and the listener, which may close it.
#[derive(Debug)]
pub(crate) struct Connection<S> {
    stream: S,
    pipeline: Pipeline,
    session: Rc<RefCell<Session>>,
    /// Present on listeners with SASL.
    gate: Option<Gate>,
    /// The users among which the client's credential was last found. Changed ones have another address, as long as this exists.
    found_in: RefCell<Weak<ScramUsers>>,
    slot: ConnectionSlot,
    quotas: KnownQuotas,
    presence: Presence,
    /// When the last request arrived, or the last response or a piece of it was written.
    last_active: Cell<Monotonic>,
    /// A request is being handled.
    busy: Cell<bool>,
    /// The connection ends after the current request.
    closing: Cell<bool>,
    /// The task that writes pending responses; started with the first of them.
    writer: RefCell<Option<JoinHandle<()>>>,
    /// The API of the last request whose response could wait while others were read.
    previous: Cell<Option<ApiKey>>,
    /// Where the shard counts the traffic of this connection's client.
    traffic_slot: Cell<Slot>,
    /// Bytes received that are not part of the connection's load yet.
    new_bytes_in: Cell<u64>,
    /// The same for bytes sent.
    new_bytes_out: Cell<u64>,
}

impl<S: Stream> Connection<S> {
    /// Creates a connection on `stream`. Its listener has a `gate` if it uses SASL.
    pub(crate) fn new(
        stream: S,
        mut session: Session,
        gate: Option<Gate>,
        slot: ConnectionSlot,
        now: Monotonic,
    ) -> Rc<Self> {
        // A connection that comes from another shard keeps its age.
        session.opened.get_or_insert(now);
        let gate = gate.map(|gate| gate.of_client(session.peer.ip()));
        if gate.is_none() || session.login.is_some() {
            slot.authenticated();
        }
        Rc::new(Self {
            stream,
            pipeline: Pipeline::default(),
            session: Rc::new(RefCell::new(session)),
            gate,
            found_in: RefCell::default(),
            slot,
            quotas: KnownQuotas::default(),
            presence: Presence::default(),
            last_active: Cell::new(now),
            busy: Cell::new(false),
            closing: Cell::new(false),
            writer: RefCell::default(),
            previous: Cell::new(None),
            traffic_slot: Cell::default(),
            new_bytes_in: Cell::default(),
            new_bytes_out: Cell::default(),
        })
    }

    /// Returns the time at which the last request arrived or the last response was written.
    pub(crate) fn last_active(&self) -> Monotonic {
        self.last_active.get()
    }

    /// Returns true while a request is handled or a response is pending.
    pub(crate) fn is_working(&self) -> bool {
        self.busy.get() || self.pipeline.unfinished() > 0
    }

    /// Returns true if the connection has been told to close.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.get()
    }

    /// Returns the client's address.
    pub(crate) fn peer(&self) -> SocketAddr {
        self.session.borrow().peer
    }

    /// Returns who the client is.
    pub(super) fn principal(&self) -> Arc<Principal> {
        Arc::clone(&self.session.borrow().identity.principal)
    }

    /// Returns the slot of the connection.
    pub(super) fn slot(&self) -> &ConnectionSlot {
        &self.slot
    }

    /// Returns the listener through which the client came.
    pub(crate) fn listener(&self) -> ListenerId {
        self.session.borrow().listener
    }

    /// Returns those of some reads and writes of topics that the connection has made.
    pub(super) fn uses(&self, wanted: &BTreeSet<(TopicId, bool)>) -> Vec<(TopicId, bool)> {
        self.session.borrow().used_topics.among(wanted)
    }

    /// Describes the connection, except for its core.
    pub(super) fn describe(&self, config: &BrokerConfig, now: Monotonic) -> ConnectionRow {
        let Session { peer, identity, client_id, software, listener, login, opened, .. } = &*self.session.borrow();
        let ms_since = |then| i64::try_from(now.since(then).as_millis()).unwrap_or(i64::MAX);
        let software = software.as_ref().map(|software| format!("{} {}", cut(&software.name), cut(&software.version)));
        ConnectionRow {
            address: peer.to_string(),
            principal: cut(&identity.principal.to_string()),
            client_id: client_id.as_deref().map(cut).unwrap_or_default(),
            software: software.unwrap_or_default(),
            listener: config.listeners.get(listener.0).map(|listener| listener.name.clone()).unwrap_or_default(),
            mechanism: login.map_or("", |login| login.mechanism.name()).to_owned(),
            core: 0,
            age_ms: opened.map_or(0, ms_since),
            idle_ms: if self.is_working() { 0 } else { ms_since(self.last_active.get()) },
        }
    }

    /// Closes the connection: at once if it is idle, otherwise after the current requests.
    pub(crate) fn close_soon(&self) {
        self.closing.set(true);
        if !self.is_working() {
            self.close_now();
        }
    }

    /// Closes the connection at once.
    pub(crate) fn close_now(&self) {
        self.closing.set(true);
        self.presence.leave();
        self.pipeline.close();
        self.stream.shutdown();
    }

    /// Closes the connection if it was not used for `idle`, which is `connections.max.idle.ms`. Also with a pending response:
    /// a client that reads nothing for so long is gone.
    pub(crate) fn close_if_idle(&self, now: Monotonic, idle: Duration) {
        if now.since(self.last_active.get()) >= idle {
            tracing::debug!(peer = %self.peer(), "connection closed: idle for {} ms", idle.as_millis());
            self.close_now();
        }
    }

    /// Serves the connection until it ends or moves to another shard. Logs one line if it ends with an error. `unread` are
    /// bytes that were read before.
    pub(crate) async fn serve<V: Service>(
        self: Rc<Self>,
        runtime: Runtime,
        service: Rc<V>,
        limits: ConnectionLimits,
        unread: BytesMut,
        mut movable: Option<Movable>,
    ) -> Option<Leaving> {
        let ConnectionLimits { request_bytes_max, memory, latencies, meters, security } = limits;
        let mut frames = FrameReader::new(unread, request_bytes_max, memory.clone());
        let shard = Environment {
            runtime,
            service,
            memory,
            latencies,
            meters: Rc::clone(&meters),
            security,
            request_bytes_max,
        };
        let end = self.serve_requests(&shard, &mut frames, &mut movable).await;
        match &end {
            Ok(None) => {}
            Ok(Some(to)) => {
                let steering = movable.expect("only a movable connection moves").steering;
                return Some(Leaving { to: *to, unread: frames.into_unread(), steering });
            }
            Err(End::Closed) => {}
            // Clients disconnect all the time: that is not worth a warning.
            Err(End::Frame(FrameError::Closed | FrameError::Io(_) | FrameError::Cut { .. })) => {
                tracing::debug!(peer = %self.peer(), "connection ended: {}", end.as_ref().unwrap_err());
                let is_client = self.previous.get().is_some_and(ApiKey::is_kafkas);
                if is_client && matches!(end, Err(End::Frame(FrameError::Closed))) {
                    // It may have closed only its own direction, as `ncat` does, and wait for the last responses.
                    let too_long = pin!(shard.runtime.sleep(LAST_RESPONSES_WITHIN));
                    select(pin!(self.pipeline.drained()), too_long).await;
                }
            }
            Err(reason) => {
                // Requests before the invalid one still get their responses.
                self.pipeline.drained().await;
                Meters::increment(&meters.refused);
                match self.gate.as_ref().filter(|gate| gate.expected() != Expected::Requests) {
                    Some(gate) => {
                        let is_again = self.session.borrow().login.is_some();
                        Meters::increment(&meters.unauthenticated[usize::from(is_again)]);
                        gate.log_failure(&shard.runtime, self.peer(), &reason.to_string());
                    }
                    None => shard.security.log_closed(&shard.runtime, self.peer(), &reason.to_string()),
                }
            }
        }
        self.close_now();
        shard.service.end_session(&self.session.borrow());
        None
    }

    /// Serves requests until the connection ends; returns the shard to which it moves, if it does.
    async fn serve_requests<V: Service>(
        self: &Rc<Self>,
        shard: &Environment<V>,
        frames: &mut FrameReader,
        movable: &mut Option<Movable>,
    ) -> Result<Option<ShardId>, End> {
        let runtime = &shard.runtime;
        let mut read_at = runtime.now();
        while !self.closing.get() {
            if let Some(gate) = &self.gate {
                let bytes_max = gate.request_bytes_max().unwrap_or(usize::MAX).min(shard.request_bytes_max);
                frames.limit(bytes_max, gate.expected());
            }
            let reads = frames.reads();
            let core_nanos = Cell::new(0);
            let peer = Peer { runtime, stream: &self.stream, last_active: &self.last_active };
            let frame = match self.gate.as_ref().and_then(|gate| gate.time_left(runtime)) {
                // Boxed, because most connections have authenticated, or need not.
                Some(left) => Box::pin(login_within(runtime, left, frames.next(peer))).await?,
                None if self.quotas.limit_time() => {
                    on_core(|| runtime.now().nanos, &core_nanos, pin!(frames.next(peer))).await?
                }
                None => frames.next(peer).await?,
            };
            let copied = &shard.meters.frame_copied_bytes;
            copied.set(copied.get() + frames.take_copied() as u64);
            self.busy.set(true);
            self.presence.set_watched(false);
            let now = runtime.now();
            self.last_active.set(now);
            // Without a new read, the frame arrived together with the one before.
            if frames.reads() > reads {
                read_at = now;
            }
            let mut timeline = shard.latencies.begin(read_at);
            timeline.mark(Stage::Queue, now.nanos);
            let result = self.serve_request(shard, frames, frame, timeline, core_nanos.get()).await;
            self.busy.set(false);
            let wait = result?;
            if self.presence.is_watched() || wait.is_some() {
                let muted_for = wait.map(|(_, wait)| wait).unwrap_or_default();
                let responded = Responded { is_sent: !self.presence.is_gone(), muted_for };
                Box::pin(shard.service.responded(&self.session, responded)).await;
            }
            if let Some((quota, wait)) = wait {
                self.mute(shard, frames, quota, wait).await?;
                // What has arrived meanwhile begins only now.
                read_at = runtime.now();
            }
            let target = movable.as_mut().and_then(|Movable { mover, steering }| {
                let Session { home, touched, .. } = &mut *self.session.borrow_mut();
                let served = Served {
                    home: *home,
                    touched,
                    bytes_in: self.new_bytes_in.take(),
                    bytes_out: self.new_bytes_out.take(),
                };
                mover.after_request(steering, served, self.last_active.get())
            });
            if target.is_some() && self.release_stream().await {
                return Ok(target);
            }
            // A read that need not wait yields by itself.
            if frames.has_frame() {
                runtime.yield_if_due().await;
            }
        }
        self.pipeline.drained().await;
        Ok(None)
    }

    /// Waits until all responses are written and only the caller uses the stream. Returns false if the connection is
    /// closed meanwhile.
    async fn release_stream(&self) -> bool {
        if !self.pipeline.drained().await || self.closing.get() {
            return false;
        }
        self.pipeline.close();
        let writer = self.writer.take();
        if let Some(writer) = writer {
            writer.await;
        }
        !self.closing.get()
    }

    /// Returns the stream, the session and the slot of a connection that moves, once [`Connection::serve`] has
    /// returned. Nothing else may hold the connection.
    pub(super) fn into_parts(self: Rc<Self>) -> (S, Session, ConnectionSlot) {
        let connection = Rc::into_inner(self).expect("nothing else holds a connection that moves");
        assert_eq!(connection.pipeline.unfinished(), 0, "a connection moves once all responses are written");
        let session = connection.session.borrow().clone();
        (connection.stream, session, connection.slot)
    }

    /// Serves nothing to a client that has used up a quota, for as long as it was told.
    ///
    /// # Errors
    /// The client is gone. It must not keep its place until then: one that opens a connection for each request would
    /// take those of all others.
    async fn mute<V>(
        &self,
        shard: &Environment<V>,
        frames: &mut FrameReader,
        quota: QuotaKey,
        wait: Duration,
    ) -> Result<(), FrameError> {
        let runtime = &shard.runtime;
        let muted = &shard.meters.muted[quota as usize];
        let until = runtime.now().plus(wait);
        let mut result = Ok(());
        muted.set(muted.get() + 1);
        // Earlier requests may still wait for their group commit. Meanwhile the node may have been told to stop.
        if self.pipeline.drained().await && !self.closing.get() {
            let waited = pin!(runtime.sleep(until.since(runtime.now())));
            let closed = pin!(self.pipeline.closed());
            let ended = pin!(frames.ended(&self.stream));
            if let Either::Right((error, _)) = select(select(waited, closed), ended).await {
                result = Err(error);
            }
        }
        muted.set(muted.get() - 1);
        self.last_active.set(runtime.now());
        result
    }

    /// Returns what the client may do, and begins to count what the request uses of its quotas.
    fn begin<V: Service>(
        &self,
        shard: &Environment<V>,
        request: &Request,
        bytes: usize,
        core_nanos: u64,
    ) -> (Rights, Usage) {
        let Session { identity, host, login, .. } = &*self.session.borrow();
        let rights =
            shard.security.rights(identity, host, || shard.service.look(|image| Arc::clone(&image.security.acls)));
        let received = Received { identity, rights: &rights, request, bytes, core_nanos };
        let usage = if self.gate.is_some() && login.is_none() {
            // As in Kafka. All clients that are about to log in would share a quota, and wait for each other.
            Usage::default()
        } else {
            shard.service.look(|image| {
                // Without a clone: all shards would write to its counter with each request.
                shard.security.usage(&shard.runtime, &image.security.quotas, &self.quotas, received)
            })
        };
        (rights, usage)
    }

    /// Serves a request. Returns how long its client must wait before the next one, and because of which quota.
    async fn serve_request<V: Service>(
        self: &Rc<Self>,
        shard: &Environment<V>,
        frames: &mut FrameReader,
        frame: Frame,
        mut timeline: Box<Timeline>,
        core_nanos: u64,
    ) -> Result<Option<(QuotaKey, Duration)>, End> {
        let runtime = &shard.runtime;
        let Frame { mut bytes, mut memory } = frame;
        let size = bytes.len();
        if let Some(gate) = self.gate.as_ref().filter(|gate| gate.expected() == Expected::BareToken) {
            drop(memory);
            let message = Message::BareToken(bytes.freeze());
            return Box::pin(self.log_in(shard, gate, message)).await.map(|()| None);
        }
        let request =
            Request::parse_of_client(&mut bytes, self.session.borrow().client_id.as_ref()).map_err(Close::because)?;
        let key = request.api.key;
        let info = RequestInfo::of(&request, SIZE_LEN + size);
        if self.session.borrow().client_id.is_none() {
            self.session.borrow_mut().client_id.clone_from(&info.client_id);
        }
        // Responses of different APIs are not pipelined together: each API sees the effects of the requests before.
        let same_api = key.is_pipelined() && self.previous.replace(Some(key)) == Some(key);
        let pipelined = same_api && !shard.memory.is_full();
        if !pipelined && self.pipeline.unfinished() > 0 {
            if !self.pipeline.drained().await {
                return Err(End::Closed);
            }
            timeline.mark_now(Stage::Queue, || runtime.now().nanos);
        }
        if let Some(gate) = &self.gate {
            // The listener's search misses a connection that is just logging in, or moving to another shard.
            if self.close_if_deleted(&*shard.service) {
                return Err(End::Closed);
            }
            let turn = gate.turn(&request, self.session.borrow().software.is_some(), runtime.now());
            if turn != Turn::Handler {
                drop(memory);
                let message = Message::Request(&request, turn, bytes.freeze());
                return Box::pin(self.log_in(shard, gate, message)).await.map(|()| None);
            }
        }
        let (rights, usage) = self.begin(shard, &request, size, core_nanos);
        let session = Rc::clone(&self.session);
        let presence = self.presence.clone();
        let context =
            RequestContext { request, session, timeline, rights: rights.clone(), usage: usage.clone(), presence };
        let handled = {
            let handling = pin!(shard.service.handle(context, bytes, &mut memory));
            self.run_handler(frames, pin!(usage.measure(runtime, handling))).await
        };
        usage.count_time(runtime);
        let refused = rights.take_refused();
        if !refused.is_empty() {
            let principal = Arc::clone(&self.session.borrow().identity.principal);
            let client_id = info.client_id.clone();
            let actor = Actor { address: self.peer(), client_id, principal, api: key.name(), is_http: false };
            audit::denied(shard.service.audit(), &actor, refused);
        }
        // A fetch may have waited for records that were written after its user was deleted. Other requests get their responses:
        // a user may delete itself.
        if self.gate.is_some()
            && matches!(key, ApiKey::Fetch | ApiKey::ShareFetch)
            && self.close_if_deleted(&*shard.service)
        {
            return Err(End::Closed);
        }
        match settled(handled.map_err(|close| close.of_request(&info))?, &usage) {
            // All earlier responses are written, so this task may write the response itself.
            Handled::Ready(response) if self.pipeline.unfinished() == 0 => {
                // How long the client takes to read the response must not keep request memory reserved.
                drop(memory);
                self.write_response(shard, response, &info, &usage).await?;
            }
            handled => {
                if self.writer.borrow().is_none() {
                    self.start_writer(shard);
                }
                if !self.pipeline.push(handled.into_pending(), info, memory).await {
                    return Err(End::Closed);
                }
            }
        }
        let throttled = self.session.borrow_mut().throttled_for.take().map(|wait| (QuotaKey::ProducerByteRate, wait));
        Ok(usage.wait().into_iter().chain(throttled).max_by_key(|(_, wait)| *wait))
    }

    /// Runs a handler to its end, and watches the client once the handler asks for that.
    async fn run_handler<F: Future>(&self, frames: &mut FrameReader, mut handling: Pin<&mut F>) -> F::Output {
        let unwatched = poll_fn(|cx| match handling.as_mut().poll(cx) {
            Poll::Pending if !self.presence.is_watched() => Poll::Pending,
            polled => Poll::Ready(polled),
        });
        let rest = match unwatched.await {
            Poll::Ready(handled) if !self.presence.is_watched() => return handled,
            // A client may be gone before a handler that never waits has begun.
            Poll::Ready(handled) => Either::Left(std::future::ready(handled)),
            Poll::Pending => Either::Right(handling),
        };
        // Boxed, because most connections never get here.
        let end = Box::pin(frames.read_to_end(&self.stream));
        // The socket comes first, so that the handler does not act for a client whose end has arrived.
        match select(end, rest).await {
            Either::Left((end, rest)) => {
                self.presence.leave();
                if let Err(error) = end {
                    tracing::debug!(peer = %self.peer(), "connection ended: {error}");
                    self.close_now();
                }
                rest.await
            }
            Either::Right((handled, _)) => handled,
        }
    }

    /// Writes a response. No other one may be pending.
    async fn write_response<V: Service>(
        &self,
        shard: &Environment<V>,
        response: TimedResponse,
        info: &RequestInfo,
        usage: &Usage,
    ) -> Result<(), End> {
        assert_eq!(self.pipeline.unfinished(), 0, "responses are written in the order of their requests");
        let runtime = &shard.runtime;
        let len = response.checked_len(info)?;
        let TimedResponse { frame, mut timeline } = response;
        let is_counted = frame.parts.len() > 1 || len >= COUNTED_BYTES;
        let _counted = is_counted.then(|| shard.memory.count_response(len));
        let mut parts = VecDeque::from(frame.parts);
        while !parts.is_empty() {
            let mut piece = next_piece(&mut parts);
            usage.measure(runtime, pin!(self.stream.lend_all(&mut piece))).await.map_err(FrameError::Io)?;
            usage.count_late_time(runtime);
            if !parts.is_empty() {
                self.last_active.set(runtime.now());
            }
        }
        let now = runtime.now();
        self.last_active.set(now);
        timeline.mark(Stage::Send, now.nanos);
        self.count_traffic(&shard.meters, now, info, len);
        shard.latencies.record(info, self.peer(), &timeline, || longest_stall(runtime, &timeline));
        shard.latencies.reuse(timeline);
        Ok(())
    }

    /// Attributes a completed request, and the `sent_bytes` of its response, to their client.
    fn count_traffic(&self, meters: &Meters, now: Monotonic, info: &RequestInfo, sent_bytes: usize) {
        let Session { identity, peer, .. } = &*self.session.borrow();
        let id = info.client_id.as_deref().unwrap_or_default();
        let client = Client { principal: &identity.principal, id, host: peer.ip() };
        let bytes = Transferred { received: info.bytes as u64, sent: sent_bytes as u64 };
        self.new_bytes_in.set(self.new_bytes_in.get() + bytes.received);
        self.new_bytes_out.set(self.new_bytes_out.get() + bytes.sent);
        self.traffic_slot.set(meters.count_request(now, self.traffic_slot.get(), client, bytes));
    }

    /// Answers a client that authenticates, and remembers who it is. The request's memory is returned already: a client
    /// that is refused waits for a moment.
    async fn log_in<V: Service>(&self, shard: &Environment<V>, gate: &Gate, message: Message<'_>) -> Result<(), End> {
        let image = shard.service.look(|image| image.security.clone());
        let identity = self.session.borrow().identity.clone();
        let Answer { frame, client, refusal, user } = gate.answer(&shard.runtime, message, &identity, image).await;
        if let Some(audit) = shard.service.audit() {
            let proved = client.as_ref().map(|(identity, login)| {
                let proof = if identity.by_token { "delegation token" } else { login.mechanism.name() };
                (proof, Ok(&*identity.principal))
            });
            if let Some((mechanism, result)) =
                refusal.as_deref().map(|why| ("SASL", Err((user.as_deref(), why)))).or(proved)
            {
                audit.login(Login { address: self.peer(), mechanism, is_http: false, result });
            }
        }
        if let Some((identity, login)) = client {
            let mut session = self.session.borrow_mut();
            Meters::increment(&shard.meters.authenticated[usize::from(session.login.is_some())]);
            session.identity = identity;
            session.login = Some(login);
            self.slot.authenticated();
        }
        let mut parts = VecDeque::from(frame.parts);
        let written = if parts.is_empty() { Ok(()) } else { self.stream.write_all(&mut parts).await };
        match refusal {
            // The log names it even if the client has not waited for the answer.
            Some(why) => Err(End::Close(Close(why))),
            None => Ok(written.map_err(FrameError::Io)?),
        }
    }

    /// Starts the task that writes pending responses. It ends when the pipeline is closed.
    #[cold]
    fn start_writer<V: Service>(self: &Rc<Self>, shard: &Environment<V>) {
        let connection = Rc::clone(self);
        let runtime = shard.runtime.clone();
        let latencies = Rc::clone(&shard.latencies);
        let meters = Rc::clone(&shard.meters);
        let security = Arc::clone(&shard.security);
        let writer = shard.runtime.spawn(V::GROUP, "connection-writer", async move {
            connection.write_responses(runtime, latencies, meters, security).await;
        });
        self.writer.replace(Some(writer));
    }

    async fn write_responses(
        self: Rc<Self>,
        runtime: Runtime,
        latencies: Rc<Latencies>,
        meters: Rc<Meters>,
        security: Arc<ServerSecurity>,
    ) {
        let on_written = |now: Monotonic, sent: Sent| {
            let Sent { info, timeline, bytes } = sent;
            self.last_active.set(now);
            self.count_traffic(&meters, now, &info, bytes);
            latencies.record(&info, self.peer(), &timeline, || longest_stall(&runtime, &timeline));
            latencies.reuse(timeline);
        };
        match self.pipeline.write(&self.stream, || runtime.now(), on_written).await {
            // The connection is closed already, or moves.
            Ok(Ok(())) => {}
            Ok(Err(close)) => {
                security.log_closed(&runtime, self.peer(), &close.to_string());
                self.close_now();
            }
            // The client has disconnected, most likely.
            Err(error) => {
                tracing::debug!(peer = %self.peer(), "connection ended: {error}");
                self.close_now();
            }
        }
        let unwritten = self.pipeline.abandon();
        // A closed connection must not keep its place until then.
        drop(self);
        unwritten.await;
    }
}

/// What a connection needs to move to another shard.
#[derive(Debug)]
pub(crate) struct Movable {
    /// Decides whether it moves, for all connections of the shard.
    pub mover: Rc<ConnectionMover>,
    /// The shards that the connection has used.
    pub steering: Steering,
}

/// A connection that moves to another shard. All responses are written, and no read or write is under way.
#[derive(Debug)]
pub(crate) struct Leaving {
    /// The shard that serves the connection from now on.
    pub to: ShardId,
    /// Bytes that were read and not handled.
    pub unread: BytesMut,
    /// The shards that the connection has used.
    pub steering: Steering,
}

/// The parts of its shard that a connection uses.
struct Environment<V> {
    runtime: Runtime,
    service: Rc<V>,
    memory: RequestMemory,
    latencies: Rc<Latencies>,
    meters: Rc<Meters>,
    security: Arc<ServerSecurity>,
    request_bytes_max: usize,
}

/// Returns a name that a client has chosen, shortened and marked if it is long: clients may send 32 KiB.
fn cut(name: &str) -> String {
    const BYTES_MAX: usize = 255;
    if name.len() <= BYTES_MAX {
        name.to_owned()
    } else {
        format!("{}…", &name[..name.floor_char_boundary(BYTES_MAX)])
    }
}

/// Removes the first [`PIECE_BYTES`] bytes of a response, or all of it.
fn next_piece(parts: &mut VecDeque<Bytes>) -> VecDeque<Bytes> {
    let mut len = 0;
    let beyond = parts.iter().position(|part| {
        len += part.len();
        len > PIECE_BYTES
    });
    let Some(at) = beyond else { return std::mem::take(parts) };
    let rest = parts.split_off(at);
    let mut piece = std::mem::replace(parts, rest);
    let divided = &mut parts[0];
    piece.push_back(divided.split_to(divided.len() - (len - PIECE_BYTES)));
    piece
}

/// Writes into each response how long the client must wait because of its quotas.
fn settled(handled: Handled, usage: &Usage) -> Handled {
    match handled {
        handled if !usage.is_counted() => handled,
        Handled::Ready(mut response) => {
            usage.settle(&mut response.frame);
            Handled::Ready(response)
        }
        Handled::Pending(pending) => {
            let usage = usage.clone();
            Handled::Pending(Box::pin(async move {
                let mut response = pending.await?;
                usage.settle(&mut response.frame);
                Ok(response)
            }))
        }
    }
}

/// Returns the task that held the core longest while the request was served, and for how long.
fn longest_stall(runtime: &Runtime, timeline: &Timeline) -> Option<coreline_monitoring::latency::Stall> {
    let at = |nanos| Monotonic { nanos };
    let (task, took) = runtime.longest_stall_between(at(timeline.begun()), at(timeline.ended()))?;
    Some(coreline_monitoring::latency::Stall { task: task.to_owned(), nanos: took.as_nanos() as u64 })
}

/// Waits for the next request of a client that has not authenticated.
async fn login_within(
    runtime: &Runtime,
    left: Duration,
    next: impl Future<Output = Result<Frame, FrameError>>,
) -> Result<Frame, End> {
    let next = pin!(next);
    let end = pin!(runtime.sleep(left));
    // The end also counts if a request is there already: a client that always has one would stay for ever.
    if !left.is_zero()
        && let Either::Left((frame, _)) = select(next, end).await
    {
        return Ok(frame?);
    }
    let within = FIRST_LOGIN_WITHIN.as_secs();
    Err(End::Close(Close(format!("the client did not authenticate within {within} seconds"))))
}

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Close(#[from] Close),
    /// The writer or the listener has closed the connection and logged the reason.
    #[error("closed already")]
    Closed,
}
