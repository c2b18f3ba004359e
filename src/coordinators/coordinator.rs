//! Types shared by all coordinators. A coordinator is a state machine over one partition of an internal topic: it takes
//! the time and an event, and returns [`Effects`]. Its state runs ahead of the log. So the driver
//! (`node/coordinator/`) sends a response only when all records made before it are committed: no response may depend
//! on state that a crash could undo. If the log refuses the records, the driver discards the coordinator and loads it
//! again.

use bytes::Bytes;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_formats::log::batch::HEADER_LEN;
use coreline_formats::log::transaction_verification::VerificationGuard;
use coreline_security::authorizer::ClientRights;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// How many groups or transactional ids one request looks at to list them. A partition may have thousands, and other
/// requests come in between.
const LISTED_MAX: usize = 256;

/// The two clocks. Sessions and timeouts use the monotonic clock, which never jumps; timestamps in records use the wall
/// clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds of a monotonic clock.
    pub monotonic_ms: i64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

#[cfg(test)]
impl Now {
    /// Moves both clocks on until the monotonic one shows a time. It never goes back.
    pub(crate) fn move_to(&mut self, monotonic_ms: i64) {
        let step = (monotonic_ms - self.monotonic_ms).max(0);
        self.monotonic_ms += step;
        self.wall_ms += step;
    }
}

/// Identifies a request to the driver. Each request gets one response with its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The client that sent a request.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// `client.id` from the request's header.
    pub id: Arc<str>,
    /// The client's address in Kafka's format: `/127.0.0.1`.
    pub host: Arc<str>,
    /// Version of the request.
    pub api_version: i16,
    /// What the client may do; `None` without an authorizer.
    pub rights: Option<ClientRights>,
}

/// A record to append to the coordinator's partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Type and key in Kafka's format.
    pub key: Bytes,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
}

impl Record {
    /// Returns the size of the record as number `index` of a batch whose records have the same timestamp.
    fn size_in_batch(&self, index: usize) -> usize {
        // Varints of batches are signed: the lowest bit is the sign.
        let varint = |value: usize| (usize::BITS - (value << 1 | 1).leading_zeros()).div_ceil(7) as usize;
        let value = self.value.as_ref().map_or(1, |value| varint(value.len()) + value.len());
        // The attributes, the timestamp and the number of headers take one byte each.
        let body = 3 + varint(index) + varint(self.key.len()) + self.key.len() + value;
        varint(body) + body
    }
}

/// The transaction that records belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InTransaction {
    /// Id of the producer.
    pub producer_id: ProducerId,
    /// Epoch of the producer.
    pub producer_epoch: ProducerEpoch,
    /// The guard that the log returned when it asked for verification of the transaction; `None` if the transaction is
    /// already open in the partition.
    pub guard: Option<VerificationGuard>,
}

/// The effects of one step. All records of a step go into one record batch, so a crash keeps all or none of them, unless
/// the step [divides](Effects::divide) them. Responses and orders wait until all earlier records and those of their own
/// step are committed.
#[derive(Debug)]
pub struct Effects<A, O = std::convert::Infallible> {
    /// Records to append, in order.
    pub records: Vec<Record>,
    /// The transaction of all the step's records; `None` if they are not transactional.
    pub transaction: Option<InTransaction>,
    /// Responses to send, in order.
    pub answers: Vec<(Token, A)>,
    /// Work for the driver, in order.
    pub orders: Vec<O>,
    /// The positions in `records` where another batch may begin, ascending.
    cuts: Vec<usize>,
    /// The size in bytes of the largest batch that the log takes.
    batch_bytes_max: usize,
}

impl<A, O> Default for Effects<A, O> {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

impl<A, O> Effects<A, O> {
    /// Creates the effects of a step, for a log that takes batches of up to this many bytes.
    pub fn within(batch_bytes_max: usize) -> Self {
        let (records, answers, orders, cuts) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        Self { records, transaction: None, answers, orders, cuts, batch_bytes_max }
    }

    /// Returns the size in bytes of the largest batch that the log takes.
    pub const fn batch_bytes_max(&self) -> usize {
        self.batch_bytes_max
    }

    /// Lets the records that follow go into another batch than those before. A crash may then keep only the first
    /// batches, so the state must be valid with these alone.
    pub fn divide(&mut self) {
        if self.records.len() > self.cuts.last().copied().unwrap_or(0) {
            self.cuts.push(self.records.len());
        }
    }

    /// Returns the records in parts. A crash keeps all or none of a part, and none without those before it.
    pub fn parts(&self) -> impl Iterator<Item = &[Record]> {
        let begins = std::iter::once(0).chain(self.cuts.iter().copied());
        let ends = self.cuts.iter().copied().chain([self.records.len()]);
        begins.zip(ends).map(move |(begin, end)| &self.records[begin..end]).filter(|part| !part.is_empty())
    }

    /// Returns true if the log takes each part as a batch. Otherwise it refuses the step, and the coordinator has to be
    /// loaded again: no request may cause that.
    pub fn fit(&self) -> bool {
        let size = |part: &[Record]| {
            let records = part.iter().enumerate().map(|(index, record)| record.size_in_batch(index));
            HEADER_LEN + records.sum::<usize>()
        };
        self.parts().all(|part| size(part) <= self.batch_bytes_max)
    }

    /// Removes leading parts, as effects of their own with about `count` records each, so that the driver can pause between
    /// them. The last part stays, with the responses and orders. So does everything that the log must judge as a whole.
    pub fn take_leading(&mut self, count: usize) -> Vec<Self> {
        let mut pieces = Vec::new();
        if self.records.len() <= count || self.transaction.is_some() || !self.fit() {
            return pieces;
        }
        let (records, mut cuts) =
            (std::mem::take(&mut self.records), std::mem::take(&mut self.cuts).into_iter().peekable());
        for (at, record) in records.into_iter().enumerate() {
            if cuts.next_if_eq(&at).is_some() {
                self.divide();
                if self.records.len() >= count {
                    let (records, cuts) = (std::mem::take(&mut self.records), std::mem::take(&mut self.cuts));
                    pieces.push(Self { records, cuts, ..Self::within(self.batch_bytes_max) });
                }
            }
            self.records.push(record);
        }
        pieces
    }

    /// Removes the records after the first `count`.
    pub fn truncate(&mut self, count: usize) {
        self.records.truncate(count);
        self.cuts.retain(|cut| *cut < count);
    }
}

/// Some groups or transactional ids of a partition, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPart<T> {
    /// Those that match the filters of the request.
    pub entries: Vec<T>,
    /// The id after which the next request goes on; `None` if there are no more.
    pub rest_after: Option<Arc<str>>,
}

impl<T> ListPart<T> {
    /// Lists a part of what follows `after` in `all`. `describe` returns `None` for what does not match the filters.
    pub(crate) fn of<V>(
        all: &BTreeMap<Arc<str>, V>,
        after: Option<&str>,
        describe: impl Fn(&Arc<str>, &V) -> Option<T>,
    ) -> Self {
        let begin = after.map_or(Unbounded, Excluded);
        let mut part = Self { entries: Vec::new(), rest_after: None };
        for (count, (id, value)) in (1..).zip(all.range::<str, _>((begin, Unbounded))) {
            part.entries.extend(describe(id, value));
            if count == LISTED_MAX {
                part.rest_after = Some(Arc::clone(id));
                break;
            }
        }
        part
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset};
    use coreline_formats::log::batch::BatchBuilder;

    fn record(key: usize, value: Option<usize>) -> Record {
        let bytes = |count| Bytes::from(vec![7_u8; count]);
        Record { key: bytes(key), value: value.map(bytes) }
    }

    #[test]
    fn the_size_of_a_batch_is_known_before_it_is_built() {
        let sizes = [0, 1, 63, 64, 100, 8_191, 8_192];
        for (key, value) in sizes.into_iter().flat_map(|key| sizes.map(|value| (key, value))) {
            let mut effects: Effects<()> = Effects::default();
            effects.records.extend((0..70).map(|_| record(5, None)));
            effects.records.extend([record(key, Some(value)), record(key, None)]);
            let mut batch = BatchBuilder::default();
            for record in &effects.records {
                batch.push(1_700_000_000_000, Some(&record.key), record.value.as_deref());
            }
            let size = batch.build(Offset(0), LeaderEpoch(0)).len();
            effects.batch_bytes_max = size;
            assert!(effects.fit(), "{key} {value}");
            effects.batch_bytes_max = size - 1;
            assert!(!effects.fit(), "{key} {value}");
        }
    }

    #[test]
    fn leading_parts_are_taken_whole() {
        let parts = |effects: &Effects<()>| effects.parts().map(<[Record]>::len).collect::<Vec<usize>>();
        for (bytes_max, leading, rest) in
            [(1000, vec![vec![1, 3], vec![2]], vec![1, 1]), (200, vec![], vec![1, 3, 2, 1, 1])]
        {
            let mut effects: Effects<()> = Effects::within(bytes_max);
            for count in [1, 3, 2, 1, 1] {
                effects.records.extend((0..count).map(|_| record(50, None)));
                effects.divide();
            }
            assert_eq!(effects.take_leading(2).iter().map(parts).collect::<Vec<_>>(), leading);
            assert_eq!(parts(&effects), rest);
        }
    }

    #[test]
    fn records_are_divided_where_the_step_allows_it() {
        let mut effects: Effects<()> = Effects::within(200);
        let parts = |effects: &Effects<()>| effects.parts().map(<[Record]>::len).collect::<Vec<usize>>();
        effects.divide();
        assert!(parts(&effects).is_empty());
        for count in [2, 0, 1] {
            effects.records.extend((0..count).map(|_| record(50, None)));
            effects.divide();
        }
        assert_eq!((parts(&effects), effects.fit()), (vec![2, 1], true));
        effects.records.extend([record(50, None), record(50, None), record(50, None)]);
        assert_eq!((parts(&effects), effects.fit()), (vec![2, 1, 3], false));
        effects.truncate(4);
        assert_eq!((parts(&effects), effects.fit()), (vec![2, 1, 1], true));
        effects.truncate(2);
        assert_eq!(parts(&effects), [2]);
        effects.truncate(0);
        assert!(parts(&effects).is_empty());
    }
}
