//! Compares a backup with what tiered storage has now.

use super::restore_preview::Survey;
use super::{REQUESTS_AT_ONCE, Restore};
use coreline_backup::{Chain, incarnation_index};
use coreline_client::in_words::{bytes, counted};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::{Error, failure};
use coreline_tiering::{Bucket, Manifest, Origin, TierError};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use std::ops::Range;

/// The manifest of a partition, or why it has none.
type Found = Result<Manifest, Error>;

const NO_MANIFEST: &str = "its manifest is missing. The leader rebuilds it from the objects that still exist";

async fn find(bucket: &Bucket, id: PartitionId, origin: Origin) -> Result<Found, TierError> {
    match bucket.manifest(id).await {
        Ok(Some((manifest, _))) if manifest.closed_ms.is_none() => {
            bucket.manifest_of_backup(id, manifest, origin).await.map(Ok)
        }
        Ok(Some(_)) => Ok(Err("the topic was deleted or tiered storage was disabled after the backup".into())),
        Ok(None) => Ok(Err(NO_MANIFEST.into())),
        Err(TierError::Corrupt(why)) => Ok(Err(why.into())),
        Err(error) => Err(error),
    }
}

/// Returns how many of the needed offsets were deleted since the backup. The error is a loss.
fn compare(chain: &Chain, found: Result<&Manifest, &str>) -> Result<i64, Error> {
    let Some(tiered) = chain.tiered.filter(|_| !chain.tiered_offsets().is_empty()) else { return Ok(0) };
    let lost = |why: &str| failure!("the tiered records before offset {}: {why}", chain.start);
    let manifest = found.map_err(lost)?;
    if !manifest.reaches(chain.start, tiered.last_epoch) {
        return Err(lost(
            "the manifest is older than the backup, or an unclean election has set some of them aside. The leader rebuilds \
             an older manifest from the objects that still exist",
        ));
    }
    Ok((manifest.start.min(chain.start) - tiered.start).max(0))
}

/// Compares the chain of a tiered partition with its manifest. The inner error is a loss.
pub(crate) async fn check_tiered(
    bucket: &Bucket,
    id: PartitionId,
    (origin, chain): (Origin, &Chain),
) -> Result<Result<i64, Error>, TierError> {
    if chain.tiered_offsets().is_empty() {
        return Ok(Ok(0));
    }
    Ok(compare(chain, find(bucket, id, origin).await?.as_ref().map_err(Error::message)))
}

/// The manifests of all partitions in the store, each with the offsets whose objects are missing.
pub(super) struct Manifests(BTreeMap<PartitionId, (Found, Vec<Range<i64>>)>);

impl Manifests {
    pub(super) async fn read(bucket: &Bucket, old: &ClusterImage) -> Result<Self, Error> {
        let backup_index = incarnation_index(old);
        let read = async |id: PartitionId| {
            let found = find(bucket, id, Origin::new(backup_index, old, id.topic)).await?;
            let missing =
                if let Ok(manifest) = &found { bucket.missing_offsets(id, manifest).await? } else { Vec::new() };
            Ok::<_, TierError>((id, (found, missing)))
        };
        let ids = bucket.partitions().await.map_err(|error| error.to_string())?;
        let reads = stream::iter(ids).map(read);
        reads.buffer_unordered(REQUESTS_AT_ONCE).try_collect().await.map(Self).map_err(|error| failure!("{error}"))
    }

    fn of(&self, id: PartitionId) -> Result<&Manifest, &str> {
        self.0.get(&id).map_or(Err(NO_MANIFEST), |(found, _)| found.as_ref().map_err(Error::message))
    }

    /// Returns the offsets that a chain needs, and whose objects are missing.
    fn missing(&self, id: PartitionId, chain: &Chain) -> Vec<Range<i64>> {
        let (all, needed) = (self.0.get(&id).map_or(&[][..], |(_, missing)| missing), chain.tiered_offsets());
        let clipped = all.iter().map(|range| range.start.max(needed.start)..range.end.min(needed.end));
        clipped.filter(|range| !range.is_empty()).collect()
    }

    /// Returns true if tiered storage has lost nothing that a chain needs.
    pub(super) fn has_all(&self, id: PartitionId, chain: &Chain) -> bool {
        compare(chain, self.of(id)).is_ok() && self.missing(id, chain).is_empty()
    }

    /// Adds the tiered records to a survey that the backup needs and the store lacks, and those that are newer than the backup.
    pub(super) fn survey(&self, Restore { old, new, backup, choice, .. }: &Restore, survey: &mut Survey) {
        for (id, chain) in backup.chains.iter().filter(|(id, _)| new.partition(**id).is_some()) {
            let (name, missing) = (new.partition_name(*id), self.missing(*id, chain));
            let mut found = self.of(*id).cloned();
            if let (Ok(manifest), Some(start)) = (&mut found, choice.revived_start(chain)) {
                manifest.revive(start);
            }
            match compare(chain, found.as_ref().map_err(|why| *why)) {
                Ok(0) => {}
                Ok(count) if choice.is_point_in_time => survey.losses.push(format!(
                    "{name}: the first {}, which tiered storage has not held for this backup",
                    counted(count, "offset")
                )),
                Ok(count) => survey.notes.push(format!(
                    "the first {} of {name}, which retention or DeleteRecords removed after the backup",
                    counted(count, "offset")
                )),
                Err(loss) => survey.losses.push(format!("{name}: {loss}")),
            }
            survey.lacking_objects.extend((!missing.is_empty()).then_some(*id));
            let why = "their objects are missing from tiered storage. If only a .page object is, delete the manifest to have it rebuilt";
            survey.losses.extend(
                missing.iter().map(|lost| format!("{name}: offsets {} to {}: {why}", lost.start, lost.end - 1)),
            );
            if let Some(manifest) = self.of(*id).ok().filter(|manifest| manifest.end > chain.end.max(manifest.start)) {
                let (first, last) = (chain.end.max(manifest.start), manifest.end - 1);
                survey.notes.push(format!(
                    "offsets {first} to {last} of {name} in tiered storage, which are newer than the backup"
                ));
            }
        }
        let mut unknown = BTreeMap::<(&str, TopicId), (usize, u64)>::new();
        // A topic that was deleted before the backup is only held for earlier ones.
        let is_unknown = |id: PartitionId| old.partition(id).is_none() && !old.object_store.is_discarded(id.topic);
        for (id, (found, _)) in self.0.iter().filter(|(id, _)| is_unknown(**id)) {
            let Some(manifest) = found.as_ref().ok().filter(|manifest| manifest.has_records()) else { continue };
            let (partitions, size) = unknown.entry((&manifest.topic, id.topic)).or_default();
            (*partitions, *size) = (*partitions + 1, *size + manifest.bytes());
        }
        survey.notes.extend(unknown.into_iter().map(|((name, _), (partitions, size))| {
            let (partitions, size) = (counted(partitions, "partition"), bytes(size));
            format!("{partitions} of topic {name} with {size} in tiered storage, which the backup does not know. They are kept")
        }));
    }
}
