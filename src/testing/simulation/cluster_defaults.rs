//! A broker that starts on a new directory, while the files of the others have a setting that its own lacks or contradicts.

use crate::client::Connection;
use crate::cluster::{ClusterPlan, later_directory};
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::Scenario;
use crate::small_cluster::{Cluster, lost, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use coreline_config::shared_defaults::{BrokerDefaults, differences};
use coreline_formats::Error;
use coreline_node::exit_codes::ExitReason;
use std::collections::BTreeMap;

const HOURS: &str = "log.retention.hours";
const NEW: ServerNumber = 2;

/// The other servers keep records for ever, and the new one is down, with an empty directory.
fn with_new_broker(test: impl AsyncFnOnce(&mut Cluster)) {
    let plain = scenario();
    let cluster = plain.cluster.clone().map(ClusterPlan::with_default_timeouts);
    with_cluster_of(Scenario { cluster, ..plain }, &[], async |cluster| {
        cluster.write(3).await;
        cluster.kill(&[NEW]);
        (0..NEW).for_each(|server| cluster.hosts.all[server].set(HOURS, "-1"));
        let host = &cluster.hosts.all[NEW];
        host.replace_directory(later_directory(NEW, &host.cluster_id(), &cluster.rng));
        test(cluster).await;
    });
}

/// Returns the keys in which the brokers differ.
async fn differing(cluster: &mut Cluster) -> Vec<&'static str> {
    cluster.hosts.wait_until_ready().await;
    let mut all = BTreeMap::new();
    for (id, server) in (1..).zip(0..=NEW) {
        let ask = async |world: &_| {
            let connection = Connection::open_to(world, "admin", server).await.map_err(lost)?;
            let response = connection.call(4, &BrokerDefaults::request(id), REQUEST_TIMEOUT).await.map_err(lost)?;
            BrokerDefaults::from_response(&response).map_err(Error::into_message)
        };
        all.insert(id, cluster.until("describe the defaults", ask).await);
    }
    differences(&all).into_iter().map(|difference| difference.key).collect()
}

#[test]
fn a_new_broker_keeps_the_retention_of_the_cluster_until_its_own_file_changes_it() {
    with_new_broker(async |cluster| {
        cluster.start(&[NEW]);
        assert_eq!(differing(cluster).await, [""; 0]);
        cluster.check_all().await;
        cluster.hosts.restart_all(Some(true)).await;
        assert_eq!(differing(cluster).await, [""; 0]);
        // The first step of a rolling change.
        cluster.hosts.all[NEW].stop().await;
        cluster.hosts.all[NEW].set(HOURS, "1");
        assert_eq!(differing(cluster).await, ["log.retention.ms"]);
    });
}

#[test]
fn a_new_broker_with_a_shorter_retention_is_refused_at_each_startup() {
    with_new_broker(async |cluster| {
        cluster.hosts.all[NEW].set(HOURS, "1");
        cluster.hosts.all[NEW].may_not_start = vec![ExitReason::Configuration];
        cluster.start(&[NEW]);
        while cluster.world.servers[NEW].processes.get() < 5 {
            cluster.hosts.pass(ms(1)).await;
            assert!(!cluster.hosts.all[NEW].is_ready());
        }
        cluster.kill(&[NEW]);
        assert_eq!(cluster.hosts.all[NEW].properties().broker_epoch, None, "it has never registered");
        cluster.hosts.all[NEW].set(HOURS, "-1");
        cluster.start(&[NEW]);
        assert_eq!(differing(cluster).await, [""; 0]);
    });
}
