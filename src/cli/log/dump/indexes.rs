//! Offset, time and transaction indexes: a line for each entry, as Kafka's dump-log prints them.

use super::Dump;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch;
use coreline_formats::log::index::{OFFSET_ENTRY_LEN, OffsetEntry, TIME_ENTRY_LEN, TimeEntry};
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::txn_index;
use std::fs;
use std::io::{self, Read, Seek};
use std::path::Path;

/// Returns the offset of the last record of the batch at `position`; `None` if no batch begins there.
fn last_offset_at(log: &mut fs::File, position: u64) -> io::Result<Option<i64>> {
    log.seek(io::SeekFrom::Start(position))?;
    let mut bytes = Vec::new();
    log.take(batch::HEADER_LEN as u64).read_to_end(&mut bytes)?;
    Ok(batch::parse_header(&bytes).ok().map(|h| h.last_offset().0))
}

/// Prints the result of `--index-sanity-check`. Problems are printed elsewhere.
fn print_check(path: &Path, dump: &mut Dump<'_>) -> io::Result<()> {
    if dump.options.index_sanity_check && dump.problems.is_empty() {
        writeln!(dump.out, "{} passed sanity check.", path.display())?;
    }
    Ok(())
}

pub(super) fn print_offset_index(path: &Path, base: i64, dump: &mut Dump<'_>) -> io::Result<()> {
    let index = fs::read(path)?;
    let mut log = fs::File::open(path.with_file_name(file_name(base, FileKind::Log)))?;
    if index.len() < OFFSET_ENTRY_LEN {
        writeln!(dump.out, "{} is empty.", path.display())?;
    }
    let mut n = 0;
    while let Some(entry) = OffsetEntry::get(&index, base, n) {
        // Zeros after the first entry are padding.
        if entry.offset == base && n > 0 {
            break;
        }
        let found = last_offset_at(&mut log, u64::from(entry.position))?;
        if found != Some(entry.offset) {
            let there = found.map_or("no batch".to_owned(), |o| format!("log offset: {o}"));
            dump.problems.push(format!("byte {}: Index offset: {}, {there}", n * OFFSET_ENTRY_LEN, entry.offset));
        }
        if dump.options.with_index_entries() {
            writeln!(dump.out, "offset: {} position: {}", entry.offset, entry.position)?;
        }
        n += 1;
    }
    print_check(path, dump)
}

pub(super) fn print_time_index(path: &Path, base: i64, dump: &mut Dump<'_>) -> io::Result<()> {
    let index = fs::read(path)?;
    let mut before = None;
    for n in 0..index.len() / TIME_ENTRY_LEN {
        let Some(entry) = TimeEntry::get(&index, base, n).filter(|e| n == 0 || e.offset != base) else { break };
        let (timestamp, offset) = (entry.timestamp, entry.offset);
        if before.is_some_and(|(earlier, lower)| timestamp < earlier || offset < lower) {
            dump.problems.push(format!(
                "byte {}: timestamp: {timestamp} offset: {offset}, lower than the previous entry",
                n * TIME_ENTRY_LEN
            ));
        }
        before = Some((timestamp, offset));
        if dump.options.with_index_entries() {
            writeln!(dump.out, "timestamp: {timestamp} offset: {offset}")?;
        }
    }
    print_check(path, dump)
}

pub(super) fn print_txn_index(path: &Path, base: i64, dump: &mut Dump<'_>) -> io::Result<()> {
    let (entries, whole) = txn_index::decode(&fs::read(path)?, Offset(base));
    for e in &entries {
        writeln!(
            dump.out,
            "version: 0 producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            e.producer_id, e.first_offset, e.last_offset, e.last_stable_offset
        )?;
    }
    if !whole {
        dump.problems.push(format!(
            "byte {}: the entry is not an aborted transaction of this segment",
            entries.len() * txn_index::ENTRY_LEN
        ));
    }
    Ok(())
}
