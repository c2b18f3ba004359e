//! ShareGroupHeartbeat and sessions: members join, leave, expire and change their subscriptions.

use super::super::consumer::{group_hash, topic_hash};
use super::super::coordinator::{Client, Context};
use super::super::timers::{Timer, TimerKind};
use super::super::{Topic, Topics};
use super::assignor::{self, Subscriber};
use super::records::{ShareGroupMemberMetadataValue, ShareKey};
use super::state::{Member, ShareGroup};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl ShareGroup {
    /// Handles a valid heartbeat, including joins and leaves. A refused request changes nothing.
    pub(super) fn heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<ShareGroupHeartbeatResponse, CommandError> {
        let (id, known_epoch) = (Arc::from(request.member_id.as_str()), request.member_epoch);
        self.check_member(cx, &id, known_epoch)?;
        let response = ShareGroupHeartbeatResponse::default().with_member_id(Some(request.member_id.clone()));
        if known_epoch < 0 {
            self.fence(cx, &id);
            return Ok(response.with_member_epoch(known_epoch));
        }
        let subscription_changed = self.update_member(cx, client, request, &id)?;
        self.refresh(cx, subscription_changed);
        if self.metadata.epoch > self.assignment_epoch {
            self.make_target(cx);
        }
        let member = &self.members[&id];
        // A member with the previous epoch has missed a response, and with it perhaps an assignment.
        let mut sends_assignment =
            known_epoch == 0 || known_epoch != member.epoch || request.subscribed_topic_names.is_some();
        if member.epoch != self.assignment_epoch {
            sends_assignment |= member.assigned != member.target;
            cx.effects.divide();
            self.put_current(cx, &id, known_epoch);
        }
        self.start_session(cx, &id);
        let member = &self.members[&id];
        Ok(response
            .with_member_epoch(member.epoch)
            .with_heartbeat_interval_ms(cx.share_settings(&self.id).heartbeat_interval_ms)
            .with_assignment(sends_assignment.then(|| assignment_of(member))))
    }

    /// True if a heartbeat of the member with this epoch that changes no subscription only renews its session.
    pub(in crate::groups) fn is_at_rest(&self, topics: &dyn Topics, id: &str, epoch: i32) -> bool {
        self.topics_compared == Some(topics.epoch())
            && [self.metadata.epoch, self.assignment_epoch] == [epoch; 2]
            && self.members.get(id).is_some_and(|member| member.epoch == epoch)
    }

    /// Checks that the member is known and has a valid epoch, or may join.
    fn check_member(&self, cx: &Context<'_>, id: &str, epoch: i32) -> Result<(), CommandError> {
        let max = cx.config.share_max_size;
        let (code, message) = match self.members.get(id) {
            None if epoch != 0 => {
                (ErrorCode::UnknownMemberId, format!("Member {id} is not a member of group {}.", self.id))
            }
            None if self.members.len() >= usize::try_from(max).unwrap_or(0) => {
                let message = format!("The share group has reached its maximum capacity of {max} members.");
                (ErrorCode::GroupMaxSizeReached, message)
            }
            Some(member) if epoch > 0 && epoch != member.epoch && epoch != member.previous_epoch => {
                let (relation, previous) = if epoch > member.epoch {
                    ("greater", String::new())
                } else {
                    (
                        "smaller",
                        format!(", and it does not match the previous member epoch ({})", member.previous_epoch),
                    )
                };
                let message = format!(
                    "The share group member has a {relation} member epoch ({epoch}) than the one known by the group \
                     coordinator ({}){previous}. The member must abandon all its partitions and rejoin.",
                    member.epoch
                );
                (ErrorCode::FencedMemberEpoch, message)
            }
            _ => return Ok(()),
        };
        Err(CommandError::new(code, message))
    }

    /// Writes the member's metadata if it has changed. Returns true if its subscription has.
    fn update_member(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        request: &ShareGroupHeartbeatRequest,
        id: &Arc<str>,
    ) -> Result<bool, CommandError> {
        let before = self.members.get(id).map(|member| &member.info);
        let mut info: ShareGroupMemberMetadataValue = before.cloned().unwrap_or_default();
        (info.client_id, info.client_host) = (client.id.clone(), client.host.clone());
        if let Some(rack) = &request.rack_id {
            info.rack_id = Some(Arc::from(rack.as_str()));
        }
        if let Some(names) = &request.subscribed_topic_names {
            let names: BTreeSet<&str> = names.iter().map(|name| name.as_str()).gather();
            info.subscribed_topic_names = names.into_iter().map(Arc::from).collect();
        }
        if before == Some(&info) {
            return Ok(false);
        }
        let changed = before.is_none_or(|before| before.subscribed_topic_names != info.subscribed_topic_names);
        let written = cx.effects.records.len();
        self.write(cx, ShareKey::MemberMetadata(id.clone()), Some(info.encode()));
        // The record of the next epoch has the same size as this one, and must fit into the same batch.
        self.write(cx, ShareKey::Metadata, Some(self.metadata.encode()));
        if cx.remove_if_too_large(&self.id, written) {
            return Err(super::super::requests::too_large());
        }
        cx.effects.truncate(written + 1);
        self.member_or_new(id).info = info;
        Ok(changed)
    }

    /// The subscribed topics that exist, by name.
    fn subscribed_topics(&self, topics: &dyn Topics) -> BTreeMap<Arc<str>, Topic> {
        let mut lists: Vec<_> = self.members.values().map(|member| &member.info.subscribed_topic_names).collect();
        lists.dedup();
        let names: BTreeSet<&Arc<str>> = lists.into_iter().flatten().gather();
        names.into_iter().filter_map(|name| Some((name.clone(), topics.by_name(name)?))).gather()
    }

    /// Begins a new epoch if `bump` is set, or if the metadata of a subscribed topic has changed.
    fn refresh(&mut self, cx: &mut Context<'_>, bump: bool) {
        if bump || self.topics_compared != Some(cx.topics.epoch()) {
            let hash = group_hash(self.subscribed_topics(cx.topics).values().map(topic_hash));
            if bump || hash != self.metadata.metadata_hash {
                self.put_next_epoch(cx, hash);
            }
            self.topics_compared = Some(cx.topics.epoch());
        }
    }

    /// Computes the target assignment of the current epoch, and writes what changed. If a crash keeps only some of the
    /// records, it is computed again: the assignment epoch comes last.
    fn make_target(&mut self, cx: &mut Context<'_>) {
        let mut topics = self.subscribed_topics(cx.topics);
        if !self.put_topics(cx, topics.values(), &[]) {
            // State in a topic that the group does not list could never be deleted.
            let listed: BTreeSet<_> = self.status(cx.topics).topics.into_iter().map(|topic| topic.id).gather();
            topics.retain(|_, topic| listed.contains(&topic.id));
        }
        let subscribers = self.members.values().map(|member| {
            let names = member.info.subscribed_topic_names.iter();
            let mut ids: Vec<_> = names.filter_map(|name| Some(topics.get(name)?.id)).collect();
            ids.sort_unstable();
            Subscriber { topics: ids, target: &member.target }
        });
        let partitions = topics.values().map(|topic| (topic.id, topic.partitions)).gather();
        let targets = assignor::assign(&subscribers.collect::<Vec<_>>(), &partitions);
        let changed = self.members.iter().zip(targets).filter(|((_, member), target)| member.target != *target);
        for (id, target) in changed.map(|((id, _), target)| (id.clone(), target)).collect::<Vec<_>>() {
            cx.effects.divide();
            self.put_target(cx, &id, target);
        }
        cx.effects.divide();
        self.put_assignment_epoch(cx);
        cx.rebalanced(&self.id, self.metadata.epoch, self.members.len(), None);
    }

    /// Removes a member. The others get the new target assignment with their next heartbeats.
    fn fence(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        self.remove_member(cx, id);
        self.refresh(cx, true);
    }

    /// Removes a member whose session is over. All members may expire in one step, so the hash of the topics, which takes
    /// as long as the group has partitions, is left to the next heartbeat.
    fn expire(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        if self.members.len() == 1 {
            return self.fence(cx, id);
        }
        self.remove_member(cx, id);
        self.put_next_epoch(cx, self.metadata.metadata_hash);
        self.topics_compared = None;
    }

    /// Called after the log was replayed: starts the sessions of all members.
    pub fn loaded(&mut self, cx: &mut Context<'_>) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.start_session(cx, &id);
        }
    }

    fn start_session(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline = cx.now.monotonic_ms + i64::from(cx.share_settings(&self.id).session_timeout_ms);
        let timer = || Timer { group: self.id.clone(), kind: TimerKind::Session(id.clone()) };
        member.session.set(cx.timers, deadline, timer);
    }

    /// Handles an expired timer of the group.
    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>, timer: &Timer, number: u64) {
        if let TimerKind::Session(id) = &timer.kind
            && let Some(member) = self.members.get_mut(id)
            && member.session.take_due(cx.timers, cx.now.monotonic_ms, timer, number)
        {
            self.expire(cx, id);
        }
    }
}

fn assignment_of(member: &Member) -> Assignment {
    let topics = member.assigned.topics().map(|(topic, partitions)| {
        TopicPartitions::default().with_topic_id(topic.0).with_partitions(partitions.to_vec())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
