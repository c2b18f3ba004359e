//! The threads to which the controller hands blocking work.

use coreline_node::peers::NameLookups;
use coreline_shards::Blocking;

/// Threads for work of the controller that would block its core.
#[derive(Clone, Debug)]
pub struct ControllerHelpers {
    /// They look up names.
    pub lookups: NameLookups,
    /// They complete TLS handshakes, hash passwords, and encode snapshots.
    pub workers: Blocking,
    /// They evaluate commands that can take seconds.
    pub long_workers: Blocking,
}
