//! Single sign-on: a session that begins at an identity provider, by OpenID Connect's authorization code flow with PKCE.
//!
//! ```text
//! browser ─▶ /console/login/start ─▶ the provider's login page ─▶ /console/login/callback?code&state ─▶ session
//!                 └ sets a cookie                                      └ the node exchanges the code for an ID token
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `attempt` | ties a login to its browser, without memory on the node |
//! | `logout` | ends the user's session at the provider, too |
//! | `messages` | what is sent, and what a response must say |
//! | `provider` | sends the requests |
//! | `scopes` | which scopes the provider has granted |
//! | `user` | reads the user's name and groups from the provider's claims |

mod attempt;
mod logout;
mod messages;
mod provider;
mod scopes;
mod user;

use super::{Logins, Proof};
use crate::answer::Refusal;
use crate::now;
use crate::request::{Head, Params};
use crate::tasks;
use attempt::{Attempts, MINUTES_MAX};
use coreline_client::now_ms;
use coreline_client::users::fill_randomly;
use coreline_cluster::controller::security::SecurityImage;
use coreline_formats::{Error, failure};
use coreline_node::security::audit;
use coreline_security::Principal;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use messages::{Claims, Metadata, unverified_claims, user_info_in};
use ring::hmac;
use std::sync::Arc;
use user::User;

pub(super) use provider::Provider;
pub(crate) use provider::THREADS_MAX;

/// The name of this way to log in, for the audit log.
const MECHANISM: &str = "OpenID Connect";

/// Why a user is not logged in.
#[derive(Debug)]
enum Failure {
    /// The user is told the reason.
    Rejected(Error),
    /// Only the log has the reason, which may name internal addresses and files.
    Unavailable(Error),
}

/// Where a browser goes next, and the `Set-Cookie` header that it gets.
type Redirect = (String, HeaderValue);

fn random() -> Result<[u8; 32], Failure> {
    let mut bytes = [0; 32];
    fill_randomly(&mut bytes).map_err(Failure::Unavailable)?;
    Ok(bytes)
}

impl Provider {
    /// Browsers send no `Origin` when they follow a link, so only the settings tell of a proxy that terminates TLS.
    fn has_secure_cookies(&self) -> bool {
        self.settings.redirect_url.starts_with("https://")
    }
}

impl Logins {
    /// Returns the address of the login page to which the provider leads back; `None` without a provider. A login must begin
    /// there, because its cookie is only sent to the same host.
    pub(crate) fn single_sign_on_page(&self) -> Option<&str> {
        self.provider.as_ref()?.settings.redirect_url.strip_suffix("/callback")
    }

    /// Logs a warning if the provider cannot be used, so that the first user is not the one who finds that out.
    pub(crate) fn check_provider(&self) {
        let Some(provider) = self.provider.clone() else { return };
        drop(tasks::spawn_blocking(move || {
            if let Err(why) = provider.metadata() {
                tracing::warn!("single sign-on is not available, and each login will try again: {why}");
            }
        }));
    }

    fn provider_and_attempts(&self) -> Result<(&Arc<Provider>, Attempts<'_>), Failure> {
        let provider = self.provider.as_ref();
        let provider = provider.ok_or_else(|| Failure::Rejected("this node has no identity provider".into()))?;
        let key = self.key.as_ref().ok_or_else(|| Failure::Unavailable("the node has no random key".into()))?;
        Ok((provider, Attempts { key, node: self.node_id }))
    }

    fn attempt_cookie_name(&self) -> String {
        format!("coreline-login-{}", self.node_id)
    }

    /// Logs a failure, and returns what its user is told.
    async fn report<T>(&self, head: &Head, user: Option<&str>, result: Result<T, Failure>) -> Result<T, Refusal> {
        let (refusal, why) = match result {
            Ok(done) => return Ok(done),
            Err(Failure::Rejected(why)) => (Refusal::new(StatusCode::FORBIDDEN, why.message()), why),
            Err(Failure::Unavailable(why)) => {
                let told = "the identity provider is not available, and the node's log has the reason. Try again later, \
                            or use a password";
                (Refusal::new(StatusCode::SERVICE_UNAVAILABLE, told), why)
            }
        };
        audit::http::login_failed(head.peer, MECHANISM, user, why.message());
        self.fail(head, &format!("{MECHANISM}: {why}")).await;
        Err(refusal)
    }

    /// Sends a browser to the provider. `next` is the page that follows the login.
    pub(crate) async fn begin_single_sign_on(&self, head: &Head, next: &str) -> Result<Redirect, Refusal> {
        self.report(head, None, self.send_to_provider(head, next).await).await
    }

    async fn send_to_provider(&self, head: &Head, next: &str) -> Result<Redirect, Failure> {
        let ((provider, attempts), name) = (self.provider_and_attempts()?, self.attempt_cookie_name());
        let cookie = attempt::cookie(super::cookie(head, &name), random()?);
        let attempt = attempts.begin(&cookie, next, random()?, now_ms());
        let url = provider.ask(head.peer.ip(), move |this, metadata| metadata.login_url(&this.settings, &attempt));
        let value = format!("{cookie}; Max-Age={}", MINUTES_MAX * 60);
        Ok((url.await?, super::set_cookie(&name, &value, provider.has_secure_cookies())))
    }

    /// Begins the session of a browser that comes back from the provider.
    pub(crate) async fn finish_single_sign_on(&self, head: &Head, known: &SecurityImage) -> Result<Redirect, Refusal> {
        let mut user = None;
        let result = self.receive_from_provider(head, known, &mut user).await;
        self.report(head, user.as_deref(), result).await
    }

    /// Sets `claimed` to the name of the user once the ID token has proved valid.
    async fn receive_from_provider(
        &self,
        head: &Head,
        known: &SecurityImage,
        claimed: &mut Option<String>,
    ) -> Result<Redirect, Failure> {
        let (provider, attempts) = self.provider_and_attempts()?;
        let (cookie, state) = (super::cookie(head, &self.attempt_cookie_name()), head.query.get("state"));
        let attempt = attempts.resume(cookie, state.unwrap_or_default(), now_ms()).map_err(Failure::Rejected)?;
        let (next, response, roles) = (attempt.next.clone(), head.query.clone(), known.acls.roles().clone());
        let claim = roles.are_enabled().then(|| roles.claim().to_owned());
        let user =
            provider.ask(head.peer.ip(), move |this, metadata| this.user_of(metadata, &attempt, &response, &roles));
        let (name, admission, id_token) = user.await?;
        *claimed = Some(name);
        let (User { name, groups, warning }, settings) = (admission?, &provider.settings);
        // Nodes and local administrators are named there, and a user may be able to choose its name at the provider.
        let is_super_user =
            self.authorizer.as_ref().is_some_and(|rules| rules.super_users.contains(&Principal::user(name.as_str())));
        if is_super_user && settings.user_prefix.is_empty() {
            return Err(Failure::Rejected(failure!(
                "{name:?} is a name in super.users, which needs a coreline.http.oidc.user.prefix that is not empty"
            )));
        }
        let random = random()?;
        self.end_session(head);
        audit::http::logged_in(head.peer, MECHANISM, &name);
        tracing::info!(user = name.as_str(), client = %head.peer, mechanism = MECHANISM, "console login");
        if let Some(warning) = warning {
            tracing::warn!(user = name.as_str(), "{warning}");
        }
        let proof = Proof::Provider { groups, claim, id_token: logout::hint(id_token) };
        let session =
            self.sessions().begin(&name, (proof, self.disconnections.mark()), random, now().plus(settings.session));
        Ok((next, super::set_cookie(&self.cookie_name, &session, provider.has_secure_cookies())))
    }
}

/// Reads bytes as each message that a provider or a browser sends during a login, for fuzzing.
///
/// # Panics
/// If they pass as the `state` of a login that never began.
#[doc(hidden)]
pub fn fuzz_single_sign_on(data: &[u8]) {
    if let Ok(metadata) = Metadata::parse(data, "https://idp") {
        let _ = metadata.code_in(&Params::parse(data));
    }
    let _ = user_info_in(data, &Claims::new());
    let (key, text) = (hmac::Key::new(hmac::HMAC_SHA256, b"key"), String::from_utf8_lossy(data));
    let _ = (unverified_claims(&text), scopes::unconfirmed("email", &text));
    assert!(Attempts { key: &key, node: 1 }.resume(Some("cookie"), &text, 0).is_err(), "no login has begun");
}
