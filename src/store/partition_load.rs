//! Load of each partition since the last query, in bytes and requests. The node uses it to balance partitions over the
//! cores. Each append and read is counted once, not each record, and only while counting is switched on. Idle
//! partitions cost nothing.

use crate::types::ReadResult;
use bytes::Bytes;
use coreline_cluster::controller::core_balancing::PartitionLoad;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::PartitionId;
use std::cell::{Cell, RefCell};

/// Loads of the partitions that were used since the last query. Kept outside of the partitions, because most are idle.
#[derive(Debug, Default)]
pub(super) struct Activity {
    counted: Cell<bool>,
    loads: RefCell<IdMap<PartitionLoad>>,
}

impl Activity {
    /// Switches counting on or off.
    pub(crate) fn count(&self, counted: bool) {
        self.counted.set(counted);
    }

    /// Returns the loads since the last call.
    pub(crate) fn take(&self) -> Vec<(PartitionId, PartitionLoad)> {
        self.loads.take().into_entries().collect()
    }

    pub(crate) fn was_used(&self, id: PartitionId, bytes_in: usize, bytes_out: usize) {
        if !self.counted.get() {
            return;
        }
        let (bytes_in, bytes_out) = (bytes_in as u64, bytes_out as u64);
        self.loads.borrow_mut().get_or_default(id).add(PartitionLoad { bytes_in, bytes_out, requests: 1 });
    }

    pub(crate) fn was_read(&self, id: PartitionId, result: &ReadResult) {
        if self.counted.get() {
            self.was_used(id, 0, result.records.iter().map(Bytes::len).sum());
        }
    }
}
