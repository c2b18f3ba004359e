//! A producer expires by the time at which its last batch arrived. Snapshots have that time, but a batch that is replayed, or copied
//! long after its commit, has only the timestamp that its producer chose. That one counts, unless the producer would expire within
//! [`GRACE_MS`]: it may be backfilling old records, and about to repeat this batch.

use crate::types::StoreOptions;

/// Longer than clients retry by default.
const GRACE_MS: i64 = 600_000;

/// Returns the earliest time of arrival that is assumed for such a batch. It is not after `now_ms`.
pub(crate) fn earliest_arrival_ms(options: &StoreOptions, now_ms: i64) -> i64 {
    now_ms.saturating_sub((options.producer_id_expiration_ms - GRACE_MS).max(0))
}
