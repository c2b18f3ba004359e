//! A replica returns with a copy of its disk from before a key was deleted, and the others have removed the tombstone.

use super::{Order, join, leave};
use crate::cluster::ClusterPlan;
use crate::nemesis::ms;
use crate::records::{self, RecordId};
use crate::scenario::Scenario;
use crate::small_cluster::{Cluster, scenario, with_cluster_of};
use coreline_cluster::controller::format::NewFile;
use coreline_io::sim::SimRng;

const COMPACTED: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "0"),
    ("segment.ms", "10"),
];

/// Deletes a key, and lets `restore` bring the last replica back with the copy. That replica must end up with the newest
/// value of each other key, and without the deleted one. Returns true if it has kept its old files.
fn key_stays_deleted(restore: impl AsyncFnOnce(&mut Cluster, Order, Vec<NewFile>)) -> bool {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    let mut keeps_files = false;
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &COMPACTED, async |cluster| {
        let order = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        let [_, next, last] = order;
        let value = cluster.write_such(|id| !records::is_tombstone(id)).await;
        let key = records::key(value);
        let has_key = |id: RecordId| records::key(id) == key;
        let copy = cluster.hosts.all[last].copy_directory();
        let tombstone = cluster.write_such(|id| has_key(id) && records::is_tombstone(id)).await;
        for server in order {
            cluster.compact_away(tombstone, server, key).await;
        }
        restore(cluster, order, copy).await;
        join(cluster, last).await;
        let newest = |mut all: Vec<RecordId>| {
            all.reverse();
            all.sort_by_key(|id| records::key(*id));
            all.dedup_by_key(|id| records::key(*id));
            all.retain(|id| !records::is_tombstone(*id));
            all
        };
        let found = newest(cluster.records(last).await);
        assert!(!found.contains(&value), "the deleted key is back");
        assert_eq!(found, newest(cluster.records(next).await));
        let files = cluster.machine(last).files();
        keeps_files = files.iter().any(|(path, _)| path.to_string_lossy().contains("-outdated/"));
    });
    keeps_files
}

#[test]
fn the_replica_begins_again() {
    let keeps_files = key_stays_deleted(async |cluster, [_, _, last], copy| {
        leave(cluster, last).await;
        cluster.hosts.all[last].replace_directory(copy);
    });
    assert!(!keeps_files, "two other replicas have all records");
}

#[test]
fn the_leader_is_itself_a_copy_and_has_restarted() {
    let keeps_files = key_stays_deleted(async |cluster, [leader, next, last], copy| {
        leave(cluster, last).await;
        cluster.hosts.all[last].replace_directory(copy);
        leave(cluster, next).await;
        cluster.hosts.all[next].lose_disk(&cluster.rng, ms(1));
        join(cluster, next).await;
        leave(cluster, next).await;
        join(cluster, next).await;
        cluster.kill(&[leader]);
        assert_eq!(cluster.next_leader(leader).await, next);
    });
    assert!(keeps_files, "only the leader had all records");
}

/// The broker has not started since the copy was made, so it does not know that it lacks records.
#[test]
fn the_replica_is_eligible() {
    let keeps_files = key_stays_deleted(async |cluster, [_, next, last], copy| {
        leave(cluster, next).await;
        leave(cluster, last).await;
        cluster.hosts.all[last].replace_directory(copy);
        join(cluster, last).await;
        join(cluster, next).await;
    });
    assert!(keeps_files, "only the leader had all records");
}
