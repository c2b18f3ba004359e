//! DiscardUnreadable, an API of Coreline's own: `coreline group discard` and `coreline transaction discard` delete the records
//! that the coordinators of a broker cannot decode.
//!
//! ```text
//! request  v0:  of transactions bool, id nullable string, validate only bool
//! response v0:  error int16, records [string]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// Discards the unreadable records of one group or transactional id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscardUnreadableRequest {
    /// True for `__transaction_state`, false for `__consumer_offsets`.
    pub of_transactions: bool,
    /// The group or transactional id; `None` for the records whose keys name none.
    pub id: Option<String>,
    /// True to only describe the records.
    pub validate_only: bool,
}

/// What was discarded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscardUnreadableResponse {
    /// Kafka's error code. Other coordinators of the broker may have discarded records all the same.
    pub error_code: i16,
    /// Each record, and what was wrong with it.
    pub records: Vec<String>,
}

encoded_as_fields!(DiscardUnreadableRequest { of_transactions, id, validate_only });
encoded_as_fields!(DiscardUnreadableResponse { error_code, records });
own_api!(DiscardUnreadable: DiscardUnreadableRequest => DiscardUnreadableResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::round_trip;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn messages_survive_a_round_trip(
            of_transactions: bool, id in prop::option::of(".{0,9}"), validate_only: bool,
            error_code: i16, records in prop::collection::vec(".{0,9}", 0..4),
        ) {
            let request = DiscardUnreadableRequest { of_transactions, id, validate_only };
            prop_assert_eq!(round_trip(&request), request);
            let response = DiscardUnreadableResponse { error_code, records };
            prop_assert_eq!(round_trip(&response), response);
        }
    }
}
