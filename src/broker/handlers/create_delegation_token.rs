//! CreateDelegationToken: a token for the client or, if it may do that, for another user (KIP-373).

use super::support::delegation_tokens::{change, no_time, rules};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::SecurityCommand;
use coreline_cluster::controller::meta_properties::new_id;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use coreline_security::delegation_token::{DelegationToken, TokenRequest, may_handle_tokens};
use coreline_security::{Groups, Principal, Resource, Secret};
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};

/// The first version with an owner who is not the client.
const OWNERS: i16 = 3;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    version: i16,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requester = Principal::clone(&node.identity.principal);
    let owner = match (request.owner_principal_type, request.owner_principal_name) {
        (kind, Some(name)) if !name.is_empty() => {
            let kind = kind.map_or_else(|| requester.kind.clone(), |kind| kind.to_string());
            Principal { kind, name: name.to_string() }
        }
        _ => requester.clone(),
    };
    let mut response = CreateDelegationTokenResponse::default()
        .with_principal_type(text(&owner.kind))
        .with_principal_name(text(&owner.name));
    if version >= OWNERS {
        response = response
            .with_token_requester_principal_type(text(&requester.kind))
            .with_token_requester_principal_name(text(&requester.name));
    }
    let renewer = |renewer: CreatableRenewers| Principal {
        kind: renewer.principal_type.to_string(),
        name: renewer.principal_name.to_string(),
    };
    let renewers = request.renewers.into_iter().map(renewer).collect();
    let wanted = TokenRequest { owner, requester, renewers, lifetime_ms: request.max_lifetime_ms };
    match create(node, wanted).await {
        Ok((token, hmac)) => response
            .with_issue_timestamp_ms(token.issued_ms)
            .with_expiry_timestamp_ms(token.expires_ms)
            .with_max_timestamp_ms(token.max_ms)
            .with_token_id(text(&token.id))
            .with_hmac(hmac.expose().to_vec().into()),
        Err(code) => response
            .with_error_code(code.code())
            .with_issue_timestamp_ms(no_time(code))
            .with_expiry_timestamp_ms(no_time(code))
            .with_max_timestamp_ms(no_time(code)),
    }
}

/// Stores a new token. Returns its HMAC, too.
async fn create(node: &MetadataAccess<'_>, wanted: TokenRequest) -> Result<(DelegationToken, Secret), ErrorCode> {
    if !may_handle_tokens(&node.identity) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    if wanted.owner != wanted.requester {
        node.rights.check(Operation::CreateTokens, Resource::User(&wanted.owner.to_string()))?;
    }
    if wanted.renewers.iter().any(|renewer| !renewer.is_user()) {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let rules = rules(node)?;
    let random = || {
        let mut bytes = [0; 16];
        bytes.as_chunks_mut().0.fill_with(|| node.runtime.next_u64().to_ne_bytes());
        bytes
    };
    let mut token = rules.create(new_id(random), wanted, node.runtime.wall_ms());
    token.groups = if token.owner == token.requester { node.identity.groups.clone() } else { Groups::default() };
    change(node, SecurityCommand::StoreToken(token.clone())).await?;
    let hmac = token.hmac(&rules.secret_key);
    Ok((token, hmac))
}
