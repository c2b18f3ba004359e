//! Simulated nodes of several shards with the real log and handlers, but without Raft, and a client.

use crate::handlers::Handlers;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use coreline_cluster::controller::node_messages::{Follower, QuorumState};
use coreline_cluster::controller::{
    self, ClusterImage, Command, Member, MetadataRecord, NamedAddress, NewTopic, Outcome, PartitionImage,
};
use coreline_cluster::settings::topic_config;
use coreline_config::{BrokerConfig, Endpoint, ListenerId};
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::protocol;
use coreline_io::sim::{SimNode, SimOptions, SimWorld};
use coreline_io::sync::Semaphore;
use coreline_io::{ListenOptions, Runtime, Socket, Stream, TaskGroup};
use coreline_node::Shard;
use coreline_node::apply_image::role_of;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::connection_hand_over::{Arrivals, ConnectionMover};
use coreline_node::cores::connection_steering::SteeringRules;
use coreline_node::cores::core_brokers::CoreBrokers;
use coreline_node::cores::messages::{BrokerMesh, Event, Reply, Request};
use coreline_node::cores::partition_gate::PartitionGate;
use coreline_node::cores::partition_requests;
use coreline_node::metrics::{Latencies, Meters, RoutingCounts, core_load};
use coreline_node::net::ConnectionSlots;
use coreline_node::net::connection::ConnectionLimits;
use coreline_node::net::listener::{ListenerOptions, OpenListener};
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::net::timeline::CurrentRequest;
use coreline_node::peers::Peers;
use coreline_node::security::ServerSecurity;
use coreline_node::write_refusals::WriteRefusals;
use coreline_security::authorizer::AuthorizerRules;
use coreline_shards::{Blocking, MeshHandler, ReplyTo, ShardId};
use coreline_store::{EndOffsets, LogStore, PartitionSpec, StoreOptions};
use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, Request as CodecRequest, StrBytes};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(super) const SHARDS: usize = 3;
const PORT: u16 = 9092;
/// The memory for requests of each shard.
const REQUEST_MEMORY: usize = 64 << 20;
/// The port of the second listener, and the address that its clients are told.
pub(super) const SECOND_PORT: u16 = 9050;
pub(super) const SECOND_ADDRESS: (&str, u16) = ("inside.example.org", 19_050);
/// The settings of a node that others can join.
pub(super) const MEMBER: &[(&str, &str)] =
    &[("listeners", "PLAINTEXT://10.0.0.1:9092,C://10.0.0.1:9093"), ("controller.listener.names", "C")];

/// The handlers of the shards that serve.
type ServingShards = Rc<RefCell<Vec<Rc<Handlers>>>>;

pub(super) struct Node {
    pub(super) world: Rc<SimWorld>,
    pub(super) node: SimNode,
    pub(super) handlers: ServingShards,
    /// The connection movers of the shards.
    movers: Rc<RefCell<Vec<Rc<ConnectionMover>>>>,
    /// The memory for requests of the shards.
    memories: Rc<RefCell<Vec<RequestMemory>>>,
    pub(super) active_controller: Rc<ActiveController>,
    /// Who may do what, and what clients have used of their quotas.
    pub(super) security: Arc<ServerSecurity>,
    /// The registered schemas. Tests stand for the registry, which publishes them.
    pub(super) schemas: KnownSchemas,
    /// Counts the connections of all shards.
    pub(super) slots: ConnectionSlots,
}

/// Returns rules by which connections move after a few requests, because tests are short.
fn quick_steering() -> SteeringRules {
    let stay_min = Duration::from_micros(100);
    SteeringRules { requests_min: 4, window: 16, stay_min, ..SteeringRules::default() }
}

struct MeshRouter {
    handlers: OnceCell<Rc<Handlers>>,
    runtime: Runtime,
    arrivals: Rc<Arrivals>,
}

impl MeshHandler<BrokerMesh> for MeshRouter {
    fn on_request(&self, _from: ShardId, request: Request, reply: ReplyTo<BrokerMesh>) {
        let handlers = Rc::clone(self.handlers.get().expect("the shard exists before other shards send requests"));
        match request {
            Request::Partitions(request, quota) => partition_requests::serve(handlers.shard(), request, quota, reply),
            Request::Latencies { span, slowest } => {
                drop(self.runtime.spawn(TaskGroup::Background, "latencies", async move {
                    let shard = handlers.shard();
                    reply.send(Reply::Latencies(shard.latencies.snapshot(&shard.runtime, span, slowest).await));
                }));
            }
            Request::Load { with_topics } => {
                drop(self.runtime.spawn(TaskGroup::Background, "load", async move {
                    reply.send(Reply::Load(Box::new(core_load(handlers.shard(), with_topics).await)));
                }));
            }
            Request::Publish(image) => {
                apply(handlers.shard(), image);
                reply.send(Reply::Done);
            }
            Request::Submit(command) => {
                drop(self.runtime.spawn(TaskGroup::Requests, "submit", async move {
                    reply.send(Reply::Submitted(handlers.shard().controller.submit(*command).await));
                }));
            }
            Request::CallQuorum(call) => {
                drop(self.runtime.spawn(TaskGroup::Requests, "quorum", async move {
                    reply.send(Reply::Quorum(Box::new(handlers.shard().controller.call_quorum(*call).await)));
                }));
            }
            Request::LogSizes(ids) => {
                drop(self.runtime.spawn(TaskGroup::Requests, "log sizes", async move {
                    reply.send(Reply::LogSizes(handlers.shard().log_sizes(ids).await));
                }));
            }
            Request::Feature(call) => {
                drop(self.runtime.spawn(TaskGroup::Requests, "call of a feature", async move {
                    reply.send(Reply::Feature(handlers.features().taking(&call).on_call(call).await));
                }));
            }
            other => unreachable!("{other:?} is handled by the server, which these tests do not run"),
        }
    }

    fn on_event(&self, from: ShardId, event: Event) {
        match event {
            Event::Connection(connection) => self.arrivals.push(connection),
            event => self.handlers.get().expect("the shard exists").dispatcher.on_event(from, event),
        }
    }
}

fn apply(shard: &Shard, image: Arc<ClusterImage>) {
    let (old, here) = (shard.image(), shard.node_id());
    let part = |partition: &PartitionImage| (partition.leader_epoch, role_of(partition, here));
    for topic in image.topics() {
        let before = old.topic_by_id(topic.id);
        for (index, partition) in topic.partitions.iter().enumerate().filter(|(_, partition)| shard.owns(partition)) {
            let known = before.and_then(|topic| topic.partitions.get(index)).filter(|known| shard.owns(known));
            if known.map(part) != Some(part(partition)) {
                let (leader_epoch, role) = part(partition);
                let (id, config) = (topic.partition_id(index), Arc::new(topic_config(&shard.config, &image, topic).0));
                let (topic, all_in_sync) = (Arc::clone(&topic.directory), partition.all_in_sync());
                shard.store.assign(PartitionSpec { id, topic, leader_epoch, config, role, all_in_sync });
            }
        }
    }
    shard.controller.publish(image);
}

/// Stands for the active controller of all nodes.
#[derive(Default)]
pub(super) struct ActiveController {
    /// Shard 0 of the first node, which does the work.
    shard: OnceCell<Rc<Shard>>,
    /// While this is true, commands wait.
    pub(super) is_away: Cell<bool>,
    /// The number of commands that have come while it was away.
    pub(super) waited: Cell<usize>,
}

/// Does the work of the controller: evaluates a command, and publishes the new image to all shards.
fn submit(
    active: Rc<ActiveController>,
    other_nodes: Rc<Vec<ServingShards>>,
    command: Command,
) -> LocalBoxFuture<'static, Result<Outcome, controller::CommandError>> {
    Box::pin(async move {
        let shard = active.shard.get().expect("the shard exists");
        active.waited.set(active.waited.get() + usize::from(active.is_away.get()));
        while active.is_away.get() {
            shard.runtime.sleep(Duration::from_millis(10)).await;
        }
        let mut image = (*shard.image()).clone();
        let mut random = || shard.runtime.next_u64();
        let policies = Default::default();
        let mut context = controller::Context { now_ms: shard.runtime.wall_ms(), ..context(&mut random, &policies) };
        let (records, outcome) = controller::evaluate(&image, &command, &mut context);
        records.iter().for_each(|record| image.apply(record));
        image.index += 1;
        let image = Arc::new(image);
        apply(shard, Arc::clone(&image));
        for handlers in other_nodes.iter().flat_map(|node| node.borrow().clone()) {
            apply(handlers.shard(), Arc::clone(&image));
        }
        for other in ShardId::all(shard.mesh.count()).skip(1) {
            let reply = shard.mesh.call(other, Request::Publish(Arc::clone(&image))).await;
            assert!(matches!(reply, Ok(Reply::Done)));
        }
        Ok(outcome)
    })
}

fn context<'a>(
    random: &'a mut dyn FnMut() -> u64,
    policies: &'a controller::commands::PolicyCheck,
) -> controller::Context<'a> {
    controller::Context {
        num_partitions: 1,
        replication_factor: 1,
        delete_topics: true,
        now_ms: 0,
        elections: controller::elections::ElectionSettings::default(),
        policies,
        random,
        is_alive: &|_| false,
        is_running: &|_| false,
        may_have_ended: &|_| false,
        may_serve_soon: &|_, _| false,
        salvaged_end: &|_, _| None,
        disk_of: &|_| controller::broker_sessions::DiskState::HasRoom,
        standing_of: &|_| coreline_cluster::stalls::Standing::Healthy,
        comparison: None,
    }
}

/// Answers for a quorum of one.
fn describe_quorum(image: &ClusterImage) -> QuorumState {
    let leader = BrokerId(1);
    let voter = Follower { node: leader, last: image.index, heard_ms: 1, caught_up_ms: 1, ..Follower::default() };
    QuorumState { leader, term: image.term, committed: image.index, voters: vec![voter], ..QuorumState::default() }
}

/// Returns the metadata of a new cluster. Its brokers have the ids 1, 2, …
fn first_image(machines: &[SimNode]) -> Arc<ClusterImage> {
    let mut image = ClusterImage::default();
    let runtime = machines[0].runtime();
    let mut random = || runtime.next_u64();
    let policies = Default::default();
    let mut context = context(&mut random, &policies);
    let mut commands = vec![
        Command::Format { cluster_id: "cluster".into() },
        Command::ChangeShards { broker: None, epoch: None, shards: SHARDS as u16 },
    ];
    for (id, machine) in (1..).map(BrokerId).zip(machines) {
        let host = machine.ip().to_string();
        let listener = NamedAddress { name: "PLAINTEXT".into(), host: host.clone(), port: PORT };
        let member = (machines.len() > 1).then(|| Member { listeners: vec![listener], ..Member::default() });
        let is_member = member.is_some();
        commands.push(Command::RegisterBroker { id, host, port: PORT, rack: None, served: None, member });
        let serves = Command::Heartbeat { id, epoch: 0, serves: true, disk: Default::default() };
        commands.extend(is_member.then_some(serves));
    }
    for command in commands {
        let (records, _) = controller::evaluate(&image, &command, &mut context);
        records.iter().for_each(|record| image.apply(record));
    }
    image.term = 3;
    Arc::new(image)
}

impl Node {
    pub(super) fn start(seed: u64, settings: &'static [(&'static str, &'static str)]) -> Self {
        Self::start_cluster(seed, 1, settings).remove(0)
    }

    /// Starts a node with an authorizer.
    pub(super) fn start_guarded(seed: u64, rules: AuthorizerRules) -> Self {
        Self::start_all(seed, 1, &[], Some(rules)).remove(0)
    }

    /// Starts nodes with the ids 1, 2, … that share their metadata.
    pub(super) fn start_cluster(
        seed: u64,
        nodes: usize,
        settings: &'static [(&'static str, &'static str)],
    ) -> Vec<Self> {
        Self::start_all(seed, nodes, settings, None)
    }

    fn start_all(
        seed: u64,
        nodes: usize,
        settings: &'static [(&'static str, &'static str)],
        rules: Option<AuthorizerRules>,
    ) -> Vec<Self> {
        let world = Rc::new(SimWorld::new(seed, SimOptions::default()));
        let name = |n: usize| if n == 0 { "broker".to_owned() } else { format!("broker-{}", n + 1) };
        let machines: Vec<SimNode> = (0..nodes).map(|n| world.node(&name(n))).collect();
        let image = first_image(&machines);
        let handlers: Vec<ServingShards> = machines.iter().map(|_| Rc::default()).collect();
        let other_nodes = Rc::new(handlers[1..].to_vec());
        let active = Rc::<ActiveController>::default();
        let start = |((id, node), handlers): ((i32, SimNode), ServingShards)| {
            let controller = (Rc::clone(&active), Rc::clone(&other_nodes));
            let node_id = [("node.id".to_owned(), id.to_string())];
            let settings = settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
            let config = Arc::new(BrokerConfig::from_settings(node_id.into_iter().chain(settings)).unwrap());
            let guarded = config.listeners.iter().map(|listener| listener.security.clone()).collect();
            let security = ServerSecurity::new(guarded, rules.clone().or_else(|| config.authorizer()));
            Self::start_one((&world, node), handlers, Arc::clone(&image), controller, (config, security))
        };
        (1..).zip(machines).zip(handlers).map(start).collect()
    }

    fn start_one(
        (world, node): (&Rc<SimWorld>, SimNode),
        handlers: ServingShards,
        image: Arc<ClusterImage>,
        (active_controller, other_nodes): (Rc<ActiveController>, Rc<Vec<ServingShards>>),
        (config, security): (Arc<BrokerConfig>, Arc<ServerSecurity>),
    ) -> Self {
        let all = Rc::clone(&handlers);
        let movers: Rc<RefCell<Vec<_>>> = Rc::default();
        let all_movers = Rc::clone(&movers);
        let memories: Rc<RefCell<Vec<RequestMemory>>> = Rc::default();
        let all_memories = Rc::clone(&memories);
        let (active, guard) = (Rc::clone(&active_controller), Arc::clone(&security));
        let schemas = KnownSchemas::default();
        let all_schemas = schemas.clone();
        let slots = ConnectionSlots::new(1000 * SHARDS);
        let all_slots = slots.clone();
        let shards = coreline_shards::sim::start::<BrokerMesh, _, _, Infallible>(&node, SHARDS, move |ctx| {
            let (image, all, movers) = (Arc::clone(&image), Rc::clone(&all), Rc::clone(&all_movers));
            let (memories, slots) = (Rc::clone(&all_memories), all_slots.clone());
            let (active, other_nodes) = (Rc::clone(&active), Rc::clone(&other_nodes));
            let (config, security, schemas) = (Arc::clone(&config), Arc::clone(&guard), all_schemas.clone());
            async move {
                let runtime = ctx.runtime.clone();
                let id = config.node_id;
                let fatal = Rc::new(|reason, message| panic!("{reason:?}: {message}"));
                let mut options = StoreOptions::new(Path::new(SimNode::DATA_DIR), ctx.shard.0, fatal);
                options.journal_file_bytes = 4 << 20;
                options.schemas = schemas;
                let store = LogStore::open(runtime.clone(), options).await.unwrap();
                store.assignments_complete();
                let controller = if ctx.shard == ShardId(0) {
                    let (active, other_nodes) = (Rc::clone(&active), Rc::clone(&other_nodes));
                    let state = describe_quorum(&image);
                    let call_quorum = move |_| -> LocalBoxFuture<'static, _> {
                        let state = state.clone();
                        Box::pin(async move { Ok(state) })
                    };
                    ControllerHandle::new(
                        image,
                        move |command| submit(Rc::clone(&active), Rc::clone(&other_nodes), command),
                        call_quorum,
                    )
                } else {
                    ControllerHandle::remote(image, ctx.mesh.clone())
                };
                let latencies = Rc::new(Latencies::new(ctx.shard.0));
                let cores = CoreBrokers::from_config(&config, ctx.shards).unwrap();
                let meters = Rc::<Meters>::default();
                let shard = Rc::new(Shard {
                    runtime: runtime.clone(),
                    id: ctx.shard,
                    shards: ctx.shards,
                    first_copies: coreline_node::incomplete_new_replicas::FirstCopies::new(config.clone()),
                    session_slots: coreline_formats::protocol::fetch_session::SessionSlots::shared(
                        config.fetch_session_slots,
                    ),
                    config,
                    store: coreline_node::disks::Stores::one(store),
                    mesh: ctx.mesh.clone(),
                    jobs: coreline_jobs::Jobs::new(runtime.clone()),
                    peers: Peers::new(runtime.clone(), Blocking::inline(), format!("broker-{id}")),
                    controller,
                    addresses: vec![
                        Endpoint { host: runtime.ip().to_string(), port: PORT },
                        Endpoint { host: SECOND_ADDRESS.0.to_owned(), port: SECOND_ADDRESS.1 },
                    ],
                    cores: cores.clone(),
                    shutdown: ctx.shutdown.clone(),
                    latencies: Rc::clone(&latencies),
                    meters: Rc::clone(&meters),
                    objective: None,
                    move_pace: coreline_node::move_pace::MovePace::default(),
                    current_request: CurrentRequest::default(),
                    gate: PartitionGate::default(),
                    write_refusals: WriteRefusals::default(),
                    missing_internal_topics: std::cell::RefCell::default(),
                    helpers: coreline_shards::Blocking::inline(),
                    long_work: coreline_node::long_work::LongWork::new(Blocking::inline()),
                    coordinator_work: coreline_node::long_work::LongWork::new(Blocking::inline()),
                    move_lock: Semaphore::new(1),
                    audit: None,
                    offset_resets: RefCell::default(),
                    producer_ids: Default::default(),
                    lease: coreline_node::leader_lease::Lease::default(),
                    symptom: std::cell::Cell::default(),
                    security: Vec::new(),
                });
                if (id, ctx.shard) == (1, ShardId(0)) {
                    active.shard.set(Rc::clone(&shard)).expect("once");
                }
                let handlers = Handlers::new(shard);
                let arrivals = Rc::<Arrivals>::default();
                let mesh = ctx.mesh.clone();
                let send = Box::new(move |to, connection| -> LocalBoxFuture<'static, ()> {
                    let mesh = mesh.clone();
                    Box::pin(
                        async move { mesh.post(to, Event::Connection(connection)).await.expect("the mesh is open") },
                    )
                });
                let mover =
                    ConnectionMover::new(ctx.shard, quick_steering(), None, runtime.now(), Rc::clone(&arrivals), send);
                movers.borrow_mut().push(Rc::clone(&mover));
                let handlers_here = OnceCell::from(Rc::clone(&handlers));
                let router = MeshRouter { handlers: handlers_here, runtime: runtime.clone(), arrivals };
                ctx.mesh.serve(Rc::new(router));
                let address = SocketAddr::new(runtime.ip(), PORT);
                let listener = runtime.listen(address, ListenOptions::default()).await.unwrap();
                let memory = RequestMemory::new(REQUEST_MEMORY);
                memories.borrow_mut().push(memory.clone());
                let options = ListenerOptions {
                    limits: ConnectionLimits { request_bytes_max: 10 << 20, memory, latencies, meters, security },
                    idle: None,
                    slots,
                    mover: Some(mover),
                };
                all.borrow_mut().push(Rc::clone(&handlers));
                let address = SocketAddr::new(runtime.ip(), SECOND_PORT);
                let second = runtime.listen(address, ListenOptions::default()).await.unwrap();
                let mut listeners = vec![
                    OpenListener { socket: listener, id: ListenerId(0), core: None },
                    OpenListener { socket: second, id: ListenerId(1), core: None },
                ];
                if let Some(cores) = cores {
                    let address = SocketAddr::new(runtime.ip(), cores.port(ctx.shard.0));
                    let options = ListenOptions { reuse_port: false, ..ListenOptions::default() };
                    let socket = runtime.listen(address, options).await.unwrap();
                    listeners.push(OpenListener { socket, id: ListenerId(0), core: Some(ctx.shard) });
                }
                Rc::clone(&handlers.dispatcher).serve(listeners, options).await;
                Ok(())
            }
        });
        // The shards run until the simulated world is dropped.
        std::mem::forget(shards);
        Self { world: Rc::clone(world), node, handlers, movers, memories, active_controller, security, schemas, slots }
    }

    pub(super) fn runtime(&self) -> Runtime {
        self.world.node("client").runtime()
    }

    pub(super) async fn connect(&self) -> Client {
        self.connect_to(PORT).await
    }

    pub(super) async fn connect_to(&self, port: u16) -> Client {
        let address = SocketAddr::new(self.node.ip(), port);
        loop {
            if self.handlers.borrow().len() == SHARDS
                && let Ok(stream) = self.runtime().connect(address).await
            {
                return Client { stream, got: BytesMut::new(), next_id: 0 };
            }
            self.runtime().sleep(std::time::Duration::from_millis(1)).await;
        }
    }

    pub(super) async fn create(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        drop(self.connect().await);
        let handlers = Rc::clone(&self.handlers.borrow()[0]);
        let configs = configs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let topic = NewTopic { name: name.into(), partitions, replication_factor: 1, assignments: Vec::new(), configs };
        let command = Command::CreateTopics { topics: vec![topic], validate_only: false };
        match handlers.shard().controller.submit(command).await.unwrap() {
            Outcome::Topics(outcomes) => assert!(outcomes[0].result.is_ok(), "{outcomes:?}"),
            other => panic!("{other:?}"),
        }
    }

    /// Changes the metadata of all nodes, as the controller does. All nodes must have been connected to before.
    pub(super) fn decide(nodes: &[Self], records: &[MetadataRecord]) {
        let mut image = (*nodes[0].image()).clone();
        records.iter().for_each(|record| image.apply(record));
        image.index += 1;
        let image = Arc::new(image);
        for handlers in nodes.iter().flat_map(|node| node.handlers.borrow().clone()) {
            apply(handlers.shard(), Arc::clone(&image));
        }
    }

    /// Returns how many bytes of requests all shards account for.
    pub(super) fn request_bytes(&self) -> usize {
        self.memories.borrow().iter().map(|memory| REQUEST_MEMORY - memory.available()).sum()
    }

    /// Returns the sums over all shards.
    pub(super) fn routing_counts(&self) -> RoutingCounts {
        self.movers.borrow().iter().fold(RoutingCounts::default(), |sum, mover| {
            let RoutingCounts { local, remote, moved_out, moved_in } = mover.counts().get();
            RoutingCounts {
                local: sum.local + local,
                remote: sum.remote + remote,
                moved_out: sum.moved_out + moved_out,
                moved_in: sum.moved_in + moved_in,
            }
        })
    }

    pub(super) fn image(&self) -> Arc<ClusterImage> {
        self.handlers.borrow()[0].shard().image()
    }

    /// Returns where the log of a partition begins and ends; `None` while it is not loaded.
    pub(super) fn end_offsets(&self, id: PartitionId) -> Option<EndOffsets> {
        self.handlers.borrow().iter().find_map(|handlers| handlers.shard().store.log(id).end_offsets())
    }

    /// Returns the number of fetches that wait for records.
    pub(super) fn waiting_fetches(&self) -> usize {
        self.handlers.borrow().iter().map(|handlers| handlers.dispatcher.fetch.watches().waiting()).sum()
    }

    /// Waits until something is true.
    pub(super) async fn until(&self, is_true: impl Fn() -> bool) {
        while !is_true() {
            self.runtime().sleep(Duration::from_millis(1)).await;
        }
    }
}

pub(super) struct Client {
    pub(super) stream: Socket,
    got: BytesMut,
    next_id: i32,
}

impl Client {
    pub(super) async fn raw(&self, bytes: Bytes) {
        let mut parts = VecDeque::from([bytes]);
        self.stream.write_all(&mut parts).await.unwrap();
    }

    /// Sends a request.
    pub(super) async fn send<T: CodecRequest>(&mut self, version: i16, request: &T) -> i32 {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).unwrap();
        self.send_body(T::KEY, version, &body).await
    }

    async fn send_body(&mut self, key: i16, version: i16, body: &[u8]) -> i32 {
        self.next_id += 1;
        let is_flexible = protocol::Api::requested(key, version).unwrap().flexible(version);
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        let header = RequestHeader::default()
            .with_request_api_key(key)
            .with_request_api_version(version)
            .with_correlation_id(self.next_id)
            .with_client_id(Some(StrBytes::from_static_str("test")));
        header.encode(&mut frame, if is_flexible { 2 } else { 1 }).unwrap();
        frame.put_slice(body);
        let size = frame.len() as i32 - 4;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        self.raw(frame.freeze()).await;
        self.next_id
    }

    /// Returns the next frame without its size, or `None` if the broker has closed the connection.
    pub(super) async fn receive_frame(&mut self) -> Option<Bytes> {
        loop {
            if let Some(prefix) = self.got.first_chunk::<4>() {
                let size = u32::from_be_bytes(*prefix) as usize;
                if self.got.len() >= 4 + size {
                    self.got.advance(4);
                    return Some(self.got.split_to(size).freeze());
                }
            }
            self.got.reserve(65536);
            if !matches!(self.stream.read(&mut self.got).await, Ok(n) if n > 0) {
                return None;
            }
        }
    }

    pub(super) async fn receive<T: CodecRequest>(&mut self, version: i16) -> Option<(i32, T::Response)> {
        let mut frame = self.receive_frame().await?;
        // The codec does not know Coreline's own APIs, which all have the first header.
        let header_version = ApiKey::try_from(T::KEY).map_or(0, |key| key.response_header_version(version));
        let header = ResponseHeader::decode(&mut frame, header_version).unwrap();
        let response = T::Response::decode(&mut frame, version).unwrap();
        assert!(frame.is_empty(), "{} bytes after the response", frame.len());
        Some((header.correlation_id, response))
    }

    /// Sends a body that the codec does not know. Returns the body of the response, or `None` if the broker has closed
    /// the connection.
    pub(super) async fn ask_bytes(&mut self, key: protocol::ApiKey, version: i16, body: &[u8]) -> Option<Bytes> {
        let sent = self.send_body(key.code(), version, body).await;
        let mut response = self.receive_frame().await?;
        assert_eq!(response.get_i32(), sent);
        response.advance(usize::from(protocol::Api::of(key).flexible_response_header(version)));
        Some(response)
    }

    pub(super) async fn ask<T: CodecRequest>(&mut self, version: i16, request: &T) -> T::Response {
        let sent = self.send(version, request).await;
        let (id, response) = self.receive::<T>(version).await.expect("a response");
        assert_eq!(id, sent);
        response
    }
}

pub(super) fn batch(values: &[&str]) -> Bytes {
    produced_batch(values, -1, -1, -1)
}

pub(super) fn produced_batch(values: &[&str], producer_id: i64, epoch: i16, sequence: i32) -> Bytes {
    let mut builder = BatchBuilder::default().producer(ProducerId(producer_id), ProducerEpoch(epoch), sequence);
    for (i, value) in values.iter().enumerate() {
        builder.push(1000 + i as i64, None, Some(value.as_bytes()));
    }
    builder.build(Offset(0), LeaderEpoch(-1)).into()
}

/// Returns the values of all records in whole batches.
pub(super) fn values(records: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    for batch in coreline_formats::log::batch::batches(records) {
        let (header, range) = batch.expect("whole batches");
        for record in coreline_formats::log::batch::records(&header, &records[range]) {
            let record = record.expect("whole records");
            found.push(String::from_utf8(record.value.expect("a value").to_vec()).unwrap());
        }
    }
    found
}
