//! Cursors, the mirror's own batches, and the comparison of two logs.

use crate::next_offset_and_batches::{Cursor, Fault, GAP_MAX, LocalEnd};
use crate::verify::{Comparison, checked_headers};
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder, RecordBatchHeader, TRANSACTIONAL};
use coreline_formats::log::producer_state::{Check, ProducerStates};
use coreline_formats::log::synthetic_batches::{Batch, SPAN_MAX, end_markers, fillers};
use proptest::prelude::*;

const EPOCH: LeaderEpoch = LeaderEpoch(4);

fn batch_of(base: i64, records: i64, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    (0..records).for_each(|_| _ = builder.push(1, None, Some(value.as_bytes())));
    builder.build(Offset(base), LeaderEpoch(99))
}

fn header(bytes: &[u8]) -> RecordBatchHeader {
    batch::parse_header(bytes).expect("a batch")
}

fn after(last: &[u8]) -> LocalEnd {
    LocalEnd { end: header(last).next_offset().0, last: Some(header(last)), open: Vec::new() }
}

fn is_stop<T>(result: Result<T, Fault>, expected: &str) -> bool {
    matches!(result, Err(Fault::Stop(why)) if why.contains(expected))
}

proptest! {
    /// The source's log has gaps, and may start within a batch. Responses are cut anywhere, and leaders change at any time.
    #[test]
    fn the_copy_is_exact_however_it_is_interrupted(
        shape in prop::collection::vec((prop::sample::select(vec![0, 0, 0, 3, SPAN_MAX - 2, 3 * SPAN_MAX]), 1..4i64), 1..12),
        start_delta in 0..4i64,
        steps in prop::collection::vec((0..300usize, any::<bool>()), 0..30),
    ) {
        let mut end = 0;
        let source: Vec<Vec<u8>> = shape.iter().map(|(gap, records)| {
            end += gap + records;
            batch_of(end - records, *records, "v")
        }).collect();
        let start = shape[0].0 + start_delta.min(shape[0].1 - 1);
        let (mut log, mut kept): (Vec<Batch>, Option<Cursor>) = (Vec::new(), None);
        for (limit, restarts) in steps.into_iter().chain([(usize::MAX, true)]) {
            let local = log.last().map(|(_, bytes)| after(bytes)).unwrap_or_default();
            let log_end = local.end;
            let mut cursor = kept.filter(|_| !restarts).unwrap_or_else(|| Cursor::new(local, start..end, EPOCH, false, true).expect("a prefix"));
            let rest = source.iter().filter(|bytes| header(bytes).last_offset().0 >= cursor.fetch_offset());
            let response: Vec<u8> = rest.flatten().copied().take(limit).collect();
            let accepted = cursor.accept(&response, end, 0).expect("an honest source");
            prop_assert_eq!(accepted.after, log_end);
            log.extend(accepted.batches);
            kept = Some(cursor);
        }
        prop_assert!(kept.is_some_and(|cursor| cursor.is_confirmed() && cursor.end() == end));
        let mut before = 0;
        for (header, bytes) in &log {
            prop_assert!(header.base_offset.0 >= before && header.next_offset().0 - before <= SPAN_MAX);
            prop_assert_eq!((checked_headers(bytes).ok(), header.partition_leader_epoch), (Some(vec![*header]), EPOCH));
            before = header.next_offset().0;
        }
        let without_epoch = |bytes: &[u8]| [&bytes[..12], &bytes[16..]].concat();
        let copied: Vec<_> = log.iter().filter(|(header, _)| header.record_count > 0).map(|(_, bytes)| without_epoch(bytes)).collect();
        prop_assert_eq!(copied, source.iter().map(|bytes| without_epoch(bytes)).collect::<Vec<_>>());
    }
}

#[test]
fn a_batch_that_compaction_has_emptied_and_left_without_its_producer_is_the_same() {
    let mut builder = BatchBuilder::default().producer(ProducerId(7), ProducerEpoch(0), 0);
    let last = builder.push(1, None, Some(b"v")).push(1, None, Some(b"v")).build(Offset(10), EPOCH);
    for (offsets, is_same) in [(10..12, true), (10..13, false)] {
        let (_, emptied) = fillers(offsets, EPOCH).next().expect("one batch");
        let mut cursor = Cursor::new(after(&last), 0..20, EPOCH, true, false).expect("it may continue");
        assert_eq!(cursor.accept(&emptied, 20, 0).is_ok(), is_same);
    }
}

#[test]
fn a_source_that_is_not_a_continuation_stops_the_topic() {
    let last = batch_of(8, 2, "old");
    let cursor = |source, is_compacted| Cursor::new(after(&last), source, EPOCH, is_compacted, false);
    assert!(matches!(cursor(0..9, false), Err(Fault::Short(why)) if why.contains("ends at offset 9, but 10")));
    assert!(is_stop(cursor(12..20, false), "deleted offsets 10 to 11"));
    assert!(cursor(10..20, false).is_ok_and(|cursor| cursor.is_confirmed() && cursor.fetch_offset() == 10));
    let accept =
        |is_compacted, response: &[u8]| cursor(0..20, is_compacted).expect("it may continue").accept(response, 20, 0);
    for is_compacted in [false, true] {
        for other in [batch_of(8, 2, "new"), batch_of(9, 3, "old")] {
            assert!(is_stop(accept(is_compacted, &other), "other records"));
        }
    }
    // Only compaction can have removed the last batch.
    assert!(is_stop(accept(false, &batch_of(12, 1, "v")), "other records at offset 8"));
    let accepted = accept(true, &[batch_of(12, 1, "v"), batch_of(15, 1, "v")].concat()).expect("it continues");
    let shape: Vec<_> =
        accepted.batches.iter().map(|(header, _)| (header.base_offset.0, header.record_count)).collect();
    assert_eq!((accepted.has_holes, shape), (true, vec![(10, 0), (12, 1), (15, 1)]), "the epoch begins at the log end");
    assert!(accept(true, &[last.clone(), batch_of(10, 1, "v")].concat()).is_ok_and(|accepted| !accepted.has_holes));
}

#[test]
fn corrupt_and_misplaced_batches_are_not_appended() {
    let accept =
        |response: &[u8], end| Cursor::new(LocalEnd::default(), 0..end, EPOCH, false, false)?.accept(response, end, 0);
    let (mut corrupt, mut old) = (batch_of(0, 1, "v"), batch_of(0, 1, "v"));
    (corrupt[30], old[16]) = (1, 1);
    for response in [corrupt, batch_of(5, 1, "v"), batch_of(0, 1, "v").repeat(2)] {
        assert!(matches!(accept(&response, 5), Err(Fault::Retry(_))));
    }
    assert!(is_stop(accept(&old, 5), "format v1"));
    assert!(is_stop(accept(&batch_of(GAP_MAX + 1, 1, "v"), i64::MAX), "more than 2^42"));
}

fn of_producer(epoch: i16, base: i64) -> Vec<u8> {
    let mut builder =
        BatchBuilder::default().attributes(TRANSACTIONAL).producer(ProducerId(3), ProducerEpoch(epoch), 0);
    builder.push(1, None, None).build(Offset(base), EPOCH)
}

#[test]
fn a_gap_aborts_the_transactions_whose_markers_may_be_in_it() {
    let (open, mut states) = (of_producer(0, 0), ProducerStates::default());
    states.note(&header(&open), &open);
    let local = LocalEnd { open: vec![ProducerId(3)], ..after(&open) };
    let mut cursor = Cursor::new(local, 50..50, EPOCH, false, true).expect("it may skip");
    for (header, bytes) in cursor.accept(&[], 50, 0).expect("an empty source").batches {
        states.note(&header, &bytes);
    }
    assert_eq!((cursor.end(), cursor.fetch_offset(), states.open_transactions().count()), (50, 50, 0));
}

#[test]
fn an_ended_producer_neither_fences_nor_duplicates_one_with_the_same_id() {
    for mirrored_epoch in [0, 9] {
        let (mirrored, local, mut states) =
            (of_producer(mirrored_epoch, 0), header(&of_producer(0, 2)), ProducerStates::default());
        states.note(&header(&mirrored), &mirrored);
        assert_ne!(states.check(&local), Ok(Check::Append));
        let (marker, bytes) = end_markers(&[ProducerId(3)], 1, EPOCH, 0).next().expect("one marker");
        assert!(states.note(&marker, &bytes).aborted.is_some());
        assert_eq!(states.check(&local), Ok(Check::Append));
    }
}

#[test]
fn a_comparison_finds_changed_and_missing_batches() {
    let log = |batches: &[(i64, &str)]| {
        batches.iter().map(|(base, value)| header(&batch_of(*base, 1, value))).collect::<Vec<_>>()
    };
    let compare = |here: &[(i64, &str)], is_compacted| {
        let mut found = Comparison::default();
        let next = found.add(&log(&[(0, "a"), (1, "b"), (3, "d")]), &log(here), 0..9, is_compacted);
        (next, found.equal, found.compacted, found.difference.unwrap_or_default())
    };
    let differs = |offset, what: &str| format!("the batch at offset {offset} {what}");
    assert_eq!(compare(&[(0, "a"), (1, "b")], false), (2, 2, 0, String::new()));
    assert_eq!(compare(&[(0, "a"), (1, "x")], true), (2, 1, 0, differs(1, "differs")));
    assert_eq!(compare(&[(0, "a"), (3, "d")], false), (4, 2, 0, differs(1, "is missing here")));
    assert_eq!(compare(&[(0, "a"), (1, "b"), (2, "c")], false), (3, 2, 0, differs(2, "is missing at the source")));
    assert_eq!(compare(&[(0, "a"), (3, "d")], true), (4, 2, 1, String::new()));
}
