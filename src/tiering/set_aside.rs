//! Lists, reads and discards the records that are set aside.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::manifest::{Entry, Manifest, Name, Walk};
use crate::manifest_rewind::Origin;
use crate::object_format::{Batches, decode_index, select};
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_io::objects::{Condition, ObjectError};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The name of a request to discard. It has a line for each entry, so it does not apply to what is set aside later.
pub(crate) const DISCARD_SET_ASIDE: &str = "discard-set-aside";
/// The name of the list of objects that a restore has set aside, although it brings some of their records back from the backup.
/// Each line has the name of an object, and the offset after those records. The last line for an object applies.
pub(crate) const RESTORED: &str = "restored";

pub(crate) fn parse_restored(list: &[u8]) -> BTreeMap<Name, i64> {
    let parse = |line: &str| line.split_once(' ').and_then(|(name, end)| Name::parse(name).zip(end.parse().ok()));
    String::from_utf8_lossy(list).lines().filter_map(parse).collect()
}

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

    /// Notes that a restore gets these `offsets` from the chunks of a backup, in which the partition had the leader `epoch`. If they
    /// were uploaded after the backup, the [rewind](Self::rewind) to `metadata_index` that follows sets them aside, but they are
    /// not to be produced again.
    ///
    /// # Errors
    /// The store cannot be read or written.
    pub async fn note_restored(
        &self,
        id: PartitionId,
        origin: Origin,
        (offsets, epoch): (Range<i64>, LeaderEpoch),
        metadata_index: u64,
    ) -> Result<(), TierError> {
        let stored = self.manifest(id).await?.filter(|(stored, _)| stored.metadata_index < metadata_index);
        let Some((stored, _)) = stored else { return Ok(()) };
        let manifest = self.manifest_of_backup(id, stored, origin).await?;
        // After an unclean election, a later leader has other records at those offsets.
        let replaced =
            manifest.all_epochs().entries().iter().find(|began| began.epoch > epoch).map(|began| began.start.0);
        let end = replaced.map_or(offsets.end, |replaced| replaced.min(offsets.end));
        let (mut lines, mut walk) = (String::new(), Walk::after(&manifest.entries, offsets.start));
        while let Some(entry) = walk.next_entry().filter(|entry| entry.name.base < end) {
            if !entry.name.is_page {
                lines += &line_of(&Entry { end: entry.end.min(end), ..entry });
            } else if let Ok(entries) = self.entries_of(id, &entry).await {
                walk.descend(entries);
            }
        }
        let key = self.key(id, RESTORED);
        while !lines.is_empty() {
            let (before, version) = self.store.get(&key, None).await?.unzip();
            let parts = before.into_iter().chain([lines.clone().into()]).collect();
            match self.store.put(&key, parts, version.map_or(Condition::Absent, Condition::Matches)).await {
                Err(ObjectError::Conflict) => {}
                written => return Ok(written.map(drop)?),
            }
        }
        Ok(())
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
            } else if !entry.name.is_lost() {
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
        let list = if objects.is_empty() { None } else { self.store.get(&self.key(id, RESTORED), None).await? };
        let restored = list.map(|(list, _)| parse_restored(&list)).unwrap_or_default();
        let describe = |entry: Entry| {
            let live_end = in_log.get(&entry.name).max(restored.get(&entry.name));
            let offsets = live_end.copied().unwrap_or(entry.name.base)..entry.end;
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
