//! CloseConnections: a broker closes the connections of a user. On the wire, it is version 1 of DescribeConnections.
//!
//! ```text
//! request  v1:  principal string, validate only bool
//! response v1:  error code int16, connections int64
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// The API's only version.
pub const VERSION: i16 = 1;

/// Closes the connections of a principal, except the one that carries the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CloseConnectionsRequest {
    /// The whole principal, such as `User:alice`.
    pub principal: String,
    /// Count the connections without closing them.
    pub validate_only: bool,
}

impl CloseConnectionsRequest {
    /// Creates a request.
    pub fn new(principal: &str, validate_only: bool) -> Self {
        Self { principal: principal.to_owned(), validate_only }
    }
}

/// What one broker has closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CloseConnectionsResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The number of connections.
    pub connections: i64,
}

encoded_as_fields!(CloseConnectionsRequest { principal, validate_only });
encoded_as_fields!(CloseConnectionsResponse { error_code, connections });
own_api!(CloseConnections: CloseConnectionsRequest => CloseConnectionsResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};

    #[test]
    fn bytes_on_the_wire() {
        assert_eq!(encoded(&CloseConnectionsRequest::new("User:a", true))[..], *b"\0\x06User:a\x01");
        let response = CloseConnectionsResponse { error_code: 31, connections: 7 };
        assert_eq!(round_trip(&response), response);
    }
}
