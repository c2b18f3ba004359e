//! An identity provider for tests. What it signs is the same with each run.

use super::signed_token::unsigned;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

/// An identity provider with one key.
#[derive(Debug)]
pub struct Provider {
    name: &'static str,
    key: Ed25519KeyPair,
}

impl Provider {
    /// Creates a provider whose key has this name, of at most 32 bytes.
    pub fn new(name: &'static str) -> Self {
        let mut seed = [0; 32];
        seed[..name.len()].copy_from_slice(name.as_bytes());
        Self { name, key: Ed25519KeyPair::from_seed_unchecked(&seed).expect("a seed has 32 bytes") }
    }

    /// Returns the key set of some providers.
    pub fn key_set(providers: &[&Self]) -> String {
        let key = |provider: &&Self| {
            let public = URL_SAFE_NO_PAD.encode(provider.key.public_key().as_ref());
            json!({"kty": "OKP", "crv": "Ed25519", "kid": provider.name, "x": public})
        };
        json!({"keys": providers.iter().map(key).collect::<Vec<Value>>()}).to_string()
    }

    /// Returns a token that says this.
    pub fn token(&self, claims: &Value) -> String {
        self.sign(&json!({"alg": "EdDSA", "kid": self.name}), claims)
    }

    /// Returns a token with a header of its own.
    pub fn sign(&self, header: &Value, claims: &Value) -> String {
        let token = unsigned(header, claims);
        let signature = self.key.sign(token.trim_end_matches('.').as_bytes());
        format!("{token}{}", URL_SAFE_NO_PAD.encode(signature.as_ref()))
    }
}
