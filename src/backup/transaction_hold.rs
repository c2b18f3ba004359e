//! Holds EndTxn requests back for a limited time while a cut is measured, and waits for the commits that are under way.

use crate::messages::Quiet;
use crate::shard_steps::Worker;
use coreline_formats::Error;
use coreline_io::within;
use std::time::Duration;

/// The longest time that an EndTxn request waits for a backup.
pub(crate) const HOLD_MAX: Duration = Duration::from_secs(2);
const DRAIN_POLL: Duration = Duration::from_millis(1);

impl Worker {
    /// Waits until an EndTxn request may continue.
    pub async fn admit_commit(&self) {
        if let Some(until) = self.held_until.get() {
            within(&self.rt, until.since(self.rt.now()), self.released.notified()).await;
        }
    }

    pub(crate) fn release(&self) {
        self.held_until.set(None);
        self.released.notify_all();
    }

    pub(crate) async fn drain(&self) -> Result<Vec<Quiet>, Error> {
        let deadline = self.rt.now().plus(HOLD_MAX / 2);
        loop {
            if let Some(coordinators) = self.local.coordinators().await? {
                return Ok(coordinators);
            }
            if self.rt.now() >= deadline {
                return Err("a transaction is slow to commit, or its coordinator is being loaded".into());
            }
            self.rt.sleep(DRAIN_POLL).await;
        }
    }
}
