//! DescribeRoles, an API of Coreline: lists the members of roles.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_formats::cold::Order;
use coreline_formats::protocol::roles::{DescribeRolesRequest, DescribeRolesResponse};
use coreline_security::acl_binding::Operation;

/// How long the request waits for the newest metadata.
const TIMEOUT_MS: i32 = 10_000;
/// More entries than are listed on a core, so counting can stop there.
const COUNTED_MAX: usize = 1000;

pub(super) async fn handle(node: &MetadataAccess<'_>, request: DescribeRolesRequest) -> DescribeRolesResponse {
    describe(node, request).await.unwrap_or_else(|CommandError { code, message }| DescribeRolesResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..DescribeRolesResponse::default()
    })
}

async fn describe(
    node: &MetadataAccess<'_>,
    request: DescribeRolesRequest,
) -> Result<DescribeRolesResponse, CommandError> {
    node.rights.check_cluster(Operation::Describe)?;
    // `coreline role delete` removes the members that it is told here.
    node.newest_image(TIMEOUT_MS).await?;
    Ok(node
        .list(
            |image| image.security.acls.roles().memberships().take(COUNTED_MAX).count(),
            move |image| list(image, &request),
        )
        .await)
}

fn list(image: &ClusterImage, asked: &DescribeRolesRequest) -> DescribeRolesResponse {
    let roles = image.security.acls.roles();
    let matches = |wanted: &str, name: &str| wanted.is_empty() || wanted == name;
    let found = roles.memberships().filter(|(role, user)| matches(&asked.role, role) && matches(&asked.user, user));
    let mut members: Vec<_> = found.map(|(role, user)| (role.to_owned(), user.to_owned())).collect();
    members.order();
    DescribeRolesResponse { is_enabled: roles.are_enabled(), members, ..DescribeRolesResponse::default() }
}
