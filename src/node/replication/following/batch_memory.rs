//! Decides which fetched batches stay in the buffer of their response, instead of being copied.
//!
//! One batch keeps the whole buffer in memory, while the log counts only the batch. So batches stay only if they are most of their
//! response, and leave memory at about the same time.

use coreline_formats::log::batch;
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
pub(super) fn is_worth_keeping<'a>(partitions: impl Iterator<Item = &'a [u8]> + Clone) -> bool {
    4 * partitions.clone().map(bulk_bytes).sum::<usize>() >= 3 * partitions.map(<[u8]>::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset};

    #[test]
    fn only_large_batches_of_busy_partitions_keep_a_response() {
        let records = |&(batches, kib): &(usize, usize)| {
            let mut builder = batch::BatchBuilder::with_capacity(0);
            builder.push(0, None, Some(&vec![0; kib << 10])).build(Offset(0), LeaderEpoch(0)).repeat(batches)
        };
        for (partitions, expected) in [
            (vec![(16, 16)], true),
            (vec![(16, 16), (4, 16)], true),
            (vec![(16, 16), (7, 16)], false),
            (vec![(256, 1)], false),
            (vec![(1, 16); 100], false),
        ] {
            let response: Vec<_> = partitions.iter().map(records).collect();
            assert_eq!(is_worth_keeping(response.iter().map(Vec::as_slice)), expected, "{partitions:?}");
        }
    }
}
