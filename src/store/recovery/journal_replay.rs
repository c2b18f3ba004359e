//! Reads the journal when the store opens, and finds the batches of each partition that may not be in its segments.
//!
//! ```text
//! 1. Read the first frame of each file: it names the lap. The newest of them also names the first lap that is needed.
//! 2. Unless the store was closed cleanly at the newest lap, read the needed laps in order, each up to its first
//!    invalid frame. If no crash can have torn that frame (`journal_damage`), refuse to start before writing to any file
//!    of the journal.
//! 3. Sync what was read: after `kill -9` it may be only in the device's cache, and readers will see it. Before that,
//!    write the newest lap again: if its last sync failed, a later sync does not cover the same data.
//! ```
//! A partition takes its part of the journal when it is loaded. The replay does not change the contents of the files.
//! The first frame of this process begins a new lap, so a torn frame stays where it is, and everything after it stays
//! stale.

use crate::frame_reader::{FrameReader, write_again};
use crate::journal::ring::{LapState, Live, Ring, file_name, make_dir, parse_file_name};
use crate::recovery::clean_shutdown::take_clean_mark;
use crate::recovery::journal_contents::{JournalContents, Keep, Recovered, ReplayedEntries, ReplayedLap, Unsettled};
use crate::recovery::journal_damage::Noted;
use crate::types::{StoreError, StoreOptions};
use coreline_formats::cold::Order;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::journal::{Entry, Lap};
use coreline_formats::log::recovery_time::RecoveryCosts;
use coreline_io::{File, OpenOptions, Runtime};
use std::collections::VecDeque;
use std::path::Path;

/// The result of reading the journal.
pub(crate) struct Replay {
    pub(crate) ring: Ring,
    pub(crate) contents: JournalContents,
    /// The measured cost of reading the journal.
    pub(crate) costs: RecoveryCosts,
    /// The store was closed cleanly.
    pub(crate) is_clean: bool,
}

/// A file of the ring, and what its first frame says.
pub(super) struct RingFile {
    pub(super) file: usize,
    /// The length of the file.
    pub(super) bytes: u64,
    /// The lap; `None` if the first frame is invalid.
    pub(super) lap: Option<Lap>,
    /// The first lap that is needed, if the frame says so.
    live_from: Option<Lap>,
    /// The number of frames in the lap before, if the frame says so.
    frames_before: Option<u64>,
}

/// Decides which batches are left out of memory.
#[derive(Clone, Copy)]
struct FlushProofs<'a> {
    /// Returns the offset at which the state checkpoint of a partition ends.
    state_end: &'a dyn Fn(PartitionId) -> Option<i64>,
    /// A load from a state needs all batches after it, also flushed ones. Above this size, as after a full disk has refused
    /// new states, they are left out all the same, and the load reads the directory.
    batch_bytes_max: usize,
}

/// Reads the journal of `options.shard`. `state_end` returns the offset at which the state checkpoint of a partition ends.
pub(crate) async fn replay(
    rt: &Runtime,
    options: &StoreOptions,
    state_end: &dyn Fn(PartitionId) -> Option<i64>,
) -> Result<Replay, StoreError> {
    super::journal_damage::check_directories(rt, options).await?;
    let dir = make_dir(rt, options).await?;
    let mut found = Vec::new();
    for entry in rt.list_dir(&dir).await.map_err(StoreError::io("list the journal"))? {
        if let Some(file) = parse_file_name(&entry.name) {
            found.push(first_frame(rt, &dir, file).await?);
        }
    }
    // Files without a valid first frame hold nothing. They sort first, so they are reused first.
    found.order_by_key(|f| (f.lap, f.file));
    let newest = found.last().and_then(|f| f.lap).unwrap_or_default();
    let mark = take_clean_mark(rt, &dir, newest).await?;
    let last = newest.max(mark.as_ref().map_or(newest, |mark| mark.lap));
    let mark = mark.filter(|mark| mark.lap >= newest);
    let clean = mark.is_some();
    let noted = if clean { Noted::default() } else { super::journal_damage::check_ring(rt, &dir, &found).await? };
    let live_from = found.last().and_then(|f| f.live_from).unwrap_or_default().max(noted.live_from);
    let mut in_frames = ReplayedEntries::default();
    let proofs = FlushProofs { state_end, batch_bytes_max: options.unflushed_bytes_max.saturating_mul(2) };
    let (mut laps, mut free) = (VecDeque::new(), VecDeque::new());
    let (mut frames, began) = (None, rt.now());
    for (n, file) in found.iter().enumerate() {
        match file.lap.filter(|lap| !clean && *lap >= live_from) {
            Some(lap) => {
                let end = End::of(lap, found.get(n + 1), noted);
                let read = read_lap(rt, &dir, (file.file, lap), end, proofs, &mut in_frames).await?;
                in_frames.laps.push(ReplayedLap { lap, file: file.file, frames: read.frames });
                frames = Some(read.frames);
                laps.push_back(LapState { lap, file: file.file, full: true, bytes: read.bytes, live: read.live });
            }
            None => free.push_back(file.file),
        }
    }
    let costs = RecoveryCosts::measured(laps.iter().map(|l| l.bytes).sum(), rt.now().since(began));
    keep_live(&mut laps, &in_frames.recovered);
    // `last` covers the lap of the clean mark, too: each new lap must be newer than the mark.
    let ring = Ring { laps, free, last, frames };
    let unsettled = mark.map_or(Unsettled::All, |mark| Unsettled::Only(mark.unsettled));
    Ok(Replay { ring, contents: JournalContents::new(in_frames, unsettled), costs, is_clean: clean })
}

pub(super) async fn open(rt: &Runtime, dir: &Path, file: usize) -> Result<File, StoreError> {
    rt.open(&dir.join(file_name(file)), OpenOptions::default()).await.map_err(StoreError::io("open the journal"))
}

async fn first_frame(rt: &Runtime, dir: &Path, number: usize) -> Result<RingFile, StoreError> {
    let file = open(rt, dir, number).await?;
    let bytes = file.size().await.map_err(StoreError::io("read the journal"))?;
    let mut reader = FrameReader::new(&file);
    let first = reader.next(None).await?.filter(|(header, _)| header.sequence == 0);
    let Some((header, entries)) = first else {
        return Ok(RingFile { file: number, bytes, lap: None, live_from: None, frames_before: None });
    };
    let said = entries.iter().find_map(|entry| match entry {
        Entry::LiveFrom { lap, frames_before } => Some((*lap, *frames_before)),
        _ => None,
    });
    let (live_from, frames_before) = said.map_or((None, None), |(lap, frames)| (Some(lap), frames));
    Ok(RingFile { file: number, bytes, lap: Some(header.lap), live_from, frames_before })
}

/// What is known about the end of a lap.
#[derive(Clone, Copy, Debug)]
pub(super) enum End {
    /// It is the newest lap: a crash may have torn its end.
    Newest,
    /// The number of frames, according to the next lap or the note about it. `None` if unknown, for example because an
    /// older version wrote that lap.
    Recorded(Option<u64>),
}

impl End {
    /// Returns what is known about the end of `lap`. `next` is the file with the next lap.
    fn of(lap: Lap, next: Option<&RingFile>, noted: Noted) -> Self {
        let Some(next) = next else { return noted.last_frames.map_or(Self::Newest, |all| Self::Recorded(Some(all))) };
        Self::Recorded(next.frames_before.filter(|_| next.lap.map(Lap::number) == Some(lap.number() + 1)))
    }
}

/// The result of reading a lap.
struct LapRead {
    live: IdMap<Live>,
    frames: u64,
    bytes: u64,
}

/// Reads the frames of a lap into `found` and makes them durable. Returns what the lap holds of each partition.
///
/// If a lap has a successor, its last sync succeeded before the successor began. The newest lap may contain frames
/// whose sync failed: they are readable, but a new sync would not cover them. So they are written again first.
async fn read_lap(
    rt: &Runtime,
    dir: &Path,
    (number, lap): (usize, Lap),
    end: End,
    proofs: FlushProofs<'_>,
    found: &mut ReplayedEntries,
) -> Result<LapRead, StoreError> {
    let file = open(rt, dir, number).await?;
    let mut reader = FrameReader::new(&file);
    let mut live: IdMap<Live> = IdMap::default();
    let (mut sequence, mut whole) = (0, 0);
    while let Some((_, entries)) = reader.next(Some((lap, sequence))).await? {
        sequence += 1;
        whole = reader.position();
        for entry in entries {
            apply(entry, proofs, found, &mut live)?;
        }
        rt.yield_if_due().await;
    }
    tracing::debug!(
        file = number,
        lap = lap.0,
        frames = sequence,
        bytes = reader.position(),
        ?end,
        "journal file read"
    );
    super::journal_damage::check_end(rt, dir, &file, (number, lap), (whole, sequence), end).await?;
    if let End::Newest = end {
        write_again(rt, &file, 0, reader.position()).await.map_err(StoreError::io("write the journal again"))?;
    }
    file.sync_data().await.map_err(StoreError::io("sync the journal"))?;
    Ok(LapRead { live, frames: sequence, bytes: reader.position() })
}

fn apply(
    entry: Entry,
    proofs: FlushProofs<'_>,
    found: &mut ReplayedEntries,
    live: &mut IdMap<Live>,
) -> Result<(), StoreError> {
    let partitions = &mut found.recovered;
    match entry {
        Entry::Batches { partition, base_offset, bytes } => {
            let flushed = (proofs.state_end)(partition).unwrap_or(0);
            let added = partitions.get_or_default(partition).add(base_offset.0, &bytes, Keep::From(flushed));
            let added = added.map_err(|e| StoreError::Corrupt(format!("journal, {partition}: {e}")))?;
            found.batch_bytes += added.bytes;
            if added.end > base_offset.0 {
                let live = live.get_or_default(partition);
                live.end = live.end.max(added.end);
            }
        }
        Entry::Truncate { partition, to } => {
            partitions.get_or_default(partition).cut(to.0);
            if let Some(note) = found.flushed.get_mut(&partition) {
                note.cut(to.0);
            }
        }
        Entry::Flushed { partition, to, mark } => {
            found.flushed.get_or_default(partition).flushed(to.0, mark);
            if found.batch_bytes > proofs.batch_bytes_max || (proofs.state_end)(partition).is_none() {
                found.batch_bytes -= partitions.get_mut(&partition).map_or(0, |recovered| recovered.leave_out(to.0));
            }
        }
        Entry::LogStart { partition, start } => {
            let recovered = partitions.get_or_default(partition);
            recovered.log_start = recovered.log_start.max(Some(start.0));
            live.get_or_default(partition).log_start = true;
        }
        Entry::Deleted { partition } => {
            partitions.remove(&partition);
            found.flushed.remove(&partition);
        }
        // `State` and `Touched` entries are in a separate file (see `checkpoints::states`).
        Entry::HighWatermark { .. } | Entry::LiveFrom { .. } | Entry::State { .. } | Entry::Touched { .. } => {}
    }
    Ok(())
}

/// Removes truncated and deleted records from what the laps hold, so that these records do not keep a lap in use.
fn keep_live(laps: &mut VecDeque<LapState>, partitions: &IdMap<Recovered>) {
    for lap in laps {
        lap.live.retain(|id, live| match partitions.get(&id) {
            Some(found) if found.end_after(0) > 0 || found.log_start.is_some() => {
                live.end = live.end.min(found.end_after(0));
                true
            }
            _ => false,
        });
    }
}
