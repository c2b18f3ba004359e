//! Formats the data directory of a node: one that is a cluster of its own, or one of several.

use super::add_disk::format_log_dir;
use super::first_users::first_changes;
use super::first_voters::{Flags, Purpose, purpose};
use crate::dry_run::DryRun;
use crate::log::data_dir::{
    META_PROPERTIES, METADATA, lock_unless_new, names, properties, random_bytes, topics, write_file,
};
use crate::log::node_directories::NodeDirectories;
use crate::secret_text::SecretText;
use bytes::Bytes;
use coreline_client::release_versions::{find, level_name, levels, parse_level};
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::features::{FEATURES, Feature, FeatureLevels, KRAFT_VERSION, METADATA_VERSION};
use coreline_cluster::controller::format::{FIRST_USERS, NewDirectory, NewFile, first_records_file};
use coreline_cluster::controller::meta_properties::{MetaProperties, is_id, new_id};
use coreline_cluster::controller::raft_log::{decode_snapshot, first_log, has_log, is_log_name, log_name, replay};
use coreline_cluster::controller::records::encode_records;
use coreline_cluster::controller::required_levels::REQUIRED;
use coreline_cluster::controller::voters::{first_voter_id, parse_directory_id};
use coreline_cluster::disks::METADATA_LINK;
use coreline_config::{BrokerConfig, is_same_path};
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use std::path::{Path, PathBuf};
use std::{fs, io};

#[derive(Debug, clap::Args)]
pub(super) struct Format {
    /// The configuration file of the node.
    #[arg(short, long, value_name = "FILE")]
    pub(super) config: PathBuf,
    /// The id of the cluster.
    #[arg(short = 't', long, value_name = "ID")]
    cluster_id: String,
    /// Succeed if the directory is already formatted for the same node and cluster.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    #[command(flatten)]
    flags: Flags,
    /// Use the feature levels of this Kafka release as the initial levels.
    #[arg(short, long, value_name = "RELEASE")]
    release_version: Option<String>,
    /// The initial level of a feature, such as group.version=1; may be repeated.
    #[arg(short, long = "feature", value_name = "NAME=LEVEL")]
    features: Vec<String>,
    /// A SCRAM credential that is available from the first startup: SCRAM-SHA-256=[name=alice,password=alice-secret],
    /// or SCRAM-SHA-512=[name=alice,iterations=8192,salt="BASE64",saltedpassword="BASE64"]. May be repeated. If several
    /// controllers bootstrap a cluster, the credentials of the first active one apply, so use the same flags on all.
    #[arg(short = 'S', long, value_name = "MECHANISM=[USER]")]
    add_scram: Vec<SecretText>,
    #[command(flatten)]
    dry_run: DryRun,
}

/// The first metadata.version in which Kafka has credentials of SCRAM.
const SCRAM_LEVEL: i16 = 11;

/// Formats the data directory of a node, and returns what to print.
pub(super) fn format(args: &Format, config: &BrokerConfig) -> Result<String, Error> {
    let (directory, id) = (&config.data_dir, &args.cluster_id);
    if !is_id(id) {
        return Err(failure!("--cluster-id {id:?}: expected letters, digits, - and _, such as `random-uuid` prints"));
    }
    let levels = first_levels(args)?;
    if !args.add_scram.is_empty() && levels.level(METADATA_VERSION) < SCRAM_LEVEL {
        return Err("SCRAM is only supported in metadata.version 3.5-IV2 or later.".into());
    }
    let changes = first_changes(&args.add_scram, config, id)?;
    let directory_id = new_id(random_bytes);
    let purpose = purpose(&args.flags, config, parse_directory_id(&directory_id).expect("a new id"))?;
    let version = level_name(METADATA_VERSION, levels.level(METADATA_VERSION));
    let levels = stored_levels(&purpose, levels)?;
    let failed = |e: io::Error| failure!("{}: {e}", directory.display());
    let dry_run = args.dry_run;
    dry_run.or_else(|| fs::create_dir_all(directory)).map_err(failed)?;
    // Before the lock, which is a file: the directory may be one of Apache Kafka.
    properties(directory)?;
    let _lock = lock_unless_new(directory, dry_run)?;
    if let Some(found) = properties(directory)? {
        check(&found, &directory.join(META_PROPERTIES), config, id)?;
        if args.ignore_formatted {
            let said = format_others(config, id, &version, dry_run)?;
            return Ok(if said.is_empty() {
                "All of the log directories are already formatted.\n".to_owned()
            } else {
                said
            });
        }
        return Err(failure!(
            "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the \
             others.",
            directory.display()
        ));
    }
    if let Some(used) = config.other_dirs().find(|other| other.join(METADATA_LINK).exists()) {
        return Err(failure!(
            "{shown} is not formatted, but the node has used the log directory {}. If the disk of {shown} is not \
             mounted, mount it. If it was replaced, run `coreline storage add-disk --config FILE {shown}`",
            used.display(),
            shown = directory.display()
        ));
    }
    let has_metadata = keeps_metadata(directory, &purpose, id, dry_run)?;
    let others = format_others(config, id, &version, dry_run)?;
    if !changes.is_empty() && !config.quorum.is_controller {
        tracing::warn!(
            "--add-scram has no effect here: initial credentials come from the controllers that bootstrap the cluster"
        );
    }
    for (name, contents) in new_files(&purpose, (config.node_id, id), directory_id, (&levels, &changes)) {
        if dry_run.is_on || has_metadata && name != META_PROPERTIES {
            continue;
        }
        let path = directory.join(name);
        let parent = path.parent().unwrap_or(directory);
        fs::create_dir_all(parent).and_then(|()| write_file(&path, &contents)).map_err(failed)?;
    }
    let kind = args.flags.kind_of(&purpose);
    Ok(format!(
        "{} {kind} {} with {METADATA_VERSION} {version}.\n{others}",
        dry_run.words("Formatting", "Would format"),
        directory.display()
    ))
}

/// Formats the log directories that do not hold the metadata, and returns what to print. Unlike Kafka, it skips those that
/// the node has used: startup scripts run the command, and the directory may be a mount point without its disk.
fn format_others(config: &BrokerConfig, cluster_id: &str, version: &str, dry_run: DryRun) -> Result<String, Error> {
    let (node, mut new, mut said) = (NodeDirectories::of(&config.data_dir), Vec::new(), String::new());
    for directory in config.other_dirs() {
        let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
        let is_known = node.others().any(|(known, _)| is_same_path(known, &absolute));
        match properties(directory) {
            Ok(Some(found)) => check(&found, &directory.join(META_PROPERTIES), config, cluster_id)?,
            Ok(None) if !is_known => new.push(directory),
            Err(problem) if !is_known => return Err(problem),
            _ => {
                said += &format!(
                    "Skipping {}, whose disk is missing. If it was replaced, run `coreline storage add-disk`.\n",
                    directory.display()
                );
            }
        }
    }
    for directory in new {
        format_log_dir(directory, config.node_id, cluster_id, dry_run)?;
        said += &format!(
            "{} data directory {} with {METADATA_VERSION} {version}.\n",
            dry_run.words("Formatting", "Would format"),
            directory.display()
        );
    }
    Ok(said)
}

/// Returns the files of the directory. `meta.properties` comes last: without it, the directory is not formatted.
fn new_files(
    purpose: &Purpose,
    (node_id, cluster_id): (i32, &str),
    directory_id: String,
    (levels, changes): (&FeatureLevels, &[MetadataRecord]),
) -> Vec<NewFile> {
    let node = BrokerId(node_id);
    let directory = parse_directory_id(&directory_id).expect("a new id");
    let new = |directory| NewDirectory { node, cluster_id: cluster_id.to_owned(), directory };
    let mut files = match purpose {
        Purpose::Alone => {
            let log = first_log(first_voter_id(node), first_records(cluster_id, levels, changes));
            let (cluster_id, directory_id) = (cluster_id.to_owned(), Some(directory_id));
            let properties = MetaProperties {
                node_id,
                cluster_id,
                directory_id,
                broker_epoch: None,
                voter_id: None,
                is_one_of_several: false,
            };
            return vec![
                (format!("{METADATA}/{}", log_name(0)), log),
                (META_PROPERTIES.to_owned(), properties.encode().into()),
            ];
        }
        Purpose::Joins => new(directory).joining(),
        Purpose::FirstVoter(directory, voters) => new(*directory).first_voter(voters, levels),
    };
    if !changes.is_empty() {
        files.insert(files.len() - 1, first_records_file(changes));
    }
    files
}

/// Looks at metadata in a directory without `meta.properties`, and removes what an interrupted call has left of it.
/// Returns true if the metadata stays: a node has begun this cluster with it, alone.
fn keeps_metadata(directory: &Path, purpose: &Purpose, cluster_id: &str, dry_run: DryRun) -> Result<bool, Error> {
    let metadata = directory.join(METADATA);
    let failed = |e: io::Error| failure!("{}: {e}", metadata.display());
    let names = names(&metadata).map_err(failed)?;
    if !has_log(&names) {
        return Ok(false);
    }
    if is_unused(&metadata, &names).map_err(failed)? {
        return dry_run.or_else(|| fs::remove_dir_all(&metadata)).map(|()| false).map_err(failed);
    }
    let shown = metadata.display();
    let found = topics(directory).cluster_id;
    // Metadata that does not name its cluster yet gets the advice for this cluster.
    match (purpose, found == cluster_id || (found.is_empty() && !matches!(purpose, Purpose::Alone))) {
        (Purpose::Alone, true) => Ok(true),
        (Purpose::Alone, false) => Err(failure!(
            "{shown} holds the metadata of another cluster: choose another directory, or start the node, which writes \
             the missing {META_PROPERTIES}"
        )),
        (_, false) => Err(failure!(
            "{shown} holds the metadata of another cluster, {found}: use that cluster ID, or choose another directory"
        )),
        (_, true) => Err(failure!(
            "{shown} holds the metadata of this cluster, and the file {META_PROPERTIES} beside it is missing: restore \
             that file from a backup. Or, if other controllers have the metadata, remove {shown} and format again: the \
             node then joins them as a new one"
        )),
    }
}

/// Returns true if no node has used the metadata: there are no changes and no vote besides those with which a cluster
/// of several controllers begins.
fn is_unused(metadata: &Path, names: &[String]) -> io::Result<bool> {
    for name in names {
        let bytes = Bytes::from(fs::read(metadata.join(name))?);
        let is_new = if is_log_name(name) {
            replay(&bytes).is_ok_and(|log| {
                let has_voted = log.hard_state.as_ref().is_some_and(|state| state.vote != 0);
                // A node that runs makes the file longer than its contents.
                log.end == bytes.len() as u64 && log.entries.is_empty() && !has_voted
            })
        } else if name == "snapshot" {
            decode_snapshot(bytes).is_ok_and(|snapshot| snapshot.index <= 1)
        } else {
            name == FIRST_USERS || name.ends_with(".tmp")
        };
        if !is_new {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Refuses levels that the first controllers would have to agree on.
fn stored_levels(purpose: &Purpose, levels: FeatureLevels) -> Result<FeatureLevels, Error> {
    let begins_alone = match purpose {
        Purpose::Alone => true,
        Purpose::Joins => false,
        Purpose::FirstVoter(_, voters) => voters.len() == 1,
    };
    if begins_alone {
        return Ok(levels);
    }
    // Scripts for release 08069890 name its release, 4.2, whose APIs the newest levels include.
    if levels == FeatureLevels::newest()
        || levels == levels_of_release(FeatureLevels::default().level(METADATA_VERSION))
    {
        // The first active controller raises them, when it knows what all voters support.
        return Ok(FeatureLevels::default());
    }
    let version = level_name(METADATA_VERSION, FeatureLevels::newest().level(METADATA_VERSION));
    Err(failure!(
        "--release-version and --feature cannot be used here: several controllers bootstrap the cluster together, \
         with the levels of {version}. Omit the flags, start the nodes, and then run `kafka-features \
         --bootstrap-server HOST:PORT downgrade --release-version RELEASE`, or `… downgrade --feature NAME=LEVEL`"
    ))
}

/// Checks that a formatted directory belongs to this node and cluster. The messages are Kafka's.
fn check(found: &MetaProperties, path: &Path, config: &BrokerConfig, cluster_id: &str) -> Result<(), Error> {
    let (path, theirs, ours) = (path.display(), found.node_id, config.node_id);
    if found.cluster_id != cluster_id {
        return Err(failure!("Invalid cluster.id in: {path}. Expected {cluster_id}, but read {}", found.cluster_id));
    }
    if theirs != ours {
        return Err(failure!(
            "Stored node id {theirs} doesn't match previous node id {ours} in {path}. If you moved your data, make \
             sure your configured node id matches. If you intend to create a new node, you should remove all data in \
             your data directories."
        ));
    }
    Ok(())
}

/// Returns the levels of the release with this `metadata.version`, as far as this version can store them.
fn levels_of_release(metadata: i16) -> FeatureLevels {
    let newest = FeatureLevels::newest();
    if metadata == newest.level(METADATA_VERSION) {
        return newest;
    }
    let mut found = FeatureLevels::default();
    found.set(METADATA_VERSION, metadata);
    levels(metadata)
        .for_each(|(name, level)| found.set(name, Feature::find(name).map_or(0, |feature| level.min(feature.max))));
    found
}

/// Returns the feature levels that a new cluster begins with.
fn first_levels(args: &Format) -> Result<FeatureLevels, Error> {
    let features = args.features.iter().map(|feature| parse_level(feature)).collect::<Result<Vec<_>, _>>()?;
    let asked = features.iter().find(|(name, _)| name == METADATA_VERSION).map(|(_, level)| *level);
    let metadata = match (&args.release_version, asked) {
        (Some(_), Some(_)) => {
            return Err("Use --release-version instead of --feature metadata.version=X to avoid ambiguity.".into());
        }
        (Some(release), None) => Some(find(release)?.level),
        (None, asked) => asked,
    };
    let mut first = metadata.map_or_else(FeatureLevels::newest, levels_of_release);
    let metadata = metadata.map(|level| (METADATA_VERSION.to_owned(), level));
    for (name, level) in metadata.into_iter().chain(features) {
        let Some(feature) = Feature::find(&name) else {
            let names: Vec<&str> = FEATURES.iter().map(|feature| feature.name).collect();
            return Err(failure!("Unsupported feature: {name}. Supported features are: {}", names.join(", ")));
        };
        if name == KRAFT_VERSION && level == 1 {
            // So it is wherever others can join.
            continue;
        }
        if let Some((_, required)) = REQUIRED.into_iter().find(|(own, required)| *own == name && level < *required) {
            return Err(failure!(
                "{name} {level} is not supported: this version requires at least {required}. Omit the flag"
            ));
        }
        if !feature.supports(level) {
            return Err(failure!("{name} {level} is not supported: expected {}", feature.levels_in_words()));
        }
        first.set(&name, level);
    }
    Ok(first)
}

fn first_records(cluster_id: &str, levels: &FeatureLevels, changes: &[MetadataRecord]) -> Bytes {
    let mut records = vec![MetadataRecord::ClusterFormatted { cluster_id: cluster_id.to_owned() }];
    records.extend(levels.to_records());
    records.extend_from_slice(changes);
    encode_records(&records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::info;
    use clap::Parser;
    use coreline_cluster::controller::format::first_snapshot;
    use coreline_cluster::controller::raft_log::encode_snapshot;
    use coreline_config::{Endpoint, Listener, NamedController, QuorumConfig};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        format: Format,
    }

    fn config(directory: &Path) -> BrokerConfig {
        BrokerConfig::of(&[("log.dirs", directory.to_str().expect("text")), ("node.id", "3")])
    }

    fn formatted(directory: &Path, args: &str) -> Result<String, Error> {
        formatted_with(&config(directory), args)
    }

    fn formatted_with(config: &BrokerConfig, args: &str) -> Result<String, Error> {
        let all = ["format", "--config", "unused"].into_iter().chain(args.split(' '));
        format(&Line::try_parse_from(all).unwrap_or_else(|e| panic!("{e}")).format, config)
    }

    /// Returns the settings of node 3 in a cluster of several.
    fn in_cluster(directory: &Path, voters: &[i32]) -> BrokerConfig {
        let address = |node: i32| Endpoint { host: format!("c{node}"), port: 9093 };
        let listener =
            Listener { name: "CONTROLLER".into(), address: address(3), advertised: None, security: Default::default() };
        let voters = voters.iter().map(|node| NamedController { node: *node, address: address(*node) }).collect();
        let mut config = config(directory);
        let others = QuorumConfig { voters, names_others: true, ..QuorumConfig::default() };
        config.quorum = QuorumConfig { listener: Some(listener), ..others };
        config
    }

    fn files(directory: &Path) -> Vec<String> {
        let mut files = names(directory).expect("a directory");
        files.sort();
        files
    }

    #[test]
    fn a_directory_is_formatted_once() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = root.path().join("data");
        assert_eq!(info(&[&directory]).0, format!("Found problem:\n  {} does not exist\n\n", directory.display()));
        let done = formatted(&directory, "-t my-cluster --standalone").expect("formats");
        let shown = directory.display();
        let kind = "dynamic metadata voter directory";
        assert_eq!(done, format!("Formatting {kind} {shown} with metadata.version 4.4-IV2.\n"));
        assert_eq!(files(&directory), [".lock", METADATA, META_PROPERTIES]);
        let image = topics(&directory);
        assert_eq!((image.cluster_id.as_str(), image.features), ("my-cluster", FeatureLevels::newest()));
        let (out, is_good) = info(&[&directory]);
        let id = properties(&directory).expect("whole").expect("there").directory_id.expect("an id");
        let metadata = format!("{{cluster.id=my-cluster, directory.id={id}, node.id=3, version=1}}");
        assert_eq!(out, format!("Found log directory:\n  {shown}\n\nFound metadata: {metadata}\n\n"));
        assert!(is_good);
        let again = formatted(&directory, "-t my-cluster").expect_err("formatted already");
        assert!(again.message().contains("is already formatted. Use --ignore-formatted to ignore"), "{again}");
        let ignored = formatted(&directory, "-t my-cluster -g").expect("formatted already");
        assert_eq!(ignored, "All of the log directories are already formatted.\n");
        let other = formatted(&directory, "-t other -g").expect_err("another cluster");
        assert!(other.message().ends_with("Expected other, but read my-cluster"), "{other}");
    }

    #[test]
    fn an_interrupted_format_can_be_repeated() {
        let root = tempfile::tempdir().expect("a directory");
        formatted(root.path(), "-t a").expect("formats");
        fs::remove_file(root.path().join(META_PROPERTIES)).expect("the file");
        let other = formatted(root.path(), "-t b").expect_err("there is metadata");
        assert!(other.message().contains("another cluster"), "{other}");
        formatted(root.path(), "-t a").expect("formats");
        assert!(info(&[root.path()]).1);
    }

    #[test]
    fn nodes_of_a_cluster_join_or_begin_it() {
        let root = tempfile::tempdir().expect("a directory");
        let (one, other) = (root.path().join("one"), root.path().join("other"));
        let done = formatted_with(&in_cluster(&one, &[1, 2, 3]), "-t a").expect("formats");
        assert_eq!(done, format!("Formatting metadata directory {} with metadata.version 4.4-IV2.\n", one.display()));
        assert_eq!(files(&one.join(METADATA)), [log_name(0)], "it has no metadata yet");
        let found = properties(&one).expect("whole").expect("there");
        assert!(found.voter_id.is_some() && info(&[&one]).1, "{found:?}");

        let id = "JEXY6aqzQY-32P5TStzaFg";
        let list = format!("-t a -I 3@c3:9093:{id},4@c4:9093:MvDxzVmcRsaTz33bUuRU6A");
        let done = formatted_with(&in_cluster(&other, &[]), &list).expect("formats");
        assert!(done.starts_with("Formatting dynamic metadata voter directory "), "{done}");
        let found = properties(&other).expect("whole").expect("there");
        assert_eq!(found.directory_id.as_deref(), Some(id));
        let image = topics(&other);
        assert_eq!((image.cluster_id.as_str(), image.voters.len()), ("a", 2));
        assert_eq!(image.voters[&found.voter_id.expect("a member")].node, BrokerId(3));
    }

    #[test]
    fn an_interrupted_format_of_a_cluster_can_be_repeated() {
        let root = tempfile::tempdir().expect("a directory");
        let config = in_cluster(root.path(), &[]);
        let repeat = |args: &str| {
            fs::remove_file(root.path().join(META_PROPERTIES)).expect("the file");
            formatted_with(&config, args)
        };
        formatted_with(&config, "-t a --standalone").expect("formats");
        repeat("-t b --standalone").expect("nothing was begun");
        let (properties, image) = (properties(root.path()).expect("whole").expect("there"), topics(root.path()));
        assert_eq!((image.cluster_id.as_str(), image.voters.len()), ("b", 1));
        assert!(image.voters.contains_key(&properties.voter_id.expect("a member")), "the directory is the voter");
        repeat("-t a --no-initial-controllers").expect("nothing was begun");
        assert_eq!(files(&root.path().join(METADATA)), [log_name(0)]);
        // A node has used the directory: it has a later snapshot.
        let (mut snapshot, _) = first_snapshot("a", &image.voters, &FeatureLevels::default());
        snapshot.index = 9;
        let path = root.path().join(METADATA).join("snapshot");
        fs::write(path, encode_snapshot(&snapshot)).expect("written");
        let refused = repeat("-t a --standalone").expect_err("there is metadata");
        assert!(refused.message().contains("is missing: restore that file"), "{refused}");
    }

    #[test]
    fn the_first_users_are_in_the_metadata_or_beside_them() {
        let root = tempfile::tempdir().expect("a directory");
        let [alone, member, old] = ["alone", "member", "old"].map(|name| root.path().join(name));
        let users = "-t a -S SCRAM-SHA-256=[name=alice,password=a] --add-scram SCRAM-SHA-512=[name=bob,password=b]";
        formatted(&alone, users).expect("formats");
        let security = topics(&alone).security;
        let names: Vec<&str> = security.scram.keys().map(|(user, _)| user.as_str()).collect();
        assert!(names == ["alice", "bob"] && security.unknown_users_secret.is_some(), "{names:?}");

        let config = in_cluster(&member, &[1, 2, 3]);
        formatted_with(&config, users).expect("formats");
        assert_eq!(files(&member.join(METADATA)), [FIRST_USERS.to_owned(), log_name(0)]);
        fs::remove_file(member.join(META_PROPERTIES)).expect("the file");
        formatted_with(&config, "-t a").expect("nothing was begun");
        assert_eq!(files(&member.join(METADATA)), [log_name(0)], "the second call has no users");

        let refused = formatted(&old, &format!("{users} -r 3.4")).expect_err("too old");
        assert_eq!(refused.message(), "SCRAM is only supported in metadata.version 3.5-IV2 or later.");
    }

    #[test]
    fn several_controllers_begin_with_the_same_levels() {
        let root = tempfile::tempdir().expect("a directory");
        let (fixed, dynamic) = (in_cluster(root.path(), &[1, 3]), in_cluster(root.path(), &[]));
        for (config, args) in [(&fixed, "-t a -r 4.0"), (&dynamic, "-t a -N -f group.version=0")] {
            let refused = formatted_with(config, args).expect_err("they cannot agree");
            assert!(refused.message().contains("kafka-features --bootstrap-server HOST:PORT downgrade"), "{refused}");
        }
        assert_eq!(files(root.path()), [""; 0], "nothing was written");
        formatted_with(&dynamic, "-t a -s -r 4.0").expect("one controller decides");
        assert_eq!(topics(root.path()).features.level(METADATA_VERSION), 25);
    }

    #[test]
    fn directories_of_kafka_are_left_alone() {
        let root = tempfile::tempdir().expect("a directory");
        let file = "version=1\nnode.id=3\ncluster.id=a\ndirectory.id=b\n";
        fs::write(root.path().join(META_PROPERTIES), file).expect("the file");
        fs::write(root.path().join("bootstrap.checkpoint"), "x").expect("the file");
        let refused = formatted(root.path(), "-t a -g").expect_err("a directory of Kafka");
        assert!(refused.message().contains("a data directory of Apache Kafka"), "{refused}");
        assert_eq!(files(root.path()), ["bootstrap.checkpoint", META_PROPERTIES]);
        let (out, is_good) = info(&[root.path()]);
        assert!(out.contains("a data directory of Apache Kafka") && !is_good, "{out}");
    }

    #[test]
    fn a_cluster_begins_with_the_chosen_levels() {
        let levels = |args: &str| -> Result<[i16; 3], Error> {
            let root = tempfile::tempdir().expect("a directory");
            formatted(root.path(), args)?;
            let features = topics(root.path()).features;
            Ok([METADATA_VERSION, "group.version", "transaction.version"].map(|name| features.level(name)))
        };
        for (args, expected) in [
            ("-t a", Ok([33, 1, 2])),
            ("-t a -r 3.9", Ok([21, 0, 0])),
            ("-t a -f metadata.version=23 -f transaction.version=1", Ok([23, 1, 1])),
            ("-t a -r 4.5-IV0", Err("metadata.version 34 is not supported: expected 7-33")),
            (
                "-t a -f coreline.format.version=1",
                Err("coreline.format.version 1 is not supported: this version requires at least 2"),
            ),
            ("-t a -f kraft.version=1", Ok([33, 1, 2])),
            ("-t a -f share.version=3", Err("share.version 3 is not supported: expected 0-2")),
            (
                "-t a -r 4.0 -f metadata.version=23",
                Err("Use --release-version instead of --feature metadata.version=X"),
            ),
            ("-t a -f b=1", Err("Unsupported feature: b. Supported features are: eligible.leader.replicas.version,")),
            ("-t a\\b", Err("--cluster-id \"a\\\\b\": expected letters")),
        ] {
            match (levels(args), expected) {
                (Err(found), Err(expected)) => assert!(found.message().starts_with(expected), "{args}: {found}"),
                (found, expected) => assert_eq!(found, expected.map_err(Error::from), "{args}"),
            }
        }
    }
}
