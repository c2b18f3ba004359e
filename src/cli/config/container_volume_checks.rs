//! Keeps a node from starting empty beside its data, and from writing where a container loses it.
//!
//! Container images disagree on the data directory, and a mounted configuration file hides the image's `log.dir`. So the
//! settings may name one directory while the operator's volume is at another. The image lists the usual places in a variable.

use super::load::is_formatted;
use crate::log::data_dir::{names, properties_of_any};
use crate::tune::kernel_text::{Mount, mount_of, mounts};
use coreline_config::{BrokerConfig, keys};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

/// The directories at which operators mount volumes, separated by colons. A new node prefers the first ones.
const VOLUMES: &str = "CORELINE_VOLUMES";

/// How many levels below a place a node that has its data searches, only to warn of other data.
const DEPTH: usize = 2;
/// How many entries of a volume are looked at, the upper levels first. A bind mount may hold a whole source tree.
const ENTRIES_MAX: usize = 20_000;

/// Where a node may find data that its settings do not name.
pub(super) struct Volumes {
    places: Vec<PathBuf>,
    /// The text of `/proc/self/mountinfo`; `None` outside the image, where a directory needs no volume.
    mounts: Option<String>,
    /// Where relative paths begin.
    working_directory: PathBuf,
    /// True if that is the first place, because the process runs in the image's root, as with `docker exec`.
    is_in_root: bool,
}

/// What is at the places, beside what the settings name.
struct Search {
    configured: Vec<PathBuf>,
    /// True if none of those has data.
    is_new: bool,
    /// The other data directories that may be this node's.
    found: Vec<PathBuf>,
    /// True if the node may use one of them without being told to.
    may_adopt: bool,
    /// A place with a volume, if the node would keep its data on none.
    unused_volume: Option<PathBuf>,
}

/// What [`Volumes::choose`] has decided.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Choice {
    /// The data directory to use instead of the configured one.
    pub(super) instead: Option<PathBuf>,
    pub(super) warnings: Vec<String>,
}

impl Volumes {
    /// Returns `None` if there is no such place.
    pub(super) fn of_process() -> Option<Self> {
        let working_directory = std::env::current_dir().unwrap_or_default();
        let listed = std::env::var_os(VOLUMES).filter(|listed| !listed.is_empty());
        let places: Vec<PathBuf> = listed.iter().flat_map(std::env::split_paths).collect();
        let instead_of_root = places.first().filter(|_| working_directory == Path::new("/")).cloned();
        let (is_in_root, working_directory) = (instead_of_root.is_some(), instead_of_root.unwrap_or(working_directory));
        let mounts = listed.and_then(|_| std::fs::read_to_string("/proc/self/mountinfo").ok());
        (mounts.is_some() || is_formatted(&working_directory)).then_some(Self {
            places,
            mounts,
            working_directory,
            is_in_root,
        })
    }

    /// Chooses the data directory of a node.
    ///
    /// # Errors
    /// The node would start empty beside data, and only the operator knows what is meant.
    pub(super) fn choose(&self, config: &BrokerConfig) -> Result<Choice, Error> {
        let search = self.search(config);
        let mut choice = search.decide(config)?;
        if let ([only], true) = (&search.configured[..], self.is_in_root && config.data_dir.is_relative()) {
            choice.instead.get_or_insert_with(|| only.clone());
        }
        let used = choice.instead.clone().map_or(search.configured, |instead| vec![instead]);
        for directory in used.iter().filter(|one| self.mounts.is_some() && self.volume_of(one).is_none()) {
            choice.warnings.push(format!(
                "the data directory {} is not on a named volume or a bind mount, so a new container starts without its \
                 records. Copy them into a volume, and mount it there",
                directory.display()
            ));
        }
        Ok(choice)
    }

    fn search(&self, config: &BrokerConfig) -> Search {
        let configured: Vec<PathBuf> = std::iter::once(&config.data_dir)
            .chain(config.other_dirs())
            .map(|directory| self.absolute(directory))
            .collect();
        let is_named = [keys::LOG_DIRS.name, keys::LOG_DIR.name, keys::METADATA_LOG_DIR.name]
            .iter()
            .any(|key| config.explicit(key).is_some());
        let mut places = self.places.clone();
        if !is_named && !places.contains(&self.working_directory) {
            places.push(self.working_directory.clone());
        }
        // In earlier images, one place was a link to another.
        let inner: Vec<&Path> = self.places.iter().filter_map(|place| configured[0].strip_prefix(place).ok()).collect();
        let mut expected = places.clone();
        expected.extend(self.places.iter().flat_map(|place| inner.iter().map(|inner| place.join(inner))));
        // A volume for the metadata alone is enough only for a node without records.
        let lasting = if config.quorum.is_broker { config.log_dirs() } else { &configured[..] };
        let has_volume = lasting.iter().any(|directory| self.volume_of(directory).is_some());
        let mut searched = self.places.clone();
        let is_new = !configured.iter().any(|directory| is_formatted(directory));
        if is_new && has_volume {
            searched.extend(configured.iter().filter_map(|directory| self.volume_of(directory)));
        } else if is_new {
            searched.extend(mounts(self.mounts.as_deref().unwrap_or_default()).filter_map(lasting_mount));
        }
        // Nodes with their own ids may have their directories side by side.
        let has_own_id = [keys::NODE_ID.name, keys::BROKER_ID.name].iter().any(|key| config.explicit(key).is_some());
        let is_of_another = |directory: &PathBuf| {
            let is_beside = !searched.contains(directory) && !directory.starts_with(&configured[0]);
            let has_other_id =
                matches!(properties_of_any(directory), Ok(Some(found)) if found.node_id != config.node_id);
            // Without a volume of its own, the node may be given that one.
            has_own_id && is_beside && has_other_id && (has_volume || self.volume_of(directory).is_none())
        };
        let depth = if is_new { usize::MAX } else { DEPTH };
        let below = searched.iter().flat_map(|place| data_directories(place, depth)).filter(|one| !is_of_another(one));
        let all = expected.iter().filter(|directory| is_formatted(directory)).cloned().chain(below);
        let all: BTreeSet<PathBuf> = all.map(|directory| self.absolute(&directory)).gather();
        let found = Vec::from_iter(all.into_iter().filter(|directory| !configured.contains(directory)));
        let is_mounted = |place: &&PathBuf| self.volume_of(place).is_some_and(|point| places.contains(&point));
        let unused_volume = self.places.iter().find(is_mounted).filter(|_| !has_volume).cloned();
        // Another directory below a place may be a copy, or the remains of an interrupted command.
        let may_adopt = found.iter().all(|one| expected.contains(one)) && !(is_named && has_volume);
        Search { configured, is_new, found, may_adopt, unused_volume }
    }

    fn absolute(&self, directory: &Path) -> PathBuf {
        let joined: PathBuf = self.working_directory.join(directory).components().collect();
        // A directory that does not exist yet may be below a link, too.
        let below = |existing: &Path| Some(existing.canonicalize().ok()?.join(joined.strip_prefix(existing).ok()?));
        let resolved = joined.ancestors().find_map(below);
        resolved.unwrap_or(joined).components().collect()
    }

    /// Returns the mount point of the volume that holds a directory, if the operator has mounted one.
    ///
    /// It follows links: a volume at `/var/lib/kafka` may have got `data -> /var/lib/coreline` from an earlier image.
    pub(super) fn volume_of(&self, directory: &Path) -> Option<PathBuf> {
        volume(mount_of(self.mounts.as_deref()?, &self.absolute(directory).to_string_lossy())?)
    }
}

impl Search {
    fn decide(&self, config: &BrokerConfig) -> Result<Choice, Error> {
        let Self { configured, is_new, found, may_adopt, unused_volume } = self;
        let (own, others) = (listed(configured), listed(found));
        let mut choice = Choice::default();
        match (&configured[..], &found[..]) {
            _ if !is_new => {
                let unused =
                    format!("this node uses {own}, and not the data in {others}: log.dirs selects another one");
                choice.warnings.extend((!found.is_empty()).then_some(unused));
            }
            ([_], []) => choice.instead = unused_volume.clone(),
            (_, []) => {
                if let Some(volume) = unused_volume {
                    return Err(failure!(
                        "the records in {} would be on no volume, although one is mounted at {}: set log.dirs \
                         (KAFKA_LOG_DIRS) and metadata.log.dir to directories on it",
                        listed(config.log_dirs()),
                        volume.display()
                    ));
                }
            }
            ([_], [only]) if *may_adopt => choice.instead = Some(only.clone()),
            _ => {
                return Err(failure!(
                    "the node would start empty in {own}, although there is data in {others}. To use that data, set \
                     log.dirs (KAFKA_LOG_DIRS) to its directory. To start empty, set {VOLUMES} to an empty value, or add --override log.dirs={}",
                    config.log_dirs().iter().map(|one| one.to_string_lossy()).collect::<Vec<_>>().join(",")
                ));
            }
        }
        if let Some(instead) = &choice.instead {
            let reason = if found.is_empty() { "a volume is mounted there" } else { "it contains the node's data" };
            choice.warnings.push(format!(
                "using the data directory {0} instead of {own}, because {reason}; set log.dirs (KAFKA_LOG_DIRS) to {0}",
                instead.display()
            ));
        }
        Ok(choice)
    }
}

/// Returns the data directories at a place, and up to `depth` levels below it. Their own partitions are not listed.
fn data_directories(place: &Path, depth: usize) -> Vec<PathBuf> {
    let (mut found, mut rest) = (Vec::new(), VecDeque::from([(place.to_owned(), 0)]));
    let mut entries_left = ENTRIES_MAX;
    while let Some((directory, level)) = rest.pop_front() {
        if is_formatted(&directory) {
            found.push(directory);
        } else if level < depth && entries_left > 0 {
            let mut inside = names(&directory).unwrap_or_default();
            inside.truncate(entries_left);
            entries_left -= inside.len();
            rest.extend(inside.iter().map(|name| (directory.join(name), level + 1)));
        }
    }
    found
}

/// Returns the mount point if a mount outlasts the container.
fn lasting_mount(mount: Mount) -> Option<PathBuf> {
    let point = PathBuf::from(mount.point);
    let is_of_system = point == Path::new("/") || ["/proc", "/sys", "/dev"].iter().any(|one| point.starts_with(one));
    (!is_of_system && mount.kind != "tmpfs" && !is_anonymous(&mount.root)).then_some(point)
}

/// Returns the mount point if a mount is a volume for lasting data. One at /tmp only makes that writable.
fn volume(mount: Mount) -> Option<PathBuf> {
    lasting_mount(mount).filter(|point| point != Path::new("/tmp"))
}

/// Returns true for the source of a volume that the engine has created for the image's `VOLUME`: its name is 64 random digits.
fn is_anonymous(source: &str) -> bool {
    let name = source.trim_end_matches("/_data").rsplit('/').next().unwrap_or_default();
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn listed(directories: &[PathBuf]) -> String {
    directories.iter().map(|directory| directory.to_string_lossy()).collect::<Vec<_>>().join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the directory that is used instead, or `refused`, and a word for each warning. `own` is the image's directory and
    /// the working directory. `formatted` are directories of node 1.
    fn choose(settings: &[(&str, &str)], mounted: &[&str], formatted: &[&str]) -> String {
        let home = tempfile::tempdir().expect("a directory");
        let root = home.path().canonicalize().expect("a path");
        let text = |name: &str| root.join(name).to_str().expect("text").to_owned();
        for name in formatted {
            std::fs::create_dir_all(root.join(name)).expect("created");
            std::fs::write(root.join(name).join("meta.properties"), "version=1\nnode.id=1\ncluster.id=one\n")
                .expect("written");
        }
        let anonymous = format!("/var/lib/docker/volumes/{}/_data", "0a".repeat(32));
        let named = mounted.iter().map(|name| ("/var/lib/docker/volumes/records/_data", text(name)));
        let mounts = [("/", "/".to_owned()), (anonymous.as_str(), text("own"))].into_iter().chain(named);
        let volumes = Volumes {
            places: ["own", "kafka/data", "kafka", "tmp/logs"].map(|name| root.join(name)).to_vec(),
            mounts: Some(mounts.map(|(from, point)| format!("2 1 8:0 {from} {point} rw - ext4 /dev/a rw\n")).collect()),
            working_directory: root.join("own"),
            is_in_root: false,
        };
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), value.replace('@', &text(""))));
        let config = BrokerConfig::from_settings(settings.collect::<Vec<_>>()).expect("valid");
        let Ok(Choice { instead, warnings }) = volumes.choose(&config) else { return "refused".to_owned() };
        let kinds = [("using ", "moved"), ("this node uses ", "unused"), ("the data directory ", "volatile")];
        let kind = |warning: &String| kinds.iter().find(|(start, _)| warning.starts_with(start)).expect("known").1;
        let instead = instead.iter().map(|one| one.strip_prefix(&root).expect("below").to_str().expect("text"));
        instead.chain(warnings.iter().map(kind)).collect::<Vec<_>>().join(" ")
    }

    const IMAGE: &[(&str, &str)] = &[("log.dir", "@own")];

    #[test]
    fn a_new_node_uses_the_volume() {
        assert_eq!(choose(IMAGE, &["own"], &[]), "");
        assert_eq!(choose(IMAGE, &["own", "kafka"], &[]), "");
        assert_eq!(choose(IMAGE, &["kafka"], &[]), "kafka/data moved");
        assert_eq!(choose(IMAGE, &["tmp/logs"], &[]), "tmp/logs moved");
        assert_eq!(choose(&[("log.dirs", "@tmp/other")], &["kafka/data"], &[]), "kafka/data moved");
        assert_eq!(choose(IMAGE, &["tmp"], &[]), "volatile");
        assert_eq!(choose(&[("log.dirs", "@a,@b")], &["a", "kafka"], &[]), "volatile");
        assert_eq!(choose(&[("log.dirs", "@a,@b")], &["kafka"], &[]), "refused");
        assert_eq!(choose(&[IMAGE[0], ("metadata.log.dir", "@kafka/metadata")], &["kafka"], &[]), "refused");
    }

    #[test]
    fn existing_data_stays_where_it_is() {
        assert_eq!(choose(IMAGE, &["own"], &["own"]), "");
        assert_eq!(choose(IMAGE, &["kafka"], &["own"]), "volatile");
        assert_eq!(choose(&[], &["own"], &["own", "own/data"]), "unused");
        assert_eq!(choose(&[("log.dirs", "@own/a,@own/b")], &["own"], &["own/b"]), "");
    }

    #[test]
    fn a_node_never_starts_empty_beside_data() {
        assert_eq!(choose(&[], &["own"], &["own"]), "own moved");
        assert_eq!(choose(IMAGE, &["kafka/data"], &["kafka/data"]), "kafka/data moved");
        assert_eq!(choose(&[("log.dirs", "@kafka/data")], &[], &["own"]), "own moved volatile");
        assert_eq!(choose(&[], &["kafka/data"], &["kafka/data/data"]), "kafka/data/data moved");
        assert_eq!(choose(&[("log.dirs", "@kafka/data/a/b")], &["own"], &["own/a/b"]), "own/a/b moved");
        assert_eq!(choose(IMAGE, &["own"], &["own/data"]), "refused");
        assert_eq!(choose(IMAGE, &["other"], &["other/kafka/data"]), "refused");
        assert_eq!(choose(IMAGE, &["other"], &["other/a/b/c/d/e"]), "refused");
        assert_eq!(choose(&[IMAGE[0], ("node.id", "2")], &["own"], &["own/data"]), "refused");
        assert_eq!(choose(&[("log.dirs", "@tmp/logs"), ("node.id", "2")], &["own"], &["own/data"]), "refused");
        assert_eq!(choose(IMAGE, &["own", "other"], &["other"]), "", "it may be a copy for an import");
        assert_eq!(choose(IMAGE, &["own", "kafka"], &["kafka/data"]), "refused");
        assert_eq!(choose(IMAGE, &["kafka", "tmp/logs"], &["kafka/data", "tmp/logs"]), "refused");
        assert_eq!(choose(&[("log.dirs", "@a,@b")], &["own"], &["own"]), "refused");
    }

    #[test]
    fn the_volume_of_the_settings_is_searched_wherever_it_is_mounted() {
        assert_eq!(choose(&[("log.dirs", "@other/kafka")], &["other"], &[]), "");
        assert_eq!(choose(&[("log.dirs", "@other/kafka")], &["other"], &["other"]), "refused");
        assert_eq!(choose(&[("log.dirs", "@other")], &["other"], &["other/kafka"]), "refused");
        assert_eq!(choose(&[("log.dirs", "@other/b")], &["other"], &["other/a"]), "refused");
        assert_eq!(choose(&[("log.dirs", "@other/2"), ("node.id", "2")], &["other"], &["other/1"]), "");
    }

    #[test]
    fn nodes_may_share_a_volume() {
        assert_eq!(choose(&[("log.dirs", "@kafka/2"), ("node.id", "2")], &["kafka"], &["kafka/1"]), "");
        assert_eq!(choose(&[("log.dirs", "@kafka/2"), ("node.id", "1")], &["kafka"], &["kafka/1"]), "refused");
        assert_eq!(choose(&[("log.dirs", "@kafka/2"), ("node.id", "2")], &["kafka"], &["kafka"]), "refused");
    }

    #[test]
    fn a_volume_at_tmp_is_searched_but_keeps_no_data() {
        let at_tmp = || mounts("2 1 8:0 /records /tmp rw - ext4 /dev/a rw\n").next().expect("a mount");
        assert_eq!((lasting_mount(at_tmp()), volume(at_tmp())), (Some("/tmp".into()), None));
    }
}
