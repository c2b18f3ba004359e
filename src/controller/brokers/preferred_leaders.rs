//! Gives leadership back to the preferred leaders of partitions once they are in sync again, and takes it from brokers in
//! maintenance. Otherwise a broker that was restarted would lead nothing.

use super::Brokers;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::commands::Election;
use coreline_cluster::controller::elections::led_in_maintenance;
use coreline_cluster::controller::preferred_leader_return::LeaderReturn;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::settings::dynamic_values;
use coreline_config::keys;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two steps. A broker that has just come back warms up meanwhile.
const PAUSE: Duration = Duration::from_secs(1);
/// How many partitions a broker in maintenance hands over in one step. An operator is waiting for it.
const HAND_OVER_STEP: usize = 1000;

impl Brokers {
    /// While this node is the active controller, looks regularly for partitions that should have another leader.
    pub(crate) async fn return_leaders(&self) {
        let (config, replica) = (&self.node.config, Rc::clone(self.node.replica()));
        let interval = Duration::from_secs(config.get(keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS).unsigned_abs());
        let interval = config.get(keys::AUTO_LEADER_REBALANCE_ENABLE).then_some(interval);
        loop {
            replica.until(RaftNode::may_decide).await;
            let (mut returns, mut elected) = (LeaderReturn::new(interval, self.node.now()), 0);
            while replica.raft(RaftNode::may_decide) {
                self.hand_over().await;
                let partitions = {
                    let image = replica.image();
                    let is_automatic =
                        config.balance_settings(dynamic_values(&image, self.node.node_id())).is_automatic;
                    returns.next(&image, &|id| self.disk_of(id), is_automatic, self.node.now())
                };
                let count = partitions.len();
                let command = Command::ElectLeaders { election: Election::Preferred, partitions };
                // An error means that another node decides, or that the disk is full.
                if count > 0 && self.commands.commit(command, None).await.is_ok() {
                    elected += count;
                } else if elected > 0 {
                    tracing::info!("elected the preferred leader for {} partitions", std::mem::take(&mut elected));
                }
                self.node.runtime.sleep(PAUSE).await;
            }
        }
    }

    /// Lets other replicas lead in place of the brokers in maintenance.
    async fn hand_over(&self) {
        let state = self.node.image().balancing.clone();
        for broker in state.modes.keys().copied().filter(|broker| state.is_in_maintenance(*broker)) {
            let partitions = led_in_maintenance(&self.node.image(), broker, &|id| self.disk_of(id), HAND_OVER_STEP);
            let (count, election) = (partitions.len(), Election::InPlaceOf(broker));
            if count > 0 && self.commands.commit(Command::ElectLeaders { election, partitions }, None).await.is_ok() {
                tracing::info!("moved leadership of {count} partitions off broker {broker}, which is in maintenance");
            }
        }
    }
}
