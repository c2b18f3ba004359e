//! Finds all directories of a stopped node with several disks, given one of them.
//!
//! The metadata directory records the paths of the log directories, and each of these names the metadata directory. Only
//! directories that name each other belong together, so a command on a copy never reaches the original.

use super::data_dir::{METADATA, names, properties_of_any};
use coreline_cluster::disks::METADATA_LINK;
use coreline_cluster::disks::placement_file::{DIRECTORY, PlacementFile, parse_file_name};
use coreline_formats::ids::PartitionId;
use std::fs;
use std::path::{Path, PathBuf};

/// The directories of one node, as of its last startup.
#[derive(Debug)]
pub(crate) struct NodeDirectories {
    /// The directory with the metadata log.
    pub(crate) metadata: PathBuf,
    /// Empty for a node with one directory.
    record: PlacementFile,
}

pub(crate) fn is_same(one: &Path, other: &Path) -> bool {
    one == other || matches!((fs::canonicalize(one), fs::canonicalize(other)), (Ok(one), Ok(other)) if one == other)
}

fn linked_metadata(log_dir: &Path) -> Option<PathBuf> {
    fs::read_to_string(log_dir.join(METADATA_LINK)).ok().map(PathBuf::from)
}

impl NodeDirectories {
    /// Returns the node that a directory belongs to. If there is none, the directory stands for itself.
    pub(crate) fn of(directory: &Path) -> Self {
        let linked = linked_metadata(directory).filter(|_| !directory.join(METADATA).is_dir()).map(Self::read);
        let linked = linked.filter(|node| node.index_of(directory).is_some());
        linked.unwrap_or_else(|| Self::read(directory.to_owned()))
    }

    /// Corrupt files are left out: `verify` and the node report them.
    fn read(metadata: PathBuf) -> Self {
        let has_several = properties_of_any(&metadata).ok().flatten().is_some_and(|found| found.is_one_of_several);
        let files = names(&metadata.join(DIRECTORY)).unwrap_or_default();
        let files = files.iter().filter(|name| has_several && parse_file_name(name).is_some());
        let decode = |name| PlacementFile::decode(&fs::read(metadata.join(DIRECTORY).join(name)).ok()?).ok();
        let record = PlacementFile::merge(files.filter_map(decode).collect());
        Self { metadata, record }
    }

    fn index_of(&self, directory: &Path) -> Option<usize> {
        let is_metadata = is_same(directory, &self.metadata);
        self.record.disks.iter().position(|disk| match is_metadata {
            true => disk.id.is_nil(),
            false => !disk.is_replaced && is_same(Path::new(&disk.path), directory),
        })
    }

    /// Returns the recorded log directories apart from the metadata directory, each with whether it is there.
    pub(crate) fn others(&self) -> impl Iterator<Item = (&Path, bool)> {
        let disks = self.record.disks.iter().filter(|disk| !disk.id.is_nil() && !disk.is_replaced);
        let is_there = |path| linked_metadata(path).is_some_and(|linked| is_same(&linked, &self.metadata));
        disks.map(|disk| Path::new(&disk.path)).map(move |path| (path, is_there(path)))
    }

    /// Returns the directories that are there, beginning with the metadata directory.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Path> {
        let others = self.others().filter_map(|(path, is_there)| is_there.then_some(path));
        std::iter::once(self.metadata.as_path()).chain(others)
    }

    /// Returns a test of whether a partition may be in this directory, because it is not recorded for another one.
    pub(crate) fn may_hold(&self, directory: &Path) -> impl Fn(PartitionId) -> bool {
        let own = self.index_of(directory);
        move |id| self.record.entries.get(&id).is_none_or(|placement| Some(usize::from(placement.disk)) == own)
    }

    /// Returns the recorded directory of a partition.
    pub(crate) fn directory_of(&self, id: PartitionId) -> Option<&str> {
        self.record.entries.get(&id).map(|placement| self.record.disks[usize::from(placement.disk)].path.as_str())
    }
}
