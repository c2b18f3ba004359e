//! Prints a file of `replica-placement/`, which records the log directory of each replica.

use super::Dump;
use coreline_cluster::disks::placement_file::{Placement, PlacementFile};
use coreline_formats::cold::Order;
use coreline_formats::ids::PartitionId;
use serde_json::{Value, json};
use std::io;

fn entries(file: &PlacementFile) -> Vec<(PartitionId, &str, u64)> {
    let entry = |(id, Placement { disk, number }): (PartitionId, Placement)| {
        (id, file.disks[usize::from(disk)].path.as_str(), number)
    };
    let mut all: Vec<_> = file.entries.clone().into_entries().map(entry).collect();
    all.order();
    all
}

pub(super) fn print(bytes: &[u8], dump: &mut Dump<'_>) -> io::Result<()> {
    match PlacementFile::decode(bytes) {
        Err(error) => dump.problems.push(error.to_string()),
        Ok(file) => {
            for (id, directory, number) in entries(&file) {
                writeln!(
                    dump.out,
                    "topicId: {} partition: {} number: {number} logDir: {directory}",
                    id.topic, id.index
                )?;
            }
        }
    }
    Ok(())
}

pub(super) fn items(bytes: &[u8]) -> Vec<Value> {
    let item = |(id, directory, number): (PartitionId, &str, u64)| json!({ "topic_id": id.topic.to_string(), "partition": id.index.0, "number": number, "log_dir": directory });
    entries(&PlacementFile::decode(bytes).unwrap_or_default()).into_iter().map(item).collect()
}
