//! Gives the journal priority over reads of old records, because heavy reading makes the device slow to sync. While the
//! journal is in use, one piece is read at a time, and a read waits for group commits that are queued or under way.
//!
//! Transfers of tiered storage give way to group commits, too, because they compete with them for the core.

use crate::reads::Reader;
use coreline_io::sync::Permit;
use coreline_io::{Monotonic, Runtime, within};
use futures_util::future::select;
use std::pin::pin;
use std::time::Duration;

/// The journal counts as in use for this time after its last write.
const JOURNAL_IN_USE: Duration = Duration::from_millis(20);
/// Maximum time that a read waits for group commits. A journal that is always busy must not block readers.
const YIELD_MAX: Duration = Duration::from_millis(2);
/// Maximum time that a transfer waits between two turns. It thus keeps 33 % of the core, however slow the disk is.
const TRANSFER_YIELD_MAX: Duration = Duration::from_micros(500);

impl<R: Runtime> Reader<R> {
    /// Waits until a read does not delay a group commit, or has waited long enough. While the journal is in use,
    /// returns a permit that the caller holds until its read is done: there is only one.
    pub(super) async fn yield_to_commits(&self) -> Option<Permit> {
        let in_use = |now: Monotonic| {
            let used = self.commits.last_commit();
            self.commits.is_busy() || used.is_some_and(|used| now.since(used) < JOURNAL_IN_USE)
        };
        if !in_use(self.rt.now()) {
            return None;
        }
        let turn = self.shared_reads.beside_journal.0.acquire(1).await;
        let until = self.rt.now().plus(YIELD_MAX);
        while self.commits.is_busy() || self.commits.has_work() {
            let now = self.rt.now();
            if now >= until {
                break;
            }
            let progress = self.lifecycle.next_progress();
            select(pin!(progress), pin!(self.rt.sleep(until.since(now)))).await;
        }
        Some(turn)
    }

    /// Waits for the end of one group commit, if light clients may be waiting for it. The thread that writes the journal shares
    /// the shard's core, and is not sure to get it before the shard sleeps.
    pub(crate) async fn yield_to_light_clients(&self) {
        let (commits, before) = (&self.commits, self.commits.last_commit());
        let is_awaited = || (commits.is_busy() || commits.has_work()) && commits.last_commit() == before;
        if !is_awaited() || !commits.has_light_clients() {
            return;
        }
        let committed = async {
            while is_awaited() {
                self.lifecycle.next_progress().await;
            }
        };
        within(&self.rt, TRANSFER_YIELD_MAX, committed).await;
    }
}
