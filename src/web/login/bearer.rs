//! Bearer tokens (RFC 6750). A token is valid here if a listener with OAUTHBEARER would accept it.

use coreline_client::now_ms;
use coreline_config::BrokerConfig;
use coreline_formats::Error;
use coreline_io::Blocking;
use coreline_node::security::issuer_keys::IssuerKeys;
use coreline_security::oauth::AccessToken;
use coreline_security::settings::TokenCheck;
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::time::sleep;

/// Why a token does not authenticate its sender, for the log.
#[derive(Debug)]
pub(super) enum Rejection {
    Invalid(Error),
    /// The provider's keys are not available, so the token may well be valid.
    NoKeys(Error),
}

/// The rules of one listener.
#[derive(Debug)]
struct Validator {
    check: TokenCheck,
    /// Fetched from the first token on, so that nodes whose HTTP clients use none do not ask the provider twice.
    keys: OnceCell<Arc<IssuerKeys>>,
}

impl Validator {
    async fn user_of(&self, token: &str) -> Result<AccessToken, Rejection> {
        let checked = match &self.check {
            TokenCheck::Unsecured(rules) => rules.check(token, now_ms()),
            TokenCheck::Signed { source, rules } => {
                let open = async || IssuerKeys::open(source, &Blocking::inline()).await;
                let issuer = self.keys.get_or_try_init(open).await.map_err(Rejection::NoKeys)?;
                let keys = issuer.for_token(token, sleep).await.map_err(Rejection::NoKeys)?;
                rules.check(token, &keys, now_ms())
            }
        };
        checked.map_err(|refusal| Rejection::Invalid(refusal.why.into()))
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct BearerTokens(Vec<Validator>);

impl BearerTokens {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        // Anybody can make an unsigned token. A listener for local tests must not open the HTTP side to the network.
        let is_local =
            config.http_listener.as_ref().is_some_and(|http| http.is_loopback() && http.trusted_proxies.is_empty());
        let checks =
            config.listeners.iter().filter_map(|listener| listener.security.sasl.as_ref()?.access_tokens.clone());
        let checks = checks.filter(|check| is_local || matches!(check, TokenCheck::Signed { .. }));
        Self(checks.map(|check| Validator { check, keys: OnceCell::new() }).collect())
    }

    /// Returns true if a listener may accept signed tokens for this audience.
    pub(super) fn accept_audience(&self, audience: &str) -> bool {
        self.0.iter().any(|validator| match &validator.check {
            TokenCheck::Signed { rules, .. } => {
                rules.any_audience || rules.audiences.iter().any(|each| each == audience)
            }
            TokenCheck::Unsecured(_) => false,
        })
    }

    /// Returns what a valid token says about its user. A request that a proxy has forwarded is not local.
    pub(super) async fn user_of(&self, token: &str, is_forwarded: bool) -> Result<AccessToken, Rejection> {
        let mut rejection = Rejection::Invalid("no listener accepts signed OAUTHBEARER tokens".into());
        for validator in self.0.iter().filter(|each| !is_forwarded || matches!(each.check, TokenCheck::Signed { .. })) {
            match (validator.user_of(token).await, &rejection) {
                (Ok(user), _) => return Ok(user),
                (Err(_), Rejection::NoKeys(_)) => {}
                (Err(other), _) => rejection = other,
            }
        }
        Err(rejection)
    }
}
