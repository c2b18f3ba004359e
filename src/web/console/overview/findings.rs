//! What is wrong with the cluster, and what helps. No I/O.

use crate::console::page_elements::{Mood, address, bytes};
use coreline_client::advice::FOR_SINGLE_REPLICA;
use coreline_client::in_words;
use coreline_client::status::{Broker, Status, Unavailable};
use std::collections::BTreeMap;

/// Findings of one kind that are listed.
const LISTED_MAX: usize = 5;
/// A disk with a smaller free part needs room soon.
const LITTLE: f64 = 0.15;
/// A disk with a smaller free part needs room at once.
const VERY_LITTLE: f64 = 0.05;

/// Something that somebody should look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub mood: Mood,
    /// What is wrong.
    pub what: String,
    /// What helps.
    pub help: String,
    /// The address of the page that shows more.
    pub page: String,
}

impl Finding {
    pub(super) fn new(mood: Mood, what: String, help: impl Into<String>, page: String) -> Self {
        Self { mood, what, help: help.into(), page }
    }
}

/// Returns what is wrong, the worst first. Only who may describe the cluster sees its nodes.
pub(super) fn findings(status: &Status, sees_nodes: bool) -> Vec<Finding> {
    let mut found = Vec::new();
    if sees_nodes {
        found.extend(about_controllers(status));
        found.extend(limited(
            status.brokers.iter().flat_map(|broker| about_broker(status, broker)),
            "with brokers",
            &nodes(),
        ));
    }
    let troubled = address(&["console", "topics"], &[("only", "troubled")]);
    found.extend(limited(about_partitions(status), "with topics", &troubled));
    found.extend(limited(about_replicas(status, sees_nodes), "with replicas", &troubled));
    if let Err(why) = &status.groups {
        let what = format!("Failed to determine consumer lag: {why}");
        found.push(Finding::new(Mood::Doubtful, what, "", address(&["console", "groups"], &[])));
    }
    found.sort_by_key(|finding| finding.mood != Mood::Bad);
    found
}

/// Returns what is worth knowing, but is no fault.
pub(super) fn remarks(status: &Status) -> Vec<Finding> {
    let topics = || address(&["console", "topics"], &[]);
    let reassigning = status.reassigning_in_words();
    let reassigning = reassigning.map(|partitions| {
        Finding::new(Mood::Plain, format!("Reassigning {partitions}"), "", address(&["console", "balancing"], &[]))
    });
    let single = &status.single_replica;
    let single = (!single.is_empty()).then(|| {
        let more =
            if single.len() > LISTED_MAX { format!(" and {} more", single.len() - LISTED_MAX) } else { String::new() };
        let what = format!("Topics with a single replica: {}{more}", single[..single.len().min(LISTED_MAX)].join(", "));
        Finding::new(Mood::Plain, what, FOR_SINGLE_REPLICA, topics())
    });
    let voters = status.two_voters_in_words().map(|what| Finding::new(Mood::Plain, what.to_owned(), "", nodes()));
    voters.into_iter().chain(reassigning).chain(single).collect()
}

fn nodes() -> String {
    address(&["console", "nodes"], &[])
}

fn node(id: i32) -> String {
    address(&["console", "nodes", &id.to_string()], &[])
}

/// Lists some findings of a kind, and says how many others there are.
fn limited(all: impl IntoIterator<Item = Finding>, of: &str, page: &str) -> Vec<Finding> {
    let mut all: Vec<Finding> = all.into_iter().collect();
    let others = all.len().saturating_sub(LISTED_MAX);
    if others > 0 {
        all.truncate(LISTED_MAX);
        let mood = all.first().map_or(Mood::Doubtful, |finding| finding.mood);
        all.push(Finding::new(
            mood,
            format!("{} {of}", in_words::counted(others, "more problem")),
            "",
            page.to_owned(),
        ));
    }
    all
}

fn about_controllers(status: &Status) -> Vec<Finding> {
    let bad = |what: String, help: &str| Finding::new(Mood::Bad, what, help, nodes());
    match &status.controllers {
        None => Vec::new(),
        Some(Err(why)) => {
            vec![bad(
                format!("No controller is reachable: {why}"),
                "Topics and settings cannot be changed until a controller is active.",
            )]
        }
        Some(Ok(quorum)) => {
            let silent = quorum.voters.iter().filter(|voter| quorum.is_silent(voter)).map(|voter| {
                let help = if status.broker(voter.id).is_some_and(|broker| broker.responds) {
                    "Its process is running. Check its log, its disk and its controller listener; its GET \
                     /health/ready reports whether it counts towards the quorum."
                        .to_owned()
                } else {
                    format!("Restart it. If it is permanently lost: coreline quorum remove {}", voter.id)
                };
                bad(format!("Controller {} is unreachable", voter.id), &help)
            });
            let leaderless = quorum.leading().is_none().then(|| {
                let help = "Topics and settings cannot be changed until a controller is active. Start a majority of \
                            the controllers. If a majority is permanently lost: coreline quorum recover";
                bad("No active controller".to_owned(), help)
            });
            leaderless.into_iter().chain(silent).collect()
        }
    }
}

fn about_broker(status: &Status, broker: &Broker) -> Vec<Finding> {
    let (id, page) = (broker.id, || node(broker.id));
    let problems = broker.problem.iter().chain(broker.stuck.iter().map(|job| &job.message));
    let problems = problems.map(|why| Finding::new(Mood::Bad, format!("Broker {id}: {why}"), "", page()));
    let behind = status.lag_in_words(id).map(|lag| {
        let help = "It is missing recent changes to topics, settings and ACLs. Check whether its cores or its disk are \
             overloaded.";
        Finding::new(Mood::Doubtful, format!("Broker {id}: {lag}"), help, page())
    });
    let disks = broker.directories.iter().filter_map(|directory| {
        let (free, total) = directory.bytes?;
        let part = free as f64 / total.max(1) as f64;
        let mood = match part {
            part if part < VERY_LITTLE => Mood::Bad,
            part if part < LITTLE => Mood::Doubtful,
            _ => return None,
        };
        let (free, path) = (bytes(u64::try_from(free).unwrap_or(0)), &directory.path);
        let what = format!("Broker {id} has {free} left in {path}, {:.0} % of the disk", part * 100.0);
        let help = "A broker with a full disk rejects writes. Reduce retention (retention.ms, retention.bytes), \
                    reassign partitions to other brokers, or add disk space.";
        Some(Finding::new(mood, what, help, page()))
    });
    let warnings = broker
        .warnings
        .iter()
        .map(|(_, what)| Finding::new(Mood::Doubtful, format!("Broker {id}: {what}"), "", page()));
    problems.chain(warnings).chain(behind).chain(disks).collect()
}

/// Begins a sentence about some things.
fn counted(count: usize, thing: &str) -> String {
    if count == 1 { format!("1 {thing} is") } else { format!("{count} {thing}s are") }
}

fn about_partitions(status: &Status) -> impl Iterator<Item = Finding> {
    let mut topics = BTreeMap::<&str, (usize, &Unavailable)>::new();
    for unavailable in &status.unavailable {
        topics.entry(&unavailable.partition.0).or_insert((0, unavailable)).0 += 1;
    }
    topics.into_iter().map(|(topic, (count, Unavailable { partition: (_, index), why, advice }))| {
        let what = format!("{topic}: {} offline: {why}", counted(count, "partition"));
        let help = if count == 1 || advice.is_empty() {
            advice.clone()
        } else {
            format!("`coreline status --json` has advice for each. Partition {index}: {advice}")
        };
        Finding::new(Mood::Bad, what, help, address(&["console", "topics", topic], &[]))
    })
}

fn about_replicas(status: &Status, sees_nodes: bool) -> impl Iterator<Item = Finding> {
    let mut brokers = BTreeMap::<i32, usize>::new();
    for broker in status.missing.values().flatten() {
        *brokers.entry(*broker).or_default() += 1;
    }
    brokers.into_iter().map(move |(broker, count)| {
        let page = if sees_nodes { node(broker) } else { address(&["console", "topics"], &[("only", "troubled")]) };
        let what = format!("Broker {broker}: {} not in sync", counted(count, "replica"));
        let help = if status.broker(broker).is_some_and(|broker| broker.is_fenced) {
            "They cannot rejoin while the broker is fenced. Bring it back, or reassign its partitions."
        } else {
            "They catch up automatically if the broker is running and fast enough. Until then, their partitions are \
             under-replicated."
        };
        Finding::new(Mood::Doubtful, what, help, page)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::quorum::samples::three;
    use coreline_client::status::samples::{healthy, unavailable};

    fn whats(status: &Status, sees_nodes: bool) -> Vec<String> {
        findings(status, sees_nodes).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn nothing_is_wrong_with_a_healthy_cluster() {
        assert_eq!(whats(&healthy(), true), [""; 0]);
    }

    #[test]
    fn a_stuck_job_is_a_finding() {
        let mut sick = healthy();
        sick.brokers[0].stuck.push(coreline_client::status::StuckJob { kind: "backup".into(), message: "WHY".into() });
        assert_eq!(whats(&sick, true), ["Broker 1: WHY"]);
    }

    #[test]
    fn the_worst_comes_first() {
        let mut sick = healthy();
        sick.controllers = Some(Ok(three()));
        sick.brokers[0].directories[0].bytes = Some((1 << 30, 10 << 30));
        sick.missing.insert(("t".to_owned(), 0), vec![2, 3]);
        sick.missing.insert(("t".to_owned(), 1), vec![3]);
        sick.unavailable = vec![unavailable("a&b", 1), unavailable("a&b", 2)];
        let expected = [
            "Controller 3 is unreachable",
            "a&b: 2 partitions are offline: WHY",
            "Broker 1 has 1.00 GiB left in /data, 10 % of the disk",
            "Broker 2: 1 replica is not in sync",
            "Broker 3: 2 replicas are not in sync",
        ];
        assert_eq!(whats(&sick, true), expected);
        assert_eq!(whats(&sick, false), [expected[1], expected[3], expected[4]], "without the nodes");
        assert_eq!(findings(&sick, true)[1].page, "/console/topics/a%26b");
    }

    #[test]
    fn some_of_many_are_listed() {
        let mut sick = healthy();
        sick.unavailable = (0..9).map(|n| unavailable(&format!("t{n}"), 0)).collect();
        let whats = whats(&sick, true);
        assert_eq!((whats.len(), whats[5].as_str()), (6, "4 more problems with topics"));
    }

    #[test]
    fn a_quorum_without_a_leader_is_named() {
        let mut sick = healthy();
        let mut quorum = three();
        quorum.leader = -1;
        sick.controllers = Some(Ok(quorum));
        assert_eq!(whats(&sick, true), ["No active controller"]);
        sick.controllers = Some(Err("no answer".into()));
        assert_eq!(whats(&sick, true), ["No controller is reachable: no answer"]);
    }

    #[test]
    fn the_help_fits_the_state_of_the_broker() {
        let helps = |is_fenced, responds| {
            let mut sick =
                Status { controllers: Some(Ok(three())), unavailable: vec![unavailable("t", 1)], ..healthy() };
            sick.brokers.push(Broker { id: 3, is_fenced, responds, ..Broker::default() });
            sick.missing.insert(("t".to_owned(), 0), vec![3]);
            findings(&sick, true).into_iter().map(|finding| finding.help).collect::<Vec<_>>().join("\n")
        };
        let (down, running) = (helps(true, false), helps(false, true));
        assert!(down.starts_with("Restart it") && down.contains("\nDO THIS\nThey cannot rejoin"), "{down}");
        assert!(running.starts_with("Its process is running") && running.contains("\nThey catch up"), "{running}");
    }
}
