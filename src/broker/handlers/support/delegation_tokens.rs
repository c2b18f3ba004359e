//! What the requests about delegation tokens share (KIP-48). Any node answers them: the metadata hold the tokens.

use super::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::SecurityCommand;
use coreline_cluster::controller::{Command, Outcome};
use coreline_formats::error_code::ErrorCode;
use coreline_security::delegation_token::{DelegationToken, TokenRules, may_handle_tokens};

/// How long to wait for the newest metadata: another node may have created the token.
const NEWEST_WITHIN_MS: i32 = 30_000;

/// Returns the settings of delegation tokens.
///
/// # Errors
/// The client may not ask for tokens, or there are none.
pub(in crate::handlers) fn rules(node: &MetadataAccess<'_>) -> Result<TokenRules, ErrorCode> {
    if !may_handle_tokens(&node.identity) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    node.config.tokens().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Returns the token with this HMAC, and the settings of tokens.
///
/// # Errors
/// As [`rules`], or there is no such token.
pub(in crate::handlers) async fn find(
    node: &MetadataAccess<'_>,
    hmac: &[u8],
) -> Result<(TokenRules, DelegationToken), ErrorCode> {
    let rules = rules(node)?;
    let image = node.newest_image(NEWEST_WITHIN_MS).await.map_err(|error| error.code)?;
    let token = rules.find(&image.security.tokens, hmac).cloned();
    Ok((rules, token.ok_or(ErrorCode::DelegationTokenNotFound)?))
}

/// Carries out a command about one token.
///
/// # Errors
/// The token is gone, or the metadata cannot change.
pub(in crate::handlers) async fn change(node: &MetadataAccess<'_>, command: SecurityCommand) -> Result<(), ErrorCode> {
    match node.controller.submit(Command::Security(command)).await {
        Ok(Outcome::Items(results)) => results.into_iter().collect::<Result<(), _>>().map_err(|error| error.code),
        Ok(other) => unreachable!("expected a result for one token, got {other:?}"),
        Err(error) => Err(error.code),
    }
}

/// Returns the time in a response with an error: -1 where Kafka's brokers refuse the request, 0 where its controllers
/// do.
pub(in crate::handlers) const fn no_time(code: ErrorCode) -> i64 {
    match code {
        ErrorCode::DelegationTokenRequestNotAllowed
        | ErrorCode::DelegationTokenAuthorizationFailed
        | ErrorCode::InvalidPrincipalType => -1,
        _ => 0,
    }
}
