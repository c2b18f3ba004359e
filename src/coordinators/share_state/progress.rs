//! What the group coordinator stores about the share-partitions of one group: a [`Snapshot`] of each, and who may replace it.
//!
//! The core that serves a share-partition first *claims* it, and gets the snapshot and a new owner epoch. Only writes with
//! the newest owner epoch are stored. So whatever an earlier owner has confirmed to a consumer is in the snapshot that its
//! successor gets, whether that runs on another broker or on another core of the same one.
//!
//! ```text
//! broker 1: Claim(leader epoch 4) → owner 7   Write(7, #1) ok                                    Write(7, #2) fenced
//! broker 2:                                                   Claim(leader epoch 5) → owner 8, #1
//! ```
//!
//! Each share-partition is one record of `__consumer_offsets`, so the state is deleted together with its group.
//!
//! ```text
//! key    type int16 = 10000, group string, topic uuid, partition int32
//! value  version int16 = 0, leader epoch int32, owner epoch int64, sequence int64, snapshot (absent before the first write)
//! ```
//!
//! The sequence -1 marks a start offset that a mirror has copied. A claim or a reset sets it to 0, in every release.

use super::snapshot::Snapshot;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::wire::{DecodeError, Reader};
use std::collections::BTreeMap;

/// The type of the records. Kafka counts its own from 0, and skips those that it does not know.
pub(crate) const RECORD_TYPE: i16 = 10_000;
/// The [sequence](Stored::sequence) of a copy, which has no owner.
const COPIED: i64 = -1;

/// A request about the share-partitions of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProgressRequest {
    /// Makes the sender the owner of a share-partition.
    Claim {
        /// The partition.
        partition: PartitionId,
        /// The epoch in which the sender leads it.
        leader_epoch: i32,
    },
    /// Replaces the snapshot. One that has not changed is not written again, so this also tells who the owner is.
    Write {
        /// The partition.
        partition: PartitionId,
        /// The epoch that the sender's claim has returned.
        owner_epoch: i64,
        /// Increases with each write of the owner. A request that was delayed must not replace a later one.
        sequence: i64,
        /// An encoded [`Snapshot`].
        snapshot: Bytes,
    },
    /// Sets start offsets, and ends the ownership of these share-partitions. The group must be empty.
    Reset {
        /// The start offsets.
        starts: Vec<(PartitionId, i64)>,
        /// True if they are [marked as copies](Stored::is_copy).
        are_copies: bool,
    },
    /// Asks for all share-partitions.
    List,
}

/// What is stored about one share-partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The highest leader epoch of a claim.
    pub leader_epoch: i32,
    /// Increases with each claim and reset.
    pub owner_epoch: i64,
    /// The sequence number of the owner's last write.
    pub sequence: i64,
    /// An encoded [`Snapshot`]; empty until the first owner has chosen the start offset.
    pub snapshot: Bytes,
}

impl Stored {
    /// Returns true if a mirror has set the start offset, and nothing has claimed or reset the share-partition since.
    pub const fn is_copy(&self) -> bool {
        self.sequence == COPIED
    }

    /// Returns the value of its record.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(22 + self.snapshot.len());
        buf.put_i16(0);
        buf.put_i32(self.leader_epoch);
        buf.put_i64(self.owner_epoch);
        buf.put_i64(self.sequence);
        buf.put_slice(&self.snapshot);
        buf.freeze()
    }

    /// Decodes the value of a record.
    ///
    /// # Errors
    /// An unknown version, or invalid bytes.
    pub fn decode(value: &[u8]) -> Result<Self, DecodeError> {
        let r = &mut Reader::new(value);
        let version = r.i16("version")?;
        if version != 0 {
            return Err(DecodeError::Codec(format!(
                "the state of a share-partition has version {version}, expected 0"
            )));
        }
        let (leader_epoch, owner_epoch, sequence) = (r.i32("leader epoch")?, r.i64("owner epoch")?, r.i64("sequence")?);
        let snapshot = &value[r.position()..];
        if !snapshot.is_empty() {
            Snapshot::decode(snapshot)?;
        }
        Ok(Self { leader_epoch, owner_epoch, sequence, snapshot: Bytes::copy_from_slice(snapshot) })
    }

    /// Fences the owner. The clock makes the epoch differ from those of a deleted group with the same id.
    fn next_owner(&mut self, wall_ms: i64) {
        self.owner_epoch = self.owner_epoch.saturating_add(1).max(wall_ms.saturating_mul(1000));
        self.sequence = 0;
    }
}

/// The share-partitions that a request is about: one for `Claim`, all for `List`, and otherwise none.
pub type ProgressResponse = Vec<(PartitionId, Stored)>;

/// What a request must know about the group and the cluster.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    /// The wall clock.
    pub wall_ms: i64,
    /// True if the group has no members, or none that can have read the partitions of the request.
    pub is_empty: bool,
    /// The size in bytes of the largest value that the log takes in a record of this group.
    pub value_bytes_max: usize,
    /// Returns true if the partition is in the coordinator's metadata.
    pub exists: &'a dyn Fn(PartitionId) -> bool,
}

impl std::fmt::Debug for Surroundings<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Surroundings").field("is_empty", &self.is_empty).finish_non_exhaustive()
    }
}

/// The stored share-partitions of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupProgress(BTreeMap<PartitionId, Stored>);

impl GroupProgress {
    /// Applies a record of the log; `None` is a tombstone.
    ///
    /// # Errors
    /// The value cannot be decoded.
    pub(crate) fn replay(&mut self, partition: PartitionId, value: Option<&[u8]>) -> Result<(), DecodeError> {
        match value {
            Some(value) => self.0.insert(partition, Stored::decode(value)?),
            None => self.0.remove(&partition),
        };
        Ok(())
    }

    /// Returns the partitions that have a record.
    pub(crate) fn partitions(&self) -> impl ExactSizeIterator<Item = PartitionId> {
        self.0.keys().copied()
    }

    /// Returns the encoded snapshot of each.
    pub(crate) fn snapshots(&self) -> impl Iterator<Item = (PartitionId, Bytes)> {
        self.0.iter().map(|(id, stored)| (*id, stored.snapshot.clone()))
    }

    /// Removes the share-partitions of the topics that `select` chooses, and returns them. Each needs a tombstone.
    pub(crate) fn remove_topics(&mut self, select: impl Fn(TopicId) -> bool) -> Vec<PartitionId> {
        let removed: Vec<PartitionId> = self.partitions().filter(|id| select(id.topic)).collect();
        removed.iter().for_each(|id| drop(self.0.remove(id)));
        removed
    }

    /// Lets a share-partition without a start offset begin at offset 0. Returns the value of the record to write, if any.
    pub(crate) fn begin_at_zero(&mut self, partition: PartitionId, wall_ms: i64) -> Option<Bytes> {
        let stored = Some(self.0.entry(partition).or_default()).filter(|stored| stored.snapshot.is_empty())?;
        stored.next_owner(wall_ms);
        stored.snapshot = Snapshot::at(0).encode();
        Some(stored.encode())
    }

    /// Handles a request, and adds the values of the records to write to `records`. Each may go into a batch of its own.
    ///
    /// # Errors
    /// Nothing has changed then. `FENCED_LEADER_EPOCH` and `FENCED_STATE_EPOCH` mean that the sender is not the owner.
    pub(crate) fn handle(
        &mut self,
        around: Surroundings<'_>,
        request: ProgressRequest,
        records: &mut Vec<(PartitionId, Bytes)>,
    ) -> Result<ProgressResponse, CommandError> {
        let refuse = |code: ErrorCode| Err(CommandError::new(code, code.text()));
        match request {
            ProgressRequest::Claim { partition, leader_epoch } => {
                if !(around.exists)(partition) {
                    return refuse(ErrorCode::UnknownTopicOrPartition);
                }
                let stored = self.0.entry(partition).or_default();
                if leader_epoch < stored.leader_epoch {
                    return refuse(ErrorCode::FencedLeaderEpoch);
                }
                stored.leader_epoch = leader_epoch;
                stored.next_owner(around.wall_ms);
                records.push((partition, stored.encode()));
                Ok(vec![(partition, stored.clone())])
            }
            ProgressRequest::Write { partition, owner_epoch, sequence, snapshot } => {
                let is_newest = |stored: &&mut Stored| stored.owner_epoch == owner_epoch && stored.sequence <= sequence;
                let Some(stored) = self.0.get_mut(&partition).filter(is_newest) else {
                    return refuse(ErrorCode::FencedStateEpoch);
                };
                if stored.snapshot == snapshot {
                    stored.sequence = sequence;
                    return Ok(Vec::new());
                }
                Snapshot::decode(&snapshot).map_err(|e| CommandError::new(ErrorCode::InvalidRequest, e.to_string()))?;
                // A copy, so that the buffer of the request is freed.
                let changed = Stored { sequence, snapshot: Bytes::copy_from_slice(&snapshot), ..*stored };
                let value = changed.encode();
                if value.len() > around.value_bytes_max {
                    let message =
                        format!("a state of {} bytes exceeds max.message.bytes of __consumer_offsets", value.len());
                    return Err(CommandError::new(ErrorCode::MessageTooLarge, message));
                }
                *stored = changed;
                records.push((partition, value));
                Ok(Vec::new())
            }
            ProgressRequest::Reset { .. } if !around.is_empty => {
                Err(CommandError::new(ErrorCode::NonEmptyGroup, "The group is not empty."))
            }
            ProgressRequest::Reset { starts, are_copies } => {
                for (partition, offset) in starts.into_iter().filter(|(id, _)| (around.exists)(*id)) {
                    let stored = self.0.entry(partition).or_default();
                    stored.next_owner(around.wall_ms);
                    if are_copies {
                        stored.sequence = COPIED;
                    }
                    // The letters stay in their topic, and must not be redriven once more.
                    let redriven = Snapshot::decode(&stored.snapshot).unwrap_or_default().redriven;
                    let snapshot = Snapshot { redriven, ..Snapshot::at(offset) };
                    // As in Kafka, -1 lets `share.auto.offset.reset` choose.
                    stored.snapshot = if offset < 0 { Bytes::new() } else { snapshot.encode() };
                    records.push((partition, stored.encode()));
                }
                Ok(Vec::new())
            }
            ProgressRequest::List => Ok(self.0.iter().map(|(id, stored)| (*id, stored.clone())).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Handles a request, and checks that its records lead to the same snapshots and owners.
    fn ask(progress: &mut GroupProgress, is_empty: bool, request: ProgressRequest) -> Result<Stored, ErrorCode> {
        let (mut replayed, mut records) = (progress.clone(), Vec::new());
        let around = Surroundings { wall_ms: 5, is_empty, value_bytes_max: 100, exists: &|_| true };
        let result = progress.handle(around, request, &mut records);
        records.iter().for_each(|(id, value)| replayed.replay(*id, Some(value)).expect("decodes"));
        assert_eq!(replayed, *progress);
        result.map(|mut found| found.pop().unwrap_or_default().1).map_err(|error| error.code)
    }

    fn claim(leader_epoch: i32) -> ProgressRequest {
        ProgressRequest::Claim { partition: PartitionId::default(), leader_epoch }
    }

    fn write(owner: &Stored, sequence: i64, end: i64) -> ProgressRequest {
        let (partition, snapshot) = (PartitionId::default(), Snapshot::at(end).encode());
        ProgressRequest::Write { partition, owner_epoch: owner.owner_epoch, sequence, snapshot }
    }

    #[test]
    fn only_the_newest_write_of_the_newest_owner_is_stored() {
        let progress = &mut GroupProgress::default();
        let first = ask(progress, false, claim(4)).expect("is free");
        assert!(first.snapshot.is_empty());
        assert!(ask(progress, false, write(&first, 2, 20)).is_ok());
        assert_eq!(ask(progress, false, write(&first, 1, 10)), Err(ErrorCode::FencedStateEpoch));
        assert_eq!(ask(progress, false, claim(3)), Err(ErrorCode::FencedLeaderEpoch));
        // Another core of the same broker.
        let second = ask(progress, false, claim(4)).expect("the epoch is the same");
        assert_eq!(Snapshot::decode(&second.snapshot), Ok(Snapshot::at(20)));
        assert_eq!(ask(progress, false, write(&first, 3, 30)), Err(ErrorCode::FencedStateEpoch));
        assert!(ask(progress, false, write(&second, 1, 25)).is_ok());
    }

    #[test]
    fn a_copy_is_marked_until_a_claim_or_a_reset() {
        let reset = |are_copies| ProgressRequest::Reset { starts: vec![(PartitionId::default(), 7)], are_copies };
        let progress = &mut GroupProgress::default();
        for (request, is_copy) in [(reset(true), true), (claim(0), false), (reset(true), true), (reset(false), false)] {
            assert!(ask(progress, true, request).is_ok());
            assert_eq!(ask(progress, true, ProgressRequest::List).map(|stored| stored.is_copy()), Ok(is_copy));
        }
    }

    #[test]
    fn a_reset_needs_an_empty_group_and_fences_the_owner() {
        let progress = &mut GroupProgress::default();
        let owner = ask(progress, false, claim(0)).expect("is free");
        let reset = || ProgressRequest::Reset { starts: vec![(PartitionId::default(), 7)], are_copies: false };
        assert_eq!(ask(progress, false, reset()), Err(ErrorCode::NonEmptyGroup));
        assert!(ask(progress, true, reset()).is_ok());
        assert_eq!(ask(progress, false, write(&owner, 1, 7)), Err(ErrorCode::FencedStateEpoch));
        assert_eq!(ask(progress, false, claim(0)).expect("is free").snapshot, Snapshot::at(7).encode());
        assert_eq!(progress.remove_topics(|_| true), [PartitionId::default()]);
        assert_eq!(ask(progress, false, write(&owner, 2, 9)), Err(ErrorCode::FencedStateEpoch));
    }
}
