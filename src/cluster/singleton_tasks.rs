//! Chooses the broker for tasks that run once in a cluster: the balancer, backups, the cleanup of the object store, and the
//! copying of a mirror's topics.
//!
//! Each broker decides from its own metadata, so two may run a task for a moment, or none. A task must be safe even then: the
//! controller checks its commands, and its writes to the object store are conditional.

use crate::controller::ClusterImage;
use coreline_formats::ids::BrokerId;

/// Returns the active broker with the lowest id. One that is in maintenance or being decommissioned is about to stop, and is
/// chosen only if there is no other.
pub fn runner(image: &ClusterImage) -> Option<BrokerId> {
    image.brokers.keys().copied().filter(|id| image.is_active(*id)).min_by_key(|id| image.balancing.mode(*id).is_some())
}
