//! The APIs that a controller listener serves for tools with `--bootstrap-controller`: those of Kafka's controllers
//! that change or describe the cluster's metadata (KIP-919). They need no partitions, so a node serves them from its
//! start on, and a controller that is no broker does, too.

use super::metadata_access::MetadataAccess;
use crate::handlers::{
    add_raft_voter, alter_client_quotas, alter_configs, alter_partition_reassignments, alter_user_scram_credentials,
    create_acls, create_delegation_token, create_partitions, create_topics, delete_acls, delete_topics, describe_acls,
    describe_cluster, describe_configs, describe_delegation_token, describe_diagnostics, describe_quorum,
    describe_user_scram_credentials, elect_leaders, expire_delegation_token, incremental_alter_configs,
    list_partition_reassignments, remove_raft_voter, renew_delegation_token, sasl_authenticate, sasl_handshake,
    unregister_broker, unregister_controller, update_features,
};
use crate::metrics::PageSource;
use bytes::Bytes;
use coreline_formats::protocol::{ApiKey, Request, ResponseFrame, codec};
use coreline_node::net::Close;
use kafka_protocol::protocol::Request as CodecRequest;

/// The APIs, besides ApiVersions, sorted by key.
const SERVED: &[ApiKey] = &[
    ApiKey::SaslHandshake,
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::DescribeAcls,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::DescribeConfigs,
    ApiKey::AlterConfigs,
    ApiKey::SaslAuthenticate,
    ApiKey::CreatePartitions,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::AlterClientQuotas,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::AlterUserScramCredentials,
    ApiKey::DescribeQuorum,
    ApiKey::UpdateFeatures,
    ApiKey::DescribeCluster,
    ApiKey::UnregisterBroker,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::UnregisterController,
    ApiKey::DescribeDiagnostics,
];

/// Returns true if controller listeners serve this API, or answer ApiVersions.
pub(crate) fn is_served(key: ApiKey) -> bool {
    key == ApiKey::ApiVersions || SERVED.binary_search(&key).is_ok()
}

/// Handles a request of a tool.
///
/// # Errors
/// The API is not for controller listeners, or the request is malformed. The connection is then closed.
pub(crate) async fn handle(
    node: &MetadataAccess<'_>,
    metrics_page: &PageSource,
    request: &Request,
    body: Bytes,
) -> Result<ResponseFrame, Close> {
    let version = request.header.api_version;
    Ok(match request.api.key {
        ApiKey::SaslHandshake => codec::encode(request, &sasl_handshake::handle(decode(request, body)?)),
        ApiKey::SaslAuthenticate => codec::encode(request, &sasl_authenticate::handle(decode(request, body)?)),
        ApiKey::CreateTopics => codec::encode(request, &create_topics::handle(node, decode(request, body)?).await),
        ApiKey::DeleteTopics => {
            codec::encode(request, &delete_topics::handle(node, version, decode(request, body)?).await)
        }
        ApiKey::CreatePartitions => {
            codec::encode(request, &create_partitions::handle(node, decode(request, body)?).await)
        }
        ApiKey::DescribeConfigs => describe_configs::handle(node, request, decode(request, body)?).await,
        ApiKey::AlterConfigs => codec::encode(request, &alter_configs::handle(node, decode(request, body)?).await),
        ApiKey::IncrementalAlterConfigs => {
            codec::encode(request, &incremental_alter_configs::handle(node, decode(request, body)?).await)
        }
        ApiKey::UpdateFeatures => {
            codec::encode(request, &update_features::handle(node, version, decode(request, body)?).await)
        }
        ApiKey::UnregisterBroker => {
            codec::encode(request, &unregister_broker::handle(node, decode(request, body)?).await)
        }
        ApiKey::UnregisterController => {
            codec::encode(request, &unregister_controller::handle(node, decode(request, body)?).await)
        }
        ApiKey::DescribeCluster => {
            let asked = decode(request, body)?;
            codec::encode(request, &describe_cluster::handle_by_controller(node, version, &asked).await)
        }
        ApiKey::DescribeQuorum => {
            codec::encode(request, &describe_quorum::handle(node, version, decode(request, body)?).await)
        }
        ApiKey::AddRaftVoter => codec::encode(request, &add_raft_voter::handle(node, decode(request, body)?).await),
        ApiKey::RemoveRaftVoter => {
            codec::encode(request, &remove_raft_voter::handle(node, decode(request, body)?).await)
        }
        ApiKey::ElectLeaders => {
            codec::encode(request, &elect_leaders::handle(node, version, decode(request, body)?).await)
        }
        ApiKey::AlterPartitionReassignments => {
            let asked = decode(request, body)?;
            codec::encode(request, &alter_partition_reassignments::handle_by_controller(node, asked).await)
        }
        ApiKey::ListPartitionReassignments => {
            codec::encode(request, &list_partition_reassignments::handle(node, decode(request, body)?).await)
        }
        ApiKey::DescribeDiagnostics => {
            let asked = decode(request, body)?;
            codec::encode(request, &describe_diagnostics::handle(node, metrics_page.read(), asked).await)
        }
        _ => return handle_security(node, request, body).await,
    })
}

/// Handles the APIs of ACLs, delegation tokens, quotas and credentials.
async fn handle_security(node: &MetadataAccess<'_>, request: &Request, body: Bytes) -> Result<ResponseFrame, Close> {
    let version = request.header.api_version;
    Ok(match request.api.key {
        ApiKey::DescribeAcls => codec::encode(request, &describe_acls::handle(node, decode(request, body)?).await?),
        ApiKey::CreateAcls => codec::encode(request, &create_acls::handle(node, None, decode(request, body)?).await?),
        ApiKey::DeleteAcls => codec::encode(request, &delete_acls::handle(node, decode(request, body)?).await?),
        ApiKey::CreateDelegationToken => {
            codec::encode(request, &create_delegation_token::handle(node, version, decode(request, body)?).await)
        }
        ApiKey::RenewDelegationToken => {
            codec::encode(request, &renew_delegation_token::handle(node, decode(request, body)?).await)
        }
        ApiKey::ExpireDelegationToken => {
            codec::encode(request, &expire_delegation_token::handle(node, decode(request, body)?).await)
        }
        ApiKey::DescribeDelegationToken => {
            codec::encode(request, &describe_delegation_token::handle(node, version, decode(request, body)?).await)
        }
        ApiKey::AlterClientQuotas => {
            codec::encode(request, &alter_client_quotas::handle(node, decode(request, body)?).await)
        }
        ApiKey::DescribeUserScramCredentials => {
            codec::encode(request, &describe_user_scram_credentials::handle(node, decode(request, body)?).await)
        }
        ApiKey::AlterUserScramCredentials => {
            codec::encode(request, &alter_user_scram_credentials::handle(node, decode(request, body)?).await)
        }
        other => return Err(Close(format!("{} is not supported on controller listeners", other.name()))),
    })
}

fn decode<T: CodecRequest>(request: &Request, body: Bytes) -> Result<T, Close> {
    codec::decode(request, body).map_err(Close::because)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::Api;

    #[test]
    fn the_table_is_sorted_and_has_no_api_of_brokers() {
        assert!(SERVED.is_sorted());
        let served: Vec<ApiKey> = Api::all().iter().map(|api| api.key).filter(|key| is_served(*key)).collect();
        assert_eq!(served.len(), SERVED.len() + 1);
        assert!(![ApiKey::Produce, ApiKey::Metadata, ApiKey::NodeCall].into_iter().any(is_served));
    }
}
