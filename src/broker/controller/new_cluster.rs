//! Begins a new cluster whose first voters are in `controller.quorum.voters`. The one with the lowest node id does it,
//! once all others have said that they are new; they get the metadata from it.
//!
//! - A node that comes back with an empty disk finds the others with their metadata, and joins them.
//! - If most of them have lost their disks, nobody begins anew: the last one still has the metadata.
//!
//! A node whose directory was formatted with `--standalone` begins a cluster alone, unless others have one already.

use super::Controller;
use super::error::ControllerError;
use super::log::{Compacted, Opened};
use crate::controller::features::FeatureLevels;
use crate::controller::format::first_snapshot;
use crate::controller::node_messages::QuorumView;
use crate::controller::raft_log::Replayed;
use crate::controller::raft_node::Durable;
use crate::controller::voters::Voters;
use coreline_io::Runtime;
use futures_util::future::join_all;
use raft::eraftpb::EntryType;
use std::time::Duration;

/// The pause between two rounds of questions.
const ROUND: Duration = Duration::from_millis(200);
/// How often the log says who has not answered.
const REMINDER: Duration = Duration::from_secs(10);

impl<R: Runtime> Controller<R> {
    /// Writes the first snapshot once all other first voters have answered, and returns true. Does nothing if there is
    /// a cluster already, or if another node begins it.
    pub(super) async fn form(&self, opened: &mut Opened<R>) -> Result<bool, ControllerError> {
        let named = &self.config.quorum.voters;
        let is_first = named.iter().map(|named| named.node).min() == Some(self.config.node_id);
        let Some(me) = self.as_voter().filter(|_| is_first && opened.is_new) else { return Ok(false) };
        let mut remind_at = self.now() + REMINDER / 5;
        let others: Vec<_> = named.iter().filter(|other| other.node != me.node.0).collect();
        loop {
            let mut voters = Voters::from([(me.id, me.clone())]);
            let views = join_all(others.iter().map(|other| self.find(&other.address))).await;
            let mut missing = Vec::new();
            for (other, view) in others.iter().zip(views) {
                if view.as_ref().is_some_and(|view| !view.voters.is_empty()) {
                    // There is a cluster, without this directory: its node had another one before.
                    return Ok(false);
                }
                let (node, address) = (other.node, &other.address);
                match view.and_then(|view| view.me) {
                    Some(voter) if voter.node.0 == node => drop(voters.insert(voter.id, voter)),
                    Some(voter) => missing.push(format!("{node} (node {} answers at {address})", voter.node)),
                    None => missing.push(format!("{node} at {address}")),
                }
            }
            if missing.is_empty() {
                return self.begin(opened, &voters).await.map(|()| true);
            }
            if self.now() >= remind_at {
                remind_at = self.now() + REMINDER;
                tracing::info!(
                    "a new cluster begins when all nodes in controller.quorum.voters have answered; missing: {}",
                    missing.join(", ")
                );
            }
            self.runtime.sleep(ROUND).await;
        }
    }

    /// Refuses to decide alone if another controller knows of changes that this node lacks: what is committed is on the disk
    /// of an only voter. So that disk was lost, and an empty one formatted with the flags of the first time; or the directory
    /// comes from a time before others got votes. Both clusters would change on their own, and brokers would follow either
    /// of them.
    ///
    /// This does not wait for nodes that do not run yet.
    pub(super) async fn check_is_newest(&self, durable: &Durable) -> Result<(), ControllerError> {
        // Without this, a single node would ask itself at each start.
        let names_others = self.config.quorum.names_others;
        let Some(last) = self.last_if_alone(durable).filter(|_| names_others) else { return Ok(()) };
        let others = self.controllers();
        let views = join_all(others.iter().map(|other| self.find(other))).await;
        let has_more = |view: &QuorumView| view.has_more_than(last);
        let found = others.iter().zip(views).find(|(_, view)| view.as_ref().is_some_and(has_more));
        let Some((address, _)) = found else { return Ok(()) };
        Err(ControllerError::NotOurs(format!(
            "{directory} was formatted to begin a cluster, or comes from a backup, and the controller at {address} has \
             metadata of that cluster already. To join it, move meta.properties and __cluster_metadata-0 out of \
             {directory}, and run `coreline storage format --no-initial-controllers` with the same id. If all its voters \
             are lost, run `coreline quorum recover` on a node that has the metadata first",
            directory = self.config.data_dir.display()
        )))
    }

    /// Returns the index of the last entry if this node is the only voter, as far as its disk tells.
    fn last_if_alone(&self, Durable { snapshot, log }: &Durable) -> Option<u64> {
        let has_joined = self.properties.borrow().as_ref().is_some_and(|properties| properties.voter_id.is_some());
        let is_first = snapshot.as_ref().map_or(!has_joined, |snapshot| snapshot.voters == [self.id]);
        // An entry of any other kind changes the voters.
        let is_only = is_first && log.entries.iter().all(|entry| entry.entry_type == EntryType::EntryNormal);
        let begun = snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
        is_only.then(|| log.entries.last().map_or(begun, |entry| entry.index))
    }

    async fn begin(&self, opened: &mut Opened<R>, voters: &Voters) -> Result<(), ControllerError> {
        let cluster_id = self.cluster_id();
        tracing::info!(cluster_id, voters = voters.len(), "a new cluster begins");
        let (snapshot, hard_state) = first_snapshot(&cluster_id, voters, &FeatureLevels::default());
        opened.log.replace(&Compacted::new(&snapshot, &[], &hard_state)).await?;
        let log = Replayed { hard_state: Some(hard_state), ..Replayed::default() };
        opened.durable = Durable { snapshot: Some(snapshot), log };
        Ok(())
    }
}
