//! Feature levels, by Kafka's names (KIP-584, KIP-1022): what a cluster has agreed to use. ApiVersions tells them to
//! clients; [UpdateFeatures](super::feature_updates) changes them.
//!
//! A new feature has the default level 0, which stands for the existing formats. Default levels must never change,
//! because only levels that differ from them are stored. In a cluster that has nodes of the previous release:
//!
//! - An older node exits at an unknown kind or version of a record, because a skipped record would be missing from its
//!   next snapshot. Write it only from a new level on.
//! - It rejects an unknown message or command with `UNSUPPORTED_VERSION`. Handle that error, or require a level.
//! - It ignores an unknown field, and does not send it. Give the field `serde(default)`. A field that must not be
//!   ignored needs a new message.
//! - It ignores an unknown Raft message. Require a level.

use super::records::MetadataRecord;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The feature that stands for a release of Kafka.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature with which groups may use the consumer protocol (KIP-848): from level 1 on.
pub const GROUP_VERSION: &str = "group.version";
/// The feature with which the voters can change (KIP-853): from level 1 on. It is never stored, see
/// [`feature_level`](super::ClusterImage::feature_level).
pub const KRAFT_VERSION: &str = "kraft.version";
/// The feature with which Kafka enables eligible leader replicas (KIP-966). Coreline uses them at every level.
pub(crate) const ELR_VERSION: &str = "eligible.leader.replicas.version";

/// The feature with which share groups are available (KIP-932): from level 1 on, and with dead-letter topics (KIP-1191) from
/// level 2 on.
pub const SHARE_VERSION: &str = "share.version";

/// The feature with which Streams groups are available (KIP-1071): from level 1 on.
pub const STREAMS_VERSION: &str = "streams.version";

/// The level of [`METADATA_VERSION`] that stands for Kafka 4.4. No node of release 08069890 supports it and it cannot be
/// lowered, so from this level on the metadata may hold mirrors and subscriptions to client metrics.
pub const RELEASE_4_4: i16 = 33;

/// Coreline's own feature, for the formats and messages of replication. From level 1 on,
/// [unclean elections are recorded](super::unclean_election_history). See [`required_levels`](super::required_levels).
pub const REPLICATION_VERSION: &str = "coreline.replication.version";

/// Coreline's own feature, of single nodes, too, for the formats of the metadata and of object stores. See
/// [`required_levels`](super::required_levels).
pub const FORMAT_VERSION: &str = "coreline.format.version";

/// Not a feature of the cluster: a broker that registers with level 1 takes part in [hand-overs](super::hand_overs).
pub(super) const HAND_OVERS: &str = "coreline.hand.overs";

/// A feature, and the levels of it that this version supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// Kafka's name.
    pub name: &'static str,
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
    pub max: i16,
    /// The level in a cluster that has never changed it. It is not stored there, so a later version must keep it: a new
    /// cluster that begins with another level stores that.
    pub initial: i16,
}

const fn feature(name: &'static str, min: i16, max: i16, initial: i16) -> Feature {
    Feature { name, min, max, initial }
}

/// The features that Kafka 4.4 lists, sorted by name, and then Coreline's own, with the levels that a cluster can store.
pub static FEATURES: &[Feature] = &[
    feature(ELR_VERSION, 0, 1, 0),
    feature(GROUP_VERSION, 0, 1, 1),
    feature(KRAFT_VERSION, 0, 0, 0),
    feature(METADATA_VERSION, 7, RELEASE_4_4, 29),
    feature(SHARE_VERSION, 0, 2, 0),
    feature(STREAMS_VERSION, 0, 1, 0),
    feature("transaction.version", 0, 2, 2),
    feature(FORMAT_VERSION, 0, 2, 0),
    feature(REPLICATION_VERSION, 0, 3, 0),
];

impl Feature {
    /// Returns the feature with this name, if this version knows it.
    pub fn find(name: &str) -> Option<&'static Self> {
        FEATURES.iter().find(|feature| feature.name == name)
    }

    /// Returns true if this version supports `level`.
    pub const fn supports(&self, level: i16) -> bool {
        self.min <= level && level <= self.max
    }

    /// Returns the supported levels as text, in Kafka's form: `0-2`, or `0` for a single one.
    pub fn levels_in_words(&self) -> String {
        in_words(self.min, self.max)
    }
}

fn in_words(min: i16, max: i16) -> String {
    if max > min { format!("{min}-{max}") } else { min.to_string() }
}

/// The levels of features that the program of a node supports: the lowest and the highest of each. Nodes of different
/// versions tell each other theirs, so there may be features that this version does not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupportedLevels(BTreeMap<String, (i16, i16)>);

impl Default for SupportedLevels {
    /// Returns the levels that this version supports. As in Kafka, those of features that it does not have are missing.
    fn default() -> Self {
        let features = FEATURES.iter().filter(|feature| feature.max > 0);
        features.map(|feature| (feature.name.to_owned(), (feature.min, feature.max))).collect()
    }
}

impl FromIterator<(String, (i16, i16))> for SupportedLevels {
    fn from_iter<I: IntoIterator<Item = (String, (i16, i16))>>(levels: I) -> Self {
        Self(levels.into_iter().gather())
    }
}

impl SupportedLevels {
    /// Returns the levels with which a broker of this version registers.
    pub fn of_broker() -> Self {
        let mut levels = Self::default();
        levels.0.insert(HAND_OVERS.to_owned(), (0, 1));
        levels
    }

    /// Returns the features by name, each with its lowest and its highest supported level.
    pub fn all(&self) -> impl ExactSizeIterator<Item = (&str, (i16, i16))> {
        self.0.iter().map(|(name, levels)| (name.as_str(), *levels))
    }

    /// Checks that the node supports a level of a feature. Of a feature that it does not have, that is only 0.
    ///
    /// # Errors
    /// Describes what it supports instead.
    pub fn check(&self, feature: &str, level: i16) -> Result<(), UnsupportedLevel> {
        let (min, max) = self.0.get(feature).copied().unwrap_or_default();
        if (min..=max).contains(&level) {
            return Ok(());
        }
        Err(UnsupportedLevel { feature: feature.to_owned(), level, min, max })
    }

    /// Checks that the node supports all levels that a cluster uses.
    ///
    /// # Errors
    /// The first level that it does not support.
    pub fn check_all(&self, used: &FeatureLevels) -> Result<(), UnsupportedLevel> {
        let known = FEATURES.iter().map(|feature| feature.name);
        let mut names = known.chain(used.changed().map(|(name, _)| name));
        names.try_for_each(|name| self.check(name, used.level(name)))
    }
}

/// A level that a node does not support. The text continues the name of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsupportedLevel {
    /// The feature.
    pub feature: String,
    /// The level that the cluster uses, or is to use.
    pub level: i16,
    /// The lowest level that the node supports.
    pub min: i16,
    /// The highest level that the node supports; 0 if it does not have the feature.
    pub max: i16,
}

impl UnsupportedLevel {
    /// Returns the supported levels as text, in Kafka's form.
    pub fn levels_in_words(&self) -> String {
        in_words(self.min, self.max)
    }
}

impl fmt::Display for UnsupportedLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { feature, level, .. } = self;
        write!(f, "does not support level {level} of the feature {feature}, only {}", self.levels_in_words())
    }
}

/// A level of `metadata.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataVersion {
    /// The level.
    pub level: i16,
    /// Kafka's name of the level: a release, and a number within the release.
    pub name: &'static str,
    /// True if Kafka's metadata records changed with this level, so that Kafka refuses to go back over it.
    pub changes_records: bool,
}

const fn metadata(level: i16, name: &'static str, changes_records: bool) -> MetadataVersion {
    MetadataVersion { level, name, changes_records }
}

/// The levels of `metadata.version` that Kafka 4.4 knows, in order. The last one is not released yet.
pub static METADATA_VERSIONS: &[MetadataVersion] = &[
    metadata(7, "3.3-IV3", true),
    metadata(8, "3.4-IV0", true),
    metadata(9, "3.5-IV0", false),
    metadata(10, "3.5-IV1", false),
    metadata(11, "3.5-IV2", true),
    metadata(12, "3.6-IV0", false),
    metadata(13, "3.6-IV1", true),
    metadata(14, "3.6-IV2", true),
    metadata(15, "3.7-IV0", true),
    metadata(16, "3.7-IV1", false),
    metadata(17, "3.7-IV2", true),
    metadata(18, "3.7-IV3", false),
    metadata(19, "3.7-IV4", false),
    metadata(20, "3.8-IV0", false),
    metadata(21, "3.9-IV0", false),
    metadata(22, "4.0-IV0", false),
    metadata(23, "4.0-IV1", true),
    metadata(24, "4.0-IV2", false),
    metadata(25, "4.0-IV3", false),
    metadata(26, "4.1-IV0", false),
    metadata(27, "4.1-IV1", false),
    metadata(28, "4.2-IV0", false),
    metadata(29, "4.2-IV1", false),
    metadata(30, "4.3-IV0", true),
    metadata(31, "4.4-IV0", false),
    metadata(32, "4.4-IV1", true),
    metadata(33, "4.4-IV2", true),
    metadata(34, "4.5-IV0", false),
];

/// The feature levels of a cluster.
///
/// Invariant: holds only the levels that differ from those of a cluster that has never changed one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeatureLevels(BTreeMap<String, i16>);

impl FeatureLevels {
    /// Returns the levels with which a new cluster begins: the highest of each feature that a single node has.
    pub fn newest() -> Self {
        let mut levels = Self::default();
        FEATURES
            .iter()
            .filter(|feature| feature.name != REPLICATION_VERSION)
            .for_each(|feature| levels.set(feature.name, feature.max));
        levels
    }

    /// Returns the records that set the [changed](Self::changed) levels.
    pub fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.changed().map(|(name, level)| MetadataRecord::FeatureLevelChanged { name: name.to_owned(), level })
    }

    /// Returns the level of a feature; 0 for an unknown one.
    pub fn level(&self, name: &str) -> i16 {
        self.0.get(name).copied().unwrap_or_else(|| initial(name))
    }

    /// Checks that the metadata may hold the records that were introduced with [`RELEASE_4_4`].
    ///
    /// # Errors
    /// `UNSUPPORTED_VERSION`, with a message that names `what` and says how to raise the level.
    pub fn require_release_4_4(&self, what: &str) -> Result<(), CommandError> {
        let level = self.level(METADATA_VERSION);
        if level >= RELEASE_4_4 {
            return Ok(());
        }
        let message = format!(
            "{what} require {METADATA_VERSION} {RELEASE_4_4} (4.4-IV2), but the cluster has level {level}. Upgrade all nodes, \
             then run `kafka-features upgrade --release-version 4.4`."
        );
        Err(CommandError::new(ErrorCode::UnsupportedVersion, message))
    }

    /// Changes the level of a feature, which this version need not know.
    pub fn set(&mut self, name: &str, level: i16) {
        if level == initial(name) {
            self.0.remove(name);
        } else {
            self.0.insert(name.to_owned(), level);
        }
    }

    /// Returns the levels that differ from those of a cluster that has never changed one.
    pub fn changed(&self) -> impl Iterator<Item = (&str, i16)> {
        self.0.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Describes a level that this version does not support, if there is one.
    pub fn unsupported(&self) -> Option<String> {
        self.changed().find_map(|(name, level)| match Feature::find(name) {
            Some(feature) if feature.supports(level) => None,
            Some(feature) => {
                let levels = feature.levels_in_words();
                Some(format!("feature {name} has level {level}, this version supports {levels}"))
            }
            None => Some(format!("feature {name} has level {level}, and this version does not know the feature")),
        })
    }
}

fn initial(name: &str) -> i16 {
    Feature::find(name).map_or(0, |feature| feature.initial)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_are_consistent() {
        assert!(FEATURES.is_sorted_by_key(|feature| (feature.name.starts_with("coreline."), feature.name)));
        assert!(FEATURES.iter().all(|feature| feature.supports(feature.initial)));
        assert!(METADATA_VERSIONS.windows(2).all(|pair| pair[1].level == pair[0].level + 1));
        let range = Feature::find(METADATA_VERSION).expect("known");
        let known = |level| METADATA_VERSIONS.iter().any(|version| version.level == level);
        assert!(known(range.min) && known(range.max) && !known(range.min - 1));
    }

    /// Clusters that have never changed a level do not store it: with another one here, they would change by an
    /// upgrade, and nodes of two versions would not agree.
    #[test]
    fn first_levels_stay_as_they_were_released() {
        let first = FEATURES.iter().map(|feature| (feature.name, feature.initial)).filter(|(_, level)| *level > 0);
        let released = [(GROUP_VERSION, 1), (METADATA_VERSION, 29), ("transaction.version", 2)];
        assert_eq!(first.collect::<Vec<_>>(), released, "a new feature begins at 0");
    }

    #[test]
    fn a_node_supports_the_levels_that_it_has_told() {
        let (mut used, this) = (FeatureLevels::default(), SupportedLevels::default());
        assert_eq!(this.check_all(&used), Ok(()));
        let told = |group: (i16, i16)| -> SupportedLevels {
            let others = [
                (FORMAT_VERSION, (0, 2)),
                (REPLICATION_VERSION, (0, 3)),
                (METADATA_VERSION, (7, 33)),
                ("transaction.version", (0, 2)),
                (ELR_VERSION, (0, 1)),
                (SHARE_VERSION, (0, 2)),
                (STREAMS_VERSION, (0, 1)),
            ];
            let all = others.into_iter().chain([("group.version", group)]);
            all.map(|(name, levels)| (name.to_owned(), levels)).collect()
        };
        assert_eq!(told((0, 1)), this);
        for (group, expected) in [((0, 0), "only 0"), ((2, 4), "only 2-4")] {
            let refused = told(group).check_all(&used).expect_err(expected).to_string();
            assert_eq!(refused, format!("does not support level 1 of the feature group.version, {expected}"));
        }
        // A feature that this version does not know, and one that the node does not have.
        used.set("of.tomorrow", 1);
        assert_eq!(this.check_all(&used).map_err(|refused| refused.feature), Err("of.tomorrow".to_owned()));
        assert_eq!(this.check("of.tomorrow", 0), Ok(()));
    }

    #[test]
    fn only_changed_levels_are_kept() {
        let mut levels = FeatureLevels::default();
        assert_eq!(
            [GROUP_VERSION, METADATA_VERSION, "share.version", "no.such"].map(|n| levels.level(n)),
            [1, 29, 0, 0]
        );
        levels.set(GROUP_VERSION, 0);
        assert_eq!((levels.level(GROUP_VERSION), levels.changed().count()), (0, 1));
        levels.set(GROUP_VERSION, 1);
        assert_eq!(levels, FeatureLevels::default());
    }

    #[test]
    fn unsupported_levels_are_named() {
        let problem = |name: &str, level| {
            let mut levels = FeatureLevels::default();
            levels.set(name, level);
            levels.unsupported()
        };
        assert_eq!(problem("transaction.version", 1), None);
        let too_high = "feature transaction.version has level 3, this version supports 0-2";
        assert_eq!(problem("transaction.version", 3).as_deref(), Some(too_high));
        assert!(problem(KRAFT_VERSION, 1).expect("refused").ends_with("supports 0"));
        assert!(problem("of.tomorrow", 1).expect("refused").contains("does not know"));
        assert_eq!(problem("of.tomorrow", 0), None, "the feature is off");
    }
}
