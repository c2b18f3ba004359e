//! What the replicas of a partition need of their logs: a follower appends what its leader has sent, and finds the
//! place where its log parts from the leader's. The high watermark comes from outside.
//!
//! | file | purpose |
//! | --- | --- |
//! | `mod` | the high watermark, refusal of waiting appends |
//! | `follower_append` | appends batches as a leader has sent them |
//! | `follower_truncation` | finds where the log of a follower parts from that of its leader, and cuts it there |
//! | `truncated_record_copies` | keeps a copy of the records that a follower removes after an unclean election |
//! | `mirror_rewind` | sets aside and removes the end of a leader's log when a mirror is reversed |
//! | `log_start` | moves the start of a follower's log; logs that are reset |
//! | `earlier_producers` | producers whose batches were deleted before a replica began |
//! | `follower_missed_tombstones` | empties a follower that has missed tombstones or markers which its leader has removed |
//! | `corrupt_replica_replacement` | sets corrupt files aside, so that a follower fetches everything again |
//! | `corruption_found_by_reads` | finds corruption of logs in use, after a read has failed |
//! | `skip_to_uploaded_end` | lets a leader that has lost records continue after those in the object store |

mod corrupt_replica_replacement;
mod corruption_found_by_reads;
mod earlier_producers;
mod follower_append;
mod follower_missed_tombstones;
mod follower_truncation;
mod log_start;
mod mirror_rewind;
mod skip_to_uploaded_end;
mod truncated_record_copies;

use crate::commit::Committer;
use crate::common::Common;
use crate::partition::Partition;
use crate::reads::Reader;
use crate::recovery::Loader;
use crate::recovery::journal_contents::JournalContents;
use crate::recovery::refused_partitions::RefusedRecords;
use crate::retention::Retention;
use crate::storage::Storage;
use crate::truncation::Truncation;
use crate::types::{ReadError, Role};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use std::cell::RefCell;
use std::rc::Rc;

/// Where the log of a follower parts from that of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diverged {
    /// The newest leader epoch that both logs may have in common; -1 if there is none.
    pub epoch: LeaderEpoch,
    /// The end of that epoch in the leader's log.
    pub end: Offset,
}

/// Returns true for a topic and partition index of which this broker has all records.
pub(crate) type IsInSync = Box<dyn Fn(&str, i32) -> bool>;

/// What leaders and followers do with their logs besides appends and reads.
pub(crate) struct Replicas {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    contents: Rc<JournalContents>,
    refused: Rc<RefusedRecords>,
    loader: Rc<Loader>,
    reader: Rc<Reader>,
    retention: Rc<Retention>,
    truncation: Rc<Truncation>,
    /// Before which offsets all replicas that may lead next have deleted the records, and the leader epoch in which
    /// that became known. Only of partitions that this broker leads.
    low_watermarks: RefCell<IdMap<(LeaderEpoch, i64)>>,
}

impl Replicas {
    #[expect(clippy::too_many_arguments, reason = "one for each part that this one calls")]
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        contents: &Rc<JournalContents>,
        refused: &Rc<RefusedRecords>,
        loader: &Rc<Loader>,
        reader: &Rc<Reader>,
        retention: &Rc<Retention>,
        truncation: &Rc<Truncation>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            contents: Rc::clone(contents),
            refused: Rc::clone(refused),
            loader: Rc::clone(loader),
            reader: Rc::clone(reader),
            retention: Rc::clone(retention),
            truncation: Rc::clone(truncation),
            low_watermarks: RefCell::default(),
        })
    }

    /// See [`crate::PartitionLog::set_high_watermark`].
    pub(crate) fn set_high_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        let Some(partition) = self.common.partitions.get_active(id) else { return };
        let (role, epoch) = {
            let spec = partition.spec.borrow();
            (spec.role, spec.leader_epoch)
        };
        if role != Role::Alone && epoch == leader_epoch {
            self.commits.replicated_to(&partition, to.0);
        }
    }

    /// See [`crate::PartitionLog::refuse_waiting`].
    pub(crate) fn refuse_waiting(&self, id: PartitionId, message: &str) {
        if let Some(partition) = self.common.partitions.get_active(id) {
            partition.with_unless_packed(|log| log.refuse_waiting(message));
        }
    }
}

/// Fails unless a log has the role, in a leader epoch, for which a change of it was begun.
type CheckRole = fn(&Partition, LeaderEpoch) -> Result<(), ReadError>;

/// Fails unless the log still follows the leader of this epoch. A task that changes a log for its leader checks it when
/// it comes to its turn: meanwhile the log may have told its end to another leader.
fn check_follows(partition: &Partition, leader_epoch: LeaderEpoch) -> Result<(), ReadError> {
    let spec = partition.spec.borrow();
    if spec.role == Role::Follower && spec.leader_epoch == leader_epoch {
        return Ok(());
    }
    Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "the log does not follow that leader"))
}
