//! Decides whether a set of in-sync replicas is enough: by `min.insync.replicas` and `min.insync.racks`. Leaders and the
//! controller ask the same [`InSyncRule`] before they accept a write with `acks=all`, move the high watermark, forget
//! eligible replicas, or evict a replica early.
//!
//! With brokers 1 and 2 in rack a, broker 3 in rack b, and `min.insync.replicas=2`:
//!
//! ```text
//! min.insync.racks   ISR   enough   may a stall leave this ISR?
//! 1                  1 3   yes      yes
//! 1                  1 2   yes      only with coreline.stall.keep.racks=false
//! 2                  1 3   yes      yes
//! 2                  1 2   no       no
//! ```
//!
//! `min.insync.replicas` is capped at the replication factor, as in Kafka. `min.insync.racks` is never capped at the racks
//! that a partition has: the promise would end without notice when a broker returns in another rack. A broker without a
//! rack is in none.

use super::default_replicas;
use super::elections::ElectionSettings;
use super::image::{ClusterImage, PartitionImage};
use super::rack_settings::rack_of;
use coreline_formats::ids::BrokerId;
use std::fmt;

/// The fewest in-sync replicas after an early eviction, whatever `min.insync.replicas` says: the leader may fail next.
pub(crate) const AFTER_EVICTION_MIN: usize = 2;

/// Why a set of in-sync replicas is not enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// They are fewer than `min.insync.replicas`.
    Replicas {
        /// The effective setting.
        needed: usize,
        /// Their number.
        in_sync: usize,
    },
    /// They are in fewer racks than `min.insync.racks`.
    Racks {
        /// The effective setting.
        needed: usize,
        /// The number of their racks.
        in_sync: usize,
    },
    /// The controller keeps other replicas eligible, for example because its file has higher minimums than the leader's.
    Eligible,
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replicas { needed, in_sync } => write!(f, "min.insync.replicas={needed}, in sync: {in_sync}"),
            Self::Racks { needed, in_sync } => write!(f, "min.insync.racks={needed}, racks in sync: {in_sync}"),
            Self::Eligible => f.write_str("the controller requires more in-sync replicas"),
        }
    }
}

/// Which sets of one partition's replicas are enough. It is valid until the partition's replicas, a setting or the
/// registration of a broker changes. The sets that it is asked about include the leader, and name no broker twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSyncRule {
    min_replicas: usize,
    min_racks: usize,
    keeps_racks: bool,
    /// Each replica that has a rack, with the first replica in that rack. Empty where racks decide nothing.
    racks: Box<[(BrokerId, BrokerId)]>,
}

impl InSyncRule {
    /// Returns the rule of a partition whose topic has these settings.
    pub fn new<'a>(
        settings: ElectionSettings,
        partition: &PartitionImage,
        rack_of: impl Fn(BrokerId) -> Option<&'a str>,
    ) -> Self {
        let (min_racks, keeps_racks) = (settings.racks.effective(), settings.racks.keeps);
        let replicas: &[BrokerId] = if min_racks > 1 || keeps_racks { &partition.replicas } else { &[] };
        let with_rack = |id: &BrokerId| {
            let rack = rack_of(*id)?;
            Some((*id, *replicas.iter().find(|first| rack_of(**first) == Some(rack))?))
        };
        let racks = replicas.iter().filter_map(with_rack).collect();
        let wanted = if settings.min_follows_factor {
            default_replicas::min_in_sync(partition.factor())
        } else {
            settings.min_in_sync
        };
        Self { min_replicas: partition.min_in_sync(wanted), min_racks, keeps_racks, racks }
    }

    /// Returns the number of racks that these replicas are in.
    fn racks_of(&self, ids: &[BrokerId]) -> usize {
        let has = |rack: BrokerId| self.racks.iter().any(|(id, of)| *of == rack && ids.contains(id));
        self.racks.iter().filter(|(id, rack)| id == rack && has(*rack)).count()
    }

    /// Returns why these in-sync replicas are not enough, or `None` if they are.
    pub fn shortfall(&self, isr: &[BrokerId]) -> Option<Shortfall> {
        if isr.len() < self.min_replicas {
            return Some(Shortfall::Replicas { needed: self.min_replicas, in_sync: isr.len() });
        }
        let in_sync = (self.min_racks > 1).then(|| self.racks_of(isr))?;
        (in_sync < self.min_racks).then_some(Shortfall::Racks { needed: self.min_racks, in_sync })
    }

    /// Returns true if a record that these replicas have may be committed.
    pub fn is_enough(&self, isr: &[BrokerId]) -> bool {
        self.shortfall(isr).is_none()
    }

    /// Returns why the leader refuses writes with `acks=all`, or `None` if it accepts them. While there are eligible replicas,
    /// the high watermark stands still, and no producer would get a response.
    pub fn refusal(&self, partition: &PartitionImage) -> Option<Shortfall> {
        self.shortfall(&partition.isr).or((!partition.eligible.is_empty()).then_some(Shortfall::Eligible))
    }

    /// Returns true if these replicas are enough, but would not be without one of them.
    pub fn is_at_minimum(&self, isr: &[BrokerId]) -> bool {
        let is_needed = |gone: &BrokerId| {
            let left: Vec<BrokerId> = isr.iter().copied().filter(|id| id != gone).collect();
            !self.is_enough(&left)
        };
        self.is_enough(isr) && (isr.len() == self.min_replicas || self.min_racks > 1 && isr.iter().any(is_needed))
    }

    /// Returns true if these replicas are enough, and one of them can still lead if the leader fails.
    pub fn is_enough_after_eviction(&self, isr: &[BrokerId]) -> bool {
        isr.len() >= AFTER_EVICTION_MIN && self.is_enough(isr)
    }

    /// Returns true if the ISR may be `after` instead of `before` although `replica.lag.time.max.ms` has not passed, because
    /// the others are stalled or their disks are full. Whichever of `after` leads, one in another rack stays if there was one.
    pub fn may_evict(&self, before: &[BrokerId], after: &[BrokerId]) -> bool {
        let leaves_one_rack = self.keeps_racks && self.racks_of(after) < 2 && self.racks_of(before) >= 2;
        self.is_enough_after_eviction(after) && !leaves_one_rack
    }

    /// Returns true if records that are on the replicas `before` would be in fewer racks on the replicas `after`, and in fewer
    /// than `min.insync.racks`.
    pub(crate) fn loses_racks(&self, before: &[BrokerId], after: &[BrokerId]) -> bool {
        self.min_racks > 1 && self.racks_of(after) < self.racks_of(before).min(self.min_racks)
    }
}

impl ElectionSettings {
    /// Returns the rule of a partition whose topic has these settings.
    pub fn rule(self, image: &ClusterImage, partition: &PartitionImage) -> InSyncRule {
        InSyncRule::new(self, partition, |id| rack_of(image, id))
    }

    /// Returns the rule for questions that are not about evictions. It looks up no rack while `min.insync.racks` is 1.
    pub fn rule_for_writes(mut self, image: &ClusterImage, partition: &PartitionImage) -> InSyncRule {
        self.racks.keeps = false;
        self.rule(image, partition)
    }

    /// Returns the [refusal](InSyncRule::refusal) of a partition whose topic has these settings.
    pub fn refusal(self, image: &ClusterImage, partition: &PartitionImage) -> Option<Shortfall> {
        self.rule_for_writes(image, partition).refusal(partition)
    }
}

impl PartitionImage {
    /// Returns the effective `min.insync.replicas`: `wanted`, or all replicas if there are fewer. Replicas that are being
    /// added do not count: otherwise nobody could write until the first of them has all records.
    pub fn min_in_sync(&self, wanted: usize) -> usize {
        wanted.min(self.factor()).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::RackSettings;

    fn ids(digits: &str) -> Vec<BrokerId> {
        digits.bytes().map(|digit| BrokerId(i32::from(digit - b'0'))).collect()
    }

    /// Returns the rule for brokers 1, 2, … in these racks, where `-` is none.
    fn rule(racks: &str, min_in_sync: usize, settings: RackSettings) -> InSyncRule {
        let partition = PartitionImage { replicas: ids(&"12345"[..racks.len()]).into(), ..PartitionImage::default() };
        let rack_of = |id: BrokerId| Some(&racks[id.0 as usize - 1..id.0 as usize]).filter(|rack| *rack != "-");
        InSyncRule::new(
            ElectionSettings { min_in_sync, racks: settings, ..ElectionSettings::default() },
            &partition,
            rack_of,
        )
    }

    fn in_racks(min: usize) -> RackSettings {
        RackSettings { min, ..RackSettings::default() }
    }

    #[test]
    fn an_isr_is_enough_with_its_replicas_and_its_racks() {
        let one_rack = "min.insync.racks=2, racks in sync: 1";
        let cases = [
            ("aab", 2, 1, "12", "at the minimum"),
            ("aab", 2, 1, "123", "enough"),
            ("aab", 4, 1, "123", "at the minimum"),
            ("---", 1, 1, "12", "enough"),
            ("aab", 2, 2, "12", one_rack),
            ("aab", 2, 2, "123", "at the minimum"),
            ("aab", 3, 2, "13", "min.insync.replicas=3, in sync: 2"),
            ("aabb", 2, 2, "34", one_rack),
            ("aabb", 2, 2, "24", "at the minimum"),
            ("aabb", 2, 2, "1234", "enough"),
            ("abc", 1, 3, "13", "min.insync.racks=3, racks in sync: 2"),
            ("a-b", 1, 2, "12", one_rack),
            ("--", 1, 2, "12", "min.insync.racks=2, racks in sync: 0"),
            ("a", 2, 2, "1", one_rack),
        ];
        for (racks, min_in_sync, min_racks, isr, expected) in cases {
            let (rule, isr) = (rule(racks, min_in_sync, in_racks(min_racks)), ids(isr));
            let enough = if rule.is_at_minimum(&isr) { "at the minimum" } else { "enough" };
            let found = rule.shortfall(&isr).map_or(enough.to_owned(), |shortfall| shortfall.to_string());
            assert_eq!(found, expected, "{isr:?} of {racks} with {min_in_sync} replicas in {min_racks} racks");
        }
        assert!(rule("aab", 2, RackSettings { cap: Some(1), ..in_racks(2) }).is_enough(&ids("12")));
        assert!(rule("aab", 2, RackSettings { cap: Some(3), ..in_racks(2) }).is_enough(&ids("13")));
    }

    #[test]
    fn an_eviction_leaves_a_replica_in_a_second_rack() {
        // The last two columns are the results with `coreline.stall.keep.racks` on and off.
        let cases = [
            ("aab", 1, "123", "12", [false, true]),
            ("aab", 1, "123", "23", [true, true]),
            ("aab", 2, "123", "12", [false, false]),
            ("aaab", 1, "123", "12", [true, true]),
            ("aabb", 1, "1234", "123", [true, true]),
            ("aabb", 1, "123", "12", [false, true]),
            ("abc", 1, "123", "12", [true, true]),
            ("abc", 3, "123", "12", [false, false]),
            ("a-b", 1, "123", "12", [false, true]),
            ("aa-", 1, "123", "12", [true, true]),
            ("---", 1, "123", "12", [true, true]),
            ("---", 1, "12", "1", [false, false]),
        ];
        for (racks, min, before, after, expected) in cases {
            let may_evict =
                |keeps| rule(racks, 1, RackSettings { keeps, ..in_racks(min) }).may_evict(&ids(before), &ids(after));
            assert_eq!([true, false].map(may_evict), expected, "from {before} to {after} in {racks}, at least {min}");
        }
    }

    #[test]
    fn only_racks_that_were_promised_and_are_there_can_be_lost() {
        for (min, before, after, expected) in
            [(1, "123", "12", false), (2, "123", "12", true), (2, "134", "13", false), (2, "12", "1", false)]
        {
            assert_eq!(rule("aabc", 1, in_racks(min)).loses_racks(&ids(before), &ids(after)), expected, "{before}");
        }
    }

    #[test]
    fn writes_are_refused_while_other_replicas_are_eligible() {
        let partition = |eligible| PartitionImage { isr: ids("12").into(), eligible, ..PartitionImage::default() };
        let rule = rule("aab", 1, in_racks(1));
        assert_eq!(rule.refusal(&partition(ids("").into())), None);
        assert_eq!(rule.refusal(&partition(ids("3").into())), Some(Shortfall::Eligible));
    }
}
