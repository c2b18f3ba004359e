//! Reads the partitions of a fetch on the shard that owns them.

use super::messages::{PartitionRead, ShardRead};
use super::pauses::Pauses;
use crate::Shard;
use crate::leader_lease::IN_DOUBT;
use coreline_formats::error_code::ErrorCode;
use coreline_io::Monotonic;
use coreline_store::{DiskWaits, ReadError, ReadRequest};
use std::cell::Cell;
use std::collections::VecDeque;

/// How many partitions a fetch reads before it lets others run. Most fetches have fewer, and are not interrupted.
const READ_WITHOUT_PAUSE: usize = 32;
/// The size limit of what a fetch reads while memory is short. The first batch is read whatever its size.
const SMALL_READ: usize = 256 << 10;
/// The most partitions that one fetch reads from the disk at the same time. Other fetches may wait behind all of them.
const PARALLEL_MAX: usize = 8;

/// The memory for the records of one fetch, until they are part of a response.
struct Reserved<'a> {
    /// The bytes of all fetches of the shard.
    all: &'a Cell<usize>,
    own: usize,
}

impl<'a> Reserved<'a> {
    /// Reserves at most half of what other fetches and responses leave: after a restart, thousands of consumers may be behind.
    fn new(shard: &'a Shard, wanted: usize) -> Self {
        let all = &shard.meters.gathered_bytes;
        let used = all.get() + shard.meters.response_bytes.get().map_or(0, |bytes| bytes.get());
        let free = shard.config.request_bytes_of_shard(shard.shards).saturating_sub(used);
        let own = wanted.min((free / 2).max(SMALL_READ));
        all.set(all.get() + own);
        Self { all, own }
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.all.set(self.all.get() - self.own);
    }
}

/// The later partitions of a fetch whose reads from the disk have begun.
#[derive(Default)]
struct Prepared {
    /// The index and the expected bytes of each.
    begun: VecDeque<(usize, usize)>,
    next: usize,
}

impl Prepared {
    /// Begins reads from the partition at `first` on, as far as the response has `room` for them.
    fn advance(&mut self, shard: &Shard, reads: &[PartitionRead], first: usize, room: usize) {
        self.begun.retain(|(index, _)| *index >= first);
        let mut room = room.saturating_sub(self.begun.iter().map(|(_, bytes)| bytes).sum());
        for (index, read) in reads.iter().enumerate().skip(self.next.max(first)).take(READ_WITHOUT_PAUSE) {
            if room == 0 || self.begun.len() + 1 == PARALLEL_MAX {
                return;
            }
            self.next = index + 1;
            let request = ReadRequest { max_bytes: read.request.max_bytes.min(room), ..read.request };
            if let Some(bytes) = shard.store.log(read.id).prepare_read(request) {
                self.begun.push_back((index, bytes));
                room -= bytes;
            }
        }
    }
}

/// Reads partitions in order, until the response is full.
pub(crate) async fn read_here(shard: &Shard, reads: Vec<PartitionRead>, max_bytes: usize) -> ShardRead {
    let store = &shard.store;
    let began = shard.runtime.now();
    // Partitions are loaded together, and tiered records downloaded together.
    if reads.len() > 1 {
        let pauses = Pauses::new(&shard.runtime);
        for read in &reads {
            store.log(read.id).start_read(read.request.offset);
            pauses.step().await;
        }
    }
    let wanted = reads.iter().fold(0_usize, |sum, read| sum.saturating_add(read.request.max_bytes)).min(max_bytes);
    let reserved = Reserved::new(shard, wanted);
    // A first batch that exceeds the limit of its partition takes nothing from the others.
    let mut left = if reserved.own < wanted { reserved.own } else { max_bytes };
    let mut all_empty = true;
    let mut results = Vec::with_capacity(reads.len());
    let mut prepared = Prepared::default();
    let waits = DiskWaits::default();
    let downloaded_by = store.fetch_deadline();
    for (index, &PartitionRead { id, request }) in reads.iter().enumerate() {
        if index >= READ_WITHOUT_PAUSE {
            // Most partitions are in memory, or have nothing new, so that no read waits.
            shard.runtime.yield_if_due().await;
        }
        let limited = ReadRequest { max_bytes: request.max_bytes.min(left), at_least_one: all_empty, ..request };
        let mut result = match store.log(id).read_now(&limited) {
            Some(found) => Ok(found),
            None => {
                prepared.advance(shard, &reads, index + 1, left - limited.max_bytes);
                let until = if all_empty { downloaded_by } else { Monotonic::default() };
                Box::pin(store.log(id).read_timed(limited, Some(until), &waits)).await
            }
        };
        if result.as_ref().is_err_and(|error| error.code == ErrorCode::OffsetOutOfRange) {
            if shard.is_in_doubt(id) {
                // Another leader may have that offset. The consumer would reset its position, and skip records.
                result = Err(ReadError::new(ErrorCode::NotLeaderOrFollower, IN_DOUBT));
            } else if let Some(ends) = store.log(id).end_offsets() {
                shard.meters.skips.note_fetch(id, request.offset.0..ends.log_start.0);
            }
        }
        if let Ok(found) = &mut result {
            let len: usize = found.records.iter().map(bytes::Bytes::len).sum();
            // The next batch has found no room. Other partitions get none either: to find out whether one of their
            // batches fits could take a read from the disk for each of thousands.
            let is_full = request.max_bytes.min(found.available) > left;
            left = if is_full { 0 } else { left.saturating_sub(len) };
            found.behind |= is_full;
            all_empty &= len == 0;
        }
        results.push(result);
    }
    ShardRead { results, took: shard.runtime.now().since(began), waits }
}
