//! Finds out which of the records that were written here after a promotion the source has. Their offsets differ, so they are
//! recognized by their content and their order. No state is kept between two runs, so a run can be repeated after any failure.
//!
//! ```text
//! here     100 a   101 b   103 c   104 d     a marker has offset 102
//! source   100 a   101 b   102 x   103 c     another producer has written x
//! ```
//! Only `d` is missing. A group at 101 continues at 101. One at 103 or later continues at 102, because it has not read `x`.

use crate::fetched_records::Record;
use coreline_formats::cold::Gather;
use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;

/// The beginning of a SHA-256 digest.
type Digest = [u8; 16];

fn digest<'a>(fields: impl IntoIterator<Item = Option<&'a [u8]>>) -> Digest {
    let mut context = Context::new(&SHA256);
    for field in fields {
        context.update(&field.map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
        context.update(field.unwrap_or_default());
    }
    *context.finish().as_ref().first_chunk().expect("it has 32 bytes")
}

/// Returns the timestamp that consumers see.
pub(super) fn timestamp(record: &Record) -> i64 {
    record.append_time.unwrap_or(record.timestamp)
}

/// The settings of a topic at the source that change what it keeps of a copy.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Habits {
    /// It deletes records that a later one replaces.
    pub(super) compacts: bool,
    /// It sets its own timestamps.
    pub(super) sets_timestamps: bool,
}

/// What is kept of a record to recognize it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fingerprint {
    offset: i64,
    key: Option<Digest>,
    content: Digest,
}

impl Fingerprint {
    pub(super) fn of(record: &Record, habits: Habits) -> Self {
        let time = timestamp(record).to_be_bytes();
        let fields = [record.key.as_deref(), record.value.as_deref(), (!habits.sets_timestamps).then_some(&time[..])];
        let headers = record.headers.iter().flat_map(|(name, value)| [Some(name.as_bytes()), value.as_deref()]);
        let key = record.key.as_deref().map(|key| digest([Some(key)]));
        Self { offset: record.offset, key, content: digest(fields.into_iter().chain(headers)) }
    }
}

/// Compares the records here with those of the source, which are added in their order.
#[derive(Debug)]
pub(super) struct Matcher<'a> {
    here: &'a [Fingerprint],
    compacts: bool,
    /// For each key, the index of its last record here, and whether that is its last one at the source, too.
    last: BTreeMap<Digest, (usize, bool)>,
    /// The records here before this index are at the source, or were compacted there.
    matched: usize,
    /// The offsets here and at the source of the matches before `first_foreign`.
    pairs: Vec<(i64, i64)>,
    /// The offset of the first record at the source that is no match.
    first_foreign: Option<i64>,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(here: &'a [Fingerprint], habits: Habits) -> Self {
        let last = here.iter().enumerate().filter_map(|(at, record)| Some((record.key?, (at, false)))).gather();
        Self { here, compacts: habits.compacts, last, matched: 0, pairs: Vec::new(), first_foreign: None }
    }

    pub(super) fn add(&mut self, there: &Fingerprint) {
        if let Some((at, is_same)) = there.key.and_then(|key| self.last.get_mut(&key)) {
            *is_same = self.here[*at].content == there.content;
        }
        let may_be_gone = |at: usize| self.compacts && self.here[at].key.is_some_and(|key| self.last[&key].0 > at);
        let is_equal = |at: &usize| self.here[*at].content == there.content;
        match (self.matched..self.here.len()).find(|at| is_equal(at) || !may_be_gone(*at)).filter(is_equal) {
            Some(at) => {
                self.matched = at + 1;
                self.pairs.extend(self.first_foreign.is_none().then_some((self.here[at].offset, there.offset)));
            }
            None => self.first_foreign = self.first_foreign.or(Some(there.offset)),
        }
    }

    /// Returns the offsets here of the records to append, in order. Compaction can make a record match an older one that is
    /// equal, so the last value of each key is checked, too.
    pub(super) fn missing(&self) -> Vec<i64> {
        let is_replaced = |at, key| self.last[&key] == (at, false);
        let is_missing = |(at, record): &(usize, &Fingerprint)| {
            *at >= self.matched || record.key.is_some_and(|key| is_replaced(*at, key))
        };
        self.here.iter().enumerate().filter(is_missing).map(|(_, record)| record.offset).collect()
    }

    /// Returns the offset at the source of the first record that a consumer at offset `next` here has not read; `None` for the end.
    pub(super) fn position(&self, next: i64) -> Option<i64> {
        let unread = self.pairs.get(self.pairs.partition_point(|(here, _)| *here < next));
        unread.map(|(_, there)| *there).or(self.first_foreign)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;

    /// Reads words such as `value` or `key=value`. A `-` takes an offset, as a marker does.
    fn records(text: &str) -> Vec<Fingerprint> {
        let bytes = |text: &str| Bytes::from(text.to_owned());
        let record = |(offset, word): (i64, &str)| {
            let (key, value) = word.split_once('=').map_or((None, word), |(key, value)| (Some(key), value));
            let record = Record { offset, key: key.map(bytes), value: Some(bytes(value)), ..Record::default() };
            Fingerprint::of(&record, Habits::default())
        };
        (0..).zip(text.split_whitespace()).filter(|(_, word)| *word != "-").map(record).collect()
    }

    fn compare<'a>(here: &'a [Fingerprint], there: &[Fingerprint], compacts: bool) -> Matcher<'a> {
        let mut matcher = Matcher::new(here, Habits { compacts, ..Habits::default() });
        there.iter().for_each(|record| matcher.add(record));
        matcher
    }

    #[test]
    fn the_missing_records_and_the_position_of_a_group_are_found() {
        // Here, at the source, whether it compacts, what is missing, and where a group continues that is at offset 3 here.
        let table: [(_, _, _, &[i64], _); 7] = [
            ("a b - c d", "", false, &[0, 1, 3, 4], None),
            ("a b - c d", "a b c", false, &[4], Some(2)),
            ("a b - c d", "a x b c d", false, &[], Some(1)),
            ("a a a a", "a a", false, &[2, 3], None),
            ("k=1 j=1 k=2 i=1", "- j=1 k=2 i=1", true, &[], Some(3)),
            ("k=1 j=1 k=2", "- j=1", false, &[0, 1, 2], Some(1)),
            // This cluster has compacted `k=1 k=2 k=1`, of which the source got the first 2.
            ("- - k=1", "k=1 k=2", true, &[2], Some(1)),
        ];
        for (here, there, compacts, missing, position) in table {
            let all = records(here);
            let found = compare(&all, &records(there), compacts);
            assert_eq!((&found.missing()[..], found.position(3)), (missing, position), "{here}; {there}");
        }
    }

    #[test]
    fn each_part_of_a_record_counts_except_a_timestamp_that_the_source_sets() {
        let (some, plain) = (Some(Bytes::new()), Record::default);
        let all = [
            plain(),
            Record { key: some.clone(), ..plain() },
            Record { value: some.clone(), ..plain() },
            Record { headers: vec![(String::new(), None)], ..plain() },
            Record { headers: vec![(String::new(), some)], ..plain() },
            Record { timestamp: 1, ..plain() },
        ];
        for (sets_timestamps, count) in [(false, 6), (true, 5)] {
            let content = |record| Fingerprint::of(record, Habits { sets_timestamps, compacts: false }).content;
            assert_eq!(all.iter().map(content).collect::<std::collections::BTreeSet<_>>().len(), count);
        }
    }

    proptest! {
        #[test]
        fn whatever_the_source_has_each_key_ends_with_its_last_value(
            here in "([ab]=[12] |- ){0,8}",
            there in "([abc]=[12] |- ){0,8}",
            compacts: bool,
        ) {
            let (here, mut there) = (records(&here), records(&there));
            let missing = compare(&here, &there, compacts).missing();
            there.extend(here.iter().filter(|record| missing.contains(&record.offset)));
            let last = |all: &[Fingerprint], key| all.iter().rfind(|record| record.key == key).map(|record| record.content);
            for record in &here {
                prop_assert_eq!(last(&here, record.key), last(&there, record.key));
            }
            prop_assert_eq!(compare(&here, &there, compacts).missing(), Vec::<i64>::new());
        }
    }
}
