//! Downloads all objects of a partition, and checks them against its manifest.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::manifest::{Entry, Manifest, Walk};
use crate::object_format::{decode_index, select};
use crate::orphaned_objects::survey;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::batch;

/// What [`verify`] has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The objects that are intact.
    pub objects: u64,
    /// The size of their batches.
    pub bytes: u64,
    /// Objects that the manifest does not name. The partition's leader deletes them.
    pub orphans: u64,
    /// What is missing or corrupt.
    pub problems: Vec<String>,
}

/// Checks the objects that a manifest names. Objects that retention deletes meanwhile are not reported.
///
/// # Errors
/// The object store cannot be read.
pub async fn verify(bucket: &Bucket, id: PartitionId, manifest: &Manifest) -> Result<Verified, TierError> {
    let (mut verified, mut problems) = (Verified::default(), Vec::new());
    let mut note = |entry: &Entry, error| match error {
        TierError::Corrupt(problem) => {
            problems.push((entry.end, problem));
            Ok(())
        }
        other => Err(other),
    };
    let mut walk = Walk::after(&manifest.entries, manifest.start);
    while let Some(entry) = walk.next_entry() {
        let checked = if entry.name.is_page {
            bucket.entries_of(id, &entry).await.map(|entries| walk.descend(entries))
        } else {
            let count = |bytes| (verified.objects, verified.bytes) = (verified.objects + 1, verified.bytes + bytes);
            verify_object(bucket, id, &entry).await.map(count)
        };
        checked.or_else(|error| note(&entry, error))?;
    }
    let Some((now, _)) = bucket.manifest(id).await?.filter(|(now, _)| now.closed_ms.is_none()) else {
        return Ok(verified);
    };
    verified.problems =
        problems.into_iter().filter(|(end, _)| *end > now.held_start()).map(|(_, problem)| problem).collect();
    if verified.problems.is_empty() {
        for subfolder in bucket.subfolders(id).await? {
            verified.orphans += survey(bucket, id, &now, subfolder).await?.orphans.len() as u64;
        }
    }
    Ok(verified)
}

async fn verify_object(bucket: &Bucket, id: PartitionId, object: &Entry) -> Result<u64, TierError> {
    let corrupt = |why| bucket.corrupt(id, object.name, why);
    let (mut offset, mut bytes) = (object.name.base, 0);
    for block in decode_index(object, &bucket.read(Part::index(id, object)).await?).map_err(corrupt)? {
        let stored = bucket.read(Part::block(id, object, &block)).await?;
        let records = select(&stored, (offset, block.end), usize::MAX, true).map_err(corrupt)?.records;
        for found in batch::batches(&records) {
            let is_intact = found.is_ok_and(|(header, range)| batch::check_crc(&header, &records[range]).is_ok());
            if !is_intact {
                return Err(corrupt("a batch has a wrong checksum"));
            }
        }
        (offset, bytes) = (block.end, bytes + records.len() as u64);
    }
    if offset == object.end { Ok(bytes) } else { Err(corrupt("it ends before the offset in the manifest")) }
}
