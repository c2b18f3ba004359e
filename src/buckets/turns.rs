//! Divides the digest of an upload into [turns](take_turns).
//!
//! The digest of one object takes 5 to 50 ms, and a shard that wakes up meanwhile may have to wait for the processor.

use coreline_io::{TURN_PIECE, take_turns};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};
use ring::{digest, hmac};

/// The cryptography of S3's signatures. The other stores compute no digest of an object.
#[derive(Debug)]
pub(crate) struct S3Crypto;

struct Sha256(digest::Context, Option<digest::Digest>);
struct Hmac(hmac::Context, Option<hmac::Tag>);

fn unsupported(algorithm: impl std::fmt::Debug) -> Error {
    Error::NotSupported { source: format!("signatures of S3 need only SHA-256, got {algorithm:?}").into() }
}

impl CryptoProvider for S3Crypto {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        match algorithm {
            DigestAlgorithm::Sha256 => Ok(Box::new(Sha256(digest::Context::new(&digest::SHA256), None))),
            other => Err(unsupported(other)),
        }
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        let key = match algorithm {
            DigestAlgorithm::Sha256 => hmac::Key::new(hmac::HMAC_SHA256, secret),
            other => return Err(unsupported(other)),
        };
        Ok(Box::new(Hmac(hmac::Context::with_key(&key), None)))
    }

    fn sign(&self, algorithm: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        Err(unsupported(algorithm))
    }
}

impl DigestContext for Sha256 {
    fn update(&mut self, data: &[u8]) {
        for piece in data.chunks(TURN_PIECE) {
            self.0.update(piece);
            take_turns(piece.len());
        }
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(digest::Digest::as_ref(self.1.insert(self.0.clone().finish())))
    }
}

impl HmacContext for Hmac {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok(hmac::Tag::as_ref(self.1.insert(self.0.clone().sign())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(len: usize) -> Vec<u8> {
        (0..len).map(|at| (at % 251) as u8).collect()
    }

    #[test]
    fn digests_in_pieces_are_those_of_the_whole() {
        let data = bytes(3 * TURN_PIECE + 7);
        let mut sha = S3Crypto.digest(DigestAlgorithm::Sha256).expect("supported");
        let mut mac = S3Crypto.hmac(DigestAlgorithm::Sha256, b"key").expect("supported");
        for part in [&data[..5], &data[5..]] {
            sha.update(part);
            mac.update(part);
        }
        assert_eq!(sha.finish().expect("a digest"), digest::digest(&digest::SHA256, &data).as_ref());
        let key = hmac::Key::new(hmac::HMAC_SHA256, b"key");
        assert!(hmac::verify(&key, &data, mac.finish().expect("a tag")).is_ok());
    }
}
