//! The listeners of a node: their names, addresses and security protocols, as Kafka's settings describe them.
//!
//! ```text
//! listeners=EXTERNAL://0.0.0.0:9094,INTERNAL://10.0.0.5:9092,CONTROLLER://:9093
//! advertised.listeners=EXTERNAL://kafka.example.org:9094,INTERNAL://10.0.0.5:9092
//! listener.security.protocol.map=EXTERNAL:SASL_SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
//! ```
//!
//! Each client is told the advertised address of the listener that it came through. Other nodes reach a controller through
//! the listener that `controller.listener.names` names: `quorum` decides whether it is opened.

use super::keys;
use super::unknown_key_checks::Unused;
use super::value::ConfigError;
use coreline_formats::cold::Order;
use coreline_formats::{Error, failure};
use coreline_security::SecurityProtocol;
use coreline_security::settings::{ListenerSecurity, SettingError};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

const LISTENERS: &str = keys::LISTENERS.name;
const ADVERTISED: &str = keys::ADVERTISED_LISTENERS.name;
const PROTOCOLS: &str = keys::LISTENER_SECURITY_PROTOCOL_MAP.name;
const INTER_BROKER: &str = keys::INTER_BROKER_LISTENER_NAME.name;
const CONTROLLERS: &str = keys::CONTROLLER_LISTENER_NAMES.name;
const FORM: &str = "expected NAME://host:port, such as PLAINTEXT://localhost:9092";

/// A host and a port, to listen on or to advertise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// A name or an address; empty for all interfaces.
    pub host: String,
    /// The port; 0 for any free one.
    pub port: u16,
}

impl Endpoint {
    /// Parses `host:port`; `None` if the text has another form. An IPv6 address may stand in brackets.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        Some(Self { host, port: port.parse().ok()? })
    }

    /// Returns true if the host stands for all interfaces, so that no client can connect to it.
    pub fn is_wildcard(&self) -> bool {
        ["", "0.0.0.0", "::"].contains(&self.host.as_str())
    }

    /// Returns true if other machines may connect to the address: it names one machine, and a port.
    pub fn is_of_one_machine(&self) -> bool {
        !self.is_wildcard() && self.port > 0
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// The place of a listener in [`BrokerConfig::listeners`](super::BrokerConfig::listeners).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListenerId(pub usize);

/// A listener, for clients or for other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The name, in capital letters.
    pub name: String,
    /// Where to accept connections.
    pub address: Endpoint,
    /// The address in `advertised.listeners`; `None` if that does not name this listener.
    pub advertised: Option<Endpoint>,
    /// How clients connect.
    pub security: ListenerSecurity,
}

impl Listener {
    /// Returns the address with the host for clients: the advertised one, unless it stands for all interfaces.
    pub(super) fn with_host(&self) -> &Endpoint {
        self.advertised.as_ref().filter(|advertised| !advertised.is_wildcard()).unwrap_or(&self.address)
    }
}

/// The settings about listeners, as lists.
#[derive(Clone, Debug, Default)]
pub(super) struct ListenerSettings {
    /// True if `process.roles` has `broker`.
    pub(super) is_broker: bool,
    pub(super) listeners: Vec<String>,
    /// `advertised.listeners`; empty if it is not set.
    pub(super) advertised: Vec<String>,
    /// `listener.security.protocol.map`.
    pub(super) protocols: Vec<String>,
    /// True if that is set: then it must also have the controller listeners.
    pub(super) are_protocols_set: bool,
    /// `controller.listener.names`.
    pub(super) controllers: Vec<String>,
    /// `inter.broker.listener.name`, or `security.inter.broker.protocol` if only that is set.
    pub(super) inter_broker: Option<String>,
}

/// Reads how clients of a listener connect, by its name and its protocol.
pub(super) type Secure<'a> = &'a dyn Fn(&str, SecurityProtocol) -> Result<ListenerSecurity, SettingError>;

/// The listeners of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Listeners {
    /// Those for clients; at least one, unless the node is only a controller.
    pub(super) open: Vec<Listener>,
    /// Of the open ones, the one whose address the metadata holds.
    pub(super) registered: ListenerId,
    /// Those that are accepted and not opened. The key is the listener's name.
    pub(super) closed: Vec<Unused>,
    /// Those for controllers, in the order of `controller.listener.names`.
    pub(super) controllers: Vec<Listener>,
    /// All addresses of the controller listeners, in `listeners` or advertised.
    pub(super) controller_addresses: Vec<Endpoint>,
    /// Why the first controller listener cannot be opened, such as `uses SSL, …`; `None` if it can.
    pub(super) obstacle: Option<Error>,
}

/// A name and an address from one of the lists.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Named {
    name: String,
    address: Endpoint,
}

impl Named {
    /// Returns the listener with its address out of `advertised.listeners`.
    fn with_advertised(self, advertised: &[Self], security: ListenerSecurity) -> Listener {
        let advertised = advertised.iter().find(|told| told.name == self.name).map(|told| told.address.clone());
        Listener { name: self.name, address: self.address, advertised, security }
    }
}

/// Returns the error about a list in the settings.
pub(super) fn invalid(key: &str, items: &[String], expected: impl Into<String>) -> ConfigError {
    ConfigError::Invalid { key: key.to_owned(), value: items.join(","), expected: expected.into() }
}

/// Returns true if a text has the form of a host name or an address. An empty one stands for all interfaces.
pub(super) fn is_host(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "-._%:".contains(c))
}

/// Reads and checks the settings about listeners.
///
/// # Errors
/// The first contradiction, or a client's listener that lacks what its protocol needs.
pub(super) fn read_listeners(settings: &ListenerSettings, secure: Secure<'_>) -> Result<Listeners, ConfigError> {
    let all = parse(LISTENERS, &settings.listeners)?;
    check_ports(&settings.listeners, &all)?;
    let place = |l: &Named| settings.controllers.iter().position(|name| name.eq_ignore_ascii_case(&l.name));
    let is_controller = |l: &Named| place(l).is_some();
    let (told_to_nodes, told_to_clients): (Vec<Named>, Vec<Named>) =
        parse(ADVERTISED, &settings.advertised)?.into_iter().partition(is_controller);
    if settings.is_broker {
        check_advertised(&settings.advertised, &told_to_clients, &all)?;
    }
    let protocols = read_protocols(&settings.protocols)?;
    let (mut controllers, clients): (Vec<Named>, Vec<Named>) = all.into_iter().partition(is_controller);
    controllers.order_by_key(place);
    // A broker alone does not open the listener, but connects to it.
    let named = settings.controllers.first().filter(|_| controllers.is_empty());
    let controller = match (controllers.first(), named) {
        (Some(first), _) => controller_security(settings, &protocols, &first.name, secure),
        (None, Some(name)) => {
            controller_security(settings, &protocols, &name.to_uppercase(), &|_, _| Ok(Default::default()))
        }
        (None, None) => Ok(ListenerSecurity::default()),
    };
    let security = controller.clone().unwrap_or_default();
    let mut found = Listeners {
        obstacle: controller.err(),
        // The controller listener may be advertised without being in `listeners`.
        controller_addresses: told_to_nodes.iter().chain(&controllers).map(|l| l.address.clone()).collect(),
        // Only the first is ever opened, and not if there is an obstacle.
        controllers: controllers.into_iter().map(|l| l.with_advertised(&told_to_nodes, security.clone())).collect(),
        ..Listeners::default()
    };
    if settings.is_broker {
        open_for_clients(settings, clients, &told_to_clients, (&protocols, secure), &mut found)?;
    } else if let Some(Named { name, .. }) = clients.first() {
        let expected = format!(
            "a controller without the broker role cannot have client listeners: remove {name}, or add it to \
             {CONTROLLERS}"
        );
        return Err(invalid(LISTENERS, &settings.listeners, expected));
    }
    Ok(found)
}

/// Returns how other nodes connect to a controller listener, or why they cannot. As in Kafka, the listener needs no entry
/// in `listener.security.protocol.map` as long as nobody has set that.
fn controller_security(
    settings: &ListenerSettings,
    protocols: &BTreeMap<String, SecurityProtocol>,
    name: &str,
    secure: Secure<'_>,
) -> Result<ListenerSecurity, Error> {
    match protocols.get(name) {
        Some(protocol) => secure(name, *protocol).map_err(|error| failure!("uses {}, and {error}", protocol.name())),
        None if !settings.are_protocols_set => Ok(ListenerSecurity::default()),
        None => Err(failure!("has no security protocol: add {name}:PLAINTEXT to {PROTOCOLS}")),
    }
}

/// Adds the listeners for clients to those that are opened, or not opened.
fn open_for_clients(
    settings: &ListenerSettings,
    clients: Vec<Named>,
    advertised: &[Named],
    (protocols, secure): (&BTreeMap<String, SecurityProtocol>, Secure<'_>),
    found: &mut Listeners,
) -> Result<(), ConfigError> {
    let inter_broker = settings.inter_broker.as_deref().map(str::to_uppercase);
    if let Some(name) = inter_broker.as_deref().filter(|name| !clients.iter().any(|l| l.name == *name)) {
        let names: Vec<&str> = clients.iter().map(|l| l.name.as_str()).collect();
        let expected = format!("expected one of the client listeners: {}", names.join(", "));
        return Err(invalid(INTER_BROKER, &[name.to_owned()], expected));
    }
    let is_secure = |l: &Named| protocols.get(&l.name).is_some_and(|protocol| *protocol != SecurityProtocol::Plaintext);
    // As in Kafka, other brokers need no login unless a setting says so.
    let plain = clients.iter().find(|l| l.name == SecurityProtocol::Plaintext.name());
    let plain = plain.filter(|_| clients.first().is_some_and(is_secure)).map(|l| l.name.clone());
    let (inter_broker, several) = (inter_broker.or(plain), clients.len() > 1);
    for client in clients {
        let is_inter_broker = inter_broker.as_ref() == Some(&client.name);
        let name = &client.name;
        match protocols.get(name).map(|protocol| (protocol.name(), secure(name, *protocol))) {
            Some((_, Ok(security))) => {
                if is_inter_broker {
                    found.registered = ListenerId(found.open.len());
                }
                found.open.push(client.with_advertised(advertised, security));
            }
            // Nobody connects to it, unless there are other brokers: `quorum` refuses it then.
            Some((protocol, Err(error))) if is_inter_broker && several => {
                let why = format!("it is the inter-broker listener and uses {protocol}, and {error}");
                found.closed.push(Unused { key: client.name, why });
            }
            Some((protocol, Err(error))) => {
                let expected = format!("the listener {name} uses {protocol}, and {error}");
                return Err(invalid(LISTENERS, &settings.listeners, expected));
            }
            None => {
                let expected = format!(
                    "no security protocol for the listener {name}: add {name}:PLAINTEXT to {PROTOCOLS} or, if it is a \
                     controller listener, add {name} to {CONTROLLERS}"
                );
                return Err(invalid(LISTENERS, &settings.listeners, expected));
            }
        }
    }
    if found.open.is_empty() {
        let expected = format!("expected a client listener in addition to those in {CONTROLLERS}");
        return Err(invalid(LISTENERS, &settings.listeners, expected));
    }
    Ok(())
}

/// Parses a list of `NAME://host:port`. Names are in capital letters, and each is there once.
fn parse(key: &str, items: &[String]) -> Result<Vec<Named>, ConfigError> {
    let fail = |expected: &str| invalid(key, items, expected);
    let mut found: Vec<Named> = Vec::with_capacity(items.len());
    for item in items {
        let pair = item.split_once("://").filter(|(_, address)| address.contains(':'));
        let (name, address) = pair.ok_or_else(|| fail(FORM))?;
        let address = Endpoint::parse(address).ok_or_else(|| fail("the port must be a number from 0 to 65535"))?;
        if name.is_empty() || !is_host(&address.host) {
            return Err(fail(FORM));
        }
        let name = name.to_uppercase();
        if found.iter().any(|other| other.name == name) {
            return Err(fail("each listener must have a different name"));
        }
        found.push(Named { name, address });
    }
    Ok(found)
}

/// Checks that no two listeners have the same port. As in Kafka, two may, if one has an IPv4 address and the other an IPv6
/// address.
fn check_ports(items: &[String], listeners: &[Named]) -> Result<(), ConfigError> {
    let is_v4 = |l: &&Named| l.address.host.parse::<Ipv4Addr>().is_ok();
    let is_v6 = |l: &&Named| l.address.host.parse::<Ipv6Addr>().is_ok();
    for listener in listeners.iter().filter(|l| l.address.port != 0) {
        let same: Vec<&Named> = listeners.iter().filter(|l| l.address.port == listener.address.port).collect();
        let (v4, v6) = (same.iter().copied().filter(is_v4).count(), same.iter().copied().filter(is_v6).count());
        if same.len() > 1 && (same.len(), v4, v6) != (2, 1, 1) {
            let expected =
                "each listener must have a different port, unless one has an IPv4 and the other an IPv6 address";
            return Err(invalid(LISTENERS, items, expected));
        }
    }
    Ok(())
}

fn check_advertised(items: &[String], advertised: &[Named], all: &[Named]) -> Result<(), ConfigError> {
    let names: Vec<&str> = all.iter().map(|l| l.name.as_str()).collect();
    if let Some(unknown) = advertised.iter().find(|l| !names.contains(&l.name.as_str())) {
        let expected = format!("{} is not in {LISTENERS}, which has {}", unknown.name, names.join(", "));
        return Err(invalid(ADVERTISED, items, expected));
    }
    Ok(())
}

/// Parses a list of `NAME:PROTOCOL`.
fn read_protocols(items: &[String]) -> Result<BTreeMap<String, SecurityProtocol>, ConfigError> {
    let mut found = BTreeMap::new();
    for item in items {
        let pair = item.split_once(':').map(|(name, protocol)| (name, SecurityProtocol::parse(protocol)));
        match pair {
            Some((name, Some(protocol))) => drop(found.insert(name.trim().to_uppercase(), protocol)),
            _ => {
                let known = SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ");
                let expected = format!("expected NAME:PROTOCOL, with one of {known}");
                return Err(invalid(PROTOCOLS, items, expected));
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    /// Reads settings that stand on one line, separated by blanks.
    fn read(settings: &str) -> Result<BrokerConfig, Error> {
        let pairs = settings.split(' ').map(|pair| pair.split_once('=').expect("key=value"));
        let config = BrokerConfig::from_settings(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        config.map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n").into())
    }

    /// Returns the listeners with the addresses that their clients are told, and those that are not opened.
    fn told(settings: &str) -> (String, String) {
        let mut config = read(settings).unwrap_or_else(|e| panic!("{settings}: {e}"));
        config.host = "this-host".to_owned();
        let one = |(id, l): (usize, &Listener)| format!("{} {}", l.name, config.advertised(ListenerId(id), 7));
        let open: Vec<String> = config.listeners.iter().enumerate().map(one).collect();
        let closed: Vec<&str> = config.closed_listeners.iter().map(|l| l.key.as_str()).collect();
        (open.join(", "), closed.join(", "))
    }

    #[test]
    fn each_listener_has_an_address_for_its_clients() {
        let map = "listener.security.protocol.map=IN:PLAINTEXT,out:plaintext,TLS:SSL,C:SSL";
        let table = [
            ("listeners=PLAINTEXT://127.0.0.1:9092", "PLAINTEXT 127.0.0.1:7", ""),
            ("listeners=plaintext://[::1]:0", "PLAINTEXT [::1]:7", ""),
            ("listeners=PLAINTEXT://:9092", "PLAINTEXT this-host:7", ""),
            ("listeners=PLAINTEXT://0.0.0.0:9092", "PLAINTEXT this-host:7", ""),
            ("listeners=PLAINTEXT://[::]:9092", "PLAINTEXT this-host:7", ""),
            ("listeners=PLAINTEXT://:1 advertised.listeners=PLAINTEXT://a.example:2", "PLAINTEXT a.example:2", ""),
            ("listeners=PLAINTEXT://:1 advertised.listeners=PLAINTEXT://:0", "PLAINTEXT this-host:7", ""),
            ("listeners=PLAINTEXT://:1 advertised.listeners=PLAINTEXT://0.0.0.0:2", "PLAINTEXT this-host:2", ""),
            ("listeners=PLAINTEXT://a:1 advertised.listeners=PLAINTEXT://0.0.0.0:2", "PLAINTEXT a:2", ""),
            ("listeners=IN://a:1,OUT://b:2 advertised.listeners=OUT://c:3", "IN a:7, OUT c:3", ""),
            ("listeners=OUT://b:2,IN://a:1 inter.broker.listener.name=in", "OUT b:7, IN a:7", ""),
            ("listeners=IN://0.0.0.0:1,OUT://[::]:1", "IN this-host:7, OUT this-host:7", ""),
            ("listeners=C://:9093,IN://a:1 controller.listener.names=C", "IN a:7", "C"),
            ("listeners=TLS://:9091,IN://a:1 inter.broker.listener.name=TLS", "IN a:7", "TLS"),
        ];
        for (settings, open, closed) in table {
            assert_eq!(
                told(&format!("{settings} {map},PLAINTEXT:PLAINTEXT")),
                (open.into(), closed.into()),
                "{settings}"
            );
        }
        // Without a map, controller listeners need no protocol.
        let kafkas = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093 controller.listener.names=CONTROLLER \
                      advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093";
        assert_eq!(told(kafkas), ("PLAINTEXT localhost:9092".into(), String::new()));
    }

    #[test]
    fn the_metadata_hold_the_address_for_other_brokers() {
        let registered = |settings: &str| read(settings).expect("valid").registered_listener;
        let two = "listeners=A://a:1,B://b:2 listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT";
        assert_eq!(registered(two), ListenerId(0));
        assert_eq!(registered(&format!("{two} inter.broker.listener.name=B")), ListenerId(1));
        assert_eq!(registered("security.inter.broker.protocol=PLAINTEXT"), ListenerId(0));
        // As in Kafka, only a setting makes brokers log in to each other.
        let secure = "sasl.enabled.mechanisms=PLAIN listeners=SASL_PLAINTEXT://a:1";
        assert_eq!(registered(secure), ListenerId(0));
        assert_eq!(registered(&format!("{secure},PLAINTEXT://b:2")), ListenerId(1));
        let set = format!("{secure},PLAINTEXT://b:2 security.inter.broker.protocol=SASL_PLAINTEXT");
        assert_eq!(registered(&set), ListenerId(0));
    }

    #[test]
    fn contradictions_are_refused() {
        let map = "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,S:SASL_SSL";
        let table = [
            ("listeners=A://a", "expected NAME://host:port"),
            ("listeners=A://a:99999", "0 to 65535"),
            ("listeners=A://a/b:1", "expected NAME://host:port"),
            ("listeners=://a:1", "expected NAME://host:port"),
            ("listeners=A://a:1,a://b:2", "different name"),
            ("listeners=A://a:1,B://b:1", "different port"),
            ("listeners=A://127.0.0.1:1,B://127.0.0.2:1", "different port"),
            ("listeners=A://127.0.0.1:1,B://:1", "different port"),
            ("listeners=X://a:1", "add X:PLAINTEXT to listener.security.protocol.map"),
            ("listeners=S://a:1", "the listener S uses SASL_SSL, and ssl.keystore.location"),
            ("listeners=S://a:1,A://a:2", "the listener S uses SASL_SSL, and ssl.keystore.location"),
            (
                "listeners=S://a:1 inter.broker.listener.name=S",
                "the listener S uses SASL_SSL, and ssl.keystore.location",
            ),
            ("listeners=A://a:1 controller.listener.names=A", "a client listener"),
            ("listeners=A://a:1 inter.broker.listener.name=B", "client listeners: A"),
            ("listeners=A://a:1 advertised.listeners=B://b:1", "B is not in listeners, which has A"),
            ("inter.broker.listener.name=PLAINTEXT security.inter.broker.protocol=PLAINTEXT", "only one of"),
        ];
        for (settings, expected) in table {
            let error = read(&format!("{settings} {map},PLAINTEXT:PLAINTEXT")).expect_err(settings);
            assert!(error.message().contains(expected), "{settings}: {error}");
        }
        let error = read("listener.security.protocol.map=A:TLS").expect_err("no such protocol");
        assert!(error.message().contains("expected NAME:PROTOCOL"), "{error}");
    }

    proptest! {
        #[test]
        fn a_written_listener_is_read_again(all in btree_map("[A-Z][A-Z0-9_-]{0,8}", ("[a-z0-9.-]{0,12}|::1", any::<u16>()), 1..6)) {
            let all = all.into_iter().map(|(name, (host, port))| Named { name, address: Endpoint { host, port } });
            let all: Vec<Named> = all.collect();
            let items: Vec<String> = all.iter().map(|l| format!("{}://{}", l.name, l.address)).collect();
            prop_assert_eq!(parse(LISTENERS, &items), Ok(all));
        }

        #[test]
        fn arbitrary_text_does_not_panic(listeners in ".{0,40}", protocols in ".{0,40}") {
            let _ = parse(LISTENERS, std::slice::from_ref(&listeners));
            let _ = read_protocols(&[protocols]);
        }
    }
}
