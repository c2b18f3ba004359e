//! A topic that allows unclean elections is reassigned while its only replica is down. The new, empty replica must not be elected.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::cluster::node_id;
use crate::groups::text;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::racks;
use crate::side_topic::{self, Writer};
use crate::small_cluster::{lost, scenario, with_seeded_cluster};
use crate::world::{World, server_name};
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "unfinished";

/// The finale, for 3 brokers that vote.
pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut writer) = (world.rng(), Writer::new(world, TOPIC));
    // A cluster that has begun as one server adds the others one by one.
    let has_all =
        async || if matches!(world.metadata.image().voters.len(), 1 | 2) { Err("too few".to_owned()) } else { Ok(()) };
    hosts.until("all servers become voters", has_all).await;
    let from = rng.index(3);
    let to = (from + 1 + rng.index(2)) % 3;
    hosts.until(TOPIC, async || side_topic::create_on(world, TOPIC, from).await).await;
    hosts.until(TOPIC, async || racks::set(world, Some(TOPIC), "unclean.leader.election.enable", "true").await).await;
    let written = hosts.until("write a record", async || writer.write().await).await;
    world.fault(&format!("{} is shut down, and its replica is moved to {}", server_name(from), server_name(to)));
    hosts.all[from].stop().await;
    hosts.all[from].stay_down();
    let wanted = ReassignablePartition::default().with_replicas(Some(vec![node_id(to).into()]));
    let topic = ReassignableTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
    let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(1000).with_topics(vec![topic]);
    let reassign = async || {
        let connection = Connection::open_to(world, "operator", to).await.map_err(lost)?;
        let response = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        let is_accepted = response.responses.first().is_some_and(|topic| topic.partitions[0].error_code == 0);
        if is_accepted { Ok(()) } else { Err(format!("{response:?}")) }
    };
    hosts.until("reassign the partition", reassign).await;
    hosts.all[from].start_after(ms(2000 + rng.below(12_000)));
    hosts.wait_until_ready().await;
    hosts.until("the move ends", async || side_topic::in_sync(world, TOPIC).await).await;
    side_topic::check_kept(world, TOPIC, &BTreeMap::from([written])).await;
}

#[test]
fn a_replica_that_was_never_in_sync_is_not_elected() {
    for seed in 0..2 {
        with_seeded_cluster(seed, scenario(), &[], async |cluster| {
            cluster.write(3).await;
            run(&cluster.world, &mut cluster.hosts).await;
            cluster.check_all().await;
        });
    }
}
