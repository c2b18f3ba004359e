//! Sends consumers to a replica in their own rack (KIP-392, `replica.selector.class`).

use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_config::{BrokerConfig, ListenerId};
use coreline_formats::ids::BrokerId;

/// Where a consumer is, and how it reaches brokers.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConsumerPlace<'a> {
    /// `client.rack`.
    rack: &'a str,
    /// The name of its listener.
    listener: &'a str,
}

impl<'a> ConsumerPlace<'a> {
    /// Returns the place of a consumer that may be sent to a follower of partitions that this node leads. Returns
    /// `None` if it should read from the leader: the selector is not set, or the consumer names no rack or that of this
    /// node.
    pub(super) fn elsewhere(config: &'a BrokerConfig, rack: &'a str, listener: ListenerId) -> Option<Self> {
        let is_here = rack.is_empty() || config.rack.as_deref() == Some(rack);
        let listener = config.listeners.get(listener.0).map_or("", |listener| listener.name.as_str());
        (!is_here && config.selects_nearest_replica()).then_some(Self { rack, listener })
    }

    /// Returns the follower that should answer the consumer instead of the leader: an in-sync one in the consumer's
    /// rack. Such a follower has everything that a consumer can have read, except what it has deleted: the read from
    /// the leader's log tells from where on it has the records. Of several, the first replica is chosen, which differs
    /// from partition to partition.
    pub(super) fn nearest(self, image: &ClusterImage, partition: &PartitionImage) -> Option<BrokerId> {
        let is_near = |id: &BrokerId| {
            let broker = image.brokers.get(id).filter(|broker| !broker.fenced);
            broker.is_some_and(|broker| {
                broker.rack.as_deref() == Some(self.rack) && broker.address_for(self.listener).is_some()
            })
        };
        let followers = partition.replicas.iter().filter(|id| **id != partition.leader && partition.isr.contains(id));
        followers.copied().find(is_near)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{Member, MetadataRecord, NamedAddress};

    const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

    #[test]
    fn only_consumers_of_other_racks_may_be_sent_away() {
        let rack_aware = [("replica.selector.class", RACK_AWARE), ("broker.rack", "a")];
        let leader_only = [("replica.selector.class", "org.apache.kafka.common.replica.LeaderSelector")];
        for (settings, rack, expected) in [
            (&rack_aware[..], "b", true),
            (&rack_aware, "a", false),
            (&rack_aware, "", false),
            (&rack_aware[..1], "b", true),
            (&rack_aware[1..], "b", false),
            (&leader_only, "b", false),
        ] {
            let config = BrokerConfig::of(settings);
            let place = ConsumerPlace::elsewhere(&config, rack, ListenerId(0));
            assert_eq!(place.is_some(), expected, "{settings:?}, rack {rack:?}");
        }
    }

    /// Brokers 1 to 6: racks a, b, b, b, b, c. Broker 4 is fenced, and 5 has no listener for clients.
    fn image() -> ClusterImage {
        let mut image = ClusterImage::default();
        for (id, rack) in (1..).map(BrokerId).zip(["a", "b", "b", "b", "b", "c"]) {
            let name = if id == BrokerId(5) { "INSIDE" } else { "CLIENTS" };
            let address = NamedAddress { name: name.to_owned(), host: "h".to_owned(), port: 1 };
            let member = Some(Member { listeners: vec![address], ..Member::default() });
            let (host, rack) = ("h".to_owned(), Some(rack.to_owned()));
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack, epoch: 0, member });
            image.apply(&MetadataRecord::BrokerFenced { id, fenced: id == BrokerId(4) });
        }
        image
    }

    #[test]
    fn an_in_sync_follower_in_the_rack_is_chosen() {
        let image = image();
        for (replicas, isr, rack, expected) in [
            (&[1, 2, 3][..], &[1, 2, 3][..], "b", Some(2)),
            (&[1, 3, 2], &[1, 2, 3], "b", Some(3)),
            (&[1, 2, 3], &[1, 3], "b", Some(3)),
            (&[1, 2, 6], &[1, 6], "b", None),
            (&[1, 4, 5], &[1, 4, 5], "b", None),
            (&[1, 2, 6], &[1, 2, 6], "c", Some(6)),
            (&[1, 2, 6], &[1, 2, 6], "d", None),
            // The leader is never named.
            (&[1, 2, 6], &[1, 2, 6], "a", None),
            (&[1], &[1], "b", None),
        ] {
            let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
            let partition = PartitionImage {
                leader: BrokerId(1),
                replicas: ids(replicas),
                isr: ids(isr),
                ..PartitionImage::default()
            };
            let place = ConsumerPlace { rack, listener: "CLIENTS" };
            let found = place.nearest(&image, &partition).map(|id| id.0);
            assert_eq!(found, expected, "replicas {replicas:?}, in sync {isr:?}, rack {rack}");
        }
    }
}
