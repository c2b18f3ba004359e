//! BackupCall, an API of Coreline between brokers: one step of a backup.

use crate::backups::Backups;
use crate::net::RequestContext;
use bytes::Bytes;
use coreline_formats::protocol::backup::{BackupCallRequest, BackupCallResponse};
use coreline_io::Runtime;
use coreline_security::Resource;
use coreline_security::acl::Operation;

pub(super) async fn handle<R: Runtime>(
    backups: &Backups<R>,
    context: &RequestContext,
    request: BackupCallRequest,
) -> BackupCallResponse {
    match context.rights.check(Operation::ClusterAction, Resource::Cluster) {
        Ok(()) => BackupCallResponse { error_code: 0, payload: Box::pin(backups.answer(&request.payload)).await },
        Err(code) => BackupCallResponse { error_code: code.code(), payload: Bytes::new() },
    }
}
