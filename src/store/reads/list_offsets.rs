//! Answers ListOffsets, OffsetForLeaderEpoch and DescribeProducers.

use crate::DiskWaits;
use crate::file_names::EPOCHS_FILE;
use crate::partition::{GrowingIndex, Log, Partition, Segment};
use crate::reads::Reader;
use crate::reads::read::{check_epoch, epoch_of, with_ends};
use crate::types::{EpochEnd, Isolation, OffsetFound, OffsetQuery, ProducerInfo, ReadError, ReadRequest, Role};
use bytes::Bytes;
use coreline_formats::cold::Order;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::index::{TIME_ENTRY_LEN, TimeEntry};
use coreline_formats::log::segment::FileKind;
use std::rc::Rc;

const SEARCH_BYTES: usize = 512 << 10;

/// What the log knows in memory of a segment's time index.
struct SegmentTimes {
    segment: i64,
    /// The largest timestamp of the segment, if it is known without reading the index.
    largest: Option<i64>,
    /// `None` for a sealed segment: its file has all entries.
    growing: Option<GrowingIndex>,
    /// The entry with the largest timestamp of a growing segment.
    growing_max: Option<TimeEntry>,
}

impl Reader {
    pub(crate) async fn list_offset(
        self: &Rc<Self>,
        id: PartitionId,
        query: OffsetQuery,
        current_leader_epoch: Option<LeaderEpoch>,
        search_from: Offset,
    ) -> Result<Option<OffsetFound>, ReadError> {
        let partition = self.loader.loaded(id).await?;
        let ends = self.common.partitions.with_log(&partition, |log, epoch| {
            check_epoch(current_leader_epoch, epoch, log)?;
            if matches!(query, OffsetQuery::Latest(Isolation::ReadUncommitted | Isolation::ReadCommitted)) {
                check_end_is_known(log)?;
            }
            let found = |offset| OffsetFound { offset, timestamp: -1, leader_epoch: epoch_of(log, offset) };
            Ok::<_, ReadError>(match query {
                OffsetQuery::Earliest | OffsetQuery::EarliestLocal if log.start() < log.end() => {
                    Some(found(log.ends().log_start))
                }
                OffsetQuery::LatestTiered | OffsetQuery::EarliestPendingUpload => None,
                // The log end belongs to the epoch of the current leader.
                OffsetQuery::Earliest | OffsetQuery::EarliestLocal => {
                    Some(OffsetFound { leader_epoch: epoch, ..found(log.ends().log_start) })
                }
                OffsetQuery::Latest(Isolation::ReadUncommitted) => {
                    Some(OffsetFound { leader_epoch: epoch, ..found(log.ends().high_watermark) })
                }
                OffsetQuery::Latest(Isolation::ReadCommitted) => {
                    Some(OffsetFound { leader_epoch: epoch, ..found(log.ends().last_stable) })
                }
                OffsetQuery::Latest(Isolation::Replica) => {
                    Some(OffsetFound { leader_epoch: epoch, ..found(log.ends().committed) })
                }
                OffsetQuery::MaxTimestamp | OffsetQuery::Timestamp(_) => None,
            })
        })??;
        if matches!(query, OffsetQuery::MaxTimestamp | OffsetQuery::Timestamp(_)) {
            self.wait_until_flushed_is_committed(&partition).await;
        }
        loop {
            self.loader.load(&partition).await?;
            let (before, readable, end_is_known) = self.common.partitions.with_log(&partition, |log, _| {
                ((log.segments.generation(), log.start()), log.ends().high_watermark, check_end_is_known(log))
            })?;
            let start = before.1.max(search_from.0);
            let found = match query {
                OffsetQuery::MaxTimestamp => self.max_timestamp(&partition, start).await,
                OffsetQuery::Timestamp(at) => self.first_at_or_after(&partition, start, at).await,
                _ => return Ok(ends),
            };
            // Retention or compaction may remove segments during the search, and a truncation loads the log again. Then
            // search again.
            if partition.with(|log| (log.segments.generation(), log.start())) != Some(before) {
                continue;
            }
            match (found?, query) {
                // The high watermark has advanced, so an earlier segment may have been searched only in part.
                (Some(found), OffsetQuery::Timestamp(_)) if found.offset >= readable => {}
                (Some(found), _) => return Ok(Some(found)),
                (None, _) => return end_is_known.map(|()| None),
            }
        }
    }

    /// Waits until all flushed batches are committed. Indexes contain a batch as soon as it is written, but after a
    /// direct write readers may not see it until it is committed.
    async fn wait_until_flushed_is_committed(&self, partition: &Partition) {
        loop {
            let changed = partition.changed.notified();
            if partition.with(|log| log.flushed_end() <= log.ends().committed.0) != Some(false) {
                return;
            }
            changed.await;
        }
    }

    /// Finds the first record from `start` on with a timestamp of at least `time`, also within compressed batches.
    async fn first_at_or_after(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        start: i64,
        time: i64,
    ) -> Result<Option<OffsetFound>, ReadError> {
        for times in self.segment_times(partition)? {
            let Some(entry) = self.time_lookup(partition, &times, time).await? else { continue };
            let found = self.first_in_segment(partition, &times, entry, start, time).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// As [`Self::first_at_or_after`], within one segment. The search begins at `entry` of the segment's time index.
    async fn first_in_segment(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        times: &SegmentTimes,
        entry: Option<TimeEntry>,
        start: i64,
        time: i64,
    ) -> Result<Option<OffsetFound>, ReadError> {
        let (generation, end) = self.common.partitions.with_log(partition, |log, _| {
            let next = log.segments.iter().map(|s| s.base).find(|base| *base > times.segment);
            (log.segments.generation(), next.unwrap_or(log.end()))
        })?;
        let last = times.growing.is_some();
        let wanted = |h: &RecordBatchHeader| h.record_count > 0 && h.max_timestamp >= time;
        // No batch can contradict an entry beyond the segment's end, and a search from there would find nothing.
        let mut wrong = entry.is_some_and(|entry| entry.offset >= end);
        let from = entry.map_or(times.segment, |entry| entry.offset).max(start);
        let found = self
            .search(partition, from, times.segment, last, |header, bytes| {
                // If the batch that holds the entry's offset has another timestamp, the index is wrong.
                let named = entry.filter(|e| (header.base_offset.0..=header.last_offset().0).contains(&e.offset));
                wrong |= named.is_some_and(|e| e.timestamp != header.max_timestamp);
                let found = wanted(header).then(|| record_at(start, header, bytes, |t| t >= time));
                found.flatten()
            })
            .await?;
        if !wrong {
            return Ok(found);
        }
        self.storage.indexes.suspect_index(partition, times.segment, generation, "an entry does not match its batch");
        self.search(partition, times.segment.max(start), times.segment, last, |header, bytes| {
            wanted(header).then(|| record_at(start, header, bytes, |t| t >= time)).flatten()
        })
        .await
    }

    /// Finds the first record with the largest timestamp of the log from `start` on.
    async fn max_timestamp(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        start: i64,
    ) -> Result<Option<OffsetFound>, ReadError> {
        let best = loop {
            let changed = partition.changed.notified();
            let must_wait = || self.common.partitions.with_log(partition, |log, _| awaits_indexes(log));
            if !must_wait()? {
                let best = self.largest_entry(partition).await;
                if !must_wait()? {
                    break best?;
                }
            }
            changed.await;
        };
        let Some(best) = best.filter(|b| b.timestamp >= 0) else { return Ok(None) };
        let wanted = |h: &RecordBatchHeader| h.record_count > 0 && h.max_timestamp == best.timestamp;
        let found = self
            .search(partition, best.offset.max(start), i64::MIN, true, |header, bytes| {
                if wanted(header) { record_at(start, header, bytes, |t| t == best.timestamp) } else { None }
            })
            .await?;
        match found {
            Some(found) => Ok(Some(found)),
            // The record is before the log start, in a segment that still contains it.
            None => self.max_timestamp_of_all(partition, start).await,
        }
    }

    /// Returns the entry with the largest timestamp of all time indexes and of the batches in memory. Scans the segments
    /// whose indexes are being rebuilt.
    async fn largest_entry(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<Option<TimeEntry>, ReadError> {
        // Read the tail and the segments without an await in between: a flush moves batches from one to the other.
        let (mut best, high_watermark) =
            self.common.partitions.with_log(partition, |log, _| (log.resident_max(), log.ends().high_watermark.0))?;
        for times in self.segment_times(partition)? {
            let entry = match &times.growing {
                Some(_) => times.growing_max,
                None => {
                    let index =
                        self.storage.indexes.sealed_index(partition, times.segment, FileKind::TimeIndex).await?;
                    TimeEntry::last(&index, times.segment)
                }
            };
            let must_scan = match entry {
                Some(entry) => entry.offset >= high_watermark,
                None => self
                    .common
                    .partitions
                    .with_log(partition, |log, _| log.segments.at(times.segment).is_some_and(Segment::is_rebuilding))?,
            };
            let entry = if must_scan { self.largest_below(partition, &times, high_watermark).await? } else { entry };
            // Of several entries with the same timestamp, take the one with the lowest offset.
            let better = |e: &TimeEntry, b: TimeEntry| (e.timestamp, b.offset) > (b.timestamp, e.offset);
            if let Some(entry) = entry.filter(|e| best.is_none_or(|b| better(e, b))) {
                best = Some(entry);
            }
        }
        Ok(best)
    }

    /// Returns the largest timestamp of a segment below the high watermark. The largest one of the whole segment is
    /// above it or unknown, so the batches after the last index entry below it are searched.
    async fn largest_below(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        times: &SegmentTimes,
        high_watermark: i64,
    ) -> Result<Option<TimeEntry>, ReadError> {
        let entries = self.time_entries(partition, times).await?;
        let base = times.segment;
        let mut entries = (0..entries.len() / TIME_ENTRY_LEN).rev().filter_map(|n| TimeEntry::get(&entries, base, n));
        let mut best = entries.find(|entry| entry.offset < high_watermark);
        let from = best.map_or(base, |entry| entry.offset);
        let none = self
            .search(partition, from, base, false, |header, _| {
                if header.record_count > 0 && best.is_none_or(|best| best.timestamp < header.max_timestamp) {
                    best = Some(TimeEntry { timestamp: header.max_timestamp, offset: header.last_offset().0 });
                }
                None
            })
            .await?;
        debug_assert!(none.is_none());
        Ok(best)
    }

    /// As [`Self::max_timestamp`], but reads all records. Indexes do not tell which records of a segment are before the
    /// log start.
    async fn max_timestamp_of_all(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        start: i64,
    ) -> Result<Option<OffsetFound>, ReadError> {
        let mut best: Option<OffsetFound> = None;
        let none = self
            .search(partition, start, i64::MIN, true, |header, bytes| {
                let than = best.as_ref().map_or(-1, |b| b.timestamp);
                if header.record_count > 0 && header.max_timestamp > than {
                    let largest = record_at(start, header, bytes, |t| t == header.max_timestamp);
                    best = largest.or_else(|| largest_in(start, header, bytes, than)).or(best.take());
                }
                None
            })
            .await?;
        debug_assert!(none.is_none());
        Ok(best)
    }

    fn segment_times(&self, partition: &Rc<Partition>) -> Result<Vec<SegmentTimes>, ReadError> {
        self.common.partitions.with_log(partition, |log, _| {
            // That of a sealed segment may come from its index: a wrong one if it is being rebuilt, and an empty one
            // excludes nothing.
            let is_known = |s: &Segment, time: i64| s.index().is_some() || time >= 0 && !s.is_rebuilding();
            let times = |s: &Segment| SegmentTimes {
                segment: s.base,
                largest: s.max_timestamp.filter(|time| is_known(s, *time)),
                growing: s.index().map(|i| GrowingIndex { written: i.times.written, pending: i.times.pending.clone() }),
                growing_max: s.index().and_then(|i| i.max),
            };
            log.segments.iter().filter(|s| s.size > 0).map(times).collect()
        })
    }

    /// Returns the time index entry at which a search for `time` begins, or `Some(None)` for the segment's start.
    /// Returns `None` if all records of the segment are earlier.
    async fn time_lookup(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        times: &SegmentTimes,
        time: i64,
    ) -> Result<Option<Option<TimeEntry>>, ReadError> {
        if times.largest.is_some_and(|largest| largest < time) {
            return Ok(None);
        }
        let entries = self.time_entries(partition, times).await?;
        let base = times.segment;
        // An empty index excludes nothing: the records have no timestamps, or the index is being rebuilt.
        let earlier = TimeEntry::last(&entries, base).is_some_and(|last| last.timestamp < time);
        // The index of a growing segment lacks the last batches.
        let excluded = earlier && times.growing.is_none();
        Ok((!excluded).then(|| TimeEntry::before(&entries, base, time)))
    }

    /// Returns the entries of a segment's time index.
    async fn time_entries(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        times: &SegmentTimes,
    ) -> Result<Bytes, ReadError> {
        let base = times.segment;
        let Some(GrowingIndex { written, pending }) = &times.growing else {
            return self.storage.indexes.sealed_index(partition, base, FileKind::TimeIndex).await;
        };
        let file = match written {
            0 => Bytes::new(),
            _ => self.storage.indexes.growing_index(partition, base, FileKind::TimeIndex).await?,
        };
        let valid = (*written as usize).min(file.len()) / TIME_ENTRY_LEN * TIME_ENTRY_LEN;
        Ok([&file[..valid], &pending[..]].concat().into())
    }

    /// Calls `pick` for each committed batch from offset `from` on, and returns the first result. Stops at the end of
    /// the segment at `segment`, unless `beyond` is true.
    async fn search(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        from: i64,
        segment: i64,
        beyond: bool,
        mut pick: impl FnMut(&RecordBatchHeader, &[u8]) -> Option<OffsetFound>,
    ) -> Result<Option<OffsetFound>, ReadError> {
        let next_segment = self.common.partitions.with_log(partition, |log, _| {
            log.segments.iter().map(|s| s.base).find(|b| *b > segment).filter(|_| !beyond).unwrap_or(i64::MAX)
        })?;
        let ends = self.common.partitions.with_log(partition, |log, _| log.ends())?;
        let mut offset = from.max(ends.log_start.0);
        while offset < next_segment.min(ends.high_watermark.0) {
            let request = ReadRequest {
                offset: Offset(offset),
                max_bytes: SEARCH_BYTES,
                at_least_one: true,
                isolation: Isolation::ReadUncommitted,
                current_leader_epoch: None,
            };
            let (result, _) = self.read_next(partition.id, &request, &DiskWaits::default()).await?;
            let bytes = Bytes::from(result.records.concat());
            if bytes.is_empty() {
                return Ok(None);
            }
            for found in batch::batches(&bytes.clone()) {
                // A gigabyte of batches may be in memory, so that no read waits, and a small one may take long to decompress.
                self.common.rt.yield_if_due().await;
                let Ok((header, range)) = found else { return Ok(None) };
                if let Some(found) = pick(&header, &bytes[range]) {
                    return Ok(Some(found));
                }
                offset = header.next_offset().0;
            }
        }
        Ok(None)
    }

    pub(crate) async fn offset_for_leader_epoch(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<EpochEnd, ReadError> {
        let partition = self.loader.loaded(id).await?;
        let look_up = |log: &mut Log, ours| {
            check_epoch(current_leader_epoch, ours, log)?;
            let end = log.epochs().end_offset_for(epoch, ours, Offset(log.end()));
            let (leader_epoch, end_offset) = end.unwrap_or((LeaderEpoch(-1), Offset(-1)));
            // The start of the present epoch has not come from a file, so a failover reads nothing.
            let is_from_file = (log.start()..log.end()).contains(&end_offset.0) && epoch_of(log, end_offset) != ours;
            Ok::<_, ReadError>((EpochEnd { leader_epoch, end_offset }, is_from_file.then(|| log.segments.version())))
        };
        let (end, version) = self.common.partitions.with_log(&partition, look_up)??;
        if version.is_none()
            || Box::pin(self.is_end_of_epoch(id, epoch, end.end_offset)).await?
            || version != partition.with(|log| log.segments.version())
        {
            return Ok(end);
        }
        if partition.spec.borrow().role != Role::Alone {
            self.storage.damage.found_damage(id);
        }
        let message = format!(
            "{} is corrupt: it ends epoch {epoch} at offset {}, and the batches there do not. Stop the broker and remove the \
             file, which is then rebuilt",
            self.storage.files.dir(&partition).join(EPOCHS_FILE).display(),
            end.end_offset
        );
        if self.should_log_failure(id) {
            tracing::error!("{message}");
        }
        Err(ReadError::new(ErrorCode::KafkaStorageError, message))
    }

    /// Returns false if a batch next to `end` shows that `epoch` does not end there. Kafka's file of leader epochs has no checksum, and
    /// followers and consumers go back to the offset that it gives. So they get an error while such a batch cannot be read.
    async fn is_end_of_epoch(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<bool, ReadError> {
        for offset in [Offset(end.0 - 1), end] {
            let isolation = Isolation::Replica;
            let request =
                ReadRequest { offset, max_bytes: 1, at_least_one: true, isolation, current_leader_epoch: None };
            let (read, _) = match self.read_next(id, &request, &DiskWaits::default()).await {
                // The offset may be before the log start.
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => continue,
                read => read?,
            };
            let head: Vec<u8> = read.records.iter().flatten().copied().take(batch::HEADER_LEN).collect();
            if let Ok(header) = batch::parse_header(&head)
                && header.partition_leader_epoch.0 >= 0
                && (header.last_offset() < end) != (header.partition_leader_epoch <= epoch)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) async fn producers(self: &Rc<Self>, id: PartitionId) -> Result<Vec<ProducerInfo>, ReadError> {
        let partition = self.loader.loaded(id).await?;
        self.common.partitions.with_log(&partition, |log, _| {
            let mut found: Vec<_> = log
                .producers
                .states()
                .iter()
                .map(|(producer_id, p)| ProducerInfo {
                    producer_id,
                    producer_epoch: p.epoch,
                    last_sequence: p.batches.back().map_or(-1, |b| b.last_sequence),
                    last_timestamp: p.last_timestamp,
                    coordinator_epoch: p.coordinator_epoch,
                    current_txn_start_offset: p.current_txn_first_offset.unwrap_or(Offset(-1)),
                })
                .collect();
            found.order_by_key(|p| p.producer_id);
            found
        })
    }
}

/// Returns true if indexes are being rebuilt, and no attempt has failed. After a failure, the next attempt comes seconds
/// later, and may fail too.
fn awaits_indexes(log: &Log) -> bool {
    log.segments.iter().any(Segment::is_rebuilding) && log.segments.iter().all(|s| s.failed_rebuilds() == 0)
}

/// Returns the first record of a batch that is not before `start` and has a `wanted` timestamp.
fn record_at(
    start: i64,
    header: &RecordBatchHeader,
    bytes: &[u8],
    wanted: impl Fn(i64) -> bool,
) -> Option<OffsetFound> {
    let mut found = OffsetFound {
        offset: Offset(header.base_offset.0.max(start)),
        timestamp: header.max_timestamp,
        leader_epoch: header.partition_leader_epoch,
    };
    // Compressed batches may hold unreadable records, because earlier releases did not check them. The answer is then the
    // first offset and the largest timestamp of the batch.
    let Ok(times) = batch::record_times(header, bytes) else { return Some(found) };
    (found.offset, found.timestamp) = times.into_iter().find(|(o, t)| o.0 >= start && wanted(*t))?;
    Some(found)
}

/// Returns the first record with the largest timestamp among the records of a batch that are not before
/// `start`. Returns `None` if that timestamp is not larger than `than`.
fn largest_in(start: i64, header: &RecordBatchHeader, bytes: &[u8], than: i64) -> Option<OffsetFound> {
    let times = batch::record_times(header, bytes).ok()?;
    let largest = times.into_iter().filter(|(o, _)| o.0 >= start).map(|(_, t)| t).max().filter(|t| *t > than)?;
    record_at(start, header, bytes, |t| t == largest)
}

/// Fails while a new leader does not know how far consumers could read before its epoch (KIP-207).
pub(crate) fn check_end_is_known(log: &Log) -> Result<(), ReadError> {
    if !log.is_behind_its_epoch() {
        return Ok(());
    }
    let message = "the high watermark has not reached the start of the leader epoch";
    Err(with_ends(ReadError::new(ErrorCode::OffsetNotAvailable, message), log))
}
