//! Access tokens for logins of this process by OAUTHBEARER.

use super::provider_request::ProviderRequest;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use coreline_security::oauth::token_request::{IssuedToken, read_answer};
use coreline_security::settings::{Address, ClientLogin, TokenEndpoint, TokenSource};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Another token is fetched after this part of the time for which one is good, in percent.
const RENEWED_AFTER: i64 = 80;
/// Pause between two attempts to renew a token. A request takes less, unless settings say otherwise. Logins wait for
/// the answer only if the last token ends before the next attempt.
const PAUSE_MS: i64 = 30_000;

/// Gets access tokens, and keeps the newest one while it is good.
#[derive(Debug, Default)]
pub(super) struct AccessTokens(Mutex<Option<Held>>);

#[derive(Debug)]
struct Held {
    issued: IssuedToken,
    /// When to get another one, in milliseconds since the Unix epoch.
    renew_ms: i64,
}

impl Held {
    fn new(issued: IssuedToken, now_ms: i64) -> Self {
        let good_for = issued.expires_ms.saturating_sub(now_ms).max(0);
        Self { issued, renew_ms: now_ms.saturating_add(good_for / 100 * RENEWED_AFTER) }
    }
}

impl AccessTokens {
    /// Adds an access token to a login that needs one. This may wait for a server, and for others who wait for it: call
    /// it on a thread that may block. `now_ms` is the time since the Unix epoch.
    ///
    /// # Errors
    /// Says why there is no token, and which setting to look at.
    pub(super) fn complete(&self, login: &ClientLogin, now_ms: i64) -> Result<ClientLogin, Error> {
        let Some(tokens) = &login.tokens else { return Ok(login.clone()) };
        let password = match &tokens.source {
            TokenSource::File(path) => read_token(path)?,
            TokenSource::Unsecured(own) => own.token(now_ms),
            TokenSource::Endpoint(endpoint) => self.issued(endpoint, now_ms)?,
        };
        Ok(ClientLogin { password, ..login.clone() })
    }

    /// Returns a login with the token that an identity provider has issued before, if that is good for a while; this
    /// never waits. Also returns true if it is time to [`AccessTokens::renew`] it: nobody else is told so meanwhile.
    pub(super) fn held(&self, login: &ClientLogin, now_ms: i64) -> Option<(ClientLogin, bool)> {
        // While somebody asks for a token with which to log in, there is no good one.
        let mut newest = self.0.try_lock().ok()?;
        let held = newest.as_mut().filter(|held| now_ms.saturating_add(PAUSE_MS) < held.issued.expires_ms)?;
        let is_due = now_ms >= held.renew_ms;
        if is_due {
            held.renew_ms = now_ms.saturating_add(PAUSE_MS);
        }
        Some((ClientLogin { password: held.issued.token.clone(), ..login.clone() }, is_due))
    }

    /// Asks for a newer token. Others use the one that is held until there is an answer, which may take as long as for
    /// [`AccessTokens::complete`].
    pub(super) fn renew(&self, login: &ClientLogin, now_ms: i64) {
        let Some(TokenSource::Endpoint(endpoint)) = login.tokens.as_ref().map(|tokens| &tokens.source) else { return };
        match request(endpoint) {
            Ok(issued) => *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Held::new(issued, now_ms)),
            Err(why) => tracing::warn!("{why}; using the previous access token until it expires"),
        }
    }

    fn issued(&self, endpoint: &TokenEndpoint, now_ms: i64) -> Result<Secret, Error> {
        // Locked during the request: whoever comes meanwhile gets the same token.
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(held) = held.as_ref().filter(|held| now_ms < held.renew_ms) {
            return Ok(held.issued.token.clone());
        }
        match request(endpoint) {
            Ok(issued) => {
                let token = issued.token.clone();
                *held = Some(Held::new(issued, now_ms));
                Ok(token)
            }
            Err(why) => match held.as_ref().filter(|held| now_ms < held.issued.expires_ms) {
                Some(held) => Ok(held.issued.token.clone()),
                None => Err(why),
            },
        }
    }
}

/// Asks an identity provider for a token.
fn request(endpoint: &TokenEndpoint) -> Result<IssuedToken, Error> {
    let TokenEndpoint { url, credentials, connect_within, answer_within, tls, proxy } = endpoint;
    let connect_within = *connect_within;
    let answer_within = *answer_within;
    let authorization = Some(credentials.authorization());
    let form = Some(credentials.body());
    let answer =
        ProviderRequest { url, tls, proxy: proxy.as_ref(), connect_within, answer_within, authorization, form }.send();
    let issued = answer.and_then(|(status, body)| read_answer(status, &body));
    issued.map_err(|why| about(&Address::Url(url.clone()), why.message()))
}

/// Reads a token that somebody else keeps in a file.
fn read_token(path: &Path) -> Result<Secret, Error> {
    let wrong = |why: &str| about(&Address::File(path.to_owned()), why);
    let bytes = std::fs::read(path).map_err(|cause| wrong(&format!("it cannot be read: {cause}")))?;
    let text = decode(&bytes).map_err(|cause| wrong(&format!("it cannot be read: {cause}")))?;
    let token = text.trim();
    if token.is_empty() { Err(wrong("it is empty")) } else { Ok(Secret::new(token)) }
}

/// Returns an error about the address of tokens.
fn about(address: &Address, why: &str) -> Error {
    failure!("sasl.oauthbearer.token.endpoint.url: {address}: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::provider_request::tests::{answer, provider};
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use coreline_security::oauth::test_provider::Provider;
    use serde_json::json;

    fn login(url: &str) -> ClientLogin {
        let find = |key: &str| match key {
            "sasl.mechanism" => Some("OAUTHBEARER".to_owned()),
            "sasl.oauthbearer.token.endpoint.url" => Some(url.to_owned()),
            "sasl.oauthbearer.client.credentials.client.id" => Some("me".to_owned()),
            "sasl.oauthbearer.client.credentials.client.secret" => Some("hunter2".to_owned()),
            "sasl.oauthbearer.scope" => Some("kafka".to_owned()),
            _ => None,
        };
        ClientLogin::read("sasl.mechanism", &find).expect("valid settings")
    }

    #[test]
    fn a_token_is_used_until_there_is_a_newer_one() {
        let issuer = Provider::new("key");
        let [first, second] = [1100, 2000].map(|seconds| issuer.token(&json!({"exp": seconds})));
        let issued = |token: &str| answer(200, &json!({"access_token": token}).to_string());
        let refused = answer(401, r#"{"error":"invalid_client"}"#);
        let (url, requests) = provider(vec![issued(&first), refused.clone(), issued(&second), refused]);
        let (tokens, login) = (AccessTokens::default(), login(&format!("{url}/token")));
        // The time in seconds, the token, and the number of requests. The first token is renewed after 80 seconds.
        for (now, expected, asked) in [
            (1000, Some(&first), 1),
            (1079, Some(&first), 0),
            (1080, Some(&first), 1),
            (1081, Some(&second), 1),
            (1816, Some(&second), 0),
            (2000, None, 1),
        ] {
            let found = tokens.complete(&login, now * 1000);
            let password = found.as_ref().ok().map(|login| login.password.clone());
            assert_eq!(password, expected.map(|token| Secret::new(token.as_str())), "{now}: {found:?}");
            let sent: Vec<String> = requests.try_iter().collect();
            assert_eq!(sent.len(), asked, "{now}");
            for request in sent {
                let who = format!("uthorization: Basic {}\r\n", STANDARD.encode("me:hunter2"));
                assert!(request.starts_with("POST /token HTTP/1.1\r\n") && request.contains(&who), "{request}");
                assert!(request.ends_with("\r\n\r\ngrant_type=client_credentials&scope=kafka"), "{request}");
            }
            if let Err(why) = found {
                let expected = "/token: it returned HTTP status 401 \"invalid_client\"";
                assert!(why.message().ends_with(expected) && !why.message().contains("hunter2"), "{why}");
            }
        }
    }

    /// A provider that cannot be reached must not part nodes that have a good token.
    #[test]
    fn nobody_waits_while_a_token_is_renewed() {
        let issuer = Provider::new("key");
        let [first, second] = [2000, 3000].map(|seconds| issuer.token(&json!({"exp": seconds})));
        let issued = |token: &str| answer(200, &json!({"access_token": token}).to_string());
        let (url, _) = provider(vec![issued(&first), answer(503, "{}"), issued(&second)]);
        let (tokens, login) = (AccessTokens::default(), login(&url));
        // The time is in seconds. The first token is renewed after 800, and logins wait in its last 30.
        let held = |now: i64| tokens.held(&login, now * 1000).map(|(login, is_due)| (login.password, is_due));
        let [first, second] = [first, second].map(Secret::new);
        assert_eq!(held(1000), None);
        assert_eq!(tokens.complete(&login, 1_000_000).map(|login| login.password), Ok(first.clone()));
        let expected = [(1799, false), (1800, true), (1801, false), (1830, true)];
        assert_eq!(expected.map(|(now, _)| held(now)), expected.map(|(_, is_due)| Some((first.clone(), is_due))));
        tokens.renew(&login, 1_830_000);
        assert_eq!([1831, 1969, 1970].map(held), [Some((first.clone(), false)), Some((first, true)), None]);
        tokens.renew(&login, 1_970_000);
        assert_eq!(held(1970), Some((second, false)));
    }
}
