//! `coreline log scrub`: makes the brokers verify their replicas, and prints what they find.

use crate::CommonArgs;
use crate::dry_run::DryRun;
use crate::terminal::{self, Progress};
use coreline_client::in_words::{counted, not_hosted, printable};
use coreline_client::leaders::Leaders;
use coreline_client::{Admin, check_with_reason, refused_with_reason};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::scrub::ScrubResponse;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(super) struct ScrubArgs {
    /// The topic. By default all topics.
    topic: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
    /// Verify only the replicas on this broker.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    dry_run: DryRun,
}

type Outcome = Result<ScrubResponse, Error>;

pub(super) fn run(args: &ScrubArgs) -> Result<bool, Error> {
    let mut cluster = Leaders::connect(&args.common.bootstrap_server, args.common.options(TIMEOUT)?)?;
    let brokers = brokers(&mut cluster, args)?;
    let begin = |id| (id, ask(&mut cluster, id, args.topic.as_deref(), !args.dry_run.is_on));
    let mut all: BTreeMap<i32, Outcome> = brokers.into_iter().map(begin).gather();
    let mut progress = Progress::start();
    while let left @ 1.. = all.values().flatten().map(|state| state.pending).sum::<i64>()
        && !args.dry_run.is_on
    {
        progress.show(|| format!("{} left", counted(left, "replica")));
        std::thread::sleep(POLL_INTERVAL);
        for (id, outcome) in &mut all {
            let Ok(ScrubResponse { broker_epoch, pending: 1.., .. }) = *outcome else { continue };
            let is_same = |state: ScrubResponse| {
                (state.broker_epoch == broker_epoch).then_some(state).ok_or_else(|| Error::from("it has restarted"))
            };
            *outcome = ask(&mut cluster, *id, args.topic.as_deref(), false).and_then(is_same);
        }
    }
    drop(progress);
    terminal::print(&match args.common.json {
        true => format!("{}\n", Value::from_iter(all.iter().map(to_json))),
        false => all.iter().map(|(id, outcome)| to_text(*id, outcome, args.dry_run.is_on)).collect(),
    })?;
    Ok(all.values().all(|outcome| outcome.as_ref().is_ok_and(|state| state.findings.is_empty())))
}

/// Returns the brokers to ask, also those that are down.
fn brokers(cluster: &mut Leaders, args: &ScrubArgs) -> Result<BTreeSet<i32>, Error> {
    let names = args.topic.as_deref().map(|name| [name]);
    let metadata = cluster.refresh(names.as_ref().map(|names| &names[..]))?;
    if let Some(name) = &args.topic {
        match metadata.topics.get(name).map_or(ErrorCode::UnknownTopicOrPartition, |topic| topic.error_code.into()) {
            ErrorCode::None => {}
            ErrorCode::UnknownTopicOrPartition => return Err(not_hosted("topic", name).into()),
            code => return Err(refused_with_reason(code.code(), None)),
        }
    }
    let mut ids: BTreeSet<i32> = metadata.topics.values().flat_map(|topic| topic.replicas.concat()).gather();
    // The user may not see all topics.
    ids.extend(metadata.nodes.iter().map(|node| node.id).filter(|_| args.topic.is_none()));
    Ok(args.broker.map_or(ids, |id| std::iter::once(id).gather()))
}

fn ask(cluster: &mut Leaders, broker: i32, topic: Option<&str>, begin: bool) -> Outcome {
    cluster.cluster().address_of(broker).ok_or("it is down, or no broker of this cluster")?;
    let response = Admin::new(cluster.client(broker)?).scrub(topic, begin);
    let response = response.map_err(|error| failure!("{error} (it has failed, or is not Coreline)"))?;
    check_with_reason(response.error_code, None).map(|()| response)
}

fn to_text(broker: i32, outcome: &Outcome, is_dry_run: bool) -> String {
    match outcome {
        Err(why) => format!("broker {broker}: not verified: {why}\n"),
        Ok(ScrubResponse { replicas, findings, .. }) => {
            let verb = if is_dry_run { "would verify" } else { "verified" };
            let first =
                format!("broker {broker}: {verb} {}, {} not whole\n", counted(*replicas, "replica"), findings.len());
            findings
                .iter()
                .fold(first, |text, ((topic, index), why)| format!("{text}  {topic}-{index}: {}\n", printable(why)))
        }
    }
}

fn to_json((broker, outcome): (&i32, &Outcome)) -> Value {
    let findings = outcome.iter().flat_map(|state| &state.findings);
    let findings =
        findings.map(|((topic, index), message)| json!({ "topic": topic, "partition": index, "message": message }));
    json!({ "broker": broker, "replicas": outcome.as_ref().ok().map(|state| state.replicas),
        "findings": Value::from_iter(findings), "error": outcome.as_ref().err().map(Error::message) })
}
