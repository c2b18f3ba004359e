//! Tests of feature levels: ApiVersions tells them, UpdateFeatures changes them, and group.version switches the
//! consumer protocol.

use super::groups::ready;
use super::harness::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, GroupId,
    UpdateFeaturesRequest, UpdateFeaturesResponse,
};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

fn update(name: &str, level: i16, upgrade_type: i8) -> UpdateFeaturesRequest {
    let key = FeatureUpdateKey::default().with_feature(text(name)).with_max_version_level(level);
    UpdateFeaturesRequest::default().with_feature_updates(vec![key.with_upgrade_type(upgrade_type)])
}

async fn versions(client: &mut Client, version: i16) -> ApiVersionsResponse {
    let request = ApiVersionsRequest::default().with_client_software_name(text("test"));
    client.ask(version, &request.with_client_software_version(text("1"))).await
}

/// Returns the features that the cluster uses, with their levels.
async fn finalized(client: &mut Client) -> Vec<(String, i16)> {
    let response = versions(client, 4).await;
    assert!(response.finalized_features.iter().all(|f| f.min_version_level == f.max_version_level));
    response.finalized_features.iter().map(|f| (f.name.to_string(), f.max_version_level)).collect()
}

fn levels(levels: &[(&str, i16)]) -> Vec<(String, i16)> {
    levels.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect()
}

#[test]
fn api_versions_tells_the_features_as_kafka_does() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let old = versions(&mut client, 3).await;
        // As in Kafka, responses before version 4 cannot hold a feature that may be 0.
        let supported = |response: &ApiVersionsResponse| {
            let one = |f: &kafka_protocol::messages::api_versions_response::SupportedFeatureKey| {
                (f.name.to_string(), f.min_version, f.max_version)
            };
            response.supported_features.iter().map(one).collect::<Vec<_>>()
        };
        assert_eq!(supported(&old), [("metadata.version".to_owned(), 7, 33)]);
        let new = versions(&mut client, 4).await;
        let all = [
            ("eligible.leader.replicas.version", 0, 1),
            ("group.version", 0, 1),
            ("metadata.version", 7, 33),
            ("share.version", 0, 2),
            ("streams.version", 0, 1),
            ("transaction.version", 0, 2),
            ("coreline.format.version", 0, 2),
        ];
        assert_eq!(supported(&new), all.map(|(name, min, max)| (name.to_owned(), min, max)));
        let first = levels(&[("group.version", 1), ("metadata.version", 29), ("transaction.version", 2)]);
        assert_eq!(finalized(&mut client).await, first);
        assert_eq!(old.finalized_features, new.finalized_features);
        client.ask(2, &update("transaction.version", 0, SAFE_DOWNGRADE)).await;
        assert_eq!(finalized(&mut client).await, first[..2], "a feature that is off is not listed");
        let epoch = versions(&mut client, 4).await.finalized_features_epoch;
        assert!(epoch > new.finalized_features_epoch, "clients ignore levels of an earlier epoch");
    });
}

#[test]
fn update_features_in_every_version() {
    let node = Node::start(2, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let told = |response: UpdateFeaturesResponse| {
            let message = response.error_message.map(|message| message.to_string());
            let results = response.results.iter().map(|r| (r.feature.to_string(), r.error_code)).collect::<Vec<_>>();
            (response.error_code, message, results)
        };
        for version in 0..=2 {
            let same = told(client.ask(version, &update("group.version", 1, UPGRADE)).await);
            let results = if version < 2 { levels(&[("group.version", 0)]) } else { Vec::new() };
            assert_eq!(same, (0, None, results), "version {version}");
            let (code, message, results) = told(client.ask(version, &update("group.version", 0, UPGRADE)).await);
            assert_eq!((code, results.len()), (ErrorCode::InvalidUpdateVersion.code(), 0), "version {version}");
            assert!(message.expect("a message").contains("without setting the upgrade type"));
        }
        let before = finalized(&mut client).await;
        let only_checked = update("group.version", 0, SAFE_DOWNGRADE).with_validate_only(true);
        assert_eq!(told(client.ask(1, &only_checked).await).0, 0);
        assert_eq!(finalized(&mut client).await, before);
        assert_eq!(told(client.ask(1, &only_checked.with_validate_only(false)).await).0, 0);
        assert_eq!(finalized(&mut client).await, before[1..]);
    });
}

#[test]
fn group_version_0_switches_the_consumer_protocol_off() {
    let node = Node::start(3, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = ready(&node).await;
        let group = GroupId(text("g"));
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group.clone())
            .with_member_id(text("0000000000000000000000"))
            .with_rebalance_timeout_ms(10_000)
            .with_subscribed_topic_names(Some(vec![text("t").into()]))
            .with_topic_partitions(Some(Vec::new()));
        let describe = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group]);
        let off = ErrorCode::UnsupportedVersion.code();
        for (level, upgrade_type, expected) in [(0, SAFE_DOWNGRADE, off), (1, UPGRADE, 0)] {
            assert_eq!(client.ask(1, &update("group.version", level, upgrade_type)).await.error_code, 0);
            assert_eq!(client.ask(1, &heartbeat).await.error_code, expected, "group.version {level}");
            let described = client.ask(1, &describe).await;
            assert_eq!(described.groups.iter().map(|g| g.error_code).collect::<Vec<_>>(), [expected]);
        }
    });
}
