//! The object `owner`, which names the incarnation of the cluster that may write to the store and delete from it.
//!
//! The cluster id does not suffice: a cluster that is formatted again has it, and so has each restore. `proof` compares the
//! owner with what a broker knows.

use crate::TierError;
use crate::bucket::Bucket;
use crate::encoding::{Fields, Malformed, put_list, seal, unseal};
use bytes::{BufMut, Bytes};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::object_store::{CHOSEN_LOCATIONS, restore_of};
use coreline_io::objects::{Condition, ObjectError, Version};
use std::fmt;
use std::str::FromStr;

const KEY: &str = "owner";
const MAGIC: &[u8; 4] = b"CTO1";

/// One life of a cluster, from its formatting or its restore on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Incarnation {
    /// See [`lineage`](coreline_cluster::controller::object_store::ObjectStoreImage::lineage).
    pub lineage: Option<u64>,
    /// The number of the restore that has made it; 0 if it was formatted.
    pub restore: u32,
}

impl Incarnation {
    /// Returns the incarnation that has these metadata.
    pub const fn of(image: &ClusterImage) -> Self {
        Self { lineage: image.object_store.lineage, restore: restore_of(image.index) }
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.lineage.unwrap_or(0));
        out.put_u32(self.restore);
    }

    fn get(fields: &mut Fields<'_>) -> Result<Self, Malformed> {
        Ok(Self { lineage: Some(fields.u64()?).filter(|lineage| *lineage != 0), restore: fields.u32()? })
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.lineage.unwrap_or(0), self.restore)
    }
}

impl FromStr for Incarnation {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (lineage, restore) = text.split_once('-').filter(|(lineage, _)| lineage.len() == 16)?;
            let lineage = Some(u64::from_str_radix(lineage, 16).ok()?).filter(|lineage| *lineage != 0);
            Some(Self { lineage, restore: restore.parse().ok()? })
        };
        parse().ok_or("expected 16 hexadecimal digits, a hyphen and a number, as `coreline status` prints them")
    }
}

/// See the comment at the top of this file. Invariant: `incarnation.restore ≤ last_restore`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    /// The owner.
    pub incarnation: Incarnation,
    /// The incarnation that it has taken the store from.
    pub previous: Option<Incarnation>,
    /// See [`location`](coreline_cluster::controller::object_store::ObjectStoreImage::location).
    pub(crate) location: u64,
    /// The highest number of a restore that has owned the store.
    pub(crate) last_restore: u32,
    /// The metadata index that the backup had when an operator gave the store to this owner.
    pub(crate) superseded_index: u64,
}

impl Owner {
    pub(crate) fn encode(&self) -> Bytes {
        assert!(self.incarnation.restore <= self.last_restore, "{self:?}");
        seal(MAGIC, |out| {
            self.incarnation.put(out);
            put_list(out, self.previous.as_slice(), Incarnation::put);
            out.put_u64(self.location);
            out.put_u32(self.last_restore);
            out.put_u64(self.superseded_index);
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut fields = unseal(MAGIC, bytes)?;
        let owner = Self {
            incarnation: Incarnation::get(&mut fields)?,
            previous: fields.list(Incarnation::get)?.pop(),
            location: fields.u64()?,
            last_restore: fields.u32()?,
            superseded_index: fields.u64()?,
        };
        let is_valid = owner.incarnation.restore <= owner.last_restore && owner.location != 0;
        if is_valid { Ok(owner) } else { Err("its numbers contradict each other") }
    }

    /// Returns the owner after an operator has given the store to `next`.
    fn followed_by(self, next: Incarnation, now_ms: i64) -> Self {
        Self {
            incarnation: next,
            previous: if next == self.incarnation { self.previous } else { Some(self.incarnation) },
            location: (CHOSEN_LOCATIONS | now_ms.unsigned_abs()).max(self.location.saturating_add(1)),
            last_restore: self.last_restore.max(next.restore),
            superseded_index: 0,
        }
    }
}

impl Bucket {
    /// Reads the owner; `None` if there is none, as in a store that only release b1b18319 has used.
    ///
    /// # Errors
    /// It cannot be read, or is corrupt.
    pub async fn owner(&self) -> Result<Option<(Owner, Version)>, TierError> {
        let Some((bytes, version)) = self.store.get(KEY, None).await? else { return Ok(None) };
        let corrupt = |why| {
            TierError::Corrupt(format!(
                "{KEY} in the object store is corrupt: {why}. Delete it, and run `coreline tier take-over`"
            ))
        };
        Ok(Some((Owner::decode(&bytes).map_err(corrupt)?, version)))
    }

    /// Replaces the owner that has the version `before`, or creates it. Returns false if another writer was faster.
    pub(crate) async fn put_owner(&self, owner: &Owner, before: Option<Version>) -> Result<bool, TierError> {
        match self.store.put(KEY, vec![owner.encode()], before.map_or(Condition::Absent, Condition::Matches)).await {
            Err(ObjectError::Conflict) => Ok(false),
            written => Ok(written.map(|_| true)?),
        }
    }

    /// Gives the store to an incarnation, whose leaders then return to the manifests that they last had. `backup_index` is
    /// the metadata index in the head of the backup, or 0. Returns the new owner.
    ///
    /// # Errors
    /// The change may or may not have happened.
    pub async fn take_over(&self, next: Incarnation, backup_index: u64, now_ms: i64) -> Result<Owner, TierError> {
        self.check().await?;
        loop {
            let (stored, version) = self.owner().await?.unzip();
            let mut owner = stored.unwrap_or(Owner { incarnation: next, ..Owner::default() }).followed_by(next, now_ms);
            owner.last_restore = owner.last_restore.max(restore_of(backup_index));
            owner.superseded_index = backup_index;
            if self.put_owner(&owner, version).await? {
                return Ok(owner);
            }
        }
    }

    /// Returns a metadata index of the last restore that has owned the store. The next one must begin 2^32 or more above it.
    ///
    /// # Errors
    /// As [`Self::owner`].
    pub async fn last_restore_index(&self) -> Result<u64, TierError> {
        Ok(self.owner().await?.map_or(0, |(owner, _)| u64::from(owner.last_restore) << 32))
    }

    /// Gives the store to a cluster that is being restored, unless another of its nodes has done so. Returns the owner.
    ///
    /// # Errors
    /// The store was taken from this restore, or a request has failed.
    pub async fn take_for_restore(&self, new: Incarnation, now_ms: i64) -> Result<Owner, TierError> {
        let old = Incarnation { restore: new.restore.checked_sub(1).expect("a restore has a number"), ..new };
        loop {
            let (stored, version) = self.owner().await?.unzip();
            let before = stored.unwrap_or(Owner { incarnation: old, ..Owner::default() });
            if before.incarnation.restore == new.restore {
                return Ok(before);
            }
            if before.last_restore >= new.restore {
                return Err(TierError::Blocked {
                    cause: format!("incarnation {} has taken the object store from this restore", before.incarnation),
                    next_step: format!("to continue the restore, stop that cluster, and {}", take_over_by(new)),
                });
            }
            let owner = before.followed_by(new, now_ms);
            if self.put_owner(&owner, version).await? {
                return Ok(owner);
            }
        }
    }
}

/// Returns the advice to give the store to an incarnation.
pub(crate) fn take_over_by(incarnation: Incarnation) -> String {
    format!("run `coreline tier take-over --config server.properties --incarnation {incarnation}`")
}
