//! Copies committed offsets. Each broker does so for the groups that it coordinates, as a client without membership would:
//! the coordinator then refuses the commit while the group has members here.

use super::Mirrors;
use super::following::INTERVAL;
use super::offsets_state::Offsets;
use super::running::Running;
use super::source::{Listing, check};
use crate::coordinator::groups::offsets_topic::OFFSETS;
use crate::cores::messages::{MirrorCall, MirrorReply};
use coreline_io::Runtime;
use coreline_pure::controller::CommandError;
use coreline_pure::controller::mirrors::{LinkState, TopicState};
use coreline_pure::coordinator::ListPart;
use coreline_pure::error_code::ErrorCode;
use coreline_pure::groups::{Client, Request, Response};
use coreline_pure::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use coreline_pure::mirror::first_few;
use coreline_pure::mirror::group_offsets::offset_to_commit;
use coreline_pure::protocol::mirror::{Action, AlterMirrorRequest};
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::{self, StreamExt};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseTopics;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How long another broker may take to commit the offsets of its groups.
const BROKER_TIMEOUT: Duration = Duration::from_secs(60);
/// How many groups are copied at the same time.
const GROUPS_AT_ONCE: usize = 32;
/// The version of OffsetFetch and OffsetCommit that the coordinator assumes.
const VERSION: i16 = 8;

/// What became of a group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Copied {
    /// It has no offsets in mirrored topics.
    Nothing,
    Done,
    /// It has members in this cluster.
    Refused,
    /// It has committed higher offsets here than at the source.
    Ahead,
}

impl<R: Runtime> Mirrors<R> {
    /// Carries out `CopyOffsets` or `RewindOffsets` for the groups that this broker coordinates.
    pub(super) async fn commit_on_node(self: &Rc<Self>, request: &AlterMirrorRequest) -> Result<Vec<String>, String> {
        let call = if request.action == Action::RewindOffsets as i8 {
            MirrorCall::RewindOffsets(request.topics.clone())
        } else {
            MirrorCall::CopyOffsets(request.name.clone())
        };
        match self.call(self.last_shard(), call).await {
            Some(MirrorReply::Copied(copied)) => copied,
            _ => Err(CommandError::stopping().message),
        }
    }

    /// As [`Self::commit_on_node`], for all groups.
    pub(super) async fn commit_on_all_brokers(
        self: &Rc<Self>,
        request: &AlterMirrorRequest,
    ) -> Result<Vec<String>, String> {
        let of_broker = async |broker: BrokerId| {
            if broker == self.shard.node_id() {
                return self.commit_on_node(request).await;
            }
            let response = self.ask(broker, request, BROKER_TIMEOUT).await?;
            response.error_message.map_or(Ok(response.messages), Err)
        };
        // If a coordinator moves meanwhile, both its brokers may take a group for that of the other.
        let coordinators = || self.groups.partition_of("").map(|(topic, _)| topic);
        let before = coordinators();
        let notes = try_join_all(self.active_brokers().into_iter().map(of_broker)).await?;
        if coordinators() != before {
            return Err("the group coordinators of this cluster have just changed".to_owned());
        }
        Ok(notes.concat())
    }

    fn check_coordinators(&self) -> Result<(), String> {
        let image = self.shard.image();
        let mut partitions = image.topic(OFFSETS.name).into_iter().flat_map(|topic| &topic.partitions);
        if partitions.any(|partition| image.leader_of(partition).is_none()) {
            return Err("some groups have no coordinator in this cluster".to_owned());
        }
        Ok(())
    }

    /// Moves the offsets in truncated partitions back to the common end, so that no group skips the records that get those
    /// offsets next. The others in these partitions are committed again without their leader epochs, which the log may have lost.
    pub(super) async fn rewind_offsets(&self, topics: &[String]) -> Result<Vec<String>, String> {
        let image = self.shard.image();
        let rewinding = |name: &String| {
            let id = image.topic(name)?.id;
            Some((id, image.mirrors.topic(id).filter(|topic| topic.state == TopicState::Rewinding)?))
                .filter(|(_, topic)| topic.rewinds.iter().all(|rewind| rewind.is_done))
        };
        let topics: Option<BTreeMap<_, _>> =
            topics.iter().map(|name| Some((name.as_str(), rewinding(name)?))).collect();
        let topics = topics.ok_or_else(|| format!("broker {} has other metadata", self.shard.node_id()))?;
        self.check_coordinators()?;
        let mut in_use = Vec::new();
        for group in self.local_groups().await? {
            let rewound = self.fetch_offsets(&group).await?.into_iter().filter_map(|found| {
                let (id, mirrored) = topics.get(found.name.as_str())?;
                let partitions = found.partitions.into_iter().filter(|p| p.committed_offset >= 0).filter_map(|p| {
                    let rewind = mirrored.rewind(p.partition_index).filter(|rewind| !rewind.copies.is_empty())?;
                    Some(to_commit(p.partition_index, p.committed_offset.min(rewind.common_end), p.metadata))
                });
                let topic = OffsetCommitRequestTopic::default().with_name(found.name).with_topic_id(id.0);
                Some(topic.with_partitions(partitions.collect())).filter(|topic| !topic.partitions.is_empty())
            });
            let rewound: Vec<_> = rewound.collect();
            if !rewound.is_empty() && self.commit(&group, rewound).await? == Copied::Refused {
                in_use.push(group.to_string());
            }
        }
        if !in_use.is_empty() {
            return Err(format!("stop the consumers of these groups in this cluster: {}", first_few(&in_use, ", ")));
        }
        Ok(Vec::new())
    }

    /// Returns the groups that this broker coordinates, and that may have committed offsets.
    async fn local_groups(&self) -> Result<Vec<GroupId>, String> {
        let mut groups = Vec::new();
        let step = |after| Request::ListGroups { request: ListGroupsRequest::default(), after };
        let take = |response: Response| {
            let Response::ListGroups(ListPart { entries, rest_after }) = response else {
                unreachable!("expected a list of groups")
            };
            groups.extend(entries.into_iter().filter(has_offsets).map(|group| group.group_id));
            rest_after
        };
        self.groups.list(|_| true, &client(), step, take).await.map_err(refused_here)?;
        Ok(groups)
    }

    pub(super) async fn keep_copying_offsets(self: Rc<Self>, running: Rc<Running<R>>) {
        loop {
            self.shard.runtime.sleep(INTERVAL).await;
            if let Err(why) = self.copy_offsets(&running, false).await {
                running.note_problem(format!("group offsets: {why}"));
            }
        }
    }

    /// Makes one pass. With `is_final`, offsets in open transactions are an error. Returns notes for the operator.
    pub(super) async fn copy_offsets(
        self: &Rc<Self>,
        running: &Running<R>,
        is_final: bool,
    ) -> Result<Vec<String>, String> {
        let _turn = running.offsets.turn.acquire(1).await;
        let link = self.shard.image().mirrors.links.get(&running.name).cloned();
        if !link.is_some_and(|link| link.extras.groups && link.state == LinkState::Active) {
            return Ok(Vec::new());
        }
        let (mut groups, mut failure) = list_groups(running, is_final).await?;
        if !groups.is_empty() {
            OFFSETS.ensure(&self.shard).await.map_err(|_| "the offsets topic cannot be created yet")?;
        }
        if is_final {
            self.check_coordinators()?;
        }
        groups.retain(|id, _| self.groups.find(id).is_ok());
        if failure.is_none() {
            running.offsets.seen.borrow_mut().retain(|id, _| groups.contains_key(id));
        }
        if groups.is_empty() {
            return failure.map_or(Ok(Vec::new()), Err);
        }
        let rows = self.progress_of_cluster(&running.name).await.partitions.into_iter().filter(|(_, row)| row.end >= 0);
        let ends: Offsets = rows
            .map(|(id, row)| (PartitionId { topic: TopicId(id), index: PartitionIndex(row.index) }, row.end))
            .collect();
        let copies =
            stream::iter(&groups).map(|(id, (broker, _))| self.copy_group(running, (id, *broker), &ends, is_final));
        let results: Vec<_> = copies.buffered(GROUPS_AT_ONCE).collect().await;
        let (mut active_here, mut active_there, mut ahead) = (Vec::new(), Vec::new(), Vec::new());
        for ((id, (_, listed)), result) in groups.iter().zip(results) {
            match result {
                Err(why) => failure = Some(format!("group {}: {why}", id.0)),
                Ok(Copied::Ahead) => ahead.push(id.to_string()),
                Ok(Copied::Refused) => active_here.push(id.to_string()),
                Ok(Copied::Done) if !matches!(listed.group_state.as_str(), "Empty" | "Dead") => {
                    active_there.push(id.to_string())
                }
                Ok(_) => {}
            }
        }
        let notes = [
            (active_here, "These groups have members in this cluster, and keep the offsets that they have here"),
            (ahead, "These groups have higher offsets in this cluster than at the source, and keep them"),
            (active_there, "These groups still have members at the source, whose later commits are not copied"),
        ];
        let notes = notes
            .iter()
            .filter(|(ids, _)| !ids.is_empty())
            .map(|(ids, text)| format!("{text}: {}", first_few(ids, ", ")));
        failure.map_or_else(|| Ok(notes.collect()), Err)
    }

    async fn copy_group(
        &self,
        running: &Running<R>,
        (id, broker): (&GroupId, i32),
        ends: &Offsets,
        is_final: bool,
    ) -> Result<Copied, String> {
        let request =
            OffsetFetchRequest::default().with_group_id(id.clone()).with_topics(None).with_require_stable(is_final);
        let at_source = running.source.call(broker, &request).await?;
        check("OffsetFetch", at_source.error_code)?;
        let here = self.committed(id).await?;
        let (image, mut seen, mut topics, mut failure) = (self.shard.image(), Offsets::new(), Vec::new(), None);
        let mut is_ahead = false;
        for topic in at_source.topics {
            // A stopped topic may be another one at the source by now.
            let is_mirrored = |id| {
                image.mirrors.topic(id).is_some_and(|t| t.link == running.name && t.state == TopicState::Mirroring)
            };
            let Some(local) = image.topic(&topic.name).filter(|local| is_mirrored(local.id)) else { continue };
            let mut partitions = Vec::new();
            for committed in topic.partitions {
                let partition = PartitionId { topic: local.id, index: PartitionIndex(committed.partition_index) };
                check("OffsetFetch", committed.error_code)?;
                let before = running.offsets.seen.borrow().get(id).and_then(|seen| seen.get(&partition).copied());
                let Some(end) = ends.get(&partition) else {
                    seen.extend(before.map(|before| (partition, before)));
                    failure = is_final.then(|| format!("{} has no leader", image.partition_name(partition)));
                    continue;
                };
                seen.insert(partition, committed.committed_offset);
                let rewind = image.mirrors.topic(local.id).and_then(|topic| topic.rewind(committed.partition_index));
                let (own, common_end) = (here.get(&partition).copied(), rewind.map(|rewind| rewind.common_end));
                let offset = offset_to_commit(committed.committed_offset, before, own, *end, common_end);
                let kept = here.get(&partition).filter(|_| offset.is_none());
                is_ahead |= kept.is_some_and(|kept| *kept > committed.committed_offset);
                partitions
                    .extend(offset.map(|offset| to_commit(committed.partition_index, offset, committed.metadata)));
            }
            if !partitions.is_empty() {
                topics.push(
                    OffsetCommitRequestTopic::default()
                        .with_name(topic.name)
                        .with_topic_id(local.id.0)
                        .with_partitions(partitions),
                );
            }
        }
        let copied = match (seen.is_empty(), topics.is_empty()) {
            (true, _) => Copied::Nothing,
            (_, true) => Copied::Done,
            _ => self.commit(id, topics).await?,
        };
        let copied = if is_ahead && copied == Copied::Done { Copied::Ahead } else { copied };
        running.offsets.seen.borrow_mut().insert(id.clone(), seen);
        failure.map_or(Ok(copied), Err)
    }

    async fn coordinator(&self, id: &GroupId, request: Request) -> Result<Response, String> {
        self.groups.call(id, &client(), request).await.map_err(refused_here)
    }

    async fn fetch_offsets(&self, id: &GroupId) -> Result<Vec<OffsetFetchResponseTopics>, String> {
        let group =
            OffsetFetchRequestGroup::default().with_group_id(id.clone()).with_member_epoch(-1).with_topics(None);
        let Response::OffsetFetch(found) =
            self.coordinator(id, Request::OffsetFetch { group, require_stable: false }).await?
        else {
            unreachable!("expected the offsets of a group")
        };
        if found.error_code != 0 {
            return Err(refused_here(found.error_code.into()));
        }
        Ok(found.topics)
    }

    /// Returns the offsets of a group in this cluster.
    async fn committed(&self, id: &GroupId) -> Result<Offsets, String> {
        let topics = self.fetch_offsets(id).await?;
        let (image, mut offsets) = (self.shard.image(), Offsets::new());
        for (topic, found) in topics.iter().filter_map(|found| Some((image.topic(&found.name)?.id, found))) {
            let valid = found.partitions.iter().filter(|partition| partition.committed_offset >= 0);
            offsets.extend(
                valid.map(|p| (PartitionId { topic, index: PartitionIndex(p.partition_index) }, p.committed_offset)),
            );
        }
        Ok(offsets)
    }

    async fn commit(&self, id: &GroupId, topics: Vec<OffsetCommitRequestTopic>) -> Result<Copied, String> {
        let request = OffsetCommitRequest::default()
            .with_group_id(id.clone())
            .with_generation_id_or_member_epoch(-1)
            .with_topics(topics);
        let Response::OffsetCommit(response) = self.coordinator(id, Request::OffsetCommit(request)).await? else {
            unreachable!("expected the result of a commit")
        };
        let mut codes =
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|p| ErrorCode::from(p.error_code));
        match codes.find(|code| code.is_error()) {
            None => Ok(Copied::Done),
            Some(ErrorCode::UnknownMemberId) => Ok(Copied::Refused),
            Some(code) => Err(refused_here(code)),
        }
    }
}

fn client() -> Client {
    Client { id: "coreline-mirror".into(), api_version: VERSION, ..Client::default() }
}

/// Leaves out the leader epoch, which is that of another log.
fn to_commit(index: i32, offset: i64, metadata: Option<StrBytes>) -> OffsetCommitRequestPartition {
    let partition = OffsetCommitRequestPartition::default().with_partition_index(index);
    partition.with_committed_offset(offset).with_committed_metadata(metadata)
}

/// Share groups have no committed offsets.
fn has_offsets(group: &ListedGroup) -> bool {
    group.protocol_type.as_str() != "share"
}

fn refused_here(code: ErrorCode) -> String {
    format!("the coordinator in this cluster responded with {}", code.name())
}

/// Returns the groups of the source, each with its coordinator there, and why the list may be incomplete.
async fn list_groups<R: Runtime>(
    running: &Running<R>,
    is_final: bool,
) -> Result<(BTreeMap<GroupId, (i32, ListedGroup)>, Option<String>), String> {
    let names = Vec::from_iter(is_final.then(|| OFFSETS.name.into()));
    let cluster = running.source.metadata(Listing::Named(&names)).await?;
    // No broker lists the groups of an offline partition. Without permission to describe the topic, that cannot be seen.
    let mut leaders = cluster.topics.values().flat_map(|topic| &topic.leaders);
    if leaders.any(|leader| !cluster.brokers.contains_key(&leader.broker)) {
        return Err("some groups have no coordinator at the source".to_owned());
    }
    let list = async |broker: &i32| {
        let response = running.source.call(*broker, &ListGroupsRequest::default()).await?;
        check("ListGroups", response.error_code).map(|()| (*broker, response.groups))
    };
    let (mut groups, mut failure) = (BTreeMap::new(), None);
    for listed in join_all(cluster.brokers.keys().map(list)).await {
        match listed {
            Ok((broker, listed)) => {
                let with_offsets = listed.into_iter().filter(has_offsets);
                groups.extend(with_offsets.map(|group| (group.group_id.clone(), (broker, group))));
            }
            Err(why) => failure = Some(why),
        }
    }
    Ok((groups, failure))
}
