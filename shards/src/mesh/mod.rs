//! Calls and events between shards.
//!
//! Each ordered pair of shards has one bounded ring with one producer and one consumer. All messages that a shard sends to
//! a peer during one wake-up go into one packet. A ring never overflows, because credits limit the messages in it:
//!
//! * A **call** holds one of [`CALL_CREDITS`] credits for its peer from [`Mesh::reserve`] until its reply arrives. So the
//!   ring from A to B contains at most `CALL_CREDITS` requests of A, and the ring from B to A at most `CALL_CREDITS` replies
//!   to them. Replies never wait for space, even if two shards flood each other with requests: both get their replies, and
//!   with them their credits. They cannot deadlock.
//! * A call that **takes long** ([`Mesh::call_long`]) also holds one of [`LONG_CALLS_MAX`] turns. So the rest of the credits
//!   is always for other calls.
//! * A **probe** ([`Mesh::probe`]) is a call with a credit of its own, so it does not wait for other calls.
//! * An **event** holds one of [`EVENT_CREDITS`] credits until the receiver acknowledges that it took the event off the
//!   ring. Acknowledgements go along with other messages, or in a packet of their own after [`EVENTS_PER_ACK`] events.
//!
//! A peer receives calls and events in the order in which [`CallPermit::call`] and [`PostPermit::post`] were called. A shard
//! can also call itself, under the same rules; `call` never runs the handler itself.
//!
//! **A handler must never wait for a call back to the shard that called it.** Calls made inside handlers either go in
//! one direction (to shard 0), or are events, which have no reply. In the broker, calls that wait for other nodes take
//! at most 25 % of the credits, and fetches, which may wait for the disk, at most 50 %.

pub(crate) mod link;
#[cfg(feature = "uring")]
pub(crate) mod ring;
mod state;
mod tasks;

use crate::ShardId;
use coreline_io::sync::OneshotReceiver;
use state::{Credit, MeshState};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

#[cfg(feature = "uring")]
pub(crate) use state::Packet;
pub(crate) use tasks::{Delivery, start};

/// The most calls from one shard to one peer that may wait for a reply at the same time.
pub const CALL_CREDITS: usize = 256;
/// The most of these calls that may take long.
pub const LONG_CALLS_MAX: usize = CALL_CREDITS / 4;
/// The most probes from one shard to one peer that may wait for a reply at the same time.
const PROBE_CREDITS: usize = 1;
/// The most events from one shard to one peer that may be unacknowledged at the same time.
pub const EVENT_CREDITS: usize = 256;
/// After this many unacknowledged events, the receiver sends an acknowledgement even if it has nothing else to send.
pub(crate) const EVENTS_PER_ACK: usize = EVENT_CREDITS / 2;
/// Packets that fit in a ring. Each contains at least one message.
pub(crate) const RING_CAPACITY: usize = 1024;
/// The most messages in a packet, and the most that a shard handles from one peer before others get their turn.
pub(crate) const PACKET_MESSAGES_MAX: usize = 64;

// A packet with only an acknowledgement is sent after EVENTS_PER_ACK events. Their credits are in use until it arrives, so
// there can be only a few such packets.
const ACK_PACKETS_MAX: usize = EVENT_CREDITS.div_ceil(EVENTS_PER_ACK);
const _: () = assert!(RING_CAPACITY >= 2 * (CALL_CREDITS + PROBE_CREDITS) + EVENT_CREDITS + ACK_PACKETS_MAX);
// The sender must not run out of credits before the receiver acknowledges.
const _: () = assert!(EVENTS_PER_ACK > 0 && EVENTS_PER_ACK < EVENT_CREDITS);

/// The types of the messages between shards.
pub trait MeshProtocol: 'static {
    /// A request of a call.
    type Request: Send + 'static;
    /// The reply to a request.
    type Reply: Send + 'static;
    /// A message without a reply.
    type Event: Send + 'static;
}

/// Handles the messages that a shard receives.
pub trait MeshHandler<P: MeshProtocol> {
    /// Handles a request; called in the order of arrival. Must return quickly: it may start a task, which replies later from
    /// this shard. Replies may be sent in any order.
    fn on_request(&self, from: ShardId, request: P::Request, reply: ReplyTo<P>);
    /// Handles an event; called in the order of arrival, also relative to requests. Must return quickly.
    fn on_event(&self, from: ShardId, event: P::Event);
}

/// The error of a message to a peer that will not answer: the mesh is closed on one side, or the peer dropped the
/// request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("shard {to} will not answer: the mesh is closed, or the request was dropped")]
pub struct MeshClosed {
    /// The peer.
    pub to: ShardId,
}

/// A handle to send and receive the messages of one shard. Stays on its shard; cheap to clone.
pub struct Mesh<P: MeshProtocol>(Rc<MeshState<P>>);

impl<P: MeshProtocol> Clone for Mesh<P> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<P: MeshProtocol> std::fmt::Debug for Mesh<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mesh").field("me", &self.me()).field("count", &self.count()).finish()
    }
}

impl<P: MeshProtocol> Mesh<P> {
    /// Returns the id of this shard.
    pub fn me(&self) -> ShardId {
        self.0.me
    }

    /// Returns the number of shards.
    pub fn count(&self) -> usize {
        self.0.peers.len()
    }

    /// Waits for a call credit for `to`. Waiting callers are served in order.
    ///
    /// # Panics
    /// If there is no shard `to`.
    pub async fn reserve(&self, to: ShardId) -> Result<CallPermit<P>, MeshClosed> {
        if self.0.peer(to).call_credits.acquire().await {
            Ok(CallPermit { mesh: Rc::clone(&self.0), to, armed: true })
        } else {
            Err(MeshClosed { to })
        }
    }

    /// Sends a request to `to` and waits for the reply.
    pub async fn call(&self, to: ShardId, request: P::Request) -> Result<P::Reply, MeshClosed> {
        self.reserve(to).await?.call(request).await
    }

    /// Works like [`Mesh::call`], for requests whose replies wait for other nodes. They may take long without keeping
    /// other calls waiting.
    pub async fn call_long(&self, to: ShardId, request: P::Request) -> Result<P::Reply, MeshClosed> {
        let turn = self.0.peer(to).long_calls.acquire(1).await;
        self.reserve(to).await?.send(request, Credit::Call { _turn: Some(turn) }).await
    }

    /// Works like [`Mesh::call`], for requests that the handler answers at once. It tells a stopped peer from one whose
    /// other calls wait, for example for its disk.
    pub async fn probe(&self, to: ShardId, request: P::Request) -> Result<P::Reply, MeshClosed> {
        let credit = Credit::Probe { _credit: self.0.peer(to).probes.acquire(1).await };
        CallReply::<P> { to, receiver: self.0.send_request(to, request, credit) }.await
    }

    /// Waits for an event credit for `to`. Waiting callers are served in order.
    ///
    /// # Panics
    /// If there is no shard `to`.
    pub async fn reserve_post(&self, to: ShardId) -> Result<PostPermit<P>, MeshClosed> {
        if self.0.peer(to).event_credits.acquire().await {
            Ok(PostPermit { mesh: Rc::clone(&self.0), to, armed: true })
        } else {
            Err(MeshClosed { to })
        }
    }

    /// Sends an event to `to`. Waits only for a credit, not for the receiver.
    pub async fn post(&self, to: ShardId, event: P::Event) -> Result<(), MeshClosed> {
        self.reserve_post(to).await?.post(event);
        Ok(())
    }

    /// Installs the handler of this shard. Messages that arrived earlier have waited for it and are handled in order.
    ///
    /// # Panics
    /// If the shard has a handler already.
    pub fn serve(&self, handler: Rc<dyn MeshHandler<P>>) {
        self.0.serve(handler);
    }

    /// Returns the totals of the messages that this shard has sent.
    pub fn counters(&self) -> MeshCounters {
        self.0.counters.get()
    }

    /// Closes the mesh on this shard: all waiting calls fail with [`MeshClosed`].
    pub(crate) fn close(&self) {
        self.0.close();
    }
}

/// Messages that one shard has sent so far, including those to itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MeshCounters {
    /// Calls made.
    pub calls: u64,
    /// Events posted.
    pub events: u64,
    /// Packets sent.
    pub packets: u64,
    /// Messages in these packets: requests, events, replies, acknowledgements.
    pub messages: u64,
}

/// Permission for one call. Dropping it releases the credit.
pub struct CallPermit<P: MeshProtocol> {
    mesh: Rc<MeshState<P>>,
    to: ShardId,
    armed: bool,
}

impl<P: MeshProtocol> CallPermit<P> {
    /// Queues `request` now. The future only waits for the reply; dropping it does not cancel the request.
    pub fn call(self, request: P::Request) -> CallReply<P> {
        self.send(request, Credit::Call { _turn: None })
    }

    /// Queues `request` now. The reply releases `credit`.
    fn send(mut self, request: P::Request, credit: Credit) -> CallReply<P> {
        self.armed = false;
        CallReply { to: self.to, receiver: self.mesh.send_request(self.to, request, credit) }
    }
}

impl<P: MeshProtocol> Drop for CallPermit<P> {
    fn drop(&mut self) {
        if self.armed {
            self.mesh.peer(self.to).call_credits.release(1);
        }
    }
}

impl<P: MeshProtocol> std::fmt::Debug for CallPermit<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CallPermit").field("to", &self.to).finish_non_exhaustive()
    }
}

/// A future that resolves to the reply of a call.
pub struct CallReply<P: MeshProtocol> {
    to: ShardId,
    receiver: OneshotReceiver<P::Reply>,
}

impl<P: MeshProtocol> Future for CallReply<P> {
    type Output = Result<P::Reply, MeshClosed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = ready!(Pin::new(&mut self.receiver).poll(cx));
        Poll::Ready(reply.ok_or(MeshClosed { to: self.to }))
    }
}

impl<P: MeshProtocol> std::fmt::Debug for CallReply<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CallReply").field("to", &self.to).finish_non_exhaustive()
    }
}

/// Permission for one event. Dropping it releases the credit.
pub struct PostPermit<P: MeshProtocol> {
    mesh: Rc<MeshState<P>>,
    to: ShardId,
    armed: bool,
}

impl<P: MeshProtocol> PostPermit<P> {
    /// Queues `event` now.
    pub fn post(mut self, event: P::Event) {
        self.armed = false;
        self.mesh.send_event(self.to, event);
    }
}

impl<P: MeshProtocol> Drop for PostPermit<P> {
    fn drop(&mut self) {
        if self.armed {
            self.mesh.peer(self.to).event_credits.release(1);
        }
    }
}

impl<P: MeshProtocol> std::fmt::Debug for PostPermit<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PostPermit").field("to", &self.to).finish_non_exhaustive()
    }
}

/// Permission to reply to one request. If it is dropped without a reply, the call fails with [`MeshClosed`].
pub struct ReplyTo<P: MeshProtocol> {
    mesh: Rc<MeshState<P>>,
    to: ShardId,
    call: state::CallId,
    armed: bool,
}

impl<P: MeshProtocol> ReplyTo<P> {
    /// Sends the reply. Never waits: the caller's credit guarantees space in the ring.
    pub fn send(mut self, reply: P::Reply) {
        self.armed = false;
        self.mesh.send_reply(self.to, self.call, Some(reply));
    }

    /// Returns the shard that sent the request.
    pub fn caller(&self) -> ShardId {
        self.to
    }
}

impl<P: MeshProtocol> Drop for ReplyTo<P> {
    fn drop(&mut self) {
        if self.armed {
            self.mesh.send_reply(self.to, self.call, None);
        }
    }
}

impl<P: MeshProtocol> std::fmt::Debug for ReplyTo<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplyTo").field("to", &self.to).finish_non_exhaustive()
    }
}
