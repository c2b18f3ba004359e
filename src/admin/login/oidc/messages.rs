//! What the console and an identity provider say to each other (OpenID Connect Core 1.0, section 3.1, and Discovery 1.0).
//! The crate `oauth2` implements the code flow with PKCE. Signatures and times are checked as for OAUTHBEARER. No I/O.

use super::Failure;
use super::attempt::Attempt;
use crate::request::Params;
use coreline_config::OidcSettings;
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
/// The longest name of a user: that of `sub` in the specification.
const NAME_BYTES_MAX: usize = 255;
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

    pub(super) fn parse(text: &[u8], issuer: &str) -> Result<Self, String> {
        let read: Self =
            serde_json::from_slice(text).map_err(|error| format!("expected OpenID provider metadata: {error}"))?;
        if read.issuer != issuer {
            let found = quoted(&read.issuer);
            return Err(format!("its issuer is {found}, but coreline.http.oidc.issuer is {issuer:?}"));
        }
        let is_allowed = |url: &str| {
            let has_scheme = url.starts_with("https://") || url.starts_with("http://") && issuer.starts_with("http://");
            has_scheme && url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#')
        };
        let needed = [&*read.authorization_endpoint, &*read.token_endpoint, &read.jwks_uri];
        let mut endpoints = needed.iter().copied().chain(&read.userinfo_endpoint).chain(&read.end_session_endpoint);
        if let Some(url) = endpoints.find(|url| !is_allowed(url)) {
            return Err(format!("expected https:// URLs as its endpoints, got {}", quoted(url)));
        }
        if lacks(read.code_challenge_methods_supported.as_deref(), "S256") {
            return Err("the provider does not support PKCE with the method S256".to_owned());
        }
        Ok(read)
    }

    fn client(&self, settings: &OidcSettings) -> Result<Client<EndpointSet>, Failure> {
        let redirect = RedirectUrl::new(settings.redirect_url.clone()).map_err(|why| {
            Failure::Unavailable(format!("coreline.http.oidc.redirect.url is not a valid URL: {why}"))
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

    /// Returns the provider's logout page, if it has one.
    pub(super) fn logout_url(&self, settings: &OidcSettings) -> Option<String> {
        let mut url = oauth2::url::Url::parse(self.end_session_endpoint.as_ref()?).ok()?;
        url.query_pairs_mut().append_pair("client_id", &settings.client_id);
        Some(url.into())
    }

    /// Returns the authorization code that a browser brings from the provider. `iss` (RFC 9207) keeps the code of another
    /// provider from being sent to this one.
    pub(super) fn code_in<'a>(&self, response: &'a Params) -> Result<&'a str, String> {
        let is_promised = self.authorization_response_iss_parameter_supported == Some(true);
        if response.get("iss").map_or(is_promised, |issuer| issuer != self.issuer) {
            return Err("the response does not name the configured identity provider in its parameter iss".to_owned());
        }
        if let Some(error) = response.get("error") {
            let why = quoted(&format!("{error} {}", response.get("error_description").unwrap_or_default()));
            return Err(format!("the identity provider responded with {why}"));
        }
        response.get("code").ok_or_else(|| "the identity provider's response has no code".to_owned())
    }

    /// Exchanges a code for tokens. `post` gets a URL, the header `Authorization` and a form, and returns a status and a body.
    pub(super) fn exchange(
        &self,
        settings: &OidcSettings,
        attempt: &Attempt,
        code: &str,
        post: impl Fn(&str, Option<Secret>, String) -> Result<(u16, Vec<u8>), String>,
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
                    scopes: tokens.scopes().cloned().unwrap_or_default(),
                });
            }
            Err(RequestTokenError::Request(why)) => return Err(Failure::Unavailable(why.to_string())),
            Err(RequestTokenError::ServerResponse(error)) => {
                let is_stale = *error.error() == BasicErrorResponseType::InvalidGrant;
                (error.to_string(), if is_stale { "log in again" } else { check_client })
            }
            // The parser's message is left out, because it may quote a token.
            Err(RequestTokenError::Parse(error, _)) => (format!("invalid response at {}", error.path()), check_client),
            Err(RequestTokenError::Other(why)) => (why, check_client),
        };
        Err(Failure::Rejected(format!("the identity provider issued no ID token ({}): {advice}", quoted(&why))))
    }
}

/// Removes `expires_in` from a token response. The console does not use it, and `oauth2` rejects the string that Microsoft
/// Entra's v1 endpoint sends there.
fn without_expiry(body: Vec<u8>) -> Vec<u8> {
    let Ok(mut response) = serde_json::from_slice::<Map<String, Value>>(&body) else { return body };
    response.remove("expires_in");
    Value::Object(response).to_string().into_bytes()
}

/// What the provider gives for a code. It has no `Debug`, and is dropped at the end of the login.
pub(super) struct Tokens {
    pub id: String,
    pub access: String,
    /// The granted scopes; empty if the provider does not name them.
    scopes: Vec<Scope>,
}

impl Tokens {
    /// Returns true if the provider says that it has granted all scopes. Otherwise a missing claim proves nothing: the request
    /// passes through the browser, whose user can remove a scope from it.
    pub(super) fn confirm_scopes(&self, settings: &OidcSettings) -> bool {
        settings.scope.split(' ').all(|wanted| self.scopes.iter().any(|granted| granted.as_str() == wanted))
    }
}

/// Checks that the provider has issued an ID token to this console, for this login.
pub(super) fn claims_of(
    id_token: &str,
    keys: &KeySet,
    settings: &OidcSettings,
    nonce: &str,
    now_ms: i64,
) -> Result<Claims, String> {
    // The audience and the issuer are checked below, where the rules are stricter.
    let rules = SignedRules {
        audiences: Vec::new(),
        any_audience: true,
        issuer: None,
        user_claim: "sub".to_owned(),
        scope_claim: String::new(),
        clock_skew_ms: CLOCK_SKEW_MS,
    };
    let invalid = |why: &str| format!("the ID token is invalid: {why}");
    let claims = rules.check(id_token, keys, now_ms).map_err(|refusal| invalid(&refusal.why))?.claims;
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

/// Adds the claims of a UserInfo response that the ID token lacks.
pub(super) fn add_user_info(claims: &mut Claims, body: &[u8]) -> Result<(), String> {
    let more = serde_json::from_slice::<Claims>(body).ok().filter(|more| more.get("sub") == claims.get("sub"));
    for (name, value) in more.ok_or("expected a UserInfo response in JSON, about the user of the ID token")? {
        claims.entry(name).or_insert(value);
    }
    Ok(())
}

/// Returns true if a claim is missing on which the user's name depends.
pub(super) fn lacks_name(claims: &Claims, settings: &OidcSettings) -> bool {
    !claims.contains_key(&settings.user_claim)
        || settings.user_claim == "email" && !claims.contains_key("email_verified")
}

/// Returns what the audit log calls a user who is turned away: the name, even an invalid one, or else the subject.
pub(super) fn claimed_name(claims: &Claims, settings: &OidcSettings) -> String {
    let name = [settings.user_claim.as_str(), "sub"].into_iter().find_map(|claim| claims.get(claim)?.as_str());
    format!("{}{}", settings.user_prefix, name.unwrap_or_default())
}

/// Returns the name in the user's principal. For `has_all_scopes`, see [`Tokens::confirm_scopes`].
pub(super) fn name_in(claims: &Claims, settings: &OidcSettings, has_all_scopes: bool) -> Result<String, String> {
    let claim = &settings.user_claim;
    // Names that look alike in ACLs and logs must not be different users.
    let is_plain = |name: &&str| {
        (1..=NAME_BYTES_MAX).contains(&name.len()) && name.trim() == *name && !name.contains(char::is_control)
    };
    let Some(name) = claims.get(claim).and_then(Value::as_str).filter(is_plain) else {
        return Err(format!(
            "expected a name of at most {NAME_BYTES_MAX} bytes, without control characters or surrounding spaces, in \
             the claim {claim}: check coreline.http.oidc.user.claim and coreline.http.oidc.scopes"
        ));
    };
    // Some providers write this flag as a string.
    let is_true = |flag: &Value| flag.as_bool() == Some(true) || flag.as_str() == Some("true");
    if claim == "email" && claims.get("email_verified").is_some_and(|flag| !is_true(flag)) {
        return Err("the identity provider has not verified the user's email address".to_owned());
    }
    if !has_all_scopes && lacks_name(claims, settings) {
        return Err("the identity provider has sent no claim email_verified, and has not confirmed all of \
                    coreline.http.oidc.scopes: allow them all, or choose another coreline.http.oidc.user.claim"
            .to_owned());
    }
    Ok(format!("{}{name}", settings.user_prefix))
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

    fn metadata(changes: &Value) -> Result<Metadata, String> {
        let valid = json!({"issuer": ISSUER, "authorization_endpoint": "https://idp/a?p=1",
            "token_endpoint": "https://idp/t", "jwks_uri": "https://idp/k"});
        Metadata::parse(changed(valid, changes).to_string().as_bytes(), ISSUER)
    }

    /// Checks that a result is an error with a text, or no error if that is empty.
    fn assert_outcome<T>(result: Result<T, String>, expected: &str) {
        let why = result.err().unwrap_or_default();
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
                Err("no response".to_owned())
            });
            assert!(matches!(failed, Err(Failure::Unavailable(why)) if why == "no response"));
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
    fn a_name_is_plain_verified_and_of_the_same_user() {
        let by_email = OidcSettings { user_claim: "email".to_owned(), ..settings() };
        let name = |changes: Value| {
            let mut claims = Claims::from_iter([("sub".to_owned(), json!("1"))]);
            add_user_info(&mut claims, changed(json!({"sub": "1", "email": "a@b"}), &changes).to_string().as_bytes())?;
            name_in(&claims, &by_email, true)
        };
        assert_eq!(name(json!({"email_verified": "true"})).as_deref(), Ok("oidc:a@b"));
        assert_outcome(name(json!({"email_verified": false})), "not verified");
        assert_outcome(name(json!({"sub": "2"})), "about the user of the ID token");
        for wrong in [json!(""), json!(" a"), json!("a\nb"), json!("a".repeat(256)), json!(7)] {
            assert_outcome(name(json!({"email": wrong})), "in the claim email");
        }
    }

    #[test]
    fn a_missing_claim_counts_only_if_all_scopes_are_confirmed() {
        let by_email = OidcSettings { user_claim: "email".to_owned(), ..settings() };
        let claims = Claims::from_iter([("email".to_owned(), json!("a@b"))]);
        for (scope, expected) in [
            (json!("email more openid profile"), ""),
            (json!("openid profile emails"), "no claim email_verified"),
            (Value::Null, "no claim email_verified"),
        ] {
            let body = json!({"id_token": "t", "access_token": "a", "token_type": "Bearer", "scope": scope});
            let tokens = tokens(200, &body).expect("valid");
            assert_outcome(name_in(&claims, &by_email, tokens.confirm_scopes(&by_email)), expected);
        }
    }

    #[test]
    fn the_lifetime_of_a_token_may_be_a_string() {
        for expires_in in [json!(3599), json!("3599")] {
            let body = json!({"id_token": "t", "access_token": "a", "token_type": "Bearer", "expires_in": expires_in});
            assert_eq!(tokens(200, &body).expect("valid").id, "t");
        }
    }

    #[test]
    fn a_user_without_a_name_is_audited_by_the_subject() {
        let by_email = OidcSettings { user_claim: "email".to_owned(), ..settings() };
        for (email, expected) in [(json!("a@b"), "oidc:a@b"), (json!(7), "oidc:1")] {
            let claims = Claims::from_iter([("sub".to_owned(), json!("1")), ("email".to_owned(), email)]);
            assert_eq!(claimed_name(&claims, &by_email), expected);
        }
    }

    proptest! {
        #[test]
        fn an_error_of_the_provider_is_one_short_line_without_tokens(text in "(?s).{0,400}", status in 201..600_u16) {
            let error = json!({"error": "e", "error_description": text, "id_token": "hunter2-hunter2"});
            for (status, body) in [(status, error), (200, json!("hunter2-hunter2"))] {
                let Err(Failure::Rejected(why)) = tokens(status, &body) else { panic!("{body} has no tokens") };
                prop_assert!(why.len() < 2500 && !why.contains(['\n', '\r']) && !why.contains("hunter2-hunter2"));
            }
            prop_assert!(Metadata::parse(text.as_bytes(), ISSUER).is_err());
        }
    }
}
