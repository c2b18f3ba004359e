//! Connections in the simulator, with a service that responds when a test says so.

mod accepting;
mod half_closed;
mod large_requests;
mod logins;
mod moves;
mod muting;
mod presence;
mod spreading;

use super::connection::ConnectionLimits;
use super::listener::{self, ListenerOptions, OpenListener};
use super::request_memory::{RequestMemory, Reservation};
use super::{Close, ConnectionSlots, Handled, RequestContext, Service, Session, TimedResponse};
use crate::metrics::{Latencies, Meters};
use crate::security::ServerSecurity;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use coreline_cluster::controller::ClusterImage;
use coreline_config::ListenerId;
use coreline_formats::protocol::ResponseFrame;
use coreline_formats::protocol::frame::{begin_response, finish_response};
use coreline_io::sim::{SimOptions, SimWorld};
use coreline_io::sync::{Notify, OneshotSender, oneshot};
use coreline_io::{ListenOptions, Runtime, Socket, Stream, TaskGroup};
use coreline_security::quota::{QuotaEntity, QuotaKey, QuotaLimit};
use coreline_shards::ShardId;
use futures_util::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Responds with the request's body. Responses of pipelined APIs wait until the test releases them. A body of `close`
/// closes the connection, and one of `huge` gets a response of 2 GiB. One of `watch` waits until the test releases it or the
/// client is gone.
#[derive(Default)]
struct Echo {
    handled: RefCell<Vec<(i16, Bytes)>>,
    pending: RefCell<VecDeque<OneshotSender<()>>>,
    /// The number of requests that have ended because their clients were gone.
    abandoned: Cell<usize>,
    /// Extra bytes in responses that are not pipelined.
    padding: Cell<usize>,
    /// Responds with the first bytes of the body only.
    short_responses: Cell<bool>,
    /// The first byte of a body names the shard that the request uses: `0`, `1`, …, or `-` for none.
    uses_shards: Cell<bool>,
    /// The state of sessions that came from other shards.
    received_states: RefCell<Vec<i32>>,
    /// Every request uses this fetch session, unless it is 0.
    fetch_session: Cell<i32>,
    /// The session of each request.
    sessions: RefCell<Vec<Session>>,
    /// The metadata that connections see.
    image: RefCell<ClusterImage>,
}

impl Echo {
    fn set_quota(&self, entity: &QuotaEntity, key: QuotaKey, limit: Option<QuotaLimit>) {
        Arc::make_mut(&mut self.image.borrow_mut().security.quotas).set(entity, key, limit);
    }
}

impl Service for Echo {
    type SessionState = Vec<i32>;

    fn remove_session_state(&self, session: &Session) -> Vec<i32> {
        session.fetch_sessions.clone()
    }

    fn insert_session_state(&self, state: Vec<i32>) {
        self.received_states.borrow_mut().extend(state);
    }

    fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        read(&self.image.borrow())
    }

    async fn handle(
        &self,
        context: RequestContext,
        body: BytesMut,
        _memory: &mut Reservation,
    ) -> Result<Handled, Close> {
        let client = (&body[..] == b"watch").then(|| context.watch_client());
        let RequestContext { request, timeline, .. } = context;
        let body = body.freeze();
        self.sessions.borrow_mut().push(context.session.borrow().clone());
        context.session.borrow_mut().remember_fetch_session(self.fetch_session.get());
        if self.uses_shards.get() && body[0] != b'-' {
            let shard = ShardId(u16::from(body[0] - b'0'));
            context.session.borrow_mut().touched.add(shard, 1);
        }
        self.handled.borrow_mut().push((request.header.api_key, body.clone()));
        if &body[..] == b"close" {
            return Err(Close::because("the test says so"));
        }
        if let Some(client) = client {
            let (sender, receiver) = oneshot();
            self.pending.borrow_mut().push_back(sender);
            let is_abandoned = matches!(select(pin!(client.gone()), receiver).await, Either::Left(_));
            self.abandoned.set(self.abandoned.get() + usize::from(is_abandoned));
        }
        let body = if self.short_responses.get() { body.slice(..body.len().min(10)) } else { body };
        let mut frame = begin_response(request.api, 0, request.header.correlation_id, body.len());
        frame.put_slice(&body);
        frame.put_bytes(b'.', if request.api.key.is_pipelined() { 0 } else { self.padding.get() });
        finish_response(&mut frame, 0);
        let frame = match &body[..] {
            b"huge" => ResponseFrame { parts: vec![Bytes::from(vec![0; 1 << 20]); 1 << 11] },
            _ => ResponseFrame::single(frame.freeze()),
        };
        if !request.api.key.is_pipelined() {
            return Ok(Handled::Ready(TimedResponse { frame, timeline }));
        }
        let (sender, receiver) = oneshot();
        self.pending.borrow_mut().push_back(sender);
        Ok(Handled::Pending(Box::pin(async move {
            receiver.await;
            if body.starts_with(b"late close") {
                Err(Close::because("late"))
            } else {
                Ok(TimedResponse { frame, timeline })
            }
        })))
    }
}

/// Returns the first listener of a node.
fn one(socket: coreline_io::Listener) -> OpenListener {
    OpenListener { socket, id: ListenerId(0), core: None }
}

struct Broker {
    world: SimWorld,
    echo: Rc<Echo>,
    address: SocketAddr,
    stop: Rc<Notify>,
    memory: RequestMemory,
    meters: Rc<Meters>,
    slots: ConnectionSlots,
    serving: Rc<Cell<bool>>,
}

const REQUEST_MAX: usize = 100_000;

fn limits(memory: RequestMemory) -> ConnectionLimits {
    let (latencies, security) = (Rc::new(Latencies::new(0)), ServerSecurity::plaintext());
    ConnectionLimits { request_bytes_max: REQUEST_MAX, memory, latencies, meters: Rc::default(), security }
}

fn start(seed: u64, change: impl FnOnce(&mut ListenerOptions)) -> Broker {
    start_in(SimWorld::new(seed, SimOptions::default()), change)
}

fn start_in(world: SimWorld, change: impl FnOnce(&mut ListenerOptions)) -> Broker {
    let runtime = world.node("broker").runtime();
    let (echo, stop, serving) = (Rc::new(Echo::default()), Rc::new(Notify::default()), Rc::new(Cell::new(true)));
    let memory = RequestMemory::new(1 << 20);
    let mut options = ListenerOptions {
        limits: limits(memory.clone()),
        idle: Some(Duration::from_secs(60)),
        slots: ConnectionSlots::new(100),
        mover: None,
    };
    change(&mut options);
    let (slots, meters) = (options.slots.clone(), Rc::clone(&options.limits.meters));
    let address = SocketAddr::new(runtime.ip(), 0);
    let listener = world.block_on(runtime.listen(address, ListenOptions::default())).unwrap();
    let address = listener.local_addr();
    let (service, stopped, over, rt) = (echo.clone(), stop.clone(), serving.clone(), runtime.clone());
    drop(runtime.spawn(TaskGroup::Requests, "listener", async move {
        listener::serve(rt, vec![one(listener)], service, options, async move { stopped.notified().await }).await;
        over.set(false);
    }));
    Broker { world, echo, address, stop, memory, meters, slots, serving }
}

struct Client {
    stream: Rc<Socket>,
    got: BytesMut,
}

impl Broker {
    fn client_runtime(&self) -> Runtime {
        self.world.node("client").runtime()
    }

    async fn connect(&self) -> Client {
        let stream = self.client_runtime().connect(self.address).await.unwrap();
        Client { stream: Rc::new(stream), got: BytesMut::new() }
    }

    /// Lets `count` Produce requests be answered.
    async fn commit(&self, count: usize) {
        for _ in 0..count {
            loop {
                if let Some(sender) = self.echo.pending.borrow_mut().pop_front() {
                    sender.send(());
                    break;
                }
                self.client_runtime().sleep(Duration::from_millis(1)).await;
            }
        }
    }

    async fn wait_for(&self, what: impl Fn(&Self) -> bool) {
        while !what(self) {
            self.client_runtime().sleep(Duration::from_millis(1)).await;
        }
    }

    fn handled(&self) -> usize {
        self.echo.handled.borrow().len()
    }
}

fn frame(key: i16, correlation_id: i32, body: &[u8]) -> Bytes {
    // Produce 3, OffsetCommit 2 and Metadata 0 have headers without tagged fields.
    let version = match key {
        PRODUCE => 3,
        OFFSET_COMMIT => 2,
        _ => 0,
    };
    let mut frame = BytesMut::new();
    frame.put_i32(10 + body.len() as i32);
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(correlation_id);
    frame.put_i16(-1);
    frame.put_slice(body);
    frame.freeze()
}

const PRODUCE: i16 = 0;
const METADATA: i16 = 3;
const OFFSET_COMMIT: i16 = 8;

impl Client {
    async fn send(&self, frames: &[Bytes]) {
        let mut parts = VecDeque::from(frames.to_vec());
        self.stream.write_all(&mut parts).await.unwrap();
    }

    /// Returns the next response, or `None` when the broker has closed the connection.
    async fn receive(&mut self) -> Option<(i32, Bytes)> {
        loop {
            if let Some(prefix) = self.got.first_chunk::<4>() {
                let size = u32::from_be_bytes(*prefix) as usize;
                if self.got.len() >= 4 + size {
                    self.got.advance(4);
                    let mut frame = self.got.split_to(size);
                    return Some((frame.get_i32(), frame.freeze()));
                }
            }
            self.got.reserve(4096);
            if !matches!(self.stream.read(&mut self.got).await, Ok(n) if n > 0) {
                return None;
            }
        }
    }
}

#[test]
fn produce_requests_pipeline_and_are_answered_in_order() {
    for seed in 0..20 {
        let broker = start(seed, |_| {});
        broker.world.block_on(async {
            let mut client = broker.connect().await;
            let frames: Vec<_> = (0..10).map(|i| frame(PRODUCE, i, &[i as u8; 100])).collect();
            client.send(&frames).await;
            client.send(&[frame(METADATA, 10, b"m")]).await;
            broker.wait_for(|b| b.handled() == 10).await;
            // Complete the last response first: it must wait for the others.
            let mut pending: Vec<_> = broker.echo.pending.borrow_mut().drain(..).collect();
            while let Some(sender) = pending.pop() {
                assert_eq!(broker.handled(), 10, "Metadata waits for the responses before it");
                sender.send(());
            }
            for i in 0..10 {
                assert_eq!(client.receive().await, Some((i, Bytes::from(vec![i as u8; 100]))), "seed {seed}");
            }
            assert_eq!(client.receive().await, Some((10, Bytes::from_static(b"m"))));
        });
    }
}

#[test]
fn only_requests_of_the_same_api_are_pipelined() {
    let broker = start(1, |_| {});
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        let all = [PRODUCE, OFFSET_COMMIT, OFFSET_COMMIT, PRODUCE];
        let frames: Vec<Bytes> = (1..).zip(all).map(|(id, key)| frame(key, id, b"x")).collect();
        client.send(&frames).await;
        // After each step: how many to answer next, and how many requests are handled before that.
        for (answered, handled) in [(1, 1), (2, 3), (1, 4)] {
            broker.wait_for(|b| b.handled() == handled).await;
            broker.client_runtime().sleep(Duration::from_secs(1)).await;
            assert_eq!(broker.handled(), handled);
            broker.commit(answered).await;
        }
        for id in 1..=4 {
            assert_eq!(client.receive().await.expect("a response").0, id);
        }
    });
}

#[test]
fn frames_of_all_sizes_arrive_complete() {
    for seed in 0..10 {
        let broker = start(seed, |_| {});
        broker.world.block_on(async {
            let mut client = broker.connect().await;
            let sizes = [0, 1, 5000, 16_373, 16_374, 16_375, 70_000, 3, REQUEST_MAX - 10, 4, 40_000, 40_000, 9];
            let bodies: Vec<_> = sizes.iter().enumerate().map(|(i, n)| Bytes::from(vec![i as u8; *n])).collect();
            let frames: Vec<_> = bodies.iter().enumerate().map(|(i, b)| frame(METADATA, i as i32, b)).collect();
            let sender = Client { stream: client.stream.clone(), got: BytesMut::new() };
            let receiving = async {
                for (i, body) in bodies.iter().enumerate() {
                    let (id, answer) = client.receive().await.expect("a response");
                    assert_eq!((id, answer.len()), (i as i32, body.len()), "seed {seed}");
                    assert_eq!(answer, body);
                }
            };
            futures_util::future::join(sender.send(&frames), receiving).await;
        });
        assert_eq!(broker.memory.available(), 1 << 20, "all memory is returned");
    }
}

#[test]
fn an_invalid_frame_closes_the_connection_after_earlier_responses() {
    let unknown_api = frame(999, 2, b"");
    let unknown_version = {
        let mut bad = BytesMut::from(&frame(METADATA, 2, b"")[..]);
        bad[6..8].copy_from_slice(&99i16.to_be_bytes());
        bad.freeze()
    };
    let sizes = [i32::MIN, -1, 0, 7, REQUEST_MAX as i32 + 1, i32::MAX].map(|n| Bytes::from(n.to_be_bytes().to_vec()));
    let bad = [unknown_api, unknown_version, frame(METADATA, 2, b"close"), frame(PRODUCE, 2, b"close")];
    for bad in bad.into_iter().chain(sizes) {
        let broker = start(1, |_| {});
        broker.world.block_on(async {
            let mut client = broker.connect().await;
            client.send(&[frame(PRODUCE, 1, b"good"), bad]).await;
            broker.commit(1).await;
            assert_eq!(client.receive().await, Some((1, Bytes::from_static(b"good"))));
            assert_eq!(client.receive().await, None);
            broker.wait_for(|b| b.slots.open() == 0).await;
        });
    }
}

#[test]
fn a_response_that_closes_the_connection_comes_after_earlier_responses() {
    let broker = start(1, |_| {});
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        client.send(&[frame(PRODUCE, 1, b"one"), frame(PRODUCE, 2, b"late close"), frame(PRODUCE, 3, b"x")]).await;
        broker.commit(3).await;
        assert_eq!(client.receive().await, Some((1, Bytes::from_static(b"one"))));
        assert_eq!(client.receive().await, None);
        broker.wait_for(|b| b.slots.open() == 0).await;
    });
}

/// Fails if the process ends, or if the client gets the beginning of such a response.
#[test]
fn a_response_that_no_frame_can_hold_closes_only_its_connection() {
    for key in [METADATA, PRODUCE] {
        let broker = start(1, |_| {});
        broker.world.block_on(async {
            let (mut client, mut other) = (broker.connect().await, broker.connect().await);
            client.send(&[frame(PRODUCE, 1, b"one"), frame(key, 2, b"huge")]).await;
            broker.commit(if key == PRODUCE { 2 } else { 1 }).await;
            assert_eq!(client.receive().await, Some((1, Bytes::from_static(b"one"))));
            assert_eq!((client.receive().await, client.got.len()), (None, 0));
            other.send(&[frame(METADATA, 3, b"two")]).await;
            assert_eq!(other.receive().await, Some((3, Bytes::from_static(b"two"))));
        });
    }
}

#[test]
fn a_pipeline_is_bounded() {
    let broker = start(1, |_| {});
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        let many = super::response_order::PIPELINE_MAX + 50;
        let frames: Vec<_> = (0..many).map(|i| frame(PRODUCE, i as i32, b"x")).collect();
        client.send(&frames).await;
        let most = super::response_order::PIPELINE_MAX + 1;
        broker.wait_for(|b| b.handled() >= most).await;
        broker.client_runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.handled(), most);
        let answers = async {
            for i in 0..many {
                assert_eq!(client.receive().await.map(|(id, _)| id), Some(i as i32));
            }
        };
        futures_util::future::join(answers, broker.commit(many)).await;
    });
}

#[test]
fn a_client_that_does_not_read_blocks_only_itself_and_is_closed() {
    let broker = start(1, |_| {});
    broker.echo.padding.set(90_000);
    broker.world.block_on(async {
        let slow = broker.connect().await;
        let frames: Vec<_> = (0..100).map(|i| frame(METADATA, i, b"x")).collect();
        slow.send(&frames).await;
        // Its first response is larger than the buffer of the socket, so the other requests have to wait.
        broker.wait_for(|b| b.handled() > 0).await;
        broker.echo.padding.set(0);
        let mut other = broker.connect().await;
        other.send(&[frame(METADATA, 1, b"ok")]).await;
        assert!(other.receive().await.is_some());
        broker.wait_for(|b| b.slots.open() == 0).await;
        assert_eq!(broker.handled(), 2);
    });
}

#[test]
fn a_client_may_read_a_response_for_longer_than_it_may_be_idle() {
    const SIZE: usize = 12 << 20;
    let broker = start(1, |_| {});
    broker.echo.padding.set(SIZE);
    broker.world.block_on(async {
        let (runtime, mut client) = (broker.client_runtime(), broker.connect().await);
        client.send(&[frame(METADATA, 1, b"x")]).await;
        let begun = runtime.now();
        while client.got.len() < SIZE {
            client.got.reserve(64 << 10);
            let read = client.stream.read(&mut client.got).await.expect("no error");
            assert!(read > 0, "closed after {} bytes", client.got.len());
            runtime.sleep(Duration::from_millis(500)).await;
        }
        let took = runtime.now().since(begun);
        assert!(took > Duration::from_secs(80), "idle connections are closed after 60 to 75 s: {took:?}");
        assert_eq!(client.receive().await.map(|(id, body)| (id, body.len())), Some((1, 1 + SIZE)));
    });
}

#[test]
fn memory_for_requests_is_shared_and_bounded() {
    let memory = RequestMemory::new(50_000);
    let own = memory.clone();
    let broker = start(1, move |options| options.limits.memory = own);
    broker.world.block_on(async {
        let (mut first, mut second) = (broker.connect().await, broker.connect().await);
        first.send(&[frame(PRODUCE, 1, &[1; 40_000])]).await;
        broker.wait_for(|b| b.handled() == 1).await;
        second.send(&[frame(METADATA, 2, &[2; 30_000])]).await;
        broker.client_runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!((broker.handled(), memory.available()), (1, 50_000 - 40_010));
        broker.commit(1).await;
        assert!(first.receive().await.is_some() && second.receive().await.is_some());
        // Larger than the whole limit: served alone.
        first.send(&[frame(METADATA, 1, &[1; 80_000])]).await;
        assert!(first.receive().await.is_some());
        broker.wait_for(|_| memory.available() == 50_000).await;
    });
}

#[test]
fn only_idle_connections_are_closed() {
    let broker = start(1, |_| {});
    broker.world.block_on(async {
        let (mut idle, mut used) = (broker.connect().await, broker.connect().await);
        for i in 0..10 {
            used.send(&[frame(METADATA, i, b"x")]).await;
            assert!(used.receive().await.is_some());
            broker.client_runtime().sleep(Duration::from_secs(10)).await;
        }
        assert_eq!(broker.slots.open(), 1);
        assert_eq!(idle.receive().await, None);
        assert_eq!(used.receive().await, None);
    });
}

/// As in Kafka, no client may then pause. A node that did nothing else would answer nobody.
#[test]
fn clients_are_served_also_if_they_may_not_be_idle_at_all() {
    let broker = start(1, |options| options.idle = Some(Duration::ZERO));
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        client.send(&[frame(METADATA, 1, b"x")]).await;
        assert!(client.receive().await.is_some());
        assert_eq!(client.receive().await, None);
    });
}

#[test]
fn connections_beyond_the_limit_wait() {
    let broker = start(1, |options| options.slots = ConnectionSlots::new(2));
    broker.world.block_on(async {
        let (first, _second) = (broker.connect().await, broker.connect().await);
        let mut third = broker.connect().await;
        third.send(&[frame(METADATA, 1, b"x")]).await;
        broker.client_runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!((broker.handled(), broker.slots.open()), (0, 2));
        drop(first);
        assert!(third.receive().await.is_some());
    });
}

#[test]
fn a_stop_waits_for_current_requests() {
    let broker = start(1, |_| {});
    broker.world.block_on(async {
        let (mut idle, mut working, mut stuck) =
            (broker.connect().await, broker.connect().await, broker.connect().await);
        working.send(&[frame(PRODUCE, 1, b"x")]).await;
        broker.wait_for(|b| b.handled() == 1).await;
        stuck.send(&[frame(PRODUCE, 2, b"y")]).await;
        broker.wait_for(|b| b.handled() == 2).await;
        broker.stop.notify_all();
        assert_eq!(idle.receive().await, None);
        broker.commit(1).await;
        assert_eq!(working.receive().await.map(|(id, _)| id), Some(1));
        assert_eq!(stuck.receive().await, None, "closed after half a second");
        broker.wait_for(|b| !b.serving.get()).await;
    });
}
