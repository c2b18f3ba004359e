//! Takes the records of one HTTP request to their partitions, in rounds of one Produce request for each leader. A partition
//! has one batch under way at a time, so its records keep their order.
//!
//! A broker rejects a whole batch because of one record. The batch is then halved until that record is alone, and doubled again
//! after each success. With records `a` to `f`, of which `c` is invalid:
//!
//! ```text
//! abcdef rejected,  abc rejected,  a stored,  bc rejected,  b stored,  cd rejected,  c fails,  d stored,  ef stored
//! ```

use crate::error::{ApiError, code};
use crate::record::{Draft, Entry};
use bytes::Bytes;
use coreline_formats::log::batch::Compression;
use coreline_formats::log::new_records::{NewRecord, encode_batch, partition_of_key};
use std::collections::BTreeMap;

/// The size of a Produce request, unless one record is larger. It fits the default `max.message.bytes`, and does not hold a
/// core for long.
const REQUEST_BYTES: usize = 1_000_000;

/// Where a record is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The record's timestamp, or the broker's with `LogAppendTime`.
    pub timestamp_ms: i64,
}

/// The result of one record.
pub type Outcome = Result<Stored, ApiError>;

/// Returns the error that stands for a whole request. A retriable one comes first, because its record may have been stored, and
/// clients do not repeat a request after status 4xx.
pub(crate) fn main_error(outcomes: &[Outcome]) -> Option<&ApiError> {
    outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).min_by_key(|error| !error.is_retriable())
}

/// Returns the status of a response: 200 if all records are stored, 207 if some are, else that of the main error.
pub fn status_of(outcomes: &[Outcome]) -> u16 {
    match main_error(outcomes) {
        None => 200,
        Some(_) if outcomes.iter().any(Result::is_ok) => 207,
        Some(error) => error.status(),
    }
}

/// The records of one partition.
///
/// `done + sent ≤ records.len() = indexes.len()`
#[derive(Debug, Default)]
struct Queue {
    records: Vec<NewRecord>,
    /// The position of each record in the request.
    indexes: Vec<usize>,
    /// The number of records that have an outcome.
    done: usize,
    /// The number of records in the last batch.
    sent: usize,
    /// The most records in the next batch, after a batch was rejected.
    window: Option<usize>,
    /// Why the last attempt has failed, if it is to be repeated.
    last_error: Option<ApiError>,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Delivery {
    outcomes: Vec<Option<Outcome>>,
    /// The partitions that have records without an outcome.
    queues: BTreeMap<i32, Queue>,
}

/// Returns the highest partition that an entry names.
pub fn highest_partition(entries: &[Entry]) -> Option<i32> {
    entries.iter().flatten().filter_map(|draft| draft.partition).max()
}

/// Returns the memory that entries and their results take besides their data. It is many times the size of tiny records.
pub fn bookkeeping_bytes(entries: &[Entry]) -> usize {
    512 * entries.len() + 64 * entries.iter().flatten().map(|draft| draft.record.headers.len()).sum::<usize>()
}

/// Returns true if an entry has a key or value that must be encoded with a schema.
pub fn has_schemas(entries: &[Entry]) -> bool {
    entries.iter().flatten().any(|draft| draft.schemas.iter().any(Option::is_some))
}

impl Delivery {
    /// Assigns records to the partitions of a topic that has `partitions`. A key selects the same one as in Kafka's Java client.
    /// Records with neither a partition nor a key go to `keyless`.
    pub fn new(entries: Vec<Entry>, partitions: i32, keyless: i32) -> Self {
        let mut delivery = Self { outcomes: vec![None; entries.len()], queues: BTreeMap::new() };
        for (index, entry) in entries.into_iter().enumerate() {
            let placed = entry.and_then(|Draft { partition, record, .. }| match (partition, &record.key) {
                (Some(partition), _) if partition >= partitions => {
                    let message = format!("partition {partition} not found: the topic has {partitions} partitions");
                    Err(ApiError::new(code::PARTITION_NOT_FOUND, message))
                }
                (Some(partition), _) => Ok((partition, record)),
                (None, Some(key)) => Ok((partition_of_key(key, partitions as usize), record)),
                (None, None) => Ok((keyless, record)),
            });
            match placed {
                Ok((partition, record)) => {
                    let queue = delivery.queues.entry(partition).or_default();
                    queue.records.push(record);
                    queue.indexes.push(index);
                }
                Err(error) => delivery.outcomes[index] = Some(Err(error)),
            }
        }
        delivery
    }

    /// Returns true if every record has an outcome.
    pub fn is_done(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns the batches of the next round by leader, each with its partition. Call [`Delivery::stored`] or
    /// [`Delivery::failed`] for each before the next round.
    pub fn next_round(&mut self, leader_of: &dyn Fn(i32) -> Result<i32, ApiError>) -> BTreeMap<i32, Vec<(i32, Bytes)>> {
        let (mut round, mut used) = (BTreeMap::<i32, Vec<_>>::new(), BTreeMap::<i32, usize>::new());
        for (partition, queue) in &mut self.queues {
            let leader = match leader_of(*partition) {
                Ok(leader) => leader,
                Err(error) => {
                    queue.last_error = Some(error);
                    continue;
                }
            };
            let used = used.entry(leader).or_default();
            let waiting = &queue.records[queue.done..];
            queue.sent = 0;
            for size in waiting.iter().take(queue.window.unwrap_or(usize::MAX)).map(NewRecord::size) {
                if *used > 0 && *used + size > REQUEST_BYTES {
                    break;
                }
                (*used, queue.sent) = (*used + size, queue.sent + 1);
            }
            if queue.sent > 0 {
                let batch = encode_batch(&waiting[..queue.sent], Compression::None, None);
                round.entry(leader).or_default().push((*partition, batch.expect("a body is far below 2 GiB")));
            }
        }
        round
    }

    /// Notes that the batch of a partition is stored. `append_time_ms` is negative unless the topic has `LogAppendTime`.
    pub fn stored(&mut self, partition: i32, base_offset: i64, append_time_ms: i64) {
        let Some(queue) = self.queues.get_mut(&partition) else { return };
        for (offset, at) in (base_offset..).zip(queue.done..queue.done + queue.sent) {
            let timestamp_ms = if append_time_ms < 0 { queue.records[at].timestamp_ms } else { append_time_ms };
            self.outcomes[queue.indexes[at]] = Some(Ok(Stored { partition, offset, timestamp_ms }));
        }
        queue.window = queue.window.map(|window| window.saturating_mul(2));
        queue.done += std::mem::take(&mut queue.sent);
        queue.last_error = None;
        if queue.done == queue.records.len() {
            self.queues.remove(&partition);
        }
    }

    /// Notes that the batch of a partition has failed. Returns true if it will be sent again unchanged, which needs a pause and
    /// new metadata.
    pub fn failed(&mut self, partition: i32, error: ApiError) -> bool {
        let Some(queue) = self.queues.get_mut(&partition) else { return false };
        let sent = std::mem::take(&mut queue.sent);
        let count = match error.code {
            // The leader may not know a new topic yet.
            code::RETRIABLE | code::TOPIC_NOT_FOUND => {
                queue.last_error = Some(ApiError { code: code::RETRIABLE, ..error });
                return true;
            }
            code::TOO_LARGE | code::UNPROCESSABLE => {
                queue.window = Some((sent / 2).max(1));
                usize::from(sent == 1)
            }
            _ => queue.records.len() - queue.done,
        };
        for index in &queue.indexes[queue.done..queue.done + count] {
            self.outcomes[*index] = Some(Err(error.clone()));
        }
        queue.done += count;
        if queue.done == queue.records.len() {
            self.queues.remove(&partition);
        }
        false
    }

    /// Returns the outcome of each record. Those that have none yet fail with the last error of their partition, or else with
    /// `unfinished`.
    pub fn finish(mut self, unfinished: &ApiError) -> Vec<Outcome> {
        for queue in self.queues.values() {
            let Some(error) = &queue.last_error else { continue };
            queue.indexes[queue.done..].iter().for_each(|index| self.outcomes[*index] = Some(Err(error.clone())));
        }
        self.outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(|| Err(unfinished.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::log::batch::{parse_header, records};
    use proptest::prelude::*;

    fn draft(partition: Option<i32>, key: Option<&'static str>, value: impl Into<Bytes>) -> Entry {
        let record = NewRecord { key: key.map(Bytes::from), value: Some(value.into()), ..NewRecord::default() };
        Ok(Draft { partition, record, ..Draft::default() })
    }

    fn values(batch: &[u8]) -> Vec<Vec<u8>> {
        let header = parse_header(batch).expect("a batch");
        records(&header, batch).map(|record| record.expect("whole").value.expect("a value").to_vec()).collect()
    }

    fn error(code: u32) -> ApiError {
        ApiError::new(code, "no")
    }

    #[test]
    fn the_partition_comes_from_the_request_or_the_key() {
        let entries = vec![draft(Some(2), Some("foobar"), ""), draft(None, Some("foobar"), ""), draft(None, None, "")];
        let mut delivery = Delivery::new([entries, vec![draft(Some(10), None, "")]].concat(), 10, 9);
        for (partition, _) in &delivery.next_round(&|_| Ok(1))[&1] {
            delivery.stored(*partition, 0, -1);
        }
        let outcomes = delivery.finish(&error(500));
        let found =
            outcomes.into_iter().map(|outcome| outcome.map(|stored| stored.partition).map_err(|error| error.code));
        assert_eq!(found.collect::<Vec<_>>(), [Ok(2), Ok(6), Ok(9), Err(40402)]);
    }

    #[test]
    fn a_retriable_error_decides_the_status() {
        let status = |codes: &[u32]| status_of(&codes.iter().map(|code| Err(error(*code))).collect::<Vec<_>>());
        assert_eq!(status(&[code::TOO_LARGE, code::FORBIDDEN]), 413);
        assert_eq!(status(&[code::TOO_LARGE, code::RETRIABLE]), 503);
    }

    #[test]
    fn a_request_to_a_leader_is_limited_in_size() {
        let entries =
            [(0, 600_000), (1, 600_000), (2, 2_000_000)].map(|(to, size)| draft(Some(to), None, vec![0; size]));
        let mut delivery = Delivery::new(entries.into(), 3, 0);
        let round = delivery.next_round(&|partition| Ok(partition / 2));
        assert_eq!(round.values().flatten().map(|(partition, _)| *partition).collect::<Vec<_>>(), [0, 2]);
    }

    #[test]
    fn unfinished_records_have_the_last_error_of_their_partition() {
        let mut delivery = Delivery::new([0, 1, 1, 2].map(|to| draft(Some(to), None, "")).into(), 3, 0);
        delivery.next_round(&|partition| if partition == 0 { Err(error(code::RETRIABLE)) } else { Ok(1) });
        assert!(!delivery.failed(1, error(code::FORBIDDEN)));
        let expected = [code::RETRIABLE, code::FORBIDDEN, code::FORBIDDEN, 500].map(|code| Err(error(code)));
        assert_eq!(delivery.finish(&error(500)), expected);
    }

    proptest! {
        /// The broker rejects batches with an invalid record or too many records, and sometimes is not the leader.
        #[test]
        fn valid_records_are_stored_once_and_in_order(
            sent in prop::collection::vec((0..3, prop::bool::weighted(0.8)), 1..60),
            batch_max in 1..40_usize,
            mut outages in prop::collection::vec(any::<bool>(), 0..9),
        ) {
            let entries = (0_u8..).zip(&sent).map(|(n, (to, is_valid))| draft(Some(*to), None, vec![n, u8::from(*is_valid)]));
            let (mut delivery, mut logs) = (Delivery::new(entries.collect(), 3, 0), [vec![], vec![], vec![]]);
            for _ in 0..3 * sent.len() + 20 {
                for (partition, batch) in delivery.next_round(&|partition| Ok(partition % 2)).into_values().flatten() {
                    let (values, log) = (values(&batch), &mut logs[partition as usize]);
                    if outages.pop() == Some(true) {
                        prop_assert!(delivery.failed(partition, error(code::RETRIABLE)));
                    } else if values.len() > batch_max {
                        delivery.failed(partition, error(code::TOO_LARGE));
                    } else if values.iter().any(|value| value[1] == 0) {
                        delivery.failed(partition, error(code::UNPROCESSABLE));
                    } else {
                        delivery.stored(partition, log.len() as i64, -1);
                        log.extend(values.iter().map(|value| value[0]));
                    }
                }
            }
            prop_assert!(delivery.is_done());
            for ((n, (partition, is_valid)), outcome) in (0_u8..).zip(sent).zip(delivery.finish(&error(500))) {
                let offset = logs[partition as usize].iter().position(|stored| *stored == n);
                prop_assert_eq!(offset.is_some(), is_valid);
                let stored = offset.map(|offset| Stored { partition, offset: offset as i64, timestamp_ms: 0 });
                prop_assert_eq!(outcome, stored.ok_or(error(code::UNPROCESSABLE)));
            }
            prop_assert!(logs.iter().all(|log| log.is_sorted_by(|a, b| a < b)));
        }
    }
}
