//! The node's part in the metadata quorum, from Kafka's settings about roles and controllers.
//!
//! ```text
//! process.roles=broker,controller                          both if it is not set
//! listeners=PLAINTEXT://:9092,CONTROLLER://:9093
//! controller.listener.names=CONTROLLER                     the listener for other nodes
//! controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093      the controllers, or where some of them are found:
//! controller.quorum.bootstrap.servers=a:9093,b:9093,c:9093
//! ```
//!
//! A node needs no others if it has both roles and the settings name no other controller. Then it starts with less than
//! Kafka asks for: without a controller listener, or with one that is not opened because it lacks what its protocol needs.

use super::keys;
use super::listeners::{Endpoint, Listener, Listeners, invalid, is_host};
use super::unknown_key_checks::Unused;
use super::value::ConfigError;
use std::net::IpAddr;
use std::time::Duration;

const ROLES: &str = keys::PROCESS_ROLES.name;
const VOTERS: &str = keys::CONTROLLER_QUORUM_VOTERS.name;
const BOOTSTRAP_SERVERS: &str = keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name;
const LISTENER_NAMES: &str = keys::CONTROLLER_LISTENER_NAMES.name;

/// The largest number of controllers that vote. More make each change slower, and no cluster needs to survive the loss
/// of three.
pub const VOTERS_MAX: usize = 5;

/// A controller in `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedController {
    /// Its node id.
    pub node: i32,
    /// The address of its controller listener.
    pub address: Endpoint,
}

impl NamedController {
    /// Parses `id@host:port`; `None` if the text has another form. An IPv6 address may stand in brackets. The host may be
    /// missing, as in files of nodes that need no others.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, address) = text.split_once('@')?;
        let node = id.parse().ok().filter(|id: &i32| *id >= 0)?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.strip_prefix('[').map_or(Some(host), |host| host.strip_suffix(']'))?;
        let address = Endpoint { host: host.to_owned(), port: port.parse().ok()? };
        is_host(host).then_some(Self { node, address })
    }
}

/// The node's part in the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumConfig {
    /// True if `process.roles` has `broker`: the node stores partitions and serves clients.
    pub is_broker: bool,
    /// True if `process.roles` has `controller`: the node may vote on the metadata.
    pub is_controller: bool,
    /// The listener for other nodes, the first in `controller.listener.names`; `None` if the node has none.
    pub listener: Option<Listener>,
    /// `controller.quorum.voters`.
    pub voters: Vec<NamedController>,
    /// `controller.quorum.bootstrap.servers`.
    pub servers: Vec<Endpoint>,
    /// True if the settings name a controller on another node.
    pub names_others: bool,
    /// `controller.quorum.auto.join.enable`.
    pub joins: bool,
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout: Duration,
}

impl Default for QuorumConfig {
    /// Creates the part of a node without any settings.
    fn default() -> Self {
        Self {
            is_broker: true,
            is_controller: true,
            listener: None,
            voters: Vec::new(),
            servers: Vec::new(),
            names_others: false,
            joins: false,
            election_timeout: Duration::from_secs(1),
        }
    }
}

impl QuorumConfig {
    /// Returns true if the node is a cluster of its own, which nobody can join: no other node can reach it, and it knows
    /// of none.
    pub fn is_alone(&self) -> bool {
        self.listener.is_none() && !self.needs_others()
    }

    /// Returns true if the node belongs to a cluster of several nodes. It does not format its data directory itself: with
    /// an empty disk, it would begin another cluster.
    pub fn needs_others(&self) -> bool {
        self.names_others || !self.is_broker || !self.is_controller
    }
}

/// The settings about controllers.
#[derive(Clone, Debug)]
pub(super) struct QuorumSettings {
    /// `node.id`.
    pub(super) node_id: i32,
    /// `process.roles`.
    pub(super) roles: Vec<String>,
    /// `controller.listener.names`.
    pub(super) listener_names: Vec<String>,
    /// `controller.quorum.voters`.
    pub(super) voters: Vec<String>,
    /// `controller.quorum.bootstrap.servers`.
    pub(super) bootstrap_servers: Vec<String>,
    /// `controller.quorum.auto.join.enable`.
    pub(super) joins: bool,
    /// `controller.quorum.election.timeout.ms`.
    pub(super) election_timeout: Duration,
    /// True if `coreline.core.port` is set.
    pub(super) has_core_port: bool,
}

/// Reads the node's part in the quorum. Controller listeners that are not opened move to `listeners.closed`.
/// `is_this_host` returns true for a name or address of this machine.
///
/// # Errors
/// A controller that cannot be read; or the node needs others, and its settings break a rule of Kafka for that, or ask for
/// something that clusters do not have yet.
pub(super) fn read_quorum(
    settings: &QuorumSettings,
    listeners: &mut Listeners,
    is_this_host: impl Fn(&str) -> bool,
) -> Result<QuorumConfig, ConfigError> {
    let has_role = |role: &str| settings.roles.iter().any(|known| known == role);
    let (is_broker, is_controller) = (has_role("broker"), has_role("controller"));
    let voters = read_voters(&settings.voters)?;
    let servers = read_servers(&settings.bootstrap_servers)?;
    let own = &listeners.controller_addresses;
    let is_here = |server: &Endpoint| is_controller && may_be_one_of(own, server) && is_this_host(&server.host);
    // Two addresses are two controllers, even if both names could stand for this machine.
    let names_others = voters.iter().any(|voter| voter.node != settings.node_id)
        || servers.iter().any(|server| *server != servers[0] || !is_here(server));
    let (joins, election_timeout) = (settings.joins, settings.election_timeout);
    let mut quorum = QuorumConfig {
        is_broker,
        is_controller,
        listener: None,
        voters,
        servers,
        names_others,
        joins,
        election_timeout,
    };
    if quorum.needs_others() {
        check_member(settings, &quorum, listeners)?;
    }
    quorum.listener = take_listener(settings, listeners);
    Ok(quorum)
}

fn read_voters(items: &[String]) -> Result<Vec<NamedController>, ConfigError> {
    let mut found: Vec<NamedController> = Vec::with_capacity(items.len());
    for item in items {
        let voter = NamedController::parse(item);
        let voter = voter.ok_or_else(|| invalid(VOTERS, items, "expected id@host:port, such as 1@localhost:9093"))?;
        if found.iter().any(|other| other.node == voter.node) {
            return Err(invalid(VOTERS, items, format!("node {} is listed twice", voter.node)));
        }
        found.push(voter);
    }
    if found.len() > VOTERS_MAX {
        let expected = format!(
            "expected at most {VOTERS_MAX} controllers, got {}: remove the others from the list, and set \
             {ROLES}=broker on those nodes",
            found.len()
        );
        return Err(invalid(VOTERS, items, expected));
    }
    Ok(found)
}

fn read_servers(items: &[String]) -> Result<Vec<Endpoint>, ConfigError> {
    let expected = "expected host:port, such as localhost:9093";
    let parse = |item: &String| Endpoint::parse(item).filter(|address| is_host(&address.host));
    items.iter().map(|item| parse(item).ok_or_else(|| invalid(BOOTSTRAP_SERVERS, items, expected))).collect()
}

/// Returns true if an address may be one of this node's controller listeners, judged by port and IP address. Without a
/// controller listener, every port counts.
fn may_be_one_of(own: &[Endpoint], server: &Endpoint) -> bool {
    // A port 0 stands for any.
    let has_port = |own: &Endpoint| own.port == server.port || own.port == 0;
    own.is_empty() || own.iter().any(|own| has_port(own) && !are_two_hosts(&own.host, &server.host))
}

/// Returns true for two IP addresses that cannot lead to one listener. Nodes on one machine may have an address each.
fn are_two_hosts(a: &str, b: &str) -> bool {
    let (Ok(a), Ok(b)) = (a.parse::<IpAddr>(), b.parse::<IpAddr>()) else { return false };
    // A listener on one address of a machine may be named by another one of another kind.
    let is_same_kind = a.is_ipv4() == b.is_ipv4() && a.is_loopback() == b.is_loopback();
    a != b && is_same_kind && !a.is_unspecified() && !b.is_unspecified()
}

/// Checks the settings of a node that needs others.
fn check_member(settings: &QuorumSettings, quorum: &QuorumConfig, listeners: &Listeners) -> Result<(), ConfigError> {
    let refuse = |what: String| Err(ConfigError::Conflict(what));
    let roles = settings.roles.join(",");
    if quorum.voters.is_empty() && quorum.servers.is_empty() {
        return refuse(format!(
            "{ROLES}={roles} needs the addresses of the controllers: set {BOOTSTRAP_SERVERS}=HOST:PORT,… or \
             {VOTERS}=ID@HOST:PORT,…"
        ));
    }
    let mut addresses = quorum.voters.iter().map(|voter| &voter.address).chain(&quorum.servers);
    if let Some(address) = addresses.find(|address| !address.is_of_one_machine()) {
        return refuse(format!(
            "other nodes cannot connect to the controller address {address}: {VOTERS} and {BOOTSTRAP_SERVERS} require \
             a host name or an address of one machine, and a port"
        ));
    }
    if settings.has_core_port {
        return refuse(format!(
            "coreline.core.port is not supported in a multi-node cluster, where clients see each node as one broker: \
             remove it, or list no other node in {VOTERS} and {BOOTSTRAP_SERVERS}"
        ));
    }
    if quorum.is_controller {
        check_controller(settings, quorum, listeners)?;
    } else {
        check_broker_alone(settings, quorum, listeners)?;
    }
    if let Some(obstacle) = &listeners.obstacle {
        let names = settings.listener_names.join(",");
        return refuse(format!("{LISTENER_NAMES}={names}: the controller listener {obstacle}"));
    }
    match listeners.closed.first() {
        Some(Unused { key, why }) => refuse(format!("the listener {key} cannot be opened: {why}")),
        None => Ok(()),
    }
}

/// Checks the settings of a controller that others must reach.
fn check_controller(
    settings: &QuorumSettings,
    quorum: &QuorumConfig,
    listeners: &Listeners,
) -> Result<(), ConfigError> {
    let id = settings.node_id;
    if !quorum.voters.is_empty() && !quorum.voters.iter().any(|voter| voter.node == id) {
        let expected = format!(
            "node.id={id} must be one of the voters, because {ROLES} includes controller: add {id}@HOST:PORT, or set \
             {ROLES}=broker"
        );
        return Err(invalid(VOTERS, &settings.voters, expected));
    }
    let is_open = |name: &&String| listeners.controllers.iter().any(|l| l.name.eq_ignore_ascii_case(name));
    let missing = settings.listener_names.iter().find(|name| !is_open(name));
    if missing.is_some() || settings.listener_names.is_empty() {
        let expected = "expected the name of a listener in listeners, through which other nodes reach this controller";
        return Err(invalid(LISTENER_NAMES, &settings.listener_names, expected));
    }
    Ok(())
}

/// Checks the settings of a broker whose controllers are other nodes.
fn check_broker_alone(
    settings: &QuorumSettings,
    quorum: &QuorumConfig,
    listeners: &Listeners,
) -> Result<(), ConfigError> {
    let id = settings.node_id;
    if quorum.voters.iter().any(|voter| voter.node == id) {
        let expected = format!(
            "node.id={id} must not be one of the voters, because {ROLES}=broker: add the controller role, or use a \
             different node.id"
        );
        return Err(invalid(VOTERS, &settings.voters, expected));
    }
    if settings.listener_names.is_empty() {
        let expected = "expected the name of the controller listener, such as CONTROLLER";
        return Err(invalid(LISTENER_NAMES, &settings.listener_names, expected));
    }
    if let Some(listener) = listeners.controllers.first() {
        let name = &listener.name;
        let expected = format!("a broker without the controller role does not open {name}: remove it from listeners");
        return Err(invalid(LISTENER_NAMES, &settings.listener_names, expected));
    }
    if quorum.joins {
        let what = "controller.quorum.auto.join.enable=true is only for nodes with the controller role: remove it";
        return Err(ConfigError::Conflict(what.to_owned()));
    }
    Ok(())
}

/// Takes the first controller listener, to open it. All others are not opened.
fn take_listener(settings: &QuorumSettings, listeners: &mut Listeners) -> Option<Listener> {
    let mut controllers = std::mem::take(&mut listeners.controllers).into_iter();
    let first = controllers.next()?;
    let why = match &listeners.obstacle {
        Some(obstacle) => Some(format!("it {obstacle}")),
        None if settings.has_core_port => {
            Some("other nodes cannot join a node that uses coreline.core.port".to_owned())
        }
        None => None,
    };
    let (opened, mut closed) = match why {
        Some(why) => (None, vec![Unused { key: first.name, why }]),
        None => (Some(first), Vec::new()),
    };
    let why = format!("other nodes use the first listener in {LISTENER_NAMES}");
    closed.extend(controllers.map(|listener| Unused { key: listener.name, why: why.clone() }));
    closed.append(&mut listeners.closed);
    listeners.closed = closed;
    opened
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerConfig, CoreChoice, ThisHost};
    use coreline_formats::Error;
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    /// Reads settings that stand on one line, separated by blanks, on a machine with a name and an address.
    fn read(settings: &str) -> Result<BrokerConfig, Error> {
        let host = ThisHost { name: Some("Kafka-1.example.org".to_owned()), address: Some("10.0.0.5".to_owned()) };
        let pairs = settings.split(' ').map(|pair| pair.split_once('=').expect("key=value"));
        let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let config = BrokerConfig::from_settings_on(&host, pairs);
        config.map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n").into())
    }

    fn valid(settings: &str) -> BrokerConfig {
        read(settings).unwrap_or_else(|error| panic!("{settings}: {error}"))
    }

    /// Returns settings with this controller listener.
    fn with_listener(address: &str, more: &str) -> String {
        format!("listeners=PLAINTEXT://:9092,C://{address} controller.listener.names=C {more}")
    }

    #[test]
    fn a_node_that_names_only_itself_needs_no_others() {
        for names in [
            "voters=1@localhost:9093",
            "voters=1@anywhere.example.org:9093",
            "voters=",
            "bootstrap.servers=localhost:9093",
            "bootstrap.servers=127.0.0.1:9093",
            "bootstrap.servers=[::1]:9093",
            "bootstrap.servers=kafka-1:9093",
            "bootstrap.servers=kafka-1.example.org:9093",
            "bootstrap.servers=10.0.0.5:9093",
            "bootstrap.servers=broker:9093",
            "bootstrap.servers=c.example.org:19093",
        ] {
            let advertised = "advertised.listeners=PLAINTEXT://broker:9092,C://c.example.org:19093";
            let config = valid(&with_listener(":9093", &format!("{advertised} controller.quorum.{names}")));
            let listener = config.quorum.listener.as_ref().expect("it is opened");
            assert_eq!(config.advertised_at(listener, 9093).to_string(), "c.example.org:19093");
            assert!(!config.quorum.needs_others() && !config.quorum.is_alone(), "{names}");
            assert!(config.closed_listeners.is_empty() && config.listeners.len() == 1, "{names}");
        }
        for names in ["voters=", "voters=1@a:1", "bootstrap.servers=localhost:1"] {
            let config = valid(&format!("controller.quorum.{names}"));
            assert!(config.quorum.is_alone(), "{names}: there is no controller listener");
        }
    }

    #[test]
    fn other_controllers_are_recognized() {
        // This node's controller listener, what the settings name, and whether that is another node.
        let table = [
            (":9093", "voters=1@a:9093,2@b:9093", true),
            (":9093", "bootstrap.servers=localhost:9094", true),
            (":9093", "bootstrap.servers=kafka-2:9093", true),
            (":9093", "bootstrap.servers=kafka-1:9093,kafka-1.dc2.example.org:9093", true),
            (":9093", "bootstrap.servers=kafka-1:9093,kafka-1:9093", false),
            (":0", "bootstrap.servers=localhost:9093", false),
            ("127.0.0.1:9093", "bootstrap.servers=127.0.0.1:9093", false),
            ("127.0.0.1:9093", "bootstrap.servers=127.0.0.2:9093", true),
            ("127.0.0.1:9093", "bootstrap.servers=localhost:9093", false),
            ("10.0.0.6:9093", "bootstrap.servers=10.0.0.5:9093", true),
            ("10.0.0.6:9093", "bootstrap.servers=127.0.0.1:9093", false),
        ];
        for (listener, names, others) in table {
            let quorum = valid(&with_listener(listener, &format!("controller.quorum.{names}"))).quorum;
            assert_eq!((quorum.names_others, quorum.is_alone()), (others, false), "{listener} {names}");
        }
    }

    #[test]
    fn a_node_may_have_one_role() {
        let alone = "process.roles=broker node.id=4 controller.listener.names=C";
        let broker = valid(&format!("{alone} controller.quorum.voters=1@a:9093"));
        let quorum = &broker.quorum;
        assert_eq!((quorum.is_broker, quorum.is_controller, &quorum.listener), (true, false, &None));
        assert!(quorum.names_others && quorum.needs_others() && broker.listeners.len() == 1);
        let found = NamedController { node: 1, address: Endpoint { host: "a".to_owned(), port: 9093 } };
        assert_eq!(quorum.voters, [found]);
        // The address of this machine is that of another process.
        assert!(valid(&format!("{alone} controller.quorum.bootstrap.servers=localhost:9093")).quorum.names_others);

        let controller = "process.roles=controller listeners=C://:9093 controller.listener.names=C \
                          controller.quorum.bootstrap.servers=localhost:9093 controller.quorum.auto.join.enable=true";
        let config = valid(controller);
        assert_eq!((config.quorum.is_broker, config.quorum.is_controller, config.quorum.joins), (false, true, true));
        assert!(config.listeners.is_empty() && !config.quorum.names_others && config.quorum.needs_others());
        assert_eq!(config.quorum.listener.as_ref().map(|listener| listener.address.port), Some(9093));
        let cores = |choice: &str| valid(&format!("{controller} coreline.cores={choice}")).cores;
        assert_eq!((cores("all"), cores("4")), (CoreChoice::Count(1), CoreChoice::Count(1)));
        assert_eq!(cores("3,5"), CoreChoice::List(vec![3]));
    }

    #[test]
    fn what_a_cluster_cannot_work_with_is_refused() {
        let three = "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093";
        let member = |more: &str| with_listener(":9093", &format!("{three} {more}"));
        let broker = |more: &str| format!("process.roles=broker node.id=4 {more}");
        valid(&member("node.id=2"));
        valid(&broker(&format!("{three} controller.listener.names=C")));
        let own_map = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT";
        let table = [
            ("process.roles=server".to_owned(), "server is not supported"),
            ("controller.quorum.voters=localhost:9093".to_owned(), "expected id@host:port"),
            ("controller.quorum.voters=-1@localhost:9093".to_owned(), "expected id@host:port"),
            ("controller.quorum.voters=1@C://a:9093".to_owned(), "expected id@host:port"),
            ("controller.quorum.voters=1@[::1:9093".to_owned(), "expected id@host:port"),
            ("controller.quorum.voters=1@::1]:9093".to_owned(), "expected id@host:port"),
            ("controller.quorum.voters=1@a:9093,1@b:9093".to_owned(), "node 1 is listed twice"),
            (
                "controller.quorum.voters=1@a:1,2@b:1,3@c:1,4@d:1,5@e:1,6@f:1".to_owned(),
                "expected at most 5 controllers, got 6",
            ),
            ("controller.quorum.bootstrap.servers=localhost".to_owned(), "expected host:port"),
            (member("node.id=4"), "node.id=4 must be one of the voters, because process.roles includes controller"),
            (
                member("controller.quorum.bootstrap.servers=0.0.0.0:9093"),
                "cannot connect to the controller address 0.0.0.0:9093",
            ),
            (member("coreline.core.port=9100"), "coreline.core.port is not supported in a multi-node cluster"),
            (member(&format!("{own_map},C:SSL")), "the controller listener uses SSL, and ssl.keystore.location"),
            (member(own_map), "the controller listener has no security protocol: add C:PLAINTEXT to"),
            (three.to_owned(), "expected the name of a listener in listeners"),
            (format!("{three} controller.listener.names=C"), "expected the name of a listener in listeners"),
            (broker("controller.listener.names=C"), "process.roles=broker needs the addresses of the controllers"),
            (broker(three), "expected the name of the controller listener"),
            (broker(&with_listener(":9093", three)), "does not open C: remove it from listeners"),
            (
                broker(&format!("{three} controller.listener.names=C node.id=3")),
                "node.id=3 must not be one of the voters",
            ),
            (
                broker(&format!("{three} controller.listener.names=C controller.quorum.auto.join.enable=true")),
                "is only for nodes with the controller role",
            ),
            (
                broker(&format!("{three} controller.listener.names=C {own_map},C:SASL_SSL")),
                "sasl.mechanism.controller.protocol: GSSAPI",
            ),
            (
                format!("process.roles=controller {}", with_listener(":9093", three)),
                "cannot have client listeners: remove PLAINTEXT",
            ),
        ];
        for (settings, expected) in table {
            let error = read(&settings).expect_err(expected);
            assert!(error.message().contains(expected) && error.message().lines().count() == 1, "{settings}: {error}");
        }
        let tls = "listeners=IN://:9091,OUT://:9092,C://:9093 inter.broker.listener.name=IN controller.listener.names=C \
                   listener.security.protocol.map=IN:SSL,OUT:PLAINTEXT,C:PLAINTEXT";
        assert!(read(tls).is_ok(), "there may be no other brokers");
        let error = read(&format!("{tls} {three}")).expect_err("there are others");
        assert!(
            error.message().contains("the listener IN cannot be opened: it is the inter-broker listener and uses SSL"),
            "{error}"
        );
    }

    #[test]
    fn a_node_without_others_starts_without_the_listener_for_them() {
        let map = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT";
        for (more, reason) in [
            (format!("{map},C:SSL"), "it uses SSL, and ssl.keystore.location"),
            (map.to_owned(), "it has no security protocol: add C:PLAINTEXT"),
            ("coreline.core.port=9100".to_owned(), "coreline.core.port"),
        ] {
            let config = valid(&with_listener(":9093", &more));
            assert!(config.quorum.is_alone(), "{more}");
            let [closed] = &config.closed_listeners[..] else { panic!("{more}: {:?}", config.closed_listeners) };
            assert!(closed.key == "C" && closed.why.contains(reason), "{more}: {}", closed.why);
        }
        let two = valid("listeners=A://:1,B://:2,PLAINTEXT://:3 controller.listener.names=B,A");
        assert_eq!(two.quorum.listener.map(|listener| listener.name).as_deref(), Some("B"), "the first name counts");
        assert_eq!(two.closed_listeners.iter().map(|l| l.key.as_str()).collect::<Vec<_>>(), ["A"]);
    }

    proptest! {
        #[test]
        fn written_controllers_are_read_again(
            all in btree_map(0..i32::MAX, ("[a-z0-9.-]{0,12}|::1", any::<u16>()), 0..5),
        ) {
            let all: Vec<NamedController> = all
                .into_iter()
                .map(|(node, (host, port))| NamedController { node, address: Endpoint { host, port } })
                .collect();
            let voters: Vec<String> = all.iter().map(|one| format!("{}@{}", one.node, one.address)).collect();
            let servers: Vec<String> = all.iter().map(|one| one.address.to_string()).collect();
            prop_assert_eq!(read_servers(&servers), Ok(all.iter().map(|one| one.address.clone()).collect::<Vec<_>>()));
            prop_assert_eq!(read_voters(&voters), Ok(all));
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in ".{0,40}") {
            let _ = (read_voters(std::slice::from_ref(&text)), read_servers(&[text]));
        }
    }
}
