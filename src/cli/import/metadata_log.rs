//! Reads the files of Kafka's metadata log: the newest snapshot, and the segments after it.
//!
//! ```text
//! __cluster_metadata-0/00000000000000000812-0000000003.checkpoint    everything before offset 812
//!                     /00000000000000000000.log …                    the records from offset 812 on count
//! ```

use super::kafka_metadata::KafkaMetadata;
use crate::log::batch_reader::{BatchReader, Next};
use crate::log::data_dir::names;
use coreline_formats::cold::Order;
use coreline_formats::log::batch;
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_formats::{Error, failure};
use std::fmt::Display;
use std::path::Path;

/// Reads the metadata of a stopped broker, with the offset after the last record; `None` if there are none.
///
/// # Errors
/// A file cannot be read or is damaged, or a newer Kafka has written it.
pub(super) fn read(directory: &Path) -> Result<Option<(i64, KafkaMetadata)>, Error> {
    let shown = directory.display();
    let files = names(directory).map_err(|e| failure!("{shown}: {e}"))?;
    let snapshot = files.iter().filter_map(|name| Some((snapshot_id(name)?, name))).max();
    let is_log = |name: &&String| matches!(parse_file_name(name), Some((_, FileKind::Log)));
    let mut logs: Vec<&String> = files.iter().filter(is_log).collect();
    // The names have leading zeros.
    logs.order();
    let mut metadata = KafkaMetadata::default();
    let mut next = 0;
    if let Some(((end, _), name)) = snapshot {
        apply_file(&mut metadata, &directory.join(name), 0, false)?;
        next = end;
    }
    for (at, name) in logs.iter().enumerate() {
        next = apply_file(&mut metadata, &directory.join(name), next, at + 1 == logs.len())?;
    }
    Ok((snapshot.is_some() || !logs.is_empty()).then_some((next, metadata)))
}

/// Returns the offset and the epoch after which a snapshot was made, by its name.
fn snapshot_id(name: &str) -> Option<(i64, i32)> {
    let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    Some((offset.parse().ok()?, epoch.parse().ok()?))
}

/// Applies the records of a file from offset `next` on, and returns the offset after its last one. The last segment is
/// read up to the first damage, which is noted: an unfinished batch at its end looks like a damaged one that later
/// records follow.
fn apply_file(metadata: &mut KafkaMetadata, path: &Path, mut next: i64, is_last: bool) -> Result<i64, Error> {
    let wrong = |what: &dyn Display| format!("{}: {what}", path.display());
    let mut reader = BatchReader::open(path).map_err(|e| wrong(&e))?;
    loop {
        let (position, what) = match reader.next().map_err(|e| wrong(&e))? {
            Next::Batch { header, position, bytes } => match batch::check_crc(&header, &bytes) {
                Ok(()) => {
                    next = apply_batch(metadata, &header, &bytes, next).map_err(|e| wrong(&e))?;
                    continue;
                }
                Err(e) => (position, e.to_string()),
            },
            Next::End | Next::Padding { .. } => return Ok(next),
            Next::Invalid { position, why, .. } => (position, why),
        };
        let damage = wrong(&format!("corrupt at byte {position}: {what}"));
        if !is_last {
            return Err(damage.into());
        }
        metadata.damage = Some(damage);
        return Ok(next);
    }
}

/// Applies the records of a batch from offset `next` on, and returns the offset after the last one.
fn apply_batch(
    metadata: &mut KafkaMetadata,
    header: &batch::RecordBatchHeader,
    bytes: &[u8],
    next: i64,
) -> Result<i64, Error> {
    if header.next_offset().0 <= next {
        return Ok(next);
    }
    if header.base_offset.0 > next {
        return Err(failure!("the records from offset {next} to {} are missing", header.base_offset.0 - 1));
    }
    let mut applied = Ok(());
    if !header.is_control() {
        batch::for_each_record(header, bytes, DECOMPRESSED_BYTES_MAX, |record| {
            if let Some(value) = record.value.filter(|_| applied.is_ok() && record.offset.0 >= next) {
                applied = metadata.apply(value).map_err(|e| e.about(format!("offset {}", record.offset)));
            }
        })
        .map_err(|e| e.to_string())?;
    }
    applied.map(|()| header.next_offset().0)
}
