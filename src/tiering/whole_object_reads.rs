//! Reads the uploaded records of a partition object by object, for tools that have no shard.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::manifest::{Entry, Manifest, Walk};
use crate::object_format::{Block, decode_index, select};
use bytes::Bytes;
use coreline_formats::ids::PartitionId;
use futures_util::future::try_join_all;

/// The batches of one object, in parts, or why it is missing or corrupt.
type Parts = Result<Vec<Bytes>, String>;

impl Bucket {
    /// Downloads the first object that ends after `offset`. Returns its end, and its batches from the one with that offset on;
    /// `None` if the manifest has no later records.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn read_object(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        offset: i64,
    ) -> Result<Option<(i64, Parts)>, TierError> {
        let mut walk = Walk::after(&manifest.entries, offset);
        while let Some(entry) = walk.next_entry() {
            let read = if entry.name.is_page {
                self.entries_of(id, &entry).await.map(|entries| walk.descend(entries)).map(|()| None)
            } else {
                self.batches_of(id, &entry, offset).await.map(Some)
            };
            match read {
                Ok(None) => {}
                Ok(Some(parts)) => return Ok(Some((entry.end, Ok(parts)))),
                Err(TierError::Corrupt(why)) => return Ok(Some((entry.end, Err(why)))),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn batches_of(&self, id: PartitionId, object: &Entry, offset: i64) -> Result<Vec<Bytes>, TierError> {
        let corrupt = |why| self.corrupt(id, object.name, why);
        let blocks = decode_index(object, &self.read(Part::index(id, object)).await?).map_err(corrupt)?;
        let read = async |block: &Block| {
            let bytes = self.read(Part::block(id, object, block)).await?;
            Ok(select(&bytes, (offset, block.end), usize::MAX, true).map_err(corrupt)?.records)
        };
        try_join_all(blocks.iter().filter(|block| block.end > offset).map(read)).await
    }
}
