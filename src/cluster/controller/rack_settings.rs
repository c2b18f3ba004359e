//! What a topic's settings say about racks, and whether the placement of a partition's replicas allows that.

use super::image::{ClusterImage, PartitionImage};
use coreline_config::racks::{KEEP_RACKS, MIN_RACKS, MIN_RACKS_CAP};
use coreline_config::{BrokerConfig, keys};
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use std::collections::{BTreeMap, BTreeSet};

/// The settings about racks: those of a topic, or a node's own, which hold where the metadata have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RackSettings {
    /// `min.insync.racks` as it is configured. Replicas are placed for it also while it is capped.
    pub min: usize,
    /// `coreline.min.insync.racks.cap`.
    pub cap: Option<usize>,
    /// `coreline.stall.keep.racks`.
    pub keeps: bool,
}

impl Default for RackSettings {
    fn default() -> Self {
        Self { min: 1, cap: None, keeps: true }
    }
}

/// Returns the rack of a broker; `None` if it has none, or is not registered.
pub(super) fn rack_of(image: &ClusterImage, id: BrokerId) -> Option<&str> {
    image.brokers.get(&id)?.rack.as_deref().filter(|rack| !rack.is_empty())
}

/// Returns the number of racks that these brokers are in.
fn count_racks<'a>(ids: impl Iterator<Item = BrokerId>, rack_of: impl Fn(BrokerId) -> Option<&'a str>) -> usize {
    ids.filter_map(rack_of).gather::<BTreeSet<&str>>().len()
}

impl RackSettings {
    /// Returns the settings in a node's file.
    pub fn of_node(config: &BrokerConfig) -> Self {
        let min = usize::try_from(config.get(keys::MIN_INSYNC_RACKS)).unwrap_or(1);
        Self { min, cap: None, keeps: config.get(keys::STALL_KEEP_RACKS) }
    }

    /// Returns the settings of a topic that has these of its `own`: they come first, then those of the whole cluster, then
    /// these.
    #[must_use]
    pub fn of_topic(self, image: &ClusterImage, own: &BTreeMap<String, String>) -> Self {
        let cluster = image.broker_configs.get(&None);
        // Values were checked when they were set.
        let value = |key: &str| own.get(key).or_else(|| cluster?.get(key)).map(|text| text.trim());
        Self {
            min: value(MIN_RACKS).and_then(|text| text.parse().ok()).unwrap_or(self.min),
            cap: Self::cap_of(image),
            keeps: value(KEEP_RACKS).map_or(self.keeps, |text| text.eq_ignore_ascii_case("true")),
        }
    }

    /// Returns the cluster's `coreline.min.insync.racks.cap`.
    pub fn cap_of(image: &ClusterImage) -> Option<usize> {
        image.broker_configs.get(&None)?.get(MIN_RACKS_CAP)?.trim().parse().ok()
    }

    /// Returns the number of racks that must be in sync now.
    pub fn effective(self) -> usize {
        self.cap.map_or(self.min, |cap| cap.min(self.min))
    }

    /// Checks that these replicas are in as many racks as `min.insync.racks` is configured to.
    ///
    /// # Errors
    /// They are in fewer. The message names the brokers and their racks.
    pub(crate) fn check_placement(self, image: &ClusterImage, replicas: &[BrokerId]) -> Result<(), Error> {
        self.check_placement_by(replicas, |id| rack_of(image, id))
    }

    /// Checks that new replicas are in as many racks as `min.insync.racks` requires, or in no fewer than the present ones.
    ///
    /// # Errors
    /// As [`Self::check_placement`].
    pub fn check_move(
        self,
        image: &ClusterImage,
        partition: &PartitionImage,
        target: &[BrokerId],
    ) -> Result<(), Error> {
        let rack_of = |id| rack_of(image, id);
        let is_no_worse = || count_racks(target.iter().copied(), rack_of) >= count_racks(partition.target(), rack_of);
        self.check_placement(image, target).or_else(|why| if is_no_worse() { Ok(()) } else { Err(why) })
    }

    /// As [`Self::check_placement`], for brokers that are not registered yet.
    ///
    /// # Errors
    /// As [`Self::check_placement`].
    pub fn check_placement_by<'a>(
        self,
        replicas: &[BrokerId],
        rack_of: impl Fn(BrokerId) -> Option<&'a str>,
    ) -> Result<(), Error> {
        let rack_of = |id| rack_of(id).filter(|rack| !rack.is_empty());
        let racks = || count_racks(replicas.iter().copied(), rack_of);
        if self.min <= 1 || racks() >= self.min {
            return Ok(());
        }
        let describe = |id: &BrokerId| match rack_of(*id) {
            Some(rack) => format!("broker {id} in rack {rack}"),
            None => format!("broker {id} without broker.rack"),
        };
        let replicas: Vec<String> = replicas.iter().map(describe).collect();
        Err(failure!(
            "{MIN_RACKS} is {}, but the replicas are in {} rack(s): {}",
            self.min,
            racks(),
            replicas.join(", ")
        ))
    }
}
