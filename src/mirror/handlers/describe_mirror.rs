//! DescribeMirror, an API of Coreline: the mirrors, with the state and the lag of their topics.

use crate::driver::Mirrors;
use coreline_formats::error_code::CommandError;
use coreline_formats::protocol::mirror::{Appended, DescribeMirrorRequest, DescribeMirrorResponse};
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;
use std::rc::Rc;

/// Handles the request.
pub(crate) async fn handle(
    mirrors: &Rc<Mirrors>,
    rights: &Rights,
    request: DescribeMirrorRequest,
) -> DescribeMirrorResponse {
    describe(mirrors, rights, request).await.unwrap_or_else(|CommandError { code, message }| DescribeMirrorResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    })
}

async fn describe(
    mirrors: &Rc<Mirrors>,
    rights: &Rights,
    DescribeMirrorRequest { name, is_local, origins_in }: DescribeMirrorRequest,
) -> Result<DescribeMirrorResponse, CommandError> {
    if is_local {
        rights.check_cluster(Operation::ClusterAction)?;
        if !origins_in.is_empty() {
            let rows = serde_json::to_vec(&mirrors.states_of_node(&name).await).expect("it has no maps");
            return Ok(DescribeMirrorResponse { details_json: Appended(rows.into()), ..Default::default() });
        }
        return Ok(DescribeMirrorResponse { local: mirrors.progress_of_node(&name).await, ..Default::default() });
    }
    rights.check_cluster(Operation::Describe)?;
    if !origins_in.is_empty() {
        return mirrors.origins(&origins_in).await;
    }
    mirrors.describe_all(&name).await
}
