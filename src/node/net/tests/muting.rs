//! Connections whose client has used up a quota.

use super::*;
use coreline_security::quota::EntityPart;
use coreline_security::quota_throttling::{QuotaWindows, Windows};
use futures_util::future::{join, select};
use std::pin::pin;

/// Starts a node that takes this many bytes of Produce requests a second, and none in advance.
fn start_limited(seed: u64, bytes_per_second: f64) -> Broker {
    let broker = start(seed, |options| {
        let windows = QuotaWindows { clients: Windows { number: 1, seconds: 1 }, ..QuotaWindows::default() };
        options.limits.security = ServerSecurity::plaintext().with_quota_windows(windows);
    });
    let entity = QuotaEntity { client_id: Some(EntityPart::Default), ..QuotaEntity::default() };
    broker.echo.set_quota(&entity, QuotaKey::ProducerByteRate, QuotaLimit::new(bytes_per_second));
    broker
}

/// Answers Produce requests, each after a random time.
async fn commit_forever(broker: &Broker) {
    let runtime = broker.client_runtime();
    loop {
        let sender = broker.echo.pending.borrow_mut().pop_front();
        sender.into_iter().for_each(|sender| sender.send(()));
        runtime.sleep(Duration::from_micros(runtime.next_u64() % 400)).await;
    }
}

#[test]
fn each_response_comes_once_and_in_order() {
    const BYTES_PER_SECOND: f64 = 1e6;
    for seed in 0..40 {
        let broker = start_limited(seed, BYTES_PER_SECOND);
        broker.world.block_on(async {
            let (runtime, mut client) = (broker.client_runtime(), broker.connect().await);
            let (mut frames, mut bodies, mut produced) = (Vec::new(), Vec::new(), 0);
            for id in 0..200 {
                let key = [PRODUCE, PRODUCE, OFFSET_COMMIT, METADATA][runtime.next_u64() as usize % 4];
                let most = [1, 40, 700, 20_000][runtime.next_u64() as usize % 4];
                // The service sends these bytes back. They are no Produce response, so no time is written into them.
                let body = Bytes::from(vec![b'x'; runtime.next_u64() as usize % most]);
                frames.push(frame(key, id, &body));
                produced += if key == PRODUCE { 10 + body.len() } else { 0 };
                bodies.push(body);
            }
            let begun = runtime.now();
            let sender = Client { stream: client.stream.clone(), got: BytesMut::new() };
            let receiving = async {
                for (id, body) in (0..).zip(&bodies) {
                    let (got, answer) = client.receive().await.expect("a response to each request");
                    assert_eq!((got, answer == body), (id, true), "seed {seed}");
                }
            };
            select(pin!(join(sender.send(&frames), receiving)), pin!(commit_forever(&broker))).await;
            assert_eq!(broker.handled(), frames.len(), "seed {seed}: each request is handled once");
            let took = runtime.now().since(begun).as_secs_f64();
            // Nobody waits for the time of the last request, nor less than a millisecond.
            let due = (produced as f64 - 25_000.0) / BYTES_PER_SECOND;
            assert!(took >= due, "seed {seed}: {produced} bytes in {took} s");
        });
        assert_eq!(broker.memory.available(), 1 << 20, "all memory is returned");
    }
}

#[test]
fn a_muted_connection_does_not_delay_a_stop() {
    let broker = start_limited(1, 1.0);
    broker.world.block_on(async {
        let runtime = broker.client_runtime();
        let mut client = broker.connect().await;
        client.send(&[frame(PRODUCE, 1, b"x"), frame(METADATA, 2, b"m")]).await;
        broker.commit(1).await;
        assert_eq!(client.receive().await, Some((1, Bytes::from_static(b"x"))), "the response does not wait");
        runtime.sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.handled(), 1, "the next request waits for eleven seconds");
        let stopped = runtime.now();
        broker.stop.notify_all();
        assert_eq!(client.receive().await, None);
        broker.wait_for(|b| !b.serving.get()).await;
        assert!(runtime.now().since(stopped) < Duration::from_millis(100));
    });
}

#[test]
fn a_muted_connection_is_closed_when_it_was_idle_for_too_long() {
    let broker = start_limited(1, 1.0);
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        let begun = broker.client_runtime().now();
        client.send(&[frame(PRODUCE, 1, &[b'x'; 1000])]).await;
        broker.commit(1).await;
        assert!(client.receive().await.is_some());
        assert_eq!(client.receive().await, None);
        broker.wait_for(|b| b.slots.open() == 0).await;
        let took = broker.client_runtime().now().since(begun);
        assert!((60..80).contains(&took.as_secs()), "{took:?}");
    });
}

#[test]
fn a_muted_client_that_is_gone_does_not_keep_its_place() {
    let broker = start_limited(1, 1.0);
    broker.world.block_on(async {
        let (runtime, mut client) = (broker.client_runtime(), broker.connect().await);
        client.send(&[frame(PRODUCE, 1, &[b'x'; 1000])]).await;
        broker.commit(1).await;
        assert!(client.receive().await.is_some());
        let gone = runtime.now();
        drop(client);
        broker.wait_for(|b| b.slots.open() == 0).await;
        let took = runtime.now().since(gone);
        assert!(took < Duration::from_secs(1), "it was muted for 1010 s, and its place is free after {took:?}");
    });
}

#[test]
fn what_a_muted_client_has_sent_is_served_although_it_is_gone() {
    for seed in 0..20 {
        let broker = start_limited(seed, 10.0);
        broker.world.block_on(async {
            let mut client = broker.connect().await;
            client.send(&[frame(PRODUCE, 1, b"x"), frame(PRODUCE, 2, &[b'y'; 9000])]).await;
            broker.commit(1).await;
            assert!(client.receive().await.is_some());
            assert_eq!(broker.handled(), 1, "seed {seed}: the next request waits for a second");
            drop(client);
            broker.wait_for(|b| b.handled() == 2).await;
            broker.commit(1).await;
            broker.wait_for(|b| b.slots.open() == 0).await;
        });
    }
}
