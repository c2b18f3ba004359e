//! The record of which disk holds each replica, in memory and in [files](coreline_cluster::disks::placement_file).
//!
//! A placement is durable before a store gets the replica. After a restart without some disk, the node thus knows which
//! replicas are on it, and never takes one of them for a new, empty one.

use coreline_cluster::disks::placement_file::{
    DIRECTORY, Encoder, KnownDisk, Placement, PlacementFile, file_name, parse_file_name,
};
use coreline_formats::id_map::{IdMap, walk};
use coreline_formats::ids::PartitionId;
use coreline_formats::{Error, failure};
use coreline_io::{IoErrorKind, IoResult, Runtime};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// With more files than this, one with all entries replaces them.
const FILES_MAX: usize = 64;

/// See the [module](self). All shards share it. They hold its lock for one entry at a time.
#[derive(Debug)]
pub(super) struct Placements {
    dir: PathBuf,
    state: Mutex<PlacementsOnDisk>,
}

#[derive(Debug)]
struct PlacementsOnDisk {
    recorded: PlacementFile,
    /// The numbers of the files whose entries are in `recorded`, unless newer ones have replaced them.
    files: Vec<u64>,
}

impl Placements {
    /// Reads the files in a metadata directory. Unless `are_valid`, they are left over from a time in which the node had
    /// several disks, and only their numbers count.
    pub(super) async fn read(rt: &Runtime, metadata_dir: &Path, are_valid: bool) -> Result<Self, Error> {
        let dir = metadata_dir.join(DIRECTORY);
        let listed = match rt.list_dir(&dir).await {
            Err(error) if error.kind == IoErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(|error| error.to_string())?,
        };
        let files: Vec<u64> = listed.iter().filter_map(|entry| parse_file_name(&entry.name)).collect();
        let mut all = Vec::new();
        for number in files.iter().filter(|_| are_valid) {
            let path = dir.join(file_name(*number));
            let file = rt.read_file(&path).await.map_err(|error| error.to_string())?;
            all.push(PlacementFile::decode(&file).map_err(|error| {
                failure!(
                    "{}: {error}. If all disks of the node are present, remove {}: the next startup finds the replicas \
                     in the log directories",
                    path.display(),
                    dir.display()
                )
            })?);
        }
        let mut recorded = PlacementFile::merge(all);
        recorded.number = files.iter().copied().fold(recorded.number, u64::max);
        Ok(Self { dir, state: Mutex::new(PlacementsOnDisk { recorded, files }) })
    }

    fn state(&self) -> MutexGuard<'_, PlacementsOnDisk> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives startup access to all of it.
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Vec<KnownDisk>, &mut IdMap<Placement>) -> T) -> T {
        let PlacementFile { disks, entries, .. } = &mut self.state().recorded;
        change(disks, entries)
    }

    pub(super) fn get(&self, id: PartitionId) -> Option<Placement> {
        self.state().recorded.entries.get(&id).copied()
    }

    /// Returns the number for a decision that is made now.
    pub(super) fn next_number(&self) -> u64 {
        let mut state = self.state();
        state.recorded.number += 1;
        state.recorded.number
    }

    /// Takes over a placement that is [durable](Self::write). Returns the previous one.
    pub(super) fn insert(&self, id: PartitionId, placement: Placement) -> Option<Placement> {
        let entries = &mut self.state().recorded.entries;
        let before = entries.remove(&id);
        entries.insert(id, placement);
        before
    }

    /// Forgets a replica that has left the node. Its entry stays in the files: if it returns, it gets a newer one.
    pub(super) fn remove(&self, id: PartitionId) -> Option<Placement> {
        self.state().recorded.entries.remove(&id)
    }

    /// Makes placements durable. The caller then [inserts](Self::insert) them, and passes the result to [`Self::covered`].
    ///
    /// # Errors
    /// An I/O error. If it says that the disk is full, none of the placements counts after a restart.
    pub(super) async fn write(&self, rt: &Runtime, entries: &[(PartitionId, Placement)]) -> IoResult<u64> {
        let number = self.next_number();
        let mut file = Encoder::new(number, &self.state().recorded.disks);
        entries.iter().for_each(|(id, placement)| file.push(*id, *placement));
        let path = self.dir.join(file_name(number));
        let written = rt.write_large_file_atomic(&path, file.finish().into()).await;
        // The error may have come after the file got its name.
        if written.is_err() && rt.remove_file(&path).await.is_ok() {
            let undone = rt.sync_dir(&self.dir).await;
            undone.map_err(|error| coreline_io::IoError { kind: IoErrorKind::Device, ..error })?;
        }
        written.map(|()| number)
    }

    /// Notes that the entries of a file were inserted. Returns true if it is time for [`Self::write_all`].
    pub(super) fn covered(&self, file: u64) -> bool {
        let files = &mut self.state().files;
        files.push(file);
        files.len().is_multiple_of(FILES_MAX)
    }

    /// Writes one file with all entries, and removes those that it replaces.
    pub(super) async fn write_all(&self, rt: &Runtime) -> IoResult<()> {
        let number = self.next_number();
        let replaced = self.state().files.clone();
        let mut file = Encoder::new(number, &self.state().recorded.disks);
        for id in walk(|last| self.state().recorded.entries.after(last)) {
            self.get(id).into_iter().for_each(|placement| file.push(id, placement));
            rt.yield_if_due().await;
        }
        rt.create_dir_all(&self.dir).await?;
        rt.sync_dir(self.dir.parent().expect("it is in the metadata directory")).await?;
        rt.write_large_file_atomic(&self.dir.join(file_name(number)), file.finish().into()).await?;
        self.state().files.retain(|file| !replaced.contains(file));
        self.state().files.push(number);
        for old in replaced {
            // One that stays has only entries that are older, or the same.
            drop(rt.remove_file(&self.dir.join(file_name(old))).await);
        }
        Ok(())
    }
}
