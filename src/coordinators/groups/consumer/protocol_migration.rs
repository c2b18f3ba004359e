//! Changes of a group's type while it has members (`group.consumer.migration.policy`). A classic group is upgraded when
//! the first member of the consumer protocol joins. A consumer group is downgraded when the last of them has left.

use super::super::assignor::Assignment;
use super::super::classic::{CONSUMER_PROTOCOL_TYPE, ClassicGroup};
use super::super::config::{GroupsConfig, MigrationPolicy};
use super::super::coordinator::Context;
use super::super::records::{GroupMetadataValue, MemberMetadata};
use super::super::records_consumer::ClassicMemberMetadata;
use super::embedded_protocol::{Subscription, decode_assignment, encode_assignment, to_assignment};
use super::member::{CurrentAssignment, MemberInfo, sorted_names};
use super::state::ConsumerGroup;
use coreline_formats::error_code::{CommandError, ErrorCode};
use std::sync::Arc;

/// A member of a classic group that is upgraded.
struct Upgraded {
    id: Arc<str>,
    info: MemberInfo,
    epoch: i32,
    /// What the leader has last assigned to it.
    assigned: Assignment,
    /// What it owned at its last join. In a cooperative rebalance, a partition that moves is assigned to nobody until its
    /// owner has joined again without it.
    owned: Assignment,
}

impl ConsumerGroup {
    /// Upgrades a classic group with members. This writes the records and leaves `classic` unchanged. The members keep
    /// their partitions and their generation until they are asked to rejoin.
    pub(crate) fn from_classic(
        cx: &mut Context<'_>,
        id: &Arc<str>,
        classic: &ClassicGroup,
    ) -> Result<Self, CommandError> {
        let refused = |why: &str| {
            let message = format!("Cannot upgrade classic group {id} to consumer group because {why}.");
            CommandError::new(ErrorCode::GroupIdNotFound, message)
        };
        if !matches!(cx.config.consumer_migration_policy, MigrationPolicy::Bidirectional | MigrationPolicy::Upgrade) {
            return Err(refused("online upgrade is disabled"));
        }
        if classic.protocol_type() != Some(CONSUMER_PROTOCOL_TYPE) {
            return Err(refused("the group does not use the consumer embedded protocol"));
        }
        if classic.members().len() > usize::try_from(cx.config.consumer_max_size).unwrap_or(0) {
            return Err(refused("the group size exceeds the consumer group maximum size"));
        }
        let malformed = || refused("the embedded consumer protocol is malformed");
        let mut members = Vec::with_capacity(classic.members().len());
        for member in classic.members() {
            let chosen = classic.protocol().map(|protocol| member.metadata(protocol)).filter(|m| !m.is_empty());
            let metadata = chosen.or_else(|| member.protocols.first().map(|(_, metadata)| metadata.clone()));
            let subscription = Subscription::decode(&metadata.unwrap_or_default()).map_err(|_| malformed())?;
            let (assigned, has_data) = match member.assignment.is_empty() {
                true => (Vec::new(), false),
                false => decode_assignment(&member.assignment).map_err(|_| malformed())?,
            };
            if has_data {
                return Err(refused(
                    "an unsupported custom assignor is in use. Please refer to the documentation or switch to a \
                     default assignor before re-attempting the upgrade",
                ));
            }
            let info = MemberInfo {
                instance: member.instance_id.clone(),
                rack: subscription.rack,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topics: sorted_names(subscription.topics),
                regex: None,
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                assignor: None,
                classic: Some(Arc::new(ClassicMemberMetadata {
                    session_timeout_ms: member.session_timeout_ms,
                    supported_protocols: member.protocols.clone(),
                })),
            };
            // After a downgrade, a member that has not joined again knows only the epoch that it had before.
            let epoch = member.had_epoch.unwrap_or(classic.generation()).max(1);
            let (assigned, owned) =
                (to_assignment(&assigned, cx.topics), to_assignment(&subscription.owned, cx.topics));
            members.push(Upgraded { id: member.id.clone(), info, epoch, assigned, owned });
        }
        classic.tombstone(cx);
        Ok(Self::with_classic_members(cx, id, classic.generation(), members))
    }

    fn with_classic_members(cx: &mut Context<'_>, id: &Arc<str>, generation: i32, members: Vec<Upgraded>) -> Self {
        let mut group = Self::new(id.clone());
        // Epoch 0 stands for a group that has not started.
        let epoch = generation.max(1);
        for member in &members {
            group.put_member(cx, &member.id, member.info.clone());
        }
        // Without the hash of the topics, the heartbeat that upgrades the group begins a new epoch, also if it comes from a
        // static member with an unchanged subscription. The classic leader may not have assigned all partitions: some may
        // be newer than its metadata, or those of a member that has just left.
        group.put_group(cx, epoch, 0);
        for member in &members {
            group.put_target(cx, &member.id, member.assigned.clone());
        }
        group.put_assignment_epoch(cx, epoch);
        let all_assigned = Assignment::from_pairs(members.iter().flat_map(|member| member.assigned.pairs()));
        for Upgraded { id: member, epoch, assigned, owned, .. } in members {
            // It keeps them until its next join, when it is told to revoke those that are not in its target.
            let moving = owned.filter(|topic, partition| !all_assigned.contains(topic, partition));
            // A leader may have assigned a partition twice: the first member gets it.
            let assigned =
                assigned.union(&moving).filter(|topic, partition| group.is_free_for(&member, topic, partition));
            let current = CurrentAssignment { epoch, previous_epoch: epoch, assigned, ..CurrentAssignment::default() };
            group.put_current(cx, &member, current);
            group.start_session(cx, &member);
        }
        group
    }

    /// True if all remaining members use the classic protocol, and the settings allow the downgrade.
    pub(crate) fn should_downgrade(&self, config: &GroupsConfig) -> bool {
        let allowed =
            matches!(config.consumer_migration_policy, MigrationPolicy::Bidirectional | MigrationPolicy::Downgrade);
        allowed
            && self.too_large_at != Some(self.epoch)
            && !self.members.is_empty()
            && self.members.len() <= usize::try_from(config.max_size).unwrap_or(0)
            && self.members.values().all(|m| m.is_classic())
    }

    /// Downgrades the group after the last member of the consumer protocol has left. The members are asked to rejoin,
    /// because that member's partitions are free.
    ///
    /// Until then, each member is assigned what it owns, not its target: another one may still own a part of that. A
    /// coordinator that loads this group takes it for stable, and gives members that rejoin their assignments at once.
    ///
    /// A classic group has all members in one record. Returns `None`, and changes nothing, if that is too large for the
    /// log.
    pub fn downgrade(&mut self, cx: &mut Context<'_>) -> Option<ClassicGroup> {
        let written = cx.effects.records.len();
        self.tombstones(cx);
        let protocol = self.common_protocol();
        let members = self.members.iter().map(|(id, member)| {
            let info = &member.info;
            let classic = info.classic.as_deref();
            let subscription = classic
                .and_then(|c| c.supported_protocols.iter().find(|(name, _)| *name == protocol))
                .map(|(_, metadata)| metadata.clone())
                .unwrap_or_default();
            let version = Subscription::decode(&subscription).map_or(0, |s| s.version);
            let owned = member.current.assigned.union(&member.current.revoking);
            MemberMetadata {
                member_id: id.clone(),
                group_instance_id: info.instance.clone(),
                client_id: info.client_id.clone(),
                client_host: info.client_host.clone(),
                rebalance_timeout_ms: info.rebalance_timeout_ms,
                session_timeout_ms: classic.map_or(0, |c| c.session_timeout_ms),
                subscription,
                assignment: encode_assignment(&owned, version, cx.topics),
            }
        });
        // After a failure of the coordinator, members that know the generation go on without a rebalance. So none may
        // know this one: some may still wait for partitions, and no client is the leader, who looks for new ones.
        let newest = self.members.values().map(|member| member.current.epoch).max().unwrap_or_default();
        let generation = self.epoch.max(newest + 1);
        let record = GroupMetadataValue {
            protocol_type: Arc::from(CONSUMER_PROTOCOL_TYPE),
            generation,
            protocol: Some(protocol.clone()),
            leader: self.members.keys().next().cloned(),
            current_state_timestamp_ms: cx.now.wall_ms,
            members: members.collect(),
        };
        let mut group = ClassicGroup::from_record(self.id.clone(), record);
        group.write(cx);
        if cx.remove_if_too_large(&self.id, written) {
            self.too_large_at = Some(self.epoch);
            return None;
        }
        group.start_after_downgrade(cx, |member| self.members[member].current.epoch);
        Some(group)
    }

    /// The first protocol of the first member that all others support. There always is one: members without a common
    /// protocol were refused.
    fn common_protocol(&self) -> Arc<str> {
        let mut all = self.members.values().filter_map(|m| m.info.classic.as_ref()).map(|c| &c.supported_protocols);
        let Some(first) = all.next() else { return Arc::default() };
        let others: Vec<_> = all.collect();
        let is_common =
            |name: &Arc<str>| others.iter().all(|protocols| protocols.iter().any(|(other, _)| other == name));
        first.iter().map(|(name, _)| name).find(|name| is_common(name)).cloned().unwrap_or_default()
    }
}
