//! What an access token must say, so that its client is let in. The rules are those of Kafka's `BrokerJwtValidator`, and
//! of its validator for tokens without a signature.

use super::key_set::KeySet;
use super::signed_token::{Claims, SignedToken, time_ms};
use crate::server_login::LOGGED_CHARS;
use serde_json::{Map, Value};

/// When a token ends.
const EXPIRES: &str = "exp";
/// When it was issued.
const ISSUED: &str = "iat";
/// From when on it is valid.
const BEGINS: &str = "nbf";

/// What is known of a client by its access token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessToken {
    /// The name of the client.
    pub user: String,
    /// When the token ends, in milliseconds since the Unix epoch.
    pub expires_ms: i64,
    /// All that it says, for [`Roles::groups_in`](crate::roles::Roles::groups_in).
    pub claims: Map<String, Value>,
}

/// Why a token is not accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenRefusal {
    /// The reason, for the log.
    pub why: String,
    /// What the token lacks. The client is told.
    pub scope: Option<String>,
}

impl TokenRefusal {
    /// Creates a refusal whose reason the client is not told.
    pub fn because(why: impl Into<String>) -> Self {
        Self { why: why.into(), scope: None }
    }
}

/// Refuses a token unless something is true.
fn require(is_true: bool, why: &str) -> Result<(), TokenRefusal> {
    if is_true { Ok(()) } else { Err(TokenRefusal::because(why)) }
}

/// What a signed token must say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedRules {
    /// `sasl.oauthbearer.expected.audience`: the token must be for one of these. Empty: it must not be for anybody.
    pub audiences: Vec<String>,
    /// `sasl.oauthbearer.allow.unverified.audience` without expected audiences: the token may be for anybody.
    pub any_audience: bool,
    /// `sasl.oauthbearer.expected.issuer`; `None` for any.
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.sub.claim.name`: which claim is the name of the client.
    pub user_claim: String,
    /// `sasl.oauthbearer.scope.claim.name`.
    pub scope_claim: String,
    /// `sasl.oauthbearer.clock.skew.seconds`, in milliseconds.
    pub clock_skew_ms: i64,
}

impl SignedRules {
    /// Checks a token. `now_ms` is the time since the Unix epoch.
    ///
    /// # Errors
    /// The token has no valid signature, or breaks a rule.
    pub fn check(&self, token: &str, keys: &KeySet, now_ms: i64) -> Result<AccessToken, TokenRefusal> {
        let token = SignedToken::read(token).ok_or_else(|| TokenRefusal::because("it is not a JSON Web Token"))?;
        match keys.check(&token) {
            Some(true) => {}
            Some(false) => return Err(TokenRefusal::because("its signature is invalid")),
            None => return Err(TokenRefusal::because(no_key(&token))),
        }
        let claims = token.claims().ok_or_else(|| TokenRefusal::because("its payload is not a JSON object"))?;
        let expires_ms = self.check_times(&claims, now_ms)?;
        if !self.any_audience {
            self.check_audience(&claims)?;
        }
        if let Some(issuer) = &self.issuer {
            require(
                text(&claims, "iss") == Some(issuer.as_str()),
                "its issuer does not match sasl.oauthbearer.expected.issuer",
            )?;
        }
        let scopes = scopes(&claims, &self.scope_claim);
        let is_empty = |scope: &&str| scope.trim().is_empty();
        require(!scopes.iter().any(is_empty), "one of its scopes is empty")?;
        let user = text(&claims, &self.user_claim).map(str::trim).filter(|user| !user.is_empty());
        let missing = || TokenRefusal::because(format!("it has no claim {} with the client's name", self.user_claim));
        let user = user.ok_or_else(missing)?.to_owned();
        Ok(AccessToken { user, expires_ms, claims })
    }

    /// Checks that the token is valid now. Returns when it ends.
    fn check_times(&self, claims: &Claims, now_ms: i64) -> Result<i64, TokenRefusal> {
        let needed = |name| {
            time_ms(claims, name).ok_or_else(|| TokenRefusal::because(format!("it has no claim {name} with a time")))
        };
        let (expires, issued) = (needed(EXPIRES)?, needed(ISSUED)?);
        require(now_ms.saturating_sub(self.clock_skew_ms) < expires, "it has expired")?;
        require(issued <= expires, "it expires before it was issued")?;
        if claims.contains_key(BEGINS) {
            let begins = needed(BEGINS)?;
            require(begins <= expires, "it expires before it becomes valid")?;
            require(begins <= now_ms.saturating_add(self.clock_skew_ms), "it is not valid yet")?;
        }
        Ok(expires)
    }

    /// Checks for whom the token is. One that is for somebody else must not open this door.
    fn check_audience(&self, claims: &Claims) -> Result<(), TokenRefusal> {
        let found: Vec<&str> = match claims.get("aud") {
            None => return require(self.audiences.is_empty(), "it has no audience, and one is expected"),
            Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
            Some(one) => one.as_str().into_iter().collect(),
        };
        let why = "it is for another audience: see sasl.oauthbearer.expected.audience";
        require(found.iter().any(|one| self.audiences.iter().any(|expected| expected == one)), why)
    }
}

/// What a token without a signature must say: the options `unsecuredValidator…` of Kafka's login module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsecuredRules {
    /// Which claim is the name of the client.
    pub user_claim: String,
    /// Which claim has the scopes.
    pub scope_claim: String,
    /// The scopes that a client needs.
    pub scopes: Vec<String>,
    /// How much the clocks of client and server may differ, in milliseconds.
    pub clock_skew_ms: i64,
}

impl UnsecuredRules {
    /// Checks a token. Whatever it says is believed. `now_ms` is the time since the Unix epoch.
    ///
    /// # Errors
    /// The token has expired, or breaks another rule.
    pub fn check(&self, token: &str, now_ms: i64) -> Result<AccessToken, TokenRefusal> {
        let token = SignedToken::read(token).filter(|token| token.algorithm == "none" && token.signature.is_empty());
        let claims = token.and_then(|token| token.claims());
        let claims =
            claims.ok_or_else(|| TokenRefusal::because("it is not a JSON Web Token with the algorithm none"))?;
        let user = text(&claims, &self.user_claim).filter(|user| !user.trim().is_empty());
        let missing = || TokenRefusal::because(format!("it has no claim {} with the client's name", self.user_claim));
        let user = user.ok_or_else(missing)?.to_owned();
        let expires_ms = time_ms(&claims, EXPIRES);
        let expires_ms = expires_ms.ok_or_else(|| TokenRefusal::because("it has no claim exp with a time"))?;
        if claims.contains_key(ISSUED) {
            let issued = time_ms(&claims, ISSUED).filter(|issued| *issued < expires_ms);
            let is_past = issued.is_some_and(|issued| issued <= now_ms.saturating_add(self.clock_skew_ms));
            require(is_past, "its issue time (iat) is invalid")?;
        }
        require(now_ms.saturating_sub(self.clock_skew_ms) < expires_ms, "it has expired")?;
        let found: Vec<&str> = scopes(&claims, &self.scope_claim).into_iter().map(str::trim).collect();
        if self.scopes.iter().all(|needed| found.contains(&needed.as_str())) {
            return Ok(AccessToken { user, expires_ms, claims });
        }
        let scope = format!("[{}]", self.scopes.join(", "));
        Err(TokenRefusal { why: format!("it lacks some of the scopes {scope}"), scope: Some(scope) })
    }
}

fn text<'a>(claims: &'a Claims, name: &str) -> Option<&'a str> {
    claims.get(name)?.as_str()
}

/// Returns the scopes of a token. As in Kafka, a text is one scope, even if it has blanks.
fn scopes<'a>(claims: &'a Claims, name: &str) -> Vec<&'a str> {
    match claims.get(name) {
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
        found => found.and_then(Value::as_str).into_iter().collect(),
    }
}

/// Says which key is missing. A client may have written anything.
fn no_key(token: &SignedToken<'_>) -> String {
    let short = |text: &str| text.chars().take(LOGGED_CHARS).collect::<String>();
    let (algorithm, id) = (short(&token.algorithm), token.key_id.as_deref().map(short));
    match id {
        Some(id) => format!("the identity provider has no key {id:?} for the algorithm {algorithm:?}"),
        None => format!("the identity provider has no key for the algorithm {algorithm:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oauth::signed_token::unsigned;
    use crate::oauth::test_provider::Provider;
    use coreline_formats::{Error, failure};
    use serde_json::json;

    /// The time in all tests, in seconds.
    const NOW: i64 = 1_700_000_000;

    /// Returns valid claims with some changes. A null removes a claim.
    fn with(changes: Value) -> Value {
        let mut claims = json!({"sub": "alice", "iat": NOW - 60, "exp": NOW + 60});
        for (name, value) in changes.as_object().expect("claims") {
            claims[name] = value.clone();
        }
        let claims = claims.as_object().expect("claims").clone();
        Value::Object(claims.into_iter().filter(|(_, value)| !value.is_null()).collect())
    }

    /// Returns the name of the client, or the reason and what the client is told.
    fn outcome(checked: Result<AccessToken, TokenRefusal>) -> Result<String, Error> {
        checked
            .map(|token| token.user)
            .map_err(|refusal| failure!("{}{}", refusal.why, refusal.scope.unwrap_or_default()))
    }

    fn signed_rules() -> SignedRules {
        let [user_claim, scope_claim] = ["sub", "scope"].map(str::to_owned);
        SignedRules {
            audiences: Vec::new(),
            any_audience: false,
            issuer: None,
            user_claim,
            scope_claim,
            clock_skew_ms: 30_000,
        }
    }

    #[test]
    fn signed_tokens_are_checked_as_in_kafka() {
        let provider = Provider::new("key");
        let keys = KeySet::parse(Provider::key_set(&[&provider]).as_bytes()).expect("valid");
        let any = signed_rules();
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let strict =
            SignedRules { audiences: names(&["kafka", "k2"]), issuer: Some("https://i".into()), ..any.clone() };
        let by_mail = SignedRules { user_claim: "mail".into(), scope_claim: "scp".into(), ..any.clone() };
        let open = SignedRules { any_audience: true, ..any.clone() };
        let of_both = json!({"aud": ["x", "k2"], "iss": "https://i"});
        let table = [
            (&any, json!({}), Ok("alice")),
            (&any, json!({"sub": " alice "}), Ok("alice")),
            (&any, json!({"sub": " "}), Err("no claim sub")),
            (&any, json!({"sub": 7}), Err("no claim sub")),
            (&any, json!({"exp": NOW - 29}), Ok("alice")),
            (&any, json!({"exp": NOW - 30}), Err("it has expired")),
            (&any, json!({"exp": null}), Err("no claim exp")),
            (&any, json!({"exp": "soon"}), Err("no claim exp")),
            (&any, json!({"iat": null}), Err("no claim iat")),
            (&any, json!({"iat": NOW + 61}), Err("expires before it was issued")),
            (&any, json!({"nbf": NOW + 30}), Ok("alice")),
            (&any, json!({"nbf": NOW + 31}), Err("not valid yet")),
            (&any, json!({"nbf": NOW + 61}), Err("expires before it becomes valid")),
            (&any, json!({"nbf": "x"}), Err("no claim nbf")),
            (&any, json!({"aud": "kafka"}), Err("another audience")),
            (&open, json!({"aud": "kafka"}), Ok("alice")),
            (&any, json!({"iss": "any", "scope": ["a", "b"]}), Ok("alice")),
            (&any, json!({"scope": ""}), Err("scopes is empty")),
            (&any, json!({"scope": ["a", " "]}), Err("scopes is empty")),
            (&strict, of_both.clone(), Ok("alice")),
            (&strict, json!({"aud": "kafka", "iss": "https://i"}), Ok("alice")),
            (&strict, json!({"aud": "other", "iss": "https://i"}), Err("another audience")),
            (&strict, json!({"aud": 1, "iss": "https://i"}), Err("another audience")),
            (&strict, json!({"iss": "https://i"}), Err("no audience")),
            (&strict, json!({"aud": "kafka", "iss": "https://i/"}), Err("issuer does not match")),
            (&strict, json!({"aud": "kafka"}), Err("issuer does not match")),
            (&by_mail, json!({"mail": "a@b", "scope": "", "scp": "x"}), Ok("a@b")),
            (&by_mail, json!({}), Err("no claim mail")),
        ];
        for (rules, changes, expected) in table {
            let checked = outcome(rules.check(&provider.token(&with(changes.clone())), &keys, NOW * 1000));
            match (&checked, expected) {
                (Ok(user), Ok(expected)) => assert_eq!(user, expected, "{changes}"),
                (Err(why), Err(expected)) => assert!(why.message().contains(expected), "{changes}: {why}"),
                _ => panic!("{changes}: {checked:?}"),
            }
        }
        let expires_ms = any.check(&provider.token(&with(json!({}))), &keys, NOW * 1000).map(|token| token.expires_ms);
        assert_eq!(expires_ms, Ok((NOW + 60) * 1000));
    }

    #[test]
    fn a_token_needs_the_signature_of_the_provider() {
        let (provider, other) = (Provider::new("key"), Provider::new("other"));
        let keys = KeySet::parse(Provider::key_set(&[&provider]).as_bytes()).expect("valid");
        let (claims, none) = (with(json!({})), json!({"alg": "none"}));
        let long = "k".repeat(5000);
        let table = [
            (other.token(&claims), "has no key \"other\" for the algorithm \"EdDSA\""),
            (other.sign(&json!({"alg": "EdDSA"}), &claims), "signature is invalid"),
            (unsigned(&none, &claims), "has no key for the algorithm \"none\""),
            (provider.sign(&none, &claims), "has no key for the algorithm \"none\""),
            (other.sign(&json!({"alg": "EdDSA", "kid": long}), &claims), "has no key \"kkk"),
            (provider.sign(&json!({"alg": "EdDSA"}), &json!("text")), "not a JSON object"),
            ("opaque".to_owned(), "not a JSON Web Token"),
        ];
        for (token, expected) in table {
            let why = signed_rules().check(&token, &keys, NOW * 1000).expect_err(expected).why;
            assert!(why.contains(expected) && why.len() < 300, "{why}");
        }
    }

    #[test]
    fn unsecured_tokens_are_checked_as_in_kafka() {
        let [user_claim, scope_claim] = ["sub", "scope"].map(str::to_owned);
        let any = UnsecuredRules { user_claim, scope_claim, scopes: Vec::new(), clock_skew_ms: 0 };
        let scopes = ["a", "b"].map(str::to_owned).to_vec();
        let strict = UnsecuredRules { scopes, clock_skew_ms: 5000, ..any.clone() };
        let table = [
            (&any, json!({}), Ok("alice")),
            (&any, json!({"iat": null}), Ok("alice")),
            (&any, json!({"exp": NOW}), Err("it has expired")),
            (&any, json!({"exp": null}), Err("no claim exp")),
            (&any, json!({"iat": NOW + 1}), Err("(iat) is invalid")),
            (&any, json!({"iat": NOW + 60}), Err("(iat) is invalid")),
            (&any, json!({"sub": ""}), Err("no claim sub")),
            (&strict, json!({"scope": ["b", " a", "c"], "iat": NOW + 5, "exp": NOW + 6}), Ok("alice")),
            (&strict, json!({"scope": ["a", "b"], "exp": NOW - 5}), Err("it has expired")),
            (&strict, json!({"scope": "a b"}), Err("[a, b][a, b]")),
            (&strict, json!({}), Err("[a, b][a, b]")),
        ];
        for (rules, changes, expected) in table {
            let token = unsigned(&json!({"alg": "none"}), &with(changes.clone()));
            let checked = outcome(rules.check(&token, NOW * 1000));
            match (&checked, expected) {
                (Ok(user), Ok(expected)) => assert_eq!(user, expected, "{changes}"),
                (Err(why), Err(expected)) => assert!(why.message().contains(expected), "{changes}: {why}"),
                _ => panic!("{changes}: {checked:?}"),
            }
        }
        let signed = Provider::new("key").token(&with(json!({})));
        assert!(any.check(&signed, NOW * 1000).is_err(), "as in Kafka, a signature that nobody checks is refused");
    }
}
