//! `kafka-features`: prints and changes the levels of a cluster's features.

use super::connection::{NodesArgs, connect_options};
use super::{ToolResult, print};
use clap::{Parser, Subcommand};
use coreline_client::features::{UPGRADE, downgrade, leave_out_missing, levels_of_release, once_each};
use coreline_client::release_versions::{dependencies, find, level_name, mapping, parse_level};
use coreline_client::topic_changes::Mode;
use coreline_client::{Admin, error_message};
use coreline_cluster::controller::features::METADATA_VERSION;
use coreline_connection::{Client, host_port};
use coreline_formats::{Error, failure};
use kafka_protocol::messages::{ApiVersionsResponse, UpdateFeaturesResponse};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

/// Describe, upgrade and downgrade the feature levels of a cluster.
#[derive(Debug, Parser)]
#[command(name = "kafka-features", version)]
pub(super) struct Args {
    #[command(flatten)]
    nodes: NodesArgs,
    /// A properties file with settings of the client: client.id, request.timeout.ms, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the feature levels that a node supports, and the finalized levels of the cluster.
    Describe {
        /// The broker to ask, or with --bootstrap-controller the controller; by default any.
        #[arg(long, value_name = "ID")]
        node_id: Option<i32>,
    },
    /// Upgrade feature levels.
    Upgrade(Levels),
    /// Downgrade feature levels.
    Downgrade {
        #[command(flatten)]
        levels: Levels,
        /// Downgrade even if metadata is lost.
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
    /// Disable features by downgrading them to level 0.
    Disable {
        /// A feature; may be repeated.
        #[arg(long = "feature", value_name = "NAME")]
        features: Vec<String>,
        /// Only check whether the features can be disabled.
        #[arg(long)]
        dry_run: bool,
        /// Disable the features even if metadata is lost.
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
    /// Print the levels of all features that belong to a release of Kafka.
    VersionMapping {
        /// The release, such as 4.0 or 4.0-IV3; by default the newest.
        #[arg(long, value_name = "RELEASE")]
        release_version: Option<String>,
    },
    /// Print which other levels a feature level needs.
    FeatureDependencies {
        /// A feature with its level, such as metadata.version=17; may be repeated.
        #[arg(long = "feature", value_name = "NAME=LEVEL", required = true)]
        features: Vec<String>,
    },
}

/// The new levels.
#[derive(Debug, clap::Args)]
struct Levels {
    /// Deprecated: the new metadata.version, such as 3.3-IV3.
    #[arg(long, value_name = "RELEASE")]
    metadata: Option<String>,
    /// Set all features to the levels of this release of Kafka. `version-mapping` prints them.
    #[arg(long, value_name = "RELEASE")]
    release_version: Option<String>,
    /// A feature with its new level, such as group.version=1; may be repeated.
    #[arg(long = "feature", value_name = "NAME=LEVEL")]
    features: Vec<String>,
    /// Only check whether the levels can be changed.
    #[arg(long)]
    dry_run: bool,
}

/// What to do with some features.
struct Update {
    /// `upgrade`, `downgrade` or `disable`.
    operation: &'static str,
    upgrade_type: i8,
    levels: BTreeMap<String, i16>,
    /// True if these are the levels of a release of Kafka.
    of_release: bool,
    dry_run: bool,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let mut update = match &args.command {
        Command::VersionMapping { release_version } => {
            print(&mapping(release_version.as_deref())?);
            return Ok(());
        }
        Command::FeatureDependencies { features } => {
            for feature in features {
                print(&dependencies(feature)?);
            }
            return Ok(());
        }
        Command::Describe { node_id } => {
            let mut client = any_node(args)?;
            if let Some(id) = node_id {
                client = node(args, &mut client, *id)?;
            }
            print(&described(&Admin::new(&mut client).features()?));
            return Ok(());
        }
        Command::Upgrade(levels) => update("upgrade", UPGRADE, levels)?,
        Command::Downgrade { levels, is_unsafe } => update("downgrade", downgrade(*is_unsafe), levels)?,
        Command::Disable { features, dry_run, is_unsafe } => Update {
            operation: "disable",
            upgrade_type: downgrade(*is_unsafe),
            levels: once_each(features.iter().map(|name| Ok((name.clone(), 0))))?,
            of_release: false,
            dry_run: *dry_run,
        },
    };
    if update.levels.is_empty() {
        return Err(failure!("You must specify at least one feature to {}", update.operation));
    }
    let mut client = any_node(args)?;
    if update.of_release {
        leave_out_missing(&mut update.levels, &Admin::new(&mut client).features()?);
    }
    let mode = if update.dry_run { Mode::ValidateOnly } else { Mode::Apply };
    let response = Admin::new(&mut client).update_features(&update.levels, update.upgrade_type, mode)?;
    let (out, failed) = outcome(&update, &response);
    print(&out);
    let count = update.levels.len();
    if failed { Err(failure!("{count} out of {count} operation(s) failed.")) } else { Ok(()) }
}

/// Connects to any broker, or to the active controller.
fn any_node(args: &Args) -> Result<Client, Error> {
    args.nodes.connect(&connect_options(args.command_config.as_deref())?)
}

/// Connects to the node with this id: a broker or a controller, like the one that `client` is connected to.
fn node(args: &Args, client: &mut Client, id: i32) -> Result<Client, Error> {
    if id < 0 {
        return Err(failure!("Invalid node id {id}: must be non-negative."));
    }
    let described = args.nodes.describe_cluster(client)?;
    let node = described.brokers.iter().find(|node| node.broker_id.0 == id);
    let node = node.ok_or_else(|| failure!("--node-id {id}: the cluster has no node with this id"))?;
    let options = connect_options(args.command_config.as_deref())?;
    Ok(Client::connect(&host_port(&node.host, node.port), options)?)
}

fn described(response: &ApiVersionsResponse) -> String {
    let finalized = |name: &str| response.finalized_features.iter().find(|f| f.name.as_str() == name);
    let epoch = Some(response.finalized_features_epoch).filter(|epoch| *epoch >= 0);
    let epoch = epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
    let mut lines: Vec<String> = Vec::new();
    for feature in &response.supported_features {
        let name = feature.name.as_str();
        let level = finalized(name).map_or(0, |feature| feature.max_version_level);
        let [min, max, level] = [feature.min_version, feature.max_version, level].map(|l| level_name(name, l));
        lines.push(format!(
            "Feature: {name}\tSupportedMinVersion: {min}\tSupportedMaxVersion: {max}\t\
             FinalizedVersionLevel: {level}\tEpoch: {epoch}\n"
        ));
    }
    lines.sort();
    lines.concat()
}

fn update(operation: &'static str, upgrade_type: i8, args: &Levels) -> Result<Update, Error> {
    let new_levels = match &args.release_version {
        Some(_) if args.metadata.is_some() || !args.features.is_empty() => {
            return Err("Can not specify `release-version` with other feature flags.".into());
        }
        Some(release) => levels_of_release(release, upgrade_type)?,
        None => {
            let metadata = args.metadata.as_ref().map(|release| {
                print(" `metadata` flag is deprecated and may be removed in a future release.\n");
                find(release).map(|version| (METADATA_VERSION.to_owned(), version.level))
            });
            once_each(metadata.into_iter().chain(args.features.iter().map(|feature| parse_level(feature))))?
        }
    };
    let of_release = args.release_version.is_some();
    Ok(Update { operation, upgrade_type, levels: new_levels, of_release, dry_run: args.dry_run })
}

/// Returns a line for each feature, and whether the update has failed. The broker updates all features or none.
fn outcome(update: &Update, response: &UpdateFeaturesResponse) -> (String, bool) {
    let Update { operation, levels, dry_run, .. } = update;
    let failure =
        (response.error_code != 0).then(|| error_message(response.error_code, response.error_message.as_ref()));
    let mut out = String::new();
    for (name, level) in levels {
        let to = if *operation == "disable" { String::new() } else { format!(" to {level}") };
        let _ = match &failure {
            Some(message) => {
                let could_not = if *dry_run { "Can not" } else { "Could not" };
                writeln!(out, "{could_not} {operation} {name}{to}. {message}")
            }
            None => writeln!(out, "{name} {} {operation}d{to}.", if *dry_run { "can be" } else { "was" }),
        };
    }
    (out, failure.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::str_bytes;
    use kafka_protocol::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};

    fn parsed(args: &str) -> Result<Update, Error> {
        let args =
            Args::try_parse_from(["kafka-features"].into_iter().chain(args.split(' '))).expect("known arguments");
        match args.command {
            Command::Upgrade(levels) => update("upgrade", UPGRADE, &levels),
            Command::Downgrade { levels, is_unsafe } => update("downgrade", downgrade(is_unsafe), &levels),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn arguments_become_levels() {
        let levels = |args| parsed(args).map(|update| update.levels.into_iter().collect::<Vec<_>>());
        let one = |name: &str, level| Ok(vec![(name.to_owned(), level)]);
        assert_eq!(levels("upgrade --feature group.version=1"), one("group.version", 1));
        assert_eq!(levels("upgrade --metadata 4.0"), one("metadata.version", 25));
        assert_eq!(levels("upgrade --release-version 3.9").expect("a release").len(), 2, "metadata and kraft");
        let all = levels("downgrade --release-version 3.9 --unsafe").expect("a release");
        assert_eq!((all.len(), &all[1]), (7, &("group.version".to_owned(), 0)));
        assert_eq!(levels("upgrade"), Ok(Vec::new()));
        let release = "Can not specify `release-version` with other feature flags.";
        for (args, expected) in [
            ("upgrade --feature a=1 --feature a=2", "Feature a was specified more than once."),
            ("upgrade --release-version 4.0 --feature a=1", release),
            ("upgrade --release-version 4.0 --metadata 4.0", release),
            ("downgrade --feature a", "Can't parse feature=level string a: equals sign not found."),
        ] {
            assert_eq!(levels(args), Err(expected.into()), "{args}");
        }
    }

    /// The lines are those of Kafka's tool.
    #[test]
    fn each_feature_gets_a_line() {
        let done = UpdateFeaturesResponse::default();
        let refused = UpdateFeaturesResponse::default().with_error_code(95).with_error_message(Some(str_bytes("No.")));
        let levels = BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 2)]);
        for (operation, dry_run, response, expected) in [
            ("upgrade", false, &done, "a was upgraded to 1.\nb was upgraded to 2.\n"),
            ("downgrade", true, &done, "a can be downgraded to 1.\nb can be downgraded to 2.\n"),
            ("disable", false, &done, "a was disabled.\nb was disabled.\n"),
            ("upgrade", false, &refused, "Could not upgrade a to 1. No.\nCould not upgrade b to 2. No.\n"),
            ("disable", true, &refused, "Can not disable a. No.\nCan not disable b. No.\n"),
        ] {
            let (levels, of_release) = (levels.clone(), false);
            let update = Update { operation, upgrade_type: UPGRADE, levels, of_release, dry_run };
            assert_eq!(outcome(&update, response), (expected.to_owned(), response.error_code != 0));
        }
    }

    #[test]
    fn features_are_described_in_order() {
        let supported = |name: &str, max| {
            SupportedFeatureKey::default().with_name(str_bytes(name)).with_min_version(7).with_max_version(max)
        };
        let finalized =
            FinalizedFeatureKey::default().with_name(str_bytes("metadata.version")).with_max_version_level(29);
        let response = ApiVersionsResponse::default()
            .with_supported_features(vec![supported("metadata.version", 99), supported("a", 8)])
            .with_finalized_features(vec![finalized]);
        let line = |name: &str, levels: [&str; 3], epoch: &str| {
            let [min, max, level] = levels;
            format!(
                "Feature: {name}\tSupportedMinVersion: {min}\tSupportedMaxVersion: {max}\t\
                 FinalizedVersionLevel: {level}\tEpoch: {epoch}\n"
            )
        };
        let described_at = |epoch| described(&response.clone().with_finalized_features_epoch(epoch));
        let lines = |epoch: &str| {
            line("a", ["7", "8", "0"], epoch) + &line("metadata.version", ["3.3-IV3", "UNKNOWN 99", "4.2-IV1"], epoch)
        };
        assert_eq!([described_at(12), described_at(-1)], [lines("12"), lines("-")]);
    }
}
