//! Reads and writes the objects of backups.
//!
//! ```text
//! backup/head                            names the indexes of the last complete backup, a later partial one, and the kept ones
//! backup/<attempt>-<random>              an index, or a chunk from below level 1 of coreline.format.version; immutable
//! backup/<attempt>/<attempt>-<random>    a chunk; immutable
//! ```

use crate::error::BackupError;
use crate::format::{Backup, Chunk, HEAD, Head, INDEX, Name, seal, unseal};
use crate::unused_objects::OLDER_SUBFOLDERS_MAX;
use bytes::Bytes;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Version};
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const FOLDER: &str = "backup";
const HEAD_KEY: &str = "backup/head";
/// S3, GCS and their like return this many names for one request.
const NAMES_IN_A_LISTING: usize = 1000;

/// The backups in an object store. The outer error of a read is a failed request, the inner one a missing or corrupt object.
#[derive(Clone)]
pub struct Archive(Rc<dyn ObjectStore>);

impl std::fmt::Debug for Archive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Archive").finish_non_exhaustive()
    }
}

fn folder(subfolder: Option<u64>) -> String {
    subfolder.map_or_else(|| FOLDER.to_owned(), |subfolder| format!("{FOLDER}/{subfolder}"))
}

fn key(name: Name) -> String {
    format!("{}/{name}", folder(name.subfolder()))
}

fn corrupt(key: &str, why: &str) -> String {
    format!("{key} in the object store is corrupt: {why}")
}

impl Archive {
    /// Creates the view, without a request.
    pub fn new(store: Rc<dyn ObjectStore>) -> Self {
        Self(store)
    }

    /// Returns the message for an object that does not exist.
    #[must_use]
    pub fn missing(name: Name) -> String {
        format!("{} is missing from the object store", key(name))
    }

    /// Reads the head; `None` if no cluster has begun a backup.
    ///
    /// # Errors
    /// It cannot be read, or is corrupt.
    pub async fn head(&self) -> Result<Option<(Head, Version)>, BackupError> {
        let Some((bytes, version)) = self.0.get(HEAD_KEY, None).await? else { return Ok(None) };
        Ok(Some((unseal(HEAD, &bytes).map_err(|why| corrupt(HEAD_KEY, why))?, version)))
    }

    /// Replaces the head that has the version `before`, or creates it. Returns `None` if another writer was faster.
    ///
    /// # Errors
    /// The write may or may not have happened.
    pub async fn put_head(&self, head: &Head, before: Option<Version>) -> Result<Option<Version>, BackupError> {
        let condition = before.map_or(Condition::Absent, Condition::Matches);
        match self.0.put(HEAD_KEY, vec![seal(HEAD, head)], condition).await {
            Err(ObjectError::Conflict) => Ok(None),
            written => Ok(Some(written?)),
        }
    }

    async fn get(&self, name: Name) -> Result<Result<Bytes, String>, BackupError> {
        let found = self.0.get(&key(name), None).await?;
        Ok(found.map(|(bytes, _)| bytes).ok_or_else(|| Self::missing(name)))
    }

    /// Reads an index.
    ///
    /// # Errors
    /// See [`Archive`].
    pub async fn backup(&self, index: Name) -> Result<Result<Backup, String>, BackupError> {
        Ok(self.get(index).await?.and_then(|bytes| unseal(INDEX, &bytes).map_err(|why| corrupt(&key(index), why))))
    }

    /// Reads a chunk, and checks its checksum.
    ///
    /// # Errors
    /// See [`Archive`].
    pub async fn chunk(&self, chunk: &Chunk) -> Result<Result<Bytes, String>, BackupError> {
        Ok(self.get(chunk.name).await?.and_then(|bytes| {
            let is_intact = bytes.len() as u64 == chunk.bytes && crc32c::crc32c(&bytes) == chunk.checksum;
            if is_intact { Ok(bytes) } else { Err(corrupt(&key(chunk.name), "its checksum does not match")) }
        }))
    }

    /// Returns the names of all indexes and chunks.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn names(&self) -> Result<BTreeSet<Name>, BackupError> {
        let (mut names, subfolders) = self.list(None).await?;
        let mut listings = stream::iter(subfolders).map(|subfolder| self.list(Some(subfolder))).buffered(8);
        while let Some(listing) = listings.next().await {
            names.extend(listing?.0);
        }
        Ok(names)
    }

    /// Returns the objects and the subfolders directly in `backup/`, or in one of its subfolders.
    pub(crate) async fn list(&self, subfolder: Option<u64>) -> Result<(BTreeSet<Name>, BTreeSet<u64>), BackupError> {
        let listed = self.0.list(&folder(subfolder)).await?;
        let names = listed.iter().filter_map(|name| Name::parse(name)).filter(|name| name.subfolder() == subfolder);
        Ok((names.collect(), listed.iter().filter_map(|name| name.parse().ok()).collect()))
    }

    /// Estimates the requests with which one backup lists a store that has these objects.
    #[must_use]
    pub fn listings_of_a_backup(names: &BTreeSet<Name>) -> usize {
        let mut sizes = BTreeMap::<_, usize>::new();
        names.iter().for_each(|name| *sizes.entry(name.subfolder()).or_default() += 1);
        let top = sizes.remove(&None).unwrap_or(1).div_ceil(NAMES_IN_A_LISTING);
        let mean = (sizes.values().sum::<usize>() / sizes.len().max(1)).div_ceil(NAMES_IN_A_LISTING);
        top + mean * sizes.len().min(if mean > 1 { 2 } else { 1 + OLDER_SUBFOLDERS_MAX })
    }

    /// Checks a chunk, and copies it to another store.
    ///
    /// # Errors
    /// See [`Archive`].
    pub async fn copy_chunk(&self, to: &Self, chunk: &Chunk) -> Result<Result<(), String>, BackupError> {
        match self.chunk(chunk).await? {
            Ok(bytes) => to.put_whole(chunk.name, bytes).await.map(Ok),
            Err(why) => Ok(Err(why)),
        }
    }

    /// Writes the index of a backup that was read from another store.
    ///
    /// # Errors
    /// The write may or may not have happened.
    pub async fn put_index(&self, index: Name, backup: &Backup) -> Result<(), BackupError> {
        self.put_whole(index, seal(INDEX, backup)).await
    }

    /// The write is atomic, so an export that is resumed can trust each object that it finds.
    async fn put_whole(&self, name: Name, bytes: Bytes) -> Result<(), BackupError> {
        match self.0.put(&key(name), vec![bytes], Condition::Absent).await {
            Ok(_) | Err(ObjectError::Conflict) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn put(&self, name: Name, parts: Vec<Bytes>) -> Result<(), BackupError> {
        Ok(self.0.put(&key(name), parts, Condition::Unique).await.map(drop)?)
    }

    pub(crate) async fn delete(&self, name: Name) -> Result<(), BackupError> {
        Ok(self.0.delete(&key(name)).await?)
    }
}
