//! Formats the log directories of a node that has several: all of a new node, or that of a new or replaced disk.

use crate::dry_run::DryRun;
use crate::log::data_dir::{META_PROPERTIES, METADATA, first_content, lock, properties, random_bytes, write_file};
use crate::log::node_directories::is_same;
use coreline_cluster::controller::format::NewDirectory;
use coreline_cluster::controller::meta_properties::{MetaProperties, new_id};
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_config::{BrokerConfig, is_same_path};
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use std::path::{Path, PathBuf};
use std::{fs, io};

#[derive(Debug, clap::Args)]
pub(super) struct AddDisk {
    /// The configuration file of the node.
    #[arg(short, long, value_name = "FILE")]
    pub(super) config: PathBuf,
    /// An empty directory on the new disk, which must be mounted. It must be in log.dirs, or be metadata.log.dir.
    #[arg(value_name = "DIR")]
    pub(super) directory: PathBuf,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Returns true if a directory is missing, or holds nothing that a node has stored.
pub(crate) fn is_empty(directory: &Path) -> bool {
    first_content(directory) == Ok(None)
}

/// Formats the directory of a new disk, and returns what to print.
pub(super) fn add_disk(args: &AddDisk, config: &BrokerConfig) -> Result<String, Error> {
    let (shown, file) = (args.directory.display(), args.config.display());
    let all = || std::iter::once(&config.data_dir).chain(config.other_dirs());
    let directory = all().find(|dir| is_same_path(dir, &args.directory) || is_same(dir, &args.directory));
    let directory = directory.ok_or_else(|| failure!("{shown} is not in log.dirs: add it to {file} first"))?;
    if properties(directory)?.is_some() {
        return Err(failure!("Log directory {shown} is already formatted."));
    }
    let owner = all().find_map(|dir| properties(dir).ok().flatten()).ok_or_else(|| {
        failure!("no directory of this node is formatted: mount its disks, or run `coreline storage format -c {file}`")
    })?;
    if owner.node_id != config.node_id {
        let (theirs, ours) = (owner.node_id, config.node_id);
        return Err(failure!("the other directories belong to node {theirs}, but node.id in {file} is {ours}"));
    }
    if *directory == config.data_dir {
        replace_metadata(config, owner.cluster_id, args.dry_run)?;
    } else {
        format_log_dir(directory, config.node_id, &owner.cluster_id, args.dry_run)?;
    }
    Ok(format!(
        "{} data directory {shown}. Node {} uses it from its next startup.\n",
        args.dry_run.words("Formatting", "Would format"),
        config.node_id
    ))
}

/// Formats a log directory that does not hold the metadata.
pub(super) fn format_log_dir(directory: &Path, node_id: i32, cluster_id: &str, dry_run: DryRun) -> Result<(), Error> {
    let file = MetaProperties::of_log_dir(node_id, cluster_id, new_id(random_bytes)).encode();
    let failed = |e: io::Error| failure!("{}: {e}", directory.display());
    if let Some(name) = first_content(directory)? {
        return Err(failure!("{}: expected an empty directory, found {name} in it", directory.display()));
    }
    if dry_run.is_on {
        return Ok(());
    }
    fs::create_dir_all(directory).map_err(failed)?;
    let _lock = lock(directory)?;
    write_file(&directory.join(META_PROPERTIES), file.as_bytes()).map_err(failed)
}

/// Formats a metadata directory with which the node joins its cluster anew.
fn replace_metadata(config: &BrokerConfig, cluster_id: String, dry_run: DryRun) -> Result<(), Error> {
    let root = &config.data_dir;
    if !config.quorum.needs_others() {
        return Err(failure!(
            "{} holds the metadata, and no other node has a copy of it: restore the directory from a backup, or see \
             disks.md#replace-the-disk-with-the-metadata in the manual",
            root.display()
        ));
    }
    // Partitions may stay, as after the restore of a backup.
    if root.join(METADATA).exists() {
        return Err(failure!(
            "{} has {METADATA}, but no {META_PROPERTIES}: restore that file, or remove both",
            root.display()
        ));
    }
    if dry_run.is_on {
        return Ok(());
    }
    fs::create_dir_all(root).map_err(|e| failure!("{}: {e}", root.display()))?;
    let _lock = lock(root)?;
    let directory = parse_directory_id(&new_id(random_bytes)).expect("a new id");
    for (name, contents) in (NewDirectory { node: BrokerId(config.node_id), cluster_id, directory }).joining() {
        let path = root.join(name);
        let written = fs::create_dir_all(path.parent().unwrap_or(root)).and_then(|()| write_file(&path, &contents));
        written.map_err(|e| failure!("{}: {e}", path.display()))?;
    }
    Ok(())
}
