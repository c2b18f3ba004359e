//! Decides when a snapshot takes the place of the metadata log: when the log is long or the disk full, or when older
//! versions could not read it otherwise.

use super::Controller;
use coreline_io::Runtime;
use std::rc::Rc;
use std::time::Duration;

/// Within this time, nodes that follow the leader without a vote have got its last entry.
const FOLLOWED_WITHIN: Duration = Duration::from_millis(50);
/// A snapshot looks at most this often for a moment without changes.
const QUIET_TRIES: u32 = 10;

/// Writes a snapshot whenever one is due.
pub(super) async fn write_snapshots<R: Runtime>(controller: Rc<Controller<R>>) {
    let replica = Rc::clone(controller.replica());
    loop {
        let index = replica.image().index;
        let is_long = replica.writer.bytes() >= controller.log_bytes_max;
        if is_long {
            wait_for_observers(&controller).await;
        }
        if is_long || replica.writer.is_short() || replica.needs_snapshot() {
            replica.snapshot(&controller.helpers).await;
        }
        controller.settled.set(index);
        controller.settled_changed.notify_all();
        if replica.image().index == index {
            replica.changed().await;
        }
    }
}

/// Waits for a moment without changes, but not for long, nor on a full disk. A snapshot takes the place of all
/// entries: whoever lacks one of them gets the whole snapshot, and builds all metadata anew.
async fn wait_for_observers<R: Runtime>(controller: &Controller<R>) {
    if controller.config.quorum.is_alone() {
        return;
    }
    for _ in 0..QUIET_TRIES {
        let index = controller.image().index;
        controller.runtime.sleep(FOLLOWED_WITHIN).await;
        if controller.image().index == index || controller.replica().writer.is_short() {
            return;
        }
    }
}
