//! `coreline log-level`: prints and changes the log levels of running brokers.

use super::CommonArgs;
use super::table::table;
use crate::dry_run::DryRun;
use coreline_broker::diagnostics::{LOG_LEVELS, ROOT_LOGGER};
use coreline_client::each_node::{NodeClient, brokers, on_each};
use coreline_client::settings::{Kind, key_and_value};
use coreline_client::{Admin, check_with_reason, refused_with_reason};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Print or change the log levels of running brokers.
///
/// A change lasts until the broker restarts. The exit code is 1 if a broker could not be asked or refused the change.
#[derive(Debug, clap::Args)]
pub(crate) struct LogLevelArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// New levels, such as coreline.broker.replication=debug. A level without a logger is that of the root logger. The
    /// levels are off, error, warn, info, debug and trace.
    #[arg(value_name = "[LOGGER=]LEVEL", value_parser = parse_change)]
    levels: Vec<(String, String)>,
    /// Undo the changes of this logger; may be repeated.
    #[arg(long, value_name = "LOGGER")]
    reset: Vec<String>,
    /// Only this broker; may be repeated. By default, all brokers.
    #[arg(long, value_name = "ID")]
    broker: Vec<i32>,
    #[command(flatten)]
    dry_run: DryRun,
}

fn parse_change(text: &str) -> Result<(String, String), Error> {
    let (logger, level) = text.split_once('=').unwrap_or((ROOT_LOGGER, text));
    let level = level.trim().to_uppercase();
    if !LOG_LEVELS.contains(&level.as_str()) {
        return Err("expected LEVEL or LOGGER=LEVEL, with the level off, error, warn, info, debug or trace".into());
    }
    Ok((logger.trim().to_owned(), level))
}

/// The level of each logger.
type Levels = BTreeMap<String, String>;

/// Runs the command. Returns the levels after the change, and why brokers have not told them.
pub(crate) fn run(args: &LogLevelArgs) -> Result<(String, Vec<String>), Error> {
    let mut nodes = brokers(&args.common.access(TIMEOUT)?, &args.broker)?;
    let results = on_each(&mut nodes, |node| change_and_describe(node, args));
    let results: Vec<(i32, Result<Levels, Error>)> = nodes.iter().map(|node| node.id).zip(results).collect();
    let problems = results.iter().filter_map(|(id, result)| Some(format!("broker {id}: {}", result.as_ref().err()?)));
    Ok((if args.common.json { to_json(&results) } else { to_text(&results) }, problems.collect()))
}

fn change_and_describe(node: &mut NodeClient, args: &LogLevelArgs) -> Result<Levels, Error> {
    let (name, client) = (node.id.to_string(), node.client()?);
    if !args.levels.is_empty() || !args.reset.is_empty() {
        let set = args.levels.iter().map(|(logger, level)| (logger.as_str(), Some(level.as_str())));
        let changes = set.chain(args.reset.iter().map(|logger| (logger.as_str(), None)));
        if let Some(refused) =
            Admin::new(client).change_settings(Kind::BrokerLogger, &name, changes, args.dry_run.mode())?
        {
            let why = refused_with_reason(refused.error_code, refused.error_message.as_deref());
            let resets_root = args.reset.iter().any(|logger| logger == ROOT_LOGGER);
            let advice = if resets_root { "; run `coreline log-level info` instead" } else { "" };
            return Err(why.reworded(|why| format!("{why}{advice}")));
        }
    }
    let found = Admin::new(client).describe_resource(Kind::BrokerLogger, &name)?;
    check_with_reason(found.error_code, found.error_message.as_deref())?;
    let mut levels: Levels = found.configs.iter().map(key_and_value).gather();
    if args.dry_run.is_on {
        // Only the broker knows the level to which a logger returns.
        levels.extend(
            args.levels.iter().cloned().chain(args.reset.iter().map(|logger| (logger.clone(), "(reset)".to_owned()))),
        );
    }
    Ok(levels)
}

fn to_json(results: &[(i32, Result<Levels, Error>)]) -> String {
    let objects = results.iter().map(|(id, result)| {
        json!({ "broker": id, "levels": result.as_ref().ok(), "error": result.as_ref().err().map(Error::message) })
    });
    format!("{}\n", objects.collect::<Value>())
}

/// Prints a row for each logger, and a column for each broker.
fn to_text(results: &[(i32, Result<Levels, Error>)]) -> String {
    let known: Vec<(String, &Levels)> =
        results.iter().filter_map(|(id, result)| Some((format!("Broker {id}"), result.as_ref().ok()?))).collect();
    let loggers: BTreeSet<(bool, &String)> =
        known.iter().flat_map(|(_, levels)| levels.keys()).map(|logger| (logger != ROOT_LOGGER, logger)).gather();
    let row = |(_, logger): (bool, &String)| {
        let levels = known.iter().map(|(_, levels)| levels.get(logger).map_or("-", String::as_str));
        std::iter::once(logger.as_str()).chain(levels).map(str::to_owned).collect()
    };
    let headings: Vec<&str> =
        std::iter::once("Logger").chain(known.iter().map(|(heading, _)| heading.as_str())).collect();
    if known.is_empty() {
        String::new()
    } else {
        table(&headings, 0..0, &loggers.into_iter().map(row).collect::<Vec<_>>())
    }
}
