//! Coreline's own APIs for backups. With RestoreRecords, `coreline restore --topic` sends batches to the leader of a partition.
//! With BackupCall, the broker that takes a backup directs the others; its payloads are the messages of `coreline-backup`.
//!
//! ```text
//! BackupCall request  v0:  payload bytes
//! BackupCall response v0:  error code int16, payload bytes
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;
use uuid::Uuid;

/// One step of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupCallRequest {
    /// The call.
    pub payload: Bytes,
}

/// The result of the step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupCallResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The report.
    pub payload: Bytes,
}

/// Appends batches with their own offsets to a partition of a topic that is being restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreRecordsRequest {
    /// The id of the topic. Nil only asks whether the client may restore topics in this cluster.
    pub topic: Uuid,
    /// The index of the partition.
    pub partition: i32,
    /// The log end offset that the request continues. With any other, such as -1, it changes nothing.
    pub after: i64,
    /// Whole batches in the order of their offsets: at most [`Self::BYTES_MAX`], or a single one.
    pub records: Bytes,
    /// In the last request of a partition, which has no records: the log start offset in the backup. Otherwise -1.
    pub log_start: i64,
    /// In the last request: the log end offset in the backup. Otherwise -1.
    pub log_end: i64,
}

impl RestoreRecordsRequest {
    /// Limits the time that one request takes on a shard.
    pub const BYTES_MAX: usize = 1 << 20;
}

/// The state of the partition, once all its records are committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreRecordsResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The reason for an error.
    pub error_message: Option<String>,
    /// False if the log did not end at `after`, so that nothing was changed.
    pub is_applied: bool,
    /// The log end offset.
    pub log_end: i64,
}

encoded_as_fields!(RestoreRecordsRequest { topic, partition, after, records, log_start, log_end });
encoded_as_fields!(RestoreRecordsResponse { error_code, error_message, is_applied, log_end });
own_api!(RestoreRecords: RestoreRecordsRequest => RestoreRecordsResponse);
encoded_as_fields!(BackupCallRequest { payload });
encoded_as_fields!(BackupCallResponse { error_code, payload });
own_api!(BackupCall: BackupCallRequest => BackupCallResponse);
