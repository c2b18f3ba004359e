//! ApiVersions: the APIs and versions that this broker supports, from the table in `protocol/api_versions.rs` (KIP-35, KIP-511).

use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::features::{FEATURES, Feature, REPLICATION_VERSION};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::{Api, ApiKey, ResponseFrame, codec};
use coreline_node::net::{ClientSoftware, Close, RequestContext};
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

/// The first version with features.
const FEATURES_FROM: i16 = 3;
/// The first version whose responses may hold features with the lowest level 0 (KAFKA-17492).
const FEATURES_FROM_ZERO: i16 = 4;

/// Lists the APIs that are `served` on the client's listener. `is_this_node` says whether clients know this node by an id.
pub(crate) fn handle(
    context: &RequestContext,
    image: &ClusterImage,
    is_this_node: impl Fn(BrokerId) -> bool,
    served: impl Fn(ApiKey) -> bool,
    body: Bytes,
) -> Result<ResponseFrame, Close> {
    let request = &context.request;
    if request.fallback {
        // The client's version of ApiVersions is not supported. The response lists the versions that are.
        let response = ApiVersionsResponse::default()
            .with_error_code(ErrorCode::UnsupportedVersion.code())
            .with_api_keys(vec![listed(request.api)]);
        return Ok(codec::encode(request, &response));
    }
    let asked: ApiVersionsRequest = codec::decode(request, body).map_err(Close::because)?;
    if request.header.api_version >= 3 {
        let software = ClientSoftware {
            name: asked.client_software_name.to_string(),
            version: asked.client_software_version.to_string(),
        };
        if !is_software_name(&software.name) || !is_software_name(&software.version) {
            let response = ApiVersionsResponse::default().with_error_code(ErrorCode::InvalidRequest.code());
            return Ok(codec::encode(request, &response));
        }
        context.session.borrow_mut().software = Some(software);
    }
    if let Err(code) = check_expected(&asked, &image.cluster_id, is_this_node) {
        return Ok(codec::encode(request, &ApiVersionsResponse::default().with_error_code(code.code())));
    }
    let response = ApiVersionsResponse::default()
        .with_api_keys(Api::all().iter().filter(|api| served(api.key)).map(listed).collect());
    Ok(codec::encode(request, &with_features(request.header.api_version, image, response)))
}

/// Checks that the client has reached the node that it has looked for: addresses are reused (KIP-1242). `cluster_id` is empty
/// while a controller has not joined its cluster.
fn check_expected(
    asked: &ApiVersionsRequest,
    cluster_id: &str,
    is_this_node: impl Fn(BrokerId) -> bool,
) -> Result<(), ErrorCode> {
    match (asked.cluster_id.as_deref(), Some(asked.node_id).filter(|id| *id != -1)) {
        (None, None) => Ok(()),
        (Some(cluster), Some(node))
            if (cluster == cluster_id || cluster_id.is_empty()) && is_this_node(BrokerId(node)) =>
        {
            Ok(())
        }
        (Some(_), Some(_)) => Err(ErrorCode::RebootstrapRequired),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// Adds the features: the levels that this version supports, and those that the cluster uses. As in Kafka, features that
/// are not supported or off are left out. The epoch tells which of two responses is newer.
fn with_features(version: i16, image: &ClusterImage, response: ApiVersionsResponse) -> ApiVersionsResponse {
    if version < FEATURES_FROM {
        return response;
    }
    let name = |feature: &Feature| StrBytes::from_static_str(feature.name);
    // A level that is in use is supported, also that of `kraft.version`.
    let max = |feature: &Feature| feature.max.max(image.feature_level(feature.name));
    let is_listed = |feature: &&Feature| max(feature) > 0 && (version >= FEATURES_FROM_ZERO || feature.min > 0);
    // A single node has no replicas.
    let applies = |feature: &&Feature| feature.name != REPLICATION_VERSION || !image.voters.is_empty();
    let supported = FEATURES.iter().filter(is_listed).filter(applies).map(|feature| {
        let supported = SupportedFeatureKey::default().with_name(name(feature));
        supported.with_min_version(feature.min).with_max_version(max(feature))
    });
    let finalized = FEATURES.iter().filter_map(|feature| {
        let level = image.feature_level(feature.name);
        let finalized = FinalizedFeatureKey::default().with_name(name(feature));
        (level != 0).then(|| finalized.with_min_version_level(level).with_max_version_level(level))
    });
    response
        .with_supported_features(supported.collect())
        .with_finalized_features(finalized.collect())
        .with_finalized_features_epoch(i64::try_from(image.index).unwrap_or(i64::MAX))
}

fn listed(api: &Api) -> ApiVersion {
    ApiVersion::default().with_api_key(api.key as i16).with_min_version(api.listed_min).with_max_version(api.max)
}

/// Returns true if `text` consists of letters, digits, `-` and `.`, and begins and ends with a letter or digit
/// (KIP-511).
fn is_software_name(text: &str) -> bool {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.';
    let end = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    end(bytes.first()) && end(bytes.last()) && bytes.iter().all(|b| inner(*b))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_cluster::controller::features::KRAFT_VERSION;
    use coreline_cluster::controller::voters::Voter;
    use uuid::Uuid;

    /// As in Kafka. Operators look there before they give a controller a vote.
    #[test]
    fn a_cluster_tells_that_its_voters_can_change() {
        let told = |image: &ClusterImage| {
            let response = with_features(FEATURES_FROM_ZERO, image, ApiVersionsResponse::default());
            let supported = response.supported_features.iter().find(|feature| feature.name.as_str() == KRAFT_VERSION);
            let finalized = response.finalized_features.iter().find(|feature| feature.name.as_str() == KRAFT_VERSION);
            (supported.map(|feature| feature.max_version), finalized.map(|feature| feature.max_version_level))
        };
        let mut image = ClusterImage::default();
        assert_eq!(told(&image), (None, None), "nobody can join");
        let voter = Voter { id: 1, node: BrokerId(1), directory: Uuid::nil(), host: "h".into(), port: 1 };
        image.apply(&MetadataRecord::VotersChanged { voters: vec![voter] });
        assert_eq!(told(&image), (Some(1), Some(1)));
    }

    #[test]
    fn software_names() {
        for good in ["librdkafka", "a", "apache-kafka-java", "2.10.0", "9"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "ä", "a_b"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
