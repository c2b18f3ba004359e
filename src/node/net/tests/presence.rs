//! Requests whose handlers watch their clients.

use super::*;

#[test]
fn a_closed_connection_ends_its_waiting_request() {
    for later_requests in [0, 3] {
        let broker = start(1, |options| options.idle = None);
        broker.world.block_on(async {
            let (runtime, client) = (broker.client_runtime(), broker.connect().await);
            client.send(&[frame(METADATA, 0, b"watch")]).await;
            broker.wait_for(|b| b.handled() == 1).await;
            for id in 0..later_requests {
                client.send(&[frame(METADATA, 1 + id, &[b'm'; 3000])]).await;
            }
            runtime.sleep(Duration::from_secs(1)).await;
            assert_eq!((broker.handled(), broker.echo.abandoned.get()), (1, 0), "the request waits");
            drop(client);
            runtime.sleep(Duration::from_secs(1)).await;
            assert_eq!((broker.echo.abandoned.get(), broker.slots.open()), (1, 0), "{later_requests} later requests");
        });
    }
}

#[test]
fn requests_that_arrive_during_a_watch_are_served_in_order() {
    for seed in 0..10 {
        let broker = start(seed, |_| {});
        broker.world.block_on(async {
            let mut client = broker.connect().await;
            let bodies = [b"watch".to_vec(), vec![1; 100], vec![2; 30_000], vec![3; 100]];
            let frames: Vec<Bytes> = (0..).zip(&bodies).map(|(id, body)| frame(METADATA, id, body)).collect();
            let sender = Client { stream: client.stream.clone(), got: BytesMut::new() };
            let receiving = async {
                broker.client_runtime().sleep(Duration::from_secs(1)).await;
                broker.commit(1).await;
                for (id, body) in (0..).zip(&bodies) {
                    assert_eq!(client.receive().await, Some((id, Bytes::from(body.clone()))), "seed {seed}");
                }
            };
            futures_util::future::join(sender.send(&frames), receiving).await;
            assert_eq!(broker.echo.abandoned.get(), 0);
        });
    }
}
