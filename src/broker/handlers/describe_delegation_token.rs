//! DescribeDelegationToken: the tokens that the client may see, each with the HMAC by which it can be used.

use super::support::delegation_tokens::rules;
use super::support::metadata_access::MetadataAccess;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use coreline_security::delegation_token::DelegationToken;
use coreline_security::{Principal, Resource, Secret};
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

/// The first version that names the client that has asked for a token.
const REQUESTERS: i16 = 3;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    version: i16,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let response = DescribeDelegationTokenResponse::default();
    match describe(node, version, request).await {
        Ok(tokens) => response.with_tokens(tokens),
        Err(code) => response.with_error_code(code.code()),
    }
}

async fn describe(
    node: &MetadataAccess<'_>,
    version: i16,
    request: DescribeDelegationTokenRequest,
) -> Result<Vec<DescribedDelegationToken>, ErrorCode> {
    let rules = rules(node)?;
    let principal = |owner: DescribeDelegationTokenOwner| Principal {
        kind: owner.principal_type.to_string(),
        name: owner.principal_name.to_string(),
    };
    let asked: Option<Vec<Principal>> = request.owners.map(|owners| owners.into_iter().map(principal).collect());
    let image = node.image();
    let mut found = Vec::new();
    for (_, token) in image.security.tokens.iter() {
        let is_asked = asked.as_ref().is_none_or(|asked| asked.iter().any(|principal| token.concerns(principal)));
        if is_asked && is_visible(node, token) {
            found.push(described(token, version, &token.hmac(&rules.secret_key)));
        }
        node.runtime.yield_if_due().await;
    }
    Ok(found)
}

/// Returns true if the client may see a token: it is its own, or it may see those of others.
fn is_visible(node: &MetadataAccess<'_>, token: &DelegationToken) -> bool {
    token.concerns(&node.identity.principal)
        || node.rights.sees(Operation::Describe, Resource::DelegationToken(&token.id))
        || node.rights.sees(Operation::DescribeTokens, Resource::User(&token.owner.to_string()))
}

fn described(token: &DelegationToken, version: i16, hmac: &Secret) -> DescribedDelegationToken {
    let renewer = |renewer: &Principal| {
        let described = DescribedDelegationTokenRenewer::default().with_principal_type(text(&renewer.kind));
        described.with_principal_name(text(&renewer.name))
    };
    let described = DescribedDelegationToken::default()
        .with_principal_type(text(&token.owner.kind))
        .with_principal_name(text(&token.owner.name))
        .with_issue_timestamp(token.issued_ms)
        .with_expiry_timestamp(token.expires_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(text(&token.id))
        .with_hmac(hmac.expose().to_vec().into())
        .with_renewers(token.renewers.iter().map(renewer).collect());
    if version < REQUESTERS {
        return described;
    }
    described
        .with_token_requester_principal_type(text(&token.requester.kind))
        .with_token_requester_principal_name(text(&token.requester.name))
}
