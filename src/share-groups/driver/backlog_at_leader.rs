//! Measures backlogs on the leader of their partitions. It needs no queue, claims nothing and writes nothing: the coordinator
//! sends the stored snapshots, and the leader compares them with its logs as a new queue would. Only if the log has lost unfinished
//! records does it start a queue, which reports them once, even if the group's consumers never return.

use super::Shares;
use super::messages::{ShareReply, ShareTask};
use crate::backlog::{Backlog, unfinished_in};
use crate::batch_acquisition::Batches;
use crate::host::ShareHost;
use crate::session::SessionKey;
use crate::snapshot::Snapshot;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::protocol::share::call::{Position, ShareCallRequest, ShareCallResponse};
use coreline_io::{Clock, Monotonic, Tasks, within};
use coreline_shards::ShardId;
use coreline_store::{Isolation, ReadRequest};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The largest number of positions in one request.
pub(super) const POSITIONS_MAX: usize = 128;
/// How long a request waits for the offsets of its logs, and then for their oldest records.
const STEP_WITHIN: Duration = Duration::from_secs(2);
/// How long a request waits for the object store. The downloads continue, and a later request finds their records.
const DOWNLOADS_WITHIN: Duration = Duration::from_millis(500);
/// The limits of the search for the first batch that is no transaction marker.
const READS_MAX: usize = 4;
const READ_BYTES: usize = 4 << 10;
/// The number of timestamps that a core remembers.
const TIMES_MAX: usize = 8192;

/// The first unfinished offset of a share-partition, in a leader epoch.
type First = (LeaderEpoch, i64);
/// The timestamps that were read last, by partition and group. A backlog that nobody works on is thus read once.
pub(super) type OldestTimes = BTreeMap<(PartitionId, String), (First, i64)>;

/// The result of the search for the oldest unfinished record.
enum Oldest {
    WrittenAt(i64),
    /// The unfinished offsets have only transaction markers.
    Nothing,
    Unknown,
}

impl<H: ShareHost> Shares<H> {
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
        let runtime = self.host.runtime();
        // All at once, so that a log that hangs does not hide the others.
        let lags = all.iter().map(|(id, position)| within(runtime, STEP_WITHIN, self.lag_at(*id, position)));
        let (lags, mut found) = (join_all(lags).await, Vec::with_capacity(all.len()));
        let (deadline, downloads_until) = (runtime.now().plus(STEP_WITHIN), runtime.now().plus(DOWNLOADS_WITHIN));
        // One after the other, because a batch can be large.
        for ((id, Position { group, .. }), lag) in all.into_iter().zip(lags) {
            let Some((first, lag)) = lag.flatten() else {
                found.push(None);
                continue;
            };
            let key = (id, group);
            let known = self.oldest_times.borrow_mut().remove(&key).filter(|(at, _)| *at == first);
            let oldest = match known {
                _ if lag == 0 => Oldest::Nothing,
                Some((_, oldest_ms)) => Oldest::WrittenAt(oldest_ms),
                None if runtime.now() >= deadline => Oldest::Unknown,
                None => {
                    let search = self.oldest_from(id, first, downloads_until);
                    within(runtime, deadline.since(runtime.now()), search).await.unwrap_or(Oldest::Unknown)
                }
            };
            found.push(Some(match oldest {
                Oldest::WrittenAt(oldest_ms) => {
                    let mut times = self.oldest_times.borrow_mut();
                    if times.len() >= TIMES_MAX {
                        times.pop_first();
                    }
                    times.insert(key, (first, oldest_ms));
                    Backlog { lag, oldest_ms: (oldest_ms >= 0).then_some(oldest_ms) }
                }
                Oldest::Nothing => Backlog::default(),
                Oldest::Unknown => Backlog { lag, oldest_ms: None },
            }));
            runtime.yield_if_due().await;
        }
        ShareReply::Measure(found)
    }

    /// Returns the first unfinished offset and the lag; `None` if this shard does not lead the log, or cannot read it.
    async fn lag_at(self: &Rc<Self>, id: PartitionId, position: &Position) -> Option<(First, i64)> {
        let epoch = LeaderEpoch(self.host.look(|image| self.leader_epoch(image, id)).ok()?);
        let mut snapshot = match position.snapshot.is_empty() {
            true => Snapshot::at(self.first_start_offset(&position.group, id, epoch).await.ok()?),
            false => Snapshot::decode(&position.snapshot).ok()?,
        };
        let ends = self.host.load_end_offsets(id).await.ok()?;
        let common_end = self.common_end((id, epoch), &mut snapshot, ends.log_end.0).await.ok()?;
        // The position in a mirrored topic is a copy, and the source reports what its group has lost.
        let is_mirrored = self.host.look(|image| image.mirrors.read_only(id.topic).is_some());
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

    /// Looks for the first batch with records from an offset on. Only its header is used, so nothing is decompressed.
    async fn oldest_from(&self, id: PartitionId, (epoch, mut from): First, downloads_until: Monotonic) -> Oldest {
        for _ in 0..READS_MAX {
            let request = ReadRequest {
                offset: Offset(from),
                max_bytes: READ_BYTES,
                at_least_one: true,
                isolation: Isolation::ReadUncommitted,
                current_leader_epoch: Some(epoch),
            };
            let Ok(read) = self.host.read_until(id, request, downloads_until).await else { break };
            let (mut batches, before) = (Batches::new(read.records), from);
            while let Ok(Some(header)) = batches.peek() {
                if !header.is_control() && header.record_count > 0 {
                    // In these batches, the first timestamp is not that of a record in the log.
                    let is_replaced = header.is_log_append_time() || header.delete_horizon_ms().is_some();
                    return Oldest::WrittenAt(if is_replaced { header.max_timestamp } else { header.base_timestamp });
                }
                from = header.next_offset().0;
                batches.take(header.size_in_bytes(), drop);
            }
            if from == before {
                break;
            }
            if from >= read.high_watermark.0 {
                return Oldest::Nothing;
            }
        }
        Oldest::Unknown
    }
}
