//! ConsumerGroupHeartbeat: members join, leave, and change their subscriptions.

use super::super::assignor::Assignment;
use super::super::coordinator::{Client, Context};
use super::member::{CurrentAssignment, LEFT_STATIC, MemberInfo, MemberState, sorted_names};
use super::regex_subscriptions;
use super::state::ConsumerGroup;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::TopicId;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::consumer_group_heartbeat_response as response;
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;

/// The changes that a heartbeat makes to its member.
pub(super) struct Update {
    /// The member's new metadata.
    pub(super) info: MemberInfo,
    /// The member that is replaced, if a static member rejoins with another member id.
    pub(super) replaces: Option<Arc<str>>,
    /// A regular expression that no member has used before.
    pub(super) new_regex: Option<Arc<str>>,
}

impl ConsumerGroup {
    /// Handles ConsumerGroupHeartbeat, including joins and leaves. A refused request changes nothing. Call
    /// [`validate_heartbeat`](super::validate_heartbeat) first.
    pub fn heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        request: &codec::ConsumerGroupHeartbeatRequest,
    ) -> Result<codec::ConsumerGroupHeartbeatResponse, CommandError> {
        if request.member_epoch < 0 {
            return self.leave(cx, request);
        }
        self.check_size(cx.config, &request.member_id, request.instance_id.as_deref())?;
        let owned = request
            .topic_partitions
            .as_ref()
            .map(|topics| Assignment::from_parts(topics.iter().map(|t| (TopicId(t.topic_id), t.partitions.clone()))));
        let id: Arc<str> = match request.member_id.as_str() {
            "" => Arc::from(cx.ids.uuid().to_string()),
            id => Arc::from(id),
        };
        let update = self.check_update(client, request, &id, owned.as_ref())?;
        // From here on, the request cannot be refused.
        let subscription_changed = self.apply_update(cx, &id, update);
        let assignment_changed = self.reconcile(cx, &id, request.member_epoch, owned.as_ref(), subscription_changed);
        self.start_session(cx, &id);

        let interval = cx.group_config(&self.id).consumer_heartbeat_interval_ms;
        let current = &self.members[&id].current;
        let full = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
            && owned.is_some();
        let assignment =
            (request.member_epoch == 0 || full || assignment_changed).then(|| assignment_response(&current.assigned));
        Ok(codec::ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(StrBytes::from_string(id.to_string())))
            .with_member_epoch(current.epoch)
            .with_heartbeat_interval_ms(interval.unwrap_or(cx.config.consumer_heartbeat_interval_ms))
            .with_assignment(assignment))
    }

    /// Checks a heartbeat and determines its changes. Heartbeats are refused only here.
    fn check_update(
        &self,
        client: &Client,
        request: &codec::ConsumerGroupHeartbeatRequest,
        id: &Arc<str>,
        owned: Option<&Assignment>,
    ) -> Result<Update, CommandError> {
        let joins = request.member_epoch == 0;
        let check = |id: &Arc<str>| {
            let member = &self.members[id];
            Self::check_epoch(member, request.member_epoch, owned)?;
            Ok(member.info.clone())
        };
        let (mut info, replaces) = match request.instance_id.as_deref() {
            None if self.members.contains_key(id) => (check(id)?, None),
            None if joins => (MemberInfo::default(), None),
            None => return Err(self.unknown_member(id)),
            Some(instance) if joins => match self.static_members.get(instance) {
                None => (self.members.get(id).map(|m| m.info.clone()).unwrap_or_default(), None),
                // The response to the member's last join was lost, or its epoch was fenced: it keeps its id.
                Some(own) if own == id && self.members[own].current.epoch != LEFT_STATIC => (check(own)?, None),
                Some(old_member) => {
                    self.check_released(old_member, id, instance)?;
                    (self.members[old_member].info.clone(), Some(old_member.clone()))
                }
            },
            Some(instance) => (check(self.check_instance(id, instance)?)?, None),
        };
        if self.members.get(id).is_some_and(|m| m.current.state == MemberState::Unknown)
            && owned.is_none_or(|owned| !owned.is_empty())
        {
            let message = "The consumer group member is in a unknown state. The member must abandon all its \
                           partitions and rejoin.";
            return Err(CommandError::new(ErrorCode::FencedMemberEpoch, message));
        }
        apply_request(&mut info, client, request);
        let new_regex = info.regex().filter(|regex| !self.regexes.contains_key(*regex)).cloned();
        new_regex.as_deref().map_or(Ok(()), regex_subscriptions::check)?;
        Ok(Update { info, replaces, new_regex })
    }

    /// Writes the changes, and computes a new target assignment if needed. Returns true if the member's subscription
    /// changed.
    pub(super) fn apply_update(&mut self, cx: &mut Context<'_>, id: &Arc<str>, update: Update) -> bool {
        let Update { info, replaces, new_regex } = update;
        let own = self.members.get(id).map(|m| m.info.clone());
        // If the member replaces another one, its subscription is compared with that member's.
        let before = replaces.as_ref().map(|old_member| self.members[old_member].info.clone()).or_else(|| own.clone());
        let (topics, regex) = (info.topics.clone(), info.regex().cloned());
        if let Some(old_member) = replaces {
            self.replace_member(cx, &old_member, id, info);
        } else if own.as_ref() != Some(&info) {
            self.put_member(cx, id, info);
        }
        for old in [&own, &before].into_iter().flatten().filter_map(|info| info.regex()) {
            if Some(old) != regex.as_ref() {
                self.remove_unused_regex(cx, old);
            }
        }
        if let Some(regex) = &new_regex {
            self.add_regex(cx, regex);
        }
        let before = before.unwrap_or_default();
        let changed = topics != before.topics || regex.as_ref() != before.regex();
        self.refresh(cx, changed || new_regex.is_some() || self.epoch == 0);
        if self.epoch > self.assignment_epoch {
            self.make_target(cx);
        }
        changed
    }

    /// Replaces a static member that has rejoined with another member id. The new member gets the old one's assignment,
    /// and starts at epoch 0.
    pub(super) fn replace_member(
        &mut self,
        cx: &mut Context<'_>,
        old_member: &Arc<str>,
        id: &Arc<str>,
        info: MemberInfo,
    ) {
        let member = &self.members[old_member];
        let (target, current) = (member.target.clone(), member.current.clone());
        self.remove_member(cx, old_member);
        self.put_member(cx, id, info);
        self.put_target(cx, id, target);
        self.put_current(cx, id, CurrentAssignment { epoch: 0, previous_epoch: 0, ..current });
    }

    /// Removes a regular expression that no member uses any more.
    pub(super) fn remove_unused_regex(&mut self, cx: &mut Context<'_>, regex: &Arc<str>) {
        if self.regexes.contains_key(regex) && !self.members.values().any(|m| m.info.regex() == Some(regex)) {
            self.remove_regex(cx, regex);
        }
    }

    /// Handles a heartbeat with epoch -1 (leave) or -2 (a static member leaves temporarily).
    fn leave(
        &mut self,
        cx: &mut Context<'_>,
        request: &codec::ConsumerGroupHeartbeatRequest,
    ) -> Result<codec::ConsumerGroupHeartbeatResponse, CommandError> {
        let id: Arc<str> = Arc::from(request.member_id.as_str());
        match request.instance_id.as_deref() {
            None => {
                self.member(&id)?;
            }
            Some(instance) => {
                self.check_instance(&id, instance)?;
            }
        }
        if request.instance_id.is_some() && request.member_epoch == LEFT_STATIC {
            // The member keeps its partitions until it returns or its session expires.
            let member = self.members.get_mut(&id).expect("checked above");
            member.rebalance.clear();
            let revoking = Assignment::EMPTY;
            let current = CurrentAssignment { epoch: LEFT_STATIC, revoking, ..member.current.clone() };
            self.put_current(cx, &id, current);
        } else {
            self.fence(cx, &[id]);
        }
        Ok(codec::ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(request.member_epoch))
    }

    /// Removes members. The others get the new target assignment with the next heartbeat of any of them.
    pub(super) fn fence(&mut self, cx: &mut Context<'_>, ids: &[Arc<str>]) {
        if !ids.is_empty() {
            self.remove_members(cx, ids);
            self.put_group(cx, self.epoch + 1, self.compute_hash(cx.topics));
        }
    }

    /// Removes a member whose time is over. All members may expire in one step, so the hash of the topics, which takes as
    /// long as the group has partitions, is left to the next heartbeat.
    pub(super) fn expire(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        self.remove_members(cx, std::slice::from_ref(id));
        let hash = if self.members.is_empty() { self.compute_hash(cx.topics) } else { self.metadata_hash };
        self.put_group(cx, self.epoch + 1, hash);
        self.topics_compared = None;
    }

    fn remove_members(&mut self, cx: &mut Context<'_>, ids: &[Arc<str>]) {
        let regexes: Vec<Arc<str>> = ids.iter().filter_map(|id| self.members.get(id)?.info.regex().cloned()).collect();
        for id in ids {
            self.remove_member(cx, id);
        }
        for regex in &regexes {
            self.remove_unused_regex(cx, regex);
        }
    }
}

/// Applies the fields that are set in a request.
fn apply_request(info: &mut MemberInfo, client: &Client, request: &codec::ConsumerGroupHeartbeatRequest) {
    let text = |text: &StrBytes| Arc::from(text.as_str());
    if let Some(instance) = &request.instance_id {
        info.instance = Some(text(instance));
    }
    if let Some(rack) = &request.rack_id {
        info.rack = Some(text(rack));
    }
    if request.rebalance_timeout_ms != -1 {
        info.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(assignor) = &request.server_assignor {
        info.assignor = Some(text(assignor));
    }
    if let Some(topics) = &request.subscribed_topic_names {
        let topics = sorted_names(topics.iter().map(|name| text(&name.0)).collect());
        if topics != info.topics {
            info.topics = topics;
        }
    }
    if let Some(regex) = &request.subscribed_topic_regex {
        info.regex = Some(text(regex));
    }
    info.client_id = client.id.clone();
    info.client_host = client.host.clone();
    info.classic = None;
}

fn assignment_response(assigned: &Assignment) -> response::Assignment {
    let topics = assigned.topics().map(|(topic, partitions)| {
        response::TopicPartitions::default().with_topic_id(topic.0).with_partitions(partitions.to_vec())
    });
    response::Assignment::default().with_topic_partitions(topics.collect())
}
