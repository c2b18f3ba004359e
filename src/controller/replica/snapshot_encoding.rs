//! Makes a snapshot of the applied metadata, which replaces the log before it.

use super::Replica;
use crate::log::Compacted;
use coreline_cluster::controller::raft_log::{SnapshotFile, encode_snapshot};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::records::{encode_image, encode_records};
use coreline_cluster::controller::{MetadataRecord, required_levels};
use coreline_io::Blocking;

impl Replica {
    /// Replaces the log up to the last applied entry by a snapshot. Does nothing while the voters change.
    pub(crate) async fn snapshot(&self, helpers: &Blocking) {
        let Some(begun) = self.raft(RaftNode::begin_snapshot) else { return };
        self.needs_snapshot.set(false);
        let image = self.image();
        // Below these levels, a node that cannot read the terms may still get this snapshot.
        let has_terms = required_levels::are_reached(&image) && !image.voters.is_empty();
        let terms = has_terms.then(|| encode_records(&[MetadataRecord::Terms(self.raft(RaftNode::term_history))]));
        // With a million partitions, this would hold the core for a tenth of a second.
        let encoded = helpers.run(move || {
            let records = match terms {
                Some(terms) => [terms, encode_image(&image)].concat().into(),
                None => encode_image(&image),
            };
            let snapshot = SnapshotFile { records, ..begun };
            (snapshot.index, encode_snapshot(&snapshot), snapshot)
        });
        let (index, file, snapshot) = encoded.await.expect("a panic ends the process");
        let Some((entries, hard_state)) = self.node.borrow_mut().compact(snapshot) else { return };
        self.writer.replace(Compacted { index, file, entries, hard_state }).await;
    }

    /// Makes a snapshot if there is none. All nodes that join together wait for the same one.
    pub(crate) async fn ensure_snapshot(&self, helpers: &Blocking) {
        if !self.raft(RaftNode::has_snapshot) {
            let _turn = self.first_snapshot.acquire(1).await;
            if !self.raft(RaftNode::has_snapshot) {
                self.snapshot(helpers).await;
            }
        }
    }
}
