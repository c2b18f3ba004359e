//! ExpireDelegationToken: the owner of a token, or a renewer, ends it, now or later.

use super::support::delegation_tokens::{change, find, no_time};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::SecurityCommand;
use coreline_formats::error_code::ErrorCode;
use coreline_security::delegation_token::end_after;
use kafka_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let response = ExpireDelegationTokenResponse::default();
    match expire(node, &request).await {
        Ok(expires_ms) => response.with_expiry_timestamp_ms(expires_ms),
        Err(code) => response.with_error_code(code.code()).with_expiry_timestamp_ms(no_time(code)),
    }
}

async fn expire(node: &MetadataAccess<'_>, request: &ExpireDelegationTokenRequest) -> Result<i64, ErrorCode> {
    let (_, token) = find(node, &request.hmac).await?;
    let now_ms = node.runtime.wall_ms();
    match end_after(&token, &node.identity.principal, request.expiry_time_period_ms, now_ms)? {
        Some(expires_ms) => {
            change(node, SecurityCommand::SetTokenEnd { id: token.id, expires_ms }).await?;
            Ok(expires_ms)
        }
        None => {
            change(node, SecurityCommand::RemoveTokens(vec![token.id])).await?;
            Ok(now_ms)
        }
    }
}
