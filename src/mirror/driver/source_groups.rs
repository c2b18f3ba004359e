//! Reads the groups of a source, and their offsets.

use super::offsets_state::Group;
use super::source_client::{EARLIEST, Listing, Source};
use super::source_error::{check, is_unsupported};
use crate::fetch_session::Key;
use coreline_config::resource_type::GROUP;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use coreline_formats::{Error, failure};
use futures_util::future::join_all;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeGroupsRequest, DescribeShareGroupOffsetsRequest, GroupId, ListGroupsRequest,
    OffsetFetchRequest, TopicName,
};
use std::collections::{BTreeMap, BTreeSet};

/// The groups of a source.
#[derive(Debug, Default)]
pub(super) struct SourceGroups {
    /// Each with its coordinator, and whether it has members.
    pub(super) listed: BTreeMap<Group, (i32, bool)>,
    /// True if some groups count as having members only because the source has not told their state.
    pub(super) lacks_states: bool,
    /// The brokers that are online.
    pub(super) brokers: Vec<i32>,
    /// Why the list may be incomplete.
    pub(super) failure: Option<Error>,
}

/// The offset of a group in one partition of the source.
#[derive(Debug)]
pub(super) struct SourceOffset {
    pub(super) topic: TopicName,
    pub(super) index: i32,
    pub(super) error_code: i16,
    /// Negative if there is none.
    pub(super) offset: i64,
    pub(super) metadata: String,
}

impl Source {
    pub(super) async fn groups(&self, is_final: bool) -> Result<SourceGroups, Error> {
        let names = Vec::from_iter(is_final.then(|| OFFSETS_TOPIC.into()));
        let cluster = self.metadata(Listing::Named(&names)).await?;
        // No broker lists the groups of an offline partition. Without permission to describe the topic, that cannot be seen.
        let mut leaders = cluster.topics.values().flat_map(|topic| &topic.leaders);
        if leaders.any(|leader| !cluster.brokers.contains_key(&leader.broker)) {
            return Err("some groups have no coordinator at the source".into());
        }
        let list = async |broker: &i32| {
            let mut response = self.call(*broker, &ListGroupsRequest::default()).await?;
            // Before version 4, the list has no states. A group without one counts as having members.
            let stateless = response.groups.iter().filter(|group| is_final && group.group_state.is_empty());
            let request =
                DescribeGroupsRequest::default().with_groups(stateless.map(|group| group.group_id.clone()).collect());
            if !request.groups.is_empty()
                && let Ok(described) = self.call(*broker, &request).await
            {
                let described = described.groups.into_iter().filter(|group| group.error_code == 0);
                let mut states: BTreeMap<_, _> = described.map(|group| (group.group_id, group.group_state)).gather();
                for group in &mut response.groups {
                    group.group_state = states.remove(&group.group_id).unwrap_or_default();
                }
            }
            check("ListGroups", response.error_code).map(|()| (*broker, response.groups))
        };
        let mut groups = SourceGroups { brokers: cluster.brokers.keys().copied().collect(), ..SourceGroups::default() };
        for listed in join_all(cluster.brokers.keys().map(list)).await {
            groups.lacks_states |= listed.iter().flat_map(|(_, all)| all).any(|group| group.group_state.is_empty());
            match listed {
                Ok((broker, listed)) => groups.listed.extend(listed.iter().map(|group| {
                    (Group::of(group), (broker, !matches!(group.group_state.as_str(), "Empty" | "Dead")))
                })),
                Err(why) => groups.failure = Some(why),
            }
        }
        Ok(groups)
    }

    /// Returns the offsets of a group and its coordinator, which is one of `brokers`. A missing offset counts as deleted, so
    /// only the coordinator is believed. With `is_final`, offsets in open transactions have an error.
    pub(super) async fn offsets_of(
        &self,
        group: &Group,
        brokers: &[i32],
        is_final: bool,
    ) -> Result<(Vec<SourceOffset>, i32), Error> {
        let mut failure = failure!("it has no coordinator at the source");
        for broker in brokers {
            match self.ask_for_offsets(group, *broker, is_final).await {
                Ok((code, _)) if code == ErrorCode::NotCoordinator.code() => {}
                Ok((code, _)) if code == ErrorCode::GroupIdNotFound.code() => return Ok((Vec::new(), *broker)),
                Ok((code, offsets)) => return check("to tell its offsets", code).map(|()| (offsets, *broker)),
                Err(why) => failure = why,
            }
        }
        Err(failure)
    }

    /// Asks by name for those of the partitions `copied` that are not in `found`, and adds their offsets. They would be deleted
    /// here, and some sources return nothing for all topics of a group without members, although they have its offsets.
    pub(super) async fn add_unlisted(
        &self,
        group: &Group,
        coordinator: i32,
        mut copied: BTreeSet<Key>,
        found: &mut Vec<SourceOffset>,
    ) -> Result<(), Error> {
        found.iter().for_each(|found| _ = copied.remove(&(found.topic.as_str().into(), found.index)));
        if group.is_share || copied.is_empty() {
            return Ok(());
        }
        let missing = Vec::from_iter(copied);
        let topics = missing.chunk_by(|a, b| a.0 == b.0).map(|keys| {
            let topic = OffsetFetchRequestTopic::default().with_name(TopicName(text(&keys[0].0)));
            topic.with_partition_indexes(keys.iter().map(|key| key.1).collect())
        });
        let request = OffsetFetchRequest::default().with_group_id(GroupId(text(&group.id)));
        let response = self.call(coordinator, &request.with_topics(Some(topics.collect()))).await?;
        if response.error_code != ErrorCode::GroupIdNotFound.code() {
            check("to tell its offsets", response.error_code)?;
        }
        // The offsets of a topic that is gone stay here, because its metadata say so.
        let is_gone = |code| {
            matches!(ErrorCode::from(code), ErrorCode::UnknownTopicOrPartition | ErrorCode::TopicAuthorizationFailed)
        };
        for topic in &response.topics {
            found.extend(topic.partitions.iter().filter(|partition| !is_gone(partition.error_code)).map(|partition| {
                SourceOffset {
                    topic: topic.name.clone(),
                    index: partition.partition_index,
                    error_code: partition.error_code,
                    offset: partition.committed_offset,
                    metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                }
            }));
        }
        Ok(())
    }

    /// Returns `share.auto.offset.reset` of a group; `None` if the source does not tell it.
    pub(super) async fn offset_reset(&self, group: &Group, coordinator: i32) -> Result<Option<String>, Error> {
        const KEY: &str = "share.auto.offset.reset";
        let resource = DescribeConfigsResource::default().with_resource_type(GROUP).with_resource_name(text(&group.id));
        let resources = vec![resource.with_configuration_keys(Some(vec![text(KEY)]))];
        let response =
            match self.try_call(coordinator, &DescribeConfigsRequest::default().with_resources(resources)).await {
                Err(error) if is_unsupported(&error) => return Ok(None),
                response => response?,
            };
        let mut settings =
            response.results.iter().filter(|result| result.error_code == 0).flat_map(|result| &result.configs);
        Ok(settings
            .find(|setting| setting.name.as_str() == KEY)
            .and_then(|setting| setting.value.as_deref())
            .map(str::to_owned))
    }

    /// Returns those of some partitions that have records, each with the number of its offsets.
    pub(super) async fn record_counts(&self, keys: BTreeSet<Key>) -> Result<Vec<(Key, i64)>, Error> {
        let mut names = Vec::from_iter(keys.iter().map(|key| key.0.clone()));
        names.dedup();
        let cluster = self.metadata(Listing::Named(&names)).await?;
        let (starts, ends) = (self.offsets_at(&cluster, &names, EARLIEST).await?, self.ends(&cluster, &names).await?);
        let count = |(name, index): &Key| {
            let at = usize::try_from(*index).ok()?;
            Some(ends.get(name)?.get(at)?.saturating_sub(*starts.get(name)?.get(at)?)).filter(|count| *count > 0)
        };
        Ok(keys.into_iter().filter_map(|key| count(&key).map(|count| (key, count))).collect())
    }

    /// Returns the error code of the group, too.
    async fn ask_for_offsets(
        &self,
        group: &Group,
        broker: i32,
        is_final: bool,
    ) -> Result<(i16, Vec<SourceOffset>), Error> {
        let (id, mut offsets) = (GroupId(text(&group.id)), Vec::new());
        if group.is_share {
            let wanted = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id).with_topics(None);
            let response =
                self.call(broker, &DescribeShareGroupOffsetsRequest::default().with_groups(vec![wanted])).await?;
            let found = response.groups.first().ok_or("the source did not describe it")?;
            for topic in &found.topics {
                offsets.extend(topic.partitions.iter().map(|partition| SourceOffset {
                    topic: topic.topic_name.clone(),
                    index: partition.partition_index,
                    error_code: partition.error_code,
                    offset: partition.start_offset,
                    metadata: String::new(),
                }));
            }
            return Ok((found.error_code, offsets));
        }
        let is_stable = is_final && self.has_stable_offsets(broker).await?;
        let request = OffsetFetchRequest::default().with_group_id(id).with_topics(None).with_require_stable(is_stable);
        let found = self.call(broker, &request).await?;
        for topic in &found.topics {
            offsets.extend(topic.partitions.iter().map(|partition| SourceOffset {
                topic: topic.name.clone(),
                index: partition.partition_index,
                error_code: partition.error_code,
                offset: partition.committed_offset,
                metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
            }));
        }
        Ok((found.error_code, offsets))
    }
}
