//! Reads and queries of offsets.

use super::disk_failure_alarm::Patience;
use super::log::PartitionLog;
use crate::DiskWaits;
use crate::types::{
    EndBounds, EndOffsets, EpochEnd, OffsetFound, OffsetQuery, ProducerInfo, ReadError, ReadRequest, ReadResult,
};
use coreline_formats::ids::{LeaderEpoch, Offset};

impl PartitionLog<'_> {
    /// Reads whole batches, starting with the one that holds `request.offset`. Does not wait for new records: the
    /// result is empty at the end of the log, and where the other replicas have not confirmed the records yet.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE`, `FENCED_LEADER_EPOCH`, `UNKNOWN_LEADER_EPOCH`, `UNKNOWN_TOPIC_OR_PARTITION`,
    /// `NOT_LEADER_OR_FOLLOWER`, `KAFKA_STORAGE_ERROR`.
    pub async fn read_local(self, request: ReadRequest) -> Result<ReadResult, ReadError> {
        self.read_local_timed(request, &DiskWaits::default()).await
    }

    /// Begins to read from the disk what [`Self::read_local`] will need, so that the partitions of a fetch are read in parallel.
    /// Returns an estimate of the result's size, or `None` if its records are not in a segment only.
    pub fn prepare_read(self, request: ReadRequest) -> Option<usize> {
        let (store, alarm) = self.store()?;
        alarm.map_or(Ok(()), |alarm| alarm.check(Patience::UntilHung)).ok()?;
        store.reader.prepare(self.id, request)
    }

    /// Returns what [`Self::read_local`] would return, if that needs no wait and is no error: the reader is at the end of the
    /// log, or its records are in memory. That is true of most reads, which cost much less without a future.
    pub fn read_local_now(self, request: &ReadRequest) -> Option<ReadResult> {
        let (store, alarm) = self.store()?;
        alarm.map_or(Ok(()), |alarm| alarm.check(Patience::UntilOffline)).ok()?;
        store.reader.read_now(self.id, request).inspect(|result| store.common.activity.was_read(self.id, result))
    }

    /// As [`Self::read_local`], and adds to `waits`.
    ///
    /// # Errors
    /// As there.
    pub fn read_local_timed(
        self,
        request: ReadRequest,
        waits: &DiskWaits,
    ) -> impl Future<Output = Result<ReadResult, ReadError>> {
        self.wait(Patience::UntilHung, move |store, id| async move {
            let result = store.reader.read_partition(id, &request, waits).await?;
            store.common.activity.was_read(id, &result);
            Ok(result)
        })
    }

    /// Returns the start and end offsets of a partition; `None` if the partition is not loaded.
    #[inline]
    pub fn local_end_offsets(self) -> Option<EndOffsets> {
        self.with(|store, id| store.common.partitions.get_active(id)?.with(|log| log.ends()))
    }

    /// Returns [`ReadResult::end_bounds`] without a read; `None` also if the partition is not loaded.
    pub fn end_bounds(self) -> Option<EndBounds> {
        self.with(|store, id| store.common.partitions.get_active(id)?.with(|log| log.end_bounds()).flatten())
    }

    /// Returns an offset above all records that are acknowledged, or will be without the followers; `None` if the partition is not
    /// loaded.
    pub fn acknowledged_end(self) -> Option<i64> {
        self.with(|store, id| store.common.partitions.get_active(id)?.with(|log| log.acknowledged_end()))
    }

    /// Returns the start and end offsets of a partition. Loads the partition if necessary.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn load_local_offsets(self) -> Result<EndOffsets, ReadError> {
        self.wait(Patience::UntilHung, |store, id| async move {
            let partition = store.loader.loaded(id).await?;
            store.common.partitions.with_log(&partition, |log, _| log.ends())
        })
        .await
    }

    /// Answers ListOffsets. Returns `None` if no record qualifies. A search by timestamp finds the exact record, also
    /// in compressed batches. For a batch whose records cannot be read, it returns the first offset and the largest
    /// timestamp. The search leaves out the records before `start`.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `OFFSET_NOT_AVAILABLE` while a new leader does not know how far its predecessor's high
    /// watermark was.
    pub async fn list_local_offset(
        self,
        query: OffsetQuery,
        current_leader_epoch: Option<LeaderEpoch>,
        start: Offset,
    ) -> Result<Option<OffsetFound>, ReadError> {
        self.wait(Patience::UntilHung, |store, id| store.reader.list_offset(id, query, current_leader_epoch, start))
            .await
    }

    /// Answers OffsetForLeaderEpoch.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn local_epoch_end(
        self,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<EpochEnd, ReadError> {
        self.wait(Patience::UntilHung, |store, id| {
            store.reader.offset_for_leader_epoch(id, epoch, current_leader_epoch)
        })
        .await
    }

    /// Returns the active idempotent producers (DescribeProducers).
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn producers(self) -> Result<Vec<ProducerInfo>, ReadError> {
        self.wait(Patience::UntilHung, |store, id| store.reader.producers(id)).await
    }

    /// Returns the size of a partition's segments in bytes (DescribeLogDirs).
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn size(self) -> Result<u64, ReadError> {
        self.wait(Patience::UntilHung, |store, id| async move {
            let partition = store.loader.loaded(id).await?;
            store.common.partitions.with_log(&partition, |log, _| log.segments.size())
        })
        .await
    }
}
