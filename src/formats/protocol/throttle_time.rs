//! The field `throttle_time_ms` of responses: how long the client must wait because of its quotas (KIP-219).
//!
//! All responses are encoded with 0 there. Only those to clients that must wait are changed afterwards.

use super::api_versions::{Api, ApiKey};
use super::frame::{ResponseFrame, SIZE_LEN};
use super::wire::{DecodeError, Reader};
use bytes::BytesMut;

/// Bytes of the field.
const LEN: usize = 4;

/// Where the field is in the body of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// There is none.
    Missing,
    /// After this number of bytes.
    After(usize),
    /// At the end; only tagged fields follow, and there are none.
    Last,
    /// Behind the list of APIs.
    BehindApis,
    /// Behind the topics.
    BehindTopics,
}

const FIRST: Place = Place::After(0);

/// Returns the place in a response of this version.
const fn place(key: ApiKey, version: i16) -> Place {
    let first_version = match key {
        ApiKey::Produce => return Place::BehindTopics,
        ApiKey::ApiVersions if version > 0 => return Place::BehindApis,
        ApiKey::OffsetDelete => return Place::After(2),
        ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken => return Place::After(2 + 8),
        ApiKey::CreateDelegationToken | ApiKey::DescribeDelegationToken => return Place::Last,
        ApiKey::ApiVersions
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::WriteTxnMarkers
        | ApiKey::DescribeQuorum
        | ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => return Place::Missing,
        _ if !key.is_kafkas() => return Place::Missing,
        ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch => 3,
        ApiKey::ListOffsets | ApiKey::JoinGroup => 2,
        ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::SyncGroup
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups => 1,
        _ => 0,
    };
    if version >= first_version { FIRST } else { Place::Missing }
}

/// Writes the time into a finished response of this version. Leaves it as it is if it does not have the field.
pub fn write(response: &mut ResponseFrame, api: &Api, version: i16, ms: i32) {
    let Some(first) = response.parts.first_mut() else { return };
    let Some(at) = position(api, version, first).filter(|at| at + LEN <= first.len()) else { return };
    // The response was just made, so nobody shares it. Only the first part of one with records is copied.
    let mut bytes = std::mem::take(first).try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    bytes[at..at + LEN].copy_from_slice(&ms.to_be_bytes());
    *first = bytes.freeze();
}

/// Returns the position of the field in a frame.
fn position(api: &Api, version: i16, frame: &[u8]) -> Option<usize> {
    let flexible = api.flexible(version);
    let header = SIZE_LEN + 4 + usize::from(api.flexible_response_header(version));
    let mut body = Reader::new(frame.get(header..)?);
    match place(api.key, version) {
        Place::Missing => return None,
        Place::After(bytes) => return Some(header + bytes),
        Place::Last => return frame.len().checked_sub(LEN + usize::from(flexible)),
        Place::BehindApis => skip_apis(&mut body, flexible).ok()?,
        Place::BehindTopics => skip_produced(&mut body, version, flexible).ok()?,
    }
    Some(header + body.position())
}

/// Skips the fields of an ApiVersions response up to the list of APIs.
fn skip_apis(body: &mut Reader<'_>, flexible: bool) -> Result<(), DecodeError> {
    body.take(2, "error_code")?;
    for _ in 0..body.array(flexible, "api_keys")? {
        body.take(3 * 2, "api_keys")?;
        body.skip_tags(flexible)?;
    }
    Ok(())
}

/// Skips the topics of a Produce response.
fn skip_produced(body: &mut Reader<'_>, version: i16, flexible: bool) -> Result<(), DecodeError> {
    // Index, error code, base offset and append time; from version 5 on also the log start offset.
    let numbers = 4 + 2 + 8 + 8 + if version >= 5 { 8 } else { 0 };
    for _ in 0..body.array(flexible, "responses")? {
        if version >= 13 {
            body.take(16, "topic_id")?;
        } else {
            body.string(flexible, "name")?;
        }
        for _ in 0..body.array(flexible, "partition_responses")? {
            body.take(numbers, "partition_responses")?;
            if version >= 8 {
                for _ in 0..body.array(flexible, "record_errors")? {
                    body.take(4, "batch_index")?;
                    body.nullable_string(flexible, "batch_index_error_message")?;
                    body.skip_tags(flexible)?;
                }
                body.nullable_string(flexible, "error_message")?;
            }
            body.skip_tags(flexible)?;
        }
        body.skip_tags(flexible)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_code::ErrorCode;
    use crate::ids::TopicId;
    use crate::protocol::codec::{encode_as, text};
    use crate::protocol::frame::{Request, RequestHeader};
    use crate::protocol::produce::{self, PartitionOutcome, TopicOutcome};
    use bytes::Bytes;
    use kafka_protocol::messages as m;
    use kafka_protocol::protocol::{Encodable, Message};
    use uuid::Uuid;

    const MS: i32 = 0x0102_0304;

    /// Checks that a response gets the same bytes as from the codec, in every version that the codec knows.
    fn check<T: Encodable + Message>(key: ApiKey, without: &T, with: &T) {
        let api = Api::of(key);
        for version in api.min..=api.max {
            let mut written = encode_as(api, version, 7, without);
            write(&mut written, api, version, MS);
            assert_eq!(written.parts, encode_as(api, version, 7, with).parts, "{} {version}", key.name());
        }
    }

    /// Checks the APIs whose responses have the field in some version. Returns their keys.
    macro_rules! check_all {
        ($($key:ident: $response:expr;)*) => {{
            $(check(ApiKey::$key, &$response, &$response.with_throttle_time_ms(MS));)*
            [$(ApiKey::$key,)*]
        }};
    }

    fn produced() -> m::ProduceResponse {
        use m::produce_response::{PartitionProduceResponse, TopicProduceResponse};
        let partitions = vec![PartitionProduceResponse::default(); 3];
        let topic = TopicProduceResponse::default().with_partition_responses(partitions);
        m::ProduceResponse::default().with_responses(vec![topic; 2])
    }

    fn served() -> m::ApiVersionsResponse {
        use m::api_versions_response::ApiVersion;
        m::ApiVersionsResponse::default().with_api_keys(vec![ApiVersion::default().with_max_version(3); 200])
    }

    fn tokens() -> m::DescribeDelegationTokenResponse {
        use m::describe_delegation_token_response::DescribedDelegationToken;
        let token = DescribedDelegationToken::default().with_token_id(text("id"));
        m::DescribeDelegationTokenResponse::default().with_tokens(vec![token; 2])
    }

    #[test]
    fn the_time_is_where_the_codec_writes_it() {
        let with_field = check_all! {
            Produce: produced();
            ApiVersions: served();
            DescribeDelegationToken: tokens();
            CreateDelegationToken: m::CreateDelegationTokenResponse::default().with_token_id(text("id"));
            RenewDelegationToken: m::RenewDelegationTokenResponse::default();
            ExpireDelegationToken: m::ExpireDelegationTokenResponse::default();
            OffsetDelete: m::OffsetDeleteResponse::default();
            Fetch: m::FetchResponse::default();
            ListOffsets: m::ListOffsetsResponse::default();
            Metadata: m::MetadataResponse::default();
            OffsetCommit: m::OffsetCommitResponse::default();
            OffsetFetch: m::OffsetFetchResponse::default();
            FindCoordinator: m::FindCoordinatorResponse::default();
            JoinGroup: m::JoinGroupResponse::default();
            Heartbeat: m::HeartbeatResponse::default();
            LeaveGroup: m::LeaveGroupResponse::default();
            SyncGroup: m::SyncGroupResponse::default();
            DescribeGroups: m::DescribeGroupsResponse::default();
            ListGroups: m::ListGroupsResponse::default();
            CreateTopics: m::CreateTopicsResponse::default();
            DeleteTopics: m::DeleteTopicsResponse::default();
            DeleteRecords: m::DeleteRecordsResponse::default();
            InitProducerId: m::InitProducerIdResponse::default();
            OffsetForLeaderEpoch: m::OffsetForLeaderEpochResponse::default();
            AddPartitionsToTxn: m::AddPartitionsToTxnResponse::default();
            AddOffsetsToTxn: m::AddOffsetsToTxnResponse::default();
            EndTxn: m::EndTxnResponse::default();
            TxnOffsetCommit: m::TxnOffsetCommitResponse::default();
            DescribeAcls: m::DescribeAclsResponse::default();
            CreateAcls: m::CreateAclsResponse::default();
            DeleteAcls: m::DeleteAclsResponse::default();
            DescribeConfigs: m::DescribeConfigsResponse::default();
            AlterConfigs: m::AlterConfigsResponse::default();
            AlterReplicaLogDirs: m::AlterReplicaLogDirsResponse::default();
            DescribeLogDirs: m::DescribeLogDirsResponse::default();
            CreatePartitions: m::CreatePartitionsResponse::default();
            DeleteGroups: m::DeleteGroupsResponse::default();
            ElectLeaders: m::ElectLeadersResponse::default();
            IncrementalAlterConfigs: m::IncrementalAlterConfigsResponse::default();
            AlterPartitionReassignments: m::AlterPartitionReassignmentsResponse::default();
            ListPartitionReassignments: m::ListPartitionReassignmentsResponse::default();
            DescribeClientQuotas: m::DescribeClientQuotasResponse::default();
            AlterClientQuotas: m::AlterClientQuotasResponse::default();
            DescribeUserScramCredentials: m::DescribeUserScramCredentialsResponse::default();
            AlterUserScramCredentials: m::AlterUserScramCredentialsResponse::default();
            UpdateFeatures: m::UpdateFeaturesResponse::default();
            DescribeCluster: m::DescribeClusterResponse::default();
            DescribeProducers: m::DescribeProducersResponse::default();
            UnregisterBroker: m::UnregisterBrokerResponse::default();
            DescribeTransactions: m::DescribeTransactionsResponse::default();
            ListTransactions: m::ListTransactionsResponse::default();
            ConsumerGroupHeartbeat: m::ConsumerGroupHeartbeatResponse::default();
            ConsumerGroupDescribe: m::ConsumerGroupDescribeResponse::default();
            GetTelemetrySubscriptions: m::GetTelemetrySubscriptionsResponse::default();
            PushTelemetry: m::PushTelemetryResponse::default();
            ListConfigResources: m::ListConfigResourcesResponse::default();
            DescribeTopicPartitions: m::DescribeTopicPartitionsResponse::default();
            ShareGroupHeartbeat: m::ShareGroupHeartbeatResponse::default();
            ShareGroupDescribe: m::ShareGroupDescribeResponse::default();
            ShareFetch: m::ShareFetchResponse::default();
            ShareAcknowledge: m::ShareAcknowledgeResponse::default();
            AddRaftVoter: m::AddRaftVoterResponse::default();
            RemoveRaftVoter: m::RemoveRaftVoterResponse::default();
            DescribeShareGroupOffsets: m::DescribeShareGroupOffsetsResponse::default();
            AlterShareGroupOffsets: m::AlterShareGroupOffsetsResponse::default();
            DeleteShareGroupOffsets: m::DeleteShareGroupOffsetsResponse::default();
            StreamsGroupHeartbeat: m::StreamsGroupHeartbeatResponse::default();
            StreamsGroupDescribe: m::StreamsGroupDescribeResponse::default();
            StreamsGroupTopologyDescriptionUpdate: m::StreamsGroupTopologyDescriptionUpdateResponse::default();
            UnregisterController: m::UnregisterControllerResponse::default();
        };
        for api in Api::all() {
            let is_missing = place(api.key, api.max) == Place::Missing;
            assert_eq!(is_missing, !with_field.contains(&api.key), "{}", api.key.name());
        }
    }

    #[test]
    fn the_time_is_behind_every_error_of_a_produce_response() {
        let api = Api::of(ApiKey::Produce);
        for version in api.min..=api.max {
            let header = RequestHeader { api_key: 0, api_version: version, correlation_id: 3, client_id: None };
            let request = Request { api, header, fallback: false };
            let mut partition = PartitionOutcome::error(1, ErrorCode::InvalidRecord, "wrong".to_owned());
            partition.record_errors = vec![(0, "first".to_owned()), (7, String::new())];
            partition.current_leader = Some((2, 9));
            let partitions = vec![partition.clone(), PartitionOutcome { current_leader: None, ..partition }];
            let topic = TopicOutcome { name: "t".to_owned(), id: TopicId(Uuid::from_u128(5)), partitions };
            let before = produce::encode(&request, &[topic.clone(), topic], &[]);
            let mut after = before.clone();
            write(&mut after, api, version, MS);
            let (before, after) = (Bytes::from(before.parts.concat()), Bytes::from(after.parts.concat()));
            // Only tagged fields follow: none.
            let at = before.len() - LEN - usize::from(api.flexible(version));
            assert_eq!(after, [&before[..at], &MS.to_be_bytes(), &before[at + LEN..]].concat(), "version {version}");
        }
    }

    #[test]
    fn records_are_not_touched_and_nothing_is_added_to_no_response() {
        let api = Api::of(ApiKey::Fetch);
        let records = Bytes::from_static(b"records");
        let head = Bytes::from(vec![0; 20]);
        let mut response = ResponseFrame { parts: vec![head.clone(), records.clone()] };
        write(&mut response, api, 12, MS);
        assert_eq!(response.parts[0][9..13], MS.to_be_bytes());
        assert_eq!((response.parts[1].as_ptr(), head[9]), (records.as_ptr(), 0));
        let mut nothing = ResponseFrame::default();
        write(&mut nothing, api, 12, MS);
        assert!(nothing.is_empty());
    }
}
