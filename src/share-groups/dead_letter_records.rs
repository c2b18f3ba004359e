//! Builds the records of dead-letter topics (KIP-1191).

use super::batch_acquisition::Batches;
use super::offset_reuse_detection::Lineage;
use super::snapshot::{Cause, Unfinished};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{self, BatchBuilder, HEADER_LEN, Record, RecordHeader};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::protocol::share::redrive::{HEADER_PREFIX, IDENTITY_HEADER};
use std::collections::VecDeque;

/// The largest number of dead letters in one batch.
const RECORDS_MAX: usize = 500;
/// The largest size of a record besides its key, value and headers, and of a header besides its key and value.
const RECORD_OVERHEAD: usize = 32;
const HEADER_OVERHEAD: usize = 10;

/// Where dead letters come from.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    /// The share group.
    pub group: String,
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// The ids of the cluster and of the topic, with a colon between them.
    pub ids: String,
    /// The leader epochs of the records.
    pub lineage: Lineage,
}

/// What the dead-letter topic takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    /// The size of the largest batch.
    pub bytes_max: usize,
    /// True if the topic is compacted. A letter without a key then gets one that no other record has.
    pub needs_keys: bool,
}

/// One batch of dead letters.
#[derive(Debug)]
pub(crate) struct DeadLetters {
    /// The batch.
    pub batch: Vec<u8>,
    /// The offsets of the dead records that it has letters for, in ascending order.
    pub offsets: Vec<i64>,
}

struct Writer<'a> {
    origin: &'a Origin,
    wall_ms: i64,
    needs_keys: bool,
    /// The dead records without a letter so far: offset, deliveries and cause.
    due: VecDeque<(i64, i16, Option<Cause>)>,
    builder: BatchBuilder,
    offsets: Vec<i64>,
    bytes_left: usize,
}

impl Writer<'_> {
    /// Adds the letter for the first record that is due, or ends the batch if it is full.
    fn push(&mut self, original: Option<&Record<'_>>) {
        let Some((offset, deliveries, cause)) = self.due.front().copied() else { return };
        let message = match cause {
            Some(Cause::DeliveryLimit) => "Offset delivery count exceeded the threshold.",
            _ => "Offset rejected by client.",
        };
        let epoch = self.origin.lineage.epoch_of(Offset(offset)).map_or(-1, |epoch| epoch.0);
        let context = [
            ("topic", self.origin.topic.clone()),
            ("partition", self.origin.partition.to_string()),
            ("offset", offset.to_string()),
            ("group", self.origin.group.clone()),
            ("delivery.count", deliveries.to_string()),
            ("message", message.to_owned()),
            (IDENTITY_HEADER, format!("{}:{epoch}", self.origin.ids)),
        ]
        .map(|(name, value)| (format!("{HEADER_PREFIX}{name}"), value));
        // A record that was dead before has the headers of that time, too. Clients use the last header of a name.
        let mut headers: Vec<RecordHeader<'_>> =
            original.and_then(|record| record.header_fields().ok()).unwrap_or_default();
        headers.extend(context.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))));
        let (key, value) = original.map_or((None, None), |record| (record.key, record.value));
        let Origin { group, topic, partition, .. } = self.origin;
        let own_key = self.needs_keys.then(|| format!("{group}:{topic}:{partition}:{offset}"));
        let key = key.or(own_key.as_ref().map(String::as_bytes));
        // Without a value, the letter would be a tombstone there, and compaction would remove it.
        let value = value.or(self.needs_keys.then_some(&[][..]));
        let len = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
        let of_headers: usize = headers.iter().map(|(name, value)| HEADER_OVERHEAD + name.len() + len(*value)).sum();
        let size = RECORD_OVERHEAD + len(key) + len(value) + of_headers;
        if size > self.bytes_left && !self.offsets.is_empty() {
            return self.due.clear();
        }
        if size > self.bytes_left && original.is_some() {
            // The topic would never take the copy. The headers still tell where the record is.
            return self.push(None);
        }
        self.builder.push_with_headers(self.wall_ms, key, value, &headers);
        self.bytes_left = self.bytes_left.saturating_sub(size);
        self.offsets.push(offset);
        self.due.pop_front();
    }

    /// Adds letters without a copy for the records before `offset`.
    fn push_before(&mut self, offset: i64) {
        while self.due.front().is_some_and(|(due, ..)| *due < offset) {
            self.push(None);
        }
    }
}

/// Builds a batch that fits `target` with letters for the first records of `dead`. `originals` is what the log
/// has from the first of them on, if the letters are to be copies; they then end where these batches end. A record that is
/// no longer in the log or cannot be read gets a letter that has only headers.
///
/// # Panics
/// If `dead` is empty.
pub(crate) fn build(
    origin: &Origin,
    dead: &[Unfinished],
    mut originals: Batches,
    target: Target,
    wall_ms: i64,
) -> DeadLetters {
    let records = dead.iter().flat_map(|range| (range.first..=range.last).map(|at| (at, range.deliveries, range.dead)));
    let (due, bytes_left) = (records.take(RECORDS_MAX).collect(), target.bytes_max.saturating_sub(HEADER_LEN));
    let mut writer = Writer {
        origin,
        wall_ms,
        needs_keys: target.needs_keys,
        due,
        builder: BatchBuilder::default(),
        offsets: Vec::new(),
        bytes_left,
    };
    while let Ok(Some(header)) = originals.peek() {
        if writer.due.front().is_none_or(|(due, ..)| *due > header.last_offset().0) {
            originals.take(header.size_in_bytes(), drop);
            continue;
        }
        let mut bytes = Vec::new();
        originals.take(header.size_in_bytes(), |piece| bytes.extend_from_slice(&piece));
        let _unreadable = batch::for_each_record(&header, &bytes, DECOMPRESSED_BYTES_MAX, |record| {
            writer.push_before(record.offset.0);
            if writer.due.front().is_some_and(|(due, ..)| *due == record.offset.0) {
                writer.push(Some(record));
            }
        });
        writer.push_before(header.next_offset().0);
    }
    if writer.offsets.is_empty() {
        writer.push_before(i64::MAX);
    }
    DeadLetters { batch: writer.builder.build(Offset(0), LeaderEpoch(0)), offsets: writer.offsets }
}
