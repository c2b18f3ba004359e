//! Gaps in the sequence numbers of a producer that it has not made.

use super::harness::*;
use super::producing::{produce, topic_data};
use super::replicas::{LONG_MS, NODES, elect_second, start, write};
use coreline_formats::error_code::ErrorCode;
use uuid::Uuid;

const WRONG_LEADER: i16 = ErrorCode::NotLeaderOrFollower.code();
const GAP: i16 = ErrorCode::OutOfOrderSequenceNumber.code();

/// Writes one record to a partition of `t`. Returns the error code.
async fn send(client: &mut Client, index: i32, sequence: i32) -> i16 {
    let batches = vec![(index, Some(produced_batch(&["v"], 9, 0, sequence)))];
    write(client, &produce(-1, vec![topic_data(12, "t", Uuid::nil(), batches)]).with_timeout_ms(LONG_MS)).await[0]
}

/// Both partitions get sequence number 0. The second node refuses number 1 of the first partition, and then begins to lead.
fn after_a_refusal(test: impl AsyncFnOnce(&mut Client)) {
    let nodes = Node::start_cluster(1, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        assert_eq!([send(&mut clients[0], 0, 0).await, send(&mut clients[0], 1, 0).await], [0, 0]);
        assert_eq!(send(&mut clients[1], 0, 1).await, WRONG_LEADER);
        elect_second(&nodes, "t");
        test(&mut clients[1]).await;
    });
}

#[test]
fn the_batches_behind_a_refused_one_are_retried() {
    after_a_refusal(async |client| {
        assert_eq!([send(client, 0, 2).await, send(client, 0, 3).await], [WRONG_LEADER; 2]);
        for sequence in 1..=3 {
            assert_eq!(send(client, 0, sequence).await, 0);
        }
    });
}

#[test]
fn a_gap_that_stays_is_named() {
    after_a_refusal(async |client| {
        for expected in [WRONG_LEADER, GAP] {
            assert_eq!([send(client, 0, 7).await, send(client, 0, 8).await], [expected, WRONG_LEADER]);
        }
    });
}

#[test]
fn a_gap_in_another_partition_is_named_when_it_is_repeated() {
    after_a_refusal(async |client| {
        assert_eq!([send(client, 1, 2).await, send(client, 1, 2).await], [WRONG_LEADER, GAP])
    });
}
