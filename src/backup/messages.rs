//! What the driver asks of a broker. Each shard of the broker gets every call, and their reports are merged.

use crate::format::{Chain, Gaps, appended, seal, unseal};
use bytes::Bytes;
use coreline_cluster::backup_holds::Holds;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::schema_ids;
use coreline_formats::protocol::topic_name::{OFFSETS_TOPIC, STATE_TOPIC};
use coreline_formats::{Error, failure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) const MESSAGE: &[u8; 4] = b"CBM1";

/// Encodes a [`Call`] or a [`Report`].
pub fn encode(message: &impl Serialize) -> Bytes {
    seal(MESSAGE, message)
}

/// Decodes a [`Call`] or a [`Report`].
///
/// # Errors
/// The bytes are something else.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    unseal(MESSAGE, bytes).map_err(|why| failure!("a message about backups cannot be read: {why}"))
}

/// The order in which end offsets are read. Whatever a record refers to is read after it, and so is below the cut, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Committed offsets, which refer to the records that a group has read and written.
    Offsets,
    /// Records, which refer to schemas.
    Records,
    Schemas,
}

impl Phase {
    pub(crate) fn of(topic: &str) -> Option<Self> {
        match topic {
            STATE_TOPIC => None,
            OFFSETS_TOPIC | "__share_group_state" => Some(Self::Offsets),
            name if schema_ids::is_registry_topic(name) => Some(Self::Schemas),
            _ => Some(Self::Records),
        }
    }
}

/// The offsets of a partition on its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The local log start offset.
    pub start: i64,
    /// The last stable offset.
    pub stable: i64,
    /// The high watermark.
    pub end: i64,
}

/// Describes a transaction coordinator. While it stays the same, the coordinator has decided no commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Quiet {
    /// Its partition of `__transaction_state`.
    pub id: PartitionId,
    /// The leader epoch of that partition.
    pub epoch: LeaderEpoch,
    /// Changes with each commit.
    pub commits: u64,
}

/// A partition whose chain must be extended to the cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) id: PartitionId,
    pub(crate) cut: Ends,
    pub(crate) is_tiered: bool,
    pub(crate) chain: Chain,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Begins an attempt, and loads all logs.
    Begin,
    /// Holds EndTxn requests back.
    Hold,
    /// Waits until all commits are complete, and describes the coordinators.
    Drain,
    /// Reports end offsets, and pauses compaction.
    Measure(Phase),
    /// Describes the coordinators again.
    Confirm,
    /// Lets EndTxn requests continue.
    Release,
    /// Refused: a broker of 0.5.0 sends it in an attempt that has begun below level 2 of `coreline.format.version`.
    Copy(Vec<Task>),
    /// Ends the attempt.
    End,
    /// Tells what the kept backups need. It is not part of an attempt.
    Keep(Holds),
    /// Uploads for a limited time. Chunks stay in packs for at most this many attempts.
    Pack(Vec<Task>, u64),
}

/// A request of the driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub(crate) attempt: u64,
    pub(crate) step: Step,
}

/// The response of a shard, a broker or all brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The index of the newest metadata that any of them has.
    pub(crate) metadata_index: u64,
    pub(crate) coordinators: Vec<Quiet>,
    pub(crate) ends: Vec<(PartitionId, Ends)>,
    /// Chains that have advanced, each with whether it has reached the cut. They are valid even after a failure.
    pub(crate) chains: Vec<(PartitionId, Chain, bool)>,
    /// The first failure, also of a single partition.
    pub(crate) failure: Option<String>,
    /// The partitions that have failed. Release b1b18319 does not send them.
    #[serde(deserialize_with = "appended")]
    pub(crate) gaps: Gaps,
}

impl Report {
    /// Creates the report of a part that has not responded.
    pub fn failed(why: String) -> Self {
        Self { failure: Some(why), ..Self::default() }
    }

    /// Notes that the step has failed for one partition.
    pub(crate) fn add_gap(&mut self, id: PartitionId, name: &str, why: Error) {
        self.failure.get_or_insert_with(|| format!("{name}: {why}"));
        self.gaps.insert(id, why.into_message());
    }

    /// Returns the failure unless it is that of single partitions.
    pub(crate) fn general_failure(&self) -> Option<&String> {
        self.failure.as_ref().filter(|_| self.gaps.is_empty())
    }

    /// Merges reports.
    pub fn merged(reports: impl IntoIterator<Item = Self>) -> Self {
        let mut all = Self::default();
        for report in reports {
            all.metadata_index = all.metadata_index.max(report.metadata_index);
            all.coordinators.extend(report.coordinators);
            all.ends.extend(report.ends);
            all.chains.extend(report.chains);
            all.gaps.extend(report.gaps);
            all.failure = all.failure.or(report.failure);
        }
        all
    }
}
