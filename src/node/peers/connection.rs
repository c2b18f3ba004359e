//! A connection to another node. Requests are sent in the order of the calls, and answered in the same order.

use super::PeerError;
use crate::security::outgoing::{Outgoing, Secured, refused_certificate};
use crate::security::transport::Transport;
use bytes::{Bytes, BytesMut};
use coreline_formats::failure;
use coreline_formats::protocol::client_frame::{decode_answer, encode_request, next_answer};
use coreline_formats::protocol::replica_fetch::ReplicaFetchRequest;
use coreline_formats::protocol::source_versions::{API_VERSIONS_VERSION, SourceVersions, check_response};
use coreline_io::sync::{Notify, OneshotReceiver, OneshotSender, Permit, oneshot};
use coreline_io::{Monotonic, Runtime, Socket, Stream, TaskGroup};
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::{Request, StrBytes};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The largest answer that is read. The metadata of a million partitions takes about 100 MB.
const ANSWER_BYTES_MAX: usize = 1 << 30;
/// The largest response of another cluster, unless the caller sets a limit. It holds the metadata of 300,000 partitions.
const FOREIGN_BYTES_MAX: usize = 16 << 20;
/// Free space for each read.
const READ_BYTES: usize = 16 << 10;

/// A request that was sent, by its correlation id.
type Waiting = (i32, OneshotSender<Bytes>);

struct Shared {
    stream: Transport<Socket>,
    /// Requests that wait for an earlier one to be written.
    out: RefCell<VecDeque<Bytes>>,
    /// True while [`write()`] runs.
    is_writing: Cell<bool>,
    has_closed: Notify,
    waiting: RefCell<VecDeque<Waiting>>,
    next_id: Cell<i32>,
    closed: Cell<bool>,
    /// True if the other node belongs to another cluster, so that its responses are checked before they are decoded.
    is_foreign: Cell<bool>,
    /// The size of the largest response that is read.
    bytes_max: Cell<usize>,
    /// The announced size of a larger one, which has closed the connection.
    oversize: Cell<Option<usize>>,
    /// When the other node has last sent something.
    heard: Rc<Cell<Monotonic>>,
    /// Why the other node does not accept the certificate of this one, if it has said so.
    refusal: RefCell<Option<String>>,
}

impl Shared {
    fn close(&self) {
        if !self.closed.replace(true) {
            self.stream.shutdown();
            self.has_closed.notify_all();
        }
        // Dropping the senders ends all waiting calls.
        drop(self.waiting.take());
    }

    /// Closes the connection because a request got no answer in time. The caller may send the request again on another
    /// connection and go on. The first one must not arrive after that: a transaction marker would end the producer's
    /// next transaction.
    fn give_up(&self) {
        self.stream.abort();
        self.close();
    }

    /// Returns why a request has got no answer, once the connection is closed.
    fn failure(&self) -> PeerError {
        if let Some(size) = self.oversize.get() {
            return PeerError::Lost(format!(
                "the response has {size} bytes, expected at most {}",
                self.bytes_max.get()
            ));
        }
        match &*self.refusal.borrow() {
            Some(why) => PeerError::Distrust(format!("{}: {why}", self.stream.peer_addr())),
            None => PeerError::Lost("the connection was closed".to_owned()),
        }
    }

    fn waits_for(&self, id: i32) -> bool {
        self.waiting.borrow().iter().any(|(waiting, _)| *waiting == id)
    }
}

/// An open connection. Dropping it closes it, even if calls wait for answers.
pub struct Connection {
    runtime: Runtime,
    shared: Rc<Shared>,
    client_id: StrBytes,
    group: TaskGroup,
    /// When another connection should take the place of this one; `None` for never.
    until: Option<Monotonic>,
    /// Counts the bytes of answers to ReplicaFetch.
    fetched_bytes: Rc<Cell<u64>>,
    /// What the other node offers, if it belongs to another cluster.
    source_versions: Option<Rc<SourceVersions>>,
    /// Its place among the connections that the shard may have.
    pub(super) place: Option<Permit>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("is_closed", &self.is_closed()).finish_non_exhaustive()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl Connection {
    /// Begins to use a stream, which `security` has made secure.
    pub(super) fn new(
        runtime: &Runtime,
        security: &Rc<Outgoing>,
        Secured { stream, lifetime }: Secured<Socket>,
        client_id: &str,
        group: TaskGroup,
        fetched_bytes: Rc<Cell<u64>>,
    ) -> Self {
        let shared = Rc::new(Shared {
            stream,
            out: RefCell::default(),
            is_writing: Cell::new(false),
            has_closed: Notify::default(),
            waiting: RefCell::default(),
            next_id: Cell::new(0),
            closed: Cell::new(false),
            is_foreign: Cell::new(false),
            bytes_max: Cell::new(ANSWER_BYTES_MAX),
            oversize: Cell::new(None),
            heard: Rc::default(),
            refusal: RefCell::default(),
        });
        drop(runtime.spawn(group, "peer-reader", read(runtime.clone(), Rc::clone(&shared), Rc::clone(security))));
        let client_id = StrBytes::from_string(client_id.to_owned());
        let until = lifetime.map(|lifetime| runtime.now().plus(lifetime));
        Self {
            runtime: runtime.clone(),
            shared,
            client_id,
            group,
            until,
            fetched_bytes,
            source_versions: None,
            place: None,
        }
    }

    /// Notes that the other node belongs to another cluster, and asks for its versions. Call this before the first request.
    pub(super) async fn begin_foreign(&mut self, timeout: Duration) -> Result<(), PeerError> {
        self.shared.is_foreign.set(true);
        self.limit_responses(FOREIGN_BYTES_MAX);
        let response = self.call(API_VERSIONS_VERSION, &ApiVersionsRequest::default(), timeout).await?;
        self.source_versions =
            Some(Rc::new(SourceVersions::of(&response).map_err(|why| PeerError::NoConnection(why.into_message()))?));
        Ok(())
    }

    /// Returns the versions of a broker of another cluster. A node of this cluster is not asked, and seems to have none.
    pub fn source_versions(&self) -> Rc<SourceVersions> {
        self.source_versions.clone().unwrap_or_default()
    }

    /// Closes the connection at a response that announces more than `bytes`, before any memory is taken for it.
    pub fn limit_responses(&self, bytes: usize) {
        self.shared.bytes_max.set(bytes);
    }

    /// Returns true if a response was above the limit.
    pub fn had_oversize_response(&self) -> bool {
        self.shared.oversize.get().is_some()
    }

    /// Returns true if no request can be sent any more.
    pub fn is_closed(&self) -> bool {
        self.shared.closed.get()
    }

    /// Returns true if the next request should go on another connection: this one is closed, or the other node wants
    /// another login soon. Calls that are under way can finish.
    pub fn is_used_up(&self) -> bool {
        self.is_closed() || self.until.is_some_and(|until| self.runtime.now() >= until)
    }

    /// Returns a cell that holds when the other node has last sent something; zero before its first byte.
    pub fn heard(&self) -> Rc<Cell<Monotonic>> {
        Rc::clone(&self.shared.heard)
    }

    /// Resets the connection, and discards what has not been delivered.
    pub(super) fn give_up(&self) {
        self.shared.give_up();
    }

    /// Waits until the connection is closed.
    pub(super) async fn closed(&self) {
        while !self.is_closed() {
            self.shared.has_closed.notified().await;
        }
    }

    /// Sends a request now and waits for the answer. After `timeout` the connection is closed, even if the caller does
    /// not wait so long: later requests would wait for the same answer. Records of partitions may take longer, as long as
    /// they arrive.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub fn call<Q: Request>(
        &self,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> impl Future<Output = Result<Q::Response, PeerError>> + use<'_, Q> {
        let sent = self.send(version, request);
        async move {
            let (id, answer) = sent?;
            self.receive::<Q>(version, id, answer, timeout).await
        }
    }

    async fn receive<Q: Request>(
        &self,
        version: i16,
        id: i32,
        answer: OneshotReceiver<Bytes>,
        timeout: Duration,
    ) -> Result<Q::Response, PeerError> {
        let _watched = Watched { connection: self, id, until: self.runtime.now().plus(timeout) };
        let has_records = Q::KEY == ReplicaFetchRequest::KEY;
        let mut answer = match select(pin!(answer), pin!(self.too_long(timeout, has_records))).await {
            Either::Left((Some(answer), _)) => answer,
            Either::Left((None, _)) => return Err(self.shared.failure()),
            Either::Right(_) => {
                self.shared.give_up();
                return Err(PeerError::Lost(format!("no response within {} ms", timeout.as_millis())));
            }
        };
        if has_records {
            self.fetched_bytes.set(self.fetched_bytes.get().wrapping_add(answer.len() as u64));
        }
        let checked = if self.shared.is_foreign.get() { check_response(Q::KEY, version, &answer) } else { Ok(()) };
        let decoded = checked.and_then(|()| decode_answer(&mut answer, version).map_err(|error| failure!("{error}")));
        decoded.map_err(|error| {
            self.shared.close();
            PeerError::Lost(format!("failed to decode the response: {error}"))
        })
    }

    /// Waits for as long as an answer may take. With `has_records`, the time begins anew whenever something arrives: on a
    /// slow network, a follower would otherwise ask for the same records again and again, and never have them.
    async fn too_long(&self, timeout: Duration, has_records: bool) {
        let mut until = self.runtime.now().plus(timeout);
        while self.runtime.now() < until {
            self.runtime.sleep(until.since(self.runtime.now())).await;
            if has_records {
                until = until.max(self.shared.heard.get().plus(timeout));
            }
        }
    }

    fn send<Q: Request>(&self, version: i16, request: &Q) -> Result<(i32, OneshotReceiver<Bytes>), PeerError> {
        let id = self.shared.next_id.get();
        let frame = encode_request(&self.client_id, id, version, request)
            .map_err(|error| PeerError::Unreachable(format!("failed to encode the request: {error}")))?;
        let (sender, answer) = oneshot();
        if !self.is_closed() {
            self.shared.next_id.set(id.wrapping_add(1));
            self.shared.waiting.borrow_mut().push_back((id, sender));
            self.shared.out.borrow_mut().push_back(frame);
            self.begin_writing();
        }
        Ok((id, answer))
    }

    /// Writes at once, and starts a task only if that has to wait. Each acknowledgement of a follower would otherwise take one more
    /// turn of the scheduler.
    fn begin_writing(&self) {
        if self.shared.is_writing.replace(true) {
            return;
        }
        let mut writing = Box::pin(write(Rc::clone(&self.shared)));
        if writing.as_mut().now_or_never().is_none() {
            drop(self.runtime.spawn(self.group, "peer-writer", writing));
        }
    }
}

/// A request that waits for its answer.
struct Watched<'a> {
    connection: &'a Connection,
    id: i32,
    until: Monotonic,
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        let Connection { runtime, shared, group, .. } = self.connection;
        if !shared.waits_for(self.id) {
            return;
        }
        // The caller has given up early.
        let clock = runtime.clone();
        let shared = Rc::downgrade(shared);
        let id = self.id;
        let left = self.until.since(runtime.now());
        drop(runtime.spawn(*group, "peer-timeout", async move {
            clock.sleep(left).await;
            if let Some(shared) = shared.upgrade().filter(|shared| shared.waits_for(id)) {
                shared.give_up();
            }
        }));
    }
}

/// Writes requests until none is left.
async fn write(shared: Rc<Shared>) {
    while !shared.closed.get() && !shared.out.borrow().is_empty() {
        let mut parts = shared.out.take();
        if shared.stream.write_all(&mut parts).await.is_err() {
            shared.close();
        }
    }
    shared.is_writing.set(false);
}

async fn read(runtime: Runtime, shared: Rc<Shared>, security: Rc<Outgoing>) {
    let mut buffer = BytesMut::new();
    let mut has_answered = false;
    while !shared.closed.get() {
        buffer.reserve(READ_BYTES);
        match shared.stream.read(&mut buffer).await {
            Ok(0) => break,
            Ok(_) if has_answered => {}
            Ok(_) => {
                has_answered = true;
                security.note_trust(shared.stream.peer_addr());
            }
            Err(error) => {
                let refusal = refused_certificate(&error).filter(|_| !has_answered);
                if let Some(why) = &refusal {
                    security.note_distrust(shared.stream.peer_addr(), runtime.now(), why);
                }
                *shared.refusal.borrow_mut() = refusal;
                break;
            }
        }
        shared.heard.set(runtime.now());
        let bytes_max = shared.bytes_max.get();
        while let Some(answer) = next_answer(&mut buffer, bytes_max) {
            if answer.is_none() {
                let announced = buffer.first_chunk().map(|size| u32::from_be_bytes(*size) as usize);
                shared.oversize.set(announced.filter(|size| *size > bytes_max));
            }
            let first = shared.waiting.borrow_mut().pop_front();
            match (first, answer) {
                (Some((id, sender)), Some(answer)) if answer[..4] == id.to_be_bytes() => {
                    sender.send(answer);
                }
                // An answer that nobody waits for, or one that is too large: what follows cannot be trusted.
                _ => return shared.close(),
            }
        }
    }
    shared.close();
}
