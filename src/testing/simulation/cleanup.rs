//! Which records retention and compaction may remove. Pure; part of the oracle.

use crate::records::{self, RecordId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The cleanup settings of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cleanup {
    /// The log is compacted, and its records have keys.
    pub(crate) compacted: bool,
    /// `retention.ms`
    pub(crate) retention_ms: Option<i64>,
    /// `retention.bytes`
    pub(crate) retention_bytes: Option<u64>,
    /// `remote.storage.enable`
    pub(crate) tiered: bool,
}

impl Cleanup {
    /// Returns true if the log start offset moves without a request.
    pub(crate) fn moves_start(&self) -> bool {
        self.retention_ms.is_some() || self.retention_bytes.is_some()
    }

    /// Returns true if retention may delete a record with this timestamp at `now_ms`.
    pub(crate) fn may_delete(&self, time: i64, now_ms: i64) -> bool {
        self.retention_bytes.is_some() || self.retention_ms.is_some_and(|limit| now_ms - time > limit)
    }
}

/// Offsets that compaction has removed, as far as readers noticed. Times are numbers of checks of the oracle.
#[derive(Debug, Default)]
pub(crate) struct Removed {
    /// Records may come back with another leader: each replica compacts its log by itself.
    differs: bool,
    /// When a reader first found that an offset was missing.
    noticed_at: BTreeMap<i64, u64>,
}

impl Removed {
    /// Creates the state of a new log. With replicas, its copies may differ.
    pub(crate) fn new(is_replicated: bool) -> Self {
        Self { differs: is_replicated, noticed_at: BTreeMap::new() }
    }

    pub(crate) fn contains(&self, offset: i64) -> bool {
        self.noticed_at.contains_key(&offset)
    }

    /// Records the result of a fetch that was sent at `asked_at`: of `range`, it found the offsets `there`. Returns an
    /// offset as error if it was removed before the fetch.
    pub(crate) fn read(
        &mut self,
        range: Range<i64>,
        there: &BTreeSet<i64>,
        asked_at: u64,
        now: u64,
    ) -> Result<(), i64> {
        let back = there.iter().find(|offset| self.noticed_at.get(offset).is_some_and(|at| *at <= asked_at));
        if let Some(offset) = back.filter(|_| !self.differs) {
            return Err(*offset);
        }
        for offset in range.filter(|offset| !there.contains(offset)) {
            self.noticed_at.entry(offset).or_insert(now);
        }
        Ok(())
    }

    /// Checks that the last record of each key was not removed, unless it is a tombstone. `log` has all records that were
    /// ever seen, by offset; `open` has the records that may be in the log although nobody saw them.
    pub(crate) fn check(&self, log: impl Iterator<Item = (i64, RecordId)>, open: &[RecordId]) -> Result<(), String> {
        // For each key, the map keeps the last record.
        let last: BTreeMap<u32, (i64, RecordId)> = log.map(|(offset, id)| (records::key(id), (offset, id))).collect();
        for (key, (offset, id)) in last {
            let deleted = |id: &RecordId| records::is_tombstone(*id) && records::key(*id) == key;
            // A tombstone that nobody saw may have deleted the record, and may have been removed too.
            if self.contains(offset) && !deleted(&id) && !open.iter().any(deleted) {
                return Err(format!("{id:?} at offset {offset} is the last record of key {key} and was removed"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(number: u32) -> RecordId {
        let id = RecordId { producer: 1, number };
        assert!(!records::is_tombstone(id));
        id
    }

    #[test]
    fn retention_deletes_by_time_and_by_size() {
        let by_time = Cleanup { retention_ms: Some(100), ..Cleanup::default() };
        assert!(!by_time.may_delete(1000, 1100) && by_time.may_delete(1000, 1101));
        assert!(Cleanup { retention_bytes: Some(0), ..Cleanup::default() }.may_delete(1000, 0));
        assert!(!Cleanup { compacted: true, ..Cleanup::default() }.may_delete(0, i64::MAX));
    }

    #[test]
    fn a_removed_record_must_not_come_back() {
        let mut removed = Removed::default();
        removed.read(0..4, &BTreeSet::from([0, 3]), 7, 9).expect("1 and 2 were removed");
        removed.read(0..2, &BTreeSet::from([0, 1]), 8, 10).expect("an older fetch");
        assert_eq!(removed.read(0..2, &BTreeSet::from([0, 1]), 9, 11), Err(1));
        removed.differs = true;
        assert_eq!(removed.read(0..2, &BTreeSet::from([0, 1]), 9, 11), Ok(()), "another replica has it");
    }

    #[test]
    fn the_last_record_of_a_key_must_stay() {
        let all: Vec<RecordId> = (0..100).map(|number| RecordId { producer: 1, number }).collect();
        let same = |a: RecordId, b: RecordId| records::key(a) == records::key(b);
        let first = value(0);
        let later =
            *all.iter().find(|id| **id != first && same(**id, first) && !records::is_tombstone(**id)).expect("one");
        let tombstone = *all.iter().find(|id| same(**id, first) && records::is_tombstone(**id)).expect("one");
        let mut removed = Removed::default();
        removed.read(0..1, &BTreeSet::new(), 0, 1).expect("offset 0 was removed");
        removed.check([(0, first), (1, later)].into_iter(), &[]).expect("there is a later record of the key");
        removed.check([(0, first)].into_iter(), &[tombstone]).expect("the tombstone may have deleted it");
        removed.check([(0, tombstone)].into_iter(), &[]).expect("a tombstone may be removed");
        assert!(removed.check([(0, first)].into_iter(), &[later]).is_err());
        assert!(removed.check([(0, later), (1, first), (0, later)].into_iter(), &[]).is_err(), "the last is at 0");
    }
}
