//! Presents the findings about a cluster as notices: sums up similar ones, and links each to the page that shows more.
//! [`coreline_client::findings`] decides what is wrong.

use crate::console::page_elements::{Tone, address};
use coreline_client::findings::{Finding, Kind, Severity, Subject};
use coreline_client::in_words::counted;
use coreline_formats::cold::Order;
use std::collections::BTreeMap;

/// Notices of one kind that are listed.
const LISTED_MAX: usize = 5;

impl From<Severity> for Tone {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Failure => Self::Bad,
            Severity::Warning => Self::Doubtful,
            Severity::Note => Self::Plain,
        }
    }
}

/// One or more findings, as the overview shows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Notice {
    pub severity: Severity,
    /// What is wrong.
    pub what: String,
    /// What helps.
    pub help: String,
    /// The address of the page that shows more.
    pub page: Option<String>,
}

impl Notice {
    fn new(finding: &Finding<'_>, what: String, page: Option<String>) -> Self {
        Self { severity: finding.severity, what, help: finding.next_step.to_string(), page }
    }
}

/// Returns the notices for the findings, the worst first. Only who may describe the cluster sees its nodes.
pub(super) fn notices(findings: &[Finding<'_>], sees_nodes: bool) -> Vec<Notice> {
    let mut all = Vec::new();
    let mut brokers = Vec::new();
    let mut groups = Vec::new();
    let mut offline = BTreeMap::<&str, Vec<&Finding<'_>>>::new();
    let mut out_of_sync = BTreeMap::<i32, Vec<&Finding<'_>>>::new();
    for finding in findings {
        let sentence = &finding.sentence;
        match finding.subject {
            Subject::Quorum | Subject::Controller(_) | Subject::Broker(_) if !sees_nodes => {}
            Subject::Cluster | Subject::Quorum => all.push(about_cluster(finding)),
            Subject::Controller(id) => {
                all.push(Notice::new(finding, format!("Controller {id} is {sentence}"), Some(page("nodes"))));
            }
            Subject::Broker(id) => {
                brokers.push(Notice::new(finding, format!("Broker {id}: {sentence}"), Some(node(id))))
            }
            Subject::Topics(topics) => all.push(about_topics(finding, topics)),
            Subject::Partition((topic, _)) => offline.entry(topic.as_str()).or_default().push(finding),
            Subject::Replica { broker, .. } => out_of_sync.entry(broker).or_default().push(finding),
            Subject::Subscription { group, .. } => {
                let page = address(&["console", "groups", "one"], &[("group", group)]);
                groups.push(Notice::new(finding, format!("Group {sentence}"), Some(page)));
            }
        }
    }
    let topics = offline.iter().map(|(topic, alike)| about_offline(topic, alike)).collect();
    let replicas = out_of_sync.iter().map(|(broker, alike)| about_replicas(*broker, alike, sees_nodes)).collect();
    all.extend(limited(brokers, "with brokers", page("nodes")));
    all.extend(limited(topics, "with topics", troubled_topics()));
    all.extend(limited(replicas, "with replicas", troubled_topics()));
    all.extend(limited(groups, "with groups", page("groups")));
    all.order_by_key(|notice| notice.severity);
    all
}

fn page(name: &str) -> String {
    address(&["console", name], &[])
}

fn node(id: i32) -> String {
    address(&["console", "nodes", &id.to_string()], &[])
}

fn troubled_topics() -> String {
    address(&["console", "topics"], &[("only", "troubled")])
}

/// Lists the worst notices of a kind, and says how many others there are.
fn limited(mut all: Vec<Notice>, of: &str, page: String) -> Vec<Notice> {
    all.order_by_key(|notice| notice.severity);
    if let Some(severity) = all.get(LISTED_MAX).map(|notice| notice.severity) {
        let what = format!("{} {of}", counted(all.len() - LISTED_MAX, "more problem"));
        all.truncate(LISTED_MAX);
        all.push(Notice { severity, what, help: String::new(), page: Some(page) });
    }
    all
}

fn capitalized(sentence: &str) -> String {
    let mut letters = sentence.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

/// Begins a sentence about some things.
fn are(count: usize, thing: &str) -> String {
    format!("{} {}", counted(count, thing), if count == 1 { "is" } else { "are" })
}

fn about_cluster(finding: &Finding<'_>) -> Notice {
    let sentence = &finding.sentence;
    let (what, name) = match finding.kind {
        Kind::Rehearsal => (format!("Rehearsal {sentence}"), None),
        Kind::QuorumUnknown => (format!("No controller is reachable: {sentence}"), Some("nodes")),
        Kind::Reassigning => (format!("Reassigning {sentence}"), Some("balancing")),
        Kind::LagUnknown => (format!("Failed to determine consumer lag: {sentence}"), Some("groups")),
        _ => (capitalized(sentence), (finding.subject == Subject::Quorum).then_some("nodes")),
    };
    Notice::new(finding, what, name.map(page))
}

fn about_topics(finding: &Finding<'_>, topics: &[String]) -> Notice {
    let (listed, others) = topics.split_at(topics.len().min(LISTED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let what = format!("{}: {}{more}", capitalized(&finding.sentence), listed.join(", "));
    Notice::new(finding, what, Some(page("topics")))
}

/// Sums up the offline partitions of a topic, of which there is at least one.
fn about_offline(topic: &str, alike: &[&Finding<'_>]) -> Notice {
    let first = alike[0];
    let what = format!("{topic}: {} offline: {}", are(alike.len(), "partition"), first.sentence);
    let mut notice = Notice::new(first, what, Some(address(&["console", "topics", topic], &[])));
    if let Subject::Partition((_, index)) = first.subject
        && alike.len() > 1
        && !first.next_step.is_empty()
    {
        notice.help = format!("`coreline status --json` has advice for each. Partition {index}: {}", first.next_step);
    }
    notice
}

/// Sums up the replicas of a broker that are out of sync, of which there is at least one.
fn about_replicas(broker: i32, alike: &[&Finding<'_>], sees_nodes: bool) -> Notice {
    let what = format!("Broker {broker}: {} {}", are(alike.len(), "replica"), alike[0].sentence);
    Notice::new(alike[0], what, Some(if sees_nodes { node(broker) } else { troubled_topics() }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::findings;
    use coreline_client::quorum::samples::three;
    use coreline_client::status::samples::{healthy, unavailable};
    use coreline_client::status::{Broker, Status, StuckJob};

    fn shown(status: &Status, sees_nodes: bool) -> Vec<Notice> {
        notices(&findings::of(status), sees_nodes)
    }

    fn whats(status: &Status, sees_nodes: bool) -> Vec<String> {
        shown(status, sees_nodes).into_iter().map(|notice| notice.what).collect()
    }

    /// Returns a cluster without findings. The sample has the warning about 2 voters.
    fn flawless() -> Status {
        Status { controllers: None, ..healthy() }
    }

    #[test]
    fn nothing_is_wrong_with_a_healthy_cluster() {
        assert_eq!(whats(&flawless(), true), [""; 0]);
    }

    #[test]
    fn a_stuck_job_is_a_finding() {
        let mut sick = flawless();
        sick.brokers[0].stuck.push(StuckJob { kind: "backup".into(), message: "WHY".into() });
        assert_eq!(whats(&sick, true), ["Broker 1: WHY"]);
    }

    #[test]
    fn the_worst_comes_first() {
        let mut sick = flawless();
        sick.controllers = Some(Ok(three()));
        sick.brokers[0].warnings.push(("disk_space".into(), "/data is nearly full".into()));
        sick.missing.insert(("t".to_owned(), 0), vec![2, 3]);
        sick.missing.insert(("t".to_owned(), 1), vec![3]);
        sick.unavailable = vec![unavailable("a&b", 1), unavailable("a&b", 2)];
        let expected = [
            "Controller 3 is unreachable",
            "a&b: 2 partitions are offline: WHY",
            "Broker 2: 1 replica is out of sync",
            "Broker 3: 2 replicas are out of sync",
            "Broker 1: /data is nearly full",
        ];
        assert_eq!(whats(&sick, true), expected);
        assert_eq!(whats(&sick, false), [expected[1], expected[2], expected[3]], "without the nodes");
        assert_eq!(shown(&sick, true)[1].page.as_deref(), Some("/console/topics/a%26b"));
    }

    #[test]
    fn some_of_many_are_listed() {
        let mut sick = flawless();
        sick.unavailable = (0..9).map(|n| unavailable(&format!("t{n}"), 0)).collect();
        let whats = whats(&sick, true);
        assert_eq!((whats.len(), whats[5].as_str()), (6, "4 more problems with topics"));
    }

    #[test]
    fn warnings_do_not_push_a_failure_off_the_list() {
        let mut sick = flawless();
        sick.brokers[0].warnings = vec![("mirror".to_owned(), "LATE".to_owned()); LISTED_MAX];
        sick.brokers[0].stuck.push(StuckJob { kind: "backup".into(), message: "WHY".into() });
        let whats = whats(&sick, true);
        assert_eq!([whats[0].as_str(), whats[LISTED_MAX].as_str()], ["Broker 1: WHY", "1 more problem with brokers"]);
    }

    #[test]
    fn a_quorum_without_a_leader_is_named() {
        let mut sick = flawless();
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
            shown(&sick, true).into_iter().map(|notice| notice.help).collect::<Vec<_>>().join("\n")
        };
        let (down, running) = (helps(true, false), helps(false, true));
        assert!(down.starts_with("Restart it") && down.contains("\nDO THIS\nThey cannot rejoin"), "{down}");
        assert!(running.starts_with("Its process is running") && running.contains("\nThey catch up"), "{running}");
    }
}
