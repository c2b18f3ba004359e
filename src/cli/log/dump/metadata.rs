//! The metadata log and its snapshots: a line for each entry, and for each metadata record in it.

use super::Dump;
use bytes::Bytes;
use coreline_cluster::controller::DecodeError;
use coreline_cluster::controller::raft_log::{decode_snapshot, group_after, replay};
use coreline_cluster::controller::raft_wire::entry_records;
use coreline_cluster::controller::records::decode_records;
use coreline_formats::log::journal::BLOCK;
use std::io;

pub(super) fn print_log(file: &Bytes, dump: &mut Dump<'_>) -> io::Result<()> {
    let found = match replay(file) {
        Ok(found) => found,
        Err(e) => {
            dump.problems.push(e.to_string());
            return Ok(());
        }
    };
    for entry in &found.entries {
        writeln!(
            dump.out,
            "index: {} term: {} type: {:?} size: {}",
            entry.index,
            entry.term,
            entry.entry_type,
            entry.data.len()
        )?;
        records(entry_records(entry), &format!("entry {}", entry.index), dump)?;
    }
    if let Some(state) = &found.hard_state {
        writeln!(dump.out, "term: {} vote: {} commit: {}", state.term, state.vote, state.commit)?;
    }
    if let Some(after) = group_after(file, &found) {
        dump.problems
            .push(format!("byte {}: a write group is corrupt, but the one at byte {after} is intact", found.end));
    }
    writeln!(dump.out, "End of the log at byte {} of {}, in blocks of {BLOCK}", found.end, file.len())
}

pub(super) fn print_snapshot(file: Bytes, dump: &mut Dump<'_>) -> io::Result<()> {
    match decode_snapshot(file) {
        Ok(snapshot) => {
            writeln!(dump.out, "index: {} term: {} voters: {:?}", snapshot.index, snapshot.term, snapshot.voters)?;
            records(Ok(snapshot.records), "snapshot", dump)
        }
        Err(e) => {
            dump.problems.push(e.to_string());
            Ok(())
        }
    }
}

fn records(data: Result<Bytes, DecodeError>, what: &str, dump: &mut Dump<'_>) -> io::Result<()> {
    match data.and_then(decode_records) {
        Ok(records) => {
            records.into_iter().try_for_each(|record| writeln!(dump.out, "| {:?}", record.without_password()))
        }
        Err(e) => {
            dump.problems.push(format!("{what}: {e}"));
            Ok(())
        }
    }
}
