//! Asks the node of a file on its own listeners. Nobody has named an address, so only this machine is contacted: the file may be
//! that of another one, and an advertised name may lead anywhere.

use super::cluster_facts::note_of;
use crate::table::joined;
use coreline_client::Admin;
use coreline_config::{BrokerConfig, Endpoint, Listener};
use coreline_connection::{Client, ConnectOptions};
use coreline_formats::{Error, failure};
use std::net::{IpAddr, TcpListener, ToSocketAddrs};

/// Returns the note of the defaults for retention that the running node applies.
///
/// # Errors
/// No listener with the security protocol of `options` has told them.
pub(super) fn retention(config: &BrokerConfig, cluster_id: &str, options: &ConnectOptions) -> Result<String, Error> {
    let fits = |listener: &&Listener| {
        listener.security.tls.is_some() == options.security.tls.is_some()
            && listener.security.sasl.is_some() == options.security.login.is_some()
    };
    let ask = |listener: &Listener| {
        let mut client = Client::connect(&address(config, listener)?.to_string(), options)?;
        if client.metadata(Some(&[]))?.id.as_deref() != Some(cluster_id) {
            return Err(failure!("a node of another cluster listens on {}", client.address()));
        }
        note_of(&Admin::new(&mut client).broker_defaults(config.node_id)?, config.node_id)
    };
    let mut problems: Vec<Error> = Vec::new();
    for listener in config.listeners.iter().filter(fits) {
        match ask(listener) {
            Ok(note) => return Ok(note),
            Err(why) => problems.push(why.about(format_args!("listener {}", listener.name))),
        }
    }
    if problems.is_empty() {
        let protocols = config.listeners.iter().map(|listener| listener.security.protocol.name());
        return Err(failure!("it needs client settings for {}", joined(protocols, " or ")));
    }
    Err(joined(problems, "; ").into())
}

/// Returns where a listener accepts connections on this machine.
fn address(config: &BrokerConfig, listener: &Listener) -> Result<Endpoint, Error> {
    let (bound, port) = (&listener.address, listener.address.port);
    if port == 0 {
        return Err(failure!("it has no fixed port"));
    }
    let host = match bound.host.as_str() {
        "" | "0.0.0.0" => "127.0.0.1",
        "::" => "::1",
        host => host,
    };
    let Some(own) = addresses_here(host) else { return Err(failure!("{host} is not an address of this machine")) };
    // A certificate has the advertised name.
    if listener.security.tls.is_some() {
        let host = config.advertised_at(listener, port).host;
        if addresses_here(&host).is_some_and(|named| bound.is_wildcard() || named == own) {
            return Ok(Endpoint { host, port });
        }
    }
    Ok(Endpoint { host: host.to_owned(), port })
}

/// Returns the addresses of a host if it is this machine, which can bind only its own. It may lack `::1` for `localhost`.
fn addresses_here(host: &str) -> Option<Vec<IpAddr>> {
    let all: Vec<IpAddr> = (host, 0).to_socket_addrs().ok()?.map(|address| address.ip()).collect();
    all.iter().all(|ip| ip.is_loopback() || TcpListener::bind((*ip, 0)).is_ok()).then_some(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_this_machine_is_asked() {
        // No machine has 192.0.2.1 (RFC 5737), and nothing is sent here.
        for (listener, advertised, expected) in [
            ("PLAINTEXT://:9092", "PLAINTEXT://192.0.2.1:19092", Ok("127.0.0.1:9092")),
            ("PLAINTEXT://[::]:9092", "PLAINTEXT://192.0.2.1:9092", Ok("[::1]:9092")),
            ("PLAINTEXT://127.0.0.2:9092", "PLAINTEXT://127.0.0.3:9092", Ok("127.0.0.2:9092")),
            ("SSL://0.0.0.0:9092", "SSL://localhost:19092", Ok("localhost:9092")),
            ("SSL://0.0.0.0:9092", "SSL://192.0.2.1:9092", Ok("127.0.0.1:9092")),
            ("SSL://127.0.0.2:9092", "SSL://127.0.0.3:9092", Ok("127.0.0.2:9092")),
            (
                "PLAINTEXT://192.0.2.1:9092",
                "PLAINTEXT://localhost:9092",
                Err("192.0.2.1 is not an address of this machine"),
            ),
            ("PLAINTEXT://127.0.0.1:0", "PLAINTEXT://localhost:9092", Err("it has no fixed port")),
        ] {
            let settings =
                [("listeners", listener), ("advertised.listeners", advertised), ("ssl.keystore.location", "/keys")];
            let config = BrokerConfig::of(&settings);
            let found = address(&config, &config.listeners[0]).map(|found| found.to_string());
            assert_eq!(found.as_deref().map_err(Error::message), expected, "{listener}, {advertised}");
        }
    }

    #[test]
    fn a_listener_of_another_protocol_is_not_tried() {
        let config = BrokerConfig::of(&[("listeners", "SSL://127.0.0.1:0"), ("ssl.keystore.location", "/keys")]);
        let asked = retention(&config, "cluster", &Duration::from_secs(1).into());
        assert_eq!(asked, Err(failure!("it needs client settings for SSL")));
    }
}
