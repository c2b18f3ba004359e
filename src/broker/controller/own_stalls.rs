//! The results of this node's checks for stalls. `stall_watch` writes them; heartbeats and the status read them.

use coreline_cluster::stalls::self_check::{Report, Symptom};
use coreline_io::Monotonic;
use coreline_io::sync::Notify;
use std::cell::{Cell, RefCell};

/// What this node knows of its own stalls.
#[derive(Default)]
pub(super) struct OwnStalls {
    /// The result of the last check.
    pub(super) symptom: Cell<Option<Symptom>>,
    /// When the last heartbeat was sent that the active controller has accepted.
    pub(super) heartbeat_accepted: Cell<Option<Monotonic>>,
    /// The newest report, until it is sent.
    pub(super) unsent: RefCell<Option<Report>>,
    /// Notified after each check.
    pub(super) checked: Notify,
}
