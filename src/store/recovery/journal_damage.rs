//! Distinguishes corruption of the journal from what a crash leaves behind. If data is missing that was durable, the
//! start is refused: otherwise acknowledged records would be lost silently. These rules hold for every crash:
//!
//! | corruption | no corruption |
//! | --- | --- |
//! | a frame is invalid, although it was durable | the last frames of the newest lap are torn or were not synced |
//! | a lap has fewer frames than the next lap, or the note about that one, says: it was synced before that one began | |
//! | a needed lap is missing: before a file is reused, a note says which laps are needed | |
//! | the newest lap's file is missing, or its first frame is invalid, although it was durable | the first frame is torn |
//! | the newest lap's file is shorter than it was before its first frame | a full disk refused the file's length, so the note has none |
//! | a shard's directory is missing, though a lap was begun in it after the last clean shutdown | |
//!
//! A frame was durable if a later frame of its lap says so ([`FrameHeader::vouches_for`]). Laps of older versions lack
//! this information: an invalid frame in them always counts as torn by the crash.

use crate::journal::last_lap;
use crate::journal::ring::{file_name, parse_file_name};
use crate::recovery::journal_replay::{End, RingFile};
use crate::types::{StoreError, StoreOptions};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::format::{METADATA_DIRECTORY, SNAPSHOT};
use coreline_cluster::controller::raft_log::{decode_snapshot, log_name};
use coreline_cluster::controller::salvage::readable_image;
use coreline_formats::cold::Gather;
use coreline_formats::log::journal::salvage::{LapPart, Salvage};
use coreline_formats::log::journal::{FrameHeader, Lap, decode_frame};
use coreline_formats::log::salvage_command::salvage_command;
use coreline_io::{BLOCK, File, IoErrorKind, Runtime};
use std::collections::BTreeSet;
use std::path::Path;

/// Bytes that the search for a later frame reads at a time.
const SEARCH_BYTES: usize = 4 << 20;

/// Checks that no shard's journal is missing completely. Checks all shards, because `crate::LogStore::drain_journals`
/// handles only the directories that exist.
pub(super) async fn check_directories(rt: &Runtime, options: &StoreOptions) -> Result<(), StoreError> {
    let root = options.data_dir.join("journal");
    let noted = shards_in(rt, &last_lap::directory(&options.data_dir)).await?;
    let there = if noted.is_empty() { BTreeSet::new() } else { shards_in(rt, &root).await? };
    for name in noted.difference(&there) {
        let dir = root.join(name);
        if last_lap::read(rt, &dir).await?.is_some_and(|begun| !begun.is_over()) {
            let what = format!(
                "{}: missing after an unclean shutdown: it held the most recently acknowledged records, which were not yet flushed to segments",
                dir.display()
            );
            return Err(refused(rt, &dir, what).await);
        }
    }
    Ok(())
}

async fn shards_in(rt: &Runtime, dir: &Path) -> Result<BTreeSet<String>, StoreError> {
    let entries = match rt.list_dir(dir).await {
        Ok(entries) => entries,
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(BTreeSet::new()),
        Err(error) => return Err(StoreError::io("list the journals")(error)),
    };
    let is_shard = |name: &String| name.strip_prefix("shard-").is_some_and(|n| n.parse::<u16>().is_ok());
    Ok(entries.into_iter().map(|entry| entry.name).filter(is_shard).gather())
}

/// What the note about the newest lap tells a replay.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noted {
    /// The first lap that is needed.
    pub(super) live_from: Lap,
    /// The number of frames in the last lap that has any, if a later one was begun.
    pub(super) last_frames: Option<u64>,
}

/// Checks that all needed laps exist, each with a valid first frame, and that the file of the newest one has its length.
/// `found` must be sorted by lap. The file of an older lap may be partly overwritten. After a clean shutdown none is
/// needed, until another one is begun.
///
/// ```text
/// note: the newest lap is 8, in file 0; laps are needed from 6 on
/// [ 8 ][ 6 ][ 7 ]        complete
/// [ torn ][ 6 ][ 7 ]     the crash came while the first frame of 8 was written
/// [ 8 ]     [ 7 ]        6 is missing
/// ```
pub(super) async fn check_ring(rt: &Runtime, dir: &Path, found: &[RingFile]) -> Result<Noted, StoreError> {
    let Some(begun) = last_lap::read(rt, dir).await? else { return Ok(Noted::default()) };
    if begun.is_over() {
        // An older version, which writes no note, may have begun other laps since.
        if found.last().and_then(|file| file.lap) != Some(begun.live_from) {
            return Ok(Noted::default());
        }
        // A killed process may have left the note unsynced. After a power loss, these laps would count again.
        let written = last_lap::end(rt, dir, begun.live_from).await;
        written.map_err(StoreError::io("note again that the journal is not needed"))?;
        return Ok(Noted { live_from: begun.live_from.next(0), last_frames: None });
    }
    let there: BTreeSet<u64> = found.iter().filter_map(|file| file.lap.map(Lap::number)).gather();
    let (newest, noted) = (there.last().copied().unwrap_or(0), begun.lap.number());
    // An older version, which writes no note, has used the journal since.
    if newest > noted {
        return Ok(Noted::default());
    }
    let what = match (begun.live_from.number()..noted).find(|lap| !there.contains(lap)) {
        Some(lap) => Some(gone(rt, dir, found, lap).await),
        None if newest < noted => newest_gone(rt, dir, found, begun).await?,
        None => None,
    };
    if let Some(what) = what.or_else(|| truncated(dir, found, begun)) {
        return Err(refused(rt, dir, what).await);
    }
    let last_frames = (newest + 1 == noted && begun.frames_before > 0).then_some(begun.frames_before);
    Ok(Noted { live_from: begun.live_from, last_frames })
}

/// Describes the corruption if the file of the newest lap has lost its end.
fn truncated(dir: &Path, found: &[RingFile], begun: last_lap::NewestLap) -> Option<String> {
    let file = found.iter().find(|file| file.file == begun.file && file.bytes < begun.file_bytes)?;
    Some(format!(
        "{}: truncated to {} bytes, but it had {} when the newest lap was started in it",
        dir.join(file_name(file.file)).display(),
        file.bytes,
        begun.file_bytes
    ))
}

/// Describes a missing lap: the first frame in its file is corrupt, or the file is missing.
async fn gone(rt: &Runtime, dir: &Path, found: &[RingFile], lap: u64) -> String {
    for file in found.iter().filter(|file| file.lap.is_none()) {
        let path = dir.join(file_name(file.file));
        let part = rt.read_file(&path).await.ok().and_then(|bytes| LapPart::read(&bytes.into()));
        if part.is_some_and(|part| part.lap().number() == lap) {
            return format!(
                "{}: corrupt at byte 0: the first frame of lap {lap} is invalid, but later frames are intact",
                path.display()
            );
        }
    }
    format!("{}: the file with lap {lap} is missing or corrupt, but a later lap was started", dir.display())
}

/// Describes the corruption if the newest lap is missing. `None` if a crash may have torn its first frame.
async fn newest_gone(
    rt: &Runtime,
    dir: &Path,
    found: &[RingFile],
    begun: last_lap::NewestLap,
) -> Result<Option<String>, StoreError> {
    let path = dir.join(file_name(begun.file));
    if !found.iter().any(|file| file.file == begun.file) {
        return Ok(Some(format!("{}: missing, but the newest lap was started in it", path.display())));
    }
    let file = super::journal_replay::open(rt, dir, begun.file).await?;
    let later = later_frame(&file, BLOCK as u64, begun.lap, 0).await?;
    Ok(later.map(|(at, _)| {
        format!(
            "{}: corrupt at byte 0: the first frame of lap {} is invalid, but the frame at byte {at} is intact",
            path.display(),
            begun.lap.number()
        )
    }))
}

/// Checks that nothing durable follows the valid part of a lap, which has `frames` frames and ends at byte `whole`.
pub(super) async fn check_end(
    rt: &Runtime,
    dir: &Path,
    file: &File,
    (number, lap): (usize, Lap),
    (whole, frames): (u64, u64),
    end: End,
) -> Result<(), StoreError> {
    let why = match end {
        End::Recorded(Some(all)) if frames < all => {
            format!("the next lap was started after {all} frames had been written")
        }
        End::Recorded(_) => return Ok(()),
        End::Newest => match later_frame(file, whole, lap, frames).await? {
            Some((at, header)) => {
                format!("frame {} at byte {at} is intact, and was written after this frame was synced", header.sequence)
            }
            None => return Ok(()),
        },
    };
    let path = dir.join(file_name(number));
    let what =
        format!("{}: corrupt at byte {whole}: frame {frames} of lap {} is invalid, but ", path.display(), lap.number());
    Err(refused(rt, dir, what + &why).await)
}

/// Finds a valid frame of `lap`, at `from` or later, that says that frame `sequence` was durable.
async fn later_frame(
    file: &File,
    from: u64,
    lap: Lap,
    sequence: u64,
) -> Result<Option<(u64, FrameHeader)>, StoreError> {
    let read = |at, len| async move { file.read_at(at, len).await.map_err(StoreError::io("read the journal")) };
    let size = file.size().await.map_err(StoreError::io("read the journal"))?;
    let mut at = from.next_multiple_of(BLOCK as u64);
    while at < size {
        let piece = read(at, SEARCH_BYTES).await?;
        for block in (0..piece.len()).step_by(BLOCK) {
            let header = FrameHeader::parse(&piece[block..]);
            let Some(header) = header.filter(|h| h.lap == lap && h.vouches_for(sequence)) else { continue };
            let position = at + block as u64;
            if decode_frame(&read(position, header.encoded_len()).await?).is_some() {
                return Ok(Some((position, header)));
            }
        }
        at += SEARCH_BYTES as u64;
    }
    Ok(None)
}

/// Returns the readable part of the node's metadata, so that an error message can name topics.
async fn read_image(rt: &Runtime, data_dir: &Path) -> ClusterImage {
    let directory = data_dir.join(METADATA_DIRECTORY);
    let snapshot = rt.read_file(&directory.join(SNAPSHOT)).await.ok().map(bytes::Bytes::from);
    let index = snapshot.clone().and_then(|bytes| decode_snapshot(bytes).ok()).map_or(0, |s| s.index);
    let log = rt.read_file(&directory.join(log_name(index))).await.unwrap_or_default();
    readable_image(snapshot, &log.into())
}

/// Creates the error that refuses to start. It says what is corrupt, which records are lost as far as known, and what
/// to do.
async fn refused(rt: &Runtime, dir: &Path, what: String) -> StoreError {
    let mut laps = Vec::new();
    for entry in rt.list_dir(dir).await.unwrap_or_default() {
        if parse_file_name(&entry.name).is_some()
            && let Ok(bytes) = rt.read_file(&dir.join(&entry.name)).await
        {
            laps.extend(LapPart::read(&bytes.into()));
        }
    }
    let left = match Salvage::of(laps, |_| None) {
        Ok(left) => left,
        Err(newer) => {
            return StoreError::Corrupt(format!(
                "{what}. The journal also cannot be salvaged by this version: {newer}"
            ));
        }
    };
    let data_dir = dir.parent().and_then(Path::parent).unwrap_or(dir);
    let image = read_image(rt, data_dir).await;
    let lost = match left.missing_in_words(|id| image.partition_name(id)) {
        Some(missing) => format!("Missing, unless already flushed to segments: {missing}"),
        None => "The missing records cannot be determined".to_owned(),
    };
    let (whole, command) = (left.whole, salvage_command(dir));
    StoreError::Corrupt(format!(
        "{what}. {lost}. {whole} frames of this journal are still readable. Restore it from a backup, or continue \
         without the lost records: {command}"
    ))
}
