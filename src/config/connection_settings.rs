//! Reads the settings about connections, `max.connection…`. `node/net/max_connections.rs` decides by them.

use super::find_key::broker_row;
use super::key_definition::Definition;
use super::listeners::{Listener, ListenerId};
use super::typed_key::Key;
use super::unsupported_kafka_keys::key_of_listener;
use super::value::items;
use super::{BrokerConfig, keys};
use coreline_formats::cold::Gather;
use coreline_security::quota_throttling::{QuotaWindows, Windows};
use coreline_security::settings::ListenerSecurity;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The limits on the connections of one listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerRules {
    /// `listener.name.NAME.max.connections`.
    pub max: usize,
    /// `listener.name.NAME.max.connection.creation.rate`.
    pub per_second: u32,
    /// True if clients must encrypt or authenticate before they send requests.
    pub is_guarded: bool,
}

/// The limits on the connections of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionRules {
    /// `max.connections`, or fewer if the limit on open files is too low for that.
    pub max: usize,
    /// The most connections that the process can have, with those of other brokers beyond `max`.
    pub possible: usize,
    /// `max.connection.creation.rate`.
    pub per_second: u32,
    /// `max.connections.per.ip`.
    pub per_address: usize,
    /// `max.connections.per.ip.overrides`.
    pub addresses: BTreeMap<IpAddr, usize>,
    /// By [`ListenerId`].
    pub listeners: Vec<ListenerRules>,
    /// The listener for other brokers, if there can be some and clients have another one. It has connections also when
    /// there are `max` of them.
    pub for_brokers: Option<ListenerId>,
    /// The windows in which new connections are counted.
    pub windows: Windows,
}

impl ConnectionRules {
    /// Returns the rules for up to `max` connections, however they come.
    pub fn up_to(max: usize) -> Self {
        Self {
            max,
            possible: usize::MAX,
            per_second: u32::MAX,
            per_address: usize::MAX,
            addresses: BTreeMap::new(),
            listeners: Vec::new(),
            for_brokers: None,
            windows: Windows::default(),
        }
    }
}

/// Parses `ADDRESS:NUMBER, …`. As in Kafka, the last colon counts, so that addresses may have some. `None` if the text
/// has another form.
pub(super) fn address_limits(text: &str) -> Option<BTreeMap<IpAddr, usize>> {
    let pair = |item: &str| {
        let (address, number) = item.rsplit_once(':')?;
        let address = address.trim().trim_start_matches('[').trim_end_matches(']');
        Some((address.parse::<IpAddr>().ok()?.to_canonical(), number.trim().parse::<usize>().ok()?))
    };
    items(text).map(|item| pair(item).ok_or(())).try_gather().ok()
}

/// Returns the definition of `listener.name.NAME.KEY`, if the key is one of the limits that single listeners have.
pub(super) fn listener_limit(key: &str) -> Option<&'static Definition> {
    broker_row(key_of_listener(key)?).filter(|d| d.is_limit_of_listeners)
}

impl BrokerConfig {
    /// Returns the limits on the connections of clients.
    pub fn connection_rules(&self) -> ConnectionRules {
        let rules = |listener: &Listener| ListenerRules {
            max: self.limit_of_listener(&listener.name, keys::MAX_CONNECTIONS).map_or(usize::MAX, |max| max as usize),
            per_second: self.limit_of_listener(&listener.name, keys::MAX_CONNECTION_CREATION_RATE).unwrap_or(u32::MAX),
            is_guarded: listener.security != ListenerSecurity::default(),
        };
        ConnectionRules {
            max: self.connections_max,
            possible: self.connections_possible,
            per_second: self.number(keys::MAX_CONNECTION_CREATION_RATE),
            per_address: self.number(keys::MAX_CONNECTIONS_PER_IP) as usize,
            addresses: address_limits(&self.get(keys::MAX_CONNECTIONS_PER_IP_OVERRIDES)).unwrap_or_default(),
            listeners: self.listeners.iter().map(rules).collect(),
            for_brokers: (self.listeners.len() > 1 && !self.quorum.is_alone()).then_some(self.registered_listener),
            windows: self.quota_windows().clients,
        }
    }

    /// Returns the limit that a listener has for itself; `None` if it has none.
    pub fn limit_of_listener(&self, listener: &str, key: Key<i64>) -> Option<u32> {
        // Values were checked when the settings were read.
        self.explicit(&format!("listener.name.{}.{key}", listener.to_lowercase()))?.parse().ok()
    }

    /// Returns the windows of quotas.
    pub fn quota_windows(&self) -> QuotaWindows {
        let windows = |number, seconds| Windows { number: self.number(number), seconds: self.number(seconds) };
        QuotaWindows {
            clients: windows(keys::QUOTA_WINDOW_NUM, keys::QUOTA_WINDOW_SIZE_SECONDS),
            controller: windows(keys::CONTROLLER_QUOTA_WINDOW_NUM, keys::CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS),
        }
    }

    fn number(&self, key: Key<i64>) -> u32 {
        u32::try_from(self.get(key)).expect("the rule keeps it positive")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(settings: &[(&str, &str)]) -> ConnectionRules {
        BrokerConfig::of(settings).connection_rules()
    }

    #[test]
    fn there_are_no_limits_unless_somebody_sets_them() {
        let found = rules(&[]);
        let listener = ListenerRules { max: usize::MAX, per_second: u32::MAX, is_guarded: false };
        let most = i32::MAX as usize;
        let expected = ConnectionRules {
            listeners: vec![listener],
            per_second: i32::MAX as u32,
            per_address: most,
            ..ConnectionRules::up_to(most)
        };
        assert_eq!(found, expected);
    }

    #[test]
    fn listeners_and_addresses_have_limits_of_their_own() {
        let found = rules(&[
            ("listeners", "INSIDE://:9092,OUTSIDE://:9093"),
            ("listener.security.protocol.map", "INSIDE:PLAINTEXT,OUTSIDE:SASL_PLAINTEXT"),
            ("inter.broker.listener.name", "INSIDE"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("max.connections", "100"),
            ("max.connections.per.ip", "0"),
            ("max.connections.per.ip.overrides", "10.0.0.1:5, ::1:6,[2001:db8::1]:7 , ::ffff:10.0.0.2:8"),
            ("max.connection.creation.rate", "50"),
            ("listener.name.outside.max.connections", "40"),
            ("listener.name.outside.max.connection.creation.rate", "3"),
            ("quota.window.num", "2"),
            ("quota.window.size.seconds", "30"),
        ]);
        let addresses = [("10.0.0.1", 5), ("::1", 6), ("2001:db8::1", 7), ("10.0.0.2", 8)];
        let addresses = addresses.map(|(address, max)| (address.parse().expect("an address"), max));
        let expected = ConnectionRules {
            max: 100,
            possible: usize::MAX,
            per_second: 50,
            per_address: 0,
            addresses: BTreeMap::from(addresses),
            listeners: vec![
                ListenerRules { max: usize::MAX, per_second: u32::MAX, is_guarded: false },
                ListenerRules { max: 40, per_second: 3, is_guarded: true },
            ],
            for_brokers: None,
            windows: Windows { number: 2, seconds: 30 },
        };
        assert_eq!(found, expected);
    }

    #[test]
    fn a_listener_is_for_brokers_if_others_can_join() {
        let listeners = ("listeners", "A://:9092,PLAINTEXT://:9094,C://:9093");
        let protocols = ("listener.security.protocol.map", "A:PLAINTEXT,PLAINTEXT:PLAINTEXT,C:PLAINTEXT");
        let names = [("inter.broker.listener.name", "PLAINTEXT"), ("controller.listener.names", "C")];
        let found = rules(&[listeners, protocols, names[0], names[1]]);
        assert_eq!((found.listeners.len(), found.for_brokers), (2, Some(ListenerId(1))));
    }

    #[test]
    fn limits_of_listeners_that_are_not_there_are_named() {
        let keys = [
            "listener.name.PLAINTEXT.max.connections",
            "listener.name.outside.max.connection.creation.rate",
            "listener.name.plaintext.max.connections",
        ];
        let config = BrokerConfig::from_settings(keys.map(|key| (key.to_owned(), "5".to_owned())));
        let unused = config.expect("valid settings").unused;
        let unused: Vec<&str> = unused.iter().map(|unused| unused.key.as_str()).collect();
        assert_eq!(unused, keys[..2], "names are in lower case there, as in Kafka");
    }

    #[test]
    fn only_addresses_with_numbers_are_accepted() {
        assert_eq!(address_limits(""), Some(BTreeMap::new()));
        for wrong in ["10.0.0.1", "broker.example.org:5", "10.0.0.1:-1", "10.0.0.1:many", ":5"] {
            assert_eq!(address_limits(wrong), None, "{wrong}");
            let setting = ("max.connections.per.ip.overrides".to_owned(), wrong.to_owned());
            assert!(BrokerConfig::from_settings([setting]).is_err(), "{wrong}");
        }
    }
}
