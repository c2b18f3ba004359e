//! Begins reads before a request waits for them: the next partitions of a fetch, and what a reader will request next. A device is
//! fast only with several reads in flight, also while a response is being sent.

use crate::partition::{ColdRead, Partition, ReadPlan};
use crate::reads::Reader;
use crate::reads::piece_cache::AHEAD_BYTES_MAX;
use crate::reads::shared_reads::{Source, group_of};
use crate::types::ReadRequest;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::batch;
use std::rc::Rc;
use std::time::Duration;

/// The store reads ahead what a reader takes in this time, and at least its next request.
const AHEAD_TIME: Duration = Duration::from_millis(20);
/// A piece serves this many requests, if that is not too large.
const REQUESTS_OF_A_PIECE: u64 = 2;
const PIECE_BYTES_MIN: u64 = 64 << 10;

/// How much is read for one reader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// The bytes of one request, with the header that shows where it ends.
    request_bytes: u64,
    /// `None` unless the reader continues where it stopped.
    ahead_bytes: Option<u64>,
}

impl Pace {
    pub(super) fn piece_bytes(self) -> u64 {
        // A reader that has just arrived may want nothing more.
        let continuing = |ahead: u64| (REQUESTS_OF_A_PIECE * self.request_bytes).max(ahead / 2);
        self.ahead_bytes.map_or(self.request_bytes, continuing).max(PIECE_BYTES_MIN)
    }
}

/// Returns where a request would read from a segment now, if it would.
fn cold_part(partition: &Partition, request: &ReadRequest) -> Option<ColdRead> {
    if partition.leaving.get() {
        return None;
    }
    partition.with(|log| match log.is_on_disk_only(request.offset).then(|| log.plan_read(request, None))? {
        Ok(ReadPlan::Cold(cold)) => Some(cold),
        _ => None,
    })?
}

impl Reader {
    pub(super) fn pace(&self, cold: &ColdRead, request: &ReadRequest) -> Pace {
        let request_bytes = (request.max_bytes.saturating_add(batch::HEADER_LEN) as u64).min(AHEAD_BYTES_MAX);
        let last = self.pieces.borrow().cursors.at(cold.generation, request.offset.0);
        let ahead_bytes = last.map(|last| {
            let requests = AHEAD_TIME.as_micros() / self.common.rt.now().since(last.moved).as_micros().max(1);
            ((last.to.position - last.from.position) * requests as u64).clamp(request_bytes, AHEAD_BYTES_MAX)
        });
        Pace { request_bytes, ahead_bytes }
    }

    /// See [`crate::PartitionLog::prepare_read`]. Errors are left to the read that follows.
    pub(crate) fn prepare(self: &Rc<Self>, id: PartitionId, request: ReadRequest) -> Option<usize> {
        let partition = self.common.partitions.get_active(id)?;
        let cold = cold_part(&partition, &request)?;
        let known = self.known_position(&cold, request.offset.0);
        let this = Rc::clone(self);
        let pace = self.pace(&cold, &request);
        let bytes = request.max_bytes.min(cold.end_position.saturating_sub(known.unwrap_or(0)) as usize);
        if known.is_some_and(|from| self.plan_piece(&cold, from..from + pace.request_bytes, 0).is_none()) {
            return Some(bytes);
        }
        drop(self.common.rt.spawn(group_of(&request), "prepare a read", async move {
            let from = match known {
                Some(from) => from,
                None => this.lookup(&partition, &cold, request.offset.0).await.ok()?,
            };
            let source = this.open_unchanged(&partition, &cold, &request, pace).await?;
            while let Some(extent) = this.plan_piece(&cold, from..from + pace.request_bytes, source.piece_bytes) {
                this.pieces.borrow().fits(&extent).then_some(())?;
                // A read that has failed at once leaves the same gap.
                this.begin_read(&source, extent, None).result.get().is_none().then_some(())?;
            }
            Some(())
        }));
        Some(bytes)
    }

    /// Begins to read what a reader will get for its `next` request, and for later ones if it is fast.
    pub(super) fn read_ahead(self: &Rc<Self>, partition: &Rc<Partition>, next: ReadRequest, pace: Pace) -> Option<()> {
        let bytes = pace.ahead_bytes?;
        let cold = cold_part(partition, &next)?;
        let mut from = self.known_position(&cold, next.offset.0)?;
        let this = Rc::clone(self);
        let partition = Rc::clone(partition);
        let to = from + bytes;
        let plan = move |this: &Self, cold: &ColdRead, from| {
            // A reader that has moved on has another task.
            this.pieces.borrow().cursors.at(cold.generation, next.offset.0)?;
            this.plan_piece(cold, from..to, pace.piece_bytes()).filter(|extent| extent.is_admitted)
        };
        plan(self, &cold, from)?;
        drop(self.common.rt.spawn::<Option<()>>(group_of(&next), "read ahead", async move {
            loop {
                // All read-ahead has one place in the budget's line, so a request does not wait behind it.
                let _first = this.ahead_line.acquire(1).await;
                let len = plan(&this, &cold, from)?.len;
                let source = this.open_unchanged(&partition, &cold, &next, pace).await?;
                let grant = this.common.budget.acquire(len).await;
                from = this.begin_read(&source, plan(&this, &cold, from)?, Some(grant)).extent.end();
            }
        }));
        Some(())
    }

    /// Opens a segment, unless its log has changed or left since the read was planned.
    async fn open_unchanged<'a>(
        &self,
        partition: &Partition,
        cold: &'a ColdRead,
        request: &'a ReadRequest,
        pace: Pace,
    ) -> Option<Source<'a>> {
        cold_part(partition, request)
            .filter(|now| now.generation == cold.generation && self.common.lifecycle.is_open())?;
        let file = self.storage.files.open_segment(partition, cold.segment).await.ok()?;
        Some(Source { cold, request, file, piece_bytes: pace.piece_bytes() })
    }
}
