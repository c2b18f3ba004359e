//! Journal files: a line for each frame, and for each entry in it.

use super::Dump;
use super::segment;
use bytes::Bytes;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::batch;
use coreline_formats::log::journal::{Entry, FrameHeader, Lap, decode_frame};
use coreline_formats::log::partition_metadata;
use coreline_formats::log::partition_state::PartitionState;
use std::io;

/// Formats a lap as its number and its random part.
pub(in crate::log) fn lap_text(lap: Lap) -> String {
    format!("{}:{:08x}", lap.0 >> 32, lap.0 & 0xffff_ffff)
}

/// Reads the frames of the lap with which the file begins. Returns position, header and entries of each frame, and the
/// position at which the lap ends.
pub(in crate::log) fn frames(file: &Bytes) -> (Vec<(usize, FrameHeader, Vec<Entry>)>, usize) {
    let (mut found, mut at) = (Vec::new(), 0);
    let mut expected: Option<(Lap, u64)> = None;
    while at < file.len() {
        let Some((header, entries)) = decode_frame(&file.slice(at..)) else { break };
        if expected.unwrap_or((header.lap, 0)) != (header.lap, header.sequence) {
            break;
        }
        expected = Some((header.lap, header.sequence + 1));
        found.push((at, header, entries));
        at = (at + header.encoded_len()).min(file.len());
    }
    (found, at)
}

pub(super) fn print(file: &Bytes, dump: &mut Dump<'_>) -> io::Result<()> {
    let (frames, end) = frames(file);
    for (position, header, entries) in &frames {
        writeln!(
            dump.out,
            "lap: {} sequence: {} position: {position} size: {} entries: {} bytes: {} isvalid: true",
            lap_text(header.lap),
            header.sequence,
            header.encoded_len(),
            header.entries,
            header.length
        )?;
        for entry in entries {
            writeln!(dump.out, "| {}", entry_text(entry))?;
            let Entry::Batches { bytes, .. } = entry else { continue };
            if !dump.options.with_records() {
                continue;
            }
            for found in batch::batches(bytes) {
                match found {
                    Ok((h, range)) => {
                        segment::print_batch(&h, range.start as u64, &bytes[range], dump)?;
                    }
                    Err(e) => dump.problems.push(format!("frame at byte {position}: {e}")),
                }
            }
        }
    }
    let why = match FrameHeader::parse(file.get(end..).unwrap_or_default()) {
        _ if end == file.len() => "the file is full".to_owned(),
        None => "no frame follows".to_owned(),
        Some(next) if frames.last().is_some_and(|(_, h, _)| h.lap == next.lap) => "a torn frame follows".to_owned(),
        Some(next) => format!("a frame of lap {} follows, from an earlier use of the file", lap_text(next.lap)),
    };
    writeln!(dump.out, "End of the lap at byte {end} of {}: {} frames; {why}", file.len(), frames.len())
}

pub(super) fn entry_text(entry: &Entry) -> String {
    match entry {
        Entry::Batches { partition, base_offset, bytes } => {
            format!("Batches {} baseOffset: {base_offset} bytes: {}", partition_text(*partition), bytes.len())
        }
        Entry::Truncate { partition, to } => format!("Truncate {} to: {to}", partition_text(*partition)),
        Entry::LogStart { partition, start } => format!("LogStart {} start: {start}", partition_text(*partition)),
        Entry::HighWatermark { partition, offset } => {
            format!("HighWatermark {} offset: {offset}", partition_text(*partition))
        }
        Entry::Flushed { partition, to, mark } => {
            let at = mark.as_ref().map(|m| format!(" position: {} of segment: {}", m.position, m.base));
            format!("Flushed {} to: {to}{}", partition_text(*partition), at.unwrap_or_default())
        }
        Entry::Deleted { partition } => format!("Deleted {}", partition_text(*partition)),
        Entry::LiveFrom { lap, frames_before } => {
            let before = frames_before.map(|frames| format!(" framesBefore: {frames}"));
            format!("LiveFrom lap: {}{}", lap_text(*lap), before.unwrap_or_default())
        }
        Entry::State { partition, to, state } => {
            let state = PartitionState::decode(state);
            let at = state.map(|s| format!(" position: {} of segment: {}", s.mark.position, s.mark.base));
            format!("State {} to: {to}{}", partition_text(*partition), at.unwrap_or_default())
        }
        Entry::Touched { partition } => format!("Touched {}", partition_text(*partition)),
    }
}

fn partition_text(partition: PartitionId) -> String {
    format!("topicId: {} partition: {}", partition_metadata::encode_id(partition.topic), partition.index)
}
