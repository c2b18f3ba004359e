//! Connections that move between two shards of a node. The first byte of a body names the shard that the request uses.

use super::*;
use crate::cores::connection_hand_over::{Arrivals, ConnectionMover};
use crate::cores::connection_steering::SteeringRules;
use crate::metrics::RoutingCounts;
use coreline_io::{Runtime, Socket};

/// Virtual time after which a test fails.
const TOO_LONG: Duration = Duration::from_secs(60);

struct Pair {
    world: SimWorld,
    echoes: [Rc<Echo>; 2],
    movers: [Rc<ConnectionMover>; 2],
    stops: [Rc<Notify>; 2],
    memory: RequestMemory,
    slots: ConnectionSlots,
    /// The address of shard 0.
    address: SocketAddr,
}

fn quick() -> SteeringRules {
    let stay = Duration::from_micros(1);
    SteeringRules {
        requests_min: 4,
        window: 16,
        stay_min: stay,
        stay_max: stay,
        leave_per_second: 1_000_000,
        ..SteeringRules::default()
    }
}

fn pair(seed: u64, rules: SteeringRules) -> Pair {
    let world = SimWorld::new(seed, SimOptions::default());
    let runtime = world.node("broker").runtime();
    let (memory, slots) = (RequestMemory::new(1 << 20), ConnectionSlots::new(100));
    let arrivals: [Rc<Arrivals>; 2] = Default::default();
    let stops: [Rc<Notify>; 2] = Default::default();
    let echoes = [0, 1].map(|_| Rc::new(Echo { uses_shards: Cell::new(true), ..Echo::default() }));
    let movers = [0, 1].map(|i| {
        let (other, rt) = (Rc::clone(&arrivals[1 - i]), runtime.clone());
        let post = Box::new(move |to: ShardId, moving| -> futures_util::future::LocalBoxFuture<'static, ()> {
            assert_eq!(usize::from(to.0), 1 - i);
            let (other, rt) = (Rc::clone(&other), rt.clone());
            Box::pin(async move {
                rt.sleep(Duration::from_micros(rt.next_u64() % 300)).await;
                other.push(moving);
            })
        });
        let (here, arrivals) = (ShardId(i as u16), Rc::clone(&arrivals[i]));
        ConnectionMover::new(here, rules.clone(), None, runtime.now(), arrivals, post)
    });
    let mut addresses = Vec::new();
    for i in [0, 1] {
        let address = SocketAddr::new(runtime.ip(), 0);
        let listener = world.block_on(runtime.listen(address, ListenOptions::default())).unwrap();
        addresses.push(listener.local_addr());
        let mover = Some(Rc::clone(&movers[i]));
        let options = ListenerOptions { limits: limits(memory.clone()), idle: None, slots: slots.clone(), mover };
        let (rt, service, stop) = (runtime.clone(), Rc::clone(&echoes[i]), Rc::clone(&stops[i]));
        drop(runtime.spawn(TaskGroup::Requests, "listener", async move {
            listener::serve(rt, vec![one(listener)], service, options, async move { stop.notified().await }).await;
        }));
    }
    Pair { world, echoes, movers, stops, memory, slots, address: addresses[0] }
}

impl Pair {
    fn client_runtime(&self) -> Runtime {
        self.world.node("client").runtime()
    }

    async fn connect(&self) -> Client {
        let stream = self.client_runtime().connect(self.address).await.unwrap();
        Client { stream: Rc::new(stream), got: BytesMut::new() }
    }

    async fn wait_for(&self, what: impl Fn(&Self) -> bool) {
        let begun = self.client_runtime().now();
        while !what(self) {
            assert!(self.client_runtime().now().since(begun) < TOO_LONG, "handled: {:?}", self.handled());
            self.client_runtime().sleep(Duration::from_millis(1)).await;
        }
    }

    fn handled(&self) -> [usize; 2] {
        [0, 1].map(|i| self.echoes[i].handled.borrow().len())
    }

    fn counts(&self) -> [RoutingCounts; 2] {
        [0, 1].map(|i| self.movers[i].counts().get())
    }

    /// Answers Produce requests, each after a random time.
    async fn commit_forever(&self) {
        let runtime = self.client_runtime();
        loop {
            for echo in &self.echoes {
                let some = 1 + runtime.next_u64() as usize % 4;
                for _ in 0..some {
                    let sender = echo.pending.borrow_mut().pop_front();
                    sender.into_iter().for_each(|sender| sender.send(()));
                }
            }
            runtime.sleep(Duration::from_micros(runtime.next_u64() % 400)).await;
        }
    }
}

/// Sends `bytes` in pieces of random sizes, with pauses: frames are cut anywhere.
async fn trickle(runtime: &Runtime, stream: &Rc<Socket>, mut bytes: Bytes) {
    while !bytes.is_empty() {
        let most = [7, 400, 30_000][runtime.next_u64() as usize % 3];
        let piece = bytes.split_to(bytes.len().min(1 + runtime.next_u64() as usize % most));
        stream.write_all(&mut VecDeque::from([piece])).await.unwrap();
        if runtime.next_u64().is_multiple_of(4) {
            runtime.sleep(Duration::from_micros(runtime.next_u64() % 500)).await;
        }
    }
}

/// Sends all requests, receives all responses, and disconnects.
async fn talk(pair: &Pair, mut client: Client, bytes: Bytes, sent: &[Bytes], seed: u64) {
    let (runtime, stream) = (pair.client_runtime(), client.stream.clone());
    let receiving = async {
        for (id, body) in (0..).zip(sent) {
            let (got, answer) = client.receive().await.expect("a response to each request");
            assert_eq!((got, answer == body), (id, true), "seed {seed}");
        }
        // The client counts as one connection, also after moves.
        assert_eq!(pair.slots.open(), 1);
    };
    let both = futures_util::future::join(trickle(&runtime, &stream, bytes), receiving);
    futures_util::future::select(std::pin::pin!(both), std::pin::pin!(pair.commit_forever())).await;
}

#[test]
fn a_pipelining_client_moves_back_and_forth_and_gets_each_response_once_in_order() {
    let (mut moves, mut unread) = (0, 0);
    for seed in 0..60 {
        let pair = pair(seed, quick());
        pair.world.block_on(async {
            let runtime = pair.client_runtime();
            let client = pair.connect().await;
            let mut sent = Vec::new();
            let mut bytes = BytesMut::new();
            for id in 0..400 {
                let key =
                    [PRODUCE, PRODUCE, PRODUCE, PRODUCE, OFFSET_COMMIT, METADATA][runtime.next_u64() as usize % 6];
                let size = [3, 40, 700, 20_000][runtime.next_u64() as usize % 4];
                // Forty requests for one shard, forty for the other, and so on.
                let mut body = vec![b'0' + (id / 40 % 2) as u8];
                body.extend((0..runtime.next_u64() as usize % size).map(|i| (i as i32 + id) as u8));
                bytes.extend_from_slice(&frame(key, id, &body));
                sent.push(Bytes::from(body));
            }
            talk(&pair, client, bytes.freeze(), &sent, seed).await;
            let [here, there] = pair.handled();
            assert_eq!(here + there, sent.len(), "seed {seed}: each request is handled once");
            let counts = pair.counts();
            assert_eq!((counts[0].moved_out, counts[1].moved_out), (counts[1].moved_in, counts[0].moved_in));
            moves += counts[0].moved_out + counts[1].moved_out;
            unread += usize::from(there > 0 && here > 0);
            pair.wait_for(|p| p.slots.open() == 0).await;
            assert_eq!(pair.memory.available(), 1 << 20);
        });
    }
    assert!(moves > 60 * 5 && unread > 50, "{moves} moves");
}

#[test]
fn a_connection_does_not_move_while_a_response_is_pending() {
    let pair = pair(1, quick());
    pair.world.block_on(async {
        let mut client = pair.connect().await;
        let frames: Vec<_> = (0..10).map(|id| frame(PRODUCE, id, b"1")).collect();
        client.send(&frames).await;
        pair.wait_for(|p| p.handled()[0] == 4).await;
        pair.client_runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!((pair.handled(), pair.counts()[0].moved_out), ([4, 0], 0), "four responses are pending");
        // Complete three of the four.
        let mut pending: Vec<_> = pair.echoes[0].pending.borrow_mut().drain(..).collect();
        let last = pending.pop().unwrap();
        pending.into_iter().for_each(|sender| sender.send(()));
        pair.client_runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!((pair.handled(), pair.counts()[0].moved_out), ([4, 0], 0));
        last.send(());
        pair.wait_for(|p| p.handled() == [4, 6]).await;
        assert_eq!(pair.counts()[0].moved_out, 1);
        pair.echoes[1].pending.borrow_mut().drain(..).for_each(|sender| sender.send(()));
        for id in 0..10 {
            assert_eq!(client.receive().await, Some((id, Bytes::from_static(b"1"))));
        }
    });
}

#[test]
fn a_session_and_its_service_state_move_along() {
    let pair = pair(2, quick());
    pair.echoes[0].fetch_session.set(77);
    pair.world.block_on(async {
        let mut client = pair.connect().await;
        for id in 0..6 {
            client.send(&[frame(METADATA, id, b"1")]).await;
            assert!(client.receive().await.is_some());
        }
        assert_eq!(pair.handled(), [4, 2]);
        assert_eq!(*pair.echoes[1].received_states.borrow(), [77]);
        assert_eq!(pair.echoes[1].sessions.borrow().last().map(|s| s.fetch_sessions.clone()), Some(vec![77]));
    });
}

#[test]
fn few_connections_leave_a_shard_at_a_time() {
    let pair = pair(3, SteeringRules { leave_per_second: 1, ..quick() });
    pair.world.block_on(async {
        let mut clients = [pair.connect().await, pair.connect().await, pair.connect().await];
        for client in &mut clients {
            for id in 0..8 {
                client.send(&[frame(METADATA, id, b"1")]).await;
                assert!(client.receive().await.is_some());
            }
        }
        assert_eq!(pair.counts()[0].moved_out, 1);
        assert_eq!(pair.handled(), [20, 4]);
    });
}

#[test]
fn a_connection_that_moves_to_a_stopping_shard_is_closed() {
    for seed in 0..20 {
        let pair = pair(seed, quick());
        pair.world.block_on(async {
            let mut client = pair.connect().await;
            client.send(&(0..4).map(|id| frame(METADATA, id, b"1")).collect::<Vec<_>>()).await;
            pair.wait_for(|p| p.counts()[0].moved_out == 1).await;
            pair.stops[1].notify_all();
            while client.receive().await.is_some() {}
            pair.wait_for(|p| p.slots.open() == 0).await;
            pair.stops[0].notify_all();
        });
    }
}

#[test]
fn a_client_that_disconnects_during_a_move_leaves_no_memory_reserved() {
    for seed in 0..40 {
        let pair = pair(seed, quick());
        pair.world.block_on(async {
            let runtime = pair.client_runtime();
            let client = pair.connect().await;
            client.send(&(0..50).map(|id| frame(PRODUCE, id, b"1")).collect::<Vec<_>>()).await;
            let leaving = async {
                runtime.sleep(Duration::from_micros(runtime.next_u64() % 3000)).await;
                drop(client);
                pair.wait_for(|p| p.slots.open() == 0).await;
                // Requests keep theirs until they are done.
                pair.wait_for(|p| p.memory.available() == 1 << 20).await;
            };
            let (leaving, commits) = (std::pin::pin!(leaving), std::pin::pin!(pair.commit_forever()));
            futures_util::future::select(leaving, commits).await;
        });
    }
}
