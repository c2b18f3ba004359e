//! The audit log through outages and shutdowns, and against clients that try to change it. Seeds with the feature
//! `audit` check that its writer never stays stuck, and that its replicas agree.

use crate::client::Connection;
use crate::cluster::{Beginning, ClusterPlan};
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::side_topic;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, produce_to, scenario, with_cluster_of};
use crate::stuck_jobs::reports;
use crate::world::World;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};
use serde_json::Value;
use std::collections::BTreeSet;

/// Three brokers and a dedicated controller, which begin at level 0 of `coreline.format.version`.
fn with_audited_cluster(test: impl AsyncFnOnce(&mut Cluster)) {
    let mut scenario = scenario();
    let mut plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    (plan.beginning, plan.has_old_format) = (Beginning::Formatted, true);
    scenario.cluster = Some(plan);
    scenario.features.audit = true;
    with_cluster_of(scenario, &[], test);
}

async fn read(world: &World) -> Result<Vec<Value>, String> {
    let log = side_topic::read(world, &side_topic::find(world, AUDIT_TOPIC).await?, None).await?;
    Ok(log
        .records
        .into_values()
        .map(|(_, value)| serde_json::from_slice(&value.expect("a value")).expect("JSON"))
        .collect())
}

/// Waits until so many nodes have written an event with this message, about this resource if it has one.
async fn written(cluster: &mut Cluster, nodes: usize, message: &str, resource: Option<&str>) {
    let look = async |world: &World| {
        let events = read(world).await?;
        let is_wanted =
            |event: &&Value| event["message"] == message && event["resources"][0]["name"].as_str() == resource;
        let found: BTreeSet<_> =
            events.iter().filter(is_wanted).map(|event| event["unmapped"]["node_id"].as_i64()).collect();
        if found.len() >= nodes { Ok(()) } else { Err(format!("only on {found:?}")) }
    };
    cluster.until(&format!("{message} {resource:?} is audited"), look).await;
}

async fn delete(world: &World, server: usize, topic: &str, timeout_ms: i32) -> Result<ErrorCode, String> {
    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text(topic))]).with_timeout_ms(timeout_ms);
    let connection = Connection::open_to(world, "admin", server).await.map_err(lost)?;
    Ok(connection.call(5, &request, REQUEST_TIMEOUT).await.map_err(lost)?.responses[0].error_code.into())
}

#[test]
fn no_client_changes_or_escapes_the_log() {
    with_audited_cluster(async |cluster| {
        written(cluster, 4, "auditing started", None).await;
        written(cluster, 1, "topic created", Some(TOPIC)).await;
        reports(cluster, 0, None).await;

        let world = cluster.world.clone();
        assert_eq!(delete(&world, 0, AUDIT_TOPIC, 5000).await, Ok(ErrorCode::PolicyViolation));
        let leader = side_topic::find(&world, AUDIT_TOPIC).await.expect("it exists").leader.expect("it has one");
        let id = RecordId { producer: 0, number: 0 };
        let batch = records::encode(0, id, &[100], false, world.client.wall_ms(), Codec::None, None);
        let refused = produce_to(&world, leader, (AUDIT_TOPIC, 0), ALL, batch).await.expect_err("refused");
        assert!(refused.contains("Only the cluster"), "{refused}");
        // A client that does not wait must not escape the log.
        assert_eq!(delete(&world, 0, TOPIC, 0).await, Ok(ErrorCode::RequestTimedOut));
        written(cluster, 1, "topic deleted", Some(TOPIC)).await;
    });
}

#[test]
fn events_outlast_an_outage_of_the_topic_and_a_shutdown() {
    with_audited_cluster(async |cluster| {
        written(cluster, 4, "auditing started", None).await;
        cluster.kill(&[1, 2]);
        cluster.until("a change", async |world| side_topic::create_on(world, "during", 0).await).await;
        reports(cluster, 0, Some(("audit", "broker"))).await;
        cluster.start(&[1, 2]);
        written(cluster, 1, "topic created", Some("during")).await;
        for server in 0..3 {
            cluster.all_in_sync().await;
            let topic = format!("last-{server}");
            cluster.create(&topic, 1, &[]).await;
            assert_eq!(delete(&cluster.world, server, &topic, 5000).await, Ok(ErrorCode::None));
            cluster.hosts.all[server].stop().await;
            cluster.start(&[server]);
            written(cluster, 1, "topic deleted", Some(&topic)).await;
            written(cluster, server + 1, "shutdown began", None).await;
        }
    });
}
