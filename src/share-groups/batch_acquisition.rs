//! Acquires the records of batches that were read from the log, and selects the batches to send without copying them.

use super::record_delivery_state::{Allowance, SharePartition};
use bytes::Bytes;
use coreline_formats::ids::ProducerId;
use coreline_formats::log::batch::{self, BatchError, HEADER_LEN, RecordBatchHeader};
use coreline_formats::protocol::share::Acquired;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Whole batches in pieces, as the log returns them: a piece may hold several batches, and a batch may span several pieces.
#[derive(Debug)]
pub(crate) struct Batches(VecDeque<Bytes>);

impl Batches {
    /// Begins with the first batch of `pieces`.
    pub(crate) fn new(pieces: Vec<Bytes>) -> Self {
        Self(pieces.into())
    }

    /// Returns the header of the next batch; `None` after the last one.
    ///
    /// # Errors
    /// The bytes are no batch.
    pub(crate) fn peek(&self) -> Result<Option<RecordBatchHeader>, BatchError> {
        let (mut header, mut len) = ([0; HEADER_LEN], 0);
        for piece in &self.0 {
            let part = piece.len().min(HEADER_LEN - len);
            header[len..len + part].copy_from_slice(&piece[..part]);
            len += part;
            if len == HEADER_LEN {
                break;
            }
        }
        if len == 0 { Ok(None) } else { batch::parse_header(&header[..len]).map(Some) }
    }

    /// Removes the next `bytes`, and passes their pieces to `each`.
    pub(crate) fn take(&mut self, mut bytes: usize, mut each: impl FnMut(Bytes)) {
        while let Some(piece) = self.0.front_mut().filter(|_| bytes > 0) {
            let part = piece.split_to(piece.len().min(bytes));
            if piece.is_empty() {
                self.0.pop_front();
            }
            bytes -= part.len();
            each(part);
        }
    }
}

/// What one fetch has acquired in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Delivery {
    /// The batches that hold the records.
    pub records: Vec<Bytes>,
    /// The size of these batches.
    pub bytes: usize,
    /// The records, in ascending order.
    pub acquired: Vec<Acquired>,
}

/// The result of a read of the log.
#[derive(Debug)]
pub(crate) struct Read {
    /// The offset that was asked for.
    pub from: i64,
    /// The batches.
    pub batches: Batches,
    /// The producers and first offsets of the aborted transactions in them, if the group reads committed records.
    pub aborted: Vec<(ProducerId, i64)>,
}

/// How far [`Delivery::add`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Added {
    /// The offset behind the last batch that was looked at.
    pub next: i64,
    /// True if offsets without a record to deliver were finished.
    pub has_skipped: bool,
}

impl Delivery {
    /// Acquires records of `read` until the allowance is used up, or the delivery has `fair_share` records. The fair share
    /// never divides a batch: each consumer would get all its bytes.
    ///
    /// # Errors
    /// The bytes are no batches. What was acquired before stays in the delivery.
    pub(crate) fn add(
        &mut self,
        partition: &mut SharePartition,
        (now_ms, member): (i64, &Arc<str>),
        read: Read,
        allowance: &mut Allowance,
        fair_share: i64,
    ) -> Result<Added, BatchError> {
        let Read { from, mut batches, mut aborted } = read;
        aborted.sort_unstable_by_key(|(_, first)| std::cmp::Reverse(*first));
        let mut aborting = BTreeSet::new();
        let mut added = Added { next: from, has_skipped: false };
        // Neighbouring batches are sent as one piece, so they are cut off a second view of the bytes run by run.
        let (mut sent, mut run) = (Batches(batches.0.clone()), 0);
        let mut count = self.count();
        let result = loop {
            // Behind a record that a limit has held back, nothing can be acquired, and no leader epoch may be noted.
            let is_reached = added.next <= partition.end();
            let header = match batches.peek() {
                Ok(Some(header)) if is_reached && allowance.records > 0 && count < fair_share => header,
                other => break other.map(|_| ()),
            };
            let (first, last, size) = (header.base_offset.0, header.last_offset().0, header.size_in_bytes());
            batches.take(size, drop);
            partition.note_batch(header.partition_leader_epoch, (first, last));
            added.has_skipped |= partition.skip(added.next, first - 1);
            added.next = last + 1;
            while let Some((producer, _)) = aborted.pop_if(|(_, begin)| *begin <= last) {
                aborting.insert(producer);
            }
            if header.is_control() {
                aborting.remove(&header.producer_id);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
            let wanted = allowance.records;
            if header.is_control() || is_aborted || header.record_count == 0 {
                added.has_skipped |= partition.skip(first, last);
            } else if partition.acquire(now_ms, member, (first, last), allowance, &mut self.acquired) {
                count += wanted - allowance.records;
                self.bytes += size;
                run += size;
                continue;
            }
            sent.take(std::mem::take(&mut run), |piece| self.records.push(piece));
            sent.take(size, drop);
        };
        sent.take(run, |piece| self.records.push(piece));
        result.map(|()| added)
    }

    /// Returns the number of acquired records.
    pub(crate) fn count(&self) -> i64 {
        self.acquired.iter().map(|range| range.last - range.first + 1).sum()
    }
}
