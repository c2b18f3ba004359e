//! Gives a new replica what its leader knows of the producers whose batches were deleted before it began. Without that,
//! it would store a batch again that a producer repeats, once it leads.
//!
//! ```text
//! leader      producer 7 wrote 280..=299, which retention has deleted     [ 300 ‥ 900 )
//! follower    begins at 300, asks for the producers, writes 300.snapshot, and only then fetches
//! ```
//! The follower asks whenever its log looks like a new one, so a crash between these steps loses nothing.

use super::check_follows;
use crate::LogStore;
use crate::partition::{Log, Partition};
use crate::reads::read::read_failed;
use crate::types::ReadError;
use bytes::Bytes;
use coreline_io::{Runtime, TaskGroup};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_pure::log::producer_state::ProducerStates;
use coreline_pure::log::segment::FileKind;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Returns true if a log has begun after offset 0, and has neither batches nor producers.
    pub fn lacks_producers(&self, id: PartitionId) -> bool {
        self.partition(id).and_then(|partition| partition.with(|log| lacks_producers(log))).unwrap_or(false)
    }

    /// Returns a snapshot of the producers for a follower whose log begins at `start`; `None` if it needs none.
    pub fn producers_before(&self, id: PartitionId, start: Offset) -> Option<Bytes> {
        let states = self.partition(id)?.with(|log| log.producers.states_at(log.ends().high_watermark.0))?;
        let earlier = states.before(start);
        (!earlier.is_empty()).then(|| earlier.encode_snapshot().into())
    }

    /// Takes over, durably, what the leader of `leader_epoch` has got from [`Self::producers_before`]. Does nothing unless
    /// the log still begins at `start` and [lacks them](Self::lacks_producers).
    ///
    /// # Errors
    /// As [`LogStore::read`]; `NOT_LEADER_OR_FOLLOWER` in another leader epoch; `CORRUPT_MESSAGE`.
    pub async fn take_over_producers(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
        snapshot: Bytes,
    ) -> Result<(), ReadError> {
        let (store, partition) = (Rc::clone(self), self.loaded(id).await?);
        // It must not end halfway, as in `truncate_to`.
        let taking = async move {
            let _turn = store.replicas.turn(id).await;
            store.load(&partition).await?;
            check_follows(&partition, leader_epoch)?;
            store.change_files(&partition, async || store.write_producers(&partition, start.0, &snapshot).await).await
        };
        self.rt.spawn(TaskGroup::Replication, "take over producers", taking).await
    }

    /// The log is held and flushed, so it has a directory, with its start in it.
    async fn write_producers(&self, partition: &Partition, start: i64, snapshot: &[u8]) -> Result<(), ReadError> {
        let damaged = || ReadError::new(ErrorCode::CorruptMessage, "the leader's snapshot of producers is damaged");
        let states = ProducerStates::decode_snapshot(snapshot).ok_or_else(damaged)?;
        if partition.with(|log| log.start() == start && lacks_producers(log)) != Some(true) {
            return Ok(());
        }
        let written =
            self.rt.write_file_atomic(&self.segment_path(partition, start, FileKind::Snapshot), snapshot).await;
        written.map_err(|error| read_failed(self.directory_failed(error)))?;
        partition.with(|log| {
            // A late answer of the leader may have brought batches meanwhile.
            log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the log takes over the producers of its leader");
            log.producers.found(states);
            log.snapshots.found(vec![start], 0);
        });
        Ok(())
    }
}

fn lacks_producers(log: &Log) -> bool {
    let is_new = 0 < log.start() && log.start() == log.end() && !log.segments[0].is_on_disk();
    is_new && log.producers.states().is_empty()
}
