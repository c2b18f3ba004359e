//! Runs the [encryption of credentials](coreline_cluster::controller::credential_encryption): tells the cluster which keys this
//! node has, has the credentials converted while it leads, and removes their earlier forms from its files.

use super::node::Node;
use super::snapshot_schedule::Snapshots;
use super::submit::Submitter;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::credential_encryption::{Census, dissenters};
use coreline_cluster::controller::format::{FIRST_USERS, METADATA_DIRECTORY};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::startup_refusals::Encryption;
use coreline_io::IoErrorKind;
use coreline_security::keyring::KeyId;
use std::time::Duration;

/// The least time between two looks at all credentials.
const PAUSE: Duration = Duration::from_millis(200);
/// The pause after a command that has failed, or has not helped.
const RETRY: Duration = Duration::from_secs(5);

/// Runs on each node, and never returns.
pub(super) async fn keep(node: &Node, submitter: &Submitter, snapshots: &Snapshots) {
    let (me, keys) = (node.node_id(), node.config.credential_keys.ids());
    // The state at the last snapshot. A process cannot know whether the one before it has written that, so each begins anew.
    let mut purged = None;
    // True from the sight of an active key until the log has told that there is none any more.
    let mut was_on = false;
    loop {
        let image = node.image();
        let (index, active, is_known) = (image.index, image.encryption.active, image.encryption.knows(me, keys));
        was_on |= active.is_some();
        let is_off = keys.all.is_empty() && !was_on && is_known;
        // The startup refuses such a node. Until then, it must not switch encryption off.
        let is_refused = Encryption::of(&image).is_dropped_by(keys);
        if is_off || is_refused {
            drop(image);
            node.replica().changed().await;
            continue;
        }
        let census = Census::of(&image, keys);
        let may_switch = active != keys.wanted && dissenters(&image, me, keys).is_empty();
        drop(image);
        if !is_known || node.replica().raft(RaftNode::may_decide) && (may_switch || census.due > 0) {
            let done = submitter.submit(Command::UpdateEncryption { node: me, keys: keys.clone() }).await;
            let has_helped = done.is_ok() && (!is_known || may_switch || Census::of(&node.image(), keys) != census);
            node.runtime.sleep(if has_helped { PAUSE } else { RETRY }).await;
            continue;
        }
        let state = active.map(|key| (key, census.unreadable));
        if census.due == 0 {
            match active {
                Some(key) if purged != state => purge(node, snapshots, key, census).await,
                None if was_on => {
                    tracing::warn!("no node has an encryption key any more: credentials are stored in plain form");
                }
                _ => {}
            }
            (purged, was_on) = (state, active.is_some());
        }
        node.runtime.sleep(PAUSE).await;
        if node.image().index == index {
            node.replica().changed().await;
        }
    }
}

/// Replaces the metadata log, which has the credentials as they were, with a snapshot.
async fn purge(node: &Node, snapshots: &Snapshots, key: KeyId, census: Census) {
    snapshots.ask_for_one();
    snapshots.settled().await;
    // The first entry of a cluster has its first users, so this node has them by now.
    match node.runtime.remove_file(&node.config.data_dir.join(METADATA_DIRECTORY).join(FIRST_USERS)).await {
        Err(error) if error.kind != IoErrorKind::NotFound => {
            tracing::warn!("failed to remove the unencrypted credentials of the first users: {error}");
        }
        _ if census.unreadable == 0 => tracing::info!("all credentials in the metadata are encrypted with key {key}"),
        _ => {}
    }
}
