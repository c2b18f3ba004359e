//! Reads and writes the objects of backups.
//!
//! ```text
//! backup/head                  names the index of the last complete backup, and that of a later partial one
//! backup/<attempt>-<random>    an index or a chunk; immutable
//! ```

use crate::error::BackupError;
use crate::format::{Backup, Chunk, HEAD, Head, INDEX, Name, seal, unseal};
use bytes::Bytes;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Version};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;

const FOLDER: &str = "backup";

/// The backups in an object store. The outer error of a read is a failed request, the inner one a missing or corrupt object.
#[derive(Clone)]
pub struct Archive(Rc<dyn ObjectStore>);

impl std::fmt::Debug for Archive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Archive").finish_non_exhaustive()
    }
}

fn key(name: impl Display) -> String {
    format!("{FOLDER}/{name}")
}

fn corrupt(name: impl Display, why: &str) -> String {
    format!("{} in the object store is corrupt: {why}", key(name))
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
        let Some((bytes, version)) = self.0.get(&key("head"), None).await? else { return Ok(None) };
        Ok(Some((unseal(HEAD, &bytes).map_err(|why| corrupt("head", why))?, version)))
    }

    /// Replaces the head that has the version `before`, or creates it. Returns `None` if another writer was faster.
    ///
    /// # Errors
    /// The write may or may not have happened.
    pub async fn put_head(&self, head: &Head, before: Option<Version>) -> Result<Option<Version>, BackupError> {
        let condition = before.map_or(Condition::Absent, Condition::Matches);
        match self.0.put(&key("head"), vec![seal(HEAD, head)], condition).await {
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
        Ok(self.get(index).await?.and_then(|bytes| unseal(INDEX, &bytes).map_err(|why| corrupt(index, why))))
    }

    /// Reads a chunk, and checks its checksum.
    ///
    /// # Errors
    /// See [`Archive`].
    pub async fn chunk(&self, chunk: &Chunk) -> Result<Result<Bytes, String>, BackupError> {
        Ok(self.get(chunk.name).await?.and_then(|bytes| {
            let is_intact = bytes.len() as u64 == chunk.bytes && crc32c::crc32c(&bytes) == chunk.checksum;
            if is_intact { Ok(bytes) } else { Err(corrupt(chunk.name, "its checksum does not match")) }
        }))
    }

    /// Returns the names of all indexes and chunks.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn names(&self) -> Result<BTreeSet<Name>, BackupError> {
        Ok(self.0.list(FOLDER).await?.iter().filter_map(|name| Name::parse(name)).collect())
    }

    pub(crate) async fn put(&self, name: Name, parts: Vec<Bytes>) -> Result<(), BackupError> {
        Ok(self.0.put(&key(name), parts, Condition::Unique).await.map(drop)?)
    }

    pub(crate) async fn delete(&self, name: Name) -> Result<(), BackupError> {
        Ok(self.0.delete(&key(name)).await?)
    }
}
