//! Extends the chain of a partition to the cut.
//!
//! Normally only the new records are uploaded. If compaction has changed any of them, it may have removed a tombstone whose key
//! is still in the chain. The chain then begins again at the log start, as it does once compaction has halved the log.
//!
//! Retention and DeleteRecords do not wait for a backup. If they delete records that are not uploaded yet, the chain begins again
//! at the new log start, or is empty at the cut.
//!
//! ```text
//! chain 0..100, cut 150, log start now 120    gives the chain 120..150
//! chain 0..100, cut 150, log start now 170    gives the chain 150..150
//! ```

use crate::format::{Chain, Chunk, Name, Tiered};
use crate::host::LogFacts;
use crate::messages::{Report, Task};
use crate::shard_steps::Worker;
use coreline_config::tiering::UPLOADS_MAX;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch;
use coreline_io::{Monotonic, Runtime};
use futures_util::{StreamExt, stream};
use std::rc::Rc;
use std::time::Duration;

/// A call begins no upload after this time, so that the driver learns of the progress.
const TURN: Duration = Duration::from_secs(5);
/// This many small chunks at the end of a chain are uploaded again as one, which bounds the size of an index.
const SMALL_CHUNKS_MAX: usize = 32;

impl Chain {
    fn empty(start: i64, attempt: u64) -> Self {
        Self { start, end: start, begun_in: attempt, ..Self::default() }
    }

    /// Returns true if the chain is an earlier state of this log, which an unclean election may have truncated.
    fn is_prefix_of(&self, log: &LogFacts) -> bool {
        log.epochs.epoch_of(Offset(self.end - 1)) == Some(self.last_epoch)
    }
}

impl<R: Runtime> Worker<R> {
    pub(crate) async fn copy_all(&self, attempt: u64, tasks: &[Task], report: &mut Report) {
        let deadline = self.rt.now().plus(TURN);
        let own = tasks.iter().filter(|task| self.session.borrow().measured.contains_key(&task.id));
        let copy = async |task: &Task| {
            self.rt.yield_if_due().await;
            let mut chain = if task.chain.is_valid() { task.chain.clone() } else { Chain::default() };
            let result = self.copy(attempt, task, &mut chain, deadline).await;
            (task.id, chain, result)
        };
        let mut copies = stream::iter(own).map(copy).buffer_unordered(UPLOADS_MAX);
        while let Some((id, chain, result)) = copies.next().await {
            assert!(chain.is_valid(), "the chunks of {id} do not fit {}..{}", chain.start, chain.end);
            report.chains.push((id, chain, result == Ok(true)));
            if let Err(why) = result {
                report.add_gap(id, &self.local.image().partition_name(id), why);
            }
        }
    }

    /// Returns true if the chain has reached the cut. It is valid whatever the result.
    async fn copy(&self, attempt: u64, task: &Task, chain: &mut Chain, deadline: Monotonic) -> Result<bool, String> {
        let Task { id, cut, .. } = *task;
        let mut tiered: Option<LogFacts> = None;
        // Transactions that are open at the cut stay out of tiered storage, because a restore must abort them.
        while task.is_tiered && tiered.as_ref().is_none_or(|known| known.end < cut.stable) {
            if self.rt.now() >= deadline {
                return Ok(false);
            }
            let now = self.local.upload_tiered(id, cut.stable).await?;
            let end = now.end;
            if tiered.replace(now).is_some_and(|before| before.end == end) {
                // Its uploads are disabled.
                break;
            }
        }
        if self.rt.now() >= deadline && !task.is_tiered {
            return Ok(false);
        }
        let mut start = tiered.as_ref().map_or(cut.start, |tiered| tiered.end.min(cut.stable));
        if chain.begun_in == attempt {
            // An earlier turn may have found that records were deleted.
            start = start.max(chain.start).min(cut.end);
        }
        let log = self.local.facts(id, cut.epoch).await?;
        let is_compacted = self.check_paused(attempt, task)?;
        let is_outdated = is_compacted && chain.bytes() > 2 * log.bytes + self.chunk_bytes / 8;
        let continues = chain.start <= start && (start + 1..=cut.end).contains(&chain.end) && chain.is_prefix_of(&log);
        if !continues || is_outdated && chain.begun_in != attempt {
            *chain = Chain::empty(start, attempt);
        }
        chain.start = start;
        chain.chunks.retain(|chunk| chunk.end > start);
        let small = chain.chunks.iter().rev().take_while(|chunk| chunk.bytes < self.chunk_bytes / 2).count();
        let first_small = chain.chunks.len() - small;
        // The chunks may have the only copy of records that were deleted after the cut.
        if small >= SMALL_CHUNKS_MAX && chain.end < cut.end && (task.is_tiered || log.start <= start) {
            chain.end = chain.chunks[first_small].base.max(start);
            chain.last_epoch = log.epochs.epoch_of(Offset(chain.end - 1)).unwrap_or_default();
            chain.chunks.truncate(first_small);
        }
        let mut is_first = true;
        while chain.end < cut.end {
            if !std::mem::take(&mut is_first) && self.rt.now() >= deadline {
                return Ok(false);
            }
            if let Err(why) = self.extend(attempt, task, chain).await {
                let log_start = match &mut tiered {
                    Some(tiered) => {
                        *tiered = self.local.upload_tiered(id, 0).await?;
                        tiered.start
                    }
                    None => self.local.facts(id, cut.epoch).await?.start,
                };
                if log_start <= chain.end {
                    return Err(why);
                }
                *chain = Chain::empty(log_start.min(cut.end), attempt);
            }
        }
        chain.checked_in = cut.epoch;
        let last = Offset(chain.start - 1);
        chain.tiered = tiered.map(|tiered| Tiered { start: tiered.start, last_epoch: tiered.epochs.epoch_of(last) });
        let mut session = self.session.borrow_mut();
        if session.attempt == attempt {
            session.measured.remove(&id);
        }
        Ok(true)
    }

    /// Checks that no compaction of a log has begun since the cut. Returns true if the log is compacted.
    fn check_paused(&self, attempt: u64, task: &Task) -> Result<bool, String> {
        self.check_session(attempt)?;
        let now = self.local.pause_compaction(task.id);
        let address = |token: &Option<Rc<()>>| token.as_ref().map(Rc::as_ptr);
        let is_same = self.session.borrow().measured.get(&task.id).map(address) == Some(address(&now));
        if is_same { Ok(now.is_some()) } else { Err("it has moved, or its cleanup.policy has changed".to_owned()) }
    }

    /// Uploads one chunk, or lets the chain begin again.
    async fn extend(&self, attempt: u64, task: &Task, chain: &mut Chain) -> Result<(), String> {
        let name = Name::of_chunk(attempt, self.rt.next_u64());
        let mut chunk = Chunk { name, base: chain.end, end: chain.end, ..Chunk::default() };
        let (mut parts, mut last_epoch, mut is_whole) = (Vec::new(), chain.last_epoch, true);
        while chunk.end < task.cut.end && chunk.bytes < self.chunk_bytes {
            let (read, mut len) = (self.local.read(task.id, task.cut.epoch, chunk.end).await?, 0);
            for found in batch::batches(&read) {
                let (header, range) = found.map_err(|error| error.to_string())?;
                if header.base_offset.0 >= task.cut.end {
                    break;
                }
                batch::check_crc(&header, &read[range.clone()])
                    .map_err(|error| format!("the batch at offset {}: {error}", header.base_offset))?;
                is_whole &= header.base_offset.0 <= chunk.end && header.record_count > header.last_offset_delta;
                (chunk.end, last_epoch, len) = (header.next_offset().0, header.partition_leader_epoch, range.end);
            }
            if len == 0 {
                // Compaction has removed the last batches below the cut.
                (chunk.end, is_whole) = (task.cut.end, false);
            }
            if !is_whole && chain.begun_in != attempt {
                *chain = Chain::empty(chain.start, attempt);
                return Ok(());
            }
            chunk.checksum = crc32c::crc32c_append(chunk.checksum, &read[..len]);
            chunk.bytes += len as u64;
            parts.push(read.slice(..len));
            self.rt.yield_if_due().await;
        }
        self.check_paused(attempt, task)?;
        if chunk.bytes > 0 {
            self.archive.put(name, parts).await?;
            chain.chunks.push(chunk);
        }
        (chain.end, chain.last_epoch) = (chunk.end, last_epoch);
        self.local.admit_upload(chunk.bytes).await;
        Ok(())
    }
}
