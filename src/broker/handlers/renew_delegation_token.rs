//! RenewDelegationToken: the owner of a token, or a renewer, lets it live longer.

use super::support::delegation_tokens::{change, find, no_time};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::SecurityCommand;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let response = RenewDelegationTokenResponse::default();
    match renew(node, &request).await {
        Ok(expires_ms) => response.with_expiry_timestamp_ms(expires_ms),
        Err(code) => response.with_error_code(code.code()).with_expiry_timestamp_ms(no_time(code)),
    }
}

async fn renew(node: &MetadataAccess<'_>, request: &RenewDelegationTokenRequest) -> Result<i64, ErrorCode> {
    let (rules, token) = find(node, &request.hmac).await?;
    let client = &node.identity.principal;
    let expires_ms = rules.renew(&token, client, request.renew_period_ms, node.runtime.wall_ms())?;
    change(node, SecurityCommand::SetTokenEnd { id: token.id, expires_ms }).await?;
    Ok(expires_ms)
}
