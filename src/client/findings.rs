//! Decides what is wrong with a cluster: one function from a [`Status`] to a list of findings. No I/O.
//!
//! `coreline status` and the console only present this list, so they agree. A cluster is healthy unless a finding is a
//! [failure](Severity::Failure).

use super::advice::FOR_SINGLE_REPLICA;
use super::groups::TopicPartition;
use super::in_words::counted;
use super::quorum::{Quorum, progress_in_words};
use super::status::{Broker, Problem, Status, Unavailable};
use super::unread_record_warnings::{FOR_RETENTION, retention_warnings};
use coreline_cluster::controller::object_store::production_of;
use std::borrow::Cow;

/// The metadata of a broker is reported as behind after this time. While topics change, that of all brokers is behind
/// for a moment.
const BEHIND_MS: i64 = 2000;

/// How much a finding matters. The worst sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The cluster is not healthy, and `coreline status` exits with code 1.
    Failure,
    /// The cluster works, but the operator should look at it.
    Warning,
    /// Nothing needs to be done.
    Note,
}

/// What was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind<'a> {
    /// The cluster rehearses a restore.
    Rehearsal,
    /// No controller has described the quorum.
    QuorumUnknown,
    NoActiveController,
    UnreachableVoter,
    TwoVoters,
    /// A broker follows the metadata late.
    MetadataBehind,
    /// A broker warns of something, such as a disk that is filling up. `kind` is the broker's name for it.
    BrokerWarning {
        kind: &'a str,
    },
    UnreachableBroker,
    OfflineDisk,
    /// A broker responds, but is fenced or fails one of its health checks.
    FaultyBroker,
    /// A broker has no rack, although others do.
    NoRack,
    /// A broker differs from the others in its settings for security or backups.
    DifferingSettings,
    /// `kind` is the label of the metric `coreline_stuck_jobs`.
    StuckJob {
        kind: &'a str,
    },
    /// With `names_election`, the operator is told how to hold an unclean election.
    OfflinePartition {
        names_election: bool,
    },
    ReplicaOutOfSync,
    Reassigning,
    SingleReplica,
    /// The lag of groups could not be determined.
    LagUnknown,
    /// Retention is about to overtake a group, or has done so lately.
    Retention,
    /// The replicas of partitions are in fewer racks than `min.insync.racks`.
    TooFewRacks,
}

impl Kind<'_> {
    const fn severity(self) -> Severity {
        match self {
            Self::QuorumUnknown
            | Self::NoActiveController
            | Self::UnreachableVoter
            | Self::UnreachableBroker
            | Self::OfflineDisk
            | Self::FaultyBroker
            | Self::NoRack
            | Self::DifferingSettings
            | Self::StuckJob { .. }
            | Self::OfflinePartition { .. }
            | Self::ReplicaOutOfSync
            | Self::TooFewRacks => Severity::Failure,
            Self::Rehearsal
            | Self::TwoVoters
            | Self::MetadataBehind
            | Self::BrokerWarning { .. }
            | Self::SingleReplica
            | Self::Retention => Severity::Warning,
            Self::Reassigning | Self::LagUnknown => Severity::Note,
        }
    }

    const fn section(self) -> Option<&'static str> {
        match self {
            Self::QuorumUnknown | Self::NoActiveController | Self::UnreachableVoter | Self::UnreachableBroker => {
                Some("troubleshooting.md#a-node-is-down")
            }
            Self::OfflineDisk => Some("troubleshooting.md#the-disk-is-failing"),
            Self::FaultyBroker => Some("stalls.md#troubleshooting"),
            Self::NoRack => Some("racks.md#add-racks-to-a-running-cluster"),
            Self::DifferingSettings => Some("configuration.md#settings-of-the-node-and-of-the-cluster"),
            Self::StuckJob { .. } => Some("troubleshooting.md#background-work-is-stuck"),
            Self::OfflinePartition { .. } | Self::ReplicaOutOfSync => {
                Some("troubleshooting.md#partitions-are-offline-or-under-replicated")
            }
            Self::TooFewRacks => Some("racks.md"),
            Self::Rehearsal
            | Self::TwoVoters
            | Self::MetadataBehind
            | Self::BrokerWarning { .. }
            | Self::Reassigning
            | Self::SingleReplica
            | Self::LagUnknown
            | Self::Retention => None,
        }
    }
}

/// What a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    Cluster,
    Quorum,
    Controller(i32),
    Broker(i32),
    Topics(&'a [String]),
    Partition(&'a TopicPartition),
    Replica { partition: &'a TopicPartition, broker: i32 },
    Subscription { group: &'a str, topic: &'a str },
}

/// Something that an operator should know. It borrows from the status, because an outage has one for each replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding<'a> {
    pub kind: Kind<'a>,
    pub severity: Severity,
    pub subject: Subject<'a>,
    /// What is the matter, in words that follow a label such as `broker 2` or `reassigning`.
    pub sentence: Cow<'a, str>,
    /// In whole sentences; empty if there is none, or if `sentence` has it.
    pub next_step: Cow<'a, str>,
    /// Where the manual explains it, as `PAGE.md#ANCHOR`. Every failure has one.
    pub section: Option<&'static str>,
}

impl<'a> Finding<'a> {
    fn new(kind: Kind<'a>, subject: Subject<'a>, sentence: impl Into<Cow<'a, str>>) -> Self {
        Self {
            kind,
            severity: kind.severity(),
            subject,
            sentence: sentence.into(),
            next_step: Cow::Borrowed(""),
            section: kind.section(),
        }
    }

    fn advising(self, next_step: impl Into<Cow<'a, str>>) -> Self {
        Self { next_step: next_step.into(), ..self }
    }

    /// Returns true if it makes the cluster unhealthy.
    pub fn is_failure(&self) -> bool {
        self.severity == Severity::Failure
    }
}

/// Returns all findings, in the order in which `coreline status` prints them.
pub fn of(status: &Status) -> Vec<Finding<'_>> {
    let mut found = Vec::new();
    if let Some(production) = production_of(&status.cluster_id) {
        let sentence =
            format!("of cluster {production}: it only reads the object store, takes no backups and runs no mirrors");
        found.push(Finding::new(Kind::Rehearsal, Subject::Cluster, sentence));
    }
    add_controllers(&mut found, status);
    for broker in &status.brokers {
        add_broker(&mut found, broker, status.quorum());
    }
    add_partitions(&mut found, status);
    add_groups(&mut found, status);
    if status.has_too_few_racks {
        let sentence = "partitions have their replicas in fewer racks than min.insync.racks";
        let next_step = "`coreline status` names them, and what to do.";
        found.push(Finding::new(Kind::TooFewRacks, Subject::Cluster, sentence).advising(next_step));
    }
    found
}

/// Returns true if no finding is a failure.
pub fn is_healthy(findings: &[Finding<'_>]) -> bool {
    !findings.iter().any(Finding::is_failure)
}

/// Returns the sections of the manual that explain the findings, each once; none for a healthy cluster.
pub fn manual_sections(findings: &[Finding<'_>]) -> Vec<&'static str> {
    let mut sections = Vec::new();
    for section in findings.iter().filter_map(|finding| finding.section) {
        if !sections.contains(&section) {
            sections.push(section);
        }
    }
    sections
}

fn add_controllers<'a>(found: &mut Vec<Finding<'a>>, status: &'a Status) {
    const FROZEN: &str = "Topics and settings cannot be changed until a controller is active.";
    if let Some(Err(why)) = &status.controllers {
        found.push(Finding::new(Kind::QuorumUnknown, Subject::Quorum, why.message()).advising(FROZEN));
    }
    let Some(quorum) = status.quorum() else { return };
    if quorum.leading().is_none() {
        let next_step = format!(
            "{FROZEN} Start a majority of the controllers. If a majority is permanently lost: coreline quorum recover"
        );
        found.push(Finding::new(Kind::NoActiveController, Subject::Quorum, "no active controller").advising(next_step));
    }
    for voter in quorum.voters.iter().filter(|voter| quorum.is_silent(voter)) {
        let next_step = if status.broker(voter.id).is_some_and(|broker| broker.responds) {
            "Its process is running. Check its log, its disk and its controller listener; its GET /health/ready \
             reports whether it counts towards the quorum."
                .to_owned()
        } else {
            format!("Restart it. If it is permanently lost: coreline quorum remove {}", voter.id)
        };
        let subject = Subject::Controller(voter.id);
        found.push(Finding::new(Kind::UnreachableVoter, subject, "unreachable").advising(next_step));
    }
    if quorum.voters.len() == 2 {
        let sentence =
            "2 voters tolerate no failure: the quorum stops if either is down. Add a third with `coreline quorum add`";
        found.push(Finding::new(Kind::TwoVoters, Subject::Quorum, sentence));
    }
}

fn add_broker<'a>(found: &mut Vec<Finding<'a>>, broker: &'a Broker, quorum: Option<&Quorum>) {
    let subject = Subject::Broker(broker.id);
    if let Some(lag) = quorum.and_then(|quorum| metadata_lag(quorum, broker.id)) {
        let next_step = "It is missing recent changes to topics, settings and ACLs. Check whether its cores or its \
                         disk are overloaded.";
        found.push(Finding::new(Kind::MetadataBehind, subject, format!("its metadata is {lag}")).advising(next_step));
    }
    for (kind, message) in &broker.warnings {
        found.push(Finding::new(Kind::BrokerWarning { kind: kind.as_str() }, subject, message.as_str()));
    }
    if let Some(problem) = &broker.problem {
        let kind = match problem {
            _ if !broker.responds => Kind::UnreachableBroker,
            _ if broker.directories.iter().any(|directory| directory.is_offline) => Kind::OfflineDisk,
            Problem::Fault(_) => Kind::FaultyBroker,
            Problem::NoRack => Kind::NoRack,
            Problem::DifferingSettings(_) => Kind::DifferingSettings,
        };
        found.push(Finding::new(kind, subject, problem.message()));
    }
    for job in &broker.stuck {
        found.push(Finding::new(Kind::StuckJob { kind: job.kind.as_str() }, subject, job.message.as_str()));
    }
}

/// Returns how far the metadata of a broker is behind, if that lasts. Voters are listed with the controllers.
fn metadata_lag(quorum: &Quorum, broker: i32) -> Option<String> {
    let follower = quorum.observers.iter().find(|node| node.id == broker && !quorum.is_silent(node))?;
    quorum.lag_ms(follower).is_some_and(|ms| ms >= BEHIND_MS).then(|| progress_in_words(quorum, follower))
}

fn add_partitions<'a>(found: &mut Vec<Finding<'a>>, status: &'a Status) {
    for Unavailable { partition, why, advice } in &status.unavailable {
        let kind = Kind::OfflinePartition { names_election: advice.names_election };
        found.push(Finding::new(kind, Subject::Partition(partition), why.as_str()).advising(advice.text.as_str()));
    }
    for (partition, brokers) in &status.missing {
        for &broker in brokers {
            let next_step = if status.broker(broker).is_some_and(|broker| broker.is_fenced) {
                "They cannot rejoin while the broker is fenced. Bring it back, or reassign its partitions."
            } else {
                "They catch up automatically if the broker is running and fast enough. Until then, their partitions \
                 are under-replicated."
            };
            let subject = Subject::Replica { partition, broker };
            found.push(Finding::new(Kind::ReplicaOutOfSync, subject, "out of sync").advising(next_step));
        }
    }
    if status.reassigning > 0 {
        let sentence = format!("{}; new replicas are catching up", counted(status.reassigning, "partition"));
        found.push(Finding::new(Kind::Reassigning, Subject::Cluster, sentence));
    }
    if !status.single_replica.is_empty() {
        let subject = Subject::Topics(&status.single_replica);
        let finding = Finding::new(Kind::SingleReplica, subject, "topics with a single replica");
        found.push(finding.advising(FOR_SINGLE_REPLICA));
    }
}

fn add_groups<'a>(found: &mut Vec<Finding<'a>>, status: &'a Status) {
    if let Err(why) = &status.groups {
        found.push(Finding::new(Kind::LagUnknown, Subject::Cluster, why.message()));
    }
    for lag in &status.overtaken {
        let subject = Subject::Subscription { group: &lag.group, topic: &lag.topic };
        for warning in retention_warnings(lag) {
            found.push(Finding::new(Kind::Retention, subject, warning).advising(FOR_RETENTION));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group_lag::Lag;
    use crate::quorum::samples::three;
    use crate::status::StuckJob;
    use crate::status::samples::{healthy, unavailable};
    use Severity::{Failure, Note, Warning};

    type Change = fn(&mut Status);

    /// Returns a cluster without findings, after a change.
    fn changed(change: Change) -> Status {
        let mut status = Status { controllers: None, ..healthy() };
        change(&mut status);
        status
    }

    fn fault() -> Option<Problem> {
        Some(Problem::Fault("WHY".into()))
    }

    fn stuck() -> StuckJob {
        StuckJob { kind: "backup".into(), message: "WHY".into() }
    }

    /// Gives the cluster one voter, and makes broker 1 an observer that last had all metadata at this time.
    fn observe(status: &mut Status, caught_up_ms: i64) {
        let mut quorum = three();
        quorum.voters.truncate(1);
        quorum.voters[0].id = 9;
        quorum.leader = 9;
        quorum.observers[0].id = 1;
        quorum.observers[0].end = 90;
        quorum.observers[0].caught_up_ms = Some(caught_up_ms);
        status.controllers = Some(Ok(quorum));
    }

    #[test]
    fn some_states_are_no_finding() {
        let table: [Change; 3] =
            [|_| {}, |s| observe(s, 49_000), |s| s.brokers[0].directories[0].bytes = Some((1, 100))];
        for change in table {
            let status = changed(change);
            assert!(of(&status).is_empty(), "{status:?}");
        }
    }

    #[test]
    fn each_failure_has_its_kind_and_its_section() {
        let (down, replicas) = ("#a-node-is-down", "#partitions-are-offline-or-under-replicated");
        let at = ("t".to_owned(), 0);
        let broker = Subject::Broker(1);
        let table: [(Change, Kind<'_>, Subject<'_>, &str); 13] = [
            (|s| s.controllers = Some(Err("WHY".into())), Kind::QuorumUnknown, Subject::Quorum, down),
            (
                |s| s.controllers = Some(Ok(Quorum { leader: -1, ..three() })),
                Kind::NoActiveController,
                Subject::Quorum,
                down,
            ),
            (|s| s.controllers = Some(Ok(three())), Kind::UnreachableVoter, Subject::Controller(3), down),
            (
                |s| s.brokers[0] = Broker { id: 1, problem: fault(), ..Broker::default() },
                Kind::UnreachableBroker,
                broker,
                down,
            ),
            (
                |s| {
                    s.brokers[0].problem = fault();
                    s.brokers[0].directories[0].is_offline = true;
                },
                Kind::OfflineDisk,
                broker,
                "#the-disk-is-failing",
            ),
            (|s| s.brokers[0].problem = fault(), Kind::FaultyBroker, broker, "stalls.md"),
            (
                |s| s.brokers[0].problem = Some(Problem::NoRack),
                Kind::NoRack,
                broker,
                "racks.md#add-racks-to-a-running-cluster",
            ),
            // The words of a problem decide nothing.
            (
                |s| s.brokers[0].problem = Some(Problem::Fault(Problem::NoRack.message().to_owned())),
                Kind::FaultyBroker,
                broker,
                "stalls.md",
            ),
            (
                |s| s.brokers[0].problem = Some(Problem::DifferingSettings("WHY".into())),
                Kind::DifferingSettings,
                broker,
                "configuration.md",
            ),
            (|s| s.brokers[0].stuck.push(stuck()), Kind::StuckJob { kind: "backup" }, broker, "work-is-stuck"),
            (
                |s| s.unavailable.push(unavailable("t", 0)),
                Kind::OfflinePartition { names_election: false },
                Subject::Partition(&at),
                replicas,
            ),
            (
                |s| s.missing = [(("t".to_owned(), 0), vec![2])].into(),
                Kind::ReplicaOutOfSync,
                Subject::Replica { partition: &at, broker: 2 },
                replicas,
            ),
            (|s| s.has_too_few_racks = true, Kind::TooFewRacks, Subject::Cluster, "racks.md"),
        ];
        for (change, kind, subject, section) in table {
            let status = changed(change);
            let found = of(&status);
            let [only] = &found[..] else { panic!("expected only {kind:?}, found {found:?}") };
            assert_eq!((only.kind, only.severity, only.subject), (kind, Failure, subject));
            assert!(only.section.is_some_and(|named| named.contains(section)), "{only:?}");
            assert!(!is_healthy(&found), "{only:?}");
        }
    }

    #[test]
    fn warnings_and_notes_leave_the_cluster_healthy() {
        let table: [(Change, Kind<'_>, Severity, &str); 8] = [
            (|s| s.cluster_id = "rehearsal-0123abcd-of-p".into(), Kind::Rehearsal, Warning, "of cluster p: it only"),
            (|s| s.controllers = healthy().controllers, Kind::TwoVoters, Warning, "2 voters tolerate no failure"),
            (|s| observe(s, 42_000), Kind::MetadataBehind, Warning, "its metadata is 10 changes and 8.0 s behind"),
            (
                |s| s.brokers[0].warnings.push(("disk_space".into(), "WHY".into())),
                Kind::BrokerWarning { kind: "disk_space" },
                Warning,
                "WHY",
            ),
            (|s| s.reassigning = 1, Kind::Reassigning, Note, "1 partition; new replicas"),
            (|s| s.single_replica.push("t".into()), Kind::SingleReplica, Warning, "topics with a single replica"),
            (|s| s.groups = Err("WHY".into()), Kind::LagUnknown, Note, "WHY"),
            (
                |s| s.overtaken.push(Lag { group: "g".into(), topic: "t".into(), expired: 2, ..Lag::default() }),
                Kind::Retention,
                Warning,
                "g has lost 2 unread records of t",
            ),
        ];
        for (change, kind, severity, beginning) in table {
            let status = changed(change);
            let found = of(&status);
            let [only] = &found[..] else { panic!("expected only {kind:?}, found {found:?}") };
            assert_eq!((only.kind, only.severity), (kind, severity));
            assert!(only.sentence.starts_with(beginning), "{only:?}");
            assert!(is_healthy(&found) && manual_sections(&found).is_empty(), "{only:?}");
        }
    }

    #[test]
    fn a_missing_rack_does_not_hide_another_problem() {
        for (problem, page) in [(Some(Problem::NoRack), "racks.md"), (fault(), "stalls.md")] {
            let mut status = healthy();
            status.brokers[0].rack = Some("a".into());
            status.brokers.push(Broker { problem, responds: true, ..Broker::default() });
            assert!(matches!(manual_sections(&of(&status))[..], [section] if section.starts_with(page)), "{page}");
        }
    }

    #[test]
    fn each_kind_of_problem_names_its_section_once() {
        let mut status = healthy();
        assert!(manual_sections(&of(&status)).is_empty());
        status.controllers = Some(Err("no response".into()));
        status.brokers[0].stuck.push(stuck());
        status.brokers.push(Broker { problem: fault(), ..Broker::default() });
        status.unavailable.push(unavailable("t", 0));
        let anchors = ["a-node-is-down", "background-work-is-stuck", "partitions-are-offline-or-under-replicated"];
        assert_eq!(manual_sections(&of(&status)), anchors.map(|anchor| format!("troubleshooting.md#{anchor}")));
    }
}
