//! Cores as brokers (`coreline.core.port`): clients see each core as a broker of its own with its own port, so that they
//! connect to the core that owns their partitions. Only responses to clients change: metadata, logs and coordinators know
//! one node. `src/docs/cores.md` lists the limits of this mode.
//!
//! The cores' ports belong to the first listener. Clients of other listeners see the node as one broker.

use coreline_config::{BrokerConfig, ListenerId};
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};

/// The difference between the broker ids of neighbouring cores: core 2 of node 1 is broker 2001. Core 0 has the node's id.
pub(crate) const CORE_ID_STEP: i32 = 1000;

/// The listener whose clients see the cores as brokers.
pub const CORES_LISTENER: ListenerId = ListenerId(0);

/// The cores of this node, as brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoreBrokers {
    pub(crate) node: BrokerId,
    pub(crate) host: String,
    first_port: u16,
    pub(crate) shards: u16,
}

impl CoreBrokers {
    /// Returns the cores of a node with this configuration, or `None` if `coreline.core.port` is not set.
    ///
    /// # Errors
    /// The cores' ports would exceed 65535 or include the port of a listener, or `node.id` is too large.
    pub fn from_config(config: &BrokerConfig, shards: usize) -> Result<Option<Self>, Error> {
        let Some(first_port) = config.core_port else { return Ok(None) };
        let shards = u16::try_from(shards).expect("at most 65,536 shards");
        if first_port.checked_add(shards - 1).is_none() {
            return Err(failure!(
                "coreline.core.port={first_port}: {shards} cores need {shards} consecutive ports, but the highest \
                 port is 65535"
            ));
        }
        let last = first_port + (shards - 1);
        let mut shared = config.listeners.iter().map(|listener| listener.address.port);
        if let Some(shared) = shared.find(|port| (first_port..=last).contains(port)) {
            return Err(failure!(
                "coreline.core.port={first_port}: the cores' ports {first_port} to {last} include {shared}, the port in \
                 `listeners` that all cores share; choose another range"
            ));
        }
        if config.node_id >= CORE_ID_STEP {
            let id = config.node_id;
            let step = CORE_ID_STEP;
            return Err(failure!(
                "node.id={id}: with coreline.core.port it must be below {step}, because core n has the id node.id + {step} * n"
            ));
        }
        // Only the host of the advertised listener counts: each core has its own port.
        let host = config.advertised(CORES_LISTENER, first_port).host;
        Ok(Some(Self { node: BrokerId(config.node_id), host, first_port, shards }))
    }

    /// Returns the broker id of a core.
    pub fn id(&self, shard: u16) -> BrokerId {
        BrokerId(self.node.0 + CORE_ID_STEP * i32::from(shard))
    }

    /// Returns the port of a core.
    pub fn port(&self, shard: u16) -> u16 {
        self.first_port + shard
    }

    /// Returns the node of a broker that clients see. The id of each core leads to this node.
    pub fn node_of(&self, id: BrokerId) -> BrokerId {
        if (0..self.shards).any(|shard| self.id(shard) == id) { self.node } else { id }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_have_consecutive_ids_and_ports() {
        assert_eq!(CoreBrokers::from_config(&BrokerConfig::of(&[]), 4), Ok(None));
        let of = |settings, shards| CoreBrokers::from_config(&BrokerConfig::of(settings), shards);
        let cores = of(&[("coreline.core.port", "9100"), ("node.id", "7")], 4).unwrap().unwrap();
        assert_eq!((cores.id(0), cores.id(3)), (BrokerId(7), BrokerId(3007)));
        assert_eq!((cores.port(0), cores.port(3)), (9100, 9103));
        let nodes = [7, 3007, 4007, 8].map(|id| cores.node_of(BrokerId(id)).0);
        assert_eq!(nodes, [7, 7, 4007, 8]);
        let error = of(&[("coreline.core.port", "65534")], 3).unwrap_err();
        assert!(error.message().contains("65534") && error.message().contains("3 cores"), "{error}");
        let error = of(&[("coreline.core.port", "9091")], 2).unwrap_err();
        assert!(error.message().contains("9091 to 9092 include 9092"), "{error}");
        let second = [
            ("listeners", "A://:9092,B://:9101"),
            ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT"),
            ("coreline.core.port", "9100"),
        ];
        assert!(of(&second, 2).is_err_and(|e| e.message().contains("9100 to 9101 include 9101")));
        assert!(of(&[("coreline.core.port", "9093")], 2).is_ok() && of(&[("coreline.core.port", "9090")], 2).is_ok());
        let error = of(&[("coreline.core.port", "9100"), ("node.id", "1000")], 1).unwrap_err();
        assert!(error.message().contains("node.id=1000"), "{error}");
    }
}
