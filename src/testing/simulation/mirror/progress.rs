//! Mirrors that are held up or slow: they say so, or they make progress.

use super::{
    NAME, SECOND, create, described, reaches, source_cluster, stage, stage_of, start, try_alter, with_fake, with_two,
};
use crate::client::Connection;
use crate::features;
use crate::groups::text;
use crate::mirror_source::{Conduct, FakeSource, NEW, OLDEST, VALUE_BYTES};
use crate::records::{self, Codec, RecordId};
use crate::replicas::{self, CONSUMER};
use crate::small_cluster::{ALL, TOPIC, lost, produce, scenario};
use crate::world::World;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, MirrorRow, flag};
use futures_util::future::select;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{ApiKey, IncrementalAlterConfigsRequest};
use std::pin::pin;
use std::rc::Rc;

#[test]
fn the_lag_grows_and_has_a_reason_behind_a_transaction_a_quota_and_an_error_that_repeats() {
    with_fake(1, &[0], 0, async |source, target| {
        let obstacles = [
            (Conduct::InTransaction, "t-0 does not advance: a transaction is open at the source from offset 1 on"),
            (Conduct::Throttling, "t-0 does not advance: the source throttles the mirror"),
            (Conduct::RefusesZstd, "UNSUPPORTED_COMPRESSION_TYPE; zstd needs Fetch version 10"),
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

#[test]
fn a_tiered_partition_without_local_records_continues_after_a_restart() {
    const EARLIEST_LOCAL: i64 = -4;
    let mut scenario = features::with_object_store(scenario());
    scenario.features.backups = false;
    let (sim, mut target) = stage_of(1, scenario);
    let source = FakeSource::start(&sim.node("source"), sim.rng());
    source.offsets.replace(vec![0, 1, 2]);
    sim.block_on(async {
        start(&mut target).await;
        create(&mut target, source.address.to_string(), flag::NO_GROUPS | flag::NO_ACLS | flag::NO_QUOTAS, 0).await;
        reaches(&mut target, 3).await;
        let settings = [("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("segment.ms", "100")]
            .map(|(key, value)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value))));
        let topic = AlterConfigsResource::default().with_resource_type(2).with_resource_name(text(TOPIC));
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![topic.with_configs(settings.into())]);
        let (partition, leader) = (target.all_in_sync().await, target.leader().await);
        let is_tiered = async |world: &World| {
            let connection = Connection::open_to(world, "operator", leader).await.map_err(lost)?;
            let altered = connection.call(1, &request, 10 * SECOND).await.map_err(lost)?;
            let local = replicas::offset_for(CONSUMER, &connection, &partition, EARLIEST_LOCAL).await.map_err(lost)?;
            if local == Ok(3) { Ok(()) } else { Err(format!("{altered:?}, {local:?}")) }
        };
        target.until("all records are only in the object store", is_tiered).await;
        target.hosts.restart_all(Some(true)).await;
        source.offsets.borrow_mut().push(3);
        reaches(&mut target, 4).await;
    });
}

#[test]
fn a_login_at_a_distant_source_may_take_several_seconds() {
    let (sim, mut target) = stage(1);
    let mut source = source_cluster(&sim, &target.world, true);
    sim.block_on(async {
        start(&mut source).await;
        start(&mut target).await;
        for (there, here) in (0..3).flat_map(|there| (0..3).map(move |here| (there, here))) {
            target.world.handle.slow_down(source.machine(there), target.machine(here), SECOND / 2);
        }
        let request = AlterMirrorRequest {
            source: source.world.servers[0].address().to_string(),
            security: super::login(),
            pattern: ".*".to_owned(),
            flags: flag::NO_ACLS | flag::NO_QUOTAS,
            ..AlterMirrorRequest::default()
        };
        let plan = try_alter(&target.world, Action::Plan, &request).await.expect("it logs in").concat();
        assert!(plan.contains("brokers: 3"), "{plan}");
    });
}

/// The source panics at a request in a version that it has not offered.
#[test]
fn a_mirror_continues_while_its_source_is_downgraded_and_upgraded() {
    with_fake(1, &[0], 0, async |source, target| {
        reaches(target, 1).await;
        for (offset, versions) in (1..).zip([OLDEST, NEW, OLDEST]) {
            source.versions.set(versions);
            source.offsets.borrow_mut().push(offset);
            reaches(target, offset + 1).await;
            target.hosts.pass(20 * SECOND).await;
        }
        source.versions.set(&[(ApiKey::Fetch, 5), (ApiKey::ListOffsets, 2), (ApiKey::Metadata, 5)]);
        let expected = "supports Fetch in versions 0 to 5, expected one of 6 to 11; a source needs at least";
        described(target, expected, |row| row.problems.concat().contains(expected)).await;
    });
}

#[test]
fn a_topic_without_an_id_that_is_replaced_between_two_fetches_stops() {
    // Each fetch is followed by a pause of several seconds, and none gets an error.
    with_fake(1, &Vec::from_iter(0..1000), VALUE_BYTES as i64 / 2, async |source, target| {
        target.hosts.pass(70 * SECOND).await;
        described(target, "the copy goes on", |row| {
            row.topics[0].state == "copying" && row.topics[0].partitions[0].end > 0
        })
        .await;
        source.filling.set(8);
        target.hosts.pass(70 * SECOND).await;
        let has_stopped =
            |row: &MirrorRow| row.topics[0].note.as_ref().is_some_and(|why| why.contains("has other records"));
        described(target, "the topic has stopped", has_stopped).await;
    });
}
