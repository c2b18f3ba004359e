//! The work that one record causes for a leader: requests of followers, and reads of the log.

use super::fetching::{fetch, partitions_of, put, wanted};
use super::harness::*;
use super::replicas::{LONG_MS, NODES, partition_on, start_with, to_first, write};
use coreline_formats::protocol::ApiKey;
use kafka_protocol::messages::FetchRequest;
use std::time::Duration;

/// Returns the appends and reads of each partition since the last call. The first call begins to count them.
fn take_log_uses(node: &Node) -> Vec<u64> {
    let mut uses = Vec::new();
    for handlers in node.handlers.borrow().iter() {
        let store = &handlers.shard().store;
        store.set_up(|store| store.count_activity(true));
        uses.extend(store.take_activity().into_iter().map(|(_, load)| load.requests));
    }
    uses
}

fn responses_to_followers(node: &Node) -> u64 {
    let all = node.handlers.borrow();
    let answered = all.iter().flat_map(|handlers| handlers.shard().latencies.answered());
    answered.filter(|(api, _)| *api == ApiKey::ReplicaFetch).map(|(_, count)| count).sum()
}

/// The high watermark goes with the next record, and neither a commit nor an acknowledgement causes another read.
#[test]
fn a_replicated_record_takes_one_round_trip_and_one_read_for_each_follower() {
    for seed in 1..=4 {
        let long_waits = &[("replica.fetch.wait.max.ms", "10000"), ("broker.session.timeout.ms", "40000")];
        let nodes = Node::start_cluster(seed, NODES as usize, long_waits);
        nodes[0].world.block_on(async {
            let mut clients = start_with(&nodes, [("t", vec![partition_on(&[1, 2, 3], 1, 0)])]).await;
            let mut write_slowly = async |records: usize| {
                for _ in 0..records {
                    assert_eq!(write(&mut clients[0], &to_first(-1, LONG_MS, "v")).await, [0]);
                    nodes[0].runtime().sleep(Duration::from_millis(100)).await;
                }
            };
            // Meanwhile, the followers connect.
            write_slowly(3).await;
            take_log_uses(&nodes[0]);
            let before = responses_to_followers(&nodes[0]);

            write_slowly(10).await;
            assert_eq!(responses_to_followers(&nodes[0]) - before, 10 * 2, "seed {seed}");
            assert_eq!(take_log_uses(&nodes[0]), [10 * (1 + 2)], "seed {seed}: an append and 2 reads for each");
        });
    }
}

#[test]
fn a_fetch_that_is_woken_reads_only_the_partitions_that_have_changed() {
    let nodes = Node::start_cluster(1, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut writer = start_with(&nodes, [("t", vec![partition_on(&[1], 1, 0); 4])]).await.remove(0);
        let (mut reader, mut uses) = (nodes[0].connect().await, Vec::new());
        // Meanwhile, the connection moves to the core of the partitions.
        for offset in 0..20 {
            let partitions = (0..4).map(|index| wanted(index, if index == 2 { offset } else { 0 })).collect();
            reader.send(12, &fetch(LONG_MS, partitions)).await;
            nodes[0].until(|| nodes[0].waiting_fetches() == 1).await;
            put(&mut writer, 2, "news").await;
            let (_, response) = reader.receive::<FetchRequest>(12).await.expect("a response");
            assert_eq!(partitions_of(&response)[2], (2, 0, vec!["news".to_owned()]));
            uses = take_log_uses(&nodes[0]);
        }
        assert_eq!(uses, [1, 1, 3, 1], "a read of each before the wait, then an append and a read");
    });
}
