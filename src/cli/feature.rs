//! `coreline feature`: prints and changes the feature levels of a cluster, with the requests of `kafka-features`.

use super::CommonArgs;
use super::dry_run::DryRun;
use super::table::{lines, table};
use coreline_client::features::{UPGRADE, downgrade, leave_out_missing, levels_of_release, once_each};
use coreline_client::in_words::not_found;
use coreline_client::release_versions::{level_name, parse_level};
use coreline_client::{Admin, check_with_reason};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::ApiVersionsResponse;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Longer than the controller may take for a change.
const TIMEOUT: Duration = Duration::from_secs(65);

/// List, upgrade and downgrade the feature levels of the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct FeatureArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the level of each feature, and the levels that the broker supports.
    List,
    /// Raise feature levels. Afterwards, older releases may be unable to run the cluster.
    Upgrade(Target),
    /// Lower feature levels. Level 0 disables a feature.
    Downgrade {
        #[command(flatten)]
        target: Target,
        /// Downgrade even if metadata is lost.
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
}

#[derive(Debug, clap::Args)]
struct Target {
    /// Features with their new levels, such as group.version=1.
    #[arg(value_name = "NAME=LEVEL", required_unless_present = "release_version")]
    levels: Vec<String>,
    /// Set all features to the levels of this release of Kafka, such as 4.2.
    #[arg(long, value_name = "RELEASE", conflicts_with = "levels")]
    release_version: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Runs the command. Returns its output.
pub(crate) fn run(args: &FeatureArgs) -> Result<String, Error> {
    let mut client = args.common.connect(TIMEOUT)?;
    let described = Admin::new(&mut client).features()?;
    let (known, as_json) = (levels(&described), args.common.json);
    let (kind, target) = match &args.action {
        Action::List => return Ok(list(&known, as_json)),
        Action::Upgrade(target) => (UPGRADE, target),
        Action::Downgrade { target, is_unsafe } => (downgrade(*is_unsafe), target),
    };
    let Target { levels, release_version, dry_run } = target;
    let mut wanted = match release_version {
        Some(release) => levels_of_release(release, kind)?,
        None => once_each(levels.iter().map(|level| parse_level(level)))?,
    };
    if release_version.is_some() {
        leave_out_missing(&mut wanted, &described);
    } else if let Some(name) = wanted.keys().find(|name| !known.contains_key(name.as_str())) {
        return Err(failure!("{}; 'coreline feature list' shows all features", not_found("feature", name)));
    }
    let response = Admin::new(&mut client).update_features(&wanted, kind, dry_run.mode())?;
    check_with_reason(response.error_code, response.error_message.as_deref())?;
    let changes = wanted.iter().map(|(name, to)| (name, known.get(name.as_str()).map_or(0, |[level, ..]| *level), *to));
    if as_json {
        let objects = changes.map(|(name, from, to)| json!({ "feature": name, "previous_level": from, "level": to }));
        return Ok(format!("{}\n", objects.collect::<Value>()));
    }
    Ok(lines(changes.map(|(name, from, to)| {
        if from == to {
            format!("{name} stays at {to}")
        } else {
            format!("{} {name} from {from} to {to}", dry_run.words("changed", "would change"))
        }
    })))
}

/// Returns the level of each feature, and the lowest and the highest that the broker supports.
fn levels(described: &ApiVersionsResponse) -> BTreeMap<&str, [i16; 3]> {
    let all = described.supported_features.iter().map(|feature| {
        let finalized = described.finalized_features.iter().find(|finalized| finalized.name == feature.name);
        let level = finalized.map_or(0, |finalized| finalized.max_version_level);
        (feature.name.as_str(), [level, feature.min_version, feature.max_version])
    });
    all.gather()
}

fn list(known: &BTreeMap<&str, [i16; 3]>, as_json: bool) -> String {
    if as_json {
        let objects = known
            .iter()
            .map(|(name, [level, min, max])| json!({ "feature": name, "level": level, "min": min, "max": max }));
        return format!("{}\n", objects.collect::<Value>());
    }
    let rows = known.iter().map(|(name, levels)| {
        let release = Some(level_name(name, levels[0])).filter(|release| *release != levels[0].to_string());
        [(*name).to_owned()]
            .into_iter()
            .chain(levels.map(|level| level.to_string()))
            .chain([release.unwrap_or_default()])
            .collect()
    });
    table(&["Feature", "Level", "Min", "Max", "Release"], 1..4, &rows.collect::<Vec<_>>())
}
