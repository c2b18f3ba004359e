//! Decides which brokers the clients of a listener are told, and at which of their addresses.

use super::Shard;
use super::cores::core_brokers::{CORES_LISTENER, CoreBrokers};
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_config::{Endpoint, ListenerId};
use coreline_formats::ids::BrokerId;

/// A broker that clients see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedBroker {
    /// The broker's id.
    pub id: BrokerId,
    /// The host to connect to.
    pub host: String,
    /// The port to connect to.
    pub port: u16,
    /// The broker's rack.
    pub rack: Option<String>,
}

impl Shard {
    /// Returns the brokers that have a listener of this name, as its clients see them: either the fenced ones or those
    /// that serve clients.
    pub fn advertised_brokers(
        &self,
        image: &ClusterImage,
        listener: ListenerId,
        fenced: bool,
    ) -> Vec<AdvertisedBroker> {
        let Endpoint { host, port } = self.addresses[listener.0].clone();
        let own = AdvertisedBroker { id: self.node_id(), host, port, rack: self.config.rack.clone() };
        let name = self.config.listeners.get(listener.0).map_or("", |listener| listener.name.as_str());
        advertised_brokers(self.cores_for(listener), &own, name, image, fenced)
    }

    /// Returns the id under which the clients of a listener see a partition's replica on broker `id`.
    pub fn advertised_id(&self, partition: &PartitionImage, id: BrokerId, listener: ListenerId) -> BrokerId {
        advertised_id(self.cores_for(listener), partition, id)
    }

    /// Returns the cores, if the clients of a listener see them as brokers.
    pub fn cores_for(&self, listener: ListenerId) -> Option<&CoreBrokers> {
        self.cores.as_ref().filter(|_| listener == CORES_LISTENER)
    }
}

/// Returns a core of this node, as clients see it.
fn advertised_core(cores: &CoreBrokers, shard: u16, rack: Option<&str>) -> AdvertisedBroker {
    AdvertisedBroker {
        id: cores.id(shard),
        host: cores.host.clone(),
        port: cores.port(shard),
        rack: rack.map(str::to_owned),
    }
}

/// Returns the brokers that the clients of a listener see: this node as `own` or as its cores, the others with the
/// address that they have told for their listener of the same name. As in Kafka, those without such a listener are left
/// out. Returns either the fenced brokers or all others.
fn advertised_brokers(
    cores: Option<&CoreBrokers>,
    own: &AdvertisedBroker,
    listener: &str,
    image: &ClusterImage,
    fenced: bool,
) -> Vec<AdvertisedBroker> {
    let mut brokers = Vec::with_capacity(image.brokers.len());
    for (id, broker) in image.brokers.iter().filter(|(_, broker)| broker.fenced == fenced) {
        match cores {
            Some(cores) if own.id == *id => {
                brokers.extend((0..cores.shards).map(|shard| advertised_core(cores, shard, own.rack.as_deref())));
            }
            None if own.id == *id => brokers.push(own.clone()),
            _ => {
                let address = broker.address_for(listener);
                brokers.extend(address.map(|(host, port)| {
                    let host = host.to_owned();
                    let rack = broker.rack.clone();
                    AdvertisedBroker { id: *id, host, port, rack }
                }));
            }
        }
    }
    brokers
}

/// Returns the id under which clients see a partition's replica on broker `id`. For this node, that is the id of the
/// core that owns the partition.
fn advertised_id(cores: Option<&CoreBrokers>, partition: &PartitionImage, id: BrokerId) -> BrokerId {
    cores.filter(|cores| cores.node == id).map_or(id, |cores| cores.id(partition.core_on(id, cores.shards)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{Member, MetadataRecord, NamedAddress};

    #[test]
    fn clients_see_brokers_that_serve_their_listener() {
        let mut image = ClusterImage::default();
        let mut register = |id, port, names: Option<&[&str]>, fenced| {
            let (id, host) = (BrokerId(id), format!("h{id}"));
            let listener = |(name, port): (&&str, u16)| {
                let (name, host) = ((*name).to_owned(), format!("{host}.{name}"));
                NamedAddress { name, host, port }
            };
            let member = names.map(|names| {
                let listeners = names.iter().zip(port + 1..).map(listener).collect();
                Member { listeners, ..Member::default() }
            });
            let (rack, epoch) = (Some("r".to_owned()), 0);
            let registered = MetadataRecord::BrokerRegistered { id, host: host.clone(), port, rack, epoch, member };
            image.apply(&registered);
            image.apply(&MetadataRecord::BrokerFenced { id, fenced });
        };
        register(1, 10, Some(&["OUT"]), false);
        register(2, 20, Some(&["OUT", "IN"]), false);
        register(3, 30, Some(&["IN"]), false);
        register(4, 40, Some(&["OUT"]), true);
        // An older version has registered it.
        register(5, 50, None, false);
        let own = AdvertisedBroker { id: BrokerId(1), host: "here".to_owned(), port: 1, rack: None };
        let seen = |listener, fenced| {
            let brokers = advertised_brokers(None, &own, listener, &image, fenced).into_iter();
            brokers.map(|b| (b.id.0, b.host, b.port, b.rack.is_some())).collect::<Vec<_>>()
        };
        let row = |id, host: &str, port, has_rack| (id, host.to_owned(), port, has_rack);
        assert_eq!(seen("OUT", true), [row(4, "h4.OUT", 41, true)]);
        assert_eq!(seen("OUT", false), [row(1, "here", 1, false), row(2, "h2.OUT", 21, true), row(5, "h5", 50, true)]);
        assert_eq!(
            seen("IN", false),
            [row(1, "here", 1, false), row(2, "h2.IN", 22, true), row(3, "h3.IN", 31, true), row(5, "h5", 50, true)]
        );
    }
}
