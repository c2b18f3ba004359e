//! Gives leadership back to the first replicas of partitions (`auto.leader.rebalance.enable`), once they are in sync
//! again. Otherwise a broker that was restarted would lead nothing.

use super::Controller;
use coreline_io::Runtime;
use coreline_pure::config::DynamicValues;
use coreline_pure::controller::Command;
use coreline_pure::controller::commands::Election;
use coreline_pure::controller::elections::displaced;
use coreline_pure::controller::raft_node::RaftNode;
use std::rc::Rc;
use std::time::Duration;

/// How many partitions get another leader at the same time. Their clients have to find it.
const STEP: usize = 100;
/// The pause between two steps. A broker that has just come back warms up meanwhile.
const PAUSE: Duration = Duration::from_secs(1);

/// While this node is the active controller, looks regularly for partitions whose leader is not their first
/// replica.
pub(super) async fn return_leaders<R: Runtime>(controller: Rc<Controller<R>>) {
    let at_start = DynamicValues::default();
    if !controller.config.flag(at_start, "auto.leader.rebalance.enable") {
        return;
    }
    let interval = controller.config.integer("leader.imbalance.check.interval.seconds").unsigned_abs();
    let replica = Rc::clone(controller.replica());
    loop {
        replica.until(RaftNode::may_decide).await;
        controller.runtime.sleep(Duration::from_secs(interval)).await;
        let mut elected = 0;
        loop {
            let partitions = displaced(&replica.image(), &|id| controller.disk_of(id), STEP);
            let count = partitions.len();
            if count == 0 {
                break;
            }
            let command = Command::ElectLeaders { election: Election::Preferred, partitions };
            // An error means that another node decides, or that the disk is full.
            if controller.commands.commit(command, None).await.is_err() {
                break;
            }
            elected += count;
            controller.runtime.sleep(PAUSE).await;
        }
        if elected > 0 {
            tracing::info!("elected the preferred leader for {elected} partitions");
        }
    }
}
