//! Brokers that are decommissioned stay out, and moves and maintenance leave the cluster what it needs.

use super::*;
use crate::report;
use BalanceCommand::{CancelDecommission, Decommission, DecommissionUnknown, FinishDecommission, Maintenance};
use coreline_cluster::controller::commands::Reassignment;
use coreline_cluster::controller::voters::Voter;

fn set_voters(cluster: &mut Cluster, nodes: &[i32]) {
    let voter = |node: &i32| {
        let (id, host) = (u64::from(node.unsigned_abs()), String::new());
        Voter { id, node: BrokerId(*node), directory: Default::default(), host, port: 1 }
    };
    cluster.image.apply(&MetadataRecord::VotersChanged { voters: nodes.iter().map(voter).collect() });
}

fn refusal(cluster: &Cluster, command: BalanceCommand) -> String {
    cluster.clone().command(command).expect_err("refused")
}

fn may_register(cluster: &Cluster, broker: i32) -> bool {
    cluster.clone().register(broker) == Outcome::Broker(Ok(()))
}

#[test]
fn a_decommissioning_survives_restarts_until_an_operator_ends_it() {
    let (mut cluster, leaving) = (Cluster::filled("aaaa"), BrokerId(4));
    cluster.command(Decommission(leaving)).expect("3 remain");
    cluster.register(4);
    cluster.set_active(4, true);
    cluster.catch_up();
    cluster.reach(&goal(None));
    cluster.command(FinishDecommission(leaving)).expect("it is empty");
    let refused = format!("{:?}", cluster.register(4));
    assert!(refused.contains("run `coreline broker recommission 4`"), "{refused}");
    let heartbeat = Command::Heartbeat { id: leaving, epoch: 1, serves: true, disk: DiskState::HasRoom };
    assert_eq!(cluster.run(&heartbeat), Outcome::Broker(Ok(())), "its process goes on");
    cluster.command(CancelDecommission(leaving)).expect("accepted");
    assert!(may_register(&cluster, 4));
    cluster.command(Decommission(leaving)).expect("accepted");
    assert!(!may_register(&cluster, 4), "it had not joined yet");
    cluster.command(CancelDecommission(leaving)).expect("accepted");
    cluster.register(4);
    assert_eq!(cluster.image.balancing.mode(leaving), None);
}

#[test]
fn an_id_that_has_never_registered_is_decommissioned_only_on_request() {
    let (mut cluster, unknown) = (Cluster::filled("aaa"), BrokerId(4));
    assert!(refusal(&cluster, Decommission(unknown)).contains("is not registered"));
    assert!(refusal(&cluster, DecommissionUnknown(BrokerId(-1))).contains("is not registered"));
    cluster.command(DecommissionUnknown(unknown)).expect("it has nothing");
    let listed = |cluster: &Cluster| report(&cluster.image, &cluster.loads(), Plan::default(), false).brokers.len();
    assert_eq!(listed(&cluster), 4, "the command waits until it has left the list");
    cluster.command(FinishDecommission(unknown)).expect("it is empty");
    assert_eq!((listed(&cluster), may_register(&cluster, 4)), (3, false));
}

#[test]
fn maintenance_never_stops_the_quorum() {
    let (mut cluster, on) = (Cluster::new("aaaa"), |broker| Maintenance(BrokerId(broker), true));
    set_voters(&mut cluster, &[1, 2, 3]);
    let mut rebooting = cluster.clone();
    rebooting.command(on(2)).expect("2 of 3 are left");
    assert!(refusal(&rebooting, on(1)).contains("only 1 of 3 controllers"));
    assert!(refusal(&rebooting, Decommission(BrokerId(3))).contains("no majority without those in maintenance"));
    cluster.command(Decommission(BrokerId(3))).expect("2 voters remain");
    assert!(refusal(&cluster, on(2)).contains("only 1 of 2 controllers"), "broker 3 is about to lose its vote");
    set_voters(&mut cluster, &[1, 2]);
    assert!(refusal(&cluster, on(2)).contains("`coreline quorum add`"));
    cluster.command(on(4)).expect("it has no vote");
}

#[test]
fn maintenance_leaves_the_promised_racks() {
    let mut cluster = Cluster::filled("aab");
    cluster.configure("min.insync.racks", "2");
    assert!(refusal(&cluster, Maintenance(BrokerId(3), true)).contains("but min.insync.racks is 2"));
    cluster.command(Maintenance(BrokerId(1), true)).expect("2 and 3 are left");
}

#[test]
fn a_move_waits_for_a_replica_that_stays_only_if_writes_need_it_and_says_so() {
    let needed = "broker 3, which is fenced, because min.insync";
    for (setting, expected) in [
        (("min.insync.replicas", "2"), None),
        (("min.insync.replicas", "3"), Some(format!("{needed}.replicas is 3"))),
        (("min.insync.racks", "2"), Some(format!("{needed}.racks is 2"))),
    ] {
        let mut cluster = Cluster::filled("aab");
        cluster.add_brokers("a");
        cluster.configure(setting.0, setting.1);
        cluster.set_active(3, false);
        cluster.command(Decommission(BrokerId(2))).expect("3 remain");
        let state = |cluster: &Cluster| report(&cluster.image, &cluster.loads(), cluster.plan(&goal(None)), false);
        assert_eq!(cluster.start(cluster.plan(&goal(None)).moves), 12);
        let copying = state(&cluster);
        assert_eq!((copying.waits.0, copying.obstacles), (vec!["broker 4 to catch up".to_owned(); 12], vec![]));
        cluster.catch_up();
        let copied = state(&cluster);
        assert_eq!(copied.waits.0.first(), expected.as_ref());
        let summary = expected.map(|wait| format!("the moves of t0-0 and 11 more wait for {wait}"));
        assert_eq!(copied.obstacles, Vec::from_iter(summary));
        cluster.set_active(3, true);
        cluster.catch_up();
        assert_eq!(cluster.image.replica_count(BrokerId(2)), 0);
    }
}

#[test]
fn a_reassignment_keeps_the_promised_racks() {
    let mut cluster = Cluster::filled("aab");
    cluster.add_brokers("a");
    let reassign = |cluster: &mut Cluster, replicas| {
        let reassignments = vec![Reassignment { topic: "t0".to_owned(), partition: 0, replicas }];
        let outcome =
            cluster.run(&Command::AlterReassignments { reassignments, factor_may_change: false, unclean: false });
        outcome == Outcome::Partitions(vec![Ok(())])
    };
    let mut promised = cluster.clone();
    promised.configure("min.insync.racks", "2");
    assert!(!reassign(&mut promised, Some(vec![1, 2, 4])));
    assert!(reassign(&mut cluster, Some(vec![1, 2, 4])));
    cluster.configure("min.insync.racks", "2");
    cluster.catch_up();
    let state = report(&cluster.image, &cluster.loads(), cluster.plan(&goal(None)), false);
    assert_eq!(state.waits.0, ["an in-sync replica in another rack, which min.insync.racks requires"]);
    assert!(reassign(&mut cluster, None));
}
