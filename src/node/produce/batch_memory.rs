//! Decides which batches of a Produce request stay in its memory.
//!
//! A log keeps a large batch where it is, and so keeps the whole request alive. For a quiet partition that takes half a
//! minute, and the limits on memory count only the batch.

use bytes::BytesMut;
use coreline_formats::protocol::produce::ProduceRequest;
use coreline_store::OWNED_BYTES_MIN;

/// A batch may keep a request alive that is at most this many times as large.
const REQUEST_TIMES_MAX: usize = 4;

/// Gives batches memory of their own if they are a small part of their request, which has `request_bytes`. The log does
/// that for the smallest ones. Returns the number of bytes copied.
pub(super) fn separate_batches(produce: &mut ProduceRequest, request_bytes: usize) -> usize {
    let partitions = produce.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let mut copied = 0;
    for batch in partitions.filter_map(|partition| partition.records.as_mut()) {
        if (OWNED_BYTES_MIN..request_bytes / REQUEST_TIMES_MAX).contains(&batch.len()) {
            *batch = BytesMut::from(&batch[..]);
            copied += batch.len();
        }
    }
    copied
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::produce::{ProducePartition, ProduceTopic};

    #[test]
    fn a_large_batch_leaves_a_much_larger_request() {
        // The size of each batch, and whether it stays
        let table = [(100, true), (9_000, false), (20_000, false), (30_000, true), (40_900, true)];
        let mut body: BytesMut = (0..100_000).map(|at| (at % 251) as u8).collect();
        let (whole, place) = (body.to_vec(), body.as_ptr_range());
        let partitions = table.map(|(len, _)| ProducePartition { index: 0, records: Some(body.split_to(len)) });
        let topics = vec![ProduceTopic { partitions: partitions.into(), ..ProduceTopic::default() }];
        let mut produce = ProduceRequest { topics, ..ProduceRequest::default() };
        assert_eq!(separate_batches(&mut produce, whole.len()), 29_000);
        let batches: Vec<_> = produce.topics.remove(0).partitions.into_iter().filter_map(|p| p.records).collect();
        let found: Vec<_> = batches.iter().map(|batch| (batch.len(), place.contains(&batch.as_ptr()))).collect();
        assert_eq!(found, table);
        assert!(batches.concat() == whole);
    }
}
