//! The tasks of one shard's mesh: one sends, and for each peer one receives.

use super::link::{LinkReceiver, LinkSender, queue};
use super::state::{MeshState, Outgoing, Packet};
use super::{Mesh, MeshProtocol, PACKET_MESSAGES_MAX, RING_CAPACITY};
use crate::ShardId;
use coreline_io::{Runtime, TaskGroup};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// The time at which packets are taken off a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// At once.
    Immediate,
    /// After a random delay, in order: for simulations.
    Delayed,
}

/// The links from this shard to a peer and back.
pub(crate) type Link<P> = (LinkSender<Packet<P>>, LinkReceiver<Packet<P>>);

/// Starts the mesh of shard `me`. `links` has an entry for each shard, which is `None` for `me`.
pub(crate) fn start<P: MeshProtocol>(
    runtime: &Runtime,
    me: ShardId,
    links: Vec<Option<Link<P>>>,
    delivery: Delivery,
) -> Mesh<P> {
    let mesh = MeshState::new(me, links.len());
    let mut senders = Vec::with_capacity(links.len());
    for (index, link) in links.into_iter().enumerate() {
        let from = ShardId::from_index(index);
        assert_eq!(link.is_none(), from == me, "there must be a link to every other shard");
        let (delivery, (sender, receiver)) = match link {
            Some(link) => (delivery, link),
            None => (Delivery::Immediate, queue(RING_CAPACITY)),
        };
        senders.push(sender);
        let task = receive(runtime.clone(), Rc::clone(&mesh), from, receiver, delivery);
        let _detached = runtime.spawn(TaskGroup::Requests, "mesh-receive", task);
    }
    let _detached = runtime.spawn(TaskGroup::Requests, "mesh-send", send(runtime.clone(), Rc::clone(&mesh), senders));
    Mesh(mesh)
}

/// A guard that closes the mesh when a simulated crash drops the sending task. Otherwise the mesh and its handler,
/// which refer to each other, would never be freed.
struct CloseOnDrop<P: MeshProtocol>(Rc<MeshState<P>>);

impl<P: MeshProtocol> Drop for CloseOnDrop<P> {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Sends the messages that other tasks have queued. It runs after these tasks, because they wake it, and so it finds the
/// messages of all of them.
async fn send<P: MeshProtocol>(runtime: Runtime, mesh: Rc<MeshState<P>>, links: Vec<LinkSender<Packet<P>>>) {
    let _close = CloseOnDrop(Rc::clone(&mesh));
    loop {
        match poll_fn(|cx| mesh.poll_outgoing(cx)).await {
            None => return,
            Some(Outgoing::Backlog) => {
                while mesh.handle_backlog() {
                    runtime.yield_if_due().await;
                }
            }
            Some(Outgoing::Packets(to, packets)) => {
                for packet in packets {
                    if links[to.index()].send(packet).is_err() {
                        mesh.peer_gone(to);
                        break;
                    }
                }
            }
        }
    }
}

/// Receives from one peer. Handles all messages in the ring without a pause, so that the replies go out as one packet. But
/// after [`PACKET_MESSAGES_MAX`] messages other tasks get their turn, so that no peer can take over this shard.
async fn receive<P: MeshProtocol>(
    runtime: Runtime,
    mesh: Rc<MeshState<P>>,
    from: ShardId,
    mut link: LinkReceiver<Packet<P>>,
    delivery: Delivery,
) {
    let mut handled = 0;
    loop {
        let packet = poll_fn(|cx| {
            if !mesh.park_receiver(from, cx) {
                return Poll::Ready(None);
            }
            let packet = link.poll_recv(cx);
            if packet.is_pending() {
                // Other tasks run before the next packet.
                handled = 0;
            }
            packet
        });
        let Some(packet) = packet.await else { break };
        if delivery == Delivery::Delayed {
            random_delay(&runtime).await;
        }
        for message in packet {
            mesh.receive(from, message);
            handled += 1;
            if handled >= PACKET_MESSAGES_MAX || runtime.should_yield() {
                runtime.yield_now().await;
                handled = 0;
            }
        }
    }
    mesh.peer_gone(from);
}

/// Waits at random: often not at all, often for a few turns of other tasks, and sometimes for up to 2 ms, as if the
/// core were busy.
async fn random_delay(runtime: &Runtime) {
    let dice = runtime.next_u64();
    match dice % 8 {
        0 => runtime.sleep(Duration::from_micros(dice / 8 % 2_000)).await,
        1..=4 => {
            for _ in 0..dice / 8 % 4 {
                runtime.yield_now().await;
            }
        }
        _ => {}
    }
}
