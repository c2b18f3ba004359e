//! Loads a log from its [state checkpoint](crate::checkpoints::states), without reading its directory.
//!
//! Only the length of its newest segment is looked up. The next flush continues that file, and once the log takes appends it is
//! too late to refuse the partition.

use crate::partition::{Log, Partition};
use crate::recovery::Loader;
use crate::recovery::load::OnDisk;
use crate::types::Role;
use bytes::Bytes;
use coreline_formats::log::partition_state::PartitionState;
use coreline_formats::log::segment::FileKind;
use coreline_io::DirContents;
use std::rc::Rc;

impl Loader {
    /// Returns the log according to its state. `None` if there is no state, if its newest segment is missing or truncated,
    /// or if the journal does not continue where the state ends. A state can be used only once.
    pub(super) async fn log_from_checkpoint(self: &Rc<Self>, partition: &Partition) -> Option<OnDisk> {
        let (to, bytes) = self.storage.states.take(partition.id)?;
        let known = self.log_of_state(partition, to, &bytes).await;
        if known.is_none() {
            // The state still proves how far the segments must reach.
            self.contents.was_flushed(partition.id, to);
        }
        known
    }

    /// See [`Self::log_from_checkpoint`]. The encoded state describes the log up to offset `to`.
    async fn log_of_state(self: &Rc<Self>, partition: &Partition, to: i64, bytes: &Bytes) -> Option<OnDisk> {
        let is_compacted = partition.spec.borrow().config.compacted;
        let state = PartitionState::decode(bytes).filter(|_| !is_compacted)?;
        let newest = self.storage.files.segment_path(partition, state.mark.base, FileKind::Log);
        // The load that reads the directory meets any error again, and reports it.
        if self.storage.files.len_together(newest).await.ok()?.ok()? < u64::from(state.mark.position) {
            return None;
        }
        let start = state.log_start;
        if self.contents.with(partition.id, |recovered| recovered.continues_from(to)) == Some(false) {
            return None;
        }
        let mut log = Log::from_state(state, to).filter(|log| start <= log.end())?;
        log.producers.expire_some(self.expiry());
        if partition.spec.borrow().role != Role::Alone {
            // The file may have later epochs, from a flush that a crash has interrupted, and their records may be gone.
            // So the next flush writes it again.
            log.files.epochs_outdated();
        }
        self.storage.lists.keep_rewrite(partition.id);
        if start > 0 {
            self.storage.removals.sweep_later(partition.id);
        }
        Some(OnDisk { log, start, settle: false, synced: 0, contents: DirContents::default(), producers_to: to })
    }
}
