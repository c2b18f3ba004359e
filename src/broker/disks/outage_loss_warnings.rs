//! Tells the operator what an outage has cost the partitions that this broker leads: unclean elections, and hanging transactions.

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::partition_names::in_words;
use coreline_config::keys;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_io::{Monotonic, within};
use coreline_jobs::{Job, Kind};
use coreline_node::Shard;
use coreline_node::feature::Feature;
use coreline_node::net::request_memory::RequestMemory;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(60);
/// How long an unclean election is reported.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

struct Losses {
    shard: Rc<Shard>,
    /// The metadata from before this broker could be elected.
    first: Cell<Option<Arc<ClusterImage>>>,
}

pub(crate) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Losses { shard: Rc::clone(shard), first: Cell::new(Some(shard.image())) })
}

impl Feature for Losses {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        let shard = &self.shard;
        shard.spawn_until_shutdown("hanging transactions", watch_transactions(Rc::clone(shard)));
        if let Some(first) = self.first.take().filter(|_| shard.id.0 == 0 && !shard.config.quorum.is_alone()) {
            shard.spawn_until_shutdown("unclean elections", watch_elections(Rc::clone(shard), first));
        }
    }
}

async fn watch_transactions(shard: Rc<Shard>) {
    let patience =
        Duration::from_millis(shard.config.get(keys::TRANSACTION_MAX_TIMEOUT_MS).unsigned_abs()) + INTERVAL * 2;
    let mut jobs: BTreeMap<(PartitionId, Offset), Job> = BTreeMap::new();
    loop {
        shard.runtime.sleep(INTERVAL).await;
        let open = shard.store.oldest_transactions().await;
        let (mut before, image) = (std::mem::take(&mut jobs), shard.image());
        for key @ (id, first) in open.into_iter().filter(|(id, _)| image.visible_topic_by_id(id.topic).is_some()) {
            // Producers choose the timestamps of records, so only the time for which it was seen open proves that it hangs.
            let track = || shard.jobs.track(Kind::Transaction, image.partition_name(id)).with_patience(patience);
            let job = before.remove(&key).unwrap_or_else(track);
            let cause = format_args!(
                "the transaction at offset {first} has outlasted transaction.max.timeout.ms, and blocks read_committed consumers"
            );
            job.waits_for(cause, Kind::Transaction.next_step());
            jobs.insert(key, job);
        }
    }
}

async fn watch_elections(shard: Rc<Shard>, mut before: Arc<ClusterImage>) {
    let mut elected: BTreeMap<PartitionId, Monotonic> = BTreeMap::new();
    loop {
        let (image, now, count) = (shard.image(), shard.runtime.now(), elected.len());
        let mut is_new = false;
        // The reversal of a mirror marks partitions without any election.
        let changed = image.changed_topics(&before).into_iter().filter_map(|(old, new)| old.zip(new));
        for (old, new) in changed {
            let is_reversed = image.mirrors.read_only(new.id).is_some() && before.mirrors.read_only(new.id).is_none();
            for (index, (was, is)) in old.partitions.iter().zip(&new.partitions).enumerate() {
                if !is_reversed && is.leader == shard.node_id() && is.unclean_epoch > was.unclean_epoch {
                    is_new |= elected.insert(new.partition_id(index), now).is_none();
                }
            }
            shard.runtime.yield_if_due().await;
        }
        elected.retain(|id, at| now.since(*at) < REPORTED_FOR && image.partition(*id).is_some());
        if is_new || elected.len() != count {
            let names: Vec<String> = elected.keys().map(|id| image.partition_name(*id)).collect();
            let warning = (!names.is_empty()).then(|| {
                format!(
                    "acknowledged records may be lost: within the last 24 hours, it won an unclean election of {}",
                    in_words(&names)
                )
            });
            shard.jobs.set_warnings("unclean_election", Vec::from_iter(warning));
        }
        before = image;
        if shard.image().index == before.index {
            within(&shard.runtime, INTERVAL, shard.controller.changed()).await;
        }
    }
}
