//! The newest metadata that any server has. No client could know it at once, and the checks use it only to tell when the broker
//! may do what it otherwise must not: after an election of a coordinator, or an unclean one.

use crate::unclean_topic;
use coreline_broker::server::MetadataHook;
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_formats::ids::BrokerId;
use coreline_io::Monotonic;
use coreline_io::sim::polled_node;
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Default)]
struct State {
    image: Arc<ClusterImage>,
    coordinator_elected_at: Option<Monotonic>,
    /// Each state of the partition of [`unclean_topic`], and whether an unclean election has led to it.
    history: Vec<(PartitionImage, bool)>,
    /// See [`NewestMetadata::take_removed_replicas`].
    removed_replicas: Vec<(String, BrokerId, bool)>,
    /// See [`NewestMetadata::take_copies`].
    copies: Vec<(String, BrokerId, bool)>,
}

/// Behind a lock only because a server wants a hook that it could call from other threads.
#[derive(Default)]
pub(crate) struct NewestMetadata(Arc<Mutex<State>>);

/// Returns a number that grows with each election in an internal topic.
fn elections(image: &ClusterImage) -> i64 {
    let partitions = image.topics().filter(|topic| topic.internal).flat_map(|topic| &topic.partitions);
    partitions.map(|partition| i64::from(partition.leader_epoch.0)).sum()
}

/// The metadata records an unclean election only from a feature level on.
fn is_unclean(old: &PartitionImage, new: &PartitionImage) -> bool {
    new.unclean_epoch > old.unclean_epoch || new.leader.0 >= 0 && !old.is_candidate(new.leader)
}

/// Returns the replicas that a reassignment adds, and that are not in sync yet.
fn first_copies(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    partition.adding.iter().copied().filter(|id| !partition.isr.contains(id))
}

impl NewestMetadata {
    pub(crate) fn hook(&self) -> MetadataHook {
        let state = Arc::clone(&self.0);
        Arc::new(move |image| {
            let mut state = state.lock().expect("no panic inside");
            if image.index > state.image.index {
                if elections(&image) != elections(&state.image) {
                    state.coordinator_elected_at = polled_node().map(|(_, now)| now);
                }
                let old = std::mem::replace(&mut state.image, Arc::clone(&image));
                for (id, _) in image.brokers.iter().filter(|(id, broker)| old.last_epoch_of(**id) != Some(broker.epoch))
                {
                    for topic in image.topics() {
                        let copying = topic.partitions.iter().enumerate();
                        let copying = copying.filter(|(_, partition)| first_copies(partition).any(|copy| copy == *id));
                        state.copies.extend(copying.map(|(index, _)| (format!("{}-{index}", topic.name), *id, false)));
                    }
                }
                for (before, after) in image.changed_topics(&old) {
                    let Some((before, after)) = before.zip(after) else { continue };
                    for (index, (old, new)) in before.partitions.iter().zip(&after.partitions).enumerate() {
                        let removed = old.replicas.iter().filter(|id| !new.is_on(**id));
                        let added = old.adding.iter().filter(|id| new.isr.contains(id) && !old.isr.contains(id));
                        let named = |id: &BrokerId| (format!("{}-{index}", after.name), *id, new.is_on(*id));
                        state.removed_replicas.extend(removed.chain(added).map(named));
                        let gone = old.replicas.iter().copied().filter(|id| !new.is_on(*id));
                        // The end of a reassignment begins an epoch, too.
                        let interrupted = first_copies(old).filter(|_| new.leader_epoch != old.leader_epoch);
                        let joined = new.isr.iter().copied().filter(|id| !old.isr.contains(id));
                        let named = |id: BrokerId| (format!("{}-{index}", after.name), id, new.isr.contains(&id));
                        state.copies.extend(gone.chain(interrupted).chain(joined).map(named));
                    }
                    if let Some((old, new)) = before.partitions.first().zip(after.partitions.first())
                        && *after.name == *unclean_topic::TOPIC
                    {
                        state.history.push((new.clone(), is_unclean(old, new)));
                    }
                }
            }
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic inside")
    }

    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.state().image)
    }

    /// Returns the first partition of a topic.
    pub(crate) fn partition(&self, topic: &str) -> Option<PartitionImage> {
        self.state().image.topic(topic)?.partitions.first().cloned()
    }

    /// Returns the partitions that brokers have lost since the last call, by their names; with true, those that they have gained.
    pub(crate) fn take_removed_replicas(&self) -> Vec<(String, BrokerId, bool)> {
        std::mem::take(&mut self.state().removed_replicas)
    }

    /// Returns, in their order since the last call, the replicas that were removed, or whose first copy has met a restart or a new
    /// leader epoch; with true, those that have joined the ISR.
    pub(crate) fn take_copies(&self) -> Vec<(String, BrokerId, bool)> {
        std::mem::take(&mut self.state().copies)
    }

    pub(crate) fn unclean_history(&self) -> Vec<(PartitionImage, bool)> {
        self.state().history.clone()
    }

    pub(crate) fn coordinator_elected_at(&self) -> Option<Monotonic> {
        self.state().coordinator_elected_at
    }
}
