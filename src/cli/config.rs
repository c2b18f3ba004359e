//! `coreline config`: checks and explains the settings of a node without starting it.

mod cluster_facts;
mod container_volume_checks;
pub(super) mod founding_marker;
mod in_effect;
pub(super) mod load;
pub(super) mod node_settings;
mod own_node;
mod preview;
#[cfg(feature = "uring")]
pub(super) mod reload;
mod retention_change_check;
mod this_host;
mod upgrade_notices;
pub(super) mod zookeeper;

use crate::tls_and_sasl_options;
use cluster_facts::{ClusterFacts, TIMEOUT};
use coreline_client::ClusterAccess;
use coreline_config::{Explained, Origin, Override, Unused, unused_settings};
use coreline_node::exit_codes::ExitReason;
use load::{Loaded, is_formatted};
use node_settings::NodeSettings;
use preview::Preview;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Check and explain the settings of a node.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Validate the configuration: print why the node would not start, settings that have no effect, and its role in its
    /// cluster. Before an upgrade, run it with the new binary, which also prints what will change.
    ///
    /// It compares the settings with the metadata in the node's data directory, if it can read that. A node of an earlier release
    /// is asked on its own listener if a protected topic depends on its retention. The exit code is 0 if the settings are valid, 2
    /// if they are not or that node does not tell, and 1 if the cluster of --bootstrap-server does not tell what is needed. Only
    /// startup checks that certificates, directories, ports and cores are usable.
    Check {
        #[command(flatten)]
        settings: SettingsArgs,
        /// Also ask the running cluster, through this broker.
        #[arg(long, value_name = "HOST:PORT")]
        bootstrap_server: Option<String>,
        #[command(flatten)]
        client: tls_and_sasl_options::ConfigArgs,
    },
    /// Print the effective value of each key, and where it comes from.
    ///
    /// Values that were set at run time come from the metadata in the node's data directory, if it can read that.
    Show {
        /// The same as --config.
        #[arg(conflicts_with = "config")]
        file: Option<PathBuf>,
        #[command(flatten)]
        settings: SettingsArgs,
    },
}

#[derive(Debug, clap::Args)]
struct SettingsArgs {
    #[command(flatten)]
    node: NodeSettings,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the command. The exit code is 0, or that of `coreline start` with invalid settings.
pub(crate) fn run(args: &ConfigArgs) -> ExitCode {
    let invalid = ExitCode::from(ExitReason::Configuration.code());
    let print = |text: String| super::finish(Ok((text, true)));
    let (settings, loaded) = match &args.action {
        Action::Show { file: Some(file), settings } => (settings, settings.node.load_file(file)),
        Action::Check { settings, .. } | Action::Show { settings, .. } => (settings, settings.node.load()),
    };
    let loaded = match loaded {
        Ok(loaded) => loaded,
        Err(problem) => {
            super::print_error(problem.message());
            return invalid;
        }
    };
    match (&args.action, &loaded.config) {
        (Action::Check { bootstrap_server, client, .. }, config) => {
            let ask = |(servers, node_id): (&String, i32)| {
                let access = ClusterAccess { servers: servers.clone(), options: client.options(TIMEOUT)? };
                ClusterFacts::ask(&access, node_id).map_err(|why| why.about("failed to ask the cluster"))
            };
            let node_id = config.as_ref().ok().map(|config| config.node_id);
            let found = match bootstrap_server.as_ref().zip(node_id).map(ask).transpose() {
                Ok(asked) => Findings::of(&loaded, settings.node.file(), asked, client),
                Err(why) => return super::finish(Err(why)),
            };
            let printed = print(if settings.json { found.json() } else { found.text() });
            if found.errors.is_empty() { printed } else { invalid }
        }
        (Action::Show { .. }, Ok(config)) => {
            let (all, has_metadata) = match in_effect::explained(config, &loaded.settings) {
                Ok(found) => found,
                Err(why) => return super::finish(Err(why)),
            };
            if !has_metadata {
                crate::terminal::note(format_args!(
                    "Values that were set at run time are missing, because {} has no metadata of this node that can be read. \
                     `coreline setting list --all` asks the running brokers.",
                    config.data_dir.display()
                ));
            }
            let part = config.part_in_cluster();
            print(if settings.json { as_json(&all) } else { format!("# {part}\n{}", as_text(&all)) })
        }
        (Action::Show { .. }, Err(errors)) => {
            errors.iter().for_each(|error| super::print_error(&error.to_string()));
            invalid
        }
    }
}

/// What `check` finds.
struct Findings<'a> {
    /// What keeps a node from starting.
    errors: Vec<String>,
    /// The node's part in its cluster; `None` if the settings cannot be read.
    cluster: Option<String>,
    /// The listeners that are not opened.
    not_opened: Vec<Unused>,
    /// What to know before the start.
    notes: Vec<String>,
    /// What the node will do otherwise than the release that its cluster runs.
    changes: Vec<String>,
    /// The settings that have no effect.
    unused: Vec<Unused>,
    /// The environment variables that are no settings.
    other_variables: &'a [String],
}

impl<'a> Findings<'a> {
    fn of(
        loaded: &'a Loaded,
        file: Option<&Path>,
        asked: Option<ClusterFacts>,
        client: &tls_and_sasl_options::ConfigArgs,
    ) -> Self {
        let Loaded { settings, config, other_variables, open_secrets, mistyped, of_volumes, misplaced } = loaded;
        let mistyped = mistyped.iter().map(ToString::to_string).chain(of_volumes.iter().cloned());
        let config = match config {
            Ok(config) => config,
            Err(errors) => {
                // Whether a listener or an authorizer would use the others is not known.
                let pairs: Vec<Override> = settings.iter().map(|s| (s.key.clone(), s.value.clone())).collect();
                return Self {
                    errors: errors.iter().map(ToString::to_string).collect(),
                    cluster: None,
                    not_opened: Vec::new(),
                    notes: mistyped.chain(open_secrets.iter().cloned()).collect(),
                    changes: Vec::new(),
                    unused: unused_settings(&pairs),
                    other_variables,
                };
            }
        };
        let advice = "format the data directory with coreline storage format before the first startup";
        let is_founder = config.founded_cluster().is_some() && founding_marker::is_usable(file);
        let format =
            (config.quorum.needs_others() && !is_founder && !is_formatted(&config.data_dir)).then(|| advice.to_owned());
        let Preview { refusals, notes, changes } = Preview::of(config, asked, client);
        Self {
            errors: misplaced.iter().cloned().chain(refusals).collect(),
            changes,
            cluster: Some(config.part_in_cluster()),
            not_opened: config.closed_listeners.clone(),
            notes: mistyped
                .chain(format)
                .chain(notes)
                .chain(config.notices())
                .chain(open_secrets.iter().cloned())
                .collect(),
            unused: config.unused.clone(),
            other_variables,
        }
    }

    /// Returns a line for each finding, the errors first, and each reason for settings without effect once; then the result.
    fn text(&self) -> String {
        let mut text = String::new();
        for error in &self.errors {
            let _ = writeln!(text, "error: {error}");
        }
        if let Some(cluster) = &self.cluster {
            let _ = writeln!(text, "cluster: {cluster}");
        }
        for listener in &self.not_opened {
            let _ = writeln!(text, "not opened: the listener {}: {}", listener.key, listener.why);
        }
        for note in &self.notes {
            let _ = writeln!(text, "note: {note}");
        }
        for change in &self.changes {
            let _ = writeln!(text, "change: {change}");
        }
        for (why, keys) in by_reason(&self.unused) {
            let _ = writeln!(text, "no effect: {}: {why}", keys.join(", "));
        }
        if !self.other_variables.is_empty() {
            let names = self.other_variables.join(", ");
            let _ = writeln!(text, "no effect: {names}: these environment variables do not match any setting");
        }
        match self.errors.len() {
            0 => text.push_str("The settings are valid.\n"),
            1 => text.push_str("The configuration is invalid: 1 error.\n"),
            count => text.push_str(&format!("The configuration is invalid: {count} errors.\n")),
        }
        text
    }

    fn json(&self) -> String {
        let reason = |unused: &Unused| serde_json::json!({ "key": unused.key, "why": unused.why });
        let listener = |closed: &Unused| serde_json::json!({ "listener": closed.key, "why": closed.why });
        let found = serde_json::json!({
            "valid": self.errors.is_empty(),
            "errors": self.errors,
            "cluster": self.cluster,
            "not_opened": self.not_opened.iter().map(listener).collect::<Vec<_>>(),
            "notes": self.notes,
            "changes": self.changes,
            "no_effect": self.unused.iter().map(reason).collect::<Vec<_>>(),
            "other_variables": self.other_variables,
        });
        format!("{found:#}\n")
    }
}

/// Groups settings by the reason why they have no effect, in the order in which the reasons appear.
fn by_reason(unused: &[Unused]) -> Vec<(&str, Vec<&str>)> {
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    for Unused { key, why } in unused {
        match groups.iter_mut().find(|(known, _)| known == why) {
            Some((_, keys)) => keys.push(key),
            None => groups.push((why.as_str(), vec![key.as_str()])),
        }
    }
    groups
}

/// The longest `key=value` for which sources stand below each other.
const COLUMN_MAX: usize = 70;

/// Returns a line for each key: `key=value`, then its source.
fn as_text(all: &[Explained]) -> String {
    let line = |e: &Explained| match &e.value {
        Some(value) => format!("{}={value}", e.key),
        None => format!("{} is not set", e.key),
    };
    let lines: Vec<String> = all.iter().map(line).collect();
    let lengths = lines.iter().map(|line| line.chars().count()).filter(|length| *length <= COLUMN_MAX);
    let width = lengths.max().unwrap_or_default();
    let mut text = String::new();
    for (line, explained) in lines.iter().zip(all) {
        let source = match explained.origin {
            Origin::File(number) => format!("file, line {number}"),
            Origin::Variable => "environment variable".to_owned(),
            Origin::Override => "override".to_owned(),
            Origin::Inherited => "taken from the other brokers".to_owned(),
            Origin::Cluster => "set at run time for all brokers".to_owned(),
            Origin::Broker => "set at run time for this broker".to_owned(),
            Origin::Synonym(key) => format!("synonym {key}"),
            Origin::Default => "default".to_owned(),
        };
        let effect = explained.without_effect.as_ref().map_or_else(String::new, |why| format!("; no effect: {why}"));
        let _ = writeln!(text, "{line:width$}  {source}{effect}");
    }
    text
}

fn as_json(all: &[Explained]) -> String {
    let one = |e: &Explained| {
        let mut entry = serde_json::json!({ "key": e.key, "value": e.value });
        let (source, detail) = match e.origin {
            Origin::File(line) => ("file", Some(("line", line.into()))),
            Origin::Variable => ("variable", None),
            Origin::Override => ("override", None),
            Origin::Inherited => ("inherited", None),
            Origin::Cluster => ("cluster", None),
            Origin::Broker => ("broker", None),
            Origin::Synonym(key) => ("synonym", Some(("synonym", key.into()))),
            Origin::Default => ("default", None),
        };
        entry["source"] = source.into();
        if let Some((name, value)) = detail {
            entry[name] = value;
        }
        if let Some(why) = &e.without_effect {
            entry["no_effect"] = why.as_str().into();
        }
        entry
    };
    let entries: Vec<serde_json::Value> = all.iter().map(one).collect();
    format!("{:#}\n", serde_json::Value::from(entries))
}

#[cfg(test)]
mod tests {
    use super::load::load;
    use super::*;

    fn loaded(overrides: &[(&str, &str)]) -> Loaded {
        let overrides: Vec<Override> = overrides.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        load(None, &[], &overrides).expect("there is no file")
    }

    fn checked(loaded: &Loaded) -> String {
        Findings::of(loaded, None, None, &tls_and_sasl_options::ConfigArgs::default()).text()
    }

    #[test]
    fn a_check_lists_errors_then_what_has_no_effect() {
        let said = checked(&loaded(&[
            ("num.io.threads", "8"),
            ("num.partition", "1"),
            ("socket.send.buffer.bytes", "1"),
            ("log.dirs", "a,a"),
            ("num.network.threads", "3"),
        ]));
        let lines: Vec<&str> = said.lines().collect();
        assert!(lines[0].starts_with("error: unknown configuration key \"num.partition\""), "{said}");
        assert!(lines[1].starts_with("error: invalid value a,a for configuration log.dirs"), "{said}");
        assert!(lines[2].starts_with("no effect: num.io.threads, num.network.threads: each core"), "{said}");
        assert!(lines[3].starts_with("no effect: socket.send.buffer.bytes: "), "{said}");
        assert_eq!(lines[4..], ["The configuration is invalid: 2 errors."]);
        let alone = "cluster: node 1 is broker and controller of a single-node cluster\n";
        assert_eq!(checked(&loaded(&[])), format!("{alone}The settings are valid.\n"));
        let controller = [("listeners", "A://127.0.0.1:1,C://:2"), ("controller.listener.names", "C")];
        let map = ("listener.security.protocol.map", "A:PLAINTEXT");
        let said = checked(&loaded(&[&controller[..], &[map]].concat()));
        let closed = "not opened: the listener C: it has no security protocol: add C:PLAINTEXT to \
                      listener.security.protocol.map\n";
        assert_eq!(said, format!("{alone}{closed}The settings are valid.\n"));
        let said = checked(&loaded(&[("ssl.client.auth", "required"), ("super.users", "User:a")]));
        let unused = "no effect: ssl.client.auth: no listener uses TLS or SASL\n\
                      no effect: super.users: authorizer.class.name is not set\n";
        assert_eq!(said, format!("{alone}{unused}The settings are valid.\n"));
    }

    #[test]
    fn a_check_names_variables_that_are_no_settings() {
        let variables =
            ["KAFKA_OPTS", "KAFKA_NUM_PARTITIONS", "KAFKA_HOME"].map(|name| (name.to_owned(), "1".to_owned()));
        let said = checked(&load(None, &variables, &[]).expect("there is no file"));
        let unused = "no effect: KAFKA_HOME, KAFKA_OPTS: these environment variables do not match any setting\n";
        assert!(said.ends_with(&format!("{unused}The settings are valid.\n")), "{said}");
    }

    #[test]
    fn a_check_tells_what_a_member_of_a_cluster_needs() {
        let said = checked(&loaded(&[
            ("process.roles", "broker"),
            ("controller.listener.names", "C"),
            ("controller.quorum.voters", "2@b:9093,3@c:9093"),
        ]));
        let lines: Vec<&str> = said.lines().collect();
        assert_eq!(lines[0], "cluster: node 1 is a broker of a cluster with the controllers 2@b:9093, 3@c:9093");
        assert!(lines[1].starts_with("note: ") && lines[1].contains("coreline storage format"), "{said}");
        assert_eq!(lines[2..], ["The settings are valid."]);
    }

    #[test]
    fn programs_can_read_a_check() {
        let found = |overrides: &[(&str, &str)]| -> serde_json::Value {
            let client = tls_and_sasl_options::ConfigArgs::default();
            serde_json::from_str(&Findings::of(&loaded(overrides), None, None, &client).json()).expect("JSON")
        };
        let valid = found(&[("num.io.threads", "8")]);
        assert_eq!((&valid["valid"], &valid["errors"]), (&true.into(), &serde_json::json!([])));
        assert_eq!(valid["no_effect"][0]["key"], "num.io.threads");
        let invalid = found(&[("num.partition", "1"), ("num.io.threads", "8")]);
        assert_eq!((&invalid["valid"], &invalid["cluster"]), (&false.into(), &serde_json::Value::Null));
        assert!(invalid["errors"][0].as_str().is_some_and(|error| error.contains("num.partition")), "{invalid}");
        assert_eq!(invalid["no_effect"][0]["key"], "num.io.threads");
    }

    #[test]
    fn the_output_names_the_source_of_each_value() {
        let loaded = loaded(&[("num.partitions", "3"), ("broker.id", "4"), ("ssl.key.password", "secret")]);
        let all = coreline_config::explain(loaded.config.as_ref().expect("valid"), &loaded.settings);
        let text = as_text(&all);
        let line = |key: &str| text.lines().find(|line| line.starts_with(key)).expect(key);
        let words = |key: &str| line(key).split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(words("num.partitions="), "num.partitions=3 override");
        assert_eq!(words("node.id="), "node.id=4 synonym broker.id");
        assert_eq!(words("broker.rack"), "broker.rack is not set default");
        assert!(words("ssl.key.password=").starts_with("ssl.key.password=[hidden] override; no effect: "));
        let json: serde_json::Value = serde_json::from_str(&as_json(&all)).expect("JSON");
        let entry = |key: &str| json.as_array().expect("a list").iter().find(|e| e["key"] == key).expect(key).clone();
        assert_eq!(
            entry("node.id"),
            serde_json::json!({ "key": "node.id", "value": "4", "source": "synonym", "synonym": "broker.id" })
        );
        assert_eq!(entry("num.partitions")["source"], "override");
        assert!(entry("broker.rack")["value"].is_null() && entry("ssl.key.password")["no_effect"].is_string());
    }

    #[test]
    fn a_check_explains_values_that_are_written_for_a_shell() {
        let said = checked(&loaded(&[("num.partitions", "3 # enough")]));
        assert!(said.starts_with("error: invalid value") && said.contains("did you mean num.partitions=3?"), "{said}");
        let said = checked(&loaded(&[("broker.rack", "\"a\"")]));
        assert!(said.ends_with("did you mean broker.rack=a?\nThe settings are valid.\n"), "{said}");
    }

    #[test]
    fn a_check_refuses_what_startup_refuses() {
        let said = checked(&loaded(&[("zookeeper.connect", "z:2181"), ("broker.id", "2"), ("log.dirs", "/missing")]));
        assert!(said.starts_with("error: these settings are for several brokers"), "{said}");
        let said = checked(&loaded(&[("coreline.backup.interval.ms", "1000")]));
        assert!(said.starts_with("error: coreline.backup.interval.ms requires"), "{said}");
    }
}
