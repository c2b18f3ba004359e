//! Counts the runs that had each feature, each pair of features, and each rare event. A check proves nothing about a
//! combination that no run reaches. Pure.
//!
//! With 2,000 seeds or more and no bias, the simulation fails if one of them was never reached.

use crate::finale::Finale;
use crate::groups::GroupPlan;
use crate::records::Codec;
use crate::scenario::{Fault, Scenario};
use std::fmt;

/// With at least this many runs of all kinds, everything must be reached.
pub(crate) const COMPLETE_FROM: u64 = 2000;

/// A feature that a run has, or a rare event in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    Replicas,
    SeveralDisks,
    Balancer,
    Racks,
    Tiering,
    Backups,
    Compaction,
    Compression,
    Transactions,
    Groups,
    StreamsGroups,
    ShareGroups,
    Acls,
    Mirrors,
    UncleanElections,
    Operator,
    Restore,
    CoreLimits,
    /// A leader downloads tiered records.
    ColdRead,
    /// A tiered object is deleted.
    ObjectDeleted,
    /// Objects of a backup are deleted, because a newer one is complete.
    BackupReplaced,
    /// Another broker is elected while a leader is cut off and asked to write.
    LeaderReplaced,
    /// The replicas of a compacted partition are compared after a tombstone was removed from one of them.
    TombstoneRemoved,
    /// The run goes on until a job that does not advance would be reported.
    JobsOutwaited,
    /// An unclean election has given up acknowledged records.
    RecordsGivenUp,
    /// A record of a share group has become a dead letter.
    DeadLetter,
    /// A quota has muted a consumer of a share group.
    WorkerThrottled,
    /// A server runs again with an older copy of its files.
    OlderCopy,
    /// A server serves clients without one of its disks, or without the object store.
    ServedWithout,
    /// A server has refused to start after an operator's mistake.
    StartRefused,
    /// A client has seen a permission granted and revoked.
    Revoked,
    /// A topic with acknowledged records has come back from the trash.
    Undeleted,
    /// It has replaced a newer topic in one step.
    Replaced,
}

use Reach::*;

const FEATURES: [Reach; 18] = [
    Replicas,
    SeveralDisks,
    Balancer,
    Racks,
    Tiering,
    Backups,
    Compaction,
    Compression,
    Transactions,
    Groups,
    StreamsGroups,
    ShareGroups,
    Acls,
    Mirrors,
    UncleanElections,
    Operator,
    Restore,
    CoreLimits,
];
const EVENTS: [Reach; 15] = [
    ColdRead,
    ObjectDeleted,
    BackupReplaced,
    LeaderReplaced,
    TombstoneRemoved,
    JobsOutwaited,
    RecordsGivenUp,
    DeadLetter,
    WorkerThrottled,
    OlderCopy,
    ServedWithout,
    StartRefused,
    Revoked,
    Undeleted,
    Replaced,
];

/// What one run has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reached(u64);

impl Reached {
    pub(crate) fn features_of(scenario: &Scenario) -> Self {
        let has = [
            (Replicas, scenario.replication().is_some()),
            (SeveralDisks, scenario.log_dirs.len() > 1),
            (Balancer, scenario.cluster.as_ref().is_some_and(|plan| plan.has_balancer)),
            (Racks, scenario.features.racks > 0),
            (Tiering, scenario.topics.iter().any(|topic| topic.cleanup.tiered)),
            (Backups, scenario.features.backups),
            (Compaction, scenario.topics.iter().any(|topic| topic.intent().cleanup.compacted)),
            (
                Compression,
                scenario.producers.iter().any(|plan| plan.codec != Codec::None && plan.batch_bytes.is_none()),
            ),
            (Transactions, scenario.transactions.producers > 0),
            (Groups, scenario.group_members > 0),
            (StreamsGroups, scenario.group_plan == GroupPlan::Streams),
            (ShareGroups, scenario.features.queue),
            (Acls, scenario.cluster.as_ref().is_some_and(|plan| plan.has_users)),
            (Mirrors, scenario.features.mirrors),
            (UncleanElections, scenario.features.unclean),
            (Operator, scenario.faults.iter().any(|(_, fault)| matches!(fault, Fault::Operator(_)))),
            (Restore, scenario.finale == Some(Finale::Restore)),
            (CoreLimits, scenario.features.limits_cores),
        ];
        has.into_iter().filter(|(_, has)| *has).fold(Self::default(), |all, (feature, _)| all.and(feature))
    }

    pub(crate) const fn and(self, one: Reach) -> Self {
        Self(self.0 | 1 << one as u32)
    }

    pub(crate) fn has(self, one: Reach) -> bool {
        self.and(one) == self
    }
}

/// What many runs have reached.
#[derive(Debug, Default)]
pub(crate) struct Coverage(Vec<Reached>);

impl Coverage {
    pub(crate) fn add(&mut self, run: Reached) {
        self.0.push(run);
    }

    fn runs_with(&self, one: Reach, other: Reach) -> usize {
        self.0.iter().filter(|run| run.has(one) && run.has(other)).count()
    }

    /// Returns the pairs of features and the events that no run has reached.
    pub(crate) fn never_reached(&self) -> Vec<(Reach, Reach)> {
        let pairs = FEATURES.iter().enumerate().flat_map(|(at, one)| FEATURES[..at].iter().map(|other| (*other, *one)));
        pairs
            .chain(EVENTS.map(|event| (event, event)))
            .filter(|(one, other)| self.runs_with(*one, *other) == 0)
            .collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "runs with a feature and each of those above it, and with the feature at all:")?;
        for (at, one) in FEATURES.into_iter().enumerate() {
            write!(f, "{:>16}", format!("{one:?}"))?;
            FEATURES[..=at].iter().try_for_each(|other| write!(f, " {:4}", self.runs_with(one, *other)))?;
            writeln!(f)?;
        }
        let events = EVENTS.map(|event| format!("{event:?} {}", self.runs_with(event, event)));
        write!(f, "runs with an event: {}", events.join(", "))
    }
}

#[test]
fn features_that_never_meet_are_found() {
    let all_but =
        |lacking| FEATURES.into_iter().chain(EVENTS).filter(|one| *one != lacking).fold(Reached(0), Reached::and);
    let mut coverage = Coverage::default();
    coverage.add(all_but(Racks));
    coverage.add(all_but(Backups));
    assert_eq!(coverage.never_reached(), [(Racks, Backups)]);
    coverage.add(all_but(ColdRead));
    assert_eq!(coverage.never_reached(), []);
}
