//! Describes and changes the levels of a cluster's features (KIP-584).

use super::admin::TIMEOUT_MS;
use super::release_versions::{find, levels};
use super::topic_changes::Mode;
use super::{Admin, check_code, str_bytes};
use coreline_cluster::controller::features::METADATA_VERSION;
use coreline_connection::ClientResult;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use std::collections::BTreeMap;

pub const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

pub const fn downgrade(may_lose_metadata: bool) -> i8 {
    if may_lose_metadata { UNSAFE_DOWNGRADE } else { SAFE_DOWNGRADE }
}

/// Returns the levels of all features in a release of Kafka.
pub fn levels_of_release(release: &str, upgrade_type: i8) -> Result<BTreeMap<String, i16>, Error> {
    let metadata = find(release)?.level;
    // As in Kafka, an upgrade leaves out features that the release does not turn on.
    let others = levels(metadata).filter(|(_, level)| upgrade_type != UPGRADE || *level > 0);
    let all = std::iter::once((METADATA_VERSION, metadata)).chain(others);
    Ok(all.map(|(name, level)| (name.to_owned(), level)).gather())
}

/// Removes the levels of features that a cluster does not have: a single node has no `kraft.version`, and an older cluster would
/// refuse all levels of the release.
pub fn leave_out_missing(levels: &mut BTreeMap<String, i16>, response: &ApiVersionsResponse) {
    let is_there = |name: &str| response.supported_features.iter().any(|feature| feature.name.as_str() == name);
    levels.retain(|name, level| *level == 0 || is_there(name));
}

/// Collects levels, and refuses a feature that is there twice.
pub fn once_each(all: impl Iterator<Item = Result<(String, i16), Error>>) -> Result<BTreeMap<String, i16>, Error> {
    let mut levels = BTreeMap::new();
    for one in all {
        let (name, level) = one?;
        if levels.insert(name.clone(), level).is_some() {
            return Err(failure!("Feature {name} was specified more than once."));
        }
    }
    Ok(levels)
}

impl Admin<'_> {
    /// Asks for the versions of the APIs, and the feature levels that the cluster has now.
    pub(crate) fn api_versions(&mut self) -> ClientResult<ApiVersionsResponse> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(str_bytes("coreline"))
            .with_client_software_version(str_bytes(env!("CARGO_PKG_VERSION")));
        self.client.call(&request)
    }

    /// Returns the levels that the node supports, and those that the cluster has now.
    pub fn features(&mut self) -> Result<ApiVersionsResponse, Error> {
        let response = self.api_versions()?;
        check_code(response.error_code, None)?;
        Ok(response)
    }

    /// Gives features other levels. The cluster changes all of them or none.
    pub fn update_features(
        &mut self,
        levels: &BTreeMap<String, i16>,
        upgrade_type: i8,
        mode: Mode,
    ) -> ClientResult<UpdateFeaturesResponse> {
        let key = |(name, level): (&String, &i16)| {
            let key = FeatureUpdateKey::default().with_feature(str_bytes(name)).with_max_version_level(*level);
            key.with_upgrade_type(upgrade_type)
        };
        let request = UpdateFeaturesRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_feature_updates(levels.iter().map(key).collect())
            .with_validate_only(mode == Mode::ValidateOnly);
        self.client.call(&request)
    }
}
