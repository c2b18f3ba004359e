//! Carries out a [merge](crate::merge_rules). It reads the records from the local log, which costs no request. If that no longer
//! has what the chunks have, it downloads them.

use crate::format::{Chain, Chunk, bytes_of};
use crate::merge_rules::Merge;
use crate::messages::Task;
use crate::packs::Uploads;
use crate::shard_steps::Worker;
use bytes::Bytes;
use coreline_formats::Error;
use futures_util::{StreamExt, TryStreamExt, stream};

const DOWNLOADS_AT_ONCE: usize = 4;

impl Worker {
    /// Replaces some chunks of a chain with one. Returns false if one of them turns out to be missing or corrupt.
    pub(crate) async fn merge(
        &self,
        uploads: &Uploads,
        task: &Task,
        chain: &mut Chain,
        Merge { chunks, pack }: Merge,
    ) -> Result<bool, Error> {
        let old = &chain.chunks[chunks.clone()];
        let offsets = old[0].base.max(chain.start)..old[old.len() - 1].end;
        let local = match self.read_batches(task, offsets.clone(), u64::MAX).await {
            Ok(read) if read.chunk.end == offsets.end && self.may_follow(uploads, task, &read).await? => Some(read),
            _ => None,
        };
        let merged = match local {
            Some(read) => (read.chunk, read.parts),
            None => match self.download(old).await? {
                Ok(downloaded) => downloaded,
                Err(why) => {
                    let partition = self.local.image().partition_name(task.id);
                    tracing::warn!(partition, "uploading the partition anew for the next backup: {why}");
                    return Ok(false);
                }
            },
        };
        self.check_paused(uploads.rules.attempt, task)?;
        // Compaction may have left nothing.
        let new = if merged.0.bytes > 0 { Some(self.upload(uploads, merged, pack).await?) } else { None };
        chain.chunks.splice(chunks, new);
        Ok(true)
    }

    /// Returns neighbouring chunks as one. The inner error is a missing or corrupt one.
    async fn download(&self, old: &[Chunk]) -> Result<Result<(Chunk, Vec<Bytes>), Error>, Error> {
        let reads = stream::iter(old).map(|chunk| self.archive.chunk(chunk)).buffered(DOWNLOADS_AT_ONCE);
        let parts: Result<Vec<Bytes>, Error> = reads.try_collect::<Vec<_>>().await?.into_iter().collect();
        Ok(parts.map(|parts| {
            let checksum = parts.iter().fold(0, |sum, part| crc32c::crc32c_append(sum, part));
            let (base, end) = (old[0].base, old[old.len() - 1].end);
            (Chunk { base, end, bytes: bytes_of(old), checksum, ..Chunk::default() }, parts)
        }))
    }
}
