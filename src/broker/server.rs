//! Starts, runs and stops a node over its shards. The same code runs on glommio and in the simulator.
//!
//! ```text
//! shard 0: answer health checks → lock the data directory → load the metadata → find the ports → register
//!          → (new number of shards: drain all journals, place partitions again)
//!          → send Start(image, ports) to the others → open the own log → all ready → bind
//!          → send Serve
//! others:  wait for Start → open the own log → bind → answer → wait for Serve
//! all:     accept until the node is asked to stop → in a cluster: serve until the partitions have other leaders
//!          → finish current requests → flush and close the log
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `node` | what all shards share |
//! | `cluster_defaults` | gives a new broker the defaults of its cluster that protect records, or refuses it |
//! | `open_disks` | finds the log directories, if there are several, and the replicas in them |
//! | `open_shard` | opens the log of a shard, and puts together what the shard has |
//! | `shard_count` | places the partitions again if the number of shards has changed |
//! | `mesh_router` | takes the messages of other shards |
//! | `linux` | runs a node on the threads of a real machine |
//! | `error` | why a node does not start |

mod cluster_defaults;
mod error;
#[cfg(feature = "uring")]
pub mod linux;
mod mesh_router;
mod node;
mod open_disks;
mod open_shard;
mod shard_count;
#[cfg(test)]
pub(super) mod tests;

pub use super::open_listeners::open_metrics_listener;
pub use error::ServerError;
pub use node::{MetadataHook, Node, Ready, StoreTuning};

use super::controller_service::serve_nodes;
use super::features::audit;
use super::handlers::Handlers;
use super::metrics::endpoint::{Endpoint as MetricsEndpoint, GatherReport, ReadQuorum};
use super::metrics::has_full_disk;
use super::open_listeners::{open_listeners, probe_ports};
use super::self_test;
use coreline_cluster::controller::{ClusterImage, NamedAddress, required_levels};
use coreline_config::{BrokerConfig, Endpoint, Listener, ListenerId};
use coreline_controller::{Controller, ControllerHelpers};
use coreline_io::TaskGroup;
use coreline_io::sync::{OneshotReceiver, OneshotSender, oneshot};
use coreline_jobs::spawn_until;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::balancing;
use coreline_node::cores::connection_hand_over::{Arrivals, ConnectionMover};
use coreline_node::cores::connection_spreading::LoadBoard;
use coreline_node::cores::connection_steering::SteeringRules;
use coreline_node::cores::messages::{BrokerMesh, Event, Reply, Request};
use coreline_node::exit_codes::ExitReason;
use coreline_node::metrics::RoutingCounts;
use coreline_node::net::connection::ConnectionLimits;
use coreline_node::net::listener::{ListenerOptions, OpenListener};
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::peers::Peers;
use coreline_node::security::outgoing::Outgoing;
use coreline_node::security::tls::check_node_certificates;
use coreline_node::{Shard, disks};
use coreline_shards::{ShardContext, ShardId};
use error::{command_error, controller_error, data_dir_error, store_error};
use futures_util::future::LocalBoxFuture;
use mesh_router::{MeshRouter, Start, apply};
use open_shard::open;
use shard_count::{apply_shard_count, knows_shard_count};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Runs one shard. Returns when the node was asked to stop and this shard's log is flushed.
///
/// # Errors
/// The node cannot start, or this shard's log cannot be flushed when the node stops. All shards stop then.
pub async fn run_shard(ctx: ShardContext<BrokerMesh>, node: Node) -> Result<(), ServerError> {
    let (router, started, served) = MeshRouter::new(ctx.runtime.clone());
    ctx.mesh.serve(router.clone());
    if ctx.shard == ShardId(0) {
        run_first(ctx, node, &router).await
    } else {
        run_other(ctx, node, &router, started, served).await
    }
}

/// Opens the data directory and the metadata in it. From then on, other nodes are answered.
async fn open_metadata(ctx: &ShardContext<BrokerMesh>, node: &Node) -> Result<(Rc<Controller>, Observed), ServerError> {
    let (rt, config) = (&ctx.runtime, &node.config);
    // First of all: until then, health checks report that core 0 does not respond.
    let observed = start_endpoint(ctx, node);
    disks::check_metadata_dir(rt, config).await?;
    disks::create_durably(rt, &config.data_dir).await.map_err(|e| data_dir_error(config, &e))?;
    Controller::check_directory(rt, config).await.map_err(|e| controller_error(config, &e))?;
    let lock = rt.try_lock(&config.data_dir.join(".lock")).map_err(|e| data_dir_error(config, &e))?;
    assert!(node.lock.set(Box::new(lock)).is_ok(), "a node starts once");
    cluster_defaults::recall(rt, config).await?;
    for security in [&node.security, &node.controller_security] {
        let loaded = security.load(&node.helpers).await;
        loaded.map_err(ServerError::configuration)?;
    }
    node.metrics_address.clone()?;
    let helpers = ControllerHelpers {
        lookups: node.lookups.clone(),
        workers: node.helpers.clone(),
        long_workers: node.long_helpers.clone(),
    };
    let controller = Controller::open(rt.clone(), config.clone(), node.fatal.clone(), helpers)
        .await
        .map_err(|e| controller_error(config, &e))?;
    // After the metadata, which may name other stores.
    if config.to_controllers.tls.is_some() || config.to_brokers.tls.is_some() {
        let (settings, now_ms) = (Arc::clone(config), rt.wall_ms());
        let checked = node.helpers.run(move || check_node_certificates(&settings, now_ms)).await;
        checked.unwrap_or(Ok(())).map_err(ServerError::configuration)?;
    }
    let (security, meters) = (Arc::clone(&node.controller_security), Rc::clone(&observed.controller_listener));
    let metrics_page = serve_nodes(rt, &controller, security, meters, node.recorder(rt)).await?;
    observed.endpoint.share_page(&metrics_page);
    Ok((controller, observed))
}

/// Runs shard 0, which starts the others.
async fn run_first(ctx: ShardContext<BrokerMesh>, node: Node, router: &Rc<MeshRouter>) -> Result<(), ServerError> {
    let rt = &ctx.runtime;
    let config = &node.config;
    let (controller, observed) = open_metadata(&ctx, &node).await?;
    if !config.quorum.is_alone() {
        observed.endpoint.begins("waiting for the other controllers");
    }
    let started = unless_stopped(&ctx, controller.start()).await.transpose();
    let Some(handle) = started.map_err(|e| controller_error(config, &e))? else {
        controller.shutdown().await;
        return Ok(());
    };
    if !config.quorum.is_broker {
        return run_controller(&ctx, &node, (&controller, handle), &observed).await;
    }
    let ports = probe_ports(rt, config).await?;
    let disks = open_disks::probe(rt, &node, &controller).await?;
    // Before any shard opens its log: the registration raises the leader epochs, which must not change while partitions
    // and coordinators are in use. It also proves that the metadata are those of this life of the process: older ones may lack
    // new partitions, whose records would be dropped.
    let joining = async {
        // Boxed, because most startups never need it.
        let adopts_later = Box::pin(cluster_defaults::adopt(rt, &node, &controller, &handle)).await?;
        register(&controller, config, &ports).await?;
        // Only now: the registration tells the cluster that this broker was upgraded.
        if !required_levels::are_reached(&handle.image()) {
            observed
                .endpoint
                .begins("waiting for the feature levels of the previous release; the log names the missing nodes");
        }
        controller.has_required_levels().await;
        Box::pin(cluster_defaults::check_backups(rt, &node, &handle.image())).await.map(|()| adopts_later)
    };
    let adopts_later = match unless_stopped(&ctx, joining).await {
        Some(registered) => registered?,
        None => {
            controller.shutdown().await;
            return Ok(());
        }
    };
    if adopts_later {
        let adopting = cluster_defaults::adopt_later(rt.clone(), node.clone(), handle.clone());
        spawn_until(rt, "defaults of the cluster", Box::pin(ctx.shutdown.requested()), Box::pin(adopting));
    }
    connect_http_side(&node);
    observed.endpoint.begins("replaying the journals");
    if let Some(disks) = disks {
        open_disks::locate(&ctx, &node, (&controller, &handle.image()), disks).await?;
    }
    let is_placed = apply_shard_count(&ctx, &node, &handle, controller.broker().epoch()).await?;
    if !(is_placed && knows_shard_count(&ctx, &node, &handle).await) {
        controller.shutdown().await;
        return Ok(());
    }
    controller.settled().await;
    let image = controller.hold_images();
    cluster_defaults::check_protections(config, &image)?;
    Box::pin(cluster_defaults::check_retention(rt, config, &image)).await?;
    let Some(handlers) = open_on_all(&ctx, &node, router, (handle, image), &ports).await? else { return Ok(()) };
    let shard = Rc::clone(handlers.shard());
    shard.meters.controller_listener.get_or_init(|| Rc::clone(&observed.controller_listener));
    // Weak, because the shard already holds the controller: a cycle would never be freed.
    let local = Rc::downgrade(&shard);
    controller.publish_to(
        ctx.mesh.clone(),
        Rc::new(move |image| {
            let shard = local.upgrade();
            Box::pin(async move {
                if let Some(shard) = shard {
                    apply(&shard, image).await;
                }
            })
        }),
    );
    let usable = unless_stopped(&ctx, Box::pin(crate::features::tiering::check_at_startup(&shard))).await;
    usable.transpose().map_err(ServerError::configuration)?;
    let listeners = open_listeners(rt, config, &ports, (ctx.shard, shard.cores.as_ref())).await?;
    drop(rt.spawn(TaskGroup::Cluster, "heartbeats", Rc::clone(controller.broker()).send_heartbeats()));
    let watched = Rc::clone(&shard);
    let is_full = async move || has_full_disk(&watched).await == Ok(true);
    drop(rt.spawn(TaskGroup::Cluster, "disk watch", Rc::clone(controller.broker()).watch_disk(is_full)));
    // A client that connects must find this broker in the metadata.
    let is_known = !ctx.shutdown.is_requested() && unless_stopped(&ctx, controller.broker().served()).await.is_some();
    let mut outcome = Ok(());
    if is_known && serve_on_all(&ctx).await? {
        let arrivals = router.arrivals.clone();
        let serving = Box::pin(serve_clients(&ctx, &node, (&controller, &observed), handlers, listeners, arrivals));
        outcome = futures_util::future::join(serving, cluster_defaults::stop_at_first_acl(&shard)).await.1;
    }
    controller.broker().stop_serving().await;
    close(&shard).await?;
    controller.shutdown().await;
    outcome
}

/// Has all shards open their logs. Returns the handlers of this one; `None` if the node was asked to stop meanwhile.
async fn open_on_all(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    router: &MeshRouter,
    (controller, image): (ControllerHandle, Arc<ClusterImage>),
    ports: &[u16],
) -> Result<Option<Rc<Handlers>>, ServerError> {
    let mut starting = Vec::new();
    for other in ShardId::all(ctx.shards).skip(1) {
        let Ok(permit) = ctx.mesh.reserve(other).await else { return stopped_early(ctx).map(|()| None) };
        starting.push(permit.call(Request::Start { image: image.clone(), ports: ports.to_vec() }));
    }
    let shard = open(ctx, node, controller, ports).await?;
    let handlers = router.open(&shard);
    for answer in starting {
        match answer.await {
            Ok(Reply::Done) => {}
            Ok(Reply::StartFailed { reason, message }) => return Err(ServerError::new(reason, message)),
            Err(_) => {
                stopped_early(ctx)?;
                return close(&shard).await.map(|()| None);
            }
            Ok(other) => unreachable!("expected Done or StartFailed, got {other:?}"),
        }
    }
    Ok(Some(handlers))
}

/// Reports that the node is ready, and serves clients until it is asked to stop.
async fn serve_clients(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    (controller, observed): (&Rc<Controller>, &Observed),
    handlers: Rc<Handlers>,
    listeners: Vec<OpenListener>,
    arrivals: Rc<Arrivals>,
) {
    let (rt, shard) = (&ctx.runtime, Rc::clone(handlers.shard()));
    let ready = Ready {
        listeners: addresses(&node.config, &listeners),
        shards: ctx.shards,
        cluster_id: shard.image().cluster_id.clone(),
        metrics: node.metrics_address.clone().unwrap_or_default(),
    };
    observed.endpoint.serves(shard.clone(), gather_report(handlers.clone()), read_quorum(controller));
    observed.endpoint.share_page(handlers.metrics_page());
    let leftovers = self_test::remove_leftovers(rt.clone(), self_test::directories(&node.config));
    rt.spawn(TaskGroup::Background, "leftovers of a self-test", leftovers);
    // The audit log is the only job of a dedicated controller.
    if shard.audit.is_some() && !node.config.quorum.is_alone() {
        shard.spawn_until_shutdown("jobs of controllers", Rc::clone(controller).relay_stuck_jobs(shard.jobs.clone()));
    }
    if let Some(rules) = node.balance.clone() {
        shard.spawn_until_shutdown("balance", balancing::run(Rc::clone(&shard), rules));
    }
    let on_ready = node.on_ready.clone();
    rt.spawn(TaskGroup::Requests, "ready", async move { on_ready(&ready) });
    let leaving = async {
        ctx.shutdown.requested().await;
        audit::flushed(rt, node.audit_log()).await;
        controller.broker().stop_serving().await;
    };
    futures_util::future::join(accept(ctx, node, handlers, listeners, arrivals), leaving).await;
}

/// Runs a node that only votes on the metadata, until it is asked to stop.
async fn run_controller(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    (controller, handle): (&Rc<Controller>, ControllerHandle),
    observed: &Observed,
) -> Result<(), ServerError> {
    cluster_defaults::check_protections(&node.config, &handle.image())?;
    connect_http_side(node);
    handle.audit_to(node.recorder(&ctx.runtime).as_ref());
    observed.endpoint.serves_as_controller(
        node.config.clone(),
        handle.clone(),
        read_quorum(controller),
        Arc::clone(&node.controller_security),
    );
    let cluster_id = controller.directory().cluster_id();
    let metrics = node.metrics_address.clone().unwrap_or_default();
    let ready = Ready { listeners: Vec::new(), shards: ctx.shards, cluster_id, metrics };
    let on_ready = node.on_ready.clone();
    ctx.runtime.spawn(TaskGroup::Requests, "ready", async move { on_ready(&ready) });
    let checking = Box::pin(cluster_defaults::check_controller(&ctx.runtime, &node.config, &handle));
    let checking = async { unless_stopped(ctx, checking).await.unwrap_or(Ok(())) };
    let auditing = async {
        if let Some(log) = node.audit_log() {
            let (rt, config) = (&ctx.runtime, &*node.config);
            let outgoing = Outgoing::new(config.to_brokers.clone(), node.helpers.clone());
            let name = format!("controller-{}", config.node_id);
            let peers = Peers::secure(rt.clone(), node.lookups.clone(), outgoing, name, TaskGroup::Background);
            Box::pin(audit::run_on_controller(
                (rt, config, &controller.jobs),
                log,
                (handle.clone(), peers),
                ctx.shutdown.requested(),
            ))
            .await;
        }
        Ok(())
    };
    futures_util::future::try_join(checking, auditing).await?;
    ctx.shutdown.requested().await;
    controller.shutdown().await;
    Ok(())
}

/// Lets the HTTP side log and audit. Until the node has its metadata, that serves only health checks.
fn connect_http_side(node: &Node) {
    if node.http.is_some() {
        coreline_node::security::audit::http::connect(node.audit_log());
    }
}

/// Runs a shard other than shard 0.
async fn run_other(
    ctx: ShardContext<BrokerMesh>,
    node: Node,
    router: &Rc<MeshRouter>,
    started: OneshotReceiver<Start>,
    served: OneshotReceiver<()>,
) -> Result<(), ServerError> {
    let Some(Some(Start { image, ports, reply })) = unless_stopped(&ctx, started).await else { return Ok(()) };
    let handle = ControllerHandle::remote(image, ctx.mesh.clone());
    let (shard, listeners) = match open_with_listeners(&ctx, &node, handle, &ports).await {
        Ok(opened) => opened,
        Err(e) => {
            let message = format!("shard {}: {e}", ctx.shard);
            reply.send(Reply::StartFailed { reason: e.reason, message });
            return Err(e);
        }
    };
    let handlers = router.open(&shard);
    reply.send(Reply::Done);
    if unless_stopped(&ctx, served).await.is_some() {
        accept(&ctx, &node, handlers, listeners, router.arrivals.clone()).await;
    }
    close(&shard).await
}

/// Opens the log of a shard, then its listeners.
async fn open_with_listeners(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    handle: ControllerHandle,
    ports: &[u16],
) -> Result<(Rc<Shard>, Vec<OpenListener>), ServerError> {
    let shard = open(ctx, node, handle, ports).await?;
    let cores = (ctx.shard, shard.cores.as_ref());
    let listeners = open_listeners(&ctx.runtime, &node.config, ports, cores).await?;
    Ok((shard, listeners))
}

/// How long a stop may flush records to their segments. Together with half a second for current requests, a node stops within
/// two seconds.
const FLUSH_AT_STOP: Duration = Duration::from_millis(1200);

/// Accepts connections until the node stops.
async fn accept(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    handlers: Rc<Handlers>,
    listeners: Vec<OpenListener>,
    arrivals: Rc<Arrivals>,
) {
    let config = &node.config;
    let memory = RequestMemory::sharing(config.request_bytes_of_shard(ctx.shards), node.over_limit.clone());
    let latencies = Rc::clone(&handlers.shard().latencies);
    let meters = Rc::clone(&handlers.shard().meters);
    meters.response_bytes.get_or_init(|| memory.response_bytes());
    let (request_bytes_max, security) = (config.request_bytes_max, Arc::clone(&node.security));
    let limits = ConnectionLimits { request_bytes_max, memory, latencies, meters, security };
    let idle = config.connection_idle_ms.map(Duration::from_millis);
    let mover = connection_mover(ctx, node, arrivals);
    mover.iter().for_each(|mover| handlers.shard().meters.share_routing(mover.counts()));
    let options = ListenerOptions { limits, idle, slots: node.slots.clone(), mover: mover.clone() };
    handlers.begin_serving(&options.limits.memory);
    handlers.shard().store.several().into_iter().for_each(|disks| disks.begin_serving(&handlers.shard().jobs));
    let shard = Rc::clone(handlers.shard());
    // Dropping `_end` ends the task.
    let (_end, ended) = oneshot::<()>();
    if let Some(http) = node.http.clone() {
        node.security.count_http_passwords(&http.passwords);
        node.security.http_logins.get_or_init(|| http.disconnections.clone());
        let serving = http.serve(Rc::clone(&handlers), Arc::clone(&node.security), options.limits.memory.clone());
        ctx.runtime.spawn(TaskGroup::Background, "requests of the HTTP side", async move {
            futures_util::future::select(std::pin::pin!(serving), std::pin::pin!(ended)).await;
        });
    }
    let serving = Rc::clone(&handlers.dispatcher).serve(listeners, options);
    audit::around(&shard, serving).await;
    futures_util::future::join_all(handlers.features().all().map(|feature| feature.stop())).await;
    if let Some(mover) = mover.filter(|_| node.steering.is_some()) {
        let RoutingCounts { local, remote, moved_out, moved_in } = mover.counts().get();
        tracing::info!(
            shard = %ctx.shard,
            "requests for partitions of this core only: {local}, of other cores: {remote}; \
             connections that moved to another core: {moved_out}, from another core: {moved_in}"
        );
    }
}

/// Creates the mover of connections, or returns `None` if there is no other shard.
fn connection_mover(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    arrivals: Rc<Arrivals>,
) -> Option<Rc<ConnectionMover>> {
    if ctx.shards == 1 {
        return None;
    }
    let rules = node.steering.clone().unwrap_or_else(SteeringRules::never);
    let board = node.steering.is_some().then(|| node.loads.get_or_init(|| LoadBoard::new(ctx.shards)).clone());
    let mesh = ctx.mesh.clone();
    let send = Box::new(move |to, connection| -> LocalBoxFuture<'static, ()> {
        let mesh = mesh.clone();
        Box::pin(async move {
            // The mesh is closed when the node stops. The connection is then closed, too.
            let _ = mesh.post(to, Event::Connection(connection)).await;
        })
    });
    Some(ConnectionMover::new(ctx.shard, rules, board, ctx.runtime.now(), arrivals, send))
}

async fn close(shard: &Rc<Shard>) -> Result<(), ServerError> {
    shard.store.shutdown_within(FLUSH_AT_STOP).await.map_err(|e| store_error(&e))
}

/// Waits for the future. Returns `None` if the node is asked to stop first.
async fn unless_stopped<T>(ctx: &ShardContext<BrokerMesh>, future: impl Future<Output = T>) -> Option<T> {
    let stop = std::pin::pin!(ctx.shutdown.requested());
    match futures_util::future::select(std::pin::pin!(future), stop).await {
        futures_util::future::Either::Left((value, _)) => Some(value),
        futures_util::future::Either::Right(_) => None,
    }
}

/// Returns the function that reads what this node knows of the metadata quorum, for the metrics.
fn read_quorum(controller: &Rc<Controller>) -> ReadQuorum {
    let controller = Rc::clone(controller);
    Box::new(move || controller.status())
}

/// Returns the function that gathers the report of this shard for the metrics.
fn gather_report(handlers: Rc<Handlers>) -> GatherReport {
    Box::new(move || {
        let handlers = handlers.clone();
        Box::pin(async move { handlers.report().await })
    })
}

/// The endpoint for metrics and health checks of a node that runs. Dropping this ends it.
struct Observed {
    endpoint: Rc<MetricsEndpoint>,
    controller_listener: Rc<coreline_node::metrics::Meters>,
    _end: OneshotSender<()>,
}

/// Starts the endpoint for metrics and health checks, if the node has a listener for it.
fn start_endpoint(ctx: &ShardContext<BrokerMesh>, node: &Node) -> Observed {
    let (endpoint, (_end, ended)) =
        (MetricsEndpoint::new(ctx.runtime.clone(), node.helpers.clone(), node.process), oneshot::<()>());
    let has_listener = node.config.http_listener.is_some() || node.config.metrics_listener.is_some();
    if let Some(http) = node.http.as_ref().filter(|_| has_listener) {
        let serving = endpoint.clone().serve(http.questions());
        ctx.runtime.spawn(TaskGroup::Background, "metrics endpoint", async move {
            futures_util::future::select(std::pin::pin!(serving), std::pin::pin!(ended)).await;
        });
    }
    Observed { endpoint, controller_listener: Rc::default(), _end }
}

/// Records the addresses of this node for other nodes and their clients in the metadata.
async fn register(controller: &Controller, config: &BrokerConfig, ports: &[u16]) -> Result<(), ServerError> {
    let advertised = |id: usize| config.advertised(ListenerId(id), ports[id]);
    let named = |(id, listener): (usize, &Listener)| {
        let Endpoint { host, port } = advertised(id);
        NamedAddress { name: listener.name.clone(), host, port }
    };
    let listeners = config.listeners.iter().enumerate().map(named).collect();
    let registered = controller.broker().register(advertised(config.registered_listener.0), listeners).await;
    registered.map_err(|e| command_error("registering this node", &e))
}

/// Returns name and address of each listener of the configuration.
fn addresses(config: &BrokerConfig, open: &[OpenListener]) -> Vec<(String, SocketAddr)> {
    config
        .listeners
        .iter()
        .zip(open)
        .map(|(listener, open)| (listener.name.clone(), open.socket.local_addr()))
        .collect()
}

/// Lets the other shards accept connections. Returns false if the node was asked to stop meanwhile.
async fn serve_on_all(ctx: &ShardContext<BrokerMesh>) -> Result<bool, ServerError> {
    for other in ShardId::all(ctx.shards).skip(1) {
        if ctx.mesh.call(other, Request::Serve).await.is_err() {
            return stopped_early(ctx).map(|()| false);
        }
    }
    Ok(true)
}

/// Returns the error that another shard has ended during the start, unless the node was asked to stop.
fn stopped_early(ctx: &ShardContext<BrokerMesh>) -> Result<(), ServerError> {
    if ctx.shutdown.is_requested() {
        return Ok(());
    }
    Err(ServerError::new(ExitReason::Shard, "another shard stopped while the node was starting"))
}
