//! Decides whether the disk has room to change the number of shards.
//!
//! If the number of cores has changed, a start first moves all records from the journals to segments, which needs room.
//! Without that room, the node starts with as many shards as before: then it serves reads, and deletions or retention
//! can make room.

use coreline_io::linux::free_bytes;
use std::path::Path;

/// Number and size of the journals in the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Journals {
    shards: usize,
    /// The size of the journals that have records, because their shard did not stop cleanly.
    bytes: u64,
}

impl Journals {
    /// Reads the number and size of the journals. Returns `None` if there are no journals, or if they cannot be read:
    /// then the start will report the error.
    fn read(data_dir: &Path) -> Option<Self> {
        let mut found = Self::default();
        for entry in std::fs::read_dir(data_dir.join("journal")).ok()? {
            let entry = entry.ok()?;
            let name = entry.file_name().into_string().ok()?;
            let Some(shard) = name.strip_prefix("shard-").and_then(|n| n.parse::<usize>().ok()) else { continue };
            found.shards = found.shards.max(shard + 1);
            if entry.path().join("clean").exists() {
                continue;
            }
            for file in std::fs::read_dir(entry.path()).ok()? {
                let file = file.ok()?;
                if file.path().extension().is_some_and(|extension| extension == "journal") {
                    found.bytes += file.metadata().ok()?.len();
                }
            }
        }
        (found.shards > 0).then_some(found)
    }

    /// True if `free` bytes are enough for the records of the journals, with one eighth more for indexes.
    fn fits_into(self, free: u64) -> bool {
        free >= self.bytes + self.bytes / 8
    }
}

/// Returns the previous number of shards if the disk has no room to change it to `wanted`.
pub(super) fn shards_to_keep(data_dir: &Path, wanted: usize) -> Option<usize> {
    let journals = Journals::read(data_dir).filter(|journals| journals.shards != wanted)?;
    let free = free_bytes(data_dir).ok()?;
    if journals.fits_into(free) {
        return None;
    }
    tracing::warn!(
        shards = journals.shards,
        wanted,
        free_mib = free >> 20,
        needed_mib = (journals.bytes + journals.bytes / 8) >> 20,
        "not enough free disk space to change the number of shards; starting with the previous number. Free some \
         space, then restart the node"
    );
    Some(journals.shards)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journals_with_records_need_room() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(Journals::read(dir.path()), None, "the first start");
        let journal = |shard: &str, name: &str, bytes: usize| {
            let shard = dir.path().join("journal").join(shard);
            std::fs::create_dir_all(&shard).expect("made");
            std::fs::write(shard.join(name), vec![0; bytes]).expect("written");
        };
        journal("shard-0000", "000000.journal", 8000);
        journal("shard-0000", "states", 500);
        journal("shard-0002", "000001.journal", 800);
        assert_eq!(Journals::read(dir.path()), Some(Journals { shards: 3, bytes: 8800 }));
        assert_eq!(shards_to_keep(dir.path(), 3), None, "nothing changes");
        assert_eq!(shards_to_keep(dir.path(), 1), None, "there is room");
        journal("shard-0000", "clean", 3);
        let journals = Journals::read(dir.path()).expect("journals");
        assert_eq!(journals, Journals { shards: 3, bytes: 800 });
        assert!(journals.fits_into(900) && !journals.fits_into(899));
    }
}
