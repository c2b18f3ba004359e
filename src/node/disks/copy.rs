//! Copies the files of a replica to another disk.
//!
//! ```text
//! future-replicas/<topic id>.<partition>.<number>/       the move, until the old directory is removed
//!                                                 log/   the copy, until it gets the partition's name
//! ```
//! The move has succeeded exactly if the replica's placement has this disk and this number.

use bytes::Bytes;
use coreline_cluster::disks::FUTURE_DIRECTORY;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, PartitionIndex};
use coreline_formats::log::partition_metadata::{decode_id, encode_id};
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::protocol::topic_name::{DELETED_SUFFIX, STRAY_SUFFIX, directory_aside, parse_directory};
use coreline_io::{BLOCK, IoError, IoErrorKind, IoResult, OpenOptions, Runtime};
use coreline_store::FlushedSegments;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The most bytes of one read and one write. Writes of clients to either disk wait for no more than that.
const CHUNK_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: u64 = BLOCK as u64;
/// Files that the source is about to remove, or has not finished.
const LEFT_OUT: [&str; 3] = [".deleted", ".cleaned", ".tmp"];

/// The directory of a move on its destination.
#[derive(Clone, Debug)]
pub(super) struct FutureReplica(PathBuf);

pub(super) fn unless_missing<T>(result: IoResult<T>) -> IoResult<Option<T>> {
    match result {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl FutureReplica {
    pub(super) fn new(log_dir: &Path, id: PartitionId, number: u64) -> Self {
        Self(log_dir.join(FUTURE_DIRECTORY).join(format!("{}.{}.{number}", encode_id(id.topic), id.index)))
    }

    /// Returns the partition and the number in the name of such a directory.
    pub(super) fn parse(name: &str) -> Option<(PartitionId, u64)> {
        let (topic, rest) = name.split_once('.')?;
        let (index, number) = rest.split_once('.')?;
        Some((
            PartitionId { topic: decode_id(topic)?, index: PartitionIndex(index.parse().ok()?) },
            number.parse().ok()?,
        ))
    }

    fn log(&self) -> PathBuf {
        self.0.join("log")
    }

    pub(super) async fn create(&self, rt: &Runtime) -> IoResult<()> {
        rt.create_dir_all(&self.log()).await?;
        for dir in self.0.ancestors().take(3) {
            rt.sync_dir(dir).await?;
        }
        Ok(())
    }

    /// Gives the copy the name of the partition, unless it has it already, or the partition has no files.
    pub(super) async fn put_in_place(&self, rt: &Runtime, target: &Path) -> IoResult<()> {
        if unless_missing(rt.list_dir(&self.log()).await)?.is_some_and(|files| !files.is_empty()) {
            rt.rename(&self.log(), target).await?;
        }
        // Also if an earlier process has renamed it: the partition is written from now on.
        rt.sync_dir(target.parent().expect("it is in a log directory")).await?;
        rt.sync_dir(&self.0).await
    }

    pub(super) async fn remove(&self, rt: &Runtime) -> IoResult<()> {
        unless_missing(rt.remove_dir_all(&self.0).await)?;
        rt.sync_dir(self.0.parent().expect("it is in a directory")).await
    }
}

/// Durably renames the directory `name` of a partition, if there is one. Returns its new path.
pub(super) async fn rename_aside(rt: &Runtime, log_dir: &Path, name: &str, suffix: &str) -> IoResult<Option<PathBuf>> {
    let (topic, index) = parse_directory(name).expect("the name of a partition");
    let random = u128::from(rt.next_u64()) << 64 | u128::from(rt.next_u64());
    let aside = log_dir.join(directory_aside(topic, index, random, suffix));
    let renamed = unless_missing(rt.rename(&log_dir.join(name), &aside).await)?;
    rt.sync_dir(log_dir).await?;
    Ok(renamed.map(|()| aside))
}

/// Removes the directory of a partition that no store has.
pub(super) async fn remove_directory(rt: &Runtime, log_dir: &Path, name: &str) -> IoResult<()> {
    if let Some(aside) = rename_aside(rt, log_dir, name, DELETED_SUFFIX).await? {
        // The next startup tries again.
        drop(rt.remove_dir_all(&aside).await);
    }
    Ok(())
}

/// Frees the name of a partition that is about to arrive. What has that name is left from an earlier replica or topic.
pub(super) async fn set_stray_aside(rt: &Runtime, log_dir: &Path, name: &str) -> IoResult<()> {
    if let Some(aside) = rename_aside(rt, log_dir, name, STRAY_SUFFIX).await? {
        tracing::warn!("an old directory had the name of the arriving replica {name}; it is now {}", aside.display());
    }
    Ok(())
}

/// Called before so many bytes are copied. It may wait, or end the copy with an error.
pub(super) trait Pace {
    /// Returns the most bytes that should be copied at once.
    fn chunk_bytes(&self) -> u64;
    async fn before(&self, bytes: u64) -> IoResult<()>;
}

/// For the last bytes, for which clients wait.
struct Unpaced;

impl Pace for Unpaced {
    fn chunk_bytes(&self) -> u64 {
        CHUNK_BYTES
    }

    async fn before(&self, _bytes: u64) -> IoResult<()> {
        Ok(())
    }
}

/// How much of a file the copy has, durably.
#[derive(Clone, Copy, Debug)]
enum Copied {
    /// The first so many bytes, in whole blocks.
    Start(u64),
    /// All of it, which had this length.
    Whole(u64),
}

/// The copy of one replica.
pub(super) struct Copier {
    rt: Runtime,
    source: PathBuf,
    target: PathBuf,
    copied: BTreeMap<String, Copied>,
}

impl Copier {
    pub(super) fn new(rt: &Runtime, source: PathBuf, future: &FutureReplica) -> Self {
        Self { rt: rt.clone(), source, target: future.log(), copied: BTreeMap::new() }
    }

    /// Returns the bytes of these segments that are not copied yet.
    pub(super) fn missing_bytes(&self, flushed: &FlushedSegments) -> u64 {
        let missing =
            |segment: &coreline_store::FlushedSegment| match self.copied.get(&file_name(segment.base, FileKind::Log)) {
                Some(Copied::Start(bytes) | Copied::Whole(bytes)) => segment.bytes.saturating_sub(*bytes),
                None => segment.bytes,
            };
        flushed.segments.iter().map(missing).sum()
    }

    /// Copies what is final of a log in use.
    pub(super) async fn catch_up(&mut self, flushed: &FlushedSegments, pace: &impl Pace) -> IoResult<()> {
        for segment in &flushed.segments {
            let kinds = if segment.is_sealed { &FileKind::SEGMENT[..] } else { &[FileKind::Log] };
            for name in kinds.iter().map(|kind| file_name(segment.base, *kind)) {
                if !matches!(self.copied.get(&name), Some(Copied::Whole(_))) {
                    let end = (!segment.is_sealed).then_some(segment.bytes - segment.bytes % BLOCK_BYTES);
                    // Retention may have removed it, and most segments have no transaction index.
                    unless_missing(self.copy(name, end, pace).await)?;
                }
            }
        }
        Ok(())
    }

    /// Makes the copy equal to the directory of a log that no longer changes, and durable.
    pub(super) async fn finish(&mut self) -> IoResult<()> {
        let mut files = unless_missing(self.rt.list_dir(&self.source).await)?.unwrap_or_default();
        files.retain(|file| !file.is_dir && !LEFT_OUT.iter().any(|suffix| file.name.ends_with(suffix)));
        let lengths: BTreeMap<String, u64> = files.into_iter().map(|file| (file.name, file.len)).gather();
        for gone in self.rt.list_dir(&self.target).await?.iter().filter(|file| !lengths.contains_key(&file.name)) {
            self.rt.remove_file(&self.target.join(&gone.name)).await?;
        }
        for (name, len) in lengths {
            if !matches!(self.copied.get(&name), Some(Copied::Whole(copied)) if *copied == len) {
                self.copy(name, None, &Unpaced).await?;
            }
        }
        self.rt.sync_dir(&self.target).await
    }

    /// Copies a file up to `end`, which is a whole number of blocks, or all of it.
    async fn copy(&mut self, name: String, end: Option<u64>, pace: &impl Pace) -> IoResult<()> {
        let mut at = if let Some(Copied::Start(bytes)) = self.copied.get(&name) { *bytes } else { 0 };
        if end.is_some_and(|end| end <= at) {
            return Ok(());
        }
        let from = self.source.join(&name);
        let to = self.target.join(&name);
        let source = self.rt.open(&from, OpenOptions { read_only: true, ..OpenOptions::default() }).await?;
        let len = if let Some(end) = end { end } else { source.size().await? };
        let too_short = || IoError::new("copy", std::io::Error::other("the file has become shorter")).on(&from);
        if len < at {
            return Err(too_short());
        }
        let target = self.rt.open(&to, OpenOptions { create: true, ..OpenOptions::default() }).await?;
        while at < len {
            let wanted =
                (len - at).min(pace.chunk_bytes().min(CHUNK_BYTES).next_multiple_of(BLOCK_BYTES).max(BLOCK_BYTES));
            pace.before(wanted).await?;
            let bytes = source.read_at(at, wanted as usize).await?;
            if bytes.len() as u64 != wanted {
                return Err(too_short());
            }
            let padding = Bytes::from(vec![0; bytes.len().next_multiple_of(BLOCK) - bytes.len()]);
            target.write_at(at, &[bytes, padding]).await?;
            at += wanted;
        }
        target.truncate(len).await?;
        target.sync_data().await?;
        target.close().await?;
        if end.is_none() {
            // Retention uses it for segments whose records have no timestamps.
            self.rt.set_modified_ms(&to, self.rt.modified_ms(&from).await?).await?;
        }
        self.copied.insert(name, if end.is_some() { Copied::Start(len) } else { Copied::Whole(len) });
        Ok(())
    }
}
