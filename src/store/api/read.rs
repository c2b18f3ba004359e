//! Reads and queries of offsets.

use crate::LogStore;
use crate::types::{EndOffsets, EpochEnd, OffsetFound, OffsetQuery, ProducerInfo, ReadError, ReadRequest, ReadResult};
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_io::Runtime;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Reads whole batches, starting with the one that holds `request.offset`. Does not wait for new records: the
    /// result is empty at the end of the log, and where the other replicas have not confirmed the records yet.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE`, `FENCED_LEADER_EPOCH`, `UNKNOWN_LEADER_EPOCH`, `UNKNOWN_TOPIC_OR_PARTITION`,
    /// `NOT_LEADER_OR_FOLLOWER`, `KAFKA_STORAGE_ERROR`.
    pub async fn read(self: &Rc<Self>, id: PartitionId, request: ReadRequest) -> Result<ReadResult, ReadError> {
        let result = self.reader.read_partition(id, &request).await?;
        self.activity.was_read(id, &result);
        Ok(result)
    }

    /// Returns the start and end offsets of a partition; `None` if the partition is not loaded.
    #[must_use]
    pub fn end_offsets(&self, id: PartitionId) -> Option<EndOffsets> {
        self.partitions.get_active(id)?.with(|log| log.ends())
    }

    /// Returns the start and end offsets of a partition. Loads the partition if necessary.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn load_end_offsets(self: &Rc<Self>, id: PartitionId) -> Result<EndOffsets, ReadError> {
        let partition = self.loader.loaded(id).await?;
        self.partitions.with_log(&partition, |log, _| log.ends())
    }

    /// Answers ListOffsets. Returns `None` if no record qualifies. A search by timestamp finds the exact record, also
    /// in compressed batches. For a batch whose records cannot be read, it returns the first offset and the largest
    /// timestamp.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `OFFSET_NOT_AVAILABLE` while a new leader does not know how far its predecessor's high
    /// watermark was.
    pub async fn list_offset(
        self: &Rc<Self>,
        id: PartitionId,
        query: OffsetQuery,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<OffsetFound>, ReadError> {
        self.reader.list_offset(id, query, current_leader_epoch).await
    }

    /// Answers OffsetForLeaderEpoch.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn offset_for_leader_epoch(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<EpochEnd, ReadError> {
        self.reader.offset_for_leader_epoch(id, epoch, current_leader_epoch).await
    }

    /// Returns the active idempotent producers (DescribeProducers).
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn producers(self: &Rc<Self>, id: PartitionId) -> Result<Vec<ProducerInfo>, ReadError> {
        self.reader.producers(id).await
    }

    /// Returns the size of a partition's segments in bytes (DescribeLogDirs).
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn log_size(self: &Rc<Self>, id: PartitionId) -> Result<u64, ReadError> {
        let partition = self.loader.loaded(id).await?;
        self.partitions.with_log(&partition, |log, _| log.segments.size())
    }
}
