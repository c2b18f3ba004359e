//! The directories of a node: `log.dirs`, `metadata.log.dir`, and the settings about them that can change at run time.

use super::describe::DynamicValues;
use super::value::{ConfigError, items};
use super::{BrokerConfig, keys};
use std::path::{Component, Path, PathBuf};

/// The directories that get no new replicas (KIP-1066).
pub const CORDONED_KEY: &str = keys::CORDONED_LOG_DIRS.name;
const MOVE_RATE_KEY: &str = keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name;
/// The most log directories of a node.
const LOG_DIRS_MAX: usize = 256;

fn parts(path: &Path) -> PathBuf {
    path.components().filter(|part| *part != Component::CurDir).collect()
}

/// Returns true if two paths differ at most in `.` and in slashes.
pub fn is_same_path(one: &Path, other: &Path) -> bool {
    parts(one) == parts(other)
}

/// Returns the metadata directory, and the log directories unless it is the only one.
pub(super) fn read(named: &[String], metadata: Option<String>) -> Result<(PathBuf, Vec<PathBuf>), ConfigError> {
    let invalid = |expected| ConfigError::Invalid { key: "log.dirs".to_owned(), value: named.join(","), expected };
    if !(1..=LOG_DIRS_MAX).contains(&named.len()) {
        return Err(invalid(format!("expected 1 to {LOG_DIRS_MAX} directories, found {}", named.len())));
    }
    let dirs: Vec<PathBuf> = named.iter().map(PathBuf::from).collect();
    let metadata = metadata.filter(|dir| !dir.is_empty()).map_or_else(|| dirs[0].clone(), PathBuf::from);
    let among = dirs.iter().find(|dir| is_same_path(dir, &metadata));
    let all: Vec<&PathBuf> = dirs.iter().chain(among.is_none().then_some(&metadata)).collect();
    for (at, outer) in all.iter().enumerate() {
        let is_inside = |(other, inner): &(usize, &&PathBuf)| {
            *other != at && inner.is_absolute() == outer.is_absolute() && parts(inner).starts_with(parts(outer))
        };
        if let Some((_, inner)) = all.iter().enumerate().find(is_inside) {
            let (one, other) = (inner.display(), outer.display());
            return Err(invalid(match is_same_path(inner, outer) {
                true => format!("expected different directories, but {other} is listed twice"),
                false => format!("expected separate directories, but {one} is inside {other}"),
            }));
        }
    }
    Ok(match among.cloned() {
        Some(only) if dirs.len() == 1 => (only, Vec::new()),
        among => (among.unwrap_or(metadata), dirs),
    })
}

impl BrokerConfig {
    /// Returns the directories that hold partitions, in the order of `log.dirs`.
    pub fn log_dirs(&self) -> &[PathBuf] {
        if self.several_dirs.is_empty() { std::slice::from_ref(&self.data_dir) } else { &self.several_dirs }
    }

    /// Returns the log directories apart from the metadata directory.
    pub fn other_dirs(&self) -> impl Iterator<Item = &PathBuf> {
        self.several_dirs.iter().filter(|dir| **dir != self.data_dir)
    }

    /// Returns the only log directory if `metadata.log.dir` names another one.
    pub fn only_log_dir_apart(&self) -> Option<&Path> {
        self.several_dirs.first().filter(|_| self.several_dirs.len() == 1).map(PathBuf::as_path)
    }

    /// Keeps the metadata in the [only log directory](Self::only_log_dir_apart), whatever `metadata.log.dir` says.
    pub fn ignore_metadata_dir(&mut self) {
        self.data_dir = self.several_dirs.remove(0);
    }

    /// Returns a notice if `metadata.log.dir` is [ignored](Self::ignore_metadata_dir).
    pub(super) fn metadata_dir_notice(&self) -> Option<String> {
        let named = self.explicit(keys::METADATA_LOG_DIR.name).filter(|dir| !dir.is_empty())?;
        (!is_same_path(Path::new(named), &self.data_dir)).then(|| {
            format!("metadata.log.dir={named} has no effect, because the metadata is in {}", self.data_dir.display())
        })
    }

    /// Returns true if a log directory is in `cordoned.log.dirs`.
    pub fn is_cordoned(&self, dynamic: DynamicValues<'_>, dir: &Path) -> bool {
        let cordoned = self.newest(dynamic, CORDONED_KEY).unwrap_or_default();
        items(cordoned).any(|item| item == "*" || is_same_path(Path::new(item), dir))
    }

    /// Returns the most bytes per second that are copied between the disks of this node.
    pub fn move_rate(&self, dynamic: DynamicValues<'_>) -> u64 {
        // Values are checked when they are set.
        self.newest(dynamic, MOVE_RATE_KEY).and_then(|text| text.trim().parse().ok()).unwrap_or(u64::MAX)
    }

    /// Checks a value of `cordoned.log.dirs`.
    ///
    /// # Errors
    /// It names a directory that is not in `log.dirs`.
    pub fn check_cordoned(&self, value: &str) -> Result<(), ConfigError> {
        let is_log_dir = |item: &str| self.log_dirs().iter().any(|dir| is_same_path(dir, Path::new(item)));
        match items(value).find(|item| !is_log_dir(item) && value.trim() != "*") {
            None => Ok(()),
            Some(other) => Err(ConfigError::Invalid {
                key: CORDONED_KEY.to_owned(),
                value: value.to_owned(),
                expected: format!("expected * or directories of log.dirs, but {other} is not one of them"),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use coreline_formats::Error;

    fn dirs(log_dirs: &str, metadata: &str) -> Result<(String, Vec<String>), Error> {
        let settings = [("log.dirs", log_dirs), ("metadata.log.dir", metadata)].map(|(k, v)| (k.into(), v.into()));
        let config = BrokerConfig::from_settings(settings).map_err(|errors| errors[0].to_string())?;
        let shown = |dir: &PathBuf| dir.display().to_string();
        Ok((shown(&config.data_dir), config.other_dirs().map(shown).collect()))
    }

    #[test]
    fn the_metadata_is_in_the_first_directory_unless_another_one_is_named() {
        for (log_dirs, metadata, expected, others) in [
            ("/a", "", "/a", &[][..]),
            ("/a", "/a/", "/a", &[]),
            ("/a, /ab", "", "/a", &["/ab"]),
            ("/a,./b", "b", "./b", &["/a"]),
            ("/a", "/m", "/m", &["/a"]),
        ] {
            let (found, found_others) = dirs(log_dirs, metadata).expect(log_dirs);
            assert!(found == expected && found_others == others, "{log_dirs}: {found}, {found_others:?}");
        }
    }

    #[test]
    fn repeated_and_nested_directories_are_refused() {
        for (log_dirs, metadata, expected) in [
            ("/a,/b,/a/", "", "/a is listed twice"),
            ("a,./a", "", "a is listed twice"),
            ("/a/b,/a", "", "/a/b is inside /a"),
            ("/a", "/a/m", "/a/m is inside /a"),
            ("/m/a", "/m", "/m/a is inside /m"),
        ] {
            let refusal = dirs(log_dirs, metadata).expect_err(log_dirs);
            assert!(refusal.message().contains(expected), "{refusal}");
        }
    }

    #[test]
    fn a_cordon_at_run_time_takes_precedence() {
        let config = BrokerConfig::of(&[("log.dirs", "/a,/b"), (CORDONED_KEY, "/b/")]);
        let cordoned = |dynamic| ["/a", "/b"].map(|dir| config.is_cordoned(dynamic, Path::new(dir)));
        assert_eq!(cordoned(DynamicValues::default()), [false, true]);
        let [none, all] = ["", "*"].map(|value| map(&[(CORDONED_KEY, value)]));
        assert_eq!(cordoned(DynamicValues { broker: Some(&none), default: None }), [false, false]);
        assert_eq!(cordoned(DynamicValues { broker: Some(&all), default: None }), [true, true]);
        assert!(config.check_cordoned("/a,/c").is_err() && config.check_cordoned("*,/a").is_err());
    }
}
