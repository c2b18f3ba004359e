//! `coreline registry`: a schema registry of its own, beside any broker that speaks Kafka's protocol.

use super::tls_and_sasl_options::ConfigArgs;
use crate::refusal_wording::refusal;
use coreline_client::ClusterAccess;
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::{Error, failure};
use coreline_shards::signals;
use coreline_web::registry::{RegistrySite, SharedRegistry};
use coreline_web::server::Server;
use futures_util::future::select;
use std::io::Write;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::LocalSet;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Run a standalone schema registry for any Kafka-compatible cluster.
///
/// Coreline brokers have one built in, at coreline.http.listener.
#[derive(Debug, clap::Args)]
pub(crate) struct RegistryArgs {
    /// The brokers that store the schemas, in the topic _schemas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    bootstrap_server: String,
    #[command(flatten)]
    config: ConfigArgs,
    /// The address to listen on. There is no authentication: any client that can reach it can change schemas.
    #[arg(long, default_value = "http://127.0.0.1:8081", value_name = "http://HOST:PORT", value_parser = parse_listener)]
    listener: String,
    /// Listen on an address that other machines can reach, although the cluster needs TLS or a login.
    #[arg(long)]
    accept_exposure: bool,
}

/// Returns the host and the port.
fn parse_listener(text: &str) -> Result<String, Error> {
    if text.starts_with("https://") {
        return Err("expected http://HOST:PORT; for HTTPS, use a reverse proxy that terminates TLS".into());
    }
    let address = text.strip_prefix("http://").unwrap_or(text);
    let address = address.strip_suffix('/').unwrap_or(address);
    let is_address = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if is_address && !address.contains('/') { Ok(address.to_owned()) } else { Err("expected http://HOST:PORT".into()) }
}

/// Refuses to pass the permissions of its own login on to the network.
fn check_exposure(args: &RegistryArgs, is_local: bool, is_secured: bool) -> Result<(), Error> {
    if is_local {
        return Ok(());
    }
    let address = &args.listener;
    let exposure =
        format!("authentication is off: any client that can reach {address} can read, change and delete all schemas");
    if is_secured && !args.accept_exposure {
        return Err(refusal(&exposure, &["--accept-exposure"]).into());
    }
    tracing::warn!("{exposure}");
    Ok(())
}

/// Runs the command until a signal ends it.
///
/// # Errors
/// Returns a message for the user if no broker answers, or if the address cannot be used.
pub(crate) fn run(args: &RegistryArgs) -> Result<String, Error> {
    let access = ClusterAccess { servers: args.bootstrap_server.clone(), options: args.config.options(TIMEOUT)? };
    let refused = |cause: std::io::Error| failure!("--listener {}: {cause}", args.listener);
    let addresses: Vec<SocketAddr> = args.listener.to_socket_addrs().map_err(refused)?.collect();
    let is_local = addresses.iter().all(|address| address.ip().is_loopback());
    let security = &access.options.security;
    check_exposure(args, is_local, security.login.is_some() || security.tls.is_some())?;
    let listener = TcpListener::bind(&addresses[..]).map_err(refused)?;
    listener.set_nonblocking(true).map_err(refused)?;
    let address = listener.local_addr().map_err(refused)?;
    let registry = SharedRegistry::new(access, KnownSchemas::default());
    registry.catch_up()?;
    let (stop, stopped) = oneshot::channel();
    signals::on_terminate(move || {
        let _ = stop.send(());
    })
    .map_err(|cause| failure!("failed to install signal handlers: {cause}"))?;
    let runtime = coreline_web::runtime().map_err(|cause| failure!("cannot start a thread: {cause}"))?;
    LocalSet::new().block_on(&runtime, async {
        let listener = tokio::net::TcpListener::from_std(listener).map_err(refused)?;
        let mut out = std::io::stdout();
        let ready = format!("coreline {} registry ready on {address}", env!("CARGO_PKG_VERSION"));
        // Whoever started it may not read the line.
        let _ = writeln!(out, "{ready} brokers={}", args.bootstrap_server).and_then(|()| out.flush());
        let host = args.listener.rsplit_once(':').unwrap_or_default().0.to_owned();
        let serving = Server::new(Rc::new(RegistrySite { registry, host }), None, is_local).serve(listener);
        select(pin!(serving), stopped).await;
        Ok(String::new())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_an_address_with_a_port() {
        for text in ["http://127.0.0.1:8081", "http://127.0.0.1:8081/", "127.0.0.1:8081"] {
            assert_eq!(parse_listener(text), Ok("127.0.0.1:8081".to_owned()));
        }
        assert_eq!(parse_listener("http://[::1]:0"), Ok("[::1]:0".to_owned()));
        for wrong in ["", "http://", "http://a", "http://a:b", "http://a:1/b", "https://a:1"] {
            assert!(
                parse_listener(wrong).is_err_and(|why| why.message().contains("expected http://HOST:PORT")),
                "{wrong}"
            );
        }
    }

    #[test]
    fn a_secured_cluster_is_opened_to_the_network_only_if_that_is_meant() {
        let passes = |is_local, is_secured, accept_exposure| {
            let (bootstrap_server, listener) = (String::new(), String::new());
            let args = RegistryArgs { bootstrap_server, config: ConfigArgs::default(), listener, accept_exposure };
            check_exposure(&args, is_local, is_secured).is_ok()
        };
        assert!(passes(true, true, false) && passes(false, false, false) && passes(false, true, true));
        assert!(!passes(false, true, false));
    }
}
