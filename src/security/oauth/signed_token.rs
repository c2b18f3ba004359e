//! The parts of a JSON Web Token (RFC 7515, RFC 7519).
//!
//! ```text
//! eyJhbGciOiJFUzI1NiIsImtpZCI6ImEifQ.eyJzdWIiOiJhbGljZSIsImV4cCI6MTcwMDAwMDAwMH0.c2lnbmF0dXJl
//! {"alg":"ES256","kid":"a"}          {"sub":"alice","exp":1700000000}           the signature of what stands before
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

/// What a token says, by name.
pub(super) type Claims = Map<String, Value>;

/// A token whose header is read. Nothing in it is proved.
pub(super) struct SignedToken<'a> {
    /// The name of the algorithm of the signature.
    pub(super) algorithm: String,
    /// Which key of the identity provider checks the signature, if the token says so.
    pub(super) key_id: Option<String>,
    /// What is signed.
    pub(super) signed: &'a str,
    /// The signature; empty if there is none.
    pub(super) signature: Vec<u8>,
    claims: &'a str,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// What whoever reads the token must understand. There is nothing that this version does.
    crit: Option<IgnoredAny>,
}

impl<'a> SignedToken<'a> {
    /// Reads a token; `None` if it has another form, or needs something that this version does not know.
    pub(super) fn read(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let Header { alg, kid, crit } = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header).ok()?).ok()?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        crit.is_none().then_some(Self { algorithm: alg, key_id: kid, signed, signature, claims })
    }

    /// Returns what the token says; `None` if that cannot be read. As in Kafka, a claim with the value null is missing.
    pub(super) fn claims(&self) -> Option<Claims> {
        let mut claims: Claims = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(self.claims).ok()?).ok()?;
        claims.retain(|_, value| !value.is_null());
        Some(claims)
    }
}

/// Returns a time that a token says, in milliseconds since the Unix epoch; `None` if it is missing, or no time.
pub(super) fn time_ms(claims: &Claims, name: &str) -> Option<i64> {
    Some((claims.get(name)?.as_f64()? * 1000.0).round() as i64)
}

/// Returns when a token ends, in milliseconds since the Unix epoch; `None` if it does not say that. For clients, who
/// cannot check the signature.
pub fn expiry_ms(token: &str) -> Option<i64> {
    time_ms(&SignedToken::read(token)?.claims()?, "exp")
}

/// Writes a token with this header and these claims, up to the dot before the signature.
pub(super) fn unsigned(header: &Value, claims: &Value) -> String {
    let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    format!("{header}.{claims}.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn tokens_have_three_parts() {
        // The example of the first lines of this file.
        let token = "eyJhbGciOiJFUzI1NiIsImtpZCI6ImEifQ.eyJzdWIiOiJhbGljZSIsImV4cCI6MTcwMDAwMDAwMH0.c2lnbmF0dXJl";
        let read = SignedToken::read(token).expect("valid");
        assert_eq!((read.algorithm.as_str(), read.key_id.as_deref()), ("ES256", Some("a")));
        assert_eq!((read.signed.len(), read.signature.as_slice()), (token.len() - 13, &b"signature"[..]));
        assert_eq!(read.claims().expect("valid")["sub"], "alice");
        assert_eq!(expiry_ms(token), Some(1_700_000_000_000));

        let (ended, claims) = (json!({"alg": "none"}), json!({"exp": 1.5}));
        assert_eq!(expiry_ms(&unsigned(&ended, &claims)), Some(1500));
        assert_eq!(expiry_ms(&unsigned(&ended, &json!({"exp": "1"}))), None);
        let with = |header: Value| SignedToken::read(&unsigned(&header, &claims)).is_some();
        let headers = [json!({}), json!([]), json!({"alg": 1}), json!({"alg": "none", "crit": ["b64"], "b64": false})];
        assert_eq!(headers.map(with), [false; 4]);
        let null = unsigned(&ended, &json!({"exp": 1, "aud": null, "nbf": null}));
        assert_eq!(SignedToken::read(&null).and_then(|read| read.claims()).map(|claims| claims.len()), Some(1));
        let twice = token.replace('.', "..");
        for wrong in ["", ".", "..", "a.b", &token[..token.len() - 13], twice.as_str(), "é.é.é"] {
            assert!(SignedToken::read(wrong).and_then(|read| read.claims()).is_none(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn written_tokens_are_read_again(user in ".{0,20}", seconds in 0..i64::from(u32::MAX), key in ".{0,9}") {
            let token = unsigned(&json!({"alg": "none", "kid": key}), &json!({"sub": user, "exp": seconds}));
            let read = SignedToken::read(&token).expect("valid");
            prop_assert_eq!((read.key_id, read.signature.len()), (Some(key), 0));
            prop_assert_eq!(expiry_ms(&token), Some(seconds * 1000));
        }

        #[test]
        fn arbitrary_text_does_not_panic(token in "[a-zA-Z0-9.=_é-]{0,60}") {
            let _ = expiry_ms(&token);
        }
    }
}
