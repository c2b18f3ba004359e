//! Decides which fetched batches stay in the buffer of their response, instead of being copied.
//!
//! One batch keeps the whole buffer in memory, while the log counts only the batch. So batches stay only if they are most of their
//! response, and leave memory at about the same time.

use coreline_formats::log::batch;
use coreline_formats::protocol::replica_fetch::ReplicaNews;
use coreline_store::OWNED_BYTES_MIN;

/// So much of a partition is written to its segment at once. Less may wait in memory for a flush.
const BULK_BYTES_MIN: usize = 128 << 10;

/// Returns how many bytes of a partition's records could stay.
pub(super) fn bulk_bytes(records: &[u8]) -> usize {
    if records.len() < BULK_BYTES_MIN {
        return 0;
    }
    let sizes = batch::batches(records).map_while(Result::ok).map(|(_, range)| range.len());
    sizes.filter(|size| *size >= OWNED_BYTES_MIN).sum()
}

/// Returns true if at least 75 % of a response's records could stay.
pub(super) fn is_worth_keeping(partitions: &[ReplicaNews]) -> bool {
    let sum = |bytes: fn(&[u8]) -> usize| partitions.iter().map(|news| bytes(&news.records)).sum::<usize>();
    4 * sum(bulk_bytes) >= 3 * sum(<[u8]>::len)
}
