//! ManageTrash, an API of Coreline's own: `coreline topic trash`, `undelete` and `purge`.
//!
//! ```text
//! request  v0:  action int8, names [string], id uuid, new name string, accept loss bool, validate only bool,
//!               settings [key string, value string]
//! response v0:  error int16, message nullable string, topics [name string, id uuid, deleted ms int64, expires ms int64,
//!               partitions int32, offline partitions int32, has lost records bool, was mirrored bool, retention ms int64]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};
use uuid::Uuid;

/// The action that lists all topics in the trash.
pub const LIST: i8 = 0;
/// The action that brings topics back.
pub const UNDELETE: i8 = 1;
/// The action that deletes topics permanently.
pub const PURGE: i8 = 2;
/// As [`UNDELETE`], but topics that have taken the names go into the trash in the same step.
pub const REPLACE: i8 = 3;
/// Changes nothing. It fails with `POLICY_VIOLATION` if one of these existing topics would go to the trash, and this broker would
/// purge it for lack of space. Release 0.5.0 refuses it as invalid.
pub const CHECK_ROOM: i8 = 4;

/// Lists the trash, or changes all named topics or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManageTrashRequest {
    /// [`LIST`], [`UNDELETE`], [`PURGE`], [`REPLACE`] or [`CHECK_ROOM`].
    pub action: i8,
    /// The names that the topics had when they were deleted.
    pub names: Vec<String>,
    /// Unless it is nil, only the topic with this id is meant. Several may have had one name.
    pub id: Uuid,
    /// The name under which a single topic comes back; empty for its old one.
    pub new_name: String,
    /// True to bring a topic back although it has lost records in the trash, or retention would delete all of them.
    pub accept_loss: bool,
    /// Check the request without carrying it out.
    pub validate_only: bool,
    /// Settings that change as the topics come back.
    pub settings: Vec<(String, String)>,
}

/// The topics that were listed or changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManageTrashResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The error in words.
    pub error_message: Option<String>,
    /// The topics as they were before the request, ordered by name and then by the time of their deletion.
    pub topics: Vec<TrashedTopic>,
}

/// A topic in the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrashedTopic {
    /// The name that it had.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// When it was deleted, in milliseconds since the Unix epoch.
    pub deleted_ms: i64,
    /// When it will be purged.
    pub expires_ms: i64,
    /// The number of its partitions.
    pub partitions: i32,
    /// How many of them have no leader.
    pub offline_partitions: i32,
    /// True after an unclean election in the trash.
    pub has_lost_records: bool,
    /// True if it was the read-only copy of a mirror.
    pub was_mirrored: bool,
    /// In the response to [`UNDELETE`], the age at which its records are deleted from then on. Otherwise, or without a limit, -1.
    pub retention_ms: i64,
}

encoded_as_fields!(ManageTrashRequest { action, names, id, new_name, accept_loss, validate_only, settings });
encoded_as_fields!(ManageTrashResponse { error_code, error_message, topics });
encoded_as_fields!(TrashedTopic {
    name,
    id,
    deleted_ms,
    expires_ms,
    partitions,
    offline_partitions,
    has_lost_records,
    was_mirrored,
    retention_ms
});
own_api!(ManageTrash: ManageTrashRequest => ManageTrashResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::round_trip;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn messages_survive_a_round_trip(
            action: i8, names in prop::collection::vec(".{0,9}", 0..4), id: u128, name in ".{0,9}", flags: [bool; 2], time: i64,
        ) {
            let (id, [accept_loss, validate_only]) = (Uuid::from_u128(id), flags);
            let (new_name, settings) = (name.clone(), vec![(name.clone(), String::new())]);
            let request = ManageTrashRequest { action, names, id, new_name, accept_loss, validate_only, settings };
            prop_assert_eq!(round_trip(&request), request);
            let topic = TrashedTopic { name, id, expires_ms: time, was_mirrored: accept_loss, ..TrashedTopic::default() };
            let response = ManageTrashResponse { error_code: action.into(), error_message: None, topics: vec![topic; 2] };
            prop_assert_eq!(round_trip(&response), response);
        }
    }
}
