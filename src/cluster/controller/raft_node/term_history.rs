//! The terms of the entries that a snapshot has replaced. Without them, a node could not tell whether a later snapshot
//! continues its own log, or [another history](super::lost_state_detection).
//!
//! ```text
//! record    kind 48 | version 0 | count u32 | count × (index of the first entry u64, term u64)
//! ```
//! It is the first record of a snapshot, so that it can be read without the others. It is no part of the image: a snapshot that
//! a recovery makes from an image has none, and every node accepts it.

use super::RaftNode;
use crate::controller::encoding::{DecodeError, Decoder};
use bytes::{BufMut, Bytes, BytesMut};

/// Older terms are forgotten.
const TERMS_MAX: usize = 1024;

/// The first known entry of each term, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TermHistory(Vec<(u64, u64)>);

impl TermHistory {
    pub(in crate::controller) const KIND: u8 = 48;

    pub(in crate::controller) fn encode(&self, b: &mut BytesMut) {
        b.put_u32(u32::try_from(self.0.len()).expect("the terms are limited"));
        self.0.iter().flat_map(|(index, term)| [*index, *term]).for_each(|number| b.put_u64(number));
    }

    pub(in crate::controller) fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        let count = d.count(16)?;
        (0..count).map(|_| Ok((d.u64()?, d.u64()?))).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the history in the records of a snapshot. It is empty if they have none.
    pub(super) fn of_snapshot(records: &Bytes) -> Self {
        let found = records.starts_with(&[Self::KIND, 0]).then(|| Self::decode(&mut Decoder::new(records.slice(2..))));
        found.and_then(Result::ok).unwrap_or_default()
    }

    /// Returns the term of an entry that is not after the snapshot; `None` if it is older than the history.
    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        self.0.iter().rfind(|(first, _)| *first <= index).map(|(_, term)| *term)
    }
}

impl RaftNode {
    /// Returns the terms up to the last applied entry, for the snapshot that [begins](Self::begin_snapshot) now.
    pub fn term_history(&self) -> TermHistory {
        let log = self.raw.store();
        let TermHistory(mut terms) = TermHistory::of_snapshot(&log.snapshot.records);
        let applied = log.entries.iter().take_while(|entry| entry.index <= self.applied);
        terms.push((log.snapshot.index, log.snapshot.term));
        terms.extend(applied.map(|entry| (entry.index, entry.term)));
        terms.dedup_by_key(|(_, term)| *term);
        TermHistory(terms.split_off(terms.len().saturating_sub(TERMS_MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::MetadataRecord;
    use crate::controller::records::{decode_records, encode_records};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_is_read_alone_and_among_the_records(terms in prop::collection::vec(any::<(u64, u64)>(), 0..5)) {
            let records = [MetadataRecord::Terms(TermHistory(terms.clone())), MetadataRecord::ProducerIdsAllocated { next: 1 }];
            prop_assert_eq!(TermHistory::of_snapshot(&encode_records(&records)), TermHistory(terms));
            prop_assert_eq!(TermHistory::of_snapshot(&encode_records(&records[1..])), TermHistory::default());
            prop_assert_eq!(decode_records(encode_records(&records)).expect("ours"), records);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(0..2_u8, 0..60)) {
            let _ = TermHistory::of_snapshot(&[&[TermHistory::KIND, 0], &bytes[..]].concat().into());
        }
    }
}
