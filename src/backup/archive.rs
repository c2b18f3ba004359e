//! Reads and writes the objects of backups.
//!
//! ```text
//! backup/head                            names the indexes of the last complete backup, a later partial one, and the kept ones
//! backup/<attempt>-<random>              an index from below level 2 of coreline.format.version, or a chunk from below level 1
//! backup/<attempt>/<attempt>-<random>    an index, a chunk or a pack
//! ```
//! Besides the head, only a pack ever changes: a purge overwrites chunks in it with zeros.

use crate::error::BackupError;
use crate::format::{Backup, Chunk, Head, INDEX, Name, PACKS_FROM, seal, unseal};
use crate::unused_objects::OLDER_SUBFOLDERS_MAX;
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Version};
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

const FOLDER: &str = "backup";
const HEAD_KEY: &str = "backup/head";
/// S3, GCS and their like return this many names for one request.
const NAMES_IN_A_LISTING: usize = 1000;
const LISTINGS_AT_ONCE: usize = 32;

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

fn corrupt(key: &str, why: &str) -> Error {
    failure!("{key} in the object store is corrupt: {why}")
}

/// Returns a chunk from the bytes of its object that begin at the position `from`, if it is intact.
pub(crate) fn checked<'a>(chunk: &Chunk, bytes: &'a [u8], from: u64) -> Result<&'a [u8], Error> {
    let index = |position: u64| usize::try_from(position.checked_sub(from)?).ok();
    let found = index(chunk.span().start).zip(index(chunk.span().end)).and_then(|(start, end)| bytes.get(start..end));
    let is_whole = chunk.name.is_pack() || bytes.len() as u64 == chunk.bytes;
    let intact = found.filter(|found| is_whole && crc32c::crc32c(found) == chunk.checksum);
    intact.ok_or_else(|| corrupt(&key(chunk.name), "its checksum does not match"))
}

impl Archive {
    /// Creates the view, without a request.
    pub fn new(store: Rc<dyn ObjectStore>) -> Self {
        Self(store)
    }

    /// Returns the message for an object that does not exist.
    pub fn missing(name: Name) -> String {
        format!("{} is missing from the object store", key(name))
    }

    /// Reads the head; `None` if no cluster has begun a backup.
    ///
    /// # Errors
    /// It cannot be read, or is corrupt.
    pub async fn head(&self) -> Result<Option<(Head, Version)>, BackupError> {
        let Some((bytes, version)) = self.0.get(HEAD_KEY, None).await? else { return Ok(None) };
        Ok(Some((Head::decode(&bytes).map_err(|why| corrupt(HEAD_KEY, why))?, version)))
    }

    /// Replaces the head that has the version `before`, or creates it. Returns `None` if another writer was faster.
    ///
    /// # Errors
    /// The write may or may not have happened.
    pub async fn put_head(&self, head: &Head, before: Option<Version>) -> Result<Option<Version>, BackupError> {
        let condition = before.map_or(Condition::Absent, Condition::Matches);
        match self.0.put(HEAD_KEY, vec![head.encode()], condition).await {
            Err(ObjectError::Conflict) => Ok(None),
            written => Ok(Some(written?)),
        }
    }

    /// Reads an object. Of a pack, it reads only the `span`, if there is one.
    pub(crate) async fn get(&self, name: Name, span: Option<Range<u64>>) -> Result<Result<Bytes, Error>, BackupError> {
        let found = self.0.get(&key(name), span.filter(|_| name.is_pack())).await?;
        Ok(found.map(|(bytes, _)| bytes).ok_or_else(|| Self::missing(name).into()))
    }

    /// Reads an object that is to be [replaced](Self::replace).
    pub(crate) async fn get_with_version(&self, name: Name) -> Result<Option<(Bytes, Version)>, BackupError> {
        Ok(self.0.get(&key(name), None).await?)
    }

    /// Atomically replaces the object that has the version `before`, or creates it.
    pub(crate) async fn replace(&self, name: Name, bytes: Bytes, before: Option<Version>) -> Result<(), BackupError> {
        Ok(self.0.put(&key(name), vec![bytes], before.map_or(Condition::Absent, Condition::Matches)).await.map(drop)?)
    }

    /// Reads an index.
    ///
    /// # Errors
    /// See [`Archive`].
    pub async fn backup(&self, index: Name) -> Result<Result<Backup, Error>, BackupError> {
        Ok(self
            .get(index, None)
            .await?
            .and_then(|bytes| unseal(INDEX, &bytes).map_err(|why| corrupt(&key(index), why))))
    }

    /// Reads a chunk, and checks its checksum.
    ///
    /// # Errors
    /// See [`Archive`].
    pub async fn chunk(&self, chunk: &Chunk) -> Result<Result<Bytes, Error>, BackupError> {
        let read = self.get(chunk.name, Some(chunk.span())).await?;
        Ok(read.and_then(|bytes| Ok(bytes.slice_ref(checked(chunk, &bytes, chunk.position)?))))
    }

    /// Returns the names of all indexes, chunks and packs.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn names(&self) -> Result<BTreeSet<Name>, BackupError> {
        let (mut names, subfolders) = self.list(None).await?;
        let mut listings =
            stream::iter(subfolders).map(|subfolder| self.list(Some(subfolder))).buffer_unordered(LISTINGS_AT_ONCE);
        while let Some(listing) = listings.next().await {
            names.extend(listing?.0);
        }
        Ok(names)
    }

    /// Returns the objects and the subfolders directly in `backup/`, or in one of its subfolders.
    pub(crate) async fn list(&self, subfolder: Option<u64>) -> Result<(BTreeSet<Name>, BTreeSet<u64>), BackupError> {
        let listed = self.0.list(&folder(subfolder)).await?;
        let names = listed.iter().filter_map(|name| Name::parse(name)).filter(|name| name.subfolder() == subfolder);
        Ok((names.gather(), listed.iter().filter_map(|name| name.parse::<u64>().ok()).gather()))
    }

    /// Removes a subfolder that has outlived its last object, as in Azure's hierarchical namespace. Otherwise it would be listed
    /// for ever. A store refuses that if the subfolder is not empty, and one without real folders has no such key.
    pub(crate) async fn remove_if_empty(&self, subfolder: u64) {
        let _ = self.0.delete(&folder(Some(subfolder))).await;
    }

    /// Estimates the requests with which one backup lists a store that has these objects.
    pub fn listings_of_a_backup(names: &BTreeSet<Name>) -> usize {
        if names.last().is_some_and(|name| name.attempt >= PACKS_FROM) {
            // The newest subfolder, and at times another folder.
            return 2;
        }
        let mut sizes = BTreeMap::<_, usize>::new();
        names.iter().for_each(|name| *sizes.entry(name.subfolder()).or_default() += 1);
        let top = sizes.remove(&None).unwrap_or(1).div_ceil(NAMES_IN_A_LISTING);
        let mean = (sizes.values().sum::<usize>() / sizes.len().max(1)).div_ceil(NAMES_IN_A_LISTING);
        top + mean * sizes.len().min(if mean > 1 { 2 } else { 1 + OLDER_SUBFOLDERS_MAX })
    }

    /// Checks chunks of one object, and copies them to another store. The other chunks of a pack are left out.
    ///
    /// # Errors
    /// See [`Archive`].
    pub async fn copy_chunks(&self, to: &Self, chunks: &[Chunk]) -> Result<Result<(), Error>, BackupError> {
        let Some(chunk) = chunks.first() else { return Ok(Ok(())) };
        if chunk.name.is_pack() {
            return self.copy_from_pack(to, chunk.name, chunks).await;
        }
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
