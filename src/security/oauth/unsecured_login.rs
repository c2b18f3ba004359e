//! Access tokens without a signature, which a client makes itself: the options `unsecuredLogin…` of Kafka's login module.
//! Only servers that believe everything accept them.
//!
//! ```text
//! sasl.jaas.config=….OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="alice";
//! ```

use super::signed_token::{Claims, unsigned};
use crate::secret::Secret;
use coreline_formats::{Error, failure};
use serde_json::{Number, Value, json};
use std::collections::BTreeMap;

/// All options begin with it.
pub(crate) const OPTIONS: &str = "unsecuredLogin";
/// The lifetime of a token.
const SECONDS: i64 = 3600;

/// What the tokens of a client say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsecuredLogin {
    claims: Claims,
    seconds: i64,
}

impl UnsecuredLogin {
    /// Reads the options of the login module.
    ///
    /// # Errors
    /// An option has no valid value, or none is the client's name.
    pub fn read(options: &BTreeMap<String, Secret>) -> Result<Self, Error> {
        let mut claims = Claims::new();
        for (option, value) in options {
            let Some(name) = option.strip_prefix(OPTIONS) else { continue };
            let value = String::from_utf8_lossy(value.expose());
            let (name, value) = if let Some(name) = name.strip_prefix("StringClaim_") {
                (name, Value::from(value))
            } else if let Some(name) = name.strip_prefix("NumberClaim_") {
                let number = value.trim().parse().ok().and_then(Number::from_f64);
                (name, Value::Number(number.ok_or_else(|| failure!("{option}: expected a number"))?))
            } else if let Some(name) = name.strip_prefix("ListClaim_") {
                (name, list(&value))
            } else {
                continue;
            };
            if ["", "exp", "iat"].contains(&name) {
                return Err(failure!("{option}: expected the name of a claim, but neither exp nor iat"));
            }
            claims.insert(name.to_owned(), value);
        }
        let text = |option: &str| {
            let value = options.get(&format!("{OPTIONS}{option}"))?;
            Some(String::from_utf8_lossy(value.expose()).trim().to_owned()).filter(|text| !text.is_empty())
        };
        let user = text("PrincipalClaimName").unwrap_or_else(|| "sub".to_owned());
        if claims.get(&user).and_then(Value::as_str).is_none_or(|user| user.trim().is_empty()) {
            return Err(failure!("expected the client's name in {OPTIONS}StringClaim_{user}"));
        }
        let seconds = text("LifetimeSeconds").map_or(Ok(SECONDS), |text| text.parse());
        let seconds = seconds.map_err(|_| failure!("{OPTIONS}LifetimeSeconds: expected a number"))?;
        Ok(Self { claims, seconds })
    }

    /// Makes a token. `now_ms` is the time since the Unix epoch.
    pub fn token(&self, now_ms: i64) -> Secret {
        let mut claims = self.claims.clone();
        let now = now_ms as f64 / 1000.0;
        claims.insert("iat".to_owned(), json!(now));
        claims.insert("exp".to_owned(), json!(now + self.seconds as f64));
        Secret::new(unsigned(&json!({"alg": "none"}), &Value::Object(claims)))
    }
}

/// Reads a list. Its first character separates the items: `|a|b`.
fn list(text: &str) -> Value {
    let mut rest = text.chars();
    let separator = rest.next();
    let items = separator.map(|separator| rest.as_str().split(separator)).into_iter().flatten();
    items.filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jaas::JaasEntry;
    use crate::oauth::claims::UnsecuredRules;
    use crate::oauth::signed_token::SignedToken;

    fn read(options: &str) -> Result<UnsecuredLogin, Error> {
        UnsecuredLogin::read(&JaasEntry::parse(&format!("M required {options};")).expect("valid").options)
    }

    #[test]
    fn a_server_that_believes_everything_accepts_the_token() {
        let login = read(
            "unsecuredLoginStringClaim_sub=alice unsecuredLoginListClaim_scope=\"|a|b\" unsecuredLoginNumberClaim_n=7 \
             unsecuredLoginListClaim_none=\"\" unsecuredLoginExtension_trace=1 unsecuredLoginLifetimeSeconds=10 user_x=y",
        );
        let token = login.expect("valid").token(5500);
        let token = std::str::from_utf8(token.expose()).expect("text");
        let claims = SignedToken::read(token).and_then(|token| token.claims()).map(Value::Object);
        let expected = json!({"sub": "alice", "scope": ["a", "b"], "n": 7.0, "none": [], "iat": 5.5, "exp": 15.5});
        assert_eq!(claims, Some(expected));
        let [user_claim, scope_claim] = ["sub", "scope"].map(str::to_owned);
        let rules = UnsecuredRules { user_claim, scope_claim, scopes: vec!["b".to_owned()], clock_skew_ms: 0 };
        assert_eq!(rules.check(token, 15_499).map(|client| client.user).as_deref(), Ok("alice"));
        assert!(rules.check(token, 15_500).is_err());
    }

    #[test]
    fn wrong_options_are_named() {
        for (options, expected) in [
            ("", "unsecuredLoginStringClaim_sub"),
            ("unsecuredLoginStringClaim_sub=\" \"", "unsecuredLoginStringClaim_sub"),
            ("unsecuredLoginStringClaim_sub=a unsecuredLoginPrincipalClaimName=mail", "unsecuredLoginStringClaim_mail"),
            ("unsecuredLoginNumberClaim_sub=many", "unsecuredLoginNumberClaim_sub: expected a number"),
            ("unsecuredLoginNumberClaim_exp=1", "neither exp nor iat"),
            ("unsecuredLoginStringClaim_=a", "expected the name of a claim"),
            ("unsecuredLoginStringClaim_sub=a unsecuredLoginLifetimeSeconds=long", "LifetimeSeconds"),
        ] {
            let error = read(options).expect_err(expected);
            assert!(error.message().contains(expected), "{options}: {error}");
        }
    }
}
