//! One partition in a backup: first its tiered records, then its chunks.

use crate::restore::REQUESTS_AT_ONCE;
use bytes::Bytes;
use coreline_backup::{Archive, Backup, Chain, Chunk};
use coreline_client::in_words::counted;
use coreline_cluster::controller::TopicImage;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::batch;
use coreline_formats::{Error, failure};
use coreline_tiering::{Bucket, Manifest, Origin, TierError};
use futures_util::future::{LocalBoxFuture, ready, try_join_all};
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};

/// A run of objects ends at this number or size. With 8 partitions at once, the runs take about 256 MiB of memory.
const RUN_OBJECTS_MAX: usize = 16;
const RUN_BYTES: u64 = 4 << 20;
const RUNS_AT_ONCE: usize = 4;

/// The offset after the batches of one object, and these, or why that object is missing or corrupt.
pub(super) type Object = (i64, Result<Vec<Bytes>, Error>);
/// The size of an object, and its download, which begins when it is polled.
type Unread<'a> = (u64, LocalBoxFuture<'a, Result<Object, Error>>);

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
    ) -> Result<Vec<Self>, Error> {
        let names = store.1.names().await?;
        let survey =
            async |index| {
                let id = topic.partition_id(index);
                let chain = backup.chains.get(&id).ok_or_else(|| failure!("backups do not have {}", topic.name))?;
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
                Ok::<_, Error>(source)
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

    /// Returns the first offset whose record is not older than `time_ms`, if timestamps ascend. It downloads few chunks.
    pub(super) async fn first_since(&self, time_ms: i64) -> Result<i64, Error> {
        if let Some(manifest) = &self.manifest {
            let first = self.store.0.first_object_since(self.id, manifest, (self.start, time_ms)).await;
            if let Some(first) = first.map_err(|error| error.to_string())?.filter(|first| *first < self.chain.start) {
                return Ok(first);
            }
        }
        // A binary search that begins with the first chunk, because usually nothing has expired.
        let (mut left, mut at, mut first) = (&self.chain.chunks[..], 0, self.end());
        while let Some(chunk) = left.get(at) {
            let found = self.first_in(chunk, time_ms).await?;
            first = found.unwrap_or(first);
            left = if found.is_some() { &left[..at] } else { &left[at + 1..] };
            at = left.len() / 2;
        }
        Ok(first.max(self.start))
    }

    /// A chunk that is lost does not count as expired.
    async fn first_in(&self, chunk: &Chunk, time_ms: i64) -> Result<Option<i64>, Error> {
        let Ok(bytes) = self.store.1.chunk(chunk).await? else { return Ok(Some(chunk.base)) };
        let mut headers = batch::batches(&bytes).map_while(Result::ok).map(|(header, _)| header);
        // Records without timestamps are as old as their new segment.
        let young = headers.find(|header| header.record_count > 0 && !(0..time_ms).contains(&header.max_timestamp));
        Ok(young.map(|header| header.base_offset.0))
    }

    /// Lists the objects that end after `offset`.
    fn unread(&self, offset: i64) -> impl Stream<Item = Result<Unread<'_>, Error>> {
        let ((bucket, archive), tiered_end) = (self.store, self.chain.start);
        let manifest = self.manifest.as_ref().filter(|_| offset < tiered_end);
        let tiered = stream::iter(manifest).flat_map(move |manifest| bucket.unread_objects(self.id, manifest, offset));
        let tiered = tiered.try_take_while(move |(offsets, ..)| ready(Ok(offsets.start < tiered_end)));
        let tiered = tiered.map_err(|error| failure!("{error}")).map_ok(move |(offsets, size, download)| {
            let object = async move { Ok((offsets.end.min(tiered_end), download.await.map_err(|e| e.to_string())?)) };
            (size, object.boxed_local())
        });
        let chunks = self.chain.chunks.iter().filter(move |chunk| chunk.end > offset).map(move |chunk| {
            let object = async move { Ok((chunk.end, archive.chunk(chunk).await?.map(|bytes| vec![bytes]))) };
            Ok((chunk.bytes, object.boxed_local()))
        });
        tiered.chain(stream::iter(chunks))
    }

    /// Downloads the objects that end after `offset`, many at once, and returns them in runs of consecutive ones. An object may have
    /// batches before that offset, and after its end.
    pub(super) fn read(&self, offset: i64) -> impl Stream<Item = Result<Vec<Object>, Error>> {
        let runs = stream::try_unfold(self.unread(offset).boxed_local().fuse(), |mut unread| async move {
            let (mut run, mut run_bytes) = (Vec::new(), 0);
            while run.len() < RUN_OBJECTS_MAX
                && run_bytes < RUN_BYTES
                && let Some((size, download)) = unread.try_next().await?
            {
                run_bytes += size;
                run.push(download);
            }
            Ok::<_, Error>((!run.is_empty()).then(|| (try_join_all(run), unread)))
        });
        runs.try_buffered(RUNS_AT_ONCE)
    }
}
