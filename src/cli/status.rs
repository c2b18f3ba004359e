//! `coreline status`: whether the cluster works. It prints what an operator asks first: do all controllers and brokers
//! answer, are all partitions available and their replicas in sync, which groups lag, and how full are the disks.

use super::CommonArgs;
use super::balance::output;
use super::rack::report::RackReport;
use super::terminal::{Colour, Progress, has_colours, paint};
use crate::table::joined;
use coreline_client::advice::{FOR_SINGLE_REPLICA, can_replicate};
use coreline_client::balance::Balancer;
use coreline_client::core_advice::CoreAdvice;
use coreline_client::groups::TopicPartition;
use coreline_client::in_words::{counted, printable};
use coreline_client::last_backup::LastBackup;
use coreline_client::lateness::{self, FOR_RETENTION, Lag, retention_warnings};
use coreline_client::manual_sections;
use coreline_client::missing_replicas::MissingReplicas;
use coreline_client::policy_violations::PolicyViolations;
use coreline_client::production::Checklist;
use coreline_client::quorum::progress_in_words;
use coreline_client::status::{Broker, Directory, LaggingGroup, Status, Unavailable};
use coreline_cluster::controller::object_store::production_of;
use coreline_formats::Error;
use coreline_formats::protocol::balance::{DescribeBalanceResponse, Scope};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The text names this number of partitions and groups; JSON has all.
const NAMED_MAX: usize = 10;

/// Print cluster health: controllers, brokers, offline and under-replicated partitions, stuck jobs, consumer lag,
/// disk usage, the age of the last backup, what the loss of each rack would mean, and topics that violate a policy or should use more or fewer cores.
///
/// The exit code is 1 if a broker or controller is unreachable, a broker is fenced, a partition is offline or
/// under-replicated, a background job is stuck, a broker lacks the rack that others have, brokers differ in their settings
/// for security or backups, or the replicas of a partition are in fewer racks than min.insync.racks.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// List the partitions that would lose records or writes if this rack were lost now.
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
    /// Also check the production checklist of the manual, and print the command that mends each point. The exit code is 1
    /// unless all points pass.
    #[arg(long)]
    production: bool,
}

/// Runs the command. The exit code is 0 if the cluster works.
pub(crate) fn run(args: &StatusArgs) -> ExitCode {
    crate::finish(match gather(args) {
        Ok(status) => {
            let racks = match racks(args, &status) {
                Ok(racks) => racks,
                Err(why) => return crate::finish(Err(why)),
            };
            let report = racks.as_ref().and_then(|racks| racks.as_ref().ok());
            let has_racks = report.is_none_or(RackReport::is_healthy);
            let is_healthy = status.is_healthy() && has_racks;
            let mut sections = manual_sections::for_status(&status);
            sections.extend((!has_racks).then_some("racks.md"));
            let production = match args.production.then(|| args.common.access(TIMEOUT)).transpose() {
                Ok(access) => access.map(|access| Checklist::gather(&status, &access)),
                Err(why) => return crate::finish(Err(why)),
            };
            let is_ready = production.as_ref().is_none_or(Checklist::passes);
            sections.extend((!is_ready).then_some("production.md#checklist"));
            let colours = has_colours(&std::io::stdout());
            let balance = balance(args, &status);
            let options = args.common.options(TIMEOUT);
            let advice =
                options.as_ref().map(|options| CoreAdvice::gather(&status.brokers, options)).unwrap_or_default();
            let policies = options.as_ref().map(|options| PolicyViolations::gather(&status.brokers, options));
            let policies = policies.unwrap_or_default();
            let backup = options.as_ref().ok().and_then(|options| LastBackup::gather(&status.brokers, options));
            let defaults = &status.settings;
            let text = if args.common.json {
                let mut all = to_json(&status);
                all["backup"] = backup.as_ref().map(LastBackup::to_json).into();
                all["balance"] = balance.as_ref().map(output::to_json).into();
                all["core_advice"] = advice.to_json();
                all["healthy"] = is_healthy.into();
                all["manual"] = sections.into();
                all["policies"] = policies.to_json();
                all["production"] = production.as_ref().map(Checklist::to_json).into();
                all["racks"] = report.map(RackReport::to_json).into();
                all["racks_error"] = racks.and_then(Result::err).map(Error::into_message).into();
                all["settings"] = defaults.to_json();
                format!("{all}\n")
            } else {
                let balance = labelled("balance", balance.iter().flat_map(output::status_lines));
                let balance = balance + &labelled("cores", advice.lines().into_iter());
                let racks = racks.map(|racks| racks.map_or_else(|why| vec![format!("unknown: {why}")], |r| r.lines()));
                let racks = labelled("racks", racks.into_iter().flatten());
                let policies = labelled("policies", policies.lines().into_iter());
                to_text(&status, colours)
                    + &labelled("backup", backup.iter().map(LastBackup::line))
                    + &racks
                    + &policies
                    + &labelled("settings", defaults.lines().into_iter())
                    + &balance
                    + &labelled("production", production.iter().flat_map(Checklist::lines))
                    + &labelled("manual", sections.into_iter().map(str::to_owned))
            };
            Ok((text, is_healthy && is_ready))
        }
        Err(why) if args.common.json => {
            Ok((format!("{}\n", json!({ "reachable": false, "healthy": false, "error": why.message() })), false))
        }
        Err(why) => Err(why),
    })
}

fn labelled(label: &str, lines: impl Iterator<Item = String>) -> String {
    lines
        .enumerate()
        .map(|(at, line)| format!("{:<12}{}\n", if at == 0 { label } else { "" }, printable(&line)))
        .collect()
}

fn gather(args: &StatusArgs) -> Result<Status, Error> {
    let (options, mut progress) = (args.common.options(TIMEOUT)?, Progress::start());
    Status::gather(&args.common.bootstrap_server, &options, None, true, |_| true, &mut |text| {
        progress.show(|| text.to_string());
        Ok(())
    })
}

/// Returns what a broker says about the racks, or why it does not; `None` if there is nothing to say. Fails only if the rack
/// of `--rack` cannot be shown.
fn racks(args: &StatusArgs, status: &Status) -> Result<Option<Result<RackReport, Error>>, Error> {
    let found = RackReport::gather(status, args.common.options(TIMEOUT)?, args.rack.as_deref(), args.common.json);
    if args.rack.is_some() {
        let asked = found.as_ref().ok_or("--rack needs a Coreline broker that serves clients, and none responds")?;
        asked.as_ref().map_err(Clone::clone)?.check_chosen()?;
    }
    Ok(found.filter(|found| found.is_ok() || status.brokers.iter().any(|broker| broker.rack.is_some())))
}

/// Returns what the balancer is doing, or would do if it were on. Its rates are not measured, which would take seconds.
/// `None` for a single node, for Kafka and older versions, and while a broker would keep the response waiting.
fn balance(args: &StatusArgs, status: &Status) -> Option<DescribeBalanceResponse> {
    let is_prompt = |broker: &Broker| broker.is_fenced || broker.version.is_some() && broker.responds;
    if !can_replicate(status.brokers.iter().map(|broker| (broker.id, ""))) || !status.brokers.iter().all(is_prompt) {
        return None;
    }
    Balancer::connect(&args.common.access(TIMEOUT).ok()?).ok()?.describe(Scope::Automatic, -1, Duration::ZERO).ok()
}

pub(super) fn to_json(status: &Status) -> Value {
    let directory = |d: &Directory| {
        let (free, total) = d.bytes.unzip();
        json!({ "path": d.path, "free_bytes": free, "total_bytes": total, "offline": d.is_offline })
    };
    let broker = |b: &Broker| {
        json!({ "id": b.id, "address": b.address, "rack": b.rack, "version": b.version, "io_backend": b.io_backend,
            "error": b.problem, "fenced": b.is_fenced, "responds": b.responds,
            "directories": b.directories.iter().map(directory).collect::<Vec<_>>() })
    };
    let unavailable = |Unavailable { partition: (topic, index), why, advice }: &Unavailable| json!({ "topic": topic, "partition": index, "error": why, "advice": advice });
    let missing = |(at, late): (&TopicPartition, &Vec<i32>)| {
        let (topic, partition) = at;
        json!({ "topic": topic, "partition": partition, "not_in_sync": late })
    };
    let stuck = status.brokers.iter().flat_map(|broker| {
        broker.stuck.iter().map(|job| json!({ "broker": broker.id, "kind": job.kind, "message": job.message }))
    });
    let warnings = status.brokers.iter().flat_map(|broker| {
        broker.warnings.iter().map(|(kind, message)| json!({ "broker": broker.id, "kind": kind, "message": message }))
    });
    let group = |g: &LaggingGroup| {
        let mut row = g.lateness.as_ref().map_or_else(|| json!({ "lag": g.lag }), lateness::to_json);
        (row["group"], row["state"]) = (g.name.as_str().into(), g.state.as_str().into());
        row
    };
    let overtaken = |lag: &Lag| {
        let mut row = lateness::to_json(lag);
        (row["group"], row["topic"]) = (lag.group.as_str().into(), lag.topic.as_str().into());
        row
    };
    let groups = status.groups.as_ref().ok();
    let controllers = status.controllers.as_ref().map(Result::as_ref);
    json!({
        "reachable": true,
        "healthy": status.is_healthy(),
        "cluster_id": status.cluster_id,
        "rehearsal_of": production_of(&status.cluster_id),
        "controllers": controllers.and_then(Result::ok).map(super::quorum::to_json),
        "controllers_error": controllers.and_then(Result::err).map(Error::message),
        "brokers": status.brokers.iter().map(broker).collect::<Vec<_>>(),
        "topics": status.topics,
        "partitions": status.partitions,
        "offline_partitions": status.unavailable.iter().map(unavailable).collect::<Vec<_>>(),
        "under_replicated_partitions": status.missing.iter().map(missing).collect::<Vec<_>>(),
        "stuck_jobs": stuck.collect::<Vec<_>>(),
        "warnings": warnings.collect::<Vec<_>>(),
        "reassigning_partitions": status.reassigning,
        "single_replica_topics": status.single_replica,
        "groups": groups.map(|(count, _)| count),
        "lagging_groups": groups.map(|(_, lagging)| lagging.iter().map(group).collect::<Vec<_>>()),
        "retention_warnings": status.overtaken.iter().map(overtaken).collect::<Vec<_>>(),
        "groups_error": status.groups.as_ref().err().map(Error::message),
    })
}

fn to_text(status: &Status, colours: bool) -> String {
    let good = |text: &str| paint(text, Colour::Green, colours);
    let bad = |text: &str| paint(text, Colour::Red, colours);
    let mut out = format!("cluster     {}\n", status.cluster_id);
    if let Some(production) = production_of(&status.cluster_id) {
        let what =
            format!("of cluster {production}: it only reads the object store, takes no backups and runs no mirrors");
        let _ = writeln!(out, "rehearsal   {}", paint(&what, Colour::Yellow, colours));
    }
    match &status.controllers {
        None => {}
        Some(Err(why)) => drop(writeln!(out, "controllers {}", bad(why.message()))),
        Some(Ok(quorum)) => {
            let leader = quorum.leading().map(|leader| good(&format!("node {} is active", leader.id)));
            let _ = writeln!(out, "controllers {}", leader.unwrap_or_else(|| bad("no active controller")));
            for voter in quorum.voters.iter().filter(|voter| voter.id != quorum.leader) {
                let progress = progress_in_words(quorum, voter);
                let progress = if quorum.is_silent(voter) { bad(&progress) } else { progress };
                let _ = writeln!(out, "            node {}: {progress}", voter.id);
            }
            if let Some(warning) = status.two_voters_in_words() {
                let _ = writeln!(out, "            {}", paint(warning, Colour::Yellow, colours));
            }
        }
    }
    for broker in &status.brokers {
        let version = broker.version.as_ref().map(|version| format!(", version {version}")).unwrap_or_default();
        let io = broker.io_backend.as_ref().map(|backend| format!(", I/O backend {backend}")).unwrap_or_default();
        let label = format!("broker {}", broker.id);
        let _ = writeln!(out, "{label:<11} {}{version}{io}", broker.address);
        for directory in &broker.directories {
            let gib = |bytes: i64| bytes as f64 / f64::from(1 << 30);
            let room = directory.bytes.map(|(free, all)| format!(": {:.1} of {:.1} GiB free", gib(free), gib(all)));
            let room = room.or_else(|| directory.is_offline.then(|| format!(": {}", bad("offline"))));
            let _ = writeln!(out, "            {}{}", directory.path, room.unwrap_or_default());
        }
        for warning in status.lag_in_words(broker.id).iter().chain(broker.warnings.iter().map(|(_, message)| message)) {
            let _ = writeln!(out, "            {}", paint(warning, Colour::Yellow, colours));
        }
        for problem in broker.problem.iter().chain(broker.stuck.iter().map(|job| &job.message)) {
            let _ = writeln!(out, "            {}", bad(problem));
        }
    }
    let offline = status.unavailable.len();
    let state = if offline == 0 { good("all are available") } else { bad(&format!("{offline} offline")) };
    let _ = writeln!(out, "partitions  {} in {}; {state}", status.partitions, counted(status.topics, "topic"));
    print_unavailable(&mut out, &status.unavailable);
    print_missing(&mut out, &status.missing, colours);
    if let Some(partitions) = status.reassigning_in_words() {
        let _ = writeln!(out, "reassigning {partitions}");
    }
    print_single_replica(&mut out, &status.single_replica, colours);
    match &status.groups {
        Err(why) => drop(writeln!(out, "groups      unknown: {}", printable(why.message()))),
        Ok((count, lagging)) => {
            let state = match lagging.len() {
                0 => good("none lagging"),
                some => paint(&format!("{some} lagging"), Colour::Yellow, colours),
            };
            let _ = writeln!(out, "groups      {count}; {state}");
            for group in lagging.iter().take(NAMED_MAX) {
                let late =
                    group.lateness.as_ref().map(|lag| format!(", {}", lateness::in_words(lag))).unwrap_or_default();
                let _ = writeln!(
                    out,
                    "            {}: {} behind ({}){late}",
                    printable(&group.name),
                    counted(group.lag, "record"),
                    group.state
                );
            }
            print_rest(&mut out, lagging.len());
        }
    }
    print_overtaken(&mut out, &status.overtaken, colours);
    out
}

/// Names the groups that retention is about to overtake, or has overtaken.
fn print_overtaken(out: &mut String, overtaken: &[Lag], colours: bool) {
    for (at, warning) in overtaken.iter().take(NAMED_MAX).flat_map(retention_warnings).enumerate() {
        let _ =
            writeln!(out, "{:<12}{}", if at == 0 { "retention" } else { "" }, paint(&warning, Colour::Yellow, colours));
    }
    print_rest(out, overtaken.len());
    if !overtaken.is_empty() {
        let _ = writeln!(out, "              {FOR_RETENTION}");
    }
}

/// Names the partitions that are not available. Neighbours with the same advice share it.
fn print_unavailable(out: &mut String, unavailable: &[Unavailable]) {
    for alike in unavailable[..unavailable.len().min(NAMED_MAX)].chunk_by(|a, b| a.advice == b.advice) {
        for Unavailable { partition: (topic, index), why, .. } in alike {
            let _ = writeln!(out, "            {topic}-{index}: {why}");
        }
        if !alike[0].advice.is_empty() {
            let _ = writeln!(out, "              {}", alike[0].advice);
        }
    }
    print_rest(out, unavailable.len());
    if unavailable.len() > NAMED_MAX {
        let _ = writeln!(
            out,
            "              To hold an election in all of them, write --all-topic-partitions instead of --topic and --partition."
        );
    }
}

/// Names the topics with a single replica, if there are any.
fn print_single_replica(out: &mut String, topics: &[String], colours: bool) {
    if topics.is_empty() {
        return;
    }
    let named = format!("topics with a single replica: {}", topics[..topics.len().min(NAMED_MAX)].join(", "));
    let _ = writeln!(out, "redundancy  {}", paint(&named, Colour::Yellow, colours));
    print_rest(out, topics.len());
    let _ = writeln!(out, "              {FOR_SINGLE_REPLICA}");
}

/// Names the replicas that are not in sync, if there are any.
fn print_missing(out: &mut String, missing: &MissingReplicas, colours: bool) {
    if missing.is_empty() {
        return;
    }
    let state = format!("under-replicated partitions: {}", missing.len());
    let _ = writeln!(out, "replicas    {}", paint(&state, Colour::Yellow, colours));
    for ((topic, partition), replicas) in missing.iter().take(NAMED_MAX) {
        let _ = writeln!(out, "            {topic}-{partition}: out of sync on broker {}", joined(replicas, ", "));
    }
    print_rest(out, missing.len());
}

fn print_rest(out: &mut String, count: usize) {
    if count > NAMED_MAX {
        let _ = writeln!(out, "            and {} more", count - NAMED_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::quorum::samples::three;
    use coreline_client::status::samples::{healthy, unavailable};

    #[test]
    fn a_healthy_cluster_has_a_short_status() {
        let expected = [
            "cluster     id",
            "controllers node 1 is active",
            "            node 2: 3 changes and 0.5 s behind",
            "            2 voters tolerate no failure: the quorum stops if either is down. Add a third with `coreline quorum add`",
            "broker 1    b:1, version 1.2, I/O backend io_uring",
            "            /data: 3.0 of 4.0 GiB free",
            "partitions  12 in 2 topics; all are available",
            "groups      5; none lagging",
        ];
        assert_eq!(to_text(&healthy(), false).lines().collect::<Vec<_>>(), expected);
        assert!(healthy().is_healthy() && to_json(&healthy())["healthy"] == true);
        assert_eq!(to_json(&healthy())["brokers"][0]["io_backend"], "io_uring");
        assert!(to_text(&healthy(), true).contains("\x1b[32mnone lagging"));
    }

    #[test]
    fn problems_are_named_up_to_a_number() {
        let mut sick = healthy();
        sick.unavailable = (0..12).map(|n| unavailable("t", n)).collect();
        sick.groups = Ok((5, vec![LaggingGroup { name: "g".into(), state: "Empty".into(), lag: 7, lateness: None }]));
        let text = to_text(&sick, false);
        assert!(text.contains("12 in 2 topics; 12 offline\n            t-0: WHY\n"), "{text}");
        assert!(
            text.contains("t-9: WHY\n              DO THIS\n            and 2 more\n") && !text.contains("t-10"),
            "{text}"
        );
        assert!(text.ends_with("groups      5; 1 lagging\n            g: 7 records behind (Empty)\n"), "{text}");
        let json = to_json(&sick);
        assert_eq!((&json["healthy"], &json["lagging_groups"][0]["lag"]), (&false.into(), &7.into()));
        assert_eq!(json["offline_partitions"].as_array().map(Vec::len), Some(12));
        let mut silent = healthy();
        silent.brokers[0].problem = Some("no answer".into());
        assert!(!silent.is_healthy() && to_text(&silent, false).contains("            no answer\n"));
    }

    #[test]
    fn replicas_that_are_not_in_sync_are_a_problem() {
        let mut late = healthy();
        late.missing = (0..11).map(|n| (("t".to_owned(), n), vec![2, 3])).collect();
        let text = to_text(&late, false);
        let found = "all are available\nreplicas    under-replicated partitions: 11\n            t-0: out of \
                     sync on broker 2, 3\n";
        assert!(
            text.contains(found) && text.contains("t-9: out of sync on broker 2, 3\n            and 1 more\ngroups"),
            "{text}"
        );
        let json = to_json(&late);
        let first = json!({ "topic": "t", "partition": 0, "not_in_sync": [2, 3] });
        assert_eq!((&json["healthy"], &json["under_replicated_partitions"][0]), (&false.into(), &first));
    }

    #[test]
    fn a_stuck_job_is_a_problem() {
        let mut status = healthy();
        status.brokers[0]
            .stuck
            .push(coreline_client::status::StuckJob { kind: "backup".into(), message: "WHY".into() });
        assert!(!status.is_healthy() && to_text(&status, false).contains(" GiB free\n            WHY\n"));
        assert_eq!(to_json(&status)["stuck_jobs"], json!([{ "broker": 1, "kind": "backup", "message": "WHY" }]));
    }

    #[test]
    fn reassignments_and_single_replicas_are_named_but_healthy() {
        let status = Status { reassigning: 2, single_replica: vec!["a".into(), "b".into()], ..healthy() };
        let expected = "all are available\nreassigning 2 partitions; new replicas are catching up\n\
                        redundancy  topics with a single replica: a, b\n";
        assert!(to_text(&status, false).contains(expected), "{}", to_text(&status, false));
        let json = to_json(&status);
        assert_eq!((&json["healthy"], &json["reassigning_partitions"]), (&true.into(), &2.into()));
        assert_eq!(json["single_replica_topics"], json!(["a", "b"]));
    }

    #[test]
    fn a_missing_controller_is_a_problem() {
        let mut status = healthy();
        status.controllers = Some(Ok(three()));
        assert!(!status.is_healthy() && to_text(&status, false).contains("            node 3: unreachable\n"));
        assert_eq!(to_json(&status)["controllers"]["voters"][2]["answers"], false);
        let mut leaderless = three();
        leaderless.leader = -1;
        status.controllers = Some(Ok(leaderless));
        assert!(!status.is_healthy() && to_text(&status, false).contains("controllers no active controller\n"));
        status.controllers = Some(Err("no answer".into()));
        assert!(!status.is_healthy() && to_text(&status, false).contains("controllers no answer\n"));
        assert_eq!(to_json(&status)["controllers_error"], "no answer");
        status.controllers = None;
        assert!(status.is_healthy() && !to_text(&status, false).contains("controllers"));
    }

    #[test]
    fn a_broker_whose_metadata_stay_behind_is_named() {
        let mut status = healthy();
        status.brokers[0].id = 4;
        let mut with_observer = |end, caught_up_ms| {
            let mut quorum = three();
            quorum.voters.truncate(2);
            (quorum.observers[0].end, quorum.observers[0].caught_up_ms) = (end, Some(caught_up_ms));
            status.controllers = Some(Ok(quorum));
            to_text(&status, false)
        };
        let line = "            its metadata is 10 changes and 8.0 s behind\n";
        assert!(with_observer(90, 42_000).contains(line));
        assert!(!with_observer(90, 49_000).contains("its metadata"), "only for a moment");
        assert!(!with_observer(100, 42_000).contains("its metadata"), "nothing has changed since");
    }
}
