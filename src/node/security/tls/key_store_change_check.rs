//! Checks a new key store or trust store before it is stored as a dynamic setting. A wrong one would keep out the client that
//! could correct it, or cut the node off from its cluster. Its files can still go wrong later.

use super::certificate_files::{Versions, check_regular_files, read_files, versions};
use coreline_config::BrokerConfig;
use coreline_config::dynamic_key_stores::StoreUse;
use coreline_config::keys::SSL_ALLOW_DN_CHANGES;
use coreline_formats::{Error, failure};
use coreline_security::distinguished_name::subject;
use coreline_security::settings::{Stores, TlsSettings};
use coreline_security::tls_config::{client_config, server_config};
use coreline_security::tls_errors::in_words;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};
use std::collections::BTreeMap;

/// Checks the stores of a listener with these dynamic settings of the broker. It reads files: call it on a helper thread.
///
/// # Errors
/// What is wrong, and what to do.
pub fn check_stores(config: &BrokerConfig, listener: &str, own: &BTreeMap<String, String>) -> Result<(), Error> {
    let uses = uses_of(config, listener);
    let stores = config.dynamic_stores(listener, own)?;
    if uses.is_empty() && stores.is_some() {
        return Err("this broker has no listener with TLS that has this name, which must be in lower case".into());
    }
    load(&uses, stores.as_ref())?;
    let side = |is_client: bool| {
        let settings = uses.iter().find(|one| one.is_client == is_client)?.settings;
        Some([settings.current().1, settings.with_stores(stores.clone())])
    };
    let mut listeners = config.listeners.iter().chain(&config.quorum.listener);
    let own = listeners.find(|own| own.name.eq_ignore_ascii_case(listener));
    match (side(true), side(false), own) {
        (Some(clients), Some(servers), Some(own)) => {
            let may_rename = config.get(SSL_ALLOW_DN_CHANGES);
            check_peers(&clients, &servers, &config.advertised_at(own, own.address.port).host, may_rename)
        }
        _ => Ok(()),
    }
}

fn uses_of<'a>(config: &'a BrokerConfig, listener: &str) -> Vec<StoreUse<'a>> {
    config.store_uses().into_iter().filter(|one| one.listener == listener).collect()
}

/// Loads stores for each of their uses.
fn load(uses: &[StoreUse<'_>], stores: Option<&Stores>) -> Result<(), Error> {
    for StoreUse { settings, is_client, .. } in uses {
        let new = settings.with_stores(stores.cloned());
        check_regular_files(&new)?;
        let files = read_files(&new)?;
        if !is_client {
            server_config(&new, &files)?;
        }
        // A listener that asks for no certificates does not read its trust store.
        if *is_client || new.trust_store.is_some() {
            client_config(&new, &files)?;
        }
    }
    Ok(())
}

/// Whether the dynamic stores of one listener can be loaded. The listener itself finds that out only at a handshake.
#[derive(Debug, Default)]
pub struct StoreState {
    /// The stores and their files, as they were loaded.
    loaded: (Option<Stores>, Vec<Versions>),
    /// Why that has failed.
    pub failure: Option<String>,
}

impl StoreState {
    /// Loads the stores again if they or their files have changed. Call it on a helper thread.
    #[must_use]
    pub fn renewed(self, config: &BrokerConfig, listener: &str, own: &BTreeMap<String, String>) -> Self {
        let uses = uses_of(config, listener);
        let stores = match config.dynamic_stores(listener, own) {
            Ok(stores) => stores,
            // The settings of a listener that no longer exists have no effect.
            Err(why) => return Self { failure: (!uses.is_empty()).then(|| why.into_message()), ..Self::default() },
        };
        let files = uses.iter().map(|one| versions(&one.settings.with_stores(stores.clone()))).collect();
        let loaded = (stores, files);
        // A failure may pass without a change of the files, such as a lack of descriptors.
        if loaded == self.loaded && self.failure.is_none() {
            return self;
        }
        Self { failure: load(&uses, loaded.0.as_ref()).err().map(Error::into_message), loaded }
    }
}

/// Checks that nodes with the old and with the new stores trust each other. As in Kafka, this node's old stores stand for those
/// of the others.
fn check_peers(
    [old_client, new_client]: &[TlsSettings; 2],
    [old_server, new_server]: &[TlsSettings; 2],
    host: &str,
    may_rename: bool,
) -> Result<(), Error> {
    // For example, the old certificate has expired. Its replacement must not be refused for that.
    let Ok(old_name) = handshake(old_client, old_server, host) else { return Ok(()) };
    for (client, server) in [(old_client, new_server), (new_client, new_server), (new_client, old_server)] {
        handshake(client, server, host).map_err(|why| {
            failure!(
                "this node and the others would no longer trust each other: {why}. To change the CA, first add the new one \
                 to the trust stores of all nodes, then change the key stores, and remove the old CA last"
            )
        })?;
    }
    match (old_name, handshake(new_client, old_server, host)?) {
        (Some(old), new) if new.as_ref() != Some(&old) && !may_rename => Err(failure!(
            "the distinguished name would change from {old:?} to {:?}, and this node could lose its permissions. Keep the \
             name, or set {SSL_ALLOW_DN_CHANGES}=true in its configuration file",
            new.unwrap_or_default()
        )),
        _ => Ok(()),
    }
}

/// Completes a handshake in memory. Returns the subject of the client's certificate, if the server has got one.
fn handshake(client: &TlsSettings, server: &TlsSettings, host: &str) -> Result<Option<String>, Error> {
    let client = client_config(client, &read_files(client)?)?;
    let server = server_config(server, &read_files(server)?)?;
    let host = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let complete = || -> Result<Connection, rustls::Error> {
        let mut client = Connection::from(ClientConnection::new(client, host)?);
        let mut server = Connection::from(ServerConnection::new(server)?);
        // TLS 1.2 takes 2 round trips, and so does TLS 1.3 if the server asks for another key share.
        for _ in 0..3 {
            deliver(&mut client, &mut server)?;
            deliver(&mut server, &mut client)?;
        }
        Ok(server)
    };
    let server = complete().map_err(|error| in_words(&error))?;
    Ok(server.peer_certificates().and_then(|chain| subject(chain.first()?)))
}

fn deliver(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let mut bytes = Vec::new();
    let failed = |error: std::io::Error| rustls::Error::General(error.to_string());
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(failed)?;
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::certificate_authority::Authority;
    use std::time::{Duration, SystemTime};

    #[test]
    fn nodes_must_trust_each_other_before_and_after_a_change() {
        let valid = || SystemTime::now() - Duration::from_secs(3600)..SystemTime::now() + Duration::from_secs(3600);
        let [old, new] = ["old", "new"].map(|name| Authority::create(name, valid()).expect("a CA").0);
        let stores = |by: &Authority, name: &str, host: &str, trusted: &[&Authority]| {
            let own = by.issue(name, vec![host.to_owned()], valid()).expect("a certificate");
            let trusted: String = trusted.iter().map(|authority| authority.certificate()).collect();
            let settings = TlsSettings::read(&|key| match key {
                "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
                "ssl.client.auth" => Some("required".to_owned()),
                "ssl.keystore.certificate.chain" => Some(own.clone()),
                "ssl.truststore.certificates" => Some(trusted.clone()),
                _ => None,
            });
            settings.expect("valid settings")
        };
        let check = |before: &TlsSettings, after: &TlsSettings, may_rename| {
            let both = [before.clone(), after.clone()];
            check_peers(&both, &both, "h", may_rename)
        };
        let steps = [(&old, &[&old][..]), (&old, &[&old, &new]), (&new, &[&old, &new]), (&new, &[&new])];
        let steps = steps.map(|(by, trusted)| stores(by, "node", "h", trusted));
        steps.windows(2).for_each(|pair| assert_eq!(check(&pair[0], &pair[1], false), Ok(())));
        for (before, after) in [(0, 2), (0, 3), (1, 3)] {
            assert!(
                check(&steps[before], &steps[after], false).is_err_and(|why| why.message().contains("no longer trust"))
            );
        }
        assert!(check(&steps[0], &stores(&old, "node", "other", &[&old]), false).is_err(), "another host");
        let renamed = stores(&old, "other", "h", &[&old]);
        assert!(check(&steps[0], &renamed, false).is_err_and(|why| why.message().contains(SSL_ALLOW_DN_CHANGES.name)));
        assert_eq!(check(&steps[0], &renamed, true), Ok(()));
        assert_eq!(check(&stores(&new, "node", "h", &[&old]), &steps[0], false), Ok(()), "a repair");
    }
}
