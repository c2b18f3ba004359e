//! Large requests that are only announced, sent slowly or never completed, and other clients that are served meanwhile.

use super::*;
use coreline_formats::protocol::ApiKey;
use futures_util::future::{join, join_all};
use std::sync::LazyLock;

const MIB: usize = 1 << 20;
/// The memory for requests; half-read requests may use three quarters of it.
const MEMORY: usize = 8 * MIB;
const SOON: Duration = Duration::from_millis(20);

fn start_small(seed: u64) -> Broker {
    let memory = RequestMemory::new(MEMORY);
    // The size of a real kernel's socket buffer.
    let options = SimOptions { socket_buffer_bytes: 3 * MIB, ..SimOptions::default() };
    let broker = start_in(SimWorld::new(seed, options), |options| {
        options.limits.request_bytes_max = 100 * MIB;
        options.limits.memory = memory.clone();
    });
    broker.echo.short_responses.set(true);
    Broker { memory, ..broker }
}

/// Bytes that depend on their position. What follows them would be the same again.
static BODY: LazyLock<Vec<u8>> = LazyLock::new(|| (0..251 * 256).map(|i| (i / 251) as u8 ^ i as u8).collect());

/// Returns the first bytes of [`BODY`], again and again.
fn body(len: usize) -> Vec<u8> {
    let mut body = BODY.repeat(len.div_ceil(BODY.len()));
    body.truncate(len);
    body
}

impl Client {
    /// Announces a request with a body of `size` bytes and sends `sent` bytes of the body.
    async fn send_part(&self, id: i32, size: usize, sent: usize) {
        let mut begin = BytesMut::from(&frame(METADATA, id, &[])[..]);
        begin[..4].copy_from_slice(&(10 + size as i32).to_be_bytes());
        begin.extend_from_slice(&body(sent));
        self.send(&[begin.freeze()]).await;
    }
}

impl Broker {
    /// Measures how long a small request and a request of 1 MiB take, each from a new client.
    async fn response_times(&self) -> [Duration; 2] {
        let mut took = [Duration::ZERO; 2];
        for (took, size) in took.iter_mut().zip([10, MIB]) {
            let begun = self.client_runtime().now();
            let mut client = self.connect().await;
            client.send(&[frame(METADATA, 1, &body(size))]).await;
            assert!(client.receive().await.is_some());
            *took = self.client_runtime().now().since(begun);
        }
        took
    }

    /// Checks that other clients do not slow down these requests.
    async fn check_response_times(&self, before: [Duration; 2]) {
        for (took, before) in self.response_times().await.into_iter().zip(before) {
            // The network's delays are random.
            assert!(took < before * 2 + SOON, "{took:?}, but {before:?} without other clients: {:?}", self.memory);
        }
    }
}

#[test]
fn clients_that_announce_much_and_stop_do_not_slow_down_others() {
    for seed in 0..5 {
        let broker = start_small(seed);
        broker.world.block_on(async {
            let before = broker.response_times().await;
            let mut stopped = Vec::new();
            for id in 0..20 {
                let client = broker.connect().await;
                client.send_part(id, 99 * MIB, 0).await;
                stopped.push(client);
            }
            broker.check_response_times(before).await;
            assert_eq!(broker.memory.available(), MEMORY, "announced bytes are not counted");
            for id in 0..40 {
                let client = broker.connect().await;
                // Requests of 1 MiB are counted whole: together they exceed the limit.
                client.send_part(id, if id % 2 == 0 { 99 * MIB } else { MIB }, MIB / 3).await;
                stopped.push(client);
            }
            broker.check_response_times(before).await;
            let held = MEMORY - broker.memory.available();
            assert!((4 * MIB..=6 * MIB).contains(&held), "half-read requests hold {held} bytes");
        });
    }
}

#[test]
fn slow_uploads_complete_and_do_not_slow_down_others() {
    for seed in 0..3 {
        let broker = start_small(seed);
        broker.world.block_on(async {
            let before = broker.response_times().await;
            let size = 5 * MIB;
            let all = Bytes::from(body(size));
            let uploads = (0..6).map(|id| {
                let (broker, all) = (&broker, all.clone());
                async move {
                    let mut client = broker.connect().await;
                    client.send_part(id, size, 0).await;
                    for piece in all.chunks(MIB / 4) {
                        client.send(&[all.slice_ref(piece)]).await;
                        broker.client_runtime().sleep(Duration::from_millis(250)).await;
                    }
                    assert_eq!(client.receive().await.map(|(answered, _)| answered), Some(id));
                }
            });
            let uploaded = Cell::new(false);
            let uploading = async {
                join_all(uploads).await;
                uploaded.set(true);
            };
            let asking = async {
                while !uploaded.get() {
                    broker.check_response_times(before).await;
                    broker.client_runtime().sleep(Duration::from_millis(100)).await;
                }
            };
            join(uploading, asking).await;
            let handled = broker.echo.handled.borrow();
            assert_eq!(handled.iter().filter(|(_, body)| body == &all).count(), 6, "complete and unchanged");
        });
        assert_eq!(broker.memory.available(), MEMORY);
    }
}

#[test]
fn a_client_that_stops_is_closed_when_others_need_its_memory() {
    for seed in 0..5 {
        let broker = start_small(seed);
        broker.world.block_on(async {
            let mut stopped = Vec::new();
            for id in 0..3 {
                let client = broker.connect().await;
                client.send_part(id, 50 * MIB, 2 * MIB + 1000).await;
                stopped.push(client);
            }
            // This client exceeds the limit, then stops, too.
            let last = broker.connect().await;
            last.send_part(3, 50 * MIB, 4 * MIB + 100_000).await;
            broker.client_runtime().sleep(Duration::from_secs(9)).await;
            assert_eq!(broker.slots.open(), 4);
            let mut large = broker.connect().await;
            large.send(&[frame(METADATA, 9, &body(20 * MIB))]).await;
            assert_eq!(large.receive().await.map(|(id, _)| id), Some(9));
            broker.response_times().await;
        });
        assert_eq!(broker.handled(), 3, "the half-read requests are not handled");
    }
}

#[test]
fn followers_are_served_while_producers_wait_for_them() {
    let broker = start_small(1);
    broker.world.block_on(async {
        let mut clients = Vec::new();
        for id in 0..10 {
            let client = broker.connect().await;
            client.send(&[frame(PRODUCE, id, &body(MIB))]).await;
            clients.push(client);
        }
        // There is no memory for the others.
        broker.wait_for(|b| b.handled() >= 7).await;
        let follower = broker.connect().await;
        follower.send(&[frame(ApiKey::ReplicaFetch as i16, 10, &body(100_000))]).await;
        clients.push(follower);
        broker.wait_for(|b| b.handled() > 7).await;
        assert_eq!(broker.echo.handled.borrow()[7].0, ApiKey::ReplicaFetch as i16);
        broker.commit(11).await;
        for (id, client) in (0..).zip(&mut clients) {
            assert_eq!(client.receive().await.map(|(answered, _)| answered), Some(id));
        }
    });
    assert_eq!(broker.memory.available(), MEMORY);
}

#[test]
fn without_free_memory_each_connection_has_one_request_at_a_time() {
    let memory = RequestMemory::new(50_000);
    let own = memory.clone();
    let broker = start(1, move |options| options.limits.memory = own);
    broker.echo.short_responses.set(true);
    broker.world.block_on(async {
        let (mut many, mut other) = (broker.connect().await, broker.connect().await);
        let frames: Vec<_> = (0..10).map(|id| frame(PRODUCE, id, &[7; 10_000])).collect();
        many.send(&frames).await;
        broker.wait_for(|b| b.handled() >= 4 && memory.is_full()).await;
        other.send(&[frame(PRODUCE, 1, b"x")]).await;
        broker.wait_for(|b| b.handled() > 4).await;
        assert_eq!(broker.echo.handled.borrow()[4].1, "x", "the first client has to wait");
        broker.commit(11).await;
        for id in 0..10 {
            assert_eq!(many.receive().await.map(|(answered, _)| answered), Some(id));
        }
        assert!(other.receive().await.is_some());
    });
    assert_eq!(memory.available(), 50_000);
}
