//! ShareCall, an API of Coreline's own between brokers. It takes the place of Kafka's APIs 83 to 87.
//!
//! | operation | receiver | request | response |
//! | --- | --- | --- | --- |
//! | [`CLAIM`] | group coordinator | `epoch` is the leader epoch | `numbers` has the owner epoch, `payload` the snapshot |
//! | [`WRITE`] | group coordinator | `epoch` is the owner epoch, `payload` the snapshot | |
//! | [`END_OFFSETS`] | leader | any number of partitions | `numbers` has the high watermark of each, or -1 |
//! | [`APPEND`] | leader | `payload` is a batch of dead letters | |
//! | [`BACKLOG`] | leader | any number of partitions; `payload` has a [`Position`] for each | `numbers` has the lag and the time of the oldest unfinished record of each, or -1 |

use crate::ids::{PartitionId, PartitionIndex, TopicId};
use crate::protocol::own_api_codec::{Field, encoded_as_fields, own_api};
use bytes::{Bytes, BytesMut};
use uuid::Uuid;

/// Makes the sender the owner of a share-partition.
pub const CLAIM: i8 = 0;
/// Stores the state of a share-partition.
pub const WRITE: i8 = 1;
/// Asks for high watermarks, to compute the lag.
pub const END_OFFSETS: i8 = 2;
/// Appends dead letters.
pub const APPEND: i8 = 3;
/// Asks what share groups have yet to finish. Release b1b18319 refuses it with `INVALID_REQUEST`.
pub const BACKLOG: i8 = 16;

/// How far a group has come in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The share group.
    pub group: String,
    /// The stored snapshot; empty if the group has no start offset yet.
    pub snapshot: Bytes,
}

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
    pub fn about(operation: i8, partitions: &[PartitionId]) -> Self {
        Self {
            operation,
            partitions: partitions.iter().map(|id| (id.topic.0, id.index.0)).collect(),
            ..Self::default()
        }
    }

    /// Creates a [`BACKLOG`] request.
    pub fn backlog(all: &[(PartitionId, Position)]) -> Self {
        let (ids, mut payload) = (Vec::from_iter(all.iter().map(|(id, _)| *id)), BytesMut::new());
        for (_, position) in all {
            position.put(&mut payload).expect("a snapshot is far smaller than 2 GiB");
        }
        Self { payload: payload.freeze(), ..Self::about(BACKLOG, &ids) }
    }

    /// Returns the content of a [`BACKLOG`] request; `None` unless it has one position for each partition.
    pub fn positions(&self) -> Option<Vec<(PartitionId, Position)>> {
        let mut payload = self.payload.clone();
        let all: Option<_> = self.ids().map(|id| Some((id, Position::get(&mut payload).ok()?))).collect();
        all.filter(|_| payload.is_empty())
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

encoded_as_fields!(Position { group, snapshot });
encoded_as_fields!(ShareCallRequest { operation, group, partitions, epoch, sequence, payload });
encoded_as_fields!(ShareCallResponse { error_code, error_message, numbers, payload });
own_api!(ShareCall: ShareCallRequest => ShareCallResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn positions_survive_a_round_trip_and_must_match_their_partitions(all: Vec<(i32, String, Vec<u8>)>, noise: Vec<u8>) {
            let position = |(index, group, snapshot): (i32, String, Vec<u8>)| {
                (PartitionId { index: PartitionIndex(index), ..PartitionId::default() }, Position { group, snapshot: snapshot.into() })
            };
            let all: Vec<_> = all.into_iter().map(position).collect();
            let mut request = ShareCallRequest::backlog(&all);
            prop_assert_eq!(request.positions(), Some(all));
            request.partitions.push(Default::default());
            prop_assert_eq!(request.positions(), None);
            let _ = ShareCallRequest { payload: noise.into(), ..request }.positions();
        }
    }
}
