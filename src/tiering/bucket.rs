//! The layout of an object store, and reads and writes of its formats.
//!
//! ```text
//! cluster                                         the id of the cluster that owns this prefix
//! owner                                           the incarnation of that cluster
//! <cluster id>/<topic id>_<partition>/manifest
//! <cluster id>/<topic id>_<partition>/manifest-<restore>      what an incarnation had when it lost the store
//! <cluster id>/<topic id>_<partition>/manifest-<restore>-<generation>     what it had when tiered storage was disabled
//! <cluster id>/<topic id>_<partition>/start                   the log start offset once more, for a rebuild
//! <cluster id>/<topic id>_<partition>/discard                 an operator gives up records that the cluster does not know
//! <cluster id>/<topic id>_<partition>/discard-set-aside       an operator gives up records that are set aside
//! <cluster id>/<topic id>_<partition>/<sequence / 1024>/<base offset>-<sequence>-<random>.data
//! <cluster id>/<topic id>_<partition>/<sequence / 1024>/<base offset>-<sequence>-<random>.page
//! ```

use crate::TierError;
use crate::encoding::Malformed;
use crate::manifest::{Entry, Manifest, Name, subfolder_of};
use crate::object_format::Block;
use crate::turns::checksum_in_pieces;
use bytes::Bytes;
use coreline_formats::cold::Order;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Version};
use std::rc::Rc;

const CLUSTER: &str = "cluster";

/// A range of an object, with the checksum that it must have unless it has one of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part {
    pub(crate) id: PartitionId,
    pub(crate) name: Name,
    pub(crate) position: u64,
    pub(crate) len: u32,
    checksum: Option<u32>,
}

impl Part {
    pub(crate) const fn index(id: PartitionId, entry: &Entry) -> Self {
        Self { id, name: entry.name, position: entry.index_at, len: entry.index_len, checksum: None }
    }

    pub(crate) const fn block(id: PartitionId, object: &Entry, block: &Block) -> Self {
        Self { id, name: object.name, position: block.position, len: block.len, checksum: Some(block.checksum) }
    }
}

/// The part of an object store that belongs to one cluster.
#[derive(Clone)]
pub struct Bucket {
    pub(crate) store: Rc<dyn ObjectStore>,
    cluster_id: Rc<str>,
    folder: Rc<str>,
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bucket").field("cluster_id", &self.cluster_id).finish_non_exhaustive()
    }
}

fn parse_folder(name: &str) -> Option<PartitionId> {
    let (topic, index) = name.split_once('_')?;
    Some(PartitionId { topic: TopicId(uuid::Uuid::try_parse(topic).ok()?), index: PartitionIndex(index.parse().ok()?) })
}

/// Returns the topic that a key or a folder belongs to.
pub(crate) fn topic_of(key: &str) -> Option<TopicId> {
    Some(parse_folder(key.split('/').nth(1)?)?.topic)
}

fn refused(message: String) -> TierError {
    ObjectError::Refused(message).into()
}

impl Bucket {
    /// Creates the view of a cluster, without a request.
    pub fn new(store: Rc<dyn ObjectStore>, cluster_id: &str) -> Self {
        // A cluster id may be any text.
        let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
        Self { store, cluster_id: cluster_id.into(), folder: cluster_id.chars().map(plain).collect::<String>().into() }
    }

    /// Returns the view of the cluster that owns the store; `None` if none does.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn of_owner(store: Rc<dyn ObjectStore>) -> Result<Option<Self>, TierError> {
        let owner = store.get(CLUSTER, None).await?;
        Ok(owner.map(|(id, _)| Self::new(store, String::from_utf8_lossy(&id).trim())))
    }

    /// Returns the id of the cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Writes the id of this cluster to a store that has none, and checks that the store enforces conditional writes.
    ///
    /// # Errors
    /// [`TierError::OtherCluster`] or [`ObjectError::Refused`] if the store must not be used; any other error if that is not known.
    pub async fn check(&self) -> Result<(), TierError> {
        let put = |condition| self.store.put(CLUSTER, vec![format!("{}\n", self.cluster_id).into()], condition);
        let mut owner = Self::of_owner(Rc::clone(&self.store)).await?;
        if owner.is_none() {
            match put(Condition::Absent).await {
                Ok(_) | Err(ObjectError::Conflict) => owner = Self::of_owner(Rc::clone(&self.store)).await?,
                Err(error) => return Err(error.into()),
            }
        }
        let owner = owner.ok_or_else(|| refused("an object that was just written cannot be read".to_owned()))?;
        self.check_id(&owner)?;
        let stale = Version { tag: Some(format!("\"{:032x}\"", 1)), generation: Some("1".to_owned()) };
        for (condition, header) in [(Condition::Absent, "If-None-Match"), (Condition::Matches(stale), "If-Match")] {
            match put(condition).await {
                Err(ObjectError::Conflict) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => return Err(refused(format!("it ignores {header}, but conditional writes are required"))),
            }
        }
        Ok(())
    }

    /// Checks that the store has no id of another cluster. Unlike [`Self::check`], it writes nothing.
    ///
    /// # Errors
    /// [`TierError::OtherCluster`]; any other error if that is not known.
    pub async fn check_read_only(&self) -> Result<(), TierError> {
        Self::of_owner(Rc::clone(&self.store)).await?.map_or(Ok(()), |owner| self.check_id(&owner))
    }

    /// Checks that the store has the id of this cluster.
    pub(crate) fn check_id(&self, found: &Self) -> Result<(), TierError> {
        let (theirs, ours) = (&found.cluster_id, &self.cluster_id);
        if theirs == ours {
            return Ok(());
        }
        let why = format!("it belongs to cluster {theirs}, and this is cluster {ours}; use another prefix");
        Err(TierError::OtherCluster(why))
    }

    pub(crate) fn folder_of(&self, id: PartitionId) -> String {
        format!("{}/{}_{}", self.folder, id.topic, id.index)
    }

    pub(crate) fn key(&self, id: PartitionId, name: impl std::fmt::Display) -> String {
        format!("{}/{name}", self.folder_of(id))
    }

    pub(crate) fn corrupt(&self, id: PartitionId, name: impl std::fmt::Display, why: Malformed) -> TierError {
        TierError::Corrupt(format!("{} in the object store is corrupt: {why}", self.key(id, name)))
    }

    /// Returns the partitions that have a folder, in order.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn partitions(&self) -> Result<Vec<PartitionId>, TierError> {
        let mut ids: Vec<_> =
            self.store.list(&self.folder).await?.iter().filter_map(|name| parse_folder(name)).collect();
        ids.order();
        Ok(ids)
    }

    /// Returns the subfolders of a partition, oldest first.
    pub(crate) async fn subfolders(&self, id: PartitionId) -> Result<Vec<u64>, TierError> {
        let mut numbers: Vec<u64> =
            self.store.list(&self.folder_of(id)).await?.iter().filter_map(|name| name.parse().ok()).collect();
        numbers.order();
        Ok(numbers)
    }

    /// Returns the objects and pages in a subfolder, whether the manifest names them or not.
    pub(crate) async fn names(&self, id: PartitionId, subfolder: u64) -> Result<Vec<Name>, TierError> {
        let listed = self.store.list(&self.key(id, subfolder)).await?;
        Ok(listed.iter().filter_map(|name| Name::parse(&format!("{subfolder}/{name}"))).collect())
    }

    /// Returns the objects from a sequence number on, without pages. A claim that fails leaves pages for any number.
    pub(crate) async fn uploads_from(&self, id: PartitionId, sequence: u64) -> Result<Vec<Name>, TierError> {
        let mut uploads = Vec::new();
        for subfolder in self.subfolders(id).await?.into_iter().filter(|n| *n >= subfolder_of(sequence)) {
            let names = self.names(id, subfolder).await?;
            uploads.extend(names.into_iter().filter(|name| !name.is_page && name.sequence >= sequence));
        }
        Ok(uploads)
    }

    /// Removes a folder that has outlived its last object, as in Azure's hierarchical namespace. Otherwise each cleanup would
    /// list it again. A store refuses that if the folder is not empty, and one without real folders has no such key.
    pub(crate) async fn remove_if_empty(&self, folder: &str) {
        let _ = self.store.delete(folder).await;
    }

    /// Returns true if the folder of a partition has an object or a page.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn has_objects(&self, id: PartitionId) -> Result<bool, TierError> {
        for subfolder in self.subfolders(id).await? {
            if !self.names(id, subfolder).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads the manifest of a partition.
    ///
    /// # Errors
    /// It cannot be read, or is corrupt.
    pub async fn manifest(&self, id: PartitionId) -> Result<Option<(Manifest, Version)>, TierError> {
        self.read_manifest(id, "manifest").await
    }

    pub(crate) async fn read_manifest(
        &self,
        id: PartitionId,
        name: &str,
    ) -> Result<Option<(Manifest, Version)>, TierError> {
        let Some((bytes, version)) = self.store.get(&self.key(id, name), None).await? else { return Ok(None) };
        let manifest = Manifest::decode(&bytes).and_then(|manifest| manifest.check_invariants().map(|()| manifest));
        Ok(Some((manifest.map_err(|why| self.corrupt(id, name, why))?, version)))
    }

    /// Replaces the manifest that has the version `before`, or creates it. `next` gets the next sequence number.
    pub(crate) async fn put_manifest(
        &self,
        id: PartitionId,
        next: &mut Manifest,
        before: Option<Version>,
    ) -> Result<Version, TierError> {
        next.sequence += 1;
        assert_eq!(next.check_invariants(), Ok(()), "{next:?}");
        let condition = before.map_or(Condition::Absent, Condition::Matches);
        Ok(self.store.put(&self.key(id, "manifest"), vec![next.encode()], condition).await?)
    }

    /// Writes an object atomically, unless it exists.
    pub(crate) async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<(), TierError> {
        match self.store.put(key, vec![bytes], Condition::Absent).await {
            Ok(_) | Err(ObjectError::Conflict) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Downloads a part of an object, and checks its size and checksum.
    pub(crate) async fn read(&self, part: Part) -> Result<Bytes, TierError> {
        self.checked(part, self.download(part).await?, &async || {}).await
    }

    /// Downloads a part of an object. Only its size is checked.
    pub(crate) async fn download(&self, part: Part) -> Result<Bytes, TierError> {
        if part.name.is_lost() {
            let (folder, base) = (self.folder_of(part.id), part.name.base);
            return Err(TierError::Corrupt(format!("{folder} in the object store has no object for offset {base}")));
        }
        let key = self.key(part.id, part.name);
        let range = part.position..part.position.saturating_add(part.len.into());
        let found = self.store.get(&key, Some(range)).await?;
        let (bytes, _) = found.ok_or_else(|| TierError::Corrupt(format!("{key} is missing from the object store")))?;
        if bytes.len() != part.len as usize {
            return Err(self.corrupt(part.id, part.name, "it is truncated"));
        }
        Ok(bytes)
    }

    /// Returns the bytes of a download if their checksum is right. Calls `pause` between the steps of that.
    pub(crate) async fn checked(&self, part: Part, bytes: Bytes, pause: &impl AsyncFn()) -> Result<Bytes, TierError> {
        // An index ends with its checksum. Checking it here keeps a corrupt download out of the cache.
        let is_intact = match part.checksum {
            Some(checksum) => checksum_in_pieces(0, &bytes, pause).await == checksum,
            None => coreline_formats::sealed::checked(&bytes).is_ok(),
        };
        if is_intact { Ok(bytes) } else { Err(self.corrupt(part.id, part.name, "a checksum does not match")) }
    }

    /// Downloads the entries of a page.
    pub(crate) async fn entries_of(&self, id: PartitionId, entry: &Entry) -> Result<Vec<Entry>, TierError> {
        entry.decode_page(&self.read(Part::index(id, entry)).await?).map_err(|why| self.corrupt(id, entry.name, why))
    }
}
