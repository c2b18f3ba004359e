//! `coreline tune`: compares the settings of a machine with what `src/docs/tuning.md` advises, and changes those that are
//! safe to change.
//!
//! | file | job |
//! | --- | --- |
//! | `host` | reads and writes `/sys` and `/proc` below a root, which tests replace with a fixture |
//! | `kernel_text` | the formats of these files |
//! | `machine` | the CPUs, disks and process that a node uses |
//! | `checks` | one function for each piece of advice |
//! | `changes` | applies changes, and records how to undo them |

mod changes;
mod checks;
mod host;
pub(crate) mod kernel_text;
mod machine;

pub use kernel_text::fuzz_kernel_text;

use super::config::load::load;
use super::table::{joined, table};
use crate::dry_run::DryRun;
use changes::{Attempt, Outcome};
use checks::{CHECKS, Check, Finding, State};
use clap::builder::PossibleValuesParser;
use coreline_client::in_words::printable;
use coreline_config::{BrokerConfig, Override, parse_override};
use coreline_formats::Error;
use host::Host;
use machine::Machine;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// The configuration of the package.
const USUAL_CONFIG: &str = "/etc/coreline/server.properties";

/// Check the operating system's settings for a node on this machine, and optionally apply the recommended ones.
///
/// Without --apply or --undo, nothing is changed, and the exit code is 1 if a check has the state "change" or "manual".
/// With them, root is required, and the exit code is 1 if a change fails. Changes last until the machine reboots; the
/// systemd unit coreline-tune.service applies them at each boot.
#[derive(Debug, clap::Args)]
pub struct TuneArgs {
    /// The node's configuration file, for its cores and directories; by default /etc/coreline/server.properties, if it
    /// exists.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting that takes precedence over the file; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<Override>,
    /// Make the changes of all checks in the state "change", and record the previous values.
    #[arg(long)]
    apply: bool,
    /// Restore the values that --apply has replaced.
    #[arg(long, conflicts_with_all = ["apply", "skip", "config", "overrides"])]
    undo: bool,
    /// Leave out these checks, separated by commas.
    #[arg(long, value_name = "CHECK", value_delimiter = ',', value_parser = PossibleValuesParser::new(CHECKS.iter().map(|check| check.name)))]
    skip: Vec<String>,
    /// The directory that contains sys, proc, run and the node's directories, such as the host's root in a container.
    #[arg(long, default_value = "/", value_name = "DIR")]
    root: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Runs the command. Returns the output, and whether the exit code is 0: see [`TuneArgs`].
pub(crate) fn run(args: &TuneArgs) -> Result<(String, bool), Error> {
    let host = Host::at(&args.root)?;
    let has_no_failure = |attempts: &[Attempt]| attempts.iter().all(|attempt| attempt.outcome != Outcome::Failed);
    if args.undo {
        let attempts = changes::undo(&host, args.dry_run)?;
        let text = match (args.json, attempts.is_empty()) {
            (true, _) => format!("{}\n", json!({ "changes": attempts })),
            (false, true) => "Nothing to undo: no changes are recorded since the machine booted.\n".to_owned(),
            (false, false) => attempts_in_words(&attempts),
        };
        return Ok((text, has_no_failure(&attempts)));
    }
    let machine = Machine::of(&host, &read_config(args, &host)?, machine::running_node(&host));
    let (mut findings, mut attempts) = (inspect(&machine, &args.skip), Vec::new());
    if args.apply {
        attempts = changes::apply(
            &host,
            findings.iter().flat_map(|(_, finding)| finding.changes.clone()).collect(),
            args.dry_run,
        )?;
        findings = inspect(&machine, &args.skip);
    }
    let text = attempts_in_words(&attempts) + &to_text(&findings, args.apply);
    let output = crate::json_or_text(args.json, to_json(&findings, &attempts), text);
    Ok((output, if args.apply { has_no_failure(&attempts) } else { is_tuned(&findings) }))
}

fn read_config(args: &TuneArgs, host: &Host) -> Result<BrokerConfig, Error> {
    let file = args.config.clone().or_else(|| Some(host.real(USUAL_CONFIG)).filter(|file| file.exists()));
    load(file.as_deref(), &[], &args.overrides)?.config.map_err(|errors| joined(errors, "; ").into())
}

/// Returns what `coreline tune --json` prints about the node in this process. It changes nothing.
pub(super) fn report_of_this_node(config: &BrokerConfig) -> Value {
    match Host::at(Path::new("/")) {
        Ok(host) => to_json(&inspect(&Machine::of(&host, config, Some("self".to_owned())), &[]), &[]),
        Err(why) => json!({ "error": why.message() }),
    }
}

type Findings = Vec<(&'static Check, Finding)>;

fn inspect(machine: &Machine<'_>, skipped: &[String]) -> Findings {
    let checks = CHECKS.iter().filter(|check| skipped.iter().all(|name| name != check.name));
    checks.flat_map(|check| check.inspect(machine).into_iter().map(move |finding| (check, finding))).collect()
}

fn is_tuned(findings: &Findings) -> bool {
    findings.iter().all(|(_, finding)| !matches!(finding.state, State::Change | State::Manual))
}

fn to_json(findings: &Findings, attempts: &[Attempt]) -> Value {
    let object = |(check, finding): &(&Check, Finding)| {
        json!({ "check": check.name, "subject": finding.subject, "state": finding.state.name(), "present": finding.present,
            "wanted": finding.wanted, "why": check.why, "remedy": finding.remedy, "changes": finding.changes })
    };
    json!({ "tuned": is_tuned(findings), "checks": findings.iter().map(object).collect::<Value>(), "changes": attempts })
}

fn to_text(findings: &Findings, has_applied: bool) -> String {
    let row = |(check, finding): &(&Check, Finding)| {
        [finding.state.name(), check.name, &finding.subject, &finding.present, &finding.wanted]
            .map(str::to_owned)
            .to_vec()
    };
    let mut out =
        table(&["State", "Check", "Of", "Present", "Wanted"], 0..0, &findings.iter().map(row).collect::<Vec<_>>());
    let open: Vec<_> =
        findings.iter().filter(|(_, finding)| !matches!(finding.state, State::Ok | State::Absent)).collect();
    for of_check in open.chunk_by(|(a, _), (b, _)| a.name == b.name) {
        let _ = writeln!(out, "\n{}: {}", of_check[0].0.name, of_check[0].0.why);
        let mut remedies: Vec<&String> = of_check.iter().filter_map(|(_, finding)| finding.remedy.as_ref()).collect();
        remedies.dedup();
        remedies.iter().for_each(|remedy| _ = writeln!(out, "  {}", printable(remedy)));
    }
    if !has_applied && open.iter().any(|(_, finding)| finding.state == State::Change) {
        out.push_str("\nRun this command with --apply, as root, to make the changes in the state \"change\".\n");
    }
    out
}

fn attempts_in_words(attempts: &[Attempt]) -> String {
    let line = |Attempt { change, outcome, reason }: &Attempt| {
        let outcome = match outcome {
            Outcome::Changed => "changed",
            Outcome::Planned => "would change",
            Outcome::Skipped => "skipped",
            Outcome::Failed => "FAILED ",
        };
        let reason = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        printable(&format!("{outcome} {} from {} to {}{reason}", change.path, change.from, change.to)) + "\n"
    };
    attempts.iter().map(line).collect()
}
