//! ShareCall, an API of Coreline's own between brokers. It takes the place of Kafka's APIs 83 to 87.
//!
//! | operation | receiver | request | response |
//! | --- | --- | --- | --- |
//! | [`CLAIM`] | group coordinator | `epoch` is the leader epoch | `numbers` has the owner epoch, `payload` the snapshot |
//! | [`WRITE`] | group coordinator | `epoch` is the owner epoch, `payload` the snapshot | |
//! | [`END_OFFSETS`] | leader | any number of partitions | `numbers` has the high watermark of each, or -1 |
//! | [`APPEND`] | leader | `payload` is a batch of dead letters | |

use crate::ids::{PartitionId, PartitionIndex, TopicId};
use crate::protocol::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;
use uuid::Uuid;

/// Makes the sender the owner of a share-partition.
pub const CLAIM: i8 = 0;
/// Stores the state of a share-partition.
pub const WRITE: i8 = 1;
/// Asks for high watermarks, to compute the lag.
pub const END_OFFSETS: i8 = 2;
/// Appends dead letters.
pub const APPEND: i8 = 3;

/// A request of one broker to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table of the module explains them")]
pub struct ShareCallRequest {
    pub operation: i8,
    pub group: String,
    pub partitions: Vec<(Uuid, i32)>,
    pub epoch: i64,
    pub sequence: i64,
    pub payload: Bytes,
}

impl ShareCallRequest {
    /// Creates a request about some partitions.
    #[must_use]
    pub fn about(operation: i8, partitions: &[PartitionId]) -> Self {
        Self {
            operation,
            partitions: partitions.iter().map(|id| (id.topic.0, id.index.0)).collect(),
            ..Self::default()
        }
    }

    /// Returns the partitions.
    pub fn ids(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions
            .iter()
            .map(|(topic, index)| PartitionId { topic: TopicId(*topic), index: PartitionIndex(*index) })
    }
}

/// The response to a [`ShareCallRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table of the module explains them")]
pub struct ShareCallResponse {
    pub error_code: i16,
    pub error_message: String,
    pub numbers: Vec<i64>,
    pub payload: Bytes,
}

encoded_as_fields!(ShareCallRequest { operation, group, partitions, epoch, sequence, payload });
encoded_as_fields!(ShareCallResponse { error_code, error_message, numbers, payload });
own_api!(ShareCall: ShareCallRequest => ShareCallResponse);
