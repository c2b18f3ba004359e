//! Requests that this node sends to others, and their answers, as frames.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

/// Encodes a request as a whole frame.
///
/// # Errors
/// The request has a field that does not exist in this version.
pub fn encode_request<Q: Request>(
    client_id: &StrBytes,
    id: i32,
    version: i16,
    request: &Q,
) -> Result<Bytes, anyhow::Error> {
    let header = RequestHeader::default()
        .with_request_api_key(Q::KEY)
        .with_request_api_version(version)
        .with_correlation_id(id)
        .with_client_id(Some(client_id.clone()));
    let mut frame = BytesMut::with_capacity(256);
    frame.put_i32(0);
    header.encode(&mut frame, Q::header_version(version))?;
    request.encode(&mut frame, version)?;
    let size = i32::try_from(frame.len() - 4)?;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    Ok(frame.freeze())
}

/// Takes the next answer, without its size, out of what was received. `None` if it is not complete; `Some(None)` if its
/// size is impossible, or larger than `bytes_max`. An answer has at least its correlation id.
pub fn next_answer(received: &mut BytesMut, bytes_max: usize) -> Option<Option<Bytes>> {
    let size = i32::from_be_bytes(*received.first_chunk::<4>()?);
    let Some(size) = usize::try_from(size).ok().filter(|size| (4..=bytes_max).contains(size)) else {
        return Some(None);
    };
    if received.len() < 4 + size {
        received.reserve(4 + size - received.len());
        return None;
    }
    received.advance(4);
    Some(Some(received.split_to(size).freeze()))
}

/// Decodes an answer, which begins with its correlation id.
///
/// # Errors
/// The answer does not match the version's schema.
pub fn decode_answer<A: Decodable + HeaderVersion>(answer: &mut Bytes, version: i16) -> Result<A, anyhow::Error> {
    anyhow::ensure!(answer.len() >= 4 + usize::from(A::header_version(version) > 0), "it has no header");
    answer.advance(4);
    // No header of an answer has tagged fields.
    if A::header_version(version) > 0 {
        anyhow::ensure!(answer.get_u8() == 0, "its header has tagged fields");
    }
    A::decode(answer, version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

    #[test]
    fn answers_are_taken_one_by_one() {
        let mut received = BytesMut::from(&[0, 0, 0, 4, 0, 0, 0, 7, 0, 0, 0, 5, 0, 0][..]);
        assert_eq!(next_answer(&mut received, 9), Some(Some(Bytes::from_static(&[0, 0, 0, 7]))));
        assert_eq!(next_answer(&mut received, 9), None);
        received.extend_from_slice(&[0, 8, 1]);
        assert_eq!(next_answer(&mut received, 9), Some(Some(Bytes::from_static(&[0, 0, 0, 8, 1]))));
        for impossible in [[0, 0, 0, 3], [0, 0, 0, 10], [0xff; 4]] {
            assert_eq!(next_answer(&mut BytesMut::from(&impossible[..]), 9), Some(None), "{impossible:?}");
        }
    }

    #[test]
    fn a_request_has_its_size_and_an_answer_its_id() {
        let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str("PLAIN"));
        let frame = encode_request(&StrBytes::from_static_str("n"), 7, 1, &request).expect("encodes");
        assert_eq!(frame[..], *b"\0\0\0\x12\0\x11\0\x01\0\0\0\x07\0\x01n\0\x05PLAIN");
        let answer = |bytes: &'static [u8]| {
            decode_answer::<SaslHandshakeResponse>(&mut Bytes::from_static(bytes), 1).map(|answer| answer.error_code)
        };
        assert_eq!(answer(&[0, 0, 0, 7, 0, 33, 0, 0, 0, 0]).expect("whole"), 33);
        assert!(answer(&[0, 0, 0, 7, 0]).is_err());
    }
}
