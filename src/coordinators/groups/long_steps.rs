//! Tells before a step whether it may take long, so that the driver can run it on a helper thread.
//!
//! The estimate counts *elements*: partitions, topic names, members and offsets. It is an upper limit: a step that is wrongly
//! taken for long only costs two switches between threads. But the frequent steps must stay on the core at any size. These
//! are small commits, and heartbeats that change nothing. Counting ends at the limit, so that the estimate itself is short.

use super::coordinator::{Coordinator, Group, Slot};
use super::seen_topics::SeenTopics;
use super::timers::{Timer, TimerKind};
use super::{Event, Now, Request, Topics};
use crate::share_state::progress::ProgressRequest;

/// A step over this many elements takes about 2 ms.
pub const LONG_STEP_ELEMENTS: usize = 4096;
/// The bytes of a classic member's subscription that count as one element.
const NAME_BYTES: usize = 16;

/// Returns true if the numbers add up to a long step.
pub(super) fn are_many(counts: impl IntoIterator<Item = usize>) -> bool {
    let mut total = 0;
    counts.into_iter().any(|count| {
        total += count;
        total >= LONG_STEP_ELEMENTS
    })
}

impl Group {
    /// Returns true if it takes long to visit all members, with their subscriptions and partitions.
    fn is_large(&self) -> bool {
        match self {
            Self::Classic(group) => {
                let protocols = group.members().flat_map(|member| &member.protocols);
                are_many(protocols.map(|(_, metadata)| 1 + metadata.len() / NAME_BYTES))
            }
            Self::Consumer(group) => group.is_large(),
            Self::Share(group) => group.is_large(),
            Self::Streams(group) => are_many([group.members_len()]),
        }
    }
}

impl Slot {
    fn offset_counts(&self) -> impl Iterator<Item = usize> {
        self.offsets.iter().map(|(_, partitions)| partitions.len())
    }
}

impl Coordinator {
    /// Returns true if [`Self::step`] may take more than a few milliseconds for this event.
    pub fn is_long_step(&self, now: Now, topics: &dyn Topics, event: &Event) -> bool {
        match event {
            Event::Request { client, request, .. } => {
                let seen = client.rights.as_ref().map(|rights| SeenTopics { topics, rights });
                self.is_long_request(now, seen.as_ref().map_or(topics, |seen| seen as &dyn Topics), request)
            }
            Event::Tick => self.timers.peek(now.monotonic_ms).is_some_and(|timer| self.is_long_timer(topics, timer)),
            Event::TopicsDeleted(_) | Event::TopicsRenamed(_) => self.is_long_sweep(),
            Event::Gone(_) | Event::TopicsChanged | Event::Configured(_) | Event::TransactionEnded { .. } => false,
        }
    }

    fn is_long_request(&self, now: Now, topics: &dyn Topics, request: &Request) -> bool {
        let group = |id: &str| self.groups.get(id).map(|slot| &slot.group);
        let is_large = |id: &str| group(id).is_some_and(Group::is_large);
        let has_many_offsets = |id: &str| self.groups.get(id).is_some_and(|slot| are_many(slot.offset_counts()));
        // Which topics a group will subscribe to, and how large they are by now, is the first part of the work itself.
        let rebalances_long = |id: &str| are_many([topics.partition_count()]) || is_large(id);
        let joins_long = |id: &str| match group(id) {
            Some(Group::Consumer(_)) => rebalances_long(id),
            _ => is_large(id),
        };
        match request {
            Request::Heartbeat(request) => match group(&request.group_id) {
                Some(Group::Consumer(group)) => {
                    !group.is_at_rest(now, &self.config, topics, &request.member_id) && rebalances_long(group.id())
                }
                _ => false,
            },
            Request::ConsumerGroupHeartbeat(request) => {
                let (names, owned) = (&request.subscribed_topic_names, request.topic_partitions.iter().flatten());
                let is_routine = request.member_epoch > 0
                    && (names.is_none() && request.subscribed_topic_regex.is_none())
                    && matches!(group(&request.group_id), Some(Group::Consumer(group))
                        if group.is_at_rest(now, &self.config, topics, &request.member_id));
                are_many(owned.map(|topic| 1 + topic.partitions.len()).chain(names.as_ref().map(Vec::len)))
                    || !is_routine && rebalances_long(&request.group_id)
            }
            Request::ShareGroupHeartbeat(request) => {
                let names = &request.subscribed_topic_names;
                let is_routine = names.is_none()
                    && matches!(group(&request.group_id), Some(Group::Share(group))
                        if group.is_at_rest(topics, &request.member_id, request.member_epoch));
                are_many(names.as_ref().map(Vec::len)) || !is_routine && rebalances_long(&request.group_id)
            }
            // The assignment of a Streams group has short steps of its own, but a topology is applied to the topics in one.
            Request::StreamsGroupHeartbeat(request) => match (&request.topology, group(&request.group_id)) {
                (Some(_), _) => true,
                (None, Some(Group::Streams(group))) => !group.knows(topics) && rebalances_long(&request.group_id),
                (None, _) => false,
            },
            Request::JoinGroup(request) => {
                are_many(request.protocols.iter().map(|protocol| 1 + protocol.metadata.len() / NAME_BYTES))
                    || joins_long(&request.group_id)
            }
            Request::SyncGroup(request) => are_many([request.assignments.len()]) || joins_long(&request.group_id),
            Request::LeaveGroup(request) => are_many([request.members.len()]) || joins_long(&request.group_id),
            Request::OffsetCommit(request) => are_many(request.topics.iter().map(|topic| topic.partitions.len())),
            Request::TxnOffsetCommit { request, .. } => {
                are_many(request.topics.iter().map(|topic| topic.partitions.len()))
            }
            Request::OffsetFetch { group, .. } => match &group.topics {
                Some(asked) => are_many(asked.iter().map(|topic| 1 + topic.partition_indexes.len())),
                None => has_many_offsets(&group.group_id),
            },
            Request::OffsetDelete(request) => {
                are_many(request.topics.iter().map(|topic| 1 + topic.partitions.len())) || is_large(&request.group_id)
            }
            Request::CopyOffsets(request) => are_many([request.changes.len()]) || has_many_offsets(&request.group),
            Request::DeleteGroup(id) => has_many_offsets(id) || is_large(id),
            Request::DescribeGroup(id) | Request::ConsumerGroupDescribe(id) | Request::ShareGroupDescribe(id) => {
                is_large(id)
            }
            Request::ChangeShareTopics { group, .. }
            | Request::ShareProgress { group, request: ProgressRequest::List } => is_large(group),
            Request::ShareProgress { request: ProgressRequest::Reset { starts, .. }, .. } => are_many([starts.len()]),
            Request::ShareProgress { .. }
            | Request::FindShareGroup { .. }
            | Request::StreamsGroupDescribe(_)
            | Request::ListGroups { .. } => false,
            Request::Discard(_) => !self.failed.is_empty(),
        }
    }

    /// Returns true if a timer may take long.
    pub(super) fn is_long_timer(&self, topics: &dyn Topics, timer: &Timer) -> bool {
        match timer.kind {
            TimerKind::OffsetExpiration | TimerKind::Sweep => self.is_long_sweep(),
            TimerKind::Assignment => false,
            TimerKind::Resolution if are_many([topics.partition_count()]) => true,
            _ => self.groups.get(&timer.group).is_some_and(|slot| slot.group.is_large()),
        }
    }

    fn is_long_sweep(&self) -> bool {
        are_many(self.groups.values().flat_map(|slot| {
            let of_group = match &slot.group {
                Group::Share(group) => group.progress_len(),
                _ => 0,
            };
            std::iter::once(1 + of_group).chain(slot.offset_counts())
        }))
    }
}
