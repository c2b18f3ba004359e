//! Moves of partitions between the shards of a node.

use super::log::PartitionLog;
use crate::LogStore;
use crate::hand_over::Withdrawn;
use crate::partition::carried_state::Handed;
use crate::types::StoreError;
use coreline_formats::ids::PartitionId;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

impl PartitionLog<'_> {
    /// Takes a partition back after its move has failed. It is loaded at its next use. Returns false if the partition
    /// had not left.
    pub fn take_back(self) -> bool {
        self.with(LogStore::take_back_departed)
    }
}

impl LogStore {
    pub(super) fn take_back_departed(&self, id: PartitionId) -> bool {
        let Some(departed) = self.common.partitions.take_departed(id) else { return false };
        // The move may have failed because the partition got other replicas. It was assigned again then: with its old
        // role, it would not wait for them.
        if self.common.partitions.get(id).is_none() {
            let spec = departed.spec.borrow().clone();
            self.assign(spec);
        }
        true
    }

    /// Hides a partition from new requests. Work in progress continues. Returns `None` if requests cannot find the
    /// partition.
    pub fn withdraw(&self, id: PartitionId) -> Option<Withdrawn> {
        self.moves.withdraw(id)
    }

    /// Makes a withdrawn partition visible to requests again.
    pub fn put_back(&self, withdrawn: Withdrawn) {
        self.moves.put_back(withdrawn);
    }

    /// Returns true if a partition was handed over to another shard, and the metadata may not say so yet. Waits for the end
    /// of a move that is under way.
    pub async fn is_handed_over(&self, id: PartitionId) -> bool {
        self.moves.is_handed_over(id).await
    }

    /// Writes all records of a withdrawn partition to its segments and removes the partition from this store. Returns
    /// the state that the other shard needs. No request for the partition may be in progress.
    ///
    /// # Errors
    /// The partition is a replica that is being truncated or repaired; it cannot be loaded, flushed or noted in the journal; the store is stopping;
    /// or a compaction waits for disk space in the middle of a swap. The partition then stays in this store.
    pub fn hand_over(self: &Rc<Self>, withdrawn: Withdrawn) -> LocalBoxFuture<'_, Result<Handed, StoreError>> {
        Box::pin(async move { self.moves.hand_over(withdrawn).await.map(|departed| departed.handed) })
    }

    /// Ends a move: drops what this shard has kept for it. If the partition is not in this store, another shard owns
    /// it.
    pub fn move_is_over(&self, id: PartitionId) {
        self.moves.move_is_over(id);
    }

    /// Notes durably that what the journal has of these partitions does not count any more, nor their states, because
    /// other shards of this node have them since startup. No shard may write to them before this returns.
    ///
    /// ```text
    /// journal of shard 0   records 0 to 9                       the node is down, and the partition gets another shard
    /// journal of shard 1                    records 5′ to 7′    the node is down again
    /// ```
    /// Without the note, records 8 and 9 would follow 7′ if the partition came back to shard 0. And if the number of
    /// shards changed, all of 5 to 9 could take the place of 5′ to 7′.
    ///
    /// # Errors
    /// The disk is full, or the store is stopping.
    pub async fn disown(self: &Rc<Self>, ids: impl IntoIterator<Item = PartitionId>) -> Result<(), StoreError> {
        self.moves.disown(&mut ids.into_iter()).await
    }

    /// Keeps the state that another shard has handed over, for the next load of the partition.
    pub fn expect(&self, id: PartitionId, handed: Handed) {
        self.moves.expect(id, handed);
    }
}
