//! The key stores and trust stores of listeners as dynamic settings of one broker (KIP-226).

use super::http_listener;
use super::security_keys::{security_default, security_key};
use super::{BrokerConfig, keys};
use coreline_formats::{Error, failure};
use coreline_security::keyring::Place;
use coreline_security::settings::{Stores, TlsSettings};
use std::collections::BTreeMap;

/// Returns true for a setting of a key store or a trust store, without the prefix of a listener.
pub(super) fn is_store_setting(name: &str) -> bool {
    let is_of_store =
        name.starts_with("ssl.keystore.") || name.starts_with("ssl.truststore.") || name == "ssl.key.password";
    is_of_store && security_key(name).is_some_and(|definition| definition.name == name)
}

/// Returns the listener whose store a key belongs to; `None` for all other keys.
pub fn listener_of(key: &str) -> Option<&str> {
    let (listener, name) = key.strip_prefix("listener.name.")?.split_once('.')?;
    is_store_setting(name).then_some(listener)
}

/// Returns true for a dynamic setting whose value is a password or a private key.
pub fn is_credential(key: &str) -> bool {
    listener_of(key).is_some() && (key.ends_with(".password") || key.ends_with(".key"))
}

/// One use of the stores of a listener.
#[derive(Clone, Debug)]
pub struct StoreUse<'a> {
    /// The name of the listener, in lower case.
    pub listener: String,
    /// The settings of the file.
    pub settings: &'a TlsSettings,
    /// True if the node connects to this listener of other nodes; false if it accepts connections.
    pub is_client: bool,
}

impl BrokerConfig {
    /// Returns where this node uses TLS.
    pub fn store_uses(&self) -> Vec<StoreUse<'_>> {
        let listeners = self.listeners.iter().chain(&self.quorum.listener);
        let servers = listeners.map(|listener| (Some(listener.name.clone()), &listener.security.tls, false));
        let http = self.http_listener.iter().map(|http| (Some(http_listener::NAME.to_owned()), &http.tls, false));
        let of_brokers = self.listeners.get(self.registered_listener.0).map(|listener| listener.name.clone());
        let of_controllers = self.get(keys::CONTROLLER_LISTENER_NAMES).into_iter().next();
        let clients = [(of_brokers, &self.to_brokers.tls, true), (of_controllers, &self.to_controllers.tls, true)];
        let all = servers.chain(http).chain(clients);
        all.filter_map(|(name, tls, is_client)| {
            Some(StoreUse { listener: name?.to_lowercase(), settings: tls.as_ref()?, is_client })
        })
        .collect()
    }

    /// Returns the stores of a listener with these dynamic settings of this broker; `None` if none of them is about those.
    ///
    /// # Errors
    /// The settings contradict each other or the file, or a password cannot be decrypted.
    pub fn dynamic_stores(&self, listener: &str, own: &BTreeMap<String, String>) -> Result<Option<Stores>, Error> {
        let mut plain = BTreeMap::new();
        for (key, value) in own.iter().filter(|(key, _)| listener_of(key) == Some(listener)) {
            let value = self.credential_keys.decrypt(&Place::of_setting(self.node_id, key), value.as_bytes());
            let value = value.map_err(|error| failure!("{key}: {error}"))?;
            plain.insert(key.as_str(), String::from_utf8_lossy(value.expose()).trim().to_owned());
        }
        if plain.is_empty() {
            return Ok(None);
        }
        let find = |name: &str| {
            let key = format!("listener.name.{listener}.{name}");
            let of_file = || self.explicit(&key).or_else(|| self.explicit(name)).or_else(|| security_default(name));
            plain.get(key.as_str()).cloned().or_else(|| of_file().map(str::to_owned))
        };
        let TlsSettings { key_store, trust_store, .. } = TlsSettings::read(&find).map_err(|error| error.to_string())?;
        Ok(Some(Stores { key_store, trust_store }))
    }

    /// Has new connections use the stores that these dynamic settings of this broker name. Returns what is wrong with those
    /// that stay as they are.
    pub fn use_dynamic_stores(&self, own: &BTreeMap<String, String>) -> Vec<String> {
        let mut problems = Vec::new();
        for StoreUse { listener, settings, .. } in self.store_uses() {
            match self.dynamic_stores(&listener, own).map_err(Error::into_message) {
                Ok(stores) => settings.dynamic.set(stores),
                Err(why) if problems.contains(&why) => {}
                Err(why) => problems.push(why),
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use crate::{AlterOperation, DynamicValues, Scope, alter, describe_broker};
    use coreline_security::Secret;
    use coreline_security::settings::StoreSource;

    const LOCATION: &str = "listener.name.ssl.ssl.keystore.location";
    const PASSWORD: &str = "listener.name.ssl.ssl.keystore.password";

    #[test]
    fn dynamic_settings_replace_those_of_the_file_one_by_one() {
        let file = [("listeners", "SSL://:1"), ("ssl.keystore.location", "/old"), ("ssl.keystore.password", "p")];
        let config = BrokerConfig::of(&file);
        let of_listener = config.listeners[0].security.tls.clone().expect("TLS");
        let store_with = |own: &[(&str, &str)]| {
            let problems = config.use_dynamic_stores(&map(own)).len();
            let store = of_listener.current().1.key_store.expect("a key store");
            (store.source, store.password, problems)
        };
        let expected = |path: &str, problems: usize| (StoreSource::File(path.into()), Some(Secret::new("p")), problems);
        assert_eq!(store_with(&[(LOCATION, "/new")]), expected("/new", 0));
        assert_eq!(store_with(&[(PASSWORD, "coreline-encrypted:0123456789abcdef:AA==")]), expected("/new", 1));
        assert_eq!(store_with(&[("listener.name.other.ssl.keystore.location", "/new")]), expected("/old", 0));
    }

    #[test]
    fn only_the_stores_of_a_listener_are_dynamic_and_their_passwords_are_hidden() {
        let set = |key: &str| {
            let operations = [(key.to_owned(), AlterOperation::Set, Some("x".to_owned()))];
            alter(Scope::Broker, &BTreeMap::new(), &operations).map_err(|error| error.message)
        };
        assert!(set(LOCATION).is_ok() && set("listener.name.ssl.ssl.client.auth").is_err());
        assert!(set("ssl.keystore.location").is_err_and(|message| message.contains("listener prefix")));
        let own = map(&[(LOCATION, "/new"), (PASSWORD, "p")]);
        let all = describe_broker(&BrokerConfig::default(), DynamicValues { broker: Some(&own), default: None });
        let shown =
            [LOCATION, PASSWORD].map(|key| all.iter().find(|one| one.name == key).map(|one| one.value.as_deref()));
        assert_eq!(shown, [Some(Some("/new")), Some(None)]);
        assert_eq!([LOCATION, PASSWORD, "listener.name.a.ssl.keystore.key"].map(is_credential), [false, true, true]);
    }
}
