//! Notices at once that the process of a broker has ended: its machine then closes connections, and refuses new ones.
//! Without this, its partitions have no leader until `broker.session.timeout.ms` is over, as when a machine has lost
//! its power.
//!
//! Every voter keeps a connection to each broker: the process that ends may be the active controller, too, and its
//! successor must know that the broker was there.
//!
//! These connections never log in, and need no certificates: that they are accepted is all that counts. Listeners with
//! TLS or SASL close and log connections that do not log in, so this node replaces them before that.

use super::Brokers;
use bytes::BytesMut;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::broker_crash_detection::Refusals;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_config::Endpoint;
use coreline_formats::ids::BrokerId;
use coreline_io::{Socket, Stream, TaskGroup, within};
use coreline_security::settings::ClientSecurity;
use futures_util::future::select;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two attempts to connect to a broker that was there.
const RETRY: Duration = Duration::from_millis(100);
/// The pause between two attempts to connect to a broker that this node has never reached.
const SELDOM: Duration = Duration::from_secs(1);
/// How long a connection may take to open.
const OPEN_WITHIN: Duration = Duration::from_secs(1);
/// How long to keep a connection to a listener that expects a login. It closes the connection after ten seconds or
/// more.
const KEPT: Duration = Duration::from_secs(8);
/// A listener that closes a connection within this time expects a login. Others close only connections that were idle
/// for `connections.max.idle.ms`.
const LOGIN_WITHIN: Duration = Duration::from_secs(60);

/// The brokers that have a task.
type Watched = Rc<RefCell<BTreeSet<BrokerId>>>;

/// What came of an attempt to connect.
enum Attempt<S> {
    Open(S),
    /// The machine is there, and nobody listens.
    Refused,
    Nothing,
}

impl Brokers {
    /// Watches all other brokers while this node votes.
    pub(crate) async fn watch_brokers(self: &Rc<Self>) {
        let (replica, watched) = (Rc::clone(self.node.replica()), Watched::default());
        loop {
            if replica.raft(RaftNode::is_voter) {
                let image = replica.image();
                let new =
                    image.brokers.keys().filter(|id| **id != self.node.node_id() && watched.borrow_mut().insert(**id));
                for id in new {
                    self.node.spawn(
                        TaskGroup::Cluster,
                        "broker watch",
                        Rc::clone(self).watch_broker(*id, watched.clone()),
                    );
                }
            }
            replica.changed().await;
        }
    }

    /// Watches a broker until it is removed, or this node does not vote any more.
    async fn watch_broker(self: Rc<Self>, id: BrokerId, watched: Watched) {
        let replica = Rc::clone(self.node.replica());
        let mut refusals = Refusals::default();
        // Whether the listener expects a login. At first, this node knows that only of the listeners for nodes.
        let own = [&self.node.config.to_brokers, &self.node.config.to_controllers];
        let mut is_guarded = own.into_iter().any(|to| *to != ClientSecurity::default());
        let mut opened = Duration::ZERO;
        while let Some((epoch, address)) = self.to_watch(id) {
            if !self.node.image().is_active(id) {
                replica.changed().await;
                continue;
            }
            match self.node.within(OPEN_WITHIN, self.reach(&address)).await.unwrap_or(Attempt::Nothing) {
                Attempt::Open(stream) => {
                    // The same process has closed the last connection.
                    let last = std::mem::replace(&mut opened, self.node.now());
                    is_guarded |= refusals.has_accepted(epoch) && opened.saturating_sub(last) < LOGIN_WITHIN;
                    refusals.accepted(epoch);
                    self.sessions.borrow_mut().connected(id);
                    let has_restarted = async {
                        while self.node.broker_epoch(id) == Some(epoch) {
                            replica.changed().await;
                        }
                    };
                    select(pin!(self.until_closed(&address, stream, is_guarded)), pin!(has_restarted)).await;
                    self.sessions.borrow_mut().disconnected(id);
                }
                // Only the active controller hears heartbeats.
                Attempt::Refused if replica.raft(RaftNode::may_decide) => {
                    self.begin_term();
                    let heard = self.sessions.borrow().last_heard(id);
                    if refusals.refused(epoch, heard, self.node.now()) {
                        self.fence_ended(id, epoch).await;
                    }
                }
                Attempt::Refused | Attempt::Nothing => refusals.interrupt(),
            }
            self.node.runtime.sleep(if refusals.has_accepted(epoch) { RETRY } else { SELDOM }).await;
        }
        watched.borrow_mut().remove(&id);
    }

    /// Returns the epoch and the address of a broker, while this node has to watch it.
    fn to_watch(&self, id: BrokerId) -> Option<(i64, Endpoint)> {
        let image = self.node.image();
        let broker = image.brokers.get(&id).filter(|_| self.node.replica().raft(RaftNode::is_voter))?;
        Some((broker.epoch, Endpoint { host: broker.host.clone(), port: broker.port }))
    }

    /// Connects to the first of a broker's addresses that accepts it.
    async fn reach(&self, address: &Endpoint) -> Attempt<Socket> {
        let Some(addresses) = self.contacts.resolve(address).await else { return Attempt::Nothing };
        let mut all_refuse = !addresses.is_empty();
        for address in addresses {
            match self.node.runtime.connect(address).await {
                Ok(stream) => return Attempt::Open(stream),
                Err(error) => all_refuse &= error.cause.kind() == ErrorKind::ConnectionRefused,
            }
        }
        if all_refuse { Attempt::Refused } else { Attempt::Nothing }
    }

    /// Waits until a broker closes a connection because its process ends. A listener that expects a login would close
    /// it, too: there, another connection replaces it before that.
    async fn until_closed(&self, address: &Endpoint, mut stream: Socket, is_guarded: bool) {
        if !is_guarded {
            return closed(&stream).await;
        }
        loop {
            if within(&self.node.runtime, KEPT, closed(&stream)).await.is_some() {
                return;
            }
            if let Some(Attempt::Open(next)) = self.node.within(OPEN_WITHIN, self.reach(address)).await {
                stream = next;
            }
        }
    }

    /// Fences a broker whose process has ended.
    async fn fence_ended(&self, id: BrokerId, epoch: i64) {
        self.sessions.borrow_mut().stopped(id);
        let fenced = self.commands.commit(Command::FenceBrokers { brokers: vec![(id, epoch)] }, None).await;
        if fenced.is_ok() && !self.node.image().is_active(id) {
            tracing::warn!(broker = id.0, "fencing broker: its process has exited");
        }
    }
}

/// Waits until a connection is closed. A broker sends nothing that it was not asked for.
async fn closed<S: Stream>(stream: &S) {
    let mut buffer = BytesMut::with_capacity(64);
    while matches!(stream.read(&mut buffer).await, Ok(read) if read > 0) {
        buffer.clear();
    }
}
