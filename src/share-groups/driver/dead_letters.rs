//! Writes the dead records of a queue to the group's dead-letter topic (KIP-1191).
//!
//! A record is archived only when its letter is committed. Until then it counts against the lock limit, so a topic that is
//! down or misconfigured costs one batch of memory, and in the end stops the delivery of new records. The job of the
//! queue reports that.
//!
//! A letter that the topic refuses for its content must not stop the others. It is tried alone, and then without the copy of its
//! record. If the topic refuses that, too, its settings are at fault, and the letters wait for their repair.

use super::active_share_partition::Queue;
use super::coordinator_and_leader_calls::takes_dead_letters;
use super::state_persistence::BACKOFF;
use super::{Shares, refusal};
use crate::batch_acquisition::Batches;
use crate::dead_letter_records::{self, Origin, Target};
use crate::record_delivery_state::SharePartition;
use crate::snapshot::Unfinished;
use bytes::Bytes;
use coreline_cluster::controller::{ClusterImage, Command, NewTopic, Outcome, TopicImage};
use coreline_cluster::settings::{dynamic_values, topic_config};
use coreline_config::keys::{self, ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX};
use coreline_config::share_keys::DEAD_LETTER_ENABLE;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::Offset;
use coreline_formats::protocol::share::call::{APPEND, ShareCallRequest};
use coreline_jobs::{Job, Kind, Obstacle, Rounds};
use coreline_store::{Isolation, ReadError, ReadRequest};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How much of the log is read for one batch of copies.
const READ_BYTES: usize = 256 << 10;
/// The largest number of letters in one batch.
const LETTERS_MAX: i64 = 500;
/// The least time between two warnings about one queue.
const WARNED_EVERY_MS: i64 = 60_000;
/// How often a broker without contact with the controllers looks whether it has it again, and how long it then takes at most to
/// fetch the metadata.
const CONTACT_EVERY: Duration = Duration::from_secs(1);
const METADATA_WITHIN: Duration = Duration::from_secs(5);

/// What the next batch holds. Each time that the topic refuses its content, the next attempt asks for less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    Many,
    /// The letter of the first dead record.
    One,
    /// The same, without a copy of the record.
    HeadersOnly,
}

/// Returns true if the same batch would be refused again.
const fn is_about_content(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::InvalidRecord | E::InvalidTimestamp | E::MessageTooLarge | E::RecordListTooLarge | E::CorruptMessage
    )
}

/// Returns why letters are not written. `is_lasting` tells that many attempts have failed.
fn obstacle(CommandError { code, message }: &CommandError, is_lasting: bool) -> Obstacle {
    if is_about_content(*code) {
        let cause = format!("the dead-letter topic refuses even a letter without a copy: {message}");
        Obstacle::lasting(cause, "correct its settings, or remove errors.deadletterqueue.topic.name from the group")
    } else if is_lasting && *code == ErrorCode::InvalidTopicException {
        Obstacle::lasting(message, "correct that, or remove errors.deadletterqueue.topic.name from the group")
    } else {
        Obstacle::passing(message, "check that the dead-letter topic and this partition are available")
    }
}

impl Shares {
    /// Runs as long as the queue.
    pub(super) async fn write_dead_letters(self: &Rc<Self>, queue: &Queue) {
        queue.has_dead_records().await;
        // Boxed, because most queues never get here.
        Box::pin(self.keep_writing(queue)).await;
    }

    async fn keep_writing(self: &Rc<Self>, queue: &Queue) {
        let subject = format!("{} of group {}", self.name_of(queue.id), queue.group);
        let job = self.shard.jobs.track(Kind::DeadLetters, subject);
        let mut rounds = Rounds::every(&self.shard.runtime, Duration::ZERO).with_backoff(BACKOFF);
        let (mut attempt, mut warned_ms) = (Attempt::Many, None);
        loop {
            if !queue.is_any_dead() {
                job.idle();
                queue.has_dead_records().await;
            }
            job.working();
            match self.write_batch(queue, attempt, &job).await {
                Ok(()) => {
                    rounds.report(&job, None);
                    attempt = Attempt::Many;
                }
                Err(error) if is_about_content(error.code) && attempt != Attempt::HeadersOnly => {
                    attempt = if attempt == Attempt::Many { Attempt::One } else { Attempt::HeadersOnly };
                    self.shard.runtime.yield_now().await;
                }
                Err(error) => {
                    let is_lasting = rounds.is_failure_lasting();
                    rounds.report(&job, Some(obstacle(&error, is_lasting)));
                    if is_lasting && warned_ms.is_none_or(|warned_ms| self.now_ms() - warned_ms >= WARNED_EVERY_MS) {
                        warned_ms = Some(self.now_ms());
                        tracing::warn!(group = %queue.group, "failed to write dead letters; will retry: {}", error.message);
                    }
                    rounds.pause().await;
                    // The topic may have been repaired meanwhile, so the refusals before prove nothing.
                    attempt = Attempt::Many;
                }
            }
        }
    }

    /// Finishes the dead records of a group without a dead-letter topic, and counts and logs them.
    async fn drop_dead(&self, queue: &Queue, job: &Job) {
        let mut was_cut_off = false;
        while !self.hears_controllers() {
            let cause = "this broker has lost contact with the controllers, so the group may have a dead-letter topic";
            job.waits_for(cause, "check the controllers, and the network to them");
            self.shard.runtime.sleep(CONTACT_EVERY).await;
            was_cut_off = true;
        }
        if was_cut_off {
            // The next attempt has the metadata that this broker has missed.
            return self.shard.runtime.sleep(METADATA_WITHIN).await;
        }
        let drop_all = |state: &mut SharePartition| {
            let ranges: Vec<_> = state.dead_ranges().map(|range| (range.first, range.last)).collect();
            for (first, last) in &ranges {
                state.archive(*first, *last);
                state.outcomes.dropped += (last - first + 1) as u64;
            }
            ranges
        };
        let why = "they wait for a dead letter, and the group has no dead-letter topic";
        self.log_dropped(queue, &self.update(queue, drop_all).unwrap_or_default(), why);
        queue.request_write();
        self.wake_next(queue);
    }

    /// Writes letters for the first dead records, and archives these.
    async fn write_batch(self: &Rc<Self>, queue: &Queue, attempt: Attempt, job: &Job) -> Result<(), CommandError> {
        let settings = self.settings(&queue.group);
        let Some(name) = &settings.dead_letter_topic else {
            self.drop_dead(queue, job).await;
            return Ok(());
        };
        let target = self.dead_letter_topic(name).await?;
        let records = if attempt == Attempt::Many { LETTERS_MAX } else { 1 };
        let mut dead = self.update(queue, |state| first_dead(state, records)).unwrap_or_default();
        if dead.is_empty() {
            return Ok(());
        }
        let copies = settings.copies_records && attempt != Attempt::HeadersOnly;
        let originals = if copies { self.read_originals(queue, &mut dead).await? } else { Vec::new() };
        let image = self.shard.image();
        let topic =
            image.topic_by_id(queue.id.topic).ok_or_else(|| refusal(ErrorCode::UnknownTopicId))?.name.to_string();
        let origin = Origin {
            group: queue.group.to_string(),
            topic,
            partition: queue.id.index.0,
            ids: format!("{}:{}", image.cluster_id, queue.id.topic),
            lineage: self.update(queue, |state| state.lineage().clone()).unwrap_or_default(),
        };
        let log = topic_config(&self.shard.config, &image, &target).0;
        let bytes_max = log.max_message_bytes.min(usize::try_from(log.segment_bytes).unwrap_or(usize::MAX));
        let (limits, wall_ms) = (Target { bytes_max, needs_keys: log.compacted }, self.shard.runtime.wall_ms());
        // Decompression may take milliseconds.
        let build = move || dead_letter_records::build(&origin, &dead, Batches::new(originals), limits, wall_ms);
        let letters = self.shard.helpers.run(build).await.map_err(|_| refusal(ErrorCode::UnknownServerError))?;
        let index = queue.id.index.0 as usize % target.partitions.len();
        let request = ShareCallRequest {
            payload: letters.batch.into(),
            ..ShareCallRequest::about(APPEND, &[target.partition_id(index)])
        };
        self.ask(target.partitions[index].leader, request).await?;
        self.dead_letters.set(self.dead_letters.get() + letters.offsets.len() as u64);
        self.update(queue, |state| letters.offsets.iter().for_each(|offset| state.archive(*offset, *offset)));
        queue.request_write();
        self.wake_next(queue);
        Ok(())
    }

    /// Reads the log from the first of some dead records on. If that is gone, it keeps only those that are gone in `dead`: the
    /// others get their copies in the next batch.
    async fn read_originals(&self, queue: &Queue, dead: &mut Vec<Unfinished>) -> Result<Vec<Bytes>, CommandError> {
        let failed = |error: ReadError| CommandError::new(error.code, error.message);
        let (offset, log_start) =
            (Offset(dead[0].first), self.shard.store.log(queue.id).load_end_offsets().await.map_err(failed)?.log_start);
        if offset < log_start {
            dead.retain(|range| range.first < log_start.0);
            dead.iter_mut().for_each(|range| range.last = range.last.min(log_start.0 - 1));
            return Ok(Vec::new());
        }
        let isolation = Isolation::ReadUncommitted;
        let read =
            ReadRequest { offset, max_bytes: READ_BYTES, at_least_one: true, isolation, current_leader_epoch: None };
        let read = self.shard.store.log(queue.id).read(read).await.map_err(failed)?;
        // A new leader may not know yet what its predecessor has delivered. No records would pass for deleted ones.
        if read.high_watermark <= offset {
            let message = format!("the record at offset {offset} is not yet known to be committed");
            return Err(CommandError::new(ErrorCode::OffsetNotAvailable, message));
        }
        Ok(read.records)
    }

    /// Returns the topic with this name if it may get dead letters. Creates it if the broker's settings say so.
    async fn dead_letter_topic(&self, name: &str) -> Result<Arc<TopicImage>, CommandError> {
        let (config, refuse) =
            (&self.shard.config, |message| Err(CommandError::new(ErrorCode::InvalidTopicException, message)));
        let prefix = config.get(ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX);
        if !name.starts_with(&prefix) {
            return refuse(format!(
                "the name of topic {name} must begin with \"{prefix}\" ({ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX})"
            ));
        }
        let is_due = |image: &ClusterImage| {
            image.topic(name).is_none()
                && config.effective(
                    dynamic_values(image, self.shard.node_id()),
                    keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE,
                )
        };
        if self.shard.controller.look(is_due) {
            let configs = [(DEAD_LETTER_ENABLE.to_owned(), "true".to_owned())].into_iter().gather();
            let (name, partitions) = (name.to_owned(), config.num_partitions);
            let topics = vec![NewTopic { name, partitions, replication_factor: -1, assignments: Vec::new(), configs }];
            if let Outcome::Topics(outcomes) =
                self.shard.submit(Command::CreateTopics { topics, validate_only: false }, None).await?
            {
                outcomes.into_iter().try_for_each(|outcome| outcome.result.map(drop))?;
            }
        }
        let image = self.shard.image();
        match image.topic(name).filter(|topic| !topic.partitions.is_empty()) {
            Some(topic) if image.mirrors.read_only(topic.id).is_some() => {
                refuse(format!("topic {name} is read-only, because it is mirrored"))
            }
            Some(topic) if takes_dead_letters(topic) => Ok(Arc::clone(topic)),
            Some(_) => refuse(format!("topic {name} must have {DEAD_LETTER_ENABLE}=true")),
            None => refuse(format!("topic {name} does not exist: create it with {DEAD_LETTER_ENABLE}=true")),
        }
    }
}

/// Returns the ranges of the first dead records, up to this number of records.
fn first_dead(state: &SharePartition, mut records: i64) -> Vec<Unfinished> {
    let shorten = |range: Unfinished| {
        let count = (range.last - range.first + 1).min(records);
        records -= count;
        (count > 0).then_some(Unfinished { last: range.first + count - 1, ..range })
    };
    state.dead_ranges().map_while(shorten).collect()
}

impl Queue {
    fn is_any_dead(&self) -> bool {
        self.state.borrow().as_ref().is_some_and(|state| state.dead() > 0)
    }

    async fn has_dead_records(&self) {
        while !self.is_any_dead() {
            self.died.notified().await;
        }
    }
}
