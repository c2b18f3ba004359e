//! Which connections a node accepts, and which it closes.

use super::*;
use coreline_config::ConnectionRules;
use coreline_io::Runtime;
use coreline_security::quota::EntityPart;
use futures_util::future::{Either, select};
use std::pin::pin;

/// Sends a request. Returns true if there is a response within a second.
async fn is_served(runtime: &Runtime, client: &mut Client) -> bool {
    client.send(&[frame(METADATA, 1, b"x")]).await;
    let (response, too_long) = (pin!(client.receive()), pin!(runtime.sleep(Duration::from_secs(1))));
    matches!(select(response, too_long).await, Either::Left((Some(_), _)))
}

#[test]
fn an_address_has_only_its_number_of_connections() {
    let rules = ConnectionRules { per_address: 1, ..ConnectionRules::up_to(100) };
    let broker = start(1, |options| options.slots = ConnectionSlots::limited(rules));
    broker.world.block_on(async {
        let runtime = broker.client_runtime();
        let mut first = broker.connect().await;
        assert!(is_served(&runtime, &mut first).await);
        assert_eq!(broker.connect().await.receive().await, None, "closed at once");
        let elsewhere = broker.world.node("elsewhere").runtime();
        let stream = Rc::new(elsewhere.connect(broker.address).await.unwrap());
        assert!(is_served(&elsewhere, &mut Client { stream, got: BytesMut::new() }).await);
        drop(first);
        broker.wait_for(|b| b.slots.open() == 0).await;
        assert!(is_served(&runtime, &mut broker.connect().await).await);
    });
}

#[test]
fn an_address_that_connects_too_fast_gets_no_answer() {
    let broker = start(1, |_| {});
    let everybody = QuotaEntity { ip: Some(EntityPart::Default), ..QuotaEntity::default() };
    broker.echo.set_quota(&everybody, QuotaKey::ConnectionCreationRate, QuotaLimit::new(1.0));
    broker.world.block_on(async {
        let runtime = broker.client_runtime();
        // Ten are paid for in advance.
        let mut clients = Vec::new();
        for _ in 0..10 {
            clients.push(broker.connect().await);
            assert!(is_served(&runtime, clients.last_mut().expect("a client")).await);
        }
        let begun = runtime.now();
        assert_eq!(broker.connect().await.receive().await, None);
        let took = runtime.now().since(begun);
        assert!(took > Duration::from_millis(500) && took < Duration::from_millis(1100), "{took:?}");
        let mut last = broker.connect().await;
        assert!(is_served(&runtime, &mut last).await, "a second has passed");
        assert_eq!(broker.slots.open(), 11);
    });
}

/// Starts a node with a listener for clients and one for other brokers. Returns their addresses.
fn start_two(max: usize) -> (SimWorld, [SocketAddr; 2]) {
    let world = SimWorld::new(1, SimOptions::default());
    let runtime = world.node("broker").runtime();
    let limits = limits(RequestMemory::new(1 << 20));
    let rules = ConnectionRules { for_brokers: Some(ListenerId(1)), ..ConnectionRules::up_to(max) };
    let options = ListenerOptions { limits, idle: None, slots: ConnectionSlots::limited(rules), mover: None };
    let any = SocketAddr::new(runtime.ip(), 0);
    let sockets = [0, 1].map(|_| world.block_on(runtime.listen(any, ListenOptions::default())).unwrap());
    let addresses = [sockets[0].local_addr(), sockets[1].local_addr()];
    let listener = |(id, socket)| OpenListener { socket, id: ListenerId(id), core: None };
    let listeners = (0..).zip(sockets).map(listener).collect();
    let (echo, rt) = (Rc::new(Echo::default()), runtime.clone());
    drop(runtime.spawn(TaskGroup::Requests, "listener", async move {
        listener::serve(rt, listeners, echo, options, std::future::pending()).await;
    }));
    (world, addresses)
}

#[test]
fn other_brokers_take_the_place_of_the_client_that_was_not_used_for_longest() {
    let (world, [clients, brokers]) = start_two(2);
    world.block_on(async {
        let runtime = world.node("client").runtime();
        let connect = async |address| {
            let stream = Rc::new(runtime.connect(address).await.unwrap());
            Client { stream, got: BytesMut::new() }
        };
        let (mut first, mut second) = (connect(clients).await, connect(clients).await);
        assert!(is_served(&runtime, &mut second).await && is_served(&runtime, &mut first).await);
        let mut third = connect(clients).await;
        assert!(!is_served(&runtime, &mut third).await, "it waits");
        let mut broker = connect(brokers).await;
        assert!(is_served(&runtime, &mut broker).await);
        assert_eq!(second.receive().await, None, "the first client has sent its request later");
        assert!(is_served(&runtime, &mut first).await && !is_served(&runtime, &mut third).await);
        drop(broker);
        assert!(is_served(&runtime, &mut third).await);
    });
}
