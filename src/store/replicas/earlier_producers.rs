//! Gives a new replica what its leader knows of the producers whose batches were deleted before it began. Without that,
//! it would store a batch again that a producer repeats, once it leads.
//!
//! ```text
//! leader      producer 7 wrote 280..=299, which retention has deleted     [ 300 ‥ 900 )
//! follower    begins at 300, asks for the producers, writes 300.snapshot, and only then fetches
//! ```
//! The follower asks whenever its log looks like a new one, so a crash between these steps loses nothing.

use crate::partition::{Log, Partition};
use crate::replicas::{Replicas, check_follows};
use crate::types::{ReadError, read_failed};
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment::FileKind;
use coreline_io::TaskGroup;
use std::rc::Rc;

impl Replicas {
    /// See [`crate::PartitionLog::lacks_producers`].
    pub(crate) fn lacks_producers(&self, id: PartitionId) -> bool {
        self.common
            .partitions
            .get_active(id)
            .and_then(|partition| partition.with(|log| lacks_producers(log)))
            .unwrap_or(false)
    }

    /// See [`crate::PartitionLog::producers_before`].
    pub(crate) fn producers_before(&self, id: PartitionId, start: Offset) -> Option<Bytes> {
        let states =
            self.common.partitions.get_active(id)?.with(|log| log.producers.states_at(log.ends().high_watermark.0))?;
        let earlier = states.before(start);
        (!earlier.is_empty()).then(|| earlier.encode_snapshot().into())
    }

    /// See [`crate::PartitionLog::take_over_producers`].
    pub(crate) async fn take_over_producers(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
        snapshot: Bytes,
    ) -> Result<(), ReadError> {
        let (this, partition) = (Rc::clone(self), self.loader.loaded(id).await?);
        // It must not end halfway, as in `truncate_to`.
        let taking = async move {
            let _turn = this.common.turns.turn(id).await;
            this.loader.load(&partition).await?;
            check_follows(&partition, leader_epoch)?;
            this.truncation
                .change_files(&partition, async || this.write_producers(&partition, start.0, &snapshot).await)
                .await
        };
        self.common.rt.spawn(TaskGroup::Replication, "take over producers", taking).await
    }

    /// The log is held and flushed, so it has a directory, with its start in it.
    async fn write_producers(&self, partition: &Partition, start: i64, snapshot: &[u8]) -> Result<(), ReadError> {
        let damaged = || ReadError::new(ErrorCode::CorruptMessage, "the leader's producer snapshot is corrupt");
        let states = ProducerStates::decode_snapshot(snapshot).ok_or_else(damaged)?;
        if partition.with(|log| log.start() == start && lacks_producers(log)) != Some(true) {
            return Ok(());
        }
        let written = self
            .storage
            .files
            .side_files(partition)
            .write_atomic(&self.storage.files.segment_path(partition, start, FileKind::Snapshot), snapshot)
            .await;
        written.map_err(|error| read_failed(self.common.lifecycle.directory_failed(error)))?;
        partition.with(|log| {
            // A late answer of the leader may have brought batches meanwhile.
            log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the log is loading the producer state of its leader");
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
