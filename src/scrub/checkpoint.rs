//! The file `.scrub` in the data directory. It is only a hint: without it, a new pass begins. Older versions ignore it.

use coreline_formats::ids::PartitionId;
use coreline_formats::log::checked_lines::checksum;
use coreline_io::sync::Semaphore;
use coreline_node::Shard;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

const FILE: &str = ".scrub";
/// The member with the checksum of the others. Release 0.5.0 neither writes nor reads it.
const CHECKSUM: &str = "crc32c";

/// The contents of the file, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// When the last pass began, by the wall clock.
    pub(crate) began_ms: Option<i64>,
    /// The replica and the offset with which it continues; `None` once it is complete.
    pub(crate) next: Option<(PartitionId, i64)>,
    /// The replicas that were not whole.
    pub(crate) suspects: BTreeSet<PartitionId>,
}

impl Progress {
    fn checksum(&self) -> String {
        checksum(&serde_json::to_string(self).expect("it has no map"))
    }

    fn encode(&self) -> String {
        let mut members = serde_json::to_value(self).expect("it has no map");
        members[CHECKSUM] = self.checksum().into();
        members.to_string()
    }

    /// Returns `None` if the file is corrupt.
    fn decode(file: &[u8]) -> Option<Self> {
        let found: Self = serde_json::from_slice(file).ok()?;
        let members: serde_json::Value = serde_json::from_slice(file).ok()?;
        members.get(CHECKSUM).is_none_or(|written| *written == found.checksum()).then_some(found)
    }
}

pub(crate) struct Checkpoint {
    progress: RefCell<Progress>,
    writer: Rc<Semaphore>,
}

impl Checkpoint {
    pub(crate) fn new() -> Self {
        Self { progress: RefCell::default(), writer: Semaphore::new(1) }
    }

    pub(crate) async fn load(&self, shard: &Shard) -> Progress {
        let contents = shard.runtime.read_file(&shard.config.data_dir.join(FILE)).await.unwrap_or_default();
        self.progress.replace(Progress::decode(&contents).unwrap_or_default());
        self.get()
    }

    pub(crate) fn get(&self) -> Progress {
        self.progress.borrow().clone()
    }

    /// Applies a change, and writes the file if it returns true.
    pub(crate) async fn update(&self, shard: &Shard, change: impl FnOnce(&mut Progress) -> bool) {
        let _alone = self.writer.acquire(1).await;
        if !change(&mut self.progress.borrow_mut()) {
            return;
        }
        let contents = self.get().encode().into_bytes();
        if let Err(error) = shard.runtime.write_file_atomic(&shard.config.data_dir.join(FILE), &contents).await {
            tracing::warn!(%error, "failed to save the progress of the scrubber; a restart will repeat a part of its pass");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_file_begins_a_new_pass() {
        let progress = Progress { began_ms: Some(1700), ..Progress::default() };
        for intact in [progress.encode(), serde_json::to_string(&progress).expect("it has no map")] {
            assert_eq!(Progress::decode(intact.as_bytes()).as_ref(), Some(&progress));
        }
        assert_eq!(Progress::decode(progress.encode().replace("1700", "1701").as_bytes()), None);
    }
}
