//! Verifies the batches in a log's segments, one piece at a time. It bypasses all caches, and changes nothing.

use crate::common::Common;
use crate::indexes::short_segments::lost_offsets;
use crate::partition::{Log, Partition};
use crate::recovery::Loader;
use crate::storage::Storage;
use crate::types::{ReadError, read_failed};
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::batch;
use coreline_formats::log::segment::{ScanEnd, scan};
use coreline_io::{IoErrorKind, IoResult};
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

const PIECE_BYTES: usize = 512 << 10;
/// A larger length counts as corrupt, unless the topic allows it. Requests have at most 100 MiB by default.
const BATCH_BYTES_MAX: usize = 100 << 20;

/// Where a verification continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerifyFrom {
    /// The first offset that is not verified yet.
    pub offset: i64,
    /// The version of the segments, the base offset of one, and the position of `offset` in it.
    place: Option<(u64, i64, u64)>,
}

impl VerifyFrom {
    /// Begins with the segment that holds `offset`.
    pub const fn segment_of(offset: i64) -> Self {
        Self { offset, place: None }
    }
}

/// The result for one piece.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The bytes that were read.
    pub bytes: u64,
    /// Offsets that cannot be read. Behind a corrupt header, they reach to the end of the segment.
    pub corrupt: Option<Range<i64>>,
    /// The next piece.
    pub next: VerifyFrom,
    /// The end of the records in segments.
    pub end: i64,
}

/// The flushed part of a segment that is not verified yet.
struct Rest {
    version: u64,
    base: i64,
    offsets: Range<i64>,
    bytes: Range<u64>,
}

impl Rest {
    fn of(log: &Log, from: VerifyFrom) -> Self {
        let (version, base) = (log.segments.version(), log.segments.holding(from.offset.max(log.start())).base);
        let (offset, position) = match from.place {
            Some(place) if (place.0, place.1) == (version, base) => (from.offset, place.2),
            _ => (base, 0),
        };
        let offsets = offset..log.flushed_end_of(base);
        let size = if offsets.is_empty() { 0 } else { log.flushed_size_of(base).unwrap_or(0) };
        Self { version, base, offsets, bytes: position..size.max(position) }
    }

    fn len(&self) -> usize {
        (self.bytes.end - self.bytes.start) as usize
    }

    /// Passes the whole batches of `piece`, or else one that is corrupt, whose offsets it returns.
    fn pass(&mut self, piece: &[u8]) -> Option<Range<i64>> {
        let Range { start, end } = self.offsets;
        // The checksum does not cover the base offset.
        let (valid, why) = scan(piece, start, |header, _| {
            if header.base_offset.0 >= end || header.next_offset().0 > end {
                return ControlFlow::Break(());
            }
            self.offsets.start = header.next_offset().0;
            ControlFlow::Continue(())
        });
        if valid > 0 {
            self.bytes.start += valid as u64;
            return None;
        }
        let header = batch::parse_header(piece).ok().filter(|header| {
            let fits =
                (start..end).contains(&header.base_offset.0) && (start + 1..=end).contains(&header.next_offset().0);
            why == ScanEnd::Invalid && fits
        });
        (self.offsets.start, self.bytes.start) = match header {
            Some(header) => (header.next_offset().0, self.bytes.start + header.size_in_bytes() as u64),
            None => (end, self.bytes.end),
        };
        Some(start..self.offsets.start)
    }
}

/// Verifies the logs of a store.
pub(crate) struct Verifier {
    common: Rc<Common>,
    storage: Rc<Storage>,
    loader: Rc<Loader>,
}

impl Verifier {
    pub(crate) fn new(common: &Rc<Common>, storage: &Rc<Storage>, loader: &Rc<Loader>) -> Self {
        Self { common: Rc::clone(common), storage: Rc::clone(storage), loader: Rc::clone(loader) }
    }

    /// See [`crate::PartitionLog::verify`].
    pub(crate) async fn verify(&self, id: PartitionId, from: VerifyFrom) -> Result<Verified, ReadError> {
        let partition = self.loader.loaded(id).await?;
        let changing = || ReadError::new(ErrorCode::NotLeaderOrFollower, "the files of the log are being changed");
        let is_settled = |log: &Log| !log.is_held() && !log.is_renaming() && !partition.leaving.get();
        let found = partition.with(|log| is_settled(log).then(|| (Rest::of(log, from), log.flushed_end())));
        let (mut rest, end) = found.flatten().ok_or_else(changing)?;
        let (mut corrupt, first) = (None, rest.bytes.start);
        if !rest.bytes.is_empty() {
            let piece = self.read(&partition, &rest).await.or_else(|error| match error.kind {
                IoErrorKind::NotFound | IoErrorKind::Device => Ok(Bytes::new()),
                _ => Err(read_failed(error)),
            })?;
            corrupt = rest.pass(&piece);
        }
        let Rest { version, base, offsets, bytes } = rest;
        if bytes.is_empty() && !offsets.is_empty() && corrupt.is_none() {
            corrupt = lost_offsets(&self.storage.files, &partition, base).await;
        }
        let start = partition.with(|log| (is_settled(log) && log.segments.version() == version).then(|| log.start()));
        let start = start.flatten().ok_or_else(changing)?;
        let offset = if bytes.is_empty() { offsets.end } else { offsets.start };
        Ok(Verified {
            bytes: bytes.start - first,
            corrupt: corrupt.map(|lost| lost.start.max(start)..lost.end).filter(|lost| !lost.is_empty()),
            next: VerifyFrom { offset, place: Some((version, base, bytes.start)) },
            end,
        })
    }

    /// Reads a piece with at least 1 whole batch, unless the length of that is corrupt.
    async fn read(&self, partition: &Partition, rest: &Rest) -> IoResult<Bytes> {
        let file = self.storage.files.open_segment(partition, rest.base).await?;
        let grant = self.common.budget.acquire(PIECE_BYTES.min(rest.len())).await;
        let piece = file.read_at(rest.bytes.start, grant.bytes.min(rest.len())).await?;
        drop(grant);
        let size = batch::parse_header(&piece).map_or(0, |header| header.size_in_bytes());
        let size_max = BATCH_BYTES_MAX.max(partition.spec.borrow().config.max_message_bytes);
        if size <= piece.len() || size > rest.len().min(size_max) {
            return Ok(piece);
        }
        let _grant = self.common.budget.acquire(size).await;
        file.read_at(rest.bytes.start, size).await
    }
}
