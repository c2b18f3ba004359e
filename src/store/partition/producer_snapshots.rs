//! Snapshots of the producer state: existing files, and new snapshots, each written once all batches before it are
//! durable.
//!
//! Snapshots above the high watermark are kept, with the one before them, because a replicated log can be truncated to
//! the high watermark.

use coreline_formats::log::producer_state::ProducerStates;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The least number of snapshot files to keep. If the newest one is damaged, a load uses the one before it.
const KEPT: usize = 2;
/// The largest number of them. Each has all producers, and the high watermark may stand still for days.
const KEPT_MAX: usize = 32;
/// Record bytes after which a snapshot is due. This bounds what a load after a crash has to scan.
const INTERVAL_BYTES: u64 = 64 << 20;
/// While this many snapshots wait to be written, or this many bytes of them, the active segment grows beyond its limits.
///
/// A limit of 1 would be too low. Each roll needs its own snapshot, which keeps the producers when the segments before it are deleted
/// or the log is truncated, and a snapshot waits until a flush has synced those segments. So a log could roll only once for each
/// flush, and any burst would exceed `segment.bytes` or `segment.ms`, also on an idle disk. The limit in bytes bounds the memory.
const PENDING_MAX: usize = 32;
const PENDING_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProducerSnapshots {
    /// Offsets of the existing files, oldest first.
    files: Vec<i64>,
    /// Snapshots to be written, with their offsets.
    pending: VecDeque<(i64, Vec<u8>)>,
    /// Bytes appended since the last snapshot was taken.
    bytes_since: u64,
}

impl ProducerSnapshots {
    /// Takes over what a load has found: the offsets of the files, and the bytes of batches after the last one.
    pub(crate) fn found(&mut self, files: Vec<i64>, bytes_since: u64) {
        (self.files, self.bytes_since) = (files, bytes_since);
    }

    pub(crate) fn files(&self) -> &[i64] {
        &self.files
    }

    /// Counts bytes that are appended after the last snapshot.
    pub(super) fn log_grew(&mut self, bytes: u64) {
        self.bytes_since += bytes;
    }

    pub(super) fn bytes_since(&self) -> u64 {
        self.bytes_since
    }

    /// Returns true if the last snapshot was taken long ago.
    pub(super) fn is_due(&self) -> bool {
        self.bytes_since >= INTERVAL_BYTES
    }

    /// Returns true if no further snapshot should be taken before some are written.
    pub(super) fn are_too_many(&self) -> bool {
        self.reach(PENDING_MAX, PENDING_BYTES_MAX)
    }

    /// Returns true if the log should be flushed, so that they do not become too many.
    pub(crate) fn need_flush(&self) -> bool {
        self.reach(PENDING_MAX / 2, PENDING_BYTES_MAX / 2)
    }

    fn reach(&self, count: usize, bytes: usize) -> bool {
        self.pending.len() >= count || self.pending.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() >= bytes
    }

    /// Takes a snapshot at the log end, `offset`.
    pub(super) fn take(&mut self, offset: i64, producers: &ProducerStates) {
        self.pending.push_back((offset, producers.encode_snapshot()));
        self.bytes_since = 0;
    }

    /// As [`Self::take`], unless the newest file is of this offset.
    pub(super) fn take_if_new(&mut self, offset: i64, producers: &ProducerStates) {
        if self.files.last() != Some(&offset) {
            self.take(offset, producers);
        }
    }

    /// Removes the next snapshot to write and returns it, if all batches before it are durable.
    pub(super) fn next_due(&mut self, synced_end: i64) -> Option<(i64, Vec<u8>)> {
        let is_due = self.pending.front().is_some_and(|(offset, _)| *offset <= synced_end);
        if is_due { self.pending.pop_front() } else { None }
    }

    /// Returns the pending snapshot at `offset`.
    pub(super) fn pending_at(&self, offset: i64) -> Option<&[u8]> {
        self.pending.iter().rfind(|(at, _)| *at == offset).map(|(_, bytes)| &bytes[..])
    }

    /// Puts back a snapshot that could not be written, as the next one.
    pub(crate) fn put_back(&mut self, offset: i64, bytes: Vec<u8>) {
        self.pending.push_front((offset, bytes));
    }

    /// Records that a snapshot was written. Returns the offsets of surplus files, which the caller removes.
    ///
    /// A log with other replicas may be truncated down to its high watermark. So the newest snapshot before that stays:
    /// without one, the next load would read the whole log. If there are too many after it, the oldest of these go.
    pub(crate) fn written(&mut self, offset: i64, high_watermark: i64) -> Vec<i64> {
        self.files.retain(|file| *file != offset);
        self.files.push(offset);
        let settled = self.files.partition_point(|file| *file <= high_watermark);
        let surplus = self.files.len().saturating_sub(KEPT).min(settled.saturating_sub(1));
        let mut removed: Vec<i64> = self.files.drain(..surplus).collect();
        let too_many = self.files.len().saturating_sub(KEPT_MAX);
        removed.extend(self.files.drain(1..=too_many));
        removed
    }

    /// Forgets the snapshots before the log's first segment and returns their offsets. Keeps the newest snapshot,
    /// because a load may need it.
    pub(crate) fn remove_before(&mut self, first_segment: i64) -> Vec<i64> {
        let newest = self.files.last().copied();
        let (old, kept) = self.files.iter().partition(|file| **file < first_segment && Some(**file) != newest);
        self.files = kept;
        old
    }

    /// Drops the pending snapshots before `start`, because those batches will never be flushed.
    pub(crate) fn skip_pending(&mut self, start: i64) {
        self.pending.retain(|(offset, _)| *offset >= start);
    }

    /// As [`Self::remove_before`], without keeping any.
    pub(crate) fn remove_all_before(&mut self, first_segment: i64) -> Vec<i64> {
        self.files.extract_if(.., |file| *file < first_segment).collect()
    }

    /// Drops the snapshots after `end`, because the batches from there on were removed from the log.
    pub(super) fn truncate_pending(&mut self, end: i64) {
        self.pending.retain(|(offset, _)| *offset <= end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_before_the_high_watermark_stays() {
        let mut snapshots = ProducerSnapshots::default();
        for (offset, high_watermark, kept) in [
            (10, 10, vec![10]),
            (20, 15, vec![10, 20]),
            (30, 15, vec![10, 20, 30]),
            (40, 35, vec![30, 40]),
            (50, 50, vec![40, 50]),
            (60, 0, vec![40, 50, 60]),
        ] {
            snapshots.written(offset, high_watermark);
            assert_eq!(snapshots.files(), kept, "at {offset}, the high watermark is {high_watermark}");
        }
    }

    #[test]
    fn few_snapshots_stay_while_the_high_watermark_stands_still() {
        let mut snapshots = ProducerSnapshots::default();
        let removed: Vec<i64> = (0..100).flat_map(|offset| snapshots.written(offset, 5)).collect();
        let expected: Vec<i64> = [5].into_iter().chain(69..100).collect();
        assert_eq!((snapshots.files(), removed.len()), (&expected[..], 100 - KEPT_MAX));
    }
}
