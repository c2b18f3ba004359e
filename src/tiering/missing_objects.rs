//! Finds the objects that a manifest names and the store lacks, as in an incomplete copy of a bucket. It downloads only pages.

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::{Entry, Manifest, Name, Walk};
use coreline_formats::ids::PartitionId;
use coreline_io::objects::ObjectError;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const REQUESTS_AT_ONCE: usize = 16;

impl Bucket {
    /// Downloads the intact pages among some entries of a manifest, unless they have expired.
    async fn pages_among(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        entries: &[Entry],
    ) -> Result<BTreeMap<Name, Vec<Entry>>, TierError> {
        let read = async |page: &Entry| match self.entries_of(id, page).await {
            Err(TierError::Corrupt(_)) => Ok(None),
            entries => entries.map(|entries| Some((page.name, entries))),
        };
        let pages = entries.iter().filter(|entry| entry.name.is_page && entry.end > manifest.held_start());
        let read: Vec<_> = stream::iter(pages).map(read).buffer_unordered(REQUESTS_AT_ONCE).try_collect().await?;
        Ok(read.into_iter().flatten().collect())
    }

    /// Returns the objects of the log that exist, and the offsets of the others.
    async fn inventory(
        &self,
        id: PartitionId,
        manifest: &Manifest,
    ) -> Result<(Vec<Entry>, Vec<Range<i64>>), TierError> {
        let (mut names, mut present, mut missing) = (BTreeSet::new(), Vec::new(), Vec::<Range<i64>>::new());
        let listings = stream::iter(self.subfolders(id).await?).map(|subfolder| self.names(id, subfolder));
        let mut listings = listings.buffer_unordered(REQUESTS_AT_ONCE);
        while let Some(listed) = listings.try_next().await? {
            names.extend(listed);
        }
        let mut pages = self.pages_among(id, manifest, &manifest.entries).await?;
        let mut walk = Walk::after(&manifest.entries, manifest.held_start());
        while let Some(entry) = walk.next_entry() {
            if entry.name.is_page {
                if let Some(entries) = pages.remove(&entry.name) {
                    pages.extend(self.pages_among(id, manifest, &entries).await?);
                    walk.descend(entries);
                    continue;
                }
            } else if names.contains(&entry.name) {
                present.push(entry);
                continue;
            }
            match missing.last_mut().filter(|last| last.end == entry.name.base) {
                Some(last) => last.end = entry.end,
                None => missing.push(entry.name.base.max(manifest.held_start())..entry.end),
            }
        }
        Ok((present, missing))
    }

    /// Returns the offsets in a manifest whose objects are missing, or whose pages are missing or corrupt.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn missing_offsets(&self, id: PartitionId, manifest: &Manifest) -> Result<Vec<Range<i64>>, TierError> {
        Ok(self.inventory(id, manifest).await?.1)
    }

    /// Takes the [missing offsets](Self::missing_offsets) out of a manifest, so that readers skip them. Only an operator who
    /// accepts their loss may decide that. Returns them.
    ///
    /// # Errors
    /// The manifest cannot be read or written.
    pub async fn skip_missing(&self, id: PartitionId) -> Result<Vec<Range<i64>>, TierError> {
        while let Some((mut manifest, version)) = self.manifest(id).await? {
            let (present, missing) = self.inventory(id, &manifest).await?;
            if missing.is_empty() {
                break;
            }
            // The next upload moves the entries to a page again.
            (manifest.entries, manifest.expired_bytes) = (present, 0);
            match self.put_manifest(id, &mut manifest, Some(version)).await {
                Err(TierError::Store(ObjectError::Conflict)) => {}
                written => return written.map(|_| missing),
            }
        }
        Ok(Vec::new())
    }
}
