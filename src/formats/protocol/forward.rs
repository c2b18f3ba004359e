//! Forward, an API of Coreline's own: a broker passes a request on that a user has sent through its HTTP side, and that
//! another broker must answer. It needs the right `ClusterAction`, as other requests between brokers do: whoever has it
//! is believed whose request it is. Kafka's brokers use Envelope like this.
//!
//! ```text
//! request  v0:  principal nullable string (null: the sending broker itself), address string, request bytes
//! request  v1:  the same, groups bytes
//! response v0:  error code int16, error message nullable string, response bytes
//! ```
//! The request and the response inside are whole frames with their sizes.

use super::own_api_codec::{Appended, encoded_as_fields, own_api};
use bytes::Bytes;

/// The version of a request with groups. A broker that does not know it closes the connection, and so cannot ignore them.
pub const WITH_GROUPS: i16 = 1;

/// Passes on a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardRequest {
    /// Whose request it is, as `type:name`; `None` for the sending broker, which may do everything.
    pub principal: Option<String>,
    /// The user's address, as `ip:port`. ACLs may depend on it.
    pub address: String,
    /// The request.
    pub request: Bytes,
    /// The groups that the user's credential names, as a JSON array; empty for none. Version 0 sends the empty field, too,
    /// which older brokers skip like all bytes after their last field.
    pub groups: Appended<Bytes>,
}

/// The answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardResponse {
    /// Why the request was not handled; 0 if there is a response.
    pub error_code: i16,
    /// More about that.
    pub error_message: Option<String>,
    /// The response; empty if the request has none.
    pub response: Bytes,
}

encoded_as_fields!(ForwardRequest { principal, address, request, groups });
encoded_as_fields!(ForwardResponse { error_code, error_message, response });
own_api!(Forward: ForwardRequest => ForwardResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let principal = Some("User:a".to_owned());
        let request = ForwardRequest {
            principal,
            address: "::1:5".into(),
            request: Bytes::from_static(b"hi"),
            groups: Appended::default(),
        };
        let released = b"\0\x06User:a\0\x05::1:5\0\0\0\x02hi";
        assert_eq!(encoded(&request)[..], [&released[..], &[0; 4]].concat()[..]);
        assert_eq!(ForwardRequest::decode(&mut Bytes::from_static(released), 0).ok().as_ref(), Some(&request));
        let request = ForwardRequest { groups: Appended(Bytes::from_static(b"[]")), ..request };
        assert_eq!(round_trip(&request), request);
        let response = ForwardResponse { error_code: 31, error_message: None, response: Bytes::new() };
        assert_eq!(encoded(&response)[..], *b"\0\x1f\xff\xff\0\0\0\0");
        assert_eq!(round_trip(&response), response);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = ForwardRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = ForwardResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
