//! Who leads a partition, and who may: the rules of Kafka 4.2 with eligible leader replicas (KIP-966), for one
//! partition at a time.
//!
//! An in-sync replica whose broker is gone leaves the ISR as long as another replica can lead. If those that are left
//! are not [enough](super::InSyncRule), it becomes an eligible replica. The high watermark stands still while there is one,
//! so it keeps all that was acknowledged with `acks=all`. The next leader comes from the ISR, then from the eligible
//! replicas, both in the [order in which they lead](super::leader_racks); then from all others, if somebody accepts that
//! records are lost.
//!
//! While nobody can lead, everything stays as it is: nobody writes, so nobody falls behind. With three replicas and
//! `min.insync.replicas=2`, where a leader in brackets is gone:
//!
//! ```text
//! event                         leader   ISR     eligible
//!                               1        1 2 3
//! 1 fails                       2        2 3
//! 2 fails                       3        3       2
//! 3 fails                       (3)      3       2
//! 2 comes back                  2        2       3
//! 1 comes back and catches up   2        2 1
//! ```
//!
//! After a power loss of all nodes, the metadata still say that every broker serves. So whoever comes back leaves the ISR
//! to the others, but stays eligible until the controller has heard of one of them, also if enough are in sync. With two
//! replicas and `min.insync.replicas=1`:
//!
//! ```text
//! event                         leader   ISR     eligible
//! 2 comes back                  1        1       2
//! 1 does not: its session ends  2        2
//! ```
//!
//! Both examples leave out a step. Where several replicas may lead and none that is in sync can, the partition has
//! [`NO_LEADER`] until the controller has [compared their logs](super::longest_log_and_unclean_elections). It also has none while only
//! incomplete replicas run, if there are several or the topic allows unclean elections, so that such an election loses least.

pub(crate) use super::leaders_to_replace::successor_with_room;
pub use super::leaders_to_replace::{displaced, led_in_maintenance, without_room};

use super::broker_list::BrokerList;
use super::default_replicas::follows_factor;
use super::image::{ClusterImage, PartitionImage, TopicImage};
use super::leader_racks::LeaderRacks;
use super::rack_settings::RackSettings;
use super::records::MetadataRecord;
use crate::stalls::Standing;
use coreline_config::racks::{MIN_RACKS, MIN_RACKS_CAP};
use coreline_config::{BrokerConfig, keys};
use coreline_formats::ids::{BrokerId, LeaderEpoch};
use coreline_formats::protocol::topic_name::STATE_TOPIC;

/// The leader of a partition without any replica that may lead, or whose candidates have yet to be compared.
pub const NO_LEADER: BrokerId = BrokerId(-1);

const MIN_IN_SYNC: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";

/// Settings about leaders: those of a topic, or the controller's own, which hold where the metadata have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionSettings {
    /// `min.insync.replicas`.
    pub min_in_sync: usize,
    /// Nothing sets `min.insync.replicas`, so the [default for the replication factor](super::default_replicas) applies.
    pub min_follows_factor: bool,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
    /// The settings about racks.
    pub racks: RackSettings,
}

impl Default for ElectionSettings {
    fn default() -> Self {
        Self { min_in_sync: 1, min_follows_factor: false, unclean: false, racks: RackSettings::default() }
    }
}

impl ElectionSettings {
    /// Returns the settings in a node's file.
    pub fn of_node(config: &BrokerConfig) -> Self {
        Self {
            min_in_sync: usize::try_from(config.get(keys::MIN_INSYNC_REPLICAS)).unwrap_or(1),
            min_follows_factor: config.explicit(MIN_IN_SYNC).is_none(),
            unclean: config.get(keys::UNCLEAN_LEADER_ELECTION_ENABLE),
            racks: RackSettings::of_node(config),
        }
    }

    /// Returns the settings of a topic: its own, then those of the whole cluster, then these. Those of a single broker
    /// do not count: another one may lead next.
    #[must_use]
    pub fn of_topic(self, image: &ClusterImage, topic: &TopicImage) -> Self {
        let cluster = image.broker_configs.get(&None);
        // Values were checked when they were set.
        let value = |key: &str| topic.configs.get(key).or_else(|| cluster?.get(key)).map(|text| text.trim());
        // An outdated transaction log would leave transactions open for ever, also in topics that allow no loss.
        let may_lose = &*topic.name != STATE_TOPIC || topic.configs.contains_key(UNCLEAN);
        Self {
            min_in_sync: value(MIN_IN_SYNC).and_then(|text| text.parse().ok()).unwrap_or(self.min_in_sync),
            min_follows_factor: self.min_follows_factor && follows_factor(topic.id) && value(MIN_IN_SYNC).is_none(),
            unclean: may_lose && value(UNCLEAN).map_or(self.unclean, |text| text.eq_ignore_ascii_case("true")),
            racks: self.racks.of_topic(image, &topic.configs),
        }
    }

    /// Returns the settings of a topic as a `leader` applies them, which may have a `min.insync.replicas` of its own.
    #[must_use]
    pub fn of_topic_on(self, leader: BrokerId, image: &ClusterImage, topic: &TopicImage) -> Self {
        let settings = self.of_topic(image, topic);
        let own = topic.configs.get(MIN_IN_SYNC).or_else(|| image.broker_configs.get(&Some(leader))?.get(MIN_IN_SYNC));
        let own = own.and_then(|text| text.trim().parse().ok());
        own.map_or(settings, |min_in_sync| Self { min_in_sync, min_follows_factor: false, ..settings })
    }

    /// Returns true if a record changes a setting that decides which replicas may lead.
    pub(crate) fn is_changed_by(record: &MetadataRecord) -> bool {
        let keys = [MIN_IN_SYNC, MIN_RACKS, MIN_RACKS_CAP, UNCLEAN];
        matches!(record, MetadataRecord::ConfigChanged { name, .. } if keys.contains(&name.as_str()))
    }
}

/// What the leaders of a topic's partitions follow from.
#[derive(Clone, Copy)]
pub(crate) struct ElectionRules<'a> {
    /// The brokers' registrations.
    pub image: &'a ClusterImage,
    /// Returns true if a broker can lead: clients are sent to it.
    pub is_active: &'a dyn Fn(BrokerId) -> bool,
    /// A broker whose disk has no records any more.
    pub emptied: Option<BrokerId>,
    /// Returns true if the controller has not heard of a broker since an outage, although the image may say that it serves.
    pub may_have_ended: &'a dyn Fn(BrokerId) -> bool,
    /// Returns whether a broker is slow or stalled. It may be in sync all the same, if the partition needs it.
    pub standing_of: &'a dyn Fn(BrokerId) -> Standing,
    /// The settings of the topic.
    pub settings: ElectionSettings,
    /// The topic's `coreline.leader.racks`.
    pub leader_racks: LeaderRacks<'a>,
    /// Who leads in the place of the current leader, if it is in sync or the election is unclean.
    pub preferred: Option<BrokerId>,
    /// Whether an eligible replica leads only after a comparison of logs.
    pub compares_logs: bool,
}

impl std::fmt::Debug for ElectionRules<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ElectionRules").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl ElectionRules<'_> {
    fn can_lead(&self, id: BrokerId) -> bool {
        (self.is_active)(id)
    }

    /// Returns true if none of these candidates may lead before their logs are compared, unless it is in sync.
    fn must_compare(&self, candidates: &[BrokerId]) -> bool {
        self.compares_logs && candidates.len() > 1
    }

    /// Returns true if an unclean election must compare logs, because several replicas run and none of them has all records.
    pub(super) fn must_compare_incomplete(&self, partition: &PartitionImage) -> bool {
        let running: BrokerList = partition.replicas.iter().copied().filter(|id| self.can_lead(*id)).collect();
        let is_complete = |id: &BrokerId| partition.is_candidate(*id) && Some(*id) != self.emptied;
        !running.iter().any(is_complete) && self.must_compare(&running)
    }

    /// Returns the in-sync replicas of a partition after a broker has `restarted`. That broker is only eligible then, even if
    /// the ISR becomes empty: its disk may have come back with less than it had.
    pub(crate) fn isr_after(&self, partition: &PartitionImage, restarted: Option<BrokerId>) -> BrokerList {
        let mut isr = partition.isr.clone();
        if let Some(restarted) = restarted.filter(|id| isr.contains(id))
            && self.must_compare(&isr.iter().chain(&partition.eligible).copied().collect::<BrokerList>())
        {
            isr.retain(|id| *id != restarted);
        }
        isr
    }

    /// Returns true if the partition is nearly certain to stay as it is. Cheap: a change of one broker looks at all
    /// partitions.
    pub(crate) fn is_settled(&self, partition: &PartitionImage) -> bool {
        let is_emptied = |id: &BrokerId| Some(*id) == self.emptied;
        let PartitionImage { leader, isr, eligible, .. } = partition;
        isr.contains(leader)
            && isr.iter().all(|id| self.can_lead(*id) && !is_emptied(id))
            && (eligible.is_empty() || !self.has_enough(partition) && !eligible.iter().any(is_emptied))
    }

    fn has_enough(&self, partition: &PartitionImage) -> bool {
        self.settings.rule_for_writes(self.image, partition).is_enough(&partition.isr)
    }

    /// Returns what becomes of the partition `before`, or `None` if it stays as it is. `isr` are its in-sync replicas, or
    /// those that its leader asks for.
    pub(crate) fn settle(&self, before: &PartitionImage, isr: &[BrokerId]) -> Option<PartitionImage> {
        let has_records = |id: &BrokerId| Some(*id) != self.emptied;
        let mut after = PartitionImage { isr: isr.iter().copied().filter(has_records).collect(), ..before.clone() };
        let has_all = |id: &BrokerId| isr.contains(id) || before.isr.contains(id) || before.eligible.contains(id);
        // The replicas with all that was acknowledged, in the order in which they lead.
        let safe = before.replicas.iter().copied().filter(|id| has_records(id) && has_all(id));
        let safe: Vec<BrokerId> = safe.collect();
        let is_clean = self.elect(&mut after, &safe);
        // While nobody leads, nothing is acknowledged: whoever has everything may still lead, also after the minimum was
        // lowered.
        let may_acknowledge = self.can_lead(after.leader)
            && self.has_enough(&after)
            && after.isr.iter().any(|id| !(self.may_have_ended)(*id));
        after.eligible = if is_clean && !may_acknowledge {
            safe.into_iter().filter(|id| !after.isr.contains(id)).collect()
        } else {
            BrokerList::default()
        };
        if after == *before {
            return None;
        }
        after.partition_epoch = before.partition_epoch.wrapping_add(1);
        if after.leader != before.leader {
            let next = LeaderEpoch(before.leader_epoch.0.saturating_add(1));
            let leader = self.image.brokers.get(&after.leader);
            after.leader_epoch = leader.map_or(next, |leader| next.max(leader.leader_epoch()));
        }
        Some(after)
    }

    /// Chooses the leader, and the in-sync replicas that go with it. `safe` are the replicas with all acknowledged
    /// records. Returns false if the new leader is none of them.
    fn elect(&self, partition: &mut PartitionImage, safe: &[BrokerId]) -> bool {
        let (old, order) = (partition.leader, self.leader_racks.in_order(self.image, partition));
        let in_sync: BrokerList = partition.isr.iter().copied().filter(|id| self.can_lead(*id)).collect();
        if !in_sync.is_empty() {
            let is_in_sync = |id: &BrokerId| in_sync.contains(id);
            let preferred = self.preferred.filter(is_in_sync);
            let stays = Some(old).filter(is_in_sync);
            let objections = |id: &BrokerId| {
                ((self.standing_of)(*id) >= Standing::Slow, self.image.balancing.is_in_maintenance(*id))
            };
            let next = order.iter().copied().filter(is_in_sync).min_by_key(objections);
            partition.leader = preferred.or(stays).or(next).unwrap_or(NO_LEADER);
            partition.isr = in_sync;
            return true;
        }
        let must_compare = self.must_compare(safe);
        if let Some(leader) = order.iter().copied().find(|id| safe.contains(id) && self.can_lead(*id)) {
            if must_compare {
                partition.leader = NO_LEADER;
                return true;
            }
            (partition.leader, partition.isr) = (leader, [leader].into());
            return true;
        }
        let present = order.iter().copied().filter(|id| self.can_lead(*id));
        // Also a single replica reports its log first: it may be empty, or a better one may be about to start.
        let is_automatic =
            self.settings.unclean && order.len() > 1 && self.compares_logs && present.clone().next().is_some();
        let awaits_comparison = self.preferred.is_none() && (is_automatic || self.must_compare_incomplete(partition));
        // One that a reassignment adds comes last: it may have next to nothing yet.
        let any = present.min_by_key(|id| (Some(*id) != self.preferred, partition.adding.contains(id)));
        if let Some(leader) = any.filter(|_| self.settings.unclean && !awaits_comparison) {
            (partition.leader, partition.isr) = (leader, [leader].into());
            return false;
        }
        if partition.isr.is_empty() && !must_compare {
            // One with all records may come back.
            partition.isr = safe.first().copied().into_iter().collect();
        }
        if awaits_comparison {
            partition.leader = NO_LEADER;
        } else if !partition.isr.contains(&old) {
            partition.leader = partition.isr.first().copied().unwrap_or(NO_LEADER);
        }
        true
    }
}
