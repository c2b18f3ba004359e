//! AddRaftVoter: gives a controller that has caught up a vote on the metadata (KIP-853).

use super::support::metadata_access::MetadataAccess;
use super::support::voter_change_checks::{NamedVoter, address, change_within, check_quorum, new_voter, warning};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

/// Responds when the change is committed, also if the client does not ask to wait for that.
pub(super) async fn handle(node: &MetadataAccess<'_>, voter: AddRaftVoterRequest) -> AddRaftVoterResponse {
    match add(node, &voter).await {
        // Clients that know Kafka only do not look at the message of a success.
        Ok(warning) => AddRaftVoterResponse::default().with_error_message(warning.as_deref().map(text)),
        Err(error) => {
            let response = AddRaftVoterResponse::default().with_error_code(error.code.code());
            response.with_error_message(Some(text(&error.message)))
        }
    }
}

/// Adds the voter. Returns what the operator should know of the new quorum.
async fn add(node: &MetadataAccess<'_>, voter: &AddRaftVoterRequest) -> Result<Option<String>, CommandError> {
    node.rights.check_cluster(Operation::Alter)?;
    let (cluster_id, directory_id) = (voter.cluster_id.as_deref(), voter.voter_directory_id);
    NamedVoter { cluster_id, id: voter.voter_id, directory_id }.check(&node.image(), "Add")?;
    let listener = node.config.quorum.listener.as_ref().map(|listener| listener.name.as_str());
    let address = address(voter, listener)?;
    check_quorum(node)?;
    let within = change_within(voter.timeout_ms);
    let state = node.controller.call_quorum_within(node.runtime, QuorumCall::Describe, within).await?;
    let change = QuorumCall::ChangeVoters { add: vec![new_voter(&state, voter, address)?], remove: Vec::new() };
    let state = node.controller.call_quorum_within(node.runtime, change, within).await?;
    let warning = warning(state.voters.len());
    tracing::info!(node = voter.voter_id, voters = state.voters.len(), "added a voter to the metadata quorum");
    if let Some(warning) = &warning {
        tracing::warn!("{warning}");
    }
    Ok(warning)
}
