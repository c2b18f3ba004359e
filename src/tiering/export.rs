//! Copies what one backup needs of tiered storage to another object store.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::manifest::{Entry, Manifest, Name, Walk};
use crate::object_format::split_object;
use bytes::Bytes;
use coreline_formats::ids::PartitionId;
use coreline_io::objects::ObjectError;
use std::collections::BTreeSet;
use std::ops::Range;

/// An object or a page of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Object(PartitionId, Entry);

impl Object {
    /// Returns its size.
    pub fn bytes(&self) -> u64 {
        self.1.index_at.saturating_add(self.1.index_len.into())
    }
}

impl Manifest {
    /// Reduces the manifest to these offsets, as far as it has or holds them.
    pub fn reduce_to(&mut self, offsets: &Range<i64>) {
        self.revive(offsets.start);
        if offsets.end < self.end {
            self.cut_at(offsets.end);
        }
        self.expire(offsets.start.min(self.end), i64::MAX);
        self.set_aside.clear();
    }
}

impl Bucket {
    /// Returns the objects and pages of a manifest's log that the store `to` lacks.
    ///
    /// # Errors
    /// A store cannot be read, or a page is missing or corrupt.
    pub async fn lacking_in(&self, to: &Self, id: PartitionId, manifest: &Manifest) -> Result<Vec<Object>, TierError> {
        let (mut present, mut lacking) = (BTreeSet::<Name>::new(), Vec::new());
        for subfolder in to.subfolders(id).await? {
            present.extend(to.names(id, subfolder).await?);
        }
        let mut walk = Walk::after(&manifest.entries, manifest.start);
        while let Some(entry) = walk.next_entry() {
            if entry.name.is_page {
                walk.descend(self.entries_of(id, &entry).await?);
            }
            lacking.extend((!present.contains(&entry.name)).then_some(Object(id, entry)));
        }
        Ok(lacking)
    }

    /// Checks an object, and copies it. The write is atomic, so an interrupted export leaves no part of it.
    ///
    /// # Errors
    /// It is missing or corrupt, or a request has failed.
    pub async fn copy_to(&self, to: &Self, Object(id, entry): Object) -> Result<(), TierError> {
        let bytes = match entry.name.is_page {
            true => self.read(Part::index(id, &entry)).await?,
            false => self.whole_object(id, entry.name).await?,
        };
        to.put_if_absent(&to.key(id, entry.name), bytes).await
    }

    async fn whole_object(&self, id: PartitionId, name: Name) -> Result<Bytes, TierError> {
        let key = self.key(id, name);
        let missing = || TierError::Corrupt(format!("{key} is missing from the object store"));
        let (bytes, _) = self.store.get(&key, None).await?.ok_or_else(missing)?;
        let (blocks, _) = split_object(name, &bytes).map_err(|why| self.corrupt(id, name, why))?;
        let is_intact = blocks.iter().all(|(block, checksum)| crc32c::crc32c(block) == *checksum);
        if is_intact { Ok(bytes) } else { Err(self.corrupt(id, name, "a checksum does not match")) }
    }

    /// Writes the manifest of an export, or replaces that of an earlier one.
    ///
    /// # Errors
    /// The write may or may not have happened.
    pub async fn put_exported(&self, id: PartitionId, manifest: &Manifest) -> Result<(), TierError> {
        let before = self.store.get(&self.key(id, "manifest"), None).await?.map(|(_, version)| version);
        self.put_manifest(id, &mut manifest.clone(), before).await.map(drop)
    }

    /// Gives the store `to` the cluster id and the owner of this one.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub async fn copy_owner_to(&self, to: &Self) -> Result<(), TierError> {
        to.check().await?;
        let Some((owner, _)) = self.owner().await? else { return Ok(()) };
        let before = to.owner().await?.map(|(_, version)| version);
        if to.put_owner(&owner, before).await? { Ok(()) } else { Err(ObjectError::Conflict.into()) }
    }
}
