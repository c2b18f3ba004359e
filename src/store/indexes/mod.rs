//! The indexes of segments, as readers and loads need them. Flushes write the offset and time index of the active segment.
//!
//! | module | purpose |
//! | --- | --- |
//! | `check` | reads the offset and time indexes of sealed segments, and verifies them at their first use |
//! | `rebuild` | rebuilds missing and corrupt ones |
//! | `short_segments` | detects sealed segments that have lost their last batches |
//! | `transactions` | reads, writes and rebuilds the indexes of aborted transactions |

mod check;
mod rebuild;
pub(crate) mod short_segments;
mod transactions;

use crate::common::Common;
use crate::corrupt_replicas::Damage;
use crate::files::PartitionFiles;
use crate::segment_locks::SegmentLocks;
use std::rc::Rc;

/// Reads, verifies and rebuilds the indexes of segments.
pub(crate) struct Indexes {
    common: Rc<Common>,
    damage: Rc<Damage>,
    files: Rc<PartitionFiles>,
    locks: Rc<SegmentLocks>,
}

impl Indexes {
    pub(crate) fn new(
        common: &Rc<Common>,
        damage: &Rc<Damage>,
        files: &Rc<PartitionFiles>,
        locks: &Rc<SegmentLocks>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            damage: Rc::clone(damage),
            files: Rc::clone(files),
            locks: Rc::clone(locks),
        })
    }
}
