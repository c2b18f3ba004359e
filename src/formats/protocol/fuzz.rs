//! Entry point for fuzzing: takes a frame through all decoding that happens before a handler.

use super::api_versions::ApiKey;
use super::frame::{Request, SIZE_LEN, frame_size};
use super::{codec, produce, unsupported_groups};
use crate::error_code::ErrorCode;
use bytes::BytesMut;
use kafka_protocol::messages as m;
use kafka_protocol::protocol::Request as CodecRequest;

/// Decodes `data` as bytes from a connection: size, header, body. Must not panic, whatever the bytes are.
///
/// Returns true if a handler would get the request.
pub fn fuzz_request_frame(data: &[u8]) -> bool {
    let Ok(Some(size)) = frame_size(data, 1 << 20) else { return false };
    let Some(frame) = data.get(SIZE_LEN..SIZE_LEN + size) else { return false };
    let mut frame = BytesMut::from(frame);
    let Ok(request) = Request::parse(&mut frame) else { return false };
    request.fallback || decodes(&request, frame)
}

fn decodes(request: &Request, body: BytesMut) -> bool {
    fn by_codec<T: CodecRequest>(request: &Request, body: BytesMut) -> bool {
        codec::decode::<T>(request, body.freeze()).is_ok()
    }
    match request.api.key {
        ApiKey::Produce => {
            // The broker decodes Produce requests without the codec: both must accept the same ones.
            let by_hand = produce::parse(request, body.clone()).is_ok();
            assert!(
                !by_hand || by_codec::<m::ProduceRequest>(request, body),
                "the codec refuses a request that the broker accepts"
            );
            by_hand
        }
        ApiKey::Fetch => by_codec::<m::FetchRequest>(request, body),
        ApiKey::ListOffsets => by_codec::<m::ListOffsetsRequest>(request, body),
        ApiKey::Metadata => by_codec::<m::MetadataRequest>(request, body),
        ApiKey::FindCoordinator => by_codec::<m::FindCoordinatorRequest>(request, body),
        ApiKey::OffsetCommit => by_codec::<m::OffsetCommitRequest>(request, body),
        ApiKey::OffsetFetch => by_codec::<m::OffsetFetchRequest>(request, body),
        ApiKey::JoinGroup => by_codec::<m::JoinGroupRequest>(request, body),
        ApiKey::Heartbeat => by_codec::<m::HeartbeatRequest>(request, body),
        ApiKey::LeaveGroup => by_codec::<m::LeaveGroupRequest>(request, body),
        ApiKey::SyncGroup => by_codec::<m::SyncGroupRequest>(request, body),
        ApiKey::DescribeGroups => by_codec::<m::DescribeGroupsRequest>(request, body),
        ApiKey::ListGroups => by_codec::<m::ListGroupsRequest>(request, body),
        ApiKey::DeleteGroups => by_codec::<m::DeleteGroupsRequest>(request, body),
        ApiKey::OffsetDelete => by_codec::<m::OffsetDeleteRequest>(request, body),
        ApiKey::ApiVersions => by_codec::<m::ApiVersionsRequest>(request, body),
        ApiKey::CreateTopics => by_codec::<m::CreateTopicsRequest>(request, body),
        ApiKey::DeleteTopics => by_codec::<m::DeleteTopicsRequest>(request, body),
        ApiKey::DeleteRecords => by_codec::<m::DeleteRecordsRequest>(request, body),
        ApiKey::InitProducerId => by_codec::<m::InitProducerIdRequest>(request, body),
        ApiKey::OffsetForLeaderEpoch => by_codec::<m::OffsetForLeaderEpochRequest>(request, body),
        ApiKey::WriteTxnMarkers => by_codec::<m::WriteTxnMarkersRequest>(request, body),
        ApiKey::DescribeConfigs => by_codec::<m::DescribeConfigsRequest>(request, body),
        ApiKey::AlterConfigs => by_codec::<m::AlterConfigsRequest>(request, body),
        ApiKey::DescribeLogDirs => by_codec::<m::DescribeLogDirsRequest>(request, body),
        ApiKey::CreatePartitions => by_codec::<m::CreatePartitionsRequest>(request, body),
        ApiKey::IncrementalAlterConfigs => by_codec::<m::IncrementalAlterConfigsRequest>(request, body),
        ApiKey::UpdateFeatures => by_codec::<m::UpdateFeaturesRequest>(request, body),
        ApiKey::DescribeCluster => by_codec::<m::DescribeClusterRequest>(request, body),
        ApiKey::AddPartitionsToTxn => by_codec::<m::AddPartitionsToTxnRequest>(request, body),
        ApiKey::AddOffsetsToTxn => by_codec::<m::AddOffsetsToTxnRequest>(request, body),
        ApiKey::EndTxn => by_codec::<m::EndTxnRequest>(request, body),
        ApiKey::TxnOffsetCommit => by_codec::<m::TxnOffsetCommitRequest>(request, body),
        ApiKey::DescribeTransactions => by_codec::<m::DescribeTransactionsRequest>(request, body),
        ApiKey::ListTransactions => by_codec::<m::ListTransactionsRequest>(request, body),
        ApiKey::DescribeProducers => by_codec::<m::DescribeProducersRequest>(request, body),
        ApiKey::ConsumerGroupHeartbeat => by_codec::<m::ConsumerGroupHeartbeatRequest>(request, body),
        ApiKey::ConsumerGroupDescribe => by_codec::<m::ConsumerGroupDescribeRequest>(request, body),
        ApiKey::ListConfigResources => by_codec::<m::ListConfigResourcesRequest>(request, body),
        ApiKey::DescribeTopicPartitions => by_codec::<m::DescribeTopicPartitionsRequest>(request, body),
        ApiKey::SaslHandshake => by_codec::<m::SaslHandshakeRequest>(request, body),
        ApiKey::SaslAuthenticate => by_codec::<m::SaslAuthenticateRequest>(request, body),
        ApiKey::DescribeAcls => by_codec::<m::DescribeAclsRequest>(request, body),
        ApiKey::CreateAcls => by_codec::<m::CreateAclsRequest>(request, body),
        ApiKey::DeleteAcls => by_codec::<m::DeleteAclsRequest>(request, body),
        ApiKey::CreateDelegationToken => by_codec::<m::CreateDelegationTokenRequest>(request, body),
        ApiKey::RenewDelegationToken => by_codec::<m::RenewDelegationTokenRequest>(request, body),
        ApiKey::ExpireDelegationToken => by_codec::<m::ExpireDelegationTokenRequest>(request, body),
        ApiKey::DescribeDelegationToken => by_codec::<m::DescribeDelegationTokenRequest>(request, body),
        ApiKey::DescribeClientQuotas => by_codec::<m::DescribeClientQuotasRequest>(request, body),
        ApiKey::AlterClientQuotas => by_codec::<m::AlterClientQuotasRequest>(request, body),
        ApiKey::DescribeUserScramCredentials => by_codec::<m::DescribeUserScramCredentialsRequest>(request, body),
        ApiKey::AlterUserScramCredentials => by_codec::<m::AlterUserScramCredentialsRequest>(request, body),
        ApiKey::AlterReplicaLogDirs => by_codec::<m::AlterReplicaLogDirsRequest>(request, body),
        ApiKey::ElectLeaders => by_codec::<m::ElectLeadersRequest>(request, body),
        ApiKey::AlterPartitionReassignments => by_codec::<m::AlterPartitionReassignmentsRequest>(request, body),
        ApiKey::ListPartitionReassignments => by_codec::<m::ListPartitionReassignmentsRequest>(request, body),
        ApiKey::DescribeQuorum => by_codec::<m::DescribeQuorumRequest>(request, body),
        ApiKey::UnregisterBroker => by_codec::<m::UnregisterBrokerRequest>(request, body),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => true,
        ApiKey::UnregisterController => by_codec::<m::UnregisterControllerRequest>(request, body),
        ApiKey::GetTelemetrySubscriptions => by_codec::<m::GetTelemetrySubscriptionsRequest>(request, body),
        ApiKey::PushTelemetry => by_codec::<m::PushTelemetryRequest>(request, body),
        ApiKey::DescribeClientMetrics => {
            by_codec::<super::describe_client_metrics::DescribeClientMetricsRequest>(request, body)
        }
        ApiKey::AddRaftVoter => by_codec::<m::AddRaftVoterRequest>(request, body),
        ApiKey::RemoveRaftVoter => by_codec::<m::RemoveRaftVoterRequest>(request, body),
        ApiKey::ShareGroupHeartbeat => by_codec::<m::ShareGroupHeartbeatRequest>(request, body),
        ApiKey::ShareGroupDescribe => by_codec::<m::ShareGroupDescribeRequest>(request, body),
        ApiKey::StreamsGroupHeartbeat => super::streams_group::parse_heartbeat(request, &body).is_ok(),
        ApiKey::StreamsGroupDescribe => by_codec::<m::StreamsGroupDescribeRequest>(request, body),
        ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::AlterShareGroupOffsets
        | ApiKey::DeleteShareGroupOffsets => super::share::decodes(request, body.freeze()),
        ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => {
            unsupported_groups::refuse(ErrorCode::CoordinatorNotAvailable, request, body.freeze()).is_ok()
        }
        ApiKey::DescribeMirror => by_codec::<super::mirror::DescribeMirrorRequest>(request, body),
        ApiKey::AlterMirror => by_codec::<super::mirror::AlterMirrorRequest>(request, body),
        ApiKey::RestoreRecords => by_codec::<super::backup::RestoreRecordsRequest>(request, body),
        ApiKey::BackupCall => by_codec::<super::backup::BackupCallRequest>(request, body),
        ApiKey::RedriveRecords => by_codec::<super::share::redrive::RedriveRequest>(request, body),
        ApiKey::ManageTrash => by_codec::<super::manage_trash::ManageTrashRequest>(request, body),
        ApiKey::ShareCall => codec::decode::<super::share::call::ShareCallRequest>(request, body.freeze())
            .map(|call| call.positions())
            .is_ok(),
        ApiKey::CompactTopic => by_codec::<super::compact_topic::CompactTopicRequest>(request, body),
        ApiKey::MovePartition => by_codec::<super::move_partition::MovePartitionRequest>(request, body),
        ApiKey::NodeCall => by_codec::<super::node_call::NodeCallRequest>(request, body),
        ApiKey::ReplicaFetch => by_codec::<super::replica_fetch::ReplicaFetchRequest>(request, body),
        ApiKey::Forward => by_codec::<super::forward::ForwardRequest>(request, body),
        ApiKey::DescribeLoad => by_codec::<super::describe_load::DescribeLoadRequest>(request, body),
        ApiKey::DescribeRoles => by_codec::<super::roles::DescribeRolesRequest>(request, body),
        ApiKey::AlterRoles => by_codec::<super::roles::AlterRolesRequest>(request, body),
        ApiKey::DescribeRacks => by_codec::<super::describe_racks::DescribeRacksRequest>(request, body),
        ApiKey::DescribeHealth => by_codec::<super::describe_health::DescribeHealthRequest>(request, body),
        ApiKey::DiscardUnreadable => by_codec::<super::discard_unreadable::DiscardUnreadableRequest>(request, body),
        ApiKey::CloseConnections => by_codec::<super::close_connections::CloseConnectionsRequest>(request, body),
        ApiKey::DescribeConnections => {
            by_codec::<super::describe_connections::DescribeConnectionsRequest>(request, body)
        }
        ApiKey::DescribeObjective => by_codec::<super::describe_objective::DescribeObjectiveRequest>(request, body),
        ApiKey::DescribeBalance => by_codec::<super::balance::DescribeBalanceRequest>(request, body),
        ApiKey::AlterBalance => by_codec::<super::balance::AlterBalanceRequest>(request, body),
        ApiKey::PaceMoves => by_codec::<super::pace_moves::PaceMovesRequest>(request, body),
        ApiKey::ReplicaLoads => by_codec::<super::replica_loads::ReplicaLoadsRequest>(request, body),
        ApiKey::DescribeUsage => by_codec::<super::usage::UsageRequest>(request, body),
        ApiKey::DescribeTraffic => by_codec::<super::describe_traffic::DescribeTrafficRequest>(request, body),
        ApiKey::Scrub => by_codec::<super::scrub::ScrubRequest>(request, body),
        ApiKey::SelfTest => by_codec::<super::self_test::SelfTestRequest>(request, body),
        ApiKey::DescribeDiagnostics => {
            by_codec::<super::describe_diagnostics::DescribeDiagnosticsRequest>(request, body)
        }
        ApiKey::DescribeNode => by_codec::<super::describe_node::DescribeNodeRequest>(request, body),
        ApiKey::DescribeLatency => by_codec::<super::describe_latency::DescribeLatencyRequest>(request, body),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::api_versions::Api;
    use bytes::BufMut;
    use proptest::prelude::*;

    fn framed(api: &Api, version: i16, body: &[u8]) -> Vec<u8> {
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        frame.put_i16(api.key.code());
        frame.put_i16(version);
        frame.put_i32(1);
        frame.put_i16(-1);
        if api.flexible(version) {
            frame.put_u8(0);
        }
        frame.put_slice(body);
        let size = frame.len() as i32 - 4;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        frame.to_vec()
    }

    /// Creates a body of mostly small numbers, so that many of them are valid lengths and counts.
    fn body() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![4 => 0u8..4, 1 => any::<u8>()];
        proptest::collection::vec(byte, 0..120)
    }

    proptest! {
        #[test]
        fn no_decoder_panics_on_arbitrary_bytes(which in 0..Api::all().len(), version: u8, body in body()) {
            let api = &Api::all()[which];
            let version = api.min + i16::from(version) % (api.max - api.min + 1);
            fuzz_request_frame(&framed(api, version, &body));
        }

        #[test]
        fn arbitrary_frames_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            fuzz_request_frame(&bytes);
        }
    }

    #[test]
    fn a_valid_request_is_accepted() {
        let metadata = Api::of(ApiKey::Metadata);
        assert!(fuzz_request_frame(&framed(metadata, 12, &[0, 1, 0, 0])));
        assert!(!fuzz_request_frame(&framed(metadata, 12, &[0, 1, 0])));
    }
}
