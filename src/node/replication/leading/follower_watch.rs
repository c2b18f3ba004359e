//! What a shard knows of the stalls of its followers. `stalled_followers` updates it; the ISR checks read it.

use coreline_cluster::stalls::Thresholds;
use coreline_cluster::stalls::slow_follower_detection::FollowerStandings;
use coreline_formats::ids::BrokerId;
use coreline_io::sync::Notify;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

/// The state of the check on one shard.
pub(super) struct FollowerWatch {
    pub(super) standings: RefCell<FollowerStandings>,
    /// The disks of each follower whose connections have stalled since it was last healthy.
    pub(super) stalled_disks: RefCell<BTreeMap<BrokerId, BTreeSet<i32>>>,
    /// True if a follower has been sent records, or has owed an acknowledgement, since the last check.
    pub(super) is_due: Cell<bool>,
    pub(super) became_due: Notify,
}

impl FollowerWatch {
    pub(super) fn new(thresholds: Thresholds) -> Self {
        let standings = RefCell::new(FollowerStandings::new(thresholds));
        Self { standings, stalled_disks: RefCell::default(), is_due: Cell::new(false), became_due: Notify::default() }
    }

    /// Returns true if a follower's stalls were all on other disks than this one.
    pub(super) fn spares(&self, follower: BrokerId, disk: i32) -> bool {
        self.stalled_disks.borrow().get(&follower).is_some_and(|disks| !disks.contains(&disk))
    }
}
