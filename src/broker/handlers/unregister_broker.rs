//! UnregisterBroker: removes a broker that is gone for good. The controller refuses one that is alive.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

pub(super) async fn handle(node: &MetadataAccess<'_>, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    match unregister(node, BrokerId(request.broker_id.0)).await {
        Ok(warning) => UnregisterBrokerResponse::default().with_error_message(warning.as_deref().map(text)),
        Err(error) => {
            let response = UnregisterBrokerResponse::default().with_error_code(error.code.code());
            response.with_error_message(Some(text(&error.message)))
        }
    }
}

/// Removes the broker. Returns a warning if it still has replicas.
async fn unregister(node: &MetadataAccess<'_>, id: BrokerId) -> Result<Option<String>, CommandError> {
    node.rights.check_cluster(Operation::Alter)?;
    if node.node_of(id) == node.node_id() && node.config.quorum.is_broker {
        let message = format!("Broker ID {id} is this broker, which is running: stop it instead");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    if !node.image().brokers.contains_key(&id) {
        let message = format!("Broker ID {id} is not currently registered");
        return Err(CommandError::new(ErrorCode::BrokerIdNotRegistered, message));
    }
    match node.controller.submit(Command::UnregisterBroker { id }).await? {
        Outcome::Broker(removed) => removed?,
        other => unreachable!("expected the outcome of a removal, got {other:?}"),
    }
    let warning = Some(node.image().replica_count(id)).filter(|count| *count > 0).map(|count| {
        format!(
            "broker {id} was unregistered, but is still assigned {count} replicas, which are offline. Run `coreline \
             broker decommission {id}` to re-create them on other brokers"
        )
    });
    Ok(warning.inspect(|warning| tracing::warn!("{warning}")))
}
