//! Copies the files of a partition, and checks each batch before that.
//!
//! ```text
//! 1. partition.metadata is removed     what is in the new directory does not count
//! 2. segments, oldest first            a copy gets its name once it is durable, and the time of the original
//! 3. indexes, snapshots, checkpoints   durable, too
//! 4. partition.metadata is written     all of it is there
//! ```
//! So an import that is repeated passes over partitions that are complete, and over closed segments of the others,
//! unless Kafka has changed the originals since.

use super::kafka_directory::PartitionFiles;
use crate::log::batch_reader::{BatchReader, Next};
use crate::log::data_dir::{bases_of, names, read_if_there, sync_dir, write_synced};
use coreline_formats::ids::{Offset, TopicId};
use coreline_formats::log::compaction::CleanerCheckpoint;
use coreline_formats::log::index::{OFFSET_ENTRY_LEN, OffsetEntry, valid_offset_index, valid_time_index};
use coreline_formats::log::known_gaps::GAPS_FILE;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::{batch, log_start, partition_metadata, txn_index};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

/// Written last: without it, the copy is not complete.
const TOPIC_FILE: &str = "partition.metadata";
const EPOCHS_FILE: &str = "leader-epoch-checkpoint";
const LOG_START_FILE: &str = "log-start-offset-checkpoint";
/// A node keeps as many snapshots of the producers.
const SNAPSHOTS: usize = 2;

/// A partition to copy.
#[derive(Debug)]
pub(super) struct Job<'a> {
    pub(super) topic: &'a str,
    pub(super) index: i32,
    pub(super) id: TopicId,
    pub(super) files: &'a PartitionFiles,
    /// The new directory.
    pub(super) to: PathBuf,
}

/// The part of a segment that is whole.
struct Whole {
    bytes: u64,
    /// The offset after the last batch.
    end: i64,
    /// What is wrong with the batch after it; `None` at the end of the segment.
    damage: Option<String>,
}

/// Copies a partition, and adds the bytes of its segments to `done`. Returns what is damaged, with file and byte. The
/// copy ends before the damage if the user `accepts_loss`; otherwise it stays incomplete.
pub(super) fn copy(job: &Job<'_>, accepts_loss: bool, done: &AtomicU64) -> io::Result<Option<String>> {
    let files = names(&job.files.path)?;
    if let Some(name) = files.iter().find(|name| name.ends_with(".swap")) {
        let what = format!("{name}: Kafka was stopped during a compaction: start it, and shut it down with SIGTERM");
        return Err(io::Error::other(what));
    }
    let bases = bases_of(&files, FileKind::Log);
    if is_complete(job, &bases)? {
        done.fetch_add(bytes_of(job, &bases)?, Ordering::Relaxed);
        return Ok(None);
    }
    fs::create_dir_all(&job.to)?;
    remove_file(&job.to.join(TOPIC_FILE))?;
    let mut copied = BTreeSet::new();
    let (mut end, mut damage) = (0, None);
    for (at, base) in bases.iter().enumerate() {
        let (name, is_last) = (file_name(*base, FileKind::Log), at + 1 == bases.len());
        let (from, to) = (job.files.path.join(&name), job.to.join(&name));
        // The end of the last one must be known.
        if is_last || !is_same(&from, &to)? {
            let whole = check(&from, *base, is_last, done)?;
            damage = whole.damage.map(|what| format!("{}: corrupt at byte {}: {what}", from.display(), whole.bytes));
            if damage.is_none() && is_last && whole.end < job.files.noted_end {
                let (shown, end, noted) = (job.files.path.display(), whole.end, job.files.noted_end);
                damage = Some(format!("{shown}: ends at offset {end}, but Kafka's log end offset was {noted}"));
            }
            if damage.is_some() && !accepts_loss {
                return Ok(damage);
            }
            copy_segment(&from, &to, whole.bytes)?;
            end = whole.end;
        } else {
            done.fetch_add(fs::metadata(&from)?.len(), Ordering::Relaxed);
        }
        copied.insert(name);
        copy_indexes(job, *base, damage.is_some(), &mut copied)?;
        if damage.is_some() {
            break;
        }
    }
    copy_small_files(job, &files, end, &mut copied)?;
    for name in names(&job.to)?.iter().filter(|name| !copied.contains(*name)) {
        fs::remove_file(job.to.join(name))?;
    }
    // After a power loss, the file that follows must not be there without the others.
    sync_dir(&job.to)?;
    write_synced(&job.to.join(TOPIC_FILE), [partition_metadata::encode(job.id)])?;
    sync_dir(&job.to)?;
    Ok(damage)
}

fn bytes_of(job: &Job<'_>, bases: &[i64]) -> io::Result<u64> {
    let mut bytes = 0;
    for base in bases {
        bytes += fs::metadata(job.files.path.join(file_name(*base, FileKind::Log)))?.len();
    }
    Ok(bytes)
}

/// Returns the text of the file with the log start offset. Kafka has one such file for all partitions.
fn checkpoint(job: &Job<'_>, offset: i64) -> String {
    log_start::encode(job.topic, job.index, offset)
}

/// Returns true if an earlier call has copied everything, and segments and log start have not changed since.
fn is_complete(job: &Job<'_>, bases: &[i64]) -> io::Result<bool> {
    let topic = fs::read_to_string(job.to.join(TOPIC_FILE)).ok();
    if topic.and_then(|text| partition_metadata::decode(&text)) != Some(job.id) {
        return Ok(false);
    }
    let log_start = fs::read_to_string(job.to.join(LOG_START_FILE)).ok();
    if log_start != job.files.log_start.map(|offset| checkpoint(job, offset)) {
        return Ok(false);
    }
    if bases_of(&names(&job.to)?, FileKind::Log) != bases {
        return Ok(false);
    }
    for base in bases {
        let name = file_name(*base, FileKind::Log);
        if !is_same(&job.files.path.join(&name), &job.to.join(&name))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns true if the copy of a segment is there, and has the size and the time of the original.
fn is_same(original: &Path, copy: &Path) -> io::Result<bool> {
    let found = match fs::metadata(copy) {
        Ok(found) => found,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(e) => return Err(e),
    };
    let original = fs::metadata(original)?;
    Ok(found.len() == original.len() && found.modified()? == original.modified()?)
}

/// Reads a segment up to its end, or to the first batch that is damaged. The last one may end with zeros.
fn check(path: &Path, base: i64, is_last: bool, done: &AtomicU64) -> io::Result<Whole> {
    let mut reader = BatchReader::open(path)?;
    let mut whole = Whole { bytes: 0, end: base, damage: None };
    loop {
        whole.damage = match reader.next()? {
            Next::Batch { header, bytes, .. } => {
                let begin = header.base_offset.0;
                if let Err(e) = batch::check_crc(&header, &bytes) {
                    Some(e.to_string())
                } else if begin < whole.end {
                    Some(format!("a batch starts at offset {begin}, expected at least {}", whole.end))
                } else {
                    whole.bytes += bytes.len() as u64;
                    whole.end = header.next_offset().0;
                    done.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                    continue;
                }
            }
            Next::Padding { bytes, .. } if !is_last => Some(format!("{bytes} bytes of zeros follow")),
            Next::End | Next::Padding { .. } => None,
            Next::Invalid { why, .. } => Some(why),
        };
        return Ok(whole);
    }
}

/// Copies the beginning of a segment. The kernel does it, on some file systems without writing the data again.
fn copy_segment(from: &Path, to: &Path, bytes: u64) -> io::Result<()> {
    let part = to.with_extension("part");
    let (original, mut copy) = (File::open(from)?, File::create(&part)?);
    // Retention asks for it where records have no timestamps.
    let modified: SystemTime = original.metadata()?.modified()?;
    let copied = io::copy(&mut original.take(bytes), &mut copy)?;
    if copied != bytes {
        let what = format!(
            "{}: only {copied} of {bytes} bytes could be read: was Kafka restarted during the import?",
            from.display()
        );
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, what));
    }
    copy.set_modified(modified)?;
    copy.sync_all()?;
    fs::rename(&part, to)
}

/// Copies the indexes of a segment. The node builds those that are missing. If the segment `is_cut`, its entries may
/// point past the end.
fn copy_indexes(job: &Job<'_>, base: i64, is_cut: bool, copied: &mut BTreeSet<String>) -> io::Result<()> {
    let segment = job.to.join(file_name(base, FileKind::Log));
    let log_bytes = fs::metadata(&segment)?.len();
    for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex] {
        let name = file_name(base, kind);
        if is_cut && kind != FileKind::TxnIndex {
            continue;
        }
        let Some(mut bytes) = read_if_there(&job.files.path.join(&name))? else { continue };
        if kind == FileKind::TxnIndex {
            bytes = txn_index::without_empty(&bytes);
            // Older versions of Kafka make this file for each segment.
            if bytes.is_empty() {
                continue;
            }
        }
        let valid = match kind {
            FileKind::OffsetIndex => valid_offset_index(&bytes, base, log_bytes),
            FileKind::TimeIndex => valid_time_index(&bytes, base),
            _ => bytes.len(),
        };
        // After a crash, Kafka's indexes end with zeros.
        let is_whole = bytes[valid..].iter().all(|byte| *byte == 0);
        if is_whole && (valid > 0 || bytes.is_empty()) {
            bytes.truncate(valid);
            if kind == FileKind::OffsetIndex {
                correct_last_entry(&mut bytes, base, &segment)?;
            }
            write_synced(&job.to.join(&name), [&bytes])?;
            copied.insert(name);
        }
    }
    Ok(())
}

/// Gives the last entry of an offset index the offset of its batch. Kafka 2 and 3 write one entry for batches that were
/// appended together, as followers do, with the last offset of them all. Such an entry does not tell a node where the
/// log ends: it would read the whole segment at the first use of the partition.
fn correct_last_entry(index: &mut [u8], base: i64, segment: &Path) -> io::Result<()> {
    let Some(last) = OffsetEntry::last(index, base) else { return Ok(()) };
    let (mut file, position) = (File::open(segment)?, u64::from(last.position));
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(position))?;
    if let Next::Batch { header, .. } = BatchReader::new(file, length - position).next()?
        && header.base_offset.0 <= last.offset
        && let Some(entry) = (OffsetEntry { offset: header.last_offset().0, ..last }).encode(base)
    {
        let begin = index.len() - OFFSET_ENTRY_LEN;
        index[begin..].copy_from_slice(&entry);
    }
    Ok(())
}

/// Copies what else a node needs to know of a log that ends at `end`.
fn copy_small_files(job: &Job<'_>, files: &[String], end: i64, copied: &mut BTreeSet<String>) -> io::Result<()> {
    let mut put = |name: String, bytes: &[u8]| {
        write_synced(&job.to.join(&name), [bytes])?;
        copied.insert(name);
        io::Result::Ok(())
    };
    let snapshots = bases_of(files, FileKind::Snapshot).into_iter().filter(|offset| *offset <= end);
    for offset in snapshots.rev().take(SNAPSHOTS) {
        let name = file_name(offset, FileKind::Snapshot);
        let bytes = fs::read(job.files.path.join(&name))?;
        put(name, &bytes)?;
    }
    if files.iter().any(|name| name == EPOCHS_FILE) {
        let text = fs::read(job.files.path.join(EPOCHS_FILE))?;
        if let Some(mut epochs) = std::str::from_utf8(&text).ok().and_then(LeaderEpochs::decode) {
            // Those of a tiered topic begin in Kafka's object store. A replica would take that for a lost segment.
            let first = bases_of(files, FileKind::Log).first().copied().unwrap_or_default();
            epochs.truncate_from_start(Offset(first));
            put(EPOCHS_FILE.to_owned(), epochs.encode().as_bytes())?;
        }
    }
    if let Some(start) = job.files.log_start {
        put(LOG_START_FILE.to_owned(), checkpoint(job, start.min(end)).as_bytes())?;
    }
    if let Some(compacted_end) = job.files.cleaned_to.map(|offset| offset.min(end)) {
        let cleaned = CleanerCheckpoint { compacted_end, removed_end: compacted_end };
        put("cleaner-offset-checkpoint".to_owned(), cleaned.encode(job.topic, job.index).as_bytes())?;
    }
    // The plan has refused those that neither compaction nor `--accept-loss` explains.
    if !job.files.gaps.is_empty() {
        put(GAPS_FILE.to_owned(), &[])?;
    }
    Ok(())
}

fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
