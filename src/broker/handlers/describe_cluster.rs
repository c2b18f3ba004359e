//! DescribeCluster: the cluster's id and its brokers or, on controller listeners, its controllers (KIP-700, KIP-919).

use super::metadata::{NO_OPERATIONS, cluster_operations};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::controller::voters::Voter;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_node::Shard;
use coreline_node::advertised_brokers::AdvertisedBroker;
use coreline_node::net::RequestContext;
use coreline_node::requests::client_view::ClientView;
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use std::time::Duration;

/// The first version with endpoint types.
const ENDPOINT_TYPES: i16 = 1;
/// How long a controller may take to find out who leads the quorum.
const LEADER_WITHIN: Duration = Duration::from_secs(1);

/// A kind of node, by its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndpointType {
    Broker = 1,
    Controller = 2,
}

impl EndpointType {
    const fn name(self) -> &'static str {
        match self {
            Self::Broker => "BROKER",
            Self::Controller => "CONTROLLER",
        }
    }
}

/// Lists the brokers, for a client of a broker.
pub(super) fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let version = context.request.header.api_version;
    if let Some(refused) = refusal(version, request, EndpointType::Broker) {
        return refused;
    }
    let image = shard.image();
    let view = ClientView::new(shard, &image, context.listener());
    let describe = |broker: &AdvertisedBroker, fenced| {
        let described = DescribeClusterBroker::default().with_broker_id(broker.id.0.into()).with_is_fenced(fenced);
        let described = described.with_host(text(&broker.host)).with_port(i32::from(broker.port));
        described.with_rack(broker.rack.as_deref().map(text))
    };
    let mut brokers: Vec<_> = view.brokers.iter().map(|broker| describe(broker, false)).collect();
    if request.include_fenced_brokers {
        brokers.extend(view.fenced().iter().map(|broker| describe(broker, true)));
    }
    respond(request, EndpointType::Broker, &context.rights)
        .with_cluster_id(text(&image.cluster_id))
        .with_controller_id(view.controller())
        .with_brokers(brokers)
}

/// Lists the controllers, for a client of a controller listener. As in Kafka, only those may see them who may change
/// the cluster.
pub(super) async fn handle_by_controller(
    node: &MetadataAccess<'_>,
    version: i16,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    if let Err(error) = node.rights.check_cluster(Operation::Alter) {
        let response = DescribeClusterResponse::default().with_error_code(error.code.code());
        return response.with_error_message(Some(text(&error.message)));
    }
    if let Some(refused) = refusal(version, request, EndpointType::Controller) {
        return refused;
    }
    let image = node.image();
    let asked = node.controller.call_quorum_within(node.runtime, QuorumCall::Describe, LEADER_WITHIN);
    let (leader, voters) = match asked.await {
        Ok(state) => (state.leader.0, state.controllers),
        Err(_) => (-1, image.voters.values().cloned().collect()),
    };
    let controller = |voter: &Voter| {
        let described = DescribeClusterBroker::default().with_broker_id(voter.node.0.into());
        described.with_host(text(&voter.host)).with_port(i32::from(voter.port))
    };
    // As in Kafka: clients must not be told of a controller without an address.
    let leader = if voters.iter().any(|voter| voter.node.0 == leader) { leader } else { -1 };
    respond(request, EndpointType::Controller, &node.rights)
        .with_cluster_id(text(&image.cluster_id))
        .with_controller_id(leader.into())
        .with_brokers(voters.iter().map(controller).collect())
}

/// Returns the response to a request for another kind of node than the listener is for.
fn refusal(version: i16, request: &DescribeClusterRequest, served: EndpointType) -> Option<DescribeClusterResponse> {
    let asked =
        [EndpointType::Broker, EndpointType::Controller].into_iter().find(|t| *t as i8 == request.endpoint_type);
    let (code, message) = match asked {
        Some(asked) if asked == served => return None,
        Some(asked) => {
            let (served, asked) = (served.name(), asked.name());
            let message = format!(
                "The request was sent to an endpoint of type {served}, but we wanted an endpoint of type {asked}"
            );
            (ErrorCode::MismatchedEndpointType, message)
        }
        None => (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {}", request.endpoint_type)),
    };
    let code = if version < ENDPOINT_TYPES { ErrorCode::InvalidRequest } else { code };
    let response = DescribeClusterResponse::default().with_error_code(code.code());
    Some(response.with_error_message(Some(text(&message))).with_cluster_authorized_operations(NO_OPERATIONS))
}

fn respond(request: &DescribeClusterRequest, served: EndpointType, rights: &Rights) -> DescribeClusterResponse {
    let operations = cluster_operations(rights, request.include_cluster_authorized_operations);
    DescribeClusterResponse::default()
        .with_endpoint_type(served as i8)
        .with_error_message(None)
        .with_cluster_authorized_operations(operations)
}
