//! Verifies one replica, and remembers those that are not whole. Each of them is a stuck job.

use crate::checkpoint::Checkpoint;
use crate::replicas::{is_offline, verify};
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::Monotonic;
use coreline_io::sync::Notify;
use coreline_jobs::{Job, Kind};
use coreline_node::Shard;
use coreline_store::{Verified, VerifyFrom};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// How often a piece is tried while its log moves or changes, and the pause in between.
const ATTEMPTS: usize = 100;
const RETRY: Duration = Duration::from_millis(200);
/// Further corrupt offsets extend the last range.
const RANGES_MAX: usize = 8;

/// A replica that is not whole.
pub(crate) struct Finding {
    pub(crate) message: String,
    /// The first corrupt piece and its offsets; `None` if the replica could not be verified.
    pub(crate) first: Option<(VerifyFrom, Range<i64>)>,
    pub(crate) job: Job,
    /// Until then, the other replicas are not asked again.
    pub(crate) rests_until: Cell<Monotonic>,
}

pub(crate) struct Findings {
    pub(crate) shard: Rc<Shard>,
    pub(crate) checkpoint: Checkpoint,
    pub(crate) bytes: Cell<u64>,
    pub(crate) added: Notify,
    found: RefCell<BTreeMap<PartitionId, Rc<Finding>>>,
}

impl Findings {
    pub(crate) fn new(shard: Rc<Shard>, checkpoint: Checkpoint) -> Self {
        Self { shard, checkpoint, bytes: Cell::new(0), added: Notify::default(), found: RefCell::default() }
    }

    pub(crate) fn ids(&self) -> Vec<PartitionId> {
        self.found.borrow().keys().copied().collect()
    }

    pub(crate) fn get(&self, id: PartitionId) -> Option<Rc<Finding>> {
        self.found.borrow().get(&id).cloned()
    }

    /// Returns the replicas of this broker: of one topic, or of all if `name` is empty.
    pub(crate) async fn replicas(&self, name: &str) -> Vec<PartitionId> {
        let (image, mut ids) = (self.shard.image(), Vec::new());
        for topic in image.topics().filter(|topic| name.is_empty() || *topic.name == *name) {
            let here = topic.partitions.iter().enumerate().filter(|(_, found)| found.is_on(self.shard.node_id()));
            ids.extend(here.map(|(index, _)| topic.partition_id(index)));
            self.shard.runtime.yield_if_due().await;
        }
        ids
    }

    /// Verifies one piece. A replica that has left this broker looks empty.
    pub(crate) async fn piece(&self, id: PartitionId, from: VerifyFrom) -> Result<Verified, Error> {
        let mut attempts = 0;
        while self
            .shard
            .controller
            .look(|image| image.partition(id).is_some_and(|found| found.is_on(self.shard.node_id())))
        {
            attempts += 1;
            match verify(&self.shard, id, from).await {
                Ok(piece) => return Ok(piece),
                Err(error) if error.code == ErrorCode::KafkaStorageError || attempts == ATTEMPTS => {
                    return Err(error.message.into());
                }
                Err(_) => self.shard.runtime.sleep(RETRY).await,
            }
        }
        Ok(Verified::default())
    }

    /// Verifies a replica from an offset to its present end, while `goes_on` returns true for each piece.
    pub(crate) async fn walk(
        &self,
        (id, offset): (PartitionId, i64),
        mut goes_on: impl AsyncFnMut(VerifyFrom, &Verified) -> bool,
    ) -> Result<bool, Error> {
        let (mut from, mut end) = (VerifyFrom::segment_of(offset), i64::MAX);
        while from.offset < end {
            let piece = self.piece(id, from).await?;
            self.bytes.set(self.bytes.get() + piece.bytes);
            if !goes_on(from, &piece).await {
                return Ok(false);
            }
            (from, end) = (piece.next, end.min(piece.end));
            self.shard.runtime.yield_if_due().await;
        }
        Ok(true)
    }

    /// Verifies a whole replica as fast as the read budget allows, and records the result.
    pub(crate) async fn check(&self, id: PartitionId) {
        let (mut first, mut ranges) = (None, Vec::new());
        let note = async |from, piece: &Verified| {
            if let Some(offsets) = &piece.corrupt {
                first.get_or_insert_with(|| (from, offsets.clone()));
                add(&mut ranges, offsets.clone());
            }
            true
        };
        let failure = self.walk((id, 0), note).await.err().map(|why| format!("it cannot be verified: {why}"));
        if is_offline(&self.shard, id) {
            // Nothing is known of its records, and the disk is reported by itself.
            return;
        }
        let (partition, is_corrupt) = (self.shard.image().partition_name(id), first.is_some());
        let before = self.get(id);
        match is_corrupt.then(|| in_words(&ranges)).or(failure) {
            None if self.found.borrow_mut().remove(&id).is_some() => {
                tracing::info!(partition, "the scrubber no longer finds corrupt records")
            }
            None => {}
            Some(message) if before.is_some_and(|known| (&known.message, &known.first) == (&message, &first)) => {}
            Some(message) => {
                tracing::error!(partition, "the scrubber has found a replica that is not whole: {message}");
                let job = self.shard.jobs.track(Kind::Scrub, partition);
                job.blocked(&message, Kind::Scrub.next_step());
                self.found
                    .borrow_mut()
                    .insert(id, Rc::new(Finding { message, first, job, rests_until: Cell::default() }));
                self.added.notify_all();
            }
        }
        let (shard, is_whole) = (&self.shard, self.get(id).is_none());
        self.checkpoint
            .update(shard, |saved| is_corrupt && saved.suspects.insert(id) || is_whole && saved.suspects.remove(&id))
            .await;
    }
}

fn add(ranges: &mut Vec<Range<i64>>, offsets: Range<i64>) {
    let is_full = ranges.len() == RANGES_MAX;
    match ranges.last_mut() {
        Some(last) if is_full || offsets.start <= last.end => last.end = last.end.max(offsets.end),
        _ => ranges.push(offsets),
    }
}

fn in_words(ranges: &[Range<i64>]) -> String {
    let each: Vec<String> = ranges.iter().map(|range| format!("{} to {}", range.start, range.end - 1)).collect();
    format!("the records at offsets {} are corrupt", each.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_joined_and_limited() {
        let mut ranges = Vec::new();
        [0..5, 5..7, 9..10].into_iter().for_each(|offsets| add(&mut ranges, offsets));
        assert_eq!(in_words(&ranges), "the records at offsets 0 to 6, 9 to 9 are corrupt");
        (2..100).for_each(|n| add(&mut ranges, 10 * n..10 * n + 1));
        assert_eq!((ranges.len(), ranges.pop()), (RANGES_MAX, Some(70..991)));
    }
}
