//! Snapshots of the producers' state: a line for each producer, as Kafka's dump-log prints them.

use super::Dump;
use coreline_formats::log::producer_state::snapshot_entries;
use std::fs;
use std::io;
use std::path::Path;

pub(super) fn print(path: &Path, dump: &mut Dump<'_>) -> io::Result<()> {
    let Some(entries) = snapshot_entries(&fs::read(path)?) else {
        dump.problems.push("the snapshot is corrupt: its version, length or checksum is invalid".to_owned());
        return Ok(());
    };
    for e in entries {
        let txn = match e.current_txn_first_offset {
            Some(offset) => format!("OptionalLong[{offset}]"),
            None => "OptionalLong.empty".to_owned(),
        };
        write!(
            dump.out,
            "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {txn} lastTimestamp: {}",
            e.id, e.epoch, e.coordinator_epoch, e.last_timestamp
        )?;
        if e.batch.last_offset.0 >= 0 {
            let b = e.batch;
            write!(
                dump.out,
                " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                b.first_sequence(),
                b.last_sequence,
                b.last_offset,
                b.offset_delta,
                b.timestamp
            )?;
        }
        writeln!(dump.out)?;
    }
    Ok(())
}
