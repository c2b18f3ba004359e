//! An application moves in two steps, its consumers first, while brokers fail.

use super::{SECOND, alter, check_same, described, one_fault, try_alter, with_two};
use crate::client::Connection;
use crate::groups::text;
use crate::mirror_reversal::{commit, has_offset};
use crate::small_cluster::{Cluster, TOPIC};
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest};
use coreline_io::sim::run_seeds;
use coreline_mirror::options::Options;
use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};
use std::rc::Rc;
use std::time::Duration;

fn naming(topics: &[&str], groups: &[&str]) -> AlterMirrorRequest {
    let (mut options, topics) = (Options::default(), topics.iter().map(|name| (*name).to_owned()).collect());
    options.named.groups = groups.iter().map(|name| (*name).to_owned()).collect();
    options.request(Action::Promote, AlterMirrorRequest { topics, ..Default::default() })
}

/// A broker fails at some point of the first attempt.
async fn promote(cluster: &mut Cluster, request: AlterMirrorRequest) {
    let (world, first, victim) = (Rc::clone(&cluster.world), request.clone(), cluster.rng.index(3));
    let attempt =
        cluster.world.handle.spawn("promotion", async move { try_alter(&world, Action::Promote, &first).await });
    drop(attempt);
    cluster.hosts.pass(Duration::from_millis(1000 + cluster.rng.below(300))).await;
    cluster.hosts.all[victim].crash_for(true, SECOND);
    cluster.until("move the application", async |world| try_alter(world, Action::Promote, &request).await).await;
    cluster.hosts.wait_until_ready().await;
}

#[test]
fn consumers_move_before_their_topic_and_nothing_returns() {
    run_seeds(2, |seed| {
        with_two(seed, &[], async |source, target| {
            one_fault(source, target).await;
            source.write(2).await;
            let last = source.end();
            commit(source, "first", last).await;
            commit(source, "later", 1).await;
            promote(target, naming(&[], &["first"])).await;
            target.hosts.restart_all(Some(true)).await;

            // The topic and the other group still follow the source.
            source.write(2).await;
            commit(source, "first", 0).await;
            commit(source, "later", 2).await;
            has_offset(target, "later", 2).await;
            target.hosts.pass(10 * SECOND).await;
            has_offset(target, "first", last).await;

            promote(target, naming(&[TOPIC], &[])).await;
            check_same(source, target).await;
            described(target, "the mirror goes on", |row| row.state == "active" && row.topics[0].state == "promoted")
                .await;
            let request =
                DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text(TOPIC))]).with_timeout_ms(5000);
            let connection = Connection::open(&target.world, "operator").await.expect("it runs");
            assert_eq!(
                connection.call(4, &request, 10 * SECOND).await.expect("it responds").responses[0].error_code,
                0
            );
            source.create("z", 1, &[]).await;
            target.hosts.pass(10 * SECOND).await;
            described(target, "only the new topic is mirrored", |row| row.topics[0].name == "z").await;
        });
    });
}

#[test]
fn a_group_waits_until_the_mirror_has_reached_its_offset_and_is_refused_after_a_rehearsal() {
    with_two(1, &[], async |source, target| {
        commit(source, "rehearsed", 1).await;
        has_offset(target, "rehearsed", 1).await;
        commit(target, "rehearsed", 3).await;
        let refusal = try_alter(&target.world, Action::Promote, &naming(&[], &["rehearsed"])).await;
        assert!(refusal.as_ref().is_err_and(|why| why.contains("Delete them here")), "{refusal:?}");

        // One byte per second lets one more fetch pass, and then none.
        let throttle = |throttle| AlterMirrorRequest { throttle, ..Default::default() };
        try_alter(&target.world, Action::Alter, &throttle(1)).await.expect("changed");
        for _ in 0..3 {
            target.hosts.pass(4 * SECOND).await;
            source.write(2).await;
        }
        commit(source, "ahead", source.end()).await;
        let refusal = try_alter(&target.world, Action::Promote, &naming(&[], &["ahead"])).await;
        assert!(refusal.as_ref().is_err_and(|why| why.contains("has read beyond")), "{refusal:?}");
        try_alter(&target.world, Action::Alter, &throttle(0)).await.expect("changed");
        let request = naming(&[], &["ahead"]);
        target.until("move the group", async |world| try_alter(world, Action::Promote, &request).await).await;
        alter(target, Action::Pause, 0).await;
        has_offset(target, "ahead", source.end()).await;

        // A pause that begins during a promotion must fail its last copy of offsets.
        let refusal = try_alter(&target.world, Action::CopyOffsets, &AlterMirrorRequest::default()).await;
        assert!(refusal.as_ref().is_err_and(|why| why.contains("paused during the promotion")), "{refusal:?}");
    });
}
