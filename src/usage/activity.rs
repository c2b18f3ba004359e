//! What one core knows of the use of topics: its counters, and its open connections.

use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::usage::TopicClient;
use coreline_node::Shard;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// What a core has counted for a topic since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    /// The batches that were appended, except by replication.
    pub(crate) batches: u64,
    /// The bytes that consumers have got.
    pub(crate) read_bytes: u64,
    /// The reads of consumers, with or without records.
    pub(crate) reads: u64,
}

/// Returns the counters of the topics that were used on this core.
pub(crate) async fn counters(shard: &Shard) -> BTreeMap<TopicId, Counters> {
    let mut all = BTreeMap::<_, Counters>::new();
    let (exists, pause) = (|id| shard.image().topic_by_id(id).is_some(), async || shard.runtime.yield_if_due().await);
    for (id, intake) in shard.store.intake(exists, &pause).await {
        all.entry(id).or_default().batches = intake.batches;
        pause().await;
    }
    for id in shard.meters.fetched_topics().into_iter().filter(|id| exists(*id)) {
        let (fetches, counters) = (shard.meters.fetches_of(id).unwrap_or_default(), all.entry(id).or_default());
        (counters.reads, counters.read_bytes) = (fetches.reads, fetches.bytes);
        pause().await;
    }
    all
}

/// Calls `each` for the open connections of this core that have written to one of these topics, or read it.
pub(crate) async fn visit_clients(shard: &Shard, topics: &[TopicId], mut each: impl FnMut(TopicId, TopicClient)) {
    let mut next = 0;
    let wanted: BTreeSet<_> = topics.iter().flat_map(|id| [(*id, false), (*id, true)]).gather();
    while let Some(open) = shard.meters.open_connections()
        && let Some((number, uses)) = open.uses_from(next, &wanted)
    {
        let row = (!uses.is_empty()).then(|| open.describe_from(number, &shard.config, shard.runtime.now()));
        if let Some((_, row)) = row.flatten() {
            let host = row.address.parse::<SocketAddr>().map_or(row.address, |address| address.ip().to_string());
            let client = TopicClient { writes: false, client_id: row.client_id, principal: row.principal, host };
            uses.into_iter().for_each(|(id, writes)| each(id, TopicClient { writes, ..client.clone() }));
        }
        next = number + 1;
        drop(open);
        shard.runtime.yield_if_due().await;
    }
}
