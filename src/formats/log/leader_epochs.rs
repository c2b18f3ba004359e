//! Which leader epoch began at which offset: Kafka's `leader-epoch-checkpoint` (KIP-101).

use crate::ids::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;

/// The leader of `epoch` wrote the records from `start` on, up to the start of the next entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// Its first offset.
    pub start: Offset,
}

/// The epochs of one log. Invariant: both numbers grow strictly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderEpochs {
    entries: Vec<EpochStart>,
}

impl LeaderEpochs {
    /// The entries, oldest first.
    pub fn entries(&self) -> &[EpochStart] {
        &self.entries
    }

    /// The newest epoch.
    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|e| e.epoch)
    }

    /// Records that a batch of `epoch` is at `offset`. True if the epoch is new.
    #[inline]
    pub fn note(&mut self, epoch: LeaderEpoch, offset: Offset) -> bool {
        if epoch.0 < 0 || self.entries.last().is_some_and(|l| l.epoch >= epoch) {
            return false;
        }
        self.entries.retain(|e| e.start < offset);
        self.entries.push(EpochStart { epoch, start: offset });
        true
    }

    /// Removes the epochs that begin at or after `end`, where the truncated log ends. Returns true if entries changed.
    pub fn truncate_from_end(&mut self, end: Offset) -> bool {
        let before = self.entries.len();
        self.entries.retain(|e| e.start < end);
        self.entries.len() != before
    }

    /// Moves the start of the epochs to `start`, the new log start offset: removes older epochs, and lets the epoch of
    /// that offset begin there. Returns true if entries changed.
    pub fn truncate_from_start(&mut self, start: Offset) -> bool {
        let kept = self.entries.iter().rposition(|e| e.start <= start).unwrap_or(0);
        let mut changed = kept > 0;
        self.entries.drain(..kept);
        if let Some(first) = self.entries.first_mut().filter(|e| e.start < start) {
            first.start = start;
            changed = true;
        }
        changed
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let begun = self.entries.partition_point(|e| e.start <= offset);
        self.entries[..begun].last().map(|e| e.epoch)
    }

    /// The answer to OffsetForLeaderEpoch: the largest epoch at or below `epoch`, and the first offset after it.
    /// `current` is the leader's epoch. It ends at the log end, and begins there while it has no records. So a consumer
    /// that knows an epoch without records, of a leader that wrote nothing, is not told that its position was
    /// truncated.
    ///
    /// ```text
    /// entries (0 from 0) (2 from 10) (5 from 30), log end 40, current epoch 7:
    /// 1 → (0, 10)   2 → (2, 30)   5 → (5, 40)   6 → (5, 40)   7 → (7, 40)   8 → none
    /// ```
    pub fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        current: LeaderEpoch,
        log_end: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        if epoch.0 < 0 || epoch >= current {
            return (epoch == current).then_some((current, log_end));
        }
        let next = self.entries.iter().position(|e| e.epoch > epoch);
        let end = next.map_or(log_end, |i| self.entries[i].start);
        match next.unwrap_or(self.entries.len()).checked_sub(1) {
            Some(i) => Some((self.entries[i].epoch, end)),
            None => Some((epoch, end)),
        }
    }

    /// The text of the file.
    pub fn encode(&self) -> String {
        let mut out = format!("0\n{}\n", self.entries.len());
        for e in &self.entries {
            let _ = writeln!(out, "{} {}", e.epoch, e.start);
        }
        out
    }

    /// Parses the text of the file; `None` if it is damaged.
    pub fn decode(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        if lines.next()? != "0" {
            return None;
        }
        let count: usize = lines.next()?.parse().ok()?;
        let mut epochs = Self::default();
        for line in lines {
            let (epoch, start) = line.split_once(' ')?;
            let entry =
                EpochStart { epoch: LeaderEpoch(epoch.parse().ok()?), start: Offset(start.trim().parse().ok()?) };
            let grows = epochs.entries.last().is_none_or(|l| entry.epoch > l.epoch && entry.start > l.start);
            if !grows || entry.epoch.0 < 0 || entry.start.0 < 0 {
                return None;
            }
            epochs.entries.push(entry);
        }
        (epochs.entries.len() == count).then_some(epochs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sample() -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        assert!(epochs.note(LeaderEpoch(0), Offset(0)));
        assert!(!epochs.note(LeaderEpoch(0), Offset(5)));
        assert!(epochs.note(LeaderEpoch(2), Offset(10)));
        assert!(epochs.note(LeaderEpoch(5), Offset(30)));
        epochs
    }

    #[test]
    fn end_offsets_table() {
        let epochs = sample();
        let end = |current, asked| {
            let end = epochs.end_offset_for(LeaderEpoch(asked), LeaderEpoch(current), Offset(40));
            end.map(|(epoch, end)| (epoch.0, end.0))
        };
        for current in [5, 7] {
            let ends = [0, 1, 2, 4, 5].map(|asked| end(current, asked));
            assert_eq!(ends, [(0, 10), (0, 10), (2, 30), (2, 30), (5, 40)].map(Some), "current epoch {current}");
        }
        assert_eq!([end(5, 6), end(7, 6), end(7, 7), end(7, 8)], [None, Some((5, 40)), Some((7, 40)), None]);
        assert_eq!(end(7, -1), None);
        let empty = LeaderEpochs::default().end_offset_for(LeaderEpoch(2), LeaderEpoch(3), Offset(9));
        assert_eq!(empty, Some((LeaderEpoch(2), Offset(9))), "as in Kafka, the epoch that was asked for");
        assert_eq!(epochs.epoch_of(Offset(29)), Some(LeaderEpoch(2)));
    }

    #[test]
    fn truncation_table() {
        let mut epochs = sample();
        assert!(epochs.truncate_from_start(Offset(12)));
        assert_eq!(epochs.entries()[0], EpochStart { epoch: LeaderEpoch(2), start: Offset(12) });
        assert!(epochs.truncate_from_end(Offset(30)));
        assert_eq!(epochs.latest(), Some(LeaderEpoch(2)));
        assert_eq!(LeaderEpochs::decode(&epochs.encode()), Some(epochs.clone()));
        assert_eq!(epochs.encode(), "0\n1\n2 12\n");
        assert!(epochs.note(LeaderEpoch(3), Offset(12)), "an epoch that wrote nothing is replaced");
        assert_eq!(epochs.entries().len(), 1);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(text in "[0-9 \n-]{0,60}") {
            if let Some(epochs) = LeaderEpochs::decode(&text) {
                prop_assert_eq!(LeaderEpochs::decode(&epochs.encode()), Some(epochs));
            }
        }
    }
}
