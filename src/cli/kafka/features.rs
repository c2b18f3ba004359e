//! `kafka-features`: prints and changes the levels of a cluster's features.

use super::client_config::{NodesArgs, connect_options};
use super::release_versions::{feature_dependencies, find, level_name, levels, parse_level, version_mapping};
use super::{TIMEOUT_MS, ToolResult, print};
use clap::{Parser, Subcommand};
use coreline_client::{check_code, error_message, str_bytes};
use coreline_cluster::controller::features::METADATA_VERSION;
use coreline_connection::{Client, host_port};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

pub(crate) const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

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
pub(crate) struct Levels {
    /// Deprecated: the new metadata.version, such as 3.3-IV3.
    #[arg(long, value_name = "RELEASE")]
    pub(crate) metadata: Option<String>,
    /// Set all features to the levels of this release of Kafka. `version-mapping` prints them.
    #[arg(long, value_name = "RELEASE")]
    pub(crate) release_version: Option<String>,
    /// A feature with its new level, such as group.version=1; may be repeated.
    #[arg(long = "feature", value_name = "NAME=LEVEL")]
    pub(crate) features: Vec<String>,
    /// Only check whether the levels can be changed.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// What to do with some features.
pub(crate) struct Update {
    /// `upgrade`, `downgrade` or `disable`.
    operation: &'static str,
    upgrade_type: i8,
    pub(crate) levels: BTreeMap<String, i16>,
    /// True if these are the levels of a release of Kafka.
    of_release: bool,
    dry_run: bool,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let mut update = match &args.command {
        Command::VersionMapping { release_version } => return version_mapping(release_version.as_deref()),
        Command::FeatureDependencies { features } => return feature_dependencies(features),
        Command::Describe { node_id } => {
            let mut client = any_node(args)?;
            if let Some(id) = node_id {
                client = node(args, &mut client, *id)?;
            }
            print(&described(&features(&mut client)?));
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
        return Err(format!("You must specify at least one feature to {}", update.operation));
    }
    let mut client = any_node(args)?;
    if update.of_release {
        leave_out_missing(&mut update.levels, &features(&mut client)?);
    }
    let (out, failed) = outcome(&update, &send(&mut client, &update)?);
    print(&out);
    let count = update.levels.len();
    if failed { Err(format!("{count} out of {count} operation(s) failed.")) } else { Ok(()) }
}

pub(crate) const fn downgrade(may_lose_metadata: bool) -> i8 {
    if may_lose_metadata { UNSAFE_DOWNGRADE } else { SAFE_DOWNGRADE }
}

/// Connects to any broker, or to the active controller.
fn any_node(args: &Args) -> Result<Client, String> {
    args.nodes.connect(&connect_options(args.command_config.as_deref())?)
}

/// Connects to the node with this id: a broker or a controller, like the one that `client` is connected to.
fn node(args: &Args, client: &mut Client, id: i32) -> Result<Client, String> {
    if id < 0 {
        return Err(format!("Invalid node id {id}: must be non-negative."));
    }
    let described = args.nodes.describe_cluster(client)?;
    let node = described.brokers.iter().find(|node| node.broker_id.0 == id);
    let node = node.ok_or_else(|| format!("--node-id {id}: the cluster has no node with this id"))?;
    let options = connect_options(args.command_config.as_deref())?;
    Ok(Client::connect(&host_port(&node.host, node.port), options)?)
}

pub(crate) fn features(client: &mut Client) -> Result<ApiVersionsResponse, String> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(str_bytes("coreline"))
        .with_client_software_version(str_bytes(env!("CARGO_PKG_VERSION")));
    let response = client.call(&request)?;
    check_code(response.error_code, None)?;
    Ok(response)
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

/// Removes the levels of features that a cluster does not have: a single node has no `kraft.version`, and an older cluster would
/// refuse all levels of the release.
pub(crate) fn leave_out_missing(levels: &mut BTreeMap<String, i16>, response: &ApiVersionsResponse) {
    let is_there = |name: &str| response.supported_features.iter().any(|feature| feature.name.as_str() == name);
    levels.retain(|name, level| *level == 0 || is_there(name));
}

/// Collects levels, and refuses a feature that is there twice.
fn once_each(all: impl Iterator<Item = Result<(String, i16), String>>) -> Result<BTreeMap<String, i16>, String> {
    let mut levels = BTreeMap::new();
    for one in all {
        let (name, level) = one?;
        if levels.insert(name.clone(), level).is_some() {
            return Err(format!("Feature {name} was specified more than once."));
        }
    }
    Ok(levels)
}

pub(crate) fn update(operation: &'static str, upgrade_type: i8, args: &Levels) -> Result<Update, String> {
    let new_levels = match &args.release_version {
        Some(_) if args.metadata.is_some() || !args.features.is_empty() => {
            return Err("Can not specify `release-version` with other feature flags.".to_owned());
        }
        Some(release) => {
            let metadata = find(release)?.level;
            // As in Kafka, an upgrade leaves out features that the release does not turn on.
            let others = levels(metadata).filter(|(_, level)| upgrade_type != UPGRADE || *level > 0);
            let all = std::iter::once((METADATA_VERSION, metadata)).chain(others);
            all.map(|(name, level)| (name.to_owned(), level)).collect()
        }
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

pub(crate) fn send(client: &mut Client, update: &Update) -> Result<UpdateFeaturesResponse, String> {
    let key = |(name, level): (&String, &i16)| {
        let key = FeatureUpdateKey::default().with_feature(str_bytes(name)).with_max_version_level(*level);
        key.with_upgrade_type(update.upgrade_type)
    };
    let request = UpdateFeaturesRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_feature_updates(update.levels.iter().map(key).collect())
        .with_validate_only(update.dry_run);
    Ok(client.call(&request)?)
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
    use kafka_protocol::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};

    fn parsed(args: &str) -> Result<Update, String> {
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
            assert_eq!(levels(args), Err(expected.to_owned()), "{args}");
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
