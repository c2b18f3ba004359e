//! DescribeShareGroupOffsets: the start offsets that the coordinator has stored, and the lag (KIP-1226), for which it asks the
//! leaders of the partitions. Coreline's tools also get the age of the oldest unfinished record.

use super::check_group;
use crate::driver::{Shares, refusal};
use coreline_coordinators::groups::share::SharePositions;
use coreline_coordinators::share_state::progress::ProgressRequest;
use coreline_coordinators::share_state::snapshot::Snapshot;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::Request;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::share::offsets::{WITH_LAG, wants_backlog, with_age_ms};
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as WantedGroup, DescribeShareGroupOffsetsRequestTopic as WantedTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupOffsets,
    DescribeShareGroupOffsetsResponsePartition as PartitionOffset,
    DescribeShareGroupOffsetsResponseTopic as TopicOffsets,
};
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// The most groups of a request. They need not exist, and each takes a call of its coordinator.
const GROUPS_MAX: usize = 10_000;

/// Handles the request.
pub(crate) async fn handle(
    shares: &Rc<Shares>,
    rights: &Rights,
    request: &Request,
    asked: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let (with_backlog, wanted) = (wants_backlog(&asked), asked.groups);
    let mut groups = Vec::new();
    if wanted.len() > GROUPS_MAX {
        let message = format!("Expected at most {GROUPS_MAX} groups, got {}.", wanted.len());
        let refused = refused_group(&CommandError::new(ErrorCode::InvalidRequest, message));
        groups.extend(wanted.into_iter().map(|group| refused.clone().with_group_id(group.group_id)));
    } else {
        for WantedGroup { group_id, topics, .. } in merged(wanted) {
            let named = |topic: WantedTopic| (topic.topic_name.to_string(), topic.partitions);
            let topics = topics.map(|topics| topics.into_iter().map(named).collect());
            let group = match describe(shares, rights, request, group_id.as_str().into(), topics, with_backlog).await {
                Ok(topics) => GroupOffsets::default().with_topics(topics),
                Err(error) => refused_group(&error),
            };
            groups.push(group.with_group_id(group_id));
            shares.shard.runtime.yield_if_due().await;
        }
    }
    DescribeShareGroupOffsetsResponse::default().with_groups(groups)
}

fn refused_group(error: &CommandError) -> GroupOffsets {
    GroupOffsets::default().with_error_code(error.code.code()).with_error_message(Some(text(&error.message)))
}

/// Leaves for each group at most one entry for all its topics, and one for named ones. Each reads the group's whole state.
fn merged(wanted: Vec<WantedGroup>) -> Vec<WantedGroup> {
    let (mut groups, mut places) = (Vec::<WantedGroup>::new(), BTreeMap::new());
    for group in wanted {
        let place = *places.entry((group.group_id.clone(), group.topics.is_some())).or_insert(groups.len());
        if place == groups.len() {
            groups.push(group);
        } else if let Some(topics) = &mut groups[place].topics {
            topics.extend(group.topics.into_iter().flatten());
        }
    }
    groups
}

async fn describe(
    shares: &Rc<Shares>,
    rights: &Rights,
    request: &Request,
    group: Arc<str>,
    wanted: Option<Vec<(String, Vec<i32>)>>,
    with_backlog: bool,
) -> Result<Vec<TopicOffsets>, CommandError> {
    shares.check_enabled()?;
    check_group(rights, Operation::Describe, &group)?;
    // As in Kafka, a group that does not exist has no offsets, and that is no error.
    let is_missing = |error: &CommandError| error.code == ErrorCode::GroupIdNotFound;
    let stored: BTreeMap<_, _> = match shares.progress(Arc::clone(&group), ProgressRequest::List).await {
        Err(error) if is_missing(&error) => BTreeMap::new(),
        listed => listed?.into_iter().gather(),
    };
    let image = shares.shard.image();
    let mut topics = match wanted.is_none() || with_backlog {
        true => shares.find_group(&group, false).await?.map(|status| status.topics).unwrap_or_default(),
        false => Vec::new(),
    };
    topics.retain(|topic| rights.sees(Operation::Describe, Resource::Topic(&topic.name)));
    let wanted = wanted.unwrap_or_else(|| {
        // A group without consumers has not heard of added partitions, but their records wait for it.
        let now = |id| image.topic_by_id(id).filter(|_| with_backlog).map(|topic| topic.partitions.len() as i32);
        let all = topics
            .iter()
            .map(|topic| (topic.name.to_string(), (0..now(topic.id).unwrap_or(topic.partitions)).collect()));
        all.collect()
    });
    let seen = wanted.iter().filter(|(name, _)| rights.sees(Operation::Describe, Resource::Topic(name)));
    let ids: BTreeSet<TopicId> = seen.filter_map(|(name, _)| image.topic(name)).map(|topic| topic.id).gather();
    let (mut ends, mut backlogs) = (BTreeMap::new(), BTreeMap::new());
    if with_backlog {
        topics.retain(|topic| ids.contains(&topic.id));
        let snapshots = stored.iter().filter(|(id, _)| ids.contains(&id.topic));
        let snapshots = snapshots.map(|(id, stored)| (*id, stored.snapshot.clone())).gather();
        let found = shares.backlogs(&[SharePositions { group, topics, snapshots }]).await;
        backlogs.extend(found.into_iter().filter_map(|(_, id, backlog)| Some((id, backlog?))));
    } else if request.header.api_version >= WITH_LAG {
        ends = shares.high_watermarks(stored.keys().copied().filter(|id| ids.contains(&id.topic))).await;
    }
    let wall_ms = shares.shard.runtime.wall_ms();
    let mut states = BTreeMap::new();
    for (id, stored) in stored {
        if let Ok(snapshot) = Snapshot::decode(&stored.snapshot) {
            states.insert(
                id,
                (snapshot.start(), stored.leader_epoch, ends.get(&id).map_or(-1, |end| snapshot.lag(*end))),
            );
        }
        shares.shard.runtime.yield_if_due().await;
    }
    let topic = |(name, indexes): (String, Vec<i32>)| {
        let allowed = rights.check(Operation::Describe, Resource::Topic(&name));
        let id = image.topic(&name).filter(|_| allowed.is_ok()).map(|topic| topic.id).unwrap_or_default();
        let partition = |index| {
            let id = PartitionId { topic: id, index: PartitionIndex(index) };
            let (start_offset, leader_epoch, lag) = states.get(&id).copied().unwrap_or((-1, 0, -1));
            let (lag, age_ms) = backlogs.get(&id).map_or((lag, None), |backlog| (backlog.lag, backlog.age_ms(wall_ms)));
            let error = allowed.err().map(refusal);
            let offset = PartitionOffset::default()
                .with_partition_index(index)
                .with_start_offset(start_offset)
                .with_leader_epoch(leader_epoch)
                .with_lag(lag)
                .with_error_code(error.as_ref().map_or(0, |error| error.code.code()))
                .with_error_message(error.map(|error| text(&error.message)));
            with_age_ms(offset, age_ms)
        };
        let partitions = indexes.into_iter().map(partition).collect();
        TopicOffsets::default().with_topic_name(text(&name).into()).with_topic_id(id.0).with_partitions(partitions)
    };
    Ok(wanted.into_iter().map(topic).collect())
}
