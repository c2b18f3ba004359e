//! What the console and an identity provider say to each other (OpenID Connect Core 1.0, section 3.1, and Discovery 1.0).
//! The crate `oauth2` implements the code flow with PKCE. Signatures and times are checked as for OAUTHBEARER. No I/O.

use super::Failure;
use super::attempt::Attempt;
use crate::request::Params;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use coreline_config::OidcSettings;
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use coreline_security::oauth::KeySet;
use coreline_security::oauth::claims::SignedRules;
use oauth2::basic::{
    BasicErrorResponse, BasicErrorResponseType, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet, EndpointSet,
    ExtraTokenFields, HttpRequest, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RequestTokenError, Scope,
    StandardRevocableToken, StandardTokenResponse, TokenResponse, TokenUrl, http,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::io;

/// How much the clocks of the provider and the node may differ.
const CLOCK_SKEW_MS: i64 = 30_000;
/// How much of a provider's text is repeated in an error.
const QUOTED_CHARS: usize = 200;

/// What the provider says about a user.
pub(super) type Claims = Map<String, Value>;

fn quoted(text: &str) -> String {
    format!("{:?}", text.trim().chars().take(QUOTED_CHARS).collect::<String>())
}

/// What OpenID Connect adds to the token response of OAuth.
#[derive(Debug, Deserialize, Serialize)]
struct IdToken {
    id_token: String,
}

impl ExtraTokenFields for IdToken {}

/// The console as a client of OAuth, with or without the endpoints for authorization and tokens.
type Client<Endpoint> = oauth2::Client<
    BasicErrorResponse,
    StandardTokenResponse<IdToken, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    Endpoint,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    Endpoint,
>;

/// What a provider publishes about itself.
#[derive(Debug, Deserialize)]
pub(super) struct Metadata {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    pub jwks_uri: String,
    pub userinfo_endpoint: Option<String>,
    end_session_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    code_challenge_methods_supported: Option<Vec<String>>,
    authorization_response_iss_parameter_supported: Option<bool>,
}

/// Returns true if a provider has a list of methods, and this one is not in it.
fn lacks(methods: Option<&[String]>, method: &str) -> bool {
    methods.is_some_and(|all| all.iter().all(|each| each != method))
}

impl Metadata {
    pub(super) fn address(issuer: &str) -> String {
        format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))
    }

    pub(super) fn parse(text: &[u8], issuer: &str) -> Result<Self, Error> {
        let read: Self =
            serde_json::from_slice(text).map_err(|error| failure!("expected OpenID provider metadata: {error}"))?;
        if read.issuer != issuer {
            let found = quoted(&read.issuer);
            return Err(failure!("its issuer is {found}, but coreline.http.oidc.issuer is {issuer:?}"));
        }
        let is_allowed = |url: &str| {
            let has_scheme = url.starts_with("https://") || url.starts_with("http://") && issuer.starts_with("http://");
            has_scheme && url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#')
        };
        let needed = [&*read.authorization_endpoint, &*read.token_endpoint, &read.jwks_uri];
        let mut endpoints = needed.iter().copied().chain(&read.userinfo_endpoint).chain(&read.end_session_endpoint);
        if let Some(url) = endpoints.find(|url| !is_allowed(url)) {
            return Err(failure!("expected https:// URLs as its endpoints, got {}", quoted(url)));
        }
        if lacks(read.code_challenge_methods_supported.as_deref(), "S256") {
            return Err("the provider does not support PKCE with the method S256".into());
        }
        Ok(read)
    }

    fn client(&self, settings: &OidcSettings) -> Result<Client<EndpointSet>, Failure> {
        let redirect = RedirectUrl::new(settings.redirect_url.clone()).map_err(|why| {
            Failure::Unavailable(failure!("coreline.http.oidc.redirect.url is not a valid URL: {why}"))
        })?;
        let wants_form = lacks(self.token_endpoint_auth_methods_supported.as_deref(), "client_secret_basic");
        let client = Client::<EndpointNotSet>::new(ClientId::new(settings.client_id.clone()))
            .set_auth_uri(self.authorization_endpoint.clone())
            .set_token_uri(self.token_endpoint.clone())
            .set_redirect_uri(redirect)
            .set_auth_type(if wants_form { AuthType::RequestBody } else { AuthType::BasicAuth });
        Ok(match &settings.client_secret {
            Some(secret) => {
                client.set_client_secret(ClientSecret::new(String::from_utf8_lossy(secret.expose()).into_owned()))
            }
            None => client,
        })
    }

    /// Returns the provider's login page.
    pub(super) fn login_url(&self, settings: &OidcSettings, attempt: &Attempt) -> Result<String, Failure> {
        let (client, verifier) = (self.client(settings)?, PkceCodeVerifier::new(attempt.verifier.clone()));
        let (url, _) = client
            .authorize_url(|| CsrfToken::new(attempt.state.clone()))
            .add_scopes(settings.scope.split(' ').map(|scope| Scope::new(scope.to_owned())))
            .add_extra_param("nonce", attempt.nonce.as_str())
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier))
            .url();
        Ok(url.into())
    }

    /// Returns the provider's logout page, if it has one (RP-Initiated Logout 1.0).
    pub(super) fn logout_url(&self, settings: &OidcSettings, id_token: Option<&Secret>) -> Option<String> {
        let mut url = oauth2::url::Url::parse(self.end_session_endpoint.as_ref()?).ok()?;
        url.query_pairs_mut().append_pair("client_id", &settings.client_id);
        if let Some(token) = id_token {
            url.query_pairs_mut().append_pair("id_token_hint", &String::from_utf8_lossy(token.expose()));
        }
        Some(url.into())
    }

    /// Returns the authorization code that a browser brings from the provider. `iss` (RFC 9207) keeps the code of another
    /// provider from being sent to this one.
    pub(super) fn code_in<'a>(&self, response: &'a Params) -> Result<&'a str, Error> {
        let is_promised = self.authorization_response_iss_parameter_supported == Some(true);
        if response.get("iss").map_or(is_promised, |issuer| issuer != self.issuer) {
            return Err("the response does not name the configured identity provider in its parameter iss".into());
        }
        if let Some(error) = response.get("error") {
            let why = quoted(&format!("{error} {}", response.get("error_description").unwrap_or_default()));
            return Err(failure!("the identity provider responded with {why}"));
        }
        response.get("code").ok_or_else(|| "the identity provider's response has no code".into())
    }

    /// Exchanges a code for tokens. `post` gets a URL, the header `Authorization` and a form, and returns a status and a body.
    pub(super) fn exchange(
        &self,
        settings: &OidcSettings,
        attempt: &Attempt,
        code: &str,
        post: impl Fn(&str, Option<Secret>, String) -> Result<(u16, Vec<u8>), Error>,
    ) -> Result<Tokens, Failure> {
        let send = |request: HttpRequest| {
            let header = request.headers().get("authorization").and_then(|value| value.to_str().ok());
            let form = String::from_utf8_lossy(request.body()).into_owned();
            let (status, body) =
                post(self.token_endpoint.as_str(), header.map(Secret::new), form).map_err(io::Error::other)?;
            http::Response::builder().status(status).body(without_expiry(body)).map_err(io::Error::other)
        };
        let client = self.client(settings)?;
        let request = client.exchange_code(AuthorizationCode::new(code.to_owned()));
        let check_client = "check coreline.http.oidc.client.id and coreline.http.oidc.client.secret";
        let (why, advice) = match request
            .set_pkce_verifier(PkceCodeVerifier::new(attempt.verifier.clone()))
            .request(&send)
        {
            Ok(tokens) => {
                return Ok(Tokens {
                    id: tokens.extra_fields().id_token.clone(),
                    access: tokens.access_token().secret().clone(),
                    scope: tokens.scopes().map(|all| Vec::from_iter(all.iter().map(|one| one.as_str())).join(" ")),
                });
            }
            Err(RequestTokenError::Request(why)) => return Err(Failure::Unavailable(failure!("{why}"))),
            Err(RequestTokenError::ServerResponse(error)) => {
                let is_stale = *error.error() == BasicErrorResponseType::InvalidGrant;
                (error.to_string(), if is_stale { "log in again" } else { check_client })
            }
            // The parser's message is left out, because it may quote a token.
            Err(RequestTokenError::Parse(error, _)) => (format!("invalid response at {}", error.path()), check_client),
            Err(RequestTokenError::Other(why)) => (why, check_client),
        };
        Err(Failure::Rejected(failure!("the identity provider issued no ID token ({}): {advice}", quoted(&why))))
    }
}

/// Removes `expires_in` from a token response. The console does not use it, and `oauth2` rejects the string that Microsoft
/// Entra's v1 endpoint sends there.
fn without_expiry(body: Vec<u8>) -> Vec<u8> {
    let Ok(mut response) = serde_json::from_slice::<Map<String, Value>>(&body) else { return body };
    response.remove("expires_in");
    Value::Object(response).to_string().into_bytes()
}

/// What the provider gives for a code. It has no `Debug`, so that no token is logged.
pub(super) struct Tokens {
    pub id: String,
    pub access: String,
    /// The granted scopes, separated by spaces; `None` if the provider does not name them.
    pub scope: Option<String>,
}

/// Checks the signature and the times of a token.
fn signed_claims(token: &str, keys: &KeySet, now_ms: i64) -> Result<Claims, Error> {
    // The callers have their own rules for the audience and the issuer.
    let rules = SignedRules {
        audiences: Vec::new(),
        any_audience: true,
        issuer: None,
        user_claim: "sub".to_owned(),
        scope_claim: String::new(),
        clock_skew_ms: CLOCK_SKEW_MS,
    };
    rules.check(token, keys, now_ms).map(|token| token.claims).map_err(|refusal| refusal.why.into())
}

/// Checks that the provider has issued an ID token to this console, for this login.
pub(super) fn claims_of(
    id_token: &str,
    keys: &KeySet,
    settings: &OidcSettings,
    nonce: &str,
    now_ms: i64,
) -> Result<Claims, Error> {
    let invalid = |why: &str| failure!("the ID token is invalid: {why}");
    let claims = signed_claims(id_token, keys, now_ms).map_err(|why| invalid(why.message()))?;
    let says = |name: &str, expected: &str| claims.get(name).and_then(Value::as_str) == Some(expected);
    let audiences = match claims.get("aud") {
        Some(Value::Array(all)) => &all[..],
        one => one.map(std::slice::from_ref).unwrap_or_default(),
    };
    let id = settings.client_id.as_str();
    let has_one_party = audiences.len() == 1 && !claims.contains_key("azp");
    let rules = [
        (says("iss", &settings.issuer), "it has another issuer"),
        (audiences.iter().any(|audience| audience.as_str() == Some(id)), "it is for another audience"),
        (has_one_party || says("azp", id), "it does not name the console as its authorized party (azp)"),
        (says("nonce", nonce), "it belongs to another login (nonce)"),
    ];
    match rules.into_iter().find(|(holds, _)| !holds) {
        Some((_, why)) => Err(invalid(why)),
        None => Ok(claims),
    }
}

/// Returns the payload of a JWT; `None` for an opaque token.
pub(super) fn unverified_claims(token: &str) -> Option<Claims> {
    let payload = token.split('.').nth(1)?.trim_end_matches('=');
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?).ok()
}

/// The access token that has come with a valid ID token.
#[derive(Debug)]
pub(super) enum AccessClaims {
    Opaque,
    /// It has the provider's signature, and the issuer and the subject of the ID token.
    Verified(Claims),
    /// Any other JWT. It may be for another API, whose roles must grant nothing here.
    Foreign(Claims),
}

impl AccessClaims {
    pub(super) fn of(token: &str, id_token: &Claims, keys: &KeySet, now_ms: i64) -> Self {
        let is_same_user = |claims: &Claims| ["iss", "sub"].iter().all(|name| claims.get(*name) == id_token.get(*name));
        match signed_claims(token, keys, now_ms).ok().filter(is_same_user) {
            Some(claims) => Self::Verified(claims),
            None => unverified_claims(token).map_or(Self::Opaque, Self::Foreign),
        }
    }
}

/// Returns the claims of a UserInfo response.
pub(super) fn user_info_in(body: &[u8], id_token: &Claims) -> Result<Claims, Error> {
    let claims = serde_json::from_slice::<Claims>(body).ok().filter(|claims| claims.get("sub") == id_token.get("sub"));
    claims.ok_or_else(|| "its response is not JSON about the user of the ID token".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_config::BrokerConfig;
    use coreline_security::oauth::test_provider::Provider;
    use proptest::prelude::*;
    use serde_json::json;
    use std::cell::Cell;

    const ISSUER: &str = "https://idp";
    /// The example of RFC 7636.
    const VERIFIER: &str = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
    const CHALLENGE: &str = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM";

    fn attempt() -> Attempt {
        let [state, nonce, verifier, next] = ["s", "n", VERIFIER, "/"].map(str::to_owned);
        Attempt { state, nonce, verifier, next }
    }

    /// Returns what becomes of a response of the token endpoint.
    fn tokens(status: u16, body: &Value) -> Result<Tokens, Failure> {
        let provider = metadata(&json!({})).expect("valid");
        provider.exchange(&settings(), &attempt(), "c", |_, _, _| Ok((status, body.to_string().into_bytes())))
    }

    fn settings() -> OidcSettings {
        let config = BrokerConfig::of(&[
            ("authorizer.class.name", ""),
            ("coreline.http.listener", "127.0.0.1:0"),
            ("coreline.http.oidc.issuer", ISSUER),
            ("coreline.http.oidc.client.id", "me"),
            ("coreline.http.oidc.redirect.url", "https://node/console/login/callback"),
        ]);
        config.oidc().expect("it has an issuer").clone()
    }

    fn changed(mut object: Value, changes: &Value) -> Value {
        for (name, value) in changes.as_object().expect("an object") {
            object[name] = value.clone();
        }
        object
    }

    fn metadata(changes: &Value) -> Result<Metadata, Error> {
        let valid = json!({"issuer": ISSUER, "authorization_endpoint": "https://idp/a?p=1",
            "token_endpoint": "https://idp/t", "jwks_uri": "https://idp/k"});
        Metadata::parse(changed(valid, changes).to_string().as_bytes(), ISSUER)
    }

    /// Checks that a result is an error with a text, or no error if that is empty.
    fn assert_outcome<T>(result: Result<T, Error>, expected: &str) {
        let why = result.err().map(Error::into_message).unwrap_or_default();
        assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "expected {expected:?}, got {why:?}");
    }

    #[test]
    fn metadata_must_be_of_the_issuer_and_keep_tls() {
        for (changes, expected) in [
            (json!({"code_challenge_methods_supported": ["plain", "S256"]}), ""),
            (json!({"code_challenge_methods_supported": ["plain"]}), "S256"),
            (json!({"issuer": "https://idp/"}), "its issuer is \"https://idp/\""),
            (json!({"token_endpoint": "http://idp/t"}), "expected https://"),
            (json!({"end_session_endpoint": "javascript:x"}), "expected https://"),
            (json!({"jwks_uri": null}), "expected OpenID provider metadata"),
        ] {
            assert_outcome(metadata(&changes), expected);
        }
    }

    #[test]
    fn a_response_names_its_issuer_if_the_provider_has_promised_that() {
        for (is_promised, query, expected) in [
            (false, "code=c", ""),
            (true, "code=c&iss=https://idp", ""),
            (true, "code=c", "parameter iss"),
            (false, "code=c&iss=https://other", "parameter iss"),
            (false, "code=c&error=access_denied&error_description=a%0Ab", r#""access_denied a\nb""#),
            (false, "", "no code"),
        ] {
            let provider = metadata(&json!({"authorization_response_iss_parameter_supported": is_promised}));
            assert_outcome(provider.expect("valid").code_in(&Params::parse(query.as_bytes())), expected);
        }
    }

    #[test]
    fn the_client_authenticates_as_the_provider_wants_it() {
        let (attempt, public) = (attempt(), settings());
        let confidential = OidcSettings { client_secret: Some(Secret::new("a&b")), ..public.clone() };
        let request = |settings: &OidcSettings, methods: Value| {
            let provider = metadata(&json!({"token_endpoint_auth_methods_supported": methods})).expect("valid");
            let url = provider.login_url(settings, &attempt).expect("valid");
            assert!(url.starts_with("https://idp/a?p=1&response_type=code&"), "{url}");
            assert!(url.contains(CHALLENGE) && !url.contains(VERIFIER), "{url}");
            let sent = Cell::new(None);
            let failed = provider.exchange(settings, &attempt, "c", |_, header, form| {
                sent.set(Some((header, form)));
                Err("no response".into())
            });
            assert!(matches!(failed, Err(Failure::Unavailable(why)) if why.message() == "no response"));
            let (header, form) = sent.take().expect("a request");
            let (_, rest) = form.split_once(&format!("&code_verifier={VERIFIER}")).expect("PKCE");
            (header, rest.split_once("&redirect_uri=").expect("the callback").0.to_owned())
        };
        assert_eq!(request(&public, Value::Null), (None, "&client_id=me".to_owned()));
        assert_eq!(request(&confidential, Value::Null), (Some(Secret::new("Basic bWU6YSUyNmI=")), String::new()));
        let in_form = (None, "&client_id=me&client_secret=a%26b".to_owned());
        assert_eq!(request(&confidential, json!(["client_secret_post"])), in_form);
    }

    #[test]
    fn an_id_token_is_from_the_provider_for_this_console_and_this_login() {
        let (provider, settings) = (Provider::new("key"), settings());
        let keys = KeySet::parse(Provider::key_set(&[&provider]).as_bytes()).expect("valid");
        let valid = json!({"iss": ISSUER, "aud": "me", "sub": "ada", "nonce": "n", "iat": 900, "exp": 1100});
        let check = |token: String| claims_of(&token, &keys, &settings, "n", 1_000_000);
        for (changes, expected) in [
            (json!({}), ""),
            (json!({"aud": ["other", "me"], "azp": "me"}), ""),
            (json!({"aud": ["other", "me"]}), "azp"),
            (json!({"azp": "other"}), "azp"),
            (json!({"aud": "other", "azp": "me"}), "another audience"),
            (json!({"aud": null}), "another audience"),
            (json!({"iss": "https://other"}), "another issuer"),
            (json!({"nonce": "m"}), "nonce"),
            (json!({"nonce": null}), "nonce"),
            (json!({"exp": 970}), "expired"),
            (json!({"sub": null}), "no claim sub"),
        ] {
            assert_outcome(check(provider.token(&changed(valid.clone(), &changes))), expected);
        }
        assert_outcome(check(Provider::new("other").sign(&json!({"alg": "EdDSA"}), &valid)), "signature is invalid");
        assert_outcome(check(provider.sign(&json!({"alg": "none"}), &valid)), "no key");
    }

    #[test]
    fn other_claims_count_only_for_the_user_of_the_id_token() {
        let provider = Provider::new("key");
        let keys = KeySet::parse(Provider::key_set(&[&provider]).as_bytes()).expect("valid");
        let valid = json!({"iss": ISSUER, "aud": "account", "sub": "ada", "iat": 900, "exp": 1100});
        let id_token = valid.as_object().expect("an object");
        let read = |token: &str| AccessClaims::of(token, id_token, &keys, 1_000_000);
        assert!(matches!(read(&provider.token(&valid)), AccessClaims::Verified(_)));
        assert!(matches!(read("ya29.opaque"), AccessClaims::Opaque));
        assert!(matches!(read(&Provider::new("other").token(&valid)), AccessClaims::Foreign(_)));
        for changes in [json!({"sub": "bob"}), json!({"iss": "https://other"}), json!({"exp": 970})] {
            let token = provider.token(&changed(valid.clone(), &changes));
            assert!(matches!(read(&token), AccessClaims::Foreign(_)), "{changes}");
        }
        assert_outcome(user_info_in(br#"{"sub": "ada"}"#, id_token), "");
        assert_outcome(user_info_in(br#"{"sub": "bob"}"#, id_token), "about the user of the ID token");
    }

    #[test]
    fn the_lifetime_of_a_token_may_be_a_string() {
        for expires_in in [json!(3599), json!("3599")] {
            let body = json!({"id_token": "t", "access_token": "a", "token_type": "Bearer", "expires_in": expires_in});
            assert_eq!(tokens(200, &body).expect("valid").id, "t");
        }
    }

    proptest! {
        #[test]
        fn an_error_of_the_provider_is_one_short_line_without_tokens(text in "(?s).{0,400}", status in 201..600_u16) {
            let error = json!({"error": "e", "error_description": text, "id_token": "hunter2-hunter2"});
            for (status, body) in [(status, error), (200, json!("hunter2-hunter2"))] {
                let Err(Failure::Rejected(why)) = tokens(status, &body) else { panic!("{body} has no tokens") };
                let why = why.message();
                prop_assert!(why.len() < 2500 && !why.contains(['\n', '\r']) && !why.contains("hunter2-hunter2"));
            }
            prop_assert!(Metadata::parse(text.as_bytes(), ISSUER).is_err());
        }
    }
}
