//! Rights on the cluster, for APIs whose whole request fails without them.

use coreline_cluster::controller::CommandError;
use coreline_security::acl::Operation;
use coreline_security::{Resource, Rights};

/// Checks that the client may do something with the cluster.
///
/// # Errors
/// `CLUSTER_AUTHORIZATION_FAILED`, with a message that names the operation.
pub(in crate::handlers) fn check_cluster(rights: &Rights, operation: Operation) -> Result<(), CommandError> {
    let refused =
        |code| CommandError::new(code, format!("The request needs {} permission on the cluster.", operation.name()));
    rights.check(operation, Resource::Cluster).map_err(refused)
}
