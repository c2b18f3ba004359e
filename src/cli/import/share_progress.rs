//! Carries over the progress of share groups, from Kafka's `__share_group_state` to the copy of `__consumer_offsets`.
//!
//! The records are appended to the newest segment of each group's partition. That segment then differs from Kafka's, so an
//! import that is repeated copies it again first.

use super::copy::Job;
use super::imported_topics::Plan;
use crate::log::batch_reader::{BatchReader, Next};
use crate::log::data_dir::{bases_of, names};
use coreline_client::now_ms;
use coreline_coordinators::groups::records::Key;
use coreline_coordinators::groups::share::records::ShareKey;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{self, BatchBuilder, RecordBatchHeader};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use coreline_formats::{Error, failure};
use coreline_node::coordinator::partition_of_id::partition_of;
use coreline_share_groups::kafka_state::{KafkaState, Translated};
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;

/// Writes the progress into the partitions that `jobs` have copied. Returns what is lost.
pub(super) fn carry_over(plan: &Plan, jobs: &[Job<'_>]) -> Result<Vec<String>, Error> {
    let (mut state, mut lost) = (KafkaState::default(), Vec::new());
    for path in &plan.share_state {
        lost.extend(
            replay(path, &mut state).err().map(|e| format!("{}: {e}: share groups lose progress", path.display())),
        );
    }
    let offsets = plan.topics.iter().find(|topic| topic.name == OFFSETS_TOPIC);
    let partitions = offsets.map_or(0, |topic| topic.partitions.len()).max(1) as i32;
    let mut by_partition: BTreeMap<i32, Vec<Translated>> = BTreeMap::new();
    for record in state.records().filter(|record| plan.topics.iter().any(|topic| topic.id == record.partition.topic)) {
        by_partition.entry(partition_of(&record.group, partitions)).or_default().push(record);
    }
    for (index, records) in by_partition {
        match jobs.iter().find(|job| (job.topic, job.index) == (OFFSETS_TOPIC, index)) {
            Some(job) => append(job, &records).map_err(|e| failure!("{}: {e}", job.to.display()))?,
            None => lost.push(format!("{OFFSETS_TOPIC}-{index} is missing: its share groups lose their progress")),
        }
    }
    Ok(lost)
}

fn read_segment(path: &Path, mut each: impl FnMut(&RecordBatchHeader, &[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut reader = BatchReader::open(path)?;
    loop {
        match reader.next()? {
            Next::Batch { header, bytes, .. } => each(&header, &bytes)?,
            Next::End | Next::Padding { .. } => return Ok(()),
            Next::Invalid { position, why, .. } => {
                return Err(io::Error::other(format!("corrupt at byte {position}: {why}")));
            }
        }
    }
}

fn replay(directory: &Path, state: &mut KafkaState) -> io::Result<()> {
    bases_of(&names(directory)?, FileKind::Log).into_iter().try_for_each(|base| {
        read_segment(&directory.join(file_name(base, FileKind::Log)), |header, bytes| {
            batch::check_crc(header, bytes).map_err(io::Error::other)?;
            let mut replayed = Ok(());
            batch::for_each_record(header, bytes, DECOMPRESSED_BYTES_MAX, |record| {
                if let Some(key) = record.key.filter(|_| replayed.is_ok()) {
                    replayed = state.replay(key, record.value);
                }
            })
            .map_err(io::Error::other)?;
            replayed.map_err(io::Error::other)
        })
    })
}

fn append(job: &Job<'_>, records: &[Translated]) -> io::Result<()> {
    // A partition whose copy was cut short by corruption may have no segment, and the user has been told.
    let Some(mut end) = bases_of(&names(&job.to)?, FileKind::Log).pop() else { return Ok(()) };
    let (path, mut epoch) =
        (job.to.join(file_name(end, FileKind::Log)), job.files.latest_epoch.unwrap_or(LeaderEpoch(0)));
    read_segment(&path, |header, _| {
        (end, epoch) = (header.next_offset().0, header.partition_leader_epoch);
        Ok(())
    })?;
    let mut file = OpenOptions::new().append(true).open(path)?;
    for (offset, record) in (end..).zip(records) {
        let key = Key::Share { group: record.group.clone(), key: ShareKey::Progress(record.partition) }.encode();
        file.write_all(
            &BatchBuilder::default().push(now_ms(), Some(&key), Some(&record.value)).build(Offset(offset), epoch),
        )?;
    }
    file.sync_all()
}
