//! Responses to the requests that Kafka's brokers send to their share coordinator (APIs 83 to 87). Coreline has none: it keeps the
//! state of share-partitions with their group. Each partition of a request gets `COORDINATOR_NOT_AVAILABLE`.

use super::api_versions::ApiKey;
use super::codec;
use super::frame::{Request, ResponseFrame};
use super::wire::DecodeError;
use crate::error_code::ErrorCode;
use bytes::Bytes;
use kafka_protocol::messages as m;

/// Returns the response that refuses `request`, with `code` for each partition.
///
/// # Errors
/// A body that does not match the version's schema. As in Kafka, the connection is then closed.
///
/// # Panics
/// If the request is not for the share coordinator.
pub fn refuse(code: ErrorCode, request: &Request, body: Bytes) -> Result<ResponseFrame, DecodeError> {
    macro_rules! refused {
        ($request:ident => $module:ident::{$response:ident, $topic:ident}) => {{
            let asked: m::$request = codec::decode(request, body)?;
            let refused = m::$module::PartitionResult::default().with_error_code(code.code());
            let topics = asked.topics.into_iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|each| refused.clone().with_partition(each.partition));
                m::$module::$topic::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
            });
            codec::encode(request, &m::$response::default().with_results(topics.collect()))
        }};
    }
    Ok(match request.api.key {
        ApiKey::InitializeShareGroupState => refused!(
            InitializeShareGroupStateRequest =>
                initialize_share_group_state_response::{InitializeShareGroupStateResponse, InitializeStateResult}
        ),
        ApiKey::ReadShareGroupState => refused!(
            ReadShareGroupStateRequest =>
                read_share_group_state_response::{ReadShareGroupStateResponse, ReadStateResult}
        ),
        ApiKey::WriteShareGroupState => refused!(
            WriteShareGroupStateRequest =>
                write_share_group_state_response::{WriteShareGroupStateResponse, WriteStateResult}
        ),
        ApiKey::DeleteShareGroupState => refused!(
            DeleteShareGroupStateRequest =>
                delete_share_group_state_response::{DeleteShareGroupStateResponse, DeleteStateResult}
        ),
        ApiKey::ReadShareGroupStateSummary => refused!(
            ReadShareGroupStateSummaryRequest =>
                read_share_group_state_summary_response::{ReadShareGroupStateSummaryResponse, ReadStateSummaryResult}
        ),
        key => unreachable!("{key:?} is no API of the share coordinator"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Api;
    use crate::protocol::codec::text;
    use crate::protocol::frame::RequestHeader;
    use bytes::{Buf, BytesMut};
    use kafka_protocol::protocol::{Decodable, Request as CodecRequest, StrBytes};
    use proptest::prelude::*;
    use uuid::Uuid;

    /// Returns the body of the response.
    fn refused(key: ApiKey, version: i16, body: &[u8]) -> Bytes {
        let header = RequestHeader { api_key: key as i16, api_version: version, correlation_id: 9, client_id: None };
        let request = Request { api: Api::of(key), header, fallback: false };
        let frame = refuse(ErrorCode::CoordinatorNotAvailable, &request, Bytes::copy_from_slice(body))
            .expect("a valid request");
        let mut bytes = frame.parts[0].clone();
        assert_eq!((bytes.len() as i32 - 4, frame.parts.len()), (bytes.get_i32(), 1));
        assert_eq!((bytes.get_i32(), bytes.get_u8()), (9, 0), "the header");
        bytes
    }

    /// Encodes a request and decodes the response with the codec crate.
    fn answer<T: CodecRequest>(version: i16, request: &T) -> T::Response {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).expect("it encodes");
        let mut bytes = refused(Api::find(T::KEY).expect("it is served").key, version, &body);
        let response = T::Response::decode(&mut bytes, version).expect("it decodes");
        assert!(bytes.is_empty(), "{} bytes after the response", bytes.len());
        response
    }

    fn name() -> impl Strategy<Value = StrBytes> {
        "[a-zé]{0,140}".prop_map(|name| text(&name))
    }

    proptest! {
        #[test]
        fn each_partition_is_refused(
            group in name(),
            topics in prop::collection::vec((any::<u128>(), prop::collection::vec(any::<i32>(), 0..4)), 0..4),
        ) {
            use m::delete_share_group_state_request::{DeleteStateData, PartitionData};
            let partition = |index: &i32| PartitionData::default().with_partition(*index);
            let topic = |(id, indexes): &(u128, Vec<i32>)| {
                let partitions = indexes.iter().map(partition).collect();
                DeleteStateData::default().with_topic_id(Uuid::from_u128(*id)).with_partitions(partitions)
            };
            let request = m::DeleteShareGroupStateRequest::default().with_group_id(group);
            let response = answer(0, &request.with_topics(topics.iter().map(topic).collect()));
            let result = |p: &m::delete_share_group_state_response::PartitionResult| {
                assert_eq!(p.error_code, ErrorCode::CoordinatorNotAvailable.code());
                p.partition
            };
            let found = response.results.iter();
            let found = found.map(|t| (t.topic_id.as_u128(), t.partitions.iter().map(result).collect::<Vec<_>>()));
            prop_assert_eq!(found.collect::<Vec<_>>(), topics);
        }
    }

    #[test]
    fn requests_of_brokers_match_the_codec() {
        const UNAVAILABLE: i16 = ErrorCode::CoordinatorNotAvailable as i16;

        use m::initialize_share_group_state_request as initialize;
        let partitions = vec![initialize::PartitionData::default(); 2];
        let topic = initialize::InitializeStateData::default().with_partitions(partitions);
        let response = answer(0, &m::InitializeShareGroupStateRequest::default().with_topics(vec![topic]));
        let codes: Vec<i16> = response.results[0].partitions.iter().map(|p| p.error_code).collect();
        assert_eq!(codes, [UNAVAILABLE; 2]);

        use m::read_share_group_state_request as read;
        let topic = read::ReadStateData::default().with_partitions(vec![read::PartitionData::default(); 2]);
        let response = answer(0, &m::ReadShareGroupStateRequest::default().with_topics(vec![topic]));
        let codes: Vec<i16> = response.results[0].partitions.iter().map(|p| p.error_code).collect();
        assert_eq!(codes, [UNAVAILABLE; 2]);

        use m::read_share_group_state_summary_request as summary;
        let partitions = vec![summary::PartitionData::default(); 2];
        let topic = summary::ReadStateSummaryData::default().with_partitions(partitions);
        let response = answer(0, &m::ReadShareGroupStateSummaryRequest::default().with_topics(vec![topic]));
        let codes: Vec<i16> = response.results[0].partitions.iter().map(|p| p.error_code).collect();
        assert_eq!(codes, [UNAVAILABLE; 2]);

        use m::write_share_group_state_request as write;
        let partition = write::PartitionData::default().with_state_batches(vec![write::StateBatch::default(); 3]);
        let topic = write::WriteStateData::default().with_partitions(vec![partition; 2]);
        let response = answer(0, &m::WriteShareGroupStateRequest::default().with_topics(vec![topic]));
        let codes: Vec<i16> = response.results[0].partitions.iter().map(|p| p.error_code).collect();
        assert_eq!(codes, [UNAVAILABLE; 2]);
    }

    /// Version 1 adds a number to the requests that write state, and to the responses with summaries.
    #[test]
    fn brokers_are_refused_in_the_newest_versions() {
        // Partition 5 of one topic.
        let asked = |state: &[u8]| [&[1, 2][..], &[7; 16], &[2, 0, 0, 0, 5], state, &[0, 0, 0]].concat();
        let response = |state: &[u8]| [&[2][..], &[7; 16], &[2, 0, 0, 0, 5, 0, 15, 0], state, &[0, 0, 0]].concat();
        let summary = [&[0u8; 4 + 4 + 8][..], &[0xff; 4]].concat();
        assert_eq!(refused(ApiKey::ReadShareGroupStateSummary, 1, &asked(&[0; 4])), response(&summary));
        let (numbers, batch) = ([0u8; 4 + 4 + 8 + 4], [0u8; 8 + 8 + 1 + 2 + 1]);
        let written = asked(&[&numbers[..], &[2], &batch].concat());
        assert_eq!(refused(ApiKey::WriteShareGroupState, 1, &written), response(&[]));
    }
}
