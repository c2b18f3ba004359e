//! Moves connections between shards.
//!
//! ```text
//! shard A: a request is answered, and the rules say that the connection belongs to B
//!          (connection_steering.rs, connection_spreading.rs)
//!          wait until all responses are written, end the writer: nothing else uses the stream
//!          pack the stream, the unread bytes and the connection's state, and send Connection to B
//! shard B: unpack, serve: the unread bytes first
//! ```
//!
//! Nothing reads from the connection between the decision and the moment when B serves it: what the client sends waits in
//! the kernel. If B stops accepting meanwhile, or the node stops, the connection is closed, like an idle connection.

use super::connection_spreading::{LoadBoard, Spreader};
use super::connection_steering::{LeaveBudget, Steering, SteeringRules, Touched};
use crate::metrics::RoutingCounts;
use bytes::BytesMut;
use coreline_io::sync::Notify;
use coreline_io::{IoResult, Monotonic, Runtime, Socket};
use coreline_shards::{Adopted, HandOff, ShardId};
use futures_util::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// Sends a packed connection to another shard. The connection is closed if that shard is gone.
pub(crate) type SendConnection = Box<dyn Fn(ShardId, HandOff) -> LocalBoxFuture<'static, ()>>;

/// Moves the connections of one shard.
pub struct ConnectionMover {
    pub(crate) here: ShardId,
    rules: SteeringRules,
    budget: RefCell<LeaveBudget>,
    /// `None` if connections are not placed by load.
    spreader: Option<RefCell<Spreader>>,
    send: SendConnection,
    /// Connections that other shards have sent.
    pub arrivals: Rc<Arrivals>,
    counts: Rc<Cell<RoutingCounts>>,
}

impl std::fmt::Debug for ConnectionMover {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConnectionMover")
            .field("here", &self.here)
            .field("counts", &self.counts)
            .finish_non_exhaustive()
    }
}

impl ConnectionMover {
    /// Creates the mover of the shard `here`. Without a `board`, it does not place connections by load.
    pub fn new(
        here: ShardId,
        rules: SteeringRules,
        board: Option<LoadBoard>,
        now: Monotonic,
        arrivals: Rc<Arrivals>,
        send: SendConnection,
    ) -> Rc<Self> {
        let budget = RefCell::new(LeaveBudget::new(&rules, now));
        let spreader = board.map(|board| RefCell::new(Spreader::new(here, board, rules.load_period)));
        Rc::new(Self { here, rules, budget, spreader, send, arrivals, counts: Rc::default() })
    }

    /// Returns the counters, which this mover goes on updating.
    pub fn counts(&self) -> Rc<Cell<RoutingCounts>> {
        Rc::clone(&self.counts)
    }

    /// Publishes the load of this shard in each period, also while it has no connection. Never returns.
    pub(crate) async fn publish_load(&self, runtime: &Runtime) {
        let Some(spreader) = &self.spreader else { return std::future::pending().await };
        loop {
            let rest = spreader.borrow_mut().advance(runtime.now());
            runtime.sleep(rest).await;
        }
    }

    fn count(&self, change: impl FnOnce(&mut RoutingCounts)) {
        let mut counts = self.counts.get();
        change(&mut counts);
        self.counts.set(counts);
    }

    /// Returns the steering of a connection that was just accepted.
    pub(crate) fn new_steering(&self, now: Monotonic) -> Steering {
        Steering::new(&self.rules, now)
    }

    /// Records a request. Returns the shard to which the connection must move, or `None` if it stays.
    pub(crate) fn after_request(&self, steering: &mut Steering, served: Served<'_>, now: Monotonic) -> Option<ShardId> {
        let Served { home, touched, bytes_in, bytes_out } = served;
        if let Some(spreader) = &self.spreader {
            spreader.borrow_mut().count(&mut steering.load, touched.shards(), bytes_in, bytes_out, now);
        }
        let to = match home {
            Some(home) => Some(home).filter(|home| *home != self.here),
            // Followers and the internal APIs name no partitions here, so their connections stay.
            None if touched.is_empty() => None,
            None => self.steer(steering, touched, now).or_else(|| self.spread(steering, now)),
        };
        touched.clear();
        if let (Some(_), Some(spreader)) = (to, &self.spreader) {
            spreader.borrow_mut().leave(&steering.load);
        }
        to
    }

    /// Returns the other shard that has nearly all partitions of the connection.
    fn steer(&self, steering: &mut Steering, touched: &Touched, now: Monotonic) -> Option<ShardId> {
        steering.record(&self.rules, touched);
        let remote = touched.includes_other_than(self.here);
        self.count(|counts| if remote { counts.remote += 1 } else { counts.local += 1 });
        // A connection does not move right after a request that was local.
        if !remote {
            return None;
        }
        let to = steering.target(&self.rules, now, self.here)?;
        self.budget.borrow_mut().take(now).then_some(to)
    }

    /// Returns a shard with less load that expects the connection.
    fn spread(&self, steering: &mut Steering, now: Monotonic) -> Option<ShardId> {
        let spreader = self.spreader.as_ref()?.borrow();
        if !(spreader.is_due(&mut steering.load, now) && steering.may_spread(&self.rules, now)) {
            return None;
        }
        let to = spreader.target(&steering.load, |shard| steering.weight(shard))?;
        let is_expected = self.budget.borrow_mut().take(now) && spreader.claim(to);
        is_expected.then_some(to).inspect(|to| tracing::debug!(%to, "a connection leaves for a core with less load"))
    }

    /// Sends a connection to the shard that serves it from now on. No read or write of `stream` may be under way.
    pub(crate) async fn send<S: Send + 'static>(
        &self,
        runtime: &Runtime,
        to: ShardId,
        connection: MovingConnection<S>,
    ) {
        let MovingConnection { stream, unread, mut steering, state } = connection;
        steering.restart(&self.rules, runtime.now());
        self.count(|counts| counts.moved_out += 1);
        let packed = HandOff::pack(runtime, stream, unread, (steering, state));
        (self.send)(to, packed).await;
    }

    /// Unpacks a connection that another shard has sent.
    ///
    /// # Errors
    /// This shard has no file descriptor left. The connection is closed.
    pub(crate) fn receive<S: Send + 'static>(
        &self,
        runtime: &Runtime,
        packed: HandOff,
    ) -> IoResult<MovingConnection<S>> {
        let Adopted { stream, unread, session } = packed.adopt::<(Steering, S)>(runtime)?;
        let (mut steering, state) = session;
        if let Some(spreader) = &self.spreader {
            spreader.borrow_mut().arrive(&mut steering.load, runtime.now());
        }
        self.count(|counts| counts.moved_in += 1);
        Ok(MovingConnection { stream, unread, steering, state })
    }
}

/// A request that a connection has served.
#[derive(Debug)]
pub(crate) struct Served<'a> {
    /// The shard that must serve the connection, if a follower has asked for one.
    pub home: Option<ShardId>,
    /// The shards whose partitions the request has used. The mover empties the list.
    pub touched: &'a mut Touched,
    /// The bytes of the requests that were completed since the last call.
    pub bytes_in: u64,
    /// The bytes of their responses.
    pub bytes_out: u64,
}

/// A connection on its way from one shard to another.
#[derive(Debug)]
pub(crate) struct MovingConnection<S> {
    /// The stream.
    pub stream: Socket,
    /// Bytes that were read and not handled.
    pub unread: BytesMut,
    /// The shards that the connection has used.
    pub steering: Steering,
    /// Other state that moves with the connection.
    pub state: S,
}

/// Connections that have arrived and are not served yet. They may arrive before this shard accepts connections.
#[derive(Debug, Default)]
pub struct Arrivals {
    queue: RefCell<VecDeque<HandOff>>,
    arrived: Notify,
    closed: Cell<bool>,
}

impl Arrivals {
    /// Queues a connection; closes it if this shard no longer serves.
    pub fn push(&self, connection: HandOff) {
        if !self.closed.get() {
            self.queue.borrow_mut().push_back(connection);
            self.arrived.notify_all();
        }
    }

    /// Waits for the next connection.
    pub(crate) async fn next(&self) -> HandOff {
        loop {
            let first = self.queue.borrow_mut().pop_front();
            match first {
                Some(connection) => return connection,
                None => self.arrived.notified().await,
            }
        }
    }

    /// Closes the queued connections and those that arrive later.
    pub(crate) fn close(&self) {
        self.closed.set(true);
        let queued = self.queue.take();
        drop(queued);
    }
}
