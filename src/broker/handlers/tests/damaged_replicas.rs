//! Replicas whose files are damaged: another one leads, and they fetch everything again.

use super::fetching::{fetch, partitions_of, wanted};
use super::harness::*;
use super::replicas::{LONG_MS, NODES, cut_off, start, to_first, until_in_sync, write};
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset};
use coreline_formats::log::batch::assign;
use coreline_io::sim::SimNode;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns the path of a file of partition 0 of `t`.
fn path(name: &str) -> PathBuf {
    Path::new(SimNode::DATA_DIR).join("t-0").join(name)
}

/// Puts a segment with one batch where a node will have partition 0 of `t`.
fn put_segment(node: &SimNode, base: i64, values: &[&str]) {
    let mut records = BytesMut::from(&batch(values)[..]);
    assign(&mut records, Offset(base), LeaderEpoch(0), None);
    node.put_file(path(&format!("{base:020}.log")), &records);
}

/// Puts files where a node will have partition 0 of `t`. By them, its log begins after its end.
fn damage(node: &SimNode) {
    put_segment(node, 0, &["damaged"]);
    node.put_file(path("log-start-offset-checkpoint"), b"0\n1\nt 0 50\n");
}

/// Returns the leader of partition 0 of `t`.
fn current_leader(nodes: &[Node]) -> BrokerId {
    nodes[0].image().topic("t").expect("the topic exists").partitions[0].leader
}

#[test]
fn a_damaged_replica_gets_everything_from_another_one() {
    for damaged in [0, 2] {
        let nodes = Node::start_cluster(8, NODES as usize, &[]);
        damage(&nodes[damaged].node);
        nodes[0].world.block_on(async {
            let mut clients = start(&nodes, &["t"]).await;
            let clock = nodes[0].runtime();
            // The first node leads, unless its files are the damaged ones.
            let leader = if damaged == 0 { 1 } else { 0 };
            while write(&mut clients[leader], &to_first(-1, LONG_MS, "v")).await != [0] {
                clock.sleep(Duration::from_millis(10)).await;
            }
            let expected = [(0, 0, vec!["v".to_owned()])];
            while partitions_of(&clients[damaged].ask(12, &fetch(100, vec![wanted(0, 0)])).await) != expected {
                clock.sleep(Duration::from_millis(10)).await;
            }
            until_in_sync(&nodes).await;
            assert_eq!(current_leader(&nodes), BrokerId(leader as i32 + 1));
            let kept = nodes[damaged].node.files().into_iter().map(|(path, _)| path.display().to_string());
            let kept: Vec<String> = kept.filter(|path| path.contains("-damaged/")).collect();
            assert_eq!(kept.len(), 2, "{kept:?}");
        });
    }
}

/// The load does not notice, because it reads only the end of the log.
#[test]
fn a_leader_that_cannot_read_old_records_gets_them_from_another_replica() {
    // The records are from 1970.
    let nodes = Node::start_cluster(9, NODES as usize, &[("log.retention.ms", "-1")]);
    for node in &nodes {
        put_segment(&node.node, 0, &["a", "b"]);
        put_segment(&node.node, 2, &["c"]);
    }
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        let clock = nodes[0].runtime();
        while write(&mut clients[0], &to_first(-1, LONG_MS, "d")).await != [0] {
            clock.sleep(Duration::from_millis(10)).await;
        }
        // The byte of the first batch that names its format.
        assert!(nodes[0].node.flip_bit(path("00000000000000000000.log"), 16..17));
        let oldest = fetch(100, vec![wanted(0, 0)]);
        let refused = partitions_of(&clients[0].ask(12, &oldest).await);
        assert_eq!(refused, [(0, ErrorCode::KafkaStorageError.code(), Vec::new())]);
        while !partitions_of(&clients[0].ask(12, &oldest).await)[0].2.starts_with(&["a".to_owned(), "b".to_owned()]) {
            clock.sleep(Duration::from_millis(100)).await;
        }
        until_in_sync(&nodes).await;
        assert_eq!(current_leader(&nodes), BrokerId(2));
        // While it was empty, each position was beyond its end.
        let beyond = fetch(100, vec![wanted(0, 100)]);
        for (client, code) in clients.iter_mut().zip([ErrorCode::NotLeaderOrFollower, ErrorCode::OffsetOutOfRange]) {
            assert_eq!(partitions_of(&client.ask(12, &beyond).await)[0].1, code.code());
        }
    });
}

/// The leader cannot be replaced before, because the other two would not both have all records.
#[test]
fn a_replica_gets_old_records_from_another_leader_if_the_first_one_has_damaged_them() {
    // Another one leads after ten minutes. Until then, most requests of followers only wait.
    const SETTINGS: &[(&str, &str)] = &[
        ("log.retention.ms", "-1"),
        ("replica.lag.time.max.ms", "10000"),
        ("replica.fetch.wait.max.ms", "10000"),
        ("broker.session.timeout.ms", "40000"),
    ];
    let nodes = Node::start_cluster(10, NODES as usize, SETTINGS);
    for node in &nodes[..2] {
        put_segment(&node.node, 0, &["a", "b"]);
        put_segment(&node.node, 2, &["c"]);
    }
    nodes[0].world.block_on(async {
        cut_off(&nodes, 2, true);
        let (mut clients, clock) = (start(&nodes, &["t"]).await, nodes[0].runtime());
        while write(&mut clients[0], &to_first(-1, LONG_MS, "d")).await != [0] {
            clock.sleep(Duration::from_millis(10)).await;
        }
        // Only the checksum covers the records.
        assert!(nodes[0].node.flip_bit(path("00000000000000000000.log"), 62..70));
        cut_off(&nodes, 2, false);
        while current_leader(&nodes) != BrokerId(2) {
            clock.sleep(Duration::from_secs(1)).await;
        }
        until_in_sync(&nodes).await;
        let oldest = fetch(LONG_MS, vec![wanted(0, 0)]);
        let found = partitions_of(&clients[2].ask(12, &oldest).await).remove(0);
        assert!(found.1 == 0 && found.2.starts_with(&["a".to_owned(), "b".to_owned()]), "{found:?}");
        // Now the others can spare the first one.
        let is_aside = || nodes[0].node.files().iter().any(|(path, _)| path.to_string_lossy().contains("-damaged/"));
        while !is_aside() {
            clock.sleep(Duration::from_secs(1)).await;
        }
        until_in_sync(&nodes).await;
    });
}
