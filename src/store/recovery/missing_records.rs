//! Looks for signs that a log lacks acknowledged records, before its load changes any of its files.
//!
//! After a crash, the first batch that is not whole counts as the end of the log, and what follows is cut off. Usually
//! that is a write which the crash has interrupted, and nobody was answered. But the disk may also have corrupted a
//! batch before the end, or only have sent other bytes than it has. Then the partition is refused, and its files stay
//! as they are: the next load may find everything.
//!
//! | sign | why a crash does not cause it |
//! | --- | --- |
//! | the journal continues after a gap | it releases only what is synced in segments |
//! | the offset index names a later batch | its entries are written after the sync of their batches |
//! | the file with the log start names a later offset | it is written when all records before that are durable |
//! | the journal, or the partition's state, records a later flush | both are written after the sync, and a truncation revokes them first |
//! | a producer snapshot has a later offset | it is written after the sync, and a truncation removes it first |
//! | a leader epoch begins after the log start, but before the first segment | the start is durable before segments are deleted |
//! | the checkpoint has a later high watermark | it also says how much of that was synced, and a truncation lowers it first |
//!
//! A base offset that is corrupt and too high would hide these signs. So the scan takes no batch that the next one overlaps, and
//! `log_end` compares the last one with the ends that the log has had.
//!
//! If only the journal names such a log start offset, that is no sign: with `durability=written`, a power loss may take
//! records of which the first were deleted already.
//!
//! A refused replica tells no leader and no follower where its log ends, so nobody truncates because of it. It leaves
//! the ISR and is fetched again (`replicas/corrupt_replica_replacement.rs`).

use crate::file_names::{EPOCHS_FILE, LOG_START_FILE};
use crate::partition::Partition;
use crate::recovery::Loader;
use crate::recovery::journal_contents::Recovered;
use crate::recovery::load::OnDisk;
use crate::types::{Role, StoreError};
use coreline_formats::log::segment::{FileKind, file_name};
use std::ops::Range;

impl Loader {
    /// Refuses a log that lacks acknowledged records. The journal's part is not added to it yet.
    pub(super) fn check_records(&self, partition: &Partition, on_disk: &OnDisk) -> Result<(), StoreError> {
        let (mut in_segments, start) = (on_disk.log.end(), on_disk.start);
        // Without segments, the log begins with the journal's first batch. As a leader, it would have its followers
        // delete everything before that. A sole replica may begin there, unless it is known to have had segments.
        let had_segments =
            !partition.is_kept_aside() && self.contents.flushed_to(partition.id).is_some_and(|to| to > start);
        if !has_segments(on_disk) && (had_segments || partition.spec.borrow().role != Role::Alone) {
            in_segments = in_segments.min(start);
        }
        let in_journal = |recovered: &Recovered| {
            let journaled_start = recovered.log_start.unwrap_or(0);
            let gap = recovered.gap_after(in_segments, journaled_start.max(start));
            (recovered.end_after(in_segments), journaled_start, gap)
        };
        let in_journal = self.contents.with(partition.id, in_journal);
        let (end, journaled_start, gap) = in_journal.unwrap_or((in_segments, 0, None));
        let refused = |sign: String, way_out: String| {
            Err(StoreError::Corrupt(format!(
                "{}: batches end at offset {in_segments}, but {sign}: the records in between are corrupt or missing. \
                 Restore the directory from a backup; or stop the broker and {way_out}",
                self.storage.files.dir(partition).display()
            )))
        };
        let without = |path: std::path::Display<'_>| format!("remove {path} to accept the loss");
        if let Some(next) = gap {
            // The load that fails moves the journal's part to this file.
            let part = self.refused.path(partition.id);
            let mut way_out = without(part.display());
            if !has_segments(on_disk)
                && let Some(first) = self.contents.with(partition.id, Recovered::last_run).flatten()
            {
                let (file, spec) = (self.storage.files.dir(partition).join(LOG_START_FILE), partition.spec.borrow());
                way_out = format!(
                    "write the 3 lines \"0\", \"1\" and \"{} {} {first}\" to {} to keep the records from that offset on, \
                     or {way_out}",
                    spec.topic,
                    partition.id.index.0,
                    file.display()
                );
            }
            return refused(format!("the journal continues at offset {next}"), way_out);
        }
        let segment = on_disk.log.segments.active();
        let indexed = segment.index().and_then(|index| index.last_entries().0);
        if let Some(entry) = indexed.filter(|entry| entry.offset >= end) {
            let index = self.storage.files.segment_path(partition, segment.base, FileKind::OffsetIndex);
            return refused(format!("the index contains offset {}", entry.offset), without(index.display()));
        }
        // While the journal still has the start, a power loss may have undone a part of the deletion: then the last
        // segment that is there is a full one.
        if start > end && (journaled_start <= end || has_rest(on_disk)) {
            let sign = format!("the log start offset in {LOG_START_FILE} is {start}");
            return refused(sign, "correct the offset in that file, and delete the line with its checksum".to_owned());
        }
        self.check_earlier_ends(partition, on_disk, start.max(journaled_start)..end)
    }

    /// Refuses a log that is known to have had more than the offsets `found` in its segments and in the journal.
    fn check_earlier_ends(&self, partition: &Partition, on_disk: &OnDisk, found: Range<i64>) -> Result<(), StoreError> {
        // Such records are flushed to another directory than the one that the notes describe.
        if partition.is_kept_aside() {
            return Ok(());
        }
        let (id, end) = (partition.id, found.end.max(found.start));
        let refused = |sign: String, proof: std::path::Display<'_>| {
            Err(StoreError::Corrupt(format!(
                "{}: {sign}: acknowledged records are corrupt or missing. Restore the directory from a backup; or, to \
                 accept the loss, stop the broker and remove {}",
                self.storage.files.dir(partition).display(),
                proof
            )))
        };
        if let Some(flushed) = self.contents.flushed_to(id).filter(|flushed| *flushed > end) {
            // The journal forgets the flush at a shutdown, or with its next laps. The load that fails moves it to a file.
            self.contents.hold(id);
            let sign = format!("the log ends at offset {end}, but it was flushed up to offset {flushed}");
            return refused(sign, self.refused.path(id).display());
        }
        if on_disk.producers_to > end {
            let snapshot = on_disk.producers_to;
            let sign = format!("the log ends at offset {end}, but there is a producer snapshot at offset {snapshot}");
            return refused(sign, self.storage.files.segment_path(partition, snapshot, FileKind::Snapshot).display());
        }
        // No list names the segments of a young replica, or of one that has replaced them all since. As a leader, it would
        // have its followers delete what it lacks.
        let first = on_disk.log.segments[0].base;
        let began = on_disk.log.epochs().entries().first().map_or(first, |entry| entry.start.0).max(found.start);
        if began < first
            && partition.spec.borrow().role != Role::Alone
            && !on_disk.contents.entries.is_empty()
            && self.storage.lists.saved(id).is_none_or(|list| list.bases.is_empty() || list.end <= found.start)
        {
            let sign = format!("there are no segments with the offsets {began} to {}", first - 1);
            return refused(sign, self.storage.files.dir(partition).join(EPOCHS_FILE).display());
        }
        let Some(committed) = self.storage.high_watermarks.synced_high_watermark(partition) else { return Ok(()) };
        if committed > end {
            let sign = format!("the log ends at offset {end}, but its high watermark had reached offset {committed}");
            return refused(sign, self.storage.high_watermarks.dir().display());
        }
        Ok(())
    }
}

/// Returns true if the log has a segment file, which may be empty.
pub(super) fn has_segments(OnDisk { log, contents, .. }: &OnDisk) -> bool {
    let name = file_name(log.segments[0].base, FileKind::Log);
    log.segments[0].is_on_disk() || contents.entries.iter().any(|file| file.name == name)
}

/// Returns true if something follows the whole batches of the last segment. The file of a full segment ends with them.
fn has_rest(OnDisk { log, contents, .. }: &OnDisk) -> bool {
    let segment = log.segments.active();
    let name = file_name(segment.base, FileKind::Log);
    contents.entries.iter().any(|file| file.name == name && file.len > segment.size)
}
