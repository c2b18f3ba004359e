//! Appends the batches that a leader has sent, as they are: with their offsets, leader epochs and producers.

use crate::partition::pending_appends::{AnswerSender, AppendResult};
use crate::partition::tail::OWNED_BYTES_MIN;
use crate::partition::{Log, Partition};
use crate::producer_lifetime::earliest_arrival_ms;
use crate::replicas::Replicas;
use crate::shared::shared_disk::Space;
use crate::types::{AppendError, Appended, FetchedBatches, LeadingGap, PartitionSpec, Role};
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch;
use coreline_formats::log::batch::{BatchError, RecordBatchHeader};
use coreline_io::Monotonic;
use coreline_io::sync::{OneshotReceiver, oneshot};
use std::rc::Rc;

/// The batches of one fetch in the log, on their way to be committed.
struct Committing {
    committed: OneshotReceiver<AppendResult>,
    end: Offset,
    /// The leader epoch of the last record.
    last_epoch: LeaderEpoch,
    /// The log start, if the first batch begins before it.
    start: Option<i64>,
}

#[derive(Default)]
struct Added {
    batches: u64,
    bytes: usize,
}

impl Replicas {
    /// See [`crate::PartitionLog::receive_fetched`].
    pub(crate) async fn receive_fetched(
        self: Rc<Self>,
        id: PartitionId,
        fetched: FetchedBatches,
    ) -> Result<impl Future<Output = Result<(Offset, LeaderEpoch), AppendError>> + 'static, AppendError> {
        let partition = self.loader.loaded(id).await?;
        let mut batches = whole_batches(&fetched.records)?;
        // The response would stay in memory with a large batch. The tail copies small ones in any case.
        let mut copied = 0;
        for (_, bytes) in batches.iter_mut().filter(|(_, bytes)| !fetched.is_kept && bytes.len() >= OWNED_BYTES_MIN) {
            *bytes = Bytes::copy_from_slice(bytes);
            copied += bytes.len() as u64;
        }
        self.common.counters.count(|stats| stats.copied_bytes += copied);
        let Committing { committed, end, last_epoch, start } = self.add_fetched(&partition, &fetched, &batches)?;
        Ok(async move {
            committed.await.unwrap_or_else(|| Err(AppendError::stopped()))?;
            if let Some(start) = start {
                check_stays(&partition)?;
                // In a box: otherwise each partition of each response would copy many kilobytes for it.
                Box::pin(self.take_over_start(&partition, start)).await?;
            }
            Ok((end, last_epoch))
        })
    }

    /// Adds the batches to the log that it lacks.
    fn add_fetched(
        &self,
        partition: &Rc<Partition>,
        fetched: &FetchedBatches,
        batches: &[(RecordBatchHeader, Bytes)],
    ) -> Result<Committing, AppendError> {
        let FetchedBatches { leader_epoch, gap, high_watermark, .. } = *fetched;
        let spec = partition.spec.borrow().clone();
        if spec.role != Role::Follower || spec.leader_epoch != leader_epoch {
            let message = format!("records of leader epoch {leader_epoch}, {} here", spec.leader_epoch);
            return Err(AppendError::new(ErrorCode::FencedLeaderEpoch, message));
        }
        if !self.common.lifecycle.is_open() {
            return Err(AppendError::stopping());
        }
        check_stays(partition)?;
        if !batches.iter().all(|(header, _)| header.is_control()) {
            self.storage.space.admit(&spec.topic, Space::BelowHalf)?;
        }
        let (sender, committed) = oneshot();
        let now_ms = self.common.rt.wall_ms();
        let arrival_ms = |header: &RecordBatchHeader| match header.base_offset < high_watermark {
            true => header.max_timestamp.clamp(earliest_arrival_ms(&self.common.options, now_ms), now_ms),
            false => now_ms,
        };
        let added = partition.with(|log| {
            let producers = log.producers.states().len();
            let (added, start) = add_to_log(log, &spec, batches, gap, arrival_ms)?;
            self.common.counters.add_producers(log.producers.states().len().saturating_sub(producers));
            let end = Offset(log.end());
            let appended = Appended { base_offset: end, log_append_time_ms: -1, log_start_offset: Offset(log.start()) };
            log.wait_for(end.0, appended, Monotonic::default(), false, AnswerSender::new(sender, None));
            Ok((added, Committing { committed, end, last_epoch: last_epoch(log), start }))
        });
        let (added, committing) = added.unwrap_or_else(|| Err(AppendError::stopped()))?;
        self.common.counters.count(|stats| {
            stats.batches += added.batches;
            stats.bytes += added.bytes as u64;
        });
        self.storage.space.appended(added.bytes);
        self.common.activity.was_used(partition.id, added.bytes, 0);
        // The leader has grouped these batches already, and producers wait for them.
        if added.bytes > 0 {
            self.commits.hurry_commit();
        }
        self.commits.queue_commit(partition);
        Ok(committing)
    }
}

/// Fails if the partition has begun to move to another shard. That one fetches from where the log ends then.
fn check_stays(partition: &Partition) -> Result<(), AppendError> {
    if partition.leaving.get() {
        return Err(AppendError::new(ErrorCode::NotLeaderOrFollower, "the partition is moving to another core"));
    }
    Ok(())
}

/// Checks the length, format and checksum of each batch.
fn whole_batches(records: &Bytes) -> Result<Vec<(RecordBatchHeader, Bytes)>, AppendError> {
    let whole = batch::batches(records).map(|found| {
        let (header, range) = found?;
        let bytes = records.slice(range);
        batch::check_crc(&header, &bytes)?;
        Ok((header, bytes))
    });
    let whole: Result<Vec<_>, BatchError> = whole.collect();
    whole.map_err(|error| AppendError::new(ErrorCode::CorruptMessage, error.to_string()))
}

/// Adds the batches from the log end on. Also returns the log start, if the first batch begins before it. After an
/// error the log is as it was.
fn add_to_log(
    log: &mut Log,
    spec: &PartitionSpec,
    batches: &[(RecordBatchHeader, Bytes)],
    gap: LeadingGap,
    arrival_ms: impl Fn(&RecordBatchHeader) -> i64,
) -> Result<(Added, Option<i64>), AppendError> {
    if !log.end_is_told() {
        let message = "the log was truncated after these records were requested";
        return Err(AppendError::new(ErrorCode::OffsetOutOfRange, message));
    }
    if gap == LeadingGap::Refuse && batches.first().is_some_and(|(first, _)| first.base_offset.0 > log.end()) {
        return Err(AppendError::new(ErrorCode::OffsetNotAvailable, "the records do not continue the log"));
    }
    let missing = &batches[batches.partition_point(|(header, _)| header.last_offset().0 < log.end())..];
    check_order(missing, log.epochs().latest().filter(|latest| *latest <= spec.leader_epoch))?;
    let mut start = None;
    if let Some((first, _)) = missing.first()
        && first.base_offset.0 < log.end()
    {
        start = Some(log.start());
        if !log.begin_earlier(first.base_offset.0) {
            let message = format!("a batch begins at offset {}, the log ends at {}", first.base_offset, log.end());
            return Err(AppendError::new(ErrorCode::OffsetOutOfRange, message));
        }
    }
    let mut added = Added::default();
    for (header, bytes) in missing {
        log.add_batch(&spec.config, header, bytes.clone(), arrival_ms(header));
        if header.is_control() {
            // The coordinator forgets a transaction once its markers are on all in-sync replicas.
            log.sync_to_end();
        }
        added.batches += 1;
        added.bytes += bytes.len();
    }
    Ok((added, start))
}

/// Checks that offsets and leader epochs grow. `newest` is the leader epoch of the last record before the batches.
fn check_order(batches: &[(RecordBatchHeader, Bytes)], mut newest: Option<LeaderEpoch>) -> Result<(), AppendError> {
    let mut end = Offset(0);
    for (header, _) in batches {
        let base = header.base_offset;
        let epoch = header.partition_leader_epoch;
        if base < end || newest.is_some_and(|newest| epoch < newest) {
            let message =
                format!("batch at offset {base} of leader epoch {epoch}, expected {end} and {newest:?} or later");
            return Err(AppendError::new(ErrorCode::CorruptMessage, message));
        }
        (end, newest) = (header.next_offset(), Some(epoch));
    }
    Ok(())
}

/// Returns the leader epoch of the last record; -1 if there is none.
pub(super) fn last_epoch(log: &Log) -> LeaderEpoch {
    log.epochs().epoch_of(Offset(log.end() - 1)).unwrap_or(LeaderEpoch(-1))
}
