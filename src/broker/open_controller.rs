//! Opens the listener through which other nodes reach the metadata of this one.

use super::controller::Controller;
use super::controller_service::ControllerService;
use super::metrics::{Latencies, Meters, PageSource};
use super::net::ConnectionSlots;
use super::net::connection::ConnectionLimits;
use super::net::listener::{self, ListenerOptions, OpenListener};
use super::net::request_memory::{OverLimit, RequestMemory};
use super::open_listeners::{Refused, open_controller_listener};
use super::security::ServerSecurity;
use coreline_audit::Recorder;
use coreline_cluster::controller::NamedAddress;
use coreline_config::{BrokerConfig, ConnectionRules, ListenerId, ListenerRules};
use coreline_io::{Runtime, TaskGroup};
use coreline_security::settings::ListenerSecurity;
use coreline_shards::ShardId;
use std::rc::Rc;
use std::sync::Arc;

/// The largest number of connections to a controller listener. Clients' connections do not count, so that they cannot
/// keep other nodes out.
const CONNECTIONS_MAX: usize = 10_000;
/// The memory for requests of other nodes. One may hold the metadata of the whole cluster: 100 MB for a million
/// partitions.
const REQUEST_BYTES: usize = 1 << 30;

/// Opens the controller listener, if the node has one. It serves other nodes until this one stops. Returns where the
/// listener expects the metrics of the node.
pub(super) async fn serve_nodes(
    runtime: &Runtime,
    shard: ShardId,
    config: &BrokerConfig,
    controller: &Rc<Controller>,
    (security, meters): (Arc<ServerSecurity>, Rc<Meters>),
    audit: Option<Recorder>,
) -> Result<PageSource, Refused> {
    let metrics_page = PageSource::default();
    let opened = open_controller_listener(runtime, config).await?;
    let (Some(socket), Some(configured)) = (opened, &config.quorum.listener) else { return Ok(metrics_page) };
    let address = config.advertised_at(configured, socket.local_addr().port());
    controller.listens_at(NamedAddress { name: configured.name.clone(), host: address.host, port: address.port });
    let limits = ConnectionLimits {
        request_bytes_max: REQUEST_BYTES,
        memory: RequestMemory::sharing(REQUEST_BYTES, OverLimit::default()),
        latencies: Rc::new(Latencies::new(shard.0)),
        meters: Rc::clone(&meters),
        security,
    };
    let own = config.limit_of_listener(&configured.name, "max.connections").map_or(usize::MAX, |max| max as usize);
    let connections = CONNECTIONS_MAX.min(config.controller_connections_max).min(own);
    let per_second = config.limit_of_listener(&configured.name, "max.connection.creation.rate").unwrap_or(u32::MAX);
    let is_guarded = configured.security != ListenerSecurity::default();
    let listeners = vec![ListenerRules { max: usize::MAX, per_second, is_guarded }];
    let windows = config.quota_windows().clients;
    let rules = ConnectionRules { listeners, windows, ..ConnectionRules::up_to(connections) };
    let options = ListenerOptions { limits, idle: None, slots: ConnectionSlots::limited(rules), mover: None };
    let service = ControllerService::new(runtime.clone(), Rc::clone(controller), metrics_page.clone(), meters, audit);
    let listener = OpenListener { socket, id: ListenerId(0), core: None };
    // Others still need this node while it stops: its vote, and the answers to their commands.
    let stop = Rc::clone(controller).has_stopped();
    let serving = listener::serve(runtime.clone(), vec![listener], service, options, stop);
    drop(runtime.spawn(TaskGroup::Cluster, "controller listener", serving));
    Ok(metrics_page)
}
