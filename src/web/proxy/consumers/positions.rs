//! The partitions of a consumer, without I/O.
//!
//! The proxy cannot see when a client has processed the records of a response. It assumes so when the client reads again,
//! commits, or closes the consumer. Until then it neither commits these records nor hands their partition to another member:
//!
//! ```text
//! read returns 0 to 4:   next 5, processed 0      a rebalance waits; an automatic commit stores 0
//! the next read begins:  next 5, processed 5      the partition can be released; an automatic commit stores 5
//! ```

use crate::proxy::fetch::Offsets;
use coreline_client::groups::TopicPartition;
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use std::collections::BTreeMap;

/// Partitions with the ids of their topics, which tell a topic from a later one with the same name.
pub(super) type Assignment = BTreeMap<TopicPartition, TopicId>;

/// `processed ≤ next`
#[derive(Clone, Copy, Debug)]
struct Position {
    /// The offset of the next record to return.
    next: i64,
    /// The offset of the first record that the client may not have processed.
    processed: i64,
}

#[derive(Debug)]
struct Partition {
    topic_id: TopicId,
    /// `None` until the first read or seek.
    position: Option<Position>,
    /// The value of `processed` that needs no automatic commit.
    committed: Option<i64>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Positions(BTreeMap<TopicPartition, Partition>);

impl Positions {
    pub(super) fn assigned(&self) -> impl Iterator<Item = (&TopicPartition, TopicId)> {
        self.0.iter().map(|(at, partition)| (at, partition.topic_id))
    }

    pub(super) fn contains(&self, at: &TopicPartition) -> bool {
        self.0.contains_key(at)
    }

    /// Returns the partitions that `target` lacks.
    fn revoked<'a>(&'a self, target: &'a Assignment) -> impl Iterator<Item = &'a Partition> {
        self.0
            .iter()
            .filter(|(at, partition)| target.get(*at) != Some(&partition.topic_id))
            .map(|(_, partition)| partition)
    }

    pub(super) fn equals(&self, target: &Assignment) -> bool {
        self.0.len() == target.len() && self.revoked(target).next().is_none()
    }

    /// Returns true if the client has processed all records of the partitions that `target` lacks.
    pub(super) fn can_change_to(&self, target: &Assignment) -> bool {
        self.revoked(target).filter_map(|partition| partition.position).all(|at| at.processed == at.next)
    }

    /// Keeps the positions of the partitions that stay.
    pub(super) fn change_to(&mut self, target: Assignment) {
        self.0.retain(|at, partition| target.get(at) == Some(&partition.topic_id));
        for (at, topic_id) in target {
            self.0.entry(at).or_insert(Partition { topic_id, position: None, committed: None });
        }
    }

    /// Returns the partitions that have no position.
    pub(super) fn unknown(&self) -> Vec<TopicPartition> {
        self.0.iter().filter(|(_, partition)| partition.position.is_none()).map(|(at, _)| at.clone()).collect()
    }

    /// Returns where to fetch.
    pub(super) fn next(&self) -> Offsets {
        self.0.iter().filter_map(|(at, partition)| Some((at.clone(), partition.position?.next))).gather()
    }

    pub(super) fn seek(&mut self, at: &TopicPartition, offset: i64) {
        if let Some(partition) = self.0.get_mut(at) {
            partition.position = Some(Position { next: offset, processed: offset });
        }
    }

    /// Notes that the records before `next` are returned to the client.
    pub(super) fn advance(&mut self, at: &TopicPartition, next: i64) {
        if let Some(position) = self.0.get_mut(at).and_then(|partition| partition.position.as_mut()) {
            position.next = next;
        }
    }

    /// Notes that the offsets before `next` have no records for the client, but transaction markers, for example.
    pub(super) fn skip(&mut self, at: &TopicPartition, next: i64) {
        if let Some(position) = self.0.get_mut(at).and_then(|partition| partition.position.as_mut()) {
            let processed = if position.processed == position.next { next } else { position.processed };
            *position = Position { next, processed };
        }
    }

    /// Notes that the client has processed all records.
    pub(super) fn acknowledge(&mut self) {
        for position in self.0.values_mut().filter_map(|partition| partition.position.as_mut()) {
            position.processed = position.next;
        }
    }

    /// Returns what an automatic commit would store.
    pub(super) fn uncommitted(&self) -> Offsets {
        let uncommitted = |(at, partition): (&TopicPartition, &Partition)| {
            let processed = partition.position?.processed;
            (partition.committed != Some(processed)).then(|| (at.clone(), processed))
        };
        self.0.iter().filter_map(uncommitted).gather()
    }

    /// Notes that the group has this offset. The next automatic commit replaces it only after further progress.
    pub(super) fn note_committed(&mut self, at: &TopicPartition, offset: i64) {
        if let Some(Partition { position: Some(position), committed, .. }) = self.0.get_mut(at) {
            position.processed = offset.clamp(position.processed, position.next);
            *committed = Some(position.processed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn at(partition: i32) -> TopicPartition {
        ("t".to_owned(), partition)
    }

    fn of(topic_id: u128, partitions: &[i32]) -> Assignment {
        partitions.iter().map(|partition| (at(*partition), TopicId(Uuid::from_u128(topic_id)))).collect()
    }

    /// Returns partitions 0 and 1 after a read that has returned records 0 to 4 of partition 0.
    fn after_a_read() -> Positions {
        let mut positions = Positions::default();
        positions.change_to(of(1, &[0, 1]));
        positions.seek(&at(0), 0);
        positions.note_committed(&at(0), 0);
        positions.advance(&at(0), 5);
        positions
    }

    #[test]
    fn unprocessed_records_are_neither_committed_nor_released() {
        let mut positions = after_a_read();
        assert_eq!([&[0], &[1]].map(|kept| positions.can_change_to(&of(1, kept))), [true, false]);
        positions.skip(&at(0), 6);
        assert_eq!(positions.uncommitted(), Offsets::new());
        positions.acknowledge();
        positions.skip(&at(0), 7);
        assert!(positions.can_change_to(&of(1, &[])));
        assert_eq!(positions.uncommitted(), Offsets::from([(at(0), 7)]));
    }

    #[test]
    fn a_commit_acknowledges_the_records_before_it() {
        let mut positions = after_a_read();
        positions.note_committed(&at(0), 4);
        assert!(!positions.can_change_to(&of(1, &[])) && positions.uncommitted().is_empty());
        positions.note_committed(&at(0), 9);
        assert!(positions.can_change_to(&of(1, &[])) && positions.uncommitted().is_empty());
    }

    #[test]
    fn a_recreated_topic_has_no_position() {
        let mut positions = after_a_read();
        positions.change_to(of(1, &[0, 2]));
        assert_eq!((positions.next(), positions.unknown()), (Offsets::from([(at(0), 5)]), vec![at(2)]));
        assert_eq!([1, 2].map(|topic_id| positions.equals(&of(topic_id, &[0, 2]))), [true, false]);
        positions.change_to(of(2, &[0]));
        assert_eq!(positions.unknown(), [at(0)]);
    }
}
