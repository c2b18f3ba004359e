//! RestoreRecords, an API of Coreline: the leaders' part of `coreline restore --topic`.
//!
//! The command creates a topic that is [marked](is_restoring), sends it the batches of a backup, and removes the mark. Leaders append
//! them as they do those of a mirror. No progress is stored, because the end of a log says where to continue.
//!
//! The producers of the batches may still be running, and begin at sequence number 0 in the new topic. So plain batches lose their
//! producer, and each transactional producer gets an abort marker after the last record, which also ends an open transaction.

mod plug;

pub use plug::plug;

use crate::local_log;
use crate::next_offset_and_batches::{Cursor, Fault, GAP_MAX, LocalEnd};
use bytes::BytesMut;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_cluster::settings::is_restoring;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::log::batch::{self, CRC_START};
use coreline_formats::log::synthetic_batches::{Batch, ENDED, end_markers, fillers};
use coreline_formats::protocol::backup::{RestoreRecordsRequest, RestoreRecordsResponse};
use coreline_jobs::{Job, Kind};
use coreline_node::Shard;
use coreline_node::cores::messages::ShardCall;
use coreline_security::acl_binding::Operation;
use coreline_security::authorizer::Rights;
use coreline_shards::ShardId;
use coreline_store::{MirroredBatches, ReadError};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const COMMITTED_WITHIN: Duration = Duration::from_secs(20);
const COMMIT_POLL: Duration = Duration::from_millis(2);
/// The producer's id and epoch and the base sequence, in the header of a batch.
const PRODUCER_FIELDS: Range<usize> = 43..57;

/// A request, for the shard that has its partition.
#[derive(Debug)]
struct Fill(RestoreRecordsRequest);

impl ShardCall for Fill {
    /// Whether it was applied, and the log end offset.
    type Reply = Result<(bool, i64), CommandError>;

    fn is_long(&self) -> bool {
        true
    }
}

/// The restores of topics on one shard. Lives as long as the shard.
struct TopicRestores {
    shard: Rc<Shard>,
    /// The marked topics whose partition 0 this shard leads. The command calls that partition while it runs.
    jobs: RefCell<BTreeMap<TopicId, Job>>,
}

impl std::fmt::Debug for TopicRestores {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.jobs.borrow().keys()).finish()
    }
}

fn invalid(message: impl Into<String>) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, message)
}

fn moved() -> CommandError {
    CommandError::new(ErrorCode::NotLeaderOrFollower, "The partition has moved.")
}

fn failed(error: ReadError) -> CommandError {
    CommandError::new(error.code, error.message)
}

fn without_producer((header, bytes): Batch) -> Batch {
    if header.is_transactional() || header.is_control() || header.producer_id.0 < 0 {
        return (header, bytes);
    }
    let mut own = BytesMut::from(bytes);
    own[PRODUCER_FIELDS].fill(0xff);
    let crc = crc32c::crc32c(&own[CRC_START..]);
    own[CRC_START - 4..CRC_START].copy_from_slice(&crc.to_be_bytes());
    (batch::parse_header(&own).expect("only the producer has changed"), own.freeze())
}

/// Checks the batches of a request, and returns what a leader in `epoch` appends to a log that ends at `end`.
fn prepare(records: &[u8], end: i64, epoch: LeaderEpoch) -> Result<Vec<Batch>, CommandError> {
    let corrupt = |why: String| {
        CommandError::new(ErrorCode::InvalidRecord, format!("The batches cannot follow offset {end}: {why}"))
    };
    if records.len() > RestoreRecordsRequest::BYTES_MAX && batch::batches(records).nth(1).is_some() {
        let limit = RestoreRecordsRequest::BYTES_MAX;
        return Err(invalid(format!("Expected one batch, or at most {limit} bytes, found {}.", records.len())));
    }
    // A mirror would ignore a batch that is cut short.
    batch::batches(records).try_for_each(|found| found.map(drop)).map_err(|error| corrupt(error.to_string()))?;
    let limit = end.saturating_add(GAP_MAX);
    let cursor = Cursor::new(LocalEnd { end, ..LocalEnd::default() }, 0..limit, epoch, true, false);
    let accepted = cursor.and_then(|mut cursor| cursor.accept(records, limit, 0));
    let accepted = accepted.map_err(|(Fault::Retry(why) | Fault::Stop(why) | Fault::Short(why))| corrupt(why))?;
    // Such a producer counts as ended, so it would get no abort marker, and its transaction would stay open.
    let lacks_epoch = |(header, _): &Batch| {
        header.is_transactional() && !header.is_control() && header.producer_id.0 >= 0 && header.producer_epoch.0 < 0
    };
    if accepted.batches.iter().any(lacks_epoch) {
        return Err(corrupt("a transactional batch has a negative producer epoch".to_owned()));
    }
    Ok(accepted.batches.into_iter().map(without_producer).collect())
}

impl TopicRestores {
    /// Creates the state of a shard.
    fn new(shard: Rc<Shard>) -> Rc<Self> {
        Rc::new(Self { shard, jobs: RefCell::default() })
    }

    /// Begins to report the restores that nobody continues.
    fn begin_serving(self: Rc<Self>) {
        self.shard.spawn_until_shutdown("restores of topics", Rc::clone(&self).follow_images());
    }

    async fn follow_images(self: Rc<Self>) {
        let mut old = Arc::new(ClusterImage::default());
        loop {
            let new = self.shard.image();
            if new.features != old.features {
                old = Arc::default();
            }
            for (before, after) in new.changed_topics(&old) {
                let known = before.and_then(|before| self.jobs.borrow_mut().remove(&before.id));
                let is_here = |topic: &&TopicImage| {
                    is_restoring(topic) && self.owner(topic, 0).is_ok_and(|(shard, _)| shard == self.shard.id)
                };
                if let Some(topic) = after.filter(is_here).filter(|topic| !topic.is_trashed()) {
                    let job = known.unwrap_or_else(|| self.shard.jobs.track(Kind::Backup, &*topic.name));
                    note_wait(&job);
                    self.jobs.borrow_mut().insert(topic.id, job);
                }
            }
            old = new;
            if self.shard.controller.look(|image| image.index) == old.index {
                self.shard.controller.changed().await;
            }
        }
    }

    /// Returns the shard and the leader epoch of a partition that this broker leads.
    fn owner(&self, topic: &TopicImage, index: i32) -> Result<(ShardId, LeaderEpoch), CommandError> {
        let missing =
            || CommandError::new(ErrorCode::UnknownTopicOrPartition, format!("There is no partition {index}."));
        let (partition, node) = (topic.partition(index).ok_or_else(missing)?, self.shard.node_id());
        if partition.leader != node {
            return Err(moved());
        }
        Ok((self.shard.core_of(partition), partition.leader_epoch))
    }

    /// As [`Self::owner`], for a topic that is being restored.
    fn locate(&self, id: PartitionId) -> Result<(ShardId, LeaderEpoch), CommandError> {
        let image = self.shard.image();
        let unknown = || CommandError::new(ErrorCode::UnknownTopicId, "The topic does not exist.");
        let topic = image.topic_by_id(id.topic).filter(|topic| !topic.is_trashed()).ok_or_else(unknown)?;
        if !is_restoring(topic) || image.mirrors.read_only(topic.id).is_some() {
            return Err(invalid(format!("Topic {} is not being restored.", topic.name)));
        }
        self.owner(topic, id.index.0)
    }

    fn check_leads(&self, id: PartitionId, epoch: LeaderEpoch) -> Result<(), CommandError> {
        if self.locate(id)? == (self.shard.id, epoch) && !self.shard.gate.is_closed(id) { Ok(()) } else { Err(moved()) }
    }

    /// Handles the request of a client.
    async fn respond(&self, rights: &Rights, request: RestoreRecordsRequest) -> RestoreRecordsResponse {
        let filled = async {
            rights.check_cluster(Operation::Alter)?;
            if request.topic.is_nil() {
                return Ok((false, -1));
            }
            match self.locate(partition_of(&request))?.0 {
                shard if shard == self.shard.id => Box::pin(self.fill(Fill(request))).await,
                shard => self.shard.call_feature(shard, Fill(request)).await.unwrap_or_else(|| Err(moved())),
            }
        };
        match filled.await {
            Ok((is_applied, log_end)) => RestoreRecordsResponse { is_applied, log_end, ..Default::default() },
            Err(CommandError { code, message }) => RestoreRecordsResponse {
                error_code: code.code(),
                error_message: Some(message),
                is_applied: false,
                log_end: -1,
            },
        }
    }

    /// Carries out a request on the shard of its partition.
    ///
    /// # Errors
    /// It is invalid, or the partition has moved. It may have been applied.
    async fn fill(&self, Fill(request): Fill) -> Result<(bool, i64), CommandError> {
        let id = partition_of(&request);
        let (_, epoch) = self.locate(id)?;
        if let Some(job) = self.jobs.borrow().get(&id.topic) {
            job.advanced();
            note_wait(job);
        }
        let mut end = self.shard.store.log(id).load_end_offsets().await.map_err(failed)?.log_end.0;
        let (is_applied, is_last) = (request.after == end, request.log_end >= 0);
        if is_applied {
            let batches = if is_last {
                self.last_batches(&request, epoch).await?
            } else {
                prepare(&request.records, end, epoch)?
            };
            self.check_leads(id, epoch)?;
            if let Some((last, _)) = batches.last() {
                let after = Offset(std::mem::replace(&mut end, last.next_offset().0));
                let appended = local_log::append(
                    &self.shard,
                    id,
                    MirroredBatches { after, batches },
                    self.shard.runtime.wall_ms(),
                );
                appended.await.map_err(|error| CommandError::new(error.code, error.message))?;
            }
        }
        self.await_commit(id, epoch, end).await?;
        if is_applied && is_last && request.log_start > 0 {
            local_log::delete_records(&self.shard, id, Offset(request.log_start)).await.map_err(failed)?;
        }
        Ok((is_applied, end))
    }

    /// Returns what makes a log end like that in the backup, and then resets its producers. A second call returns nothing.
    async fn last_batches(
        &self,
        request: &RestoreRecordsRequest,
        epoch: LeaderEpoch,
    ) -> Result<Vec<Batch>, CommandError> {
        let RestoreRecordsRequest { after, log_start, log_end, .. } = *request;
        if !request.records.is_empty() || log_start > log_end || log_end - after > GAP_MAX {
            return Err(invalid(format!("A log that ends at {after} cannot be completed as {log_start}..{log_end}.")));
        }
        let producers = self.shard.store.log(partition_of(request)).producers().await.map_err(failed)?;
        let live = Vec::from_iter(producers.iter().filter(|p| p.producer_epoch != ENDED).map(|p| p.producer_id));
        let markers = end_markers(&live, after.max(log_end), epoch, self.shard.runtime.wall_ms());
        Ok(fillers(after..log_end, epoch).chain(markers).collect())
    }

    async fn await_commit(&self, id: PartitionId, epoch: LeaderEpoch, end: i64) -> Result<(), CommandError> {
        let runtime = &self.shard.runtime;
        let until = runtime.now().plus(COMMITTED_WITHIN);
        loop {
            let ends = self.shard.store.log(id).load_end_offsets().await.map_err(failed)?;
            self.check_leads(id, epoch)?;
            if ends.high_watermark.0 >= end {
                return Ok(());
            }
            if runtime.now() >= until || self.shard.shutdown.is_requested() {
                let message = "The records are not on enough replicas. See `coreline status`.";
                return Err(CommandError::new(ErrorCode::NotEnoughReplicasAfterAppend, message));
            }
            runtime.sleep(COMMIT_POLL).await;
        }
    }
}

const fn partition_of(request: &RestoreRecordsRequest) -> PartitionId {
    PartitionId { topic: TopicId(request.topic), index: PartitionIndex(request.partition) }
}

fn note_wait(job: &Job) {
    job.waits_for(
        "the topic is not completely restored, so clients cannot use it",
        "run the same `coreline restore --topic` again, or delete the topic",
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{ProducerEpoch, ProducerId};
    use coreline_formats::log::batch::{BatchBuilder, TRANSACTIONAL};

    fn one(offset: i64, attributes: i16, value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::default().attributes(attributes).producer(ProducerId(7), ProducerEpoch(1), 5);
        builder.push(1234, None, Some(value));
        builder.build(Offset(offset), LeaderEpoch(9))
    }

    #[test]
    fn batches_keep_their_offsets_and_times_and_only_transactions_their_producer() {
        let records = [one(10, 0, b"a"), one(20, TRANSACTIONAL, b"b")].concat();
        let found = prepare(&records, 4, LeaderEpoch(2)).expect("valid").into_iter().map(|(header, bytes)| {
            assert_eq!((batch::check_crc(&header, &bytes), header.partition_leader_epoch), (Ok(()), LeaderEpoch(2)));
            (
                header.base_offset.0,
                header.record_count,
                header.max_timestamp,
                header.producer_id.0,
                header.base_sequence,
            )
        });
        assert_eq!(Vec::from_iter(found), [(4, 0, -1, -1, -1), (10, 1, 1234, -1, -1), (20, 1, 1234, 7, 5)]);
    }

    #[test]
    fn batches_that_are_corrupt_or_out_of_place_are_refused() {
        let (intact, large) = (one(10, 0, b"a"), vec![0; RestoreRecordsRequest::BYTES_MAX]);
        let mut flipped = intact.clone();
        *flipped.last_mut().expect("bytes") ^= 1;
        let mut ended = BatchBuilder::default().attributes(TRANSACTIONAL).producer(ProducerId(7), ENDED, 5);
        ended.push(1234, None, None);
        let table = [
            flipped,
            ended.build(Offset(10), LeaderEpoch(9)),
            intact[..intact.len() - 1].to_vec(),
            one(3, 0, b"a"),
            intact.repeat(2),
            one(1 << 50, 0, b"a"),
            [intact, one(11, 0, &large)].concat(),
        ];
        assert!(table.iter().all(|records| prepare(records, 4, LeaderEpoch(2)).is_err()));
        assert!(prepare(&one(11, 0, &large), 4, LeaderEpoch(2)).is_ok());
    }
}
