//! Acknowledged batches of a log that are not synced yet (`durability=written`).

use coreline_io::Monotonic;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Unsynced {
    /// Bytes written directly to the segment. While there are any, the journal is not used, because its batches must
    /// continue where the durable part of the segments ends.
    segment_bytes: u64,
    /// Records since the last sync, for `flush.messages`.
    records: i64,
    /// When the first of these records was acknowledged, for `flush.ms`.
    #[serde(with = "super::only_if_empty")]
    since: Option<Monotonic>,
}

impl Unsynced {
    /// Adds records, of which `segment_bytes` were written directly to the segment.
    pub(super) fn add(&mut self, records: i64, segment_bytes: u64) {
        self.records += records;
        self.segment_bytes += segment_bytes;
    }

    /// Notes that the new records are acknowledged at `now`. Returns true if they are the first ones.
    pub(super) fn acknowledged_at(&mut self, now: Monotonic) -> bool {
        let is_first = self.since.is_none();
        self.since.get_or_insert(now);
        is_first
    }

    pub(super) fn is_empty(&self) -> bool {
        self.since.is_none()
    }

    /// Returns when the first of the records was acknowledged.
    pub(super) fn since(&self) -> Option<Monotonic> {
        self.since
    }

    pub(super) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    pub(super) fn records(&self) -> i64 {
        self.records
    }

    /// Notes that the journal was synced. It has none of the batches that went directly to the segment, so while there
    /// are such batches, the others count as unsynced, too.
    pub(super) fn journal_synced(&mut self) {
        if self.segment_bytes == 0 {
            *self = Self::default();
        }
    }

    /// Notes that all segments were synced. Returns how many of their bytes were not durable before.
    pub(super) fn segments_synced(&mut self) -> u64 {
        std::mem::take(self).segment_bytes
    }
}
