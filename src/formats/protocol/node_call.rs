//! NodeCall, an API of Coreline's own: a message between the nodes of a cluster, and its answer. Only controller listeners
//! accept it. `controller/node_messages.rs` has the messages.
//!
//! ```text
//! request  v0:  message bytes
//! response v0:  message bytes
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;

/// A message to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeCallRequest {
    /// The encoded message.
    pub message: Bytes,
}

/// The node's answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeCallResponse {
    /// The encoded answer.
    pub message: Bytes,
}

encoded_as_fields!(NodeCallRequest { message });
encoded_as_fields!(NodeCallResponse { message });
own_api!(NodeCall: NodeCallRequest => NodeCallResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let request = NodeCallRequest { message: Bytes::from_static(b"hi") };
        assert_eq!(encoded(&request)[..], *b"\0\0\0\x02hi");
        assert_eq!(round_trip(&request), request);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            let _ = NodeCallRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = NodeCallResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
