//! The files of the metadata log: `snapshot`, a copy of it, and the log after it, `log-<the snapshot's index>`.
//!
//! The log is filled with zeros ahead of its end. So a full disk is noticed before a command is proposed, and a write never
//! changes the file's size, which halves the cost of a flush.
//!
//! A part of the filled space is a reserve for a full disk: for starts, and for changes that make room. In a cluster it
//! is larger, because other nodes go on to change the metadata. When a quarter of it is used there, a snapshot replaces
//! the log. The end of the old log makes room for that, and the new log then gets all the space of the old one. So a
//! node follows the others for as long as its disk is full:
//!
//! ```text
//! groups ───▶│ reserve                  │    ordinary changes are refused
//! groups ──────────▶│ reserve           │    a quarter is used
//! groups ──────────▶│ reserve │ cut off │    room for the snapshot, and for the beginning of the new log
//! ▶│ reserve                            │    the new log, once the old one is removed
//! ```
//!
//! A snapshot replaces the log in three steps: write the new log with the entries after the snapshot; replace the
//! snapshot file atomically; remove the old log. After a crash between two steps, a snapshot and its log are always
//! there, and the log has at least the vote: an empty one has lost what it had. The copy, `snapshot-copy`, replaces a
//! snapshot that is damaged or missing.

use super::error::ControllerError;
use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::format::{METADATA_DIRECTORY, SNAPSHOT};
use coreline_cluster::controller::raft_log::{
    Replayed, SnapshotFile, decode_snapshot, encode_group, encode_snapshot, group_after, is_log_name, is_truncated,
    log_name, replay,
};
use coreline_cluster::controller::raft_node::{Durable, Persist};
use coreline_cluster::controller::raft_wire::entry_records;
use coreline_cluster::controller::records::{MetadataRecord, decode_records};
use coreline_cluster::controller::salvage::Salvage;
use coreline_config::BrokerConfig;
use coreline_io::{BLOCK, File, IoError, IoErrorKind, IoResult, OpenOptions, Runtime};
use coreline_node::exit_codes::salvage_command;
use raft::eraftpb::{Entry, HardState};
use std::path::{Path, PathBuf};

const SNAPSHOT_COPY: &str = "snapshot-copy";
/// The log is filled with zeros in steps of this many bytes.
const FILL_STEP: u64 = 256 << 10;
/// The space that ordinary changes leave in the log of a node that is a cluster of its own. Each start writes an
/// election and a registration.
const RESERVE_MIN: u64 = 128 << 10;
/// The space that they leave in a cluster, besides the size of the snapshot.
const RESERVE: u64 = 2 << 20;
/// Once so much of that is used, a snapshot replaces the log.
const RESERVE_USED_MAX: u64 = RESERVE / 4;
/// The space of a group besides its records.
const GROUP_OVERHEAD: u64 = 2 * BLOCK as u64;
/// The space of an entry besides its records.
const ENTRY_OVERHEAD: usize = 32;

const _: () = assert!(FILL_STEP.is_multiple_of(BLOCK as u64) && FILL_STEP > RESERVE_MIN);
const _: () = assert!(RESERVE - RESERVE_USED_MAX > 2 * FILL_STEP + RESERVE_MIN, "there is room for a snapshot");

/// The files of the metadata, as a start has found them.
pub(super) struct Opened {
    pub(super) log: MetadataLog,
    pub(super) durable: Durable,
    /// The image of the snapshot, if there was a reason to build it already: it may have 100,000 partitions.
    pub(super) image: Option<ClusterImage>,
    /// True if the directory was formatted for a cluster of several nodes, and has never had metadata nor a vote.
    pub(super) is_new: bool,
}

/// A snapshot, with what follows it in the log.
pub(super) struct Compacted {
    /// The index of the snapshot's last entry.
    pub(super) index: u64,
    /// The encoded snapshot.
    pub(super) file: Bytes,
    pub(super) entries: Vec<Entry>,
    pub(super) hard_state: HardState,
}

impl Compacted {
    pub(super) fn new(snapshot: &SnapshotFile, entries: &[Entry], hard_state: &HardState) -> Self {
        let (index, file) = (snapshot.index, encode_snapshot(snapshot));
        Self { index, file, entries: entries.to_vec(), hard_state: hard_state.clone() }
    }
}

/// The metadata log on the disk. One group is written at a time.
///
/// Invariant: `end ≤ filled`, both multiples of [`BLOCK`].
pub(super) struct MetadataLog {
    runtime: Runtime,
    directory: PathBuf,
    path: PathBuf,
    file: File,
    /// The position of the next group.
    end: u64,
    /// The length of the file.
    filled: u64,
    /// The sequence number of the next group.
    sequence: u64,
    /// The size of the snapshot.
    snapshot: u64,
    /// True for a node that is a cluster of its own.
    is_alone: bool,
    /// True after the disk had no room for the log, until it has some.
    is_full: bool,
}

impl MetadataLog {
    /// Reads the files; creates them for a new node. The directory of a member of a cluster has a log since it was
    /// formatted: without one, the node has forgotten its vote.
    pub(super) async fn load(
        runtime: &Runtime,
        config: &BrokerConfig,
        is_member: bool,
    ) -> Result<(Self, Durable), ControllerError> {
        let data_dir = &config.data_dir;
        let directory = data_dir.join(METADATA_DIRECTORY);
        runtime.create_dir_all(&directory).await?;
        runtime.sync_dir(data_dir).await?;
        let snapshot = read_snapshot(runtime, &directory).await?;
        let path = log_path(&directory, snapshot.as_ref().map_or(0, |s| s.index));
        let others = other_logs(runtime, &directory, &path).await?;
        let (bytes, exists) = match runtime.read_file(&path).await {
            Ok(bytes) => (Bytes::from(bytes), true),
            Err(e) if e.kind == IoErrorKind::NotFound => (Bytes::new(), false),
            Err(e) => return Err(e.into()),
        };
        if !exists && (snapshot.is_some() || !others.is_empty()) {
            return Err(incomplete(&directory, &path, "missing", others.first()));
        }
        let found = replay(&bytes).map_err(|e| damaged(&path, &e))?;
        if let Some(after) = group_after(&bytes, &found) {
            return Err(damaged_before(&directory, &path, snapshot.as_ref(), &bytes, (found.end, after)));
        }
        // Before a snapshot is written, its log has a group with the vote.
        if snapshot.is_some() && found.end == 0 {
            return Err(incomplete(&directory, &path, "empty", None));
        }
        if is_member && snapshot.is_none() && found.end == 0 {
            return Err(lost_vote(data_dir, &path, exists));
        }
        if is_truncated(&bytes, &found) {
            return Err(truncated(&path, bytes.len(), config));
        }
        // Remove logs that a snapshot has replaced, and logs that were written for a snapshot that was not completed.
        for other in others {
            runtime.remove_file(&other).await?;
        }
        let file = runtime.open(&path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
        write_last_again(&file, &bytes, &found).await?;
        runtime.sync_dir(&directory).await?;
        let filled = (bytes.len() / BLOCK * BLOCK) as u64;
        let end = found.end;
        let log = Self {
            runtime: runtime.clone(),
            directory,
            path,
            file,
            end,
            filled: filled.max(end),
            sequence: found.next_sequence,
            snapshot: snapshot.as_ref().map_or(0, |s| s.records.len() as u64),
            is_alone: config.quorum.is_alone(),
            is_full: false,
        };
        Ok((log, Durable { snapshot, log: found }))
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the number of bytes that the groups in the log take.
    pub(super) fn bytes(&self) -> u64 {
        self.end
    }

    /// Returns true if the disk had no room when the log last needed some. Ordinary changes are refused then.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns true if the reserve is not whole, and the disk may have room for it.
    pub(super) fn may_grow(&self) -> bool {
        !self.is_full && self.end + GROUP_OVERHEAD + self.reserved() > self.filled
    }

    /// Fills a further part of the reserve.
    pub(super) async fn grow(&mut self) -> IoResult<()> {
        self.fill((self.filled + 1).next_multiple_of(FILL_STEP)).await
    }

    /// Returns true if a snapshot should replace the log, because the disk is full and a part of the reserve is used.
    pub(super) fn is_short(&self) -> bool {
        !self.is_alone && self.is_full && self.end + GROUP_OVERHEAD + self.reserve_left() > self.filled
    }

    /// Returns the size of the whole reserve.
    fn reserved(&self) -> u64 {
        if self.is_alone { RESERVE_MIN } else { RESERVE + self.snapshot }
    }

    /// Returns the size of the reserve when it has to be filled again, or a snapshot has to replace the log.
    fn reserve_left(&self) -> u64 {
        if self.is_alone { RESERVE_MIN } else { self.reserved() - RESERVE_USED_MAX }
    }

    /// Makes room for a group with `records` bytes of records. After an error the log is as it was, or has more room.
    ///
    /// Only a `vital` group may use the reserve.
    pub(super) async fn reserve(&mut self, records: usize, vital: bool) -> IoResult<()> {
        let group = self.end + records as u64 + GROUP_OVERHEAD;
        let is_enough = if vital {
            group + self.reserve_left() <= self.filled
        } else {
            // Once the disk was full, only more space proves that it has room again.
            !self.is_full && group + self.reserved() <= self.filled
        };
        if is_enough {
            return Ok(());
        }
        let wanted = (group + self.reserved()).max(self.filled + 1);
        match self.fill(wanted.next_multiple_of(FILL_STEP)).await {
            Err(error) if error.kind == IoErrorKind::StorageFull && vital && group <= self.filled => Ok(()),
            filled => filled,
        }
    }

    /// Fills the log with zeros up to a length. On a full disk it gets as many steps as there is room for.
    async fn fill(&mut self, to: u64) -> IoResult<()> {
        while self.filled < to {
            let length = FILL_STEP.min(to - self.filled);
            let zeros = Bytes::from(vec![0; usize::try_from(length).expect("a step fits in memory")]);
            if let Err(error) = self.file.write_at(self.filled, &[zeros]).await {
                if error.kind == IoErrorKind::StorageFull {
                    self.is_full = true;
                    // A part may have been written, and the next snapshot needs the room.
                    self.file.truncate(self.filled).await?;
                }
                return Err(error);
            }
            self.filled += length;
        }
        self.file.sync_data().await?;
        self.is_full = false;
        Ok(())
    }

    /// Writes a group and flushes it. A snapshot from another node replaces what was there. After the error that the
    /// disk is full nothing has changed.
    pub(super) async fn append(&mut self, persist: &Persist) -> IoResult<()> {
        if let Some(snapshot) = &persist.snapshot {
            return self.replace(&Compacted::new(snapshot, &persist.entries, &persist.hard_state)).await;
        }
        // The leader has reserved the room already, other nodes have not.
        self.reserve(persist.entries.iter().map(|e| e.data.len() + e.context.len() + ENTRY_OVERHEAD).sum(), true)
            .await?;
        self.write(&persist.entries, &persist.hard_state).await
    }

    /// Writes an empty group at a clean stop, because damage of a group can be detected only if another group follows
    /// it. Does nothing if a full disk has left little room.
    pub(super) async fn write_end(&mut self) -> IoResult<()> {
        if self.end + GROUP_OVERHEAD + RESERVE_MIN / 2 > self.filled {
            return Ok(());
        }
        self.write_group(encode_group(self.sequence, &[], None)).await
    }

    async fn write(&mut self, entries: &[Entry], hard_state: &HardState) -> IoResult<()> {
        self.write_group(encode_group(self.sequence, entries, Some(hard_state))).await
    }

    async fn write_group(&mut self, group: Bytes) -> IoResult<()> {
        let length = group.len() as u64;
        self.file.write_at(self.end, &[group]).await?;
        self.file.sync_data().await?;
        self.end += length;
        self.filled = self.filled.max(self.end);
        self.sequence += 1;
        Ok(())
    }

    /// Replaces the log by a snapshot and a log with the later entries. If the disk is full, and the reserve too small,
    /// the old files stay in use.
    pub(super) async fn replace(&mut self, with: &Compacted) -> IoResult<()> {
        let Compacted { index, file: bytes, entries, hard_state } = with;
        let path = log_path(&self.directory, *index);
        if path == self.path {
            return Ok(());
        }
        let mut has_shrunk = false;
        let new = loop {
            let error = match self.write_next(&path, bytes, entries, hard_state).await {
                Err(error) if error.kind == IoErrorKind::StorageFull => self.keep_old(error, &path, bytes).await,
                written => break written?,
            };
            if error.kind != IoErrorKind::StorageFull || has_shrunk || !self.shrink(bytes.len()).await? {
                return Err(error);
            }
            has_shrunk = true;
        };
        let old = std::mem::replace(self, new);
        // If this fails, the next start removes the file.
        if let Err(error) = self.runtime.remove_file(&old.path).await {
            tracing::warn!("failed to remove an old metadata log: {error}");
        }
        // An open file keeps its space.
        let _ = old.file.close().await;
        match self.runtime.write_large_file_atomic(&self.directory.join(SNAPSHOT_COPY), bytes.clone()).await {
            Err(error) if error.kind == IoErrorKind::StorageFull => {
                tracing::warn!("failed to write the backup copy of the metadata snapshot: {error}");
            }
            copied => copied?,
        }
        if has_shrunk {
            // Takes the space of the old log, before records do.
            self.reserve(0, true).await?;
            self.is_full = true;
        }
        Ok(())
    }

    /// Gives a part of the reserve back to the disk, for a snapshot of `snapshot` bytes and its log. Returns false if
    /// too little would be left.
    async fn shrink(&mut self, snapshot: usize) -> IoResult<bool> {
        let bytes = 2 * FILL_STEP + snapshot.next_multiple_of(BLOCK) as u64;
        let length = self.filled.saturating_sub(bytes);
        if length < self.end + RESERVE_MIN {
            return Ok(false);
        }
        self.file.truncate(length).await?;
        self.filled = length;
        // Journaling file systems reuse freed blocks only after their own journal is written.
        self.file.sync_data().await?;
        Ok(true)
    }

    /// Writes a new log, and then the snapshot that it follows.
    async fn write_next(
        &self,
        path: &Path,
        snapshot: &Bytes,
        entries: &[Entry],
        hard_state: &HardState,
    ) -> IoResult<Self> {
        let options = OpenOptions { create: true, truncate: true, ..OpenOptions::default() };
        let mut new = Self {
            runtime: self.runtime.clone(),
            directory: self.directory.clone(),
            path: path.to_owned(),
            file: self.runtime.open(path, options).await?,
            end: 0,
            filled: 0,
            sequence: 1,
            snapshot: snapshot.len() as u64,
            is_alone: self.is_alone,
            is_full: false,
        };
        let records: usize = entries.iter().map(|e| e.data.len() + e.context.len() + BLOCK).sum();
        new.fill((records as u64 + GROUP_OVERHEAD + RESERVE_MIN).next_multiple_of(FILL_STEP)).await?;
        new.write(entries, hard_state).await?;
        self.runtime.sync_dir(&self.directory).await?;
        self.runtime.write_large_file_atomic(&self.directory.join(SNAPSHOT), snapshot.clone()).await?;
        Ok(new)
    }

    /// Removes the log that [`Self::write_next`] has begun at `path`, because the disk is full and others need the
    /// room. Returns the error, of another kind if the old log must not go on.
    async fn keep_old(&self, mut error: IoError, path: &Path, snapshot: &[u8]) -> IoError {
        let is_replaced = match self.runtime.read_file(&self.directory.join(SNAPSHOT)).await {
            Ok(found) => found == snapshot,
            // The device cannot read it: it is the old one, because what was just written is in memory.
            Err(e) => !matches!(e.kind, IoErrorKind::NotFound | IoErrorKind::Device),
        };
        if is_replaced {
            // Only the sync of the name has failed: after a crash, either snapshot may be there with its log.
            error.kind = IoErrorKind::Other;
        } else {
            // If this fails, the next start removes the file.
            let _ = self.runtime.remove_file(path).await;
        }
        error
    }
}

/// Writes the last group again, the same bytes at the same place, and flushes. The flush of the last group may have failed
/// and ended the process. The group can then be read, but a later flush would not make it durable. All groups before it
/// were flushed.
async fn write_last_again(file: &File, bytes: &Bytes, found: &Replayed) -> IoResult<()> {
    let end = usize::try_from(found.end).expect("it was read").min(bytes.len());
    let group = bytes.slice(usize::try_from(found.last).expect("it was read")..end);
    if group.is_empty() {
        return Ok(());
    }
    let padding = Bytes::from(vec![0; group.len().next_multiple_of(BLOCK) - group.len()]);
    file.write_at(found.last, &[group, padding]).await?;
    file.sync_data().await
}

/// Returns the image of the snapshot. Also checks that this version can decode every entry after the snapshot, and
/// supports the feature levels at the end of the log.
pub(super) fn image_of(durable: &Durable, directory: &Path) -> Result<ClusterImage, ControllerError> {
    let image = match &durable.snapshot {
        None => ClusterImage::default(),
        Some(snapshot) => {
            let records =
                decode_records(snapshot.records.clone()).map_err(|e| damaged(&directory.join(SNAPSHOT), &e))?;
            let mut image = ClusterImage::from_snapshot(snapshot.index, records);
            image.term = snapshot.term;
            image
        }
    };
    let path = log_path(directory, image.index);
    let mut features = image.features.clone();
    for entry in &durable.log.entries {
        let refuse = |what: &dyn std::fmt::Display| {
            ControllerError::Damaged(format!("{}: entry {}: {what}", path.display(), entry.index))
        };
        let records = entry_records(entry).and_then(decode_records).map_err(|e| refuse(&e))?;
        for record in records {
            if let MetadataRecord::FeatureLevelChanged { name, level } = record {
                features.set(&name, level);
            }
        }
    }
    match features.unsupported() {
        None => Ok(image),
        Some(problem) => Err(ControllerError::Damaged(format!(
            "{}: {problem}. It was set by a newer Coreline: start that version or a later one, and lower the level \
             with kafka-features before you downgrade to this version",
            directory.display()
        ))),
    }
}

/// Returns the id of the cluster: that of the snapshot's `image`, or of the log after it. Empty if there is none.
pub(super) fn cluster_id(image: &ClusterImage, durable: &Durable) -> String {
    if !image.cluster_id.is_empty() {
        return image.cluster_id.clone();
    }
    let records = |entry: &Entry| entry_records(entry).and_then(decode_records).unwrap_or_default();
    let formatted = durable.log.entries.iter().flat_map(records).find_map(|record| match record {
        MetadataRecord::ClusterFormatted { cluster_id } => Some(cluster_id),
        _ => None,
    });
    formatted.unwrap_or_default()
}

/// Reads the snapshot; `None` if there is none. If it is damaged, unreadable or missing, its copy takes its place,
/// provided that the log which continues the copy is there.
async fn read_snapshot(runtime: &Runtime, directory: &Path) -> Result<Option<SnapshotFile>, ControllerError> {
    let path = directory.join(SNAPSHOT);
    let problem = match runtime.read_file(&path).await {
        Ok(bytes) => match decode_snapshot(bytes.into()) {
            Ok(snapshot) => return Ok(Some(snapshot)),
            Err(e) if e.newer => return Err(damaged(&path, &e)),
            Err(e) => Some(e.to_string()),
        },
        Err(e) if e.kind == IoErrorKind::NotFound => None,
        Err(e) if e.kind == IoErrorKind::Device => Some(format!("cannot be read: {}", e.cause)),
        Err(e) => return Err(e.into()),
    };
    if let Some((copy, bytes)) = read_snapshot_copy(runtime, directory).await? {
        let what = problem.as_deref().unwrap_or("missing");
        tracing::warn!("{}: {what}. Restoring it from its intact copy: nothing is lost", path.display());
        match runtime.write_file_atomic(&path, &bytes).await {
            // The copy is enough until there is room.
            Err(e) if e.kind == IoErrorKind::StorageFull => {}
            replaced => replaced?,
        }
        return Ok(Some(copy));
    }
    match problem {
        None => Ok(None),
        Some(what) => Err(ControllerError::Damaged(format!(
            "{}: {what}. The file contains topics and settings: restore it from a backup",
            path.display()
        ))),
    }
}

/// Reads the copy of the snapshot. `None` if there is none, if it is damaged or unreadable, or if it is older than the
/// log.
async fn read_snapshot_copy(
    runtime: &Runtime,
    directory: &Path,
) -> Result<Option<(SnapshotFile, Bytes)>, ControllerError> {
    let bytes = match runtime.read_file(&directory.join(SNAPSHOT_COPY)).await {
        Ok(bytes) => Bytes::from(bytes),
        Err(e) if matches!(e.kind, IoErrorKind::NotFound | IoErrorKind::Device) => return Ok(None),
        Err(e) => return Err(e.into()),
    };
    let Ok(copy) = decode_snapshot(bytes.clone()) else { return Ok(None) };
    let log = log_name(copy.index);
    let continues = runtime.list_dir(directory).await?.iter().any(|entry| entry.name == log);
    Ok(continues.then_some((copy, bytes)))
}

/// Returns the names of the files in the directory of the metadata log.
pub(super) async fn metadata_files(runtime: &Runtime, data_dir: &Path) -> IoResult<Vec<String>> {
    match runtime.list_dir(&data_dir.join(METADATA_DIRECTORY)).await {
        Ok(entries) => Ok(entries.into_iter().map(|entry| entry.name).collect()),
        Err(e) if e.kind == IoErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(e),
    }
}

fn log_path(directory: &Path, snapshot: u64) -> PathBuf {
    directory.join(log_name(snapshot))
}

async fn other_logs(runtime: &Runtime, directory: &Path, current: &Path) -> Result<Vec<PathBuf>, IoError> {
    let entries = runtime.list_dir(directory).await?;
    let logs = entries.iter().filter(|e| is_log_name(&e.name)).map(|e| directory.join(&e.name));
    Ok(logs.filter(|path| path != current).collect())
}

/// Returns the error for a snapshot without its log, or for a log without its snapshot. A node can go on without the
/// log, but not without the snapshot. `problem` is that of the log at `path`: it is missing or empty.
fn incomplete(directory: &Path, path: &Path, problem: &str, other: Option<&PathBuf>) -> ControllerError {
    let snapshot = directory.join(SNAPSHOT);
    let what = format!("{}: {problem}, but {} exists", path.display(), other.unwrap_or(&snapshot).display());
    ControllerError::Damaged(match other {
        Some(_) => format!("{what}. Restore the directory {} from a backup", directory.display()),
        None => format!(
            "{what}: changes to topics and settings since the snapshot are lost. Restore the file from a backup, or \
             continue without these changes: {}",
            salvage_command(directory)
        ),
    })
}

/// Returns the error for a log that lacks its end, and with that perhaps topics, ACLs and votes.
fn truncated(path: &Path, len: usize, config: &BrokerConfig) -> ControllerError {
    let path = path.display();
    ControllerError::Damaged(format!(
        "{path}: truncated at byte {len}, so changes to topics, settings and ACLs may be lost. If other controllers have the \
         metadata, move meta.properties and {METADATA_DIRECTORY} out of {}, and run `coreline storage format` on it with the \
         cluster ID. Otherwise restore the file from a backup, or continue without these changes: truncate -s +1M {path}",
        config.data_dir.display()
    ))
}

/// Returns the error for a member of a cluster without its metadata. It may have voted, and must not vote again.
fn lost_vote(data_dir: &Path, path: &Path, exists: bool) -> ControllerError {
    ControllerError::Damaged(format!(
        "{}: {}, so this node has lost the record of its votes. Move meta.properties and {METADATA_DIRECTORY} out of \
         {}, run `coreline storage format` on it with the cluster ID, and start the node: it joins as a new member. \
         The records of its partitions are kept",
        path.display(),
        if exists { "empty or corrupt" } else { "missing" },
        data_dir.display()
    ))
}

/// Returns the error for a log whose bytes `from..to` were flushed, but do not hold complete groups.
fn damaged_before(
    directory: &Path,
    path: &Path,
    snapshot: Option<&SnapshotFile>,
    bytes: &Bytes,
    (from, to): (u64, u64),
) -> ControllerError {
    let lost = match Salvage::read(snapshot, Some(bytes)) {
        Ok(salvage) => salvage.lost_in_words(),
        Err(error) => error.to_string(),
    };
    ControllerError::Damaged(format!(
        "{}: corrupt at byte {from}: byte {to} is intact, and was written after the preceding bytes were synced. \
         Lost: {lost}. Restore the file from a backup, or continue without the lost changes: {}",
        path.display(),
        salvage_command(directory)
    ))
}

fn damaged(path: &Path, error: &coreline_cluster::controller::DecodeError) -> ControllerError {
    ControllerError::Damaged(format!("{}: {error}", path.display()))
}
