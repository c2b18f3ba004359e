//! Opens the listening sockets of a node: those that all shards share, one for each listener of the configuration, the port
//! of each core (`coreline.core.port`), and those for HTTP.

use coreline_config::{BrokerConfig, Endpoint, ListenerId};
use coreline_io::{IoError, IoErrorKind, ListenOptions, Listener, Runtime};
use coreline_node::cores::core_brokers::{CORES_LISTENER, CoreBrokers};
use coreline_node::exit_codes::ExitReason;
use coreline_node::net::listener::OpenListener;
use coreline_shards::ShardId;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

/// Why a socket cannot be opened, with the exit code.
pub(super) type Refused = (ExitReason, String);

/// Binds each address once without sharing, to make sure that no other process uses it. Returns the port of each listener,
/// which the system chooses if the configured port is 0.
pub(super) async fn probe_ports(runtime: &Runtime, config: &BrokerConfig) -> Result<Vec<u16>, Refused> {
    let options = ListenOptions { reuse_port: false, backlog: 1 };
    let (mut ports, mut held) = (Vec::with_capacity(config.listeners.len()), Vec::new());
    for listener in &config.listeners {
        let wanted = resolve("listeners", &listener.address.host, listener.address.port)?;
        let socket = runtime.listen(wanted, options).await.map_err(|e| listen_error(wanted, &e))?;
        ports.push(socket.local_addr().port());
        // Until all are known, so that the system does not choose a port twice.
        if wanted.port() == 0 {
            held.push(socket);
        }
    }
    Ok(ports)
}

/// Opens the listeners of one shard on the ports that [`probe_ports`] has returned.
pub(super) async fn open_listeners(
    runtime: &Runtime,
    config: &BrokerConfig,
    ports: &[u16],
    core: (ShardId, Option<&CoreBrokers>),
) -> Result<Vec<OpenListener>, Refused> {
    let options = |reuse_port| ListenOptions { reuse_port, backlog: config.listen_backlog };
    let mut open = Vec::with_capacity(ports.len() + 1);
    for (id, (listener, port)) in config.listeners.iter().zip(ports).enumerate() {
        let wanted = resolve("listeners", &listener.address.host, *port)?;
        let socket = runtime.listen(wanted, options(true)).await.map_err(|e| listen_error(wanted, &e))?;
        open.push(OpenListener { socket, id: ListenerId(id), core: None });
    }
    if let (shard, Some(cores)) = core {
        let host = &config.listeners[CORES_LISTENER.0].address.host;
        let wanted = resolve("listeners", host, cores.port(shard.0))?;
        // Not shared: another process on the same port would get half of this core's connections.
        let socket = runtime.listen(wanted, options(false)).await.map_err(|e| {
            (ExitReason::Listen, format!("the port of core {shard} by coreline.core.port, {wanted}: {e}"))
        })?;
        open.push(OpenListener { socket, id: CORES_LISTENER, core: Some(shard) });
    }
    Ok(open)
}

/// Opens the listener for other nodes, if the configuration has one. Only the controller's shard does.
pub(super) async fn open_controller_listener(
    runtime: &Runtime,
    config: &BrokerConfig,
) -> Result<Option<Listener>, Refused> {
    let Some(listener) = &config.quorum.listener else { return Ok(None) };
    let wanted = resolve("listeners", &listener.address.host, listener.address.port)?;
    let options = ListenOptions { reuse_port: false, backlog: config.listen_backlog };
    runtime.listen(wanted, options).await.map(Some).map_err(|e| match e.kind {
        IoErrorKind::AddrInUse => {
            let (name, port) = (&listener.name, wanted.port());
            let message = format!(
                "{wanted} is in use by another process, but other nodes connect to this node there; stop that process \
                 (ss -ltnp 'sport = :{port}' shows it), or assign {name} another port in listeners"
            );
            (ExitReason::Listen, message)
        }
        _ => listen_error(wanted, &e),
    })
}

/// Opens the listener of the HTTP side of a node (`src/web`), which accepts connections on a thread of its own.
///
/// # Errors
/// The exit code, and why nobody can connect there.
pub fn open_http_listener(address: &Endpoint) -> Result<TcpListener, (ExitReason, String)> {
    open_for_http("coreline.http.listener", address)
}

/// Opens the listener for metrics and health checks, which `src/web` serves, too.
///
/// # Errors
/// The exit code, and why the address cannot be bound.
pub fn open_metrics_listener(address: &Endpoint) -> Result<TcpListener, (ExitReason, String)> {
    open_for_http("coreline.metrics.listener", address)
}

fn open_for_http(key: &str, address: &Endpoint) -> Result<TcpListener, Refused> {
    let wanted = resolve(key, &address.host, address.port)?;
    let refused = |e: std::io::Error| (ExitReason::Listen, format!("{key}: cannot listen on {wanted}: {e}"));
    let listener = TcpListener::bind(wanted).map_err(refused)?;
    listener.set_nonblocking(true).map_err(refused)?;
    Ok(listener)
}

/// Returns the address to bind. If the host name has several, the first of IPv4 counts, as in Java: clients on this
/// machine expect `localhost` to be 127.0.0.1.
fn resolve(key: &str, host: &str, port: u16) -> Result<SocketAddr, Refused> {
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    let invalid = |what: String| (ExitReason::Listen, format!("{key}: {host}: {what}"));
    let found = (host, port).to_socket_addrs().map_err(|e| invalid(e.to_string()))?;
    found
        .min_by_key(SocketAddr::is_ipv6)
        .ok_or_else(|| invalid("the host name does not resolve to an address".to_owned()))
}

fn listen_error(address: SocketAddr, error: &IoError) -> Refused {
    let message = match error.kind {
        IoErrorKind::AddrInUse => format!(
            "{address} is in use by another process; stop it (ss -ltnp 'sport = :{}' shows it) or choose another \
             address with --override listeners=PLAINTEXT://HOST:PORT",
            address.port()
        ),
        IoErrorKind::PermissionDenied => {
            format!("{address}: permission denied (ports below 1024 require CAP_NET_BIND_SERVICE)")
        }
        _ => format!("cannot listen on {address}: {error}"),
    };
    (ExitReason::Listen, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};

    #[test]
    fn each_listener_has_a_port_of_its_own() {
        let settings = [
            ("listeners", "A://:0,B://:0,C://:9092"),
            ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT"),
        ];
        let config = BrokerConfig::of(&settings);
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        world.block_on(async {
            let ports = probe_ports(&runtime, &config).await.expect("the ports are free");
            assert!(ports[0] != ports[1] && ports[2] == 9092, "{ports:?}");
            let open = open_listeners(&runtime, &config, &ports, (ShardId(0), None)).await.expect("the ports are free");
            let found: Vec<_> = open.iter().map(|l| (l.id.0, l.socket.local_addr().port())).collect();
            assert_eq!(found, [(0, ports[0]), (1, ports[1]), (2, 9092)]);
            let (reason, message) = probe_ports(&runtime, &config).await.expect_err("9092 is in use");
            assert_eq!(reason, ExitReason::Listen);
            assert!(
                message.contains("0.0.0.0:9092 is in use") && message.contains("--override listeners"),
                "{message}"
            );
        });
    }
}
