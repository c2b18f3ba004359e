//! The retention of a protected copy whose records are only in the object store.

use super::{SECOND, alter, create, protect, range, reaches, source_cluster, stage_of, start};
use crate::client::Connection;
use crate::features;
use crate::groups::text;
use crate::replicas::{self, CONSUMER};
use crate::small_cluster::{Cluster, TOPIC, lost, scenario};
use crate::world::World;
use coreline_formats::protocol::mirror::Action;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

const EARLIEST_LOCAL: i64 = -4;

/// Tiers the topic, and waits until its local log begins at `end`.
async fn tier_until(cluster: &mut Cluster, end: i64) {
    let settings = [("remote.storage.enable", "true"), ("local.retention.ms", "1")]
        .map(|(key, value)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value))));
    let topic = AlterConfigsResource::default().with_resource_type(2).with_resource_name(text(TOPIC));
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic.with_configs(settings.into())]);
    let (partition, leader) = (cluster.all_in_sync().await, cluster.leader().await);
    let is_tiered = async |world: &World| {
        let connection = Connection::open_to(world, "operator", leader).await.map_err(lost)?;
        let altered = connection.call(1, &request, 10 * SECOND).await.map_err(lost)?;
        let local = replicas::offset_for(CONSUMER, &connection, &partition, EARLIEST_LOCAL).await.map_err(lost)?;
        if local == Ok(end) { Ok(()) } else { Err(format!("{altered:?}, {local:?}")) }
    };
    cluster.until("all records are only in the object store", is_tiered).await;
}

#[test]
fn a_protected_copy_keeps_its_tiered_records_until_both_clusters_would_delete_them() {
    let mut scenario = features::with_object_store(scenario());
    scenario.features.backups = false;
    let (sim, mut target) = stage_of(1, scenario);
    let mut source = source_cluster(&sim, &target.world, false);
    sim.block_on(async {
        start(&mut source).await;
        start(&mut target).await;
        source.create(TOPIC, 1, &[("retention.ms", "60000"), ("segment.ms", "100")]).await;
        source.all_in_sync().await;
        source.write(3).await;
        create(&mut target, source.world.servers[0].address().to_string(), 0, 0).await;
        reaches(&mut target, 3).await;
        tier_until(&mut target, 3).await;
        protect(&mut target, "true").await;

        source.delete_records().await;
        target.hosts.pass(10 * SECOND).await;
        assert_eq!(range(&mut target).await, (0, 3), "the local retention counts only for the disk");

        alter(&mut target, Action::Pause, 0).await;
        target.hosts.pass(70 * SECOND).await;
        assert_eq!(range(&mut target).await, (0, 3), "only the mirror moves the log start");

        alter(&mut target, Action::Resume, 0).await;
        target.hosts.pass(15 * SECOND).await;
        assert_eq!(range(&mut target).await, (3, 3));
    });
}
