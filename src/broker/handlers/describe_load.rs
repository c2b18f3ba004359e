//! DescribeLoad, an API of Coreline: what each core of this broker has done since its start, and what came into topics.

use coreline_formats::ids::TopicId;
use coreline_formats::protocol::describe_load::{DescribeLoadRequest, DescribeLoadResponse, TopicRow};
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::metrics::{CoreLoad, Steps, core_load};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use coreline_store::TopicIntake;
use std::collections::BTreeMap;

/// Topics in one step of the work.
const STEP: usize = 32;

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    DescribeLoadRequest { with_topics }: DescribeLoadRequest,
) -> DescribeLoadResponse {
    if context.rights.check(Operation::Describe, Resource::Cluster).is_err() {
        return DescribeLoadResponse::default();
    }
    let (mut cores, mut sums) = (Vec::with_capacity(shard.shards), BTreeMap::<TopicId, TopicIntake>::new());
    for id in ShardId::all(shard.shards) {
        // A core that does not answer is stopping, as the whole node is.
        let Some(CoreLoad { row, topics }) = load_of(shard, id, with_topics).await else { continue };
        cores.push(row);
        let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
        for some in topics.chunks(STEP) {
            for (topic, intake) in some {
                let sum = sums.entry(*topic).or_default();
                sum.bytes += intake.bytes;
                sum.records += intake.records;
            }
            steps.pause().await;
        }
    }
    let (image, signed) = (shard.image(), |number: u64| i64::try_from(number).unwrap_or(i64::MAX));
    // The metadata are in the order of names.
    let (mut topics, mut others) = (Vec::with_capacity(sums.len()), image.visible_topics().peekable());
    let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
    while topics.len() < sums.len() && others.peek().is_some() {
        topics.extend(others.by_ref().take(STEP).filter_map(|topic| {
            let intake = sums.get(&topic.id)?;
            let (bytes, records) = (signed(intake.bytes), signed(intake.records));
            Some(TopicRow { name: topic.name.to_string(), bytes, records })
        }));
        steps.pause().await;
    }
    // The clock of a simulation begins at 0, which would mean that there is no answer.
    DescribeLoadResponse { nanos: signed(shard.runtime.now().nanos).max(1), cores, topics }
}

async fn load_of(shard: &Shard, of: ShardId, with_topics: bool) -> Option<CoreLoad> {
    if of == shard.id {
        return Some(core_load(shard, with_topics).await);
    }
    match shard.mesh.call(of, Request::Load { with_topics }).await {
        Ok(Reply::Load(load)) => Some(*load),
        Ok(other) => unreachable!("expected the load of a core, got {other:?}"),
        Err(_) => None,
    }
}
