//! Clients that send large requests slowly and never finish them. Other clients must not have to wait for them.

use crate::world::World;
use bytes::{BufMut, BytesMut};
use coreline_io::Stream;
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// After this time the client gives up a write: the broker does not read from its socket.
const WRITE_MAX: Duration = Duration::from_millis(100);
/// The request header: Produce, version 7, correlation id 1, no client id.
const HEADER: [u8; 10] = [0, 0, 0, 7, 0, 0, 0, 1, 0xff, 0xff];

/// Starts one such client after another until the last fault.
pub(crate) async fn sends(world: Rc<World>, number: usize) {
    let who = format!("half-sent-{number}");
    let (rng, client) = (world.rng(), &world.client);
    while !world.finishing.get() {
        world.doing(&who, "connecting");
        client.sleep(Duration::from_micros(rng.below(20_000))).await;
        let address = world.servers[world.any_broker()].address();
        let Ok(stream) = client.connect(address).await else { continue };
        let size = [20_000, 200_000, 3 << 20, 99 << 20][rng.index(4)];
        let mut sent = BytesMut::new();
        sent.put_i32(size);
        sent.put_slice(&HEADER);
        let mut left = rng.below(size.min(400_000) as u64 - 10) as usize;
        world.doing(&who, format!("sending {left} of {size} bytes"));
        while !world.finishing.get() {
            let mut parts = [sent.split().freeze()].into();
            let writing = stream.write_all(&mut parts);
            if !matches!(select(pin!(writing), pin!(client.sleep(WRITE_MAX))).await, Either::Left((Ok(()), _))) {
                break;
            }
            client.sleep(Duration::from_micros(rng.below(10_000))).await;
            if left == 0 {
                break;
            }
            let piece = left.min(1 + rng.below(60_000) as usize);
            left -= piece;
            sent.put_bytes(0, piece);
        }
        client.sleep(Duration::from_micros(rng.below(100_000))).await;
    }
    world.done(&who);
}
