//! Clients that send nothing more while responses are pending. One may have ended only its side of the connection, as
//! `nc -N` does, and read on. The streams of the simulator can only end in both directions.

use super::*;
use crate::net::connection::Connection;
use coreline_io::IoResult;

/// The broker's side of such a connection, when all requests are read.
struct HalfClosed {
    /// What the client gets.
    sent: Rc<RefCell<Vec<u8>>>,
    is_shut: Cell<bool>,
}

impl Stream for HalfClosed {
    fn peer_addr(&self) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 9], 50_000))
    }

    async fn read_at_least(&self, _buf: &mut BytesMut, _least: usize) -> IoResult<usize> {
        Ok(0)
    }

    async fn readable(&self, _least: usize) -> IoResult<()> {
        Ok(())
    }

    async fn buffered(&self, _least: usize) -> IoResult<bool> {
        Ok(false)
    }

    async fn write_all(&self, parts: &mut VecDeque<Bytes>) -> IoResult<()> {
        for part in parts.drain(..).filter(|_| !self.is_shut.get()) {
            self.sent.borrow_mut().extend_from_slice(&part);
        }
        Ok(())
    }

    fn shutdown(&self) {
        self.is_shut.set(true);
    }

    fn abort(&self) {
        self.shutdown();
    }
}

#[test]
fn a_client_that_sends_no_more_gets_all_responses() {
    let world = SimWorld::new(1, SimOptions::default());
    let (runtime, echo) = (world.node("broker").runtime(), Rc::new(Echo::default()));
    let (limits, listener) = (limits(RequestMemory::new(1 << 20)), ListenerId(0));
    let sent = Rc::<RefCell<Vec<u8>>>::default();
    let stream = HalfClosed { sent: Rc::clone(&sent), is_shut: Cell::new(false) };
    let address = stream.peer_addr();
    let session = Session::new(address, limits.security.stranger(listener), listener, None);
    let slot = ConnectionSlots::new(1).take(listener, address.ip(), runtime.now()).expect("a free slot");
    let connection = Connection::new(stream, session, None, slot, runtime.now());
    let mut requests = BytesMut::from(&frame(METADATA, 0, b"watch")[..]);
    requests.extend_from_slice(&frame(PRODUCE, 1, b"x"));
    requests.extend_from_slice(&frame(PRODUCE, 2, b"y"));
    world.block_on(async {
        let serving = connection.serve(runtime.clone(), Rc::clone(&echo), limits, requests, None);
        let serving = runtime.spawn(TaskGroup::Requests, "connection", serving);
        // The connection notices the end of the requests long before their records are committed.
        runtime.sleep(Duration::from_secs(1)).await;
        let pending = echo.pending.take();
        assert_eq!((pending.len(), echo.abandoned.get()), (3, 1));
        pending.into_iter().for_each(|sender| sender.send(()));
        assert!(serving.await.is_none(), "it ends here");
    });
    assert_eq!(*sent.borrow(), b"\0\0\0\x09\0\0\0\0watch\0\0\0\x05\0\0\0\x01x\0\0\0\x05\0\0\0\x02y");
}

/// Its responses may wait for hours for a silent replica. Clients that give up come back with new connections.
#[test]
fn a_client_that_is_gone_does_not_keep_its_place() {
    let broker = start(1, |options| options.idle = None);
    broker.world.block_on(async {
        let client = broker.connect().await;
        client.send(&[frame(PRODUCE, 1, b"x"), frame(PRODUCE, 2, b"y")]).await;
        broker.wait_for(|b| b.handled() == 2).await;
        drop(client);
        broker.client_runtime().sleep(Duration::from_secs(30)).await;
        assert_eq!(broker.slots.open(), 0);
        assert!(broker.memory.available() < 1 << 20, "the records may be in memory");
        broker.commit(2).await;
        broker.wait_for(|b| b.memory.available() == 1 << 20).await;
    });
}
