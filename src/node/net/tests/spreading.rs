//! Connections that are placed by load, on a node whose first shard accepts all of them. The first byte of a body names the
//! shard that the request uses.

use super::*;
use crate::cores::connection_hand_over::{Arrivals, ConnectionMover};
use crate::cores::connection_spreading::LoadBoard;
use crate::cores::connection_steering::SteeringRules;
use coreline_io::Runtime;
use futures_util::future::{Either, LocalBoxFuture, join_all, select};
use std::pin::pin;

const SHARDS: usize = 8;
const ALL_SHARDS: &[u8] = b"01234567";
const PAUSE: Duration = Duration::from_millis(50);

struct Shard {
    mover: Rc<ConnectionMover>,
    meters: Rc<Meters>,
    /// Notifying it stops the shard's listener for ever, without closing anything.
    stall: Rc<Notify>,
}

struct Node {
    world: SimWorld,
    shards: Vec<Shard>,
    address: SocketAddr,
}

fn node(seed: u64) -> Node {
    let world = SimWorld::new(seed, SimOptions::default());
    let runtime = world.node("broker").runtime();
    let (board, slots) = (LoadBoard::new(SHARDS), ConnectionSlots::new(1000));
    let arrivals: [Rc<Arrivals>; SHARDS] = Default::default();
    let (mut shards, mut addresses) = (Vec::new(), Vec::new());
    for (id, own) in ShardId::all(SHARDS).zip(&arrivals) {
        let (all, rt) = (arrivals.clone(), runtime.clone());
        let post = Box::new(move |to: ShardId, moving| -> LocalBoxFuture<'static, ()> {
            let (there, rt) = (Rc::clone(&all[usize::from(to.0)]), rt.clone());
            Box::pin(async move {
                rt.sleep(Duration::from_micros(100)).await;
                there.push(moving);
            })
        });
        let (rules, board) = (SteeringRules::default(), Some(board.clone()));
        let mover = ConnectionMover::new(id, rules, board, runtime.now(), Rc::clone(own), post);
        let socket =
            world.block_on(runtime.listen(SocketAddr::new(runtime.ip(), 0), ListenOptions::default())).unwrap();
        addresses.push(socket.local_addr());
        let limits = limits(RequestMemory::new(1 << 20));
        let shard = Shard { mover: Rc::clone(&mover), meters: Rc::clone(&limits.meters), stall: Rc::default() };
        let options = ListenerOptions { limits, idle: None, slots: slots.clone(), mover: Some(mover) };
        let (rt, stall) = (runtime.clone(), Rc::clone(&shard.stall));
        let echo = Rc::new(Echo { uses_shards: Cell::new(true), ..Echo::default() });
        drop(runtime.spawn(TaskGroup::Requests, "listener", async move {
            let serving = pin!(listener::serve(rt, vec![one(socket)], echo, options, std::future::pending()));
            select(serving, pin!(stall.notified())).await;
            std::future::pending::<()>().await;
        }));
        shards.push(shard);
    }
    Node { world, shards, address: addresses[0] }
}

impl Node {
    fn runtime(&self) -> Runtime {
        self.world.node("client").runtime()
    }

    /// Connects, and sends requests for these shards in turn. Returns `None` if a response does not arrive.
    async fn talk(&self, shards: &[u8], time: Duration) -> Option<Client> {
        let runtime = self.runtime();
        let stream = Rc::new(runtime.connect(self.address).await.unwrap());
        let (mut client, end) = (Client { stream, got: BytesMut::new() }, runtime.now().plus(time));
        for (id, shard) in (0..).zip(shards.iter().cycle()).take_while(|_| runtime.now() < end) {
            client.send(&[frame(METADATA, id, &[*shard])]).await;
            let (response, too_long) = (pin!(client.receive()), pin!(runtime.sleep(Duration::from_secs(1))));
            let Either::Left((response, _)) = select(response, too_long).await else { return None };
            assert_eq!(response, Some((id, Bytes::from(vec![*shard]))));
            runtime.sleep(PAUSE).await;
        }
        Some(client)
    }

    /// Runs a client for each list of shards. Returns those that got all responses.
    async fn all_talk(&self, clients: &[&[u8]], seconds: u64) -> Vec<Client> {
        let talks = clients.iter().map(|shards| self.talk(shards, Duration::from_secs(seconds)));
        join_all(talks).await.into_iter().flatten().collect()
    }

    fn connections(&self) -> Vec<u64> {
        self.shards.iter().map(|shard| shard.meters.connections.get()).collect()
    }

    fn moves(&self) -> u64 {
        self.shards.iter().map(|shard| shard.mover.counts().get().moved_out).sum()
    }
}

#[test]
fn connections_of_all_cores_are_spread_and_then_stay() {
    for seed in 0..4 {
        let node = node(seed);
        node.world.block_on(async {
            let served = node.all_talk(&[ALL_SHARDS; SHARDS], 20).await;
            assert_eq!((served.len(), node.connections(), node.moves()), (SHARDS, vec![1; SHARDS], 7), "seed {seed}");
        });
    }
}

#[test]
fn steered_connections_and_those_without_partitions_stay_on_a_crowded_core() {
    let node = node(1);
    node.world.block_on(async {
        let served = node.all_talk(&[b"3", b"3", b"3", b"0", b"00001", b"-", b"-"], 20).await;
        assert_eq!((served.len(), node.connections(), node.moves()), (7, vec![4, 0, 0, 3, 0, 0, 0, 0], 3));
    });
}

#[test]
fn short_connections_are_served_where_they_were_accepted() {
    let node = node(2);
    node.world.block_on(async {
        for _ in 0..10 {
            assert_eq!(node.all_talk(&[ALL_SHARDS; 20], 1).await.len(), 20);
        }
        assert_eq!(node.moves(), 0);
    });
}

#[test]
fn a_stalled_shard_delays_at_most_one_connection() {
    let mut delayed = Vec::new();
    // The first connections move after 2,125 ms.
    for stall_ms in [500, 1900, 2000, 2050, 2150, 2200, 3050] {
        let node = node(stall_ms);
        node.world.block_on(async {
            let stalling = async {
                node.runtime().sleep(Duration::from_millis(stall_ms)).await;
                node.shards[SHARDS - 1].stall.notify_all();
            };
            let (served, ()) = futures_util::future::join(node.all_talk(&[ALL_SHARDS; 21], 7), stalling).await;
            let running = &node.connections()[..SHARDS - 1];
            assert!(running.iter().all(|count| (2..=4).contains(count)), "{stall_ms} ms: {running:?}");
            delayed.push(21 - served.len());
        });
    }
    assert_eq!((delayed[0], delayed.iter().max()), (0, Some(&1)), "{delayed:?}");
}
