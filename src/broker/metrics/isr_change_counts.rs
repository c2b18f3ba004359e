//! Follows the metadata, and counts how often replicas fell out of sync and came back.

use coreline_cluster::controller::PartitionImage;
use coreline_formats::ids::BrokerId;
use coreline_io::{Monotonic, Runtime};
use coreline_node::controller_handle::ControllerHandle;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// How often the in-sync replicas of partitions that this node leads have changed since it began to serve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IsrChanges {
    /// Replicas fell out of sync.
    pub(super) shrinks: u64,
    /// Replicas came in sync.
    pub(super) expands: u64,
}

impl IsrChanges {
    /// Counts what one change of a partition means. `here` is this node.
    fn count(&mut self, before: &PartitionImage, after: &PartitionImage, here: BrokerId) {
        if after.leader == here {
            // A replica that a reassignment has removed did not fall out of sync.
            let left = before.isr.iter().any(|id| after.is_on(*id) && !after.isr.contains(id));
            let joined = after.isr.iter().any(|id| !before.isr.contains(id));
            self.shrinks += u64::from(left);
            self.expands += u64::from(joined);
        }
    }
}

/// See the [module](self). Lives as long as the node.
#[derive(Debug, Default)]
pub(super) struct History {
    isr_changes: Cell<IsrChanges>,
    /// Since when brokers are away. Those that serve clients have no entry.
    pub(super) away: RefCell<BTreeMap<BrokerId, Monotonic>>,
}

impl History {
    pub(super) fn isr_changes(&self) -> IsrChanges {
        self.isr_changes.get()
    }

    /// Follows the metadata until the future is dropped.
    pub(super) async fn follow(&self, runtime: &Runtime, metadata: &ControllerHandle, here: BrokerId) {
        let mut seen = metadata.image();
        self.note_brokers(&seen, runtime.now());
        loop {
            let image = metadata.image();
            if image.index == seen.index {
                metadata.changed().await;
                continue;
            }
            self.note_brokers(&image, runtime.now());
            let mut changes = self.isr_changes.get();
            for change in image.changed_topics(&seen) {
                if let (Some(before), Some(after)) = change
                    && before.id == after.id
                {
                    let partitions = before.partitions.iter().zip(&after.partitions);
                    partitions.for_each(|(before, after)| changes.count(before, after, here));
                }
                runtime.yield_if_due().await;
            }
            self.isr_changes.set(changes);
            seen = image;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::absent_brokers::GONE_AFTER;
    use coreline_cluster::controller::{ClusterImage, Member, MetadataRecord};
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use coreline_io::sim::{SimOptions, SimWorld};
    use futures_util::future::select;
    use std::pin::pin;
    use std::sync::Arc;
    use std::time::Duration;
    use uuid::Uuid;

    const HERE: BrokerId = BrokerId(1);
    const OTHER: BrokerId = BrokerId(2);

    fn partition(leader: i32, isr: &[i32]) -> PartitionImage {
        let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let (replicas, isr) = (brokers(&[1, 2, 3]), brokers(isr));
        PartitionImage { leader: BrokerId(leader), replicas, isr, ..PartitionImage::default() }
    }

    #[test]
    fn changes_of_partitions_led_here_are_counted() {
        // Both states, and how often replicas fell out of sync, and came in sync.
        let table = [
            (partition(1, &[1, 2]), partition(1, &[1]), (1, 0)),
            (partition(1, &[1]), partition(1, &[1, 2]), (0, 1)),
            (partition(1, &[1, 2]), partition(1, &[1, 3]), (1, 1)),
            (partition(1, &[1, 2]), partition(1, &[2, 1]), (0, 0)),
            (partition(2, &[2, 1]), partition(1, &[1]), (1, 0)),
            (partition(1, &[1, 2]), partition(2, &[2]), (0, 0)),
            (partition(1, &[1, 2, 3]), PartitionImage { replicas: [HERE].into(), ..partition(1, &[1]) }, (0, 0)),
        ];
        for (before, after, (shrinks, expands)) in table {
            let mut changes = IsrChanges::default();
            changes.count(&before, &after, HERE);
            assert_eq!(changes, IsrChanges { shrinks, expands }, "{before:?} to {after:?}");
        }
    }

    /// An image in which one broker serves clients, or does not, and a partition has these in-sync replicas.
    fn image(index: u64, fenced: bool, isr: &[i32]) -> Arc<ClusterImage> {
        let (topic, member) = (TopicId(Uuid::from_u128(1)), Some(Member::default()));
        let records = [
            MetadataRecord::BrokerRegistered { id: OTHER, host: "h".into(), port: 1, rack: None, epoch: 1, member },
            MetadataRecord::BrokerFenced { id: OTHER, fenced },
            MetadataRecord::TopicCreated { id: topic, name: "t".into() },
            MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions: vec![partition(1, isr)] },
        ];
        Arc::new(ClusterImage::from_records(index, &records))
    }

    #[test]
    fn images_are_followed() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let first = image(1, true, &[1]);
        let metadata = ControllerHandle::new(first, |_| unreachable!("no command"), |_| unreachable!("no question"));
        let history = History::default();
        let is_gone = |id| history.is_gone(id, &metadata.image(), runtime.now());
        world.block_on(async {
            let steps = async {
                runtime.sleep(GONE_AFTER - Duration::from_secs(1)).await;
                assert!(!is_gone(OTHER) && is_gone(BrokerId(3)), "3 is not registered");
                runtime.sleep(Duration::from_secs(1)).await;
                assert!(is_gone(OTHER));
                metadata.publish(image(2, false, &[1, 2]));
                runtime.sleep(Duration::from_secs(1)).await;
                assert!(!is_gone(OTHER));
                metadata.publish(image(3, true, &[1]));
                runtime.sleep(Duration::from_secs(1)).await;
                assert!(!is_gone(OTHER), "the time counts anew");
            };
            select(pin!(history.follow(&runtime, &metadata, HERE)), pin!(steps)).await;
        });
        assert_eq!(history.isr_changes(), IsrChanges { shrinks: 1, expands: 1 });
    }
}
