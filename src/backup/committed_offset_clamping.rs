//! Keeps committed offsets within the restored records.
//!
//! A partial backup has older records of some partitions than `__consumer_offsets` refers to. A group that kept its offset would
//! skip the records that are written after the restore.
//!
//! ```text
//! restored records 0..100, committed offset 130    the group continues at 100
//! ```

use crate::format::Backup;
use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::groups::records::{Key, OffsetCommitValue};
use coreline_coordinators::groups::share::records::ShareKey;
use coreline_coordinators::share_state::progress::Stored;
use coreline_coordinators::share_state::snapshot::Snapshot;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, PartitionIndex};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The offsets at which the restored records of some partitions end. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    by_id: Rc<BTreeMap<PartitionId, i64>>,
    by_name: Rc<BTreeMap<(Arc<str>, i32), i64>>,
}

impl Limits {
    pub(crate) fn new(image: &ClusterImage, ends: impl IntoIterator<Item = (PartitionId, i64)>) -> Self {
        let by_id: BTreeMap<_, _> = ends.into_iter().gather();
        let named =
            |(id, end): (&PartitionId, &i64)| Some(((image.topic_by_id(id.topic)?.name.clone(), id.index.0), *end));
        Self { by_name: Rc::new(by_id.iter().filter_map(named).gather()), by_id: Rc::new(by_id) }
    }

    /// Returns the limits of the partitions that a backup could not copy.
    pub fn of(backup: &Backup, image: &ClusterImage) -> Self {
        let gaps = backup.details.iter().flat_map(|details| details.gaps.keys());
        Self::new(image, gaps.filter_map(|id| Some((*id, backup.chains.get(id)?.end))))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the new value of a record of `__consumer_offsets` that is beyond its limit.
    pub(crate) fn lower(&self, key: &[u8], value: &[u8]) -> Option<Bytes> {
        if self.is_empty() {
            return None;
        }
        match Key::decode(key).ok()?? {
            Key::OffsetCommit { topic, partition, .. } => {
                let commit = OffsetCommitValue::decode(value).ok()?;
                // The topic may have gone into the trash since, where it has another name.
                let end = *match commit.topic_id.0.is_nil() {
                    true => self.by_name.get(&(topic, partition)),
                    false => self.by_id.get(&PartitionId { topic: commit.topic_id, index: PartitionIndex(partition) }),
                }?;
                (commit.offset > end).then(|| OffsetCommitValue { offset: end, leader_epoch: -1, ..commit }.encode())
            }
            Key::Share { key: ShareKey::Progress(id), .. } => {
                let (end, stored) = (*self.by_id.get(&id)?, Stored::decode(value).ok()?);
                let mut snapshot = Snapshot::decode(&stored.snapshot).ok().filter(|snapshot| snapshot.end > end)?;
                snapshot.end = end;
                snapshot.unfinished.retain(|range| range.first < end);
                snapshot.unfinished.iter_mut().for_each(|range| range.last = range.last.min(end - 1));
                // The snapshot is the last field of the value.
                Some([&value[..value.len() - stored.snapshot.len()], &snapshot.encode()].concat().into())
            }
            _ => None,
        }
    }
}
