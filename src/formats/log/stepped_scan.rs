//! [Scans](super::record_scan) the records of a compressed batch piece by piece, in buffers that the next batch uses again. The
//! records never exist as a whole, and the caller may do other work between two steps.

use super::batch::{HEADER_LEN, RecordBatchHeader};
use super::compression::DECOMPRESSED_BYTES_MAX;
pub use super::record_scan::Scan;
use super::record_scan::begins_with_whole_record;
use super::stepped_decoder::{Contexts, STEP_BYTES, SteppedDecoder};
use std::ops::{ControlFlow, Range};

/// Up to this size, a batch is scanned at once, unless its records take more than one step. That step is then wasted, which
/// needs a compression ratio above 16.
const SMALL_BATCH_BYTES: usize = 4 << 10;
/// A window that has grown beyond this size for a large record is not kept.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The memory of a scan. It is allocated at its first use.
#[derive(Debug, Default)]
pub struct ScanBuffers {
    window: Vec<u8>,
    contexts: Contexts,
}

impl ScanBuffers {
    /// Begins to scan a compressed batch. Returns `None` if the header of its stream is invalid.
    pub fn begin<'a>(&'a mut self, header: &RecordBatchHeader, batch: &'a [u8]) -> Option<SteppedScan<'a>> {
        self.begin_within(header, batch, DECOMPRESSED_BYTES_MAX)
    }

    /// Scans a small batch at once. Returns `None` if that would take long, or the batch needs a closer look.
    pub fn scan_small(&mut self, header: &RecordBatchHeader, batch: &[u8]) -> Option<Scan> {
        if batch.len() > SMALL_BATCH_BYTES {
            return None;
        }
        let mut scan = self.begin_within(header, batch, STEP_BYTES)?;
        std::iter::repeat_with(|| scan.step()).find_map(ControlFlow::break_value)?
    }

    fn begin_within<'a>(
        &'a mut self,
        header: &RecordBatchHeader,
        batch: &'a [u8],
        max: usize,
    ) -> Option<SteppedScan<'a>> {
        let body = batch.get(HEADER_LEN..header.size_in_bytes())?;
        Some(SteppedScan {
            decoder: SteppedDecoder::new(header.compression().ok()?, body, max, &mut self.contexts)?,
            window: &mut self.window,
            unscanned: 0..0,
            scanned: 0,
            header: *header,
            found: Scan::EMPTY,
        })
    }

    /// Frees what an unusual batch has made large.
    pub fn shrink(&mut self) {
        if self.window.len() > KEPT_BYTES_MAX {
            self.window = Vec::new();
        }
        self.contexts.shrink();
    }
}

/// A scan in progress.
#[derive(Debug)]
pub struct SteppedScan<'a> {
    decoder: SteppedDecoder<'a>,
    window: &'a mut Vec<u8>,
    /// The part of the window that begins with the next record.
    unscanned: Range<usize>,
    /// The number of records before that one.
    scanned: i32,
    header: RecordBatchHeader,
    found: Scan,
}

impl SteppedScan<'_> {
    /// Scans the next piece. Ends with `None` if the records are not those that the header claims, or cannot be read in short steps.
    pub fn step(&mut self) -> ControlFlow<Option<Scan>> {
        if !begins_with_whole_record(&self.window[self.unscanned.clone()]) {
            if self.decoder.has_ended() {
                let is_complete = self.unscanned.is_empty() && self.scanned == self.header.record_count;
                return ControlFlow::Break(is_complete.then_some(self.found));
            }
            if self.unscanned.start > 0 {
                self.window.copy_within(self.unscanned.clone(), 0);
            }
            let kept = self.unscanned.len();
            let Some(added) = self.decoder.step(self.window, kept) else { return ControlFlow::Break(None) };
            self.unscanned = 0..kept + added;
        }
        let mut rest = &self.window[self.unscanned.clone()];
        // A snappy block may hold the records of several steps.
        let for_later = rest.len().saturating_sub(STEP_BYTES);
        while rest.len() > for_later && begins_with_whole_record(rest) {
            if self.scanned == self.header.record_count
                || self.found.add(&mut rest, self.scanned, self.header.base_timestamp).is_err()
            {
                return ControlFlow::Break(None);
            }
            self.scanned += 1;
        }
        self.unscanned.start = self.unscanned.end - rest.len();
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, Offset};
    use crate::log::batch::{self, BatchBuilder, Compression};
    use crate::log::record_scan::scan;
    use proptest::prelude::*;

    const CODECS: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    fn built(codec: Compression, value_bytes: &[usize]) -> Vec<u8> {
        let mut builder = BatchBuilder::default().compression(codec);
        for bytes in value_bytes {
            builder.push(*bytes as i64, (bytes % 7 != 0).then_some(b"k"), Some(&vec![*bytes as u8; *bytes]));
        }
        builder.build(Offset(0), LeaderEpoch(0))
    }

    fn stepped(buffers: &mut ScanBuffers, header: &RecordBatchHeader, batch: &[u8]) -> Option<Scan> {
        let mut scan = buffers.begin(header, batch)?;
        std::iter::repeat_with(|| scan.step()).find_map(ControlFlow::break_value)?
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn it_agrees_with_a_scan_of_the_whole(
            codec in 0..4_usize,
            value_bytes in prop::collection::vec(prop_oneof![9 => 0..300_usize, 1 => 0..150_000_usize], 1..30),
            at: prop::sample::Index,
            mask: u8,
        ) {
            let mut buffers = ScanBuffers::default();
            let good = built(CODECS[codec], &value_bytes);
            let header = batch::parse_header(&good).expect("a header");
            let mut changed = good.clone();
            changed[HEADER_LEN + at.index(good.len() - HEADER_LEN)] ^= mask;
            for batch in [&changed, &good] {
                let body = batch::plain_body(&header, batch, DECOMPRESSED_BYTES_MAX);
                let whole = body.and_then(|body| scan(&body, header.record_count, header.base_timestamp)).ok();
                prop_assert_eq!(stepped(&mut buffers, &header, batch), whole);
            }
            prop_assert!(stepped(&mut buffers, &header, &good).is_some());
        }
    }

    #[test]
    fn only_a_batch_that_stays_small_is_scanned_at_once() {
        for codec in CODECS {
            let is_scanned = [20_000, 70_000].map(|bytes| {
                let batch = built(codec, &[bytes]);
                ScanBuffers::default().scan_small(&batch::parse_header(&batch).expect("a header"), &batch).is_some()
            });
            assert_eq!(is_scanned, [true, false], "{codec:?}");
        }
    }

    #[test]
    fn a_large_snappy_block_is_scanned_in_several_steps() {
        let plain = built(Compression::None, &[100; 2_000]);
        let mut sent = built(Compression::Snappy, &[100; 2_000]);
        sent.truncate(HEADER_LEN);
        sent.extend(snap::raw::Encoder::new().compress_vec(&plain[HEADER_LEN..]).expect("to memory"));
        let length = (sent.len() - batch::LENGTH_END) as i32;
        sent[8..batch::LENGTH_END].copy_from_slice(&length.to_be_bytes());
        let header = batch::parse_header(&sent).expect("a header");
        let mut buffers = ScanBuffers::default();
        assert!(stepped(&mut buffers, &header, &sent).is_some());
        let mut scan = buffers.begin(&header, &sent).expect("a stream");
        let steps = std::iter::repeat_with(|| scan.step()).take_while(ControlFlow::is_continue).count();
        assert!(steps >= plain.len() / STEP_BYTES, "{steps} steps");
    }

    #[test]
    fn an_unfinished_stream_or_a_wrong_count_fails() {
        let mut buffers = ScanBuffers::default();
        for codec in CODECS {
            let good = built(codec, &[10, 20, 30]);
            let header = batch::parse_header(&good).expect("a header");
            for cut in 1..=(good.len() - HEADER_LEN) as i32 {
                let short = RecordBatchHeader { batch_length: header.batch_length - cut, ..header };
                assert_eq!(stepped(&mut buffers, &short, &good), None, "{codec:?} without {cut} bytes");
            }
            for record_count in [2, 4] {
                assert_eq!(stepped(&mut buffers, &RecordBatchHeader { record_count, ..header }, &good), None);
            }
            assert!(stepped(&mut buffers, &header, &good).is_some(), "{codec:?}");
        }
    }
}
