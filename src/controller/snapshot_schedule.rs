//! Decides when a snapshot takes the place of the metadata log: when the log is long or the disk full, or when a single
//! node has started.

use super::node::Node;
use coreline_cluster::controller::{ClusterImage, MetadataRecord};
use coreline_io::Blocking;
use coreline_io::sync::Notify;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Within this time, nodes that follow the leader without a vote have got its last entry.
const FOLLOWED_WITHIN: Duration = Duration::from_millis(50);
/// A snapshot looks at most this often for a moment without changes.
const QUIET_TRIES: u32 = 10;

/// Writes the snapshots, and knows up to where that is done.
pub(super) struct Snapshots {
    node: Rc<Node>,
    helpers: Blocking,
    /// A log of this size is replaced by a snapshot.
    log_bytes_max: u64,
    /// Index up to which everything that follows from the metadata is on the disk.
    settled: Cell<u64>,
    settled_changed: Notify,
}

impl Snapshots {
    pub(super) fn new(node: &Rc<Node>, helpers: Blocking, log_bytes_max: u64) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            helpers,
            log_bytes_max,
            settled: Cell::new(0),
            settled_changed: Notify::default(),
        })
    }

    /// Notes that what the start has read is on the disk.
    pub(super) fn begin(&self) {
        self.settled.set(self.node.image().index);
    }

    /// Ends the waits in [`Self::settled`], once the node has stopped.
    pub(super) fn end(&self) {
        self.settled_changed.notify_all();
    }

    /// Waits until everything that follows from the applied entries is on the disk.
    pub(super) async fn settled(&self) {
        let index = self.node.replica().image().index;
        while self.settled.get() < index && !self.node.is_stopped() {
            self.settled_changed.notified().await;
        }
    }

    /// Has a snapshot written now.
    pub(super) fn ask_for_one(&self) {
        // The task that writes snapshots may have looked already.
        self.settled.set(0);
        self.node.replica().ask_for_snapshot();
    }

    /// Writes a snapshot whenever one is due.
    pub(super) async fn write_snapshots(&self) {
        let replica = Rc::clone(self.node.replica());
        loop {
            let index = replica.image().index;
            let is_long = replica.writer.bytes() >= self.log_bytes_max;
            if is_long {
                self.wait_for_observers().await;
            }
            if is_long || replica.writer.is_short() || replica.needs_snapshot() {
                replica.snapshot(&self.helpers).await;
            }
            self.settled.set(index);
            self.settled_changed.notify_all();
            if replica.image().index == index {
                replica.changed().await;
            }
        }
    }

    /// Waits for a moment without changes, but not for long, nor on a full disk. A snapshot takes the place of all
    /// entries: whoever lacks one of them gets the whole snapshot, and builds all metadata anew.
    async fn wait_for_observers(&self) {
        if self.node.config.quorum.is_alone() {
            return;
        }
        for _ in 0..QUIET_TRIES {
            let index = self.node.image().index;
            self.node.runtime.sleep(FOLLOWED_WITHIN).await;
            if self.node.image().index == index || self.node.replica().writer.is_short() {
                return;
            }
        }
    }
}

/// Returns true for the registration of a single node. It changes every partition, so each later startup would take longer
/// if it stayed in the log.
pub(super) fn is_slow_to_replay(record: &MetadataRecord, image: &ClusterImage) -> bool {
    matches!(record, MetadataRecord::BrokerRegistered { member: None, .. }) && image.topic_count() > 0
}
