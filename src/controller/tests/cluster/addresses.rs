//! Controllers that others cannot reach, or not where their settings say.

use super::*;

/// Files are corrected, and nodes restarted, one after the other.
#[test]
fn a_controller_leads_at_an_address_that_no_other_node_has_in_its_file() {
    let mut cluster = Cluster::new(1, 3, 1, 0);
    let moved = (cluster.agreed() + 1) % 3;
    cluster.crash(moved, CrashKind::Kill);
    let mut config = BrokerConfig::clone(&cluster.machines[moved].config);
    let (node, quorum) = (config.node_id, &mut config.quorum);
    quorum.listener.iter_mut().for_each(|listener| listener.address.port += 10);
    quorum.voters.iter_mut().filter(|named| named.node == node).for_each(|named| named.address.port += 10);
    cluster.machines[moved].config = Arc::new(config);
    cluster.restart(moved);
    let leader = cluster.agreed();
    let (controller, successor) = (cluster.controller(leader), cluster.controller(moved).node.id);
    on_node(&cluster.world, &cluster.machines[leader].node, async move |_| {
        controller.node.step(Input::HandOver(successor));
    });
    cluster.until("the controller that has moved leads", 10, || cluster.leads(moved));
    for through in 0..4 {
        cluster.create(through, &format!("t-{through}"));
    }
    // The session of a broker whose heartbeats get lost ends after nine seconds.
    cluster.world.run_for(Duration::from_secs(12));
    let image = cluster.image(moved).expect("it runs");
    assert!(image.brokers.len() == 4 && image.brokers.values().all(|broker| !broker.fenced), "{:?}", image.brokers);
}

/// Somebody has made it a broker only, and has not taken its vote away yet. While nothing changes, no new entry tells
/// it who leads.
#[test]
fn a_voter_that_nobody_can_reach_serves_clients() {
    let mut cluster = Cluster::new(1, 3, 0, 0);
    let at = (cluster.agreed() + 1) % 3;
    cluster.crash(at, CrashKind::Kill);
    let mut config = BrokerConfig::clone(&cluster.machines[at].config);
    (config.quorum.is_controller, config.quorum.listener) = (false, None);
    cluster.machines[at].config = Arc::new(config);
    cluster.restart(at);
    let is_served = |image: Arc<ClusterImage>| image.brokers.values().all(|broker| !broker.fenced);
    cluster.until("all brokers serve", 30, || cluster.image(at).is_some_and(is_served));
    let leader = cluster.agreed();
    let index = || cluster.image(leader).map(|image| image.index);
    let before = index();
    cluster.world.run_for(Duration::from_secs(30));
    assert_eq!(index(), before, "the broker was fenced, and came back");
    let unreached: Vec<usize> = (0..3).filter(|at| cluster.controller(*at).status().is_unreached).collect();
    assert_eq!(unreached, [at]);
}
