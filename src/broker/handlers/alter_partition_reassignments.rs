//! AlterPartitionReassignments: gives partitions other replicas, or cancels that (KIP-455). The active controller
//! checks each partition independently.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::{PARTITIONS_PER_COMMAND_MAX, Reassignment};
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_cluster::settings::dynamic_values;
use coreline_config::{ListenerId, keys};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_node::Shard;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

/// Handles a request of a client.
pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let listener = context.listener();
    let refuse = |topic: &str, asked: &ReassignablePartition| refuse_other_core(shard, listener, topic, asked);
    alter(&MetadataAccess::of(shard, context), refuse, request).await
}

/// Handles a request to the controller listener.
pub(super) async fn handle_by_controller(
    node: &MetadataAccess<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    alter(node, |_, _| None, request).await
}

/// Refuses to move a partition to another core of this node, for clients that see the cores as brokers.
fn refuse_other_core(
    shard: &Shard,
    listener: ListenerId,
    topic: &str,
    asked: &ReassignablePartition,
) -> Option<CommandError> {
    let cores = shard.cores_for(listener)?;
    let (image, node) = (shard.image(), shard.node_id());
    let partition = image.topic(topic)?.partition(asked.partition_index)?;
    let own = shard.advertised_id(partition, node, listener);
    let mut replicas = asked.replicas.iter().flatten().map(|id| BrokerId(id.0));
    replicas.find(|id| *id != own && cores.node_of(*id) == node)?;
    let message = format!(
        "{topic}-{} is on core {}, and the brokers of this node are its cores: use `coreline partition move`.",
        asked.partition_index,
        shard.core_of(partition)
    );
    Some(CommandError::new(ErrorCode::InvalidReplicaAssignment, message))
}

/// Has the controller change what `refuse` does not refuse.
async fn alter(
    node: &MetadataAccess<'_>,
    refuse: impl Fn(&str, &ReassignablePartition) -> Option<CommandError>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    if let Err(error) = node.rights.check_cluster(Operation::Alter) {
        return refuse_all(request, &error);
    }
    let (mut reassignments, mut refused) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        for asked in &topic.partitions {
            let refusal = refuse(&topic.name, asked).or_else(|| refuse_after(reassignments.len()));
            if refusal.is_none() {
                reassignments.push(reassignment(node, &topic.name, asked));
            }
            refused.push(refusal);
        }
    }
    let unclean =
        node.config.effective(dynamic_values(&node.image(), node.node_id()), keys::UNCLEAN_LEADER_ELECTION_ENABLE);
    let factor_may_change = request.allow_replication_factor_change;
    let command = Command::AlterReassignments { reassignments, factor_may_change, unclean };
    let mut altered = match node.controller.submit_within(node.runtime, command, request.timeout_ms).await {
        Ok(Outcome::Partitions(results)) => results.into_iter(),
        Ok(other) => unreachable!("expected an outcome for each partition, got {other:?}"),
        Err(error) => return refuse_all(request, &error),
    };
    let results = refused.into_iter().map(|refusal| match refusal {
        Some(error) => Err(error),
        None => altered.next().expect("each partition that was not refused has a result"),
    });
    respond(request, results)
}

fn reassignment(node: &MetadataAccess<'_>, topic: &str, asked: &ReassignablePartition) -> Reassignment {
    let replicas = asked.replicas.as_ref();
    let replicas = replicas.map(|ids| ids.iter().map(|id| node.node_of(BrokerId(id.0)).0).collect());
    Reassignment { topic: topic.to_owned(), partition: asked.partition_index, replicas }
}

/// Refuses a partition if the request has too many before it. The limit is Kafka's.
fn refuse_after(partitions: usize) -> Option<CommandError> {
    let most = PARTITIONS_PER_COMMAND_MAX;
    (partitions as i64 >= most).then(|| {
        let message = format!("A request can reassign at most {most} partitions: send another request for the rest.");
        CommandError::new(ErrorCode::PolicyViolation, message)
    })
}

/// Returns the response with one result for each partition, in the order of the request.
fn respond(
    request: AlterPartitionReassignmentsRequest,
    mut results: impl Iterator<Item = Result<(), CommandError>>,
) -> AlterPartitionReassignmentsResponse {
    let mut partition = |asked: &ReassignablePartition| {
        let response = ReassignablePartitionResponse::default().with_partition_index(asked.partition_index);
        match results.next() {
            Some(Err(error)) => {
                response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message)))
            }
            Some(Ok(())) | None => response.with_error_message(None),
        }
    };
    let topic = |asked: ReassignableTopic| {
        let partitions = asked.partitions.iter().map(&mut partition).collect();
        ReassignableTopicResponse::default().with_name(asked.name).with_partitions(partitions)
    };
    AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_message(None)
        .with_responses(request.topics.into_iter().map(topic).collect())
}

/// Refuses the whole request.
fn refuse_all(
    request: AlterPartitionReassignmentsRequest,
    error: &CommandError,
) -> AlterPartitionReassignmentsResponse {
    respond(request, std::iter::repeat_with(|| Err(error.clone())))
        .with_error_code(error.code.code())
        .with_error_message(Some(text(&error.message)))
}
