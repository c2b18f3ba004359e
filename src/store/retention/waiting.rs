//! What retention remembers between its passes: renamed files to remove, and how old active segments without timestamps
//! are.

use coreline_io::Monotonic;
use coreline_pure::ids::PartitionId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Renamed files that wait for their removal.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    pub(super) due: RefCell<BTreeMap<Monotonic, Vec<PathBuf>>>,
    /// A task that removes the files is running.
    pub(super) armed: Cell<bool>,
}

/// Active segments without timestamps: for each partition, the segment's base offset and when a retention pass first
/// saw it.
#[derive(Debug, Default)]
pub(crate) struct UntimedSegments(pub(super) RefCell<BTreeMap<PartitionId, (i64, Monotonic)>>);

impl UntimedSegments {
    pub(crate) fn forget_all_but(&self, is_here: impl Fn(PartitionId) -> bool) {
        self.0.borrow_mut().retain(|id, _| is_here(*id));
    }
}
