//! A data directory of a stopped broker of Kafka. It is only read.

use crate::log::batch_reader::{BatchReader, Next};
use crate::log::data_dir::{META_PROPERTIES, METADATA, bases_of, names, read_if_there};
use coreline_cluster::controller::raft_log::has_log;
use coreline_config::read_properties;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use coreline_formats::log::index::OffsetEntry;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::partition_metadata;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::protocol::topic_name::parse_directory;
use coreline_formats::{Error, failure};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Stands in a directory whose broker has stopped in good order.
const CLEAN: &str = ".kafka_cleanshutdown";

/// The directory, and what an import needs to know before it reads any records.
#[derive(Debug)]
pub(super) struct KafkaDirectory {
    pub(super) path: PathBuf,
    /// Node id of the broker; `None` if the file that names it is missing.
    pub(super) node: Option<i32>,
    pub(super) cluster_id: Option<String>,
    /// True if the broker has stopped in good order. Otherwise segments may end with half a batch.
    pub(super) is_clean: bool,
    /// By topic and index.
    pub(super) partitions: BTreeMap<(String, i32), PartitionFiles>,
}

/// The directory of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionFiles {
    pub(super) path: PathBuf,
    /// The id of its topic; Kafka has written it since 2.8.
    pub(super) topic: Option<TopicId>,
    /// The newest leader epoch that has records.
    pub(super) latest_epoch: Option<LeaderEpoch>,
    /// Base offset and size of the newest segment.
    pub(super) newest_segment: (i64, u64),
    /// Where the log ended when Kafka last noted it: a clean stop notes the end, a crash leaves an older one.
    pub(super) noted_end: i64,
    /// The log start offset, if it is not that of the first segment.
    pub(super) log_start: Option<i64>,
    /// Up to where the log is compacted.
    pub(super) cleaned_to: Option<i64>,
    /// The gaps between its segments.
    pub(super) gaps: Vec<Gap>,
}

/// Offsets that no segment has, although there are older and newer ones: compaction has removed them, or files are
/// missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    pub(super) first: i64,
    pub(super) last: i64,
    /// The index of a segment with such offsets is there. Kafka removes both together.
    pub(super) has_index: bool,
}

impl KafkaDirectory {
    /// Reads the directory.
    ///
    /// # Errors
    /// It is not one of Kafka, or cannot be read.
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let shown = path.display();
        let failed = |e: io::Error| failure!("{shown}: {e}");
        let metadata = names(&path.join(METADATA)).map_err(failed)?;
        if has_log(&metadata) {
            return Err(failure!("{shown} is a Coreline data directory, not a Kafka one: start a node on it directly"));
        }
        let (node, cluster_id) = owner(path).map_err(failed)?;
        let offsets = |name: &str| checkpoint(&path.join(name)).map_err(failed);
        let (starts, cleaned) = (offsets("log-start-offset-checkpoint")?, offsets("cleaner-offset-checkpoint")?);
        // How far the logs were flushed, and their high watermarks.
        let ends = [offsets("recovery-point-offset-checkpoint")?, offsets("replication-offset-checkpoint")?];
        let mut partitions = BTreeMap::new();
        for name in names(path).map_err(failed)? {
            let Some((topic, index)) = parse_directory(&name).filter(|_| name != METADATA) else { continue };
            let (directory, key) = (path.join(&name), (topic.to_owned(), index));
            let found = PartitionFiles::read(&directory).map_err(|e| failure!("{}: {e}", directory.display()))?;
            if let Some(found) = found {
                let (log_start, cleaned_to) = (starts.get(&key).copied(), cleaned.get(&key).copied());
                let noted_end = ends.iter().filter_map(|noted| noted.get(&key)).copied().max().unwrap_or_default();
                partitions.insert(key, PartitionFiles { noted_end, log_start, cleaned_to, ..found });
            }
        }
        // One of several log.dirs may have no partitions yet, only the id of its node.
        if partitions.is_empty() && metadata.is_empty() && node.is_none() {
            return Err(failure!("{shown}: expected a Kafka data directory, as listed in its log.dirs"));
        }
        // A directory of metadata alone never has the file.
        let is_clean = partitions.is_empty() || path.join(CLEAN).exists();
        Ok(Self { path: path.to_owned(), node, cluster_id, is_clean, partitions })
    }
}

impl PartitionFiles {
    /// Returns `None` for a directory without segments.
    fn read(directory: &Path) -> io::Result<Option<Self>> {
        if !directory.is_dir() {
            return Ok(None);
        }
        let files = names(directory)?;
        let bases = bases_of(&files, FileKind::Log);
        let Some(newest) = bases.last().copied() else { return Ok(None) };
        let newest_bytes = fs::metadata(directory.join(file_name(newest, FileKind::Log)))?.len();
        let topic = read_text(&directory.join("partition.metadata"))?;
        let epochs = read_text(&directory.join("leader-epoch-checkpoint"))?;
        Ok(Some(Self {
            path: directory.to_owned(),
            topic: partition_metadata::decode(&topic),
            latest_epoch: LeaderEpochs::decode(&epochs).and_then(|epochs| epochs.latest()),
            newest_segment: (newest, newest_bytes),
            noted_end: 0,
            log_start: None,
            cleaned_to: None,
            gaps: gaps(directory, &files, &bases)?,
        }))
    }
}

/// Finds the gaps between the segments that begin at these offsets.
fn gaps(directory: &Path, files: &[String], bases: &[i64]) -> io::Result<Vec<Gap>> {
    let mut indexes = bases_of(files, FileKind::OffsetIndex);
    indexes.retain(|index| bases.binary_search(index).is_err());
    let mut gaps = Vec::new();
    for (base, next) in bases.iter().copied().zip(bases.iter().copied().skip(1)) {
        // The copy finds out what is damaged.
        let Some(end) = end_of(&directory.join(file_name(base, FileKind::Log)), base)? else { continue };
        if end < next {
            let has_index = indexes.iter().any(|index| (end..next).contains(index));
            gaps.push(Gap { first: end, last: next - 1, has_index });
        }
    }
    Ok(gaps)
}

/// Returns the offset after the last batch of a segment; `None` if it is damaged. The index tells where its last batches
/// are, so that not all of it must be read, unless the index is damaged.
fn end_of(segment: &Path, base: i64) -> io::Result<Option<i64>> {
    let length = fs::metadata(segment)?.len();
    let index = read_if_there(&segment.with_extension("index"))?.unwrap_or_default();
    let indexed = OffsetEntry::last(&index, base).map_or(0, |entry| u64::from(entry.position));
    for position in [indexed, 0] {
        let mut file = File::open(segment)?;
        file.seek(SeekFrom::Start(position))?;
        let mut reader = BatchReader::new(BufReader::new(file), length.saturating_sub(position));
        let mut end = base;
        loop {
            match reader.next()? {
                Next::Batch { header, .. } => end = header.next_offset().0,
                Next::End if end > base || position == 0 => return Ok(Some(end)),
                _ => break,
            }
        }
    }
    Ok(None)
}

/// Keeps Kafka from starting on a directory until the file is dropped, without a change of it. Java takes locks of
/// `fcntl`, which those of `flock` do not see. Returns `None` if Kafka's file is not there.
///
/// # Errors
/// Kafka runs on it.
pub(super) fn keep_kafka_out(directory: &Path) -> Result<Option<File>, Error> {
    let Ok(file) = File::open(directory.join(".lock")) else { return Ok(None) };
    match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Err(Errno::AGAIN | Errno::ACCESS) => Err(failure!(
            "{}: Kafka is running on this directory. Shut it down first, with kafka-server-stop or SIGTERM",
            directory.display()
        )),
        // Not all file systems have locks.
        _ => Ok(Some(file)),
    }
}

/// Returns the text of a small file that only Kafka writes; nothing if it does not exist.
fn read_text(path: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&read_if_there(path)?.unwrap_or_default()).into_owned())
}

/// Returns the node and the cluster that a directory belongs to. Files from before KRaft have `broker.id`.
fn owner(directory: &Path) -> io::Result<(Option<i32>, Option<String>)> {
    let file = read_if_there(&directory.join(META_PROPERTIES))?.unwrap_or_default();
    let lines = read_properties(&file).map_err(|e| io::Error::other(format!("{META_PROPERTIES}: {e}")))?;
    let value = |key: &str| lines.iter().find(|line| line.key == key).map(|line| line.value.trim().to_owned());
    let node = value("node.id").or_else(|| value("broker.id"));
    Ok((node.and_then(|id| id.parse().ok()), value("cluster.id")))
}

/// Reads one of Kafka's files with an offset for each partition: version, number of entries, and lines of
/// `topic partition offset`.
fn checkpoint(path: &Path) -> io::Result<BTreeMap<(String, i32), i64>> {
    let entry = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        let partition = (words.next()?.to_owned(), words.next()?.parse::<i32>().ok()?);
        Some((partition, words.next()?.parse::<i64>().ok()?))
    };
    Ok(read_text(path)?.lines().skip(2).filter_map(entry).gather())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meta_properties_may_be_in_utf16() {
        let directory = tempfile::tempdir().expect("a directory");
        let text = "\u{feff}node.id=3\r\ncluster.id=c\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        fs::write(directory.path().join(META_PROPERTIES), Vec::from_iter(text)).expect("written");
        assert_eq!(owner(directory.path()).expect("valid"), (Some(3), Some("c".to_owned())));
    }
}
