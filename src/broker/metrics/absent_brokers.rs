//! Decides when a broker has been away for so long that health checks no longer wait for it.

use super::isr_change_counts::History;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::BrokerId;
use coreline_io::Monotonic;
use std::time::Duration;

/// A broker that has been away for so long is taken for gone: nobody waits for its replicas any more.
pub(super) const GONE_AFTER: Duration = Duration::from_secs(600);

impl History {
    pub(super) fn note_brokers(&self, image: &ClusterImage, now: Monotonic) {
        let mut away = self.away.borrow_mut();
        away.retain(|id, _| image.brokers.get(id).is_some_and(|broker| broker.fenced));
        for (id, _) in image.brokers.iter().filter(|(_, broker)| broker.fenced) {
            away.entry(*id).or_insert(now);
        }
    }

    /// Returns true if nobody should wait for a broker: it was removed from the cluster, or has been away for ten
    /// minutes.
    pub(super) fn is_gone(&self, id: BrokerId, image: &ClusterImage, now: Monotonic) -> bool {
        match image.brokers.get(&id) {
            None => true,
            Some(broker) if !broker.fenced => false,
            Some(_) => self.away.borrow().get(&id).is_some_and(|since| now.since(*since) >= GONE_AFTER),
        }
    }
}
