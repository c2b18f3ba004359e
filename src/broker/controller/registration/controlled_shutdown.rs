//! Decides when a broker that is asked to stop may go (Kafka's controlled shutdown): its partitions get other leaders, and
//! clients are sent there, before it closes its connections and logs.

use super::OwnBroker;
use crate::controller::ControllerHandle;
use coreline_cluster::controller::Command;
use coreline_config::BrokerConfig;
use coreline_formats::ids::BrokerId;
use coreline_io::Runtime;
use coreline_shards::Shutdown;
use futures_util::future::select;
use std::pin::pin;
use std::time::Duration;

/// How long a broker that stops serves clients until its partitions have other leaders. Without an active controller they
/// get none, and its logs are closed then.
const LEAVES_WITHIN: Duration = Duration::from_millis(1500);
/// How often that time begins while the new leaders are still catching up. The controller stops waiting for them a little earlier.
const ROUNDS_MAX: usize = 5;

impl OwnBroker {
    /// Has clients sent elsewhere, before this broker stops: its partitions get other leaders. Returns once all shards
    /// know them, or when the time is over; they get no metadata after that. Another call does nothing.
    pub(crate) async fn stop_serving(&self) {
        if self.node.config.quorum.is_alone() || self.leaves.replace(true) {
            return;
        }
        self.leaving.notify_all();
        if let Some((epoch, handle)) = self.node.epoch().zip(self.publisher.handle()) {
            let command = Command::Heartbeat { id: self.node.node_id(), epoch, serves: false, disk: self.disk.get() };
            select(pin!(self.submitter.submit(command)), pin!(handle.time_to_leave(&self.node.runtime))).await;
        }
        self.publisher.end();
    }
}

impl ControllerHandle {
    /// Waits until the node is asked to stop, and then until clients are sent to other brokers, if there are any. Until
    /// then, the node serves clients, and leaders wait for the positions of its replicas: producers with `acks=all` must
    /// not notice that a broker is restarted.
    pub async fn has_left(&self, runtime: &Runtime, config: &BrokerConfig, shutdown: &Shutdown) {
        shutdown.requested().await;
        if config.quorum.is_alone() {
            return;
        }
        let is_fenced = async {
            while self.image().is_active(BrokerId(config.node_id)) {
                self.changed().await;
            }
        };
        select(pin!(is_fenced), pin!(self.time_to_leave(runtime))).await;
    }

    /// Waits as long as a broker that stops may take to leave.
    async fn time_to_leave(&self, runtime: &Runtime) {
        for _ in 0..ROUNDS_MAX {
            let before = self.late_hand_overs();
            runtime.sleep(LEAVES_WITHIN).await;
            if self.late_hand_overs() == before {
                return;
            }
        }
    }
}
