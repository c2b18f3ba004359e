//! One partition in a backup: first its tiered records, then its chunks.

use crate::restore::REQUESTS_AT_ONCE;
use bytes::Bytes;
use coreline_backup::{Archive, Backup, Chain};
use coreline_client::in_words::counted;
use coreline_cluster::controller::TopicImage;
use coreline_formats::ids::PartitionId;
use coreline_tiering::{Bucket, Manifest, Origin, TierError};
use futures_util::{StreamExt, TryStreamExt, stream};

/// The batches of one object and the offset after them, or why that object is missing or corrupt.
pub(super) type Object = (i64, Result<Vec<Bytes>, String>);

pub(super) struct Source<'a> {
    store: (&'a Bucket, &'a Archive),
    pub(super) id: PartitionId,
    chain: &'a Chain,
    /// It has the offsets `start..chain.start`.
    manifest: Option<Manifest>,
    /// The first offset that can be restored.
    pub(super) start: i64,
    /// Records that the backup should have and has not.
    pub(super) losses: Vec<String>,
    /// What else is left out.
    pub(super) notes: Vec<String>,
}

impl<'a> Source<'a> {
    /// Finds out what the store has of each partition of a topic.
    pub(super) async fn of_topic(
        store: (&'a Bucket, &'a Archive),
        (origin, backup): (Origin, &'a Backup),
        topic: &TopicImage,
    ) -> Result<Vec<Self>, String> {
        let names = store.1.names().await?;
        let survey =
            async |index| {
                let id = topic.partition_id(index);
                let chain = backup.chains.get(&id).ok_or_else(|| format!("backups do not have {}", topic.name))?;
                let (losses, notes) = (Vec::new(), Vec::new());
                let mut source = Self { store, id, chain, manifest: None, start: chain.start, losses, notes };
                source.add_tiered(origin).await.map_err(|error| error.to_string())?;
                let missing = chain.chunks.iter().filter(|chunk| !names.contains(&chunk.name));
                source.losses.extend(missing.map(|chunk| {
                    format!("offsets {} to {}: {}", chunk.base, chunk.end - 1, Archive::missing(chunk.name))
                }));
                let gap = backup.details.as_ref().and_then(|details| details.gaps.get(&id));
                source
                    .notes
                    .extend(gap.map(|why| format!("offsets from {} on, which could not be copied: {why}", chain.end)));
                Ok::<_, String>(source)
            };
        stream::iter(0..topic.partitions.len()).map(survey).buffered(REQUESTS_AT_ONCE).try_collect().await
    }

    async fn add_tiered(&mut self, origin: Origin) -> Result<(), TierError> {
        let (bucket, id, end) = (self.store.0, self.id, self.chain.start);
        let Some(tiered) = self.chain.tiered.filter(|tiered| tiered.start < end) else { return Ok(()) };
        let found = match bucket.manifest(id).await {
            Ok(Some((stored, _))) => {
                let mut manifest = bucket.manifest_of_backup(id, stored, origin).await?;
                manifest.revive(tiered.start);
                Ok(manifest)
            }
            Ok(None) => Err("the manifest is missing".to_owned()),
            Err(TierError::Corrupt(why)) => Err(why),
            Err(error) => return Err(error),
        };
        let usable = found.and_then(|manifest| {
            if manifest.closed_ms.is_some() {
                Err("they were deleted after the backup".to_owned())
            } else if !manifest.reaches(end, tiered.last_epoch) {
                Err("the manifest is older than the backup, or some of them were set aside".to_owned())
            } else {
                Ok(manifest)
            }
        });
        let manifest = match usable {
            Ok(manifest) => manifest,
            Err(why) => {
                self.losses.push(format!("the tiered records before offset {end}: {why}"));
                return Ok(());
            }
        };
        self.start = manifest.start.clamp(tiered.start, end);
        if self.start > tiered.start {
            let count = counted(self.start - tiered.start, "offset");
            self.losses.push(format!("the first {count}, which retention or DeleteRecords removed after the backup"));
        }
        for missing in bucket.missing_offsets(id, &manifest).await? {
            let (first, last) = (missing.start.max(self.start), missing.end.min(end) - 1);
            self.losses
                .extend((first <= last).then(|| format!("offsets {first} to {last}: their objects are missing")));
        }
        self.manifest = Some(manifest);
        Ok(())
    }

    pub(super) const fn end(&self) -> i64 {
        self.chain.end
    }

    /// Returns the size of the records. It includes tiered ones that are newer than the backup.
    pub(super) fn bytes(&self) -> u64 {
        self.chain.bytes() + self.manifest.as_ref().map_or(0, Manifest::bytes)
    }

    /// Downloads the first object that ends after `offset`. It may have batches before that offset, and after its end.
    pub(super) async fn read(&self, offset: i64) -> Result<Option<Object>, String> {
        if let Some(manifest) = self.manifest.as_ref().filter(|_| offset < self.chain.start)
            && let Some((end, parts)) =
                self.store.0.read_object(self.id, manifest, offset).await.map_err(|e| e.to_string())?
        {
            return Ok(Some((end.min(self.chain.start), parts)));
        }
        let Some(chunk) = self.chain.chunks.iter().find(|chunk| chunk.end > offset) else { return Ok(None) };
        Ok(Some((chunk.end, self.store.1.chunk(chunk).await?.map(|bytes| vec![bytes]))))
    }
}
