//! Finds the end of a log in its segments. Reads the last batches, and derives producer state, leader epochs and
//! timestamps from them.

use crate::partition::index_builder::IndexBuilder;
use crate::partition::{Log, Partition, Segment, TxnFile};
use crate::recovery::Loader;
use crate::recovery::directory_files::Listing;
use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::index::OffsetEntry;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment::{FileKind, file_name, scan};
use coreline_formats::log::segment_mark::SegmentMark;
use coreline_formats::log::txn_index::{AbortedTxn, FileNote};
use coreline_io::DirContents;
use std::ops::ControlFlow;
use std::rc::Rc;

/// What the files beside the last segment tell about its batches.
struct LastSegment<'a> {
    /// The entries of its offset index.
    entries: Vec<u8>,
    /// The whole segment, if it is in memory.
    whole: Option<&'a Bytes>,
    /// Its mark, the offset where that ends, and the segment's bytes from the mark's last batch on.
    marked: Option<(SegmentMark, i64, Bytes)>,
}

/// What is known of the end of a log, and grows with each batch of a scan.
struct LogEndScan {
    /// `index.interval.bytes`
    interval: u64,
    /// The leader epochs before this offset are known.
    from: i64,
    /// The producer state before this offset is known.
    producers_from: i64,
    /// Batches that end before this offset are synced.
    synced_offset: i64,
    /// Batches before this offset are committed on the other replicas, too.
    committed: Offset,
    /// The offset after the last batch.
    end: i64,
    /// If the last batch follows a hole: where that begins, and the position of the batch.
    last_hole: Option<(i64, u64)>,
    /// Bytes of the last segment that are synced.
    synced: u64,
    /// The largest timestamp of the last segment's first batch.
    first_timestamp: Option<i64>,
    /// The indexes of the last segment.
    index: IndexBuilder,
    epochs: LeaderEpochs,
    /// Whether a batch was scanned before.
    has_batches: bool,
    /// The last offset of a batch whose epoch the checkpoint file lacks, and which may not be the first of that epoch.
    unknown_epoch_at: Option<i64>,
    /// The last offset of a batch whose epoch is lower than the one that the checkpoint file gives it.
    lower_epoch_at: Option<i64>,
    producers: ProducerStates,
    /// The transactions that were aborted in the last segment.
    aborted: Vec<AbortedTxn>,
}

impl LogEndScan {
    /// Takes over a mark of the last segment, which ends at `to`.
    fn resume(&mut self, mark: &SegmentMark, to: i64, snapshot: Option<i64>) {
        self.index.resume(mark);
        self.first_timestamp = Some(mark.first_timestamp);
        if snapshot.is_none_or(|offset| offset <= to) {
            // A mark is only made if no producers are known. So the producers of an older snapshot have expired.
            (self.producers, self.producers_from) = (ProducerStates::default(), to);
        }
    }

    fn add(&mut self, header: &RecordBatchHeader, bytes: &[u8], position: u64, is_last_segment: bool) {
        let (base, last, len) = (header.base_offset.0, header.last_offset().0, header.size_in_bytes());
        if is_last_segment {
            self.index.on_batch(base, last, header.max_timestamp, position, len as u32, self.interval);
            if last < self.synced_offset {
                self.synced = self.synced.max(position + len as u64);
            }
            if position == 0 {
                self.first_timestamp = Some(header.max_timestamp);
            }
        }
        // The first snapshot of a new replica is at its log start, which may be inside a batch.
        if last >= self.producers_from {
            let noted = self.producers.note(header, bytes);
            self.producers.committed(header.next_offset().min(self.committed));
            // Aborted transactions of sealed segments are in their index files.
            self.aborted.extend(noted.aborted.filter(|_| is_last_segment));
        }
        let is_unknown = header.partition_leader_epoch.0 > self.epochs.latest().map_or(-1, |epoch| epoch.0);
        let is_first = !std::mem::replace(&mut self.has_batches, true);
        // A scan that begins inside a segment does not know where the batch before ends.
        let follows_hole = is_last_segment && base > self.end && (position == 0 || !is_first);
        self.last_hole = follows_hole.then_some((self.end, position));
        if is_unknown && (is_first || base < self.from) {
            self.unknown_epoch_at = Some(last);
        }
        let epoch = header.partition_leader_epoch;
        if epoch.0 >= 0 && self.epochs.epoch_of(header.base_offset) > Some(epoch) {
            self.lower_epoch_at = Some(last);
        }
        if base >= self.from {
            self.epochs.note(header.partition_leader_epoch, header.base_offset);
        }
        self.end = header.next_offset().0;
    }

    /// Returns the log that has these segments.
    fn into_log(self, mut segments: Vec<Segment>) -> Log {
        let last = segments.last_mut().expect("there is a segment");
        last.max_timestamp = Some(self.index.max.map_or(-1, |max| max.timestamp));
        last.grow_again(self.index, false);
        last.aborted = self.aborted;
        let end = self.end.max(last.base);
        let mut log = Log::new(segments[0].base, end, segments);
        log.epochs_found(self.epochs);
        log.producers.found(self.producers);
        log
    }
}

impl Loader {
    /// Finds the end of the log: scans from the newest snapshot or index entry, whichever is earlier. Returns the log,
    /// the number of bytes of the last segment that are known to be synced, and the offset of the snapshot that was
    /// used (0 without one).
    ///
    /// Batches are known to be synced if an index entry or a snapshot covers them, or if the journal shows it
    /// ([`Self::synced_by_journal`]): all of these are written after the sync.
    pub(super) async fn load_end(
        &self,
        partition: &Rc<Partition>,
        listing: &mut Listing,
        contents: &DirContents,
        log_start: i64,
        listed_end: Option<i64>,
    ) -> Result<(Log, u64, i64), StoreError> {
        let dir = self.storage.files.dir(partition);
        let mut segments = segments_of(listing);
        let (first, last) = (segments[0].base, segments[segments.len() - 1].base);
        let epochs = if listing.epochs { self.read_epochs(&dir, contents).await? } else { None };
        let has_txn_file = listing.indexes.contains(&(last, FileKind::TxnIndex));
        let has_txn_index = has_txn_file || listing.txn_indexes.contains_key(&last) || listing.distrusts_txn_indexes;
        let aborted = match has_txn_file {
            _ if listing.distrusts_txn_indexes => None,
            true => self.storage.indexes.read_txn_index(partition, last, note_of(listing, last)).await?,
            // The index is missing, but a note says that there was one.
            false if has_txn_index => None,
            false => Some(Vec::new()),
        };
        let (producers, snapshot) = match &aborted {
            Some(_) => self.read_snapshot(partition, listing, contents).await?,
            // Without the index, only the batches show which transactions were aborted. So all batches are read,
            // without a snapshot.
            None => (ProducerStates::default(), None),
        };
        let (index, entries) = self.read_indexes(partition, last, listing.logs[&last], contents).await?;
        let whole = contents.files.get(&file_name(last, FileKind::Log));
        // A mark contains neither leader epochs nor transactions.
        let unmarked = epochs.is_none() || has_txn_index;
        let marked = if unmarked { None } else { self.read_at_mark(partition, last, &index, whole).await? };
        // Without epochs or without a snapshot, all batches are read.
        let producers_from = snapshot.map_or(first, |offset| offset.max(first));
        let has_epochs = epochs.is_some();
        let mut found = LogEndScan {
            interval: partition.spec.borrow().config.index_interval_bytes,
            from: if has_epochs { producers_from } else { first },
            producers_from,
            synced_offset: snapshot.into_iter().chain(self.synced_by_journal(partition)).max().unwrap_or(0),
            committed: self.storage.high_watermarks.committed_before(partition),
            end: last,
            last_hole: None,
            synced: index.last_position(),
            first_timestamp: None,
            index,
            epochs: epochs.unwrap_or_default(),
            has_batches: false,
            unknown_epoch_at: None,
            lower_epoch_at: None,
            producers,
            aborted: aborted.unwrap_or_default(),
        };
        // The scan finds transactions again that were aborted after the snapshot.
        found.aborted.retain(|txn| txn.last_offset.0 < producers_from);
        if let Some((mark, to, _)) = &marked {
            found.resume(mark, *to, snapshot);
        }
        let known = LastSegment { entries, whole, marked };
        let scanned = self.scan_end(partition, &mut segments, &known, &mut found).await?;
        // No later batch can contradict the base offset of the last one. But the log cannot have ended inside a hole or a batch.
        if let Some((hole, position)) = found.last_hole {
            let passed = hole.max(last).max(log_start) + 1..found.end;
            let flushed = self.contents.flushed_to(partition.id);
            // Compaction may have removed the journal's earlier batches.
            let is_passed = |end: &i64| Some(*end) > flushed && passed.contains(end);
            let journaled = self.contents.with(partition.id, |it| it.batches.iter().map(|b| b.1 + 1).find(is_passed));
            let ends = [listed_end, flushed, journaled.flatten()];
            if let Some(end) = ends.into_iter().flatten().find(|end| passed.contains(end)) {
                let path = self.storage.files.segment_path(partition, last, FileKind::Log);
                return Err(StoreError::Corrupt(format!(
                    "{}: the batch at byte {position} ends at offset {}, but the log has ended at offset {end}: its base \
                     offset is corrupt. Restore the segment from a backup; or, to give up that batch, stop the broker and \
                     truncate the file to {position} bytes. The next startup then tells how to accept the loss",
                    path.display(),
                    found.end
                )));
            }
        }
        // The file is written before the first batch of an epoch, so this one is an older copy. With its holes, a leader would tell
        // followers that their logs diverge.
        // It has no checksum, so it may also be corrupt.
        if has_epochs && found.unknown_epoch_at.max(found.lower_epoch_at).is_some_and(|offset| offset >= log_start) {
            tracing::warn!(partition = %partition.dir_name(), "leader-epoch-checkpoint is outdated or corrupt; rebuilding it from the batches");
            listing.epochs = false;
            return Box::pin(self.load_end(partition, listing, contents, log_start, listed_end)).await;
        }
        // A snapshot at or before the log start may cover batches that do not exist: they were deleted, and a power
        // loss undid a part of the deletion.
        if found.end < found.producers_from && found.producers_from > log_start {
            return Err(StoreError::Corrupt(format!(
                "{}: batches end at offset {}, but there was a snapshot at {}",
                dir.display(),
                found.end,
                found.producers_from
            )));
        }
        // The index may name later batches: if one before them is corrupt, and the journal still has all of them.
        let synced = found.synced.min(segments[segments.len() - 1].size);
        let mut log = found.into_log(segments);
        let snapshots = listing.snapshots.iter().copied().filter(|s| *s <= log.end().max(log_start)).collect();
        log.snapshots.found(snapshots, scanned);
        Ok((log, synced, snapshot.unwrap_or(0)))
    }

    /// Scans the last segments, and completes what is known of them. Returns the number of bytes after the newest
    /// snapshot of the producers.
    async fn scan_end(
        &self,
        partition: &Rc<Partition>,
        segments: &mut [Segment],
        known: &LastSegment<'_>,
        found: &mut LogEndScan,
    ) -> Result<u64, StoreError> {
        let LastSegment { entries, whole, marked } = known;
        let last = segments.len() - 1;
        let first = match marked {
            Some(_) => last,
            None => segments.partition_point(|s| s.base <= found.from).saturating_sub(1),
        };
        found.end = segments[first].base;
        let mut start = 0;
        for (at, segment) in segments.iter_mut().enumerate().skip(first) {
            let is_last = at == last;
            start = match (at == first, is_last) {
                (true, true) if let Some((mark, ..)) = marked => u64::from(mark.last_batch),
                (true, true) => u64::from(OffsetEntry::lookup(entries, segment.base, found.from)),
                (true, false) => self.storage.files.position_before(partition, segment.base, found.from).await?,
                (false, _) => 0,
            };
            let size = match whole.filter(|_| is_last) {
                Some(bytes) => {
                    segment.first_timestamp = batch::parse_header(bytes).ok().map(|h| h.max_timestamp);
                    scan_whole(bytes, segment.base, start, |header, bytes, at| found.add(header, bytes, at, is_last))
                }
                None => {
                    if is_last && start > 0 && marked.is_none() {
                        segment.first_timestamp = self.storage.files.first_timestamp(partition, segment.base).await?;
                    }
                    let read = marked.as_ref().map(|(_, _, bytes)| bytes.clone());
                    let add = |header: &RecordBatchHeader, bytes: &[u8], at| found.add(header, bytes, at, is_last);
                    self.storage.files.scan_on(partition, segment.base, start, read, add).await?
                }
            };
            if is_last && size == 0 && found.end > segment.base {
                return Err(StoreError::Corrupt(format!(
                    "{}: the last batch before segment {} ends at offset {}: its base offset is corrupt",
                    self.storage.files.dir(partition).display(),
                    segment.base,
                    found.end
                )));
            } else if is_last {
                segment.first_timestamp = segment.first_timestamp.or(found.first_timestamp);
                segment.size = size;
            } else if size < segment.size {
                return Err(StoreError::Corrupt(format!(
                    "{}: batch at byte {size} of segment {} is corrupt, expected {} bytes",
                    self.storage.files.dir(partition).display(),
                    segment.base,
                    segment.size
                )));
            }
        }
        let size = segments[last].size;
        Ok(match marked {
            Some((mark, ..)) => mark.bytes_since_snapshot + size.saturating_sub(u64::from(mark.position)),
            None => size - start,
        })
    }
}

fn note_of(listing: &Listing, base: i64) -> Option<FileNote> {
    listing.txn_indexes.get(&base).copied().flatten()
}

/// Returns the segments that a directory has. All count as sealed.
fn segments_of(listing: &Listing) -> Vec<Segment> {
    let segment = |(base, size): (&i64, &u64)| {
        let mut segment = Segment::sealed(*base, *size);
        let rebuild = listing.rebuild_later.contains(base);
        if rebuild {
            segment.rebuild();
        }
        segment.txn_file = match listing.indexes.contains(&(*base, FileKind::TxnIndex)) {
            true => TxnFile::Stale(note_of(listing, *base)),
            false if rebuild => TxnFile::Unknown,
            false => TxnFile::Missing,
        };
        segment
    };
    listing.logs.iter().map(segment).collect()
}

/// Scans like [`crate::files::PartitionFiles::scan_segment`], for a segment whose bytes are in memory.
fn scan_whole(bytes: &[u8], base: i64, start: u64, mut found: impl FnMut(&RecordBatchHeader, &[u8], u64)) -> u64 {
    let rest = bytes.get(start as usize..).unwrap_or_default();
    let (used, _) = scan(rest, base, |header, at| {
        found(header, &rest[at..at + header.size_in_bytes()], start + at as u64);
        ControlFlow::Continue(())
    });
    start + used as u64
}
