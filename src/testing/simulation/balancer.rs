//! Clusters with `coreline.cluster.balance=on`: which seeds have it, an operator who gives the balancer random tasks, and tests
//! of what it does by itself.

use crate::broker::Hosts;
use crate::client::{Connection, Lost};
use crate::cluster::{ClusterPlan, node_id};
use crate::disks::{DISK_A, DISK_B, Sickness};
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::partitions;
use crate::scenario::Scenario;
use crate::small_cluster::{Cluster, lost, scenario, with_seeded_cluster};
use crate::topics::ServerNumber;
use crate::world::{World, fail};
use coreline_cluster::controller::PartitionImage;
use coreline_cluster::controller::balancing::Mode;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::balance::{
    Action, AlterBalanceRequest, BrokerRow, DescribeBalanceRequest, DescribeBalanceResponse,
};
use coreline_io::sim::{SimRng, seeds};
use std::rc::Rc;
use std::time::Duration;

pub(crate) const OPERATOR: &str = "operator";
/// One in this many seeds with replicas has the balancer on.
const ONE_IN: u64 = 3;
/// Makes the generator of a seed differ from the one for its other choices.
const OWN: u64 = 0x6261_6c61;

/// Returns the settings with which the balancer acts within the seconds that faults last.
pub(crate) fn settings() -> [(&'static str, String); 3] {
    let all = [
        ("coreline.cluster.balance", "on"),
        ("coreline.cluster.balance.interval.ms", "300"),
        ("coreline.cluster.balance.repair.ms", "1500"),
    ];
    all.map(|(key, value)| (key, value.to_owned()))
}

/// Switches the balancer on in some seeds with replicas, or in all if that is `wanted`.
pub(crate) fn choose(seed: u64, mut scenario: Scenario, wanted: bool) -> Scenario {
    if let Some(plan) = scenario.cluster.as_mut().filter(|plan| plan.replication.is_some())
        && (wanted || SimRng::new(seed ^ OWN).one_in(ONE_IN))
    {
        plan.has_balancer = true;
    }
    scenario
}

async fn alter(connection: &Connection, action: Action, server: ServerNumber) -> Result<Option<ErrorCode>, Lost> {
    let request = AlterBalanceRequest { action: action as i8, broker: node_id(server), validate_only: false };
    Ok(ErrorCode::from_code(connection.call(0, &request, REQUEST_TIMEOUT).await?.error_code))
}

/// Returns true for a success or a refusal.
const fn is_final(code: Option<ErrorCode>) -> bool {
    use ErrorCode as E;
    matches!(code, Some(E::None | E::InvalidRequest | E::BrokerIdNotRegistered | E::UnsupportedVersion))
}

/// Returns true if a scenario has the balancer on.
pub(crate) fn is_on(world: &World) -> bool {
    world.scenario.cluster.as_ref().is_some_and(|plan| plan.has_balancer)
}

/// Gives the balancer random tasks until the last fault.
pub(crate) async fn operates(world: Rc<World>) {
    use Action::*;
    let (rng, plan) = (world.rng(), world.scenario.cluster.clone().expect("the balancer needs a cluster"));
    while !world.finishing.get() {
        world.doing(OPERATOR, "waiting");
        world.client.sleep(Duration::from_millis(rng.below(400))).await;
        let Ok(connection) = Connection::open(&world, OPERATOR).await else { continue };
        // The faults wait for all servers, and a decommissioned one cannot start.
        let is_retired = |server: &ServerNumber| {
            world.metadata.image().balancing.mode(BrokerId(node_id(*server))) == Some(Mode::Retired)
        };
        let retired = world.brokers().into_iter().find(is_retired).filter(|_| rng.one_in(2));
        let server = retired.unwrap_or_else(|| world.any_broker());
        // The faults count on the voters that the cluster has begun with.
        let leave = if plan.servers[server].role.is_controller() { Balance } else { Decommission };
        let actions =
            [Balance, CancelBalance, leave, leave, leave, CancelDecommission, BeginMaintenance, EndMaintenance];
        let action = if retired.is_some() { CancelDecommission } else { actions[rng.index(actions.len())] };
        let Ok(code) = alter(&connection, action, server).await else { continue };
        world.trace(|| format!("{action:?} of broker {}: {code:?}", server + 1));
        use ErrorCode as E;
        let is_passing = matches!(code, Some(E::RequestTimedOut | E::NotController | E::KafkaStorageError));
        if !is_final(code) && !is_passing {
            fail(format!("{connection:?}: {action:?} of broker {}: {code:?}", server + 1));
        }
    }
    // The last checks need all brokers. One that is already decommissioned may join again, and does once it restarts.
    for (server, action) in world.brokers().into_iter().flat_map(|at| [(at, CancelDecommission), (at, EndMaintenance)])
    {
        world.doing(OPERATOR, format!("{action:?} of broker {}", server + 1));
        let attempt = async || alter(&Connection::open(&world, OPERATOR).await?, action, server).await;
        while !attempt().await.is_ok_and(is_final) {
            world.client.sleep(Duration::from_millis(20)).await;
        }
    }
    world.done(OPERATOR);
}

/// Restarts the decommissioned brokers that may join again. Without them, there may be too few for the replicas of a new topic.
pub(crate) async fn restart_returning(world: &World, hosts: &mut Hosts) {
    if !is_on(world) {
        return;
    }
    let is_done = async || world.unfinished().into_iter().find(|task| task.starts_with(OPERATOR)).map_or(Ok(()), Err);
    hosts.until("the operator takes all tasks back", is_done).await;
    for server in world.brokers() {
        if !world.metadata.image().brokers.contains_key(&BrokerId(node_id(server))) {
            hosts.all[server].stop().await;
        }
    }
}

/// Switches the balancer off, if it is on, and waits for its last moves. The operator must have finished.
pub(crate) async fn switch_off(world: &World, hosts: &mut Hosts) {
    if !is_on(world) {
        return;
    }
    hosts.all.iter_mut().for_each(|host| host.set("coreline.cluster.balance", "off"));
    hosts.restart_all(None).await;
    hosts.wait_until_ready().await;
    let rests = async || {
        let state = describe(world).await?;
        let image = world.metadata.image();
        let moves = image.topics().any(|topic| topic.partitions.iter().any(PartitionImage::is_reassigning));
        if state.error_code != 0 || state.is_running || moves { Err(format!("{state:#?}")) } else { Ok(()) }
    };
    hosts.until("the balancer comes to rest", rests).await;
}

async fn describe(world: &World) -> Result<DescribeBalanceResponse, String> {
    let connection = Connection::open(world, OPERATOR).await.map_err(lost)?;
    connection.call(0, &DescribeBalanceRequest::default(), REQUEST_TIMEOUT).await.map_err(lost)
}

/// Starts 5 brokers with 2 cores each, and 31 partitions with 3 replicas.
fn with_five(seed: u64, test: impl AsyncFnOnce(&mut Cluster)) {
    let cluster = Some(ClusterPlan { has_balancer: true, ..ClusterPlan::of_many(&SimRng::new(1), 5, 2) });
    with_seeded_cluster(seed, Scenario { cluster, ..scenario() }, &[], async |cluster| {
        cluster.create("many", 30, &[]).await;
        cluster.write(3).await;
        test(cluster).await;
        cluster.write(1).await;
        cluster.check_all().await;
    });
}

async fn until(
    cluster: &mut Cluster,
    what: &str,
    holds: impl Fn(&DescribeBalanceResponse) -> bool,
) -> DescribeBalanceResponse {
    let ask = async |world: &World| {
        let state = describe(world).await?;
        if holds(&state) { Ok(state) } else { Err(format!("{state:#?}")) }
    };
    cluster.until(what, ask).await
}

async fn ask(cluster: &mut Cluster, action: Action, server: ServerNumber) {
    let ask = async |world: &World| {
        let connection = Connection::open(world, OPERATOR).await.map_err(lost)?;
        let code = alter(&connection, action, server).await.map_err(lost)?;
        if code == Some(ErrorCode::None) { Ok(()) } else { Err(format!("{code:?}")) }
    };
    cluster.until("give the balancer a task", ask).await;
}

fn broker(state: &DescribeBalanceResponse, server: ServerNumber) -> Option<&BrokerRow> {
    state.brokers.iter().find(|broker| broker.id == node_id(server))
}

fn is_even(state: &DescribeBalanceResponse) -> bool {
    let spread = |of: fn(&BrokerRow) -> i64| {
        state.brokers.iter().map(of).max().unwrap_or(0) - state.brokers.iter().map(of).min().unwrap_or(0)
    };
    state.brokers.len() == 5 && spread(|b| b.replicas) <= 1 && spread(|b| b.leaders) <= 2 && !state.is_running
}

#[test]
fn a_lost_broker_is_replaced_and_takes_its_share_when_it_returns() {
    with_five(1, async |cluster| {
        let gone = cluster.all_in_sync().await.replicas[1];
        cluster.kill(&[gone]);
        let state = until(cluster, "the repair", |state| broker(state, gone).is_some_and(|b| b.replicas == 0)).await;
        assert!(
            state.decisions.iter().any(|(_, text)| text.ends_with(&format!("because broker {} is gone", gone + 1)))
        );
        cluster.check_all().await;
        cluster.start(&[gone]);
        let decisions = until(cluster, "the balancing", is_even).await.decisions;
        cluster.hosts.pass(Duration::from_secs(3)).await;
        assert_eq!(until(cluster, "the state", is_even).await.decisions, decisions, "a balanced cluster is left alone");
    });
}

/// Starts brokers with 1 core and 2 disks each, and 8 partitions with 3 replicas.
fn with_small(brokers: usize, test: impl AsyncFnOnce(&mut Cluster)) {
    let cluster = Some(ClusterPlan { has_balancer: true, ..ClusterPlan::of_many(&SimRng::new(1), brokers, 1) });
    with_seeded_cluster(1, Scenario { cluster, log_dirs: &[DISK_A, DISK_B], ..scenario() }, &[], async |cluster| {
        cluster.create("many", 7, &[]).await;
        cluster.write(3).await;
        test(cluster).await;
    });
}

fn fail_a_disk(cluster: &mut Cluster, server: ServerNumber) {
    cluster.hosts.all[server].keeps_offline_disks = true;
    cluster.machine(server).disk_faults(|faults| Sickness::Dead.cause(faults, DISK_B));
}

fn has_decided(state: &DescribeBalanceResponse, end: &str) -> bool {
    state.decisions.iter().any(|(_, text)| text.ends_with(end))
}

/// Waits until all partitions have 3 in-sync replicas and no others, and the last record can be read from them.
async fn is_whole_again(cluster: &mut Cluster) {
    let check = async |world: &World| {
        let connection = Connection::open(world, OPERATOR).await.map_err(lost)?;
        let all = partitions(world, &connection).await.map_err(lost)?;
        let whole = all.iter().filter(|partition| partition.in_sync.len() == 3 && partition.replicas.len() == 3);
        if whole.count() == all.len().max(8) { Ok(()) } else { Err(format!("{all:?}")) }
    };
    cluster.until("3 in-sync replicas of all partitions", check).await;
    cluster.write(1).await;
    cluster.check_all().await;
}

#[test]
fn the_replicas_of_a_dead_disk_are_made_again() {
    with_small(4, async |cluster| {
        fail_a_disk(cluster, 2);
        until(cluster, "the repair", |state| has_decided(state, "because a disk of broker 3 is offline")).await;
        is_whole_again(cluster).await;
    });
}

#[test]
fn a_dead_disk_without_a_spare_broker_is_reported() {
    with_small(3, async |cluster| {
        fail_a_disk(cluster, 2);
        let why = "cannot move off the offline disk of broker 3";
        until(cluster, "the obstacle", |state| state.obstacles.iter().any(|text| text.contains(why))).await;
    });
}

/// The broker that crashes is the one that runs the balancer whenever it is up.
#[test]
fn a_broker_that_keeps_crashing_is_replaced_until_it_has_recovered() {
    with_small(4, async |cluster| {
        for crashes in 0.. {
            let state = until(cluster, "the state", |state| state.error_code == 0).await;
            if broker(&state, 0).is_some_and(|broker| broker.replicas == 0) {
                assert!(has_decided(&state, "because broker 1 keeps restarting"), "{state:#?}");
                break;
            }
            assert!(crashes < 30, "{state:#?}");
            cluster.hosts.all[0].crash_for(false, Duration::from_millis(50));
            cluster.hosts.wait_until_ready().await;
            cluster.hosts.pass(Duration::from_millis(300)).await;
        }
        until(cluster, "its return", |state| broker(state, 0).is_some_and(|b| b.replicas > 0) && !state.is_running)
            .await;
        is_whole_again(cluster).await;
    });
}

#[test]
fn a_decommissioning_passes_a_broker_that_is_down_and_survives_a_restart() {
    with_small(5, async |cluster| {
        ask(cluster, Action::BeginMaintenance, 4).await;
        cluster.kill(&[4]);
        ask(cluster, Action::Decommission, 3).await;
        until(cluster, "the decommissioning", |state| state.error_code == 0 && broker(state, 3).is_none()).await;
        cluster.start(&[4]);
        cluster.hosts.all[3].crash_for(false, Duration::ZERO);
        cluster.hosts.pass(Duration::from_secs(2)).await;
        assert!(!cluster.hosts.all[3].is_ready());
        ask(cluster, Action::CancelDecommission, 3).await;
        cluster.hosts.wait_until_ready().await;
        assert_eq!(cluster.world.servers[3].processes.get(), 2, "the process has waited");
        is_whole_again(cluster).await;
    });
}

/// The broker that leaves is a voter, and runs the balancer at first. Any voter loses power at any step.
#[test]
fn a_decommissioning_survives_power_losses() {
    for seed in seeds(2) {
        with_five(seed, async |cluster| {
            ask(cluster, Action::Decommission, 0).await;
            cluster.hosts.pass(Duration::from_millis(cluster.rng.below(700))).await;
            cluster.hosts.all[1 + cluster.rng.index(2)].crash_for(true, Duration::from_millis(cluster.rng.below(900)));
            cluster.write(2).await;
            until(cluster, "the decommissioning", |state| state.error_code == 0 && broker(state, 0).is_none()).await;
            cluster.hosts.pass(Duration::from_secs(3)).await;
            assert_eq!(cluster.world.servers[0].processes.get(), 1, "its process goes on");
            let state = until(cluster, "the state", |state| state.brokers.len() == 4).await;
            assert_eq!(state.brokers.iter().filter(|broker| broker.is_voter).count(), 2);
            // The 2 voters that are left need its vote no more.
            cluster.kill(&[0]);
            cluster.create("after", 1, &[]).await;
        });
    }
}

/// The latency of producers is measured for at least 2 seconds.
#[test]
fn nothing_is_copied_until_the_latency_without_moves_is_known() {
    with_five(1, async |cluster| {
        until(cluster, "the start", is_even).await;
        ask(cluster, Action::Decommission, 4).await;
        let planned = until(cluster, "the first moves", |state| state.moving.count > 0).await;
        cluster.hosts.pass(Duration::from_secs(1)).await;
        let later = until(cluster, "the state", |state| state.error_code == 0).await;
        assert!(later.moving.count >= planned.moving.count, "{later:#?}");
        until(cluster, "the decommissioning", |state| state.error_code == 0 && broker(state, 4).is_none()).await;
    });
}

#[test]
fn a_broker_in_maintenance_leads_nothing_and_keeps_its_replicas() {
    with_five(1, async |cluster| {
        let server = cluster.leader().await;
        let before = broker(&until(cluster, "the start", is_even).await, server).cloned().expect("registered");
        ask(cluster, Action::BeginMaintenance, server).await;
        until(cluster, "the hand-over", |state| broker(state, server).is_some_and(|b| b.leaders == 0)).await;
        // Longer than a repair would wait.
        cluster.hosts.all[server].crash_for(true, Duration::from_secs(4));
        cluster.write(1).await;
        cluster.hosts.wait_until_ready().await;
        cluster.hosts.pass(Duration::from_secs(3)).await;
        let state = until(cluster, "the state", |state| state.error_code == 0).await;
        assert_eq!(broker(&state, server).map(|b| (b.leaders, b.replicas)), Some((0, before.replicas)));
        ask(cluster, Action::EndMaintenance, server).await;
        until(cluster, "the return", |state| broker(state, server).is_some_and(|b| b.leaders == before.leaders)).await;
    });
}
