//! One run: builds the world of a seed and runs it to the end or to the first wrong answer.

use crate::broker::Hosts;
use crate::cluster::Replication;
use crate::consumer::{Consumer, Until};
use crate::coverage::Reached;
use crate::finale::{self, Finale};
use crate::group_oracle::GroupOracle;
use crate::nemesis::Nemesis;
use crate::producer::Producer;
use crate::scenario::{Bias, Scenario};
use crate::side_clients::SideClients;
use crate::transaction_oracle::TransactionOracle;
use crate::world::{Server, World, fail, server_name};
use crate::{
    admin, auditor, balancer, bucket, committed, disks, features, groups, half_sent, mover, operator, racks, replicas,
    stuck_jobs, topic_cores, transactions,
};
use coreline_io::TaskGroup;
use coreline_io::sim::{SimHandle, SimNode, SimOptions, SimRng, SimWorld};
use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

/// All clients must finish within this virtual time after the last fault. A request that was lost in a network partition
/// times out after 3 s, a connection attempt after 5 s.
const FINISH_MAX: Duration = Duration::from_secs(60);

/// One in this many seeds has records with the times of events. A generator of its own chooses them.
const EVENT_TIMES_ONE_IN: u64 = 10;
/// Makes that generator differ from the one for other choices.
const OF_EVENT_TIMES: u64 = 0x7469_6d65;
/// The last of each so many seeds runs a single server, and the others run clusters.
const SINGLE_SERVERS_ONE_IN: u64 = 3;
/// In one of this many clusters, partitions have one replica each. Some clusters have only one broker, so that half of all
/// seeds have several replicas.
const SINGLE_REPLICAS_ONE_IN: u64 = 8;

/// One in this many seeds goes on until jobs that do not advance would be reported. Only clusters do, so it is a multiple of 3.
const OUTWAITS_ONE_IN: u64 = 10 * SINGLE_SERVERS_ONE_IN;

/// Totals of one run, or of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    runs: u64,
    records: u64,
    transactions: u64,
    checks: u64,
    polls: u64,
    virtual_ms: u64,
    trace_hash: u64,
    pub(crate) reached: Reached,
}

impl Summary {
    pub(crate) fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.records += other.records;
        self.transactions += other.transactions;
        self.checks += other.checks;
        self.polls += other.polls;
        self.virtual_ms += other.virtual_ms;
        self.trace_hash ^= other.trace_hash;
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { runs, records, transactions, checks, polls, virtual_ms, .. } = self;
        let seconds = virtual_ms / 1000;
        write!(f, "{runs} runs: {records} records, {transactions} transactions, ")?;
        write!(f, "{checks} checks, {polls} polls, {seconds} s of virtual time")
    }
}

pub(crate) fn scenario(seed: u64) -> Scenario {
    let choice = choice();
    let scenario = without_finale(seed, choice);
    let scenario = disks::choose(seed, scenario, choice.disks);
    let has_event_times = SimRng::new(seed ^ OF_EVENT_TIMES).one_in(EVENT_TIMES_ONE_IN);
    let outwaits_jobs = choice.outwaits_jobs || seed.is_multiple_of(OUTWAITS_ONE_IN);
    let scenario = features::choose(seed, Scenario { outwaits_jobs, has_event_times, ..scenario }, choice.features);
    let scenario = operator::choose(seed, racks::choose(seed, scenario), choice.operator);
    let scenario = Scenario { finale: Finale::choose(seed, &scenario, choice.finale), ..scenario };
    balancer::choose(seed, scenario, choice.balancer)
}

fn without_finale(seed: u64, choice: Choice) -> Scenario {
    let rng = SimRng::new(seed);
    let scenario = Scenario::new(&rng, choice.faults);
    if !choice.clusters && (seed + 1).is_multiple_of(SINGLE_SERVERS_ONE_IN) {
        return scenario;
    }
    let scenario = scenario.in_cluster(&rng, choice.faults);
    let has_replicas = !rng.one_in(SINGLE_REPLICAS_ONE_IN) || choice.replicas;
    if has_replicas { scenario.with_replicas(&rng) } else { scenario }
}

/// What `CORELINE_BIAS` selects for all seeds.
#[derive(Clone, Copy, Debug, Default)]
struct Choice {
    faults: Option<Bias>,
    /// All seeds run clusters.
    clusters: bool,
    /// Partitions have several replicas in all clusters with several brokers.
    replicas: bool,
    /// All servers have several disks.
    disks: bool,
    /// All clusters with replicas have the balancer on.
    balancer: bool,
    features: features::Wanted,
    /// All seeds have an operator.
    operator: bool,
    /// All seeds wait for stuck jobs.
    outwaits_jobs: bool,
    /// All seeds have this finale.
    finale: Option<Finale>,
}

fn choice() -> Choice {
    let mut choice = Choice::default();
    let names = std::env::var("CORELINE_BIAS").unwrap_or_default();
    for name in names.split(',').filter(|name| !name.is_empty()) {
        match name {
            "none" => choice.faults = Some(Bias::None),
            "recovery" => choice.faults = Some(Bias::Recovery),
            "disk" => choice.faults = Some(Bias::Disk),
            "jbod" => choice.disks = true,
            "balancer" => (choice.clusters, choice.replicas, choice.balancer) = (true, true, true),
            "bucket" => choice.features.object_store = true,
            "queue" => choice.features.queue = true,
            "mirrors" => choice.features.mirrors = true,
            "streams" => choice.features.streams = true,
            "racks" => (choice.clusters, choice.replicas, choice.features.racks) = (true, true, true),
            "trash" => choice.features.trash = true,
            "cores" => choice.features.cores = true,
            "users" => (choice.clusters, choice.features.users) = (true, true),
            "operator" => choice.operator = true,
            "jobs" => choice.outwaits_jobs = true,
            "cluster" => choice.clusters = true,
            "replicas" => (choice.clusters, choice.replicas) = (true, true),
            _ => match Finale::named(name) {
                Some(finale) => choice.finale = Some(finale),
                None => panic!(
                    "CORELINE_BIAS={names}: expected none, recovery or disk; cluster, replicas, racks or balancer; jbod; bucket; queue; \
                     mirrors; streams; trash; cores; users; operator; jobs; or a finale, such as kills; or one of each"
                ),
            },
        }
    }
    choice
}

/// The machines of a scenario, before anything has happened.
pub(crate) struct Stage {
    pub(crate) sim: SimWorld,
    pub(crate) world: Rc<World>,
    /// The machine of all clients.
    pub(crate) client: SimNode,
}

pub(crate) fn set_up(seed: u64, scenario: Scenario, trace: bool) -> Stage {
    set_up_for(seed, scenario, trace, SimOptions::default().steps_max)
}

/// Sets up a run that fails after `steps_max` polls.
pub(crate) fn set_up_for(seed: u64, scenario: Scenario, trace: bool, steps_max: Option<u64>) -> Stage {
    let options = SimOptions {
        net_delay: Duration::from_micros(30)..=Duration::from_micros(scenario.net_delay_us_max),
        assert_no_write_after_failed_sync: true,
        steps_max,
        ..SimOptions::default()
    };
    let sim = SimWorld::new(seed, options);
    let roles: Vec<bool> = match &scenario.cluster {
        Some(cluster) => cluster.servers.iter().map(|server| server.role.is_broker()).collect(),
        None => vec![true],
    };
    // The servers come first: their addresses follow from their numbers.
    let server = |(number, is_broker)| Server {
        machine: sim.node(&server_name(number)),
        is_broker,
        processes: Cell::new(0),
        has_other_disks: Cell::new(false),
    };
    let servers = roles.into_iter().enumerate().map(server).collect();
    let client = sim.node("client");
    let world = World::new(sim.handle(), client.runtime(), servers, scenario, sim.rng(), trace);
    Stage { sim, world, client }
}

pub(crate) fn run(seed: u64, trace: bool) -> Summary {
    let Stage { sim, world, client } = set_up(seed, scenario(seed), trace);
    let mut nemesis = Nemesis::new(&world, Hosts::new(&world), client, sim.rng());
    let transaction_oracle: Rc<RefCell<TransactionOracle>> = Rc::default();
    let sides = SideClients::new(&sim, &world);
    sim.block_on(play(&world, &transaction_oracle, &sides, &mut nemesis));
    let oracle = world.oracle.borrow();
    let (transactions, transaction_checks) = transaction_oracle.borrow().counts();
    Summary {
        runs: 1,
        records: oracle.records() as u64,
        transactions,
        checks: oracle.checks() + transaction_checks,
        polls: sim.steps(),
        virtual_ms: sim.now().nanos / 1_000_000,
        trace_hash: sim.trace_hash(),
        reached: world.reached.get(),
    }
}

async fn play(
    world: &Rc<World>,
    transaction_oracle: &Rc<RefCell<TransactionOracle>>,
    sides: &SideClients,
    nemesis: &mut Nemesis,
) {
    for plan in &world.scenario.topics {
        world.oracle.borrow_mut().topics.intend(&plan.name, plan.intent());
    }
    world.oracle.borrow_mut().is_cluster = world.is_cluster();
    world.oracle.borrow_mut().is_replicated = world.is_replicated();
    nemesis.start();
    let spawn = |task| drop(world.client.spawn(TaskGroup::Requests, "workload", task));
    let group_oracle: Rc<RefCell<GroupOracle>> = Rc::default();
    let clients = {
        let (world, transaction_oracle, group_oracle) =
            (world.clone(), transaction_oracle.clone(), group_oracle.clone());
        async move {
            admin::make_topics(&world).await;
            let client = world.client.clone();
            let spawn = |task: futures_util::future::LocalBoxFuture<'static, ()>| {
                drop(client.spawn(TaskGroup::Requests, "workload", task));
            };
            for (number, plan) in world.scenario.producers.iter().enumerate() {
                spawn(Box::pin(Producer::new(&world, number as u32, *plan).run()));
            }
            for number in 0..world.scenario.consumers {
                let consumer = Consumer::new(&world, &format!("consumer-{number}"), Until::Finished);
                spawn(Box::pin(async move {
                    consumer.run().await;
                }));
            }
            groups::start(&world, &group_oracle, world.scenario.group_members, spawn);
            world.doing("auditor", "starting");
            for plan in world.scenario.topics.iter().filter(|p| p.changes()) {
                spawn(Box::pin(admin::live(world.clone(), plan.clone())));
            }
            spawn(Box::pin(auditor::audit(world.clone())));
            transactions::start(&world, &transaction_oracle, spawn);
            for number in 0..world.scenario.half_sent {
                world.doing(&format!("half-sent-{number}"), "starting");
                spawn(Box::pin(half_sent::sends(world.clone(), number)));
            }
            if let Some(pause_us_max) = world.scenario.disk_moves_us_max {
                world.doing(disks::MOVER, "starting");
                spawn(Box::pin(disks::moves(world.clone(), pause_us_max)));
            }
            if world.scenario.features.has_object_store() {
                world.doing(bucket::FAULTS, "failing");
                spawn(Box::pin(bucket::fails(world.clone())));
            }
            if balancer::is_on(&world) {
                world.doing(balancer::OPERATOR, "starting");
                spawn(Box::pin(balancer::operates(world.clone())));
            }
            if let Some(pause_us_max) = world.scenario.moves_us_max {
                world.doing("mover", "starting");
                spawn(Box::pin(mover::moves(world.clone(), pause_us_max)));
            }
        }
    };
    world.doing("admin", "starting");
    spawn(clients);
    sides.start();
    nemesis.run().await;
    finale::play(world, &mut nemesis.hosts).await;
    world.trace(|| "no more faults".to_owned());
    world.finishing.set(true);
    // By now, the last topic is about to return from the trash.
    nemesis.elect_if_needed().await;
    balancer::restart_returning(world, &mut nemesis.hosts).await;
    finish(world, nemesis).await;
    // Before any restart, which would set a stuck follower or job going again.
    topic_cores::all_are_reached(world, &mut nemesis.hosts).await;
    sides.check();
    finish(world, nemesis).await;
    if world.is_replicated() {
        world.doing(replicas::WHO, "starting");
        drop(world.client.spawn(TaskGroup::Requests, "workload", replicas::compare_all(world.clone())));
        finish(world, nemesis).await;
    }
    stuck_jobs::none_is_left(world, &mut nemesis.hosts).await;
    let crash = world.scenario.last_crash.then_some(!world.scenario.written);
    nemesis.hosts.restart_all(crash).await;
    nemesis.hosts.wait_until_ready().await;
    world.oracle.borrow_mut().topics.cores_have_caught_up();
    world.settled.set(true);
    check_all(world, transaction_oracle, group_oracle.clone()).await;
    sides.check_again();
    finish(world, nemesis).await;
    crate::usage::lags_match_the_logs(world, &mut nemesis.hosts).await;
    finale::play_last(world, &mut nemesis.hosts).await;
    if world.scenario.finale == Some(Finale::FullDisks) {
        check_all(world, transaction_oracle, group_oracle.clone()).await;
    }
    if world.scenario.finale == Some(Finale::Restore) {
        if world.scenario.group_members > 0 {
            last(world, "a look at the restored group", groups::last_fetch(world.clone(), group_oracle)).await;
        }
        sides.check_again();
        finish(world, nemesis).await;
    }
}

/// Reads and checks everything once more, after all servers have started again.
async fn check_all(
    world: &Rc<World>,
    transaction_oracle: &Rc<RefCell<TransactionOracle>>,
    group_oracle: Rc<RefCell<GroupOracle>>,
) {
    if world.is_replicated() {
        // First: readers see records only once all replicas that are in sync have them.
        last(world, "the comparison of replicas", replicas::compare_all(world.clone())).await;
        replicas::none_is_damaged(world);
    }
    let reader = Consumer::new(world, "last-reader", Until::End);
    let ends = last(world, "the last reader", reader.run()).await;
    last(world, "the last audit", auditor::audit(world.clone())).await;
    if !transaction_oracle.borrow().is_empty() {
        let producers = world.scenario.transactions.producers;
        let reading = committed::last_reading(world.clone(), transaction_oracle.clone(), producers);
        last(world, "the last reader of transactions", reading).await;
    }
    if world.scenario.group_members > 0 {
        last(world, "the last look at a group", groups::last_fetch(world.clone(), group_oracle)).await;
    }
    for (partition, end) in ends {
        let verdict = world.oracle.borrow_mut().finish(partition, end);
        world.check(verdict);
    }
}

/// Runs one of the last clients. Fails the run if it takes too long.
async fn last<T: 'static>(world: &Rc<World>, what: &'static str, client: impl Future<Output = T> + 'static) -> T {
    let running = world.client.spawn(TaskGroup::Requests, what, client);
    let done = within(&world.handle, FINISH_MAX, running).await;
    done.unwrap_or_else(|| fail(format!("{what} does not finish: {:#?}", world.unfinished())))
}

/// Waits until all clients are done.
async fn finish(world: &Rc<World>, nemesis: &mut Nemesis) {
    let begun = world.handle.now();
    // If the last fault has emptied such a follower, its copy takes as long as the producers have written.
    let is_slow = world.scenario.replication().is_some_and(Replication::fetches_single_batches);
    let limit = FINISH_MAX + if is_slow { begun.since_start() } else { Duration::ZERO };
    while !world.unfinished().is_empty() {
        nemesis.hosts.pass(Duration::from_millis(5)).await;
        if world.handle.now().since(begun) > limit {
            fail(format!("clients are not done {limit:?} after the last fault: {:#?}", world.unfinished()));
        }
    }
}

/// Returns `None` if the future takes longer than `time`.
pub(crate) async fn within<T>(handle: &SimHandle, time: Duration, future: impl Future<Output = T>) -> Option<T> {
    use futures_util::future::{Either, select};
    match select(std::pin::pin!(future), std::pin::pin!(handle.sleep(time))).await {
        Either::Left((value, _)) => Some(value),
        Either::Right(_) => None,
    }
}

#[test]
fn half_of_the_seeds_have_replicas() {
    let plans = (0..3000).filter_map(|seed| without_finale(seed, Choice::default()).cluster);
    let replicated = plans.filter(|plan| plan.replication.is_some()).count();
    assert!((1425..1575).contains(&replicated), "{replicated} of 3000");
}
