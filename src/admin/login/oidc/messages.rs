//! What the console and an identity provider say to each other (OpenID Connect Core 1.0, section 3.1, and Discovery 1.0).
//! Signatures and times are checked as for OAUTHBEARER. No I/O.

use super::attempt::{Attempt, challenge};
use crate::request::Params;
use coreline_config::OidcSettings;
use coreline_security::Secret;
use coreline_security::oauth::KeySet;
use coreline_security::oauth::claims::SignedRules;
use coreline_security::oauth::token_request::ClientCredentials;
use serde::Deserialize;
use serde_json::{Map, Value};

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

fn form(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

/// The endpoints of some providers have a query of their own.
fn with_query(endpoint: &str, pairs: &[(&str, &str)]) -> String {
    format!("{endpoint}{}{}", if endpoint.contains('?') { '&' } else { '?' }, form(pairs))
}

/// What a provider publishes about itself.
#[derive(Debug, Deserialize)]
pub(super) struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    pub token_endpoint: String,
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
        let needed = [&read.authorization_endpoint, &read.token_endpoint, &read.jwks_uri];
        let mut endpoints = needed.iter().copied().chain(&read.userinfo_endpoint).chain(&read.end_session_endpoint);
        if let Some(url) = endpoints.find(|url| !is_allowed(url)) {
            return Err(format!("expected https:// URLs as its endpoints, got {}", quoted(url)));
        }
        if lacks(read.code_challenge_methods_supported.as_deref(), "S256") {
            return Err("the provider does not support PKCE with the method S256".to_owned());
        }
        Ok(read)
    }

    /// Returns the provider's login page.
    pub(super) fn login_url(&self, settings: &OidcSettings, attempt: &Attempt) -> String {
        with_query(
            &self.authorization_endpoint,
            &[
                ("response_type", "code"),
                ("client_id", &settings.client_id),
                ("redirect_uri", &settings.redirect_url),
                ("scope", &settings.scope),
                ("state", &attempt.state),
                ("nonce", &attempt.nonce),
                ("code_challenge", &challenge(&attempt.verifier)),
                ("code_challenge_method", "S256"),
            ],
        )
    }

    /// Returns the provider's logout page, if it has one.
    pub(super) fn logout_url(&self, settings: &OidcSettings) -> Option<String> {
        Some(with_query(self.end_session_endpoint.as_ref()?, &[("client_id", &settings.client_id)]))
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

    /// Returns the header `Authorization` and the form that exchange a code for tokens.
    pub(super) fn token_request(
        &self,
        settings: &OidcSettings,
        attempt: &Attempt,
        code: &str,
    ) -> (Option<Secret>, String) {
        let request = form(&[
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &settings.redirect_url),
            ("code_verifier", &attempt.verifier),
        ]);
        let id = ("client_id", settings.client_id.as_str());
        match settings.client_secret.clone() {
            None => (None, format!("{request}&{}", form(&[id]))),
            Some(secret) if lacks(self.token_endpoint_auth_methods_supported.as_deref(), "client_secret_basic") => {
                let secret = String::from_utf8_lossy(secret.expose());
                (None, format!("{request}&{}", form(&[id, ("client_secret", &*secret)])))
            }
            Some(secret) => {
                let client = ClientCredentials { id: settings.client_id.clone(), secret, scope: None, encodes: true };
                (Some(client.authorization()), request)
            }
        }
    }
}

/// What the provider gives for a code. It has no `Debug`, and is dropped at the end of the login.
pub(super) struct Tokens {
    pub id: String,
    pub access: String,
    /// The granted scopes, separated by spaces; empty if the provider does not name them.
    scope: String,
}

impl Tokens {
    pub(super) fn parse(status: u16, body: &[u8]) -> Result<Self, String> {
        let response: Value = serde_json::from_slice(body).unwrap_or_default();
        let text = |name: &str| response[name].as_str().unwrap_or_default().to_owned();
        if status == 200 && response["id_token"].is_string() {
            return Ok(Self { id: text("id_token"), access: text("access_token"), scope: text("scope") });
        }
        let advice = match text("error").as_str() {
            "invalid_grant" => "log in again",
            _ => "check coreline.http.oidc.client.id and coreline.http.oidc.client.secret",
        };
        let why = quoted(&format!("{} {}", text("error"), text("error_description")));
        Err(format!("the identity provider issued no ID token (status {status}, {why}): {advice}"))
    }

    /// Returns true if the provider says that it has granted all scopes. Otherwise a missing claim proves nothing: the request
    /// passes through the browser, whose user can remove a scope from it.
    pub(super) fn confirm_scopes(&self, settings: &OidcSettings) -> bool {
        settings.scope.split(' ').all(|wanted| self.scope.split(' ').any(|granted| granted == wanted))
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

    const ISSUER: &str = "https://idp";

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
        let [state, nonce, verifier, next] = ["s", "n", "hidden", "/"].map(str::to_owned);
        let (attempt, public) = (Attempt { state, nonce, verifier, next }, settings());
        let confidential = OidcSettings { client_secret: Some(Secret::new("a&b")), ..public.clone() };
        let request = |settings: &OidcSettings, methods: Value| {
            let provider = metadata(&json!({"token_endpoint_auth_methods_supported": methods})).expect("valid");
            let url = provider.login_url(settings, &attempt);
            assert!(url.starts_with("https://idp/a?p=1&response_type=code&") && !url.contains("hidden"), "{url}");
            let (header, form) = provider.token_request(settings, &attempt, "c");
            (header, form.split_once("&code_verifier=hidden").expect("PKCE").1.to_owned())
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
            let body = json!({"id_token": "t", "scope": scope}).to_string();
            let tokens = Tokens::parse(200, body.as_bytes()).expect("valid");
            assert_outcome(name_in(&claims, &by_email, tokens.confirm_scopes(&by_email)), expected);
        }
    }

    proptest! {
        #[test]
        fn an_error_of_the_provider_is_one_short_line_without_tokens(text in "(?s).{0,400}", status in 201..600_u16) {
            let body = json!({"error_description": text, "id_token": "hunter2-hunter2"}).to_string();
            let why = Tokens::parse(status, body.as_bytes()).err().expect("only status 200 has tokens");
            prop_assert!(why.len() < 2500 && !why.contains(['\n', '\r']) && !why.contains("hunter2-hunter2"));
            prop_assert!(Metadata::parse(text.as_bytes(), ISSUER).is_err());
        }
    }
}
