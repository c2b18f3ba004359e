//! Clusters of several nodes in one simulated network, with the controller listener of a real node. Clients send
//! commands through every node while some are killed or cut off, or all lose their power: each command that is answered
//! has happened once.

mod addresses;
mod alone;
mod full_disks;
mod leaders;
mod logins;
mod reformatted;

use super::*;
use crate::command_queue::NotDone;
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::format::NewDirectory;
use coreline_cluster::controller::node_messages::{Observer, QuorumView};
use coreline_cluster::controller::raft_node::{Input, RaftNode};
use coreline_cluster::controller::records::encode_records;
use coreline_cluster::controller::voters::Voter;
use coreline_config::{Endpoint, Listener, NamedController, QuorumConfig};
use coreline_io::{ListenOptions, Runtime, Stream as _};
use coreline_node::net::request_memory::Reservation;
use coreline_node::net::{Close, Handled, RequestContext, Service, Session};
use coreline_node::security::ServerSecurity;
use futures_util::future::Either;
use std::net::SocketAddr;
use uuid::Uuid;

const PORT: u16 = 9093;
/// The port of brokers.
const BROKER_PORT: u16 = 9092;
const CLUSTER: &str = "sYv1yAYxRbSvBsM5A5kOYQ";
/// Small logs, so that nodes that were away need a snapshot.
const LOG_BYTES: u64 = 64 << 10;
/// The number of names for topics. One whose command is in doubt is not used again.
const NAMES: u64 = 200;

/// The controller of a process that has registered its broker.
type Running = Rc<RefCell<Option<Opened>>>;

/// The answer to a command, once there is one.
type Answered = Rc<RefCell<Option<Result<TopicOutcome, CommandError>>>>;

struct Machine {
    node: SimNode,
    config: Arc<BrokerConfig>,
    running: Running,
}

struct Cluster {
    world: SimWorld,
    seed: u64,
    machines: Vec<Machine>,
    work: Rc<Workload>,
}

/// What the clients of all nodes share.
struct Workload {
    seed: u64,
    rng: SimRng,
    oracle: RefCell<Oracle>,
    /// The number of clients on each node.
    clients: usize,
    /// The size at which a snapshot replaces a metadata log.
    log_bytes: Cell<u64>,
    is_paused: Cell<bool>,
    /// The number of connections that a broker had to close because nobody has logged in.
    overdue: Cell<u32>,
}

/// Returns the settings of a node. The nodes from 1 to `voters` are controllers and brokers, all others are brokers.
fn settings(id: i32, voters: i32) -> Arc<BrokerConfig> {
    let mut config = BrokerConfig::clone(&config(&[("node.id", &id.to_string())]));
    let address = |node: i32| Endpoint { host: format!("10.0.0.{node}"), port: PORT };
    let is_controller = id <= voters;
    let listener = Listener {
        name: "CONTROLLER".to_owned(),
        address: address(id),
        advertised: None,
        security: Default::default(),
    };
    config.quorum = QuorumConfig {
        is_controller,
        listener: is_controller.then_some(listener),
        voters: (1..=voters).map(|node| NamedController { node, address: address(node) }).collect(),
        names_others: true,
        ..QuorumConfig::default()
    };
    // These brokers have no logs to report.
    config.compares_logs = false;
    Arc::new(config)
}

/// Formats an empty data directory, as `kafka-storage format` does.
fn format_directory(node: &SimNode, id: i32, cluster_id: &str, directory: u128) {
    let directory = Uuid::from_u128(directory);
    let new = NewDirectory { node: BrokerId(id), cluster_id: cluster_id.to_owned(), directory };
    new.joining().iter().for_each(|(path, file)| node.put_file(format!("{}/{path}", SimNode::DATA_DIR), file));
}

/// A controller listener without the APIs of tools.
struct NodeCalls(Rc<Controller>);

impl Service for NodeCalls {
    type SessionState = ();

    const GROUP: TaskGroup = TaskGroup::Cluster;

    fn remove_session_state(&self, _: &Session) {}

    fn insert_session_state(&self, (): ()) {}

    fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        self.0.look_at_users(read)
    }

    async fn handle(
        &self,
        context: RequestContext,
        body: bytes::BytesMut,
        _: &mut Reservation,
    ) -> Result<Handled, Close> {
        self.0.handle_node_call(context, body.freeze())
    }
}

async fn serve_nodes(controller: &Rc<Controller>, security: Arc<ServerSecurity>) {
    let Some(listener) = &controller.config().quorum.listener else { return };
    let rt = &controller.node.runtime;
    let address = SocketAddr::new(rt.ip(), listener.address.port);
    let socket = rt.listen(address, ListenOptions::default()).await.expect("the port is free");
    controller.serve(socket, security, Rc::default(), Rc::new(NodeCalls(Rc::clone(controller))));
}

/// Runs a process: its controller, its broker, and clients.
async fn run_process(rt: Runtime, config: Arc<BrokerConfig>, running: Running, work: Rc<Workload>) {
    let log_bytes = work.log_bytes.get();
    let opened = Controller::open_with(rt.clone(), Arc::clone(&config), fatal(), helpers(), log_bytes).await;
    let controller = opened.expect("the directory is formatted");
    let listener = config.quorum.listener.iter().map(|listener| listener.security.clone());
    let security = ServerSecurity::new(listener.collect(), None);
    security.load(&Blocking::inline()).await.expect("there are no certificates");
    serve_nodes(&controller, security).await;
    let handle = controller.start().await.expect("the files are whole");
    let address = Endpoint { host: rt.ip().to_string(), port: BROKER_PORT };
    controller.broker().register(address, Vec::new()).await.expect("registers");
    let (broker, epoch) = (Some(BrokerId(config.node_id)), controller.broker().epoch());
    let shards = Command::ChangeShards { broker, epoch, shards: 2 };
    while handle.submit(shards.clone()).await.is_err() {
        rt.sleep(Duration::from_millis(100)).await;
    }
    let (own, known) = (controller.node.epoch(), controller.node.broker_epoch(BrokerId(config.node_id)));
    assert!(own.is_some() && own == known, "seed {}: registered with epoch {own:?}, not {known:?}", work.seed);
    let login_within = config.quorum.listener.as_ref().and_then(|listener| listener.security.sasl.as_ref());
    let login_within = login_within.map(|_| Duration::from_secs(10));
    let accepting = accept_connections(rt.clone(), login_within, Rc::clone(&work));
    drop(rt.spawn(TaskGroup::Requests, "broker listener", accepting));
    drop(rt.spawn(TaskGroup::Cluster, "heartbeats", Rc::clone(controller.broker()).send_heartbeats()));
    for _ in 0..work.clients {
        drop(rt.spawn(TaskGroup::Requests, "client", run_client(rt.clone(), handle.clone(), Rc::clone(&work))));
    }
    *running.borrow_mut() = Some((controller, handle));
}

/// Accepts connections to the broker, and answers nothing. Closes them after a time, if there is one.
async fn accept_connections(rt: Runtime, login_within: Option<Duration>, work: Rc<Workload>) {
    let address = SocketAddr::new(rt.ip(), BROKER_PORT);
    let listener = rt.listen(address, ListenOptions::default()).await.expect("the port is free");
    let mut open = Vec::new();
    while let Ok(stream) = listener.accept().await {
        let Some(within) = login_within else {
            open.push(stream);
            continue;
        };
        let (time, work) = (rt.sleep(within), Rc::clone(&work));
        drop(rt.spawn(TaskGroup::Requests, "connection", async move {
            if let Either::Right(_) = select(pin!(stream.readable(1)), pin!(time)).await {
                work.overdue.set(work.overdue.get() + 1);
            }
        }));
    }
}

/// Creates and deletes topics, and allocates ids. All clients share the names, so each depends on what the others were
/// told through other nodes.
async fn run_client(rt: Runtime, handle: ControllerHandle, work: Rc<Workload>) {
    loop {
        rt.sleep(Duration::from_millis(work.rng.below(200))).await;
        if work.is_paused.get() {
            continue;
        }
        if work.rng.one_in(6) {
            if let Ok(Outcome::ProducerIds(first)) = handle.submit(Command::AllocateProducerIds).await {
                let mut oracle = work.oracle.borrow_mut();
                assert!(!oracle.blocks.contains(&first), "seed {}: block {first} was allocated twice", work.seed);
                oracle.blocks.push(first);
                oracle.blocks.sort_unstable();
            }
            continue;
        }
        let name = format!("topic-{}", work.rng.below(NAMES));
        if !work.oracle.borrow_mut().in_flight.insert(name.clone()) {
            continue;
        }
        let there = work.oracle.borrow().answered.get(&name).copied().flatten();
        let command = match there {
            Some(id) => Command::DeleteTopics { topics: vec![TopicRef::Id(id)] },
            None => create(&name),
        };
        let done = only(handle.submit(command).await);
        let mut oracle = work.oracle.borrow_mut();
        match done {
            Ok(outcome) => {
                oracle.in_flight.remove(&name);
                oracle.answered.insert(name, there.is_none().then_some(outcome.id));
                oracle.answers += 1;
            }
            // Made or not: the name stays in flight.
            Err(error) if error.code == ErrorCode::RequestTimedOut => {}
            // Not made: the node stops, or all brokers are fenced.
            Err(error) if matches!(error.code, ErrorCode::NotController | ErrorCode::InvalidReplicationFactor) => {
                oracle.in_flight.remove(&name);
            }
            Err(error) => panic!("seed {}: {name}, which was {there:?}: {error}", work.seed),
        }
    }
}

impl Cluster {
    /// Creates new machines and starts their processes.
    fn new(seed: u64, voters: i32, brokers: i32, clients: usize) -> Self {
        let cluster = Self::stopped(seed, voters, brokers, clients);
        cluster.begin();
        cluster
    }

    /// Formats all disks, and starts the processes.
    fn begin(&self) {
        for (at, machine) in self.machines.iter().enumerate() {
            format_directory(&machine.node, machine.config.node_id, CLUSTER, at as u128 + 1);
            self.start(at);
        }
    }

    /// Creates machines with empty disks.
    fn stopped(seed: u64, voters: i32, brokers: i32, clients: usize) -> Self {
        let world = SimWorld::new(seed, SimOptions::default());
        let machine = |id: i32| {
            let node = world.node(&format!("n{id}"));
            Machine { node, config: settings(id, voters), running: Rc::default() }
        };
        let machines = (1..=voters + brokers).map(machine).collect();
        let (rng, oracle, log_bytes) = (world.rng(), RefCell::default(), Cell::new(LOG_BYTES));
        let (is_paused, overdue) = (Cell::new(false), Cell::new(0));
        let work = Workload { seed, rng, oracle, clients, log_bytes, is_paused, overdue };
        Self { world, seed, machines, work: Rc::new(work) }
    }

    /// Gives all nodes these settings, before they begin.
    fn configure(&mut self, more: &[(&str, &str)]) {
        for machine in &mut self.machines {
            let id = machine.config.node_id.to_string();
            let mut config = BrokerConfig::clone(&config(&[&[("node.id", id.as_str())][..], more].concat()));
            config.quorum = machine.config.quorum.clone();
            config.compares_logs = machine.config.compares_logs;
            machine.config = Arc::new(config);
        }
    }

    fn start(&self, at: usize) {
        let Machine { node, config, running } = &self.machines[at];
        let process = run_process(node.runtime(), Arc::clone(config), Rc::clone(running), Rc::clone(&self.work));
        drop(node.runtime().spawn(TaskGroup::Requests, "process", process));
    }

    fn crash(&self, at: usize, kind: CrashKind) {
        drop(self.machines[at].running.take());
        self.machines[at].node.crash_by(kind);
    }

    fn restart(&self, at: usize) {
        self.machines[at].node.restart();
        self.start(at);
    }

    /// Cuts a node off from all others, or ends that.
    fn cut_off(&self, at: usize, is_cut: bool) {
        let node = &self.machines[at].node;
        for other in self.machines.iter().map(|machine| &machine.node).filter(|other| other.name() != node.name()) {
            if is_cut { self.world.partition(node, other) } else { self.world.heal(node, other) }
        }
    }

    /// Lets time pass until a condition holds.
    fn until(&self, what: &str, seconds: u64, condition: impl Fn() -> bool) {
        for _ in 0..seconds * 100 {
            for machine in &self.machines {
                assert_eq!(machine.node.exited(), None, "seed {}: {:?} has ended", self.seed, machine.node);
            }
            if condition() {
                return;
            }
            self.world.run_for(Duration::from_millis(10));
        }
        panic!("seed {}: after {seconds} s: not {what}", self.seed);
    }

    /// Returns the metadata of a node; `None` while it starts.
    fn image(&self, at: usize) -> Option<Arc<ClusterImage>> {
        self.machines[at].running.borrow().as_ref().map(|(_, handle)| handle.image())
    }

    fn leads(&self, at: usize) -> bool {
        let running = self.machines[at].running.borrow();
        running.as_ref().is_some_and(|(controller, _)| controller.node.replica().raft(RaftNode::may_decide))
    }

    /// Returns the controller of a node.
    fn controller(&self, at: usize) -> Rc<Controller> {
        let running = self.machines[at].running.borrow();
        running.as_ref().map(|(controller, _)| Rc::clone(controller)).expect("the node runs")
    }

    /// Waits until all nodes run and have the same metadata. Returns the leader.
    fn agreed(&self) -> usize {
        let has_agreed = || {
            let index = |at: usize| self.image(at).map(|image| image.index);
            let is_same = |at: usize| index(at).is_some() && index(at) == index(0);
            (0..self.machines.len()).all(is_same) && (0..self.machines.len()).any(|at| self.leads(at))
        };
        self.until("all nodes agree", 90, has_agreed);
        // What was still on its way arrives.
        self.world.run_for(Duration::from_secs(2));
        self.until("all nodes agree", 90, has_agreed);
        (0..self.machines.len()).find(|at| self.leads(*at)).expect("one leads")
    }

    /// Sends a command through a node. The result appears once it is answered.
    fn send(&self, at: usize, command: Command) -> Answered {
        let (_, handle) = self.machines[at].running.borrow().clone().expect("the node runs");
        let answered = Answered::default();
        let sent = Rc::clone(&answered);
        drop(self.machines[at].node.runtime().spawn(TaskGroup::Requests, "command", async move {
            *sent.borrow_mut() = Some(only(handle.submit(command).await));
        }));
        answered
    }

    /// Has the cluster carry out a command that is sent to this node.
    fn submit(&self, at: usize, command: Command) -> Result<Outcome, CommandError> {
        let (_, handle) = self.machines[at].running.borrow().clone().expect("the node runs");
        on_node(&self.world, &self.machines[at].node, async move |_| handle.submit(command).await)
    }

    /// Creates a topic through a node, and returns how long that took.
    fn create(&self, at: usize, name: &str) -> Duration {
        let begun = self.world.now();
        let answered = self.send(at, create(name));
        self.until(&format!("{name} is created"), 60, || answered.borrow().is_some());
        let outcome = answered.take().expect("it is there");
        assert!(outcome.is_ok(), "seed {}: {name}: {outcome:?}", self.seed);
        self.world.now().since(begun)
    }

    /// Waits until all nodes agree, and compares their metadata with what clients were told.
    fn check(&self) {
        self.work.is_paused.set(true);
        self.agreed();
        // Commands whose answers were lost are in doubt for at most ten seconds.
        self.world.run_for(Duration::from_secs(12));
        self.agreed();
        let images: Vec<_> = (0..self.machines.len()).map(|at| self.image(at).expect("all run")).collect();
        assert!(images.iter().all(|image| *image == images[0]), "seed {}: nodes have other metadata", self.seed);
        self.work.oracle.borrow_mut().check(self.seed, &images[0]);
        self.work.is_paused.set(false);
    }

    /// Lets something fail for a while.
    fn fail(&self) {
        let rng = &self.work.rng;
        let (at, other) = (rng.index(self.machines.len()), rng.index(self.machines.len()));
        let wait = |ms: u64| self.world.run_for(Duration::from_millis(rng.below(ms)));
        match rng.below(6) {
            0 => {
                self.crash(at, CrashKind::Kill);
                wait(3000);
                self.restart(at);
            }
            1 => {
                (0..self.machines.len()).for_each(|at| self.crash(at, CrashKind::PowerLoss));
                for at in 0..self.machines.len() {
                    wait(500);
                    self.restart(at);
                }
            }
            2 => {
                let (from, to) = (&self.machines[at].node, &self.machines[other].node);
                self.world.partition_one_way(from, to);
                wait(3000);
                self.world.heal(from, to);
            }
            3 => {
                self.stop(at);
                wait(500);
                self.restart(at);
            }
            _ => {
                self.cut_off(at, true);
                wait(4000);
                self.cut_off(at, false);
            }
        }
        wait(2000);
    }

    /// Stops a process in order, if it runs.
    fn stop(&self, at: usize) {
        if let Some((controller, _)) = self.machines[at].running.take() {
            on_node(&self.world, &self.machines[at].node, async move |_| {
                controller.broker().stop_serving().await;
                controller.shutdown().await;
            });
        }
        self.crash(at, CrashKind::Kill);
    }
}

#[test]
fn a_command_happens_once_whatever_fails() {
    let mut answers = 0;
    let runs = run_seeds(1, |seed| {
        // The unit tests run only the first seed. Half as many clients take half the time.
        let clients = if seed == 0 { 1 } else { 2 };
        let cluster = Cluster::new(seed, 3, (seed % 2) as i32, clients);
        cluster.agreed();
        for _ in 0..2 {
            (0..3).for_each(|_| cluster.fail());
            cluster.check();
        }
        answers += cluster.work.oracle.borrow().answers;
    });
    assert!(runs.len() < 5 || answers > 250, "only {answers} answers: the test is of little use");
}

#[test]
fn a_leader_that_is_gone_is_replaced_at_once_and_a_silent_one_within_two_seconds() {
    for seed in 0..6 {
        let cluster = Cluster::new(seed, 3, 0, 0);
        let leader = cluster.agreed();
        let through = (leader + 1) % 3;
        let limit = if seed % 2 == 0 {
            cluster.crash(leader, CrashKind::Kill);
            Duration::from_millis(600)
        } else {
            cluster.cut_off(leader, true);
            Duration::from_secs(2)
        };
        let took = cluster.create(through, "next");
        assert!(took < limit, "seed {seed}: the next change took {took:?}");
    }
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    let through = (leader + 1) % 3;
    cluster.machines[leader].node.disk_faults(|faults| faults.stuck(DiskOp::Write, "/log-"));
    // The others store it, and the log tells them so.
    cluster.create(through, "first");
    let took = cluster.create(through, "second");
    assert!(took < Duration::from_secs(10), "the next change took {took:?}");
}

#[test]
fn the_log_has_the_answer_of_a_leader_that_is_gone() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    let (asking, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let nodes = [leader, asking].map(|at| &cluster.machines[at].node);
    cluster.world.partition_one_way(nodes[0], nodes[1]);
    let answered = cluster.send(asking, create("t"));
    let topic = |at: usize| cluster.image(at).and_then(|image| image.topic("t").map(|topic| topic.id));
    cluster.until("the others have committed the topic", 1, || topic(third).is_some());
    assert!(answered.borrow().is_none(), "no answer reaches the node that has asked");
    cluster.crash(leader, CrashKind::PowerLoss);
    cluster.world.heal(nodes[0], nodes[1]);
    cluster.until("the command is answered", 10, || answered.borrow().is_some());
    let outcome = answered.take().expect("it is there").expect("the topic was created once");
    assert_eq!(Some(outcome.id), topic(third));
}

/// Clients send their next request to any node.
#[test]
fn a_node_catches_up_with_what_another_one_has_answered() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    let behind = (leader + 1) % 3;
    let nodes = [leader, behind].map(|at| &cluster.machines[at].node);
    let knows = || cluster.image(behind).is_some_and(|image| image.topic("t").is_some());
    cluster.world.partition_one_way(nodes[0], nodes[1]);
    cluster.create(leader, "t");
    assert!(!knows());
    cluster.world.heal(nodes[0], nodes[1]);
    let (_, handle) = cluster.machines[behind].running.borrow().clone().expect("it runs");
    on_node(&cluster.world, nodes[1], async move |rt| handle.catch_up(&rt, 60_000).await).expect("caught up");
    assert!(knows());
}

/// Clients ask any node for the metadata, also one without a vote. Brokers send a heartbeat every two seconds.
#[test]
fn all_nodes_know_of_a_change_within_a_heartbeat() {
    let cluster = Cluster::new(1, 3, 2, 0);
    cluster.agreed();
    for through in 0..5 {
        let name = format!("t-{through}");
        cluster.create(through, &name);
        let is_known = |at: usize| cluster.image(at).is_some_and(|image| image.topic(&name).is_some());
        cluster.until("all nodes know the topic", 2, || (0..5).all(is_known));
    }
}

#[test]
fn without_a_majority_changes_wait_and_then_happen_once() {
    for survivor in 0..3 {
        let cluster = Cluster::new(survivor as u64, 3, 0, 0);
        cluster.agreed();
        let others = [(survivor + 1) % 3, (survivor + 2) % 3];
        others.iter().for_each(|at| cluster.crash(*at, CrashKind::PowerLoss));
        let answered = cluster.send(survivor, create("t"));
        cluster.world.run_for(Duration::from_secs(5));
        assert!(answered.borrow().is_none(), "{:?} without a majority", answered.borrow());
        cluster.restart(others[0]);
        cluster.until("the command is answered", 30, || answered.borrow().is_some());
        let outcome = answered.take().expect("it is there").expect("the topic was created once");
        assert_eq!(cluster.image(survivor).and_then(|image| Some(image.topic("t")?.id)), Some(outcome.id));
    }
}

#[test]
fn a_voter_with_an_empty_disk_comes_back_as_a_new_one() {
    let cluster = Cluster::new(1, 3, 0, 1);
    let leader = cluster.agreed();
    let (emptied, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let Machine { node, config, .. } = &cluster.machines[emptied];
    cluster.crash(emptied, CrashKind::PowerLoss);
    assert!(node.remove_path(SimNode::DATA_DIR));
    format_directory(node, config.node_id, CLUSTER, 100);
    cluster.restart(emptied);
    let directories = || {
        let image = cluster.image(other).expect("it runs");
        let mut found: Vec<u128> = image.voters.values().map(|voter| voter.directory.as_u128()).collect();
        found.sort_unstable();
        found
    };
    let mut expected = vec![leader as u128 + 1, other as u128 + 1, 100];
    expected.sort_unstable();
    cluster.until("the node has registered its broker", 30, || cluster.image(emptied).is_some());
    let has_old_vote = |at: usize| cluster.controller(at).status().has_old_vote;
    assert!(has_old_vote(emptied) && !has_old_vote(other), "the next node must not be restarted yet");
    cluster.until("the new directory votes in the place of the old one", 30, || directories() == expected);
    cluster.until("the node knows that", 5, || !has_old_vote(emptied));
    cluster.check();
    // The new voter counts.
    cluster.crash(leader, CrashKind::PowerLoss);
    cluster.create(other, "t");
}

/// Until then, the voter that is left may need the vote of the removed one, which may be stopped after the answer.
#[test]
fn a_leader_that_removes_itself_answers_once_the_last_voter_leads() {
    let cluster = Cluster::new(1, 2, 0, 0);
    let leader = cluster.agreed();
    let (controller, node) = (cluster.controller(leader), &cluster.machines[leader].node);
    let removed = on_node(&cluster.world, node, async move |_| {
        controller.quorum.change_voters(Vec::new(), vec![controller.node.id]).await.map(drop)
    });
    assert_eq!(removed, Ok(()));
    assert!(cluster.leads(1 - leader), "it does not know yet that it decides alone");
}

/// The metadata could not change any more, and nobody could get a vote.
#[test]
fn a_vote_is_not_taken_away_while_most_of_the_others_are_silent() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    let [gone, running] = [1, 2].map(|next| (leader + next) % 3);
    let votes = [gone, running].map(|at| cluster.controller(at).node.id);
    cluster.crash(gone, CrashKind::PowerLoss);
    cluster.world.run_for(Duration::from_secs(5));
    let remove = |id: u64| {
        let controller = cluster.controller(leader);
        on_node(&cluster.world, &cluster.machines[leader].node, async move |_| {
            controller.quorum.change_voters(Vec::new(), vec![id]).await.map(drop)
        })
    };
    let refused = remove(votes[1]).expect_err("the other one is silent");
    let NotDone::Refused(error) = &refused else { panic!("{refused:?}") };
    assert!(error.message.contains(&format!("are not responding: {}.", gone + 1)), "{error}");
    cluster.create(leader, "t");
    assert_eq!([remove(votes[0]), remove(votes[1])], [Ok(()), Ok(())], "the silent one first");
}

#[test]
fn a_single_node_becomes_the_first_of_three_while_commands_go_on() {
    let cluster = Cluster::stopped(1, 3, 0, 2);
    let first = &cluster.machines[0].node;
    let before = on_node(&cluster.world, first, async |rt| {
        let (controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        only(handle.submit(create("before")).await).expect("created");
        controller.shutdown().await;
        handle.image()
    });
    first.crash_by(CrashKind::Kill);
    let known = before.topic("before").map(|topic| topic.id);
    cluster.work.oracle.borrow_mut().answered.insert("before".to_owned(), known);
    cluster.restart(0);
    for at in 1..3 {
        format_directory(&cluster.machines[at].node, at as i32 + 1, &before.cluster_id, at as u128 + 1);
        cluster.start(at);
    }
    let voters = |at: usize| cluster.image(at).map_or(0, |image| image.voters.len());
    cluster.until("all three vote", 30, || (0..3).all(|at| voters(at) == 3));
    cluster.world.run_for(Duration::from_secs(2));
    cluster.check();
    assert!(cluster.work.oracle.borrow().answers > 10, "commands went on");
    cluster.crash(0, CrashKind::PowerLoss);
    cluster.create(1, "after");
    assert!(cluster.image(2).is_some_and(|image| image.topic("before").map(|topic| topic.id) == known));
}

/// They can reach it, and follow. With their votes, the metadata could not change any more.
#[test]
fn a_single_node_gives_no_votes_to_nodes_that_it_cannot_reach() {
    let mut cluster = Cluster::stopped(1, 3, 0, 0);
    let cluster_id = on_node(&cluster.world, &cluster.machines[0].node, async |rt| {
        let (controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        controller.shutdown().await;
        handle.image().cluster_id.clone()
    });
    cluster.machines[0].node.crash_by(CrashKind::Kill);
    // The file of the first node has wrong ports for the others.
    let mut config = BrokerConfig::clone(&cluster.machines[0].config);
    config.quorum.voters.iter_mut().filter(|named| named.node != 1).for_each(|named| named.address.port += 1);
    cluster.machines[0].config = Arc::new(config);
    cluster.restart(0);
    for at in 1..3 {
        format_directory(&cluster.machines[at].node, at as i32 + 1, &cluster_id, at as u128 + 1);
        cluster.start(at);
    }
    cluster.until("all follow", 30, || (0..3).all(|at| cluster.image(at).is_some()));
    cluster.world.run_for(Duration::from_secs(5));
    cluster.create(1, "t");
    assert_eq!(cluster.image(0).map(|image| image.voters.len()), Some(1));
}

#[test]
fn a_node_that_has_not_read_its_metadata_yet_does_not_look_like_a_new_one() {
    let cluster = Cluster::stopped(1, 3, 0, 0);
    let Machine { node, config, .. } = &cluster.machines[1];
    format_directory(node, 2, CLUSTER, 2);
    let config = Arc::clone(config);
    let nodes = on_node(&cluster.world, node, async move |rt: Runtime| {
        let opened = Controller::open_with(rt.clone(), Arc::clone(&config), fatal(), helpers(), LOG_BYTES);
        let controller = opened.await.expect("the directory is formatted");
        serve_nodes(&controller, ServerSecurity::plaintext()).await;
        let before = controller.node.view().me;
        controller.start().await.expect("the files are whole");
        [before, controller.node.view().me].map(|me| me.map(|me| me.node))
    });
    assert_eq!(nodes, [None, Some(BrokerId(2))]);
}

/// Voters that come back at new addresses have the old ones of each other until one of them leads.
#[test]
fn old_addresses_do_not_replace_what_a_voter_has_told_itself() {
    let world = SimWorld::new(1, SimOptions::default());
    on_node(&world, &world.node("n"), async |rt| {
        let (controller, _) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        let voter = |host: &str| {
            let (node, directory, host) = (BrokerId(9), Uuid::nil(), host.to_owned());
            Voter { id: 9, node, directory, host, port: PORT }
        };
        // What the voter says of itself, if it answers; what the metadata of the answering node say; who leads.
        for (me, stored, leader, expected) in [
            (None, "a", None, "a"),
            (None, "b", None, "a"),
            (Some("c"), "a", None, "c"),
            (None, "a", None, "c"),
            (None, "d", Some(1), "d"),
            (None, "a", None, "d"),
            (Some("e"), "d", Some(1), "e"),
        ] {
            let voters = vec![voter(stored)];
            controller.contacts.learn(&QuorumView { me: me.map(voter), voters, leader, ..QuorumView::default() });
            let known = controller.contacts.address_of(9).map(|address| address.host);
            assert_eq!(known.as_deref(), Some(expected), "{me:?}, {stored}, {leader:?}");
        }
    });
}

/// What the files say counts more than what the metadata remember. Where they name no voters, these tell each other.
#[test]
fn all_nodes_come_back_at_new_addresses() {
    for names_voters in [true, false] {
        let mut cluster = Cluster::new(1, 3, 1, 0);
        cluster.agreed();
        cluster.create(0, "before");
        (0..4).for_each(|at| cluster.crash(at, CrashKind::PowerLoss));
        for machine in &mut cluster.machines {
            let mut config = BrokerConfig::clone(&machine.config);
            let quorum = &mut config.quorum;
            quorum.listener.iter_mut().for_each(|listener| listener.address.port += 10);
            quorum.voters.iter_mut().for_each(|named| named.address.port += 10);
            if !names_voters {
                quorum.servers = quorum.voters.drain(..).map(|named| named.address).collect();
            }
            machine.config = Arc::new(config);
        }
        (0..4).for_each(|at| cluster.restart(at));
        cluster.agreed();
        cluster.create(3, "after");
        let is_new = |image: Arc<ClusterImage>| image.voters.values().all(|voter| voter.port == PORT + 10);
        cluster.until("the metadata have the new addresses", 10, || cluster.image(0).is_some_and(is_new));
        assert!(cluster.image(0).is_some_and(|image| image.topic("before").is_some()));
    }
}

#[test]
fn a_silent_broker_is_fenced_until_it_is_heard_again() {
    let cluster = Cluster::new(1, 3, 1, 0);
    cluster.agreed();
    let is_fenced = || cluster.image(0).is_some_and(|image| image.brokers[&BrokerId(4)].fenced);
    cluster.until("the broker serves", 10, || !is_fenced());
    cluster.cut_off(3, true);
    cluster.world.run_for(Duration::from_secs(5));
    assert!(!is_fenced(), "its session has not ended");
    cluster.until("the broker is fenced", 10, is_fenced);
    cluster.cut_off(3, false);
    cluster.until("the broker serves again", 10, || !is_fenced());
    // It has followed without a vote.
    cluster.agreed();
}

/// No new entry tells the broker who leads.
#[test]
fn a_broker_comes_back_while_nothing_changes() {
    let cluster = Cluster::new(1, 3, 1, 0);
    cluster.agreed();
    let is_fenced = || cluster.image(0).is_some_and(|image| image.brokers[&BrokerId(4)].fenced);
    cluster.until("the broker serves", 10, || !is_fenced());
    cluster.stop(3);
    cluster.until("the broker is fenced", 1, is_fenced);
    cluster.restart(3);
    cluster.until("the broker serves again", 10, || cluster.image(3).is_some() && !is_fenced());
}

#[test]
fn a_node_knows_for_how_long_it_has_been_behind() {
    let cluster = Cluster::new(1, 3, 1, 0);
    let leader = cluster.agreed();
    let lag_ms = |at: usize| cluster.controller(at).status().lag_ms;
    cluster.world.run_for(Duration::from_secs(30));
    assert!((0..4).all(|at| lag_ms(at) <= 1000), "nothing has changed: {:?}", [0, 1, 2, 3].map(lag_ms));
    assert_eq!(lag_ms(leader), 0);
    let lost = [(leader + 1) % 3, 3];
    lost.iter().for_each(|at| cluster.cut_off(*at, true));
    cluster.world.run_for(Duration::from_secs(5));
    assert!(lost.iter().all(|at| (4900..=6000).contains(&lag_ms(*at))), "{:?}", lost.map(lag_ms));
    lost.iter().for_each(|at| cluster.cut_off(*at, false));
    cluster.until("they have caught up", 10, || lost.iter().all(|at| lag_ms(*at) <= 1000));
}

/// As a program of an older version would ask.
#[test]
fn a_node_that_does_not_support_the_levels_of_a_cluster_gets_no_metadata() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    assert_eq!(cluster.image(leader).map(|image| image.controllers.len()), Some(3), "the voters have told theirs");
    let (node, directory, levels) = (BrokerId(4), Uuid::nil(), SupportedLevels::from_iter([]));
    let observer = Observer { id: 9, node, directory, controller: None, joins: true, levels };
    let fetch = NodeRequest::Fetch { cluster_id: CLUSTER.to_owned(), observer, next: 1, stored: 0, wait_ms: 0 };
    let controller = cluster.controller(leader);
    let answer = on_node(&cluster.world, &cluster.machines[leader].node, async move |_| {
        controller.answer(node_messages::encode(&fetch, &[])).await.expect("an answer")
    });
    let (answer, _) = node_messages::decode::<NodeResponse>(answer).expect("ours");
    let why = "node 4 does not support level 1 of the feature eligible.leader.replicas.version, only 0";
    assert_eq!(answer, NodeResponse::Refused(CommandError::new(ErrorCode::UnsupportedVersion, why)));
}

/// As if newer programs had raised the level while this one was away.
#[test]
fn a_voter_that_does_not_support_a_level_of_its_cluster_ends() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    let (controller, node) = (cluster.controller(leader), &cluster.machines[leader].node);
    on_node(&cluster.world, node, async move |_| {
        let raised = MetadataRecord::FeatureLevelChanged { name: "of.tomorrow".into(), level: 1 };
        let mut image = ClusterImage::clone(&controller.node.image());
        image.apply(&raised);
        let fate = controller.node.replica().propose(encode_records(&[raised]), &Bytes::new(), image);
        assert!(fate.is_ok(), "it leads");
    });
    cluster.world.run_for(Duration::from_secs(1));
    let exit = node.exited().expect("it has ended");
    assert_eq!(exit.code, i32::from(ExitReason::Damaged.code()));
    let words = ["of.tomorrow has level 1", "Run the same version of Coreline as the other nodes"];
    assert!(words.iter().all(|word| exit.message.contains(word)), "{}", exit.message);
}

#[test]
fn a_member_of_a_cluster_is_freed_when_it_ends() {
    for is_stopped in [false, true] {
        let cluster = Cluster::new(1, 3, 0, 1);
        cluster.agreed();
        let controller = |(controller, _): &Opened| Rc::downgrade(controller);
        let freed = cluster.machines[0].running.borrow().as_ref().map(controller).expect("it runs");
        if is_stopped {
            cluster.stop(0)
        } else {
            cluster.crash(0, CrashKind::Kill)
        }
        assert!(freed.upgrade().is_none(), "stopped in order: {is_stopped}");
    }
}
