//! Tests of demotions, on the cluster of `elect_leaders_tests.rs`.

use super::*;
use Standing::{OnProbation, Slow, Stalled};

fn cluster(replicas: &[i32], min_in_sync: usize, standings: &[(i32, Standing)]) -> Cluster {
    let mut cluster = Cluster::new(4, &[replicas], ElectionSettings { min_in_sync, ..ElectionSettings::default() });
    cluster.standings = standings.iter().copied().collect();
    cluster
}

/// The replicas, `min.insync.replicas`, the brokers that are not healthy, and the partition after the demotion.
type Demotion = (&'static [i32], usize, &'static [(i32, Standing)], &'static str);

#[test]
fn a_demotion_leaves_a_leader_and_enough_replicas_in_sync() {
    let cases: [Demotion; 11] = [
        (&[1, 2, 3], 2, &[(1, OnProbation)], "1 | 1 2 3 | "),
        (&[1, 2, 3], 2, &[(1, Slow)], "2 | 1 2 3 | "),
        (&[1, 2, 3], 2, &[(1, Slow), (2, OnProbation)], "3 | 1 2 3 | "),
        (&[1, 2, 3], 2, &[(1, Stalled)], "2 | 2 3 | "),
        (&[1, 2, 3], 2, &[(3, Stalled)], "1 | 1 2 | "),
        (&[1, 2, 3], 3, &[(1, Stalled)], "2 | 1 2 3 | "),
        (&[1, 2], 1, &[(1, Stalled)], "2 | 1 2 | "),
        (&[1], 1, &[(1, Stalled)], "1 | 1 | "),
        (&[1, 2, 3], 1, &[(1, Stalled), (2, Stalled)], "3 | 1 2 3 | "),
        (&[1, 2, 3], 1, &[(1, Stalled), (2, Slow), (3, Stalled)], "1 | 1 2 3 | "),
        (&[1, 2, 3, 4], 2, &[(1, Stalled), (2, Stalled)], "3 | 3 4 | "),
    ];
    for (replicas, min_in_sync, standings, expected) in cases {
        let mut cluster = cluster(replicas, min_in_sync, standings);
        cluster.run(&Command::DemoteBrokers);
        assert_eq!(cluster.state(), expected, "{replicas:?}, at least {min_in_sync}, {standings:?}");
        assert_eq!(cluster.records_of(&Command::DemoteBrokers).0, [], "once is enough");
    }
}

#[test]
fn a_stalled_broker_joins_only_an_isr_that_needs_it() {
    let mut cluster = cluster(&[1, 2, 3, 4], 1, &[(3, Stalled), (4, Slow)]);
    cluster.alter_isr(&ids(&[1, 2]));
    assert_eq!(cluster.alter(cluster.change(&ids(&[1, 2, 3]))), Err(ErrorCode::ReplicaNotAvailable));
    cluster.alter_isr(&ids(&[1, 2, 3, 4]));
    assert_eq!(cluster.state(), "1 | 1 2 4 | ", "a replica that is only slow does not wait for it");
    cluster.alter_isr(&ids(&[1, 3]));
    assert_eq!(cluster.state(), "1 | 1 3 | ");
}

#[test]
fn a_stalled_replica_that_is_in_sync_leads_last() {
    let mut cluster = cluster(&[1, 2, 3], 2, &[(2, Stalled)]);
    cluster.fence(&[1]);
    assert_eq!(cluster.state(), "3 | 2 3 | ");
}
