//! What a promotion waits for, and what a forced one gives up.

use coreline_formats::protocol::mirror::{PartitionRow, PartitionStatus, TopicRow};

/// Returns why a planned promotion of a topic must wait. `source_ends` are the high watermarks at the source.
pub(crate) fn obstacle(topic: &TopicRow, source_ends: &[i64]) -> Option<String> {
    let name = &topic.name;
    if source_ends.len() != topic.partitions.len() {
        return Some(format!(
            "{name} has {} partitions at the source and {} here",
            source_ends.len(),
            topic.partitions.len()
        ));
    }
    topic.partitions.iter().zip(source_ends).find_map(|(PartitionRow { index, state, end, last_stable, .. }, source_end)| {
        if *state != PartitionStatus::Fetching {
            Some(format!("{name}-{index} is {state}"))
        } else if end != source_end {
            Some(format!(
                "{name}-{index} ends at offset {end} here and at {source_end} at the source, where a producer may still be \
                 running or a transaction may be open"
            ))
        } else {
            (last_stable != end).then(|| format!("{name}-{index} has an open transaction at offset {last_stable}"))
        }
    })
}

/// Describes what may be missing after a forced promotion of a topic.
pub(crate) fn losses(topic: &TopicRow) -> Vec<String> {
    let name = &topic.name;
    let mut lines: Vec<String> = topic.note.iter().map(|note| format!("{name}: {note}")).collect();
    for partition in &topic.partitions {
        let PartitionRow { index, end, last_stable, source_end, lag_ms, .. } = partition;
        let known = match partition.lag() {
            _ if *source_end < 0 => "the source's end is unknown".to_owned(),
            0 => format!("last caught up {} s ago", lag_ms / 1000),
            lag => format!("at least {lag} offsets are missing"),
        };
        let aborted = if last_stable < end {
            format!("; open transactions from offset {last_stable} on are aborted")
        } else {
            String::new()
        };
        lines.push(format!("{name}-{index}: mirrored up to offset {end}; {known}{aborted}"));
    }
    lines
}
