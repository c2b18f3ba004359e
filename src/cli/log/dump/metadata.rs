//! The metadata log and its snapshots: a line for each entry, and for each metadata record in it.

use bytes::Bytes;
use coreline_cluster::controller::DecodeError;
use coreline_cluster::controller::raft_log::{decode_snapshot, group_after, replay};
use coreline_cluster::controller::raft_wire::entry_records;
use coreline_cluster::controller::records::decode_records;
use coreline_formats::log::journal::BLOCK;
use std::io::{self, Write};

pub(super) fn print_log(file: &Bytes, out: &mut impl Write, problems: &mut Vec<String>) -> io::Result<()> {
    let found = match replay(file) {
        Ok(found) => found,
        Err(e) => {
            problems.push(e.to_string());
            return Ok(());
        }
    };
    for entry in &found.entries {
        writeln!(
            out,
            "index: {} term: {} type: {:?} size: {}",
            entry.index,
            entry.term,
            entry.entry_type,
            entry.data.len()
        )?;
        records(entry_records(entry), &format!("entry {}", entry.index), out, problems)?;
    }
    if let Some(state) = &found.hard_state {
        writeln!(out, "term: {} vote: {} commit: {}", state.term, state.vote, state.commit)?;
    }
    if let Some(after) = group_after(file, &found) {
        problems.push(format!("byte {}: a write group is corrupt, but the one at byte {after} is intact", found.end));
    }
    writeln!(out, "End of the log at byte {} of {}, in blocks of {BLOCK}", found.end, file.len())
}

pub(super) fn print_snapshot(file: Bytes, out: &mut impl Write, problems: &mut Vec<String>) -> io::Result<()> {
    match decode_snapshot(file) {
        Ok(snapshot) => {
            writeln!(out, "index: {} term: {} voters: {:?}", snapshot.index, snapshot.term, snapshot.voters)?;
            records(Ok(snapshot.records), "snapshot", out, problems)
        }
        Err(e) => {
            problems.push(e.to_string());
            Ok(())
        }
    }
}

fn records(
    data: Result<Bytes, DecodeError>,
    what: &str,
    out: &mut impl Write,
    problems: &mut Vec<String>,
) -> io::Result<()> {
    match data.and_then(decode_records) {
        Ok(records) => records.iter().try_for_each(|record| writeln!(out, "| {record:?}")),
        Err(e) => {
            problems.push(format!("{what}: {e}"));
            Ok(())
        }
    }
}
