//! `coreline apply` and `coreline export`: topics, settings and rights as a file. The format and the difference are in
//! `coreline_desired_state`; the files here ask the cluster and change it, with Kafka's Admin API.
//!
//! A run keeps no state. It compares the file with the cluster each time, so an interrupted one is simply repeated.

mod checks;
mod cluster;
pub(crate) mod export;
mod min_in_sync;
mod mirrored_topics;
mod requests;

use crate::dry_run::DryRun;
use crate::refusal_wording::refusal;
use crate::table::lines;
use crate::terminal::{self, note};
use crate::{CommonArgs, print_error, units};
use checks::Findings;
use cluster::{Cluster, Sections};
use coreline_client::in_words::{counted, printable};
use coreline_client::quotas::parse_quota;
use coreline_client::topic_changes::Mode;
use coreline_desired_state::BYTES_MAX;
use coreline_desired_state::plan::{Plan, plan};
use coreline_desired_state::read::{Units, read};
use coreline_desired_state::state::{File, Problem};
use coreline_desired_state::summary::{Change, changes};
use coreline_formats::cold::Order;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use coreline_security::Principal;
use serde_json::{Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Longer than the time that the requests give the controller.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The exit code of a dry run that has found a difference. 1 is for failures, and 2 for an invalid command line.
const DRIFT: u8 = 3;
/// The most lines of one kind on standard error.
const LISTED_MAX: usize = 50;

const UNITS: Units = Units {
    setting: |key, value| units::setting(&format!("{key}={value}")).map(|(_, value)| value),
    quota: |key, value| parse_quota(&format!("{key}={value}")).map(|(_, value)| value),
};

/// Make topics, cluster settings, roles, ACLs and quotas match a file.
///
/// The file has the format of 'coreline export'. It is checked as a whole, and the difference is printed, before anything
/// changes. If a run is interrupted, repeat it. With --dry-run, the exit code is 3 if the cluster differs from the file.
#[derive(Debug, clap::Args)]
pub(crate) struct ApplyArgs {
    /// A YAML file, or - for standard input.
    file: PathBuf,
    #[command(flatten)]
    common: CommonArgs,
    /// Also delete what the file lacks, within its prefixes. Internal, protected and mirrored topics always stay.
    #[arg(long)]
    prune: bool,
    /// Allow changes that delete records, or that lower min.insync.replicas.
    #[arg(long)]
    accept_loss: bool,
    /// Allow changes that lift a denial, add one without effect, or delete the last ACL of a resource.
    #[arg(long)]
    accept_exposure: bool,
    /// Your own principal, such as User:alice, which must not be locked out. Only Kafka's brokers do not tell it.
    #[arg(long, value_parser = parse_principal)]
    principal: Option<Principal>,
    #[command(flatten)]
    dry_run: DryRun,
}

fn parse_principal(text: &str) -> Result<Principal, Error> {
    Principal::parse(text).ok_or_else(|| failure!("expected a principal such as User:{text}"))
}

/// Reads any bytes as a file of `coreline apply`.
///
/// # Panics
/// If a valid file changes its meaning when it is written and read again.
#[doc(hidden)]
pub fn fuzz_desired_state(data: &[u8]) {
    if let Ok(text) = decode(data) {
        coreline_desired_state::fuzz(&text, UNITS);
    }
}

/// Runs the command, which prints its output itself.
pub(crate) fn run(args: &ApplyArgs) -> ExitCode {
    apply(args).unwrap_or_else(|problem| {
        print_error(problem.message());
        ExitCode::FAILURE
    })
}

fn apply(args: &ApplyArgs) -> Result<ExitCode, Error> {
    let file = read(&read_text(&args.file)?, UNITS).map_err(|problems| args.failure(problems, UNCHANGED))?;
    if args.prune && file.prefixes.0.is_empty() {
        return Err(failure!(
            "--prune looks only within the prefixes of the file, and {} has none: write prefixes: [\"\"] to claim everything, \
             as `coreline export --prefix ''` does; {UNCHANGED}",
            args.file.display()
        ));
    }
    let mut cluster = Cluster::connect(args.common.access(TIMEOUT)?)?;
    let (plan, findings) = terminal::with_clock(None, || compare(args, &file, &mut cluster))?;
    let changes = changes(&plan);
    let unaccepted = report(args, &changes, &plan, &findings)?;
    if !findings.problems.is_empty() {
        return Err(args.failure(findings.problems, UNCHANGED));
    }
    let count = counted(changes.len(), "change");
    let result = match (changes.is_empty(), args.dry_run.is_on) {
        (true, _) => "The cluster matches the file.".to_owned(),
        (false, true) if unaccepted.is_empty() => format!("Would make {count}."),
        (false, true) => format!("Would make {count}, with {}.", unaccepted.join(" and ")),
        (false, false) if unaccepted.is_empty() => {
            let failed = terminal::with_clock(None, || requests::send(&mut cluster.client, &file, &plan, Mode::Apply));
            match failed {
                Ok(problems) if problems.is_empty() => format!("Made {count}."),
                Ok(problems) => return Err(args.failure(problems, INTERRUPTED)),
                Err(why) => return Err(why.reworded(|why| format!("{why}; {INTERRUPTED}"))),
            }
        }
        (false, false) => return Err(refusal("the file has the effects in the warnings above", &unaccepted).into()),
    };
    let output = if args.common.json { to_json(&changes, &plan, &findings).to_string() } else { result };
    terminal::print(&(output + "\n"))?;
    Ok(ExitCode::from(if args.dry_run.is_on && !changes.is_empty() { DRIFT } else { 0 }))
}

const UNCHANGED: &str = "nothing was changed";
const INTERRUPTED: &str = "some changes may have been made, and running the command again makes the rest";

fn read_text(path: &Path) -> Result<String, Error> {
    let failed = |cause: std::io::Error| failure!("{}: {cause}", path.display());
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path).map_err(failed)?)
    };
    let mut bytes = Vec::new();
    input.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > BYTES_MAX {
        return Err(failure!("{}: expected at most {} MiB: split the file by prefix", path.display(), BYTES_MAX >> 20));
    }
    let text = decode(&bytes).map_err(|cause| failure!("{}: {cause}", path.display()))?;
    Ok(text.into_owned())
}

fn compare(args: &ApplyArgs, file: &File, cluster: &mut Cluster) -> Result<(Plan, Findings), Error> {
    let is_listed = |name: &str| file.state.topics.as_ref().is_some_and(|topics| topics.contains_key(name));
    let mut now = cluster.state(Sections::needed_by(file), |name| is_listed(name) || file.prefixes.claim(name))?;
    // An export has these values, and must match the cluster that it was taken from.
    cluster.add_inherited(&mut now, |name, _, value| {
        let listed = file.state.topics.as_ref().and_then(|topics| topics.get(name)?.config.get(min_in_sync::KEY));
        listed.is_some_and(|listed| listed == value)
    });
    let has_unlisted = now.topics.iter().flatten().any(|(name, _)| !is_listed(name));
    let mirrored = if has_unlisted && args.prune { cluster.mirrored_topics()? } else { Default::default() };
    let mut plan = plan(file, &now, &mirrored, args.prune);
    plan.problems.extend(mirrored_topics::refusals(cluster, file, &plan)?);
    let findings = checks::check(cluster, (file, &now), &plan, args.principal.as_ref())?;
    Ok((plan, findings))
}

/// Prints the difference and its consequences. Returns the flags that the command lacks.
fn report(args: &ApplyArgs, changes: &[Change], plan: &Plan, findings: &Findings) -> Result<Vec<&'static str>, Error> {
    if !args.common.json {
        terminal::print(&lines(changes.iter().map(ToString::to_string)))?;
    }
    note_some(plan.kept.iter().map(|kept| format!("Note: {kept}")));
    note_some(findings.warnings.iter().map(|warning| format!("WARNING: {}: {warning}", args.file.display())));
    let losses = findings.losses.iter().map(|(topic, records)| crate::accept_loss_check::in_words(topic, *records));
    note_some(losses.map(|loss| format!("WARNING: this {loss}")));
    note_some(findings.lowered.iter().map(|lowered| format!("WARNING: this {lowered}")));
    note_some(findings.exposures.iter().map(|exposure| format!("WARNING: this {exposure}")));
    let flags = [
        (findings.losses.len() + findings.lowered.len() > 0 && !args.accept_loss).then_some("--accept-loss"),
        (!findings.exposures.is_empty() && !args.accept_exposure).then_some("--accept-exposure"),
    ];
    Ok(flags.into_iter().flatten().collect())
}

fn note_some(all: impl ExactSizeIterator<Item = String>) {
    let more = all.len().saturating_sub(LISTED_MAX);
    all.take(LISTED_MAX).for_each(|line| note(printable(&line)));
    if more > 0 {
        note(format_args!("… and {more} more"));
    }
}

impl ApplyArgs {
    /// Prints problems, and returns the last line of the failure.
    fn failure(&self, mut problems: Vec<Problem>, outcome: &str) -> Error {
        problems.order();
        problems.dedup();
        note_some(problems.iter().map(|problem| format!("{}: {problem}", self.file.display())));
        failure!("{}; {outcome}", counted(problems.len(), "error"))
    }
}

fn to_json(changes: &[Change], plan: &Plan, findings: &Findings) -> Value {
    let change = |Change { action, kind, name, details }: &Change| json!({ "action": action.name(), "kind": kind, "name": name, "details": details });
    json!({
        "changes": changes.iter().map(change).collect::<Value>(),
        "kept": plan.kept,
        "records_at_risk": findings.losses,
        "lowered": findings.lowered,
        "exposures": findings.exposures,
        "warnings": findings.warnings.iter().map(ToString::to_string).collect::<Value>(),
    })
}
