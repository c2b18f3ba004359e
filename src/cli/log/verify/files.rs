//! Checks one file. Segments are checked in `segment`.

use super::super::dump::checkpoints::checkpoint_problem;
use super::super::dump::journal::{frames, lap_text};
use super::super::{Kind, kind_of};
use super::{Unit, segment};
use bytes::Bytes;
use coreline_cluster::controller::raft_log::{decode_snapshot, group_after, is_truncated, replay};
use coreline_cluster::controller::raft_wire::entry_records;
use coreline_cluster::controller::records::decode_records;
use coreline_cluster::disks::placement_file::PlacementFile;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch;
use coreline_formats::log::journal::{BLOCK, Entry, FrameHeader, decode_frame};
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment::FileKind;
use coreline_formats::log::txn_index;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// A problem in a file.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::log) struct Finding {
    pub(in crate::log) file: PathBuf,
    pub(in crate::log) byte: u64,
    /// True if records are lost, or would be read wrong. Otherwise the next start of the node repairs the file.
    pub(in crate::log) damage: bool,
    pub(in crate::log) what: String,
}

/// The result of checking one file.
#[derive(Debug, Default)]
pub(super) struct Checked {
    pub(super) batches: u64,
    pub(super) records: u64,
    /// The offset after a segment's last record.
    pub(super) next_offset: Option<i64>,
    pub(super) findings: Vec<Finding>,
}

impl Checked {
    pub(super) fn report(&mut self, file: &Path, byte: u64, damage: bool, what: impl Into<String>) {
        self.findings.push(Finding { file: file.to_owned(), byte, damage, what: what.into() });
    }
}

/// Checks one file. Adds the number of bytes read to `done`.
pub(super) fn check(unit: &Unit, done: &AtomicU64) -> Checked {
    let mut checked = Checked::default();
    if let Err(e) = check_kind(unit, done, &mut checked) {
        checked.report(&unit.path, 0, true, format!("failed to read the file: {e}"));
    }
    checked
}

fn check_kind(unit: &Unit, done: &AtomicU64, checked: &mut Checked) -> io::Result<()> {
    let path = unit.path.as_path();
    if let Kind::Partition(base, FileKind::Log) = unit.kind {
        return segment::check(unit, base, done, checked);
    }
    let bytes = Bytes::from(fs::read(path)?);
    done.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    match kind_of(path) {
        Some(Kind::Partition(base, FileKind::TxnIndex)) => {
            let (entries, whole) = txn_index::decode(&bytes, Offset(base));
            if !whole {
                let byte = (entries.len() * txn_index::ENTRY_LEN) as u64;
                checked.report(
                    path,
                    byte,
                    false,
                    "the entry is not an aborted transaction of this segment; the index will be rebuilt",
                );
            }
        }
        Some(Kind::Partition(..)) if ProducerStates::decode_snapshot(&bytes).is_some() => {}
        Some(Kind::Partition(..)) => {
            checked.report(
                path,
                0,
                false,
                "the snapshot's checksum is invalid; the producer state will be rebuilt from the segments",
            );
        }
        Some(Kind::Journal) => check_journal(path, &bytes, checked),
        Some(Kind::MetadataLog) => check_metadata_log(path, &bytes, checked),
        Some(Kind::MetadataSnapshot) => {
            if let Err(e) = decode_snapshot(bytes).and_then(|s| decode_records(s.records)) {
                checked.report(path, 0, true, e.to_string());
            }
        }
        Some(Kind::Placement) => {
            if let Err(e) = PlacementFile::decode(&bytes) {
                checked.report(path, 0, true, e.to_string());
            }
        }
        Some(kind) => {
            if let Some(problem) = checkpoint_problem(&String::from_utf8_lossy(&bytes), kind) {
                checked.report(path, 0, true, problem);
            }
        }
        None => {}
    }
    Ok(())
}

fn check_journal(path: &Path, file: &Bytes, checked: &mut Checked) {
    let (frames, end) = frames(file);
    for (position, _, entries) in &frames {
        for entry in entries {
            let Entry::Batches { bytes, base_offset, partition } = entry else { continue };
            let mut expected = base_offset.0;
            for found in batch::batches(bytes) {
                let judged =
                    found.and_then(|(header, range)| batch::check_crc(&header, &bytes[range]).map(|()| header));
                match judged {
                    // The batch is not counted here, because it is, or will be, in a segment, too.
                    Ok(header) => {
                        if header.base_offset.0 < expected {
                            let what = format!("{partition}: offset {}, expected {expected}", header.base_offset);
                            checked.report(path, *position as u64, true, what);
                        }
                        expected = header.next_offset().0;
                    }
                    Err(e) => checked.report(path, *position as u64, true, format!("{partition}: {e}")),
                }
            }
        }
    }
    // A frame is written only after the previous one was flushed. If an intact frame follows, the gap before it is
    // damage, and not the torn end of the journal.
    let Some((_, last, _)) = frames.last() else { return };
    for at in (end..file.len()).step_by(BLOCK) {
        let later = FrameHeader::parse(&file[at..]).filter(|h| h.lap == last.lap && h.vouches_for(last.sequence + 1));
        if later.is_some() && decode_frame(&file.slice(at..)).is_some() {
            let what = format!(
                "frame {} of lap {} is missing, but a later frame is at byte {at}",
                last.sequence + 1,
                lap_text(last.lap)
            );
            checked.report(path, end as u64, true, what);
            return;
        }
    }
}

fn check_metadata_log(path: &Path, file: &Bytes, checked: &mut Checked) {
    let found = match replay(file) {
        Ok(found) => found,
        Err(e) => return checked.report(path, 0, true, e.to_string()),
    };
    if let Some(after) = group_after(file, &found) {
        let what = format!("a write group is corrupt, but the one at byte {after} is intact");
        checked.report(path, found.end, true, what);
    } else if is_truncated(file, &found) {
        checked.report(path, found.end, true, "the file is truncated".to_owned());
    }
    for entry in found.entries {
        if let Err(e) = entry_records(&entry).and_then(decode_records) {
            checked.report(path, 0, true, format!("entry {}: {e}", entry.index));
        }
    }
}
