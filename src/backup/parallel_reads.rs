//! Downloads many chunks in order, with many requests at once, and with one request for the neighbours in a pack.
//!
//! The chunks are divided into *windows* of bounded size. A pack has its chunks roughly in the order of their partitions, so the
//! partitions of a window need one span of each pack.

use crate::archive::{Archive, checked};
use crate::error::BackupError;
use crate::format::{Backup, Chunk, Name};
use bytes::Bytes;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use futures_util::future::{Either, ready};
use futures_util::{Stream, StreamExt, TryStreamExt, poll, stream};
use std::ops::Range;
use std::task::Poll;

/// With the window that the caller works on, these take 256 MiB of memory.
const WINDOW_BYTES: u64 = 64 << 20;
const WINDOWS_AT_ONCE: usize = 3;
const REQUESTS_OF_A_WINDOW: usize = 32;
/// An index can have many megabytes.
const INDEXES_AT_ONCE: usize = 8;
/// A chunk counts as at least this many bytes of its window, so that the progress shows with tiny objects, too.
const CHUNK_BYTES_MIN: u64 = 4 << 10;
/// So many unneeded bytes between two chunks are cheaper than another request.
const GAP_BYTES_MAX: u64 = 256 << 10;

/// The batches of a chunk, or why it is missing or corrupt.
type Read = Result<Bytes, Error>;

/// Returns the requests of a window: each a span of an object, with the numbers of its chunks.
fn requests(window: &[Chunk]) -> Vec<(Range<u64>, Vec<usize>)> {
    let mut numbers = Vec::from_iter(0..window.len());
    numbers.order_by_key(|number| (window[*number].name, window[*number].position));
    let is_near = |a: &usize, b: &usize| {
        let (a, b) = (&window[*a], &window[*b]);
        a.name == b.name && b.position.saturating_sub(a.span().end) <= GAP_BYTES_MAX
    };
    let request = |near: &[usize]| {
        let end = near.iter().map(|number| window[*number].span().end).max().unwrap_or(0);
        (window[near[0]].position..end, near.to_vec())
    };
    numbers.chunk_by(is_near).map(request).collect()
}

/// Polls a download once, which sends its first requests. `buffered` would not poll it while it has earlier results to yield, so
/// nothing would be downloaded while the caller works on those.
async fn begun<T>(download: impl Future<Output = T>) -> impl Future<Output = T> {
    let mut download = Box::pin(download);
    match poll!(&mut download) {
        Poll::Ready(result) => Either::Left(ready(result)),
        Poll::Pending => Either::Right(download),
    }
}

impl Archive {
    /// Reads and checks chunks, and yields them in the same order. The outer error is a failed request, the inner one a missing or
    /// corrupt object.
    pub fn chunks<'a>(&'a self, chunks: &'a [Chunk]) -> impl Stream<Item = Result<Read, BackupError>> + 'a {
        let (mut windows, mut first, mut bytes) = (Vec::new(), 0, 0_u64);
        for (at, chunk) in chunks.iter().enumerate() {
            bytes = bytes.saturating_add(chunk.bytes.max(CHUNK_BYTES_MIN));
            if bytes >= WINDOW_BYTES || at + 1 == chunks.len() {
                windows.push(&chunks[first..=at]);
                (first, bytes) = (at + 1, 0);
            }
        }
        let reads = stream::iter(windows).then(|window| begun(self.window(window))).buffered(WINDOWS_AT_ONCE);
        reads.map_ok(|window| stream::iter(window).map(Ok)).try_flatten()
    }

    /// Reads indexes, and yields them in the same order. The errors are as for [`Self::chunks`].
    pub fn backups<'a>(
        &'a self,
        indexes: impl IntoIterator<Item = Name> + 'a,
    ) -> impl Stream<Item = Result<(Name, Result<Backup, Error>), BackupError>> + 'a {
        stream::iter(indexes).map(async |index| Ok((index, self.backup(index).await?))).buffered(INDEXES_AT_ONCE)
    }

    /// Reads and checks chunks. Returns for each one why it is missing or corrupt, if it is.
    ///
    /// # Errors
    /// A request has failed.
    pub async fn problems_of(&self, chunks: &[Chunk]) -> Result<Vec<Option<String>>, BackupError> {
        self.chunks(chunks).map_ok(|read| read.err().map(Error::into_message)).try_collect().await
    }

    async fn window(&self, window: &[Chunk]) -> Result<Vec<Read>, BackupError> {
        let request = async |(span, numbers): (Range<u64>, Vec<usize>)| {
            let (from, read) = (span.start, self.get(window[numbers[0]].name, Some(span)).await?);
            let take = |number: &usize| -> Read {
                let bytes = read.as_ref().map_err(Clone::clone)?;
                let found = checked(&window[*number], bytes, from)?;
                // A slice would keep the gaps in memory.
                Ok(if found.len() == bytes.len() { bytes.clone() } else { Bytes::copy_from_slice(found) })
            };
            Ok::<_, BackupError>(Vec::from_iter(numbers.iter().map(|number| (*number, take(number)))))
        };
        let mut all =
            stream::iter(requests(window)).map(request).buffer_unordered(REQUESTS_OF_A_WINDOW).try_concat().await?;
        all.order_by_key(|(number, _)| *number);
        Ok(all.into_iter().map(|(_, read)| read).collect())
    }
}
