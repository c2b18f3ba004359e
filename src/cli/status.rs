//! `coreline status`: whether the cluster works. It prints what an operator asks first: do all controllers and brokers
//! answer, are all partitions available and their replicas in sync, which groups lag, and how full are the disks.
//! [`coreline_client::findings`] decides what is wrong.

use super::CommonArgs;
use super::balance::output;
use super::rack::report::RackReport;
use super::terminal::{Colour, Progress, has_colours, paint};
use crate::table::joined;
use coreline_client::advice::can_replicate;
use coreline_client::balance::Balancer;
use coreline_client::core_advice::CoreAdvice;
use coreline_client::findings::{self, Finding, Kind, Severity, Subject};
use coreline_client::group_lag::{self, Lag};
use coreline_client::grouped;
use coreline_client::groups::TopicPartition;
use coreline_client::in_words::{counted, printable};
use coreline_client::last_backup::LastBackup;
use coreline_client::policy_violations::PolicyViolations;
use coreline_client::production_checklist::Checklist;
use coreline_client::quorum::progress_in_words;
use coreline_client::status::{Broker, Directory, LaggingGroup, Status};
use coreline_cluster::controller::object_store::production_of;
use coreline_formats::Error;
use coreline_formats::protocol::balance::{DescribeBalanceResponse, Scope};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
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

/// Runs the command. Returns the output, and true if the cluster works.
pub(crate) fn run(args: &StatusArgs) -> Result<(String, bool), Error> {
    let mut status = match gather(args) {
        Err(why) if args.common.json => {
            let unreachable = json!({ "reachable": false, "healthy": false, "error": why.message() });
            return Ok((format!("{unreachable}\n"), false));
        }
        gathered => gathered?,
    };
    let racks = racks(args, &status)?;
    let report = racks.as_ref().and_then(|racks| racks.as_ref().ok());
    status.has_too_few_racks = report.is_some_and(|report| !report.is_healthy());
    let found = findings::of(&status);
    let is_healthy = findings::is_healthy(&found);
    let mut sections = findings::manual_sections(&found);
    let access = args.production.then(|| args.common.access(TIMEOUT)).transpose()?;
    let production = access.map(|access| Checklist::gather(&status, &access));
    let is_ready = production.as_ref().is_none_or(Checklist::passes);
    sections.extend((!is_ready).then_some("production.md#checklist"));
    let colours = has_colours(&std::io::stdout());
    let balance = balance(args, &status);
    let options = args.common.options(TIMEOUT);
    let advice = options.as_ref().map(|options| CoreAdvice::gather(&status.brokers, options)).unwrap_or_default();
    let policies = options.as_ref().map(|options| PolicyViolations::gather(&status.brokers, options));
    let policies = policies.unwrap_or_default();
    let backup = options.as_ref().ok().and_then(|options| LastBackup::gather(&status.brokers, options));
    let defaults = &status.settings;
    let text = if args.common.json {
        let mut all = to_json(&status);
        all["backup"] = backup.as_ref().map(LastBackup::to_json).into();
        all["balance"] = balance.as_ref().map(output::to_json).into();
        all["core_advice"] = advice.to_json();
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
/// `None` for a single node, for Kafka, and while a broker would keep the response waiting.
fn balance(args: &StatusArgs, status: &Status) -> Option<DescribeBalanceResponse> {
    let is_prompt = |broker: &Broker| broker.is_fenced || broker.version.is_some() && broker.responds;
    if !can_replicate(status.brokers.iter().map(|broker| (broker.id, ""))) || !status.brokers.iter().all(is_prompt) {
        return None;
    }
    Balancer::connect(&args.common.access(TIMEOUT).ok()?).ok()?.describe(Scope::Automatic, -1, Duration::ZERO).ok()
}

/// Returns the brokers whose replicas are out of sync, by partition.
fn out_of_sync<'a>(found: &[Finding<'a>]) -> BTreeMap<&'a TopicPartition, Vec<i32>> {
    grouped(found.iter().filter_map(|finding| match (finding.kind, finding.subject) {
        (Kind::ReplicaOutOfSync, Subject::Replica { partition, broker }) => Some((partition, broker)),
        _ => None,
    }))
}

pub(super) fn to_json(status: &Status) -> Value {
    let found = findings::of(status);
    let mut offline = Vec::new();
    let mut stuck = Vec::new();
    let mut warnings = Vec::new();
    let mut errors = BTreeMap::<i32, &str>::new();
    for finding in &found {
        let sentence: &str = &finding.sentence;
        match (finding.kind, finding.subject) {
            (Kind::OfflinePartition { .. }, Subject::Partition((topic, index))) => {
                let advice: &str = &finding.next_step;
                offline.push(json!({ "topic": topic, "partition": index, "error": sentence, "advice": advice }));
            }
            (Kind::StuckJob { kind }, Subject::Broker(id)) => {
                stuck.push(json!({ "broker": id, "kind": kind, "message": sentence }));
            }
            (Kind::BrokerWarning { kind }, Subject::Broker(id)) => {
                warnings.push(json!({ "broker": id, "kind": kind, "message": sentence }));
            }
            (_, Subject::Broker(id)) if finding.is_failure() => {
                errors.insert(id, sentence);
            }
            _ => {}
        }
    }
    let directory = |d: &Directory| {
        let (free, total) = d.bytes.unzip();
        json!({ "path": d.path, "free_bytes": free, "total_bytes": total, "offline": d.is_offline })
    };
    let broker = |b: &Broker| {
        json!({ "id": b.id, "address": b.address, "rack": b.rack, "version": b.version, "io_backend": b.io_backend,
            "error": errors.get(&b.id), "fenced": b.is_fenced, "responds": b.responds,
            "directories": b.directories.iter().map(directory).collect::<Vec<_>>() })
    };
    let missing = |(at, late): (&TopicPartition, Vec<i32>)| {
        let (topic, partition) = at;
        json!({ "topic": topic, "partition": partition, "not_in_sync": late })
    };
    let group = |g: &LaggingGroup| {
        let mut row = g.lateness.as_ref().map_or_else(|| json!({ "lag": g.lag }), group_lag::to_json);
        (row["group"], row["state"]) = (g.name.as_str().into(), g.state.as_str().into());
        row
    };
    let overtaken = |lag: &Lag| {
        let mut row = group_lag::to_json(lag);
        (row["group"], row["topic"]) = (lag.group.as_str().into(), lag.topic.as_str().into());
        row
    };
    let groups = status.groups.as_ref().ok();
    let controllers = status.controllers.as_ref().map(Result::as_ref);
    json!({
        "reachable": true,
        "healthy": findings::is_healthy(&found),
        "cluster_id": status.cluster_id,
        "rehearsal_of": production_of(&status.cluster_id),
        "controllers": controllers.and_then(Result::ok).map(super::quorum::to_json),
        "controllers_error": controllers.and_then(Result::err).map(Error::message),
        "brokers": status.brokers.iter().map(broker).collect::<Vec<_>>(),
        "topics": status.topics,
        "partitions": status.partitions,
        "offline_partitions": offline,
        "under_replicated_partitions": out_of_sync(&found).into_iter().map(missing).collect::<Vec<_>>(),
        "stuck_jobs": stuck,
        "warnings": warnings,
        "reassigning_partitions": status.reassigning,
        "single_replica_topics": status.single_replica,
        "groups": groups.map(|(count, _)| count),
        "lagging_groups": groups.map(|(_, lagging)| lagging.iter().map(group).collect::<Vec<_>>()),
        "retention_warnings": status.overtaken.iter().map(overtaken).collect::<Vec<_>>(),
        "groups_error": status.groups.as_ref().err().map(Error::message),
    })
}

fn to_text(status: &Status, colours: bool) -> String {
    let found = findings::of(status);
    let mut out = format!("cluster     {}\n", status.cluster_id);
    if let Some(rehearsal) = of_kind(&found, Kind::Rehearsal) {
        let _ = writeln!(out, "rehearsal   {}", painted(rehearsal, colours));
    }
    print_controllers(&mut out, status, &found, colours);
    for broker in &status.brokers {
        print_broker(&mut out, broker, &found, colours);
    }
    print_partitions(&mut out, status, &found, colours);
    print_out_of_sync(&mut out, &found, colours);
    if let Some(reassigning) = of_kind(&found, Kind::Reassigning) {
        let _ = writeln!(out, "reassigning {}", painted(reassigning, colours));
    }
    print_single_replica(&mut out, &found, colours);
    if let Some(unknown) = of_kind(&found, Kind::LagUnknown) {
        let _ = writeln!(out, "groups      unknown: {}", painted(unknown, colours));
    }
    if let Ok((count, lagging)) = &status.groups {
        print_groups(&mut out, *count, lagging, colours);
    }
    print_retention(&mut out, &found, colours);
    out
}

/// Returns the first finding of a kind.
fn of_kind<'a>(found: &'a [Finding<'a>], kind: Kind<'a>) -> Option<&'a Finding<'a>> {
    found.iter().find(|finding| finding.kind == kind)
}

/// Returns the sentence of a finding in the colour of its severity.
fn painted(finding: &Finding<'_>, colours: bool) -> String {
    match finding.severity {
        Severity::Failure => paint(&finding.sentence, Colour::Red, colours),
        Severity::Warning => paint(&finding.sentence, Colour::Yellow, colours),
        Severity::Note => printable(&finding.sentence),
    }
}

fn print_controllers(out: &mut String, status: &Status, found: &[Finding<'_>], colours: bool) {
    let failure = found.iter().find(|finding| finding.subject == Subject::Quorum && finding.is_failure());
    let state = match (failure, status.quorum()) {
        (Some(failure), _) => painted(failure, colours),
        (None, Some(quorum)) => paint(&format!("node {} is active", quorum.leader), Colour::Green, colours),
        (None, None) => return,
    };
    let _ = writeln!(out, "controllers {state}");
    let Some(quorum) = status.quorum() else { return };
    for voter in quorum.voters.iter().filter(|voter| voter.id != quorum.leader) {
        let finding = found.iter().find(|finding| finding.subject == Subject::Controller(voter.id));
        let progress = finding.map_or_else(|| progress_in_words(quorum, voter), |finding| painted(finding, colours));
        let _ = writeln!(out, "            node {}: {progress}", voter.id);
    }
    if let Some(warning) = of_kind(found, Kind::TwoVoters) {
        let _ = writeln!(out, "            {}", painted(warning, colours));
    }
}

fn print_broker(out: &mut String, broker: &Broker, found: &[Finding<'_>], colours: bool) {
    let version = broker.version.as_ref().map(|version| format!(", version {version}")).unwrap_or_default();
    let io = broker.io_backend.as_ref().map(|backend| format!(", I/O backend {backend}")).unwrap_or_default();
    let label = format!("broker {}", broker.id);
    let _ = writeln!(out, "{label:<11} {}{version}{io}", broker.address);
    for directory in &broker.directories {
        let gib = |bytes: i64| bytes as f64 / f64::from(1 << 30);
        let room = directory.bytes.map(|(free, all)| format!(": {:.1} of {:.1} GiB free", gib(free), gib(all)));
        let offline = || format!(": {}", paint("offline", Colour::Red, colours));
        let room = room.or_else(|| directory.is_offline.then(offline));
        let _ = writeln!(out, "            {}{}", directory.path, room.unwrap_or_default());
    }
    for finding in found.iter().filter(|finding| finding.subject == Subject::Broker(broker.id)) {
        let _ = writeln!(out, "            {}", painted(finding, colours));
    }
}

/// Counts the partitions, and names those that are offline. Neighbours with the same next step share it.
fn print_partitions(out: &mut String, status: &Status, found: &[Finding<'_>], colours: bool) {
    let offline: Vec<&Finding<'_>> =
        found.iter().filter(|finding| matches!(finding.kind, Kind::OfflinePartition { .. })).collect();
    let state = match offline.len() {
        0 => paint("all are available", Colour::Green, colours),
        some => paint(&format!("{some} offline"), Colour::Red, colours),
    };
    let _ = writeln!(out, "partitions  {} in {}; {state}", status.partitions, counted(status.topics, "topic"));
    let named = &offline[..offline.len().min(NAMED_MAX)];
    for alike in named.chunk_by(|a, b| a.next_step == b.next_step) {
        for finding in alike {
            if let Subject::Partition((topic, index)) = finding.subject {
                let _ = writeln!(out, "            {topic}-{index}: {}", finding.sentence);
            }
        }
        if !alike[0].next_step.is_empty() {
            let _ = writeln!(out, "              {}", alike[0].next_step);
        }
    }
    print_rest(out, offline.len());
    let election = Kind::OfflinePartition { names_election: true };
    if offline.len() > NAMED_MAX && named.iter().any(|finding| finding.kind == election) {
        let _ = writeln!(
            out,
            "              To hold an election in all of them, write --all-topic-partitions instead of --topic and --partition."
        );
    }
}

/// Names the replicas that are not in sync, if there are any.
fn print_out_of_sync(out: &mut String, found: &[Finding<'_>], colours: bool) {
    let Some(Finding { sentence, .. }) = of_kind(found, Kind::ReplicaOutOfSync) else { return };
    let partitions = out_of_sync(found);
    let state = format!("under-replicated partitions: {}", partitions.len());
    let _ = writeln!(out, "replicas    {}", paint(&state, Colour::Yellow, colours));
    for (at, brokers) in partitions.iter().take(NAMED_MAX) {
        let _ = writeln!(out, "            {}-{}: {sentence} on broker {}", at.0, at.1, joined(brokers, ", "));
    }
    print_rest(out, partitions.len());
}

/// Names the topics with a single replica, if there are any.
fn print_single_replica(out: &mut String, found: &[Finding<'_>], colours: bool) {
    let Some(finding) = of_kind(found, Kind::SingleReplica) else { return };
    let Subject::Topics(topics) = finding.subject else { return };
    let named = format!("{}: {}", finding.sentence, topics[..topics.len().min(NAMED_MAX)].join(", "));
    let _ = writeln!(out, "redundancy  {}", paint(&named, Colour::Yellow, colours));
    print_rest(out, topics.len());
    let _ = writeln!(out, "              {}", finding.next_step);
}

/// Counts the groups, and names those that lag.
fn print_groups(out: &mut String, count: usize, lagging: &[LaggingGroup], colours: bool) {
    let state = match lagging.len() {
        0 => paint("none lagging", Colour::Green, colours),
        some => paint(&format!("{some} lagging"), Colour::Yellow, colours),
    };
    let _ = writeln!(out, "groups      {count}; {state}");
    for group in lagging.iter().take(NAMED_MAX) {
        let late = group.lateness.as_ref().map(|lag| format!(", {}", group_lag::in_words(lag))).unwrap_or_default();
        let records = counted(group.lag, "record");
        let _ = writeln!(out, "            {}: {records} behind ({}){late}", printable(&group.name), group.state);
    }
    print_rest(out, lagging.len());
}

/// Names the groups that retention is about to overtake, or has overtaken. One that has both findings in a topic counts once.
fn print_retention(out: &mut String, found: &[Finding<'_>], colours: bool) {
    let all: Vec<&Finding<'_>> = found.iter().filter(|finding| finding.kind == Kind::Retention).collect();
    let Some(first) = all.first() else { return };
    let subscriptions: Vec<&[&Finding<'_>]> = all.chunk_by(|a, b| a.subject == b.subject).collect();
    for (at, finding) in subscriptions.iter().take(NAMED_MAX).copied().flatten().enumerate() {
        let _ = writeln!(out, "{:<12}{}", if at == 0 { "retention" } else { "" }, painted(finding, colours));
    }
    print_rest(out, subscriptions.len());
    let _ = writeln!(out, "              {}", first.next_step);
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
    use coreline_client::status::{Problem, StuckJob};

    fn is_healthy(status: &Status) -> bool {
        findings::is_healthy(&findings::of(status))
    }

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
        assert!(is_healthy(&healthy()) && to_json(&healthy())["healthy"] == true);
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
        silent.brokers[0].problem = Some(Problem::Fault("no answer".into()));
        assert!(!is_healthy(&silent) && to_text(&silent, false).contains("            no answer\n"));
        assert_eq!(to_json(&silent)["brokers"][0]["error"], "no answer");
    }

    #[test]
    fn an_election_in_all_partitions_is_suggested_only_after_one_that_is_named() {
        // The number of offline partitions, the one whose advice names an election, and whether all are suggested.
        for (count, electing, expected) in
            [(11, None, false), (11, Some(9), true), (11, Some(10), false), (10, Some(0), false)]
        {
            let mut sick = Status { unavailable: (0..count).map(|n| unavailable("t", n)).collect(), ..healthy() };
            for offline in &mut sick.unavailable {
                offline.advice.names_election = Some(offline.partition.1) == electing;
            }
            let text = to_text(&sick, false);
            assert_eq!(text.contains("--all-topic-partitions"), expected, "{text}");
        }
    }

    #[test]
    fn a_group_with_both_warnings_about_retention_counts_once() {
        let lag = |n: i32| Lag {
            group: format!("g{n}"),
            topic: "t".into(),
            expired: 1,
            retention_used: 1.0,
            ..Lag::default()
        };
        let text = to_text(&Status { overtaken: (0..11).map(lag).collect(), ..healthy() }, false);
        assert!(text.contains("\nretention   g0 has lost 1 unread record of t to retention"), "{text}");
        let last =
            "g9 may lose unread records of t to retention at any moment\n            and 1 more\n              Restart";
        assert!(text.contains(last), "{text}");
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
        status.brokers[0].stuck.push(StuckJob { kind: "backup".into(), message: "WHY".into() });
        assert!(!is_healthy(&status) && to_text(&status, false).contains(" GiB free\n            WHY\n"));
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
        assert!(!is_healthy(&status) && to_text(&status, false).contains("            node 3: unreachable\n"));
        assert_eq!(to_json(&status)["controllers"]["voters"][2]["answers"], false);
        let mut leaderless = three();
        leaderless.leader = -1;
        status.controllers = Some(Ok(leaderless));
        assert!(!is_healthy(&status) && to_text(&status, false).contains("controllers no active controller\n"));
        status.controllers = Some(Err("no answer".into()));
        assert!(!is_healthy(&status) && to_text(&status, false).contains("controllers no answer\n"));
        assert_eq!(to_json(&status)["controllers_error"], "no answer");
        status.controllers = None;
        assert!(is_healthy(&status) && !to_text(&status, false).contains("controllers"));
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
