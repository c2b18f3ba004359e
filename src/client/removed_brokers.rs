//! Explains why partitions have no leader after their brokers were removed from the cluster: to wait does not help
//! then.

use super::Admin;
use coreline_connection::Client;
use coreline_formats::cold::Gather;
use std::collections::BTreeSet;

/// How to go on without the records of one partition. The other partitions of its topic keep theirs.
const WITHOUT_RECORDS: &str = "If its records are lost for good, let this partition begin empty on another broker: run `coreline \
    reassignment start TOPIC-N=BROKER`, and then `kafka-leader-election --election-type unclean` for it";

/// The brokers that were removed from a cluster, and have not come back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovedBrokers(BTreeSet<i32>);

impl RemovedBrokers {
    /// Asks a broker. This must be the last request of a connection: brokers that are not Coreline's close it, and tell
    /// nothing.
    pub fn ask(client: &mut Client) -> Self {
        let answer = Admin::new(client).describe_node();
        Self(answer.map(|answer| answer.removed_brokers.into_iter().gather()).unwrap_or_default())
    }

    /// Explains why a partition with these replicas has no leader, if all their brokers were removed.
    pub fn explain(&self, replicas: &[i32]) -> Option<String> {
        if replicas.is_empty() || !replicas.iter().all(|id| self.0.contains(id)) {
            return None;
        }
        let (brokers, one) = match replicas {
            [only] => (format!("its only broker, {only}, was"), "it"),
            all => {
                let ids: Vec<String> = all.iter().map(i32::to_string).collect();
                (format!("its brokers {} were all", ids.join(", ")), "one of them")
            }
        };
        Some(format!("{brokers} removed from the cluster: start {one} again. {WITHOUT_RECORDS}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_partitions_without_any_broker_are_explained() {
        let removed = RemovedBrokers(BTreeSet::from([4, 5]));
        let rest = |one: &str| format!("removed from the cluster: start {one} again. {WITHOUT_RECORDS}");
        for (replicas, expected) in [
            (&[4][..], Some(format!("its only broker, 4, was {}", rest("it")))),
            (&[5, 4], Some(format!("its brokers 5, 4 were all {}", rest("one of them")))),
            (&[4, 1], None),
            (&[1], None),
            (&[], None),
        ] {
            assert_eq!(removed.explain(replicas), expected, "{replicas:?}");
        }
        assert_eq!(RemovedBrokers::default().explain(&[1]), None);
    }
}
