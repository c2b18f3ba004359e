//! DescribeMirror, an API of Coreline: the mirrors, with the state and the lag of their topics.

use super::support::cluster_rights::check_cluster;
use crate::Shard;
use crate::mirror::Mirrors;
use crate::net::RequestContext;
use coreline_formats::error_code::CommandError;
use coreline_formats::protocol::mirror::{DescribeMirrorRequest, DescribeMirrorResponse};
use coreline_io::Runtime;
use coreline_security::acl::Operation;
use std::rc::Rc;

pub(super) async fn handle<R: Runtime>(
    _shard: &Rc<Shard<R>>,
    mirrors: &Rc<Mirrors<R>>,
    context: &RequestContext,
    request: DescribeMirrorRequest,
) -> DescribeMirrorResponse {
    describe(mirrors, context, request).await.unwrap_or_else(|CommandError { code, message }| DescribeMirrorResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    })
}

async fn describe<R: Runtime>(
    mirrors: &Rc<Mirrors<R>>,
    context: &RequestContext,
    DescribeMirrorRequest { name, is_local, origins_in }: DescribeMirrorRequest,
) -> Result<DescribeMirrorResponse, CommandError> {
    if is_local {
        check_cluster(&context.rights, Operation::ClusterAction)?;
        return Ok(DescribeMirrorResponse { local: mirrors.progress_of_node(&name).await, ..Default::default() });
    }
    check_cluster(&context.rights, Operation::Describe)?;
    if !origins_in.is_empty() {
        return mirrors.origins(&origins_in).await;
    }
    Ok(DescribeMirrorResponse { mirrors: mirrors.describe_all(&name).await?, ..Default::default() })
}
