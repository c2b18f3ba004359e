//! Responses that refuse a whole request with an error code, whatever it asks for: its body is not looked at.

use super::api_versions::ApiKey;
use super::codec;
use super::frame::{Request, ResponseFrame};
use crate::error_code::ErrorCode;
use kafka_protocol::messages as m;

/// Returns the response to `request` that has nothing but an error code. It has no parts if the API tells only errors of
/// single items, such as topics.
pub fn refuse(request: &Request, code: ErrorCode) -> ResponseFrame {
    // Each API with the first version whose response has a code for all of the request.
    macro_rules! refused {
        ($($key:ident since $first:literal: $response:ident,)*) => {
            match request.api.key {
                $(ApiKey::$key if request.response_version() >= $first => {
                    codec::encode(request, &m::$response::default().with_error_code(code.code()))
                })*
                _ => ResponseFrame::default(),
            }
        };
    }
    refused! {
        Fetch since 7: FetchResponse,
        Metadata since 13: MetadataResponse,
        JoinGroup since 0: JoinGroupResponse,
        Heartbeat since 0: HeartbeatResponse,
        LeaveGroup since 0: LeaveGroupResponse,
        SyncGroup since 0: SyncGroupResponse,
        ListGroups since 0: ListGroupsResponse,
        ApiVersions since 0: ApiVersionsResponse,
        InitProducerId since 0: InitProducerIdResponse,
        AddPartitionsToTxn since 4: AddPartitionsToTxnResponse,
        AddOffsetsToTxn since 0: AddOffsetsToTxnResponse,
        EndTxn since 0: EndTxnResponse,
        DescribeAcls since 0: DescribeAclsResponse,
        DescribeLogDirs since 3: DescribeLogDirsResponse,
        CreateDelegationToken since 0: CreateDelegationTokenResponse,
        RenewDelegationToken since 0: RenewDelegationTokenResponse,
        ExpireDelegationToken since 0: ExpireDelegationTokenResponse,
        DescribeDelegationToken since 0: DescribeDelegationTokenResponse,
        ElectLeaders since 1: ElectLeadersResponse,
        AlterPartitionReassignments since 0: AlterPartitionReassignmentsResponse,
        ListPartitionReassignments since 0: ListPartitionReassignmentsResponse,
        OffsetDelete since 0: OffsetDeleteResponse,
        DescribeClientQuotas since 0: DescribeClientQuotasResponse,
        DescribeUserScramCredentials since 0: DescribeUserScramCredentialsResponse,
        DescribeQuorum since 0: DescribeQuorumResponse,
        UpdateFeatures since 0: UpdateFeaturesResponse,
        DescribeCluster since 0: DescribeClusterResponse,
        UnregisterBroker since 0: UnregisterBrokerResponse,
        ListTransactions since 0: ListTransactionsResponse,
        ConsumerGroupHeartbeat since 0: ConsumerGroupHeartbeatResponse,
        ListConfigResources since 0: ListConfigResourcesResponse,
        AddRaftVoter since 0: AddRaftVoterResponse,
        RemoveRaftVoter since 0: RemoveRaftVoterResponse,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Api, RequestHeader};

    /// Returns the response to a request without its size and its correlation id.
    fn refused(api: &'static Api, version: i16) -> Vec<u8> {
        let header =
            RequestHeader { api_key: api.key.code(), api_version: version, correlation_id: 9, client_id: None };
        let response = refuse(&Request { api, header, fallback: false }, ErrorCode::IllegalSaslState);
        response.parts.concat().split_off(if response.is_empty() { 0 } else { 8 })
    }

    #[test]
    fn every_response_has_the_code_or_there_is_none() {
        let code = ErrorCode::IllegalSaslState.code().to_be_bytes();
        for api in Api::all() {
            for version in api.min..=api.max {
                let response = refused(api, version);
                let has_code = response.windows(2).any(|bytes| bytes == code);
                assert!(response.is_empty() || has_code, "{} version {version}", api.key.name());
            }
        }
        let is_answered = |key: ApiKey, version: i16| !refused(Api::of(key), version).is_empty();
        assert!(is_answered(ApiKey::ApiVersions, 0) && is_answered(ApiKey::Metadata, 13));
        assert!(!is_answered(ApiKey::Metadata, 12) && !is_answered(ApiKey::Produce, 13));
    }
}
