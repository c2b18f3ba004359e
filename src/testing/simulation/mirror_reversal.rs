//! Reversals of a mirror between two clusters.

use crate::client::Connection;
use crate::groups::text;
use crate::mirror::{SECOND, alter, check_same, described, range, reaches, try_alter, upgrade, with_two};
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, RecordId};
use crate::short_replicas::set_aside;
use crate::small_cluster::{Cluster, TOPIC, lost};
use crate::world::World;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, flag};
use coreline_io::sim::run_seeds;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName};
use std::rc::Rc;
use std::time::Duration;

pub(crate) async fn coordinator(world: &World, group: &str) -> Result<Connection, String> {
    let request = FindCoordinatorRequest::default().with_key(text(group));
    let connection = Connection::open(world, "consumer").await.map_err(lost)?;
    let found = connection.call(3, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if found.error_code != 0 {
        return Err(format!("{found:?}"));
    }
    Connection::open_to(world, "consumer", world.server_with_id(found.node_id.0, None)).await.map_err(lost)
}

pub(crate) async fn commit(cluster: &mut Cluster, group: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic]);
    let attempt = async |world: &World| {
        let response = coordinator(world, group).await?.call(8, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        if response.topics[0].partitions[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
    };
    cluster.until("commit an offset", attempt).await;
}

/// -1 stands for no offset.
pub(crate) async fn has_offset(cluster: &mut Cluster, group: &str, offset: i64) {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
    let attempt = async |world: &World| {
        let response = coordinator(world, group).await?.call(7, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        let found = response.topics.first().map_or(-1, |topic| topic.partitions[0].committed_offset);
        if (response.error_code, found) == (0, offset) { Ok(()) } else { Err(format!("{response:?}")) }
    };
    cluster.until(&format!("group {group} has offset {offset}"), attempt).await;
}

fn from(source: &Cluster) -> AlterMirrorRequest {
    let source = source.world.servers[0].address().to_string();
    AlterMirrorRequest { source, pattern: ".*".to_owned(), ..AlterMirrorRequest::default() }
}

async fn reverse(cluster: &mut Cluster, source: &Cluster) -> String {
    upgrade(cluster).await;
    let request = from(source);
    cluster
        .until("reverse the mirror", async |world| try_alter(world, Action::Reverse, &request).await)
        .await
        .join("\n")
}

/// Promotes the mirror while its source is out of reach, as far as the mirror knows.
async fn fail_over(old: &mut Cluster, new: &mut Cluster) {
    reaches(new, old.end()).await;
    new.continue_from(old);
    alter(new, Action::Promote, flag::FORCE).await;
}

/// Begins a reversal, and causes faults at some of its steps.
async fn disturb_reversal(cluster: &mut Cluster, source: &Cluster) {
    upgrade(cluster).await;
    let (world, request, rng) = (Rc::clone(&cluster.world), from(source), cluster.rng.fork());
    let leader = cluster.leader().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let absent = rng.one_in(3).then(|| others[rng.index(2)]);
    cluster.kill(absent.as_slice());
    drop(cluster.world.handle.spawn("reversal", async move { try_alter(&world, Action::Reverse, &request).await }));
    // Either soon, or right after the leader has made its copy.
    let (copies, waits_for_copy) = (set_aside(cluster, leader).len(), !rng.one_in(3));
    for _ in (0..1000).filter(|_| waits_for_copy) {
        if set_aside(cluster, leader).len() > copies {
            break;
        }
        cluster.hosts.pass(Duration::from_millis(2)).await;
    }
    cluster.hosts.pass(Duration::from_micros(rng.below(150_000))).await;
    let (machine, down) = (cluster.machine(leader).clone(), Duration::from_millis(rng.below(12_000)));
    match rng.index(4) {
        0 => cluster.hosts.all[leader].crash_for(rng.one_in(2), down),
        1 => cluster.hosts.all.iter_mut().filter(|host| host.is_running()).for_each(|host| host.crash_for(true, down)),
        2 => machine.pause(),
        _ => (0..cluster.hosts.all.len()).filter(|other| *other != leader).for_each(|other| cluster.cut(leader, other)),
    }
    cluster.hosts.pass(down).await;
    machine.resume();
    (0..cluster.hosts.all.len()).filter(|other| *other != leader).for_each(|other| cluster.heal(leader, other));
    cluster.start(absent.as_slice());
    cluster.hosts.wait_until_ready().await;
}

/// Moves the applications from `old` to its mirror, and makes `old` the mirror.
async fn change_sides(old: &mut Cluster, new: &mut Cluster, is_forced: bool) {
    let common_end = old.end();
    commit(old, "moves", 1).await;
    has_offset(new, "moves", 1).await;
    if is_forced {
        fail_over(old, new).await;
        old.write(4).await;
        commit(old, "moves", old.end()).await;
    } else {
        alter(new, Action::Promote, 0).await;
        new.continue_from(old);
    }
    // The new source never learns of this group.
    let stays = format!("stays-{common_end}");
    commit(old, &stays, old.end()).await;
    let leader = old.leader().await;
    let (before, records) = (old.check(leader).await, old.records(leader).await);
    // Other records than the surplus, at the same offsets.
    new.skip_numbers(100);
    new.write(2 + 4 * new.rng.below(2) as u32).await;

    disturb_reversal(old, new).await;
    let report = reverse(old, new).await;
    reaches(old, new.end()).await;
    check_same(new, old).await;
    let after = old.check(leader).await;
    assert!(before.range(..common_end).eq(after.range(..common_end)), "the common records were copied again");
    let expected =
        format!("offsets {common_end} to {} were never mirrored, and are set aside on broker ", common_end + 3);
    assert_eq!(report.contains(&expected), is_forced, "{report}");
    if let Some((_, rest)) = report.split_once(&expected) {
        let broker = old.world.server_with_id(rest[..1].parse().expect("a broker id"), None);
        let kept = set_aside(old, broker);
        assert!(records[common_end as usize..].iter().all(|record| kept.contains(record)), "{kept:?}");
    }
    has_offset(old, "moves", 1).await;
    commit(new, "moves", new.end()).await;
    has_offset(old, "moves", new.end()).await;
    has_offset(old, &stays, common_end).await;
    described(new, "no alert", |row| row.topics[0].state == "reversed" && row.topics[0].note.is_none()).await;
}

#[test]
fn a_mirror_is_reversed_again_and_again_despite_faults() {
    run_seeds(3, |seed| {
        with_two(seed, &[], async |first, second| {
            change_sides(first, second, true).await;
            change_sides(second, first, seed % 2 == 0).await;
            alter(second, Action::Promote, 0).await;
            second.write(1).await;
            second.check_all().await;
        });
    });
}

#[test]
fn a_promotion_is_reversed_only_once_and_only_by_its_source() {
    with_two(1, &[], async |old, new| {
        upgrade(old).await;
        let refusal = async |cluster: &Cluster, source: &Cluster| {
            try_alter(&cluster.world, Action::Reverse, &from(source)).await.expect_err("it must be refused")
        };
        assert!(refusal(old, new).await.contains("the source has not promoted it"));
        fail_over(old, new).await;
        assert!(refusal(new, old).await.contains("Send the command to the former source"));
        assert_eq!(reverse(old, new).await, "Reversed topics: 1");
        alter(old, Action::Promote, flag::FORCE).await;
        old.write(2).await;
        assert!(refusal(old, new).await.contains("has been promoted here since"));
        old.check_all().await;
    });
}

#[test]
fn a_replica_that_missed_the_reversal_drops_its_surplus_and_does_not_lead_with_it() {
    with_two(1, &[("min.insync.replicas", "3")], async |old, new| {
        fail_over(old, new).await;
        old.write(3).await;
        new.skip_numbers(100);
        new.write(5).await;
        // The follower leaves the ISR as an eligible replica, and its checkpoint has the surplus as committed.
        old.hosts.pass(6 * SECOND).await;
        let leader = old.leader().await;
        let (absent, other) = ((leader + 1) % 3, (leader + 2) % 3);
        old.kill(&[absent]);
        old.partition("a smaller ISR", |partition| partition.in_sync.len() == 2).await;
        reverse(old, new).await;
        old.kill(&[leader, other]);
        old.start(&[absent]);
        old.hosts.pass(30 * SECOND).await;
        old.partition("no leader", |partition| partition.leader.is_none()).await;
        old.start(&[leader, other]);
        reaches(old, new.end()).await;
        check_same(new, old).await;
        assert!((0..3).all(|broker| set_aside(old, broker).len() == 3));
    });
}

#[test]
fn a_record_that_the_surplus_has_compacted_away_comes_back() {
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0.01")];
    with_two(1, &settings, async |old, new| {
        let record = old.write_such(|id| !records::is_tombstone(id)).await;
        fail_over(old, new).await;
        for broker in 0..3 {
            old.compact_away(record, broker, u32::MAX).await;
        }
        let last = old.write_such(|_| true).await;
        let report = reverse(old, new).await;
        assert!(report.contains("the partition is compacted"), "{report}");
        reaches(old, new.end()).await;
        old.continue_from(new);
        old.all_in_sync().await;
        for broker in 0..3 {
            let (has, kept): (Vec<RecordId>, _) = (old.records(broker).await, set_aside(old, broker));
            assert!(has.contains(&record) && !has.contains(&last) && kept.contains(&last), "{has:?}, {kept:?}");
        }
    });
}

#[test]
fn a_log_that_begins_after_the_common_end_is_copied_again() {
    with_two(1, &[], async |old, new| {
        fail_over(old, new).await;
        old.write(2).await;
        old.delete_records().await;
        old.write(2).await;
        new.skip_numbers(100);
        new.write(1).await;
        let report = reverse(old, new).await;
        assert!(report.contains("offsets 5 to 6 were never mirrored"), "{report}");
        reaches(old, 4).await;
        check_same(new, old).await;
        assert_eq!(range(old).await, (0, 4));
    });
}
