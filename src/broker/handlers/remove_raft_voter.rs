//! RemoveRaftVoter: takes the vote on the metadata from a controller (KIP-853).

use super::support::metadata_access::MetadataAccess;
use super::support::voter_change_checks::{NamedVoter, check_quorum, warning};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use std::time::Duration;

/// How long the change may take. The request does not say how long the client waits.
const WITHIN: Duration = Duration::from_secs(20);

pub(super) async fn handle(node: &MetadataAccess<'_>, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    match remove(node, &request).await {
        Ok(warning) => RemoveRaftVoterResponse::default().with_error_message(warning.as_deref().map(text)),
        Err(error) => {
            let response = RemoveRaftVoterResponse::default().with_error_code(error.code.code());
            response.with_error_message(Some(text(&error.message)))
        }
    }
}

/// Removes the voter. Returns what the operator should know of the new quorum.
async fn remove(node: &MetadataAccess<'_>, request: &RemoveRaftVoterRequest) -> Result<Option<String>, CommandError> {
    node.rights.check_cluster(Operation::Alter)?;
    let voter = NamedVoter {
        cluster_id: request.cluster_id.as_deref(),
        id: request.voter_id,
        directory_id: request.voter_directory_id,
    };
    voter.check(&node.image(), "Remove")?;
    check_quorum(node)?;
    let state = node.controller.call_quorum_within(node.runtime, QuorumCall::Describe, WITHIN).await?;
    let change = QuorumCall::ChangeVoters { add: Vec::new(), remove: vec![voter.find(&state)?] };
    let state = node.controller.call_quorum_within(node.runtime, change, WITHIN).await?;
    tracing::info!(node = voter.id, voters = state.voters.len(), "removed a voter from the metadata quorum");
    let rejoins = node.config.quorum.voters.iter().any(|named| named.node == voter.id).then(|| {
        format!(
            "controller.quorum.voters lists node {}, so it would rejoin the quorum as soon as it runs: change the \
             setting first",
            voter.id
        )
    });
    let warnings = rejoins.into_iter().chain(warning(state.voters.len()));
    // Kafka's clients do not show the message of a success.
    Ok(warnings.reduce(|first, second| format!("{first}. {second}")).inspect(|all| tracing::warn!("{all}")))
}
