//! A lock per partition for operations that remove batches from the end of its log, or all of them.

use coreline_formats::ids::PartitionId;
use coreline_io::sync::Notify;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The partitions of a shard that have a [`Turn`].
#[derive(Debug, Default)]
pub(crate) struct Turns {
    taken: RefCell<BTreeSet<PartitionId>>,
    given_back: Notify,
}

/// The right to remove batches from the end of a log, or all of them. Only one task at a time has it.
#[derive(Debug)]
#[must_use = "it ends when it is dropped"]
pub(crate) struct Turn<'a> {
    turns: &'a Turns,
    id: PartitionId,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.turns.taken.borrow_mut().remove(&self.id);
        self.turns.given_back.notify_all();
    }
}

impl Turns {
    /// Returns true while a task may remove batches of this partition.
    pub(crate) fn has_turn(&self, id: PartitionId) -> bool {
        self.taken.borrow().contains(&id)
    }

    /// Takes the turn if no other task has it.
    pub(crate) fn try_turn(&self, id: PartitionId) -> Option<Turn<'_>> {
        let is_free = self.taken.borrow_mut().insert(id);
        is_free.then(|| Turn { turns: self, id })
    }

    /// Waits until no other task removes batches of this partition.
    pub(crate) async fn turn(&self, id: PartitionId) -> Turn<'_> {
        loop {
            let given_back = self.given_back.notified();
            if let Some(turn) = self.try_turn(id) {
                return turn;
            }
            given_back.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::PartitionIndex;
    use futures_util::FutureExt;

    #[test]
    fn a_partition_has_one_turn_at_a_time() {
        let turns = Turns::default();
        let other = PartitionId { index: PartitionIndex(1), ..PartitionId::default() };
        let first = turns.turn(PartitionId::default()).now_or_never().expect("free");
        assert!(turns.turn(other).now_or_never().is_some());
        let mut second = Box::pin(turns.turn(PartitionId::default()));
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert!((&mut second).now_or_never().is_some());
    }
}
