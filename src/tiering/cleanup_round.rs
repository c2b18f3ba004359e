//! One round of cleanup in the object store, and requests to discard the records of a partition.
//!
//! Only the incarnation that owns the store deletes, only objects with names that this program gives, and only by a decision
//! that a manifest or the metadata record.

use crate::TierError;
use crate::bucket::Bucket;
use crate::shard::{Tiers, report};
use coreline_formats::ids::PartitionId;
use std::collections::BTreeSet;

pub(crate) const DISCARD: &str = "discard";

impl Bucket {
    /// Asks the cluster to delete the objects of a partition, unless it has that partition as tiered.
    ///
    /// # Errors
    /// The store cannot be written.
    pub async fn discard(&self, id: PartitionId) -> Result<(), TierError> {
        self.put_if_absent(&self.key(id, DISCARD), DISCARD.into()).await
    }
}

impl Tiers {
    /// Makes one round of cleanup. Returns its first failure.
    pub(crate) async fn clean_up(&self) -> Option<TierError> {
        let (mut result, mut unknown) = (Ok(()), BTreeSet::new());
        for led in self.all_led() {
            result = result.and(self.sweep_if_due(&led).await);
            self.rt.yield_if_due().await;
        }
        if self.logs.cleans_up() {
            result = result.and(self.remove_untiered(&mut unknown).await);
        }
        report(&self.cleanup_job, result.as_ref().err());
        // At first sight, this broker may only be late to learn of a new topic.
        let before = self.unknown.replace(unknown.clone());
        if let Some(first) = unknown.intersection(&before).next() {
            let (count, topic) = (unknown.intersection(&before).count(), first.topic);
            self.cleanup_job.blocked(
                format_args!("the object store keeps partitions that the cluster does not know as tiered: {count}"),
                format_args!(
                    "`coreline tier status --json` names their topics. To delete one, run `coreline tier discard \
                     server.properties --topic-id {topic}`"
                ),
            );
        }
        result.err()
    }
}
