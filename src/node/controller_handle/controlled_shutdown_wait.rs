//! How long a broker that is asked to stop goes on serving (Kafka's controlled shutdown).

use super::ControllerHandle;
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
    pub async fn time_to_leave(&self, runtime: &Runtime) {
        for _ in 0..ROUNDS_MAX {
            let before = self.late_hand_overs();
            runtime.sleep(LEAVES_WITHIN).await;
            if self.late_hand_overs() == before {
                return;
            }
        }
    }
}
