//! Frames: each request and response is a size, a header and a body.
//!
//! ```text
//! request   [size: i32][api key: i16][api version: i16][correlation id: i32][client id: nullable string][tags, if flexible] body
//! response  [size: i32][correlation id: i32][tags, if flexible, but never for ApiVersions] body
//! ```

use super::api_versions::Api;
use super::wire::{DecodeError, Reader};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::sync::Arc;

/// Bytes of the size field at the start of a frame.
pub const SIZE_LEN: usize = 4;
/// The smallest request.
const REQUEST_LEN_MIN: usize = 8;
/// The largest response, with its size field. Clients read the size as a signed number of 32 bits.
const RESPONSE_LEN_MAX: usize = i32::MAX as usize;

/// The first bytes of a TLS connection: the type of a record, and the major version. As a size, they are 352 MiB.
const TLS_HANDSHAKE: [u8; 2] = [22, 3];
/// The first bytes of requests of browsers and of Prometheus. As a size, they are 1.1 GiB and more.
const HTTP_REQUESTS: [[u8; SIZE_LEN]; 3] = [*b"GET ", *b"HEAD", *b"POST"];

/// A frame size that is refused. The connection is then closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameSizeError {
    /// Negative, or too small for a request header.
    #[error("frame of {0} bytes: a request has at least 8")]
    TooSmall(i32),
    /// Above `socket.request.max.bytes` or, for a client that must authenticate first, `sasl.server.max.receive.size`.
    #[error(
        "frame of {size} bytes exceeds the limit of {max} set by socket.request.max.bytes or, before authentication, \
         sasl.server.max.receive.size"
    )]
    TooLarge {
        /// The size that the client sent.
        size: i32,
        /// The largest allowed size.
        max: usize,
    },
    /// Not a size, but the beginning of a TLS handshake.
    #[error(
        "the client sent a TLS handshake, but this listener does not use TLS: the client needs \
         security.protocol=PLAINTEXT or SASL_PLAINTEXT"
    )]
    Tls,
    /// Not a size, but the beginning of a request in HTTP.
    #[error(
        "the client sent an HTTP request to a Kafka listener: HTTP is served at coreline.http.listener and \
         coreline.metrics.listener"
    )]
    Http,
}

/// Reads the size of the frame at the start of `buf`; `None` until its four bytes have arrived.
///
/// # Errors
/// A size that no request can have, or one above `max`.
#[inline]
pub fn frame_size(buf: &[u8], max: usize) -> Result<Option<usize>, FrameSizeError> {
    match token_size(buf, max)? {
        Some(size) if size < REQUEST_LEN_MIN => Err(FrameSizeError::TooSmall(size as i32)),
        size => Ok(size),
    }
}

/// Reads the size of the frame as [`frame_size`] does, if that is a SASL token without the header of a request: it may
/// be shorter, even empty.
///
/// # Errors
/// A negative size, or one above `max`.
#[inline]
pub fn token_size(buf: &[u8], max: usize) -> Result<Option<usize>, FrameSizeError> {
    let Some(prefix) = buf.first_chunk::<SIZE_LEN>() else { return Ok(None) };
    let size = i32::from_be_bytes(*prefix);
    match usize::try_from(size) {
        Ok(n) if n > max && prefix.starts_with(&TLS_HANDSHAKE) => Err(FrameSizeError::Tls),
        Ok(n) if n > max && HTTP_REQUESTS.contains(prefix) => Err(FrameSizeError::Http),
        Ok(n) if n > max => Err(FrameSizeError::TooLarge { size, max }),
        Ok(n) => Ok(Some(n)),
        Err(_) => Err(FrameSizeError::TooSmall(size)),
    }
}

/// The header of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The API key, which may be unknown.
    pub api_key: i16,
    /// The API version.
    pub api_version: i16,
    /// The client's number for the request. The response carries the same one.
    pub correlation_id: i32,
    /// The client's `client.id`.
    pub client_id: Option<Arc<str>>,
}

/// A request that cannot be answered. The connection is then closed, and one line logged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// The broker does not serve this API.
    #[error("unknown API key {api_key} (version {api_version})")]
    UnknownApi {
        /// The API key of the request.
        api_key: i16,
        /// The API version of the request.
        api_version: i16,
    },
    /// The broker does not serve this version of the API.
    #[error("{} version {api_version} is not supported, expected versions {} to {}", api.key.name(), api.min, api.max_on_wire())]
    UnsupportedVersion {
        /// The API.
        api: &'static Api,
        /// The API version of the request.
        api_version: i16,
    },
    /// The header is cut short or malformed.
    #[error("request header: {0}")]
    Malformed(#[from] DecodeError),
}

/// A request with a decoded header. Its body is separate.
#[derive(Clone, Debug)]
pub struct Request {
    /// The requested API.
    pub api: &'static Api,
    /// The request's header.
    pub header: RequestHeader,
    /// True for an ApiVersions request of an unknown version. Its body is ignored, and the response has version 0 with
    /// `UNSUPPORTED_VERSION` and all served versions, so that the client can choose one (KIP-511).
    pub fallback: bool,
}

impl Request {
    /// Removes the header from the start of `frame`, which begins after the size, and leaves the body.
    ///
    /// # Errors
    /// A request that cannot be answered.
    pub fn parse(frame: &mut BytesMut) -> Result<Self, HeaderError> {
        Self::parse_of_client(frame, None)
    }

    /// As [`Self::parse`], on a connection whose client has used `known_id` before. A request with the same id shares it.
    ///
    /// # Errors
    /// A request that cannot be answered.
    pub fn parse_of_client(frame: &mut BytesMut, known_id: Option<&Arc<str>>) -> Result<Self, HeaderError> {
        let mut reader = Reader::new(frame);
        let api_key = reader.i16("api key")?;
        let api_version = reader.i16("api version")?;
        let correlation_id = reader.i32("correlation id")?;
        let api = Api::requested(api_key, api_version).ok_or(HeaderError::UnknownApi { api_key, api_version })?;
        let header = RequestHeader { api_key, api_version, correlation_id, client_id: None };
        if !api.serves(api_version) {
            return if api.key.answers_any_version() {
                frame.advance(reader.position());
                Ok(Self { api, header, fallback: true })
            } else {
                Err(HeaderError::UnsupportedVersion { api, api_version })
            };
        }
        let client_id = match reader.string_length(false, "client id")? {
            Some(len) => Some(decode_client_id(reader.take(len, "client id")?, known_id)),
            None => None,
        };
        reader.skip_tags(api.flexible(api_version))?;
        frame.advance(reader.position());
        Ok(Self { api, header: RequestHeader { client_id, ..header }, fallback: false })
    }

    /// Returns the version in which the response is encoded.
    pub fn response_version(&self) -> i16 {
        if self.fallback { 0 } else { self.header.api_version }
    }

    /// Returns true if the response's version is flexible: it has compact types and tagged fields.
    pub fn flexible(&self) -> bool {
        self.api.flexible(self.response_version())
    }
}

fn decode_client_id(bytes: &[u8], known: Option<&Arc<str>>) -> Arc<str> {
    match known {
        Some(known) if known.as_bytes() == bytes => Arc::clone(known),
        // As in Kafka, one in another encoding, such as Latin-1, is no reason to refuse the client.
        _ => Arc::from(String::from_utf8_lossy(bytes)),
    }
}

/// Begins a response frame: space for the size, which [`finish_response`] fills in, and the header.
pub fn begin_response(api: &Api, version: i16, correlation_id: i32, capacity: usize) -> BytesMut {
    let mut buf = BytesMut::with_capacity(SIZE_LEN + 5 + capacity);
    buf.put_i32(0);
    buf.put_i32(correlation_id);
    if api.flexible_response_header(version) {
        buf.put_u8(0);
    }
    buf
}

/// Writes the size of the frame: the bytes in `buf` plus `elsewhere` bytes that are sent with it from other buffers. A
/// frame that is too large for the field must not be sent: see [`ResponseFrame::checked_len`].
pub fn finish_response(buf: &mut BytesMut, elsewhere: usize) {
    let size = i32::try_from(buf.len() - SIZE_LEN + elsewhere).unwrap_or(i32::MAX);
    buf[..SIZE_LEN].copy_from_slice(&size.to_be_bytes());
}

/// Puts buffers of records into an encoded response, without a copy. Each has its position in `buf`, in order.
pub(crate) fn insert_records(buf: BytesMut, records: Vec<(usize, Bytes)>) -> ResponseFrame {
    let mut parts = Vec::with_capacity(records.len() * 2 + 1);
    let mut rest = buf.freeze();
    let mut cut = 0;
    for (at, records) in records {
        if at > cut {
            parts.push(rest.split_to(at - cut));
            cut = at;
        }
        parts.push(records);
    }
    if !rest.is_empty() {
        parts.push(rest);
    }
    ResponseFrame { parts }
}

/// A response that no frame can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the response has {0} bytes, which exceeds the limit of {RESPONSE_LEN_MAX}: the client must request less data at \
     a time"
)]
pub struct ResponseTooLarge(usize);

/// An encoded response. It has no parts if the request gets no answer.
#[derive(Clone, Debug, Default)]
pub struct ResponseFrame {
    /// Pieces of the frame, to be sent in this order.
    pub parts: Vec<Bytes>,
}

impl ResponseFrame {
    /// Creates a response with one part.
    pub fn single(bytes: Bytes) -> Self {
        Self { parts: vec![bytes] }
    }

    /// Returns the number of bytes on the wire.
    #[inline]
    pub fn len(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    /// Returns the number of bytes on the wire. Call this before the response is sent.
    ///
    /// # Errors
    /// The response cannot be sent. Its connection must be closed, because the client waits for it.
    #[inline]
    pub fn checked_len(&self) -> Result<usize, ResponseTooLarge> {
        let len = self.len();
        if len <= RESPONSE_LEN_MAX { Ok(len) } else { Err(ResponseTooLarge(len)) }
    }

    /// Returns true if nothing is sent.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the whole frame. Copies it only if it has several parts.
    pub fn into_bytes(self) -> Bytes {
        match <[Bytes; 1]>::try_from(self.parts) {
            Ok([whole]) => whole,
            Err(parts) => parts.concat().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::api_versions::ApiKey;
    use kafka_protocol::messages::RequestHeader as CodecHeader;
    use kafka_protocol::protocol::{Encodable, StrBytes};
    use proptest::prelude::*;

    #[test]
    fn impossible_and_large_sizes_are_refused() {
        assert_eq!(frame_size(&[0, 0, 0], 100), Ok(None));
        assert_eq!(frame_size(&[0, 0, 0, 8, 9], 100), Ok(Some(8)));
        assert_eq!(frame_size(&[0, 0, 0, 101], 100), Err(FrameSizeError::TooLarge { size: 101, max: 100 }));
        assert_eq!(frame_size(&[0xff; 4], 100), Err(FrameSizeError::TooSmall(-1)));
        assert_eq!(frame_size(&[22, 3, 1, 2], 100), Err(FrameSizeError::Tls));
        assert_eq!(frame_size(&[22, 3, 1, 2], 1 << 30), Ok(Some(0x1603_0102)), "a client may send that much");
        assert_eq!(frame_size(b"GET /metrics", 100), Err(FrameSizeError::Http));
        assert_eq!(frame_size(&[0; 4], 100), Err(FrameSizeError::TooSmall(0)));
        assert_eq!(frame_size(&[0, 0, 0, 7], 100), Err(FrameSizeError::TooSmall(7)));
        assert_eq!((token_size(&[0; 4], 100), token_size(&[0, 0, 0, 7], 100)), (Ok(Some(0)), Ok(Some(7))));
        assert_eq!(token_size(&[0, 0, 0, 101], 100), Err(FrameSizeError::TooLarge { size: 101, max: 100 }));
        assert_eq!(token_size(&[0xff; 4], 100), Err(FrameSizeError::TooSmall(-1)));
    }

    #[test]
    fn a_response_becomes_one_piece() {
        let one = Bytes::from(vec![1, 2]);
        let whole = ResponseFrame::single(one.clone()).into_bytes();
        assert_eq!((whole.as_ptr(), whole.len()), (one.as_ptr(), 2), "it is not copied");
        let parts = vec![one, Bytes::new(), Bytes::from_static(&[3])];
        assert_eq!(ResponseFrame { parts }.into_bytes(), [1, 2, 3][..]);
        assert!(ResponseFrame::default().into_bytes().is_empty());
    }

    #[test]
    fn a_response_that_no_frame_can_hold_is_refused() {
        let mut head = begin_response(Api::of(ApiKey::Fetch), 12, 1, 0);
        finish_response(&mut head, RESPONSE_LEN_MAX);
        let records = Bytes::from(vec![0; 1 << 20]);
        let mut response = ResponseFrame { parts: vec![records.clone(); (1 << 11) - 1] };
        assert_eq!(response.checked_len(), Ok((1 << 31) - (1 << 20)));
        response.parts.push(records);
        assert_eq!(response.checked_len(), Err(ResponseTooLarge(1 << 31)));
    }

    #[test]
    fn headers_of_every_version_match_the_codec() {
        for api in Api::all() {
            for version in api.min..=api.max {
                let header_version = if api.flexible(version) { 2 } else { 1 };
                for client_id in [None, Some("rdkafka")] {
                    let header = CodecHeader::default()
                        .with_request_api_key(api.key.code())
                        .with_request_api_version(version)
                        .with_correlation_id(77)
                        .with_client_id(client_id.map(StrBytes::from_static_str));
                    let mut frame = BytesMut::new();
                    header.encode(&mut frame, header_version).unwrap();
                    frame.put_slice(b"body");
                    let request = Request::parse(&mut frame).unwrap();
                    assert_eq!(&frame[..], b"body");
                    assert_eq!(
                        (request.api.key, request.header.api_version, request.fallback),
                        (api.key, version, false)
                    );
                    assert_eq!((request.header.correlation_id, request.header.client_id.as_deref()), (77, client_id));
                }
            }
        }
    }

    /// Clients written in C send the bytes that they have, such as the name of a computer.
    #[test]
    fn a_client_whose_id_is_not_utf8_is_served() {
        let mut frame = BytesMut::from(&b"\0\x03\0\x01\0\0\0\x05\0\x04B\xfcrobody"[..]);
        let request = Request::parse(&mut frame).expect("a header");
        assert_eq!((request.header.client_id.as_deref(), &frame[..]), (Some("B\u{fffd}ro"), &b"body"[..]));
    }

    #[test]
    fn a_known_client_id_is_shared_only_by_requests_that_have_it() {
        let known: Arc<str> = Arc::from("app");
        let id_of = |id: &[u8]| {
            let mut frame = BytesMut::from(&b"\0\x03\0\x01\0\0\0\x05"[..]);
            frame.put_slice(id);
            Request::parse_of_client(&mut frame, Some(&known)).expect("a header").header.client_id
        };
        assert!(id_of(b"\0\x03app").is_some_and(|id| Arc::ptr_eq(&id, &known)));
        assert_eq!(id_of(b"\0\x03apt").as_deref(), Some("apt"));
        assert_eq!(id_of(b"\xff\xff"), None);
    }

    #[test]
    fn unknown_apis_and_versions_are_refused() {
        let frame = |key: i16, version: i16| {
            let mut frame = BytesMut::new();
            frame.put_i16(key);
            frame.put_i16(version);
            frame.put_i32(5);
            frame
        };
        assert!(matches!(Request::parse(&mut frame(999, 0)), Err(HeaderError::UnknownApi { api_key: 999, .. })));
        assert!(matches!(Request::parse(&mut frame(-1, 0)), Err(HeaderError::UnknownApi { .. })));
        assert!(matches!(Request::parse(&mut frame(3, 99)), Err(HeaderError::UnsupportedVersion { .. })));
        // ApiVersions lists it for librdkafka, but it is not served (KIP-896).
        assert!(matches!(Request::parse(&mut frame(0, 2)), Err(HeaderError::UnsupportedVersion { .. })));
        assert!(matches!(Request::parse(&mut frame(3, 1)), Err(HeaderError::Malformed(_))));
        let request = Request::parse(&mut frame(18, 99)).unwrap();
        assert_eq!((request.api.key, request.fallback, request.response_version()), (ApiKey::ApiVersions, true, 0));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = Request::parse(&mut BytesMut::from(&bytes[..]));
        }
    }
}
