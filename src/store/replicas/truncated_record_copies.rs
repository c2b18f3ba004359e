//! Keeps a copy of the records that are removed after an unclean election, or when a mirror is reversed.
//!
//! ```text
//! orders-3.<32 hex digits>-truncated/00000000000000000100.log     whole batches, as in a segment
//! ```
//! The broker never reads or removes such a directory. Its name follows from the leader epoch and the offsets of the copy. So an
//! attempt that is repeated after a failure replaces the files of the earlier one, unless that has begun to truncate the log.

use crate::DiskWaits;
use crate::partition::Partition;
use crate::replicas::{CheckRole, Replicas};
use crate::types::{Isolation, ReadError, ReadRequest, Role, read_failed};
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::protocol::topic_name::{TRUNCATED_SUFFIX, directory_aside};
use std::path::PathBuf;
use std::rc::Rc;

/// The size of one file, unless a single batch is larger. A file is in memory while it is written.
const FILE_BYTES: usize = 4 << 20;

/// A durable copy of the end of a log.
#[derive(Debug)]
pub(super) struct SetAside {
    pub(super) directory: PathBuf,
    pub(super) records: u64,
    /// The offset after the last batch that was copied.
    pub(super) end: Offset,
}

impl Replicas {
    /// Copies the batches from `from` on. The caller has the turn of the partition, which must keep its role in
    /// `leader_epoch`. Fails if a batch cannot be read.
    pub(super) async fn copy_aside(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        leader_epoch: LeaderEpoch,
        from: Offset,
        check_role: CheckRole,
    ) -> Result<SetAside, ReadError> {
        let (id, data_dir) = (partition.id, &self.common.options.data_dir);
        let end = self.common.partitions.with_log(partition, |log, _| log.end())?;
        let records = u128::from(end.abs_diff(from.0) as u32);
        let truncation =
            records << 96 | u128::from(leader_epoch.0.unsigned_abs()) << 64 | u128::from(from.0.unsigned_abs());
        let topic = partition.spec.borrow().topic.clone();
        let name = directory_aside(&topic, id.index.0, id.topic.0.as_u128() ^ truncation, TRUNCATED_SUFFIX);
        let mut aside = SetAside { directory: data_dir.join(name), records: 0, end: from };
        let (bytes, free) =
            (self.reader.bytes_from(id, from), self.common.rt.free_bytes(data_dir).await.map_err(read_failed)?);
        let earlier = self.common.rt.list_dir(&aside.directory).await.unwrap_or_default();
        let bytes = bytes.saturating_sub(earlier.iter().map(|file| file.len).sum());
        // A part stays free: on a full disk, all partitions would refuse writes.
        if free / 5 * 4 < bytes {
            let message = format!(
                "{bytes} bytes of committed records must be set aside, and {} has {free} bytes free: free some space",
                data_dir.display()
            );
            return Err(ReadError::new(ErrorCode::KafkaStorageError, message));
        }
        check_role(partition, leader_epoch)?;
        self.common.rt.create_dir_all(&aside.directory).await.map_err(read_failed)?;
        self.common.rt.sync_dir(data_dir).await.map_err(|e| read_failed(self.common.lifecycle.sync_failed(e)))?;
        loop {
            let offset = aside.end;
            check_role(partition, leader_epoch)?;
            if !self.common.lifecycle.is_open() {
                return Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "the broker is shutting down"));
            }
            let (isolation, current_leader_epoch) = (Isolation::Replica, None);
            let request =
                ReadRequest { offset, max_bytes: FILE_BYTES, at_least_one: true, isolation, current_leader_epoch };
            let file = match self.reader.read_partition(id, &request, &DiskWaits::default()).await {
                Ok(read) => Bytes::from(read.records.concat()),
                Err(error) if matches!(error.code, ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage) => {
                    // A corrupt follower would never get in sync. Its repair keeps all files.
                    let is_follower = partition.spec.borrow().role == Role::Follower;
                    if is_follower {
                        // Each further copy takes another unclean election, so a failing disk is not filled with them.
                        self.storage.damage.allow_another_replacement(id);
                        if self.find_damage_in_use(|failed, _| failed == id).await.is_some() {
                            self.storage.damage.found_damage(id);
                        }
                    }
                    let message = format!(
                        "the records from offset {offset} on cannot be read, and so cannot be set aside: {error}"
                    );
                    return Err(ReadError::new(ErrorCode::KafkaStorageError, message));
                }
                Err(error) => return Err(error),
            };
            let headers: Vec<_> = batch::batches(&file).map_while(Result::ok).map(|(header, _)| header).collect();
            let Some((first, last)) = headers.first().zip(headers.last()) else { return Ok(aside) };
            let path = aside.directory.join(file_name(first.base_offset.0, FileKind::Log));
            self.common
                .rt
                .write_large_file_atomic(&path, file)
                .await
                .map_err(|e| read_failed(self.common.lifecycle.partition_file_failed(e)))?;
            aside.records += headers.iter().map(|header| u64::from(header.record_count.unsigned_abs())).sum::<u64>();
            aside.end = last.next_offset();
        }
    }
}
