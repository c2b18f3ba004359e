//! The records of a coordinator's partition that cannot be decoded, although their batches are intact. All replicas have them, so
//! no repair helps. Each fails the group or transactional id that its key names, until an operator discards it.
//!
//! Only the last record of a key counts, so that compaction changes nothing:
//!
//! ```text
//! billing, orders-0: 70    billing, orders-0: ???    billing, orders-0: 90
//!                          billing fails             billing is served again
//! ```

use bytes::Bytes;
use coreline_formats::ids::{Offset, ProducerId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The group or transactional id of a record; `None` if its key names none.
pub type Owner = Option<Arc<str>>;

/// A record that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) owner: Owner,
    /// Which record it is, and what is wrong with it.
    pub(crate) why: String,
}

/// Asks a coordinator to discard the unreadable records of one owner.
#[derive(Clone, Debug)]
pub struct Discard {
    /// Whose records.
    pub owner: Owner,
    /// True to only describe them.
    pub validate_only: bool,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Unreadable {
    /// By key.
    faults: BTreeMap<Bytes, Fault>,
    /// What the transactions that are open at this point of a load change if they are committed. `None` ends a fault.
    pending: BTreeMap<ProducerId, BTreeMap<Bytes, Option<Fault>>>,
}

impl Unreadable {
    /// Notes the next record of the log, with its fault if it has one.
    pub(crate) fn note(&mut self, key: &[u8], fault: Option<Fault>) {
        self.pending.values_mut().for_each(|changes| drop(changes.remove(key)));
        match fault {
            Some(fault) => self.faults.insert(Bytes::copy_from_slice(key), fault),
            None => self.faults.remove(key),
        };
    }

    /// Notes an intact batch whose records cannot be read. It stands for a record that has no owner, and a key of an unknown type:
    /// a tombstone of that key discards it. Compaction cannot pass the batch, so that tombstone stays as long.
    pub(crate) fn note_batch(&mut self, offset: Offset, why: &str) {
        let key = [&b"\xff\xff"[..], &offset.0.to_be_bytes()[..]].concat();
        self.note(&key, Some(Fault { owner: None, why: format!("the batch at offset {offset}: {why}") }));
    }

    /// Does the same as [`Self::note`] for a record of a transaction.
    pub(crate) fn note_pending(&mut self, producer: ProducerId, key: &[u8], fault: Option<Fault>) {
        if fault.is_some() || self.faults.contains_key(key) || self.pending.contains_key(&producer) {
            self.pending.entry(producer).or_default().insert(Bytes::copy_from_slice(key), fault);
        }
    }

    pub(crate) fn end_transaction(&mut self, producer: ProducerId, commit: bool) {
        for (key, fault) in self.pending.remove(&producer).filter(|_| commit).unwrap_or_default() {
            self.note(&key, fault);
        }
    }

    /// Ends a load. A transaction that is still open may be committed, so its faults count.
    pub(crate) fn loaded(&mut self) {
        let open = std::mem::take(&mut self.pending).into_values().flatten();
        self.faults.extend(open.filter_map(|(key, fault)| Some((key, fault?))));
    }

    /// Returns the number of records.
    pub fn count(&self) -> usize {
        self.faults.len()
    }

    /// Returns the owners that have failed, each with what is wrong with its records.
    pub fn by_owner(&self) -> BTreeMap<&Owner, Vec<&str>> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        self.faults.values().for_each(|fault| found.entry(&fault.owner).or_default().push(fault.why.as_str()));
        found
    }

    /// Describes the records that a request is about. Unless it only validates, forgets them, and also returns their keys.
    pub(crate) fn discard(&mut self, Discard { owner, validate_only }: &Discard) -> (Vec<String>, Vec<Bytes>) {
        let described = self.faults.values().filter(|fault| fault.owner == *owner).map(|fault| fault.why.clone());
        let described = described.collect();
        let taken = self.faults.extract_if(.., |_, fault| !*validate_only && fault.owner == *owner);
        (described, taken.map(|(key, _)| key).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_a_transaction_counts_unless_that_is_aborted() {
        let fault = |is_bad: bool| is_bad.then(|| Fault { owner: None, why: String::new() });
        // Whether the record before and that of the transaction are unreadable, how that ends, and whether a fault stays.
        for (before, inside, commit, has_failed) in [
            (false, true, Some(true), true),
            (false, true, Some(false), false),
            (false, true, None, true),
            (true, false, Some(true), false),
            (true, false, Some(false), true),
            (true, false, None, true),
        ] {
            let mut unreadable = Unreadable::default();
            unreadable.note(b"key", fault(before));
            unreadable.note_pending(ProducerId(1), b"key", fault(inside));
            if let Some(commit) = commit {
                unreadable.end_transaction(ProducerId(1), commit);
            }
            unreadable.loaded();
            assert_eq!(unreadable.by_owner().len(), usize::from(has_failed), "{before} {inside} {commit:?}");
        }
    }
}
