//! Responds to [the requests](coreline_formats::protocol::usage) of tools and of other brokers, on the shard of their connection.

use crate::survey::PAGE_LAGS;
use crate::{Task, Usage};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use coreline_formats::protocol::usage::{
    CLIENTS, CLIENTS_MAX, GROUP, GROUPS, ITEMS_MAX, Lag, MEASURE, MEASURE_ALL, SHARE_TIMES, TOPICS, TopicClient,
    TopicUse, UsageRequest, UsageResponse,
};
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use coreline_shards::ShardId;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn add_client(all: &mut BTreeMap<TopicId, BTreeSet<TopicClient>>, topic: TopicId, client: TopicClient) {
    let clients = all.entry(topic).or_default();
    if clients.len() < CLIENTS_MAX {
        clients.insert(client);
    }
}

fn sees(rights: &Rights, lag: &Lag) -> bool {
    [Resource::Group(&lag.group), Resource::Topic(&lag.topic)]
        .into_iter()
        .all(|each| rights.sees(Operation::Describe, each))
}

impl Usage {
    /// Responds to a request.
    pub(crate) async fn respond(&self, rights: &Rights, request: UsageRequest) -> UsageResponse {
        let mut response = UsageResponse { next_core: -1, ..UsageResponse::default() };
        match self.fill(rights, request, &mut response).await {
            Ok(()) => response,
            Err(code) => UsageResponse { error_code: code.code(), next_core: -1, ..UsageResponse::default() },
        }
    }

    async fn fill(
        &self,
        rights: &Rights,
        request: UsageRequest,
        response: &mut UsageResponse,
    ) -> Result<(), ErrorCode> {
        let items_max = if request.operation == CLIENTS { CLIENTS_MAX } else { ITEMS_MAX };
        if request.topics.len().max(request.positions.len()).max(request.times.len()) > items_max {
            return Err(ErrorCode::InvalidRequest);
        }
        match request.operation {
            GROUP => {
                let group = request.group.ok_or(ErrorCode::InvalidRequest)?;
                rights.check(Operation::Describe, Resource::Group(&group))?;
                let (_, shard) = self.groups.find(&group)?;
                let reply = self.shard.call_feature(shard, crate::Call(Task::MeasureGroup(group))).await;
                let reply = reply.ok_or(ErrorCode::NotCoordinator)?;
                reply.error.map_or(Ok(()), Err)?;
                response.lags = reply.lags.into_iter().filter(|lag| sees(rights, lag)).collect();
            }
            GROUPS => self.list_lags(rights, request, response).await?,
            TOPICS | CLIENTS => {
                if request.operation == CLIENTS {
                    rights.check(Operation::Describe, Resource::Cluster)?;
                }
                response.topics = self.describe_topics(rights, &request.topics, request.operation == CLIENTS).await;
            }
            MEASURE | MEASURE_ALL => {
                rights.check(Operation::ClusterAction, Resource::Cluster)?;
                response.measurements = self.measure(request.positions, request.operation == MEASURE_ALL).await;
            }
            SHARE_TIMES => {
                rights.check(Operation::ClusterAction, Resource::Cluster)?;
                let times = request.times.into_iter().map(|(id, times)| (TopicId(id), times)).collect();
                self.ask(self.shard.last_shard(), Task::Merge(times)).await.error.map_or(Ok(()), Err)?;
            }
            _ => return Err(ErrorCode::InvalidRequest),
        }
        Ok(())
    }

    /// A page ends with a group that the client may describe, because the next request names it. If groups may be missing, the first
    /// page has an error code besides its lags.
    async fn list_lags(
        &self,
        rights: &Rights,
        request: UsageRequest,
        response: &mut UsageResponse,
    ) -> Result<(), ErrorCode> {
        let first = usize::try_from(request.core).map_err(|_| ErrorCode::InvalidRequest)?;
        let shards = || ShardId::all(self.shard.shards);
        let topics: BTreeSet<_> = request.topics.into_iter().gather();
        let mut after = request.group;
        if after.is_none() {
            let surveys = join_all(shards().map(|shard| self.ask(shard, Task::Survey))).await;
            let image = self.shard.image();
            let mut offsets = image.topic(OFFSETS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
            let offline =
                offsets.any(|each| image.leader_of(each).is_none()).then_some(ErrorCode::CoordinatorNotAvailable);
            response.error_code =
                surveys.into_iter().find_map(|reply| reply.error).or(offline).map_or(0, ErrorCode::code);
        }
        for shard in shards().skip(first) {
            loop {
                let page = self.ask(shard, Task::LagsAfter(after.take())).await.lags;
                let Some(last) = page.last() else { break };
                after = Some(last.group.clone());
                let is_wanted = |lag: &Lag| (topics.is_empty() || topics.contains(&lag.topic)) && sees(rights, lag);
                response.lags.extend(page.into_iter().filter(is_wanted));
                if response.lags.len() >= PAGE_LAGS {
                    response.next_core = shard.0.into();
                    return Ok(());
                }
                self.shard.runtime.yield_if_due().await;
            }
        }
        Ok(())
    }

    async fn describe_topics(&self, rights: &Rights, names: &[String], with_clients: bool) -> Vec<TopicUse> {
        let image = self.shard.image();
        let seen = names.iter().filter(|name| rights.sees(Operation::Describe, Resource::Topic(name)));
        let topics: BTreeMap<TopicId, &String> = seen.filter_map(|name| Some((image.topic(name)?.id, name))).gather();
        let (ids, mut clients) = (Vec::from_iter(topics.keys().copied()), BTreeMap::new());
        for shard in ShardId::all(self.shard.shards).filter(|_| with_clients) {
            for (topic, found) in self.ask(shard, Task::Clients(ids.clone())).await.clients {
                found.into_iter().for_each(|client| add_client(&mut clients, topic, client));
                self.shard.runtime.yield_if_due().await;
            }
        }
        let times: BTreeMap<_, _> =
            self.ask(self.shard.last_shard(), Task::Times(ids)).await.times.into_iter().gather();
        let describe = |(id, name): (TopicId, &String)| TopicUse {
            name: name.clone(),
            times: times.get(&id).copied().unwrap_or_default(),
            clients: clients.remove(&id).into_iter().flatten().collect(),
        };
        topics.into_iter().map(describe).collect()
    }
}
