//! What `coreline cluster init` has decided about a cluster: its nodes with their ports, and its secrets. It is kept in
//! `cluster.json`, so that a later call can add a node. No I/O.
//!
//! | `--nodes` | clients | controllers | brokers | metrics |
//! | --- | --- | --- | --- | --- |
//! | `a` | 9092 | 9093 | 9094 | 9644 |
//! | `a:19092` | 19092 | 19093 | 19094 | 19095 |
//! | `a:19092,a:19093`, the first | 19092 | 19094 | 19095 | 19096 |

use coreline_config::Endpoint;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The number of replicas, and of voters.
pub(super) const COPIES: usize = 3;
const USUAL_PORTS: Ports = Ports { clients: 9092, controllers: 9093, brokers: 9094, metrics: 9644 };

/// An item of `--nodes`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address {
    host: String,
    port: Option<u16>,
}

impl Address {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let text = text.trim().to_lowercase();
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(&text);
        let (host, port) = match Endpoint::parse(&text).filter(|_| bare.parse::<IpAddr>().is_err()) {
            Some(Endpoint { host, port }) => (host, Some(port)),
            None => (bare.to_owned(), None),
        };
        let is_label =
            |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        let is_name = host.split('.').all(is_label) && !host.chars().all(|c| c.is_ascii_digit() || c == '.');
        if port == Some(0) || !host.parse::<IpAddr>().map_or(is_name, |address| !address.is_unspecified()) {
            return Err(
                "expected HOST or HOST:PORT, with the name or address by which clients reach one machine".into()
            );
        }
        Ok(Self { host, port })
    }

    fn clients_port(&self) -> u16 {
        self.port.unwrap_or(USUAL_PORTS.clients)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ports {
    pub(super) clients: u16,
    pub(super) controllers: u16,
    pub(super) brokers: u16,
    pub(super) metrics: u16,
}

impl Ports {
    const fn all(self) -> [u16; 4] {
        [self.clients, self.controllers, self.brokers, self.metrics]
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) id: usize,
    pub(super) host: String,
    pub(super) ports: Ports,
    pub(super) rack: Option<String>,
    pub(super) is_voter: bool,
}

impl Node {
    pub(super) fn at(&self, port: u16) -> Endpoint {
        Endpoint { host: self.host.clone(), port }
    }

    pub(super) fn folder(&self) -> String {
        format!("node-{}", self.id)
    }

    fn is_at(&self, address: &Address) -> bool {
        self.host == address.host && self.ports.clients == address.clients_port()
    }
}

pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns true if nodes with these hosts cannot use the same port.
fn share_ports(a: &str, b: &str) -> bool {
    a == b || [a, b].contains(&"localhost") && is_loopback(a) && is_loopback(b)
}

/// See the [module](self). It has no `Debug`, because it holds secrets.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) cluster_id: String,
    pub(super) nodes: Vec<Node>,
    pub(super) backup: Option<String>,
    pub(super) data_dir: Option<String>,
    /// Those of `--set`.
    pub(super) settings: BTreeMap<String, String>,
    pub(super) encryption_key: String,
    /// The administrator's credentials, without the password.
    pub(super) users: String,
}

impl Plan {
    /// Adds the nodes that are new, and returns all that are named. `racks` is empty, or has one for each address.
    pub(super) fn add(&mut self, addresses: &[Address], racks: &[String]) -> Result<Vec<Node>, Error> {
        self.check(addresses, racks)?;
        let (is_new, mut named) = (self.nodes.is_empty(), Vec::new());
        for (at, address) in addresses.iter().enumerate() {
            let rack = racks.get(at).map(|rack| rack.trim().to_owned());
            if let Some(known) = self.nodes.iter().find(|node| node.is_at(address)) {
                if rack.is_some() && rack != known.rack {
                    let before = known.rack.as_ref().map_or("no rack".to_owned(), |rack| format!("the rack {rack}"));
                    return Err(failure!(
                        "--racks: node {} has {before}; change it in its server.properties",
                        known.id
                    ));
                }
                named.push(known.id);
                continue;
            }
            if self.nodes.first().is_some_and(|first| first.rack.is_some() != rack.is_some()) {
                let (has, step) = if rack.is_some() { ("no racks", "omit") } else { ("racks", "add") };
                return Err(failure!("the nodes of this cluster have {has}: {step} --racks"));
            }
            let id = self.nodes.iter().map(|node| node.id).max().unwrap_or(0).saturating_add(1);
            let ports = self.free_ports(address, &addresses[at + 1..])?;
            self.nodes.push(Node { id, host: address.host.clone(), ports, rack, is_voter: false });
            named.push(id);
        }
        if is_new {
            self.choose_voters();
        }
        Ok(self.nodes.iter().filter(|node| named.contains(&node.id)).cloned().collect())
    }

    fn check(&self, addresses: &[Address], racks: &[String]) -> Result<(), Error> {
        let count = addresses.len();
        if self.nodes.is_empty() && count < COPIES {
            return Err(failure!(
                "--nodes: expected at least {COPIES} nodes for a new cluster, got {count}. To add nodes, name the \
                 directory of their cluster. For one machine, use HOST:PORT, as in localhost:19092,localhost:29092,…"
            ));
        }
        if !racks.is_empty() && racks.len() != count || racks.iter().any(|rack| rack.trim().is_empty()) {
            return Err(failure!("--racks: expected a name for each of the {count} nodes, got {:?}", racks.join(",")));
        }
        let mut seen = BTreeSet::new();
        if let Some(twice) = addresses.iter().find(|one| !seen.insert((&one.host, one.clients_port()))) {
            return Err(failure!("--nodes: {} is listed twice; give each node its own HOST:PORT", twice.host));
        }
        let is_alone = |node: &&Node| self.data_dir.is_some() && !self.has_neighbours(node);
        let is_joined = |node: &&Node| addresses.iter().any(|one| one.host == node.host && !node.is_at(one));
        if let Some(Node { id, host, .. }) = self.nodes.iter().filter(is_alone).find(is_joined) {
            return Err(failure!("--nodes: node {id} uses the whole --data-dir of {host}; choose another machine"));
        }
        let hosts = addresses.iter().map(|one| &one.host).chain(self.nodes.iter().map(|node| &node.host));
        match hosts.partition::<Vec<_>, _>(|host| is_loopback(host)) {
            (local, others) if local.is_empty() || others.is_empty() => Ok(()),
            (local, others) => Err(failure!(
                "--nodes: the node on {} could not reach {}; use a name or address that other machines reach",
                others[0],
                local[0]
            )),
        }
    }

    /// Returns the ports of a new node. Those for the clients of the `later` ones stay free.
    fn free_ports(&self, address: &Address, later: &[Address]) -> Result<Ports, Error> {
        let Address { host, port } = address;
        let neighbours = self.nodes.iter().filter(|node| share_ports(&node.host, host));
        let later = later.iter().filter(|other| share_ports(&other.host, host)).map(Address::clients_port);
        let taken: BTreeSet<u16> = neighbours.flat_map(|node| node.ports.all()).chain(later).gather();
        let clients = address.clients_port();
        if taken.contains(&clients) {
            return Err(failure!("--nodes: another node on {host} uses the port {clients}; choose another HOST:PORT"));
        }
        if port.is_none() && USUAL_PORTS.all().iter().all(|usual| !taken.contains(usual)) {
            return Ok(USUAL_PORTS);
        }
        let free: Vec<u16> = (clients..=u16::MAX).filter(|port| !taken.contains(port)).take(4).collect();
        let [clients, controllers, brokers, metrics] = free[..] else {
            return Err(failure!("--nodes: a node needs 3 more ports above {clients}; choose a lower port on {host}"));
        };
        Ok(Ports { clients, controllers, brokers, metrics })
    }

    /// Spreads the voters over the racks, and then over the machines.
    fn choose_voters(&mut self) {
        for _ in 0..COPIES {
            let voters: Vec<Node> = self.voters().cloned().collect();
            let crowd = |node: &&mut Node| {
                let in_rack = voters.iter().filter(|voter| voter.rack == node.rack).count();
                (in_rack, voters.iter().filter(|voter| voter.host == node.host).count())
            };
            if let Some(next) = self.nodes.iter_mut().filter(|node| !node.is_voter).min_by_key(crowd) {
                next.is_voter = true;
            }
        }
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_voter)
    }

    /// Returns true if another node runs on the same machine.
    pub(super) fn has_neighbours(&self, node: &Node) -> bool {
        is_loopback(&node.host) || self.nodes.iter().any(|other| other.id != node.id && other.host == node.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn add(plan: &mut Plan, nodes: &str, racks: &str) -> Result<Vec<Node>, Error> {
        let addresses = nodes.split(',').map(Address::parse).collect::<Result<Vec<_>, _>>()?;
        plan.add(&addresses, &racks.split_terminator(',').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn voters_are_in_different_racks_and_later_nodes_are_brokers() {
        let mut plan = Plan::default();
        add(&mut plan, "a,b,c,d,2001:db8::1", "x,x,y,y,z").expect("valid");
        let added = add(&mut plan, "A:9092,f", "x,z").expect("valid");
        assert_eq!(
            added.iter().map(|node| (node.id, node.ports)).collect::<Vec<_>>(),
            [1, 6].map(|id| (id, USUAL_PORTS))
        );
        assert_eq!(plan.voters().map(|node| node.id).collect::<Vec<_>>(), [1, 3, 5]);
        for (nodes, racks, expected) in
            [("g", "", "add --racks"), ("a", "y", "has the rack x"), ("a:9094", "x", "uses")]
        {
            assert!(add(&mut plan, nodes, racks).is_err_and(|why| why.message().contains(expected)), "{nodes}");
        }
    }

    #[test]
    fn no_node_gets_a_directory_within_that_of_another() {
        let mut plan = Plan { data_dir: Some("/data".to_owned()), ..Plan::default() };
        add(&mut plan, "a:1000,a:2000,b", "").expect("valid");
        assert!(add(&mut plan, "a:3000,b", "").is_ok());
        assert!(add(&mut plan, "b:3000", "").is_err_and(|why| why.message().contains("node 3 uses the whole")));
    }

    #[test]
    fn impossible_clusters_are_refused() {
        for (nodes, racks, expected) in [
            ("a,b", "", "at least 3 nodes"),
            ("a,b,a:9092", "", "a is listed twice"),
            ("a,b,c", "x,y", "a name for each of the 3 nodes"),
            ("a,b,localhost", "", "could not reach localhost"),
            ("localhost,127.0.0.1,127.0.0.2", "", "uses the port 9092"),
            ("a,b,c:65534", "", "choose a lower port"),
        ] {
            assert!(
                add(&mut Plan::default(), nodes, racks).is_err_and(|why| why.message().contains(expected)),
                "{nodes}"
            );
        }
        for wrong in ["", "a:", "a:0", "a:70000", "0.0.0.0", "[::]:1", "9092", "10.0.0", "SSL://a:1", "a b", "*.a"] {
            assert!(Address::parse(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn nodes_on_one_machine_share_no_port(ports in prop::collection::btree_set(9090..9100_u16, 3..8)) {
            let list: Vec<String> = ports.iter().map(|port| format!("localhost:{port}")).collect();
            let nodes = add(&mut Plan::default(), &list.join(","), "").expect("valid");
            prop_assert!(nodes.iter().map(|node| node.ports.clients).eq(ports.iter().copied()));
            let all: BTreeSet<u16> = nodes.iter().flat_map(|node| node.ports.all()).collect();
            prop_assert_eq!(all.len(), 4 * ports.len());
        }

        #[test]
        fn an_accepted_address_is_read_again(text in "[a-c0-9:.\\[\\]]{0,12}|.{0,8}") {
            if let Ok(address) = Address::parse(&text) {
                let port = address.clients_port();
                let written = Endpoint { host: address.host.clone(), port }.to_string();
                prop_assert_eq!(Address::parse(&written), Ok(Address { port: Some(port), ..address }));
            }
        }
    }
}
