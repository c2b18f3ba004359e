//! The data directory of a stopped node: reads `meta.properties`, the topics and the partition directories in it, locks
//! it, and writes single files.

use crate::dry_run::DryRun;
use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::meta_properties::{MetaProperties, check_owner};
use coreline_cluster::controller::raft_log::{decode_snapshot, has_log, log_name};
use coreline_cluster::controller::salvage::readable_image;
use coreline_formats::ids::{PartitionId, PartitionIndex};
use coreline_formats::log::partition_metadata;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_formats::{Error, failure};
use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// The directory of the metadata log.
pub(crate) const METADATA: &str = "__cluster_metadata-0";
/// The file that tells to whom the directory belongs.
pub(crate) const META_PROPERTIES: &str = "meta.properties";

/// Reads `meta.properties`; `None` if there is none.
///
/// # Errors
/// The directory is one of Apache Kafka, or the file cannot be read or is damaged.
pub(crate) fn properties(data_dir: &Path) -> Result<Option<MetaProperties>, Error> {
    let failed = |e: io::Error| failure!("Error loading {}: {e}", data_dir.join(META_PROPERTIES).display());
    let found = properties_of_any(data_dir);
    if !matches!(found, Ok(None))
        && !has_log(&names(&data_dir.join(METADATA)).map_err(failed)?)
        && let Some(problem) = check_owner(data_dir, &names(data_dir).map_err(failed)?)
    {
        return Err(problem.into());
    }
    found
}

/// Reads `meta.properties`, also in a directory of Apache Kafka; `None` if there is none. For those who change nothing
/// there: all others call [`properties`].
///
/// # Errors
/// The file cannot be read or is damaged.
pub(crate) fn properties_of_any(data_dir: &Path) -> Result<Option<MetaProperties>, Error> {
    let path = data_dir.join(META_PROPERTIES);
    let failed = |e: &dyn std::fmt::Display| failure!("Error loading {}: {e}", path.display());
    let Some(file) = read_if_there(&path).map_err(|e| failed(&e))? else { return Ok(None) };
    MetaProperties::parse(&file).map(Some).map_err(|e| failed(&e))
}

/// Reads a file; `None` if it does not exist.
pub(crate) fn read_if_there(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Returns the names in a directory; none if it does not exist.
pub(crate) fn names(directory: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(directory) {
        Ok(entries) => entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(e),
    }
}

/// Returns a name in a directory that is neither the file system's, nor left by an interrupted command; `None` if the
/// directory is missing or counts as empty.
pub(crate) fn first_content(directory: &Path) -> Result<Option<String>, Error> {
    let names = names(directory).map_err(|e| failure!("{}: {e}", directory.display()))?;
    Ok(names.into_iter().find(|name| !["lost+found", ".lock", "meta.tmp"].contains(&name.as_str())))
}

/// Returns the base offsets of the files of a kind among these names, in order.
pub(crate) fn bases_of(names: &[String], wanted: FileKind) -> Vec<i64> {
    let found = names.iter().filter_map(|name| parse_file_name(name)).filter(|(_, kind)| *kind == wanted);
    let mut bases: Vec<i64> = found.map(|(base, _)| base).collect();
    bases.sort_unstable();
    bases
}

/// Reads the metadata of the cluster, as far as it is readable. It is empty if a file cannot be read at all.
pub(crate) fn topics(data_dir: &Path) -> ClusterImage {
    read_topics(data_dir).unwrap_or_default()
}

/// Reads the metadata of the cluster, as far as it is not corrupt.
pub(super) fn read_topics(data_dir: &Path) -> io::Result<ClusterImage> {
    let directory = data_dir.join(METADATA);
    let snapshot = read_if_there(&directory.join("snapshot"))?.map(Bytes::from);
    let index = snapshot.clone().and_then(|bytes| decode_snapshot(bytes).ok()).map_or(0, |s| s.index);
    let log = read_if_there(&directory.join(log_name(index)))?.unwrap_or_default();
    Ok(readable_image(snapshot, &log.into()))
}

/// Finds the directories of partitions. The topic id comes from the file `partition.metadata` in the directory, the
/// index from the directory's name.
pub(super) fn partitions(data_dir: &Path) -> io::Result<HashMap<PartitionId, PathBuf>> {
    let mut found = HashMap::new();
    for entry in fs::read_dir(data_dir)? {
        let path = entry?.path();
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let index = name.rsplit_once('-').and_then(|(_, index)| index.parse().ok());
        let id = fs::read_to_string(path.join("partition.metadata")).ok();
        if let (Some(index), Some(topic)) = (index, id.as_deref().and_then(partition_metadata::decode)) {
            found.insert(PartitionId { topic, index: PartitionIndex(index) }, path);
        }
    }
    Ok(found)
}

/// Locks the data directory, so that no node can start on it until the lock is dropped.
pub(crate) fn lock(data_dir: &Path) -> Result<File, Error> {
    let path = data_dir.join(".lock");
    let lock = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let lock = lock.map_err(|e| failure!("{}: {e}", path.display()))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(_) => Err(failure!("{}: a node is running on this directory; stop it first", data_dir.display())),
    }
}

/// As [`lock`], but a dry run does not create the lock file: without one, no node is running there.
pub(crate) fn lock_unless_new(data_dir: &Path, dry_run: DryRun) -> Result<Option<File>, Error> {
    (!dry_run.is_on || data_dir.join(".lock").exists()).then(|| lock(data_dir)).transpose()
}

/// Makes the names in a directory durable.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Writes a file of these pieces, and makes it durable, but not its name.
pub(crate) fn write_synced(path: &Path, pieces: impl IntoIterator<Item: AsRef<[u8]>>) -> io::Result<()> {
    let mut file = File::create(path)?;
    for piece in pieces {
        file.write_all(piece.as_ref())?;
    }
    file.sync_all()
}

/// Writes a file: after a crash, all of it is there or nothing.
pub(crate) fn write_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    let next = path.with_extension("tmp");
    write_synced(&next, [contents])?;
    fs::rename(&next, path)?;
    // The directory may be new, too.
    path.ancestors().skip(1).take(2).try_for_each(|directory| {
        let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
        sync_dir(directory)
    })
}

/// Returns random bytes for new ids: the standard library takes the keys of its hashes from the system's random
/// numbers.
pub(crate) fn random_bytes() -> [u8; 16] {
    let hashes = RandomState::new();
    Uuid::from_u64_pair(hashes.hash_one(0), hashes.hash_one(1)).into_bytes()
}
