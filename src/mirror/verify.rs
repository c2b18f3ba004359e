//! Compares a range of offsets in both clusters, by the checksums of their batches.

use super::next_offset_and_batches::is_same_batch;
use coreline_formats::log::batch::{self, BatchError, RecordBatchHeader};
use std::collections::BTreeMap;
use std::ops::Range;

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Batches with the same offsets and checksum.
    pub equal: u64,
    /// Batches that cannot be compared, because compaction has changed or removed them in one cluster.
    pub compacted: u64,
    /// The first difference.
    pub difference: Option<String>,
}

/// Returns the headers of the whole batches in a fetch response, after checking their checksums.
///
/// # Errors
/// A batch is corrupt.
pub fn checked_headers(records: &[u8]) -> Result<Vec<RecordBatchHeader>, BatchError> {
    let whole = batch::batches(records).take_while(|found| !matches!(found, Err(BatchError::Truncated { .. })));
    whole
        .map(|found| found.and_then(|(header, range)| batch::check_crc(&header, &records[range]).map(|()| header)))
        .collect()
}

impl Comparison {
    /// Compares the batches that both clusters have returned for a fetch from the start of `range`. Returns the offset to
    /// continue at: as far as both responses reach.
    pub fn add(
        &mut self,
        source: &[RecordBatchHeader],
        here: &[RecordBatchHeader],
        range: Range<i64>,
        is_compacted: bool,
    ) -> i64 {
        let reach = |headers: &[RecordBatchHeader]| headers.last().map_or(range.end, |last| last.next_offset().0);
        let until = reach(source).min(reach(here)).min(range.end);
        let mut pairs: BTreeMap<i64, [Option<&RecordBatchHeader>; 2]> = BTreeMap::new();
        for (side, headers) in [source, here].into_iter().enumerate() {
            for header in headers.iter().filter(|header| header.record_count > 0 && header.base_offset.0 < until) {
                pairs.entry(header.base_offset.0).or_default()[side] = Some(header);
            }
        }
        for (offset, pair) in pairs {
            let difference = match pair {
                [Some(a), Some(b)] if a.crc == b.crc => {
                    self.equal += 1;
                    continue;
                }
                [Some(a), Some(b)] if !is_compacted || !is_same_batch(a, b) => "differs",
                _ if is_compacted => {
                    self.compacted += 1;
                    continue;
                }
                [Some(_), _] => "is missing here",
                _ => "is missing at the source",
            };
            self.difference.get_or_insert_with(|| format!("the batch at offset {offset} {difference}"));
        }
        until
    }
}
