//! Kafka's `.snapshot` file: the state of a partition's producers at an offset.
//!
//! ```text
//! file    version i16 = 1 | crc32c u32 of what follows | entries i32 | entry …
//! entry   producer id i64 | epoch i16 | last sequence i32 | last offset i64 | offset delta i32 | timestamp i64
//!         | coordinator epoch i32 | first offset of the open transaction i64, or -1
//! ```

use super::{BATCHES_REMEMBERED, BatchMetadata, ProducerEntry, ProducerStates};
use crate::cold::Gather;
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use bytes::{Buf, BufMut};
use std::collections::VecDeque;

const SNAPSHOT_VERSION: i16 = 1;
const SNAPSHOT_ENTRY_LEN: usize = 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8;

impl ProducerStates {
    /// Encodes Kafka's snapshot file. Kafka writes only the last batch of each producer. This broker writes one entry
    /// for each remembered batch, oldest first, so that duplicates are recognised after a restart; Kafka's reader uses
    /// the last entry.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(4 + self.producers.len() * SNAPSHOT_ENTRY_LEN);
        body.put_i32(self.producers.values().map(|p| p.batches.len().max(1)).sum::<usize>() as i32);
        for (id, p) in &self.producers {
            let none = BatchMetadata { last_sequence: -1, last_offset: Offset(-1), offset_delta: 0, timestamp: -1 };
            let batches = if p.batches.is_empty() { vec![none] } else { p.batches.iter().copied().collect() };
            for batch in batches {
                body.put_i64(id.0);
                body.put_i16(p.epoch.0);
                body.put_i32(batch.last_sequence);
                body.put_i64(batch.last_offset.0);
                body.put_i32(batch.offset_delta);
                body.put_i64(p.last_timestamp);
                body.put_i32(p.coordinator_epoch);
                body.put_i64(p.current_txn_first_offset.map_or(-1, |o| o.0));
            }
        }
        let mut out = Vec::with_capacity(6 + body.len());
        out.put_i16(SNAPSHOT_VERSION);
        out.put_u32(crc32c::crc32c(&body));
        out.extend_from_slice(&body);
        out
    }

    /// Returns a lower bound of the length of [`Self::encode_snapshot`], without the work of encoding.
    pub fn snapshot_len_min(&self) -> usize {
        self.producers.len() * SNAPSHOT_ENTRY_LEN
    }

    /// Decodes a snapshot file; `None` if it is damaged.
    pub fn decode_snapshot(bytes: &[u8]) -> Option<Self> {
        let mut states = Self::default();
        for read in snapshot_entries(bytes)? {
            let SnapshotEntry { id, epoch, batch, last_timestamp, coordinator_epoch, current_txn_first_offset } = read;
            let fresh = ProducerEntry {
                epoch,
                batches: VecDeque::new(),
                last_timestamp,
                coordinator_epoch,
                current_txn_first_offset,
            };
            let entry = states.producers.entry(id).or_insert_with(|| Box::new(fresh.clone()));
            if entry.epoch != epoch {
                **entry = fresh;
            } else {
                // As in Kafka, the last entry of a producer wins. Entries that this broker wrote differ only in the
                // batch.
                entry.last_timestamp = last_timestamp;
                entry.coordinator_epoch = coordinator_epoch;
                entry.current_txn_first_offset = current_txn_first_offset;
            }
            if batch.last_sequence >= 0 {
                entry.batches.push_back(batch);
            }
            if entry.batches.len() > BATCHES_REMEMBERED {
                entry.batches.pop_front();
            }
        }
        states.open = states.iter().filter_map(|(id, p)| Some((p.current_txn_first_offset?, id))).gather();
        Some(states)
    }
}

/// One entry of a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotEntry {
    /// The producer.
    pub id: ProducerId,
    /// The producer's newest epoch.
    pub epoch: ProducerEpoch,
    /// A batch of that epoch; last sequence -1 if there is none.
    pub batch: BatchMetadata,
    /// Time of the producer's last batch, in milliseconds.
    pub last_timestamp: i64,
    /// Coordinator epoch of the producer's last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// First offset of the producer's open transaction.
    pub current_txn_first_offset: Option<Offset>,
}

/// The entries of a snapshot file, in file order; `None` if it is damaged.
pub fn snapshot_entries(mut bytes: &[u8]) -> Option<Vec<SnapshotEntry>> {
    if bytes.len() < 10 || bytes.get_i16() != SNAPSHOT_VERSION || bytes.get_u32() != crc32c::crc32c(bytes) {
        return None;
    }
    let count = usize::try_from(bytes.get_i32()).ok()?;
    if bytes.len() != count.checked_mul(SNAPSHOT_ENTRY_LEN)? {
        return None;
    }
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        let (id, epoch) = (ProducerId(bytes.get_i64()), ProducerEpoch(bytes.get_i16()));
        let last_sequence = bytes.get_i32();
        let last_offset = Offset(bytes.get_i64());
        let offset_delta = bytes.get_i32();
        let last_timestamp = bytes.get_i64();
        let coordinator_epoch = bytes.get_i32();
        let txn = bytes.get_i64();
        entries.push(SnapshotEntry {
            id,
            epoch,
            batch: BatchMetadata { last_sequence, last_offset, offset_delta, timestamp: last_timestamp },
            last_timestamp,
            coordinator_epoch,
            current_txn_first_offset: (txn >= 0).then_some(Offset(txn)),
        });
    }
    Some(entries)
}
