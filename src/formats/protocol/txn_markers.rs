//! WriteTxnMarkers requests. Version 2 adds the transaction version to each marker (KIP-1228), which the codec crate
//! lacks. Brokers send each other this version.

use super::api_versions::ApiKey;
use super::frame::Request;
use super::schema;
use super::wire::{DecodeError, Reader, put_length, put_no_tags, put_string};
use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::WriteTxnMarkersResponse;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request as CodecRequest, VersionRange};

/// The first version with the transaction version.
pub const TRANSACTION_VERSION: i16 = 2;
/// The version whose response has the same layout, and which the codec crate knows.
const LAYOUT: i16 = 1;

/// The end of a transaction in some partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The producer of the transaction.
    pub producer_id: i64,
    /// The producer epoch in the marker.
    pub producer_epoch: i16,
    /// True if the transaction is committed, false if it is aborted.
    pub commit: bool,
    /// The names of topics with the indexes of their partitions.
    pub topics: Vec<(String, Vec<i32>)>,
    /// The epoch of the transaction's coordinator.
    pub coordinator_epoch: i32,
    /// The transaction version: from 2 on, the producer's epoch grows with each transaction (KIP-890). Requests of
    /// version 1 do not have it, which means 0.
    pub transaction_version: i8,
}

/// Parses the body of a request.
///
/// # Errors
/// A body that does not match the version's schema. As in Kafka, the connection is then closed.
pub fn parse(request: &Request, body: &[u8]) -> Result<Vec<Marker>, DecodeError> {
    let version = request.header.api_version;
    schema::check(request.api.schema, version, true, body)?;
    markers(&mut Reader::new(body), version)
}

fn markers(r: &mut Reader<'_>, version: i16) -> Result<Vec<Marker>, DecodeError> {
    r.structs("markers", |r| marker(r, version))
}

fn marker(r: &mut Reader<'_>, version: i16) -> Result<Marker, DecodeError> {
    Ok(Marker {
        producer_id: r.i64("producer_id")?,
        producer_epoch: r.i16("producer_epoch")?,
        commit: r.i8("transaction_result")? != 0,
        topics: r.structs("topics", topic)?,
        coordinator_epoch: r.i32("coordinator_epoch")?,
        transaction_version: if version >= TRANSACTION_VERSION { r.i8("transaction_version")? } else { 0 },
    })
}

fn topic(r: &mut Reader<'_>) -> Result<(String, Vec<i32>), DecodeError> {
    let name = r.string(true, "name")?.to_owned();
    Ok((name, r.i32s(true, "partition_indexes")?))
}

/// A request to another broker. It has only version 2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteMarkersRequest {
    /// The markers.
    pub markers: Vec<Marker>,
}

/// The response to a [`WriteMarkersRequest`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteMarkersResponse(pub WriteTxnMarkersResponse);

type CodecResult<T> = Result<T, anyhow::Error>;

const ONLY_VERSION: VersionRange = VersionRange { min: TRANSACTION_VERSION, max: TRANSACTION_VERSION };

impl WriteMarkersRequest {
    fn encoded(&self) -> BytesMut {
        let mut b = BytesMut::new();
        put_length(&mut b, true, self.markers.len());
        for marker in &self.markers {
            b.put_i64(marker.producer_id);
            b.put_i16(marker.producer_epoch);
            b.put_u8(u8::from(marker.commit));
            put_length(&mut b, true, marker.topics.len());
            for (name, indexes) in &marker.topics {
                put_string(&mut b, true, name);
                put_length(&mut b, true, indexes.len());
                indexes.iter().for_each(|index| b.put_i32(*index));
                put_no_tags(&mut b, true);
            }
            b.put_i32(marker.coordinator_epoch);
            b.put_i8(marker.transaction_version);
            put_no_tags(&mut b, true);
        }
        put_no_tags(&mut b, true);
        b
    }
}

impl CodecRequest for WriteMarkersRequest {
    const KEY: i16 = ApiKey::WriteTxnMarkers as i16;
    type Response = WriteMarkersResponse;
}

impl Message for WriteMarkersRequest {
    const VERSIONS: VersionRange = ONLY_VERSION;
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for WriteMarkersRequest {
    fn header_version(_version: i16) -> i16 {
        2
    }
}

impl Encodable for WriteMarkersRequest {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, _version: i16) -> CodecResult<()> {
        buf.put_slice(&self.encoded());
        Ok(())
    }

    fn compute_size(&self, _version: i16) -> CodecResult<usize> {
        Ok(self.encoded().len())
    }
}

impl Decodable for WriteMarkersRequest {
    fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> CodecResult<Self> {
        let body = buf.get_bytes(buf.remaining());
        Ok(Self { markers: markers(&mut Reader::new(&body), version)? })
    }
}

impl Message for WriteMarkersResponse {
    const VERSIONS: VersionRange = ONLY_VERSION;
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for WriteMarkersResponse {
    fn header_version(_version: i16) -> i16 {
        WriteTxnMarkersResponse::header_version(LAYOUT)
    }
}

impl Encodable for WriteMarkersResponse {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, _version: i16) -> CodecResult<()> {
        self.0.encode(buf, LAYOUT)
    }

    fn compute_size(&self, _version: i16) -> CodecResult<usize> {
        self.0.compute_size(LAYOUT)
    }
}

impl Decodable for WriteMarkersResponse {
    fn decode<B: ByteBuf>(buf: &mut B, _version: i16) -> CodecResult<Self> {
        WriteTxnMarkersResponse::decode(buf, LAYOUT).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Api;
    use crate::protocol::codec::text;
    use crate::protocol::frame::RequestHeader;
    use kafka_protocol::messages::WriteTxnMarkersRequest;
    use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
    use proptest::prelude::*;

    fn parsed(version: i16, body: &[u8]) -> Result<Vec<Marker>, DecodeError> {
        let api = Api::of(ApiKey::WriteTxnMarkers);
        let header = RequestHeader { api_key: 27, api_version: version, correlation_id: 9, client_id: None };
        parse(&Request { api, header, fallback: false }, body)
    }

    fn marker() -> impl Strategy<Value = Marker> {
        let topics = prop::collection::vec(("[a-zé]{0,140}", prop::collection::vec(any::<i32>(), 0..4)), 0..4);
        (any::<i64>(), any::<i16>(), any::<bool>(), topics, any::<i32>()).prop_map(|(id, epoch, commit, topics, by)| {
            Marker {
                producer_id: id,
                producer_epoch: epoch,
                commit,
                topics,
                coordinator_epoch: by,
                transaction_version: 0,
            }
        })
    }

    /// Encodes markers with the codec crate, in version 1.
    fn encoded(markers: &[Marker]) -> BytesMut {
        let topic = |(name, indexes): &(String, Vec<i32>)| {
            WritableTxnMarkerTopic::default().with_name(text(name).into()).with_partition_indexes(indexes.clone())
        };
        let marker = |marker: &Marker| {
            WritableTxnMarker::default()
                .with_producer_id(marker.producer_id.into())
                .with_producer_epoch(marker.producer_epoch)
                .with_transaction_result(marker.commit)
                .with_topics(marker.topics.iter().map(topic).collect())
                .with_coordinator_epoch(marker.coordinator_epoch)
        };
        let mut body = BytesMut::new();
        let request = WriteTxnMarkersRequest::default().with_markers(markers.iter().map(marker).collect());
        request.encode(&mut body, 1).expect("it encodes");
        body
    }

    proptest! {
        #[test]
        fn version_1_matches_the_codec(markers in prop::collection::vec(marker(), 0..4)) {
            prop_assert_eq!(parsed(1, &encoded(&markers)), Ok(markers));
        }

        #[test]
        fn version_2_ends_each_marker_with_the_transaction_version(marker in marker(), transaction_version: i8) {
            let mut body = encoded(std::slice::from_ref(&marker));
            // The marker's tagged fields and those of the request: none.
            prop_assert_eq!(&body.split_off(body.len() - 2)[..], &[0, 0]);
            body.extend([transaction_version as u8, 0, 0]);
            prop_assert_eq!(parsed(2, &body), Ok(vec![Marker { transaction_version, ..marker }]));
        }

        #[test]
        fn what_brokers_send_each_other_is_read(markers in prop::collection::vec((marker(), any::<i8>()), 0..4)) {
            let with_version = |(marker, transaction_version)| Marker { transaction_version, ..marker };
            let request = WriteMarkersRequest { markers: markers.into_iter().map(with_version).collect() };
            let mut body = BytesMut::new();
            request.encode(&mut body, 2).expect("it encodes");
            prop_assert_eq!(body.len(), request.compute_size(2).expect("a size"));
            prop_assert_eq!(parsed(2, &body), Ok(request.markers.clone()));
            prop_assert_eq!(WriteMarkersRequest::decode(&mut body.freeze(), 2).expect("it decodes"), request);
        }

        #[test]
        fn a_truncated_body_is_an_error(marker in marker(), cut: prop::sample::Index) {
            let body = encoded(&[marker]);
            prop_assert!(parsed(1, &body[..cut.index(body.len())]).is_err());
        }
    }
}
