//! Credentials of SCRAM (RFC 5802, RFC 7677). A server that knows them cannot log in as the user elsewhere.
//!
//! ```text
//! password ─▶ salted password ─┬─▶ client key ─▶ stored key     the server keeps the stored key and the server key
//!                              └─▶ server key
//! ```

use super::protocol::ScramHash;
use super::secret::Secret;
use coreline_formats::{Error, failure};
use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

/// The iterations that Kafka accepts, and that clients may be asked for.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;

/// What the metadata hold of a user's password, for one hash function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    /// Random bytes that make equal passwords look different. Clients are told them.
    pub salt: Vec<u8>,
    /// The hash of the key with which clients prove that they know the password.
    pub stored_key: Secret,
    /// The key with which the server proves that it knows the credential.
    pub server_key: Secret,
    /// How often the password was hashed.
    pub iterations: u32,
}

impl ScramCredential {
    /// Computes the credential from a salted password, as AlterUserScramCredentials sends it.
    pub fn from_salted(hash: ScramHash, salted_password: &Secret, salt: Vec<u8>, iterations: u32) -> Self {
        let stored_key = hash.digest(client_key(hash, salted_password).expose());
        let server_key = hash.sign(salted_password, b"Server Key");
        Self { salt, stored_key, server_key, iterations }
    }

    /// Computes the credential from a password, with as few iterations as allowed: for passwords that nobody can guess.
    /// This takes milliseconds: call it on a helper thread.
    pub fn from_random_password(hash: ScramHash, password: &Secret, salt: Vec<u8>) -> Self {
        let iterations = *ITERATIONS.start();
        let salted = salted_password(hash, password, &salt, NonZeroU32::new(iterations).expect("not zero"));
        Self::from_salted(hash, &salted, salt, iterations)
    }

    /// Returns true if this is the credential of a password, which a user has sent as it is. This takes milliseconds: call
    /// it on a helper thread.
    pub fn is_of(&self, hash: ScramHash, password: &Secret) -> bool {
        let Some(iterations) = NonZeroU32::new(self.iterations) else { return false };
        let salted = salted_password(hash, password, &self.salt, iterations);
        hash.digest(client_key(hash, &salted).expose()) == self.stored_key
    }

    /// Makes up the credential of a user who does not exist, so that nobody can tell that from a wrong password. It is
    /// the same one each time, and looks like that of another user, `like`. Nothing that clients are told may depend on
    /// the keys of a real user: they could try passwords with it.
    pub fn made_up(secret: &Secret, hash: ScramHash, user: &str, like: Option<&Self>) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA512, secret.expose());
        let random = hmac::sign(&key, &[&[hash.code() as u8][..], user.as_bytes()].concat());
        let known = like.map_or(&[0xff; 16][..], |like| &like.salt[..]);
        // Kafka's tools write a random number as text. Its first digit is not as random as the others.
        let is_text = known.iter().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase());
        let digit = |byte: u8| b"0123456789abcdefghijklmnopqrstuvwxyz"[usize::from(byte) % 36];
        let mut salt: Vec<u8> = random.as_ref().iter().copied().cycle().take(known.len()).collect();
        if is_text {
            salt = salt.into_iter().map(digit).collect();
            known.iter().zip(&mut salt).take(1).for_each(|(known, made_up)| *made_up = *known);
        }
        // No key is known whose hash is this.
        let no_key = Secret::new(vec![0; hash.len()]);
        let iterations = like.map_or(*ITERATIONS.start(), |like| like.iterations);
        Self { salt, stored_key: no_key.clone(), server_key: no_key, iterations }
    }

    /// Returns true if `proof` shows that a client knows the password. `exchanged` are the messages that both sides
    /// sign.
    pub(super) fn is_proved(&self, hash: ScramHash, exchanged: &str, proof: &[u8]) -> bool {
        let client_key = xor(hash.sign(&self.stored_key, exchanged.as_bytes()).expose(), proof);
        proof.len() == hash.len() && hash.digest(&client_key) == self.stored_key
    }

    /// Returns the signature that shows a client that the server knows the credential.
    pub(super) fn signature(&self, hash: ScramHash, exchanged: &str) -> Secret {
        hash.sign(&self.server_key, exchanged.as_bytes())
    }
}

/// Salts and hashes a password. This takes milliseconds: call it on a helper thread.
pub fn salted_password(hash: ScramHash, password: &Secret, salt: &[u8], iterations: NonZeroU32) -> Secret {
    let algorithm = match hash {
        ScramHash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramHash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; hash.len()];
    pbkdf2::derive(algorithm, iterations, salt, password.expose(), &mut salted);
    Secret::new(salted)
}

/// Returns the proof of a client that knows the salted password: see [`ScramCredential::is_proved`].
pub(super) fn prove(hash: ScramHash, salted_password: &Secret, exchanged: &str) -> Vec<u8> {
    let client_key = client_key(hash, salted_password);
    let stored_key = hash.digest(client_key.expose());
    xor(hash.sign(&stored_key, exchanged.as_bytes()).expose(), client_key.expose())
}

fn client_key(hash: ScramHash, salted_password: &Secret) -> Secret {
    hash.sign(salted_password, b"Client Key")
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

impl ScramHash {
    /// Checks the length of a salted password. No password leads to another one, and a short one can be guessed.
    ///
    /// # Errors
    /// Says which length was expected.
    pub fn check_salted(self, salted_password: &[u8]) -> Result<(), Error> {
        let (expected, found) = (self.len(), salted_password.len());
        if found == expected {
            return Ok(());
        }
        Err(failure!("expected a salted password of {expected} bytes for {}, got {found}", self.name()))
    }

    /// Returns the number of bytes of a hash.
    const fn len(self) -> usize {
        match self {
            Self::Sha256 => digest::SHA256_OUTPUT_LEN,
            Self::Sha512 => digest::SHA512_OUTPUT_LEN,
        }
    }

    fn digest(self, bytes: &[u8]) -> Secret {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        Secret::new(digest::digest(algorithm, bytes).as_ref())
    }

    /// Returns the HMAC of a message.
    fn sign(self, key: &Secret, message: &[u8]) -> Secret {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        Secret::new(hmac::sign(&hmac::Key::new(algorithm, key.expose()), message).as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credential(salt: &[u8], iterations: u32) -> ScramCredential {
        ScramCredential::from_salted(ScramHash::Sha256, &Secret::new("salted"), salt.to_vec(), iterations)
    }

    #[test]
    fn a_proof_fits_one_password_and_one_exchange() {
        for hash in [ScramHash::Sha256, ScramHash::Sha512] {
            let password = Secret::new("a password");
            let credential = ScramCredential::from_random_password(hash, &password, b"salt".to_vec());
            let iterations = NonZeroU32::new(credential.iterations).expect("not zero");
            let salted = |password: &str| salted_password(hash, &Secret::new(password), b"salt", iterations);
            let proof = prove(hash, &salted("a password"), "x");
            assert!(credential.is_proved(hash, "x", &proof) && !credential.is_proved(hash, "y", &proof));
            assert!(credential.is_of(hash, &password) && !credential.is_of(hash, &Secret::new("A password")));
            assert!(!credential.is_proved(hash, "x", &prove(hash, &salted("A password"), "x")));
            assert!(!credential.is_proved(hash, "x", &[&proof[..], &[0]].concat()), "a longer proof");
            assert!(!credential.is_proved(hash, "x", &proof[1..]) && !credential.is_proved(hash, "x", &[]));
        }
    }

    #[test]
    fn a_made_up_credential_looks_like_others_and_stays_the_same() {
        let made_up = |secret: &str, hash, user: &str, like: Option<&ScramCredential>| {
            ScramCredential::made_up(&Secret::new(secret), hash, user, like)
        };
        let sha256 = ScramHash::Sha256;
        let (by_kafka, binary) = (credential(b"1qx7f0rr9z2m4k8s6v3b5n0c7d", 8192), credential(&[7, 200, 31], 4096));
        let salt = made_up("s", sha256, "bob", Some(&by_kafka)).salt;
        assert!(salt.len() == 26 && salt[0] == b'1' && salt.iter().all(u8::is_ascii_alphanumeric), "{salt:?}");
        assert_eq!(made_up("s", sha256, "bob", Some(&by_kafka)).salt, salt);
        for other in [made_up("s", sha256, "eve", Some(&by_kafka)), made_up("t", sha256, "bob", Some(&by_kafka))] {
            assert_ne!(other.salt, salt);
        }
        assert_ne!(made_up("s", ScramHash::Sha512, "bob", Some(&by_kafka)).salt, salt);
        let found = [Some(&by_kafka), Some(&binary), None].map(|like| {
            let made_up = made_up("s", sha256, "bob", like);
            (made_up.salt.len(), made_up.iterations)
        });
        assert_eq!(found, [(26, 8192), (3, 4096), (16, 4096)]);
    }
}
