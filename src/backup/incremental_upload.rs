//! Extends the chain of a partition to the cut.
//!
//! Normally only the new records are uploaded, even if compaction has thinned them. As for a follower, that is wrong only if a
//! tombstone or a marker among them has expired: its key or its transaction may still be in the chain. The chain then begins again
//! at the log start, as it does once compaction has halved the log.
//!
//! The chain of a tiered partition begins where tiered storage ends at that moment. A backup neither uploads to tiered storage,
//! which would leave a small object there for each backup, nor waits for it.
//!
//! Retention and DeleteRecords do not wait for a backup. If they delete records that are not uploaded yet, the chain begins again
//! at the new log start, or is empty at the cut.
//!
//! ```text
//! chain 0..100, cut 150, log start now 120    gives the chain 120..150
//! chain 0..100, cut 150, log start now 170    gives the chain 150..150
//! ```

use crate::format::{Chain, Chunk, PackKind, Tiered};
use crate::host::LogFacts;
use crate::merge_rules::Rules;
use crate::messages::{Report, Task};
use crate::packs::Uploads;
use crate::shard_steps::Worker;
use bytes::Bytes;
use coreline_config::tiering::UPLOADS_MAX;
use coreline_formats::Error;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch;
use coreline_io::Monotonic;
use futures_util::{StreamExt, stream};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// A call begins no upload after this time, so that the driver learns of the progress.
const TURN: Duration = Duration::from_secs(5);

impl Chain {
    fn empty(start: i64, attempt: u64) -> Self {
        Self { start, end: start, begun_in: attempt, ..Self::default() }
    }

    /// Returns true if the chain is an earlier state of this log, which an unclean election may have truncated.
    fn is_prefix_of(&self, log: &LogFacts) -> bool {
        log.epochs.epoch_of(Offset(self.end - 1)) == Some(self.last_epoch)
    }
}

/// Batches of the local log.
pub(crate) struct Batches {
    /// It has no place yet.
    pub(crate) chunk: Chunk,
    pub(crate) parts: Vec<Bytes>,
    last_epoch: Option<LeaderEpoch>,
    /// True if each offset has a record.
    is_whole: bool,
    /// True if the first batch begins before the chunk.
    overlaps: bool,
}

impl Worker {
    pub(crate) async fn copy_all(&self, rules: Rules, tasks: &[Task], report: &mut Report) {
        let (deadline, uploads) = (self.rt.now().plus(TURN), Uploads::new(rules));
        let own = tasks.iter().filter(|task| self.session.borrow().measured.contains_key(&task.id));
        let before = |task: &Task| if task.chain.is_valid() { task.chain.clone() } else { Chain::default() };
        let copy = async |task| {
            self.rt.yield_if_due().await;
            let mut chain = before(task);
            let result = self.copy(&uploads, task, &mut chain, deadline).await;
            (task, chain, result)
        };
        let copies: Vec<_> = stream::iter(own).map(copy).buffer_unordered(UPLOADS_MAX).collect().await;
        self.end_uploads(&uploads).await;
        for (task, mut chain, mut result) in copies {
            if let Some(why) = uploads.failure_of(&chain) {
                (chain, result) = (before(task), Err(why));
            }
            let id = task.id;
            assert!(chain.is_valid(), "the chunks of {id} do not fit {}..{}", chain.start, chain.end);
            report.chains.push((id, chain, result == Ok(true)));
            if let Err(why) = result {
                report.add_gap(id, &self.local.image().partition_name(id), why);
            }
            self.rt.yield_if_due().await;
        }
    }

    /// Returns true if the chain has reached the cut, and no merge is due. It is valid whatever the result.
    async fn copy(
        &self,
        uploads: &Uploads,
        task: &Task,
        chain: &mut Chain,
        deadline: Monotonic,
    ) -> Result<bool, Error> {
        let (Task { id, cut, .. }, attempt) = (task, uploads.rules.attempt);
        if self.rt.now() >= deadline {
            return Ok(false);
        }
        let mut tiered = if task.is_tiered { Some(self.local.upload_tiered(*id, 0).await?) } else { None };
        // Transactions that are open at the cut stay in the chain, because a restore must abort them.
        let start = tiered.as_ref().map_or(cut.start, |tiered| tiered.end.min(cut.stable));
        self.adapt(attempt, task, chain, start).await?;
        let mut is_first = true;
        let mut is_late = || !std::mem::take(&mut is_first) && self.rt.now() >= deadline;
        while chain.end < cut.end {
            if is_late() {
                return Ok(false);
            }
            if let Err(why) = self.extend(uploads, task, chain).await {
                let log_start = match &mut tiered {
                    Some(tiered) => {
                        *tiered = self.local.upload_tiered(*id, 0).await?;
                        tiered.end.min(cut.stable).max(tiered.start)
                    }
                    None => self.local.facts(*id, cut.epoch).await?.start,
                };
                if log_start <= chain.end {
                    return Err(why);
                }
                *chain = Chain::empty(log_start.min(cut.end), attempt);
            }
        }
        // Only now does the chain have all records for which compaction has removed earlier ones.
        while let Some(merge) = uploads.rules.due(*id, chain) {
            if is_late() {
                return Ok(false);
            }
            if !self.merge(uploads, task, chain, merge).await? {
                *chain = Chain::default();
                return Ok(false);
            }
        }
        chain.checked_in = cut.epoch;
        let last = Offset(chain.start - 1);
        chain.tiered = tiered.map(|tiered| Tiered { start: tiered.start, last_epoch: tiered.epochs.epoch_of(last) });
        let mut session = self.session.borrow_mut();
        if session.attempt == attempt {
            session.measured.remove(id);
        }
        Ok(true)
    }

    /// Lets a chain begin at `start`. It is empty then, unless it can be continued.
    async fn adapt(&self, attempt: u64, task: &Task, chain: &mut Chain, mut start: i64) -> Result<(), Error> {
        if chain.begun_in == attempt {
            // An earlier turn may have found that records were deleted.
            start = start.max(chain.start).min(task.cut.end);
        }
        let log = self.local.facts(task.id, task.cut.epoch).await?;
        let is_outdated = self.check_paused(attempt, task)? && chain.bytes() > 2 * log.bytes + self.chunk_bytes / 8;
        let is_within = chain.start <= start && (start + 1..=task.cut.end).contains(&chain.end);
        if !(is_within && chain.is_prefix_of(&log)) || is_outdated && chain.begun_in != attempt {
            *chain = Chain::empty(start, attempt);
        }
        chain.start = start;
        chain.chunks.retain(|chunk| chunk.end > start);
        Ok(())
    }

    /// Checks that no compaction of a log has begun since the cut. Returns true if the log is compacted.
    pub(crate) fn check_paused(&self, attempt: u64, task: &Task) -> Result<bool, Error> {
        self.check_session(attempt)?;
        let now = self.local.pause_compaction(task.id);
        let address = |token: &Option<Rc<()>>| token.as_ref().map(Rc::as_ptr);
        let is_same = self.session.borrow().measured.get(&task.id).map(address) == Some(address(&now));
        if is_same { Ok(now.is_some()) } else { Err("it has moved, or its cleanup.policy has changed".into()) }
    }

    /// Uploads one chunk, or lets the chain begin again.
    async fn extend(&self, uploads: &Uploads, task: &Task, chain: &mut Chain) -> Result<(), Error> {
        let attempt = uploads.rules.attempt;
        let read = self.read_batches(task, chain.end..task.cut.end, self.chunk_bytes).await?;
        if chain.begun_in != attempt && !self.may_follow(uploads, task, &read).await? {
            *chain = Chain::empty(chain.start, attempt);
            return Ok(());
        }
        self.check_paused(attempt, task)?;
        if read.chunk.bytes > 0 {
            chain.chunks.push(self.upload(uploads, (read.chunk, read.parts), Some(PackKind::Fresh)).await?);
        }
        (chain.end, chain.last_epoch) = (read.chunk.end, read.last_epoch.unwrap_or(chain.last_epoch));
        Ok(())
    }

    /// Returns true if these batches may follow those that an earlier attempt has read.
    pub(crate) async fn may_follow(&self, uploads: &Uploads, task: &Task, read: &Batches) -> Result<bool, Error> {
        if read.is_whole {
            return Ok(true);
        }
        let is_compacted = self.check_paused(uploads.rules.attempt, task)?;
        Ok(is_compacted && !read.overlaps && self.local.removed_end(task.id).await? <= read.chunk.base)
    }

    /// Reads the batches of some offsets, but stops once it has `bytes_max`.
    pub(crate) async fn read_batches(
        &self,
        task: &Task,
        offsets: Range<i64>,
        bytes_max: u64,
    ) -> Result<Batches, Error> {
        let mut chunk = Chunk { base: offsets.start, end: offsets.start, ..Chunk::default() };
        let (mut parts, mut last_epoch, mut is_whole, mut overlaps) = (Vec::new(), None, true, false);
        while chunk.end < offsets.end && chunk.bytes < bytes_max {
            let (read, mut len) = (self.local.read(task.id, task.cut.epoch, chunk.end).await?, 0);
            for found in batch::batches(&read) {
                let (header, range) = found.map_err(|error| error.to_string())?;
                if header.base_offset.0 >= offsets.end {
                    break;
                }
                batch::check_crc(&header, &read[range.clone()])
                    .map_err(|error| format!("the batch at offset {}: {error}", header.base_offset))?;
                is_whole &= header.base_offset.0 <= chunk.end && header.record_count > header.last_offset_delta;
                overlaps |= header.base_offset.0 < chunk.base;
                (chunk.end, last_epoch, len) = (header.next_offset().0, Some(header.partition_leader_epoch), range.end);
            }
            if len == 0 {
                // Compaction has removed the last batches of these offsets.
                (chunk.end, is_whole) = (offsets.end, false);
            }
            chunk.checksum = crc32c::crc32c_append(chunk.checksum, &read[..len]);
            chunk.bytes += len as u64;
            parts.push(read.slice(..len));
            self.rt.yield_if_due().await;
        }
        Ok(Batches { chunk, parts, last_epoch, is_whole, overlaps })
    }
}
