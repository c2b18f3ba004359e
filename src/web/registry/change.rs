//! Changes the topic with all schemas, from any node, and from `coreline registry` beside them. No node leads: each change takes
//! these steps, and of those that happen at the same time, one wins.
//!
//! 1. **Begin.** The coordinator of the transactional id `coreline-schemas` gives the writer an epoch of its own. The
//!    producer id is the same for all. No transaction is opened.
//! 2. **Shut out others.** Append a `NOOP` in this epoch. From here on, the partition refuses batches of older epochs: somebody
//!    who has decided earlier can no longer write.
//! 3. **Decide**, once that record is applied here: the node then knows everything that was written before, and gives
//!    no id twice.
//! 4. **Write** the change in the same epoch. If the partition takes it, nobody has written since step 2. The deletion of
//!    thousands of versions needs several batches. Somebody else may shut the writer out between them: then all subjects are
//!    still valid, and the writer deletes the rest when it begins again.
//! 5. **Answer**, once the change is applied here: the client may read it at once.
//!
//! Whoever is shut out begins again. A batch whose answer is lost is sent again with the same sequence number, so it is stored
//! once; if the writer is shut out meanwhile, its next look into the topic shows whether it was stored.
//!
//! A producer id has some 32,000 epochs. Then the coordinator gives another id, whose epochs do not shut out those of the old one.
//! So a writer uses its epoch for [`EPOCH_MAX`] only, and the first ones with a new id wait for [`HAND_OVER`].

use super::progress::Writers;
use coreline_formats::Error;
use coreline_pacing::backoff::Backoff;
use coreline_registry::records::{is_noop, noop};
use coreline_registry::rest::RestAnswer;
use coreline_registry::{Decision, RestError, TopicRecord};
use std::time::Duration;

/// How long a writer may append in its epoch.
const EPOCH_MAX: Duration = Duration::from_secs(10);
/// How long the first writers with a new producer id wait. By then, those with the old one have given up, and their last
/// requests have arrived.
const HAND_OVER: Duration = Duration::from_secs(15);
/// How long others may win. It outlasts one request to a broker that does not respond.
const PATIENCE: Duration = Duration::from_secs(15);
/// The longest pause before something is tried again. For those who shut each other out, it doubles up to [`PAUSE_MAX`].
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_millis(1600);
/// What a record takes in a batch besides its key and value, at most.
const RECORD_BYTES: usize = 32;

/// What the coordinator gives to one writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Epoch {
    /// The producer id.
    pub producer: i64,
    /// The number. A higher one shuts out all lower ones of the same producer id.
    pub number: i16,
}

/// What came of an attempt to append a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Appended {
    /// It is stored. This is the offset of its first record.
    At(i64),
    /// Somebody else has a newer epoch.
    ShutOut,
    /// It may be stored or not.
    Unknown(String),
    /// It is not stored, and never will be.
    Refused(String),
}

/// The topic, as one node sees it, and what the node's client wants to change.
pub(super) trait Topic {
    /// The most bytes of records in one batch, unless a single record has more.
    const BATCH_BYTES: usize;

    /// Returns the time on a clock that never goes back.
    fn now(&self) -> Duration;
    /// Waits.
    async fn sleep(&self, time: Duration);
    /// Waits for a random time.
    async fn pause(&self, longest: Duration);
    /// Gets a new epoch.
    async fn begin(&self) -> Result<Epoch, Error>;
    /// Appends records as one batch. `sequence` is the number of the first one within the epoch.
    async fn append(&self, records: &[TopicRecord], epoch: Epoch, sequence: i32) -> Appended;
    /// Waits until all records before the offset `next` are applied here. Returns false if that takes longer.
    async fn is_applied(&self, next: i64, longest: Duration) -> bool;
    /// Returns who has written the records that are applied here.
    fn writers(&self) -> Writers;
    /// Decides about the change by the records that are applied here.
    async fn decide(&self) -> Result<Decision, RestError>;
}

/// Returns true if a record with this key may change something.
pub(super) fn is_change(key: Option<&[u8]>) -> bool {
    !key.is_some_and(is_noop)
}

/// Takes the records for the next batch from the front.
fn next_batch<'a>(records: &mut &'a [TopicRecord], most: usize) -> &'a [TopicRecord] {
    let mut bytes = 0;
    let is_too_much = |record: &TopicRecord| {
        bytes += RECORD_BYTES + record.key.len() + record.value.as_ref().map_or(0, Vec::len);
        bytes > most
    };
    let count = records.iter().position(is_too_much).unwrap_or(records.len());
    let (batch, rest) = records.split_at(count.max(1).min(records.len()));
    *records = rest;
    batch
}

enum Failure {
    /// The next attempt may succeed.
    Passing(String),
    Lasting(RestError),
}

pub(super) fn not_stored(why: impl std::fmt::Display) -> RestError {
    RestError::new(50001, format!("the change cannot be stored: {why}"))
}

struct Change<'a, T> {
    topic: &'a T,
    /// When to give up; `None` before the first attempt with a producer id.
    until: Option<Duration>,
    /// The producer id whose predecessors have given up by now.
    waited_for: Option<i64>,
    /// An attempt that may have been stored: its epoch, the number of its records, and its answer.
    unsure: Option<(Epoch, usize, RestAnswer)>,
}

/// Makes a change: see the [module](self). Returns its answer.
///
/// # Errors
/// The change cannot be stored, or others have been faster for too long.
pub(super) async fn change(topic: &impl Topic) -> Result<RestAnswer, RestError> {
    let mut change = Change { topic, until: None, waited_for: None, unsure: None };
    let mut backoff = Backoff::new(PAUSE, PAUSE_MAX);
    loop {
        let why = match change.attempt().await {
            Ok(answer) => return Ok(answer),
            Err(Failure::Lasting(error)) => return Err(error),
            Err(Failure::Passing(why)) => why,
        };
        if change.until.is_some_and(|until| until <= topic.now()) {
            let unsure = if change.unsure.is_some() { "It may still have been stored. " } else { "" };
            let why = format!("the change was not stored in time: {why}. {unsure}Try again");
            return Err(RestError::new(50002, why));
        }
        topic.pause(backoff.next_pause()).await;
    }
}

impl<T: Topic> Change<'_, T> {
    async fn attempt(&mut self) -> Result<RestAnswer, Failure> {
        // Before the request, so that nobody has got a newer producer id earlier.
        let until = self.topic.now() + EPOCH_MAX;
        self.until.get_or_insert(self.topic.now() + PATIENCE);
        let epoch = self.topic.begin().await.map_err(|why| {
            if why.is_transient() { Failure::Passing(why.into_message()) } else { Failure::Lasting(not_stored(why)) }
        })?;
        if self.has_predecessors(epoch) {
            self.topic.sleep(HAND_OVER).await;
            (self.waited_for, self.until) = (Some(epoch.producer), None);
            return Err(Failure::Passing("the producer id has changed".to_owned()));
        }

        let at = self.append(&[noop()], (epoch, 0), until).await?;
        if !self.topic.is_applied(at + 1, self.left(until)).await {
            return Err(Failure::Passing("this node has not read all schemas yet".to_owned()));
        }
        if let Some((epoch, count, answer)) = self.unsure.take()
            && self.topic.writers().changes_in(epoch) >= count
        {
            return Ok(answer);
        }
        let (records, answer) = match self.topic.decide().await.map_err(Failure::Lasting)? {
            Decision::Write { records, answer } if !records.is_empty() => (records, answer),
            Decision::Write { answer, .. } | Decision::Answer(answer) => return Ok(answer),
        };
        self.unsure = Some((epoch, records.len(), answer.clone()));
        let (mut left, mut sequence, mut next) = (&records[..], 1, 0);
        while !left.is_empty() {
            let batch = next_batch(&mut left, T::BATCH_BYTES);
            let at = self.append(batch, (epoch, sequence), until).await?;
            let count = i32::try_from(batch.len()).unwrap_or(i32::MAX);
            (sequence, next) = (sequence.saturating_add(count), at.saturating_add(i64::from(count)));
        }
        // It is stored, even if this node is late.
        let _ = self.topic.is_applied(next, self.left(until)).await;
        Ok(answer)
    }

    fn left(&self, until: Duration) -> Duration {
        until.saturating_sub(self.topic.now())
    }

    /// Returns true if others may still write with an older producer id, because all its epochs are used up. If it has epochs
    /// left, the coordinator has forgotten it, and that takes days without any change.
    fn has_predecessors(&self, epoch: Epoch) -> bool {
        let is_last = |newest: Epoch| newest.producer != epoch.producer && newest.number > i16::MAX / 2;
        self.waited_for != Some(epoch.producer) && self.topic.writers().newest().is_some_and(is_last)
    }

    /// Appends a batch, again and again until its fate is known. Returns the offset of its first record.
    async fn append(
        &self,
        records: &[TopicRecord],
        (epoch, sequence): (Epoch, i32),
        until: Duration,
    ) -> Result<i64, Failure> {
        let mut why = "timed out".to_owned();
        while self.topic.now() < until {
            match self.topic.append(records, epoch, sequence).await {
                Appended::At(offset) => return Ok(offset),
                Appended::ShutOut => {
                    return Err(Failure::Passing("conflict with concurrent schema changes".to_owned()));
                }
                Appended::Refused(why) => return Err(Failure::Lasting(not_stored(why))),
                Appended::Unknown(cause) => why = cause,
            }
            self.topic.pause(PAUSE).await;
        }
        Err(Failure::Passing(why))
    }
}

#[cfg(test)]
mod tests;
