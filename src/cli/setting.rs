//! `coreline setting`: prints and changes the settings of running brokers. `coreline config` reads a node's file instead.

use super::CommonArgs;
use super::dry_run::DryRun;
use super::table::{lines, table};
use super::terminal::note;
use super::units::{setting, setting_in_words};
use crate::accept_loss_check;
use crate::refusal_wording::refusal;
use crate::secret_text::SecretText;
use coreline_client::each_node::{NodeClient, brokers};
use coreline_client::in_words::not_found;
use coreline_client::settings::{Kind, is_set_on_entity, show_in_effect};
use coreline_client::{Admin, ClusterAccess, refused_with_reason};
use coreline_config::changes_that_delete_records::{Changes, decides};
use coreline_config::{Source, Unused, topic_key, unused_settings};
use coreline_connection::Client;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Where a value comes from, in the order of precedence. All others are defaults.
const SOURCES: [(Source, &str); 3] =
    [(Source::DynamicBroker, "broker"), (Source::DynamicDefaultBroker, "cluster"), (Source::StaticBroker, "file")];

/// List, set and reset the settings of running brokers.
///
/// A change is stored in the cluster's metadata, and takes precedence over the configuration file.
#[derive(Debug, clap::Args)]
pub(crate) struct SettingArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// Only this broker. By default, a change is for all brokers that have no value of their own.
    #[arg(long, global = true, value_name = "ID")]
    broker: Option<i32>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the settings that were changed at run time, with their value and its source on each broker.
    List {
        /// Print these settings, changed or not.
        keys: Vec<String>,
        /// Print all settings.
        #[arg(long, conflicts_with = "keys")]
        all: bool,
    },
    /// Change settings without a restart.
    Set {
        /// The new values. Durations and sizes may have a unit, as in log.retention.ms=7d or log.retention.bytes=50Gi.
        #[arg(required = true, value_name = "KEY=VALUE")]
        settings: Vec<SecretText>,
        /// Also if that deletes records.
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Undo changes of settings.
    Reset {
        /// The settings.
        #[arg(required = true)]
        keys: Vec<String>,
        /// Also if that deletes records.
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// Runs the command. Returns its output.
pub(crate) fn run(args: &SettingArgs) -> Result<String, Error> {
    let mut nodes = brokers(&args.common.access(TIMEOUT)?, args.broker.as_slice())?;
    let (changes, dry_run, verb): (Vec<_>, _, _) = match &args.action {
        Action::List { keys, all } => return list(&mut nodes, keys, *all, args.common.json),
        Action::Set { settings, dry_run, .. } => {
            let changes = settings.iter().map(|text| setting(&text.0).map(|(key, value)| (key, Some(value))));
            (changes.collect::<Result<_, _>>()?, dry_run, dry_run.words("set", "would set"))
        }
        Action::Reset { keys, dry_run, .. } => {
            (keys.iter().map(|key| (key.as_str(), None)).collect(), dry_run, dry_run.words("reset", "would reset"))
        }
    };
    let set: Vec<(String, String)> =
        changes.iter().filter_map(|(key, value)| Some(((*key).to_owned(), value.clone()?))).collect();
    let unused = unused_settings(&set);
    check_effect(&unused)?;
    // Only a broker itself changes its own settings. The empty name stands for all brokers.
    let (client, name) = match args.broker {
        Some(id) => (nodes[0].client()?, id.to_string()),
        None => (&mut args.common.connect(TIMEOUT)?, String::new()),
    };
    check_loss(args, client, &changes)?;
    let asked = changes.iter().map(|(key, value)| (*key, value.as_deref()));
    if let Some(refused) = Admin::new(client).change_settings(Kind::Broker, &name, asked, dry_run.mode())? {
        return Err(refused_with_reason(refused.error_code, refused.error_message.as_deref()));
    }
    // Only durations and sizes are repeated: other values may be passwords.
    let keys: Vec<&str> = changes.iter().map(|(key, _)| *key).collect();
    if args.broker.is_none() {
        note_own_values(&mut nodes, &keys);
    }
    let whom = args.broker.map_or_else(|| "all brokers".to_owned(), |id| format!("broker {id}"));
    let text = lines(changes.iter().map(|(key, value)| {
        let echo = match value.as_deref().and_then(|value| setting_in_words(key, value)) {
            _ if unused.iter().any(|unused| unused.key == *key) => ", where it has no effect".to_owned(),
            Some(words) => format!(": {words}"),
            None => String::new(),
        };
        format!("{verb} {key} for {whom}{echo}")
    }));
    Ok(crate::json_or_text(args.common.json, json!({ "broker": args.broker, "keys": keys }), text))
}

/// Objects to settings that would be stored, and have no effect.
fn check_effect(unused: &[Unused]) -> Result<(), Error> {
    let (of_topics, others): (Vec<_>, Vec<_>) = unused.iter().partition(|unused| topic_key(&unused.key).is_ok());
    // Kafka obeys these, and automation sets them for both.
    others.iter().for_each(|Unused { key, why }| note(format_args!("warning: {key} has no effect in Coreline: {why}")));
    let of_topic = |Unused { key, why }: &Unused| {
        format!(
            "{key} has no effect for brokers: {why}. For one topic, run `coreline topic alter TOPIC --config {key}=VALUE`"
        )
    };
    let mistakes: Vec<String> = of_topics.into_iter().map(of_topic).collect();
    if mistakes.is_empty() { Ok(()) } else { Err(mistakes.join("; ").into()) }
}

/// Refuses changes that delete records, unless that is accepted. A change of one broker counts for all partitions, because that
/// broker may come to lead any.
fn check_loss(args: &SettingArgs, client: &mut Client, changes: &[(&str, Option<String>)]) -> Result<(), Error> {
    let changes = changes.iter().filter(|(key, _)| decides(key));
    let changes: Changes = changes.map(|(key, value)| ((*key).to_owned(), value.clone())).gather();
    if changes.is_empty() {
        return Ok(());
    }
    let is_accepted =
        matches!(args.action, Action::Set { accept_loss: true, .. } | Action::Reset { accept_loss: true, .. });
    let source = if args.broker.is_some() { Source::DynamicBroker } else { Source::DynamicDefaultBroker };
    let access = args.common.access(TIMEOUT)?;
    let count = |client: &mut Client| -> Result<accept_loss_check::Losses, Error> {
        if !accept_loss_check::sees_all_topics(client)? {
            return Err(failure!("it also applies to {}", accept_loss_check::HIDDEN));
        }
        accept_loss_check::count(&access, &accept_loss_check::cuts(client, BTreeMap::new(), (source, &changes))?)
    };
    match count(client) {
        Ok(losses) => accept_loss_check::check_accepted(client, &losses, is_accepted),
        Err(_) if is_accepted => Ok(()),
        Err(why) => {
            let what = format!("this change may delete records, which could not be counted: {why}");
            Err(refusal(&what, &["--accept-loss"]).into())
        }
    }
}

/// Returns the settings of the first broker that describes them to this user. A hidden one has no value.
pub(crate) fn settings_of_a_broker(access: &ClusterAccess) -> Option<BTreeMap<String, Option<String>>> {
    let mut nodes = brokers(access, &[]).ok()?;
    let found = nodes.iter_mut().filter(|node| !node.is_fenced).find_map(|node| {
        let id = node.id.to_string();
        Admin::new(node.client().ok()?).settings(Kind::Broker, &id).ok()
    })?;
    Some(found.iter().map(|one| (one.name.to_string(), one.value.as_deref().map(str::to_owned))).gather())
}

/// Names the brokers on which a change for all brokers has no effect.
fn note_own_values(nodes: &mut [NodeClient], keys: &[&str]) {
    for node in nodes {
        let id = node.id;
        let found = node.client().and_then(|client| Admin::new(client).settings(Kind::Broker, &id.to_string()));
        for own in found.iter().flatten().filter(|one| one.config_source == Source::DynamicBroker.wire()) {
            if let Some(key) = keys.iter().find(|key| **key == own.name.as_str()) {
                note(format_args!(
                    "broker {id} keeps its own value: to remove it, run 'coreline setting reset {key} --broker {id}'"
                ));
            }
        }
    }
}

/// Names the brokers that cannot be asked on standard error, and fails only if none can.
fn list(nodes: &mut [NodeClient], keys: &[String], all: bool, as_json: bool) -> Result<String, Error> {
    let (mut objects, mut rows, mut problems) = (Vec::new(), Vec::new(), Vec::new());
    for node in &mut *nodes {
        let (id, name) = (node.id, node.id.to_string());
        let mut found = match node.client().and_then(|client| Admin::new(client).settings(Kind::Broker, &name)) {
            Ok(found) => found,
            Err(why) => {
                problems.push(format!("broker {id}: {why}"));
                continue;
            }
        };
        if let Some(key) = keys.iter().find(|key| found.iter().all(|known| known.name.as_str() != *key)) {
            return Err(not_found("setting", key).into());
        }
        let is_stored = |source| [name.as_str(), ""].iter().any(|name| is_set_on_entity(Kind::Broker, name, source));
        let changed: Vec<bool> = found.iter().map(|one| is_stored(one.config_source)).collect();
        show_in_effect(&mut found);
        for (one, is_changed) in found.into_iter().zip(changed) {
            if all || keys.iter().any(|key| key == one.name.as_str()) || keys.is_empty() && is_changed {
                let source = SOURCES.iter().find(|(source, _)| source.wire() == one.config_source);
                let (key, value, source) =
                    (one.name.as_str(), one.value.as_deref(), source.map_or("default", |known| known.1));
                objects.push(json!({ "broker": id, "key": key, "value": value, "source": source,
                    "sensitive": one.is_sensitive, "read_only": one.read_only }));
                let value = value.unwrap_or(if one.is_sensitive { "(hidden)" } else { "-" });
                rows.push([&name, key, source, value].map(str::to_owned).to_vec());
            }
        }
    }
    if problems.len() == nodes.len() {
        return Err(problems.join("; ").into());
    }
    problems.iter().for_each(|problem| super::print_error(problem));
    let text = table(&["Broker", "Setting", "Source", "Value"], 0..0, &rows);
    Ok(crate::json_or_text(as_json, Value::from(objects), text))
}
