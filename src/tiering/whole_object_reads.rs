//! Reads the uploaded records of a partition object by object, for tools that have no shard.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::manifest::{Entry, Manifest, Walk};
use crate::object_format::{Block, decode_index, select};
use bytes::Bytes;
use coreline_formats::Error;
use coreline_formats::ids::PartitionId;
use futures_util::future::{LocalBoxFuture, try_join_all};
use futures_util::{FutureExt, Stream, stream};
use std::ops::Range;

/// An object of up to this size is read with one request, instead of its index first and then its blocks.
const SMALL_BYTES: u64 = 1 << 20;

/// The batches of one object, in parts, or why it is missing or corrupt.
type Parts = Result<Vec<Bytes>, Error>;
/// The offsets of an object, its size, and its download, which begins when it is polled.
type Unread<'a> = (Range<i64>, u64, LocalBoxFuture<'a, Result<Parts, TierError>>);

impl Bucket {
    /// Lists the objects that end after `offset`, in order, so that the caller can download many at once. Each download gives the
    /// object's batches from the one with that offset on. A page that is missing or corrupt counts as one object. An error means that the store cannot be read.
    pub fn unread_objects<'a>(
        &'a self,
        id: PartitionId,
        manifest: &'a Manifest,
        offset: i64,
    ) -> impl Stream<Item = Result<Unread<'a>, TierError>> + 'a {
        stream::try_unfold(Walk::after(&manifest.entries, offset), move |mut walk| async move {
            while let Some(entry) = walk.next_entry() {
                let download = if entry.name.is_page {
                    match self.entries_of(id, &entry).await {
                        Ok(entries) => {
                            walk.descend(entries);
                            continue;
                        }
                        Err(TierError::Corrupt(why)) => std::future::ready(Ok(Err(Error::from(why)))).boxed_local(),
                        Err(error) => return Err(error),
                    }
                } else {
                    self.parts_of(id, entry, offset).boxed_local()
                };
                return Ok(Some(((entry.name.base..entry.end, entry.index_at, download), walk)));
            }
            Ok(None)
        })
    }

    /// Returns where the first object from `offset` on begins that retention keeps if it deletes the records from before `time_ms`;
    /// `None` if it keeps none. It downloads only pages, and one that is missing or corrupt counts as an object.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn first_object_since(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        (offset, time_ms): (i64, i64),
    ) -> Result<Option<i64>, TierError> {
        let mut walk = Walk::after(&manifest.entries, offset);
        while let Some(entry) = walk.next_entry() {
            if entry.newest_ms < time_ms {
                continue;
            }
            let below = if entry.name.is_page { Some(self.entries_of(id, &entry).await) } else { None };
            match below {
                Some(Ok(entries)) => walk.descend(entries),
                None | Some(Err(TierError::Corrupt(_))) => return Ok(Some(entry.name.base.max(offset))),
                Some(Err(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn parts_of(&self, id: PartitionId, object: Entry, offset: i64) -> Result<Parts, TierError> {
        match self.batches_of(id, &object, offset).await {
            Err(TierError::Corrupt(why)) => Ok(Err(Error::from(why))),
            read => read.map(Ok),
        }
    }

    async fn batches_of(&self, id: PartitionId, object: &Entry, offset: i64) -> Result<Vec<Bytes>, TierError> {
        let corrupt = |why| self.corrupt(id, object.name, why);
        let (index, mut whole) = (Part::index(id, object), None);
        if let len @ ..=SMALL_BYTES = index.position.saturating_add(index.len.into()) {
            let mut all = index;
            (all.position, all.len) = (0, len as u32);
            whole = Some(self.download(all).await?);
        }
        let fetch = async |part: Part| {
            let Some(whole) = &whole else { return self.read(part).await };
            let range = part.position as usize..(part.position as usize).saturating_add(part.len as usize);
            let bytes = whole.get(range).ok_or_else(|| corrupt("a block is beyond its end"))?;
            self.checked(part, whole.slice_ref(bytes), &async || {}).await
        };
        let blocks = decode_index(object, &fetch(index).await?).map_err(corrupt)?;
        let read = async |block: &Block| {
            let bytes = fetch(Part::block(id, object, block)).await?;
            Ok(select(&bytes, (offset, block.end), usize::MAX, true).map_err(corrupt)?.records)
        };
        try_join_all(blocks.iter().filter(|block| block.end > offset).map(read)).await
    }
}
