//! Transfers of tiered storage give way to group commits, because they compete with them for the core.

use crate::reads::Reader;
use coreline_io::within;
use std::time::Duration;

/// Maximum time that a transfer waits between two turns. It thus keeps 33 % of the core, however slow the disk is.
const TRANSFER_YIELD_MAX: Duration = Duration::from_micros(500);

impl Reader {
    /// Waits for the end of one group commit, if light clients may be waiting for it. The thread that writes the journal shares
    /// the shard's core, and is not sure to get it before the shard sleeps.
    pub(crate) async fn yield_to_light_clients(&self) {
        let commits = &self.commits;
        let before = self.commits.last_commit();
        let is_awaited = || (commits.is_busy() || commits.has_work()) && commits.last_commit() == before;
        if !is_awaited() || !commits.has_light_clients() {
            return;
        }
        let committed = async {
            while is_awaited() {
                self.common.lifecycle.next_progress().await;
            }
        };
        within(&self.common.rt, TRANSFER_YIELD_MAX, committed).await;
    }
}
