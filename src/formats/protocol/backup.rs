//! BackupCall, an API of Coreline's own between brokers: the broker that takes a backup directs the others. The payloads are
//! the messages of `coreline-backup`.
//!
//! ```text
//! request  v0:  payload bytes
//! response v0:  error code int16, payload bytes
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;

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

encoded_as_fields!(BackupCallRequest { payload });
encoded_as_fields!(BackupCallResponse { error_code, payload });
own_api!(BackupCall: BackupCallRequest => BackupCallResponse);
