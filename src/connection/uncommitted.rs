//! Tells which of the fetched records are not committed, for readers that show them all.
//!
//! A broker lists aborted transactions only for a fetch with `read_committed`, which ends at the last stable offset. So a partition
//! with transactions before that offset is fetched again in that way, and transactions after it are undecided.

use crate::fetch::{FETCH_VERSION, FetchLimits, Positions, fetch_request, fetched};
use crate::{Client, ClientResult, FetchedBatch, FetchedBatches};
use coreline_formats::cold::Gather;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use std::collections::BTreeMap;

/// The word `aborted` or `undecided` for each batch that is not known to be committed, by its base offset.
pub type Marks = BTreeMap<i64, &'static str>;

/// Its transaction was aborted.
const ABORTED: &str = "aborted";
/// It is after the last stable offset, where a broker does not tell how a transaction has ended, or whether it has.
const UNDECIDED: &str = "undecided";

fn transactional(part: &FetchedBatches) -> impl Iterator<Item = FetchedBatch> + '_ {
    part.complete().map_while(Result::ok).filter(|batch| batch.header.is_transactional() && !batch.header.is_control())
}

/// The response to a fetch with `read_uncommitted`.
#[derive(Debug)]
pub struct Unmarked {
    /// Each partition, and whether it has a transaction before its last stable offset.
    parts: Vec<(FetchedBatches, bool)>,
}

impl Unmarked {
    /// Reads the response.
    pub fn new(response: FetchResponse) -> Self {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let stable_ends: Vec<i64> = partitions.map(|partition| partition.last_stable_offset).collect();
        let part = |(part, stable_end): (FetchedBatches, i64)| {
            let has_decided = transactional(&part).next().is_some_and(|first| first.header.base_offset.0 < stable_end);
            (part, has_decided)
        };
        Self { parts: fetched(response).zip(stable_ends).map(part).collect() }
    }

    /// Returns true if the request must be repeated with `read_committed`.
    pub fn needs_outcomes(&self) -> bool {
        self.parts.iter().any(|(_, has_decided)| *has_decided)
    }

    /// Returns the partitions, in which no record is hidden. `outcomes` is the response to the repeated request.
    pub fn mark(self, outcomes: Option<FetchResponse>) -> Vec<(FetchedBatches, Marks)> {
        let mut outcomes: BTreeMap<_, _> =
            outcomes.into_iter().flat_map(fetched).map(|part| ((part.topic.clone(), part.partition), part)).gather();
        let mark = |(part, has_decided): (FetchedBatches, bool)| {
            if !has_decided {
                let marks = transactional(&part).map(|batch| (batch.header.base_offset.0, UNDECIDED)).gather();
                return Some((part, marks));
            }
            let part = outcomes.remove(&(part.topic, part.partition))?;
            let aborted = transactional(&part).filter(|batch| batch.is_hidden);
            let marks = aborted.map(|batch| (batch.header.base_offset.0, ABORTED)).gather();
            Some((FetchedBatches { aborted: Vec::new(), ..part }, marks))
        };
        self.parts.into_iter().filter_map(mark).collect()
    }
}

impl Client {
    /// Fetches all records, whatever the isolation level is, and marks those that are not committed.
    ///
    /// # Errors
    /// See [`ClientError`](crate::ClientError).
    pub fn fetch_marked(
        &mut self,
        positions: &Positions,
        limits: FetchLimits,
    ) -> ClientResult<Vec<(FetchedBatches, Marks)>> {
        let request = fetch_request(positions.iter().map(|(topic, partitions)| (topic.as_str(), partitions)), limits);
        let version = self.version_of::<FetchRequest>()?.min(FETCH_VERSION);
        let all = Unmarked::new(self.call_version(&request, version)?);
        let outcomes = all.needs_outcomes().then(|| self.call_version(&request.with_isolation_level(1), version));
        Ok(all.mark(outcomes.transpose()?))
    }
}
