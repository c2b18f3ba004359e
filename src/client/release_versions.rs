//! The feature levels that belong to Kafka's releases, and their dependencies. The texts are those of `kafka-features` and
//! `kafka-storage`.

use coreline_cluster::controller::features::{
    Feature, GROUP_VERSION, METADATA_VERSION, METADATA_VERSIONS, MetadataVersion,
};
use coreline_formats::{Error, failure};
use std::fmt::Write as _;

/// Kafka's features besides `metadata.version`, in the order in which its tools print them. For each level from 1 on,
/// the `metadata.version` with which a release turns it on.
const TURNED_ON: [(&str, &[i16]); 6] = [
    ("kraft.version", &[21]),
    ("transaction.version", &[24, 24]),
    (GROUP_VERSION, &[22]),
    ("eligible.leader.replicas.version", &[26]),
    ("share.version", &[28, 31]),
    ("streams.version", &[29]),
];
/// The feature level that needs a higher level of `metadata.version` than the lowest.
const DEPENDENCY: (&str, i16, i16) = ("eligible.leader.replicas.version", 1, 23);

/// Finds the `metadata.version` of a release, which may be a name such as `4.0-IV3`, or a release such as `4.0` or
/// `4.0.1`. Releases are those of the supported levels.
pub fn find(release: &str) -> Result<&'static MetadataVersion, Error> {
    let mut parts = release.split('.');
    let (major, minor) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let key = if parts.next().is_some() { format!("{major}.{minor}") } else { release.to_owned() };
    let highest = Feature::find(METADATA_VERSION).map_or(0, |feature| feature.max);
    let released = |version: &&MetadataVersion| {
        version.level <= highest && version.name.split_once('-').is_some_and(|(release, _)| release == key)
    };
    let exact = METADATA_VERSIONS.iter().find(|version| version.name == key);
    exact.or_else(|| METADATA_VERSIONS.iter().rfind(released)).ok_or_else(|| {
        let names: Vec<&str> = METADATA_VERSIONS.iter().map(|version| version.name).collect();
        failure!("Unknown metadata.version '{release}'. Supported metadata.version are: {}", names.join(", "))
    })
}

/// Returns the levels of the other features that a release with this `metadata.version` turns on.
pub fn levels(metadata: i16) -> impl Iterator<Item = (&'static str, i16)> {
    let level = move |from: &[i16]| from.iter().filter(|from| **from <= metadata).map(|_| 1_i16).sum::<i16>();
    TURNED_ON.into_iter().map(move |(name, from)| (name, level(from)))
}

/// Returns the name of a level of `metadata.version`, and the number of any other feature's level.
pub fn level_name(feature: &str, level: i16) -> String {
    if feature != METADATA_VERSION {
        return level.to_string();
    }
    let version = METADATA_VERSIONS.iter().find(|version| version.level == level);
    version.map_or_else(|| format!("UNKNOWN {level}"), |version| version.name.to_owned())
}

/// Parses `feature=level`.
pub fn parse_level(text: &str) -> Result<(String, i16), Error> {
    let refuse = |what: String| failure!("Can't parse feature=level string {text}: {what}");
    let (name, level) = text.split_once('=').ok_or_else(|| refuse("equals sign not found.".to_owned()))?;
    let level = level.trim();
    let parsed = level.parse().map_err(|_| refuse(format!("unable to parse {level} as a short.")))?;
    Ok((name.trim().to_owned(), parsed))
}

/// Returns the name of a release; by default that of the newest that this version stands for.
pub fn or_newest(release: Option<&str>) -> String {
    let newest = || level_name(METADATA_VERSION, Feature::find(METADATA_VERSION).map_or(0, |feature| feature.max));
    release.map_or_else(newest, str::to_owned)
}

/// Lists the levels of all features for a release; by default, for the newest that this version stands for.
pub fn mapping(release: Option<&str>) -> Result<String, Error> {
    let release = or_newest(release);
    let metadata = find(&release)?.level;
    let mut out = format!("metadata.version={metadata} ({release})\n");
    for (name, level) in levels(metadata) {
        let _ = writeln!(out, "{name}={level}");
    }
    Ok(out)
}

/// Says which other levels a feature level needs.
pub fn dependencies(feature: &str) -> Result<String, Error> {
    let (name, level) = parse_level(feature)?;
    let metadata = |level: i16| level_name(METADATA_VERSION, level);
    Ok(match needed_metadata_version(&name, level)? {
        Some(needs) => format!("{name}={level} requires:\n    metadata.version={needs} ({})\n", metadata(needs)),
        None if name == METADATA_VERSION => format!("{name}={level} ({}) has no dependencies.\n", metadata(level)),
        None => format!("{name}={level} has no dependencies.\n"),
    })
}

/// Returns the level of `metadata.version` that a feature level needs, if the lowest is not enough.
pub fn needed_metadata_version(name: &str, level: i16) -> Result<Option<i16>, Error> {
    if name == METADATA_VERSION {
        let is_known = METADATA_VERSIONS.iter().any(|version| version.level == level);
        return if is_known { Ok(None) } else { Err(failure!("Unknown metadata.version {level}")) };
    }
    let known = TURNED_ON.iter().find(|(known, _)| *known == name);
    let (_, from) = known.ok_or_else(|| failure!("Unknown feature: {name}"))?;
    if !usize::try_from(level).is_ok_and(|level| level <= from.len()) {
        return Err(failure!("No feature:{name} with feature level {level}"));
    }
    let (dependent, lowest, needs) = DEPENDENCY;
    Ok((name == dependent && level >= lowest).then_some(needs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_found_by_name_and_number() {
        let level = |release| find(release).map(|version| version.level);
        for (release, expected) in
            [("3.3-IV3", 7), ("3.7", 19), ("3.7.1", 19), ("4.0-IV1", 23), ("4.2", 29), ("4.4", 33), ("4.5-IV0", 34)]
        {
            assert_eq!(level(release), Ok(expected), "{release}");
        }
        for unknown in ["", "4", "4.5", "3.2", "4.2-IV9", "new"] {
            let error = level(unknown).expect_err(unknown);
            let expected = format!("Unknown metadata.version '{unknown}'. Supported metadata.version are: 3.3-IV3, ");
            assert!(error.message().starts_with(&expected) && error.message().ends_with(", 4.5-IV0"), "{error}");
        }
    }

    /// The output of Kafka 4.4.
    #[test]
    fn mappings_are_those_of_kafka() {
        let newest = "metadata.version=33 (4.4-IV2)\nkraft.version=1\ntransaction.version=2\ngroup.version=1\n\
                      eligible.leader.replicas.version=1\nshare.version=2\nstreams.version=1\n";
        assert_eq!(mapping(None).as_deref(), Ok(newest));
        let old = mapping(Some("3.9")).expect("known");
        assert!(old.starts_with("metadata.version=21 (3.9)\nkraft.version=1\ntransaction.version=0\n"), "{old}");
    }

    #[test]
    fn dependencies_are_those_of_kafka() {
        for (feature, expected) in [
            ("metadata.version=17", Ok("metadata.version=17 (3.7-IV2) has no dependencies.\n")),
            ("metadata.version=5", Err("Unknown metadata.version 5")),
            ("group.version=1", Ok("group.version=1 has no dependencies.\n")),
            ("group.version=2", Err("No feature:group.version with feature level 2")),
            ("group.version=-1", Err("No feature:group.version with feature level -1")),
            (
                "eligible.leader.replicas.version=1",
                Ok("eligible.leader.replicas.version=1 requires:\n    metadata.version=23 (4.0-IV1)\n"),
            ),
            ("no.such=1", Err("Unknown feature: no.such")),
            ("group.version", Err("Can't parse feature=level string group.version: equals sign not found.")),
            ("a=b", Err("Can't parse feature=level string a=b: unable to parse b as a short.")),
        ] {
            assert_eq!(dependencies(feature), expected.map(str::to_owned).map_err(Error::from), "{feature}");
        }
    }
}
