//! [Scans](super::record_scan) the records of a compressed batch piece by piece, in buffers that the next batch uses again. The
//! records never exist as a whole, and the caller may do other work between two steps.

use super::batch::{HEADER_LEN, RecordBatchHeader};
use super::compression::{DECOMPRESSED_BYTES_MAX, Decompressor, ZstdContext};
pub use super::record_scan::Scan;
use super::record_scan::begins_with_whole_record;
use std::io::Read;
use std::ops::ControlFlow;

/// The most bytes that one step asks its decoder for.
const STEP_BYTES: usize = 64 << 10;
/// Up to these sizes, before and after decompression, a scan takes some microseconds.
const SMALL_BATCH_BYTES: usize = 4 << 10;
const SMALL_RECORDS_BYTES: usize = 16 << 10;
/// A window that has grown beyond this size for a large record is not kept.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The memory of a scan. It is allocated at its first use.
#[derive(Debug, Default)]
pub struct ScanBuffers {
    window: Vec<u8>,
    zstd: ZstdContext,
}

impl ScanBuffers {
    /// Begins to scan a compressed batch. Returns `None` if its stream is invalid, or cannot be read in short steps.
    pub fn begin<'a>(&'a mut self, header: &RecordBatchHeader, batch: &'a [u8]) -> Option<SteppedScan<'a>> {
        self.begin_within(header, batch, DECOMPRESSED_BYTES_MAX)
    }

    /// Scans a small batch at once. Returns `None` if that would take long, or the batch needs a closer look.
    pub fn scan_small(&mut self, header: &RecordBatchHeader, batch: &[u8]) -> Option<Scan> {
        if batch.len() > SMALL_BATCH_BYTES {
            return None;
        }
        let mut scan = self.begin_within(header, batch, SMALL_RECORDS_BYTES)?;
        std::iter::repeat_with(|| scan.step()).find_map(ControlFlow::break_value)?
    }

    fn begin_within<'a>(
        &'a mut self,
        header: &RecordBatchHeader,
        batch: &'a [u8],
        max: usize,
    ) -> Option<SteppedScan<'a>> {
        let body = batch.get(HEADER_LEN..header.size_in_bytes())?;
        let reader = Decompressor::in_steps(header.compression().ok()?, body, max, &mut self.zstd);
        Some(SteppedScan {
            reader: reader.ok()?,
            window: &mut self.window,
            filled: 0,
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
        self.zstd.shrink();
    }
}

/// A scan in progress.
#[derive(Debug)]
pub struct SteppedScan<'a> {
    reader: Decompressor<'a>,
    /// Its first `filled` bytes are the beginning of the next record.
    window: &'a mut Vec<u8>,
    filled: usize,
    /// The number of records before that one.
    scanned: i32,
    header: RecordBatchHeader,
    found: Scan,
}

impl SteppedScan<'_> {
    /// Scans the next piece. Ends with `None` if the records are not those that the header claims.
    pub fn step(&mut self) -> ControlFlow<Option<Scan>> {
        let end = self.filled + STEP_BYTES;
        if self.window.len() < end {
            self.window.resize(end, 0);
        }
        let Ok(read) = self.reader.read(&mut self.window[self.filled..end]) else { return ControlFlow::Break(None) };
        if read == 0 {
            let is_complete = self.filled == 0 && self.scanned == self.header.record_count;
            return ControlFlow::Break(is_complete.then_some(self.found));
        }
        let end = self.filled + read;
        let mut rest = &self.window[..end];
        while begins_with_whole_record(rest) {
            if self.scanned == self.header.record_count
                || self.found.add(&mut rest, self.scanned, self.header.base_timestamp).is_err()
            {
                return ControlFlow::Break(None);
            }
            self.scanned += 1;
        }
        self.filled = rest.len();
        if self.filled < end {
            self.window.copy_within(end - self.filled..end, 0);
        }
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
            let is_scanned = [1_000, 20_000].map(|bytes| {
                let batch = built(codec, &[bytes]);
                ScanBuffers::default().scan_small(&batch::parse_header(&batch).expect("a header"), &batch).is_some()
            });
            assert_eq!(is_scanned, [true, false], "{codec:?}");
        }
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
