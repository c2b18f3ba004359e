//! UnregisterController: in Kafka, removes the registration that a controller leaves behind. In Coreline only voters are
//! registered, and a registration ends with the removal of its voter, so this API only confirms that.

use super::support::metadata_access::MetadataAccess;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

/// How long the node may take to learn of a voter that has just been removed.
const CATCH_UP_MS: i32 = 10_000;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let response = UnregisterControllerResponse::default();
    match check_removed(node, BrokerId(request.controller_id)).await {
        Ok(()) => response.with_error_message(None),
        Err(error) => response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
    }
}

async fn check_removed(node: &MetadataAccess<'_>, id: BrokerId) -> Result<(), CommandError> {
    node.rights.check_cluster(Operation::Alter)?;
    let image = node.newest_image(CATCH_UP_MS).await?;
    if image.voters.values().any(|voter| voter.node == id) || (image.voters.is_empty() && id == node.node_id()) {
        let message =
            format!("Controller {id} is a voter. Remove it with `kafka-metadata-quorum remove-controller` first.");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}
