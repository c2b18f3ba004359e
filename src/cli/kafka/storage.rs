//! `kafka-storage` and `coreline storage`: prints which node and cluster a data directory belongs to, and formats one.
//! The first start of a node that is a cluster of its own formats its directory, too, with a random cluster id.
//!
//! | module | job |
//! | --- | --- |
//! | `format` | formats a data directory |
//! | `first_users` | who may log in by SCRAM from the first start on |
//! | `first_voters` | decides what the directory is for, and who the first voters of its cluster are |

mod first_users;
mod first_voters;
mod format;

use super::release_versions::{
    feature_dependencies, find, levels, mapping, needed_metadata_version, or_newest, parse_level,
};
use super::{ToolResult, print};
use crate::log::data_dir::{properties, random_bytes};
use crate::start::{StartArgs, read_config};
use clap::{Parser, Subcommand};
use coreline_pure::config::BrokerConfig;
use coreline_pure::controller::features::METADATA_VERSION;
use coreline_pure::controller::meta_properties::new_id;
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

/// Runs the tool.
pub(crate) fn run(args: &Args) -> ToolResult {
    let (out, is_good) = output(args)?;
    print(&out);
    if is_good { Ok(()) } else { Err(String::new()) }
}

/// Returns what to print, and false if that tells of a problem.
fn output(args: &Args) -> Result<(String, bool), String> {
    let out = match (&args.command, args.json) {
        (Command::Info { config }, false) => return Ok(info(&read(config)?.data_dir)),
        (Command::Info { config }, true) => return Ok(info_json(&read(config)?.data_dir)),
        (Command::Format(flags), json) => {
            let config = read(&flags.config)?;
            let said = format::format(flags, &config)?;
            if json { info_json(&config.data_dir).0 } else { said }
        }
        (Command::VersionMapping { release_version }, false) => mapping(release_version.as_deref())?,
        (Command::VersionMapping { release_version }, true) => mapping_json(release_version.as_deref())?,
        // As in Kafka, each is printed before a later one is refused.
        (Command::FeatureDependencies { features }, false) => feature_dependencies(features).map(|()| String::new())?,
        (Command::FeatureDependencies { features }, true) => dependencies_json(features)?,
        (Command::RandomUuid, false) => format!("{}\n", new_id(random_bytes)),
        (Command::RandomUuid, true) => format!("{}\n", json!({ "id": new_id(random_bytes) })),
    };
    Ok((out, true))
}

/// Formats a new data directory, as `kafka-storage format` does with these further flags.
pub(crate) fn format_new(config: &BrokerConfig, cluster_id: &str, flags: &str) -> ToolResult {
    let id = format!("--cluster-id={cluster_id}");
    // The settings are read already, so the name of a file is only there because the tool needs one.
    let fixed = ["kafka-storage", "format", "--config=server.properties", id.as_str()];
    let args = Args::try_parse_from(fixed.into_iter().chain(flags.split_whitespace())).map_err(|e| e.to_string())?;
    if let Command::Format(args) = &args.command {
        let said = format::format(args, config)?;
        tracing::info!("{}", said.trim_end());
    }
    Ok(())
}

fn read(config: &Path) -> Result<BrokerConfig, String> {
    read_config(&StartArgs { config: Some(config.to_owned()), ..StartArgs::default() })
}

/// Returns the levels of all features for a release, in JSON.
fn mapping_json(release: Option<&str>) -> Result<String, String> {
    let metadata = find(&or_newest(release))?.level;
    Ok(format!("{}\n", Value::from_iter(levels(metadata).chain([(METADATA_VERSION, metadata)]))))
}

/// Returns which other levels each of these feature levels needs, in JSON.
fn dependencies_json(features: &[String]) -> Result<String, String> {
    let describe = |feature: &String| {
        let (name, level) = parse_level(feature)?;
        let requires = Value::from_iter(needed_metadata_version(&name, level)?.map(|needs| (METADATA_VERSION, needs)));
        Ok(json!({ "feature": name, "level": level, "requires": requires }))
    };
    Ok(format!("{}\n", features.iter().map(describe).collect::<Result<Value, String>>()?))
}

/// Describes a data directory as [`info`] does, in JSON.
fn info_json(directory: &Path) -> (String, bool) {
    let found = match properties(directory) {
        Ok(None) => Err("the directory is not formatted".to_owned()),
        Ok(Some(found)) => Ok(found),
        Err(problem) => Err(problem),
    };
    let described = json!({
        "directory": directory.display().to_string(),
        "cluster_id": found.as_ref().ok().map(|found| &found.cluster_id),
        "node_id": found.as_ref().ok().map(|found| found.node_id),
        "directory_id": found.as_ref().ok().map(|found| &found.directory_id),
        "problem": found.as_ref().err(),
    });
    (format!("{described}\n"), found.is_ok())
}

/// Describes a data directory. Also returns whether a node could start on it.
fn info(directory: &Path) -> (String, bool) {
    let shown = directory.display();
    if !directory.is_dir() {
        let what = if directory.exists() { "is not a directory" } else { "does not exist" };
        return (format!("Found problem:\n  {shown} {what}\n\n"), false);
    }
    let out = format!("Found log directory:\n  {shown}\n\n");
    let problem = match properties(directory) {
        Ok(Some(found)) => {
            let id = found.directory_id.map_or_else(String::new, |id| format!("directory.id={id}, "));
            let (cluster, node) = (found.cluster_id, found.node_id);
            return (
                out + &format!("Found metadata: {{cluster.id={cluster}, {id}node.id={node}, version=1}}\n\n"),
                true,
            );
        }
        Ok(None) => format!("{shown} is not formatted."),
        Err(problem) => problem,
    };
    (out + &format!("Found problem:\n  {problem}\n\n"), false)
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
