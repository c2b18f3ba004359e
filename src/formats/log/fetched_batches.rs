//! The batches that a fetch has returned, and which of them a consumer sees.

use super::batch::{BatchError, RecordBatchHeader, batches};
use bytes::Bytes;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

/// The result of a fetch for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedBatches {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// Kafka's error code; 0 if there is none.
    pub error_code: i16,
    /// The high watermark.
    pub high_watermark: i64,
    /// Record batches. The first one may begin before the requested offset, and the last one may be cut off.
    pub batches: Bytes,
    /// First offset and producer id of the aborted transactions in them, for a client that reads committed records only.
    pub aborted: Vec<(i64, i64)>,
}

/// One of the [`FetchedBatches`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedBatch {
    /// Its header.
    pub header: RecordBatchHeader,
    /// Its place in [`FetchedBatches::batches`].
    pub range: Range<usize>,
    /// True for a control batch, and for one of an aborted transaction. A consumer only moves its position past it.
    pub is_hidden: bool,
}

impl FetchedBatches {
    /// Returns the complete batches: brokers may cut off the last one. Ends after the first error.
    pub fn complete(&self) -> impl Iterator<Item = Result<FetchedBatch, BatchError>> + '_ {
        // The aborted transactions that begin later, and the producer ids of those that are open at the current batch.
        let (mut upcoming, mut open) = (self.aborted.clone(), BTreeSet::new());
        upcoming.sort_by_key(|(first_offset, _)| Reverse(*first_offset));
        let complete = batches(&self.batches).take_while(|batch| !matches!(batch, Err(BatchError::Truncated { .. })));
        complete.map(move |batch| {
            let (header, range) = batch?;
            while let Some((_, producer)) = upcoming.pop_if(|(first_offset, _)| *first_offset <= header.base_offset.0) {
                open.insert(producer);
            }
            if header.is_control() {
                open.remove(&header.producer_id.0);
            }
            let is_hidden = header.is_control() || header.is_transactional() && open.contains(&header.producer_id.0);
            Ok(FetchedBatch { header, range, is_hidden })
        })
    }
}
