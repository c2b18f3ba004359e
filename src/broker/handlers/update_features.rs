//! UpdateFeatures: changes the levels of the cluster's features, all of them or none (KIP-584, KIP-778).

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::feature_updates::{FeatureUpdate, UpgradeType};
use coreline_cluster::controller::{Command, Outcome};
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

/// The last version whose responses have a result for each feature.
const RESULTS_UP_TO: i16 = 1;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    version: i16,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    if let Err(error) = node.rights.check_cluster(Operation::Alter) {
        let response = UpdateFeaturesResponse::default().with_error_code(error.code.code());
        return response.with_error_message(Some(text(&error.message)));
    }
    // Version 0 has no upgrade type, but a flag that allows a lower level. Kafka ignores the flag: such a request can
    // only raise levels.
    let update = |key: &FeatureUpdateKey| FeatureUpdate {
        name: key.feature.to_string(),
        level: key.max_version_level,
        upgrade: UpgradeType::from_code(key.upgrade_type),
    };
    let updates = request.feature_updates.iter().map(update).collect();
    let command = Command::UpdateFeatures { controller: node.node_id(), updates, validate_only: request.validate_only };
    let updated = match node.controller.submit_within(node.runtime, command, request.timeout_ms).await {
        Ok(Outcome::Features(updated)) => updated,
        Ok(other) => unreachable!("expected the outcome of an update of features, got {other:?}"),
        Err(error) => Err(error),
    };
    let response = UpdateFeaturesResponse::default();
    match updated {
        Ok(()) if version <= RESULTS_UP_TO => {
            // Kafka fills in the name of the error code.
            let result = |key: &FeatureUpdateKey| {
                let result = UpdatableFeatureResult::default().with_feature(key.feature.clone());
                result.with_error_message(Some(text("NONE")))
            };
            response.with_error_message(None).with_results(request.feature_updates.iter().map(result).collect())
        }
        Ok(()) => response.with_error_message(None),
        Err(error) => response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
    }
}
