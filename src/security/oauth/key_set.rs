//! The public keys of an identity provider, as a JSON Web Key Set (RFC 7517, RFC 7518).
//!
//! ```text
//! {"keys":[{"kty":"RSA","kid":"2024-05","use":"sig","alg":"RS256","n":"0vx7…","e":"AQAB"},
//!          {"kty":"EC","kid":"next","crv":"P-256","x":"f83O…","y":"x_FE…"}]}
//! ```

use super::signed_token::SignedToken;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use coreline_formats::text;
use coreline_formats::{Error, failure};
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384,
    RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
    RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::Deserialize;
use serde_json::Value;

/// A shorter key of RSA is not safe. In bytes.
const RSA_BYTES_MIN: usize = 256;
/// Stands before the coordinates of a point that is not compressed.
const UNCOMPRESSED: u8 = 4;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    /// The name that tokens use.
    id: Option<String>,
    /// The only algorithm that the key is for; `None` if it does not say that.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Debug)]
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// A key as it is written.
#[derive(Deserialize)]
struct WrittenKey {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

#[derive(Deserialize)]
struct WrittenSet {
    keys: Vec<Value>,
}

impl KeySet {
    /// Reads a key set. Keys of other kinds are left out, so there may be none: see [`KeySet::is_empty`].
    ///
    /// # Errors
    /// The text has another form.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let invalid = |why: String| failure!("expected a JSON Web Key Set: {why}");
        let json = text::decode(bytes).map_err(|error| invalid(error.to_string()))?;
        let written: WrittenSet = serde_json::from_str(&json).map_err(|error| invalid(error.to_string()))?;
        let keys = written.keys.into_iter().filter_map(|key| Key::read(serde_json::from_value(key).ok()?));
        Ok(Self(keys.collect()))
    }

    /// Returns true if no signature is right for this set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the keys that a token may be signed with.
    fn keys_of<'a>(&'a self, token: &'a SignedToken<'_>) -> impl Iterator<Item = &'a Key> {
        self.0.iter().filter(move |key| {
            (token.key_id.is_none() || key.id == token.key_id)
                && key.algorithm.as_ref().is_none_or(|only| *only == token.algorithm)
                && key.public.is_for(&token.algorithm)
        })
    }

    /// Returns true if the set may have the key of a token, or if no other set could have it.
    pub fn may_check(&self, token: &str) -> bool {
        SignedToken::read(token).is_none_or(|token| self.keys_of(&token).next().is_some())
    }

    /// Returns whether the signature of a token is right; `None` if the set has no key for it.
    pub(super) fn check(&self, token: &SignedToken<'_>) -> Option<bool> {
        let mut keys = self.keys_of(token).peekable();
        keys.peek()?;
        Some(keys.any(|key| key.public.has_signed(token)))
    }
}

impl Key {
    /// Returns the key; `None` if it is not for signatures, or of another kind.
    fn read(written: WrittenKey) -> Option<Self> {
        let WrittenKey { kty, kid, alg, purpose, crv, n, e, x, y } = written;
        if purpose.is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let public = match (kty.as_str(), crv.as_deref()) {
            ("RSA", _) => {
                let key = RsaPublicKeyComponents { n: number(&n?)?, e: number(&e?)? };
                if key.n.len() < RSA_BYTES_MIN {
                    return None;
                }
                PublicKey::Rsa(key)
            }
            ("EC", Some("P-256")) => PublicKey::P256(point(&x?, &y?, 32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(&x?, &y?, 48)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(decode(&x?)?),
            _ => return None,
        };
        Some(Self { id: kid, algorithm: alg, public })
    }
}

impl PublicKey {
    /// Returns true if the key can check signatures of this algorithm.
    fn is_for(&self, algorithm: &str) -> bool {
        match self {
            Self::Rsa(_) => of_rsa(algorithm).is_some(),
            Self::P256(_) => algorithm == "ES256",
            Self::P384(_) => algorithm == "ES384",
            Self::Ed25519(_) => ["EdDSA", "Ed25519"].contains(&algorithm),
        }
    }

    /// Returns true if the owner of the key has signed a token whose algorithm it is for.
    fn has_signed(&self, token: &SignedToken<'_>) -> bool {
        let (message, signature) = (token.signed.as_bytes(), token.signature.as_slice());
        let checked = match self {
            Self::Rsa(key) => {
                let Some(parameters) = of_rsa(&token.algorithm) else { return false };
                key.verify(parameters, message, signature)
            }
            Self::P256(key) => UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key).verify(message, signature),
            Self::P384(key) => UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, key).verify(message, signature),
            Self::Ed25519(key) => UnparsedPublicKey::new(&ED25519, key).verify(message, signature),
        };
        checked.is_ok()
    }
}

/// Returns how the library names an algorithm of RSA.
fn of_rsa(algorithm: &str) -> Option<&'static RsaParameters> {
    match algorithm {
        "RS256" => Some(&RSA_PKCS1_2048_8192_SHA256),
        "RS384" => Some(&RSA_PKCS1_2048_8192_SHA384),
        "RS512" => Some(&RSA_PKCS1_2048_8192_SHA512),
        "PS256" => Some(&RSA_PSS_2048_8192_SHA256),
        "PS384" => Some(&RSA_PSS_2048_8192_SHA384),
        "PS512" => Some(&RSA_PSS_2048_8192_SHA512),
        _ => None,
    }
}

/// Reads bytes in base64. Some providers pad them.
fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// Reads a number. Some providers write it with zeros in front, which the library does not accept.
fn number(text: &str) -> Option<Vec<u8>> {
    let bytes = decode(text)?;
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    Some(bytes[zeros..].to_vec())
}

/// Reads a point of a curve. Each coordinate has `size` bytes, but some providers leave out zeros in front.
fn point(x: &str, y: &str, size: usize) -> Option<Vec<u8>> {
    let coordinate = |text: &str| {
        let bytes = number(text)?;
        Some([vec![0; size.checked_sub(bytes.len())?], bytes].concat())
    };
    Some([vec![UNCOMPRESSED], coordinate(x)?, coordinate(y)?].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oauth::test_provider::Provider;
    use proptest::prelude::*;
    use serde_json::json;

    /// Keys, and a token for each algorithm. Another program has made them.
    const BY_OPENSSL: &str = include_str!("testdata/signed-by-openssl.json");

    fn check(keys: &KeySet, token: &str) -> Option<bool> {
        keys.check(&SignedToken::read(token).expect("a token"))
    }

    #[test]
    fn signatures_of_all_algorithms_are_checked() {
        let written: Value = serde_json::from_str(BY_OPENSSL).expect("valid");
        let keys = KeySet::parse(BY_OPENSSL.as_bytes()).expect("valid");
        let tokens = written["tokens"].as_object().expect("tokens by algorithm");
        assert_eq!((keys.0.len(), tokens.len()), (4, 9));
        for (algorithm, token) in tokens {
            let token = token.as_str().expect("text");
            assert_eq!((check(&keys, token), keys.may_check(token)), (Some(true), true), "{algorithm}");
            // Another user, and the same signature.
            let other = token.replace("eyJzdWIiOiJhbGljZSIs", "eyJzdWIiOiJhbGljYSIs");
            assert_eq!((other != token, check(&keys, &other)), (true, Some(false)), "{algorithm}");
            let (signed, _) = token.rsplit_once('.').expect("a signature");
            assert_eq!(check(&keys, &format!("{signed}.")), Some(false), "{algorithm} without a signature");
        }
    }

    #[test]
    fn a_token_names_its_key() {
        let [one, two] = ["one", "two"].map(Provider::new);
        let both = KeySet::parse(Provider::key_set(&[&one, &two]).as_bytes()).expect("valid");
        let only = KeySet::parse(Provider::key_set(&[&one]).as_bytes()).expect("valid");
        let claims = json!({});
        let (by_two, nameless) = (two.token(&claims), two.sign(&json!({"alg": "EdDSA"}), &claims));
        assert_eq!([&both, &only].map(|keys| check(keys, &by_two)), [Some(true), None]);
        assert_eq!([&both, &only].map(|keys| check(keys, &nameless)), [Some(true), Some(false)]);
        assert_eq!([&both, &only].map(|keys| keys.may_check(&by_two)), [true, false]);
        assert!(only.may_check("no token"), "another set would not help");
        // The key of one provider does not check what only says that it is of this provider.
        assert_eq!(check(&both, &one.sign(&json!({"alg": "EdDSA", "kid": "two"}), &claims)), Some(false));
        // A public key is no secret: it must not become the key of another kind of algorithm.
        for algorithm in ["none", "HS256", "RS256", "ES256", "eddsa", ""] {
            assert_eq!(check(&both, &two.sign(&json!({"alg": algorithm}), &claims)), None, "{algorithm}");
        }
    }

    #[test]
    fn keys_of_other_kinds_are_left_out() {
        let written: Value = serde_json::from_str(BY_OPENSSL).expect("valid");
        let rsa = &written["keys"][0];
        let with = |name: &str, value: &str| {
            let mut key = rsa.clone();
            key[name] = json!(value);
            KeySet::parse(json!({"keys": [key]}).to_string().as_bytes()).map(|keys| keys.0.len())
        };
        let modulus = rsa["n"].as_str().expect("text");
        // Nine zeros, so that what follows does not change.
        assert_eq!(with("n", &format!("{}{modulus}=", "A".repeat(12))), Ok(1));
        for (name, value) in [("use", "enc"), ("kty", "oct"), ("kty", "EC"), ("n", "AQAB"), ("n", "!"), ("e", "é")] {
            assert_eq!(with(name, value), Ok(0), "{name}={value}");
        }
        assert!(KeySet::parse(b"{\"keys\":[1]}").is_ok_and(|keys| keys.is_empty()));
        for (text, expected) in [("", "expected a JSON"), ("{}", "missing field `keys`")] {
            let error = KeySet::parse(text.as_bytes()).expect_err(text);
            assert!(error.message().contains(expected), "{text}: {error}");
        }
        assert!(KeySet::parse(format!("\u{feff}{BY_OPENSSL}").as_bytes()).is_ok(), "as some editors write it");
    }

    proptest! {
        #[test]
        fn short_coordinates_get_their_zeros_back(bytes in prop::collection::vec(any::<u8>(), 32)) {
            let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
            let expected = [&[UNCOMPRESSED][..], &bytes, &bytes].concat();
            let (whole, short) = (URL_SAFE_NO_PAD.encode(&bytes), URL_SAFE_NO_PAD.encode(&bytes[zeros..]));
            prop_assert_eq!(point(&whole, &short, 32), Some(expected));
            prop_assert_eq!(point(&URL_SAFE_NO_PAD.encode([1_u8; 33]), &whole, 32), None);
        }

        #[test]
        fn arbitrary_keys_do_not_panic(n in "[A-Za-z0-9_=-]{0,400}", e in "[A-Z]{0,8}", signature in "[A-Z]{0,20}") {
            let keys = json!({"keys": [{"kty": "RSA", "n": n, "e": e}, {"kty": "EC", "crv": "P-256", "x": n, "y": e}]});
            if let Ok(keys) = KeySet::parse(keys.to_string().as_bytes()) {
                let token = format!("eyJhbGciOiJSUzI1NiJ9.e30.{signature}");
                prop_assert!(SignedToken::read(&token).and_then(|token| keys.check(&token)) != Some(true));
            }
        }
    }
}
