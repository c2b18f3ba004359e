//! UpdateFeatures: checks new feature levels in the order of Kafka's controller, and refuses with its messages.

use super::commands::CommandError;
use super::features::{
    FORMAT_VERSION, Feature, FeatureLevels, KRAFT_VERSION, METADATA_VERSION, METADATA_VERSIONS, REPLICATION_VERSION,
    SupportedLevels,
};
use super::image::ClusterImage;
use super::records::MetadataRecord;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A new level of a feature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureUpdate {
    /// The feature.
    pub name: String,
    /// The new level.
    pub level: i16,
    /// What the client allows.
    pub upgrade: UpgradeType,
}

/// What a client allows for an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeType {
    /// Only a higher level.
    Upgrade,
    /// Only a lower level, without a loss of metadata.
    SafeDowngrade,
    /// Only a lower level, even if metadata is lost.
    UnsafeDowngrade,
    /// A number that Kafka does not define.
    Unknown,
}

impl UpgradeType {
    /// Returns the type with this number in a request.
    pub const fn from_code(code: i8) -> Self {
        match code {
            1 => Self::Upgrade,
            2 => Self::SafeDowngrade,
            3 => Self::UnsafeDowngrade,
            _ => Self::Unknown,
        }
    }
}

/// Checks updates, all or nothing. Returns the records of those that change a level. `controller` is this node: the
/// messages name it.
///
/// # Errors
/// `INVALID_UPDATE_VERSION`.
pub(super) fn update_features(
    image: &ClusterImage,
    controller: BrokerId,
    updates: &[FeatureUpdate],
) -> Result<Vec<MetadataRecord>, CommandError> {
    // As in Kafka, the last of several updates of one feature counts.
    let updates: BTreeMap<&str, &FeatureUpdate> = updates.iter().map(|update| (update.name.as_str(), update)).gather();
    let mut records = Vec::new();
    for (name, update) in updates {
        let current = image.feature_level(name);
        check(image, update, current, controller).map_err(|reason| {
            let all = "The update failed for all features since the following feature had an error:";
            CommandError::new(ErrorCode::InvalidUpdateVersion, format!("{all} {reason}"))
        })?;
        if update.level != current && name != KRAFT_VERSION {
            records.push(MetadataRecord::FeatureLevelChanged { name: name.to_owned(), level: update.level });
        }
    }
    Ok(records)
}

fn check(image: &ClusterImage, update: &FeatureUpdate, current: i16, controller: BrokerId) -> Result<(), Error> {
    let FeatureUpdate { name, level, upgrade } = update;
    let refuse = |reason: &str| Err(failure!("Invalid update version {level} for feature {name}. {reason}"));
    if *upgrade == UpgradeType::Unknown {
        return refuse("The controller does not support the given upgrade type.");
    }
    if *level < 0 {
        return refuse("A feature version cannot be less than 0.");
    }
    // Kafka's tool sends level 1 with every release. On a node that no other node can join, it has no effect.
    if name == KRAFT_VERSION && (*level == current || (*level, *upgrade) == (1, UpgradeType::Upgrade)) {
        return Ok(());
    }
    let feature = Feature::find(name);
    if !feature.map_or(*level == 0, |feature| feature.supports(*level)) {
        return refuse(&match feature.filter(|feature| feature.max > 0) {
            Some(feature) => {
                format!("Local controller {controller} only supports versions {}", feature.levels_in_words())
            }
            None => format!("Local controller {controller} does not support this feature."),
        });
    }
    if *level != current
        && let Some(reason) = obstacle(image, (name, *level), Some(controller))
    {
        return refuse(&reason);
    }
    if *level < current && *upgrade == UpgradeType::Upgrade {
        return refuse(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe \
             downgrade.",
        );
    }
    if *level > current && *upgrade != UpgradeType::Upgrade {
        return refuse("Can't downgrade to a newer version.");
    }
    match feature {
        None => refuse(&format!("Feature {name} not found.")),
        Some(_) if name == METADATA_VERSION => check_metadata_downgrade(current, *level, *upgrade),
        Some(_) if name == KRAFT_VERSION => refuse("Can't downgrade the version of this feature."),
        // The metadata log may have records that older versions cannot read.
        Some(_) if [FORMAT_VERSION, REPLICATION_VERSION].contains(&name.as_str()) && *level < current => {
            refuse("Can't downgrade the version of this feature.")
        }
        Some(_) => Ok(()),
    }
}

/// Returns true if no broker has restarted yet, and the cluster has not begun to use the levels of its nodes.
fn is_new(image: &ClusterImage) -> bool {
    image.brokers.values().all(|broker| broker.epoch == 0 && broker.member.is_some())
        && image.removed_brokers().next().is_none()
        && image.features.level(REPLICATION_VERSION) == 0
}

/// Returns true if a new cluster will raise its levels by itself, once all its voters have told theirs.
pub fn awaits_first_levels(image: &ClusterImage) -> bool {
    let has_told = !image.voters.is_empty() && image.voters.keys().all(|id| image.controllers.contains_key(id));
    is_new(image) && image.features == FeatureLevels::default() && !has_told
}

/// Returns the records with which a new cluster begins to use the highest levels that all its nodes support.
/// `image` has the levels that a voter has just told for the first time.
///
/// The levels are not in the first snapshot, because the first voters may run different versions. A cluster that was upgraded
/// keeps its levels, so that it can be downgraded: its brokers have registered before.
pub(super) fn levels_of_new_cluster(image: &ClusterImage) -> Vec<MetadataRecord> {
    if !is_new(image) {
        return Vec::new();
    }
    let is_supported = |wanted: (&str, i16)| obstacle(image, wanted, None).is_none();
    let highest = |name: &str| {
        let max = Feature::find(name).map_or(0, |feature| feature.max);
        (1..=max).rfind(|level| is_supported((name, *level))).unwrap_or(0)
    };
    // Levels that `kafka-storage format` has stored were chosen by the operator.
    let mut newest = FeatureLevels::newest();
    newest.set(FORMAT_VERSION, highest(FORMAT_VERSION));
    let is_open = image.features == FeatureLevels::default() && newest.changed().all(is_supported);
    let mut levels = if is_open { newest } else { FeatureLevels::default() };
    levels.set(REPLICATION_VERSION, highest(REPLICATION_VERSION));
    levels.to_records().collect()
}

/// Names a node whose program does not support a new level, if there is one. A broker that is stopped counts, too: it
/// could not come back. A node that is a cluster of its own has told nothing, and is this one. So is the only voter, if it
/// is the `asking` node.
fn obstacle(image: &ClusterImage, (feature, level): (&str, i16), asking: Option<BrokerId>) -> Option<String> {
    let reason = |node: String, levels: &SupportedLevels| {
        let refused = levels.check(feature, level).err()?;
        Some(match refused.max {
            0 => format!("{node} does not support this feature."),
            _ => format!("{node} only supports versions {}", refused.levels_in_words()),
        })
    };
    let brokers = image.brokers.iter().filter_map(|(id, broker)| Some((id, &broker.member.as_ref()?.levels)));
    let mut brokers = brokers.filter_map(|(id, levels)| reason(format!("Broker {id}"), levels));
    let voters = image.voters.iter().filter(|(_, voter)| image.voters.len() > 1 || Some(voter.node) != asking);
    let mut controllers = voters.filter_map(|(id, voter)| match image.controllers.get(id) {
        Some(levels) => reason(format!("Controller {}", voter.node), levels),
        None => Some(format!("controller {} has not registered, and may not support this feature", voter.node)),
    });
    brokers.next().or_else(|| controllers.next())
}

/// Refuses a lower `metadata.version` if Kafka's records changed in between, as Kafka does.
fn check_metadata_downgrade(current: i16, level: i16, upgrade: UpgradeType) -> Result<(), Error> {
    let lost = METADATA_VERSIONS.iter().any(|v| v.changes_records && (level + 1..=current).contains(&v.level));
    if !lost {
        return Ok(());
    }
    let reason = match upgrade {
        UpgradeType::UnsafeDowngrade => "Unsafe metadata downgrade is not supported in this version.",
        _ => "Refusing to perform the requested downgrade because it might delete metadata information.",
    };
    Err(failure!("Unsupported metadata.version downgrade from {current} to {level}. {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Member;
    use crate::controller::voters::Voter;
    use UpgradeType::{SafeDowngrade, Unknown, UnsafeDowngrade, Upgrade};
    use uuid::Uuid;

    fn update(image: &mut ClusterImage, updates: &[(&str, i16, UpgradeType)]) -> Result<usize, String> {
        let updates: Vec<FeatureUpdate> = updates
            .iter()
            .map(|(name, level, upgrade)| FeatureUpdate { name: (*name).to_owned(), level: *level, upgrade: *upgrade })
            .collect();
        let records = update_features(image, BrokerId(1), &updates).map_err(|error| {
            assert_eq!(error.code, ErrorCode::InvalidUpdateVersion);
            error.message
        })?;
        records.iter().for_each(|record| image.apply(record));
        Ok(records.len())
    }

    /// The messages are those of Kafka 4.2's controller.
    #[test]
    fn refusals_are_those_of_kafka() {
        for (name, level, upgrade, expected) in [
            ("group.version", 0, Unknown, "does not support the given upgrade type."),
            ("group.version", -1, SafeDowngrade, "A feature version cannot be less than 0."),
            ("group.version", 2, Upgrade, "Local controller 1 only supports versions 0-1"),
            ("share.version", 3, Upgrade, "Local controller 1 only supports versions 0-2"),
            ("no.such", 1, Upgrade, "Local controller 1 does not support this feature."),
            ("no.such", 0, SafeDowngrade, "Feature no.such not found."),
            ("metadata.version", 0, SafeDowngrade, "Local controller 1 only supports versions 7-33"),
            ("group.version", 0, Upgrade, "without setting the upgrade type to either safe or unsafe downgrade."),
        ] {
            let mut image = ClusterImage::default();
            let refused = update(&mut image, &[(name, level, upgrade)]).expect_err(expected);
            assert!(refused.contains(expected) && refused.contains("Invalid update version"), "{refused}");
            assert!(refused.starts_with("The update failed for all features since"), "{refused}");
            assert_eq!(image, ClusterImage::default());
        }
        let mut image = ClusterImage::default();
        assert_eq!(update(&mut image, &[("transaction.version", 1, SafeDowngrade)]), Ok(1));
        let newer = update(&mut image, &[("transaction.version", 2, UnsafeDowngrade)]).expect_err("an upgrade");
        assert!(newer.ends_with("Can't downgrade to a newer version."), "{newer}");
    }

    /// Nodes of an older version, whatever they do now, could not read what follows from the new level.
    #[test]
    fn every_node_must_support_a_new_level() {
        let old: SupportedLevels = [("metadata.version".to_owned(), (7, 29))].into_iter().collect();
        let voter = |node: i32| Voter {
            id: node as u64,
            node: BrokerId(node),
            directory: Uuid::nil(),
            host: "h".into(),
            port: 1,
        };
        let broker = |id: i32, levels: &SupportedLevels| {
            let member = Some(Member { levels: levels.clone(), ..Member::default() });
            let (id, host) = (BrokerId(id), "h".to_owned());
            MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 0, member }
        };
        let controller =
            |id, levels: &SupportedLevels| MetadataRecord::ControllerRegistered { id, levels: levels.clone() };
        let new = SupportedLevels::default();
        let mut image = ClusterImage::default();
        image.apply(&MetadataRecord::FeatureLevelChanged { name: "group.version".into(), level: 0 });
        image.apply(&MetadataRecord::VotersChanged { voters: vec![voter(1), voter(2)] });
        let steps = [
            (broker(1, &new), "controller 1 has not registered, and may not support this feature"),
            (controller(1, &new), "controller 2 has not registered, and may not support this feature"),
            (controller(2, &old), "Controller 2 does not support this feature."),
            (broker(3, &old), "Broker 3 does not support this feature."),
        ];
        let raise = [("group.version", 1, Upgrade)];
        for (record, expected) in steps {
            image.apply(&record);
            let refused = update(&mut image, &raise).expect_err(expected);
            assert!(
                refused.ends_with(&format!("Invalid update version 1 for feature group.version. {expected}")),
                "{refused}"
            );
        }
        assert_eq!(update(&mut image, &[("group.version", 0, Upgrade)]), Ok(0), "nothing changes");
        let lower = update(&mut image, &[("metadata.version", 28, SafeDowngrade)]);
        assert_eq!(lower, Ok(1), "old nodes support that");
        image.apply(&controller(2, &new));
        image.apply(&MetadataRecord::BrokerUnregistered { id: BrokerId(3), epoch: 0 });
        assert_eq!(update(&mut image, &raise), Ok(1), "the controller was upgraded, and the broker removed");
    }

    /// `--release-version` of Kafka's tool names all features of a release.
    #[test]
    fn the_level_of_the_quorum_is_not_chosen() {
        let mut image = ClusterImage::default();
        assert_eq!(
            update(&mut image, &[("kraft.version", 1, Upgrade)]),
            Ok(0),
            "accepted without effect where no node can join"
        );
        let voter = Voter { id: 1, node: BrokerId(1), directory: Uuid::nil(), host: "h".into(), port: 1 };
        image.apply(&MetadataRecord::VotersChanged { voters: vec![voter] });
        image.apply(&MetadataRecord::ControllerRegistered { id: 1, levels: SupportedLevels::default() });
        for upgrade in [Upgrade, SafeDowngrade] {
            assert_eq!(update(&mut image, &[("kraft.version", 1, upgrade)]), Ok(0), "{upgrade:?}");
        }
        let refused = update(&mut image, &[("kraft.version", 0, SafeDowngrade)]).expect_err("voters can change");
        assert!(refused.ends_with("Can't downgrade the version of this feature."), "{refused}");
    }

    #[test]
    fn metadata_version_goes_back_to_where_the_records_changed() {
        let mut image = ClusterImage::default();
        for (upgrade, expected) in [
            (
                SafeDowngrade,
                "Refusing to perform the requested downgrade because it might delete metadata information.",
            ),
            (UnsafeDowngrade, "Unsafe metadata downgrade is not supported in this version."),
        ] {
            let refused = update(&mut image, &[("metadata.version", 22, upgrade)]).expect_err("records changed at 23");
            assert!(refused.contains("downgrade from 29 to 22.") && refused.ends_with(expected), "{refused}");
        }
        assert_eq!(update(&mut image, &[("metadata.version", 23, SafeDowngrade)]), Ok(1));
        assert_eq!(update(&mut image, &[("metadata.version", 29, Upgrade)]), Ok(1));
        assert_eq!(image, ClusterImage::default());
    }

    #[test]
    fn all_updates_or_none() {
        let mut image = ClusterImage::default();
        assert_eq!(
            update(&mut image, &[("group.version", 1, Upgrade)]),
            Ok(0),
            "nothing changes, so nothing is written"
        );
        let both = [("group.version", 0, SafeDowngrade), ("transaction.version", 3, Upgrade)];
        assert!(update(&mut image, &both).is_err());
        assert_eq!(image.features.level("group.version"), 1);
        let twice = [("group.version", 7, Upgrade), ("group.version", 0, SafeDowngrade)];
        assert_eq!(update(&mut image, &twice), Ok(1), "the last one counts");
        assert_eq!(image.features.level("group.version"), 0);
    }
}
