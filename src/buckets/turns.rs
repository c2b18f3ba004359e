//! Divides the long work of a transfer into [turns](take_turns): the digest of an upload, and its copy to the socket.
//!
//! The digest of one object takes 5 to 50 ms, and a shard that wakes up meanwhile may have to wait for the processor.

use bytes::Bytes;
use coreline_http::Failure;
use coreline_io::{TURN_PIECE, take_turns};
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{
    CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, HttpRequestBody, Signer, SigningAlgorithm,
};
use object_store::{Error, Result};
use ring::{digest, hmac};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The most bytes of one copy to or from the kernel. hyper joins several of them in one call.
pub(crate) const COPY_BYTES: usize = 64 << 10;

/// The body of a request, in small frames.
pub(crate) struct BodyInTurns {
    body: HttpRequestBody,
    /// What is left of the last frame of `body`.
    rest: Bytes,
    bytes_left: u64,
}

impl BodyInTurns {
    pub(crate) fn new(body: HttpRequestBody) -> Self {
        Self { bytes_left: body.content_length() as u64, body, rest: Bytes::new() }
    }
}

impl Body for BodyInTurns {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        while self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                // The body has no trailers.
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Poll::Ready(Some(Err(error.into()))),
                None => return Poll::Ready(None),
            }
        }
        let len = self.rest.len().min(COPY_BYTES);
        self.bytes_left -= len as u64;
        take_turns(len);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(len)))))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes_left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left)
    }
}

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
    use futures_util::FutureExt;
    use http_body_util::BodyExt;
    use object_store::PutPayload;

    fn bytes(len: usize) -> Bytes {
        (0..len).map(|at| (at % 251) as u8).collect()
    }

    #[test]
    fn a_body_keeps_its_bytes_and_its_length_in_small_frames() {
        let parts = [bytes(4), Bytes::new(), bytes(2 * COPY_BYTES + 1)];
        let mut body = BodyInTurns::new(parts.iter().cloned().collect::<PutPayload>().into());
        assert_eq!(body.size_hint().exact(), Some(2 * COPY_BYTES as u64 + 5));
        let mut frames = Vec::new();
        while !body.is_end_stream() {
            let frame = body.frame().now_or_never().flatten().expect("a frame").expect("no error");
            frames.push(frame.into_data().expect("data"));
        }
        assert_eq!(frames.iter().map(Bytes::len).collect::<Vec<_>>(), [4, COPY_BYTES, COPY_BYTES, 1]);
        assert!(frames.concat() == parts.concat());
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
