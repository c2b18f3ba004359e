//! Delegation tokens (KIP-48): short-lived credentials that a client gets for others, which log in by SCRAM with them.
//!
//! ```text
//! created ───────── expires_ms ── renewed ───────── expires_ms ─ … ─ max_ms
//! ```

use super::principal::{Identity, Principal};
use super::protocol::SecurityProtocol;
use super::roles::Groups;
use super::secret::Secret;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use coreline_formats::cow_map::CowMap;
use coreline_formats::error_code::ErrorCode;
use ring::hmac;
use serde::{Deserialize, Serialize};

/// The bytes of a token's HMAC that only the secret key gives. The token's id follows them: so the token is found
/// without a look at all others. With the ids that nodes make, both have 64 bytes together, as in Kafka.
const MAC_LEN: usize = 42;

/// A token, as the metadata hold it. Times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelegationToken {
    /// The id, which is the user name of clients that log in with the token.
    pub id: String,
    /// Whose rights the token gives.
    pub owner: Principal,
    /// Who has asked for it.
    pub requester: Principal,
    /// Who may extend its life, besides the owner.
    pub renewers: Vec<Principal>,
    /// When it was created.
    pub issued_ms: i64,
    /// When it ends, unless somebody renews it.
    pub expires_ms: i64,
    /// When it ends at the latest.
    pub max_ms: i64,
    /// The groups in the access token with which the owner has asked for it. Without them, a user could shed a denied group.
    /// They are unknown for a token from below level 1 of `coreline.format.version`.
    #[serde(default = "Groups::unknown")]
    pub groups: Groups,
}

impl DelegationToken {
    /// Returns the token's HMAC, by which clients name it to renew or end it. It is not stored: whoever knows
    /// `delegation.token.secret.key` can compute it.
    pub fn hmac(&self, secret_key: &Secret) -> Secret {
        let key = hmac::Key::new(hmac::HMAC_SHA512, secret_key.expose());
        let signed = hmac::sign(&key, self.id.as_bytes());
        Secret::new([&signed.as_ref()[..MAC_LEN], self.id.as_bytes()].concat())
    }

    /// Returns the password of clients that log in with the token: its HMAC in base64.
    pub fn password(&self, secret_key: &Secret) -> Secret {
        Secret::new(STANDARD.encode(self.hmac(secret_key).expose()))
    }

    /// Returns true if nobody can use the token any more.
    pub fn has_ended(&self, now_ms: i64) -> bool {
        self.expires_ms < now_ms || self.max_ms < now_ms
    }

    /// Returns true if somebody may renew the token or end it.
    pub(crate) fn may_be_renewed_by(&self, principal: &Principal) -> bool {
        self.owner == *principal || self.renewers.contains(principal)
    }

    /// Returns true if somebody may see the token without any further right.
    pub fn concerns(&self, principal: &Principal) -> bool {
        self.requester == *principal || self.may_be_renewed_by(principal)
    }
}

/// The settings `delegation.token.…` of a node that has a secret key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// `delegation.token.secret.key`.
    pub secret_key: Secret,
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_ms_max: i64,
    /// `delegation.token.expiry.time.ms`: for how long a new or renewed token can be used.
    pub renewed_for_ms: i64,
}

/// Who is to get a token, and for whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRequest {
    /// Whose rights the token gives.
    pub owner: Principal,
    /// The client.
    pub requester: Principal,
    /// Who may renew it.
    pub renewers: Vec<Principal>,
    /// How long it may live, if renewed; as long as possible if this is not positive.
    pub lifetime_ms: i64,
}

impl TokenRules {
    /// Makes a new token.
    pub fn create(&self, id: String, request: TokenRequest, now_ms: i64) -> DelegationToken {
        let TokenRequest { owner, requester, renewers, lifetime_ms } = request;
        let max_ms = now_ms.saturating_add(at_most(self.lifetime_ms_max, lifetime_ms));
        let expires_ms = now_ms.saturating_add(self.renewed_for_ms).min(max_ms);
        DelegationToken {
            id,
            owner,
            requester,
            renewers,
            issued_ms: now_ms,
            expires_ms,
            max_ms,
            groups: Groups::unknown(),
        }
    }

    /// Returns the token with this HMAC.
    pub fn find<'a>(&self, tokens: &'a CowMap<String, DelegationToken>, hmac: &[u8]) -> Option<&'a DelegationToken> {
        let (_, id) = hmac.split_at_checked(MAC_LEN)?;
        tokens.get(std::str::from_utf8(id).ok()?).filter(|token| token.hmac(&self.secret_key).is(hmac))
    }

    /// Returns when a token ends that a client renews: after `period_ms`, or as late as possible if that is not
    /// positive.
    ///
    /// # Errors
    /// The token has ended, or is not the client's.
    pub fn renew(
        &self,
        token: &DelegationToken,
        client: &Principal,
        period_ms: i64,
        now_ms: i64,
    ) -> Result<i64, ErrorCode> {
        if token.has_ended(now_ms) {
            return Err(ErrorCode::DelegationTokenExpired);
        }
        if !token.may_be_renewed_by(client) {
            return Err(ErrorCode::DelegationTokenOwnerMismatch);
        }
        Ok(now_ms.saturating_add(at_most(self.renewed_for_ms, period_ms)).min(token.max_ms))
    }
}

/// Returns when a token ends that a client wants to end after `period_ms`; `None` for at once, if that is negative.
///
/// # Errors
/// The token has ended, or is not the client's.
pub fn end_after(
    token: &DelegationToken,
    client: &Principal,
    period_ms: i64,
    now_ms: i64,
) -> Result<Option<i64>, ErrorCode> {
    if !token.may_be_renewed_by(client) {
        return Err(ErrorCode::DelegationTokenOwnerMismatch);
    }
    if period_ms < 0 {
        return Ok(None);
    }
    if token.has_ended(now_ms) {
        return Err(ErrorCode::DelegationTokenExpired);
    }
    Ok(Some(now_ms.saturating_add(period_ms).min(token.max_ms)))
}

/// Returns true if a client may ask for tokens, and see them: it has proved who it is, and not with a token.
pub fn may_handle_tokens(client: &Identity) -> bool {
    let is_anonymous = *client.principal == Principal::anonymous();
    !client.by_token
        && match client.protocol {
            SecurityProtocol::Plaintext => false,
            SecurityProtocol::Ssl => !is_anonymous,
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
        }
}

/// Returns what was asked for, but not more than `max`; `max` if nothing was.
fn at_most(max: i64, asked: i64) -> i64 {
    if asked > 0 { asked.min(max) } else { max }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    const HOUR: i64 = 3_600_000;

    fn rules(key: &str) -> TokenRules {
        TokenRules { secret_key: Secret::new(key), lifetime_ms_max: 10 * HOUR, renewed_for_ms: 2 * HOUR }
    }

    fn created(lifetime_ms: i64, now_ms: i64) -> DelegationToken {
        let [owner, requester, renewer] = ["alice", "bob", "carol"].map(Principal::user);
        let request = TokenRequest { owner, requester, renewers: vec![renewer], lifetime_ms };
        rules("key").create("sYv1yAYxRbSvBsM5A5kOYQ".to_owned(), request, now_ms)
    }

    #[test]
    fn a_token_is_found_by_its_hmac_only() {
        let token = created(0, 0);
        let mut tokens = CowMap::default();
        tokens.insert(token.id.clone(), token.clone());
        let (hmac, other) = (token.hmac(&Secret::new("key")), token.hmac(&Secret::new("other")));
        assert_eq!((hmac.expose().len(), hmac == other), (64, false));
        assert_eq!(rules("key").find(&tokens, hmac.expose()), Some(&token));
        for bit in 0..64 * 8 {
            let mut wrong = hmac.expose().to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(rules("key").find(&tokens, &wrong), None, "bit {bit}");
        }
        for wrong in [other.expose(), b"", token.id.as_bytes(), &hmac.expose()[..63]] {
            assert_eq!(rules("key").find(&tokens, wrong), None);
        }
        let password = token.password(&Secret::new("key"));
        assert_eq!(STANDARD.decode(password.expose()).as_deref(), Ok(hmac.expose()));
    }

    #[test]
    fn tokens_end_in_time() {
        let ends = |token: &DelegationToken| (token.issued_ms, token.expires_ms / HOUR, token.max_ms / HOUR);
        assert_eq!(ends(&created(0, 0)), (0, 2, 10));
        assert_eq!(ends(&created(HOUR, 0)), (0, 1, 1));
        assert_eq!(ends(&created(i64::MAX, 0)), (0, 2, 10));
        assert_eq!(created(-1, i64::MAX).max_ms, i64::MAX, "no overflow");
        let token = created(0, 0);
        assert!(!token.has_ended(2 * HOUR) && token.has_ended(2 * HOUR + 1));
        let renewed = DelegationToken { expires_ms: 99 * HOUR, ..token };
        assert!(!renewed.has_ended(10 * HOUR) && renewed.has_ended(10 * HOUR + 1));
    }

    #[test]
    fn tokens_are_renewed_and_ended_by_their_owners_and_renewers() {
        use ErrorCode::{DelegationTokenExpired as Expired, DelegationTokenOwnerMismatch as Mismatch};
        let token = created(0, 0);
        let renew = |who: &str, period, now| rules("key").renew(&token, &Principal::user(who), period, now);
        assert_eq!(renew("alice", 0, HOUR), Ok(3 * HOUR));
        assert_eq!(renew("carol", HOUR / 2, HOUR), Ok(HOUR + HOUR / 2));
        assert_eq!(renew("carol", 9 * HOUR, HOUR), Ok(3 * HOUR));
        assert_eq!(renew("bob", 0, HOUR), Err(Mismatch), "as in Kafka, whoever has asked for the token may not");
        assert_eq!(renew("dave", 0, 3 * HOUR), Err(Expired));
        let late = DelegationToken { expires_ms: 9 * HOUR, ..token.clone() };
        assert_eq!(rules("key").renew(&late, &Principal::user("alice"), 0, 9 * HOUR), Ok(10 * HOUR));

        let end = |who: &str, period, now| end_after(&token, &Principal::user(who), period, now);
        assert_eq!((end("carol", -1, HOUR), end("alice", -1, 3 * HOUR)), (Ok(None), Ok(None)));
        assert_eq!((end("alice", 0, HOUR), end("alice", 20 * HOUR, HOUR)), (Ok(Some(HOUR)), Ok(Some(10 * HOUR))));
        assert_eq!((end("bob", -1, HOUR), end("alice", 0, 3 * HOUR)), (Err(Mismatch), Err(Expired)));
        let sees = ["alice", "bob", "carol", "dave"].map(|name| token.concerns(&Principal::user(name)));
        assert_eq!(sees, [true, true, true, false]);
    }

    #[test]
    fn only_clients_that_have_proved_who_they_are_handle_tokens() {
        use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
        let alice = |protocol, by_token| Identity {
            principal: Arc::new(Principal::user("alice")),
            by_token,
            ..Identity::anonymous(protocol)
        };
        let table = [
            (alice(Ssl, false), true),
            (alice(SaslSsl, false), true),
            (alice(SaslPlaintext, false), true),
            (alice(SaslSsl, true), false),
            (alice(Plaintext, false), false),
            (Identity::anonymous(Ssl), false),
            (Identity::anonymous(Plaintext), false),
        ];
        for (client, may) in table {
            assert_eq!(may_handle_tokens(&client), may, "{client:?}");
        }
    }
}
