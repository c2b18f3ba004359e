//! The file `.scrub` in the data directory. It is only a hint: without it, a new pass begins. Older versions ignore it.

use coreline_formats::ids::PartitionId;
use coreline_host::Host;
use coreline_io::Disk;
use coreline_io::sync::Semaphore;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

const FILE: &str = ".scrub";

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

pub(crate) struct Checkpoint {
    progress: RefCell<Progress>,
    writer: Rc<Semaphore>,
}

impl Checkpoint {
    pub(crate) fn new() -> Self {
        Self { progress: RefCell::default(), writer: Semaphore::new(1) }
    }

    pub(crate) async fn load(&self, host: &impl Host) -> Progress {
        let contents = host.runtime().read_file(&host.config().data_dir.join(FILE)).await.unwrap_or_default();
        self.progress.replace(serde_json::from_slice(&contents).unwrap_or_default());
        self.get()
    }

    pub(crate) fn get(&self) -> Progress {
        self.progress.borrow().clone()
    }

    /// Applies a change, and writes the file if it returns true.
    pub(crate) async fn update(&self, host: &impl Host, change: impl FnOnce(&mut Progress) -> bool) {
        let _alone = self.writer.acquire(1).await;
        if !change(&mut self.progress.borrow_mut()) {
            return;
        }
        let contents = serde_json::to_vec(&self.get()).expect("it has no map");
        if let Err(error) = host.runtime().write_file_atomic(&host.config().data_dir.join(FILE), &contents).await {
            tracing::warn!(%error, "failed to save the progress of the scrubber; a restart will repeat a part of its pass");
        }
    }
}
