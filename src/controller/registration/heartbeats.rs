//! Sends this broker's heartbeats to the active controller, and ends the process if its registration is gone.

use super::OwnBroker;
use coreline_cluster::controller::{Command, Outcome};
use coreline_config::keys;
use coreline_node::exit_codes::ExitReason;
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long a heartbeat may take, including the search for the leader. After that the next one is due.
const HEARTBEAT_WITHIN: Duration = Duration::from_secs(3);

impl OwnBroker {
    /// Tells the active controller that this broker serves clients, again and again until the node stops. The next active
    /// controller is told at once: until it has heard of the in-sync replicas, the high watermark may stand still. A node
    /// that is a cluster of its own has nobody to tell.
    pub async fn send_heartbeats(self: Rc<Self>) {
        if self.node.config.quorum.is_alone() {
            return;
        }
        let interval = Duration::from_millis(self.node.config.get(keys::BROKER_HEARTBEAT_INTERVAL_MS).unsigned_abs());
        let Some(epoch) = self.node.epoch() else { return };
        // The first heartbeat can make this broker a leader even if no response ever arrives.
        self.lease_start.set(Some(self.node.runtime.now()));
        let leaves = async {
            while !self.leaves.get() {
                self.leaving.notified().await;
            }
        };
        let sending = async {
            loop {
                let (term, sent) = (self.node.image().term, self.node.runtime.now());
                let command =
                    Command::Heartbeat { id: self.node.node_id(), epoch, serves: true, disk: self.disk.get() };
                match self.node.within(HEARTBEAT_WITHIN, self.submitter.submit(command)).await {
                    Some(Ok(Outcome::Broker(Err(error)))) => return error,
                    Some(outcome) => {
                        if outcome.is_ok() {
                            self.lease_start.set(Some(sent));
                        }
                        let is_replaced = async {
                            while self.node.image().term == term {
                                self.node.replica().changed().await;
                            }
                        };
                        select(pin!(self.node.runtime.sleep(interval)), pin!(is_replaced)).await;
                    }
                    None => {}
                }
            }
        };
        if let Either::Right((error, _)) = select(pin!(leaves), pin!(sending)).await {
            // Another process has registered with this node id, or somebody has removed the broker: the partitions may
            // be served elsewhere.
            let message = format!("the cluster no longer accepts this broker: {}", error.message);
            (self.node.fatal)(ExitReason::Fenced, &message);
        }
    }
}
