//! Settles partitions after an unclean stop: makes data durable that is readable but may not be durable.
//!
//! If a sync fails and ends the process, data may stay readable from a cache although no later sync covers it: the
//! kernel, or the device, reports a lost write only once. If the next process treated this data as durable and the
//! journal freed its copy, a power loss would destroy it. So everything that is not *known* to be synced is written
//! again, the same bytes at the same place, and then synced, before anybody can read it:
//!
//! ```text
//! last segment       [ known to be synced ][ the rest: written again ]
//!                      up to the newest index entry or snapshot, or as far as the journal shows (`synced_by_journal`):
//!                      all of these are written after the sync
//! its indexes        written again as a whole: their sync at the end of the segment may have failed
//! sealed segments    known to be synced: the next segment's file is created after the sync
//! log start          its file gets its name after the contents are synced, but the name may not be durable
//! ```
//! A power loss in the middle does no harm: it leaves each sector old or new, and both are the same.

use crate::checkpoints::states::Invalidated;
use crate::file_names::LOG_START_FILE;
use crate::files::guard::WriteGuard;
use crate::files::shared_io::Unsynced;
use crate::frame_reader::{READ_BYTES, write_again};
use crate::partition::{Log, Partition, Segment};
use crate::recovery::Loader;
use crate::recovery::journal_contents::Recovered;
use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_io::{BLOCK, DirContents, File, IoError, IoErrorKind, IoResult};
use std::rc::Rc;

static ZEROS: [u8; BLOCK] = [0; BLOCK];

/// A file, the position from which it must be written again, and its end if that is known.
pub(crate) type Part = (String, u64, Option<u64>);

impl Loader {
    /// Makes everything durable that the scan has accepted, names included. The first `synced` bytes of the last
    /// segment are durable already. `contents` is the directory as the load found it.
    pub(super) async fn settle(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        log: &Log,
        synced: u64,
        contents: &DirContents,
    ) -> Result<(), StoreError> {
        let parts = log.segments.iter().rev().find(|s| s.is_on_disk()).map(|s| parts_to_settle(s, synced, contents));
        let parts = parts.unwrap_or_default();
        // If all records were deleted, this file may be the only one left, and the journal will free its copy of the
        // log start.
        let start_is_named = contents.has(LOG_START_FILE);
        if parts.is_empty() && !start_is_named {
            return Ok(());
        }
        let last = log.segments.iter().rev().find(|s| s.is_on_disk());
        let there = last.map_or_else(|| LOG_START_FILE.to_owned(), |s| file_name(s.base, FileKind::Log));
        let dir = self.storage.files.dir(partition);
        let mut unsynced = Unsynced { files: Vec::new(), there: dir.join(there), dir };
        let guard = self.write_guard(partition).await?;
        for (name, from, to) in parts {
            let written = self.settle_file(&guard, partition, &name, from, to, contents).await;
            unsynced.files.extend(written.map_err(StoreError::io("settle the last segment"))?);
        }
        // The directory's own name was durable before these files were created.
        self.storage.files.sync_settled(unsynced).await
    }

    /// Writes the bytes `from..to` of a file again (`to` is its end), and truncates the file there, because old batches
    /// must never follow new ones. Returns the file, which the caller must sync.
    async fn settle_file(
        &self,
        guard: &WriteGuard<'_, Invalidated>,
        partition: &Partition,
        name: &str,
        from: u64,
        to: Option<u64>,
        contents: &DirContents,
    ) -> IoResult<Option<Rc<File>>> {
        let file = match guard.open(&guard.dir().join(name), false).await {
            Ok(file) => file,
            Err(error) if error.kind == IoErrorKind::NotFound && to.is_none() => return Ok(None),
            Err(error) => return Err(error),
        };
        let size = file.size().await?;
        let to = to.unwrap_or(size);
        let known = contents.files.get(name).filter(|bytes| bytes.len() as u64 >= to);
        let failed = |e: IoError| self.common.lifecycle.write_failed(e);
        match known {
            Some(bytes) => {
                let at = from / BLOCK as u64 * BLOCK as u64;
                let bytes = bytes.slice(at as usize..to as usize);
                if !bytes.is_empty() {
                    let padding = bytes.len().next_multiple_of(BLOCK) - bytes.len();
                    file.write_at(at, &[bytes, Bytes::from_static(&ZEROS[..padding])]).await.map_err(failed)?;
                }
            }
            None => {
                // A write copies what was read.
                let _memory = self.loads.reserve(2 * to.saturating_sub(from).min(READ_BYTES as u64) as usize).await;
                write_again(&self.common.rt, &file, from, to).await.map_err(failed)?;
            }
        }
        // A segment may end with a block that is padded with zeros, as after every write. Indexes need their exact
        // length.
        let (is_segment, has_rest) =
            (name.ends_with(FileKind::Log.extension()), size > to.next_multiple_of(BLOCK as u64));
        if is_segment && has_rest {
            tracing::info!(
                partition = %partition.dir_name(),
                "truncating {name} from {size} to {to} bytes: its last write was interrupted"
            );
        }
        if has_rest || !is_segment {
            file.truncate(to).await.map_err(failed)?;
        }
        Ok(Some(file))
    }

    /// Returns the offset up to which the journal shows that the segments of an unloaded partition were synced: the
    /// last flush that it notes, or the start of its batches after the last gap. If the records before that start were
    /// not synced, the journal would still hold them, and would not continue after a gap.
    pub(super) fn synced_by_journal(&self, partition: &Partition) -> Option<i64> {
        let behind = self.contents.with(partition.id, Recovered::last_run).flatten();
        self.contents.flushed_to(partition.id).max(behind)
    }
}

/// Returns the parts of the last segment's files that may not be durable.
fn parts_to_settle(segment: &Segment, synced: u64, contents: &DirContents) -> Vec<Part> {
    let name = |kind| file_name(segment.base, kind);
    let mut parts = Vec::new();
    let found = contents.entries.iter().find(|e| e.name == name(FileKind::Log)).map_or(u64::MAX, |e| e.len);
    // Other bytes in the last block do not matter, because the next write replaces the whole block. A file without any
    // known batch is included, because its name may not be durable.
    let known = 0 < segment.size && segment.size <= synced && found <= segment.size.next_multiple_of(BLOCK as u64);
    if !known {
        parts.push((name(FileKind::Log), synced, Some(segment.size)));
    }
    for kind in [FileKind::TimeIndex, FileKind::OffsetIndex] {
        // An empty index need not be durable: if it is lost, it is created again.
        if contents.entries.iter().any(|e| e.name == name(kind) && e.len > 0) {
            parts.push((name(kind), 0, None));
        }
    }
    parts
}
