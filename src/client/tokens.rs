//! Creates, renews, expires and describes delegation tokens (KIP-48).

use super::acls::Explain;
use super::{Admin, str_bytes};
use bytes::Bytes;
use coreline_formats::Error;
use coreline_security::Principal;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};

/// A delegation token.
#[derive(Debug)]
pub struct Token {
    pub id: String,
    pub hmac: Bytes,
    pub owner: Principal,
    pub requester: Principal,
    pub renewers: Vec<Principal>,
    /// When it was issued, when it expires, and until when it can be renewed, in milliseconds since the Unix epoch.
    pub times: [i64; 3],
}

impl Admin<'_> {
    /// Creates a token of `owner`, or else of the user. A lifetime of -1 stands for the broker's maximum.
    pub fn create_token(
        &mut self,
        owner: Option<&Principal>,
        renewers: Vec<Principal>,
        lifetime_ms: i64,
        explain: Explain,
    ) -> Result<Token, Error> {
        let renewer = |renewer: &Principal| {
            CreatableRenewers::default()
                .with_principal_type(str_bytes(&renewer.kind))
                .with_principal_name(str_bytes(&renewer.name))
        };
        let request = CreateDelegationTokenRequest::default()
            .with_owner_principal_type(owner.map(|owner| str_bytes(&owner.kind)))
            .with_owner_principal_name(owner.map(|owner| str_bytes(&owner.name)))
            .with_renewers(renewers.iter().map(renewer).collect())
            .with_max_lifetime_ms(lifetime_ms);
        let made = self.client.call(&request)?;
        check(made.error_code, explain)?;
        Ok(Token {
            id: made.token_id.to_string(),
            hmac: made.hmac,
            owner: principal(&made.principal_type, &made.principal_name),
            requester: principal(&made.token_requester_principal_type, &made.token_requester_principal_name),
            renewers,
            times: [made.issue_timestamp_ms, made.expiry_timestamp_ms, made.max_timestamp_ms],
        })
    }

    /// Renews a token for a period from now; -1 stands for the broker's default. Returns when it expires.
    pub fn renew_token(&mut self, hmac: Bytes, period_ms: i64, explain: Explain) -> Result<i64, Error> {
        let request = RenewDelegationTokenRequest::default().with_hmac(hmac).with_renew_period_ms(period_ms);
        let response = self.client.call(&request)?;
        check(response.error_code, explain)?;
        Ok(response.expiry_timestamp_ms)
    }

    /// Lets a token expire after a period; -1 stands for now. Returns when it expires.
    pub fn expire_token(&mut self, hmac: Bytes, period_ms: i64, explain: Explain) -> Result<i64, Error> {
        let request = ExpireDelegationTokenRequest::default().with_hmac(hmac).with_expiry_time_period_ms(period_ms);
        let response = self.client.call(&request)?;
        check(response.error_code, explain)?;
        Ok(response.expiry_timestamp_ms)
    }

    /// Returns the tokens of these owners.
    pub fn describe_tokens(&mut self, owners: &[Principal], explain: Explain) -> Result<Vec<Token>, Error> {
        let owner = |owner: &Principal| {
            DescribeDelegationTokenOwner::default()
                .with_principal_type(str_bytes(&owner.kind))
                .with_principal_name(str_bytes(&owner.name))
        };
        let owners = owners.iter().map(owner).collect();
        let found = self.client.call(&DescribeDelegationTokenRequest::default().with_owners(Some(owners)))?;
        check(found.error_code, explain)?;
        let tokens = found.tokens.into_iter().map(|token| Token {
            id: token.token_id.to_string(),
            hmac: token.hmac,
            owner: principal(&token.principal_type, &token.principal_name),
            requester: principal(&token.token_requester_principal_type, &token.token_requester_principal_name),
            renewers: token.renewers.iter().map(|r| principal(&r.principal_type, &r.principal_name)).collect(),
            times: [token.issue_timestamp, token.expiry_timestamp, token.max_timestamp],
        });
        Ok(tokens.collect())
    }
}

fn check(code: i16, explain: Explain) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(Error::refused(code, explain(code, None))) }
}

fn principal(kind: &str, name: &str) -> Principal {
    Principal { kind: kind.to_owned(), name: name.to_owned() }
}
