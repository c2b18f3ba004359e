//! What a reassignment waits for before the old ones leave. The controller decides by these
//! rules, and the balancer and the leaders explain a waiting move by them.
//!
//! As in Kafka, a move waits for the replicas that it adds, and for the others only if the replication factor shrinks. It also
//! waits for them while writes need the replicas that would leave. With replicas 1, 2 and 3, where 4 replaces 2:
//!
//! ```text
//! ISR       min.insync.replicas   the move
//! 1 2 3     2                     waits for 4
//! 1 2 4     2                     is complete, although 3 is down
//! 1 2 4     3                     waits for 3, because 1 and 4 are not enough
//! ```

use crate::controller::elections::ElectionSettings;
use crate::controller::{BrokerList, ClusterImage, PartitionImage, Shortfall};
use coreline_formats::ids::BrokerId;

/// Why a reassignment is not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The new replica on this broker is not in sync.
    Copy(BrokerId),
    /// The replica on this broker stays, and is not in sync. The replication factor shrinks.
    LowerFactor(BrokerId),
    /// The replica on this broker stays, and is not in sync. Without it, this would be missing for writes.
    Needed(BrokerId, Shortfall),
    /// The replicas that leave have the only copies in a rack that `min.insync.racks` needs.
    Rack,
    /// None of the replicas that stay is known to be running. They may never come back, and the records would be gone with
    /// those that leave.
    Leader,
}

impl Wait {
    /// Returns what a reassignment waits for; `None` if it can be completed. `settings` are those of the topic.
    pub fn of(
        image: &ClusterImage,
        settings: ElectionSettings,
        partition: &PartitionImage,
        serves: impl Fn(BrokerId) -> bool,
    ) -> Option<Self> {
        let after = without(partition, &partition.removing);
        let mut late = after.replicas.iter().copied().filter(|id| !after.isr.contains(id));
        // One that is down says more than one that is copying.
        let added = late.clone().filter(|id| partition.adding.contains(id));
        if let Some(broker) = added.min_by_key(|id| serves(*id)) {
            return Some(Self::Copy(broker));
        }
        if let Some(broker) = late.next() {
            if after.replicas.len() + partition.adding.len() < partition.replicas.len() {
                return Some(Self::LowerFactor(broker));
            }
            if let Some(shortfall) = settings.rule_for_writes(image, &after).shortfall(&after.isr) {
                return Some(Self::Needed(broker, shortfall));
            }
        }
        if loses_racks(image, settings, partition, &after) {
            return Some(Self::Rack);
        }
        (!after.isr.iter().any(|id| serves(*id))).then_some(Self::Leader)
    }

    /// Returns the broker whose replica has to join the ISR, if there is one.
    pub const fn broker(self) -> Option<BrokerId> {
        match self {
            Self::Copy(broker) | Self::LowerFactor(broker) | Self::Needed(broker, _) => Some(broker),
            Self::Rack | Self::Leader => None,
        }
    }

    /// Returns true if time alone ends the wait: a running broker copies the partition.
    pub fn is_routine(self, image: &ClusterImage) -> bool {
        matches!(self, Self::Copy(broker) if image.is_active(broker))
    }

    /// Returns the words that follow "waits for".
    pub fn describe(self, image: &ClusterImage) -> String {
        let broker = |id: BrokerId| match image.brokers.get(&id) {
            Some(known) if known.fenced => format!("broker {id}, which is fenced"),
            Some(_) => format!("broker {id} to catch up"),
            None => format!("broker {id}, which is unregistered"),
        };
        match self {
            Self::Copy(id) => broker(id),
            Self::LowerFactor(id) => format!("{}, because the replication factor shrinks", broker(id)),
            Self::Needed(id, Shortfall::Replicas { needed, .. }) => {
                format!("{}, because min.insync.replicas is {needed}", broker(id))
            }
            Self::Needed(id, Shortfall::Racks { needed, .. }) => {
                format!("{}, because min.insync.racks is {needed}", broker(id))
            }
            Self::Needed(id, shortfall) => format!("{}, because {shortfall}", broker(id)),
            Self::Rack => "an in-sync replica in another rack, which min.insync.racks requires".to_owned(),
            Self::Leader => "a running replica that can lead".to_owned(),
        }
    }
}

/// Returns true if a change gives up the complete copies in a rack that `min.insync.racks` needs.
pub(in crate::controller) fn loses_racks(
    image: &ClusterImage,
    settings: ElectionSettings,
    before: &PartitionImage,
    after: &PartitionImage,
) -> bool {
    let complete = |of: &PartitionImage| of.isr.iter().chain(&of.eligible).copied().collect::<BrokerList>();
    settings.rule_for_writes(image, before).loses_racks(&complete(before), &complete(after))
}

/// Returns a partition without some of its replicas, and without a reassignment.
pub(in crate::controller) fn without(partition: &PartitionImage, gone: &[BrokerId]) -> PartitionImage {
    let left = |ids: &[BrokerId]| ids.iter().copied().filter(|id| !gone.contains(id)).collect();
    PartitionImage {
        replicas: left(&partition.replicas),
        isr: left(&partition.isr),
        eligible: left(&partition.eligible),
        adding: BrokerList::default(),
        removing: BrokerList::default(),
        ..partition.clone()
    }
}
