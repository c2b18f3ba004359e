//! Replicas that get records late, because their network is slow or their disk is full.

use super::groups::{commit_codes, joined, large_commit, sync};
use super::harness::*;
use super::replicas::{
    LONG_MS, NODES, come_back, leave_behind, partition_on, start, start_with, start_with_group, to_all, until_in_sync,
    write,
};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_io::sim::DiskOp;
use kafka_protocol::messages::{GroupId, HeartbeatRequest, OffsetCommitRequest};
use std::time::Duration;

/// Its first answer has 4 MB, and takes longer than any other request to a node may.
#[test]
fn a_follower_gets_in_sync_over_a_slow_network() {
    // The records are from 1970.
    const SETTINGS: &[(&str, &str)] = &[("replica.fetch.max.bytes", "4000000"), ("log.retention.ms", "-1")];
    let nodes = Node::start_cluster(21, NODES as usize, SETTINGS);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        leave_behind(&nodes, &mut clients[0], false, &"v".repeat(100_000)).await;
        nodes[0].world.handle().slow_down(&nodes[0].node, &nodes[2].node, Duration::from_millis(300));
        let took = come_back(&nodes).await;
        assert!(took > Duration::from_secs(15), "the network is not slow: {took:?}");
    });
}

/// Each of these settings may be 0. Then an answer has one batch, whatever its size.
const ONE_BATCH: [&[(&str, &str)]; 2] =
    [&[("replica.fetch.max.bytes", "0")], &[("replica.fetch.response.max.bytes", "0")]];

/// Otherwise, producers would wait until the follower has left the in-sync replicas.
#[test]
fn all_partitions_of_a_core_get_their_turn_if_an_answer_has_one_batch() {
    for settings in ONE_BATCH {
        let nodes = Node::start_cluster(25, NODES as usize, settings);
        nodes[0].world.block_on(async {
            let mut clients = start_with(&nodes, [("t", vec![partition_on(&[1, 2, 3], 1, 0); SHARDS])]).await;
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
            let image = nodes[0].image();
            let partitions = &image.topic("t").expect("the topic exists").partitions;
            let in_sync: Vec<usize> = partitions.iter().map(|partition| partition.isr.len()).collect();
            assert_eq!(in_sync, [NODES as usize; SHARDS], "{settings:?}");
        });
    }
}

#[test]
fn a_follower_gets_in_sync_if_an_answer_has_one_batch() {
    for settings in ONE_BATCH {
        let nodes = Node::start_cluster(26, NODES as usize, settings);
        nodes[0].world.block_on(async {
            let mut clients = start(&nodes, &["t"]).await;
            leave_behind(&nodes, &mut clients[0], false, &"v".repeat(1000)).await;
            come_back(&nodes).await;
        });
    }
}

/// Lets a node have no room for new records, or some again.
fn fill_disk(node: &Node, is_full: bool) {
    node.node.disk_faults(|f| if is_full { f.no_room(DiskOp::Write, "journal/shard") } else { f.clear() });
}

/// Otherwise they would wait for `replica.lag.time.max.ms`.
#[test]
fn producers_do_not_wait_for_a_follower_whose_disk_is_full() {
    let nodes = Node::start_cluster(22, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "first")).await, [0; SHARDS]);
        fill_disk(&nodes[1], true);
        let clock = nodes[0].runtime();
        let begun = clock.now();
        assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "second")).await, [0; SHARDS]);
        let waited = clock.now().since(begun);
        assert!(waited < Duration::from_secs(5), "{waited:?}");
        fill_disk(&nodes[1], false);
        until_in_sync(&nodes).await;
    });
}

/// With one replica less, producers would be refused, or the leader be the only one with their records. So they wait: the
/// disk may have room again soon. Of two followers with full disks one leaves, and does not come back meanwhile.
#[test]
fn a_follower_whose_disk_is_full_stays_in_sync_if_it_is_needed() {
    const ALL: &[(&str, &str)] = &[("min.insync.replicas", "3")];
    const ONE: &[(&str, &str)] = &[("min.insync.replicas", "1")];
    // The number of full disks, of replicas that stay in sync, and of changes of each partition.
    for (settings, full, in_sync, changes) in [(ALL, 1, 3, 0), (ONE, 2, 2, 1)] {
        let nodes = Node::start_cluster(23, NODES as usize, settings);
        nodes[0].world.block_on(async {
            let mut clients = start(&nodes, &["t"]).await;
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "first")).await, [0; SHARDS]);
            nodes[1..=full].iter().for_each(|node| fill_disk(node, true));
            let request = to_all(-1, LONG_MS, "second");
            let frees_space = async {
                nodes[0].runtime().sleep(Duration::from_secs(10)).await;
                for partition in &nodes[0].image().topic("t").expect("the topic exists").partitions {
                    let found = (partition.isr.len(), partition.partition_epoch);
                    assert_eq!(found, (in_sync, changes), "{full} full disks");
                }
                nodes[1..=full].iter().for_each(|node| fill_disk(node, false));
            };
            let (written, ()) = futures_util::future::join(write(&mut clients[0], &request), frees_space).await;
            assert_eq!(written, [0; SHARDS]);
        });
    }
}

/// Otherwise all members of the coordinator's groups would have to join again afterwards.
#[test]
fn members_stay_while_too_many_commits_wait_for_a_replica() {
    const SETTINGS: &[(&str, &str)] = &[("min.insync.replicas", "3"), ("offset.metadata.max.bytes", "32000")];
    let nodes = Node::start_cluster(24, NODES as usize, SETTINGS);
    nodes[0].world.block_on(async {
        let mut clients = start_with_group(&nodes).await;
        let (clock, client) = (nodes[0].runtime(), &mut clients[0]);
        let member = joined(client, 3, "g").await;
        assert_eq!(client.ask(3, &sync("g", &member, &[])).await.error_code, 0);
        let (id, generation) = (member.member_id, member.generation_id);
        let commit = large_commit("g", SHARDS as i32).with_member_id(id.clone());
        let commit = commit.with_generation_id_or_member_epoch(generation);
        let heartbeat = HeartbeatRequest::default().with_group_id(GroupId(text("g")));
        let heartbeat = heartbeat.with_member_id(id).with_generation_id(generation);
        fill_disk(&nodes[1], true);
        // 1.8 MB.
        for _ in 0..20 {
            client.send(8, &commit).await;
        }
        for _ in 0..20 {
            client.receive::<OffsetCommitRequest>(8).await.expect("a response");
        }
        let (away, begun) = (ErrorCode::CoordinatorNotAvailable.code(), clock.now());
        assert_eq!(commit_codes(client, 8, &commit).await, [away; SHARDS]);
        assert!(clock.now().since(begun) < Duration::from_secs(1), "it is refused at once");
        // For longer than the member's session timeout.
        while clock.now().since(begun) < Duration::from_secs(12) {
            assert_eq!(client.ask(3, &heartbeat).await.error_code, away);
            clock.sleep(Duration::from_secs(1)).await;
        }
        fill_disk(&nodes[1], false);
        let code = loop {
            match client.ask(3, &heartbeat).await.error_code {
                code if code == away => clock.sleep(Duration::from_millis(10)).await,
                code => break code,
            }
        };
        assert_eq!(code, 0, "it is still a member");
    });
}
