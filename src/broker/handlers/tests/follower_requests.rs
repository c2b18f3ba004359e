//! What a leader answers to single requests of followers. A client of the tests takes the part of one, beside the real
//! ones.

use super::fetching::{fetch, partitions_of, wanted};
use super::harness::*;
use super::replicas::{
    LONG_MS, NODES, cut_off, elect_second, ends_of, partition_on, start, start_and_cut_off, start_with, to_all,
    to_first, write,
};
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::replica_fetch::{Position, ReplicaFetchRequest, ReplicaFetchResponse};
use std::time::Duration;

/// Fetches as another session of the third node does.
async fn follow(client: &mut Client, request: ReplicaFetchRequest) -> ReplicaFetchResponse {
    // Positions of an old process do not count.
    follow_as(client, (3, -1), request).await
}

/// Fetches as another session of a node does, whose registration has this epoch.
async fn follow_as(
    client: &mut Client,
    (replica, replica_epoch): (i32, i64),
    request: ReplicaFetchRequest,
) -> ReplicaFetchResponse {
    use kafka_protocol::protocol::{Decodable, Encodable};
    let request = ReplicaFetchRequest { replica, replica_epoch, session: 9, ..request };
    let mut body = BytesMut::new();
    request.encode(&mut body, 0).expect("encodes");
    let mut answer = client.ask_bytes(ApiKey::ReplicaFetch, 0, &body).await.expect("a response");
    ReplicaFetchResponse::decode(&mut answer, 0).expect("decodes")
}

/// Continues a session without partitions. Returns the error code of the answer.
async fn continue_at(client: &mut Client, number: i32) -> i16 {
    follow(client, ReplicaFetchRequest { number, ..ReplicaFetchRequest::default() }).await.error_code
}

#[test]
fn a_follower_is_told_how_much_it_lacks() {
    let nodes = Node::start_cluster(10, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        let clock = nodes[0].runtime();
        for _ in 0..3 {
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, &"v".repeat(1000))).await, [0; SHARDS]);
        }
        let mut follower = nodes[0].connect().await;
        // The first answer may say that the connection moves to another core.
        while continue_at(&mut follower, 0).await == ErrorCode::NotCoordinator.code() {}
        let topic = nodes[0].image().topic("t").expect("the topic exists").id.0;
        let mut number = 0;
        let mut ask = async |end: i64, lag_bytes_max: i64| {
            number += 1;
            let position = Position { topic, end, last_epoch: if end == 0 { -1 } else { 0 }, ..Position::default() };
            let request = ReplicaFetchRequest {
                number,
                max_wait_ms: LONG_MS,
                max_bytes: 1500,
                lag_bytes_max,
                positions: vec![position],
                ..ReplicaFetchRequest::default()
            };
            let answer = follow(&mut follower, request).await;
            assert_eq!((answer.error_code, answer.partitions.len()), (0, 1), "{answer:?}");
            (answer.partitions[0].records.len() as i64, answer.partitions[0].lag_bytes)
        };
        let begun = clock.now();
        let (batch, left) = ask(0, -1).await;
        assert!(batch > 1000 && left == 2 * batch, "{batch} bytes, {left} are left");
        assert_eq!(ask(0, 3 * batch - 1).await, (0, 3 * batch), "it must use its other session");
        assert_eq!(ask(0, 3 * batch).await, (batch, 2 * batch));
        assert_eq!(ask(3, -1).await, (0, 0), "it has everything, and is told so at once");
        assert!(clock.now().since(begun) < Duration::from_secs(1));
    });
}

/// Without a controller, only the next fetch of an idle follower lets the leader go on.
#[test]
fn an_idle_follower_waits_no_longer_than_the_leaders_settings_allow() {
    const CASES: [(&[(&str, &str)], u128); 3] = [
        (&[], 500),
        (&[("replica.fetch.wait.max.ms", "5000"), ("broker.session.timeout.ms", "40000")], 5000),
        (&[("replica.fetch.wait.max.ms", "5000"), ("broker.session.timeout.ms", "12000")], 3000),
    ];
    for (settings, expected_ms) in CASES {
        let nodes = Node::start_cluster(10, NODES as usize, settings);
        nodes[0].world.block_on(async {
            let _clients = start(&nodes, &["t"]).await;
            let mut follower = nodes[0].connect().await;
            // The first answer may say that the connection moves to another core.
            while continue_at(&mut follower, 0).await == ErrorCode::NotCoordinator.code() {}
            let begun = nodes[0].runtime().now();
            let request = ReplicaFetchRequest { number: 1, max_wait_ms: LONG_MS, ..ReplicaFetchRequest::default() };
            assert_eq!(follow(&mut follower, request).await.error_code, 0);
            let waited_ms = nodes[0].runtime().now().since(begun).as_millis();
            assert!((expected_ms..expected_ms + 200).contains(&waited_ms), "{waited_ms} ms with {settings:?}");
        });
    }
}

/// Its last records may be others than those of the leader.
#[test]
fn a_follower_whose_log_parts_from_the_leaders_has_acknowledged_nothing() {
    let nodes = Node::start_cluster(14, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_and_cut_off(&nodes).await;
        assert_eq!(write(&mut clients[0], &to_all(1, LONG_MS, "second")).await, [0; SHARDS]);
        let topic = nodes[0].image().topic("t").expect("the topic exists").id.0;
        for replica in [2, 3] {
            let mut follower = nodes[0].connect().await;
            let mut ask = async |number: i32, positions: Vec<Position>| {
                let request = ReplicaFetchRequest { number, positions, ..ReplicaFetchRequest::default() };
                follow_as(&mut follower, (replica, 0), request).await
            };
            // The first answer may say that the connection moves to another core.
            while ask(0, Vec::new()).await.error_code == ErrorCode::NotCoordinator.code() {}
            let answer = ask(1, vec![Position { topic, end: 3, ..Position::default() }]).await;
            assert_eq!(answer.partitions.first().map(|news| news.diverged_end), Some(2), "{answer:?}");
        }
        let seen = clients[0].ask(12, &fetch(0, vec![wanted(0, 0)])).await;
        assert_eq!(partitions_of(&seen), [(0, 0, vec!["first".to_owned()])]);
    });
}

/// A follower may hear of its new replica before the leader does. In a quiet partition it would not tell its position
/// again, and the reassignment would never end.
#[test]
fn a_follower_that_the_leader_does_not_know_yet_is_told_to_ask_again() {
    let nodes = Node::start_cluster(14, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_with(&nodes, [("t", vec![partition_on(&[1, 2], 1, 0)])]).await;
        // Once this is answered, the first node knows that it leads.
        assert_eq!(write(&mut clients[0], &to_first(-1, LONG_MS, "v")).await, [0]);
        let topic = nodes[0].image().topic("t").expect("the topic exists").id.0;
        let mut follower = nodes[0].connect().await;
        let mut ask = async |number: i32, positions: Vec<Position>| {
            let request = ReplicaFetchRequest { number, positions, ..ReplicaFetchRequest::default() };
            follow_as(&mut follower, (3, 0), request).await
        };
        // The first answer may say that the connection moves to another core.
        while ask(0, Vec::new()).await.error_code == ErrorCode::NotCoordinator.code() {}
        let answer = ask(1, vec![Position { topic, end: 1, ..Position::default() }]).await;
        let code = answer.partitions.first().map(|news| news.error_code);
        assert_eq!(code, Some(ErrorCode::NotLeaderOrFollower.code()), "{answer:?}");
    });
}

/// The follower may have records of this leader that the next one lacks. If it took them for committed, consumers could
/// read them there before it removes them.
/// ```text
/// this node      [ first ][ second ][ third ]     the last one is of the next leader
/// the follower   [ first ][ second ], or less     it does not know that one yet
/// ```
#[test]
fn a_late_follower_does_not_get_the_offsets_of_the_next_leader() {
    for has_all in [true, false] {
        let nodes = Node::start_cluster(15, NODES as usize, &[]);
        nodes[0].world.block_on(async {
            let mut clients = start_and_cut_off(&nodes).await;
            let topic = nodes[0].image().topic("t").expect("the topic exists").id.0;
            let mut follower = nodes[0].connect().await;
            // The first answer may say that the connection moves to another core.
            while continue_at(&mut follower, 0).await == ErrorCode::NotCoordinator.code() {}
            let second = to_all(1, LONG_MS, "second");
            if has_all {
                assert_eq!(write(&mut clients[0], &second).await, [0; SHARDS]);
            }
            let position = Position { topic, end: if has_all { 2 } else { 1 }, ..Position::default() };
            let positions = vec![position];
            let request = ReplicaFetchRequest { number: 1, positions, ..ReplicaFetchRequest::default() };
            let answer = follow(&mut follower, request).await;
            let told = answer.partitions.first().map(|news| (news.error_code, news.high_watermark));
            assert_eq!(told, Some((0, 1)), "{answer:?}");
            if !has_all {
                assert_eq!(write(&mut clients[0], &second).await, [0; SHARDS]);
            }
            cut_off(&nodes, 0, false);
            nodes[0].until(|| ends_of(&nodes[0], "t").high_watermark == Offset(2)).await;
            elect_second(&nodes, "t");
            assert_eq!(write(&mut clients[1], &to_all(-1, LONG_MS, "third")).await, [0; SHARDS]);
            nodes[0].until(|| ends_of(&nodes[0], "t").high_watermark == Offset(3)).await;
            let request = ReplicaFetchRequest { number: 2, ..ReplicaFetchRequest::default() };
            let answer = follow(&mut follower, request).await;
            assert_eq!(answer.error_code, 0);
            assert!(answer.partitions.iter().all(|news| news.error_code != 0), "{answer:?}");
        });
    }
}

/// What a follower has sent on a broken connection may arrive after the first request of the next one.
#[test]
fn a_late_request_of_a_follower_does_not_continue_its_next_session() {
    let nodes = Node::start_cluster(6, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let (mut old, mut new) = (nodes[0].connect().await, nodes[0].connect().await);
        for client in [&mut old, &mut new] {
            // The first answer may say that the connection moves to another core.
            while continue_at(client, 0).await == ErrorCode::NotCoordinator.code() {}
        }
        assert_eq!(continue_at(&mut old, 1).await, ErrorCode::FetchSessionIdNotFound.code());
        assert_eq!(continue_at(&mut new, 1).await, 0);
    });
}
