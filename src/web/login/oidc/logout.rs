//! The logout at the identity provider, which the login page offers after the logout from the console.
//!
//! ```text
//! POST /console/logout ─▶ the login page ─▶ /console/login/end ─▶ the provider's logout page?id_token_hint
//!         └ the session's cookie is replaced by one that finds only its ID token
//! ```
//!
//! Okta refuses a logout without that token.

use super::messages::unverified_claims;
use super::random;
use crate::login::{Logins, Proof, cookie};
use crate::now;
use crate::request::Head;
use coreline_security::Secret;
use hyper::header::HeaderValue;
use serde_json::Value;
use std::time::Duration;

/// How long the ID token is kept after the logout from the console.
const KEPT: Duration = Duration::from_secs(15 * 60);
/// Servers commonly refuse a request line of more than 8 KiB. It also limits the memory of a session.
const HINT_BYTES_MAX: usize = 7 * 1024;

/// Returns an ID token if it fits into the address of the logout page.
pub(super) fn hint(id_token: Secret) -> Option<Secret> {
    (id_token.expose().len() <= HINT_BYTES_MAX).then_some(id_token)
}

impl Logins {
    /// Returns the user of a request's session, and its [`hint`], if the session began at the provider.
    fn single_sign_on_session(&self, head: &Head) -> Option<(String, Option<Secret>)> {
        match self.sessions().find(cookie(head, &self.cookie_name)?, now())? {
            (user, (Proof::Provider { id_token, .. }, _)) => Some((user.to_owned(), id_token.clone())),
            _ => None,
        }
    }

    /// Returns the cookie of a request whose user has logged out here, and may still log out at the provider.
    fn pending_logout<'a>(&self, head: &'a Head) -> Option<&'a str> {
        cookie(head, &self.cookie_name).filter(|cookie| self.logouts().find(cookie, now()).is_some())
    }

    /// Returns true if the session of a request began at the provider, and has not ended there.
    pub(crate) fn has_single_sign_on_session(&self, head: &Head) -> bool {
        self.single_sign_on_session(head).is_some() || self.pending_logout(head).is_some()
    }

    /// Ends the session of a request, if it has one. Returns the `Set-Cookie` header that deletes or replaces its cookie.
    pub(crate) fn log_out(&self, head: &Head) -> HeaderValue {
        // A second logout, as from another tab, must not drop the ID token.
        if let Some(value) = self.pending_logout(head) {
            return self.session_cookie(head, &format!("{value}; Max-Age={}", KEPT.as_secs()));
        }
        let session = self.single_sign_on_session(head);
        let deletion = self.end_session(head);
        let (Some((user, id_token)), Ok(random)) = (session, random()) else { return deletion };
        let Some(id_token) = id_token else {
            tracing::warn!(
                user = user.as_str(),
                "a logout at the identity provider will have no id_token_hint, because the ID token exceeds {} KiB: have \
                 the provider send fewer claims",
                HINT_BYTES_MAX / 1024
            );
            return deletion;
        };
        let value = self.logouts().begin(&user, id_token, random, now().plus(KEPT));
        self.session_cookie(head, &format!("{value}; Max-Age={}", KEPT.as_secs()))
    }

    /// Returns true if a listener may accept an ID token, which can have other audiences than the console.
    fn is_access_token(&self, id_token: &Secret) -> bool {
        let claims = unverified_claims(&String::from_utf8_lossy(id_token.expose())).unwrap_or_default();
        let is_accepted = |audience: &Value| audience.as_str().is_none_or(|one| self.tokens.accept_audience(one));
        match claims.get("aud").unwrap_or(&Value::Null) {
            Value::Array(audiences) => audiences.iter().any(is_accepted),
            audience => is_accepted(audience),
        }
    }

    /// Returns the provider's logout page; `None` if it has none, or cannot be asked. A browser gets its ID token only once.
    pub(crate) async fn provider_logout_page(&self, head: &Head) -> Option<String> {
        let (provider, cookie) = (self.provider.as_ref()?, cookie(head, &self.cookie_name).unwrap_or_default());
        let mut id_token = self.logouts().find(cookie, now()).map(|(_, token)| token.clone());
        // The address stays in the browser's history, where the token would outlast the logout as a credential.
        if id_token.as_ref().is_some_and(|token| self.is_access_token(token)) {
            tracing::warn!(
                "the logout at the identity provider has no id_token_hint, because a listener would accept that token: set \
                 a sasl.oauthbearer.expected.audience that is no audience of the console's ID tokens"
            );
            id_token = None;
        }
        let url = provider
            .ask(head.peer.ip(), move |this, metadata| Ok(metadata.logout_url(&this.settings, id_token.as_ref())));
        let url = url.await.ok()?;
        self.logouts().end(cookie);
        url
    }
}
