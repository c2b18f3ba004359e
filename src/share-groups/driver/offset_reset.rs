//! Decides where a share group begins in a partition for which it has no state (`share.auto.offset.reset`).

use super::Shares;
use coreline_config::share_keys::OffsetReset;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_store::{Isolation, OffsetQuery, ReadError};

impl Shares {
    /// Applies `share.auto.offset.reset`.
    pub(super) async fn first_start_offset(
        &self,
        group: &str,
        id: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<i64, ReadError> {
        if let Some(start) = self.start_at_refusal(group, id) {
            return Ok(start);
        }
        let find = |query| self.find_offset(id, query, epoch);
        // First, so that a record which arrives during a search without a result is not skipped.
        let latest = find(OffsetQuery::Latest(Isolation::ReadUncommitted)).await?;
        let found = match self.settings(group).reset {
            OffsetReset::Latest => None,
            OffsetReset::Earliest => find(OffsetQuery::Earliest).await?,
            OffsetReset::ByDuration(ms) => {
                find(OffsetQuery::Timestamp((self.shard.runtime.wall_ms() - ms).max(0))).await?
            }
        };
        Ok(found.into_iter().chain(latest).map(|found| found.0).min().unwrap_or(0))
    }
}
