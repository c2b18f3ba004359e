//! The kinds of background work.

/// A kind of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A follower copies records from its leader.
    Replication,
    /// A log is compacted.
    Compaction,
    /// Expired segments are deleted.
    Retention,
    /// A replica moves to another broker or disk, also for a decommissioning.
    Move,
    /// A lost or corrupt replica is made again.
    Repair,
    /// Records are uploaded to the object store, or deleted there.
    Tiering,
    /// The cluster is backed up.
    Backup,
    /// Records, offsets or ACLs are copied from another cluster.
    Mirror,
    /// The credentials in the metadata are encrypted with the configured key.
    Credentials,
    /// A share group writes to its dead-letter topic.
    DeadLetters,
    /// A coordinator works off the requests that wait behind its long steps, or its internal topic is created.
    Coordinator,
    /// The schema registry reads its topics.
    Schemas,
    /// Events are written to the audit log.
    Audit,
    /// Stored records are verified.
    Scrub,
    /// A transaction ends in a partition.
    Transaction,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 15] = [
        Self::Replication,
        Self::Compaction,
        Self::Retention,
        Self::Move,
        Self::Repair,
        Self::Tiering,
        Self::Backup,
        Self::Mirror,
        Self::Credentials,
        Self::DeadLetters,
        Self::Coordinator,
        Self::Schemas,
        Self::Audit,
        Self::Scrub,
        Self::Transaction,
    ];

    /// Returns the name in metrics and in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replication => "replication",
            Self::Compaction => "compaction",
            Self::Retention => "retention",
            Self::Move => "move",
            Self::Repair => "repair",
            Self::Tiering => "tiering",
            Self::Backup => "backup",
            Self::Mirror => "mirror",
            Self::Credentials => "credentials",
            Self::DeadLetters => "dead_letters",
            Self::Coordinator => "coordinator",
            Self::Schemas => "schemas",
            Self::Audit => "audit",
            Self::Scrub => "scrub",
            Self::Transaction => "transaction",
        }
    }

    /// Returns the name in messages.
    pub(crate) const fn noun(self) -> &'static str {
        match self {
            Self::DeadLetters => "dead-letter",
            Self::Schemas => "schema registry",
            _ => self.name(),
        }
    }

    /// Returns the next step for a job that has not said what it waits for.
    pub const fn next_step(self) -> &'static str {
        match self {
            Self::Compaction | Self::Retention | Self::Scrub => "check the disk and the log of this broker",
            Self::Replication | Self::Move | Self::Repair | Self::DeadLetters | Self::Schemas | Self::Audit => {
                "check the disks of the brokers involved, and the network between them"
            }
            Self::Tiering | Self::Backup => "check that this broker can reach the object store",
            Self::Transaction => "find it with `coreline transaction find-hanging`, and abort it",
            Self::Mirror => "check that this broker can reach the source cluster",
            Self::Credentials => "check that all nodes have the same encryption keys",
            Self::Coordinator => "stop or slow down the clients of that group, or give it fewer partitions",
        }
    }
}
