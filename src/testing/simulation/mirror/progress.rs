//! Mirrors that are held up or slow: they say so, or they make progress.

use super::{NAME, SECOND, described, reaches, try_alter, with_fake, with_two};
use crate::client::Connection;
use crate::mirror_source::Conduct;
use crate::records::{self, Codec, RecordId};
use crate::small_cluster::{ALL, produce};
use coreline::protocol::mirror::{Action, AlterMirrorRequest, MirrorRow};
use coreline_io::Clock;
use futures_util::future::select;
use std::pin::pin;
use std::rc::Rc;

#[test]
fn the_lag_grows_and_has_a_reason_behind_a_transaction_a_quota_and_an_error_that_repeats() {
    with_fake(1, &[0], 0, async |source, target| {
        let obstacles = [
            (Conduct::InTransaction, "t-0 does not advance: a transaction is open at the source from offset 1 on"),
            (Conduct::Throttling, "t-0 does not advance: the source throttles the mirror"),
            (Conduct::NotLeader, "t-0 does not advance: the source refused a fetch of topic t with NOT_LEADER"),
        ];
        for (end, (conduct, problem)) in (1..).zip(obstacles) {
            described(target, "no lag", |row| row.topics[0].partitions[0].end == end && row.topics[0].lag() == (0, 0))
                .await;
            source.offsets.borrow_mut().push(end);
            source.conduct.set(conduct);
            target.hosts.pass(15 * SECOND).await;
            let says = |row: &MirrorRow| row.problems.concat().contains(problem) && row.topics[0].lag().1 > 14_000;
            described(target, problem, says).await;
            source.conduct.set(Conduct::Honest);
        }
    });
}

#[test]
fn a_link_on_which_the_first_fetch_times_out_makes_progress() {
    with_fake(1, &[0], 0, async |source, target| {
        reaches(target, 1).await;
        source.conduct.set(Conduct::Slow);
        source.offsets.borrow_mut().extend(1..30);
        target.hosts.pass(30 * SECOND).await;
        reaches(target, 30).await;
    });
}

#[test]
fn the_only_partition_with_a_backlog_gets_the_throttle() {
    const BATCH: usize = 40_000;
    with_two(1, &[], async |source, target| {
        source.create("zz-idle", 6, &[]).await;
        described(target, "both topics", |row| row.topics.len() == 2).await;
        let request = AlterMirrorRequest { throttle: 2 * BATCH as i64, ..AlterMirrorRequest::default() };
        target.until("set the throttle", async |world| try_alter(world, Action::Alter, &request).await).await;
        let (leader, began) = (source.leader().await, target.world.client.now());
        for number in 0..30 {
            let batch = records::encode(0, RecordId { producer: 9, number }, &[BATCH], false, 1, Codec::None, None);
            produce(&source.world, leader, ALL, batch).await.expect("no broker has failed");
        }
        reaches(target, 33).await;
        // With one seventh of the throttle, it would take 105 s.
        let took = target.world.client.now().since(began);
        assert!((13 * SECOND..30 * SECOND).contains(&took), "{took:?} of virtual time");
    });
}

#[test]
fn a_promotion_whose_client_has_gone_does_not_take_place() {
    with_fake(1, &[0, 1], 0, async |source, target| {
        reaches(target, 2).await;
        source.offsets.borrow_mut().push(2);
        source.conduct.set(Conduct::InTransaction);
        let (action, world) = (Action::Promote as i8, Rc::clone(&target.world));
        let request = AlterMirrorRequest { action, name: NAME.to_owned(), timeout_ms: 60_000, ..Default::default() };
        let connection = Connection::open(&world, "operator").await.expect("no broker has failed");
        select(pin!(connection.call(0, &request, 60 * SECOND)), pin!(target.hosts.pass(3 * SECOND))).await;
        drop(connection);
        source.conduct.set(Conduct::Honest);
        target.hosts.pass(5 * SECOND).await;
        reaches(target, 3).await;
    });
}
