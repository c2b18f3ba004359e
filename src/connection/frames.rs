//! Frames of Kafka's protocol: a size of four bytes, a header, a body.

use bytes::Bytes;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::ResponseHeader;
use kafka_protocol::protocol::{Decodable, HeaderVersion};
use std::io::{self, Read};

/// The maximum size of a response. Longer responses are refused, so that a wrong size does not allocate all memory.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// How a server with TLS answers plain text: with the type and the version of an alert. As a size, that would be more
/// than the maximum.
const TLS_ALERT: [u8; 2] = [21, 3];
/// How a web server answers. As a size, that would be more than the maximum, too.
const HTTP: [u8; 4] = *b"HTTP";

/// The client id in requests whose sender does not choose another.
pub(crate) const CLIENT_ID: &str = "coreline";

/// Reads one frame and returns it without its size.
///
/// # Errors
/// Returns errors of the connection, `InvalidData` for a frame of more than 256 MiB, and `PermissionDenied` if the
/// server expects another protocol, so that the same request can never succeed.
pub fn read_frame(stream: &mut impl Read) -> io::Result<Bytes> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    if size[..2] == TLS_ALERT {
        let what = "the listener uses TLS, and this connection does not; see security.protocol";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, what));
    }
    if size == HTTP {
        let what = "the server speaks HTTP, not Kafka's protocol: check the port";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, what));
    }
    let size = usize::try_from(i32::from_be_bytes(size)).unwrap_or(usize::MAX);
    if size > RESPONSE_BYTES_MAX {
        let what = format!("expected a response of at most {RESPONSE_BYTES_MAX} bytes, its size says {size}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    let mut frame = vec![0; size];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}

/// Decodes a frame that must be the response to the request of `correlation_id`.
///
/// # Errors
/// Fails if the frame cannot be decoded, or has another correlation id.
pub fn decode_response<P: Decodable + HeaderVersion>(
    mut frame: Bytes,
    version: i16,
    correlation_id: i32,
) -> Result<P, Error> {
    let header = ResponseHeader::decode(&mut frame, P::header_version(version)).map_err(|e| failure!("{e}"))?;
    if header.correlation_id != correlation_id {
        return Err(failure!("expected correlation id {correlation_id}, got {}", header.correlation_id));
    }
    P::decode(&mut frame, version).map_err(|e| failure!("{e}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::client_frame::encode_request;
    use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

    #[test]
    fn a_response_must_have_the_correlation_id_of_its_request() {
        let frame = Bytes::from_static(&[0, 0, 0, 7, 0, 0, 0, 0, 0, 0]);
        assert!(decode_response::<ApiVersionsResponse>(frame.clone(), 0, 7).is_ok());
        let error = decode_response::<ApiVersionsResponse>(frame, 0, 8).expect_err("another id");
        assert_eq!(error.message(), "expected correlation id 8, got 7");
    }

    #[test]
    fn a_frame_begins_with_its_size() {
        let request = encode_request(&CLIENT_ID.into(), 1, 0, &ApiVersionsRequest::default()).expect("encodes");
        assert_eq!(read_frame(&mut &request[..]).expect("whole"), request[4..]);
        let error = read_frame(&mut &[0x7f, 0, 0, 0][..]).expect_err("too long");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        let error = read_frame(&mut &b"HTTP/1.1 400 Bad Request"[..]).expect_err("no frame");
        assert!(error.kind() == io::ErrorKind::PermissionDenied && error.to_string().contains("HTTP"), "{error}");
    }
}
