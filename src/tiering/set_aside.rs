//! Lists, reads and discards the records that are set aside.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::manifest::{Entry, Manifest, Walk};
use crate::object_format::{Batches, decode_index, select};
use coreline_formats::ids::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The name of a request to discard. It has a line for each entry, so it does not apply to what is set aside later.
pub(crate) const DISCARD_SET_ASIDE: &str = "discard-set-aside";

fn line_of(entry: &Entry) -> String {
    format!("{} {}\n", entry.name, entry.end)
}

/// An object with records that are set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// The offsets that those records had. Earlier records of the object are still part of the log.
    pub offsets: Range<i64>,
    /// The time from which `retention.ms` counts.
    pub newest_ms: i64,
    entry: Entry,
}

impl SetAside {
    /// Returns the name of the object within the folder of its partition.
    #[must_use]
    pub fn name(&self) -> String {
        self.entry.name.to_string()
    }
}

impl Bucket {
    /// Asks the leader to delete what this manifest has set aside, once no kept backup needs it.
    ///
    /// # Errors
    /// The store cannot be written.
    pub async fn discard_set_aside(&self, id: PartitionId, manifest: &Manifest) -> Result<(), TierError> {
        let (key, lines) = (self.key(id, DISCARD_SET_ASIDE), String::from_iter(manifest.set_aside.iter().map(line_of)));
        self.withdraw_discard(id).await?;
        self.put_if_absent(&key, lines.into()).await
    }

    /// Withdraws that request. A restore may make its records live again, and a later one may set the same entries aside.
    pub(crate) async fn withdraw_discard(&self, id: PartitionId) -> Result<(), TierError> {
        Ok(self.store.delete(&self.key(id, DISCARD_SET_ASIDE)).await?)
    }

    /// Drops the entries that an operator has discarded. If the request cannot be read, they stay until the next round.
    pub(crate) async fn drop_discarded(&self, id: PartitionId, set_aside: &mut Vec<Entry>) {
        if !set_aside.is_empty()
            && let Ok(Some((request, _))) = self.store.get(&self.key(id, DISCARD_SET_ASIDE), None).await
        {
            let lines: BTreeSet<&[u8]> = request.split_inclusive(|byte| *byte == b'\n').collect();
            set_aside.retain(|entry| !lines.contains(line_of(entry).as_bytes()));
        }
    }

    /// Returns the objects that a manifest has set aside, in the order of their uploads.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn set_aside(&self, id: PartitionId, manifest: &Manifest) -> Result<Vec<SetAside>, TierError> {
        let (mut objects, mut walk) = (BTreeMap::new(), Walk::after(&manifest.set_aside, i64::MIN));
        while let Some(entry) = walk.next_entry() {
            if entry.name.is_page {
                match self.entries_of(id, &entry).await {
                    Ok(entries) => walk.descend(entries),
                    // It has expired before the page above it was set aside.
                    Err(TierError::Corrupt(_)) if entry.end <= manifest.start => {}
                    Err(error) => return Err(error),
                }
            } else {
                // An object that was cut twice is there twice.
                let known: &mut Entry = objects.entry((entry.name.sequence, entry.name)).or_insert(entry);
                known.end = known.end.max(entry.end);
            }
        }
        // A page may be set aside with objects that are still part of the log.
        let lowest = objects.values().map(|entry| entry.name.base).min().unwrap_or(i64::MAX);
        let (mut in_log, mut walk) =
            (BTreeMap::new(), Walk::after(&manifest.entries, lowest.max(manifest.held_start())));
        let highest = objects.values().map(|entry| entry.end).max().unwrap_or(i64::MIN);
        while let Some(entry) = walk.next_entry().filter(|entry| entry.name.base < highest) {
            if entry.name.is_page {
                walk.descend(self.entries_of(id, &entry).await?);
            } else {
                in_log.insert(entry.name, entry.end);
            }
        }
        let describe = |entry: Entry| {
            let offsets = in_log.get(&entry.name).copied().unwrap_or(entry.name.base)..entry.end;
            (!offsets.is_empty()).then_some(SetAside { offsets, newest_ms: entry.newest_ms, entry })
        };
        Ok(objects.into_values().filter_map(describe).collect())
    }

    /// Downloads the batches of an object that are set aside. The first may begin before its offsets.
    ///
    /// # Errors
    /// The object cannot be read, is missing, or is corrupt.
    pub async fn read_set_aside(&self, id: PartitionId, aside: &SetAside) -> Result<Vec<Batches>, TierError> {
        let (SetAside { entry, offsets, .. }, mut found) = (aside, Vec::new());
        let corrupt = |why| self.corrupt(id, entry.name, why);
        if entry.index_len == 0 {
            return Err(corrupt("it has no intact index"));
        }
        let blocks = decode_index(entry, &self.read(Part::index(id, entry)).await?).map_err(corrupt)?;
        for block in blocks.iter().filter(|block| block.end > offsets.start) {
            let bytes = self.read(Part::block(id, entry, block)).await?;
            found.push(select(&bytes, (offsets.start, block.end), usize::MAX, true).map_err(corrupt)?);
        }
        Ok(found)
    }
}
