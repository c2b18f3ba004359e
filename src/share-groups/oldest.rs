//! Finds the first deliverable record from an offset on, and its timestamp, for groups of all types.
//!
//! ```text
//! offset   7        8        9        10      11
//!          marker   aborted  marker   gap     record      from 7: the record at 11; without it: nothing is unread
//! ```
//!
//! A core remembers how far each search has come. So the backlog of a group that does not advance is read once, and a long search
//! continues at the next survey.

use crate::backlog::Backlog;
use crate::batch_acquisition::Batches;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch::{RecordBatchHeader, for_each_record};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_io::Monotonic;
use coreline_node::Shard;
use coreline_node::metrics::records_missed_by_readers::number_of;
use coreline_store::{Isolation, Outlook, ReadRequest, ReadResult};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The limits of one search. Most end with the first batch.
const READS_MAX: usize = 16;
const FIRST_READ_BYTES: usize = 4 << 10;
const READ_BYTES: usize = 64 << 10;
/// If the timestamps in a batch differ by less, its header stands for all its records, and nothing is decompressed.
const SPAN_MS_MAX: i64 = 1000;
/// A core remembers at least this many searches, and at most twice as many.
const REMEMBERED: usize = 32_768;

/// What is searched for.
#[derive(Clone, Copy, Debug)]
pub struct Search<'a> {
    /// A partition that this shard leads.
    pub id: PartitionId,
    /// Its leader epoch.
    pub epoch: LeaderEpoch,
    /// The group.
    pub group: &'a str,
    /// The first offset that it has not read.
    pub from: i64,
    /// False if the records of aborted transactions are delivered to it.
    pub skips_aborted: bool,
    /// Until when the search may wait for the object store; `None` if it must not read it.
    pub downloads_until: Option<Monotonic>,
}

/// How far a search has come. No deliverable record is in `from..next`.
#[derive(Clone, Copy, Debug)]
struct Progress {
    /// It is outdated once one of these changes: the leader epoch, the version of the segments, or `skips_aborted`.
    conditions: (LeaderEpoch, u64, bool),
    from: i64,
    next: i64,
    /// True if the record at `next` is deliverable, and `time_ms` is its timestamp.
    is_found: bool,
    /// The timestamp of the last record that was found for the group, at or before `next`.
    time_ms: Option<i64>,
}

/// The searches of one shard by partition and group: the recent ones, and the older ones.
#[derive(Debug, Default)]
pub struct OldestRecords(RefCell<[BTreeMap<(PartitionId, u64), Progress>; 2]>);

impl OldestRecords {
    /// Returns the backlog of a group that has `lag` unread offsets, and the first of them that may be deliverable. If that record
    /// cannot be read now, the timestamp is that of an earlier search.
    pub async fn find(&self, shard: &Shard, search: Search<'_>, lag: i64) -> (Backlog, i64) {
        let (key, from) = ((search.id, number_of(search.group)), search.from);
        let known = self.0.borrow().iter().find_map(|searches| searches.get(&key).copied());
        let Some(outlook) = outlook(shard, search.id, from).filter(|_| lag > 0) else {
            for searches in &mut *self.0.borrow_mut() {
                searches.remove(&key);
            }
            return (Backlog { lag, oldest_ms: None }, from);
        };
        let conditions = (search.epoch, outlook.version, search.skips_aborted);
        let mut progress = match known.filter(|known| known.from <= from) {
            Some(known) if known.conditions == conditions && from <= known.next => known,
            known => Progress {
                conditions,
                from,
                next: from,
                is_found: false,
                time_ms: known.and_then(|known| known.time_ms),
            },
        };
        let is_at_end = advance(shard, &search, outlook.local_start, &mut progress).await;
        let [recent, older] = &mut *self.0.borrow_mut();
        if recent.len() >= REMEMBERED {
            *older = std::mem::take(recent);
        }
        recent.insert(key, Progress { time_ms: progress.time_ms.filter(|_| !is_at_end), ..progress });
        let backlog = Backlog { lag, oldest_ms: progress.time_ms.filter(|time_ms| *time_ms >= 0) };
        (if is_at_end { Backlog::default() } else { backlog }, progress.next)
    }
}

/// Returns the outlook of a record in a loaded log of a shard, whose tiered part counts too.
pub fn outlook(shard: &Shard, id: PartitionId, offset: i64) -> Option<Outlook> {
    let log = shard.store.log(id);
    let mut local = log.local_outlook(Offset(offset))?;
    let manifest = (offset < local.local_start).then(|| log.known_manifest()).flatten();
    local.later_bytes += manifest.map_or(0, |manifest| manifest.bytes_within(offset..local.local_start));
    Some(local)
}

/// Continues a search. Returns true if the log has no deliverable record.
async fn advance(shard: &Shard, search: &Search<'_>, local_start: i64, progress: &mut Progress) -> bool {
    for reads in 0..READS_MAX {
        let Some(ends) = shard.store.log(search.id).end_offsets().filter(|_| !progress.is_found) else { break };
        if progress.next >= ends.high_watermark.0 {
            return true;
        }
        let downloads_until = search.downloads_until.filter(|until| shard.runtime.now() < *until);
        if progress.next < local_start && downloads_until.is_none() {
            break;
        }
        let is_stable = progress.next < ends.last_stable.0;
        let request = ReadRequest {
            offset: Offset(progress.next),
            max_bytes: if reads == 0 { FIRST_READ_BYTES } else { READ_BYTES },
            at_least_one: true,
            isolation: if search.skips_aborted && is_stable {
                Isolation::ReadCommitted
            } else {
                Isolation::ReadUncommitted
            },
            current_leader_epoch: Some(search.epoch),
        };
        let until = downloads_until.unwrap_or_default();
        let Ok(read) = shard.store.log(search.id).read_until(request, Some(until)).await else { break };
        if read.records.is_empty() {
            // Unless a download is late, compaction has removed all later batches.
            return !read.behind && is_stable && read.last_stable_offset == read.high_watermark;
        }
        if let Some((time_ms, header)) = scan(shard, read, &mut progress.next).await {
            // The transaction may still be aborted.
            let is_open = search.skips_aborted && !is_stable && header.is_transactional();
            (progress.time_ms, progress.is_found) = (Some(time_ms), !is_open);
            break;
        }
        shard.runtime.yield_if_due().await;
    }
    false
}

/// Moves `next` to the first deliverable record of a read, or to its end. Returns the timestamp and the batch of that record.
async fn scan(shard: &Shard, read: ReadResult, next: &mut i64) -> Option<(i64, RecordBatchHeader)> {
    let (mut batches, mut aborted) = (Batches::new(read.records), read.aborted);
    while let Ok(Some(header)) = batches.peek() {
        let mut pieces = Vec::new();
        batches.take(header.size_in_bytes(), |piece| pieces.push(piece));
        let is_its = |producer, first| producer == header.producer_id && first <= header.base_offset;
        if header.is_control() {
            aborted.retain(|each| !is_its(each.producer_id, each.first_offset));
        } else if header.record_count > 0
            && !(header.is_transactional() && aborted.iter().any(|each| is_its(each.producer_id, each.first_offset)))
        {
            let from = header.base_offset.0.max(*next);
            let found = match time_in_header(&header, from) {
                Some(time_ms) => Some((from, time_ms)),
                // Decompression could hold the core.
                None => shard.helpers.run(move || first_record(&header, &pieces.concat(), from)).await.ok()?,
            };
            if let Some((offset, time_ms)) = found {
                *next = offset;
                return Some((time_ms, header));
            }
        }
        *next = header.next_offset().0.max(*next);
    }
    None
}

/// Returns the timestamp of the record at an offset, if the header of its batch tells it closely enough.
fn time_in_header(header: &RecordBatchHeader, offset: i64) -> Option<i64> {
    let has_all = i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1;
    if has_all && header.is_log_append_time() {
        return Some(header.max_timestamp);
    }
    let is_close =
        offset == header.base_offset.0 || header.max_timestamp.saturating_sub(header.base_timestamp) <= SPAN_MS_MAX;
    (has_all && is_close && header.delete_horizon_ms().is_none()).then_some(header.base_timestamp)
}

/// Returns the offset and the timestamp of the first record of a batch from an offset on.
fn first_record(header: &RecordBatchHeader, batch: &[u8], from: i64) -> Option<(i64, i64)> {
    let mut found = None;
    let read = for_each_record(header, batch, DECOMPRESSED_BYTES_MAX, |record| {
        found = found.or((record.offset.0 >= from).then_some((record.offset.0, record.timestamp)));
    });
    // Appends do not check compressed records. A consumer would not get past them either.
    found.or(read.is_err().then_some((from, header.max_timestamp)))
}
