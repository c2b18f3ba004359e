//! A leader returns with a batch that no other replica has, and its successor has deleted the records at which their logs part. If
//! it remembered that batch, it would take the producer's retry for a duplicate.

use super::{Order, join};
use crate::cluster::ClusterPlan;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, produce, scenario, with_cluster_of};
use coreline_io::sim::SimRng;

/// The old leader has the batch at offset 5, and `more` records after it. The log of its successor begins at 7.
fn the_retry_is_stored(more: usize) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
        cluster.write(5).await;
        cluster.check_all().await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        let (id, sequence) = (RecordId { producer: 1, number: 0 }, Sequence { producer_id: 7, epoch: 0, base: 0 });
        let batch = records::encode(0, id, &[100], false, cluster.world.client.wall_ms(), Codec::None, Some(sequence));
        [next, last].into_iter().for_each(|other| cluster.cut(leader, other));
        assert_eq!(produce(&cluster.world, leader, 1, batch.clone()).await, Ok(5));
        for _ in 0..more {
            assert!(cluster.try_write(leader, 1).await);
        }
        cluster.kill(&[leader]);
        assert_eq!(cluster.next_leader(leader).await, next);
        cluster.write(2).await;
        cluster.delete_records().await;
        cluster.write(1).await;

        [next, last].into_iter().for_each(|other| cluster.heal(leader, other));
        join(cluster, leader).await;
        cluster.kill(&[next]);
        assert_eq!(cluster.next_leader(next).await, leader);
        let retry = async |world: &_| produce(world, leader, ALL, batch.clone()).await;
        assert_eq!(cluster.until("send the batch again", retry).await, cluster.end());
    });
}

#[test]
fn it_ends_after_the_new_log_start() {
    the_retry_is_stored(3);
}

#[test]
fn it_ends_at_the_new_log_start() {
    the_retry_is_stored(1);
}
