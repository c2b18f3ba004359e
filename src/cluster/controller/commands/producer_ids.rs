//! Allocates producer ids in blocks, so that brokers need not ask for each.

use super::{Evaluated, Outcome};
use crate::controller::image::ClusterImage;
use crate::controller::records::MetadataRecord;

/// Number of producer ids in a block, as in Kafka.
pub const PRODUCER_ID_BLOCK: i64 = 1000;

/// Allocates the next block.
pub(super) fn allocate(image: &ClusterImage) -> Evaluated {
    let first = image.next_producer_id;
    let next = first + PRODUCER_ID_BLOCK;
    (vec![MetadataRecord::ProducerIdsAllocated { next }], Outcome::ProducerIds(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producer_ids_come_in_blocks() {
        let mut image = ClusterImage::default();
        for expected in [0, PRODUCER_ID_BLOCK] {
            let (records, outcome) = allocate(&image);
            assert_eq!(outcome, Outcome::ProducerIds(expected));
            for record in &records {
                image.apply(record);
            }
        }
    }
}
