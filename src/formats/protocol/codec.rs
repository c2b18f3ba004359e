//! Decodes requests and encodes responses with the crate `kafka_protocol`. Messages that it does not know, and those
//! that must not be copied, have files of their own beside this one.

use super::api_versions::{Api, ApiKey};
use super::frame::{Request, ResponseFrame, begin_response, finish_response};
use super::schema;
use super::wire::{DecodeError, fitting, put_varint};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::{Encodable, Request as CodecRequest, StrBytes};

/// The elements of a [`LastArray`] are in parts of about this size.
const PART_BYTES: usize = 64 << 10;

/// Decodes the body of `request`. The result may share memory with `body`.
///
/// # Errors
/// A body that does not match the version's schema. As in Kafka, the connection is then closed.
pub fn decode<T: CodecRequest>(request: &Request, mut body: Bytes) -> Result<T, DecodeError> {
    let version = request.header.api_version;
    assert_eq!(T::KEY, request.api.key.code(), "a request is decoded as its own API's message");
    schema::check(request.api.schema, version, request.api.flexible(version), &body)?;
    T::decode(&mut body, version).map_err(|error| DecodeError::Codec(error.to_string()))
}

/// Returns the bytes that follow the last array of a response, without tagged fields.
const fn after_last_array(key: ApiKey, version: i16) -> usize {
    match (key, version) {
        // The authorized operations on the cluster.
        (ApiKey::Metadata, 8..=10) => 4,
        // The error code.
        (ApiKey::Metadata, 13) => 2,
        _ => 0,
    }
}

/// Encodes the response to `request` as a whole frame.
///
/// # Panics
/// If the response sets a field that its version does not have, which is a bug of the handler.
pub fn encode<T: Encodable>(request: &Request, response: &T) -> ResponseFrame {
    encode_as(request.api, request.response_version(), request.header.correlation_id, response)
}

/// Encodes a response as [`encode`] does, for callers that no longer have the request.
///
/// # Panics
/// As [`encode`].
pub(crate) fn encode_as<T: Encodable>(api: &Api, version: i16, correlation_id: i32, response: &T) -> ResponseFrame {
    let size = response.compute_size(version).unwrap_or(0);
    encode_sized(api, version, correlation_id, response, size)
}

/// Encodes a response as [`encode`] does, unless its body has `limit` bytes or more.
pub fn encode_below<T: Encodable>(request: &Request, response: &T, limit: usize) -> Option<ResponseFrame> {
    let version = request.response_version();
    let size = response.compute_size(version).unwrap_or(0);
    (size < limit).then(|| encode_sized(request.api, version, request.header.correlation_id, response, size))
}

fn encode_sized<T: Encodable>(
    api: &Api,
    version: i16,
    correlation_id: i32,
    response: &T,
    size: usize,
) -> ResponseFrame {
    let name = api.key.name();
    let mut buf = begin_response(api, version, correlation_id, size);
    if let Err(error) = response.encode(&mut buf, version) {
        panic!("response to {name} version {version} does not encode: {error}");
    }
    finish_response(&mut buf, 0);
    ResponseFrame::single(buf.freeze())
}

/// The elements of the last array of a response. They are encoded piece by piece, so that other requests can be served in
/// between: thousands of them take milliseconds.
#[derive(Debug, Default)]
pub struct LastArray {
    count: usize,
    parts: Vec<Bytes>,
    /// The end of the elements, which is no part yet.
    rest: BytesMut,
}

impl LastArray {
    /// Encodes further elements of the response to `request`.
    ///
    /// # Panics
    /// As [`encode`].
    pub fn extend<T: Encodable>(&mut self, request: &Request, elements: &[T]) {
        let version = request.response_version();
        for element in elements {
            element.encode(&mut self.rest, version).expect("the elements have only fields of their version");
        }
        self.count += elements.len();
        // A buffer that only grows is copied again and again.
        if self.rest.len() >= PART_BYTES {
            self.parts.push(self.rest.split().freeze());
        }
    }

    /// Encodes the response to `request`, in which the array is still empty.
    ///
    /// # Panics
    /// If the array is not empty, or something unknown follows it; otherwise as [`encode`].
    pub fn end<T: Encodable>(mut self, request: &Request, response: &T) -> ResponseFrame {
        let (flexible, without) = (request.flexible(), encode(request, response).into_bytes());
        // Flexible versions end with the number of tagged fields.
        let (empty, tags) = if flexible { (&b"\x01"[..], 1) } else { (&b"\0\0\0\0"[..], 0) };
        let after = after_last_array(request.api.key, request.response_version()) + tags;
        let (before, after) = without.split_at(without.len() - after);
        let before = before.strip_suffix(empty).expect("the response has an empty array there");
        let mut buf = BytesMut::from(before);
        let count = u32::try_from(self.count).expect("fewer elements than bytes");
        if flexible {
            put_varint(&mut buf, count + 1);
        } else {
            buf.put_u32(count);
        }
        self.rest.extend_from_slice(after);
        if self.parts.is_empty() {
            buf.extend_from_slice(&self.rest);
            finish_response(&mut buf, 0);
            return ResponseFrame::single(buf.freeze());
        }
        self.parts.push(self.rest.freeze());
        finish_response(&mut buf, self.parts.iter().map(Bytes::len).sum());
        let parts = std::iter::once(buf.freeze()).chain(self.parts);
        ResponseFrame { parts: parts.filter(|part| !part.is_empty()).collect() }
    }
}

/// Converts text to the string type of `kafka_protocol`. Cuts off what the protocol does not allow, see [`fitting`]: a
/// longer string would not encode.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(fitting(text).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::frame::RequestHeader;
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use kafka_protocol::messages::list_groups_response::ListedGroup;
    use kafka_protocol::messages::{FetchRequest, GroupId, ListGroupsResponse, MetadataRequest, MetadataResponse};

    fn request(key: ApiKey, version: i16) -> Request {
        let header = RequestHeader { api_key: key as i16, api_version: version, correlation_id: 9, client_id: None };
        Request { api: Api::of(key), header, fallback: false }
    }

    #[test]
    fn an_impossible_array_length_is_refused_before_memory_is_reserved() {
        for (version, body) in [(1, &[0x7f, 0xff, 0xff, 0xff][..]), (12, &[0xff, 0xff, 0xff, 0xff, 0x0f][..])] {
            let error = decode::<MetadataRequest>(&request(ApiKey::Metadata, version), Bytes::copy_from_slice(body));
            assert!(matches!(error, Err(DecodeError::Length { what: "topics", .. })), "{error:?}");
        }
    }

    #[test]
    fn too_many_array_elements_are_refused() {
        let mut body = BytesMut::new();
        body.put_i32(2 << 20);
        body.put_bytes(0, 4 << 20);
        let error = decode::<MetadataRequest>(&request(ApiKey::Metadata, 1), body.freeze());
        assert_eq!(error, Err(DecodeError::Elements { max: schema::ELEMENTS_MAX }));
    }

    #[test]
    fn a_known_tag_must_have_the_length_of_its_contents() {
        let partition = FetchPartition::default().with_replica_directory_id(uuid::Uuid::from_u128(7));
        let topic = FetchTopic::default().with_partitions(vec![partition]);
        let good = FetchRequest::default().with_topics(vec![topic]);
        let mut body = BytesMut::new();
        good.encode(&mut body, 17).unwrap();
        let tag = body.windows(3).position(|w| w == [1, 0, 16]).expect("one tag, number 0, 16 bytes");
        let mut bad = body.clone();
        assert_eq!(decode::<FetchRequest>(&request(ApiKey::Fetch, 17), body.freeze()), Ok(good));
        bad[tag + 2] = 15;
        let error = decode::<FetchRequest>(&request(ApiKey::Fetch, 17), bad.freeze());
        assert!(matches!(error, Err(DecodeError::Length { what: "replica_directory_id", .. })), "{error:?}");
    }

    #[test]
    fn an_array_in_pieces_is_the_same_on_the_wire() {
        let group = |n: usize| ListedGroup::default().with_group_id(GroupId(text(&format!("group-{n}"))));
        let all: Vec<ListedGroup> = (0..20_000).map(group).collect();
        for version in 0..=5 {
            let request = request(ApiKey::ListGroups, version);
            for count in [0, 1, 200, all.len()] {
                let (groups, mut pieces) = (&all[..count], LastArray::default());
                groups.chunks(150).for_each(|some| pieces.extend(&request, some));
                let frame = pieces.end(&request, &ListGroupsResponse::default());
                assert!(frame.parts.iter().all(|part| part.len() < 2 * PART_BYTES));
                let whole = encode(&request, &ListGroupsResponse::default().with_groups(groups.to_vec()));
                assert_eq!(frame.into_bytes(), whole.into_bytes(), "{count} groups in version {version}");
            }
        }
    }

    #[test]
    fn a_frame_has_its_size_and_correlation_id() {
        let frame = encode(&request(ApiKey::Metadata, 9), &MetadataResponse::default());
        let bytes = &frame.parts[0];
        assert_eq!(bytes[..4], (bytes.len() as i32 - 4).to_be_bytes());
        assert_eq!(bytes[4..9], [0, 0, 0, 9, 0]);
    }
}
