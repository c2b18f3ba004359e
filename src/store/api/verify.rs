//! What the scrubber needs of a log.

use super::disk_failure_alarm::Patience;
use super::log::PartitionLog;
use crate::types::ReadError;
use crate::verification::{Verified, VerifyFrom};
use futures_util::future::LocalBoxFuture;

impl<'a> PartitionLog<'a> {
    /// Reads the next piece of the log from the disk, within the read budget, and verifies its batches.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `NOT_LEADER_OR_FOLLOWER` if its files are being changed.
    pub fn verify(self, from: VerifyFrom) -> LocalBoxFuture<'a, Result<Verified, ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.verifier.verify(id, from)))
    }

    /// Has this replica fetched again, if its segment with `offset` is still corrupt in a minute and the other replicas can spare it.
    pub fn report_corruption(self, offset: i64) {
        self.with(|store, id| {
            store
                .common
                .partitions
                .get_active(id)
                .map(|found| store.storage.damage.read_has_failed(&found, offset, false))
        });
    }
}
