//! Tests of `coreline.leader.racks`: each way in which a leader is chosen follows the same order.

use super::*;
use crate::controller::preferred_leader_return::LeaderReturn;
use coreline_config::racks::LEADER_RACKS;

const INTERVAL: Duration = Duration::from_secs(300);

/// Returns a partition on broker 1 in rack c, 2 in d, 3 in b, and 4 and 5 in a. Broker 1 leads.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(5, &[&[1, 2, 3, 4, 5]], ElectionSettings::default());
    let racks = cluster.image.brokers.values_mut().zip(["c", "d", "b", "a", "a"]);
    racks.for_each(|(broker, rack)| broker.rack = Some(rack.to_owned()));
    cluster
}

fn preferring(racks: &str) -> Cluster {
    let mut cluster = cluster();
    cluster.set(ResourceRef::Broker(None), LEADER_RACKS, racks);
    cluster
}

/// Lets the controller look for better leaders, and returns the leader afterwards.
fn leader_at(cluster: &mut Cluster, returns: &mut LeaderReturn, seconds: u64) -> i32 {
    if !returns.next(&cluster.image, &|id| cluster.disk_of(id), false, Duration::from_secs(seconds)).is_empty() {
        assert_eq!(cluster.elect(Election::Preferred), Ok(()));
    }
    cluster.partition().leader.0
}

#[test]
fn leadership_returns_without_the_interval_once_a_full_disk_has_space() {
    let mut cluster = cluster();
    let mut returns = LeaderReturn::new(Some(Duration::from_secs(300)), Duration::ZERO);
    assert_eq!(cluster.elect(Election::InPlaceOf(BrokerId(1))), Ok(()));
    for (disk, count) in
        [(DiskState::HasRoom, 0), (DiskState::Full, 0), (DiskState::InDoubt, 0), (DiskState::HasRoom, 1)]
    {
        assert_eq!(returns.next(&cluster.image, &|_| disk, false, Duration::from_secs(1)).len(), count, "{disk:?}");
    }
}

#[test]
fn failover_follows_the_racks_and_goes_beyond_them() {
    let mut cluster = preferring("a,b");
    for (failed, next) in [(1, 4), (4, 5), (5, 3), (3, 2)] {
        cluster.fence(&[failed]);
        assert_eq!(cluster.partition().leader.0, next, "after {failed}");
    }
}

#[test]
fn a_leader_that_is_slow_full_or_replaced_hands_over_to_the_best_rack() {
    let mut slow = preferring("b");
    slow.standings.insert(1, Standing::Slow);
    slow.run(&Command::DemoteBrokers);
    let (mut full, mut replaced) = (preferring("b"), preferring("b"));
    full.disk_states.insert(1, DiskState::Full);
    assert_eq!([full.elect(Election::WithRoom), replaced.elect(Election::InPlaceOf(BrokerId(1)))], [Ok(()), Ok(())]);
    assert_eq!([slow, full, replaced].map(|cluster| cluster.partition().leader.0), [3; 3]);
}

#[test]
fn a_leader_that_a_move_takes_away_is_followed_by_one_in_the_best_rack() {
    let mut cluster = preferring("a,b");
    assert_eq!(cluster.reassign(Some(&[2, 3, 5])), Ok(()));
    assert_eq!(cluster.state(), "5 | 2 3 5 | ", "complete at once");
    assert_eq!(cluster.reassign(Some(&[1, 2, 3])), Ok(()));
    cluster.alter_isr(&ids(&[1, 2, 3, 5]));
    assert_eq!(cluster.state(), "3 | 1 2 3 | ", "complete when broker 1 is in sync");

    assert_eq!(cluster.reassign(Some(&[1, 2, 3, 4, 5])), Ok(()));
    cluster.alter_isr(&ids(&[1, 2, 3, 4]));
    assert_eq!(cluster.elect(Election::InPlaceOf(BrokerId(3))), Ok(()));
    assert_eq!(cluster.partition().leader.0, 4);
    assert_eq!(cluster.reassign(None), Ok(()));
    assert_eq!(cluster.state(), "3 | 1 2 3 | ", "cancelled");
}

#[test]
fn existing_partitions_follow_the_setting_at_once_also_without_automatic_returns() {
    for interval in [Some(INTERVAL), None] {
        let (mut cluster, mut returns) = (cluster(), LeaderReturn::new(interval, Duration::ZERO));
        assert_eq!(leader_at(&mut cluster, &mut returns, 1), 1);
        cluster.set(ResourceRef::Broker(None), LEADER_RACKS, "b");
        assert_eq!(leader_at(&mut cluster, &mut returns, 2), 3);
        for (racks, leader) in [("nowhere, a", 4), ("b", 3)] {
            cluster.set(ResourceRef::Topic("t".into()), LEADER_RACKS, racks);
            assert_eq!(leader_at(&mut cluster, &mut returns, 3), leader);
        }
        assert_eq!(cluster.elect(Election::Preferred), Err(ErrorCode::ElectionNotNeeded));
        cluster.set(ResourceRef::Topic("t".into()), LEADER_RACKS, "");
        assert_eq!(leader_at(&mut cluster, &mut returns, 301), if interval.is_some() { 1 } else { 3 });
    }
}

#[test]
fn leadership_climbs_as_the_racks_return() {
    let (mut cluster, mut returns) = (preferring("a,b"), LeaderReturn::new(Some(INTERVAL * 100), Duration::ZERO));
    cluster.fence(&[3, 4, 5]);
    let mut isr = vec![1, 2];
    for (hours, (back, before)) in (1..).zip([(3, 1), (5, 3), (4, 5)]) {
        cluster.serve(back, true);
        assert_eq!(leader_at(&mut cluster, &mut returns, hours * 3600), before, "it is not in sync yet");
        isr.push(back);
        cluster.alter_isr(&ids(&isr));
        assert_eq!(leader_at(&mut cluster, &mut returns, hours * 3600 + 10), back);
    }
}

proptest! {
    /// Whatever the racks and the disks are, the mechanisms that move working leaders come to rest together.
    #[test]
    fn no_leadership_goes_back_and_forth(
        racks in prop::sample::subsequence(vec!["a", "b", "c", "x"], 0..4).prop_shuffle(),
        disks in prop::collection::vec(prop::sample::select(vec![DiskState::HasRoom, DiskState::InDoubt, DiskState::Full]), 5),
    ) {
        let mut cluster = preferring(&racks.join(","));
        cluster.disk_states = (1..).zip(disks).collect();
        let mut leaders = vec![cluster.partition().leader];
        loop {
            let (image, disk_of) = (&cluster.image, |id| cluster.disk_of(id));
            let election = match (without_room(image, &disk_of, 1).len(), displaced(image, &disk_of, 1).len()) {
                (0, 0) => break,
                (0, _) => Election::Preferred,
                _ => Election::WithRoom,
            };
            prop_assert_eq!(cluster.elect(election), Ok(()));
            prop_assert!(!leaders.contains(&cluster.partition().leader), "{:?}", leaders);
            leaders.push(cluster.partition().leader);
        }
    }
}
