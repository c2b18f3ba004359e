//! `coreline storage` and `kafka-storage`: prints which node and cluster a data directory belongs to, and formats one.
//! The first start of a node that is a cluster of its own formats its directory, too, with a random cluster id.
//!
//! | module | job |
//! | --- | --- |
//! | `format` | formats a data directory |
//! | `add_disk` | formats a further log directory |
//! | `first_users` | who may log in by SCRAM from the first start on |
//! | `first_voters` | decides what the directory is for, and who the first voters of its cluster are |

mod add_disk;
mod first_users;
mod first_voters;
mod format;

pub(crate) use add_disk::is_empty;

use crate::json_records::object_of;
use crate::log::data_dir::{properties, random_bytes};
use crate::start::{StartArgs, read_config};
use crate::terminal::print_or_exit;
use clap::{Parser, Subcommand};
use coreline_client::release_versions::{
    dependencies, find, levels, mapping, needed_metadata_version, or_newest, parse_level,
};
use coreline_cluster::controller::features::METADATA_VERSION;
use coreline_cluster::controller::meta_properties::new_id;
use coreline_config::BrokerConfig;
use coreline_formats::Error;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Describe or format a data directory.
#[derive(Debug, Parser)]
#[command(name = "kafka-storage", version)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the node and the cluster that the data directory belongs to.
    Info {
        /// The configuration file of the node.
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Format a new data directory for a node of this cluster.
    Format(format::Format),
    /// Format the directory of a disk that was added to a node, or that replaces a failed one. Then restart the node.
    AddDisk(add_disk::AddDisk),
    /// Print the levels of all features that belong to a release of Kafka.
    VersionMapping {
        /// The release, such as 4.0 or 4.0-IV3; by default the newest.
        #[arg(short, long, value_name = "RELEASE")]
        release_version: Option<String>,
    },
    /// Print which other levels a feature level needs.
    FeatureDependencies {
        /// A feature with its level, such as metadata.version=17; may be repeated.
        #[arg(short, long = "feature", value_name = "NAME=LEVEL", required = true)]
        features: Vec<String>,
    },
    /// Print a random UUID, for use as a cluster id or directory id.
    RandomUuid,
}

/// Returns what to print, and false if that tells of a problem.
pub(crate) fn output(args: &Args) -> Result<(String, bool), Error> {
    let out = match (&args.command, args.json) {
        (Command::Info { config }, false) => return Ok(info(&directories(&read(config)?))),
        (Command::Info { config }, true) => return Ok(info_json(&directories(&read(config)?))),
        (Command::AddDisk(flags), json) => {
            let said = add_disk::add_disk(flags, &read(&flags.config)?)?;
            if json { info_json(&[&flags.directory]).0 } else { said }
        }
        (Command::Format(flags), json) => {
            let config = read(&flags.config)?;
            let said = format::format(flags, &config)?;
            if json { info_json(&directories(&config)).0 } else { said }
        }
        (Command::VersionMapping { release_version }, false) => mapping(release_version.as_deref())?,
        (Command::VersionMapping { release_version }, true) => mapping_json(release_version.as_deref())?,
        // As in Kafka, each is printed before a later one is refused.
        (Command::FeatureDependencies { features }, false) => {
            for feature in features {
                print_or_exit(&dependencies(feature)?);
            }
            String::new()
        }
        (Command::FeatureDependencies { features }, true) => dependencies_json(features)?,
        (Command::RandomUuid, false) => format!("{}\n", new_id(random_bytes)),
        (Command::RandomUuid, true) => format!("{}\n", json!({ "id": new_id(random_bytes) })),
    };
    Ok((out, true))
}

/// Formats a new data directory, as `kafka-storage format` does with these further flags.
pub(crate) fn format_new(config: &BrokerConfig, cluster_id: &str, flags: &str) -> Result<(), Error> {
    let id = format!("--cluster-id={cluster_id}");
    // The settings are read already, so the name of a file is only there because the tool needs one.
    let fixed = ["kafka-storage", "format", "--config=server.properties", id.as_str()];
    let args = Args::try_parse_from(fixed.into_iter().chain(flags.split_whitespace())).map_err(|e| e.to_string())?;
    if let Command::Format(args) = &args.command {
        let said = format::format(args, config)?;
        said.lines().for_each(|line| tracing::info!("{line}"));
    }
    Ok(())
}

fn read(config: &Path) -> Result<BrokerConfig, Error> {
    read_config(&StartArgs { config: Some(config.to_owned()), ..StartArgs::default() })
}

/// Returns the levels of all features for a release, in JSON.
fn mapping_json(release: Option<&str>) -> Result<String, Error> {
    let metadata = find(&or_newest(release))?.level;
    Ok(format!("{}\n", object_of(levels(metadata).chain([(METADATA_VERSION, metadata)]))))
}

/// Returns which other levels each of these feature levels needs, in JSON.
fn dependencies_json(features: &[String]) -> Result<String, Error> {
    let describe = |feature: &String| {
        let (name, level) = parse_level(feature)?;
        let requires = object_of(needed_metadata_version(&name, level)?.map(|needs| (METADATA_VERSION, needs)));
        Ok(json!({ "feature": name, "level": level, "requires": requires }))
    };
    Ok(format!("{}\n", features.iter().map(describe).collect::<Result<Value, Error>>()?))
}

/// Returns the directories of a node, beginning with that of the metadata.
fn directories(config: &BrokerConfig) -> Vec<&Path> {
    std::iter::once(&config.data_dir).chain(config.other_dirs()).map(PathBuf::as_path).collect()
}

/// Describes directories as [`info`] does, in JSON. The first one is also described at the top level.
fn info_json(directories: &[&Path]) -> (String, bool) {
    let describe = |directory: &&Path| {
        let found =
            properties(directory).and_then(|found| found.ok_or_else(|| "the directory is not formatted".into()));
        json!({
            "directory": directory.display().to_string(),
            "cluster_id": found.as_ref().ok().map(|found| &found.cluster_id),
            "node_id": found.as_ref().ok().map(|found| found.node_id),
            "directory_id": found.as_ref().ok().map(|found| &found.directory_id),
            "problem": found.as_ref().err().map(Error::message),
        })
    };
    let all: Vec<Value> = directories.iter().map(describe).collect();
    let (mut described, is_good) = (all[0].clone(), all.iter().all(|one| one["problem"].is_null()));
    described["directories"] = all.into();
    (format!("{described}\n"), is_good)
}

/// Describes the directories of a node in Kafka's words. Also returns false if one of them has a problem.
fn info(directories: &[&Path]) -> (String, bool) {
    let (mut found, mut metadata, mut problems) = (Vec::new(), None, Vec::new());
    for directory in directories {
        let shown = directory.display();
        if !directory.is_dir() {
            let what = if directory.exists() { "is not a directory" } else { "does not exist" };
            problems.push(format!("{shown} {what}"));
            continue;
        }
        found.push(shown.to_string());
        match (properties(directory), &metadata) {
            (Ok(Some(own)), None) => metadata = Some(own),
            (Ok(Some(own)), Some(first)) if (&own.cluster_id, own.node_id) != (&first.cluster_id, first.node_id) => {
                problems.push(format!("{shown} belongs to node {} of the cluster {}.", own.node_id, own.cluster_id));
            }
            (Ok(Some(_)), Some(_)) => {}
            (Ok(None), _) => problems.push(format!("{shown} is not formatted.")),
            (Err(problem), _) => problems.push(problem.into_message()),
        }
    }
    let list = |one: &str, several: &str, lines: &[String]| match lines.len() {
        0 => String::new(),
        count => format!("Found {}:\n  {}\n\n", if count == 1 { one } else { several }, lines.join("\n  ")),
    };
    let metadata = metadata.map_or_else(String::new, |found| {
        let id = found.directory_id.map_or_else(String::new, |id| format!("directory.id={id}, "));
        format!("Found metadata: {{cluster.id={}, {id}node.id={}, version=1}}\n\n", found.cluster_id, found.node_id)
    });
    let out = list("log directory", "log directories", &found) + &metadata + &list("problem", "problems", &problems);
    (out, problems.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json_of(line: &str) -> Value {
        let args = Args::try_parse_from(format!("storage {line} --json").split(' ')).expect("valid flags");
        serde_json::from_str(&output(&args).expect("it works").0).expect("JSON")
    }

    #[test]
    fn every_command_prints_json() {
        let directory = tempfile::tempdir().expect("a directory");
        let config = directory.path().join("server.properties");
        let settings = format!("node.id=7\nlog.dirs={}\n", directory.path().join("data").display());
        std::fs::write(&config, settings).expect("written");
        let id = json_of("random-uuid")["id"].as_str().expect("a text").to_owned();
        let formatted = json_of(&format!("format --cluster-id={id} -c {}", config.display()));
        assert_eq!((&formatted["cluster_id"], &formatted["node_id"]), (&json!(id), &json!(7)));
        assert_eq!(json_of(&format!("info -c {}", config.display())), formatted);
        let levels = json_of("version-mapping -r 3.9");
        assert_eq!((&levels["metadata.version"], &levels["kraft.version"]), (&json!(21), &json!(1)));
        let needed = json_of("feature-dependencies -f group.version=1 -f eligible.leader.replicas.version=1");
        let expected = json!([
            { "feature": "group.version", "level": 1, "requires": {} },
            { "feature": "eligible.leader.replicas.version", "level": 1, "requires": { "metadata.version": 23 } },
        ]);
        assert_eq!(needed, expected);
    }
}
