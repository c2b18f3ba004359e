//! The target assignment of a consumer group: when a new one is needed, and which assignor computes it.

use super::super::assignor::{self, Assignment, Assignor};
use super::super::config::GroupsConfig;
use super::super::coordinator::{Context, Now, Topics};
use super::state::ConsumerGroup;
use std::sync::Arc;

impl ConsumerGroup {
    /// Starts a new group epoch if `bump` is set, or if the metadata of a subscribed topic changed.
    pub(super) fn refresh(&mut self, cx: &mut Context<'_>, bump: bool) {
        let bump = self.refresh_regexes(cx) || bump;
        let topics_epoch = cx.topics.epoch();
        if bump || self.topics_compared != Some(topics_epoch) {
            let hash = self.compute_hash(cx.topics);
            if bump || hash != self.metadata_hash {
                self.put_group(cx, self.epoch + 1, hash);
            }
            self.topics_compared = Some(topics_epoch);
            self.remove_partition_metadata(cx);
        }
    }

    /// True if a heartbeat of the member that changes no subscription only renews its session.
    pub(in crate::groups) fn is_at_rest(&self, now: Now, config: &GroupsConfig, topics: &dyn Topics, id: &str) -> bool {
        self.topics_compared == Some(topics.epoch())
            && self.epoch == self.assignment_epoch
            && self.members.get(id).is_some_and(|member| member.is_reconciled_to(self.epoch))
            && !self.is_refresh_due(now, config, topics)
    }

    /// Computes the target assignment of the current epoch, and writes what changed.
    pub(super) fn make_target(&mut self, cx: &mut Context<'_>) {
        let (topics, subscriptions) = self.resolve_subscriptions(cx.topics);
        let members: Vec<assignor::Member<'_>> = self
            .members
            .iter()
            .zip(&subscriptions)
            .map(|((id, member), topics)| assignor::Member {
                id,
                instance: member.info.instance.as_deref(),
                rack: member.info.rack.as_deref(),
                topics,
                target: &member.target,
            })
            .collect();
        let targets = self.assignor(cx.config).assign(&members, &topics);
        let changed: Vec<(Arc<str>, Assignment)> = self
            .members
            .iter()
            .zip(targets)
            .filter(|((_, member), target)| member.target != *target)
            .map(|((id, _), target)| (id.clone(), target))
            .collect();
        for (id, target) in changed {
            // The targets of a large group need several batches. If a crash keeps only some of them, all are made again:
            // the assignment epoch, which comes last, is still behind the group's.
            cx.effects.divide();
            self.put_target(cx, &id, target);
        }
        self.put_assignment_epoch(cx, self.epoch);
        cx.rebalanced(&self.id, self.epoch, self.members.len(), None);
    }

    /// The assignor that most members ask for. Ties, and groups whose members ask for none, get the first one of the
    /// broker's setting.
    pub(super) fn assignor(&self, config: &GroupsConfig) -> Assignor {
        let votes = |name: &str| self.members.values().filter(|m| m.info.assignor.as_deref() == Some(name)).count();
        // `max_by_key` returns the last maximum, so the names are reversed.
        let names = config.consumer_assignors.iter().rev();
        let known = names.filter_map(|name| Some((votes(name), Assignor::from_name(name)?)));
        known.max_by_key(|(votes, _)| *votes).map_or(Assignor::Uniform, |(_, assignor)| assignor)
    }
}
