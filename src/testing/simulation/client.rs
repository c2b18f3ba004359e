//! A connection of a Kafka client. Requests are sent in the order of the calls, and answered in the same order.

use crate::producer::REQUEST_TIMEOUT;
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use coreline_io::sync::{Notify, OneshotSender, oneshot};
use coreline_io::{Runtime, Socket, Stream, TaskGroup};
use futures_util::future::{Either, select};
use kafka_protocol::messages::{RequestHeader, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt::Debug;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Where clients log in, the one with this name has only the permissions of its ACLs. All others are super users.
pub(crate) const PLAIN_USER: &str = "alice";

/// There will be no answer: the connection was lost, or the request timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lost;

type AnyStream = Socket;

struct Waiting {
    correlation_id: i32,
    reply: OneshotSender<Bytes>,
}

struct Shared {
    stream: AnyStream,
    out: RefCell<VecDeque<Bytes>>,
    more: Notify,
    waiting: RefCell<VecDeque<Waiting>>,
    next_id: Cell<i32>,
    closed: Cell<bool>,
}

impl Shared {
    fn close(&self) {
        if !self.closed.replace(true) {
            self.stream.shutdown();
            self.more.notify_all();
        }
        // Dropping the senders ends all waiting calls.
        drop(self.waiting.take());
    }
}

/// An open connection. Dropping it closes it, even if calls wait for answers.
pub(crate) struct Connection {
    rt: Runtime,
    shared: Rc<Shared>,
    name: String,
    /// The server at the other end.
    pub(crate) server: ServerNumber,
}

impl Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.name, server_name(self.server))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl Connection {
    /// Connects to any server that serves clients.
    pub(crate) async fn open(world: &World, name: &str) -> Result<Self, Lost> {
        Self::open_to(world, name, world.any_broker()).await
    }

    pub(crate) async fn open_to(world: &World, name: &str, server: ServerNumber) -> Result<Self, Lost> {
        let rt = world.client.clone();
        let stream = rt.connect(world.servers[server].address()).await.map_err(|_| Lost)?;
        let shared = Rc::new(Shared {
            stream,
            out: RefCell::default(),
            more: Notify::default(),
            waiting: RefCell::default(),
            next_id: Cell::new(0),
            closed: Cell::new(false),
        });
        drop(rt.spawn(TaskGroup::Requests, "client-writer", write(shared.clone())));
        drop(rt.spawn(TaskGroup::Requests, "client-reader", read(shared.clone())));
        let connection = Self { rt, shared, name: name.to_owned(), server };
        if world.has_users() {
            connection.log_in(if name == PLAIN_USER { PLAIN_USER } else { "admin" }).await?;
        }
        Ok(connection)
    }

    async fn log_in(&self, user: &str) -> Result<(), Lost> {
        let plain = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str("PLAIN"));
        let begun = self.call(1, &plain, REQUEST_TIMEOUT).await?;
        let token = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0{user}").into());
        let done = self.call(1, &token, REQUEST_TIMEOUT).await?;
        if (begun.error_code, done.error_code) != (0, 0) {
            fail(format!("{self:?} cannot log in: {done:?}"));
        }
        Ok(())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.shared.closed.get()
    }

    /// Queues a request without an answer (Produce with acks=0).
    pub(crate) fn send_only<Q: Request>(&self, version: i16, request: &Q) {
        let correlation_id = self.shared.next_id.get();
        self.shared.next_id.set(correlation_id + 1);
        let frame = encode(&self.name, correlation_id, version, request);
        self.shared.out.borrow_mut().push_back(frame);
        self.shared.more.notify_all();
    }

    /// Queues a request now. The future only waits for the answer; after `timeout` it closes the connection.
    pub(crate) fn call<Q: Request + Debug>(
        &self,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> impl Future<Output = Result<Q::Response, Lost>> + 'static
    where
        Q::Response: Debug,
    {
        let (reply, answer) = oneshot();
        if !self.is_closed() {
            let correlation_id = self.shared.next_id.get();
            self.shared.waiting.borrow_mut().push_back(Waiting { correlation_id, reply });
            self.send_only(version, request);
        }
        let (shared, rt, name) = (self.shared.clone(), self.rt.clone(), format!("{self:?}"));
        async move {
            let found = match select(pin!(answer), pin!(rt.sleep(timeout))).await {
                Either::Left((found, _)) => found,
                Either::Right(_) => None,
            };
            let Some(mut bytes) = found else {
                shared.close();
                return Err(Lost);
            };
            bytes.advance(4);
            if Q::Response::header_version(version) > 0 && bytes.get_u8() != 0 {
                fail(format!("{name}: the header of an answer has tagged fields, but none are defined"));
            }
            match Q::Response::decode(&mut bytes, version) {
                Ok(answer) if bytes.is_empty() => Ok(answer),
                Ok(answer) => fail(format!("{name}: {} unexpected bytes after {answer:?}", bytes.len())),
                Err(e) => fail(format!("{name}: cannot decode an answer to API {} version {version}: {e}", Q::KEY)),
            }
        }
    }
}

fn encode<Q: Request>(client: &str, correlation_id: i32, version: i16, request: &Q) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(Q::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_string(client.to_owned())));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    // Use `Q::header_version`: the codec's table does not contain Coreline's own APIs.
    let encoded =
        header.encode(&mut frame, Q::header_version(version)).and_then(|()| request.encode(&mut frame, version));
    if let Err(e) = encoded {
        fail(format!("cannot encode a request of API {} version {version}: {e}", Q::KEY));
    }
    let size = frame.len() as i32 - 4;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame.freeze()
}

async fn write(shared: Rc<Shared>) {
    while !shared.closed.get() {
        let mut parts = shared.out.take();
        if parts.is_empty() {
            shared.more.notified().await;
        } else if shared.stream.write_all(&mut parts).await.is_err() {
            shared.close();
        }
    }
}

async fn read(shared: Rc<Shared>) {
    let mut buffer = BytesMut::new();
    while !shared.closed.get() {
        buffer.reserve(4096);
        if !matches!(shared.stream.read(&mut buffer).await, Ok(n) if n > 0) {
            break;
        }
        while let Some(frame) = next_frame(&mut buffer) {
            if shared.closed.get() {
                return;
            }
            let id = (&frame[..4]).get_i32();
            let first = shared.waiting.borrow_mut().pop_front();
            match first {
                Some(waiting) if waiting.correlation_id == id => {
                    waiting.reply.send(frame);
                }
                Some(waiting) => fail(format!("expected an answer to request {}, got {id}", waiting.correlation_id)),
                None => fail(format!("an unexpected answer to request {id}")),
            }
        }
    }
    shared.close();
}

fn next_frame(buffer: &mut BytesMut) -> Option<Bytes> {
    let prefix = buffer.first_chunk::<4>()?;
    let size = i32::from_be_bytes(*prefix);
    if !(4..1 << 26).contains(&size) {
        fail(format!("an answer of {size} bytes"));
    }
    if buffer.len() < 4 + size as usize {
        return None;
    }
    buffer.advance(4);
    Some(buffer.split_to(size as usize).freeze())
}
