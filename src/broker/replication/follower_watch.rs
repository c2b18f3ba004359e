//! What a shard knows of the stalls of its followers. `stalled_followers` updates it; the ISR checks read it.

use coreline_io::sync::Notify;
use coreline_pure::stalls::Thresholds;
use coreline_pure::stalls::followers::FollowerStandings;
use std::cell::{Cell, RefCell};

/// The state of the check on one shard.
pub(super) struct FollowerWatch {
    pub(super) standings: RefCell<FollowerStandings>,
    /// True if a follower has been sent records, or has owed an acknowledgement, since the last check.
    pub(super) is_due: Cell<bool>,
    pub(super) became_due: Notify,
}

impl FollowerWatch {
    pub(super) fn new(thresholds: Thresholds) -> Self {
        let standings = RefCell::new(FollowerStandings::new(thresholds));
        Self { standings, is_due: Cell::new(false), became_due: Notify::default() }
    }
}
