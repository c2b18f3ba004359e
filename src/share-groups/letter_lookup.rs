//! Finds out whether batches of the log still have the records that dead letters name.

use crate::batch_acquisition::Batches;
use coreline_formats::log::batch;
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::protocol::share::redrive::Verdict;

/// Takes the offsets and leader epochs of records in ascending order, and what the log has from the first of them on. Returns
/// for as many as the batches reach why the record is gone, or `None` if it is there.
pub(crate) fn look_up(mut batches: Batches, wanted: &[(i64, i32)]) -> Vec<Option<Verdict>> {
    let mut found = Vec::new();
    while found.len() < wanted.len()
        && let Ok(Some(header)) = batches.peek()
    {
        let (first, last) = (header.base_offset.0, header.last_offset().0);
        let here = &wanted[found.len()..wanted.partition_point(|(offset, _)| *offset <= last).max(found.len())];
        // Only a batch that compaction has thinned out is decoded. A corrupt one is no proof that a record is gone.
        let mut kept = (header.record_count == 0).then(Vec::new);
        if here.is_empty() || kept.is_some() || i64::from(header.record_count) > last - first {
            batches.take(header.size_in_bytes(), drop);
        } else {
            let (mut bytes, mut offsets) = (Vec::new(), Vec::new());
            batches.take(header.size_in_bytes(), |piece| bytes.extend_from_slice(&piece));
            let read =
                batch::for_each_record(&header, &bytes, DECOMPRESSED_BYTES_MAX, |record| offsets.push(record.offset.0));
            kept = read.ok().map(|()| offsets);
        }
        found.extend(here.iter().map(|&(offset, epoch)| {
            if offset < first {
                Some(Verdict::Compacted)
            } else if header.is_control() || epoch >= 0 && epoch != header.partition_leader_epoch.0 {
                Some(Verdict::Truncated)
            } else {
                kept.as_ref().filter(|kept| kept.binary_search(&offset).is_err()).map(|_| Verdict::Compacted)
            }
        }));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset};
    use coreline_formats::log::batch::BatchBuilder;

    #[test]
    fn gaps_and_other_epochs_are_told_from_the_records() {
        let built = |base, epoch| {
            let mut builder = BatchBuilder::default();
            builder.push(5, None, Some(b"a")).push(5, None, Some(b"b"));
            builder.build(Offset(base), LeaderEpoch(epoch))
        };
        // The last offset delta of a batch stays when compaction removes its last record.
        let mut thinned = built(20, 2);
        thinned[23..27].copy_from_slice(&2_i32.to_be_bytes());
        let batches = Batches::new(vec![built(10, 1).into(), thinned.into()]);
        let wanted = [(9, 1), (10, 1), (11, -1), (11, 0), (15, 1), (21, 2), (22, 2), (23, 2)];
        let (compacted, truncated) = (Some(Verdict::Compacted), Some(Verdict::Truncated));
        assert_eq!(look_up(batches, &wanted), [compacted, None, None, truncated, compacted, None, compacted]);
    }
}
