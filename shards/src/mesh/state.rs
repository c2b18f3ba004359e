//! The mesh state of one shard: messages to send, calls that wait for a reply, and the handler of received messages.

use super::{
    CALL_CREDITS, EVENT_CREDITS, EVENTS_PER_ACK, LONG_CALLS_MAX, MeshCounters, MeshHandler, MeshProtocol,
    PACKET_MESSAGES_MAX, PROBE_CREDITS, ReplyTo,
};
use crate::ShardId;
use crate::credits::Credits;
use coreline_io::sync::{OneshotReceiver, OneshotSender, Permit, Semaphore, oneshot};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// The id of a call for its caller: the index in the caller's [`Calls`] of that peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallId(u16);

const _: () = assert!(CALL_CREDITS <= u16::MAX as usize);

/// A message between two shards.
pub(crate) enum Message<P: MeshProtocol> {
    Request(CallId, P::Request),
    /// `None` if the request was dropped without a reply.
    Reply(CallId, Option<P::Reply>),
    Event(P::Event),
    /// The number of events that were taken off the ring since the last acknowledgement.
    Acknowledged(u16),
}

const _: () = assert!(EVENT_CREDITS <= u16::MAX as usize);

/// Messages that are sent together: at least one, at most [`PACKET_MESSAGES_MAX`].
pub(crate) type Packet<P> = Vec<Message<P>>;

/// A received message for the handler.
enum Arrival<P: MeshProtocol> {
    Request(CallId, P::Request),
    Event(P::Event),
}

pub(crate) struct MeshState<P: MeshProtocol> {
    pub(super) me: ShardId,
    pub(super) peers: Vec<Peer<P>>,
    handler: RefCell<Option<Rc<dyn MeshHandler<P>>>>,
    /// Messages that arrived before there was a handler. After `serve`, the sending task handles them; new messages queue up
    /// behind them until it has finished.
    backlog: RefCell<VecDeque<(ShardId, Arrival<P>)>>,
    /// Peers with something to send, without duplicates.
    dirty: RefCell<Vec<ShardId>>,
    sending_task: ParkedTask,
    closed: Cell<bool>,
    pub(super) counters: Cell<MeshCounters>,
}

/// The state of this shard's traffic with one peer.
pub(super) struct Peer<P: MeshProtocol> {
    pub(super) call_credits: Rc<Credits>,
    /// The turns of calls that take long.
    pub(super) long_calls: Rc<Semaphore>,
    pub(super) probes: Rc<Semaphore>,
    pub(super) event_credits: Rc<Credits>,
    calls: RefCell<Calls<P>>,
    outbox: RefCell<Vec<Message<P>>>,
    /// True if the peer is in [`MeshState::dirty`].
    dirty: Cell<bool>,
    /// Events of the peer that were handled and not acknowledged. If there are EVENTS_PER_ACK or more, the peer is `dirty`.
    unacknowledged: Cell<usize>,
    closed: Cell<bool>,
    receiving_task: ParkedTask,
}

/// The waker of a task that waits.
#[derive(Default)]
struct ParkedTask(Cell<Option<Waker>>);

impl ParkedTask {
    fn park(&self, cx: &Context<'_>) {
        self.0.set(Some(cx.waker().clone()));
    }

    fn wake(&self) {
        if let Some(waker) = self.0.take() {
            waker.wake();
        }
    }
}

/// Calls that wait for a reply. Invariant: `waiting.len() <= CALL_CREDITS + PROBE_CREDITS`, because each call holds a credit.
struct Calls<P: MeshProtocol> {
    waiting: Vec<Option<Call<P>>>,
    /// Unused indexes of `waiting`.
    free: Vec<u16>,
}

struct Call<P: MeshProtocol> {
    sender: OneshotSender<P::Reply>,
    credit: Credit,
}

/// What a call holds until the reply arrives, also if the caller does not wait so long.
pub(super) enum Credit {
    /// One of the call credits; for a long call, also its turn.
    Call { _turn: Option<Permit> },
    /// The credit of a probe.
    Probe { _credit: Permit },
}

impl<P: MeshProtocol> Calls<P> {
    fn insert(&mut self, call: Call<P>) -> CallId {
        let slot = self.free.pop().unwrap_or_else(|| {
            assert!(self.waiting.len() < CALL_CREDITS + PROBE_CREDITS, "a call without a credit");
            self.waiting.push(None);
            (self.waiting.len() - 1) as u16
        });
        self.waiting[usize::from(slot)] = Some(call);
        CallId(slot)
    }

    fn remove(&mut self, id: CallId) -> Call<P> {
        let call = self.waiting[usize::from(id.0)].take().expect("a call gets one reply");
        self.free.push(id.0);
        call
    }
}

impl<P: MeshProtocol> Peer<P> {
    fn new() -> Self {
        Self {
            call_credits: Credits::new(CALL_CREDITS),
            long_calls: Semaphore::new(LONG_CALLS_MAX),
            probes: Semaphore::new(PROBE_CREDITS),
            event_credits: Credits::new(EVENT_CREDITS),
            calls: RefCell::new(Calls { waiting: Vec::new(), free: Vec::new() }),
            outbox: RefCell::default(),
            dirty: Cell::new(false),
            unacknowledged: Cell::new(0),
            closed: Cell::new(false),
            receiving_task: ParkedTask::default(),
        }
    }

    fn close(&self) {
        self.closed.set(true);
        self.call_credits.close();
        self.event_credits.close();
        // Drop these only when nothing is borrowed: wakers and destructors of messages may call the mesh.
        let waiting = std::mem::take(&mut self.calls.borrow_mut().waiting);
        let outbox = std::mem::take(&mut *self.outbox.borrow_mut());
        drop((waiting, outbox));
        self.receiving_task.wake();
    }
}

impl<P: MeshProtocol> MeshState<P> {
    pub(super) fn new(me: ShardId, count: usize) -> Rc<Self> {
        Rc::new(Self {
            me,
            peers: (0..count).map(|_| Peer::new()).collect(),
            handler: RefCell::default(),
            backlog: RefCell::default(),
            dirty: RefCell::default(),
            sending_task: ParkedTask::default(),
            closed: Cell::new(false),
            counters: Cell::default(),
        })
    }

    pub(super) fn peer(&self, id: ShardId) -> &Peer<P> {
        assert!(id.index() < self.peers.len(), "there is no shard {id}: this process has {}", self.peers.len());
        &self.peers[id.index()]
    }

    fn count(&self, update: impl FnOnce(&mut MeshCounters)) {
        let mut counters = self.counters.get();
        update(&mut counters);
        self.counters.set(counters);
    }

    // ---- sending ----

    fn send(&self, to: ShardId, message: Message<P>) {
        let peer = self.peer(to);
        if peer.closed.get() {
            return;
        }
        peer.outbox.borrow_mut().push(message);
        self.mark_dirty(to);
    }

    fn mark_dirty(&self, to: ShardId) {
        if !self.peer(to).dirty.replace(true) {
            self.dirty.borrow_mut().push(to);
            self.sending_task.wake();
        }
    }

    pub(super) fn send_request(&self, to: ShardId, request: P::Request, credit: Credit) -> OneshotReceiver<P::Reply> {
        let (sender, receiver) = oneshot();
        let peer = self.peer(to);
        if peer.closed.get() {
            // Dropping the sender tells the caller that there is no reply.
            return receiver;
        }
        let call = peer.calls.borrow_mut().insert(Call { sender, credit });
        self.count(|c| c.calls += 1);
        self.send(to, Message::Request(call, request));
        receiver
    }

    pub(super) fn send_event(&self, to: ShardId, event: P::Event) {
        self.count(|c| c.events += 1);
        self.send(to, Message::Event(event));
    }

    pub(super) fn send_reply(&self, to: ShardId, call: CallId, reply: Option<P::Reply>) {
        self.send(to, Message::Reply(call, reply));
    }

    /// Returns the next work of the sending task. Pending while there is none; `None` when the mesh is closed.
    pub(super) fn poll_outgoing(&self, cx: &Context<'_>) -> Poll<Option<Outgoing<P>>> {
        if self.closed.get() {
            return Poll::Ready(None);
        }
        if self.backlog_ready() {
            return Poll::Ready(Some(Outgoing::Backlog));
        }
        let next = self.dirty.borrow_mut().pop();
        match next {
            Some(to) => Poll::Ready(Some(Outgoing::Packets(to, self.take_packets(to)))),
            None => {
                self.sending_task.park(cx);
                Poll::Pending
            }
        }
    }

    fn take_packets(&self, to: ShardId) -> Vec<Packet<P>> {
        let peer = self.peer(to);
        peer.dirty.set(false);
        let mut messages = std::mem::take(&mut *peer.outbox.borrow_mut());
        let acknowledged = peer.unacknowledged.replace(0);
        if acknowledged > 0 {
            messages.push(Message::Acknowledged(acknowledged as u16));
        }
        let sent = messages.len() as u64;
        let mut packets = Vec::with_capacity(messages.len().div_ceil(PACKET_MESSAGES_MAX));
        while messages.len() > PACKET_MESSAGES_MAX {
            let rest = messages.split_off(PACKET_MESSAGES_MAX);
            packets.push(std::mem::replace(&mut messages, rest));
        }
        if !messages.is_empty() {
            packets.push(messages);
        }
        self.count(|c| {
            c.messages += sent;
            c.packets += packets.len() as u64;
        });
        packets
    }

    // ---- receiving ----

    /// Handles one message from `from`.
    pub(super) fn receive(self: &Rc<Self>, from: ShardId, message: Message<P>) {
        match message {
            Message::Request(call, request) => self.arrive(from, Arrival::Request(call, request)),
            Message::Event(event) => self.arrive(from, Arrival::Event(event)),
            Message::Acknowledged(events) => self.peer(from).event_credits.release(usize::from(events)),
            Message::Reply(call, reply) => {
                let peer = self.peer(from);
                if peer.closed.get() {
                    return;
                }
                let call = peer.calls.borrow_mut().remove(call);
                if matches!(call.credit, Credit::Call { .. }) {
                    peer.call_credits.release(1);
                }
                // Dropping the sender tells the caller that there is no reply.
                if let Some(reply) = reply {
                    call.sender.send(reply);
                }
            }
        }
    }

    fn arrive(self: &Rc<Self>, from: ShardId, arrival: Arrival<P>) {
        let handler = self.handler.borrow().clone();
        match handler {
            Some(handler) if self.backlog.borrow().is_empty() => self.handle(&*handler, from, arrival),
            // The backlog is bounded, because each message holds a credit of its sender.
            _ if !self.closed.get() => self.backlog.borrow_mut().push_back((from, arrival)),
            _ => {}
        }
    }

    fn handle(self: &Rc<Self>, handler: &dyn MeshHandler<P>, from: ShardId, arrival: Arrival<P>) {
        match arrival {
            Arrival::Request(call, request) => {
                let reply = ReplyTo { mesh: Rc::clone(self), to: from, call, armed: true };
                handler.on_request(from, request, reply);
            }
            Arrival::Event(event) => {
                handler.on_event(from, event);
                let peer = self.peer(from);
                let unacknowledged = peer.unacknowledged.get() + 1;
                peer.unacknowledged.set(unacknowledged);
                if unacknowledged >= EVENTS_PER_ACK {
                    self.mark_dirty(from);
                }
            }
        }
    }

    pub(super) fn serve(&self, handler: Rc<dyn MeshHandler<P>>) {
        if self.closed.get() {
            return;
        }
        let before = self.handler.borrow_mut().replace(handler);
        assert!(before.is_none(), "shard {} has a mesh handler already", self.me);
        self.sending_task.wake();
    }

    fn backlog_ready(&self) -> bool {
        self.handler.borrow().is_some() && !self.backlog.borrow().is_empty()
    }

    /// Handles the oldest message of the backlog. Returns true if there are more.
    pub(super) fn handle_backlog(self: &Rc<Self>) -> bool {
        let Some(handler) = self.handler.borrow().clone() else { return false };
        let Some((from, arrival)) = self.backlog.borrow_mut().pop_front() else { return false };
        self.handle(&*handler, from, arrival);
        !self.backlog.borrow().is_empty()
    }

    // ---- closing ----

    /// Registers the task that receives from `from`, so that closing wakes it. Returns false if `from` is closed already.
    pub(super) fn park_receiver(&self, from: ShardId, cx: &Context<'_>) -> bool {
        let peer = self.peer(from);
        peer.receiving_task.park(cx);
        !peer.closed.get()
    }

    /// Ends all traffic with `peer`, which has closed: calls to it fail.
    pub(super) fn peer_gone(&self, peer: ShardId) {
        self.peer(peer).close();
    }

    pub(super) fn close(&self) {
        if self.closed.replace(true) {
            return;
        }
        for peer in &self.peers {
            peer.close();
        }
        // The handler usually owns a handle of the mesh: without this, neither would ever be freed.
        let handler = self.handler.borrow_mut().take();
        let backlog = std::mem::take(&mut *self.backlog.borrow_mut());
        drop((handler, backlog));
        self.sending_task.wake();
    }
}

/// Work of the sending task.
pub(super) enum Outgoing<P: MeshProtocol> {
    /// Handle the messages that have waited for a handler.
    Backlog,
    /// Send these packets to this peer.
    Packets(ShardId, Vec<Packet<P>>),
}
