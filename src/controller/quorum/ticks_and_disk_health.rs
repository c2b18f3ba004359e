//! Raft's ticks, and whether the disk of this voter lets it lead.

use super::Quorum;
use crate::node::FULL_DISK_RETRY;
use coreline_cluster::controller::raft_node::{ELECTION_TICKS, Input, RaftNode};
use coreline_io::IoErrorKind;
use coreline_node::exit_codes::ExitReason;
use std::rc::Rc;

/// The disk of a leader hangs if for this many ticks it has not stored what most other voters have stored: by default,
/// for three seconds.
const HANGS_AFTER: usize = 4 * ELECTION_TICKS;

impl Quorum {
    /// Lets time pass for Raft, as long as there are other voters. A quorum of one does nothing while it is idle.
    pub(crate) async fn tick(&self) {
        let replica = Rc::clone(self.node.replica());
        // The last applied entry, and for how many ticks the disk has held up the next one.
        let (mut applied, mut held_up) = (0, 0);
        loop {
            replica.until(|node| node.is_voter() && !(node.is_sole_voter() && node.leads())).await;
            // A leader is replaced after 10 to 20 ticks: by default, after 0.75 to 1.5 s.
            self.node.runtime.sleep(self.node.config.quorum.election_timeout * 3 / 40).await;
            if let Some(committed) = replica.raft(|node| node.may_decide().then(|| node.committed())) {
                // A node that stops leading has had everything until then.
                self.lag.told_committed(committed);
            }
            let (last, lags) = replica.raft(|node| (node.applied(), node.leads() && node.applied() < node.committed()));
            held_up = if lags && last == applied { held_up + 1 } else { 0 };
            // Only in a pause between changes, so that none waits for this write.
            if last == applied && replica.writer.has_room() && !replica.writer.is_short() {
                replica.step(Input::StoreCommit);
            }
            applied = last;
            if held_up >= HANGS_AFTER {
                // This leader cannot answer any command, but still sends heartbeats.
                self.offer_leadership();
            }
            if !replica.writer.is_blocked() {
                replica.step(Input::Tick);
            } else if replica.raft(RaftNode::leads) {
                // A leader that cannot write must not go on leading, and nobody else should vote for it again.
                self.offer_leadership();
                replica.step(Input::Tick);
            }
        }
    }

    /// Looks again and again whether a full disk has room. Otherwise, other controllers would never know that this one
    /// can lead.
    pub(crate) async fn look_for_room(&self) {
        let replica = Rc::clone(self.node.replica());
        loop {
            self.node.runtime.sleep(FULL_DISK_RETRY).await;
            match replica.writer.reserve(0, false).await {
                // Without a change, the log needs no more.
                Ok(()) => replica.changed().await,
                Err(error) if error.kind == IoErrorKind::StorageFull => {}
                Err(error) => {
                    let message = format!("the metadata log cannot be written: {error}");
                    return (self.node.fatal)(ExitReason::MetadataFailed, &message);
                }
            }
        }
    }
}
