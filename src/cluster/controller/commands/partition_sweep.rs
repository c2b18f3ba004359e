//! The part of a command that examines all partitions. It is a value, so that the caller can apply it to one topic at a time.

use super::{Context, elect_leaders, stalled_broker_demotion};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::records::MetadataRecord;
use coreline_formats::ids::BrokerId;

/// How a command changes the brokers. The default is no change.
#[derive(Debug, Default)]
pub(super) struct BrokerChange {
    /// The brokers whose state is `active` after the command, whatever the image says.
    pub(super) brokers: Vec<BrokerId>,
    /// Whether clients are sent to these brokers then.
    pub(super) active: bool,
    /// A broker that has another disk then.
    pub(super) emptied: Option<BrokerId>,
    /// A broker that registers.
    pub(super) restarted: Option<BrokerId>,
}

impl BrokerChange {
    /// Returns the change after which these brokers are active, or are not.
    pub(super) fn to(active: bool, brokers: Vec<BrokerId>) -> Self {
        Self { brokers, active, ..Self::default() }
    }

    /// Returns true if clients are sent to a broker after the change.
    pub(super) fn is_active(&self, image: &ClusterImage, id: BrokerId) -> bool {
        if self.brokers.contains(&id) { self.active } else { image.is_active(id) }
    }
}

/// What to do with each partition.
#[derive(Debug)]
pub(super) enum Sweep {
    /// Elect leaders and adjust in-sync replicas after a change of the brokers or of settings.
    Settle(BrokerChange),
    /// Demote these slow or stalled brokers.
    Demote(Vec<BrokerId>),
}

impl Sweep {
    /// Returns the sweep that follows from a change of the brokers.
    pub(super) fn settle(image: &ClusterImage, change: BrokerChange) -> Option<Self> {
        // A node that is a cluster of its own has all replicas, and older versions read its records.
        image.brokers.values().any(|broker| broker.member.is_some()).then_some(Self::Settle(change))
    }

    /// Returns the record for one topic, if it changes. The result does not depend on other topics.
    pub(super) fn visit(
        &self,
        image: &ClusterImage,
        topic: &TopicImage,
        context: &Context<'_>,
    ) -> Option<MetadataRecord> {
        let partitions = match self {
            Self::Settle(change) => elect_leaders::settle_topic(image, topic, change, context),
            Self::Demote(brokers) => stalled_broker_demotion::demote_topic(image, topic, brokers, context),
        };
        (!partitions.is_empty()).then_some(MetadataRecord::PartitionsChanged { topic: topic.id, partitions })
    }
}
