//! Decides when a broker that is asked to stop may go (Kafka's controlled shutdown): its partitions get other leaders, and
//! clients are sent there, before it closes its connections and logs.

use super::OwnBroker;
use coreline_cluster::controller::Command;
use futures_util::future::select;
use std::pin::pin;

impl OwnBroker {
    /// Has clients sent elsewhere, before this broker stops: its partitions get other leaders. Returns once all shards
    /// know them, or when the time is over; they get no metadata after that. Another call does nothing.
    pub async fn stop_serving(&self) {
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
