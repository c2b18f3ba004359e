//! Measures backlogs on the leader of their partitions. It needs no queue, claims nothing and writes nothing: the coordinator
//! sends the stored snapshots, and the leader compares them with its logs as a new queue would. Only if the log has lost unfinished
//! records does it start a queue, which reports them once, even if the group's consumers never return.

use super::Shares;
use super::messages::{ShareReply, ShareTask};
use crate::backlog::{Backlog, unfinished_in};
use crate::oldest::Search;
use crate::snapshot::Snapshot;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::protocol::share::call::{Position, ShareCallRequest, ShareCallResponse};
use coreline_io::within;
use coreline_node::net::share_session::SessionKey;
use coreline_shards::ShardId;
use coreline_store::{Isolation, OffsetQuery};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The largest number of positions in one request.
pub(super) const POSITIONS_MAX: usize = 128;
/// How long a request waits for the offsets of its logs, and then for their oldest records.
const STEP_WITHIN: Duration = Duration::from_secs(2);

/// The first unfinished offset of a share-partition, in a leader epoch.
type First = (LeaderEpoch, i64);

impl Shares {
    /// Answers a `BACKLOG` request, on any shard.
    pub(super) async fn answer_backlog(
        self: &Rc<Self>,
        request: &ShareCallRequest,
    ) -> Result<ShareCallResponse, CommandError> {
        let all = Some(request).filter(|request| request.partitions.len() <= POSITIONS_MAX);
        let all = all.and_then(ShareCallRequest::positions).ok_or_else(|| {
            let message = format!("Expected up to {POSITIONS_MAX} partitions, and one position for each.");
            CommandError::new(ErrorCode::InvalidRequest, message)
        })?;
        let (mut found, mut by_shard) = (vec![None; all.len()], BTreeMap::<ShardId, (Vec<usize>, Vec<_>)>::new());
        for (place, (id, position)) in all.into_iter().enumerate() {
            let Ok(shard) = self.shard_of(id) else { continue };
            let (places, positions) = by_shard.entry(shard).or_default();
            places.push(place);
            positions.push((id, position));
        }
        let ask =
            async |(shard, (places, positions))| (places, self.begin(shard, ShareTask::Measure(positions)).await.await);
        for (places, reply) in join_all(by_shard.into_iter().map(ask)).await {
            if let Some(ShareReply::Measure(backlogs)) = reply {
                Vec::into_iter(places).zip(backlogs).for_each(|(place, backlog): (usize, _)| found[place] = backlog);
            }
        }
        Ok(ShareCallResponse {
            numbers: found.into_iter().flat_map(Backlog::to_numbers).collect(),
            ..Default::default()
        })
    }

    /// Measures partitions of this shard.
    pub(super) async fn measure_here(self: Rc<Self>, all: Vec<(PartitionId, Position)>) -> ShareReply {
        let runtime = &self.shard.runtime;
        // All at once, so that a log that hangs does not hide the others.
        let lags = all.iter().map(|(id, position)| within(runtime, STEP_WITHIN, self.unfinished_at(*id, position)));
        let (lags, mut found) = (join_all(lags).await, Vec::with_capacity(all.len()));
        let deadline = runtime.now().plus(STEP_WITHIN);
        // One after the other, because a batch can be large.
        for ((id, Position { group, .. }), lag) in all.into_iter().zip(lags) {
            let Some(((epoch, from), lag)) = lag.flatten() else {
                found.push(None);
                continue;
            };
            let left = deadline.since(runtime.now());
            let skips_aborted = self.reads_committed(&group);
            let search = Search { id, epoch, group: &group, from, skips_aborted, downloads_until: None };
            let dated = match left.is_zero() {
                true => None,
                false => within(runtime, left, self.oldest.find(&self.shard, search, lag)).await,
            };
            found.push(Some(dated.map_or(Backlog { lag, oldest_ms: None }, |(backlog, _)| backlog)));
            runtime.yield_if_due().await;
        }
        ShareReply::Measure(found)
    }

    /// Returns the first unfinished offset and the lag; `None` if this shard does not lead the log, or cannot read it.
    #[doc(hidden)] // For `coreline_usage`.
    pub async fn unfinished_at(self: &Rc<Self>, id: PartitionId, position: &Position) -> Option<(First, i64)> {
        let epoch = LeaderEpoch(self.shard.controller.look(|image| self.leader_epoch(image, id)).ok()?);
        let mut snapshot = match position.snapshot.is_empty() {
            true => Snapshot::at(self.first_start_offset(&position.group, id, epoch).await.ok()?),
            false => Snapshot::decode(&position.snapshot).ok()?,
        };
        // This fails while a new leader does not know its high watermark, which would hide the backlog.
        self.find_offset(id, OffsetQuery::Latest(Isolation::ReadUncommitted), epoch).await.ok()?;
        let ends = self.shard.store.log(id).load_end_offsets().await.ok()?;
        let common_end = self.common_end((id, epoch), &mut snapshot, ends.log_end.0).await.ok()?;
        // The position in a mirrored topic is a copy, and the source reports what its group has lost.
        let is_mirrored = self.shard.controller.look(|image| image.mirrors.read_only(id.topic).is_some());
        if snapshot.start().min(common_end) < ends.log_start.0 && !is_mirrored {
            let nobody = SessionKey { group: position.group.as_str().into(), member: "".into(), id: 0 };
            // A new queue does this when it has loaded. Without memory for one, the next survey tries again.
            if let Ok(queue) = self.open(&nobody, id, false) {
                self.follow_log_start(&queue);
            }
        }
        let (first, lag) = unfinished_in(&snapshot, common_end, ends.log_start.0..ends.high_watermark.0);
        Some(((epoch, first), lag))
    }

    /// Returns true if the records of aborted transactions are not delivered to a group.
    #[doc(hidden)] // For `coreline_usage`.
    pub fn reads_committed(&self, group: &str) -> bool {
        self.settings(group).reads_committed
    }
}
