//! Plugs in [the lag of groups and the use of topics](coreline_usage).

use super::feature_trait::{Call, Feature, Waits};
use super::host::ShardHost;
use crate::cores::messages::FeatureMessage;
use crate::handlers::support::request_codec::Response;
use crate::metrics::{FeatureReport, ShardReport, Steps};
use crate::net::Close;
use crate::net::request_memory::RequestMemory;
use coreline_coordinators::groups::Coordinator;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId, TopicId};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::usage::TopicClient;
use coreline_io::TaskGroup;
use coreline_shards::ShardId;
use coreline_share_groups::driver::Shares;
use coreline_store::Outlook;
use coreline_usage::{Counters, OldestRecords, Skips, Usage, UsageHost};
use futures_util::future::LocalBoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;

struct Plugged {
    host: Rc<ShardHost>,
    usage: Rc<Usage<ShardHost>>,
}

pub(super) fn plug(host: &Rc<ShardHost>, shares: Rc<Shares<ShardHost>>) -> Rc<dyn Feature> {
    Rc::new(Plugged { host: Rc::clone(host), usage: Rc::new(Usage::new(Rc::clone(host), shares)) })
}

impl Feature for Plugged {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        self.host.shard.spawn_until_shutdown("lag and use of topics", Rc::clone(&self.usage).run());
    }

    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[(ApiKey::DescribeUsage, Waits::Seconds)]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move { codec.respond(self.usage.respond(&context.rights, codec.decode().await?).await) })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<coreline_usage::Call>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        let runtime = self.host.shard.runtime.clone();
        let answer = call.answer(async move |call| self.usage.serve(call).await);
        Box::pin(async move { runtime.spawn(TaskGroup::Background, "lag and use of topics", answer).await })
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, steps: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async {
            steps.wait_for(self.usage.survey_for_scrape()).await;
            report.features.push(FeatureReport::new(self.usage.report(&async || steps.pause().await).await));
        })
    }

    fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.usage.stop())
    }
}

impl UsageHost for ShardHost {
    fn oldest(&self) -> &OldestRecords {
        &self.oldest
    }

    fn skips(&self) -> &Skips {
        &self.shard.meters.skips
    }

    fn outlook(&self, id: PartitionId, offset: i64) -> Option<Outlook> {
        let log = self.shard.store.log(id);
        let mut local = log.local_outlook(Offset(offset))?;
        let manifest = (offset < local.local_start).then(|| log.known_manifest()).flatten();
        local.later_bytes += manifest.map_or(0, |manifest| manifest.bytes_within(offset..local.local_start));
        Some(local)
    }

    fn coordinators(&self) -> Vec<PartitionId> {
        self.groups.hosted()
    }

    fn find_coordinator(&self, group: &str) -> Result<(PartitionId, ShardId), ErrorCode> {
        self.groups.find(group)
    }

    async fn look_at_groups<T>(&self, id: PartitionId, look: impl FnOnce(&Coordinator) -> T) -> Option<T> {
        let _visit = self.groups.visit(id).await;
        self.groups.look_at(id, look)
    }

    async fn counters(&self) -> BTreeMap<TopicId, Counters> {
        let (shard, mut all) = (&self.shard, BTreeMap::<_, Counters>::new());
        let (exists, pause) =
            (|id| shard.image().topic_by_id(id).is_some(), async || shard.runtime.yield_if_due().await);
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

    async fn visit_clients(&self, topics: &[TopicId], mut each: impl FnMut(TopicId, TopicClient)) {
        let (shard, mut next) = (&self.shard, 0);
        let wanted = BTreeSet::from_iter(topics.iter().flat_map(|id| [(*id, false), (*id, true)]));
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
}
