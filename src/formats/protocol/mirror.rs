//! DescribeMirror and AlterMirror, APIs of Coreline's own: what `coreline mirror` sends. Each message consists of its
//! fields in the order in which they are declared here.

mod words;

pub use words::{MirrorStatus, PartitionStatus, ProblemKind, TopicStatus};

use super::own_api_codec::{self, Field, encoded_as_fields, own_api};
use bytes::Bytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use std::fmt;
use uuid::Uuid;

/// Asks for the state of mirrors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeMirrorRequest {
    /// The name of a mirror; empty for all.
    pub name: String,
    /// True to get only the [`Progress`] of this broker. Brokers ask each other for it.
    pub is_local: bool,
    /// A cluster id, to get only the [`Origin`]s of the topics from that cluster, which is the one that asks. With `is_local`, it
    /// asks for this broker's rows of the table of states, in `details_json`.
    pub origins_in: String,
}

/// The state of mirrors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeMirrorResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The reason for an error.
    pub error_message: Option<String>,
    /// The mirrors, by name.
    pub mirrors: Vec<MirrorRow>,
    /// The response to `is_local`.
    pub local: Progress,
    /// The response to `origins_in`.
    pub origins: Vec<Origin>,
    /// JSON. To `origins_in`, `coreline_mirror::copied_acls_and_quotas::Copies`; with `mirrors`, the
    /// `coreline_cluster::controller::mirrors::LinkDetails` of each, by name.
    pub details_json: Appended,
}

/// Bytes at the end of a message, which older versions neither send nor read. They are left out if they are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Appended(pub Bytes);

impl Field for Appended {
    fn size(&self) -> usize {
        if self.0.is_empty() { 0 } else { Field::size(&self.0) }
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> own_api_codec::Result<()> {
        if self.0.is_empty() { Ok(()) } else { Field::put(&self.0, buf) }
    }

    fn get<B: ByteBuf>(buf: &mut B) -> own_api_codec::Result<Self> {
        Ok(Self(if buf.has_remaining() { Field::get(buf)? } else { Bytes::new() }))
    }
}

/// What a cluster knows of a topic that it mirrors or has mirrored. The fields are those of
/// `coreline_cluster::controller::mirrors::MirroredTopic`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// Its id in the cluster that responds.
    pub id: Uuid,
    /// Its id in the cluster that asks.
    pub source_id: Uuid,
    /// When it began to be mirrored; after a reversal, the time of the promotion that was reversed.
    pub since_ms: i64,
    /// True if it is promoted, and that is not known to have been reversed.
    pub is_reversible: bool,
    /// When it was promoted.
    pub promoted_ms: i64,
    /// The offset up to which each partition was mirrored.
    pub ends: Vec<i64>,
}

/// What a shard, a broker or all brokers know about a mirror besides its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The partitions that they lead, each with the id of its topic.
    pub partitions: Vec<(Uuid, PartitionRow)>,
    /// Promoted topics, and the number of offsets that their source has got since.
    pub written_at_source: Vec<(Uuid, i64)>,
    /// What does not work at present.
    pub problems: Vec<String>,
}

impl Progress {
    /// Adds the progress of another shard or broker.
    pub fn add(&mut self, other: Self) {
        self.partitions.extend(other.partitions);
        self.written_at_source.extend(other.written_at_source);
        self.problems.extend(other.problems);
    }
}

/// One mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorRow {
    /// Its name.
    pub name: String,
    /// The bootstrap servers of its source.
    pub source: String,
    /// The cluster id of its source.
    pub source_cluster_id: String,
    /// The pattern of its topics.
    pub pattern: String,
    /// Its state.
    pub state: MirrorStatus,
    /// Its limit in bytes per second; 0 for none.
    pub throttle: i64,
    /// Its topics, by name.
    pub topics: Vec<TopicRow>,
    /// What does not work at present. Some have a [`ProblemKind`].
    pub problems: Vec<String>,
}

/// One topic of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRow {
    /// Its name.
    pub name: String,
    /// Its state.
    pub state: TopicStatus,
    /// Why it has stopped, or what else the operator should know.
    pub note: Option<String>,
    /// After its promotion: the number of offsets that the source has got since.
    pub written_at_source: i64,
    /// The records that a reversal has set aside, in words.
    pub set_aside: Vec<String>,
    /// Its partitions, by index. After its promotion, each ends where it was promoted.
    pub partitions: Vec<PartitionRow>,
}

impl TopicRow {
    /// Returns true if clients cannot write to it.
    pub fn is_read_only(&self) -> bool {
        !matches!(self.state, TopicStatus::Promoted | TopicStatus::Reversed)
    }

    /// Returns the sum of the partitions' lags in offsets, and their largest lag in milliseconds.
    pub fn lag(&self) -> (i64, i64) {
        self.partitions.iter().fold((0, 0), |(records, ms), p| (records.saturating_add(p.lag()), ms.max(p.lag_ms)))
    }
}

/// One mirrored partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionRow {
    /// Its index.
    pub index: i32,
    /// Its state.
    pub state: PartitionStatus,
    /// The high watermark here; -1 if it is unknown.
    pub end: i64,
    /// The last stable offset here; -1 if it is unknown.
    pub last_stable: i64,
    /// The high watermark at the source, as last seen; -1 if it is unknown.
    pub source_end: i64,
    /// For how long the source may have had records that are still missing here, in milliseconds.
    pub lag_ms: i64,
}

impl PartitionRow {
    /// Returns the number of offsets that the source is known to be ahead.
    pub fn lag(&self) -> i64 {
        self.source_end.saturating_sub(self.end.max(0)).max(0)
    }
}

/// What an [`AlterMirrorRequest`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Check the source, and create the mirror.
    Create = 0,
    /// Check the source, and describe what a mirror would copy.
    Plan = 1,
    /// Change the source's address and security settings, or the throttle.
    Alter = 2,
    /// Stop contacting the source.
    Pause = 3,
    /// Continue, and check stopped topics again.
    Resume = 4,
    /// Make topics writable.
    Promote = 5,
    /// Delete the mirror.
    Delete = 6,
    /// Copy the offsets of the groups that this broker coordinates, now. Brokers send it during a promotion.
    CopyOffsets = 7,
    /// Create the mirror, and take over the topics that its source has mirrored from this cluster and promoted.
    Reverse = 8,
    /// Move the offsets of the groups that this broker coordinates back to the common end. Brokers send it during a reversal.
    RewindOffsets = 9,
    /// Respond with one number for each core: the bytes per second that it needs of the throttle. Brokers ask each other.
    ReportDemand = 10,
    /// Make the checks of `Create`, and change nothing. It is no flag, because older brokers would ignore that.
    CheckCreate = 11,
    /// Make the checks of `Reverse`, and name the topics that it would take over.
    CheckReverse = 12,
    /// Make the checks of `Promote`, and describe who still uses the topics at the source.
    CheckPromote = 13,
    /// Name the groups that this broker coordinates, and their topics. Brokers send it during a forced promotion.
    ListGroups = 14,
}

impl Action {
    /// The bit in the number of an action whose request has options. Brokers that would ignore them know no such number.
    pub const WITH_OPTIONS: i8 = 64;

    /// Returns the action with this number.
    pub fn from_wire(number: i8) -> Option<Self> {
        use Action as A;
        let all = [
            A::Create,
            A::Plan,
            A::Alter,
            A::Pause,
            A::Resume,
            A::Promote,
            A::Delete,
            A::CopyOffsets,
            A::Reverse,
            A::RewindOffsets,
            A::ReportDemand,
            A::CheckCreate,
            A::CheckReverse,
            A::CheckPromote,
            A::ListGroups,
        ];
        all.into_iter().find(|action| *action as i8 == number & !Self::WITH_OPTIONS)
    }
}

/// The bits of [`AlterMirrorRequest::flags`].
pub mod flag {
    /// Do not copy group offsets.
    pub const NO_GROUPS: i32 = 1;
    /// Do not copy ACLs.
    pub const NO_ACLS: i32 = 1 << 1;
    /// Do not copy quotas.
    pub const NO_QUOTAS: i32 = 1 << 2;
    /// Do not copy the topic of the schema registry.
    pub const NO_SCHEMAS: i32 = 1 << 3;
    /// Promote without the source.
    pub const FORCE: i32 = 1 << 4;
    /// Promote topics that have a warning.
    pub const IGNORE_WARNINGS: i32 = 1 << 5;
    /// Let stopped topics skip records that the source has deleted.
    pub const ACCEPT_GAPS: i32 = 1 << 6;
    /// Delete the read-only topics with the mirror.
    pub const DELETE_TOPICS: i32 = 1 << 7;
}

/// Kafka's client settings for TLS and SASL. They are never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecuritySettings {
    /// Keys and values.
    pub entries: Vec<(String, Bytes)>,
}

impl fmt::Debug for SecuritySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Asks for an [`Action`]. Each action reads only the fields that concern it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterMirrorRequest {
    /// The number of the action.
    pub action: i8,
    /// The name of the mirror.
    pub name: String,
    /// The bootstrap servers of the source. For [`Action::Alter`], empty keeps them and the security settings.
    pub source: String,
    /// How to connect to the source.
    pub security: SecuritySettings,
    /// A regular expression for the names of topics.
    pub pattern: String,
    /// The replication factor of new topics; 0 for that of the source.
    pub replication_factor: i16,
    /// The limit in bytes per second; 0 for none, and -1 to keep it.
    pub throttle: i64,
    /// The bits of [`flag`].
    pub flags: i32,
    /// The topics to promote, where empty stands for all; or those whose offsets to copy or to rewind.
    pub topics: Vec<String>,
    /// How long a promotion or a reversal may wait, in milliseconds.
    pub timeout_ms: i32,
    /// JSON: `coreline_mirror::options::Options`.
    pub options: Appended,
}

/// The result of an [`AlterMirrorRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterMirrorResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The reason for an error.
    pub error_message: Option<String>,
    /// What was done or found, for the operator.
    pub messages: Vec<String>,
    /// To [`Action::CheckPromote`], JSON: `coreline_mirror::source_activity::Preview`.
    pub preview: Appended,
}

encoded_as_fields!(DescribeMirrorRequest { name, is_local, origins_in });
encoded_as_fields!(DescribeMirrorResponse { error_code, error_message, mirrors, local, origins, details_json });
encoded_as_fields!(Origin { id, source_id, since_ms, is_reversible, promoted_ms, ends });
encoded_as_fields!(Progress { partitions, written_at_source, problems });
encoded_as_fields!(MirrorRow { name, source, source_cluster_id, pattern, state, throttle, topics, problems });
encoded_as_fields!(TopicRow { name, state, note, written_at_source, set_aside, partitions });
encoded_as_fields!(PartitionRow { index, state, end, last_stable, source_end, lag_ms });
own_api!(DescribeMirror: DescribeMirrorRequest => DescribeMirrorResponse);
encoded_as_fields!(SecuritySettings { entries });
encoded_as_fields!(AlterMirrorRequest {
    action,
    name,
    source,
    security,
    pattern,
    replication_factor,
    throttle,
    flags,
    topics,
    timeout_ms,
    options
});
encoded_as_fields!(AlterMirrorResponse { error_code, error_message, messages, preview });
own_api!(AlterMirror: AlterMirrorRequest => AlterMirrorResponse);
