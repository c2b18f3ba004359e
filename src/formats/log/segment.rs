//! Names of the files of a segment, and the scan that finds its valid end.

use crate::log::batch::{self, RecordBatchHeader};
use std::ops::ControlFlow;

/// Kinds of files in a partition's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum FileKind {
    /// Record batches.
    Log,
    /// Index from offset to position.
    OffsetIndex,
    /// Index from timestamp to offset.
    TimeIndex,
    /// Index of aborted transactions.
    TxnIndex,
    /// Producer state as of the base offset.
    Snapshot,
}

impl FileKind {
    /// All kinds.
    pub const ALL: [Self; 5] = [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::Snapshot];
    /// The files of a segment. Batches come last: files deleted or renamed in this order never leave indexes without
    /// batches.
    pub const SEGMENT: [Self; 4] = [Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::Log];

    /// The extension, with its dot.
    pub const fn extension(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }
}

/// The name of a segment's file, for example `00000000000000000042.log`.
pub fn file_name(base_offset: i64, kind: FileKind) -> String {
    format!("{base_offset:020}{}", kind.extension())
}

/// Parses a name that [`file_name`] made.
pub fn parse_file_name(name: &str) -> Option<(i64, FileKind)> {
    let kind = FileKind::ALL.into_iter().find(|k| name.ends_with(k.extension()))?;
    let digits = name.strip_suffix(kind.extension())?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((digits.parse().ok()?, kind))
}

/// Why a scan of a part of a segment ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanEnd {
    /// The part ends inside a batch, or a header, of this many bytes.
    More(usize),
    /// No valid batch follows: the end of the log.
    Invalid,
}

/// Scans the batches of `bytes`: checks their CRCs and that offsets rise from `expected` on, and calls `found(header,
/// position in bytes)` for each. Returns the length of the valid batches and why the scan ended.
pub fn scan(
    bytes: &[u8],
    mut expected: i64,
    mut found: impl FnMut(&RecordBatchHeader, usize) -> ControlFlow<()>,
) -> (usize, ScanEnd) {
    let mut at = 0;
    loop {
        let rest = &bytes[at..];
        if rest.len() < batch::HEADER_LEN {
            return (at, ScanEnd::More(batch::HEADER_LEN));
        }
        let Ok(header) = batch::parse_header(rest) else { return (at, ScanEnd::Invalid) };
        if header.base_offset.0 < expected {
            return (at, ScanEnd::Invalid);
        }
        if header.size_in_bytes() > rest.len() {
            return (at, ScanEnd::More(header.size_in_bytes()));
        }
        // The checksum does not cover the base offset. If that is too high, the next batch begins in the apparent hole.
        let overlaps = |next: RecordBatchHeader| (expected..header.next_offset().0).contains(&next.base_offset.0);
        if header.base_offset.0 > expected && batch::parse_header(&rest[header.size_in_bytes()..]).is_ok_and(overlaps) {
            return (at, ScanEnd::Invalid);
        }
        if batch::check_crc(&header, rest).is_err() || found(&header, at).is_break() {
            return (at, ScanEnd::Invalid);
        }
        at += header.size_in_bytes();
        expected = header.next_offset().0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, Offset};
    use crate::log::batch::BatchBuilder;

    #[test]
    fn names_come_back() {
        for kind in FileKind::ALL {
            assert_eq!(parse_file_name(&file_name(42, kind)), Some((42, kind)));
        }
        for name in ["42.log", "0000000000000000004x.log", "00000000000000000042.tmp", "99999999999999999999.log"] {
            assert_eq!(parse_file_name(name), None, "{name}");
        }
    }

    #[test]
    fn a_scan_stops_at_the_torn_batch() {
        let mut log = Vec::new();
        let mut ends = vec![0];
        for i in 0..3 {
            let mut builder = BatchBuilder::default();
            builder.push(i, None, Some(b"value"));
            log.extend(builder.build(Offset(i), LeaderEpoch(0)));
            ends.push(log.len());
        }
        let all = |_: &RecordBatchHeader, _: usize| ControlFlow::Continue(());
        assert_eq!(scan(&log, 0, all), (ends[3], ScanEnd::More(batch::HEADER_LEN)));
        assert_eq!(scan(&log, 1, all), (0, ScanEnd::Invalid), "an offset below the expected one");
        assert_eq!(scan(&log[..ends[3] - 1], 0, all), (ends[2], ScanEnd::More(ends[3] - ends[2])));
        log[ends[2] - 1] ^= 1;
        assert_eq!(scan(&log, 0, all), (ends[1], ScanEnd::Invalid));
        log[ends[1]..].fill(0);
        assert_eq!(scan(&log, 0, all), (ends[1], ScanEnd::Invalid), "padding is the end");
    }
}
