//! Makes the records of dead letters available again, on the core that owns their partition.
//!
//! The write that reopens the records also stores which letters were redriven, so each is redriven once. After an
//! unclean election in the dead-letter topic, new letters at the offsets of lost ones can be redriven. If a second one
//! brings lost letters back, they count as redriven if a letter from between the two elections was.

use super::active_share_partition::Queue;
use super::messages::{ShareReply, ShareTask};
use super::{Shares, refusal};
use crate::batch_acquisition::Batches;
use crate::letter_lookup::look_up;
use crate::record_delivery_state::SharePartition;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::share::redrive::{Letter, Position, RedriveRequest, Verdict};
use coreline_io::within;
use coreline_node::net::share_session::SessionKey;
use coreline_shards::ShardId;
use coreline_store::{Isolation, ReadRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long a request waits for each write of the state.
const DURABLE_WITHIN: Duration = Duration::from_secs(3);
/// How long a request reads the log. Downloads from the object store continue, so a later request finds their records.
const READ_WITHIN: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 64 << 10;
/// Redrives open no further queue while the memory plan is exceeded by this part.
const OVERDRAFT_PART: usize = 16;

/// The offset and the leader epoch of a record.
type Record = (i64, i32);

const fn record_of(letter: &Letter) -> Record {
    (letter.offset, letter.epoch)
}

impl Shares {
    /// Has the shard of a partition carry out a valid request.
    pub(crate) async fn redrive(
        self: &Rc<Self>,
        shard: ShardId,
        id: PartitionId,
        request: RedriveRequest,
    ) -> Result<Vec<Verdict>, CommandError> {
        match self.begin(shard, ShareTask::Redrive(id, Box::new(request))).await.await {
            Some(ShareReply::Redrive(result)) => result,
            Some(other) => unreachable!("expected verdicts, got {other:?}"),
            None => Err(refusal(ErrorCode::NotLeaderOrFollower)),
        }
    }

    pub(super) async fn redrive_here(self: Rc<Self>, id: PartitionId, request: Box<RedriveRequest>) -> ShareReply {
        let queue = match self.open_for_redrive(&request.group, id) {
            Ok(queue) => queue,
            Err(error) => return ShareReply::Redrive(Err(error)),
        };
        let result = self.reopen(&queue, &request).await;
        // A redrive of many partitions must not fill the memory with queues from which nobody has fetched.
        if queue.offered_ms.get().is_none() && queue.rivals() == 0 && queue.is_all_stored() {
            self.end(&queue, refusal(ErrorCode::NotLeaderOrFollower));
        }
        ShareReply::Redrive(result)
    }

    /// Returns the queue of a partition. A new one ends with the request, so it need not wait for its turn: it may exceed the
    /// memory plan, by a small part for all redrives together.
    fn open_for_redrive(self: &Rc<Self>, group: &str, id: PartitionId) -> Result<Rc<Queue>, CommandError> {
        let planned = self.shard.config.share_bytes_of_shard(self.shard.shards);
        if self.find(group, id).is_none() && self.memory.used() >= planned + planned / OVERDRAFT_PART {
            let message = "Share groups and other redrives use all memory that this core has for them.";
            return Err(CommandError::new(ErrorCode::RequestTimedOut, message));
        }
        self.open(&SessionKey { group: group.into(), member: "".into(), id: 0 }, id, true)
    }

    async fn reopen(&self, queue: &Queue, request: &RedriveRequest) -> Result<Vec<Verdict>, CommandError> {
        self.commit(queue).await?;
        let letters_in =
            PartitionId { topic: TopicId(request.letters_in.0), index: PartitionIndex(request.letters_in.1) };
        let open = |state: &mut SharePartition| {
            let open = request.letters.iter().filter(|letter| !state.redriven.contains(letters_in, letter.position));
            open.map(record_of).collect()
        };
        let found = self.find_records(queue, self.update(queue, open).unwrap_or_default()).await?;
        let (image, unfinished_max) = (self.shard.image(), self.memory.unfinished_max(&queue.account));
        let judge = |state: &mut SharePartition| {
            if !request.validate_only {
                // Letters that were deleted, one by one or with their topic, leave no gaps.
                state.redriven.remove_topics(|topic| topic != letters_in.topic && image.topic_by_id(topic).is_none());
                state.redriven.add(letters_in, Position::default()..request.oldest);
            }
            let verdict = |letter: &Letter| match found.get(&record_of(letter)) {
                _ if state.redriven.contains(letters_in, letter.position) => Verdict::Earlier,
                None => Verdict::Later,
                Some(Some(gone)) => *gone,
                Some(None) if request.validate_only => Verdict::Redriven,
                Some(None) if state.unfinished() >= unfinished_max => Verdict::Full,
                Some(None) => state.redrive(letters_in, letter),
            };
            request.letters.iter().map(verdict).collect()
        };
        let verdicts: Vec<Verdict> =
            self.update(queue, judge).ok_or_else(|| refusal(ErrorCode::NotLeaderOrFollower))?;
        let records = verdicts.iter().filter(|verdict| **verdict == Verdict::Redriven).count();
        // The write also wakes a waiting fetch. `Earlier` needs it, too: the request before may not be durable yet.
        self.commit(queue).await?;
        if records > 0 && !request.validate_only {
            tracing::info!(group = %queue.group, partition = %self.name_of(queue.id), records, "dead letters were redriven");
        }
        Ok(verdicts)
    }

    /// Waits until the queue is loaded and its current state is durable, which also proves that it is the owner.
    async fn commit(&self, queue: &Queue) -> Result<(), CommandError> {
        let durable = within(&self.shard.runtime, DURABLE_WITHIN, queue.is_durable(queue.request_write())).await;
        let message = "The group coordinator has not stored the state of the share-partition in time.";
        durable.unwrap_or_else(|| Err(CommandError::new(ErrorCode::RequestTimedOut, message)))
    }

    /// Returns why each record is gone, or `None` if the log has it. Leaves out those that cannot be read in time.
    async fn find_records(
        &self,
        queue: &Queue,
        records: BTreeSet<Record>,
    ) -> Result<BTreeMap<Record, Option<Verdict>>, CommandError> {
        self.follow_log_start(queue);
        let (ends, runtime) = (queue.ends.get(), &self.shard.runtime);
        let (mut found, mut wanted) = (BTreeMap::new(), Vec::new());
        for record in records {
            if record.0 < ends.log_start.0 {
                found.insert(record, Some(Verdict::Deleted));
            } else if record.0 >= ends.log_end.0 {
                found.insert(record, Some(Verdict::Truncated));
            } else {
                wanted.push(record);
            }
        }
        let until = runtime.now().plus(READ_WITHIN);
        while let Some((offset, _)) = wanted.first().filter(|_| runtime.now() < until) {
            let request = ReadRequest {
                offset: Offset(*offset),
                max_bytes: READ_BYTES,
                at_least_one: true,
                isolation: Isolation::ReadUncommitted,
                current_leader_epoch: Some(LeaderEpoch(queue.leader_epoch.get())),
            };
            let batches = match self.shard.store.log(queue.id).read_until(request, Some(until)).await {
                Ok(read) => Batches::new(read.records),
                Err(error) if matches!(error.code, ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage) => {
                    return Err(CommandError::new(error.code, error.message));
                }
                // Retention has advanced, or the partition has left. The next request finds out which.
                Err(_) => break,
            };
            // Decompression may take milliseconds.
            let rest = wanted.clone();
            let looked_up = self.shard.helpers.run(move || look_up(batches, &rest)).await;
            let answers = looked_up.map_err(|_| refusal(ErrorCode::UnknownServerError))?;
            if answers.is_empty() {
                break;
            }
            found.extend(wanted.drain(..answers.len()).zip(answers));
        }
        Ok(found)
    }
}
