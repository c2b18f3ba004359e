//! Kafka's `.txnindex`: the aborted transactions of a segment, and the search for those in a range of offsets.
//!
//! ```text
//! entry, 34 bytes   version i16 = 0 | producer id i64 | first offset i64 | last offset i64 | last stable offset i64
//! ```
//! An entry is in the segment that holds the marker (its last offset); entries are in the order of the markers. The
//! last stable offset is that of the partition after the marker was written. A reader whose range ends at or before it
//! needs no later entries, because every transaction that ends later also begins at or after that offset.

use crate::cold::Gather;
use crate::ids::{Offset, ProducerId};
use crate::log::checked_lines::{checked, with_checksum};
use bytes::{Buf, BufMut};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Write;

/// Bytes of one entry.
pub const ENTRY_LEN: usize = 2 + 4 * 8;
const VERSION: i16 = 0;

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortedTxn {
    /// The producer.
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub last_offset: Offset,
    /// First offset of the oldest transaction still open when the marker was written, or the offset after the marker.
    pub last_stable_offset: Offset,
}

impl AbortedTxn {
    /// Appends the encoded entry to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i16(VERSION);
        out.put_i64(self.producer_id.0);
        out.put_i64(self.first_offset.0);
        out.put_i64(self.last_offset.0);
        out.put_i64(self.last_stable_offset.0);
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.len() < ENTRY_LEN || bytes.get_i16() != VERSION {
            return None;
        }
        let entry = Self {
            producer_id: ProducerId(bytes.get_i64()),
            first_offset: Offset(bytes.get_i64()),
            last_offset: Offset(bytes.get_i64()),
            last_stable_offset: Offset(bytes.get_i64()),
        };
        // The next open transaction may have begun before this one, so the last stable offset has no lower bound but 0.
        let sound = entry.producer_id.0 >= 0
            && 0 <= entry.first_offset.0
            && entry.first_offset < entry.last_offset
            && 0 <= entry.last_stable_offset.0
            && entry.last_stable_offset.0 <= entry.last_offset.0.checked_add(1)?;
        sound.then_some(entry)
    }
}

/// Encodes a file.
pub fn encode(entries: &[AbortedTxn]) -> Vec<u8> {
    let mut out = Vec::with_capacity(entries.len() * ENTRY_LEN);
    entries.iter().for_each(|entry| entry.encode(&mut out));
    out
}

/// The entries of the file of the segment at `base`, up to the first invalid one: another version, descending offsets,
/// a marker before the segment, a torn end. The flag is true if the whole file is valid.
pub fn decode(bytes: &[u8], base: Offset) -> (Vec<AbortedTxn>, bool) {
    let mut entries: Vec<AbortedTxn> = Vec::with_capacity(bytes.len() / ENTRY_LEN);
    for chunk in bytes.as_chunks::<ENTRY_LEN>().0 {
        let after =
            |e: &AbortedTxn| e.last_offset >= base && entries.last().is_none_or(|l| l.last_offset < e.last_offset);
        match AbortedTxn::decode(chunk).filter(after) {
            Some(entry) => entries.push(entry),
            None => return (entries, false),
        }
    }
    let whole = bytes.len().is_multiple_of(ENTRY_LEN);
    (entries, whole)
}

/// Returns a file of Kafka without the entries of transactions that have no records. Kafka before 2.8 writes them: the
/// marker is their first offset, too. No reader needs them, and [`decode`] takes them for damage.
pub fn without_empty(file: &[u8]) -> Vec<u8> {
    let is_empty = |entry: &[u8]| {
        // Zeros up to the end are what a power loss leaves of entries that are needed.
        entry.len() == ENTRY_LEN && entry[10..18] == entry[18..26] && entry[18..] != [0; 16]
    };
    file.chunks(ENTRY_LEN).filter(|entry| !is_empty(entry)).collect::<Vec<_>>().concat()
}

/// Entry count and CRC-32C of a `.txnindex` file, stored in another file. Kafka has no such check and cannot notice
/// that a file lost whole entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileNote {
    entries: u32,
    crc: u32,
}

impl FileNote {
    /// The note for `bytes`, which must be whole entries.
    pub fn of(bytes: &[u8]) -> Self {
        Self { entries: (bytes.len() / ENTRY_LEN) as u32, crc: crc32c::crc32c(bytes) }
    }

    /// Number of entries in the file.
    pub fn entries(self) -> usize {
        self.entries as usize
    }

    /// True if the file begins with the noted entries. Entries may have been added since: they are written before the
    /// note.
    pub fn fits(self, bytes: &[u8]) -> bool {
        let len = self.entries().checked_mul(ENTRY_LEN);
        len.and_then(|len| bytes.get(..len)).is_some_and(|noted| crc32c::crc32c(noted) == self.crc)
    }
}

/// The text of `transaction-index-checkpoint`: version, count, and a line `base offset[ entries CRC-32C]` for each
/// segment with a transaction index.
pub fn encode_notes(notes: &BTreeMap<i64, Option<FileNote>>) -> String {
    let mut text = format!("1\n{}\n", notes.len());
    for (base, note) in notes {
        let _ = match note {
            Some(note) => writeln!(text, "{base} {} {}", note.entries, note.crc),
            None => writeln!(text, "{base}"),
        };
    }
    with_checksum(text)
}

/// Parses that text; `None` if it is corrupt. Earlier releases wrote no checksum, and 0.1.0 only the base offsets.
pub fn decode_notes(text: &str) -> Option<BTreeMap<i64, Option<FileNote>>> {
    let line = |line: &&str| match line.split(' ').collect::<Vec<_>>()[..] {
        [base] => Some((base.parse::<i64>().ok()?, None)),
        [base, entries, crc] => {
            Some((base.parse().ok()?, Some(FileNote { entries: entries.parse().ok()?, crc: crc.parse().ok()? })))
        }
        _ => None,
    };
    let lines = checked(text)?;
    let ["0" | "1", count, notes @ ..] = &lines[..] else { return None };
    notes.iter().map(|note| line(note).ok_or(())).try_gather().ok().filter(|_| count.parse() == Ok(notes.len()))
}

/// Random access to the entries of an index.
pub trait EntryList {
    /// Number of entries.
    fn count(&self) -> usize;
    /// The entry at index `at`; `None` if its bytes are invalid.
    fn entry(&self, at: usize) -> Option<AbortedTxn>;
}

impl EntryList for [AbortedTxn] {
    fn count(&self) -> usize {
        self.len()
    }

    fn entry(&self, at: usize) -> Option<AbortedTxn> {
        self.get(at).copied()
    }
}

/// The bytes of a file that [`decode`] found valid.
#[derive(Clone, Copy, Debug)]
pub struct Entries<'a>(pub &'a [u8]);

impl EntryList for Entries<'_> {
    fn count(&self) -> usize {
        self.0.len() / ENTRY_LEN
    }

    fn entry(&self, at: usize) -> Option<AbortedTxn> {
        AbortedTxn::decode(self.0.get(at * ENTRY_LEN..)?)
    }
}

/// Appends to `found` the entries that overlap `from..to`. True if no later segment can hold another one.
///
/// ```text
///   first      last        the reader's range is from..to
/// ───[──────────]────────  overlaps if last ≥ from and first < to
/// ```
pub fn collect(entries: &(impl EntryList + ?Sized), from: Offset, to: Offset, found: &mut Vec<AbortedTxn>) -> bool {
    let (mut low, mut high) = (0, entries.count());
    while low < high {
        let middle = low + (high - low) / 2;
        if entries.entry(middle).is_some_and(|e| e.last_offset < from) { low = middle + 1 } else { high = middle }
    }
    for entry in (low..entries.count()).map_while(|at| entries.entry(at)) {
        if entry.first_offset < to {
            found.push(entry);
        }
        if entry.last_stable_offset >= to {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(producer: i64, first: i64, last: i64, stable: i64) -> AbortedTxn {
        AbortedTxn {
            producer_id: ProducerId(producer),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(stable),
        }
    }

    #[test]
    fn entries_are_kafkas() {
        let bytes = encode(&[entry(1, 2, 3, 4)]);
        assert_eq!(bytes.len(), 34);
        assert_eq!(bytes[..2], [0, 0]);
        assert_eq!(bytes.chunks(8).map(<[u8]>::len).sum::<usize>(), ENTRY_LEN);
        assert_eq!(bytes[2..10], 1_i64.to_be_bytes());
        assert_eq!(bytes[10..18], 2_i64.to_be_bytes());
        assert_eq!(bytes[18..26], 3_i64.to_be_bytes());
        assert_eq!(bytes[26..34], 4_i64.to_be_bytes());
    }

    #[test]
    fn an_invalid_entry_ends_the_file() {
        let good = entry(1, 10, 20, 21);
        let cases = [
            (entry(1, 10, 20, 21), "the same marker again"),
            (entry(-1, 21, 25, 26), "no producer"),
            (entry(2, 25, 25, 26), "a marker without data"),
            (entry(2, 21, 25, 27), "a stable offset behind the marker"),
            (entry(2, -1, 25, 26), "before the log"),
        ];
        for (bad, why) in cases {
            assert_eq!(decode(&encode(&[good, bad]), Offset(0)), (vec![good], false), "{why}");
        }
        assert_eq!(decode(&encode(&[good]), Offset(21)), (vec![], false), "a marker of another segment");
        assert_eq!(decode(&encode(&[good]), Offset(15)), (vec![good], true), "begun in the segment before");
        assert_eq!(decode(&encode(&[good])[..33], Offset(0)), (vec![], false));
        let mut version = encode(&[good]);
        version[1] = 1;
        assert_eq!(decode(&version, Offset(0)), (vec![], false));
    }

    #[test]
    fn only_whole_entries_of_empty_transactions_are_left_out() {
        let (good, later, empty) = (entry(1, 10, 20, 21), entry(1, 30, 40, 41), entry(2, 25, 25, 26));
        let first_in_the_log = entry(2, 0, 0, 1);
        assert_eq!(without_empty(&encode(&[first_in_the_log, good, empty, later, empty])), encode(&[good, later]));
        let torn = encode(&[good, empty])[..2 * ENTRY_LEN - 1].to_vec();
        let with_zeros = encode(&[good, entry(2, 0, 0, 0)]);
        for damaged in [torn, with_zeros, [encode(&[good]), vec![0; 40]].concat()] {
            assert_eq!(without_empty(&damaged), damaged);
        }
    }

    #[test]
    fn a_search_finds_overlapping_transactions() {
        let entries = [entry(1, 0, 10, 5), entry(2, 5, 12, 13), entry(3, 20, 30, 31)];
        let ask = |from, to| {
            let mut found = Vec::new();
            let complete = collect(&entries[..], Offset(from), Offset(to), &mut found);
            let mut again = Vec::new();
            assert_eq!(collect(&Entries(&encode(&entries)), Offset(from), Offset(to), &mut again), complete);
            assert_eq!(again, found);
            (found.iter().map(|e| e.producer_id.0).collect::<Vec<_>>(), complete)
        };
        assert_eq!(ask(0, 5), (vec![1], true), "the second begins where the range ends");
        assert_eq!(ask(0, 6), (vec![1, 2], true));
        assert_eq!(ask(10, 11), (vec![1, 2], true), "the marker itself");
        assert_eq!(ask(11, 13), (vec![2], true));
        assert_eq!(ask(13, 14), (vec![], true), "all that ends later begins later");
        assert_eq!(ask(13, 40), (vec![3], false), "a later segment may hold more");
    }

    #[test]
    fn a_file_that_lost_entries_does_not_fit_its_note() {
        let entries = [entry(1, 0, 10, 5), entry(2, 5, 12, 13), entry(3, 20, 30, 31)];
        let note = FileNote::of(&encode(&entries[..2]));
        assert!(note.fits(&encode(&entries[..2])));
        assert!(note.fits(&encode(&entries)), "it grew since");
        assert!(!note.fits(&encode(&entries[..1])), "short by a whole entry");
        assert!(!note.fits(&encode(&[entries[0], entry(2, 6, 12, 13)])), "a number that could be right");
        let notes = BTreeMap::from([(0, Some(note)), (7, None), (100, Some(FileNote::of(&[])))]);
        assert_eq!(decode_notes(&encode_notes(&notes)).as_ref(), Some(&notes));
        assert_eq!(decode_notes("0\n2\n5\n9\n"), Some(BTreeMap::from([(5, None), (9, None)])));
        for text in crate::log::checked_lines::corruptions(&encode_notes(&notes)) {
            assert!(decode_notes(&text).is_none_or(|found| found == notes), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_checkpoint_text_does_not_panic(text in "[0-9 \\n-]{0,80}|.{0,80}", bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let notes = decode_notes(&text).unwrap_or_default();
            prop_assert_eq!(decode_notes(&encode_notes(&notes)), Some(notes.clone()));
            for note in notes.values().flatten() {
                prop_assert!(!note.fits(&bytes) || note.entries() * ENTRY_LEN <= bytes.len());
            }
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), base in any::<i64>()) {
            let (entries, whole) = decode(&bytes, Offset(base));
            prop_assert_eq!(&encode(&entries)[..], &bytes[..entries.len() * ENTRY_LEN]);
            prop_assert!(!whole || entries.len() * ENTRY_LEN == bytes.len());
        }
    }
}
